//! What a gateway's configuration says about models: their aliases, who bills them, and which prices of the plan are guesses.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_proto::ledger::plan::Match;

/// Who is behind an upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Biller {
    /// A big maker of models, at its own address.
    Maker,
    /// The cost in its responses replaces the plan's prices.
    ReportsCost,
    /// Anybody else, such as one's own server.
    Other,
}

/// The aliases of all upstreams, in the order of the configuration, and the guessed prices.
#[derive(Debug, Default)]
pub struct ModelSettings {
    /// For each alias, the models that answer to it.
    models_by_alias: BTreeMap<String, Vec<String>>,
    /// For each model, its aliases.
    aliases_by_model: BTreeMap<String, Vec<String>>,
    /// All aliases, and all patterns in the upstreams' `models`.
    served: BTreeSet<String>,
    /// The keys of the plan's `prices.models` that are guesses.
    guessed: BTreeSet<String>,
    /// For each upstream, the provider's models that it takes.
    upstreams: Vec<(Match, Biller)>,
}

impl ModelSettings {
    /// Adds an alias that one upstream has for `model`. `behind`: the models that answer to it at all upstreams.
    pub fn add_alias(&mut self, alias: &str, model: &str, behind: Vec<String>) {
        self.aliases_by_model.entry(model.to_owned()).or_default().push(alias.to_owned());
        self.models_by_alias.insert(alias.to_owned(), behind);
        self.served.insert(alias.to_owned());
    }

    /// Adds a pattern of models that an upstream serves.
    pub fn add_served_pattern(&mut self, pattern: &str) {
        self.served.insert(pattern.to_owned());
    }

    /// Adds an upstream that takes the provider's models which fit these patterns. Without a pattern, it takes all models.
    pub fn add_upstream(&mut self, patterns: Vec<String>, biller: Biller) {
        self.upstreams.push((Match { model: patterns, ..Match::default() }, biller));
    }

    /// Whether an upstream takes a provider's model, and all that do are wanted.
    pub(super) fn is_served_only_by(&self, model: &str, is_wanted: impl Fn(Biller) -> bool) -> bool {
        let mut serving = self.upstreams.iter().filter(|(models, _)| models.takes_model(model)).peekable();
        serving.peek().is_some() && serving.all(|(_, biller)| is_wanted(*biller))
    }

    /// Notes that the price under this key of the plan is a guess.
    pub fn mark_as_guessed(&mut self, key: &str) {
        self.guessed.insert(key.to_owned());
    }

    /// Whether the configuration says so of the price under this key.
    pub(super) fn is_guessed(&self, key: &str) -> bool {
        self.guessed.contains(key)
    }

    /// The aliases and the patterns of models that the upstreams name.
    pub fn served_names(&self) -> &BTreeSet<String> {
        &self.served
    }

    pub(super) fn has_aliases(&self) -> bool {
        !self.models_by_alias.is_empty()
    }

    pub(super) fn is_alias(&self, name: &str) -> bool {
        self.models_by_alias.contains_key(name)
    }

    pub(super) fn aliases_of(&self, model: &str) -> impl Iterator<Item = &str> {
        self.aliases_by_model.get(model).into_iter().flatten().map(String::as_str)
    }

    /// The providers' models that may answer to a name.
    pub(super) fn models_behind<'a>(&'a self, name: &'a str) -> Vec<&'a str> {
        match self.models_by_alias.get(name) {
            Some(models) => models.iter().map(String::as_str).collect(),
            None => vec![name],
        }
    }

    /// Whether the model's name is also an alias that leads only to other models. In the plan, the name may then refer
    /// to the alias and not to the model.
    pub(super) fn is_hidden_by_alias(&self, model: &str) -> bool {
        self.models_by_alias.get(model).is_some_and(|behind| behind.iter().all(|other| other != model))
    }
}
