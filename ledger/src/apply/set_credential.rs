//! Set or remove a credential. Accounts do not change: a holder with a new secret has the same balances.

use super::invalid;
use crate::answer::{Answer, Refusal};
use crate::book::Book;
use crate::command::{RemoveCredential, SetCredential};
use crate::credential::CredentialRow;
use crate::event::EventKind;
use crate::ids::CredentialId;
use crate::limits::CREDENTIALS_MAX;

impl Book {
    pub(super) fn apply_set_credential(
        &mut self,
        set: &SetCredential,
        forward_only: bool,
    ) -> Result<Answer, Refusal> {
        let SetCredential { id, credential, actor } = set;
        let standing = self.credentials.get(id);
        let is_tenants = credential.holder.tenant().is_some();
        if forward_only && !is_tenants {
            return Err(invalid(
                "credential.tenant",
                "is missing: only a tenant's key can be for forwarded requests only",
            ));
        }
        // A program that does not know the restriction must not lift it when it replaces the secret.
        let forward_only = forward_only || (is_tenants && standing.is_some_and(|row| row.forward_only));
        if standing.is_some_and(|row| row.credential == *credential && row.forward_only == forward_only) {
            return Ok(Answer::Credential { changed: false });
        }
        // If two credentials had the same secret, nobody could tell which caller sent it.
        if self.derived.secrets.get(&credential.secret_hash).is_some_and(|other| other != id) {
            return Err(invalid("credential.secret_hash", "belongs to another credential already"));
        }
        if credential.expires_at_ms.is_some_and(|end_ms| end_ms <= self.header.clock_ms) {
            return Err(invalid("credential.expires_at_ms", "has passed"));
        }
        if standing.is_none() && self.credentials.len() >= CREDENTIALS_MAX {
            return Err(Refusal::Overloaded { ceiling: "credentials" });
        }
        let set_at_ms = self.header.clock_ms;
        let row = CredentialRow {
            id: id.clone(),
            credential: credential.clone(),
            forward_only,
            created_at_ms: standing.map_or(set_at_ms, |row| row.created_at_ms),
            set_at_ms,
            actor: actor.clone(),
        };
        self.take_credential(id);
        self.small_sum = self.small_sum.wrapping_add(row.hash());
        self.derived.secrets.insert(credential.secret_hash, id.clone());
        self.credentials.insert(id.clone(), row);
        self.push_event(EventKind::CredentialSet {
            id: id.clone(),
            tenant: credential.holder.tenant().cloned(),
            removed: false,
            actor: actor.clone(),
        });
        Ok(Answer::Credential { changed: true })
    }

    pub(super) fn apply_remove_credential(&mut self, remove: &RemoveCredential) -> Answer {
        let RemoveCredential { id, actor } = remove;
        let Some(row) = self.take_credential(id) else { return Answer::Credential { changed: false } };
        self.push_event(EventKind::CredentialSet {
            id: row.id,
            tenant: row.credential.holder.tenant().cloned(),
            removed: true,
            actor: actor.clone(),
        });
        Answer::Credential { changed: true }
    }

    fn take_credential(&mut self, id: &CredentialId) -> Option<CredentialRow> {
        if !self.credentials.contains_key(id) {
            // A snapshot may share the map: only a change copies it.
            return None;
        }
        let row = self.credentials.remove(id)?;
        self.small_sum = self.small_sum.wrapping_sub(row.hash());
        self.derived.secrets.remove(&row.credential.secret_hash);
        Some(row)
    }
}
