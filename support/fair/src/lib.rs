//! Decides which request starts next when more requests are admitted than may run at once.
//!
//! The *clock* is virtual: it counts cost divided by weight, not real time. A tenant's *line* is its waiting requests.
//!
//! Between tenants this is self-clocked fair queueing (S. J. Golestani, "A self-clocked fair queueing scheme for broadband
//! applications", IEEE INFOCOM 1994). The *charge* of a tenant is the cost of its started requests, divided by its weight. Its
//! next request is due at that charge plus the request's own cost over the weight. The request that is due first starts, and
//! the clock moves to the time when it was due.
//!
//! When a tenant begins to wait, its charge is raised to the clock, so that it cannot save up turns while it is away. Requests
//! are ordered by when they would end, not by when they would begin. Otherwise weights would have no effect on tenants with one
//! request each, and a steady supply of new tenants could starve the others.
//!
//! Two things are added to the algorithm. A request of higher priority is due as if it cost less (`PRIORITY_LEAD_MAX`), but is
//! charged in full: priority makes it start earlier and gives no larger share. And the charge is corrected once the real cost
//! is known. The resulting bounds, with their proofs, are in client/FAIRNESS.md.

pub mod limits;
mod line;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use holdfast_ledger::ids::{TenantId, UserId};
use holdfast_ledger::limits::WEIGHT_MAX;

use self::line::{Line, PriorityAndCost};
use crate::limits::{PRIORITY_LEAD_MAX, TENANTS_AHEAD_MAX, TURNS_WAITING_MAX};

/// A request that waits for its turn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The tenant of the request.
    pub tenant: TenantId,
    /// The tenant's weight, 1 to 10 000, as its tier in the plan says. The latest weight applies to all waiting requests of the
    /// tenant.
    pub weight: u32,
    /// The priority of the route in the plan. Higher goes first.
    pub priority: u32,
    /// The expected cost, at least 1. All turns of a scheduler use the same unit: tokens, ms, or 1 for each request.
    pub cost: u64,
}

/// The id of a request from its arrival to its end. Later requests have larger ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(u64);

/// The queue has no room for the request. Too many requests wait, of the same tenant or of all. Try again later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the queue is full: too many requests wait for their turn")]
pub struct QueueFull;

/// Cost over weight, in units of 2^-32. 96 bits hold the largest cost.
type Share = u128;

/// When a request is due. If two are due at the same time, the older one goes first.
type DueTime = (Share, Ticket);

/// The requests that wait for a slot, and those that have one. Every call takes O(log n).
#[derive(Clone, Debug)]
pub struct FairQueue {
    slots: usize,
    queue_max: usize,
    /// Slots that are kept for requests whose admission is not decided yet.
    kept: usize,
    tickets: u64,
    clock: Share,
    /// The next request of each tenant with waiting requests.
    due: BTreeMap<DueTime, Charge>,
    waiting: BTreeMap<Ticket, TenantId>,
    running: BTreeMap<Ticket, Charge>,
    /// Nothing depends on the order of this map.
    tenants: HashMap<TenantId, Tenant>,
    /// Tenants without requests whose charge is ahead of the clock. Other tenants without requests are forgotten.
    ahead: BTreeSet<(Share, TenantId)>,
}

/// The charge to a tenant for a request that starts.
#[derive(Clone, Debug)]
struct Charge {
    tenant: TenantId,
    weight: u32,
    share: Share,
}

#[derive(Clone, Debug, Default)]
struct Tenant {
    weight: u32,
    charged: Share,
    /// The clock when the tenant last began to wait.
    waits_since: Share,
    running: usize,
    line: Line,
    due: Option<DueTime>,
}

impl FairQueue {
    /// Makes a queue for `slots` running and `queue_max` waiting requests. Both are at least 1; at most [`TURNS_WAITING_MAX`]
    /// requests wait.
    pub fn new(slots: usize, queue_max: usize) -> Self {
        FairQueue {
            slots: slots.max(1),
            queue_max: queue_max.clamp(1, TURNS_WAITING_MAX),
            kept: 0,
            tickets: 0,
            clock: 0,
            due: BTreeMap::new(),
            waiting: BTreeMap::new(),
            running: BTreeMap::new(),
            tenants: HashMap::new(),
            ahead: BTreeSet::new(),
        }
    }

