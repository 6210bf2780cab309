//! Stores emergency shards. This file has their indexes and timers, books their end, and stores the registrations of
//! gateways. A shard whose usage nobody reports in time is *lost*: all of it counts as used.
//!
//! `said` is the reported usage, `back` returns to the limits, and `over` is usage beyond the shard.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_128;

use crate::book::accounts::lineage::lasting::LATEST_MS;
use crate::book::accounts::lineage::shards::ShardLegEnd;
use crate::book::store::bytes::{RowBytes, pack_pair};
use crate::book::store::table::Row;
use crate::book::{Book, MissingEpochBounds, Withheld};
use crate::event::EventKind;
use crate::exact::Exact;
use crate::ids::{GatewayName, ModelName, RegionName, RouteName, ShardId};
use crate::limits::CORRECTION_WINDOW_MS;
use crate::record::Leg;
use crate::shard::{
    Fence, GatewayRow, Shard, ShardEnd, ShardEvent, ShardHolder, ShardKeyRow, ShardState, ShardStep,
    ShardUsage, SlotReturn,
};
use crate::unit::{Amounts, Unit};

/// What gateways may still spend from shards, per unit.
type Sums = [u128; Unit::ALL.len()];

/// What shards hold of one route of the plan.
#[derive(Debug, Default)]
struct RouteShardSums {
    all: Sums,
    by_gateway: BTreeMap<GatewayName, Sums>,
}

/// Indexes that follow from the shards' rows.
#[derive(Debug, Default)]
pub(crate) struct ShardIndex {
    ids: BTreeMap<ShardId, u32>,
    /// (when its next timer work is due, row index)
    due: BTreeSet<(u64, u32)>,
    /// Shards whose usage has not been reported yet.
    open: u64,
    /// What gateways may still spend from their shards, by the plan's route.
    out: BTreeMap<RouteName, RouteShardSums>,
    /// (when it may be forgotten, gateway)
    pub(crate) gateways_due: BTreeSet<(u64, GatewayName)>,
}

impl ShardIndex {
    pub(crate) fn find(&self, id: ShardId) -> Option<u32> {
        self.ids.get(&id).copied()
    }

    /// The amounts of a route that all gateways together hold, and that `gateway` holds.
    pub(crate) fn held_amounts(&self, route: &RouteName, gateway: &GatewayName, unit: Unit) -> (u128, u128) {
        let Some(out) = self.out.get(route) else { return (0, 0) };
        let one = out.by_gateway.get(gateway).map_or(0, |sums| sums[unit as usize]);
        (out.all[unit as usize], one)
    }

    /// Adds a row. Call [`ShardIndex::remove`] before the row changes.
    pub(crate) fn add(&mut self, row_index: u32, row: &Shard) {
        self.ids.insert(row.id, row_index);
        self.due.insert((row.due_ms(), row_index));
        self.open.increase(u64::from(row.state.is_open()));
        if !row.counts_against_caps() {
            return;
        }
        let out = self.out.entry(row.route.clone()).or_default();
        let one = out.by_gateway.entry(row.holder.name().clone()).or_default();
        for (unit, amount) in row.amounts.iter() {
            out.all[unit as usize].increase(u128::from(amount));
            one[unit as usize].increase(u128::from(amount));
        }
    }

    /// Removes a row.
    pub(crate) fn remove(&mut self, row_index: u32, row: &Shard) {
        self.ids.remove(&row.id);
        self.due.remove(&(row.due_ms(), row_index));
        self.open.decrease(u64::from(row.state.is_open()));
        if !row.counts_against_caps() {
            return;
        }
        let Some(out) = self.out.get_mut(&row.route) else { return };
        let Some(one) = out.by_gateway.get_mut(row.holder.name()) else { return };
        for (unit, amount) in row.amounts.iter() {
            out.all[unit as usize].decrease(u128::from(amount));
            one[unit as usize].decrease(u128::from(amount));
        }
        if one.iter().all(|sum| *sum == 0) {
            out.by_gateway.remove(row.holder.name());
        }
        if out.by_gateway.is_empty() {
            self.out.remove(&row.route);
        }
    }

