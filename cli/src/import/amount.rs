//! Parses amounts and durations in LiteLLM's syntax.

use std::borrow::Cow;

use holdfast_proto::money::read_decimal;

use crate::prices::Decimal;

/// Parses dollars as millionths, rounded up. Also returns whether rounding changed the amount. `None`: the text is negative or
/// not a number.
pub fn parse_money(text: &str) -> Option<(u64, bool)> {
    let text = normalize_number(text);
    match read_decimal(&text).filter(|_| !text.starts_with(['-', '+'])) {
        Some(micros) => Some((micros.try_into().ok()?, false)),
        None => Decimal::parse(&text)?.scale_and_round_up(6),
    }
}

/// Parses a whole number, which may be written as `60.0`. Returns `None` for any other text.
pub fn parse_integer(text: &str) -> Option<u64> {
    let text = normalize_number(text);
    if is_digits(&text) {
        text.parse().ok()
    } else {
        Decimal::parse(&text)?
            .scale_and_round_up(0)
            .filter(|(_, is_changed)| !is_changed)
            .map(|(number, _)| number)
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Converts a number to JSON syntax. YAML and Python also accept `+5`, `1_000`, `.5` and `5.`.
pub fn normalize_number(text: &str) -> Cow<'_, str> {
    let text = text.trim();
    let text = text.trim_prefix('+');
    let needs_rewrite =
        text.contains('_') || text.starts_with('.') || text.contains(".e") || text.ends_with('.');
    if !needs_rewrite || !text.contains(|c: char| c.is_ascii_digit()) {
        return Cow::Borrowed(text);
    }
    let text = text.replace('_', "").replace(".e", ".0e");
    let zero = |is_missing: bool| if is_missing { "0" } else { "" };
    Cow::Owned(format!("{}{text}{}", zero(text.starts_with('.')), zero(text.ends_with('.'))))
}

/// Converts the duration of a budget to the `every` of a plan. If `duration` is `None`, the budget never resets.
///
/// LiteLLM renews `1d` at midnight, `7d` on Monday, and `30d` on the first of a month.
///
/// # Errors
/// The text is not a duration, or plans do not support this duration.
pub fn parse_period(duration: Option<&str>) -> Result<String, &'static str> {
    let Some(duration) = duration else { return Ok("lifetime".to_owned()) };
    let duration = match duration.trim().to_lowercase().as_str() {
        "hourly" => "1h".to_owned(),
        "daily" => "1d".to_owned(),
        "weekly" => "7d".to_owned(),
        "monthly" => "30d".to_owned(),
        other => other.to_owned(),
    };
    let end = duration.find(|c: char| !c.is_ascii_digit()).unwrap_or(duration.len());
    let (number, unit) = duration.split_at(end);
    let number: u64 = number.parse().map_err(|_| "is not a duration such as 30d")?;
    // The length is in days, or in seconds if the unit is shorter than a day.
    let (length, short_unit) = match unit {
        _ if number == 0 => return Err("is 0, and a period has a length"),
        unit if unit.starts_with("mo") => {
            return match number {
                1 => Ok("month".to_owned()),
                12 => Ok("year".to_owned()),
                _ => Err("has several months; a period has 1 or 12"),
            };
        }
        unit if unit.starts_with('w') => (number.checked_mul(7), None),
        unit if unit.starts_with('d') => (Some(number), None),
        unit if unit.starts_with('h') && number.is_multiple_of(24) => {
            // LiteLLM counts these from today, so 720h is not a month.
            return format_days(number / 24);
        }
        unit if unit.starts_with('h') => (number.checked_mul(3_600), Some('h')),
        unit if unit.starts_with('m') => (number.checked_mul(60), Some('m')),
        unit if unit.starts_with('s') => (Some(number), Some('s')),
        _ => return Err("is not a duration such as 30d"),
    };
    match (length, short_unit) {
        (Some(7), None) => Ok("week".to_owned()),
        (Some(30), None) => Ok("month".to_owned()),
        (Some(days), None) => format_days(days),
        (Some(seconds), Some(unit)) if seconds <= DAYS_MAX * 86_400 => Ok(format!("{number}{unit}")),
        _ => Err(TOO_LONG),
    }
}

/// Longest period of a plan.
const DAYS_MAX: u64 = 366;
const TOO_LONG: &str = "is longer than a year, the longest period of a plan";

fn format_days(days: u64) -> Result<String, &'static str> {
    match days {
        1 => Ok("day".to_owned()),
        2..=DAYS_MAX => Ok(format!("{days}d")),
        _ => Err(TOO_LONG),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn dollars_are_exact() {
        for (text, micros) in [
            ("100", 100_000_000),
            ("100.0", 100_000_000),
            ("0.000001", 1),
            (".5", 500_000),
            ("5.", 5_000_000),
            ("+1_000.25", 1_000_250_000),
            ("1e3", 1_000_000_000),
            ("1.e-2", 10_000),
            // More digits than a float has.
            ("1234567890123.456789", 1_234_567_890_123_456_789),
            // A floating-point rounding error.
            ("0.30000000000000004", 300_000),
            ("19.999999999999996", 20_000_000),
        ] {
            assert_eq!(parse_money(text), Some((micros, false)), "{text}");
        }
        assert_eq!(parse_money("0.0000005"), Some((1, true)));
        for text in
            ["", "-1", "1,5", "$5", "5 USD", "inf", ".inf", "nan", "1e40", "18446744073710", "0x10", "."]
        {
            assert_eq!(parse_money(text), None, "{text}");
        }
        assert_eq!(
            (parse_integer("60.0"), parse_integer("1_000"), parse_integer("6e1")),
            (Some(60), Some(1_000), Some(60))
        );
        assert_eq!((parse_integer("1.5"), parse_integer("-1"), parse_integer("many")), (None, None, None));
    }

    #[test]
    fn random_amounts_arrive_exactly() {
        let mut random = ChaCha8Rng::seed_from_u64(20);
        for _ in 0..20_000 {
            let digits = random.random_range(1..=19_u32);
            let micros = random.random_range(0..10_u64.pow(digits));
            let (dollars, rest) = (micros / 1_000_000, micros % 1_000_000);
            for text in [format!("{dollars}.{rest:06}"), format!("{dollars}.{rest:06}").replace('.', "_.")] {
                assert_eq!(parse_money(&text), Some((micros, false)), "{text}");
            }
            if micros < 10_u64.pow(15) {
                let float = micros as f64 / 1e6;
                assert_eq!(parse_money(&format!("{float}")), Some((micros, false)), "{float}");
            }
        }
    }

    #[test]
    fn durations_are_periods_of_a_plan() {
        for (duration, period) in [
            ("1d", "day"),
            ("24h", "day"),
            ("daily", "day"),
            ("7d", "week"),
            ("1w", "week"),
            ("30d", "month"),
            ("Monthly", "month"),
            ("1mo", "month"),
            ("12mo", "year"),
            ("720h", "30d"),
            ("14d", "14d"),
            ("2w", "14d"),
            ("365d", "365d"),
            ("30m", "30m"),
            ("90s", "90s"),
            ("5h", "5h"),
        ] {
            assert_eq!(parse_period(Some(duration)), Ok(period.to_owned()), "{duration}");
        }
        assert_eq!(parse_period(None), Ok("lifetime".to_owned()));
        for duration in
            ["", "d", "0d", "3mo", "400d", "x30d", "30y", "-1d", "99999999999999999999d", "9999999h"]
        {
            assert!(parse_period(Some(duration)).is_err(), "{duration}");
        }
    }
}
