//! Headers and fields that name the platform's account, or what the provider has stored for another tenant.

use holdfast_gateway::llm::Form;
use holdfast_gateway::{GatewayConfig, Method, PathRule};
use serde_json::{Value, json};

use super::{ACME, Provider, answered, gateway, message, refusal};
use crate::client::chat;
use crate::world::{World, plan};

const CALLS: &str = "  calls: { scope: tenant, unit: requests, period: { limit: 1000, every: day } }\n";
const BETA: [(&str, &str); 1] = [("x-tenant", "beta")];

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_has_no_say_in_the_platforms_account() {
    let (world, provider) = (World::new(&plan("", CALLS)).await, Provider::answering(json!({})).await);
    let gateway = gateway(&world, "a", vec![provider.named("a", &[])]).await;
    let private = [
        "anthropic-workspace-id",
        "anthropic-user-profile-id",
        "anthropic-whatever-comes-next",
        "openai-project",
        "chatgpt-account-id",
        "x-openai-account-routing-override",
        "x-codex-exclude",
    ];
    let public = ["anthropic-beta", "openai-beta", "x-openai-internal-codex-responses-lite", "x-app"];
    let headers: Vec<_> = private.iter().chain(&public).map(|name| (*name, "x")).chain(ACME).collect();
    answered(&message(&gateway, &headers, json!({})).await);
    let arrived = provider.last().headers;
    assert_eq!(private.map(|name| arrived.contains_key(name)), [false; 7]);
    assert_eq!(public.map(|name| arrived.contains_key(name)), [true; 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_provider_gets_its_own_id_of_a_file() {
    let (world, provider) =
        (World::new(&plan("", CALLS)).await, Provider::answering(json!({"id": "file-1"})).await);
    let adjust = |config: &mut GatewayConfig| {
        config.upstream = provider.named("", &[]);
        config.requests.shared_files = vec!["file-handbook*".to_owned()];
    };
    let gateway = world.gateway("a", adjust).await;
    let line = json!({"custom_id": "r", "url": "/v1/chat/completions", "body": chat(json!({}))}).to_string();
    let file = crate::media::upload(
        &gateway,
        "acme",
        "/v1/files",
        &[("purpose", "batch")],
        ("file", line.as_bytes()),
    )
    .await;
    let tagged = answered(&file)["id"].as_str().unwrap().to_owned();
    // The arguments of a tool are the caller's own, and so is its text.
    let messages = |id: &str| {
        let call = json!({"type": "tool_use", "id": "t", "input": {"file_id": "7"}});
        let made = json!({"type": "bash_code_execution_output", "file_id": "file-made"});
        let [own, shared] =
            [id, "file-handbook-2"].map(|id| json!({"type": "document", "source": {"file_id": id}}));
        json!([{"role": "user", "content": [call, made, {"type": "text", "text": "\"file_id\":\"8\""}, own, shared]}])
    };
    answered(&message(&gateway, &ACME, json!({"messages": messages(&tagged)})).await);
    assert_eq!(provider.last().body["messages"], messages("file-1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thread_and_a_container_belong_to_their_tenant() {
    let world = World::new(&plan("", CALLS)).await;
    let call = json!([{"type": "tool_use", "id": "toolu_1", "input": {"container": {"id": "7"}}}]);
    let provider =
        Provider::answering(json!({"id": "msg_1", "container": {"id": "container_1"}, "content": call}))
            .await;
    let mut upstream = provider.named("a", &[]);
    upstream.dialect = holdfast_gateway::Dialect::Anthropic;
    let gateway = gateway(&world, "a", vec![upstream]).await;
    let plain = answered(&message(&gateway, &ACME, json!({})).await);
    assert_eq!((&plain["id"], &plain["content"]), (&json!("msg_1"), &call));
    let first = answered(&message(&gateway, &ACME, json!({"thread": {"type": "create"}})).await);
    assert_eq!(first["content"], call);

    let thread = |id: &Value| json!({"thread": {"type": "continue", "previous_message_id": id}});
    type Naming<'a> = &'a dyn Fn(&Value) -> Value;
    let uses: [(Naming, _, _); 3] = [
        (&thread, &first["id"], json!("msg_1")),
        (&|id| json!({"container": id}), &plain["container"]["id"], json!("container_1")),
        (&|id| json!({"container": {"id": id}}), &plain["container"]["id"], json!("container_1")),
    ];
    for (naming, tagged, own) in uses {
        answered(&message(&gateway, &ACME, naming(tagged)).await);
        let (field, wanted) = naming(&own).as_object().unwrap().clone().into_iter().next().unwrap();
        assert_eq!(provider.last().body[field], wanted);
        let count = provider.count();
        for id in [tagged, &own] {
            refusal(&message(&gateway, &BETA, naming(id)).await, 404, "not_found");
            refusal(
                &gateway.post("/v1/messages/count_tokens", &BETA, &chat(naming(id))).await,
                404,
                "not_found",
            );
        }
        assert_eq!(provider.count(), count);
    }
    // This only asks why the cache has missed.
    for (headers, sent) in [(ACME, json!("msg_1")), (BETA, Value::Null)] {
        answered(
            &message(&gateway, &headers, json!({"diagnostics": {"previous_message_id": first["id"]}})).await,
        );
        assert_eq!(provider.last().body["diagnostics"], json!({"previous_message_id": sent}));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn spoken_answers_and_containers_of_openai_belong_to_their_tenant() {
    let world = World::new(&plan("", CALLS)).await;
    let spoken = json!([{"message": {"audio": {"id": "audio_1"}, "tool_calls": [{"id": "call_1"}]}}]);
    let output = json!([{"type": "code_interpreter_call", "id": "ci_1", "container_id": "cntr_1"}]);
    let provider = Provider::answering(json!({"id": "cntr_2", "choices": spoken, "output": output})).await;
    let upstream = provider.named("a", &[]);
    let gateway = world
        .gateway("a", |config| {
            config.upstream = upstream;
            config.paths.extend(["/v1/containers", "/v1/containers/*"].map(|path| PathRule {
                path: path.into(),
                route: "containers".into(),
                form: Form::Plain,
                methods: vec![Method::Get, Method::Post],
                min_tokens: 0,
            }));
        })
        .await;
    let said =
        &answered(&gateway.chat("acme", json!({"audio": {"voice": "a"}})).await)["choices"][0]["message"];
    assert_eq!(said["tool_calls"][0]["id"], "call_1");
    let next = json!({"messages": [{"role": "assistant", "audio": said["audio"]}]});
    refusal(&gateway.chat("beta", next.clone()).await, 404, "not_found");
    answered(&gateway.chat("acme", next).await);
    assert_eq!(provider.last().body["messages"][0]["audio"]["id"], "audio_1");

    let ran = answered(&gateway.post("/v1/responses", &ACME, &json!({"model": "big"})).await);
    let made = answered(&gateway.post("/v1/containers", &ACME, &json!({"name": "a"})).await);
    assert_eq!(made["data"][0]["id"], "big", "a list gives nobody a container");
    for (tagged, own) in [(&ran["output"][0]["container_id"], "cntr_1"), (&made["id"], "cntr_2")] {
        let next = json!({"model": "big", "tools": [{"type": "code_interpreter", "container": tagged}]});
        let files = format!("/v1/containers/{}/files/cfile_1", tagged.as_str().unwrap());
        refusal(&gateway.post("/v1/responses", &BETA, &next).await, 404, "not_found");
        refusal(&gateway.get(&files, &BETA).await, 404, "not_found");
        answered(&gateway.post("/v1/responses", &ACME, &next).await);
        assert_eq!(provider.last().body["tools"][0]["container"], own);
        answered(&gateway.get(&files, &ACME).await);
        assert_eq!(provider.last().path, format!("/v1/containers/{own}/files/cfile_1"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_item_is_refused_for_its_type_and_none_names_a_foreign_one() {
    let world = World::new(&plan("", CALLS)).await;
    let provider = Provider::answering(json!({"output": [{"type": "next_years_call", "id": "ny_1"}]})).await;
    let gateway = gateway(&world, "a", vec![provider.named("a", &[])]).await;
    let send = async |headers: &[(&str, &str)], item: &Value| {
        gateway
            .post(
                "/v1/responses",
                headers,
                &json!({"model": "big", "store": false, "input": [{"role": "user"}, item]}),
            )
            .await
    };
    let mut made = Value::Null;
    for whole in [
        json!({"type": "additional_tools", "id": "at_1", "role": "developer", "tools": []}),
        json!({"type": "tool_search_output", "id": "tso_1", "call_id": "call_1", "tools": []}),
        json!({"type": "apply_patch_call_output", "id": "apo_1", "call_id": "call_1", "status": "completed"}),
        json!({"type": "next_years_secret", "id": "ns_1", "encrypted_content": "gAAAAA"}),
    ] {
        made = answered(&send(&ACME, &whole).await)["output"][0].clone();
        assert_eq!(provider.last().body["input"][1], whole);
    }
    let own = json!({"type": "next_years_call", "id": "ny_1"});
    answered(&send(&ACME, &made).await);
    assert_eq!(provider.last().body["input"][1], own);
    for foreign in [made, own] {
        answered(&send(&BETA, &foreign).await);
        assert_eq!(provider.last().body["input"], json!([{"role": "user"}, {"type": "next_years_call"}]));
    }
    let disguised =
        json!({"type": "image_generation_call", "id": "ig_1", "role": "user", "call_id": "call_1"});
    refusal(&send(&BETA, &disguised).await, 404, "not_found");
}
