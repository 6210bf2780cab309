//! Answers of an upstream that are read whole.

use std::time::Duration;

use axum::http::request::Parts;
use bytes::{Bytes, BytesMut};
use holdfast_https::{PooledBody, with_causes};
use holdfast_proto::ledger::ids::TenantId;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use serde_json::Value;

use super::{NoAnswer, Upstream};
use crate::config;
use crate::lazy_timeout::lazy_timeout;
use crate::limits::{MODEL_LIST_VALUES_MAX, MODELS_TIMEOUT};
use crate::llm::{Abridged, Api};

/// Reads a whole body, within its limits.
pub(crate) async fn collect(mut body: PooledBody, bounds: &config::Upstream) -> Result<Bytes, String> {
    let pause = Duration::from_millis(bounds.pause_ms);
    let mut whole = BytesMut::new();
    loop {
        match lazy_timeout(pause, body.frame()).await {
            Ok(None) => return Ok(whole.freeze()),
            Ok(Some(Ok(frame))) => whole.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data)),
            Ok(Some(Err(error))) => return Err(with_causes(&error)),
            Err(_) => return Err("the answer stalled".to_owned()),
        }
        if whole.len() as u64 > bounds.answer_bytes_max {
            return Err(format!("the answer has more than {} bytes", bounds.answer_bytes_max));
        }
        if body.is_end_stream() {
            return Ok(whole.freeze());
        }
    }
}

impl Upstream {
    /// The models that it lists.
    ///
    /// # Errors
    /// Why there is no list. The text has nothing of the answer's body, which may repeat a key.
    pub(crate) async fn models(
        &self,
        head: &Parts,
        tenant: &TenantId,
        api: &Api,
    ) -> Result<Vec<Value>, String> {
        let asked = async {
            let answer = self.send(head, Bytes::new().into(), tenant, api).await;
            let answer = answer.map_err(
                |(NoAnswer::NotSent(why) | NoAnswer::Lost(why) | NoAnswer::Refused(why))| {
                    format!("it does not answer: {why}")
                },
            )?;
            match answer.status().as_u16() {
                200..300 => collect(answer.into_body(), &self.config).await,
                status @ 401..=403 => Err(format!("it answers {status}; check its API key and its account")),
                404 => Err("it answers 404; check its URL".to_owned()),
                status => Err(format!("it answers {status}")),
            }
        };
        let body =
            tokio::time::timeout(MODELS_TIMEOUT, asked).await.map_err(|_| "it does not answer in time")??;
        models_in(&body).ok_or_else(|| "its answer is no list of models; check its URL".to_owned())
    }
}

fn models_in(body: &[u8]) -> Option<Vec<Value>> {
    let mut list = serde_json::from_slice::<Abridged<MODEL_LIST_VALUES_MAX>>(body).ok()?.value;
    // Together AI sends the models without an object around them.
    match list.get_mut("data").map(Value::take).unwrap_or(list) {
        Value::Array(models) => Some(models),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_models_may_lack_its_object() {
        for list in [&br#"{"object":"list","data":[{"id":"a"}]}"#[..], br#"[{"id":"a"}]"#] {
            assert_eq!(models_in(list), Some(vec![serde_json::json!({"id": "a"})]));
        }
        for other in [&b"<html>"[..], b"{}", br#"{"data":{}}"#, b"7"] {
            assert_eq!(models_in(other), None);
        }
    }
}
