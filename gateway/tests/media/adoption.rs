//! Batches and background responses whose gateway is lost.

use holdfast_client::{Amounts, Command, Done, Unit};
use holdfast_gateway::{Dialect, GatewayConfig};
use holdfast_proto::ledger::command::Settle;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::json;

use super::batches::{BATCHES, LARGE, MESSAGE_BATCHES, asks, create, id_of, never_asks, request, send};
use super::two_gateways::{
    KINDS, RESPONSES, begin, begin_stream, delete, entries, nothing_runs, response, slow,
};
use super::{LIMITS, world};
use crate::client::read;
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

async fn hasty_world() -> World {
    World::new(&plan("    usage_deadline: 4s\n", LIMITS)).await
}

/// Starts a gateway on an empty directory.
async fn anew(world: &World, name: &str, adjust: fn(&mut GatewayConfig)) -> RunningGateway {
    let gateway = world.gateway(name, |config| {
        adjust(config);
        config.data_dir.set_extension(rand::random::<u64>().to_string());
    });
    gateway.await
}

async fn all_are_settled(world: &World) {
    for (tenant, _) in KINDS {
        assert_eq!(world.used(tenant, "money").await, 2 * LARGE, "{tenant}");
    }
    nothing_runs(world).await;
    world.audit().await;
}

