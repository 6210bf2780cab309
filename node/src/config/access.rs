//! Who may call a node.

use holdfast_ledger::credential::SecretHash;
use holdfast_proto::spelling::Spelling;
use serde::{Deserialize, Serialize};

use crate::signer::decode_digits;

/// Who may call the node on its ports for clients and for HTTP.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessPolicy {
    /// Whether calls need a role.
    pub mode: AccessMode,
    /// The SHA-256 of a secret that has the role admin, as hexadecimal digits; empty: none. For the first admin of a cluster.
    pub admin_hash: String,
    /// An admin's certificate whose expiry the metrics show; empty: none. It gives no access.
    #[serde(default)]
    pub watched_cert: std::path::PathBuf,
    /// Whether a closed node may serve its peers without TLS beyond loopback. Whoever reaches that port can change the ledger.
    #[serde(default)]
    pub peers_without_tls: bool,
    /// Whether the names of users are put into ASCII lower case.
    #[serde(default)]
    pub lower_case_users: bool,
}

/// Whether calls need a role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccessMode {
    /// Open, but only on loopback. A node with another address does not start.
    #[default]
    Auto,
    /// Calls need no role. Everybody who reaches the ports may do everything.
    Open,
    /// Calls need a role.
    Closed,
}

impl AccessPolicy {
    pub(crate) fn spelling(&self) -> Spelling {
        Spelling::of(self.lower_case_users)
    }

    /// The hash of the secret that has the role admin.
    ///
    /// # Errors
    /// What is wrong with `admin_hash`. Does not contain its text, which may be a secret by mistake.
    pub fn admin_hash(&self) -> Result<Option<SecretHash>, &'static str> {
        match self.admin_hash.as_str() {
            "" => Ok(None),
            text => match decode_digits(text) {
                Some(hash) => Ok(Some(SecretHash(hash))),
                None => Err(
                    "is not a SHA-256; must be the 64 hexadecimal digits that `sha256sum` prints for the secret",
                ),
            },
        }
    }
}
