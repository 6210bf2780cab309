//! Decides which emergency shards a gateway requests, extends and closes. A shard lives for the plan's `ttl`.
//!
//! Shards go to the busiest subjects. A shard is as large as what its subject uses in one `ttl`. All shards of a route together
//! stay within the route's `per_gateway_max`. Requests that ask the ledger take precedence over shards: where a total or a cap
//! has refused a request, the gateway keeps no shard for one `ttl`.
//!
//! A subject that is no longer among the busiest keeps its shard until it expires. Otherwise subjects with about equal traffic
//! would replace each other in every round.

mod shortages;
mod size;
#[cfg(test)]
mod tests;
mod traffic;
mod watched;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_proto::ledger::ids::RouteName;
use holdfast_proto::ledger::plan::Match;
use holdfast_proto::ledger::{Amounts, Unit};

pub use self::shortages::Place;
use self::shortages::RecentShortages;
use self::size::{Size, scale};
use self::watched::{RequestReason, SubjectState};
use super::wallet::{NamedSubject, ShardId, ShardSubject};
use crate::limits::{SHARD_ASKS_MAX, SHARDS_MAX, SUBJECTS_WATCHED_MAX};

/// Decides which shards a gateway asks for and closes, in rounds of [`SHARD_ROUND_MS`](crate::limits::SHARD_ROUND_MS).
#[derive(Clone, Debug)]
pub struct Keeper {
    shards_max: usize,
    plan: ShardPlan,
    subjects: BTreeMap<NamedSubject, SubjectState>,
    short: RecentShortages,
    stopped: bool,
}

/// What the plan says about shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardPlan {
    /// The routes whose requests get shards.
    pub routes: BTreeMap<RouteName, ShardCaps>,
    /// Whether the subjects of shards include the model.
    pub by_model: bool,
    /// Whether the subjects of shards include the region.
    pub by_region: bool,
}

/// What the plan says about the shards of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardCaps {
    /// How long a shard lives, ms.
    pub ttl_ms: u64,
    /// The most that one gateway may have at a time, per unit. A unit that is absent has no maximum.
    pub per_gateway_max: Amounts,
}

/// What to send to the ledger in one round. Send the closes first: they make room for the new shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// Shards to close. Each is listed in one round only, so the caller has to repeat a close that fails. The ledger may not
    /// know all of them.
    pub closes: Vec<ShardId>,
    /// Shards to ask for, at most [`SHARD_ASKS_MAX`]. Pass the answer to each to [`Keeper::answered`].
    pub asks: Vec<Ask>,
}

/// A request for a new shard, or for a longer life and possibly larger amounts of an existing one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ask {
    /// The shard.
    pub id: ShardId,
    /// The subject whose requests may use the shard.
    pub subject: ShardSubject,
    /// The total that the shard should have been allocated.
    pub amounts: Amounts,
    /// A shard with less than this is of no use.
    pub minimum: Amounts,
}

/// The result of a request for a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AskAnswer {
    /// The shard was issued, or extended.
    Granted {
        /// What the shard was allocated in total, for every unit that was asked for.
        allocated: Amounts,
        /// How long the shard lives from now on, ms.
        lives_ms: u64,
    },
    /// The ledger refused. If the shard existed before, it still does.
    Refused,
    /// The shard was not extended, because an epoch or a rule that it depends on has ended. The gateway can ask for a new one
    /// at once.
    EpochClosed,
    /// The result is not known, or the ledger could not be reached.
    Lost,
}

/// The shard that one subject should have.
struct TargetShard {
    named: NamedSubject,
    amounts: Amounts,
    least: Amounts,
}

impl Keeper {
    /// Keeps at most `shards_max` shards, and at most [`SHARDS_MAX`]; 0 means none. Asks for nothing until it has a plan.
    pub fn new(shards_max: usize) -> Self {
        Keeper {
            shards_max: shards_max.min(SHARDS_MAX),
            plan: ShardPlan::default(),
            subjects: BTreeMap::new(),
            short: RecentShortages::default(),
            stopped: false,
        }
    }

