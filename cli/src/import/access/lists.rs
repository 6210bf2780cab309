//! Converts the `models` lists of LiteLLM's teams, users and keys to the `allowed_models` of a plan.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::limits::PATTERNS_PER_MATCH_MAX;
use holdfast_ledger::plan::{pattern_matches, pattern_of};
use holdfast_yaml::{At, Node, Value};

use crate::import::models::{ModelGroup, pattern_for, provider_of};
use crate::import::notes::Notes;
use crate::import::setting::Setting;
use crate::prices::write_word;

/// Entries of a list that stand for all models. A key with `all-team-models` is bound by the list of its team.
const ALL: [&str; 3] = ["all-proxy-models", "all-team-models", "*"];

/// The entry that leaves a user without a team no model.
const NONE: &str = "no-default-models";

/// The key of a team or a key with the ids of access groups.
const GROUP_IDS: &str = "access_group_ids";

/// The callers that a list applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holders {
    /// Tenants.
    Tenants,
    /// Users of this tenant.
    Users(String),
    /// Keys of this tenant.
    Keys(String),
}

/// The lists of allowed models.
#[derive(Debug, Default)]
pub struct AllowedModels {
    /// The access groups in LiteLLM's database, by id or name, each with its models.
    groups: BTreeMap<String, Vec<String>>,
    /// Groups the callers that have the same model patterns. Each value has the position of the first such list in the
    /// input, and the names of the callers.
    by_patterns: BTreeMap<(Holders, BTreeSet<String>), (At, BTreeSet<String>)>,
}

/// An entry's list of models.
pub struct ListSource<'a> {
    /// The entry.
    pub entry: &'a Node,
    /// The key of its list.
    pub key: &'a str,
    /// How notes name the entry.
    pub path: &'a str,
}

impl AllowedModels {
    /// Reads the responses of `/v1/access_group` and `/access_group/list`.
    pub fn read_groups(&mut self, entries: &[&Node]) {
        for entry in entries {
            let Some(id) = entry.get_text("access_group_id").or(entry.get_text("access_group")) else {
                continue;
            };
            let models = entry.get("access_model_names").or(entry.get("model_names"));
            self.groups.insert(id.to_owned(), text_items(models).map(str::to_owned).collect());
        }
    }

    /// Adds the list of an entry, unless it allows all models. As in LiteLLM, an empty list allows all models.
    pub fn add(
        &mut self,
        (holders, name): (Holders, &str),
        listed: &ListSource<'_>,
        models: &[ModelGroup],
        notes: &mut Notes,
    ) {
        let ListSource { entry, key, path } = *listed;
        let Some(list) = entry.get(key) else { return };
        if !matches!(list.value, Value::List(_)) {
            return notes.add(
                &list.at,
                format!("{path}.{key}"),
                "is not a list of models, so it is not imported",
            );
        }
        let mut names: Vec<&str> = text_items(Some(list)).collect();
        if list.items().is_empty() || names.iter().any(|name| ALL.contains(name)) && !names.contains(&NONE) {
            return;
        }
        for id in text_items(entry.get(GROUP_IDS)) {
            match self.groups.get(id) {
                Some(more) => names.extend(more.iter().map(String::as_str)),
                None => {
                    let text = "has an access group that is not in these files, so it may not use the models of this group: save the \
                                answer of /v1/access_group, and name it with --access-groups";
                    notes.add(&list.at, path, text);
                }
            }
        }
        if names.contains(&NONE) && matches!(holders, Holders::Users(_)) {
            names.clear();
        }
        let group_models =
            names.iter().filter_map(|name| self.groups.get(*name)).flatten().map(String::as_str);
        let mut patterns = BTreeSet::new();
        for name in
            names.iter().copied().chain(group_models).filter(|name| *name != NONE && !name.starts_with("sk-"))
        {
            if !expand(name, models, &mut patterns) {
                let text = "has a pattern with * before its end, so only the models of the configuration that fit it are allowed";
                notes.add(&list.at, format!("{path}.{key}"), text);
            }
        }
        self.add_patterns((holders, name), patterns, &list.at);
    }

