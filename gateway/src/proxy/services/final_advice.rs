//! Advises `final` in the log, if the model that a response names has replaced the price of the requested name.

use std::collections::BTreeSet;

use holdfast_proto::ledger::limits::PRICES_PER_PLAN_MAX;
use parking_lot::Mutex;

/// The names for which the advice was given. They are entries of the plan, so a caller cannot add others.
#[derive(Default)]
pub(crate) struct FinalAdvice {
    advised: Mutex<BTreeSet<String>>,
}

impl FinalAdvice {
    pub(crate) fn log_once(&self, model: &str, answered: &str) {
        if self.is_due(model) {
            tracing::warn!(
                model,
                answered,
                "a request has paid the price of the model that its response names, and not the price of its own entry; if the \
                 entry is for a deployment of that model, add `final: true` to it"
            );
        }
    }

    fn is_due(&self, model: &str) -> bool {
        let mut advised = self.advised.lock();
        advised.len() < PRICES_PER_PLAN_MAX && !advised.contains(model) && advised.insert(model.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_is_advised_once_and_their_number_is_bounded() {
        let advice = FinalAdvice::default();
        assert_eq!(["a", "b", "a"].map(|model| advice.is_due(model)), [true, true, false]);
        let lines = (0..2 * PRICES_PER_PLAN_MAX).filter(|model| advice.is_due(&model.to_string())).count();
        assert_eq!(lines, PRICES_PER_PLAN_MAX - 2);
    }
}
