//! Names and identifiers, with the syntax that every surface accepts.
//!
//! Tenants, users, routes, models and regions get their names outside: from identity providers, paths and model providers. Such a
//! name is text. Everything that has its name from an operator or from this program (plans, limits, keys, gateways) has an id.

use std::fmt;
use std::str::FromStr;

use smol_str::SmolStr;

use crate::limits::{NAME_BYTES_MAX, TEXT_NAME_BYTES_MAX};

use sha2::{Digest, Sha256};

/// Why a name or an id was refused. The message follows the name of the field, which the caller adds.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdError {
    /// The text is empty.
    #[error("must not be empty")]
    Empty,
    /// The text is longer than [`NAME_BYTES_MAX`].
    #[error("is {0} bytes long; at most {NAME_BYTES_MAX} are allowed")]
    TooLong(usize),
    /// A character outside `A-Z a-z 0-9 . _ : @ / + -`, or a first character that is not alphanumeric.
    #[error("has the character {0:?}; allowed are A-Z a-z 0-9 and, after the first, . _ : @ / + -")]
    BadCharacter(char),
    /// A name that comes from outside is longer than [`TEXT_NAME_BYTES_MAX`].
    #[error("is {0} bytes long; at most {TEXT_NAME_BYTES_MAX} are allowed")]
    NameTooLong(usize),
    /// A control character in a name that comes from outside.
    #[error("has the control character {0:?}; a name must not have any")]
    ControlCharacter(char),
    /// White space at an end of a name that comes from outside.
    #[error("has white space at its beginning or end; a name must not")]
    OuterSpace,
    /// A name that comes from outside begins with `{`.
    #[error("begins with {{; a name must begin with another character")]
    Document,
    /// Not 26 characters of Crockford base 32 in the range of a ULID.
    #[error("is not a ULID (26 characters of Crockford base 32)")]
    NotAUlid,
}

/// Bytes that an id may have after its first one. A table, because this must be fast: every replica checks several names per
/// command.
const NAME_BYTES: [bool; 256] = {
    let mut allowed = [false; 256];
    let mut byte = 0;
    while byte < 256 {
        allowed[byte] = (byte as u8).is_ascii_alphanumeric()
            || matches!(byte as u8, b'.' | b'_' | b':' | b'@' | b'/' | b'+' | b'-');
        byte += 1;
    }
    allowed
};

fn check_id(text: &str) -> Result<(), IdError> {
    let Some(first) = text.chars().next() else { return Err(IdError::Empty) };
    if text.len() > NAME_BYTES_MAX {
        return Err(IdError::TooLong(text.len()));
    }
    if !first.is_ascii_alphanumeric() {
        return Err(IdError::BadCharacter(first));
    }
    if text.bytes().all(|byte| NAME_BYTES[usize::from(byte)]) {
        return Ok(());
    }
    // Finds the first character that is not in the table. Characters beyond ASCII never are.
    let refused = |c: &char| !c.is_ascii() || !NAME_BYTES[*c as usize];
    Err(IdError::BadCharacter(text.chars().find(refused).unwrap_or(first)))
}

/// Checks a name that comes from outside.
pub(crate) fn check_text(text: &str) -> Result<(), IdError> {
    // Most names have the syntax of an id, and this check is fast.
    if is_id(text) {
        return Ok(());
    }
    if text.is_empty() {
        return Err(IdError::Empty);
    }
    check_beginning(text)?;
    if text.ends_with(char::is_whitespace) {
        return Err(IdError::OuterSpace);
    }
    Ok(())
}

/// Checks that a name that comes from outside can begin with this text.
pub(crate) fn check_beginning(text: &str) -> Result<(), IdError> {
    if text.len() > TEXT_NAME_BYTES_MAX {
        return Err(IdError::NameTooLong(text.len()));
    }
    if let Some(control) = text.chars().find(|c| c.is_control()) {
        return Err(IdError::ControlCharacter(control));
    }
    if text.starts_with(char::is_whitespace) {
        return Err(IdError::OuterSpace);
    }
    if text.starts_with('{') {
        return Err(IdError::Document);
    }
    Ok(())
}

/// Whether a text has the syntax of an id. Before rules version 4, all names had it.
pub fn is_id(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric()) && is_within_id(text)
}

/// Whether an id can contain this text.
pub(crate) fn is_within_id(text: &str) -> bool {
    text.len() <= NAME_BYTES_MAX && text.bytes().all(|byte| NAME_BYTES[usize::from(byte)])
}

/// Shows a name between other words: as it is if it has the syntax of an id, else in quotes, with `\` before each `"` and `\`. So
/// its end is clear. The history index uses such texts as keys, so they must not change.
#[derive(Clone, Copy, Debug)]
pub struct Quoted<'a>(pub &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if is_id(self.0) {
            return f.write_str(self.0);
        }
        write!(f, "\"{}\"", self.0.replace('\\', "\\\\").replace('"', "\\\""))
    }
}

