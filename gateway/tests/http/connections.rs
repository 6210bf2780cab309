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
