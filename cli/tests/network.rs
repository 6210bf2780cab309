//! Gateways and webhooks in a company's network: private certificate authorities, and a proxy.

use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use holdfast_tls::authority::{Authority, Validity};
use holdfast_tls::{Acceptor, Callers, Certificates, Protocol, Role, Settings};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use crate::common::http::send;
use crate::common::node::{Node, Site, eventually};
use crate::common::{Answer, program};

const PLAN: &str = "schema: admissionBudget.v1\nroutes: [{ name: all, match: { route: \"*\" } }]\nlimits:\n  \
                    tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: lifetime } }\n";
const CHAT: &str = r#"{"model":"large","messages":[],"max_tokens":600}"#;
const ANSWER: &str = r#"{"choices":[],"usage":{"prompt_tokens":3,"completion_tokens":4,"total_tokens":7}}"#;

/// Only the proxy knows this name.
const HOST: &str = "server.my.internal";
const CREDENTIALS: &str = "kim:top%40secret";
const AUTHORIZATION: &str = "proxy-authorization: basic a2ltonrvcebzzwnyzxq=";

/// The heads of requests, in lower case.
type Heads = Arc<Mutex<Vec<String>>>;

/// A server with TLS, and a proxy that leads all tunnels to it and answers other requests itself.
struct Network {
    folder: tempfile::TempDir,
    authority: PathBuf,
    server: SocketAddr,
    proxy: SocketAddr,
    at_server: Heads,
    at_proxy: Heads,
    _runtime: Runtime,
}

async fn head_of(stream: &mut (impl AsyncRead + Unpin), heads: &Heads) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap().to_ascii_lowercase().into());
    }
    heads.lock().push(head.clone());
    head
}

async fn answer(mut stream: impl AsyncRead + AsyncWrite + Unpin, head: &str) {
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    stream.read_exact(&mut vec![0; length.parse().unwrap()]).await.unwrap();
    let length = ANSWER.len();
    let whole = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{ANSWER}");
    stream.write_all(whole.as_bytes()).await.unwrap();
    drop(stream.shutdown().await);
}

async fn serve(listener: TcpListener, acceptor: Acceptor, heads: Heads) {
    while let Ok((stream, from)) = listener.accept().await {
        if let Ok(mut stream) = acceptor.accept(stream, from).await {
            let head = head_of(&mut stream, &heads).await;
            answer(stream, &head).await;
        }
    }
}

async fn relay(listener: TcpListener, server: SocketAddr, heads: Heads) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let head = head_of(&mut stream, &heads).await;
        if !head.contains(AUTHORIZATION) {
            stream.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n").await.unwrap();
        } else if head.starts_with("connect ") {
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            let mut server = TcpStream::connect(server).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut stream, &mut server).await });
        } else {
            answer(stream, &head).await;
        }
    }
}

impl Network {
    fn new() -> Network {
        let (folder, runtime) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap());
        let (authority, _) =
            Authority::make(&folder.path().join("ca"), "company", Validity::days(1)).unwrap();
        let names = [HOST.to_owned(), "127.0.0.1".to_owned()];
        let issued = authority.sign(Role::Gateway, "server", &names, Validity::days(1)).unwrap();
        let bind = || runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let (for_server, for_proxy) = (bind(), bind());
        let (server, proxy) = (for_server.local_addr().unwrap(), for_proxy.local_addr().unwrap());
        let (at_server, at_proxy) = (Heads::default(), Heads::default());
        let settings = Settings { cert: issued.cert, key: issued.key, ..Settings::default() };
        let certificates = runtime.block_on(async { Certificates::read(&settings) }).unwrap();
        let acceptor = Acceptor::new(Some(&certificates), Callers::Everybody, Protocol::Http1).unwrap();
        runtime.spawn(serve(for_server, acceptor, Arc::clone(&at_server)));
        runtime.spawn(relay(for_proxy, server, Arc::clone(&at_proxy)));
        Network {
            folder,
            authority: authority.certificate(),
            server,
            proxy,
            at_server,
            at_proxy,
            _runtime: runtime,
        }
    }

    /// The program with the proxy in its environment, and without the proxies and authorities of the tests' environment.
    fn program(&self, credentials: &str, trusts: bool) -> Command {
        let mut command = program();
        for name in ["https_proxy", "http_proxy", "no_proxy", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"] {
            command.env_remove(name);
        }
        let proxy = format!("http://{credentials}@{}", self.proxy);
        command.env("HTTPS_PROXY", &proxy).env("HTTP_PROXY", &proxy);
        command.envs(trusts.then_some(("SSL_CERT_FILE", &self.authority)));
        command
    }

    fn node(&self) -> Node {
        let mut command = self.program(CREDENTIALS, true);
        command.args(Site::new(self.folder.path(), "").args(&["--bootstrap"]));
        let node = Node::start(command);
        node.publish(self.folder.path(), PLAN);
        node
    }

    /// Sends one chat through a new gateway. Returns the status and the gateway's log.
    fn chat(&self, mut command: Command, node: &Node, url: &str, ca_file: &Path) -> (u16, String) {
        let folder = tempfile::tempdir_in(self.folder.path()).unwrap();
        let (config, journal, ledger) =
            (folder.path().join("gateway.toml"), folder.path().join("journal"), node.address());
        let text = format!(
            "listen = \"127.0.0.1:0\"\ndev_identity = true\nendpoints = [{ledger:?}]\ndata_dir = {journal:?}\n\
             [upstream]\nurl = {url:?}\nca_file = {ca_file:?}\nconnect_ms = 30000\n"
        );
        std::fs::write(&config, text).unwrap();
        command.args(["gateway", "--set", "log_level=debug", "--config"]).arg(config);
        let mut gateway = Running(command.stdin(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap());
        let (mut lines, mut log) = (BufReader::new(gateway.0.stderr.take().unwrap()), String::new());
        while !log.contains("listen=") {
            assert!(lines.read_line(&mut log).unwrap() > 0, "{log}");
        }
        let address = log.split("listen=").nth(1).unwrap().split(' ').next().unwrap().to_owned();
        let reading = std::thread::spawn(move || lines.read_to_string(&mut log).map(|_| log));
        let status = send(&address, "POST", "/v1/chat/completions", &[("x-tenant", "acme")], CHAT).status;
        drop(gateway);
        (status, reading.join().unwrap().unwrap())
    }
}

