//! Counts what callers receive of a background response in streams.
//!
//! A cancelled response may have neither usage nor text. Any gateway may stream it, and any gateway may settle it. So
//! each stream is noted in the work's registry entry while it is open, and adds its tokens there when it ends. A
//! settlement without usage waits for that.

use std::time::{Duration, Instant};

use axum::http::{Method, StatusCode};
use holdfast_client::ReservationId;
use holdfast_client::admission::engine::Refusal;

use super::poll::{get, pause_after, poll_slot};
use super::shared::{self, SharedWork, StoredWork};
use crate::answer::ErrorAnswer;
use crate::limits::STREAMS_WAIT_MAX;
use crate::llm::{EndedResponse, ResponseState};
use crate::proxy::stored::Store;
use crate::proxy::stored::call::StoredCall;
use crate::registry::Registry;
use crate::upstream::{Upstream, collect};

/// A provider ends the streams of a response when it ends the response, so the first wait for them is short.
const FIRST_PAUSE: Duration = Duration::from_millis(20);

impl StoredCall {
    /// Call this before a caller gets a stream. If it is of a stored response, returns the reservations that now count it as open.
    ///
    /// # Errors
    /// The ledger does not answer, or the stream's text could not be charged any more.
    pub(crate) async fn open_stream(&self, upstream: &Upstream) -> Result<Vec<ReservationId>, ErrorAnswer> {
        let path = self.uri.path();
        let mut open = Vec::new();
        let id = path.rsplit('/').next().unwrap_or_default();
        if self.method != Method::GET || !super::is_about_response(&self.uri, id) {
            return Ok(open);
        }
        let noted = self.note_open(id, &mut open).await;
        // Checked second: if the response has not ended by now, its settlement will find this stream in the entry.
        let checked = match self.check_registry_write(noted) {
            Ok(()) => self.check_not_cancelled(upstream).await,
            refused => refused,
        };
        if checked.is_err() {
            self.close_stream(std::mem::take(&mut open), 0).await;
        }
        checked.map(|()| open)
    }

    async fn note_open(&self, id: &str, open: &mut Vec<ReservationId>) -> Result<(), Refusal> {
        let Some(registry) = Registry::for_tenant(&self.store.services.admission, &self.tenant)? else {
            return Ok(());
        };
        for reservation in shared::reservations_of(&registry, id).await? {
            shared::change(&registry, &self.tenant, reservation, |work| work.open_streams += 1).await?;
            open.push(reservation);
        }
        Ok(())
    }

    async fn check_not_cancelled(&self, upstream: &Upstream) -> Result<(), ErrorAnswer> {
        let pairs = self.uri.query().unwrap_or_default().split('&');
        // Azure needs its version.
        let version =
            pairs.filter(|pair| pair.starts_with("api-version=")).map(|pair| format!("?{pair}")).next();
        let address = format!("{}{}", self.uri.path(), version.unwrap_or_default());
        let _slot = poll_slot(upstream, &self.tenant).await;
        let Ok(Some(body)) = get(upstream, &self.tenant, self.api, &address).await else { return Ok(()) };
        let body = collect(body, &upstream.config).await.unwrap_or_default();
        if ResponseState::read(&body).is_none_or(|state| !state.is_cancelled())
            || EndedResponse::read(&body).reports_completion()
        {
            return Ok(());
        }
        let detail = "this response was cancelled and has no usage, so it cannot be streamed again; get it without `stream`";
        Err(ErrorAnswer::new(StatusCode::BAD_REQUEST, "response_cancelled", detail))
    }

    /// Call this when a stream has ended. `open`: the result of [`StoredCall::open_stream`].
    pub(crate) async fn close_stream(&self, open: Vec<ReservationId>, tokens: u64) {
        let own_reservation = self
            .shared
            .iter()
            .filter(|shared| shared.stored.open_streams > 0)
            .map(|shared| shared.reservation);
        let close = |work: &mut StoredWork| {
            work.open_streams = work.open_streams.saturating_sub(1);
            work.received = work.received.saturating_add(tokens);
        };
        for reservation in Vec::from_iter(own_reservation.chain(open)) {
            if let Some(registry) = Registry::for_own_tasks(&self.store.services.admission)
                && self.store.services.admission.breaker().is_reachable()
            {
                drop(shared::change(&registry, &self.tenant, reservation, close).await);
            }
        }
    }
}

impl SharedWork {
    /// Waits until no stream is open, and returns the tokens that callers have received. `None`: a stream's gateway seems lost.
    pub(super) async fn wait_for_received_tokens(&self, store: &Store) -> Option<u64> {
        let Some(registry) = Registry::for_own_tasks(&store.services.admission) else { return Some(0) };
        let began = Instant::now();
        let mut pause = FIRST_PAUSE;
        while began.elapsed() < STREAMS_WAIT_MAX {
            match shared::read(&registry, &self.tenant, self.reservation).await.map(Option::unwrap_or_default)
            {
                Ok(work) if work.open_streams == 0 => return Some(work.received),
                _ => tokio::time::sleep(pause).await,
            }
            pause = pause_after(pause, Duration::ZERO);
        }
        None
    }
}
