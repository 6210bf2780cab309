//! `POST /explain` agrees with what a request for the same caller and model gets.

use holdfast_gateway::Upstream;
use holdfast_proto::ledger::command::Freeze;
use holdfast_proto::ledger::credential::Holder;
use holdfast_proto::ledger::record::FreezeScope;
use serde_json::{Value, json};

use super::OPERATOR;
use crate::api::reservations::{new_id, with};
use crate::client::{Answer, chat, read};
use crate::world::{RunningGateway, World, plan};

const LIMITS: &str = "  money: { scope: tenant, unit: micros, period: { limit: 100 EUR, every: lifetime } }
prices:
  models:
    big: { input: 3 EUR, output: 3 EUR }
    tiny: { input: 1 EUR, output: 1 EUR }
    own: { input: 2 EUR, output: 2 EUR }
allowed_models:
  of-key: { match: { labels: { key: ci } }, models: [tiny] }
  of-tenant: { match: { tenant: narrow }, models: [smart] }
";

/// A gateway whose alias `smart` leads to `big`, and then to `tiny`.
struct Site {
    world: World,
    gateway: RunningGateway,
}

impl Site {
    /// `route`: more lines of the plan's only route.
    async fn new(route: &str) -> Site {
        Site::with_plan(&plan(route, LIMITS)).await
    }

    async fn with_plan(plan: &str) -> Site {
        let world = World::new(plan).await;
        world.set_key("ops", OPERATOR, Holder::Operator).await;
        for (key, tenant) in [("ci", "acme"), ("app", "acme"), ("few", "narrow")] {
            let holder = Holder::Tenant { tenant: tenant.parse().unwrap(), user: None };
            world.set_key(key, &format!("hf_{key}_secret"), holder).await;
        }
        let gateway = world
            .gateway("a", |config| {
                let url = std::mem::take(&mut config.upstream).url;
                let upstream = |model: &str| Upstream {
                    name: model.into(),
                    url: url.clone(),
                    models: vec![model.into()],
                    aliases: [("smart".to_owned(), model.to_owned())].into(),
                    ..Upstream::default()
                };
                config.upstreams = vec![upstream("big"), upstream("tiny")];
                config.dev_identity = false;
            })
            .await;
        Site { world, gateway }
    }

    async fn post(&self, secret: &str, path: &str, body: Value) -> Answer {
        self.gateway.post(path, &[("authorization", &format!("Bearer {secret}"))], &body).await
    }

    async fn ask(&self, key: &str, route: &str, model: &str) -> Answer {
        let question = json!({"key": key, "route": route, "model": model, "amounts": {"tokens": 100}});
        self.post(OPERATOR, "/api/admin/explain", question).await
    }

    /// Checks that a chat gets this status, and that the explanation agrees. Returns the explanation.
    async fn compare(&self, key: &str, model: &str, status: u16) -> Value {
        let explained = with(200, &self.ask(key, "chat.generate", model).await);
        let body = chat(json!({"model": model, "max_tokens": 40}));
        let answer = self.post(&format!("hf_{key}_secret"), "/v1/chat/completions", body).await;
        assert_eq!(answer.status, status, "{key} {model}: {}", answer.text);
        assert_eq!(explained["admitted"], status == 200, "{key} {model}: {explained}");
        explained
    }

    async fn freeze(&self, model: &str) {
        let scope = FreezeScope {
            model: Some(model.parse().unwrap()),
            ..FreezeScope::of_route("acme".parse().unwrap(), None, "all".parse().unwrap())
        };
        let freeze = Freeze {
            scope,
            actor: "test".parse().unwrap(),
            reason: "test".into(),
            labels: Default::default(),
        };
        self.world.ledger.freeze(&freeze).await.unwrap();
    }
}

