//! The JSON object of a request. Only its top level is parsed, and its values stay in the memory in which they have arrived.

mod key_paths;
mod scan;
mod strings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use bytestring::ByteString;
use serde::Serialize;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use self::scan::Outline;
use super::json::AbridgedDocument;
use super::size::Size;
use crate::limits::BODY_FIELDS_MAX;

pub(crate) use key_paths::KeyPath;
pub(super) use scan::{FILE_IDS, OBJECT_IDS, is_address_member, is_picture_address_member};

/// A value of this size is not copied when the body is written. Smaller ones cost less to copy than to send apart.
const PIECE_BYTES_MIN: usize = 4 << 10;

/// A JSON object whose values stay text, so that the gateway forwards unchanged fields exactly as they were sent. Clones share the
/// texts.
///
/// If a field appears twice, only its last value is kept and forwarded. So the upstream gets what was estimated.
#[derive(Clone, Debug)]
pub struct Body(BTreeMap<String, Field>);

#[derive(Clone, Debug)]
struct Field {
    /// A JSON value.
    text: ByteString,
    /// The value's size as a prompt and the positions of its members, so that it need not be parsed again. `None` if
    /// the fast scanner has given up on it.
    outline: Option<Arc<Outline>>,
}

impl Field {
    /// `text` must be a JSON value.
    fn new(text: ByteString) -> Field {
        Field { outline: scan::outline(&text).map(Arc::new), text }
    }
}

/// Why a body was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The body is not a JSON object.
    #[error("the body is not a JSON object: {0}")]
    NotAnObject(String),
    /// A field that the gateway reads has the wrong type.
    #[error("{field} {problem}")]
    Field {
        /// The field.
        field: &'static str,
        /// What is wrong with it.
        problem: String,
    },
}

impl<'de> Deserialize<'de> for Body {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Body, D::Error> {
        deserializer.deserialize_map(Fields)
    }
}

struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Body;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Body, A::Error> {
        let mut fields = BTreeMap::new();
        while let Some((name, value)) = entries.next_entry::<String, Box<RawValue>>()? {
            fields.insert(name, Field::new(Box::<str>::from(value).into()));
            if fields.len() > BODY_FIELDS_MAX {
                return Err(A::Error::custom(format_args!("it has more than {BODY_FIELDS_MAX} fields")));
            }
        }
        Ok(Body(fields))
    }
}

impl Body {
    /// Reads an object.
    ///
    /// # Errors
    /// If the text is not a JSON object.
    pub fn parse(text: &[u8]) -> Result<Body, BodyError> {
        Body::from_bytes(Bytes::copy_from_slice(text))
    }

    /// As [`Body::parse`], without a copy.
    pub(crate) fn from_bytes(bytes: Bytes) -> Result<Body, BodyError> {
        match Body::try_scan(bytes.clone()) {
            Some(body) => Ok(body),
            None => serde_json::from_slice(&bytes).map_err(|error| BodyError::NotAnObject(error.to_string())),
        }
    }

    /// Reads one whole body, or what [`Body::pieces`] has written. Large values are shared, not copied.
    pub(crate) fn from_pieces(pieces: &[Bytes]) -> Result<Body, BodyError> {
        if let [whole] = pieces {
            return Body::from_bytes(whole.clone());
        }
        let mut fields = BTreeMap::new();
        // Small fields and a large value take turns. The name of the large value comes last, also in the alphabet.
        for pair in pieces.chunks(2) {
            let small = pair[0].strip_prefix(b"{").or_else(|| pair[0].strip_prefix(b",")).unwrap_or(&pair[0]);
            let end: &[u8] = if pair.len() == 2 { b"null}" } else { b"" };
            let Body(mut part) = Body::from_bytes([b"{", small, end].concat().into())?;
            if let Some((large, field)) = pair.get(1).zip(part.values_mut().next_back()) {
                let text = ByteString::try_from(large.clone())
                    .map_err(|error| BodyError::NotAnObject(error.to_string()))?;
                *field = Field { text, outline: None };
            }
            fields.extend(part);
        }
        Ok(Body(fields))
    }

    fn try_scan(bytes: Bytes) -> Option<Body> {
        let text = ByteString::try_from(bytes).ok()?;
        let mut fields = BTreeMap::new();
        for (name, value, outline) in scan::fields(&text)? {
            fields.insert(
                name.into_owned(),
                Field { text: text.slice_ref(value), outline: Some(outline.into()) },
            );
        }
        Some(Body(fields))
    }

