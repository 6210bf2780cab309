//! The part of the `Plans` service for webhooks.

use std::collections::BTreeMap;

use holdfast_ledger::command::SetWebhook;
use holdfast_ledger::event::Act;
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::webhook::WebhookRow;
use holdfast_ledger::{Book, Command};
use holdfast_proto::convert::answers::encode_webhook_set;
use holdfast_proto::convert::webhooks::{encode_webhook, owner};
use holdfast_proto::{Failure, v1};
use tonic::Request;

use super::plans::PlansService;
use crate::api::{deadline, failures, pages};
use crate::webhooks::audience::{owners, should_receive};

impl PlansService {
    pub(super) async fn propose_webhook(
        &self,
        request: Request<v1::SetWebhookRequest>,
    ) -> Result<v1::SetWebhookResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let set = Command::SetWebhook(SetWebhook::try_from(request.get_ref())?);
        self.cx.refuse_twins_in(&set, at).await?;
        let (answer, revision) = self.cx.propose_one(set, at).await?;
        encode_webhook_set(&answer, revision)
    }

    pub(super) async fn propose_test_event(
        &self,
        request: Request<v1::TestWebhookRequest>,
    ) -> Result<v1::TestWebhookResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let actor = self.cx.actor(None).ok_or_else(|| failures::node_failed("the caller has no name"))?;
        let act = Act { kind: "WEBHOOK_TESTED".into(), actor, what: "alerts of Holdfast arrive here".into() };
        let (_, revision) = self.cx.propose_one(Command::RecordAct(Box::new(act)), at).await?;
        Ok(v1::TestWebhookResponse { revision })
    }

    pub(super) async fn read_webhooks(
        &self,
        request: Request<v1::ListWebhooksRequest>,
    ) -> Result<v1::ListWebhooksResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::ListWebhooksRequest { tenant, stale, page } = request.into_inner();
        let tenant = tenant.map(|tenant| owner("tenant", &tenant)).transpose()?;
        let after = pages::parse_after::<TenantId>(page.as_ref())?;
        self.cx.wait_for_read_point(stale, at).await?;
        let wanted = |row: &WebhookRow| match &tenant {
            Some(tenant) => *tenant == row.tenant,
            None => !row.tenant.is_platform(),
        };
        // Reads one row more than a page holds, to find out whether there are more.
        let rows_max = page.as_ref().map_or(usize::MAX, |page| self.cx.entries_max(page.entries_max) + 1);
        let (revision, mut webhooks) = self.cx.replica().read(|book| {
            let rows = book.webhooks_after(after.as_ref()).filter(|row| wanted(row)).take(rows_max);
            let mut webhooks = rows.map(|row| (row.tenant.clone(), encode_webhook(row))).collect();
            count_waiting(book, &mut webhooks);
            (book.revision(), webhooks)
        });
        for (tenant, entry) in &mut webhooks {
            entry.last_delivered_ms = self.cx.deliveries.last_ms(tenant).filter(|at| *at >= entry.set_at_ms);
            if let Some((failures, problem)) = self.cx.deliveries.problem(tenant) {
                entry.failures = failures;
                entry.problem = Some(problem);
            }
        }
        let (webhooks, next) =
            self.cx.fill_page(page.as_ref(), webhooks.into_values(), |entry| entry.tenant.clone())?;
        Ok(v1::ListWebhooksResponse { revision, webhooks, next })
    }
}

/// Counts the events that wait for each webhook, in one pass over the events for all webhooks.
fn count_waiting(book: &Book, webhooks: &mut BTreeMap<TenantId, v1::WebhookEntry>) {
    let from = webhooks.values().map(|entry| entry.cursor.saturating_add(1)).min().unwrap_or(u64::MAX);
    for event in book.events_from(from) {
        for owner in owners(&event.kind) {
            let Some(entry) = webhooks.get_mut(&owner) else { continue };
            if event.sequence > entry.cursor && should_receive(&owner, entry.slack || entry.text, &event.kind)
            {
                entry.waiting += 1;
                entry.waiting_since_ms.get_or_insert(event.at_ms);
            }
        }
    }
}
