//! Extracts the ended reservations and the events that a snapshot still contains. It also finds the revision from which
//! this list is complete. A node uses it to rebuild its history index after a loss of data. No command depends on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::book::BookSnapshot;
use crate::book::reservations::AllReservations;
use crate::event::{Effect, Event};
use crate::exact::Exact;
use crate::limits::{ID_AHEAD_MS, ID_WINDOW_MS_MIN, PLANS_KEPT_MIN};

/// Ended reservations that are remembered and events that are kept, oldest first. Statements are not included, because they do
/// not say which revision archived them.
#[derive(Debug)]
pub struct Retained<'a> {
    /// Every reservation that ended and every event from this revision on is here.
    pub complete_from_revision: u64,
    reservations: AllReservations<'a>,
    items: std::collections::btree_map::IntoValues<SortKey, HistoryItem<'a>>,
}

/// (revision, `RESERVATION_RANK` or `EVENT_RANK`, the reservation's id or the event's number).
type SortKey = (u64, u8, u128);

/// Within one revision, reservations come before events.
const RESERVATION_RANK: u8 = 0;
const EVENT_RANK: u8 = 1;

#[derive(Debug)]
enum HistoryItem<'a> {
    /// The row index of the reservation.
    Ended(u32),
    Corrected(u32),
    Event(&'a Arc<Event>),
}

impl BookSnapshot {
    /// The newest `records_max` ended reservations and events.
    pub fn retained(&self, records_max: usize) -> Retained<'_> {
        let mut items = BTreeMap::new();
        let mut complete_from_revision = self.events_from_revision().max(self.ended_from_revision());
        let events = self.events.iter().map(|event| {
            let sort_key = (event.revision, EVENT_RANK, u128::from(event.sequence));
            (sort_key, HistoryItem::Event(event))
        });
        let reservations = self.reservations.all();
        let ended = reservations.iter().filter_map(|(row_index, row)| {
            let ended = row.ended.as_ref()?;
            Some(((ended.revision, RESERVATION_RANK, row.id.0), HistoryItem::Ended(row_index)))
        });
        let corrected = reservations.iter().filter_map(|(row_index, row)| {
            let correction = row.estimate()?.correction.as_ref()?;
            Some(((correction.revision, RESERVATION_RANK, row.id.0), HistoryItem::Corrected(row_index)))
        });
        for (sort_key, item) in events.chain(ended).chain(corrected) {
            items.insert(sort_key, item);
            if items.len() > records_max
                && let Some(((revision, ..), _)) = items.pop_first()
            {
                complete_from_revision = complete_from_revision.max(revision.plus(1));
            }
        }
        Retained { complete_from_revision, reservations, items: items.into_values() }
    }

    /// Every event from this revision on is kept.
    fn events_from_revision(&self) -> u64 {
        let header = self.header();
        // Events are numbered from 1. If earlier ones are gone, the revision of the oldest kept event may be
        // incomplete.
        match self.events.front() {
            Some(oldest) if oldest.sequence > 1 => oldest.revision.plus(1),
            None if header.event_sequence > 0 => header.revision.plus(1),
            _ => 1,
        }
    }

    /// Every reservation that ended from this revision on is remembered.
    fn ended_from_revision(&self) -> u64 {
        let Some(forgotten_ms) = self.forgotten_until_ms() else { return 1 };
        // Finds the first revision after that instant. Uses all rows that have a time and a revision, since both values only
        // grow.
        let rows = self.reservations.all().iter().flat_map(|(_, kept)| {
            let ended = kept.ended.as_ref().map(|ended| (ended.at_ms, ended.revision.plus(1)));
            [Some((kept.reserved_at_ms, kept.reserved_revision)), ended]
        });
        // Events and ends that timer work made have the revision of the command before, which may be much older.
        let events = self.events.iter().map(|event| (event.at_ms, event.revision.plus(1)));
        let since = rows.flatten().chain(events).filter(|(at_ms, _)| *at_ms > forgotten_ms);
        since.map(|(_, revision)| revision).min().unwrap_or(self.header().revision.plus(1))
    }

    /// Every reservation that ended after this instant is still remembered, ms. `None`: none was ever forgotten. A reservation is
    /// remembered for the id window of the active plan at its end, plus [`ID_AHEAD_MS`].
    fn forgotten_until_ms(&self) -> Option<u64> {
        let cutoff_for_window =
            |window_ms: u64| self.header().clock_ms.checked_sub(window_ms.saturating_add(ID_AHEAD_MS));
        // Only the newest plans are kept without gaps.
        let newest = &self.plans[self.plans.len().saturating_sub(PLANS_KEPT_MIN)..];
        let since_ms = newest.first()?.published.published_at_ms;
        let window_ms = newest.iter().map(|plan| plan.published.plan.id_window_ms).min()?;
        let recent_cutoff_ms = cutoff_for_window(window_ms).filter(|until_ms| *until_ms >= since_ms);
        if self.plans.len() < PLANS_KEPT_MIN {
            return recent_cutoff_ms;
        }
        // A missing plan may have had the shortest possible window.
        let older_cutoff_ms = cutoff_for_window(ID_WINDOW_MS_MIN).map(|until_ms| until_ms.min(since_ms));
        recent_cutoff_ms.max(older_cutoff_ms)
    }
}

impl Iterator for Retained<'_> {
    type Item = Effect;

    fn next(&mut self) -> Option<Effect> {
        Some(match self.items.next()? {
            // The state of an ended reservation does not depend on the time.
            HistoryItem::Ended(row_index) => {
                Effect::Ended(Arc::new(self.reservations.find(row_index)?.receipt_at_end()))
            }
            HistoryItem::Corrected(row_index) => {
                Effect::Ended(Arc::new(self.reservations.find(row_index)?.receipt(0)))
            }
            HistoryItem::Event(event) => Effect::Event(Arc::clone(event)),
        })
    }
}
