//! A coding agent's worst case is about 90 times its real cost. It guards budgets, and is never taken for usage.

mod budgets;
mod month;
mod rates;
mod shards;
mod streams;

use hyper::body::Incoming;
use serde_json::{Value, json};

use crate::world::RunningGateway;

const PRICES: &str = "prices:
  models:
    opus: { input: 4 EUR, output: 20 EUR, cached: 0.20 EUR }
    sonnet: { input: 2 EUR, output: 10 EUR, cached: 0.10 EUR }
    long: { input: 8 EUR, output: 30 EUR, cached: 0.40 EUR, above: { 272000: { input: 16 EUR, output: 45 EUR } } }
";

/// A later turn of a conversation, as a stream. 97 % of its prompt are cached, and its answer has 20 tokens. Its tokens have 4 bytes,
/// so the gateway's estimate is a third too high.
fn turn(model: &str, prompt_tokens: usize) -> Value {
    let messages = json!([
        {"role": "user", "content": "word".repeat(prompt_tokens)},
        {"role": "assistant", "content": "Done."},
        {"role": "user", "content": "Go on."},
    ]);
    let orders = json!({"stand_in_prompt_tokens": prompt_tokens, "stand_in_cached_tokens": prompt_tokens * 97 / 100,
        "stand_in_tokens": 20});
    json!({"model": model, "max_tokens": 128_000, "stream": true, "messages": messages, "metadata": orders})
}

/// Adds an order for the mock provider.
fn with_order(mut turn: Value, order: &str, number: u64) -> Value {
    turn["metadata"][format!("stand_in_{order}")] = number.into();
    turn
}

/// The turn runs until it is dropped.
fn endless(turn: Value) -> Value {
    with_order(turn, "stall_after", 5)
}

fn as_first_turn(mut turn: Value) -> Value {
    turn["messages"].as_array_mut().unwrap().truncate(1);
    turn
}

/// Sends a turn as Claude Code does, for a user of `acme`.
async fn begin(
    gateway: &RunningGateway,
    user: &str,
    headers: &[(&str, &str)],
    turn: &Value,
) -> hyper::Response<Incoming> {
    let own = [("x-tenant", "acme"), ("x-user", user), ("user-agent", "claude-cli/2.1.358 (external, cli)")];
    gateway.send("POST", "/v1/messages", &[&own, headers].concat(), turn.to_string()).await
}
