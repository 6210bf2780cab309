//! `holdfast dev kill-leader`: kills the leader of a running demo, waits for the next one, and starts the killed node again.

use std::cell::Cell;
use std::time::Duration;

use holdfast_client::{Client, v1};
use serde_json::json;

use crate::calls;
use crate::dev::{Downtime, wait_until_ready};
use crate::failure::{Failure, Kind, Outcome};
use crate::output;
use crate::settings::Settings;

/// How long an election or a restart may take. Long enough for a busy machine with a slow disk.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_mins(1);

/// With fewer voters, the others are no quorum.
const VOTERS_MIN: usize = 3;

pub(super) const ADVICE_WITHOUT_DEMO: &str =
    "Start the demo with `holdfast dev`, and run the `export` line that it prints.";

pub async fn run(settings: &Settings) -> Outcome {
    if settings.given_endpoints().is_none() {
        return Err(
            Failure::usage("dev kill-leader needs the endpoints of a demo").advise(ADVICE_WITHOUT_DEMO)
        );
    }
    let client = calls::client(settings)?;
    let report = |line: String| if settings.output.is_json() { Ok(()) } else { output::print(&line) };

    let leader = find_leader(&client).await?;
    let killed = leader.id;
    let downtime = kill_node(&leader).await?;
    report(format!("Killed the leader, node {killed}.\n"))?;

    let elected = Cell::new(killed);
    wait_until_ready("a new leader", STEP_TIMEOUT, async || {
        elected.set(ask_leader_id(&client).await?);
        if elected.get() == killed { Err(format!("the others still name node {killed}")) } else { Ok(()) }
    })
    .await?;
    report(format!("Node {} is the new leader.\n", elected.get()))?;

    drop(downtime);
    let restarted = client.at(&leader.client_address);
    wait_until_ready(&format!("node {killed}"), STEP_TIMEOUT, async || {
        ask_leader_id(&restarted).await.map(drop)
    })
    .await?;
    let document = json!({"killed": killed, "leader": elected.get()});
    settings.output.show(&document, || format!("Node {killed} runs again.\n"))
}

pub(super) async fn kill_node(member: &v1::Member) -> Outcome<Downtime> {
    Downtime::begin(&member.client_address).await.map_err(|error| {
        Failure::failed(format!("cannot kill node {} at {}: {error}", member.id, member.client_address))
            .advise("This command works only on a cluster that you run with `holdfast dev` on this machine.")
    })
}

/// The members, when they have a leader.
pub(super) async fn list_members(client: &Client, command: &str) -> Outcome<v1::ListMembersResponse> {
    let explain = |error| calls::failure(command, error);
    client.members().await.map_err(|error| match explain(error) {
        failure if failure.kind == Kind::Unavailable => failure.advise(ADVICE_WITHOUT_DEMO),
        failure => failure,
    })?;
    // This read needs a leader, so it outlasts an election.
    client.plans().await.map_err(explain)?;
    client.members().await.map_err(explain)
}

/// The leader of a cluster that can elect another one.
async fn find_leader(client: &Client) -> Outcome<v1::Member> {
    let list = list_members(client, "dev kill-leader").await?;
    if list.members.iter().filter(|member| member.voter).count() < VOTERS_MIN {
        return Err(Failure::usage(format!(
            "a cluster of fewer than {VOTERS_MIN} nodes cannot replace its leader"
        ))
        .advise("Start `holdfast dev` with --nodes 3 or --nodes 5."));
    }
    let id = list.leader.map(|leader| leader.node_id);
    let leader = list.members.into_iter().find(|member| Some(member.id) == id);
    leader.ok_or_else(|| Failure::failed("the cluster is electing a leader").advise("Try again."))
}

async fn ask_leader_id(client: &Client) -> Result<u64, String> {
    let list = client.members().await.map_err(|error| error.to_string())?;
    list.leader.map(|leader| leader.node_id).ok_or_else(|| "no leader is known".to_owned())
}
