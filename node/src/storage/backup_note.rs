//! When a node last sent a backup to a caller: an empty file in its data directory, with the time in its name. Only a metric
//! depends on it, so it is not synced.

use std::io;

use super::disk::Disk;

const PREFIX: &str = "backup-sent-";

/// The time of the newest note, in seconds since the Unix epoch.
pub(crate) fn load(disk: &dyn Disk) -> io::Result<Option<u64>> {
    Ok(disk.list("")?.iter().filter_map(|name| name.strip_prefix(PREFIX)?.parse().ok()).max())
}

/// Replaces the note.
pub(crate) fn store(disk: &dyn Disk, at_s: u64) -> io::Result<()> {
    let name = format!("{PREFIX}{at_s}");
    match disk.list("")?.iter().find(|found| found.starts_with(PREFIX)) {
        Some(earlier) => disk.rename(earlier, &name),
        None => disk.create(&name).map(drop),
    }
}
