//! Set or remove a credential. Accounts do not change: a holder with a new secret has the same balances.
//!
//! A tenant's API key can also have options, and *amounts*: overrides of limits for this key alone.

use std::sync::Arc;

use super::invalid;
use super::request_checks::no_plan_refusal;
use crate::answer::{Answer, Refusal};
use crate::book::Book;
use crate::command::{RemoveCredential, SetCredential, SetKey};
use crate::credential::{CredentialRow, Holder, KeyOptions, SecretHash, SetKeyExpiry};
use crate::event::{CredentialChange, EventKind};
use crate::ids::{ActorName, CredentialId, LimitId};
use crate::labels::{LineageId, SetAmount};
use crate::limits::{CREDENTIALS_MAX, CREDENTIALS_MAX_EARLIER};
use crate::plan::{LabelSource, Override};
use crate::record::Lane;
use crate::rules::{CREDENTIAL_CHANGES, ENDING_KEY_FREEZES, KEY_OPTIONS};

impl Book {
    pub(super) fn apply_set_key(&mut self, key: &SetKey) -> Result<Answer, Refusal> {
        let SetKey { set, options, amounts } = key;
        let Holder::Tenant { tenant, user } = &set.credential.holder else {
            return Err(invalid(
                "credential.tenant",
                "is missing: only a tenant's key can have options and amounts",
            ));
        };
        if options.names_users && user.is_some() {
            return Err(invalid("names_users", "is not possible for a key that belongs to one user"));
        }
        if options.parent.is_some() {
            return Err(invalid("parent", "cannot be set; only a parent key makes its children"));
        }
        if let Some(label) = &options.makes_keys {
            self.check_parent(label, options)?;
        }
        if !options.labels.is_empty() {
            let plan = &self.plan().ok_or_else(no_plan_refusal)?.plan;
            plan.check_labels(&options.labels, LabelSource::Credential)
                .map_err(|problem| invalid("labels", problem))?;
        }
        let build_key_override = |(limit, amount): &(LimitId, Override)| {
            let tenant = Some(tenant.clone());
            let dimensions = KeyOptions::default().labels_of(&set.id);
            let subject =
                LineageId { limit: limit.clone(), tenant, user: None, dimensions, lane: Lane::Enforced };
            SetAmount { subject: Arc::new(subject), amount: Some(*amount), actor: set.actor.clone() }
        };
        let amounts: Vec<SetAmount> = amounts.iter().map(build_key_override).collect();
        amounts.iter().try_for_each(|amount| self.check_amount(amount))?;
        let mut changed = self.set_credential(set, options.clone())?;
        for amount in &amounts {
            changed |= self.set_amount(amount);
        }
        Ok(Answer::Credential { changed })
    }

    pub(super) fn apply_set_credential(&mut self, set: &SetCredential) -> Result<Answer, Refusal> {
        // A program that does not know the options must not remove them when it replaces the secret.
        let options = match (self.credentials.get(&set.id), &set.credential.holder) {
            (Some(CredentialRow { options, .. }), Holder::Tenant { user, .. }) => {
                KeyOptions { names_users: options.names_users && user.is_none(), ..options.clone() }
            }
            _ => KeyOptions::default(),
        };
        Ok(Answer::Credential { changed: self.set_credential(set, options)? })
    }

    /// Most credentials under the active rules.
    pub(crate) fn credentials_max(&self) -> usize {
        if self.header.rules_version < KEY_OPTIONS {
            return CREDENTIALS_MAX_EARLIER;
        }
        CREDENTIALS_MAX
    }

    /// Returns false if the same credential with the same options is stored already.
    fn set_credential(&mut self, set: &SetCredential, options: KeyOptions) -> Result<bool, Refusal> {
        let SetCredential { id, credential, actor } = set;
        let existing = self.credentials.get(id);
        existing.map_or(Ok(()), refuse_child)?;
        if existing.is_some_and(|row| row.credential == *credential && row.options == options) {
            return Ok(false);
        }

        self.check_secret("credential.secret_hash", id, &credential.secret_hash)?;
        if credential.expires_at_ms.is_some_and(|end_ms| end_ms <= self.header.clock_ms) {
            return Err(invalid("credential.expires_at_ms", "has passed"));
        }
        if existing.is_none() && self.credentials.len() >= self.credentials_max() {
            return Err(Refusal::Overloaded { ceiling: "credentials" });
        }

        let set_at_ms = self.header.clock_ms;
        let row = CredentialRow {
            id: id.clone(),
            credential: credential.clone(),
            options,
            created_at_ms: existing.map_or(set_at_ms, |row| row.created_at_ms),
            set_at_ms,
            actor: actor.clone(),
        };
        let change = match existing {
            None => CredentialChange::Created,
            Some(old) if old.credential.secret_hash != credential.secret_hash => CredentialChange::Rotated,
            Some(_) => CredentialChange::Edited,
        };
        // Whoever had the old secret may have made them.
        self.remove_children(id, actor);
        self.change_credential(row, change, actor);
        Ok(true)
    }

