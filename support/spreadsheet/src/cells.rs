//! Numbers and days as spreadsheets write them. `1,234` and `01/02/2026` have two meanings. The other cells of the column decide
//! which one; if they do not, that is an error.

use jiff::ToSpan;
use jiff::civil::{Date, date};

use crate::Decimal;

/// A number in the syntax of JSON, times ten to the power of `digits`.
pub fn parse_scaled(text: &str, digits: i64) -> Option<i128> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |text| (-1, text));
    Some(sign * i128::from(Decimal::parse(text)?.scale_and_round_up(digits)?.0))
}

/// A cell without its currency and its spaces, and the currency: a sign, or three letters.
pub fn split_currency(cell: &str) -> (String, Option<String>) {
    let letters = cell.chars().filter(char::is_ascii_alphabetic).count();
    let is_currency = |char: char| "$€£¥".contains(char) || (letters == 3 && char.is_ascii_alphabetic());
    let kept = cell.chars().filter(|char| !char.is_whitespace() && !"'’".contains(*char));
    let (currency, number): (String, String) = kept.partition(|char| is_currency(*char));
    (number, Some(currency).filter(|currency| !currency.is_empty()))
}

/// How the numbers of one column are written.
#[derive(Debug)]
pub struct NumberFormat {
    /// `None`: the column does not tell.
    decimal_mark: Option<char>,
}

impl NumberFormat {
    /// In a file with commas between its cells, a point is a decimal mark unless the column says otherwise.
    pub fn detect(cells: impl Iterator<Item = String>, separator: u8) -> NumberFormat {
        let cells: Vec<String> = cells.collect();
        let usual = (separator == b',' && !cells.iter().any(|cell| cell.contains(','))).then_some('.');
        NumberFormat { decimal_mark: cells.iter().find_map(|cell| decimal_mark(cell)).or(usual) }
    }

    /// The number in a cell, times ten to the power of `digits`.
    pub fn read(&self, cell: &str, digits: i64) -> Result<i128, String> {
        let mark = match self.decimal_mark {
            None if cell.contains(['.', ',']) && decimal_mark(cell).is_none() => {
                return Err(format!(
                    "{cell:?} may have thousands or decimals; write it with 2 or 4 decimals"
                ));
            }
            mark => mark.unwrap_or('.'),
        };
        // Accountants write (5) for -5, and - for 0.
        let cell = if cell == "-" { "0" } else { cell };
        let plain = cell.replace(['(', '−'], "-").replace(')', "");
        let plain = plain.strip_suffix('-').map_or(plain.clone(), |number| format!("-{number}"));
        let (whole, fraction) =
            plain.trim_start_matches('+').split_once(mark).unwrap_or((plain.trim_start_matches('+'), ""));
        let (sign, whole) = whole.strip_prefix('-').map_or(("", whole), |whole| ("-", whole));
        let groups: Vec<&str> = whole.split(if mark == '.' { ',' } else { '.' }).collect();
        // If there are thousands separators, each group after the first must have three digits.
        let is_grouped = groups.len() == 1
            || (is_first_group(groups[0]) && groups[1..].iter().all(|group| group.len() == 3));
        let has_digit = cell.contains(|char: char| char.is_ascii_digit());
        let text =
            format!("{sign}0{}{}{fraction}", groups.concat(), if fraction.is_empty() { "" } else { "." });
        let number = if is_grouped && has_digit { parse_scaled(&text, digits) } else { None };
        number.ok_or_else(|| format!("{cell:?} is not a number such as 1234{mark}56"))
    }

    /// Reads a count. An ambiguous point or comma, as in `1,234`, is taken as a thousands separator.
    pub fn parse_count(cell: &str) -> Result<i128, String> {
        let (number, _) = split_currency(cell);
        let mark = decimal_mark(&number).unwrap_or(if number.contains('.') { ',' } else { '.' });
        NumberFormat { decimal_mark: Some(mark) }.read(&number, 0)
    }
}

fn is_first_group(digits: &str) -> bool {
    (1..=3).contains(&digits.len()) && !digits.starts_with('0')
}

/// The decimal mark, if the cell shows it.
fn decimal_mark(cell: &str) -> Option<char> {
    let cell = cell.trim_matches(['(', ')', '-', '−', '+']);
    let (before, after) = cell.rsplit_once(['.', ','])?;
    let (last_mark, other_mark) = if cell[before.len()..].starts_with('.') { ('.', ',') } else { (',', '.') };
    // A mark that appears twice separates thousands, so the other one is the decimal mark. Otherwise the last mark is
    // the decimal mark, unless the cell is ambiguous like `1,234`.
    if before.contains(last_mark) {
        return Some(other_mark);
    }
    (after.len() != 3 || !is_first_group(before) || before.contains(other_mark)).then_some(last_mark)
}

/// How the days of one column are written.
#[derive(Debug)]
pub struct DateFormat {
    /// `None`: the column does not tell.
    order: Option<DateOrder>,
}

/// What comes first in a day such as `01/02/2026`.
#[derive(Clone, Copy, Debug)]
enum DateOrder {
    DayFirst,
    MonthFirst,
}

/// The three numbers of a day that may have a time after it.
fn split_date(cell: &str) -> Option<[i16; 3]> {
    let parts = cell.split(['T', ' ']).next()?.split(['-', '/', '.']).map(|part| part.parse().ok());
    parts.collect::<Option<Vec<_>>>()?.try_into().ok()
}

