//! Recognises a provider's errors that are about the platform's own account there: the account cannot pay, or its API
//! key is wrong.
//!
//! Providers send them with any status, also with 200, and some tell them from a caller's mistakes only by their message. A message
//! may repeat what the caller wrote, so it is compared with the request.

use std::sync::LazyLock;

use memchr::{memchr, memmem};
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;

use super::json::parse_abridged;

/// Values of `code`, `type`, `reason` or `error_code`, in lower case.
const CODES: &[&str] = &[
    "401",
    "402",
    "access_terminated",
    "account_deactivated",
    "accountoverdueerror",
    "api_key_expired",
    "api_key_invalid",
    "arrearage",
    "authentication_error",
    "billing_disabled",
    "billing_error",
    "billing_hard_limit_reached",
    "billing_limit_user_error",
    "billing_not_active",
    "blocked_api_access",
    "budget_exceeded",
    "consumer_suspended",
    "contract_spend_limit_reached",
    "credit_balance_exhausted",
    "credit_limit",
    "credits_exhausted",
    "enforced_spend_limit_reached",
    "exceeded_current_quota_error",
    "insufficient_balance",
    "insufficient_credits",
    "insufficient_funds",
    "insufficient_quota",
    "insufficient_user_quota",
    "invalid_api_key",
    "invalidapikey",
    "linked_billing_required",
    "linked_organization_spend_limit_reached",
    "organization_on_hold",
    "organization_spend_limit_exceeded",
    "organization_usage_limit_exceeded",
    "payment_required",
    "project_spend_limit_exceeded",
    "readonlydisabledsubscription",
    "usage_limit_exceeded",
];

/// Messages that only a provider writes, in lower case. Another gateway on the way may put its own words before them.
const SENTENCES: &[&str] = &[
    "your credit balance is too low",
    "you have reached your specified api usage limits",
    "you have reached your specified workspace api usage limits",
    "this organization has been disabled",
    "billing hard limit has been reached",
    "has either used all available credits",
    "team doesn't have any credits",
    "your prepayment credits are depleted",
    "exceeded its monthly spending cap",
    "this api method requires billing to be enabled",
    "free tier is not available in your country",
    "your api key was reported as leaked",
    "access denied due to invalid subscription key",
];

/// Beginnings of messages, in lower case. Later in a message, they may be the words of a caller's own tool.
const BEGINNINGS: &[&str] = &[
    "api key expired",
    "api key not found",
    "api key not valid",
    "incorrect api key",
    "insufficient balance",
    "insufficient credits",
    "invalid api key",
    "invalid x-api-key",
    "key limit exceeded",
    "out of call volume quota",
    "please pass a valid api key",
    "your account balance is insufficient",
];

/// How sure it is that an error is about the platform's account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccountError {
    /// No caller can have caused these words.
    Certain,
    /// A caller might have caused these words.
    Likely,
    /// The message begins with a text of the request.
    Echo,
}

impl AccountError {
    /// Reads a whole answer or the data of an event. `request` has the body, and the other texts that the caller has sent.
    pub(crate) fn detect(answer: &[u8], request: &[&[u8]]) -> Option<AccountError> {
        if !may_have_error(answer) {
            return None;
        }
        let document = parse_abridged::<Value>(answer)?;
        let document = document.get(0).unwrap_or(&document);
        let error = error_in(document);
        // OpenRouter passes the error of the provider behind it as a text.
        let inner = || AccountError::detect(error.pointer("/metadata/raw")?.as_str()?.as_bytes(), request);
        if has_code(error) || has_code(document) {
            return Some(AccountError::Certain);
        }
        let message = error.as_str().or_else(|| error.get("message").or(error.get("detail"))?.as_str());
        message.and_then(|message| detect_in_message(&message.trim().to_lowercase(), request)).or_else(inner)
    }
}

