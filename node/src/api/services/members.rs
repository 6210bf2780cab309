//! The `Members` service: the list of members, their status, changing them, and handing leadership over.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use holdfast_proto::failure::FailureCause;
use holdfast_proto::v1::members_client::MembersClient;
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use holdfast_tls::Certificates;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::api::{Context, access, deadline, failures};
use crate::config::Address;
use crate::limits::{HAND_OVER_POLL, MEMBER_STATUS_TIMEOUT};
use crate::membership::{MemberChange, MembershipError, NewMember};
use crate::propose::ProposeError;
use crate::raft::elections::Election;
use crate::raft::{Member, MemberStatus, NodeStatus, Role};

pub(crate) struct MembersService {
    pub(crate) cx: Arc<Context>,
}

#[tonic::async_trait]
impl v1::members_server::Members for MembersService {
    async fn status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        self.cx.answer(self.read_status(request).await)
    }

    async fn list(
        &self,
        _request: Request<v1::ListMembersRequest>,
    ) -> Result<Response<v1::ListMembersResponse>, Status> {
        let status = self.cx.node.status();
        Ok(Response::new(v1::ListMembersResponse {
            cluster_id: self.cx.cluster_id.clone(),
            term: status.term,
            leader: self.leader(),
            members: status.members.iter().map(encode_member).collect(),
            ledger_ms: status.ledger_ms,
        }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        self.cx.answer(self.propose_transfer(request).await)
    }

    async fn add(
        &self,
        request: Request<v1::AddMemberRequest>,
    ) -> Result<Response<v1::MemberChange>, Status> {
        self.cx.answer(self.add_member(request).await)
    }

    async fn promote(
        &self,
        request: Request<v1::PromoteMemberRequest>,
    ) -> Result<Response<v1::MemberChange>, Status> {
        self.cx.answer(self.promote_member(request).await)
    }

    async fn remove(
        &self,
        request: Request<v1::RemoveMemberRequest>,
    ) -> Result<Response<v1::MemberChange>, Status> {
        self.cx.answer(self.remove_member(request).await)
    }

    async fn replace(
        &self,
        request: Request<v1::ReplaceMemberRequest>,
    ) -> Result<Response<v1::MemberChange>, Status> {
        self.cx.answer(self.replace_member(request).await)
    }
}

impl MembersService {
    fn leader(&self) -> Option<v1::Leader> {
        self.cx.node.leader().map(|leader| (&failures::leader_hint(leader)).into())
    }

    async fn read_status(&self, request: Request<v1::StatusRequest>) -> Result<v1::StatusResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let status = self.cx.node.status();
        let own = self.own_status(&status);
        let mut members = vec![own];
        if !request.get_ref().only_this {
            let others = status.members.iter().filter(|member| member.node_id != self.cx.node_id);
            members.extend(join_all(others.map(|member| fetch_status(&self.cx, member, at))).await);
            members.sort_by_key(|member| member.member.as_ref().map_or(0, |member| member.id));
            fill_lags(&mut members, &status);
        }
        Ok(v1::StatusResponse {
            cluster_id: self.cx.cluster_id.clone(),
            node_id: self.cx.node_id,
            leader: self.leader(),
            members,
            ledger_ms: status.ledger_ms,
        })
    }

    fn own_status(&self, status: &NodeStatus) -> v1::MemberStatus {
        let own = status.members.iter().find(|member| member.node_id == self.cx.node_id);
        // One read, so that digest and revision match.
        let (revision, generation, digest) =
            self.cx.replica().read(|book| (book.revision(), book.generation(), book.digest()));
        let role = encode_role(status.role);
        let leading =
            if role == v1::Role::Leader { self.cx.node.find_election_age(status.term) } else { None };
        v1::MemberStatus {
            member: own.map(encode_member),
            reachable: true,
            role: role.into(),
            term: status.term,
            last_index: status.last_index.unwrap_or(0),
            committed_index: status.committed_index.unwrap_or(0),
            applied_index: status.applied_index.unwrap_or(0),
            lag: own.and_then(|own| own.lag),
            clock_ms: status.wall_clock_ms,
            revision,
            generation,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            digest: holdfast_proto::convert::answers::encode_digest(digest),
            snapshot_index: status.snapshot_index.unwrap_or(0),
            lacks_until: status.lacks_until,
            lacks_why: status.lacks_why.clone().unwrap_or_default(),
            clock_off_ms: status.off_median_ms.or(status.off_ledger_ms),
            clocks_unconfirmed_ms: status.clocks_unconfirmed_ms,
            access_closed: self.cx.access.is_closed,
            exposed: Some(!self.cx.access.is_closed && !self.cx.is_on_loopback),
            open: self.cx.describe_open_access(),
            notes: self.notes_for_operator(),
            links: status.members.iter().filter_map(|member| self.encode_link(member.node_id)).collect(),
            slow_links: self.cx.node.describe_slow_links().into_iter().collect(),
            elections: self.cx.node.list_recent_elections().into_iter().map(encode_election).collect(),
            running_ms: Some(self.cx.started.elapsed().as_millis() as u64),
            leading_ms: leading.map(|time| time.as_millis() as u64),
        }
    }

    fn encode_link(&self, node_id: u64) -> Option<v1::MemberLink> {
        let round_trip = self.cx.node.round_trip_to(node_id)?;
        Some(v1::MemberLink { node_id, round_trip_ms: round_trip.as_millis() as u64 })
    }

    /// What an operator has to do about this member or its cluster.
    fn notes_for_operator(&self) -> Vec<String> {
        let mut notes = self.cx.certificates.as_ref().map(Certificates::notices).unwrap_or_default();
        notes.extend(self.cx.node.describe_disk_trouble());
        // Without a quorum, the status says so already.
        if let Some(stall) = self.cx.node.describe_stall()
            && self.cx.node.leader().is_some()
        {
            notes.push(stall);
        }
        notes.extend(self.cx.node.copied_disks());
        notes.extend(self.cx.transport.refusals());
        if let rows @ 1.. = self.cx.rows_missing() {
            notes.push(format!("{rows} rows of the usage record are missing (docs/operate/alerts.md#holdfastusagerowsmissing)"));
        }
        notes
    }

    async fn add_member(&self, request: Request<v1::AddMemberRequest>) -> Result<v1::MemberChange, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::AddMemberRequest { id, peer_address, learner } = request.into_inner();
        let new = NewMember { stays_learner: learner, ..new_member("id", id, &peer_address)? };
        let change = self.cx.node.admit_member(&self.cx.transport, new, deadline::to_raft_instant(at)).await;
        self.record_change(
            "MEMBER_ADDED",
            format!("node {id} at {peer_address} joins"),
            self.answer_change(id, change),
        )
        .await
    }

    async fn promote_member(
        &self,
        request: Request<v1::PromoteMemberRequest>,
    ) -> Result<v1::MemberChange, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let id = request.get_ref().id;
        let change = self.answer_change(id, self.cx.node.grant_vote(id, deadline::to_raft_instant(at)).await);
        self.record_change("MEMBER_PROMOTED", format!("node {id} gets a vote"), change).await
    }

    async fn remove_member(
        &self,
        request: Request<v1::RemoveMemberRequest>,
    ) -> Result<v1::MemberChange, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::RemoveMemberRequest { id, lose_rows } = request.into_inner();
        let change =
            self.answer_change(id, self.cx.node.remove(id, lose_rows, deadline::to_raft_instant(at)).await);
        self.record_change("MEMBER_REMOVED", format!("node {id} leaves the cluster"), change).await
    }

    async fn replace_member(
        &self,
        request: Request<v1::ReplaceMemberRequest>,
    ) -> Result<v1::MemberChange, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::ReplaceMemberRequest { id, new_id, peer_address } = request.into_inner();
        let new = new_member("new_id", new_id, &peer_address)?;
        if id == new_id {
            let problem = format!("is {id}, the id of the node to replace; a new node needs a new id");
            return Err(FieldError::new("new_id", problem).into());
        }
        let change =
            self.cx.node.replace_member(&self.cx.transport, id, new, deadline::to_raft_instant(at)).await;
        let what = format!("node {new_id} at {peer_address} replaces node {id}");
        self.record_change("MEMBER_REPLACED", what, self.answer_change(new_id, change)).await
    }

    /// Records a call that has changed the members. A repeated call only asks for the progress.
    async fn record_change(
        &self,
        kind: &str,
        what: String,
        change: Result<v1::MemberChange, Failure>,
    ) -> Result<v1::MemberChange, Failure> {
        match &change {
            Ok(change) if change.changed => self.cx.record_act(kind, what).await,
            Err(failure) if !failure.reason.has_no_side_effects() => {
                self.cx.log_act(kind, None, &format!("{what}, perhaps: {}", failure.message));
            }
            _ => {}
        }
        change
    }

    fn answer_change(
        &self,
        id: u64,
        change: Result<MemberChange, MembershipError>,
    ) -> Result<v1::MemberChange, Failure> {
        let MemberChange { member, changed, done, lag, rows_missing, waits_for_rows } =
            change.map_err(|error| match error {
                MembershipError::NotLeader(leader) => Failure::not_leader(leader.map(failures::leader_hint)),
                MembershipError::Unreachable(why) => Failure::from(FieldError::new("peer_address", why))
                    .with_cause(FailureCause::PeerUnreachable),
                MembershipError::WrongIdentity(why) => Failure::new(ErrorReason::WrongIdentity, why),
                MembershipError::NotFound(why) => Failure::new(ErrorReason::NotFound, why),
                MembershipError::Refused(why) => Failure::new(ErrorReason::WrongState, why),
                MembershipError::Propose(ProposeError::Refused(refused)) => {
                    self.cx.refusal_to_failure(&refused)
                }
                MembershipError::Propose(error) => failures::from_propose_error(error),
            })?;
        let member = member.map(|(member, is_voter)| encode_entry(id, &member, is_voter));
        Ok(v1::MemberChange { member, changed, done, lag, rows_missing, waits_for_rows })
    }

    async fn propose_transfer(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<v1::TransferLeaderResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;

        // 0 means that the caller names no successor.
        let to = Some(request.get_ref().to).filter(|to| *to != 0);
        let node = &self.cx.node;
        let not_leader = || Failure::not_leader(node.leader().map(failures::leader_hint));
        if !node.seems_to_lead() {
            return Err(not_leader());
        }
        if let Some(to) = to {
            self.check_target(to)?;
        }
        // This node already leads: there is nothing to hand over.
        let next_leader = if to == Some(self.cx.node_id) { to } else { self.hand_over(to).await };
        let Some(next_leader) = next_leader else {
            return Err(match to {
                // This node has lost its leadership while it waited for the successor.
                _ if !node.seems_to_lead() => not_leader(),
                Some(to) => Failure::new(
                    ErrorReason::WrongState,
                    format!(
                        "node {to} does not answer or its disk hangs, so it cannot lead now; check it with `holdfast status`, or name another node"
                    ),
                ),
                None => Failure::new(ErrorReason::NoQuorum, "no other node can lead now; try again later"),
            });
        };

        // Waits until this node sees the new leader.
        while node.leader().is_none_or(|leader| leader.node_id != next_leader) {
            if Instant::now() >= at {
                let message = format!(
                    "node {next_leader} does not lead yet, though this node asked it to; check who leads"
                );
                return Err(Failure::new(ErrorReason::TimedOut, message));
            }
            tokio::time::sleep(HAND_OVER_POLL).await;
        }
        Ok(v1::TransferLeaderResponse { leader: self.leader(), term: node.status().term })
    }

    /// Returns the member that was asked to lead. The event comes first, since only the leader can make it.
    async fn hand_over(&self, to: Option<u64>) -> Option<u64> {
        let to = self.cx.node.next_leader(to).await?;
        let what = format!("node {} asks node {to} to lead", self.cx.node_id);
        self.cx.record_act("LEADER_TRANSFER", what).await;
        self.cx.node.transfer_leader(Some(to)).await
    }

    fn check_target(&self, to: u64) -> Result<(), FieldError> {
        match self.cx.node.status().members.iter().find(|member| member.node_id == to) {
            None => Err(FieldError::new("to", format!("is {to}, but the cluster has no such node"))),
            Some(member) if !member.is_voter => {
                Err(FieldError::new("to", format!("is {to}, but that node does not vote and cannot lead")))
            }
            Some(member) if member.lacks_until.is_some() => {
                let problem = format!("is {to}, but that node lacks log entries and cannot lead yet");
                Err(FieldError::new("to", problem))
            }
            Some(_) => Ok(()),
        }
    }
}

