//! Converts the requests of the public gRPC service `Ledger`, such as reserve and settle, to the ledger's commands and
//! back.

use std::sync::Arc;

use holdfast_ledger::capacity::{ReserveOptions, UpstreamAttempt, Wait, WorstCase};
use holdfast_ledger::command::{
    Correct, LowerHold, Release, Renew, Report, ReportUnknown, Request, Reserve, Sender, Settle, Start,
};
use holdfast_ledger::{Command, Details, OtherNames};

use crate::convert::amounts::check_nonzero;
use crate::convert::labels::{decode_sent, encode_labels};
use crate::field::{FieldError, InField, name, nonzero, optional_name, required};
use crate::table::{Decode, convert, encode, field_types};
use crate::usage::optional_details;
use crate::v1;
use crate::v1::batch_command::Command as Wire;

// The client crate adds the sender to a message, and the node to a command.
convert! {
    Start <=> StartRequest { id, operation; decode { caller: None } }
    Settle <=> SettleRequest { id, operation, actual, estimated, rate_tokens, details; decode { caller: None } }
    Correct <=> CorrectRequest { id, operation, actual, details; decode { caller: None } }
    Release <=> ReleaseRequest { id; decode { caller: None } }
    Renew <=> RenewRequest { id, extend_ms by nonzero; decode { caller: None } }
    LowerHold <=> LowerHoldRequest {
        id, operation, amounts, on_budgets;
        encode { caller_tenant: None }
        decode { caller: None }
    }
    WorstCase <=> WorstCase { prompt, capped, uncapped, has_waited }
    ReportUnknown <=> ReportUnknownRequest { id, operation; decode { caller: None } }
}

field_types! {
    Details as Option<v1::UsageDetails>: |it| v1::UsageDetails::of(it), |_, wire| optional_details(wire.as_ref());
}

encode! {
    Reserve => ReserveRequest {
        id, attempt, request, key as idempotency_key;
        // The member that receives the call computes the digest.
        ledger_only { request_digest, options, by_gateway }
        encode {
            labels: encode_labels(&request.labels.named),
            credential_labels: encode_labels(&request.labels.of_credential),
            options: encode_options(options.as_deref(), &request.other_names),
        }
    }
    Report => ReportRequest {
        id, request, key as idempotency_key, details;
        ledger_only { by }
        encode {
            by_gateway: false,
            operator: None,
            labels: encode_labels(&request.labels.named),
            credential_labels: encode_labels(&request.labels.of_credential),
            other_names: encode_other_names(&request.other_names),
        }
    }
}

impl TryFrom<&v1::ReportRequest> for Report {
    type Error = FieldError;

    fn try_from(wire: &v1::ReportRequest) -> Result<Self, FieldError> {
        let id = name("id", &wire.id)?;
        let mut request = Request::from_wire("request", &wire.request)?;
        if !request.minimum.is_empty() || request.hold_ttl_ms.is_some() {
            return Err(FieldError::new(
                "request",
                "has a minimum or a hold TTL, but a report holds nothing",
            ));
        }
        let key = optional_name("idempotency_key", wire.idempotency_key.as_deref())?;
        request.other_names = decode_other_names("other_names", &wire.other_names)?;
        request.labels = decode_sent(&wire.labels, &wire.credential_labels)?;
        Ok(Report { key, details: optional_details(wire.details.as_ref())?, ..Report::new(id, request) })
    }
}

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
        let mut request = Request::from_wire("request", &wire.request)?;
        let request_digest = check_request(&request)?;
        let key = optional_name("idempotency_key", wire.idempotency_key.as_deref())?;
        request.other_names = decode_names_in_options(wire.options.as_ref())?;
        request.labels = decode_sent(&wire.labels, &wire.credential_labels)?;
        let options = decode_options(wire.options.as_ref())?;
        Ok(Reserve { attempt: wire.attempt, key, options, ..Reserve::new(id, request_digest, request) })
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
        Some(Sender::Operator(_)) | None => (false, None),
    }
}

impl TryFrom<&Wire> for Command {
    type Error = FieldError;

    fn try_from(wire: &Wire) -> Result<Self, FieldError> {
        Ok(match wire {
            Wire::Reserve(wire) => Command::Reserve(wire.try_into().in_field("reserve")?),
            Wire::Start(wire) => Command::Start(wire.try_into().in_field("start")?),
            Wire::Settle(wire) => Command::Settle(wire.try_into().in_field("settle")?),
            Wire::Correct(wire) => Command::Correct(wire.try_into().in_field("correct")?),
            Wire::Renew(wire) => Command::Renew(wire.try_into().in_field("renew")?),
            Wire::Release(wire) => Command::Release(wire.try_into().in_field("release")?),
            Wire::ReportUnknown(wire) => Command::ReportUnknown(wire.try_into().in_field("report_unknown")?),
        })
    }
}

