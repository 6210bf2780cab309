//! What a member stores at a provider is that member's.

use holdfast_gateway::GatewayConfig;
use holdfast_proto::ledger::command::{SetCredential, SetKey};
use holdfast_proto::ledger::credential::{Credential, Holder, KeyOptions, SecretHash};
use serde_json::{Value, json};

use super::batches::{BATCHES, CHATS, MESSAGE_BATCHES, id_of, plain};
use super::lists::ids;
use super::two_gateways::{RESPONSES, deletes, entries};
use super::{LIMITS, world};
use crate::client::{Answer, read};
use crate::world::{RunningGateway, World, plan};

const FILES: &str = "/v1/files";

/// The headers of a caller.
type Who<'a> = &'a [(&'a str, &'a str)];

const ADA: Who<'_> = &[("x-tenant", "acme"), ("x-user", "ada")];
const BOB: Who<'_> = &[("x-tenant", "acme"), ("x-user", "bob")];
const TEAM: Who<'_> = &[("x-tenant", "acme")];

async fn send(gateway: &RunningGateway, who: Who<'_>, method: &str, path: &str) -> Answer {
    read(gateway.send(method, path, who, String::new()).await).await
}

async fn upload(gateway: &RunningGateway, who: Who<'_>, request: Value) -> Answer {
    let line = json!({"custom_id": "a", "method": "POST", "url": CHATS, "body": request});
    let part = "--b\r\nContent-Disposition: form-data; name=";
    let body = format!("{part}purpose\r\n\r\nbatch\r\n{part}file; filename=a\r\n\r\n{line}\r\n--b--\r\n");
    let headers = [who, &[("content-type", "multipart/form-data; boundary=b")]].concat();
    read(gateway.send("POST", FILES, &headers, body).await).await
}

async fn batch(gateway: &RunningGateway, who: Who<'_>, file: &str) -> Answer {
    gateway.post(BATCHES, who, &json!({"input_file_id": file, "endpoint": CHATS})).await
}

async fn respond(gateway: &RunningGateway, who: Who<'_>, previous: Option<&str>) -> Answer {
    gateway
        .post(RESPONSES, who, &json!({"model": "large", "input": "a", "previous_response_id": previous}))
        .await
}

/// Makes one object of each kind. Returns their collections and ids.
async fn store(gateway: &RunningGateway, who: Who<'_>) -> [(&'static str, String); 4] {
    let file = id_of(&upload(gateway, who, plain("small")).await);
    let messages = json!({"requests": [{"custom_id": "a", "params": plain("small")}]});
    [
        (BATCHES, id_of(&batch(gateway, who, &file).await)),
        (FILES, file),
        (MESSAGE_BATCHES, id_of(&gateway.post(MESSAGE_BATCHES, who, &messages).await)),
        (RESPONSES, id_of(&respond(gateway, who, None).await)),
    ]
}

