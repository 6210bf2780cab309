//! Reads a provider's statement of tokens and costs from a CSV file, for `holdfast usage compare`. It accepts the forms
//! in which spreadsheets save such a file.
//!
//! The reader finds the line of titles, drops the lines with totals, detects the formats of dates and numbers from
//! whole columns, and then parses each line.

use std::collections::{BTreeMap, BTreeSet};

use csv::StringRecord;
use holdfast_spreadsheet::{DateFormat, NumberFormat, SEPARATORS, read_records, split_currency};
use jiff::Timestamp;
use jiff::civil::{Date, date};
use jiff::tz::TimeZone;

use super::answers::DAY_S;
use super::models::{family, model_of_item};
use super::{COST_DIGITS, Item, ProviderBill};

/// A heading or a note may stand above the titles.
const LINES_ABOVE_MAX: usize = 20;

/// The titles of days in the files of OpenAI's and Anthropic's consoles.
const DAYS_IN_UTC: [&str; 2] = ["start time iso", "usage date utc"];

/// The titles of the token columns in the files of those consoles. They do not overlap, so they can be added up.
const CLASSES: [&str; 7] = [
    "input tokens",
    "output tokens",
    "usage input tokens no cache",
    "usage input tokens cache write 5m",
    "usage input tokens cache write 1h",
    "usage input tokens cache read",
    "usage output tokens",
];

/// Names of sums. A spreadsheet also writes them before or after the day or the model.
const SUMS: [&str; 10] = [
    "total",
    "totals",
    "subtotal",
    "sub-total",
    "sum",
    "all models",
    "summe",
    "zwischensumme",
    "ergebnis",
    "gesamtergebnis",
];

/// The index of each column.
struct Titles {
    day: usize,
    is_in_utc: bool,
    model: Option<usize>,
    cost: Option<usize>,
    tokens: Vec<usize>,
    currency: Option<usize>,
    /// The currency in a title such as `Cost (EUR)`.
    currency_of_cost: Option<String>,
}

impl Titles {
    fn parse(record: &StringRecord) -> Option<Titles> {
        let words = |title: &str| -> Vec<String> {
            title
                .split([' ', '_', '-', '(', ')', '[', ']', '\u{a0}'])
                .filter(|word| !word.is_empty())
                .map(str::to_lowercase)
                .collect()
        };
        let titles: Vec<_> = record.iter().map(words).collect();
        let find = |names: &[&str]| {
            names.iter().find_map(|name| titles.iter().position(|title| title.join(" ") == *name))
        };
        let with_currency = titles.iter().enumerate().find_map(|(index, title)| match &title[..] {
            [cost, .., currency] if cost == "cost" && matches!(currency.chars().count(), 1 | 3) => {
                Some((index, currency.to_uppercase()))
            }
            _ => None,
        });
        let plain = find(&["cost", "amount", "amount value"]);
        let (with_currency, currency_of_cost) = with_currency.filter(|_| plain.is_none()).unzip();
        let day = find(&["day", "date"]);
        let classes = CLASSES.iter().filter_map(|class| find(&[class]));
        let titles = Titles {
            day: day.or(find(&DAYS_IN_UTC))?,
            is_in_utc: day.is_none(),
            model: find(&["model", "line item", "model version"]),
            cost: plain.or(with_currency),
            tokens: find(&["tokens"]).map_or_else(|| classes.collect(), |all| vec![all]),
            currency: find(&["currency", "amount currency"]),
            currency_of_cost,
        };
        (titles.cost.is_some() || !titles.tokens.is_empty()).then_some(titles)
    }
}

pub(super) fn read(text: &str, bill: &mut ProviderBill) -> Result<(), String> {
    let found = SEPARATORS.iter().find_map(|separator| {
        let mut first = read_records(text, *separator).take(LINES_ABOVE_MAX);
        first.find_map(|(line, record)| Some((*separator, line, Titles::parse(&record)?, record)))
    });
    let (separator, title_line, titles, head) =
        found.ok_or("no line has the titles day, model and cost; write them above the columns")?;

    let entries = select_entries(text, separator, title_line, &head, &titles, bill);

    // Detect the formats from whole columns.
    let column = |index: Option<usize>| entries.iter().filter_map(move |(_, record)| record.get(index?));
    let date_format = DateFormat::detect(column(Some(titles.day)));
    let cost_format = NumberFormat::detect(column(titles.cost).map(|cell| split_currency(cell).0), separator);
    bill.currencies.extend(titles.currency_of_cost.clone());
    bill.is_in_utc |= titles.is_in_utc;

    // Parse each line.
    let mut by_day: BTreeMap<Date, Vec<(usize, Item)>> = BTreeMap::new();
    for (line, record) in &entries {
        let at_line = |problem: String| format!("line {line}: {problem}");
        if record.iter().skip(head.len()).any(|cell| !cell.is_empty()) {
            return Err(at_line(
                "it has more cells than there are titles; put a number with a comma in quotes".to_owned(),
            ));
        }
        let day = record.get(titles.day).unwrap_or_default();
        let day = match day.parse::<Timestamp>() {
            Ok(instant) if titles.is_in_utc => TimeZone::UTC.to_datetime(instant).date(),
            _ => date_format.read(day).map_err(at_line)?,
        };
        let written = cell(record, titles.cost);
        let (cost, sign) = written.as_deref().map(split_currency).unzip();
        // An error quotes the cell as the file has it.
        let read = |(cost, written): (String, &String)| {
            let quoted = |problem: String| problem.replacen(&format!("{cost:?}"), &format!("{written:?}"), 1);
            cost_format.read(&cost, COST_DIGITS).map_err(quoted)
        };
        let cost = cost.zip(written.as_ref()).map(read).transpose().map_err(at_line)?;
        let tokens: Result<Vec<_>, _> =
            token_cells(&titles, record).iter().map(|cell| NumberFormat::parse_count(cell)).collect();
        let tokens = tokens.map_err(at_line)?.into_iter().reduce(|sum, count| sum + count);
        bill.currencies.extend(
            sign.flatten().into_iter().chain(cell(record, titles.currency)).map(|name| name.to_uppercase()),
        );
        bill.days.insert(day);
        let model = model_of_item(&cell(record, titles.model).unwrap_or_default()).to_owned();
        by_day.entry(day).or_default().push((*line, Item { day, model, tokens, cost }));
    }
    for lines in by_day.into_values() {
        add_day(lines, bill);
    }
    Ok(())
}

