//! The journal on disk: one log of changes, `entries.log`. The entries are in memory too.
//!
//! When the log is opened, or when most of its entries were removed, the remaining entries are written to a new file,
//! which then replaces the log. So an incomplete write at the end of the old file needs no truncation. And every entry
//! that was read is safely on disk, even if the last sync of an earlier process had failed.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use super::entries::{Change, Entries};
use super::format::{self, Contents, FileId, ReadError};
use super::log_file::LogFile;
use super::{JournalError, JournalMigration};
use crate::admission::engine::limits::{JOURNAL_FORGOTTEN_BYTES_MAX, JOURNAL_FRAME_BYTES};
use crate::admission::engine::tools::clock::unix_ms;

const LOG: &str = "entries.log";
const NEW_LOG: &str = "entries.new";

pub(super) struct Store {
    dir: PathBuf,
    pub(super) log: LogFile,
    entries: Entries,
}

impl Store {
    /// Opens the log in `dir`, or makes a new one. A log that cannot be read is moved aside.
    pub(super) fn open(dir: &Path, take_over: Option<JournalMigration>) -> Result<Store, JournalError> {
        let mut entries = read(dir)?;
        for change in take_over.map_or(Ok(Vec::new()), |other| (other.read)(dir))? {
            entries.apply(change);
        }
        let store = Store { dir: dir.to_owned(), log: rewrite_log(dir, &entries)?, entries };
        take_over.map_or(Ok(()), |other| (other.remove)(dir))?;
        Ok(store)
    }

    pub(super) fn entries(&self) -> &Entries {
        &self.entries
    }

    /// Adds a change. It is on the device after the next [`Store::write`].
    pub(super) fn add(&mut self, change: Change) {
        self.log.add(change.space, &change.key, change.value.as_deref());
        self.entries.apply(change);
    }

    /// Whether the next frame is full.
    pub(super) fn is_full(&self) -> bool {
        self.log.frame_bytes() >= JOURNAL_FRAME_BYTES
    }

    /// Writes the added changes atomically, and syncs them. Without changes this writes an empty frame, which ends the log:
    /// damage before it cannot be taken for a write that was cut off.
    ///
    /// After an error, write nothing more: the system may have dropped data that it could not write, and it reports that only
    /// once.
    pub(super) fn write(&mut self) -> io::Result<()> {
        self.log.write_frame()?;
        self.log.sync()
    }

    /// Writes a shorter log if most of its entries were removed.
    pub(super) fn compact_if_needed(&mut self) -> io::Result<()> {
        if self.log.bytes() > JOURNAL_FORGOTTEN_BYTES_MAX + 2 * self.entries.bytes() {
            self.log = rewrite_log(&self.dir, &self.entries)?;
        }
        Ok(())
    }
}

/// Writes the entries to a new log, which replaces the old one.
fn rewrite_log(dir: &Path, entries: &Entries) -> io::Result<LogFile> {
    let path = dir.join(NEW_LOG);
    let mut log = LogFile::create(&path, FileId(rand::random()))?;
    for (space, key, value) in entries.iter() {
        log.add(space, key, Some(value));
        if log.frame_bytes() >= JOURNAL_FRAME_BYTES {
            log.write_frame()?;
        }
    }
    if log.frame_bytes() > 0 {
        log.write_frame()?;
    }
    // An empty frame, as at the end: see `Store::write`.
    log.write_frame()?;
    log.sync()?;
    fs::rename(path, dir.join(LOG))?;
    sync_dir(dir)?;
    Ok(log)
}

fn read(dir: &Path) -> Result<Entries, JournalError> {
    let file = match fs::read(dir.join(LOG)) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Entries::default()),
        // An error of the disk does not mean that the log is damaged.
        Err(error) => return Err(error.into()),
    };
    match format::read(&file) {
        Ok(Contents { entries, torn_bytes }) => {
            if torn_bytes > 0 {
                tracing::warn!(
                    torn_bytes,
                    "the last write of the journal was cut off and is ignored; no request depended on it"
                );
            }
            Ok(entries)
        }
        Err(ReadError::Format(found)) => Err(JournalError(format!(
            "{} has the format {found}, and this gateway reads only {}. Start the newer program; nothing was changed",
            dir.join(LOG).display(),
            format::VERSION
        ))),
        Err(ReadError::Damaged(why)) => {
            put_aside(dir, LOG, &why)?;
            Ok(Entries::default())
        }
    }
}

/// Renames a file or directory of the journal that cannot be read, so that the gateway leaves it alone.
pub fn put_aside(dir: &Path, name: &str, why: &str) -> io::Result<()> {
    let mut ms = unix_ms();
    while dir.join(format!("damaged-{ms}")).exists() {
        ms += 1;
    }
    let aside = dir.join(format!("damaged-{ms}"));
    fs::rename(dir.join(name), &aside)?;
    tracing::error!(
        why,
        "the journal of operations cannot be read; the gateway has moved it to {} and starts a new one. Reservations \
         that an earlier run had started become USAGE_UNKNOWN: `holdfast unknown list` shows them. Its emergency \
         shards count as used when they are lost: `holdfast shard list` shows them",
        aside.display()
    );
    Ok(())
}

/// Makes a directory and its missing parents, readable by their owner only, and syncs their names to the device.
pub(super) fn create_dir(dir: &Path) -> io::Result<()> {
    let above = dir.ancestors().skip(1);
    let missing = above.take_while(|above| !above.as_os_str().is_empty() && !above.exists()).count();
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let mut above = dir.to_owned();
    for _ in 0..=missing {
        above.push("..");
        sync_dir(&above)?;
    }
    Ok(())
}

/// Syncs the names in a directory to the device.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    holdfast_open_files::patiently(|| File::open(dir))?.sync_all()
}
