//! Converts LiteLLM's load balancing and fallbacks to the gateway's upstream weights and `[fallbacks]` table.

use std::collections::BTreeMap;

use holdfast_yaml::Node;

use crate::import::models::ModelGroup;
use crate::import::notes::Notes;
use crate::import::setting::Setting;
use crate::import::target::{SHARE_KEYS, Target};

/// The deployments of a model in the order in which they are asked, each with its weight. `None`: any weight will do.
pub fn assign_weights(targets: &[Target]) -> Vec<(&Target, Option<u32>)> {
    let order = |target: &Target| target.share.order.unwrap_or(u32::MAX);
    let mut targets = Vec::from_iter(targets);
    targets.sort_by_key(|target| order(target));
    // Only the deployments with the lowest `order` share the traffic. The others are spares, with the weight 0.
    let preferred =
        &targets[..targets.iter().take_while(|target| order(target) == order(targets[0])).count()];
    // The weights come from the first setting in `SHARE_KEYS` that is positive for one of them. Without such a setting,
    // they are equal.
    let share_key = (0..SHARE_KEYS.len()).find(|share_key| {
        preferred.iter().any(|target| target.share.numbers[*share_key].is_some_and(|share_of| share_of > 0.0))
    });
    let share_of =
        |target: &Target| share_key.map_or(1.0, |share_key| target.share.numbers[share_key].unwrap_or(0.0));
    // The gateway needs whole numbers, so fractions are scaled up.
    let scale = if preferred.iter().all(|target| share_of(target).fract() == 0.0) { 1.0 } else { 1_000.0 };
    let weight = |index: usize| {
        if index < preferred.len() { (share_of(targets[index]) * scale).round() as u32 } else { 0 }
    };
    (0..targets.len()).map(|index| (targets[index], (targets.len() > 1).then(|| weight(index)))).collect()
}

/// The table `[fallbacks]` in TOML, or an empty text. `is_served`: whether an imported upstream takes a name.
pub fn render_fallbacks(
    config: &Node,
    groups: &[ModelGroup],
    is_served: impl Fn(&str) -> bool,
    notes: &mut Notes,
) -> String {
    let mut table = BTreeMap::new();
    let mut default_fallbacks = Vec::new();
    // The router's own settings come last, and win.
    for section in ["litellm_settings", "router_settings"] {
        let Some(settings) = config.get(section) else { continue };
        let per_model =
            settings.get("fallbacks").map(Node::items).unwrap_or_default().iter().flat_map(Node::entries);
        let per_model = per_model.map(|entry| (entry.key.as_str(), &entry.node));
        // The model `*` stands for the default fallbacks.
        for (model, list) in
            settings.get("default_fallbacks").map(|list| ("*", list)).into_iter().chain(per_model)
        {
            let mut check_served = |name: &&str| {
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
                .map(|item| item.text().or_else(|| item.get_text("model")).unwrap_or_default());
            let names: Vec<&str> = list.text().into_iter().chain(names).filter(&mut check_served).collect();
            match model {
                "*" => default_fallbacks = names,
                _ if check_served(&model) => drop(table.insert(model, names)),
                _ => {}
            }
        }
    }

    // A model without its own fallbacks gets the default ones. Its aliases get the same list as the model.
    for group in groups.iter().filter(|group| !group.name.contains('*') && is_served(&group.name)) {
        let fallbacks = table.entry(&group.name).or_insert_with(|| default_fallbacks.clone()).clone();
        table.extend(
            group
                .aliases
                .iter()
                .filter(|alias| is_served(alias))
                .map(|alias| (alias.as_str(), fallbacks.clone())),
        );
    }
    render_table(table)
}

/// Writes the fallbacks of each model as TOML. A model is never its own fallback.
fn render_table(table: BTreeMap<&str, Vec<&str>>) -> String {
    let line = |(model, mut names): (&str, Vec<&str>)| {
        names.retain(|name| *name != model);
        (!names.is_empty())
            .then(|| format!("{} = {}\n", serde_json::Value::from(model), serde_json::Value::from(names)))
    };
    let lines: String = table.into_iter().filter_map(line).collect();
    if lines.is_empty() { lines } else { format!("\n[fallbacks]\n{lines}") }
}
