//! Sends the requests of a case, and notes each call.

use std::time::Duration;

use futures_util::future::join_all;
use http_body_util::BodyExt;
use hyper::Method;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::World;
use super::clock::PATIENCE;
use super::ledger::OPERATOR_SECRET;
use super::providers::make_trace_id;
use super::replies::read_reply;
use crate::case::acts::Trigger;
use crate::case::names::REQUEST_LABEL;
use crate::case::requests::{BYTES_PER_TOKEN, Entry, HangUp, Request};
use crate::history::{Call, Explained, Reply};

/// The route of all forwarded requests, which programs use too.
pub const ROUTE: &str = "chat.generate";

/// A call without an attempt for this long counts as waiting.
const WAIT_SEEN_AFTER: Duration = Duration::from_millis(200);

impl World {
    /// Sends a request of a wave, and its repeats.
    pub(super) async fn send_request(&self, number: usize) {
        let request = &self.case.requests[number];
        sleep(Duration::from_millis(request.after_ms)).await;
        let repeats = || (1..).zip(&request.repeats);
        let at_once = repeats().filter(|(_, repeat)| repeat.pause_ms.is_none());
        let at_once = at_once.map(|(call, repeat)| self.call(number, call, repeat.gateway, None));
        tokio::join!(self.call(number, 0, request.gateway, None), join_all(at_once));
        for (call, repeat) in repeats() {
            let Some(pause_ms) = repeat.pause_ms else { continue };
            if pause_ms > 0 {
                self.triggers.note(Trigger::RepeatIsDue);
            }
            sleep(Duration::from_millis(pause_ms)).await;
            self.call(number, call, repeat.gateway, None).await;
        }
    }

    pub(super) async fn probe(&self, number: usize) {
        let request = &self.case.requests[number];
        let estimate = request.bound_prompt_estimate();
        let smaller = self.explain(request, *estimate.start()).await;
        let larger = self.explain(request, *estimate.end()).await;
        let waiting = count_waiting(larger.as_ref());
        let explained = smaller.zip(larger).and_then(|(smaller, larger)| {
            let warning = larger["warning"].as_str().unwrap_or_default();
            Some(Explained {
                admits_smaller: read_decision(request, &smaller)?,
                admits_larger: read_decision(request, &larger)?,
                names_fallback: warning.contains(" go first to the fallback "),
                names_wait: larger["stop"]["wait_max_ms"].as_u64().is_some_and(|wait_max_ms| wait_max_ms > 0),
            })
        });
        self.call(number, 0, request.gateway, explained).await;

        // The place of a request that has left lapses later. If that has just happened, the call has met another line.
        if waiting > 0 && count_waiting(self.explain(request, *estimate.end()).await.as_ref()) < waiting {
            for call in self.calls.lock().iter_mut().filter(|call| call.request == number) {
                call.explained = None;
            }
        }
    }

    async fn explain(&self, request: &Request, prompt_tokens: u64) -> Option<serde_json::Value> {
        let question = json!({
            "key": request.caller.key,
            "route": ROUTE,
            "model": request.model,
            "amounts": {"tokens": prompt_tokens + request.max_tokens?},
            "prompt_tokens": prompt_tokens,
        });
        let asking = self.gateways.call(
            request.gateway,
            OPERATOR_SECRET,
            Method::POST,
            "/api/admin/explain",
            &question,
        );
        Some(asking.await?.parse())
    }

    async fn call(&self, number: usize, call: usize, gateway: usize, explained: Option<Explained>) {
        let request = &self.case.requests[number];
        let trace_id = make_trace_id(number, call);
        let hang_up_after = match request.hang_up {
            Some(HangUp::AfterMs(after_ms)) if call == 0 => Some(Duration::from_millis(after_ms)),
            _ => None,
        };
        let sending = async {
            match request.entry {
                Entry::HttpApi => self.run_http_program(number, &trace_id).await,
                Entry::Limiter => self.run_limiter_program(number, &trace_id).await,
                _ => self.forward(number, gateway, &trace_id).await,
            }
        };
        let watching = async {
            sleep(WAIT_SEEN_AFTER).await;
            if !self.providers.has_attempt(&trace_id) {
                self.triggers.note(Trigger::SomebodyWaits);
            }
            std::future::pending().await
        };

        let sent_ms = self.clock.now_ms();
        let reply = tokio::select! {
            reply = timeout(hang_up_after.unwrap_or(2 * PATIENCE), sending) => {
                reply.unwrap_or(if hang_up_after.is_some() { Reply::HungUp } else { Reply::Endless })
            }
            never = watching => never,
        };
        if matches!(&reply, Reply::Error(error) if error.status == 429) {
            self.triggers.note(Trigger::SomebodyIsRefused);
        }
        let ended_ms = self.clock.now_ms();
        self.calls.lock().push(Call {
            request: number,
            trace_id,
            gateway,
            sent_ms,
            ended_ms,
            reply,
            explained,
        });
    }

