//! Checks that the rows of a usage record add up to the balances in a book.
//!
//! Each leg has the balance of its account after the row. So the first row of an account gives its opening sum, each further row must
//! continue the balance, and the last one must end at the account or at its statement. The opening sum must be 0 if the epoch began
//! after the first row that is read.

use std::collections::HashMap;

use holdfast_ledger::BookSnapshot;
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::record::Lane;
use holdfast_ledger::usage::Booked;

use super::read_statement;
use crate::field::FieldError;
use crate::json::instant;
use crate::v1::{self, UsageKind};

/// Most problems that a check describes. It counts all of them.
const PROBLEMS_MAX: usize = 100;

/// What tells an account from all others.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Account {
    subject: v1::LimitSubject,
    is_shadow: bool,
    epoch_start_ms: u64,
    generation: u64,
}

fn account_key(lineage: &LineageId, epoch_start_ms: Option<u64>, generation: u64) -> Account {
    Account {
        subject: lineage.into(),
        is_shadow: lineage.lane == Lane::Shadow,
        epoch_start_ms: epoch_start_ms.unwrap_or(0),
        generation,
    }
}

/// A check while its rows are read.
#[derive(Clone, Default)]
pub struct BalanceCheck {
    /// What the rows so far say of each account that is not archived.
    accounts: HashMap<Account, Booked>,
    /// The check sees all rows of the epochs that began at this time or later, ms. `None` until a row is read, at the
    /// start and after each gap.
    whole_from_ms: Option<u64>,
    /// The time and the revision of the row before.
    before: (u64, u64),
    result: v1::UsageCheck,
}

impl BalanceCheck {
    /// Checks the next row, which must have its legs.
    pub fn check_row(&mut self, mut row: v1::UsageRow) -> Result<(), FieldError> {
        let number = row.number;
        // Before the first plan, nothing can have been used.
        let is_first_ever = row.kind() == UsageKind::Beginning && row.generation == 0;
        self.whole_from_ms.get_or_insert(if is_first_ever { 0 } else { row.at_ms + 1 });
        let (at_ms, revision) = std::mem::replace(&mut self.before, (row.at_ms, row.revision));
        if row.at_ms < at_ms || row.revision < revision {
            self.report_problem(format!(
                "row {number} has an earlier time or revision than the row before it"
            ));
        }
        for leg in std::mem::take(&mut row.legs) {
            self.check_leg(&row, leg);
        }
        if let Some(statement) = &row.statement {
            let statement = read_statement(statement, row.at_ms)?;
            let account = account_key(&statement.lineage, statement.epoch_start_ms, statement.generation);
            self.compare(account, statement.columns.booked(), &format!("its statement in row {number}"));
        }
        Ok(())
    }

    /// Notes that rows are missing. The later ones give new opening sums.
    pub fn skip_rows(&mut self) {
        self.accounts.clear();
        self.whole_from_ms = None;
    }

    /// Compares the accounts of the book. The result has only the fields about accounts and problems.
    pub fn finish(mut self, book: &BookSnapshot) -> v1::UsageCheck {
        book.each_total(|lineage, account, booked| {
            self.compare(
                account_key(&lineage.key, account.epoch_start_ms, account.generation),
                booked,
                "the book",
            );
        });
        let mut unmatched: Vec<String> = self.accounts.keys().map(describe_account).collect();
        unmatched.sort_unstable();
        for account in unmatched {
            self.report_problem(format!("{account} has rows, but neither an account nor a statement"));
        }
        self.result
    }

    /// Whether the account's epoch began late enough that the check sees all of its rows.
    fn is_whole(&self, account: &Account) -> bool {
        self.whole_from_ms.is_some_and(|from_ms| account.epoch_start_ms >= from_ms)
    }

