//! Plans that are valid and cannot work.

use serde_json::Value;

use crate::common::node::Site;
use crate::common::{Answer, Dev, http, program};

const ALL: &str = "  - { name: all, match: { route: '*' } }\n";
const RATE: &str = "  rate: { scope: tenant, unit: requests, bucket: { amount: 9 } }\n";
const MONEY: &str = "  money: { scope: tenant, unit: micros, period: { limit: 5 EUR, every: day } }\n";
const PRICES: &str = "prices: { models: { large: { input: 1 EUR, output: 1 EUR } } }\n";
const SIZES: &str = "emergency: { per_gateway_max: { requests: 5 }, total_max: { requests: 9 } }";

/// The routes begin on line 4.
fn plan(routes: &str, limits: &str) -> String {
    format!("schema: admissionBudget.v1\ncurrency: EUR\nroutes:\n{routes}limits:\n{limits}")
}

fn total(name: &str, scope: &str, more: &str) -> String {
    format!("  {name}: {{ scope: {scope}, unit: tokens, period: {{ limit: 900, every: day }}, {more} }}\n")
}

/// The exit code of `plan check`, and its problems and warnings as `LINE PATH`.
fn check(plan: &str) -> (i32, Vec<String>) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, plan).unwrap();
    let answer = Answer::of(program().args(["plan", "check", "--json"]).arg(file.path()).output().unwrap());
    let document: Value = serde_json::from_str(&answer.stdout).unwrap();
    let found = ["problems", "warnings"].iter().filter_map(|key| document[key].as_array()).flatten();
    (
        answer.code,
        found.map(|found| format!("{} {}", found["line"], found["path"].as_str().unwrap())).collect(),
    )
}

#[track_caller]
fn assert_warns(plan: &str, locations: &[&str]) {
    assert_eq!(check(plan), (0, locations.iter().map(|location| (*location).to_owned()).collect()), "{plan}");
}

#[test]
fn a_route_that_earlier_ones_hide_is_refused_by_line() {
    for (earlier, later, is_hidden) in [
        (&["route: 'chat.*'"][..], "route: chat.generate", true),
        (&["route: 'chat*'"], "route: 'chat.*', model: large", true),
        (&["route: a", "route: b"], "route: [a, b]", true),
        (&["model: '*'"], "model: 'gpt-*', region: eu", true),
        (&["model: a, region: eu", "model: a, region: us"], "model: a, region: [eu, us]", true),
        (&["route: chat.generate"], "route: 'chat.*'", false),
        (&["route: a"], "route: [a, b]", false),
        // A request need not name a model.
        (&["model: '*'"], "route: a", false),
        (&[r"route: 'a\*'"], "route: 'a*'", false),
        (&["model: a, region: eu", "model: b, region: us"], "model: [a, b], region: [eu, us]", false),
    ] {
        let matches = earlier.iter().chain([&later]).enumerate();
        let routes: String =
            matches.map(|(at, of)| format!("  - name: r{at}\n    match: {{ {of} }}\n")).collect();
        let location = format!("{} routes[{}]", 4 + 2 * earlier.len(), earlier.len());
        let wanted = if is_hidden { (1, vec![location]) } else { (0, Vec::new()) };
        assert_eq!(check(&plan(&routes, RATE)), wanted, "{routes}");
    }
}

#[test]
fn what_works_only_in_part_is_warned_of_by_line() {
    let slots = |limit: u64| format!("  slots: {{ scope: tenant, unit: slots, concurrency: {limit} }}\n");
    let priced = format!("{MONEY}{PRICES}");
    let shard = format!("on_unavailable: shard\n    {SIZES}");
    for (keys, limits, locations) in [
        ("match: { model: small }", &priced, &["5 routes[0].match"][..]),
        ("match: { model: 'gpt-*' }", &priced, &["5 routes[0].match"]),
        ("match: { model: 'la*' }", &priced, &[]),
        ("match: { model: small }", &format!("{RATE}{PRICES}"), &[]),
        ("degrade: { light: { model: { large: small } } }", &priced, &["5 routes[0].degrade.light.model"]),
        ("degrade: { heavy: { model: { huge: large } } }", &priced, &[]),
        ("reservation_max: { micros: 50 }", &priced, &["5 routes[0].reservation_max"]),
        ("reservation_max: { tokens: 1 }", &priced, &["5 routes[0].reservation_max"]),
        (
            "reservation_max: { tokens: 90 }\n    execution_max: { tokens: 80 }",
            &priced,
            &["6 routes[0].execution_max"],
        ),
        ("hold_ttl: 60", &priced, &["5 routes[0].hold_ttl"]),
        (&format!("estimator: sha256:{}", "0".repeat(64)), &priced, &["5 routes[0].estimator"]),
        ("on_unavailable: shard", &slots(4), &["5 routes[0].on_unavailable"]),
        (SIZES, &slots(4), &["5 routes[0].emergency"]),
        (&format!("{shard}\n    rollout: shadow"), &slots(4), &["7 routes[0].rollout"]),
        (&shard, &slots(3), &["6 routes[0].emergency"]),
        (&shard, &slots(4), &[]),
        (&shard, &slots(0), &[]),
        ("priority: 1", &total("typo", "tenant", "match: { route: chats }"), &["7 limits.typo"]),
    ] {
        assert_warns(&plan(&format!("  - name: chat\n    {keys}\n"), limits), locations);
    }
}

