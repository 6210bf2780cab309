//! Batches and background responses behind several gateways.

use bytes::Bytes;
use futures_util::future::join_all;
use holdfast_client::v1;
use holdfast_gateway::llm::Form;
use holdfast_gateway::{GatewayConfig, Method, PathRule};
use holdfast_proto::ledger::command::Freeze;
use holdfast_proto::ledger::record::FreezeScope;
use http_body_util::{BodyExt, Empty};
use hyper::Request;
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};

use super::batches::{
    BATCHES, LARGE, MESSAGE_BATCHES, asks, create, held, id_of, never_asks, plain, request, send,
};
use super::{LIMITS, assert_refused, world};
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

pub(super) const RESPONSES: &str = "/v1/responses";

/// A tenant for each kind of work.
pub(super) const KINDS: [(&str, &str); 3] =
    [("acme", BATCHES), ("beta", MESSAGE_BATCHES), ("gamma", RESPONSES)];

/// Deletes an object with the provider's own key. `path` ends with the id that the tenant has.
pub async fn delete_at_provider(world: &World, path: &str) {
    let (url, path) = (world.config("a", |_| {}).upstream.url, path.split("_hf_").next().unwrap());
    let request = Request::delete(format!("{url}{path}")).body(Empty::<Bytes>::new()).unwrap();
    let answer = Client::builder(TokioExecutor::new()).build_http().request(request).await.unwrap();
    assert_eq!(answer.status(), 200);
}

/// The body of a background response that costs two times [`LARGE`], since it has no discount.
pub(super) fn response(tenant: &str, orders: Value) -> Value {
    let orders = request("large", orders)["metadata"].take();
    json!({"model": "large", "input": tenant, "background": true, "max_output_tokens": 2_000, "metadata": orders})
}

/// Begins work that costs two times [`LARGE`] if it runs to its end. Returns its path.
pub(super) async fn begin(gateway: &RunningGateway, (tenant, path): (&str, &str), orders: Value) -> String {
    let answer = match path {
        RESPONSES => gateway.post(path, &[("x-tenant", tenant)], &response(tenant, orders)).await,
        _ => create(gateway, tenant, path, &vec![request("large", orders); 2]).await,
    };
    format!("{path}/{}", id_of(&answer))
}

/// Begins a streamed background response, and reads it up to its id. Returns the stream and the path of the response.
pub(super) async fn begin_stream(
    gateway: &RunningGateway,
    tenant: &str,
    orders: Value,
) -> (Incoming, String) {
    let mut body = response(tenant, orders);
    body["stream"] = true.into();
    let mut stream =
        gateway.send("POST", RESPONSES, &[("x-tenant", tenant)], body.to_string()).await.into_body();
    let first = stream.frame().await.unwrap().unwrap().into_data().unwrap();
    let data = str::from_utf8(&first).unwrap().lines().find_map(|line| line.strip_prefix("data: ")).unwrap();
    let event: Value = serde_json::from_str(data).unwrap();
    (stream, format!("{RESPONSES}/{}", event["response"]["id"].as_str().unwrap()))
}

/// Orders for work of a kind that does not end during a test.
pub(super) fn slow(path: &str) -> Value {
    if path == RESPONSES { json!({"stand_in_tokens_per_s": 1}) } else { json!({"stand_in_stall_after": 0}) }
}

/// The gateway asks only when a caller does, and lets callers delete responses.
pub(super) fn deletes(config: &mut GatewayConfig) {
    never_asks(config);
    config.paths.push(PathRule {
        path: "/v1/responses/*".into(),
        route: "responses".into(),
        form: Form::Plain,
        methods: vec![Method::Get, Method::Post, Method::Delete],
        min_tokens: 0,
    });
}

/// The path of what holds the usage of work. Callers learn the id of an output file from a list, which settles nothing.
pub(super) async fn holder(gateway: &RunningGateway, tenant: &str, path: &str) -> String {
    let Some(id) = path.strip_prefix("/v1/batches/") else { return path.to_owned() };
    let list = send(gateway, tenant, "GET", BATCHES).await.document();
    let batch = list["data"].as_array().unwrap().iter().find(|batch| batch["id"] == id).unwrap();
    format!("/v1/files/{}", batch["output_file_id"].as_str().unwrap())
}

