//! The `Upgrades` service: shows which rules versions the nodes and gateways support, and finishes an upgrade by
//! raising the active version.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_ledger::ids::ActorName;
use holdfast_ledger::{Answer, Command};
use holdfast_proto::v1::upgrades_client::UpgradesClient;
use holdfast_proto::{ErrorReason, Failure, v1};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::api::{Context, access, deadline, failures, fields};
use crate::limits::MEMBER_STATUS_TIMEOUT;
use crate::raft::Member;

pub(crate) struct UpgradesService {
    pub(crate) cx: Arc<Context>,
}

#[tonic::async_trait]
impl v1::upgrades_server::Upgrades for UpgradesService {
    async fn status(
        &self,
        request: Request<v1::UpgradeStatusRequest>,
    ) -> Result<Response<v1::UpgradeStatusResponse>, Status> {
        self.cx.answer(self.read_status(request).await)
    }

    async fn finish(
        &self,
        request: Request<v1::FinishUpgradeRequest>,
    ) -> Result<Response<v1::FinishUpgradeResponse>, Status> {
        self.cx.answer(self.raise_rules_version(request).await)
    }
}

impl UpgradesService {
    async fn read_status(
        &self,
        request: Request<v1::UpgradeStatusRequest>,
    ) -> Result<v1::UpgradeStatusResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        if access::tenant().is_some() {
            return Ok(v1::UpgradeStatusResponse {
                rules_version: self.active_rules_version(),
                ..Default::default()
            });
        }
        if request.get_ref().only_this {
            return Ok(self.own_status());
        }
        Ok(self.fetch_cluster_status(at).await)
    }

    /// The active rules version. 0 for an empty book: its first log entry sets the version.
    fn active_rules_version(&self) -> u32 {
        self.cx.replica().read(|book| if book.revision() == 0 { 0 } else { book.rules_version() })
    }

    /// This member's own status.
    fn own_status(&self) -> v1::UpgradeStatusResponse {
        let supports = self.cx.node.rules_supported();
        let members = self.cx.node.status().members;
        let own = members.iter().find(|member| member.node_id == self.cx.node_id);
        let own = v1::MemberRules {
            id: self.cx.node_id,
            client_address: own.map(|own| own.member.client_address.clone()).unwrap_or_default(),
            reachable: true,
            program: env!("CARGO_PKG_VERSION").to_owned(),
            supports,
        };
        v1::UpgradeStatusResponse {
            rules_version: self.active_rules_version(),
            newest: supports,
            members: vec![own],
            gateways: self.cx.gateways.list(),
        }
    }

    /// The status of all members.
    async fn fetch_cluster_status(&self, deadline: Instant) -> v1::UpgradeStatusResponse {
        let mut status = self.own_status();
        let members = self.cx.node.status().members;
        let others = members.iter().filter(|member| member.node_id != self.cx.node_id);
        let answers =
            join_all(others.map(|other| fetch_status(&self.cx, other.node_id, &other.member, deadline)))
                .await;
        // This member may not have applied the end of an upgrade yet. The version only grows.
        status.rules_version =
            answers.iter().map(|answer| answer.rules_version).fold(status.rules_version, u32::max);
        // A gateway that switched members may be known to both. It counts as connected if it follows events at either member.
        let mut gateways = BTreeMap::new();
        let gateways_of_others = answers.iter().flat_map(|answer| answer.gateways.iter().cloned());
        for gateway in status.gateways.drain(..).chain(gateways_of_others) {
            let key = (gateway.name.clone(), gateway.address.clone(), gateway.supports);
            let known: &mut v1::GatewayRules = gateways.entry(key).or_insert_with(|| gateway.clone());
            if gateway.connected {
                *known = gateway;
            }
        }
        status.gateways = gateways.into_values().collect();
        status.members.extend(answers.into_iter().flat_map(|answer| answer.members));
        status.members.sort_by_key(|member| member.id);
        status.newest = status.members.iter().map(|member| member.supports).max().unwrap_or(0);
        status
    }

    async fn raise_rules_version(
        &self,
        request: Request<v1::FinishUpgradeRequest>,
    ) -> Result<v1::FinishUpgradeResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let actor: ActorName = fields::parse_name("actor", &request.get_ref().actor)?;
        // After this barrier the leader has applied all acknowledged commands and knows which members answer.
        self.cx.wait_for_read_point(false, at).await?;
        let status = self.fetch_cluster_status(at).await;
        let active = self.active_rules_version();
        let newest = status.newest;
        if newest <= active {
            let revision = self.cx.replica().revision();
            return Ok(v1::FinishUpgradeResponse { rules_version: active, raised: false, revision });
        }
        self.check_all_support_newest(&status, active, request.get_ref().force)?;
        let raise = Command::RaiseRules { rules_version: newest, actor: Some(actor) };
        match self.cx.propose_one(raise, at).await? {
            (Answer::Rules { rules_version }, revision) => {
                let what = format!("rules version {rules_version} is active");
                self.cx.log_act("RULES_RAISED", Some(&request.get_ref().actor), &what);
                Ok(v1::FinishUpgradeResponse { rules_version, raised: true, revision })
            }
            _ => Err(failures::lost_answer()),
        }
    }

    /// Fails if a member or a gateway does not support the newest rules version. `force` skips the gateways.
    fn check_all_support_newest(
        &self,
        status: &v1::UpgradeStatusResponse,
        active: u32,
        force: bool,
    ) -> Result<(), Failure> {
        let newest = status.newest;
        let mut outdated = describe_outdated_members(status, &self.cx.node.rules_of_members());
        if !force {
            outdated.extend(describe_outdated_gateways(status));
        }
        if !outdated.is_empty() {
            let message = format!(
                "cannot activate rules version {newest} yet: {}. Version {active} stays active",
                outdated.join("; ")
            );
            let failure = Failure::new(ErrorReason::Unsupported, message);
            return Err(failure.with_metadata("needs", newest).with_metadata("rules_version", active));
        }
        Ok(())
    }
}

