//! The settings of a configuration that limit something.

use holdfast_ledger::ids::TenantId;
use holdfast_yaml::{Entry, Node, Value};

use super::access::lists::{Holders, Listed};
use super::access::unread;
use super::allowance::Allowance;
use super::budget::{self, Budget, Found, Kind};
use super::facts::{Common, Credential, Facts};
use super::models::{self, Group};
use super::names;
use super::notes::Notes;
use super::price_list::PriceList;
use super::setting::Setting;

/// The sections that can have limits.
const SECTIONS: [&str; 3] = ["litellm_settings", "general_settings", "router_settings"];

/// The other sections.
const OTHER_SECTIONS: [&str; 24] = [
    "agent_list",
    "agents",
    "assistant_settings",
    "callback_settings",
    "credential_list",
    "default_vertex_config",
    "environment_variables",
    "files_settings",
    "finetune_settings",
    "guardrails",
    "include",
    "mcp_aliases",
    "mcp_servers",
    "mcp_tools",
    "model_list",
    "pass_through_endpoints",
    "plugins",
    "policies",
    "policy_attachments",
    "prompts",
    "sandbox_tools",
    "search_tools",
    "vector_store_registry",
    "worker_registry",
];

/// Those of them that restrict callers or cost money.
const UNREAD_SECTIONS: [&str; 7] = [
    "agent_list",
    "agents",
    "guardrails",
    "mcp_servers",
    "pass_through_endpoints",
    "policies",
    "search_tools",
];

/// Keys that are read here, each with its section.
const READ: [(&str, &str); 25] = [
    ("litellm_settings", "default_fallbacks"),
    ("litellm_settings", "fallbacks"),
    ("router_settings", "default_fallbacks"),
    ("router_settings", "fallbacks"),
    ("litellm_settings", "block_requests_for_models_without_pricing"),
    ("litellm_settings", "model_alias_map"),
    ("litellm_settings", "max_budget"),
    ("litellm_settings", "budget_duration"),
    ("litellm_settings", "budget_reset_time"),
    ("litellm_settings", "default_internal_user_params"),
    ("litellm_settings", "default_key_generate_params"),
    ("litellm_settings", "default_team_params"),
    ("litellm_settings", "default_team_settings"),
    ("litellm_settings", "internal_user_budget_duration"),
    ("litellm_settings", "max_end_user_budget"),
    ("litellm_settings", "max_end_user_budget_id"),
    ("litellm_settings", "max_internal_user_budget"),
    ("litellm_settings", "tag_budget_config"),
    ("litellm_settings", "timezone"),
    ("general_settings", "global_max_parallel_requests"),
    ("general_settings", "master_key"),
    ("general_settings", "max_parallel_requests"),
    ("general_settings", "apply_user_budget_to_team_keys"),
    ("router_settings", "model_group_alias"),
    ("router_settings", "provider_budget_config"),
];

/// Advice for keys that set limits or choose deployments, and that are not imported.
const OTHERS: [(&str, &str); 16] = [
    ("context_window_fallbacks", AFTER_REFUSALS),
    ("content_policy_fallbacks", AFTER_REFUSALS),
    (
        "routing_strategy",
        "is not imported: upstreams share conversations by their weights, and one with a free slot comes first",
    ),
    ("num_retries", RETRIES),
    ("retry_policy", RETRIES),
    ("allowed_fails", BREAKER),
    ("cooldown_time", BREAKER),
    ("user_header_mappings", USER_HEADERS),
    ("user_header_name", USER_HEADERS),
    (
        "cost_margin_config",
        "is not imported, so budgets last longer than in LiteLLM: raise the prices in the plan",
    ),
    ("cost_discount_config", "is not imported: lower the prices in the plan"),
    (
        "store_model_in_db",
        "the models in LiteLLM's database, with their names, prices and limits, are not imported",
    ),
    ("max_request_size_mb", "is not imported: the gateway's configuration limits the size of a body"),
    (
        "upperbound_key_generate_params",
        "is not imported: operators create the keys, and nobody can ask for more",
    ),
    ("budget_rollover", "is not imported: write `carry_over` into a limit"),
    ("max_ui_session_budget", "is not imported: there are no sessions that spend"),
];

