//! SIGHUP reloads the configuration, and never ends a node or a gateway.

use std::io::Write;
use std::process::Command;

use serde_json::json;

use super::service::{Service, until};
use super::{Provider, chat, ledger, used};
use crate::common::node::Site;

const NODE_UNIT: &str = include_str!("../../../scripts/systemd/holdfast.service");
const GATEWAY_UNIT: &str = include_str!("../../../scripts/systemd/holdfast-gateway.service");
const CHAT: &str = "/v1/chat/completions";

/// An entry of `upstreams` that serves the model with its name.
fn entry(name: &str, provider: &Provider, more: &str) -> String {
    format!("[[upstreams]]\nname = {name:?}\nurl = {:?}\nmodels = [{name:?}]\n{more}\n", provider.url)
}

fn status_of(gateway: &Service, model: &str) -> u16 {
    gateway.post(CHAT, "acme", &chat(model, false, json!({"stand_in_tokens": 1}))).status
}

#[test]
fn a_node_reloads_its_log_level() {
    let folder = tempfile::tempdir().unwrap();
    Site::new(folder.path(), "");
    let config = folder.path().join("node.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    let mut node = Service::spawn(&["serve", "--bootstrap"], &config, "http.listen");
    node.logs(" serving ", 1);

    let line = node.reload(&format!("log_level = \"loud\"\n{text}"));
    assert!(line.contains("nothing has changed") && line.contains("log_level"), "{line}");
    assert_eq!(node.last_reload(), "0");
    let refused = node.reload_as(NODE_UNIT);
    assert!(refused.code != 0 && refused.stderr.contains("log_level"), "{}", refused.stderr);

    assert!(!node.log().contains("DEBUG"));
    std::fs::write(&config, format!("log_level = \"debug\"\n{text}[snapshot]\ncommands = 987654321\n"))
        .unwrap();
    assert_eq!(node.reload_as(NODE_UNIT).code, 0);
    let line = node.logs("need a restart", 1);
    assert!(line.contains("snapshot.commands") && !line.contains("log_level"), "{line}");
    assert!(!line.contains("987654321"), "{line}");
    assert_eq!(node.last_reload(), "1");
    let client =
        node.logs(" serving ", 1).split("client=\"").nth(1).unwrap().split('"').next().unwrap().to_owned();
    crate::common::program().args(["--endpoints", &client, "status"]).output().unwrap();
    node.logs("DEBUG", 1);
}

#[test]
fn a_signal_during_the_start_waits() {
    let folder = tempfile::tempdir().unwrap();
    Site::new(folder.path(), "");
    let node = std::fs::read_to_string(folder.path().join("node.toml")).unwrap();
    let nowhere = holdfast_ports::HeldPort::refusing().unwrap();
    let gateway = format!("endpoints = [{:?}]\n", nowhere.address());
    for (words, listen, text) in
        [(&["serve", "--bootstrap"][..], "http.listen", node), (&["gateway"], "listen", gateway)]
    {
        // The program waits for its configuration until the pipe is closed.
        let pipe = folder.path().join(words[0]).with_extension("pipe");
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let mut service = Service::spawn(words, &pipe, listen);
        let mut writer = std::fs::File::options().write(true).open(&pipe).unwrap();
        writer.write_all(text.as_bytes()).unwrap();
        service.signal("HUP");
        drop(writer);
        let line = service.logs("reloaded", 1);
        assert!(line.contains("not a regular file"), "{line}");
        assert_eq!(service.get("/livez").status, 200);
    }
}

#[test]
fn a_gateway_reloads_its_upstreams() {
    let folder = tempfile::tempdir().unwrap();
    let (node, one, two) = (ledger(folder.path()), Provider::start(), Provider::start());
    let narrow = entry("one", &one, "slots = 1\nturn_ms = 50\nfinish_abandoned_streams = false");
    let mut gateway = Service::gateway(folder.path(), node.address(), &narrow, &[]).ready();
    let stored = gateway.post("/v1/responses", "acme", &json!({"model": "one", "input": "Hello"})).document();
    let stalled =
        gateway.begin(CHAT, "beta", &chat("one", true, json!({"stand_in_stall_after": 2})), "data: ");

    // A new upstream before the old one, which keeps its taken slot and what it stores.
    let added = entry("two", &two, "aliases = { fast = \"two\" }");
    assert_eq!(status_of(&gateway, "fast"), 404);
    let line = gateway.reload(&format!("{added}{narrow}"));
    assert!(line.ends_with("the configuration was reloaded"), "{line}");
    assert_eq!((status_of(&gateway, "fast"), two.seen.count()), (200, 1));
    assert_eq!(status_of(&gateway, "one"), 503);
    drop(stalled);
    used(&node, "beta");
    let read = format!("/v1/responses/{}", stored["id"].as_str().unwrap());
    let read = crate::common::http::send(&gateway.address, "GET", &read, &[("x-tenant", "acme")], "");
    assert_eq!((read.status, &read.document()["id"]), (200, &stored["id"]));

    // A wrong file changes nothing, not even what is right in it.
    for (wrong, why) in [
        (format!("log_level = \"debug\"\n{}", entry("three", &two, "slots = 0")), "upstreams[0].slots"),
        (entry("three", &two, "api_key_file = \"absent.key\""), "absent.key cannot be read"),
        ("[[upstreams".to_owned(), "line 1"),
        (String::new(), "is empty"),
    ] {
        let line = gateway.reload(&wrong);
        assert!(line.contains("nothing has changed") && line.contains(why), "{line}");
        assert_eq!((status_of(&gateway, "fast"), status_of(&gateway, "three")), (200, 404));
        assert_eq!(gateway.last_reload(), "0");
        assert!(wrong.is_empty() || gateway.reload_as(GATEWAY_UNIT).code != 0, "{wrong}");
    }
    assert!(!gateway.log().contains("DEBUG"));

    // What runs at a removed upstream ends with its real usage.
    let orders = json!({"stand_in_prompt_tokens": 60, "stand_in_tokens": 40, "stand_in_tokens_per_s": 20});
    let background = json!({"model": "one", "input": "Later", "background": true, "metadata": orders});
    assert_eq!(gateway.post("/v1/responses", "gamma", &background).document()["status"], "queued");
    let _stream = gateway.begin(CHAT, "delta", &chat("one", true, orders), "data: ");
    std::fs::write(&gateway.config, format!("region = \"atlantis\"\n{added}")).unwrap();
    assert_eq!(gateway.reload_as(GATEWAY_UNIT).code, 0);
    let line = gateway.logs("need a restart", 1);
    assert!(line.contains("keys=\"region\"") && !gateway.log().contains("atlantis"), "{line}");
    assert_eq!((status_of(&gateway, "one"), gateway.last_reload().as_str()), (404, "1"));
    assert_eq!((used(&node, "gamma"), used(&node, "delta")), (100, 100));
}

#[test]
fn keys_in_files_are_read_again() {
    let folder = tempfile::tempdir().unwrap();
    let (node, provider) = (ledger(folder.path()), Provider::start());
    let save = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    save("all.key", "\u{feff}sk-first-0123456789abcdef\r\n");
    save("beta.key", "sk-beta-first\n");
    save("ids.key", "a secret that all gateways share\n");
    let files = "api_key_file = \"all.key\"\nids_secret_file = \"ids.key\"\ntenant_key_files = { beta = \"beta.key\" }";
    let config = entry("one", &provider, files);
    let mut gateway = Service::gateway(folder.path(), node.address(), &config, &[]).ready();
    let keys = |gateway: &Service| {
        ["acme", "beta"].map(|tenant| {
            assert_eq!(
                gateway.post(CHAT, tenant, &chat("one", false, json!({"stand_in_tokens": 1}))).status,
                200
            );
            provider.last_key()
        })
    };
    assert_eq!(keys(&gateway), ["Bearer sk-first-0123456789abcdef", "Bearer sk-beta-first"]);

    save("all.key", "sk-second-0123456789abcdef");
    for (text, why) in [("\n", "is empty"), ("sk-beta\nsk-other", "characters that no key can have")] {
        save("beta.key", text);
        let line = gateway.reload(&config);
        assert!(line.contains("tenant_key_files.beta") && line.contains(why), "{line}");
    }
    save("beta.key", "sk-beta-second");
    let line = gateway.reload(&format!("{config}api_key_env = \"PATH\"\n"));
    assert!(line.contains("cannot be set beside api_key_env"), "{line}");
    crate::common::node::eventually("the files are followed, although no reload has succeeded", || {
        let keys = keys(&gateway);
        if keys.iter().all(|key| key.contains("second")) { Ok(()) } else { Err(format!("{keys:?}")) }
    });

    gateway.reload(&config);
    assert_eq!(keys(&gateway), ["Bearer sk-second-0123456789abcdef", "Bearer sk-beta-second"]);
    assert!(!gateway.log().contains("the secret for ids has changed"));
    gateway.reload(&entry("one", &provider, "api_key_file = \"all.key\""));
    assert!(gateway.log().contains("the secret for ids has changed"));
    assert!(!gateway.log().contains("sk-"), "{}", gateway.log());
}

/// The old key may be revoked long before a batch or a response has ended.
#[test]
fn polls_use_the_newest_key() {
    let folder = tempfile::tempdir().unwrap();
    let node = ledger(folder.path());
    let provider = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let key = folder.path().join("all.key");
    std::fs::write(&key, "old").unwrap();
    let config = format!(
        "[upstream]\nurl = \"http://{}\"\napi_key_file = \"all.key\"\n",
        provider.local_addr().unwrap()
    );
    let mut gateway = Service::gateway(folder.path(), node.address(), &config, &[]).ready();
    // Only the new key gets the end of the response.
    let serving = std::thread::spawn(move || {
        for stream in provider.incoming() {
            let mut stream = stream.unwrap();
            let lines = std::io::BufRead::lines(std::io::BufReader::new(&stream)).map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let is_new = head.iter().any(|line| line.ends_with("Bearer new"));
            let usage = json!({"input_tokens": 60, "output_tokens": 40, "total_tokens": 100});
            let body = if is_new {
                json!({"id": "resp_1", "status": "completed", "usage": usage}).to_string()
            } else {
                json!({"id": "resp_1", "status": "queued"}).to_string()
            };
            let length = body.len();
            write!(stream, "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}")
                .unwrap();
            std::io::copy(&mut stream, &mut std::io::sink()).ok();
            if is_new {
                return;
            }
        }
    });
    let begun =
        gateway.post("/v1/responses", "acme", &json!({"model": "one", "input": "Later", "background": true}));
    assert_eq!(begun.document()["status"], "queued");
    std::fs::write(&key, "new").unwrap();
    gateway.reload(&config);
    until("the gateway asks with the new key", || {
        serving.is_finished().then_some(()).ok_or_else(|| gateway.log())
    });
    assert_eq!(used(&node, "acme"), 100);
}
