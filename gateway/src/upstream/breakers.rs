//! The circuit breakers of an upstream.
//!
//! A caller can provoke failures at no cost: with a path or a model that the upstream lacks, or with a body that it cannot handle.
//! That must not move other requests to a dearer upstream. So each path and model has its own breaker, and failures that only one
//! tenant has seen move only that tenant. One more breaker covers the whole upstream, and counts only attempts without a response.

use holdfast_client::admission::engine::link::breaker::Breaker;
use holdfast_proto::ledger::ids::TenantId;
use smol_str::SmolStr;

use super::FailureReason;
use crate::limits::{HEALTH_WINDOW, UPSTREAM_BREAKERS_MAX, UPSTREAM_FAILURES_MAX, UPSTREAM_PAUSE};

/// Together with the model, this decides which breakers apply to a request.
#[derive(Clone)]
pub(crate) struct RequestKind {
    pub(crate) tenant: TenantId,
    /// The path as the configuration has it, and so without the ids of objects.
    pub(crate) path: SmolStr,
    pub(crate) runs_model: bool,
}

#[derive(PartialEq, Eq)]
enum Scope {
    Upstream,
    Model { path: SmolStr, model: SmolStr },
}

impl Scope {
    fn covers(&self, kind: &RequestKind, requested_model: &str) -> bool {
        match self {
            Scope::Upstream => true,
            Scope::Model { path, model } => *path == kind.path && model == requested_model,
        }
    }
}

/// The failures in a row within one scope.
struct Streak {
    scope: Scope,
    last_at_ms: u64,
    last_tenant: TenantId,
    /// Counts all failures.
    for_last_tenant: Breaker,
    /// Leaves out the repeated failures of `last_tenant`. So that tenant can neither open it alone, nor use up its trials.
    for_others: Breaker,
}

impl Streak {
    fn new(scope: Scope, tenant: &TenantId) -> Streak {
        let closed = Breaker::new(UPSTREAM_FAILURES_MAX, UPSTREAM_PAUSE.as_millis() as u64);
        Streak {
            scope,
            last_at_ms: 0,
            last_tenant: tenant.clone(),
            for_last_tenant: closed.clone(),
            for_others: closed,
        }
    }

    fn select_breaker(&mut self, tenant: &TenantId) -> &mut Breaker {
        if self.last_tenant == *tenant { &mut self.for_last_tenant } else { &mut self.for_others }
    }

    fn record_failure(&mut self, tenant: &TenantId, now_ms: u64) -> bool {
        let has_opened = self.for_last_tenant.record_failure(now_ms);
        self.last_at_ms = now_ms;
        if self.last_tenant != *tenant {
            self.last_tenant = tenant.clone();
            self.for_others = self.for_last_tenant.clone();
        }
        has_opened
    }
}

#[derive(Default)]
pub(super) struct Breakers {
    /// Only scopes whose last attempt has failed. The newest failure is last.
    streaks: Vec<Streak>,
    /// Whether a request for a model has left a breaker open, and no model has answered since.
    pub(super) is_failing: bool,
}

impl Breakers {
    fn list_covering(&mut self, kind: &RequestKind, model: &str) -> impl Iterator<Item = &mut Streak> {
        self.streaks.iter_mut().filter(move |streak| streak.scope.covers(kind, model))
    }

    pub(super) fn is_open(&mut self, kind: &RequestKind, model: &str) -> bool {
        self.list_covering(kind, model).any(|streak| streak.select_breaker(&kind.tenant).is_open())
    }

    pub(super) fn would_block(&mut self, kind: &RequestKind, model: &str, now_ms: u64) -> bool {
        self.list_covering(kind, model).any(|streak| streak.select_breaker(&kind.tenant).would_block(now_ms))
    }

    pub(super) fn claim_trial(&mut self, kind: &RequestKind, model: &str, now_ms: u64) {
        for streak in self.list_covering(kind, model) {
            if kind.runs_model || streak.scope != Scope::Upstream {
                streak.select_breaker(&kind.tenant).allow_call(now_ms);
            }
        }
    }

    /// Returns whether the answer has closed a breaker.
    pub(super) fn record_answer(&mut self, kind: &RequestKind, model: &str, now_ms: u64) -> bool {
        let was_open = self.list_covering(kind, model).any(|streak| streak.for_last_tenant.is_open());
        let oldest_ms = now_ms.saturating_sub(HEALTH_WINDOW.as_millis() as u64);
        self.streaks.retain(|streak| !streak.scope.covers(kind, model) && streak.last_at_ms >= oldest_ms);
        if kind.runs_model {
            self.is_failing = false;
        }
        was_open
    }

