//! Joins a price book with `final` and `output_max` of its entries, which the plan keeps apart.

use std::collections::BTreeMap;
use std::ops::Deref;

use holdfast_proto::ledger::plan::{PlanExtension, PriceBook, PriceExtension};

static NO_EXTENSIONS: BTreeMap<String, PriceExtension> = BTreeMap::new();

/// All that a plan document says under `prices`.
#[derive(Clone, Copy, Debug)]
pub struct PriceList<'a> {
    book: &'a PriceBook,
    extensions: &'a BTreeMap<String, PriceExtension>,
}

impl<'a> PriceList<'a> {
    /// Both must come from the same document.
    pub fn new(book: &'a PriceBook, extension: &'a PlanExtension) -> PriceList<'a> {
        PriceList { book, extensions: &extension.prices }
    }

    /// A list in which no entry has `final` or `output_max`.
    pub fn from_book(book: &'a PriceBook) -> PriceList<'a> {
        PriceList { book, extensions: &NO_EXTENSIONS }
    }

    /// `final` and `output_max` under a key of the book.
    pub fn extension_of(&self, key: &str) -> PriceExtension {
        self.extensions.get(key).copied().unwrap_or_default()
    }
}

impl Deref for PriceList<'_> {
    type Target = PriceBook;

    fn deref(&self) -> &PriceBook {
        self.book
    }
}
