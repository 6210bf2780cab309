//! Asks all members at the same time, each for its own status. A refused connection is not retried, so a member that is down
//! causes no delay.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use holdfast_client::limits::CONNECT_TIMEOUT;
use holdfast_client::{CallError, Client, ErrorReason};
use holdfast_node::raft::Attendance;
use holdfast_proto::v1;
use tokio::task::JoinSet;

use crate::calls;
use crate::failure::{Diagnosis, Failure, Kind, Outcome};
use crate::settings::Settings;

const NO_CLUSTER: &str = "the node that answered belongs to no cluster yet";

/// A member's answer about itself.
pub struct StatusAnswer {
    pub status: v1::MemberStatus,
    /// The leader that it has heard from recently, perhaps itself.
    pub leader: Option<u64>,
    /// The ledger's time, ms. 0: a member of an earlier release.
    pub ledger_ms: u64,
    /// The endpoint at which it answered, if it gave no answer at its address in the list of members.
    pub other_address: Option<String>,
}

/// One member, and what it answered.
pub struct MemberReply {
    pub member: v1::Member,
    pub answer: Outcome<StatusAnswer>,
}

impl MemberReply {
    /// Whether the member refuses the caller. Such a member is running, but does not report its status.
    pub fn refuses(&self) -> bool {
        self.answer.as_ref().is_err_and(is_refusal)
    }

    fn is_silent(&self) -> bool {
        self.answer.is_err() && !self.refuses()
    }
}

/// Whether a member has refused the caller, or the caller has refused the member's certificate.
fn is_refusal(failure: &Failure) -> bool {
    matches!(
        failure.reason,
        Some(ErrorReason::Unauthenticated | ErrorReason::Denied | ErrorReason::WrongIdentity)
    )
}

/// The answers of all members.
pub struct RollCall {
    pub cluster_id: String,
    pub members: Vec<MemberReply>,
    /// The addresses at which a node of another cluster has answered, each with the id of that cluster.
    pub strangers: Vec<(String, String)>,
}

impl RollCall {
    /// Asks all members of the cluster. Fails if all of them refuse the caller.
    pub async fn take(settings: &Settings) -> Outcome<RollCall> {
        RollCall::take_until(settings, Instant::now() + settings.deadline).await
    }

    /// While no endpoint answers, those that are silent are asked again until `until`.
    async fn take_until(settings: &Settings, until: Instant) -> Outcome<RollCall> {
        let client = calls::client(settings)?;
        let list = members(&client, settings.deadline, until).await?;
        let deadline = settings.deadline;
        let mut addresses = BTreeSet::from_iter(client.known_members());
        addresses.extend(list.members.iter().map(|member| member.client_address.clone()));
        let questions = addresses.into_iter().map(|address| {
            let pinned = calls::pin_to_member(&client, &address, deadline);
            async move { (address, pinned.status(true).await) }
        });
        let answers = BTreeMap::from_iter(calls::run_concurrently(questions).await?);
        let mut members = Vec::new();
        for member in list.members {
            let answer = read_own_answer(&answers[&member.client_address], &list.cluster_id, &member);
            members.push(MemberReply { member, answer });
        }
        let mut strangers = Vec::new();
        for (address, answer) in answers {
            match answer {
                Ok(answer) if answer.cluster_id != list.cluster_id => {
                    strangers.push((address, answer.cluster_id))
                }
                Ok(answer) => note_other_address(&mut members, address, answer),
                Err(_) => {}
            }
        }
        let refusal = members.iter().find_map(|reply| reply.answer.as_ref().err());
        if let Some(refusal) = refusal
            && members.iter().all(MemberReply::refuses)
        {
            return Err(refusal.clone());
        }
        Ok(RollCall { cluster_id: list.cluster_id, members, strangers })
    }

    /// A warning if an endpoint, or the address of a member, belongs to another cluster.
    pub fn describe_other_clusters(&self) -> Option<String> {
        let parts =
            self.strangers.iter().map(|(address, cluster)| format!("{address} belongs to {cluster:?}"));
        let parts = parts.reduce(|all, next| format!("{all}, {next}"))?;
        Some(format!(
            "The endpoints belong to different clusters: this is {:?}, but {parts}. Each has its own balances. Stop the wrong \
             nodes, or correct the endpoints.",
            self.cluster_id
        ))
    }

    /// The answers of the members that gave one.
    pub fn present(&self) -> impl Iterator<Item = (&v1::Member, &StatusAnswer)> {
        self.members.iter().filter_map(|reply| Some((&reply.member, reply.answer.as_ref().ok()?)))
    }

