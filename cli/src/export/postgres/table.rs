//! The two tables and the view of an export: their names, their definitions, and rows in the text format of COPY.

use std::fmt;
use std::str::FromStr;

use holdfast_client::usage::{self, Column, ColumnType, Value};
use holdfast_client::v1;

use crate::export::put_number;

/// PostgreSQL cuts a name after 63 bytes, and that of the cursor's table is longer by `_cursor`.
const NAME_BYTES_MAX: usize = 56;

/// The name of the table of rows, perhaps with its schema. It needs no quotes in a query, unless it is a keyword.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table(String);

impl Default for Table {
    fn default() -> Table {
        Table("holdfast_usage".to_owned())
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for Table {
    type Err = String;

    fn from_str(text: &str) -> Result<Table, String> {
        let is_name = |name: &str| {
            name.len() <= NAME_BYTES_MAX
                && name.starts_with(|first: char| !first.is_ascii_digit())
                && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        };
        match text.splitn(2, '.').all(is_name) {
            true => Ok(Table(text.to_owned())),
            false => Err(format!(
                "must be NAME or SCHEMA.NAME, each with at most {NAME_BYTES_MAX} of a-z, 0-9 and _"
            )),
        }
    }
}

impl Table {
    /// The table of rows, as a statement names it.
    pub(super) fn rows(&self) -> String {
        format!("\"{}\"", self.0.replace('.', "\".\""))
    }

    /// The table whose only row has the cursor.
    pub(super) fn cursor(&self) -> String {
        Table(format!("{self}_cursor")).rows()
    }

    /// The view that has the cost rightly also for the rows of earlier releases.
    pub(super) fn view(&self) -> String {
        Table(format!("{self}_bill")).rows()
    }

    pub(super) fn create_rows(&self) -> String {
        let columns = listed(usage::COLUMNS, |column| format!("\"{}\" {}", column.name, type_of(column)));
        format!("CREATE TABLE {} ({columns}, PRIMARY KEY (record, number))", self.rows())
    }

    /// Adds the columns that a table of an earlier release lacks, and makes the view.
    pub(super) fn complete(&self, lacking: &[Column]) -> String {
        let (rows, view) = (self.rows(), self.view());
        let added = listed(lacking, |column| format!("ADD \"{}\" {}", column.name, type_of(column)));
        let alter = if added.is_empty() { added } else { format!("ALTER TABLE {rows} {added}; ") };
        format!(
            "{alter}CREATE OR REPLACE VIEW {view} AS SELECT {} FROM {rows}",
            listed(usage::COLUMNS, in_view)
        )
    }

    pub(super) fn create_cursor(&self) -> String {
        let columns =
            "one boolean PRIMARY KEY DEFAULT true CHECK (one), cursor text, selection text NOT NULL";
        format!("CREATE TABLE {} ({columns}, updated_at timestamptz NOT NULL DEFAULT now())", self.cursor())
    }

    pub(super) fn copy(&self, columns: &[Column]) -> String {
        let columns = listed(columns, |column| format!("\"{}\"", column.name));
        format!("COPY {} ({columns}) FROM STDIN", self.rows())
    }
}

fn listed(columns: &[Column], text: impl Fn(&Column) -> String) -> String {
    columns.iter().map(text).collect::<Vec<_>>().join(", ")
}

/// Release 0.3.0 wrote the amount of an adjustment into `cost`, `tokens` or `requests`. The view moves it to `adjusted`.
fn in_view(&Column { name, .. }: &Column) -> String {
    let earlier = match name {
        "requests" | "tokens" | "cost" => {
            return format!("CASE WHEN kind <> 'adjustment' THEN {name} END AS {name}");
        }
        "adjusted" => "coalesce(trunc(cost * 1000000), tokens, requests)",
        "adjusted_unit" => {
            "CASE WHEN cost IS NOT NULL THEN 'micros' WHEN tokens IS NOT NULL THEN 'tokens' WHEN requests IS NOT NULL THEN 'requests' END"
        }
        _ => return format!("\"{name}\""),
    };
    format!("CASE WHEN kind = 'adjustment' THEN coalesce({name}, {earlier}) END AS {name}")
}

/// Whatever a caller can name is `numeric`, since it may have more than 63 bits.
fn type_of(column: &Column) -> &'static str {
    match column.kind {
        ColumnType::Number if matches!(column.name, "number" | "revision" | "status") => "bigint",
        ColumnType::Number | ColumnType::Money => "numeric",
        ColumnType::Text => "text",
        ColumnType::Time => "timestamptz",
        ColumnType::Json => "jsonb",
    }
}

/// Writes a row as a line for [`Table::copy`].
pub(super) fn put_row(bytes: &mut Vec<u8>, columns: &[Column], row: &v1::UsageRow) {
    for column in columns {
        match column.value(row) {
            Value::Text(text) => put_text(bytes, &text, matches!(column.kind, ColumnType::Json)),
            Value::Number(number) if put_number(bytes, column.kind, number) => {}
            _ => bytes.extend_from_slice(b"\\N"),
        }
        bytes.push(b'\t');
    }
    bytes.pop();
    bytes.push(b'\n');
}

/// PostgreSQL stores no NUL, in JSON not even as an escape. So it becomes U+FFFD.
fn put_text(bytes: &mut Vec<u8>, text: &str, is_json: bool) {
    const REPLACEMENT: &[u8] = "\u{fffd}".as_bytes();
    let mut rest = text.as_bytes();
    while let Some(at) = rest.iter().position(|byte| matches!(byte, b'\\' | b'\t' | b'\n' | b'\r' | 0)) {
        let (escaped, length): (&[u8], usize) = match &rest[at..] {
            [b'\\', b'\\', ..] => (br"\\\\", 2),
            special if is_json && special.starts_with(br"\u0000") => (REPLACEMENT, 6),
            [b'\\', ..] => (br"\\", 1),
            [b'\t', ..] => (br"\t", 1),
            [b'\n', ..] => (br"\n", 1),
            [b'\r', ..] => (br"\r", 1),
            _ => (REPLACEMENT, 1),
        };
        bytes.extend_from_slice(&rest[..at]);
        bytes.extend_from_slice(escaped);
        rest = &rest[at + length..];
    }
    bytes.extend_from_slice(rest);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// Writes a text, and reads it as COPY does.
    fn copied(text: &str, is_json: bool) -> String {
        let mut bytes = Vec::new();
        put_text(&mut bytes, text, is_json);
        let written = String::from_utf8(bytes).unwrap();
        assert!(!written.contains(['\t', '\n', '\r', '\0']), "{written:?}");
        let parts = written
            .split(r"\\")
            .map(|part| part.replace(r"\t", "\t").replace(r"\n", "\n").replace(r"\r", "\r"));
        parts.inspect(|part| assert!(!part.contains('\\'), "{written:?}")).collect::<Vec<_>>().join("\\")
    }

    #[test]
    fn random_text_stays_one_cell_and_loses_only_nul() {
        let mut random = rand::rngs::StdRng::seed_from_u64(219);
        let parts = ["\\", "\t", "\n", "\r", "\0", "N", ".", "n", "u0000", "\"", "é"];
        for _ in 0..20_000 {
            let text: String =
                (0..random.random_range(0..7)).map(|_| parts[random.random_range(0..parts.len())]).collect();
            let wanted = text.replace('\0', "\u{fffd}");
            assert_eq!(copied(&text, false), wanted);
            let json = copied(&serde_json::to_string(&text).unwrap(), true);
            assert_eq!(serde_json::from_str::<String>(&json).unwrap(), wanted);
        }
    }

    #[test]
    fn a_name_cannot_leave_its_quotes() {
        assert_eq!("finance.user".parse::<Table>().unwrap().cursor(), "\"finance\".\"user_cursor\"");
        for wrong in ["", "a.", ".a", "a.b.c", "1a", "Usage", "a\"; DROP TABLE b", "é", &"a".repeat(57)] {
            assert!(wrong.parse::<Table>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_time_outside_of_the_calendar_is_left_out() {
        let mut bytes = Vec::new();
        put_row(
            &mut bytes,
            usage::COLUMNS,
            &v1::UsageRow { at_ms: 1, started_at_ms: u64::MAX, ..Default::default() },
        );
        assert!(String::from_utf8(bytes).unwrap().contains("\t1970-01-01T00:00:00.001Z\t\\N\t"));
    }
}
