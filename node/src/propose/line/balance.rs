//! The line of requests that wait for one balance, such as one tenant's tokens per minute. This file decides which
//! place is called next, and estimates how long the others must wait.
//!
//! The *cost* of a place is the amount that its request needs. The *pace* of the line is the cost that it has recently
//! called per unit of time.

use std::collections::BTreeMap;

use holdfast_fair::limits::TURNS_WAITING_MAX;
use holdfast_fair::{FairQueue, Ticket, Turn};
use holdfast_ledger::capacity::BalanceDemand;
use holdfast_ledger::ids::{TenantId, UserId};

use crate::limits::line::{
    CORRECTION_REFILL_MS, FORECAST_MS_MIN, FORECAST_PLACES_PER_MS, PACE_CALLS_MIN, PACE_WINDOW_MS,
    SLOT_USE_MS, WAITERS_PER_SLOT_MIN,
};

type Owner = (TenantId, Option<UserId>);

/// A place that is called counts as running in `order`.
pub(super) struct BalanceLine {
    order: FairQueue,
    entries: BTreeMap<Ticket, Entry>,
    /// The cost of all places of each user.
    by_owner: BTreeMap<Owner, i128>,
    /// The cost of all places.
    total: i128,
    /// The cost of the called places.
    set_aside: i128,
    /// The cost of all calls so far.
    called: i128,
    pace: Pace,
    next_forecast_ms: u64,
    /// Until then it calls nobody, because places of an earlier leader may still be missing.
    pub(super) rebuilds_until_ms: u64,
    /// The balance's [`BalanceDemand::refill`] when a place last asked.
    refill: Option<(u64, u64)>,
}

struct Entry {
    owner: Owner,
    cost: u64,
    /// The value that `BalanceLine::called` will have once this place is called, by the last forecast.
    turn_at: Option<i128>,
}

/// The recent calls of a line.
struct Pace {
    since_ms: u64,
    calls: u32,
    cost: i128,
}

impl Pace {
    fn add(&mut self, cost: u64, now_ms: u64) {
        let window_ms = now_ms.saturating_sub(self.since_ms);
        // Halving the window and its sums keeps the rate, and gives new calls more weight.
        if window_ms > PACE_WINDOW_MS && self.calls >= PACE_CALLS_MIN {
            *self = Pace { since_ms: now_ms - window_ms / 2, calls: self.calls / 2, cost: self.cost / 2 };
        }
        self.calls = self.calls.saturating_add(1);
        self.cost += i128::from(cost);
    }
}

/// The time for `amount`, ms, if `rate` units arrive every `per_ms`. `None`: never.
fn time_for(amount: i128, rate: i128, per_ms: u64) -> Option<u64> {
    u64::try_from(amount.max(0).saturating_mul(per_ms.into()).checked_div(rate)?).ok()
}

