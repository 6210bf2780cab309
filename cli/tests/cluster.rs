//! The commands against a real cluster: JSON and exit codes.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use holdfast_client::v1;
use holdfast_ledger::plan::TenantRecord;
use serde_json::Value;

use crate::common;
use crate::common::node::Site;
use crate::common::stalls::check_without_stall;
use crate::common::{Answer, Dev, program};

const ROUTE: [&str; 2] = ["--route", "chat.generate"];

/// One limit and no rate, so that no test depends on its speed.
const MONTH_OF_1000: &str = "
schema: admissionBudget.v1
routes:
  - name: chat.generate
limits:
  month-tokens:
    scope: tenant
    unit: tokens
    period: { limit: 1000, every: month }
";

fn reserve(dev: &Dev, args: &[&str]) -> common::Answer {
    reserve_at(dev, 1, args)
}

fn line<'a>(quota: &'a Value, limit: &str) -> &'a Value {
    quota["limits"].as_array().unwrap().iter().find(|line| line["id"] == limit).unwrap()
}

#[test]
fn the_life_of_a_reservation() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));

    let held = reserve(&dev, &["acme", "--user", "ada", "--amount", "tokens=1200"]).document();
    let id = held["id"].as_str().unwrap();
    assert_eq!((&held["state"], &held["tier"]), (&"RESERVED".into(), &"NORMAL".into()));
    assert_eq!(held["reserved"]["tokens"], 1200);
    let again = reserve(&dev, &["acme", "--user", "ada", "--amount", "tokens=1200", "--id", id]).document();
    assert_eq!(again["reserved_revision"], held["reserved_revision"], "the same receipt");
    let other = reserve(&dev, &["acme", "--user", "ada", "--amount", "tokens=1201", "--id", id]);
    assert_eq!(other.code, 3, "the same id for something else: {}", other.stderr);
    assert!(other.stderr.contains("CONFLICT") && other.stdout.is_empty());

    let early = dev.ask(&["settle", id, "--operation", "op-1", "--actual", "tokens=800"]);
    assert_eq!(early.code, 3);
    assert!(early.stderr.contains("WRONG_STATE"), "{}", early.stderr);
    assert_eq!(dev.ask(&["start", id, "--operation", "op-1"]).document()["state"], "STARTED");
    assert_eq!(dev.ask(&["start", id, "--operation", "op-2"]).code, 3);
    assert_eq!(dev.ask(&["release", id]).code, 3, "a started one cannot be released");
    let settled = dev.ask(&["settle", id, "--operation", "op-1", "--actual", "tokens=800"]).document();
    assert_eq!((&settled["state"], &settled["actual"]["tokens"]), (&"SETTLED".into(), &800.into()));
    assert_eq!(dev.ask(&["settle", id, "--operation", "op-1", "--actual", "tokens=801"]).code, 3);
    assert_eq!(dev.ask(&["get", id]).document()["state"], "SETTLED");

    let quota = dev.ask(&["quota", "acme", "--user", "ada"]).document();
    let tokens = line(&quota, "tenant-tokens-month");
    assert_eq!((&tokens["used"], &tokens["held"]), (&800.into(), &0.into()));
    assert_eq!(tokens["remaining"], 50_000_000 - 800);
    assert_eq!(line(&quota, "user-requests-day")["used"], 1);
    let all = dev.ask(&["quota", "--global"]).document();
    assert_eq!((&all["tenant"], &line(&all, "global-tokens-month")["used"]), (&Value::Null, &800.into()));
    let top = dev.ask(&["top"]).document();
    assert_eq!((&top["limit"], &top["used"]), (&"tenant-tokens-month".into(), &800.into()));
    let first = &top["lines"][0];
    assert_eq!(
        (&first["tenant"], &first["used"], &first["share"]),
        (&"acme".into(), &800.into(), &1.0.into())
    );
    let top = dev.ask(&["top", "users", "--tenant", "acme"]).document();
    assert_eq!((&top["limit"], &top["lines"][0]["user"]), (&"user-requests-day".into(), &"ada".into()));
    top_is_refreshed_until_it_is_interrupted(&dev);

    let history = dev.until("the index has it", &["history", id], |found| found["entries"][0].is_object());
    let entries = history["entries"].as_array().unwrap();
    assert!(entries.iter().all(|entry| entry["reservation"]["id"] == id), "{history}");

    let month = held["legs"].as_array().unwrap().iter().find(|leg| leg["limit"] == "tenant-tokens-month");
    assert_eq!(month.unwrap()["reset_at"], tokens["reset_at"], "the receipt says when it resets");

    let given_up = reserve(&dev, &["acme", "--amount", "tokens=5"]).document();
    let id = given_up["id"].as_str().unwrap();
    assert_eq!(dev.ask(&["release", id]).document()["state"], "RELEASED");
    let never = holdfast_ledger::ReservationId::from_parts(now_ms(), 7).to_string();
    assert_eq!(dev.ask(&["get", &never]).code, 1);
    assert_eq!(dev.ask(&["release", &never]).document()["tombstone"], true);
    let late = reserve(&dev, &["acme", "--amount", "tokens=5", "--id", &never]);
    assert_eq!(late.code, 3, "the id is closed: {}", late.stderr);
}

fn top_is_refreshed_until_it_is_interrupted(dev: &Dev) {
    let mut command = program();
    command.args(["--endpoints", &dev.node(1, "client"), "top", "--watch"]);
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let tables = lines.filter(|line| line.starts_with("tenant-tokens-month: 800 tokens used")).take(2);
    assert_eq!(tables.count(), 2);
    assert!(Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap().success());
    assert_eq!(child.wait().unwrap().code(), Some(0));
}