    /// When the next shard or gateway is due, ms.
    pub(crate) fn next_ms(&self) -> Option<u64> {
        let shard_ms = self.due.first().map(|(due_ms, _)| *due_ms);
        let gateway_ms = self.gateways_due.first().map(|(due_ms, _)| *due_ms);
        shard_ms.into_iter().chain(gateway_ms).min()
    }
}

impl Shard {
    /// Whether unused amounts of a unit will come back to the limits. Slots always come back once, because they are never used up.
    pub(crate) fn returns_unused(&self, unit: Unit) -> bool {
        if unit == Unit::Slots { self.slot_return != SlotReturn::Done } else { self.holder.returns_unused() }
    }

    /// Whether the shard counts against the plan's caps on shards.
    fn counts_against_caps(&self) -> bool {
        self.holder.returns_unused() && self.state == ShardState::Issued
    }

    /// When its next timer work is due, ms.
    fn due_ms(&self) -> u64 {
        match (self.state, &self.end) {
            (ShardState::Issued, _) => self.expires_at_ms,
            (_, Some(end)) => end.forget_at_ms,
            (_, None) => self.lost_at_ms.min(self.slot_return.due_ms().unwrap_or(u64::MAX)),
        }
    }

    /// An event about the shard.
    pub(crate) fn to_event(&self, step: ShardStep, usage: &ShardUsage) -> ShardEvent {
        ShardEvent {
            step,
            id: self.id,
            holder: self.holder.name().clone(),
            tenant: self.subject.tenant.clone(),
            route: self.route.clone(),
            spent: usage.spent,
            unknown: usage.unknown,
            actor: None,
            reason: String::new(),
        }
    }
}

impl Book {
    /// Changes a shard and updates the indexes.
    pub(crate) fn change_shard(&mut self, row_index: u32, change: impl FnOnce(&mut Shard)) {
        self.derived.shards.remove(row_index, self.shards.get(row_index));
        let row = self.shards.get_mut(row_index);
        change(row);
        self.derived.shards.add(row_index, row);
    }

    /// Does due timer work of shards and registrations, a bounded amount of it.
    pub(crate) fn run_shard_timers(&mut self, now_ms: u64) {
        for _ in 0..self.timer_work_limits().timers {
            let Some(&(due_ms, row_index)) = self.derived.shards.due.first() else { break };
            if due_ms > now_ms {
                break;
            }
            match self.shards.get(row_index).state {
                ShardState::Issued => self.change_shard(row_index, |row| row.state = ShardState::Expired),
                ShardState::Expired => {
                    // An expired shard has two timers: one returns its concurrency slots, the other ends the wait for
                    // its report.
                    let is_lost = due_ms == self.shards.get(row_index).lost_at_ms;
                    let served =
                        if is_lost { self.lose_shard(row_index) } else { self.return_shard_slots(row_index) };
                    if served.is_err() {
                        // Epoch bounds are missing. This shard and the rest wait until the leader sends them.
                        break;
                    }
                }
                ShardState::Closed | ShardState::Lost | ShardState::Corrected => self.forget_shard(row_index),
            }
            self.finish_touched();
        }
        self.forget_gateways(now_ms);
    }

    /// Returns the slots of an expired shard. Its gateway may still report the usage of the other units.
    fn return_shard_slots(&mut self, row_index: u32) -> Result<(), MissingEpochBounds> {
        self.touch_shard(row_index)?;
        let row = self.shards.get(row_index);
        let generation = row.generation;
        for leg in &row.legs.clone() {
            if self.lineages.get(leg.lineage).unit == Unit::Slots {
                let slots = u128::from(leg.amount);
                let end = ShardLegEnd { allocated: slots, back: slots, ..ShardLegEnd::default() };
                self.end_shard_leg(leg, end, generation);
            }
        }
        self.change_shard(row_index, |row| row.slot_return = SlotReturn::Done);
        Ok(())
    }

