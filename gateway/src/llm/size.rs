//! Measures how much text and media a JSON value contains.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::json::AbridgedDocument;
use crate::limits::LIKELY_FILE_TOKENS_MAX;

/// Bytes of text that count as one token. Common tokenizers have more bytes per token, so most estimates are higher
/// than the real count. Measured with `bpe-openai` 0.3.2, OpenAI's tokenizers average 3.44 to 4.11 bytes per token for
/// this repository's English, Rust, JSON and YAML. For two Chinese articles, `o200k_base` averages 3.57, and
/// `cl100k_base` only 2.89.
pub(super) const TEXT_BYTES_PER_TOKEN: u64 = 3;

/// Tokens that an image counts as, whatever its size: about those of a picture of one megapixel. A sound or a file counts as more.
pub(super) const MEDIA_TOKENS: u64 = 1_500;

/// Bytes of a document that count as a further token. Providers read each page as text and as a picture.
pub(super) const DOCUMENT_BYTES_PER_TOKEN: u64 = 4;

/// The same for sound and video: 32 tokens for a second of 32 kbit/s, and a little more.
pub(super) const SOUND_BYTES_PER_TOKEN: u64 = 100;

/// The most that a file counts as. Few models take a longer prompt.
const FILE_TOKENS_MAX: u64 = 1_000_000;

/// Fields that may contain encoded bytes, or an address of them, instead of text.
const MEDIA_FIELDS: [&str; 5] = ["url", "image_url", "data", "file_data", "b64_json"];

/// Fields with reasoning that only the provider can read, or its signature. Callers send them back with the next request.
pub(super) const SEALED_FIELDS: [&str; 4] =
    ["encrypted_content", "signature", "thought_signature", "thoughtSignature"];

/// The field with a picture that the model has made, or with the result of a tool.
const RESULT_FIELD: &str = "result";

/// The field that gives the type of the files in its object.
pub(super) const MEDIA_TYPE_FIELD: &str = "media_type";

/// Fields of an answer that the model did not write.
const LABELS: [&str; 14] = [
    "id",
    "type",
    "index",
    "role",
    "status",
    "object",
    "call_id",
    "item_id",
    "format",
    "mime_type",
    "annotations",
    "citation",
    "citations",
    "logprobs",
];

/// Estimates the tokens of text, such as the part of a stream that arrived before it broke off.
pub fn tokens_of_text(bytes: u64) -> u64 {
    bytes.div_ceil(TEXT_BYTES_PER_TOKEN)
}

/// The name of a field or of an event. It is copied only if it has escapes, since each event of a stream has several names.
#[derive(Deserialize)]
pub(super) struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl Name<'_> {
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

/// How much text and media a JSON value contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Size {
    text_bytes: u64,
    media: u64,
    /// The bytes of an encoded file whose type is not known yet. The object around it may say.
    untyped_bytes: u64,
    /// The part of its tokens by which documents and sounds exceed their likely size.
    pub(super) file_excess_tokens: u64,
}

impl Size {
    /// In a prompt that is a list of tokens, a number is one token. Elsewhere in a prompt it takes about one.
    pub(super) const NUMBER: Size =
        Size { text_bytes: TEXT_BYTES_PER_TOKEN, media: 0, untyped_bytes: 0, file_excess_tokens: 0 };