    /// The leader, if a member has heard from it recently.
    pub fn leader(&self) -> Option<u64> {
        self.present().find_map(|(_, present)| present.leader)
    }

    /// The voters, and which of them did not answer.
    pub fn attendance(&self) -> Attendance {
        let voters = || self.members.iter().filter(|reply| reply.member.voter);
        let silent = voters().filter(|reply| reply.is_silent());
        let silent = silent.map(|reply| (reply.member.id, reply.member.client_address.clone()));
        Attendance { voters: voters().count(), silent: silent.collect() }
    }
}

/// The list of members from the first endpoint that belongs to a cluster.
async fn members(client: &Client, deadline: Duration, until: Instant) -> Outcome<v1::ListMembersResponse> {
    let mut requests = JoinSet::new();
    for address in client.known_members() {
        let pinned = calls::pin_to_member(client, &address, deadline);
        requests.spawn(async move { (address, ask_for_members(&pinned, until).await) });
    }
    let mut has_node_without_cluster = false;
    let mut silent = Vec::new();
    let mut last_failure = Failure::failed("nodes: no endpoint was asked");
    while let Some(answer) = requests.join_next().await {
        let (address, answer) =
            answer.map_err(|e| Failure::failed(format!("a call on a node stopped: {e}")))?;
        match answer.map_err(|error| calls::failure("members", error)) {
            Ok(list) if !list.members.is_empty() => return Ok(list),
            Ok(_) => has_node_without_cluster = true,
            Err(failure) => {
                silent.push(address);
                // A refusal says more than a member that is down.
                if !is_refusal(&last_failure) {
                    last_failure = failure;
                }
            }
        }
    }
    Err(if has_node_without_cluster { describe_missing_cluster(silent) } else { last_failure })
}

/// Asks one endpoint, and again after each timeout. An endpoint that fails quickly is down, or refuses the caller.
async fn ask_for_members(pinned: &Client, until: Instant) -> Result<v1::ListMembersResponse, CallError> {
    loop {
        let began = Instant::now();
        let answer = pinned.members().await;
        let is_unreachable =
            answer.as_ref().is_err_and(|error| error.reason() == Some(ErrorReason::Unreachable));
        let has_timed_out = is_unreachable && began.elapsed() >= CONNECT_TIMEOUT;
        if !has_timed_out || Instant::now() >= until {
            return answer;
        }
    }
}

fn describe_missing_cluster(mut silent: Vec<String>) -> Failure {
    const FOUND: &str =
        "To found the cluster, start all nodes of its configuration with `holdfast serve --bootstrap`.";
    silent.sort();
    let advice = if silent.is_empty() {
        FOUND.to_owned()
    } else {
        format!(
            "No list of nodes came from {}. If the cluster runs there, check that this machine can resolve and reach it. {FOUND}",
            silent.join(", ")
        )
    };
    Failure { diagnosis: Diagnosis::NoCluster, ..Failure::new(Kind::Unavailable, NO_CLUSTER).advise(advice) }
}

/// Reads what came from a member's address in the list of members.
fn read_own_answer(
    answer: &Result<v1::StatusResponse, CallError>,
    cluster_id: &str,
    member: &v1::Member,
) -> Outcome<StatusAnswer> {
    let what = format!("status of node {}", member.id);
    let answer = answer.clone().map_err(|error| calls::failure(&what, error))?;
    if answer.cluster_id != cluster_id {
        return Err(Failure::failed(format!(
            "{what}: its address belongs to cluster {:?}",
            answer.cluster_id
        )));
    }
    read_answer(answer, member)
        .ok_or_else(|| Failure::failed(format!("{what}: its answer does not include itself")))
}

/// Finds a silent member at an endpoint that is not in the list of members. Without a quorum, the list keeps old addresses.
fn note_other_address(members: &mut [MemberReply], address: String, answer: v1::StatusResponse) {
    if members.iter().all(|reply| reply.member.client_address != address)
        && let Some(reply) = members.iter_mut().find(|reply| reply.member.id == answer.node_id)
        && reply.is_silent()
        && let Some(present) = read_answer(answer, &reply.member)
        && present.status.member.as_ref().is_some_and(|own| own.disk_id == reply.member.disk_id)
    {
        reply.answer = Ok(StatusAnswer { other_address: Some(address), ..present });
    }
}

