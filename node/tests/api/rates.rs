//! Rates and quotas at a node: who may send `rate_tokens`, the deadline of attempts, and shares that follow real usage.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_client::{Client, Command, Done, Request, ReservationId, State};
use holdfast_ledger::command::Settle;
use holdfast_ledger::credential::Holder;
use holdfast_ledger::limits::ATTEMPT_DEADLINE_MS;
use holdfast_ledger::rules::RULES_FLOOR;
use holdfast_ledger::{Amounts, Receipt, Unit};
use holdfast_proto::{ErrorReason, v1};

use crate::access::{ADMIN, closed, hired, start, tenant, told, with};
use crate::client::{self, Ledger, assert_invalid, id, reserve};
use crate::cluster::{Cluster, eventually};
use crate::other_names::{send_as_gateway, signed};

const PLAN: &str = "schema: admissionBudget.v1
routes:
  - { name: all, match: { route: '*' } }
limits:
  budget: { scope: tenant, unit: tokens, period: { limit: 1000000, every: lifetime } }
  local: { scope: global, match: { upstream: local }, unit: slots, concurrency: { limit: 1 } }
  rate: { scope: tenant, match: { tenant: acme }, unit: tokens, bucket: { amount: 1, per: 1m, burst: 1000 } }
  shared: { scope: global, match: { route: shared }, unit: tokens, bucket: { amount: 200, per: 100ms }, wait_max: 1m }
";
const GATEWAY: &str = "hf_edge_secret";
const APP: &str = "hf_app_secret";

/// A closed cluster with the clients of a gateway and of the tenant acme.
async fn found(rules_version: u32) -> (Cluster, [Client; 2]) {
    let cluster = Cluster::found(1, |config| {
        closed(config);
        config.rules_version = rules_version;
    });
    let admin = with(&cluster, ADMIN).await;
    eventually("the node leads", async || admin.publish_plan(PLAN, None, false, "ops").await.ok()).await;
    let gateway = hired(&cluster, &admin, "edge", Holder::Gateway).await;
    let acme = hired(&cluster, &admin, "app", tenant("acme")).await;
    (cluster, [gateway, acme])
}

fn tokens(amount: u64) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, amount)
}

/// A reserve of 5 000 tokens, of which the rate holds 100.
fn likely_reserve() -> v1::ReserveRequest {
    let options = v1::ReserveOptions { rate_tokens: Some(100), ..Default::default() };
    v1::ReserveRequest { options: Some(options), ..reserve(&id(), "acme", 5_000) }
}

fn settle(id: ReservationId, used: u64) -> Command {
    Command::Settle(Settle::new(id, "op".parse().unwrap(), tokens(used)))
}

async fn submit(client: &Client, command: Command) -> Box<Receipt> {
    let Done::Receipt(receipt) = client.submit(command).await.unwrap().done else { panic!("no receipt") };
    receipt
}