/// Asks one member for its status. Reports a member that does not answer in time as unreachable.
async fn fetch_status(cx: &Context, member: &MemberStatus, deadline: Instant) -> v1::MemberStatus {
    let within = deadline.saturating_duration_since(Instant::now()).min(MEMBER_STATUS_TIMEOUT);
    let answer =
        tokio::time::timeout(within, fetch_status_at(cx, &member.member.client_address, within)).await;
    let known = encode_member(member);
    match answer.ok().flatten() {
        Some(reported) => v1::MemberStatus { member: Some(known), lag: member.lag, ..reported },
        None => v1::MemberStatus { member: Some(known), reachable: false, ..v1::MemberStatus::default() },
    }
}

async fn fetch_status_at(cx: &Context, address: &str, within: Duration) -> Option<v1::MemberStatus> {
    let channel = cx.channel_to(address, within).await.ok()?;
    let request = access::request_as_caller(v1::StatusRequest { only_this: true });
    let answer = MembersClient::new(channel).status(request).await.ok()?;
    answer.into_inner().members.into_iter().next()
}

/// Computes missing lags from the last indexes that the members reported: a follower's Raft does not know them.
fn fill_lags(members: &mut [v1::MemberStatus], status: &NodeStatus) {
    let leader_status = members.iter().find(|member| member.member.as_ref().map(|m| m.id) == status.leader);
    let Some(last) = leader_status.filter(|leader| leader.reachable).map(|leader| leader.last_index) else {
        return;
    };
    for member in members.iter_mut().filter(|member| member.reachable && member.lag.is_none()) {
        member.lag = Some(last.saturating_sub(member.last_index));
    }
}