/// A process that is killed when this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[test]
fn a_gateway_completes_tls_with_and_without_a_proxy() {
    let network = Network::new();
    let (node, no_file) = (network.node(), Path::new(""));
    let (direct, behind) = (format!("https://{}", network.server), format!("https://{HOST}"));
    let chat = |credentials, trusts, url: &str, ca_file| {
        let (status, log) = network.chat(network.program(credentials, trusts), &node, url, ca_file);
        assert!(!log.contains("secret@") && !log.contains("40secret") && !log.contains("a2lt"), "{log}");
        (status, log)
    };

    let (status, log) = chat(CREDENTIALS, false, &direct, no_file);
    assert!(status == 502 && log.contains("UnknownIssuer"), "{status}: {log}");
    assert_eq!(chat(CREDENTIALS, false, &direct, &network.authority).0, 200);
    assert_eq!(chat(CREDENTIALS, true, &direct, no_file).0, 200);
    assert!(network.at_proxy.lock().is_empty(), "loopback has no proxy");

    assert_eq!(chat(CREDENTIALS, true, &behind, no_file).0, 200);
    assert!(network.at_proxy.lock()[0].starts_with(&format!("connect {HOST}:443 ")));
    assert_eq!(chat(CREDENTIALS, true, "https://other.my.internal", no_file).0, 502, "the name is checked");
    let (status, log) = chat("kim:wrong-secret", true, &behind, no_file);
    assert!(status == 502 && log.contains("proxy authorization required"), "{status}: {log}");

    assert_eq!(chat(CREDENTIALS, false, &format!("http://{HOST}:81"), no_file).0, 200);
    let forwarded = network.at_proxy.lock().pop().unwrap();
    assert!(forwarded.starts_with(&format!("post http://{HOST}:81/v1/chat/completions ")), "{forwarded}");

    let at_server = network.at_server.lock().clone();
    assert!(at_server.len() == 3 && !at_server.concat().contains("proxy-authorization"), "{at_server:?}");
    let tokens = &node.ask(&["quota", "acme"]).document()["limits"][0];
    assert_eq!(
        (&tokens["used"], &tokens["held"]),
        (&28.into(), &0.into()),
        "only the answers cost: {tokens}"
    );
}

#[test]
fn a_wrong_proxy_or_authority_stops_the_start() {
    let network = Network::new();
    let config = network.folder.path().join("gateway.toml");
    std::fs::write(&config, format!("[upstream]\nurl = \"https://{HOST}\"\nca_file = {config:?}\n")).unwrap();
    let mut check = network.program("kim:top@secret", false);
    let said = Answer::of(check.args(["gateway", "--check", "--config"]).arg(&config).output().unwrap());
    let text = said.stdout + &said.stderr;
    assert!(said.code != 0 && text.contains("HTTPS_PROXY") && text.contains("has no certificate"), "{text}");
    assert!(!text.contains("secret@"), "{text}");
}

#[test]
fn a_webhook_completes_tls_with_and_without_a_proxy() {
    let network = Network::new();
    let node = network.node();
    for (tenant, origin, heads, start) in [
        ("direct", format!("https://{}", network.server), &network.at_server, "post /direct ".to_owned()),
        ("tunnel", format!("https://{HOST}"), &network.at_server, "post /tunnel ".to_owned()),
        ("plain", format!("http://{HOST}"), &network.at_proxy, format!("post http://{HOST}/plain ")),
    ] {
        node.ask(&["tenant", "webhook", "set", tenant, "--url", &format!("{origin}/{tenant}")]).document();
        let head = eventually("the event arrives", || {
            let heads = heads.lock();
            heads.iter().find(|head| head.starts_with(&start)).cloned().ok_or_else(|| format!("{heads:?}"))
        });
        assert_eq!(head.contains(AUTHORIZATION), tenant == "plain", "{head}");
    }
}
