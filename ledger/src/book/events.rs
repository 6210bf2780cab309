//! Events: numbered, kept in the book for a limited time, and written to the usage record.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use crate::book::accounts::adjustments::write_receipt;
use crate::book::accounts::lineage::write_key;
use crate::book::neighbours::NEWER_EVENTS;
use crate::book::plans::amounts::write_amount;
use crate::book::store::bytes::RowBytes;
use crate::book::store::hashing::write_scope;
use crate::book::{Book, CountChange, RowKind};
use crate::dispute::DisputeEvent;
use crate::event::{Effect, Event, EventKind, Progress};
use crate::exact::Exact;
use crate::ids::{RouteName, TenantId, UserId};
use crate::limits::{EVENTS_KEPT_MAX, EVENTS_KEPT_MS};
use crate::plan::Level;
use crate::record::Lane;
use crate::shard::{RunTwice, ShardEvent};
use crate::unit::Unit;
use crate::usage::Content;

impl Book {
    pub(crate) fn push_event(&mut self, kind: EventKind) {
        // Child keys are so many that the events of their balances would push all others out.
        if let EventKind::Crossed { lineage, .. }
        | EventKind::Indebted { lineage, .. }
        | EventKind::Repaid { lineage }
        | EventKind::Forgiven { lineage, .. } = &kind
            && self.is_of_child(lineage)
        {
            return;
        }
        self.header.event_sequence.increase(1);
        let event = Arc::new(Event {
            sequence: self.header.event_sequence,
            at_ms: self.header.clock_ms,
            revision: self.header.revision,
            kind,
        });
        self.keep_event(Arc::clone(&event));
        self.add_note(Content::Event(Arc::clone(&event)));
        self.entry.effects.push(Effect::Event(event));
        while self.events.len() > EVENTS_KEPT_MAX {
            self.forget_oldest_event();
        }
    }

    /// Stores an event as the newest.
    pub(crate) fn keep_event(&mut self, event: Arc<Event>) {
        self.small_sum = self.small_sum.wrapping_add(hash_event(&event));
        self.derived.shares.count(event.kind.tenant(), RowKind::NewerEvent, CountChange::Added);
        self.events.push_back(event);
        // Only the latest `NEWER_EVENTS` events count toward their tenant's share. This event has just left that
        // window.
        if let Some(older) = self.events.iter().nth_back(NEWER_EVENTS) {
            self.derived.shares.count(older.kind.tenant(), RowKind::NewerEvent, CountChange::Removed);
        }
    }

    fn forget_oldest_event(&mut self) {
        if let Some(oldest) = self.events.pop_front() {
            if self.events.len() < NEWER_EVENTS {
                self.derived.shares.count(oldest.kind.tenant(), RowKind::NewerEvent, CountChange::Removed);
            }
            self.small_sum = self.small_sum.wrapping_sub(hash_event(&oldest));
        }
    }

    /// Forgets events that have been kept for as long as the plan says.
    pub(crate) fn forget_events(&mut self, now_ms: u64) {
        for _ in 0..self.timer_work_limits().plain_rows {
            if self.oldest_event_due_ms().is_none_or(|due_ms| due_ms > now_ms) {
                return;
            }
            self.forget_oldest_event();
        }
    }

    /// When the oldest event has been kept for as long as the plan says, ms.
    pub(crate) fn oldest_event_due_ms(&self) -> Option<u64> {
        let kept_ms = self.plan().map_or(EVENTS_KEPT_MS, |plan| plan.plan.events_kept_ms);
        self.events.front().map(|event| event.at_ms.saturating_add(kept_ms))
    }

    /// The number of the first event that is kept; if none is kept, that of the next event.
    pub fn first_event(&self) -> u64 {
        self.events.front().map_or(self.header.event_sequence.plus(1), |event| event.sequence)
    }