fn message(explained: &Value) -> &str {
    explained["refusal"]["message"].as_str().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_model_that_the_caller_may_not_use_is_refused_also_in_a_dry_run() {
    for route in ["", "    rollout: shadow\n"] {
        let site = Site::new(route).await;
        for (key, model, list) in [("ci", "big", "of-key"), ("few", "big", "of-tenant")] {
            let explained = site.compare(key, model, 403).await;
            assert_eq!(explained["refusal"]["reason"], "DENIED");
            assert!(message(&explained).contains(list) && explained["lane"] != "shadow", "{explained}");
        }
        for (key, model) in [("ci", "tiny"), ("app", "big"), ("few", "smart")] {
            site.compare(key, model, 200).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alias_has_the_price_of_its_first_model_that_is_allowed_and_not_frozen() {
    let site = Site::new("").await;
    assert_eq!(site.compare("app", "smart", 200).await["limits"][0]["asked"], 300);
    assert_eq!(site.compare("ci", "smart", 200).await["limits"][0]["asked"], 100);
    site.freeze("big").await;
    site.compare("app", "big", 429).await;
    assert_eq!(site.compare("app", "smart", 200).await["limits"][0]["asked"], 100);
    site.freeze("tiny").await;
    assert_eq!(site.compare("app", "smart", 429).await["refusal"]["reason"], "REJECTED_FROZEN");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_freeze_of_an_alias_holds_for_its_models() {
    let site = Site::new("").await;
    site.freeze("smart").await;
    for model in ["smart", "big", "tiny"] {
        assert_eq!(site.compare("app", model, 429).await["refusal"]["reason"], "REJECTED_FROZEN");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_model_needs_an_upstream_only_on_a_route_that_is_forwarded() {
    let site = Site::new("").await;
    let explained = site.compare("app", "own", 404).await;
    assert_eq!(explained["refusal"]["reason"], "NOT_FOUND");
    assert!(message(&explained).ends_with("would be admitted"), "{explained}");
    assert!(
        message(&site.compare("ci", "own", 404).await).contains("refused: the model \"own\" is not allowed")
    );

    assert_eq!(with(200, &site.ask("app", "own.work", "own").await)["admitted"], true);
    // Whoever runs the request may choose any model of the alias.
    for model in ["own", "smart"] {
        assert_eq!(with(200, &site.ask("ci", "own.work", model).await)["refusal"]["reason"], "DENIED");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_api_key_as_the_model_is_refused_and_not_repeated() {
    let site = Site::new("").await;
    for key in ["sk-a1b2c3d4e5f6g7h8".to_owned(), format!("sk-{}", "a1b2c3d4".repeat(40))] {
        let answer = site.ask("app", "chat.generate", &key).await;
        assert_eq!(answer.status, 400);
        assert!(
            answer.text.contains("looks like an API key") && !answer.text.contains("a1b2"),
            "{}",
            answer.text
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rate_below_the_maximum_of_a_request_is_asked_for_the_likely_amount() {
    for (burst, is_admitted, asked) in [(9_000, true, 4_106), (0, false, 1)] {
        let rate =
            format!("  rate: {{ scope: tenant, unit: tokens, bucket: {{ amount: {burst}, per: 1m }} }}\n");
        let site = Site::with_plan(&plan("", &format!("{rate}{LIMITS}"))).await;
        let question = json!({
            "key": "app", "route": "chat.generate", "model": "big", "amounts": {"tokens": 20_010}, "prompt_tokens": 10,
        });
        let explained = with(200, &site.post(OPERATOR, "/api/admin/explain", question).await);
        let body = chat(json!({"model": "big", "max_tokens": 20_000}));
        let answer = site.post("hf_app_secret", "/v1/chat/completions", body).await;
        assert_eq!(answer.status == 200, is_admitted, "{}", answer.text);
        assert_eq!(explained["admitted"], is_admitted, "{explained}");
        assert!(
            explained["limits"].as_array().unwrap().iter().any(|limit| limit["asked"] == asked),
            "{explained}"
        );
        if !is_admitted {
            assert_eq!(explained["refusal"]["limit"], "rate");
            assert!(answer.text.contains("rate"), "{}", answer.text);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_warning_tells_if_a_program_would_get_another_decision() {
    let rate = "  rate: { scope: tenant, unit: tokens, bucket: { amount: 9_000, per: 1m } }\n";
    let site = Site::with_plan(&plan("", &format!("{rate}{LIMITS}"))).await;
    for (tokens, fits) in [(20_000, false), (8_000, true)] {
        let amounts = json!({"tokens": tokens});
        let question = json!({"key": "app", "route": "chat.generate", "model": "big", "amounts": amounts});
        let explained = with(200, &site.post(OPERATOR, "/api/admin/explain", question).await);
        assert_eq!(explained["admitted"], true, "{explained}");
        let warning = explained["warning"].as_str();
        assert_eq!(warning.is_none(), fits, "{explained}");
        let wanted = "by itself would hold 20000 tokens on the rates, and would be refused: ";
        assert!(warning.is_none_or(|warning| warning.contains(wanted)), "{explained}");

        let body =
            json!({"route": "chat.generate", "model": "big", "amounts": {"tokens": tokens, "micros": 1}});
        let path = format!("/v1/reservations/{}", new_id(&site.world));
        let headers = [("authorization", "Bearer hf_app_secret")];
        let answer = read(site.gateway.send("PUT", &path, &headers, body.to_string()).await).await;
        assert_eq!(answer.status == 200, fits, "{}", answer.text);
    }
}
