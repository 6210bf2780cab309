//! The file `clock`: a note of a member whose clock is far ahead of the ledger's time. Without it, the ledger would follow the wrong
//! clocks after a restart of all members, because they could not tell how long they were stopped. Layout: node/FORMATS.md.

use std::io;

use super::disk::{Disk, read_whole};

const FILE: &str = "clock";
const TEMPORARY: &str = "clock.tmp";
const HEADING: &str = "holdfast clock 1\nahead_ms ";
const FILE_BYTES_MAX: u64 = 64;

/// How far the node's clock was ahead, ms. `None` if there is no note, or not a whole one.
pub fn load(disk: &dyn Disk) -> io::Result<Option<u64>> {
    let file = match disk.open(FILE) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let bytes = read_whole(file.as_ref(), FILE_BYTES_MAX)?;
    Ok(str::from_utf8(&bytes).ok().and_then(decode))
}

/// Writes the note, or removes it.
pub fn store(disk: &dyn Disk, ahead_ms: Option<u64>) -> io::Result<()> {
    let names = disk.list("")?;
    let exists = |name: &str| names.iter().any(|known| known == name);
    let Some(ahead_ms) = ahead_ms else {
        if exists(FILE) {
            disk.remove(FILE)?;
            disk.sync_dir("")?;
        }
        return Ok(());
    };
    if exists(TEMPORARY) {
        disk.remove(TEMPORARY)?;
    }
    let file = disk.create(TEMPORARY)?;
    file.write_at(0, encode(ahead_ms).as_bytes())?;
    file.sync()?;
    disk.rename(TEMPORARY, FILE)?;
    disk.sync_dir("")
}

fn encode(ahead_ms: u64) -> String {
    format!("{HEADING}{ahead_ms}\n")
}

fn decode(text: &str) -> Option<u64> {
    text.strip_prefix(HEADING)?.strip_suffix('\n')?.parse().ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::SimDisk;

    #[test]
    fn a_note_is_read_replaced_and_removed() {
        let disk = SimDisk::new();
        assert_eq!(load(&disk).unwrap(), None);
        store(&disk, None).unwrap();
        for ahead_ms in [28_800_000, 7_200_000] {
            store(&disk, Some(ahead_ms)).unwrap();
            assert_eq!(load(&disk).unwrap(), Some(ahead_ms));
        }
        store(&disk, None).unwrap();
        assert_eq!(load(&disk).unwrap(), None);
    }

    #[test]
    fn only_a_whole_note_counts() {
        // Stored data: every later version must read it.
        assert_eq!(encode(28_800_000), "holdfast clock 1\nahead_ms 28800000\n");
        for damaged in ["", "holdfast clock 1\nahead_ms 288", "holdfast clock 2\nahead_ms 1\n", "x"] {
            assert_eq!(decode(damaged), None, "{damaged:?}");
        }
    }
}
