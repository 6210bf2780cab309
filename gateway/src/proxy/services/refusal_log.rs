//! Logs that a request was refused because of its model, and limits the number of such log lines.

use std::collections::BTreeSet;

use holdfast_client::admission::engine::tools::log_throttle::LogThrottle;
use holdfast_proto::ledger::ids::TenantId;
use parking_lot::Mutex;

use crate::answer::{ErrorAnswer, format_for_message};
use crate::limits::MODELS_LOGGED_MAX;

/// Logs the first refusal of each model at once, and further ones now and then.
#[derive(Default)]
pub(crate) struct RefusalLog {
    logged: Mutex<BTreeSet<(&'static str, String)>>,
    throttle: LogThrottle,
}

impl RefusalLog {
    pub(crate) fn log_refusal(&self, tenant: &TenantId, model: &str, error: &ErrorAnswer) {
        let code = error.code();
        let model = format_for_message(model);
        if self.is_due(code, &model) {
            let why = error.detail();
            tracing::warn!(
                tenant = tenant.as_str(),
                model,
                code,
                why,
                "the gateway has refused a request for its model"
            );
        }
    }

    fn is_due(&self, code: &'static str, model: &str) -> bool {
        let mut logged = self.logged.lock();
        let is_new = logged.len() < MODELS_LOGGED_MAX && logged.insert((code, model.to_owned()));
        self.throttle.note_problem(code).is_some() || is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_model_is_logged_but_no_flood_of_them() {
        let refusal_log = RefusalLog::default();
        assert_eq!(
            ["a", "b", "a"].map(|model| refusal_log.is_due("unknown_price", model)),
            [true, true, false]
        );
        let lines =
            (0..10_000).filter(|model| refusal_log.is_due("unknown_price", &model.to_string())).count();
        assert!(lines <= MODELS_LOGGED_MAX, "{lines}");
    }
}
