//! How LiteLLM shares the requests of a model among its deployments, and which models it asks if they all fail.

use std::collections::BTreeMap;

use holdfast_yaml::Node;

use super::upstreams::Target;
use crate::import::models::Group;
use crate::import::notes::Notes;
use crate::import::setting::Setting;

/// The keys by which LiteLLM shares requests. The first that a model's deployments have counts.
const SHARES: [&str; 3] = ["weight", "rpm", "tpm"];

/// What a deployment says about its share.
#[derive(Clone, Copy, Debug, Default)]
pub struct Share {
    /// Deployments of a later order get a request only if the earlier ones fail.
    order: Option<u32>,
    /// In the order of [`SHARES`].
    numbers: [Option<f64>; 3],
}

impl Share {
    /// Reads the parameters of a deployment.
    pub fn of(params: &Node) -> Share {
        let number = |key| {
            params.get(key)?.scalar()?.replace('_', "").parse::<f64>().ok().filter(|number| *number >= 0.0)
        };
        Share { order: number("order").map(|order| order as u32), numbers: SHARES.map(number) }
    }
}

/// The deployments of a model in the order in which they are asked, each with its weight. `None`: any weight will do.
pub fn weighted(targets: &[Target]) -> Vec<(&Target, Option<u32>)> {
    let order = |target: &Target| target.share.order.unwrap_or(u32::MAX);
    let mut targets = Vec::from_iter(targets);
    targets.sort_by_key(|target| order(target));
    let first = &targets[..targets.iter().take_while(|target| order(target) == order(targets[0])).count()];
    let by = (0..SHARES.len())
        .find(|by| first.iter().any(|target| target.share.numbers[*by].is_some_and(|number| number > 0.0)));
    let number = |target: &Target| by.map_or(1.0, |by| target.share.numbers[by].unwrap_or(0.0));
    let scale = if first.iter().all(|target| number(target).fract() == 0.0) { 1.0 } else { 1_000.0 };
    let weight = |at: usize| if at < first.len() { (number(targets[at]) * scale).round() as u32 } else { 0 };
    (0..targets.len()).map(|at| (targets[at], (targets.len() > 1).then(|| weight(at)))).collect()
}

/// The table `[fallbacks]` in TOML, or an empty text. `is_served`: whether an imported upstream takes a name.
pub fn fallbacks(
    config: &Node,
    groups: &[Group],
    is_served: impl Fn(&str) -> bool,
    notes: &mut Notes,
) -> String {
    let (mut table, mut usual) = (BTreeMap::new(), Vec::new());
    // The router's own settings come last, and win.
    for section in ["litellm_settings", "router_settings"] {
        let Some(settings) = config.get(section) else { continue };
        let of_models =
            settings.get("fallbacks").map(Node::items).unwrap_or_default().iter().flat_map(Node::entries);
        let of_models = of_models.map(|entry| (entry.key.as_str(), &entry.node));
        for (model, list) in
            settings.get("default_fallbacks").map(|list| ("*", list)).into_iter().chain(of_models)
        {
            let mut served = |name: &&str| {
                let is_served = !name.contains('*') && is_served(name);
                if !is_served {
                    let text = format!(
                        "names {name:?}, which is no whole name of an imported model, so it is left out"
                    );
                    notes.add(&list.at, format!("{section}.fallbacks"), text);
                }
                is_served
            };
            let names = list
                .items()
                .iter()
                .map(|item| item.text().or_else(|| item.word("model")).unwrap_or_default());
            let names: Vec<&str> = list.text().into_iter().chain(names).filter(&mut served).collect();
            match model {
                "*" => usual = names,
                _ if served(&model) => drop(table.insert(model, names)),
                _ => {}
            }
        }
    }
    for group in groups.iter().filter(|group| !group.name.contains('*') && is_served(&group.name)) {
        let own = table.entry(&group.name).or_insert_with(|| usual.clone()).clone();
        table.extend(
            group.aliases.iter().filter(|alias| is_served(alias)).map(|alias| (alias.as_str(), own.clone())),
        );
    }
    let line = |(model, mut names): (&str, Vec<&str>)| {
        names.retain(|name| *name != model);
        (!names.is_empty())
            .then(|| format!("{} = {}\n", serde_json::Value::from(model), serde_json::Value::from(names)))
    };
    let lines: String = table.into_iter().filter_map(line).collect();
    if lines.is_empty() { lines } else { format!("\n[fallbacks]\n{lines}") }
}
