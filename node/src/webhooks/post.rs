//! Posts a delivery: HTTP/1.1, TLS if the address begins with `https`, the proxy of the environment, no redirects, one deadline
//! for the whole exchange.

use std::time::Duration;

use bytes::Bytes;
use holdfast_https::{HttpsClient, with_causes};
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{CONTENT_TYPE, USER_AGENT};
use hyper::{Request, StatusCode};

use super::delivery::Delivery;
use crate::limits::WEBHOOK_ANSWER_BYTES_MAX;

/// The client that posts; clones share its connections.
#[derive(Clone, Debug)]
pub(super) struct Poster {
    client: HttpsClient,
    deadline: Duration,
}

impl Poster {
    /// A client whose posts take at most `deadline` each.
    pub(super) fn new(deadline: Duration) -> Poster {
        Poster { client: holdfast_https::client(deadline), deadline }
    }

    /// Posts once.
    ///
    /// # Errors
    /// Why it does not count as delivered. The message does not contain the address.
    pub(super) async fn post(&self, url: &str, delivery: Delivery) -> Result<(), String> {
        let Delivery { id, timestamp_s, signature, body } = delivery;
        let mut request = Request::post(url)
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, concat!("holdfast/", env!("CARGO_PKG_VERSION")))
            .header("webhook-id", id)
            .header("webhook-timestamp", timestamp_s)
            .header("webhook-signature", signature)
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| format!("no request can be made: {error}"))?;
        holdfast_https::authorize(&request.uri().clone(), request.headers_mut());
        match tokio::time::timeout(self.deadline, self.exchange(request)).await {
            Ok(Ok(status)) if status.is_success() => Ok(()),
            Ok(Ok(status)) => Err(format!("status {}", status.as_u16())),
            Ok(Err(problem)) => Err(problem),
            Err(_) => Err(format!("no answer within {} ms", self.deadline.as_millis())),
        }
    }

    async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<StatusCode, String> {
        let answer = self.client.request(request).await.map_err(|error| with_causes(&error))?;
        let status = answer.status();
        // The connection can be used again only if the answer was read to its end.
        let _ = Limited::new(answer.into_body(), WEBHOOK_ANSWER_BYTES_MAX).collect().await;
        Ok(status)
    }
}
