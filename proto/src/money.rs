//! Formats and parses money as a decimal number. Internally, money is a whole number of millionths. Text with a
//! currency is read by `Plan::parse_amount` instead, because its syntax is a rule of the ledger.

/// The millionths in 1 of a currency.
pub const MICROS_IN_ONE: u64 = 1_000_000;

/// With all six decimals, for programs: `-12.500000`.
pub fn decimal(micros: i128) -> String {
    let sign = if micros < 0 { "-" } else { "" };
    let micros = micros.unsigned_abs();
    let one = u128::from(MICROS_IN_ONE);
    format!("{sign}{}.{:06}", micros / one, micros % one)
}

/// Money without a currency is in millionths. Nobody means so little.
pub fn is_below_cent(bare_number: u64) -> bool {
    (1..10_000).contains(&bare_number)
}

/// With the decimals that it needs, and at least two: `5.00`, `12.50`, `0.075`.
pub fn short_decimal(micros: u64) -> String {
    let text = decimal(micros.into());
    let (with_cents, rest) = text.split_at(text.len() - 4);
    format!("{with_cents}{}", rest.trim_end_matches('0'))
}

/// Reads a number with at most six decimals.
pub fn read_decimal(text: &str) -> Option<i128> {
    let (whole, decimals) = text.split_once('.').unwrap_or((text, ""));
    let is_valid = decimals.len() <= 6 && text.contains(|letter: char| letter.is_ascii_digit());
    (is_valid && decimals.bytes().all(|byte| byte.is_ascii_digit()))
        .then(|| format!("{whole}{decimals:0<6}").parse().ok())?
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn what_is_written_is_read_again() {
        assert_eq!([0, 5_000_000, 12_500_000, 75_000].map(short_decimal), ["0.00", "5.00", "12.50", "0.075"]);
        assert_eq!(decimal(-500_000), "-0.500000");
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(48);
        for _ in 0..10_000 {
            let micros = random.random::<u64>() >> random.random_range(0..64);
            assert_eq!(read_decimal(&short_decimal(micros)), Some(micros.into()));
            assert_eq!(read_decimal(&decimal(-i128::from(micros))), Some(-i128::from(micros)));
        }
        assert_eq!(["", ".", "1.2345678", "1.-5", "1e3", "1 000"].map(read_decimal), [None; 6]);
    }
}
