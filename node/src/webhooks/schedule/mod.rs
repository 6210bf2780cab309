//! Decides which event is due for which webhook, and when. Has no I/O and no clock.
//!
//! The book keeps the newest events, and a cursor for each webhook. A new leader continues at the cursors.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_ledger::event::Event;
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::webhook::WebhookRow;

use super::audience::{owners, should_receive};
use super::backlog::{Backlog, Turn};
use super::post::DeliveryFailure;
use crate::limits::{
    WEBHOOK_CURSOR_LAG_MAX, WEBHOOK_EVENTS_WAITING_MAX, WEBHOOK_PAUSE_MS_MAX, WEBHOOK_PAUSE_MS_MIN,
    WEBHOOK_SLACK_PAUSE_MS, WEBHOOKS_UNDER_WAY_MAX,
};

/// The progress of one webhook through its events.
#[derive(Clone, Debug, Default)]
struct Queue {
    is_chat: bool,
    waiting: Backlog,
    /// The highest number that was delivered or recorded.
    delivered: u64,
    /// The webhook's cursor in the book.
    recorded: u64,
    /// First and last number of events that were lost before their delivery. Some between them may be of other tenants.
    missed: Option<(u64, u64)>,
    under_way: bool,
    failures: u32,
    problem: Option<String>,
    /// Time of the next attempt, ms.
    due_ms: u64,
}

impl Queue {
    /// Whether an event waits and no delivery is under way.
    fn is_idle(&self) -> bool {
        !self.under_way && self.waiting.len() > 0
    }

    fn note_missed(&mut self, (first, last): (u64, u64)) {
        let (known_first, known_last) = self.missed.unwrap_or((first, last));
        self.missed = Some((first.min(known_first), last.max(known_last)));
    }
}

/// An event to send to a webhook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DueEvent {
    /// The webhook's tenant, or the platform.
    pub(super) tenant: TenantId,
    pub(super) event: Arc<Event>,
    /// First and last number of events that were lost before their delivery.
    pub(super) missed: Option<(u64, u64)>,
}

/// The progress of all webhooks.
#[derive(Clone, Debug, Default)]
pub(super) struct Schedule {
    queues: BTreeMap<TenantId, Queue>,
    /// The number of the last event so far.
    last_sequence: u64,
    under_way: usize,
}

