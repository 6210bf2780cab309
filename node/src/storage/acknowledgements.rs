//! The file `witness`: the last entry that each member is known to have acknowledged.
//!
//! `guards/rollback.rs` explains what it is good for. It is text, so that an operator can read it. The other members know the
//! same, so a damaged file, or one of a newer format, is ignored and replaced. Layout: node/FORMATS.md.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::io;

use super::disk::{Disk, read_whole};
use super::limits::ACKNOWLEDGEMENTS_MEMBERS_MAX;
use super::log::LogPosition;

const FILE: &str = "witness";
const TEMPORARY: &str = "witness.tmp";
const HEADING: &str = "holdfast witness ";
const VERSION: u16 = 1;
const CHECKSUM: &str = "crc32c ";
/// Larger than a file with [`ACKNOWLEDGEMENTS_MEMBERS_MAX`] of the longest lines.
const FILE_BYTES_MAX: u64 = 128 << 10;

/// The last entry that each member has acknowledged, by node id.
pub type Acknowledged = BTreeMap<u64, LogPosition>;

/// Reads the file. Empty if there is none, or if it cannot be used.
///
/// # Errors
/// The disk failed.
pub fn load(disk: &dyn Disk) -> io::Result<Acknowledged> {
    if disk.list("")?.iter().any(|name| name == TEMPORARY) {
        disk.remove(TEMPORARY)?;
    }
    let file = match disk.open(FILE) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Acknowledged::new()),
        Err(error) => return Err(error),
    };
    let found = match read_whole(file.as_ref(), FILE_BYTES_MAX) {
        Ok(bytes) => decode(&bytes),
        // The file is too large.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
        Err(error) => return Err(error),
    };
    Ok(found.unwrap_or_else(|| {
        tracing::warn!("the file {FILE} is damaged or has a newer format; this node asks the other nodes");
        Acknowledged::new()
    }))
}

/// Replaces the file, durably.
///
/// # Errors
/// The disk failed.
pub fn save(disk: &dyn Disk, known: &Acknowledged) -> io::Result<()> {
    let file = disk.create(TEMPORARY)?;
    file.write_at(0, encode(known).as_bytes())?;
    file.sync()?;
    disk.rename(TEMPORARY, FILE)?;
    disk.sync_dir("")
}

fn encode(known: &Acknowledged) -> String {
    let mut body = format!("{HEADING}{VERSION}\n");
    for (node, at) in known.iter().take(ACKNOWLEDGEMENTS_MEMBERS_MAX) {
        // Writing to a string cannot fail.
        let _ = writeln!(body, "member {node} term {} index {}", at.term, at.index);
    }
    with_checksum(&body)
}

fn with_checksum(body: &str) -> String {
    format!("{body}{CHECKSUM}{:08x}\n", crc32c::crc32c(body.as_bytes()))
}

fn decode(bytes: &[u8]) -> Option<Acknowledged> {
    let text = str::from_utf8(bytes).ok()?;
    let (body, _) = text.rsplit_once(CHECKSUM)?;
    let mut lines = body.lines();
    if text != with_checksum(body) || lines.next()? != format!("{HEADING}{VERSION}") {
        return None;
    }
    lines.map(parse_member_line).collect()
}

fn parse_member_line(line: &str) -> Option<(u64, LogPosition)> {
    let mut words = line.split(' ');
    let mut value = |name: &str| {
        if words.next()? != name {
            return None;
        }
        words.next()?.parse::<u64>().ok()
    };
    let node = value("member")?;
    let term = value("term")?;
    let index = value("index")?;
    Some((node, LogPosition { term, leader_node: 0, index }))
}
