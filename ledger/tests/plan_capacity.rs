//! The keys `wait_max`, `match.upstream` and `counts`.

use holdfast_ledger::Plan;
use holdfast_ledger::plan::TokenClasses;

const BUCKET: &str = "scope: global, unit: tokens, bucket: { amount: 9, per: 1m }";

fn read(limit: &str) -> Result<Plan, String> {
    let document =
        format!("schema: admissionBudget.v1\nroutes: [{{ name: chat }}]\nlimits:\n  a: {{ {limit} }}\n");
    Plan::parse(&document).map_err(|problems| problems[0].to_string())
}

#[test]
fn each_key_needs_the_new_rules_and_shows_in_a_diff() {
    let before = read(BUCKET).unwrap();
    for (keys, change) in [
        ("wait_max: 30s", "+ limits.a.wait_max: 30000 ms"),
        ("match: { upstream: 'azure*' }", "+ limits.a.match.upstream: azure*"),
        ("match: { upstream: b }, counts: { cached: 0 }", "+ limits.a.counts: { cached: 0 }"),
    ] {
        let after = read(&format!("{BUCKET}, {keys}")).unwrap();
        assert_eq!(before.diff(&after)[0].to_string(), change);
        assert_eq!(after.needs.0.unwrap().rules_version, 14);
    }
}

#[test]
fn a_budget_has_a_wait_unless_the_plan_sets_it_to_0() {
    let wait_ms = |limit: &str| {
        let plan = read(limit).unwrap();
        (plan.limits[0].wait_max_ms(), plan.needs.0.map(|need| need.rules_version))
    };
    let budget = "scope: global, unit: tokens, period: { limit: 9, every: day }";
    assert_eq!(wait_ms(budget), (Some(30_000), None));
    assert_eq!(wait_ms(&format!("{budget}, wait_max: 0")), (None, Some(17)));
    assert_eq!(wait_ms(&budget.replace("tokens", "requests")), (None, None));
    assert_eq!(wait_ms(BUCKET), (None, None));
}

#[test]
fn only_a_fast_bucket_of_tokens_is_a_rate_and_its_counts_need_rules_15() {
    let plan = read(&format!("{BUCKET}, counts: {{ cached: 0 }}")).unwrap();
    assert!(plan.limits[0].is_rate());
    assert_eq!(plan.limits[0].counts.to_string(), "{ cached: 0 }");
    assert_eq!(plan.needs.0.unwrap().rules_version, 15);
    for limit in [
        BUCKET.replace("1m", "61s"),
        BUCKET.replace("tokens", "requests"),
        BUCKET.replace("bucket: { amount: 9, per", "period: { limit: 9, every"),
        format!("{BUCKET}, match: {{ upstream: b }}"),
    ] {
        assert!(!read(&limit).unwrap().limits[0].is_rate(), "{limit}");
    }
}

#[test]
fn what_cannot_work_is_named() {
    let at_upstream = format!("{BUCKET}, match: {{ upstream: b }}");
    for (limit, wanted) in [
        (format!("{BUCKET}, wait_max: 11m"), "wait_max"),
        (format!("{BUCKET}, counts: {{ cached: 0 }}").replace("1m", "61s"), "per is at most 1m"),
        (format!("{BUCKET}, counts: {{ cached: 0 }}").replace("tokens", "requests"), "match.upstream"),
        (format!("{at_upstream}, counts: {{ outptu: 5 }}"), "output"),
        (format!("{at_upstream}, counts: {{ output: max }}"), "or max_tokens"),
        (format!("{at_upstream}, counts: {{ input: max_tokens }}"), "whole number"),
        (at_upstream.replace("global", "tenant"), "global or global+model"),
        (at_upstream.replace("upstream: b", "upstream: b, tenant: t"), "only model can"),
        (
            at_upstream.replace("bucket: { amount: 9, per", "period: { limit: 9, every"),
            "bucket or concurrency",
        ),
    ] {
        let problem = read(&limit).unwrap_err();
        assert!(problem.contains(wanted), "{limit}: {problem}");
    }
}

#[test]
fn tokens_are_weighed_as_the_provider_does() {
    let used =
        TokenClasses { input: 1_000, cached: 10_000, output: 10, reasoning: 1, ..TokenClasses::default() };
    for (counts, wanted) in [("", 11_011), ("output: max_tokens", 11_500), ("cached: 0, output: 5", 1_055)] {
        let plan = read(&format!("{BUCKET}, match: {{ upstream: b }}, counts: {{ {counts} }}")).unwrap();
        assert_eq!(plan.limits[0].counts.weigh(used, 500), wanted, "{counts}");
    }
}
