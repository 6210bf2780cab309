//! Appends to the journal's file. Changes are collected in a frame, which has a checksum and is written as a whole.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::Space;
use super::format::{FRAME_HEADER_BYTES, FileId, close_frame, encode_change, encode_header};

pub(super) struct LogFile {
    pub(super) file: File,
    id: FileId,
    /// Bytes written, synced or not.
    bytes: u64,
    /// The next frame. It begins with room for its header.
    frame: Vec<u8>,
}

impl LogFile {
    /// Makes an empty file, and replaces one that exists. Only its user may read it, since it contains secrets.
    pub(super) fn create(path: &Path, id: FileId) -> io::Result<LogFile> {
        let create = || OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path);
        let mut file = holdfast_open_files::patiently(create)?;
        let header = encode_header(id);
        file.write_all(&header)?;
        Ok(LogFile { file, id, bytes: header.len() as u64, frame: vec![0; FRAME_HEADER_BYTES] })
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many bytes of changes the next frame has.
    pub(super) fn frame_bytes(&self) -> usize {
        self.frame.len() - FRAME_HEADER_BYTES
    }

    /// Adds a change to the next frame.
    pub(super) fn add(&mut self, space: Space, key: &[u8], value: Option<&[u8]>) {
        encode_change(&mut self.frame, space, key, value);
    }

    /// Writes the next frame, even if it is empty.
    pub(super) fn write_frame(&mut self) -> io::Result<()> {
        close_frame(&mut self.frame, self.id, self.bytes);
        self.file.write_all(&self.frame)?;
        self.bytes += self.frame.len() as u64;
        self.frame.truncate(FRAME_HEADER_BYTES);
        Ok(())
    }

    /// Returns when everything that was written is on the device.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}
