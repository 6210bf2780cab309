//! `holdfast import`: from the configuration of a LiteLLM proxy to a plan.

use std::path::Path;
use std::process::{Command, Stdio};

use holdfast_client::{CallError, Request};
use serde_json::{Value, json};

use crate::common::node::{Node, Site};
use crate::common::{Answer, program};

const CONFIG: &str = "\
model_list:
  - model_name: fast
    litellm_params:
      model: openai/gpt-small
      api_key: sk-of-the-provider
      rpm: 500
      input_cost_per_token: 5e-7
      output_cost_per_token: 0.000002
general_settings:
  master_key: sk-of-the-master
litellm_settings:
  max_budget: 250
  budget_duration: 30d
  budget_rollover: true
";

const TEAMS: &str =
    r#"[{"team_id": "web", "team_alias": "Web", "max_budget": 40.5, "budget_duration": "1mo"}]"#;

fn run(folder: &Path, args: &[&str]) -> Answer {
    Answer::of(program().current_dir(folder).args(args).stdin(Stdio::null()).output().unwrap())
}

#[test]
fn a_configuration_becomes_a_plan_that_passes_the_check() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    // As an editor on Windows saves it.
    let windows = format!("\u{feff}{}", CONFIG.replace('\n', "\r\n"));
    std::fs::write(folder.join("config.yaml"), windows).unwrap();
    std::fs::write(folder.join("teams.json"), TEAMS).unwrap();
    let import = ["import", "litellm", "config.yaml", "--teams", "teams.json"];
    let shown = run(folder, &import);
    assert_eq!(shown.code, 0, "{}", shown.stderr);
    for part in [
        "config.yaml:14: litellm_settings.budget_rollover: is not imported",
        "LiteLLM has keys, users in its database",
        "holdfast key create litellm-master --operator # config.yaml:10",
    ] {
        assert!(shown.stderr.contains(part), "{part}\nis not in\n{}", shown.stderr);
    }
    assert!(!format!("{}{}", shown.stdout, shown.stderr).contains("sk-"));
    for part in [
        "    rollout: shadow\n",
        "  web: # \"Web\", teams.json:1\n    limits:\n      tenant-money-month: 40.50 USD\n",
    ] {
        assert!(shown.stdout.contains(part), "{part}\nis not in\n{}", shown.stdout);
    }

    let into_file = [&import[..], &["--out", "plan.yaml"]].concat();
    let written = run(folder, &into_file);
    assert_eq!(written.code, 0, "{}", written.stderr);
    assert_eq!(written.stdout.lines().count(), 2, "the commands for keys: {}", written.stdout);
    assert_eq!(std::fs::read_to_string(folder.join("plan.yaml")).unwrap(), shown.stdout);
    let checked = run(folder, &["plan", "check", "plan.yaml"]);
    // LiteLLM has no maxima for a single request, which would protect its limits for the whole proxy.
    let mut said = checked.stdout.lines();
    assert_eq!((checked.code, said.next()), (0, Some("plan.yaml: the plan has no problems")));
    assert!(said.all(|line| line.contains("nothing protects it")), "{}", checked.stdout);
    // The same plan is no change, and an edited one stays.
    assert_eq!(run(folder, &[&into_file[..], &["--json"]].concat()).document()["limits"], 3);
    std::fs::write(folder.join("plan.yaml"), "ours").unwrap();
    let refused = run(folder, &into_file);
    assert_eq!((refused.code, refused.stdout.as_str()), (1, ""));
    assert!(refused.stderr.contains("plan.yaml is there already, with other content"), "{}", refused.stderr);
    assert_eq!(std::fs::read_to_string(folder.join("plan.yaml")).unwrap(), "ours");
}

