//! Reads the labels and the user that a caller names in a forwarded request. Only some API keys may name a user.

use std::borrow::Cow;

use axum::http::{HeaderMap, HeaderValue};
use holdfast_client::{Labels, SentLabels};
use holdfast_proto::ledger::ids::UserId;
use holdfast_proto::ledger::plan::{LABELS_HEADER, LabelSource, Plan};
use percent_encoding::percent_decode_str;

use crate::answer::{ErrorAnswer, format_for_message};
use crate::llm::{Body, Form};

/// The value of a required label in calls that cost nothing.
const OF_FREE_CALLS: &str = "free-calls";

/// The labels in the headers of a request. Whether the plan allows them is decided with the admission.
pub(crate) fn labels(headers: &HeaderMap, plan: &Plan) -> Result<Labels, ErrorAnswer> {
    let mut pairs: Vec<(&str, Cow<'_, str>)> = Vec::new();
    for (name, label) in &plan.labels {
        let Some(header) = label.headers.iter().find(|header| headers.contains_key(*header)) else {
            continue;
        };
        pairs.extend(only_value(headers, header)?.map(|value| (name.as_str(), value.into())));
    }
    for list in headers.get_all(LABELS_HEADER) {
        // Lists in headers may have empty items.
        for item in text(list, LABELS_HEADER)?.split(',').map(str::trim_ascii).filter(|item| !item.is_empty())
        {
            pairs.push(pair(item)?);
        }
    }
    Labels::new(pairs).map_err(|error| ErrorAnswer::invalid(&error.to_string()))
}

/// The labels of a call that costs nothing. A tenant has only so many values of a label, and one member could otherwise take them all
/// for free. So a label that takes any value is left out, or has one fixed value if it is required.
pub(crate) fn without_new_values(labels: SentLabels, plan: &Plan) -> SentLabels {
    let kept = labels.named.iter().filter_map(|(name, value)| match plan.labels.get(name) {
        Some(label) if label.source == LabelSource::Caller && label.values.is_empty() => {
            label.required.then_some((name, OF_FREE_CALLS))
        }
        _ => Some((name, value)),
    });
    SentLabels { named: Labels::new(kept).unwrap_or_default(), ..labels }
}

/// Reads `NAME=VALUE`.
fn pair(item: &str) -> Result<(&str, Cow<'_, str>), ErrorAnswer> {
    let wrong = |problem: &str| {
        ErrorAnswer::invalid(&format!(
            "the header {LABELS_HEADER} has {:?}, {problem}",
            format_for_message(item)
        ))
    };
    let (name, value) = item
        .split_once('=')
        .ok_or_else(|| wrong("which is not NAME=VALUE; write a comma in a value as %2C"))?;
    let value = percent_decode_str(value.trim_ascii()).decode_utf8();
    Ok((name.trim_ascii(), value.map_err(|_| wrong("whose value is not percent-encoded UTF-8"))?))
}

/// The user that a request names in `header`, or else in its body.
pub(crate) fn user(
    headers: &HeaderMap,
    header: &str,
    form: Form,
    body: Option<&Body>,
) -> Result<Option<UserId>, ErrorAnswer> {
    let name = |source: &str, text: &str| {
        text.parse().map(Some).map_err(|error| ErrorAnswer::invalid(&format!("{source} {error}")))
    };
    if let Some(text) = only_value(headers, header)? {
        return name(&format!("the header {header}"), text);
    }
    let Some((field, value)) = body.and_then(|body| form.spec().api.user_in(body)) else { return Ok(None) };
    let not_text = || ErrorAnswer::invalid(&format!("{field} must be a text, since it names the user"));
    name(&field, value.as_str().ok_or_else(not_text)?)
}

/// The value of a header. It may be repeated, but only with the same value.
pub(super) fn only_value<'a>(headers: &'a HeaderMap, header: &str) -> Result<Option<&'a str>, ErrorAnswer> {
    let mut values = headers.get_all(header).into_iter();
    let Some(first) = values.next() else { return Ok(None) };
    if values.any(|other| other != first) {
        return Err(ErrorAnswer::invalid(&format!("the header {header} has two values; give it one")));
    }
    text(first, header).map(Some)
}

