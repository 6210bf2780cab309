//! Finds out which faults a test can cause on this machine and with this build of `holdfast`.
//!
//! Only builds with debug assertions accept orders.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use super::faults::FaultKind;
use crate::network::can_tell_processes_apart;

/// Where Debian and Ubuntu put the library.
const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1";

/// What a node logs when it starts, if a test can order faults in it.
const TAKES_ORDERS: &str = "takes orders for its disk";

/// How the clock of a single node can be changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Clocks {
    /// With libfaketime, while the node runs.
    Library(PathBuf),
    /// With a flag of the program, when the node starts.
    Flag,
    /// Not at all.
    Fixed,
}

/// What the machine and the program allow.
#[derive(Clone, Debug)]
pub(super) struct Abilities {
    pub(super) clocks: Clocks,
    /// Whether the program has failpoints and takes orders for its disk.
    pub(super) takes_orders: bool,
    can_replace_members: bool,
    /// Whether some nodes run an earlier release.
    is_mixed: bool,
}

impl Abilities {
    /// Asks the program. `is_mixed`: nodes of another release run beside it.
    pub(super) fn find(program: &Path, is_mixed: bool) -> Abilities {
        let clocks = match Path::new(FAKETIME) {
            library if library.is_file() => Clocks::Library(library.to_owned()),
            _ if !is_mixed && knows(program, &["serve", "--clock-ahead-ms=0"]) => Clocks::Flag,
            _ => Clocks::Fixed,
        };
        let can_replace_members = !is_mixed && knows(program, &["member", "replace"]);
        Abilities { clocks, takes_orders: false, can_replace_members, is_mixed }
    }

    /// Reads from a node's log whether the program takes orders.
    pub(super) fn update_from_log(&mut self, log: &str) {
        self.takes_orders = log.contains(TAKES_ORDERS);
    }

    /// Why a fault is not possible; `None` if it is.
    pub(super) fn why_impossible(&self, kind: FaultKind) -> Option<&'static str> {
        use FaultKind::{
            ClockDrift, ClockJump, CrashAtPoint, FullDisk, GatewaysCutOff, HungDisk, KillGateway,
            LeaderAlone, LostDisk, OneWay, Partition, PowerCut, Ring, SlowSyncs, WriteError,
        };
        match kind {
            CrashAtPoint | PowerCut | WriteError | FullDisk | HungDisk | SlowSyncs if !self.takes_orders => {
                Some("needs a holdfast program with debug assertions: use the profile `simulate`")
            }
            ClockJump if self.clocks == Clocks::Fixed => Some("needs libfaketime"),
            ClockDrift if !matches!(self.clocks, Clocks::Library(_)) => Some("needs libfaketime"),
            _ if kind.checks_liveness() && self.is_mixed => {
                Some("an earlier release does not serve under it")
            }
            _ if kind.checks_liveness() && !can_tell_processes_apart() => Some(NEEDS_LINUX),
            HungDisk if self.is_mixed => Some("an earlier release does not notice it"),
            LostDisk if !self.can_replace_members => Some("the program cannot replace members"),
            LeaderAlone | Partition | OneWay | Ring | GatewaysCutOff | KillGateway
                if !can_tell_processes_apart() =>
            {
                Some(NEEDS_LINUX)
            }
            _ => None,
        }
    }
}

const NEEDS_LINUX: &str = "needs Linux, to know which process has made a connection";

/// Whether the program knows a command or flag.
fn knows(program: &Path, words: &[&str]) -> bool {
    let mut command = super::binary::isolated_command(program);
    command.args(words).arg("--help").stdin(Stdio::null());
    command.output().is_ok_and(|output| output.status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_that_the_program_does_not_support_are_named() {
        let mut abilities = Abilities {
            clocks: Clocks::Flag,
            takes_orders: false,
            can_replace_members: false,
            is_mixed: false,
        };
        let lacks = |abilities: &Abilities| {
            let lacking = FaultKind::ALL.iter().filter(|kind| abilities.why_impossible(**kind).is_some());
            lacking.map(|kind| kind.word()).collect::<Vec<_>>()
        };
        if can_tell_processes_apart() {
            let without = [
                "crash_at_point",
                "clock_drift",
                "power_cut",
                "write_error",
                "full_disk",
                "hung_disk",
                "slow_syncs",
                "lost_disk",
            ];
            assert_eq!(lacks(&abilities), without);
            abilities.update_from_log("WARN this process takes orders for its disk from /tmp/x");
            assert_eq!(lacks(&abilities), ["clock_drift", "lost_disk"]);
        }
    }
}
