//! Finishes an upgrade by itself, since one server has no nodes to replace one at a time. A backup of the old state is the way back.
//!
//! The node may raise old rules as soon as it runs, so the backup is made before its start. A file in its directory tells whether
//! that is needed. A restore begins with an empty directory, and so without the file.

use std::path::{Path, PathBuf};

use holdfast_client::Client;
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_node::backup;
use tempfile::NamedTempFile;

use super::directory::Directory;
use crate::commands::cluster::snapshot::put_in_place;
use crate::failure::{Failure, Outcome};

/// Says that the ledger in its directory has the newest rules.
fn mark_in(data_dir: &Path) -> PathBuf {
    data_dir.join(format!("rules-{RULES_VERSION_MAX}"))
}

/// Saves the state of the stopped node, unless it is known to have the newest rules. Returns the backup's file.
pub fn save_old_state(directory: &Directory, data_dir: &Path) -> Outcome<Option<PathBuf>> {
    if !directory.is_founded() || mark_in(data_dir).exists() {
        return Ok(None);
    }
    tracing::info!("saving the ledger before a possible upgrade");
    let save = || -> Result<PathBuf, Box<dyn std::error::Error>> {
        let partial = NamedTempFile::with_suffix_in(".partial", &directory.path)?;
        let saved = backup::save_stopped(data_dir, partial.path(), &|_, _, _| {})?;
        partial.as_file().sync_all()?;
        // The name has the time of the last change, which tells the user which release wrote this state.
        let time =
            jiff::Timestamp::from_millisecond(saved.last_ms.try_into()?)?.strftime("%Y%m%dT%H%M%S%3fZ");
        let path = directory.path.join(format!("before-upgrade-{time}.backup"));
        if !path.exists() {
            put_in_place(partial, &directory.path, &path)?;
        }
        Ok(path)
    };
    save().map(Some).map_err(|error| {
        Failure::failed(format!("cannot save the ledger in {} before the upgrade: {error}", data_dir.display()))
            .advise("Nothing was changed. If the disk is full, make room. If the data is damaged, restore a backup (docs/start/one-server.md#backups).")
    })
}

/// Activates the newest rules. If that fails, the server runs with the previous ones.
pub async fn finish(client: &Client, data_dir: &Path, saved: Option<PathBuf>) {
    match (client.finish_upgrade("up", false).await, saved) {
        (Err(error), _) => return tracing::warn!("the upgrade is not finished: {error}"),
        (Ok(finished), Some(saved)) if finished.raised => tracing::warn!(
            "the upgrade is finished. To go back, restore {} with the previous release (docs/start/one-server.md#upgrade); \
             otherwise you can delete that file",
            saved.display()
        ),
        (Ok(_), Some(saved)) => drop(std::fs::remove_file(saved)),
        (Ok(_), None) => {}
    }
    // Without the file, the next start only saves the state again.
    drop(std::fs::write(mark_in(data_dir), ""));
}
