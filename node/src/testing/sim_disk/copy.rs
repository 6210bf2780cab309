//! Copies of a simulated disk, like those in a snapshot of a virtual machine.

use std::io;

use super::SimDisk;
use crate::storage::disk::Disk;

impl SimDisk {
    /// Another disk with the same files, all of them durable. Later changes of either disk do not affect the other.
    ///
    /// # Errors
    /// The power is off.
    pub fn copy(&self) -> io::Result<SimDisk> {
        let copy = SimDisk::new();
        copy_directory(self, &copy, "")?;
        Ok(copy)
    }
}

fn copy_directory(from: &SimDisk, to: &SimDisk, directory: &str) -> io::Result<()> {
    for name in from.list(directory)? {
        let path = if directory.is_empty() { name } else { format!("{directory}/{name}") };
        match from.contents(&path) {
            Some(bytes) => {
                let file = to.create(&path)?;
                file.write_at(0, &bytes)?;
                file.sync()?;
            }
            None => {
                to.create_dir(&path)?;
                copy_directory(from, to, &path)?;
            }
        }
    }
    to.sync_dir(directory)
}
