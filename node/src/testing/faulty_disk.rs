//! A disk that fails as a test orders it, for tests that start real processes.
//!
//! The environment variable [`VARIABLE`] names a file. While the file has one of these words, the disk behaves like this:
//!
//! | word | |
//! | --- | --- |
//! | `lose` | writes stay in the process until they are synced, so that killing the process is a power loss |
//! | `full` | the disk has no room |
//! | `fail` | writes and syncs fail |
//! | `slow MS` | each sync of a file takes so many milliseconds longer |
//! | `hang`, `hang PREFIX` | writes and syncs wait until the order ends: of all files, or of those whose path begins like this |
//!
//! Only the contents of files are lost, not their names. Release builds ignore the variable.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::storage::disk::{Disk, DiskFile, DiskSpace};

/// The environment variable with the path of the file with the orders.
pub const VARIABLE: &str = "HOLDFAST_TEST_DISK";

/// How often a hanging operation reads the orders.
const HANG_POLL: Duration = Duration::from_millis(50);

/// The disk itself, or a [`TestDisk`] if the environment asks for one. `pause` blocks the thread.
pub(crate) fn wrap_if_requested(disk: Arc<dyn Disk>, pause: fn(Duration)) -> Arc<dyn Disk> {
    let orders = if cfg!(debug_assertions) { std::env::var_os(VARIABLE) } else { None };
    let Some(orders) = orders.map(PathBuf::from) else { return disk };
    tracing::warn!("this process takes orders for its disk from {}", orders.display());
    Arc::new(TestDisk { disk, orders: Arc::new(Orders { file: orders, pause: Some(pause) }) })
}

struct Orders {
    file: PathBuf,
    /// Only the disk of a real process has it, and can hang. The simulator's one thread must never block.
    pause: Option<fn(Duration)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Obey,
    Lose,
    Full,
    Fail,
    Hang,
    Slow(Duration),
}

/// A disk that follows the orders in a file. All calls that it does not refuse go to another disk.
pub struct TestDisk {
    disk: Arc<dyn Disk>,
    orders: Arc<Orders>,
}

impl TestDisk {
    /// Uses `disk`, and the orders in the file `orders`. Without the file there are none.
    pub fn new(disk: Arc<dyn Disk>, orders: PathBuf) -> Self {
        TestDisk { disk, orders: Arc::new(Orders { file: orders, pause: None }) }
    }

    fn file(&self, path: &str, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(TestFile {
            path: path.to_owned(),
            file,
            orders: Arc::clone(&self.orders),
            held: Mutex::new(Vec::new()),
        })
    }
}

fn read_order(orders: &Orders, path: &str) -> Order {
    match std::fs::read_to_string(&orders.file).as_deref().map(str::trim) {
        Ok("lose") => Order::Lose,
        Ok("full") => Order::Full,
        Ok("fail") => Order::Fail,
        Ok(words) if words.strip_prefix("hang").is_some_and(|prefix| path.starts_with(prefix.trim())) => {
            Order::Hang
        }
        Ok(words) => match words.strip_prefix("slow ").and_then(|ms| ms.parse().ok()) {
            Some(ms) => Order::Slow(Duration::from_millis(ms)),
            None => Order::Obey,
        },
        Err(_) => Order::Obey,
    }
}

/// Reads the current order. Returns an error if the order makes the call fail.
fn apply_order(orders: &Orders, path: &str) -> io::Result<Order> {
    let mut current = read_order(orders, path);
    while let (Order::Hang, Some(pause)) = (current, orders.pause) {
        pause(HANG_POLL);
        current = read_order(orders, path);
    }
    match current {
        Order::Full => {
            Err(io::Error::new(io::ErrorKind::StorageFull, "no space left on device, as a test ordered"))
        }
        Order::Fail => Err(io::Error::other("input/output error, as a test ordered")),
        order => Ok(order),
    }
}

impl Disk for TestDisk {
    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.create_dir(dir)
    }

    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        apply_order(&self.orders, path)?;
        self.disk.create(path).map(|file| self.file(path, file))
    }

    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(path).map(|file| self.file(path, file))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn space(&self) -> io::Result<Option<DiskSpace>> {
        self.disk.space()
    }
}

struct TestFile {
    path: String,
    file: Arc<dyn DiskFile>,
    orders: Arc<Orders>,
    /// Writes that are not on the disk yet, oldest first: offset and bytes.
    held: Mutex<Vec<(u64, Vec<u8>)>>,
}

impl TestFile {
    fn lock_held_writes(&self) -> MutexGuard<'_, Vec<(u64, Vec<u8>)>> {
        self.held.lock()
    }

    fn write_held(&self, held: &mut Vec<(u64, Vec<u8>)>) -> io::Result<()> {
        for (offset, bytes) in held.drain(..) {
            self.file.write_at(offset, &bytes)?;
        }
        Ok(())
    }
}

impl DiskFile for TestFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let order = apply_order(&self.orders, &self.path)?;
        let mut held = self.lock_held_writes();
        if order == Order::Lose {
            held.push((offset, bytes.to_vec()));
            return Ok(());
        }
        self.write_held(&mut held)?;
        self.file.write_at(offset, bytes)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let held = self.lock_held_writes();
        let mut read = self.file.read_at(offset, buffer)?;
        let end = offset + buffer.len() as u64;
        // Copy the unsynced writes over the bytes from the disk. A hole before such a write reads as zeros.
        for (write_offset, bytes) in held.iter() {
            let from = offset.max(*write_offset);
            let to = end.min(write_offset + bytes.len() as u64);
            if from >= to {
                continue;
            }
            let buffer_range = (from - offset) as usize..(to - offset) as usize;
            if buffer_range.start > read {
                buffer[read..buffer_range.start].fill(0);
            }
            read = read.max(buffer_range.end);
            buffer[buffer_range]
                .copy_from_slice(&bytes[(from - write_offset) as usize..(to - write_offset) as usize]);
        }
        Ok(read)
    }

    fn size(&self) -> io::Result<u64> {
        let held = self.lock_held_writes();
        let ends = held.iter().map(|(offset, bytes)| offset + bytes.len() as u64);
        Ok(ends.fold(self.file.size()?, u64::max))
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        apply_order(&self.orders, &self.path)?;
        self.write_held(&mut self.lock_held_writes())?;
        self.file.truncate(size)
    }

    fn sync(&self) -> io::Result<()> {
        if let (Order::Slow(delay), Some(pause)) = (apply_order(&self.orders, &self.path)?, self.orders.pause)
        {
            pause(delay);
        }
        self.write_held(&mut self.lock_held_writes())?;
        self.file.sync()
    }
}
