//! Keys with budgets, labels and options.

use holdfast_ledger::credential::SecretHash;
use serde_json::json;

use super::{Company, PLAN, has, plan_with};
use crate::common::node::Site;

const KEY_TOKENS: &str =
    "  key-tokens: { scope: tenant+key+model, unit: tokens, period: { limit: 9, every: lifetime } }\n";

#[test]
fn a_key_gets_its_budget_in_one_step_and_a_rotation_keeps_everything() {
    let company = Company::start(PLAN);
    let made = company.run(
        "key create ci --tenant eng-web --budget '50 USD' --with project=atlas --names-users --forward-only",
    );
    assert!(made.stdout.starts_with("hf_ci_") && made.stdout.lines().count() == 1, "{}", made.stdout);
    has(&made.stderr, "key-total for this key is 50 USD");
    company.spend("eng-web --label key=ci", 20);

    let key = || {
        let key = company.json("key list")["keys"][0].clone();
        [&key["labels"], &key["names_users"], &key["forward_only"]].map(Clone::clone)
    };
    assert_ne!(company.run("key rotate ci").stdout, made.stdout);
    assert_eq!(key(), [json!({"project": "atlas"}), json!(true), json!(true)]);
    has(&company.text("key list"), "ci eng-web project=atlas");
    has(&company.text("key list"), "forward only, names users");
    has(
        &company.text("quota eng-web --label key=ci"),
        "key-total [key=ci] key USD 20 USD 0 USD 50 USD 30 USD",
    );

    company.run("key rotate ci --with project=zeus --names-users=false");
    assert_eq!(key(), [json!({"project": "zeus"}), json!(null), json!(true)]);
    company.fails("key rotate ci --without projetc", 2, "no label projetc");
    company.run("key rotate ci --without project --forward-only=false");
    assert_eq!(key(), [json!(null), json!(null), json!(null)]);
}

#[test]
fn a_budget_that_fits_no_limit_or_several_makes_no_key() {
    let company = Company::start(PLAN);
    company.fails("key create ci --tenant lab --budget 50", 2, "write --budget \"50 USD\"");
    company.fails("key create ci --tenant lab --budget 'team-total=5 USD'", 2, "Limits of keys: key-total.");
    company.fails("key create ci --tenant lab --budget '5 USD' --budget unlimited", 2, "two amounts");
    company.fails("key create ci --operator --budget '5 USD'", 2, "--budget");
    company.fails("key create ci --tenant lab --user ada --names-users", 2, "--names-users");
    company.fails("key create ci --tenant lab --budget '5 USD' --with run=r1", 2, "comes from the caller");

    let second = "  key-day: { scope: tenant+key, unit: micros, period: { limit: 9 USD, every: day } }\n";
    company.node.publish(company.folder.path(), &plan_with(second));
    company.fails("key create ci --tenant lab --budget '5 USD'", 2, "--budget \"key-day=5 USD\"");
    company.node.publish(company.folder.path(), &PLAN.replace("tenant+key", "tenant"));
    let advice = company.fails("key create ci --tenant lab --budget '5 USD'", 2, "scope: tenant+key");
    assert_eq!(
        (&company.json("key list")["keys"], &company.json("limit list")["amounts"]),
        (&json!([]), &json!([]))
    );

    let line = format!("{}\n", advice.lines().last().unwrap());
    company.node.publish(company.folder.path(), &plan_with(&line).replacen("tenant+key", "tenant", 1));
    let made = company.json("key create ci --tenant lab --budget '5 USD' --label project=atlas");
    assert_eq!(made["amounts"], json!({"key-budget": {"amount": 5_000_000}}));
    has(&made["warnings"].to_string(), "--label is a description");
}

#[test]
fn a_removed_key_takes_its_own_amounts_and_no_others() {
    let company = Company::start(&plan_with(KEY_TOKENS));
    for key in ["ci", "other"] {
        company.run(&format!("key create {key} --tenant lab --budget '50 USD' --budget 1000"));
    }
    company.run("limit set key-tokens 5 --tenant lab --label key=ci --model large");
    assert_eq!(company.json("key remove ci")["amounts_removed"].as_array().unwrap().len(), 3);
    let left = company.json("limit list")["amounts"].as_array().unwrap().clone();
    assert_eq!(
        left.iter().map(|amount| amount["labels"]["key"].as_str().unwrap()).collect::<Vec<_>>(),
        ["other"; 2]
    );
}

