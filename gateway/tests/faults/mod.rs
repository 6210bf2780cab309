//! Providers that fail: what the caller gets, what it pays, and what the provider sees.

mod abandoned;
mod credentials;
mod meanings;
mod retries;
mod silence;
mod status_200;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::Response;
use futures_util::{StreamExt, stream};
use holdfast_gateway::{Dialect, Upstream};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::client::{Answer, chat};
use crate::world::{RunningGateway, World, plan};

const CHAT: &str = "/v1/chat/completions";
const MESSAGES: &str = "/v1/messages";
const RESPONSES: &str = "/v1/responses";

const ROLE: &str =
    r#"{"choices":[{"index":0,"delta":{"role":"assistant","content":""},"finish_reason":null}]}"#;
const WORD: &str = r#"{"choices":[{"index":0,"delta":{"content":"Hello"}}]}"#;
const FINISH: &str = r#"{"choices":[{"index":0,"delta":{},"finish_reason":"stop"}]}"#;
const USAGE: &str = r#"{"choices":[],"usage":{"prompt_tokens":10,"completion_tokens":6000}}"#;
const GOOD: [&str; 5] = [ROLE, WORD, FINISH, USAGE, "[DONE]"];
const START: &str = r#"{"type":"message_start","message":{"usage":{"input_tokens":10,"output_tokens":1}}}"#;
const BLOCK: &str = r#"{"type":"content_block_start","content_block":{"type":"text","text":""}}"#;
const BLOCK_WORD: &str = r#"{"type":"content_block_delta","delta":{"type":"text_delta","text":"Hello"}}"#;
const CREATED: &str = r#"{"type":"response.created","sequence_number":0,"response":{"error":null}}"#;
const ITEM_WORD: &str = r#"{"type":"response.output_text.delta","sequence_number":1,"delta":"Hello"}"#;
const OVERLOADED: &str = r#"{"type":"error","error":{"type":"overloaded_error","message":"Overloaded"}}"#;

/// In place of an event: the connection breaks, the provider says nothing more, or it waits 100 ms.
const CUT: &str = "cut";
const STALL: &str = "stall";
const WAIT: &str = "wait";
/// The same as `WAIT`, in a body that is no stream.
const THINK: &str = "think";

/// The tokens of `USAGE`, and the limit of each request.
const USED: u64 = 6_010;
const HELD: u64 = 9_000;

#[derive(Clone, Debug)]
struct Reply {
    status: u16,
    headers: Vec<(&'static str, String)>,
    parts: Vec<String>,
}

fn events(data: &[&str]) -> Reply {
    let part = |data: &&str| {
        if data.starts_with(['{', '[']) { format!("data: {data}\n\n") } else { (*data).to_owned() }
    };
    let headers = vec![("content-type", "text/event-stream; charset=utf-8".to_owned())];
    Reply { status: 200, headers, parts: data.iter().map(part).collect() }
}

fn whole(status: u16, body: &str) -> Reply {
    let kind = if body.starts_with('<') { "text/html" } else { "application/json" };
    Reply { status, headers: vec![("content-type", kind.to_owned())], parts: vec![body.to_owned()] }
}

struct Provider {
    upstream: Upstream,
    asked: Arc<Mutex<Vec<Instant>>>,
}

impl Provider {
    /// Gives the replies in turn, and repeats the last one.
    async fn start(replies: &[Reply]) -> Provider {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, asked) = (listener.local_addr().unwrap(), Arc::new(Mutex::new(Vec::new())));
        let (noted, replies) = (Arc::clone(&asked), replies.to_vec());
        let router: axum::Router = axum::Router::new().fallback(move |body: String| async move {
            assert!(body.contains("model"), "the request has lost its body");
            let reply = replies[noted.lock().len().min(replies.len() - 1)].clone();
            noted.lock().push(Instant::now());
            let head = reply
                .headers
                .iter()
                .fold(Response::builder(), |head, (name, value)| head.header(*name, value));
            head.status(reply.status).body(Body::from_stream(stream::iter(reply.parts).then(send))).unwrap()
        });
        tokio::spawn(async move { axum::serve(listener, router).await });
        let (name, url) = (format!("at-{}", address.port()), format!("http://{address}"));
        // On a busy machine, the first events may take seconds.
        let upstream =
            Upstream { name, url, dialect: Dialect::Both, hold_back_ms: 60_000, ..Upstream::default() };
        Provider { upstream, asked }
    }

    /// The time between its first two requests.
    fn gap(&self) -> Duration {
        let asked = self.asked.lock();
        asked[1] - asked[0]
    }

    fn count(&self) -> usize {
        self.asked.lock().len()
    }
}

async fn send(part: String) -> std::io::Result<String> {
    match part.as_str() {
        CUT => {
            // Lets the server send the parts before.
            tokio::time::sleep(Duration::from_millis(20)).await;
            return Err(std::io::Error::other(CUT));
        }
        STALL => std::future::pending().await,
        WAIT => tokio::time::sleep(Duration::from_millis(100)).await,
        THINK => {
            tokio::time::sleep(Duration::from_millis(100)).await;
            return Ok(" ".to_owned());
        }
        _ => return Ok(part),
    }
    Ok(": waiting\n\n".to_owned())
}

async fn world() -> World {
    World::new(&plan(
        "",
        "  tokens: { scope: tenant, unit: tokens, period: { limit: 10_000_000, every: lifetime } }\n",
    ))
    .await
}

/// A gateway in front of a provider with faults and perhaps a good spare, with a tenant of its own.
struct Trial<'a> {
    world: &'a World,
    gateway: RunningGateway,
    first: Provider,
    spare: Provider,
}

impl<'a> Trial<'a> {
    async fn alone(world: &'a World, replies: &[Reply], adjust: impl FnOnce(&mut Upstream)) -> Self {
        Trial::start(world, replies, 1, adjust).await
    }

    async fn with_spare(world: &'a World, replies: &[Reply], adjust: impl FnOnce(&mut Upstream)) -> Self {
        Trial::start(world, replies, 2, adjust).await
    }

    async fn start(
        world: &'a World,
        replies: &[Reply],
        count: usize,
        adjust: impl FnOnce(&mut Upstream),
    ) -> Self {
        let (mut first, spare) = (Provider::start(replies).await, Provider::start(&[events(&GOOD)]).await);
        adjust(&mut first.upstream);
        let all = [first.upstream.clone(), spare.upstream.clone()][..count].to_vec();
        let gateway = world
            .gateway(&first.upstream.name, |config| {
                (config.upstream, config.upstreams) = (Upstream::default(), all)
            })
            .await;
        Trial { world, gateway, first, spare }
    }

    fn tenant(&self) -> &str {
        &self.first.upstream.name
    }

    async fn ask(&self, path: &str) -> Answer {
        self.gateway.post(path, &[("x-tenant", self.tenant())], &request()).await
    }

    async fn used(&self) -> u64 {
        self.world.used(self.tenant(), "tokens").await
    }
}

fn request() -> Value {
    chat(json!({"stream": true, "input": "Hello", "max_tokens": HELD, "max_output_tokens": HELD}))
}

fn is_good(answer: &Answer) -> bool {
    answer.status == 200 && answer.text.matches("Hello").count() == 1 && !answer.text.contains("error")
}
