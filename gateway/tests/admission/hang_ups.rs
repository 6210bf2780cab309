//! Callers hang up and the ledger stalls at any moment. No hold stays, and exactly the acknowledged usage is booked.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use holdfast_client::{Amounts, Request, Unit};
use prost_types::value::Kind;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::entry_points::{ENTRY_POINTS, EntryPoint, EntryPoints, PLAN};
use crate::api::reservations::{new_id, post, reserve};
use crate::cluster::eventually;
use crate::envoy::client::{EnvoyClient, request};
use crate::relay::{Relay, Way};
use crate::world::World;

const DEADLINE_MS: u64 = 1_500;
const HELD: u64 = 5;

/// Returns what Envoy must send back, if the call has made a hold.
async fn call_envoy(envoy: &EnvoyClient, model: &str, hold: &str, tokens: u64) -> Option<String> {
    let mut request =
        request(&[&[("tenant", "acme"), ("model", model), ("usage", "tokens"), ("holdfast_hold", hold)]], 0);
    request.descriptors[0].hits_addend = Some(tokens);
    match envoy.send(request).await.unwrap().dynamic_metadata?.fields.remove("holdfast_hold")?.kind {
        Some(Kind::StringValue(hold)) => Some(hold),
        other => panic!("{other:?}"),
    }
}

/// One request. Each method returns the tokens that the tenant `acme` has to pay for it.
struct Caller {
    model: &'static str,
    begins_after: Duration,
    hangs_up_after: Option<Duration>,
    tokens: u64,
}

impl Caller {
    fn draw(random: &mut ChaCha8Rng) -> Caller {
        Caller {
            model: if random.random() { "closed" } else { "shard" },
            begins_after: Duration::from_millis(random.random_range(0..60)),
            hangs_up_after: random
                .random::<bool>()
                .then(|| Duration::from_millis(random.random_range(0..30))),
            tokens: random.random_range(HELD..50),
        }
    }

    async fn wait_for<T>(&self, call: impl Future<Output = T>) -> Option<T> {
        timeout(self.hangs_up_after.unwrap_or(Duration::MAX), call).await.ok()
    }

    async fn use_proxy(&self, entries: &EntryPoints) -> Option<u64> {
        let body = json!({"model": self.model, "max_tokens": self.tokens});
        if self.hangs_up_after.is_some() {
            // The caller cannot know whether the provider has run it, so another tenant pays.
            self.wait_for(entries.gateway.chat("beta", body)).await;
            return None;
        }
        entries.gateway.chat("acme", body).await.document()["usage"]["total_tokens"].as_u64()
    }

    async fn use_limiter(&self, entries: &EntryPoints) -> Option<u64> {
        let request = Request::new("acme", "chat.generate").model(self.model).tokens(HELD);
        let admitted = self.wait_for(entries.limiter.admit(request)).await?.ok()?;
        if self.tokens.is_multiple_of(4) {
            drop(admitted);
            return Some(HELD);
        }
        admitted.settle(Amounts::NONE.with(Unit::Tokens, self.tokens)).now_or_never();
        Some(self.tokens)
    }

    /// Hangs up only during a stall. An answer that is on its way to Envoy cannot be undone.
    async fn use_envoy(&self, entries: &EntryPoints, stalled: &CancellationToken) -> Option<u64> {
        let hold = tokio::select! {
            biased;
            hold = call_envoy(&entries.envoy, self.model, "new", HELD) => hold?,
            () = stalled.cancelled(), if self.hangs_up_after.is_some() => return None,
        };
        call_envoy(&entries.envoy, self.model, &hold, self.tokens).await;
        Some(self.tokens)
    }

    /// The caller owns its reservation, so it repeats each call until that is acknowledged.
    async fn use_json_api(&self, entries: &EntryPoints, world: &World) -> Option<u64> {
        let id = new_id(world);
        let body =
            json!({"route": "chat.generate", "model": self.model, "amounts": {"tokens": HELD}, "start": {}});
        let reserve =
            async || (reserve(&entries.gateway, "acme", id, body.clone()).await.status == 200).then_some(());
        if self.wait_for(reserve()).await.flatten().is_none() {
            eventually("it is reserved", reserve).await;
        }
        let settle = async || {
            let answer =
                post(&entries.gateway, "acme", id, "settle", json!({"used": {"tokens": self.tokens}})).await;
            (answer.status == 200 || answer.document()["journaled"] == true).then_some(())
        };
        if self.wait_for(settle()).await.flatten().is_none() {
            eventually("it is settled", settle).await;
        }
        Some(self.tokens)
    }
}

