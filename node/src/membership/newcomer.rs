//! Asks a new node for its identity before the membership changes.

use holdfast_proto::v1;
use openraft_rt::AsyncRuntime;

use super::MembershipError;
use crate::handle::NodeHandle;
use crate::peers::transport::{PeerError, Transport};
use crate::raft::peers::identify;
use crate::raft::types::{Member, NodeId};
use crate::raft::wire;
use crate::storage::identity::Identity;

/// A node that becomes a member.
#[derive(Clone, Copy, Debug)]
pub struct NewMember<'a> {
    /// Its id.
    pub node_id: NodeId,
    /// `host:port` of its peer port.
    pub peer_address: &'a str,
    /// Whether it gets no vote when it has caught up.
    pub stays_learner: bool,
}

impl<R: AsyncRuntime> NodeHandle<R> {
    /// Checks that an existing member is the node that the caller wants to add.
    pub(super) async fn check_known(
        &self,
        transport: &dyn Transport,
        new: NewMember<'_>,
        deadline: R::Instant,
    ) -> Result<(), MembershipError> {
        let NewMember { node_id, peer_address, .. } = new;
        let views = self.member_views();
        let Some(view) = views.get(node_id) else { return Ok(()) };
        let at = &view.member.peer_address;
        let is_same_address = at == peer_address;
        if is_same_address && view.answers {
            return Ok(());
        }
        let identity = self.fetch_identity(transport, new, deadline).await.ok().map(|(identity, _)| identity);
        match identity.filter(|identity| identity.node_id == node_id) {
            Some(identity) if identity.disk_id != view.member.disk_id => {
                Err(MembershipError::WrongIdentity(format!(
                    "node {node_id} is in the cluster already, with another disk than the node at {peer_address}. If its disk is \
                     lost, start the node under a new id, and replace node {node_id} by it"
                )))
            }
            // It is the same node with the same disk. The caller may reach it at another address than the membership
            // has.
            Some(_) => Ok(()),
            // The member may be about to come back.
            None if is_same_address => Ok(()),
            None => Err(MembershipError::WrongIdentity(format!(
                "node {node_id} is in the cluster already, at {at}. Give the new node another id"
            ))),
        }
    }

    /// Asks the node at an address who it is.
    async fn fetch_identity(
        &self,
        transport: &dyn Transport,
        new: NewMember<'_>,
        deadline: R::Instant,
    ) -> Result<(Identity, v1::IdentifyResponse), MembershipError> {
        let at = new.peer_address;
        let unreachable = |why: &dyn std::fmt::Display| {
            let why = format!(
                "no node listens for peers at {at} ({why}). Start it there with `holdfast serve --join`, and name its \
                 port for peers, not that for clients"
            );
            MembershipError::Unreachable(why)
        };
        let asking = identify(&self.inner.shared, transport, new.node_id, at);
        let answer = match R::timeout_at(deadline, asking).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(PeerError::WrongIdentity(why))) => {
                let why = format!("the node at {at} belongs to another cluster: {why}");
                return Err(MembershipError::WrongIdentity(why));
            }
            Ok(Err(error)) => return Err(unreachable(&error)),
            Err(_) => return Err(unreachable(&"there was no answer in time")),
        };
        match wire::decode_identity(answer.identity.clone()) {
            Ok(identity) => Ok((identity, answer)),
            Err(error) => Err(unreachable(&error)),
        }
    }

    /// Asks a new member for its disk and its addresses, and checks that it can join.
    pub(super) async fn check_new_member(
        &self,
        transport: &dyn Transport,
        new: NewMember<'_>,
        deadline: R::Instant,
    ) -> Result<Member, MembershipError> {
        let NewMember { node_id, peer_address, .. } = new;
        let (identity, answer) = self.fetch_identity(transport, new, deadline).await?;
        let wrong = |why: String| Err(MembershipError::WrongIdentity(why));
        if identity.node_id != node_id {
            return wrong(format!("{identity} answers at {peer_address}, not node {node_id}"));
        }
        if let Some(why) = self.inner.shared.explain_removal(&identity) {
            return wrong(why);
        }
        // Two clusters may have the same name. A node that knows members already may join only if one of them is ours.
        // That happens after an earlier attempt to add it did not finish.
        let knows_us = |theirs: &v1::MembershipNode| {
            let ours = self.inner.shared.member(theirs.id);
            ours.is_some_and(|ours| ours.disk_id.to_bytes()[..] == theirs.disk_id[..])
        };
        if !answer.members.is_empty() && !answer.members.iter().any(knows_us) {
            return wrong(format!(
                "{identity} at {peer_address} belongs to another cluster with the same name. Correct the address, or \
                 start the node with an empty data directory"
            ));
        }
        self.check_supports_active_rules(node_id, &answer)?;
        Ok(Member {
            peer_address: peer_address.to_owned(),
            client_address: answer.client_address,
            http_address: answer.http_address,
            disk_id: identity.disk_id,
            ..Member::default()
        })
    }

    /// Fails if the new node runs a release that is too old for the active rules version.
    fn check_supports_active_rules(
        &self,
        node_id: NodeId,
        answer: &v1::IdentifyResponse,
    ) -> Result<(), MembershipError> {
        let in_force = self.replica().rules_version().max(self.inner.leadership.floor());
        let supports = answer.rules_version;
        if supports < in_force {
            return Err(MembershipError::Refused(format!(
                "node {node_id} runs an earlier release, which supports rules up to version {supports}. Version {in_force} \
                 is active: start the node with the program of the other nodes"
            )));
        }
        Ok(())
    }
}
