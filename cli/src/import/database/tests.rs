#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::path::Path;

use holdfast_ledger::Plan;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use crate::import::{Exports, ImportOutput, Notes, command, import, load, read_export};

const NO_MODELS: &str = "model_list: []\n";

/// An import whose plan is valid, and has the limit of each row.
struct Outcome {
    imported: ImportOutput,
    notes: String,
}

impl Outcome {
    /// `lists`: the exports by their names.
    fn import(config: &str, lists: &Value) -> Outcome {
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
            tags: read("tags"),
            budgets: read("budgets"),
            access_groups: read("access_groups"),
            end_user_teams: serde_json::from_value(lists["end_user_teams"].clone()).unwrap_or_default(),
        };
        let imported = import("config.yaml", &config, &exports, None, &mut notes);
        let document = &imported.document;
        let plan = Plan::parse(document).unwrap_or_else(|problems| panic!("{problems:#?}\n{document}"));
        let mut subjects = BTreeSet::new();
        for row in &imported.rows {
            let set = row.to_set_amount(&"test".parse().unwrap()).unwrap();
            let limit = plan.limit(&set.subject.limit).unwrap_or_else(|| panic!("{row:?}\n{document}"));
            limit.check_amount(set.amount.unwrap()).unwrap();
            // Of two rows for one subject, the later one would win.
            assert!(subjects.insert(set.subject), "{row:?}\n{lists}");
        }
        Outcome { imported, notes: notes.text() }
    }

    /// Compares the rows, without the beginning of their commands and their comments.
    #[track_caller]
    fn assert_rows(&self, expected: &[&str]) {
        let short =
            |line: String| line["holdfast limit set ".len()..line.rfind(" # ").unwrap()].replace('\'', "");
        let rows: Vec<String> = self.imported.rows.iter().map(|row| short(row.command())).collect();
        assert_eq!(rows, expected, "{rows:#?}");
    }

    #[track_caller]
    fn assert_plan_has(&self, parts: &[&str]) {
        let document = &self.imported.document;
        for part in parts {
            assert!(document.contains(part), "{part}\nis not in\n{document}");
        }
    }

    #[track_caller]
    fn assert_notes(&self, parts: &[&str]) {
        for part in parts {
            assert!(self.notes.contains(part), "{part}\nis not in\n{}", self.notes);
        }
        assert_eq!(self.notes.lines().count(), parts.len(), "{}", self.notes);
    }

    fn key_commands(&self) -> String {
        self.imported.credentials.iter().map(|key| command(key) + "\n").collect()
    }
}

#[test]
fn an_organization_is_a_group_unless_it_has_other_keys() {
    let lists = json!({
        "organizations": [
            {"organization_id": "shop", "litellm_budget_table": {"max_budget": 99, "budget_duration": "30d", "tpm_limit": 7},
             "metadata": {"model_rpm_limit": {"large": 3}}, "teams": [{"team_id": "app"}]},
            {"organization_id": "lab*", "litellm_budget_table": {"max_budget": 5}},
        ],
        "teams": [{"team_id": "web", "organization_id": "shop"}, {"team_id": "old", "organization_id": "gone"}],
        "keys": [{"key_alias": "free", "organization_id": "lab*"}, {"key_alias": "ci", "team_id": "web", "org_id": "shop"}],
    });
    let outcome = Outcome::import(NO_MODELS, &lists);
    outcome.assert_rows(&[
        "organization-money-month 99 USD --label organization=shop",
        "organization-tokens-minute 7 --label organization=shop",
        "organization-model-requests-minute 3 --model large --label organization=shop",
    ]);
    outcome.assert_plan_has(&[
        "  web: # teams:1\n    labels: { organization: shop }\n",
        "  app: # organizations:1\n    labels: { organization: shop }\n",
        "    match: { labels: { org: \"lab\\\\*\" } }\n    period: { limit: 5 USD, every: lifetime }\n",
    ]);
    assert!(
        outcome.key_commands().contains("--label free --with 'org=lab*' #"),
        "{}",
        outcome.key_commands()
    );
    outcome.assert_notes(&["team old: is part of an organization"]);
}

