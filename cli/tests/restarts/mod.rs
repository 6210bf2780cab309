//! What docs/operate/runbook.md promises: reloads, a gateway's drain, and the members that a gateway remembers.

#[cfg(target_os = "linux")]
mod backlog;
mod drain;
#[cfg(target_os = "linux")]
pub mod lost_gateway;
mod members;
mod providers;
mod reload;
pub mod service;
mod up;

use std::path::Path;

use holdfast_stand_in::{Seen, StandIn};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::common::node::{Node, Site, eventually};

const PLAN: &str = "schema: admissionBudget.v1\ncurrency: EUR\nroutes:\n  - { name: all, match: { route: \"*\" } }\n\
                    limits:\n  tokens: { scope: tenant, unit: tokens, period: { limit: 1_000_000, every: month } }\n";

/// A cluster of one node with a plan.
fn ledger(folder: &Path) -> Node {
    let node = Site::new(folder, "").start(&["--bootstrap"]);
    node.publish(folder, PLAN);
    node
}

/// Waits until a tenant holds nothing. Returns the tokens that it has used.
fn used(node: &Node, tenant: &str) -> u64 {
    eventually("nothing is held", || {
        let line = node.ask(&["quota", tenant]).document()["limits"][0].clone();
        if line["held"] == 0 { Ok(line["used"].as_u64().unwrap()) } else { Err(line.to_string()) }
    })
}

/// The body of a chat or a message, with orders for the provider.
fn chat(model: &str, is_stream: bool, orders: Value) -> Value {
    let messages = json!([{"role": "user", "content": "Hello"}]);
    json!({"model": model, "max_tokens": 3000, "stream": is_stream, "messages": messages, "metadata": orders})
}

/// A provider. It ends when this is dropped.
struct Provider {
    url: String,
    seen: Seen,
    _runtime: Runtime,
}

impl Provider {
    fn start() -> Provider {
        Provider::start_at("127.0.0.1:0")
    }

    fn start_at(address: &str) -> Provider {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let stand_in = runtime.block_on(StandIn::bind(address)).unwrap();
        let stand_in = stand_in.with_orders(&json!({"stand_in_strict": 1})).unwrap();
        let (url, seen) = (format!("http://{}", stand_in.address()), stand_in.seen());
        runtime.spawn(stand_in.run(std::future::pending()));
        Provider { url, seen, _runtime: runtime }
    }

    /// The credential of its last request.
    fn last_key(&self) -> String {
        self.seen.requests().pop().unwrap().headers["authorization"].clone()
    }
}