    /// Sets the plan. Subjects that the plan does not have any more lose their shards in the next round.
    pub fn set_plan(&mut self, plan: ShardPlan) {
        let before = std::mem::replace(&mut self.plan, plan);
        for caps in self.plan.routes.values_mut() {
            caps.ttl_ms = caps.ttl_ms.max(1);
        }
        // If the new plan adds the model to subjects, the old subjects without a model covered all models. If the new plan
        // removes the model, no request matches a subject with a model. The same applies to regions.
        let by_model_changed = before.by_model != self.plan.by_model;
        let by_region_changed = before.by_region != self.plan.by_region;
        for (NamedSubject { subject, .. }, state) in &mut self.subjects {
            if by_model_changed && subject.model.is_some() == before.by_model
                || by_region_changed && subject.region.is_some() == before.by_region
            {
                state.start_over();
            }
        }
    }

    /// Whether requests of this route count for shards.
    pub fn has_route(&self, route: &RouteName) -> bool {
        self.plan.routes.contains_key(route)
    }

    /// Adds the routes of `more` to the plan, so that their requests count before the next [`Keeper::set_plan`].
    pub fn add_routes(&mut self, mut more: ShardPlan) {
        if self.plan.routes.is_empty() {
            self.set_plan(more);
        } else if self.plan.routes.len() < SUBJECTS_WATCHED_MAX {
            for caps in more.routes.values_mut() {
                caps.ttl_ms = caps.ttl_ms.max(1);
            }
            self.plan.routes.extend(more.routes);
        }
    }

    /// Counts a request that was admitted, by the ledger or from a shard. `amounts` are what it holds.
    pub fn admitted(&mut self, subject: &ShardSubject, amounts: &Amounts, at_ms: u64) {
        self.count_request(&subject.clone().into(), amounts, &Amounts::NONE, at_ms);
    }

    /// As [`Keeper::admitted`], for a model with other names, and for a request that accepts a `minimum`.
    pub(crate) fn count_request(
        &mut self,
        named: &NamedSubject,
        amounts: &Amounts,
        minimum: &Amounts,
        at_ms: u64,
    ) {
        if self.stopped {
            return;
        }
        let Some(caps) = self.plan.routes.get(&named.subject.route) else { return };
        let ttl_ms = caps.ttl_ms;
        if let Some(state) = self.subjects.get_mut(named) {
            state.traffic.add(amounts, minimum, at_ms, ttl_ms);
            return;
        }
        if self.subjects.len() >= SUBJECTS_WATCHED_MAX {
            self.make_room(at_ms);
        }
        self.subjects.entry(named.clone()).or_default().traffic.add(amounts, minimum, at_ms, ttl_ms);
    }

    /// Notes how many slots the requests of a subject use at this moment. Its shard gets the largest of these numbers. Without them,
    /// it gets the slots of all requests that it is sized for.
    #[cfg(feature = "admission")]
    pub(crate) fn note_slots(&mut self, named: &NamedSubject, slots: u64, at_ms: u64) {
        if let Some(state) = self.subjects.get_mut(named) {
            state.traffic.note_slots(slots, at_ms);
        }
    }

    /// Makes room for another gateway: the next round replaces the shard by one with half of `unit`, which does not grow for one `ttl`.
    pub fn give_way(&mut self, subject: &ShardSubject, id: ShardId, unit: Unit, now_ms: u64) {
        let Some(caps) = self.plan.routes.get(&subject.route) else { return };
        let until_ms = now_ms.saturating_add(caps.ttl_ms);
        for state in self.list_states(subject) {
            state.give_way(id, unit, until_ms);
        }
    }

