//! Closes of tenants, freezes for all routes, and what the lists say of them.

use serde_json::{Value, json};

use super::{Company, PLAN, has};
use crate::common::node::Site;

fn add_route(company: &Company) -> String {
    company.write(
        "next.yaml",
        &PLAN.replace("routes:\n", "routes:\n  - { name: new, match: { route: new } }\n"),
    );
    company.run("plan apply next.yaml").stderr
}

fn list_events(company: &Company) -> Vec<Value> {
    company.run("--json events").stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_close_and_a_freeze_each_last_until_they_are_undone() {
    let company = Company::start(PLAN);
    for route in ["chat", "'*'"] {
        let freeze = format!("{route} --tenant lab --reason fraud");
        company.run(&format!("route freeze {freeze}"));
        assert_eq!(company.json("tenant close lab --reason ended")["changed"], true);
        company.run(&format!("route unfreeze {freeze}"));
        company.fails("reserve lab --route chat", 3, "frozen");

        assert_eq!(company.json(&format!("route freeze {freeze}"))["changed"], true);
        assert_eq!(company.json("tenant reopen lab --reason paid")["freezes_left"], 1);
        company.fails("reserve lab --route chat", 3, "frozen");
        company.run(&format!("route unfreeze {freeze}"));
        company.run("reserve lab --route chat");
    }
    let events = list_events(&company);
    let of_kind =
        |kind| events.iter().filter(|event| event["kind"] == kind && event["tenant"] == "lab").count();
    assert_eq!([of_kind("TENANT_CLOSED"), of_kind("TENANT_REOPENED")], [2, 2]);
}

#[test]
fn nobody_escapes_through_a_new_route() {
    let company = Company::start(PLAN);
    company.run("key create ada-laptop --tenant eng-web --user ada");
    company.run("tenant close lab --reason ended");
    company.run("person freeze ada --reason left");
    company.run("route freeze '*' --tenant eng-web --label key=ci --reason leaked");
    assert!(!add_route(&company).contains("route freeze"));
    for subject in ["lab", "eng-web --user ada", "eng-web --label key=ci"] {
        company.fails(&format!("reserve {subject} --route new"), 3, "frozen");
    }
    company.run("tenant reopen lab --reason paid");
    has(&company.run("person unfreeze ada --tenant eng-web --reason another").stderr, "still frozen");
    for subject in ["lab", "eng-web --user ada"] {
        company.run(&format!("reserve {subject} --route new"));
    }
}

#[test]
fn tenants_and_keys_show_that_they_are_stopped() {
    let company = Company::start(PLAN);
    company.run("tenant label solo department=sales");
    assert!(!company.text("tenant get solo").contains("removed"));
    let reason = "x".repeat(1_020);
    company.run(&format!("tenant close gone --reason {reason}"));
    has(&company.text("tenant get gone"), "The tenant is closed since");
    assert_eq!(company.json("tenant get gone")["closed"]["reason"], reason);
    has(&company.text("tenant list"), "gone close closed");
    assert_eq!(company.json("tenant list")["closed_tenants"][0]["tenant"], "gone");

    has(&company.run("key create late --tenant gone").stderr, "its tenant is closed");
    company.run("key create bo-1 --tenant lab --user bo");
    company.run("person remove bo --reason left");
    has(&company.run("key create bo-2 --tenant lab --user bo").stderr, "this key does not work");

    company.run("key create ci --tenant lab");
    company.run("route freeze chat --tenant lab --label key=ci --reason leaked");
    has(&company.text("key list"), "frozen on chat");
    company.run("key remove ci");
    assert!(!company.run("key create ci --tenant lab").stderr.contains("freeze"));
    company.run("reserve lab --route chat --label key=ci");

    add_route(&company);
    company.run("route freeze new --tenant solo --reason abuse");
    has(&company.run("key create one --tenant solo").stderr, "refused on the route \"new\"");
    company.run("route freeze chat --tenant solo --reason abuse");
    has(&company.run("key create both --tenant solo").stderr, "are refused, because a freeze");
}

#[test]
fn the_events_of_a_key_say_what_has_changed() {
    let company = Company::start(PLAN);
    for command in ["create ci --tenant lab --expires-in 30d", "expiry ci --never", "rotate ci"] {
        company.run(&format!("key {command}"));
    }
    let events = list_events(&company);
    let of_key = events.iter().filter(|event| event["credential"] == "ci");
    let changes: Vec<Value> =
        of_key.map(|event| json!([event["change"], event["expires_at"].is_string()])).collect();
    assert_eq!(changes, [json!(["created", true]), json!(["expiry", false]), json!(["rotated", false])]);
    has(&company.text("events"), "new expiry, never expires");
}

#[test]
fn a_close_and_a_persons_freeze_outlast_the_upgrade() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    let node = site.start(&["--bootstrap", "--rules-version", "16"]);
    node.publish(folder.path(), PLAN);
    node.stop();
    let company = Company { node: site.start(&[]), folder };
    company.run("key create ada-laptop --tenant eng-web --user ada");
    for command in ["tenant close lab", "tenant close back", "person freeze ada"] {
        assert_eq!(company.json(&format!("{command} --reason ended"))["changed"], true);
    }
    company.fails("reserve back --route chat", 3, "frozen");
    assert_eq!(company.json("tenant reopen back --reason paid")["changed"], true);
    company.run("reserve back --route chat");

    assert_eq!(company.json("tenant get lab")["closed"]["reason"], "ended");

    company.run("upgrade finish");
    assert_eq!(company.json("tenant get lab")["closed"]["reason"], "ended");
    add_route(&company);
    for (subject, undo) in [("lab", "tenant reopen lab"), ("eng-web --user ada", "person unfreeze ada")] {
        company.fails(&format!("reserve {subject} --route new"), 3, "frozen");
        company.run(&format!("{undo} --reason back"));
        company.run(&format!("reserve {subject} --route chat"));
    }
}

