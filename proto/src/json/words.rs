//! Words for the enums of the wire format, and other single values.

use holdfast_ledger::ids::is_id;

use super::instant;
use crate::v1;

/// Shown for an enum value of a newer cluster that this program does not know.
const NEWER: &str = "UNKNOWN_TO_THIS_VERSION";

/// For each `name: Enum, "PREFIX_";`, generates `fn name(number)`. It returns the protobuf name of that enum value
/// without the prefix.
macro_rules! words {
    ($($(#[$doc:meta])* $name:ident: $type:ty, $prefix:literal;)*) => {$(
        $(#[$doc])*
        pub fn $name(number: i32) -> &'static str {
            <$type>::try_from(number).ok().and_then(|value| value.as_str_name().strip_prefix($prefix)).unwrap_or(NEWER)
        }
    )*};
}

mod upper {
    use super::*;
    words! {
        unit: v1::Unit, "UNIT_";
        level: v1::Level, "LEVEL_";
        reason: v1::RejectionReason, "REJECTION_REASON_";
        undecided: v1::ShadowUndecided, "SHADOW_UNDECIDED_";
        role: v1::Role, "ROLE_";
    }
}

words! {
    /// State of a reservation, for example `RESERVED`.
    state: v1::ReservationState, "RESERVATION_STATE_";
    /// State of an emergency shard, for example `ISSUED`.
    shard_state: v1::ShardState, "SHARD_STATE_";
    /// Tier, for example `DEGRADED_LIGHT`.
    tier: v1::Tier, "TIER_";
}

/// Unit, for example `tokens`.
pub fn unit(number: i32) -> String {
    upper::unit(number).to_lowercase()
}

/// Level, for example `tenant`.
pub fn level(number: i32) -> String {
    upper::level(number).to_lowercase()
}

/// Why a limit refuses a request, for example `never fits`.
pub fn reason(number: i32) -> String {
    upper::reason(number).to_lowercase().replace('_', " ")
}

/// Why the shadow lane could not decide, for example `reservation_max`.
pub fn undecided(number: i32) -> String {
    upper::undecided(number).to_lowercase()
}

/// Role of a member, for example `leader`.
pub fn role(number: i32) -> String {
    upper::role(number).to_lowercase()
}

/// The name of an accounting epoch: its start in UTC to the second, or `continuous`.
pub fn epoch(start_ms: Option<u64>) -> String {
    start_ms.map_or_else(|| "continuous".to_owned(), |ms| instant(ms - ms % 1_000))
}

/// Groups the digits: 12345678 becomes `12 345 678`.
pub fn grouped_wide(number: u128) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            text.push(' ');
        }
        text.push(digit);
    }
    text
}

/// Formats `parts / 10^digits`, with either no decimals or at least two: `1 250`, `12.50`.
pub fn fraction(parts: u128, digits: u32) -> String {
    let one = 10_u128.pow(digits);
    let whole = grouped_wide(parts / one);
    let part = parts % one;
    if part == 0 {
        return whole;
    }
    let part = format!("{part:0width$}", width = digits as usize);
    format!("{whole}.{:0<2}", part.trim_end_matches('0'))
}

/// Millionths as money: `1 250 EUR`, `12.50 EUR`.
pub fn with_currency(micros: u64, currency: &str) -> String {
    format!("{} {currency}", fraction(micros.into(), 6))
}

/// A name as an argument of a command that a user may copy into a shell.
pub fn argument(text: &str) -> String {
    if is_id(text) { text.to_owned() } else { format!("'{}'", text.replace('\'', "'\\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_those_of_the_specification() {
        assert_eq!(state(v1::ReservationState::SettledWithDebt as i32), "SETTLED_WITH_DEBT");
        assert_eq!(tier(v1::Tier::DegradedHeavy as i32), "DEGRADED_HEAVY");
        assert_eq!(unit(v1::Unit::Tokens as i32), "tokens");
        assert_eq!(level(v1::Level::Global as i32), "global");
        assert_eq!(state(99), NEWER);
        assert_eq!(epoch(Some(1_796_083_200_999)), "2026-12-01T00:00:00Z");
        assert_eq!(epoch(None), "continuous");
    }
}
