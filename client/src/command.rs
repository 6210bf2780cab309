//! The commands that this crate sends, or names in an unknown outcome.

use holdfast_proto::fast::CommandRef;
use holdfast_proto::ledger::command::{
    AdvanceWebhook, Correct, Freeze, PublishPlan, Release, RemoveCredential, Renew, ReportUnknown, Reserve,
    ResolveUnknown, RollBack, SetCredential, SetTenant, SetWebhook, Settle, Start, Unfreeze, UnreadablePlan,
};
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::ledger::{Adjust, Command as LedgerCommand, ReservationId};

/// A command of the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Reserve amounts on every limit that applies, or on none.
    Reserve(Reserve),
    /// Start a reservation and bind an operation id to it: RESERVED → STARTED.
    Start(Start),
    /// End a started reservation with its actual amounts.
    Settle(Settle),
    /// End a reservation that was not started, or leave a tombstone for an unknown id.
    Release(Release),
    /// Correct the usage of an estimated settlement, once, by the operation's receipt.
    Correct(Correct),
    /// Extend the hold TTL or the usage deadline.
    Renew(Renew),
    /// Report that the usage of the operation is not known: STARTED → USAGE_UNKNOWN.
    ReportUnknown(ReportUnknown),
    /// End a reservation in state USAGE_UNKNOWN with the usage that an operator gives.
    ResolveUnknown(ResolveUnknown),
    /// Publish a plan.
    PublishPlan(PublishPlan),
    /// Publish a plan that no member could read. Never sent.
    UnreadablePlan(UnreadablePlan),
    /// Publish the content of an earlier generation again.
    RollBack(RollBack),
    /// Set or remove a tenant's record.
    SetTenant(SetTenant),
    /// Stop admissions for a subject and route.
    Freeze(Freeze),
    /// Lift a freeze.
    Unfreeze(Unfreeze),
    /// Book an operator's adjustment.
    Adjust(Box<Adjust>),
    /// Set or remove the webhook of a tenant.
    SetWebhook(SetWebhook),
    /// Note that a webhook was served up to an event. Never sent.
    AdvanceWebhook(AdvanceWebhook),
    /// Set a credential, or give it another secret.
    SetCredential(SetCredential),
    /// Remove a credential. Its secret no longer works.
    RemoveCredential(RemoveCredential),
    /// Do timer work that is due. Never sent.
    Tick,
    /// Raise the rules version. Never sent.
    RaiseRules {
        /// The version to raise to.
        rules_version: u32,
    },
}

impl Command {
    /// The id of the reservation that the command is about; `None` for plans, records and other commands without one.
    pub fn reservation(&self) -> Option<ReservationId> {
        match self {
            Command::Reserve(reserve) => Some(reserve.id),
            Command::Start(start) => Some(start.id),
            Command::Settle(settle) => Some(settle.id),
            Command::Release(release) => Some(release.id),
            Command::Correct(correct) => Some(correct.id),
            Command::Renew(renew) => Some(renew.id),
            Command::ReportUnknown(report) => Some(report.id),
            Command::ResolveUnknown(resolve) => Some(resolve.id),
            _ => None,
        }
    }

    /// The command as the streams carry it; `None` for commands that are sent one by one or never.
    pub(crate) fn by_ref(&self) -> Option<CommandRef<'_>> {
        Some(match self {
            Command::Reserve(command) => CommandRef::Reserve(command),
            Command::Start(command) => CommandRef::Start(command),
            Command::Settle(command) => CommandRef::Settle(command),
            Command::Correct(command) => CommandRef::Correct(command),
            Command::Renew(command) => CommandRef::Renew(command),
            Command::Release(command) => CommandRef::Release(command),
            Command::ReportUnknown(command) => CommandRef::ReportUnknown(command),
            _ => return None,
        })
    }

    /// The operation that the command names.
    pub(crate) fn operation(&self) -> Option<&OperationId> {
        match self {
            Command::Start(command) => Some(&command.operation),
            Command::Settle(command) => Some(&command.operation),
            Command::Correct(command) => Some(&command.operation),
            Command::ReportUnknown(command) => Some(&command.operation),
            _ => None,
        }
    }
}

impl From<Command> for LedgerCommand {
    fn from(command: Command) -> Self {
        match command {
            Command::Reserve(command) => LedgerCommand::Reserve(command),
            Command::Start(command) => LedgerCommand::Start(command),
            Command::Settle(command) => LedgerCommand::Settle(command),
            Command::Release(command) => LedgerCommand::Release(command),
            Command::Correct(command) => LedgerCommand::Correct(command),
            Command::Renew(command) => LedgerCommand::Renew(command),
            Command::ReportUnknown(command) => LedgerCommand::ReportUnknown(command),
            Command::ResolveUnknown(command) => LedgerCommand::ResolveUnknown(command),
            Command::PublishPlan(command) => LedgerCommand::PublishPlan(command),
            Command::UnreadablePlan(command) => LedgerCommand::UnreadablePlan(command),
            Command::RollBack(command) => LedgerCommand::RollBack(command),
            Command::SetTenant(command) => LedgerCommand::SetTenant(command),
            Command::Freeze(command) => LedgerCommand::Freeze(command),
            Command::Unfreeze(command) => LedgerCommand::Unfreeze(command),
            Command::Adjust(command) => LedgerCommand::Adjust(command),
            Command::SetWebhook(command) => LedgerCommand::SetWebhook(command),
            Command::AdvanceWebhook(command) => LedgerCommand::AdvanceWebhook(command),
            Command::SetCredential(command) => LedgerCommand::SetCredential(command),
            Command::RemoveCredential(command) => LedgerCommand::RemoveCredential(command),
            Command::Tick => LedgerCommand::Tick,
            Command::RaiseRules { rules_version } => LedgerCommand::RaiseRules { rules_version, actor: None },
        }
    }
}
