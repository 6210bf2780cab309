//! A change that gives more, or takes away what was paid for, says so.

use serde_json::json;

use super::{Company, PLAN as COMPANY, has};

const PLAN: &str = "schema: admissionBudget.v1
unit_name: credits
routes: [{ name: chat }]
limits:
  month: { scope: tenant, unit: credits, period: { limit: 1000, every: lifetime } }
  own: { scope: tenant+key, unit: credits, period: { limit: unlimited, every: lifetime } }
  day: { scope: tenant, unit: requests, bucket: { amount: 10, per: 1d } }
allowed_models:
  cheap: { match: { tier: trial }, models: [small] }
tiers:
  free: {}
  trial: { limits: { month: 10 } }
  pro: { limits: { month: 100000 } }
defaults: { tier: free }
";

impl Company {
    /// What `plan diff` and then `plan apply` print for a new plan.
    fn replace_plan(&self, plan: &str) -> [String; 2] {
        self.write("next.yaml", plan);
        ["diff", "apply --force --overwrite"]
            .map(|command| self.run(&format!("plan {command} next.yaml")))
            .map(|answer| answer.stdout + &answer.stderr)
    }

    fn find_orphans(&self) -> String {
        self.paste("holdfast doctor").stdout.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    fn read_limit(&self, tenant: &str, limit: &str) -> serde_json::Value {
        let quota = self.json(&format!("quota {tenant}"));
        quota["limits"].as_array().unwrap().iter().find(|row| row["id"] == limit).unwrap().clone()
    }
}

#[test]
fn a_renamed_tier_names_its_customers() {
    let company = Company::start(PLAN);
    for number in 1..=7 {
        company.run(&format!("tenant set customer-{number} --tier pro"));
    }
    assert!(!company.find_orphans().contains("lacks"));
    for text in company.replace_plan(&PLAN.replace("pro:", "team:")) {
        has(&text, "lacks the tier pro, which is used by 7 tenants: \"customer-1\",");
        has(&text, "and 2 more. They get the tier free instead");
        has(&text, "holdfast tenant set NAME --tier TIER");
    }
    has(&company.find_orphans(), "lacks the tier pro, which is used by 7 tenants");
    has(&company.text("tenant list"), "customer-1 record pro (not in the plan)");
    for text in company.replace_plan(&PLAN.replace("pro:", "team:").replace("1000,", "2000,")) {
        assert!(!text.contains("lacks"), "only the plan that removes a name warns: {text}");
    }
    company.run("tenant set customer-1 --tier team");
    has(&company.run("plan rollback --to 1").stderr, "lacks the tier team, which is used by 1 tenant:");
}

#[test]
fn every_kind_of_name_is_missed() {
    let company = Company::start(COMPANY);
    company.run("tenant set lab --limit qps=5");
    company.run("limit set run-cap 7 USD --tenant lab --label run=a");
    company.run("key create ci --tenant lab --with project=atlas");
    company.run("tenant label new department=sales");
    company.run("route freeze chat --tenant gone --reason test");
    let without_atlas = COMPANY.replace("from: credential", "from: credential, values: [zeus]");
    has(
        &company.replace_plan(&without_atlas)[0],
        "lacks the value atlas of the label project, which is used by 1 key: \"ci\"",
    );
    company.replace_plan(COMPANY);
    let renamed = [
        ("qps", "rps"),
        ("run-cap", "job-cap"),
        ("project", "product"),
        ("department", "unit"),
        ("name: chat", "name: all"),
    ]
    .into_iter()
    .fold(COMPANY.to_owned(), |plan, (old, new)| plan.replace(old, new));
    let [diff, apply] = company.replace_plan(&renamed);
    let doctor = company.find_orphans();
    for name in ["limit qps", "limit run-cap", "label project", "label department"] {
        for text in [&diff, &apply, &doctor] {
            has(text, &format!("lacks the {name}, which is used by 1 "));
        }
    }
    has(&doctor, "lacks the route chat, which is used by 1 freeze");
}

#[test]
fn a_removed_value_names_its_tenants_and_amounts() {
    let plan = PLAN.replace("limits:\n", "labels: { unit: { from: tenant, values: [sales] } }\nlimits:\n  group: { scope: unit, unit: credits, period: { limit: 900, every: lifetime } }\n");
    let company = Company::start(&plan);
    company.run("tenant label acme unit=sales");
    company.run("limit set group 10 --label unit=sales");
    let [diff, apply] = company.replace_plan(&plan.replace("sales", "revenue"));
    for text in [diff, apply, company.find_orphans()] {
        has(&text, "lacks the value sales of the label unit, which is used by 1 tenant");
        has(&text, "lacks the value sales of the label unit, which is used by 1 override");
    }
}

#[test]
fn a_renamed_tier_brings_no_advice_against_a_record() {
    let company = Company::start(PLAN);
    company.run("tenant set acme --tier pro --limit month=5000");
    company.write("next.yaml", &PLAN.replace("pro:", "paid:"));
    assert_eq!(company.json("plan apply next.yaml --force --overwrite")["hidden"], json!(null));
}

#[test]
fn a_restriction_that_leaves_an_entry_of_the_plan_is_missed() {
    let entry = |limits: &str| format!("{PLAN}tenants: {{ listed: {{ limits: {{ {limits} }} }} }}\n");
    let company = Company::start(&entry("month: 60, day: 5"));
    company.run("key create listed-ci --tenant listed");
    assert!(!company.replace_plan(&entry("month: 70, day: 5"))[1].contains("gives more"));
    for text in company.replace_plan(&entry("day: 5")) {
        has(&text, "month is 1000 instead of 70");
    }
}

#[test]
fn reopening_leaves_an_earlier_freeze_and_a_close_names_dry_runs() {
    let company = Company::start(PLAN);
    company.run("route freeze chat --tenant acme --reason fraud");
    company.run("route freeze chat --tenant acme --user ada --reason 'closed: account'");
    company.run("tenant close acme --reason ended");
    has(&company.run("tenant reopen acme --reason paid").stderr, "still has 2 freezes");
    company.fails("reserve acme --route chat", 3, "frozen");
    company.write("next.yaml", &PLAN.replace("name: chat", "name: chat, rollout: shadow"));
    company.run("plan apply next.yaml --force");
    has(&company.run("tenant close acme --reason ended").stderr, "may still pass on chat");
}

#[test]
fn advice_takes_nobody_out_of_a_tier() {
    let company = Company::start(PLAN);
    company.run("tenant set acme --tier pro");
    company.run("tenant set beta --tier pro --limit month=5000");
    company.run("tenant set gamma --tier pro");
    company.run("limit set month 7000 --tenant gamma");
    let more_for_free = PLAN.replace("1000,", "2000,");
    for text in company.replace_plan(&more_for_free) {
        assert!(!text.contains("does not become"), "{text}");
    }
    company.write(
        "next.yaml",
        &(more_for_free.replace("100000", "200000") + "tenants: { acme: { limits: { day: 20 } } }\n"),
    );
    let hidden =
        company.json("plan apply next.yaml --force --overwrite")["hidden"].as_array().unwrap().clone();
    assert_eq!(hidden.len(), 3, "{hidden:?}");
    for change in hidden {
        assert_eq!(company.paste(change["remove"].as_str().unwrap()).code, 0, "{change}");
    }
    for tenant in ["acme", "beta", "gamma"] {
        assert_eq!(company.read_limit(tenant, "month")["limit"], 200_000, "{tenant}");
    }
    assert_eq!(company.read_limit("acme", "day")["limit"], 20);
}

#[test]
fn a_removed_restriction_names_the_keys_that_get_more() {
    let company = Company::start(&format!("{PLAN}tenants: {{ listed: {{ tier: trial }} }}\n"));
    for tenant in ["new", "unused"] {
        company.run(&format!("tenant set {tenant} --tier trial"));
    }
    company.run("key create new-ci --tenant new --budget own=5");
    company.run("key create listed-ci --tenant listed");
    assert_eq!(company.run("tenant set unused --remove").stderr, "");

    let removed = company.run("tenant set new --remove").stderr;
    has(
        &removed,
        "gives more to 1 working key of \"new\" (\"new-ci\"): month is 1000 instead of 10; the list of models cheap no longer applies",
    );
    has(&removed, "holdfast tenant close new --reason TEXT");
    has(
        &company.run("limit unset own --tenant new --label key=new-ci").stderr,
        "own is unlimited instead of 5",
    );
    assert_eq!(company.run("tenant set new --limit month=20").stderr, "");
    assert_eq!(company.run("tenant set new --limit month=30").stderr, "", "a raise is no surprise");
    has(&company.run("tenant set new --no-limit month").stderr, "month is 1000 instead of 30");
    for text in company.replace_plan(PLAN) {
        has(&text, "the plan gives more to 1 working key of \"listed\"");
    }
}

#[test]
fn a_closed_tenant_has_no_keys_and_keeps_its_usage() {
    let company = Company::start(
        &PLAN.replace("[{ name: chat }]", "[{ name: embed, match: { route: embed } }, { name: chat }]"),
    );
    company.run("key create trial-ci --tenant trial --budget own=5");
    company.run("key create other-ci --tenant other");
    company.run("report trial --route chat --amount credits=7");
    company.fails("tenant close Trial --reason ended", 2, "\"trial\"");
    assert_eq!(company.json("tenant close trial --reason ended")["keys_removed"], json!(["trial-ci"]));
    assert_eq!(company.json("tenant close trial --reason ended")["changed"], false);
    for route in ["chat", "embed"] {
        company.fails(&format!("reserve trial --route {route}"), 3, "frozen");
    }
    assert!(!company.text("key list").contains("trial-ci") && company.text("key list").contains("other-ci"));
    has(&company.text("limit list"), "no amounts found");
    has(&company.text("usage report --by tenant"), "trial");
    company.run("tenant reopen trial --reason paid");
    company.run("reserve trial --route chat");
}

#[test]
fn a_payment_counts_once() {
    let company = Company::start(PLAN);
    for tenant in ["acme", "acme", "beta"] {
        company.run(&format!("adjust month --tenant {tenant} --grant 5000 --reason paid --key pi_1"));
        assert_eq!(company.read_limit(tenant, "month")["limit"], 6_000);
    }
    company.fails(
        "adjust month --tenant acme --grant 9000 --reason paid --key pi_1",
        3,
        "has booked another adjustment",
    );
    let id = company.json("report acme --route chat --amount credits=70")["id"].as_str().unwrap().to_owned();
    for amount in ["credits=20", "'20 credits'"] {
        company.run(&format!("usage refund {id} --amount {amount} --reason goodwill --key re_1"));
        assert_eq!(company.read_limit("acme", "month")["used"], 50);
    }
}

#[test]
fn a_pause_does_not_refill_a_bucket() {
    let company = Company::start(PLAN);
    company.run("report acme --route chat --amount requests=7");
    company.run("limit set day 0 --tenant acme");
    company.run("limit unset day --tenant acme");
    assert_eq!(company.read_limit("acme", "day")["remaining"], 3);
}

#[test]
fn small_mistakes_are_named() {
    let company = Company::start(PLAN);
    company.write("bare.yaml", &PLAN.replace("per: 1d", "per: 60"));
    let bare = company.run("plan check bare.yaml");
    has(&(bare.stdout + &bare.stderr), "limits.day.bucket.per: is 60 ms");
    company.write("colon.yaml", &format!("{PLAN}refusal_advice: upgrade here: https://example.com\n"));
    company.fails("plan check colon.yaml", 1, "put it in quotes");
    company.write(
        "space.yaml",
        &PLAN.replace("unit_name: credits\n", "unit_name:\u{a0}credits\n\n# a\n# b\n\n"),
    );
    company.fails("plan check space.yaml", 1, "line 2: document: has a non-breaking space");

    company.write("keys.csv", "user,team,budget\nada,acme,1500 credits\nbo,acme,20\n");
    let keys = company.text("key import keys.csv --dry-run");
    assert!(keys.contains("1500 credits") && keys.contains("20 credits"), "{keys}");
    company.run("limit set month 1500 credits --tenant acme");
    company.run("adjust month --tenant acme --grant '500 credits' --reason paid");
    assert_eq!(company.read_limit("acme", "month")["limit"], 2_000);

    let shard = company.json("shard issue --limiter old --tenant acme --route chat --amount credits=100");
    let close = format!("shard close {} --actual credits=5000 --reason moved", shard["id"].as_str().unwrap());
    company.fails(&close, 2, "counts as used in full");
    company.run(&close.replace("--actual credits=5000", "--unknown"));

    let resolved = company.run("unknown resolve --gateway nobody --as-held --reason lost");
    has(&resolved.stderr, "no gateway named nobody is known");
}