#[test]
#[ignore = "slow"]
fn less_than_asked_estimates_unknowns_and_freezes() {
    let folder = tempfile::tempdir().unwrap();
    let plan = folder.path().join("plan.yaml");
    std::fs::write(&plan, MONTH_OF_1000).unwrap();
    let dev = Dev::start_with(&folder.path().join("data"), &["--plan", &plan.display().to_string()]);
    let args = ["acme", "--amount", "tokens=5000", "--min", "tokens=10", "--key", "order-7"];
    let granted = reserve(&dev, &args).document();
    assert_eq!((&granted["reserved"]["tokens"], &granted["asked"]["tokens"]), (&1000.into(), &5000.into()));
    assert_eq!(granted["idempotency_key"], "order-7");
    let again = reserve(&dev, &args).document();
    assert_eq!(again["id"], granted["id"], "the key returns the first reservation");
    let id = granted["id"].as_str().unwrap();
    dev.ask(&["start", id, "--operation", "op"]).document();
    let guessed = dev.ask(&["settle", id, "--operation", "op", "--estimated"]).document();
    assert_eq!((&guessed["estimated"], &guessed["actual"]["tokens"]), (&true.into(), &1000.into()));
    let corrected = dev.ask(&["correct", id, "--operation", "op", "--actual", "tokens=400"]).document();
    assert_eq!(corrected["correction"]["actual"]["tokens"], 400);
    assert_eq!(dev.ask(&["correct", id, "--operation", "op", "--actual", "tokens=401"]).code, 3);
    // The index is updated shortly after the ledger.
    let timeout = std::time::Instant::now() + std::time::Duration::from_secs(30);
    loop {
        let history = dev.ask(&["history", id]).document();
        let last = history["entries"].as_array().unwrap().last().cloned().unwrap_or_default();
        if last["reservation"]["correction"]["actual"]["tokens"] == 400 {
            break;
        }
        assert!(std::time::Instant::now() < timeout, "the correction never came: {history}");
    }

    assert_eq!(dev.ask(&["unknown", "list"]).document()["unknown"].as_array().unwrap().len(), 0);
    let never = holdfast_ledger::ReservationId::from_parts(now_ms(), 8).to_string();
    let nothing = dev.ask(&["unknown", "resolve", &never, "--actual", "tokens=1", "--reason", "asked"]);
    assert_eq!(nothing.code, 1, "{}", nothing.stderr);

    let lost = reserve(&dev, &["acme", "--amount", "tokens=100"]).document();
    let id = lost["id"].as_str().unwrap();
    let renewed = dev.ask(&["renew", id, "--for", "26h"]).document();
    assert!(renewed["expires_at_ms"].as_u64() > lost["expires_at_ms"].as_u64(), "{renewed}");
    assert_eq!(dev.ask(&["renew", id, "--for", "27h"]).code, 2, "over the route's maximum");
    assert_eq!(dev.ask(&["unknown", "report", id, "--operation", "op-9"]).code, 3, "nothing runs yet");
    dev.ask(&["start", id, "--operation", "op-9"]).document();
    let reported = dev.ask(&["unknown", "report", id, "--operation", "op-9"]).document();
    assert_eq!(reported["state"], "USAGE_UNKNOWN");
    let listed = dev.ask(&["unknown", "list", "--tenant", "acme"]).document();
    assert_eq!(listed["unknown"][0]["receipt"]["id"], id);
    let word = ["unknown", "resolve", id, "--actual", "tokens=60", "--reason", "seen in the provider's log"];
    let resolved = dev.ask(&word).document();
    assert_eq!((&resolved["state"], &resolved["actual"]["tokens"]), (&"SETTLED".into(), &60.into()));
    assert_eq!(dev.ask(&["renew", id, "--for", "1m"]).code, 3, "it has ended");

    let freeze = ["--tenant", "acme", "--reason", "abuse"];
    let route = |what: &str| dev.ask(&[&["route", what, "chat.generate"][..], &freeze[..]].concat());
    let typo = dev.ask(&["route", "freeze", "chat", "--tenant", "acme", "--reason", "abuse"]);
    assert!(typo.code == 2 && typo.stderr.contains("plan: chat.generate."), "{}", typo.stderr);
    assert_eq!(route("freeze").document()["changed"], true);
    let quota = dev.ask_text(&["quota", "acme"]);
    assert!(quota.contains("abuse") && !quota.contains("frozen"), "who and why, and no limit: {quota}");
    let frozen = reserve(&dev, &["acme", "--amount", "tokens=1"]);
    assert!(frozen.code == 3 && frozen.stderr.contains("frozen"), "{}", frozen.stderr);
    assert_eq!(route("unfreeze").document()["changed"], true);
    assert_eq!(reserve(&dev, &["acme", "--amount", "tokens=1"]).code, 0);
}

#[test]
fn refusals_have_their_exit_code_and_leave_stdout_empty() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    let old = "01ARZ3NDEKTSV4RRFFQ69G5FAV";
    for (args, code, word) in [
        (&["acme", "--amount", "tokens=0"][..], 2, "tokens"),
        (&["acme", "--amount", "tokens=200001"], 2, "tokens"),
        (&["bad\nname", "--amount", "tokens=1"], 2, "tenant"),
        (&["acme", "--amount", "tokens=1", "--id", old], 3, "ID_TOO_OLD"),
    ] {
        let answer = reserve(&dev, args);
        assert_eq!(answer.code, code, "{args:?}: {}", answer.stderr);
        assert!(answer.stderr.contains(word), "{args:?}: {}", answer.stderr);
        assert_eq!(answer.stdout, "");
    }
}

