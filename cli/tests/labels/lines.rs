//! `top rates` and `explain` while requests wait for a provider's quota.

use std::io::Write;
use std::net::TcpStream;

use serde_json::json;

use super::has;
use crate::common::{Dev, http};

/// Sends a chat that the provider never answers. It ends when the connection is dropped.
fn begin_chat(dev: &Dev, tenant: &str) -> TcpStream {
    let address = dev.ready["gateway"]["addr"].as_str().unwrap();
    let messages = json!([{"role": "user", "content": "Hello"}]);
    let body =
        json!({"model": "local", "max_tokens": 20, "messages": messages, "metadata": {"stand_in_stall_after": 0}}).to_string();
    let headers = format!(
        "host: {address}\r\nx-tenant: {tenant}\r\nx-user: of-{tenant}\r\ncontent-length: {}\r\n",
        body.len()
    );
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "POST /v1/chat/completions HTTP/1.1\r\n{headers}\r\n{body}").unwrap();
    stream
}

#[test]
fn top_and_explain_show_a_line_at_a_quota() {
    let folder = tempfile::tempdir().unwrap();
    // The plan of the demo data has a quota of two slots.
    let dev = Dev::start_with(&folder.path().join("data"), &["--days", "1"]);
    let read_text = |line: &str| {
        let text = dev.ask_text(&Vec::from_iter(line.split(' ')));
        Vec::from_iter(text.split_whitespace()).join(" ")
    };
    let explain = "explain --tenant acme --route chat.generate --model local --amount tokens=20";
    has(&read_text(explain), "The request would be admitted");

    let address = dev.ready["gateway"]["addr"].as_str().unwrap();
    let body = r#"{"model":"local","max_tokens":1,"messages":[{"role":"user","content":"Hello"}]}"#;
    assert_eq!(
        http::send(address, "POST", "/v1/chat/completions", &[("x-tenant", "early")], body).status,
        200
    );
    dev.until(
        "the upstream has answered",
        &["usage", "report", "--by", "upstream", "--tenant", "early"],
        |report| report["lines"][0].is_object(),
    );

    let _running = ["first"; 2].map(|tenant| begin_chat(&dev, tenant));
    dev.until("the slots are taken", &["top", "rates"], |top| {
        top["rates"][0]["is_quota"] == true && top["rates"][0]["running"] == 2
    });
    let _waiting = ["acme", "acme", "beta"].map(|tenant| begin_chat(&dev, tenant));
    dev.until("three wait", &["top", "rates"], |top| top["rates"][0]["waiting"] == 3);

    let top = read_text("top rates");
    for part in [
        "local-slots ",
        " at default ",
        "100 % 3 ",
        "tenant acme 2 ",
        "tenant beta 1 ",
        "tenant first 0 2 0",
        "user acme/of-acme 2 ",
    ] {
        has(&top, part);
    }
    let own = read_text("top rates --tenant beta");
    assert!(own.contains("100 % 1 ") && !own.contains("acme"), "{own}");

    let metrics = [0, 1, 2].map(|at| http::send(&dev.node(at, "http"), "GET", "/metrics", &[], "").body);
    has(&metrics.concat(), "holdfast_rate_used_ratio{limit=\"local-slots\"} 1.0\n");

    // Only the gateway knows whether another upstream has the model.
    for (option, decision) in [
        ("", "At another upstream, it would be admitted"),
        (" --upstream default", "A request that does not wait would be refused"),
    ] {
        let text = read_text(&format!("{explain}{option}"));
        for part in [
            "would wait for the quota local-slots of the upstream default",
            "In line now: 3,",
            "WAITS",
            decision,
        ] {
            has(&text, part);
        }
    }
    // The quota of a second upstream has room, but that upstream has never answered the model.
    let plan = dev.ask_text(&["plan", "get"]);
    let spare = "\nlimits:\n  spare: { scope: global, match: { upstream: spare }, unit: slots, concurrency: { limit: 1 } }
  shut: { scope: global, match: { upstream: shut }, unit: slots, concurrency: { limit: 0 } }\n";
    let file = folder.path().join("plan.yaml");
    std::fs::write(&file, plan.replacen("\nlimits:\n", spare, 1)).unwrap();
    dev.ask_text(&["plan", "apply", file.to_str().unwrap()]);
    has(&read_text(&format!("{explain} --upstream spare")), "spare ");
    has(&read_text(explain), "would wait for the quota local-slots of the upstream default");
    // Nothing tells which upstream has a new model.
    has(&read_text(&explain.replace("local", "fresh")), "The quota shut of the upstream shut is full");
    let read_json = |line: &str| dev.ask(&Vec::from_iter(line.split(' '))).document().to_string();
    has(&read_json(&explain.replace("local", "fresh")), "This decision holds only if shut has it");
    assert!(!read_text(&explain.replace("local", "large")).contains("is full"));
    // The upstream gets a new name, under which it has not answered yet.
    std::fs::write(&file, plan.replace("upstream: default", "upstream: renamed")).unwrap();
    dev.ask_text(&["plan", "apply", file.to_str().unwrap(), "--force", "--overwrite"]);
    has(&read_json(explain), "At renamed, the request would");

    let misspelled = format!("{explain} --upstream Default");
    has(&read_text(&misspelled), "The request would be admitted");
    has(&read_json(&misspelled), "no quota for this model at the upstream Default");

    let slow = dev.ask(&["usage", "list", "--where", "total_ms>=5000"]);
    let output = format!("{}{}", slow.document(), slow.stderr);
    assert!(output.contains("waited_ms") && !output.contains("neither a column"), "{output}");
}
