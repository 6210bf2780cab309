//! Models, options and fees.

use serde_json::{Value, json};

use super::{CHAT, MESSAGES, ask, before_echo, usage};
use crate::client::Answer;
use crate::world::{RunningGateway, World};

#[tokio::test(flavor = "multi_thread")]
async fn the_model_that_answers_is_paid_and_the_dearest_is_held() {
    let (world, gateway) = before_echo(|_| {}).await;
    let request = json!({"model": "tiny:free", "models": ["tiny:free", "big"]});
    let answer = json!({"model": "big", "usage": {"prompt_tokens": 10_000, "completion_tokens": 1_000}});
    assert_eq!(ask(&gateway, "acme", CHAT, request.clone(), answer.clone()).await.status, 200);
    assert_eq!(world.used("acme", "money").await, 45_000);
    assert_eq!(ask(&gateway, "poor", CHAT, request, answer.clone()).await.status, 429);
    for more in [
        json!({"model": "small", "models": ["secret"]}),
        json!({"model": "small", "fallbacks": [{"model": "secret"}]}),
        json!({"model": "small", "tools": [{"type": "advisor_20260301", "name": "advisor", "model": "secret"}]}),
    ] {
        let refused = ask(&gateway, "acme", MESSAGES, more, answer.clone()).await;
        assert!(refused.status == 400 && refused.text.contains("no price for the model"), "{}", refused.text);
    }
}

