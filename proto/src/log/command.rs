//! Stored commands. They have their own messages, so that changes of the public messages do not affect stored data.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::command::{
    AdvanceWebhook, Correct, Freeze, PublishPlan, Release, RemoveCredential, Renew, Report, ReportUnknown,
    Reserve, ResolveUnknown, RollBack, SetCredential, SetTenant, SetWebhook, Settle, Start, Unfreeze,
    UnreadablePlan,
};
use holdfast_ledger::plan::{Plan, PlanError};
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::webhook::Webhook;
use holdfast_ledger::{Command, ReservationId};

use crate::convert::amounts::{amounts_or_none, none_if_empty};
use crate::convert::commands::{decode_sender, encode_sender};
use crate::convert::credentials::decode_key;
use crate::convert::labels::{decode_sent, encode_labels};
use crate::convert::operators::decode_scope;
use crate::convert::tenants::optional_record;
use crate::convert::webhooks::owner;
use crate::field::{FieldError, InField, fixed, name, optional_name, required};
use crate::usage::decode_details;
use crate::v1;
use crate::v1::log_command::Command as Wire;

pub(crate) fn encode_id(id: ReservationId) -> Bytes {
    Bytes::copy_from_slice(&id.0.to_be_bytes())
}

pub(crate) fn decode_id(field: &str, bytes: &[u8]) -> Result<ReservationId, FieldError> {
    Ok(ReservationId(u128::from_be_bytes(fixed(field, bytes)?)))
}

impl From<&Command> for v1::LogCommand {
    fn from(command: &Command) -> Self {
        let by = if let Command::Sent { by, .. } = command { by.as_ref() } else { None };
        let (by_gateway, caller_tenant) = encode_sender(by);
        v1::LogCommand {
            command: Some(encode(command)),
            by_gateway,
            caller_tenant: caller_tenant.map(str::to_owned),
            labels: encode_labels(&command.labels().named),
            credential_labels: encode_labels(&command.labels().of_credential),
            details: Bytes::copy_from_slice(command.details()),
        }
    }
}

impl TryFrom<&v1::LogCommand> for Command {
    type Error = FieldError;

    fn try_from(wire: &v1::LogCommand) -> Result<Self, FieldError> {
        let command = decode(required("command", wire.command.as_ref())?)?;
        let by = decode_sender(wire.by_gateway, wire.caller_tenant.as_deref())?;
        let labels = decode_sent(&wire.labels, &wire.credential_labels)?;
        let details = decode_details(&wire.details)?;
        Ok(if by.is_none() && labels.is_empty() && details.is_empty() {
            command
        } else {
            Command::Sent { by, labels, details, command: Box::new(command) }
        })
    }
}

