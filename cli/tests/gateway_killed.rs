//! A gateway process that is killed while requests run.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Stdio};

use serde_json::{Value, json};

use crate::common::{Dev, program};

/// A second gateway beside the cluster's own. It is killed when this is dropped.
struct Gateway(Child);

impl Drop for Gateway {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// Starts a gateway and returns it with its address.
fn start_gateway(config: &Path) -> (Gateway, String) {
    let mut child = program()
        .args(["gateway", "--config"])
        .arg(config)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut log = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let line = log.find(|line| line.contains("listen=")).expect("the log has the address");
    let address = line.split("listen=").nth(1).unwrap().split(' ').next().unwrap().to_owned();
    // Keep reading: the gateway would block on a full pipe.
    std::thread::spawn(move || log.for_each(drop));
    (Gateway(child), address)
}

/// Asks for a stream and waits until it has begun.
fn begin_stream(address: &str, user: usize) -> TcpStream {
    let body = json!({"model": "large", "stream": true, "max_tokens": 100, "metadata": {"stand_in_stall_after": 3},
        "messages": [{"role": "user", "content": "Hello"}]});
    let (body, mut stream) = (body.to_string(), TcpStream::connect(address).unwrap());
    let length = body.len();
    write!(
        stream,
        "POST /v1/chat/completions HTTP/1.1\r\nhost: {address}\r\nx-tenant: acme\r\nx-user: u{user}\r\ncontent-length: {length}\r\n\r\n{body}"
    )
    .unwrap();
    let (mut seen, mut part) = (String::new(), [0; 1_024]);
    while !seen.contains("data: ") {
        let count = stream.read(&mut part).unwrap();
        assert!(count > 0, "{seen}");
        seen.push_str(&String::from_utf8_lossy(&part[..count]));
    }
    assert!(seen.starts_with("HTTP/1.1 200"), "{seen}");
    stream
}

fn tokens(quota: &Value) -> (u64, u64) {
    let limits = quota["limits"].as_array().unwrap();
    let line = limits.iter().find(|limit| limit["id"] == "tenant-tokens-month").unwrap();
    (line["used"].as_u64().unwrap(), line["held"].as_u64().unwrap())
}

#[test]
fn fifty_streams_of_a_killed_gateway_are_settled_once() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    let config = folder.path().join("gateway.toml");
    let text = format!(
        "name = \"killed\"\nlisten = \"127.0.0.1:0\"\ndev_identity = true\nendpoints = [{:?}]\ndata_dir = {:?}\n[upstream]\nurl = \"http://{}\"\n",
        dev.node(1, "client"),
        folder.path().join("journal"),
        dev.ready["upstream"]["addr"].as_str().unwrap(),
    );
    std::fs::write(&config, text).unwrap();

    let (gateway, address) = start_gateway(&config);
    let streams: Vec<_> = (0..50).map(|user| begin_stream(&address, user)).collect();
    let (used, held) = tokens(&dev.ask(&["quota", "acme"]).document());
    assert!(used == 0 && held >= 50 * 100, "{used} {held}");
    drop(gateway);
    drop(streams);

    let (_gateway, _) = start_gateway(&config);
    let quota = dev.until("nothing is held", &["quota", "acme"], |quota| tokens(quota).1 == 0);
    // Their usage is unknown, so each is charged once with its reserved amount.
    assert_eq!(tokens(&quota).0, held);
    assert_eq!(dev.ask(&["audit"]).document()["ok"], true);
}
