//! What the customer of a service learns of a refusal. A customer knows neither limits nor tenants, and cannot mend the service.

use holdfast_ledger::Unit;
use holdfast_ledger::answer::{AMOUNT_UNITS_FIELD, LABEL_NAMES_FIELD, Reason, Rejection};
use holdfast_ledger::plan::Level;

use super::Failure;
use super::wording::ADVICE;
use crate::field::FieldError;
use crate::reasons::ErrorReason;

/// The fields of a reserve that a service may take from its caller's request.
const INPUTS: [&str; 3] = ["labels", "model", "amounts"];

/// Set if no caller can have caused the failure, although it names one of the [`INPUTS`].
const PROGRAM_MISTAKE: &str = "program_mistake";

impl Failure {
    /// A limit's refusal in a customer's words, with the plan's unit and advice. `None` for other failures.
    pub fn describe_for_customer(&self) -> Option<String> {
        let Rejection { level, unit, reason, retry_after_ms, .. } = self.facts.rejection.as_ref()?;
        let unit_name = self.unit_name().unwrap_or(unit.as_str());
        let later = (retry_after_ms.is_some() || *reason == Reason::Held).then_some("Try again later");
        let (problem, remedy) = match (reason, unit) {
            (Reason::Frozen, _) => {
                return Some("Your requests are blocked. Contact the service's support.".to_owned());
            }
            (Reason::NeverFits, _) => ("Your limits do not allow this request".to_owned(), None),
            _ if *level == Level::Global => return Some("The service is busy. Try again later.".to_owned()),
            (_, Unit::Slots) => ("Too many of your requests run at once".to_owned(), later),
            (_, Unit::Requests) => ("You have sent too many requests".to_owned(), later),
            (Reason::Held, _) => ("Your running requests hold the rest of your allowance".to_owned(), later),
            (_, Unit::Micros) => ("Your budget has too little left".to_owned(), later),
            (_, Unit::Tokens) => (format!("You have too few {unit_name} left"), later),
        };
        // The advice may end with a link, so no full stop follows it.
        Some(match (remedy, self.facts.metadata.get(ADVICE)) {
            (Some(remedy), Some(advice)) => format!("{problem}. {remedy}, or {advice}"),
            (Some(remedy), None) => format!("{problem}. {remedy}."),
            (None, Some(advice)) => format!("{problem}; {advice}"),
            (None, None) => format!("{problem}."),
        })
    }

    /// Whether a reserve is invalid for a value that the service's caller may have chosen. Any other invalid one is the service's mistake.
    pub fn has_wrong_input(&self) -> bool {
        self.reason == ErrorReason::Invalid
            && !self.facts.metadata.contains_key(PROGRAM_MISTAKE)
            && self.facts.violations.first().is_some_and(|wrong| INPUTS.contains(&wrong.field.as_str()))
    }
}

impl From<FieldError> for Failure {
    fn from(error: FieldError) -> Self {
        let field = match error.field.as_str() {
            LABEL_NAMES_FIELD => "labels",
            AMOUNT_UNITS_FIELD => "amounts",
            _ => return Failure::invalid(vec![error]),
        };
        Failure::invalid(vec![FieldError::new(field, error.problem)]).with_metadata(PROGRAM_MISTAKE, true)
    }
}
