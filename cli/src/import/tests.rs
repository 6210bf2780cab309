#![allow(clippy::unwrap_used)]

use std::path::Path;

use holdfast_ledger::Plan;
use holdfast_ledger::plan::Override;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::failure::Outcome;

/// The prefix of every secret in the test files.
const SECRET: &str = "sk-9f8e7d";

const CONFIG: &str = r#"model_list:
  - model_name: chat-large
    litellm_params: &shared
      model: azure/large-west
      api_key: sk-9f8e7d-azure
      rpm: 600
      tpm: "100_000"
      input_cost_per_token: 0.0000025
      output_cost_per_token: 1.0e-05
  - model_name: chat-large
    litellm_params:
      <<: *shared
      model: azure/large-east
      rpm: 400
  - model_name: claude
    litellm_params:
      model: anthropic/claude-x
      max_budget: 50
      budget_duration: 1d
    model_info: { input_cost_per_token: 3e-6, output_cost_per_token: 0.000015 }
litellm_settings:
  drop_params: true
  max_budget: 1000.50
  budget_duration: 30d
  default_team_params: { max_budget: 20, budget_duration: 30d }
  tag_budget_config:
    nightly: { max_budget: 5, budget_duration: 1d }
general_settings:
  master_key: sk-9f8e7d-master
  database_url: postgresql://llm:sk-9f8e7d@db/llm
  max_parallel_requests: 5
router_settings:
  provider_budget_config:
    anthropic: { budget_limit: 100, time_period: 1d }
"#;

const TEAMS: &str = r#"[
  {"team_id": "t-research", "team_alias": "Research # 1", "max_budget": 0.30000000000000004, "budget_duration": "7d",
   "team_memberships": [{"user_id": "ada", "litellm_budget_table": {"max_budget": 2.5, "rpm_limit": 60}}]},
  {"team_id": "t-web", "max_budget": 400.0, "budget_duration": "30d",
   "model_max_budget": {"claude": {"budget_limit": 1, "time_period": "1d"}}}
]"#;

const KEYS: &str = r#"{"total_pages": 1, "keys": [
  {"token": "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef", "key_name": "sk-...7d",
   "key_alias": "it's ci", "team_id": "t-web", "user_id": "kim", "max_budget": 10, "expires": "2027-01-01T00:00:00Z"},
  {"token": "fedcba9876543210fedcba9876543210fedcba9876543210fedcba9876543210", "team_id": "t-web", "user_id": "kim"},
  {"key_alias": "old", "blocked": true}
]}"#;

fn load_text(config: &str, notes: &mut Notes) -> Outcome<Node> {
    load(Path::new("config.yaml"), &|_| Ok(config.to_owned()), notes)
}

fn import_all(config: &str, teams: &str, keys: &str) -> (ImportOutput, Notes) {
    let mut notes = Notes::default();
    let config = load_text(config, &mut notes).unwrap();
    let read = |text: &str, name: &str| vec![read_export(text, Path::new(name)).unwrap()];
    let exports =
        Exports { teams: read(teams, "teams.json"), keys: read(keys, "keys.json"), ..Exports::default() };
    let imported = import("config.yaml", &config, &exports, None, &mut notes);
    (imported, notes)
}

fn plan_of(imported: &ImportOutput) -> Plan {
    let document = &imported.document;
    Plan::parse(document).unwrap_or_else(|problems| panic!("{problems:#?}\n{document}"))
}

