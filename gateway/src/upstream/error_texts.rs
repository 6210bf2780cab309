//! Finds the message in an upstream's error, and makes it safe to show.

use holdfast_config::{Suspects, cut_secrets};
use serde_json::Value;

use super::Upstream;
use crate::limits::{REFUSAL_BYTES_MAX, REFUSAL_CHARS_MAX};
use crate::llm::parse_abridged;

impl Upstream {
    /// The message of an error, for operators.
    pub(crate) fn quote_error(&self, body: &[u8]) -> String {
        format_for_log(&message(body), self)
    }
}

/// The object that describes the error. Some providers put it into a list.
fn error_of(body: &[u8]) -> Option<Value> {
    let document: Value = parse_abridged(body)?;
    let document = document.get(0).unwrap_or(&document);
    Some(document.get("error").unwrap_or(document).clone())
}

/// The message of an error, or the text of the body if it has none.
fn message(body: &[u8]) -> String {
    let error = error_of(body).unwrap_or_default();
    let text =
        error.as_str().or_else(|| error.get("message")?.as_str()).or_else(|| error.get("detail")?.as_str());
    let body = &body[..body.len().min(REFUSAL_BYTES_MAX)];
    text.map_or_else(|| String::from_utf8_lossy(body).into_owned(), str::to_owned)
}

/// The text for the log: bounded, and without anything that may be a key.
fn format_for_log(text: &str, upstream: &Upstream) -> String {
    let text = upstream.without_key(text, 1);
    let hidden = cut_secrets(&text, Suspects::RandomWords);
    let mut shown: String = hidden.chars().take(REFUSAL_CHARS_MAX).collect();
    if shown.len() < hidden.len() {
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::config;

    fn upstream() -> Upstream {
        Upstream::new(0, &config::Upstream::default()).unwrap()
    }

    #[test]
    fn the_log_has_the_message_and_no_key() {
        let said = |body: &str| format_for_log(&message(body.as_bytes()), &upstream());
        assert_eq!(
            said(r#"{"error":{"message":"The model gpt-4o-mini-2024-07-18 is gone"}}"#),
            "The model gpt-4o-mini-2024-07-18 is gone"
        );
        assert_eq!(said(r#"[{"error":{"message":"in a list","code":429}}]"#), "in a list");
        assert_eq!(said(r#"{"error":"a word"}"#), "a word");
        assert_eq!(said(r#"{"detail":"Not Found"}"#), "Not Found");
        assert_eq!(said("<h1>Bad Gateway</h1>"), "<h1>Bad Gateway</h1>");
        assert_eq!(said(""), "");
        let wrong_key = r#"{"error":{"message":"Incorrect API key provided: sk-pr***ab12, see https://a.example/account/api-keys"}}"#;
        assert_eq!(said(wrong_key), "Incorrect API key provided: …, see https://a.example/account/api-keys");
        assert_eq!(said(&"long ".repeat(1_000)).chars().count(), REFUSAL_CHARS_MAX + 1);
    }

    #[test]
    fn no_random_key_is_shown() {
        const KEY: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
        let upstream = upstream();
        for seed in 0..2_000 {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let length = random.random_range(20..80_usize);
            let mut key: String =
                (0..length).map(|_| char::from(KEY[random.random_range(0..KEY.len())])).collect();
            key.push_str("00");
            let around = ["", " ", "\"", "'", ": ", "é", "(", "Bearer "];
            let (before, after) =
                (around[random.random_range(0..8_usize)], around[random.random_range(0..7_usize)]);
            let shown = format_for_log(&format!("wrong key{before} {key}{after}"), &upstream);
            assert!(!shown.contains(&key[..8]), "seed {seed}: {shown}");
            assert!(shown.starts_with("wrong key"), "seed {seed}: {shown}");
        }
    }
}
