//! A price with `final` holds for a deployment, although its responses name the model behind it.

use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use holdfast_gateway::{GatewayConfig, Upstream};
use serde_json::{Value, json};

use super::{ACME, answered, ask, gateway};
use crate::cluster::eventually;
use crate::world::{World, plan};

const MONEY_AND_PRICES: &str =
    "  money: { scope: tenant, unit: micros, period: { limit: 100 EUR, every: lifetime } }
prices:
  unknown: { input: 20 EUR, output: 80 EUR }
  models:
    gpt-4o: { input: 2.50 EUR, output: 10 EUR }
    gpt-4o-eu: { input: 2.75 EUR, output: 11 EUR, final: true }
    reserved: { input: 0.50 EUR, output: 2 EUR, final: true }
    not-final: { input: 2.75 EUR, output: 11 EUR }
";

/// Names the same model for every deployment.
async fn respond(axum::Json(body): axum::Json<Value>) -> Response {
    let usage = json!({"prompt_tokens": 100_000, "completion_tokens": 10_000});
    let answer =
        json!({"model": "gpt-4o-2024-11-20", "choices": [{"finish_reason": "stop"}], "usage": usage});
    if body["stream"] == true {
        let events = format!("data: {answer}\n\ndata: [DONE]\n\n");
        return ([("content-type", "text/event-stream")], events).into_response();
    }
    axum::Json(answer).into_response()
}

async fn queue_response() -> axum::Json<Value> {
    axum::Json(
        json!({"id": "resp_1", "object": "response", "status": "queued", "background": true, "output": []}),
    )
}

async fn read_response() -> axum::Json<Value> {
    let usage = json!({"input_tokens": 100_000, "output_tokens": 10_000});
    let model = "gpt-4o-2024-11-20";
    axum::Json(
        json!({"id": "resp_1", "object": "response", "status": "completed", "model": model, "output": [], "usage": usage}),
    )
}

async fn start_azure() -> Upstream {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router: axum::Router = axum::Router::new()
        .route("/v1/responses", post(queue_response))
        .route("/v1/responses/resp_1", get(read_response))
        .fallback(respond);
    tokio::spawn(async move { axum::serve(listener, router).await });
    let aliases = [("smart".to_owned(), "reserved".to_owned())].into();
    Upstream { name: "azure".into(), url, aliases, ..Upstream::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_pays_its_final_price_also_in_a_stream_and_behind_an_alias() {
    let world = World::new(&plan("", MONEY_AND_PRICES)).await;
    let gateway = gateway(&world, "a", vec![start_azure().await]).await;
    for (model, micros) in
        [("gpt-4o-eu", 385_000), ("reserved", 70_000), ("smart", 70_000), ("not-final", 350_000)]
    {
        for stream in [false, true] {
            let tenant = format!("{model}-{stream}");
            let answer =
                gateway.chat(&tenant, json!({"model": model, "max_tokens": 10_000, "stream": stream})).await;
            assert_eq!(answer.status, 200, "{tenant}: {}", answer.text);
            assert_eq!(world.used(&tenant, "money").await, micros, "{tenant}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn another_spelling_does_not_get_a_final_price() {
    let world = World::new(&plan("", MONEY_AND_PRICES)).await;
    let gateway = gateway(&world, "a", vec![start_azure().await]).await;
    for (tenant, model) in [("prefix", "vendor/reserved"), ("date", "reserved-2026-01-31")] {
        answered(&ask(&gateway, tenant, model).await);
        assert_eq!(world.used(tenant, "money").await, 350_000, "{model}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_further_models_never_makes_a_deployment_cheaper_than_the_model_that_answers() {
    let world = World::new(&plan("", MONEY_AND_PRICES)).await;
    let gateway = gateway(&world, "a", vec![start_azure().await]).await;
    for (tenant, model, further, micros) in [
        ("further-answers", "reserved", "gpt-4o", 350_000),
        ("none-answers", "reserved", "not-final", 350_000),
        ("no-escape", "gpt-4o-eu", "reserved", 385_000),
    ] {
        answered(
            &gateway.chat(tenant, json!({"model": model, "models": [further], "max_tokens": 10_000})).await,
        );
        assert_eq!(world.used(tenant, "money").await, micros, "{tenant}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_background_response_pays_its_final_price_after_a_restart() {
    let world = World::new(&plan("", MONEY_AND_PRICES)).await;
    let url = start_azure().await.url;
    let configure = |config: &mut GatewayConfig, pause_ms| {
        config.upstream.url.clone_from(&url);
        // Any long variable can stand for a secret.
        config.upstream.ids_secret_env = "PATH".into();
        config.response_pause_ms = pause_ms;
    };
    let gateway = world.gateway("a", |config| configure(config, 3_600_000)).await;
    let request =
        json!({"model": "reserved", "input": "Hello", "background": true, "max_output_tokens": 10_000});
    answered(&gateway.post("/v1/responses", &ACME, &request).await);

    // Ends the gateway as a crash would.
    drop(gateway);
    let config = world.config("a", |config| configure(config, 20));
    let _next =
        eventually("the journal is free again", async || world.serve(config.clone(), None).await).await;
    assert_eq!(world.used("acme", "money").await, 70_000);
}