#[test]
fn a_freeze_that_may_miss_its_requests_says_so() {
    let company = Company::start(PLAN);
    has(
        &company.run("route freeze '*' --tenant lab --label key=nobody --reason r").stderr,
        "no key has the id",
    );
    company.write("dry.yaml", &PLAN.replace("name: chat,", "name: chat, rollout: shadow,"));
    company.fails("plan apply dry.yaml", 3, "a dry run refuses nothing");
    company.run("plan apply dry.yaml --force");
    for command in ["route freeze '*' --tenant lab", "tenant close lab"] {
        has(&company.run(&format!("{command} --reason r")).stderr, "may still pass on chat");
    }
    assert!(!company.run("key create late --tenant lab").stderr.contains("refused"));
}

#[test]
fn a_balance_refuses_only_if_all_of_its_requests_are_frozen() {
    let company = Company::start(PLAN);
    add_route(&company);
    for (freeze, refuses) in
        [("'*' --model large", json!(null)), ("chat", json!(null)), ("new", json!("frozen"))]
    {
        company.run(&format!("route freeze {freeze} --tenant lab --reason r"));
        let quota = company.json("quota lab");
        let balance =
            quota["limits"].as_array().unwrap().iter().find(|row| row["level"] == "tenant").unwrap();
        assert_eq!((&balance["frozen"], &balance["refuses"]), (&json!(true), &refuses), "{freeze}");
    }
}

#[test]
fn a_balance_refuses_if_all_that_its_limit_matches_is_frozen() {
    let limit = |id, matches| {
        format!(
            "  {id}: {{ scope: tenant, match: {matches}, unit: requests, period: {{ limit: 9, every: year }} }}\n"
        )
    };
    let limits = [("a", "{ model: large }"), ("b", "{ model: 'large*' }"), ("c", "{ route: chat }")];
    let plan = super::plan_with(&limits.map(|(id, matches)| limit(id, matches)).concat());
    let company =
        Company::start(&plan.replace("prices:\n", "  - { name: rest, match: { route: '*' } }\nprices:\n"));
    for (freeze, expected) in [("'*' --model large", vec!["a"]), ("chat", vec!["a", "c"])] {
        company.run(&format!("route freeze {freeze} --tenant lab --reason r"));
        let quota = company.json("quota lab");
        let stopped = quota["limits"].as_array().unwrap().iter().filter(|row| row["refuses"] == "frozen");
        assert_eq!(Vec::from_iter(stopped.map(|row| row["id"].as_str().unwrap())), expected, "{quota}");
    }
}

#[test]
fn a_new_key_that_will_be_refused_says_why() {
    let plan = PLAN.replace("from: tenant", "from: tenant, required: true");
    let company = Company::start(&plan.replace("from: credential", "from: credential, required: true"));
    for (command, why) in [
        ("create a --tenant lab", "it lacks the label project"),
        ("create b --tenant new --with project=p", "its tenant lacks the label department"),
        ("create c --tenant lab --with project=p --budget key-total=0", "nothing is left of key-total"),
        ("rotate c --without project", "it lacks the label project"),
    ] {
        has(&company.run(&format!("key {command}")).stderr, why);
    }
    assert!(!company.run("key rotate a --with project=p").stderr.contains("refused"));
}
