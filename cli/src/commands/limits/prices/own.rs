//! Keeps an import from replacing the prices that an operator has set.

use std::collections::BTreeMap;

use holdfast_client::admission::engine::policy::strip_date;
use holdfast_ledger::plan::pattern_matches;

use super::{ChosenPrices, Target};
use crate::failure::{Failure, Kind, Outcome};
use crate::output::format_count;
use crate::prices;
use crate::prices::marks::{Origin, read_marks};

/// The options that say whose a price is.
#[derive(Debug, clap::Args)]
pub(super) struct Ownership {
    /// Keep the plan's prices of these models, now and in later runs: names or patterns, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "PATTERN", value_parser = prices::check_pattern)]
    keep: Vec<String>,
    /// Replace the prices of these models even if they are your own, except those of --keep
    #[arg(long, value_delimiter = ',', value_name = "PATTERN", value_parser = prices::check_pattern)]
    replace: Vec<String>,
}

impl Ownership {
    fn find_origin(&self, key: &str) -> Option<Origin> {
        let fits = |patterns: &[String]| patterns.iter().any(|pattern| pattern_matches(pattern, key));
        fits(&self.keep).then_some(Origin::Own).or(fits(&self.replace).then_some(Origin::Imported))
    }
}

impl ChosenPrices {
    /// Leaves out the prices that the target has as its own, and notes the marks that it must get.
    ///
    /// # Errors
    /// The list would change a price, and neither a mark nor an option says whose that is.
    pub(super) fn keep_own_prices(&mut self, target: &Target, ownership: &Ownership) -> Outcome {
        let no_prices = BTreeMap::new();
        let active = target.plan.prices.as_ref().map_or(&no_prices, |book| &book.models);
        let mut marks = read_marks(&target.document);
        let mut unknown = Vec::new();
        for key in Vec::from_iter(self.lines.keys().chain(&self.obsolete).cloned()) {
            let Some(price) = active.get(&key) else {
                marks.insert(key, Origin::Imported);
                continue;
            };
            // Without its entry, a dated name has the price of its own pattern, or of its plain name.
            let listed = self.book.models.get(&key).or_else(|| self.book.models.get(&format!("{key}*")));
            let is_same = listed.or_else(|| active.get(strip_date(&key)?)) == Some(price);
            let origin = ownership
                .find_origin(&key)
                .or(marks.get(&key).copied())
                .or(is_same.then_some(Origin::Imported));
            let Some(origin) = origin else {
                unknown.push(key);
                continue;
            };
            if origin == Origin::Own {
                self.lines.remove(&key);
                self.book.models.remove(&key);
                self.obsolete.remove(&key);
                self.kept.extend((!is_same).then(|| key.clone()));
            }
            marks.insert(key, origin);
        }
        self.marks = marks;
        if unknown.is_empty() {
            return Ok(());
        }
        let problem = format!(
            "the list would change {}, but the plan does not say whether you have set them yourself: {}",
            format_count(unknown.len(), "price"),
            unknown.join(", ")
        );
        Err(Failure::new(Kind::Refused, problem).advise(
            "Nothing was changed. Name your own prices with --keep NAME,NAME, and add --replace '*' for the others. The plan \
             remembers the answer as soon as a price changes.",
        ))
    }
}