#[test]
fn the_ladder_is_climbed_to_its_end() {
    let folder = tempfile::tempdir().unwrap();
    let plan = folder.path().join("plan.yaml");
    std::fs::write(&plan, MONTH_OF_1000).unwrap();
    let dev = Dev::start_with(&folder.path().join("data"), &["--plan", &plan.display().to_string()]);
    for number in 1..=10 {
        let tier = match number {
            1..8 => "NORMAL",
            8..10 => "DEGRADED_LIGHT",
            _ => "DEGRADED_HEAVY",
        };
        let admitted = reserve(&dev, &["demo", "--amount", "tokens=100"]).document();
        assert_eq!(admitted["tier"], tier, "request {number}");
        // The last one stays held.
        if number < 10 {
            let id = admitted["id"].as_str().unwrap();
            dev.ask(&["start", id, "--operation", id]).document();
            dev.ask(&["settle", id, "--operation", id, "--actual", "tokens=100"]).document();
        }
    }
    let answer = reserve(&dev, &["demo", "--amount", "tokens=1"]);
    assert_eq!((answer.code, answer.stdout.as_str()), (3, ""));
    assert!(answer.stderr.contains("month-tokens") && answer.stderr.contains("held"), "{}", answer.stderr);
    let never = reserve(&dev, &["demo", "--amount", "tokens=1001"]);
    assert!(never.code == 3 && never.stderr.contains("Waiting does not help"), "{}", never.stderr);
}

#[test]
#[ignore = "slow"]
fn operators_adjust_and_events_tell() {
    let folder = tempfile::tempdir().unwrap();
    let plan = folder.path().join("plan.yaml");
    let money =
        "  month-money:\n    scope: tenant\n    unit: micros\n    period: { limit: 100 EUR, every: month }\n";
    std::fs::write(&plan, format!("{MONTH_OF_1000}{money}currency: EUR\n")).unwrap();
    let dev = Dev::start_with(&folder.path().join("data"), &["--plan", &plan.display().to_string()]);
    let adjust = |args: &[&str]| {
        let of_acme = ["adjust", "month-tokens", "--tenant", "acme", "--reason", "ticket 7"];
        dev.ask(&of_acme.into_iter().chain(args.iter().copied()).collect::<Vec<_>>())
    };
    let set = adjust(&["--set-used", "950"]).document();
    assert_eq!((&set["what"]["set_used"], &set["after"]["remaining"]), (&950.into(), &50.into()));
    let id = set["id"].as_str().unwrap();
    let again = adjust(&["--set-used", "950", "--id", id]).document();
    assert_eq!(again["booked_revision"], set["booked_revision"], "the same receipt");
    let other = adjust(&["--set-used", "951", "--id", id]);
    assert!(other.code == 3 && other.stderr.contains("CONFLICT"), "{}", other.stderr);
    let closed = adjust(&["--grant", "1", "--epoch", "2020-01-01T00:00:00Z"]);
    assert!(closed.code == 3 && closed.stderr.contains("EPOCH_CLOSED"), "{}", closed.stderr);
    let (_, running) = closed.stderr.split_once("which is ").unwrap();
    let running = running.split(' ').next().unwrap();
    let nothing = adjust(&["--grant", "0", "--epoch", running]);
    assert!(nothing.stderr.contains("must be at least 1"), "the named epoch is accepted: {}", nothing.stderr);
    assert_eq!(adjust(&["--boost", "500", "--for", "1h"]).document()["after"]["remaining"], 550);
    for wrong in [
        &["--grant", "1", "--take", "1"][..],
        &["--boost", "1"],
        &["--grant", "-1"],
        &[],
        &["--correct", "951"],
    ] {
        let answer = adjust(wrong);
        assert_eq!((answer.code, answer.stdout.as_str()), (2, ""), "{wrong:?}: {}", answer.stderr);
    }

    let unknown = dev.ask(&["adjust", "month", "--tenant", "acme", "--grant", "1", "--reason", "typo"]);
    assert!(unknown.code == 2 && unknown.stderr.contains("month-tokens"), "{}", unknown.stderr);

    let lines = dev.ask(&["events", "--tenant", "acme"]);
    assert_eq!(lines.code, 0, "{}", lines.stderr);
    let events: Vec<Value> = lines.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let kinds: Vec<&str> = events.iter().map(|event| event["kind"].as_str().unwrap()).collect();
    assert_eq!(kinds, ["ADJUSTED", "CROSSED", "CROSSED", "BOOSTED"]);
    assert_eq!((&events[0]["adjustment"], &events[0]["reason"]), (&id.into(), &"ticket 7".into()));
    let boosted = events[3]["text"].as_str().unwrap();
    assert!(boosted.contains(" until 20") && boosted.contains("Z, by "), "{boosted}");
    let from = events[3]["sequence"].to_string();
    assert_eq!(dev.ask(&["events", "--from", &from]).stdout.lines().count(), 1);

    // Money is typed and shown as money. JSON has millionths.
    let adjust_money = |args: &[&str]| {
        let of_acme = ["adjust", "month-money", "--tenant", "acme", "--reason", "a launch"];
        dev.ask(&[&of_acme[..], args].concat())
    };
    let boosted = adjust_money(&["--boost", "50 EUR", "--for", "1d"]).document();
    assert_eq!(
        (&boosted["what"]["boost"], &boosted["after"]["limit"]),
        (&50_000_000.into(), &150_000_000.into())
    );
    for (wrong, word) in [
        (adjust_money(&["--grant", "5 USD"]), "the plan's currency is EUR"),
        (adjust(&["--grant", "5 EUR"]), "counts tokens"),
    ] {
        assert!(wrong.code == 2 && wrong.stderr.contains(word), "{}", wrong.stderr);
    }
    let boost = boosted["id"].as_str().unwrap();
    let quota = dev.ask_text(&["quota", "acme"]);
    assert!(quota.contains(" 150 EUR ") && quota.contains(boost), "{quota}");
    let events = dev.ask_text(&["events", "--tenant", "acme"]);
    assert!(events.contains("50 EUR more until "), "{events}");
    assert_eq!(adjust_money(&["--end-boost", boost]).code, 0);
    let set = ["tenant", "set", "acme", "--limit", "month-money=75.50 EUR"];
    let record = dev.ask_text(&set);
    assert!(record.contains("month-money  75.50 EUR"), "{record}");
    let quota = dev.ask(&["quota", "acme"]).document();
    assert_eq!(line(&quota, "month-money")["limit"], 75_500_000);
    let nobody = dev.ask(&["adjust", "month-money", "--grant", "5 EUR", "--reason", "whose?"]);
    assert!(nobody.code == 2 && nobody.stderr.contains("with --tenant"), "{}", nobody.stderr);

    // An earlier currency is not known any more, so its money is in millionths.
    let dollars =
        format!("{MONTH_OF_1000}{money}currency: EUR\n").replace("month-money", "usd").replace("EUR", "USD");
    std::fs::write(&plan, dollars).unwrap();
    assert_eq!(dev.ask(&["plan", "apply", &plan.display().to_string(), "--force"]).code, 0);
    let diff = dev.ask_text(&["plan", "diff", "--from", "1", &plan.display().to_string()]);
    assert!(diff.contains("- limits.month-money: amount: 100 EUR,"), "{diff}");
    assert!(diff.contains("+ limits.usd: amount: 100 USD,"), "{diff}");
    let events = dev.ask_text(&["events", "--tenant", "acme"]);
    assert!(events.contains("50000000 micros more until "), "{events}");
}

