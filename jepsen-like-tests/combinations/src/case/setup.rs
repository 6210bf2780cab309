//! The plan and the gateways' configuration, as data that the oracle can read.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::names::{Caller, Model};

/// What a gateway holds for a completion without a maximum.
pub const COMPLETION_TOKENS: u64 = 100;

/// The id of a budget that counts all tokens, and that no case comes near to filling.
pub const TOTAL: &str = "total";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Setup {
    pub limits: Vec<Limit>,
    pub prices: BTreeMap<Model, Price>,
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

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    pub id: String,
    pub scope: Scope,
    pub unit: Unit,
    pub kind: LimitKind,
    /// The amount of a budget, the burst of a rate, or the slots of a cap.
    pub amount: u64,
    /// The limit counts only this model or alias.
    pub model: Option<String>,
    /// The limit is a quota of this upstream.
    pub upstream: Option<String>,
    pub wait_max_ms: Option<u64>,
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
    pub weight: u32,
    pub retries: bool,
    pub finishes_abandoned_streams: bool,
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
    pub fn list_candidates(&self, name: &str) -> Vec<Candidate> {
        let mut candidates = Vec::new();
        for upstream in &self.upstreams {
            let by_alias = upstream.aliases.get(name).map(|model| (*model, model.name()));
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

    /// Whether a caller's list has the name that was asked for, or the name behind that alias.
    pub fn allows(&self, caller: &Caller, candidate: &Candidate) -> bool {
        let Some(names) = self.allowed.get(&caller.key) else { return true };
        names.contains(&candidate.requested_name) || names.contains(&candidate.sent_name)
    }

    pub fn limits_an_alias(&self) -> bool {
        self.limits.iter().filter_map(|limit| limit.model.as_deref()).any(|name| Model::find(name).is_none())
    }
}
