//! Computes the usage and the allowance of a lineage from the columns of its accounts, and writes their bytes for
//! hashing. A new account begins with each epoch and with each change of the limit's rule; `book/mod.rs` has an
//! example.
//!
//! Comments cite two invariants. C1: what came into an account equals what became of it. C7: `available = max(0,
//! allowance - used + debt)`.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::book::store::bytes::{RowBytes, pack_pair};
use crate::book::store::hashing::write_labels;
use crate::book::store::table::Row;
use crate::event::{EventKind, Statement};
use crate::exact::Exact;
use crate::ids::{TenantId, UserId};
use crate::labels::LineageId;
use crate::plan::{Ladder, Rule};
use crate::record::{Account, ClosedAccount, Columns, Lane, LimitKind, Lineage};
use crate::unit::saturate;

pub(crate) mod adjust;
pub(crate) mod alerts;
pub(crate) mod booking;
pub(crate) mod change;
pub(crate) mod credit;
pub(crate) mod lasting;
pub(crate) mod operated;
pub(crate) mod roll;
pub(crate) mod shards;
mod shortfall;

/// Results of a replay or a booking that the book has yet to store.
#[derive(Debug, Default)]
pub(crate) struct LineageOutput {
    /// Events in order.
    pub(crate) events: Vec<EventKind>,
    /// Closed accounts that reservations still refer to, each with the end of its epoch, ms.
    pub(crate) closed: SmallVec<(Account, Option<u64>), 1>,
    /// Statements of accounts that were archived.
    pub(crate) statements: Vec<Statement>,
}

/// The settings of a limit for one subject, in one version of the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) rule: Rule,
    pub(crate) kind: LimitKind,
    pub(crate) ladder: Option<Ladder>,
    pub(crate) overdraft_max: Option<u64>,
}

/// Subtracts an amount from a column. Panics at an underflow: the book would be wrong, so the node must stop.
pub(crate) fn take(column: &mut u128, amount: u128, name: &str) {
    match column.checked_sub(amount) {
        Some(rest) => *column = rest,
        None => panic!("C2: column {name} holds {column}, so {amount} cannot be taken from it"),
    }
}

impl Columns {
    /// The left side of the account equation (C1).
    pub(crate) fn sources(&self) -> u128 {
        self.opening
            .plus(self.refilled)
            .plus(self.granted)
            .plus(self.corrected)
            .plus(self.shards_back)
            .plus(self.moved_in)
            .plus(self.rule_raise)
            .plus(self.forgiven)
            .plus(self.overdraft_issued)
            .plus(self.disputed)
    }

    /// The right side of the account equation (C1).
    pub(crate) fn uses(&self) -> u128 {
        self.available
            .plus(self.reserved)
            .plus(self.spent)
            .plus(self.to_shards)
            .plus(self.carried_forward)
            .plus(self.forfeited)
            .plus(self.overdraft_repaid)
            .plus(self.disputed)
    }

    /// The columns that nearly every account uses.
    pub(crate) fn usual(&self) -> [u128; 6] {
        [self.refilled, self.granted, self.available, self.reserved, self.spent, self.forfeited]
    }

    /// The other columns, nearly always all 0.
    pub(crate) fn rare(&self) -> [u128; 10] {
        [
            self.opening,
            self.corrected,
            self.shards_back,
            self.moved_in,
            self.rule_raise,
            self.forgiven,
            self.overdraft_issued,
            self.to_shards,
            self.carried_forward,
            self.overdraft_repaid,
        ]
    }

    /// The columns of disputed usage. They too are nearly always all 0.
    pub(crate) fn dispute_columns(&self) -> [u128; 3] {
        [self.disputed, self.confirmed, self.voided]
    }

    /// The account's part of `used` in C7. Negative if it holds the correction of an earlier account's usage.
    pub(crate) fn used(&self) -> i128 {
        (self.spent.plus(self.reserved).plus(self.to_shards) as i128)
            .minus(self.corrected.plus(self.shards_back) as i128)
    }

