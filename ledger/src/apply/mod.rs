//! The table of all commands of the ledger, and checks that several commands share. Each command is implemented in its
//! own file in this folder. A command is refused until the rules version that it `needs` is active.
//!
//! A command's type may be declared in its file. A `pub use` here makes it public in [`crate::command`].

use crate::adjust::Adjust;
use crate::answer::{Answer, Refusal, State};
use crate::apply::shortcuts::Shortcuts;
use crate::book::{Book, BookReservation, IdRow, MissingEpochBounds};
use crate::command::{
    AdvanceWebhook, Correct, Freeze, PublishPlan, Release, RemoveCredential, Renew, Report, ReportUnknown,
    Reserve, ResolveUnknown, RollBack, SetCredential, SetKey, SetTenant, SetWebhook, Settle, Start, Unfreeze,
    UnreadablePlan,
};
use crate::credential::{SetChildKey, SetKeyExpiry};
use crate::dispute::ResolveDispute;
use crate::event::Act;
use crate::exact::Exact;
use crate::ids::{ActorName, OperationId, ReservationId};
use crate::labels::{SentLabels, SetAmount, SetTenantLabels};
use crate::limits::{ID_AHEAD_MS, LABEL_BYTES_PER_COST};
use crate::member::RetireMember;
use crate::registry::WriteEntry;
use crate::rules::{
    ACT_EVENTS, CEILING_REFUSALS, DISPUTES, KEY_OPTIONS, LABELS_NEED, MEMBER_CHANGES, Need, RECORD_NEED,
    REFUNDS, REGISTRY, SENDERS, SUBJECT_AMOUNTS, TRAFFIC_REPORTS, USAGE_REPORTS, need_of_adjustment,
    need_of_freeze, need_of_holder, need_of_rate_tokens, need_of_record, need_of_shards, need_of_webhook,
    needs_version,
};
use crate::shard::{CloseShard, IssueShard, RegisterGateway, SetShardKey, ShardCloser, ShardHolder};
use crate::traffic::ReportTraffic;
use crate::usage::AddRuns;
use crate::usage::reversal::Reverse;

mod add_runs;
mod adjust;
mod advance_webhook;
mod close_shard;
mod correct;
mod freeze;
mod issue_shard;
mod lower_hold;
mod older_freezes;
mod publish_plan;
mod raise_rules;
mod record_act;
mod register_gateway;
mod release;
mod renew;
mod report;
mod report_traffic;
mod report_unknown;
pub(crate) mod request_checks;
mod reserve;
mod resolve_dispute;
mod resolve_unknown;
mod retire_member;
mod reverse;
mod roll_back;
mod set_amount;
mod set_child_key;
mod set_credential;
mod set_shard_key;
mod set_tenant;
mod set_tenant_labels;
mod set_webhook;
mod settle;
mod shadow;
pub(crate) mod shortcuts;
mod start;
mod table;
mod tick;
mod trim;
mod unfreeze;
mod write_entry;

pub use lower_hold::LowerHold;
pub use older_freezes::PERSON_REASON;

