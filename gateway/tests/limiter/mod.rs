//! The client crate's `Limiter`, on a real cluster.

mod grpc;
mod money;
mod spans;

use std::assert_matches;
use std::time::Duration;

use holdfast_client::{
    Amounts, CallError, Client, ClientBuilder, Limiter, LimiterError, LimiterOptions, Request, Unit, v1,
};
use holdfast_proto::ledger::credential::Holder;

use crate::admission::shards::{POOL, ROUTE};
use crate::cluster::{apart, eventually};
use crate::world::{World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: year } }\n";

fn settings(world: &World) -> (ClientBuilder, LimiterOptions) {
    let config = world.config("own", |_| {});
    let mut options = LimiterOptions::new(config.name, config.data_dir);
    options.deadline = Duration::from_millis(config.ledger.deadline_ms);
    (Client::builder(config.endpoints), options)
}

pub async fn open(world: &World) -> Limiter {
    let (client, options) = settings(world);
    Limiter::open(client, options).await.unwrap()
}

fn asking(tokens: u64) -> Request {
    Request::new("acme", "chat").tokens(tokens)
}

fn tokens(tokens: u64) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, tokens)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_start_books_what_ran_at_a_crash_and_what_ended_in_an_outage() {
    let mut world = World::new(&plan(ROUTE, &format!("{TOKENS}{POOL}"))).await;
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (client, options) = settings(&world);
    let limiter = runtime.spawn(Limiter::open(client, options)).await.unwrap().unwrap();
    let admit = async |amount| {
        let limiter = limiter.clone();
        runtime.spawn(async move { limiter.admit(asking(amount)).await }).await.unwrap()
    };
    for _ in 0..8 {
        admit(1).await.unwrap().settle(tokens(0)).await;
    }
    eventually("it has a shard", async || {
        limiter.metrics().contains("holdfast_gateway_shards 1\n").then_some(())
    })
    .await;
    let (running, ending) = (admit(100).await.unwrap(), admit(100).await.unwrap());
    world.cluster.stop(0);
    ending.settle(tokens(20)).await;
    let on_shard = admit(5).await.unwrap();
    assert_eq!(on_shard.id(), None);
    on_shard.settle(tokens(3)).await;
    apart(|| drop(runtime));
    drop((running, limiter));

    world.cluster.start(0);
    let _again = eventually("the directory is free", async || {
        let (client, options) = settings(&world);
        Limiter::open(client, options).await.ok()
    })
    .await;
    let has_no_shard = async || {
        world.ledger.shards(v1::ListShardsRequest::default()).await.ok()?.shards.is_empty().then_some(())
    };
    eventually("the shard is closed", has_no_shard).await;
    assert_eq!((world.used("acme", "tokens").await, world.used("acme", "pool").await), (123, 11));
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_at_the_start_says_what_to_do() {
    let mut world = World::new(&plan("", TOKENS)).await;
    let error = async |(client, options)| Limiter::open(client, options).await.unwrap_err();
    let first = open(&world).await;
    let in_use = error(settings(&world)).await;
    assert_matches!(&in_use, LimiterError::Journal(why) if why.contains("its own data_dir"), "{in_use}");
    first.close().await;
    let (client, options) = settings(&world);
    let nameless = error((client, LimiterOptions::new("two\nlines", options.data_dir))).await;
    assert_matches!(&nameless, LimiterError::Invalid(why) if why.contains("`name`"), "{nameless}");

    world.key("acme", "acme").await;
    world.set_key("own", "hf_own_secret", Holder::Gateway).await;
    world.cluster.stop(0);
    let (client, mut options) = settings(&world);
    options.deadline = Duration::from_millis(100);
    let cut_off = Limiter::open(client, options).await.unwrap();
    assert_matches!(cut_off.admit(asking(1)).await, Err(CallError::Unavailable(_)));
    cut_off.close().await;
    world.cluster.configs[0].access.mode = holdfast_node::config::AccessMode::Closed;
    world.cluster.start(0);
    let with = |key: &str| {
        let (client, options) = settings(&world);
        (client.token(key), options)
    };
    for wrong in [settings(&world), with("hf_acme_secret"), with("hf_own_wrong")] {
        let refused = error(wrong).await.to_string();
        assert!(
            refused.contains("holdfast key create NAME --gateway") && !refused.contains("hf_"),
            "{refused}"
        );
    }
    let (client, options) = with("hf_own_secret");
    Limiter::open(client, options).await.unwrap().admit(asking(1)).await.unwrap().release().await;
}