    /// Notes that the ledger may have more for a subject now. The next round asks for what is missing.
    pub fn ask_again(&mut self, subject: &ShardSubject) {
        for state in self.list_states(subject) {
            state.ask_again();
        }
    }

    /// Makes the next round close all shards and ask for new ones.
    #[cfg(feature = "admission")]
    pub(crate) fn replace_all(&mut self) {
        for state in self.subjects.values_mut() {
            state.ask_again();
            if let Some(id) = state.shard_id() {
                state.give_up(id);
            }
        }
    }

    /// The states of a subject: one for each list of other names.
    fn list_states<'a>(
        &'a mut self,
        subject: &'a ShardSubject,
    ) -> impl Iterator<Item = &'a mut SubjectState> {
        // The empty list sorts first.
        let states = self.subjects.range_mut(NamedSubject::from(subject.clone())..);
        states.take_while(move |(named, _)| named.subject == *subject).map(|(_, state)| state)
    }

    /// The other names that a request of this round must have.
    #[cfg(feature = "admission")]
    pub(crate) fn find_other_names(&self, shard_request: &Ask) -> holdfast_proto::ledger::OtherNames {
        let mut states = self.subjects.range(NamedSubject::from(shard_request.subject.clone())..);
        let owner = states.find(|(_, state)| state.shard_id() == Some(shard_request.id));
        owner.map(|(named, _)| named.other_names.clone()).unwrap_or_default()
    }

    /// Notes that a total or a cap, global or of a tenant, refused a request or crossed the threshold at which requests are
    /// degraded.
    pub fn ran_short(&mut self, balance: Place, at_ms: u64) {
        self.note_shortage(balance, &Match::default(), at_ms);
    }

    /// As [`Keeper::ran_short`], for a limit that applies only to some requests. Returns false if this shortage is
    /// already known.
    pub(crate) fn note_shortage(&mut self, balance: Place, matches: &Match, at_ms: u64) -> bool {
        self.short.add(balance, matches, at_ms)
    }

    /// Notes that a shard was used while the ledger did not answer. The next round closes it and asks for another one.
    pub fn used(&mut self, subject: &ShardSubject, id: ShardId) {
        for state in self.list_states(subject) {
            state.give_up(id);
        }
    }

    /// Decides what to do now. Call this only while the ledger answers. `new_id` returns ids that were never used.
    pub fn round(&mut self, now_ms: u64, new_id: impl FnMut() -> ShardId) -> Round {
        if self.stopped {
            return Round::default();
        }
        let ttl_ms_max = self.plan.routes.values().map(|caps| caps.ttl_ms).max().unwrap_or(0);
        self.short.forget(ttl_ms_max, now_ms);
        let mut closes = self.close_ended(now_ms);
        let wanted = self.list_target_shards(now_ms);
        for wanted in &wanted {
            let state = self.subjects.get_mut(&wanted.named);
            closes.extend(state.and_then(|state| state.close_unfit(&wanted.amounts, now_ms)));
        }
        closes.extend(self.close_crowding(&wanted));
        Round { closes, asks: self.make_shard_requests(&wanted, now_ms, new_id) }
    }

    /// How many of the busiest subjects have no shard, because the ledger has refused it or it does not fit `per_gateway_max`.
    #[cfg(feature = "admission")]
    pub(crate) fn count_missing_shards(&self, now_ms: u64) -> usize {
        let targets = self.list_target_shards(now_ms);
        let lacking = self.list_busiest_subjects(now_ms).into_iter().filter(|(_, state)| !state.is_granted());
        lacking
            .filter(|(named, state)| {
                state.was_refused || !targets.iter().any(|target| target.named == **named)
            })
            .count()
    }

    /// Records the answer to a request for a shard.
    pub fn answered(&mut self, shard_request: &Ask, answer: AskAnswer, now_ms: u64) {
        for state in self.list_states(&shard_request.subject) {
            state.record_answer(shard_request, answer, now_ms);
        }
    }

    /// Stops the keeper for an orderly shutdown. Returns every shard that may exist, to be closed. The keeper asks for nothing
    /// any more.
    pub fn stop(&mut self) -> Vec<ShardId> {
        self.stopped = true;
        std::mem::take(&mut self.subjects).into_values().filter_map(|state| state.shard_id()).collect()
    }

    /// Closes the shards that must end for any reason other than size. Forgets subjects without traffic.
    pub(crate) fn close_ended(&mut self, now_ms: u64) -> Vec<ShardId> {
        let mut closes = Vec::new();
        let plan = &self.plan;
        let shortages = &self.short;
        self.subjects.retain(|named, state| {
            let caps = plan.routes.get(&named.subject.route);
            let is_unneeded = caps.is_none_or(|caps| state.traffic.is_idle(2 * caps.ttl_ms, now_ms));
            if state.shard_id().is_some() {
                let must_close =
                    is_unneeded || caps.is_some_and(|caps| shortages.has(named, caps.ttl_ms, now_ms));
                closes.extend(state.close_ended(must_close, now_ms));
            }
            !is_unneeded || state.shard_id().is_some()
        });
        closes
    }

    /// Makes room under `per_gateway_max` for the subjects without a shard. Closes the shards that exceed their target most, and no
    /// more than are needed. This round asks for smaller ones.
    fn close_crowding(&mut self, wanted: &[TargetShard]) -> Vec<ShardId> {
        let mut closes: Vec<ShardId> = Vec::new();
        for (route, caps) in &self.plan.routes {
            for (unit, most) in caps.per_gateway_max.iter() {
                let mut needed: u128 = 0;
                let mut has_newcomer = false;
                let mut oversized: Vec<(Reverse<u64>, &NamedSubject)> = Vec::new();
                for target in wanted.iter().filter(|target| target.named.subject.route == *route) {
                    let size = target.amounts.get(unit).unwrap_or(0);
                    let allocated =
                        self.subjects.get(&target.named).and_then(|state| state.allocated()?.get(unit));
                    needed += u128::from(allocated.unwrap_or(size));
                    has_newcomer |= allocated.is_none();
                    oversized.extend(
                        allocated.filter(|has| *has > size).map(|has| (Reverse(has - size), &target.named)),
                    );
                }
                oversized.sort_unstable();
                for (Reverse(excess), named) in oversized {
                    if has_newcomer
                        && needed > most.into()
                        && let Some(id) =
                            self.subjects.get_mut(named).and_then(|state| state.close_ended(true, 0))
                    {
                        needed -= u128::from(excess);
                        closes.push(id);
                    }
                }
            }
        }
        closes
    }

    /// The shards that the busiest subjects should have, the busiest first.
    fn list_target_shards(&self, now_ms: u64) -> Vec<TargetShard> {
        let busiest = self.list_busiest_subjects(now_ms);
        // Each route has its own maximum, so scale the shards route by route. A rank is an index into `busiest`.
        let mut routes: BTreeMap<&RouteName, Vec<usize>> = BTreeMap::new();
        for (rank, (named, _)) in busiest.iter().enumerate() {
            routes.entry(&named.subject.route).or_default().push(rank);
        }
        let mut targets: Vec<Option<TargetShard>> = busiest.iter().map(|_| None).collect();
        for (route, ranks) in routes {
            let caps = &self.plan.routes[route];
            let size = |rank: &usize| Size::from_traffic(&busiest[*rank].1.traffic, now_ms, caps.ttl_ms);
            let sizes: Vec<Size> = ranks.iter().map(size).collect();
            let scaled = scale(&sizes, &caps.per_gateway_max);
            for ((rank, size), amounts) in ranks.into_iter().zip(sizes).zip(scaled) {
                let named = busiest[rank].0.clone();
                let state = busiest[rank].1;
                let amounts =
                    amounts.and_then(|amounts| state.lower_to_ceilings(amounts, &size.least, now_ms));
                targets[rank] = amounts.map(|amounts| TargetShard { named, amounts, least: size.least });
            }
        }
        targets.into_iter().flatten().collect()
    }

    /// The subjects with the most requests in the last `ttl`, up to the maximum number of shards.
    fn list_busiest_subjects(&self, now_ms: u64) -> Vec<(&NamedSubject, &SubjectState)> {
        let mut busy = Vec::new();
        for (named, state) in &self.subjects {
            let Some(caps) = self.plan.routes.get(&named.subject.route) else { continue };
            // A subject that has a shard keeps it for another `ttl`.
            let idle_ms = if state.shard_id().is_some() { 2 * caps.ttl_ms } else { caps.ttl_ms };
            if !state.traffic.is_idle(idle_ms, now_ms) {
                let requests = state.traffic.count_recent_requests(now_ms, caps.ttl_ms);
                busy.push((Reverse(requests), caps.ttl_ms, named, state));
            }
        }
        busy.sort_by_key(|(requests, ..)| *requests);
        let eligible =
            busy.into_iter().filter(|(_, ttl_ms, named, _)| !self.short.has(named, *ttl_ms, now_ms));
        eligible.take(self.shards_max).map(|(_, _, named, state)| (named, state)).collect()
    }

    fn make_shard_requests(
        &mut self,
        wanted: &[TargetShard],
        now_ms: u64,
        mut new_id: impl FnMut() -> ShardId,
    ) -> Vec<Ask> {
        let shards = self.subjects.values().filter(|state| state.shard_id().is_some()).count();
        let mut new_shards_left = self.shards_max.saturating_sub(shards);
        let mut due: Vec<(RequestReason, &TargetShard)> = Vec::new();
        for wanted in wanted {
            let state = self.subjects.get(&wanted.named);
            let reason = state.and_then(|state| state.find_request_reason(&wanted.amounts, now_ms));
            due.extend(reason.map(|due| (due, wanted)));
        }
        // The most urgent reason comes first. The sort is stable, so busier subjects come first within a reason.
        due.sort_by_key(|(due, _)| *due);
        let mut shard_requests = Vec::new();
        for (due, wanted) in due {
            if shard_requests.len() >= SHARD_ASKS_MAX || due == RequestReason::New && new_shards_left == 0 {
                continue;
            }
            let Some(state) = self.subjects.get_mut(&wanted.named) else { continue };
            let Some(caps) = self.plan.routes.get(&wanted.named.subject.route) else { continue };
            new_shards_left -= usize::from(due == RequestReason::New);
            let id = state.record_request(&wanted.amounts, now_ms, caps.ttl_ms, &mut new_id);
            let minimum = if state.is_granted() { Amounts::NONE } else { wanted.least };
            let amounts = state.raise_to_granted(wanted.amounts);
            shard_requests.push(Ask { id, subject: wanted.named.subject.clone(), amounts, minimum });
        }
        shard_requests
    }

    /// Forgets the quarter of the subjects that is least busy, except those with a shard. So a busy subject stays even while
    /// very many new ones arrive.
    fn make_room(&mut self, now_ms: u64) {
        let plan = &self.plan;
        let rank = |named: &NamedSubject, state: &SubjectState| {
            let ttl_ms = plan.routes.get(&named.subject.route).map_or(1, |caps| caps.ttl_ms);
            (state.traffic.count_recent_requests(now_ms, ttl_ms), state.traffic.last_at_ms())
        };
        let mut ranks: Vec<_> = self.subjects.iter().map(|(named, state)| rank(named, state)).collect();
        let quarter = ranks.len() / 4;
        let (_, cutoff, _) = ranks.select_nth_unstable(quarter);
        self.subjects.retain(|named, state| state.shard_id().is_some() || rank(named, state) > *cutoff);
    }
}
