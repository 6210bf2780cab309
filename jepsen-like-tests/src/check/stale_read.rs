//! No stale reads: a read of a reservation includes every change that was acknowledged before the read. This compares only the
//! states of the reservation, without revisions, so that a wrong revision cannot hide a stale read.

use std::collections::BTreeMap;

use holdfast_ledger::limits::ID_WINDOW_MS;

use super::{Finding, Findings};
use crate::history::{Answered, Operation, Outcome};

/// Compares each read with the acknowledged writes of its id.
pub fn check(operations: &[Operation]) -> Vec<Finding> {
    let mut findings = Findings::new("stale_read");
    let mut acknowledged_by_id: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for operation in operations {
        if operation.outcome == Outcome::Ok && !operation.id.is_empty() {
            acknowledged_by_id.entry(operation.about()).or_default().push(operation);
        }
    }
    for read in operations.iter().filter(|operation| !operation.call.is_write()) {
        if !matches!(read.outcome, Outcome::Ok | Outcome::Rejected) {
            continue;
        }
        let answers = acknowledged_by_id.get(read.id.as_str()).map_or(&[][..], Vec::as_slice);
        if read.receipt().is_none() && answers.iter().any(|end| may_be_forgotten(end, read)) {
            continue;
        }
        for earlier in answers {
            if earlier.precedes(read)
                && !earlier.is_ahead_of_the_book()
                && let Some(problem) = find_staleness(read, earlier)
            {
                findings.violation(format!("{}: {problem} after {}", read.describe(), earlier.describe()));
            }
        }
    }
    findings.finish()
}

/// Whether `end` shows that the reservation ended so long before the read that the ledger may have forgotten it. Half of the id window
/// is enough, since clocks may jump. `replay` checks the exact time.
fn may_be_forgotten(end: &Operation, read: &Operation) -> bool {
    end.receipt().is_some_and(|receipt| receipt.rank() >= 3)
        && end.invoked_us + ID_WINDOW_MS / 2 * 1_000 <= read.invoked_us
}

fn find_staleness(read: &Operation, earlier: &Operation) -> Option<String> {
    let acknowledged = match &earlier.answered {
        Some(Answered::Receipt(receipt)) => receipt,
        _ => return None,
    };
    match &read.answered {
        Some(Answered::Receipt(receipt)) if receipt.rank() >= acknowledged.rank() => None,
        Some(Answered::Receipt(receipt)) => {
            Some(format!("read {}, but {} was acknowledged before", receipt.state, acknowledged.state))
        }
        // The ledger removes ended reservations after some time, but never open ones.
        _ if acknowledged.rank() >= 3 => None,
        _ => Some(format!("read nothing, but {} was acknowledged before", acknowledged.state)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;

    #[test]
    fn a_read_at_the_same_time_may_miss_the_write() {
        let read = fixture::absent(2, 5, 15, 7);
        assert_eq!(check(&[fixture::reserve(1, 0, 10, 7), read]), vec![]);
    }

    #[test]
    fn a_read_afterwards_may_not() {
        let read = fixture::absent(2, 11, 15, 7);
        assert_eq!(check(&[fixture::reserve(1, 0, 10, 7), read]).len(), 1);
    }

    #[test]
    fn a_reservation_may_be_forgotten_only_long_after_its_end() {
        let (reserved, mut settled) = (fixture::reserve(1, 0, 10, 7), fixture::get(1, 11, 20, 7));
        fixture::receipt_mut(&mut settled).state = "SETTLED".to_owned();
        let read = |at_ms: u64| fixture::absent(2, at_ms * 1_000, at_ms * 1_000 + 5, 7);
        assert_eq!(check(&[reserved.clone(), settled.clone(), read(ID_WINDOW_MS)]), vec![]);
        assert_eq!(check(&[reserved.clone(), settled, read(1_000)]).len(), 1);
        assert_eq!(check(&[reserved, read(ID_WINDOW_MS)]).len(), 1);
    }

    #[test]
    fn an_older_state_is_stale() {
        let mut started = fixture::reserve(1, 0, 10, 7);
        fixture::receipt_mut(&mut started).state = "STARTED".to_owned();
        let read = fixture::get(2, 11, 15, 7);
        assert_eq!(check(&[started, read]).len(), 1);
    }
}