/// The field `options` of a message. It also has the other names of the model.
#[inline]
pub fn encode_options(
    options: Option<&ReserveOptions>,
    other_names: &OtherNames,
) -> Option<v1::ReserveOptions> {
    if options.is_none() && other_names.is_empty() {
        return None;
    }
    let ReserveOptions {
        wait,
        upstream,
        full_rate,
        key_only,
        rate_tokens,
        next_attempt,
        worst_case,
        needs_money,
    } = options.unwrap_or(ReserveOptions::none());
    let Wait { left_ms, place } = wait.unwrap_or_default();
    Some(v1::ReserveOptions {
        wait_ms: left_ms,
        place: place.map(|id| id.to_string()),
        upstream: upstream.as_ref().map(ToString::to_string),
        full_rate: *full_rate,
        other_names: encode_other_names(other_names),
        key_only: *key_only,
        rate_tokens: *rate_tokens,
        next_attempt: next_attempt.as_deref().map(encode_attempt),
        worst_case: worst_case.as_deref().map(Into::into),
        needs_money: *needs_money,
    })
}

/// The field `options` of a message that has a settlement.
#[inline]
pub(crate) fn encode_rate_tokens(Settle { rate_tokens, .. }: &Settle) -> Option<v1::ReserveOptions> {
    rate_tokens.is_some().then(|| v1::ReserveOptions { rate_tokens: *rate_tokens, ..Default::default() })
}

/// Encodes the attempt that follows a reserve.
pub fn encode_attempt(attempt: &UpstreamAttempt) -> v1::UpstreamAttempt {
    v1::UpstreamAttempt {
        upstream: attempt.upstream.to_string(),
        route: attempt.route.to_string(),
        model: attempt.model.as_ref().map(ToString::to_string),
        other_names: encode_other_names(&attempt.other_names),
        tokens: attempt.tokens,
    }
}

/// Decodes the attempt that follows a reserve.
pub fn decode_attempt(wire: &v1::UpstreamAttempt) -> Result<Box<UpstreamAttempt>, FieldError> {
    Ok(Box::new(UpstreamAttempt {
        upstream: name("options.next_attempt.upstream", &wire.upstream)?,
        route: name("options.next_attempt.route", &wire.route)?,
        model: optional_name("options.next_attempt.model", wire.model.as_deref())?,
        other_names: decode_other_names("options.next_attempt.other_names", &wire.other_names)?,
        tokens: wire.tokens,
    }))
}

pub(crate) fn decode_options(
    wire: Option<&v1::ReserveOptions>,
) -> Result<Option<Arc<ReserveOptions>>, FieldError> {
    let Some(wire) = wire else { return Ok(None) };
    let wait = Wait { left_ms: wire.wait_ms, place: optional_name("options.place", wire.place.as_deref())? };
    let options = ReserveOptions {
        wait: (wait != Wait::default()).then_some(wait),
        upstream: optional_name("options.upstream", wire.upstream.as_deref())?,
        full_rate: wire.full_rate,
        key_only: wire.key_only,
        rate_tokens: wire.rate_tokens,
        next_attempt: wire.next_attempt.as_ref().map(decode_attempt).transpose()?,
        worst_case: Decode::from_wire("options.worst_case", &wire.worst_case)?,
        needs_money: wire.needs_money,
    };
    Ok(options.into_shared())
}

pub(crate) fn decode_names_in_options(wire: Option<&v1::ReserveOptions>) -> Result<OtherNames, FieldError> {
    wire.map_or(Ok(OtherNames::NONE), |wire| decode_other_names("options.other_names", &wire.other_names))
}

/// Decodes one command of a batch.
pub fn decode_batched(wire: &v1::BatchCommand) -> Result<Command, FieldError> {
    required("command", wire.command.as_ref())?.try_into()
}

/// The field `other_names` of a message.
pub fn encode_other_names(other_names: &OtherNames) -> Vec<String> {
    other_names.iter().map(|name| name.as_str().to_owned()).collect()
}

/// The names in a field of a message.
#[inline]
pub fn decode_other_names(field: &str, wire: &[String]) -> Result<OtherNames, FieldError> {
    OtherNames::new(wire).map_err(|error| FieldError::new(field, error.to_string()))
}
