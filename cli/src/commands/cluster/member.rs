//! `holdfast member`: lists, adds and removes the members of the cluster.

use std::time::{Duration, Instant};

use holdfast_client::{CallError, Client};
use holdfast_proto::failure::FailureCause;
use holdfast_proto::v1;
use serde_json::json;

use crate::calls;
use crate::failure::Outcome;
use crate::output::{Rows, group_digits};
use crate::parse;
use crate::settings::Settings;
use crate::show::one_line;

/// Pause between two checks of the progress of a change.
const POLL: Duration = Duration::from_millis(200);

/// Shortest time between two lines about the progress.
const PROGRESS_PAUSE: Duration = Duration::from_secs(1);

const LEAVING: &str = "the old node leaves as soon as the others are a quorum without it";

/// Commands on members.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the nodes, as the first one that answers knows them; works without a leader
    List,
    /// Add a node that runs with `serve --join`. It votes when it has the whole log
    Add {
        /// Its node id. An id is never used again, also if its node is gone
        id: u64,
        /// Where it listens for peers: its peer.advertise, or else its peer.listen
        #[arg(long, value_name = "HOST:PORT")]
        peer: String,
        /// Give it the log but no vote, until `member promote`
        #[arg(long)]
        learner: bool,
        /// Do not wait until it votes and has the usage record; the cluster goes on anyway
        #[arg(long)]
        no_wait: bool,
        /// Keep trying for this long if the leader or the new node cannot be reached, for example while its name is new
        #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms)]
        retry_for: Option<u64>,
    },
    /// Give a node a vote that was added as a learner
    Promote {
        /// Its node id
        id: u64,
    },
    /// Remove a node permanently. Refused if the others would be no quorum without it
    Remove {
        /// Its node id
        id: u64,
        /// Do not wait until another node has all rows of the usage record. Rows that only this node has are lost
        #[arg(long)]
        lose_rows: bool,
    },
    /// Replace a node by one that runs with `serve --join`: the new one gets its vote before the old one is removed
    Replace {
        /// The id of the node to remove. It may be dead
        id: u64,
        /// The id of the new node
        #[arg(long = "with", value_name = "ID")]
        new_id: u64,
        /// Where the new node listens for peers: its peer.advertise, or else its peer.listen
        #[arg(long, value_name = "HOST:PORT")]
        peer: String,
        /// Do not wait until the old one is removed; the cluster removes it anyway
        #[arg(long)]
        no_wait: bool,
        /// Do not wait until another node has all rows of the usage record. Rows that only the old node has are lost
        #[arg(long, conflicts_with = "no_wait")]
        lose_rows: bool,
        /// Keep trying for this long if the leader or the new node cannot be reached, for example while its name is new
        #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms)]
        retry_for: Option<u64>,
    },
    /// Hand leadership to another node
    MoveLeader {
        /// Its node id [default: the node with the longest log]
        id: Option<u64>,
    },
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    let client = calls::client(settings)?;
    let client = &client;
    match command {
        Command::List => list(settings, client).await,
        Command::Add { id, peer, learner, no_wait, retry_for } => {
            let what = format!("member add {id}");
            let add =
                || retry_unreachable(settings, &what, retry_for, || client.add_member(id, &peer, learner));
            let change = repeat_until_complete(settings, &what, !no_wait, join_progress, add).await?;
            let text = describe_addition(id, &change);
            settings.output.show(&change_document(id, &change), || text)
        }
        Command::Promote { id } => {
            let what = format!("member promote {id}");
            let change =
                repeat_until_complete(settings, &what, true, join_progress, || client.promote_member(id))
                    .await?;
            let already = if change.changed { "" } else { " already" };
            settings.output.show(&change_document(id, &change), || format!("node {id} votes{already}\n"))
        }
        Command::Remove { id, lose_rows } => {
            let what = format!("member remove {id}");
            let remove = || async move {
                if lose_rows {
                    client.remove_member_losing_rows(id).await
                } else {
                    client.remove_member(id).await
                }
            };
            let change = repeat_until_complete(settings, &what, true, leave_progress, remove).await?;
            let already = if change.changed { "" } else { " already" };
            settings.output.show(&change_document(id, &change), || format!("node {id} is removed{already}\n"))
        }
        Command::Replace { id, new_id, peer, no_wait, lose_rows, retry_for } => {
            let what = format!("member replace {id}");
            let replace = || async {
                let call = || client.replace_member(id, new_id, &peer);
                let mut change = retry_unreachable(settings, &what, retry_for, call).await?;
                if lose_rows && change.waits_for_rows && has_vote(&change) {
                    change.changed |= client.remove_member_losing_rows(id).await?.changed;
                }
                Ok(change)
            };
            let progress = |change: &v1::MemberChange| {
                if has_vote(change) { leave_progress(change) } else { join_progress(change) }
            };
            let change = repeat_until_complete(settings, &what, !no_wait, progress, replace).await?;
            let text = describe_replacement(id, new_id, &change);
            settings.output.show(&change_document(new_id, &change), || text)
        }
        Command::MoveLeader { id } => move_leader(settings, client, id).await,
    }
}