/// The sample plan with another rate.
fn edited_sample(folder: &Path) -> String {
    let sample = include_str!("../../scripts/plans/three-level.yaml");
    let (rate, other) = ("amount: 500, per: 1s, burst: 500", "amount: 600, per: 1s, burst: 600");
    assert!(sample.contains(rate));
    let path = folder.join("edited.yaml");
    std::fs::write(&path, sample.replace(rate, other)).unwrap();
    path.display().to_string()
}

#[test]
#[ignore = "slow"]
fn an_ended_epoch_has_its_statement() {
    let folder = tempfile::tempdir().unwrap();
    let plan = folder.path().join("plan.yaml");
    std::fs::write(&plan, MONTH_OF_1000.replace("every: month", "every: 1s")).unwrap();
    let dev = Dev::start_with(&folder.path().join("data"), &["--plan", &plan.display().to_string()]);
    let held = reserve(&dev, &["acme", "--amount", "tokens=600"]).document();
    let statements = dev.until("the second is over", &["statements", "acme"], |found| {
        found["statements"].as_array().is_some_and(|found| !found.is_empty())
    });
    assert_eq!(statements["complete_from_ms"], 0, "nothing is forgotten yet");
    let statement = &statements["statements"][0];
    assert_eq!((&statement["limit"], &statement["unit"]), (&"month-tokens".into(), &"tokens".into()));
    assert_eq!((&statement["used"], &statement["held"]), (&0.into(), &600.into()));
    assert_eq!(
        statement["columns"],
        serde_json::json!({"granted": "1000", "reserved": "600", "forfeited": "400"})
    );
    let id = held["id"].as_str().unwrap();
    assert_eq!(dev.ask(&["start", id, "--operation", "op-1"]).code, 0);
    assert_eq!(dev.ask(&["settle", id, "--operation", "op-1", "--actual", "tokens=500"]).code, 0);
    let epoch = statement["epoch"].as_str().unwrap();
    let ask = |args: &[&str]| {
        let of_acme = ["statements", "acme"].into_iter().chain(args.iter().copied());
        let found = dev.ask(&of_acme.collect::<Vec<_>>()).document();
        found["statements"].as_array().unwrap().clone()
    };
    let settled = &ask(&["--epoch", epoch])[0];
    assert_eq!((&settled["used"], &settled["held"]), (&500.into(), &0.into()), "in its own epoch");
    assert_eq!(ask(&["--limit", "other"]), Vec::<Value>::new());
    assert_eq!(ask(&["--epoch", "2020-01-01T00:00:00Z"]), Vec::<Value>::new());
    let table = dev.ask_text(&["statements", "acme"]);
    assert!(table.contains("month-tokens") && table.contains(epoch), "{table}");
}

