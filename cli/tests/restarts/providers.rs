//! The operator hears once that a provider is down, and once that it is back, however many gateways there are.

use holdfast_ports::HeldPort;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::service::{Service, until};
use super::{Provider, chat, ledger};
use crate::alerts::Receiver;
use crate::common::http::send;
use crate::common::node::Node;

/// Two gateways, and a chat for alerts.
struct Platform {
    gateways: [Service; 2],
    node: Node,
    alerts: Receiver,
    bearer: String,
    _folder: TempDir,
}

fn configure(url: &str) -> String {
    format!(
        "[[upstreams]]\nname = \"gpu\"\nurl = {url:?}\nalert_after_ms = 4000\ndialect = \"both\"\n[requests]\nstream_head_ms = 2000\n"
    )
}

impl Platform {
    fn start(urls: [&str; 2]) -> Platform {
        let folder = tempfile::tempdir().unwrap();
        let node = ledger(folder.path());
        let alerts = Receiver::start();
        let url = format!("{}/v1/spaces/A/messages?token=unseen", alerts.address);
        node.ask(&["webhook", "set", "--format", "text", "--url", &url]).document();
        let key = node.ask(&["key", "create", "kim", "--operator"]).document();
        let gateways = [0, 1].map(|at| {
            let own = folder.path().join(format!("gateway-{at}"));
            std::fs::create_dir(&own).unwrap();
            Service::gateway(&own, node.address(), &configure(urls[at]), &[&format!("--set=name=g{at}")])
                .ready()
        });
        Platform {
            gateways,
            node,
            alerts,
            bearer: format!("Bearer {}", key["secret"].as_str().unwrap()),
            _folder: folder,
        }
    }

    fn chat_at_both(&self) -> [u16; 2] {
        let body = chat("large", false, json!({"stand_in_tokens": 1}));
        self.gateways.each_ref().map(|gateway| gateway.post("/v1/chat/completions", "acme", &body).status)
    }

    fn ask(&self, at: usize, method: &str, path: &str) -> Value {
        send(&self.gateways[at].address, method, path, &[("authorization", &self.bearer)], "").document()
    }

    fn read_health(&self, at: usize) -> Value {
        self.ask(at, "GET", "/api/admin/upstreams")["upstreams"][0].take()
    }

    fn wait_until_both_know(&self, is_down: bool) {
        until("both gateways know it", || {
            let health = [0, 1].map(|at| self.read_health(at));
            let is_known = health.iter().all(|one| one["down_since"].is_string() == is_down);
            if is_known { Ok(()) } else { Err(format!("{health:?}")) }
        });
    }

    fn assert_two_messages(&self) {
        // Messages keep their order, so this one comes after all others.
        self.node.ask(&["route", "freeze", "all", "--tenant", "last", "--reason", "the end"]).document();
        let messages = self.alerts.until("the end");
        let texts = messages.iter().map(|message| message["text"].as_str().unwrap());
        let [down, up] = texts.filter(|text| text.contains("gpu")).collect::<Vec<_>>()[..] else {
            panic!("{messages:#?}")
        };
        assert!(
            down.starts_with("Upstream down: `upstream gpu") && down.contains("cannot be reached"),
            "{down}"
        );
        assert!(up.starts_with("Upstream recovered"), "{up}");
    }
}

#[test]
#[ignore = "slow"]
fn a_stopped_provider_behind_two_gateways_makes_two_messages() {
    let port = HeldPort::any().unwrap();
    let provider = Provider::start_at(&port.address());
    let platform = Platform::start([&provider.url; 2]);
    assert_eq!(platform.chat_at_both(), [200, 200]);
    drop(provider);
    platform.ask(0, "POST", "/api/admin/upstreams/gpu/test");
    assert!(platform.read_health(0)["problem"].is_string());

    // No further request is needed, neither for the alert nor for its end.
    assert_eq!([platform.chat_at_both(), platform.chat_at_both()], [[502, 502]; 2]);
    platform.wait_until_both_know(true);
    let health = platform.read_health(1);
    assert!(
        health["attempts"] == 3 && health["failures"] == 2 && health["latency_ms_p50"].is_u64(),
        "{health}"
    );
    let _provider = Provider::start_at(&port.address());
    platform.wait_until_both_know(false);
    platform.assert_two_messages();
    let webhook = platform.node.ask(&["webhook", "get"]).document();
    assert_eq!([&webhook["format"], &webhook["url"]], ["text", &platform.alerts.address]);
}

#[test]
#[ignore = "slow"]
fn one_gateway_with_a_wrong_address_makes_two_messages_while_the_other_works() {
    let provider = Provider::start();
    let nowhere = HeldPort::refusing().unwrap();
    let mut platform = Platform::start([&provider.url, &format!("http://{}", nowhere.address())]);
    until("the working gateway knows of the outage", || {
        assert_eq!(platform.chat_at_both(), [200, 502]);
        platform.read_health(0)["down_since"].is_string().then_some(()).ok_or_else(String::new)
    });
    platform.gateways[1].reload(&configure(&provider.url));
    platform.wait_until_both_know(false);
    platform.assert_two_messages();
}

#[test]
fn broken_and_hanging_streams_are_failures_that_no_free_request_hides() {
    let provider = Provider::start();
    let platform = Platform::start([&provider.url; 2]);
    let gateway = &platform.gateways[0];
    let post = |is_stream, orders| {
        gateway.post("/v1/chat/completions", "acme", &chat("large", is_stream, orders)).status
    };
    assert_eq!(post(true, json!({"stand_in_error_after": 2})), 200);
    assert_eq!(post(false, json!({"stand_in_status": 400})), 400);
    let body = json!({"model": "large", "messages": [{"role": "user", "content": "x"}]}).to_string();
    let headers = [("x-tenant", "acme"), ("content-type", "application/json")];
    let count = send(&gateway.address, "POST", "/v1/messages/count_tokens", &headers, &body);
    assert_eq!(count.status, 200, "{}", count.body);
    assert_eq!(platform.read_health(0)["problem"], "its responses break off");
    let rows = platform.node.ask_text(&["usage", "list"]);
    assert!(rows.contains(" failed") && rows.contains(" status 400"), "{rows}");

    // The head arrives after `stream_head_ms`, although the provider is silent. The caller leaves then.
    let hanging = chat("large", true, json!({"stand_in_stall_after": 0}));
    drop(gateway.begin("/v1/chat/completions", "acme", &hanging, "200 OK"));
    until("the wait counts", || {
        let health = platform.read_health(0);
        if health["problem"] == "it does not answer in time" { Ok(()) } else { Err(health.to_string()) }
    });
    assert_eq!(post(false, json!({"stand_in_tokens": 1})), 200);
    assert_eq!(platform.read_health(0)["problem"], Value::Null);
}