#[test]
fn a_key_has_all_its_limits() {
    let config = "model_list:\n- { model_name: large, litellm_params: { default_api_key_rpm_limit: 1, input_cost_per_token: 1e-6, \
                  output_cost_per_token: 1e-6 } }\nrouter_settings: { model_group_alias: { smart: large } }\n\
                  litellm_settings: { default_key_generate_params: { max_budget: 3 } }\n";
    let lists = json!({
        "budgets": [{"budget_id": "gold", "max_budget": 50, "budget_duration": "7d", "rpm_limit": 9, "max_parallel_requests": 2}],
        "keys": [
            {"key_alias": "a", "budget_id": "gold", "rpm_limit": 20, "models": ["large"], "soft_budget": 1},
            {"key_alias": "b", "max_budget": 8, "budget_limits": [{"max_budget": 1, "budget_duration": "1h"}], "budget_id": "lost"},
            {"key_alias": "c", "model_max_budget": {"small": {"budget_limit": 2, "time_period": "1d"}, "m*": {}, "old": 1}},
            {"key_alias": "d", "max_budget": 1, "metadata": {"model_tpm_limit": {"large": 70}}},
            {"key_alias": "e", "max_budget": 1, "model_max_budget": {"smart": {"rpm_limit": 6}}},
        ],
    });
    let outcome = Outcome::import(config, &lists);
    outcome.assert_rows(&[
        "key-money-total unlimited --tenant no-team --label key=a",
        "key-money-week 50 USD --tenant no-team --label key=a",
        "key-requests-minute 20 --tenant no-team --label key=a",
        "key-parallel 2 --tenant no-team --label key=a",
        "key-money-1h 1 USD --tenant no-team --label key=b",
        "key-money-total 8 USD --tenant no-team --label key=b",
        "key-money-total unlimited --tenant no-team --label key=c",
        "key-model-money-day 2 USD --tenant no-team --model small --label key=c",
        "key-money-total 1 USD --tenant no-team --label key=d",
        "key-model-tokens-minute 70 --tenant no-team --model large --label key=d",
        "key-model-tokens-minute 70 --tenant no-team --model smart --label key=d",
        "key-money-total 1 USD --tenant no-team --label key=e",
        "key-model-requests-minute 6 --tenant no-team --model smart --label key=e",
        "each-key-model-requests-minute unlimited --tenant no-team --label key=e",
    ]);
    outcome.assert_plan_has(&[
        "    scope: tenant+key\n    unit: micros\n    period: { limit: 3 USD, every: lifetime }\n",
    ]);
    outcome.assert_notes(&[
        "key a.soft_budget: is not imported",
        "key b: names a budget that is not in these files",
        "key c.model_max_budget.m*: is left out",
        "key c.model_max_budget.old: is not a mapping",
        "model large: has several names",
        "model smart: gets no alias",
    ]);
}

#[test]
fn members_have_the_default_of_their_team_and_their_own_rates() {
    let lists = json!({
        "budgets": [{"budget_id": "each", "max_budget": 5, "budget_duration": "1d"}],
        "teams": [{"team_id": "web", "metadata": {"team_member_budget_id": "each"}, "team_memberships": [
            {"user_id": "ada", "litellm_budget_table": {"max_budget": 90, "budget_duration": "30d"}},
            {"user_id": "kim", "litellm_budget_table": {"rpm_limit": 4}},
        ]}],
        "users": [{"user_id": "eve", "max_budget": 1, "tpm_limit": 30}],
        "keys": [
            {"key_alias": "robot", "team_id": "web", "user_id": "default_user_id"},
            {"key_alias": "kim", "team_id": "web"},
            {"key_alias": "hers", "team_id": "web", "user_id": "eve"},
        ],
    });
    let outcome = Outcome::import(NO_MODELS, &lists);
    outcome.assert_plan_has(&[
        "    limits:\n      user-money-day: 5 USD\n    users:\n",
        "ada: { limits: { user-money-day: unlimited, user-money-month: 90 USD } }",
        "kim: { limits: { user-money-day: 5 USD, user-requests-minute: 4 } }",
        "robot: { limits: { user-money-day: unlimited } }",
        "eve: { limits: { user-money-day: 5 USD, user-tokens-minute: 30 } }",
        "eve: { limits: { user-money-total: 1 USD, user-tokens-minute: 30 } }",
    ]);
    outcome.assert_notes(&["key kim: belongs to nobody and has the name of a user"]);
    let both = Outcome::import("general_settings: { apply_user_budget_to_team_keys: true }\n", &lists);
    both.assert_plan_has(&[
        "eve: { limits: { user-money-day: 5 USD, user-money-total: 1 USD, user-tokens-minute: 30 } }",
    ]);
}

