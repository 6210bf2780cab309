//! Checks that the rows of a node's usage record add up to the balances in its book.
//!
//! The check also hashes ranges of rows into digests, so that the members' copies can be compared.
//!
//! Each leg has the balance of its account after the row. So the first row of an account gives its opening sum, each further row must
//! continue the balance, and the last one must end at the account or at its statement. The opening sum must be 0 if the epoch began
//! after the first row that is read.

use std::collections::HashMap;

use holdfast_ledger::BookSnapshot;
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::record::Lane;
use holdfast_ledger::usage::Booked;
use holdfast_proto::json::instant;
use holdfast_proto::usage::{is_reversal, read_row, read_statement};
use holdfast_proto::v1::{self, UsageKind};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Reader, RowsError, Scan};
use crate::limits::{USAGE_DIGESTS_MAX, USAGE_GAPS_MAX, USAGE_PROBLEMS_MAX};
use crate::storage::usage::Numbers;

/// What tells an account from all others.
#[derive(PartialEq, Eq, Hash)]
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
pub struct Verifier {
    book: BookSnapshot,
    scan: Scan,
    /// What the rows so far say of each account that is not archived.
    accounts: HashMap<Account, Booked>,
    /// The check sees all rows of the epochs that began at this time or later, ms. `None` until a row is read, at the
    /// start and after each gap.
    whole_from_ms: Option<u64>,
    /// The time and the revision of the row before.
    before: (u64, u64),
    /// The rows that digests are made of.
    compared: Numbers,
    /// The digest of the range that is being read; `None`: it lacks a row.
    digest: Option<u64>,
    /// The rows that were missing.
    skipped: Vec<Numbers>,
    check: v1::UsageCheck,
}

impl Verifier {
    /// A check of the rows from `first` up to the last one of the book.
    pub fn new(book: BookSnapshot, first: u64, compared: Numbers) -> Verifier {
        let numbers = first..book.header().last_row + 1;
        let check = v1::UsageCheck { rows: numbers.end.saturating_sub(first), ..Default::default() };
        let (accounts, whole_from_ms, before, digest, skipped) = Default::default();
        Verifier {
            book,
            scan: Scan::of(numbers, Vec::new()),
            accounts,
            whole_from_ms,
            before,
            compared,
            digest,
            skipped,
            check,
        }
    }

    /// How many rows are read, and how many there are.
    pub fn progress(&self) -> v1::UsageCheck {
        let rows = self.check.rows;
        let left = self.scan.numbers.end.saturating_sub(self.scan.numbers.start);
        v1::UsageCheck { rows_done: rows - left, rows, ..Default::default() }
    }

    /// Reads the next rows. Returns false after the last one.
    pub fn step(&mut self, reader: &mut Reader<'_>) -> Result<bool, RowsError> {
        let mut scan = Scan::of(self.scan.numbers.clone(), Vec::new());
        let next = match reader.step(&mut scan, |number, bytes| self.check_row(number, bytes).map(|()| true))
        {
            Ok(_) => scan.numbers.start,
            Err(RowsError::Gone(first_kept)) => self.begin_again(first_kept),
            Err(RowsError::Lacks(missing)) => {
                self.skipped.extend((self.skipped.len() < USAGE_GAPS_MAX).then(|| missing.clone()));
                self.begin_again(missing.end)
            }
            Err(error) => return Err(error),
        };
        self.scan.numbers.start = next;
        Ok(!self.scan.numbers.is_empty())
    }

    /// Goes on at a later row, with new opening sums.
    fn begin_again(&mut self, next: u64) -> u64 {
        self.accounts.clear();
        self.whole_from_ms = None;
        self.digest = None;
        next
    }

    fn check_row(&mut self, number: u64, bytes: &[u8]) -> Result<(), RowsError> {
        let mut row = read_row(bytes, number, true)?;
        // Before the first plan, nothing can have been used.
        let is_first_ever = row.kind() == UsageKind::Beginning && row.generation == 0;
        self.whole_from_ms.get_or_insert(if is_first_ever { 0 } else { row.at_ms + 1 });
        let (at_ms, revision) = std::mem::replace(&mut self.before, (row.at_ms, row.revision));
        if row.at_ms < at_ms || row.revision < revision {
            self.report_problem(format!(
                "row {number} has an earlier time or revision than the row before it"
            ));
        }
        // The text of an event may change from release to release.
        self.add_to_digest(number, row.event.as_ref().map_or(bytes, |event| event.kind.as_bytes()));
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

    fn add_to_digest(&mut self, number: u64, bytes: &[u8]) {
        let Numbers { start, end } = self.compared.clone();
        if !self.compared.contains(&number) {
            return;
        }
        // Split `compared` into at most `USAGE_DIGESTS_MAX` ranges. Within a range, the hash of each row is the seed
        // for the next row.
        let rows_per_digest = (end - start).div_ceil(USAGE_DIGESTS_MAX);
        let index_in_range = (number - start) % rows_per_digest;
        self.digest = if index_in_range == 0 { Some(0) } else { self.digest }
            .map(|digest| xxh3_64_with_seed(bytes, digest));
        if let Some(digest) = self.digest
            && (index_in_range + 1 == rows_per_digest || number + 1 == end)
        {
            self.check.digests.push(v1::RowsDigest {
                rows: Some(v1::RowRange { first: number - index_in_range, last: number }),
                digest,
            });
        }
    }

    /// Whether the account's epoch began late enough that the check sees all of its rows.
    fn is_whole(&self, account: &Account) -> bool {
        self.whole_from_ms.is_some_and(|from_ms| account.epoch_start_ms >= from_ms)
    }

    fn check_leg(&mut self, row: &v1::UsageRow, leg: v1::UsageLeg) {
        let account = Account {
            subject: leg.subject.unwrap_or_default(),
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
        // A reversal takes no more from an account than it has used.
        let is_capped_reversal =
            is_reversal(row) && leg.used == 0 && leg.returned < in_leg_unit(&row.returned);
        let row_used = in_leg_unit(&row.used);
        let row_returned = in_leg_unit(&row.returned);
        let amounts_differ = (row_used, row_returned) != (leg.used, leg.returned);
        let is_saturated = row_used.max(row_returned) == u64::MAX;
        if should_match_row && amounts_differ && !is_capped_reversal && !is_saturated {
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
        self.check.accounts += 1;
        self.check.opened += u64::from(!is_whole);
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
        self.check.problems_found += 1;
        if self.check.problems.len() < USAGE_PROBLEMS_MAX {
            self.check.problems.push(problem);
        }
    }

    /// Compares the accounts of the book. Returns a check without a status, and the rows that were missing.
    pub fn finish(mut self) -> (v1::UsageCheck, Vec<Numbers>) {
        self.book.clone().each_total(|lineage, account, booked| {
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
        (v1::UsageCheck { rows_done: self.check.rows, done: true, ..self.check }, self.skipped)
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
