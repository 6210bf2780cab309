//! Freezes, unfreezes or removes a person with one call of an operator.
//!
//! A mark in the person's record blocks their tokens, sessions and keys, also later ones. But a front end, such as a
//! chat application, sends requests in a user's name without a check of that record. So the call also freezes the user
//! name on every route, in each tenant that knows it.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_ledger::command::{Freeze, PERSON_REASON, RemoveCredential, Unfreeze};
use holdfast_ledger::credential::{CredentialRow, Holder};
use holdfast_ledger::ids::{ActorName, CredentialId, TenantId, UserId};
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::limits::REGISTRY_VALUE_BYTES_MAX;
use holdfast_ledger::record::{FreezeKind, FreezeScope};
use holdfast_ledger::{Answer, Book, Command};
use holdfast_oidc::{actor_name, key_prefix};
use holdfast_proto::access::Role;
use holdfast_proto::convert::answers::{encode_credential_set, encode_frozen, encode_unfrozen};
use holdfast_proto::convert::operators::checked_reason;
use holdfast_proto::v1::stop_person_request::Act;
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use tokio::time::Instant;
use tonic::Request;

use super::{PeopleService, to_person_entry};
use crate::api::services::search::LOOK;
use crate::api::twins::{fold, quote_visibly};
use crate::api::{Context, access};
use crate::limits::{PERSON_KEYS_LISTED_MAX, TOP_SLOTS_PER_LOOK, TWIN_SPELLINGS_MAX};

impl PeopleService {
    /// Collects the person's record and keys, the keys that they made for others, and all tenants that know the user
    /// name. Warns of what a freeze or a removal of this name misses.
    pub(super) async fn build_report(&self, user: &UserId, at: Instant) -> Result<v1::PersonReport, Failure> {
        let record = self.read_record(user).0;
        let spelling = self.cx.access.spelling;
        let stopped_in = record.stopped_in.clone();
        let has_signed_in = record.facts.is_some();
        let person = to_person_entry(user.as_str(), record);
        let name = actor_name(user).ok();
        let user = user.clone();
        let cx = Arc::clone(&self.cx);

        // `true`: a stale read is enough.
        let search = self.search.run((true, at), move |reader| {
            let is_user = |other: Option<&UserId>| spelling.is_same(Some(&user), other);
            let mut tenants: BTreeSet<String> =
                person.facts.iter().flat_map(|facts| facts.teams.clone()).chain(stopped_in).collect();
            let mut report = v1::PersonReport { person: Some(person), ..Default::default() };

            // Lists the person's keys, and those that the person made for others.
            reader.read_in_parts(|_, book, after: Option<CredentialId>| {
                let rows: Vec<_> = book.credentials_after(after.as_ref()).take(LOOK).collect();
                // Children end with their parent.
                for row in rows.iter().filter(|row| row.options.parent.is_none()) {
                    if report.warnings.len() < PERSON_KEYS_LISTED_MAX {
                        report.warnings.extend(cx.warn_of_missed_key(book, row, &user));
                    }
                    let list = match &row.credential.holder {
                        Holder::Tenant { tenant, user } if is_user(user.as_ref()) => {
                            tenants.insert(tenant.to_string());
                            &mut report.keys
                        }
                        _ if name.as_ref() == Some(&row.actor) => &mut report.keys_for_others,
                        _ => continue,
                    };
                    list.extend(
                        (list.len() < PERSON_KEYS_LISTED_MAX).then(|| v1::CredentialEntry::from(*row)),
                    );
                }
                rows.last().map(|row| row.id.clone())
            })?;

            let folded = fold(user.as_str());
            let mut other_spellings = BTreeSet::new();
            reader.read_in_parts(|_, book, next_index| {
                // Notes the tenants in which the user has a balance. The filter returns false, because the balances
                // themselves are not needed.
                let note = |key: &LineageId| {
                    if let Some(tenant) = &key.tenant
                        && is_user(key.user.as_ref())
                    {
                        tenants.insert(tenant.to_string());
                    } else if other_spellings.len() < TWIN_SPELLINGS_MAX {
                        other_spellings
                            .extend(key.user.iter().filter(|other| fold(other.as_str()) == folded).cloned());
                    }
                    false
                };
                book.find_balances((next_index.unwrap_or(0), TOP_SLOTS_PER_LOOK), reader.at_ms, note).1
            })?;

            report.warnings.extend(reader.read_once(|_, book| warn_of_missed_users(book, &other_spellings))?);

            // Adds the tenants in which the person is frozen already.
            tenants.extend(
                reader
                    .read_once(|_, book| find_person_freezes(book, &user))?
                    .iter()
                    .map(|scope| scope.tenant.to_string()),
            );
            report.unknown = !has_signed_in && tenants.is_empty() && report.keys_for_others.is_empty();
            if report.unknown {
                let quoted = quote_visibly(user.as_str());
                report.warnings.push(format!(
                    "nobody named {quoted} is known, so no key is stopped; check the spelling"
                ));
            }
            Ok(v1::PersonReport { tenants: tenants.into_iter().collect(), ..report })
        });
        search.await
    }

