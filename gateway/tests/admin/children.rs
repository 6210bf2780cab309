//! A parent key hands out short-lived keys within its own budget.

use holdfast_node::config::AccessMode;
use serde_json::{Value, json};

use super::{Company, OPERATOR, each, usual_plan};
use crate::client::chat;
use crate::cluster::eventually;

impl Company {
    /// Adds the label `task` and a limit on it to the plan.
    pub(super) async fn declare_tasks(&self) {
        let label = "  task: { from: credential, idle: 1d }\n";
        let limit = "  task-cap: { scope: tenant+task, unit: micros, ladder: none, period: { limit: 5 EUR, every: lifetime } }\n";
        let plan = usual_plan()
            .replace("\nlabels:\n", &format!("\nlabels:\n{label}"))
            .replace("\nlimits:\n", &format!("\nlimits:\n{limit}"));
        self.ledger.publish_plan(&plan, None, false, "ops").await.unwrap();
    }

    /// Makes the parent `boss`. Returns its secret.
    pub(super) async fn make_parent(&self, mut key: Value) -> String {
        self.declare_tasks().await;
        key["id"] = "boss".into();
        key["tenant"] = "acme".into();
        key["makes_keys"] = "task".into();
        let made = self.ask(201, OPERATOR, "POST /keys", key).await;
        assert_eq!(made["makes_keys"], "task");
        made["secret"].as_str().unwrap().to_owned()
    }

    pub(super) async fn make_child(&self, parent: &str, body: Value) -> String {
        self.ask(201, parent, "POST /keys", body).await["secret"].as_str().unwrap().to_owned()
    }

    async fn find_line(&self, secret: &str, label: &str, limit: &str) -> Value {
        let quota =
            self.ask(200, secret, &format!("GET /quota?tenant=acme&label={label}"), Value::Null).await;
        quota["limits"].as_array().unwrap().iter().find(|line| line["id"] == limit).unwrap().clone()
    }

