//! Handlers of the admin API that show the cluster: its members, its gateways, its emergency shards, and the result of
//! an audit.

use futures_util::future::join_all;
use holdfast_client::{Client, v1};
use holdfast_proto::documents;
use holdfast_proto::json::words::role;
use holdfast_proto::json::{Audit, Bare, Gateway, Instant, Shard, exposed_gateway, exposed_member};

use super::call::{Call, page};
use super::problem::Answer;
use crate::limits::ADMIN_MEMBER_DEADLINE;

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
// A `let` before the braces is a local variable of the constructor.
documents! {
    pub(super) struct Cluster::of(status: v1::StatusResponse, upgrade: Option<&v1::UpgradeStatusResponse>, members: Vec<Member>, notes: Vec<String>)
        let leader = status.members.iter().find(|member| member.leading_ms.is_some());
        let election = leader.and_then(|leader| leader.elections.last().filter(|last| last.term == leader.term));
    {
        /// Since when the leader leads
        leader_since: Option<Instant> = leader.and_then(|leader| count_back(status.ledger_ms, leader.leading_ms)),
        /// Why the leader has changed, if that was unplanned and at most 10 minutes ago
        failover?: Option<String> = election.filter(|election| !election.planned).map(|election| election.cause.clone()),
        cluster_id: String = status.cluster_id,
        leader: Option<Bare> = status.leader.map(|leader| Bare(leader.node_id)),
        now: Instant = Instant(status.ledger_ms),
        rules_version: Option<u64> = upgrade.map(|upgrade| upgrade.rules_version.into()),
        /// The newest version that all members and gateways support
        rules_version_newest: Option<u64> = upgrade.and_then(|upgrade| {
            let of_gateways = upgrade.gateways.iter().map(|gateway| gateway.supports);
            upgrade.members.iter().map(|member| member.supports).chain(of_gateways).min().map(Into::into)
        }),
        members: Vec<Member> = members,
        notes: Vec<String> = notes,
    }

    pub(super) struct Member::of(member: v1::Member, status: &v1::MemberStatus, audit: Option<v1::LastAudit>, now_ms: u64)
        let known = Some(status).filter(|status| status.reachable);
    {
        id: Bare = Bare(member.id),
        client: String = member.client_address,
        voter: bool = member.voter,
        reachable: bool = status.reachable,
        role: Option<String> = known.map(|status| role(status.role)),
        version: Option<String> = known.map(|status| status.version.clone()),
        /// Since when its process runs
        started_at: Option<Instant> = count_back(now_ms, status.running_ms),
        lag: Option<u64> = status.lag,
        revision: Option<u64> = known.map(|status| status.revision),
        clock_off_ms: Option<i64> = status.clock_off_ms,
        access: Option<&'static str> = known.map(|status| if status.access_closed { "closed" } else { "open" }),
        last_audit: Option<LastAudit> = audit.map(LastAudit::of),
    }

    pub(super) struct LastAudit::of(audit: v1::LastAudit) {
        at: Instant = Instant(audit.at_ms),
        ok: bool = audit.ok,
        revision: u64 = audit.revision,
        violations: u64 = audit.violations,
    }
}

page!(Gateways { gateways: Gateway });
page!(Shards { shards: Shard });

fn count_back(now_ms: u64, age_ms: Option<u64>) -> Option<Instant> {
    now_ms.checked_sub(age_ms?).map(Instant)
}

/// A client that asks only this member, also if the cluster has no leader.
fn make_member_client(call: &Call, member: &v1::Member) -> Client {
    call.client.at(&member.client_address).with_stale_reads().with_one_attempt()
}

pub(super) async fn get(call: &Call) -> Answer<Cluster> {
    let status = call.client.status(false).await?;
    let members = join_all(status.members.iter().map(|one| member(call, one, status.ledger_ms))).await;
    let upgrade = call.client.with_deadline(ADMIN_MEMBER_DEADLINE).upgrade_status().await.ok();
    let mut notes: Vec<String> = status.members.iter().flat_map(notes).collect();
    notes.extend(
        status.leader.is_none().then(|| "No node leads at the moment, so nothing can be changed.".to_owned()),
    );
    notes.extend(status.members.iter().filter_map(|status| exposed_member(status.member.as_ref()?, status)));
    notes.extend(upgrade.iter().flat_map(|status| &status.gateways).filter_map(exposed_gateway));
    Ok(Cluster::of(status, upgrade.as_ref(), members, notes))
}

async fn member(call: &Call, status: &v1::MemberStatus, now_ms: u64) -> Member {
    let member = status.member.clone().unwrap_or_default();
    let audit = if status.reachable {
        make_member_client(call, &member)
            .with_deadline(ADMIN_MEMBER_DEADLINE)
            .last_audit()
            .await
            .ok()
            .flatten()
    } else {
        None
    };
    Member::of(member, status, audit, now_ms)
}

/// What an operator has to do about a member.
fn notes(status: &v1::MemberStatus) -> Vec<String> {
    let own = [
        (!status.reachable).then_some("it does not answer"),
        Some(status.lacks_why.as_str()).filter(|why| !why.is_empty()),
        status
            .clocks_unconfirmed_ms
            .map(|_| "the clocks are far ahead of the ledger's time; `holdfast status` says what to do"),
    ];
    let id = status.member.as_ref().map_or(0, |member| member.id);
    own.into_iter()
        .flatten()
        .chain(status.notes.iter().chain(&status.slow_links).map(String::as_str))
        .map(|note| format!("Node {id}: {note}."))
        .collect()
}

pub(super) async fn audit(call: &Call) -> Answer<Audit> {
    let members = call.client.members().await?.members;
    Ok(Audit::of(&call.client.audit_members(members, |what, error| format!("{what}: {error}")).await))
}

pub(super) async fn gateways(call: &Call) -> Answer<Gateways> {
    let (client, after) = call.paging()?;
    let page = client.shard_keys_page(&after).await?;
    Ok(Gateways::of(page.gateways.iter().map(Gateway::of), &page.next))
}

pub(super) async fn shards(call: &Call) -> Answer<Shards> {
    let v1::Page { after, entries_max } = call.page()?;
    let [tenant, gateway] = ["tenant", "gateway"].map(|name| call.get(name).map(str::to_owned));
    let after = Some(after).filter(|after| !after.is_empty());
    let page = call
        .client
        .shards(v1::ListShardsRequest { tenant, gateway, after, entries_max, ..Default::default() })
        .await?;
    let next = page.shards.last().filter(|_| page.more).map_or("", |last| &last.id);
    Ok(Shards::of(page.shards.iter().map(Shard::of), next))
}
