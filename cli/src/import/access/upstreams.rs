//! Writes the `[[upstreams]]` of a gateway that replaces LiteLLM. Aliases let callers keep their model names.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::ids::ModelName;
use holdfast_ledger::plan::pattern_of;
use holdfast_yaml::{At, Node};

use super::routing;
use crate::import::MARK;
use crate::import::address::{Address, Seen};
use crate::import::models::ModelGroup;
use crate::import::notes::Notes;
use crate::import::price_book::Offer;
use crate::import::target::{NO_ALIAS, Target};
use crate::prices::Price;
use crate::show::one_line;

/// The configuration of a gateway.
#[derive(Debug, Default)]
pub struct Upstreams {
    /// The `[[upstreams]]` in TOML. Empty without models.
    pub document: String,
    /// How many names are not those of the provider.
    pub aliases: usize,
    /// How many upstreams lack their address or their key. The gateway does not start with them.
    pub incomplete: usize,
    /// The prices at the upstreams.
    pub(in crate::import) offers: Vec<Offer>,
}

struct Upstream<'a> {
    at: &'a At,
    address: Address,
    /// Maps the model names that callers send to those that the provider gets.
    names: BTreeMap<String, String>,
    /// `None`: none of its models has another deployment.
    weight: Option<u32>,
    /// Whether it has only wildcards, and must leave the names of other models to their upstreams.
    yields: bool,
    /// Their `upstream` is still empty.
    offers: Vec<Offer>,
}

/// Writes an upstream for each address. An address gets several upstreams if one name leads to different models there,
/// or if its models have different weights.
pub fn write(source: &str, config: &Node, groups: &[ModelGroup], notes: &mut Notes) -> Upstreams {
    let mut upstreams = collect_upstreams(groups, notes);
    let aliases = upstreams.iter().flat_map(|upstream| &upstream.names).filter(|(name, model)| name != model);
    let mut output = Upstreams {
        aliases: aliases.map(|(name, _)| name).collect::<BTreeSet<_>>().len(),
        ..Upstreams::default()
    };
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for upstream in &mut upstreams {
        let Address { provider, url, key_variable } = &upstream.address;
        let count = counts.entry(provider.clone()).or_default();
        *count += 1;
        let stem = provider.replace('_', "-").trim_matches('-').to_owned();
        let name = if *count == 1 { stem } else { format!("{stem}-{count}") };
        output.incomplete += usize::from(matches!(url, Seen::No(_)) || matches!(key_variable, Seen::No(_)));
        output.document += &upstream.write(&name);
        output
            .offers
            .extend(upstream.offers.drain(..).map(|offer| Offer { upstream: name.clone(), ..offer }));
    }
    let is_served = |name: &str| {
        upstreams.iter().flat_map(|upstream| upstream.names.keys()).any(|known| matches_name(known, name))
    };
    output.document += &routing::render_fallbacks(
        config,
        groups,
        |name| name.parse::<ModelName>().is_ok() && is_served(name),
        notes,
    );
    if !upstreams.is_empty() {
        let head = format!(
            "# The models of {}, imported by `holdfast import litellm`.\n\
             # The import cannot see LiteLLM's environment. If that has a variable such as OPENAI_API_BASE, write its address here.\n",
            one_line(source)
        );
        output.document.insert_str(0, &head);
    }
    output
}

/// Whether a name or a wildcard has all of another one.
fn matches_name(known: &str, name: &str) -> bool {
    known.strip_suffix('*').map_or(known == name, |beginning| name.starts_with(beginning))
}

/// Assigns each model name of each deployment to an upstream. Returns the upstreams in the order in which they are written.
fn collect_upstreams<'a>(groups: &'a [ModelGroup], notes: &mut Notes) -> Vec<Upstream<'a>> {
    let mut upstreams: Vec<Upstream<'_>> = Vec::new();
    for group in groups {
        // LiteLLM sends a name only to the model that fits it best.
        let narrower =
            groups.iter().filter(|other| other.name != group.name && matches_name(&group.name, &other.name));
        let narrower = Vec::from_iter(narrower.map(|other| other.name.as_str()));
        for (target, weight) in routing::assign_weights(&group.targets) {
            let mut names = list_names(group, target, notes);
            names.retain(|(name, _)| !narrower.iter().any(|other| matches_name(other, name)));
            for (name, model) in names {
                let yields = name.ends_with('*') && name != "*" && !narrower.is_empty();
                let fits = |known: &Upstream<'_>| {
                    (&known.address, known.yields) == (&target.address, yields)
                        && (weight.is_none() || known.weight.is_none() || known.weight == weight)
                        && known.names.get(&name).is_none_or(|known| *known == model)
                };
                let index = upstreams.iter().position(fits).unwrap_or_else(|| {
                    upstreams.push(Upstream { yields, ..Upstream::new(&target.at, target.address.clone()) });
                    upstreams.len() - 1
                });
                upstreams[index].offers.extend(list_offers(group, target, &name, &model));
                upstreams[index].names.insert(name, model);
                upstreams[index].weight = weight.or(upstreams[index].weight);
            }
        }
    }
    // A name that has no upstream must not fall to the wildcard of another one.
    for group in groups {
        let names = || upstreams.iter().flat_map(|upstream| upstream.names.keys());
        if !names().any(|name| *name == group.name) && names().any(|name| matches_name(name, &group.name)) {
            let (url, key_variable) = (Seen::No(String::new()), Seen::No(String::new()));
            let mut unseen =
                Upstream::new(&group.at, Address { provider: "provider".to_owned(), url, key_variable });
            unseen.names.insert(group.name.clone(), group.name.clone());
            upstreams.push(unseen);
        }
    }
    // LiteLLM prefers an exact name to a wildcard, but the gateway takes the first upstream that fits. So upstreams
    // with wildcards go last. Within each kind, spare deployments (weight 0) go last.
    upstreams.sort_by_key(|upstream| {
        (upstream.names.keys().any(|name| name.ends_with('*')), upstream.weight == Some(0))
    });
    upstreams
}