#[test]
fn what_cannot_be_imported_is_refused_by_line() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    for (name, content) in [
        ("config.yaml", CONFIG.as_bytes()),
        ("latin.yaml", b"model_list: []\n# caf\xe9\n"),
        ("broken.yaml", b"model_list:\n  - a: [\n"),
        ("compose.yaml", b"services: {}\n"),
        ("lonely.yaml", b"include:\n  - more.yaml\nmodel_list: []\n"),
    ] {
        std::fs::write(folder.join(name), content).unwrap();
    }
    for (args, code, said) in [
        (&["absent.yaml"][..], 2, "cannot read absent.yaml"),
        (&["latin.yaml"], 2, "line 2 is not UTF-8"),
        (&["broken.yaml"], 1, "broken.yaml:"),
        (&["compose.yaml"], 1, "compose.yaml:1: document: has no model_list"),
        (&["lonely.yaml"], 2, "lonely.yaml:2: include: cannot read more.yaml"),
        (
            &["config.yaml", "--keys", "config.yaml"],
            1,
            "config.yaml is not the JSON of an answer of LiteLLM's API: expected value at line 1",
        ),
        (&["config.yaml", "--prices", "config.yaml"], 1, "config.yaml is not a price list"),
        (&["config.yaml", "--out", "absent/plan.yaml"], 1, "cannot write absent/plan.yaml"),
    ] {
        let answer = run(folder, &[&["import", "litellm"][..], args].concat());
        assert_eq!((answer.code, answer.stdout.as_str()), (code, ""), "{args:?}: {}", answer.stderr);
        assert!(answer.stderr.contains(said), "{args:?}: {}", answer.stderr);
    }
}

/// Saves the exports in `folder`. Returns the arguments of an import of them.
fn save(folder: &Path, exports: &[(&str, Value)]) -> Vec<String> {
    let config = folder.join("config.yaml");
    std::fs::write(&config, "model_list: []\n").unwrap();
    let mut args = vec!["import".to_owned(), "litellm".to_owned(), config.display().to_string()];
    for (name, entries) in exports {
        let file = folder.join(format!("{name}.json"));
        std::fs::write(&file, entries.to_string()).unwrap();
        args.extend([format!("--{name}"), file.display().to_string()]);
    }
    args
}

fn with<'a>(args: &'a [String], more: &[&'a str]) -> Vec<&'a str> {
    args.iter().map(String::as_str).chain(more.iter().copied()).collect()
}

/// Publishes the imported plan, so that it refuses. Returns all that the import has said.
fn enforce(node: &Node, folder: &Path, import: &[String]) -> Value {
    let imported = node.ask(&with(import, &[])).document();
    node.publish(
        folder,
        &imported["document"].as_str().unwrap().replace("rollout: shadow", "rollout: enforce"),
    );
    imported
}

#[test]
fn the_budget_of_a_member_binds_all_its_keys() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let member = json!({"user_id": "ada", "litellm_budget_table": {"max_budget": 1}});
    let key = |alias: &str| json!({"key_alias": alias, "team_id": "web", "user_id": "ada", "rpm_limit": 100});
    let teams = json!([{"team_id": "web", "team_memberships": [member]}]);
    let import = save(folder, &[("teams", teams), ("keys", json!([key("laptop"), key("server")]))]);
    let node = Site::new(folder, "").start(&["--bootstrap"]);
    let imported = enforce(&node, folder, &import);
    assert_eq!(node.ask(&with(&import, &["--set-amounts"])).code, 0);
    // Each call is for the key and the user that the printed commands create.
    let commands = imported["key_commands"].as_array().unwrap();
    let refusals = node.with_client(async |client| {
        let mut refusals = Vec::new();
        for command in commands.iter().cycle().take(16) {
            let words: Vec<&str> = command.as_str().unwrap().split(' ').collect();
            let request = Request::new(words[5], "chat.generate").user(words[7]).micros(250_000);
            match client.reserve(request.credential_label("key", words[3])).await {
                Ok(reservation) => drop(reservation.detach()),
                Err(CallError::Rejected(refusal)) => refusals.push(refusal.to_string()),
                Err(error) => panic!("{error}"),
            }
        }
        refusals
    });
    assert_eq!(16 - refusals.len(), 4);
    assert!(refusals.iter().all(|refusal| refusal.contains("user-money-total")), "{refusals:?}");
}

