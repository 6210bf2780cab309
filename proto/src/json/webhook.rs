//! Webhooks.

use serde_json::{Map, Value};

use super::{instant, put_u64};
use crate::v1;

/// The name of the form of a webhook's messages.
pub fn webhook_format(entry: &v1::WebhookEntry) -> &'static str {
    if entry.slack { "slack" } else { "standard" }
}

/// A webhook, without its secret.
pub fn webhook_document(entry: &v1::WebhookEntry) -> Value {
    let mut object = Map::new();
    object.insert("tenant".into(), entry.tenant.clone().into());
    object.insert("url".into(), entry.url.clone().into());
    object.insert("format".into(), webhook_format(entry).into());
    object.insert("secret_fingerprint".into(), entry.secret_fingerprint.clone().into());
    object.insert("set_at".into(), instant(entry.set_at_ms).into());
    object.insert("actor".into(), entry.actor.clone().into());
    put_u64(&mut object, "cursor", entry.cursor);
    put_u64(&mut object, "waiting", entry.waiting);
    object.insert("waiting_since".into(), entry.waiting_since_ms.map(instant).into());
    object.insert("failures".into(), entry.failures.into());
    object.insert("problem".into(), entry.problem.clone().into());
    object.into()
}
