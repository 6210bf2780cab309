//! Checks that the unknown usage of gateways ends: 99 of 100 within 10 minutes.
//!
//! Other clients of a run resolve their own unknown usage at once. They are left out, since their number would hide the gateways'.

use std::collections::BTreeMap;

use holdfast_ledger::{Book, ReservationId};

use super::{Finding, Findings};
use crate::summary::Percentiles;
use crate::workload::processes::GATEWAY_ROUTE;

/// The longest p99 of the time for which usage is unknown.
const P99_MS_MAX: u64 = 10 * 60_000;

/// For how long the usage of gateways' reservations was unknown, by the ledger's time.
#[derive(Debug, Default)]
pub struct UnknownTimes {
    /// Since when, ms.
    open: BTreeMap<ReservationId, u64>,
    ended_after_ms: Vec<u64>,
}

impl UnknownTimes {
    /// Looks at the book after an entry.
    pub(super) fn observe(&mut self, book: &Book) {
        let unknown = book.unknowns(None, None, book.clock_ms(), usize::MAX).into_iter();
        let of_gateways = unknown.filter(|usage| usage.receipt.hold.subject.route.as_str() == GATEWAY_ROUTE);
        let now: BTreeMap<_, _> = of_gateways.map(|usage| (usage.receipt.id, usage.since_ms)).collect();
        let ended = self.open.iter().filter(|(id, _)| !now.contains_key(id));
        self.ended_after_ms.extend(ended.map(|(_, since_ms)| book.clock_ms().saturating_sub(*since_ms)));
        self.open = now;
    }
}

/// Usage that is still unknown at the end counts as endless: the run has waited for it.
pub fn check(times: &UnknownTimes) -> Vec<Finding> {
    let mut findings = Findings::new("unknown_ends");
    let all: Vec<u64> =
        times.ended_after_ms.iter().copied().chain(times.open.values().map(|_| u64::MAX)).collect();
    let count = all.len();
    let late = all.iter().filter(|ms| **ms > P99_MS_MAX).count();
    if Percentiles::of(all).p99 > P99_MS_MAX {
        findings.violation(format!(
            "the unknown usage of {late} of {count} reservations did not end within 10 minutes; still unknown: {:?}",
            times.open.keys().take(5).collect::<Vec<_>>()
        ));
    }
    findings.finish()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use holdfast_ledger::command::{
        Command, EntryHeader, PublishPlan, ReportUnknown, Request, Reserve, Settle, Start,
    };
    use holdfast_ledger::{Amounts, Plan};

    use super::*;
    use crate::applied::AppliedEntry;
    use crate::evidence::Evidence;
    use crate::fixture;

    /// Whether the verdict on a gateway's reservation whose unknown usage ends after this time, or never, has a finding.
    fn is_found(ends_after_ms: Option<u64>) -> bool {
        let document = format!(
            "schema: admissionBudget.v1\nroutes: [{{ name: {GATEWAY_ROUTE} }}]\n\
             limits: {{ rate: {{ scope: tenant, unit: requests, bucket: {{ amount: 9 }} }} }}\n"
        );
        let plan = Arc::new(Plan::parse(&document).unwrap());
        let actor = "test".parse().unwrap();
        let publish =
            PublishPlan { expected_generation: None, force: false, document: document.into(), plan, actor };
        let (id, operation) = (fixture::id(1), || "a/1".parse().unwrap());
        let request = Request {
            tenant: "acme".parse().unwrap(),
            user: None,
            route: GATEWAY_ROUTE.parse().unwrap(),
            model: None,
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts: Amounts::NONE,
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        };
        let reserve = Reserve::new(id, request.digest(), request);
        let first = vec![
            Command::PublishPlan(publish),
            Command::Reserve(reserve),
            Command::Start(Start::new(id, operation())),
            Command::ReportUnknown(ReportUnknown::new(id, operation())),
        ];
        let settle = Command::Settle(Settle::new(id, operation(), Amounts::NONE));
        let (mut book, mut entries) = (Book::new(), Vec::new());
        for (after_ms, commands) in [(0, first)].into_iter().chain(ends_after_ms.map(|ms| (ms, vec![settle])))
        {
            let usual = fixture::entry(entries.len() as u64 + 1, 1, 0, &[]).header;
            let header = EntryHeader { stamp_ms: id.time_ms() + after_ms, ..usual };
            let revision_before = book.revision();
            book.apply_entry(&header, &commands);
            entries.push(AppliedEntry { header, revision_before, commands, digest: book.digest() });
        }
        let evidence = Evidence { applied: vec![fixture::node(1, entries)], ..Evidence::default() };
        crate::check::judge(&evidence).iter().any(|finding| finding.check == "unknown_ends")
    }

    #[test]
    fn usage_that_stays_unknown_or_ends_late_is_found() {
        assert_eq!([Some(P99_MS_MAX), Some(P99_MS_MAX + 1), None].map(is_found), [false, true, true]);
    }

    #[test]
    fn one_of_a_hundred_may_be_late() {
        let times = |late: usize| {
            let ended_after_ms = (0..100).map(|at| if at < late { P99_MS_MAX + 1 } else { 5 }).collect();
            UnknownTimes { ended_after_ms, ..UnknownTimes::default() }
        };
        assert_eq!([1, 2].map(|late| check(&times(late)).len()), [0, 1]);
    }
}