    pub(super) async fn handle_stop(
        &self,
        request: Request<v1::StopPersonRequest>,
    ) -> Result<v1::PersonReport, Failure> {
        let at = self.wait_for_read_point(&request).await?;
        let wire = request.get_ref();
        let name_as_given = crate::api::fields::parse_name("user", &wire.user)?;
        let reason = checked_reason(&wire.reason)?;
        // A freeze from before `access.lower_case_users` is lifted by its own spelling.
        let keeps_spelling =
            wire.act() == Act::Unfreeze && self.read_record(&name_as_given).0.frozen.is_some();
        let user = if keeps_spelling { name_as_given } else { self.parse_user(&wire.user)? };
        self.cx.refuse_twin_person(&user, at).await?;
        let actor = self.cx.actor(Some(&wire.actor)).ok_or_else(|| FieldError::missing("actor"))?;
        let by_admin = access::caller().is_none_or(|caller| caller.is_admin());
        let stop = v1::PersonStop { at_ms: self.cx.now_ms(), actor: actor.to_string(), reason, by_admin };
        // The report is built first, because a removal clears the teams in the record.
        let mut report = self.build_report(&user, at).await?;
        let tenants = report.tenants.clone();
        if wire.act() == Act::Unfreeze {
            report.warnings.clear();
        }

        // Marks the person's record. `edit` returns the kind and the actor of the event, or `None` if it changes nothing.
        let edit = |record: &mut v1::PersonRecord| {
            if !by_admin && record.facts.as_ref().is_some_and(|facts| facts.role == Role::Admin.as_str()) {
                return Err(Failure::new(
                    ErrorReason::Denied,
                    format!("{user} is an admin; only an admin can do this"),
                ));
            }
            let kind = match wire.act() {
                // An existing freeze stays, unless an admin now replaces the freeze of somebody who is no admin.
                Act::Freeze if record.frozen.as_ref().is_some_and(|earlier| earlier.by_admin >= by_admin) => {
                    return Ok(None);
                }
                Act::Freeze => {
                    record.frozen = Some(stop.clone());
                    "FROZEN"
                }
                Act::Unfreeze => {
                    record.frozen = None;
                    record.stopped_in = Vec::new();
                    "UNFROZEN"
                }
                Act::Remove => {
                    mark_as_removed(record, &stop, &tenants);
                    "REMOVED"
                }
                Act::Unspecified => return Err(FieldError::missing("act").into()),
            };
            Ok(Some((kind, actor.clone())))
        };
        // `true`: this is an operator's change.
        report.changed = self.cx.change_person(&user, (true, at), edit).await?;

        // Freezes or unfreezes the user name in the tenants.
        report.changed |= match wire.act() {
            Act::Unfreeze => self.lift_freezes(&user, &actor, at).await?,
            _ => self.freeze_name(&user, &report.tenants, &actor, at).await?,
        };
        if wire.act() == Act::Remove {
            self.remove_keys(&mut report, &actor, at).await?;
        }
        Ok(v1::PersonReport {
            person: Some(to_person_entry(user.as_str(), self.read_record(&user).0)),
            ..report
        })
    }