/// The lines below the titles that have a cost or tokens and are not totals, each with its line number.
/// `head` is the record of the titles, which a file may repeat.
fn select_entries(
    text: &str,
    separator: u8,
    title_line: usize,
    head: &StringRecord,
    titles: &Titles,
    bill: &mut ProviderBill,
) -> Vec<(usize, StringRecord)> {
    let data_lines =
        || read_records(text, separator).filter(|(line, record)| *line > title_line && record != head);
    let names = |record: &StringRecord| (cell(record, Some(titles.day)), cell(record, titles.model));
    // A line with the token type "total" is a subtotal only if its day and model have other lines.
    let with_detail_lines: BTreeSet<_> = data_lines()
        .filter(|(_, record)| !record.iter().any(is_sum))
        .map(|(_, record)| names(&record))
        .collect();
    let mut entries = Vec::new();
    for (line, record) in data_lines() {
        let (day, model) = names(&record);
        let has_name = day.is_some() || model.is_some();
        let has_no_detail_lines =
            day.is_some() && model.is_some() && !with_detail_lines.contains(&names(&record));
        // Skip the totals: a line with neither a day nor a model, a subtotal that another cell marks, and a line whose
        // day or model has a word such as "total".
        if !has_name
            || (!has_no_detail_lines && record.iter().any(is_sum))
            || day.iter().chain(&model).any(|name| is_sum(name) || has_sum(name))
        {
            continue;
        }
        let has_cost = cell(&record, titles.cost).is_some();
        let has_tokens = !token_cells(titles, &record).is_empty();
        // OpenAI's files have a line without a model for each day without usage.
        let is_usage = has_tokens || day.is_some() && (model.is_some() || titles.model.is_none());
        if titles.cost.is_some() && !has_cost && is_usage {
            bill.add_warning("empty", format!("line {line} has no cost, so it counts as 0"));
        }
        entries.extend((has_cost || has_tokens).then_some((line, record)));
    }
    entries
}

/// The text of a cell. `None`: the file has no such column, or the cell is empty.
fn cell(record: &StringRecord, index: Option<usize>) -> Option<String> {
    record.get(index?).filter(|cell| !cell.is_empty()).map(str::to_owned)
}

fn token_cells(titles: &Titles, record: &StringRecord) -> Vec<String> {
    titles.tokens.iter().filter_map(|index| cell(record, Some(*index))).collect()
}

fn is_sum(cell: &str) -> bool {
    SUMS.contains(&cell.to_lowercase().trim_end_matches(':').trim_start_matches("grand "))
}

/// Whether the first or the last word is one such as "total".
fn has_sum(name: &str) -> bool {
    [name.split(' ').next(), name.rsplit(' ').next()].into_iter().flatten().any(is_sum)
}

/// Adds the lines of one day. A subtotal that has no known word, such as "total", is recognized by its amount.
fn add_day(lines: Vec<(usize, Item)>, bill: &mut ProviderBill) {
    let figure = |item: &Item| item.cost.or(item.tokens).unwrap_or(0);
    let sum: i128 = lines.iter().map(|(_, item)| figure(item)).sum();
    let count = lines.len();
    let has_models = lines.iter().any(|(_, item)| !item.model.is_empty());
    for (line, item) in lines {
        // A line equals the sum of all other lines if it is half of the day's total.
        let equals_other_lines = sum != 0 && 2 * figure(&item) == sum && has_models;
        if equals_other_lines && item.model.is_empty() {
            bill.add_warning("sum", format!("line {line} has no model and equals the other lines of its day, so it is left out as a subtotal"));
            continue;
        }
        if equals_other_lines && count > 2 && !item.model.contains(|letter: char| letter.is_ascii_digit()) {
            bill.add_warning("named sum", format!("line {line} may be a subtotal, since it equals the other lines of its day; if it is one, delete it"));
        }
        let start_s = i64::from((item.day - date(1970, 1, 1)).get_days()) * DAY_S;
        let name = family(&item.model);
        bill.push(item, start_s, name);
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    #[test]
    #[ignore = "slow"]
    fn any_text_is_read_or_refused() {
        const PIECES: [&str; 16] =
            ["day,cost\n", "1", "2026", "31", ".", ",", ";", "/", "-", "(", "é", "E", "\"", "\n", "\r", " "];
        let (mut random, mut with_items) = (ChaCha8Rng::seed_from_u64(11), 0);
        for _ in 0..3_000 {
            let mut piece = |count| {
                (0..random.random_range(0..count))
                    .map(|_| PIECES[random.random_range(0..16)])
                    .collect::<String>()
            };
            let text = format!("{}day,cost\n2026-11-01{},{}", piece(2), piece(2), piece(6));
            let mut bill = super::ProviderBill::default();
            match bill.add("bill.csv", text.clone().into_bytes()) {
                Ok(()) => with_items += usize::from(!bill.rows().is_empty()),
                Err(problem) => assert!(problem.contains("line"), "{text:?}: {problem}"),
            }
        }
        assert!(with_items > 100, "{with_items}");
    }
}
