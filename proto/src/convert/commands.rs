//! The commands of the public `Ledger` service.

use holdfast_ledger::Command;
use holdfast_ledger::command::{
    Correct, Release, Renew, Report, ReportUnknown, Request, Reserve, Sender, Settle, Start,
};

use crate::convert::amounts::{amounts_or_none, check_nonzero, none_if_empty};
use crate::convert::labels::decode_sent;
use crate::field::{FieldError, InField, name, optional_name, required};
use crate::usage::optional_details;
use crate::v1;
use crate::v1::batch_command::Command as Wire;

/// Refuses an attempt without a number.
pub(crate) fn check_attempt(attempt: u32) -> Result<(), FieldError> {
    match attempt {
        0 => Err(FieldError::new("attempt", "is missing; the first attempt is 1")),
        _ => Ok(()),
    }
}

/// Checks a request where it enters the cluster, and computes the digest of its canonical form.
pub(crate) fn check_request(request: &Request) -> Result<[u8; 32], FieldError> {
    check_nonzero(&request.amounts).in_field("amounts").in_field("request")?;
    check_nonzero(&request.minimum).in_field("minimum").in_field("request")?;
    if request.hold_ttl_ms == Some(0) {
        return Err(FieldError::new("request.hold_ttl_ms", "must not be 0; leave it out"));
    }
    Ok(request.digest())
}

impl TryFrom<&v1::ReserveRequest> for Reserve {
    type Error = FieldError;

    fn try_from(wire: &v1::ReserveRequest) -> Result<Self, FieldError> {
        let id = name("id", &wire.id)?;
        check_attempt(wire.attempt)?;
        let request: Request = required("request", wire.request.as_ref())?.try_into().in_field("request")?;
        let request_digest = check_request(&request)?;
        let key = optional_name("idempotency_key", wire.idempotency_key.as_deref())?;
        Ok(Reserve { id, attempt: wire.attempt, request, request_digest, key })
    }
}

impl From<&Reserve> for v1::ReserveRequest {
    fn from(command: &Reserve) -> Self {
        // The digest is not sent: the member that receives the call computes it.
        let Reserve { id, attempt, request, request_digest: _, key } = command;
        v1::ReserveRequest {
            id: id.to_string(),
            attempt: *attempt,
            request: Some(request.into()),
            idempotency_key: key.as_ref().map(|key| key.as_str().to_owned()),
            ..Default::default()
        }
    }
}

/// The sender that the two fields of a message name.
pub fn decode_sender(by_gateway: bool, caller_tenant: Option<&str>) -> Result<Option<Sender>, FieldError> {
    match optional_name("caller_tenant", caller_tenant)? {
        Some(_) if by_gateway => {
            Err(FieldError::new("caller_tenant", "cannot be set together with by_gateway"))
        }
        Some(tenant) => Ok(Some(Sender::Caller(tenant))),
        None => Ok(by_gateway.then_some(Sender::Gateway)),
    }
}

/// The fields `by_gateway` and `caller_tenant` of a message.
pub fn encode_sender(sender: Option<&Sender>) -> (bool, Option<&str>) {
    match sender {
        Some(Sender::Gateway) => (true, None),
        Some(Sender::Caller(tenant)) => (false, Some(tenant.as_str())),
        None => (false, None),
    }
}

impl TryFrom<&v1::ReportRequest> for Report {
    type Error = FieldError;

    fn try_from(wire: &v1::ReportRequest) -> Result<Self, FieldError> {
        let id = name("id", &wire.id)?;
        let request: Request = required("request", wire.request.as_ref())?.try_into().in_field("request")?;
        if !request.minimum.is_empty() || request.hold_ttl_ms.is_some() {
            return Err(FieldError::new(
                "request",
                "has a minimum or a hold TTL, but a report holds nothing",
            ));
        }
        Ok(Report { id, request, key: optional_name("idempotency_key", wire.idempotency_key.as_deref())? })
    }
}

impl From<&Report> for v1::ReportRequest {
    fn from(Report { id, request, key }: &Report) -> Self {
        let idempotency_key = key.as_ref().map(|key| key.as_str().to_owned());
        v1::ReportRequest {
            id: id.to_string(),
            request: Some(request.into()),
            idempotency_key,
            ..Default::default()
        }
    }
}

impl TryFrom<&v1::StartRequest> for Start {
    type Error = FieldError;

    fn try_from(wire: &v1::StartRequest) -> Result<Self, FieldError> {
        Ok(Start { id: name("id", &wire.id)?, operation: name("operation", &wire.operation)? })
    }
}

impl From<&Start> for v1::StartRequest {
    fn from(Start { id, operation }: &Start) -> Self {
        v1::StartRequest { id: id.to_string(), operation: operation.as_str().to_owned() }
    }
}

impl TryFrom<&v1::SettleRequest> for Settle {
    type Error = FieldError;

    fn try_from(wire: &v1::SettleRequest) -> Result<Self, FieldError> {
        Ok(Settle {
            id: name("id", &wire.id)?,
            operation: name("operation", &wire.operation)?,
            actual: amounts_or_none(wire.actual.as_ref()).in_field("actual")?,
            estimated: wire.estimated,
        })
    }
}