fn with_rate_tokens(mut command: holdfast_client::Command, tokens: u64) -> holdfast_client::Command {
    let holdfast_client::Command::Settle(settle) = &mut command else { panic!("{command:?}") };
    settle.rate_tokens = Some(tokens);
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rate_holds_and_books_the_gateways_number_once() {
    let (cluster, [gateway, acme]) = found(RULES_FLOOR).await;
    let reserved = send_as_gateway(&cluster, GATEWAY, likely_reserve()).await.unwrap();
    assert_eq!(reserved.legs.iter().map(|leg| leg.amount).collect::<Vec<_>>(), [5_000, 100]);

    let id = reserved.id.parse().unwrap();
    submit(&gateway, start(id)).await;
    let with_number = with_rate_tokens(settle(id, 4_000), 700);
    assert_eq!(gateway.submit_brief(with_number.clone()).await.unwrap().state, State::Settled);
    for repeated in [with_number, settle(id, 4_000)] {
        assert_eq!(submit(&gateway, repeated).await.used().unwrap().get(Unit::Tokens), Some(4_000));
    }

    // The rate refills 1 token a minute.
    let lines = acme.quota("acme", None).await.unwrap().lines;
    assert!(lines[0].used == 4_000 && (690..=700).contains(&lines[1].used), "{lines:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_tenants_key_nor_a_gateways_caller_can_send_the_number() {
    let (cluster, [gateway, acme]) = found(RULES_FLOOR).await;
    let mut ledger = Ledger::new(cluster.channel(0));
    let refused = send_as_gateway(&cluster, APP, likely_reserve()).await.unwrap_err();
    assert!(refused.reason == ErrorReason::Invalid && refused.message.contains("rate_tokens"), "{refused}");
    let without_mark = ledger.reserve(signed(GATEWAY, likely_reserve())).await;
    assert_invalid(without_mark, "rate_tokens");

    let id = acme.reserve(Request::new("acme", "chat").tokens(90)).await.unwrap().detach().id;
    submit(&acme, start(id)).await;
    for caller in [acme.clone(), acme.as_gateway(), gateway.for_caller(&"acme".parse().unwrap())] {
        let error = caller.submit(with_rate_tokens(settle(id, 90), 1)).await.unwrap_err();
        let (reason, message, _) = told(error);
        assert!(reason == ErrorReason::Invalid && message.contains("rate_tokens"), "{message}");
    }
    let single = v1::SettleRequest { rate_tokens: Some(1), ..client::settle(&id.to_string(), "op", 90) };
    assert_invalid(ledger.settle(signed(APP, single)).await, "rate_tokens");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_slot_of_a_silent_gateway_returns_at_the_deadline_of_its_attempt() {
    let (cluster, [gateway, _]) = found(RULES_FLOOR).await;
    let attempt = async || {
        let mut wire = reserve(&id(), "acme", 1);
        wire.request.as_mut().unwrap().route = "all".into();
        wire.options = Some(v1::ReserveOptions { upstream: Some("local".into()), ..Default::default() });
        send_as_gateway(&cluster, GATEWAY, wire).await.ok()
    };
    let started = submit(&gateway, start(attempt().await.unwrap().id.parse().unwrap())).await;
    assert_eq!(started.expires_at_ms, started.started_at_ms.unwrap() + ATTEMPT_DEADLINE_MS);

    // Each attempt opens a connection, so the test does not poll with attempts until the deadline.

    eventually("the deadline passes", async || (gateway.ledger_ms() >= started.expires_at_ms).then_some(()))
        .await;
    let next = eventually("the slot returns", attempt).await;
    assert!(next.reserved_at_ms >= started.expires_at_ms);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_tenant_with_tiny_holds_gets_no_more_of_a_line_than_an_equal_one() {
    const TURNS: u32 = 120;
    let (_cluster, [gateway, _]) = found(RULES_FLOOR).await;
    let turns = AtomicU32::new(0);
    // Each request uses 100 tokens. Returns the worker's number of the first `TURNS` turns.
    let work = async |tenant: &str, held: u64| {
        let mut own_turns = 0_u32;
        loop {
            let request = Request::new(tenant, "shared").tokens(held).wait(Duration::from_mins(1));
            let mut reservation = gateway.reserve(request).await.unwrap();
            reservation.start("op").await.unwrap();
            reservation.settle(tokens(100)).await.unwrap();
            if turns.fetch_add(1, Ordering::Relaxed) >= TURNS {
                return own_turns;
            }
            own_turns += 1;
        }
    };
    let tiny = join_all((0..4).map(|_| work("tiny", 1)));
    let exact = join_all((0..4).map(|_| work("exact", 100)));
    let (of_tiny, _) = tokio::join!(tiny, exact);
    let of_tiny: u32 = of_tiny.into_iter().sum();
    assert!((45..=75).contains(&of_tiny), "{of_tiny} of {TURNS}");
}
