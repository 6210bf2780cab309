//! Puts a plan's own words into refusals and quota rows. The ledger's node does this, so every kind of gateway shows the
//! same words, also one that does not follow the plan.

use holdfast_ledger::plan::Wording;
use holdfast_ledger::{Answer, Unit};

use super::Failure;
use crate::fast::{Decision, Reply};
use crate::reasons::ErrorReason;
use crate::v1;

pub(super) const ASK_OPERATOR: &str = "ask an operator to raise the limit";

/// Begins the advice that ends with a shell command.
pub(super) const RAISE_WITH: &str = "an operator can raise it with";

const UNIT_NAME: &str = "unit_name";
pub(super) const ADVICE: &str = "advice";

impl Failure {
    /// Uses the plan's words in the message, and keeps them among the facts of a rejection.
    pub fn apply_wording(&mut self, wording: &Wording) {
        if self.facts.rejection.is_some() {
            for (key, text) in [(UNIT_NAME, &wording.unit_name), (ADVICE, &wording.refusal_advice)] {
                self.facts.metadata.extend(text.clone().map(|text| (key.to_owned(), text)));
            }
            let message = std::mem::take(&mut self.message);
            self.message = self.reword(message);
        } else if self.reason == ErrorReason::Invalid && wording.unit_name.is_some() {
            for violation in &mut self.facts.violations {
                let renamed = wording.rename_in(&violation.problem);
                self.message = self.message.replacen(&violation.problem, &renamed, 1);
                violation.problem = renamed;
            }
        }
    }

    /// A message about a limit, in the words that [`Failure::apply_wording`] has kept.
    pub(crate) fn reword(&self, mut message: String) -> String {
        if let Some(name) = self.facts.metadata.get(UNIT_NAME) {
            message = message.replacen(" on tokens for ", &format!(" on {name} for "), 1);
        }
        let Some(advice) = self.facts.metadata.get(ADVICE) else { return message };
        match message.split_once(RAISE_WITH) {
            Some((problem, _command)) => format!("{problem}{advice}"),
            None => message.replacen(ASK_OPERATOR, advice, 1),
        }
    }

    /// The plan's `unit_name`, if a limit on that unit has refused.
    pub fn unit_name(&self) -> Option<&str> {
        self.facts.rejection.as_ref().filter(|rejection| rejection.unit == Unit::Tokens)?;
        self.facts.metadata.get(UNIT_NAME).map(String::as_str)
    }
}

impl v1::QuotaLine {
    /// Sets `unit_name`.
    pub fn apply_wording(&mut self, wording: &Wording) {
        if self.unit() == v1::Unit::Tokens {
            self.unit_name.clone_from(&wording.unit_name);
        }
    }

    /// The name of a header such as `x-ratelimit-limit-tokens`, if the plan has another name for this row's unit.
    pub fn rename_header<Name: std::str::FromStr>(&self, usual: &str) -> Option<Name> {
        usual.replace(Unit::Tokens.as_str(), self.unit_name.as_ref()?).parse().ok()
    }
}

impl Reply {
    /// Uses the plan's words in the refusal and the quota rows.
    pub fn apply_wording(&mut self, wording: &Wording) {
        if let Ok(Decision { answer: Answer::Refused(refusal), revision, .. }) = &self.outcome {
            self.outcome = Err(Failure::from(refusal).at_revision(*revision));
        }
        if let Err(failure) = &mut self.outcome {
            failure.apply_wording(wording);
        }
        for row in &mut self.quota {
            row.apply_wording(wording);
        }
    }
}
