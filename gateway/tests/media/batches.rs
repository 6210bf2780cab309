//! Batches are held when they are made, settled from their results, and belong to their tenant.

use holdfast_gateway::{Dialect, GatewayConfig};
use serde_json::{Value, json};

use super::two_gateways::delete_at_provider;
use super::{assert_refused, upload, world};
use crate::client::{Answer, read};
use crate::cluster::eventually;
use crate::world::{RunningGateway, World};

pub(super) const CHATS: &str = "/v1/chat/completions";
pub(super) const BATCHES: &str = "/v1/batches";
pub(super) const MESSAGE_BATCHES: &str = "/v1/messages/batches";

/// What [`request`] costs in a batch.
pub(super) const LARGE: u64 = 7_000;
pub(super) const SMALL: u64 = 700;

/// The gateway asks for batches all the time.
pub(super) fn asks(config: &mut GatewayConfig) {
    (config.upstream.dialect, config.response_pause_ms) = (Dialect::Both, 20);
    // Any long variable can stand for a secret.
    config.upstream.ids_secret_env = "PATH".into();
    config.upstream.aliases.insert("smart".into(), "large".into());
}

pub(super) fn never_asks(config: &mut GatewayConfig) {
    asks(config);
    config.response_pause_ms = 3_600_000;
}

/// A request that uses 1 000 + 100 tokens, with further orders for the stand-in.
pub(super) fn request(model: &str, mut orders: Value) -> Value {
    (orders["stand_in_prompt_tokens"], orders["stand_in_tokens"]) = (1_000.into(), 100.into());
    json!({"model": model, "max_tokens": 2_000, "messages": [{"role": "user", "content": "a"}], "metadata": orders})
}

pub(super) fn plain(model: &str) -> Value {
    request(model, json!({}))
}

pub(super) async fn send(gateway: &RunningGateway, tenant: &str, method: &str, path: &str) -> Answer {
    read(gateway.send(method, path, &[("x-tenant", tenant)], String::new()).await).await
}

pub(super) async fn upload_lines(
    gateway: &RunningGateway,
    tenant: &str,
    url: &str,
    requests: &[Value],
) -> Answer {
    let line = |(at, body)| {
        format!("{}\n", json!({"custom_id": format!("r{at}"), "method": "POST", "url": url, "body": body}))
    };
    let file: String = requests.iter().enumerate().map(line).collect();
    upload(gateway, tenant, "/v1/files", &[("purpose", "batch")], ("file", file.as_bytes())).await
}

async fn from_file(gateway: &RunningGateway, tenant: &str, url: &str, file: &str) -> Answer {
    let batch = json!({"input_file_id": file, "endpoint": url, "completion_window": "24h"});
    gateway.post(BATCHES, &[("x-tenant", tenant)], &batch).await
}

/// Makes a batch of chats or of messages.
pub(super) async fn create(gateway: &RunningGateway, tenant: &str, path: &str, requests: &[Value]) -> Answer {
    if path == BATCHES {
        let file = id_of(&upload_lines(gateway, tenant, CHATS, requests).await);
        return from_file(gateway, tenant, CHATS, &file).await;
    }
    let line = |(at, params)| json!({"custom_id": format!("r{at}"), "params": params});
    let requests: Vec<Value> = requests.iter().enumerate().map(line).collect();
    gateway.post(path, &[("x-tenant", tenant)], &json!({"requests": requests})).await
}

#[track_caller]
pub(super) fn id_of(answer: &Answer) -> String {
    assert_eq!(answer.status, 200, "{}", answer.text);
    answer.document()["id"].as_str().unwrap().to_owned()
}

