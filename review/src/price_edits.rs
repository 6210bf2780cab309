//! Handles the side effects of editing a model's price in a plan. Classes of tokens that had the same price, such as
//! output and reasoning, change together. If a dated version of the model keeps its own price, the author gets a
//! warning.

use std::collections::BTreeMap;

use holdfast_client::admission::engine::policy::{find_plain_entry, strip_date};
use holdfast_proto::ledger::Unit;
use holdfast_proto::ledger::plan::{CLASSES, Plan, PlanError, Price, UtcTime};
use holdfast_proto::money::short_decimal;
use holdfast_yaml::Node;

use super::edit::with_entries;
use super::{Review, format_first_names, line};

/// Each class of tokens with the class whose price it has by default. A parent comes before its children.
const PARENTS: [(&str, &str); 6] = [
    ("cached", "input"),
    ("cache_write", "input"),
    ("cache_write_hour", "cache_write"),
    ("audio_input", "input"),
    ("reasoning", "output"),
    ("audio_output", "output"),
];

/// The keys of a price that have tables of further prices.
const TABLES: [&str; 2] = ["when", "above"];

fn price_of_class(price: &Price, class: &str) -> Option<u64> {
    CLASSES.iter().position(|known| *known == class).map(|at| price.classes()[at])
}

/// The keys of a price that hold for all its dates.
const UNDATED: [&str; 4] = ["input_max", "output_max", "final", "from"];

/// The price at a path of the plan's document.
fn find_price<'a>(plan: &'a Plan, path: &[&str]) -> Option<&'a Price> {
    let ["prices", "models", key, rest @ ..] = path else { return None };
    let price = plan.prices.as_ref()?.models.get(*key)?;
    match rest {
        [] => Some(price),
        ["from", time] => price.later.get(&time.parse().ok()?),
        _ => None,
    }
}

impl Review {
    /// As [`with_entries`] for `document`, which is the text of this plan. If the mapping is a model's price, all that depends on an
    /// edited class of tokens follows it. `values` gets the classes that do. If a later price of the model has begun, that one is edited.
    pub fn edit(
        &self,
        document: &str,
        path: &[&str],
        values: &mut BTreeMap<String, String>,
    ) -> Option<String> {
        let from = [path, &["from"]].concat();
        let dates = find_price(&self.plan, path).and(self.find_node(&from)).map_or(&[][..], Node::entries);
        let has_begun = |time: &str| {
            time.parse::<UtcTime>().is_ok_and(|time| {
                i128::from(time.unix_ms()) <= jiff::Timestamp::now().as_millisecond().into()
            })
        };
        let Some(current) = dates.iter().rfind(|entry| has_begun(&entry.key)) else {
            return self.edit_mapping(document, path, values);
        };
        let (undated, mut dated) =
            values.clone().into_iter().partition(|(key, _)| UNDATED.contains(&key.as_str()));
        let edited = self.edit_mapping(document, &[&from[..], &[&current.key]].concat(), &mut dated)?;
        values.extend(dated);
        with_entries(&edited, path, &undated)
    }

    fn edit_mapping(
        &self,
        document: &str,
        path: &[&str],
        values: &mut BTreeMap<String, String>,
    ) -> Option<String> {
        self.add_following_classes(path, values);
        let mut edited = with_entries(document, path, values)?;
        let edited_plan = Plan::parse(&edited).ok();
        let after = edited_plan.as_ref().and_then(|plan| find_price(plan, path));
        let (Some(before), Some(after)) = (find_price(&self.plan, path), after) else { return Some(edited) };

        // Callers choose the options and the length of a prompt. So these prices must not stay at the old level.
        let mut tables = Vec::from_iter(
            TABLES.into_iter().filter(|key| !values.contains_key(*key)).map(|key| [path, &[key]].concat()),
        );
        while let Some(table) = tables.pop() {
            let mut scaled = BTreeMap::new();
            for entry in self.find_node(&table).into_iter().flat_map(Node::entries) {
                match entry.node.scalar() {
                    Some(written) => {
                        scaled.extend(
                            self.scale(written, &entry.key, before, after)
                                .map(|money| (entry.key.clone(), money)),
                        );
                    }
                    None => tables.push([&table[..], &[&entry.key]].concat()),
                }
            }
            if !scaled.is_empty() {
                edited = with_entries(&edited, &table, &scaled)?;
            }
        }
        Some(edited)
    }

