//! Background load for `holdfast bench --shards`: simulated gateways that renew their emergency shards.

use std::time::Duration;

use holdfast_client::{CallError, Client, v1};
use holdfast_ledger::ids::ShardId;
use tokio::time::{Instant, interval_at};

use super::Plan;
use crate::calls;
use crate::failure::Outcome;
use crate::show::wall_clock_ms;

/// The route of the shards, from scripts/plans/bench.yaml.
const ROUTE: &str = "shards";
/// Shards of each gateway.
const SHARDS: u32 = 128;
/// How often each gateway renews all its shards.
const RENEWAL: Duration = Duration::from_mins(1);

/// A gateway with its shards.
struct Gateway {
    name: String,
    secret: String,
    requests: Vec<v1::ShardAsk>,
}

/// Registers the gateways and takes their shards. The returned future renews the shards.
pub async fn take(client: &Client, plan: &Plan) -> Outcome<impl Future<Output = Outcome> + use<>> {
    let run = wall_clock_ms();
    let gateways: Vec<_> = (0..plan.shards).map(|number| Gateway::new(plan, run, number)).collect();
    for Gateway { name, secret, .. } in &gateways {
        let registered = client.register_gateway(name, secret, 0).await;
        registered.map_err(|error| calls::failure("register a gateway", error))?;
    }
    for gateway in &gateways {
        gateway.renew(client).await?;
    }
    let client = client.clone();
    let pause = RENEWAL / plan.shards.max(1);
    Ok(async move {
        let mut turns = interval_at(Instant::now() + pause, pause);
        for gateway in gateways.iter().cycle() {
            turns.tick().await;
            gateway.renew(&client).await?;
        }
        Ok(())
    })
}

impl Gateway {
    fn new(plan: &Plan, run: u64, number: u32) -> Gateway {
        let amount = v1::UnitAmount { unit: v1::Unit::Tokens.into(), amount: 10 };
        let make_request = |shard: u32| v1::ShardAsk {
            id: ShardId::from_parts(run, rand::random()).to_string(),
            subject: Some(v1::ShardSubject {
                tenant: format!("{}{}", plan.tenant_prefix, (number * 7 + shard) % plan.accounts),
                route: ROUTE.into(),
                ..v1::ShardSubject::default()
            }),
            amounts: Some(v1::Amounts { amounts: vec![amount] }),
            ..Default::default()
        };
        Gateway {
            name: format!("bench-{run}-{number}"),
            secret: format!("{:032x}", rand::random::<u128>()),
            requests: (0..SHARDS).map(make_request).collect(),
        }
    }

    async fn renew(&self, client: &Client) -> Outcome {
        let answers = client.issue_shards(&self.name, &self.secret, self.requests.clone()).await;
        let answers = answers.map_err(|error| calls::failure("take shards", error))?;
        match answers.into_iter().find_map(Result::err) {
            None => Ok(()),
            Some(refusal) => Err(calls::failure("take shards", CallError::Rejected(refusal))
                .advise("The active plan needs the route `shards` of scripts/plans/bench.yaml.")),
        }
    }
}
