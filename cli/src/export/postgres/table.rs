//! Builds the SQL of an export: the table of usage rows, the table with the export's cursor, and two views for billing.
//! Also formats values for insertion.

use std::borrow::Cow;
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
        if !text.splitn(2, '.').all(is_name) {
            return Err(format!(
                "must be NAME or SCHEMA.NAME, each with at most {NAME_BYTES_MAX} of a-z, 0-9 and _"
            ));
        }
        Ok(Table(text.to_owned()))
    }
}

impl Table {
    /// The quoted name of the table of usage rows.
    pub(super) fn rows_table(&self) -> String {
        format!("\"{}\"", self.0.replace('.', "\".\""))
    }

    /// The table whose only row has the cursor.
    pub(super) fn cursor_table(&self) -> String {
        Table(format!("{self}_cursor")).rows_table()
    }

    /// The view of the rows that count a request a second time, since a restored cluster has booked it again.
    ///
    /// The query in `twice.sql` compares *rivals*: rows of one request that are in different usage records and were not
    /// in the backup. The record with a refund counts, then the one with reported usage, then the later one. A filtered
    /// table may lack the first row of a record, so two rows that both end a request are always rivals.
    pub(super) fn duplicates_view(&self) -> String {
        Table(format!("{self}_twice")).rows_table()
    }

    /// The view for billing. It omits the duplicates after a restore, and corrects the cost in rows of earlier
    /// releases.
    pub(super) fn bill_view(&self) -> String {
        Table(format!("{self}_bill")).rows_table()
    }

    pub(super) fn create_rows_sql(&self) -> String {
        let columns =
            join_columns(usage::COLUMNS, |column| format!("\"{}\" {}", column.name, sql_type(column)));
        format!("CREATE TABLE {} ({columns}, PRIMARY KEY (record, number))", self.rows_table())
    }

    /// Adds the columns that a table of an earlier release lacks, and makes the views.
    pub(super) fn upgrade_sql(&self, missing: &[Column]) -> String {
        let rows = self.rows_table();
        let view = self.bill_view();
        let duplicates = self.duplicates_view();
        let added = join_columns(missing, |column| format!("ADD \"{}\" {}", column.name, sql_type(column)));
        let alter = if added.is_empty() { added } else { format!("ALTER TABLE {rows} {added}; ") };
        let query = include_str!("twice.sql")
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
            .replace("{rows}", &rows);
        format!(
            "{alter}CREATE OR REPLACE VIEW {duplicates} AS {query}; CREATE OR REPLACE VIEW {view} AS SELECT {} FROM {rows} AS kept \
             WHERE NOT EXISTS (SELECT FROM {duplicates} AS other WHERE other.record = kept.record AND other.number = kept.number)",
            join_columns(usage::COLUMNS, bill_view_expression)
        )
    }

    pub(super) fn create_cursor_sql(&self) -> String {
        let columns =
            "one boolean PRIMARY KEY DEFAULT true CHECK (one), cursor text, selection text NOT NULL";
        format!(
            "CREATE TABLE {} ({columns}, updated_at timestamptz NOT NULL DEFAULT now())",
            self.cursor_table()
        )
    }

    /// The statement takes one text array for each column. It skips existing rows, which occur only after the cursor
    /// was deleted.
    pub(super) fn insert_sql(&self, columns: &[Column]) -> String {
        let arrays = (1..).zip(columns).map(|(number, column)| format!("${number}::{}[]", sql_type(column)));
        format!(
            "INSERT INTO {} ({}) SELECT * FROM unnest({}) ON CONFLICT DO NOTHING",
            self.rows_table(),
            join_columns(columns, |column| format!("\"{}\"", column.name)),
            arrays.collect::<Vec<_>>().join(", ")
        )
    }
}

fn join_columns(columns: &[Column], text: impl Fn(&Column) -> String) -> String {
    columns.iter().map(text).collect::<Vec<_>>().join(", ")
}