impl DateFormat {
    /// Looks for a cell that shows whether the day or the month comes first.
    pub fn detect<'a>(cells: impl Iterator<Item = &'a str>) -> DateFormat {
        // A number above 12 must be the day. Cells that begin with a year tell nothing.
        let find_order = |[first, second, _]: [i16; 3]| {
            if first > 31 || first.max(second) <= 12 {
                return None;
            }
            Some(if first > 12 { DateOrder::DayFirst } else { DateOrder::MonthFirst })
        };
        DateFormat { order: cells.filter_map(split_date).find_map(find_order) }
    }

    /// The day in a cell.
    pub fn read(&self, cell: &str) -> Result<Date, String> {
        let day = |year: i16, month: i16, day: i16| {
            Date::new(
                if year < 100 { year + 2000 } else { year },
                month.try_into().ok()?,
                day.try_into().ok()?,
            )
            .ok()
        };
        // If the column does not show the order, a date with points, such as `01.02.2026`, has the day first.
        let has_points = cell.split(' ').next().is_some_and(|day| day.contains('.'));
        let order = self.order.or(has_points.then_some(DateOrder::DayFirst));
        let read = match (split_date(cell), order, cell.parse::<i32>()) {
            (Some([year @ 100..10_000, month, day_of_month]), ..) => day(year, month, day_of_month),
            (Some([first, second, _]), None, _) if first != second => {
                return Err(format!(
                    "{cell:?} may have the day or the month first; write days as 2026-11-30"
                ));
            }
            (Some([day_of_month, month, year]), Some(DateOrder::DayFirst), _)
            | (Some([month, day_of_month, year]), ..) => day(year, month, day_of_month),
            // A spreadsheet's own number of a day, between the years 2009 and 2173.
            (None, _, Ok(serial @ 40_000..100_000)) => date(1899, 12, 30).checked_add(serial.days()).ok(),
            (None, ..) => {
                let forms =
                    ["%Y%m%d", "%d-%b-%y", "%d-%b-%Y", "%d %b %Y", "%d %B %Y", "%b %d, %Y", "%B %d, %Y"];
                forms.iter().find_map(|form| Date::strptime(form, cell).ok())
            }
        };
        read.filter(|day| (2000..3000).contains(&day.year()))
            .ok_or_else(|| format!("{cell:?} is not a day such as 2026-11-30"))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    /// The cents of each cell.
    fn cents(cells: &[&str], separator: u8) -> Result<Vec<i128>, String> {
        let cells = || cells.iter().map(|cell| split_currency(cell).0);
        let numbers = NumberFormat::detect(cells(), separator);
        cells().map(|cell| numbers.read(&cell, 2)).collect()
    }

    fn days(cells: &[&str]) -> Result<Vec<String>, String> {
        let days = DateFormat::detect(cells.iter().copied());
        cells.iter().map(|cell| Ok(days.read(cell)?.to_string())).collect()
    }

    #[test]
    fn the_column_decides_what_a_cell_means() {
        assert_eq!(
            cents(&["1,234", "$1,000.50", "(2)", "-", "1E+3", ".5"], b',').unwrap(),
            [123_400, 100_050, -200, 0, 100_000, 50]
        );
        assert_eq!(cents(&["1.234", "1\u{a0}000,5 €", "USD 7"], b';').unwrap(), [123_400, 100_050, 700]);
        assert_eq!(cents(&["1.230"], b',').unwrap(), [123]);
        for (cells, part) in [
            (&["1,234"][..], "thousands or decimals"),
            (&["1.5", "2,5"], "not a number"),
            (&["n/a"], "not a number"),
        ] {
            assert!(cents(cells, b';').unwrap_err().contains(part), "{cells:?}");
        }
        assert_eq!(
            ["1,234", "1.234.567", "12.0"].map(|cell| NumberFormat::parse_count(cell).unwrap()),
            [1_234, 1_234_567, 12]
        );
        assert_eq!(days(&["01/11/2026", "13/11/26"]).unwrap(), ["2026-11-01", "2026-11-13"]);
        assert_eq!(days(&["11/1/2026 0:00", "11/13/2026"]).unwrap(), ["2026-11-01", "2026-11-13"]);
        for cell in [
            "01.11.2026",
            "2026/11/1",
            "2026-11-01T00:00:00.000Z",
            "46327",
            "1-Nov-26",
            "Nov 1, 2026",
            "20261101",
        ] {
            assert_eq!(days(&[cell]).unwrap(), ["2026-11-01"], "{cell}");
        }
        assert!(days(&["01/11/2026"]).unwrap_err().contains("day or the month first"));
    }

    #[test]
    fn random_amounts_arrive_exactly_in_every_locale() {
        let mut random = ChaCha8Rng::seed_from_u64(10);
        for _ in 0..5_000 {
            let bound = 10_i128.pow(random.random_range(1..12));
            let amount = random.random_range(-bound..bound);
            let (group, mark) =
                [(",", '.'), (".", ','), ("\u{202f}", ','), ("’", '.'), ("", ',')][random.random_range(0..5)];
            let digits = (amount.abs() / 100).to_string();
            let groups = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy);
            let whole = groups.collect::<Vec<_>>().join(group);
            let cell = format!("{}{whole}{mark}{:02}", if amount < 0 { "-" } else { "" }, amount.abs() % 100);
            assert_eq!(cents(&[&cell], b';'), Ok(vec![amount]), "{cell}");
        }
    }
}
