//! Runs an admitted request in a task of its own, so that it is settled even if the caller hangs up.
//! A request that still waits for its admission has no such task yet, and is cancelled if the caller hangs up.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::response::Response;
use futures_util::FutureExt;
use holdfast_client::ReservationId;
use tokio::sync::oneshot;
use tracing::Instrument;

use super::Dispatch;
use crate::answer::{ErrorAnswer, Style};
use crate::llm::{Api, Form};
use crate::proxy::admit::reserve::AdmittedRequest;
use crate::proxy::relay::stream;
use crate::proxy::services::Services;
use crate::spans;

/// The answer that the task will give.
pub(crate) struct ResponseHandle {
    receiver: oneshot::Receiver<Result<Response, ErrorAnswer>>,
    /// The form of the request, if it asks for a stream.
    stream_of: Option<Form>,
    reservation: Option<ReservationId>,
    /// How long a stream has waited for its admission.
    waited: Duration,
}

impl ResponseHandle {
    /// The answer that an earlier request with the same key has got.
    pub(super) fn from_replay(response: Response) -> ResponseHandle {
        spans::note_outcome("repeated");
        let (sender, receiver) = oneshot::channel();
        drop(sender.send(Ok(response)));
        ResponseHandle { receiver, stream_of: None, reservation: None, waited: Duration::ZERO }
    }

    /// Waits for the beginning of the response. The task has counted its own errors.
    pub(crate) async fn response(self, services: &Services, api: &'static Api) -> Response {
        let ResponseHandle { receiver, stream_of, reservation, waited } = self;
        let pending_result = receiver.map(|received| received.unwrap_or_else(|_| Err(ErrorAnswer::failed())));
        let result = match stream_of {
            Some(form) => {
                Box::pin(stream::begin_in_time(
                    pending_result,
                    &services.config.requests,
                    (api, form),
                    reservation,
                    waited,
                ))
                .await
            }
            None => pending_result.await,
        };
        result.unwrap_or_else(|error| {
            error.with_longest_wait(services.config.retry_after_max_ms).respond(Style::Api(api))
        })
    }
}

impl Dispatch {
    pub(super) fn spawn(self: Box<Self>, hold: Box<AdmittedRequest>) -> ResponseHandle {
        let services = Arc::clone(&self.services);
        let stream_of = hold.own.parsed.streams.then_some(hold.own.parsed.form);
        let reservation = hold.grant.backing.id();
        spans::note(|span| _ = span.record("holdfast.reservation", reservation.map(tracing::field::display)));
        let (sender, receiver) = oneshot::channel();
        services.tasks.spawn(Box::pin(self.run(hold, sender)).in_current_span());
        ResponseHandle { receiver, stream_of, reservation, waited: Duration::ZERO }
    }

    /// As [`Dispatch::admit_and_spawn`], for a stream that may wait.
    ///
    /// `head_time` is the longest wait before the head of the response (its status and headers) is sent. After that time the
    /// stream begins even without an admission, so that the caller gets keep-alives.
    pub(super) async fn admit_stream(self: Box<Self>) -> Result<ResponseHandle, ErrorAnswer> {
        let services = Arc::clone(&self.services);
        let stream_of = Some(self.routed.incoming.parsed.form);
        let began = Instant::now();
        let mut admitting = Box::pin(self.admit_and_spawn());

        // Case 1: the configuration lets no stream begin early, so wait as long as the admission takes.
        let Some(head_time) = stream::head_time(&services.config.requests) else { return admitting.await };

        // Case 2: the request is admitted or refused in time.
        if let Ok(admitted) = tokio::time::timeout(head_time, &mut admitting).await {
            return admitted.map(|handle| ResponseHandle { waited: began.elapsed(), ..handle });
        }

        // Case 3: the time is over. Return a handle now, so that the stream can begin. A helper task goes on waiting for the
        // admission. It sends the handle either the refusal, or the result of the task that runs the request.
        let metrics = Arc::clone(&services.metrics);
        let admit_and_receive = async move {
            let handle = admitting.await.inspect_err(|refusal| metrics.count(refusal.code()))?;
            handle.receiver.await.unwrap_or_else(|_| Err(ErrorAnswer::failed()))
        };
        let (mut sender, receiver) = oneshot::channel();
        let forward_result = async move {
            tokio::select! {
                result = admit_and_receive => drop(sender.send(result)),
                // The caller has hung up. This cancels only the waiting: an admitted request goes on in its own task.
                () = sender.closed() => {}
            }
        };
        services.tasks.spawn(forward_result.in_current_span());
        Ok(ResponseHandle { receiver, stream_of, reservation: None, waited: head_time })
    }
}
