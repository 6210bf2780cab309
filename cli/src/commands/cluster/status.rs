//! `holdfast status`: asks every member for its own status.
//!
//! The `RollCall` holds the replies. A member is *present* if it answered. The table is followed by notes on the
//! leader, the links, the clocks and open access.

use holdfast_proto::v1;
use serde_json::{Map, Value, json};

use super::programs::Programs;
use crate::failure::{Failure, Outcome};
use crate::output::{Rows, document, group_digits};
use crate::roll_call::{MemberReply, RollCall, StatusAnswer};
use crate::settings::Settings;
use crate::show::{format_rough_duration, role};

/// A member's clock is reported if it differs from the others by this much, ms. This is the default of `raft.clock_bound_ms`.
const CLOCK_OFF_MS: u64 = 500;

/// The ledger's time is reported if it differs from the members' clocks by this much, ms.
const LEDGER_AHEAD_MS: u64 = 10_000;

/// Options of `status`.
#[derive(Debug, clap::Args)]
pub struct Args {}

/// Asks every member and shows one row for each.
pub async fn run(settings: &Settings, _: Args) -> Outcome {
    let call = RollCall::take(settings).await?;
    let last = call.present().map(|(_, present)| present.status.last_index).max();
    let notes = notes(&call);
    let mut warnings = Vec::from_iter(call.describe_other_clusters());
    warnings.extend(Programs::ask(settings, &call).await?.list_access_warnings(&call));
    let document = json!({
        "cluster_id": call.cluster_id,
        "leader": call.leader(),
        "quorum": call.attendance().has_quorum(),
        "members": call.members.iter().map(|reply| member_document(reply, last)).collect::<Vec<_>>(),
        "notes": notes,
        "open": list_open_access_notes(&call),
        "warnings": warnings,
    });
    let warned = || warnings.iter().map(|warning| format!("WARNING: {warning}\n")).collect::<String>();
    settings.output.show(&document, || text(&call, last, &notes) + &warned())
}

/// Log entries that a member has not applied yet, compared to the longest log among the answers.
pub(super) fn lag(present: &StatusAnswer, highest_index: Option<u64>) -> u64 {
    highest_index.unwrap_or(present.status.last_index).saturating_sub(present.status.applied_index)
}

fn member_document(reply: &MemberReply, last: Option<u64>) -> Map<String, Value> {
    let of_present = |present: &StatusAnswer| {
        let v1::MemberStatus { term, last_index, committed_index, applied_index, snapshot_index, .. } =
            present.status;
        let v1::MemberStatus { revision, generation, clock_ms, clock_off_ms, lacks_until, .. } =
            present.status;
        document! {
            term, last_index, committed_index, applied_index, snapshot_index,
            revision, generation, clock_ms, clock_off_ms, lacks_until?,
            role: role(present.status.role),
            running_ms: present.status.running_ms,
            leading_ms?: present.status.leading_ms,
            version: present.status.version,
            digest: hex::encode(&present.status.digest),
            access: if present.status.access_closed { "closed" } else { "open" },
            lag: lag(present, last),
            other_address?: present.other_address,
            links: present.status.links.iter().map(link_document).collect::<Vec<_>>(),
            elections: present.status.elections.iter().map(election_document).collect::<Vec<_>>(),
        }
    };
    document! {
        ..reply.answer.as_ref().ok().map(of_present),
        ..json!({"id": reply.member.id}),
        client: reply.member.client_address,
        peer: reply.member.peer_address,
        http: reply.member.http_address,
        voter: reply.member.voter,
        reachable: reply.answer.is_ok(),
        problem?: reply.answer.as_ref().err().map(|failure| &failure.problem),
    }
}

fn link_document(link: &v1::MemberLink) -> Value {
    json!({"node_id": link.node_id, "round_trip_ms": link.round_trip_ms})
}

fn election_document(election: &v1::Election) -> Value {
    let v1::Election { term, leader, age_ms, cause, planned } = election;
    json!({"term": term, "leader": leader, "age_ms": age_ms, "cause": cause, "planned": planned})
}

