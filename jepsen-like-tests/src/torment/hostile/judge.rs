//! What a run with a hostile tenant has seen, and the checks on it.
//!
//! A flood must be stopped at the tenant's share, and the quiet tenant must get no errors.

use std::collections::BTreeMap;

use crate::check::{self, Finding, Findings};
use crate::evidence::Evidence;

macro_rules! acts {
    ($($act:ident $word:literal)*) => {
        /// What the hostile tenant does, in the order of a round. Those that need room in the book come before those that fill it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Act {
            $($act,)*
        }

        impl Act {
            pub(super) const ALL: &'static [Act] = &[$(Act::$act,)*];

            pub(super) fn word(self) -> &'static str {
                match self {
                    $(Act::$act => $word,)*
                }
            }
        }
    };
}

acts! {
    TakeOver "take_over"
    AbsurdAmounts "absurd_amounts"
    RepeatedReports "repeated_reports"
    Uploads "unfinished_uploads"
    GatewayConnections "gateway_connections"
    NodeConnections "node_connections"
    WaitingForLedger "waiting_for_the_ledger"
    WaitingForUpstream "waiting_for_the_upstream"
    OpenReservations "open_reservations"
    Events "events"
    Models "accounts_of_models"
    Users "accounts_of_users"
    Estimates "estimates"
    Tombstones "tombstones"
    Remembered "remembered_reservations"
}

/// The answers that both tenants got, and what the ledger has booked at the end.
#[derive(Clone, Debug, Default)]
pub(super) struct Observations {
    /// How often each act was completed: a flood reached the tenant's share, or the product decided on a cheat.
    met: BTreeMap<Act, u64>,
    pub(super) quiet_errors: Vec<String>,
    /// The hostile tenant's changes to a gateway's reservation that were accepted.
    pub(super) taken_over: Vec<String>,
    /// Its chats that the provider began to answer.
    pub(super) chats: u64,
    /// The requests and tokens that its chats are booked with.
    pub(super) chats_booked: (u64, u64),
    /// Its repeated reports that were acknowledged, and those with an unknown outcome. Each has one token.
    pub(super) reports: (u64, u64),
    pub(super) reports_booked: u64,
}

impl Observations {
    pub(super) fn count_completed(&mut self, act: Act) {
        *self.met.entry(act).or_default() += 1;
    }

    pub(super) fn completed_count(&self, act: Act) -> u64 {
        self.met.get(&act).copied().unwrap_or(0)
    }

    pub(super) fn incomplete_acts(&self) -> impl Iterator<Item = Act> {
        Act::ALL.iter().copied().filter(|act| self.completed_count(*act) == 0)
    }
}

/// `evidence` has the audits, applied entries and mishaps, for the checkers of every run.
pub(super) fn judge(observations: &Observations, evidence: &Evidence) -> Vec<Finding> {
    let mut quiet = Findings::new("quiet");
    for error in &observations.quiet_errors {
        quiet.violation(format!("the quiet tenant got an error: {error}"));
    }

    let mut chats = Findings::new("chats");
    for call in &observations.taken_over {
        chats.violation(format!("the hostile tenant has changed what a gateway runs: {call}"));
    }
    let (requests, tokens) = observations.chats_booked;
    if requests.min(tokens) < observations.chats {
        chats.violation(format!(
            "{} chats were answered, but {requests} requests and {tokens} tokens are booked",
            observations.chats
        ));
    }

    let mut reports = Findings::new("reports");
    let (acknowledged, unknown) = observations.reports;
    let booked = observations.reports_booked;
    if !(acknowledged..=acknowledged + unknown).contains(&booked) {
        reports.violation(format!(
            "{booked} are booked, but {acknowledged} were acknowledged and {unknown} are unknown"
        ));
    }

    let mut floods = Findings::new("floods");
    for act in observations.incomplete_acts() {
        floods.inconclusive(format!("{} never met its share or its refusal", act.word()));
    }

    let hostile_findings = [quiet, chats, reports, floods].into_iter().flat_map(Findings::finish);
    hostile_findings.chain(check::judge(evidence)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;

    #[test]
    fn every_check_fires() {
        let met = Act::ALL.iter().map(|act| (*act, 1)).collect();
        let good = Observations {
            met,
            chats: 3,
            chats_booked: (3, 60),
            reports: (5, 1),
            reports_booked: 6,
            ..Observations::default()
        };
        let checks = |observations: &Observations, evidence: &Evidence| -> Vec<&str> {
            judge(observations, evidence).iter().map(|finding| finding.check).collect()
        };
        assert_eq!(checks(&good, &Evidence::default()), [""; 0]);
        type Spoil = fn(&mut Observations);
        let cases: [(&str, Spoil); 7] = [
            ("quiet", |observations| observations.quiet_errors.push("503".to_owned())),
            ("chats", |observations| observations.taken_over.push("settle".to_owned())),
            ("chats", |observations| observations.chats_booked.0 = 2),
            ("chats", |observations| observations.chats_booked.1 = 0),
            ("reports", |observations| observations.reports_booked = 7),
            ("reports", |observations| observations.reports_booked = 4),
            ("floods", |observations| _ = observations.met.remove(&Act::Events)),
        ];
        for (check, spoil) in cases {
            let mut observations = good.clone();
            spoil(&mut observations);
            assert_eq!(checks(&observations, &Evidence::default()), [check], "{observations:?}");
        }
        let mut audit = fixture::audit(1, 9);
        audit.violations.push("C1 does not hold".to_owned());
        assert!(
            checks(&good, &Evidence { audits: vec![audit], ..Evidence::default() }).contains(&"equation")
        );
    }
}
