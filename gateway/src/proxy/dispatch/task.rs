//! Brings an admitted request to its end: it runs upstream and is settled, or its reservation is released. This also happens if
//! the caller hangs up.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::future::Either;
use holdfast_client::admission::parts::journal::JournalError;
use holdfast_client::admission::parts::{Backing, Execution, Grant, KeyClaim, StartError};
use holdfast_client::{CallError, ReservationId, Turn};
use holdfast_proto::ledger::plan::{OnUnavailable, Route};
use holdfast_proto::ledger::record::Lane;
use tokio::sync::oneshot;
use tracing::Instrument;

use super::candidates::AttemptLoop;
use super::fallback::Fallback;
use crate::answer::{ErrorAnswer, Standing, Style};
use crate::limits::RENEW_PAUSE_MIN;
use crate::llm::{Api, Form};
use crate::proxy::admit::RoutedRequest;
use crate::proxy::receive::parse::CallerRequest;
use crate::proxy::relay::attempt::{AttemptPosition, Relay};
use crate::proxy::relay::outgoing::UpstreamBody;
use crate::proxy::relay::reply::{Caller, ReplyContext};
use crate::proxy::relay::stream;
use crate::proxy::services::Services;
use crate::proxy::services::replays::InProgress;
use crate::proxy::stored::call::StoredCall;
use crate::proxy::usage::tally::UsageTally;
use crate::spans;
use crate::trace_id::trace_id;
use crate::upstream::{Candidates, FreeSlot, UpstreamSlot, busy};

/// An admitted request.
pub(super) struct Dispatch {
    pub(super) services: Arc<Services>,
    pub(super) routed: RoutedRequest,
    /// A slot at the first upstream, if the request has got one before its admission.
    pub(super) free: Option<FreeSlot>,
    pub(super) admitted: Grant,
    /// Keeps the key of the request in use while it runs.
    pub(super) in_progress: Option<InProgress>,
}

/// A request that has its final body, and a slot upstream.
struct ReadyRequest {
    body: UpstreamBody,
    may_run_twice: bool,
    candidates: Candidates,
    slot: UpstreamSlot,
}

/// The answer that the task will give.
pub(crate) struct ResponseHandle {
    answer: oneshot::Receiver<Result<Response, ErrorAnswer>>,
    /// The form of the request, if it asks for a stream.
    stream_of: Option<Form>,
    /// The fallbacks of its model.
    fallbacks: Option<Vec<String>>,
    reservation: Option<ReservationId>,
}

impl ResponseHandle {
    /// The answer that an earlier request with the same key has got.
    pub(super) fn repeated(response: Response) -> ResponseHandle {
        spans::note_outcome("repeated");
        let (caller, answer) = oneshot::channel();
        drop(caller.send(Ok(response)));
        ResponseHandle { answer, stream_of: None, fallbacks: None, reservation: None }
    }

    pub(super) fn answer(self) -> impl Future<Output = Result<Response, ErrorAnswer>> + Unpin {
        self.answer.map(|answer| answer.unwrap_or_else(|_| Err(ErrorAnswer::failed())))
    }

    /// Waits for the beginning of the response. The task has counted its own errors.
    pub(crate) async fn response(
        mut self,
        services: &Services,
        api: &'static Api,
        fallback: Option<Box<Fallback>>,
    ) -> Response {
        let (stream_of, reservation) = (self.stream_of, self.reservation);
        let answered = match fallback.zip(self.fallbacks.take()) {
            None => Either::Left(self.answer()),
            Some((fallback, models)) => {
                Either::Right(fallback.after(self.answer(), models).in_current_span().boxed())
            }
        };
        let answer = match stream_of {
            Some(form) => {
                Box::pin(stream::begin_in_time(answered, &services.config.requests, (api, form), reservation))
                    .await
            }
            None => answered.await,
        };
        answer.unwrap_or_else(|problem| {
            problem.with_longest_wait(services.config.retry_after_max_ms).respond(Style::Api(api))
        })
    }
}

