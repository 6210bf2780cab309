//! Makes the rows of the usage record, which exists since `USAGE_RECORD`.
//!
//! A row has a leg for each budget account that it changes. The leg's change is computed from the command, but its
//! balance is read from the account. So adding up the rows reveals any booking that differs from its row.

use std::collections::BTreeMap;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use crate::answer::Receipt;
use crate::book::store::bytes::RowBytes;
use crate::book::{Book, BookReservation, BookSnapshot, Withheld};
use crate::dispute::Excess;
use crate::exact::Exact;
use crate::ids::ReservationId;
use crate::limits::LAST_RUNS_KEPT_MAX;
use crate::plan::Level;
use crate::record::{Account, Columns, Leg, LimitKind, Lineage};
use crate::rules::{USAGE_RECORD, WITHHELD_IN_ROWS};
use crate::shard::Shard;
use crate::unit::{Amounts, Unit};
use crate::usage::{Booked, Booking, BookingKind, Change, Content, Details, LastRun, Row, RowLeg, Rows, Who};

/// The amount of a unit; 0 if it is absent.
#[inline]
pub(crate) fn amount(amounts: &Amounts, unit: Unit) -> i128 {
    amounts.get(unit).unwrap_or(0).into()
}

impl Columns {
    /// The usage of an account without open shards.
    pub fn booked(&self) -> Booked {
        Booked {
            balance: self.spent.wrapping_sub(self.corrected) as u64,
            by_shards: self.to_shards.wrapping_sub(self.shards_back) as i128,
        }
    }
}

impl Book {
    /// The rows of the last entry. They all have the book's time.
    pub fn rows(&self) -> &Rows {
        &self.entry.rows
    }

    /// The number of the record's last row; 0: the record has not begun.
    pub fn last_row(&self) -> u64 {
        self.header.last_row
    }

    /// When this cluster has written its first row, ms; 0: it has not yet.
    pub fn record_began_ms(&self) -> u64 {
        self.header.record_began_ms
    }

    #[inline]
    pub(crate) fn is_recording(&self) -> bool {
        self.header.rules_version >= USAGE_RECORD
    }

    /// Writes the cluster's first row, if it is due.
    pub(crate) fn begin_usage_record(&mut self) {
        if self.is_recording() && self.header.record_began_ms == 0 {
            self.header.record_began_ms = self.header.clock_ms.max(1);
            self.add_note(Content::Beginning { generation: self.header.generation });
        }
    }

    /// Adds a row that books nothing.
    pub(crate) fn add_note(&mut self, content: Content) {
        self.add_row(content, Change::default(), Details::NONE);
    }

    /// Adds a row, with the legs that were added since the last one.
    #[inline]
    pub(crate) fn add_row(&mut self, content: Content, change: Change, details: Details) {
        if !self.is_recording() {
            return;
        }
        self.header.last_row.increase(1);
        let Rows { rows, legs, .. } = &mut self.entry.rows;
        let legs = rows.last().map_or(0, |row| row.legs.end)..legs.len();
        let number = self.header.last_row;
        let revision = self.header.revision;
        rows.push(Row { number, revision, content, change, legs, details });
    }

    /// Adds a leg to the next row, if the account is that of a total and something has changed. `of_shard`: what a shard had taken,
    /// and what comes back.
    #[inline]
    pub(crate) fn add_leg(&mut self, leg: &Leg, change: i128, of_shard: (u64, u64)) {
        self.add_corrected_leg(leg, change, of_shard, None);
    }

    /// As [`Book::add_leg`], with [`RowLeg::withheld`].
    #[inline]
    fn add_corrected_leg(&mut self, leg: &Leg, change: i128, of_shard: (u64, u64), withheld: Option<u64>) {
        let lineage = self.lineages.get(leg.lineage);
        let withheld = withheld.filter(|_| self.header.rules_version >= WITHHELD_IN_ROWS);
        let says_nothing = change == 0 && of_shard.0 == of_shard.1 && withheld.is_none();
        if lineage.kind != LimitKind::Total || says_nothing || !self.is_recording() {
            return;
        }
        let account = self.account(leg).0;
        let leg = RowLeg {
            lineage: Arc::clone(&lineage.key),
            unit: lineage.unit,
            epoch_start_ms: account.epoch_start_ms.unwrap_or(0),
            generation: account.generation,
            change,
            balance: account.columns.booked().balance,
            to_shard: of_shard.0,
            from_shard: of_shard.1,
            withheld,
        };
        self.entry.rows.legs.push(leg);
    }

    /// Adds the row of a reservation that has ended or was corrected. `before`: the usage and its disputed part until now.
    pub(crate) fn add_reservation_end_row(
        &mut self,
        row: &BookReservation,
        receipt: Arc<Receipt>,
        before: (Amounts, Excess),
        withheld: &Withheld,
        details: &Details,
    ) {
        // A reservation on a provider's quota gets no row. The tenant's reservation for the same request has one.
        if row.hold.named.upstream().is_some() {
            return;
        }
        let after = (receipt.used().unwrap_or_default(), row.excess());
        let spent = |(used, excess): &(Amounts, Excess), level: Level, unit: Unit| {
            amount(used, unit).minus(excess.on(level, unit).into())
        };
        let change = |level: Level, unit: Unit| spent(&after, level, unit).minus(spent(&before, level, unit));
        // The row shows the usage without what the tenant's own limits dispute. If the tenant has no limit in a unit,
        // the user level is taken, where nothing is ever disputed.
        let mut levels = [Level::User; Unit::ALL.len()];
        for (leg, leg_receipt) in
            row.each_leg_but_rates().filter(|(_, leg_receipt)| leg_receipt.unit != Unit::Slots)
        {
            let owner = self.leg_owner(&leg);
            if owner == Level::Tenant {
                levels[leg_receipt.unit as usize] = owner;
            }
            let change = change(owner, leg_receipt.unit);
            let kept = withheld.on(&leg);
            self.add_corrected_leg(&leg, change.plus(kept.into()), (0, 0), (change < 0).then_some(kept));
        }
        self.add_row(
            Content::Ended(receipt),
            Change::from_fn(|unit| change(levels[unit as usize], unit)),
            details.clone(),
        );
    }

