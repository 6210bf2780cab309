//! Reads, appends to and removes the segments of a node's usage record, and tracks which rows they have.
//!
//! Segments may overlap, so each is identified by a *serial* number. A segment is *open* while blocks are appended to
//! it. Closing it puts its last row into its file name.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use super::block::Head;
use super::segment::{DIR, Segment, find_blocks};
use super::{Block, Numbers, without};
use crate::storage::disk::{Disk, DiskFile, read_up_to};

/// The name prefix of an empty marker file. The rest of the name is the number of the first row that is kept.
const FIRST: &str = "first-";

/// The name prefix of the marker file for the first row that a restore has not lost.
const LOST: &str = "lost-before-";

/// When a segment is closed.
#[derive(Clone, Copy, Debug)]
pub struct SegmentBounds {
    /// At this size.
    pub bytes: u64,
    /// When its first block is this old, ms.
    pub age_ms: u64,
}

/// The segments.
pub struct Segments {
    disk: Arc<dyn Disk>,
    /// Never held during a call of the disk, so that metrics work while the disk hangs.
    state: Mutex<State>,
    /// Held while a file is opened or gets another name. Taken before `state`.
    names: Mutex<()>,
}

struct State {
    lost_before: u64,
    first_kept: u64,
    next_serial: u64,
    all: Vec<Segment>,
    /// The serials of segments that an earlier process has left open.
    left_open: Vec<u64>,
}

impl State {
    fn get(&mut self, serial: u64) -> Option<&mut Segment> {
        self.all.iter_mut().rev().find(|segment| segment.serial == serial)
    }
}

