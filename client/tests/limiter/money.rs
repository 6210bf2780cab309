//! Prices, estimators and refusals.

use axum::http::HeaderMap;
use holdfast_client::admission::memory::Condition;
use holdfast_client::{ErrorReason, Request, Unit, Usage};

use super::{SHARDS, World, get_shards, pass_seconds, plan, reason, tokens};

const PRICED: &str = "  money: { scope: tenant, unit: micros, period: { limit: 1 EUR, every: month } }
prices:
  models:
    large: { input: 2 EUR, cached: 0.5 EUR, output: 10 EUR }
    small: { input: 1 EUR, output: 1 EUR }
";

fn chat(model: &str) -> Request {
    Request::new("acme", "chat").model(model)
}

#[tokio::test(start_paused = true)]
async fn money_is_held_and_booked_by_the_prices_of_the_plan() {
    let priced = || chat("large").estimate(100, 50);
    // The money that is held and booked, whether that is an estimate, and whether there is a warning.
    for (request, usage, expected) in [
        (priced(), Usage::new("large", 100, 10), (Some(700), 300, false, false)),
        (
            priced(),
            Usage::new("large-2026-01-15", 100, 10).class("cached", 80),
            (Some(700), 180, false, false),
        ),
        (priced(), Usage::new("small", 100, 10), (Some(700), 110, false, false)),
        (priced(), Usage::new("/models/file.gguf", 100, 10).estimated(), (Some(700), 300, true, false)),
        (priced(), Usage::new("", 100, 500), (Some(700), 5_200, false, false)),
        (priced(), tokens(110).into(), (Some(700), 514, false, false)),
        (priced(), tokens(0).into(), (Some(700), 0, false, false)),
        (priced().micros(9), Usage::new("large", 100, 10), (Some(9), 300, false, false)),
        (chat("own").micros(9).estimate(100, 50), Usage::new("own", 100, 10), (Some(9), 9, true, false)),
        (chat("own").tokens(150), tokens(110).into(), (None, 0, false, true)),
        (chat("large").tokens(150).micros(9), tokens(110).into(), (Some(9), 7, false, false)),
    ] {
        let world = World::new(&plan("", PRICED));
        let limiter = world.open();
        let admitted = limiter.admit(request.clone()).await.unwrap();
        let meter = admitted.meter();
        meter.record(usage.clone());
        admitted.finish().await;
        let is_estimate = world.receipt(meter.id()).extras.is_some_and(|extras| extras.estimate.is_some());
        let has_warned = limiter.metrics().contains("money_unstated_total 1\n");
        let found =
            (meter.reserved().get(Unit::Micros), world.line("acme", "money").used, is_estimate, has_warned);
        assert_eq!(found, expected, "{request:?} with {usage:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_estimate_without_a_price_is_invalid_and_so_are_priced_tokens_without_money() {
    let limiter = World::new(&plan("", PRICED)).open();
    for request in [chat("own"), Request::new("acme", "chat")] {
        assert_eq!(reason(limiter.admit(request.estimate(1, 1))).await, ErrorReason::Invalid);
    }
    assert_eq!(reason(limiter.admit(chat("large").tokens(150))).await, ErrorReason::Invalid);
    let bare = limiter.client().reserve(chat("large").estimate(1, 1)).await.unwrap_err();
    assert!(bare.to_string().contains("only a `Limiter`"), "{bare}");
}

#[tokio::test(start_paused = true)]
async fn a_shard_books_money_too() {
    let world = World::new(&plan(SHARDS, PRICED));
    let limiter = world.open();
    get_shards(&limiter, &[chat("large").estimate(100, 50)]).await;
    world.ledger.set_condition(Condition::Away);
    limiter
        .admit(chat("large").estimate(100, 50))
        .await
        .unwrap()
        .meter()
        .record(Usage::new("large", 100, 80));
    pass_seconds(5).await;
    world.ledger.set_condition(Condition::Healthy);
    pass_seconds(20).await;
    assert_eq!(world.used("acme", "money").await, 1_000);
}

#[tokio::test(start_paused = true)]
async fn a_handler_gets_the_degrading_the_headers_and_the_refusal() {
    let route = "    degrade: { heavy: { model: { large: small }, max_tokens: 9, without: [functions] } }\n";
    let limiter = World::new(&plan(route, PRICED)).open();
    let admitted = limiter.admit(chat("large").estimate(0, 96_000)).await.unwrap();
    let degrade = admitted.meter().degrade().clone();
    assert_eq!((degrade.model.as_deref(), degrade.max_tokens), (Some("small"), Some(9)));
    assert_eq!(degrade.without, ["functions", "function_call"]);
    assert_eq!(admitted.headers()["x-quota-used"], "960000");

    let error = limiter.admit(chat("large").estimate(0, 9_000)).await.unwrap_err();
    let refusal = limiter.refusal(&error, &HeaderMap::new());
    assert_eq!(refusal.status(), 429);
    assert_eq!(refusal.headers()["retry-after"], "5");
    assert!(refusal.body().contains(r#""policyGeneration":1"#), "{}", refusal.body());
}

#[tokio::test(start_paused = true)]
async fn only_another_estimator_is_refused() {
    let digest = |digit: &str| format!("sha256:{}", digit.repeat(64));
    let world = World::new(&plan(&format!("    estimator: \"{}\"\n", digest("a")), PRICED));
    for (estimator, is_admitted) in [(Some(digest("a")), true), (None, true), (Some(digest("b")), false)] {
        let limiter = world.ledger.open_limiter(|options| options.estimator = estimator).unwrap();
        let refusal =
            limiter.admit(chat("large")).await.err().map(|error| limiter.refusal(&error, &HeaderMap::new()));
        assert_eq!(refusal.is_none(), is_admitted);
        assert!(
            refusal
                .is_none_or(|refusal| refusal.status() == 503 && refusal.body().contains("other_estimator"))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_pays_the_price_of_its_admission_and_of_its_upstream() {
    let later = "output: 1 EUR, when: { upstream=azure: 150% }, from: { \"2030-01-01T00:00:10Z\": { input: 2 EUR } } }";
    let world = World::new(&plan("", &PRICED.replace("output: 1 EUR }", later)));
    let limiter = world.open();
    let before = limiter.admit(chat("small").estimate(100, 0)).await.unwrap();
    pass_seconds(10).await;
    let after = limiter.admit(chat("small").estimate(100, 0)).await.unwrap();
    for (admitted, upstream, wanted) in [(before, "", (Some(150), 100)), (after, "azure", (Some(300), 400))] {
        let meter = admitted.meter();
        let details = holdfast_client::v1::UsageDetails { upstream: upstream.into(), ..Default::default() };
        meter.record(Usage::new("small", 100, 0).details(details));
        admitted.finish().await;
        assert_eq!((meter.reserved().get(Unit::Micros), world.line("acme", "money").used), wanted);
    }
}