/// The names of a deployment, with aliases. Each pair has the name that callers send and the name that the provider gets.
fn list_names(group: &ModelGroup, target: &Target, notes: &mut Notes) -> Vec<(String, String)> {
    // An alias of the group leads to the same provider's model as the group's own name. This does not work for
    // wildcards.
    let main_name = target.names.iter().find(|(name, _)| *name == group.name && !name.ends_with('*'));
    let mut names = target.names.clone();
    for alias in &group.aliases {
        match main_name {
            Some((_, model)) if !alias.contains(['*', '\\']) => names.push((alias.clone(), model.clone())),
            _ => notes.add(&target.at, format!("model {alias}"), NO_ALIAS),
        }
    }
    names
}

/// The prices of a deployment for one of its names.
fn list_offers(group: &ModelGroup, target: &Target, name: &str, model: &str) -> Vec<Offer> {
    let make_offer = |(pattern, price): (&String, &Price), model: &str| Offer {
        upstream: String::new(),
        pattern: pattern.clone(),
        model: model.to_owned(),
        price: price.clone(),
    };
    if name.ends_with('*') {
        return target.prices.iter().map(|entry| make_offer(entry, entry.0)).collect();
    }
    let entry =
        target.prices.get_key_value(&*pattern_of(name)).or(target.prices.get_key_value(&group.pattern));
    Vec::from_iter(entry.map(|entry| make_offer(entry, model)))
}

impl<'a> Upstream<'a> {
    fn new(at: &'a At, address: Address) -> Upstream<'a> {
        Upstream { at, address, names: BTreeMap::new(), weight: None, yields: false, offers: Vec::new() }
    }

    /// Writes this upstream as TOML.
    fn write(&self, name: &str) -> String {
        let Address { provider, url, key_variable } = &self.address;
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        let at = one_line(&self.at.to_string());
        let mut text = format!("\n[[upstreams]] # {at}\nname = {}\n", quoted(name));
        text += &match url {
            Seen::Yes(url) => format!("url = {}\n", quoted(url)),
            Seen::No(_) => format!("url = \"{MARK}\" # an address with the API of OpenAI\n"),
        };
        text.extend(self.weight.filter(|weight| *weight > 0).map(|weight| format!("weight = {weight}\n")));
        if provider == "anthropic" {
            text += "dialect = \"both\"\n";
        }
        match key_variable {
            Seen::Yes(variable) => {
                text.extend(variable.iter().map(|name| format!("api_key_env = {}\n", quoted(name))))
            }
            Seen::No(_) => {
                text += &format!(
                    "api_key_env = \"{MARK}\" # the variable with this server's key; remove the line if it needs none\n"
                )
            }
        }
        // The model that answers may be another one than the request names.
        if provider == "openrouter" {
            text += "use_reported_cost = true\n";
        }
        if self.yields {
            text += "other_models = true\n";
        }
        // Without `models`, callers could use every model of the provider.
        let pattern = |name: &String| match name.strip_suffix('*') {
            Some(beginning) => quoted(&format!("{}*", pattern_of(beginning))),
            None => quoted(&pattern_of(name)),
        };
        text += &format!("models = [{}]\n", self.names.keys().map(pattern).collect::<Vec<_>>().join(", "));
        let aliases = self.names.iter().filter(|(name, model)| name != model);
        let aliases: String =
            aliases.map(|(name, model)| format!("{} = {}\n", quoted(name), quoted(model))).collect();
        if aliases.is_empty() { text } else { format!("{text}[upstreams.aliases]\n{aliases}") }
    }
}