// `table.rs` explains the entries. Who may send a command is in `proto/src/access.rs`.
table::commands! {
    |book, it, shortcuts|
    /// Hold amounts on every limit that applies, or on none.
    Reserve(Reserve) {
        apply: book.apply_reserve(it, shortcuts), needs: None, actor: None, reservation: it.id, cost: 2,
    }
    /// RESERVED → STARTED, binding an operation id.
    Start(Start) {
        apply: book.apply_start(it, shortcuts), needs: None, actor: None, reservation: it.id, cost: 0,
    }
    /// End a started reservation with its actual amounts.
    Settle(Settle) {
        apply: book.apply_settle(it),
        needs: it.rate_tokens.and_then(|_| need_of_rate_tokens()),
        actor: None,
        reservation: it.id,
    }
    /// End a reservation that was not started, or leave a tombstone for an id that the book does not know.
    Release(Release) { apply: book.apply_release(it), needs: None, actor: None, reservation: it.id }
    /// Replace the usage of an estimated settlement by that of the operation's receipt, once.
    Correct(Correct) { apply: book.apply_correct(it), needs: None, actor: None, reservation: it.id }
    /// Extend the hold TTL or the usage deadline.
    Renew(Renew) { apply: book.apply_renew(it), needs: None, actor: None, reservation: it.id }
    /// Lower what a started reservation holds, without ending it.
    LowerHold(LowerHold) {
        apply: book.apply_lower_hold(it),
        needs: it.need(),
        actor: None,
        reservation: it.id,
    }
    /// The gateway no longer knows the state of the operation: STARTED → USAGE_UNKNOWN.
    ReportUnknown(ReportUnknown) {
        apply: book.apply_report_unknown(it), needs: None, actor: None, reservation: it.id,
    }
    /// An operator says what an operation with unknown usage used: USAGE_UNKNOWN ends.
    ResolveUnknown(ResolveUnknown) {
        apply: book.apply_resolve_unknown(it), needs: None, actor: Some(&mut it.actor), reservation: it.id,
    }
    /// Book usage that happened without a hold, whatever is left.
    Report(Box<Report>) {
        apply: book.apply_report(it),
        needs: needs_version(USAGE_REPORTS, "a report of usage"),
        actor: None,
        reservation: it.id,
        cost: 3,
    }
    /// An operator confirms or voids disputed usage.
    ResolveDispute(ResolveDispute) {
        apply: book.apply_resolve_dispute(it),
        needs: needs_version(DISPUTES, "disputed usage"),
        actor: Some(&mut it.actor),
    }
    /// Publish a plan.
    PublishPlan(PublishPlan) {
        apply: book.apply_publish_plan(it), needs: it.plan.needs.0.clone(), actor: Some(&mut it.actor),
    }
    /// A publish in the log whose document is not a valid plan under the active rules. Never proposed.
    UnreadablePlan(UnreadablePlan) {
        apply: Err::<Answer, _>(invalid("document", &it.problem)), needs: None, actor: Some(&mut it.actor),
    }
    /// Publish the plan of an earlier generation again.
    RollBack(RollBack) { apply: book.apply_roll_back(it), needs: None, actor: Some(&mut it.actor) }
    /// Set or remove a tenant's record.
    SetTenant(SetTenant) {
        apply: book.apply_set_tenant(it), needs: need_of_record(it.record.as_deref()), actor: Some(&mut it.actor),
    }
    /// Set or remove labels of a tenant.
    SetTenantLabels(Box<SetTenantLabels>) {
        apply: book.apply_set_tenant_labels(it), needs: Some(LABELS_NEED.clone()), actor: Some(&mut it.actor),
    }
    /// Set or remove the amount of a limit for one subject.
    SetAmount(SetAmount) {
        apply: book.apply_set_amount(it),
        needs: needs_version(SUBJECT_AMOUNTS, "an amount for one subject"),
        actor: Some(&mut it.actor),
    }
    /// An operator stops admissions for a subject, on one route or on all.
    Freeze(Freeze) {
        apply: book.apply_freeze(it),
        needs: need_of_freeze(it.scope.kind),
        actor: Some(&mut it.actor),
    }
    /// Lift a freeze.
    Unfreeze(Unfreeze) {
        apply: Ok(book.apply_unfreeze(it)),
        needs: need_of_freeze(it.scope.kind),
        actor: Some(&mut it.actor),
    }
    /// Book an operator's adjustment.
    Adjust(Box<Adjust>) {
        apply: book.apply_adjust(it), needs: need_of_adjustment(it.what), actor: Some(&mut it.actor),
    }
    /// Take back a booking, whole or in part.
    Reverse(Box<Reverse>) {
        apply: book.apply_reverse(it), needs: needs_version(REFUNDS, "a reversal"), actor: Some(&mut it.actor), cost: 3,
    }
    /// Set or remove the webhook of a tenant.
    SetWebhook(SetWebhook) {
        apply: book.apply_set_webhook(it),
        needs: need_of_webhook(&it.tenant, it.webhook.as_ref()),
        actor: Some(&mut it.actor),
    }
    /// Store up to which event a webhook was served. The leader proposes it.
    AdvanceWebhook(AdvanceWebhook) {
        apply: Ok(book.apply_advance_webhook(it)), needs: need_of_webhook(&it.tenant, None), actor: None,
    }
    /// Set a credential, or give it another secret.
    SetCredential(SetCredential) {
        apply: book.apply_set_credential(it),
        needs: need_of_holder(&it.credential.holder),
        actor: Some(&mut it.actor),
    }
    /// As [`Command::SetCredential`], for a tenant's key with its options and its own amounts.
    SetKey(Box<SetKey>) {
        apply: book.apply_set_key(it),
        needs: if it.options.makes_keys.is_some() {
            needs_version(crate::rules::CHILD_KEYS, "a key that makes keys")
        } else {
            needs_version(KEY_OPTIONS, "a key with options or amounts")
        },
        actor: Some(&mut it.set.actor),
    }
    /// Remove a credential. Its secret no longer works.
    RemoveCredential(RemoveCredential) {
        apply: Ok(book.apply_remove_credential(it)), needs: None, actor: Some(&mut it.actor),
    }
    /// A gateway has started and may take shards.
    RegisterGateway(RegisterGateway) {
        apply: book.apply_register_gateway(it), needs: need_of_shards(), actor: None,
    }
    /// Issue an emergency shard, or extend it and fill it up.
    IssueShard(Box<IssueShard>) {
        apply: book.apply_issue_shard(it),
        needs: need_of_shards(),
        actor: if let ShardHolder::Limiter { actor, .. } = &mut it.holder { Some(actor) } else { None },
    }
    /// Say what was used of a shard.
    CloseShard(Box<CloseShard>) {
        apply: book.apply_close_shard(it),
        needs: need_of_shards(),
        actor: if let ShardCloser::Operator { actor, .. } = &mut it.by { Some(actor) } else { None },
    }
    /// Add or remove a key that shards are signed with.
    SetShardKey(SetShardKey) {
        apply: book.apply_set_shard_key(it), needs: need_of_shards(), actor: Some(&mut it.actor),
    }
    /// Add what a gateway has counted to the sums of the hour.
    ReportTraffic(ReportTraffic) {
        apply: Ok(book.apply_report_traffic(it)),
        needs: if it.named.is_empty() {
            needs_version(TRAFFIC_REPORTS, "a traffic report")
        } else if it.named.iter().any(|refusals| refusals.reason.is_none() && refusals.limit.is_some()) {
            needs_version(CEILING_REFUSALS, "a report of refusals at a ceiling")
        } else {
            Some(RECORD_NEED.clone())
        },
        actor: None,
    }
    /// Add rows to the usage record for requests that ran without the ledger.
    AddRuns(AddRuns) {
        apply: Ok(book.apply_add_runs(it)),
        needs: it.runs.iter().find_map(|run| run.request.other_names.need()).or_else(|| Some(RECORD_NEED.clone())),
        actor: None,
        cost: it.runs.len(),
    }
    /// Remember the id and the disk of a member that is being removed, so that neither is used again.
    RetireMember(RetireMember) {
        apply: book.apply_retire_member(it),
        needs: needs_version(MEMBER_CHANGES, "the removal of a member"),
        actor: None,
    }
    /// Write an event about an action on the cluster itself, such as a backup. The leader proposes it.
    RecordAct(Box<Act>) {
        apply: book.apply_record_act(it),
        needs: needs_version(ACT_EVENTS, "the event of an act"),
        actor: Some(&mut it.actor),
    }
    /// Set or remove an entry of the registry, if it has the expected version.
    WriteEntry(Box<WriteEntry>) {
        apply: book.apply_write_entry(it),
        needs: needs_version(REGISTRY, "the registry"),
        actor: it.event.as_mut().map(|event| &mut event.actor),
        cost: 3,
    }
    /// Change when a credential expires. Its secret stays, and a removed one stays removed.
    SetKeyExpiry(SetKeyExpiry) {
        apply: book.apply_set_key_expiry(it),
        needs: needs_version(crate::rules::KEY_EXPIRIES, "a change of a key's expiry"),
        actor: Some(&mut it.actor),
    }
    /// A parent key makes a child key, or replaces the child's secret, expiry and amounts.
    SetChildKey(Box<SetChildKey>) {
        apply: book.apply_set_child_key(it),
        needs: needs_version(crate::rules::CHILD_KEYS, "a child key"),
        actor: None,
    }
}

