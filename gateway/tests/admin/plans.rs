//! Editing plans and records, also by two people at once.

use futures_util::future::join_all;
use holdfast_client::Client;
use serde_json::{Value, json};

use super::{Company, OPERATOR, each, usual_plan};
use crate::api::reservations::with;
use crate::client::read;
use crate::cluster::Cluster;
use crate::world::World;

fn with_person(amount: &str) -> Value {
    json!({"document": usual_plan().replace("20 EUR", amount)})
}

#[tokio::test(flavor = "multi_thread")]
async fn of_people_who_edit_one_plan_only_one_succeeds_whatever_else_changes() {
    let company = Company::new().await;
    for round in 0..5 {
        let etag = company.get("/plan").await["etag"].as_str().unwrap().to_owned();
        let amounts = (1..=6).map(|editor| format!("2{round}.{editor} EUR")).collect::<Vec<_>>();
        let edit = async |amount: &String| {
            company.send(OPERATOR, "PUT /plan", &[("if-match", &etag)], &with_person(amount)).await
        };
        // Each of these makes a generation too.
        let raise = async |user: u32| {
            let subject = json!({"limit": "person", "tenant": "acme", "user": format!("u{user}")});
            company.ask(200, OPERATOR, "PUT /amounts", json!({"subject": subject, "amount": round})).await
        };
        raise(0).await;
        let (answers, _) = tokio::join!(join_all(amounts.iter().map(edit)), join_all((1..6).map(raise)));
        let (won, lost): (Vec<_>, Vec<_>) =
            answers.iter().zip(&amounts).partition(|(answer, _)| answer.status == 200);
        let ([(winner, amount)], in_force) = (&won[..], company.get("/plan").await) else {
            panic!("{} have succeeded", won.len())
        };
        assert_eq!(
            (&in_force["document"], &in_force["etag"]),
            (&with_person(amount)["document"], &winner.document()["etag"])
        );
        for (answer, _) in lost {
            assert_eq!(
                (&with(412, answer)["code"], &answer.document()["etag"]),
                (&json!("changed_meanwhile"), &in_force["etag"])
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_is_checked_compared_applied_and_rolled_back() {
    let company = Company::new().await;
    for (user, micros) in [("ada", 6_000_000), ("bob", 7_000_000), ("kim", 4_000_000)] {
        company.spend("acme", user, 1, micros).await;
    }
    let own = json!({"subject": {"limit": "person", "tenant": "acme", "user": "bob"}, "amount": "30 EUR"});
    company.ask(200, OPERATOR, "PUT /amounts", own).await;
    let (before, wrong) = (company.next_event().await, with_person("20 USD"));
    let line = usual_plan().lines().position(|line| line.contains("20 EUR")).unwrap() + 1;
    let check = company.ask(200, OPERATOR, "POST /plan/check", wrong.clone()).await;
    assert_eq!((&check["ok"], each(&check["problems"], "/line")), (&json!(false), vec![&json!(line)]));
    let refused = company.send(OPERATOR, "PUT /plan", &[("if-match", "\"1\"")], &wrong).await;
    assert_eq!(with(422, &refused)["problems"], check["problems"]);
    company.ask(428, OPERATOR, "PUT /plan", with_person("5 EUR")).await;
    for condition in [("if-none-match", "*"), ("if-match", "W/\"1\""), ("if-match", "1"), ("if-match", "")] {
        with(412, &company.send(OPERATOR, "PUT /plan", &[condition], &with_person("5 EUR")).await);
    }

    let diff = company.ask(200, OPERATOR, "POST /plan/diff", with_person("5 EUR")).await;
    assert_eq!(
        diff["changes"],
        json!([{"path": "limits.person.amount", "before": "20 EUR", "after": "5 EUR"}])
    );
    assert_eq!(each(&diff["hidden"], "/user"), ["bob"]);
    assert_eq!(
        (each(&diff["effect"], "/subject/user"), &diff["effect"][0]["after"]),
        (vec![&json!("ada")], &json!(5_000_000))
    );
    assert_eq!(company.next_event().await, before);

    let applied = with(
        200,
        &company.send(OPERATOR, "PUT /plan", &[("if-match", "\"0\", \"1\"")], &with_person("5 EUR")).await,
    );
    assert_eq!(company.chat(&company.member("acme", "ada")).await.status, 429);
    with(
        412,
        &company.send(OPERATOR, "POST /plan/rollback", &[("if-match", "\"1\"")], &json!({"to": 1})).await,
    );
    let etag = applied["etag"].as_str().unwrap();
    with(200, &company.send(OPERATOR, "POST /plan/rollback", &[("if-match", etag)], &json!({"to": 1})).await);
    assert_eq!(
        each(&company.get("/plans").await["plans"], "/restored"),
        [&json!(1), &Value::Null, &Value::Null]
    );
    assert_eq!(company.get("/plan").await["document"], usual_plan());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_is_replaced_only_as_it_was_read() {
    let company = Company::new().await;
    let path = "/tenants/%3Cb%3Ea%2Fb%20%26";
    let (put, first) = (format!("PUT {path}"), company.get(path).await);
    assert_eq!((&first["tenant"], &first["record"]), (&json!("<b>a/b &"), &Value::Null));
    let etag = [("if-match", first["etag"].as_str().unwrap())];
    let record = json!({"limits": {"team": {"amount": "0.000001 EUR"}}, "users": {"ada": {"person": {"amount": "unlimited"}}}});
    with(200, &company.send(OPERATOR, &put, &etag, &record).await);
    with(412, &company.send(OPERATOR, &put, &etag, &json!({})).await);
    with(412, &company.send(OPERATOR, &format!("DELETE {path}"), &etag, &Value::Null).await);
    let second = company.get(path).await;
    assert_eq!(
        second["record"],
        json!({"tier": null, "limits": {"team": {"amount": 1}}, "users": {"ada": {"person": {"amount": null}}}})
    );
    assert_eq!(company.ask(200, OPERATOR, &put, second["record"].clone()).await["changed"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_plan_is_published_in_a_cluster_without_one() {
    let (world, empty) = (World::new(&usual_plan()).await, Cluster::found(1, |_| {}));
    empty.leader().await;
    let endpoints = vec![empty.configs[0].client.listen.clone()];
    let ledger = Client::connect(&endpoints).await.unwrap();
    // A gateway is not ready without a plan.
    let gateway = holdfast_gateway::Gateway::bind(world.config("a", |config| config.endpoints = endpoints))
        .await
        .unwrap();
    let mut entry = world.gateway("b", |_| {}).await;
    entry.address = gateway.address().unwrap();
    tokio::spawn(gateway.run(std::future::pending()));
    assert_eq!(with(200, &entry.get("/api/me", &[]).await)["plan"], Value::Null);
    with(404, &entry.get("/api/admin/plan", &[]).await);
    assert_eq!(
        with(200, &entry.post("/api/admin/plan/diff", &[], &with_person("5 EUR")).await)["same"],
        false
    );
    let first = async || {
        read(
            entry
                .send("PUT", "/api/admin/plan", &[("if-none-match", "*")], with_person("5 EUR").to_string())
                .await,
        )
        .await
    };
    assert_eq!(with(200, &first().await)["etag"], "\"1\"");
    with(412, &first().await);
    assert_eq!(ledger.plans().await.unwrap().plans[0].actor, "dev");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_that_undoes_a_publish_gets_a_warning_before_and_after() {
    let company = Company::new().await;
    let publish = async |operation: &str, body: Value| {
        let etag = company.get("/plan").await["etag"].as_str().unwrap().to_owned();
        with(200, &company.send(OPERATOR, operation, &[("if-match", &etag)], &body).await)
    };
    assert_eq!(publish("PUT /plan", with_person("5 EUR")).await["warning"], Value::Null);
    let diff = company.ask(200, OPERATOR, "POST /plan/diff", with_person("20 EUR")).await;
    let applied = publish("PUT /plan", with_person("20 EUR")).await;
    let back =
        publish("POST /plan/rollback", json!({"to": applied["generation"].as_u64().unwrap() - 1})).await;
    for warning in [&diff["warnings"][0]["problem"], &applied["warning"], &back["warning"]] {
        let text = warning.as_str().unwrap();
        assert!(text.contains("undoes what") && text.contains("limits.person.amount"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lifetime_budget_ends_only_by_force() {
    let company = Company::new().await;
    let publish = async |operation: &str, body: Value| {
        let etag = company.get("/plan").await["etag"].as_str().unwrap().to_owned();
        company.send(OPERATOR, operation, &[("if-match", &etag)], &body).await
    };
    let first = company.get("/plan").await["document"].as_str().unwrap().to_owned();
    let with_credits = |every: &str, force: bool| {
        let limit = format!(
            "\nlimits:\n  credits: {{ scope: tenant, unit: tokens, period: {{ limit: 9, every: {every} }} }}\n"
        );
        json!({"document": first.replace("\nlimits:\n", &limit), "force": force})
    };
    let daily = with(200, &publish("PUT /plan", with_credits("day", false)).await)["generation"].clone();
    with(200, &publish("PUT /plan", with_credits("lifetime", false)).await);
    let next = json!({"document": with_credits("day", false)["document"]});
    assert_eq!(
        company.ask(200, OPERATOR, "POST /plan/diff", next).await["destructive"][0]["limit"],
        "credits"
    );
    with(409, &publish("PUT /plan", with_credits("day", false)).await);
    with(409, &publish("POST /plan/rollback", json!({"to": daily})).await);
    with(200, &publish("PUT /plan", with_credits("day", true)).await);
}
