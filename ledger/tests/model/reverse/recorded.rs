//! The bookings in the rows of a run, as a leader reads them for a reversal.

use std::collections::BTreeMap;

use holdfast_ledger::usage::reversal::Recorded;
use holdfast_ledger::{Book, ReservationId};
use holdfast_proto::usage::{RowContext, put_row, read_row, reversal_of};
use holdfast_proto::v1;

#[derive(Default)]
pub struct Bookings(BTreeMap<ReservationId, Vec<v1::UsageRow>>);

impl Bookings {
    /// Adds the rows of the last entry.
    pub fn take(&mut self, book: &Book) {
        for row in read_rows(book) {
            if let Ok(id) = row.id.parse() {
                self.0.entry(id).or_default().push(row);
            }
        }
    }

    /// A booking that can be taken back for `window_ms`.
    pub fn read(&self, book: &Book, id: ReservationId, window_ms: u64) -> Option<Recorded> {
        let request = v1::ReverseRequest {
            id: id.to_string(),
            actor: "ops".into(),
            reason: "why".into(),
            ..Default::default()
        };
        Some(reversal_of(&request, self.0.get(&id)?, window_ms, book.open_ends(id)).unwrap()?.booking)
    }
}

/// The rows of the last entry, as a node stores and reads them.
pub fn read_rows(book: &Book) -> impl Iterator<Item = v1::UsageRow> {
    let context = RowContext { record: 1, at_ms: book.clock_ms(), currency: None, legs: &book.rows().legs };
    book.rows().rows.iter().map(move |row| {
        let mut bytes = Vec::new();
        put_row(&mut bytes, row, book.rows().reversal(row), book.rules_version(), &context);
        read_row(&bytes, row.number, true).unwrap()
    })
}