    /// The number of the last event, also if it is no longer stored. 0 if there was no event yet.
    pub fn last_event(&self) -> u64 {
        self.header.event_sequence
    }

    /// The events that are kept from a number on, in order. Their numbers have no gaps.
    pub fn events_from(&self, sequence: u64) -> impl Iterator<Item = &Arc<Event>> {
        let passed = usize::try_from(sequence.saturating_sub(self.first_event())).unwrap_or(usize::MAX);
        self.events.range(passed.min(self.events.len())..)
    }
}

pub(crate) fn hash_event(event: &Event) -> u128 {
    let mut out = RowBytes::default();
    out.put_u8(5);
    out.put_u64(event.sequence);
    out.put_u64(event.at_ms);
    out.put_u64(event.revision);
    write_kind(&event.kind, &mut out);
    xxh3_128(out.as_slice())
}

/// Writes the bytes to hash. The first byte marks the kind of event. These numbers are part of the digest, so all nodes
/// must use the same ones.
fn write_kind(kind: &EventKind, out: &mut RowBytes) {
    match kind {
        EventKind::Crossed { lineage, epoch_start_ms, percent, tier, progress } => {
            out.put_u8(1);
            write_key(lineage, out);
            out.put_option(*epoch_start_ms);
            out.put_u8(*percent);
            out.put_u8(*tier as u8);
            if let Some(Progress { unit, currency, used, allowed, epoch_end_ms, runs_out_ms }) =
                progress.as_deref()
            {
                out.put_u8(*unit as u8);
                out.put_optional_text(currency.as_deref());
                out.put_words([*used, *allowed]);
                out.put_options([*epoch_end_ms, *runs_out_ms]);
            }
        }
        EventKind::Indebted { lineage, reservation } => {
            out.put_u8(2);
            write_key(lineage, out);
            out.put_u128(reservation.map_or(0, |reservation| reservation.0));
        }
        EventKind::Repaid { lineage } => {
            out.put_u8(3);
            write_key(lineage, out);
        }
        EventKind::Forgiven { lineage, amount } => {
            out.put_u8(4);
            write_key(lineage, out);
            out.put_u128(*amount);
        }
        EventKind::BoostEnded { lineage, boost } => {
            out.put_u8(12);
            write_key(lineage, out);
            out.put_u128(boost.0);
        }
        EventKind::Breached { reservation, scope, labels, lane, unit, limit, frozen } => {
            out.put_u8(5);
            out.put_u128(reservation.0);
            write_scope(scope, labels, out);
            out.put_u8(*unit as u8);
            out.put_optional_text(limit.as_ref().map(|limit| limit.as_str()));
            write_level(*frozen, out);
            out.put_u8(u8::from(*lane == Lane::Shadow));
        }
        EventKind::Dispute(event) => {
            let DisputeEvent { step, id, tenant, user, route, amounts, actor, reason } = event.as_ref();
            out.put_u8(60);
            out.put_u8(*step as u8);
            out.put_u128(id.0);
            out.put_text(tenant.as_str());
            out.put_optional_text(user.as_ref().map(UserId::as_str));
            out.put_optional_text(route.as_ref().map(RouteName::as_str));
            out.put_options(Unit::ALL.map(|unit| amounts.get(unit)));
            out.put_optional_text(actor.as_ref().map(|actor| actor.as_str()));
            out.put_text(reason);
        }
        EventKind::Unfrozen { scope, labels, actor, reason } => {
            out.put_u8(6);
            write_scope(scope, labels, out);
            out.put_text(actor.as_str());
            out.put_text(reason);
        }
        EventKind::UnknownResolved { reservation, tenant, user, route, actor, reason } => {
            out.put_u8(10);
            out.put_u128(reservation.0);
            out.put_text(tenant.as_str());
            out.put_optional_text(user.as_ref().map(UserId::as_str));
            out.put_text(route.as_str());
            out.put_text(actor.as_str());
            out.put_text(reason);
        }
        EventKind::Frozen { scope, labels, actor, reason } => {
            out.put_u8(11);
            write_scope(scope, labels, out);
            out.put_text(actor.as_str());
            out.put_text(reason);
        }
        EventKind::Adjusted(receipt) => {
            out.put_u8(9);
            write_receipt(receipt, out);
        }
        EventKind::PlanPublished { generation, forced, actor } => {
            out.put_u8(7);
            out.put_u64(*generation);
            out.put_u8(u8::from(*forced));
            out.put_text(actor.as_str());
        }
        EventKind::RolledBack { generation, restored, first, actor } => {
            out.put_u8(20);
            out.put_u64(*generation);
            out.put_u64(*restored);
            out.put_u64(*first);
            out.put_text(actor.as_str());
        }
        EventKind::WebhookSet { tenant, removed, actor } => {
            out.put_u8(25);
            out.put_text(tenant.as_str());
            out.put_u8(u8::from(*removed));
            out.put_text(actor.as_str());
        }
        EventKind::CredentialSet { id, tenant, removed, change, expires_at_ms, actor } => {
            out.put_u8(30);
            out.put_text(id.as_str());
            out.put_optional_text(tenant.as_ref().map(TenantId::as_str));
            out.put_u8(u8::from(*removed));
            out.put_text(actor.as_str());
            if let Some(change) = change {
                out.put_u8(*change as u8);
                out.put_option(*expires_at_ms);
            }
        }
        EventKind::RulesRaised { rules_version, actor } => {
            out.put_u8(35);
            out.put_u32(*rules_version);
            out.put_text(actor.as_str());
        }
        EventKind::Acted(act) => {
            out.put_u8(80);
            out.put_text(&act.kind);
            out.put_text(act.actor.as_str());
            out.put_text(&act.what);
        }
        EventKind::GatewayRegistered { name, boot_epoch } => {
            out.put_u8(40);
            out.put_text(name.as_str());
            out.put_u64(*boot_epoch);
        }
        EventKind::Shard(event) => {
            let ShardEvent { step, id, holder, tenant, route, spent, unknown, actor, reason } =
                event.as_ref();
            out.put_u8(41);
            out.put_u8(*step as u8);
            out.put_u128(id.0);
            out.put_text(holder.as_str());
            out.put_text(tenant.as_str());
            out.put_text(route.as_str());
            out.put_options(Unit::ALL.map(|unit| spent.get(unit)));
            out.put_options(Unit::ALL.map(|unit| unknown.get(unit)));
            out.put_optional_text(actor.as_ref().map(|actor| actor.as_str()));
            out.put_text(reason);
        }
        EventKind::ShardRunTwice(twice) => {
            let RunTwice { shard, gateway, tenant, key, reservation } = twice.as_ref();
            out.put_u8(42);
            out.put_u128(shard.0);
            out.put_text(gateway.as_str());
            out.put_text(tenant.as_str());
            out.put_text(key.as_str());
            out.put_u128(reservation.0);
        }
        EventKind::ShardKeySet { id, removed, actor } => {
            out.put_u8(43);
            out.put_raw(&id.0);
            out.put_u8(u8::from(*removed));
            out.put_text(actor.as_str());
        }
        EventKind::AmountSet(version) => {
            out.put_u8(70);
            write_amount(version, out);
        }
        EventKind::TenantLabelsSet { generation, tenant, labels, actor } => {
            out.put_u8(71);
            out.put_u64(*generation);
            out.put_text(tenant.as_str());
            out.put_text(labels.as_text());
            out.put_text(actor.as_str());
        }
        EventKind::TenantSet { generation, tenant, actor } => {
            out.put_u8(8);
            out.put_u64(*generation);
            out.put_text(tenant.as_str());
            out.put_text(actor.as_str());
        }
    }
}

fn write_level(level: Level, out: &mut RowBytes) {
    out.put_u8(level as u8);
}