const USER_HEADERS: &str = "is not imported, so requests count without these users: add a customer's header to the label `end-user`, \
    and name other users with the key of a front end";

const AFTER_REFUSALS: &str =
    "is not imported: the gateway falls back to another model only if the upstreams fail, not if they refuse";
const RETRIES: &str =
    "is not imported: the gateway asks each upstream once; `retry_wait_ms_max` allows one retry";
const BREAKER: &str = "is not imported: the gateway skips an upstream for 10 s after 5 failures in a row";

const UNREAD: &str = "is not imported, with the costs and restrictions that it has";

/// Whether a document is a configuration of LiteLLM's proxy.
pub fn is_config(config: &Node) -> bool {
    config.entries().iter().any(|Entry { key, .. }| key == "model_list" || SECTIONS.contains(&key.as_str()))
}

/// Reads everything that limits something.
pub fn read(config: &Node, list: Option<&PriceList>, notes: &mut Notes) -> Facts {
    let nothing = Node::new(config.at.clone(), Value::Map(Vec::new()));
    let [settings, general, router] = SECTIONS.map(|name| config.get(name).unwrap_or(&nothing));
    let mut facts = Facts { models: models::read(config, list, notes), ..Facts::default() };
    read_aliases(settings, "litellm_settings", "model_alias_map", &mut facts, notes);
    read_aliases(router, "router_settings", "model_group_alias", &mut facts, notes);
    read_settings(settings, &mut facts, notes);
    read_general(general, &mut facts, notes);
    read_tags(settings, &mut facts, notes);
    read_router(router, &mut facts, notes);
    let variables = config.get("environment_variables");
    if let Some(key) = variables.and_then(|variables| variables.get("LITELLM_MASTER_KEY"))
        && facts.credentials.is_empty()
    {
        facts.credentials.push(Credential::of_operator(&key.at));
    }
    for Entry { key, node: value, .. } in config.entries() {
        if !SECTIONS.contains(&key.as_str()) && !OTHER_SECTIONS.contains(&key.as_str()) {
            notes.add(&value.at, key.as_str(), "is not a section of LiteLLM's configuration; it is left out");
        } else if UNREAD_SECTIONS.contains(&key.as_str()) && !value.is_null() {
            notes.add(&value.at, key.as_str(), UNREAD);
        }
    }
    for (section, node) in SECTIONS.iter().zip([settings, general, router]) {
        note_others(section, node, &mut facts.ignored, notes);
    }
    facts
}

