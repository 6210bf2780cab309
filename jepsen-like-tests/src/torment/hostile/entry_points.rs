//! Floods with which the hostile test tenant tries to use up the connections, memory and queues of gateways and nodes.
//! Each flood returns whether it has reached the tenant's share of the resource. It keeps what it got until the quiet
//! tenant was served again.

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::floods::is_over_share;
use super::stage::{
    BODIES, BODY_BYTES, GATEWAY_CONNECTIONS, LEDGER_WAITING, NODE_CONNECTIONS, UPSTREAM_SLOTS,
    UPSTREAM_WAITING,
};
use super::{HostileTenant, http};

/// A chat that keeps its slot at the provider for a while.
const SLOW: &str = r#"{"model":"large","max_tokens":1,"metadata":{"stand_in_delay_ms":"200"},
    "messages":[{"role":"user","content":"Hello"}]}"#;

impl HostileTenant<'_> {
    /// Sends more large bodies than a gateway has memory for, each without its last byte.
    pub(super) async fn leave_uploads(&self) -> bool {
        let text =
            http::request("POST", http::CHATS, &self.stage.hostile_key, &" ".repeat(BODY_BYTES as usize));
        let sent =
            join_all((0..2 * BODIES).map(|_| http::send(self.gateway(), &text[..text.len() - 1]))).await;
        let mut uploads: Vec<_> = sent.into_iter().flatten().collect();
        let mut answers: FuturesUnordered<_> = uploads.iter_mut().map(http::read).collect();
        let reached_share = answers.next().await.is_some_and(|answer| answer.is_over_share("body_bytes"));
        self.quiet.wait_until_served().await;
        reached_share
    }

    /// Keeps connections open with its key, and then fills the rest with connections that say nothing.
    pub(super) async fn keep_gateway_connections(&self) -> bool {
        let text = http::request("GET", &self.unknown_path(), &self.stage.hostile_key, "");
        let mut kept = Vec::new();
        let mut reached_share = false;
        while !reached_share && kept.len() < GATEWAY_CONNECTIONS as usize {
            let Ok(mut connection) = http::send(self.gateway(), &text).await else { break };
            reached_share = http::read(&mut connection).await.is_over_share("connections");
            kept.push(connection);
        }
        let _silent =
            join_all((0..GATEWAY_CONNECTIONS * 3 / 4).map(|_| http::send(self.gateway(), ""))).await;
        self.quiet.wait_until_served().await;
        reached_share
    }

    /// The same at every node.
    pub(super) async fn keep_node_connections(&self) -> bool {
        let mut kept = Vec::new();
        let mut silent = Vec::new();
        let mut reached_share = true;
        for node in self.stage.cluster.endpoints() {
            let mut is_refused = false;
            for _ in 0..NODE_CONNECTIONS {
                let Ok(client) = self.stage.client(&self.stage.hostile_key) else { return false };
                let read = client.at(&node).with_stale_reads().with_one_attempt().get(self.new_id()).await;
                is_refused = read.is_err_and(|error| is_over_share(&error, "queue.connections_max"));
                kept.push(client);
                if is_refused {
                    break;
                }
            }
            reached_share &= is_refused;
            silent.extend(join_all((0..NODE_CONNECTIONS * 3 / 4).map(|_| http::send(&node, ""))).await);
        }
        self.quiet.wait_until_served().await;
        join_all(kept.into_iter().map(holdfast_client::Client::close)).await;
        reached_share
    }

    /// Sends many reserves without their last byte, and then all last bytes at once, so that they all wait for the
    /// ledger.
    pub(super) async fn wait_for_ledger(&self) -> bool {
        let body = json!({"route": "waiting", "amounts": {"tokens": 1}}).to_string();
        let begin = async |_| {
            let text = http::request("PUT", &self.unknown_path(), &self.stage.hostile_key, &body);
            http::send(self.gateway(), &text[..text.len() - 1]).await
        };
        let mut begun: Vec<_> =
            join_all((0..2 * LEDGER_WAITING).map(begin)).await.into_iter().flatten().collect();
        let answers = join_all(begun.iter_mut().map(async |connection| {
            drop(connection.write_all(b"}").await);
            http::read(connection).await
        }));
        answers.await.iter().any(|answer| answer.is_over_share("ledger_waiting"))
    }

    /// Sends more slow chats than the provider's slots and their queue take.
    pub(super) async fn wait_for_upstream(&mut self) -> bool {
        let text = http::request("POST", http::CHATS, &self.stage.hostile_key, SLOW);
        let count = UPSTREAM_SLOTS + UPSTREAM_WAITING + 4;
        let answers = join_all((0..count).map(|_| http::call(self.gateway(), &text))).await;
        self.observations.chats += answers.iter().filter(|answer| answer.status() == 200).count() as u64;
        answers.iter().any(|answer| answer.status() == 503 && answer.0.contains("upstream_busy"))
    }

    fn gateway(&self) -> &str {
        &self.stage.gateways[0].address
    }

    /// The path of a reservation that does not exist yet.
    fn unknown_path(&self) -> String {
        format!("/v1/reservations/{}", self.new_id())
    }
}
