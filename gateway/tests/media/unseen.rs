//! What a request only names: files, and stored content in the lines of a batch. Requests go to two gateways in turn.

use holdfast_gateway::{Dialect, GatewayConfig};
use serde_json::{Value, json};

use super::{LIMITS, assert_refused, upload};
use crate::client::{Answer, chat};
use crate::cluster::{Cluster, eventually};
use crate::world::{RunningGateway, World, plan};

const ACME: [(&str, &str); 1] = [("x-tenant", "acme")];

fn both_apis(config: &mut GatewayConfig) {
    (config.upstream.dialect, config.response_pause_ms) = (Dialect::Both, 3_600_000);
    config.requests.shared_files = vec!["p".into()];
}

#[track_caller]
fn id_of(answer: &Answer) -> String {
    assert_eq!(answer.status, 200, "{}", answer.text);
    answer.document()["id"].as_str().unwrap().to_owned()
}

/// Uploads the lines at one gateway, and makes the batch at the other.
async fn batch(gateways: &[RunningGateway; 2], url: &str, bodies: &[Value]) -> Answer {
    let line = |(at, body)| {
        format!("{}\n", json!({"custom_id": format!("r{at}"), "method": "POST", "url": url, "body": body}))
    };
    let file: String = bodies.iter().enumerate().map(line).collect();
    let file =
        upload(&gateways[0], "acme", "/v1/files", &[("purpose", "batch")], ("file", file.as_bytes())).await;
    gateways[1].post("/v1/batches", &ACME, &json!({"input_file_id": id_of(&file), "endpoint": url})).await
}

