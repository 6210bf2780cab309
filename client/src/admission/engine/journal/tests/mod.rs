//! Tests of the journal on real files, and of the reader with random bytes.
#![allow(clippy::unwrap_used)]

mod damage;
mod frames;
mod running;

use std::path::{Path, PathBuf};

use super::Space;
use super::entries::{Change, Entries};

fn put(key: &str, value: impl Into<Vec<u8>>) -> Change {
    Change { space: Space::OPERATIONS, key: key.into(), value: Some(value.into()) }
}

fn forget(key: &str) -> Change {
    Change { space: Space::OPERATIONS, key: key.into(), value: None }
}

/// The entries after these changes.
fn entries(changes: impl IntoIterator<Item = Change>) -> Entries {
    let mut entries = Entries::default();
    for change in changes {
        entries.apply(change);
    }
    entries
}

fn log(dir: &Path) -> PathBuf {
    dir.join("entries.log")
}

/// The files that were moved aside as damaged.
fn aside(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("damaged-")).collect()
}
