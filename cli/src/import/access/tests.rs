#![allow(clippy::unwrap_used)]

use std::path::Path;

use holdfast_gateway::{GatewayConfig, Upstream};
use holdfast_ledger::Plan;
use holdfast_ledger::labels::Labels;
use holdfast_ledger::plan::{Metered, TokenClasses};
use serde_json::{Value, json};

use crate::import::{Exports, ImportOutput, Notes, PriceList, import, load, read_export};

const CONFIG: &str = "\
model_list:
  - model_name: smart
    litellm_params: { model: openai/gpt-9, api_key: os.environ/OUR_KEY }
    model_info: { access_groups: [dear] }
  - model_name: smart
    litellm_params: { model: azure/west, api_base: 'https://west.internal', api_key: sk-secret }
    model_info: { base_model: gpt-9 }
  - model_name: gpt-9-mini
    litellm_params: { model: gpt-9-mini, api_key: os.environ/OUR_KEY }
  - model_name: 'anthropic/*'
    litellm_params: { model: 'anthropic/*' }
  - model_name: cloud
    litellm_params: { model: hosted_vllm/llama, api_base: 'https://kim:sk-secret@llm.internal' }
router_settings: { model_group_alias: { best: smart } }
litellm_settings: { model_alias_map: { tiny: gpt-9-mini } }
";

fn prices() -> Value {
    let chat = |provider: &str| json!({"litellm_provider": provider, "mode": "chat", "input_cost_per_token": 1e-6, "output_cost_per_token": 5e-6});
    let mut large = chat("openai");
    large["input_cost_per_token_priority"] = 2e-6.into();
    large["cache_creation_input_token_cost"] = 4e-6.into();
    large["search_context_cost_per_query"] = json!({"search_context_size_medium": 0.01});
    large["regional_processing_uplift_multiplier_eu"] = 1.1.into();
    let mut odd = chat("openai");
    odd["cost_per_thought"] = 1.into();
    let mut routed = chat("azure");
    routed["max_output_tokens"] = 100.into();
    let router = json!({"litellm_provider": "azure", "mode": "chat", "input_cost_per_token": 1.4e-7, "output_cost_per_token": 0});
    json!({"azure/model-router": router, "azure/gpt-8": routed, "gpt-9": large, "gpt-9-mini": chat("openai"), "claude-9": chat("anthropic"), "odd": odd})
}

/// `lists`: the exports by their names.
fn run(config: &str, lists: &Value) -> (ImportOutput, Plan, String) {
    let mut notes = Notes::default();
    let config = load(Path::new("config.yaml"), &|_| Ok(config.to_owned()), &mut notes).unwrap();
    let read = |name: &str| {
        lists
            .get(name)
            .map(|list| read_export(&list.to_string(), Path::new(name)).unwrap())
            .into_iter()
            .collect()
    };
    let exports = Exports {
        teams: read("teams"),
        keys: read("keys"),
        users: read("users"),
        organizations: read("organizations"),
        end_users: read("end_users"),
        access_groups: read("access_groups"),
        ..Exports::default()
    };
    let list = PriceList::read(&prices().to_string()).unwrap();
    let imported = import("config.yaml", &config, &exports, Some(&list), &mut notes);
    let plan = Plan::parse(&imported.document)
        .unwrap_or_else(|problems| panic!("{problems:#?}\n{}", imported.document));
    (imported, plan, notes.text())
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part}\nis not in\n{text}");
    }
}

