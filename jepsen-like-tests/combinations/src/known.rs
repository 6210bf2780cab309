//! The faults of the product that are known and not yet fixed. Their violations are counted, and fail no run.
//!
//! Remove an entry with the fix of its fault. A long run fails if it no longer meets one.

use crate::case::features::Feature::{self, *};

pub struct KnownFault {
    pub signature: &'static str,
    pub description: &'static str,
    /// With just these, many seeds meet it.
    pub features: &'static [Feature],
}

pub const KNOWN: &[KnownFault] = &[
    KnownFault {
        signature: "stop_holds/model_under_another_name",
        description: "a freeze misses a model that is counted under another of its names",
        features: &[Aliases, ModelFreezes, ModelLimits],
    },
    KnownFault {
        signature: "sent_request/route_under_another_name",
        description: "a route misses a model that is counted under its alias",
        features: &[Aliases, ModelLimits, ReservationMax, LargeMaximum],
    },
    KnownFault {
        signature: "explain_agrees/model_not_allowed",
        description: "explain ignores allowed models",
        features: &[AllowedModels],
    },
    KnownFault {
        signature: "explain_agrees/model_not_found",
        description: "explain does not know which models the upstreams have",
        features: &[Upstreams, Reloads],
    },
    KnownFault {
        signature: "explain_agrees/ambiguous_model",
        description: "explain ignores that two names of a model have different limits",
        features: &[Aliases, ModelLimits, PlanChanges],
    },
    KnownFault {
        signature: "explain_agrees/served_by_other_model",
        description: "explain does not know that an alias goes on to its next model if the first is frozen",
        features: &[Aliases, Upstreams, ModelFreezes],
    },
    KnownFault {
        signature: "one_run/conflict_by_price_or_name",
        description: "an identical retry gets 422 if its price or its counted name has changed",
        features: &[MoneyBudgets, IdempotencyKeys, PriceChanges],
    },
    KnownFault {
        signature: "attempt_list/estimate_passed_on",
        description: "an early estimate that pays is marked as passed on",
        features: &[Caps, Fallbacks, ModelDown],
    },
    KnownFault {
        signature: "true_alert/corrected_estimate",
        description: "an early estimate raises an alert, and is then corrected to zero",
        features: &[MoneyBudgets, Caps, Fallbacks, ModelDown],
    },
    KnownFault {
        signature: "stop_holds/after_waiting",
        description: "a waiting request survives a removal, and at a quota also a freeze",
        features: &[Waiting, Job, Removals],
    },
    KnownFault {
        signature: "model_choice/after_waiting",
        description: "a waiting request keeps its allowed models and upstreams",
        features: &[Waiting, Job, PlanChanges],
    },
    KnownFault {
        signature: "fair_wait/uncounted_fallback",
        description: "in an outage, the fallback of a request that has waited runs uncounted",
        features: &[Waiting, Quotas, Fallbacks, ModelDown, OpenRoutes, Outage, CutOff],
    },
    KnownFault {
        signature: "fair_wait/overtaken_with_key",
        description: "a repeated request loses its turn in line",
        features: &[Waiting, Job, IdempotencyKeys, ProviderErrors],
    },
    KnownFault {
        signature: "fair_wait/overtaken_at_new_leader",
        description: "a new leader does not keep the order of a line",
        features: &[Waiting, Job, KilledLeader],
    },
    KnownFault {
        signature: "reply_form/waits_for_spent_budget",
        description: "a refusal advises a short wait, although another limit is spent",
        features: &[TokenBudgets, Caps],
    },
];

pub fn find_known(signature: &str) -> Option<&'static KnownFault> {
    KNOWN.iter().find(|known| known.signature == signature)
}

pub fn is_known(signature: &str) -> bool {
    find_known(signature).is_some()
}
