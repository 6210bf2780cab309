//! Founding a cluster and joining one: the work of a node that has no log yet.
//!
//! The founding member with the lowest id writes the first membership. The others wait for it. The membership contains
//! every member's disk id, so this node first asks all founders. Their answers also show whether the cluster exists
//! already. In that case this node's disk has lost a member's data, and the node must not take part under that id.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_proto::v1;
use openraft_rt::AsyncRuntime;

use crate::limits::raft::FOUND_POLL;
use crate::peers::transport::{PeerError, Transport};
use crate::raft::peers::identify;
use crate::raft::shared::Shared;
use crate::raft::start::{FoundingMember, RaftStartMode};
use crate::raft::types::{Member, NodeId};
use crate::raft::wire;
use crate::storage::identity::DiskId;

/// The task of a node that has no log yet.
pub(crate) struct BootstrapTask<R: AsyncRuntime> {
    pub(crate) shared: Arc<Shared<R>>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) me: Member,
}

impl<R: AsyncRuntime> BootstrapTask<R> {
    pub(crate) async fn run(self, mode: RaftStartMode) {
        match mode {
            RaftStartMode::Normal => {}
            RaftStartMode::Bootstrap(members) => self.found_cluster(members).await,
            RaftStartMode::Join(seeds) => self.check_join(seeds).await,
        }
    }

    async fn found_cluster(self, founders: Vec<FoundingMember>) {
        let has_lowest_id = founders.iter().map(|m| m.node_id).min() == Some(self.shared.me());
        let mut disks = BTreeMap::new();
        loop {
            if self.shared.has_log() {
                return;
            }
            for founder in &founders {
                if founder.node_id == self.shared.me() {
                    disks.insert(founder.node_id, self.me.disk_id);
                    continue;
                }
                match self.identify(founder.node_id, &founder.peer_address).await {
                    Ok(answer) if self.is_taken(&answer) => return,
                    Ok(answer) if answer.members.is_empty() => {
                        self.record_founder(founder, answer, &mut disks)
                    }
                    // The cluster exists and has this node as a member: the leader will contact it.
                    Ok(_) => return,
                    Err(error) => tracing::debug!("waiting for founding node {}: {error}", founder.node_id),
                }
            }
            // The founder with the lowest id writes the membership, once it knows the disks of all founders.
            if has_lowest_id && disks.len() == founders.len() {
                return self.initialize(&founders, &disks).await;
            }
            R::sleep(FOUND_POLL).await;
        }
    }

    /// Records the disk and the rules version of a founder, if the answer really comes from that node.
    fn record_founder(
        &self,
        founder: &FoundingMember,
        answer: v1::IdentifyResponse,
        disks: &mut BTreeMap<NodeId, DiskId>,
    ) {
        match wire::decode_identity(answer.identity) {
            Ok(identity) if identity.node_id == founder.node_id => {
                self.shared.note_rules(founder.node_id, answer.rules_version);
                disks.insert(founder.node_id, identity.disk_id);
            }
            Ok(identity) => tracing::warn!(
                "{identity} answers at {}, where founding node {} should be; check the addresses \
                 and node ids in the configuration",
                founder.peer_address,
                founder.node_id
            ),
            Err(error) => tracing::warn!(
                "cannot read the identity of founding node {} at {}: {error}",
                founder.node_id,
                founder.peer_address
            ),
        }
    }

    async fn initialize(&self, founders: &[FoundingMember], disks: &BTreeMap<NodeId, DiskId>) {
        let member = |founder: &FoundingMember| {
            let disk_id = *disks.get(&founder.node_id)?;
            let FoundingMember { node_id, peer_address, client_address, http_address } = founder.clone();
            let member = Member { peer_address, client_address, http_address, disk_id, ..Member::default() };
            Some((node_id, member))
        };
        let members: BTreeMap<NodeId, Member> = founders.iter().filter_map(member).collect();
        match self.shared.initialize(members).await {
            Ok(true) => tracing::info!("founded the cluster with {} nodes", founders.len()),
            Ok(false) => {}
            Err(error) => {
                self.shared.fail(format!("cannot found the cluster: {error}"));
            }
        }
    }

    /// Asks the seeds whether this node's id is free, until a member answers or the leader contacts this node.
    async fn check_join(self, seeds: Vec<String>) {
        while !self.shared.has_log() {
            for seed in &seeds {
                // 0: the node id of a seed is not known.
                match self.identify(0, seed).await {
                    Ok(answer) if self.is_taken(&answer) => return,
                    Ok(answer) if !answer.members.is_empty() => {
                        tracing::info!(
                            "node {} is ready and waits to be added to the cluster",
                            self.shared.me()
                        );
                        return;
                    }
                    Ok(_) => {}
                    Err(PeerError::WrongIdentity(why)) => {
                        self.shared.fail(format!(
                            "this node cannot join the cluster of the node at {seed}: {why}. Correct cluster_id or \
                             nodes, and start again with an empty data directory"
                        ));
                        return;
                    }
                    Err(error) => tracing::debug!("waiting for the node at {seed}: {error}"),
                }
            }
            R::sleep(FOUND_POLL).await;
        }
    }

    /// Whether the cluster has this node's id on another disk, or had a member with this id or disk. If so, this node fails.
    fn is_taken(&self, answer: &v1::IdentifyResponse) -> bool {
        if !answer.refused.is_empty() {
            self.shared.fail(answer.refused.clone());
            return true;
        }
        let mine = answer.members.iter().find(|m| m.id == self.shared.me());
        let taken = mine.is_some_and(|m| m.disk_id[..] != self.me.disk_id.to_bytes());
        if taken {
            self.shared.fail(format!(
                "node {} is already in the cluster, with another disk than this one ({}). This disk is empty, \
                 so it must not take part under that id. Give this node a new id and an empty data directory, start it with --join, and run \
                 `holdfast member replace {0} --with NEW-ID --peer HOST:PORT`",
                self.shared.me(),
                self.me.disk_id
            ));
        }
        taken
    }

    async fn identify(&self, node: NodeId, address: &str) -> Result<v1::IdentifyResponse, PeerError> {
        identify(&self.shared, self.transport.as_ref(), node, address).await
    }
}