/// Release 0.3.0 wrote the amount of an adjustment into `cost`, `tokens` or `requests`. The view moves it to `adjusted`.
fn bill_view_expression(&Column { name, .. }: &Column) -> String {
    let legacy_value = match name {
        "requests" | "tokens" | "cost" => {
            return format!("CASE WHEN kind <> 'adjustment' THEN {name} END AS {name}");
        }
        "adjusted" => "coalesce(trunc(cost * 1000000), tokens, requests)",
        "adjusted_unit" => {
            "CASE WHEN cost IS NOT NULL THEN 'micros' WHEN tokens IS NOT NULL THEN 'tokens' WHEN requests IS NOT NULL THEN 'requests' END"
        }
        _ => return format!("\"{name}\""),
    };
    format!("CASE WHEN kind = 'adjustment' THEN coalesce({name}, {legacy_value}) END AS {name}")
}

/// Amounts that come from callers are `numeric`, since they may not fit into the 63 bits of `bigint`.
fn sql_type(column: &Column) -> &'static str {
    match column.kind {
        ColumnType::Number if matches!(column.name, "number" | "revision" | "status") => "bigint",
        ColumnType::Number | ColumnType::Money => "numeric",
        ColumnType::Text => "text",
        ColumnType::Time => "timestamptz",
        ColumnType::Json => "jsonb",
    }
}

/// A value for [`Table::insert_sql`]. PostgreSQL stores no NUL, in JSON not even as an escape. So it becomes U+FFFD.
pub(super) fn format_cell<'a>(column: &Column, row: &'a v1::UsageRow) -> Option<Cow<'a, str>> {
    let mut digits = Vec::new();
    match column.value(row) {
        Value::Text(text) if column.kind == ColumnType::Json && text.contains(r"\u0000") => {
            let parts = text.split(r"\\").map(|part| part.replace(r"\u0000", "\u{fffd}"));
            Some(parts.collect::<Vec<_>>().join(r"\\").into())
        }
        Value::Text(text) if text.contains('\0') => Some(text.replace('\0', "\u{fffd}").into()),
        Value::Text(text) => Some(text),
        Value::Number(number) if put_number(&mut digits, column.kind, number) => {
            String::from_utf8(digits).ok().map(Cow::from)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn cell_of(name: &str, row: &v1::UsageRow) -> Option<String> {
        format_cell(usage::COLUMNS.iter().find(|column| column.name == name).unwrap(), row)
            .map(Cow::into_owned)
    }

    #[test]
    fn random_text_loses_only_nul() {
        let mut random = rand::rngs::StdRng::seed_from_u64(219);
        let parts = ["\\", "\t", "\n", "\r", "\0", "N", ".", "n", "u0000", "\"", "é"];
        for _ in 0..20_000 {
            let text: String =
                (0..random.random_range(0..7)).map(|_| parts[random.random_range(0..parts.len())]).collect();
            let wanted = text.replace('\0', "\u{fffd}");
            let labels = vec![v1::Label { name: "a".into(), value: text.clone() }];
            let row = v1::UsageRow { reason: text, labels, ..Default::default() };
            assert_eq!(cell_of("reason", &row).unwrap_or_default(), wanted);
            assert_eq!(
                serde_json::from_str::<serde_json::Value>(&cell_of("labels", &row).unwrap()).unwrap()["a"],
                wanted
            );
        }
    }

    #[test]
    fn a_name_cannot_leave_its_quotes() {
        assert_eq!("finance.user".parse::<Table>().unwrap().cursor_table(), "\"finance\".\"user_cursor\"");
        for wrong in ["", "a.", ".a", "a.b.c", "1a", "Usage", "a\"; DROP TABLE b", "é", &"a".repeat(57)] {
            assert!(wrong.parse::<Table>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_time_outside_of_the_calendar_is_left_out() {
        let row = v1::UsageRow { at_ms: 1, started_at_ms: u64::MAX, ..Default::default() };
        assert_eq!(
            ["at", "started_at"].map(|name| cell_of(name, &row)),
            [Some("1970-01-01T00:00:00.001Z".into()), None]
        );
    }
}
