//! Reads the `model_list` of LiteLLM's configuration, with prices and limits. Deployments with the same `model_name`
//! form a group.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::admission::engine::policy::is_router_name;
use holdfast_ledger::ids::ModelName;
use holdfast_ledger::plan::pattern_of;
use holdfast_yaml::{At, Node, Value};

use super::address::Address;
use super::budget::{self, Budget, LimitKind, Quota, RateUnit};
use super::notes::Notes;
use super::price_list::{PriceList, configured_price, configured_price_fields};
use super::setting::Setting;
use super::target::{NO_ALIAS, Share, Target, name_at_provider};
use super::unsupported;
use crate::prices::{Model, Price, is_price, merge_prices};

/// The deployments that callers reach under one name.
#[derive(Clone, Debug)]
pub struct ModelGroup {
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
    pub key_defaults: Budget,
    /// The providers of the deployments. An empty string means an unknown provider.
    pub providers: BTreeSet<String>,
    /// The known prices, by pattern. A name with `*` may have a price for each matching model.
    pub prices: BTreeMap<String, Price>,
    /// The first deployment that has no price.
    pub unpriced_at: Option<At>,
    /// The listed models of its deployments. `None` stands for one at Azure that the import cannot see.
    pub listed_names: Vec<Option<String>>,
    /// If it is a router, the models of the price list that may answer for it.
    pub routed_models: Vec<Model>,
    /// The access groups that have it.
    pub access_groups: BTreeSet<String>,
    /// Where its requests go.
    pub targets: Vec<Target>,
}

/// One entry of `model_list`.
struct Deployment {
    at: At,
    provider: String,
    budget: Budget,
    key_defaults: Budget,
    prices: BTreeMap<String, Price>,
    routed_models: Vec<Model>,
    listed_name: Option<String>,
    access_groups: Vec<String>,
    target: Option<Target>,
}

/// Reads all models, in the order of the file.
pub fn read(config: &Node, list: Option<&PriceList>, notes: &mut Notes) -> Vec<ModelGroup> {
    // Each entry is (model name, its pattern in the plan, its deployments).
    let mut by_name: Vec<(String, String, Vec<Deployment>)> = Vec::new();
    let mut index_by_name: BTreeMap<String, usize> = BTreeMap::new();
    let models = config.get("model_list");
    if let Some(node) = models.filter(|node| !matches!(node.value, Value::List(_))) {
        notes.add(&node.at, "model_list", "is not a list, so it has no models");
    }
    for (number, entry) in models.map(Node::items).unwrap_or_default().iter().enumerate() {
        let path = format!("model_list[{number}]");
        let Some(name) = entry.get_text("model_name") else {
            notes.add(&entry.at, path, "has no model_name, so it is left out");
            continue;
        };
        let Some(pattern) = pattern_for(name) else {
            let text = "is left out: a plan has names of models, or the beginning of a name and * at its end";
            notes.add(&entry.at, format!("{path}.model_name"), text);
            continue;
        };
        let deployment = read_deployment(entry, name, path, (config, list), notes);
        match index_by_name.get(name) {
            Some(index) => by_name[*index].2.push(deployment),
            None => {
                index_by_name.insert(name.to_owned(), by_name.len());
                by_name.push((name.to_owned(), pattern, vec![deployment]));
            }
        }
    }
    let groups = by_name.into_iter();
    groups
        .filter_map(|(name, pattern, deployments)| combine_deployments(name, pattern, &deployments, notes))
        .collect()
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
    name: &str,
    path: String,
    (config, list): (&Node, Option<&PriceList>),
    notes: &mut Notes,
) -> Deployment {
    let empty = Node::new(entry.at.clone(), Value::Map(Vec::new()));
    let params = entry.get("litellm_params").unwrap_or(&empty);
    let info = entry.get("model_info").unwrap_or(&empty);
    let params_path = format!("{path}.litellm_params");
    let budget = read_limits(entry, params, info, &path, &params_path, notes);
    let key_defaults = read_key_defaults(params, &params_path, notes);
    let model = params.get_text("model").unwrap_or_default();
    let provider = params.get_text("custom_llm_provider").unwrap_or_else(|| provider_of(model)).to_owned();
    let address = Address::from_params(&provider, params, config);
    let provider_model = name_at_provider(model, &provider);
    let base_model = info.get_text("base_model").unwrap_or_default();
    let mut listed = find_listed_models(name, &provider, [base_model, model], list);
    // The list has only a router's fee. The gateway knows by a name that it must add the price of the model that answers.
    let is_router = is_router_name(name) || provider_model.is_some_and(is_router_name);
    listed.retain(|(name, model)| is_router || is_router_name(name) || !is_router_name(&model.name));

    // Prices in the configuration come first. The price list supplies what they lack, or the whole price if there are
    // none.
    let price_fields = configured_price_fields(info, params);
    let mut prices: Vec<(String, Model)> = Vec::new();
    if price_fields.is_empty() {
        prices.extend(listed.iter().map(|(name, model)| (pattern_of(name).into_owned(), (*model).clone())));
        list.inspect(|list| {
            list.note_unsupported_prices(listed.iter().map(|(_, model)| *model), &entry.at, &path, notes)
        });
    } else {
        let listed =
            list.zip(listed.iter().find(|(listed_name, _)| listed_name == name).map(|(_, model)| *model));
        let price = configured_price(price_fields, info.get_text("mode"), listed, (&params.at, &path), notes);
        prices.extend(pattern_for(name).zip(price));
    }
    if let Some(region) = address.region().or(params.get_text("vertex_location")) {
        for (_, model) in prices.iter_mut() {
            model.move_to(region);
        }
    }

    let names = names_at_provider(name, provider_model, &listed);
    if names.is_empty() && !model.is_empty() {
        notes.add(&entry.at, &*path, NO_ALIAS);
    }
    if let Some(team) = info.get("team_id") {
        let text =
            "is not imported: every team may use this model, unless a list in `allowed_models` binds it";
        notes.add(&team.at, format!("{path}.model_info.team_id"), text);
    }
    let is_blocked = info.get("blocked").is_some_and(Node::is_true);
    let groups = info.get("access_groups").map(Node::items).unwrap_or_default();
    let prices = BTreeMap::from_iter(prices.into_iter().map(|(pattern, model)| (pattern, model.price)));
    Deployment {
        listed_name: listed.first().map(|(_, model)| model.name.clone()),
        routed_models: list.filter(|_| is_router).map(PriceList::list_routed_models).unwrap_or_default(),
        access_groups: groups.iter().filter_map(Node::text).map(str::to_owned).collect(),
        target: (!is_blocked).then(|| Target {
            at: entry.at.clone(),
            address,
            names,
            share: Share::from_params(params),
            prices: prices.clone(),
        }),
        prices,
        at: entry.at.clone(),
        provider,
        budget,
        key_defaults,
    }
}

