//! The checkers. Each file checks one property, as a pure function of the [`Evidence`].
//!
//! | checker | finds |
//! | --- | --- |
//! | [`same_command`] | two nodes that applied different commands at one revision or index |
//! | [`digests`] | two nodes with different state at one revision |
//! | [`one_leader`] | two leaders in a term |
//! | [`replay`] | an answer that replay of the committed order does not give; an acknowledged command that is not in that order |
//! | [`real_time`] | an order of revisions that contradicts the real-time order of calls |
//! | [`stale_read`] | a read that misses a write that was acknowledged before it |
//! | [`receipts`] | two receipts of one id that contradict each other; a second admission or end |
//! | [`keys`] | two reservations of one idempotency key |
//! | [`granted`] | a grant that is not between the minimum and the requested amount, or a receipt that hides the difference |
//! | [`frozen`] | an admission for a frozen subject |
//! | [`porcupine`] | answers about a small budget that no order of the calls explains. It reads the history file of `torment` |
//! | [`totals`] | usage that does not match the sum of the clients' answers |
//! | [`record`] | a usage record that lacks or doubles a booking, or differs from the book or between members |
//! | [`equation`] | a violation in a node's audit |
//! | [`error_codes`] | an undocumented error, or one that contradicts the outcome |
//! | [`no_effect`] | an effect of a call that was reported to have none |
//! | [`unknown_ends`] | unknown usage of gateways that does not end in time |
//! | [`waits`] | a wait past its time, or a place in a line that outlives its caller |

pub mod digests;
pub mod equation;
pub mod error_codes;
pub mod frozen;
pub mod granted;
pub mod keys;
pub mod no_effect;
pub mod one_leader;
pub mod porcupine;
mod quota_refusals;
pub mod real_time;
pub mod receipts;
pub mod record;
pub mod replay;
pub mod same_command;
pub mod stale_read;
pub mod totals;
pub mod unknown_ends;
pub mod waits;

use crate::evidence::Evidence;

/// Most findings of a checker that are kept. Further ones are only counted.
const FINDINGS_KEPT_MAX: usize = 20;

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The evidence is not sufficient.
    Inconclusive,
    /// A guarantee was violated.
    Violation,
}

/// A finding of a checker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The checker's name.
    pub check: &'static str,
    /// The severity.
    pub severity: Severity,
    /// Text with the revision or the operation.
    pub detail: String,
}

/// Collects a checker's findings.
pub(crate) struct Findings {
    check: &'static str,
    kept: Vec<Finding>,
    left_out: usize,
}

impl Findings {
    pub(crate) fn new(check: &'static str) -> Self {
        Findings { check, kept: Vec::new(), left_out: 0 }
    }

    pub(crate) fn violation(&mut self, detail: impl Into<String>) {
        self.push(Severity::Violation, detail.into());
    }

    pub(crate) fn inconclusive(&mut self, detail: impl Into<String>) {
        self.push(Severity::Inconclusive, detail.into());
    }

    fn push(&mut self, severity: Severity, detail: String) {
        if self.kept.len() < FINDINGS_KEPT_MAX {
            self.kept.push(Finding { check: self.check, severity, detail });
        } else {
            self.left_out += 1;
        }
    }

    pub(crate) fn finish(mut self) -> Vec<Finding> {
        if self.left_out > 0
            && let Some(last) = self.kept.last_mut()
        {
            last.detail.push_str(&format!(" (and {} more findings of this checker)", self.left_out));
        }
        self.kept
    }
}

