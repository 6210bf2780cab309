//! Lists that come in pages. A table is printed page by page, and JSON as one document at the end.

use serde_json::{Map, Value};

use crate::failure::Outcome;
use crate::output::{Output, Rows};

/// A list that is being read.
pub struct Listing {
    output: Output,
    /// The field of the entries in the JSON document.
    field: &'static str,
    documents: Vec<Value>,
    /// The rows of the current page.
    rows: Rows,
    is_empty: bool,
}

impl Listing {
    /// An empty list. `titles` are those of its table.
    pub fn new<const N: usize>(output: Output, field: &'static str, titles: [&str; N]) -> Listing {
        Listing { output, field, documents: Vec::new(), rows: Rows::new(titles), is_empty: true }
    }

    /// Adds an entry: its document, or its rows in the table.
    pub fn add<const N: usize>(
        &mut self,
        document: impl FnOnce() -> Value,
        rows: impl IntoIterator<Item = [String; N]>,
    ) {
        self.is_empty = false;
        match self.output.is_json() {
            true => self.documents.push(document()),
            false => rows.into_iter().for_each(|row| self.rows.add(row)),
        }
    }

    /// Ends a page. False: the reader closed its end, so stop.
    pub fn end_page(&mut self) -> Outcome<bool> {
        match self.output.is_json() {
            true => Ok(true),
            false => self.output.show_one(&Value::Null, || self.rows.take_text()),
        }
    }

    /// Ends the list. `about` has the other fields of the JSON document. If the table is empty, prints only `nothing`. Otherwise
    /// prints `after` below the table.
    pub fn end(self, mut about: Map<String, Value>, nothing: &str, after: &str) -> Outcome {
        let Listing { output, field, documents, is_empty, .. } = self;
        if output.is_json() {
            about.insert(field.to_owned(), documents.into());
        }
        let text = if is_empty { nothing } else { after };
        output.show(&about.into(), || text.to_owned())
    }
}