    /// Freezes the user name on every route in these tenants. Returns whether anything has changed.
    async fn freeze_name(
        &self,
        user: &UserId,
        tenants: &[String],
        actor: &ActorName,
        at: Instant,
    ) -> Result<bool, Failure> {
        let mut changed = false;
        for tenant in tenants.iter().filter_map(|tenant| tenant.parse::<TenantId>().ok()) {
            let scope = FreezeScope::of_person(tenant, user.clone());
            let freeze = Freeze {
                scope,
                actor: actor.clone(),
                reason: PERSON_REASON.to_owned(),
                labels: Default::default(),
            };
            changed |= self.cx.change_freeze(Command::Freeze(freeze), at).await?.0;
        }
        Ok(changed)
    }

    async fn lift_freezes(&self, user: &UserId, actor: &ActorName, at: Instant) -> Result<bool, Failure> {
        let scopes = self.cx.replica().read(|book| find_person_freezes(book, user));
        for scope in &scopes {
            let lift = Unfreeze {
                scope: scope.clone(),
                actor: actor.clone(),
                reason: "the person is unfrozen".to_owned(),
                labels: Default::default(),
            };
            self.cx.propose_one(Command::Unfreeze(lift), at).await?;
        }
        Ok(!scopes.is_empty())
    }

    /// Removes the person's own keys, and those that operators have made in the person's teams. In other tenants the name may be
    /// somebody else's, so those keys are only stopped.
    async fn remove_keys(
        &self,
        report: &mut v1::PersonReport,
        actor: &ActorName,
        at: Instant,
    ) -> Result<(), Failure> {
        let teams = report
            .person
            .iter()
            .flat_map(|person| &person.facts)
            .flat_map(|facts| facts.teams.clone())
            .collect::<Vec<_>>();
        for key in std::mem::take(&mut report.keys) {
            let prefix =
                key.tenant().parse().map(|tenant| key_prefix(&tenant, key.user().parse().ok().as_ref()));
            let belongs_to_person = prefix.is_ok_and(|prefix| key.id.starts_with(&prefix))
                || teams.iter().any(|team| team == key.tenant());
            let id = if belongs_to_person { key.id.parse().ok() } else { None };
            let Some(id) = id else {
                report.keys.push(key);
                continue;
            };
            let (answer, revision) = self
                .cx
                .propose_one(Command::RemoveCredential(RemoveCredential { id, actor: actor.clone() }), at)
                .await?;
            encode_credential_set(&answer, revision)?;
            report.keys_removed.push(key.id);
        }
        Ok(())
    }
}

impl Context {
    /// A warning if the key works, and its user is another spelling of `user`. Only an unknown spelling is refused, but
    /// both are known if a person has an imported key and also signs in.
    fn warn_of_missed_key(&self, book: &Book, row: &CredentialRow, user: &UserId) -> Option<String> {
        let Holder::Tenant { user: Some(other), .. } = &row.credential.holder else { return None };
        if fold(other.as_str()) != fold(user.as_str())
            || self.access.spelling.is_same(Some(user), Some(other))
        {
            return None;
        }
        let has_expired = row.credential.expires_at_ms.is_some_and(|at_ms| at_ms <= self.now_ms());
        if has_expired || !self.encode_key_entry(book, row).stopped.is_empty() {
            return None;
        }
        Some(format!(
            "a freeze or removal of this name does not stop the key {}, whose user is spelled {}; if that is \
             the same person, stop that spelling too",
            row.id,
            quote_visibly(other.as_str())
        ))
    }