#[test]
fn a_configuration_becomes_a_plan_with_its_origins() {
    let (imported, notes) = import_all(CONFIG, "[]", "[]");
    let plan = plan_of(&imported);
    let ids: Vec<&str> = plan.limits.iter().map(|limit| limit.id.as_str()).collect();
    let expected = [
        "key-parallel",
        "model-money-day",
        "model-requests-minute",
        "model-tokens-minute",
        "provider-anthropic-money-day",
        "proxy-money-month",
        "tag-nightly-money-day",
        "tenant-money-month",
    ];
    assert_eq!(ids, expected, "{}", imported.document);
    for part in [
        "  proxy-money-month: # config.yaml:23\n    scope: global\n    unit: micros\n    \
         period: { limit: 1000.50 USD, every: month }\n",
        "  model-requests-minute: # config.yaml:6\n    scope: global+model\n    unit: requests\n    \
         match: { model: [chat-large] }\n    bucket: { amount: 1000, per: 1m }\n",
        "    match: { model: [claude] }\n    period: { limit: 100 USD, every: day }\n",
        "    concurrency: 5\n",
        "    match: { labels: { tag.nightly: yes } }\n    period: { limit: 5 USD, every: day }\n",
        "    chat-large: { input: 2.50 USD, output: 10 USD } # config.yaml:2\n",
        "    claude: { input: 3 USD, output: 15 USD } # config.yaml:15\n",
        "  unknown: refuse",
    ] {
        assert!(imported.document.contains(part), "{part}\nis not in\n{}", imported.document);
    }
    let notes = notes.text();
    assert!(notes.contains("config.yaml:6: model_list: rates of models"), "{notes}");
    assert_eq!(notes.lines().count(), 1, "{notes}");
    assert!(imported.ignored.contains(&"litellm_settings.drop_params".to_owned()), "{imported:?}");
    let commands: Vec<String> = imported.credentials.iter().map(command).collect();
    assert_eq!(commands, ["holdfast key create litellm-master --operator # config.yaml:29"]);
}

#[test]
fn teams_and_keys_become_records() {
    let (imported, notes) = import_all(CONFIG, TEAMS, KEYS);
    let plan = plan_of(&imported);
    let amount = |tenant: &str, user: Option<&str>, limit: &str| {
        let record = &plan.tenants[tenant];
        let limits = user.map_or(&record.overrides, |user| &record.users[user]);
        match limits.get(limit) {
            Some(Override::Amount { amount, .. }) => Some(*amount),
            Some(Override::Unlimited) => Some(u64::MAX),
            None => None,
        }
    };
    assert_eq!(amount("t-research", None, "tenant-money-week"), Some(300_000));
    // New teams get a budget per month, and this one has none.
    assert_eq!(amount("t-research", None, "tenant-money-month"), Some(u64::MAX));
    assert_eq!(amount("t-research", Some("ada"), "user-money-total"), Some(2_500_000));
    assert_eq!(amount("t-research", Some("ada"), "user-requests-minute"), Some(60));
    assert_eq!(amount("t-web", None, "tenant-money-month"), Some(400_000_000));
    assert_eq!(amount("t-web", None, "tenant-money-week"), None);
    let amounts: Vec<String> = imported.rows.iter().map(Row::command).collect();
    let expected = [
        "holdfast limit set key-money-total '10 USD' --tenant t-web --label 'key=it-s-ci-bfd1814077ac' # keys.json:3",
        "holdfast limit set tenant-model-money-day '1 USD' --tenant t-web --model claude # teams.json:5",
    ];
    assert_eq!(amounts, expected, "{amounts:#?}");
    let commands: Vec<String> = imported.credentials.iter().map(command).collect();
    let expected = [
        "holdfast key create litellm-master --operator # config.yaml:29",
        "holdfast key create it-s-ci-bfd1814077ac --tenant t-web --user kim --label 'it'\\''s ci' # keys.json:2; \
         ends at 2027-01-01T00:00:00Z: add --expires-in",
        "holdfast key create key-fedcba987654 --tenant t-web --user kim # keys.json:4",
    ];
    assert_eq!(commands, expected, "{commands:#?}");
    assert!(notes.text().contains("keys.json:5: key old: is blocked"), "{}", notes.text());
}

#[test]
fn names_are_those_of_the_callback() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../sdk/litellm-names.json");
    let cases: Vec<serde_json::Value> =
        serde_json::from_str(&std::fs::read_to_string(file).unwrap()).unwrap();
    assert!(cases.len() > 10);
    for case in cases {
        let text = case["text"].as_str().unwrap();
        assert_eq!(
            serde_json::json!({"text": text, "name": names::to_label_value(text), "plain": names::to_identifier(text)}),
            case
        );
    }
}

