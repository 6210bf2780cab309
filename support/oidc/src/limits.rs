//! Fixed maxima and timeouts.

use std::time::Duration;

/// Most bytes of a token. It must fit into the headers of a call to a node, which take 16 KiB in all.
pub const TOKEN_BYTES_MAX: usize = 12 << 10;

/// Most verified tokens that a process remembers.
pub const TOKENS_CACHED_MAX: usize = 20_000;

/// How far the provider's clock may be ahead, for the time at which a token begins.
pub const CLOCK_LEEWAY: Duration = Duration::from_mins(1);

/// How often the keys are read. So a key that the provider has withdrawn counts this long at most.
pub const KEYS_INTERVAL: Duration = Duration::from_mins(5);

/// The pause after the keys could not be read. Also the least time between two reads that tokens with unknown keys cause: anybody
/// can send such tokens.
pub const KEYS_PAUSE: Duration = Duration::from_secs(5);

/// How long a token with an unknown key waits for the keys.
pub const KEYS_WAIT: Duration = Duration::from_secs(3);

/// Most keys that count. A token that names no key is tried with each.
pub const KEYS_MAX: usize = 64;

/// How long one request to the provider may take.
pub const PROVIDER_DEADLINE: Duration = Duration::from_secs(10);

/// Most bytes of an answer of the provider.
pub const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Most codes that a gateway redeems at the same time. Anybody can make up a code.
pub const REDEEMING_MAX: usize = 64;

/// The log has one line in this time for each person whose tokens are refused.
pub const REFUSAL_NOTICE_PAUSE: Duration = Duration::from_mins(1);

/// Most people whose last such line is remembered.
pub const REFUSED_PEOPLE_MAX: usize = 1_024;

/// Most values of one claim that an explanation names, and most characters of each.
pub(crate) const SHOWN_VALUES_MAX: usize = 10;
pub(crate) const SHOWN_CHARS_MAX: usize = 128;
