//! `holdfast import`: from the configuration of a LiteLLM proxy to a plan.

use std::path::Path;
use std::process::Stdio;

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
  max_end_user_budget: 1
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
        "config.yaml:14: litellm_settings.max_end_user_budget: is not imported",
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
        (&["config.yaml", "--keys", "config.yaml"], 1, "config.yaml is not the JSON"),
        (&["config.yaml", "--prices", "config.yaml"], 1, "config.yaml is not a price list"),
        (&["config.yaml", "--out", "absent/plan.yaml"], 1, "cannot write absent/plan.yaml"),
    ] {
        let answer = run(folder, &[&["import", "litellm"][..], args].concat());
        assert_eq!((answer.code, answer.stdout.as_str()), (code, ""), "{args:?}: {}", answer.stderr);
        assert!(answer.stderr.contains(said), "{args:?}: {}", answer.stderr);
    }
}
