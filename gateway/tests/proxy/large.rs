//! Requests with large bodies.

use holdfast_gateway::limits::LARGE_BODY_BYTES;
use serde_json::json;
use tokio::runtime::Builder;

use crate::client::{Upstream, chat};
use crate::cluster::eventually;
use crate::world::{World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1_000_000, every: day } }\n";

/// The gateway has one thread for requests and one for long work. The test occupies the second, as a slow body would.
#[tokio::test(flavor = "multi_thread")]
async fn small_requests_pass_while_a_large_body_is_being_read() {
    let world = World::new(&plan("", TOKENS)).await;
    let runtime =
        Builder::new_multi_thread().worker_threads(1).max_blocking_threads(1).enable_all().build().unwrap();
    let threads = runtime.handle().clone();
    let gateway = world.serve_on(runtime, world.config("a", |_| {}), None).await.unwrap();
    let (release, released) = std::sync::mpsc::channel::<()>();
    threads.spawn_blocking(move || released.recv());

    let content = "print(\"Größe\")\n".repeat(LARGE_BODY_BYTES / 8);
    let more = json!({"messages": [{"role": "user", "content": content}], "max_tokens": 5, "stream": true});
    let has_arrived = format!("{{ceiling=\"body_bytes\"}} {}\n", chat(more.clone()).to_string().len());
    let small = async {
        eventually("the large body is in memory", async || {
            assert_eq!(world.seen.count(), 0, "the large body was read on the thread for requests");
            gateway.get("/metrics", &[]).await.text.contains(&has_arrived).then_some(())
        })
        .await;
        assert_eq!(gateway.chat("beta", json!({})).await.status, 200);
        assert_eq!(world.seen.count(), 1);
        drop(release);
    };
    let (large, ()) = tokio::join!(gateway.chat("acme", more.clone()), small);
    assert!(large.status == 200 && large.is_whole, "{}", large.text);

    // The provider has got the whole prompt.
    let mut direct = chat(more);
    direct["stream"] = false.into();
    let direct = Upstream::start().await.post("/v1/chat/completions", &direct).await.document();
    assert_eq!(world.used("acme", "tokens").await, direct["usage"]["total_tokens"].as_u64().unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn huge_bodies_do_not_take_the_turns_of_others() {
    let world = World::new(&plan("", TOKENS)).await;
    let runtime =
        Builder::new_multi_thread().worker_threads(1).max_blocking_threads(1).enable_all().build().unwrap();
    let threads = runtime.handle().clone();
    let gateway = world.serve_on(runtime, world.config("a", |_| {}), None).await.unwrap();
    let (release, released) = std::sync::mpsc::channel::<()>();
    threads.spawn_blocking(move || released.recv());

    let more = json!({"messages": [{"role": "user", "content": "a".repeat(4 << 20)}]});
    let count = std::thread::available_parallelism().unwrap().get().min(16);
    let have_arrived =
        format!("{{ceiling=\"body_bytes\"}} {}\n", count * chat(more.clone()).to_string().len());
    let other = async {
        eventually("the bodies are in memory", async || {
            gateway.get("/metrics", &[]).await.text.contains(&have_arrived).then_some(())
        })
        .await;
        // Each multipart body takes a turn.
        let upload = crate::media::upload(
            &gateway,
            "beta",
            "/v1/audio/transcriptions",
            &[("model", "whisper")],
            ("file", b"sound"),
        );
        assert_eq!(tokio::time::timeout(crate::cluster::TIMEOUT, upload).await.unwrap().status, 200);
        drop(release);
    };
    tokio::join!(
        futures_util::future::join_all((0..count).map(|_| gateway.chat("acme", more.clone()))),
        other
    );
}