fn encode(command: &Command) -> Wire {
    match command {
        Command::Reserve(Reserve { id, attempt, request, request_digest, key }) => {
            Wire::Reserve(v1::LogReserve {
                id: encode_id(*id),
                attempt: *attempt,
                request: Some(request.into()),
                request_digest: Bytes::copy_from_slice(request_digest),
                idempotency_key: key.as_ref().map(|key| key.as_str().to_owned()),
            })
        }
        Command::Start(Start { id, operation }) => {
            Wire::Start(v1::LogStart { id: encode_id(*id), operation: operation.as_str().to_owned() })
        }
        Command::Settle(Settle { id, operation, actual, estimated }) => Wire::Settle(v1::LogSettle {
            id: encode_id(*id),
            operation: operation.as_str().to_owned(),
            actual: none_if_empty(*actual),
            estimated: *estimated,
        }),
        Command::Correct(Correct { id, operation, actual }) => Wire::Correct(v1::LogCorrect {
            id: encode_id(*id),
            operation: operation.as_str().to_owned(),
            actual: none_if_empty(*actual),
        }),
        Command::Release(Release { id }) => Wire::Release(v1::LogRelease { id: encode_id(*id) }),
        Command::Renew(Renew { id, extend_ms }) => {
            Wire::Renew(v1::LogRenew { id: encode_id(*id), extend_ms: *extend_ms })
        }
        Command::ReportUnknown(ReportUnknown { id, operation }) => {
            Wire::ReportUnknown(v1::LogReportUnknown {
                id: encode_id(*id),
                operation: operation.as_str().to_owned(),
            })
        }
        // Only the document is stored. Every member parses it again.
        Command::PublishPlan(PublishPlan { expected_generation, force, document, plan: _, actor })
        | Command::UnreadablePlan(UnreadablePlan {
            expected_generation,
            force,
            document,
            actor,
            problem: _,
        }) => Wire::PublishPlan(v1::LogPublishPlan {
            expected_generation: *expected_generation,
            document: document.as_ref().to_owned(),
            actor: actor.as_str().to_owned(),
            force: *force,
        }),
        Command::RollBack(RollBack { to, expected_generation, actor }) => Wire::RollBack(v1::LogRollBack {
            to: *to,
            expected_generation: *expected_generation,
            actor: actor.as_str().to_owned(),
        }),
        Command::SetTenant(SetTenant { tenant, record, expected_generation, actor }) => {
            Wire::SetTenant(v1::LogSetTenant {
                tenant: tenant.as_str().to_owned(),
                record: record.as_deref().map(v1::TenantRecord::from),
                expected_generation: *expected_generation,
                actor: actor.as_str().to_owned(),
            })
        }
        Command::ResolveUnknown(ResolveUnknown { id, actual, actor, reason }) => {
            Wire::ResolveUnknown(v1::LogResolveUnknown {
                id: encode_id(*id),
                actual: none_if_empty(*actual),
                actor: actor.as_str().to_owned(),
                reason: reason.clone(),
            })
        }
        Command::Freeze(Freeze { scope, actor, reason }) => Wire::Freeze(v1::LogFreeze {
            scope: Some(scope.into()),
            actor: actor.as_str().to_owned(),
            reason: reason.clone(),
        }),
        Command::Unfreeze(Unfreeze { scope, actor, reason }) => Wire::Unfreeze(v1::LogUnfreeze {
            scope: Some(scope.into()),
            actor: actor.as_str().to_owned(),
            reason: reason.clone(),
        }),
        Command::Adjust(adjust) => Wire::Adjust(adjust.as_ref().into()),
        Command::SetWebhook(SetWebhook { tenant, webhook, actor }) => Wire::SetWebhook(v1::LogSetWebhook {
            tenant: tenant.as_str().to_owned(),
            webhook: webhook.as_ref().map(v1::Webhook::from),
            actor: actor.as_str().to_owned(),
        }),
        Command::AdvanceWebhook(AdvanceWebhook { tenant, cursor }) => {
            Wire::AdvanceWebhook(v1::LogAdvanceWebhook {
                tenant: tenant.as_str().to_owned(),
                cursor: *cursor,
            })
        }
        Command::SetCredential(set) => Wire::SetCredential(encode_set(set)),
        Command::SetKey(key) => {
            let v1::SetKeyRequest { set: _, options, amounts } = key.as_ref().into();
            Wire::SetKey(v1::LogSetKey { set: Some(encode_set(&key.set)), options, amounts })
        }
        Command::SetAmount(set) => {
            let v1::SetAmountRequest { subject, amount, actor } = set.into();
            Wire::SetAmount(v1::LogSetAmount { subject, amount, actor })
        }
        Command::SetTenantLabels(set) => {
            let v1::SetTenantLabelsRequest { tenant, set, unset, actor } = set.as_ref().into();
            Wire::SetTenantLabels(v1::LogSetTenantLabels { tenant, set, unset, actor })
        }
        Command::Sent { command, .. } => encode(command),
        Command::Report(report) => {
            let Report { id, request, key } = report.as_ref();
            let idempotency_key = key.as_ref().map(|key| key.as_str().to_owned());
            Wire::Report(v1::LogReport { id: encode_id(*id), request: Some(request.into()), idempotency_key })
        }
        Command::ResolveDispute(resolve) => Wire::ResolveDispute(resolve.into()),
        Command::RemoveCredential(RemoveCredential { id, actor }) => {
            Wire::RemoveCredential(v1::LogRemoveCredential {
                id: id.as_str().to_owned(),
                actor: actor.as_str().to_owned(),
            })
        }
        Command::RegisterGateway(register) => Wire::RegisterGateway(register.into()),
        Command::IssueShard(issue) => Wire::IssueShard(issue.as_ref().into()),
        Command::CloseShard(close) => Wire::CloseShard(close.as_ref().into()),
        Command::SetShardKey(set) => Wire::SetShardKey(set.into()),
        Command::AddRuns(add) => Wire::AddRuns(add.into()),
        Command::ReportTraffic(report) => Wire::ReportTraffic(report.into()),
        Command::RetireMember(retire) => Wire::RetireMember(retire.into()),
        Command::RecordAct(act) => Wire::RecordAct(act.as_ref().into()),
        Command::Tick => Wire::Tick(v1::LogTick {}),
        Command::RaiseRules { rules_version, actor } => Wire::RaiseRules(v1::LogRaiseRules {
            rules_version: *rules_version,
            actor: actor.as_ref().map(|actor| actor.as_str().to_owned()),
        }),
    }
}

