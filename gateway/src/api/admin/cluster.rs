//! The members, gateways and emergency shards of the cluster, and its audit.

use futures_util::future::join_all;
use holdfast_client::{Client, v1};
use holdfast_proto::json::words::role;
use holdfast_proto::json::{
    Audited, audit_document, exposed_gateway, exposed_member, gateway_document, instant, shard_document,
};
use serde_json::{Value, json};

use super::call::{Call, listed, ok};
use super::problem::Answer;
use crate::limits::ADMIN_MEMBER_DEADLINE;

/// A client that asks only this member, also if the cluster has no leader.
fn only(call: &Call, member: &v1::Member) -> Client {
    call.client.at(&member.client_address).with_stale_reads().with_one_attempt()
}

pub(super) async fn get(call: &Call) -> Answer {
    let status = call.client.status(false).await?;
    let members = join_all(status.members.iter().map(|status| member_document(call, status))).await;
    let upgrade = call.client.with_deadline(ADMIN_MEMBER_DEADLINE).upgrade_status().await.ok();
    let rules_version = upgrade.as_ref().map(|status| status.rules_version);
    let mut notes: Vec<String> = status.members.iter().flat_map(notes).collect();
    notes.extend(
        status
            .leader
            .is_none()
            .then(|| "No member leads at the moment, so nothing can be changed.".to_owned()),
    );
    notes.extend(status.members.iter().filter_map(|status| exposed_member(status.member.as_ref()?, status)));
    notes.extend(upgrade.iter().flat_map(|status| &status.gateways).filter_map(exposed_gateway));
    ok(json!({
        "cluster_id": status.cluster_id,
        "leader": status.leader.map(|leader| leader.node_id),
        "now": instant(status.ledger_ms),
        "rules_version": rules_version,
        "members": members,
        "notes": notes,
    }))
}

async fn member_document(call: &Call, status: &v1::MemberStatus) -> Value {
    let member = status.member.clone().unwrap_or_default();
    let known = Some(status).filter(|status| status.reachable);
    let audit = match known {
        Some(_) => only(call, &member).with_deadline(ADMIN_MEMBER_DEADLINE).last_audit().await.ok().flatten(),
        None => None,
    };
    json!({
        "id": member.id,
        "client": member.client_address,
        "voter": member.voter,
        "reachable": status.reachable,
        "role": known.map(|status| role(status.role)),
        "version": known.map(|status| &status.version),
        "lag": status.lag,
        "revision": known.map(|status| status.revision),
        "clock_off_ms": status.clock_off_ms,
        "access": known.map(|status| if status.access_closed { "closed" } else { "open" }),
        "last_audit": audit.map(|audit| {
            json!({"at": instant(audit.at_ms), "ok": audit.ok, "revision": audit.revision, "violations": audit.violations})
        }),
    })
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
        .chain(status.notes.iter().map(String::as_str))
        .map(|note| format!("Node {id}: {note}."))
        .collect()
}

pub(super) async fn audit(call: &Call) -> Answer {
    let asked = call.client.members().await?.members.into_iter().map(|member| async move {
        let answer = only(call, &member)
            .audit()
            .await
            .map_err(|error| format!("audit of node {}: {error}", member.id));
        Audited { node_id: member.id, client: member.client_address, answer }
    });
    ok(audit_document(&join_all(asked).await))
}

pub(super) async fn gateways(call: &Call) -> Answer {
    let (client, after) = call.paging()?;
    let page = client.shard_keys_page(&after).await?;
    listed("gateways", page.gateways.iter().map(gateway_document), &page.next)
}

pub(super) async fn shards(call: &Call) -> Answer {
    let v1::Page { after, entries_max } = call.page()?;
    let [tenant, gateway] = ["tenant", "gateway"].map(|name| call.get(name).map(str::to_owned));
    let after = Some(after).filter(|after| !after.is_empty());
    let page = call
        .client
        .shards(v1::ListShardsRequest { tenant, gateway, after, entries_max, ..Default::default() })
        .await?;
    let next = page.shards.last().filter(|_| page.more).map_or("", |last| &last.id);
    listed("shards", page.shards.iter().map(shard_document), next)
}