#[test]
#[ignore = "slow"]
fn plans_and_tenants_by_generation() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    let sample = format!("{}/../scripts/plans/three-level.yaml", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(&sample).unwrap();

    let in_force = dev.ask(&["plan", "get"]).document();
    assert_eq!(in_force["document"], text);
    let same = dev.ask(&["plan", "apply", &sample]).document();
    assert_eq!((&same["changed"], &same["generation"]), (&false.into(), &in_force["generation"]));
    assert_eq!(dev.ask(&["plan", "diff", &sample]).document()["same"], true);

    let edited = edited_sample(folder.path());
    let diff = dev.ask(&["plan", "diff", &edited]).document();
    assert_eq!(diff["same"], false);
    assert!(diff["changes"].to_string().contains("global-qps"), "{diff}");
    let refused = dev.ask(&["plan", "apply", &edited, "--expected-generation", "999"]);
    assert_eq!(refused.code, 3, "{}", refused.stderr);
    assert!(refused.stderr.contains("GENERATION_MISMATCH"), "{}", refused.stderr);
    let applied = dev.ask(&["plan", "apply", &edited]).document();
    assert_eq!(applied["changed"], true);
    let wrong = folder.path().join("wrong.yaml");
    std::fs::write(&wrong, text.replace("scope: global", "scope: galaxy")).unwrap();
    let refused = dev.ask(&["plan", "apply", &wrong.display().to_string()]);
    assert_eq!((refused.code, refused.stdout.as_str()), (1, ""));
    assert_eq!(dev.ask(&["plan", "get"]).document()["generation"], applied["generation"], "nothing changed");

    assert_eq!(
        dev.ask(&["tenant", "set", "tiny", "--tier", "trial", "--limit", "tenant-tokens-month=100"]).code,
        0
    );
    let record = dev.ask(&["tenant", "get", "tiny"]).document();
    assert_eq!((&record["tier"], &record["limits"]["tenant-tokens-month"]), (&"trial".into(), &100.into()));
    let quota = dev.ask(&["quota", "tiny"]).document();
    assert_eq!(line(&quota, "tenant-tokens-month")["limit"], 100);
    let list = dev.ask(&["tenant", "list"]).document();
    let has = |field: &str, tenant: &str| {
        list[field].as_array().unwrap().iter().any(|entry| entry["tenant"] == tenant)
    };
    assert!(has("tenants", "tiny") && has("plan_tenants", "acme") && !has("tenants", "acme"), "{list}");
    let first = record["set_by_generation"].to_string();
    let nothing = dev.ask(&["tenant", "rollback", "tiny"]);
    assert_eq!(nothing.code, 1, "{}", nothing.stderr);
    assert!(nothing.stderr.contains("--remove"), "{}", nothing.stderr);
    assert_eq!(dev.ask(&["tenant", "set", "tiny", "--limit", "tenant-tokens-month=unlimited"]).code, 0);
    let back = dev.ask(&["tenant", "rollback", "tiny"]).document();
    assert_eq!(back["changed"], true);
    assert_eq!(line(&dev.ask(&["quota", "tiny"]).document(), "tenant-tokens-month")["limit"], 100);
    assert_eq!(dev.ask(&["tenant", "set", "tiny", "--remove"]).document()["changed"], true);
    assert_eq!(dev.ask(&["tenant", "get", "tiny"]).code, 1);
    let then = dev.ask(&["tenant", "get", "tiny", "--generation", &first]).document();
    assert_eq!((&then["limits"], &then["removed"]), (&record["limits"], &false.into()));
    assert_eq!(dev.ask(&["tenant", "rollback", "tiny", "--to", &first]).document()["changed"], true);
    assert_eq!(dev.ask(&["tenant", "get", "tiny"]).document()["limits"], record["limits"]);
    assert_eq!(dev.ask(&["tenant", "set", "tiny", "--remove"]).document()["changed"], true);
    let unknown = dev.ask(&["tenant", "set", "tiny", "--tier", "platinum"]);
    assert!(unknown.code == 2 && unknown.stderr.contains("standard, trial"), "{}", unknown.stderr);
    let unknown = dev.ask(&["tenant", "set", "tiny", "--limit", "no-such-limit=1"]);
    assert!(unknown.code == 2 && unknown.stderr.contains("tenant-qps, "), "{}", unknown.stderr);
    assert!(!unknown.stderr.contains("--no-limit"), "the record never had it: {}", unknown.stderr);

    // An option changes only what it names. The rest of the record stays, here the one from the plan.
    let money = "tenant-money-month";
    let planned = dev.ask(&["tenant", "get", "acme"]).document();
    let set = |args: &[&str]| dev.ask(&[&["tenant", "set", "acme"][..], args].concat());
    assert_eq!(
        set(&["--tier", "standard"]).document()["changed"],
        false,
        "the plan's own record is still active"
    );
    let now = set(&["--limit", "tenant-qps=80"]).document();
    assert_eq!((&now["changed"], &now["tier"]), (&true.into(), &"standard".into()));
    assert_eq!(
        (&now["limits"]["tenant-qps"], &now["limits"][money]),
        (&80.into(), &planned["limits"][money])
    );
    let shown = dev.ask_text(&["tenant", "get", "acme"]);
    assert!(shown.contains("`holdfast tenant set acme --remove`"), "it hides the plan's record: {shown}");
    let now = set(&["--no-limit", money, "--tier", "trial"]).document();
    assert_eq!((&now["tier"], &now["limits"]), (&"trial".into(), &serde_json::json!({"tenant-qps": 80})));
    let late = set(&["--limit", "tenant-qps=81", "--expected-generation", &first]);
    assert!(late.code == 3 && late.stderr.contains("GENERATION_MISMATCH"), "{}", late.stderr);
    let at_once = ["tenant-qps=82", "user-qps=83", "tenant-tokens-month=84", "user-requests-day=85"];
    std::thread::scope(|scope| {
        for limit in at_once {
            scope.spawn(move || assert_eq!(set(&["--limit", limit]).code, 0, "{limit}"));
        }
    });
    let limits = dev.ask(&["tenant", "get", "acme"]).document()["limits"].to_string();
    assert!(["82", "83", "84", "85"].iter().all(|amount| limits.contains(amount)), "{limits}");
}