#[test]
fn what_litellm_has_spent_is_used_of_the_budgets_and_is_no_cost() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let member = json!({"user_id": "ada", "spend": 0.75, "litellm_budget_table": {"max_budget": 1}});
    let monthly = |id: &str, reset_at: &str| json!({"team_id": id, "max_budget": 9, "budget_duration": "1mo", "spend": 3, "budget_reset_at": reset_at});
    let teams = json!([
        {"team_id": "web", "max_budget": 5, "spend": 4.5000000001, "team_memberships": [member]},
        monthly("running", "2999-01-01T00:00:00"),
        monthly("stale", "2020-01-01T00:00:00Z"),
    ]);
    let keys =
        json!([{"key_alias": "ci", "team_id": "web", "user_id": "ada", "max_budget": 2, "spend": 2.5e-1}]);
    let tags = json!([{"name": "eval", "spend": 7, "litellm_budget_table": {"max_budget": 8}}]);
    let import = save(folder, &[("teams", teams), ("keys", keys), ("tags", tags)]);
    let node = Site::new(folder, "").start(&["--bootstrap"]);
    let imported = enforce(&node, folder, &import);
    let command = "holdfast adjust key-money-total --set-used '0.25 USD' --tenant web --label 'key=ci' --reason 'spent in LiteLLM' #";
    assert!(imported["spent_commands"][0].as_str().unwrap().starts_with(command), "{imported}");

    let set = with(&import, &["--set-amounts"]);
    assert_eq!(node.ask(&set).document()["spent"], json!({"budgets": 5, "changed": 5, "ended": 1}));
    let used = |whose: &str, limit: &str| {
        let quota = node.ask(&format!("quota {whose}").split(' ').collect::<Vec<_>>()).document();
        quota["limits"].as_array().unwrap().iter().find(|line| line["id"] == limit).unwrap()["used"].clone()
    };
    assert_eq!(used("web", "tenant-money-total"), 4_500_001);
    assert_eq!(used("web --user ada", "user-money-total"), 750_000);
    assert_eq!(used("web --label key=ci", "key-money-total"), 250_000);
    assert_eq!(used("--global", "tag-eval-money-total"), 7_000_000);
    assert_eq!([used("running", "tenant-money-month"), used("stale", "tenant-money-month")], [3_000_000, 0]);
    assert_eq!(node.ask(&["usage", "report"]).document()["lines"], json!([]));

    // A repeated import gives nothing back.
    node.ask(&["report", "web", "--route", "chat", "--amount", "micros=100"]).document();
    assert_eq!(node.ask(&set).document()["spent"]["changed"], 0);
    assert_eq!(used("web", "tenant-money-total"), 4_500_101);
}

#[test]
fn amounts_are_set_by_the_printed_commands_or_at_once() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let keys: Value =
        (0..600).map(|number| json!({"key_alias": format!("k{number}"), "rpm_limit": 5})).collect();
    let odd = "-o'Neil $(touch hurt) `touch hurt` # =é";
    let budget =
        json!({"max_budget": 2, "model_max_budget": {odd: {"budget_limit": 1, "time_period": "1d"}}});
    let end_users = json!([{"user_id": odd, "litellm_budget_table": budget}]);
    let import = save(folder, &[("keys", keys), ("end-users", end_users)]);
    let node = Site::new(folder, "").start(&["--bootstrap"]);
    let set = with(&import, &["--set-amounts"]);

    let other = "schema: admissionBudget.v1\nroutes: [{ name: all, match: { route: '*' } }]\nlimits: {}\n";
    node.publish(folder, other);
    let early = node.ask(&set);
    assert_eq!(early.code, 1, "{}", early.stderr);
    assert!(early.stderr.contains("the active plan does not have this limit"), "{}", early.stderr);

    let imported = enforce(&node, folder, &import);
    let commands = imported["amount_commands"].as_array().unwrap().iter().map(|line| line.as_str().unwrap());
    let of_end_user: Vec<&str> = commands.filter(|line| line.contains("end-user")).collect();
    let script =
        format!("holdfast() {{ \"$PROGRAM\" --endpoints \"$NODE\" \"$@\"; }}\n{}", of_end_user.join("\n"));
    let mut shell = Command::new("sh");
    shell.current_dir(folder).env_clear().env("PROGRAM", program().get_program()).env("NODE", node.address());
    let ran = Answer::of(shell.args(["-ec", &script]).output().unwrap());
    assert_eq!(ran.code, 0, "{}", ran.stderr);
    assert!(!folder.join("hurt").exists());

    for changed in [600, 0] {
        let done = node.ask(&set).document();
        assert_eq!((&done["amounts"], &done["changed"]), (&json!(602), &json!(changed)));
    }
}