fn text(call: &RollCall, highest_index: Option<u64>, notes: &[String]) -> String {
    let titles = [
        "id",
        "client",
        "role",
        "term",
        "last",
        "applied",
        "lag",
        "revision",
        "generation",
        "clock",
        "runs for",
        "leads for",
    ];
    let mut rows = Rows::new(titles);
    for reply in &call.members {
        let id = reply.member.id.to_string();
        let client = reply.member.client_address.clone();
        match &reply.answer {
            Ok(present) => rows.add([
                id,
                client,
                role(present.status.role),
                present.status.term.to_string(),
                group_digits(present.status.last_index),
                group_digits(present.status.applied_index),
                group_digits(lag(present, highest_index)),
                group_digits(present.status.revision),
                present.status.generation.to_string(),
                present.status.clock_off_ms.map(format_clock_offset).unwrap_or_default(),
                present.status.running_ms.map(format_rough_duration).unwrap_or_default(),
                present.status.leading_ms.map(format_rough_duration).unwrap_or_default(),
            ]),
            Err(_) => rows.add([id, client, if reply.refuses() { "refuses" } else { "no answer" }.into()]),
        }
    }
    let lines: String =
        notes.iter().chain(&list_open_access_notes(call)).map(|line| format!("\n{line}")).collect();
    rows.text() + &lines + if lines.is_empty() { "" } else { "\n" }
}

/// A difference between clocks, for example `+12 ms` or `-8 h`.
fn format_clock_offset(off_ms: i64) -> String {
    let sign = if off_ms < 0 { '-' } else { '+' };
    format!("{sign}{}", format_rough_duration(off_ms.unsigned_abs()))
}

/// What an operator has to know beside the table, one sentence or two each.
fn notes(call: &RollCall) -> Vec<String> {
    let problem =
        |reply: &MemberReply| reply.answer.as_ref().err().map(|failure: &Failure| failure.problem.clone());
    let mut notes: Vec<String> = call.members.iter().filter_map(problem).collect();
    notes.extend(leader_note(call));
    notes.extend(list_address_notes(call));
    notes.extend(list_slow_link_notes(call));
    for (member, present) in call.present() {
        if !present.status.lacks_why.is_empty() {
            notes.push(format!("Node {}: {}.", member.id, present.status.lacks_why));
        }
    }
    notes.extend(clock_notes(call));
    notes.extend(group_member_messages(call, |status| &status.notes));
    notes
}

/// Notes on members that answer only at another address than the cluster has for them.
pub(super) fn list_address_notes(call: &RollCall) -> Vec<String> {
    let mut notes = Vec::new();
    for (member, present) in call.present() {
        if let Some(address) = &present.other_address {
            notes.push(format!(
                "Node {} answers at {address}, but not at {}, its address in the cluster. If all nodes have new addresses, list \
                 them in `members` on each node (docs/operate/runbook.md#give-all-nodes-new-addresses).",
                member.id, member.client_address
            ));
        }
    }
    notes
}

/// Notes on links between nodes that are slower than Raft's timers allow. Only the notes about the slowest link are kept,
/// since the timers that the other notes advise would be too short.
pub(super) fn list_slow_link_notes(call: &RollCall) -> Vec<String> {
    let slow =
        call.present().map(|(_, present)| &present.status).filter(|status| !status.slow_links.is_empty());
    let slowest = slow.max_by_key(|status| status.links.iter().map(|link| link.round_trip_ms).max());
    let Some(slowest) = slowest else { return Vec::new() };
    let said = collect_member_messages(call, |status| &status.slow_links);
    said.into_iter()
        .filter(|(sentence, _)| slowest.slow_links.contains(sentence))
        .map(format_member_message)
        .collect()
}

/// Notes on what is accessible to anybody who can reach the members' ports.
pub(super) fn list_open_access_notes(call: &RollCall) -> Vec<String> {
    group_member_messages(call, |status| &status.open)
}

/// The messages that members report about themselves. Each message appears once, with all members that report it.
pub(super) fn group_member_messages(
    call: &RollCall,
    messages_of: fn(&v1::MemberStatus) -> &Vec<String>,
) -> Vec<String> {
    collect_member_messages(call, messages_of).into_iter().map(format_member_message).collect()
}

/// Each message, with the ids of the members that report it.
fn collect_member_messages(
    call: &RollCall,
    messages_of: fn(&v1::MemberStatus) -> &Vec<String>,
) -> Vec<(&String, Vec<String>)> {
    let mut said: Vec<(&String, Vec<String>)> = Vec::new();
    for (member, present) in call.present() {
        for sentence in messages_of(&present.status) {
            match said.iter_mut().find(|(known, _)| *known == sentence) {
                Some((_, nodes)) => nodes.push(member.id.to_string()),
                None => said.push((sentence, vec![member.id.to_string()])),
            }
        }
    }
    said
}

