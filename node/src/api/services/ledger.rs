//! The `Ledger` service: reserve, start, settle and the other commands of a reservation, as single calls.

use std::sync::Arc;

use holdfast_ledger::Command;
use holdfast_ledger::command::Sender;
use holdfast_ledger::ids::ReservationId;
use holdfast_proto::convert::answers::encode_answer;
use holdfast_proto::convert::commands::decode_sender;
use holdfast_proto::{Failure, FieldError, v1};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use crate::api::{Context, access, deadline, failures, fields};

pub(crate) struct LedgerService {
    pub(crate) cx: Arc<Context>,
}

impl LedgerService {
    /// Decodes one command, proposes it, and encodes its answer.
    async fn handle_command<W>(&self, request: Request<W>) -> Result<Response<v1::CommandAnswer>, Status>
    where
        W: Into<v1::batch_command::Command>,
    {
        let outcome = self.decide(request).await;
        outcome.map(Response::new).map_err(|failure| failure.to_status())
    }

    async fn decide<W>(&self, request: Request<W>) -> Result<v1::CommandAnswer, Failure>
    where
        W: Into<v1::batch_command::Command>,
    {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let admitted = find_admitted_call(&request)?;
        let command = decode(&request.into_inner().into())?;
        admitted.check_options(&command)?;
        let (answer, revision) = self.cx.propose_with_sender(command, admitted.sender(None), at).await?;
        encode_answer(&answer, revision, None)
    }

    async fn propose_report(
        &self,
        request: Request<v1::ReportRequest>,
    ) -> Result<v1::CommandAnswer, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let operator = fields::parse_optional_name("operator", request.get_ref().operator.as_deref())?;
        let operator = operator.and_then(|said| match access::caller() {
            Some(caller) => caller.operator_name(),
            None => Some(said),
        });
        let admitted = find_admitted_call(&request)?;
        let claimed =
            request.get_ref().by_gateway.then_some(Sender::Gateway).or(operator.map(Sender::Operator));
        let by = admitted.sender(claimed);
        let report = Command::Report(Box::new(request.get_ref().try_into()?));
        admitted.check_options(&report)?;
        let (answer, revision) = self.cx.propose_with_sender(report, by, at).await?;
        encode_answer(&answer, revision, None)
    }

    async fn propose_lower_hold(
        &self,
        request: Request<v1::LowerHoldRequest>,
    ) -> Result<v1::CommandAnswer, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let wire = request.get_ref();
        let claimed = decode_sender(false, wire.caller_tenant.as_deref())?;
        let by = find_admitted_call(&request)?.sender(claimed);
        let command = Command::LowerHold(wire.try_into()?);
        let (answer, revision) = self.cx.propose_with_sender(command, by, at).await?;
        encode_answer(&answer, revision, None)
    }
}

fn find_admitted_call<T>(request: &Request<T>) -> Result<access::AdmittedCall, Failure> {
    let admitted = request.extensions().get::<access::AdmittedCall>();
    admitted.cloned().ok_or_else(|| failures::node_failed("the caller of a command is not known"))
}

/// Decodes as in a batch, but the field paths in errors begin at the call's own message.
fn decode(wire: &v1::batch_command::Command) -> Result<Command, FieldError> {
    use v1::batch_command::Command as Wire;
    Ok(match wire {
        Wire::Reserve(wire) => Command::Reserve(wire.try_into()?),
        Wire::Start(wire) => Command::Start(wire.try_into()?),
        Wire::Settle(wire) => Command::Settle(wire.try_into()?),
        Wire::Correct(wire) => Command::Correct(wire.try_into()?),
        Wire::Renew(wire) => Command::Renew(wire.try_into()?),
        Wire::Release(wire) => Command::Release(wire.try_into()?),
        Wire::ReportUnknown(wire) => Command::ReportUnknown(wire.try_into()?),
    })
}

/// Converts a request into a command of a batch.
struct SingleRequest<T>(T);

