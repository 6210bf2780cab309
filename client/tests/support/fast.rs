//! The stream of `FastLedger`, written with the generated code as a member in another language would be.

use holdfast_client::v1::batch_answer::Outcome;
use holdfast_client::v1::batch_command::Command as Wire;
use holdfast_client::v1::command_answer::Outcome as Done;
use holdfast_client::v1::fast_ledger_server::FastLedger;
use holdfast_client::{ReservationId, v1};
use tokio_stream::StreamExt;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::Member;

#[tonic::async_trait]
impl FastLedger for Member {
    async fn commands(
        &self,
        request: Request<Streaming<v1::FastRequest>>,
    ) -> Result<Response<BoxStream<v1::FastResponse>>, Status> {
        let (metadata, _, messages) = request.into_parts();
        let commands =
            |message: v1::FastRequest| message.commands.into_iter().map(batched).collect::<Vec<_>>();
        let answers = self.open(&metadata, messages.map_while(Result::ok).map(commands))?;
        let answers = answers.map(|message| message.map(fast));
        Ok(Response::new(Box::pin(answers)))
    }
}

/// The same as a command of a batch, and the operation that a reserve also starts.
fn batched(command: v1::FastCommand) -> (v1::BatchCommand, String) {
    use v1::FastKind as Kind;
    let id = ReservationId(u128::from_be_bytes(command.id.as_ref().try_into().unwrap())).to_string();
    let kind = command.kind();
    let v1::FastCommand {
        operation, actual, request, attempt, idempotency_key, estimated, extend_ms, ..
    } = command;
    let start = if kind == Kind::Reserve { operation.clone() } else { String::new() };
    let content = match kind {
        Kind::Unspecified => panic!("a command without a kind"),
        Kind::Reserve => Wire::Reserve(v1::ReserveRequest {
            credential_labels: command.credential_labels,
            labels: command.labels,
            options: command.options,
            id,
            attempt,
            request,
            idempotency_key,
        }),
        Kind::Start => Wire::Start(v1::StartRequest { id, operation }),
        Kind::Settle => {
            let rate_tokens = command.options.and_then(|options| options.rate_tokens);
            Wire::Settle(v1::SettleRequest { id, operation, actual, estimated, details: None, rate_tokens })
        }
        Kind::Release => Wire::Release(v1::ReleaseRequest { id }),
        Kind::Correct => Wire::Correct(v1::CorrectRequest { id, operation, actual, details: None }),
        Kind::Renew => Wire::Renew(v1::RenewRequest { id, extend_ms }),
        Kind::ReportUnknown => Wire::ReportUnknown(v1::ReportUnknownRequest { id, operation }),
    };
    let batched = v1::BatchCommand {
        correlation: command.correlation,
        deadline_ms: command.deadline_ms,
        want_digest: command.want_digest,
        want_quota: command.want_quota,
        command: Some(content),
        by_gateway: command.by_gateway,
        caller_tenant: command.caller_tenant,
    };
    (batched, start)
}

fn fast(message: v1::BatchResponse) -> v1::FastResponse {
    let answer = |v1::BatchAnswer { correlation, outcome, quota }: v1::BatchAnswer| {
        let answer = v1::FastAnswer { correlation, quota, ..Default::default() };
        match outcome {
            Some(Outcome::Answer(v1::CommandAnswer { revision, digest, outcome })) => {
                let receipt = match outcome {
                    Some(Done::Receipt(receipt)) => Some(receipt),
                    _ => None,
                };
                v1::FastAnswer { revision, digest, receipt, ..answer }
            }
            Some(Outcome::Failure(failure)) => v1::FastAnswer { failure: Some(failure), ..answer },
            None => answer,
        }
    };
    v1::FastResponse { answers: message.answers.into_iter().map(answer).collect() }
}
