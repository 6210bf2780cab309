//! The plan and the gateways' configuration, as data that the oracle can read.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::names::{Caller, Model, list_forms};

/// What a gateway estimates for a completion without a maximum. It takes no longer completion as likely.
pub const COMPLETION_TOKENS: u64 = 100;
/// The same with default settings.
const DEFAULT_COMPLETION_TOKENS: u64 = 4_096;
/// How long a request waits for a budget that states no `wait_max`.
pub const DEFAULT_WAIT_MS: u64 = 30_000;

/// The id of a budget that counts all tokens, and that no case comes near to filling.
pub const TOTAL: &str = "total";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Setup {
    pub limits: Vec<Limit>,
    /// False in a history from before rules version 15, in which rates and quotas held the same tokens as budgets.
    #[serde(default)]
    pub has_likely_amounts: bool,
    /// False in a history from before rules version 16, in which a failed stream paid its hold, and holds degraded other requests.
    #[serde(default)]
    pub has_expected_cost: bool,
    /// Whether the plan calls tokens credits.
    #[serde(default)]
    pub has_unit_name: bool,
    /// Whether the gateways and the budgets have default settings.
    #[serde(default)]
    pub has_defaults: bool,
    /// Whether the plan is that of `holdfast up`. The other fields then describe it.
    #[serde(default)]
    pub is_first_plan: bool,
    /// The `input_max` of all prices, or the largest one.
    #[serde(default)]
    pub input_max: Option<u64>,
    /// The entries of the plain names.
    pub prices: BTreeMap<Model, Price>,
    /// The entries of other spellings.
    #[serde(default)]
    pub spelling_prices: BTreeMap<String, Price>,
    /// The model whose plain entry says `final: true`.
    #[serde(default)]
    pub final_model: Option<Model>,
    /// The providers reject a larger maximum for the completion.
    #[serde(default)]
    pub output_max: BTreeMap<Model, u64>,
    /// Whether the price entries have the key `output_max`.
    #[serde(default)]
    pub states_output_max: bool,
    /// Whether each price is written as a later price that has begun, between two that nobody may pay.
    #[serde(default)]
    pub has_dated_prices: bool,
    /// Whether each price is written for each upstream, beside a higher one that nobody may hold or pay.
    #[serde(default)]
    pub has_upstream_prices: bool,
    /// The names that an API key may use. A key without an entry may use all.
    pub allowed: BTreeMap<String, Vec<String>>,
    pub routes: Routes,
    pub upstreams: Vec<Upstream>,
    pub fallbacks: BTreeMap<String, Vec<String>>,
    pub ledger_deadline_ms: u64,
    pub first_byte_ms: u64,
}

/// What all routes of the plan have in common.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Routes {
    pub on_unavailable: OnUnavailable,
    pub is_dry_run: bool,
    pub degrade: Option<Degrade>,
    pub min_tokens: u64,
    pub hold_ttl_ms: u64,
    /// If set, the large model has a route of its own, with this `reservation_max` of tokens.
    pub large_tokens_max: Option<u64>,
    /// Multiplies the usual tokens of shards.
    #[serde(default)]
    pub shard_factor: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnUnavailable {
    #[default]
    Closed,
    Shard,
    Open,
}

/// What happens to a request when a budget is 80 % full. The cheaper model replaces the large one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Degrade {
    pub cheaper: Model,
    pub max_tokens: Option<u64>,
}

/// In micros for a million tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Price {
    pub input: u64,
    pub cached: u64,
    pub output: u64,
}

