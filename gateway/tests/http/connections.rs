//! Connections of callers.

use holdfast_gateway::GatewayConfig;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::world::{RunningGateway, World, plan};

const LIMITS: &str = "  requests: { scope: tenant, unit: requests, period: { limit: 1000, every: day } }\n";
const REQUEST: &[u8] = b"GET /livez HTTP/1.1\r\nhost: gateway\r\n\r\n";

async fn connect(gateway: &RunningGateway) -> TcpStream {
    TcpStream::connect(gateway.address).await.unwrap()
}

/// Sends a request and reads the answer.
async fn ask(connection: &mut TcpStream) {
    connection.write_all(REQUEST).await.unwrap();
    let mut answer = Vec::new();
    while !answer.ends_with(b"\r\n\r\nok\n") {
        assert!(connection.read_buf(&mut answer).await.unwrap() > 0, "{}", String::from_utf8_lossy(&answer));
    }
}

/// Reads until the gateway closes the connection.
async fn rest(connection: &mut TcpStream) -> Vec<u8> {
    let mut rest = Vec::new();
    // If the gateway has not read everything, the connection ends with an error.
    let _ = connection.read_to_end(&mut rest).await;
    rest
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_connection_outlives_a_request_that_does_not_arrive() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |config: &mut GatewayConfig| config.requests.arrival_ms = 1_000).await;
    let mut idle = connect(&gateway).await;
    ask(&mut idle).await;
    // A new connection without a request, and one whose second request stops in the middle, end after `arrival_ms`.
    assert_eq!(rest(&mut connect(&gateway).await).await, b"");
    let mut slow = connect(&gateway).await;
    ask(&mut slow).await;
    slow.write_all(&REQUEST[..20]).await.unwrap();
    assert_eq!(rest(&mut slow).await, b"");
    ask(&mut idle).await;

    let gateway = world.gateway("b", |config: &mut GatewayConfig| config.requests.idle_ms = 300).await;
    // A running request is not idle.
    let slow = json!({"max_tokens": 5, "metadata": {"stand_in_delay_ms": 700}});
    assert_eq!(gateway.chat("acme", slow).await.status, 200);
    let mut idle = connect(&gateway).await;
    ask(&mut idle).await;
    assert_eq!(rest(&mut idle).await, b"");
}

#[tokio::test(flavor = "multi_thread")]
async fn http_2_is_refused_by_name() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let mut connection = connect(&gateway).await;
    // The preface of a client, then empty settings.
    connection.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    let answer = rest(&mut connection).await;
    assert_eq!(answer[..9], [0, 0, 0, 4, 0, 0, 0, 0, 0], "settings come first");
    assert_eq!((answer[12], usize::from(answer[11])), (7, answer.len() - 18), "GOAWAY is the last frame");
    assert!(answer.ends_with(b"this port speaks HTTP/1.1, not HTTP/2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_sends_its_whole_body_first_gets_the_early_answer() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let mut connection = connect(&gateway).await;
    let body = vec![b' '; 17 << 20];
    for (caller, status) in [("x-tenant: acme", "413"), ("authorization: Bearer hf_wrong", "401")] {
        let head = format!(
            "POST /v1/chat/completions HTTP/1.1\r\n{caller}\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        connection.write_all(head.as_bytes()).await.unwrap();
        connection.write_all(&body).await.unwrap();
        let mut answer = Vec::new();
        connection.read_buf(&mut answer).await.unwrap();
        while !answer.trim_ascii_end().ends_with(b"}") {
            assert!(connection.read_buf(&mut answer).await.unwrap() > 0);
        }
        assert!(
            answer.starts_with(format!("HTTP/1.1 {status}").as_bytes()),
            "{}",
            String::from_utf8_lossy(&answer)
        );
    }
    ask(&mut connection).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn headers_have_their_stated_maximum() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    for (bytes, status) in [(65_000, "200"), (66_000, "431"), (100_000, "431")] {
        let mut connection = connect(&gateway).await;
        let head =
            format!("GET /livez HTTP/1.1\r\nconnection: close\r\nx-long: {}\r\n\r\n", "a".repeat(bytes));
        connection.write_all(head.as_bytes()).await.unwrap();
        let answer = String::from_utf8(rest(&mut connection).await).unwrap();
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{bytes}: {answer}");
    }
}
