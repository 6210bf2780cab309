//! Simulates operators who refund bookings. The command is built from rows of the usage record, by the same code that a
//! real leader uses.

use holdfast_ledger::usage::reversal::Reverse;
use holdfast_ledger::usage::{Content, Row, RowLeg};
use holdfast_ledger::{AdjustmentId, Amounts, Book, Command, ReservationId, Unit};
use holdfast_proto::usage::{RowContext, put_row, read_row, reversal_of};
use holdfast_proto::v1;

use super::World;
use crate::found::{Found, Kind};

/// How long a booking can be taken back, ms. Some worlds last longer.
const WINDOW_MS: u64 = 120_000;

/// A row of the usage record: (reservation id, time in ms, the row, its amounts on each account, its reversal).
type StoredRow = (ReservationId, u64, Row, Vec<RowLeg>, Option<Reverse>);

/// The rows with an id.
#[derive(Default)]
pub struct BookingRows(Vec<StoredRow>);

impl BookingRows {
    /// Adds the rows of the last entry.
    pub fn take(&mut self, book: &Book) {
        for row in &book.rows().rows {
            let id = match &row.content {
                Content::Ended(receipt) => Some(receipt.id),
                Content::Booking(booking) => booking.id,
                _ => None,
            };
            let legs = &book.rows().legs[row.legs.clone()];
            self.0.extend(id.map(|id| {
                (
                    id,
                    book.clock_ms(),
                    Row { legs: 0..legs.len(), ..row.clone() },
                    legs.to_vec(),
                    book.rows().reversal(row).cloned(),
                )
            }));
        }
    }

    fn find_rows(&self, id: ReservationId) -> impl Iterator<Item = v1::UsageRow> {
        self.0.iter().filter(move |(of, ..)| *of == id).filter_map(|(_, at_ms, row, legs, reversal)| {
            let mut bytes = Vec::new();
            put_row(
                &mut bytes,
                row,
                reversal.as_ref(),
                holdfast_ledger::rules::RULES_VERSION_MAX,
                &RowContext { record: 1, at_ms: *at_ms, currency: None, legs },
            );
            read_row(&bytes, row.number, true).ok()
        })
    }
}

impl World<'_> {
    /// Refunds `preferred`, or else a random settled booking. Sends one to three commands. Their ids may be equal, so
    /// some are repeats and others compete.
    pub fn reverse(&mut self, preferred: Option<ReservationId>) {
        let settled: Vec<_> = self.cluster.tally.settled_ids().collect();
        if settled.is_empty() {
            return;
        }
        let Some(member) = self.cluster.foremost() else { return };
        let id = preferred.unwrap_or_else(|| settled[self.choices.index(settled.len())]);
        if self.cluster.tally.stands_as_held(id) {
            // The late settlement of its gateway is refused.
            self.shared.push(id);
        }
        let rows = Vec::from_iter(self.cluster.rows.find_rows(id));
        let open_ends = self.cluster.members[member].book.open_ends(id);
        for _ in 0..=self.choices.below(3) {
            let tokens = [None, None, Some(1), Some(100), Some(400)][self.choices.index(5)];
            let request = v1::ReverseRequest {
                id: AdjustmentId(self.choices.below(3).into()).to_string(),
                booking: id.to_string(),
                amounts: tokens.map(|tokens| Amounts::NONE.with(Unit::Tokens, tokens).into()),
                actor: "operator".to_owned(),
                reason: "for a test".to_owned(),
            };
            match reversal_of(&request, &rows, WINDOW_MS, open_ends) {
                Ok(Some(reverse)) => self.propose_own(Command::Reverse(Box::new(reverse))),
                other => self
                    .cluster
                    .found
                    .push(Found::new(Kind::Lifecycle, format!("the rows of {id} give {other:?}"))),
            }
        }
    }
}
