//! Estimates the usage of a media request before it runs. The estimate has both tokens and other quantities, such as
//! images or seconds, because providers bill in either way.

use holdfast_proto::ledger::plan::{Metered, TokenClasses};
use serde::de::IgnoredAny;

use super::sound::seconds_of;
use super::{Media, Medium, Multipart};
use crate::llm::size::{MEDIA_TOKENS, Size};
use crate::llm::{Body, BodyError, elements};

/// Tokens that are assumed for an image of [`USUAL_PIXELS`], by its quality, and for each preview of a stream.
const IMAGE_TOKENS: [(&str, u64); 4] = [("low", 500), ("medium", 2_000), ("xhigh", 14_000), ("max", 14_000)];
const OTHER_IMAGE_TOKENS: u64 = 7_000;
const PREVIEW_TOKENS: u64 = 100;
const USUAL_PIXELS: u64 = 1_024 * 1_024;

/// Tokens that are assumed for a second of speech: as audio output, as audio input, and as the text of a transcript.
pub(super) const SPOKEN_TOKENS_PER_S: u64 = 21;
pub(super) const HEARD_TOKENS_PER_S: u64 = 17;
const WRITTEN_TOKENS_PER_S: u64 = 5;

/// The assumed pace of speech.
const CHARACTERS_PER_S: u64 = 12;

/// A recording that does not say how long it is counts as one of 16 kbit/s.
const UNKNOWN_BYTES_PER_S: u64 = 2_000;

/// One search ranks 100 documents. A longer document counts once for every 500 tokens, the query included.
const DOCUMENTS_PER_SEARCH: u64 = 100;
const DOCUMENT_TOKENS: u64 = 500;

/// Providers make at most 10 images at once. More than this could only overflow a product.
const IMAGES_MAX: u64 = 1_000;

impl Media {
    /// Reads a request. `upload` has the files of a multipart body, and `body` then its fields.
    ///
    /// # Errors
    /// A field that decides the cost is missing or wrong, or the request needs what the gateway cannot follow.
    pub(crate) fn read(medium: Medium, body: &Body, upload: Option<&Multipart>) -> Result<Media, BodyError> {
        let expected = match medium {
            Medium::Images => images(body, upload)?,
            Medium::Speech => speech(body)?,
            Medium::Transcript => transcript(body, upload)?,
            Medium::Rerank => rerank(body)?,
            Medium::Moderation => make_input_usage(tokens_in(body, &["input"])?),
        };
        let format = body.read::<String>("response_format").ok().flatten();
        let is_text = matches!(format.as_deref(), Some("text" | "srt" | "vtt"));
        Ok(Media { medium, expected, is_text, has_author: Media::author(body).is_some() })
    }

    /// The second model that a request for images names: the author of an SVG.
    pub(crate) fn author(body: &Body) -> Option<String> {
        let inner = body.raw("svg").and_then(|svg| Body::parse(svg.as_bytes()).ok());
        let named = inner.map_or_else(|| body.read("svg[model]"), |svg| svg.read("model"));
        named.ok().flatten()
    }
}

fn field_error(field: &'static str, problem: &str) -> BodyError {
    BodyError::Field { field, problem: problem.to_owned() }
}

fn make_input_usage(input: u64) -> Metered {
    Metered::of(TokenClasses { input, ..TokenClasses::default() })
}