#[test]
fn what_is_wrong_is_named_by_line_and_never_shown() {
    let config = "litellm_settings:\n  max_budget: sk-9f8e7d\n  max_budget: 5,00\n  default_team_params:\n    \
                  max_budget: -1\n    rpm_limit: 1.5\n    tpm_limit: os.environ/TPM\nmodel_lst: []\n\
                  model_list:\n- model_name: a*b\n- litellm_params: { rpm: 5 }\n";
    for config in [config.to_owned(), config.replace('\n', "\r\n")] {
        let (imported, notes) = import_all(&config, "[]", "[]");
        assert!(plan_of(&imported).limits.is_empty(), "{}", imported.document);
        let notes = notes.text();
        for part in [
            "config.yaml:2: max_budget: appears twice; as in LiteLLM, the one on line 3 counts",
            "config.yaml:3: litellm_settings.max_budget: is not an amount",
            "config.yaml:5: litellm_settings.default_team_params.max_budget: is not an amount",
            "config.yaml:6: litellm_settings.default_team_params.rpm_limit: is not a whole number",
            "config.yaml:7: litellm_settings.default_team_params.tpm_limit: is in an environment variable",
            "config.yaml:8: model_lst: is not a section",
            "config.yaml:10: model_list[0].model_name: is left out",
            "config.yaml:11: model_list[1]: has no model_name",
        ] {
            assert!(notes.contains(part), "{part}\nis not in\n{notes}");
        }
        assert!(!notes.contains(SECRET), "{notes}");
    }
    for (config, said) in [
        ("", "config.yaml:1: document: is empty"),
        ("- a\n", "is not a mapping"),
        ("a: 1\n", "has no model_list"),
        ("model_list: []\n---\na: 1\n", "second YAML document"),
        ("model_list: [\n", "config.yaml:"),
        ("a: &a [*a]\nmodel_list: []\n", "config.yaml:1: document: "),
    ] {
        let refused = load_text(config, &mut Notes::default()).unwrap_err();
        assert!(refused.problem.contains(said), "{config}: {refused}");
    }
    // Each alias repeats the one before it ten times.
    let mut large = "a0: &a0 [1, 2]\n".to_owned();
    for at in 1..12 {
        let before = format!("*a{}, ", at - 1).repeat(10);
        large += &format!("a{at}: &a{at} [{before}]\n");
    }
    assert!(load_text(&large, &mut Notes::default()).unwrap_err().problem.contains("too large"));
}

#[test]
fn included_files_are_merged_as_in_lite_llm() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    write(
        "config.yaml",
        "include: [models.yaml]\nmodel_list: [{ model_name: a }]\nlitellm_settings: { max_budget: 1 }\n",
    );
    write(
        "models.yaml",
        "include: [config.yaml]\nmodel_list: [{ model_name: b }]\nlitellm_settings: { max_budget: 2 }\n",
    );
    let read = |path: &Path| Ok(std::fs::read_to_string(path).unwrap());
    let mut notes = Notes::default();
    let config = load(&folder.path().join("config.yaml"), &read, &mut notes).unwrap();
    let imported = import("config.yaml", &config, &Exports::default(), None, &mut notes);
    assert_eq!(imported.models, 2);
    assert!(imported.document.contains("proxy-money-total: # models.yaml:3\n"), "{}", imported.document);
    assert!(notes.text().contains("config.yaml:3: litellm_settings: is replaced by that of models.yaml:3"));
}

#[test]
fn a_price_list_has_the_other_prices() {
    let list = r#"{
      "large": {"litellm_provider": "maker", "input_cost_per_token": 1e-06, "output_cost_per_token": 2e-06},
      "azure/large": {"litellm_provider": "azure", "input_cost_per_token": 3e-06, "output_cost_per_token": 4e-06}
    }"#;
    let config = "model_list:\n\
        - { model_name: mine, litellm_params: { model: azure/my-deployment }, model_info: { base_model: azure/large } }\n\
        - { model_name: 'm/*', litellm_params: { model: maker/* } }\n\
        - { model_name: other, litellm_params: { model: maker/other } }\n\
        litellm_settings: { max_budget: 5 }\nrouter_settings: { model_group_alias: { ours: mine } }\n";
    let mut notes = Notes::default();
    let config = load_text(config, &mut notes).unwrap();
    let list = PriceList::read(list).unwrap();
    let imported = import("config.yaml", &config, &Exports::default(), Some(&list), &mut notes);
    let prices = plan_of(&imported).prices.unwrap();
    let input = |model: &str| prices.price(model).map(|price| price.input);
    let found = ["mine", "ours", "m/large", "other"].map(input);
    assert_eq!(found, [Some(3_000_000), Some(3_000_000), Some(1_000_000), None], "{}", imported.document);
    assert!(notes.text().contains("config.yaml:4: model other: has no price"), "{}", notes.text());
}

