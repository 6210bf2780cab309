//! No prompt and no key's variable may reach a host to which LiteLLM did not send it.
#![allow(clippy::unwrap_used)]

use std::path::Path;

use holdfast_gateway::GatewayConfig;
use holdfast_ledger::plan::pattern_matches;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use crate::import::{Exports, MARK, Notes, import, load};

fn import_upstreams(config: &str) -> GatewayConfig {
    let mut notes = Notes::default();
    let config = load(Path::new("config.yaml"), &|_| Ok(config.to_owned()), &mut notes).unwrap();
    toml::from_str(&import("config.yaml", &config, &Exports::default(), None, &mut notes).upstreams.document)
        .unwrap()
}

#[test]
fn what_the_import_cannot_see_is_marked_and_stops_the_gateway() {
    const OWN: &str = "http://lab.internal/v1";
    for (params, url, key) in [
        ("model: gpt-9", "https://api.openai.com/v1", "OPENAI_API_KEY"),
        ("model: openai/lab, api_base: 'http://lab.internal/v1', api_key: none", OWN, ""),
        ("model: openai/lab, base_url: 'http://lab.internal/v1', api_key: sk-lab", OWN, MARK),
        ("model: openai/lab, api_base: 'http://lab.internal/v1'", OWN, MARK),
        ("model: openai/gpt-9, litellm_credential_name: lost", MARK, MARK),
        ("model: openai/lab, api_key: os.environ/LAB", MARK, "LAB"),
    ] {
        let config =
            import_upstreams(&format!("model_list: [{{ model_name: a, litellm_params: {{ {params} }} }}]"));
        assert_eq!([&config.upstreams[0].url, &config.upstreams[0].api_key_env], [url, key], "{params}");
        let problems = format!("{:?}", config.validate());
        assert_eq!(problems.contains(MARK), url == MARK || key == MARK, "{params}: {problems}");
    }
}

/// Some settings of an address and a key.
fn draw_settings(random: &mut ChaCha8Rng, share: f64) -> Value {
    let urls = [
        "http://a.internal",
        "http://b.internal",
        "https://api.openai.com/v1",
        "https://api.openai.com.a.internal",
        "os.environ/URL",
    ];
    let keys = ["os.environ/ONE", "os.environ/OPENAI_API_KEY", "sk-literal", "none"];
    let mut settings = json!({});
    for (name, values) in [("api_base", &urls[..]), ("api_key", &keys)] {
        if random.random_bool(share) {
            settings[name] = json!(values.choose(random));
        }
    }
    settings
}

fn draw_config(random: &mut ChaCha8Rng) -> Value {
    let models = [
        ("chat", "openai/gpt-9"),
        ("chat", "anthropic/claude-9"),
        ("lab", "openai/lab"),
        ("lab", "os.environ/MODEL"),
        ("gpt-lab", "hosted_vllm/gpt-lab"),
        ("gpt-*", "openai/gpt-*"),
        ("*", "groq/*"),
    ];
    let mut deployments = Vec::new();
    for (name, model) in models {
        let mut params = draw_settings(random, 0.5);
        params["model"] = model.into();
        if random.random_bool(0.2) {
            params["litellm_credential_name"] = json!(["shared", "lost"].choose(random));
        }
        deployments
            .extend(random.random_bool(0.5).then(|| json!({"model_name": name, "litellm_params": params})));
    }
    let variable =
        *["OPENAI_API_BASE", "ANTHROPIC_BASE_URL", "GROQ_API_BASE", "OTHER", "OTHER"].choose(random).unwrap();
    json!({
        "model_list": deployments,
        "credential_list": [{"credential_name": "shared", "credential_values": draw_settings(random, 0.7)}],
        "router_settings": {"default_litellm_params": draw_settings(random, 0.1)},
        "litellm_settings": draw_settings(random, 0.1),
        "environment_variables": {variable: "http://proxy.internal"},
    })
}

/// The address and the key with which LiteLLM calls a deployment, in the order of its source.
fn find_original(config: &Value, params: &Value) -> (String, String) {
    let credential = match params["litellm_credential_name"].as_str() {
        Some("shared") => &config["credential_list"][0]["credential_values"],
        Some(_) => return ("in the database".to_owned(), String::new()),
        None => &Value::Null,
    };
    let layers = [
        credential,
        &config["router_settings"]["default_litellm_params"],
        params,
        &config["litellm_settings"],
    ];
    let setting = |key: &str| layers.iter().find_map(|layer| layer[key].as_str());
    let provider = params["model"].as_str().unwrap().split_once('/').unwrap().0.to_uppercase();
    let variables = config["environment_variables"].as_object().unwrap();
    let of_variable =
        variables.iter().find(|(name, _)| name.starts_with(&provider)).and_then(|(_, url)| url.as_str());
    let usual = match params["model"].as_str().unwrap() {
        "openai/gpt-9" | "openai/gpt-*" => "https://api.openai.com/v1",
        "anthropic/claude-9" => "https://api.anthropic.com",
        "groq/*" => "https://api.groq.com/openai/v1",
        _ => "in the environment",
    };
    let key = setting("api_key").map_or(format!("os.environ/{provider}_API_KEY"), str::to_owned);
    (setting("api_base").or(of_variable).unwrap_or(usual).to_owned(), key)
}

#[test]
fn random_configurations_send_nothing_to_another_host() {
    let mut checked = 0;
    for seed in 0..400 {
        let config = draw_config(&mut ChaCha8Rng::seed_from_u64(seed));
        let deployments = config["model_list"].as_array().unwrap();
        let upstreams = import_upstreams(&config.to_string()).upstreams;
        for name in ["chat", "lab", "gpt-lab", "gpt-9", "other"] {
            // A name goes before a wildcard, and a longer wildcard before a shorter one.
            let fitness =
                |pattern: &str| pattern_matches(pattern, name).then_some((pattern == name, pattern.len()));
            let of_deployment = |deployment: &&Value| fitness(deployment["model_name"].as_str().unwrap());
            let best = deployments.iter().map(|deployment| of_deployment(&deployment)).max().flatten();
            let originals =
                deployments.iter().filter(|deployment| best.is_some() && of_deployment(deployment) == best);
            let originals = Vec::from_iter(
                originals.map(|deployment| find_original(&config, &deployment["litellm_params"])),
            );

            let of_upstream = |models: &[String]| models.iter().filter_map(|pattern| fitness(pattern)).max();
            let best = upstreams.iter().map(|upstream| of_upstream(&upstream.models)).max().flatten();
            for upstream in upstreams.iter().filter(|upstream| upstream.url != MARK) {
                let Some(own) = of_upstream(&upstream.models) else { continue };
                if Some(own) < best && (upstream.other_models == Some(true) || own == (false, 1)) {
                    continue;
                }
                let has_no_key = ["", MARK].contains(&upstream.api_key_env.as_str());
                let is_same = |(url, key): &(String, String)| {
                    *url == upstream.url
                        && (has_no_key || *key == format!("os.environ/{}", upstream.api_key_env))
                };
                assert!(
                    originals.iter().any(is_same),
                    "seed {seed}: {name} goes to {}\n{config}",
                    upstream.name
                );
                checked += 1;
            }
        }
    }
    assert!(checked > 500, "{checked}");
}
