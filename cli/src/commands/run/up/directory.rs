//! The directory in which `holdfast up` keeps its ledger and its secrets. Each step of the first start can be repeated,
//! so `up` can start again after a crash at any point.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use holdfast_node::storage::{DirectoryLock, LockError, is_system_entry, read_secret, write_secret};

use crate::failure::{Failure, Outcome};
use crate::installation::ADMIN_KEY;

pub const GATEWAY_KEY: &str = "gateway.key";
pub const BACKUPS: &str = "backups";

/// Releases before 0.10.0 made this file. It has signed the ids of stored objects, so it stays in use.
pub const IDS_SECRET: &str = "ids.secret";

/// This file exists once the ledger has its plan. From then on, an empty `node/` means that data was lost, so no new
/// ledger is created.
pub const FOUNDED: &str = "founded";

/// A new secret is written to this file, which is then renamed.
const NEW: &str = "new.tmp";

/// The absolute path of the directory. `None`: `holdfast` in the user's data directory.
pub fn locate(path: Option<PathBuf>) -> Outcome<PathBuf> {
    let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let data_home = || variable("XDG_DATA_HOME").or_else(|| Some(variable("HOME")?.join(".local/share")));
    let path =
        path.or_else(|| Some(data_home()?.join("holdfast"))).and_then(|path| std::path::absolute(path).ok());
    path.ok_or_else(|| Failure::usage("there is no directory for the data").advise("Pass --dir DIR."))
}

/// A locked directory.
pub struct Directory {
    pub path: PathBuf,
    _lock: DirectoryLock,
}

impl Directory {
    /// Locks the directory, and creates it if it does not exist. Refuses an installation of another user, and a directory that has
    /// other files but no installation.
    pub fn open(path: PathBuf) -> Outcome<Directory> {
        let refused =
            |why: &str, advice: &str| Failure::failed(format!("{} {why}", path.display())).advise(advice);
        let installation_files =
            [GATEWAY_KEY, ADMIN_KEY, FOUNDED].map(|name| path.join(name).metadata().ok());
        let mut names = path.read_dir().into_iter().flatten().flatten().map(|entry| entry.file_name());
        // Files of root would keep the real owner from starting.
        match installation_files.iter().flatten().next() {
            Some(file) if file.uid() != rustix::process::geteuid().as_raw() => {
                return Err(refused(
                    &format!("belongs to the user with id {}", file.uid()),
                    "Run this command as that user.",
                ));
            }
            None if names.any(|name| name != "lock" && name != NEW && !is_system_entry(name)) => {
                return Err(refused(
                    "has files that `holdfast up` has not made",
                    "Pass an empty directory with --dir.",
                ));
            }
            _ => {}
        }
        match DirectoryLock::acquire(&path) {
            Ok(lock) => Ok(Directory { path, _lock: lock }),
            Err(LockError::InUse { holder, .. }) => {
                Err(refused(&format!("is in use by {holder}"), "Stop that process, or pass another --dir."))
            }
            Err(LockError::Io { error, .. }) => Err(refused(
                &format!("cannot be used: {error}"),
                "Run this command as its owner, or pass another --dir.",
            )),
        }
    }

    /// The secret in a file. Makes a new one for the key `id` if the file is missing.
    pub fn secret(&self, name: &str, id: &str) -> Outcome<String> {
        let path = self.path.join(name);
        let new = self.path.join(NEW);
        let read_or_make = || match read_secret(&path)?.as_deref().map(str::trim) {
            Some("") => Err(io::Error::other("it is empty; remove it to get a new secret")),
            Some(secret) => Ok(secret.to_owned()),
            None => {
                let secret = holdfast_client::new_secret(&id.parse().map_err(io::Error::other)?)
                    .map_err(io::Error::other)?;
                std::fs::remove_file(&new).ok();
                write_secret(&new, &format!("{secret}\n"))?;
                std::fs::rename(&new, &path)?;
                std::fs::File::open(&self.path)?.sync_all().map(|()| secret)
            }
        };
        read_or_make().map_err(|error| Failure::failed(format!("cannot use {}: {error}", path.display())))
    }

    /// Replaces the secret in a file.
    pub fn new_secret(&self, name: &str, id: &str) -> Outcome<String> {
        let path = self.path.join(name);
        std::fs::remove_file(&path)
            .map_err(|error| Failure::failed(format!("cannot replace {}: {error}", path.display())))?;
        self.secret(name, id)
    }

    pub fn is_founded(&self) -> bool {
        self.path.join(FOUNDED).exists()
    }

    pub fn mark_founded(&self) -> io::Result<()> {
        if self.is_founded() {
            return Ok(());
        }
        write_secret(&self.path.join(FOUNDED), "")
    }
}
