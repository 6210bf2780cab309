//! Decides what happens to a request if the ledger is unreachable, overloaded or too slow. The request is refused, runs
//! on an emergency shard, or runs uncounted. docs/concepts/emergency.md has the same rules as a table.

use holdfast_proto::ledger::plan::OnUnavailable;
use holdfast_proto::ledger::record::Lane;

use super::OutageFallback;

/// Why the ledger has not decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    Outage,
    /// There is no room for the request. If it passed, a tenant could make its requests free with a flood.
    Overload,
    /// The answer is too late for a caller with a very short deadline, and the caller's tenant has not caused the
    /// delay. No shard is used, since shards are kept for outages.
    Delay,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Refuse,
    UseShard,
    /// The request runs uncounted.
    Pass,
}

/// `setting` is what the plan allows for the route, and `allowed` is what the entry point supports.
pub(super) fn decide(
    obstacle: Obstacle,
    setting: OnUnavailable,
    lane: Lane,
    allowed: OutageFallback,
) -> Decision {
    let may_pass = allowed == OutageFallback::OnShardOrUncounted;
    match (obstacle, setting) {
        // The shadow lane is a dry run, in which limits refuse nothing.
        _ if lane == Lane::Shadow && may_pass => Decision::Pass,
        (Obstacle::Outage | Obstacle::Delay, OnUnavailable::Open) if may_pass => Decision::Pass,
        (Obstacle::Outage, OnUnavailable::Shard) if allowed != OutageFallback::Never => Decision::UseShard,
        _ => Decision::Refuse,
    }
}
