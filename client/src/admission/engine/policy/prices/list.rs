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
    pub(super) billing_currency: Option<&'a str>,
}

impl<'a> PriceList<'a> {
    /// Both must come from the same document.
    pub fn new(book: &'a PriceBook, extension: &'a PlanExtension) -> PriceList<'a> {
        PriceList { book, extensions: &extension.prices, billing_currency: None }
    }

    /// A list in which no entry has `final` or `output_max`.
    pub fn from_book(book: &'a PriceBook) -> PriceList<'a> {
        PriceList { book, extensions: &NO_EXTENSIONS, billing_currency: None }
    }

    /// A list for bills in the plan's currency. Its prices also have what a model's maker charges with all its models.
    #[must_use]
    pub fn for_bills(self, currency: Option<&'a str>) -> PriceList<'a> {
        PriceList { billing_currency: currency, ..self }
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
