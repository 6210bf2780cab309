//! The rows of a run, as a host keeps them. After every entry they must add up to each total of the book.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_ledger::Book;
use holdfast_ledger::event::Statement;
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::usage::{Booked, Booking, Content};
use holdfast_proto::usage::BalanceCheck;

use crate::reverse::recorded::read_rows;

#[derive(Default)]
pub struct UsageRecord {
    last: u64,
    /// By lineage, start of the epoch and generation.
    accounts: BTreeMap<(Arc<LineageId>, u64, u64), Booked>,
    pub statements: Vec<Arc<Statement>>,
    /// With their times.
    pub bookings: Vec<(u64, Booking)>,
    /// The check of `holdfast usage verify`.
    verify: BalanceCheck,
}

impl UsageRecord {
    /// Takes the rows of the last entry.
    pub fn take(&mut self, book: &mut Book) -> Result<(), String> {
        for row in &book.rows().rows {
            self.last += 1;
            if row.number != self.last {
                return Err(format!("row {} comes in place of row {}", row.number, self.last));
            }
            for leg in &book.rows().legs[row.legs.clone()] {
                let sum = self
                    .accounts
                    .entry((leg.lineage.clone(), leg.epoch_start_ms, leg.generation))
                    .or_default();
                sum.balance = sum.balance.wrapping_add(leg.change as u64);
                sum.by_shards += i128::from(leg.to_shard) - i128::from(leg.from_shard);
                if sum.balance != leg.balance {
                    return Err(format!("the rows add up to {sum:?} at {leg:#?} of {row:#?}"));
                }
            }
            match &row.content {
                Content::Statement(of) => {
                    let sum = self.accounts.remove(&(
                        of.lineage.clone(),
                        of.epoch_start_ms.unwrap(),
                        of.generation,
                    ));
                    if sum.unwrap_or_default() != of.columns.booked() {
                        return Err(format!("the rows add up to {sum:?} at {of:#?}"));
                    }
                    self.statements.push(of.clone());
                }
                Content::Booking(booking) => self.bookings.push((book.clock_ms(), (**booking).clone())),
                _ => {}
            }
        }
        read_rows(book).try_for_each(|row| self.verify.check_row(row)).map_err(|error| error.to_string())?;
        let snapshot = book.snapshot();
        if let Some(problem) = self.verify.clone().finish(&snapshot).problems.pop() {
            return Err(format!("`usage verify` says: {problem}"));
        }
        let mut accounts = BTreeMap::new();
        snapshot.each_total(|lineage, account, booked| {
            if booked != Booked::default() {
                accounts.insert(
                    (lineage.key.clone(), account.epoch_start_ms.unwrap_or(0), account.generation),
                    booked,
                );
            }
        });
        let of_rows = self.accounts.iter().filter(|(_, sum)| **sum != Booked::default());
        if of_rows.eq(&accounts) && book.last_row() == self.last {
            Ok(())
        } else {
            Err(format!("the rows add up to {:#?}\nand the book has {accounts:#?}", self.accounts))
        }
    }
}
