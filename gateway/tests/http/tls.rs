//! TLS for callers and for Envoy.

use std::net::SocketAddr;

use holdfast_gateway::{AccessMode, Gateway};
use holdfast_proto::fast::BytesCodec;
use holdfast_tls::authority::{Authority, Issued, Validity};
use holdfast_tls::{Certificates, Connector, Protocol, Role, Server, Settings};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tonic::Code;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;

use crate::client::chat;
use crate::cluster::eventually;
use crate::world::{World, plan};

const LIMITS: &str = "  requests: { scope: tenant, unit: requests, period: { limit: 1000, every: day } }\n";
const REQUEST: &[u8] = b"GET /livez HTTP/1.1\r\nhost: gateway\r\nconnection: close\r\n\r\n";

#[tokio::test(flavor = "multi_thread")]
async fn both_ports_need_tls_if_there_is_a_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let valid = Validity::days(100);
    let (authority, _) = Authority::make(folder.path(), "test", valid).unwrap();
    let addresses = ["127.0.0.1".to_owned()];
    let Issued { cert, key, .. } = authority.sign(Role::Gateway, "a", &addresses, valid).unwrap();
    let world = World::new(&plan("", LIMITS)).await;
    let config = world.config("a", |config| {
        config.tls = Settings { cert, key, ..Settings::default() }.into();
        config.envoy_listen = "127.0.0.1:0".into();
        config.access.mode = AccessMode::Open;
    });
    let gateway = Gateway::bind(config).await.unwrap();
    let (http, envoy) = (gateway.address().unwrap(), gateway.envoy_address().unwrap());
    let (stop, stopped) = oneshot::channel::<()>();
    let running = tokio::spawn(gateway.run(async { drop(stopped.await) }));

    let caller =
        Certificates::read(&Settings { ca: authority.certificate(), ..Settings::default() }).unwrap();
    // The port for Envoy speaks first: the length of a frame.
    for (address, protocol, first) in [(http, Protocol::Http1, b'H'), (envoy, Protocol::Http2, 0)] {
        let connector = Connector::new(&caller, Server::Gateway, protocol).unwrap();
        let mut connection = connector.connect("127.0.0.1", address.port()).await.unwrap();
        connection.write_all(REQUEST).await.unwrap();
        connection.flush().await.unwrap();
        assert_eq!(connection.read_u8().await.unwrap(), first, "{protocol:?}");

        let mut plain = TcpStream::connect(address).await.unwrap();
        plain.write_all(REQUEST).await.unwrap();
        let mut said = String::new();
        plain.read_to_string(&mut said).await.unwrap();
        assert!(said.contains("this port needs TLS"), "{protocol:?}: {said}");
    }
    stop.send(()).unwrap();
    running.await.unwrap().unwrap();
}

/// Sends a request with these certificates. Returns the whole answer.
async fn ask(address: SocketAddr, files: &Settings, line: &str, headers: &str, body: &str) -> String {
    let certificates = Certificates::read(files).unwrap();
    let connector = Connector::new(&certificates, Server::Gateway, Protocol::Http1).unwrap();
    let mut connection = connector.connect("127.0.0.1", address.port()).await.unwrap();
    let length = body.len();
    let always = format!("host: gateway\r\nconnection: close\r\ncontent-length: {length}\r\n");
    let request = format!("{line} HTTP/1.1\r\n{always}{headers}\r\n{body}");
    connection.write_all(request.as_bytes()).await.unwrap();
    connection.flush().await.unwrap();
    let mut answer = Vec::new();
    // Without the end of TLS, the rest of the answer still counts.
    let _ = connection.read_to_end(&mut answer).await;
    String::from_utf8(answer).unwrap()
}

