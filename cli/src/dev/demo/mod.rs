//! Demo traffic through the gateway: under the sample plan, some requests are soon admitted, some degraded, some refused.
//!
//! The *ladder tenant* uses up its monthly budget, so it passes through all quota tiers: normal, degraded and refused.

mod log;
mod request;
mod scenario;

use std::time::{Duration, Instant};

use holdfast_client::Client;
use holdfast_proto::v1;
use holdfast_tls::Connector;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use self::log::{DemoLog, FinishedRequest};
pub(super) use self::request::{chat, send_chat};
use self::scenario::{Caller, LADDER_LIMIT, LADDER_TOKENS};
use super::month::set_amount;
use crate::calls;
use crate::failure::Outcome;
use crate::http::Connection;
use crate::output::print;
use crate::task::task;

/// The model that the callers request. The sample plan replaces it by a cheaper one for tenants near their limit.
const MODEL: &str = "large";
/// Outcomes that may wait to be shown. If the terminal is slower, the callers wait.
const SEEN_WAITING_MAX: usize = 256;
/// When the counts are shown: after these times, then at every `SUMMARY_EVERY_S`.
const SUMMARY_AFTER_S: [u64; 2] = [10, 30];
const SUMMARY_EVERY_S: u64 = 60;
/// A user gets another name after this many requests, so that a long demo does not end at the user's daily limit.
const REQUESTS_PER_NAME: u64 = 150;
/// Names to try for the tenant that goes through all tiers.
const LADDER_TENANTS_MAX: u32 = 1_000;

/// Sends demo traffic to the gateway. Uses TLS if there is a connector. Returns only on failure.
pub async fn demo(client: &Client, gateway: &str, tls: Option<Connector>) -> Outcome {
    let callers = scenario::callers(&ladder_tenant(client).await?);
    let begun = Instant::now();
    let (report, mut seen) = mpsc::channel(SEEN_WAITING_MAX);
    let mut tasks = JoinSet::new();
    for caller in callers {
        let gateway = Connection::new(gateway, tls.clone());
        tasks.spawn(task(call_again_and_again(gateway, caller, report.clone())));
    }
    drop(report);
    print("Demo traffic; a line for everything that happens for the first time:\n\n")?;
    let mut log = DemoLog::default();
    let mut summaries = 0;
    loop {
        let next = begun + Duration::from_secs(summary_at(summaries));
        tokio::select! {
            one = seen.recv() => match one {
                Some(one) => print(&log.note(begun.elapsed(), &one).unwrap_or_default())?,
                None => return Ok(()),
            },
            () = tokio::time::sleep_until(next.into()) => {
                summaries += 1;
                print(&log.summary())?;
            }
        }
    }
}

/// Seconds after the start at which summary number `n` is shown.
fn summary_at(n: usize) -> u64 {
    match SUMMARY_AFTER_S.get(n) {
        Some(seconds) => *seconds,
        None => SUMMARY_EVERY_S * (n - SUMMARY_AFTER_S.len() + 1) as u64,
    }
}

async fn call_again_and_again(
    mut gateway: Connection,
    caller: Caller,
    report: mpsc::Sender<FinishedRequest>,
) {
    let mut ticks = tokio::time::interval(caller.pause);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for number in 0_u64.. {
        ticks.tick().await;
        let name = match number / REQUESTS_PER_NAME {
            0 => caller.user.to_owned(),
            renames => format!("{}-{}", caller.user, renames + 1),
        };
        let finished = request::send_one(&mut gateway, &caller, name).await;
        if report.send(finished).await.is_err() {
            return;
        }
    }
}

/// Chooses the ladder tenant: the first of `demo`, `demo-2` and so on that has no usage. An earlier demo with the same
/// data directory may have used some of them. If the plan has `LADDER_LIMIT`, this tenant gets a small amount of it.
async fn ladder_tenant(client: &Client) -> Outcome<String> {
    for number in 1..=LADDER_TENANTS_MAX {
        let tenant = if number == 1 { "demo".to_owned() } else { format!("demo-{number}") };
        let quota = client.quota(&tenant, None).await;
        let quota = quota.map_err(|error| calls::failure(&format!("quota of {tenant}"), error))?;
        let tenant_level = v1::Level::Tenant as i32;
        if quota.lines.iter().all(|balance| balance.level != tenant_level || balance.used + balance.held == 0)
        {
            if quota.lines.iter().any(|balance| balance.limit_id == LADDER_LIMIT) {
                let set = set_amount((LADDER_LIMIT, Some(&tenant), None, None), LADDER_TOKENS)?;
                client.set_amount(&set).await.map_err(|error| calls::failure("setting an amount", error))?;
            }
            return Ok(tenant);
        }
    }
    Ok("demo".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_come_soon_and_then_rarely() {
        let at: Vec<u64> = (0..5).map(summary_at).collect();
        assert_eq!(at, [10, 30, 60, 120, 180]);
    }
}