    fn check_leg(&mut self, row: &v1::UsageRow, mut leg: v1::UsageLeg) {
        let account = Account {
            subject: leg.subject.take().unwrap_or_default(),
            is_shadow: row.shadow,
            epoch_start_ms: leg.epoch_start_ms,
            generation: leg.generation,
        };
        let in_leg_unit = |amounts: &Option<v1::Amounts>| {
            amounts
                .iter()
                .flat_map(|all| &all.amounts)
                .find(|entry| entry.unit == leg.unit)
                .map_or(0, |entry| entry.amount)
        };

        // A leg on a tenant's account must have the same amounts as its row. This does not hold for a shard's row,
        // which leaves out the requests that have rows of their own, or for an amount that was capped at `u64::MAX`.
        let subject = &account.subject;
        let should_match_row =
            subject.tenant.is_some() && subject.user.is_none() && row.kind() != UsageKind::Shard;
        // No account gets back more than it has used. A reversal, or a correction from before rules version 17, does not say how
        // much less that is.
        let is_capped = row.kind() == UsageKind::Correction
            && leg.withheld.is_none()
            && leg.used == 0
            && leg.returned < in_leg_unit(&row.returned);
        let row_used = in_leg_unit(&row.used);
        let row_returned = in_leg_unit(&row.returned);
        let amounts_differ =
            (row_used, row_returned) != (leg.used, leg.returned.saturating_add(leg.withheld()));
        let is_saturated = row_used.max(row_returned) == u64::MAX;
        if should_match_row && amounts_differ && !is_capped && !is_saturated {
            self.report_problem(format!(
                "row {} has another amount than it books on {}",
                row.number,
                describe_account(&account)
            ));
        }

        // The balance before this row. It must equal the balance after the account's previous row.
        let opening = leg.balance.wrapping_sub(leg.used).wrapping_add(leg.returned);
        let previous =
            self.accounts.get(&account).copied().or_else(|| self.is_whole(&account).then(Booked::default));
        if let Some(Booked { balance, .. }) = previous.filter(|previous| previous.balance != opening) {
            self.report_problem(format!(
                "row {} finds {opening} on {}, but the rows before it add up to {balance}",
                row.number,
                describe_account(&account)
            ));
        }
        let by_shards =
            previous.unwrap_or_default().by_shards + i128::from(leg.to_shard) - i128::from(leg.from_shard);
        self.accounts.insert(account, Booked { balance: leg.balance, by_shards });
    }

    /// Checks that an account's rows add up to `booked`, and forgets the account. `source` says where `booked` comes
    /// from, for the message.
    fn compare(&mut self, account: Account, booked: Booked, source: &str) {
        let is_whole = self.is_whole(&account);
        let rows = self.accounts.remove(&account);
        if rows.is_none() && (!is_whole || booked == Booked::default()) {
            return;
        }
        self.result.accounts += 1;
        self.result.opened += u64::from(!is_whole);
        // Without the account's earlier rows, the usage of shards is unknown. Then compare only the balance.
        let rows = rows
            .map(|rows| if is_whole { rows } else { Booked { by_shards: booked.by_shards, ..rows } })
            .unwrap_or_default();
        if rows != booked {
            let [rows, booked] = [rows, booked].map(|sum| i128::from(sum.balance) + sum.by_shards);
            self.report_problem(format!(
                "the rows of {} add up to {rows}, but {source} has {booked}",
                describe_account(&account)
            ));
        }
    }

    fn report_problem(&mut self, problem: String) {
        self.result.problems_found += 1;
        if self.result.problems.len() < PROBLEMS_MAX {
            self.result.problems.push(problem);
        }
    }
}

fn describe_account(Account { subject, is_shadow, epoch_start_ms, generation }: &Account) -> String {
    let lineage =
        LineageId::try_from(subject).map_or_else(|_| subject.limit.clone(), |lineage| lineage.to_string());
    format!(
        "{lineage}{} (epoch {}, generation {generation})",
        if *is_shadow { " lane=shadow" } else { "" },
        instant(*epoch_start_ms)
    )
}
