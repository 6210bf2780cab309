//! Checks the accounts that a command has changed. This runs after every command, in every build, and a violation stops
//! the node.
//!
//! The book saves the columns before a command touches an account, and compares them afterwards. `book/mod.rs` explains
//! the account equation.

mod audit;
mod carried;

use std::collections::BTreeSet;

use crate::book::Book;
use crate::book::accounts::lineage::operated::Bucket;
use crate::exact::Exact;
use crate::query::{ViolatedRule, Violation};
use crate::record::{Columns, Lineage};

/// Up to this many touched lineages, a linear search is faster than a set. Only timer work touches more.
const LINEAR_SEARCH_MAX: usize = 32;

/// Accounts that the running command touched, as they were before it.
#[derive(Debug, Default)]
pub(crate) struct TouchedAccounts {
    lineages: Vec<TouchedLineage>,
    /// The row indexes in `lineages`, if there are more than [`LINEAR_SEARCH_MAX`].
    row_indexes: BTreeSet<u32>,
    /// Closed accounts, each with its row index.
    closed: Vec<(u32, SavedColumns)>,
}

/// The state of a lineage before the running command.
#[derive(Debug)]
struct TouchedLineage {
    row_index: u32,
    /// The number of its current account.
    number: u32,
    was_indebted: bool,
    could_wake: bool,
    /// The columns of its current account.
    before: SavedColumns,
}

/// [`Columns::usual`] in 64 bits, if all other columns are 0.
type CompactColumns = [u64; 6];

/// The columns of an account before a command. The compact form is faster to copy and to compare.
#[derive(Debug)]
enum SavedColumns {
    Compact(CompactColumns),
    Full(Box<Columns>),
}

impl SavedColumns {
    const NEW_ACCOUNT: SavedColumns = SavedColumns::Compact([0; 6]);

    #[inline]
    fn new(columns: &Columns) -> SavedColumns {
        to_compact(columns).map_or_else(|| SavedColumns::Full(Box::new(*columns)), SavedColumns::Compact)
    }

    fn reserved(&self) -> u128 {
        match self {
            SavedColumns::Compact([_, _, _, reserved, _, _]) => u128::from(*reserved),
            SavedColumns::Full(columns) => columns.reserved,
        }
    }

    fn spent(&self) -> u128 {
        match self {
            SavedColumns::Compact([_, _, _, _, spent, _]) => u128::from(*spent),
            SavedColumns::Full(columns) => columns.spent,
        }
    }

    fn columns(&self) -> Columns {
        match self {
            SavedColumns::Compact(compact) => {
                let [refilled, granted, available, reserved, spent, forfeited] = compact.map(u128::from);
                Columns { refilled, granted, available, reserved, spent, forfeited, ..Columns::default() }
            }
            SavedColumns::Full(columns) => **columns,
        }
    }
}

/// Returns `None` if a rare column is in use, or if a value is too large.
#[inline]
fn to_compact(columns: &Columns) -> Option<CompactColumns> {
    let bitwise_or = |columns: &[u128]| columns.iter().fold(0, |any, column| any | column);
    // The sum of four numbers below 2^62 fits into 64 bits.
    let is_compact = bitwise_or(&columns.rare())
        | bitwise_or(&columns.dispute_columns())
        | bitwise_or(&columns.usual()) >> 62
        == 0;
    is_compact.then(|| columns.usual().map(|column| column as u64))
}

impl TouchedAccounts {
    fn contains(&self, row_index: u32) -> bool {
        if self.row_indexes.is_empty() {
            self.lineages.iter().any(|saved| saved.row_index == row_index)
        } else {
            self.row_indexes.contains(&row_index)
        }
    }

    fn push(&mut self, lineage: TouchedLineage) {
        let row_index = lineage.row_index;
        self.lineages.push(lineage);
        if !self.row_indexes.is_empty() {
            self.row_indexes.insert(row_index);
        } else if self.lineages.len() > LINEAR_SEARCH_MAX {
            self.row_indexes.extend(self.lineages.iter().map(|saved| saved.row_index));
        }
    }

    fn clear(&mut self) {
        self.lineages.clear();
        if !self.row_indexes.is_empty() {
            self.row_indexes.clear();
        }
        self.closed.clear();
    }
}