fn tokens_in(body: &Body, fields: &[&'static str]) -> Result<u64, BodyError> {
    let mut size = Size::default();
    for field in fields {
        size.add(body.read(field)?.unwrap_or_default());
    }
    Ok(size.tokens().max(1))
}

/// The pixels of a size such as `1024x1536`.
pub(super) fn pixels_of(size: &str) -> Option<u64> {
    let (width, height) = size.split_once(['x', 'X', '*'])?;
    Some(u64::from(width.parse::<u16>().ok()?) * u64::from(height.parse::<u16>().ok()?))
}

/// Adds the options that a usage of images does not have yet, and counts its pixels.
pub(super) fn with_options(mut usage: Metered, quality: &str, size: &str) -> Metered {
    usage.options.entry("quality".to_owned()).or_insert_with(|| quality.to_owned());
    let size = usage.options.entry("size".to_owned()).or_insert_with(|| size.to_owned());
    let pixels = pixels_of(size).unwrap_or(USUAL_PIXELS) * usage.quantities.get("images").unwrap_or(&0);
    usage.quantities.insert("pixels".to_owned(), pixels);
    usage
}

/// The estimated tokens of one image that is made.
pub(in crate::llm) fn image_tokens(quality: Option<&str>, size: Option<&str>) -> u64 {
    let usual = IMAGE_TOKENS.iter().find(|(name, _)| Some(*name) == quality);
    let pixels = size.and_then(pixels_of).unwrap_or(USUAL_PIXELS).max(USUAL_PIXELS);
    usual.map_or(OTHER_IMAGE_TOKENS, |usual| usual.1) * pixels / USUAL_PIXELS
}

fn images(body: &Body, upload: Option<&Multipart>) -> Result<Metered, BodyError> {
    if body.raw("previous_request_id").is_some() {
        let problem =
            "is not supported, since the gateway cannot tell whose edit it names; send the images again";
        return Err(field_error("previous_request_id", problem));
    }
    let count = body.read_whole("n")?.unwrap_or(1).max(1);
    if count > IMAGES_MAX {
        return Err(field_error("n", &format!("is {count}; it must be at most {IMAGES_MAX}")));
    }
    let option = |field| {
        let word = body.read::<String>(field)?.map(|word| word.trim().to_ascii_lowercase());
        Ok::<_, BodyError>(word.filter(|word| !matches!(word.as_str(), "" | "auto")))
    };
    let quality = option("quality")?;
    let size = option("size")?;
    let preview_tokens = body.read_whole("partial_images")?.unwrap_or(0).min(IMAGES_MAX) * PREVIEW_TOKENS;
    let output = count * (image_tokens(quality.as_deref(), size.as_deref()) + preview_tokens);
    let input_images = match upload {
        Some(upload) => upload.files("image").chain(upload.files("images")).count(),
        None => {
            body.read::<Vec<IgnoredAny>>("images")?.map_or(body.raw("image").iter().len(), |all| all.len())
        }
    } as u64;
    let input = tokens_in(body, &["prompt"])? + input_images * MEDIA_TOKENS;
    let mut usage = Metered::of(TokenClasses { input, output, ..TokenClasses::default() })
        .with("images", count)
        .with("image_output", output)
        .with("input_images", input_images)
        .with("image_input", input_images * MEDIA_TOKENS);
    for (name, word) in [("quality", quality), ("size", size)] {
        usage.options.extend(word.map(|word| (name.to_owned(), word)));
    }
    Ok(usage)
}

fn speech(body: &Body) -> Result<Metered, BodyError> {
    let text: String = body.read("input")?.ok_or_else(|| field_error("input", "is missing"))?;
    let characters = text.chars().count() as u64;
    let speed = body.read::<f64>("speed").ok().flatten().unwrap_or(1.0).clamp(0.25, 4.0);
    let seconds = (characters as f64 / CHARACTERS_PER_S as f64 / speed).ceil() as u64;
    let mut usage = make_input_usage(tokens_in(body, &["input", "instructions"])?);
    usage.tokens.audio_output = seconds * SPOKEN_TOKENS_PER_S;
    Ok(usage.with("characters", characters).with("seconds", seconds))
}

fn transcript(body: &Body, upload: Option<&Multipart>) -> Result<Metered, BodyError> {
    let length = |file: &[u8]| seconds_of(file).unwrap_or((file.len() as u64).div_ceil(UNKNOWN_BYTES_PER_S));
    let files = upload.into_iter().flat_map(|upload| upload.files("file"));
    let seconds = files.map(|file| length(file).min(u32::MAX.into())).sum::<u64>();
    if seconds == 0 {
        return Err(field_error(
            "file",
            "is missing or empty; send the recording in a multipart/form-data body",
        ));
    }
    let mut usage =
        make_input_usage(if body.raw("prompt").is_some() { tokens_in(body, &["prompt"])? } else { 0 });
    usage.tokens.audio_input = seconds * HEARD_TOKENS_PER_S;
    usage.tokens.output = seconds * WRITTEN_TOKENS_PER_S;
    Ok(usage.with("seconds", seconds))
}

/// The model reads the query again with each document.
fn rerank(body: &Body) -> Result<Metered, BodyError> {
    let query = tokens_in(body, &["query"])?;
    // Servers differ in the field that they read, so both count.
    let find_list = |field| Some((field, body.raw(field).filter(|list| list.starts_with('['))?));
    let mut lists = ["documents", "texts"].into_iter().filter_map(find_list).peekable();
    if lists.peek().is_none() {
        return Err(field_error("documents", "is missing, or is no list"));
    }
    let mut tokens = 0;
    let mut chunks = 0;
    for (field, list) in lists {
        for document in elements(list) {
            let size: Size =
                serde_json::from_str(document).map_err(|error| field_error(field, &error.to_string()))?;
            tokens += size.tokens() + query;
            chunks += (size.tokens() + query).div_ceil(DOCUMENT_TOKENS);
        }
    }
    Ok(make_input_usage(tokens).with("search_units", chunks.div_ceil(DOCUMENTS_PER_SEARCH).max(1)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn an_empty_list_does_not_hide_the_documents_of_a_rerank() {
        let estimate = |lists: &str| {
            let body = Body::parse(format!(r#"{{"query":"a",{lists}}}"#).as_bytes()).unwrap();
            rerank(&body).unwrap().tokens.input
        };
        let alone = estimate(r#""documents":["one two three"]"#);
        assert!(alone > 0);
        assert_eq!(estimate(r#""texts":[],"documents":["one two three"]"#), alone);
        assert_eq!(estimate(r#""texts":["one two three"],"documents":[]"#), alone);
    }
}