impl BalanceLine {
    pub(super) fn new(now_ms: u64) -> BalanceLine {
        BalanceLine {
            order: FairQueue::new(usize::MAX, TURNS_WAITING_MAX),
            entries: BTreeMap::new(),
            by_owner: BTreeMap::new(),
            total: 0,
            set_aside: 0,
            called: 0,
            pace: Pace { since_ms: now_ms, calls: 0, cost: 0 },
            next_forecast_ms: 0,
            rebuilds_until_ms: 0,
            refill: None,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// `rank` orders the places of one user.
    pub(super) fn join(&mut self, turn: Turn, user: Option<UserId>, rank: u128) -> Option<Ticket> {
        let entry = Entry { owner: (turn.tenant.clone(), user.clone()), cost: 0, turn_at: None };
        let cost = turn.cost;
        let ticket = self.order.arrive_ranked(turn, user, rank).ok()?;
        self.entries.insert(ticket, entry);
        self.set_cost(ticket, cost);
        Some(ticket)
    }

    /// Removes a place. A called place counts against its tenant's fair share even if its request never ran. Otherwise
    /// a tenant could stay first for ever by not using its turns.
    pub(super) fn leave(&mut self, ticket: Ticket) {
        let cost = self.set_cost(ticket, 0);
        self.entries.remove(&ticket);
        if !self.order.finish(ticket, cost.max(1)) {
            self.order.cancel(ticket);
        }
    }

    /// Removes a place whose request was admitted elsewhere. It does not count against its tenant's share.
    pub(super) fn withdraw(&mut self, ticket: Ticket) {
        self.set_cost(ticket, 0);
        self.entries.remove(&ticket);
        self.order.cancel(ticket);
    }

    /// Corrects a tenant's fair share of a bucket. `difference`: the usage of one request minus its hold.
    pub(super) fn correct_share(&mut self, tenant: &TenantId, weight: u32, difference: i128) {
        let Some((amount, per_ms)) = self.refill else { return };
        let most = i128::from(amount) * i128::from(CORRECTION_REFILL_MS) / i128::from(per_ms.max(1));
        self.order.correct_charge(tenant, weight, difference.clamp(-most, most));
    }

    /// Sets the cost of a place. Returns its previous cost.
    fn set_cost(&mut self, ticket: Ticket, cost: u64) -> u64 {
        let Some(entry) = self.entries.get_mut(&ticket) else { return 0 };
        let change = i128::from(cost) - i128::from(entry.cost);
        self.total += change;
        if self.order.is_running(ticket) {
            self.set_aside += change;
        }
        let owner_cost = self.by_owner.entry(entry.owner.clone()).or_default();
        *owner_cost += change;
        if *owner_cost == 0 {
            self.by_owner.remove(&entry.owner);
        }
        std::mem::replace(&mut entry.cost, cost)
    }

    /// Calls the first places, as long as they fit. Returns whether the place that asks may go on.
    pub(super) fn advance(&mut self, asking: Ticket, balance: &BalanceDemand, now_ms: u64) -> bool {
        // The limit may have been lowered.
        self.refill = balance.refill;
        self.set_cost(asking, balance.cost);
        if now_ms < self.rebuilds_until_ms && !self.is_called(asking) {
            return self.passes_during_rebuild(asking, balance);
        }
        while now_ms >= self.rebuilds_until_ms && self.has_room_for_first(balance) {
            self.call_first(now_ms);
        }
        self.is_called(asking) && !balance.is_short
    }

    /// Whether a new request would have to wait. Like any ask, it calls the places ahead of it that fit. But it is not called
    /// itself, and leaves at once, so it changes neither a share nor the pace.
    pub(super) fn would_hold_back(
        &mut self,
        turn: Turn,
        user: Option<UserId>,
        balance: &BalanceDemand,
        now_ms: u64,
    ) -> bool {
        let Some(asking) = self.join(turn, user, u128::MAX) else { return true };
        let passes = if now_ms < self.rebuilds_until_ms {
            self.passes_during_rebuild(asking, balance)
        } else {
            while self.order.peek() != Some(asking) && self.has_room_for_first(balance) {
                self.call_first(now_ms);
            }
            self.has_room_for_first(balance) && !balance.is_short
        };
        self.withdraw(asking);
        !passes
    }

    /// A request may use what no waiter needs, unless it would overtake a waiter of its own user.
    fn passes_during_rebuild(&self, asking: Ticket, balance: &BalanceDemand) -> bool {
        let owner_cost = self.by_owner.get(&self.entries[&asking].owner);
        let is_alone = owner_cost.is_none_or(|cost| *cost == i128::from(balance.cost));
        is_alone && self.total <= balance.available && !balance.is_short
    }

    fn has_room_for_first(&self, balance: &BalanceDemand) -> bool {
        self.order
            .peek()
            .is_some_and(|first| self.set_aside + i128::from(self.entries[&first].cost) <= balance.available)
    }

    fn call_first(&mut self, now_ms: u64) {
        let first = self.order.start_next().expect("a place waits, and the order has no maximum of slots");
        let cost = self.entries[&first].cost;
        self.set_aside += i128::from(cost);
        self.called += i128::from(cost);
        self.pace.add(cost, now_ms);
    }

    pub(super) fn is_called(&self, ticket: Ticket) -> bool {
        self.order.is_running(ticket)
    }

    /// Whether this place will hardly get its turn within `left_ms`.
    pub(super) fn is_hopeless(
        &self,
        ticket: Ticket,
        balance: &BalanceDemand,
        left_ms: u64,
        now_ms: u64,
    ) -> bool {
        if balance.refill.is_some() {
            self.exceeds_refill(ticket, balance, left_ms, now_ms)
        } else {
            // A job may queue for a provider: that is what its quota's line is for.
            !balance.is_quota && self.exceeds_slots(ticket, balance, left_ms, now_ms)
        }
    }

    /// Whether a concurrency cap cannot serve this place and its user's other places in time.
    fn exceeds_slots(&self, ticket: Ticket, balance: &BalanceDemand, left_ms: u64, now_ms: u64) -> bool {
        let wanted = self.by_owner.get(&self.entries[&ticket].owner).copied().unwrap_or(0);
        let slots = balance.available.saturating_add_unsigned(balance.held);
        let turns = (left_ms / SLOT_USE_MS).max(WAITERS_PER_SLOT_MIN);
        let is_pace_enough = self.pace.calls >= PACE_CALLS_MIN / 2
            && self.estimate_wait_ms(wanted, balance, now_ms).is_some_and(|ms| ms <= left_ms);
        wanted > slots.saturating_mul(turns.into()) && !is_pace_enough
    }

    /// Whether a bucket cannot cover this place and its user's other places within `left_ms`, even if all reserved
    /// amounts were returned.
    ///
    /// Most requests reserve more than they use, and return the rest. So a line may move much faster than the bucket
    /// refills. That is why the user's other places count only once the pace is known.
    fn exceeds_refill(&self, ticket: Ticket, balance: &BalanceDemand, left_ms: u64, now_ms: u64) -> bool {
        let window_ms = now_ms.saturating_sub(self.pace.since_ms);
        let knows_pace = self.pace.calls >= PACE_CALLS_MIN / 2 && window_ms >= PACE_WINDOW_MS / 2;
        let owner_cost = if knows_pace { self.by_owner.get(&self.entries[&ticket].owner) } else { None };
        let wanted = owner_cost.copied().unwrap_or(balance.cost.into());
        let missing = wanted.saturating_sub(balance.available).saturating_sub_unsigned(balance.held);
        missing > 0 && self.estimate_wait_ms(missing, balance, now_ms).is_none_or(|ms| ms > left_ms)
    }

    pub(super) fn has_several_places(&self) -> bool {
        self.entries.len() > 1
    }

    /// A guess at the time until a place is called.
    pub(super) fn estimate_turn_ms(
        &mut self,
        ticket: Ticket,
        balance: &BalanceDemand,
        now_ms: u64,
    ) -> Option<u64> {
        if now_ms >= self.next_forecast_ms {
            self.forecast(now_ms);
        }
        let entry = &self.entries[&ticket];
        let ahead = (entry.turn_at? - self.called).max(entry.cost.into());
        let missing = (ahead + self.set_aside).saturating_sub(balance.available);
        self.estimate_wait_ms(missing, balance, now_ms)
    }

    /// A guess at the time until all places are served. Before then, a request that does not wait will hardly pass.
    pub(super) fn estimate_end_ms(&self, balance: &BalanceDemand, now_ms: u64) -> Option<u64> {
        self.estimate_wait_ms(self.total.saturating_sub(balance.available), balance, now_ms)
    }

    /// How long an amount takes, by the refill or by the pace of the line, whichever is faster.
    fn estimate_wait_ms(&self, missing: i128, balance: &BalanceDemand, now_ms: u64) -> Option<u64> {
        let by_refill = balance.refill.and_then(|(amount, per_ms)| time_for(missing, amount.into(), per_ms));
        let by_pace = time_for(missing, self.pace.cost, now_ms.saturating_sub(self.pace.since_ms));
        by_refill.into_iter().chain(by_pace).min()
    }

    /// Simulates calling all places in order, to estimate the turn of each. A long line does that less often.
    fn forecast(&mut self, now_ms: u64) {
        let mut order = self.order.clone();
        let mut called = self.called;
        while let Some(entry) = order.start_next().and_then(|ticket| self.entries.get_mut(&ticket)) {
            called += i128::from(entry.cost);
            entry.turn_at = Some(called);
        }
        self.next_forecast_ms = now_ms + FORECAST_MS_MIN.max(self.len() as u64 / FORECAST_PLACES_PER_MS);
    }
}