    /// The names of the fields.
    pub fn fields(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The text of a field; `None` if it is absent or `null`.
    pub fn raw(&self, field: &str) -> Option<&str> {
        self.shared_text(field).map(|text| &**text)
    }

    /// The value of a field; `None` if it is absent or `null`.
    ///
    /// # Errors
    /// If the field has another type.
    pub fn read<T: DeserializeOwned>(&self, field: &'static str) -> Result<Option<T>, BodyError> {
        let wrong = |error: serde_json::Error| {
            // The position counts from the start of the field, so it would mislead.
            let position = format!(" at line {} column {}", error.line(), error.column());
            BodyError::Field { field, problem: error.to_string().trim_end_matches(&position).to_owned() }
        };
        self.raw(field).map(|text| serde_json::from_str(text).map_err(wrong)).transpose()
    }

    /// The members of a field with options; `None` if it is absent or `null`.
    ///
    /// # Errors
    /// If the field is no object, or has thousands of values.
    pub(super) fn read_options(&self, field: &'static str) -> Result<Option<Map<String, Value>>, BodyError> {
        match self.read::<AbridgedDocument>(field)? {
            None => Ok(None),
            Some(AbridgedDocument { value: Value::Object(options), is_whole: true }) => Ok(Some(options)),
            Some(_) => {
                Err(BodyError::Field { field, problem: "must be an object with a few options".to_owned() })
            }
        }
    }

    /// Whether the body has a field, even if it is `null`.
    pub(crate) fn has(&self, field: &str) -> bool {
        self.0.contains_key(field)
    }

    /// The text of a field, in the memory of the body; `None` if it is absent or `null`.
    pub(crate) fn shared_text(&self, field: &str) -> Option<&ByteString> {
        self.0.get(field).map(|field| &field.text).filter(|text| *text != "null")
    }

    /// The whole number in a field, which may be written as `2973.0`; `None` if it is absent or `null`.
    ///
    /// # Errors
    /// If the field has anything else.
    pub fn read_whole(&self, field: &'static str) -> Result<Option<u64>, BodyError> {
        let as_float = || float_to_integer(self.raw(field)?.parse().ok()?);
        self.read(field).or_else(|wrong| as_float().map(Some).ok_or(wrong))
    }

    /// The size of a field as a part of a prompt.
    ///
    /// # Errors
    /// If it has a string that is not Unicode or a number beyond all floats, or is nested too deeply.
    pub(super) fn size_of(&self, field: &'static str) -> Result<Size, BodyError> {
        match self.outline(field) {
            Some(outline) => Ok(outline.size),
            None => Ok(self.read(field)?.unwrap_or_default()),
        }
    }

    /// As [`Body::size_of`], but never reads the field again. `None` if it has no outline.
    pub(super) fn outlined_size_of(&self, field: &str) -> Option<Size> {
        self.outline(field).map(|outline| outline.size)
    }

    /// Whether an object, or an object in a list, has a member with this name and a wanted JSON text. It never reads the field again,
    /// so it finds nothing in a field without an outline.
    pub(super) fn has_outlined_member(&self, field: &str, name: &str, is_wanted: fn(&str) -> bool) -> bool {
        let Some((text, outline)) = self.raw(field).zip(self.outline(field)) else { return false };
        outline.values_of(text, name).is_some_and(|mut values| values.any(is_wanted))
    }

    fn outline(&self, field: &str) -> Option<&Outline> {
        self.0.get(field)?.outline.as_deref()
    }

    /// False if a field certainly has no id of a file or a similar object, and need not be read again.
    pub(super) fn may_have_file_id(&self, field: &str) -> bool {
        FILE_IDS.contains(&field) || self.outline(field).is_none_or(|outline| outline.has_file_id)
    }

    /// False if a field certainly has neither the id nor the address of a file.
    pub(super) fn may_link_file(&self, field: &str) -> bool {
        self.outline(field).is_none_or(|outline| outline.has_file_id || outline.may_have_address)
    }

    /// Sets a field.
    pub fn set(&mut self, field: &str, value: &impl Serialize) {
        // Never fails for numbers, strings and maps of them.
        if let Ok(text) = serde_json::to_string(value) {
            self.0.insert(field.to_owned(), Field::new(text.into()));
        }
    }

    /// Sets a field to a JSON text. Returns false, and changes nothing, if the text is something else.
    pub(crate) fn set_raw(&mut self, field: &str, text: String) -> bool {
        let value = Field::new(text.into());
        let is_json = value.outline.is_some() || serde_json::from_str::<&RawValue>(&value.text).is_ok();
        if is_json {
            self.0.insert(field.to_owned(), value);
        }
        is_json
    }

    /// Removes a field.
    pub fn remove(&mut self, field: &str) {
        self.0.remove(field);
    }

    /// The object as text.
    pub fn to_bytes(&self) -> Bytes {
        match <[Bytes; 1]>::try_from(self.pieces()) {
            Ok([whole]) => whole,
            Err(pieces) => pieces.concat().into(),
        }
    }

    /// The object as text, in pieces that share the memory of its large values.
    pub(crate) fn pieces(&self) -> Vec<Bytes> {
        let is_small = |field: &Field| field.text.len() < PIECE_BYTES_MIN;
        let room = |(name, field): (&String, &Field)| {
            // The 4 bytes are two quotes, a colon and a comma.
            name.len() + 4 + if is_small(field) { field.text.len() } else { 0 }
        };
        let mut pieces = Vec::new();
        let mut small = Vec::with_capacity(self.0.iter().map(room).sum::<usize>() + 2);
        small.push(b'{');
        for (at, (name, field)) in self.0.iter().enumerate() {
            small.extend((at > 0).then_some(b','));
            // Writing a text to memory never fails.
            let _ = serde_json::to_writer(&mut small, name);
            small.push(b':');
            if is_small(field) {
                small.extend_from_slice(field.text.as_bytes());
            } else {
                pieces.extend([std::mem::take(&mut small).into(), field.text.as_bytes().clone()]);
            }
        }
        small.push(b'}');
        pieces.push(small.into());
        pieces
    }
}

/// The whole number in a JSON value, which may be written as `2973.0`.
pub(super) fn to_whole_number(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| float_to_integer(value.as_f64()?))
}

/// Converts a float without a fraction to an integer. JSON Schema treats such floats as integers.
fn float_to_integer(number: f64) -> Option<u64> {
    // As a float, the largest integer is 2^64.
    let is_whole = number.is_sign_positive() && number.fract() == 0.0 && number < u64::MAX as f64;
    is_whole.then_some(number as u64)
}