    /// Adds a request to the queue.
    ///
    /// A tenant may have at most as many waiting requests as the queue has room left for (dynamic thresholds: A. K.
    /// Choudhury, E. L. Hahne, IEEE/ACM Transactions on Networking 6(2), 1998). Otherwise one tenant could fill the
    /// queue, and all others would be refused.
    pub fn arrive(&mut self, turn: Turn) -> Result<Ticket, QueueFull> {
        self.arrive_as(turn, None)
    }

    /// As [`FairQueue::arrive`]. Within one tenant and priority, users take turns.
    pub fn arrive_as(&mut self, turn: Turn, user: Option<UserId>) -> Result<Ticket, QueueFull> {
        self.arrive_ranked(turn, user, 0)
    }

    /// As [`FairQueue::arrive_as`]. Of one user's requests with the same priority, the lowest `rank` starts first. It has no
    /// effect on other users.
    pub fn arrive_ranked(
        &mut self,
        turn: Turn,
        user: Option<UserId>,
        rank: u128,
    ) -> Result<Ticket, QueueFull> {
        let room = self.queue_max.saturating_sub(self.waiting.len());
        let its_own = self.tenants.get(&turn.tenant).map_or(0, |tenant| tenant.line.len());
        if its_own >= room {
            return Err(QueueFull);
        }
        let ticket = Ticket(self.tickets);
        self.tickets += 1;
        let tenant = self.tenants.entry(turn.tenant.clone()).or_default();
        if tenant.line.len() == 0 {
            self.ahead.remove(&(tenant.charged, turn.tenant.clone()));
            tenant.charged = tenant.charged.max(self.clock);
            tenant.waits_since = self.clock;
        }
        tenant.weight = turn.weight.clamp(1, WEIGHT_MAX);
        tenant.line.push(
            ticket,
            PriorityAndCost { priority: turn.priority, cost: turn.cost.max(1) },
            user,
            rank,
        );
        self.waiting.insert(ticket, turn.tenant.clone());
        self.update_due_request(&turn.tenant);
        Ok(ticket)
    }

    /// If a slot is free and no request waits, does the same as [`FairQueue::arrive`] and [`FairQueue::start_next`], with less work.
    pub fn start_at_once(&mut self, turn: &Turn) -> Option<Ticket> {
        self.keep_slot().then(|| self.start_in_kept(turn))
    }

    /// Keeps a free slot, if no request waits. Charges nobody, so a request that is then refused has no effect on the order.
    pub fn keep_slot(&mut self) -> bool {
        let is_free = self.waiting.is_empty() && self.running.len() + self.kept < self.slots;
        self.kept += usize::from(is_free);
        is_free
    }

    /// Frees a slot that was kept.
    pub fn free_kept(&mut self) {
        self.kept -= 1;
    }

    /// Starts a request in a slot that was kept for it. All requests that wait have come later.
    pub fn start_in_kept(&mut self, turn: &Turn) -> Ticket {
        self.free_kept();
        let ticket = Ticket(self.tickets);
        self.tickets += 1;
        let tenant = self.tenants.entry(turn.tenant.clone()).or_default();
        self.ahead.remove(&(tenant.charged, turn.tenant.clone()));
        let waits = tenant.due.is_some();
        if !waits {
            tenant.charged = tenant.charged.max(self.clock);
            tenant.waits_since = self.clock;
            tenant.line = Line::default();
        }
        tenant.weight = turn.weight.clamp(1, WEIGHT_MAX);
        let share = compute_share(turn.cost.max(1), tenant.weight);
        // The clock must not pass the due time of a waiting request.
        if self.waiting.is_empty() {
            self.clock = due_at(tenant.charged, share, turn.priority);
        }
        tenant.charged = tenant.charged.saturating_add(share);
        tenant.running += 1;
        self.running.insert(ticket, Charge { tenant: turn.tenant.clone(), weight: tenant.weight, share });
        if waits {
            self.update_due_request(&turn.tenant);
        }
        self.forget_idle_tenants();
        ticket
    }

    /// The request whose turn is next.
    pub fn peek(&self) -> Option<Ticket> {
        self.due.keys().next().map(|(_, ticket)| *ticket)
    }

    /// Gives a free slot to the request whose turn it is. `None` if no slot is free or no request waits.
    pub fn start_next(&mut self) -> Option<Ticket> {
        if self.running.len() + self.kept >= self.slots {
            return None;
        }
        let ((at, ticket), charge) = self.due.pop_first()?;
        self.clock = self.clock.max(at);
        self.waiting.remove(&ticket);
        let id = charge.tenant.clone();
        let tenant = self.tenants.entry(id.clone()).or_default();
        tenant.charged = tenant.charged.saturating_add(charge.share);
        tenant.running += 1;
        tenant.line.start(ticket);
        self.running.insert(ticket, charge);
        self.update_due_request(&id);
        self.forget_idle_tenants();
        Some(ticket)
    }

