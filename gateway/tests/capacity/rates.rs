//! The guide's rates hold what a request is likely to use, and budgets still hold its estimate.

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::guide::{
    NO_WAIT, agent_turn, assert_booked, begin_turn, endless_agent_turn, example, example_without_refill,
    name_upstream, with_bucket,
};
use crate::client::{Answer, chat, read};
use crate::world::{RunningGateway, World, plan, stop_abandoned};

const RATE: &str = "team-tokens";
const BUDGET: &str = "  budget: { scope: tenant, unit: tokens, period: { limit: 9_000_000, every: year } }\n";

/// The estimate of the prompt of `chat`.
const PROMPT: u64 = 17;

async fn make_world() -> World {
    World::new(&plan("", &(example_without_refill(RATE) + BUDGET))).await
}

fn endless_chat(max_tokens: u64) -> Value {
    chat(json!({"stream": true, "max_tokens": max_tokens, "metadata": {"stand_in_stall_after": 2}}))
}

async fn chat_without_wait(gateway: &RunningGateway, more: Value) -> Answer {
    read(gateway.begin("acme", &[NO_WAIT], &chat(more)).await).await
}

#[tokio::test(flavor = "multi_thread")]
async fn four_agents_fit_a_teams_rate_and_the_budget_counts_all_their_tokens() {
    let world = make_world().await;
    let gateway = world
        .gateway("a", |config| {
            name_upstream("anthropic")(config);
            stop_abandoned(config);
        })
        .await;
    let turn = agent_turn();
    for response in join_all((0..8).map(|turn_number| begin_turn(&gateway, turn_number % 4, &turn))).await {
        assert!(read(response).await.is_whole);
    }
    assert_booked(world.used("acme", RATE).await, 8 * 1_520);
    assert_eq!(world.used("acme", "budget").await, 8 * 50_020);

    let turn = endless_agent_turn();
    let running = join_all((0..4).map(|user| begin_turn(&gateway, user, &turn))).await;
    assert!(world.line("acme", None, RATE).await.held < 4 * 10_000);
    assert!(world.line("acme", None, "budget").await.held > 4 * 178_000);
    assert!(world.seen.requests().iter().all(|request| request.max_tokens == Some(128_000)));

    // A stream of Anthropic reports its prompt at the beginning, so an interrupted turn books that.
    drop(running);
    let used = world.used("acme", RATE).await;
    assert!((12 * 1_500..12 * 1_520).contains(&used), "{used}");
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_sixteen_requests_of_a_user_hold_the_likely_amount() {
    // A request counts once, although it has a quota too.
    let world = World::new(&plan("", &(example_without_refill(RATE) + &example("openai-tokens")))).await;
    let gateway = world.gateway("a", name_upstream("openai")).await;
    let read_held = async || world.line("acme", None, RATE).await.held;
    let stream = endless_chat(10_000);
    let likely = PROMPT + 4_096;
    let mut running = join_all((0..16).map(|_| gateway.begin("acme/ada", &[], &stream))).await;
    running.push(gateway.begin("acme/bo", &[], &stream).await);
    assert_eq!(read_held().await, 17 * likely);
    running.push(gateway.begin("acme/ada", &[], &stream).await);
    assert_eq!(read_held().await, 17 * likely + PROMPT + 10_000);

    drop(running);
    world.used("acme", RATE).await;
    for _ in 0..16 {
        assert_eq!(gateway.chat("acme/ada", json!({"metadata": {"stand_in_status": 400}})).await.status, 400);
    }
    let _again = gateway.begin("acme/ada", &[], &stream).await;
    assert_eq!(read_held().await, likely);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_free_failure_books_nothing_and_a_stream_without_usage_more_than_its_hold() {
    let world = make_world().await;
    let gateway = world.gateway("a", |_| {}).await;
    for status in [400, 429, 500] {
        assert_ne!(gateway.chat("acme", json!({"metadata": {"stand_in_status": status}})).await.status, 200);
    }
    assert_eq!(world.used("acme", RATE).await, 0);

    let orders = json!({"stand_in_usage": "none", "stand_in_tokens": 20});
    gateway.chat("acme", json!({"stream": true, "max_tokens": 10_000, "metadata": orders})).await;
    let seen = world.used("acme", "budget").await - PROMPT;
    assert_booked(world.used("acme", RATE).await, PROMPT + 4_096 + seen);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_document_fits_and_a_full_rate_advises_no_lower_maximum() {
    let rate = with_bucket(&example(RATE), "amount: 1, per: 1m, burst: 200_000");
    let world = World::new(&plan("", &(rate + BUDGET))).await;
    let gateway = world.gateway("a", |_| {}).await;
    let file = json!({"type": "file", "file": {"file_data": format!("JVBERi0x{}", "A".repeat(1_200_000))}});
    // A bucket that is not full would refuse the estimate, even if that is cut to the burst.
    assert_eq!(chat_without_wait(&gateway, json!({})).await.status, 200);
    let with_file = json!({"messages": [{"role": "user", "content": [file]}],
        "metadata": {"stand_in_prompt_tokens": 199_000}});
    assert_eq!(chat_without_wait(&gateway, with_file).await.status, 200);

    let refused = chat_without_wait(&gateway, json!({"max_tokens": 128_000})).await;
    assert_eq!(refused.status, 429);
    assert!(refused.headers.contains_key("retry-after"));
    assert!(refused.text.contains(&format!("likely to need {} tokens", PROMPT + 4_096)), "{}", refused.text);
    assert!(!refused.text.contains("max_tokens"), "{}", refused.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rate_with_room_does_not_change_the_advice_of_a_budget() {
    let rate = with_bucket(&example(RATE), "amount: 10_000, per: 1m");
    let world = World::new(&plan("", &(rate + &BUDGET.replace("9_000_000", "150_000")))).await;
    let gateway = world.gateway("a", |_| {}).await;
    let _running = gateway.begin("acme", &[], &endless_chat(128_000)).await;
    let refused = chat_without_wait(&gateway, json!({"max_tokens": 128_000})).await;
    assert_eq!(refused.headers["x-should-retry"], "true", "{}", refused.text);
    let most = 150_000 - 128_000 - 2 * PROMPT;
    assert!(refused.text.contains(&format!("send max_tokens of at most {most}")), "{}", refused.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_with_tiny_estimates_gets_no_more_than_its_share() {
    // Twenty requests of 1 000 tokens fit into a second.
    let shared = with_bucket(&example("shared-tokens"), "amount: 20_000, per: 1s, burst: 4_000");
    let world = World::new(&plan("", &shared)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let whole = json!({"model": "large", "input": "abc".repeat(960), "max_output_tokens": 16,
        "metadata": {"stand_in_prompt_tokens": 984}});
    let first = gateway.post("/v1/responses", &[("x-tenant", "stored")], &whole).await;
    let mut continued = whole.clone();
    continued["input"] = "Go on".into();
    continued["previous_response_id"] = first.document()["id"].clone();

    let turns = Mutex::new(Vec::new());
    let work = async |tenant: &'static str, body: &Value| {
        while turns.lock().len() < 80 {
            let answer = gateway.post("/v1/responses", &[("x-tenant", tenant)], body).await;
            assert_eq!(answer.status, 200, "{}", answer.text);
            turns.lock().push(tenant);
        }
    };
    let workers = [("stored", &continued), ("whole", &whole)].repeat(4);
    join_all(workers.into_iter().map(|(tenant, body)| work(tenant, body))).await;
    let turns = turns.lock().clone();
    let of_stored = turns[20..80].iter().filter(|tenant| **tenant == "stored").count();
    assert!((18..=42).contains(&of_stored), "{turns:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_bucket_names_the_time_until_its_next_request() {
    let rate = "  rate: { scope: tenant, unit: requests, bucket: { amount: 2, per: 1h } }\n";
    let world = World::new(&plan("", rate)).await;
    let gateway = world.gateway("a", |_| {}).await;
    gateway.chat("acme", json!({})).await;
    let last = gateway.chat("acme", json!({})).await;
    let header = last.headers["ratelimit"].to_str().unwrap();
    let seconds: u64 =
        header.strip_prefix("\"rate\";r=0;t=").unwrap().split(';').next().unwrap().parse().unwrap();
    assert!((1_700..=1_800).contains(&seconds), "{header}");
}
