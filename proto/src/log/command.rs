//! Stored commands. They have their own messages, so that changes of the public messages do not affect stored data.
//!
//! This file converts the ledger's commands to and from those messages in the Raft log. The message of a command lacks its
//! sender, labels, details and options. They are fields of the `LogCommand` around it.

use bytes::Bytes;
use holdfast_ledger::command::{
    Correct, LowerHold, PublishPlan, Release, Renew, Report, ReportUnknown, Reserve, Sender, Settle, Start,
    UnreadablePlan,
};
use holdfast_ledger::ids::ActorName;
use holdfast_ledger::plan::PlanError;
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::usage::AddRuns;
use holdfast_ledger::{Command, Details};

use crate::convert::commands::{
    decode_names_in_options, decode_options, decode_sender, encode_options, encode_rate_tokens, encode_sender,
};
use crate::convert::labels::{decode_sent, encode_labels};
use crate::convert::plans::{PlanParser, parse_plan};
use crate::field::{FieldError, name, required};
use crate::table::{Decode, Encode, convert, encode, nested, variants};
use crate::usage::decode_details;
use crate::v1;
use crate::v1::log_command::Command as Wire;

// The message of a command is converted in the file of its topic in `convert/`, or below.
variants! {
    Command <=> Wire
    wrapped {
        Reserve, Start, Settle, Correct, Release, Renew, ReportUnknown, ResolveUnknown, Report,
        LowerHold, ResolveDispute,
        RollBack, SetTenant, SetTenantLabels, SetAmount, Freeze, Unfreeze, Adjust, Reverse,
        SetWebhook, AdvanceWebhook, SetCredential, SetKey, RemoveCredential, SetKeyExpiry, SetChildKey,
        RegisterGateway, IssueShard, CloseShard, SetShardKey, ReportTraffic, AddRuns, RetireMember, RecordAct,
        WriteEntry,
    }
    encode {
        Command::PublishPlan(publish) => Wire::PublishPlan(publish.into()),
        Command::UnreadablePlan(publish) => Wire::PublishPlan(publish.into()),
        Command::Tick => Wire::Tick(v1::LogTick {}),
        Command::RaiseRules { rules_version, actor } => {
            Wire::RaiseRules(v1::LogRaiseRules { rules_version: *rules_version, actor: actor.to_wire() })
        }
    }
    decode {
        Wire::PublishPlan(wire) => decode_publish(wire, &mut parse_plan)?,
        Wire::Tick(v1::LogTick {}) => Command::Tick,
        Wire::RaiseRules(v1::LogRaiseRules { rules_version, actor }) => Command::RaiseRules {
            rules_version: check_rules_supported(*rules_version)?,
            actor: Decode::from_wire("raise_rules.actor", actor)?,
        },
    }
}

convert! {
    Reserve <=> LogReserve {
        id, attempt, request, request_digest, key as idempotency_key;
        decode { options: None, by_gateway: false }
    }
    Start <=> LogStart { id, operation; decode { caller: None } }
    Settle <=> LogSettle {
        id, operation, actual, estimated;
        decode { rate_tokens: None, details: Details::NONE, caller: None }
    }
    Correct <=> LogCorrect { id, operation, actual; decode { details: Details::NONE, caller: None } }
    Release <=> LogRelease { id; decode { caller: None } }
    Renew <=> LogRenew { id, extend_ms; decode { caller: None } }
    LowerHold <=> LogLowerHold { id, operation, amounts, on_budgets; decode { caller: None } }
    ReportUnknown <=> LogReportUnknown { id, operation; decode { caller: None } }
    Report <=> LogReport { id, request, key as idempotency_key; decode { details: Details::NONE, by: None } }
}

// Only the document is stored. Every member parses it again.
encode! {
    PublishPlan => LogPublishPlan { expected_generation, force, document, actor; ledger_only { plan } }
    UnreadablePlan => LogPublishPlan { expected_generation, force, document, actor; ledger_only { problem } }
}

nested! { AddRuns as AddRunsRequest: |it| it.into(), |wire| wire.try_into(); }

impl From<&Command> for v1::LogCommand {
    fn from(command: &Command) -> Self {
        let by = command.sender();
        let (by_gateway, caller_tenant) = encode_sender(by.as_ref());
        let options = match command {
            Command::Settle(settle) => encode_rate_tokens(settle),
            _ => encode_options(
                Some(command.options()).filter(|options| options.matter_to_book()),
                command.other_names(),
            ),
        };
        v1::LogCommand {
            command: Some(encode_variant(command)),
            by_gateway,
            caller_tenant: caller_tenant.map(str::to_owned),
            operator: if let Some(Sender::Operator(name)) = &by { Some(name.to_string()) } else { None },
            labels: encode_labels(command.labels()),
            credential_labels: encode_labels(&command.request_labels().of_credential),
            details: Bytes::copy_from_slice(command.details().as_bytes()),
            // Store only the options that affect the ledger's state. Those for waiting in the leader's queue are
            // cleared.
            options: options.map(|options| v1::ReserveOptions {
                wait_ms: 0,
                place: None,
                next_attempt: None,
                ..options
            }),
        }
    }
}

impl TryFrom<&v1::LogCommand> for Command {
    type Error = FieldError;

    fn try_from(wire: &v1::LogCommand) -> Result<Self, FieldError> {
        decode_command(wire, &mut parse_plan)
    }
}

pub(super) fn decode_command(
    wire: &v1::LogCommand,
    parse: &mut PlanParser<'_>,
) -> Result<Command, FieldError> {
    let mut command = match required("command", wire.command.as_ref())? {
        Wire::PublishPlan(publish) => decode_publish(publish, parse)?,
        other => decode_variant(other)?,
    };
    let by = decode_sender(wire.by_gateway, wire.caller_tenant.as_deref())?;
    let by = by.or(Option::<ActorName>::from_wire("operator", &wire.operator)?.map(Sender::Operator));
    match &mut command {
        Command::Reserve(reserve) => reserve.options = decode_options(wire.options.as_ref())?,
        Command::Settle(settle) => {
            settle.rate_tokens = wire.options.as_ref().and_then(|options| options.rate_tokens)
        }
        _ => {}
    }
    command.set_details(decode_details(&wire.details)?);
    command.set_other_names(decode_names_in_options(wire.options.as_ref())?);
    command.set_labels(decode_sent(&wire.labels, &wire.credential_labels)?);
    command.set_sender(by.as_ref());
    Ok(command)
}

/// The active rules version decides which documents are valid, and every running node supports it (`RaiseRules`). So a
/// document that this node cannot parse is invalid on all nodes, and all refuse it alike.
fn decode_publish(wire: &v1::LogPublishPlan, parse: &mut PlanParser<'_>) -> Result<Command, FieldError> {
    let actor = name("actor", &wire.actor)?;
    let expected_generation = wire.expected_generation;
    let force = wire.force;
    let document = wire.document.as_str().into();
    Ok(match parse(&wire.document) {
        Ok(plan) => Command::PublishPlan(PublishPlan { expected_generation, force, document, plan, actor }),
        Err(errors) => {
            let problem = join_problems(&errors);
            Command::UnreadablePlan(UnreadablePlan { expected_generation, force, document, actor, problem })
        }
    })
}

/// Refuses a rules version that this program does not support: its state would differ from the other members'.
pub(super) fn check_rules_supported(rules_version: u32) -> Result<u32, FieldError> {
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
    FieldError::new("document", join_problems(&errors))
}

fn join_problems(errors: &[PlanError]) -> String {
    errors.iter().map(PlanError::to_string).collect::<Vec<_>>().join("; ")
}