    /// A string of a prompt, in the field `name`. Only fields that may have something else than text need more than its length.
    pub(super) fn from_string<'a>(
        name: &str,
        length: usize,
        text: impl FnOnce() -> Option<Cow<'a, str>>,
    ) -> Option<Size> {
        match Field::from_name(name) {
            Field::Text => Some(Size::text(length)),
            field => Some(SizeVisitor { field, is_answer: false }.string(&text()?)),
        }
    }

    pub(super) fn add(&mut self, other: Size) {
        self.text_bytes = self.text_bytes.saturating_add(other.text_bytes);
        self.media = self.media.saturating_add(other.media);
        self.untyped_bytes = self.untyped_bytes.saturating_add(other.untyped_bytes);
        self.file_excess_tokens = self.file_excess_tokens.saturating_add(other.file_excess_tokens);
    }

    pub(super) fn tokens(self) -> u64 {
        tokens_of_text(self.text_bytes).saturating_add(self.media.saturating_mul(MEDIA_TOKENS))
    }

    /// The amount by which this size exceeds `other`.
    pub(super) fn excess_over(self, other: Size) -> Size {
        let text_bytes = self.text_bytes.saturating_sub(other.text_bytes);
        Size { text_bytes, media: self.media.saturating_sub(other.media), ..self }
    }

    /// Only the pictures, sounds and files.
    pub(super) fn without_text(self) -> Size {
        Size { text_bytes: 0, ..self }
    }

    pub(super) fn text(bytes: usize) -> Size {
        Size { text_bytes: bytes as u64, ..Size::default() }
    }

    /// An encoded file, perhaps as a `data:` URL.
    fn file(text: &str) -> Size {
        let url = text.strip_prefix("data:").and_then(|rest| rest.split_once(";base64,"));
        let encoded = url.map_or(text, |(_, encoded)| encoded);
        let file = Size { media: 1, untyped_bytes: encoded.len() as u64 / 4 * 3, ..Size::default() };
        // "%PDF-" in Base64.
        let media_type =
            if encoded.starts_with("JVBERi") { Some("application/pdf") } else { url.map(|(kind, _)| kind) };
        media_type.map_or(file, |media_type| file.with_media_type(media_type))
    }

    /// Counts the files whose type was not known by their length, if they are no pictures.
    fn with_media_type(mut self, media_type: &str) -> Size {
        let bytes = std::mem::take(&mut self.untyped_bytes);
        let tokens = match media_type.split('/').next() {
            Some("image") => 0,
            Some("audio" | "video") => bytes / SOUND_BYTES_PER_TOKEN,
            _ => bytes / DOCUMENT_BYTES_PER_TOKEN,
        };
        let tokens = tokens.min(FILE_TOKENS_MAX);
        let file_excess_tokens = (MEDIA_TOKENS + tokens).saturating_sub(LIKELY_FILE_TOKENS_MAX);
        self.add(Size { text_bytes: tokens * TEXT_BYTES_PER_TOKEN, file_excess_tokens, ..Size::default() });
        self
    }
}

/// Adds up the members of an object in a prompt.
#[derive(Default)]
pub(super) struct ObjectSize {
    size: Size,
    /// The text of its last [`MEDIA_TYPE_FIELD`].
    pub(super) media_type: Option<String>,
}

impl ObjectSize {
    pub(super) fn add(&mut self, name: &str, value: Size) {
        self.size.add(Size::text(name.len()));
        self.add_value(name, value);
    }

    fn add_value(&mut self, name: &str, value: Size) {
        self.size.add(match name {
            "file_data" => value.with_media_type("application/pdf"),
            "input_audio" => value.with_media_type("audio"),
            _ => value,
        });
    }

    pub(super) fn end(self) -> Size {
        self.media_type.map_or(self.size, |media_type| self.size.with_media_type(&media_type))
    }
}

/// Reads the value without storing it, since a prompt may have megabytes.
impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Size, D::Error> {
        SizeVisitor { field: Field::Text, is_answer: false }.deserialize(deserializer)
    }
}

/// The size of what a model has written: without names of fields, numbers and [`LABELS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct OutputSize(pub(super) Size);

impl<'de> Deserialize<'de> for OutputSize {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<OutputSize, D::Error> {
        SizeVisitor { field: Field::Text, is_answer: true }.deserialize(deserializer).map(OutputSize)
    }
}

/// The size of a field of [`SEALED_FIELDS`], or of the text that it encodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SealedSize(pub(super) Size);

impl<'de> Deserialize<'de> for SealedSize {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SealedSize, D::Error> {
        SizeVisitor { field: Field::Sealed, is_answer: true }.deserialize(deserializer).map(SealedSize)
    }
}

/// What the text of a field may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    Text,
    /// Encoded bytes or their address.
    Media,
    /// A picture, or text.
    Result,
    /// Encrypted text.
    Sealed,
}

impl Field {
    fn from_name(name: &str) -> Field {
        match name {
            RESULT_FIELD => Field::Result,
            _ if MEDIA_FIELDS.contains(&name) => Field::Media,
            _ if SEALED_FIELDS.contains(&name) => Field::Sealed,
            _ => Field::Text,
        }
    }
}