/// Reads a deployment's limits from its entry, its `litellm_params` and its `model_info`. Notes the unsupported settings.
fn read_limits(
    entry: &Node,
    params: &Node,
    info: &Node,
    path: &str,
    params_path: &str,
    notes: &mut Notes,
) -> Budget {
    let mut budget = budget::read(params, params_path, notes);
    let is_read = |key: &str| is_price(key) || key == "models";
    unsupported::note_settings(params, params_path, is_read, notes);
    unsupported::note_parameters(params, params_path, notes);
    // LiteLLM also takes rates from these two keys.
    for (node, path) in [(entry, path.to_owned()), (info, format!("{path}.model_info"))] {
        unsupported::note_settings(node, &path, is_read, notes);
        for (kind, quota) in budget::read(node, &path, notes) {
            budget.entry(kind).or_insert(quota);
        }
    }
    // Here LiteLLM treats 0 as "no budget", and requires a duration.
    budget.retain(|kind, quota| match kind {
        LimitKind::Money(every) if every == "lifetime" => {
            let text = "has no budget_duration, so LiteLLM does not use it";
            notes.add(&quota.at, format!("{params_path}.max_budget"), text);
            false
        }
        LimitKind::Money(_) => quota.amount != Some(0),
        _ => true,
    });
    budget
}

/// Reads the rates that a deployment allows each key by default.
fn read_key_defaults(params: &Node, params_path: &str, notes: &mut Notes) -> Budget {
    let mut key_defaults = Budget::new();
    for (key, unit) in
        [("default_api_key_rpm_limit", RateUnit::Requests), ("default_api_key_tpm_limit", RateUnit::Tokens)]
    {
        let kind = LimitKind::Minute(unit);
        let quota = params
            .get(key)
            .and_then(|value| budget::read_amount(value, &kind, &format!("{params_path}.{key}"), notes));
        if let Some(quota) = quota {
            key_defaults.insert(kind, quota);
        }
    }
    key_defaults
}

