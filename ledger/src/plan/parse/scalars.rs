//! Numbers, durations, money and names in a document. They are read digit by digit, without floats.

use std::str::FromStr;

use super::reader::{PlanNode, Problems, shorten};
use super::wording::list_unit_names;
use crate::limits::DURATION_MS_MAX;
use crate::rules::{CAPITALS, Need, PRICE_CLASSES};
use crate::unit::{Amounts, Unit};

/// Micros in one unit of a currency, and the digits that they need after the decimal point.
const MICROS: u64 = 1_000_000;
const MICROS_DIGITS: usize = 6;

/// An amount, or the word `unlimited`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quantity {
    Unlimited,
    Amount(u64),
}

/// Parses decimal digits, which may have underscores between them.
pub(super) fn parse_digits(text: &str) -> Result<u64, String> {
    let shown = shorten(text);
    if let Some(rest) = text.strip_prefix('-')
        && rest.starts_with(|c: char| c.is_ascii_digit())
    {
        return Err(format!("is {shown}; it must not be negative"));
    }
    if text.starts_with(|c: char| c.is_ascii_digit())
        && text.contains(['.', 'e', 'E'])
        && text.chars().all(|c| c.is_ascii_digit() || "._eE+-".contains(c))
    {
        return Err(format!("is {shown}; it must be a whole number, written out"));
    }
    let well_formed = !text.is_empty()
        && text.chars().all(|c| c.is_ascii_digit() || c == '_')
        && !text.starts_with('_')
        && !text.ends_with('_')
        && !text.contains("__");
    if !well_formed {
        return Err(format!("is {shown:?}; it must be a whole number such as 50 or 5_000_000"));
    }
    let digits: String = text.chars().filter(|c| *c != '_').collect();
    if digits.len() > 1 && digits.starts_with('0') {
        return Err(format!("is {shown}; write it without the leading 0"));
    }
    digits.parse().map_err(|_| format!("is {shown}; at most {} is possible", u64::MAX))
}

/// The text of a number. Quotes around it are a problem.
fn number_text<'a>(node: &PlanNode<'a>, problems: &mut Problems, wanted: &str) -> Option<&'a str> {
    let (text, quoted) = node.scalar(problems, wanted)?;
    if quoted {
        node.complain(problems, format!("must be {wanted}, is text in quotes; leave out the quotes"));
        return None;
    }
    Some(text)
}

/// Returns the value, or adds the problem.
fn value_or_report<T>(node: &PlanNode<'_>, problems: &mut Problems, read: Result<T, String>) -> Option<T> {
    read.map_err(|problem| node.complain(problems, problem)).ok()
}

/// Reads a whole number within bounds.
pub(super) fn read_integer(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    least: u64,
    most: u64,
) -> Option<u64> {
    let text = number_text(node, problems, "a whole number")?;
    let value = value_or_report(node, problems, parse_digits(text))?;
    value_or_report(node, problems, check_bounds(value, least, most, ""))
}

fn check_bounds(value: u64, least: u64, most: u64, unit: &str) -> Result<u64, String> {
    if value < least {
        Err(format!("is {value}{unit}; at least {least}{unit} is needed"))
    } else if value > most {
        Err(format!("is {value}{unit}; at most {most}{unit} is possible"))
    } else {
        Ok(value)
    }
}

/// Reads `true` or `false`.
pub(super) fn read_bool(node: &PlanNode<'_>, problems: &mut Problems) -> Option<bool> {
    match node.scalar(problems, "true or false")? {
        ("true", false) => Some(true),
        ("false", false) => Some(false),
        (word @ ("True" | "TRUE" | "False" | "FALSE"), false) => {
            problems
                .needs
                .add(Need { rules_version: CAPITALS, what: format!("{word} with capitals").into() });
            Some(word.starts_with('T'))
        }
        (other, _) => {
            node.complain(problems, format!("must be true or false, is {:?}", shorten(other)));
            None
        }
    }
}

/// Reads `80` or `80%`.
pub(super) fn read_percent(node: &PlanNode<'_>, problems: &mut Problems, least: u64) -> Option<u8> {
    read_percent_up_to(node, problems, least, 100).and_then(|value| u8::try_from(value).ok())
}

/// As [`read_percent`], with another maximum.
pub(super) fn read_percent_up_to(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    least: u64,
    most: u32,
) -> Option<u32> {
    let text = number_text(node, problems, "a percentage such as 80%")?;
    let read =
        parse_digits(text.trim_suffix('%')).and_then(|value| check_bounds(value, least, most.into(), "%"));
    value_or_report(node, problems, read).and_then(|value| u32::try_from(value).ok())
}

/// Reads a duration: whole milliseconds, or a whole number with one of ms, s, m, h, d.
pub(super) fn read_duration_ms(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    least: u64,
    most: u64,
) -> Option<u64> {
    let text = number_text(node, problems, "a duration such as 30s, 15m or 26h")?;
    let read = parse_duration_ms(text)
        .and_then(|value| check_bounds(value, least, most.min(DURATION_MS_MAX), " ms"));
    value_or_report(node, problems, read)
}

pub(super) fn parse_duration_ms(text: &str) -> Result<u64, String> {
    let split = text.find(|c: char| c.is_ascii_alphabetic() || c.is_whitespace()).unwrap_or(text.len());
    let (digits, suffix) = text.split_at(split);
    let factor = match suffix.trim() {
        "" | "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        other => {
            let shown = shorten(other);
            return Err(format!(
                "ends in {shown:?}; a duration is a whole number with ms, s, m, h or d, such as 15m"
            ));
        }
    };
    let count = parse_digits(digits)?;
    count.checked_mul(factor).ok_or_else(|| format!("is {}; that is too long", shorten(text)))
}

