//! A member's key and budget, adjustments, and requests that must change nothing.

use holdfast_client::ReservationId;
use serde_json::{Value, json};

use super::{Company, OPERATOR, each};
use crate::api::reservations::with;
use crate::client::read;
use crate::cluster::eventually;
use crate::relay::{Relay, Way};

fn ada() -> Value {
    json!({"limit": "person", "tenant": "acme", "user": "ada"})
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_makes_a_key_spends_is_refused_and_gets_more_from_the_lead() {
    let company = Company::new().await;
    let member = company.provider.token(json!({"sub": "ada", "tenant": "acme", "project": "atlas"}));
    let lead = company.provider.token(json!({"sub": "lee", "tenant": "acme", "leads": ["acme"]}));
    let me = async || company.ask(200, &member, "GET /api/me", Value::Null).await;
    let key = company.ask(201, &member, "POST /keys", json!({"name": "laptop"})).await;
    let (id, secret) = (key["id"].as_str().unwrap(), key["secret"].as_str().unwrap());
    assert_eq!(id, format!("{}laptop", me().await["key_prefix"].as_str().unwrap()));
    assert_eq!((&key["labels"], &key["forward_only"]), (&json!({"project": "atlas"}), &json!(true)));
    assert_eq!(company.ask(409, &member, "POST /keys", json!({"name": "laptop"})).await["code"], "exists");

    let request = company.chat(secret).await.headers["x-holdfast-reservation"].to_str().unwrap().to_owned();
    let found = eventually("the request has its row", async || {
        let answer =
            company.send(&member, &format!("GET /usage/requests/{request}"), &[], &Value::Null).await;
        (answer.status != 404).then(|| with(200, &answer))
    });
    let price = &found.await["rows"][0]["arithmetic"];
    assert_eq!(
        (each(&price["lines"], "/amount"), &price["cost"]),
        (vec![&json!("0.00012"), &json!("0.0004")], &json!("0.00052"))
    );
    let of_key = company
        .ask(200, &member, &format!("GET /quota?tenant=acme&user=ada&label=key={id}"), Value::Null)
        .await;
    assert_eq!(each(&of_key["limits"], "/used"), [520; 3]);

    company.ask(200, &lead, "PUT /amounts", json!({"subject": ada(), "amount": "0.00053 EUR"})).await;
    assert_eq!(
        me().await["left"],
        json!({"amount": "0.000010", "currency": "EUR", "until": null, "limit": "person"})
    );
    assert_eq!(company.chat(secret).await.status, 429);
    let question = json!({"key": id, "route": "chat", "model": "large", "amounts": {"tokens": 100}});
    assert_eq!(company.ask(200, &member, "POST /explain", question).await["refusal"]["limit"], "person");
    company.ask(403, &lead, "PUT /amounts", json!({"subject": ada(), "amount": "100.000001 EUR"})).await;
    company.ask(200, &lead, "PUT /amounts", json!({"subject": ada(), "amount": "1 EUR"})).await;
    assert_eq!(company.chat(secret).await.status, 200);

    // A member does not get rid of a key's amount by making the key again.
    let subject = json!({"limit": "key", "tenant": "acme", "labels": {"key": id}});
    company.ask(200, &lead, "PUT /amounts", json!({"subject": subject, "amount": 0})).await;
    company.ask(200, &member, &format!("DELETE /keys/{id}"), Value::Null).await;
    company.ask(201, &member, "POST /keys", json!({"name": "laptop"})).await;
    let rotated = company.ask(200, &member, &format!("POST /keys/{id}/rotate"), json!({})).await;
    assert_eq!(company.chat(rotated["secret"].as_str().unwrap()).await.status, 429);
    assert!(rotated["warning"].as_str().unwrap().contains("are refused"), "{rotated}");
    company.ask(200, &lead, &format!("DELETE /keys/{id}"), Value::Null).await;
    assert_eq!(company.get("/amounts?limit=key").await["amounts"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_adjustment_is_booked_once_and_exactly() {
    let company = Company::new().await;
    let id = ReservationId::from_parts(company.ledger.ledger_ms(), 7).to_string();
    let grant =
        |amount: &str| json!({"id": id, "subject": ada(), "grant": amount, "reason": "<i>launch</i>"});
    // No float has this amount.
    for _ in 0..2 {
        let receipt = company.ask(200, OPERATOR, "POST /adjustments", grant("9007199234.740993 EUR")).await;
        assert_eq!(
            (&receipt["after"]["limit_str"], &receipt["actor"]),
            (&json!("9007199254740993"), &json!("ops"))
        );
    }
    assert_eq!(company.ask(409, OPERATOR, "POST /adjustments", grant("1 EUR")).await["reason"], "CONFLICT");

    let until = holdfast_proto::json::instant(company.ledger.ledger_ms() + 3_600_000);
    let team = json!({"limit": "team", "tenant": "acme"});
    let boost = company
        .ask(
            200,
            OPERATOR,
            "POST /adjustments",
            json!({"subject": team, "boost": "5 EUR", "until": until, "reason": "r"}),
        )
        .await;
    let line = company.get("/quota?tenant=acme").await["limits"][0].clone();
    assert_eq!((&line["limit"], &line["boosts"][0]["id"]), (&json!(105_000_000), &boost["id"]));
    let end = json!({"subject": line["subject"], "end_boost": boost["id"], "reason": "r"});
    assert_eq!(company.ask(200, OPERATOR, "POST /adjustments", end).await["after"]["limit"], 100_000_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_input_is_named_and_changes_nothing() {
    let company = Company::new().await;
    let (before, amount) =
        (company.next_event().await, |amount: Value| json!({"subject": ada(), "amount": amount}));
    for (route, body, wanted) in [
        ("PUT /amounts", amount(json!(12.5)), "whole number"),
        ("PUT /amounts", amount(json!(-1)), "whole number"),
        // JavaScript writes NaN as null.
        ("PUT /amounts", amount(Value::Null), "whole number"),
        ("PUT /amounts", amount(json!("5 USD")), "EUR"),
        ("PUT /amounts", amount(json!("0.0000001 EUR")), "amount of person"),
        ("PUT /amounts", json!({"subject": {"limit": "company"}, "amount": "5 EUR"}), "in tokens"),
        ("PUT /amounts", json!({"subject": {"limit": "persn", "tenant": "acme"}, "amount": 5}), "person"),
        (
            "PUT /amounts",
            json!({"subject": {"limit": "person", "tenant": "acme", "usr": "ada"}, "amount": 5}),
            "usr",
        ),
        ("PUT /amounts", json!([ada(), 5, null]), "JSON object"),
        ("PUT /amounts?user=ada", amount(json!(5)), "unknown parameter"),
        ("DELETE /amounts?limit=person&tenant=acme", json!({"user": "ada"}), "no body"),
        ("DELETE /amounts?limit=person&tenant=acme&user=", Value::Null, "user"),
        ("POST /adjustments", json!({"subject": ada(), "grant": 1, "take": 1, "reason": "r"}), "exactly one"),
        ("POST /adjustments", json!({"subject": ada(), "boost": 1, "reason": "r"}), "until"),
        ("POST /adjustments", json!({"subject": ada(), "grant": 1, "reason": "r", "actor": "kim"}), "actor"),
        ("POST /freezes", json!({"tenant": "acme", "route": "none", "reason": "r"}), "none"),
        ("POST /keys", json!({"id": "a:b", "tenant": "acme"}), "':'"),
        ("POST /keys", json!({"id": "k", "tenant": "acme", "role": "operator"}), "role"),
        ("POST /keys", json!({"id": "k", "tenant": "acme", "expires_at": "tomorrow"}), "expires_at"),
        ("PATCH /tenants/acme/labels", json!({"colour": "red"}), "colour"),
        ("DELETE /tenants/%7Bplatform%7D/webhook", Value::Null, "tenant"),
        ("PUT /webhook", json!({"url": "ftp://hooks.internal"}), "url"),
        ("GET /amounts?user=", Value::Null, "user"),
        ("GET /tenants?most=0", Value::Null, "most"),
        ("GET /tenants?after=%21", Value::Null, "cursor"),
        ("GET /keys?tenant=a&tenant=b", Value::Null, "twice"),
    ] {
        let answer = company.send(OPERATOR, route, &[], &body).await;
        assert!(
            with(400, &answer)["detail"].as_str().unwrap().contains(wanted),
            "{route} {body}: {}",
            answer.text
        );
        assert_eq!(answer.headers["content-type"], "application/problem+json");
        assert_eq!(answer.headers["cache-control"], "no-store");
    }
    with(400, &company.send(OPERATOR, "PUT /amounts", &[("if-match", "\"1\"")], &amount(json!(5))).await);
    let bearer = format!("Bearer {}", company.member("acme", "ada"));
    with(
        413,
        &read(
            company
                .gateway
                .send("POST", "/api/admin/keys", &[("authorization", &bearer)], " ".repeat(100_000))
                .await,
        )
        .await,
    );
    assert_eq!(company.next_event().await, before);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_refund_without_an_answer_names_the_id_to_repeat() {
    let limit = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime } }\n";
    let (world, relay) = Relay::world(&crate::world::plan("", limit)).await;
    let gateway = world.gateway("a", |config| config.endpoints = vec![relay.address.clone()]).await;
    let mut running =
        world.ledger.reserve(holdfast_client::Request::new("acme", "chat").tokens(10)).await.unwrap();
    running.start("op").await.unwrap();
    running.settle(holdfast_client::Amounts::NONE.with(holdfast_client::Unit::Tokens, 10)).await.unwrap();
    world.set_key("ops", OPERATOR, holdfast_proto::ledger::credential::Holder::Operator).await;
    let (path, bearer) =
        (format!("/api/admin/usage/requests/{}/reverse", running.id()), format!("Bearer {OPERATOR}"));
    let refund = async |id: &Value| {
        gateway
            .post(
                &path,
                &[("authorization", &bearer)],
                &json!({"id": id, "amounts": {"tokens": 4}, "reason": "lost answer"}),
            )
            .await
    };
    relay.delay_after("lost answer", Way::Answers);
    let lost = refund(&Value::Null).await;
    assert_eq!(lost.status, 504, "{}", lost.text);
    relay.resume();
    let id = lost.document()["id"].take();
    assert!(id.is_string(), "{}", lost.text);
    eventually("the refund is answered", async || (refund(&id).await.status == 200).then_some(())).await;
    assert_eq!(world.used("acme", "tokens").await, 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_with_an_idempotency_key_counts_once() {
    let company = Company::new().await;
    let post = async |path: &str, key: &str, body: &Value| {
        company.send(OPERATOR, &format!("POST {path}"), &[("idempotency-key", key)], body).await
    };
    let read_balance = async || {
        let quota = company.get("/quota?tenant=acme&user=ada").await;
        quota["limits"].as_array().unwrap().iter().find(|row| row["id"] == "person").unwrap().clone()
    };
    let before = read_balance().await["limit"].as_u64().unwrap();
    let mut grant = json!({"subject": ada(), "grant": 5_000, "reason": "paid"});
    let first = with(200, &post("/adjustments", "pi_1", &grant).await)["booked_revision"].clone();
    grant["reason"] = "the notice came again".into();
    for key in ["pi_1", "\"pi_1\""] {
        assert_eq!(with(200, &post("/adjustments", key, &grant).await)["booked_revision"], first);
    }
    grant["key"] = "pi_1".into();
    assert_eq!(
        company.ask(200, OPERATOR, "POST /adjustments", grant.clone()).await["booked_revision"],
        first
    );
    with(400, &post("/adjustments", "pi_2", &grant).await);
    grant["grant"] = 9_000.into();
    assert_eq!(with(422, &post("/adjustments", "pi_1", &grant).await)["code"], "idempotency_key_reused");
    assert_eq!(read_balance().await["limit"], before + 5_000);

    let path = format!("/usage/requests/{}/reverse", company.spend("acme", "ada", 10, 700).await);
    for _ in 0..2 {
        with(200, &post(&path, "re_1", &json!({"amounts": {"micros": 200}, "reason": "goodwill"})).await);
        assert_eq!(read_balance().await["used"], 500);
    }
    let too_much = json!({"amounts": {"micros": 501}, "reason": "goodwill"});
    assert_eq!(with(422, &post(&path, "re_1", &too_much).await)["code"], "idempotency_key_reused");
    assert!(with(409, &post(&path, "re_2", &too_much).await).to_string().contains("has only"));
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_record_warns_and_closing_ends_the_keys() {
    let company = Company::new().await;
    let small = json!({"limits": {"person": {"amount": 1_000}}});
    company.ask(200, OPERATOR, "PUT /tenants/acme", small).await;
    let key = company.ask(201, OPERATOR, "POST /keys", json!({"id": "trial-ci", "tenant": "acme"})).await;
    let removed = company.ask(200, OPERATOR, "DELETE /tenants/acme", Value::Null).await;
    assert!(removed["warning"].as_str().unwrap().contains("\"trial-ci\""), "{removed}");
    company
        .ask(
            200,
            OPERATOR,
            "PUT /amounts",
            json!({"subject": {"limit": "person", "tenant": "acme"}, "amount": 5}),
        )
        .await;
    let unset = company.ask(200, OPERATOR, "DELETE /amounts?limit=person&tenant=acme", Value::Null).await;
    assert!(unset["warning"].as_str().unwrap().contains("gives more"), "{unset}");

    let reason = json!({"reason": "the trial has ended"});
    let member = company.member("acme", "ada");
    company.ask(403, &member, "POST /tenants/acme/close", reason.clone()).await;
    let closed = company.ask(200, OPERATOR, "POST /tenants/acme/close", reason.clone()).await;
    assert!(closed["keys_removed"].as_array().unwrap().contains(&json!("trial-ci")), "{closed}");
    assert_eq!(company.chat(key["secret"].as_str().unwrap()).await.status, 401);
    assert_eq!(company.chat(&member).await.status, 429);
    company.ask(200, OPERATOR, "POST /tenants/acme/reopen", reason).await;
    assert_eq!(company.chat(&member).await.status, 200);
}