/// What a command did. Its receipt is built only if somebody reads the answer.
pub(crate) enum CommandOutcome {
    /// The command changed or found the reservation at this row index.
    Reservation(u32),
    /// Nobody reads the answers of this entry.
    Unread,
    /// Anything else.
    Answer(Answer),
}

impl From<Answer> for CommandOutcome {
    fn from(answer: Answer) -> CommandOutcome {
        CommandOutcome::Answer(answer)
    }
}

impl Book {
    pub(crate) fn apply_command(&mut self, command: &Command, shortcuts: &mut Shortcuts) -> CommandOutcome {
        if let Some(refusal) = self.check_rules(command) {
            return Answer::Refused(refusal).into();
        }
        // Earlier rules ignore the sender and the labels of a credential.
        if self.header.rules_version < SENDERS
            && (command.sender().is_some() || !command.request_labels().is_empty())
        {
            return self
                .apply_command(&command.clone().sent_by(None).with_labels(SentLabels::NONE), shortcuts);
        }
        if command.caller().is_some() && self.changes_gateway_reservation(command) {
            return Answer::Refused(Refusal::RunByGateway).into();
        }
        self.dispatch(command, shortcuts).unwrap_or_else(|refusal| Answer::Refused(refusal).into())
    }

    /// Whether a command would change a reservation whose request a gateway runs itself. No caller may do that.
    fn changes_gateway_reservation(&self, command: &Command) -> bool {
        let found = command.reservation().and_then(|id| self.find_by_id(id));
        matches!(found, Some(IdRow::Reservation(row_index)) if self.reservations.get(row_index).is_run_by_gateway())
    }