/// Runs callers of all entry points while the ledger stalls once. Returns the acknowledged tokens.
async fn run_round(entries: &EntryPoints, world: &World, relay: &Relay, seed: u64) -> u64 {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let stalled = CancellationToken::new();
    let callers: Vec<_> =
        ENTRY_POINTS.repeat(6).into_iter().map(|entry| (entry, Caller::draw(&mut random))).collect();
    let calls = join_all(callers.iter().map(async |(entry, caller)| {
        sleep(caller.begins_after).await;
        match entry {
            EntryPoint::Proxy => caller.use_proxy(entries).await,
            EntryPoint::Limiter => caller.use_limiter(entries).await,
            EntryPoint::Envoy => caller.use_envoy(entries, &stalled).await,
            EntryPoint::JsonApi => caller.use_json_api(entries, world).await,
        }
    }));
    let stall = async {
        sleep(Duration::from_millis(random.random_range(0..120))).await;
        relay.delay(if random.random() { Way::Requests } else { Way::Answers });
        sleep(Duration::from_millis(300)).await;
        stalled.cancel();
        sleep(Duration::from_millis(if seed % 4 == 3 { DEADLINE_MS } else { 100 })).await;
        relay.resume();
    };
    tokio::join!(calls, stall).0.into_iter().flatten().sum()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn random_hang_ups_and_stalls_strand_no_hold_and_lose_no_usage() {
    let (world, relay) =
        Relay::world(&PLAN.replace("open_reservations: 64", "open_reservations: 1000")).await;
    let entries = EntryPoints::start(&world, &relay.address, DEADLINE_MS).await;
    entries.get_shards(&world).await;
    let mut acknowledged = world.used("acme", "tokens").await;
    for seed in 0..12 {
        acknowledged += run_round(&entries, &world, &relay, seed).await;
        println!("after seed {seed}, {acknowledged} tokens are acknowledged");
    }
    world.used("beta", "tokens").await;
    world.used("acme", "tokens").await;
    eventually("all usage is booked", async || {
        (world.line("acme", None, "tokens").await.used >= acknowledged).then_some(())
    })
    .await;
    entries.until_metric("holdfast_gateway_reports_lost_total", 0).await;
    entries.limiter.close().await;
    entries.gateway.stop().await;
    entries.envoy.stop().await;
    assert_eq!(world.used("acme", "tokens").await, acknowledged);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_caller_of_envoy_who_hangs_up_during_the_start_leaves_no_hold() {
    let (world, relay) = Relay::world(PLAN).await;
    let envoy = EntryPoints::start(&world, &relay.address, 30_000).await.envoy;
    envoy.until_healthy().await;
    relay.delay_after("envoy/hold", Way::Answers);
    tokio::select! {
        hold = call_envoy(&envoy, "closed", "new", HELD) => panic!("{hold:?}"),
        () = relay.wait_for("envoy/hold") => {}
    }
    // These calls follow the hang-up on the same connection.
    envoy.until_healthy().await;
    envoy.until_healthy().await;
    relay.resume();
    assert_eq!(world.used("acme", "tokens").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fallback_does_not_meet_the_hold_of_its_first_try() {
    let slots = "  slots: { scope: tenant, unit: slots, concurrency: { limit: 1 } }\n";
    let world = World::new(&crate::world::plan("", slots)).await;
    let gateway = world
        .gateway("a", |config| {
            let upstream = std::mem::take(&mut config.upstream);
            let named = |name: &str| holdfast_gateway::Upstream {
                name: name.into(),
                models: vec![name.into()],
                slots: 1,
                turn_ms: 20,
                ..upstream.clone()
            };
            config.upstreams = vec![named("large"), named("spare")];
            config.fallbacks = [("large".into(), vec!["spare".into()])].into();
        })
        .await;
    let long = crate::client::chat(
        json!({"stream": true, "max_tokens": 500, "metadata": {"stand_in_stall_after": 2}}),
    );
    let _running = gateway.begin("beta", &[], &long).await;
    for _ in 0..10 {
        let answer = gateway.chat("acme", json!({"max_tokens": 1})).await;
        assert!(answer.headers.contains_key("x-holdfast-fallback"), "{} {}", answer.status, answer.text);
        world.used("acme", "slots").await;
    }
}
