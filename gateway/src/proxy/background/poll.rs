//! Polls a provider for a background response until the response has ended.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{Request, StatusCode, Uri};
use bytes::Bytes;
use holdfast_client::Turn;
use holdfast_proto::ledger::ids::TenantId;
use tokio::time::{sleep, timeout};

use crate::limits::{RESPONSE_GONE_TIMES, RESPONSE_PAUSE_MAX, RESPONSE_TIMEOUT};
use crate::llm::{BACKGROUND_FORM, ResponseState};
use crate::proxy::answering::collect;
use crate::upstream::Upstream;

/// The response to poll, and the upstream that has it.
pub(super) struct Poller {
    pub(super) upstream: Arc<Upstream>,
    /// Some tenants have an API key of their own at the provider.
    pub(super) tenant: TenantId,
    pub(super) address: Uri,
    /// The provider's id of the response.
    pub(super) id: String,
    /// The pause before the first poll.
    pub(super) pause: Duration,
    /// How long to keep polling.
    pub(super) poll_timeout: Duration,
}

/// What an answer says about the response.
enum Told {
    Ended(Bytes),
    Running,
    /// The provider does not have the response.
    Gone,
    /// The state of the response is unknown. The string gives the reason.
    Nothing(String),
}

impl Poller {
    /// Returns the response when it has ended, or `None` if the provider does not have it any more, or does not end it in time.
    pub(super) async fn until_ended(&self) -> Option<Bytes> {
        match timeout(self.poll_timeout, self.repeat()).await {
            Ok(ended) => ended,
            Err(_) => {
                tracing::warn!(
                    upstream = self.upstream.label(),
                    response = self.id,
                    seconds = self.poll_timeout.as_secs(),
                    "the upstream has not ended this background response in time; its held amounts are charged"
                );
                None
            }
        }
    }

    async fn repeat(&self) -> Option<Bytes> {
        let (mut pause, mut gone, mut failed) = (self.pause, 0, 0_u64);
        loop {
            sleep(pause).await;
            pause = (pause * 2).min(RESPONSE_PAUSE_MAX);
            // Tenants take turns, so that one with many responses does not delay the settlements of others.
            let turn = Turn { tenant: self.tenant.clone(), weight: 1, priority: 0, cost: 1 };
            let Ok(slot) = self.upstream.polls.turn(turn).await else { continue };
            let told = timeout(RESPONSE_TIMEOUT, self.ask()).await;
            drop(slot);
            match told.unwrap_or_else(|_| Told::Nothing("it took too long".to_owned())) {
                Told::Ended(body) => return Some(body),
                Told::Running => (gone, failed) = (0, 0),
                // Some providers know a new response only after a moment.
                Told::Gone => {
                    gone += 1;
                    if gone == RESPONSE_GONE_TIMES {
                        tracing::warn!(
                            upstream = self.upstream.label(),
                            response = self.id,
                            "the upstream does not have this background response any more; its held amounts are charged"
                        );
                        return None;
                    }
                }
                Told::Nothing(why) => {
                    gone = 0;
                    failed += 1;
                    if failed == 1 {
                        tracing::warn!(
                            upstream = self.upstream.label(),
                            response = self.id,
                            why,
                            "the upstream does not say whether this background response has ended; the gateway keeps asking"
                        );
                    }
                }
            }
        }
    }

    async fn ask(&self) -> Told {
        let (mut head, ()) = Request::new(()).into_parts();
        head.uri = self.address.clone();
        let answer =
            match self.upstream.send(&head, Bytes::new(), &self.tenant, BACKGROUND_FORM.spec().api).await {
                Ok(answer) => answer,
                Err(no_answer) => return Told::Nothing(format!("{no_answer:?}")),
            };
        let (head, body) = answer.into_parts();
        if matches!(head.status, StatusCode::NOT_FOUND | StatusCode::GONE) {
            return Told::Gone;
        }
        if !head.status.is_success() {
            return Told::Nothing(format!("it answered {}", head.status.as_u16()));
        }
        let body = match collect(body, &self.upstream.config).await {
            Ok(body) => body,
            Err(why) => return Told::Nothing(why),
        };
        match ResponseState::read(&body).filter(|state| state.id == self.id) {
            Some(state) if state.is_running() => Told::Running,
            Some(_) => Told::Ended(body),
            None => Told::Nothing("its answer is not this response".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::config;

    /// Otherwise its reservation would stay open for ever.
    #[tokio::test]
    async fn case_111_the_gateway_gives_up_a_response_that_does_not_end() {
        let silent = holdfast_ports::HeldPort::refusing().unwrap();
        let url = format!("http://{}", silent.address());
        let upstream = Upstream::new(0, &config::Upstream { url, ..Default::default() }).unwrap();
        let poller = Poller {
            upstream: Arc::new(upstream),
            tenant: "acme".parse().unwrap(),
            address: "/v1/responses/resp_1".parse().unwrap(),
            id: "resp_1".to_owned(),
            pause: Duration::from_millis(1),
            poll_timeout: Duration::from_millis(20),
        };
        assert_eq!(timeout(RESPONSE_TIMEOUT, poller.until_ended()).await, Ok(None));
    }
}
