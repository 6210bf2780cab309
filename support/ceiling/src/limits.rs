//! Limits and times of this crate, with the reasons for their values.

use std::time::Duration;

/// A tenant's share of each ceiling, by default, percent. If one tenant has taken half, five more can take their whole share.
pub const SHARE_PERCENT: u64 = 10;

/// How long a new connection keeps its seat without saying who calls: enough for a first request over a slow network.
pub const STRANGER_TIMEOUT: Duration = Duration::from_secs(1);

/// Only so many of the newest connections get that timeout. Otherwise a fast caller could fill all seats with new connections.
pub const STRANGERS_SPARED: usize = 64;
