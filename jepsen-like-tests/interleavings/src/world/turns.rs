//! The slots of gateways. Each gateway runs a limited number of requests at once. Others wait in the client crate's queue. These
//! tests measure how far each tenant is from its weighted share.
//!
//! A tenant's *service* is the cost of its started requests, divided by its weight. The *lead* is the difference
//! between the services of the two tenants. The *error* is how much the lead varies while both wait.

use std::collections::BTreeMap;

use holdfast_client::core::{End, FairQueue, Stage, Ticket, Turn};
use holdfast_client::limits::PRIORITY_LEAD_MAX;
use holdfast_ledger::Unit;

use super::World;
use super::actors::{NextAction, of_life, reservation_of};
use super::program::operation_of;
use crate::found::Kind;
use crate::plans::{ROUTES, TENANT_IDS, TENANTS};

/// Most requests that wait at one gateway.
const QUEUE_MAX: usize = 64;

/// Tokens that cost as much as a request without tokens.
const TOKENS_PER_COST: u64 = 300;

/// The weights, priorities and slots of a world.
#[derive(Clone, Copy)]
pub struct Shares {
    /// By tenant.
    pub weights: [u32; TENANTS.len()],
    /// By route.
    pub priorities: [u32; ROUTES.len()],
    /// The slots of each gateway.
    pub slots: usize,
}

/// A request that waits or has a slot.
struct QueuedRequest {
    actor: usize,
    tenant: usize,
    cost: u64,
}

/// The queue and the slots of one gateway, with the service of each tenant while both tenants waited.
pub struct Turns {
    shares: Shares,
    queue: FairQueue,
    requests: BTreeMap<Ticket, QueuedRequest>,
    waiting: [u32; TENANTS.len()],
    cost_max: [u64; TENANTS.len()],
    /// For each tenant, the total cost of the requests that got a slot.
    started_cost: [u64; TENANTS.len()],
    /// The smallest and the largest lead of the first tenant since both began to wait, multiplied by both weights.
    lead_range: Option<(i128, i128)>,
    /// True if a request cost less than estimated. This changes the bound, so nothing is measured until the queue is empty.
    misjudged: bool,
}

impl Turns {
    pub fn new(shares: Shares) -> Self {
        Turns {
            shares,
            queue: FairQueue::new(shares.slots, QUEUE_MAX),
            requests: BTreeMap::new(),
            waiting: [0; TENANTS.len()],
            cost_max: [0; TENANTS.len()],
            started_cost: [0; TENANTS.len()],
            lead_range: None,
            misjudged: false,
        }
    }

    fn arrive(&mut self, actor: usize, tenant: usize, route: usize, cost: u64) -> Option<Ticket> {
        let weight = self.shares.weights[tenant];
        let priority = self.shares.priorities[route];
        let turn = Turn { tenant: TENANT_IDS[tenant].clone(), weight, priority, cost };
        let ticket = self.queue.arrive(turn).ok()?;
        self.requests.insert(ticket, QueuedRequest { actor, tenant, cost });
        self.waiting[tenant] += 1;
        self.cost_max[tenant] = self.cost_max[tenant].max(cost);
        if self.lead_range.is_none() && self.waiting.iter().all(|waiting| *waiting > 0) {
            self.lead_range = Some((self.lead(), self.lead()));
        }
        Some(ticket)
    }

    /// The lead of the first tenant over the second one, multiplied by both weights.
    fn lead(&self) -> i128 {
        let part = |one: usize, other: usize| {
            i128::from(self.started_cost[one]) * i128::from(self.shares.weights[other])
        };
        part(0, 1) - part(1, 0)
    }

    /// The request that gets a free slot, and the error at this time in thousandths of its bound.
    fn next(&mut self) -> Option<(usize, u64)> {
        let ticket = self.queue.start_next()?;
        let request = &self.requests[&ticket];
        let actor = request.actor;
        let tenant = request.tenant;
        let cost = request.cost;
        self.started_cost[tenant] += cost;
        let lead = self.lead();
        let swing = self.lead_range.map(|(least, most)| (least.min(lead), most.max(lead)));
        self.waiting[tenant] -= 1;
        self.lead_range = if self.waiting[tenant] > 0 { swing } else { None };
        let error = if self.misjudged { 0 } else { swing.map_or(0, |(least, most)| most - least) };
        Some((actor, self.in_thousandths(error)))
    }

