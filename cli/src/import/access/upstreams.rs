//! Writes the `[[upstreams]]` of a gateway that replaces LiteLLM. Aliases let callers keep their model names.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::ids::ModelName;
use holdfast_ledger::plan::pattern_of;
use holdfast_yaml::Node;

use super::routing;
use crate::import::models::ModelGroup;
use crate::import::notes::Notes;
use crate::import::target::{Address, NO_ALIAS, Target};
use crate::show::one_line;

/// The configuration of a gateway.
#[derive(Debug, Default)]
pub struct Upstreams {
    /// The `[[upstreams]]` in TOML. Empty without models.
    pub document: String,
    /// How many names are not those of the provider.
    pub aliases: usize,
    /// How many upstreams have no address yet.
    pub without_address: usize,
}

struct Upstream<'a> {
    target: &'a Target,
    /// Maps the model names that callers send to those that the provider gets.
    names: BTreeMap<String, String>,
    /// `None`: none of its models has another deployment.
    weight: Option<u32>,
}

/// Writes an upstream for each address. An address gets several upstreams if one name leads to different models there,
/// or if its models have different weights.
pub fn write(source: &str, config: &Node, groups: &[ModelGroup], notes: &mut Notes) -> Upstreams {
    let upstreams = collect_upstreams(groups, notes);
    let aliases = upstreams.iter().flat_map(|upstream| &upstream.names).filter(|(name, model)| name != model);
    let mut output = Upstreams {
        aliases: aliases.map(|(name, _)| name).collect::<BTreeSet<_>>().len(),
        ..Upstreams::default()
    };
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for upstream in &upstreams {
        let count = counts.entry(&upstream.target.address.provider).or_default();
        *count += 1;
        output.document += &upstream.write(*count);
        output.without_address += usize::from(upstream.target.address.url.is_none());
    }
    let matches_name = |known: &String, name: &str| {
        known.strip_suffix('*').map_or(known == name, |beginning| name.starts_with(beginning))
    };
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
        let head = format!("# The models of {}, imported by `holdfast import litellm`.\n", one_line(source));
        output.document.insert_str(0, &head);
    }
    output
}

/// Assigns each model name of each deployment to an upstream. Returns the upstreams in the order in which they are written.
fn collect_upstreams<'a>(groups: &'a [ModelGroup], notes: &mut Notes) -> Vec<Upstream<'a>> {
    let mut upstreams: Vec<Upstream<'_>> = Vec::new();
    for group in groups {
        for (target, weight) in routing::assign_weights(&group.targets) {
            let names = list_names(group, target, notes);
            for (name, model) in names {
                let fits = |known: &Upstream<'_>| {
                    known.target.address == target.address
                        && (weight.is_none() || known.weight.is_none() || known.weight == weight)
                        && known.names.get(&name).is_none_or(|known| *known == model)
                };
                let index = upstreams.iter().position(fits).unwrap_or_else(|| {
                    upstreams.push(Upstream { target, names: BTreeMap::new(), weight });
                    upstreams.len() - 1
                });
                upstreams[index].names.insert(name, model);
                upstreams[index].weight = weight.or(upstreams[index].weight);
            }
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

impl Upstream<'_> {
    /// Writes this upstream as TOML. `number` counts the upstreams of its provider from 1, and makes the name unique.
    fn write(&self, number: usize) -> String {
        let Address { provider, url, key_variable } = &self.target.address;
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        let host = format!("{}-{number}", provider.replace('_', "-").trim_matches('-'));
        let name = if number == 1 { host.trim_end_matches("-1") } else { &host };
        let at = one_line(&self.target.at.to_string());
        let mut text = format!("\n[[upstreams]] # {at}\nname = {}\n", quoted(name));
        text += &match url {
            Some(url) => format!("url = {}\n", quoted(url)),
            None => format!(
                "url = \"https://{name}.internal\" # CHANGE THIS to an address with the API of OpenAI\n"
            ),
        };
        text.extend(self.weight.filter(|weight| *weight > 0).map(|weight| format!("weight = {weight}\n")));
        if provider == "anthropic" {
            text += "dialect = \"both\"\n";
        }
        text += &key_variable
            .as_ref()
            .map_or_else(String::new, |name| format!("api_key_env = {}\n", quoted(name)));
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