impl Schedule {
    /// Begins at the webhooks' cursors in the book. `first_kept` is the first event that the book keeps. The caller must pass
    /// all events from there on to [`Schedule::on_event`], even those before a cursor.
    pub(super) fn begin<'a>(rows: impl Iterator<Item = &'a WebhookRow>, first_kept: u64) -> Schedule {
        let mut schedule = Schedule { last_sequence: first_kept.saturating_sub(1), ..Schedule::default() };
        for row in rows {
            schedule.add(row, first_kept);
        }
        schedule
    }

    fn add(&mut self, row: &WebhookRow, first_kept: u64) {
        let cursor = row.cursor;
        let is_chat = row.webhook.url.is_chat();
        let missed = (cursor + 1 < first_kept).then(|| (cursor + 1, first_kept - 1));
        let queue = Queue { is_chat, delivered: cursor, recorded: cursor, missed, ..Queue::default() };
        self.queues.insert(row.tenant.clone(), queue);
    }

    /// The number of the last event so far.
    pub(super) fn last_event_number(&self) -> u64 {
        self.last_sequence
    }

    /// Notes that a webhook was set, or removed if `row` is `None`.
    pub(super) fn on_webhook(&mut self, tenant: &TenantId, row: Option<&WebhookRow>) {
        match (row, self.queues.get_mut(tenant)) {
            (Some(row), None) => self.add(row, row.cursor + 1),
            // It has a new address or key, so the next attempt is due at once.
            (Some(row), Some(queue)) => {
                queue.is_chat = row.webhook.url.is_chat();
                queue.failures = 0;
                queue.due_ms = 0;
            }
            (None, _) => {
                if let Some(queue) = self.queues.remove(tenant) {
                    self.under_way -= usize::from(queue.under_way);
                }
            }
        }
    }

    /// Adds the next event.
    pub(super) fn on_event(&mut self, event: &Arc<Event>) {
        self.last_sequence = self.last_sequence.max(event.sequence);
        for owner in owners(&event.kind) {
            let Some(queue) = self.queues.get_mut(&owner) else { continue };
            if event.sequence > queue.delivered && should_receive(&owner, queue.is_chat, &event.kind) {
                queue.waiting.push(event);
            }
        }
    }

    /// Limits the number of waiting events. It drops only events before `first_kept`, which the book no longer has. The
    /// tenants with the most such events lose theirs first.
    pub(super) fn drop_excess_events(&mut self, first_kept: u64) {
        let mut waiting: usize = self.queues.values().map(|queue| queue.waiting.len()).sum();
        if waiting <= WEBHOOK_EVENTS_WAITING_MAX {
            return;
        }
        let mut droppable = Vec::new();
        for (owner, queue) in &self.queues {
            droppable
                .extend(queue.waiting.counts_below(first_kept).map(|(turn, count)| (count, owner, turn)));
        }
        droppable.sort_by_key(|(count, ..)| Reverse(*count));
        let mut tenants_by_webhook: BTreeMap<TenantId, Vec<Turn>> = BTreeMap::new();
        for (count, owner, turn) in droppable {
            // Makes room for many events, so that this runs seldom.
            if waiting <= WEBHOOK_EVENTS_WAITING_MAX / 4 * 3 {
                break;
            }
            waiting -= count;
            tenants_by_webhook.entry(owner.clone()).or_default().push(turn.clone());
        }
        for (owner, turns) in tenants_by_webhook {
            let Some(queue) = self.queues.get_mut(&owner) else { continue };
            if let Some(dropped) = queue.waiting.drop_below(first_kept, &turns) {
                queue.note_missed(dropped);
            }
        }
    }

    /// The events to send now, at most one for each webhook. They count as under way from now on.
    pub(super) fn take_due(&mut self, now_ms: u64) -> Vec<DueEvent> {
        let mut idle: Vec<(&TenantId, &mut Queue)> = self.queues.iter_mut().collect();
        idle.retain(|(_, queue)| queue.is_idle() && queue.due_ms <= now_ms);
        // Webhooks without a failure come first, and among equals the one that has waited longest.
        idle.sort_by_key(|(_, queue)| (queue.failures > 0, queue.due_ms));
        idle.truncate(WEBHOOKS_UNDER_WAY_MAX.saturating_sub(self.under_way));
        let mut due = Vec::new();
        for (tenant, queue) in idle {
            let Some(event) = queue.waiting.next().cloned() else { continue };
            queue.under_way = true;
            due.push(DueEvent { tenant: tenant.clone(), event, missed: queue.missed });
        }
        self.under_way += due.len();
        due
    }

    /// The time of the next due delivery, ms. `None` if no delivery can begin by waiting.
    pub(super) fn next_due_ms(&self) -> Option<u64> {
        if self.under_way >= WEBHOOKS_UNDER_WAY_MAX {
            return None;
        }
        self.queues.values().filter(|queue| queue.is_idle()).map(|queue| queue.due_ms).min()
    }

    /// The receiver accepted an event.
    pub(super) fn on_delivered(&mut self, due: &DueEvent, now_ms: u64) {
        let Some(queue) = self.end_delivery(&due.tenant) else { return };
        queue.waiting.pop(due.event.sequence);
        queue.delivered = queue.delivered.max(due.event.sequence);
        // More may have been lost while this delivery was under way.
        queue.missed.take_if(|missed| Some(*missed) == due.missed);
        queue.failures = 0;
        queue.problem = None;
        queue.due_ms = now_ms + if queue.is_chat { WEBHOOK_SLACK_PAUSE_MS } else { 0 };
    }

    /// An event became too old before its delivery.
    pub(super) fn on_forgotten(&mut self, due: &DueEvent) {
        let Some(queue) = self.end_delivery(&due.tenant) else { return };
        queue.waiting.pop(due.event.sequence);
        queue.note_missed((due.event.sequence, due.event.sequence));
    }

    /// A delivery failed. The next attempt comes after a pause that doubles each time, or that the receiver asked for. `random`
    /// shortens the former by up to half, so that the webhooks of one host are not all tried at the same time.
    pub(super) fn on_failed(&mut self, tenant: &TenantId, why: DeliveryFailure, now_ms: u64, random: u32) {
        let Some(queue) = self.end_delivery(tenant) else { return };
        let doubled = WEBHOOK_PAUSE_MS_MIN << queue.failures.min(16);
        let pause_ms = doubled.min(WEBHOOK_PAUSE_MS_MAX);
        // `random / 2^32` is a fraction between 0 and 1.
        let jitter_ms = ((pause_ms / 2) * u64::from(random)) >> 32;
        queue.failures += 1;
        queue.problem = Some(why.problem);
        queue.due_ms = now_ms + (pause_ms - jitter_ms).max(why.retry_after_ms.min(WEBHOOK_PAUSE_MS_MAX));
    }

    fn end_delivery(&mut self, tenant: &TenantId) -> Option<&mut Queue> {
        let queue = self.queues.get_mut(tenant).filter(|queue| queue.under_way)?;
        queue.under_way = false;
        self.under_way -= 1;
        Some(queue)
    }

    /// The cursors to store in the book: those of webhooks with new deliveries, and those that are far behind because there
    /// was nothing to deliver. Without the latter, a cursor could fall behind the events that the book keeps.
    pub(super) fn cursors_to_store(&self) -> Vec<(TenantId, u64)> {
        let cursors = self.queues.iter().filter_map(|(tenant, queue)| {
            // If nothing waits, all events so far are delivered or of other tenants.
            let new_cursor = match queue.waiting.oldest() {
                Some(oldest) => oldest.sequence - 1,
                None => self.last_sequence,
            };
            let is_far_behind = new_cursor.saturating_sub(queue.recorded) >= WEBHOOK_CURSOR_LAG_MAX;
            (queue.delivered.min(new_cursor) > queue.recorded || is_far_behind)
                .then(|| (tenant.clone(), new_cursor))
        });
        cursors.collect()
    }

    /// Notes that the book has stored these cursors.
    pub(super) fn on_recorded(&mut self, cursors: &[(TenantId, u64)]) {
        for (tenant, cursor) in cursors {
            if let Some(queue) = self.queues.get_mut(tenant) {
                queue.recorded = queue.recorded.max(*cursor);
                queue.delivered = queue.delivered.max(*cursor);
            }
        }
    }

    /// The tenants whose last delivery failed, each with the number of failures in a row and the last problem.
    pub(super) fn problems(&self) -> BTreeMap<TenantId, (u32, String)> {
        let failing = self.queues.iter().filter_map(|(tenant, queue)| {
            let problem = queue.problem.clone()?;
            Some((tenant.clone(), (queue.failures, problem)))
        });
        failing.collect()
    }

    /// Book time of the oldest event that waits for any webhook, ms.
    pub(super) fn waiting_since_ms(&self) -> Option<u64> {
        self.queues.values().filter_map(|queue| Some(queue.waiting.oldest()?.at_ms)).min()
    }
}

#[cfg(test)]
mod tests;