    /// Adds a list of patterns. An empty one allows no model.
    pub fn add_patterns(&mut self, (holders, name): (Holders, &str), patterns: BTreeSet<String>, at: &At) {
        let (_, names) =
            self.by_patterns.entry((holders, patterns)).or_insert_with(|| (at.clone(), BTreeSet::new()));
        names.insert(name.to_owned());
    }

    /// Warns if a list allows more than it did in LiteLLM: the gateway also accepts an alias that the list lacks, if
    /// the list has the provider's model behind that alias.
    pub fn note_other_names(&self, models: &[ModelGroup], notes: &mut Notes) {
        let names = models.iter().flat_map(|group| &group.targets).flat_map(|target| &target.names);
        let aliases: Vec<_> = names.filter(|(name, model)| name != model).collect();
        for ((_, patterns), (at, _)) in &self.by_patterns {
            let allows = |name: &str| patterns.iter().any(|pattern| pattern_matches(pattern, name));
            if let Some((name, _)) = aliases.iter().find(|(name, model)| !allows(name) && allows(model)) {
                let text =
                    "is allowed by this list too, since the list has the provider's name of the same model";
                notes.add(at, format!("model {name}"), text);
            }
        }
    }

    /// The `allowed_models` of the plan.
    pub fn write(&self) -> String {
        let mut text = String::new();
        let mut counts = BTreeMap::new();
        let list = |patterns: Vec<String>| format!("[{}]", patterns.join(", "));
        let word = |name: &String| write_word(&pattern_of(name));
        for ((holders, patterns), (at, names)) in &self.by_patterns {
            let models = list(patterns.iter().map(|pattern| write_word(pattern)).collect());
            for names in names.iter().map(word).collect::<Vec<_>>().chunks(PATTERNS_PER_MATCH_MAX) {
                let names = list(names.to_vec());
                let (kind, callers) = match holders {
                    Holders::Tenants => ("teams", format!("tenant: {names}")),
                    Holders::Users(tenant) => ("users", format!("tenant: {}, user: {names}", word(tenant))),
                    Holders::Keys(tenant) => {
                        ("keys", format!("tenant: {}, labels: {{ key: {names} }}", word(tenant)))
                    }
                };
                let count: &mut usize = counts.entry(kind).or_default();
                *count += 1;
                text += &format!("  {kind}-{count}: {{ match: {{ {callers} }}, models: {models} }} # {at}\n");
            }
        }
        let head = "\n# Gateways refuse other models at once, also in the shadow lane.\nallowed_models:\n";
        if text.is_empty() { text } else { format!("{head}{text}") }
    }
}

fn text_items(list: Option<&Node>) -> impl Iterator<Item = &str> {
    list.map(Node::items).unwrap_or_default().iter().filter_map(Node::text)
}

/// Adds the patterns for an entry of a list: a model, a wildcard or an access group. Returns false if a plan cannot
/// express the wildcard.
fn expand(entry: &str, models: &[ModelGroup], patterns: &mut BTreeSet<String>) -> bool {
    let mut is_group = false;
    for group in models {
        // A wildcard such as `openai/*` also matches a name without its provider, such as `gpt-5`.
        let with_provider = format!("{}/{}", provider_of(&group.name), group.name);
        let is_named = matches_wildcard(entry, &group.name)
            || (entry.contains('*') && matches_wildcard(entry, &with_provider));
        is_group |= group.access_groups.contains(entry);
        if is_named || group.access_groups.contains(entry) {
            patterns.insert(group.pattern.clone());
            patterns.extend(group.aliases.iter().cloned());
        }
    }
    let entry_pattern = if ALL.contains(&entry) { Some("*".to_owned()) } else { pattern_for(entry) };
    let is_expressible = entry_pattern.is_some() || !entry.contains('*');
    if !is_group {
        patterns.extend(entry_pattern);
    }
    is_expressible
}

/// Whether a name fits a pattern of LiteLLM, in which each `*` stands for any text.
fn matches_wildcard(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name.strip_prefix(first).and_then(|name| name.strip_suffix(last));
    inner.is_some_and(|inner| {
        middle.split('*').try_fold(inner, |rest, part| Some(rest.split_once(part)?.1)).is_some()
    })
}
