//! The state after the last request.

use super::Verdict;
use super::evidence::Evidence;

pub fn check_rest(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    let rest = &evidence.history.rest;
    for (kind, details) in [("open", &rest.open), ("audit", &rest.findings), ("panic", &rest.panics)] {
        for detail in details {
            verdict.report(kind, None, detail.clone());
        }
    }
    for balance in rest.balances.iter().filter(|balance| balance.held > 0) {
        verdict.report("held", None, format!("{balance:?}"));
    }
    for event in rest.events.iter().filter(|event| event.kind == "BREACHED") {
        verdict.report("breach", None, format!("{event:?}"));
    }
    for done in evidence.history.acts.iter().filter(|done| done.known_ms.is_none()) {
        verdict.report("stale_gateway", None, format!("a gateway did not learn in time of {:?}", done.act));
    }
}
