//! Changes the body of a request before it is forwarded: degrades the request, limits the length of its completion, or
//! asks the provider to report the usage of a stream.

use holdfast_client::admission::engine::policy::list_dependent_fields;
use holdfast_proto::ledger::plan::Rewrite;
use serde_json::Value;

use super::apis::Form;
use super::body::{Body, BodyError};
use super::estimate::bound_of;

/// Makes a request cheaper, as the plan says. Returns the new model if it has changed.
///
/// # Errors
/// The request's own limit is not a whole number.
pub fn degrade(form: Form, body: &mut Body, rewrite: &Rewrite) -> Result<Option<String>, BodyError> {
    for field in &rewrite.without {
        (form.spec().remove_field)(body, field);
        for other in list_dependent_fields(field) {
            body.remove(other);
        }
    }
    if let Some(most) = rewrite.max_tokens {
        bound_completion(form, body, most)?;
    }
    let requested_model = body.read::<String>("model")?;
    let cheaper =
        requested_model.and_then(|model| rewrite.model(&model).map(|model| model.as_str().to_owned()));
    if let Some(model) = &cheaper {
        body.set("model", model);
    }
    Ok(cheaper)
}

/// llama.cpp follows this field instead of the API's limit. So a request that has such a limit loses the field.
pub(crate) const OVERRIDING_BOUND: &str = "n_predict";

/// vLLM refuses a request in which this field is above the limit.
const LOWER_BOUND: &str = "min_tokens";

/// Limits each completion to `most` tokens, or to the fewest that providers accept. A lower limit in the request stays.
///
/// # Errors
/// The request's own limit is not a whole number.
pub fn bound_completion(form: Form, body: &mut Body, most: u64) -> Result<(), BodyError> {
    let most = most.max(form.bound_min());
    let mut has_limit = false;
    body.remove(OVERRIDING_BOUND);
    if body.read_whole(LOWER_BOUND)?.is_some_and(|least| least > most) {
        body.set(LOWER_BOUND, &most);
    }
    for field in form.bound_fields() {
        if let Some(requested_limit) = body.read_whole(field)? {
            has_limit = true;
            if requested_limit > most {
                body.set(field, &most);
                (form.spec().after_shortening)(body, requested_limit, most);
            }
        }
    }
    if let (false, Some(first)) = (has_limit, form.bound_fields().first()) {
        body.set(first, &most);
    }
    Ok(())
}

/// As [`bound_completion`], but a request without a limit gets none. Returns whether the body has changed.
pub(crate) fn lower_completion(form: Form, body: &mut Body, most: u64) -> bool {
    let is_above = matches!(bound_of(form, body), Ok(Some(bound)) if bound > most.max(form.bound_min()));
    is_above && bound_completion(form, body, most).is_ok()
}