impl Dispatch {
    /// Runs the request in a task of its own.
    pub(super) fn spawn(self: Box<Self>) -> ResponseHandle {
        let (services, CallerRequest { request, policy, parsed, .. }) =
            (Arc::clone(&self.services), &self.routed.asked);
        let (slots, stream_of) =
            (services.shards.count_slots(request, policy), parsed.streams.then_some(parsed.form));
        let fallbacks = services.config.fallbacks.get(self.routed.models.said()).cloned();
        let reservation = self.admitted.backing.id();
        spans::note(|span| _ = span.record("holdfast.reservation", reservation.map(tracing::field::display)));
        let (caller, answer) = oneshot::channel();
        services.tasks.spawn(Box::pin(self.run(caller)).map(|()| drop(slots)).in_current_span());
        ResponseHandle { answer, stream_of, fallbacks, reservation }
    }

    /// Takes the request from its admission to its end.
    async fn run(mut self: Box<Self>, mut caller: Caller) {
        let _in_progress = self.in_progress.take();
        let metrics = Arc::clone(&self.services.metrics);
        match self.prepare(&mut caller).await {
            Ok(Some((mut attempts, counted, slot))) => attempts.run(counted, slot, caller).await,
            Ok(None) => {}
            Err(problem) => {
                metrics.count(problem.code());
                drop(caller.send(Err(problem)));
            }
        }
    }

    /// Waits for a slot and starts the request. `None`: the caller has hung up.
    async fn prepare(
        mut self: Box<Self>,
        caller: &mut Caller,
    ) -> Result<Option<(Box<AttemptLoop>, Execution, UpstreamSlot)>, ErrorAnswer> {
        let standing = Standing::after(&self.admitted, &self.routed.asked.request);
        let mut standing = standing.in_style(Style::Api(self.routed.asked.parsed.form.spec().api));
        let policy = Arc::clone(&self.admitted.policy);
        // `None` if a newer plan has the route and this gateway does not know that plan yet.
        let route = policy.route_for(&self.routed.asked.request);
        let ReadyRequest { body, may_run_twice, candidates, slot } =
            match self.wait_for_slot(&mut standing, route, caller).await {
                Ok(Some(ready)) => ready,
                not_ready => {
                    Box::pin(self.admitted.cancel()).await;
                    return not_ready.map(|_| None);
                }
            };
        let Dispatch { services, routed, admitted, .. } = *self;
        let RoutedRequest { asked, models, price, mut stored, .. } = routed;
        if let Some(stored) = &mut stored {
            let is_closed = route.is_none_or(|route| route.on_unavailable == OnUnavailable::Closed);
            stored.needs_ledger |= is_closed && policy.lane(&asked.request) != Some(Lane::Shadow);
        }
        let (running, key_claim) = begin(&services, &asked, admitted).await?;
        let CallerRequest { head, parsed, request, labels, api, key, fingerprint, ids, memory, .. } = asked;
        let of_model = || policy.price(parsed.model.as_ref().map_or("", |model| model.as_str()));
        let mut tally = UsageTally::new(request.tenant.clone(), &parsed, price, of_model);
        tally.trail.trace_id = trace_id(&head.headers).unwrap_or_default().to_owned();
        tally.trail.price_generation = policy.generation();
        tally.report = parsed.is_background.then(|| services.reports.of_hold(&request, labels));
        tally.batch = stored.as_deref().and_then(StoredCall::batch_hold);
        let relay = Relay {
            tally,
            services,
            head,
            parsed,
            tenant: request.tenant,
            api,
            hides_usage: body.hides_usage,
            body,
            reply: ReplyContext::new(standing, &running, key, ids),
            memory: Some(memory),
            position: AttemptPosition::default(),
            may_run_twice,
            unreported: 0,
            stored,
        };
        let attempts = AttemptLoop { relay, models, fingerprint, candidates, may_run_at: None, key_claim };
        Ok(Some((Box::new(attempts), running, slot)))
    }

