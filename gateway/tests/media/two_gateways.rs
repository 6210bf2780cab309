//! Batches and background responses behind several gateways.

use bytes::Bytes;
use holdfast_proto::ledger::command::Freeze;
use holdfast_proto::ledger::record::FreezeScope;
use http_body_util::Empty;
use hyper::Request;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};

use super::batches::{
    BATCHES, LARGE, MESSAGE_BATCHES, asks, create, held, id_of, never_asks, plain, request, send,
};
use super::{LIMITS, world};
use crate::cluster::eventually;
use crate::world::{Door, World, plan};

const RESPONSES: &str = "/v1/responses";

/// A tenant for each kind of work.
const KINDS: [(&str, &str); 3] = [("acme", BATCHES), ("beta", MESSAGE_BATCHES), ("gamma", RESPONSES)];

/// Deletes an object with the provider's own key. `path` ends with the id that the tenant has.
pub async fn delete_at_provider(world: &World, path: &str) {
    let (url, path) = (world.config("a", |_| {}).upstream.url, path.split("_hf_").next().unwrap());
    let request = Request::delete(format!("{url}{path}")).body(Empty::<Bytes>::new()).unwrap();
    let answer = Client::builder(TokioExecutor::new()).build_http().request(request).await.unwrap();
    assert_eq!(answer.status(), 200);
}

/// The body of a background response that costs two times [`LARGE`], since it has no discount.
fn response(tenant: &str, orders: Value) -> Value {
    let orders = request("large", orders)["metadata"].take();
    json!({"model": "large", "input": tenant, "background": true, "max_output_tokens": 2_000, "metadata": orders})
}

/// Begins work that costs two times [`LARGE`] if it runs to its end. Returns its path.
async fn begin(door: &Door, (tenant, path): (&str, &str), orders: Value) -> String {
    let answer = match path {
        RESPONSES => door.post(path, &[("x-tenant", tenant)], &response(tenant, orders)).await,
        _ => create(door, tenant, path, &vec![request("large", orders); 2]).await,
    };
    format!("{path}/{}", id_of(&answer))
}

/// Orders for work of a kind that does not end during a test.
fn slow(path: &str) -> Value {
    if path == RESPONSES { json!({"stand_in_tokens_per_s": 1}) } else { json!({"stand_in_stall_after": 0}) }
}

#[tokio::test(flavor = "multi_thread")]
async fn case_310_the_price_of_long_prompts_is_not_for_sums() {
    let world = world().await;
    let door = world.door("a", never_asks).await;
    let mut longer = plain("long");
    longer["metadata"]["stand_in_prompt_tokens"] = 2_000.into();
    // The provider numbers its objects: an upload, its batch, and then its results.
    for (tenant, line, results, micros) in
        [("acme", plain("long"), 3, 3 * LARGE), ("beta", longer, 6, 3 * 24_000)]
    {
        let id = id_of(&create(&door, tenant, BATCHES, &vec![line; 3]).await);
        let own = id.split("_hf_").next().unwrap();
        let url = format!("{}{BATCHES}/{own}", world.config("a", |_| {}).upstream.url);
        let http = Client::builder(TokioExecutor::new()).build_http::<Empty<Bytes>>();
        assert_eq!(http.get(url.parse().unwrap()).await.unwrap().status(), 200);
        delete_at_provider(&world, &format!("/v1/files/file-{results:016x}")).await;
        // Only the batch's sum of tokens is left.
        let settled = async || {
            send(&door, tenant, "GET", &format!("{BATCHES}/{id}")).await;
            (held(&world, tenant).await == 0).then_some(())
        };
        eventually("it is settled", settled).await;
        assert_eq!(world.used(tenant, "money").await, micros, "{tenant}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn case_315_nothing_refuses_a_cancel() {
    let few = "  few: { scope: tenant, unit: slots, concurrency: 1, match: { tenant: \"full*\" } }\n";
    let world = World::new(&plan("", &format!("{few}{LIMITS}"))).await;
    let doors = world.doors(asks).await;
    for (name, kind) in KINDS {
        for tenant in [name.to_owned(), format!("full-{name}")] {
            let path = begin(&doors, (&tenant, kind), slow(kind)).await;
            if tenant == name {
                let scope = FreezeScope::of_route(name.parse().unwrap(), None, "all".parse().unwrap());
                let freeze = Freeze { scope, actor: "ops".parse().unwrap(), reason: "leaked".into() };
                world.ledger.freeze(&freeze).await.unwrap();
            }
            let cancelled = send(&doors, &tenant, "POST", &format!("{path}/cancel")).await;
            assert_eq!(cancelled.status, 200, "{tenant}: {}", cancelled.text);
            assert!(world.used(&tenant, "money").await < 2 * LARGE, "{tenant}");
        }
        assert_eq!(doors.chat(name, json!({"max_tokens": 9})).await.status, 429, "it is still frozen");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn case_406_a_frozen_tenant_repeats_a_cancel_only_a_few_times() {
    let world = world().await;
    let door = world.door("a", never_asks).await;
    let mut paths = Vec::new();
    for (_, kind) in KINDS {
        paths.push(begin(&door, ("acme", kind), slow(kind)).await);
    }
    let scope = FreezeScope::of_route("acme".parse().unwrap(), None, "all".parse().unwrap());
    world
        .ledger
        .freeze(&Freeze { scope, actor: "ops".parse().unwrap(), reason: "leaked".into() })
        .await
        .unwrap();
    for path in paths {
        for round in 0..10 {
            let status = send(&door, "acme", "POST", &format!("{path}/cancel?round={round}")).await.status;
            assert_eq!(status == 429, round >= 3, "{path}, round {round}: {status}");
        }
    }
    // A gateway reports its traffic when it stops.
    door.stop().await;
    let traffic = world.ledger.traffic(0, Some("acme")).await.unwrap();
    assert_eq!(traffic.hours.iter().flat_map(|hour| &hour.refused).map(|row| row.requests).sum::<u64>(), 21);
}