/// Calls the port for Envoy with an empty message. Returns the code of the refusal.
async fn ask_as_envoy(address: SocketAddr, files: &Settings) -> Option<Code> {
    let certificates = Certificates::read(files).unwrap();
    let connector = Connector::new(&certificates, Server::Gateway, Protocol::Http2).unwrap();
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let mut grpc = tonic::client::Grpc::new(endpoint.connect_with_connector(connector).await.unwrap());
    grpc.ready().await.unwrap();
    let path = PathAndQuery::from_static("/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit");
    let answer = grpc.unary(tonic::Request::new(bytes::Bytes::new()), path, BytesCodec).await;
    answer.err().map(|status| status.code())
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_are_enough_for_callers_the_gateway_and_a_closed_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let valid = Validity::days(100);
    let (authority, _) = Authority::make(folder.path(), "test", valid).unwrap();
    let files = |role, name: &str| {
        let Issued { cert, key, .. } = authority.sign(role, name, &["127.0.0.1".to_owned()], valid).unwrap();
        Settings { ca: authority.certificate(), cert, key, ..Settings::default() }
    };
    let mut world = World::new(&plan("", LIMITS)).await;
    world.cluster.stop(0);
    let node = &mut world.cluster.configs[0];
    (node.tls, node.access.mode) = (files(Role::Node, "1").into(), holdfast_node::config::AccessMode::Closed);
    world.cluster.start(0);

    let own = files(Role::Gateway, "a");
    let config = world.config("a", |config| {
        (config.dev_identity, config.access.mode) = (false, AccessMode::Closed);
        config.envoy_listen = "127.0.0.1:0".into();
        let Settings { ca, cert, key, .. } = own.clone();
        (config.ledger.ca, config.ledger.cert, config.ledger.key) = (ca, cert, key);
        config.tls = own.clone().into();
    });
    let gateway = Gateway::bind(config).await.unwrap();
    let (http, envoy) = (gateway.address().unwrap(), gateway.envoy_address().unwrap());
    let (stop, stopped) = oneshot::channel::<()>();
    let running = tokio::spawn(gateway.run(async { drop(stopped.await) }));

    let acme = files(Role::Caller, "acme");
    let body = chat(json!({"max_tokens": 5})).to_string();
    eventually("the gateway serves a tenant", async || {
        let answer = ask(http, &acme, "POST /v1/chat/completions", "", &body).await;
        answer.starts_with("HTTP/1.1 200").then_some(())
    })
    .await;
    let (operator, observer) = (files(Role::Operator, "ada"), files(Role::Observer, "eyes"));
    let nobody = Settings { ca: authority.certificate(), ..Settings::default() };
    for (who, line, headers, status) in [
        (&acme, "GET /api/quota/acme", "", 200),
        (&acme, "GET /api/quota/beta", "", 404),
        (&acme, "GET /api/quota/acme", "origin: https://my.internal\r\n", 401),
        (&acme, "GET /metrics", "", 403),
        (&observer, "GET /metrics", "", 200),
        (&observer, "GET /api/usage", "", 200),
        (&nobody, "GET /metrics", "", 401),
        // The ledger has to see who changes something.
        (&operator, "POST /admin/quota/set", "", 401),
    ] {
        let answer = ask(http, who, line, headers, "").await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{line} {headers}: {answer}");
    }
    assert_eq!(ask_as_envoy(envoy, &own).await, None);
    assert_eq!(ask_as_envoy(envoy, &acme).await, Some(Code::PermissionDenied));
    assert_eq!(ask_as_envoy(envoy, &nobody).await, Some(Code::Unauthenticated));
    stop.send(()).unwrap();
    running.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn with_optional_tls_the_cookies_of_the_console_fit_the_connection() {
    let folder = tempfile::tempdir().unwrap();
    let valid = Validity::days(100);
    let (authority, _) = Authority::make(folder.path(), "test", valid).unwrap();
    let Issued { cert, key, .. } =
        authority.sign(Role::Gateway, "a", &["127.0.0.1".to_owned()], valid).unwrap();
    let world = World::new(&plan("", LIMITS)).await;
    let optional = Settings { cert, key, mode: holdfast_tls::Mode::Optional, ..Settings::default() };
    let gateway = world.gateway("a", |config| config.tls = optional.into()).await;

    let plain =
        gateway.send("POST", "/console/sign-out", &[("x-holdfast-console", "1")], String::new()).await;
    assert!(!plain.headers()["set-cookie"].to_str().unwrap().contains("Secure"));
    let caller = Settings { ca: authority.certificate(), ..Settings::default() };
    let secure =
        ask(gateway.address, &caller, "POST /console/sign-out", "x-holdfast-console: 1\r\n", "").await;
    assert!(secure.contains("; Secure"), "{secure}");
}
