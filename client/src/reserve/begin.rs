//! The client's calls that make a reservation, and may start it in the same step. They create its id from the ledger's
//! time, because the ledger refuses an id whose time is too far from its own.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::convert::answers::{Decided, Done};
use holdfast_proto::ledger::capacity::ReserveOptions;
use holdfast_proto::ledger::command::{Reserve, Start};
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::{ErrorReason, FieldError};
use tokio::time::Instant;

use crate::Command;
use crate::client::Client;
use crate::core::Waiter;
use crate::error::CallError;
use crate::reserve::abandoned::UndoGuard;
use crate::reserve::brief::Brief;
use crate::reserve::guard::Reservation;
use crate::reserve::request::{Request, parse_name};
use crate::reserve::selection::AnswerSelection;

impl Client {
    /// Reserves the amounts of a request on every limit that applies, or on none.
    ///
    /// If the request has no id, the client makes one by the ledger's clock. If the ledger refuses the id because of its
    /// timestamp, the client repeats the request at once under a new id, so a wrong clock of this machine does no harm.
    ///
    /// If the future is dropped before it is done, the client releases the id in the background.
    ///
    /// # Errors
    /// - *Rejected*: the ledger refused, usually by a limit. Nothing is held.
    /// - *Invalid*: the request is malformed. Nothing is held.
    /// - *Unavailable*: no member could be asked in time. Nothing is held.
    /// - *Unknown*: it may be held. Pass the error to [`Client::resolve`], or [`Client::release`] the id.
    pub async fn reserve(&self, request: Request) -> Result<Reservation, CallError> {
        if !request.wait.is_zero() {
            return Box::pin(self.reserve_in_line(request, None)).await;
        }
        self.reserve_with_optional_start(&request, None).await
    }

    /// Reserves as [`Client::reserve`] and starts the reservation with `operation`, in one step. For callers that begin the work at
    /// once. If the request is refused, nothing is started. `operation` must be a new id for each run.
    ///
    /// A started reservation cannot be released. If the work does not begin, settle it with 0 of every unit. If the future is
    /// dropped before it is done, the client does this in the background, best effort.
    ///
    /// If an earlier request with the same idempotency key made the reservation, it is returned as it is: see
    /// [`Reservation::is_new`].
    ///
    /// # Errors
    /// As [`Client::reserve`]. If the outcome is *unknown*, the reservation that [`Client::resolve`] returns may be started already:
    /// see [`Reservation::state`].
    pub async fn reserve_started(
        &self,
        request: Request,
        operation: impl AsRef<str>,
    ) -> Result<Reservation, CallError> {
        let operation: OperationId = parse_name("operation", operation.as_ref())?;
        if !request.wait.is_zero() {
            return Box::pin(self.reserve_in_line(request, Some(operation))).await;
        }
        self.reserve_and_start(&request, operation).await
    }

