//! Output of the demo traffic: a line for each kind of outcome when it first occurs, and the counts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::output::{Rows, group_digits};

/// The outcome of a demo request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DemoOutcome {
    /// Admitted with this quota tier, for example `DEGRADED_LIGHT`.
    Admitted(String),
    /// Refused by a limit.
    Refused {
        /// The limit with its level and unit, for example `user-qps (user, requests)`.
        limit: String,
        /// Why, for example `spent`.
        reason: String,
    },
    /// There was no decision, for example during an election.
    Failed(String),
}

/// One request of the demo.
#[derive(Clone, Debug)]
pub struct FinishedRequest {
    /// The tenant.
    pub tenant: String,
    /// The user within the tenant.
    pub user: String,
    /// The outcome.
    pub ended: DemoOutcome,
    /// Shown beside the first request of its kind, for example when to try again.
    pub note: String,
}

#[derive(Clone, Debug, Default)]
struct Counts {
    normal: u64,
    light: u64,
    heavy: u64,
    refused: u64,
    failed: u64,
}

/// All outcomes so far.
#[derive(Debug, Default)]
pub struct DemoLog {
    /// The pairs of tenant and outcome that already have a line.
    printed: BTreeSet<(String, DemoOutcome)>,
    /// By tenant.
    counts: BTreeMap<String, Counts>,
    /// The number of refusals by tenant, limit and reason.
    refusals: BTreeMap<(String, String, String), u64>,
}

impl DemoLog {
    /// Counts the request. Returns a line if the tenant had no such outcome before.
    pub fn note(&mut self, since_start: Duration, request: &FinishedRequest) -> Option<String> {
        let counts = self.counts.entry(request.tenant.clone()).or_default();
        match &request.ended {
            DemoOutcome::Admitted(tier) => match tier.as_str() {
                "DEGRADED_LIGHT" => counts.light += 1,
                "DEGRADED_HEAVY" => counts.heavy += 1,
                _ => counts.normal += 1,
            },
            DemoOutcome::Failed(_) => counts.failed += 1,
            DemoOutcome::Refused { limit, reason } => {
                counts.refused += 1;
                *self.refusals.entry((request.tenant.clone(), limit.clone(), reason.clone())).or_default() +=
                    1;
            }
        }
        if !self.printed.insert((request.tenant.clone(), request.ended.clone())) {
            return None;
        }
        let (word, what) = match &request.ended {
            DemoOutcome::Admitted(tier) => ("admitted", tier.clone()),
            DemoOutcome::Refused { limit, reason } => ("refused", format!("{limit}: {reason}")),
            DemoOutcome::Failed(problem) => ("failed", problem.clone()),
        };
        let who = format!("{}/{}", request.tenant, request.user);
        let note = if request.note.is_empty() { String::new() } else { format!("  ({})", request.note) };
        Some(format!("{:>6.1} s  {who:<12}  {word:<8}  {what}{note}\n", since_start.as_secs_f64()))
    }

    /// Counts by tenant and tier, then by limit.
    pub fn summary(&self) -> String {
        let mut rows = Rows::new(["tenant", "normal", "light", "heavy", "refused", "failed"]);
        for (tenant, counts) in &self.counts {
            rows.add([
                tenant.clone(),
                group_digits(counts.normal),
                group_digits(counts.light),
                group_digits(counts.heavy),
                group_digits(counts.refused),
                group_digits(counts.failed),
            ]);
        }
        let mut text = format!("\n{}", rows.text());
        if !self.refusals.is_empty() {
            let mut rows = Rows::new(["refused by", "of tenant", "why", "times"]);
            for ((tenant, limit, reason), times) in &self.refusals {
                rows.add([limit.clone(), tenant.clone(), (*reason).to_owned(), group_digits(*times)]);
            }
            text.push_str(&format!("\n{}", rows.text()));
        }
        text.push('\n');
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(ended: DemoOutcome) -> FinishedRequest {
        FinishedRequest { tenant: "demo".into(), user: "max".into(), ended, note: String::new() }
    }

    #[test]
    fn only_what_is_new_gives_a_line() {
        let mut log = DemoLog::default();
        let at = Duration::from_millis(1_250);
        let refused =
            DemoOutcome::Refused { limit: "user-qps (user, requests)".into(), reason: "spent".into() };
        assert!(log.note(at, &request(DemoOutcome::Admitted("NORMAL".into()))).is_some());
        assert!(log.note(at, &request(DemoOutcome::Admitted("NORMAL".into()))).is_none());
        assert!(log.note(at, &request(DemoOutcome::Admitted("DEGRADED_LIGHT".into()))).is_some());
        let line = log.note(at, &request(refused.clone()));
        assert_eq!(
            line.as_deref(),
            Some("   1.2 s  demo/max      refused   user-qps (user, requests): spent\n")
        );
        assert!(log.note(at, &request(refused)).is_none());
        let summary = log.summary();
        assert!(summary.contains("TENANT  NORMAL  LIGHT  HEAVY  REFUSED  FAILED"), "{summary}");
        assert!(summary.contains("demo         2      1      0        2       0"), "{summary}");
        assert!(summary.contains("user-qps (user, requests)  demo       spent      2"), "{summary}");
    }
}