fn decode(wire: &Wire) -> Result<Command, FieldError> {
    Ok(match wire {
        Wire::Reserve(wire) => Command::Reserve(Reserve {
            id: decode_id("id", &wire.id)?,
            attempt: wire.attempt,
            request: required("request", wire.request.as_ref())?.try_into().in_field("request")?,
            request_digest: fixed("request_digest", &wire.request_digest)?,
            key: optional_name("idempotency_key", wire.idempotency_key.as_deref())?,
        }),
        Wire::Start(wire) => Command::Start(Start {
            id: decode_id("id", &wire.id)?,
            operation: name("operation", &wire.operation)?,
        }),
        Wire::Settle(wire) => Command::Settle(Settle {
            id: decode_id("id", &wire.id)?,
            operation: name("operation", &wire.operation)?,
            actual: amounts_or_none(wire.actual.as_ref()).in_field("actual")?,
            estimated: wire.estimated,
        }),
        Wire::Correct(wire) => Command::Correct(Correct {
            id: decode_id("id", &wire.id)?,
            operation: name("operation", &wire.operation)?,
            actual: amounts_or_none(wire.actual.as_ref()).in_field("actual")?,
        }),
        Wire::Release(wire) => Command::Release(Release { id: decode_id("id", &wire.id)? }),
        Wire::Renew(wire) => {
            Command::Renew(Renew { id: decode_id("id", &wire.id)?, extend_ms: wire.extend_ms })
        }
        Wire::ReportUnknown(wire) => Command::ReportUnknown(ReportUnknown {
            id: decode_id("id", &wire.id)?,
            operation: name("operation", &wire.operation)?,
        }),
        Wire::PublishPlan(wire) => decode_publish(wire)?,
        Wire::RollBack(wire) => Command::RollBack(RollBack {
            to: wire.to,
            expected_generation: wire.expected_generation,
            actor: name("actor", &wire.actor)?,
        }),
        Wire::SetTenant(wire) => Command::SetTenant(SetTenant {
            tenant: name("tenant", &wire.tenant)?,
            record: optional_record(wire.record.as_ref())?,
            expected_generation: wire.expected_generation,
            actor: name("actor", &wire.actor)?,
        }),
        Wire::ResolveUnknown(wire) => Command::ResolveUnknown(ResolveUnknown {
            id: decode_id("id", &wire.id)?,
            actual: amounts_or_none(wire.actual.as_ref()).in_field("actual")?,
            actor: name("actor", &wire.actor)?,
            reason: wire.reason.clone(),
        }),
        Wire::Freeze(wire) => Command::Freeze(Freeze {
            scope: decode_scope(wire.scope.as_ref())?,
            actor: name("actor", &wire.actor)?,
            reason: wire.reason.clone(),
        }),
        Wire::Unfreeze(wire) => Command::Unfreeze(Unfreeze {
            scope: decode_scope(wire.scope.as_ref())?,
            actor: name("actor", &wire.actor)?,
            reason: wire.reason.clone(),
        }),
        Wire::Adjust(wire) => Command::Adjust(Box::new(wire.try_into()?)),
        Wire::SetWebhook(wire) => Command::SetWebhook(SetWebhook {
            tenant: owner("tenant", &wire.tenant)?,
            webhook: wire.webhook.as_ref().map(Webhook::try_from).transpose().in_field("webhook")?,
            actor: name("actor", &wire.actor)?,
        }),
        Wire::AdvanceWebhook(wire) => Command::AdvanceWebhook(AdvanceWebhook {
            tenant: owner("tenant", &wire.tenant)?,
            cursor: wire.cursor,
        }),
        Wire::SetCredential(wire) => Command::SetCredential(decode_set(wire)?),
        Wire::SetKey(wire) => {
            let set = decode_set(required("set", wire.set.as_ref())?)?;
            Command::SetKey(Box::new(decode_key(set, wire.options.as_ref(), &wire.amounts)?))
        }
        Wire::SetAmount(wire) => {
            let v1::LogSetAmount { subject, amount, actor } = wire.clone();
            Command::SetAmount((&v1::SetAmountRequest { subject, amount, actor }).try_into()?)
        }
        Wire::SetTenantLabels(wire) => {
            let v1::LogSetTenantLabels { tenant, set, unset, actor } = wire.clone();
            Command::SetTenantLabels(Box::new(
                (&v1::SetTenantLabelsRequest { tenant, set, unset, actor }).try_into()?,
            ))
        }
        Wire::Report(wire) => Command::Report(Box::new(Report {
            id: decode_id("id", &wire.id)?,
            request: required("request", wire.request.as_ref())?.try_into().in_field("request")?,
            key: optional_name("idempotency_key", wire.idempotency_key.as_deref())?,
        })),
        Wire::ResolveDispute(wire) => Command::ResolveDispute(wire.try_into()?),
        Wire::RemoveCredential(wire) => Command::RemoveCredential(RemoveCredential {
            id: name("id", &wire.id)?,
            actor: name("actor", &wire.actor)?,
        }),
        Wire::RegisterGateway(wire) => Command::RegisterGateway(wire.try_into()?),
        Wire::IssueShard(wire) => Command::IssueShard(Box::new(wire.try_into()?)),
        Wire::CloseShard(wire) => Command::CloseShard(Box::new(wire.try_into()?)),
        Wire::SetShardKey(wire) => Command::SetShardKey(wire.try_into()?),
        Wire::AddRuns(wire) => Command::AddRuns(wire.try_into()?),
        Wire::ReportTraffic(wire) => Command::ReportTraffic(wire.try_into()?),
        Wire::RetireMember(wire) => Command::RetireMember(wire.try_into()?),
        Wire::RecordAct(wire) => Command::RecordAct(Box::new(wire.try_into()?)),
        Wire::Tick(v1::LogTick {}) => Command::Tick,
        Wire::RaiseRules(wire) => Command::RaiseRules {
            rules_version: supported_rules(wire.rules_version)?,
            actor: optional_name("raise_rules.actor", wire.actor.as_deref())?,
        },
    })
}

