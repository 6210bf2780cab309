//! `holdfast snapshot save --data-dir`: makes a backup from the data directory of one stopped member, when the cluster
//! has lost its quorum for good. Also reports which data the backup may lack.

use std::ops::Range;
use std::path::Path;

use holdfast_node::backup::{self, Salvaged};
use indicatif::ProgressBar;
use serde_json::{Map, Value};
use tokio::sync::oneshot;

use crate::failure::{Failure, Outcome};
use crate::output::{document, group_digits};
use crate::show::instant;

/// Refuses a backup's folder in the data directory, which must stay as it is.
pub(super) fn check_outside(data_dir: &Path, folder: &Path) -> Outcome {
    match (folder.canonicalize(), data_dir.canonicalize()) {
        (Ok(folder), Ok(data_dir)) if folder.starts_with(&data_dir) => {
            let inside = format!("the backup would be inside the data directory {}", data_dir.display());
            Err(Failure::usage(inside).advise("Give a file in another directory."))
        }
        _ => Ok(()),
    }
}

/// Writes the backup into the empty file at `path`.
pub(super) async fn save(data_dir: &Path, path: &Path, bar: &ProgressBar) -> Outcome<Salvaged> {
    let data_dir = data_dir.to_owned();
    let path = path.to_owned();
    let bar = bar.clone();
    bar.enable_steady_tick(std::time::Duration::from_secs(1));
    let (done, saved) = oneshot::channel();
    // Not a thread of the runtime, which would keep the program from ending after a signal.
    std::thread::spawn(move || {
        let progress = |what: &'static str, done, all| {
            bar.set_message(what);
            bar.set_length(all);
            bar.set_position(done);
        };
        drop(done.send(backup::save_stopped(&data_dir, &path, &progress)));
    });
    let saved = saved.await.map_err(|error| Failure::failed(error.to_string()))?;
    saved.map_err(|error| Failure::failed(error.to_string()))
}

/// What the backup may lack: as members of the command's document, and for people.
pub(super) fn report(found: &Salvaged) -> (Map<String, Value>, String) {
    let span = |rows: &Range<u64>| document! { first: rows.start, last: rows.end - 1 };
    let member = document! {
        cluster_id: found.identity.cluster_id.as_str(),
        node_id: found.identity.node_id,
        last_index: found.last.index,
        last_term: found.last.term,
        last_at_ms: found.last_ms,
        last_at: instant(found.last_ms),
        entries_unconfirmed: found.entries_unconfirmed,
        commands_unconfirmed: found.commands_unconfirmed,
        ahead: found.ahead.map(|(node_id, last_index)| document! { node_id, last_index }),
        usage_gaps: Vec::from_iter(found.usage_gaps.iter().map(span)),
        usage_left_out: Some(&found.usage_left_out).filter(|rows| !rows.is_empty()).map(span),
    };
    let notes = notes(found);
    (document! { member, notes }, format!("\n{}\n", notes.join("\n")))
}

fn notes(found: &Salvaged) -> Vec<String> {
    let node = found.identity.node_id;
    let cluster = &found.identity.cluster_id;
    let index = group_digits(found.last.index);
    let term = found.last.term;
    let time = instant(found.last_ms);
    let mut notes = vec![format!(
        "It has the log of node {node} of cluster {cluster:?} up to entry {index} (term {term}). The last command is of {time}."
    )];
    if found.entries_unconfirmed > 0 {
        let entries = group_digits(found.entries_unconfirmed);
        let commands = group_digits(found.commands_unconfirmed);
        notes.push(format!(
            "The node did not know whether the end of its log was committed (entries: {entries}, commands: {commands}). The backup \
             includes that end, since callers may have got answers."
        ));
    }
    notes.push(match found.ahead {
        Some((other, index)) => format!(
            "Entries are missing: node {other} had the log up to entry {}, and perhaps further. If its disk is left, take the backup \
             from there.",
            group_digits(index)
        ),
        None => "Entries that only the other nodes had are missing. If these went on after that time, so is all that they booked."
            .to_owned(),
    });
    notes
}
