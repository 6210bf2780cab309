//! The labels and records of tenants, and changes of a plan that commands hide.

use serde_json::json;

use super::{Company, PLAN, has};

#[test]
fn a_label_moves_a_tenant_to_another_group() {
    let company = Company::start(PLAN);
    company.spend("eng-web", 3);
    has(&company.text("tenant label eng-web department=research"), "department research command\n");
    company.spend("eng-web", 4);
    let groups = company.text("quota --global");
    has(&groups, "department-total [department=engineering] group USD 3 USD");
    has(&groups, "department-total [department=research] group USD 4 USD");
    has(&company.text("tenant label eng-web --unset department"), "department engineering plan\n");
    has(&company.run("tenant label eng-web --unset department").stderr, "its value stands in the plan");

    company.run("tenant label new department=sales");
    assert_eq!(company.json("tenant get new")["labels"], json!({"department": "sales"}));
    has(&company.text("tenant get lab"), "department research plan\n");
    has(&company.text("tenant list"), "lab plan department=research\nnew labels department=sales\n");
    assert_eq!(company.json("tenant list")["labelled_tenants"][0]["tenant"], "new");
    company.fails("tenant get nobody", 1, "NOT_FOUND");
    company.fails("tenant label lab departmnet=x", 2, "did you mean \"department\"");
    company.fails("tenant label lab run=x", 2, "comes from the caller");
    company.fails("tenant label lab department=x --unset department", 2, "one of them");
}

#[test]
fn diff_and_apply_name_what_commands_hide_and_how_to_remove_it() {
    let company = Company::start(PLAN);
    company.run("tenant set eng-web --limit qps=20");
    company.run("limit set run-cap 7 USD --tenant lab --label 'run=a b'");
    company.run("tenant label lab department=sales");
    let raised = PLAN
        .replace("6000 USD", "9000 USD")
        .replace("limit: 5 USD", "limit: 8 USD")
        .replace("research", "science");
    company.write("raised.yaml", &raised);

    let hidden = company.json("plan diff raised.yaml")["hidden"].as_array().unwrap().clone();
    let of_team = hidden.iter().find(|hidden| hidden["limit"] == "team-total").unwrap();
    assert_eq!(
        (&of_team["by"], &of_team["in_force"]["amount"]),
        (&json!("record"), &json!(6_000_000_000_u64))
    );
    for command in ["diff", "apply"] {
        let text = company.text(&format!("plan {command} raised.yaml"));
        has(&text, "! team-total for eng-web stays 6 000 USD, and does not become 9 000 USD");
        has(&text, "! run-cap for lab run=\"a b\" stays 7 USD, and does not become 8 USD");
        has(&text, "! the label department of lab stays sales, and does not become science");
        for hidden in hidden.iter() {
            has(&text, hidden["remove"].as_str().unwrap());
        }
    }
    has(&company.text("plan rollback"), "stays 7 USD, and does not become 5 USD");
    assert_eq!(company.json("plan apply raised.yaml --overwrite")["hidden"], json!(hidden));

    for hidden in &hidden {
        assert_eq!(company.paste(hidden["remove"].as_str().unwrap()).code, 0, "{hidden}");
    }
    has(&company.text("quota eng-web"), "9 000 USD");
    has(
        &company.text("explain --tenant lab --route chat --label 'run=a b'"),
        "run-cap lab run=\"a b\" 8 USD plan",
    );
    assert_eq!(company.json("tenant get lab")["labels"]["department"], "science");
    assert_eq!(company.json("plan diff plan.yaml").get("hidden"), None);
}

#[test]
fn a_file_names_what_it_drops() {
    let company = Company::start(PLAN);
    company.write("raise.yaml", "users:\n  ada: { limits: { user-total: 200 USD } }\n");
    let set = company.run("tenant set eng-web --file raise.yaml");
    has(&set.stdout, "- limits.team-total: 6 000 USD (dropped)\n+ users.ada.limits.user-total: 200 USD\n");
    has(&set.stdout, "holdfast tenant set eng-web --remove");
    has(&set.stderr, "holdfast limit set LIMIT AMOUNT --tenant eng-web");
    assert_eq!(
        company.json("tenant get eng-web")["labels"]["department"],
        "engineering",
        "the file has no labels"
    );

    company.run("limit set user-total 70 USD --tenant eng-web --user ada");
    company.write(
        "raise.yaml",
        "labels: { department: sales }\nusers:\n  ada: { limits: { user-total: 300 USD } }\n",
    );
    let set = company.json("tenant set eng-web --file raise.yaml");
    let changes = json!([
        {"path": "users.ada.limits.user-total", "before": {"amount": 200_000_000}, "after": {"amount": 300_000_000}},
        {"path": "labels.department", "before": "engineering", "after": "sales"},
    ]);
    assert_eq!(set["changes"], changes);
    has(&set["warnings"].to_string(), "user-total for eng-web/ada stays 70 USD");
    company.write("raise.yaml", "labels: {}\n");
    has(&company.run("tenant set eng-web --file raise.yaml").stderr, "has it from the plan");
    assert_eq!(company.json("tenant label eng-web")["set_by_command"], json!({}));
}

#[test]
fn what_get_prints_can_be_set() {
    let company = Company::start(PLAN);
    let record = "limits: { qps: { amount: 5, burst: 9 }, run-cap: unlimited }\nusers: { Zoë M: { limits: { user-total: 1.50 USD } } }\n";
    company.write("record.yaml", record);
    company.run("tenant set lab --file record.yaml");
    company.run("tenant get lab --json > lab.json");
    assert_eq!(company.json("tenant set lab --file lab.json")["changed"], false);
    assert_eq!(company.json("tenant label lab")["set_by_command"], json!({}), "the label stays the plan's");

    has(&company.run("tenant set copy --file - < lab.json").stderr, "the record of the tenant lab");
    let [lab, copy] = ["lab", "copy"].map(|tenant| company.json(&format!("tenant get {tenant}")));
    for key in ["tier", "limits", "users", "labels"] {
        assert_eq!(lab[key], copy[key], "{key}");
    }
    company.write("lab.json", &lab.to_string().replace("\"qps\"", "\"qsp\""));
    company.fails("tenant set lab --file lab.json", 1, "did you mean \"qps\"");
}

#[test]
fn a_tenant_that_nothing_knows_gets_a_warning_with_the_near_name() {
    let company = Company::start(PLAN);
    for command in [
        "key create ci --tenant eng-wbe",
        "limit set team-total 5 USD --tenant eng-wb",
        "tenant label eng-wob department=sales",
    ] {
        has(&company.run(command).stderr, "did you mean \"eng-web\"?");
    }
    has(&company.json("key create k1 --tenant finance")["warnings"].to_string(), "tenant finance is new");
    company.spend("busy", 1);
    company.run("tenant set recorded --limit qps=5");
    for known in ["eng-web", "finance", "busy", "recorded", "eng-wb", "eng-wob"] {
        assert_eq!(
            company.json(&format!("key create of-{known} --tenant {known}")).get("warnings"),
            None,
            "{known}"
        );
    }
}
