//! The `model_list` of a configuration: what each model costs, and how much it may be used.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::ids::ModelName;
use holdfast_ledger::plan::pattern_of;
use holdfast_yaml::{At, Node, Value};

use super::budget::{self, Budget, Counted, Found, Kind};
use super::notes::Notes;
use super::price_list::{PriceList, own_price};
use super::setting::Setting;
use crate::prices::{Class, Model};

/// The deployments that callers reach under one name.
#[derive(Clone, Debug)]
pub struct Group {
    /// The model name that callers send, or a prefix followed by `*`.
    pub name: String,
    /// The pattern of a plan that fits the name.
    pub pattern: String,
    /// The location of the model's first deployment.
    pub at: At,
    /// The patterns of the model's aliases.
    pub aliases: Vec<String>,
    /// What all its deployments allow together.
    pub budget: Budget,
    /// The model's default limits for each key that has no other limit.
    pub of_key: Budget,
    /// The providers of the deployments. An empty string means an unknown provider.
    pub providers: BTreeSet<String>,
    /// The known prices, by pattern. A name with `*` may have a price for each matching model.
    pub prices: BTreeMap<String, Model>,
}

/// A deployment.
struct Deployment {
    at: At,
    path: String,
    provider: String,
    budget: Budget,
    of_key: Budget,
    prices: Vec<(String, Model)>,
}

/// Reads all models, in the order of the file.
pub fn read(config: &Node, list: Option<&PriceList>, notes: &mut Notes) -> Vec<Group> {
    let mut found: Vec<(String, String, Vec<Deployment>)> = Vec::new();
    let mut places: BTreeMap<String, usize> = BTreeMap::new();
    let models = config.get("model_list");
    if let Some(node) = models.filter(|node| !matches!(node.value, Value::List(_))) {
        notes.add(&node.at, "model_list", "is not a list, so it has no models");
    }
    for (number, entry) in models.map(Node::items).unwrap_or_default().iter().enumerate() {
        let path = format!("model_list[{number}]");
        let Some(name) = entry.word("model_name") else {
            notes.add(&entry.at, path, "has no model_name, so it is left out");
            continue;
        };
        let Some(pattern) = pattern_for(name) else {
            let text = "is left out: a plan has names of models, or the beginning of a name and * at its end";
            notes.add(&entry.at, format!("{path}.model_name"), text);
            continue;
        };
        let deployment = read_deployment(entry, (name, pattern.as_str()), path, list, notes);
        match places.get(name) {
            Some(place) => found[*place].2.push(deployment),
            None => {
                places.insert(name.to_owned(), found.len());
                found.push((name.to_owned(), pattern, vec![deployment]));
            }
        }
    }
    let groups = found.into_iter();
    groups.filter_map(|(name, pattern, deployments)| group(name, pattern, &deployments, notes)).collect()
}

/// The pattern of a plan that fits the same models as a name. `None`: there is none.
pub fn pattern_for(name: &str) -> Option<String> {
    let (fixed, end, example) = match name.strip_suffix('*') {
        Some(beginning) => (beginning, "*", format!("{beginning}x")),
        None => (name, "", name.to_owned()),
    };
    let is_pattern = !fixed.contains('*') && example.parse::<ModelName>().is_ok();
    is_pattern.then(|| format!("{}{end}", pattern_of(fixed)))
}