#[test]
fn end_users_get_their_amounts_in_the_teams_that_serve_them() {
    let config = "litellm_settings: { max_end_user_budget_id: free }\n";
    let mut lists = json!({
        "budgets": [{"budget_id": "free", "max_budget": 1, "budget_duration": "30d"}],
        "teams": [{"team_id": "web"}],
        "end_users": [{"user_id": "new"}, {"user_id": "a@b", "litellm_budget_table": {"rpm_limit": 2}}, {"alias": "?"}],
    });
    let outcome = Outcome::import(config, &lists);
    assert_eq!(outcome.imported.rows.len(), 4);
    outcome.assert_notes(&["here the budget counts in each team by itself", "has an entry without user_id"]);
    outcome
        .assert_plan_has(&["x-litellm-end-user-id], idle: 32d }", "period: { limit: 1 USD, every: month }"]);
    lists["end_user_teams"] = json!(["web"]);
    Outcome::import(config, &lists).assert_rows(&[
        "end-user-money-month unlimited --tenant web --label end-user=a@b",
        "end-user-requests-minute 2 --tenant web --label end-user=a@b",
    ]);
    // A value that ended would get a budget for its lifetime again.
    Outcome::import("litellm_settings: { max_end_user_budget: 1 }\n", &json!({}))
        .assert_plan_has(&["x-litellm-end-user-id] }"]);
}

#[test]
fn tags_have_labels_of_their_own_while_the_plan_has_room() {
    let tag = |number: u32| json!({"name": format!("t{number:02}"), "litellm_budget_table": {"max_budget": number}});
    let lists = json!({
        "tags": (1..=13).map(tag).chain([json!({"name": "free"})]).collect::<Value>(),
        "keys": [{"key_alias": "a", "metadata": {"tags": ["free", "t13"]}}],
    });
    let outcome = Outcome::import(NO_MODELS, &lists);
    outcome.assert_plan_has(&[
        "  tag.t13: { from: credential }\n",
        "{ tag.t11: yes } }\n    period: { limit: 11 USD",
    ]);
    outcome.assert_rows(&["tag-money-total 12 USD --tenant no-team --label tag=t12"]);
    outcome.assert_notes(&["tag t12: counts only as the first tag of a request"]);
    assert!(outcome.key_commands().contains(" --with 'tag.t13=yes' #"), "{}", outcome.key_commands());
}

#[test]
fn users_that_do_not_fit_into_a_plan_are_rows() {
    let user = |number: u32| json!({"user_id": format!("{number:0200}"), "max_budget": 1});
    let outcome = Outcome::import(NO_MODELS, &json!({"users": (0..5_000).map(user).collect::<Value>()}));
    assert_eq!(outcome.imported.rows.len(), 5_000);
    assert!(outcome.imported.document.len() < 2_000);
}

fn random_value(random: &mut ChaCha8Rng, key: &str, depth: u32) -> Value {
    const NAMES: [&str; 12] = ["a", "b", "a b", "a-b", "a-2", "", " ", "{", "*", "é\n#", "null", "no-team"];
    let name = |random: &mut ChaCha8Rng| NAMES[random.random_range(0..NAMES.len())];
    let count = random.random_range(0..3);
    match key {
        _ if random.random_ratio(1, 20) => {
            json!([null, -1, "x", [1], {"a": 1}])[random.random_range(0..5)].clone()
        }
        "max_budget" | "rpm_limit" | "max_parallel_requests" => json!(random.random_range(0..3)),
        "budget_duration" => json!(["1d", "30d", "366d", "90s"][random.random_range(0..4)]),
        "tags" => (0..count).map(|_| json!([name(random), "sk-9f8e7d"][random.random_range(0..2)])).collect(),
        "key_alias" | "name" if random.random_ratio(1, 5) => json!("sk-9f8e7d"),
        "metadata" | "litellm_budget_table" => random_entry(random, depth),
        "team_memberships" | "teams" => (0..count).map(|_| random_entry(random, depth)).collect(),
        "model_max_budget" => {
            Value::Object((0..count).map(|_| (name(random).into(), random_entry(random, depth))).collect())
        }
        "model_rpm_limit" => json!({name(random): 5}),
        _ => json!(name(random)),
    }
}