    /// Frees the slot of a request and corrects the tenant's charge to the real cost; 0 if the request never ran. Returns false
    /// if the request has no slot.
    pub fn finish(&mut self, ticket: Ticket, actual: u64) -> bool {
        let Some(charge) = self.running.remove(&ticket) else { return false };
        let tenant = self.tenants.entry(charge.tenant.clone()).or_default();
        tenant.running -= 1;
        let charged = tenant.charged.saturating_add(compute_share(actual, charge.weight));
        // The correction must not give a credit for the time before the tenant began to wait.
        tenant.charged = charged.saturating_sub(charge.share).max(tenant.waits_since);
        self.update_due_request(&charge.tenant);
        self.forget_idle_tenants();
        true
    }

    /// Corrects a tenant's charge for a request that has left the queue. `difference`: its real cost minus the charged one.
    pub fn correct_charge(&mut self, id: &TenantId, weight: u32, difference: i128) {
        let cost = u64::try_from(difference.unsigned_abs()).unwrap_or(u64::MAX);
        let share = compute_share(cost, weight.clamp(1, WEIGHT_MAX));
        let tenant = self.tenants.entry(id.clone()).or_default();
        self.ahead.remove(&(tenant.charged, id.clone()));
        tenant.charged = if difference < 0 {
            tenant.charged.saturating_sub(share).max(tenant.waits_since)
        } else if tenant.due.is_some() {
            tenant.charged.saturating_add(share)
        } else {
            // Its next arrival raises the charge to the clock, which must not cancel the correction.
            tenant.charged.max(self.clock).saturating_add(share)
        };
        self.update_due_request(id);
        self.forget_idle_tenants();
    }

    /// Removes a request, whether it waits or has a slot, and charges nothing for it. Returns false if it is not known.
    pub fn cancel(&mut self, ticket: Ticket) -> bool {
        let Some(id) = self.waiting.remove(&ticket) else { return self.finish(ticket, 0) };
        self.tenants.entry(id.clone()).or_default().line.remove(ticket);
        self.update_due_request(&id);
        self.forget_idle_tenants();
        true
    }

    /// Whether a request has a slot.
    pub fn is_running(&self, ticket: Ticket) -> bool {
        self.running.contains_key(&ticket)
    }

    /// The number of requests that have a slot.
    pub fn running(&self) -> usize {
        self.running.len()
    }

    /// The number of requests that wait.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The number of tenants that are remembered: those with requests, and those that have had more than their share.
    pub fn tenants(&self) -> usize {
        self.tenants.len()
    }

    /// Updates the next due request of a tenant after any change.
    fn update_due_request(&mut self, id: &TenantId) {
        let tenant = self.tenants.entry(id.clone()).or_default();
        if let Some(due) = tenant.due.take() {
            self.due.remove(&due);
        }
        if let Some((ticket, wanted)) = tenant.line.next() {
            let share = compute_share(wanted.cost, tenant.weight);
            let due = (due_at(tenant.charged, share, wanted.priority), ticket);
            tenant.due = Some(due);
            self.due.insert(due, Charge { tenant: id.clone(), weight: tenant.weight, share });
        } else if tenant.running == 0 {
            self.ahead.insert((tenant.charged, id.clone()));
        }
    }

    /// Forgets tenants without requests once the clock has reached their charge. Starts over when there are no requests at all.
    fn forget_idle_tenants(&mut self) {
        if self.waiting.is_empty() && self.running.is_empty() {
            self.clock = 0;
            self.tenants = HashMap::new();
            self.ahead.clear();
        }
        while let Some((charged, _)) = self.ahead.first()
            && (*charged <= self.clock || self.ahead.len() > TENANTS_AHEAD_MAX)
        {
            if let Some((_, id)) = self.ahead.pop_first() {
                self.tenants.remove(&id);
            }
        }
    }
}

/// When a request is due, after the charge of its tenant.
fn due_at(charged: Share, share: Share, priority: u32) -> Share {
    let lead = 1 + priority.min(PRIORITY_LEAD_MAX - 1);
    charged.saturating_add(share.div_ceil(lead.into()))
}

/// Rounded up, so that every request moves the clock.
fn compute_share(cost: u64, weight: u32) -> Share {
    (Share::from(cost) << 32).div_ceil(weight.max(1).into())
}