    /// Returns whether the failure has opened a breaker.
    pub(super) fn record_failure(
        &mut self,
        kind: &RequestKind,
        model: &str,
        reason: FailureReason,
        now_ms: u64,
    ) -> bool {
        let scope = Scope::Model { path: kind.path.clone(), model: model.into() };
        let mut has_opened = self.extend_streak(scope, &kind.tenant, now_ms);
        if reason == FailureReason::Unreachable || (reason == FailureReason::Late && kind.runs_model) {
            has_opened |= self.extend_streak(Scope::Upstream, &kind.tenant, now_ms);
        } else {
            self.streaks.retain(|streak| streak.scope != Scope::Upstream);
        }
        if kind.runs_model && self.is_open(kind, model) {
            self.is_failing = true;
        }
        has_opened
    }

    fn extend_streak(&mut self, scope: Scope, tenant: &TenantId, now_ms: u64) -> bool {
        let mut streak = match self.streaks.iter().position(|streak| streak.scope == scope) {
            Some(at) => self.streaks.remove(at),
            None => Streak::new(scope, tenant),
        };
        let has_opened = streak.record_failure(tenant, now_ms);

        // A tenant that invents model names pushes out its own streaks first.
        if self.streaks.len() == UPSTREAM_BREAKERS_MAX {
            let oldest_own = self.streaks.iter().position(|streak| streak.last_tenant == *tenant);
            self.streaks.remove(oldest_own.unwrap_or(0));
        }
        self.streaks.push(streak);
        has_opened
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const PAUSE_MS: u64 = UPSTREAM_PAUSE.as_millis() as u64;

    fn kind(tenant: &str, path: &str) -> RequestKind {
        RequestKind { tenant: tenant.parse().unwrap(), path: path.into(), runs_model: path != "count" }
    }

    /// Two tenants have seen the model `m` fail on this path.
    fn open(path: &str, reason: FailureReason) -> Breakers {
        let mut breakers = Breakers::default();
        for tenant in ["a", "b", "a", "b", "a"] {
            breakers.record_failure(&kind(tenant, path), "m", reason, 0);
        }
        breakers
    }

    #[test]
    fn only_failures_without_a_response_move_other_paths_and_models() {
        for (path, reason, moves_all) in [
            ("embed", FailureReason::Error, false),
            ("embed", FailureReason::NoAnswer, false),
            ("embed", FailureReason::Late, true),
            ("count", FailureReason::Late, false),
            ("count", FailureReason::Unreachable, true),
        ] {
            let mut breakers = open(path, reason);
            assert!(breakers.would_block(&kind("c", path), "m", 1), "{path} {reason:?}");
            assert_eq!(breakers.would_block(&kind("c", path), "other", 1), moves_all, "{path} {reason:?}");
            assert_eq!(breakers.would_block(&kind("c", "chat"), "m", 1), moves_all, "{path} {reason:?}");
        }
    }

    #[test]
    fn a_path_that_always_fails_does_not_use_up_the_trial_of_chats() {
        for reason in [FailureReason::Error, FailureReason::Unreachable] {
            let mut breakers = open("chat", reason);
            breakers.claim_trial(&kind("a", "count"), "m", PAUSE_MS);
            assert!(!breakers.would_block(&kind("b", "chat"), "m", PAUSE_MS));
            breakers.claim_trial(&kind("a", "embed"), "m", PAUSE_MS);
            breakers.record_failure(&kind("a", "embed"), "m", FailureReason::Error, PAUSE_MS);
            assert!(!breakers.would_block(&kind("b", "chat"), "m", PAUSE_MS));
            breakers.claim_trial(&kind("b", "chat"), "m", PAUSE_MS);
            assert!(breakers.would_block(&kind("c", "chat"), "m", PAUSE_MS));
        }
    }

    #[test]
    fn beside_a_busy_tenant_the_others_get_exactly_one_trial() {
        let mut breakers = open("chat", FailureReason::Late);
        for now_ms in (1..10).map(|pauses| pauses * PAUSE_MS) {
            breakers.claim_trial(&kind("a", "chat"), "m", now_ms);
            breakers.record_failure(&kind("a", "chat"), "m", FailureReason::Late, now_ms);
            assert!(!breakers.would_block(&kind("b", "chat"), "m", now_ms));
            breakers.claim_trial(&kind("b", "chat"), "m", now_ms);
            assert!(breakers.would_block(&kind("c", "chat"), "m", now_ms));
        }
    }

    #[test]
    fn invented_models_take_bounded_memory_and_close_no_breaker() {
        let mut breakers = open("chat", FailureReason::Error);
        for model in 0..1_000 {
            breakers.record_failure(&kind("c", "chat"), &model.to_string(), FailureReason::Error, 0);
        }
        assert_eq!(breakers.streaks.len(), UPSTREAM_BREAKERS_MAX);
        assert!(breakers.would_block(&kind("b", "chat"), "m", 1));
        assert!(breakers.record_answer(&kind("b", "chat"), "m", HEALTH_WINDOW.as_millis() as u64 + 1));
        assert!(breakers.streaks.is_empty());
    }
}
