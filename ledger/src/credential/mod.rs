//! Credentials: the keys of callers, and who each key belongs to.
//!
//! The book has only the hash of a secret, never the secret.

pub mod expiring;

use std::fmt;

use sha2::{Digest, Sha256};

use crate::ids::{ActorName, CredentialId, LimitId, TenantId, UserId};
use crate::labels::{KEY, Labels};
use crate::plan::Override;

/// The SHA-256 of a secret.
///
/// One round of a fast hash without salt is enough: a secret has 32 random bytes, too many to try out or to have in a table.
/// Slow hashes are for passwords that people choose, and one would cost time in every request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecretHash(pub [u8; 32]);

impl SecretHash {
    /// The hash of a whole secret, including the text before its random part.
    pub fn of(secret: &str) -> Self {
        SecretHash(Sha256::digest(secret).into())
    }
}

/// Leaves the hash out of logs. This is a precaution: a secret cannot be computed from its hash.
impl fmt::Debug for SecretHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hash)")
    }
}

/// Who a credential belongs to. All but the first two need [`ACCESS_ROLES`](crate::rules::ACCESS_ROLES).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holder {
    /// For a tenant.
    Tenant {
        /// The tenant that pays for every request made with it.
        tenant: TenantId,
        /// The user that it belongs to; `None`: no user, so that limits of the user level do not apply.
        user: Option<UserId>,
    },
    /// For an operator of the cluster, who may see and adjust every tenant.
    Operator,
    /// For a gateway, which reserves for all tenants.
    Gateway,
    /// For somebody who reads everything but secrets.
    Observer,
    /// For an operator who may also change the members and take backups.
    Admin,
}

impl Holder {
    /// The tenant; `None` for all other holders.
    pub fn tenant(&self) -> Option<&TenantId> {
        match self {
            Holder::Tenant { tenant, .. } => Some(tenant),
            Holder::Operator | Holder::Gateway | Holder::Observer | Holder::Admin => None,
        }
    }
}

/// The content of a credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credential {
    /// The hash of the secret that a caller sends.
    pub secret_hash: SecretHash,
    /// Who it belongs to.
    pub holder: Holder,
    /// A human-readable label; may be empty.
    pub label: String,
    /// Book time at which it expires, ms; `None`: never.
    pub expires_at_ms: Option<u64>,
}

/// Options that only a tenant's key can have. They need rules version 10.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyOptions {
    /// Whether it is for forwarded requests only: its holder can neither reserve nor report.
    pub forward_only: bool,
    /// Whether its holder is a front end that may name the user of each forwarded request. Only for a key without a user.
    pub names_users: bool,
    /// The labels of every request that is made with it, besides [`KEY`].
    pub labels: Labels,
    /// Set if the key may make child keys: the label that has the id of each child.
    pub makes_keys: Option<String>,
    /// The key that has made this one. Only [`SetChildKey`] sets it.
    pub parent: Option<CredentialId>,
}

impl KeyOptions {
    /// All labels of a key with these options and this name. A child's requests count as its parent's.
    pub fn labels_of(&self, id: &CredentialId) -> Labels {
        self.labels.joined(&Labels::from_sorted([(KEY, self.parent.as_ref().unwrap_or(id).as_str())]))
    }
}

/// See [`Command::SetChildKey`](crate::Command::SetChildKey).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetChildKey {
    /// `PARENT.NAME`.
    pub id: CredentialId,
    /// Finds the parent. With its name, a command that is under way during a rotation could leave a child behind.
    pub parent_secret_hash: SecretHash,
    /// The hash of the child's own secret.
    pub secret_hash: SecretHash,
    /// Book time at which it expires, ms; `None`: after the usual time.
    pub expires_at_ms: Option<u64>,
    /// They replace the child's amounts.
    pub amounts: Vec<(LimitId, Override)>,
}

/// Whether an id is `PARENT.NAME`, and NAME has no dot.
pub fn is_child_id(id: &str, parent: &str) -> bool {
    id.rsplit_once('.').is_some_and(|(front, name)| front == parent && !name.is_empty())
}

/// See [`Command::SetKeyExpiry`](crate::Command::SetKeyExpiry).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetKeyExpiry {
    /// The name of the credential.
    pub id: CredentialId,
    /// Book time at which it expires, ms; `None`: never.
    pub expires_at_ms: Option<u64>,
    /// Who asked for it.
    pub actor: ActorName,
}

/// A credential as the book stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialRow {
    /// Its name.
    pub id: CredentialId,
    /// What was set.
    pub credential: Credential,
    /// The options of a tenant's key. They stay when the secret is replaced.
    pub options: KeyOptions,
    /// Book time at which the id was first set, ms.
    pub created_at_ms: u64,
    /// Book time of the last change, ms: of a new secret, for example. A change of only its expiry does not count.
    pub set_at_ms: u64,
    /// Who made the last change.
    pub actor: ActorName,
}

impl CredentialRow {
    /// For a child key: the label that has its id.
    pub fn find_child_label(&self) -> Option<&str> {
        self.options.parent.as_ref()?;
        self.options.labels.iter().find(|(_, value)| *value == self.id.as_str()).map(|(name, _)| name)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::command::{Command, SetCredential};
    use crate::rules::ACCESS_ROLES;

    #[test]
    fn members_of_earlier_releases_get_only_holders_that_they_know() {
        let need = |holder| {
            let secret_hash = SecretHash::of("one");
            let credential = Credential { secret_hash, holder, label: String::new(), expires_at_ms: None };
            let (id, actor) = ("k1".parse().unwrap(), "ops".parse().unwrap());
            Command::SetCredential(SetCredential { id, credential, actor }).need_beyond(ACCESS_ROLES - 1)
        };
        let tenant = Holder::Tenant { tenant: "acme".parse().unwrap(), user: None };
        assert_eq!((need(tenant), need(Holder::Operator)), (None, None));
        for holder in [Holder::Gateway, Holder::Observer, Holder::Admin] {
            assert_eq!(need(holder).unwrap().rules_version, ACCESS_ROLES);
        }
    }

    #[test]
    fn the_hash_is_that_of_everybody_else_and_is_not_shown() {
        let hash = SecretHash::of("abc");
        assert_eq!(hash.0[..4], [0xba, 0x78, 0x16, 0xbf], "FIPS 180-4, B.1");
        assert_eq!(format!("{hash:?}"), "(hash)");
    }
}