    /// A price of a class in a table, changed in proportion to the model's own price of that class. `None` if it stays.
    fn scale(&self, written: &str, class: &str, before: &Price, after: &Price) -> Option<String> {
        let currency = self.plan.currency.as_deref()?;
        let (old, new) = price_of_class(before, class)
            .zip(price_of_class(after, class))
            .filter(|(old, new)| old != new)?;
        let amount = Plan::parse_amount(written, Unit::Micros, Some(currency)).ok()?;
        // A model that was free has no proportions.
        let scaled = (u128::from(amount) * u128::from(new)).checked_div(old.into()).unwrap_or(new.into());
        Some(format!("{} {currency}", short_decimal(scaled.try_into().ok()?)))
    }

    /// Extends an edit of the mapping at `path`, if that is a model's price. A class that only repeats an edited class gets the same
    /// new value. Otherwise a new price of output would not apply to reasoning, which is most of a model's output.
    fn add_following_classes(&self, path: &[&str], values: &mut BTreeMap<String, String>) {
        let Some((price, written)) = find_price(&self.plan, path).zip(self.find_node(path)) else { return };
        let mut changed = values.clone();
        for (class, parent) in PARENTS {
            let follows =
                !values.contains_key(class) && price_of_class(price, class) == price_of_class(price, parent);
            if !follows {
                continue;
            }
            let Some(value) = changed.get(parent).cloned() else { continue };
            // A class that the plan does not name follows by itself.
            if written.entry(class).is_some() {
                values.insert(class.to_owned(), value.clone());
            }
            changed.insert(class.to_owned(), value);
        }
    }

    /// The keys of the mapping at `path` that an edit with these values leaves as they are.
    pub fn list_kept_keys(&self, path: &[&str], values: &BTreeMap<String, String>) -> Vec<&str> {
        let keys = self.find_node(path).into_iter().flat_map(Node::entries).map(|entry| entry.key.as_str());
        keys.filter(|key| !values.contains_key(*key) && !TABLES.contains(key) && !UNDATED.contains(key))
            .collect()
    }

    fn find_node(&self, path: &[&str]) -> Option<&Node> {
        path.iter().try_fold(&self.root, |node, key| Some(&node.entry(key)?.node))
    }

    /// A warning for each price that differs from the plan `before`, and that a later price replaces as it did there.
    pub(super) fn list_prices_that_end(&self, before: &Plan) -> Vec<PlanError> {
        let check_model = |key: &String| {
            let keys = ["prices", "models", key];
            let (old, new) = find_price(before, &keys).zip(find_price(&self.plan, &keys))?;
            let mut periods = [(old, new)]
                .into_iter()
                .chain(old.later.values().zip(new.later.values()))
                .zip(new.later.keys());
            let (_, end) = periods.find(|((old, new), _)| old.classes() != new.classes())?;
            let problem = format!(
                "the new price ends at {end}, where an entry under `from` begins; change or remove that entry too, unless it is right"
            );
            old.later.keys().eq(new.later.keys()).then(|| PlanError {
                line: line(&self.root, &keys),
                path: keys.join("."),
                problem,
            })
        };
        self.plan.prices.iter().flat_map(|book| book.models.keys()).filter_map(check_model).collect()
    }

    /// A warning for each price that differs from the plan `before`, while dated entries of its model keep their own price.
    pub fn list_dates_left_behind(&self, before: &Plan) -> Vec<PlanError> {
        let Some((old, new)) = before.prices.as_ref().zip(self.plan.prices.as_ref()) else {
            return Vec::new();
        };
        let is_edited = |key: &str| {
            old.models.get(key).zip(new.models.get(key)).is_none_or(|(old, new)| !old.charges_as(new))
        };
        let mut left_behind: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for key in new.models.keys().filter(|key| !is_edited(key) && find_plain_entry(new, key).is_none()) {
            let plain = strip_date(key.trim_suffix('*'));
            if let Some(plain) = plain.filter(|plain| new.models.contains_key(*plain) && is_edited(plain)) {
                left_behind.entry(plain).or_default().push(key);
            }
        }
        let warn = |(plain, dated): (&str, Vec<&str>)| {
            let keys = ["prices", "models", plain];
            let problem = format!(
                "the new price does not apply to responses that name {}; change or remove each of these entries too, unless its own \
                 price is right",
                format_first_names(&dated)
            );
            PlanError { line: line(&self.root, &keys), path: keys.join("."), problem }
        };
        left_behind.into_iter().map(warn).collect()
    }
}