    /// Overdraft issued minus overdraft repaid.
    pub(crate) fn debt(&self) -> i128 {
        (self.overdraft_issued as i128).minus(self.overdraft_repaid as i128)
    }

    /// Whether anything happened on the account besides opening and closing.
    pub(crate) fn is_active(&self) -> bool {
        let moved = [self.spent, self.reserved, self.to_shards, self.corrected, self.moved_in, self.disputed];
        moved.iter().any(|column| *column != 0) || self.overdraft_issued != 0 || self.overdraft_repaid != 0
    }

    /// Adds every column of another account.
    pub(crate) fn add(&mut self, columns: &Columns) {
        self.opening.increase(columns.opening);
        self.refilled.increase(columns.refilled);
        self.granted.increase(columns.granted);
        self.corrected.increase(columns.corrected);
        self.shards_back.increase(columns.shards_back);
        self.moved_in.increase(columns.moved_in);
        self.rule_raise.increase(columns.rule_raise);
        self.forgiven.increase(columns.forgiven);
        self.overdraft_issued.increase(columns.overdraft_issued);
        self.available.increase(columns.available);
        self.reserved.increase(columns.reserved);
        self.spent.increase(columns.spent);
        self.to_shards.increase(columns.to_shards);
        self.carried_forward.increase(columns.carried_forward);
        self.forfeited.increase(columns.forfeited);
        self.overdraft_repaid.increase(columns.overdraft_repaid);
        self.disputed.increase(columns.disputed);
        self.confirmed.increase(columns.confirmed);
        self.voided.increase(columns.voided);
    }

    /// Every column with its name, in one fixed order.
    pub(crate) fn list_with_names(&self) -> [(&'static str, u128); 19] {
        [
            ("opening", self.opening),
            ("refilled", self.refilled),
            ("granted", self.granted),
            ("corrected", self.corrected),
            ("shards_back", self.shards_back),
            ("moved_in", self.moved_in),
            ("rule_raise", self.rule_raise),
            ("forgiven", self.forgiven),
            ("overdraft_issued", self.overdraft_issued),
            ("available", self.available),
            ("reserved", self.reserved),
            ("spent", self.spent),
            ("to_shards", self.to_shards),
            ("carried_forward", self.carried_forward),
            ("forfeited", self.forfeited),
            ("overdraft_repaid", self.overdraft_repaid),
            ("disputed", self.disputed),
            ("confirmed", self.confirmed),
            ("voided", self.voided),
        ]
    }
}

impl Lineage {
    /// The running epoch's usage over all its accounts: `used` in C7. Before `WITHHELD_RETURNS`, it became negative if an
    /// operator and a receipt both corrected the same usage.
    pub(crate) fn used(&self) -> i128 {
        self.past_used.plus(self.current.columns.used())
    }

    /// The running epoch's overdraft issued minus repaid: `debt` in C7.
    pub(crate) fn epoch_debt(&self) -> i128 {
        self.past_debt.plus(self.current.columns.debt())
    }

    /// What open reservations hold on the current account. Closed accounts of the epoch are not included.
    pub(crate) fn held(&self) -> u128 {
        self.current.columns.reserved
    }

    /// The allowance without lasting credits. `None`: unlimited, withdrawn, or a bucket. Negative if operators took capacity and the
    /// rule was lowered afterwards.
    #[inline]
    fn plain_allowance_signed(&self) -> Option<i128> {
        Some((self.limit()?.plus(self.carried_in) as i128).plus(self.net_grants()))
    }

    /// The allowance without lasting credits, at least 0.
    fn plain_allowance(&self) -> Option<u128> {
        Some(u128::try_from(self.plain_allowance_signed()?).unwrap_or(0))
    }

    /// The allowance of C7.
    #[inline]
    fn allowance_signed(&self) -> Option<i128> {
        Some(self.add_credits(self.plain_allowance_signed()?))
    }

