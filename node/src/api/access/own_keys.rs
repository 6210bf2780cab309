//! Checks the API keys that tenant members and leads create and remove without an operator.
//!
//! Such a key can do no more than its user's SSO token: it counts against the same limits, it cannot state its own
//! usage, and it expires.

use holdfast_ledger::Labels;
use holdfast_ledger::command::{RemoveCredential, SetCredential};
use holdfast_ledger::credential::{CredentialRow, Holder, KeyOptions, SetKeyExpiry};
use holdfast_ledger::ids::{CredentialId, TenantId};
use holdfast_ledger::plan::Level;
use holdfast_oidc::{KEY_PREFIX, key_prefix};
use holdfast_proto::json::instant;
use holdfast_proto::{Failure, FieldError};

use super::people::PersonCheck;
use super::reach::denied_failure;
use crate::limits::{KEY_END_LEEWAY_MS, LEAD_ROWS_MAX};

pub(super) const DAY_MS: u64 = 24 * 3_600_000;

/// The answer for a key that the caller does not see, or that does not exist.
pub(in crate::api) fn foreign_key_failure() -> Failure {
    denied_failure("you have no key with this name, and neither has a tenant that you lead")
}

impl PersonCheck<'_> {
    /// Checks that the person may create or change this key. If `options` is `None`, the key keeps its present options.
    pub(super) fn check_key(&self, set: &SetCredential, options: Option<&KeyOptions>) -> Result<(), Failure> {
        let Holder::Tenant { tenant, user } = &set.credential.holder else {
            return Err(denied_failure("members and leads can only make the keys of tenants"));
        };
        self.permissions.check_subject(tenant, user.as_ref())?;
        let may_choose = self.settings.choose_tenant
            || self.permissions.leads(tenant)
            || self.book.credential(&set.id).is_some();
        if !may_choose && self.person.tenant.as_ref() != Some(tenant) {
            return Err(denied_failure(
                "you can make keys only in the team that pays for you (oidc.choose_tenant)",
            ));
        }

        // The key's name must belong to its holder.
        let prefix = key_prefix(tenant, user.as_ref());
        if !set.id.as_str().starts_with(&prefix) {
            return Err(denied_failure(format!(
                "the name of this key must begin with {prefix} unless an operator sets it"
            )));
        }
        let existing = self.book.credential(&set.id);
        if existing.is_some_and(|row| row.credential.holder != set.credential.holder) {
            return Err(denied_failure(
                "an operator has given this name to another key; choose another name",
            ));
        }

        // The key must be for forwarded requests only, and must expire in time.
        let Some(options) =
            options.or(existing.map(|row| &row.options)).filter(|options| options.forward_only)
        else {
            return Err(denied_failure(
                "members and leads can only make keys for forwarded requests (--forward-only)",
            ));
        };
        if options.makes_keys.is_some() {
            return Err(denied_failure("only an operator can set a key that makes keys"));
        }
        // Setting a key makes its secret count as new, so the old secret may only come again with a repeated call.
        let has_old_secret = |row: &&CredentialRow| row.credential.secret_hash == set.credential.secret_hash;
        if existing
            .filter(has_old_secret)
            .is_some_and(|row| row.credential != set.credential || row.options != *options)
        {
            return Err(denied_failure(
                "a change of this key needs a new secret; only its expiry can change without one",
            ));
        }
        self.check_expiry("credential.expires_at_ms", set.credential.expires_at_ms, self.now_ms)?;
        self.check_labels(tenant, &options.labels)?;
        if existing.is_none() { self.check_key_count(tenant, &prefix) } else { Ok(()) }
    }

    /// Checks that the person may change the expiry of this key, which must be one that members and leads can make.
    pub(super) fn check_new_expiry(&self, set: &SetKeyExpiry) -> Result<(), Failure> {
        let row = self
            .book
            .credential(&set.id)
            .filter(|row| self.permissions.sees_key(row))
            .ok_or_else(foreign_key_failure)?;
        let is_personal = match &row.credential.holder {
            Holder::Tenant { tenant, user } => {
                set.id.as_str().starts_with(&key_prefix(tenant, user.as_ref()))
            }
            _ => false,
        };
        if !is_personal || !row.options.forward_only {
            return Err(denied_failure("only an operator can change the expiry of this key"));
        }
        self.check_expiry("expires_at_ms", set.expires_at_ms, row.set_at_ms)
    }

    fn check_expiry(
        &self,
        field: &str,
        expires_at_ms: Option<u64>,
        secret_made_at_ms: u64,
    ) -> Result<(), Failure> {
        let days = self.settings.key_days_max;
        let latest_ms = secret_made_at_ms + u64::from(days) * DAY_MS;
        if expires_at_ms.is_some_and(|end_ms| end_ms <= latest_ms + KEY_END_LEEWAY_MS) {
            return Ok(());
        }
        let problem = format!(
            "must be within {days} days after the secret was made (oidc.key_days_max), so until {}",
            instant(latest_ms)
        );
        Err(FieldError::new(field, problem).into())
    }

    fn check_labels(&self, tenant: &TenantId, labels: &Labels) -> Result<(), Failure> {
        let token_labels = &self.person.labels;
        if !self.permissions.leads(tenant) && labels != token_labels {
            let token_labels =
                if token_labels.is_empty() { "none".to_owned() } else { token_labels.to_string() };
            return Err(denied_failure(format!(
                "your keys must have the labels of your token: {token_labels}"
            )));
        }
        // With such a label, a key would spend from a limit that is meant for other tenants.
        let limits = self.book.plan().map_or(&[][..], |published| &published.plan.limits);
        let is_shared = |name: &str| {
            limits
                .iter()
                .any(|limit| limit.scope.level == Level::Global && limit.audience.labels.contains_key(name))
        };
        match labels.iter().find(|(name, value)| is_shared(name) && token_labels.get(name) != Some(value)) {
            Some((name, _)) => Err(denied_failure(format!(
                "a limit that tenants share depends on the label {name}; ask an operator"
            ))),
            None => Ok(()),
        }
    }

    fn check_key_count(&self, tenant: &TenantId, prefix: &str) -> Result<(), Failure> {
        let most = self.settings.keys_max as usize;
        if self.keys_with_prefix(prefix).len() >= most {
            return Err(denied_failure(format!(
                "a user can have {most} keys (oidc.keys_max); remove one, also if it has expired"
            )));
        }
        // A lead can invent user names, so the tenant as a whole needs a maximum too.
        let belongs_to_tenant = |row: &&CredentialRow| row.credential.holder.tenant() == Some(tenant);
        if self.permissions.leads(tenant)
            && self.keys_with_prefix(KEY_PREFIX).into_iter().filter(belongs_to_tenant).count()
                >= LEAD_ROWS_MAX
        {
            return Err(denied_failure(format!(
                "the tenant has {LEAD_ROWS_MAX} keys of members and leads; remove some"
            )));
        }
        Ok(())
    }

    fn keys_with_prefix(&self, prefix: &str) -> Vec<&CredentialRow> {
        let first = CredentialId::new(prefix).ok();
        let later =
            self.book.credentials_after(first.as_ref()).take_while(|row| row.id.as_str().starts_with(prefix));
        later
            .filter(|row| row.options.parent.is_none())
            .chain(first.as_ref().and_then(|id| self.book.credential(id)))
            .collect()
    }

    /// People may also remove a key that an operator has made for them: whoever has lost a key must be able to revoke
    /// it.
    pub(super) fn check_removal(&self, remove: &RemoveCredential) -> Result<(), Failure> {
        self.book
            .credential(&remove.id)
            .filter(|row| self.permissions.sees_key(row))
            .map(drop)
            .ok_or_else(foreign_key_failure)
    }
}