#[test]
fn a_shared_limit_that_nothing_protects_is_warned_of_by_line() {
    let (global, tenant) = (total("all", "global", ""), total("each", "tenant", ""));
    let user_rate = RATE.replace("tenant", "user");
    for (limits, locations) in [
        (global.clone(), &["6 limits.all"][..]),
        (format!("{global}{tenant}"), &[]),
        (format!("{global}{RATE}"), &["6 limits.all"]),
        (format!("{global}{}", tenant.replace("900", "unlimited")), &["6 limits.all"]),
        (format!("{global}{}", total("each", "tenant", "match: { model: large }")), &["6 limits.all"]),
        (format!("{global}{}", total("one", "user", "")), &["6 limits.all"]),
        (total("all", "global", "overdraft_max: 5"), &[]),
        (global.replace("900", "unlimited"), &[]),
        ("  all: { scope: global, unit: slots, concurrency: 9, match: { route: chat } }\n".to_owned(), &[]),
        (tenant.clone(), &[]),
        (format!("{tenant}{user_rate}"), &["6 limits.each"]),
        (format!("{tenant}{}", total("one", "user", "")), &[]),
    ] {
        assert_warns(&plan(ALL, &limits), locations);
    }
    for (keys, locations) in [
        ("execution_max: { tokens: 99 }", &[][..]),
        ("debt_max: { tokens: 0 }", &[]),
        ("debt_max: { requests: 9 }", &["7 limits.all"]),
    ] {
        let routes = format!("  - {{ name: a, debt_max: {{ tokens: 9 }} }}\n  - {{ name: b, {keys} }}\n");
        assert_warns(&plan(&routes, &global), locations);
    }
}

/// A plan whose limits begin on line 6. Its labels are `department`, `run` and `job`; the last two have these keys.
fn with_labels(routes: &str, limits: &str, run: &str, job: &str) -> String {
    let labels = format!(
        "labels:\n  department: {{ from: tenant, values: [sales, research] }}\n  run: {{ from: caller, {run} }}\n  \
         job: {{ from: credential, {job} }}\n"
    );
    format!("{}{labels}", plan(routes, limits))
}

#[test]
fn shared_limits_and_shards_are_judged_with_their_labels() {
    let (group, tenant) = (total("all", "department", ""), total("each", "tenant", ""));
    let of = |name: &str, scope: &str, part: &str| total(name, scope, &format!("match: {{ {part} }}"));
    let user_rate = RATE.replace("tenant", "user");
    let in_sales = of("each", "tenant", "labels: { department: 's*' }");
    for (limits, job, locations) in [
        (group.clone(), "", &["6 limits.all"][..]),
        (format!("{group}{tenant}"), "", &[]),
        (format!("{group}{}", total("each", "tenant+key", "")), "", &["6 limits.all"]),
        (format!("{group}{}", total("each", "tenant+job", "")), "", &["6 limits.all"]),
        (format!("{group}{}", total("each", "tenant+job", "")), "required: true", &[]),
        (format!("{group}{}", of("each", "tenant", "tenant: acme")), "", &["6 limits.all"]),
        (format!("{group}{in_sales}"), "", &["6 limits.all"]),
        (format!("{}{in_sales}", of("all", "department", "labels: { department: sales }")), "", &[]),
        // A key is no whole tenant, and its limit does not protect the tenant from a user.
        (format!("{}{user_rate}", total("one", "tenant+key", "")), "", &[]),
        (
            format!("{tenant}{}{user_rate}", total("one", "tenant+job", "")),
            "required: true",
            &["6 limits.each"],
        ),
    ] {
        assert_warns(&with_labels(ALL, &limits, "", job), locations);
    }
    let shard = format!("  - {{ name: chat, on_unavailable: shard, {SIZES} }}\n");
    for (keys, locations) in [
        ("scope: department", &["4 routes[0].emergency"][..]),
        ("scope: tenant, match: { labels: { department: sales } }", &["4 routes[0].emergency"]),
        ("scope: tenant+key", &[]),
        ("scope: tenant, match: { labels: { job: night } }", &[]),
    ] {
        let slots = format!("  slots: {{ {keys}, unit: slots, concurrency: 3 }}\n");
        assert_warns(&with_labels(&shard, &slots, "", ""), locations);
    }
}