#[test]
fn what_the_plan_has_not_comes_with_the_next_step() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap", "--page-entries", "2"]);
    for args in [
        &["reserve", "acme", "--amount", "tokens=1", "--route", "chat.generate"][..],
        &["adjust", "month-tokens", "--tenant", "acme", "--grant", "1", "--reason", "none"],
        &["tenant", "set", "acme", "--tier", "trial"],
        &["plan", "get"],
    ] {
        let answer = node.ask(args);
        assert!(answer.stderr.contains("`holdfast plan apply FILE`"), "{args:?}: {}", answer.stderr);
    }

    // A record keeps a limit that a later plan no longer has.
    node.publish(folder.path(), MONTH_OF_1000);
    let set = |args: &[&str]| node.ask(&[&["tenant", "set", "acme"][..], args].concat());
    assert_eq!(set(&["--limit", "month-tokens=5"]).code, 0);
    node.publish(folder.path(), &MONTH_OF_1000.replace("month-tokens", "tokens-of-a-month"));
    let stale = set(&["--limit", "tokens-of-a-month=6"]);
    assert!(stale.code == 2 && stale.stderr.contains("with --no-limit month-tokens"), "{}", stale.stderr);
    let now = set(&["--limit", "tokens-of-a-month=6", "--no-limit", "month-tokens"]).document();
    assert_eq!(now["limits"], serde_json::json!({"tokens-of-a-month": 6}));

    // A list has pages of two entries here. It is one document, and one table.
    node.with_client(async |client| {
        for tenant in ["beta", "gamma", "omega", "zeta"] {
            client.set_tenant(tenant, Some(&TenantRecord::default()), None, "test").await.unwrap();
        }
    });
    let all = node.ask(&["tenant", "list"]).document();
    let tenants = all["tenants"].as_array().unwrap().iter().map(|entry| entry["tenant"].as_str().unwrap());
    assert!(tenants.eq(["acme", "beta", "gamma", "omega", "zeta"]), "{all}");
    let table = node.ask_text(&["tenant", "list"]);
    let sources: Vec<_> = table.lines().map(|line| line.split_whitespace().nth(1).unwrap()).collect();
    assert_eq!(sources, ["FROM", "record", "record", "record", "record", "record"]);
    assert!(table.lines().skip(1).all(|line| line.find("record") == Some(8)), "{table}");

    // What was booked, and the refusals that gateways have counted.
    node.ask(&["report", "acme", "--route", "chat.generate", "--model", "large", "--amount", "tokens=300"])
        .document();
    let report = v1::ReportTrafficRequest {
        outage: None,
        gateway: "gw".into(),
        sequence: 1,
        answered: Vec::new(),
        refused: vec![v1::RefusedTraffic {
            tenant: "acme".into(),
            limit: "tokens-of-a-month".into(),
            reason: "spent".into(),
            requests: 7,
        }],
        named: Vec::new(),
    };
    node.with_client(async move |client| client.report_traffic(report).await.unwrap());
    let models = node.ask(&["top", "models"]).document();
    assert_eq!((&models["lines"][0]["model"], &models["lines"][0]["tokens"]), (&"large".into(), &300.into()));
    let refused = node.ask(&["top", "refusals", "--tenant", "acme"]).document();
    let why =
        serde_json::json!({"tenant": "acme", "limit": "tokens-of-a-month", "reason": "spent", "requests": 7});
    assert_eq!(refused["lines"], serde_json::json!([why]));
    let others = node.ask(&["top", "refusals", "--tenant", "beta"]).document();
    assert_eq!(others["lines"], serde_json::json!([]));
}

/// Any single endpoint is enough: a follower names the leader, and the program calls it.
#[test]
#[ignore = "slow"]
fn a_webhook_is_set_shown_and_removed_and_its_secret_is_shown_once() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    // Nobody listens there.
    let url = ["--url", "http://127.0.0.1:9/hooks"];
    let set = dev.ask(&[&["tenant", "webhook", "set", "acme"][..], &url].concat()).document();
    let secret = set["secret"].as_str().unwrap();
    assert!(set["changed"] == true && secret.starts_with("whsec_") && secret.len() > 40, "{set}");
    let shown = dev.ask(&["tenant", "webhook", "get", "acme"]);
    assert!(!shown.stdout.contains(secret), "{}", shown.stdout);
    let first = shown.document();
    assert_eq!((&first["tenant"], &first["url"]), (&"acme".into(), &url[1].into()));
    assert_eq!((&first["waiting"], first["cursor"].is_u64()), (&1.into(), true));

    // The same secret from a file, in both forms: nothing changes, and nothing is printed.
    let file = folder.path().join("secret");
    std::fs::write(&file, format!("{secret}\n")).unwrap();
    let file = file.display().to_string();
    let with_file = [&["tenant", "webhook", "set", "acme", "--secret-file", &file][..], &url].concat();
    let again = dev.ask(&with_file).document();
    assert_eq!((&again["changed"], again.get("secret")), (&false.into(), None));
    for (content, word) in [("short", "5 bytes"), ("whsec_!", "base64"), (&"x".repeat(65), "65 bytes")] {
        std::fs::write(&file, content).unwrap();
        let wrong = dev.ask(&with_file);
        assert_eq!(wrong.code, 2, "{content}");
        assert!(wrong.stderr.contains(word) && wrong.stdout.is_empty(), "{}", wrong.stderr);
    }
    std::fs::write(&file, "twenty-four bytes of text").unwrap();
    assert_eq!(dev.ask(&with_file).document()["changed"], true);
    let second = dev.ask(&["tenant", "webhook", "get", "acme"]).document();
    assert_ne!(second["secret_fingerprint"], first["secret_fingerprint"]);

    let list = dev.ask(&["tenant", "webhook", "list"]).document();
    assert_eq!(list["webhooks"].as_array().unwrap().len(), 1);
    assert_eq!(dev.ask(&["tenant", "webhook", "remove", "acme"]).document()["changed"], true);
    assert_eq!(dev.ask(&["tenant", "webhook", "remove", "acme"]).document()["changed"], false);
    assert_eq!(dev.ask(&["tenant", "webhook", "get", "acme"]).code, 1);
    let wrong = dev.ask(&["tenant", "webhook", "set", "acme", "--url", "https://kim:pw@acme.example"]);
    assert_eq!(wrong.code, 2, "{}", wrong.stderr);
}

