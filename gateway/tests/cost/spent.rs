//! When its money is spent, a request goes on with the cheaper model of its route.

use holdfast_proto::ledger::command::Freeze;
use holdfast_proto::ledger::record::FreezeScope;
use serde_json::{Value, json};

use crate::api::reservations::{new_id, with};
use crate::client::{Answer, chat};
use crate::cluster::eventually;
use crate::record::rows;
use crate::world::{RunningGateway, World, plan};

const ROUTE: &str = "    degrade: { heavy: { model: { \"gpt-*\": llama, large: small, odd: unpriced } } }\n";

/// A million tokens of output cost 30, 3 and 0 EUR.
const LIMITS: &str = "  team: { scope: tenant, unit: micros, period: { limit: 10 EUR, every: lifetime } }
  stop: { scope: tenant, unit: micros, match: { tenant: capped }, ladder: none, period: { limit: 10 EUR, every: lifetime } }
  tokens: { scope: tenant, unit: tokens, match: { tenant: counted }, period: { limit: 20_000, every: lifetime } }
  many: { scope: tenant, unit: tokens, match: { tenant: \"roomy*\" }, period: { limit: 10_000_000, every: lifetime } }
  of-gpt: { scope: tenant, unit: requests, match: { model: gpt-x }, period: { limit: 100, every: lifetime } }
prices:
  models:
    gpt-x: { input: 0 EUR, output: 30 EUR }
    large: { input: 0 EUR, output: 30 EUR }
    odd: { input: 0 EUR, output: 30 EUR }
    small: { input: 0 EUR, output: 3 EUR }
    llama: { input: 0 EUR, output: 0 EUR }
allowed_models:
  narrow: { match: { tenant: narrow }, models: [gpt-x] }
";

const AGENT: (&str, &str) = ("user-agent", "claude-cli/2.1.358 (external, cli)");

struct Site {
    world: World,
    gateway: RunningGateway,
}

impl Site {
    async fn new(route: &str) -> Site {
        let world = World::new(&plan(route, LIMITS)).await;
        let gateway = world.gateway("a", |_| {}).await;
        Site { world, gateway }
    }

    async fn spend(&self, tenant: &str, used: Value) {
        let report = json!({"id": new_id(&self.world).to_string(), "route": "chat", "used": used});
        with(200, &self.gateway.post("/v1/usage", &[("x-tenant", tenant)], &report).await);
    }

    async fn ask(&self, tenant: &str, model: &str, maximum: Option<u64>, headers: &[(&str, &str)]) -> Answer {
        let mut body = chat(json!({"model": model}));
        body.as_object_mut().unwrap().remove("max_tokens");
        if let Some(maximum) = maximum {
            body["max_tokens"] = maximum.into();
        }
        self.gateway.post("/v1/chat/completions", &[&[("x-tenant", tenant)], headers].concat(), &body).await
    }

    /// The model and the maximum that the provider has got last.
    fn last_sent(&self) -> (String, Option<u64>) {
        let sent = self.world.seen.requests().pop().unwrap();
        (sent.model, sent.max_tokens)
    }

    async fn explain(&self, tenant: &str, model: &str) -> Value {
        let question = json!({"tenant": tenant, "route": "chat.generate", "model": model, "amounts": {"tokens": 16_000}});
        with(200, &self.gateway.post("/api/admin/explain", &[], &question).await)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn money_does_not_cut_a_free_answer_and_cuts_a_cheap_one_at_its_own_price() {
    let site = Site::new(ROUTE).await;
    // The second tenant has a budget of tokens too.
    for tenant in ["acme", "roomy"] {
        site.spend(tenant, json!({"micros": 9_960_000})).await;
        for headers in [&[][..], &[AGENT]] {
            for maximum in [Some(16_000), None] {
                let answer = site.ask(tenant, "gpt-x", maximum, headers).await;
                with(200, &answer);
                assert_eq!(answer.headers["x-quota-tier"], "DEGRADED_HEAVY");
                assert_eq!(site.last_sent(), ("llama".to_owned(), maximum), "{tenant} {headers:?}");
            }
        }
    }
    // The 0.04 EUR that are left pay for 13 333 tokens of the small model.
    for (tenant, maximum) in [("bounded", Some(16_000)), ("open", None), ("roomy-open", None)] {
        site.spend(tenant, json!({"micros": 9_960_000})).await;
        with(200, &site.ask(tenant, "large", maximum, &[AGENT]).await);
        assert_eq!(site.last_sent(), ("small".to_owned(), Some(13_333)), "{tenant}");
    }
    // Without a cheaper model, the money still cuts the answer.
    site.spend("roomy-small", json!({"micros": 9_994_000})).await;
    with(200, &site.ask("roomy-small", "small", None, &[AGENT]).await);
    assert_eq!(site.last_sent(), ("small".to_owned(), Some(2_000)));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_spent_budget_goes_on_for_free_and_every_view_says_so() {
    let site = Site::new(ROUTE).await;
    site.spend("acme", json!({"micros": 10_000_000})).await;
    let answer = site.ask("acme", "gpt-x", Some(16_000), &[]).await;
    with(200, &answer);
    assert_eq!(answer.headers["x-quota-tier"], "DEGRADED_HEAVY");
    assert_eq!(site.last_sent(), ("llama".to_owned(), Some(16_000)));
    assert_eq!(site.world.used("acme", "team").await, 10_000_000);
    assert_eq!(site.world.used("acme", "of-gpt").await, 1);
    let row = rows(&site.gateway, "where=marks=degraded", 1).await.remove(0);
    assert_eq!(row["answered_model"], "llama", "{row}");

    let explained = site.explain("acme", "gpt-x").await;
    assert_eq!((&explained["admitted"], &explained["tier"]), (&json!(true), &json!("DEGRADED_HEAVY")));
    assert!(explained.to_string().contains("the model llama"), "{explained}");
    let standing = with(200, &site.gateway.get("/api/admin/standing?tenant=acme", &[]).await);
    assert_eq!(standing["blocked"], false, "{standing}");

    // Only the request that no cheaper model saves counts as refused.
    assert_eq!(site.ask("acme", "large", Some(16_000), &[]).await.status, 429);
    assert_eq!(rows(&site.gateway, "where=kind=refusals", 1).await[0]["refused"], 1);
    site.world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_refusal_stands_unless_only_spent_money_refuses_and_the_cheaper_model_is_usable() {
    let site = Site::new(ROUTE).await;
    for (tenant, used, model) in [
        ("capped", json!({"micros": 10_000_000}), "gpt-x"),
        ("counted", json!({"micros": 10_000_000, "tokens": 10_000}), "gpt-x"),
        ("narrow", json!({"micros": 10_000_000}), "gpt-x"),
        ("indebted", json!({"micros": 10_000_001}), "gpt-x"),
        ("acme", json!({"micros": 10_000_000}), "odd"),
    ] {
        site.spend(tenant, used).await;
        assert_eq!(site.ask(tenant, model, Some(16_000), &[]).await.status, 429, "{tenant}");
        assert_eq!(site.explain(tenant, model).await["admitted"], false, "{tenant}");
    }
    assert_eq!(site.ask("acme", "gpt-x", Some(16_000), &[("idempotency-key", "once")]).await.status, 429);
    assert!(site.world.seen.requests().is_empty());

    let scope = FreezeScope {
        model: Some("llama".parse().unwrap()),
        ..FreezeScope::of_route("acme".parse().unwrap(), None, "all".parse().unwrap())
    };
    let freeze =
        Freeze { scope, actor: "ops".parse().unwrap(), reason: "test".into(), labels: Default::default() };
    site.world.ledger.freeze(&freeze).await.unwrap();
    eventually("the gateway knows the freeze", async || {
        (site.ask("acme", "gpt-x", Some(16_000), &[]).await.status == 429).then_some(())
    })
    .await;
    assert_eq!(site.explain("acme", "gpt-x").await["admitted"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_without_a_model_lets_a_shorter_answer_use_the_rest() {
    let site = Site::new("    degrade: { heavy: { max_tokens: 500 } }\n").await;
    site.spend("acme", json!({"micros": 9_960_000})).await;
    with(200, &site.ask("acme", "large", Some(16_000), &[]).await);
    assert_eq!(site.last_sent(), ("large".to_owned(), Some(500)));
    assert_eq!(site.explain("acme", "large").await["admitted"], true);
}
