//! Lets root restore into a service's directory, and leaves files that the service can open.
//!
//! The directory's owner can rename what is in it at any time. So each file is checked and changed through one handle.

use std::ffi::{CStr, CString, OsString};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use rustix::fs::{Dir, Mode, OFlags};
use rustix::io::Errno;

/// The data directory as it was before the restore, or else its nearest parent that existed.
pub(super) struct ForeignDirectory {
    handle: File,
    user: u32,
    group: u32,
    /// In a parent: the only entry that the restore makes.
    new_name: Option<OsString>,
    /// Device and number.
    earlier_inodes: Vec<(u64, u64)>,
}

impl ForeignDirectory {
    /// `None` unless root writes into a directory of another user.
    pub(super) fn find(data_dir: &Path) -> Option<Self> {
        if !rustix::process::geteuid().is_root() {
            return None;
        }
        let data_dir = std::path::absolute(data_dir).ok()?;
        let path = data_dir.ancestors().find(|path| path.is_dir())?;
        let new_name = data_dir.strip_prefix(path).ok()?.iter().next().map(ToOwned::to_owned);
        let handle = File::open(path).ok()?;
        let metadata = handle.metadata().ok().filter(|metadata| metadata.uid() != 0)?;
        let earlier = std::fs::read_dir(path).ok()?.flatten().filter_map(|entry| entry.metadata().ok());
        let earlier_inodes = earlier.map(|metadata| (metadata.dev(), metadata.ino())).collect();
        Some(ForeignDirectory {
            handle,
            user: metadata.uid(),
            group: metadata.gid(),
            new_name,
            earlier_inodes,
        })
    }

    /// Gives what the restore has made to the directory's owner.
    pub(super) fn hand_over_new_files(&self) -> io::Result<()> {
        for name in list_names(&self.handle)? {
            if self.new_name.as_ref().is_none_or(|new| new.as_bytes() == name.as_bytes()) {
                self.hand_over(&self.handle, &name)?;
            }
        }
        Ok(())
    }

    /// Leaves out symbolic and hard links. A directory changes its owner after its contents.
    fn hand_over(&self, parent: &File, name: &CStr) -> io::Result<()> {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = match rustix::fs::openat(parent, name, flags, Mode::empty()) {
            Err(Errno::LOOP | Errno::NOENT | Errno::NXIO) => return Ok(()),
            opened => File::from(opened?),
        };
        let metadata = file.metadata()?;
        let is_linked = !metadata.is_dir() && metadata.nlink() > 1;
        if metadata.uid() != 0 || is_linked || self.earlier_inodes.contains(&(metadata.dev(), metadata.ino()))
        {
            return Ok(());
        }
        if metadata.is_dir() {
            for name in list_names(&file)? {
                self.hand_over(&file, &name)?;
            }
        }
        fchown(&file, Some(self.user), Some(self.group))
    }
}

fn list_names(directory: &File) -> io::Result<Vec<CString>> {
    let mut names = Vec::new();
    for entry in Dir::read_from(directory)? {
        names.push(entry?.file_name().to_owned());
    }
    names.retain(|name| !matches!(name.as_bytes(), b"." | b".."));
    Ok(names)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;
    use std::os::unix::fs::{chown, symlink};

    use super::*;

    #[test]
    fn files_of_root_that_are_linked_or_renamed_during_a_restore_stay_with_root() {
        let [home, outside] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let at = |name| home.path().join(name);
        if chown(&home, Some(4711), None).is_err() {
            assert!(ForeignDirectory::find(&at("node")).is_none());
            return;
        }
        fs::write(at("earlier"), "").unwrap();
        fs::write(outside.path().join("secret"), "").unwrap();
        let foreign = ForeignDirectory::find(&at("node")).unwrap();
        fs::create_dir(at("node")).unwrap();
        fs::write(at("node/log"), "").unwrap();
        fs::write(at("unrelated"), "").unwrap();
        fs::rename(at("earlier"), at("node/renamed")).unwrap();
        fs::hard_link(outside.path().join("secret"), at("node/hard")).unwrap();
        symlink(&outside, at("node/soft")).unwrap();
        foreign.hand_over_new_files().unwrap();
        let names = ["node", "node/log", "unrelated", "node/renamed", "node/hard", "node/soft"];
        assert_eq!(names.map(|name| fs::metadata(at(name)).unwrap().uid()), [4711, 4711, 0, 0, 0, 0]);
    }
}
