//! `Reservation`: the handle with which a program starts, renews and ends one reservation. Dropping the handle releases
//! a reservation that was not started.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::ledger::answer::{Receipt, State, Tier};
use holdfast_proto::ledger::command::{Correct, ReportUnknown, Settle, Start};
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::ledger::shadow::ShadowDecision;
use holdfast_proto::ledger::{Amounts, Details, ReservationId};
use holdfast_proto::v1;

use crate::Command;
use crate::client::{Client, as_ms};
use crate::core::{Held, LetGo};
use crate::error::CallError;
use crate::reserve::request::parse_name;
use crate::reserve::selection::AnswerSelection;

/// A reservation that this program has to end.
///
/// End it with [`settle`](Reservation::settle), [`release`](Reservation::release) or
/// [`report_unknown`](Reservation::report_unknown). Every call may be repeated after an error: the same content gives the same
/// receipt.
///
/// # Dropping it
/// If it was not started, the client releases it in the background, best effort. If the client's queue is full or the process
/// ends first, the hold TTL ends it in the ledger.
///
/// If it was started, the client does *not* end it, since only the operation knows what it used. The client logs a warning. At
/// the usage deadline the ledger makes it USAGE_UNKNOWN and keeps its units held.
///
/// [`Reservation::detach`] gives up the guard on purpose.
#[derive(Debug)]
pub struct Reservation {
    client: Client,
    /// Boxed, since guards move through many futures.
    hold: Box<Held>,
    quota: Vec<v1::QuotaLine>,
    details: Details,
    is_new: bool,
    /// Whether the guard was given up: dropping it does nothing.
    let_go: bool,
}

impl Reservation {
    pub(crate) fn new(client: Client, receipt: Receipt, revision: u64, quota: Vec<v1::QuotaLine>) -> Self {
        Reservation {
            client,
            hold: Held::new(receipt, revision).into(),
            quota,
            details: Details::NONE,
            is_new: false,
            let_go: false,
        }
    }

    /// Records the id that this guard's own reserve call used.
    pub(crate) fn with_requested_id(mut self, id: ReservationId) -> Self {
        self.is_new = self.id() == id;
        self
    }

    /// Whether the call of [`Client::reserve`] that returned this guard made the reservation. False if an earlier request with
    /// the same idempotency key made it, and after [`Client::adopt`].
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// The id of the reservation.
    pub fn id(&self) -> ReservationId {
        self.hold.id()
    }

    /// The latest receipt.
    pub fn receipt(&self) -> &Receipt {
        self.hold.receipt()
    }

    /// The revision of the book at the latest answer.
    pub fn revision(&self) -> u64 {
        self.hold.revision()
    }

    /// What the tenant and the user have used and have left of each limit, as of the latest answer that contained it. A limit
    /// by route, model or region has only the row of this reservation. Empty unless the client was made with [`Client::with_quotas`].
    pub fn quota(&self) -> &[v1::QuotaLine] {
        &self.quota
    }

    /// The state in the latest receipt.
    pub fn state(&self) -> State {
        self.receipt().state
    }

    /// The service tier at admission. In a degraded tier, serve the request more cheaply.
    pub fn tier(&self) -> Tier {
        self.receipt().tier
    }

    /// What the shadow lane decided, if the request was admitted there: what would have happened if its route were enforced.
    pub fn shadow(&self) -> Option<&ShadowDecision> {
        self.receipt().shadow.as_deref()
    }

    /// How long the hold lasts, as far as this client knows the ledger's clock. Use it to decide when to renew the hold. Whether
    /// the hold still lasts at the start is decided by the ledger.
    pub fn hold_left(&self) -> Duration {
        Duration::from_millis(self.receipt().expires_at_ms.saturating_sub(self.client.ledger_ms()))
    }

