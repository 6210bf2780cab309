//! Finds the price of a model, however its name is spelt. Holds, bills, lists, the console and the commands all use [`resolve`].
//! docs/guides/prices.md has the rule for users.
//!
//! Each key of the price book is an *entry* (an exact name) or a *pattern* (ending in `*`).

mod forms;
mod makers;
mod routers;
#[cfg(test)]
mod tests;
mod twins;

use std::sync::Arc;

use holdfast_proto::ledger::plan::{
    Price, PriceBook, UPSTREAM, UnknownPrice, is_pattern, pattern_matches, pattern_of,
};

pub use self::forms::{NameForms, strip_date};
pub use self::routers::is_router_name;
pub use self::twins::find_plain_entry;
use super::ModelSettings;

/// The pattern for all other models.
const ANY_MODEL: &str = "*";

/// Ollama adds this to a name without a tag.
const LATEST_TAG: &str = ":latest";

/// What a price book says about a name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvedModel {
    /// The name under which the plan lists the model. `None` if no entry has a form of the name.
    pub listed: Option<String>,
    /// `None`: the model has no price, so a limit on money refuses it.
    pub price: Option<Arc<Price>>,
    /// The guess that `unknown: refuse` has turned down. It still prices a response that names this model.
    pub refused_price: Option<Arc<Price>>,
    /// The key of the price in `prices.models`. `None` for the price of unknown models.
    pub key: Option<String>,
    pub source: PriceSource,
    /// Whether the provider may well charge another price.
    pub is_guess: bool,
    /// Whether the price is that of the name's own entry, and holds whichever model a response names.
    pub is_final: bool,
    /// The largest maximum of a completion that the model accepts, tokens.
    pub output_max: Option<u64>,
    /// What a router takes for a million tokens of the prompt. `price` is then a guess for the model that it will choose.
    pub router_fee: Option<u64>,
}

/// Where the price of a name comes from, in the order of precedence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PriceSource {
    /// The name's own entry. For a twin, that of its plain name.
    Entry,
    /// A pattern that fits the name.
    Pattern,
    /// An alias of the model.
    Alias,
    /// The entry of the name without its date.
    Undated,
    /// The entry or the pattern of another spelling.
    Spelling,
    /// The price of all other models, if the book has one.
    #[default]
    Default,
}

impl ResolvedModel {
    /// The sum of the prices of input and output, by which models are compared. 0 without a price.
    pub fn price_sum(&self) -> u64 {
        self.price.as_deref().map_or(0, sum_token_prices)
    }

    /// Adds what the maker of the model `name` charges with all its models.
    pub(super) fn add_makers_terms(&mut self, name: &str, currency: &str) {
        let names: Vec<&str> = std::iter::once(name).chain(self.key.as_deref()).collect();
        self.price = self.price.take().map(|price| makers::add_terms(price, &names, currency));
    }

    fn with_key(book: &PriceBook, key: &str, source: PriceSource) -> ResolvedModel {
        let price = book.models.get(key).cloned();
        ResolvedModel { price, key: Some(key.to_owned()), source, ..ResolvedModel::default() }
    }
}

/// Finds the price of a provider's model.
pub fn resolve(book: &PriceBook, settings: &ModelSettings, name: &str) -> ResolvedModel {
    let direct = look_up(book, settings, name);
    let aliases = settings.aliases_of(name).map(|alias| look_up(book, settings, alias));
    let priced_aliases =
        aliases.filter(|alias| !matches!(alias.source, PriceSource::Spelling | PriceSource::Default));
    // The most expensive alias sets the price, unless the name itself has an entry or a pattern.
    let takes_precedence = |alias: &ResolvedModel| match direct.source {
        // If the name is also an alias of other models, its entry may be meant for those models. The higher price then
        // wins.
        PriceSource::Entry | PriceSource::Pattern => {
            settings.is_hidden_by_alias(name) && alias.price_sum() >= direct.price_sum()
        }
        _ => true,
    };
    let mut resolved = match priced_aliases.max_by_key(ResolvedModel::price_sum).filter(takes_precedence) {
        Some(alias) => ResolvedModel { listed: direct.listed, source: PriceSource::Alias, ..alias },
        None => direct,
    };
    // A bill from a guess is never corrected. A maker's new model costs about as much as its others, but one's own model does not.
    if matches!(book.unknown, UnknownPrice::OfMakers(_))
        && resolved.key.is_none()
        && !makers::may_guess(settings, name)
    {
        resolved.price = None;
    }
    // Raise a default or guessed price to that of the base model: `NAME-thinking` costs at least as much as `NAME`.
    let is_unlisted = resolved.key.as_ref().is_none_or(|key| is_guessed(book, settings, key));
    if is_unlisted
        && resolved.price_sum() > 0
        && let Some(base) = find_base_entry(book, name).filter(|base| base.price_sum() > resolved.price_sum())
    {
        resolved = ResolvedModel { listed: resolved.listed, ..base };
    }
    let is_guess = is_unlisted || resolved.source == PriceSource::Spelling;
    // A price of zero is taken as deliberate, never as a guess.
    resolved.is_guess = is_guess && resolved.price.as_deref().is_some_and(|price| !is_free(price));
    // If the book refuses unknown models, a price from another spelling must not admit the request.
    if resolved.source == PriceSource::Spelling && book.price(name).is_none() {
        resolved.refused_price = resolved.price.take();
    }
    let own_key = pattern_of(name);
    // Azure ignores the case of a deployment's name.
    let is_own_entry = |key: &&str| key.eq_ignore_ascii_case(&own_key);
    let own_entry = resolved.key.as_deref().filter(is_own_entry);
    resolved.is_final = resolved.price.is_some()
        && own_entry.and_then(|key| book.models.get(key)).is_some_and(|price| price.is_final);
    // A twin may have another maximum than its plain entry, and a reseller's pattern may have none.
    let keys = [Some(&*own_key), resolved.listed.as_deref(), resolved.key.as_deref()];
    let output_max = keys.into_iter().flatten().find_map(|key| book.models.get(key)?.output_max);
    resolved.output_max = output_max;
    routers::separate_fee(book, name, &mut resolved);
    resolved
}