#[derive(Clone, Copy)]
struct SizeVisitor {
    field: Field,
    /// Whether the value is from an answer, see [`OutputSize`].
    is_answer: bool,
}

impl SizeVisitor {
    fn number(self) -> Size {
        if self.is_answer { Size::default() } else { Size::NUMBER }
    }

    fn string(self, text: &str) -> Size {
        let is_address = || text.starts_with("https://") || text.starts_with("http://");
        // A shorter result takes fewer tokens as text than as a picture.
        let is_long = || tokens_of_text(text.len() as u64) > MEDIA_TOKENS;
        match self.field {
            Field::Media if is_media(text) && !self.is_answer => Size::file(text),
            Field::Media if is_media(text) => Size { media: 1, ..Size::default() },
            Field::Media if is_address() => Size { media: 1, ..Size::text(text.len()) },
            Field::Result if is_long() && is_media(text) => Size { media: 1, ..Size::default() },
            // Base64 has four characters for three bytes.
            Field::Sealed if is_media(text) => Size::text(text.len().div_ceil(4) * 3),
            _ => Size::text(text.len()),
        }
    }
}

impl<'de> DeserializeSeed<'de> for SizeVisitor {
    type Value = Size;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Size, D::Error> {
        deserializer.deserialize_any(self)
    }
}

/// Whether a text is encoded bytes. A text that a model could read as words is not.
fn is_media(text: &str) -> bool {
    let encoded = match text.strip_prefix("data:") {
        Some(rest) => rest.split_once(";base64,").map(|(_, encoded)| encoded),
        None => Some(text).filter(|text| text.len() > 64),
    };
    // Without branches within a block, the compiler looks at many bytes at a time.
    let is_base64 = |byte: u8| {
        let is_sign = b"+/=-_\r\n".iter().fold(false, |is_any, sign| is_any | (*sign == byte));
        ((byte | 0x20).wrapping_sub(b'a') < 26) | (byte.wrapping_sub(b'0') < 10) | is_sign
    };
    let is_encoded = |block: &[u8]| block.iter().fold(true, |are_all, byte| are_all & is_base64(*byte));
    encoded.is_some_and(|encoded| encoded.as_bytes().chunks(256).all(is_encoded))
}

impl<'de> Visitor<'de> for SizeVisitor {
    type Value = Size;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_str<E>(self, text: &str) -> Result<Size, E> {
        Ok(self.string(text))
    }

    fn visit_u64<E>(self, _: u64) -> Result<Size, E> {
        Ok(self.number())
    }

    fn visit_i64<E>(self, _: i64) -> Result<Size, E> {
        Ok(self.number())
    }

    fn visit_f64<E>(self, _: f64) -> Result<Size, E> {
        Ok(self.number())
    }

    fn visit_bool<E>(self, _: bool) -> Result<Size, E> {
        Ok(self.number())
    }

    fn visit_unit<E>(self) -> Result<Size, E> {
        Ok(Size::default())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Size, A::Error> {
        let mut size = Size::default();
        while let Some(item) = items.next_element_seed(SizeVisitor { field: Field::Text, ..self })? {
            size.add(item);
        }
        Ok(size)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Size, A::Error> {
        let mut size = ObjectSize::default();
        while let Some(name) = fields.next_key::<Name<'de>>()? {
            let name = name.as_str();
            let inner = SizeVisitor { field: Field::from_name(name), ..self };
            if self.is_answer && LABELS.contains(&name) {
                fields.next_value::<IgnoredAny>()?;
            } else if self.is_answer {
                size.add_value(name, fields.next_value_seed(inner)?);
            } else if name == MEDIA_TYPE_FIELD {
                let AbridgedDocument { value, is_whole: true } = fields.next_value::<AbridgedDocument>()?
                else {
                    return Err(A::Error::custom("has a media_type with too many values"));
                };
                size.add(name, Size::deserialize(&value).unwrap_or_default());
                size.media_type = value.as_str().map(str::to_owned);
            } else {
                size.add(name, fields.next_value_seed(inner)?);
            }
        }
        Ok(size.end())
    }
}
