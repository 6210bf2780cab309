//! Checks whether a caller may send a command, and writes the caller's name into the command.
//!
//! The name in events and receipts is that of the credential or certificate. The name that the call gives itself is only logged.
//!
//! A caller that belongs to one tenant cannot see other tenants' reservations. A command for such a reservation gets an unused id
//! and is processed normally. So the answer has the same code, text and timing as for an unknown id.

use holdfast_ledger::answer::{Answer, Refusal, State};
use holdfast_ledger::credential::Holder;
use holdfast_ledger::ids::{ActorName, CredentialId};
use holdfast_ledger::shard::ShardCloser;
use holdfast_ledger::{Adjustment, Book, Command, ReservationId, SentLabels};
use holdfast_oidc::ACTOR_PREFIX;
use holdfast_proto::access::Role;
use holdfast_proto::people::PERSON_FROZEN;
use holdfast_proto::{ErrorReason, Failure, FieldError, usage, v1};
use openraft_rt::watch::WatchReceiver;
use prost::Message;

use super::Caller;
use super::people::PersonCheck;
use super::reach::Scope;
use crate::api::Context;

/// No reservation has this id: its time is 1970.
const UNUSED_ID: ReservationId = ReservationId(0);

/// The actor names for charges that come from usage reports to gateways. Two gateways may get the same report. The ledger books
/// it once only if both commands are equal, so they keep these names.
pub(in crate::api) const REPORTS: [&str; 2] = ["envoy", "usage-report"];

/// The original id of a release that was redirected to another id.
#[derive(Clone, Copy, Debug)]
pub(in crate::api) struct OriginalId(ReservationId);

impl Caller {
    /// Refuses the command if the caller may not send it. Otherwise puts the caller's name and labels into it. If this
    /// replaces the id of a release, returns the original id, which the answer must show.
    pub(in crate::api) fn check(
        &self,
        command: &mut Command,
        cx: &Context,
    ) -> Result<Option<OriginalId>, Failure> {
        self.check_rights(command, cx)?;
        check_name(command, cx)?;
        self.set_actor(command);
        let original_id = self.hide_foreign_reservation(command, cx)?;
        self.add_own_labels(command, cx)?;
        self.drop_gateway_name(command);
        Ok(original_id)
    }

    /// Refuses a command that the role, the kind of key or a freeze of the caller forbids.
    fn check_rights(&self, command: &Command, cx: &Context) -> Result<(), Failure> {
        match command {
            Command::SetChildKey(_) if self.is_parent => return Ok(()),
            Command::RemoveCredential(remove) if self.is_parent => {
                return cx.replica().read(|book| self.check_child_removal(book, remove));
            }
            _ => {}
        }
        if let (Scope::Person(person, _), Some(tokens)) = (&self.scope, &cx.access.tokens) {
            let settings = tokens.settings();
            let now_ms = cx.now_ms();
            cx.replica().read(|book| {
                PersonCheck { person, permissions: self.permissions(book), book, settings, now_ms }
                    .check(command)
            })?;
        } else if !self.role.includes(self.required_role(command, cx)) {
            let Caller { name, role, .. } = self;
            let message = format!("{name} has the role {role}, which cannot do this");
            return Err(Failure::new(ErrorReason::Denied, message));
        }
        if self.forward_only {
            let message = format!(
                "{} is a key for forwarded requests only; it can neither reserve nor report",
                self.name
            );
            return Err(Failure::new(ErrorReason::Denied, message));
        }
        if self.is_frozen && matches!(command, Command::Reserve(_) | Command::Start(_) | Command::Report(_)) {
            return Err(Failure::new(ErrorReason::Denied, PERSON_FROZEN));
        }
        Ok(())
    }

    /// Replaces the actor that the command claims with the caller's name.
    fn set_actor(&self, command: &mut Command) {
        let is_report = |actor: &ActorName| self.role == Role::Gateway && REPORTS.contains(&actor.as_str());
        if let Some(actor) = command.actor_mut()
            && *actor != self.name
            && !is_report(actor)
        {
            let claimed_actor = std::mem::replace(actor, self.name.clone());
            if !self.is_parent {
                tracing::info!(who = %self.name, said = %claimed_actor, "an operator's command");
            }
        }
    }

    /// The caller's name, if it has the role of an operator.
    pub(in crate::api) fn operator_name(&self) -> Option<ActorName> {
        self.role.includes(Role::Operator).then(|| self.name.clone())
    }

    /// A tenant cannot put a gateway's name into the usage record.
    fn drop_gateway_name(&self, command: &mut Command) {
        let sent_details =
            self.tenant().and_then(|_| v1::UsageDetails::decode(command.details().as_bytes()).ok());
        if let Some(sent_details) = sent_details.filter(|sent_details| !sent_details.gateway.is_empty()) {
            let details = usage::details(v1::UsageDetails { gateway: String::new(), ..sent_details });
            command.set_details(details);
        }
    }

    /// Adds the labels of the caller's credential to a tenant's reserve or report. Refuses a command that has such
    /// labels already.
    fn add_own_labels(&self, command: &mut Command, cx: &Context) -> Result<(), Failure> {
        if self.tenant().is_none() || !matches!(command, Command::Reserve(_) | Command::Report(_)) {
            return Ok(());
        }
        if !command.request_labels().of_credential.is_empty() {
            let problem = "only gateways and operators can state them; the node knows those of a tenant's key by itself";
            return Err(FieldError::new("credential_labels", problem).into());
        }
        let of_credential = cx.replica().read(|book| self.own_labels(book));
        if !of_credential.is_empty() {
            let labels = SentLabels { named: command.labels().clone(), of_credential };
            command.set_labels(labels);
        }
        Ok(())
    }

