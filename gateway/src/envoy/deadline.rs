//! How long an answer to Envoy may take.

use std::time::Duration;

use tonic::metadata::MetadataMap;

use crate::limits::ENVOY_DEADLINE_MAX;

/// The time for an answer: `deadline_ms`, but at most three quarters of the time after which Envoy gives up. Envoy then lets the
/// request through.
pub(super) fn answer_timeout(deadline_ms: u64, metadata: &MetadataMap) -> Duration {
    let configured = Duration::from_millis(deadline_ms).min(ENVOY_DEADLINE_MAX);
    let timeout = metadata.get("grpc-timeout").and_then(|value| read_timeout(value.to_str().ok()?));
    timeout.map_or(configured, |timeout| configured.min(timeout / 4 * 3))
}

/// Reads a time as gRPC writes it: a number of at most 8 digits, and its unit.
fn read_timeout(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if number.len() > 8 || !number.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: u64 = number.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3_600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn an_answer_comes_before_envoy_gives_up() {
        let of = |deadline_ms: u64, timeout: Option<&str>| {
            let mut metadata = MetadataMap::new();
            if let Some(timeout) = timeout {
                metadata.insert("grpc-timeout", timeout.parse().unwrap());
            }
            answer_timeout(deadline_ms, &metadata).as_millis()
        };
        assert_eq!(of(15, None), 15);
        assert_eq!(of(15, Some("20m")), 15);
        assert_eq!(of(15, Some("1S")), 15, "the configuration may ask for less");
        assert_eq!(of(100, Some("20m")), 15);
        assert_eq!(of(15, Some("0m")), 0);
        assert_eq!(of(15, Some("99999999H")), 15);
        assert_eq!(of(u64::MAX, None), ENVOY_DEADLINE_MAX.as_millis());
    }

    #[test]
    fn any_text_is_a_time_or_ignored() {
        let mut random = ChaCha8Rng::seed_from_u64(7);
        for _ in 0..10_000 {
            let (number, seconds) = (random.random_range(0..100_000_000_u64), random.random::<bool>());
            let (unit, wanted) = if seconds {
                ("S", Duration::from_secs(number))
            } else {
                ("u", Duration::from_micros(number))
            };
            assert_eq!(read_timeout(&format!("{number}{unit}")), Some(wanted));
            let text: String =
                (0..random.random_range(0..4)).map(|_| random.random_range('\0'..'\u{100}')).collect();
            let is_time = read_timeout(&text).is_some();
            assert!(!is_time || text.starts_with(|first: char| first.is_ascii_digit()), "{text:?}");
        }
        for wrong in ["", "m", "5", "+5m", "-5m", "5 m", "123456789S", "5ß"] {
            assert_eq!(read_timeout(wrong), None, "{wrong}");
        }
    }
}
