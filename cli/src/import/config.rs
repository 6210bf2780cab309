//! Reads the limits and defaults in LiteLLM's `config.yaml`, and adds a note for each limit that cannot be imported.
//!
//! The results go into an `Inventory`, from which the plan is built.

use holdfast_ledger::ids::TenantId;
use holdfast_yaml::{Entry, Node, Value};

use super::access::lists::{Holders, ListSource};
use super::allowance::Allowance;
use super::budget::{self, Budget, LimitKind, Quota};
use super::inventory::{Credential, Inventory, SharedBudget};
use super::models::{self, ModelGroup};
use super::names;
use super::notes::Notes;
use super::price_list::PriceList;
use super::setting::Setting;
use super::unsupported;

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

/// The other sections that restrict callers or cost money.
const UNSUPPORTED_SECTIONS: [&str; 7] = [
    "agent_list",
    "agents",
    "guardrails",
    "mcp_servers",
    "pass_through_endpoints",
    "policies",
    "search_tools",
];

/// Keys that are read here, each with its section.
const IMPORTED_KEYS: [(&str, &str); 25] = [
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
const UNSUPPORTED_KEYS: [(&str, &str); 16] = [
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

const UNSUPPORTED_NOTE: &str = "is not imported, with the costs and restrictions that it has";

/// Whether a document is a configuration of LiteLLM's proxy.
pub fn is_config(config: &Node) -> bool {
    config.entries().iter().any(|Entry { key, .. }| key == "model_list" || SECTIONS.contains(&key.as_str()))
}

/// Reads everything that limits something.
pub fn read(config: &Node, list: Option<&PriceList>, notes: &mut Notes) -> Inventory {
    let empty = Node::new(config.at.clone(), Value::Map(Vec::new()));
    let [settings, general, router] = SECTIONS.map(|name| config.get(name).unwrap_or(&empty));
    let mut inventory = Inventory { models: models::read(config, list, notes), ..Inventory::default() };
    read_aliases(settings, "litellm_settings", "model_alias_map", &mut inventory, notes);
    read_aliases(router, "router_settings", "model_group_alias", &mut inventory, notes);
    read_settings(settings, &mut inventory, notes);
    read_general(general, &mut inventory, notes);
    read_tags(settings, &mut inventory, notes);
    read_router(router, &mut inventory, notes);
    let variables = config.get("environment_variables");
    if let Some(key) = variables.and_then(|variables| variables.get("LITELLM_MASTER_KEY"))
        && inventory.credentials.is_empty()
    {
        inventory.credentials.push(Credential::for_operator(&key.at));
    }
    for Entry { key, node: value, .. } in config.entries() {
        if !SECTIONS.contains(&key.as_str()) && !OTHER_SECTIONS.contains(&key.as_str()) {
            notes.add(&value.at, key.as_str(), "is not a section of LiteLLM's configuration; it is left out");
        } else if UNSUPPORTED_SECTIONS.contains(&key.as_str()) && !value.is_null() {
            notes.add(&value.at, key.as_str(), UNSUPPORTED_NOTE);
        }
    }
    for (section, node) in SECTIONS.iter().zip([settings, general, router]) {
        note_unsupported(section, node, &mut inventory.ignored, notes);
    }
    inventory
}

fn read_settings(settings: &Node, inventory: &mut Inventory, notes: &mut Notes) {
    read_reset_time(settings, inventory, notes);
    read_proxy_budget(settings, inventory, notes);
    read_default_budgets(settings, inventory, notes);
    read_end_user_budget(settings, inventory, notes);
    read_team_settings(settings, inventory, notes);
}

fn read_reset_time(settings: &Node, inventory: &mut Inventory, notes: &mut Notes) {
    if let Some(zone) = settings.get("timezone") {
        let name = zone.text().unwrap_or_default();
        if jiff::tz::TimeZone::get(name).is_ok() {
            inventory.zone = Some(name.to_owned()).filter(|name| name != "UTC");
        } else {
            notes.add(&zone.at, setting_path("timezone"), "is not a time zone; budgets reset in UTC");
        }
    }
    let is_midnight = |text: &str| text.chars().all(|c| matches!(c, '0' | ':'));
    if let Some(time) = settings.get("budget_reset_time").filter(|time| !time.text().is_some_and(is_midnight))
    {
        notes.add(
            &time.at,
            setting_path("budget_reset_time"),
            "is not imported: the periods of a plan begin at midnight",
        );
    }
}

fn read_proxy_budget(settings: &Node, inventory: &mut Inventory, notes: &mut Notes) {
    let proxy_budget = extract_budget(settings, ["max_budget", "budget_duration"]);
    let mut proxy_budget = budget::read(&proxy_budget, "litellm_settings", notes);
    // Here LiteLLM treats 0 as "no budget".
    proxy_budget.retain(|_, quota| quota.amount != Some(0));
    inventory.shared_budgets.push(SharedBudget {
        name: "proxy".to_owned(),
        patterns: None,
        label: None,
        budget: proxy_budget,
    });
}

fn read_default_budgets(settings: &Node, inventory: &mut Inventory, notes: &mut Notes) {
    let defaults = |key: &str, notes: &mut Notes| {
        let Some(node) = settings.get(key) else { return Budget::new() };
        unsupported::note_settings(node, &setting_path(key), |_| false, notes);
        budget::read(node, &setting_path(key), notes)
    };
    inventory.team_defaults = defaults("default_team_params", notes);
    inventory.key_defaults = defaults("default_key_generate_params", notes);
    inventory.user_defaults = defaults("default_internal_user_params", notes);
    if !inventory.user_defaults.keys().any(|kind| matches!(kind, LimitKind::Money(_))) {
        let legacy_budget =
            extract_budget(settings, ["max_internal_user_budget", "internal_user_budget_duration"]);
        inventory.user_defaults.extend(budget::read(
            &legacy_budget,
            "litellm_settings.(internal users)",
            notes,
        ));
    }
}

fn read_end_user_budget(settings: &Node, inventory: &mut Inventory, notes: &mut Notes) {
    inventory.end_user_budget_id = settings.get("max_end_user_budget_id").cloned();
    if let Some(value) = settings.get("max_end_user_budget") {
        let kind = LimitKind::Money("lifetime".to_owned());
        let quota = budget::read_amount(value, &kind, &setting_path("max_end_user_budget"), notes);
        // The second key is empty, because this budget has no setting for a duration.
        inventory.end_user_budget = Some(extract_budget(settings, ["max_end_user_budget", ""]));
        inventory.end_user_defaults.extend(quota.map(|quota| (kind, quota)));
    }
}

fn read_team_settings(settings: &Node, inventory: &mut Inventory, notes: &mut Notes) {
    for team in settings.get("default_team_settings").map(Node::items).unwrap_or_default() {
        if let Some(id) = team.get_text("team_id").filter(|id| id.parse::<TenantId>().is_ok()) {
            let path = setting_path(&format!("default_team_settings.{id}"));
            unsupported::note_settings(team, &path, |key| key == "models", notes);
            inventory.allowed_models.add(
                (Holders::Tenants, id),
                &ListSource { entry: team, key: "models", path: &path },
                &inventory.models,
                notes,
            );
            let own = Allowance::from(budget::read(team, &path, notes));
            inventory.tenant(id, &team.at).own = own;
        }
    }
}

/// The name that notes use for a key of `litellm_settings`.
fn setting_path(key: &str) -> String {
    format!("litellm_settings.{key}")
}

/// Copies the values of `keys` into a new mapping, as `max_budget` and `budget_duration`.
fn extract_budget(settings: &Node, keys: [&str; 2]) -> Node {
    let fields = ["max_budget", "budget_duration"].into_iter().zip(keys);
    let fields =
        fields.filter_map(|(name, key)| Some(Entry::new(name.to_owned(), settings.get(key)?.clone())));
    Node::new(settings.at.clone(), Value::Map(fields.collect()))
}

fn read_general(general: &Node, inventory: &mut Inventory, notes: &mut Notes) {
    let mut cap = |key: &str| {
        let value = general.get(key)?;
        budget::read_amount(value, &LimitKind::Parallel, &format!("general_settings.{key}"), notes)
    };
    let global_cap = cap("global_max_parallel_requests");
    let key_cap = cap("max_parallel_requests");
    if let Some(quota) = global_cap {
        let budget = [(LimitKind::Parallel, quota)].into();
        inventory.shared_budgets.push(SharedBudget {
            name: "proxy".to_owned(),
            patterns: None,
            label: None,
            budget,
        });
    }
    if let Some(quota) = key_cap {
        budget::insert_stricter(&mut inventory.key_defaults, LimitKind::Parallel, quota);
    }
    if let Some(key) = general.get("master_key") {
        inventory.credentials.push(Credential::for_operator(&key.at));
    }
    inventory.user_budgets_apply_in_teams =
        general.get("apply_user_budget_to_team_keys").is_some_and(Node::is_true);
}

fn read_tags(settings: &Node, inventory: &mut Inventory, notes: &mut Notes) {
    for Entry { key: tag, node, .. } in
        settings.get("tag_budget_config").map(Node::entries).unwrap_or_default()
    {
        let path = format!("litellm_settings.tag_budget_config.{}", names::to_label_value(tag));
        let mut budget = budget::read(node, &path, notes);
        if budget.remove(&LimitKind::Money("lifetime".to_owned())).is_some() {
            notes.add(&node.at, &*path, "has no budget_duration, so LiteLLM does not use it");
        }
        inventory.tags.insert(tag.clone(), budget.into());
    }
}

fn read_aliases(section: &Node, path: &str, key: &str, inventory: &mut Inventory, notes: &mut Notes) {
    for Entry { key: alias, node, .. } in section.get(key).map(Node::entries).unwrap_or_default() {
        let name = node.text().or_else(|| node.get_text("model")).unwrap_or_default();
        let group = inventory.models.iter_mut().find(|group| group.name == name);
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

fn read_router(router: &Node, inventory: &mut Inventory, notes: &mut Notes) {
    for Entry { key: provider, node, .. } in
        router.get("provider_budget_config").map(Node::entries).unwrap_or_default()
    {
        let path = format!("router_settings.provider_budget_config.{provider}");
        let mut budget = budget::read(node, &path, notes);
        budget.retain(|kind, quota| !matches!(kind, LimitKind::Money(_)) || quota.amount != Some(0));
        let patterns = provider_patterns(provider, &inventory.models, node, &path, notes);
        if patterns.is_empty() {
            notes.add(&node.at, path, "is left out: no model of the file is only at this provider");
        } else {
            let name = format!("provider-{provider}");
            inventory.shared_budgets.push(SharedBudget {
                name,
                patterns: Some(patterns),
                label: None,
                budget,
            });
        }
    }
    // LiteLLM refuses requests beyond a model's rate only with one of these settings. The plan always refuses them, so
    // warn if neither is set.
    let checks = router.get("optional_pre_call_checks").map(Node::items).unwrap_or_default();
    let is_enforced = checks.iter().any(|check| check.text() == Some("enforce_model_rate_limits"))
        || router.get_text("routing_strategy").is_some_and(|strategy| strategy.starts_with("usage-based"));
    let is_rate = |(kind, _): &(&LimitKind, &Quota)| matches!(kind, LimitKind::Minute(_) | LimitKind::Day(_));
    let first_rate = inventory.models.iter().flat_map(|group| group.budget.iter().find(is_rate)).next();
    if let Some((_, quota)) = first_rate
        && !is_enforced
    {
        let text =
            "rates of models: LiteLLM only chooses deployments by them, and this plan refuses what is beyond";
        notes.add(&quota.at, "model_list", text);
    }
}

/// The patterns of all models that only this provider has.
fn provider_patterns(
    provider: &str,
    models: &[ModelGroup],
    node: &Node,
    path: &str,
    notes: &mut Notes,
) -> Vec<String> {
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
fn note_unsupported(section: &str, node: &Node, ignored: &mut Vec<String>, notes: &mut Notes) {
    let is_limit = |key: &str| budget::is_about_budgets(key) || unsupported::is_about_access(key);
    for Entry { key, node: value, .. } in node.entries() {
        let path = format!("{section}.{key}");
        if IMPORTED_KEYS.contains(&(section, key.as_str()))
            || value.is_null()
            || (key == "store_model_in_db" && !value.is_true())
        {
            continue;
        }
        match UNSUPPORTED_KEYS.iter().find(|(known, _)| known == key) {
            Some((_, text)) => notes.add(&value.at, path, *text),
            None if UNSUPPORTED_SECTIONS.contains(&key.as_str()) => {
                notes.add(&value.at, path, UNSUPPORTED_NOTE)
            }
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
