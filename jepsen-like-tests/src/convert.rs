//! Converts the harness's calls to the client's commands.

use holdfast_ledger::OtherNames;
use holdfast_ledger::capacity::{ReserveOptions, UpstreamAttempt, Wait};
use holdfast_ledger::command::{
    Command, Correct, Freeze, Release, ReportUnknown, Request, Reserve, ResolveUnknown, Sender, Settle,
    Start, Unfreeze,
};
use holdfast_ledger::ids::{
    ActorName, IdError, IdempotencyKey, OperationId, RouteName, TenantId, UpstreamName, UserId,
};
use holdfast_ledger::record::FreezeScope;

use crate::history::{Call, FrozenSubject, GatewayStep, amounts_from_words};

/// The actor of operators' commands.
const OPERATOR: &str = "harness";
/// The reason of operators' commands.
const REASON: &str = "the workload asked for it";

/// The command of a call; `None` for a read, and for a publish, which needs a parsed plan.
pub fn command_of(id: &str, call: &Call, attempt: u32) -> Result<Option<Command>, IdError> {
    Ok(Some(match call {
        Call::Reserve { tenant, user, route, amounts, minimum, key, .. } => {
            let request = Request {
                tenant: TenantId::new(tenant)?,
                user: user.as_deref().map(UserId::new).transpose()?,
                route: RouteName::new(route)?,
                model: None,
                region: None,
                other_names: Default::default(),
                labels: Default::default(),
                amounts: amounts_from_words(amounts),
                minimum: amounts_from_words(minimum),
                hold_ttl_ms: None,
            };
            let request_digest = request.digest();
            let key = key.as_deref().map(IdempotencyKey::new).transpose()?;
            Command::Reserve(Reserve { attempt, key, ..Reserve::new(id.parse()?, request_digest, request) })
        }
        Call::Start { operation } => Command::Start(Start::new(id.parse()?, OperationId::new(operation)?)),
        Call::Settle { operation, actual, estimated } => Command::Settle(Settle {
            estimated: *estimated,
            ..Settle::new(id.parse()?, OperationId::new(operation)?, amounts_from_words(actual))
        }),
        Call::Correct { operation, actual } => Command::Correct(Correct::new(
            id.parse()?,
            OperationId::new(operation)?,
            amounts_from_words(actual),
        )),
        Call::ReportUnknown { operation } => {
            Command::ReportUnknown(ReportUnknown::new(id.parse()?, OperationId::new(operation)?))
        }
        Call::Resolve { actual } => Command::ResolveUnknown(ResolveUnknown {
            id: id.parse()?,
            actual: amounts_from_words(actual),
            actor: ActorName::new(OPERATOR)?,
            reason: REASON.to_owned(),
        }),
        Call::Freeze { subject } => {
            let Unfreeze { scope, actor, reason, .. } = make_unfreeze(subject)?;
            Command::Freeze(Freeze { scope, actor, reason, labels: Default::default() })
        }
        Call::Unfreeze { subject } => Command::Unfreeze(make_unfreeze(subject)?),
        Call::Release => Command::Release(Release::new(id.parse()?)),
        Call::Get | Call::Publish { .. } => return Ok(None),
    }))
}

/// As [`command_of`], with the sender and the options that reach the leader. Only a reserve carries `wait`.
pub(crate) fn build_sent_command(
    id: &str,
    call: &Call,
    attempt: u32,
    wait: Option<Wait>,
) -> Result<Option<Command>, IdError> {
    let mut command = command_of(id, call, attempt)?;
    let Call::Reserve { route, gateway, .. } = call else { return Ok(command) };
    let mut options = ReserveOptions { wait, ..ReserveOptions::default() };
    match gateway {
        Some(GatewayStep::Ask { upstream, tokens }) => {
            options.next_attempt = Some(Box::new(UpstreamAttempt {
                upstream: UpstreamName::new(upstream)?,
                route: RouteName::new(route)?,
                model: None,
                other_names: OtherNames::NONE,
                tokens: *tokens,
            }));
        }
        Some(GatewayStep::Attempt { upstream }) => {
            options.upstream = Some(UpstreamName::new(upstream)?);
            options.full_rate = true;
        }
        None => {}
    }
    let sender = gateway.is_some().then_some(Sender::Gateway);
    if let Some(Command::Reserve(reserve)) = &mut command {
        reserve.options = options.into_shared();
    }
    Ok(command.map(|command| command.sent_by(sender.as_ref())))
}

fn make_unfreeze(FrozenSubject { tenant, user, route }: &FrozenSubject) -> Result<Unfreeze, IdError> {
    let user = user.as_deref().map(UserId::new).transpose()?;
    Ok(Unfreeze {
        scope: FreezeScope::of_route(TenantId::new(tenant)?, user, RouteName::new(route)?),
        actor: ActorName::new(OPERATOR)?,
        reason: REASON.to_owned(),
        labels: Default::default(),
    })
}
