//! Results on standard output: tables for people or JSON for programs. Messages go to standard error.

use std::io::{ErrorKind, Write};

use comfy_table::presets::NOTHING;
use comfy_table::{Cell, CellAlignment, ColumnConstraint, ContentArrangement, Row, Table, Width};
use holdfast_proto::json;
pub use holdfast_proto::json::words::grouped_wide;
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;
use serde_json::{Map, Value};

use crate::failure::{Failure, Outcome};
use crate::show::{escape_controls, escape_json_controls, one_line};

/// A JSON object that only one command has, so it needs no type. Members are written as in [`holdfast_proto::documents`]: `..part`
/// has the members of another document, `name?` is absent if it is blank, and a number over 2^53 is also text under `name_str`.
/// As in a struct, a member without a value has that of the variable with its name.
macro_rules! document {
    (@value $value:expr $(, $name:ident)?) => {
        $value
    };
    // Callers never write `$absent`. It exists because a repetition needs a variable, and the check for a blank value
    // must be emitted only for `name?`.
    ($(..$part:expr,)* $($name:ident $(? $($absent:lifetime)?)? $(: $value:expr)?),* $(,)?) => {{
        let mut members = serde_json::Map::new();
        $(members.extend(holdfast_proto::json::object(&$part));)*
        $(let value = &$crate::output::document!(@value $($value,)? $name);
        if true $($($absent)? && !{ use holdfast_proto::json::Blank; value.is_blank() })? {
            $crate::output::put(&mut members, stringify!($name), holdfast_proto::json::value(value));
        })*
        members
    }};
}
pub(crate) use document;

/// Adds a member of a [`document`].
pub fn put(members: &mut Map<String, Value>, name: &str, value: Value) {
    match value.as_u64() {
        Some(number) => json::put_u64(members, name, number),
        None => drop(members.insert(name.to_owned(), value)),
    }
}

/// The output formats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// Aligned columns for people.
    #[default]
    Table,
    /// One JSON document.
    Json,
}

/// Writes results in the chosen format.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    format: Format,
}

impl Output {
    /// Writes in this format.
    pub fn new(format: Format) -> Self {
        Output { format }
    }

    /// Whether the format is JSON.
    pub fn is_json(self) -> bool {
        self.format == Format::Json
    }

    /// Shows one result: the document as JSON, or the text.
    pub fn show(self, document: &impl Serialize, text: impl FnOnce() -> String) -> Outcome {
        self.show_one(document, text).map(drop)
    }

    /// Shows one result of many. False: the reader closed its end, so stop.
    pub fn show_one(self, document: &impl Serialize, text: impl FnOnce() -> String) -> Outcome<bool> {
        match self.format {
            Format::Json => write(&escape_json_controls(&format!("{}\n", json::value(document)))),
            Format::Table => write(&escape_controls(&text())),
        }
    }
}

/// Writes to standard output. A reader that closed its end (`holdfast … | head`) is not a failure.
pub fn print(text: &str) -> Outcome {
    write(text).map(drop)
}

/// As [`print()`]. False: the reader closed its end.
pub fn write(text: &(impl AsRef<[u8]> + ?Sized)) -> Outcome<bool> {
    let mut stdout = std::io::stdout().lock();
    match stdout.write_all(text.as_ref()).and_then(|()| stdout.flush()) {
        Err(e) if e.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(e) => Err(Failure::failed(format!("cannot write to standard output: {e}"))),
        Ok(()) => Ok(true),
    }
}

/// A table with a header. Numbers are aligned to the right.
pub struct Rows {
    table: Table,
    /// Widths of the columns in the text that was taken before. Empty: this is the beginning of the table.
    widths: Vec<u16>,
}

impl Rows {
    /// An empty table with its column titles.
    pub fn new<'a>(titles: impl IntoIterator<Item = &'a str>) -> Self {
        let titles = Row::from(titles.into_iter().map(|title| Cell::new(title.to_uppercase())));
        Rows { table: with_titles(titles), widths: Vec::new() }
    }

    /// Adds a row.
    pub fn add(&mut self, cells: impl IntoIterator<Item = String>) {
        self.table.add_row(cells.into_iter().map(|text| {
            let alignment = if is_number(&text) { CellAlignment::Right } else { CellAlignment::Left };
            Cell::new(one_line(&text)).set_alignment(alignment)
        }));
    }

    /// Adds a name and its value. Numbers are aligned to the left here, since the column has values of all kinds.
    pub fn add_fact(&mut self, name: &str, value: String) {
        self.table.add_row([name.to_owned(), escape_controls(&value)]);
    }

    /// Takes the text of the rows so far. The rows that follow go on below it: without titles, in columns at least as wide.
    pub fn take_text(&mut self) -> String {
        if self.table.is_empty() {
            return String::new();
        }
        let text = self.text();
        let widths = self.table.column_max_content_widths().into_iter().zip(self.table.column_iter());
        let widths: Vec<u16> =
            widths.map(|(width, column)| width.saturating_add(column.padding_width())).collect();
        self.widths.resize(widths.len(), 0);
        for (widest, width) in self.widths.iter_mut().zip(widths) {
            *widest = width.max(*widest);
        }
        self.table = with_titles(self.table.header().cloned().unwrap_or_default());
        let at_least = |width: &u16| ColumnConstraint::LowerBoundary(Width::Fixed(*width));
        self.table.set_constraints(self.widths.iter().map(at_least));
        text
    }

    /// The text, without trailing spaces.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for line in self.table.lines().skip(usize::from(!self.widths.is_empty())) {
            // The preset without borders still puts one space before the first column.
            text.push_str(line.trim_prefix(' ').trim_end());
            text.push('\n');
        }
        text
    }
}