    /// Ends a shard whose usage nobody reported in time. All of it counts as used, except slots, which are never used up.
    fn lose_shard(&mut self, row_index: u32) -> Result<(), MissingEpochBounds> {
        self.touch_shard(row_index)?;
        let row = self.shards.get(row_index);
        let mut unknown = row.amounts;
        let mut back = Amounts::NONE;
        if let Some(slots) = row.amounts.get(Unit::Slots) {
            unknown.set(Unit::Slots, None);
            back.set(Unit::Slots, Some(slots));
        }
        // A limiter's budget does not come back.
        let is_lent = row.holder.returns_unused();
        let said = if is_lent {
            ShardUsage { unknown, ..ShardUsage::default() }
        } else {
            ShardUsage { spent: unknown, ..ShardUsage::default() }
        };
        // Nothing was used beyond the shard. `true`: the shard was open until now.
        self.end_shard_legs(row_index, &back, &Amounts::NONE, true);
        let state = if is_lent { ShardState::Lost } else { ShardState::Closed };
        self.end_shard(row_index, state, said, back, None);
        if is_lent {
            let event = self.shards.get(row_index).to_event(ShardStep::Lost, &said);
            self.push_event(EventKind::Shard(Box::new(event)));
        }
        Ok(())
    }

    /// Advances the limits that a shard was taken from to now. After an error the command must be refused.
    pub(crate) fn touch_shard(&mut self, row_index: u32) -> Result<(), MissingEpochBounds> {
        let legs = self.shards.get(row_index).legs.clone();
        legs.iter().try_for_each(|leg| self.touch(leg.lineage))
    }

    /// Books on a shard's accounts what comes back and what was used beyond the shard, per unit. `ends`: the shard was open
    /// until now. The caller has advanced the limits to now.
    pub(crate) fn end_shard_legs(&mut self, row_index: u32, back: &Amounts, over: &Amounts, ends: bool) {
        let row = self.shards.get(row_index);
        let legs = row.legs.clone();
        let generation = row.generation;
        let booked_at_ms = row.end.as_ref().map_or(LATEST_MS, |end| end.at_ms);
        let was_lent = Unit::ALL.map(|unit| ends && row.returns_unused(unit));
        let has_returned_slots = row.slot_return == SlotReturn::Done;
        let mut withheld = Withheld::NONE;
        for leg in &legs {
            let unit = self.lineages.get(leg.lineage).unit;
            if unit == Unit::Slots && has_returned_slots {
                continue;
            }
            let returned = back.get(unit).unwrap_or(0);
            // What an open shard returns has never counted as settled.
            let kept = if ends { 0 } else { self.withhold(leg, returned, &mut withheld) };
            let end = ShardLegEnd {
                allocated: if was_lent[unit as usize] { u128::from(leg.amount) } else { 0 },
                back: returned.minus(kept).into(),
                over: over.get(unit).unwrap_or(0).into(),
                booked_at_ms,
            };
            self.end_shard_leg(leg, end, generation);
        }
        self.add_shard_end(row_index, back, over, ends, &withheld);
    }

    fn end_shard_leg(&mut self, leg: &Leg, end: ShardLegEnd, generation: u64) {
        let lineage = self.lineages.get(leg.lineage);
        let debt_before = lineage.debt;
        if lineage.current.number == leg.account {
            self.lineages.get_mut(leg.lineage).end_shard_current(end, &mut self.entry.sink);
        } else {
            let closed = self.find_closed_index(leg);
            self.note_closed(closed);
            let lineage = self.lineages.get_mut(leg.lineage);
            let account = &mut self.closed.get_mut(closed).account;
            lineage.end_shard_closed(account, end, &mut self.entry.sink);
        }
        self.lineages.get_mut(leg.lineage).note_debt(debt_before, generation);
        self.store_lineage_output(leg.lineage);
    }

