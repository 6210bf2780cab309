//! Derives names for the events and API keys of people who sign in with SSO. A user's name can be any text, but the
//! ledger accepts only a restricted syntax for these names.

use std::fmt::Write;

use holdfast_proto::ledger::ids::{ActorName, IdError, TenantId, UserId};
use holdfast_proto::ledger::limits::NAME_BYTES_MAX;
use sha2::{Digest, Sha256};

/// What the name of every person in events begins with.
pub const ACTOR_PREFIX: &str = "oidc:";

/// What every [`key_prefix`] begins with.
pub const KEY_PREFIX: &str = "sso-";

/// The name of a user in events, such as `oidc:ada@my.internal`. Different users have different names.
///
/// A byte that such a name cannot have, and `+`, is written as `+` and two hexadecimal digits. A name that would be too long is
/// cut, and ends with `++` and a hash of the whole.
///
/// # Errors
/// None: the text always has the syntax.
pub fn actor_name(user: &UserId) -> Result<ActorName, IdError> {
    let mut name = ACTOR_PREFIX.to_owned();
    for byte in user.as_str().bytes() {
        if byte.is_ascii_alphanumeric() || b"._:@/-".contains(&byte) {
            name.push(byte.into());
        } else {
            _ = write!(name, "+{byte:02X}");
        }
    }
    if name.len() > NAME_BYTES_MAX {
        let end = format!("++{}", hash_to_hex(user.as_str(), 16));
        name.truncate(NAME_BYTES_MAX - end.len());
        name.push_str(&end);
    }
    ActorName::new(name)
}

/// The prefix for the names of API keys that people make for a user, or for a tenant itself. It has a few letters of
/// the name and a hash, such as `sso-ada-3f9c01b7e2a4.`.
///
/// Key names are shared by all tenants. With the prefix, nobody can take another tenant's or user's key name, or a name
/// for which the plan has higher limits.
pub fn key_prefix(tenant: &TenantId, user: Option<&UserId>) -> String {
    let name = user.map_or(tenant.as_str(), UserId::as_str);
    let letters: String = name.chars().take_while(char::is_ascii_alphanumeric).take(12).collect();
    let letters = if letters.is_empty() { "key".to_owned() } else { letters.to_ascii_lowercase() };
    // The hashed text is unambiguous, because no name has a line break and none is empty.
    format!(
        "{KEY_PREFIX}{letters}-{}.",
        hash_to_hex(&format!("{tenant}\n{}", user.map_or("", UserId::as_str)), 6)
    )
}

/// The first bytes of a text's SHA-256, as hexadecimal digits.
fn hash_to_hex(text: &str, bytes: usize) -> String {
    hex::encode(&Sha256::digest(text)[..bytes])
}