    /// Makes the body that goes upstream, and waits for a slot there. `None`: the caller has hung up.
    async fn wait_for_slot(
        &mut self,
        standing: &mut Standing,
        route: Option<&Route>,
        caller: &mut Caller,
    ) -> Result<Option<ReadyRequest>, ErrorAnswer> {
        self.routed.shorten_to_grant(&self.admitted, standing)?;
        self.routed.degrade(&self.services, route, self.admitted.tier())?;
        let may_run_twice = self.routed.asked.parsed.may_run_twice(&self.routed.asked.head.method);
        let body = UpstreamBody::take(&mut self.routed.asked.parsed)?;
        let mut candidates = self.candidates(route);
        let slot = match candidates.next_with(self.free.take()) {
            Some(slot) => Some(slot),
            None => Box::pin(self.turn(&mut candidates, route, caller)).await.transpose()?,
        };
        Ok(slot.map(|slot| ReadyRequest { body, may_run_twice, candidates, slot }))
    }

    /// The upstreams for the request, with the data that their schedulers need.
    fn candidates(&mut self, route: Option<&Route>) -> Candidates {
        let turn = Turn {
            tenant: self.routed.asked.request.tenant.clone(),
            weight: self.admitted.policy.weight(&self.routed.asked.request.tenant),
            priority: route.map_or(0, |route| route.priority),
            cost: self.routed.asked.parsed.estimate.total().max(1),
        };
        Candidates::new(
            std::mem::take(&mut self.routed.upstreams),
            turn,
            self.routed.asked.parsed.model.clone(),
            self.routed.assignment.take(),
        )
    }

    /// Waits for a slot upstream. `None`: the caller has hung up.
    async fn turn(
        &mut self,
        candidates: &mut Candidates,
        route: Option<&Route>,
        caller: &mut Caller,
    ) -> Option<Result<UpstreamSlot, ErrorAnswer>> {
        let (Dispatch { services, admitted, .. }, _span) = (self, spans::wait());
        tokio::select! {
            biased;
            slot = candidates.next() => Some(slot),
            () = keep(&mut admitted.backing, route) => Some(Err(busy("the hold ended before its turn came"))),
            () = services.cut.cancelled() => Some(Err(ErrorAnswer::stopping())),
            () = caller.closed() => None,
        }
    }
}

/// Starts the reservation or the shard run that admitted the request.
async fn begin(
    services: &Services,
    asked: &CallerRequest,
    grant: Grant,
) -> Result<(Execution, KeyClaim), ErrorAnswer> {
    let trace_id = trace_id(&asked.head.headers).unwrap_or_default();
    services.admission.begin(grant, &asked.request, &asked.labels, trace_id).await.map_err(|why| match why {
        StartError::Refused(refusal) => {
            ErrorAnswer::of_refusal(refusal, &asked.request, services.admission.policy())
        }
        StartError::Name(error) => ErrorAnswer::invalid(&format!("operation {error}")),
        StartError::Journal(error) => journal_failed(&error),
    })
}

/// Renews a hold until the future is dropped. Returns if the ledger refuses a renewal.
async fn keep(backing: &mut Backing, route: Option<&Route>) {
    let (Backing::Reserved(reservation), Some(route)) = (backing, route) else {
        return std::future::pending().await;
    };
    let hold_ttl = Duration::from_millis(route.hold_ttl_ms);
    loop {
        tokio::time::sleep((reservation.hold_left() / 2).max(RENEW_PAUSE_MIN)).await;
        let renewed = Box::pin(reservation.renew(hold_ttl)).await.map_err(CallError::without_access);
        if let Err(CallError::Rejected(_) | CallError::Invalid(_)) = renewed {
            return;
        }
    }
}

/// The answer if the journal cannot be written. A request that is not in the journal must not run.
fn journal_failed(error: &JournalError) -> ErrorAnswer {
    tracing::error!(%error, "the journal cannot be written, so the gateway refuses the request and is about to stop");
    let detail = "this gateway cannot keep its journal and is about to stop";
    ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "gateway_failed", detail)
}
