//! Counts how many slots each subject uses at this gateway, to choose the size of its emergency shard. Unlike a token,
//! a slot is free again when its request ends. So a shard needs only as many slots as were in use at the same time.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_proto::ledger::command::Request;

use super::{Shards, find_emergency_settings};
use crate::admission::engine::limits::{RESERVATIONS_KNOWN_MAX, SLOTS_UNSEEN_MS};
use crate::admission::engine::policy::Policy;
use crate::core::wallet::NamedSubject;
use crate::{Decided, Done, ReservationId, Unit, v1};

/// The slots in use at this gateway.
#[derive(Default)]
pub(super) struct Slots {
    by_subject: BTreeMap<NamedSubject, u128>,
    /// Reservations that callers end themselves.
    reserved: BTreeMap<ReservationId, CallerSlots>,
}

struct CallerSlots {
    subject: NamedSubject,
    slots: u64,
    /// It may end at another gateway, so it counts only until this time.
    until_ms: u64,
}

/// The slots of a running request. They are in use until this is dropped.
pub struct SlotsInUse {
    shards: Arc<Shards>,
    subject: NamedSubject,
    slots: u64,
}

impl Slots {
    /// Returns how many slots the subject uses now.
    fn take(&mut self, subject: &NamedSubject, slots: u64) -> u64 {
        let in_use = self.by_subject.entry(subject.clone()).or_default();
        *in_use += u128::from(slots);
        u64::try_from(*in_use).unwrap_or(u64::MAX)
    }

    fn free(&mut self, subject: &NamedSubject, slots: u64) {
        let Some(in_use) = self.by_subject.get_mut(subject) else { return };
        *in_use -= u128::from(slots);
        if *in_use == 0 {
            self.by_subject.remove(subject);
        }
    }

    fn end(&mut self, id: ReservationId) {
        if let Some(ended) = self.reserved.remove(&id) {
            self.free(&ended.subject, ended.slots);
        }
    }

    /// Stops counting the reservations whose end this gateway has not seen in time.
    pub(super) fn forget_expired(&mut self, now_ms: u64) {
        let old = self.reserved.iter().filter(|(_, reserved)| reserved.until_ms <= now_ms);
        let ids: Vec<_> = old.map(|(id, _)| *id).collect();
        for id in ids {
            self.end(id);
        }
    }
}

impl Shards {
    /// Counts the slots of a request that this gateway runs.
    pub fn count_slots(self: &Arc<Self>, request: &Request, policy: &Policy) -> Option<SlotsInUse> {
        let (subject, slots) = find_limited_slots(request, policy)?;
        let now_ms = self.clock.now_ms();
        let mut state = self.lock_state();
        let in_use = state.slots.take(&subject, slots);
        state.keeper.note_slots(&subject, in_use, now_ms);
        Some(SlotsInUse { shards: Arc::clone(self), subject, slots })
    }

    /// As [`Shards::record_admission`], for a reservation that its caller ends. Counts its slots until [`Shards::record_answer`] tells its end.
    pub fn record_reservation(&self, request: &Request, decided: &Decided, policy: &Policy) {
        self.record_admission(request, policy);
        let Done::Receipt(receipt) = &decided.done else { return };
        let Some((subject, slots)) = find_limited_slots(request, policy) else { return };
        // No more can be in use here than the tenant holds at all gateways.
        let caps = policy.list_applicable_limits(request, &decided.quota).map(|counted| counted.line);
        let caps = caps.filter(|row| row.unit() == v1::Unit::Slots && row.level() == v1::Level::Tenant);
        let held = caps.map(|row| row.held).min();
        // The reservation may end unseen at another gateway. If the ledger's figure bounds the count, keep counting it
        // for the lifetime of a shard. Otherwise use `SLOTS_UNSEEN_MS`.
        let ttl_ms = find_emergency_settings(request, policy).map(|emergency| emergency.ttl_ms);
        let counts_ms = held.and(ttl_ms).unwrap_or(SLOTS_UNSEEN_MS);
        let now_ms = self.clock.now_ms();
        let mut state = self.lock_state();
        state.slots.end(receipt.id);
        if receipt.state.is_open() && state.slots.reserved.len() < RESERVATIONS_KNOWN_MAX {
            let in_use = state.slots.take(&subject, slots);
            state.keeper.note_slots(&subject, in_use.min(held.unwrap_or(u64::MAX)), now_ms);
            let until_ms = now_ms.saturating_add(counts_ms);
            state.slots.reserved.insert(receipt.id, CallerSlots { subject, slots, until_ms });
        }
    }

    /// Notes an answer of the ledger about a reservation.
    pub fn record_answer(&self, decided: &Decided) {
        if let Done::Receipt(receipt) = &decided.done
            && !receipt.state.is_open()
        {
            self.lock_state().slots.end(receipt.id);
        }
    }
}

impl Drop for SlotsInUse {
    fn drop(&mut self) {
        self.shards.lock_state().slots.free(&self.subject, self.slots);
    }
}

/// The subject and the slots of a request that may use a shard. `None` also if the plan does not limit its slots: then a generous
/// shard takes nothing from anybody.
fn find_limited_slots(request: &Request, policy: &Policy) -> Option<(NamedSubject, u64)> {
    let emergency = find_emergency_settings(request, policy)?;
    let slots = request.amounts_asked().get(Unit::Slots).filter(|slots| *slots > 0)?;
    let mut limits = policy.limits_for(request);
    let is_scarce = emergency.total_max.get(Unit::Slots).is_some()
        || emergency.per_gateway_max.get(Unit::Slots).is_some()
        || limits.any(|limit| limit.unit == Unit::Slots && policy.is_source_of_shards(limit));
    is_scarce.then(|| (policy.name_shard_subject(request), slots))
}
