//! Names of models, lists of allowed models, and what coding agents need.

mod agents;
mod aliases;
mod allowed;
mod fallbacks;
mod final_prices;
mod foreign;
mod makers;
mod names;
mod output_max;
mod sharing;
mod spellings;
mod unknown_usage;

use std::sync::{Arc, Mutex};

use axum::http::{HeaderMap, StatusCode, Uri};
use holdfast_gateway::{Dialect, GatewayConfig, Upstream};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::client::{Answer, chat};
use crate::world::{RunningGateway, World};

const ACME: [(&str, &str); 1] = [("x-tenant", "acme")];

/// A request that has reached a provider.
#[derive(Clone)]
struct Arrived {
    path: String,
    query: Option<String>,
    headers: HeaderMap,
    body: Value,
}

/// A provider that keeps whole requests, and gives all of them the same answer.
struct Provider {
    url: String,
    arrived: Arc<Mutex<Vec<Arrived>>>,
}

impl Provider {
    /// Its answers have 1 000 tokens of input and 100 of output, and these fields.
    async fn answering(more: Value) -> Provider {
        let usage = json!({"prompt_tokens": 1_000, "completion_tokens": 100, "total_tokens": 1_100});
        let mut answer = json!({"choices": [], "usage": usage, "data": [{"id": "big"}, {"id": "tiny"}]});
        answer.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        Provider::start(StatusCode::OK, answer).await
    }

    async fn start(status: StatusCode, answer: Value) -> Provider {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let provider =
            Provider { url: format!("http://{}", listener.local_addr().unwrap()), arrived: Arc::default() };
        let arrived = Arc::clone(&provider.arrived);
        let respond = move |uri: Uri, headers: HeaderMap, body: String| async move {
            let body = serde_json::from_str(&body).unwrap_or_default();
            arrived.lock().unwrap().push(Arrived {
                path: uri.path().to_owned(),
                query: uri.query().map(str::to_owned),
                headers,
                body,
            });
            (status, axum::Json(answer))
        };
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
        provider
    }

    fn named(&self, name: &str, aliases: &[(&str, &str)]) -> Upstream {
        let aliases =
            aliases.iter().map(|(alias, model)| ((*alias).to_owned(), (*model).to_owned())).collect();
        Upstream {
            name: name.into(),
            url: self.url.clone(),
            dialect: Dialect::Both,
            aliases,
            ..Upstream::default()
        }
    }

    fn last(&self) -> Arrived {
        self.arrived.lock().unwrap().last().unwrap().clone()
    }

    fn count(&self) -> usize {
        self.arrived.lock().unwrap().len()
    }
}

async fn gateway(world: &World, name: &str, upstreams: Vec<Upstream>) -> RunningGateway {
    let adjust = |config: &mut GatewayConfig| {
        (config.upstream, config.upstreams) = (Upstream::default(), upstreams);
        config.requests.shared_files = vec!["pmpt_1".into()];
    };
    world.gateway(name, adjust).await
}

/// Sends a short chat for a model.
async fn ask(gateway: &RunningGateway, who: &str, model: &str) -> Answer {
    gateway.chat(who, json!({"model": model, "max_tokens": 100})).await
}

/// Sends a chat with these fields in Anthropic's API.
async fn message(gateway: &RunningGateway, headers: &[(&str, &str)], more: Value) -> Answer {
    let mut body = chat(more);
    body.as_object_mut().unwrap().entry("max_tokens").or_insert(100.into());
    gateway.post("/v1/messages", headers, &body).await
}

/// Asserts the status and the code of an error, and returns its message.
#[track_caller]
fn refusal(answer: &Answer, status: u16, code: &str) -> String {
    assert_eq!(answer.status, status, "{}", answer.text);
    let error = &answer.document()["error"];
    assert_eq!(error["code"], code, "{error}");
    error["message"].as_str().unwrap().to_owned()
}

#[track_caller]
fn answered(answer: &Answer) -> Value {
    assert_eq!(answer.status, 200, "{}", answer.text);
    answer.document()
}