    /// Sends a request that the gateway forwards.
    async fn forward(&self, number: usize, gateway: usize, trace_id: &str) -> Reply {
        let request = &self.case.requests[number];
        let mut headers = vec![
            // The gateway must replace the first and remove the second. Otherwise a provider sees the secret.
            ("x-subscription", request.caller.secret()),
            ("x-amzn-bedrock-projectidentifier", request.caller.secret()),
            ("traceparent", format!("00-{trace_id}-00f067aa0ba902b7-01")),
            ("x-holdfast-labels", format!("{REQUEST_LABEL}={number}")),
        ];
        if request.entry == Entry::Messages {
            headers.push(("x-api-key", request.caller.secret()));
        } else {
            headers.push(("authorization", format!("Bearer {}", request.caller.secret())));
        }
        if request.has_key() {
            headers.push(("idempotency-key", format!("key-{number}")));
        }
        let (path, body) = write_body(number, request);
        let Some(response) =
            self.gateways.send(gateway, Method::POST, path, &headers, body.to_string()).await
        else {
            return Reply::Lost;
        };

        let (head, mut body) = response.into_parts();
        let mut bytes: Vec<u8> = Vec::new();
        while let Some(frame) = body.frame().await {
            let Ok(frame) = frame else { return Reply::Lost };
            bytes.extend(frame.into_data().unwrap_or_default());
            if head.status.is_success() && request.hang_up == Some(HangUp::InAnswer) {
                return Reply::HungUp;
            }
        }
        let reply = read_reply(request.entry, &head, &String::from_utf8_lossy(&bytes));
        if matches!(reply, Reply::Answer(_))
            && let Some(id) = head.headers.get("x-holdfast-reservation")
        {
            *self.last_reservation.lock() = id.to_str().ok().map(str::to_owned);
        }
        reply
    }
}

/// Returns the path and the body. No two requests have the same prompt.
fn write_body(number: usize, request: &Request) -> (&'static str, Value) {
    let mut prompt = number.to_string();
    let bytes = (request.own_prompt_tokens() * BYTES_PER_TOKEN) as usize;
    prompt.push_str(&".".repeat(bytes.saturating_sub(prompt.len())));
    let mut question = json!({"role": "user", "content": prompt});
    if request.linked_tokens > 0 {
        let document = json!({"type": "input_file", "file_url": "https://files.internal/a.pdf"});
        question["content"] = json!([{"type": "input_text", "text": prompt}, document]);
    }
    let messages = if request.has_earlier_answer {
        json!([{"role": "user", "content": "Hi"}, {"role": "assistant", "content": "Hi"}, question])
    } else {
        json!([question])
    };
    let input = if request.has_earlier_answer || request.linked_tokens > 0 {
        messages.clone()
    } else {
        json!(prompt)
    };
    let (path, mut body, bound) = match request.entry {
        Entry::Messages => ("/v1/messages", json!({"messages": messages}), "max_tokens"),
        Entry::Responses => ("/v1/responses", json!({"input": input}), "max_output_tokens"),
        Entry::Background => {
            ("/v1/responses", json!({"input": input, "background": true}), "max_output_tokens")
        }
        _ => ("/v1/chat/completions", json!({"messages": messages}), "max_tokens"),
    };
    body["model"] = request.model.as_str().into();
    if let Some(max_tokens) = request.max_tokens {
        body[bound] = max_tokens.into();
    }
    if request.streams {
        body["stream"] = true.into();
    }
    (path, body)
}

/// Whether the admin API says that this request would pass. `None` if it cannot say, as for a removed key.
fn read_decision(request: &Request, explanation: &serde_json::Value) -> Option<bool> {
    // The warning has the decision for plain tokens, if that differs.
    let holds_plain = request.entry == Entry::Background || request.entry.is_program();
    let warning = explanation["warning"].as_str().filter(|_| holds_plain).unwrap_or_default();
    if let Some((_, outcome)) = warning.split_once(" on the rates, and would be ") {
        return Some(outcome == "admitted");
    }
    // A dry run shows what the limits would decide, and refuses nothing.
    Some(explanation["admitted"].as_bool()? || explanation["lane"] == "shadow")
}

/// The requests in the line at which an explanation stops.
fn count_waiting(explanation: Option<&serde_json::Value>) -> u64 {
    explanation.and_then(|explanation| explanation["stop"]["waiting"].as_u64()).unwrap_or(0)
}
