//! Conversions of webhooks between the wire, the log, snapshots and the ledger.

use std::fmt;

use holdfast_ledger::command::{AdvanceWebhook, SetWebhook};
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::limits::{WEBHOOK_SECRET_BYTES_MAX, WEBHOOK_SECRET_BYTES_MIN};
use holdfast_ledger::webhook::{Webhook, WebhookFormat, WebhookRow, WebhookSecret, WebhookUrl};
use sha2::{Digest, Sha256};
use tonic::codegen::http::Uri;

use crate::field::{FieldError, InField, name};
use crate::table::{Decode, convert, nested};
use crate::v1;

convert! {
    SetWebhook <=> SetWebhookRequest { webhook by decode_new_webhook, tenant by owner, actor }
    SetWebhook <=> LogSetWebhook { tenant by owner, webhook, actor }
    AdvanceWebhook <=> LogAdvanceWebhook { tenant by owner, cursor }
    WebhookRow <=> StoredWebhook { tenant by owner, webhook, cursor, set_at_ms, actor }
}

nested! { Webhook as Webhook: |it| it.into(), |wire| wire.try_into(); }

/// Whose webhook a message is about: a tenant's or the platform's.
pub fn owner(field: &str, text: &str) -> Result<TenantId, FieldError> {
    if text == TenantId::PLATFORM { Ok(TenantId::platform()) } else { name(field, text) }
}

/// Leaves out the key, and parts of the URL that may be secret.
impl fmt::Debug for v1::Webhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The path begins at the third slash, as in `https://host/path`.
        let end = self.url.match_indices('/').nth(2).map_or(self.url.len(), |(at, _)| at);
        let origin = self.url[..end].split(['?', '#']).next().unwrap_or_default();
        // The URL is not checked yet. A password would stand before the `@`, and could contain any character.
        let shown = if self.url.contains('@') { "…" } else { origin };
        f.debug_struct("Webhook").field("url", &shown).finish_non_exhaustive()
    }
}

impl From<&Webhook> for v1::Webhook {
    fn from(Webhook { url, secret }: &Webhook) -> Self {
        v1::Webhook { url: url.as_str().to_owned(), secret: secret.expose().to_vec().into() }
    }
}

impl TryFrom<&v1::Webhook> for Webhook {
    type Error = FieldError;

    fn try_from(wire: &v1::Webhook) -> Result<Self, FieldError> {
        let secret = WebhookSecret::new(&wire.secret).ok_or_else(|| {
            let problem = format!(
                "has {} bytes; {WEBHOOK_SECRET_BYTES_MIN} to {WEBHOOK_SECRET_BYTES_MAX} are allowed",
                wire.secret.len()
            );
            FieldError::new("secret", problem)
        })?;
        let url = WebhookUrl::new(&wire.url).map_err(|error| FieldError::new("url", error.to_string()))?;
        Ok(Webhook { url, secret })
    }
}

/// Checks the URL of a new webhook. Stored rows are not checked, since a node must also read rows that
/// another release has written.
fn check_address(url: &WebhookUrl) -> Result<(), FieldError> {
    let wrong = |problem: &str| Err(FieldError::new("url", problem.to_owned()));
    let Ok(uri) = url.target().parse::<Uri>() else { return wrong("is not a URL") };
    let Some(authority) = uri.authority().filter(|authority| !authority.host().is_empty()) else {
        return wrong("has no host");
    };
    if authority.as_str().contains('@') {
        return wrong("has a user name or password; deliveries are signed instead");
    }
    let has_port = authority.as_str().len() > authority.host().len();
    if has_port && authority.port_u16().is_none_or(|port| port == 0) {
        return wrong("has no port from 1 to 65535 after its host");
    }
    if url.as_str().contains('#') {
        return wrong("has a fragment, which is never sent");
    }
    Ok(())
}

fn decode_new_webhook(field: &str, wire: &Option<v1::Webhook>) -> Result<Option<Webhook>, FieldError> {
    let webhook = Option::<Webhook>::from_wire(field, wire)?;
    webhook.iter().try_for_each(|webhook| check_address(&webhook.url)).in_field(field)?;
    Ok(webhook)
}

/// A webhook without its secret. The caller fills in the waiting events.
pub fn encode_webhook(row: &WebhookRow) -> v1::WebhookEntry {
    let WebhookRow { tenant, webhook, cursor, set_at_ms, actor } = row;
    let digest = Sha256::digest(webhook.secret.expose());
    v1::WebhookEntry {
        tenant: tenant.as_str().to_owned(),
        url: webhook.url.shown().to_owned(),
        slack: webhook.url.is_slack(),
        text: webhook.url.format() == WebhookFormat::Text,
        secret_fingerprint: hex::encode(&digest[..8]),
        cursor: *cursor,
        set_at_ms: *set_at_ms,
        actor: actor.as_str().to_owned(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn set(url: &str, secret: usize) -> Result<SetWebhook, FieldError> {
        let secret = vec![7; secret].into();
        let wire = v1::SetWebhookRequest {
            tenant: "acme".into(),
            webhook: Some(v1::Webhook { url: url.into(), secret }),
            actor: "kim".into(),
        };
        SetWebhook::try_from(&wire)
    }

    #[test]
    fn addresses_that_cannot_be_sent_to_are_refused_by_name() {
        for url in ["https://my.internal/hooks?a=b", "http://127.0.0.1:8080", "https://[::1]:1/"] {
            assert!(set(url, 24).is_ok(), "{url}");
        }
        for (url, word) in [
            ("my.internal", "http://"),
            ("https://", "URL"),
            ("https:///path", "URL"),
            ("https://kim:pw@my.internal", "password"),
            ("https://my.internal:99999/", "port"),
            ("https://my.internal:0/", "port"),
            ("https://my.internal/#x", "fragment"),
        ] {
            let error = set(url, 24).unwrap_err();
            assert_eq!(error.field, "webhook.url", "{url}");
            assert!(error.problem.contains(word), "{url}: {error:?}");
        }
        for length in [0, 23, 65] {
            assert_eq!(set("https://my.internal", length).unwrap_err().field, "webhook.secret");
        }
    }

    #[test]
    fn the_wire_shows_no_secret() {
        let url = "https://my.internal/hidden?key=hidden".to_owned();
        let shown = format!("{:?}", v1::Webhook { url, secret: b"hidden"[..].into() });
        assert!(shown.contains("my.internal") && !shown.contains("hidden"), "{shown}");
        for url in ["https://kim:hidden@my.internal/", "https://kim:hidden/1@my.internal"] {
            let shown = format!("{:?}", v1::Webhook { url: url.to_owned(), ..Default::default() });
            assert!(!shown.contains("hidden"), "{shown}");
        }
    }
}
