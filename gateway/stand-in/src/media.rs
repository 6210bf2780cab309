//! The mock provider's answers to requests for images, speech, transcription, rerank and moderation.

use std::future::ready;

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use futures_util::stream;
use serde_json::{Map, Value, json};

use super::answer::{CREATED, put_usage};
use super::error::{Provider, ProviderError};
use super::events::{Event, Events};
use super::orders::UsageOrder;
use super::request::ModelRequest;
use super::routes::Endpoint;

/// A PNG of one pixel.
const PICTURE: &str =
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAAAAAA6fptVAAAACklEQVR4nGNgAAAAAgABSK+kcQAAAABJRU5ErkJggg==";
const PICTURE_TOKENS: u64 = 1_000;
const SOUND_TOKENS_PER_S: u64 = 10;
/// Every upload counts as a WAV file with 16 000 samples of 16 bits per second.
const HEARD_BYTES_PER_S: u64 = 32_000;
const WAVE_HEAD_BYTES: u64 = 44;
/// Speech is silence in PCM with 24 000 samples of 16 bits per second.
const SPOKEN_BYTES_PER_S: u64 = 48_000;
const CHARACTERS_PER_S: u64 = 15;
const CHARACTERS_MAX: u64 = 4_096;
const TRANSCRIPT: &str = "The stand-in has listened.";

const SPEECH: &str = "/v1/audio/speech";

const fn endpoint(
    path: &'static str,
    prompt: &'static str,
    whole: fn(&ModelRequest) -> Result<String, ProviderError>,
    events: Option<fn(ModelRequest) -> Events>,
) -> Endpoint {
    Endpoint { path, provider: Provider::OpenAi, prompt, needs_length: false, whole, events }
}

/// Each endpoint has a path, the name of its input field, a function for a whole answer, and optionally one for a
/// stream.
pub const ENDPOINTS: [Endpoint; 9] = [
    endpoint(
        "/v1/images/generations",
        "prompt",
        images,
        Some(|request| image_events(&request, "image_generation")),
    ),
    endpoint("/v1/images/edits", "prompt", images, Some(|request| image_events(&request, "image_edit"))),
    endpoint("/v1/images/variations", "image", images, None),
    endpoint(SPEECH, "input", speech, Some(speech_events)),
    endpoint(
        "/v1/audio/transcriptions",
        "file",
        |request| Ok(transcript(request, true)),
        Some(transcript_events),
    ),
    endpoint("/v1/audio/translations", "file", |request| Ok(transcript(request, false)), None),
    endpoint("/v1/rerank", "documents", |request| Ok(ranks(request, false)), None),
    endpoint("/v2/rerank", "documents", |request| Ok(ranks(request, true)), None),
    endpoint("/v1/moderations", "input", moderation, None),
];

/// The type of a whole answer that is not JSON.
pub fn content_type(path: &str, request: &ModelRequest) -> Option<&'static str> {
    let is_text = matches!(word(request, "response_format"), Some("text" | "srt" | "vtt"));
    if path == SPEECH { Some("audio/pcm") } else { is_text.then_some("text/plain; charset=utf-8") }
}

/// The parts of a body in `multipart/form-data`, each with its name and its file name. `None` for other bodies.
pub async fn parts(
    headers: &HeaderMap,
    body: &Bytes,
) -> Result<Option<Vec<(String, Option<String>, Bytes)>>, ProviderError> {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let Some(Ok(boundary)) = kind.map(multer::parse_boundary) else { return Ok(None) };
    let wrong = |error: multer::Error| ProviderError::new(StatusCode::BAD_REQUEST, error.to_string());
    let mut reader = multer::Multipart::new(stream::once(ready(Ok::<_, !>(body.clone()))), boundary);
    let mut parts = Vec::new();
    while let Some(part) = reader.next_field().await.map_err(wrong)? {
        let name = part.name().unwrap_or_default().to_owned();
        let file_name = part.file_name().map(Into::into);
        parts.push((name, file_name, part.bytes().await.map_err(wrong)?));
    }
    Ok(Some(parts))
}