/// Whether an error means that data is lost. Other errors, such as too many open files, may be temporary.
fn is_damage(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
        || error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

impl Segments {
    /// Finds the segments. Changes nothing, since the node may yet refuse to start.
    pub fn open(disk: Arc<dyn Disk>) -> io::Result<Segments> {
        let names = if disk.list("")?.iter().any(|name| name == DIR) { disk.list(DIR)? } else { Vec::new() };
        let read_marker = |prefix| {
            names.iter().filter_map(|name| name.strip_prefix(prefix)?.parse().ok()).max().unwrap_or(1)
        };
        let first_kept = read_marker(FIRST);
        let lost_before = read_marker(LOST);
        let mut state =
            State { lost_before, first_kept, next_serial: 1, all: Vec::new(), left_open: Vec::new() };
        for mut segment in names.iter().filter_map(|name| Segment::from_file_name(name)) {
            state.next_serial = state.next_serial.max(segment.serial.saturating_add(1));
            let file = disk.open(&segment.path())?;
            if segment.is_open {
                // Any of its blocks may be torn. The log still has their rows, but only until the next snapshot.
                let mut blocks = Vec::new();
                for (offset, head) in find_blocks(file.as_ref())? {
                    blocks.extend(read_block(file.as_ref(), offset, &head)?.map(|_| (offset, head)));
                }
                segment.numbers.end =
                    blocks.last().map_or(segment.numbers.start, |(_, head)| head.numbers.end);
                file.sync()?;
                segment.set_blocks(blocks);
                state.left_open.push(segment.serial);
            }
            segment.bytes = file.size()?;
            state.all.push(segment);
        }
        Ok(Segments { disk, state: Mutex::new(state), names: Mutex::new(()) })
    }

    /// Closes the segments that an earlier process has left open.
    pub fn close_left(&self) -> io::Result<()> {
        let left = std::mem::take(&mut self.state.lock().left_open);
        for serial in left {
            self.close(serial)?;
        }
        Ok(())
    }

    /// Renames a synced segment to its final name, or removes it if it is empty. After a crash it may have the old name
    /// again, and is closed once more.
    fn close(&self, serial: u64) -> io::Result<()> {
        let _names = self.names.lock();
        let mut state = self.state.lock();
        let Some(segment) = state.get(serial) else { return Ok(()) };
        let path = segment.path();
        if segment.numbers.is_empty() {
            state.all.retain(|segment| segment.serial != serial);
            drop(state);
            return self.disk.remove(&path);
        }
        segment.is_open = false;
        let closed = segment.path();
        drop(state);
        match self.disk.rename(&path, &closed) {
            // The next read finds that its rows are missing.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            renamed => renamed,
        }
    }

    /// Retention has removed the rows before this one.
    pub fn first_kept(&self) -> u64 {
        self.state.lock().first_kept
    }

    /// A restore has lost the rows before this one.
    pub(crate) fn lost_before(&self) -> u64 {
        self.state.lock().lost_before
    }

    pub(crate) fn note_lost_before(&self, number: u64) -> io::Result<()> {
        if number > self.lost_before() {
            self.create(&format!("{DIR}/{LOST}{number:020}"))?;
            self.state.lock().lost_before = number;
        }
        Ok(())
    }

    /// The size of all segments.
    pub fn bytes(&self) -> u64 {
        self.state.lock().all.iter().map(|segment| segment.bytes).sum()
    }

    /// The rows of a range that are not removed and in no segment.
    pub fn missing(&self, numbers: Numbers) -> Vec<Numbers> {
        let state = self.state.lock();
        let near = state.all.iter().filter(|segment| segment.numbers.end > numbers.start);
        without(numbers.start.max(state.first_kept)..numbers.end, near.flat_map(Segment::intact_rows))
    }

    /// The block with a row. `None`: the row is missing, also if this call has found the damage.
    pub fn read(&self, number: u64) -> io::Result<Option<Block>> {
        loop {
            // Each round tries a segment that should have the row. Damage is noted in the segment, so the next round
            // tries another one.
            let (serial, file, block_location) = {
                let _names = self.names.lock();
                let state = self.state.lock();
                let Some(segment) = state.all.iter().rfind(|segment| segment.has(number)) else {
                    return Ok(None);
                };
                let find = |blocks: &Vec<(u64, Head)>| {
                    blocks.iter().find(|(_, head)| head.numbers.contains(&number)).cloned()
                };
                let serial = segment.serial;
                let path = segment.path();
                let block_location = segment.blocks.as_ref().and_then(find);
                drop(state);
                match self.disk.open(&path) {
                    Ok(file) => (serial, file, block_location),
                    Err(error) if is_damage(&error) => {
                        if let Some(segment) = self.state.lock().get(serial) {
                            segment.note_damage(segment.numbers.clone());
                            segment.bytes = 0;
                        }
                        continue;
                    }
                    Err(error) => return Err(error),
                }
            };

            // On the first read of a segment, the offsets of its blocks are unknown. Find them and try again.
            let Some((offset, head)) = block_location else {
                let blocks = find_blocks(file.as_ref())
                    .or_else(|error| if is_damage(&error) { Ok(Vec::new()) } else { Err(error) })?;
                if let Some(segment) = self.state.lock().get(serial) {
                    segment.set_blocks(blocks.clone());
                }
                continue;
            };

            // Read the block. `None` means that it is damaged.
            match read_block(file.as_ref(), offset, &head)? {
                Some(block) => return Ok(Some(block)),
                None => {
                    if let Some(segment) = self.state.lock().get(serial) {
                        segment.note_damage(head.numbers.clone());
                    }
                }
            }
        }
    }

    /// The time of the block with a row, ms. It reads that block only once.
    pub fn time_of(&self, number: u64) -> Option<u64> {
        let cached_time_ms = {
            let state = self.state.lock();
            let mut heads = state
                .all
                .iter()
                .filter(|segment| segment.has(number))
                .flat_map(|segment| segment.blocks.iter().flatten());
            heads.find(|(_, head)| head.numbers.contains(&number)).map(|(_, head)| head.at_ms)
        };
        cached_time_ms.or_else(|| Some(self.read(number).ok()??.at_ms()))
    }

    /// The rows of the closed segment that ends first.
    pub fn oldest(&self) -> Option<Numbers> {
        let state = self.state.lock();
        let closed = state.all.iter().filter(|segment| !segment.is_open);
        closed.min_by_key(|segment| segment.numbers.end).map(|segment| segment.numbers.clone())
    }

    /// Marks the rows before `number` as removed. Deletes the closed segments that have only such rows, and the
    /// previous marker file.
    pub fn remove_before(&self, number: u64) -> io::Result<()> {
        let old_first_kept = self.first_kept();
        if number > old_first_kept {
            self.create(&format!("{DIR}/{FIRST}{number:020}"))?;
            self.state.lock().first_kept = number;
        }
        let _names = self.names.lock();
        let is_obsolete =
            |segment: &mut Segment| !segment.is_open && segment.numbers.end <= number.max(old_first_kept);
        let obsolete_paths: Vec<String> =
            self.state.lock().all.extract_if(.., is_obsolete).map(|segment| segment.path()).collect();
        for path in obsolete_paths
            .into_iter()
            .chain((number > old_first_kept).then(|| format!("{DIR}/{FIRST}{old_first_kept:020}")))
        {
            self.disk
                .remove(&path)
                .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
        }
        Ok(())
    }

    /// Creates a file whose name is durable.
    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.create_dir(DIR)?;
        self.disk.sync_dir("")?;
        let file = self.disk.create(path)?;
        self.disk.sync_dir(DIR)?;
        Ok(file)
    }
}

