//! Checks requests that wait in line for a limit. No request may wait longer than it is allowed to, and no place in the
//! line may remain after its caller has left.

use super::{Finding, Findings};
use crate::evidence::{WaitAnswer, Waits};

/// Checks what the waiting clients have seen.
pub fn check(waits: &Waits) -> Vec<Finding> {
    let mut findings = Findings::new("waits");
    for WaitAnswer { id, allowed_ms, left_ms, pause_ms } in &waits.answers {
        if left_ms > allowed_ms || !(1..=*left_ms).contains(pause_ms) {
            findings.violation(format!("{id} had {allowed_ms} ms left, and was told to wait {left_ms} ms with a pause of {pause_ms} ms"));
        }
    }
    for (node, places) in waits.places_left.iter().filter(|(_, places)| *places > 0) {
        findings.violation(format!("node {node} has {places} places whose callers have left"));
    }
    for upstream in &waits.blocked_upstreams {
        findings.violation(format!("a line of the upstream {upstream} has places whose callers have left"));
    }
    findings.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_past_its_time_is_found() {
        for (left_ms, pause_ms, findings) in [(100, 50, 0), (101, 50, 1), (40, 50, 1), (0, 0, 1)] {
            let answers = vec![WaitAnswer { id: "a".into(), allowed_ms: 100, left_ms, pause_ms }];
            assert_eq!(
                check(&Waits { answers, places_left: vec![(1, 0)], ..Waits::default() }).len(),
                findings
            );
        }
    }

    #[test]
    fn an_amount_that_stays_set_aside_is_found() {
        assert_eq!(check(&Waits { blocked_upstreams: vec!["alpha".into()], ..Waits::default() }).len(), 1);
    }
}