/// Parses money such as `4000 CNY` or `0.25 CNY` to micros; `None` if the text is a whole number, which is micros already.
fn parse_money(text: &str, currency: Option<&str>) -> Option<Result<u64, String>> {
    let Some((number, code)) = text.split_once(' ') else {
        let is_whole = text.chars().all(|c| c.is_ascii_digit() || "_-".contains(c));
        if is_whole {
            return None;
        }
        let currency = currency?;
        let shown = shorten(text);
        return Some(Err(format!("is {shown:?}; money is written as 4000 {currency} or 0.25 {currency}")));
    };
    let code = code.trim();
    Some(match currency {
        Some(currency) if currency.eq_ignore_ascii_case(code) => parse_decimal_micros(number),
        Some(currency) => Err(format!("is in {:?}; the plan's currency is {currency}", shorten(code))),
        None => Err("is money, but the plan has no \"currency\"".to_owned()),
    })
}

/// Notes a currency in lower case, which members of earlier releases cannot read.
pub(super) fn note_currency(problems: &mut Problems, code: &str) {
    if code.contains(|c: char| c.is_ascii_lowercase()) {
        let what = format!("the currency {code:?} in small letters").into();
        problems.needs.add(Need { rules_version: PRICE_CLASSES, what });
    }
}

fn parse_decimal_micros(number: &str) -> Result<u64, String> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let fraction_well_formed = !fraction.is_empty() && fraction.chars().all(|c| c.is_ascii_digit());
    let whole_has_digits = whole.chars().all(|c| c.is_ascii_digit() || "_-".contains(c));
    if !whole_has_digits || !fraction_well_formed || fraction.len() > MICROS_DIGITS {
        let shown = shorten(number);
        return Err(format!(
            "is {shown:?}; money is written as 4000 or 0.25, with at most {MICROS_DIGITS} digits after the point"
        ));
    }
    let micros = format!("{fraction:0<MICROS_DIGITS$}").parse::<u64>().map_err(|error| error.to_string())?;
    let too_much = || format!("is {}; at most {} millionths are possible", shorten(number), u64::MAX);
    parse_digits(whole)?.checked_mul(MICROS).and_then(|whole| whole.checked_add(micros)).ok_or_else(too_much)
}

/// Parses an amount of a unit. `micros` may be written as money in the plan's currency.
pub(super) fn parse_amount(text: &str, unit: Unit, currency: Option<&str>) -> Result<u64, String> {
    let money = if unit == Unit::Micros { parse_money(text, currency) } else { None };
    money.unwrap_or_else(|| parse_digits(text))
}

/// Reads an amount of a unit. `micros` may be written as money in the plan's currency.
pub(super) fn read_amount(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    unit: Unit,
    currency: Option<&str>,
) -> Option<u64> {
    let text = number_text(node, problems, "an amount")?;
    let read = parse_amount(text, unit, currency);
    // Only money has a space.
    if let (Ok(_), Some((_, code))) = (&read, text.split_once(' ')) {
        note_currency(problems, code.trim());
    }
    value_or_report(node, problems, read)
}

/// Reads an amount of a unit, or the word `unlimited`.
pub(super) fn read_quantity(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    unit: Unit,
    currency: Option<&str>,
) -> Option<Quantity> {
    match node.scalar(problems, "an amount or unlimited")? {
        ("unlimited", _) => Some(Quantity::Unlimited),
        (text, false) if text.starts_with(|c: char| c.is_ascii_alphabetic()) => {
            let shown = shorten(text);
            let hint = problems.hint(text, ["unlimited"]);
            node.complain(problems, format!("must be an amount or unlimited, is {shown:?}{hint}"));
            None
        }
        _ => read_amount(node, problems, unit, currency).map(Quantity::Amount),
    }
}

/// Reads a mapping from units to amounts of at least `least`.
pub(super) fn read_amounts(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    least: u64,
    currency: Option<&str>,
) -> Amounts {
    let mut amounts = Amounts::NONE;
    for (entry, node) in node.entries(problems, "a mapping from units to amounts") {
        let Some(unit) = problems.wording.find_unit(&entry.key) else {
            let hint = problems.hint(&entry.key, list_unit_names(problems));
            let names = list_unit_names(problems).join(", ");
            problems.add(entry.line, node.path, format!("is not a unit ({names}){hint}"));
            continue;
        };
        if problems.wording.unit_name.is_some() && amounts.get(unit).is_some() {
            node.complain(problems, "is given twice, under both names of the unit; remove one");
        }
        if let Some(amount) = read_amount(&node, problems, unit, currency) {
            match check_bounds(amount, least, u64::MAX, "") {
                Ok(amount) => amounts.set(unit, Some(amount)),
                Err(problem) => node.complain(problems, problem),
            }
        }
    }
    amounts
}

/// Reads a name or id with the syntax of [`crate::ids`].
pub(super) fn read_name<T: FromStr>(node: &PlanNode<'_>, problems: &mut Problems, wanted: &str) -> Option<T>
where
    T::Err: std::fmt::Display,
{
    let (text, _) = node.scalar(problems, wanted)?;
    value_or_report(node, problems, text.parse().map_err(|error: T::Err| error.to_string()))
}

/// Reads one of the given words. The problem with any other text suggests the nearest word.
pub(super) fn read_word(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    words: &[&'static str],
) -> Option<&'static str> {
    let wanted = format!("one of {}", words.join(", "));
    let (text, _) = node.scalar(problems, &wanted)?;
    let found = words.iter().copied().find(|word| *word == text);
    if found.is_none() {
        let hint = problems.hint(text, words.iter().copied());
        node.complain(problems, format!("must be {wanted}, is {:?}{hint}", shorten(text)));
    }
    found
}
