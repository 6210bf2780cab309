//! Stores the daily sums of rows that a full record has removed early. Each file has the sums of consecutive rows of one day in UTC.
//! Unlike the index, they cannot be built again, so other members and backups get them too. node/FORMATS.md describes the bytes.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::compression::{compress, decompress};
use super::{Numbers, overlap, without};
use crate::storage::codec::Cursor;
use crate::storage::disk::{Disk, DiskFile, read_up_to};
use crate::storage::limits::USAGE_INDEX_VALUE_BYTES_MAX;

const DIR: &str = "usage-sums";

/// The last byte is the version of the format.
const MAGIC: [u8; 4] = *b"HFS\x01";
const HEAD_BYTES: usize = 52;

/// What stored sums say about themselves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SumsHead {
    /// The rows that they cover.
    pub numbers: Numbers,
    /// The times of the first and the last of these rows, ms.
    pub times: (u64, u64),
    /// Their length with the head.
    pub bytes: usize,
    plain_bytes: usize,
    body_sum: u32,
}

impl SumsHead {
    /// `None`: the bytes do not begin with an intact head.
    pub fn read(bytes: &[u8]) -> Option<SumsHead> {
        let (head, checksum) = bytes.get(..HEAD_BYTES)?.split_at(HEAD_BYTES - 4);
        let mut cursor = Cursor(head);
        if cursor.array()? != MAGIC || crc32c::crc32c(head).to_le_bytes() != checksum {
            return None;
        }
        let head = SumsHead {
            numbers: cursor.u64()?..cursor.u64()?,
            times: (cursor.u64()?, cursor.u64()?),
            plain_bytes: cursor.u32()? as usize,
            bytes: HEAD_BYTES + cursor.u32()? as usize,
            body_sum: cursor.u32()?,
        };
        (!head.numbers.is_empty() && head.bytes.max(head.plain_bytes) <= USAGE_INDEX_VALUE_BYTES_MAX)
            .then_some(head)
    }

    /// Reads the head at an offset.
    pub fn read_at(file: &dyn DiskFile, offset: u64) -> io::Result<Option<SumsHead>> {
        Ok(SumsHead::read(&read_up_to(file, offset, HEAD_BYTES)?))
    }
}

/// Sums whose checksums are right.
#[derive(Clone, Debug)]
pub struct DaySums {
    /// Their head.
    pub head: SumsHead,
    /// Their bytes, with the head.
    pub stored: Bytes,
}

impl DaySums {
    /// Compresses the encoded sums of these rows.
    pub fn encode(numbers: &Numbers, times: (u64, u64), plain: &[u8]) -> io::Result<DaySums> {
        let body = compress(plain)?;
        let mut out = MAGIC.to_vec();
        out.extend([numbers.start, numbers.end, times.0, times.1].into_iter().flat_map(u64::to_le_bytes));
        out.extend(
            [plain.len() as u32, body.len() as u32, crc32c::crc32c(&body)]
                .into_iter()
                .flat_map(u32::to_le_bytes),
        );
        out.extend(crc32c::crc32c(&out).to_le_bytes());
        out.extend(body);
        DaySums::decode(out.into()).ok_or_else(|| io::Error::other("the sums of a day are too large"))
    }

    /// `None`: they are damaged.
    pub fn decode(stored: Bytes) -> Option<DaySums> {
        let head = SumsHead::read(&stored).filter(|head| head.bytes == stored.len())?;
        (crc32c::crc32c(&stored[HEAD_BYTES..]) == head.body_sum).then_some(DaySums { head, stored })
    }

    /// Reads the sums at an offset. `None`: there are none, or they are damaged.
    pub fn read_at(file: &dyn DiskFile, offset: u64) -> io::Result<Option<DaySums>> {
        let Some(head) = SumsHead::read_at(file, offset)? else { return Ok(None) };
        Ok(DaySums::decode(read_up_to(file, offset, head.bytes)?.into()))
    }

    /// The encoded sums.
    pub fn decompress(&self) -> io::Result<Vec<u8>> {
        decompress(&self.stored[HEAD_BYTES..], self.head.plain_bytes)
    }
}

/// A node's files of daily sums. No two cover the same row. Only one thread at a time changes them.
pub struct DaySumFiles {
    disk: Arc<dyn Disk>,
    /// By their first row. Never held during a call of the disk.
    heads: Mutex<BTreeMap<u64, SumsHead>>,
}

fn path_of(first: u64) -> String {
    format!("{DIR}/{first:020}.sums")
}

impl DaySumFiles {
    /// Finds the files. Changes nothing.
    pub fn open(disk: Arc<dyn Disk>) -> io::Result<DaySumFiles> {
        let names = if disk.list("")?.iter().any(|name| name == DIR) { disk.list(DIR)? } else { Vec::new() };
        let mut heads = BTreeMap::new();
        for path in names.iter().filter(|name| name.ends_with(".sums")).map(|name| format!("{DIR}/{name}")) {
            match SumsHead::read_at(disk.open(&path)?.as_ref(), 0)? {
                Some(head) if path == path_of(head.numbers.start) => {
                    heads.insert(head.numbers.start, head);
                }
                _ => warn_of_damage(&path),
            }
        }
        Ok(DaySumFiles { disk, heads: Mutex::new(heads) })
    }

    /// Their heads, oldest first.
    pub fn list(&self) -> Vec<SumsHead> {
        self.heads.lock().values().cloned().collect()
    }

    /// The size of all files.
    pub fn bytes(&self) -> u64 {
        self.heads.lock().values().map(|head| head.bytes as u64).sum()
    }

    /// The rows of a range that no file covers.
    pub fn missing(&self, numbers: Numbers) -> Vec<Numbers> {
        without(numbers, self.heads.lock().values().map(|head| head.numbers.clone()))
    }

    /// The sums that begin with this row. They may cover more rows than they did earlier. `None`: they are removed or damaged.
    pub fn read(&self, first: u64) -> io::Result<Option<DaySums>> {
        let sums = match self.disk.open(&path_of(first)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => DaySums::read_at(file?.as_ref(), 0)?,
        };
        if sums.is_none() {
            warn_of_damage(&path_of(first));
        }
        Ok(sums)
    }

    /// Makes sums durable. They replace all others that have one of their rows.
    pub fn put(&self, DaySums { head, stored }: &DaySums) -> io::Result<()> {
        let partial = format!("{DIR}/partial");
        self.disk.create_dir(DIR)?;
        self.disk.sync_dir("")?;
        self.remove_file(&partial)?;
        let file = self.disk.create(&partial)?;
        file.write_at(0, stored)?;
        file.sync()?;
        for other in self.list() {
            if overlap(&other.numbers, &head.numbers) && other.numbers.start != head.numbers.start {
                self.remove(&other)?;
            }
        }
        self.disk.rename(&partial, &path_of(head.numbers.start))?;
        self.heads.lock().insert(head.numbers.start, head.clone());
        self.disk.sync_dir(DIR)
    }

    /// Removes the file with this head.
    pub fn remove(&self, head: &SumsHead) -> io::Result<()> {
        self.heads.lock().remove(&head.numbers.start);
        self.remove_file(&path_of(head.numbers.start))?;
        self.disk.sync_dir(DIR)
    }

    fn remove_file(&self, path: &str) -> io::Result<()> {
        match self.disk.remove(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

fn warn_of_damage(file: &str) {
    tracing::warn!(
        file,
        "daily sums of the usage record are damaged; on this node, reports for that day fail"
    );
}