/// The receipts of the work that the registry has.
async fn running(world: &World) -> Vec<holdfast_client::Receipt> {
    let mut receipts = Vec::new();
    for key in entries(world, "running_work").await.into_iter().filter_map(|entry| entry.key) {
        if key.tenant.is_some() {
            let decided = world.ledger.get(key.name.parse().unwrap()).await.unwrap();
            let Done::Receipt(receipt) = decided.done else { panic!("no receipt") };
            receipts.push(*receipt);
        }
    }
    receipts
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_with_an_empty_directory_settles_its_earlier_work() {
    let world = world().await;
    let gateway = world.gateway("a", never_asks).await;
    for kind in KINDS {
        begin(&gateway, kind, json!({})).await;
    }
    drop(gateway);
    let _gateway = anew(&world, "a", asks).await;
    all_are_settled(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_gateway_adopts_the_work_of_a_lost_one() {
    let world = hasty_world().await;
    let (lost, _other) = (world.gateway("a", never_asks).await, world.gateway("b", asks).await);
    for kind in KINDS {
        begin(&lost, kind, json!({})).await;
    }
    let (_stream, _) = begin_stream(&lost, "streams", json!({"stand_in_tokens_per_s": 20})).await;
    drop(lost);
    all_are_settled(&world).await;
    assert_eq!(world.used("streams", "money").await, 2 * LARGE);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn adopted_work_is_renewed_before_its_usage_is_unknown() {
    let world = World::new(&plan("    usage_deadline: 12s\n", LIMITS)).await;
    let (lost, other) = (world.gateway("a", never_asks).await, world.gateway("b", asks).await);
    let path = begin(&lost, ("acme", BATCHES), slow(BATCHES)).await;
    // A gateway that has another provider must leave the work alone.
    let elsewhere = holdfast_stand_in::StandIn::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", elsewhere.address());
    tokio::spawn(elsewhere.run(std::future::pending()));
    drop(lost);
    let foreign = world.gateway("a", |config| {
        asks(config);
        config.upstream.url = url;
        config.data_dir.set_extension("new");
    });
    let _foreign = foreign.await;
    let first_ms = running(&world).await[0].expires_at_ms;
    eventually("the first deadline has passed", async || (world.ledger.ledger_ms() > first_ms).then_some(()))
        .await;
    assert_eq!(running(&world).await[0].state, holdfast_client::State::Started);
    assert_eq!(send(&other, "acme", "POST", &format!("{path}/cancel")).await.status, 200);
    assert_eq!(world.used("acme", "money").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn real_usage_corrects_an_estimate() {
    let world = world().await;
    let gateway = world.gateway("a", never_asks).await;
    for kind in KINDS {
        begin(&gateway, kind, json!({})).await;
    }
    drop(gateway);
    for receipt in running(&world).await {
        let (id, operation) = (receipt.id, receipt.operation.unwrap());
        let guess = Settle { estimated: true, ..Settle::new(id, operation, Amounts::NONE) };
        world.ledger.submit(Command::Settle(guess)).await.unwrap();
        assert!(receipt.reserved.get(Unit::Micros) > Some(10 * LARGE));
    }
    assert!(world.used("acme", "money").await > 10 * LARGE);
    let _gateway = anew(&world, "a", asks).await;
    nothing_runs(&world).await;
    all_are_settled(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_whose_only_upstream_stores_no_responses_resumes_its_batches() {
    let world = world().await;
    let anthropic = |pause_ms: u64| {
        move |config: &mut GatewayConfig| {
            (config.upstream.dialect, config.response_pause_ms) = (Dialect::Anthropic, pause_ms);
        }
    };
    let gateway = world.gateway("a", anthropic(3_600_000)).await;
    begin(&gateway, ("acme", MESSAGE_BATCHES), json!({})).await;
    gateway.stop().await;
    let _gateway = world.gateway("a", anthropic(20)).await;
    assert_eq!(world.used("acme", "money").await, 2 * LARGE);
}

#[tokio::test(flavor = "multi_thread")]
async fn work_that_the_ledger_cannot_store_is_cancelled_and_its_id_is_not_told() {
    let mut world = world().await;
    let gateway = world.gateway("a", asks).await;
    let post = async |tenant: &str, streams: bool| {
        let mut body = response(tenant, json!({"stand_in_delay_ms": 4_000, "stand_in_tokens_per_s": 1}));
        body["stream"] = streams.into();
        gateway.post(&format!("{RESPONSES}?key=hunter2"), &[("x-tenant", tenant)], &body).await
    };
    let fails = async {
        eventually("the provider has both", async || (world.seen.count() == 2).then_some(())).await;
        let stored = entries(&world, "running_work").await;
        crate::cluster::apart(|| world.cluster.stop(0));
        stored
    };
    let (whole, streamed, stored) = tokio::join!(post("acme", false), post("beta", true), fails);
    assert_eq!(stored.len(), 2);
    for entry in stored {
        assert!(!String::from_utf8_lossy(&entry.value.unwrap().bytes).contains("hunter2"));
    }
    assert_eq!(whole.status, 503);
    assert!(!whole.text.contains("resp_") && !streamed.text.contains("resp_"));
    // The work is charged, so an SDK must not repeat it by itself.
    assert_eq!(whole.headers.get("x-should-retry").map(|advice| advice.as_bytes()), Some(&b"false"[..]));
    for text in [&whole.text, &streamed.text] {
        assert!(text.contains("is charged") && !text.contains("not served"), "{text}");
    }
    world.cluster.start(0);
    for tenant in ["acme", "beta"] {
        assert!((1_000..1_100).contains(&world.used(tenant, "tokens").await), "{tenant}");
    }
    nothing_runs(&world).await;
}

/// `SEED` repeats a run, or tries another one.
#[tokio::test(flavor = "multi_thread")]
async fn the_ledger_equals_the_bill_of_the_provider() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("SEED={seed}");
    let (world, mut random) = (hasty_world().await, ChaCha8Rng::seed_from_u64(seed));
    // The first gateway never polls by itself, so it has unsettled batches when it is lost.
    let mut gateways = vec![world.gateway("a", never_asks).await, world.gateway("b", asks).await];
    let (tenants, mut batches) = (["acme", "beta"], Vec::new());
    let lost_at = random.random_range(20..40);
    for step in 0..60 {
        if step == lost_at {
            drop(gateways.remove(0));
            gateways.insert(0, anew(&world, "c", asks).await);
        }
        let gateway = &gateways[step % 2];
        if batches.is_empty() || random.random_bool(0.5) {
            let (tenant, path) =
                (tenants[random.random_range(0..2)], [BATCHES, MESSAGE_BATCHES][random.random_range(0..2)]);
            let lines = Vec::from_iter((0..random.random_range(1..5)).map(|_| {
                let orders = match random.random_range(0..6) {
                    0 => json!({"stand_in_status": 400}),
                    1 => json!({"stand_in_stall_after": 0}),
                    _ => json!({"stand_in_delay_ms": random.random_range(0..300)}),
                };
                let mut line = request(["large", "small"][random.random_range(0..2)], orders);
                line["metadata"]["stand_in_tokens"] = random.random_range(1..500).into();
                line["metadata"]["stand_in_prompt_tokens"] = (2 * random.random_range(1..500)).into();
                line
            }));
            let stalls = lines.iter().any(|line| line["metadata"]["stand_in_stall_after"] == 0);
            batches.push((
                tenant,
                format!("{path}/{}", id_of(&create(gateway, tenant, path, &lines).await)),
                stalls,
            ));
            continue;
        }
        let (tenant, path, _) = batches.swap_remove(random.random_range(0..batches.len()));
        let ended = send(gateway, tenant, "POST", &format!("{path}/cancel")).await.document();
        let file = ended["output_file_id"].as_str().map(|id| format!("/v1/files/{id}"));
        if random.random_bool(0.7) {
            delete(&gateways[(step + 1) % 2], tenant, &file.unwrap_or(path)).await;
        }
    }
    for (tenant, path, _) in batches.iter().filter(|(.., stalls)| *stalls) {
        assert_eq!(send(&gateways[0], tenant, "POST", &format!("{path}/cancel")).await.status, 200);
    }

    let (mut micros, mut tokens) = (0, 0);
    for tenant in tenants {
        micros += world.used(tenant, "money").await;
        tokens += world.used(tenant, "tokens").await;
    }
    let url = format!("{}/stand-in/batch-bill", world.config("a", |_| {}).upstream.url);
    let http = hyper_util::client::legacy::Client::builder(hyper_util::rt::TokioExecutor::new());
    let bill = http.build_http::<http_body_util::Empty<bytes::Bytes>>().get(url.parse().unwrap()).await;
    let bill = read(bill.unwrap()).await.document();
    let [large, small] = ["large", "small"].map(|model| [0, 1].map(|at| bill[model][at].as_u64().unwrap()));
    assert_eq!(tokens, large.iter().chain(&small).sum::<u64>());
    assert_eq!(micros, 5 * large[0] + 20 * large[1] + small[0] / 2 + 2 * small[1]);
    nothing_runs(&world).await;
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn work_that_the_ledger_has_settled_and_forgotten_is_not_booked_again() {
    let world = World::new(&(plan("", LIMITS) + "id_window: 10s\n")).await;
    let (lost, other) = (world.gateway("a", never_asks).await, world.gateway("b", never_asks).await);
    let path = begin(&lost, ("acme", MESSAGE_BATCHES), json!({})).await;
    let id = running(&world).await[0].id;
    drop(lost);
    send(&other, "acme", "GET", &path).await;
    eventually("the ledger has forgotten it", async || world.ledger.get(id).await.err()).await;
    let back = world.gateway("a", asks).await;
    eventually("it follows nothing", async || {
        back.get("/metrics", &[]).await.text.contains("background_responses 0").then_some(())
    })
    .await;
    nothing_runs(&world).await;
    back.stop().await;
    assert_eq!(world.used("acme", "money").await, 2 * LARGE);
}
