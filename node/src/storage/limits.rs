//! The limits of storage, each with its reason.

/// A log segment ends with the frame that reaches this size. Small enough that purging soon frees disk space, and large
/// enough that the two extra syncs for each new segment do not matter.
pub const LOG_SEGMENT_BYTES: u64 = 64 << 20;

/// Bytes of appended entries that stay in memory for readers: 64 entries of 256 KiB, or about 50 000 of 300 bytes.
pub const LOG_CACHE_BYTES: usize = 16 << 20;

/// Most appended bytes that wait for a sync. With more the log fails: a healthy proposer has at most 4 × 256 KiB under
/// way, and a disk that is so far behind will not catch up.
pub const LOG_UNSYNCED_BYTES_MAX: usize = 1 << 30;

/// Largest payload of a frame with several entries, so that reading one frame is cheap.
pub const LOG_FRAME_PAYLOAD_BYTES: usize = 1 << 20;

/// Largest payload of one entry: far above the proposer's 256 KiB, and small enough for a frame's 32-bit length.
pub const LOG_ENTRY_PAYLOAD_BYTES_MAX: usize = 256 << 20;

/// Largest segment file that a node reads, because the offsets of frames have 32 bits.
pub const LOG_SEGMENT_FILE_BYTES_MAX: u64 = u32::MAX as u64;

// The log opens with each segment size that the configuration allows.
const _: () = assert!(
    crate::limits::SEGMENT_BYTES_CEILING + (LOG_FRAME_PAYLOAD_BYTES + LOG_ENTRY_PAYLOAD_BYTES_MAX) as u64
        <= LOG_SEGMENT_FILE_BYTES_MAX
);

/// A block of a snapshot ends with the record that reaches this size. Each block has one checksum.
pub const SNAPSHOT_BLOCK_BYTES: usize = 256 << 10;

/// Largest record of a snapshot. The largest real one is an hour of traffic with the longest names: 2.4 MiB.
pub const SNAPSHOT_RECORD_BYTES_MAX: usize = 16 << 20;

/// Largest membership in a snapshot's header: enough for hundreds of members with long addresses.
pub const SNAPSHOT_MEMBERSHIP_BYTES_MAX: usize = 1 << 20;

/// Number of snapshots that a node keeps. It needs only the newest. The previous one helps an operator if that is damaged.
pub const SNAPSHOTS_KEPT: usize = 2;

/// Most members in the file `witness`. Clusters have far fewer.
pub const ACKNOWLEDGEMENTS_MEMBERS_MAX: usize = 1_000;

const _: () = assert!(
    LOG_SEGMENT_BYTES as usize + LOG_ENTRY_PAYLOAD_BYTES_MAX + LOG_FRAME_PAYLOAD_BYTES < u32::MAX as usize
);

/// A snapshot is synced in parts of this size while it is written. One sync of gigabytes would delay the syncs of the log by seconds.
pub const SNAPSHOT_SYNC_BYTES: u64 = 8 << 20;

/// Largest record of the history index. Receipts have at most 32 legs and take about 2 KiB.
pub const HISTORY_RECORD_BYTES_MAX: usize = 64 << 10;

/// Page cache of the history index.
pub const HISTORY_CACHE_BYTES: u64 = 32 << 20;

/// Default limit for the bytes of keys and values in the history index. Its files are two to six times as large, and do
/// not shrink.
pub const HISTORY_BYTES_MAX: u64 = 1 << 30;

/// Most old records removed with each batch, in addition to as many as the batch adds. Limits the cost of a batch.
pub const HISTORY_REMOVALS_PER_BATCH: usize = 256;

/// Most records in one answer of the history index.
pub const HISTORY_PAGE_RECORDS_MAX: usize = 1_000;

/// Most bytes of the records' contents in one answer. The rest of the message is for their revisions and times.
pub const HISTORY_PAGE_BYTES_MAX: usize = 3 << 20;

const _: () = assert!(
    HISTORY_PAGE_BYTES_MAX + HISTORY_PAGE_RECORDS_MAX * 64 < holdfast_proto::limits::MESSAGE_BYTES_MAX
);

/// Largest block of the usage record, with or without compression. It leaves 1 MiB for the last row of a full block, and still
/// fits into a message to another member.
pub const USAGE_BLOCK_BYTES_MAX: usize = 3 << 20;

/// Largest value of that index without compression.
pub const USAGE_INDEX_VALUE_BYTES_MAX: usize = 1 << 30;
