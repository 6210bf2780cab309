//! Reads the journal of the first release, a sled store in `db/`. The gateway takes over its entries, then removes it.
//!
//! If the gateway crashes in between, the store stays, and the next start takes over the same entries again. A store beside a
//! newer log was made by a gateway that went back to the first release for a while. It is taken over too.

#[cfg(test)]
mod tests;

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_client::admission::engine::journal::{
    Change, JournalError, JournalMigration, Space, put_aside, sync_dir,
};

use crate::limits::{
    JOURNAL_CACHE_BYTES, JOURNAL_KEY_BYTES_MAX, JOURNAL_OPENINGS_MAX, JOURNAL_RELEASE_TIMEOUT,
};

pub(super) const TAKE_OVER: JournalMigration = JournalMigration { read, remove };

const STORE: &str = "db";
/// The name of the store while it is removed: the new log has all its entries.
const TAKEN_OVER: &str = "db-taken-over";

/// Reads the entries of the store. A store that cannot be read is moved aside, and the log says so.
fn read(dir: &Path) -> Result<Vec<Change>, JournalError> {
    if !dir.join(STORE).try_exists()? {
        return Ok(Vec::new());
    }
    let counter_file = dir.join("opening");
    // sled may abort the process on a damaged file, so this counts the attempts to open it. One attempt that was cut off is no
    // sign of damage.
    let openings = fs::read_to_string(&counter_file).ok().and_then(|text| text.trim().parse().ok());
    let openings: u32 = openings.unwrap_or(0);
    if openings >= JOURNAL_OPENINGS_MAX {
        fs::remove_file(&counter_file)?;
        put_aside(dir, STORE, "the process ended each time that the gateway opened it")?;
        return Ok(Vec::new());
    }
    fs::write(&counter_file, format!("{}\n", openings + 1))?;
    let changes = read_or_put_aside(dir);
    // The attempt has ended. If the file cannot be removed, one attempt is counted too many, which does no harm.
    let _ = fs::remove_file(&counter_file);
    changes
}

/// Removes the store after it was taken over.
fn remove(dir: &Path) -> io::Result<()> {
    let taken_over = dir.join(TAKEN_OVER);
    let clear = || ignore_not_found(fs::remove_dir_all(&taken_over));
    clear()?;
    // A partly removed store could not be read, so the store is renamed first.
    ignore_not_found(fs::rename(dir.join(STORE), &taken_over))?;
    sync_dir(dir)?;
    clear()
}

fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn read_or_put_aside(dir: &Path) -> Result<Vec<Change>, JournalError> {
    match read_store(&dir.join(STORE)) {
        Ok(changes) => Ok(changes),
        // An error of the disk does not mean that the store is damaged.
        Err(sled::Error::Io(error)) => Err(error.into()),
        Err(error) => {
            put_aside(dir, STORE, &error.to_string())?;
            Ok(Vec::new())
        }
    }
}

fn read_store(path: &Path) -> sled::Result<Vec<Change>> {
    wait_for_release(path);
    let config = sled::Config::new().path(path).cache_capacity(JOURNAL_CACHE_BYTES);
    let db = config.flush_every_ms(None).open()?;
    let mut changes = Vec::new();
    for item in db.iter() {
        let (key, value) = item?;
        if key.len() > JOURNAL_KEY_BYTES_MAX {
            tracing::error!(
                "the gateway ignores an operation of the journal: its key of {} bytes is too long",
                key.len()
            );
            continue;
        }
        changes.push(Change { space: Space::OPERATIONS, key: key.to_vec(), value: Some(value.to_vec()) });
    }
    drop(db);
    // sled's threads write files until they release the lock.
    wait_for_release(path);
    Ok(changes)
}

/// Waits until sled's threads have released its file, which takes a moment after the store was closed. No other gateway can
/// hold it, since `Journal` has its own lock.
fn wait_for_release(path: &Path) {
    let until = Instant::now() + JOURNAL_RELEASE_TIMEOUT;
    // If the file is absent or cannot be opened, sled reports that.
    while let Ok(Err(TryLockError::WouldBlock)) = File::open(path.join("db")).map(|file| file.try_lock())
        && Instant::now() < until
    {
        std::thread::sleep(Duration::from_millis(1));
    }
}
