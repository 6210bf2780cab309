//! Bodies in `multipart/form-data`.
//!
//! The gateway reads the parts and writes them again, with a boundary of its own. So the upstream gets what the gateway has read,
//! also if its parser would understand the caller's bytes in another way.

use std::future::ready;

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use futures_util::stream;
use serde_json::{Map, Value};
use xxhash_rust::xxh3::Xxh3Default;

use crate::limits::BODY_FIELDS_MAX;
use crate::llm::{Body, BodyError};

/// Fields that decide what a request costs. Servers differ in which of two values they take, so each may be there only once.
const SINGLE: [&str; 8] =
    ["model", "n", "size", "quality", "response_format", "purpose", "partial_images", "svg[model]"];

/// Fields that the gateway may set.
const MODELS: [&str; 2] = ["model", "svg[model]"];

/// The member of [`Multipart::fields`] that stands for all parts. No part can have this name.
const DIGEST: &str = "\n";

/// The parts of a body.
#[derive(Clone, Debug)]
pub(crate) struct Multipart {
    parts: Vec<Part>,
    boundary: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Part {
    name: String,
    /// `None` for a field.
    file_name: Option<String>,
    content_type: Option<String>,
    bytes: Bytes,
}

impl Multipart {
    /// Whether the headers name this type of body.
    pub(crate) fn is_announced(headers: &HeaderMap) -> bool {
        let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.as_bytes().get(.."multipart/".len()));
        kind.is_some_and(|start| start.eq_ignore_ascii_case(b"multipart/"))
    }

    /// Reads a body, and puts the gateway's boundary into the headers.
    ///
    /// # Errors
    /// The body is not what its headers say, or has two values for a field that the gateway reads.
    pub(crate) async fn read(headers: &mut HeaderMap, body: Bytes) -> Result<Multipart, BodyError> {
        let kind = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let parts = parts_of(kind, body).await.map_err(|why| BodyError::Field {
            field: "the body",
            problem: format!("is not valid multipart/form-data: {why}"),
        })?;
        for field in SINGLE {
            let names_field = |part: &&Part| {
                part.name.strip_prefix(field).is_some_and(|rest| rest.is_empty() || rest.starts_with('['))
            };
            let is_plain_text = |part: &Part| part.name == field && part.text().is_some();
            let mut matching_parts = parts.iter().filter(names_field);
            if matching_parts.next().is_some_and(|part| !is_plain_text(part))
                || matching_parts.next().is_some()
            {
                return Err(BodyError::Field { field, problem: "must be one part with a text".to_owned() });
            }
        }
        let boundary = format!("{:032x}", rand::random::<u128>());
        if let Ok(kind) = HeaderValue::from_str(&format!("multipart/form-data; boundary={boundary}")) {
            headers.insert(CONTENT_TYPE, kind);
        }
        Ok(Multipart { parts, boundary })
    }

    /// The size of all parts.
    pub(crate) fn bytes(&self) -> usize {
        self.parts.iter().map(|part| part.bytes.len()).sum()
    }

    /// The size of all parts that are no files.
    pub(crate) fn text_bytes(&self) -> u64 {
        self.parts.iter().filter_map(Part::text).map(|text| text.len() as u64).sum()
    }

    /// A JSON object that stands for the body: its fields as texts, and a digest of all parts. It does not depend on the boundary,
    /// which a client draws again when it repeats a request.
    pub(crate) fn fields(&self) -> Bytes {
        let mut fields = Map::new();
        let mut digest = Xxh3Default::new();
        for part in &self.parts {
            for bytes in [part.name.as_bytes(), &part.bytes] {
                digest.update(&(bytes.len() as u64).to_le_bytes());
                digest.update(bytes);
            }
            if let Some(text) = part.text() {
                let value = match part.name.as_str() {
                    "stream" => text.eq_ignore_ascii_case("true").into(),
                    "n" | "partial_images" => text.parse::<u64>().map_or_else(|_| text.into(), Value::from),
                    _ => text.into(),
                };
                fields.insert(part.name.clone(), value);
            }
        }
        fields.insert(DIGEST.to_owned(), format!("{:x}", digest.digest128()).into());
        Value::Object(fields).to_string().into()
    }

    /// The contents of the parts that are called `name`, `name[]` or `name[1]`.
    pub(crate) fn files<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Bytes> {
        self.parts.iter().filter(move |part| part.stem() == name).map(|part| &part.bytes)
    }

    /// Replaces the contents of these parts.
    pub(crate) fn set_file(&mut self, name: &str, bytes: &Bytes) {
        for part in self.parts.iter_mut().filter(|part| part.stem() == name) {
            part.bytes = bytes.clone();
        }
    }