fn random_entry(random: &mut ChaCha8Rng, depth: u32) -> Value {
    const KEYS: &str = "team_id user_id organization_id budget_id team_member_budget_id key_alias name max_budget budget_duration \
                        rpm_limit max_parallel_requests tags metadata litellm_budget_table team_memberships teams model_max_budget \
                        model_rpm_limit";
    let keys: Vec<&str> = KEYS.split(' ').filter(|_| depth > 0 && random.random_bool(0.5)).collect();
    Value::Object(
        keys.into_iter().map(|key| (key.to_owned(), random_value(random, key, depth - 1))).collect(),
    )
}

/// Any export gives a valid plan, and rows that fit it, without its secrets.
#[test]
#[ignore = "slow"]
fn random_exports_become_valid_plans_and_rows() {
    let config = "model_list: [{ model_name: a, litellm_params: { default_api_key_rpm_limit: 1 } }, { model_name: p/a }]\n\
                  router_settings: { model_group_alias: { b: a } }\nlitellm_settings: { max_end_user_budget_id: a }\n";
    let mut random = ChaCha8Rng::seed_from_u64(238);
    let mut rows = 0;
    for _ in 0..200 {
        let mut lists = json!({});
        for name in ["teams", "keys", "users", "organizations", "end_users", "tags", "budgets"] {
            lists[name] = (0..random.random_range(0..5)).map(|_| random_entry(&mut random, 3)).collect();
        }
        let outcome = Outcome::import(config, &lists);
        let commands: Vec<String> = outcome.imported.rows.iter().map(|row| row.command()).collect();
        assert!(commands.iter().all(|command| !command.contains('\n')), "{commands:#?}");
        let all =
            [outcome.key_commands(), commands.concat(), outcome.notes, outcome.imported.document].concat();
        assert!(!all.contains("9f8e7d"), "{all}");
        rows += commands.len();
    }
    assert!(rows > 1_000, "{rows}");
}

#[test]
fn settings_that_change_requests_or_costs_get_a_note() {
    let config = "model_list:
  - model_name: smart
    litellm_params: { model: gpt-5, api_key: os.environ/KEY, reasoning_effort: high, input_cost_per_token: 0.000005, output_cost_per_token: 0.00003 }
  - { model_name: local, litellm_params: { model: ollama/llama3, api_base: 'http://127.0.0.1:11434' } }
general_settings:
  user_header_mappings: [{ header_name: X-OpenWebUI-User-Email, litellm_user_role: customer }]
";
    Outcome::import(config, &json!({})).assert_notes(&[
        "litellm_params.reasoning_effort: is not imported",
        "model local: has no price",
        "user_header_mappings: is not imported",
    ]);
}

#[test]
fn spending_counts_on_default_budgets_and_is_no_debt() {
    let members = json!([{"user_id": "ada", "spend": 18}, {"user_id": "bo", "spend": 2, "litellm_budget_table": {"rpm_limit": 5}}]);
    let default =
        json!({"max_budget": 20, "budget_duration": "1mo", "budget_reset_at": "2030-01-01T00:00:00Z"});
    let team = json!({"team_id": "web", "max_budget": 100, "spend": 350, "team_member_budget_table": default, "team_memberships": members});
    let lists =
        json!({"teams": [team], "end_users": [{"user_id": "shop", "spend": 10}], "end_user_teams": ["web"]});
    let outcome = Outcome::import("litellm_settings: { max_end_user_budget: 30 }", &lists);
    let spent = outcome.imported.spent.iter().map(|(row, spent)| {
        (
            row.limit.as_str(),
            row.name.as_deref().unwrap_or_default(),
            spent.micros / 1_000_000,
            spent.until_ms,
        )
    });
    let reset = Some(1_893_456_000_000);
    assert_eq!(
        BTreeSet::from_iter(spent),
        [
            ("end-user-money-total", "shop", 10, None),
            ("tenant-money-total", "", 100, None),
            ("user-money-month", "ada", 18, reset),
            ("user-money-month", "bo", 2, reset),
        ]
        .into()
    );
    // They keep following the default.
    outcome.assert_rows(&[]);
    assert!(!outcome.imported.document.contains("ada"));
    assert!(outcome.notes.contains("LiteLLM has spent more than this budget"), "{}", outcome.notes);
}

#[test]
fn a_full_page_of_customers_gets_a_note() {
    for (count, notes) in [(49, &[][..]), (50, &["&page=2"]), (100, &["&page=2"]), (101, &[])] {
        let customers: Value = (0..count).map(|number| json!({"user_id": format!("c{number}")})).collect();
        Outcome::import(NO_MODELS, &json!({"end_users": customers})).assert_notes(notes);
    }
}