    /// Stores how a shard ended. Its accounts must be booked already.
    pub(crate) fn end_shard(
        &mut self,
        row_index: u32,
        state: ShardState,
        said: ShardUsage,
        back: Amounts,
        actor: Option<crate::ids::ActorName>,
    ) {
        let at_ms = self.header.clock_ms;
        let revision = self.header.revision;
        let row = self.shards.get(row_index);
        let mut forget_at_ms = self.forget_at_ms(row.id.time_ms());
        // A shard with unknown usage is kept longer, so that an operator can correct it.
        if !said.unknown.is_empty() {
            let plan = self.generations.plan_at(row.generation);
            let window_ms =
                plan.and_then(|plan| plan.route(&row.route)).map(|route| route.correction_window_ms);
            let window_ms = window_ms.unwrap_or(CORRECTION_WINDOW_MS);
            forget_at_ms = forget_at_ms.max(at_ms.saturating_add(window_ms));
        }
        self.change_shard(row_index, |row| {
            row.state = state;
            row.end = Some(Box::new(ShardEnd {
                at_ms,
                revision,
                forget_at_ms,
                said,
                actor,
                back,
                correction: None,
            }));
        });
    }

    /// Forgets an ended shard. If its id is still recent enough to be accepted as new, the shard is kept longer.
    fn forget_shard(&mut self, row_index: u32) {
        let id = self.shards.get(row_index).id;
        if id.time_ms() >= self.header.id_floor_ms {
            let at_ms = self.postponed_forget_time_ms(id.time_ms());
            self.change_shard(row_index, |row| {
                if let Some(end) = row.end.as_mut() {
                    end.forget_at_ms = at_ms;
                }
            });
            return;
        }
        self.derived.shards.remove(row_index, self.shards.get(row_index));
        let row = self.shards.remove(row_index);
        for leg in &row.legs {
            let amount = u128::from(leg.amount);
            if self.lineages.get(leg.lineage).current.number == leg.account {
                self.lineages.get_mut(leg.lineage).current.shards_past.increase(amount);
            } else {
                let closed = self.find_closed_index(leg);
                self.closed.get_mut(closed).account.shards_past.increase(amount);
            }
            self.forget_leg(leg);
        }
    }

    fn forget_gateways(&mut self, now_ms: u64) {
        while let Some((due_ms, name)) = self.derived.shards.gateways_due.first().cloned()
            && due_ms <= now_ms
        {
            self.take_gateway(&name);
        }
    }

    /// Removes a gateway's registration.
    pub(crate) fn take_gateway(&mut self, name: &GatewayName) {
        if let Some(row) = self.gateways.remove(name) {
            self.small_sum = self.small_sum.wrapping_sub(row.hash());
            self.derived.shards.gateways_due.remove(&(row.forget_at_ms, row.name));
        }
    }

    /// Stores a gateway's registration and removes the earlier one.
    pub(crate) fn put_gateway(&mut self, row: GatewayRow) {
        self.take_gateway(&row.name);
        self.small_sum = self.small_sum.wrapping_add(row.hash());
        self.derived.shards.gateways_due.insert((row.forget_at_ms, row.name.clone()));
        self.gateways.insert(row.name.clone(), row);
    }

    /// A shard, open or remembered.
    pub fn shard(&self, id: ShardId) -> Option<&Shard> {
        Some(self.shards.get(self.derived.shards.find(id)?))
    }

    /// Shards from an id on, in the order of their ids.
    pub fn shards_from(&self, id: ShardId) -> impl Iterator<Item = &Shard> {
        self.derived.shards.ids.range(id..).map(|(_, row_index)| self.shards.get(*row_index))
    }

    /// The number of shards whose usage has not been reported yet.
    pub fn open_shards(&self) -> u64 {
        self.derived.shards.open
    }

    /// The registration of a gateway.
    pub fn gateway(&self, name: &GatewayName) -> Option<&GatewayRow> {
        self.gateways.get(name)
    }

    /// The keys that shards are signed with, by number.
    pub fn shard_keys(&self) -> impl Iterator<Item = &ShardKeyRow> {
        self.shard_keys.values()
    }
}

fn write_fence(fence: Fence, out: &mut RowBytes) {
    out.put_words([fence.term, fence.index]);
    out.put_u32(fence.position);
}

