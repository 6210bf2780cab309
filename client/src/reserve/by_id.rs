//! Reservations of which a program knows only the id.
//!
//! The caller has made the id and may repeat its request under it at any time, through this program or another one. So no call
//! here ends a reservation in the background, as dropping a [`Reservation`](crate::Reservation) does.

use holdfast_proto::convert::answers::{Decided, Done};
use holdfast_proto::convert::commands::encode_sender;
use holdfast_proto::ledger::command::{Correct, LowerHold, Reserve, Settle, Start};
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::ledger::{Amounts, Details, ReservationId};
use holdfast_proto::v1::{self, methods};
use holdfast_proto::{ErrorReason, FieldError};
use tokio::time::Instant;

use crate::Command;
use crate::client::Client;
use crate::core::Kind;
use crate::error::{CallError, Unknown};
use crate::reserve::request::parse_name;
use crate::reserve::selection::AnswerSelection;

/// The operation id for a reservation that is started by its id alone. Both ids have the same text.
///
/// # Errors
/// Never fails: every id is a valid name of an operation.
pub fn operation_of(id: ReservationId) -> Result<OperationId, FieldError> {
    parse_name("operation", &id.to_string())
}

impl Client {
    /// Reserves under an id that the caller has made, and starts the reservation with `start` if there is one. Repeating the
    /// call gives the same receipt. The attempt number and the digest of the reserve are filled in.
    ///
    /// Dropping the future ends nothing: the caller repeats the request, or releases the id.
    ///
    /// # Errors
    /// As [`Client::reserve`]. If the reservation is held but its start has no answer, the outcome is *unknown*.
    pub async fn reserve_by_id(
        &self,
        reserve: Reserve,
        start: Option<&OperationId>,
    ) -> Result<Decided, CallError> {
        let began = Instant::now();
        let id = reserve.id;
        let command = Command::Reserve(reserve);
        let selection = AnswerSelection::whole_receipt(start).with_sender_of(self);
        let decided = self.core().run(&self.options, self.pinned(), command.into(), 0, selection).await?;
        let (Some(operation), Done::Receipt(receipt)) = (start, &decided.done) else { return Ok(decided) };
        // An earlier request may have used the same idempotency key. The receipt then has that request's id and operation.
        if receipt.id != id || receipt.operation.as_ref() == Some(operation) {
            return Ok(decided);
        }
        // The member has only reserved.
        let start = Command::Start(Start::new(id, operation.clone()));
        match self
            .with_remaining_deadline(began)
            .submit(start.clone())
            .await
            .map_err(CallError::without_access)
        {
            // The reserve has succeeded, so the error must not be *unavailable*, which promises that nothing was done.
            Err(CallError::Unavailable(failure)) => {
                let unknown = Unknown { command: Some(start), attempts: 1, why: failure.to_string() };
                Err(CallError::Unknown(Box::new(unknown)))
            }
            ended => ended,
        }
    }

    /// Ends a started reservation with what was used, as [`Reservation::settle`](crate::Reservation::settle) does, or as
    /// [`Reservation::settle_estimated`](crate::Reservation::settle_estimated) if `estimated` is set. Finds out with which
    /// operation it was started.
    ///
    /// # Errors
    /// *Rejected* with WRONG_STATE if it was not started, with CONFLICT if it was settled with other amounts.
    pub async fn settle_by_id(
        &self,
        id: ReservationId,
        actual: Amounts,
        estimated: bool,
        details: &Details,
    ) -> Result<Decided, CallError> {
        self.submit_with_operation(id, |operation| {
            Command::Settle(Settle {
                estimated,
                details: details.clone(),
                ..Settle::new(id, operation, actual)
            })
        })
        .await
    }

    /// Corrects an estimated settlement, as [`Reservation::correct`](crate::Reservation::correct) does. Finds out with which
    /// operation the reservation was started.
    pub async fn correct_by_id(
        &self,
        id: ReservationId,
        actual: Amounts,
        details: &Details,
    ) -> Result<Decided, CallError> {
        self.submit_with_operation(id, |operation| {
            Command::Correct(Correct { details: details.clone(), ..Correct::new(id, operation, actual) })
        })
        .await
    }

    /// Lowers what a started reservation holds to at most `amounts`, without ending it. Units that are absent stay as they are.
    /// The call never raises an amount, so it can be repeated.
    ///
    /// # Errors
    /// - *Rejected* with WRONG_STATE unless it is STARTED, and with CONFLICT if it was started with another operation.
    pub async fn lower_hold(&self, lower: &LowerHold) -> Result<(), CallError> {
        // That a gateway is the sender matters only for commands that make a reservation.
        let (_, caller_tenant) = encode_sender(self.sender.as_ref());
        let request =
            v1::LowerHoldRequest { caller_tenant: caller_tenant.map(str::to_owned), ..lower.into() };
        self.unary(Kind::Repeatable, request, methods::LEDGER_LOWER_HOLD).await?;
        Ok(())
    }

    /// Submits a command that names the operation of a reservation. Most reservations use the operation from [`operation_of`].
    /// For other reservations, the ledger refuses the command, and the client then gets the right operation from the ledger.
    async fn submit_with_operation(
        &self,
        id: ReservationId,
        command: impl Fn(OperationId) -> Command,
    ) -> Result<Decided, CallError> {
        let began = Instant::now();
        let default_operation = operation_of(id)?;
        let refusal = match self.submit(command(default_operation.clone())).await {
            Err(CallError::Rejected(failure)) if failure.reason == ErrorReason::Conflict => failure,
            ended => return ended,
        };
        let client = self.with_remaining_deadline(began);
        let actual_operation = match client.get(id).await?.done {
            Done::Receipt(receipt) => receipt.operation.clone(),
            Done::Tombstone(_) => None,
        };
        match actual_operation.filter(|actual_operation| *actual_operation != default_operation) {
            Some(actual_operation) => client.submit(command(actual_operation)).await,
            None => Err(CallError::Rejected(refusal)),
        }
    }
}