async fn messages(gateway: &RunningGateway, model: &str, block: Value) -> Answer {
    let params =
        json!({"model": model, "max_tokens": 16, "messages": [{"role": "user", "content": [block]}]});
    gateway
        .post("/v1/messages/batches", &ACME, &json!({"requests": [{"custom_id": "r", "params": params}]}))
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_that_names_stored_content_needs_the_longest_prompt_of_its_model() {
    let world = World::new(&plan("", LIMITS)).await;
    let allow_file_search = |config: &mut holdfast_gateway::GatewayConfig| {
        both_apis(config);
        config.requests.refuse_unpriced = false;
        config.requests.shared_files = vec!["pmpt_1".into(), "vs_*".into()];
    };
    let gateways = [world.gateway("a", allow_file_search).await, world.gateway("b", allow_file_search).await];
    let line = |more: Value| {
        let mut line = json!({"model": "large", "input": "Go on", "max_output_tokens": 16});
        line.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        line
    };
    let earlier = gateways[1].post("/v1/responses", &ACME, &line(json!({}))).await;
    let part = |part: Value| json!({"input": [{"role": "user", "content": [part]}]});
    for named in [
        json!({"previous_response_id": id_of(&earlier)}),
        json!({"prompt": {"id": "pmpt_1"}}),
        json!({"input": [{"type": "item_reference", "id": earlier.document()["output"][0]["id"]}]}),
        json!({"tools": [{"type": "file_search", "vector_store_ids": ["vs_1"]}]}),
        part(json!({"type": "input_file", "file_url": "https://files.internal/a.pdf"})),
    ] {
        let refused = batch(&gateways, "/v1/responses", &[line(json!({})), line(named)]).await;
        assert_refused(&refused, 400, "has no input_max");
        assert_refused(&refused, 400, "request 2 of the batch");
    }
    let by_url =
        |kind: &str| json!({"type": kind, "source": {"type": "url", "url": "https://files.internal/a"}});
    assert_refused(&messages(&gateways[0], "large", by_url("document")).await, 400, "has no input_max");
    assert_eq!(world.line("acme", None, "money").await.held, 0);
    id_of(&messages(&gateways[0], "large", by_url("image")).await);
    assert!(world.line("acme", None, "tokens").await.held < 2_000, "a picture keeps its hold");

    let known = LIMITS.replace("output: 40 EUR, discount", "output: 40 EUR, input_max: 100_000, discount");
    let world = World::new(&plan("", &known)).await;
    let gateways = [world.gateway("a", both_apis).await, world.gateway("b", both_apis).await];
    let earlier = id_of(&gateways[1].post("/v1/responses", &ACME, &line(json!({}))).await);
    // Each line may cost half a euro, and the budget has 10.
    let lines = vec![line(json!({"previous_response_id": earlier})); 20];
    assert_refused(&batch(&gateways, "/v1/responses", &lines).await, 429, "money");
    id_of(&batch(&gateways, "/v1/responses", &lines[..2]).await);
    assert_eq!(world.line("acme", None, "money").await.held, 2 * (100_000 * 5 + 16 * 20));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_in_a_request_belongs_to_its_tenant() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateways = [world.gateway("a", both_apis).await, world.gateway("b", both_apis).await];
    let line = json!({"custom_id": "r", "url": "/v1/chat/completions", "body": chat(json!({}))}).to_string();
    let tagged = id_of(
        &upload(&gateways[0], "acme", "/v1/files", &[("purpose", "batch")], ("file", line.as_bytes())).await,
    );
    let own = tagged.split("_hf_").next().unwrap();
    let content = |part: Value| json!([{"role": "user", "content": [part]}]);
    let requests = |id: &str| {
        let document = json!({"type": "document", "source": {"type": "file", "file_id": id}});
        let result = json!({"type": "tool_result", "tool_use_id": "t", "content": [document]});
        let file = json!({"type": "input_file", "file_id": id});
        [
            (
                "/v1/chat/completions",
                json!({"messages": content(json!({"type": "file", "file": {"file_id": id}}))}),
            ),
            ("/v1/messages", json!({"max_tokens": 9, "messages": content(result)})),
            ("/v1/messages/count_tokens", json!({"messages": content(document)})),
            ("/v1/responses", json!({"input": content(file.clone())})),
            ("/v1/responses", json!({"input": "a", "prompt": {"id": "p", "variables": {"results": file}}})),
            (
                "/v1/responses",
                json!({"input": "a", "tools": [{"type": "code_interpreter", "container": {"file_ids": [id]}}]}),
            ),
            ("/v1/images/edits", json!({"model": "painter", "prompt": "a", "images": [{"file_id": id}]})),
        ]
    };
    let count = world.seen.count();
    for (tenant, id) in [("beta", tagged.as_str()), ("beta", own), ("acme", own)] {
        for ((path, mut body), gateway) in requests(id).into_iter().zip(gateways.iter().cycle()) {
            body.as_object_mut().unwrap().entry("model").or_insert("large".into());
            for text in [body.to_string(), body.to_string().replace("file_id", "file\\u005Fid")] {
                let answer =
                    crate::client::read(gateway.send("POST", path, &[("x-tenant", tenant)], text).await)
                        .await;
                assert_refused(&answer, 404, "File with id");
            }
        }
    }
    assert_eq!(world.seen.count(), count);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_objects_of_the_providers_account_are_refused_unless_they_are_shared() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateways = world
        .gateways(|config| {
            both_apis(config);
            config.requests.refuse_unpriced = false;
            config.requests.shared_files = vec!["vs_all".into()];
        })
        .await;
    let search = |ids: Value| json!([{"type": "file_search", "vector_store_ids": ids}]);
    let shell = |id: &str| {
        let skills = json!([{"type": "skill_reference", "skill_id": id}]);
        json!([{"type": "shell", "environment": {"type": "container_auto", "skills": skills}}])
    };
    for (field, value, status) in [
        ("tools", search(json!(["vs_all", "vs_of_beta"])), 404),
        ("input", json!([{"type": "additional_tools", "tools": search(json!(["vs_of_beta"]))}]), 404),
        ("tools", shell("skill_of_beta"), 404),
        ("prompt", json!({"id": "pmpt_of_beta"}), 404),
        ("tools", search(json!(["vs_all"])), 200),
        ("tools", shell("openai-spreadsheets"), 200),
    ] {
        let mut body = json!({"model": "large", "input": "Hello", "max_output_tokens": 16});
        body[field] = value;
        let answer = gateways.post("/v1/responses", &ACME, &body).await;
        assert_eq!(answer.status, status, "{body}: {}", answer.text);
    }
    assert_eq!(world.seen.count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn ids_from_before_the_upgrade_stay_valid_and_later_ones_outlive_the_key() {
    let rules_before = holdfast_proto::ledger::rules::IDS_SECRET - 1;
    let mut world =
        World::with(Cluster::found(1, |config| config.rules_version = rules_before), &plan("", LIMITS)).await;
    let folder = tempfile::tempdir().unwrap();
    let with_key = |key: &str| {
        let file = folder.path().join(key);
        std::fs::write(&file, key).unwrap();
        move |config: &mut GatewayConfig| config.upstream.api_key_file = file
    };
    let continue_from = async |gateway: &RunningGateway, id: Option<&str>| {
        let body =
            json!({"model": "large", "input": "Hello", "max_output_tokens": 16, "previous_response_id": id});
        gateway.post("/v1/responses", &ACME, &body).await
    };
    let first = world.gateway("a", with_key("sk-first-0123456789abcdef")).await;
    let earlier = id_of(&continue_from(&first, None).await);

    world.upgrade().await;
    let second = world.gateway("b", with_key("sk-second-0123456789abcdef")).await;
    eventually("both gateways sign alike", async || {
        let later = id_of(&continue_from(&first, Some(&earlier)).await);
        (continue_from(&second, Some(&later)).await.status == 200).then_some(())
    })
    .await;
    id_of(&continue_from(&first, Some(&earlier)).await);
}