/// `None` if the answer is that of another member.
fn read_answer(answer: v1::StatusResponse, member: &v1::Member) -> Option<StatusAnswer> {
    let leader = answer.leader.map(|leader| leader.node_id);
    let ledger_ms = answer.ledger_ms;
    let own =
        answer.members.into_iter().find(|status| status.member.as_ref().is_none_or(|m| m.id == member.id));
    Some(StatusAnswer { status: own?, leader, ledger_ms, other_address: None })
}

/// If a call failed because the cluster has no quorum, puts this reason into the failure. The client itself only knows why its
/// last attempt at one member failed. If there is a quorum, the advice no longer asks for one.
pub async fn explain(settings: &Settings, failure: Failure) -> Failure {
    // The failed call has used the deadline.
    let call = match RollCall::take_until(settings, Instant::now()).await {
        Ok(call) => call,
        Err(cause)
            if cause.diagnosis == Diagnosis::NoCluster
                && failure.diagnosis == Diagnosis::MembersSuspected =>
        {
            return failure
                .advise(format!("Nothing was changed: {NO_CLUSTER}. {}", cause.advice.unwrap_or_default()));
        }
        Err(_) => return failure,
    };
    let attendance = call.attendance();
    if attendance.has_quorum() {
        return explain_with_quorum(failure, call.leader());
    }
    if call.leader().is_some() {
        return failure;
    }
    explain_with_attendance(failure, &attendance)
}

fn explain_with_quorum(failure: Failure, leader: Option<u64>) -> Failure {
    if failure.diagnosis != Diagnosis::MembersSuspected {
        return failure;
    }
    let state = match leader {
        Some(leader) => format!("and node {leader} leads now. Try again, or allow more time with --deadline"),
        None => "but none leads at the moment. Try again in a few seconds".to_owned(),
    };
    failure
        .advise(format!("Nothing was changed. Enough nodes run, {state}. `holdfast status` shows each node."))
}

fn explain_with_attendance(failure: Failure, attendance: &Attendance) -> Failure {
    const START: &str = "Start nodes until more than half of them run. `holdfast status` shows all.";
    if failure.kind == Kind::Unknown {
        let advice = format!("There is {attendance}. {}", failure.advice.as_deref().unwrap_or_default());
        return failure.advise(advice);
    }
    let what = failure.subject.map(|what| format!("{what}: ")).unwrap_or_default();
    let problem = format!("{what}{attendance} ({})", ErrorReason::NoQuorum);
    let mut failure =
        Failure::new(Kind::Unavailable, problem).advise(format!("Nothing was changed. {START}"));
    failure.reason = Some(ErrorReason::NoQuorum);
    failure
}

#[cfg(test)]
mod tests {
    use holdfast_client::CallError;

    use super::*;

    #[test]
    fn members_that_run_are_not_blamed_for_a_timeout() {
        let advise = |reason, leader| {
            let error = CallError::Unavailable(holdfast_client::Failure::new(reason, "no answer"));
            explain_with_quorum(calls::failure("plan apply", error), leader).advice.unwrap_or_default()
        };
        for reason in [ErrorReason::Unreachable, ErrorReason::NoLeader, ErrorReason::NoQuorum] {
            let advice = advise(reason, Some(2));
            assert!(advice.contains("node 2 leads") && !advice.contains("must run"), "{advice}");
            assert!(advise(reason, None).contains("none leads"));
        }
        assert!(advise(ErrorReason::ClockOutOfBounds, Some(2)).contains("Set that clock"));
    }

    #[test]
    fn a_missing_quorum_is_the_reason_and_the_address_is_not() {
        let silent = vec![(2, "b:1".to_owned()), (3, "c:1".to_owned())];
        let attendance = Attendance { voters: 3, silent };
        let unreachable = holdfast_client::Failure::new(ErrorReason::Unreachable, "cannot connect to b:1");
        let lost = calls::failure("quota of acme", holdfast_client::CallError::Unavailable(unreachable));
        let said = explain_with_attendance(lost, &attendance).to_string();
        let expected = "holdfast: quota of acme: no quorum: 1 of 3 nodes answers; no answer from node 2 at b:1, node 3 at c:1 \
                        (NO_QUORUM)\n";
        assert!(said.starts_with(expected) && !said.contains("--endpoints"), "{said}");
        let unknown =
            Failure::new(Kind::Unknown, "plan apply: the outcome is unknown: x").advise("Check the state.");
        let said = explain_with_attendance(unknown, &attendance);
        assert!(said.problem.contains("unknown"), "{said}");
        assert!(said.advice.is_some_and(|advice| advice.ends_with("node 3 at c:1. Check the state.")));
    }
}