    /// If two credentials had the same secret, nobody could tell which caller sent it.
    pub(super) fn check_secret(
        &self,
        field: &'static str,
        id: &CredentialId,
        hash: &SecretHash,
    ) -> Result<(), Refusal> {
        if self.derived.secrets.get(hash).is_some_and(|other| other != id) {
            return Err(invalid(field, "belongs to another credential already"));
        }
        Ok(())
    }

    pub(super) fn apply_set_key_expiry(&mut self, set: &SetKeyExpiry) -> Result<Answer, Refusal> {
        let SetKeyExpiry { id, expires_at_ms, actor } = set;
        let mut row =
            self.credentials.get(id).cloned().ok_or_else(|| invalid("id", "names no credential"))?;
        refuse_child(&row)?;
        if row.credential.expires_at_ms == *expires_at_ms {
            return Ok(Answer::Credential { changed: false });
        }
        if expires_at_ms.is_some_and(|end_ms| end_ms <= self.header.clock_ms) {
            return Err(invalid("expires_at_ms", "has passed"));
        }
        row.credential.expires_at_ms = *expires_at_ms;
        self.change_credential(row, CredentialChange::Expiry, actor);
        Ok(Answer::Credential { changed: true })
    }

    pub(super) fn apply_remove_credential(&mut self, remove: &RemoveCredential) -> Answer {
        let RemoveCredential { id, actor } = remove;
        let Some(row) = self.take_credential(id) else { return Answer::Credential { changed: false } };
        self.remove_children(id, actor);
        self.clear_child(&row, actor);
        if row.options.parent.as_ref().is_some_and(|parent| parent.as_str() == actor.as_str()) {
            return Answer::Credential { changed: true };
        }
        let tenant = row.credential.holder.tenant();
        self.push_event(EventKind::CredentialSet {
            id: id.clone(),
            tenant: tenant.cloned(),
            removed: true,
            change: None,
            expires_at_ms: None,
            actor: actor.clone(),
        });
        if let Some(tenant) = tenant
            && self.header.rules_version >= ENDING_KEY_FREEZES
        {
            let of_key = KeyOptions::default().labels_of(id);
            self.lift_key_freezes(tenant, actor, |labels| *labels == of_key);
        }
        Answer::Credential { changed: true }
    }

    /// Stores a credential, and writes the event.
    fn change_credential(&mut self, row: CredentialRow, change: CredentialChange, actor: &ActorName) {
        let change = (self.header.rules_version >= CREDENTIAL_CHANGES).then_some(change);
        let event = EventKind::CredentialSet {
            id: row.id.clone(),
            tenant: row.credential.holder.tenant().cloned(),
            removed: false,
            change,
            expires_at_ms: change.and(row.credential.expires_at_ms),
            actor: actor.clone(),
        };
        self.put_credential(row);
        self.push_event(event);
    }

    /// Stores a credential. It replaces the one with the same id.
    pub(super) fn put_credential(&mut self, row: CredentialRow) {
        self.take_credential(&row.id);
        self.small_sum = self.small_sum.wrapping_add(row.hash());
        self.index_credential(&row);
        self.credentials.insert(row.id.clone(), row);
    }

    pub(super) fn take_credential(&mut self, id: &CredentialId) -> Option<CredentialRow> {
        if !self.credentials.contains_key(id) {
            // A snapshot may share the map: only a change copies it.
            return None;
        }
        let row = self.credentials.remove(id)?;
        self.small_sum = self.small_sum.wrapping_sub(row.hash());
        self.unindex_credential(&row);
        Some(row)
    }
}

fn refuse_child(row: &CredentialRow) -> Result<(), Refusal> {
    match &row.options.parent {
        Some(parent) => Err(invalid(
            "id",
            format!("is a child of the key {parent}; only that key can change it, by creating it again"),
        )),
        None => Ok(()),
    }
}