impl From<&Settle> for v1::SettleRequest {
    fn from(Settle { id, operation, actual, estimated }: &Settle) -> Self {
        v1::SettleRequest {
            id: id.to_string(),
            operation: operation.as_str().to_owned(),
            actual: none_if_empty(*actual),
            estimated: *estimated,
            details: None,
        }
    }
}

impl TryFrom<&v1::CorrectRequest> for Correct {
    type Error = FieldError;

    fn try_from(wire: &v1::CorrectRequest) -> Result<Self, FieldError> {
        Ok(Correct {
            id: name("id", &wire.id)?,
            operation: name("operation", &wire.operation)?,
            actual: amounts_or_none(wire.actual.as_ref()).in_field("actual")?,
        })
    }
}

impl From<&Correct> for v1::CorrectRequest {
    fn from(Correct { id, operation, actual }: &Correct) -> Self {
        v1::CorrectRequest {
            id: id.to_string(),
            operation: operation.as_str().to_owned(),
            actual: none_if_empty(*actual),
            details: None,
        }
    }
}

impl TryFrom<&v1::ReleaseRequest> for Release {
    type Error = FieldError;

    fn try_from(wire: &v1::ReleaseRequest) -> Result<Self, FieldError> {
        Ok(Release { id: name("id", &wire.id)? })
    }
}

impl From<&Release> for v1::ReleaseRequest {
    fn from(Release { id }: &Release) -> Self {
        v1::ReleaseRequest { id: id.to_string() }
    }
}

impl TryFrom<&v1::RenewRequest> for Renew {
    type Error = FieldError;

    fn try_from(wire: &v1::RenewRequest) -> Result<Self, FieldError> {
        let id = name("id", &wire.id)?;
        match wire.extend_ms {
            0 => Err(FieldError::missing("extend_ms")),
            extend_ms => Ok(Renew { id, extend_ms }),
        }
    }
}

impl From<&Renew> for v1::RenewRequest {
    fn from(Renew { id, extend_ms }: &Renew) -> Self {
        v1::RenewRequest { id: id.to_string(), extend_ms: *extend_ms }
    }
}

impl TryFrom<&v1::ReportUnknownRequest> for ReportUnknown {
    type Error = FieldError;

    fn try_from(wire: &v1::ReportUnknownRequest) -> Result<Self, FieldError> {
        Ok(ReportUnknown { id: name("id", &wire.id)?, operation: name("operation", &wire.operation)? })
    }
}

impl From<&ReportUnknown> for v1::ReportUnknownRequest {
    fn from(ReportUnknown { id, operation }: &ReportUnknown) -> Self {
        v1::ReportUnknownRequest { id: id.to_string(), operation: operation.as_str().to_owned() }
    }
}

impl TryFrom<&Wire> for Command {
    type Error = FieldError;

    fn try_from(wire: &Wire) -> Result<Self, FieldError> {
        Ok(match wire {
            Wire::Reserve(wire) => decode_reserve(wire).in_field("reserve")?,
            Wire::Start(wire) => Command::Start(wire.try_into().in_field("start")?),
            Wire::Settle(wire) => decode_settle(wire).in_field("settle")?,
            Wire::Correct(wire) => decode_correct(wire).in_field("correct")?,
            Wire::Renew(wire) => Command::Renew(wire.try_into().in_field("renew")?),
            Wire::Release(wire) => Command::Release(wire.try_into().in_field("release")?),
            Wire::ReportUnknown(wire) => Command::ReportUnknown(wire.try_into().in_field("report_unknown")?),
        })
    }
}

/// Decodes a reserve with its labels.
pub fn decode_reserve(wire: &v1::ReserveRequest) -> Result<Command, FieldError> {
    Ok(Command::Reserve(wire.try_into()?).with_labels(decode_sent(&wire.labels, &wire.credential_labels)?))
}

/// Decodes a settlement with its details.
pub fn decode_settle(wire: &v1::SettleRequest) -> Result<Command, FieldError> {
    Ok(Command::Settle(wire.try_into()?).with_details(optional_details(wire.details.as_ref())?))
}

/// Decodes a correction with its details.
pub fn decode_correct(wire: &v1::CorrectRequest) -> Result<Command, FieldError> {
    Ok(Command::Correct(wire.try_into()?).with_details(optional_details(wire.details.as_ref())?))
}

/// Decodes a report with its labels and its details.
pub fn decode_report(wire: &v1::ReportRequest) -> Result<Command, FieldError> {
    Ok(Command::Report(Box::new(wire.try_into()?))
        .with_details(optional_details(wire.details.as_ref())?)
        .with_labels(decode_sent(&wire.labels, &wire.credential_labels)?))
}

/// Decodes one command of a batch.
pub fn decode_batched(wire: &v1::BatchCommand) -> Result<Command, FieldError> {
    required("command", wire.command.as_ref())?.try_into()
}