/// Servers that are written in Go take `MODEL` for `model`.
#[tokio::test(flavor = "multi_thread")]
async fn a_model_in_a_field_of_another_case_is_held_too() {
    let (_world, gateway) = before_echo(|_| {}).await;
    let answer = usage(10, 10, json!({}));
    assert_eq!(ask(&gateway, "poor", CHAT, json!({"model": "small"}), answer.clone()).await.status, 200);
    let dearer = json!({"model": "small", "MODEL": "wise"});
    assert_eq!(ask(&gateway, "poor", CHAT, dearer, answer.clone()).await.status, 429);
    let unpriced = ask(&gateway, "acme", CHAT, json!({"model": "small", "Model": "secret"}), answer).await;
    assert!(unpriced.text.contains("no price for the model"), "{}", unpriced.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_advisor_has_its_own_price() {
    let (world, gateway) = before_echo(|_| {}).await;
    let advice =
        json!({"type": "advisor_message", "model": "wise", "input_tokens": 100_000, "output_tokens": 2_000});
    let answer = usage(1_000, 100, json!({"iterations": [advice]}));
    ask(&gateway, "acme", MESSAGES, json!({"model": "small"}), answer.clone()).await;
    assert_eq!(world.used("acme", "money").await, 551_500);

    let start =
        json!({"type": "message_start", "message": {"model": "small", "usage": {"input_tokens": 1_000}}});
    let events =
        json!([start, {"type": "message_delta", "usage": answer["usage"]}, {"type": "message_stop"}]);
    let more = json!({"model": "small", "stream": true, "metadata": {"events": events}});
    let streamed = ask(&gateway, "beta", MESSAGES, more, json!({})).await;
    assert_eq!(world.used("beta", "money").await, 551_500);
    assert!(
        streamed.text.ends_with("\n\n: x-holdfast-cost: 0.551500 USD\ndata: {\"type\":\"message_stop\"}\n\n")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_faster_answer_is_held_and_paid_at_its_price() {
    let (world, gateway) = before_echo(|_| {}).await;
    let (fast, answer) =
        (json!({"model": "small", "speed": "fast"}), usage(10, 10, json!({"speed": "fast"})));
    assert_eq!(ask(&gateway, "poor", MESSAGES, fast, answer.clone()).await.status, 429);
    assert_eq!(ask(&gateway, "poor", MESSAGES, json!({"model": "small"}), answer).await.status, 200);
    assert_eq!(world.used("poor", "money").await, 360);
}

#[tokio::test(flavor = "multi_thread")]
async fn searches_are_held_and_paid() {
    let (world, gateway) = before_echo(|_| {}).await;
    let request = json!({"model": "small", "tools": [{"type": "web_search_20250305", "name": "web_search", "max_uses": 5}]});
    let answer = usage(2_000, 200, json!({"server_tool_use": {"web_search_requests": 5}}));
    let paid = ask(&gateway, "acme", MESSAGES, request.clone(), answer.clone()).await;
    assert_eq!(world.used("acme", "money").await, 53_000);
    assert_eq!(paid.headers["x-holdfast-cost"], "0.053000 USD");
    assert_eq!(ask(&gateway, "poor", MESSAGES, request, answer).await.status, 429);
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_of_pictures_have_their_own_price() {
    let (world, gateway) = before_echo(|_| {}).await;
    let usage = json!({"prompt_tokens": 10, "completion_tokens": 1_345, "completion_tokens_details": {"image_tokens": 1_120}});
    ask(&gateway, "acme", CHAT, json!({"model": "painter"}), json!({"usage": usage})).await;
    assert_eq!(world.used("acme", "money").await, 137_120);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_request_is_rounded_up() {
    let (world, gateway) = before_echo(|_| {}).await;
    for _ in 0..100 {
        let answer = json!({"usage": {"prompt_tokens": 8, "total_tokens": 8}});
        ask(&gateway, "acme", "/v1/embeddings", json!({"model": "vectors", "input": "a"}), answer).await;
    }
    assert_eq!(world.used("acme", "money").await, 100);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_document_does_not_pass_on_a_small_budget() {
    let (_world, gateway) = before_echo(|_| {}).await;
    let source = json!({"type": "base64", "media_type": "application/pdf", "data": "A".repeat(2_000_000)});
    let request =
        json!({"model": "small", "messages": [{"content": [{"type": "document", "source": source}]}]});
    assert_eq!(ask(&gateway, "poor", MESSAGES, request, usage(280_000, 1, json!({}))).await.status, 429);
}

/// Sends a request with these tools, whose response has used a container. Returns the answer and the fee beside its tokens.
async fn use_container(
    world: &World,
    gateway: &RunningGateway,
    tenant: &str,
    tools: Value,
    container: &str,
) -> (Answer, u64) {
    let before = world.used(tenant, "money").await;
    let mut answer = usage(100, 100, json!({}));
    answer["output"] = json!([{"type": "code_interpreter_call", "container_id": container}]);
    let request = json!({"model": "small", "input": "", "max_output_tokens": 16, "tools": tools});
    let answer = ask(gateway, tenant, "/v1/responses", request, answer).await;
    (answer, (world.used(tenant, "money").await - before).saturating_sub(600))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_is_named_by_id_is_held_and_paid_by_its_size() {
    let (world, gateway) = before_echo(|_| {}).await;
    let tools: [fn(&Value) -> Value; 2] = [
        |id| json!([{"type": "code_interpreter", "container": id}]),
        |id| json!([{"type": "shell", "environment": {"type": "container_reference", "container_id": id}}]),
    ];
    for (kind, make_tools) in tools.into_iter().enumerate() {
        for (tenant, container, status, fee) in [
            (format!("acme-{kind}"), "cntr_64g", 200, 63 * 3_000),
            (format!("beta-{kind}"), "expired", 200, 0),
            ("poor".to_owned(), "cntr_4g", 429, 0),
        ] {
            // This response pays for 1 GB, since its request does not say the size.
            let (made, _) = use_container(&world, &gateway, &tenant, json!([]), container).await;
            let made: Value = serde_json::from_str(&made.text).unwrap();
            let tools = make_tools(&made["output"][0]["container_id"]);
            let (answer, paid) = use_container(&world, &gateway, &tenant, tools, container).await;
            assert_eq!((answer.status.as_u16(), paid), (status, fee), "{tenant}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hosted_shell_holds_its_containers_fee_and_a_local_one_has_none() {
    let (_world, gateway) = before_echo(|_| {}).await;
    for (environment, status) in [
        (json!({"type": "container_auto", "memory_limit": "64g"}), 429),
        (json!({"type": "local"}), 200),
        (Value::Null, 200),
    ] {
        let tools = json!([{"type": "shell", "environment": environment}]);
        let request = json!({"model": "small", "input": "", "max_output_tokens": 16, "tools": tools});
        let answer = ask(&gateway, "poor", "/v1/responses", request, usage(1, 1, json!({}))).await;
        assert_eq!(answer.status, status, "{environment}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn turns_in_one_container_pay_its_fee_once() {
    let (world, gateway) = before_echo(|_| {}).await;
    let tools = json!([{"type": "code_interpreter", "container": {"type": "auto", "memory_limit": "4g"}}]);
    for (tenant, container, fee) in [
        ("acme", "one", 12_000),
        ("acme", "one", 0),
        ("acme", "two", 12_000),
        ("beta", "one", 12_000),
        ("acme", "one", 0),
    ] {
        assert_eq!(use_container(&world, &gateway, tenant, tools.clone(), container).await.1, fee);
    }
}
