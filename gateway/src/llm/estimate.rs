//! Estimates how many tokens a request may take.
//!
//! The estimate of the prompt depends on its length, that of the completion on the limit that the request names. An estimate
//! only decides how much is held while the request runs; the charge is what the provider counted. `size.rs` has the
//! rates, and the measurements behind them.

use std::sync::LazyLock;

use holdfast_proto::ledger::plan::TokenClasses;
use sha2::{Digest, Sha256};

use super::apis::Form;
use super::body::{Body, BodyError};
use super::size::{
    DOCUMENT_BYTES_PER_TOKEN, MEDIA_TOKENS, SOUND_BYTES_PER_TOKEN, Size, TEXT_BYTES_PER_TOKEN,
};

/// Tokens around each prompt: roles, separators, the start of the answer.
const FRAME_TOKENS: u64 = 8;

/// Largest number of completions per prompt that is counted. More would only saturate the estimate.
const CHOICES_MAX: u64 = 1 << 20;

/// Tokens that a request may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Estimate {
    /// Tokens of the prompt.
    pub prompt: u64,
    /// The maximum number of tokens of all completions together.
    pub completion: u64,
    /// The number of completions; 0 if the request has none.
    pub choices: u64,
}

impl Estimate {
    /// Tokens of prompt and completions.
    pub fn total(self) -> u64 {
        self.prompt.saturating_add(self.completion)
    }

    /// The token classes of the prompt and a completion of this length.
    pub fn classes(self, completion: u64) -> TokenClasses {
        TokenClasses { input: self.prompt, output: completion, ..TokenClasses::default() }
    }
}

/// Estimates a request. `completion_default` is used if the request does not limit its completion.
///
/// # Errors
/// If a limit in the request is not a whole number.
pub fn estimate(form: Form, body: &Body, completion_default: u64) -> Result<Estimate, BodyError> {
    if form == Form::Plain {
        return Ok(Estimate::default());
    }
    let mut size = Size::default();
    for field in form.spec().prompt_fields {
        size.add(body.size_of(field)?);
    }
    let bound = bound_of(form, body)?;
    let mut choices = 1;
    for field in form.spec().choices_fields {
        choices = choices.max(body.read_whole(field)?.unwrap_or(1)).min(CHOICES_MAX);
    }
    choices *= (form.spec().completed_prompts)(body);
    let completion = bound.unwrap_or(completion_default).saturating_mul(choices);
    Ok(Estimate { prompt: size.tokens().saturating_add(FRAME_TOKENS), completion, choices })
}

/// The most tokens that a completion may have, if the request names a limit.
///
/// # Errors
/// If the limit is not a whole number, or is missing although providers require one.
pub fn bound_of(form: Form, body: &Body) -> Result<Option<u64>, BodyError> {
    // Providers differ in which of several limits they follow, so the largest counts.
    let mut bound = None;
    for field in form.bound_fields() {
        bound = bound.max(body.read_whole(field)?);
        if bound.is_none() && form.spec().needs_bound {
            return Err(BodyError::Field { field, problem: "is missing".to_owned() });
        }
    }
    Ok(bound)
}

/// The digest that identifies this estimator, so that a plan can require it (`estimator` of a route). Other constants give
/// another digest. Increase the version if the same constants give other estimates.
pub fn estimator_digest() -> String {
    digest_of(
        "v4",
        &format!(" document_bytes={DOCUMENT_BYTES_PER_TOKEN} sound_bytes={SOUND_BYTES_PER_TOKEN}"),
    )
}

/// Whether a plan that requires this digest accepts this estimator. It never estimates less than the one before, which had a fixed
/// size for documents and sounds. So a plan for that one keeps working.
pub fn satisfies_estimator(required: &str) -> bool {
    static DIGESTS: LazyLock<[String; 2]> = LazyLock::new(|| [estimator_digest(), digest_of("v3", "")]);
    DIGESTS.iter().any(|digest| digest == required)
}