    async fn wait_for_status(&self, secret: &str, status: u16) {
        eventually("the gateway knows", async || (self.chat(secret).await.status == status).then_some(()))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_child_spends_its_own_cap_and_its_parents_budget() {
    let company = Company::with(AccessMode::Closed).await;
    // A chat costs 520 millionths, and holds a little less.
    let boss = company.make_parent(json!({"forward_only": true, "amounts": {"key": 2_100}})).await;
    let events_before = company.next_event().await;
    let made = company
        .ask(201, &boss, "POST /keys", json!({"name": "t7", "amounts": {"task-cap": "0.00104 EUR"}}))
        .await;
    assert_eq!(
        (&made["id"], &made["parent"], &made["forward_only"]),
        (&json!("boss.t7"), &json!("boss"), &json!(true))
    );
    let child = made["secret"].as_str().unwrap();
    for status in [200, 200, 429] {
        assert_eq!(company.chat(child).await.status, status);
    }

    // The same name keeps its usage, and a new name gets only what the parent has left.
    let again =
        company.make_child(&boss, json!({"name": "t7", "amounts": {"task-cap": "0.00104 EUR"}})).await;
    assert_eq!(company.chat(child).await.status, 401);
    assert!(company.chat(&again).await.text.contains("task-cap"));
    let other = company.make_child(&boss, json!({"name": "t8", "amounts": {"task-cap": "unlimited"}})).await;
    assert_eq!(company.next_event().await, events_before);
    for status in [200, 200, 429] {
        assert_eq!(company.chat(&other).await.status, status);
    }
    eventually("all is settled", async || {
        (company.find_line(&boss, "key=boss", "key").await["held"] == 0).then_some(())
    })
    .await;
    assert_eq!(company.find_line(&boss, "key=boss", "key").await["remaining"], 20);
    assert_eq!(company.find_line(&boss, "task=boss.t7", "task-cap").await["used"], 1_040);
    company.ask(403, &other, "GET /quota?tenant=acme&label=task=boss.t7", Value::Null).await;
    let as_key = company.ask(400, OPERATOR, "GET /quota?tenant=acme&label=key=boss.t7", Value::Null).await;
    assert!(as_key.to_string().contains("task=boss.t7"), "{as_key}");
    assert_eq!(company.ask(200, &other, "GET /api/me", Value::Null).await["name"], "boss.t8");

    let report = eventually("the record has the rows", async || {
        let report =
            company.ask(200, &boss, "GET /usage/report?by=task&key=boss&kind=settlement", Value::Null).await;
        (each(&report["lines"], "/requests") == [2, 2]).then_some(report)
    })
    .await;
    assert!(report.to_string().contains("boss.t7"), "{report}");
    let of_child =
        company.ask(200, &boss, "GET /usage/report?by=task&key=boss.t7&kind=settlement", Value::Null).await;
    assert_eq!(each(&of_child["lines"], "/requests"), [2], "{of_child}");
    for path in ["/api/admin/usage/report?by=task", "/api/usage/report?by=task"] {
        let own = company.gateway.get(path, &[("authorization", &format!("Bearer {other}"))]).await.text;
        assert!(own.contains("boss.t8") && !own.contains("boss.t7"), "{own}");
    }
    assert!(company.ledger.audit().await.unwrap().ok);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_parent_reaches_only_its_children() {
    for mode in [AccessMode::Open, AccessMode::Closed] {
        let company = Company::with(mode).await;
        let boss = company.make_parent(json!({})).await;
        company.ask(201, OPERATOR, "POST /keys", json!({"id": "boss.taken", "tenant": "acme"})).await;
        let child = company.make_child(&boss, json!({"name": "t7"})).await;
        for (status, body) in [
            (409, json!({"name": "taken"})),
            (400, json!({"name": "a.b"})),
            (400, json!({"id": "t1"})),
            (400, json!({"name": "t1", "tenant": "zeta"})),
            (400, json!({"name": "t1", "user": "bob"})),
            (400, json!({"name": "t1", "forward_only": false})),
            (400, json!({"name": "t1", "amounts": {"key": "99 EUR"}})),
            (400, json!({"name": "t1", "amounts": {"task-cap": "2 USD"}})),
            (400, json!({"name": "t1", "amounts": {"task-cap": 2}})),
            (400, json!({"name": "t1", "expires_at": "2999-01-01T00:00:00Z"})),
        ] {
            company.ask(status, &boss, "POST /keys", body).await;
        }
        assert_eq!(
            each(&company.ask(200, &boss, "GET /keys", Value::Null).await["keys"], "/id"),
            ["boss.t7"]
        );
        company.ask(200, &boss, "GET /keys/boss.t7", Value::Null).await;
        for route in
            ["GET /keys/boss.taken", "DELETE /keys/boss.taken", "DELETE /keys/boss", "DELETE /keys/ops"]
        {
            company.ask(403, &boss, route, Value::Null).await;
        }
        company.ask(403, &child, "POST /keys", json!({"name": "t1"})).await;
        company.ask(403, &child, "DELETE /keys/boss.t7", Value::Null).await;
        let lead = company.provider.token(json!({"sub": "lee", "leads": ["acme"]}));
        company
            .ask(403, &lead, "POST /keys", json!({"name": "own", "tenant": "acme", "makes_keys": "task"}))
            .await;

        // An operator can neither renew a child, nor limit it by a label that its requests lack.
        company.ask(400, OPERATOR, "POST /keys/boss.t7/rotate", json!({})).await;
        company.ask(400, OPERATOR, "POST /keys/boss.t7/expiry", json!({"never": true})).await;
        let freeze = json!({"tenant": "acme", "route": "all", "labels": {"key": "boss.t7"}, "reason": "r"});
        assert!(
            company.ask(400, OPERATOR, "POST /freezes", freeze).await.to_string().contains("task=boss.t7")
        );

        assert_eq!(company.chat(&child).await.status, 200);
        for changed in [true, false] {
            assert_eq!(
                company.ask(200, &boss, "DELETE /keys/boss.t7", Value::Null).await["changed"],
                changed
            );
        }
        assert_eq!(company.chat(&child).await.status, 401);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_child_works_only_while_its_parent_does() {
    let company = Company::new().await;
    let boss = company.make_parent(json!({"user": "ada"})).await;
    let child = company.make_child(&boss, json!({"name": "t7"})).await;
    let freeze = json!({"tenant": "acme", "route": "all", "labels": {"key": "boss"}, "reason": "r"});
    company.ask(200, OPERATOR, "POST /freezes", freeze.clone()).await;
    assert!(company.chat(&child).await.text.contains("frozen"));
    company.ask(200, OPERATOR, "POST /freezes/lift", freeze).await;
    company.wait_for_status(&child, 200).await;

    company.ask(200, OPERATOR, "POST /people/ada/freeze", json!({"reason": "r"})).await;
    assert_eq!(company.chat(&child).await.status, 403);
    company.ask(403, &boss, "POST /keys", json!({"name": "t8"})).await;
    company.ask(200, OPERATOR, "POST /people/ada/unfreeze", json!({"reason": "r"})).await;
    company.wait_for_status(&child, 200).await;

    let rotated = company.ask(200, OPERATOR, "POST /keys/boss/rotate", json!({})).await;
    assert_eq!(company.chat(&child).await.status, 401);
    let child = company.make_child(rotated["secret"].as_str().unwrap(), json!({"name": "t7"})).await;
    assert_eq!(company.chat(&child).await.status, 200);
    company.ask(200, OPERATOR, "POST /tenants/acme/close", json!({"reason": "r"})).await;
    assert_eq!(company.chat(&child).await.status, 401);
    assert_eq!(company.get("/keys?tenant=acme").await["keys"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_child_of_a_front_key_cannot_name_who_pays() {
    let company = Company::new().await;
    let boss = company.make_parent(json!({"forward_only": true})).await;
    let child = company.make_child(&boss, json!({"name": "t7"})).await;
    let front = company
        .world
        .gateway("front", |config| {
            config.dev_identity = false;
            config.requests.front_keys = vec!["boss".to_owned()];
        })
        .await;
    let headers = [("authorization", &*format!("Bearer {child}")), ("x-tenant", "zeta")];
    assert_eq!(
        front.post("/v1/chat/completions", &headers, &chat(json!({"max_tokens": 40}))).await.status,
        200
    );
    assert_eq!(company.world.used("zeta", "team").await, 0);
}
