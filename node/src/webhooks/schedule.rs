//! Decides which event is due for which webhook, and when. Has no I/O and no clock.

use std::collections::{BTreeMap, VecDeque};

use holdfast_ledger::ids::TenantId;

use crate::limits::{
    WEBHOOK_CURSOR_LAG_MAX, WEBHOOK_PAUSE_MS_MAX, WEBHOOK_PAUSE_MS_MIN, WEBHOOKS_UNDER_WAY_MAX,
};

/// The progress of one webhook through its tenant's events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Queue {
    /// Numbers of events that are still to be delivered, in order.
    waiting: VecDeque<u64>,
    /// All events up to this number are delivered.
    delivered: u64,
    /// The webhook's cursor in the book.
    recorded: u64,
    /// First and last number of events that the book removed before their delivery. Some may be of other tenants.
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
        !self.under_way && !self.waiting.is_empty()
    }
}

/// An event to send to its tenant's webhook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DueEvent {
    pub(super) tenant: TenantId,
    pub(super) sequence: u64,
    /// First and last number of events that the book removed before their delivery.
    pub(super) missed: Option<(u64, u64)>,
}

/// The progress of all webhooks.
#[derive(Clone, Debug, Default)]
pub(super) struct Schedule {
    queues: BTreeMap<TenantId, Queue>,
    /// The number of the last event so far.
    seen: u64,
    under_way: usize,
}

impl Schedule {
    /// Begins at the webhooks' cursors in the book. `first_kept` is the first event that the book keeps. The caller must pass
    /// all events from there on to [`Schedule::on_event`], even those before a cursor.
    pub(super) fn begin(cursors: impl Iterator<Item = (TenantId, u64)>, first_kept: u64) -> Schedule {
        let mut schedule = Schedule { seen: first_kept.saturating_sub(1), ..Schedule::default() };
        for (tenant, cursor) in cursors {
            schedule.add(tenant, cursor, first_kept);
        }
        schedule
    }

    fn add(&mut self, tenant: TenantId, cursor: u64, first_kept: u64) {
        let missed = (cursor + 1 < first_kept).then(|| (cursor + 1, first_kept - 1));
        let queue = Queue { delivered: cursor, recorded: cursor, missed, ..Queue::default() };
        self.queues.insert(tenant, queue);
    }

    /// The number of the last event so far.
    pub(super) fn seen(&self) -> u64 {
        self.seen
    }

    /// Notes that a webhook was set, or removed if `cursor` is `None`.
    pub(super) fn on_webhook(&mut self, tenant: &TenantId, cursor: Option<u64>) {
        match (cursor, self.queues.contains_key(tenant)) {
            (Some(cursor), false) => self.add(tenant.clone(), cursor, cursor + 1),
            (Some(_), true) => self.retry(tenant),
            (None, _) => {
                if let Some(queue) = self.queues.remove(tenant) {
                    self.under_way -= usize::from(queue.under_way);
                }
            }
        }
    }

    /// The webhook has a new address or key, so the next attempt is due at once.
    fn retry(&mut self, tenant: &TenantId) {
        if let Some(queue) = self.queues.get_mut(tenant) {
            (queue.failures, queue.due_ms) = (0, 0);
        }
    }

    /// Adds the next event, with its tenant.
    pub(super) fn on_event(&mut self, sequence: u64, tenant: Option<&TenantId>) {
        self.seen = self.seen.max(sequence);
        let queue = tenant.and_then(|tenant| self.queues.get_mut(tenant));
        if let Some(queue) = queue.filter(|queue| sequence > queue.delivered) {
            queue.waiting.push_back(sequence);
        }
    }