#[test]
#[ignore = "slow"]
fn every_call_works_through_any_one_member() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    let sample = format!("{}/../scripts/plans/three-level.yaml", env!("CARGO_MANIFEST_DIR"));
    assert_eq!(dev.ask(&["tenant", "set", "tiny", "--tier", "trial"]).code, 0);
    let held = reserve(&dev, &["acme", "--user", "ada", "--amount", "tokens=1200"]).document();
    let id = held["id"].as_str().unwrap();
    let ended = reserve(&dev, &["acme", "--amount", "tokens=1"]).document();
    let ended = ended["id"].as_str().unwrap();
    assert_eq!(dev.ask(&["release", ended]).code, 0);

    // Commands that every member must answer alike, since their answers do not depend on the time.
    let alike: [&[&str]; 8] = [
        &["get", id],
        &["get", ended],
        &["plan", "get"],
        &["plan", "diff", &sample],
        &["tenant", "get", "tiny"],
        &["tenant", "list"],
        &["member", "list"],
        &["quota", "nobody-yet"],
    ];
    for args in alike {
        // A stall can cause an election, and then the lists of members name different leaders.
        check_without_stall(|| {
            let answers: Vec<Value> =
                (0..3).map(|node| without_times(dev.ask_at(node, args).document())).collect();
            assert!(answers.iter().all(|answer| *answer == answers[0]), "{args:?}: {answers:#?}");
        });
    }
    for node in 0..3 {
        let quota = dev.ask_at(node, &["quota", "acme", "--user", "ada"]).document();
        assert_eq!(line(&quota, "tenant-tokens-month")["held"], 1200, "node {node}");
        assert_eq!(dev.ask_at(node, &["quota", "acme", "--stale"]).code, 0);
        check_without_stall(|| {
            let status = dev.ask_at(node, &["status"]).document();
            let members = status["members"].as_array().unwrap();
            assert!(
                members.len() == 3 && members.iter().all(|member| member["reachable"] == true),
                "{status}"
            );
        });
        assert_eq!(dev.ask_at(node, &["audit"]).document()["ok"], true);
        let history = dev.ask_at(node, &["history", ended]).document();
        assert!(history["node"].is_u64(), "{history}");

        let own = reserve_at(&dev, node, &["acme", "--amount", "tokens=5"]).document();
        let own = own["id"].as_str().unwrap();
        let operation = format!("op-{node}");
        let steps: [&[&str]; 4] = [
            &["start", own, "--operation", &operation],
            &["settle", own, "--operation", &operation, "--actual", "tokens=4"],
            &["plan", "apply", &sample],
            &["tenant", "set", "tiny", "--tier", "trial"],
        ];
        for args in steps {
            let answer = dev.ask_at(node, args);
            assert_eq!(answer.code, 0, "node {node}: {args:?}: {}", answer.stderr);
        }
    }
}

fn reserve_at(dev: &Dev, node: usize, args: &[&str]) -> common::Answer {
    let all: Vec<&str> = ["reserve"].into_iter().chain(args.iter().copied()).chain(ROUTE).collect();
    dev.ask_at(node, &all)
}

/// Removes the fields for the time and the revision of the answer.
fn without_times(mut document: Value) -> Value {
    if let Some(fields) = document.as_object_mut() {
        fields
            .retain(|name, _| !matches!(name.as_str(), "revision" | "at" | "at_ms" | "clock_ms" | "limits"));
    }
    document
}

#[test]
#[ignore = "slow"]
fn plans_are_forced_rolled_out_and_rolled_back() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let first = file("first.yaml", MONTH_OF_1000);
    let dev = Dev::start_with(&folder.path().join("data"), &["--plan", &first]);
    let held = reserve(&dev, &["demo", "--amount", "tokens=400"]).document();
    assert_eq!((&held["lane"], &held["shadow"]), (&"enforced".into(), &Value::Null));

    let renamed = file("renamed.yaml", &MONTH_OF_1000.replace("month-tokens", "tokens-of-a-month"));
    let diff = dev.ask(&["plan", "diff", &renamed]).document();
    let lost = &diff["destructive"][0];
    assert_eq!(
        (&lost["limit"], &lost["reservations"], &lost["held"]),
        (&"month-tokens".into(), &1.into(), &400.into())
    );
    let refused = dev.ask(&["plan", "apply", &renamed]);
    assert_eq!((refused.code, refused.stdout.as_str()), (3, ""), "{}", refused.stderr);
    assert!(refused.stderr.contains("1 open reservation holds 400 tokens"), "{}", refused.stderr);
    assert!(refused.stderr.contains("--force"), "{}", refused.stderr);
    assert_eq!(dev.ask(&["plan", "apply", &renamed, "--force"]).document()["changed"], true);
    let unit = file("unit.yaml", &MONTH_OF_1000.replace("unit: tokens", "unit: requests"));
    let refused = dev.ask(&["plan", "apply", &unit, "--force", "--overwrite"]);
    assert!(refused.code == 3 && refused.stderr.contains("new limit id"), "{}", refused.stderr);

    let back = dev.ask(&["plan", "rollback"]).document();
    assert_eq!(back["changed"], true);
    assert_eq!(dev.ask(&["plan", "get"]).document()["document"], MONTH_OF_1000);
    let list = dev.ask(&["plan", "list"]).document();
    assert_eq!(list["plans"][0]["restored"], list["plans"][2]["generation"], "{list}");
    let status = dev.ask(&["plan", "status"]).document();
    assert_eq!(status["rollbacks"][0]["drained"], true, "nothing was admitted in between: {status}");

    let text = MONTH_OF_1000.replace("- name: chat.generate", "- name: chat.generate\n    rollout: shadow");
    let shadow = file("shadow.yaml", &text);
    assert_eq!(dev.ask(&["plan", "apply", &shadow]).document()["changed"], true);
    let admitted = reserve(&dev, &["demo", "--amount", "tokens=1001"]).document();
    assert_eq!((&admitted["lane"], &admitted["tier"]), (&"shadow".into(), &"NORMAL".into()));
    let decision = &admitted["shadow"];
    assert_eq!((&decision["decision"], &decision["reason"]), (&"rejected".into(), &"never fits".into()));
    assert_eq!(reserve(&dev, &["demo", "--amount", "tokens=900"]).code, 0);
    let quota = dev.ask(&["quota", "demo", "--shadow"]).document();
    let tokens = line(&quota, "month-tokens");
    assert_eq!((&tokens["lane"], &tokens["held"]), (&"shadow".into(), &900.into()));
    assert_eq!(line(&dev.ask(&["quota", "demo"]).document(), "month-tokens")["held"], 400);
    let status = dev.ask(&["plan", "status"]).document();
    assert_eq!(status["rollouts"][0]["rejected"]["month-tokens"], 1, "{status}");
    assert_eq!(status["rollouts"][0]["rejected_by_tenant"]["demo"]["month-tokens"], 1, "{status}");

    // The budgets of another gateway begin in shadow.
    let team = "{ max_budget: 1.5, budget_duration: 30d }";
    let config = file(
        "config.yaml",
        &format!("model_list: []\nlitellm_settings: {{ default_team_params: {team} }}\n"),
    );
    let imported = folder.path().join("imported.yaml").display().to_string();
    assert_eq!(dev.ask(&["import", "litellm", &config, "--out", &imported]).document()["limits"], 1);
    assert_eq!(dev.ask(&["plan", "apply", &imported, "--force", "--overwrite"]).document()["changed"], true);
    assert_eq!(reserve(&dev, &["demo", "--amount", "micros=1_500_001"]).code, 0);
    let status = dev.ask(&["plan", "status"]).document();
    assert_eq!(status["rollouts"][0]["rejected_by_tenant"]["demo"]["tenant-money-month"], 1, "{status}");
    let text = dev.ask_text(&["plan", "status"]);
    assert!(text.contains("demo    all    tenant-money-month"), "{text}");
}

