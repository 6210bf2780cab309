//! The `Limiter` on a ledger in memory. Time is virtual: a sleep ends as soon as all tasks are idle.

mod endings;
mod layer;
mod meter;
mod money;
mod outages;
mod yielding;

use std::time::Duration;

use holdfast_client::admission::memory::MemoryLedger;
use holdfast_client::{
    Admitted, Amounts, CallError, ErrorReason, Limiter, Receipt, Request, ReservationId, Unit, v1,
};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: year } }\n";
const POOL: &str = "  pool: { scope: tenant, unit: requests, period: { limit: 100, every: lifetime } }\n";
const SHARDS: &str = "    on_unavailable: shard
    emergency: { per_gateway_max: { tokens: 100_000 }, total_max: { tokens: 100_000 } }
";

/// A plan with one route for all requests, further keys of the route, and limits.
fn plan(route: &str, limits: &str) -> String {
    format!(
        "schema: admissionBudget.v1\ncurrency: EUR\nroutes:\n  - name: all\n    match: {{ route: \"*\" }}\n{route}limits:\n{limits}"
    )
}

struct World {
    ledger: MemoryLedger,
}

impl World {
    fn new(plan: &str) -> World {
        World { ledger: MemoryLedger::new(plan).unwrap() }
    }

    fn open(&self) -> Limiter {
        self.ledger.open_limiter(|_| {}).unwrap()
    }

    fn line(&self, tenant: &str, limit: &str) -> v1::QuotaLine {
        let lines = self.ledger.read(|book, now_ms| book.quota(&tenant.parse().unwrap(), None, now_ms));
        lines.iter().map(v1::QuotaLine::from).find(|line| line.limit_id == limit).unwrap()
    }

    fn receipt(&self, id: Option<ReservationId>) -> Receipt {
        self.ledger.read(|book, now_ms| book.reservation(id.unwrap(), now_ms)).unwrap()
    }

    /// Lets the background work end. Returns what was used of a limit, on which nothing may be held then.
    async fn used(&self, tenant: &str, limit: &str) -> u64 {
        pass_seconds(5).await;
        let line = self.line(tenant, limit);
        assert_eq!(line.held, 0, "{line:?}");
        line.used
    }
}

async fn pass_seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

fn asking(tokens: u64) -> Request {
    Request::new("acme", "chat").tokens(tokens)
}

fn tokens(tokens: u64) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, tokens)
}

async fn reason(admitting: impl Future<Output = Result<Admitted, CallError>>) -> ErrorReason {
    admitting.await.unwrap_err().reason().unwrap()
}

/// Sends requests that use nothing, and waits for the next round of the shards.
async fn get_shards(limiter: &Limiter, requests: &[Request]) {
    for request in requests.iter().cycle().take(5 * requests.len()) {
        limiter.admit(request.clone()).await.unwrap().release().await;
    }
    pass_seconds(12).await;
}
