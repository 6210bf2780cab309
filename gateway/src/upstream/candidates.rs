//! The ordered list of candidates for a request. A candidate is *resting* if its upstream keeps failing or has asked
//! for a wait. These rules decide the order, the most important one first:
//!
//! 1. A candidate that the request was admitted for, because its quota has room, is first. So is one whose slot it waits for.
//! 2. The upstream that has encrypted the request's reasoning is next.
//! 3. Resting candidates are last. They are still tried.
//! 4. The requested name comes before its fallbacks.
//! 5. Within a name, the weights decide, and else the order of the configuration.

use std::sync::Arc;
use std::time::Duration;

use holdfast_client::admission::engine::policy::ModelNames;
use holdfast_client::v1;
use holdfast_proto::ledger::ids::ModelName;

use super::sharing::{Assignment, UpstreamState, order_by_weight};
use super::{RequestKind, Upstream};
use crate::limits::RETRY_WAIT_MS;

/// What all candidates under one reservation have in common.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Group {
    /// 0 for the requested name, 1 for its first fallback, and so on.
    pub(crate) rank: usize,
    /// The requested name or the fallback's. It may be an alias.
    pub(crate) name: Option<ModelName>,
    /// The names that the ledger gets. Candidates whose names differ may have other limits, routes and freezes.
    pub(crate) ledger_names: ModelNames,
    /// Where its first candidate would stand if none were resting. Set by [`Candidates::new`].
    position: usize,
}

impl Group {
    pub(crate) fn new(rank: usize, name: Option<ModelName>) -> Group {
        Group { rank, name, ledger_names: ModelNames::default(), position: 0 }
    }

    pub(crate) fn with_ledger_names(&self, ledger_names: ModelNames) -> Group {
        Group { ledger_names, ..self.clone() }
    }

    pub(crate) fn fallback(&self) -> Option<&str> {
        self.name.as_ref().filter(|_| self.rank > 0).map(ModelName::as_str)
    }
}

/// One model at one upstream.
#[derive(Clone)]
pub(crate) struct Candidate {
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) group: Group,
    /// The cheaper model that the plan has chosen for the request, because a budget is nearly used up.
    pub(crate) cheaper: Option<ModelName>,
    /// Whether it would be first if no candidate were resting.
    pub(crate) is_preferred: bool,
    has_retried: bool,
    /// Whether the quota of its provider has refused the request.
    pub(crate) was_full: bool,
    /// See the first rule of the order.
    pub(crate) is_called: bool,
    /// The wait that this quota has last named, ms.
    pub(crate) quota_wait_ms: Option<u64>,
}

impl Candidate {
    pub(crate) fn new(upstream: Arc<Upstream>, group: Group) -> Candidate {
        Candidate {
            upstream,
            group,
            cheaper: None,
            is_preferred: false,
            has_retried: false,
            was_full: false,
            is_called: false,
            quota_wait_ms: None,
        }
    }

    /// The name in the body, before the upstream's aliases apply. Empty if the request names no model.
    pub(crate) fn name(&self) -> &str {
        self.cheaper.as_ref().or(self.group.name.as_ref()).map_or("", ModelName::as_str)
    }

    /// The provider's name of the model.
    pub(crate) fn model(&self) -> &str {
        self.upstream.config.model_for(self.name())
    }

    pub(crate) fn may_retry(&self) -> bool {
        self.upstream.config.retry_wait_ms_max > 0 && !self.has_retried
    }

    pub(crate) fn is_same_as(&self, other: &Candidate) -> bool {
        self.upstream.index == other.upstream.index && self.model() == other.model()
    }
}

/// What the order needs to know of the request.
pub(crate) struct OrderKeys {
    /// The index of the upstream that has encrypted a part of it.
    pub(crate) sealed_at: Option<usize>,
    /// The digest of its conversation, if weights apply.
    pub(crate) conversation: Option<u64>,
    /// False if it is admitted only once. Weights then keep it with its first model.
    pub(crate) may_change_model: bool,
    pub(crate) tokens: u64,
    pub(crate) kind: RequestKind,
}

impl OrderKeys {
    /// False only for the upstream that has encrypted a part of the request, so that this upstream sorts first.
    fn is_foreign(&self, candidate: &Candidate) -> bool {
        self.sealed_at != Some(candidate.upstream.index)
    }

    fn is_resting(&self, candidate: &Candidate) -> bool {
        candidate.upstream.is_resting(&self.kind, candidate.model(), self.tokens)
    }

