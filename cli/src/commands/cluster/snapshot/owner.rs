//! Lets root restore into a service's directory, and leaves files that the service can open.

use std::ffi::OsString;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The data directory as it was before the restore, or else its nearest parent that existed.
pub(super) struct ForeignDirectory {
    path: PathBuf,
    user: u32,
    group: u32,
    earlier_names: Vec<OsString>,
}

impl ForeignDirectory {
    /// `None` unless root writes into a directory of another user.
    pub(super) fn find(data_dir: &Path) -> Option<Self> {
        if !rustix::process::geteuid().is_root() {
            return None;
        }
        let path = std::path::absolute(data_dir).ok()?.ancestors().find(|path| path.exists())?.to_owned();
        let metadata = fs::metadata(&path).ok().filter(|metadata| metadata.uid() != 0)?;
        let earlier_names = fs::read_dir(&path).ok()?.flatten().map(|entry| entry.file_name()).collect();
        Some(ForeignDirectory { path, user: metadata.uid(), group: metadata.gid(), earlier_names })
    }

    /// Gives what is new in the directory to its owner.
    pub(super) fn hand_over_new_files(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if !self.earlier_names.contains(&entry.file_name()) {
                self.hand_over(&entry.path())?;
            }
        }
        Ok(())
    }

    /// Follows no link. A directory changes its owner last, so the user cannot put anything into it meanwhile.
    fn hand_over(&self, path: &Path) -> io::Result<()> {
        let metadata = fs::symlink_metadata(path)?;
        if metadata.uid() != 0 {
            return Ok(());
        }
        if metadata.is_dir() {
            for entry in fs::read_dir(path)? {
                self.hand_over(&entry?.path())?;
            }
        }
        lchown(path, Some(self.user), Some(self.group))
    }
}
