//! Alerts of budgets.

use super::Verdict;
use super::bounds::DEGRADE_PERCENT;
use super::evidence::Evidence;

/// An alert's threshold was reached, and a reached threshold has an alert.
pub fn check_alerts(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    let rest = &evidence.history.rest;
    for limit in evidence.list_budgets().filter(|limit| !limit.is_hard_stop) {
        let amount = evidence.bound_amount(limit);
        let alerts =
            || rest.events.iter().filter(|event| event.kind == "CROSSED" && event.subject.limit == limit.id);
        for alert in alerts() {
            let threshold = (u64::from(alert.percent.unwrap_or_default()) * amount.start() / 100) as i64;
            let spent = *evidence.sum_rows(limit, &alert.subject, |row| row.kind != "reversal").end();
            if spent < threshold {
                verdict.report(
                    "not_reached",
                    None,
                    format!("{alert:?} needs {threshold}, and {spent} were spent"),
                );
            }
        }
        // A lower amount causes no alert by itself, so only the largest amount counts.
        for balance in rest.balances.iter().filter(|balance| balance.subject.limit == limit.id) {
            if 100 * balance.used >= DEGRADE_PERCENT * amount.end()
                && !alerts().any(|alert| alert.subject == balance.subject)
            {
                verdict.report(
                    "missing",
                    None,
                    format!("{balance:?} has no alert, although its amount is {}", amount.end()),
                );
            }
        }
    }
}
