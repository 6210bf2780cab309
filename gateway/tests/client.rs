//! A running stand-in and its client.

use bytes::Bytes;
use holdfast_stand_in::{Seen, StandIn};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::{HeaderMap, Request, StatusCode};
use hyper_util::client::legacy::{Client, Error, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};

pub struct Upstream {
    base: String,
    pub seen: Seen,
    client: Client<HttpConnector, Full<Bytes>>,
}

/// An answer, as far as it arrived.
pub struct Answer {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub text: String,
    /// Whether the whole answer arrived.
    pub is_whole: bool,
}

impl Answer {
    pub fn document(&self) -> Value {
        assert!(self.is_whole, "{}", self.text);
        serde_json::from_str(&self.text).unwrap()
    }

    /// Whether the gateway has ended this stream with its error event for an incomplete answer.
    pub fn broke_off(&self) -> bool {
        self.is_whole
            && self.events(false).pop().is_some_and(|last| last["error"]["code"] == "upstream_failed")
    }

    /// The documents of all events except the last `[DONE]`, which must be there if `done` is set.
    pub fn events(&self, done: bool) -> Vec<Value> {
        assert_eq!(self.headers["content-type"], "text/event-stream; charset=utf-8");
        let mut data: Vec<&str> = self.text.lines().filter_map(|line| line.strip_prefix("data: ")).collect();
        if done {
            assert_eq!(data.pop(), Some("[DONE]"));
        }
        data.iter().map(|data| serde_json::from_str(data).unwrap()).collect()
    }
}

impl Upstream {
    /// Starts a stand-in. It ends with the runtime of the test.
    pub async fn start() -> Upstream {
        Upstream::of(json!({})).await
    }

    /// Starts a stand-in with orders for all requests.
    pub async fn of(orders: Value) -> Upstream {
        let stand_in = StandIn::bind("127.0.0.1:0").await.unwrap().with_orders(&orders).unwrap();
        let base = format!("http://{}", stand_in.address());
        let seen = stand_in.seen();
        tokio::spawn(stand_in.run(std::future::pending()));
        Upstream { base, seen, client: Client::builder(TokioExecutor::new()).build_http() }
    }

    /// Sends a request, and returns as soon as the answer begins.
    pub async fn begin(&self, path: &str, body: &Value) -> Result<hyper::Response<Incoming>, Error> {
        let request =
            Request::post(format!("{}{path}", self.base)).header("content-type", "application/json");
        self.client.request(request.body(Full::from(body.to_string())).unwrap()).await
    }

    pub async fn post(&self, path: &str, body: &Value) -> Answer {
        read(self.begin(path, body).await.unwrap()).await
    }

    pub async fn get(&self, path: &str) -> Answer {
        read(self.client.get(format!("{}{path}", self.base).parse().unwrap()).await.unwrap()).await
    }

    /// Sends a chat with one short message and further fields.
    pub async fn chat(&self, more: Value) -> Answer {
        self.post("/v1/chat/completions", &chat(more)).await
    }
}

/// The body of a chat with one short message and further fields.
pub fn chat(more: Value) -> Value {
    let mut body = json!({"model": "large", "messages": [{"role": "user", "content": "How are you?"}]});
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}

pub async fn read(response: hyper::Response<Incoming>) -> Answer {
    let (parts, mut body) = response.into_parts();
    let mut bytes = Vec::new();
    let is_whole = loop {
        match body.frame().await {
            Some(Ok(frame)) => bytes.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Some(Err(_)) => break false,
            None => break true,
        }
    };
    let text = String::from_utf8(bytes).unwrap();
    Answer { status: parts.status, headers: parts.headers, text, is_whole }
}
