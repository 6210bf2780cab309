//! Writes rows of the usage record for an export: as JSON lines, as CSV, or in FOCUS (a standard format for costs).

mod csv;
mod focus;

use std::fmt::Display;
use std::io::Write;

use jiff::Timestamp;

use crate::money::decimal;
use crate::usage::{self, ColumnType};
use crate::v1;

pub use focus::Focus;

/// How rows are written to a file.
#[derive(Debug)]
pub enum Layout {
    /// One JSON document a line.
    JsonLines,
    /// The columns of the record.
    Csv,
    /// The columns of FOCUS.
    Focus(Focus),
}

impl Layout {
    /// Writes what comes before the first row.
    pub fn header(&self, bytes: &mut Vec<u8>) {
        match self {
            Layout::JsonLines => {}
            Layout::Csv => csv::header(bytes, usage::COLUMNS.iter().map(|column| column.name)),
            Layout::Focus(focus) => focus.header(bytes),
        }
    }

    /// Writes a row. False: the layout has no rows of its kind.
    pub fn add(&mut self, bytes: &mut Vec<u8>, row: &v1::UsageRow) -> bool {
        match self {
            Layout::JsonLines => {
                usage::put_row_json(bytes, row);
                bytes.push(b'\n');
            }
            Layout::Csv => {
                let mut line = csv::Line::new(bytes);
                for column in usage::COLUMNS.iter() {
                    line.column(column, row);
                }
                line.end();
            }
            Layout::Focus(focus) => return focus.add(bytes, row),
        }
        true
    }
}

/// What a row adds to the usage of a unit, or takes back. 0 for an adjustment, which is no usage.
pub fn amount(row: &v1::UsageRow, unit: v1::Unit) -> i128 {
    super::columns::usage(row, unit).unwrap_or(0)
}

fn put(bytes: &mut Vec<u8>, value: impl Display) {
    // A vector takes every write.
    write!(bytes, "{value}").ok();
}

/// Writes a number of a column as CSV and PostgreSQL take it. False: it is a time outside of the calendar, and is left out.
pub fn put_number(bytes: &mut Vec<u8>, kind: ColumnType, number: i128) -> bool {
    match kind {
        ColumnType::Money => put(bytes, decimal(number)),
        ColumnType::Time => {
            match i64::try_from(number).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()) {
                Some(instant) => put(bytes, format_args!("{instant:.3}")),
                None => return false,
            }
        }
        _ => put(bytes, number),
    }
    true
}