#[test]
fn values_that_end_never_or_too_early_are_warned_of() {
    let every = |period: &str| format!("period: {{ limit: 900, every: {period} }}");
    for (label, rule, keys, is_wrong) in [
        ("run", every("lifetime"), "", true),
        ("run", every("lifetime"), "idle: 1h", false),
        ("run", every("lifetime"), "values: [a, b]", false),
        // Only an operator makes new values.
        ("job", every("lifetime"), "", false),
        ("run", every("month"), "", false),
        ("run", every("month"), "idle: 7d", true),
        ("job", every("month"), "idle: 7d", true),
        ("run", every("month"), "idle: 31d", false),
        ("run", every("day"), "idle: 23h", true),
        ("run", every("day"), "idle: 24h", false),
        ("run", "bucket: { amount: 10, per: 1h, burst: 30 }".to_owned(), "idle: 2h", true),
        ("run", "bucket: { amount: 10, per: 1h, burst: 30 }".to_owned(), "idle: 3h", false),
    ] {
        let limits = format!(
            "  cap: {{ scope: tenant+{label}, unit: tokens, {rule} }}\n{}",
            total("each", "tenant", "")
        );
        assert_warns(&with_labels(ALL, &limits, keys, keys), if is_wrong { &["6 limits.cap"] } else { &[] });
    }
}

#[test]
fn a_limit_that_a_caller_escapes_by_leaving_out_a_label_is_warned_of() {
    let cap = total("cap", "tenant+run", "");
    for (limits, run, is_wrong) in [
        (cap.clone(), "", true),
        (cap.clone(), "required: true", false),
        (total("cap", "tenant+run", "match: { labels: { run: '*' } }"), "", false),
        (total("cap", "tenant+job", ""), "", false),
        (format!("{cap}{RATE}"), "", true),
        (format!("{cap}{}", total("each", "tenant", "")), "", false),
        (format!("{cap}{}", total("each", "tenant+key", "")), "", false),
        (format!("{cap}{}", total("each", "tenant", "").replace("900", "unlimited")), "", true),
        (format!("{cap}{}", total("each", "tenant", "match: { model: large }")), "", true),
        (format!("{cap}{}", total("each", "tenant", "match: { tenant: acme }")), "", true),
    ] {
        assert_warns(&with_labels(ALL, &limits, run, ""), if is_wrong { &["6 limits.cap"] } else { &[] });
    }
}

#[test]
fn a_tenant_outside_every_group_is_warned_of() {
    let tenants = "tenants:\n  acme: { labels: { department: sales } }\n  beta: {}\n  gamma: {}\n";
    let group = |more: &str| total("all", "department", &format!("overdraft_max: 5, {more}"));
    for (limit, locations) in [
        (group(""), &["9 tenants.beta"][..]),
        (group("match: { tenant: [acme, gamma] }"), &["10 tenants.gamma"]),
        (group("match: { labels: { department: '*' } }"), &[]),
        (RATE.to_owned(), &[]),
    ] {
        assert_warns(&with_labels(ALL, &format!("{limit}{tenants}"), "", ""), locations);
    }
    let required = with_labels(ALL, &format!("{RATE}{tenants}"), "", "")
        .replace("from: tenant", "from: tenant, required: true");
    assert_warns(&required, &["9 tenants.beta"]);
}

