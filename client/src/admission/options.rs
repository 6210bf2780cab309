//! What a [`Limiter`](super::Limiter) is opened with, and why that may fail.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::ledger::ReservationId;

use super::engine::receipts::OperationReceipts;
use super::engine::{AdmissionSettings, operation_id};
use crate::limits::SHARDS_MAX;

/// The settings of a [`Limiter`](super::Limiter).
#[derive(Clone)]
#[non_exhaustive]
pub struct LimiterOptions {
    /// The name of this process in the ledger. No other gateway may have it. Keep it over restarts.
    pub name: String,
    /// The directory of the journal, which is created if it is missing. No other process may use it. Keep it over restarts.
    pub data_dir: PathBuf,
    /// How long a request may wait for the ledger. The default of 5 s is longer than an election.
    pub deadline: Duration,
    /// The maximum number of emergency shards, from 0 to 1 024. The busiest tenants get them. The default is 128.
    pub shards: usize,
    /// Tells the usage of requests that were running at a crash, or that ended with [`Usage::unknown`](crate::Usage::unknown). Their
    /// operation ids are `NAME/ID`, with the [id of the request](super::Admitted::id). By default, a crash costs a request its hold.
    pub receipts: Arc<dyn OperationReceipts>,
    /// The digest of your program's way to estimate. A route whose `estimator` is another one admits nothing. Without a digest,
    /// such a route only causes a warning.
    pub estimator: Option<String>,
}

impl LimiterOptions {
    /// The defaults, for a process with this name and directory.
    pub fn new(name: impl Into<String>, data_dir: impl Into<PathBuf>) -> LimiterOptions {
        let AdmissionSettings { name, data_dir, breaker, shards_max, receipts, .. } =
            AdmissionSettings::new(name.into(), data_dir.into());
        LimiterOptions {
            name,
            data_dir,
            deadline: Duration::from_millis(breaker.deadline_ms),
            shards: shards_max,
            estimator: None,
            receipts,
        }
    }

    pub(super) fn into_settings(self) -> Result<AdmissionSettings, LimiterError> {
        let LimiterOptions { name, data_dir, deadline, shards, receipts, .. } = self;
        let deadline_ms = u64::try_from(deadline.as_millis()).unwrap_or(u64::MAX);
        let problem = match operation_id(&name, ReservationId(0)) {
            _ if name.is_empty() => "`name` is empty; give each process its own name".to_owned(),
            Err(error) => format!("`name` must be usable in an operation id, which {error}"),
            _ if data_dir.as_os_str().is_empty() => "`data_dir` is empty; name a directory".to_owned(),
            _ if !(1..=3_600_000).contains(&deadline_ms) => {
                "`deadline` must be between 1 ms and 1 h".to_owned()
            }
            _ if shards > SHARDS_MAX => format!("`shards` must be at most {SHARDS_MAX}"),
            Ok(_) => {
                let mut settings = AdmissionSettings {
                    shards_max: shards,
                    receipts,
                    ..AdmissionSettings::new(name, data_dir)
                };
                settings.breaker.deadline_ms = deadline_ms;
                return Ok(settings);
            }
        };
        Err(LimiterError::Invalid(problem))
    }
}

impl fmt::Debug for LimiterOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LimiterOptions { name, data_dir, deadline, shards, .. } = self;
        let mut all = f.debug_struct("LimiterOptions");
        all.field("name", name)
            .field("data_dir", data_dir)
            .field("deadline", deadline)
            .field("shards", shards)
            .finish_non_exhaustive()
    }
}

/// Why a [`Limiter`](super::Limiter) did not open, or cannot go on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LimiterError {
    /// An option or a setting of the client is wrong.
    #[error("the limiter cannot open: {0}")]
    Invalid(String),
    /// The nodes refuse the key or the certificate.
    #[error(
        "a limiter needs the role `gateway`: pass a key from `holdfast key create NAME --gateway` to `ClientBuilder::token` ({0})"
    )]
    Access(String),
    /// The journal is in use by another process, or cannot be read or written.
    #[error("the limiter cannot use its journal: {0}")]
    Journal(String),
}