fn digest_of(version: &str, more: &str) -> String {
    let rules = format!(
        "holdfast.estimator.{version} text_bytes_per_token={TEXT_BYTES_PER_TOKEN} media_tokens={MEDIA_TOKENS} frame_tokens={FRAME_TOKENS}{more}"
    );
    format!("sha256:{}", hex::encode(Sha256::digest(rules)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::llm::size::{SEALED_FIELDS, tokens_of_text};

    fn of(form: Form, text: &str) -> Estimate {
        estimate(form, &Body::parse(text.as_bytes()).unwrap(), 1_000).unwrap()
    }

    #[test]
    fn the_completion_is_bounded_by_what_the_request_names() {
        let completion = |form, text| of(form, text).completion;
        assert_eq!(completion(Form::Chat, r#"{"messages":[]}"#), 1_000);
        assert_eq!(completion(Form::Chat, r#"{"max_tokens":50}"#), 50);
        assert_eq!(completion(Form::Chat, r#"{"max_tokens":50,"max_completion_tokens":70}"#), 70);
        assert_eq!(completion(Form::Chat, r#"{"max_tokens":50,"n":3}"#), 150);
        assert_eq!(completion(Form::Completions, r#"{"max_tokens":50,"n":2,"best_of":4}"#), 200);
        assert_eq!(completion(Form::Chat, r#"{"max_tokens":50,"max_completion_tokens":1}"#), 50);
        assert_eq!(completion(Form::Completions, r#"{"max_tokens":50,"n":2,"prompt":["a","b","c"]}"#), 300);
        assert_eq!(completion(Form::Completions, r#"{"max_tokens":50,"prompt":[[1,2],[3]]}"#), 100);
        for one in [r#""a""#, "[1,2,3]", "[]", "null"] {
            let body = format!(r#"{{"max_tokens":50,"prompt":{one}}}"#);
            assert_eq!(of(Form::Completions, &body).completion, 50);
        }
        assert_eq!(completion(Form::Completions, r#"{"max_tokens":50.0,"n":2.0,"best_of":4.0}"#), 200);
        assert_eq!(completion(Form::Responses, r#"{"max_output_tokens":9}"#), 9);
        assert_eq!(completion(Form::Embeddings, r#"{"input":"a"}"#), 0);
        assert_eq!(completion(Form::Chat, r#"{"max_tokens":18446744073709551615,"n":9}"#), u64::MAX);
        let wrong = estimate(Form::Chat, &Body::parse(br#"{"max_tokens":-1}"#).unwrap(), 1);
        assert!(wrong.unwrap_err().to_string().starts_with("max_tokens invalid value"));
    }

    #[test]
    fn text_counts_by_its_length_and_media_by_their_number() {
        let prompt = |text: &str| of(Form::Chat, text).prompt - FRAME_TOKENS;
        let plain = prompt(r#"{"messages":[{"role":"user","content":"abcdefghi"}]}"#);
        assert_eq!(plain, (4 + 4 + 7 + 9_u64).div_ceil(3));
        // An escape counts as its character.
        assert_eq!(prompt(r#"{"messages":["\u4f60\u597d"]}"#), 2);
        let bytes = "A".repeat(1 << 20);
        let image = format!(r#"{{"messages":[{{"image_url":{{"url":"data:image/png;base64,{bytes}"}}}}]}}"#);
        assert!(prompt(&image) < MEDIA_TOKENS + 10);
        let sound = format!(r#"{{"messages":[{{"input_audio":{{"data":"{bytes}"}}}}]}}"#);
        assert!((9_300..9_400).contains(&prompt(&sound)), "786 kB are up to 3 minutes");
        let address = r#"{"messages":[{"image_url":{"url":"https://example.com/a.png"}}]}"#;
        assert!(prompt(address) > MEDIA_TOKENS);
        // Ordinary text counts as text, also in fields for media and after a prefix such as `data:`.
        let words = "all work and no play ".repeat(10_000);
        for (before, after) in [
            ("\"", "\""),
            ("\"data:", "\""),
            ("\"data:a;base64,", "\""),
            ("{\"data\":\"", "\"}"),
            ("{\"url\":\"data:", "\"}"),
        ] {
            assert!(prompt(&format!(r#"{{"messages":[{before}{words}{after}]}}"#)) >= 70_000, "{before}");
        }
        assert_eq!(of(Form::Completions, r#"{"prompt":[1,2,3]}"#).prompt, 3 + FRAME_TOKENS);
    }

    #[test]
    fn what_a_model_made_is_no_text_when_it_comes_back() {
        let prompt = |text: &str| of(Form::Responses, text).prompt - FRAME_TOKENS;
        let bytes = "A".repeat(1 << 20);
        let picture = format!(r#"{{"input":[{{"type":"image_generation_call","result":"{bytes}"}}]}}"#);
        assert!((MEDIA_TOKENS..MEDIA_TOKENS + 20).contains(&prompt(&picture)));
        // Encrypted reasoning is as long as the bytes that it encodes.
        let sealed = "gAAAAABo-_".repeat(1_200);
        for field in SEALED_FIELDS {
            let reasoning = format!(r#"{{"input":[{{"type":"reasoning","{field}":"{sealed}"}}]}}"#);
            assert!((3_000..3_020).contains(&prompt(&reasoning)), "{field}");
        }
        // Ordinary text in these fields, and a short result, count as text.
        let words = "all work and no play ".repeat(1_000);
        for (field, text) in
            [("result", words.as_str()), ("encrypted_content", words.as_str()), ("result", &bytes[..300])]
        {
            let output = format!(r#"{{"input":[{{"{field}":"{text}"}}]}}"#);
            assert_eq!(prompt(&output), tokens_of_text((field.len() + text.len()) as u64), "{field}");
        }
    }
    #[test]
    fn a_message_counts_its_system_text_and_what_its_sources_contain() {
        let prompt = |text: &str| of(Form::Messages, text).prompt - FRAME_TOKENS;
        let words = "all work and no play ".repeat(100);
        let cached = r#""cache_control":{"type":"ephemeral"}"#;
        let system = format!(r#"{{"max_tokens":1,"system":[{{"type":"text","text":"{words}",{cached}}}]}}"#);
        assert!((700..720).contains(&prompt(&system)));
        assert_eq!(prompt(r#"{"max_tokens":1,"system":"abcdef","metadata":{"user_id":"u"}}"#), 2);
        let bytes = "A".repeat(1 << 20);
        for source in [
            format!(r#"{{"type":"base64","media_type":"image/png","data":"{bytes}"}}"#),
            r#"{"type":"url","url":"https://example.com/a.png"}"#.to_owned(),
        ] {
            let body = format!(r#"{{"max_tokens":1,"messages":[{{"content":[{{"source":{source}}}]}}]}}"#);
            assert!((MEDIA_TOKENS..MEDIA_TOKENS + 50).contains(&prompt(&body)), "{}", prompt(&body));
        }
        // A document may also be plain text.
        let source = format!(r#"{{"type":"text","media_type":"text/plain","data":"{words}"}}"#);
        assert!(prompt(&format!(r#"{{"max_tokens":1,"messages":[{{"source":{source}}}]}}"#)) >= 700);
    }

    #[test]
    fn a_document_counts_by_its_length() {
        let bytes = "A".repeat(2_000_000);
        for part in [
            format!(r#"{{"source":{{"data":"{bytes}","media_type":"application/pdf"}}}}"#),
            format!(r#"{{"source":{{"data":"JVBERi0x{bytes}","media_type":"image/png"}}}}"#),
            format!(r#"{{"file":{{"file_data":"{bytes}"}}}}"#),
            format!(r#"{{"image_url":{{"url":"data:application/pdf;base64,{bytes}"}}}}"#),
        ] {
            let prompt = of(Form::Chat, &format!(r#"{{"messages":[{{"content":[{part}]}}]}}"#)).prompt;
            assert!((376_500..376_600).contains(&prompt), "{prompt}");
        }
    }

    #[test]
    fn a_plan_for_the_released_estimator_keeps_working() {
        assert!(satisfies_estimator(
            "sha256:f4ca61960d1fd969e30a227714728004cb54433be54921cdf51512e636da45a4"
        ));
        assert!(satisfies_estimator(&estimator_digest()) && !satisfies_estimator("sha256:00"));
    }

    #[test]
    fn a_message_needs_a_limit() {
        let estimate = |text: &str| estimate(Form::Messages, &Body::parse(text.as_bytes()).unwrap(), 1_000);
        assert_eq!(estimate(r#"{"max_tokens":70}"#).unwrap().completion, 70);
        // The provider then only fills its cache.
        assert_eq!(estimate(r#"{"max_tokens":0}"#).unwrap().completion, 0);
        for without in ["{}", r#"{"max_tokens":null}"#] {
            assert_eq!(estimate(without).unwrap_err().to_string(), "max_tokens is missing");
        }
    }
}
