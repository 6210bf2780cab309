//! `holdfast limit`.

use std::sync::Arc;

use holdfast_client::v1;
use holdfast_ledger::labels::{LineageId, SetAmount};
use holdfast_ledger::plan::Override;
use serde_json::json;

use super::{Company, PLAN, has, plan_with};

#[test]
fn the_command_of_a_refusal_lets_the_run_go_on() {
    let company = Company::start(PLAN);
    let run = r#"--label "run=it's \$(night) = 1""#;
    company.spend(&format!("eng-web {run}"), 5);
    let reserve = format!("reserve eng-web --route chat {run} --amount 'micros=1 USD'");
    let refusal = company.fails(&reserve, 3, "run-cap");
    let command = refusal.split('`').nth(1).unwrap();

    let as_printed = company.paste(command);
    assert_eq!(as_printed.code, 2);
    has(&as_printed.stderr, "in place of the word AMOUNT");
    let raised = company.paste(&command.replace("AMOUNT", "12.50 USD"));
    has(&raised.stdout, "run-cap for eng-web run=\"it's $(night) = 1\" is 12.50 USD");
    company.run(&reserve);
    company.fails(
        "reserve eng-web --route chat --label run=other --amount 'micros=6 USD'",
        3,
        "is smaller than this request",
    );
}

#[test]
fn set_and_unset_show_what_the_subject_had_has_and_has_left() {
    let company = Company::start(PLAN);
    company.spend("eng-web --user ada", 10);
    let text = company.text("limit set user-total '200 USD' --tenant eng-web --user ada");
    has(&text, "before 10 USD 0 USD 60 USD 50 USD 0 USD\nafter 10 USD 0 USD 200 USD 190 USD 0 USD\n");
    has(&company.text("limit set user-total 200USD --tenant eng-web --user ada"), "nothing changed");

    let group = company.json("limit set department-total unlimited --label department=engineering");
    assert_eq!(group["labels"], json!({"department": "engineering"}));
    assert_eq!(group["before"]["remaining"], 19_990_000_000_u64);
    assert!(group["amount"].is_null() && group["after"]["limit"].is_null(), "{group}");

    // Each user of the tenant is no single balance.
    has(&company.text("limit set user-total 70 USD --tenant eng-web"), "no amount of its own");
    has(&company.text("limit set user-total 80 USD --tenant eng-web"), "It was 70 USD.");
    has(
        &company.text("limit unset user-total --tenant eng-web --user ada"),
        "after 10 USD 0 USD 80 USD 70 USD",
    );
    has(&company.text("limit unset user-total --tenant eng-web --user ada"), "no command has set an amount");
    assert_eq!(company.json("limit unset user-total --tenant lab")["changed"], false);
    has(&company.text("limit set qps 50 --burst 200 --tenant lab"), "is 50 (burst 200)");
    has(&company.run("limit set team-total 50000 --tenant lab").stderr, "write 50000 USD");
    has(&company.text("events"), "AMOUNT_SET user-total eng-web ada set to 200 USD, by kim");
}

#[test]
fn a_wrong_amount_or_subject_says_what_to_write_and_changes_nothing() {
    let company = Company::start(PLAN);
    let generation = company.generation();
    for (args, part) in [
        ("run-cpa 5 USD --tenant lab", "did you mean \"run-cap\""),
        ("run-cap 5 EUR --tenant lab --label run=r1", "currency is USD"),
        ("run-cap -5 --tenant lab --label run=r1", "whole number"),
        ("qps 5 USD --tenant lab", "counts requests"),
        ("run-cap 5 USD --label run=r1", "--tenant, --label run=VALUE"),
        ("department-total 5 USD --tenant lab", "--label department=VALUE"),
        ("run-cap 5 USD --tenant lab --label run", "NAME=VALUE"),
        ("run-cap 5 USD --tenant lab --label run=a --label run=b", "two values"),
        ("run-cap 5 USD --burst 70000 --tenant lab --label run=a", "only buckets"),
        ("qps unlimited --burst 7 --tenant lab", "leave out --burst"),
    ] {
        company.fails(&format!("limit set {args}"), 2, part);
    }
    assert_eq!(company.generation(), generation);
}

