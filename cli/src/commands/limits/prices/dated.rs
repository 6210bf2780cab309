//! Removes needless entries from imported prices. A price list often has a *plain* entry, such as `gpt-4o`, and *dated*
//! entries, such as `gpt-4o-2024-08-06`. Most dated entries only repeat the plain price. If the plan kept them, an edit
//! of the plain entry would not change them.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_client::admission::engine::policy::{ModelSettings, find_plain_entry, resolve, strip_date};
use holdfast_ledger::plan::Price;

use super::{ChosenPrices, Target};

impl ChosenPrices {
    /// Leaves out the dated entries that the target does not need, and notes them as `obsolete`.
    pub(super) fn trim_dated_entries(&mut self, target: Option<&Target>) {
        let active = target.and_then(|target| target.plan.prices.as_ref());
        self.complete_plain_entries();
        // The prices that the plan would have after the import. Each removal is tried on this copy.
        let mut merged = active.cloned().unwrap_or_default();
        merged.models.extend(self.book.models.clone());
        let mut obsolete = BTreeSet::new();
        for (dated, price) in self.book.models.clone() {
            // Only the exact name has a final price, so neither the plain entry nor a pattern can replace it.
            if active.and_then(|book| book.models.get(&dated)).is_some_and(|price| price.is_final) {
                continue;
            }
            let Some((plain, plain_price)) =
                strip_date(&dated).and_then(|plain| self.book.models.get_key_value(plain))
            else {
                continue;
            };
            let repeats_plain = has_same_rates(&price, plain_price);
            let pattern = format!("{dated}*");
            // Gateways may mistake a dated entry with its own price for a copy of the plain entry. Such a price is
            // stored under a pattern (`NAME*`), which never counts as a copy.
            let needs_pattern = merged.models.contains_key(&pattern)
                || (!repeats_plain && find_plain_entry(&merged, &dated).is_some());
            // The entry that must give the dated name its price once its own entry is gone.
            let successor = if needs_pattern { pattern.clone() } else { plain.clone() };
            if needs_pattern {
                self.lines.insert(pattern.clone(), self.lines[&dated].with_key(&pattern));
                self.book.models.insert(pattern.clone(), price.clone());
                merged.models.insert(pattern, price.clone());
            }
            if needs_pattern || repeats_plain {
                merged.models.remove(&dated);
                // Keep the entry if, without it, another pattern in the plan would match the dated name.
                let resolved = resolve(&merged, &ModelSettings::default(), &dated);
                if resolved.key == Some(successor) {
                    obsolete.insert(dated);
                } else {
                    merged.models.insert(dated, price);
                }
            }
        }
        self.lines.retain(|key, _| !obsolete.contains(key));
        self.book.models.retain(|key, _| !obsolete.contains(key));
        obsolete.retain(|key| active.is_some_and(|book| book.models.contains_key(key)));
        self.obsolete = obsolete;
    }

    /// If only the dated entry of a model has its discounts, gives them to the plain entry.
    fn complete_plain_entries(&mut self) {
        let has_options = |price: &Price| {
            !(price.factors.is_empty() && price.tables.is_empty() && price.service_tiers.is_empty())
        };
        for (dated, price) in self.book.models.clone() {
            if let Some(plain) = strip_date(&dated)
                && let Some(plain_price) = self.book.models.get_mut(plain)
                && has_same_rates(&price, plain_price)
                && has_options(&price)
                && !has_options(plain_price)
            {
                let output_max = plain_price.output_max.or(price.output_max);
                *plain_price = Arc::new(Price { output_max, ..Price::clone(&price) });
                let mut line = self.lines[&dated].with_key(plain);
                line.output_max = output_max;
                self.lines.insert(plain.to_owned(), line);
            }
        }
    }
}

/// Whether a request without options costs the same. Lists often forget a discount in one of two entries.
fn has_same_rates(one: &Price, other: &Price) -> bool {
    one.classes() == other.classes()
        && one.above == other.above
        && one.quantities == other.quantities
        && one.later == other.later
}