impl Book {
    /// Records a lineage that a command is about to touch, and returns it.
    #[inline]
    pub(crate) fn note_lineage(&mut self, row_index: u32) -> &Lineage {
        let touched = &mut self.entry.touched;
        let row = self.lineages.get(row_index);
        if !touched.contains(row_index) {
            let number = row.current.number;
            let was_indebted = row.debt > 0;
            let could_wake = row.may_wake();
            let before = SavedColumns::new(&row.current.columns);
            touched.push(TouchedLineage { row_index, number, was_indebted, could_wake, before });
        }
        row
    }

    /// Records a lineage that a command opened.
    pub(crate) fn note_opened(&mut self, row_index: u32) {
        let number = self.lineages.get(row_index).current.number;
        let before = SavedColumns::NEW_ACCOUNT;
        self.entry.touched.push(TouchedLineage {
            row_index,
            number,
            was_indebted: false,
            could_wake: false,
            before,
        });
    }

    pub(crate) fn note_closed(&mut self, row_index: u32) {
        let before = SavedColumns::new(&self.closed.get(row_index).account.columns);
        self.entry.touched.closed.push((row_index, before));
    }

    /// Finishes a command or a piece of timer work: checks the accounts that it touched, and does what follows from their changes.
    ///
    /// # Panics
    /// If an account violates the account equation, because the node must not continue with a wrong book.
    pub(crate) fn finish_touched(&mut self) {
        if !self.entry.touched.lineages.is_empty() || !self.entry.touched.closed.is_empty() {
            let mut touched = std::mem::take(&mut self.entry.touched);
            for saved in &touched.lineages {
                self.finish_lineage(saved);
            }
            for (row_index, before) in &touched.closed {
                self.finish_closed(*row_index, before);
            }
            touched.clear();
            self.entry.touched = touched;
        }
        let tally = &self.derived.tally;
        assert!(
            tally.held_on_accounts.iter().zip(&tally.held_by_legs).all(|(accounts, legs)| accounts == legs),
            "C4: accounts hold {:?}, open reservations {:?} (requests, tokens, slots, micros)",
            tally.held_on_accounts,
            tally.held_by_legs
        );
    }

    /// Checks a lineage's current account. Then emits events for crossed thresholds, records the plan generation of new
    /// debt, and schedules the lineage's next timer.
    #[inline]
    fn finish_lineage(&mut self, saved: &TouchedLineage) {
        let tally = &mut self.derived.tally;
        let Some(row) = self.lineages.find(saved.row_index) else {
            tally.indebted.decrease(u64::from(saved.was_indebted));
            return self.schedule_wake(saved.row_index);
        };
        let new_account = SavedColumns::NEW_ACCOUNT;
        let before = if row.current.number == saved.number { &saved.before } else { &new_account };
        let location = || format!("{} account {}", row.key, row.current.number);
        assert_columns(before, &row.current.columns, &location);
        if let Some(violation) = check_terms(row) {
            panic!("{violation}");
        }
        tally.indebted.increase(u64::from(row.debt > 0));
        tally.indebted.decrease(u64::from(saved.was_indebted));
        let held = &mut tally.held_on_accounts[row.unit as usize];
        *held = (*held).plus(row.current.columns.reserved).minus(before.reserved());
        let may_wake = saved.could_wake || row.may_wake();
        let is_debt_generation_right = (row.debt > 0) == (row.debt_generation > 0);
        if row.ladder.is_some() {
            let has_spent = row.current.columns.spent > before.spent();
            self.announce_crossings(saved.row_index, has_spent);
        }
        if !is_debt_generation_right {
            self.update_debt_generation(saved.row_index);
        }
        if may_wake {
            self.schedule_wake(saved.row_index);
        }
    }

    fn finish_closed(&mut self, row_index: u32, before: &SavedColumns) {
        let Some(row) = self.closed.find(row_index) else { return };
        let lineage = self.lineages.get(row.lineage);
        let location = || format!("{} closed account {}", lineage.key, row.account.number);
        assert_columns(before, &row.account.columns, &location);
        let held = &mut self.derived.tally.held_on_accounts[lineage.unit as usize];
        *held = (*held).plus(row.account.columns.reserved).minus(before.reserved());
    }
}