/// The member that describes the error, or the document itself.
pub(super) fn error_in(document: &Value) -> &Value {
    let pointers = ["/error", "/response/error", "/choices/0/error"];
    pointers
        .iter()
        .find_map(|pointer| document.pointer(pointer).filter(|error| !error.is_null()))
        .unwrap_or(document)
}

fn may_have_error(answer: &[u8]) -> bool {
    matches!(answer.trim_ascii_start().first(), Some(b'{' | b'['))
}

/// Whether JSON has the text `"error"`, other than as a member that is null. Quick enough for every event.
pub(super) fn names_error(json: &[u8]) -> bool {
    const NAME: &[u8] = b"\"error\"";
    static FINDER: LazyLock<memmem::Finder<'_>> = LazyLock::new(|| memmem::Finder::new(NAME));
    FINDER.find_iter(json).any(|at| {
        let value = json[at + NAME.len()..].trim_ascii_start().strip_prefix(b":");
        !value.is_some_and(|value| value.trim_ascii_start().starts_with(b"null"))
    })
}

fn has_code(error: &Value) -> bool {
    let reasons =
        error.get("details").and_then(Value::as_array).into_iter().flatten().map(|detail| &detail["reason"]);
    [&error["code"], &error["type"], &error["details"]["error_code"]].into_iter().chain(reasons).any(|code| {
        match code {
            Value::String(code) => CODES.contains(&code.to_lowercase().as_str()),
            code => *code == 401 || *code == 402,
        }
    })
}

/// Looks for a known phrase in an error message, and checks whether the provider may have copied it from the request.
/// `message` must be in lower case.
fn detect_in_message(message: &str, request: &[&[u8]]) -> Option<AccountError> {
    let leading_phrase = SENTENCES.iter().chain(BEGINNINGS).find(|phrase| message.starts_with(**phrase));
    let phrase = leading_phrase.or_else(|| SENTENCES.iter().find(|phrase| message.contains(**phrase)))?;
    let in_request = request
        .iter()
        .flat_map(|part| texts_in(part))
        .map(|text| PhraseInRequest::find(phrase, &text, message))
        .max()
        .unwrap_or(PhraseInRequest::Absent);
    if leading_phrase.is_none() {
        return (in_request == PhraseInRequest::Absent).then_some(AccountError::Likely);
    }
    Some(match in_request {
        PhraseInRequest::Absent => AccountError::Certain,
        PhraseInRequest::Mentioned => AccountError::Likely,
        PhraseInRequest::Echoed => AccountError::Echo,
    })
}

/// Whether the caller has written a phrase of an error message. The later variants are stronger signs of a copy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PhraseInRequest {
    Absent,
    /// A text of the request contains the phrase.
    Mentioned,
    /// The message begins with a text of the request, from the phrase to the end of that text.
    Echoed,
}

impl PhraseInRequest {
    /// Looks at one text of the request. `phrase` and `message` must be in lower case.
    fn find(phrase: &str, text: &str, message: &str) -> PhraseInRequest {
        let text = text.split_whitespace().fold(String::new(), |all, word| all + word + " ").to_lowercase();
        match text.find(phrase) {
            None => PhraseInRequest::Absent,
            Some(at) if message.starts_with(text[at..].trim_end()) => PhraseInRequest::Echoed,
            Some(_) => PhraseInRequest::Mentioned,
        }
    }
}