/// The models of the price list that a deployment serves, each with the name that callers send. `lookup_names` has the names
/// to look up: `model_info.base_model`, then `litellm_params.model`.
fn find_listed_models<'a>(
    name: &str,
    provider: &str,
    lookup_names: [&str; 2],
    list: Option<&'a PriceList>,
) -> Vec<(String, &'a Model)> {
    let Some(list) = list else { return Vec::new() };
    match name.strip_suffix('*') {
        Some(beginning) => list.expand_wildcard(beginning, lookup_names[1]),
        None => lookup_names
            .iter()
            .find_map(|model| list.find(model, provider))
            .map(|model| (name.to_owned(), model))
            .into_iter()
            .collect(),
    }
}

/// Pairs of the name that callers send and the name that the provider gets. The gateway's aliases have no wildcards. So
/// a wildcard that renames models is expanded to the models in the price list.
fn names_at_provider(name: &str, model: Option<&str>, listed: &[(String, &Model)]) -> Vec<(String, String)> {
    match model {
        Some(model) if model == name || !(name.ends_with('*') || model.ends_with('*')) => {
            vec![(name.to_owned(), model.to_owned())]
        }
        Some(_) if name.ends_with('*') => {
            let is_whole = |(name, _): &&(String, &Model)| !name.ends_with('*');
            listed.iter().filter(is_whole).map(|(name, model)| (name.clone(), model.name.clone())).collect()
        }
        _ => Vec::new(),
    }
}

/// Extracts the provider from a LiteLLM model name. Names of OpenAI and Anthropic models may omit the provider.
pub fn provider_of(model: &str) -> &str {
    let begins = |beginnings: &[&str]| beginnings.iter().any(|beginning| model.starts_with(beginning));
    match model.split_once('/') {
        Some((provider, _)) => provider,
        None if begins(&["claude"]) => "anthropic",
        None if begins(&[
            "gpt",
            "chatgpt",
            "o1",
            "o3",
            "o4",
            "text-embedding",
            "dall-e",
            "tts-",
            "whisper-",
            "omni-",
            "chat-latest",
            "codex-",
            "computer-use-",
            "ft:",
        ]) =>
        {
            "openai"
        }
        None => "",
    }
}

/// Combines the deployments of a model into one group.
fn combine_deployments(
    name: String,
    pattern: String,
    deployments: &[Deployment],
    notes: &mut Notes,
) -> Option<ModelGroup> {
    let at = deployments.first()?.at.clone();
    let mut key_defaults = Budget::new();
    let mut prices: BTreeMap<String, Price> = BTreeMap::new();
    for deployment in deployments {
        for (kind, quota) in &deployment.key_defaults {
            budget::insert_stricter(&mut key_defaults, kind.clone(), quota.clone());
        }
        for (pattern, price) in &deployment.prices {
            let group_price = prices.entry(pattern.clone()).or_insert_with(|| price.clone());
            if group_price != price {
                *group_price = merge_prices(group_price, price);
            }
        }
    }
    Some(ModelGroup {
        pattern,
        at,
        aliases: Vec::new(),
        budget: sum_limits(deployments, notes),
        key_defaults,
        providers: deployments.iter().map(|deployment| deployment.provider.clone()).collect(),
        prices,
        unpriced_at: deployments
            .iter()
            .find(|deployment| deployment.prices.is_empty() && deployment.target.is_some())
            .map(|deployment| deployment.at.clone()),
        listed_names: deployments
            .iter()
            .filter(|deployment| deployment.listed_name.is_some() || deployment.provider.starts_with("azure"))
            .map(|deployment| deployment.listed_name.clone())
            .collect(),
        routed_models: deployments.iter().flat_map(|deployment| deployment.routed_models.clone()).collect(),
        access_groups: deployments.iter().flat_map(|deployment| deployment.access_groups.clone()).collect(),
        targets: deployments.iter().filter_map(|deployment| deployment.target.clone()).collect(),
        name,
    })
}

/// The sum of the deployments' limits. If one deployment is unlimited, the model is unlimited too.
fn sum_limits(deployments: &[Deployment], notes: &mut Notes) -> Budget {
    let mut sums = Budget::new();
    let kinds: BTreeSet<&LimitKind> =
        deployments.iter().flat_map(|deployment| deployment.budget.keys()).collect();
    for kind in kinds {
        let all: Vec<&Quota> =
            deployments.iter().filter_map(|deployment| deployment.budget.get(kind)).collect();
        let Some(first) = all.first() else { continue };
        if all.len() < deployments.len() {
            let text =
                format!("{} is left out: another deployment of the model has no such limit", kind.name());
            notes.add(&first.at, "model_list", text);
            continue;
        }
        let sum = all.iter().filter_map(|quota| quota.amount).fold(0, u64::saturating_add);
        sums.insert(kind.clone(), Quota { amount: Some(sum), at: first.at.clone(), spent: None });
    }
    sums
}
