//! Decides in which task a request runs. Until its first admission, it runs in the task of its connection, and is cancelled if
//! the caller hangs up. Then it moves to a task of its own, so that it is settled in any case.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use axum::response::Response;
use futures_util::FutureExt;
use holdfast_client::ReservationId;
use tokio::sync::oneshot;
use tracing::Instrument;

use crate::answer::{ErrorAnswer, Style};
use crate::llm::{Api, Form};
use crate::proxy::admit::RoutedRequest;
use crate::proxy::admit::reserve::AdmittedRequest;
use crate::proxy::relay::reply::ResponseSender;
use crate::proxy::relay::stream;
use crate::proxy::services::Services;
use crate::spans;

type ResponseReceiver = oneshot::Receiver<Result<Response, ErrorAnswer>>;

/// The answer that the task will give.
pub(crate) struct ResponseHandle {
    receiver: ResponseReceiver,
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

/// With this, a request moves itself to a task of its own.
pub(super) struct TaskSwitch(Option<oneshot::Sender<FirstAdmission>>);

/// What the [`ResponseHandle`] needs to know of the admission.
struct FirstAdmission {
    stream_of: Option<Form>,
    reservation: Option<ReservationId>,
}

impl TaskSwitch {
    /// Returns in the request's own task. Only the first call does anything.
    pub(super) async fn detach(&mut self, admitted: &AdmittedRequest) {
        let Some(sender) = self.0.take() else { return };
        let parsed = &admitted.own.parsed;
        let reservation = admitted.grant.backing.id();
        spans::note(|span| _ = span.record("holdfast.reservation", reservation.map(tracing::field::display)));
        _ = sender.send(FirstAdmission { stream_of: parsed.streams.then_some(parsed.form), reservation });
        // Yield once, to `run_until_detached`. No waker is needed, since a new task is always polled.
        let mut has_yielded = false;
        poll_fn(|_| if std::mem::replace(&mut has_yielded, true) { Poll::Ready(()) } else { Poll::Pending })
            .await;
    }
}

/// Runs a request until it has a task of its own, or is refused. `run` makes the future that is its whole life.
pub(super) async fn launch<F: Future<Output = ()> + Send + 'static>(
    routed: Box<RoutedRequest>,
    run: impl FnOnce(Box<RoutedRequest>, ResponseSender, TaskSwitch) -> F,
) -> Result<ResponseHandle, ErrorAnswer> {
    let services = Arc::clone(routed.services());
    let parsed = &routed.incoming.parsed;
    let waiting_stream = (routed.waiter.is_some() && parsed.streams).then_some(parsed.form);
    let (caller, response) = oneshot::channel();
    let (switch, admission) = oneshot::channel();
    let life = Box::pin(run(routed, caller, TaskSwitch(Some(switch))));
    let Some(form) = waiting_stream else {
        return run_until_detached(services, life, admission, response).await;
    };
    let admitting = Box::pin(run_until_detached(Arc::clone(&services), life, admission, response));
    Box::pin(launch_waiting_stream(&services, form, admitting)).await
}

async fn run_until_detached<F: Future<Output = ()> + Send + 'static>(
    services: Arc<Services>,
    mut life: Pin<Box<F>>,
    mut admission: oneshot::Receiver<FirstAdmission>,
    mut receiver: ResponseReceiver,
) -> Result<ResponseHandle, ErrorAnswer> {
    let admission = poll_fn(|context| match life.as_mut().poll(context) {
        Poll::Ready(()) => Poll::Ready(None),
        Poll::Pending => admission.try_recv().map_or(Poll::Pending, |first| Poll::Ready(Some(first))),
    });
    let Some(FirstAdmission { stream_of, reservation }) = admission.await else {
        // The request has ended without an admission, and has sent its refusal.
        return Err(receiver.try_recv().ok().and_then(Result::err).unwrap_or_else(ErrorAnswer::failed));
    };
    services.tasks.spawn(life.in_current_span());
    Ok(ResponseHandle { receiver, stream_of, reservation, waited: Duration::ZERO })
}

/// Waits for the admission of a stream that may stand in a line.
///
/// `head_time` is the longest wait before the head of the response (its status and headers) is sent. After that time the
/// stream begins even without an admission, so that the caller gets keep-alives.
async fn launch_waiting_stream(
    services: &Services,
    form: Form,
    mut admitting: impl Future<Output = Result<ResponseHandle, ErrorAnswer>> + Send + Unpin + 'static,
) -> Result<ResponseHandle, ErrorAnswer> {
    let began = Instant::now();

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
    Ok(ResponseHandle { receiver, stream_of: Some(form), reservation: None, waited: head_time })
}
