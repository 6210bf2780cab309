//! The text form of a cursor. Lists and exports print a cursor, and `--after` continues from it.

use std::fmt;
use std::str::FromStr;

use holdfast_client::v1;

/// The last row that a reader has passed: the id of its record in 16 hexadecimal digits, `-`, and its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor(pub v1::UsageCursor);

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{}", self.0.record, self.0.number)
    }
}

impl FromStr for Cursor {
    type Err = String;

    fn from_str(text: &str) -> Result<Cursor, String> {
        let read = || {
            let (record, number) = text.split_once('-')?;
            let record = u64::from_str_radix(record, 16).ok()?;
            let number = number.parse().ok()?;
            Some(Cursor(v1::UsageCursor { record, number })).filter(|cursor| cursor.to_string() == text)
        };
        read().ok_or_else(|| format!("{text:?} is not a cursor such as 5f0c2a9e41d7b386-1200"))
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn a_cursor_is_read_as_it_is_printed_and_in_no_other_form() {
        let mut random = rand::rngs::StdRng::seed_from_u64(218);
        for _ in 0..10_000 {
            let [record, number] = [(); 2].map(|()| random.random::<u64>() >> random.random_range(0..64));
            let cursor = Cursor(v1::UsageCursor { record, number });
            let text = cursor.to_string();
            assert_eq!(text.parse(), Ok(cursor));
            let mut longer = text.clone();
            longer.insert(
                random.random_range(0..=text.len()),
                ['+', '-', ' ', 'é', 'G'][random.random_range(0..5)],
            );
            for wrong in [&text[1..], &text[..17], &text[17..], &longer] {
                assert!(wrong.parse::<Cursor>().is_err(), "{wrong}");
            }
        }
    }
}