#[test]
fn names_of_ones_own_become_aliases() {
    let (imported, ..) = run(CONFIG, &json!({}));
    let document = &imported.upstreams.document;
    let config: GatewayConfig = toml::from_str(document).unwrap();
    let short = |upstream: &Upstream| {
        let aliases: Vec<String> =
            upstream.aliases.iter().map(|(name, model)| format!("{name}={model}")).collect();
        format!(
            "{} {} [{}] {}",
            upstream.url,
            upstream.api_key_env,
            upstream.models.join(" "),
            aliases.join(" ")
        )
    };
    let expected = [
        "https://api.openai.com/v1 OUR_KEY [best gpt-9-mini smart tiny] best=gpt-9 smart=gpt-9 tiny=gpt-9-mini",
        "https://west.internal CHANGE THIS [best smart] best=west smart=west",
        "https://api.anthropic.com ANTHROPIC_API_KEY [anthropic/claude-9] anthropic/claude-9=claude-9",
        "CHANGE THIS  [cloud] cloud=llama",
    ];
    assert_eq!(config.upstreams.iter().map(short).collect::<Vec<_>>(), expected);
    assert_eq!((imported.upstreams.aliases, imported.upstreams.incomplete), (5, 2));
    assert!(!document.contains("secret"), "{document}");

    let config = "model_list:\n- { model_name: 'all/*', litellm_params: { model: groq/* } }\n\
                  - { model_name: a, litellm_params: { model: os.environ/MODEL } }\n\
                  - { model_name: off, litellm_params: { model: gpt-9 }, model_info: { blocked: true } }\n";
    let (imported, _, notes) = run(config, &json!({}));
    assert_has(
        &notes,
        &["config.yaml:2: model_list[0]: gets no alias", "config.yaml:3: model_list[1]: gets no alias"],
    );
    assert_eq!(imported.upstreams.document, "");
}

#[test]
fn lists_of_models_bind_the_same_callers() {
    let member = json!({"user_id": "kim", "litellm_budget_table": {"allowed_models": ["gpt-9-mini"]}});
    let (imported, plan, notes) = run(
        CONFIG,
        &json!({
            "teams": [
                {"team_id": "web", "models": ["dear", "gpt-9-mini"], "team_memberships": [member]},
                {"team_id": "open", "models": ["all-proxy-models"]},
                {"team_id": "shut", "blocked": true},
                {"team_id": "lab", "models": [], "organization_id": "uni"},
            ],
            "organizations": [{"organization_id": "uni", "models": ["anthropic/*"]}],
            "users": [{"user_id": "ada", "models": ["no-default-models"]}, {"user_id": "eve", "models": ["openai/*"]}],
            "keys": [
                {"key_alias": "ci", "team_id": "open", "models": ["cloud"], "access_group_ids": ["g1", "lost"]},
                {"key_alias": "all", "team_id": "web", "models": ["all-team-models"], "access_group_ids": ["g1"]},
                {"key_alias": "mid", "team_id": "open", "models": ["*-9-*"]},
            ],
            "access_groups": [{"access_group_id": "g1", "access_model_names": ["gpt-9-mini"]}],
        }),
    );
    let all = "smart best gpt-9-mini tiny anthropic/claude-9 cloud";
    for (tenant, user, key, expected) in [
        ("web", "ada", "all", "smart best gpt-9-mini tiny"),
        ("web", "kim", "all", "gpt-9-mini tiny"),
        ("open", "kim", "other", all),
        ("open", "kim", "ci", "gpt-9-mini tiny cloud"),
        ("open", "kim", "mid", "gpt-9-mini tiny"),
        ("shut", "kim", "other", ""),
        ("lab", "kim", "other", "anthropic/claude-9"),
        ("no-team", "ada", "other", ""),
        ("no-team", "eve", "other", "gpt-9-mini tiny"),
    ] {
        let (id, name, labels) =
            (tenant.parse().unwrap(), user.parse().unwrap(), Labels::new([("key", key)]).unwrap());
        let lists =
            || plan.allowed_models.values().filter(|list| list.applies_to(&id, None, Some(&name), &labels));
        let allowed: Vec<&str> =
            all.split(' ').filter(|model| lists().all(|list| list.allows(model))).collect();
        assert_eq!(allowed.join(" "), expected, "{tenant} {user} {key}\n{}", imported.document);
    }
    assert_has(
        &notes,
        &[
            "key ci: has an access group that is not in these files",
            "key mid.models: has a pattern with * before its end",
        ],
    );
}

