//! The mock provider's answers to `POST /v1/embeddings`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::error::{Provider, ProviderError};
use super::limits::{DIMENSIONS_DEFAULT, DIMENSIONS_MAX, INPUTS_MAX};
use super::number::whole_of;
use super::request::ModelRequest;
use super::routes::Endpoint;

/// The endpoint. Embeddings have no stream.
pub const ENDPOINT: Endpoint = Endpoint {
    path: "/v1/embeddings",
    provider: Provider::OpenAi,
    prompt: "input",
    needs_length: false,
    whole: |request| Ok(build_answer(request)?.to_string()),
    events: None,
};

fn build_answer(request: &ModelRequest) -> Result<Value, ProviderError> {
    let dimensions = match request.fields.get("dimensions") {
        None | Some(Value::Null) => DIMENSIONS_DEFAULT,
        Some(value) => {
            whole_of(value).filter(|number| (1..=DIMENSIONS_MAX).contains(number)).ok_or_else(|| {
                ProviderError::invalid(
                    "dimensions",
                    format!("dimensions must lie between 1 and {DIMENSIONS_MAX}"),
                )
            })?
        }
    };
    // The official clients ask for base64 by default: it is a third as long.
    let as_base64 = request.fields.get("encoding_format").is_some_and(|format| format == "base64");
    let inputs = inputs(&request.fields["input"]);
    if inputs.len() > INPUTS_MAX {
        return Err(ProviderError::invalid("input", format!("there are more than {INPUTS_MAX} inputs")));
    }
    let data: Vec<Value> = inputs
        .iter()
        .enumerate()
        .map(|(index, input)| {
            let numbers = embedding(&input.to_string(), dimensions);
            let embedding = if as_base64 { base64_of(&numbers).into() } else { json!(numbers) };
            json!({"object": "embedding", "index": index, "embedding": embedding})
        })
        .collect();
    let usage = json!({"prompt_tokens": request.prompt_tokens, "total_tokens": request.prompt_tokens});
    Ok(json!({"object": "list", "data": data, "model": request.model, "usage": usage}))
}

/// The input is one text, many texts, one text as token numbers, or many of those.
fn inputs(input: &Value) -> Vec<&Value> {
    match input {
        Value::Array(values) if !values.iter().all(Value::is_number) => values.iter().collect(),
        one => vec![one],
    }
}

/// Numbers from -1 to 1 that depend only on the text.
fn embedding(text: &str, dimensions: u64) -> Vec<f32> {
    let number = |seed| {
        let sixteen_bits = (xxh3_64_with_seed(text.as_bytes(), seed) >> 48) as u16;
        f32::from(sixteen_bits) / f32::from(u16::MAX) * 2.0 - 1.0
    };
    (0..dimensions).map(number).collect()
}

fn base64_of(numbers: &[f32]) -> String {
    STANDARD.encode(numbers.iter().flat_map(|number| number.to_le_bytes()).collect::<Vec<u8>>())
}
