//! The identity file of a data directory. The node writes it before anything else, and checks it before anything else.
//!
//! A member that lost its disk and returns under its old id could vote twice in a term, or lose acknowledged commands. Raft
//! cannot detect that. So each new directory gets a disk id, a random number, which the membership and every message between
//! members contain. Both ends refuse a disk that the membership does not contain. Layout: node/FORMATS.md.

use std::{fmt, io};

use super::directory::is_system_entry;
use super::disk::{Disk, read_whole};
use super::lock;
use crate::limits::CLUSTER_ID_BYTES_MAX;

const FILE: &str = "identity";
const TEMPORARY: &str = "identity.tmp";
const HEADING: &str = "holdfast identity ";
const VERSION: u16 = 1;
const CHECKSUM: &str = "crc32c ";
/// Much larger than a file with the longest cluster id.
const FILE_BYTES_MAX: u64 = 4_096;

/// Names that may be in an empty data directory.
const NOT_DATA: [&str; 3] = [lock::FILE, TEMPORARY, HISTORY];

/// The directory of the history index. It does not count as data, because the node can always rebuild the index.
const HISTORY: &str = "history";

/// 128 random bits, drawn when the data directory was made.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DiskId(pub u128);

impl DiskId {
    /// The 16 bytes as in messages and files.
    pub fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// From 16 bytes; `None` for any other length.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Some(DiskId(u128::from_be_bytes(bytes.try_into().ok()?)))
    }
}

impl fmt::Display for DiskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for DiskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A member of a cluster on one disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's configured name, on one line. Only [`Identity::create`] checks its length.
    pub cluster_id: String,
    /// The member's id. After its disk is lost, the id must never be used again.
    pub node_id: u64,
    /// The disk.
    pub disk_id: DiskId,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} of cluster {:?} on disk {}", self.node_id, self.cluster_id, self.disk_id)
    }
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The disk failed.
    #[error("the identity of the data directory cannot be read or written: {0}")]
    Io(#[from] io::Error),
    /// The directory belongs to another cluster.
    #[error(
        "the directory belongs to cluster {found:?}, but this node is configured for cluster {expected:?}; correct \
         cluster_id or data_dir"
    )]
    WrongCluster {
        /// The cluster id in the directory.
        found: String,
        /// The cluster id in the configuration.
        expected: String,
    },
    /// The directory belongs to another node.
    #[error(
        "the directory belongs to node {found}, but this node is configured as node {expected}; correct node_id \
         or data_dir"
    )]
    WrongNode {
        /// The node id in the directory.
        found: u64,
        /// The node id in the configuration.
        expected: u64,
    },
    /// A newer program wrote the file.
    #[error(
        "the data directory's identity has format version {found}; this program reads up to version {supported}"
    )]
    NewerFormat {
        /// The version found.
        found: u16,
        /// The newest version that this program reads.
        supported: u16,
    },
    /// The file is damaged.
    #[error(
        "the data directory's identity file is damaged: {what}. Restore it, or replace this node by a new one"
    )]
    Damaged {
        /// What is wrong.
        what: &'static str,
    },
    /// The directory has data, but no identity.
    #[error(
        "the data directory has no identity file but is not empty (it holds {found:?}); \
         a node never uses such data. Use an empty directory, or restore the identity file"
    )]
    NotEmpty {
        /// One of the names in the directory.
        found: String,
    },
    /// The directory is empty, and the node was started without `--bootstrap` or `--join`.
    #[error(
        "the data directory is empty. A node never founds a cluster by itself: start it once with --bootstrap \
         (all founding nodes), or with --join (a new node under a new id)"
    )]
    Empty,
    /// The directory has an identity already.
    #[error("the data directory already belongs to node {} of cluster {:?}", .0.node_id, .0.cluster_id)]
    Exists(Identity),
    /// The cluster id is not allowed.
    #[error("a cluster id must have 1 to {CLUSTER_ID_BYTES_MAX} bytes on one line")]
    ClusterId,
}