fn write_amounts(amounts: &Amounts, out: &mut RowBytes) {
    out.put_options(Unit::ALL.map(|unit| amounts.get(unit)));
}

fn write_holder(holder: &ShardHolder, out: &mut RowBytes) {
    match holder {
        ShardHolder::Gateway { name, boot } => {
            out.put_u8(0);
            out.put_text(name.as_str());
            out.put_raw(&boot.0);
        }
        ShardHolder::Limiter { name, actor } => {
            out.put_u8(1);
            out.put_text(name.as_str());
            out.put_text(actor.as_str());
        }
    }
}

impl Row for Shard {
    const TAG: u8 = 40;

    fn write_fixed(&self, out: &mut RowBytes) {
        out.put_u128(self.id.0);
        write_holder(&self.holder, out);
        out.put_text(self.subject.tenant.as_str());
        out.put_text(self.subject.route.as_str());
        out.put_optional_text(self.subject.model.as_ref().map(ModelName::as_str));
        out.put_optional_text(self.subject.region.as_ref().map(RegionName::as_str));
        out.put_text(self.route.as_str());
        for name in self.other_names.iter() {
            out.put_text(name.as_str());
        }
    }

    fn write(&self, out: &mut RowBytes) {
        out.put_u8(self.state as u8);
        out.put_u8(self.tier as u8);
        write_amounts(&self.amounts, out);
        out.put_u32(self.legs.len() as u32);
        for leg in &self.legs {
            out.put_words([pack_pair(leg.lineage, leg.account), leg.amount]);
        }
        out.put_words([
            self.generation,
            self.epoch_start_ms,
            self.boot_epoch,
            self.issued_at_ms,
            self.expires_at_ms,
            self.lost_at_ms,
        ]);
        write_fence(self.registration, out);
        write_fence(self.fence, out);
        out.put_bytes(self.key.as_ref().map_or(&[], |key| &key.0));
        if !self.in_runs.is_empty() {
            // A marker for this optional part. The time of the shard's end may be at the same position, but never has
            // this value.
            out.put_u64(u64::MAX);
            write_amounts(&self.in_runs, out);
        }
        if self.slot_return != SlotReturn::AtEnd {
            // A second such marker.
            out.put_words([
                const { u64::MAX - 1 },
                self.slot_return.due_ms().unwrap_or(0),
                (self.slot_return == SlotReturn::Done).into(),
            ]);
        }
        let Some(end) = &self.end else { return };
        let ShardEnd { at_ms, revision, forget_at_ms, said, actor, back, correction } = end.as_ref();
        out.put_words([*at_ms, *revision, *forget_at_ms]);
        write_amounts(&said.spent, out);
        write_amounts(&said.unknown, out);
        out.put_u128(said.runs_digest);
        write_amounts(back, out);
        out.put_optional_text(actor.as_ref().map(|actor| actor.as_str()));
        if let Some(correction) = correction {
            out.put_u64(correction.at_ms);
            write_amounts(&correction.spent, out);
            write_amounts(&correction.back, out);
            out.put_text(correction.actor.as_str());
        }
    }
}

impl GatewayRow {
    pub(crate) fn hash(&self) -> u128 {
        let GatewayRow { name, boot, boot_epoch, fence, registered_at_ms, forget_at_ms } = self;
        let mut out = RowBytes::default();
        out.put_u8(41);
        out.put_text(name.as_str());
        out.put_raw(&boot.0);
        out.put_words([*boot_epoch, *registered_at_ms, *forget_at_ms]);
        write_fence(*fence, &mut out);
        xxh3_128(out.as_slice())
    }
}

impl ShardKeyRow {
    pub(crate) fn hash(&self) -> u128 {
        let ShardKeyRow { id, public, added_at_ms, actor } = self;
        let mut out = RowBytes::default();
        out.put_u8(42);
        out.put_raw(&id.0);
        out.put_raw(public);
        out.put_u64(*added_at_ms);
        out.put_text(actor.as_str());
        xxh3_128(out.as_slice())
    }
}