/// Runs every checker that needs only the evidence.
pub fn judge(evidence: &Evidence) -> Vec<Finding> {
    let mut findings = same_command::check(&evidence.applied);
    findings.extend(digests::check(&evidence.applied, &evidence.audits));
    findings.extend(one_leader::check(&evidence.leaders));
    findings.extend(real_time::check(&evidence.operations));
    findings.extend(stale_read::check(&evidence.operations));
    findings.extend(receipts::check(&evidence.operations));
    findings.extend(keys::check(&evidence.operations));
    findings.extend(granted::check(&evidence.operations));
    findings.extend(frozen::check(&evidence.operations));
    findings.extend(totals::check(&evidence.operations, &evidence.usage));
    findings.extend(record::check(&evidence.operations, &evidence.applied, &evidence.records));
    findings.extend(equation::check(&evidence.audits));
    findings.extend(error_codes::check(&evidence.operations));
    findings.extend(waits::check(&evidence.waits));
    let (replayed, found) = replay::check(&evidence.operations, &evidence.applied);
    findings.extend(found);
    if let Some(replayed) = replayed {
        findings.extend(no_effect::check(&evidence.operations, &replayed));
        findings.extend(unknown_ends::check(&replayed.unknown));
    }
    let mut mishaps = Findings::new("mishaps");
    for mishap in &evidence.mishaps {
        mishaps.violation(mishap.clone());
    }
    findings.extend(mishaps.finish());
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::{FinalUsage, LeaderSeen, Waits};
    use crate::fixture::{self, Story};
    use crate::history::{Call, FrozenSubject, Operation, Outcome};

    /// Operations that one checker refuses.
    fn bad_operations() -> Vec<(&'static str, Vec<Operation>)> {
        let (first, second) = (fixture::reserve(1, 0, 10, 7), fixture::reserve(2, 20, 30, 7));
        let ordered_wrongly = vec![fixture::reserve(1, 0, 10, 2), fixture::reserve(2, 20, 30, 1)];
        let stale = vec![first.clone(), fixture::absent(2, 20, 30, 7)];
        let mut admitted_again = second.clone();
        fixture::receipt_mut(&mut admitted_again).reserved_revision += 5;
        let mut without_its_key = first.clone();
        if let Call::Reserve { key, .. } = &mut without_its_key.call {
            *key = Some("k".to_owned());
        }
        let mut granted_too_much = first.clone();
        fixture::receipt_mut(&mut granted_too_much).reserved.insert("tokens".to_owned(), fixture::TOKENS + 1);
        let subject = FrozenSubject { tenant: "acme".to_owned(), user: None, route: "chat".to_owned() };
        let mut freeze = fixture::reserve(2, 0, 10, 3);
        (freeze.id, freeze.call, freeze.answered) = (String::new(), Call::Freeze { subject }, None);
        let mut of_no_table = first.clone();
        (of_no_table.outcome, of_no_table.code) = (Outcome::Rejected, Some("OOPS".to_owned()));
        vec![
            ("real_time", ordered_wrongly),
            ("stale_read", stale),
            ("receipts", vec![first, admitted_again]),
            ("keys", vec![without_its_key]),
            ("granted", vec![granted_too_much]),
            ("frozen", vec![freeze, second]),
            ("error_codes", vec![of_no_table]),
        ]
    }

    fn bad_evidence() -> Vec<(&'static str, Evidence)> {
        let nodes = |other| {
            let applied = |node, id| fixture::node(node, vec![fixture::entry(5, 1, 0, &[id])]);
            Evidence { applied: vec![applied(1, 7), applied(2, other)], ..Evidence::default() }
        };
        let mut odd = nodes(7);
        odd.applied[1].entries[0].digest += 1;
        let leaders = [1, 2].map(|node| LeaderSeen { term: 1, node }).to_vec();
        let mut audit = fixture::audit(1, 9);
        audit.violations.push("C1 does not hold".to_owned());
        let (tenant, limit, unit) = ("acme".to_owned(), "tenant-tokens".to_owned(), "tokens".to_owned());
        let usage = vec![FinalUsage { tenant, limit, unit, used: 1, disputed: 0, held: 0 }];
        let operations = vec![fixture::reserve(1, 0, 10, 7)];
        let mut lost = Story::with_one_reservation();
        lost.entries.pop();
        let mut has_effect = Story::with_one_reservation();
        if let Some(start) = has_effect.operations.last_mut() {
            (start.outcome, start.revision) = (Outcome::Unavailable, None);
        }
        let told = |story: &Story| Evidence {
            operations: story.operations.clone(),
            applied: story.applied(),
            ..Evidence::default()
        };
        let booked = Story::with_corrected_estimate();
        let mut record = booked.record(1);
        record.rows.pop();
        vec![
            ("record", Evidence { records: vec![record], ..told(&booked) }),
            ("same_command", nodes(8)),
            ("digests", odd),
            ("one_leader", Evidence { leaders, ..Evidence::default() }),
            ("equation", Evidence { audits: vec![audit], ..Evidence::default() }),
            ("totals", Evidence { operations, usage, ..Evidence::default() }),
            ("replay", told(&lost)),
            ("no_effect", told(&has_effect)),
            (
                "waits",
                Evidence {
                    waits: Waits { places_left: vec![(1, 1)], ..Waits::default() },
                    ..Evidence::default()
                },
            ),
            ("mishaps", Evidence { mishaps: vec!["a node ended".to_owned()], ..Evidence::default() }),
        ]
    }

    /// The checkers' own tests show what each finds. This one shows that none is left out.
    #[test]
    fn every_checker_has_a_say_in_the_verdict() {
        let operations = bad_operations().into_iter();
        let of_operations =
            operations.map(|(check, operations)| (check, Evidence { operations, ..Evidence::default() }));
        for (check, evidence) in of_operations.chain(bad_evidence()) {
            let findings = judge(&evidence);
            assert!(findings.iter().any(|finding| finding.check == check), "{check}: {findings:#?}");
        }
    }
}
