//! The waiting requests of one tenant, in the order in which they start.
//!
//! A *ticket* identifies a request, and older requests have smaller tickets. A user's *round* is its position in the
//! rotation: the lowest round goes next. After a start, the user gets a new, highest round.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::ids::UserId;

use super::Ticket;
use crate::limits::PRIORITY_LEAD_MAX;

/// The properties of a request that decide when it is due.
#[derive(Clone, Copy, Debug)]
pub(super) struct PriorityAndCost {
    pub(super) priority: u32,
    pub(super) cost: u64,
}

/// A user and one of its priorities.
type Owner = (u32, Option<UserId>);

#[derive(Clone, Debug)]
struct WaitingRequest {
    wanted: PriorityAndCost,
    owner: Owner,
    rank: u128,
}

/// Higher priority goes first. Within a priority, users take turns, each with its first request: that of the lowest rank, or else
/// the oldest. But the user of the oldest request of all gets at least one of every [`PRIORITY_LEAD_MAX`] consecutive starts. So
/// a user's first request, with k older ones, starts with the (k + 1) · `PRIORITY_LEAD_MAX`th start at the latest.
#[derive(Clone, Debug, Default)]
pub(super) struct Line {
    requests: BTreeMap<Ticket, WaitingRequest>,
    /// One entry for each request. A start uses up its user's oldest entry, so ranks cannot keep a user the oldest.
    by_age: BTreeMap<Ticket, Owner>,
    by_user: BTreeMap<Owner, UserRequests>,
    /// The first request of each user and priority, by that user's round.
    rotation: BTreeMap<(Reverse<u32>, u64), Ticket>,
    /// The counter from which new rounds are taken.
    rounds: u64,
    /// The number of starts since the user of the oldest request was last chosen.
    overtaken: u32,
}

/// The requests of one user with one priority.
#[derive(Clone, Debug)]
struct UserRequests {
    round: u64,
    by_rank: BTreeSet<(u128, Ticket)>,
    /// Its keys in [`Line::by_age`].
    ages: BTreeSet<Ticket>,
}

impl UserRequests {
    fn first(&self) -> Option<Ticket> {
        self.by_rank.first().map(|(_, ticket)| *ticket)
    }
}

impl Line {
    pub(super) fn len(&self) -> usize {
        self.by_age.len()
    }

    pub(super) fn push(&mut self, ticket: Ticket, wanted: PriorityAndCost, user: Option<UserId>, rank: u128) {
        let owner = (wanted.priority, user);
        self.requests.insert(ticket, WaitingRequest { wanted, owner: owner.clone(), rank });
        self.by_age.insert(ticket, owner.clone());
        self.rounds += 1;
        let user_requests = self.by_user.entry(owner).or_insert(UserRequests {
            round: self.rounds,
            by_rank: BTreeSet::new(),
            ages: BTreeSet::new(),
        });
        user_requests.ages.insert(ticket);
        user_requests.by_rank.insert((rank, ticket));
        let first = user_requests.first().unwrap_or(ticket);
        self.rotation.insert((Reverse(wanted.priority), user_requests.round), first);
    }

    pub(super) fn next(&self) -> Option<(Ticket, PriorityAndCost)> {
        // Follow the rotation, unless the oldest request has been overtaken too often.
        let ticket = if self.overtaken + 1 < PRIORITY_LEAD_MAX {
            *self.rotation.values().next()?
        } else {
            self.by_user.get(self.find_owner_of_oldest()?)?.first()?
        };
        Some((ticket, self.requests.get(&ticket)?.wanted))
    }

    fn find_owner_of_oldest(&self) -> Option<&Owner> {
        self.by_age.values().next()
    }

    /// Removes a request that starts. Its user goes behind the others.
    pub(super) fn start(&mut self, ticket: Ticket) {
        let owner = self.requests.get(&ticket).map(|request| &request.owner);
        self.overtaken = if owner == self.find_owner_of_oldest() { 0 } else { self.overtaken + 1 };
        self.rounds += 1;
        self.take_out(ticket, Some(self.rounds));
    }

    /// Removes a request that will not start.
    pub(super) fn remove(&mut self, ticket: Ticket) {
        self.take_out(ticket, None);
    }

    /// Removes a request. With `next_round`, its user moves to that round. Otherwise the user keeps its position.
    fn take_out(&mut self, ticket: Ticket, next_round: Option<u64>) {
        let Some(WaitingRequest { wanted, owner, rank }) = self.requests.remove(&ticket) else { return };
        let Some(user_requests) = self.by_user.get_mut(&owner) else { return };
        self.rotation.remove(&(Reverse(wanted.priority), user_requests.round));
        user_requests.by_rank.remove(&(rank, ticket));
        let ages = &mut user_requests.ages;
        let age = if next_round.is_some() {
            ages.pop_first()
        } else {
            ages.take(&ticket).or_else(|| ages.pop_last())
        };
        self.by_age.remove(&age.unwrap_or(ticket));
        user_requests.round = next_round.unwrap_or(user_requests.round);
        if let Some(first) = user_requests.first() {
            self.rotation.insert((Reverse(wanted.priority), user_requests.round), first);
        } else {
            self.by_user.remove(&owner);
        }
    }
}