fn read_settings(settings: &Node, facts: &mut Facts, notes: &mut Notes) {
    let path = |key: &str| format!("litellm_settings.{key}");
    if let Some(zone) = settings.get("timezone") {
        let name = zone.text().unwrap_or_default();
        match jiff::tz::TimeZone::get(name).is_ok() {
            true => facts.zone = Some(name.to_owned()).filter(|name| name != "UTC"),
            false => notes.add(&zone.at, path("timezone"), "is not a time zone; budgets reset in UTC"),
        }
    }
    let is_midnight = |text: &str| text.chars().all(|c| matches!(c, '0' | ':'));
    if let Some(time) = settings.get("budget_reset_time").filter(|time| !time.text().is_some_and(is_midnight))
    {
        notes.add(
            &time.at,
            path("budget_reset_time"),
            "is not imported: the periods of a plan begin at midnight",
        );
    }
    let whole = picked(settings, ["max_budget", "budget_duration"]);
    let mut whole = budget::read(&whole, "litellm_settings", notes);
    // Here LiteLLM treats 0 as "no budget".
    whole.retain(|_, found| found.amount != Some(0));
    facts.everybody.push(Common { name: "proxy".to_owned(), patterns: None, label: None, budget: whole });

    let defaults = |key: &str, notes: &mut Notes| {
        let Some(node) = settings.get(key) else { return Budget::new() };
        unread::note_settings(node, &path(key), |_| false, notes);
        budget::read(node, &path(key), notes)
    };
    facts.of_teams = defaults("default_team_params", notes);
    facts.of_keys = defaults("default_key_generate_params", notes);
    facts.of_users = defaults("default_internal_user_params", notes);
    if !facts.of_users.keys().any(|kind| matches!(kind, Kind::Money(_))) {
        let older = picked(settings, ["max_internal_user_budget", "internal_user_budget_duration"]);
        facts.of_users.extend(budget::read(&older, "litellm_settings.(internal users)", notes));
    }
    facts.is_price_needed =
        settings.get("block_requests_for_models_without_pricing").is_some_and(Node::is_true);
    facts.end_user_budget_id = settings.get("max_end_user_budget_id").cloned();
    if let Some(value) = settings.get("max_end_user_budget") {
        let kind = Kind::Money("lifetime".to_owned());
        let found = budget::read_amount(value, &kind, &path("max_end_user_budget"), notes);
        facts.end_user_budget = Some(picked(settings, ["max_end_user_budget", ""]));
        facts.of_end_users.extend(found.map(|found| (kind, found)));
    }
    for team in settings.get("default_team_settings").map(Node::items).unwrap_or_default() {
        if let Some(id) = team.word("team_id").filter(|id| id.parse::<TenantId>().is_ok()) {
            let path = path(&format!("default_team_settings.{id}"));
            unread::note_settings(team, &path, |key| key == "models", notes);
            facts.lists.add(
                (Holders::Tenants, id),
                &Listed { entry: team, key: "models", path: &path },
                &facts.models,
                notes,
            );
            let own = Allowance::from(budget::read(team, &path, notes));
            facts.tenant(id, &team.at).own = own;
        }
    }
}

/// Copies the values of `keys` into a new mapping, as `max_budget` and `budget_duration`.
fn picked(settings: &Node, keys: [&str; 2]) -> Node {
    let fields = ["max_budget", "budget_duration"].into_iter().zip(keys);
    let fields =
        fields.filter_map(|(name, key)| Some(Entry::new(name.to_owned(), settings.get(key)?.clone())));
    Node::new(settings.at.clone(), Value::Map(fields.collect()))
}

fn read_general(general: &Node, facts: &mut Facts, notes: &mut Notes) {
    let mut cap = |key: &str| {
        let value = general.get(key)?;
        budget::read_amount(value, &Kind::Parallel, &format!("general_settings.{key}"), notes)
    };
    let (all, of_key) = (cap("global_max_parallel_requests"), cap("max_parallel_requests"));
    if let Some(found) = all {
        let budget = [(Kind::Parallel, found)].into();
        facts.everybody.push(Common { name: "proxy".to_owned(), patterns: None, label: None, budget });
    }
    if let Some(found) = of_key {
        budget::put(&mut facts.of_keys, Kind::Parallel, found);
    }
    if let Some(key) = general.get("master_key") {
        facts.credentials.push(Credential::of_operator(&key.at));
    }
    facts.is_money_of_users_for_teams =
        general.get("apply_user_budget_to_team_keys").is_some_and(Node::is_true);
}

fn read_tags(settings: &Node, facts: &mut Facts, notes: &mut Notes) {
    for Entry { key: tag, node, .. } in
        settings.get("tag_budget_config").map(Node::entries).unwrap_or_default()
    {
        let path = format!("litellm_settings.tag_budget_config.{}", names::name(tag));
        let mut budget = budget::read(node, &path, notes);
        if budget.remove(&Kind::Money("lifetime".to_owned())).is_some() {
            notes.add(&node.at, &*path, "has no budget_duration, so LiteLLM does not use it");
        }
        facts.tags.insert(tag.clone(), budget.into());
    }
}

