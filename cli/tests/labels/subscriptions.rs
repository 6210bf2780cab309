//! Anchors and lasting credits.

use super::{Company, PLAN, has, plan_with};

const MONTH: &str =
    "  month: { scope: tenant, unit: tokens, period: { limit: 1000, every: month, starts_on: anchor } }\n";

#[test]
fn only_the_removal_of_a_record_removes_its_anchor() {
    let company = Company::start(PLAN);
    has(
        &company.run("tenant set acme --anchor 2027-01-28T10:30:00+01:00").stderr,
        "the anchor has no effect",
    );
    company.write("next.yaml", &plan_with(MONTH));
    company.run("plan apply next.yaml");
    has(&company.text("quota acme"), "-28T09:30:00");

    company.write("printed.json", &company.run("--json tenant get acme").stdout);
    assert_eq!(company.json("tenant set acme --file printed.json")["changed"], false);
    company.write("record.yaml", "limits: { month: 5 }\n");
    company.run("tenant set acme --file record.yaml");
    has(&company.text("tenant get acme"), "the anchor 2027-01-28T09:30:00Z");
    company.run("tenant set acme --remove");
    assert!(!company.text("quota acme").contains("T09:30:00"));
}

#[test]
fn lasting_credits_need_a_tenants_budget_and_protect_it() {
    let company = Company::start(&plan_with(MONTH));
    let adjust = |words: &str| format!("adjust {words} --tenant acme --reason bought");
    company.fails(&adjust("qps --grant 5 --lasting"), 2, "period limit with the scope tenant");
    company.fails(&adjust("month --charge 5 --lasting"), 2, "only for --grant and --take");
    company.run(&adjust("month --charge 900"));
    company.run("limit set month 100 --tenant acme");
    has(&company.run(&adjust("month --grant 50")).stderr, "less than its amount");
    has(&company.text(&adjust("month --grant 500 --lasting")), "0 before, 500 after");
    assert_eq!(company.json(&adjust("month --take 100 --lasting"))["after"]["lasting"], 400);
    has(&company.text("quota acme"), "400 lasting");

    company.run("limit unset month --tenant acme");
    company.write("next.yaml", PLAN);
    company.fails("plan apply next.yaml", 3, "lasting credits of at least 400");
}
