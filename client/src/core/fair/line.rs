//! The waiting requests of one tenant, in the order in which they start.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::Ticket;
use crate::limits::PRIORITY_LEAD_MAX;

/// The properties of a request that decide when it is due.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    pub(super) priority: u32,
    pub(super) cost: u64,
}

/// Higher priority goes first, then the older request. But the oldest request gets at least one of every [`PRIORITY_LEAD_MAX`]
/// consecutive starts. So a request with k older ones starts with the (k + 1) · `PRIORITY_LEAD_MAX`th start at the latest.
#[derive(Debug, Default)]
pub(super) struct Line {
    by_age: BTreeMap<Ticket, Wanted>,
    by_priority: BTreeSet<(Reverse<u32>, Ticket)>,
    /// The number of starts since the oldest request was last chosen.
    overtaken: u32,
}

impl Line {
    pub(super) fn len(&self) -> usize {
        self.by_age.len()
    }

    pub(super) fn push(&mut self, ticket: Ticket, wanted: Wanted) {
        self.by_age.insert(ticket, wanted);
        self.by_priority.insert((Reverse(wanted.priority), ticket));
    }

    pub(super) fn next(&self) -> Option<(Ticket, Wanted)> {
        let next = if self.overtaken + 1 < PRIORITY_LEAD_MAX {
            let (_, ticket) = self.by_priority.first()?;
            self.by_age.get_key_value(ticket)
        } else {
            self.by_age.first_key_value()
        };
        next.map(|(ticket, wanted)| (*ticket, *wanted))
    }

    /// Removes a request that starts.
    pub(super) fn start(&mut self, ticket: Ticket) {
        let oldest = self.by_age.first_key_value().map(|(oldest, _)| *oldest);
        self.overtaken = if oldest == Some(ticket) { 0 } else { self.overtaken + 1 };
        self.remove(ticket);
    }

    /// Removes a request that will not start.
    pub(super) fn remove(&mut self, ticket: Ticket) {
        if let Some(wanted) = self.by_age.remove(&ticket) {
            self.by_priority.remove(&(Reverse(wanted.priority), ticket));
        }
    }
}
