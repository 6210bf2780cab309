//! The commands, one file each.

use crate::answer::{Answer, Refusal, State};
use crate::book::{Book, BookReservation, Found, Uncovered};
use crate::command::Command;
use crate::ids::{OperationId, ReservationId};
use crate::labels::{Labels, SentLabels};
use crate::limits::ID_AHEAD_MS;
use crate::usage::Details;

mod add_runs;
mod adjust;
mod advance_webhook;
mod close_shard;
mod correct;
mod freeze;
mod issue_shard;
mod publish_plan;
mod raise_rules;
mod record_act;
mod register_gateway;
mod release;
mod renew;
mod report;
mod report_traffic;
mod report_unknown;
pub(crate) mod reserve;
mod resolve_dispute;
mod resolve_unknown;
mod retire_member;
mod roll_back;
mod sent;
mod set_amount;
mod set_credential;
mod set_shard_key;
mod set_tenant;
mod set_tenant_labels;
mod set_webhook;
mod settle;
mod shadow;
mod start;
mod tick;
mod trim;
mod unfreeze;

/// What a command did. Its receipt is built only if somebody reads the answer.
pub(crate) enum Applied {
    /// The command changed or found the reservation in this slot.
    Reservation(u32),
    /// Nobody reads the answers of this entry.
    Unread,
    /// Anything else.
    Answer(Answer),
}

impl From<Answer> for Applied {
    fn from(answer: Answer) -> Applied {
        Applied::Answer(answer)
    }
}

impl Book {
    pub(crate) fn apply_command(&mut self, command: &Command) -> Applied {
        if let Some(refusal) = self.check_rules(command) {
            return Answer::Refused(refusal).into();
        }
        self.dispatch(command).unwrap_or_else(|refusal| Answer::Refused(refusal).into())
    }

    fn dispatch(&mut self, command: &Command) -> Result<Applied, Refusal> {
        let answer = match command {
            Command::Reserve(reserve) => return self.apply_reserve(reserve, SentLabels::none(), false),
            Command::Report(report) => return self.apply_report(report, SentLabels::none(), false),
            Command::Sent { by, labels, details, command } => {
                self.derived.details = details.clone();
                let applied = self.apply_sent(by.as_ref(), labels, command);
                self.derived.details = Details::NONE;
                return applied;
            }
            Command::Start(start) => return self.apply_start(start),
            Command::Settle(settle) => return self.apply_settle(settle),
            Command::Correct(correct) => return self.apply_correct(correct),
            Command::Release(release) => return self.apply_release(release, None),
            Command::Renew(renew) => return self.apply_renew(renew),
            Command::ReportUnknown(report) => return self.apply_report_unknown(report),
            Command::ResolveUnknown(resolve) => return self.apply_resolve_unknown(resolve),
            Command::PublishPlan(publish) => self.apply_publish_plan(publish),
            Command::UnreadablePlan(unreadable) => Err(invalid("document", unreadable.problem.clone())),
            Command::RollBack(roll_back) => self.apply_roll_back(roll_back),
            Command::SetTenant(set) => self.apply_set_tenant(set),
            Command::Freeze(freeze) => self.apply_freeze(freeze, Labels::NONE),
            Command::Unfreeze(unfreeze) => Ok(self.apply_unfreeze(unfreeze, Labels::NONE)),
            Command::Adjust(adjust) => self.apply_adjust(adjust, Labels::none()),
            Command::SetWebhook(set) => self.apply_set_webhook(set),
            Command::AdvanceWebhook(advance) => Ok(self.apply_advance_webhook(advance)),
            Command::SetCredential(set) => self.apply_set_credential(set),
            Command::SetKey(set) => self.apply_set_key(set),
            Command::SetAmount(set) => self.apply_set_amount(set),
            Command::SetTenantLabels(set) => self.apply_set_tenant_labels(set),
            Command::ResolveDispute(resolve) => self.apply_resolve_dispute(resolve),
            Command::RemoveCredential(remove) => Ok(self.apply_remove_credential(remove)),
            Command::RegisterGateway(register) => self.apply_register_gateway(register),
            Command::IssueShard(issue) => self.apply_issue_shard(issue),
            Command::CloseShard(close) => self.apply_close_shard(close),
            Command::SetShardKey(set) => self.apply_set_shard_key(set),
            Command::ReportTraffic(report) => Ok(self.apply_report_traffic(report)),
            Command::AddRuns(add) => Ok(self.apply_add_runs(add)),
            Command::RetireMember(retire) => self.apply_retire_member(retire),
            Command::RecordAct(act) => self.apply_record_act(act),
            Command::Tick => Ok(self.apply_tick()),
            Command::RaiseRules { rules_version, actor } => {
                Ok(self.apply_raise_rules(*rules_version, actor.as_ref()))
            }
        };
        answer.map(Applied::from)
    }