fn describe_addition(id: u64, change: &v1::MemberChange) -> String {
    match (has_vote(change), change.changed, change.done) {
        (true, true, _) => format!("node {id} is in the cluster and votes\n"),
        (true, false, _) => format!("node {id} was in the cluster already, and votes\n"),
        (false, _, true) => format!("node {id} is in the cluster without a vote\n"),
        (false, _, false) => format!("node {id} is in the cluster, and votes when it has the whole log\n"),
    }
}

fn describe_replacement(id: u64, new_id: u64, change: &v1::MemberChange) -> String {
    match (change.done, change.changed) {
        (true, true) => format!("node {new_id} has replaced node {id}\n"),
        (true, false) => format!("node {new_id} had replaced node {id} already\n"),
        (false, _) => {
            format!("node {id} is removed when node {new_id} has the whole log and votes\n")
        }
    }
}

/// Repeats a call that adds a member, for up to `retry_for_ms`, while the leader or the new node cannot be reached.
async fn retry_unreachable<F>(
    settings: &Settings,
    what: &str,
    retry_for_ms: Option<u64>,
    call: impl Fn() -> F,
) -> Result<v1::MemberChange, CallError>
where
    F: Future<Output = Result<v1::MemberChange, CallError>>,
{
    let began = Instant::now();
    loop {
        let answer = call().await;
        let why = match &answer {
            Err(CallError::Unavailable(failure)) if !failure.is_of_tls() => &failure.message,
            Err(CallError::Invalid(failure)) if failure.cause() == Some(FailureCause::PeerUnreachable) => {
                &failure.message
            }
            // Adding the same member again changes nothing.
            Err(CallError::Unknown(unknown)) => &unknown.why,
            _ => return answer,
        };
        if began.elapsed() >= Duration::from_millis(retry_for_ms.unwrap_or(0)) {
            return answer;
        }
        if !settings.output.is_json() {
            eprintln!("{what}: trying again: {}", one_line(why));
        }
        tokio::time::sleep(PROGRESS_PAUSE).await;
    }
}

/// Makes a call. If `waits` is true, repeats it until the change is complete and the rows of the usage record are
/// copied. Shows the progress to people.
async fn repeat_until_complete<F>(
    settings: &Settings,
    what: &str,
    waits: bool,
    progress: impl Fn(&v1::MemberChange) -> String,
    call: impl Fn() -> F,
) -> Outcome<v1::MemberChange>
where
    F: Future<Output = Result<v1::MemberChange, CallError>>,
{
    let mut change = call().await.map_err(|error| calls::failure(what, error))?;
    let mut last_printed: Option<(Instant, String)> = None;
    while waits && (!change.done || change.waits_for_rows) {
        let progress = progress(&change);
        let should_print = last_printed
            .as_ref()
            .is_none_or(|(at, last)| *last != progress && at.elapsed() >= PROGRESS_PAUSE);
        if should_print && !settings.output.is_json() {
            eprintln!("{what}: {progress}");
            last_printed = Some((Instant::now(), progress));
        }
        tokio::time::sleep(POLL).await;
        match call().await {
            Ok(latest) => change = v1::MemberChange { changed: change.changed || latest.changed, ..latest },
            // The cluster already has the change. Keep waiting, since it may be electing a leader.
            Err(CallError::Unavailable(_) | CallError::Unknown(_)) => {}
            Err(error) => return Err(calls::failure(what, error)),
        }
    }
    Ok(change)
}