fn format_member_message((sentence, nodes): (&String, Vec<String>)) -> String {
    let word = if nodes.len() == 1 { "Node" } else { "Nodes" };
    format!("{word} {}: {sentence}.", nodes.join(", "))
}

/// Explains why no leader can be used. `None`: there is a leader, and a quorum answers.
pub(super) fn leader_note(call: &RollCall) -> Option<String> {
    let attendance = call.attendance();
    match (call.leader(), attendance.has_quorum()) {
        (Some(_), true) => None,
        (Some(leader), false) => Some(format!(
            "A node has heard from the leader, node {leader}, within the last seconds. Either the leader has just ended, or this \
             machine cannot reach it."
        )),
        (None, true) if !list_slow_link_notes(call).is_empty() => Some(
            "No node leads. Elections may keep failing while the links between the nodes are too slow."
                .to_owned(),
        ),
        (None, true) if !list_address_notes(call).is_empty() => {
            Some("No node leads. The nodes may not know each other's addresses.".to_owned())
        }
        (None, true) => Some(
            "No node leads at the moment. The nodes elect one within seconds; if not, look into their logs."
                .to_owned(),
        ),
        (None, false) => Some(format!(
            "There is {attendance}. Nothing can be changed until more than half of the nodes run."
        )),
    }
}

/// Reports only the first kind of problem that applies: a jump of the clocks that no operator has confirmed, nodes
/// whose clock differs from the others, or a ledger time that is ahead of the leader's clock.
pub(super) fn clock_notes(call: &RollCall) -> Vec<String> {
    let unconfirmed = call.present().find_map(|(_, present)| present.status.clocks_unconfirmed_ms);
    if let Some(ahead_ms) = unconfirmed {
        let ahead = format_rough_duration(ahead_ms);
        return vec![format!(
            "The nodes' clocks are {ahead} ahead of the ledger's time, which does not follow such a step at once. If the clocks are \
             right, run `holdfast clock accept`. If not, correct their time source."
        )];
    }
    let mut notes = Vec::new();
    let off_ms_max = CLOCK_OFF_MS.saturating_add(find_slow_round_trip_ms(call));
    for (member, present) in call.present() {
        let off_ms = present.status.clock_off_ms.unwrap_or_default();
        if off_ms.unsigned_abs() > off_ms_max {
            let side = if off_ms > 0 { "ahead of" } else { "behind" };
            let off = format_rough_duration(off_ms.unsigned_abs());
            notes
                .push(format!("The clock of node {} is {off} {side} the others. Set this clock.", member.id));
        }
    }
    let leads = |member: u64, present: &StatusAnswer| present.leader == Some(member);
    let leader = call.present().find(|(member, present)| leads(member.id, present));
    let ahead_ms = leader.map_or(0, |(_, present)| present.ledger_ms.saturating_sub(present.status.clock_ms));
    if ahead_ms > LEDGER_AHEAD_MS && notes.is_empty() {
        notes.push(format!(
            "The ledger's time is {} ahead of the nodes' clocks. It never goes back, and runs 10 % slower until they agree.",
            format_rough_duration(ahead_ms)
        ));
    }
    notes
}

