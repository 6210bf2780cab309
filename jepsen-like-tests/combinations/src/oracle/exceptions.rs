//! Where the manual allows less than a checker demands. If users would not expect an exception, the product has a fault.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exception {
    pub name: &'static str,
    /// A file below docs/, and the words on it that allow this. A test looks for them.
    pub page: &'static str,
    pub words: &'static str,
}

pub const KILLED_GATEWAY: Exception =
    Exception { name: "killed_gateway", page: "guides/gateway.md", words: "or the gateway is killed" };

pub const UNREAD_FAILURE: Exception = Exception {
    name: "unread_failure",
    page: "guides/gateway.md",
    words: "an estimate, because the provider may have run the request",
};

/// Also if an earlier upstream may have run it.
pub const REJECTED_REQUEST: Exception = Exception {
    name: "rejected_request",
    page: "reference/forwarding.md",
    words: "other 3xx and 4xx | the caller's | the provider's response | no | no | no | the request, no tokens",
};

pub const LOST_OPEN_RUN: Exception = Exception {
    name: "lost_open_run",
    page: "guides/gateway.md",
    words: "The gateway was killed just after an `open` route admitted the request.",
};

pub const LOST_SHARD_RESERVATION: Exception = Exception {
    name: "lost_shard_reservation",
    page: "reference/outages.md",
    words: "You settle after the gateway has restarted. | The call gets 404, and the usage is unknown.",
};

pub const DRY_RUN: Exception = Exception {
    name: "dry_run",
    page: "reference/outages.md",
    words: "A dry run ignores `reservation_max` and freezes",
};

pub const OPEN_ROUTE: Exception = Exception {
    name: "open_route",
    page: "concepts/emergency.md",
    words: "*Pass* means that the request runs, and no limit counts it.",
};

pub const SHARD_SKIPS_USERS: Exception = Exception {
    name: "shard_skips_users",
    page: "concepts/emergency.md",
    words: "The plan's limits for users, API keys and runs do not apply to shards.",
};

pub const SHARDS_HOLD_CAPACITY: Exception = Exception {
    name: "shards_hold_capacity",
    page: "concepts/guarantees.md",
    words: "A budget can refuse while shards hold a part of it.",
};

pub const STALE_IN_OUTAGE: Exception = Exception {
    name: "stale_in_outage",
    page: "reference/outages.md",
    words: "The gateway knows only the freezes that it has read before the outage.",
};

pub const KEY_IN_OUTAGE: Exception = Exception {
    name: "key_in_outage",
    page: "reference/outages.md",
    words: "a request may run twice if its retry reaches another gateway, or comes after a restart",
};

pub const QUOTA_IN_OUTAGE: Exception = Exception {
    name: "quota_in_outage",
    page: "guides/capacity.md",
    words: "requests that run while the ledger is unreachable",
};

/// An edit can change that name, and the models of an alias share it if a request has an idempotency key.
pub const ONE_COUNTED_NAME: Exception = Exception {
    name: "one_counted_name",
    page: "reference/forwarding.md",
    words: "limits with `+model`, use [only one of the names]",
};

pub const LIMITER_KNOWS_NO_ALIAS: Exception = Exception {
    name: "limiter_knows_no_alias",
    page: "reference/forwarding.md",
    words: "Only gateways with your `aliases` know these.",
};

pub const DEGRADED_AFTER_RESERVING: Exception = Exception {
    name: "degraded_after_reserving",
    page: "reference/plan.md",
    words: "A degraded request counts under the limits of the asked model.",
};

pub const OPEN_BREAKER: Exception = Exception {
    name: "open_breaker",
    page: "reference/forwarding.md",
    words: "a circuit breaker puts it last for a short time, even behind the fallback models",
};

pub const SLOW_LINE: Exception = Exception {
    name: "slow_line",
    page: "reference/waiting.md",
    words: "a bucket whose line moves too slowly to serve the request",
};

pub const FEW_PLACES: Exception = Exception {
    name: "few_places",
    page: "reference/waiting.md",
    words: "a user gets only a few places for each slot",
};

pub const WAITS_AGAIN: Exception = Exception {
    name: "waits_again",
    page: "reference/waiting.md",
    words: "The request then gives up its reservation, and waits again at the end of the line.",
};

pub const NEW_LEADER_HAS_NO_LINE: Exception = Exception {
    name: "new_leader_has_no_line",
    page: "reference/waiting.md",
    words: "Until they have reached the new leader, a new request can pass them.",
};

pub const SLOW_LEDGER: Exception = Exception {
    name: "slow_ledger",
    page: "guides/gateway.md",
    words: "A request waits at most `ledger.deadline_ms` for the ledger.",
};

pub const SHARD_HOLDS_ESTIMATE: Exception = Exception {
    name: "shard_holds_estimate",
    page: "concepts/guarantees.md",
    words: "which hold only the estimate",
};

pub const BEYOND_RESERVATION_MAX: Exception = Exception {
    name: "beyond_reservation_max",
    page: "concepts/guarantees.md",
    words: "a request above the route's `reservation_max`",
};

pub const MAXIMUM_REJECTED: Exception = Exception {
    name: "maximum_rejected",
    page: "concepts/guarantees.md",
    words: "refuses the one that the gateway has added",
};

pub const ALL: [Exception; 24] = [
    SHARD_HOLDS_ESTIMATE,
    BEYOND_RESERVATION_MAX,
    MAXIMUM_REJECTED,
    KILLED_GATEWAY,
    UNREAD_FAILURE,
    REJECTED_REQUEST,
    LOST_OPEN_RUN,
    LOST_SHARD_RESERVATION,
    DRY_RUN,
    OPEN_ROUTE,
    SHARD_SKIPS_USERS,
    SHARDS_HOLD_CAPACITY,
    STALE_IN_OUTAGE,
    KEY_IN_OUTAGE,
    QUOTA_IN_OUTAGE,
    ONE_COUNTED_NAME,
    LIMITER_KNOWS_NO_ALIAS,
    DEGRADED_AFTER_RESERVING,
    OPEN_BREAKER,
    SLOW_LINE,
    FEW_PLACES,
    WAITS_AGAIN,
    NEW_LEADER_HAS_NO_LINE,
    SLOW_LEDGER,
];

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_manual_allows_each_exception_of_the_oracle() {
        for Exception { name, page, words } in ALL {
            let text =
                std::fs::read_to_string(format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"))).unwrap();
            let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(
                text.contains(words),
                "{page} no longer allows {name}: remove the exception, or correct its words"
            );
        }
    }
}
