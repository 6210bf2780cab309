//! Acts on a name that differs from a known one only in case, spaces or invisible characters.

use holdfast_ports::HeldPort;

use super::{Company, has, plan_with};

/// A company in which `lab` has the user `Bo@example.com` with the key `ci`. Each spelling is a user of its own.
fn start() -> Company {
    let limit =
        "  model-total: { scope: tenant+model, unit: micros, period: { limit: 9 USD, every: lifetime } }\n";
    let company = Company::start(&plan_with(limit));
    company.run("key create ci --tenant lab --user Bo@example.com --with project=apollo");
    company
}

#[test]
#[ignore = "slow"]
fn an_act_on_another_spelling_fails_and_names_the_known_one() {
    let company = start();
    company.spend("lab --label run=night", 1);
    let generation = company.generation();
    let bo = "Bo@example.com";
    let receiver = HeldPort::any().unwrap();
    let set_webhook = format!("tenant webhook set Lab --url http://{}/", receiver.address());
    for (act, code, known) in [
        ("person freeze bo@example.com --reason test", 2, bo),
        ("person unfreeze bo@example.com --reason test", 2, bo),
        ("person remove bo@example.com --reason test", 2, bo),
        ("person remove 'Bo @example.com' --reason test", 2, bo),
        ("route freeze chat --tenant Lab --reason test", 2, "lab"),
        ("route freeze chat --tenant lab --user bo@example.com --reason test", 2, bo),
        ("route freeze chat --tenant lab --label key=CI --reason test", 2, "ci"),
        ("route freeze chat --tenant lab --model 'lar ge' --reason test", 2, "large"),
        ("route freeze Chat --tenant lab --reason test", 2, "chat"),
        ("route unfreeze chat --tenant Lab --reason test", 2, "lab"),
        ("route unfreeze chat --tenant lab --user bo@example.com --reason test", 2, bo),
        ("route unfreeze Chat --tenant lab --reason test", 2, "chat"),
        ("limit set team-total 5 USD --tenant Lab", 2, "lab"),
        ("limit set user-total 5 USD --tenant lab --user bo@example.com", 2, bo),
        ("limit set key-total 5 USD --tenant lab --label key=CI", 2, "ci"),
        ("limit set model-total 5 USD --tenant lab --model Large", 2, "large"),
        ("limit set department-total 5 USD --label department=Research", 2, "research"),
        ("limit set run-cap 1 USD --tenant lab --label run=Night", 2, "night"),
        ("adjust run-cap --tenant lab --label run=Night --grant '1 USD' --reason test", 2, "night"),
        ("route freeze chat --tenant lab --label project=Apollo --reason test", 2, "apollo"),
        ("limit set QPS 5 --tenant lab", 2, "qps"),
        ("limit unset team-total --tenant Lab", 2, "lab"),
        ("limit unset user-total --tenant lab --user bo@example.com", 2, bo),
        ("limit unset Team-Total --tenant lab", 2, "team-total"),
        ("adjust team-total --tenant Lab --grant '5 USD' --reason test", 2, "lab"),
        ("adjust user-total --tenant lab --user bo@example.com --charge '5 USD' --reason test", 2, bo),
        ("tenant set Lab --limit qps=5", 2, "lab"),
        ("tenant set lab --no-limit QPS", 2, "qps"),
        ("tenant set lab --limit 'Team-Total=5 USD'", 2, "team-total"),
        ("tenant rollback Lab", 1, "lab"),
        ("tenant get Lab", 1, "lab"),
        ("tenant set Lab --remove", 2, "lab"),
        ("tenant label Lab department=sales", 2, "lab"),
        (set_webhook.as_str(), 2, "lab"),
        ("tenant webhook remove Lab", 2, "lab"),
        ("unknown resolve --tenant Lab --as-held --reason test", 2, "lab"),
        ("disputed void --tenant Lab --reason test", 2, "lab"),
        ("key rotate CI", 1, "ci"),
        ("key remove CI", 2, "ci"),
    ] {
        let answer = company.paste(&format!("holdfast {act}"));
        assert_eq!((answer.code, answer.stdout.as_str()), (code, ""), "{act}: {}", answer.stderr);
        has(&answer.stderr, &format!("differs from \"{known}\" only in case"));
    }
    let pasted = "limit set user-total 5 USD --tenant lab --user 'Bo@\u{200b}example.com'";
    company.fails(pasted, 2, "\"Bo@<U+200B>example.com\" is unknown");
    assert_eq!(company.generation(), generation);
    assert_eq!(company.json("person remove Bo@example.com --reason test")["changed"], true);
}

#[test]
fn a_twin_is_created_with_a_warning_and_can_then_be_changed() {
    let company = start();
    // A name that looks like no other can be set up before its first use.
    company.run("limit set user-total 5 USD --tenant new --user ada");

    company.write("people.csv", "user,tenant,id\nbo@example.com,lab,one\neve,lab,two\nEve,lab,three\n");
    let warnings = company.json("key import people.csv")["warnings"].clone();
    has(
        warnings[0]["problem"].as_str().unwrap(),
        "row 2: the new user \"bo@example.com\" differs from \"Bo@example.com\"",
    );
    has(warnings[1]["problem"].as_str().unwrap(), "row 4: the new user \"Eve\" differs from \"eve\"");
    company.run("person freeze bo@example.com --reason test");

    let warnings = company.run("key create CI --tenant Lab").stderr;
    has(&warnings, "warning: the new tenant \"Lab\" differs from \"lab\"");
    has(&warnings, "warning: the new key \"CI\" differs from \"ci\"");
    company.run("limit set qps 5 --tenant Lab");
    assert_eq!(company.json("key remove CI")["changed"], true);
}