    /// The events to send now, at most one for each webhook. They count as under way from now on.
    pub(super) fn take_due(&mut self, now_ms: u64) -> Vec<DueEvent> {
        let mut idle: Vec<(&TenantId, &mut Queue)> = self.queues.iter_mut().collect();
        idle.retain(|(_, queue)| queue.is_idle() && queue.due_ms <= now_ms);
        // Webhooks without a failure come first, because their `due_ms` is 0. The most overdue webhooks follow.
        idle.sort_by_key(|(_, queue)| queue.due_ms);
        idle.truncate(WEBHOOKS_UNDER_WAY_MAX.saturating_sub(self.under_way));
        let mut due = Vec::new();
        for (tenant, queue) in idle {
            let Some(sequence) = queue.waiting.front().copied() else { continue };
            queue.under_way = true;
            due.push(DueEvent { tenant: tenant.clone(), sequence, missed: queue.missed });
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
    pub(super) fn on_delivered(&mut self, tenant: &TenantId, sequence: u64) {
        let Some(queue) = self.ended(tenant) else { return };
        queue.waiting.retain(|waiting| *waiting > sequence);
        queue.delivered = queue.delivered.max(sequence);
        (queue.failures, queue.problem, queue.missed, queue.due_ms) = (0, None, None, 0);
    }

    /// The book removed an event before its delivery.
    pub(super) fn on_forgotten(&mut self, tenant: &TenantId, sequence: u64) {
        let Some(queue) = self.ended(tenant) else { return };
        queue.waiting.retain(|waiting| *waiting > sequence);
        let first = queue.missed.map_or(sequence, |(first, _)| first);
        queue.missed = Some((first, sequence));
    }

    /// A delivery failed. The next attempt comes after a pause that doubles each time. `random` shortens the pause by up to
    /// half, so that the webhooks of one host are not all tried at the same time.
    pub(super) fn on_failed(&mut self, tenant: &TenantId, problem: String, now_ms: u64, random: u32) {
        let Some(queue) = self.ended(tenant) else { return };
        let doubled = WEBHOOK_PAUSE_MS_MIN << queue.failures.min(16);
        let pause_ms = doubled.min(WEBHOOK_PAUSE_MS_MAX);
        let shorter_ms = ((pause_ms / 2) * u64::from(random)) >> 32;
        queue.failures += 1;
        queue.problem = Some(problem);
        queue.due_ms = now_ms + pause_ms - shorter_ms;
    }

    fn ended(&mut self, tenant: &TenantId) -> Option<&mut Queue> {
        let queue = self.queues.get_mut(tenant).filter(|queue| queue.under_way)?;
        queue.under_way = false;
        self.under_way -= 1;
        Some(queue)
    }

    /// The cursors to store in the book: those of webhooks with new deliveries, and those that are far behind because there
    /// was nothing to deliver. Without the latter, a cursor could fall behind the events that the book keeps.
    pub(super) fn to_record(&self) -> Vec<(TenantId, u64)> {
        let cursors = self.queues.iter().filter_map(|(tenant, queue)| {
            // If nothing waits, all events so far are delivered or of other tenants.
            let reached = match queue.waiting.front() {
                Some(next) => next - 1,
                None => self.seen,
            };
            let lags = reached.saturating_sub(queue.recorded) >= WEBHOOK_CURSOR_LAG_MAX;
            (queue.delivered > queue.recorded || lags).then(|| (tenant.clone(), reached))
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

    /// The number of the first event that waits for any webhook.
    pub(super) fn oldest_waiting(&self) -> Option<u64> {
        self.queues.values().filter_map(|queue| queue.waiting.front().copied()).min()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn tenant(name: &str) -> TenantId {
        name.parse().unwrap()
    }

    fn sequences(due: &[DueEvent]) -> Vec<(String, u64)> {
        due.iter().map(|due| (due.tenant.to_string(), due.sequence)).collect()
    }

    /// Webhooks of acme and beta, and events 1 to 6 of acme, nobody, beta, acme, beta, acme.
    fn two() -> Schedule {
        let (acme, beta) = (tenant("acme"), tenant("beta"));
        let mut schedule = Schedule::begin([(acme.clone(), 0), (beta.clone(), 3)].into_iter(), 1);
        for (sequence, about) in [
            (1, Some(&acme)),
            (2, None),
            (3, Some(&beta)),
            (4, Some(&acme)),
            (5, Some(&beta)),
            (6, Some(&acme)),
        ] {
            schedule.on_event(sequence, about);
        }
        schedule
    }

    #[test]
    fn each_webhook_has_its_events_in_order_and_one_at_a_time() {
        let mut schedule = two();
        assert_eq!(sequences(&schedule.take_due(0)), [("acme".into(), 1), ("beta".into(), 5)]);
        assert_eq!(schedule.take_due(0), []);
        schedule.on_delivered(&tenant("acme"), 1);
        assert_eq!(sequences(&schedule.take_due(0)), [("acme".into(), 4)]);
        // The cursor of acme goes up to the event before its next one. Nothing of beta is delivered yet.
        assert_eq!(schedule.to_record(), [(tenant("acme"), 3)]);
        schedule.on_delivered(&tenant("beta"), 5);
        assert_eq!(schedule.to_record(), [(tenant("acme"), 3), (tenant("beta"), 6)]);
        schedule.on_recorded(&[(tenant("acme"), 3), (tenant("beta"), 6)]);
        assert_eq!(schedule.to_record(), []);
    }

    #[test]
    fn a_webhook_that_fails_is_tried_again_later_and_holds_up_nobody() {
        let (acme, mut schedule) = (tenant("acme"), two());
        let mut now_ms = 0;
        let mut pauses = Vec::new();
        for failures in 1..=12 {
            let due = schedule.take_due(now_ms);
            assert!(sequences(&due).contains(&("acme".into(), 1)), "{due:?}");
            schedule.on_failed(&acme, "status 500".into(), now_ms, 0);
            assert_eq!(schedule.problems()[&acme], (failures, "status 500".into()));
            schedule.on_delivered(&tenant("beta"), 5);
            let due_ms = schedule.next_due_ms().unwrap();
            assert_eq!(schedule.take_due(due_ms - 1), []);
            pauses.push(due_ms - now_ms);
            now_ms = due_ms;
        }
        assert_eq!(pauses[..4], [1_000, 2_000, 4_000, 8_000]);
        assert_eq!(pauses.last(), Some(&WEBHOOK_PAUSE_MS_MAX));
        // The pause may be shortened by up to half. There is no pause after the address was changed.
        schedule.take_due(now_ms);
        schedule.on_failed(&acme, "status 500".into(), now_ms, u32::MAX);
        let pause_ms = schedule.next_due_ms().unwrap() - now_ms;
        assert!((WEBHOOK_PAUSE_MS_MAX / 2..WEBHOOK_PAUSE_MS_MAX).contains(&pause_ms), "{pause_ms}");
        schedule.on_webhook(&acme, Some(0));
        assert_eq!(sequences(&schedule.take_due(now_ms)), [("acme".into(), 1)]);
        schedule.on_delivered(&acme, 1);
        assert!(schedule.problems().is_empty());
    }

    #[test]
    fn what_is_not_kept_any_more_is_told_with_the_next_delivery() {
        let mut schedule = Schedule::begin([(tenant("acme"), 10)].into_iter(), 51);
        schedule.on_event(51, Some(&tenant("acme")));
        let due = schedule.take_due(0);
        assert_eq!(due[0].missed, Some((11, 50)));
        schedule.on_delivered(&tenant("acme"), 51);
        schedule.on_event(52, Some(&tenant("acme")));
        assert_eq!(schedule.take_due(0)[0].missed, None);
    }

    #[test]
    fn a_webhook_without_events_is_recorded_before_its_cursor_is_out_of_sight() {
        let mut schedule = Schedule::begin([(tenant("acme"), 0)].into_iter(), 1);
        for sequence in 1..WEBHOOK_CURSOR_LAG_MAX {
            schedule.on_event(sequence, None);
        }
        assert_eq!(schedule.to_record(), []);
        schedule.on_event(WEBHOOK_CURSOR_LAG_MAX, None);
        assert_eq!(schedule.to_record(), [(tenant("acme"), WEBHOOK_CURSOR_LAG_MAX)]);
    }

    #[test]
    fn no_more_are_under_way_than_may_be_and_those_that_failed_come_last() {
        let names: Vec<TenantId> =
            (0..WEBHOOKS_UNDER_WAY_MAX + 5).map(|i| tenant(&format!("t{i:03}"))).collect();
        let mut schedule = Schedule::begin(names.iter().map(|name| (name.clone(), 0)), 1);
        for (sequence, name) in (1..).zip(&names) {
            schedule.on_event(sequence, Some(name));
        }
        let first = schedule.take_due(0);
        assert_eq!(first.len(), WEBHOOKS_UNDER_WAY_MAX);
        assert_eq!(schedule.next_due_ms(), None, "nothing can be begun");
        for due in &first {
            schedule.on_failed(&due.tenant, "time-out".into(), 0, 0);
        }
        let second = schedule.take_due(1_000_000);
        assert_eq!(
            second[..5].iter().map(|due| due.tenant.clone()).collect::<Vec<_>>(),
            names[first.len()..]
        );
        // A removed webhook makes room for another one.
        schedule.on_webhook(&second[0].tenant, None);
        assert_eq!(schedule.take_due(1_000_000).len(), 1);
    }
}