    /// Orders the candidates of one name by their weights and their load.
    fn sort_by_weight(&self, peers: &mut [Candidate]) {
        let Some(conversation) = self.conversation else { return };
        let states = Vec::from_iter(peers.iter().map(|peer| {
            let mut state = UpstreamState::new(&peer.upstream, conversation, self.is_resting(peer));
            if !self.may_change_model && peer.model() != peers[0].model() {
                state.weight = 0;
            }
            state
        }));
        let mut ordered = Vec::from_iter(order_by_weight(&states).into_iter().map(|at| peers[at].clone()));
        peers.swap_with_slice(&mut ordered);
    }
}

/// The candidates that were not tried yet, in order.
pub(crate) struct Candidates {
    left: Vec<Candidate>,
    keys: OrderKeys,
    /// The rank of the preferred candidate.
    primary_rank: usize,
    /// Counts the request as load of the upstream that it will try next. Set only if upstreams share the load by
    /// weight.
    assignment: Option<Assignment>,
}

impl Candidates {
    /// `left` is in the order of the configuration.
    pub(crate) fn new(mut left: Vec<Candidate>, keys: OrderKeys) -> Candidates {
        let share_load = |one: &Candidate, other: &Candidate| {
            if keys.may_change_model { one.group.rank == other.group.rank } else { one.group == other.group }
        };
        for peers in left.chunk_by_mut(share_load) {
            keys.sort_by_weight(peers);
        }
        left.sort_by_key(|candidate| keys.is_foreign(candidate));
        if let Some(first) = left.first_mut() {
            first.is_preferred = true;
        }
        // From the end, because the groups that are compared must not have their positions yet.
        for at in (1..left.len()).rev() {
            left[at].group.position =
                left[..at].iter().position(|earlier| earlier.group == left[at].group).unwrap_or(at);
        }
        let primary_rank = left.first().map_or(0, |first| first.group.rank);
        Candidates { left, keys, primary_rank, assignment: None }
    }

    /// For a request that is not made. Weights are ignored, since they choose by the conversation.
    pub(crate) fn for_prediction(left: Vec<Candidate>, kind: RequestKind, tokens: u64) -> Candidates {
        Candidates::new(
            left,
            OrderKeys { sealed_at: None, conversation: None, may_change_model: true, tokens, kind },
        )
    }

    /// The candidate to try next. One that has begun to rest is postponed.
    pub(crate) fn choose_next(&mut self) -> Option<&Candidate> {
        let keys = &self.keys;
        self.left.sort_by_cached_key(|candidate| {
            (!candidate.is_called, keys.is_foreign(candidate), keys.is_resting(candidate))
        });
        let next = self.left.first()?;
        self.assignment = keys.conversation.map(|_| Assignment::new(&next.upstream));
        Some(next)
    }

    /// Takes the next candidate, unless it needs another reservation.
    pub(crate) fn take_next(&mut self, group: &Group) -> Option<Candidate> {
        self.choose_next().filter(|next| next.group == *group)?;
        let next = self.left.remove(0);
        next.upstream.claim_trial(&self.keys.kind, next.model());
        Some(next)
    }

    /// Whether a request can spill over to the next candidate: it has the same name, works, and is not known to be full.
    pub(crate) fn has_spare(&self, group: &Group) -> bool {
        self.left.first().is_some_and(|next| {
            next.group.rank == group.rank
                && (next.group == *group || !next.was_full)
                && !self.keys.is_resting(next)
        })
    }

    /// Puts candidates whose quota is full behind the others of their name.
    pub(crate) fn postpone_full(&mut self, group: &Group, full: Vec<Candidate>) {
        let at = self.left.iter().take_while(|other| other.group.rank == group.rank).count();
        self.left.splice(
            at..at,
            full.into_iter().map(|candidate| Candidate { was_full: true, is_called: false, ..candidate }),
        );
    }

    /// Puts a candidate first again, because the request waits for its slot.
    pub(crate) fn put_back(&mut self, candidate: Candidate) {
        self.left.insert(0, Candidate { is_called: true, ..candidate });
    }

    /// The working candidates of one name.
    pub(crate) fn list_working(&self, rank: usize) -> impl Iterator<Item = &Candidate> {
        self.iter().filter(move |candidate| candidate.group.rank == rank && !self.keys.is_resting(candidate))
    }

    pub(crate) fn find_mut(&mut self, wanted: &Candidate) -> Option<&mut Candidate> {
        self.left.iter_mut().find(|candidate| candidate.is_same_as(wanted))
    }