#[test]
fn a_match_on_a_tier_or_a_value_that_cannot_occur_is_warned_of() {
    for (part, locations) in [
        ("tier: [gold, 'g*']", &[][..]),
        ("tier: [gold, glod]", &["6 limits.each.match.tier"]),
        ("labels: { department: 'res*', job: any, key: any }", &[]),
        ("labels: { department: [sales, reserach] }", &["6 limits.each.match.labels.department"]),
    ] {
        let limits = format!(
            "{}tiers: {{ gold: {{ weight: 2 }} }}\n",
            total("each", "tenant", &format!("match: {{ {part} }}"))
        );
        assert_warns(&with_labels(ALL, &limits, "", ""), locations);
    }
}

#[test]
fn the_sample_plans_end_unknown_usage_within_ten_minutes() {
    let samples = [
        include_str!("../plans/three-level.yaml"),
        include_str!("../plans/up.yaml"),
        include_str!("../plans/company.yaml"),
    ];
    for route in samples.iter().flat_map(|text| holdfast_ledger::Plan::parse(text).unwrap().routes) {
        assert!(route.settle_unknown_after_ms.is_some_and(|ms| ms < 600_000), "{}", route.name);
    }
}

#[test]
fn a_cap_that_batches_share_with_chats_is_warned_of() {
    let cap = |more: &str| format!("  cap: {{ scope: tenant, unit: slots, concurrency: 128, {more} }}\n");
    let route = |pattern: &str| format!("  - {{ name: r, match: {{ route: '{pattern}' }} }}\n");
    assert_warns(&plan(&route("*"), &cap("")), &["6 limits.cap"]);
    assert_warns(&plan(&route("*"), &cap("match: { route: [chat.generate, 'batch.*'] }")), &["6 limits.cap"]);
    assert_warns(&plan(&route("*"), &cap("match: { route: batch.run }")), &[]);
    assert_warns(&plan(&route("chat.*"), &cap("")), &[]);
}

#[test]
fn the_sample_plans_have_no_warning() {
    assert_warns(include_str!("../plans/three-level.yaml"), &[]);
    assert_warns(include_str!("../plans/up.yaml"), &[]);
    assert_warns(include_str!("../plans/bench.yaml"), &[]);
    assert_warns(include_str!("../plans/company.yaml"), &[]);
    for page in [include_str!("../../docs/reference/plan.md"), include_str!("../../docs/start/install.md")] {
        let (_, rest) = page.split_once("```yaml\nschema: admissionBudget.v1").unwrap();
        assert_warns(&format!("schema: admissionBudget.v1{}", rest.split_once("```").unwrap().0), &[]);
    }
}

#[test]
fn apply_publishes_a_plan_with_warnings_and_none_with_a_hidden_route() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    let file = folder.path().join("plan.yaml");
    let apply = |routes: &str| {
        std::fs::write(&file, plan(routes, &total("all", "global", ""))).unwrap();
        node.ask(&["plan", "apply", file.to_str().unwrap()])
    };
    let refused = apply("  - { name: a, match: { route: 'b*' } }\n  - name: b\n");
    assert!(
        refused.code == 1 && refused.stderr.contains("line 5: routes[1]: is never reached"),
        "{}",
        refused.stderr
    );
    let applied = apply(ALL).document();
    assert_eq!(
        (&applied["generation"], &applied["warnings"][0]["line"]),
        (&1.into(), &6.into()),
        "{applied}"
    );
}

#[test]
fn a_request_with_33_limits_is_admitted_and_booked_on_each() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("plan.yaml");
    let limits: String = (0..33).map(|at| total(&format!("l{at}"), "tenant", "")).collect();
    std::fs::write(&file, plan(ALL, &limits)).unwrap();
    let dev = Dev::start_with(&folder.path().join("data"), &["--plan", file.to_str().unwrap()]);
    assert_eq!(dev.ask(&["plan", "apply", file.to_str().unwrap()]).code, 0);
    let chat = r#"{"model":"large","messages":[{"role":"user","content":"Hello"}],"max_tokens":20}"#;
    let gateway = dev.ready["gateway"]["addr"].as_str().unwrap();
    let reply = http::send(gateway, "POST", "/v1/chat/completions", &[("X-Tenant", "acme")], chat);
    assert_eq!(reply.status, 200, "{}", reply.body);
    dev.until("all limits have booked the chat", &["quota", "acme"], |quota| {
        let lines = quota["limits"].as_array().unwrap();
        lines.len() == 33 && lines.iter().all(|line| line["used"].as_u64() > Some(0) && line["held"] == 0)
    });
}