/// A body as JSON. A file becomes its length.
pub async fn as_json(headers: &HeaderMap, body: &Bytes) -> Result<Bytes, ProviderError> {
    let Some(parts) = parts(headers, body).await? else { return Ok(body.clone()) };
    let mut fields = Map::new();
    let mut metadata = Map::new();
    for (name, file_name, bytes) in parts {
        let text = String::from_utf8_lossy(&bytes);
        let value = match file_name {
            Some(_) => bytes.len().into(),
            None if matches!(name.as_str(), "n" | "stream") => text.parse().unwrap_or_default(),
            None => Value::from(text),
        };
        match name.strip_prefix("metadata[").and_then(|order| order.strip_suffix(']')) {
            Some(order) => metadata.insert(order.to_owned(), value),
            None => fields.insert(name.trim_end_matches("[]").to_owned(), value),
        };
    }
    if !metadata.is_empty() {
        fields.insert("metadata".to_owned(), metadata.into());
    }
    Ok(Value::Object(fields).to_string().into())
}

fn word<'a>(request: &'a ModelRequest, field: &str) -> Option<&'a str> {
    request.fields.get(field)?.as_str()
}

/// Returns `usage`, or `null` if the orders ask for an answer without usage.
fn usage(request: &ModelRequest, usage: Value) -> Value {
    if request.orders.usage == UsageOrder::None { Value::Null } else { usage }
}

fn tokens(input: u64, output: u64) -> Value {
    json!({"input_tokens": input, "output_tokens": output, "total_tokens": input + output})
}

/// What answers and events say about their images. DALL·E says nothing.
fn describe_images(request: &ModelRequest, count: u64) -> Value {
    if request.model.starts_with("dall-e") {
        return json!({});
    }
    let chosen = |field, usual| word(request, field).filter(|word| *word != "auto").unwrap_or(usual);
    let mut about = json!({
        "quality": chosen("quality", "medium"),
        "size": chosen("size", "1024x1024"),
        "background": "opaque",
        "output_format": "png",
    });
    let has_image = request.fields.contains_key("image") || request.fields.contains_key("images");
    let shown = if has_image { PICTURE_TOKENS } else { 0 };
    let mut used = tokens(request.prompt_tokens + shown, count * PICTURE_TOKENS);
    used["input_tokens_details"] = json!({"text_tokens": request.prompt_tokens, "image_tokens": shown});
    put_usage(&mut about, usage(request, used));
    about
}

fn images(request: &ModelRequest) -> Result<String, ProviderError> {
    let mut answer = describe_images(request, request.choices);
    answer["created"] = CREATED.into();
    answer["data"] = (0..request.choices).map(|_| json!({"b64_json": PICTURE})).collect();
    Ok(answer.to_string())
}

fn image_events(request: &ModelRequest, kind: &str) -> Events {
    let event = |mut event: Value, step: &str| {
        event["type"] = format!("{kind}.{step}").into();
        event["b64_json"] = PICTURE.into();
        event["created_at"] = CREATED.into();
        Event::named(&event).token()
    };
    let mut events = vec![event(json!({"partial_image_index": 0}), "partial_image")];
    events.extend((0..request.choices).map(|_| event(describe_images(request, 1), "completed")));
    Box::new(events.into_iter())
}

fn spoken_seconds(request: &ModelRequest) -> u64 {
    let characters = word(request, "input").unwrap_or_default().chars().count() as u64;
    characters.min(CHARACTERS_MAX).div_ceil(CHARACTERS_PER_S)
}

fn speech(request: &ModelRequest) -> Result<String, ProviderError> {
    Ok("\0".repeat((spoken_seconds(request) * SPOKEN_BYTES_PER_S) as usize))
}