#[test]
fn many_callers_share_few_lists() {
    let key = |number| json!({"key_alias": format!("k{number}"), "team_id": "web", "models": ["smart"]});
    let (_, plan, _) = run(CONFIG, &json!({"keys": (0..5_000).map(key).collect::<Vec<_>>()}));
    assert_eq!(plan.allowed_models.len(), 5_000_usize.div_ceil(64));
}

#[test]
fn a_deployment_has_its_own_prices_and_the_rest_from_the_list() {
    let config = "model_list:
- { model_name: own, litellm_params: { model: gpt-9, input_cost_per_token: 3e-6 } }
- { model_name: part, litellm_params: { model: gpt-9 }, model_info: { cache_read_input_token_cost: 5e-7 } }
- { model_name: eu, litellm_params: { model: gpt-9, api_base: 'https://eu.api.openai.com/v1' } }
- { model_name: draw, litellm_params: { model: a, output_cost_per_image: 0.04 } }
- { model_name: hear, litellm_params: { model: b, input_cost_per_second: 0.0001 }, model_info: { mode: audio_transcription } }
- { model_name: rent, litellm_params: { model: c, input_cost_per_second: 0.0004 } }
- { model_name: two, litellm_params: { model: d, input_cost_per_token: 2e-6, output_cost_per_token: 1e-6 } }
- { model_name: two, litellm_params: { model: e, input_cost_per_token: 1e-6, output_cost_per_token: 9e-6 } }
- { model_name: odd, litellm_params: { model: odd } }
litellm_settings: { block_requests_for_models_without_pricing: true }
";
    let (_, plan, notes) = run(config, &json!({}));
    let book = plan.prices.unwrap();
    let tokens = |input, output, cached, cache_write| {
        Metered::of(TokenClasses { input, output, cached, cache_write, ..TokenClasses::default() })
    };
    for (model, used, micros) in [
        ("own", tokens(1_000, 1_000, 0, 1_000).with("web_search_requests", 1), 17_000),
        ("part", tokens(1_000, 0, 1_000, 0).with_option("service_tier", "priority"), 3_000),
        ("eu", tokens(1_000, 0, 0, 0), 1_100),
        ("draw", Metered::default().with("images", 2), 80_000),
        ("hear", Metered::default().with("seconds", 60), 6_000),
        ("two", tokens(1_000, 1_000, 0, 0), 11_000),
    ] {
        assert_eq!(book.price(model).unwrap().bill(&used).cost(), micros, "{model}");
    }
    assert!(book.price("rent").is_none());
    assert_has(
        &notes,
        &[
            "config.yaml:3: model part: has the same model and upstream as \"own\"",
            "config.yaml:7: model_list[5]: input_cost_per_second is not imported",
            "config.yaml:10: model_list[8]: cost_per_thought is not imported",
        ],
    );
}

#[test]
fn deployments_with_different_prices_keep_the_price_of_long_prompts() {
    let tiered = "input_cost_per_token: 3e-6, output_cost_per_token: 1.5e-5, input_cost_per_token_above_200k_tokens: 6e-6";
    let flat = "input_cost_per_token: 3.3e-6, output_cost_per_token: 1.65e-5";
    for [first, second] in [[tiered, flat], [flat, tiered]] {
        let config = format!(
            "model_list:
- {{ model_name: long, litellm_params: {{ model: a, {first} }} }}
- {{ model_name: long, litellm_params: {{ model: b, {second} }} }}
"
        );
        let (_, plan, _) = run(&config, &json!({}));
        let book = plan.prices.unwrap();
        let cost =
            |input| book.price("long").unwrap().cost(TokenClasses { input, ..TokenClasses::default() }, None);
        assert_eq!([100_000, 1_000_000].map(cost), [330_000, 6_000_000]);
    }
}

