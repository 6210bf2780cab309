//! Reads the record of a person from the registry. The record decides whether the person's API keys still work, and
//! which labels their requests have.
//!
//! A key is never rewritten when its person changes. The node joins key and record whenever it looks the key up.

use holdfast_ledger::credential::{CredentialRow, Holder};
use holdfast_ledger::ids::{TenantId, UserId};
use holdfast_ledger::registry::EntryKey;
use holdfast_ledger::{Book, Labels};
use holdfast_oidc::{actor_name, key_prefix};
use holdfast_proto::convert::labels::decode_labels;
use holdfast_proto::people::PERSON_FROZEN;
use holdfast_proto::spelling::Spelling;
use holdfast_proto::v1;
use prost::Message;

use super::own_keys::DAY_MS;
use crate::api::Context;

const REMOVED: &str = "an operator has removed the holder of this key";

/// The registry key of a person's record. An empty name sorts before all records, so a list can begin with it.
pub(in crate::api) fn record_key(user: &str) -> EntryKey {
    EntryKey { space: "people".into(), tenant: None, name: user.into() }
}

/// A person's record with its version. It is empty if there is none.
pub(in crate::api) fn read_person_record(book: &Book, user: &UserId) -> (v1::PersonRecord, Option<u64>) {
    let entry = book.entry(&record_key(user.as_str()), 0);
    entry
        .map(|entry| (v1::PersonRecord::decode(&*entry.value.bytes).unwrap_or_default(), Some(entry.version)))
        .unwrap_or_default()
}

/// The tenant and the user of a tenant member's key. Such a key is recognized by the prefix of its name. `None` for
/// other keys.
pub(in crate::api) fn find_key_owner(row: &CredentialRow) -> Option<(&TenantId, &UserId)> {
    let Holder::Tenant { tenant, user: Some(user) } = &row.credential.holder else { return None };
    let has_member_prefix = row.id.as_str().starts_with(holdfast_oidc::KEY_PREFIX)
        && row.id.as_str().starts_with(&key_prefix(tenant, Some(user)));
    has_member_prefix.then_some((tenant, user))
}

/// The labels of a key's requests, without `key`.
pub(in crate::api) fn labels_of_key(book: &Book, row: &CredentialRow, spelling: Spelling) -> Labels {
    let Some((_, user)) = find_key_owner(row) else { return row.options.labels.clone() };
    let (record, _) = read_person_record(book, &spelling.user(user.clone()));
    // A key that people create for themselves stores a copy of their token's labels. They may have lost some of these
    // labels since.
    let is_copy = actor_name(user).is_ok_and(|name| name == row.actor);
    let key_labels =
        row.options.labels.filter(|name| !(is_copy && record.label_names.iter().any(|given| given == name)));
    key_labels.joined(&decode_labels("labels", &record.facts.unwrap_or_default().labels).unwrap_or_default())
}

impl Context {
    /// Encodes a key for the API. If the key does not work, the field `stopped` has the reason.
    pub(in crate::api) fn encode_key_entry(&self, book: &Book, row: &CredentialRow) -> v1::CredentialEntry {
        let entry = v1::CredentialEntry { expires_at_ms: book.find_credential_end_ms(row), ..row.into() };
        let Holder::Tenant { tenant, user: Some(user) } = &row.credential.holder else { return entry };
        let (record, _) = read_person_record(book, &self.access.spelling.user(user.clone()));
        let inactive_reason =
            find_key_owner(row).and_then(|(tenant, _)| self.explain_inactive_keys(&record, tenant));
        let is_stopped = record.stopped_in.iter().any(|stopped| stopped == tenant.as_str());
        let inactive_reason = inactive_reason.or_else(|| is_stopped.then(|| REMOVED.to_owned()));
        let person_frozen = inactive_reason.is_none() && record.frozen.is_some();
        let stopped = inactive_reason
            .unwrap_or_else(|| if person_frozen { PERSON_FROZEN.to_owned() } else { String::new() });
        v1::CredentialEntry { stopped, person_frozen, ..entry }
    }

    /// As [`Context::encode_key_entry`], with the key's freeze.
    pub(in crate::api) fn encode_listed_key(&self, book: &Book, row: &CredentialRow) -> v1::CredentialEntry {
        let entry = self.encode_key_entry(book, row);
        let Holder::Tenant { tenant, user } = &row.credential.holder else { return entry };
        let user = self.access.spelling.optional(user.clone());
        let freeze = book.find_caller_freeze(tenant, user.as_ref(), &row.options.labels_of(&row.id));
        v1::CredentialEntry {
            freeze: freeze.and_then(|freeze| v1::FreezeInForce::from(&freeze).scope),
            ..entry
        }
    }

    /// Why a member's keys in a team do not work.
    fn explain_inactive_keys(&self, record: &v1::PersonRecord, tenant: &TenantId) -> Option<String> {
        let Some(facts) = &record.facts else {
            return record.removed.is_some().then(|| REMOVED.to_owned());
        };
        if !facts.teams.iter().any(|team| team == tenant.as_str()) {
            return Some(format!(
                "the holder of this key was not in the team {tenant} at the last sign-in; sign in at the console, and make a new key"
            ));
        }
        let days = self
            .access
            .tokens
            .as_ref()
            .map(|tokens| tokens.settings().key_idle_days)
            .filter(|days| *days > 0)?;
        let is_idle = record.signed_in_at_ms?.saturating_add(u64::from(days) * DAY_MS) <= self.now_ms();
        is_idle.then(|| format!("this key is paused, since its holder has not signed in for {days} days; sign in at the console, and it works again"))
    }
}