fn speech_events(request: ModelRequest) -> Events {
    let mut done = json!({"type": "speech.audio.done"});
    put_usage(
        &mut done,
        usage(&request, tokens(request.prompt_tokens, spoken_seconds(&request) * SOUND_TOKENS_PER_S)),
    );
    let sound = Event::data(&json!({"type": "speech.audio.delta", "audio": "AAAA"})).token();
    Box::new([sound, Event::data(&done), Event::done()].into_iter())
}

fn recording_seconds(request: &ModelRequest) -> u64 {
    let bytes = request.fields.get("file").and_then(Value::as_u64).unwrap_or(0);
    bytes.saturating_sub(WAVE_HEAD_BYTES).div_ceil(HEARD_BYTES_PER_S)
}

/// Whisper counts seconds, and other models count tokens.
fn transcript_usage(request: &ModelRequest) -> Value {
    let seconds = recording_seconds(request);
    if request.model.contains("whisper") {
        return usage(request, json!({"type": "duration", "seconds": seconds}));
    }
    let mut used = tokens(seconds * SOUND_TOKENS_PER_S, request.completion_tokens());
    used["type"] = "tokens".into();
    used["input_token_details"] = json!({"text_tokens": 0, "audio_tokens": seconds * SOUND_TOKENS_PER_S});
    usage(request, used)
}

/// The answer to a transcription or a translation. `has_usage` is false for a translation.
fn transcript(request: &ModelRequest, has_usage: bool) -> String {
    let mut answer = match word(request, "response_format") {
        Some("text") => return format!("{TRANSCRIPT}\n"),
        Some("srt") => return format!("1\n00:00:00,000 --> 00:00:01,000\n{TRANSCRIPT}\n\n"),
        Some("vtt") => return format!("WEBVTT\n\n00:00:00.000 --> 00:00:01.000\n{TRANSCRIPT}\n\n"),
        Some("verbose_json" | "diarized_json") => {
            json!({"task": "transcribe", "language": "english", "duration": recording_seconds(request), "segments": []})
        }
        _ => json!({}),
    };
    answer["text"] = TRANSCRIPT.into();
    put_usage(&mut answer, if has_usage { transcript_usage(request) } else { Value::Null });
    answer.to_string()
}

fn transcript_events(request: ModelRequest) -> Events {
    let mut done = json!({"type": "transcript.text.done", "text": TRANSCRIPT});
    put_usage(&mut done, transcript_usage(&request));
    let text = Event::data(&json!({"type": "transcript.text.delta", "delta": TRANSCRIPT})).token();
    Box::new([text, Event::data(&done), Event::done()].into_iter())
}

/// The answer to a rerank request. With `counts_searches`, the usage is in searches of up to 100 documents, as at
/// Cohere. Otherwise it is in tokens, as at Jina and vLLM.
fn ranks(request: &ModelRequest, counts_searches: bool) -> String {
    let count = request.fields["documents"].as_array().map_or(0, Vec::len);
    let rank = |index: usize| json!({"index": index, "relevance_score": 1.0 / (index + 1) as f64});
    let mut answer = json!({"id": format!("rerank-{:016x}", request.mark), "results": Value::from_iter((0..count).map(rank))});
    if counts_searches {
        answer["meta"] = usage(request, json!({"billed_units": {"search_units": count.div_ceil(100)}}));
    } else {
        answer["model"] = request.model.as_str().into();
        put_usage(&mut answer, usage(request, json!({"total_tokens": request.prompt_tokens})));
    }
    answer.to_string()
}

fn moderation(request: &ModelRequest) -> Result<String, ProviderError> {
    let result = json!({"flagged": false, "categories": {}, "category_scores": {}, "category_applied_input_types": {}});
    Ok(json!({"id": format!("modr-{:016x}", request.mark), "model": request.model, "results": [result]})
        .to_string())
}
