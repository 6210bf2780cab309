//! Programs that reserve for their own work, as docs/reference/http-api.md and docs/guides/sdk.md tell them to.

use std::time::Duration;

use holdfast_client::{CallError, ReservationId, v1};
use hyper::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::World;
use super::callers::ROUTE;
use super::clock::{PATIENCE, poll};
use super::gateways::TextResponse;
use super::replies::read_problem;
use crate::case::names::REQUEST_LABEL;
use crate::case::requests::{PROGRAM_MICROS_PER_TOKEN, PROGRAM_WAIT_MS, Request};
use crate::history::{ErrorReply, Reply, Settlement};

impl World {
    pub(super) async fn run_limiter_program(&self, number: usize, trace_id: &str) -> Reply {
        let request = &self.case.requests[number];
        let limiter = self.limiter.as_ref().expect("a case with such requests has a limiter");
        let requested = holdfast_client::Request::new(&request.caller.tenant, ROUTE)
            .user(&request.caller.user)
            .credential_label("key", &request.caller.key)
            .label(REQUEST_LABEL, number.to_string())
            .model(&request.model)
            .estimate(request.usage.prompt, request.max_tokens.unwrap_or_default())
            .wait(Duration::from_millis(PROGRAM_WAIT_MS));
        let admitted = match limiter.admit(requested).await {
            Ok(admitted) => admitted,
            Err(error) => {
                let status = limiter.refusal(&error, &hyper::HeaderMap::new()).status().as_u16();
                return Reply::Error(describe_limiter_error(status, &error));
            }
        };
        let Some(usage) = self.providers.work(trace_id, request).await else {
            admitted.release().await;
            return Reply::Settled(Settlement { tokens: 0, micros: Some(0), is_acknowledged: true });
        };
        let details = v1::UsageDetails { trace_id: trace_id.to_owned(), ..Default::default() };
        let used = holdfast_client::Usage::new(&request.model, usage.prompt, usage.completion);
        admitted.meter().record(used.class("cached", usage.cached).details(details));
        admitted.finish().await;
        Reply::Settled(Settlement { tokens: usage.total(), micros: None, is_acknowledged: true })
    }

    pub(super) async fn run_http_program(&self, number: usize, trace_id: &str) -> Reply {
        let request = &self.case.requests[number];
        let id = match self.reserve(number).await {
            Ok(id) => id,
            Err(reply) => return reply,
        };
        let tokens = self.providers.work(trace_id, request).await.map_or(0, |usage| usage.total());
        let micros = tokens * PROGRAM_MICROS_PER_TOKEN;
        let body = json!({"used": {"tokens": tokens, "micros": micros}, "details": {"trace_id": trace_id}});
        let is_acknowledged = self.end_reservation(request, id, "settle", &body).await.is_some();
        Reply::Settled(Settlement { tokens, micros: Some(micros), is_acknowledged })
    }

    /// Reserves and starts, and waits in line if the ledger offers a place.
    async fn reserve(&self, number: usize) -> Result<ReservationId, Reply> {
        let request = &self.case.requests[number];
        let tokens = request.usage.prompt + request.max_tokens.unwrap_or_default();
        let mut body = json!({
            "route": ROUTE,
            "model": request.model,
            "labels": {REQUEST_LABEL: number.to_string()},
            "amounts": {"tokens": tokens, "micros": tokens * PROGRAM_MICROS_PER_TOKEN},
            "start": {},
            "wait_ms": PROGRAM_WAIT_MS,
        });
        loop {
            let id = self.clock.make_id();
            let response = self.put_reservation(request, id, &body).await.ok_or(Reply::Endless)?;
            let document = response.parse();
            if response.status < 300 {
                return Ok(id);
            }
            // A try with an unknown outcome has closed the id, and holds nothing. The manual says to use a new one.
            if document["reason"] == "WRONG_STATE" && document["state"] == "RELEASED" {
                continue;
            }
            if document["place"].is_null() {
                return Err(Reply::Error(read_problem(response.status, &document)));
            }
            sleep(Duration::from_millis(document["retry_after_ms"].as_u64().unwrap_or_default())).await;
            body["place"] = document["place"].clone();
            body["wait_ms"] = document["waiting_ms"].clone();
        }
    }

    /// Repeats the call until its outcome is known. After a refusal, it makes sure that an earlier try holds nothing.
    async fn put_reservation(
        &self,
        request: &Request,
        id: ReservationId,
        body: &Value,
    ) -> Option<TextResponse> {
        let secret = request.caller.secret();
        let path = format!("/v1/reservations/{id}");
        let mut tries: u32 = 0;
        let response = poll(PATIENCE, async || {
            tries += 1;
            let response = self.gateways.call(request.gateway, &secret, Method::PUT, &path, body).await?;
            (response.status != 504).then_some(response)
        })
        .await?;
        if tries > 1 && response.status >= 300 {
            let released = self.end_reservation(request, id, "release", &Value::Null).await;
            if released.is_none_or(|receipt| receipt["state"] == "STARTED") {
                self.end_reservation(request, id, "settle", &json!({"used": {"requests": 0}})).await;
            }
        }
        Some(response)
    }

    /// Repeats the call until the ledger or a journal has it, and returns the response. `None` if it is refused.
    async fn end_reservation(
        &self,
        request: &Request,
        id: ReservationId,
        verb: &str,
        body: &Value,
    ) -> Option<Value> {
        let path = format!("/v1/reservations/{id}/{verb}");
        let mut secret = request.caller.secret();
        let ending = poll(PATIENCE, async || {
            let response = self.gateways.call(request.gateway, &secret, Method::POST, &path, body).await?;
            let document = response.parse();
            match response.status {
                200 => Some(Some(document)),
                504 if document["journaled"] == true => Some(Some(document)),
                503 | 504 => None,
                // The key was removed meanwhile, so somebody else has to end the reservation.
                401 => {
                    super::ledger::OPERATOR_SECRET.clone_into(&mut secret);
                    None
                }
                _ => Some(None),
            }
        });
        ending.await.flatten()
    }
}

fn describe_limiter_error(status: u16, error: &CallError) -> ErrorReply {
    let rejection = error.rejection();
    let code = match error {
        CallError::Rejected(_) if rejection.is_some() => "rate_limit_exceeded",
        CallError::Rejected(_) => "model_not_allowed",
        CallError::Invalid(_) => "invalid_request",
        CallError::Unavailable(_) | CallError::Unknown(_) => "limiter_unavailable",
    };
    ErrorReply {
        status,
        code: code.to_owned(),
        message: error.to_string(),
        is_in_dialect: true,
        limit: rejection.map(|rejection| rejection.limit.to_string()),
        reason: rejection.map(|rejection| rejection.reason.as_str().to_owned()),
        should_retry: None,
        retry_after_ms: None,
    }
}