/// Whether the price under a key is a guess. The first plan gives each family of Claude the price of its newest member. In a plan that
/// lists no member, the family's pattern is the operator's own price.
pub(super) fn is_guessed(book: &PriceBook, settings: &ModelSettings, key: &str) -> bool {
    const FAMILIES: [&str; 5] =
        ["claude-fable-", "claude-haiku-", "claude-mythos-", "claude-opus-", "claude-sonnet-"];
    let has_member = |family: &str| book.models.keys().any(|key| key.starts_with(family) && !is_pattern(key));
    settings.is_guessed(key)
        || key.strip_suffix('*').is_some_and(|stem| FAMILIES.contains(&stem) && has_member(stem))
}

/// The price of a name by the book alone, without aliases.
fn look_up(book: &PriceBook, settings: &ModelSettings, name: &str) -> ResolvedModel {
    let own_key = pattern_of(name);
    if book.models.contains_key(&*own_key) {
        let plain = find_plain_entry(book, name);
        let listed = Some(plain.unwrap_or(name).to_owned());
        let key = plain.unwrap_or(&own_key);
        return ResolvedModel { listed, ..ResolvedModel::with_key(book, key, PriceSource::Entry) };
    }
    let forms = NameForms::new(name);
    let entry = find_entry(book, name, &forms);
    let listed = entry.map(|entry| find_plain_entry(book, entry).unwrap_or(entry));
    if let Some(pattern) = find_pattern(book, settings, name, &forms, entry) {
        let source =
            if pattern_matches(pattern, name) { PriceSource::Pattern } else { PriceSource::Spelling };
        // The pattern `NAME*` gives one date of a model its own price, so that date is a listed model.
        let dated = pattern.strip_suffix('*').filter(|stem| listed.is_some() && strip_date(stem) == listed);
        let listed = dated.or(listed).map(str::to_owned);
        return ResolvedModel { listed, ..ResolvedModel::with_key(book, pattern, source) };
    }
    let Some(listed) = listed else {
        return find_free_entry(book, name).unwrap_or_else(|| resolve_default_price(book));
    };
    let is_undated = entry.is_some_and(|entry| differs_only_in_date(name, entry));
    let source = if is_undated { PriceSource::Undated } else { PriceSource::Spelling };
    ResolvedModel { listed: Some(listed.to_owned()), ..ResolvedModel::with_key(book, listed, source) }
}

/// The price of `NAME:latest`, if `NAME` is free. It gets no listed name, since its balances are kept under the whole name.
fn find_free_entry(book: &PriceBook, name: &str) -> Option<ResolvedModel> {
    let key = pattern_of(name.strip_suffix(LATEST_TAG)?);
    let is_free_entry = book.models.get(&*key).is_some_and(|price| is_free(price));
    is_free_entry.then(|| ResolvedModel::with_key(book, &key, PriceSource::Undated))
}

/// A name without its date or `:latest`. Unlike a prefix or a variant, these lead to no other provider and no other service.
pub(super) fn strip_snapshot(name: &str) -> Option<&str> {
    name.strip_suffix(LATEST_TAG).or_else(|| strip_date(name))
}