    /// Proposes a `Freeze` or an `Unfreeze`. Returns whether it has changed anything, and the revision.
    pub(in crate::api) async fn change_freeze(
        &self,
        mut command: Command,
        at: Instant,
    ) -> Result<(bool, u64), Failure> {
        self.normalize_user_names(&mut command)?;
        self.wait_for_read_point(false, at).await?;
        let parts = self.replica().read(|book| book.split_by_route(&command));
        let mut outcome = (false, 0);
        for part in parts.unwrap_or_else(|| vec![command]) {
            let (changed, revision) = if matches!(part, Command::Freeze(_)) {
                let (answer, revision) = self.propose_freeze(part, at).await?;
                (encode_frozen(&answer, revision)?.changed, revision)
            } else {
                let (answer, revision) = self.propose_unfreeze(part, at).await?;
                (encode_unfrozen(&answer, revision)?.changed, revision)
            };
            outcome = (outcome.0 || changed, revision);
        }
        Ok(outcome)
    }

    /// Lifts a freeze. If the removal of a person has made this freeze, lifting it means that the user name belongs to
    /// somebody else in this tenant. So the keys with that name work again there.
    async fn propose_unfreeze(&self, command: Command, at: Instant) -> Result<(Answer, u64), Failure> {
        let Command::Unfreeze(Unfreeze { scope, actor, .. }) = command.clone() else {
            return self.propose_one(command, at).await;
        };
        let user = scope
            .user
            .as_ref()
            .filter(|user| self.replica().read(|book| find_person_freezes(book, user)).contains(&scope));
        let answer = self.propose_one(command, at).await?;
        if let Some(user) = user {
            let edit = |record: &mut v1::PersonRecord| {
                record.stopped_in.retain(|tenant| tenant != scope.tenant.as_str());
                Ok(Some(("CHANGED", self.actor(Some(actor.as_str())).unwrap_or_else(|| actor.clone()))))
            };
            self.change_person(user, (true, at), edit).await?;
        }
        Ok(answer)
    }
}

/// A warning for each of these spellings that is not stopped. The user of a front end has balances, but no key.
fn warn_of_missed_users(book: &Book, spellings: &BTreeSet<UserId>) -> Vec<String> {
    let describe = |other: &UserId| {
        format!(
            "a freeze or removal of this name does not stop the user {}; if that is the same person, stop that \
             spelling too",
            quote_visibly(other.as_str())
        )
    };
    spellings.iter().filter(|other| find_person_freezes(book, other).is_empty()).map(describe).collect()
}

/// The freezes that were made when this person was frozen or removed.
pub(super) fn find_person_freezes(book: &Book, user: &UserId) -> Vec<FreezeScope> {
    book.freezes()
        .filter(|freeze| {
            freeze.scope.user.as_ref() == Some(user)
                && book.show_freeze(freeze).scope.kind == FreezeKind::Person
        })
        .map(|freeze| freeze.scope.clone())
        .collect()
}

/// Erases a person's record, except for a freeze. Notes the removal, and the tenants in which the user name is stopped.
fn mark_as_removed(record: &mut v1::PersonRecord, stop: &v1::PersonStop, tenants: &[String]) {
    // An earlier removal has erased the person's role. Its `by_admin` may be the only sign that the
    // person was an admin.
    let by_admin = stop.by_admin
        || record.removed.as_ref().is_some_and(|earlier| earlier.by_admin && record.facts.is_none());
    let removed = Some(v1::PersonStop { by_admin, ..stop.clone() });
    // The list of tenants may take half of a registry value. Protobuf adds up to 3 bytes to each name.
    let mut bytes = 0;
    let fits = |tenant: &&String| {
        bytes += tenant.len() + 3;
        bytes <= REGISTRY_VALUE_BYTES_MAX / 2
    };
    let stopped_in = tenants.iter().take_while(fits).cloned().collect();
    *record = v1::PersonRecord { frozen: record.frozen.take(), removed, stopped_in, ..Default::default() };
}
