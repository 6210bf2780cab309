//! What people's own gateways learn near the end of a budget.

use serde_json::{Value, json};

use crate::api::reservations::{ask, new_id, post, reserve, with};
use crate::world::{World, plan};

const LIMITS: &str = "  team: { scope: tenant, unit: tokens, period: { limit: 1000, every: month } }
  own: { scope: tenant+user, unit: tokens, period: { limit: 700, every: lifetime }, ladder: none }
";

fn tokens(tokens: u64) -> Value {
    json!({"route": "chat", "model": "large", "amounts": {"tokens": tokens}, "start": {}})
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_because_of_holds_waits_seconds_unless_another_limit_is_spent() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let spent = new_id(&world);
    with(200, &reserve(&gateway, "acme/eve", spent, tokens(300)).await);
    with(200, &post(&gateway, "acme/eve", spent, "settle", json!({"used": {"tokens": 300}})).await);
    with(200, &reserve(&gateway, "acme/ada", new_id(&world), tokens(600)).await);
    for (who, wait_ms, should_retry) in
        [("acme/bob", json!(5_000), "true"), ("acme/eve", Value::Null, "false")]
    {
        let refused = reserve(&gateway, who, new_id(&world), tokens(600)).await;
        let problem = refused.document();
        assert_eq!(
            (&problem["cause"], &problem["retry_after_ms"]),
            (&json!("REJECTED_HELD"), &wait_ms),
            "{problem}"
        );
        assert!(problem["reset_at"].is_string(), "{problem}");
        assert_eq!(refused.headers["x-should-retry"], should_retry);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reserve_has_the_headers_and_the_degrading_of_the_gateway() {
    let route = "    degrade: { heavy: { model: { large: small }, max_tokens: 64, without: [tools] } }\n";
    let world = World::new(&plan(route, LIMITS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let asked = async |who, amount| {
        let path = format!("/v1/reservations/{}?quota=true", new_id(&world));
        ask(&gateway, who, "PUT", &path, tokens(amount)).await.document()
    };
    let first = asked("acme/ada", 500).await;
    let told = ["x-quota-used", "x-quota-limit", "x-quota-tier"].map(|name| first["headers"][name].as_str());
    assert_eq!(told, ["500", "1000", "NORMAL"].map(Some), "{first}");
    assert_eq!(first.get("degrade"), None);
    let path = format!("/v1/reservations/{}/settle", first["id"].as_str().unwrap());
    assert_eq!(ask(&gateway, "acme/ada", "POST", &path, json!({"used": {"tokens": 500}})).await.status, 200);
    let last = asked("acme/bob", 460).await;
    assert_eq!(last["headers"]["x-quota-tier"], "DEGRADED_HEAVY");
    let without = ["tools", "tool_choice", "parallel_tool_calls"];
    assert_eq!(last["degrade"], json!({"model": "small", "max_tokens": 64, "without": without}));
}
