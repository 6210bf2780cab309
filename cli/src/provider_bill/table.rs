//! A statement as CSV, in the forms in which spreadsheets save it.

use csv::{ReaderBuilder, StringRecord, Trim};

use super::cells::{Days, Numbers, split_currency};
use super::{COST_DIGITS, Item, ProviderBill, model_of_item};

/// A heading or a note may stand above the titles.
const LINES_ABOVE_MAX: usize = 20;

/// The places of the columns.
struct Titles {
    day: usize,
    model: Option<usize>,
    cost: Option<usize>,
    tokens: Option<usize>,
    currency: Option<usize>,
    /// The currency in a title such as `Cost (EUR)`.
    currency_of_cost: Option<String>,
}

impl Titles {
    fn of(record: &StringRecord) -> Option<Titles> {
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
        let with_currency = titles.iter().enumerate().find_map(|(place, title)| match &title[..] {
            [cost, .., currency] if cost == "cost" && matches!(currency.chars().count(), 1 | 3) => {
                Some((place, currency.to_uppercase()))
            }
            _ => None,
        });
        let plain = find(&["cost", "amount", "amount value"]);
        let (with_currency, currency_of_cost) = with_currency.filter(|_| plain.is_none()).unzip();
        let titles = Titles {
            day: find(&["day", "date", "start time iso"])?,
            model: find(&["model", "line item"]),
            cost: plain.or(with_currency),
            tokens: find(&["tokens"]),
            currency: find(&["currency", "amount currency"]),
            currency_of_cost,
        };
        titles.cost.or(titles.tokens).map(|_| titles)
    }
}

/// The lines with their numbers.
fn records(text: &str, separator: u8) -> impl Iterator<Item = (usize, StringRecord)> {
    let mut reader = ReaderBuilder::new();
    reader.delimiter(separator).has_headers(false).flexible(true).trim(Trim::All);
    // Text that is UTF-8 and may have lines of any length gives no errors.
    let records = reader.from_reader(text.as_bytes()).into_records().flatten();
    records.scan((0, 1), move |(counted, line), record| {
        // The library counts neither skipped empty lines nor the line ends of old Macs.
        let from = record.position().map_or(0, |position| position.byte() as usize);
        let start = text.len() - text[from..].trim_start_matches(['\r', '\n']).len();
        *line += text[std::mem::replace(counted, start)..start]
            .replace("\r\n", "\n")
            .matches(['\r', '\n'])
            .count();
        Some((*line, record))
    })
}

pub(super) fn read(text: &str, bill: &mut ProviderBill) -> Result<(), String> {
    let found = b",;\t|".iter().find_map(|separator| {
        let mut first = records(text, *separator).take(LINES_ABOVE_MAX);
        first.find_map(|(line, record)| Some((*separator, line, Titles::of(&record)?, record)))
    });
    let (separator, first, titles, head) =
        found.ok_or("no line has the titles day, model and cost; write them above the columns")?;
    let cell = |record: &StringRecord, place: Option<usize>| {
        record.get(place?).filter(|cell| !cell.is_empty()).map(str::to_owned)
    };
    let is_sum = |cell: &str| {
        ["total", "totals", "grand total", "sum"].contains(&cell.to_lowercase().trim_end_matches(':'))
    };
    let is_entry = |(line, record): &(usize, StringRecord)| {
        let has_figure = cell(record, titles.cost).or(cell(record, titles.tokens)).is_some();
        let has_name = cell(record, Some(titles.day)).or(cell(record, titles.model)).is_some();
        *line > first && *record != head && has_figure && has_name && !record.iter().any(is_sum)
    };
    let entries: Vec<_> = records(text, separator).filter(is_entry).collect();
    let column = |place: Option<usize>| entries.iter().filter_map(move |(_, record)| record.get(place?));
    let days = Days::of(column(Some(titles.day)));
    let costs = Numbers::of(column(titles.cost).map(|cell| split_currency(cell).0), separator);
    bill.currencies.extend(titles.currency_of_cost.clone());
    for (line, record) in &entries {
        let wrong = |problem: String| format!("line {line}: {problem}");
        if record.iter().skip(head.len()).any(|cell| !cell.is_empty()) {
            return Err(wrong(
                "it has more cells than there are titles; put a number with a comma in quotes".to_owned(),
            ));
        }
        let day = days.read(record.get(titles.day).unwrap_or_default()).map_err(wrong)?;
        let written = cell(record, titles.cost);
        let (cost, sign) = written.as_deref().map(split_currency).unzip();
        // An error quotes the cell as the file has it.
        let read = |(cost, written): (String, &String)| {
            let quoted = |problem: String| problem.replacen(&format!("{cost:?}"), &format!("{written:?}"), 1);
            costs.read(&cost, COST_DIGITS).map_err(quoted)
        };
        let cost = cost.zip(written.as_ref()).map(read).transpose().map_err(wrong)?;
        let tokens =
            cell(record, titles.tokens).map(|cell| Numbers::whole(&cell)).transpose().map_err(wrong)?;
        bill.currencies.extend(
            sign.flatten().into_iter().chain(cell(record, titles.currency)).map(|name| name.to_uppercase()),
        );
        bill.days.insert(day);
        let model = model_of_item(&cell(record, titles.model).unwrap_or_default()).to_owned();
        bill.items.push(Item { day, model, tokens, cost });
    }
    Ok(())
}