    /// The allowance of C7, at least 0.
    pub(crate) fn allowance(&self) -> Option<u128> {
        Some(u128::try_from(self.allowance_signed()?).unwrap_or(0))
    }

    /// What `available` of the current account must be by C7.
    #[inline]
    pub(crate) fn expected_available(&self) -> Option<u128> {
        Some(u128::try_from(self.allowance_signed()?.minus(self.used()).plus(self.epoch_debt())).unwrap_or(0))
    }

    /// How much may still be added to `available` of the current account.
    pub(crate) fn room(&self) -> u128 {
        let available = self.current.columns.available;
        match self.bucket() {
            Some(bucket) => u128::from(bucket.burst).saturating_sub(available),
            None => self.expected_available().unwrap_or(0).saturating_sub(available),
        }
    }

    /// The part of an amount that can be held now.
    pub(crate) fn clamp_to_available(&self, wanted: u64) -> u64 {
        if self.is_unlimited() {
            return wanted;
        }
        saturate(self.current.columns.available).min(wanted)
    }

    /// Debt of earlier epochs that is not repaid yet.
    pub(crate) fn earlier_debt(&self) -> u128 {
        let booked_earlier = (self.debt as i128).minus(self.epoch_debt());
        u128::try_from(booked_earlier.minus(self.earlier_repaid as i128)).unwrap_or(0)
    }

    pub(crate) fn is_unlimited(&self) -> bool {
        matches!(self.rule, Some(Rule::Unlimited { .. }))
    }

    /// Whether an account of the lineage belongs to the running epoch.
    pub(crate) fn is_in_running_epoch(&self, account: u32) -> bool {
        account >= self.epoch_first
    }
}

/// Here and in the functions below, constant bytes mark the variant or the optional part that follows.
fn write_rule(rule: Option<&Rule>, out: &mut RowBytes) {
    match rule {
        None => out.put_u8(0),
        Some(Rule::Bucket { amount, per_ms, burst }) => {
            out.put_u8(1);
            out.put_words([*amount, *per_ms, *burst]);
        }
        Some(Rule::Period { limit, calendar, carry_over, carry_debt }) => {
            out.put_u8(2);
            out.put_words([*limit, *carry_over, u64::from(*carry_debt)]);
            write_calendar(calendar, out);
        }
        Some(Rule::Concurrency { limit }) => {
            out.put_u8(3);
            out.put_u64(*limit);
        }
        Some(Rule::Unlimited { calendar: None }) => out.put_u8(4),
        Some(Rule::Unlimited { calendar: Some(calendar) }) => {
            out.put_u8(5);
            write_calendar(calendar, out);
        }
    }
}

pub(crate) fn write_calendar(calendar: &crate::plan::Calendar, out: &mut RowBytes) {
    use crate::plan::Period;
    let (tag, number) = match calendar.period {
        Period::Seconds(n) => (0, n),
        Period::Hour => (1, 0),
        Period::Day => (2, 0),
        Period::Week(n) => (3, u32::from(n)),
        Period::Month(n) => (4, u32::from(n)),
        Period::Year(n) => (5, u32::from(n)),
        Period::Days(n) => (6, u32::from(n)),
        Period::Lifetime => (7, 0),
        Period::Anchored { months, .. } => (8, u32::from(months)),
    };
    out.put_u8(tag);
    out.put_u32(number);
    out.put_text(&calendar.zone);
    if let Period::Anchored { anchor_ms, .. } = calendar.period {
        out.put_u64(anchor_ms);
    }
}

fn write_account(account: &Account, out: &mut RowBytes) {
    out.put_words([pack_pair(account.number, account.legs), account.generation]);
    out.put_options([account.epoch_start_ms]);
    write_columns(&account.columns, out);
    write_shards(account.shards_past, out);
}

/// Writes nothing for 0, so that a book without shards has the same digest as under earlier rules versions.
fn write_shards(amount: u128, out: &mut RowBytes) {
    if amount != 0 {
        out.put_u8(40);
        out.put_u128(amount);
    }
}

pub(crate) fn write_columns(columns: &Columns, out: &mut RowBytes) {
    out.put_wide(columns.usual());
    out.put_rare(columns.rare());
    // Nothing is written without disputed usage, so that such a book has the same digest as under earlier rules versions.
    if columns.disputed != 0 {
        out.put_u8(60);
        out.put_wide(columns.dispute_columns());
    }
}

pub(crate) fn write_key(key: &LineageId, out: &mut RowBytes) {
    out.put_text(key.limit.as_str());
    out.put_optional_text(key.tenant.as_ref().map(TenantId::as_str));
    out.put_optional_text(key.user.as_ref().map(UserId::as_str));
    for name in key.built_in() {
        out.put_optional_text(name);
    }
    if key.has_labels() {
        write_labels(&key.labels(), out);
    }
    out.put_u8(u8::from(key.lane == Lane::Shadow));
}

impl Row for Lineage {
    const TAG: u8 = 1;

