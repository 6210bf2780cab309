//! A file with every applied entry, for programs that check a cluster from outside (TESTING.md).
//!
//! The file is not part of the node's data. The node never reads it, never waits until it is durable, and never shortens
//! it. Written lines survive a crash of the process, but not of the machine.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

use bytes::Bytes;

/// The file, open for appending.
#[derive(Debug)]
pub struct AppliedLog {
    file: File,
}

/// One applied entry, for programs that check the cluster from outside.
#[derive(Debug)]
pub struct AppliedRecord<'a> {
    /// Log index of the entry.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// The book's revision before it.
    pub revision_before: u64,
    /// The book's digest after it.
    pub digest: u128,
    /// The entry's payload, as in the log.
    pub payload: &'a Bytes,
}

impl AppliedLog {
    /// Opens the file, or creates it. Ends the last line, which a killed process may have left incomplete.
    pub fn open(path: &Path) -> io::Result<AppliedLog> {
        let mut file = OpenOptions::new().create(true).append(true).open(path)?;
        if file.metadata()?.len() > 0 {
            file.write_all(b"\n")?;
        }
        Ok(AppliedLog { file })
    }

    /// Appends one entry as a line with a JSON object, in one write.
    pub fn append(&mut self, record: &AppliedRecord<'_>) -> io::Result<()> {
        let AppliedRecord { index, term, revision_before, digest, payload } = *record;
        let mut text = format!(
            "{{\"index\":{index},\"term\":{term},\"revision\":{revision_before},\
             \"digest\":\"{digest:032x}\",\"payload\":\""
        );
        text.reserve(payload.len() * 2 + 4);
        for byte in payload {
            for nibble in [byte >> 4, byte & 15] {
                text.push(char::from_digit(nibble.into(), 16).unwrap_or('0'));
            }
        }
        text.push_str("\"}\n");
        self.file.write_all(text.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn lines_are_appended_over_restarts() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("applied.jsonl");
        let payload = Bytes::from_static(&[0x0a, 0xff]);
        let record = AppliedRecord { index: 5, term: 2, revision_before: 7, digest: 255, payload: &payload };
        AppliedLog::open(&path).unwrap().append(&record).unwrap();
        AppliedLog::open(&path).unwrap().append(&record).unwrap();
        let expected = "{\"index\":5,\"term\":2,\"revision\":7,\
                        \"digest\":\"000000000000000000000000000000ff\",\"payload\":\"0aff\"}\n";
        assert_eq!(std::fs::read_to_string(&path).unwrap(), format!("{expected}\n{expected}"));
    }
}