/// Keys that hold limits, and some that do not.
const KEYS_READ: [&str; 22] = [
    "max_budget",
    "budget_duration",
    "budget_limit",
    "time_period",
    "rpm",
    "tpm",
    "rpd",
    "rpm_limit",
    "tpm_limit",
    "max_parallel_requests",
    "model",
    "custom_llm_provider",
    "input_cost_per_token",
    "output_cost_per_token",
    "tiered_pricing",
    "budget_limits",
    "timezone",
    "default_team_params",
    "default_internal_user_params",
    "provider_budget_config",
    "model_group_alias",
    "api_key",
];

fn random_value(random: &mut ChaCha8Rng, depth: u32) -> String {
    const WORDS: [&str; 22] = [
        "0",
        "1",
        "100",
        "0.1",
        "1e3",
        "-5",
        "99999999999999999999",
        "1.0000000001",
        "true",
        "null",
        "~",
        "1d",
        "30d",
        "1mo",
        "0d",
        "9999d",
        "os.environ/X",
        "sk-9f8e7d",
        "\"sk-9f8e7d: #\"",
        "Europe/Berlin",
        "openai/x",
        "'*'",
    ];
    let kind = if depth == 0 { 0 } else { random.random_range(0..4) };
    let count = random.random_range(0..4);
    match kind {
        0 | 1 => WORDS[random.random_range(0..WORDS.len())].to_owned(),
        2 => {
            let items: Vec<String> = (0..count).map(|_| random_value(random, depth - 1)).collect();
            format!("[{}]", items.join(", "))
        }
        _ => random_map(random, depth - 1, &KEYS_READ),
    }
}

fn random_map(random: &mut ChaCha8Rng, depth: u32, keys: &[&str]) -> String {
    let count = random.random_range(0..6);
    let fields = (0..count).map(|_| {
        let key = keys[random.random_range(0..keys.len())];
        format!("{key}: {}", random_value(random, depth))
    });
    format!("{{ {} }}", fields.collect::<Vec<_>>().join(", "))
}

/// Any configuration gives a valid plan without its secrets, and the same one each time.
#[test]
#[ignore = "slow"]
fn random_configurations_become_valid_plans() {
    const NAMES: [&str; 8] = ["a", "b", "'c d'", "'p/*'", "'*'", "'null'", "'é: #'", "'x\\y'"];
    let mut random = ChaCha8Rng::seed_from_u64(20);
    for _ in 0..1_500 {
        let mut config = "model_list:\n".to_owned();
        for _ in 0..random.random_range(1..6) {
            let name = NAMES[random.random_range(0..NAMES.len())];
            let params = random_map(&mut random, 2, &KEYS_READ);
            config += &format!("  - {{ model_name: {name}, litellm_params: {params} }}\n");
        }
        for section in ["litellm_settings", "general_settings", "router_settings"] {
            config += &format!("{section}: {}\n", random_map(&mut random, 3, &KEYS_READ));
        }
        let entries: Vec<String> = (0..random.random_range(0..5))
            .map(|number| {
                let budget = random.random_range(0..1_000_000_u32);
                format!(
                    "{{\"team_id\": \"t{}\", \"user_id\": \"u{}\", \"max_budget\": {budget}e-3, \"rpm_limit\": {budget}}}",
                    number % 3,
                    number % 2
                )
            })
            .collect();
        let export = format!("[{}]", entries.join(",\n"));
        let (imported, notes) = import_all(&config, &export, &export);
        plan_of(&imported);
        let commands: String = imported.credentials.iter().map(command).collect();
        toml::from_str::<toml::Table>(&imported.upstreams.document).unwrap();
        for text in [&imported.document, &imported.upstreams.document, &notes.text(), &commands] {
            assert!(!text.contains(SECRET), "{text}\nfrom\n{config}");
        }
        let (again, notes_again) = import_all(&config, &export, &export);
        assert_eq!((again.document, notes_again), (imported.document, notes));
    }
}
