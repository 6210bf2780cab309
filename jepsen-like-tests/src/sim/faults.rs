//! The faults of a simulated cluster, and the log of a run's faults.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use holdfast_node::failpoints::Point;
use holdfast_node::testing::sim_disk::Loss;

use super::partition::Partition;

/// The kinds of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// [`Fault::KillLeader`].
    KillLeader,
    /// [`Fault::CrashInAWrite`].
    CrashInAWrite,
    /// [`Fault::CrashAtPoint`].
    CrashAtPoint,
    /// [`Fault::CrashAll`].
    CrashAll,
    /// [`Fault::LongOutage`].
    LongOutage,
    /// [`Fault::Restart`].
    Restart,
    /// [`Fault::RestartStorm`].
    RestartStorm,
    /// [`Fault::Pause`].
    Pause,
    /// [`Fault::Cut`].
    Cut,
    /// [`Fault::Storm`].
    Storm,
    /// [`Fault::Transfer`].
    Transfer,
    /// [`Fault::Snapshot`].
    Snapshot,
    /// [`Fault::ClockStep`].
    ClockStep,
    /// [`Fault::AllClocksStep`].
    AllClocksStep,
    /// [`Fault::SlowApply`].
    SlowApply,
    /// [`Fault::SlowDisk`].
    SlowDisk,
    /// [`Fault::FullDisk`].
    FullDisk,
    /// [`Fault::WriteError`].
    WriteError,
    /// [`Fault::FlippedBit`].
    FlippedBit,
    /// [`Fault::LostDisk`].
    LostDisk,
    /// [`Fault::OldCopy`].
    OldCopy,
    /// [`Fault::ReadError`].
    ReadError,
    /// [`Fault::DamagedRows`].
    DamagedRows,
}

impl Kind {
    /// Every kind.
    pub const ALL: [Kind; 23] = [
        Kind::KillLeader,
        Kind::CrashInAWrite,
        Kind::CrashAtPoint,
        Kind::CrashAll,
        Kind::LongOutage,
        Kind::Restart,
        Kind::RestartStorm,
        Kind::Pause,
        Kind::Cut,
        Kind::Storm,
        Kind::Transfer,
        Kind::Snapshot,
        Kind::ClockStep,
        Kind::AllClocksStep,
        Kind::SlowApply,
        Kind::SlowDisk,
        Kind::FullDisk,
        Kind::WriteError,
        Kind::FlippedBit,
        Kind::LostDisk,
        Kind::OldCopy,
        Kind::ReadError,
        Kind::DamagedRows,
    ];

    /// The name in reports.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::KillLeader => "kill_leader",
            Kind::CrashInAWrite => "crash_in_a_write",
            Kind::CrashAtPoint => "crash_at_point",
            Kind::CrashAll => "crash_all",
            Kind::LongOutage => "long_outage",
            Kind::Restart => "restart",
            Kind::RestartStorm => "restart_storm",
            Kind::Pause => "pause",
            Kind::Cut => "cut",
            Kind::Storm => "storm",
            Kind::Transfer => "transfer",
            Kind::Snapshot => "snapshot",
            Kind::ClockStep => "clock_step",
            Kind::AllClocksStep => "all_clocks_step",
            Kind::SlowApply => "slow_apply",
            Kind::SlowDisk => "slow_disk",
            Kind::FullDisk => "full_disk",
            Kind::WriteError => "write_error",
            Kind::FlippedBit => "flipped_bit",
            Kind::LostDisk => "lost_disk",
            Kind::OldCopy => "old_copy",
            Kind::ReadError => "read_error",
            Kind::DamagedRows => "damaged_rows",
        }
    }
}

