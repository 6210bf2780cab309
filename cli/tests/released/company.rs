//! The data of a company that a release wrote: labels, amounts for one subject, keys of all roles, a webhook and the usage record.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;

use holdfast_ledger::rules::RULES_FLOOR;
use serde_json::Value;

use super::{expected, restored, still_says, unpacked};
use crate::common::node::eventually;
use crate::common::{Answer, Dev};

/// The releases that have such data. Their rules are below the floor.
pub const RELEASES: [&str; 4] = ["0.3.0", "0.4.0", "0.5.0", "0.6.0"];

/// Where the recorded webhook sends its events.
const WEBHOOK: &str = "127.0.0.1:24599";

/// The limits of a quota whose period never ends.
fn for_life(quota: &Value) -> Value {
    let limits = quota["limits"].as_array().unwrap().iter();
    let limits: Vec<_> = limits.filter(|limit| limit["epoch"] == "1970-01-01T00:00:00Z").cloned().collect();
    assert!(!limits.is_empty(), "{quota}");
    limits.into()
}

/// Checks what the data and its backup both have. `ask` runs a command against the cluster.
fn has_the_recorded_company(folder: &Path, ask: impl Fn(&[&str]) -> Answer) {
    let said = |name: &str| expected(folder, name);
    let same = |now: &Value, earlier: &Value| assert!(still_says(now, earlier), "{now}\n{earlier}");
    same(&ask(&["tenant", "list"]).document(), &said("tenants"));
    same(&ask(&["key", "list"]).document()["keys"], &said("keys")["keys"]);
    same(&ask(&["limit", "list"]).document()["amounts"], &said("amounts")["amounts"]);
    same(&ask(&["shard", "list", "--all"]).document(), &said("shards"));
    if folder.join("expected/people.json").exists() {
        same(&ask(&["person", "list"]).document(), &said("people"));
    }
    let webhooks = ask(&["tenant", "webhook", "list"]).document();
    for field in ["tenant", "url", "format", "secret_fingerprint"] {
        same(&webhooks["webhooks"][0][field], &said("webhooks")["webhooks"][0][field]);
    }
    for (tenant, quota) in said("quota").as_object().unwrap() {
        same(&for_life(&ask(&["quota", tenant]).document()), &for_life(quota));
    }
    for row in said("users").as_array().unwrap() {
        let quota = ask(&["quota", row[0].as_str().unwrap(), "--user", row[1].as_str().unwrap()]);
        same(&for_life(&quota.document()), &for_life(&row[2]));
    }
    // A restored ledger refuses all ids for a few seconds.
    eventually("the frozen tenant is refused", || {
        let answer = ask(&["reserve", "gamma", "--route", "chat.generate"]);
        assert_ne!(answer.code, 0, "{}", answer.stdout);
        let said = answer.stdout + &answer.stderr;
        if said.contains("FROZEN") { Ok(()) } else { Err(said) }
    });

    let exported = ask(&["usage", "export"]).stdout;
    let rows = exported.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let rows: BTreeMap<_, _> = rows.map(|row| (row["number"].as_u64(), row)).collect();
    for earlier in said("rows").as_array_mut().unwrap() {
        // An adjustment changes a limit and is no usage, so 0.3.0 was wrong to count its amount.
        if earlier["kind"] == "adjustment" {
            earlier.as_object_mut().unwrap().remove("tokens");
        }
        same(&rows[&earlier["number"].as_u64()], earlier);
    }

    // Two refunds have left 100 tokens of this booking. The time for refunds ends 100 days after the data was recorded.
    if let Some(refunded) = said("ids")["reversed"].as_str() {
        let refused = ask(&["usage", "reverse", refunded, "--amount", "tokens=101", "--reason", "too much"]);
        let said = refused.stdout + &refused.stderr;
        assert!(said.contains("100 tokens left") || said.contains("too old to be taken back"), "{said}");
    }

    let started = said("ids")["started"].as_str().unwrap().to_owned();
    let settle = ["settle", &started, "--operation", "op-2", "--actual", "tokens=100"];
    assert_eq!(ask(&settle).document()["state"], "SETTLED");
    assert_eq!(ask(&["upgrade", "status"]).document()["rules_version"], RULES_FLOOR);
    is_consistent(&ask);
}

fn is_consistent(ask: impl Fn(&[&str]) -> Answer) {
    assert_eq!(ask(&["audit"]).document()["ok"], true);
    let verified = ask(&["usage", "verify"]);
    assert_eq!(verified.code, 0, "{}{}", verified.stdout, verified.stderr);
}

#[test]
#[ignore = "slow"]
fn the_data_and_the_backup_of_a_company_open_whole() {
    let _receiver = eventually("the webhook's port is free", || {
        TcpListener::bind(WEBHOOK).map_err(|error| error.to_string())
    });
    // One after the other, since they have the same ports.
    for release in RELEASES {
        println!("release {release}");
        opens_whole(release);
    }
}

fn opens_whole(release: &str) {
    let folder = unpacked(release, "company.tar.gz");
    let folder = folder.path();
    let dev = Dev::start_with(&folder.join("data"), &["--plan", folder.join("plan.yaml").to_str().unwrap()]);
    has_the_recorded_company(folder, |args| dev.ask(args));
    // A restore skips numbers of events, and moves the cursor with them.
    let cursor = |list: Value| list["webhooks"][0]["cursor"].as_u64().unwrap();
    assert_eq!(
        cursor(dev.ask(&["tenant", "webhook", "list"]).document()),
        cursor(expected(folder, "webhooks"))
    );
    let upgrade = dev.ask(&["upgrade", "status"]).document();
    let behind = upgrade["rules_version"] != upgrade["newest"];
    assert_eq!(dev.ask(&["upgrade", "finish"]).document()["raised"], behind);
    is_consistent(|args| dev.ask(args));
    assert_eq!(dev.stop(), Some(0));

    let (node, _ports) = restored(folder, folder.join("with-usage.backup").to_str().unwrap());
    has_the_recorded_company(folder, |args| node.ask(args));
}
