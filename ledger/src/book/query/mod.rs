//! Read-only queries of the book. A stored lineage may be out of date, so a query projects it.

mod change;
mod decision;
mod demand;
mod pages;
mod quota;
mod search;
pub(super) mod top;

use std::sync::Arc;

use crate::answer::Receipt;
use crate::book::accounts::lineage::LineageOutput;
use crate::book::{Book, IdRow, MissingEpochBounds};
use crate::exact::{Exact, ExactSum};
use crate::ids::ReservationId;
use crate::labels::LineageId;
use crate::query::Counts;
use crate::record::Lineage;
use crate::unit::Unit;

impl Book {
    /// A reservation with its state at max(book time, `at_ms`).
    pub fn reservation(&self, id: ReservationId, at_ms: u64) -> Option<Receipt> {
        match self.find_by_id(id)? {
            IdRow::Reservation(row_index) => {
                Some(self.reservations.get(row_index).receipt(at_ms.max(self.header.clock_ms)))
            }
            IdRow::Tombstone(_) => None,
        }
    }

    /// Whether the id has a reservation or a tombstone.
    pub fn knows(&self, id: ReservationId) -> bool {
        self.find_by_id(id).is_some()
    }

    /// A lineage at an instant, whether the book has it or not, and what open reservations of its epoch hold on earlier
    /// accounts. `None`: its limit never existed.
    pub(crate) fn project(
        &self,
        key: &Arc<LineageId>,
        unit: Unit,
        now_ms: u64,
    ) -> Result<Option<(Lineage, u128)>, MissingEpochBounds> {
        let Some(row_index) = self.derived.find_lineage(&self.lineages, key.as_ref().into()) else {
            let opened = self.open_lineage(key, unit, now_ms)?;
            return Ok(opened.map(|lineage| (lineage, 0)));
        };
        self.project_row(row_index, now_ms).map(Some)
    }

    /// As [`Book::project`], for a lineage that the book has.
    pub(crate) fn project_row(
        &self,
        row_index: u32,
        now_ms: u64,
    ) -> Result<(Lineage, u128), MissingEpochBounds> {
        let mut copy = self.lineages.get(row_index).clone();
        let mut sink = LineageOutput::default();
        copy.replay(
            now_ms,
            self.held_on_earlier_accounts(row_index, &copy),
            &self.header,
            &self.generations,
            &self.calendars,
            &mut sink,
        )?;
        let held_before =
            sink.held_in_running_epoch(&copy).plus(self.held_on_earlier_accounts(row_index, &copy));
        Ok((copy, held_before))
    }

    /// How many rows of each kind the book holds.
    pub fn counts(&self) -> Counts {
        let tally = &self.derived.tally;
        Counts {
            reserved: tally.reserved,
            started: tally.started,
            usage_unknown: tally.unknown,
            remembered: tally.ended,
            tombstones: self.tombstones.len() as u64,
            accounts: self.lineages.len().plus(self.closed.len()) as u64,
            lineages: self.lineages.len() as u64,
            indebted: tally.indebted,
            frozen: self.freezes.len() as u64,
            disputes: self.disputes.len() as u64,
            oldest_unknown_ms: self.derived.unknown.first().map(|(since_ms, _)| *since_ms),
        }
    }
}

impl LineageOutput {
    /// What open reservations hold on those accounts of the running epoch that have just been closed.
    fn held_in_running_epoch(&self, lineage: &Lineage) -> u128 {
        let closed = self.closed.iter().filter(|(account, _)| lineage.is_in_running_epoch(account.number));
        closed.map(|(account, _)| account.columns.reserved).exact_sum()
    }
}
