//! Waits until nothing runs, and reads the ledger at the end of a run.

use holdfast_client::{CallError, v1};
use holdfast_proto::usage::row_json;

use super::World;
use super::clock::{PATIENCE, wait_until};
use crate::history::{Balance, Event, Rest, Row, Subject};

/// A write of this length may have kept a gateway's probe from getting its answer in time.
const STALL_MS: u64 = 1_000;

impl World {
    pub(super) async fn wait_for_rest(&self) {
        self.expect_soon("all reservations end", async || {
            self.list_open().await.is_ok_and(|open| open.is_empty())
        })
        .await;
    }

    /// Waits for a condition. If it does not come, the history says so, and the run waits for no further one.
    pub(super) async fn expect_soon(&self, what: &str, condition: impl AsyncFnMut() -> bool) {
        let has_given_up = !self.overdue.lock().is_empty();
        if !has_given_up && !wait_until(PATIENCE, condition).await {
            let open = self.list_open().await;
            self.overdue.lock().push(format!("gave up waiting until {what}; open: {open:?}"));
        }
    }

    async fn list_open(&self) -> Result<Vec<String>, CallError> {
        let mut open = Vec::new();
        let mut after = String::new();
        loop {
            let page = self.ledger.client.open_reservations_page(None, &after).await?;
            open.extend(page.receipts.iter().map(|receipt| format!("{receipt:?}")));
            if page.next.is_empty() {
                return Ok(open);
            }
            after = page.next;
        }
    }

    /// A gateway that stops returns its shards, and reports what ran without the ledger.
    pub(super) async fn stop_and_read(&self) -> Result<Rest, String> {
        self.gateways.stop().await;
        let has_stalled = self.writes.lock().iter().any(|(from_ms, to_ms)| to_ms - from_ms >= STALL_MS);
        if has_stalled {
            // A gateway that takes a stall for an outage returns its shards only at its next start.
            self.gateways.start_again().await;
            self.gateways.stop().await;
        }
        if let Some(limiter) = self.limiter.clone() {
            limiter.close().await;
        }
        self.ledger.repeat("read the ledger", async || self.read_rest().await).await
    }

    async fn read_rest(&self) -> Result<Rest, CallError> {
        let client = &self.ledger.client;
        let mut rest = Rest { open: self.list_open().await?, ..Rest::default() };
        let shards = client.shards(v1::ListShardsRequest::default()).await?.shards;
        rest.open.extend(shards.iter().map(|shard| format!("{shard:?}")));
        rest.open.extend(self.overdue.lock().clone());

        let with_receipts = v1::ListUsageRequest { whole: true, ..Default::default() };
        let mut pages = client.usage_rows(with_receipts, false);
        while let Some(page) = pages.next().await? {
            let rows = page.rows.iter().filter(|row| !row.tenant.is_empty()).map(|row| self.convert_row(row));
            rest.rows.extend(rows.filter(|row| !matches!(row.kind.as_str(), "event" | "refusals")));
        }
        let search = v1::SearchBalancesRequest { most: 1_000, ..Default::default() };
        rest.balances =
            client.search_balances(search).await?.lines.into_iter().map(convert_balance).collect();
        let mut events = client.events(1, false, None);
        while let Some(page) = events.next().await? {
            let is_judged =
                |event: &v1::Event| !event.shadow && matches!(event.kind.as_str(), "CROSSED" | "BREACHED");
            rest.events.extend(page.into_iter().filter(is_judged).map(convert_event));
        }

        rest.findings
            .extend(client.audit().await?.violations.iter().map(|violation| format!("{violation:?}")));
        // A member may need a moment to get the last rows.
        let mut last_check = String::new();
        let is_clean = wait_until(PATIENCE, async || {
            let verified = client.verify_usage(|_, _, _| ()).await;
            last_check = format!("{verified:?}");
            verified.is_ok_and(|verified| verified.is_clean())
        });
        if !is_clean.await {
            rest.findings.push(last_check);
        }
        Ok(rest)
    }

    fn convert_row(&self, row: &v1::UsageRow) -> Row {
        let columns: Row =
            serde_json::from_value(row_json(row)).expect("the columns have their documented types");
        let convert_time = |unix_ms: u64| (unix_ms > 0).then(|| self.clock.convert_unix_ms(unix_ms));
        Row {
            reserved_ms: row.receipt.as_ref().and_then(|receipt| convert_time(receipt.reserved_at_ms)),
            started_ms: convert_time(row.started_at_ms),
            ended_ms: convert_time(row.ended_at_ms),
            ..columns
        }
    }
}

fn convert_balance(entry: v1::TopLine) -> Balance {
    let quota = entry.quota.unwrap_or_default();
    let key = find_key(&quota.labels);
    let subject =
        Subject { limit: quota.limit_id, tenant: entry.tenant, user: quota.user, key, model: quota.model };
    Balance { subject, used: quota.used, disputed: quota.disputed, held: quota.held }
}

fn convert_event(event: v1::Event) -> Event {
    let key = find_key(&event.labels);
    let limit = event.limit.unwrap_or_default();
    let subject = Subject { limit, tenant: event.tenant, user: event.user, key, model: event.model };
    Event { kind: event.kind, subject, percent: event.percent }
}

fn find_key(labels: &[v1::Label]) -> Option<String> {
    labels.iter().find(|label| label.name == "key").map(|label| label.value.clone())
}