pub(super) async fn held(world: &World, tenant: &str) -> u64 {
    world.line(tenant, None, "money").await.held
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_pays_for_what_has_run_also_if_nobody_fetches_it() {
    let world = world().await;
    let gateway = world.gateway("a", asks).await;
    let failing = request("large", json!({"stand_in_status": 400}));
    let expiring = request("large", json!({"stand_in_cut_after": 0}));
    for (tenant, path) in [("acme", BATCHES), ("beta", MESSAGE_BATCHES)] {
        let lines = [plain("large"), plain("small"), plain("smart"), failing.clone(), expiring.clone()];
        id_of(&create(&gateway, tenant, path, &lines).await);
        assert_eq!(world.used(tenant, "money").await, 2 * LARGE + SMALL, "{path}");
        assert_eq!(world.used(tenant, "tokens").await, 3_300);
        id_of(&create(&gateway, tenant, path, std::slice::from_ref(&failing)).await);
        assert_eq!(world.used(tenant, "money").await, 2 * LARGE + SMALL, "{path}");
    }
    assert_eq!(world.used("beta", "requests").await, 4);
    crate::record::rows(&gateway, "where=marks=batch", 4).await;
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_batch_is_settled_before_its_results_can_be_deleted() {
    let world = world().await;
    let gateway = world.gateway("a", never_asks).await;
    let lines = [plain("large"), request("small", json!({"stand_in_stall_after": 0}))];
    for (tenant, path) in [("acme", BATCHES), ("beta", MESSAGE_BATCHES)] {
        let batch = format!("{path}/{}", id_of(&create(&gateway, tenant, path, &lines).await));
        // 2 000 tokens at 20 and at 2, and two short prompts.
        assert!((44_000..44_200).contains(&held(&world, tenant).await), "{path}");
        let ended = send(&gateway, tenant, "POST", &format!("{batch}/cancel")).await.document();
        let file = ended["output_file_id"].as_str().map(|id| format!("/v1/files/{id}"));
        let results =
            file.as_ref().map_or_else(|| format!("{batch}/results"), |file| format!("{file}/content"));
        assert!(ended["results_url"].as_str().is_none_or(|url| url == results), "{ended}");
        assert!(send(&gateway, tenant, "GET", &results).await.text.contains("large counts tokens"));
        assert_eq!(send(&gateway, tenant, "DELETE", &file.unwrap_or(batch)).await.status, 200);
        assert_eq!(world.used(tenant, "money").await, LARGE, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn results_that_are_gone_or_have_no_usage_cost_their_share_of_the_hold() {
    let world = world().await;
    let gateway = world.gateway("a", never_asks).await;
    let silent = request("large", json!({"stand_in_usage": "none"}));
    let id = id_of(&create(&gateway, "acme", BATCHES, &[plain("large"), silent]).await);
    let share = held(&world, "acme").await.div_ceil(2);
    send(&gateway, "acme", "GET", &format!("{BATCHES}/{id}")).await;
    assert_eq!(world.used("acme", "money").await, LARGE + share);

    let batch = format!(
        "{MESSAGE_BATCHES}/{}",
        id_of(&create(&gateway, "beta", MESSAGE_BATCHES, &[plain("large")]).await)
    );
    let whole = held(&world, "beta").await;
    delete_at_provider(&world, &batch).await;
    gateway.stop().await;
    let _gateway = world.gateway("a", asks).await;
    assert_eq!(world.used("beta", "money").await, whole);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_start_settles_the_batches_that_still_run() {
    let world = world().await;
    let gateway = world.gateway("a", never_asks).await;
    let lines = [plain("small"), plain("large")];
    id_of(&create(&gateway, "acme", BATCHES, &lines).await);
    let id = id_of(&create(&gateway, "beta", MESSAGE_BATCHES, &lines).await);
    let (images, painting) =
        ("/v1/images/generations", json!({"model": "painter", "prompt": "a cat...", "n": 2}));
    let file = id_of(&upload_lines(&gateway, "gamma", images, &[painting]).await);
    id_of(&from_file(&gateway, "gamma", images, &file).await);
    // Ends the gateway as a crash would.
    drop(gateway);
    let config = world.config("a", asks);
    let gateway =
        eventually("the journal is free again", async || world.serve(config.clone(), None).await).await;
    for (tenant, micros) in [("acme", LARGE + SMALL), ("beta", LARGE + SMALL), ("gamma", 80_010)] {
        assert_eq!(world.used(tenant, "money").await, micros, "{tenant}");
    }
    assert_eq!(send(&gateway, "beta", "GET", MESSAGE_BATCHES).await.document()["data"][0]["id"], id);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_that_could_not_run_alone_refuses_its_batch() {
    let world = world().await;
    let gateway = world.gateway("a", asks).await;
    let mut huge = plain("large");
    huge["max_tokens"] = 300_000.into();
    for path in [BATCHES, MESSAGE_BATCHES] {
        for (tenant, lines, status, words) in [
            ("acme", vec![plain("large"), plain("unknown")], 400, "request 2 of the batch"),
            ("narrow", vec![plain("small"), plain("rare")], 403, "rare"),
            ("acme", vec![huge.clone(), huge.clone()], 429, "money"),
            ("acme", vec![plain("rare"); 3], 429, "rare"),
            ("acme", vec![plain("small"), plain("small"), plain("rare")], 429, "rare"),
        ] {
            assert_refused(&create(&gateway, tenant, path, &lines).await, status, words);
            assert_eq!(send(&gateway, tenant, "GET", path).await.document()["data"], json!([]));
        }
        id_of(&create(&gateway, "narrow", path, &[plain("smart")]).await);
    }
    assert_eq!(world.used("acme", "money").await, 0);
    assert_refused(
        &upload_lines(&gateway, "acme", "/v1/videos", &[plain("large")]).await,
        400,
        "cannot charge",
    );
    let continued = json!({"model": "large", "input": "a", "previous_response_id": "resp_1"});
    assert_refused(&upload_lines(&gateway, "acme", "/v1/responses", &[continued]).await, 404, "resp_1");
    for (purpose, file, words) in
        [("fine-tune", "{}", "purpose"), ("batch", "a", "request 1"), ("batch", "\n", "1 to")]
    {
        let answer =
            upload(&gateway, "acme", "/v1/files", &[("purpose", purpose)], ("file", file.as_bytes())).await;
        assert_refused(&answer, 400, words);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn another_tenant_can_neither_read_list_cancel_nor_use_them() {
    let world = world().await;
    let gateway = world.gateway("a", asks).await;
    let lines = [request("small", json!({"stand_in_stall_after": 0}))];
    let file = id_of(&upload_lines(&gateway, "acme", CHATS, &lines).await);
    let batch = id_of(&from_file(&gateway, "acme", CHATS, &file).await);
    let messages = id_of(&create(&gateway, "acme", MESSAGE_BATCHES, &lines).await);
    let untagged = |id: &str| id.split("_hf_").next().unwrap().to_owned();
    for (path, id) in [("/v1/files", &file), (BATCHES, &batch), (MESSAGE_BATCHES, &messages)] {
        assert_eq!(id_of(&send(&gateway, "acme", "GET", &format!("{path}/{id}")).await), *id);
        assert_eq!(send(&gateway, "acme", "GET", path).await.document()["data"][0]["id"], *id);
        assert_eq!(send(&gateway, "beta", "GET", path).await.document()["data"], json!([]));
        for id in [id.clone(), untagged(id)] {
            for (method, end) in
                [("GET", ""), ("DELETE", ""), ("POST", "/cancel"), ("GET", "/content"), ("GET", "/results")]
            {
                let answer = send(&gateway, "beta", method, &format!("{path}/{id}{end}")).await;
                assert!(
                    answer.status == 404 && !answer.text.contains("no such object"),
                    "{method} {path}{end}"
                );
            }
            assert_eq!(from_file(&gateway, "beta", CHATS, &id).await.status, 404);
        }
    }
    let newer = id_of(&from_file(&gateway, "acme", CHATS, &file).await);
    let page = async |query: &str| {
        send(&gateway, "acme", "GET", &format!("{BATCHES}?limit=1{query}")).await.document()
    };
    let (first, second) = (page("").await, page(&format!("&after={newer}")).await);
    assert_eq!((&first["last_id"], &first["has_more"]), (&json!(newer), &json!(true)));
    assert_eq!((&second["last_id"], &second["has_more"]), (&json!(batch), &json!(false)));
}
