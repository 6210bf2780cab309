//! The manual's rehearsal of an outage, with the manual's plans.

use std::path::Path;

use serde_json::Value;

use crate::common::http::{Reply, send_once};
use crate::common::node::eventually;
use crate::common::{Answer, Dev, program};

fn chat(dev: &Dev, tenant: &str) -> Reply {
    let body = r#"{"model":"large","messages":[{"role":"user","content":"Hello"}],"max_tokens":1}"#;
    let address = dev.ready["gateway"]["addr"].as_str().unwrap();
    send_once(address, "POST", "/v1/chat/completions", &[("X-Tenant", tenant), ("X-User", "eve")], body)
}

/// The first plan, or part of a plan, with routes on a page of the manual.
fn read_yaml(page: &str) -> String {
    let text =
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(page)).unwrap();
    let mut blocks = text.split("```yaml\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    blocks.find(|block| block.contains("routes:\n")).unwrap().to_owned()
}

/// The first plan of the installation, whose route gets the keys for shards.
fn make_plan() -> String {
    let route = "routes:\n  - name: all\n    match: { route: \"*\" }\n";
    let plan = read_yaml("start/install.md");
    assert!(plan.contains(route), "{plan}");
    plan.replace(route, &read_yaml("concepts/emergency.md"))
}

fn start(folder: &Path, plan: &str) -> Dev {
    // Every demo of the tests has the second flag.
    assert!(
        include_str!("../../docs/concepts/emergency.md")
            .contains("`holdfast dev --plan plan.yaml --no-traffic`")
    );
    let path = folder.join("plan.yaml");
    std::fs::write(&path, plan).unwrap();
    Dev::start_with(&folder.join("data"), &["--plan", path.to_str().unwrap()])
}

fn read_logs(folder: &Path) -> String {
    let read = |path: &Path| match path.extension() {
        Some(extension) if extension == "log" => {
            String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
        }
        _ if path.is_dir() => read_logs(path),
        _ => String::new(),
    };
    std::fs::read_dir(folder).unwrap().map(|entry| read(&entry.unwrap().path())).collect()
}

#[test]
#[ignore = "slow"]
fn an_outage_is_rehearsed_and_an_event_tells_what_it_did() {
    let folder = tempfile::tempdir().unwrap();
    let dev = start(folder.path(), &make_plan());
    assert_eq!(chat(&dev, "acme").status, 200);
    let listed = dev.until("there is a shard", &["shard", "list"], |list| list["shards"][0].is_object());
    assert!((1..=300_000).contains(&listed["shards"][0]["lasts_ms"].as_u64().unwrap()), "{listed}");
    assert!(dev.ask_text(&["shard", "list"]).contains("LASTS"));

    let (mut served, mut refused) = (0, 0);
    std::thread::scope(|scope| {
        let outage = scope.spawn(|| dev.ask(&["dev", "outage", "10s"]));
        eventually("the shard is used up", || {
            let reply = chat(&dev, "acme");
            served += u64::from(!reply.header("x-holdfast-shard").is_empty());
            refused += u64::from(reply.status == 503);
            if refused >= 3 { Ok(()) } else { Err(reply.body) }
        });
        let address = dev.ready["gateway"]["addr"].as_str().unwrap();
        let unchecked = [("Authorization", "Bearer hf_never_used")];
        assert_eq!(send_once(address, "POST", "/v1/chat/completions", &unchecked, "{}").status, 503);
        assert_eq!(outage.join().unwrap().document()["nodes"], 3);
    });
    assert!(served >= 5, "{served}");
    assert_eq!(read_logs(folder.path()).matches("no emergency shard has room").count(), 1);

    let text = eventually("there is an event", || {
        let events = dev.ask(&["events"]).stdout;
        let outage = events.lines().find(|line| line.contains("LEDGER_OUTAGE")).ok_or(events.clone())?;
        Ok(serde_json::from_str::<Value>(outage).unwrap()["text"].as_str().unwrap().to_owned())
    });
    assert!(
        text.contains(&format!("on emergency shards: {served}, uncounted: 0, refused: {}", refused + 1)),
        "{text}"
    );
    let seconds: u64 = text.split(" for ").nth(1).unwrap().split(" s;").next().unwrap().parse().unwrap();
    assert!(seconds >= 10, "{text}");
    let report = ["usage", "report", "--by", "reason", "--where", "reason=outage"];
    dev.until("the refusals are in the record", &report, |report| report["lines"][0]["refused"] == refused);
}

#[test]
#[ignore = "slow"]
fn a_route_that_no_request_uses_is_noticed() {
    let folder = tempfile::tempdir().unwrap();
    let plan = make_plan().replace("name: all\n    match: { route: \"*\" }", "name: chat");
    let dev =
        start(folder.path(), &plan.replace("limits:", "  - { name: all, match: { route: \"*\" } }\nlimits:"));
    let checked =
        Answer::of(program().args(["plan", "check"]).arg(folder.path().join("plan.yaml")).output().unwrap());
    assert!(
        (checked.stdout + &checked.stderr).contains("To take them, write `match: { route: \"chat.*\" }`")
    );
    assert_eq!(chat(&dev, "acme").status, 200);
    eventually("doctor names the route", || {
        let said = dev.ask(&["doctor"]).stdout;
        if said.contains("has used the route \\\"chat\\\"") { Ok(()) } else { Err(said) }
    });
}
