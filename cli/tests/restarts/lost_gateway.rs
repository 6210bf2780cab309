//! A gateway that never returns.

use serde_json::json;

use super::service::Service;
use super::{Provider, chat, ledger, used};
use crate::operate::page;

const LOST: &str = "A lost gateway";

/// The sections of the runbook that this test runs.
pub const SECTIONS: &[&str] = &[LOST];

#[test]
fn the_requests_of_a_lost_gateway_end_before_their_deadline() {
    let folder = tempfile::tempdir().unwrap();
    let node = ledger(folder.path());
    let provider = Provider::start();
    let [lost, survivor] = ["gw-1", "gw-10"].map(|name| {
        let home = folder.path().join(name);
        std::fs::create_dir(&home).unwrap();
        let config = format!("name = {name:?}\nupstream.url = {:?}\n", provider.url);
        Service::gateway(&home, node.address(), &config, &[]).ready()
    });
    let endless = chat("large", true, json!({"stand_in_stall_after": 6}));
    let _lost_stream = lost.begin("/v1/chat/completions", "acme", &endless, "data: ");
    let _other_stream = survivor.begin("/v1/chat/completions", "beta", &endless, "data: ");
    let orders = json!({"stand_in_tokens": 3000, "stand_in_tokens_per_s": 1});
    let background = json!({"model": "large", "input": "Later", "background": true, "metadata": orders});
    assert_eq!(lost.post("/v1/responses", "gamma", &background).document()["status"], "queued");
    drop(lost);

    let run = |command: &str| node.ask_text(&command.split_whitespace().skip(1).collect::<Vec<_>>());
    let [list, resolve]: [String; 2] = page::commands(LOST).try_into().unwrap();
    assert_eq!(run(&list).matches("STARTED").count(), 2);
    let held = node.ask(&["quota", "acme"]).document()["limits"][0]["held"].as_u64().unwrap();

    let output = run(&resolve.replace(" --lost", ""));
    assert!(output.starts_with("0 reservations resolved"), "{output}");
    assert!(output.contains("2 started reservations") && output.contains("with --lost"), "{output}");

    let mistaken = resolve.replace("gw-1", "gw-10");
    let refused = node.ask(&mistaken.split_whitespace().skip(1).collect::<Vec<_>>());
    assert!(refused.code == 1 && refused.stderr.contains("still connected"), "{}", refused.stderr);

    let misspelled = resolve.replace("gw-1", "GW-1");
    let refused = node.ask(&misspelled.split_whitespace().skip(1).collect::<Vec<_>>());
    assert!(refused.code == 2 && refused.stderr.contains("gw-1"), "{}", refused.stderr);

    let output = run(&resolve);
    assert!(output.starts_with("1 reservation resolved as held"), "{output}");
    assert!(output.contains("background responses stay open"), "{output}");
    assert!(run(&resolve).starts_with("0 reservations resolved"));
    assert_eq!(used(&node, "acme"), held);
    let open = run("holdfast reservations --state STARTED");
    assert!(open.contains("beta") && open.contains("gamma"), "{open}");
}
