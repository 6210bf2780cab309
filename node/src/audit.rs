//! Checks the invariants of the whole book. The node goes on applying log entries during this audit.

use holdfast_ledger::query::AuditReport;
use holdfast_ledger::{BookSnapshot, record::Header};

use crate::limits::AUDIT_SLOTS_PER_LOOK;
use crate::replica::Replica;

/// An audit of the book as it was at [`Audit::begin`].
///
/// Checking every row under the replica's lock would stop apply, and with it every answer. So the audit checks
/// the rows of a snapshot. A snapshot has no index of ids: the audit checks that index in the live book, a few
/// rows under each lock. The index must agree with the rows at any moment.
pub struct Audit {
    frozen: BookSnapshot,
}

impl Audit {
    /// Freezes the book. The time grows with the number of segments, not of rows.
    pub fn begin(replica: &Replica) -> Self {
        Audit { frozen: replica.begin_snapshot() }
    }

    /// The header of the book that is audited.
    pub fn header(&self) -> &Header {
        self.frozen.header()
    }

    /// Checks every rule. Blocks for a time that grows with the number of rows: run it on a blocking thread.
    pub fn run(self, replica: &Replica) -> AuditReport {
        let mut report = self.frozen.audit();
        // While the snapshot shares a segment, the first write has to copy that segment.
        drop(self.frozen);
        let mut from = Some(0);
        while let Some(row_index) = from {
            let (found, next) = replica.read(|book| book.audit_index(row_index, AUDIT_SLOTS_PER_LOOK));
            report.add(found);
            from = next;
        }
        report
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::{Duration, Instant};

    use holdfast_ledger::command::Release;
    use holdfast_ledger::rules::RULES_VERSION_MAX;
    use holdfast_ledger::{Command, ReservationId};
    use holdfast_proto::log::encode_entry;

    use super::*;
    use crate::replica::NoEffects;

    /// Enough for a loaded machine to run both threads.
    const TIMEOUT: Duration = Duration::from_mins(1);

    const NOW_MS: u64 = 1_796_083_200_000;

    fn put(replica: &Replica, index: u64) {
        let release = |n: u64| {
            Command::Release(Release::new(ReservationId::from_parts(
                NOW_MS,
                u128::from(index) << 32 | u128::from(n),
            )))
        };
        let commands: Vec<_> = (0..100).map(release).collect();
        replica.apply(index, 1, encode_entry(NOW_MS, &[], &commands)).unwrap();
    }

    #[test]
    fn entries_are_applied_between_the_beginning_and_the_end_of_an_audit() {
        let replica = Replica::new(Box::new(NoEffects), RULES_VERSION_MAX);
        put(&replica, 1);
        let audit = Audit::begin(&replica);
        let digest = audit.header().digest;
        put(&replica, 2);
        let report = audit.run(&replica);
        assert!(report.ok, "{:?}", report.violations);
        assert_eq!((report.revision, report.digest), (100, digest));
        assert_eq!(replica.revision(), 200);
    }

    /// The audit does not hold the lock while it checks the rows. So a writer applies several entries during one
    /// audit sooner or later, and every audit still sees whole entries.
    #[test]
    fn apply_goes_on_while_a_large_book_is_audited() {
        let replica = Replica::new(Box::new(NoEffects), RULES_VERSION_MAX);
        for index in 1..=1_000 {
            put(&replica, index);
        }
        let ended = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut index = 1_000;
                while !ended.load(Ordering::SeqCst) {
                    index += 1;
                    put(&replica, index);
                }
            });
            let began = Instant::now();
            loop {
                let audit = Audit::begin(&replica);
                let before = replica.revision();
                let report = audit.run(&replica);
                let applied = replica.revision() - before;
                assert!(report.ok, "{:?}", report.violations);
                assert_eq!(report.revision % 100, 0, "an audit saw half an entry");
                if applied >= 500 {
                    break;
                }
                assert!(began.elapsed() < TIMEOUT, "nothing is applied during an audit");
            }
            ended.store(true, Ordering::SeqCst);
        });
    }
}