    /// The answer to a command, with the receipt of its reservation.
    pub(crate) fn build_answer(&self, applied: CommandOutcome) -> Answer {
        match applied {
            CommandOutcome::Reservation(row_index) => Answer::Reservation(self.build_receipt(row_index)),
            CommandOutcome::Answer(answer) => answer,
            CommandOutcome::Unread => unreachable!("an entry with answers is not quiet"),
        }
    }

    /// The refusal of a command that needs a later rules version than the active one.
    pub fn check_rules(&self, command: &Command) -> Option<Refusal> {
        let in_force = self.header.rules_version;
        let need = command.need_beyond(in_force)?;
        Some(Refusal::NeedsRules { need, in_force })
    }

    /// The reservation that a command names, with its row index.
    #[inline(always)]
    fn require_reservation(&self, id: ReservationId) -> Result<(u32, BookReservation), Refusal> {
        match self.find_by_id(id) {
            Some(IdRow::Reservation(row_index)) => Ok((row_index, self.reservations.get(row_index))),
            Some(IdRow::Tombstone(_)) => Err(Refusal::WrongState { state: State::Released }),
            None => Err(Refusal::NotFound),
        }
    }

    /// A reservation's state now.
    pub(crate) fn current_state(&self, row: &BookReservation) -> State {
        row.state_at(self.header.clock_ms)
    }

    /// Refuses a command if the reservation is not bound to the operation that the command names.
    fn check_operation(&self, row: &BookReservation, named: &OperationId) -> Result<(), Refusal> {
        let state = self.current_state(row);
        match &row.operation {
            None => Err(Refusal::WrongState { state }),
            Some(bound) if bound != named => Err(Refusal::Conflict { state }),
            Some(_) => Ok(()),
        }
    }

    /// Checks that an unknown id may be used for a new reservation. The timestamp in the id must not be too far ahead.
    /// It must not be too old either, because the book may have forgotten a reservation with such an id.
    fn check_id_is_fresh(&self, id: ReservationId) -> Result<(), Refusal> {
        self.check_id_is_fresh_at(id, self.header.clock_ms)
    }

    /// Like `check_id_is_fresh`, at a given time. That time must not be before book time.
    pub(crate) fn check_id_is_fresh_at(&self, id: ReservationId, now_ms: u64) -> Result<(), Refusal> {
        self.check_id_time_is_fresh(id.time_ms(), now_ms)
    }

    /// Like `check_id_is_fresh_at`, for the time in an id of any kind.
    fn check_id_time_is_fresh(&self, time_ms: u64, now_ms: u64) -> Result<(), Refusal> {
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

impl From<MissingEpochBounds> for Refusal {
    fn from(_: MissingEpochBounds) -> Self {
        Refusal::Overloaded { ceiling: "epoch_bounds" }
    }
}

/// A refusal of a field's content.
pub(crate) fn invalid(field: &'static str, problem: impl Into<String>) -> Refusal {
    Refusal::Invalid { field, problem: problem.into() }
}
