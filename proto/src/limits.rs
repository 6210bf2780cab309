//! All limits of the wire format.

/// Most commands in one message of the batched stream: as many as fit in one log entry.
pub const BATCH_COMMANDS_MAX: usize = 1_024;

/// Most commands or answers that are read from one message of `FastLedger` or `Ledger.Batch`: more than members and clients send. So
/// a small message cannot take much memory.
pub const MESSAGE_PARTS_MAX: usize = 4 * BATCH_COMMANDS_MAX;

/// Largest message that clients and members accept. A full batch of the largest reserves (five names of 256 bytes, ids, amounts,
/// digest: under 1.8 KiB each) has 1.8 MiB, and a plan document with its envelope 1 MiB. Labels make a batch shorter.
pub const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// Longest reason of an operator: some sentences.
pub const REASON_BYTES_MAX: usize = 1_024;

/// How long callers should wait if a queue is full, ms: about as long as some tens of log entries take.
pub const OVERLOADED_RETRY_MS: u64 = 100;

/// Length from which on a failure's message names no further problems.
pub const MESSAGE_TEXT_BYTES_MAX: usize = 1_024;

/// Longest text of field problems in a status. A status is sent in HTTP headers, partly as base64, and common gRPC libraries
/// accept 16 KiB of headers. 8 KiB · 4/3 and twice the message fit in that.
pub const STATUS_PROBLEM_BYTES_MAX: usize = 8 << 10;

const _: () = assert!(STATUS_PROBLEM_BYTES_MAX * 4 / 3 + 4 * MESSAGE_TEXT_BYTES_MAX < 16 << 10);
const _: () = assert!(BATCH_COMMANDS_MAX * 1_800 < MESSAGE_BYTES_MAX);
const _: () = assert!(holdfast_ledger::limits::PLAN_BYTES_MAX < MESSAGE_BYTES_MAX / 2);
// An hour of traffic fits in a message: each of its rows has two names of 256 bytes, and numbers.
const _: () = assert!(2 * (holdfast_ledger::limits::TRAFFIC_ROWS_MAX + 5) * 600 < MESSAGE_BYTES_MAX);

/// Most bytes in one message of a tunnel.
pub const TUNNEL_DATA_BYTES_MAX: usize = 32 << 10;