fn read_aliases(section: &Node, path: &str, key: &str, facts: &mut Facts, notes: &mut Notes) {
    for Entry { key: alias, node, .. } in section.get(key).map(Node::entries).unwrap_or_default() {
        let name = node.text().or_else(|| node.word("model")).unwrap_or_default();
        let group = facts.models.iter_mut().find(|group| group.name == name);
        match (group, models::pattern_for(alias)) {
            (Some(group), Some(pattern)) => group.aliases.push(pattern),
            _ => notes.add(
                &node.at,
                format!("{path}.{key}.{alias}"),
                "names no model of the file, so it is not imported",
            ),
        }
    }
}

fn read_router(router: &Node, facts: &mut Facts, notes: &mut Notes) {
    for Entry { key: provider, node, .. } in
        router.get("provider_budget_config").map(Node::entries).unwrap_or_default()
    {
        let path = format!("router_settings.provider_budget_config.{provider}");
        let mut budget = budget::read(node, &path, notes);
        budget.retain(|kind, found| !matches!(kind, Kind::Money(_)) || found.amount != Some(0));
        let patterns = patterns_of(provider, &facts.models, node, &path, notes);
        if patterns.is_empty() {
            notes.add(&node.at, path, "is left out: no model of the file is only at this provider");
        } else {
            let name = format!("provider-{provider}");
            facts.everybody.push(Common { name, patterns: Some(patterns), label: None, budget });
        }
    }
    let checks = router.get("optional_pre_call_checks").map(Node::items).unwrap_or_default();
    let is_enforced = checks.iter().any(|check| check.text() == Some("enforce_model_rate_limits"))
        || router.word("routing_strategy").is_some_and(|strategy| strategy.starts_with("usage-based"));
    let is_rate = |(kind, _): &(&Kind, &Found)| matches!(kind, Kind::Minute(_) | Kind::Day(_));
    let first = facts.models.iter().flat_map(|group| group.budget.iter().find(is_rate)).next();
    if let Some((_, found)) = first.filter(|_| !is_enforced) {
        let text =
            "rates of models: LiteLLM only chooses deployments by them, and this plan refuses what is beyond";
        notes.add(&found.at, "model_list", text);
    }
}

/// The patterns of all models that only this provider has.
fn patterns_of(provider: &str, models: &[Group], node: &Node, path: &str, notes: &mut Notes) -> Vec<String> {
    let mut patterns = Vec::new();
    for group in models.iter().filter(|group| group.providers.contains(provider)) {
        if group.providers.len() == 1 {
            patterns.push(group.pattern.clone());
            patterns.extend(group.aliases.iter().cloned());
        } else {
            let text =
                format!("does not apply to the model on line {}, which has several providers", group.at.line);
            notes.add(&node.at, path, text);
        }
    }
    patterns
}

/// Adds a note for each limit that was not read. Lists the settings that are not limits in `ignored`.
fn note_others(section: &str, node: &Node, ignored: &mut Vec<String>, notes: &mut Notes) {
    let is_limit = |key: &str| budget::is_about_budgets(key) || unread::is_about_access(key);
    for Entry { key, node: value, .. } in node.entries() {
        let path = format!("{section}.{key}");
        if READ.contains(&(section, key.as_str()))
            || value.is_null()
            || (key == "store_model_in_db" && !value.is_true())
        {
            continue;
        }
        match OTHERS.iter().find(|(known, _)| known == key) {
            Some((_, text)) => notes.add(&value.at, path, *text),
            None if UNREAD_SECTIONS.contains(&key.as_str()) => notes.add(&value.at, path, UNREAD),
            None if is_limit(key)
                || (key == "default_litellm_params"
                    && value.entries().iter().any(|entry| is_limit(&entry.key))) =>
            {
                notes.add(&value.at, path, "is not imported: a plan has no counterpart");
            }
            None => ignored.push(path),
        }
    }
}
