//! Judges a history by the manual's promises. It shares no code with the product, and computes names and prices itself.
//!
//! A run on real time leaves some things open, such as which plan a request met during a change. The oracle then accepts each
//! possibility, so that a busy machine makes it more lenient.

mod access;
mod alerts;
mod bounds;
mod budgets;
mod capacity;
mod denials;
pub mod evidence;
pub mod exceptions;
mod failover;
mod keys;
mod money;
mod names;
#[cfg(test)]
mod planted;
mod rates;
mod refusals;
mod replies;
mod rest;
mod rows;
mod timeline;
pub mod trace;
mod waiting;

use std::collections::BTreeMap;

use serde::Serialize;

use self::evidence::Evidence;
use self::exceptions::Exception;
use self::trace::Trace;

type Check = fn(&Evidence<'_>, &mut Verdict);

/// TESTING.md says what each checker demands.
pub const CHECKERS: [(&str, Check); 24] = [
    ("answer_billed", money::check_answers),
    ("leaver_billed", money::check_abandoned_answers),
    ("failure_free", money::check_free_failures),
    ("estimate_bounded", money::check_estimates),
    ("fair_stream", money::check_failed_streams),
    ("program_billed", money::check_programs),
    ("row_owner", rows::check_owners),
    ("budget_sum", budgets::check_sums),
    ("attempt_list", rows::check_attempts),
    ("stop_holds", access::check_stops),
    ("model_choice", access::check_models),
    ("sent_request", access::check_sent_requests),
    ("one_run", keys::check_keys),
    ("budget_kept", budgets::check_answered_usage),
    ("capacity_kept", capacity::check_caps_and_rates),
    ("true_refusal", refusals::check_refusals),
    ("idle_limit", waiting::idle::check_idle_limits),
    ("true_denial", denials::check_denials),
    ("failover", failover::check_failover),
    ("fair_wait", waiting::check_waits),
    ("explain_agrees", denials::check_explanations),
    ("reply_form", replies::check_replies),
    ("true_alert", alerts::check_alerts),
    ("at_rest", rest::check_rest),
];

#[derive(Debug, Default, Serialize)]
pub struct Verdict {
    pub violations: Vec<Violation>,
    /// How often each exception has excused something.
    pub exceptions: BTreeMap<&'static str, u64>,
    /// The checker that is at work.
    #[serde(skip)]
    checker: &'static str,
}

#[derive(Clone, Debug, Serialize)]
pub struct Violation {
    /// `CHECKER/KIND`. The kind names the circumstances, so that a known fault does not hide another one.
    pub signature: String,
    pub request: Option<usize>,
    pub detail: String,
}

pub fn judge(evidence: &Evidence<'_>) -> Verdict {
    let mut verdict = Verdict::default();
    for (checker, check) in CHECKERS {
        verdict.checker = checker;
        check(evidence, &mut verdict);
    }
    verdict
}

impl Verdict {
    fn report(&mut self, kind: &str, request: Option<usize>, detail: String) {
        self.violations.push(Violation { signature: format!("{}/{kind}", self.checker), request, detail });
    }

    fn report_call(&mut self, kind: &str, trace: &Trace<'_>, detail: String) {
        self.report(kind, Some(trace.call.request), detail);
    }

    fn excuse(&mut self, exception: Exception) {
        *self.exceptions.entry(exception.name).or_default() += 1;
    }

    /// Reports a call, unless an exception applies.
    fn report_unless(&mut self, exception: Option<Exception>, kind: &str, trace: &Trace<'_>, detail: String) {
        match exception {
            Some(exception) => self.excuse(exception),
            None => self.report_call(kind, trace, detail),
        }
    }
}