    /// Adds a row without a receipt. The subject gets the labels of its tenant.
    pub(crate) fn add_booking(&mut self, mut booking: Booking, change: Change, details: Details) {
        if let (Some(published), Some(tenant)) = (self.plan(), &booking.who.tenant) {
            booking.who.labels =
                booking.who.labels.joined(&self.generations.effective_tenant_labels(&published.plan, tenant));
        }
        self.add_row(Content::Booking(Box::new(booking)), change, details);
    }

    /// Adds the row of a shard that ends or is corrected. What was `withheld` does not return to its leg. The other arguments are
    /// those of [`Book::end_shard_legs`].
    pub(crate) fn add_shard_end(
        &mut self,
        row_index: u32,
        back: &Amounts,
        over: &Amounts,
        ends: bool,
        withheld: &Withheld,
    ) {
        let shard = self.shards.get(row_index).clone();
        let legs_before = self.entry.rows.legs.len();
        for leg in &shard.legs {
            let unit = self.lineages.get(leg.lineage).unit;
            let returned = back.get(unit).unwrap_or(0);
            let kept = withheld.on(leg);
            let of_shard = (if ends { leg.amount } else { 0 }, returned.minus(kept));
            self.add_corrected_leg(
                leg,
                amount(over, unit),
                of_shard,
                (!ends && returned > 0).then_some(kept),
            );
        }
        // Requests that were served from the shard and have their own rows (`in_runs`) must not count again.
        let change = Change::from_fn(|unit| {
            let taken =
                if ends { amount(&shard.amounts, unit).minus(amount(&shard.in_runs, unit)) } else { 0 };
            taken.plus(amount(over, unit)).minus(amount(back, unit))
        });
        if change != Change::default() || self.entry.rows.legs.len() > legs_before {
            self.add_booking(shard.to_booking(), change, Details::NONE);
        }
    }

    /// Stores the last run that a gateway process has reported. If too many
    /// processes are stored, the oldest is forgotten.
    pub(crate) fn put_last_run(&mut self, row: LastRun) {
        let key = (row.gateway.clone(), row.boot_epoch);
        let replaced = if self.last_runs.contains_key(&key) || self.last_runs.len() < LAST_RUNS_KEPT_MAX {
            Some(key.clone())
        } else {
            let oldest = self.last_runs.values().min_by_key(|known| known.at_ms);
            oldest.map(|known| (known.gateway.clone(), known.boot_epoch))
        };
        if let Some(replaced) = replaced.and_then(|replaced| self.last_runs.remove(&replaced)) {
            self.small_sum = self.small_sum.wrapping_sub(replaced.hash());
        }
        self.small_sum = self.small_sum.wrapping_add(row.hash());
        self.last_runs.insert(key, row);
    }
}

impl Shard {
    pub(crate) fn to_booking(&self) -> Booking {
        let who = Who {
            tenant: Some(self.subject.tenant.clone()),
            route: Some(self.route.clone()),
            model: self.subject.model.clone(),
            region: self.subject.region.clone(),
            ..Who::default()
        };
        let id = Some(ReservationId(self.id.0));
        let gateway = Some(self.holder.name().clone());
        Booking { kind: BookingKind::Shard, id, who, gateway, generation: self.generation }
    }
}

impl LastRun {
    pub(crate) fn hash(&self) -> u128 {
        let LastRun { gateway, boot_epoch, sequence, at_ms } = self;
        let mut out = RowBytes::default();
        out.put_u8(80);
        out.put_text(gateway.as_str());
        out.put_words([*boot_epoch, *sequence, *at_ms]);
        xxh3_128(out.as_slice())
    }
}

impl BookSnapshot {
    /// Calls `visit` with each account of a total, and with what it has used.
    pub fn each_total(&self, mut visit: impl FnMut(&Lineage, &Account, Booked)) {
        let mut in_open_shards: BTreeMap<(u32, u32), i128> = BTreeMap::new();
        for leg in self.shards.iter().filter(|(_, row)| row.state.is_open()).flat_map(|(_, row)| &row.legs) {
            in_open_shards.entry((leg.lineage, leg.account)).or_default().increase(leg.amount.into());
        }
        let mut closed: BTreeMap<u32, Vec<&Account>> = BTreeMap::new();
        for (_, row) in self.closed.iter() {
            closed.entry(row.lineage).or_default().push(&row.account);
        }
        for (row_index, lineage) in self.lineages.iter().filter(|(_, row)| row.kind == LimitKind::Total) {
            for account in closed.remove(&row_index).into_iter().flatten().chain([&lineage.current]) {
                let mut booked = account.columns.booked();
                booked
                    .by_shards
                    .decrease(in_open_shards.get(&(row_index, account.number)).copied().unwrap_or(0));
                visit(lineage, account, booked);
            }
        }
    }
}