macro_rules! batched {
    ($($wire:ident => $variant:ident),*) => {$(
        impl From<SingleRequest<v1::$wire>> for v1::batch_command::Command {
            fn from(SingleRequest(wire): SingleRequest<v1::$wire>) -> Self {
                v1::batch_command::Command::$variant(wire)
            }
        }
    )*};
}
batched!(
    ReserveRequest => Reserve, StartRequest => Start, SettleRequest => Settle,
    CorrectRequest => Correct, RenewRequest => Renew, ReleaseRequest => Release, ReportUnknownRequest => ReportUnknown
);

#[tonic::async_trait]
impl v1::ledger_server::Ledger for LedgerService {
    async fn reserve(&self, r: Request<v1::ReserveRequest>) -> Result<Response<v1::CommandAnswer>, Status> {
        self.handle_command(r.map(SingleRequest)).await
    }

    async fn start(&self, r: Request<v1::StartRequest>) -> Result<Response<v1::CommandAnswer>, Status> {
        self.handle_command(r.map(SingleRequest)).await
    }

    async fn settle(&self, r: Request<v1::SettleRequest>) -> Result<Response<v1::CommandAnswer>, Status> {
        self.handle_command(r.map(SingleRequest)).await
    }

    async fn correct(&self, r: Request<v1::CorrectRequest>) -> Result<Response<v1::CommandAnswer>, Status> {
        self.handle_command(r.map(SingleRequest)).await
    }

    async fn renew(&self, r: Request<v1::RenewRequest>) -> Result<Response<v1::CommandAnswer>, Status> {
        self.handle_command(r.map(SingleRequest)).await
    }

    async fn release(&self, r: Request<v1::ReleaseRequest>) -> Result<Response<v1::CommandAnswer>, Status> {
        self.handle_command(r.map(SingleRequest)).await
    }

    async fn report_unknown(
        &self,
        r: Request<v1::ReportUnknownRequest>,
    ) -> Result<Response<v1::CommandAnswer>, Status> {
        self.handle_command(r.map(SingleRequest)).await
    }

    async fn report(&self, r: Request<v1::ReportRequest>) -> Result<Response<v1::CommandAnswer>, Status> {
        self.cx.answer(self.propose_report(r).await)
    }

    async fn lower_hold(
        &self,
        r: Request<v1::LowerHoldRequest>,
    ) -> Result<Response<v1::CommandAnswer>, Status> {
        self.cx.answer(self.propose_lower_hold(r).await)
    }

    async fn get_reservation(
        &self,
        request: Request<v1::GetReservationRequest>,
    ) -> Result<Response<v1::GetReservationResponse>, Status> {
        self.cx.answer(self.read_reservation(request).await)
    }

    /// Is never called: [`fast::LedgerServer`](crate::api::stream::fast::LedgerServer) serves this path.
    async fn batch(
        &self,
        _: Request<Streaming<v1::BatchRequest>>,
    ) -> Result<Response<BoxStream<v1::BatchResponse>>, Status> {
        Err(Status::unimplemented(""))
    }
}

impl LedgerService {
    async fn read_reservation(
        &self,
        request: Request<v1::GetReservationRequest>,
    ) -> Result<v1::GetReservationResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let wire = request.into_inner();
        let id: ReservationId = wire.id.parse().map_err(|error| FieldError::new("id", format!("{error}")))?;
        self.cx.wait_for_read_point(wire.stale, at).await?;
        let now_ms = self.cx.now_ms();
        let (revision, receipt) = self.cx.read_with_permissions(|permissions, book| {
            let receipt = book.reservation(id, now_ms);
            let subject = receipt.as_ref().map(|receipt| &receipt.hold.subject);
            let is_seen =
                subject.is_some_and(|subject| permissions.sees(&subject.tenant, subject.user.as_ref()));
            (book.revision(), if is_seen { receipt } else { None })
        });
        let receipt =
            receipt.ok_or_else(|| failures::not_found(format!("reservation {id}")).at_revision(revision))?;
        Ok(v1::GetReservationResponse { revision, receipt: Some((&receipt).into()) })
    }
}
