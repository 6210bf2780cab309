//! `holdfast snapshot save --data-dir`: a backup from one stopped member, and what it may lack.

use std::ops::Range;
use std::path::Path;

use holdfast_node::backup::{self, Salvaged};
use indicatif::ProgressBar;
use serde_json::{Map, Value};
use tokio::sync::oneshot;

use super::rows_text;
use crate::failure::{Failure, Outcome};
use crate::output::{grouped, put_u64};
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
    let (data_dir, path, bar) = (data_dir.to_owned(), path.to_owned(), bar.clone());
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

/// Adds to the command's document what the backup may lack. Returns the same for people.
pub(super) fn report(found: &Salvaged, document: &mut Map<String, Value>) -> String {
    let span = |rows: &Range<u64>| numbers(&[("first", rows.start), ("last", rows.end - 1)]);
    let mut member = numbers(&[
        ("node_id", found.identity.node_id),
        ("last_index", found.last.index),
        ("last_term", found.last.term),
        ("last_at_ms", found.last_ms),
        ("entries_unconfirmed", found.entries_unconfirmed),
        ("commands_unconfirmed", found.commands_unconfirmed),
    ]);
    member["cluster_id"] = found.identity.cluster_id.as_str().into();
    member["last_at"] = instant(found.last_ms).into();
    member["ahead"] =
        found.ahead.map(|(id, index)| numbers(&[("node_id", id), ("last_index", index)])).into();
    member["usage_gaps"] = found.usage_gaps.iter().map(span).collect();
    member["usage_left_out"] = Some(&found.usage_left_out).filter(|rows| !rows.is_empty()).map(span).into();
    let notes = notes(found);
    let text = format!("\n{}\n", notes.join("\n"));
    document.insert("member".into(), member);
    document.insert("notes".into(), notes.into());
    text
}

fn numbers(fields: &[(&str, u64)]) -> Value {
    let mut document = Map::new();
    for (name, value) in fields {
        put_u64(&mut document, name, *value);
    }
    document.into()
}

fn notes(found: &Salvaged) -> Vec<String> {
    let (node, cluster) = (found.identity.node_id, &found.identity.cluster_id);
    let (index, term, time) = (grouped(found.last.index), found.last.term, instant(found.last_ms));
    let mut notes = vec![format!(
        "It has the log of node {node} of cluster {cluster:?} up to entry {index} (term {term}). The last command is of {time}."
    )];
    if found.entries_unconfirmed > 0 {
        let (entries, commands) = (grouped(found.entries_unconfirmed), grouped(found.commands_unconfirmed));
        notes.push(format!(
            "The node did not know whether the end of its log was committed (entries: {entries}, commands: {commands}). The backup \
             includes that end, since callers may have got answers."
        ));
    }
    notes.push(match found.ahead {
        Some((other, index)) => format!(
            "Entries are missing: node {other} had the log up to entry {}, and perhaps further. If its disk is left, take the backup \
             from there.",
            grouped(index)
        ),
        None => "Entries that only the other members had are missing. If these went on after that time, so is all that they booked."
            .to_owned(),
    });
    if !found.usage_left_out.is_empty() {
        let gaps: Vec<String> = found.usage_gaps.iter().map(rows_text).collect();
        notes.push(format!(
            "The node lacks {} of the usage record. A backup has no gaps, so it leaves out {}. The balances include them.",
            gaps.join(", "),
            rows_text(&found.usage_left_out)
        ));
    }
    notes
}