/// The intact blocks of any file with blocks.
pub(crate) fn intact_blocks(file: &dyn DiskFile) -> io::Result<impl Iterator<Item = io::Result<Block>>> {
    Ok(find_blocks(file)?
        .into_iter()
        .filter_map(|(offset, head)| read_block(file, offset, &head).transpose()))
}

/// `None`: the block is damaged.
fn read_block(file: &dyn DiskFile, offset: u64, head: &Head) -> io::Result<Option<Block>> {
    match read_up_to(file, offset, head.bytes) {
        Ok(bytes) => Ok(Block::decode(bytes.into()).filter(|block| block.numbers() == head.numbers)),
        Err(error) if is_damage(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Appends blocks to a segment of its own. After an error it must not be used again.
pub struct Appender {
    segments: Arc<Segments>,
    bounds: SegmentBounds,
    open: Option<OpenSegment>,
}

struct OpenSegment {
    serial: u64,
    file: Arc<dyn DiskFile>,
    bytes: u64,
    /// The number of its next row.
    next: u64,
    /// The time of its first block, ms.
    began_ms: u64,
}

impl Appender {
    /// It has no segment until its first block.
    pub fn new(segments: Arc<Segments>, bounds: SegmentBounds) -> Appender {
        Appender { segments, bounds, open: None }
    }

    /// Writes those rows of a block that are missing. They are durable after [`Appender::sync`]. Returns whether there were any.
    pub fn append(&mut self, block: &Block) -> io::Result<bool> {
        let missing = self.segments.missing(block.numbers());
        for numbers in &missing {
            self.write(&block.part(numbers.clone())?)?;
        }
        Ok(!missing.is_empty())
    }

    fn write(&mut self, block: &Block) -> io::Result<()> {
        let numbers = block.numbers();
        let stored = block.encode()?;
        let head = Head::read(&stored).ok_or_else(|| io::Error::other("a block of rows is too large"))?;
        if self.open.as_ref().is_some_and(|open| open.next != numbers.start) {
            self.close()?;
        }
        self.close_if_due(block.at_ms())?;
        let open = match self.open.take() {
            Some(open) => open,
            None => self.begin(block)?,
        };
        let open = self.open.insert(open);
        open.file.write_at(open.bytes, &stored)?;
        let offset = open.bytes;
        open.bytes = offset + stored.len() as u64;
        open.next = numbers.end;
        if let Some(segment) = self.segments.state.lock().get(open.serial) {
            segment.bytes = open.bytes;
            segment.numbers.end = open.next;
            segment.blocks.get_or_insert_default().push((offset, head));
        }
        Ok(())
    }

    fn begin(&self, block: &Block) -> io::Result<OpenSegment> {
        let first = block.numbers().start;
        let mut state = self.segments.state.lock();
        let segment = Segment::new(state.next_serial, first..first, true);
        let serial = segment.serial;
        let path = segment.path();
        state.next_serial += 1;
        state.all.push(segment);
        drop(state);
        Ok(OpenSegment {
            serial,
            file: self.segments.create(&path)?,
            bytes: 0,
            next: first,
            began_ms: block.at_ms(),
        })
    }

    /// Makes all that was appended durable.
    pub fn sync(&self) -> io::Result<()> {
        self.open.as_ref().map_or(Ok(()), |open| open.file.sync())
    }

    /// Closes its segment if that is large or old enough at `now_ms`. Retention removes only closed segments.
    pub fn close_if_due(&mut self, now_ms: u64) -> io::Result<()> {
        let SegmentBounds { bytes, age_ms } = self.bounds;
        let is_due =
            |open: &OpenSegment| open.bytes >= bytes || now_ms.saturating_sub(open.began_ms) >= age_ms;
        if self.open.as_ref().is_some_and(is_due) { self.close() } else { Ok(()) }
    }

    /// Syncs and closes its segment.
    pub fn close(&mut self) -> io::Result<()> {
        self.sync()?;
        self.open.take().map_or(Ok(()), |open| self.segments.close(open.serial))
    }
}