fn encode_set(SetCredential { id, credential, actor }: &SetCredential) -> v1::LogSetCredential {
    v1::LogSetCredential {
        id: id.as_str().to_owned(),
        credential: Some(credential.into()),
        actor: actor.as_str().to_owned(),
    }
}

fn decode_set(wire: &v1::LogSetCredential) -> Result<SetCredential, FieldError> {
    Ok(SetCredential {
        id: name("id", &wire.id)?,
        credential: required("credential", wire.credential.as_ref())?.try_into().in_field("credential")?,
        actor: name("actor", &wire.actor)?,
    })
}

/// The rules version in force decides which documents are valid, and every running node supports it (`RaiseRules`). So a
/// document that this node cannot parse is invalid on all nodes, and all refuse it alike.
fn decode_publish(wire: &v1::LogPublishPlan) -> Result<Command, FieldError> {
    let document: Arc<str> = wire.document.as_str().into();
    let actor = name("actor", &wire.actor)?;
    let (expected_generation, force) = (wire.expected_generation, wire.force);
    Ok(match Plan::parse(&document) {
        Ok(plan) => {
            let plan = Arc::new(plan);
            Command::PublishPlan(PublishPlan { expected_generation, force, document, plan, actor })
        }
        Err(errors) => {
            let problem = problems(&errors);
            Command::UnreadablePlan(UnreadablePlan { expected_generation, force, document, actor, problem })
        }
    })
}

/// Refuses a rules version that this program does not support: its state would differ from the other members'.
pub(super) fn supported_rules(rules_version: u32) -> Result<u32, FieldError> {
    if rules_version > RULES_VERSION_MAX {
        let problem =
            format!("is {rules_version}; this program supports rules up to version {RULES_VERSION_MAX}");
        return Err(FieldError::new("rules_version", problem));
    }
    Ok(rules_version)
}

/// The error for a plan in a snapshot that this program cannot parse. A member with other rules has written it, and this
/// member's state would differ without it.
pub(crate) fn unreadable_plan(errors: Vec<PlanError>) -> FieldError {
    FieldError::new("document", problems(&errors))
}

fn problems(errors: &[PlanError]) -> String {
    errors.iter().map(PlanError::to_string).collect::<Vec<_>>().join("; ")
}