/// The entries that are forms of a name, whatever their price. `NAME-4` and `NAME-4-0` are the same version, so each brings the other.
pub(super) fn list_entries<'a>(book: &'a PriceBook, name: &str) -> Vec<&'a str> {
    let forms = NameForms::new(name);
    let keys = || book.models.keys().map(String::as_str);
    let mut entries: Vec<&str> = keys().filter(|key| is_entry_of(key, &forms)).collect();
    let adds_zero = |long: &str, short: &str| {
        long.strip_suffix("-0") == Some(short) && short.ends_with(|last: char| last.is_ascii_digit())
    };
    let is_same_version =
        |key: &&str| entries.iter().any(|entry| adds_zero(key, entry) || adds_zero(entry, key));
    let same_versions: Vec<&str> = keys().filter(is_same_version).collect();
    entries.extend(same_versions);
    entries
}

/// The longest entry that is a form of the name, and may give it its price. Only a date may lead to a free entry: `llama3` on one's
/// own server is free, but `together/llama3` is not.
fn find_entry<'a>(book: &'a PriceBook, name: &str, forms: &NameForms) -> Option<&'a str> {
    let gives_price = |key: &&str| !is_free(price_of_entry(book, key)) || differs_only_in_date(name, key);
    let entries =
        book.models.keys().map(String::as_str).filter(|key| is_entry_of(key, forms)).filter(gives_price);
    entries.max_by_key(|key| (key.len(), name.contains(key), sum_token_prices(price_of_entry(book, key))))
}

/// Whether a key is an entry for a form of the name.
fn is_entry_of(key: &str, forms: &NameForms) -> bool {
    forms.contains(key) && !key.contains(['*', '\\'])
}

/// The price of an entry of the book. For a twin, that of its plain entry.
fn price_of_entry<'a>(book: &'a PriceBook, key: &str) -> &'a Price {
    &book.models[find_plain_entry(book, key).unwrap_or(key)]
}

/// The longest entry that is a prefix of the name, followed by an unknown ending such as `[1m]` or `-thinking`. An
/// ending like `-5` or `.1` does not count: it names a new version, which has its own price.
fn find_base_entry(book: &PriceBook, name: &str) -> Option<ResolvedModel> {
    let is_ending = |rest: &str| match rest.as_bytes() {
        [b'-' | b'.', next, ..] => !next.is_ascii_digit(),
        [first, ..] => !first.is_ascii_alphanumeric(),
        [] => false,
    };
    let bases = book.models.keys().filter(|key| name.strip_prefix(key.as_str()).is_some_and(is_ending));
    let base = bases.max_by_key(|key| key.len())?;
    Some(ResolvedModel::with_key(book, find_plain_entry(book, base).unwrap_or(base), PriceSource::Spelling))
}

/// The longest pattern that fits the name, or else a form of it. `entry` is the entry of the model, if it has one.
fn find_pattern<'a>(
    book: &'a PriceBook,
    settings: &ModelSettings,
    name: &str,
    forms: &NameForms,
    entry: Option<&str>,
) -> Option<&'a str> {
    let entry_forms = entry.map(NameForms::new);
    // The entry wins over a pattern that also matches it, since that pattern is meant for the other models of the
    // family. It also wins over a pattern whose price is a guess.
    let loses_to_entry = |pattern: &str| {
        entry_forms.as_ref().is_some_and(|forms| forms.fits(pattern) || is_guessed(book, settings, pattern))
    };
    let patterns = book.models.iter().filter(|(key, _)| is_pattern(key) && *key != ANY_MODEL);
    patterns
        .filter(|(pattern, price)| pattern_matches(pattern, name) || (!is_free(price) && forms.fits(pattern)))
        .map(|(pattern, _)| pattern.as_str())
        .filter(|pattern| !loses_to_entry(pattern))
        .max_by_key(|pattern| (pattern_matches(pattern, name), pattern.len()))
}

fn resolve_default_price(book: &PriceBook) -> ResolvedModel {
    match &book.unknown {
        _ if book.models.contains_key(ANY_MODEL) => {
            ResolvedModel::with_key(book, ANY_MODEL, PriceSource::Default)
        }
        UnknownPrice::Ceiling(price) | UnknownPrice::OfMakers(price) => {
            ResolvedModel { price: Some(Arc::clone(price)), ..ResolvedModel::default() }
        }
        UnknownPrice::Refuse => ResolvedModel::default(),
    }
}

/// Whether a name is the entry with a date. Vertex AI writes the date of a dated entry after `@`.
fn differs_only_in_date(name: &str, entry: &str) -> bool {
    strip_date(name).is_some_and(|plain| plain == entry || strip_date(entry) == Some(plain))
}

/// Whether a request without options costs nothing but the fees of its tools, at every upstream.
pub fn is_free(price: &Price) -> bool {
    price.classes() == [0; 8]
        && price.quantities.iter().all(|(name, rate)| rate.per_million == 0 || name.ends_with("_requests"))
        && price.tables.iter().all(|(conditions, table)| !conditions.contains_key(UPSTREAM) || is_free(table))
}

/// The sum of the prices of input and output, by which models are compared.
pub fn sum_token_prices(price: &Price) -> u64 {
    price.input.saturating_add(price.output)
}
