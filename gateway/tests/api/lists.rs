//! Several calls of the JSON API in one request.

use serde_json::{Value, json};

use crate::api::reservations::{ask, new_id, with};
use crate::world::{RunningGateway, World, plan};

const PATH: &str = "/v1/reservations/calls";
const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: day } }\n";

/// The answers, in the order of their calls.
async fn run(gateway: &RunningGateway, who: &str, calls: Value) -> Vec<Value> {
    let answer = ask(gateway, who, "POST", PATH, calls).await;
    assert_eq!(answer.status, 200, "{}", answer.text);
    let mut lines: Vec<Value> = answer.text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    lines.sort_by_key(|line| line["index"].as_u64());
    lines
}

fn statuses(lines: &[Value]) -> Vec<u64> {
    lines.iter().map(|line| line["status"].as_u64().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_of_a_list_has_its_own_outcome() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let [small, large, foreign] = [(); 3].map(|()| format!("/v1/reservations/{}", new_id(&world)));
    let calls = json!([
        {"method": "PUT", "path": format!("{small}?quota=true"), "body": {"route": "chat", "amounts": {"tokens": 600}, "start": {}}},
        {"method": "PUT", "path": large, "body": {"route": "chat", "amounts": {"tokens": 2000}}},
        {"method": "PUT", "path": foreign, "body": {"tenant": "beta", "route": "chat", "amounts": {}}},
        {"method": "PUT", "path": foreign, "body": {"rout": "chat"}},
        {"method": "GET", "path": "/api/admin/keys", "body": null},
        {"method": "DELETE", "path": small},
        {"method": "POST", "path": PATH, "body": []},
    ]);
    for _ in 0..2 {
        let lines = run(&gateway, "acme", calls.clone()).await;
        assert_eq!(statuses(&lines), [200, 429, 403, 400, 400, 400, 400], "{lines:?}");
        assert_eq!(lines[0]["body"]["quota"][0]["held"], 600);
        assert_ne!(lines[1]["headers"]["x-request-id"], lines[2]["headers"]["x-request-id"]);
    }

    let settle =
        json!([{"method": "POST", "path": format!("{small}/settle"), "body": {"used": {"tokens": 7}}}]);
    assert_eq!(statuses(&run(&gateway, "beta", settle.clone()).await), [404]);
    assert_eq!(statuses(&run(&gateway, "acme", settle).await), [200]);
    assert_eq!(world.used("acme", "tokens").await, 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_list_runs_no_call() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let body = json!({"id": new_id(&world).to_string(), "route": "chat", "used": {"tokens": 5}});
    let report = json!({"method": "POST", "path": "/v1/usage", "body": body});
    for (list, detail) in [
        (report.clone(), "must be a list"),
        (json!([report, {"method": "GET", "path": "no path"}]), "call 1"),
        (json!(vec![&report; 65]), "at most 64"),
    ] {
        let problem = with(400, &ask(&gateway, "acme", "POST", PATH, list).await);
        assert!(problem["detail"].as_str().unwrap().contains(detail), "{problem}");
    }
    assert_eq!(statuses(&run(&gateway, "acme", json!(vec![&report; 64])).await), [200; 64]);
    assert_eq!(world.used("acme", "tokens").await, 5);
}