    /// The role that a command requires, for calls that accept several kinds of commands.
    fn required_role(&self, command: &Command, cx: &Context) -> Role {
        let is_admin_credential = |id: &CredentialId| {
            let has_admin_holder =
                |book: &Book| book.credential(id).is_some_and(|row| row.credential.holder == Holder::Admin);
            cx.replica().read(has_admin_holder)
        };
        match command {
            Command::SetKey(key) if is_admin_credential(&key.set.id) => Role::Admin,
            // Otherwise an operator could become an admin.
            Command::SetCredential(set)
                if set.credential.holder == Holder::Admin || is_admin_credential(&set.id) =>
            {
                Role::Admin
            }
            Command::RemoveCredential(remove) if is_admin_credential(&remove.id) => Role::Admin,
            Command::SetKeyExpiry(set) if is_admin_credential(&set.id) => Role::Admin,
            Command::Adjust(adjust) if !matches!(adjust.what, Adjustment::Charge(_)) => Role::Operator,
            Command::CloseShard(close) if matches!(close.by, ShardCloser::Operator { .. }) => Role::Operator,
            _ => self.role,
        }
    }

    /// If the command names a reservation that the caller may not see, replaces the id or refuses the command.
    fn hide_foreign_reservation(
        &self,
        command: &mut Command,
        cx: &Context,
    ) -> Result<Option<OriginalId>, Failure> {
        if self.tenant().is_none() {
            return Ok(None);
        }

        // A new request must be for a subject that the caller may use.
        let request = match command {
            Command::Reserve(reserve) => Some(&reserve.request),
            Command::Report(report) => Some(&report.request),
            _ => None,
        };
        if let Some(request) = request {
            cx.replica()
                .read(|book| self.permissions(book).check_subject(&request.tenant, request.user.as_ref()))?;
        }

        // `is_visible` is `None` if the book has no reservation with this id.
        let Some(id) = command.reservation() else { return Ok(None) };
        let (revision, is_visible) = cx.replica().read(|book| {
            let receipt = book.reservation(id, 0);
            (
                book.revision(),
                receipt.map(|receipt| {
                    self.permissions(book)
                        .sees(&receipt.hold.subject.tenant, receipt.hold.subject.user.as_ref())
                }),
            )
        });
        let Some(is_visible) = is_visible else {
            // A new leader may lack reservations that the previous leader has made.
            let view = *cx.node.watch_leader().borrow_watched();
            if view.is_some_and(|view| view.is_me && cx.replica().term() < view.term) {
                return Err(Failure::not_leader(None));
            }
            return Ok(None);
        };
        if is_visible {
            return Ok(None);
        }
        redirect_or_refuse(command, id, revision)
    }
}

impl OriginalId {
    /// The answer with the id that the caller has named.
    pub(in crate::api) fn restore(self, answer: Answer) -> Answer {
        match answer {
            Answer::Tombstone { .. } => Answer::Tombstone { id: self.0 },
            other => other,
        }
    }
}

/// Refuses a new credential whose name in events would be that of a person.
fn check_name(command: &Command, cx: &Context) -> Result<(), FieldError> {
    let id = match command {
        Command::SetCredential(set) => &set.id,
        Command::SetKey(key) => &key.set.id,
        _ => return Ok(()),
    };
    let has_person_prefix = cx.access.tokens.is_some() && id.as_str().starts_with(ACTOR_PREFIX);
    if has_person_prefix && cx.replica().read(|book| book.credential(id).is_none()) {
        return Err(FieldError::new(
            "id",
            format!("begins with {ACTOR_PREFIX}, as the names of people do; choose another name"),
        ));
    }
    Ok(())
}

/// Gives another id to a command for the reservation `id`, which the caller may not see, or refuses the command.
fn redirect_or_refuse(
    command: &mut Command,
    id: ReservationId,
    revision: u64,
) -> Result<Option<OriginalId>, Failure> {
    match command {
        // The caller gets the same refusal as for an id that was released.
        Command::Reserve(_) | Command::Report(_) => {
            let refusal = Refusal::WrongState { state: State::Released };
            return Err(Failure::from(&refusal).at_revision(revision));
        }
        // The release of an unknown id stores a marker for that id, a tombstone. So it gets a random id with the
        // same time.
        Command::Release(release) => {
            release.id = ReservationId::from_parts(id.time_ms(), rand::random());
            return Ok(Some(OriginalId(id)));
        }
        Command::Start(start) => start.id = UNUSED_ID,
        Command::Settle(settle) => settle.id = UNUSED_ID,
        Command::Correct(correct) => correct.id = UNUSED_ID,
        Command::Renew(renew) => renew.id = UNUSED_ID,
        Command::LowerHold(lower) => lower.id = UNUSED_ID,
        Command::ReportUnknown(report) => report.id = UNUSED_ID,
        _ => return Err(Failure::from(&Refusal::NotFound).at_revision(revision)),
    }
    Ok(None)
}
