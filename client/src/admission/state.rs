//! What a `Limiter` and the tasks of its requests share.

use tokio_util::sync::{CancellationToken, DropGuard};

use super::engine::tools::log_throttle::LogThrottle;
use super::engine::{Accounting, Admission};

pub(super) struct LimiterState {
    pub(super) accounting: Accounting,
    pub(super) admission: Admission,
    pub(super) estimator: Option<String>,
    /// Cancelled by [`Limiter::close`](crate::Limiter::close).
    pub(super) closing: CancellationToken,
    pub(super) log_throttle: LogThrottle,
    /// Ends the background tasks if the limiter is dropped without a close.
    pub(super) _stop: DropGuard,
}
