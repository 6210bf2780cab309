//! With `access.lower_case_users`, a person is one user in every spelling.

use holdfast_client::{Request, v1};
use holdfast_config::load;
use holdfast_gateway::GatewayConfig;
use holdfast_oidc::testing::Provider;
use holdfast_proto::ledger::credential::{Holder, KeyOptions};
use serde_json::{Value, json};

use super::{Company, LIMITS, ask, trust};
use crate::client::chat;
use crate::cluster::{Cluster, eventually};
use crate::world::{World, plan};

const EVE: &str = "Eve.Poe@example.test";
const LOWER: &str = "eve.poe@example.test";

impl Company {
    async fn with_spelling(is_lower: bool) -> Company {
        let provider = Provider::start().await;
        let cluster = Cluster::found(1, |node| {
            (node.oidc, node.access.lower_case_users) = (provider.settings(), is_lower);
            node.oidc.user_claim = "upn".into();
        });
        let world = World::with(cluster, &plan("", LIMITS)).await;
        let gateway = world.gateway("one", |config| spell(config, &provider, is_lower)).await;
        Company { world, gateway, provider }
    }

    fn eve(&self, name: &str) -> String {
        self.provider.token(json!({"upn": name, "tenant": "acme"}))
    }

    async fn by_lead(&self, route: &str, body: Value) -> Value {
        let answer =
            self.call(&self.provider.token(json!({"upn": "lea", "leads": "acme"})), route, body).await;
        assert!(answer.status.is_success(), "{}", answer.text);
        answer.document()
    }
}

fn spell(config: &mut GatewayConfig, provider: &Provider, is_lower: bool) {
    trust(config, provider);
    (config.oidc.user_claim, config.access.lower_case_users) = ("upn".into(), is_lower);
}

fn freeze(user: &str) -> Value {
    json!({"tenant": "acme", "user": user, "route": "all", "reason": "a test"})
}

#[tokio::test(flavor = "multi_thread")]
async fn every_spelling_has_the_same_budget_and_the_same_freeze() {
    let company = Company::with_spelling(true).await;
    let Company { world, gateway, .. } = &company;
    let mut front = company.key("acme", "", "front");
    front.options = KeyOptions { names_users: true, ..KeyOptions::default() };
    world.ledger.set_key(&front).await.unwrap();
    let own = company
        .call(&company.eve(EVE), "POST /keys", json!({"name": "own", "tenant": "acme", "user": EVE}))
        .await;
    let (own, token) =
        (own.document()["secret"].as_str().unwrap().to_owned(), company.eve("EVE.poe@example.test"));
    let by_front = async || {
        let headers = [("authorization", "Bearer hf_front"), ("x-holdfast-user", EVE)];
        gateway.post("/v1/chat/completions", &headers, &chat(json!({}))).await
    };
    let direct = async || world.ledger.reserve(Request::new("acme", "chat").user(EVE).tokens(1)).await;

    assert_eq!(company.by_lead("POST /freezes", freeze(EVE)).await["changed"], true);
    for answer in [ask(gateway, &token).await, ask(gateway, &own).await, by_front().await] {
        assert!(answer.text.contains("frozen"), "{}", answer.text);
    }
    assert!(direct().await.unwrap_err().to_string().contains("frozen"));
    assert_eq!(company.by_lead("POST /freezes/lift", freeze("EVE.POE@example.test")).await["changed"], true);

    let subject = json!({"limit": "person", "tenant": "acme", "user": EVE});
    company.by_lead("PUT /amounts", json!({"subject": subject, "amount": 2})).await;
    company.by_lead("POST /adjustments", json!({"subject": subject, "grant": 2, "reason": "a test"})).await;
    for answer in [ask(gateway, &token).await, ask(gateway, &own).await, by_front().await] {
        assert_eq!(answer.status, 200, "{}", answer.text);
    }
    let _held = direct().await.unwrap();
    assert_eq!(by_front().await.status, 429);

    let read = async |path: &str| company.by_lead(&format!("GET {path}&user={EVE}"), Value::Null).await;
    for (path, list) in
        [("/keys?most=9", "keys"), ("/amounts?most=9", "amounts"), ("/balances?limit=person", "balances")]
    {
        assert_eq!(read(path).await[list].as_array().unwrap().len(), 1, "{path}");
    }
    assert!(read("/quota?tenant=acme").await.to_string().contains(LOWER));
    let has_rows = async || read("/usage/rows?tenant=acme").await.to_string().contains(LOWER).then_some(());
    eventually("her requests are booked", has_rows).await;
    let asked = json!({"tenant": "acme", "user": EVE, "route": "chat"});
    assert_eq!(company.call(&token, "POST /explain", asked).await.document()["admitted"], false);
    let quota = gateway
        .get(&format!("/api/quota/acme?user={EVE}"), &[("authorization", &format!("Bearer {own}"))])
        .await;
    assert_eq!(quota.status, 200, "{}", quota.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_has_capitals_from_before_the_setting_can_be_removed() {
    let mut company = Company::with_spelling(false).await;
    let subject = json!({"limit": "person", "tenant": "acme", "user": EVE});
    let holder = Holder::Tenant { tenant: "acme".parse().unwrap(), user: EVE.parse().ok() };
    company.world.set_key("old", "hf_old", holder).await;
    company.by_lead("PUT /amounts", json!({"subject": subject, "amount": 9})).await;
    company.by_lead("POST /freezes", freeze(EVE)).await;
    assert_eq!(
        ask(&company.gateway, &company.eve(LOWER)).await.status,
        200,
        "without the setting, this is another user"
    );

    company.world.cluster.stop(0);
    company.world.cluster.configs[0].access.lower_case_users = true;
    company.world.cluster.start(0);
    eventually("the node answers", async || company.world.ledger.plans().await.ok()).await;
    company.gateway = company.world.gateway("two", |config| spell(config, &company.provider, true)).await;

    assert_eq!(company.by_lead("POST /freezes/lift", freeze(EVE)).await["changed"], true);
    let removal = format!("DELETE /amounts?limit=person&tenant=acme&user={EVE}");
    assert_eq!(company.by_lead(&removal, Value::Null).await["changed"], true);
    assert_eq!(
        company.world.ledger.amounts_page(&v1::LimitSubject::default(), "").await.unwrap().amounts,
        []
    );
    company.by_lead("POST /freezes", freeze(EVE)).await;
    assert!(ask(&company.gateway, "hf_old").await.text.contains("frozen"), "the old key is hers too");
    assert_eq!(
        company.call(&company.eve(EVE), "DELETE /keys/old", Value::Null).await.document()["changed"],
        true
    );
}

#[test]
fn a_sub_is_never_put_into_lower_case() {
    let table = "access.lower_case_users = true\n[oidc]\nissuer = \"https://login.my.internal\"\nclient_id = \"a\"\n\
                 rules = [{ claim = \"team\", tenant = \"$1\" }]\n";
    let problems = load::<GatewayConfig>(table, [], []).unwrap_err();
    assert!(format!("{problems:?}").contains("oidc.user_claim"), "{problems:?}");
    load::<GatewayConfig>(&format!("{table}user_claim = \"email\""), [], []).unwrap();
}