/// Repeats a DELETE as an SDK does.
pub(super) async fn delete(gateway: &RunningGateway, tenant: &str, path: &str) {
    let deleted = eventually("it is deleted", async || {
        Some(send(gateway, tenant, "DELETE", path).await).filter(|answer| answer.status != 503)
    });
    let deleted = deleted.await;
    assert_eq!(deleted.status, 200, "{path}: {}", deleted.text);
}

/// The entries of all tenants in a space of the registry.
pub(super) async fn entries(world: &World, space: &str) -> Vec<v1::RegistryEntry> {
    let after = Some(v1::EntryKey { space: space.into(), ..Default::default() });
    let all = v1::ListEntriesRequest { after, all_tenants: true, entries_max: 0 };
    world.ledger.entries(all).await.unwrap().entries
}

pub(super) async fn nothing_runs(world: &World) {
    eventually("no work is left", async || entries(world, "running_work").await.is_empty().then_some(()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn work_that_is_deleted_at_another_gateway_costs_what_it_has_used() {
    let world = world().await;
    let (first, second) = (world.gateway("a", deletes).await, world.gateway("b", deletes).await);
    for (name, kind) in KINDS {
        for (tenant, reads) in [(name.to_owned(), false), (format!("{name}-reads"), true)] {
            let path = begin(&first, (&tenant, kind), json!({})).await;
            assert!(held(&world, &tenant).await > 10 * LARGE);
            if reads {
                assert_eq!(send(&second, &tenant, "GET", &path).await.status, 200);
                assert_eq!(world.used(&tenant, "money").await, 2 * LARGE, "{tenant}");
            }
            delete(&second, &tenant, &holder(&first, &tenant, &path).await).await;
            let line = world.line(&tenant, None, "money").await;
            assert_eq!((line.used, line.held), (2 * LARGE, 0), "{tenant}");
        }
    }
    nothing_runs(&world).await;

    // The first gateway now finds that the provider has lost the work. Its guess changes nothing.
    first.stop().await;
    let first = world.gateway("a", asks).await;
    eventually("its journal is empty", async || {
        first
            .get("/metrics", &[])
            .await
            .text
            .contains("\nholdfast_gateway_journal_operations 0\n")
            .then_some(())
    })
    .await;
    for (tenant, _) in KINDS {
        assert_eq!(world.used(tenant, "money").await, 2 * LARGE, "{tenant}");
    }
    nothing_runs(&world).await;
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nothing_is_deleted_while_its_usage_is_unread() {
    let world = world().await;
    let gateways = [world.gateway("a", deletes).await, world.gateway("b", deletes).await];
    let refused = async |(tenant, kind)| {
        let unread =
            if kind == RESPONSES { slow(kind) } else { json!({"stand_in_results_delay_ms": 3_600_000}) };
        let path = begin(&gateways[0], (tenant, kind), unread).await;
        let holder = holder(&gateways[0], tenant, &path).await;
        for answer in join_all(gateways.iter().map(|gateway| send(gateway, tenant, "DELETE", &holder))).await
        {
            assert_refused(&answer, 503, "has not been booked");
            assert!(answer.headers.contains_key("retry-after"));
        }
        // The provider still has it.
        delete_at_provider(&world, &holder).await;
    };
    join_all(KINDS.map(refused)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ledger_has_a_streamed_response_before_its_caller_has_the_id() {
    let world = world().await;
    let (first, second) = (world.gateway("a", deletes).await, world.gateway("b", deletes).await);
    let (_stream, path) = begin_stream(&first, "acme", slow(RESPONSES)).await;
    assert_refused(&send(&second, "acme", "DELETE", &path).await, 503, "has not been booked");
    let cancelled = send(&second, "acme", "POST", &format!("{path}/cancel")).await.document();
    assert_eq!(world.used("acme", "tokens").await, cancelled["usage"]["total_tokens"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_downloads_of_one_tenant_delay_no_other() {
    let world = world().await;
    let gateway = world.gateway("a", asks).await;
    for _ in 0..holdfast_gateway::limits::RESPONSE_QUESTIONS_MAX + 4 {
        let stalls = request("small", json!({"stand_in_results_delay_ms": 3_600_000}));
        id_of(&create(&gateway, "hog", MESSAGE_BATCHES, &[stalls]).await);
    }
    for (tenant, kind) in KINDS {
        let begun = tokio::time::timeout(crate::cluster::TIMEOUT, begin(&gateway, (tenant, kind), json!({})));
        begun.await.unwrap();
        assert_eq!(world.used(tenant, "money").await, 2 * LARGE, "{tenant}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_price_of_long_prompts_is_not_for_sums() {
    let world = world().await;
    let gateway = world.gateway("a", never_asks).await;
    let mut longer = plain("long");
    longer["metadata"]["stand_in_prompt_tokens"] = 2_000.into();
    // The provider numbers its objects: an upload, its batch, and then its results.
    for (tenant, line, results, micros) in
        [("acme", plain("long"), 3, 3 * LARGE), ("beta", longer, 6, 3 * 24_000)]
    {
        let id = id_of(&create(&gateway, tenant, BATCHES, &vec![line; 3]).await);
        let own = id.split("_hf_").next().unwrap();
        let url = format!("{}{BATCHES}/{own}", world.config("a", |_| {}).upstream.url);
        let http = Client::builder(TokioExecutor::new()).build_http::<Empty<Bytes>>();
        assert_eq!(http.get(url.parse().unwrap()).await.unwrap().status(), 200);
        delete_at_provider(&world, &format!("/v1/files/file-{results:016x}")).await;
        // Only the batch's sum of tokens is left.
        let read_later = async |turn: u32| {
            tokio::time::sleep(std::time::Duration::from_millis(200) * turn).await;
            send(&gateway, tenant, "GET", &format!("{BATCHES}/{id}")).await;
        };
        let settled = async || {
            // Each read causes one poll, and then waits for the settlement. That needs several polls, so the reads overlap.
            join_all((0..holdfast_gateway::limits::RESPONSE_GONE_TIMES).map(&read_later)).await;
            (held(&world, tenant).await == 0).then_some(())
        };
        eventually("it is settled", settled).await;
        assert_eq!(world.used(tenant, "money").await, micros, "{tenant}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_refuses_a_cancel() {
    let few = "  few: { scope: tenant, unit: slots, concurrency: 1, match: { tenant: \"full*\" } }\n";
    let world = World::new(&plan("", &format!("{few}{LIMITS}"))).await;
    let gateways = world.gateways(asks).await;
    for (name, kind) in KINDS {
        for tenant in [name.to_owned(), format!("full-{name}")] {
            let path = begin(&gateways, (&tenant, kind), slow(kind)).await;
            if tenant == name {
                let scope = FreezeScope::of_route(name.parse().unwrap(), None, "all".parse().unwrap());
                let freeze = Freeze {
                    scope,
                    actor: "ops".parse().unwrap(),
                    reason: "leaked".into(),
                    labels: Default::default(),
                };
                world.ledger.freeze(&freeze).await.unwrap();
            }
            let cancelled = send(&gateways, &tenant, "POST", &format!("{path}/cancel")).await;
            assert_eq!(cancelled.status, 200, "{tenant}: {}", cancelled.text);
            assert!(world.used(&tenant, "money").await < 2 * LARGE, "{tenant}");
        }
        assert_eq!(gateways.chat(name, json!({"max_tokens": 9})).await.status, 429, "it is still frozen");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_tenant_repeats_a_cancel_only_a_few_times() {
    let world = world().await;
    let gateway = world.gateway("a", never_asks).await;
    let mut paths = Vec::new();
    for (_, kind) in KINDS {
        paths.push(begin(&gateway, ("acme", kind), slow(kind)).await);
    }
    let scope = FreezeScope::of_route("acme".parse().unwrap(), None, "all".parse().unwrap());
    world
        .ledger
        .freeze(&Freeze {
            scope,
            actor: "ops".parse().unwrap(),
            reason: "leaked".into(),
            labels: Default::default(),
        })
        .await
        .unwrap();
    for path in paths {
        for round in 0..10 {
            let status = send(&gateway, "acme", "POST", &format!("{path}/cancel?round={round}")).await.status;
            assert_eq!(status == 429, round >= 3, "{path}, round {round}: {status}");
        }
    }
    // A gateway reports its traffic when it stops.
    gateway.stop().await;
    let traffic = world.ledger.traffic(0, Some("acme")).await.unwrap();
    assert_eq!(traffic.hours.iter().flat_map(|hour| &hour.refused).map(|row| row.requests).sum::<u64>(), 21);
}