/// The progress of a joining member, as text.
fn join_progress(change: &v1::MemberChange) -> String {
    match change.lag {
        None => "waiting until the new node answers".to_owned(),
        Some(lag) if !change.done => format!("the new node lacks {} log entries", group_digits(lag)),
        Some(_) => format!("the new node lacks {}", describe_missing_rows(change)),
    }
}

/// Why a member has not left yet, as text.
fn leave_progress(change: &v1::MemberChange) -> String {
    if change.waits_for_rows {
        format!(
            "waiting until {} are copied; if this number stays, see `holdfast usage verify` and --lose-rows",
            describe_missing_rows(change)
        )
    } else {
        LEAVING.to_owned()
    }
}

fn describe_missing_rows(change: &v1::MemberChange) -> String {
    format!(
        "{} rows of the usage record",
        change.rows_missing.map_or_else(|| "some".to_owned(), group_digits)
    )
}

fn has_vote(change: &v1::MemberChange) -> bool {
    change.member.as_ref().is_some_and(|member| member.voter)
}

fn change_document(id: u64, change: &v1::MemberChange) -> serde_json::Value {
    json!({
        "id": id,
        "peer": change.member.as_ref().map(|member| &member.peer_address),
        "voter": has_vote(change),
        "changed": change.changed,
        "done": change.done,
        "lag": change.lag,
        "rows_missing": change.rows_missing,
        "waits_for_rows": change.waits_for_rows,
    })
}

async fn move_leader(settings: &Settings, client: &Client, id: Option<u64>) -> Outcome {
    let before = client.members().await.map_err(|error| calls::failure("members", error))?;
    // With the id 0, the cluster chooses the new leader.
    let moved = client.transfer_leader(id.unwrap_or(0)).await;
    let moved = moved.map_err(|error| calls::failure("member move-leader", error))?;
    let leader = moved.leader.unwrap_or_default();
    let changed = before.leader.is_none_or(|before| before.node_id != leader.node_id);
    let document = json!({
        "leader": leader.node_id,
        "client": leader.address,
        "term": moved.term,
        "changed": changed,
    });
    let already = if changed { "" } else { " already" };
    settings.output.show(&document, || format!("node {} leads{already}\n", leader.node_id))
}

async fn list(settings: &Settings, client: &Client) -> Outcome {
    let answer = client.members().await.map_err(|error| calls::failure("members", error))?;
    let leader = answer.leader.as_ref().map(|leader| leader.node_id);
    let members: Vec<_> = answer.members.iter().map(|member| member_document(member, leader)).collect();
    let document = json!({
        "cluster_id": answer.cluster_id,
        "term": answer.term,
        "leader": leader,
        "members": members,
    });
    settings.output.show(&document, || {
        let mut rows = Rows::new(["id", "client", "peer", "http", "kind", "leads"]);
        for member in &answer.members {
            rows.add([
                member.id.to_string(),
                member.client_address.clone(),
                member.peer_address.clone(),
                member.http_address.clone(),
                if member.voter { "voter" } else { "learner" }.to_owned(),
                if leader == Some(member.id) { "yes" } else { "" }.to_owned(),
            ]);
        }
        rows.text()
    })
}

fn member_document(member: &v1::Member, leader: Option<u64>) -> serde_json::Value {
    json!({
        "id": member.id,
        "client": member.client_address,
        "peer": member.peer_address,
        "http": member.http_address,
        "disk_id": hex::encode(&member.disk_id),
        "voter": member.voter,
        "leader": leader == Some(member.id),
    })
}