/// Panics if the account equation (C1) is violated, or if a column has shrunk that may only grow (C3).
#[inline]
fn assert_columns(before: &SavedColumns, after: &Columns, location: &dyn Fn() -> String) {
    if !passes_fast_check(before, after)
        && let Some(violation) = check_columns_in_full(before, after, location)
    {
        panic!("{violation}");
    }
}

/// A function of its own, so that the fast check does not have to load every column.
#[cold]
#[inline(never)]
fn check_columns_in_full(
    before: &SavedColumns,
    after: &Columns,
    location: &dyn Fn() -> String,
) -> Option<Violation> {
    check_growth(&before.columns(), after, location).or_else(|| check_equation(after, location))
}

/// Fast check of C1 and C3. True: both hold. False: the full check has to decide.
#[inline]
fn passes_fast_check(before: &SavedColumns, after: &Columns) -> bool {
    let (SavedColumns::Compact(before), Some(after)) = (before, to_compact(after)) else { return false };
    let [refilled, granted, available, reserved, spent, forfeited] = after;
    let [refilled_before, granted_before, _, _, spent_before, forfeited_before] = *before;
    (refilled >= refilled_before)
        & (granted >= granted_before)
        & (spent >= spent_before)
        & (forfeited >= forfeited_before)
        & (refilled.plus(granted) == available.plus(reserved).plus(spent).plus(forfeited))
}

impl Book {
    /// Updates the generation that a lineage's debt belongs to. Repaid debt has no generation. Debt that no settlement caused
    /// gets the active generation.
    fn update_debt_generation(&mut self, row_index: u32) {
        let generation = self.header.generation;
        let row = self.lineages.get_mut(row_index);
        row.debt_generation = if row.debt > 0 { generation } else { 0 };
    }
}

/// C1: the sources of an account equal its uses.
pub(crate) fn check_equation(columns: &Columns, location: &dyn Fn() -> String) -> Option<Violation> {
    let sources = columns.sources();
    let uses = columns.uses();
    (sources != uses).then(|| Violation {
        rule: ViolatedRule::C1,
        place: location(),
        detail: format!("{sources} came in, but {uses} are accounted for: {}", format_columns(columns)),
    })
}

/// C3: every column but `available` and `reserved` only grows.
fn check_growth(before: &Columns, after: &Columns, location: &dyn Fn() -> String) -> Option<Violation> {
    // Without branches, which is faster: all comparisons are nearly always true.
    let none_shrank = (after.opening >= before.opening)
        & (after.refilled >= before.refilled)
        & (after.granted >= before.granted)
        & (after.corrected >= before.corrected)
        & (after.shards_back >= before.shards_back)
        & (after.moved_in >= before.moved_in)
        & (after.rule_raise >= before.rule_raise)
        & (after.forgiven >= before.forgiven)
        & (after.overdraft_issued >= before.overdraft_issued)
        & (after.spent >= before.spent)
        & (after.to_shards >= before.to_shards)
        & (after.carried_forward >= before.carried_forward)
        & (after.forfeited >= before.forfeited)
        & (after.overdraft_repaid >= before.overdraft_repaid)
        & (after.disputed >= before.disputed)
        & (after.confirmed >= before.confirmed)
        & (after.voided >= before.voided);
    if none_shrank { None } else { find_shrunk_column(before, after, location) }
}

fn find_shrunk_column(before: &Columns, after: &Columns, location: &dyn Fn() -> String) -> Option<Violation> {
    let before = before.list_with_names().into_iter().zip(after.list_with_names());
    let mut pairs = before.filter(|((name, _), _)| !matches!(*name, "available" | "reserved"));
    let ((name, before), (_, after)) = pairs.find(|((_, before), (_, after))| after < before)?;
    Some(Violation {
        rule: ViolatedRule::C3,
        place: location(),
        detail: format!("{name} shrank from {before} to {after}"),
    })
}

/// C1, C6, C7 and the cap of C8 on a lineage's current account.
pub(crate) fn check_lineage(row: &Lineage) -> Option<Violation> {
    let location = || format!("{} account {}", row.key, row.current.number);
    check_equation(&row.current.columns, &location).or_else(|| check_terms(row))
}