impl Price {
    pub fn scale(self, percent: u64) -> Price {
        Price {
            input: self.input * percent / 100,
            cached: self.cached * percent / 100,
            output: self.output * percent / 100,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    pub id: String,
    pub scope: Scope,
    pub unit: Unit,
    pub kind: LimitKind,
    /// The amount of a budget, the burst of a rate, or the slots of a cap.
    pub amount: u64,
    /// The limit counts only the models that have this name.
    pub model: Option<String>,
    /// The limit is a quota of this upstream.
    pub upstream: Option<String>,
    pub wait_max_ms: Option<u64>,
    #[serde(default)]
    pub counts: Option<Counts>,
    /// The budget has no ladder. It degrades nothing, and no degraded request may pass it.
    #[serde(default)]
    pub is_hard_stop: bool,
}

impl Limit {
    pub fn is_token_bucket(&self) -> bool {
        self.unit == Unit::Tokens && matches!(self.kind, LimitKind::Rate { .. })
    }
}

/// The weights of tokens in a rate or a quota. Input that is not cached counts once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub cached: u64,
    pub output: OutputWeight,
}

impl Default for Counts {
    fn default() -> Counts {
        Counts { cached: 1, output: OutputWeight::Factor(1) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutputWeight {
    Factor(u64),
    /// The maximum of the completion counts, used or not.
    MaxTokens,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitKind {
    Budget,
    Rate { per_second: u64 },
    Cap,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Unit {
    Requests,
    Tokens,
    Slots,
    Micros,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    #[serde(rename = "global")]
    Global,
    #[serde(rename = "tenant")]
    Tenant,
    #[serde(rename = "tenant+model")]
    Model,
    #[serde(rename = "tenant+user")]
    User,
    #[serde(rename = "tenant+key")]
    Key,
}

impl Scope {
    pub fn is_below_tenant(self) -> bool {
        matches!(self, Scope::User | Scope::Key)
    }

    /// Whether two callers share their balances.
    pub fn joins(self, one: &Caller, other: &Caller) -> bool {
        match self {
            Scope::Global => true,
            Scope::Tenant | Scope::Model => one.tenant == other.tenant,
            Scope::User => one.tenant == other.tenant && one.user == other.user,
            Scope::Key => one.key == other.key,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Upstream {
    pub name: String,
    /// It takes all spellings of these.
    pub models: BTreeSet<Model>,
    pub aliases: BTreeMap<String, Model>,
    /// Its aliases lead to this one of [`Model::spellings`].
    #[serde(default)]
    pub alias_spelling: usize,
    pub weight: u32,
    pub retries: bool,
    /// `None`: the default.
    pub finishes_abandoned_streams: Option<bool>,
}

impl Upstream {
    /// Each alias, with the name that the provider gets for it.
    pub fn list_aliases(&self) -> impl Iterator<Item = (&str, &'static str)> {
        self.aliases.iter().map(|(alias, model)| (alias.as_str(), model.spellings()[self.alias_spelling]))
    }
}

/// One model at one upstream that can serve a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub upstream: String,
    pub model: Model,
    /// What the caller, the fallbacks or the plan have called it.
    pub requested_name: String,
    /// What the provider gets.
    pub sent_name: String,
}

impl Setup {
    /// What a gateway estimates for a completion without a maximum.
    pub fn completion_tokens(&self) -> u64 {
        if self.has_defaults { DEFAULT_COMPLETION_TOKENS } else { COMPLETION_TOKENS }
    }

    pub fn list_candidates(&self, name: &str) -> Vec<Candidate> {
        let mut candidates = Vec::new();
        for upstream in &self.upstreams {
            let by_alias =
                upstream.aliases.get(name).map(|model| (*model, model.spellings()[upstream.alias_spelling]));
            let served = Model::find(name).filter(|model| upstream.models.contains(model));
            if let Some((model, sent_name)) = by_alias.or(served.map(|model| (model, name))) {
                candidates.push(Candidate {
                    upstream: upstream.name.clone(),
                    model,
                    requested_name: name.to_owned(),
                    sent_name: sent_name.to_owned(),
                });
            }
        }
        candidates
    }

    /// The models that a spelling or an alias stands for.
    pub fn find_models(&self, name: &str) -> BTreeSet<Model> {
        let by_alias = self.upstreams.iter().filter_map(|upstream| upstream.aliases.get(name).copied());
        by_alias.chain(Model::find(name)).collect()
    }

    pub fn list_fallbacks(&self, name: &str) -> &[String] {
        self.fallbacks.get(name).map_or(&[], Vec::as_slice)
    }

    /// Whether a caller's list has the name that was asked for, or the name behind that alias, with or without its date.
    pub fn allows(&self, caller: &Caller, candidate: &Candidate) -> bool {
        let Some(names) = self.allowed.get(&caller.key) else { return true };
        let is_alias = |name: &str| {
            self.upstreams.iter().flat_map(Upstream::list_aliases).any(|(alias, _)| alias == name)
        };
        let is_undated = |name: &String| {
            let ending = candidate.sent_name.strip_prefix(name.as_str());
            ending.is_some_and(|ending| ending.starts_with("-20")) && !is_alias(name)
        };
        names.contains(&candidate.requested_name)
            || names.contains(&candidate.sent_name)
            || names.iter().any(is_undated)
    }

    /// The names of the model that a provider gets as `sent_name`: that name, the price entries that are its forms, and the
    /// aliases of these.
    pub fn list_names<'a>(&'a self, sent_name: &'a str) -> BTreeSet<&'a str> {
        let mut names: BTreeSet<&str> = BTreeSet::from([sent_name]);
        for form in list_forms(sent_name) {
            if self.find_entry(form).is_some() {
                names.insert(form);
            }
        }
        for (alias, target) in self.upstreams.iter().flat_map(Upstream::list_aliases) {
            if names.contains(target) {
                names.insert(alias);
            }
        }
        names
    }

    fn find_entry(&self, spelling: &str) -> Option<Price> {
        let model = Model::find(spelling)?;
        let entry = if spelling == model.name() {
            self.prices.get(&model)
        } else {
            self.spelling_prices.get(spelling)
        };
        entry.copied()
    }

    /// The price of the longest form that has an entry.
    pub fn find_price(&self, sent_name: &str) -> Option<Price> {
        list_forms(sent_name).into_iter().find_map(|form| self.find_entry(form))
    }

    /// The price of a provider's answer. For a plain name it names the date, whose own price then counts, unless the plain
    /// entry is final.
    pub fn find_answer_price(&self, sent_name: &str) -> Option<Price> {
        let model = Model::find(sent_name)?;
        let pays_date = sent_name == model.name() && self.final_model != Some(model);
        self.find_price(if pays_date { model.dated_name() } else { sent_name })
    }

    /// The `output_max` that the plan states for a model.
    pub fn find_stated_max(&self, sent_name: &str) -> Option<u64> {
        if !self.states_output_max {
            return None;
        }
        self.output_max.get(&Model::find(sent_name)?).copied()
    }

    /// Whether a provider rejects this maximum.
    pub fn exceeds_output_max(&self, sent_name: &str, max_tokens: Option<u64>) -> bool {
        let output_max = Model::find(sent_name).and_then(|model| self.output_max.get(&model));
        output_max.is_some_and(|output_max| max_tokens > Some(*output_max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::case::Case;
    use crate::case::features::Feature;
    use crate::case::names::SMART;

    #[test]
    fn a_model_has_its_own_name_the_entries_of_its_forms_and_their_aliases() {
        let mut setup = Case::generate(1, [Feature::Aliases].into()).setup;
        let [plain, dated, cloud] = Model::Small.spellings();
        assert_eq!(setup.list_names(cloud), BTreeSet::from([cloud, plain]));
        setup.spelling_prices.insert(dated.to_owned(), setup.prices[&Model::Small].scale(60));
        assert_eq!(setup.list_names(cloud), BTreeSet::from([cloud, dated, plain]));
        assert_eq!(setup.list_names(plain), BTreeSet::from([plain]));
        assert_eq!(setup.list_names("openai/gpt-5"), BTreeSet::from(["openai/gpt-5", "gpt-5", SMART]));
    }
}