impl Identity {
    /// The identity of a directory. `None` if the directory is empty. Fails if it has data without an identity.
    pub fn load(disk: &dyn Disk) -> Result<Option<Self>, IdentityError> {
        match disk.open(FILE) {
            Ok(file) => Self::decode(&read_whole(file.as_ref(), FILE_BYTES_MAX)?).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                match disk
                    .list("")?
                    .into_iter()
                    .find(|name| !NOT_DATA.contains(&name.as_str()) && !is_system_entry(name))
                {
                    Some(found) => Err(IdentityError::NotEmpty { found }),
                    None => Ok(None),
                }
            }
            Err(error) => Err(error.into()),
        }
    }

    /// As [`Identity::load`], but fails if the directory belongs to another cluster or node.
    pub fn load_expected(
        disk: &dyn Disk,
        cluster_id: &str,
        node_id: u64,
    ) -> Result<Option<Self>, IdentityError> {
        let Some(identity) = Self::load(disk)? else { return Ok(None) };
        if identity.cluster_id != cluster_id {
            return Err(IdentityError::WrongCluster {
                found: identity.cluster_id,
                expected: cluster_id.to_owned(),
            });
        }
        if identity.node_id != node_id {
            return Err(IdentityError::WrongNode { found: identity.node_id, expected: node_id });
        }
        Ok(Some(identity))
    }

    /// As [`Identity::load_expected`]. If the directory is empty and `may_create` is set, writes a new identity with
    /// `disk_id`.
    pub(crate) fn load_or_create(
        disk: &dyn Disk,
        cluster_id: &str,
        node_id: u64,
        may_create: bool,
        disk_id: impl FnOnce() -> DiskId,
    ) -> Result<Self, IdentityError> {
        if let Some(found) = Self::load_expected(disk, cluster_id, node_id)? {
            return Ok(found);
        }
        if !may_create {
            return Err(IdentityError::Empty);
        }
        let made = Self { cluster_id: cluster_id.to_owned(), node_id, disk_id: disk_id() };
        made.create(disk)?;
        Ok(made)
    }

    /// Writes the identity to an empty directory, durably.
    pub fn create(&self, disk: &dyn Disk) -> Result<(), IdentityError> {
        let length = self.cluster_id.len();
        if length == 0 || length > CLUSTER_ID_BYTES_MAX || self.cluster_id.contains(char::is_control) {
            return Err(IdentityError::ClusterId);
        }
        if let Some(found) = Self::load(disk)? {
            return Err(IdentityError::Exists(found));
        }
        self.write(disk)
    }

    /// Writes the identity, durably. The caller has checked that the directory has no identity, and that its data belongs to this
    /// identity.
    pub(crate) fn write(&self, disk: &dyn Disk) -> Result<(), IdentityError> {
        if disk.list("")?.iter().any(|name| name == TEMPORARY) {
            disk.remove(TEMPORARY)?;
        }
        let file = disk.create(TEMPORARY)?;
        file.write_at(0, self.encode().as_bytes())?;
        file.sync()?;
        disk.rename(TEMPORARY, FILE)?;
        disk.sync_dir("")?;
        Ok(())
    }

    /// The identity as text, so that an operator can read it, with a checksum.
    fn encode(&self) -> String {
        let Self { cluster_id, node_id, disk_id } = self;
        let body = format!("{HEADING}{VERSION}\ncluster {cluster_id}\nnode {node_id}\ndisk {disk_id}\n");
        format!("{body}{CHECKSUM}{:08x}\n", crc32c::crc32c(body.as_bytes()))
    }

    fn decode(bytes: &[u8]) -> Result<Self, IdentityError> {
        let damaged = |what| IdentityError::Damaged { what };
        let text = str::from_utf8(bytes).map_err(|_| damaged("it is not text"))?;
        // Every version has the same first line and the checksum at the end.
        let (body, _) = text.rsplit_once(CHECKSUM).ok_or(damaged("it has no checksum"))?;
        if text != format!("{body}{CHECKSUM}{:08x}\n", crc32c::crc32c(body.as_bytes())) {
            return Err(damaged("the checksum does not match"));
        }
        let mut lines = body.lines();
        let version = lines.next().and_then(|line| line.strip_prefix(HEADING)?.parse().ok());
        match version.ok_or(damaged("its first line is wrong"))? {
            VERSION => {}
            found => return Err(IdentityError::NewerFormat { found, supported: VERSION }),
        }
        let mut value = |key: &str| lines.next()?.strip_prefix(key);
        let cluster = value("cluster ");
        let node_id = value("node ").and_then(|node| node.parse().ok());
        let disk = value("disk ").and_then(|disk| u128::from_str_radix(disk, 16).ok());
        let (Some(cluster), Some(node_id), Some(disk)) = (cluster, node_id, disk) else {
            return Err(damaged("a line cannot be read"));
        };
        Ok(Self { cluster_id: cluster.to_owned(), node_id, disk_id: DiskId(disk) })
    }
}