    /// Starts the reservation and binds an operation to it: RESERVED → STARTED. Call this before the work begins.
    ///
    /// # Errors
    /// *Rejected* with WRONG_STATE if the hold has ended, with CONFLICT if another operation was bound.
    pub async fn start(&mut self, operation: impl AsRef<str>) -> Result<&Receipt, CallError> {
        let operation: OperationId = parse_name("operation", operation.as_ref())?;
        let command = self.hold.start(operation);
        self.submit(command.into()).await
    }

    /// Sets the details of its settlement or correction, for the usage record. Make them with
    /// [`usage::details`](crate::usage::details).
    pub fn set_details(&mut self, details: Details) {
        self.details = details;
    }

    /// Ends the reservation with what was used. Unused amounts are given back; an overrun is booked in full.
    ///
    /// If `actual` lacks a unit that was held, `requests` settle at the held amount and all other units at 0.
    pub async fn settle(&mut self, actual: Amounts) -> Result<&Receipt, CallError> {
        let command = self.hold.settle(actual)?;
        self.submit(command.into()).await
    }

    /// Ends the reservation if the execution has ended and did not report all of its usage. `known` has the units that are
    /// known; all others settle at the held amount. [`Reservation::correct`] can correct it within the route's correction
    /// window.
    pub async fn settle_estimated(&mut self, known: Amounts) -> Result<&Receipt, CallError> {
        let command = self.hold.settle_estimated(known)?;
        self.submit(command.into()).await
    }

    /// Corrects an estimated settlement, once, to what the operation really used. A unit that is absent keeps its estimate.
    pub async fn correct(&mut self, actual: Amounts) -> Result<&Receipt, CallError> {
        let command = self.hold.correct(actual)?;
        self.submit(command.into()).await
    }

    /// Reports that nobody knows any more whether the operation runs or what it used. Its units stay held until a receipt of
    /// the operation ends the reservation.
    pub async fn report_unknown(&mut self) -> Result<&Receipt, CallError> {
        let command = self.hold.report_unknown()?;
        self.submit(command.into()).await
    }

    /// Ends the reservation without any usage. Only possible before it was started.
    pub async fn release(&mut self) -> Result<&Receipt, CallError> {
        self.submit(self.hold.release().into()).await
    }

    /// Sets the end of the hold, or the usage deadline if it was started, to `extend` from now.
    pub async fn renew(&mut self, extend: Duration) -> Result<&Receipt, CallError> {
        self.submit(self.hold.renew(as_ms(extend)).into()).await
    }

    /// Gives up the guard and returns the latest receipt. Another task or program has to end the reservation, by its id.
    pub fn detach(mut self) -> Receipt {
        self.let_go = true;
        self.receipt().clone()
    }

    async fn submit(&mut self, mut command: Arc<Command>) -> Result<&Receipt, CallError> {
        if !self.details.is_empty() {
            Arc::make_mut(&mut command).set_details(self.details.clone());
        }
        let named = match &*command {
            Command::Start(Start { operation, .. })
            | Command::Settle(Settle { operation, .. })
            | Command::Correct(Correct { operation, .. })
            | Command::ReportUnknown(ReportUnknown { operation, .. }) => Some(operation.clone()),
            _ => None,
        };
        let mut answer = self.client.run(command, 0, AnswerSelection::changes_only()).await?;
        if !answer.quota.is_empty() {
            self.quota = std::mem::take(&mut answer.quota);
        }
        self.hold.observe_brief(answer, named);
        Ok(self.receipt())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.let_go {
            return;
        }
        let id = self.id();
        match self.hold.let_go() {
            LetGo::Nothing => {}
            LetGo::Settlement => {
                tracing::warn!(
                    %id,
                    state = self.state().as_str(),
                    "a reservation was dropped that may have been started; its units stay held until it is settled by its id"
                );
            }
            LetGo::Release if self.client.release_later(id) => {}
            LetGo::Release => {
                tracing::warn!(%id, "a reservation was dropped, and the queue of releases is full; its hold TTL ends it");
            }
        }
    }
}
