//! Requests wait for limits, and keep to the quotas of providers.

mod changes;
mod failover;
pub mod guide;
pub mod lines;
mod now;
mod one_wait;
mod order;
mod providers;
mod quotas;
mod rates;
mod upstream_slots;
mod waiting;

use serde_json::{Value, json};

use crate::client::chat;

/// A stream that keeps its slots until it is dropped.
fn endless() -> Value {
    chat(json!({"stream": true, "max_tokens": 50, "metadata": {"stand_in_stall_after": 2}}))
}
