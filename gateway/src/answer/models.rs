//! Checks the model that a request names, and makes the error response if the model is not allowed, or its name is
//! ambiguous or an API key. All entry points of the gateway check this before they ask the ledger.

use axum::http::StatusCode;
use holdfast_client::admission::engine::policy::{AmbiguousModel, Policy};
use holdfast_client::admission::engine::tools::misplaced_keys::check_model_is_no_key;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::ModelList;
use serde_json::Map;

use super::{ErrorAnswer, format_for_message};

/// Patterns of a list that a refusal names.
const PATTERNS_SHOWN_MAX: usize = 20;

impl ErrorAnswer {
    /// A list of the plan does not have the model. `model` is empty if the request leaves the choice to the provider.
    pub(crate) fn model_not_allowed(model: &str, (name, list): (&str, &ModelList)) -> Self {
        let what = match model {
            "" => "this request lets the provider choose a model, which is not allowed for you".to_owned(),
            model => format!("the model {:?} is not allowed for you", format_for_message(model)),
        };
        let mut allowed_text = list.models[..list.models.len().min(PATTERNS_SHOWN_MAX)].join(", ");
        match list.models.len() {
            0 => allowed_text.push_str("no model"),
            count if count > PATTERNS_SHOWN_MAX => allowed_text.push_str(" and others"),
            _ => {}
        }
        let detail = format!("{what}: the list {name} of the plan's allowed_models has {allowed_text}");
        ErrorAnswer::new(StatusCode::FORBIDDEN, "model_not_allowed", detail)
            .without_retry()
            .with_members(Map::from_iter([("list".to_owned(), name.into())]))
    }

    /// The ledger cannot count the request on all limits of its models.
    pub(crate) fn ambiguous_model(ambiguous: &AmbiguousModel) -> Self {
        ErrorAnswer::new(StatusCode::BAD_REQUEST, "ambiguous_model", ambiguous.to_string())
    }
}

/// Refuses a request whose model looks like an API key. This needs no plan, so it also holds without the ledger.
pub(crate) fn refuse_key_as_model(model: &str) -> Result<(), ErrorAnswer> {
    check_model_is_no_key(model)
        .map_err(|error| ErrorAnswer::invalid(&format!("{} {}", error.field, error.problem)))
}

/// For a request that somebody else runs: checks that its model is allowed, and gives it the names of that model.
///
/// # Errors
/// The request must not run. Its model is still set to the best name, so that the usage of a request that has already
/// run can be reported.
pub(crate) fn check_model(policy: &Policy, request: &mut Request) -> Result<(), ErrorAnswer> {
    let Some(requested) = request.model.clone() else { return Ok(()) };
    let requested = requested.as_str();
    let allowed = policy.allowed_models(request);
    let models = policy.models_behind(requested);
    let renamed = policy.rename_model(request);
    // An alias may stand for several models. Any of them may answer, so all must be allowed.
    if let Some(list) = models.iter().find_map(|model| allowed.find_refusing_list(requested, model)) {
        return Err(ErrorAnswer::model_not_allowed(requested, list));
    }
    renamed.map_err(|ambiguous| ErrorAnswer::ambiguous_model(&ambiguous))
}