    /// Notes that the quota of a candidate has refused the request.
    pub(crate) fn mark_full(&mut self, candidate: &Candidate) {
        if let Some(full) = self.find_mut(candidate) {
            full.was_full = true;
        }
    }

    pub(crate) fn remove(&mut self, unwanted: &Candidate) {
        self.left.retain(|candidate| !candidate.is_same_as(unwanted));
    }

    /// Makes a new list go on where the `earlier` one of the same request has stopped. The candidates of `attempts` are left out,
    /// unless they are due for a retry.
    pub(crate) fn continue_from(&mut self, earlier: &Candidates, attempts: &[v1::UsageAttempt]) {
        self.left.retain_mut(|candidate| match earlier.iter().find(|old| old.is_same_as(candidate)) {
            Some(old) => {
                candidate.has_retried = old.has_retried;
                candidate.was_full = old.was_full;
                true
            }
            None => !attempts.iter().any(|attempt| {
                attempt.upstream == candidate.upstream.config.name && attempt.model == candidate.model()
            }),
        });
    }

    pub(crate) fn take_all(&mut self) -> Vec<Candidate> {
        std::mem::take(&mut self.left)
    }

    /// Stops counting the request as load of an upstream, while it waits for a limit.
    pub(crate) fn unassign(&mut self) {
        self.assignment = None;
    }

    pub(crate) fn clear(&mut self) {
        self.left.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.left.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Candidate> {
        self.left.iter()
    }

    pub(crate) fn in_group(&self, group: &Group) -> impl Iterator<Item = &Candidate> {
        self.iter().filter(move |candidate| candidate.group == *group)
    }

    /// Whether the request is meant for this name: the requested one, or the fallback whose conversation it continues.
    pub(crate) fn is_primary(&self, group: &Group) -> bool {
        group.rank == self.primary_rank
    }

    pub(crate) fn skip(&mut self, group: &Group) {
        self.left.retain(|candidate| candidate.group != *group);
    }

    /// Leaves out a group that was refused before any upstream has failed. A refusal of the requested name then ends the request,
    /// so it never causes a fallback. But the request goes on to another model of that name if this one is frozen, or if it has
    /// only spilled over from a model that rests or whose quota is full.
    pub(crate) fn skip_refused(&mut self, group: &Group, is_frozen: bool) {
        self.skip(group);
        let has_other_model = self.iter().any(|other| {
            other.group.rank == 0 && (is_frozen || other.was_full || other.group.position < group.position)
        });
        if group.rank == 0 && !has_other_model {
            self.clear();
        }
    }

    /// False if the request is admitted only once.
    pub(crate) fn may_change_model(&self) -> bool {
        self.keys.may_change_model
    }

    /// If the request is admitted only once, leaves out all other groups.
    pub(crate) fn commit_to(&mut self, group: &Group) {
        if !self.keys.may_change_model {
            self.left.retain(|candidate| candidate.group == *group);
        }
    }

    /// Gives the first group other upstreams, and perhaps a cheaper model.
    pub(crate) fn replace(
        &mut self,
        group: &Group,
        upstreams: Vec<Arc<Upstream>>,
        cheaper: Option<&ModelName>,
    ) {
        let candidate_at =
            |upstream| Candidate { cheaper: cheaper.cloned(), ..Candidate::new(upstream, group.clone()) };
        let mut new = Vec::from_iter(upstreams.into_iter().map(candidate_at));
        self.keys.sort_by_weight(&mut new);
        if let Some(first) = new.first_mut() {
            first.is_preferred = self.in_group(group).any(|old| old.is_preferred);
        }
        self.left.retain(|old| old.group != *group && !new.iter().any(|new| new.is_same_as(old)));
        self.left.splice(..0, new);
    }

    /// Puts a candidate first again, if it has a retry left and the wait fits. Returns the wait. `retry_after`: its `Retry-After`.
    pub(crate) fn retry(&mut self, failed: Candidate, retry_after: Option<Duration>) -> Option<Duration> {
        let longest_wait = Duration::from_millis(failed.upstream.config.retry_wait_ms_max);
        let wait = retry_after
            .unwrap_or_else(|| Duration::from_millis(rand::random_range(RETRY_WAIT_MS)).min(longest_wait));
        let keeps_failing = failed.upstream.has_open_breaker(&self.keys.kind, failed.model());
        (failed.may_retry() && wait <= longest_wait && !keeps_failing).then(|| {
            self.left.insert(0, Candidate { has_retried: true, is_called: false, ..failed });
            wait
        })
    }
}