    /// Asks until the request is admitted, or refused for good.
    async fn reserve_in_line(
        &self,
        mut request: Request,
        start: Option<OperationId>,
    ) -> Result<Reservation, CallError> {
        if request.has_id() {
            return Err(FieldError::new(
                "wait",
                "needs a new id for each ask; use an idempotency key in place of the id",
            )
            .into());
        }
        let now_ms = || self.core().now_ms();
        let mut waiter = Waiter::until(
            now_ms().saturating_add(u64::try_from(request.wait.as_millis()).unwrap_or(u64::MAX)),
        );
        loop {
            let options = ReserveOptions { wait: waiter.ask(now_ms()), ..ReserveOptions::default() };
            request.options = options.into_shared();
            let answer = match &start {
                Some(operation) => self.reserve_and_start(&request, operation.clone()).await,
                None => self.reserve_with_optional_start(&request, None).await,
            };
            let pause_ms = match &answer {
                Err(CallError::Rejected(failure)) => waiter.on_refusal(failure, now_ms()),
                Err(CallError::Unavailable(_)) => waiter.on_outage(now_ms()),
                _ => None,
            };
            let Some(pause_ms) = pause_ms else { return answer };
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }

    async fn reserve_and_start(
        &self,
        request: &Request,
        operation: OperationId,
    ) -> Result<Reservation, CallError> {
        let began = Instant::now();
        let reservation = self.reserve_with_optional_start(request, Some(&operation)).await?;
        if !reservation.is_new() || reservation.receipt().operation.as_ref() == Some(&operation) {
            return Ok(reservation);
        }
        // A member reserves without starting if it cannot be sure that the id is new. An id that the caller
        // has chosen may also be started with another operation, and then the ledger refuses this start.
        let id = reservation.detach().id;
        let undo = UndoGuard::new(self, id, Some(operation.clone()));
        match self.with_remaining_deadline(began).submit(Command::Start(Start::new(id, operation))).await {
            Ok(decided) => {
                undo.disarm();
                Ok(self.adopt(decided)?.with_requested_id(id))
            }
            Err(error) => {
                // Keep the reservation: the caller needs it to resolve a start with an unknown outcome.
                if matches!(error, CallError::Unknown(_)) {
                    undo.disarm();
                }
                Err(error)
            }
        }
    }

    /// As [`Client::reserve_started`], for programs that keep ids and operations themselves. The answer is that of
    /// [`Client::submit_brief`]. The id must be new, with a time from [`Client::ledger_ms`].
    ///
    /// Look at the answer's state. If it is RESERVED, the member has not started the reservation: submit the start yourself.
    ///
    /// # Errors
    /// As [`Client::reserve`]. If the outcome is *unknown*, the reservation may be started.
    pub fn reserve_started_brief(
        &self,
        reserve: Reserve,
        operation: OperationId,
    ) -> impl Future<Output = Result<Brief, CallError>> {
        let reserve = Arc::new(Command::Reserve(reserve));
        async move {
            let clock = &self.core().clock;
            let sent_ms = self.local_time_ms();
            let answer = self.run(reserve, 0, AnswerSelection::brief(Some(operation))).await;
            match &answer {
                Ok(brief) => clock.heard(brief.started_at_ms.unwrap_or(0), sent_ms, self.local_time_ms()),
                Err(CallError::Rejected(failure)) => clock.refused(failure, sent_ms, self.local_time_ms()),
                Err(_) => {}
            }
            answer
        }
    }

    /// `start`: the operation to start the reservation with.
    async fn reserve_with_optional_start(
        &self,
        request: &Request,
        start: Option<&OperationId>,
    ) -> Result<Reservation, CallError> {
        if request.priced_input.is_some() {
            let problem =
                "needs the prices that only a `Limiter` knows; with a `Client`, state `tokens` and `micros`";
            return Err(FieldError::new("estimate", problem).into());
        }
        let began = Instant::now();
        match self.reserve_once(request, start).await {
            Err(error) if is_timestamp_refusal(&error) && !request.has_id() => {}
            answer => return answer,
        }
        Box::pin(self.with_remaining_deadline(began).reserve_once(request, start)).await
    }

    /// A handle whose deadline is the remaining time of a call that began at `began`.
    pub(crate) fn with_remaining_deadline(&self, began: Instant) -> Client {
        self.with_deadline(self.options.deadline.saturating_sub(began.elapsed()))
    }

    /// Submits a reserve. If the client makes its id, it learns the ledger's time from the answer.
    async fn reserve_once(
        &self,
        request: &Request,
        start: Option<&OperationId>,
    ) -> Result<Reservation, CallError> {
        let clock = &self.core().clock;
        let sent_ms = self.local_time_ms();
        let (id, command) = {
            let reserve = request.to_reserve(clock.at(sent_ms), rand::random())?;
            (reserve.id, Arc::new(Command::Reserve(reserve)))
        };
        let answer = self.run(command, 0, AnswerSelection::whole_receipt(start)).await;
        match &answer {
            _ if request.has_id() => {}
            Ok(Decided { done: Done::Receipt(receipt), .. }) if receipt.id == id => {
                clock.heard(receipt.reserved_at_ms, sent_ms, self.local_time_ms());
            }
            Err(CallError::Rejected(failure)) => clock.refused(failure, sent_ms, self.local_time_ms()),
            _ => {}
        }
        Ok(self.adopt(answer?)?.with_requested_id(id))
    }
}

/// Whether the ledger refused an id because of its timestamp. Nothing is held under such an id.
fn is_timestamp_refusal(error: &CallError) -> bool {
    let CallError::Rejected(failure) = error else { return false };
    matches!(failure.reason, ErrorReason::IdInFuture | ErrorReason::IdTooOld)
}