#[test]
fn a_value_of_a_label_is_compared_with_the_values_that_share_its_budgets() {
    let company = start();
    let warnings = company.run("tenant label eng-web department=Research").stderr;
    has(&warnings, "the new department value \"Research\" differs from \"research\"");
    company.run("limit set department-total 5 USD --label department=Research");
    let warnings = company.run("key create two --tenant lab --with project=Apollo").stderr;
    has(&warnings, "the new project value \"Apollo\" differs from \"apollo\"");

    company.run("tenant label eng-web department=researchdepartment2027");
    company.fails("limit set department-total 5 USD --label department=ResearchDepartment2027", 2, "differs");

    company.spend("lab --label run=night", 1);
    company.run("limit set run-cap 1 USD --tenant eng-web --label run=Night");
    company.run("limit set run-cap 1 USD --tenant lab --label run=APOLLO");
}

#[test]
fn stopping_one_of_two_known_spellings_names_the_key_of_the_other() {
    let company = start();
    company.spend("lab --user bo@example.com", 1);
    for act in ["freeze", "remove"] {
        let answer = company.run(&format!("person {act} bo@example.com --reason test"));
        has(&answer.stderr, "does not stop the key ci, whose user is spelled \"Bo@example.com\"");
    }
    assert_eq!(company.json("person remove Bo@example.com --reason test").get("warnings"), None);
    assert_eq!(company.json("person remove bo@example.com --reason test").get("warnings"), None);
}

#[test]
fn a_plan_that_adds_a_twin_gets_a_warning() {
    let company = start();
    company.run("key create shop --tenant shop --user Ada");
    let records =
        "  Lab: { limits: { qps: 5 } }\n  shop: { users: { ada: { limits: { user-total: 1 USD } } } }\n";
    company.write("next.yaml", &(plan_with("") + records));
    for act in ["diff", "apply"] {
        let warnings = company.run(&format!("plan {act} next.yaml")).stderr;
        has(&warnings, "the new tenant \"Lab\" differs from \"lab\"");
        has(&warnings, "the new user \"ada\" differs from \"Ada\"");
    }
}

#[test]
fn stopping_an_unknown_person_says_that_no_key_was_stopped() {
    let company = start();
    for act in ["remove", "freeze"] {
        let answer = company.run(&format!("person {act} nobody --reason test"));
        has(&answer.stdout, "no key was stopped");
        has(&answer.stderr, "warning: nobody named \"nobody\" is known");
    }
    let report = company.json("person remove nobody --reason test");
    has(report["warnings"][0]["problem"].as_str().unwrap(), "no key is stopped");
    assert_eq!(company.json("person unfreeze nobody --reason test").get("warnings"), None);
}

#[test]
fn a_misspelled_freeze_does_not_prevent_the_right_one() {
    let company = start();
    has(
        &company.run("route freeze chat --tenant lab --model Llama --reason test").stderr,
        "no other spelling",
    );
    company.fails(
        "route unfreeze chat --tenant lab --model llama --reason test",
        2,
        "differs from \"Llama\"",
    );
    company.run("route freeze chat --tenant lab --model llama --reason test");
}

#[test]
fn an_act_that_would_miss_its_key_model_or_user_says_so() {
    let company = start();
    for act in ["route freeze chat --reason test", "limit set key-total 0 USD"] {
        company.fails(&format!("{act} --tenant eng-web --label key=ci"), 2, "belongs to the tenant \"lab\"");
    }
    let dated = company.run("limit set model-total 0 USD --tenant lab --model large-2024-08-06");
    has(&dated.stderr, "as \"large\"");
    company.spend("lab --user al", 1);
    company.spend("lab --user Al", 1);
    has(&company.run("person remove al --reason test").stderr, "does not stop the user \"Al\"");
}

#[test]
fn a_plan_warns_of_a_limit_or_model_in_another_case_and_of_every_freeze_that_it_ends() {
    let company = start();
    for tenant in 0..8 {
        company.run(&format!("route freeze chat --tenant t{tenant} --reason test"));
    }
    let limit = "  Model-Total: { scope: tenant, unit: requests, bucket: { amount: 1 }, match: { model: LARGE, region: eu } }\n";
    company.write("next.yaml", &plan_with(limit).replace("name: chat", "name: talk"));
    let warnings = company.run("plan apply next.yaml --force").stderr;
    has(&warnings, "the new limit \"Model-Total\" differs from \"model-total\"");
    has(&warnings, "\"LARGE\" misses the model \"large\"");
    assert_eq!(warnings.matches("`holdfast route freeze talk").count(), 8);
    company.fails("route freeze talk --tenant lab --region EU --reason test", 2, "differs from \"eu\"");
    let freeze = |region| {
        company.run(&format!("route freeze talk --tenant lab --region {region} --reason test")).stderr
    };
    has(&freeze("ue"), "does not name the region \"ue\"");
    assert_eq!(freeze("eu"), "");
}