/// Checks the id and the address of a new member.
fn new_member<'a>(field: &str, node_id: u64, peer_address: &'a str) -> Result<NewMember<'a>, FieldError> {
    if node_id == 0 {
        return Err(FieldError::new(field, "is 0; must be at least 1"));
    }
    let wrong = |problem| FieldError::new("peer_address", format!("is {peer_address:?}; {problem}"));
    let at: Address = peer_address.parse().map_err(wrong)?;
    if at.port == 0 || at.is_wildcard() {
        return Err(wrong("must be an address that the other nodes can connect to"));
    }
    Ok(NewMember { node_id, peer_address, stays_learner: false })
}

fn encode_member(status: &MemberStatus) -> v1::Member {
    encode_entry(status.node_id, &status.member, status.is_voter)
}

fn encode_entry(id: u64, member: &Member, voter: bool) -> v1::Member {
    v1::Member {
        id,
        client_address: member.client_address.clone(),
        peer_address: member.peer_address.clone(),
        http_address: member.http_address.clone(),
        disk_id: Bytes::copy_from_slice(&member.disk_id.to_bytes()),
        voter,
    }
}

fn encode_election(election: Election) -> v1::Election {
    v1::Election {
        term: election.term,
        leader: election.leader,
        age_ms: election.age.as_millis() as u64,
        cause: election.cause,
        planned: election.is_planned,
    }
}

fn encode_role(role: Role) -> v1::Role {
    match role {
        Role::Leader => v1::Role::Leader,
        Role::Follower => v1::Role::Follower,
        Role::Candidate => v1::Role::Candidate,
        Role::Learner => v1::Role::Learner,
        Role::Stopped => v1::Role::Unspecified,
    }
}
