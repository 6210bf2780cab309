//! Uploads have a limit and memory of their own.

use holdfast_gateway::GatewayConfig;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::batches::{BATCHES, MESSAGE_BATCHES, SMALL, asks, create, id_of, plain};
use super::{assert_refused, upload, world};
use crate::client::Answer;
use crate::cluster::eventually;
use crate::world::RunningGateway;

const TRANSCRIPTIONS: &str = "/v1/audio/transcriptions";

async fn transcribe(gateway: &RunningGateway, tenant: &str, bytes: usize) -> Answer {
    let head =
        b"RIFF\0\0\0\0WAVEfmt \x10\0\0\0\x01\0\x01\0\x40\x1f\0\0\x40\x1f\0\0\x01\0\x08\0data\xff\xff\xff\xff";
    let file = [&head[..], &vec![0; bytes]].concat();
    upload(gateway, tenant, TRANSCRIPTIONS, &[("model", "whisper")], ("file", &file)).await
}

fn small_limits(config: &mut GatewayConfig) {
    asks(config);
    (config.requests.body_bytes_max, config.requests.bodies_bytes_max) = (4_000, 8_000);
    (config.requests.upload_bytes_max, config.requests.uploads_bytes_max) = (40_000, 80_000);
    config.requests.arrival_ms = 3_600_000;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_defaults_take_a_recording_of_20_megabytes() {
    let world = world().await;
    let answer = transcribe(&world.gateway("a", asks).await, "acme", 20_000_000).await;
    assert_eq!(answer.status, 200, "{}", answer.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_files_and_batches_may_be_larger_than_a_chat() {
    let world = world().await;
    let gateway = world.gateway("a", small_limits).await;
    let mut long = plain("small");
    long["messages"][0]["content"] = "a".repeat(5_000).into();
    for (tenant, path) in [("acme", BATCHES), ("beta", MESSAGE_BATCHES)] {
        id_of(&create(&gateway, tenant, path, &vec![plain("small"); 50]).await);
        assert_eq!(world.used(tenant, "money").await, 50 * SMALL);
    }
    let too_many = create(&gateway, "acme", MESSAGE_BATCHES, &vec![plain("small"); 250]).await;
    assert_refused(&too_many, 413, "more than 40000 bytes");
    assert_refused(&transcribe(&gateway, "acme", 40_000).await, 413, "more than 40000 bytes");
    assert_refused(&create(&gateway, "acme", MESSAGE_BATCHES, &[long]).await, 413, "request 1 of the batch");
    let prompt = "a".repeat(5_000);
    let fields = [("model", "whisper"), ("prompt", &prompt)];
    for answer in [
        gateway.chat("acme", json!({"user": prompt})).await,
        gateway.post("/v1/images/generations", &[("x-tenant", "acme")], &json!({"prompt": prompt})).await,
        upload(&gateway, "acme", TRANSCRIPTIONS, &fields, ("file", b"a")).await,
    ] {
        assert_refused(&answer, 413, "more than 4000 bytes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_uploads_take_only_their_share_and_no_memory_of_chats() {
    let world = world().await;
    let gateway = world.gateway("a", small_limits).await;
    let stall = async |tenant: &str, used: u64| {
        let mut connection = TcpStream::connect(gateway.address).await.unwrap();
        let head = format!(
            "POST /v1/files HTTP/1.1\r\nhost: x\r\nx-tenant: {tenant}\r\ncontent-length: 40000\r\n\r\n"
        );
        connection.write_all(format!("{head}{}", " ".repeat(39_000)).as_bytes()).await.unwrap();
        let line = format!("ceiling_used{{ceiling=\"upload_bytes\"}} {used}\n");
        let has_arrived = async || gateway.get("/metrics", &[]).await.text.contains(&line).then_some(());
        eventually("it has arrived", has_arrived).await;
        connection
    };
    let _first = stall("acme", 39_000).await;
    assert_refused(&transcribe(&gateway, "acme", 10_000).await, 503, "upload_bytes");
    assert_eq!(transcribe(&gateway, "beta", 10_000).await.status, 200);
    let _second = stall("beta", 78_000).await;
    assert_refused(&transcribe(&gateway, "gamma", 10_000).await, 503, "upload_bytes");
    assert_eq!(transcribe(&gateway, "gamma", 1_000).await.status, 200);
    assert_eq!(gateway.chat("acme", json!({"max_tokens": 9})).await.status, 200);
}
