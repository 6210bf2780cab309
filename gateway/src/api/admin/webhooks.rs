//! The webhooks of tenants, and that of the platform.

use holdfast_client::{new_webhook_secret, read_webhook_secret};
use holdfast_proto::json::webhook_document;
use holdfast_proto::ledger::command::SetWebhook;
use holdfast_proto::ledger::ids::TenantId;
use holdfast_proto::ledger::webhook::{Webhook, WebhookUrl};
use serde::Deserialize;

use super::call::{Call, changed, listed, ok};
use super::fields::name;
use super::problem::{Answer, Problem};

pub(super) async fn list(call: &Call) -> Answer {
    let (client, after) = call.paging()?;
    let tenant = match call.get("tenant") {
        Some(TenantId::PLATFORM) => Some(TenantId::platform()),
        _ => call.parsed("tenant")?,
    };
    let page = client.webhooks_page(tenant.as_ref().map(TenantId::as_str), &after).await?;
    listed("webhooks", page.webhooks.iter().map(webhook_document), &page.next)
}

pub(super) async fn of_platform(call: &Call) -> Answer {
    let found = call.client.webhooks(Some(TenantId::PLATFORM)).await?;
    ok(webhook_document(
        found.webhooks.first().ok_or_else(|| Problem::not_found("the platform has no webhook"))?,
    ))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewWebhook {
    url: String,
    secret: Option<String>,
    slack: Option<bool>,
}

pub(super) async fn set(call: &Call) -> Answer {
    let NewWebhook { url, secret, slack } = call.body()?;
    let url = WebhookUrl::new(&url).map_err(|error| format!("url {error}"))?;
    let url = if slack == Some(true) { url.for_slack() } else { url };
    let (secret, made) = match secret {
        Some(text) => (read_webhook_secret(&text)?, None),
        None => {
            let (secret, text) = new_webhook_secret();
            // Slack checks no signature.
            (secret, Some(text).filter(|_| !url.is_slack()))
        }
    };
    change(call, Some(Webhook { url, secret }), made).await
}

pub(super) async fn remove(call: &Call) -> Answer {
    change(call, None, None).await
}

/// Without a tenant in the path, the webhook is the platform's.
async fn change(call: &Call, webhook: Option<Webhook>, made: Option<String>) -> Answer {
    let tenant =
        call.part.as_deref().map_or_else(|| Ok(TenantId::platform()), |tenant| name("tenant", tenant))?;
    let answer = call.client.set_webhook(&SetWebhook { tenant, webhook, actor: call.actor()? }).await?;
    let mut document = changed(answer.changed, answer.revision);
    document.extend(made.map(|secret| ("secret".to_owned(), secret.into())));
    ok(document)
}
