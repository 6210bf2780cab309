//! What becomes of a request that the ledger has not decided. docs/concepts/emergency.md has the same table.

use holdfast_proto::ledger::plan::OnUnavailable;
use holdfast_proto::ledger::record::Lane;

use super::WithoutLedger;

/// Why the ledger has not decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    Outage,
    /// There is no room for the request. If it passed, a tenant could make its requests free with a flood.
    Overload,
    /// A hurried caller cannot wait, and its tenant is not the cause. Shards are kept for outages.
    Delay,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Refuse,
    UseShard,
    /// The request runs uncounted.
    Pass,
}

pub(super) fn decide(
    obstacle: Obstacle,
    setting: OnUnavailable,
    lane: Lane,
    allowed: WithoutLedger,
) -> Decision {
    let may_pass = allowed == WithoutLedger::OnShardOrUncounted;
    match (obstacle, setting) {
        _ if lane == Lane::Shadow && may_pass => Decision::Pass,
        (Obstacle::Outage | Obstacle::Delay, OnUnavailable::Open) if may_pass => Decision::Pass,
        (Obstacle::Outage, OnUnavailable::Shard) if allowed != WithoutLedger::Never => Decision::UseShard,
        _ => Decision::Refuse,
    }
}