    fn write_fixed(&self, out: &mut RowBytes) {
        out.put_u8(self.unit as u8);
        write_key(&self.key, out);
    }

    fn write(&self, out: &mut RowBytes) {
        // These bytes mark the optional parts at the end of the row.
        const NOTIFY_TAG: u8 = 80;
        const HELD_FULL_TAG: u8 = 81;
        const SHORTFALL_TAG: u8 = 82;
        const CREDITS_TAG: u8 = 83;

        write_account(&self.current, out);
        write_rule(self.rule.as_ref(), out);
        let ladder = self
            .ladder
            .map(|ladder| u64::from(ladder.alert_percent) << 8 | u64::from(ladder.degrade_percent));
        out.put_options([ladder, self.overdraft_max, self.epoch_end_ms, self.drop_at_ms]);
        out.put_words([
            self.seen_generation,
            self.replayed_ms,
            self.refill_remainder,
            pack_pair(self.epoch_first, self.legs),
            u64::from(self.kind as u32),
        ]);
        out.put_rare([
            self.debt,
            self.carried_in,
            self.earlier_repaid,
            // Signed numbers are written as unsigned ones with the same bits.
            self.past_used as u128,
            self.past_debt as u128,
            self.archived_debt as u128,
            self.archived_used as u128,
            u128::from(self.debt_generation),
            self.crossed,
        ]);
        operated::write(self.operated.as_deref(), out);
        write_shards(self.in_shards, out);
        // Nothing is written without `notify`, so that such a book has the same digest as under earlier rules versions.
        if let Some(ladder) = self.ladder.filter(|ladder| !ladder.notify.is_empty()) {
            out.put_u8(NOTIFY_TAG);
            out.put_words([ladder.notify.packed(), u64::from(ladder.notify.has_forecast())]);
        }
        if self.held_full_since_ms > 0 {
            out.put_u8(HELD_FULL_TAG);
            out.put_u64(self.held_full_since_ms);
        }
        if let Some(shortfall) = &self.shortfall {
            out.put_u8(SHORTFALL_TAG);
            out.put_words([shortfall.amount, shortfall.refill_ms, shortfall.full_ms]);
        }
        if let Some(credits) = &self.credits {
            out.put_u8(CREDITS_TAG);
            credits.write(out);
        }
    }
}

impl Row for ClosedAccount {
    const TAG: u8 = 2;

    fn write_fixed(&self, out: &mut RowBytes) {
        out.put_u32(self.lineage);
    }

    fn write(&self, out: &mut RowBytes) {
        // The end of the epoch is left out: it follows from the lineage's history, and members of an earlier release do not
        // store it.
        write_account(&self.account, out);
    }
}

/// The statement of an account; `None` if nothing happened on it.
pub(crate) fn build_statement(row: &Lineage, account: &Account, at_ms: u64) -> Option<Statement> {
    account.columns.is_active().then(|| Statement {
        lineage: Arc::clone(&row.key),
        unit: row.unit,
        generation: account.generation,
        epoch_start_ms: account.epoch_start_ms,
        columns: account.columns,
        at_ms,
    })
}