    /// The body for an upstream. `fields`: those of [`Multipart::fields`], after the gateway has set the model or removed some.
    pub(crate) fn write(&self, fields: &[u8]) -> Bytes {
        let fields = Body::parse(fields).ok();
        let model = |name: &'static str| {
            let model = fields.as_ref()?.read::<String>(name).ok()??;
            Some(Part { name: name.to_owned(), file_name: None, content_type: None, bytes: model.into() })
        };
        let models: Vec<Part> = MODELS.into_iter().filter_map(model).collect();
        // Files always stay. A text field is left out if the gateway has removed it, or if `models` replaces it.
        let is_kept = |part: &&Part| {
            let is_removed = fields.as_ref().is_some_and(|fields| fields.raw(&part.name).is_none());
            part.text().is_none() || !(is_removed || MODELS.contains(&part.name.as_str()))
        };
        let mut body = Vec::with_capacity(self.parts.iter().map(|part| part.bytes.len() + 200).sum());
        for part in models.iter().chain(self.parts.iter().filter(is_kept)) {
            let boundary = &self.boundary;
            let name = &part.name;
            let mut head = format!("--{boundary}\r\nContent-Disposition: form-data; name=\"{name}\"");
            if let Some(file_name) = &part.file_name {
                head.push_str(&format!("; filename=\"{}\"", file_name.replace(breaks_header, "_")));
            }
            if let Some(kind) = &part.content_type {
                head.push_str(&format!("\r\nContent-Type: {kind}"));
            }
            for piece in [head.as_bytes(), b"\r\n\r\n", &part.bytes, b"\r\n"] {
                body.extend_from_slice(piece);
            }
        }
        body.extend_from_slice(format!("--{}--\r\n", self.boundary).as_bytes());
        body.into()
    }
}

impl Part {
    fn text(&self) -> Option<&str> {
        self.file_name.is_none().then(|| std::str::from_utf8(&self.bytes).ok()).flatten()
    }

    fn stem(&self) -> &str {
        self.name.split('[').next().unwrap_or_default()
    }
}

/// Whether a character could end a quoted name in a header.
fn breaks_header(letter: char) -> bool {
    letter.is_control() || matches!(letter, '"' | '\\' | ';')
}

async fn parts_of(content_type_header: &str, body: Bytes) -> Result<Vec<Part>, String> {
    let boundary = multer::parse_boundary(content_type_header).map_err(|error| error.to_string())?;
    let mut reader = multer::Multipart::new(stream::once(ready(Ok::<_, !>(body))), boundary);
    let mut parts = Vec::new();
    while let Some(field) = reader.next_field().await.map_err(|error| error.to_string())? {
        let is_name_character = |letter: char| letter.is_ascii_alphanumeric() || "_-.[]".contains(letter);
        let name = field.name().filter(|name| !name.is_empty() && name.chars().all(is_name_character));
        let name = name.ok_or("each part needs a name of letters, digits and _-.[]")?.to_owned();
        if parts.len() + 2 >= BODY_FIELDS_MAX {
            return Err("it has too many parts".to_owned());
        }
        let file_name = field.file_name().map(str::to_owned);
        // The type of a field could name an encoding in which the upstream reads another text.
        let content_type = field.content_type().filter(|_| file_name.is_some());
        let content_type =
            content_type.map(|content_type_header| content_type_header.essence_str().to_owned());
        let bytes = field.bytes().await.map_err(|error| error.to_string())?;
        parts.push(Part { name, file_name, content_type, bytes });
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    async fn read(boundary: &str, body: Bytes) -> Result<Multipart, BodyError> {
        let kind = format!("multipart/form-data; boundary={boundary}").parse().unwrap();
        Multipart::read(&mut HeaderMap::from_iter([(CONTENT_TYPE, kind)]), body).await
    }

    fn part(name: &str, file_name: Option<&str>, bytes: impl Into<Bytes>) -> Part {
        let (name, file_name) = (name.to_owned(), file_name.map(str::to_owned));
        Part { name, file_name, content_type: None, bytes: bytes.into() }
    }

    #[tokio::test]
    async fn random_parts_are_read_as_they_were_written() {
        let mut random = ChaCha8Rng::seed_from_u64(36);
        let pieces: [&[u8]; 7] = [b"\r\n", b"--", b"-", b"bound", b"\xff", b"a", b"\r\n\r\n"];
        for _ in 0..1_000 {
            let mut parts = vec![part("model", None, "m")];
            for _ in 0..random.random_range(0..4) {
                let count = random.random_range(0..6);
                let bytes = (0..count).flat_map(|_| pieces[random.random_range(0..pieces.len())]);
                let bytes: Vec<u8> = bytes.copied().collect();
                parts.push(part("image[]", random.random_bool(0.5).then_some("ä b.png"), bytes));
            }
            let sent = Multipart { parts, boundary: "boundary".into() };
            let body = sent.write(&sent.fields());
            let got = read("boundary", body.clone()).await.unwrap();
            assert_eq!((&got.parts, got.fields()), (&sent.parts, sent.fields()));
            assert!(read("boundary", body.slice(..random.random_range(0..body.len() - 4))).await.is_err());
        }
    }

    #[tokio::test]
    async fn a_field_that_decides_the_cost_has_one_value() {
        for other in [part("n", None, "9"), part("n", Some("n.txt"), "9"), part("n[]", None, "9")] {
            let sent = Multipart { parts: vec![part("n", None, "1"), other], boundary: "b".into() };
            let refused = read("b", sent.write(&sent.fields())).await.unwrap_err();
            assert_eq!(refused.to_string(), "n must be one part with a text");
        }
    }
}
