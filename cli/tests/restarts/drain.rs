//! How a gateway stops.

use std::net::TcpStream;

use serde_json::{Value, json};

use super::service::{Service, until};
use super::{Provider, chat, ledger, used};

const CHAT: &str = "/v1/chat/completions";

/// Longer than any test.
const NOT_READY_LONG: &str = "--set=requests.not_ready_ms=3600000";

#[test]
fn a_gateway_says_not_ready_first_and_finishes_its_streams() {
    let folder = tempfile::tempdir().unwrap();
    let (node, provider) = (ledger(folder.path()), Provider::start());
    let config = format!("upstream.url = {:?}\n", provider.url);
    let mut gateway = Service::gateway(folder.path(), node.address(), &config, &[]).ready();
    let short = chat("large", false, json!({"stand_in_tokens": 1}));
    assert!(!gateway.begin(CHAT, "acme", &short, "\r\n\r\n").text.contains("connection: close"));
    gateway.signal("TERM");
    until("it is not ready", || {
        let reply = gateway.get("/readyz");
        if reply.status == 503 && reply.body.contains("stopping") { Ok(()) } else { Err(reply.body) }
    });
    drop(gateway);

    gateway = Service::gateway(folder.path(), node.address(), &config, &[NOT_READY_LONG]).ready();
    gateway.signal("TERM");
    gateway.logs("not ready", 1);
    assert_eq!((gateway.get("/readyz").status, gateway.get("/livez").status), (503, 200));
    assert!(gateway.begin(CHAT, "acme", &short, "\r\n\r\n").whole().contains("connection: close"));
    let now_ms = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap();
    let id = holdfast_client::ReservationId::from_parts(now_ms, 1).to_string();
    let report = json!({"id": id, "route": "chat.generate", "used": {"tokens": 5}});
    let reported = gateway.begin("/v1/usage", "beta", &report, "\r\n\r\n");
    assert!(reported.whole().contains("connection: close"));
    assert_eq!(used(&node, "beta"), 5);

    let orders = json!({"stand_in_prompt_tokens": 60, "stand_in_tokens": 40, "stand_in_tokens_per_s": 20});
    let stream = gateway.begin(CHAT, "gamma", &chat("large", true, orders), "data: ");
    // Ctrl-C ends the wait for load balancers.
    gateway.signal("INT");
    until("the port is closed", || {
        TcpStream::connect(&gateway.address).err().map(drop).ok_or_else(String::new)
    });
    let text = stream.whole();
    assert!(text.contains("data: [DONE]") && !text.contains("gateway_stopping"), "{text}");
    assert!(gateway.ended().success());
    assert_eq!(used(&node, "gamma"), 100);
}

#[test]
fn a_stream_that_is_cut_ends_with_an_error_event() {
    let folder = tempfile::tempdir().unwrap();
    let (node, provider) = (ledger(folder.path()), Provider::start());
    let config = format!(
        "requests.drain_ms = 1\n[upstream]\nurl = {:?}\ndialect = \"both\"\nfinish_abandoned_streams = false\n",
        provider.url
    );
    let mut gateway = Service::gateway(folder.path(), node.address(), &config, &[]).ready();
    let orders = json!({"stand_in_stall_after": 6});
    let response = json!({"model": "large", "input": "Hello", "stream": true, "metadata": orders});
    let message = chat("large", true, orders);
    let calls = [(CHAT, &message), ("/v1/responses", &response), ("/v1/messages", &message)];
    let begin = |prefix: &str| {
        let streams =
            [0, 1, 2].map(|at| gateway.begin(calls[at].0, &format!("{prefix}{at}"), calls[at].1, "data: "));
        until("the provider has stalled", || {
            let requests = provider.seen.requests();
            requests.iter().all(|request| request.events == 6).then_some(()).ok_or(format!("{requests:?}"))
        });
        streams
    };
    let streams = begin("cut");
    let left = begin("left");
    // The gateway has had the events for some time when it answers this.
    assert_eq!(gateway.post(CHAT, "other", &chat("large", false, json!({"stand_in_tokens": 1}))).status, 200);
    drop(left);
    let booked = |prefix: &str| [0, 1, 2].map(|at| used(&node, &format!("{prefix}{at}")));
    let after_hanging_up = booked("left");
    gateway.signal("INT");

    let [chat, response, message] = streams.map(|stream| {
        let text = stream.whole();
        let body = text.strip_suffix("\n\n\r\n0\r\n\r\n").unwrap_or_else(|| panic!("it broke off: {text}"));
        let data = body.lines().filter_map(|line| line.strip_prefix("data: "));
        let events: Vec<Value> = data.map(|data| serde_json::from_str(data).unwrap()).collect();
        let [.., before, last] = &events[..] else { panic!("{text}") };
        assert_eq!(last["error"]["code"], "gateway_stopping", "{text}");
        (body.contains("event: error\ndata: "), before.clone(), last.clone())
    });
    assert_eq!(
        (chat.0, &chat.2["error"]["type"], &chat.2["type"]),
        (false, &json!("server_error"), &Value::Null)
    );
    let (is_named, before, last) = response;
    assert_eq!((is_named, &last["type"], &last["code"]), (true, &json!("error"), &json!("gateway_stopping")));
    assert_eq!(last["sequence_number"], before["sequence_number"].as_u64().unwrap() + 1);
    let (is_named, _, last) = message;
    assert_eq!(
        (is_named, &last["type"], &last["error"]["type"]),
        (true, &json!("error"), &json!("api_error"))
    );

    assert!(gateway.ended().success());
    assert!(!after_hanging_up.contains(&0));
    assert_eq!(booked("cut"), after_hanging_up);
    assert_eq!(node.ask(&["audit"]).document()["ok"], true);
}
