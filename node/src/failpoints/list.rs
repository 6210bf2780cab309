//! The names of all failpoints.

macro_rules! points {
    ($($point:ident $name:literal $when:literal)*) => {
        /// A named point in the node's code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Point {
            $(#[doc = $when] $point,)*
        }

        impl Point {
            /// Every point.
            pub const ALL: &'static [Point] = &[$(Point::$point,)*];

            /// The point's name in [`super::VARIABLE`] and in messages.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Point::$point => $name,)*
                }
            }
        }
    };
}

points! {
    // Propose and read.
    Propose "propose" "A leader gives an entry to Raft."
    Proposed "proposed" "Raft has accepted the entry. It is not committed yet."
    ReadRound "read_round" "A leader asks a quorum whether it still leads."
    ReadConfirmed "read_confirmed" "A quorum has confirmed it. The readers have no answer yet."
    // Append.
    Append "append" "Entries are put into the queue of the log."
    Appended "appended" "Entries are in the queue of the log. They are not durable yet."
    AppendReceived "append_received" "A follower gets the first entries of a stream."
    ReplicationRead "replication_read" "A leader reads entries for a follower."
    CommittedSave "committed_save" "The committed position is noted."
    Truncate "truncate" "A follower is about to remove entries that another leader has replaced."
    Truncated "truncated" "The removal is durable."
    // Write and sync the log.
    LogWrite "log_write" "The queue of the log is about to be written."
    LogSync "log_sync" "The queue was written, and is about to be synced."
    LogSynced "log_synced" "The queue is durable. Nobody knows it yet."
    LogRotate "log_rotate" "A segment is full and durable. The next one is about to be created."
    LogRecover "log_recover" "A node that starts has read its log, and is about to make its end durable."
    // Vote.
    VoteAsk "vote_ask" "A candidate asks another node for its vote."
    VoteAsked "vote_asked" "A node is asked for its vote."
    VoteSave "vote_save" "A vote is about to be saved."
    VoteSaved "vote_saved" "A vote is durable. Nobody knows it yet."
    VoteAnswer "vote_answer" "A node is about to answer a candidate."
    HeartbeatSend "heartbeat_send" "A leader sends a heartbeat."
    HeartbeatReceived "heartbeat_received" "A follower gets a heartbeat."
    TransferReceived "transfer_received" "A node is asked to take over leadership."
    // Apply.
    Apply "apply" "A committed entry is about to be applied."
    Applied "applied" "A committed entry was applied. Its callers have no answer yet."
    // Snapshots.
    SnapshotBuild "snapshot_build" "A node is about to write a snapshot."
    SnapshotWritten "snapshot_written" "A snapshot was written, and is about to be synced."
    SnapshotSynced "snapshot_synced" "A snapshot is durable, but still has a temporary name."
    SnapshotRenamed "snapshot_renamed" "A snapshot has its name. The name is not durable yet."
    SnapshotRemove "snapshot_remove" "An old snapshot is about to be removed."
    SnapshotBuilt "snapshot_built" "A node has built a snapshot. Raft does not know it yet."
    SnapshotSend "snapshot_send" "A leader begins to send a snapshot."
    SnapshotReceive "snapshot_receive" "A follower begins to receive a snapshot."
    SnapshotBlock "snapshot_block" "A follower has written a block of a snapshot."
    SnapshotReceived "snapshot_received" "A follower has a whole snapshot. It is not installed yet."
    InstallLoad "install_load" "A received snapshot, or that of a node that starts, is about to be loaded."
    InstallAdopt "install_adopt" "A snapshot was loaded. It is not the node's newest one yet."
    Installed "installed" "A snapshot is installed. Raft does not know it yet."
    // Purge.
    Purge "purge" "Entries that a snapshot contains are about to be purged."
    SegmentRemove "segment_remove" "A purged segment of the log is about to be removed."
    SegmentRemoved "segment_removed" "A purged segment was removed. The removal is not durable yet."
    // Membership.
    Identify "identify" "A node is asked who it is."
    MembershipAppend "membership_append" "A new membership is about to be put into the log."
    MembershipApply "membership_apply" "A new membership was committed, and is about to be applied."
    // Start and stop.
    StartIdentity "start_identity" "A node that starts knows who it is."
    StartLog "start_log" "A node that starts has opened its log."
    StartSnapshots "start_snapshots" "A node that starts has checked its newest snapshot."
    StartRestored "start_restored" "A node that starts has restored its book. Raft does not run yet."
    StopLog "stop_log" "Raft has ended. The log is about to be closed."
    StoppedLog "stopped_log" "The log is closed."
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_plain_and_unique() {
        let names: BTreeSet<_> = Point::ALL.iter().map(|point| point.as_str()).collect();
        assert_eq!(names.len(), Point::ALL.len());
        assert!(names.iter().all(|name| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')));
        assert!(names.len() >= 40);
    }
}
