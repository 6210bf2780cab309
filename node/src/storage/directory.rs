//! Creates directories so that they survive a power loss.

use std::ffi::OsStr;
use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// Creates a directory with its missing parents, readable by its owner only. A new name is durable only after its own parent was
/// synced, so this syncs the parent of each directory that it creates.
pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    let missing = missing_directories(path);
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    for created in &missing {
        sync_directory(&parent(created))?;
    }
    Ok(())
}

/// The directories of `path` that do not exist, the outermost first.
fn missing_directories(path: &Path) -> Vec<PathBuf> {
    let mut missing: Vec<_> = path
        .ancestors()
        .take_while(|part| !part.as_os_str().is_empty() && !part.exists())
        .map(Path::to_owned)
        .collect();
    missing.reverse();
    missing
}

fn parent(path: &Path) -> PathBuf {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new(".")).to_owned()
}

/// Makes the names in a directory durable.
pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    holdfast_open_files::patiently(|| File::open(path))?.sync_all()
}

/// Whether the system puts this entry into a directory that is otherwise empty: ext4 does so, and the Finder of macOS.
pub fn is_system_entry(name: impl AsRef<OsStr>) -> bool {
    ["lost+found", ".DS_Store"].iter().any(|known| name.as_ref() == *known)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn the_parent_of_each_new_directory_is_synced() {
        let folder = tempfile::tempdir().unwrap();
        let at = |path: &str| folder.path().join(path);
        assert_eq!(missing_directories(&at("a/b/c")), [at("a"), at("a/b"), at("a/b/c")]);
        assert_eq!(parent(&at("a")), folder.path());
        create_directory(&at("a/b/c")).unwrap();
        assert!(at("a/b/c").is_dir());
        assert_eq!(at("a").metadata().unwrap().permissions().mode() & 0o777, 0o700);
        assert!(missing_directories(&at("a/b/c")).is_empty());
        assert_eq!(missing_directories(Path::new("no-such-directory")), [PathBuf::from("no-such-directory")]);
        assert_eq!(parent(Path::new("no-such-directory")), PathBuf::from("."));
    }
}
