//! Lists that come in pages. A table is printed page by page, and JSON as one document: at the end, or in parts
//! if it is long.

use holdfast_proto::json;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::failure::Outcome;
use crate::output::{Output, Rows, print, write};
use crate::show::escape_json_controls;

/// JSON that waits to be printed. A shorter list prints nothing if one of its pages fails.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// A list that is being read.
pub struct Listing {
    output: Output,
    /// The part of the JSON document that is not printed yet.
    json: String,
    /// The rows of the current page.
    rows: Rows,
    is_empty: bool,
}

impl Listing {
    /// An empty list. `field` has the entries in the JSON document, and `titles` are those of its table.
    pub fn new<'a>(output: Output, field: &str, titles: impl IntoIterator<Item = &'a str>) -> Listing {
        Listing { output, json: format!("{{\"{field}\":["), rows: Rows::new(titles), is_empty: true }
    }

    /// Adds an entry: its document, or its rows in the table.
    pub fn add<D: Serialize>(
        &mut self,
        document: impl FnOnce() -> D,
        rows: impl IntoIterator<Item = impl IntoIterator<Item = String>>,
    ) {
        let comma = if std::mem::take(&mut self.is_empty) { "" } else { "," };
        if self.output.is_json() {
            self.json += &escape_json_controls(&format!("{comma}{}", json::value(document())));
        } else {
            for row in rows {
                self.rows.add(row);
            }
        }
    }

    /// Ends a page. False: the reader closed its end, so stop.
    pub fn end_page(&mut self) -> Outcome<bool> {
        if !self.output.is_json() {
            return self.output.show_one(&Value::Null, || self.rows.take_text());
        }
        if self.json.len() > WAITING_BYTES_MAX {
            return write(&std::mem::take(&mut self.json));
        }
        Ok(true)
    }

    /// Ends the list. `about` has the other fields of the JSON document. If the table is empty, prints only `nothing`. Otherwise
    /// prints `after` below the table.
    pub fn end(self, about: Map<String, Value>, nothing: &str, after: &str) -> Outcome {
        if !self.output.is_json() {
            return print(if self.is_empty { nothing } else { after });
        }
        let members = about.into_iter().map(|(key, value)| format!(",{}:{value}", Value::from(key)));
        print(&format!("{}]{}}}\n", self.json, members.collect::<String>()))
    }
}
