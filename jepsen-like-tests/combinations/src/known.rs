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
