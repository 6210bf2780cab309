//! The JSON document for a webhook and the state of its deliveries.

use super::Instant;
use crate::{documents, v1};

/// The name of the form of a webhook's messages.
pub fn webhook_format(entry: &v1::WebhookEntry) -> &'static str {
    if entry.slack {
        "slack"
    } else if entry.text {
        "text"
    } else {
        "standard"
    }
}

documents! {
    /// A webhook, without its secret
    pub struct Webhook::of(entry: &v1::WebhookEntry) {
        tenant: String = entry.tenant.clone(),
        url: String = entry.url.clone(),
        format: &'static str = webhook_format(entry),
        secret_fingerprint: String = entry.secret_fingerprint.clone(),
        set_at: Instant = Instant(entry.set_at_ms),
        actor: String = entry.actor.clone(),
        cursor: u64 = entry.cursor,
        waiting: u64 = entry.waiting,
        waiting_since: Option<Instant> = entry.waiting_since_ms.map(Instant),
        /// The time of the last event that this leader has delivered
        last_delivered?: Option<Instant> = entry.last_delivered_ms.map(Instant),
        failures: u64 = entry.failures.into(),
        problem: Option<String> = entry.problem.clone(),
    }
}
