//! The kinds of fault, and the faults of a run.

use std::collections::BTreeMap;
use std::str::FromStr;

/// What a fault disturbs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// Node processes.
    Processes,
    /// Connections.
    Network,
    /// Wall clocks.
    Clocks,
    /// Files of a node.
    Disks,
    /// Gateways and the provider behind them.
    Gateways,
}

impl Family {
    /// All families.
    pub const ALL: [Family; 5] =
        [Family::Processes, Family::Network, Family::Clocks, Family::Disks, Family::Gateways];

    /// The name in reports.
    pub fn word(self) -> &'static str {
        match self {
            Family::Processes => "processes",
            Family::Network => "network",
            Family::Clocks => "clocks",
            Family::Disks => "disks",
            Family::Gateways => "gateways",
        }
    }
}

macro_rules! kinds {
    ($($kind:ident $word:literal $family:ident $what:literal)*) => {
        /// The kinds of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FaultKind {
            $(#[doc = $what] $kind,)*
        }

        impl FaultKind {
            /// All kinds.
            pub const ALL: &'static [FaultKind] = &[$(FaultKind::$kind,)*];

            /// The name, as `--faults` takes it.
            pub fn word(self) -> &'static str {
                match self {
                    $(FaultKind::$kind => $word,)*
                }
            }

            /// What it disturbs.
            pub fn family(self) -> Family {
                match self {
                    $(FaultKind::$kind => Family::$family,)*
                }
            }

            /// What happens, in a sentence.
            pub fn what(self) -> &'static str {
                match self {
                    $(FaultKind::$kind => $what,)*
                }
            }
        }
    };
}

kinds! {
    KillLeader "kill_leader" Processes "The leader is killed and started again."
    KillFollower "kill_follower" Processes "A follower is killed and started again."
    KillMajority "kill_majority" Processes "More than half of the nodes are killed at once, with the leader."
    KillAll "kill_all" Processes "All nodes are killed at once."
    Pause "pause" Processes "A node stands still for up to 30 s, and does not know it."
    RollingRestart "rolling_restart" Processes "All nodes are stopped in order and started again, one after the other."
    Transfer "transfer" Processes "The leader hands leadership to another node."
    CrashAtPoint "crash_at_point" Processes "A node crashes in the middle of a certain step, such as a sync."
    LeaderAlone "leader_alone" Network "The leader is cut off from the other nodes. Clients still reach it."
    Partition "partition" Network "A minority of the nodes is cut off from the others."
    OneWay "one_way" Network "A node hears nobody, or nobody hears it."
    Ring "ring" Network "Each node reaches only its neighbours."
    SlowNetwork "slow_network" Network "Everything that nodes and gateways send arrives late."
    Resets "resets" Network "All connections break, again and again."
    SilentLeader "silent_leader" Network "All packets of the leader are lost, and the others must serve."
    PausedLeader "paused_leader" Processes "The leader stands still, and the others must serve."
    CutsOutsideAMajority "minority_cuts" Network "Any connections are cut, except within one majority, which must serve."
    LeaderOutOfReach "leader_out_of_reach" Network "A client reaches only one follower, and must be served."
    LargePacketsLost "large_packets_lost" Network "The leader's packets over 1,400 bytes are lost, and the others must serve."
    SlowLinks "slow_links" Network "The round trip between all nodes is 140 or 250 ms, and the same leader must serve."
    DistantNode "distant_node" Network "The round trip to the leader or to a follower is 140 or 250 ms, and the same leader must serve."
    ClockJump "clock_jump" Clocks "The clock of a node jumps, and later back."
    ClockDrift "clock_drift" Clocks "The clock of a node runs too fast or too slow."
    PowerCut "power_cut" Disks "All nodes lose power, and with it everything that was not synced to disk."
    WriteError "write_error" Disks "The disk of a node fails."
    FullDisk "full_disk" Disks "The disk of a node is full."
    HungDisk "hung_disk" Disks "The writes and syncs of a leader or a follower do not return."
    SlowSyncs "slow_syncs" Disks "Every sync on every node takes 0.5 or 2 s, and the cluster must serve."
    DamagedFile "damaged_file" Disks "While a node is down, a bit of its data is flipped or a file is cut off."
    OldCopy "old_copy" Disks "The disk of a node is put back to an older copy."
    LostDisk "lost_disk" Disks "A node loses its disk, and a new node replaces it."
    KillGateway "kill_gateway" Gateways "A gateway is killed while it admits requests without the ledger."
    LostJournal "lost_journal" Gateways "A gateway is killed while a stream runs, and starts again without its journal."
    GatewaysCutOff "gateways_cut_off" Gateways "The gateways cannot reach the ledger."
    BadUpstream "bad_upstream" Gateways "The provider stalls, or ends its answers in the middle."
}

impl FaultKind {
    /// Whether the fault interrupts the service until there is a new leader.
    pub fn takes_the_service_away(self) -> bool {
        use FaultKind::{KillAll, KillLeader, KillMajority, LeaderAlone, PowerCut};
        matches!(self, KillLeader | KillMajority | KillAll | LeaderAlone | PowerCut)
    }

    /// Whether the fault is a condition under which others can happen.
    pub(super) fn lasts(self) -> bool {
        use FaultKind::{BadUpstream, GatewaysCutOff, LeaderAlone, OneWay, Partition, Ring, SlowNetwork};
        matches!(self, LeaderAlone | Partition | OneWay | Ring | SlowNetwork | GatewaysCutOff | BadUpstream)
    }

    /// Whether the fault takes synced data from a node. The cluster survives this on a minority of the nodes, so no other
    /// fault may happen before the node has caught up. The same holds for a check of liveness.
    pub(super) fn is_alone(self) -> bool {
        matches!(self, FaultKind::DamagedFile | FaultKind::OldCopy | FaultKind::LostDisk)
            || self.checks_liveness()
    }

    /// Whether the cluster must serve while the fault lasts.
    pub(super) fn checks_liveness(self) -> bool {
        use FaultKind::{
            CutsOutsideAMajority, LargePacketsLost, LeaderOutOfReach, PausedLeader, SilentLeader, SlowSyncs,
        };
        matches!(
            self,
            SilentLeader
                | PausedLeader
                | CutsOutsideAMajority
                | LeaderOutOfReach
                | LargePacketsLost
                | SlowSyncs
        ) || self.keeps_leader()
    }

    /// Whether the fault must cause no election.
    pub(super) fn keeps_leader(self) -> bool {
        matches!(self, FaultKind::SlowLinks | FaultKind::DistantNode)
    }
}

impl FromStr for FaultKind {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        FaultKind::ALL.iter().copied().find(|kind| kind.word() == word).ok_or_else(|| {
            let words: Vec<_> = FaultKind::ALL.iter().map(|kind| kind.word()).collect();
            format!("is none of {}", words.join(", "))
        })
    }
}

/// A fault of a run. Times are in µs since the start of the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The kind.
    pub kind: FaultKind,
    /// Whom it concerned.
    pub whom: String,
    /// When it began.
    pub from_us: u64,
    /// When it had ended, for example when the last node was started again.
    pub to_us: u64,
}

/// The number of faults by kind.
pub(super) fn counts(faults: &[Fault]) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for fault in faults {
        *counts.entry(fault.kind.word().to_owned()).or_default() += 1;
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_a_name_of_its_own_and_is_found_by_it() {
        for kind in FaultKind::ALL {
            assert_eq!(kind.word().parse(), Ok(*kind));
        }
        assert!("kill".parse::<FaultKind>().is_err_and(|problem| problem.contains("kill_leader")));
    }
}