#[test]
fn a_tenants_key_says_only_the_labels_of_a_caller() {
    const ADMIN: &str = "the-secret-of-this-test";
    let hash = hex::encode(SecretHash::of(ADMIN).0);
    let folder = tempfile::tempdir().unwrap();
    let closed = format!("[access]\nmode = \"closed\"\nadmin_hash = \"{hash}\"\n");
    let company = Company { node: Site::new(folder.path(), &closed).start(&["--bootstrap"]), folder };
    company.write("plan.yaml", PLAN);
    company.run(&format!("--token {ADMIN} plan apply plan.yaml"));
    let secret =
        company.run(&format!("--token {ADMIN} key create ci --tenant lab --with project=atlas")).stdout;
    let reserve = format!("--token {} reserve lab --route chat --amount micros=1000000", secret.trim());
    let receipt = company.json(&format!("{reserve} --label run=r1"));
    assert_eq!(
        receipt["labels"],
        json!({"department": "research", "key": "ci", "project": "atlas", "run": "r1"})
    );
    has(&company.text(&format!("{reserve} --label run=r1")), "run-cap below tenant");
    company.fails(&format!("{reserve} --label key=other"), 2, "a caller cannot set it");
}

#[test]
fn a_file_from_a_spreadsheet_gives_each_person_a_key() {
    let company = Company::start(PLAN);
    let file = "\u{feff}New people;;;\r\n\r\nE-Mail;Team;Budget (USD);Expires;Project;Room\r\n\
                ada@example.com;eng-web;1.250,50;30.06.2099;atlas;4\r\n;;;\r\n=李;;;;;\r\n";
    company.write("people.csv", file);
    let preview = company.json("key import people.csv --tenant lab --dry-run");
    has(preview["keys"][0]["expires_at"].as_str().unwrap(), "2099-07-01T00:00:00");
    for part in ["columns are ignored", "user-total", "row 6: the budget is empty"] {
        has(&preview["warnings"].to_string(), part);
    }
    assert_eq!(company.json("key list")["keys"], json!([]));

    let secrets = company.run("key import people.csv --tenant lab").stdout.replace('"', "");
    has(&secrets, "ada@example.com,eng-web,eng-web-ada-example.com,hf_eng-web-ada-example.com_");
    has(&secrets, "'=李");
    has(&company.text("key list"), "project=atlas");
    has(&company.text("quota eng-web --label key=eng-web-ada-example.com"), "250.50 USD");

    company.write("people.csv", &format!("{file}Bob;lap\r\n"));
    company.fails("key import people.csv --tenant lab", 2, "row 4: the key eng-web-ada-example.com exists");
    let added = company.json("key import people.csv --tenant lab --skip-existing");
    assert_eq!((&added["skipped"], &added["keys"][0]["id"]), (&json!(2), &json!("lap-bob")));
    has(&added["warnings"].to_string(), "tenant lap is new");
    has(&added["warnings"].to_string(), "row 7: the user has capitals");
}

#[test]
fn a_file_with_wrong_rows_names_them_all_and_makes_no_key() {
    let company = Company::start(PLAN);
    let wrong = [
        ("Ada,lab,5,", "row 2 has the key lab-ada too"),
        (",lab,5,", "it has no user"),
        ("#N/A,lab,5,", "it has the error"),
        ("bob,,5,", "it has no tenant"),
        ("cem,lab,5 €,", "the budget has the currency €"),
        ("dan,lab,-5,", "the budget is negative"),
        ("eve,lab,5,2020-01-01", "the last day 2020-01-01 has passed"),
        ("fay,lab,5,01/02/2099", "\"01/02/2099\" may have the day or the month first"),
        ("gus,lab,1,000,never", "it has more cells"),
    ];
    company.write(
        "people.csv",
        &format!("user,tenant,budget,expires\nada,lab,5,\n{}", wrong.map(|(row, _)| row).join("\n")),
    );
    let said = company.fails("key import people.csv", 2, "No key was created");
    for ((_, problem), row) in wrong.iter().zip(3..) {
        has(&said, &format!("row {row}: {problem}"));
    }
    company.write("people.csv", "user,tenant,budgte\nada,lab,5");
    company.fails("key import people.csv", 2, "row 1: the title \"budgte\" is unknown");
    assert_eq!(company.json("key list")["keys"], json!([]));
}