#[test]
fn the_list_marks_amounts_that_a_later_plan_leaves_without_effect() {
    let extra = |scope: &str| {
        format!("  extra: {{ scope: {scope}, unit: tokens, period: {{ limit: 9, every: lifetime }} }}\n")
    };
    let company = Company::start(&plan_with(&extra("tenant+run")));
    company.run("limit set extra 20 --tenant lab --label run=r1");
    company.run("limit set run-cap 7 USD --tenant lab --label run=r2");
    company.run("limit set team-total 9 USD --tenant eng-web");
    let count =
        |filter: &str| company.json(&format!("limit list {filter}"))["amounts"].as_array().unwrap().len();
    assert_eq!(["", "--tenant lab", "--label run=r2", "extra", "qps"].map(count), [3, 2, 1, 1, 0]);
    assert!(!company.text("limit list").contains("no effect"));

    company.node.publish(company.folder.path(), &plan_with(&extra("tenant+key")));
    has(&company.text("limit list extra"), "kim no effect: the limit is keyed by tenant+key\n");
    company.node.publish(company.folder.path(), PLAN);
    let amounts = company.json("limit list")["amounts"].clone();
    assert_eq!(
        (&amounts[0]["no_effect"], &amounts[1]["no_effect"]),
        (&json!("the plan has no such limit"), &json!(null))
    );
    assert_eq!(company.json("limit unset extra --tenant lab --label run=r1")["changed"], true);
}

#[test]
#[ignore = "slow"]
fn a_list_of_many_pages_is_one_table_or_one_document() {
    const RUNS: usize = 3_000;
    let company = Company::start(PLAN);
    // With such names, the document is too long to wait for its end.
    let run = |number: usize| format!("{number:0>250}");
    company.node.with_client(async |client| {
        let set = |number| {
            let subject = v1::LimitSubject {
                limit: "run-cap".into(),
                tenant: Some("lab".into()),
                labels: vec![v1::Label { name: "run".into(), value: run(number) }],
                ..Default::default()
            };
            let subject = Arc::new(LineageId::try_from(&subject).unwrap());
            let set = SetAmount { subject, amount: Some(Override::Unlimited), actor: "kim".parse().unwrap() };
            let client = client.clone();
            async move { client.set_amount(&set).await.unwrap() }
        };
        for first in (0..RUNS).step_by(100) {
            (first..first + 100).map(set).collect::<tokio::task::JoinSet<_>>().join_all().await;
        }
    });
    let listed = company.run("--json limit list");
    assert!(listed.stdout.len() > 1 << 20);
    let amounts = listed.document()["amounts"].as_array().unwrap().clone();
    assert!(
        amounts
            .iter()
            .map(|amount| amount["labels"]["run"].clone())
            .eq((0..RUNS).map(|number| json!(run(number))))
    );
    assert_eq!(company.text("limit list").lines().count(), RUNS + 1);
    let cut = company.paste("holdfast --json limit list | head -c 11");
    assert_eq!((cut.stdout.as_str(), cut.stderr.as_str()), ("{\"amounts\":", ""));
}

#[test]
fn an_edit_that_may_rename_the_balance_of_a_model_gets_a_warning() {
    let budget = "  each: { scope: tenant+model, unit: tokens, period: { limit: 900, every: lifetime } }\n";
    let slots = "  few: { scope: tenant, unit: slots, concurrency: 9, match: { model: smart } }\n";
    let company = super::Company::start(&super::plan_with(budget));
    company.write("next.yaml", &super::plan_with(&format!("{budget}{slots}")));
    let answer = company.run("plan apply next.yaml");
    super::has(&(answer.stdout + &answer.stderr), "its balance starts again from zero");
}

#[test]
fn a_tenant_in_a_department_is_warned_of_the_companys_budget() {
    let total =
        "  company-total: { scope: global, unit: micros, period: { limit: 9000 USD, every: lifetime } }\n";
    let company = Company::start(&super::plan_with(total));
    has(
        &company.run("limit set team-total '9500 USD' --tenant lab").stderr,
        "company-total counts the same requests",
    );
}
