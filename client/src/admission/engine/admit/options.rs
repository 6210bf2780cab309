//! The options of an admission. All entry points (such as the proxy, the JSON API and the port for Envoy) admit
//! requests with the same code, and these options hold everything that differs between them.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::ledger::capacity::ReserveOptions;
use holdfast_proto::ledger::ids::{IdempotencyKey, OperationId};

use super::AdmissionWaiter;
use crate::admission::engine::link::outage::OutageCause;
use crate::reserve::keys::RequestKey;
use crate::{Client, ReservationId};

/// The options of [`Admission::admit`](super::Admission::admit).
#[derive(Clone, Copy, Default)]
pub struct AdmitOptions<'a> {
    /// How long one call to the ledger may take. `None`: the deadline of the port.
    pub deadline: Option<Duration>,
    /// Whether the request can run at once, so that the ledger may start it together with the reserve.
    pub may_start: bool,
    pub owner: Owner<'a>,
    pub without_ledger: OutageFallback,
    /// Whether a shard may grant less than the request asks for, down to its minimum. The entry point then shortens the request.
    pub may_shorten_on_shard: bool,
    /// Set if the deadline is so short that a late answer is no outage. The detector then finds real outages.
    pub detector: Option<&'a dyn OutageDetector>,
    /// Whether the entry point may let a refused request pass. The admission then counts no refusal, and the entry
    /// point must count those that it enforces.
    pub may_pass_refusal: bool,
    /// The options that are sent with the reserve. One admission asks the ledger once, so the entry point repeats the
    /// admission while the request waits for a limit.
    pub reserve: Option<&'a Arc<ReserveOptions>>,
    /// Set if this process waits for the request.
    pub waiter: Option<&'a AdmissionWaiter>,
}

impl AdmitOptions<'_> {
    /// Whether the ledger has told the request to wait, in this admission or an earlier one.
    pub(super) fn has_waited(&self) -> bool {
        self.waiter.map_or_else(|| self.has_place(), AdmissionWaiter::has_waited)
    }

    pub(super) fn has_place(&self) -> bool {
        self.reserve.and_then(|options| options.wait?.place).is_some()
    }

    /// Whether it is an attempt at an upstream, which says nothing about the tenant's own limits.
    pub(super) fn is_at_upstream(&self) -> bool {
        self.reserve.is_some_and(|options| options.upstream.is_some())
    }
}

/// Who ends the reservation.
#[derive(Clone, Copy)]
pub enum Owner<'a> {
    /// This process, which may hand it over. If the admission is dropped, nothing stays held.
    Process { key: Option<&'a RequestKey> },
    /// A caller, who may repeat the request and then gets the first receipt. Dropping the admission undoes nothing.
    Caller(&'a CallerReserve<'a>),
}

impl Default for Owner<'_> {
    fn default() -> Self {
        Owner::Process { key: None }
    }
}

impl<'a> Owner<'a> {
    /// The key under which this process runs the request.
    pub(super) fn process_key(self) -> Option<&'a RequestKey> {
        match self {
            Owner::Process { key } => key,
            Owner::Caller(_) => None,
        }
    }
}

/// What a caller chooses about its own reservation.
pub struct CallerReserve<'a> {
    /// Sends commands in the caller's name.
    pub client: Client,
    pub id: ReservationId,
    pub key: Option<&'a IdempotencyKey>,
    /// Set if the reservation is started in the same step.
    pub operation: Option<&'a OperationId>,
}

/// How a request may run without the ledger, if its route allows that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OutageFallback {
    #[default]
    OnShardOrUncounted,
    /// Only on an emergency shard. For a request whose caller gets a receipt.
    OnShard,
    Never,
}

/// Tells an outage from an answer that is only late.
pub trait OutageDetector: Sync {
    /// `None`: the ledger answers.
    fn outage(&self) -> Option<OutageCause>;

    /// Notes that the ledger has not answered in time.
    fn suspect(&self);
}
