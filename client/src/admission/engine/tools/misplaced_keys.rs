//! Keeps API keys out of the names of models. People mix up the two settings of a client, and the usage record would
//! keep the secret. So all entry points refuse such a request, and book what has already run under another name.

use holdfast_proto::ledger::command::Request;
use holdfast_secrets::is_key;

use crate::FieldError;

/// The name that is stored in place of a key.
const REDACTED: &str = "redacted";

/// Routers put the provider before the model, so a key may also follow a `/`.
fn contains_key(model: &str) -> bool {
    is_key(model) || (model.contains('/') && model.split('/').any(is_key))
}

/// Checks a model of a request that has not run yet.
///
/// # Errors
/// The name looks like an API key. The error does not repeat it.
pub fn check_model_is_no_key(model: &str) -> Result<(), FieldError> {
    if contains_key(model) {
        return Err(FieldError::new("model", "looks like an API key; check the settings of your client"));
    }
    Ok(())
}

/// The name to store for a model that a response or a report names.
pub fn redact_model(model: String) -> String {
    if contains_key(&model) { REDACTED.to_owned() } else { model }
}

/// Replaces the model of a report if it looks like an API key.
pub fn redact_request_model(request: &mut Request) {
    if request.model.as_ref().is_some_and(|model| contains_key(model.as_str())) {
        request.model = REDACTED.parse().ok();
    }
}