#[test]
fn money_without_its_currency_is_warned_of() {
    let prices = "prices:\n  models:\n    large: { input: 3, output: 10 EUR, above: { 200_000: { input: 6 } }, discount: { flex: 50 } }\n    \
                  '*': { input: 150_000, output: 0, input_max: 512 }\n";
    let limits = format!(
        "{}{RATE}{prices}tenants:\n  acme: {{ limits: {{ money: 400, rate: 9 }} }}\n",
        MONEY.replace("5 EUR", "1_500")
    );
    let locations = [
        "6 limits.money.period.limit",
        "10 prices.models.large.input",
        "10 prices.models.large.above.200_000.input",
        "13 tenants.acme.limits.money",
    ];
    assert_warns(&plan(ALL, &limits), &locations);
}

#[test]
fn a_budget_above_one_that_contains_it_is_warned_of() {
    let tenant = total("each", "tenant", "").replace("900", "901");
    for (global, locations) in [
        (total("all", "global", ""), &["7 limits.each"][..]),
        (total("all", "global", "").replace("day", "month"), &["7 limits.each"]),
        (total("all", "global", "").replace("day", "hour"), &[]),
        (total("all", "global", "match: { model: large }"), &[]),
    ] {
        assert_warns(&plan(ALL, &format!("{global}{tenant}")), locations);
    }
}

/// The text of the first warning that has these words.
#[track_caller]
fn find_warning(result: &Value, words: &str) -> String {
    let mut problems =
        result["warnings"].as_array().into_iter().flatten().filter_map(|one| one["problem"].as_str());
    problems
        .find(|problem| problem.contains(words))
        .unwrap_or_else(|| panic!("no {words:?} in {result}"))
        .to_owned()
}

#[test]
fn a_plan_that_undoes_a_price_or_ends_a_freeze_is_refused_first() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    node.publish(folder.path(), &plan(ALL, &format!("{MONEY}{PRICES}")));
    let file = folder.path().join("copy.yaml");
    let name = file.to_str().unwrap();
    let copy = node.ask_text(&["plan", "get"]);
    std::fs::write(&file, &copy).unwrap();
    assert_eq!(
        node.ask_text(&["plan", "apply", name]),
        format!("{name} changes nothing: generation 1 stays active\n")
    );

    let priced = copy.replace("large:", "small: { input: 0.01 EUR, output: 0.01 EUR }, large:");
    node.with_client(async |client| client.publish_plan(&priced, None, false, "kim").await.unwrap());
    std::fs::write(&file, copy.replace("5 EUR", "6 EUR")).unwrap();
    find_warning(&node.ask(&["plan", "diff", name]).document(), "prices.models.small");
    let refused = node.ask(&["plan", "apply", name]);
    assert!(
        refused.code != 0 && refused.stderr.contains("kim") && refused.stderr.contains("--overwrite"),
        "{}",
        refused.stderr
    );
    assert_eq!(node.ask_text(&["plan", "get"]), priced);
    let apply = ["--endpoints", node.address(), "plan", "apply", name, "--overwrite"];
    let applied = Answer::of(program().args(apply).output().unwrap());
    assert_eq!(applied.code, 0, "{}", applied.stderr);
    for line in ["~ limits.money.amount: 5 EUR -> 6 EUR", "- prices.models.small: input 0.01 EUR"] {
        assert!(applied.stdout.contains(line), "{}", applied.stdout);
    }
    assert!(applied.stderr.contains("undoes what kim published in generation 2"), "{}", applied.stderr);
    assert!(applied.stderr.contains("`holdfast plan get --generation 2`"), "{}", applied.stderr);
    assert_eq!(node.ask_text(&["plan", "get", "--generation", "2"]), priced);
    let back = node.ask(&["plan", "rollback"]).document();
    find_warning(&back, "in generation 3");
    assert_eq!(back["changes"][0]["path"], "limits.money.amount");

    node.ask(&["route", "freeze", "all", "--tenant", "acme", "--reason", "abuse"]).document();
    std::fs::write(&file, priced.replace("name: all", "name: any")).unwrap();
    assert!(node.ask(&["plan", "apply", name]).stderr.contains("add --force"));
    let warning = find_warning(
        &node.ask(&["plan", "apply", name, "--force"]).document(),
        "the freeze of --tenant acme",
    );
    let advice = Vec::from_iter(warning.split('`').nth(1).unwrap().split(' ').skip(1));
    assert_eq!(advice[..3], ["route", "freeze", "any"]);
    assert_eq!(node.ask(&advice).code, 0);
}