/// As `SmolStr::new`, which is never inlined.
#[inline]
fn to_smol_str(text: &str) -> SmolStr {
    const INLINE_BYTES_MAX: usize = 23;
    if text.len() <= INLINE_BYTES_MAX { SmolStr::new_inline(text) } else { SmolStr::new(text) }
}

/// `name!(Type, check)` defines `pub struct Type`: a text whose syntax `Type::new` checks with the function `check`.
/// A doc comment before `Type` becomes the documentation of the struct.
macro_rules! name {
    ($(#[$doc:meta])* $type:ident, $check:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $type(SmolStr);

        impl $type {
            /// Checks the syntax and keeps the text.
            pub fn new(text: impl AsRef<str>) -> Result<Self, IdError> {
                let text = text.as_ref();
                $check(text)?;
                Ok(Self(to_smol_str(text)))
            }

            /// The text as it was given.
            #[inline]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl FromStr for $type {
            type Err = IdError;
            #[inline]
            fn from_str(text: &str) -> Result<Self, IdError> {
                Self::new(text)
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&Quoted(&self.0), f)
            }
        }

        impl std::borrow::Borrow<str> for $type {
            fn borrow(&self) -> &str {
                &self.0
            }
        }
    };
}

name!(
    /// The tenant of a request, who pays for it.
    TenantId,
    check_text
);
name!(
    /// A user within a tenant.
    UserId,
    check_text
);
name!(
    /// What a request does, for example `chat.generate`; matched by the plan's routes.
    RouteName,
    check_text
);
name!(
    /// A tenant's own name for a reservation, besides the reservation's id.
    IdempotencyKey,
    check_id
);
name!(
    /// The model a request names.
    ModelName,
    check_text
);
name!(
    /// The region a request is served in.
    RegionName,
    check_text
);
name!(
    /// The id of a limit in the plan.
    LimitId,
    check_id
);
name!(
    /// The id of a tier in the plan, for example `standard`.
    TierId,
    check_id
);
name!(
    /// The operation that a start binds to a reservation.
    OperationId,
    check_id
);
name!(
    /// Who gave an operator's command.
    ActorName,
    check_id
);
name!(
    /// The name of a credential. It is part of the secret, so that a leaked secret says which credential to remove.
    CredentialId,
    check_id
);

name!(
    /// The name that a gateway gives itself.
    GatewayName,
    check_id
);

name!(
    /// The name of an upstream in the configuration of the gateways.
    UpstreamName,
    check_text
);