/// A fault with its parameters. A `node` of `None` is the leader.
#[derive(Clone, Debug)]
pub enum Fault {
    /// The leader's machine loses power for some time.
    KillLeader {
        /// How long the machine is down.
        down: Duration,
        /// What happens to data that was not synced.
        loss: Loss,
    },
    /// A machine loses power during a write.
    CrashInAWrite {
        /// The node.
        node: u64,
        /// How long the machine is down.
        down: Duration,
        /// What happens to data that was not synced.
        loss: Loss,
    },
    /// A machine loses power when its node reaches a failpoint.
    CrashAtPoint {
        /// The node.
        node: Option<u64>,
        /// The point.
        point: Point,
        /// How long the machine is down.
        down: Duration,
        /// What happens to data that was not synced.
        loss: Loss,
    },
    /// All machines lose power at once.
    CrashAll {
        /// How long the machines are down.
        down: Duration,
        /// What happens to data that was not synced.
        loss: Loss,
    },
    /// A machine is down for so long that the others no longer keep the log that it needs.
    LongOutage {
        /// The node.
        node: u64,
        /// How long the machine is down.
        down: Duration,
    },
    /// A node is shut down and started again.
    Restart {
        /// The node.
        node: u64,
    },
    /// Processes are killed and started again, one after the other, faster than the cluster recovers.
    RestartStorm {
        /// Number of restarts.
        times: usize,
        /// Time between two restarts.
        pause: Duration,
    },
    /// A machine stands still while its clocks go on.
    Pause {
        /// The node.
        node: Option<u64>,
        /// The duration.
        lasts: Duration,
    },
    /// Links between nodes are cut. Clients can still reach all nodes.
    Cut {
        /// Which links.
        partition: Partition,
        /// The duration.
        lasts: Duration,
    },
    /// Messages are lost and delayed.
    Storm {
        /// Percentage of lost messages.
        loss_percent: u32,
        /// Longest delay, ms.
        delay_ms_max: u64,
        /// The duration.
        lasts: Duration,
    },
    /// The leader transfers its leadership.
    Transfer,
    /// A node takes a snapshot.
    Snapshot {
        /// The node.
        node: u64,
    },
    /// A node's wall clock is wrong for some time.
    ClockStep {
        /// The node.
        node: Option<u64>,
        /// The offset, ms.
        by_ms: i64,
        /// The duration.
        lasts: Duration,
    },
    /// All wall clocks are wrong by the same time, like with a bad time source.
    AllClocksStep {
        /// The offset, ms.
        by_ms: i64,
        /// The duration.
        lasts: Duration,
    },
    /// A machine is busy with each entry that it applies, so it answers nothing else meanwhile.
    SlowApply {
        /// The node.
        node: Option<u64>,
        /// The time for one entry.
        entry: Duration,
        /// The duration.
        lasts: Duration,
    },
    /// A disk syncs slowly.
    SlowDisk {
        /// The node.
        node: Option<u64>,
        /// The time for one sync.
        sync: Duration,
        /// The duration.
        lasts: Duration,
    },
    /// A disk has only little room left. The node ends when it is full, and starts again when there is room.
    FullDisk {
        /// The node.
        node: Option<u64>,
        /// The room, bytes.
        room: u64,
        /// The duration.
        lasts: Duration,
    },
    /// A write or a sync fails. The node ends and starts again.
    WriteError {
        /// The node.
        node: Option<u64>,
        /// Which changing call of the disk from now on. `None`: the next sync.
        nth: Option<u64>,
    },
    /// A bit of a stopped node's log or snapshot changes. The node must refuse the damage. Then the file is restored.
    FlippedBit {
        /// The node.
        node: u64,
        /// Whether the newest snapshot is damaged, if there is one. Otherwise the log is.
        in_snapshot: bool,
        /// Decides which bit.
        at: u64,
    },
    /// A machine is lost with its disk. A new member with an empty disk replaces it.
    LostDisk {
        /// The node.
        node: u64,
    },
    /// The disk of a node that does not lead is put back to an older copy of itself, and the leader loses power.
    OldCopy {
        /// The node, or the next one if it leads.
        node: u64,
        /// How much older the copy is.
        age: Duration,
        /// Whether the leader loses power before the node returns. Otherwise right after.
        leader_first: bool,
        /// How long the leader is down.
        down: Duration,
    },
    /// The leader cannot read what a node needs that was away.
    ReadError {
        /// The node that was away, or the next one if it leads.
        away: u64,
        /// How long it was away.
        down: Duration,
        /// Whether it needs a snapshot, if enough entries have come meanwhile. Otherwise it needs log entries.
        in_snapshot: bool,
        /// Whether the read returns a changed bit. Otherwise it fails.
        is_changed: bool,
    },
    /// A segment of a node's usage record is damaged, if another node has its rows.
    DamagedRows {
        /// The node.
        node: u64,
        /// What happens to the segment.
        damage: Damage,
        /// Whether the node is stopped meanwhile.
        is_stopped: bool,
        /// Decides which segment, and where.
        at: u64,
    },
}

