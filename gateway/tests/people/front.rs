//! A front proxy names tenant and user with one key.

use holdfast_client::v1;
use holdfast_gateway::GatewayConfig;
use holdfast_proto::ledger::credential::KeyOptions;
use serde_json::{Value, json};

use super::Company;
use crate::client::{Answer, chat, read};
use crate::cluster::eventually;
use crate::world::{RunningGateway, plan};

pub(super) const FRONT: (&str, &str) = ("authorization", "Bearer hf_front");

impl Company {
    pub(super) async fn set_front_key(&self) {
        let mut key = self.key("front", "", "front");
        key.set.id = "front".parse().unwrap();
        key.options = KeyOptions { forward_only: true, names_users: true, ..KeyOptions::default() };
        self.world.ledger.set_key(&key).await.unwrap();
    }
}

async fn ask(gateway: &RunningGateway, headers: &[(&str, &str)]) -> Answer {
    gateway.post("/v1/chat/completions", headers, &chat(json!({"user": "in-the-body"}))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_named_tenant_and_user_pay_and_nobody_else_can_name_them() {
    let company = Company::new().await;
    let Company { world, gateway, .. } = &company;
    company.set_front_key().await;
    let ada = [FRONT, ("x-tenant", "acme"), ("x-user", "ada"), ("x-holdfast-user", "bob")];
    for status in [200, 200, 200, 429] {
        assert_eq!(ask(gateway, &ada).await.status, status);
    }
    for _ in 0..4 {
        assert_eq!(
            ask(gateway, &[FRONT, ("x-tenant", "beta"), ("x-user", "")]).await.status,
            200,
            "it has no user"
        );
    }
    assert_eq!([world.used("acme", "team").await, world.used("beta", "team").await], [3, 4]);
    assert!(
        world
            .seen
            .requests()
            .iter()
            .all(|seen| !seen.headers.keys().any(|name| name == "x-tenant" || name == "x-user"))
    );

    let (careless, other) = (world.key("careless", "front").await, world.key("other", "shop").await);
    for (headers, status, words) in [
        (vec![FRONT], 403, "must send the header X-Tenant"),
        (vec![FRONT, ("x-tenant", ""), ("x-user", "ada")], 403, "must send the header X-Tenant"),
        (vec![FRONT, ("x-tenant", "acme"), ("x-tenant", "beta")], 400, "two values"),
        (vec![FRONT, ("x-tenant", "acme"), ("x-user", "eve"), ("x-user", "bob")], 400, "two values"),
        (vec![FRONT, ("x-tenant", "{acme")], 400, "the header x-tenant"),
        (vec![("authorization", &careless), ("x-tenant", "acme")], 403, "--forward-only"),
        (vec![("authorization", &other), ("x-tenant", "acme")], 200, ""),
    ] {
        let answer = ask(gateway, &headers).await;
        assert!(answer.status == status && answer.text.contains(words), "{headers:?}: {}", answer.text);
    }
    assert_eq!([world.used("acme", "team").await, world.used("shop", "team").await], [3, 1]);

    // The headers count only for forwarded requests.
    assert_eq!(gateway.get("/api/quota/acme", &ada).await.status, 404);
    let report = json!({"id": crate::api::reservations::new_id(world).to_string(), "route": "chat", "used": {"tokens": 1}});
    assert_eq!(gateway.post("/v1/usage", &ada, &report).await.status, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_named_user_stores_is_that_users() {
    let company = Company::new().await;
    company.set_front_key().await;
    let as_user = |tenant, user| [FRONT, ("x-tenant", tenant), ("x-user", user)];
    let made = company
        .gateway
        .post("/v1/responses", &as_user("acme", "ada"), &json!({"model": "large", "input": "a"}))
        .await;
    let path = format!("/v1/responses/{}", made.document()["id"].as_str().unwrap());
    for (headers, status) in
        [(as_user("acme", "ada"), 200), (as_user("acme", "bob"), 404), (as_user("beta", "ada"), 404)]
    {
        assert_eq!(
            read(company.gateway.send("GET", &path, &headers, String::new()).await).await.status,
            status,
            "{headers:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_person_stays_frozen_in_an_outage() {
    let mut company = Company::modern().await;
    company.set_front_key().await;
    let open = plan("    on_unavailable: open\n", super::LIMITS);
    company.world.ledger.publish_plan(&open, None, false, "test").await.unwrap();
    let gateway = company.world.gateway("two", |config| super::trust(config, &company.provider)).await;
    let status =
        async |tenant, user| ask(&gateway, &[FRONT, ("x-tenant", tenant), ("x-user", user)]).await.status;
    // The gateway has read the first person's record when it knows the second freeze.
    for (count, user) in [(1, "ada"), (2, "eve")] {
        assert_eq!(status("acme", user).await, 200);
        let act = v1::stop_person_request::Act::Freeze.into();
        let freeze =
            v1::StopPersonRequest { user: user.into(), act, actor: "test".into(), reason: "test".into() };
        company.world.ledger.stop_person(freeze).await.unwrap();
        let line = format!("holdfast_gateway_freezes {count}\n");
        eventually(&line, async || gateway.get("/metrics", &[]).await.text.contains(&line).then_some(()))
            .await;
    }
    company.world.cluster.stop(0);
    assert_eq!([status("unseen", "bob").await, status("unseen", "ada").await], [200, 403]);
}

#[test]
fn a_name_that_members_can_give_a_key_is_refused() {
    let mut config = GatewayConfig::default();
    config.requests.front_keys =
        ["nginx", "sso-ada-3f9c01b7e2a4.mine", "hf_nginx_SECRET", "a b"].map(String::from).into();
    let problems = holdfast_config::validate(&config);
    let of_keys: Value =
        problems.iter().filter_map(|problem| problem.key.strip_prefix("requests.front_keys")).collect();
    assert_eq!(of_keys, json!(["[1]", "[2]", "[3]"]));
    assert!(!format!("{problems:?}").contains("SECRET"));
}
