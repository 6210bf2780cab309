//! Sends the demo traffic of `holdfast dev --sample company` to the gateway.

use std::sync::Arc;
use std::time::Instant;

use holdfast_client::Client;
use holdfast_ledger::labels::{KEY, Labels, LineageId, SetAmount};
use holdfast_ledger::plan::Override;
use holdfast_ledger::record::{Lane, LineageKey};
use holdfast_tls::Connector;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::callers::{CALLERS, CI, CRM, Caller, DEPARTMENT_USD, KEY_USD, USD};
use super::keys::{Company, parse_name};
use super::story::{Verdict, VerdictChange, preface};
use crate::calls::{self, named_actor};
use crate::dev::demo::chat;
use crate::failure::{Failure, Outcome};
use crate::http::Connection;
use crate::output::{Output, print};
use crate::task::task;

impl Company {
    /// Makes two budgets small and sends traffic to the gateway. Uses TLS if there is a connector. Returns only on failure.
    pub async fn demo(
        &self,
        client: &Client,
        gateway: &str,
        tls: Option<Connector>,
        output: Output,
    ) -> Outcome {
        set_budget(client, "key-month", Some(CI.team), (KEY, CI.id), KEY_USD).await?;
        let usd = spent_usd(client, "department-month", CRM.department).await? + DEPARTMENT_USD;
        set_budget(client, "department-month", None, ("department", CRM.department), usd).await?;
        if !output.is_json() {
            print(&preface())?;
        }
        let begun = Instant::now();
        let mut tasks = JoinSet::new();
        let (report, mut changes) = mpsc::channel(CALLERS.len());
        for caller in CALLERS {
            let gateway = Connection::new(gateway, tls.clone());
            let secret = self.secret(caller.key).to_owned();
            tasks.spawn(task(call_again_and_again(gateway, caller, secret, begun, report.clone())));
        }
        drop(report);
        while let Some(change) = changes.recv().await {
            output.show(&change.document(), || change.text())?;
        }
        Ok(())
    }
}

/// What a department has used of a limit, in whole USD.
async fn spent_usd(client: &Client, limit: &str, department: &str) -> Outcome<u64> {
    let labels =
        Labels::new([("department", department)]).map_err(|error| Failure::failed(error.to_string()))?;
    let quota = client.quota_global(&labels).await;
    let quota = quota.map_err(|error| calls::failure(&format!("quota of {department}"), error))?;
    Ok(quota.lines.iter().find(|line| line.limit_id == limit).map_or(0, |line| line.used / USD))
}

/// Does what `holdfast limit set` does.
async fn set_budget(
    client: &Client,
    limit: &str,
    team: Option<&str>,
    label: (&str, &str),
    usd: u64,
) -> Outcome {
    let tenant = team.map(parse_name).transpose()?;
    let lane = Lane::Enforced;
    let key = LineageKey {
        limit: parse_name(limit)?,
        tenant,
        user: None,
        route: None,
        model: None,
        region: None,
        lane,
    };
    let labels = Labels::new([label]).map_err(|error| Failure::failed(error.to_string()))?;
    let set = SetAmount {
        subject: Arc::new(LineageId::new(&key, &labels)),
        amount: Some(Override::Amount { amount: usd * USD, burst: None }),
        actor: named_actor()?,
    };
    client
        .set_amount(&set)
        .await
        .map(drop)
        .map_err(|error| calls::failure(&format!("limit set {limit}"), error))
}

/// Sends one caller's requests, and reports each change of their outcome. A refused caller keeps sending, so that it is
/// admitted again when somebody raises the limit.
async fn call_again_and_again(
    mut gateway: Connection,
    caller: Caller,
    secret: String,
    begun: Instant,
    report: mpsc::Sender<VerdictChange>,
) {
    let bearer = format!("Bearer {secret}");
    let run = caller.run.map(|run| ("x-run-id", run));
    let headers: Vec<(&str, &str)> = [("authorization", bearer.as_str())].into_iter().chain(run).collect();
    let mut ticks = tokio::time::interval(caller.pause);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut last_verdict = None;
    let mut admitted = 0;
    loop {
        ticks.tick().await;
        let answer = chat(&mut gateway, &headers, caller.tokens).await;
        let verdict = answer.map_or_else(Verdict::Failed, |answer| Verdict::from_response(&answer));
        if last_verdict.as_ref() != Some(&verdict) {
            let change = VerdictChange { at: begun.elapsed(), caller, verdict: verdict.clone(), admitted };
            if report.send(change).await.is_err() {
                return;
            }
        }
        admitted += u64::from(verdict == Verdict::Admitted);
        last_verdict = Some(verdict);
    }
}