#[test]
fn what_restricts_and_is_not_imported_has_a_line() {
    let config = "model_list:
- { model_name: a, rpm: 7, litellm_params: { model: gpt-9 }, model_info: { team_id: web, access_windows: [1] } }
- { model_name: gpt-9, litellm_params: { model: gpt-9, aws_access_key_id: x, allowed_openai_params: [x] } }
guardrails: [{ guardrail_name: x }]
general_settings: { allowed_ips: [10.0.0.1], store_model_in_db: true, pass_through_endpoints: [{ cost_per_request: 1 }] }
litellm_settings:
  cost_margin_config: { global: 0.1 }
  blocked_user_list: [kim]
  default_internal_user_params: { models: [a] }
  default_team_settings: [{ team_id: web, max_budget: 3 }]
router_settings: { allowed_fails: 3 }
";
    let (imported, _, notes) = run(
        config,
        &json!({
            "teams": [{"team_id": "web", "max_budget": 5, "spend": 4.5, "litellm_model_table": {"model_aliases": {"x": "a"}}}],
            "keys": [
                {"key_alias": "a", "aliases": {"x": "a"}, "allowed_routes": ["/key/info"], "project_id": "p", "models": ["gpt-9"],
                 "budget_limits": "lost", "metadata": {"enforced_params": ["user"], "later_limit": 1}},
                {"key_alias": "b", "aliases": {}, "allowed_routes": [], "permissions": {}, "spend": 3, "soft_budget_cooldown": false},
            ],
            "end_users": [{"user_id": "c", "models": ["a"], "allowed_model_region": "eu"}],
        }),
    );
    let expected = [
        "model_list[0].model_info.team_id: is not imported",
        "model_list[0].model_info.access_windows: is not imported",
        "model_list: rates of models",
        "litellm_params.allowed_openai_params: is not imported",
        "tenant-money-total: LiteLLM has spent more than this budget",
        "guardrails: is not imported",
        "general_settings.allowed_ips: is not imported",
        "general_settings.store_model_in_db: the models in LiteLLM's database",
        "general_settings.pass_through_endpoints: is not imported",
        "cost_margin_config: is not imported, so budgets last longer",
        "blocked_user_list: is not imported",
        "router_settings.allowed_fails: is not imported",
        "default_internal_user_params.models: is not imported",
        "teams.litellm_model_table: are not imported",
        "keys.aliases: are not imported",
        "keys.allowed_routes: is not imported: a plan has no counterpart (entries: 1)",
        "keys.project_id: projects",
        "keys.enforced_params: is not imported",
        "keys.later_limit: is not imported",
        "key a.budget_limits: is not a list",
        "model a: is allowed by this list too",
        "customers.models: is not imported",
        "customers.allowed_model_region: is not imported",
    ];
    assert_has(&notes, &expected);
    assert_eq!(notes.lines().count(), expected.len(), "{notes}");
    let spent: Vec<_> =
        imported.spent.iter().map(|(row, spent)| (row.limit.as_str(), spent.micros)).collect();
    assert_eq!(spent, [("tenant-money-total", 3_000_000)]);
    assert_has(&imported.document, &["bucket: { amount: 7, per: 1m }", "tenant-money-total: 3 USD"]);
}

