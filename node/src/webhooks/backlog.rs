//! The events that wait for one webhook. Each tenant's are in order, and tenants take turns. So many events of one tenant do
//! not delay another tenant's on the platform's webhook.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use holdfast_ledger::event::Event;
use holdfast_ledger::ids::TenantId;

/// Whose turn it is. `None`: that of the events without a tenant.
pub(super) type Turn = Option<TenantId>;

#[derive(Clone, Debug, Default)]
pub(super) struct Backlog {
    events: BTreeMap<u64, Arc<Event>>,
    /// The numbers of each tenant's events, ascending. No list is empty.
    queues: BTreeMap<Turn, VecDeque<u64>>,
    /// The keys of `queues`, the next one first.
    turns: VecDeque<Turn>,
}

impl Backlog {
    pub(super) fn len(&self) -> usize {
        self.events.len()
    }

    /// Adds an event that is later than all others.
    pub(super) fn push(&mut self, event: &Arc<Event>) {
        let turn = event.kind.addressee();
        let queue = self.queues.entry(turn.clone()).or_default();
        if queue.is_empty() {
            self.turns.push_back(turn);
        }
        queue.push_back(event.sequence);
        self.events.insert(event.sequence, Arc::clone(event));
    }

    pub(super) fn oldest(&self) -> Option<&Arc<Event>> {
        self.events.values().next()
    }

    /// The event to send next.
    pub(super) fn next(&self) -> Option<&Arc<Event>> {
        self.events.get(self.queues.get(self.turns.front()?)?.front()?)
    }

    /// Removes the next event if it has this number, and gives the turn to the next tenant.
    pub(super) fn pop(&mut self, sequence: u64) {
        if self.next().is_none_or(|next| next.sequence != sequence) {
            return;
        }
        self.events.remove(&sequence);
        let Some(turn) = self.turns.pop_front() else { return };
        let Some(queue) = self.queues.get_mut(&turn) else { return };
        queue.pop_front();
        if queue.is_empty() {
            self.queues.remove(&turn);
        } else {
            self.turns.push_back(turn);
        }
    }

    /// For each tenant that has events below this number: how many it has.
    pub(super) fn counts_below(&self, sequence: u64) -> impl Iterator<Item = (&Turn, usize)> {
        let counts =
            self.queues.iter().map(move |(turn, queue)| (turn, queue.partition_point(|at| *at < sequence)));
        counts.filter(|(_, count)| *count > 0)
    }

    /// Removes the events with a number below `sequence`, but only those of the tenants in `tenants`. Returns the lowest and
    /// the highest removed number.
    pub(super) fn drop_below(&mut self, sequence: u64, tenants: &[Turn]) -> Option<(u64, u64)> {
        let mut dropped = Vec::new();
        for turn in tenants {
            let Some(queue) = self.queues.get_mut(turn) else { continue };
            dropped.extend(queue.drain(..queue.partition_point(|number| *number < sequence)));
        }
        for sequence in &dropped {
            self.events.remove(sequence);
        }
        self.queues.retain(|_, queue| !queue.is_empty());
        self.turns.retain(|turn| self.queues.contains_key(turn));
        Some((*dropped.iter().min()?, *dropped.iter().max()?))
    }
}