/// A sentence for each member that does not support the newest rules version.
fn describe_outdated_members(
    status: &v1::UpgradeStatusResponse,
    seen_by_raft: &[crate::raft::MemberRules],
) -> Vec<String> {
    let mut outdated = Vec::new();
    for member in &status.members {
        let seen_by_raft = seen_by_raft
            .iter()
            .find(|seen_by_raft| seen_by_raft.node_id == member.id)
            .and_then(|seen_by_raft| seen_by_raft.supports);
        let who = format!("node {} at {}", member.id, member.client_address);
        match seen_by_raft.map(|seen_by_raft| seen_by_raft.min(member.supports)) {
            None | Some(0) => {
                outdated.push(format!("{who} does not answer, so its rules version is unknown: start it"))
            }
            Some(supports) if supports < status.newest => {
                outdated.push(format!("{who} supports version {supports}: start it with the newer program"));
            }
            Some(_) => {}
        }
    }
    outdated
}

/// A sentence for each gateway that does not support the newest rules version.
fn describe_outdated_gateways(status: &v1::UpgradeStatusResponse) -> impl Iterator<Item = String> + '_ {
    status.gateways.iter().filter(|gateway| gateway.supports < status.newest).map(|gateway| {
        let v1::GatewayRules { name, address, supports, .. } = gateway;
        match name.as_str() {
            name if !gateway.connected => format!(
                "the gateway {name} at {address} supports version {supports} and has left less than a minute ago: wait \
                 if it has the newer program now, or use --force"
            ),
            name => format!(
                "the gateway {name} at {address} supports version {supports}: start it with the newer program, or use \
                 --force"
            ),
        }
    })
}

/// Asks one member for its own status.
async fn fetch_status(
    cx: &Context,
    id: u64,
    member: &Member,
    deadline: Instant,
) -> v1::UpgradeStatusResponse {
    let within = deadline.saturating_duration_since(Instant::now()).min(MEMBER_STATUS_TIMEOUT);
    let answer = tokio::time::timeout(within, fetch_status_at(cx, &member.client_address, within)).await;
    let no_answer =
        v1::MemberRules { id, client_address: member.client_address.clone(), ..Default::default() };
    match answer {
        Ok(Ok(reported)) => reported,
        Ok(Err(_)) | Err(_) => v1::UpgradeStatusResponse { members: vec![no_answer], ..Default::default() },
    }
}

async fn fetch_status_at(
    cx: &Context,
    address: &str,
    within: Duration,
) -> Result<v1::UpgradeStatusResponse, Status> {
    let channel = cx.channel_to(address, within).await;
    let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
    let request = access::request_as_caller(v1::UpgradeStatusRequest { only_this: true });
    Ok(UpgradesClient::new(channel).status(request).await?.into_inner())
}
