//! Waits for restarted nodes of a test cluster to answer and to catch up, and replaces nodes that have lost their disk.

use std::fs;
use std::process::Stdio;
use std::time::{Duration, Instant};

use holdfast_client::{Client, v1};

use super::cluster::{Cluster, ClusterError, io_error};
use super::node_setup::NodeSetup;

/// Deadline of a question to one node.
const ANSWER: Duration = Duration::from_secs(1);

const POLL: Duration = Duration::from_millis(50);

impl Cluster {
    /// Waits until a node that was started answers. False: it has ended instead.
    pub(super) async fn wait_until_up(
        &mut self,
        node: u64,
        client: &Client,
        timeout: Duration,
    ) -> Result<bool, ClusterError> {
        let began = Instant::now();
        loop {
            if self.wait_for_end(node, Duration::ZERO).await?.is_some() {
                return Ok(false);
            }
            if client.at(self.endpoint(node)).with_deadline(ANSWER).members().await.is_ok() {
                return Ok(true);
            }
            if began.elapsed() > timeout {
                return Err(ClusterError::TooLong("an answer of a node that was started", timeout));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until a node has applied everything that the leader has now.
    pub(super) async fn wait_until_caught_up(
        &mut self,
        node: u64,
        client: &Client,
        timeout: Duration,
    ) -> Result<(), ClusterError> {
        let began = Instant::now();
        let mut wanted = None;
        loop {
            self.check_alive()?;
            if wanted.is_none()
                && let Some(leader) = self.leader(client).await
            {
                wanted = self.status_of(leader, client).await.map(|status| status.last_index);
            }
            if let (Some(wanted), Some(status)) = (wanted, self.status_of(node, client).await)
                && status.applied_index >= wanted
            {
                return Ok(());
            }
            if began.elapsed() > timeout {
                return Err(ClusterError::TooLong("the recovery of a node that was behind", timeout));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    async fn status_of(&self, node: u64, client: &Client) -> Option<v1::MemberStatus> {
        let status = client.at(self.endpoint(node)).with_deadline(ANSWER).status(true).await.ok()?;
        status.members.into_iter().next()
    }

    /// Gives the disk of a node an order (`node/src/testing/faulty_disk.rs`), or withdraws it.
    pub fn order_disk(&self, node: u64, order: Option<&str>) -> Result<(), ClusterError> {
        let orders = self.setups[&node].disk_orders();
        let written = match order {
            Some(order) => fs::write(&orders, order),
            None if orders.exists() => fs::remove_file(&orders),
            None => Ok(()),
        };
        written.map_err(io_error(orders.display().to_string()))
    }

    /// Replaces a node that has lost its disk by a new one. Returns the id of the new node.
    pub(super) async fn replace(&mut self, lost: u64, timeout: Duration) -> Result<u64, ClusterError> {
        let new = self.all_nodes().map(|setup| setup.id).max().unwrap_or(0) + 1;
        let prepared =
            NodeSetup::prepare(&self.directory, &[new], true).map_err(io_error("a new node's files"))?;
        let endpoints = self.endpoints().join(",");
        for mut setup in prepared {
            if let Some(network) = self.network.clone() {
                setup.connect_through(&network).await.map_err(io_error("proxies"))?;
            }
            setup.write_config("", &self.more).map_err(io_error("a new node's configuration"))?;
            self.setups.insert(new, setup);
        }
        self.start(new)?;
        let peer = &self.setups[&new].peer.told;
        let lost_id = lost.to_string();
        let new_id = new.to_string();
        let words = ["member", "replace", &lost_id, "--with", &new_id, "--peer", peer];
        let began = Instant::now();
        // Repeating the command does no harm. It is refused while there is no leader.
        while let Err(error) = self.run_command(&endpoints, &words, timeout).await {
            if began.elapsed() > timeout {
                return Err(error);
            }
            tokio::time::sleep(10 * POLL).await;
        }
        self.removed.extend(self.setups.remove(&lost));
        Ok(new)
    }

    /// Runs an operator's command.
    async fn run_command(
        &self,
        endpoints: &str,
        words: &[&str],
        timeout: Duration,
    ) -> Result<(), ClusterError> {
        let command = format!("holdfast {}", words.join(" "));
        let mut running = tokio::process::Command::from(super::binary::isolated_command(&self.program));
        running.args(["--endpoints", endpoints]).args(words).stdin(Stdio::null()).kill_on_drop(true);
        let Ok(output) = tokio::time::timeout(timeout, running.output()).await else {
            return Err(ClusterError::Command { command, said: format!("it took more than {timeout:?}") });
        };
        let output = output.map_err(io_error(command.clone()))?;
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr).into_owned();
            return Err(ClusterError::Command { command, said });
        }
        Ok(())
    }
}