fn read_deployment(
    entry: &Node,
    (name, pattern): (&str, &str),
    path: String,
    list: Option<&PriceList>,
    notes: &mut Notes,
) -> Deployment {
    let nothing = Node::new(entry.at.clone(), Value::Map(Vec::new()));
    let params = entry.get("litellm_params").unwrap_or(&nothing);
    let info = entry.get("model_info").unwrap_or(&nothing);
    let params_path = format!("{path}.litellm_params");
    let mut budget = budget::read(params, &params_path, notes);
    // Here LiteLLM treats 0 as "no budget", and requires a duration.
    budget.retain(|kind, found| match kind {
        Kind::Money(every) if every == "lifetime" => {
            let text = "has no budget_duration, so LiteLLM does not use it";
            notes.add(&found.at, format!("{params_path}.max_budget"), text);
            false
        }
        Kind::Money(_) => found.amount != Some(0),
        _ => true,
    });
    let mut of_key = Budget::new();
    for (key, counted) in
        [("default_api_key_rpm_limit", Counted::Requests), ("default_api_key_tpm_limit", Counted::Tokens)]
    {
        let kind = Kind::Minute(counted);
        let found = params
            .get(key)
            .and_then(|value| budget::read_amount(value, &kind, &format!("{params_path}.{key}"), notes));
        if let Some(found) = found {
            of_key.insert(kind, found);
        }
    }
    let model = params.word("model").unwrap_or_default();
    let known = [info.word("base_model").unwrap_or_default(), model];
    let listed = || match (list, name.strip_suffix('*')) {
        (None, _) => Vec::new(),
        (Some(list), Some(beginning)) => list.behind(beginning, model),
        (Some(list), None) => {
            let price = known.iter().find_map(|model| list.find(model));
            price.into_iter().map(|price| (pattern.to_owned(), price)).collect()
        }
    };
    let own = own_price(info, params, &path, notes);
    let prices = own.map_or_else(listed, |price| vec![(pattern.to_owned(), price)]);
    let provider = params.word("custom_llm_provider").unwrap_or_else(|| provider_of(model)).to_owned();
    Deployment { at: entry.at.clone(), path, provider, budget, of_key, prices }
}

/// Extracts the provider from a LiteLLM model name. Names of OpenAI and Anthropic models may omit the provider.
fn provider_of(model: &str) -> &str {
    let begins = |beginnings: &[&str]| beginnings.iter().any(|beginning| model.starts_with(beginning));
    match model.split_once('/') {
        Some((provider, _)) => provider,
        None if begins(&["claude"]) => "anthropic",
        None if begins(&["gpt", "chatgpt", "o1", "o3", "o4", "text-embedding"]) => "openai",
        None => "",
    }
}

/// Combines the deployments of a model into one group.
fn group(name: String, pattern: String, deployments: &[Deployment], notes: &mut Notes) -> Option<Group> {
    let at = deployments.first()?.at.clone();
    let mut of_key = Budget::new();
    let mut prices: BTreeMap<String, Model> = BTreeMap::new();
    let cost = |model: &Model| [Class::Input, Class::Output].map(|class| model.rates.get(&class).copied());
    for deployment in deployments {
        deployment
            .of_key
            .iter()
            .for_each(|(kind, found)| budget::put(&mut of_key, kind.clone(), found.clone()));
        for (pattern, price) in &deployment.prices {
            let known = prices.get(pattern);
            if known.is_some_and(|known| cost(known) != cost(price)) {
                let text =
                    "does not cost the same as another deployment of the model: the higher price counts";
                notes.add(&deployment.at, &*deployment.path, text);
            }
            if known.is_none_or(|known| cost(known) < cost(price)) {
                prices.insert(pattern.clone(), price.clone());
            }
        }
    }
    Some(Group {
        pattern,
        at,
        aliases: Vec::new(),
        budget: together(deployments, notes),
        of_key,
        providers: deployments.iter().map(|deployment| deployment.provider.clone()).collect(),
        prices,
        name,
    })
}

/// The sum of the deployments' limits. If one deployment is unlimited, the model is unlimited too.
fn together(deployments: &[Deployment], notes: &mut Notes) -> Budget {
    let mut sums = Budget::new();
    let kinds: BTreeSet<&Kind> = deployments.iter().flat_map(|deployment| deployment.budget.keys()).collect();
    for kind in kinds {
        let all: Vec<&Found> =
            deployments.iter().filter_map(|deployment| deployment.budget.get(kind)).collect();
        let Some(first) = all.first() else { continue };
        if all.len() < deployments.len() {
            let text =
                format!("{} is left out: another deployment of the model has no such limit", kind.name());
            notes.add(&first.at, "model_list", text);
            continue;
        }
        let sum = all.iter().filter_map(|found| found.amount).fold(0, u64::saturating_add);
        sums.insert(kind.clone(), Found { amount: Some(sum), at: first.at.clone() });
    }
    sums
}
