//! Labels in the JSON API.

use holdfast_proto::ledger::command::Freeze;
use holdfast_proto::ledger::credential::Holder;
use holdfast_proto::ledger::record::FreezeScope;
use serde_json::{Value, json};

use super::{ask, key, labels, of_project, send, set_amount, taken, usual_plan};
use crate::api::reservations::{new_id, with};
use crate::api::schemas::Schemas;
use crate::client::Answer;
use crate::world::{RunningGateway, World};

/// Reserves under a new id. `labels` is JSON text.
async fn reserve(world: &World, gateway: &RunningGateway, key: &str, labels: &str) -> Answer {
    let body = format!(r#"{{"tenant":"acme","route":"chat","amounts":{{"tokens":10}},"labels":{labels}}}"#);
    send(gateway, key, "PUT", &format!("/v1/reservations/{}", new_id(world)), &[], body).await
}

async fn report(world: &World, gateway: &RunningGateway, key: &str, labels: &str) -> Answer {
    let id = new_id(world);
    let body =
        format!(r#"{{"id":"{id}","tenant":"acme","route":"chat","used":{{"tokens":10}},"labels":{labels}}}"#);
    send(gateway, key, "POST", "/v1/usage", &[], body).await
}

/// The labels of all quota lines that have some.
fn labels_in(lines: &Value) -> Vec<&Value> {
    lines.as_array().unwrap().iter().filter_map(|line| line.get("labels")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn reservations_and_reports_have_labels() {
    let world = World::new(&usual_plan("")).await;
    let key = key(&world, "agent", "acme", of_project("atlas")).await;
    let gateway = world.gateway("a", |_| {}).await;
    let schemas = Schemas::of(&gateway).await;
    let run = r#"{"run":"r1"}"#;
    for answer in [reserve(&world, &gateway, &key, run).await, report(&world, &gateway, &key, run).await] {
        let receipt = with(200, &answer);
        schemas.check("Receipt", &receipt);
        assert_eq!(
            receipt["labels"],
            json!({"department": "research", "key": "agent", "project": "atlas", "run": "r1"})
        );
    }
    let refusal = with(429, &reserve(&world, &gateway, &key, run).await);
    schemas.check("ReservationProblem", &refusal);
    assert_eq!((&refusal["labels"], &refusal["remaining"]), (&json!({"run": "r1"}), &json!(0)));
    assert_eq!(refusal["raise"], "holdfast limit set run AMOUNT --tenant acme --label run=r1");

    for (wrong, text) in [
        (r#"{"run":"a","run":"b"}"#, "the label run has two values"),
        (r#"{"key":"agent"}"#, "the label key comes from the credential"),
        (r#"{"project":"other"}"#, "the label project comes from the credential"),
        (r#"{"department":"sales"}"#, "the label department comes from the tenant"),
        (r#"{"rum":"a"}"#, "the plan has no label rum"),
        (r#"{"run":""}"#, "the value of the label run"),
        (r#"{"run":1}"#, "labels cannot be read"),
        (r#"{"a b":"c"}"#, "is not the name of a label"),
    ] {
        let is_callers_input =
            with(400, &reserve(&world, &gateway, &key, wrong).await)["wrong_input"] == true;
        assert_eq!(is_callers_input, text == "the value of the label run", "{wrong}");
        for answer in
            [reserve(&world, &gateway, &key, wrong).await, report(&world, &gateway, &key, wrong).await]
        {
            assert!(with(400, &answer)["detail"].as_str().unwrap().contains(text), "{}", answer.text);
        }
    }
    assert_eq!(taken(&world, "team", &[]).await, 2);

    // A gateway has checked the key itself.
    world.set_key("proxy", "hf_proxy_secret", Holder::Gateway).await;
    let stated = r#"{"key":"theirs","project":"atlas","run":"r2"}"#;
    with(200, &reserve(&world, &gateway, "Bearer hf_proxy_secret", stated).await);
    with(200, &report(&world, &gateway, "Bearer hf_proxy_secret", stated).await);
    with(400, &report(&world, &gateway, "Bearer hf_proxy_secret", r#"{"department":"sales"}"#).await);
    assert_eq!(taken(&world, "key", &[("key", "theirs")]).await, 2);
    assert_eq!(taken(&world, "project", &[("project", "atlas")]).await, 4);

    for run in ["r3", "r4"] {
        with(200, &reserve(&world, &gateway, &key, &json!({"run": run}).to_string()).await);
    }
    let full = with(503, &reserve(&world, &gateway, &key, r#"{"run":"r5"}"#).await);
    assert_eq!((&full["code"], &full["effect"]), (&json!("too_many_values"), &json!("none")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_sees_no_figures_of_another_key() {
    let world = World::new(&usual_plan("")).await;
    let own = key(&world, "own", "acme", of_project("atlas")).await;
    let other = key(&world, "other", "acme", of_project("zeus")).await;
    let gateway = world.gateway("a", |_| {}).await;
    let id = with(200, &reserve(&world, &gateway, &other, r#"{"run":"r1"}"#).await)["id"].clone();
    let scope = FreezeScope::of_route("acme".parse().unwrap(), None, "all".parse().unwrap());
    let freeze = Freeze {
        scope,
        actor: "test".parse().unwrap(),
        reason: "leaked".into(),
        labels: labels(&[("key", "other")]),
    };
    world.ledger.freeze(&freeze).await.unwrap();
    let get = async |key: &str, path: &str| send(&gateway, key, "GET", path, &[], "").await;

    let quota = with(200, &get(&own, "/api/quota/acme").await);
    assert_eq!(labels_in(&quota["limits"]), [&json!({"key": "own"}), &json!({"project": "atlas"})]);
    assert_eq!(quota.get("freezes"), None);
    let quota = with(200, &get(&other, "/api/quota/acme?label=run%3Dr1&label=key=other").await);
    Schemas::of(&gateway).await.check("Quota", &quota);
    assert_eq!(
        (labels_in(&quota["limits"]).len(), &quota["freezes"][0]["labels"]),
        (4, &json!({"key": "other"}))
    );
    for (query, status) in [
        ("label=key=other", 404),
        ("label=project=zeus", 404),
        ("label=department=research", 400),
        ("label=rum=1", 400),
        ("label=run", 400),
        ("label=run=1&label=run=2", 400),
        ("user=a&user=b", 400),
        ("labels=run=1", 400),
    ] {
        assert_eq!(get(&own, &format!("/api/quota/acme?{query}")).await.status, status, "{query}");
    }
    let receipt =
        with(200, &get(&own, &format!("/v1/reservations/{}?quota=true", id.as_str().unwrap())).await);
    assert_eq!(labels_in(&receipt["quota"]), [&json!({"run": "r1"}); 2]);
    let as_operator = with(200, &gateway.get("/api/quota/acme?label=key=other", &[]).await);
    assert_eq!(labels_in(&as_operator["limits"]), [&json!({"key": "other"})]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_sets_the_limit_and_the_usage_of_a_run() {
    let world = World::new(&usual_plan("")).await;
    let gateway = world.gateway("a", |_| {}).await;
    let set = async |body: Value| gateway.post("/admin/quota/set", &[], &body).await;
    let body = json!({"tenantId": "acme", "labels": {"run": "r1"}, "limitId": "run", "limit": 9, "used": 4});
    let quota = with(200, &set(body).await);
    let line = quota["limits"].as_array().unwrap().iter().find(|line| line["id"] == "run").unwrap();
    assert_eq!(
        (&line["labels"], &line["limit"], &line["used"]),
        (&json!({"run": "r1"}), &json!(9), &json!(4))
    );
    let other = world.ledger.quota_with("acme", None, &labels(&[("run", "r2")])).await.unwrap();
    assert!(other.lines.iter().any(|line| line.limit_id == "run" && (line.limit, line.used) == (Some(2), 0)));
    with(200, &set(json!({"tenantId": "acme", "labels": {"key": "k"}, "used": 3})).await);
    assert_eq!(taken(&world, "key", &[("key", "k")]).await, 3);

    for (labels, limit, text) in [
        (json!({"run": "r1"}), None, "name one with `limitId`: run, run-tokens"),
        (json!({"run": "r1"}), Some("team"), "keyed by exactly these labels"),
        (json!({"department": "research"}), None, "comes from the tenant"),
    ] {
        let answer = set(json!({"tenantId": "acme", "labels": labels, "limitId": limit, "limit": 1})).await;
        assert!(with(400, &answer)["detail"].as_str().unwrap().contains(text), "{}", answer.text);
    }

    // An amount for the tenant would hide a change of its record.
    set_amount(&world, "team", Some("acme"), &[], 50).await;
    with(200, &set(json!({"tenantId": "acme", "limitId": "team", "limit": 60})).await);
    assert_eq!(world.line("acme", None, "team").await.limit, Some(60));
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_names_groups_keys_and_runs() {
    let world = World::new(&usual_plan("")).await;
    let key = key(&world, "agent", "acme", of_project("atlas")).await;
    let gateway = world.gateway("a", |_| {}).await;
    assert_eq!(ask(&gateway, &key, &[("x-run-id", "=a,\"b")]).await.status, 200);
    let schemas = Schemas::of(&gateway).await;
    let usage = async |query: &str| {
        let usage = with(200, &gateway.get(&format!("/api/usage?{query}"), &[]).await);
        schemas.check("Usage", &usage);
        usage
    };
    assert_eq!(usage("by=tenants").await["limits"], json!(["team"]), "a key's line is not that of a tenant");
    assert_eq!(usage("by=users").await["limit"], "person");
    assert_eq!(labels_in(&usage("by=users&limit=key").await["lines"]), [&json!({"key": "agent"})]);
    assert_eq!(labels_in(&usage("by=global").await["lines"]), [&json!({"department": "research"})]);
    let table = gateway.get("/api/usage?by=users&limit=run&format=csv", &[]).await.text;
    let rows: Vec<&str> = table.lines().collect();
    assert!(rows[0].ends_with(",labels") && rows[1].ends_with(r#","{""run"":""=a,\""b""}""#), "{table}");
}