/// `ulid!(Type)` defines `pub struct Type(pub u128)`: an id that is written as a ULID.
/// A doc comment before `Type` becomes the documentation of the struct.
macro_rules! ulid {
    ($(#[$doc:meta])* $type:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $type(pub u128);

        impl $type {
            /// The bytes of its text.
            pub fn text(self) -> [u8; ulid::ULID_LEN] {
                let mut text = [0; ulid::ULID_LEN];
                ulid::Ulid(self.0).array_to_str(&mut text);
                text
            }

            /// The time in the id: milliseconds since the Unix epoch, 48 bits.
            pub fn time_ms(self) -> u64 {
                (self.0 >> 80) as u64
            }

            /// An id from its time and 80 bits chosen by the caller (higher bits are ignored).
            pub fn from_parts(time_ms: u64, random: u128) -> Self {
                $type(ulid::Ulid::from_parts(time_ms, random).0)
            }
        }

        impl FromStr for $type {
            type Err = IdError;
            fn from_str(text: &str) -> Result<Self, IdError> {
                // 26 characters encode 130 bits, so a valid ULID begins with 0 to 7. The `ulid` crate drops the two highest bits.
                match ulid::Ulid::from_string(text) {
                    Ok(id) if text.as_bytes().first().is_some_and(|first| *first <= b'7') => Ok($type(id.0)),
                    _ => Err(IdError::NotAUlid),
                }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(ulid::Ulid(self.0).array_to_str(&mut [0; ulid::ULID_LEN]))
            }
        }

        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

ulid!(
    /// A reservation's id: a ULID that the caller picked.
    ReservationId
);
ulid!(
    /// The id of an emergency shard: a ULID that its holder picked.
    ShardId
);
ulid!(
    /// The id of an operator's adjustment: a ULID that the operator picked.
    AdjustmentId
);

impl AdjustmentId {
    /// The largest time that a ULID can have. It marks the id of an idempotency key.
    const KEY_TIME_MS: u64 = 0xffff_ffff_ffff;

    /// The id that stands for an idempotency key, such as the id of a payment. It never gets too old, and the ledger remembers an
    /// adjustment with it for a week. Each tenant has its own keys.
    pub fn from_key(tenant: Option<&TenantId>, key: &str) -> AdjustmentId {
        let mut hash = Sha256::new();
        hash.update(tenant.map_or("", TenantId::as_str));
        // No name has this byte.
        hash.update([0]);
        hash.update(key);
        let mut first_bytes = [0; 16];
        first_bytes.copy_from_slice(&hash.finalize()[..16]);
        AdjustmentId::from_parts(Self::KEY_TIME_MS, u128::from_be_bytes(first_bytes))
    }

    pub(crate) fn is_from_key(self) -> bool {
        self.time_ms() == Self::KEY_TIME_MS
    }
}

impl TenantId {
    /// The text of [`TenantId::platform`]. No tenant can have this name, since it begins with `{`.
    pub const PLATFORM: &str = "{platform}";

    /// The owner of the webhook that gets the events of all tenants, and those without a tenant. It is valid only there.
    pub fn platform() -> Self {
        TenantId(Self::PLATFORM.into())
    }

    /// Whether this is [`TenantId::platform`].
    pub fn is_platform(&self) -> bool {
        self.as_str() == Self::PLATFORM
    }
}

impl RouteName {
    /// In a freeze, this name stands for all routes, as it does in the patterns of a plan.
    pub const ALL: &str = "*";

    /// See [`RouteName::ALL`].
    pub fn all() -> Self {
        RouteName(Self::ALL.into())
    }

    /// A value that sorts before every name. It is not a valid name itself.
    pub(crate) fn lower_bound() -> Self {
        RouteName("".into())
    }
}

impl ReservationId {
    /// A sort key for the id that does not need 128-bit alignment.
    pub(crate) fn to_sort_key(self) -> [u64; 2] {
        [(self.0 >> 64) as u64, self.0 as u64]
    }

    /// The id with this sort key.
    pub(crate) fn from_sort_key([high, low]: [u64; 2]) -> Self {
        ReservationId(u128::from(high) << 64 | u128::from(low))
    }
}

impl OperationId {
    /// An id that was checked before.
    pub(crate) fn new_unchecked(text: &str) -> Self {
        OperationId(to_smol_str(text))
    }
}

impl IdempotencyKey {
    /// A key that was checked before.
    pub(crate) fn new_unchecked(text: &str) -> Self {
        IdempotencyKey(text.into())
    }
}

impl From<&RouteName> for LimitId {
    /// For rejections, which name the route if no limit refuses. See [`LimitId::of_rejection`].
    fn from(route: &RouteName) -> Self {
        LimitId(route.0.clone())
    }
}

impl LimitId {
    /// Reads what a rejection names: the id of a limit, or the name of a route.
    pub fn of_rejection(text: &str) -> Result<Self, IdError> {
        RouteName::new(text).map(|route| LimitId::from(&route))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_outside_the_range_of_a_ulid_is_refused() {
        let largest = format!("7{}", "Z".repeat(25));
        assert_eq!(largest.parse::<ReservationId>(), Ok(ReservationId(u128::MAX)));
        for text in [format!("8{}", "0".repeat(25)), "Z".repeat(26), "0".repeat(25), String::new()] {
            assert_eq!(text.parse::<ReservationId>(), Err(IdError::NotAUlid), "{text}");
        }
    }

    #[test]
    fn names_from_outside_are_text() {
        let refused = |text: &str| UserId::new(text).err();
        for name in [
            "auth0|5f7c",
            "_ada",
            "-x",
            "/api/v1/items",
            "@cf/meta/llama-3.1-8b-instruct",
            "Zoë Ω",
            "a\"b\\c,*",
            "=1+1",
        ] {
            assert_eq!(refused(name), None, "{name}");
        }
        assert_eq!(refused(&"é".repeat(128)), None);
        assert_eq!(refused(&"é".repeat(129)), Some(IdError::NameTooLong(258)));
        assert_eq!(refused(""), Some(IdError::Empty));
        assert_eq!(refused("a\nb"), Some(IdError::ControlCharacter('\n')));
        assert_eq!(refused("a\u{85}b"), Some(IdError::ControlCharacter('\u{85}')));
        assert_eq!(refused(" a"), Some(IdError::OuterSpace));
        assert_eq!(refused("a\u{3000}"), Some(IdError::OuterSpace));
        assert_eq!(refused("{\"a\": 1}"), Some(IdError::Document));
    }

    #[test]
    fn a_name_between_words_has_quotes_unless_it_is_an_id() {
        assert_eq!(Quoted("ada@x").to_string(), "ada@x");
        assert_eq!(Quoted("a b").to_string(), "\"a b\"");
        assert_eq!(Quoted("a\"\\").to_string(), "\"a\\\"\\\\\"");
    }

    #[test]
    fn ids_are_refused_by_their_first_bad_character() {
        let refused = |text: &str| LimitId::new(text).err();
        assert_eq!(refused(""), Some(IdError::Empty));
        assert_eq!(refused(&"x".repeat(129)), Some(IdError::TooLong(129)));
        assert_eq!(refused("-a"), Some(IdError::BadCharacter('-')));
        assert_eq!(refused("é"), Some(IdError::BadCharacter('é')));
        assert_eq!(refused("a b"), Some(IdError::BadCharacter(' ')));
        assert_eq!(refused("aß-b c"), Some(IdError::BadCharacter('ß')));
        assert_eq!(refused("a\u{7f}"), Some(IdError::BadCharacter('\u{7f}')));
        assert_eq!(refused("A9._:@/+-z"), None);
        assert_eq!(refused(&"x".repeat(128)), None);
    }
}