#[test]
fn weights_and_fallbacks_are_kept_and_what_is_dropped_is_named() {
    let at = |name: &str, host: &str, more: &str| {
        format!(
            "- {{ model_name: {name}, litellm_params: {{ model: hosted_vllm/{name}, api_base: 'http://{host}.internal', {more} }} }}\n"
        )
    };
    let list = [
        at("main", "c", "order: 2"),
        at("main", "a", "order: 1, weight: 1"),
        at("main", "b", "order: 1, weight: 3"),
        at("spare", "a", ""),
        at("even", "d", ""),
        at("even", "e", ""),
        at("rated", "d", "rpm: 600"),
        at("rated", "e", "rpm: 60"),
    ];
    let settings = "router_settings:\n  fallbacks: [{ main: [spare, gone] }]\n  context_window_fallbacks: [{ main: [even] }]\n  \
                    routing_strategy: least-busy\n  model_group_alias: { best: main }\nlitellm_settings: { default_fallbacks: [even] }\n";
    let (imported, _, notes) = run(&format!("model_list:\n{}{settings}", list.concat()), &json!({}));
    let config: GatewayConfig = toml::from_str(&imported.upstreams.document).unwrap();
    let shares = |model: &str| {
        let serving =
            config.upstreams.iter().filter(|upstream| upstream.models.iter().any(|name| name == model));
        Vec::from_iter(serving.map(|upstream| format!("{}{}", &upstream.url[7..8], upstream.weight)))
            .join(" ")
    };
    assert_eq!(["main", "even", "rated"].map(shares), ["a1 b3 c0", "d1 e1", "d600 e60"]);
    assert_eq!(
        json!(config.fallbacks),
        json!({"best": ["spare"], "main": ["spare"], "rated": ["even"], "spare": ["even"]})
    );
    assert_eq!(config.validate(), []);
    assert_has(
        &notes,
        &["names \"gone\"", "context_window_fallbacks: is not imported", "routing_strategy: is not imported"],
    );
    assert!(!notes.contains(".weight") && !notes.contains(".order"), "{notes}");
}

#[test]
fn deployments_of_one_model_pay_the_price_of_their_upstream() {
    let at = |name: &str, host: &str, micros: u64| {
        format!(
            "- {{ model_name: {name}, litellm_params: {{ model: hosted_vllm/llama, api_base: 'http://{host}', \
             input_cost_per_token: {micros}e-6 }} }}\n"
        )
    };
    let config = format!("model_list:\n{}{}{}", at("chat", "a", 1), at("chat", "b", 3), at("own", "c", 0));
    let book = run(&config, &json!({})).1.prices.unwrap();
    let used = Metered::of(TokenClasses { input: 1, ..TokenClasses::default() });
    let cost = |upstream| book.models["chat"].bill(&used.clone().with_option("upstream", upstream)).cost();
    assert_eq!(["hosted-vllm", "hosted-vllm-2", "hosted-vllm-3", "renamed"].map(cost), [1, 3, 0, 3]);
    assert_eq!(book.models["own"].bill(&used).cost(), 0);
}

#[test]
fn a_price_that_is_not_certain_is_marked() {
    let config = "model_list:
- { model_name: auto, litellm_params: { model: openrouter/gpt-9 } }
- { model_name: half, litellm_params: { model: gpt-9 } }
- { model_name: half, litellm_params: { model: azure/west } }
- { model_name: hidden-router, litellm_params: { model: azure/choice }, model_info: { base_model: azure/model-router } }
- { model_name: smart, litellm_params: { model: azure/model-router } }
";
    let (imported, plan, notes) = run(config, &json!({}));
    let book = plan.prices.unwrap();
    for name in ["auto", "half", "hidden-router"] {
        assert_eq!(book.price(name), None);
        assert_has(&imported.document, &[&format!("# CHANGE THIS: {name}: ")]);
    }
    assert!(
        notes.contains("config.yaml:4: model half: has no price") && !notes.contains("--prices"),
        "{notes}"
    );
    assert_has(&notes, &["model smart: is a router"]);
    assert!(imported.upstreams.document.contains("use_reported_cost = true"));
}

#[test]
fn a_router_brings_the_prices_of_models_that_no_other_deployment_has() {
    let router = "model_list:\n- { model_name: smart, litellm_params: { model: azure/model-router } }\n";
    let own =
        "- { model_name: own, litellm_params: { model: hosted_vllm/org/GPT-8, input_cost_per_token: 0 } }\n";
    for (more, wanted) in [("", Some(1_000_000)), (own, None)] {
        let book = run(&format!("{router}{more}"), &json!({})).1.prices.unwrap();
        assert_eq!(
            (book.models["smart"].input, book.price("gpt-8").map(|price| price.input)),
            (140_000, wanted)
        );
    }
}