/// Makes a stream report its usage at the end. Returns true if the caller did not ask for the usage and must not see it.
///
/// # Errors
/// If `stream_options` is not an object.
pub fn ask_for_usage(form: Form, body: &mut Body) -> Result<bool, BodyError> {
    if !form.spec().hides_usage {
        return Ok(false);
    }
    let mut options = body.read_options("stream_options")?.unwrap_or_default();
    if options.get("include_usage") == Some(&Value::Bool(true)) {
        return Ok(false);
    }
    options.insert("include_usage".to_owned(), Value::Bool(true));
    body.set("stream_options", &options);
    Ok(true)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_limit_also_lowers_the_fewest_tokens_that_a_request_asks_for() {
        for (least, wanted) in [(100_000, 100), (5, 5)] {
            let mut body = Body::parse(format!(r#"{{"min_tokens":{least}}}"#).as_bytes()).unwrap();
            bound_completion(Form::Chat, &mut body, 100).unwrap();
            assert_eq!(body.read_whole("min_tokens").unwrap(), Some(wanted));
        }
    }

    fn degraded(text: &str) -> (String, Option<String>) {
        let rewrite = Rewrite {
            models: vec![("large*".into(), "small".parse().unwrap())],
            max_tokens: Some(100),
            without: vec!["tools".into()],
        };
        let mut body = Body::parse(text.as_bytes()).unwrap();
        let model = degrade(Form::Chat, &mut body, &rewrite).unwrap();
        (String::from_utf8(body.to_bytes().to_vec()).unwrap(), model)
    }

    #[test]
    fn a_request_is_made_cheaper_and_never_dearer() {
        let (body, model) = degraded(r#"{"model":"large-2","max_tokens":500,"tools":[1],"user":"u"}"#);
        assert_eq!(body, r#"{"max_tokens":100,"model":"small","user":"u"}"#);
        assert_eq!(model.as_deref(), Some("small"));
        let (body, model) = degraded(r#"{"model":"tiny","max_completion_tokens":50}"#);
        assert_eq!((body.as_str(), model), (r#"{"max_completion_tokens":50,"model":"tiny"}"#, None));
        // A limit that is already low enough stays as it was written.
        assert_eq!(degraded(r#"{"max_tokens":50.0,"model":"a"}"#).0, r#"{"max_tokens":50.0,"model":"a"}"#);
        assert_eq!(degraded(r#"{"max_tokens":500.0,"model":"a"}"#).0, r#"{"max_tokens":100,"model":"a"}"#);
        // A limit is added if the request has none.
        assert_eq!(degraded(r#"{"model":"tiny"}"#).0, r#"{"max_completion_tokens":100,"model":"tiny"}"#);
    }

    #[test]
    fn fields_that_need_tools_go_with_them() {
        let original = r#"{"max_tokens":9,"tools":[1],"tool_choice":"auto","parallel_tool_calls":false}"#;
        assert_eq!(degraded(original).0, r#"{"max_tokens":9}"#);
    }

    #[test]
    fn a_message_is_made_cheaper_too() {
        let (models, max_tokens) = (vec![("large*".into(), "small".parse().unwrap())], Some(2_000));
        let rewrite = Rewrite { models, max_tokens, without: vec!["thinking".into()] };
        let edits = r#""context_management":{"edits":[{"type":"clear_thinking_1"}]}"#;
        let text =
            format!(r#"{{"model":"large","max_tokens":9000,"thinking":{{"type":"adaptive"}},{edits}}}"#);
        let mut body = Body::parse(text.as_bytes()).unwrap();
        assert_eq!(degrade(Form::Messages, &mut body, &rewrite).unwrap().as_deref(), Some("small"));
        assert_eq!(body.to_bytes(), br#"{"max_tokens":2000,"model":"small"}"#.as_slice());
    }

    #[test]
    fn no_limit_is_lower_than_providers_accept() {
        let bounded = |form, most| {
            let mut body = Body::parse(b"{}").unwrap();
            bound_completion(form, &mut body, most).unwrap();
            String::from_utf8(body.to_bytes().to_vec()).unwrap()
        };
        assert_eq!(bounded(Form::Responses, 15), r#"{"max_output_tokens":16}"#);
        assert_eq!(bounded(Form::Responses, 17), r#"{"max_output_tokens":17}"#);
        assert_eq!(bounded(Form::Completions, 1), r#"{"max_tokens":1}"#);
    }

    #[test]
    fn usage_is_asked_for_and_hidden_from_those_who_did_not() {
        let ask = |text: &str| {
            let mut body = Body::parse(text.as_bytes()).unwrap();
            let hidden = ask_for_usage(Form::Chat, &mut body).unwrap();
            (body.raw("stream_options").unwrap().to_owned(), hidden)
        };
        assert_eq!(ask("{}"), (r#"{"include_usage":true}"#.into(), true));
        assert_eq!(
            ask(r#"{"stream_options":{"include_usage":false,"x":1}}"#),
            (r#"{"include_usage":true,"x":1}"#.into(), true)
        );
        assert!(!ask(r#"{"stream_options":{"include_usage":true}}"#).1);
        let mut body = Body::parse(b"{}").unwrap();
        assert!(!ask_for_usage(Form::Responses, &mut body).unwrap() && body.raw("stream_options").is_none());
    }
}
