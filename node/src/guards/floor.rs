//! Keeps this node apart from nodes whose rules are older than the floor.
//!
//! A leader raises the rules to the floor by itself, and such a node would stop at that entry. So the newer node gives way, and the
//! old cluster keeps serving. It asks the others before it opens its data, and it checks each heartbeat.

use holdfast_ledger::rules::{RULES_FLOOR, RULES_VERSION_FIRST};

/// The floor of a node that supports this version. A node that simulates a release before the floor has none.
pub(crate) fn floor_of(supports: u32) -> u32 {
    if supports >= RULES_FLOOR { RULES_FLOOR } else { RULES_VERSION_FIRST }
}

/// Why a node cannot work beside another one. `None`: it can. The first releases send 0 as their version.
pub(crate) fn explain_too_old(own_supports: u32, other: u64, other_supports: u32) -> Option<String> {
    let other_supports = other_supports.max(RULES_VERSION_FIRST);
    (other_supports < floor_of(own_supports)).then(|| {
        format!(
            "node {other} runs a release before 0.9.0, which supports only rules version {other_supports}. This release cannot \
             work beside it. Upgrade all nodes to 0.9.0 first, or stop all nodes and then start them with this release"
        )
    })
}
