//! The secrets of new keys and webhooks, and the amounts of a removed key.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use holdfast_proto::ledger::ids::{ActorName, CredentialId};
use holdfast_proto::ledger::labels::{KEY, LineageId, SetAmount};
use holdfast_proto::ledger::limits::{WEBHOOK_SECRET_BYTES_MAX, WEBHOOK_SECRET_BYTES_MIN};
use holdfast_proto::ledger::plan::{Level, Plan, Scope};
use holdfast_proto::ledger::webhook::WebhookSecret;
use holdfast_proto::v1;

use crate::client::Client;
use crate::error::CallError;

/// Prefix of secrets, by which secret scanners recognize them.
const SECRET_PREFIX: &str = "hf_";

/// Prefix of a webhook's secret in text form, from the Standard Webhooks specification.
const WEBHOOK_PREFIX: &str = "whsec_";

/// Random bytes of a secret: too many to guess.
const SECRET_BYTES: usize = 32;

/// A new secret for a key: `hf_ID_` and 32 random bytes in base64url.
///
/// # Errors
/// Why the id cannot be part of a secret.
pub fn new_secret(id: &CredentialId) -> Result<String, String> {
    if let Some(bad) = id.as_str().chars().find(|c| matches!(c, ':' | '@')) {
        // An id may have these characters, but a bearer token may not (RFC 6750, 2.1), and some proxies check that.
        return Err(format!(
            "the key's id cannot have the character {bad:?}, since the id is part of the secret"
        ));
    }
    let bytes: [u8; SECRET_BYTES] = rand::random();
    Ok(format!("{SECRET_PREFIX}{id}_{}", URL_SAFE_NO_PAD.encode(bytes)))
}

/// A new secret for a webhook, and its text form.
pub fn new_webhook_secret() -> (WebhookSecret, String) {
    const _: () =
        assert!(WEBHOOK_SECRET_BYTES_MIN <= SECRET_BYTES && SECRET_BYTES <= WEBHOOK_SECRET_BYTES_MAX);
    let bytes: [u8; SECRET_BYTES] = rand::random();
    let Some(secret) = WebhookSecret::new(&bytes) else { unreachable!("its length is between the bounds") };
    (secret, format!("{WEBHOOK_PREFIX}{}", STANDARD.encode(bytes)))
}

/// Reads a webhook's secret: `whsec_` and base64, or the plain bytes.
///
/// # Errors
/// What is wrong with it.
pub fn read_webhook_secret(text: &str) -> Result<WebhookSecret, String> {
    let bytes = match text.strip_prefix(WEBHOOK_PREFIX) {
        Some(encoded) => {
            STANDARD.decode(encoded).map_err(|_| format!("what follows {WEBHOOK_PREFIX} is not base64"))?
        }
        None => text.as_bytes().to_vec(),
    };
    WebhookSecret::new(&bytes).ok_or_else(|| {
        format!(
            "the secret has {} bytes; {WEBHOOK_SECRET_BYTES_MIN} to {WEBHOOK_SECRET_BYTES_MAX} are allowed",
            bytes.len()
        )
    })
}

impl Client {
    /// Removes the amounts that a key has on the limits of the plan, so that a later key with its name does not get them. Returns
    /// their subjects. Remove the key first: without its amounts, it could use more than before.
    pub async fn remove_key_amounts(
        &self,
        plan: &Plan,
        tenant: &str,
        id: &CredentialId,
        actor: &ActorName,
    ) -> Result<Vec<v1::LimitSubject>, CallError> {
        let mut removed = Vec::new();
        for limit in plan.limits.iter().filter(|limit| limit.labels.iter().any(|label| label == KEY)) {
            let own = v1::LimitSubject {
                limit: limit.id.to_string(),
                tenant: Some(tenant.to_owned()),
                labels: vec![v1::Label { name: KEY.to_owned(), value: id.to_string() }],
                ..Default::default()
            };
            // The usual limit has only one subject with this key, which saves a search through the amounts of all keys.
            let is_only =
                limit.labels.len() == 1 && limit.scope == Scope { level: Level::Tenant, ..Scope::default() };
            for subject in if is_only { vec![own] } else { self.subjects_with(&own).await? } {
                let unset = SetAmount {
                    subject: Arc::new(LineageId::try_from(&subject)?),
                    amount: None,
                    actor: actor.clone(),
                };
                if self.set_amount(&unset).await?.changed {
                    removed.push(subject);
                }
            }
        }
        Ok(removed)
    }

    async fn subjects_with(&self, filter: &v1::LimitSubject) -> Result<Vec<v1::LimitSubject>, CallError> {
        let (mut subjects, mut after) = (Vec::new(), String::new());
        loop {
            let page = self.amounts_page(filter, &after).await?;
            subjects.extend(page.amounts.into_iter().filter_map(|entry| entry.subject));
            after = page.next;
            if after.is_empty() {
                return Ok(subjects);
            }
        }
    }
}