    /// Converts an error to thousandths of the bound in client/FAIRNESS.md. The bound is (2 - 1/L) times the sum of
    /// each tenant's largest cost divided by its weight. L is the highest priority plus 1, at most `PRIORITY_LEAD_MAX`.
    fn in_thousandths(&self, error: i128) -> u64 {
        let priority =
            self.shares.priorities.iter().max().map_or(0, |most| (*most).min(PRIORITY_LEAD_MAX - 1));
        let lead = i128::from(priority) + 1;
        let part = |one: usize, other: usize| {
            i128::from(self.cost_max[one]) * i128::from(self.shares.weights[other])
        };
        let bound = (2 * lead - 1) * (part(0, 1) + part(1, 0));
        // The cost of each start is rounded by less than 2^-32.
        u64::try_from(error * lead * 1_000 / bound.max(1)).unwrap_or(u64::MAX)
    }

    /// Removes a request from the queue, or frees its slot. `ran`: whether its cost was as estimated.
    fn leave(&mut self, ticket: Ticket, ran: bool) {
        let Some(request) = self.requests.remove(&ticket) else { return };
        if !self.queue.is_running(ticket) {
            self.waiting[request.tenant] -= 1;
            if self.waiting[request.tenant] == 0 {
                self.lead_range = None;
            }
            self.queue.cancel(ticket);
        } else {
            self.misjudged |= !ran;
            self.queue.finish(ticket, if ran { request.cost } else { 0 });
        }
        if self.requests.is_empty() {
            self.start_again();
        }
    }

    /// Empties the queue and frees all slots, because the gateway was killed.
    pub fn start_again(&mut self) {
        *self = Turns::new(self.shares);
    }
}

impl World<'_> {
    /// Puts a held request into the queue. Returns false if the queue is full.
    pub fn wait_for_turn(&mut self, index: usize) -> bool {
        let actor = &self.actors[index];
        let Some(hold) = actor.life().and_then(|life| life.held()) else { return false };
        let subject = &hold.receipt().hold.subject;
        let tenant = TENANT_IDS.iter().position(|tenant| *tenant == subject.tenant).unwrap_or(0);
        let route = ROUTES.iter().position(|route| *route == subject.route.as_str()).unwrap_or(0);
        let cost = hold.receipt().reserved.get(Unit::Tokens).unwrap_or(0).div_ceil(TOKENS_PER_COST).max(1);
        let gateway = actor.gateway;
        let Some(ticket) = self.turns[gateway].arrive(index, tenant, route, cost) else { return false };
        let actor = &mut self.actors[index];
        actor.turn = Some(ticket);
        actor.is_queued = true;
        self.give_turns(gateway);
        true
    }

    /// Starts the requests that get a slot.
    fn give_turns(&mut self, gateway: usize) {
        while let Some((index, error)) = self.turns[gateway].next() {
            self.report.fairness_max = self.report.fairness_max.max(error);
            if error > 1_000 {
                let weights = self.turns[gateway].shares.weights;
                self.report_violation(
                    Kind::Fairness,
                    format!("{error} thousandths of the bound, weights {weights:?}"),
                );
            }
            self.actors[index].is_queued = false;
            let now_ms = self.now_ms;
            let Some(life) = self.actors[index].idle_life() else { continue };
            let operation = operation_of(reservation_of(life));
            let step = life.start(operation, now_ms);
            let next = step.map_or(NextAction::Idle, |step| of_life(life, step));
            self.follow(index, next);
        }
    }

    /// Removes an actor from the queue, or frees its slot.
    pub fn give_slot_back(&mut self, index: usize) {
        let actor = &mut self.actors[index];
        let gateway = actor.gateway;
        let turn = actor.turn.take();
        actor.is_queued = false;
        let not_run = matches!(actor.life().map(|life| life.stage()), Some(Stage::Over(End::NotStarted(_))));
        if let Some(ticket) = turn {
            self.turns[gateway].leave(ticket, !not_run);
            self.give_turns(gateway);
        }
    }
}
