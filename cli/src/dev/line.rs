//! A line that always stands in the demo: two teams run jobs with more workers than the provider has slots. The jobs have a
//! model of their own, so no other request waits.

use std::time::Duration;

use holdfast_client::Client;
use holdfast_tls::Connector;
use serde_json::json;
use tokio::task::JoinSet;

use super::demo::send_chat;
use super::sample::Sample;
use crate::calls::read_active_plan;
use crate::failure::Outcome;
use crate::http::Connection;
use crate::task::task;

pub(super) const UPSTREAM: &str = "default";
pub(super) const JOB_MODEL: &str = "local";
/// How long an answer takes. With two slots, the jobs send less than one request a second.
pub(super) const JOB_ANSWER_MS: u64 = 3_000;
const QUOTA: &str = "local-slots";
/// The tenant and the user of each worker.
const WORKERS: [(&str, &str); 7] = [
    ("evals", "lena"),
    ("evals", "lena"),
    ("evals", "lena"),
    ("evals", "lena"),
    ("platform", "emil"),
    ("platform", "emil"),
    ("platform", "farah"),
];
/// Keeps a refused worker from spinning.
const PAUSE: Duration = Duration::from_secs(1);

/// The sample's plan, with the quota and the price of the jobs' model.
pub(super) fn add_quota(sample: Sample) -> String {
    let currency = match sample {
        Sample::ThreeLevel => "CNY",
        Sample::Company => "USD",
    };
    let prices =
        format!("\n  models:\n    {JOB_MODEL}: {{ input: 0.10 {currency}, output: 0.40 {currency} }}\n");
    let limits = format!(
        "
limits:
  # A provider's quota. The jobs of the demo wait for it.
  {QUOTA}:
    scope: global
    unit: slots
    match: {{ upstream: {UPSTREAM}, model: {JOB_MODEL} }}
    concurrency: {{ limit: 2 }}
    wait_max: 2m

"
    );
    sample.plan().replacen("\n  models:\n", &prices, 1).replacen("\nlimits:\n", &limits, 1)
}

/// Starts the workers if the active plan has their quota. They stop when the result is dropped.
pub async fn spawn_jobs(client: &Client, gateway: &str, tls: Option<Connector>) -> Outcome<JoinSet<()>> {
    let mut workers = JoinSet::new();
    if read_active_plan(client).await?.limits.iter().any(|limit| limit.id.as_str() == QUOTA) {
        for (tenant, user) in WORKERS {
            workers.spawn(task(run_worker(Connection::new(gateway, tls.clone()), tenant, user)));
        }
    }
    Ok(workers)
}

async fn run_worker(mut gateway: Connection, tenant: &'static str, user: &'static str) {
    let body = json!({
        "model": JOB_MODEL,
        "messages": [{"role": "user", "content": "Grade this answer."}],
        "max_completion_tokens": 20,
        "metadata": {"stand_in_delay_ms": JOB_ANSWER_MS.to_string()},
    });
    loop {
        // The console shows the outcomes.
        drop(send_chat(&mut gateway, &[("x-tenant", tenant), ("x-user", user)], &body).await);
        tokio::time::sleep(PAUSE).await;
    }
}