#[test]
#[ignore = "slow"]
fn members_die_are_reported_and_the_data_stays() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let mut dev = Dev::start(&data);
    let list = dev.ask(&["member", "list"]).document();
    assert_eq!(list["members"].as_array().unwrap().len(), 3);
    let status = dev.ask(&["status"]).document();
    let members = status["members"].as_array().unwrap();
    assert_eq!(members.iter().filter(|member| member["role"] == "leader").count(), 1, "{status}");
    assert!(members.iter().all(|member| member["reachable"] == true && member["term"].is_u64()), "{status}");
    let audit = dev.ask(&["audit"]).document();
    assert_eq!((&audit["ok"], audit["nodes"].as_array().unwrap().len()), (&true.into(), 3));
    let held = reserve(&dev, &["acme", "--amount", "tokens=1200"]).document();
    assert_eq!(dev.ask(&["plan", "apply", &edited_sample(folder.path())]).document()["changed"], true);
    let plan = dev.ask(&["plan", "get"]).document();

    dev.kill_node(0);
    let mut said = dev.next_line();
    while !said.contains("node 1") {
        said = dev.next_line();
    }
    assert!(said.contains("signal: 9"), "{said}");
    let status = dev.ask(&["status"]).document();
    let dead = status["members"].as_array().unwrap().iter().find(|member| member["id"] == 1).unwrap();
    assert_eq!(dead["reachable"], false);
    let audit = dev.ask(&["audit"]);
    assert_eq!(audit.code, 1, "a member that does not answer is a problem");
    assert_eq!(serde_json::from_str::<Value>(&audit.stdout).unwrap()["ok"], false);
    assert_eq!(dev.ask(&["get", held["id"].as_str().unwrap()]).document()["state"], "RESERVED");
    assert_eq!(dev.stop(), Some(0));

    let dev = Dev::start(&data);
    assert_eq!(dev.ask(&["plan", "get"]).document(), plan, "not the sample plan");
    let found = dev.ask_at(0, &["get", held["id"].as_str().unwrap()]).document();
    assert_eq!(found["request_digest"], held["request_digest"]);
    let history = dev.ask(&["history", "--tenant", "acme"]).document();
    assert!(history["complete_from_revision"].is_u64(), "{history}");
}

#[test]
fn a_hold_outlives_each_leader_that_the_demo_kills() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    let held = reserve(&dev, &["acme", "--amount", "tokens=1200", "--hold-ttl", "1h"]).document();
    for _ in 0..2 {
        let done = dev.ask(&["dev", "kill-leader"]).document();
        assert_ne!(done["killed"], done["leader"]);
        assert_eq!(dev.ask(&["get", held["id"].as_str().unwrap()]).document()["state"], "RESERVED");
        assert_eq!(dev.ask(&["audit"]).document()["ok"], true);
        let killed = done["killed"].as_u64().unwrap() as usize;
        assert!(!is_running(&dev.node(killed - 1, "pid")), "{done}");
    }
    let addresses = [0, 1, 2].map(|node| dev.node(node, "client"));
    assert_eq!(dev.stop(), Some(0));
    assert!(
        addresses.iter().all(|address| std::net::TcpStream::connect(address).is_err()),
        "a node still runs"
    );
}

#[test]
#[ignore = "slow"]
fn only_a_demo_that_can_elect_another_leader_has_its_leader_killed() {
    let nobody = holdfast_ports::HeldPort::any().unwrap();
    for options in [&[][..], &["--endpoints", &nobody.address(), "--deadline", "100ms"]] {
        let answer = Answer::of(program().args(["dev", "kill-leader"]).args(options).output().unwrap());
        assert!(answer.code != 0 && answer.stderr.contains("Start the demo"), "{}", answer.stderr);
    }

    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start_with(&folder.path().join("alone"), &["--nodes", "1"]);
    let answer = dev.ask_at(0, &["dev", "kill-leader"]);
    assert!(answer.code == 2 && answer.stderr.contains("--nodes 3"), "{}", answer.stderr);
    assert!(is_running(&dev.node(0, "pid")));

    // With another temporary directory, the nodes look like those of a real cluster.
    let dev = Dev::start(&folder.path().join("three"));
    let mut command = program();
    command.args(["dev", "kill-leader", "--endpoints", &dev.node(0, "client")]).env("TMPDIR", folder.path());
    let answer = Answer::of(command.output().unwrap());
    assert!(answer.code == 1 && answer.stderr.contains("run with `holdfast dev`"), "{}", answer.stderr);
    assert!((0..3).all(|node| is_running(&dev.node(node, "pid"))));
}

fn is_running(pid: &str) -> bool {
    Command::new("kill").args(["-0", pid]).output().unwrap().status.success()
}

fn now_ms() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    since.as_millis() as u64
}