/// The texts and names in a part of a request, or the whole part if it is not JSON.
fn texts_in(part: &[u8]) -> impl Iterator<Item = String> {
    let lossy = |bytes| String::from_utf8_lossy(bytes).into_owned();
    let is_json = serde_json::from_slice::<IgnoredAny>(part).is_ok();
    let mut rest = if is_json { part } else { &[] };
    let texts = std::iter::from_fn(move || {
        rest = &rest[memchr(b'"', rest)?..];
        let written = serde_json::Deserializer::from_slice(rest).into_iter::<&RawValue>().next()?.ok()?.get();
        rest = &rest[written.len()..];
        Some(serde_json::from_str(written).unwrap_or_else(|_| written.to_owned()))
    });
    texts.chain((!is_json).then(|| lossy(part)))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;
    use serde_json::json;

    use super::AccountError::{Certain, Echo, Likely};
    use super::*;

    fn told(message: &str, request: &Value) -> Option<AccountError> {
        let answer = json!({"error": {"type": "invalid_request_error", "message": message}}).to_string();
        AccountError::detect(answer.as_bytes(), &[request.to_string().as_bytes()])
    }

    #[test]
    fn the_providers_forms_are_known() {
        let low = "Your credit balance is too low to access the Anthropic API.";
        let raw = json!({"error": {"message": low}}).to_string();
        for (answer, wanted) in [
            (
                json!({"type": "error", "error": {"type": "invalid_request_error", "message": low}}),
                Some(Certain),
            ),
            (json!({"error": {"code": "billing_hard_limit_reached"}}), Some(Certain)),
            (json!([{"error": {"code": 400, "details": [{"reason": "API_KEY_INVALID"}]}}]), Some(Certain)),
            (
                json!({"code": "Client specified an invalid argument", "error": "Incorrect API key provided: a"}),
                Some(Certain),
            ),
            (json!({"error": {"code": 402, "message": "more"}}), Some(Certain)),
            (
                json!({"error": {"code": 400, "message": "Provider returned error", "metadata": {"raw": raw}}}),
                Some(Certain),
            ),
            (json!({"code": "Arrearage", "message": "Access denied"}), Some(Certain)),
            (
                json!({"type": "response.failed", "response": {"error": {"code": "insufficient_quota"}}}),
                Some(Certain),
            ),
            (
                json!({"error": "Your team 1 has either used all available credits or reached its limit"}),
                Some(Likely),
            ),
            (json!({"error": {"message": "the MCP server said: Invalid API key"}}), None),
            (json!({"error": {"code": 429, "message": "You exceeded your current quota"}}), None),
            (json!({"error": {"code": "invalid_value", "param": "insufficient_quota"}}), None),
            (json!([]), None),
        ] {
            assert_eq!(AccountError::detect(answer.to_string().as_bytes(), &[]), wanted, "{answer}");
        }
    }

    #[test]
    fn a_conversation_about_the_error_does_not_get_to_read_it() {
        let low = "Your credit balance is too low to access the API.";
        assert_eq!(
            told(low, &json!({"input": "What does 'Your credit balance is too low' mean?"})),
            Some(Likely)
        );
        assert_eq!(told(low, &json!({"input": "Your credit balance is too low"})), Some(Echo));
    }

    #[test]
    fn no_text_of_the_caller_is_certain() {
        for seed in 0..2_000 {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let all = [SENTENCES, BEGINNINGS, CODES].concat();
            let words = all[random.random_range(0..all.len())];
            let words: String =
                words.chars().map(|it| if random.random() { it.to_ascii_uppercase() } else { it }).collect();
            let mut pick = |parts: [&'static str; 4]| parts[random.random_range(0..4_usize)];
            let (before, after) = (pick(["", " ", "İ/", "a\n"]), pick(["", ".", " é", "\""]));
            let message = format!(
                "{}{words}{after}{}",
                pick(["", "'", "Unknown: ", " "]),
                pick(["", ": extra", " is no model", "…"])
            );
            let text = format!("{before}{words}{after}");
            for request in [json!({"model": text}), json!({"a": [{ text: 1 }]})] {
                assert_matches!(told(&message, &request), None | Some(Echo), "seed {seed}: {message}");
            }
        }
        let answer = br#"{"error":{"message":"Invalid API key: extra"}}"#;
        assert_eq!(AccountError::detect(answer, &[br#"{"\u0049nvalid API key":1}"#]), Some(Echo));
    }
}