/// The longest round trip among the links that are too slow, or 0. A clock that was read over such a link may seem off by this much.
fn find_slow_round_trip_ms(call: &RollCall) -> u64 {
    let slow = call.present().filter(|(_, present)| !present.status.slow_links.is_empty());
    slow.flat_map(|(_, present)| &present.status.links).map(|link| link.round_trip_ms).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use holdfast_client::ErrorReason;

    use super::*;

    fn gone(id: u64) -> MemberReply {
        let member = v1::Member { id, client_address: format!("n{id}:1"), voter: true, ..Default::default() };
        MemberReply { member, answer: Err(Failure::failed("gone")) }
    }

    fn present(id: u64, leader: Option<u64>, status: v1::MemberStatus) -> MemberReply {
        MemberReply {
            answer: Ok(StatusAnswer { status, leader, ledger_ms: 0, other_address: None }),
            ..gone(id)
        }
    }

    fn said(members: Vec<MemberReply>) -> String {
        let call = RollCall { cluster_id: "test".into(), members, strangers: Vec::new() };
        text(&call, None, &notes(&call))
    }

    #[test]
    fn a_cluster_without_a_quorum_is_named_with_the_silent_members() {
        let healthy = || v1::MemberStatus { access_closed: true, ..Default::default() };
        let all = said(vec![present(1, Some(1), healthy()), present(2, Some(1), healthy()), gone(3)]);
        assert!(all.ends_with("gone\n"), "{all}");
        let alone = said(vec![present(1, None, healthy()), gone(2), gone(3)]);
        assert!(
            alone.contains("no quorum: 1 of 3 nodes answers; no answer from node 2 at n2:1, node 3 at n3:1"),
            "{alone}"
        );
        let electing = said(vec![present(1, None, healthy()), present(2, None, healthy()), gone(3)]);
        assert!(electing.contains("No node leads at the moment"), "{electing}");
    }

    /// While a cluster changes to closed access, some members accept a caller without a credential, and others do not.
    #[test]
    fn a_member_that_refuses_the_caller_is_not_down() {
        let refusal = |id| {
            let reason = Some(ErrorReason::Unauthenticated);
            MemberReply { answer: Err(Failure { reason, ..Failure::failed("who are you?") }), ..gone(id) }
        };
        let status = v1::MemberStatus { access_closed: true, ..Default::default() };
        let said = said(vec![present(1, Some(1), status), refusal(2), refusal(3)]);
        assert!(said.contains("refuses") && said.contains("who are you?"), "{said}");
        assert!(!said.contains("no answer") && !said.contains("has just ended"), "{said}");
    }

    #[test]
    fn a_wrong_clock_is_named_and_the_right_ones_are_not() {
        let clock = |off_ms| v1::MemberStatus { clock_off_ms: Some(off_ms), ..Default::default() };
        let one = said(vec![present(1, Some(1), clock(3)), present(2, Some(1), clock(28_800_000)), gone(3)]);
        assert!(one.contains("+3 ms") && one.contains("+8 h"), "{one}");
        assert!(
            one.contains("The clock of node 2 is 8 h ahead of the others")
                && !one.contains("clock of node 1"),
            "{one}"
        );
        let step = v1::MemberStatus { clocks_unconfirmed_ms: Some(28_800_000), ..clock(28_800_000) };
        let all = said(vec![present(1, Some(1), step.clone()), present(2, Some(1), step)]);
        assert!(all.contains("`holdfast clock accept`") && !all.contains("Set this clock"), "{all}");
    }

    #[test]
    fn a_slow_link_is_named_and_is_no_wrong_clock() {
        let slow = |off_ms| v1::MemberStatus {
            clock_off_ms: Some(off_ms),
            links: vec![v1::MemberLink { node_id: 3, round_trip_ms: 1_400 }],
            slow_links: vec!["the round trip is long".into()],
            ..Default::default()
        };
        let all = said(vec![present(1, None, slow(700)), present(2, None, slow(60_000))]);
        assert!(
            all.contains("Nodes 1, 2: the round trip is long.") && !all.contains("within seconds"),
            "{all}"
        );
        assert!(all.contains("clock of node 2") && !all.contains("clock of node 1"), "{all}");
    }

    #[test]
    fn only_the_timers_for_the_slowest_link_are_advised() {
        let slow = |round_trip_ms| v1::MemberStatus {
            links: vec![v1::MemberLink { node_id: 3, round_trip_ms }],
            slow_links: vec![format!("allow {round_trip_ms} ms")],
            ..Default::default()
        };
        let all = said(vec![present(1, None, slow(900)), present(2, None, slow(400))]);
        assert!(all.contains("allow 900 ms") && !all.contains("allow 400 ms"), "{all}");
    }

    #[test]
    fn what_is_open_is_said_once_with_its_members() {
        let open = v1::MemberStatus { open: vec!["The ports have no TLS".into()], ..Default::default() };
        let ends = v1::MemberStatus { notes: vec!["The certificate ends".into()], ..Default::default() };
        let all = said(vec![
            present(1, Some(1), open.clone()),
            present(2, Some(1), open),
            present(3, Some(1), ends),
        ]);
        assert!(
            all.ends_with("\nNode 3: The certificate ends.\nNodes 1, 2: The ports have no TLS.\n"),
            "{all}"
        );
    }

    #[test]
    fn a_member_that_lacks_entries_says_so() {
        let status = v1::MemberStatus { lacks_why: "it lacks entries".into(), ..Default::default() };
        assert!(said(vec![present(1, Some(1), status)]).contains("Node 1: it lacks entries."));
    }
}
