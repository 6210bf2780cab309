//! Asks other models if no upstream has served a request.
//!
//! A fallback is a second admission of the same body, with its own hold, price, limits and allowed models. An alias would not do,
//! since it means the same model.

use std::sync::Arc;

use axum::response::Response;

use super::begin;
use crate::answer::ErrorAnswer;
use crate::config::PathRule;
use crate::proxy::admit::runs_anywhere;
use crate::proxy::receive::azure;
use crate::proxy::receive::parse::RawRequest;
use crate::proxy::stored::Store;

/// A request as it has arrived. It keeps the body and its memory until the response begins.
pub(crate) struct Fallback {
    store: Arc<Store>,
    rule: PathRule,
    raw: RawRequest,
}

impl Fallback {
    /// `None` if the request cannot fall back. An `Idempotency-Key` stands for one reservation.
    pub(crate) fn keep(store: &Arc<Store>, rule: &PathRule, raw: &RawRequest) -> Option<Box<Fallback>> {
        let may_fall_back = !store.services.config.fallbacks.is_empty()
            && runs_anywhere(rule)
            && raw.upload.is_none()
            && !raw.head.headers.contains_key("idempotency-key");
        may_fall_back
            .then(|| Box::new(Fallback { store: Arc::clone(store), rule: rule.clone(), raw: copy(raw) }))
    }

    /// Waits for the answer of the request's own model, and then asks `models` if it must. A fallback that is refused or fails without a
    /// charge changes nothing: the caller gets the first error.
    pub(super) async fn after(
        self: Box<Self>,
        own: impl Future<Output = Result<Response, ErrorAnswer>>,
        models: Vec<String>,
    ) -> Result<Response, ErrorAnswer> {
        let first = match own.await {
            Err(problem) if problem.is_unserved => problem,
            answer => return answer,
        };
        for model in models {
            let mut raw = copy(&self.raw);
            azure::choose_model(&mut raw.head, &model);
            let answer = match begin(&self.store, &self.rule, raw).await {
                Ok(pending) => pending.answer().await,
                Err(refusal) => {
                    tracing::debug!(model, why = refusal.detail(), "a fallback was refused");
                    continue;
                }
            };
            match answer {
                Ok(mut response) if response.status().is_success() => {
                    response.headers_mut().extend(
                        model
                            .parse()
                            .map(|name| (axum::http::HeaderName::from_static("x-holdfast-fallback"), name)),
                    );
                    return Ok(response);
                }
                // The caller may have paid for this attempt, and must not pay for another one.
                Err(problem) if !problem.is_unserved && problem.status().is_server_error() => {
                    return Err(problem);
                }
                _ => {}
            }
        }
        Err(first)
    }
}

fn copy(RawRequest { head, api, sender, ids, bytes, memory, policy, .. }: &RawRequest) -> RawRequest {
    let (head, sender, ids, bytes) = (head.clone(), sender.clone(), ids.clone(), bytes.clone());
    RawRequest {
        head,
        api,
        sender,
        ids,
        bytes,
        upload: None,
        memory: Arc::clone(memory),
        policy: policy.clone(),
    }
}
