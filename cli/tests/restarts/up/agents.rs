//! Runs the examples of docs/guides/budgets.md for a free model and for child keys, on the first plan.

use super::*;

const PAGE: &str = include_str!("../../../../docs/guides/budgets.md");

/// The first block of this language under a heading.
fn read_block(heading: &str, language: &str) -> &'static str {
    let (_, section) = PAGE.split_once(&format!("## {heading}\n")).unwrap();
    section.split_once(&format!("```{language}\n")).unwrap().1.split_once("```").unwrap().0
}

const FIRST_PLAN: &str = include_str!("../../../plans/up.yaml");

#[test]
fn a_spent_team_goes_on_with_the_free_model() {
    let home = Home::new();
    let (_up, key) = (home.start(home.up("sk")), home.key());
    let route = "    match: { route: \"*\" }\n";
    let file = home.folder.path().join("plan.yaml");
    std::fs::write(
        &file,
        FIRST_PLAN.replacen(route, &(route.to_owned() + read_block("Go on with a free model", "yaml")), 1),
    )
    .unwrap();
    home.ask(&["plan", "apply", file.to_str().unwrap()]).document();
    home.ask(&["prices", "set", "llama", "--input", "0 USD", "--output", "0 USD"]).document();
    home.ask(&["adjust", "team-month", "--tenant", "web", "--set-used", "500 USD", "--reason", "test"])
        .document();
    let answer = eventually("the gateway has the plan", || {
        let answer = home.post(CHAT, &key, &chat("gpt-5.4-mini", false, json!({})));
        if answer.status == 200 { Ok(answer) } else { Err(answer.body) }
    });
    assert_eq!(
        (answer.header("x-quota-tier"), &answer.document()["model"]),
        ("DEGRADED_HEAVY", &json!("llama"))
    );
    assert_eq!(home.post(CHAT, &key, &chat("o3", false, json!({}))).status, 429);
    for (model, is_admitted) in [("gpt-5.4-mini", true), ("o3", false)] {
        let question = [
            "explain",
            "--key",
            "laptop",
            "--route",
            "chat.generate",
            "--amount",
            "tokens=900",
            "--model",
            model,
        ];
        let explained: Value = serde_json::from_str(&home.ask(&question).stdout).unwrap();
        assert_eq!(explained["admitted"], is_admitted, "{explained}");
    }
}

#[test]
fn an_orchestrator_makes_lists_and_removes_a_child() {
    const HEADING: &str = "Let an agent hand out keys";
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    let (labels, limits) = read_block(HEADING, "yaml").split_once("limits:\n").unwrap();
    let plan = FIRST_PLAN.replacen("\nlabels:\n", &format!("\n{labels}"), 1);
    std::fs::write(
        home.folder.path().join("plan.yaml"),
        plan.replacen("\nlimits:\n", &format!("\nlimits:\n{limits}"), 1),
    )
    .unwrap();

    let ask = format!(
        r#"ask() {{ curl -sf --retry 20 --retry-delay 1 --retry-all-errors {}{CHAT} -H "Authorization: Bearer $KEY" -d '{}'; }}"#,
        home.ports[0].address(),
        chat("gpt-5.4-mini", false, json!({}))
    );
    let commands = read_block(HEADING, "console").replace("$ ", "");
    let as_parent = "export HOLDFAST_TOKEN=$BOSS; holdfast key list; holdfast key remove boss.t7; holdfast key remove boss.t7";
    let settings = home.command(&[]);
    let folder = std::path::Path::new(settings.get_program()).parent().unwrap();
    let output = Command::new("bash")
        .args(["-ec", &format!("{ask}\n{commands}{as_parent}")])
        .current_dir(home.folder.path())
        .env_clear()
        .envs(settings.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .env("PATH", format!("{}:/usr/bin:/bin", folder.display()))
        .env("HOLDFAST_DEADLINE", "30s")
        .output()
        .unwrap();
    let Answer { code, stdout, stderr } = Answer::of(output);
    assert_eq!(code, 0, "{stdout}{stderr}");
    for wanted in ["\n  boss.t7 ", "key boss.t7 removed", "there is no key boss.t7"] {
        assert!(stdout.contains(wanted), "{wanted:?} is not in {stdout}");
    }
    let as_admin = home.ask(&["key", "create-child", "boss.t8"]);
    assert!((as_admin.stdout + &as_admin.stderr).contains("makes no keys"));
    eventually("the report has the task", || {
        let report = home.ask(&["usage", "report", "--key", "boss", "--by", "task"]).stdout;
        if report.contains("boss.t7") { Ok(()) } else { Err(report) }
    });
}