/// Checks `available`: it is 0 while there is debt (C6), follows from allowance and usage (C7), and is at most a
/// bucket's burst (C8).
#[inline]
fn check_terms(row: &Lineage) -> Option<Violation> {
    let available = row.current.columns.available;
    let location = || format!("{} account {}", row.key, row.current.number);
    let violation = |rule, detail| Some(Violation { rule, place: location(), detail });
    if row.debt > 0 && available > 0 {
        let detail = format!("debt {} and available {available}", row.debt);
        return violation(ViolatedRule::C6, detail);
    }
    match row.bucket() {
        Some(Bucket { burst, .. }) if available > u128::from(burst) => {
            violation(ViolatedRule::C8, format!("available {available} is over the burst {burst}"))
        }
        Some(_) => None,
        None => match row.expected_available().unwrap_or(0) {
            target if target == available => None,
            target => {
                let used = row.used();
                let debt = row.epoch_debt();
                let allowance = row.allowance();
                let detail = format!(
                    "available {available}, but allowance {allowance:?}, used {used}, epoch debt {debt} give {target}"
                );
                violation(ViolatedRule::C7, detail)
            }
        },
    }
}

pub(crate) fn format_columns(columns: &Columns) -> String {
    let parts = columns.list_with_names().into_iter().filter(|(_, amount)| *amount > 0);
    parts.map(|(name, amount)| format!("{name} {amount}")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fast check accepts nothing that the full check rejects, and accepts usual changes.
    #[test]
    fn the_fast_check_of_columns_agrees_with_the_full_one() {
        let held = Columns { refilled: 60, granted: 40, available: 70, reserved: 30, ..Columns::default() };
        let set: [fn(&mut Columns) -> &mut u128; 19] = [
            |columns| &mut columns.opening,
            |columns| &mut columns.refilled,
            |columns| &mut columns.granted,
            |columns| &mut columns.corrected,
            |columns| &mut columns.shards_back,
            |columns| &mut columns.moved_in,
            |columns| &mut columns.rule_raise,
            |columns| &mut columns.forgiven,
            |columns| &mut columns.overdraft_issued,
            |columns| &mut columns.available,
            |columns| &mut columns.reserved,
            |columns| &mut columns.spent,
            |columns| &mut columns.to_shards,
            |columns| &mut columns.carried_forward,
            |columns| &mut columns.forfeited,
            |columns| &mut columns.overdraft_repaid,
            |columns| &mut columns.disputed,
            |columns| &mut columns.confirmed,
            |columns| &mut columns.voided,
        ];
        let amounts = [0, 1, 29, 31, 1 << 61, 1 << 62, 1 << 63, 1 << 64, (1 << 64) + 30, 1 << 100];
        let location = String::new;
        let passes_full = |before: &SavedColumns, after: &Columns| {
            check_columns_in_full(before, after, &location).is_none()
        };
        let mut compact = 0;
        for (first, second) in (0..19).flat_map(|first| (0..19).map(move |second| (first, second))) {
            for (one, other) in amounts.iter().flat_map(|one| amounts.iter().map(move |other| (*one, *other)))
            {
                let mut changed = held;
                *set[first](&mut changed) += one;
                let shrunk = changed;
                *set[second](&mut changed) += other;
                for (before, after) in
                    [(held, changed), (changed, held), (shrunk, changed), (changed, shrunk)]
                {
                    let saved = SavedColumns::new(&before);
                    assert_eq!((saved.columns(), saved.reserved()), (before, before.reserved));
                    let passes_fast = passes_fast_check(&saved, &after);
                    assert!(!passes_fast || passes_full(&saved, &after), "{before:?} {after:?}");
                    compact += u32::from(passes_fast);
                }
            }
        }
        assert!(compact > 100, "{compact}");
        let spent = Columns { reserved: 10, spent: 15, forfeited: 5, ..held };
        assert!(
            passes_fast_check(&SavedColumns::new(&held), &spent)
                && !passes_fast_check(&SavedColumns::new(&spent), &held)
        );
    }
}