fn text<'a>(value: &'a HeaderValue, header: &str) -> Result<&'a str, ErrorAnswer> {
    let text = std::str::from_utf8(value.as_bytes());
    text.map_err(|_| ErrorAnswer::invalid(&format!("the header {header} is not UTF-8 text")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use axum::http::HeaderName;
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    const PLAN: &str = "
schema: admissionBudget.v1
labels: { run: { from: caller, header: [x-run, x-session] } }
routes: [{ name: all }]
limits: { runs: { scope: tenant+run, unit: requests, bucket: { amount: 1 } } }
";

    fn headers(all: &[(&'static str, &str)]) -> HeaderMap {
        let header = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_bytes(value.as_bytes()).unwrap())
        };
        all.iter().map(header).collect()
    }

    #[test]
    fn the_first_header_of_a_label_counts_and_it_has_one_value() {
        let plan = Plan::parse(PLAN).unwrap();
        let read = |all: &[(&'static str, &str)]| match labels(&headers(all), &plan) {
            Ok(labels) => labels.to_string(),
            Err(error) => error.detail().to_owned(),
        };
        assert_eq!(read(&[]), "");
        assert_eq!(
            read(&[("x-session", "s"), ("x-run", "r%41"), ("x-run", "r%41")]),
            read(&[(LABELS_HEADER, "run=r%2541")])
        );
        assert_eq!(
            read(&[("x-session", "s"), (LABELS_HEADER, "b = 2,, run=s"), (LABELS_HEADER, "a=1")]),
            "a=1 b=2 run=s"
        );
        assert_eq!(read(&[("x-run", "a"), ("x-run", "b")]), "the header x-run has two values; give it one");
        assert_eq!(
            read(&[("x-run", "a"), (LABELS_HEADER, "run=b")]),
            "the label run has two values; give it one"
        );
        assert!(read(&[(LABELS_HEADER, "run=a,b")]).contains("\"b\", which is not NAME=VALUE"));
        assert!(read(&[(LABELS_HEADER, "run=%ff")]).contains("not percent-encoded UTF-8"));
        assert!(read(&[("x-run", "")]).starts_with("the value of the label run"));
    }

    #[test]
    fn random_lists_are_read_back_or_refused() {
        const CHARS: [char; 10] = ['a', 'b', '=', ',', '%', '2', 'C', ' ', '+', '元'];
        let (plan, mut random) = (Plan::parse(PLAN).unwrap(), ChaCha8Rng::seed_from_u64(34));
        let mut accepted = 0;
        for _ in 0..20_000 {
            let length = random.random_range(0..8_usize);
            let value: String = (0..length).map(|_| CHARS[random.random_range(0..CHARS.len())]).collect();
            let read = |list: &str| labels(&headers(&[(LABELS_HEADER, list)]), &plan).ok();
            let encoded = format!("run={}, b=1", utf8_percent_encode(&value, NON_ALPHANUMERIC));
            assert_eq!(read(&encoded), Labels::new([("run", value.as_str()), ("b", "1")]).ok(), "{value:?}");
            // Any text is refused or gives a label for each of its items.
            let Some(found) = read(&value) else { continue };
            for (name, _) in value.split(',').filter_map(|item| item.split_once('=')) {
                assert!(found.get(name.trim()).is_some(), "{value:?}");
                accepted += 1;
            }
        }
        assert!(accepted > 100, "{accepted}");
    }

    #[test]
    fn each_api_has_its_field_for_the_user() {
        let read = |all: &[(&'static str, &str)], form, body: &str| {
            let body = Body::parse(body.as_bytes()).ok().filter(|_| form != Form::Plain);
            let user = user(&headers(all), "X-Who", form, body.as_ref());
            user.map_or_else(
                |error| error.detail().to_owned(),
                |user| user.map_or(String::new(), |user| user.to_string()),
            )
        };
        let both = r#"{"user":"ada","safety_identifier":"bob","metadata":{"user_id":"cy"}}"#;
        assert_eq!(read(&[("x-who", "Zoë")], Form::Chat, both), "Zoë");
        assert_eq!(read(&[], Form::Chat, both), "ada");
        assert_eq!(read(&[], Form::Responses, r#"{"user":null,"safety_identifier":"bob"}"#), "bob");
        assert_eq!(read(&[], Form::Messages, both), "cy");
        assert_eq!(read(&[], Form::Messages, r#"{"metadata":{"user_id":null}}"#), "");
        assert_eq!(read(&[], Form::Plain, both), "");
        assert_eq!(
            read(&[], Form::Chat, r#"{"user":{"id":1}}"#),
            "user must be a text, since it names the user"
        );
        assert!(
            read(&[], Form::Messages, r#"{"metadata":{"user_id":""}}"#)
                .starts_with("metadata.user_id must not be empty")
        );
    }
}