fn with_titles(titles: Row) -> Table {
    let mut table = Table::new();
    table.load_style(NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(titles);
    table
}

/// Whether a cell is a number, perhaps with words after it, or money.
fn is_number(text: &str) -> bool {
    let text = text.trim_prefix('-');
    // Instants, addresses and ids also begin with digits but are not numbers.
    let other = |c: char| matches!(c, ':' | '-' | '.') || c.is_ascii_uppercase();
    let is_money = text.rsplit_once(' ').is_some_and(|(number, currency)| {
        currency.len() == 3
            && currency.chars().all(|c| c.is_ascii_uppercase())
            && number.chars().all(|c| c.is_ascii_digit() || matches!(c, ' ' | '.'))
    });
    text.starts_with(|c: char| c.is_ascii_digit()) && (is_money || !text.contains(other))
}

/// Groups the digits: 12345678 becomes `12 345 678`.
pub fn group_digits(number: u64) -> String {
    grouped_wide(number.into())
}

/// A counter on standard error, which goes away when it is dropped. It is hidden if that is not a terminal.
pub fn progress(what: &'static str) -> ProgressBar {
    let bar = ProgressBar::no_length().with_message(what);
    if let Ok(style) = ProgressStyle::with_template("{human_pos} {msg} {elapsed}") {
        bar.set_style(style);
    }
    bar
}

/// `1 dispute`, `2 disputes`.
pub fn format_count(count: usize, what: &str) -> String {
    format!("{} {what}{}", group_digits(count as u64), if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_tells_null_from_absent_and_has_large_numbers_as_text_too() {
        let (none, part) = (None::<u64>, document! { small: 1_u64 << 53 });
        let all = document! { ..part, ..None::<Value>, null: none, absent?: none, large?: Some(u64::MAX) };
        let wanted = r#"{"large":18446744073709551615,"large_str":"18446744073709551615","null":null,"small":9007199254740992}"#;
        assert_eq!(Value::from(all).to_string(), wanted);
    }

    #[test]
    fn groups_of_three() {
        assert_eq!(group_digits(0), "0");
        assert_eq!(group_digits(999), "999");
        assert_eq!(group_digits(1_000), "1 000");
        assert_eq!(group_digits(12_345_678), "12 345 678");
    }

    #[test]
    fn facts_stand_to_the_left() {
        let mut rows = Rows::new(["reservation", "01M8Q9Q53R2JJWPWFWMCK9B8MR"]);
        rows.add_fact("generation", "1".into());
        assert_eq!(rows.text(), "RESERVATION  01M8Q9Q53R2JJWPWFWMCK9B8MR\ngeneration   1\n");
    }

    #[test]
    fn a_table_goes_on_in_the_same_columns() {
        let mut rows = Rows::new(["name", "used"]);
        assert_eq!(rows.take_text(), "", "titles come with the first row");
        rows.add(["longer".into(), "5".into()]);
        assert_eq!(rows.take_text(), "NAME    USED\nlonger     5\n");
        rows.add(["a".into(), "7".into()]);
        assert_eq!(rows.take_text(), "a          7\n");
        rows.add(["a".into(), "1 234 567".into()]);
        assert_eq!(rows.take_text(), "a       1 234 567\n");
        rows.add(["b".into(), "7".into()]);
        assert_eq!(rows.take_text(), "b               7\n");
        assert_eq!(rows.take_text(), "");
    }

    #[test]
    fn columns_line_up_and_nothing_trails() {
        let mut rows = Rows::new(["name", "used"]);
        rows.add(["a".into(), "5".into()]);
        rows.add(["longer".into(), "1 234".into()]);
        assert_eq!(rows.text(), "NAME    USED\na           5\nlonger  1 234\n");
        let mut rows = Rows::new(["detail"]);
        rows.add(["01M8Q9Q53R2JJWPWFWMCK9B8MR".into()]);
        rows.add(["longer than an id, which is no number".into()]);
        assert!(rows.text().contains("\n01M8Q9Q53R"), "{}", rows.text());
        let mut rows = Rows::new(["left"]);
        rows.add(["1 250 EUR".into()]);
        rows.add(["12.50 EUR".into()]);
        rows.add(["4 EUR".into()]);
        assert_eq!(rows.text(), "LEFT\n1 250 EUR\n12.50 EUR\n    4 EUR\n");
    }
}
