//! Set or remove a tenant's webhook. This opens no new generation.
//!
//! The *cursor* of a webhook is the number of the last event that was handled for it.

use crate::answer::{Answer, Refusal};
use crate::book::Book;
use crate::command::SetWebhook;
use crate::event::EventKind;
use crate::ids::TenantId;
use crate::limits::WEBHOOKS_MAX;
use crate::webhook::WebhookRow;

impl Book {
    pub(super) fn apply_set_webhook(&mut self, set: &SetWebhook) -> Result<Answer, Refusal> {
        let SetWebhook { tenant, webhook, actor } = set;
        let existing = self.webhooks.get(tenant);
        if existing.map(|row| &row.webhook) == webhook.as_ref() {
            return Ok(Answer::Webhook { changed: false });
        }
        if existing.is_none() && self.webhooks.len() >= WEBHOOKS_MAX {
            return Err(Refusal::Overloaded { ceiling: "webhooks" });
        }
        // A changed webhook continues where the old one was. A new webhook begins with the event that says that it was set.
        let cursor = existing.map_or(self.header.event_sequence, |row| row.cursor);
        match webhook {
            Some(webhook) => self.put_webhook(WebhookRow {
                tenant: tenant.clone(),
                webhook: webhook.clone(),
                cursor,
                set_at_ms: self.header.clock_ms,
                actor: actor.clone(),
            }),
            None => self.take_webhook(tenant),
        }
        let tenant = tenant.clone();
        let removed = webhook.is_none();
        let actor = actor.clone();
        self.push_event(EventKind::WebhookSet { tenant, removed, actor });
        Ok(Answer::Webhook { changed: true })
    }

    /// Stores a tenant's row and removes the previous one.
    pub(super) fn put_webhook(&mut self, row: WebhookRow) {
        self.take_webhook(&row.tenant);
        self.small_sum = self.small_sum.wrapping_add(row.hash());
        self.webhooks.insert(row.tenant.clone(), row);
    }

    fn take_webhook(&mut self, tenant: &TenantId) {
        if let Some(row) = self.webhooks.remove(tenant) {
            self.small_sum = self.small_sum.wrapping_sub(row.hash());
        }
    }
}