/// What happens to a file.
#[derive(Clone, Copy, Debug)]
pub enum Damage {
    /// A bit changes.
    FlippedBit,
    /// Its end is lost.
    Cut,
    /// It is deleted.
    Deleted,
}

impl Fault {
    /// The kind.
    pub fn kind(&self) -> Kind {
        match self {
            Fault::KillLeader { .. } => Kind::KillLeader,
            Fault::CrashInAWrite { .. } => Kind::CrashInAWrite,
            Fault::CrashAtPoint { .. } => Kind::CrashAtPoint,
            Fault::CrashAll { .. } => Kind::CrashAll,
            Fault::LongOutage { .. } => Kind::LongOutage,
            Fault::Restart { .. } => Kind::Restart,
            Fault::RestartStorm { .. } => Kind::RestartStorm,
            Fault::Pause { .. } => Kind::Pause,
            Fault::Cut { .. } => Kind::Cut,
            Fault::Storm { .. } => Kind::Storm,
            Fault::Transfer => Kind::Transfer,
            Fault::Snapshot { .. } => Kind::Snapshot,
            Fault::ClockStep { .. } => Kind::ClockStep,
            Fault::AllClocksStep { .. } => Kind::AllClocksStep,
            Fault::SlowApply { .. } => Kind::SlowApply,
            Fault::SlowDisk { .. } => Kind::SlowDisk,
            Fault::FullDisk { .. } => Kind::FullDisk,
            Fault::WriteError { .. } => Kind::WriteError,
            Fault::FlippedBit { .. } => Kind::FlippedBit,
            Fault::LostDisk { .. } => Kind::LostDisk,
            Fault::OldCopy { .. } => Kind::OldCopy,
            Fault::ReadError { .. } => Kind::ReadError,
            Fault::DamagedRows { .. } => Kind::DamagedRows,
        }
    }

    /// Whether the fault interrupts the service. The time to the next write then counts as unavailable.
    pub fn takes_the_service_away(&self) -> bool {
        match self {
            Fault::KillLeader { .. } | Fault::CrashAll { .. } | Fault::Pause { node: None, .. } => true,
            Fault::Cut { partition, .. } => partition.is_leader_alone(),
            _ => false,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

/// The faults of a run with their times.
#[derive(Clone, Debug, Default)]
pub struct FaultLog {
    /// Time in virtual µs, and the fault.
    pub faults: Vec<(u64, Fault)>,
}

impl FaultLog {
    /// Number of faults by kind.
    pub fn counts(&self) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        for (_, fault) in &self.faults {
            *counts.entry(fault.kind().as_str().to_owned()).or_default() += 1;
        }
        counts
    }

    /// Times of the faults that interrupted the service, µs.
    pub fn outages_us(&self) -> Vec<u64> {
        let outage = |(at, fault): &(u64, Fault)| fault.takes_the_service_away().then_some(*at);
        self.faults.iter().filter_map(outage).collect()
    }
}