/// Asserts that a caller reads and lists all these objects under the same ids, or none of them.
async fn assert_reaches(gateway: &RunningGateway, who: Who<'_>, objects: &[(&str, String)], reaches: bool) {
    for (path, id) in objects {
        let answer = send(gateway, who, "GET", &format!("{path}/{id}")).await;
        assert_eq!(
            (answer.status == 200).then(|| id_of(&answer)).as_ref(),
            reaches.then_some(id),
            "{who:?} {path}"
        );
        if *path != RESPONSES {
            assert_eq!(
                ids(&send(gateway, who, "GET", path).await.document()).contains(id),
                reaches,
                "{who:?} {path}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_colleague_can_neither_read_list_cancel_delete_nor_use_them() {
    let world = world().await;
    let first = world.gateway("a", deletes).await;
    let (own, common) = (store(&first, ADA).await, store(&first, TEAM).await);
    // The next start writes the entries of running batches again.
    first.stop().await;
    let (_first, gateway) = (world.gateway("a", deletes).await, world.gateway("b", deletes).await);
    assert_eq!(entries(&world, "stored_objects").await.len(), 6);
    for (who, reaches) in [(BOB, false), (ADA, true), (TEAM, true)] {
        assert_reaches(&gateway, who, &own, reaches).await;
        assert_reaches(&gateway, who, &common, true).await;
    }

    // The output is hers too, also if the team's key has read its id.
    let ended = send(&gateway, TEAM, "GET", &format!("{BATCHES}/{}", own[0].1)).await.document();
    let output = (FILES, ended["output_file_id"].as_str().unwrap().to_owned());
    assert_eq!(send(&gateway, ADA, "GET", &format!("{FILES}/{}/content", output.1)).await.status, 200);
    for (path, id) in own.iter().chain([&output]) {
        for (method, end) in
            [("GET", ""), ("DELETE", ""), ("POST", "/cancel"), ("GET", "/content"), ("GET", "/results")]
        {
            let answer = send(&gateway, BOB, method, &format!("{path}/{id}{end}")).await;
            assert!(answer.status == 404 && !answer.text.contains("no such object"), "{method} {path}{end}");
        }
    }
    let mut quoting = plain("small");
    quoting["messages"][0]["content"] = json!([{"type": "file", "file": {"file_id": own[1].1}}]);
    for (who, status) in [(BOB, 404), (ADA, 200)] {
        for answer in [
            batch(&gateway, who, &own[1].1).await,
            respond(&gateway, who, Some(&own[3].1)).await,
            gateway.post(CHATS, who, &quoting).await,
            upload(&gateway, who, quoting.clone()).await,
        ] {
            assert_eq!(answer.status, status, "{who:?}: {}", answer.text);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_users_of_a_front_end_are_kept_apart_by_a_setting() {
    let world = world().await;
    let holder = Holder::Tenant { tenant: "acme".parse().unwrap(), user: None };
    let credential = Credential {
        secret_hash: SecretHash::of("hf_chat"),
        holder,
        label: String::new(),
        expires_at_ms: None,
    };
    let set = SetCredential { id: "chat".parse().unwrap(), credential, actor: "test".parse().unwrap() };
    let options = KeyOptions { names_users: true, ..KeyOptions::default() };
    world.ledger.set_key(&SetKey { set, options, amounts: Vec::new() }).await.unwrap();
    let named = |user| [("authorization", "Bearer hf_chat"), ("x-holdfast-user", user)];
    for (name, is_on) in [("a", false), ("b", true)] {
        let adjust = |config: &mut GatewayConfig| {
            deletes(config);
            if !is_on {
                config.requests.user_header_owns_ids = false;
            }
        };
        let gateway = world.gateway(name, adjust).await;
        let own = store(&gateway, &named("ada")).await;
        assert_reaches(&gateway, ADA, &own, true).await;
        assert_reaches(&gateway, &named("bob"), &own, !is_on).await;
        // Only a key for a front end can name a user.
        assert_reaches(&gateway, &[BOB, &[("x-holdfast-user", "ada")]].concat(), &own, !is_on).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_costs_nothing_opens_no_value_of_a_label() {
    for (required, opened) in [(false, 0), (true, 1)] {
        let limits = format!(
            "  run: {{ scope: tenant+run, unit: requests, period: {{ limit: 50, every: lifetime }} }}\n{LIMITS}\
             labels:\n  run: {{ from: caller, header: x-run-id, required: {required}, values_max: {} }}\n",
            opened + 1
        );
        let world = World::new(&plan("", &limits)).await;
        let gateway = world.gateway("a", deletes).await;
        for run in ["1", "2"] {
            let bob = [BOB, &[("x-run-id", run)]].concat();
            for answer in [
                send(&gateway, &bob, "GET", "/v1/models").await,
                send(&gateway, &bob, "GET", BATCHES).await,
                gateway.post("/v1/messages/count_tokens", &bob, &plain("small")).await,
                upload(&gateway, &bob, plain("small")).await,
            ] {
                assert_eq!(answer.status, 200, "{}", answer.text);
            }
        }
        for (run, status) in [("session", 200), ("another", 429)] {
            let answer = gateway.post(CHATS, &[ADA, &[("x-run-id", run)]].concat(), &plain("small")).await;
            assert_eq!(answer.status, status, "{}", answer.text);
        }
    }
}