    /// The result of a command that has `row` at hand. Saves unpacking the row again for its receipt.
    pub(crate) fn with_receipt(&self, row: &BookReservation) -> Applied {
        match self.derived.is_quiet {
            true => Applied::Unread,
            false => Answer::Reservation(row.receipt(self.header.clock_ms).into()).into(),
        }
    }

    /// The answer to a command, with the receipt of its reservation.
    pub(crate) fn answer(&self, applied: Applied) -> Answer {
        match applied {
            Applied::Reservation(slot) => Answer::Reservation(self.receipt_of(slot)),
            Applied::Answer(answer) => answer,
            Applied::Unread => unreachable!("an entry with answers is not quiet"),
        }
    }

    /// The refusal of a command that needs a later rules version than the one in force.
    pub fn check_rules(&self, command: &Command) -> Option<Refusal> {
        let in_force = self.header.rules_version;
        let need = command.need_beyond(in_force)?;
        Some(Refusal::NeedsRules { need, in_force })
    }

    /// The reservation that a command names, with its slot.
    #[inline(always)]
    fn known(&self, id: ReservationId) -> Result<(u32, BookReservation), Refusal> {
        match self.find(id) {
            Some(Found::Reservation(slot)) => Ok((slot, self.reservations.get(slot))),
            Some(Found::Tombstone(_)) => Err(Refusal::WrongState { state: State::Released }),
            None => Err(Refusal::NotFound),
        }
    }

    /// A reservation's state now.
    fn state(&self, row: &BookReservation) -> State {
        row.state_at(self.header.clock_ms)
    }

    /// Refuses a command if the reservation is not bound to the operation that the command names.
    fn check_operation(&self, row: &BookReservation, named: &OperationId) -> Result<(), Refusal> {
        let state = self.state(row);
        match &row.operation {
            None => Err(Refusal::WrongState { state }),
            Some(bound) if bound != named => Err(Refusal::Conflict { state }),
            Some(_) => Ok(()),
        }
    }

    /// Checks that an id unknown to the book may be that of a new reservation.
    fn check_fresh(&self, id: ReservationId) -> Result<(), Refusal> {
        self.check_fresh_at(id, self.header.clock_ms)
    }

    /// Like `check_fresh`, at a given time. It must not be before book time.
    pub(crate) fn check_fresh_at(&self, id: ReservationId, now_ms: u64) -> Result<(), Refusal> {
        self.check_fresh_time(id.time_ms(), now_ms)
    }

    /// Like `check_fresh_at`, for the time in an id of any kind.
    fn check_fresh_time(&self, time_ms: u64, now_ms: u64) -> Result<(), Refusal> {
        let floor_ms = self.header.id_floor_ms.max(now_ms.saturating_sub(self.id_window_ms()));
        if time_ms < floor_ms {
            return Err(Refusal::IdTooOld { floor_ms });
        }
        let latest_ms = now_ms.saturating_add(ID_AHEAD_MS);
        if time_ms > latest_ms {
            return Err(Refusal::IdInFuture { latest_ms });
        }
        Ok(())
    }
}

impl From<Uncovered> for Refusal {
    fn from(_: Uncovered) -> Self {
        Refusal::Overloaded { ceiling: "epoch_bounds" }
    }
}

/// A refusal of a field's content.
pub(crate) fn invalid(field: &'static str, problem: impl Into<String>) -> Refusal {
    Refusal::Invalid { field, problem: problem.into() }
}
