//! Lines of CSV (RFC 4180). Text is quoted so that a spreadsheet takes none of it for a formula; numbers are bare.

use std::fmt::Display;

use super::{put, put_number};
use crate::csv::put_text;
use crate::usage::{Column, Value};
use crate::v1;

/// A line that is being written.
pub struct Line<'a>(&'a mut Vec<u8>);

impl<'a> Line<'a> {
    /// Begins a line at the end of `bytes`.
    pub fn new(bytes: &'a mut Vec<u8>) -> Self {
        Line(bytes)
    }

    /// Adds a cell of text that anybody may have chosen. Empty text stands for no value.
    pub fn text(&mut self, text: &str) {
        if !text.is_empty() {
            put_text(self.0, text);
        }
        self.0.push(b',');
    }

    /// Adds a cell that needs no quotes, such as a number or a time.
    pub fn plain(&mut self, value: impl Display) {
        put(self.0, value);
        self.0.push(b',');
    }

    /// Adds a column of a row.
    pub fn column(&mut self, column: &Column, row: &v1::UsageRow) {
        match column.value(row) {
            Value::None => {}
            Value::Text(text) => return self.text(&text),
            Value::Number(number) => drop(put_number(self.0, column.kind, number)),
        }
        self.0.push(b',');
    }

    /// Ends the line, which has at least one cell.
    pub fn end(self) {
        self.0.pop();
        self.0.extend_from_slice(b"\r\n");
    }
}

/// Writes the line of titles.
pub fn header<'a>(bytes: &mut Vec<u8>, titles: impl Iterator<Item = &'a str>) {
    let mut line = Line::new(bytes);
    for title in titles {
        line.plain(title);
    }
    line.end();
}
