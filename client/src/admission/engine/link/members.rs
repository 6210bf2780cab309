//! Remembers the members of the cluster in a file, so that the gateway starts again after all its `endpoints` were replaced.
//!
//! The file is only a hint. The gateway uses it if no endpoint answers, if it was written with the same endpoints, and if a
//! member in it says that it belongs to the same cluster as before.

use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::admission::engine::limits::{MEMBERS_FILE_BYTES_MAX, MEMBERS_ROUND};
use crate::limits::MEMBERS_MAX;
use crate::{Client, v1};

/// The content of the file, as JSON.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct MembersFile {
    cluster_id: String,
    /// The configured endpoints, sorted.
    endpoints: Vec<String>,
    /// The members' addresses for clients.
    members: Vec<String>,
}

/// Reads and writes the file.
#[derive(Clone)]
pub struct Members {
    client: Client,
    file: PathBuf,
    endpoints: Vec<String>,
}

impl Members {
    /// `client` must not have asked the ledger yet, so that it knows only its endpoints.
    pub fn new(data_dir: &Path, client: &Client) -> Members {
        let mut endpoints = client.known_members();
        endpoints.sort();
        let client = client.with_deadline(2 * MEMBERS_ROUND).with_one_attempt();
        Members { client, file: data_dir.join("members.json"), endpoints }
    }

    /// Helps the client to find the cluster, and then keeps the file up to date. Never returns.
    pub async fn keep_up_to_date(self) {
        let mut stored = self.read();
        if let Some(remembered) = &stored {
            while !self.find_cluster(remembered).await {
                sleep(MEMBERS_ROUND).await;
            }
        }
        // The client follows the members by itself. The ledger is asked only when that has shown a change.
        let mut known = Vec::new();
        loop {
            if known != self.client.known_members()
                && let Ok(list) = self.client.members().await
                && !list.members.is_empty()
            {
                known = self.client.known_members();
                let members = list.members.into_iter().map(|member| member.client_address).collect();
                let current =
                    MembersFile { cluster_id: list.cluster_id, endpoints: self.endpoints.clone(), members };
                if stored.as_ref() != Some(&current) {
                    self.write(current.clone()).await;
                    stored = Some(current);
                }
            }
            sleep(MEMBERS_ROUND).await;
        }
    }

    /// Whether the cluster has answered, at an endpoint or at a remembered address.
    async fn find_cluster(&self, remembered: &MembersFile) -> bool {
        if !self.ask_for_member_lists(&self.endpoints).await.is_empty() {
            return true;
        }
        let lists = self.ask_for_member_lists(&remembered.members).await.into_iter();
        let same_cluster = lists.filter(|list| list.cluster_id == remembered.cluster_id);
        let Some(list) = same_cluster.max_by_key(|list| list.term) else { return false };
        let members: Vec<&str> = list.members.iter().map(|member| member.client_address.as_str()).collect();
        tracing::warn!(
            members = members.join(","),
            "no address in `endpoints` answers, so the gateway uses the nodes that it remembers; if nodes were replaced, \
             correct `endpoints`"
        );
        self.client.learn_members(list);
        true
    }

    /// The answers of those at these addresses that belong to a cluster.
    async fn ask_for_member_lists(&self, addresses: &[String]) -> Vec<v1::ListMembersResponse> {
        let clients = addresses.iter().take(MEMBERS_MAX).map(|address| self.client.at(address));
        let answers = join_all(clients.map(|member| async move { member.members().await })).await;
        answers.into_iter().flatten().filter(|list| !list.members.is_empty()).collect()
    }

    fn read(&self) -> Option<MembersFile> {
        match read_file(&self.file) {
            Ok(remembered) => Some(remembered).filter(|remembered| remembered.endpoints == self.endpoints),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => {
                tracing::warn!(
                    file = %self.file.display(), %error,
                    "the remembered nodes cannot be read; the gateway uses `endpoints` and writes the file again"
                );
                None
            }
        }
    }

    async fn write(&self, remembered: MembersFile) {
        let file = self.file.clone();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || write_file(&file, &remembered)).await {
            tracing::warn!(
                file = %self.file.display(), %error,
                "the nodes cannot be remembered; at its next start, the gateway needs a node in `endpoints`"
            );
        }
    }
}

fn read_file(file: &Path) -> std::io::Result<MembersFile> {
    let mut bytes = Vec::new();
    std::fs::File::open(file)?.take(MEMBERS_FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(serde_json::from_slice(&bytes)?)
}

fn write_file(file: &Path, remembered: &MembersFile) -> std::io::Result<()> {
    let new = file.with_extension("new");
    std::fs::write(&new, serde_json::to_vec(remembered)?)?;
    std::fs::File::open(&new)?.sync_all()?;
    std::fs::rename(new, file)
}
