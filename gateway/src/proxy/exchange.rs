//! Brings an admitted request to its end: it runs upstream and is settled, or its reservation is released. This also happens if
//! the caller hangs up.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use holdfast_ceiling::Permit;
use holdfast_client::core::OperationEnd;
use holdfast_client::core::wallet::NamedRun;
use holdfast_client::usage::Details;
use holdfast_client::{CallError, Reservation, SentLabels, Turn, v1};
use holdfast_proto::ledger::command;
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::ledger::plan::{OnUnavailable, Price, Route};
use tokio::sync::oneshot;

use super::KeyInUse;
use super::Proxy;
use super::answering::Answering;
use super::job::Job;
use super::models::Models;
use super::outgoing::Outgoing;
use super::request::{self, Key, ParsedRequest};
use super::stored::TenantIds;
use super::tally::UsageTally;
use crate::admission::Grant;
use crate::admission::details::trace_id;
use crate::admission::journal::JournalError;
use crate::admission::operations::{NotBegun, Running};
use crate::admission::runs::OpenRun;
use crate::admission::shards::{NotStarted, ShardRun};
use crate::answer::{ErrorAnswer, Standing, Style};
use crate::limits::RENEW_PAUSE_MIN;
use crate::llm::{Api, bound_completion};
use crate::upstream::{Candidates, FreeSlot, Upstream, UpstreamSlot, busy};

/// Receives the answer, or the reason why there is none.
pub(super) type Caller = oneshot::Sender<Result<Response, ErrorAnswer>>;

/// An admitted request.
pub(super) struct Exchange {
    pub(super) proxy: Arc<Proxy>,
    pub(super) head: Parts,
    pub(super) parsed: ParsedRequest,
    pub(super) models: Models,
    pub(super) request: command::Request,
    pub(super) labels: SentLabels,
    /// The API that the request belongs to.
    pub(super) api: &'static Api,
    /// The upstreams that it may go to, in order.
    pub(super) upstreams: Vec<Arc<Upstream>>,
    /// A slot at the first of them, if the request has got one before its admission.
    pub(super) free: Option<FreeSlot>,
    /// The price of its tokens. `None` if no limit counts money.
    pub(super) price: Option<Arc<Price>>,
    pub(super) admitted: Grant,
    pub(super) key: Option<Key>,
    /// The digest by which the gateway recognises a repeated request.
    pub(super) fingerprint: u128,
    /// The tags of the tenant's ids, if the request is about objects that the provider stores.
    pub(super) ids: Option<TenantIds>,
    pub(super) in_progress: KeyInUse,
    /// The memory that the body takes until it is sent.
    pub(super) memory: Option<Permit>,
}

impl Exchange {
    /// Takes the request from its admission to its end.
    pub(super) async fn run(mut self: Box<Self>, mut caller: Caller) {
        let _in_progress = self.in_progress.take();
        let metrics = Arc::clone(&self.proxy.metrics);
        match self.prepare(&mut caller).await {
            Ok(Some((mut job, counted, slot))) => job.run(counted, slot, caller).await,
            Ok(None) => {}
            Err(problem) => {
                metrics.count(problem.code());
                drop(caller.send(Err(problem)));
            }
        }
    }

    /// Waits for a slot and starts the request. `None`: the caller has hung up. Without a job, dropping the reservation releases it.
    async fn prepare(
        mut self: Box<Self>,
        caller: &mut Caller,
    ) -> Result<Option<(Box<Job>, Counted, UpstreamSlot)>, ErrorAnswer> {
        let standing = Standing::after(&self.admitted, &self.request);
        let mut standing = standing.in_style(Style::Api(self.parsed.form.spec().api));
        let policy = Arc::clone(&self.admitted.policy);
        // `None` if a newer plan has the route and this gateway does not know that plan yet.
        let route = policy.route_for(&self.request);
        self.make_do(&mut standing)?;
        self.degrade(route)?;
        let may_run_twice = self.parsed.may_run_twice(&self.head.method);
        let body = Outgoing::take(&mut self.parsed)?;
        let mut candidates = self.candidates(route);
        let slot = match candidates.next_with(self.free.take()) {
            Some(slot) => Some(slot),
            None => Box::pin(self.turn(&mut candidates, route, caller)).await.transpose()?,
        };
        let Some(slot) = slot else { return Ok(None) };
        let has_ledger = self.admitted.at_once.is_some() || self.admitted.reservation.is_some();
        let is_batch = self.parsed.batch.is_some() && self.parsed.is_background;
        let needs_ledger =
            is_batch || route.is_none_or(|route| route.on_unavailable == OnUnavailable::Closed);
        if is_batch && !has_ledger {
            return Err(ErrorAnswer::ledger_unavailable(
                "a batch runs too long for an emergency shard or an open route",
            ));
        }
        let running = self.begin(route).await?;
        let Exchange {
            proxy,
            head,
            parsed,
            models,
            request,
            labels,
            api,
            price,
            key,
            fingerprint,
            ids,
            memory,
            ..
        } = *self;
        let of_model = || policy.price(parsed.model.as_ref().map_or("", |model| model.as_str()));
        let mut tally = UsageTally::new(request.tenant.clone(), &parsed, price, of_model);
        tally.facts.trace_id = trace_id(&head.headers).unwrap_or_default().to_owned();
        tally.facts.price_generation = policy.generation();
        tally.report = parsed.is_background.then(|| proxy.reports.of_hold(&request, labels));
        let job = Box::new(Job {
            tally,
            proxy,
            head,
            parsed,
            models,
            tenant: request.tenant,
            api,
            fingerprint,
            hides_usage: body.hides_usage,
            body,
            answering: Answering::new(standing, &running, key, ids),
            memory,
            candidates,
            may_run_twice,
            may_run_at: None,
            unreported: 0,
            needs_ledger,
            background: None,
            shared: None,
            made: None,
        });
        Ok(Some((job, running, slot)))
    }

    /// If fewer tokens were granted than the request asks for, shortens the completion to them.
    fn make_do(&mut self, standing: &mut Standing) -> Result<(), ErrorAnswer> {
        let granted = self.admitted.reserved().filter(|_| !self.request.minimum.is_empty());
        if let Some(most) = granted.and_then(|granted| self.parsed.granted(granted, self.price.as_deref()))
            && let Some(body) = &mut self.parsed.body
        {
            bound_completion(self.parsed.form, body, most)?;
            standing.granted(most);
        }
        Ok(())
    }

    /// The upstreams for the request, with the data that their schedulers need.
    fn candidates(&mut self, route: Option<&Route>) -> Candidates {
        let turn = Turn {
            tenant: self.request.tenant.clone(),
            weight: self.admitted.policy.weight(&self.request.tenant),
            priority: route.map_or(0, |route| route.priority),
            cost: self.parsed.estimate.total().max(1),
        };
        Candidates::new(std::mem::take(&mut self.upstreams), turn, self.parsed.model.clone())
    }

    /// Waits for a slot upstream. `None`: the caller has hung up, and dropping the reservation releases it.
    async fn turn(
        &mut self,
        candidates: &mut Candidates,
        route: Option<&Route>,
        caller: &mut Caller,
    ) -> Option<Result<UpstreamSlot, ErrorAnswer>> {
        let Exchange { proxy, admitted, .. } = self;
        tokio::select! {
            biased;
            slot = candidates.next() => Some(slot),
            () = keep(&mut admitted.reservation, route) => Some(Err(busy("the hold ended before its turn came"))),
            () = proxy.cut.cancelled() => Some(Err(stopping())),
            () = caller.closed() => None,
        }
    }

    /// Starts the reservation or the shard run that admitted the request.
    async fn begin(&mut self, route: Option<&Route>) -> Result<Counted, ErrorAnswer> {
        // This gateway does not know the route yet. A minute is shorter than any sensible deadline.
        let usage_deadline_ms = route.map_or(60_000, |route| route.usage_deadline_ms);
        let begun = if let Some(at_once) = self.admitted.at_once.take() {
            at_once.operation.begin(at_once.answer.state, usage_deadline_ms).await
        } else if let Some(reservation) = self.admitted.reservation.take() {
            let operation = self.operation(&reservation)?;
            self.proxy.operations.begin(reservation, operation, usage_deadline_ms).await
        } else if let Some(run) = self.admitted.shard.take() {
            return Box::pin(self.begin_on_shard(run)).await;
        } else if self.admitted.is_booked {
            return Ok(Counted::Not(None));
        } else {
            return Ok(self.begin_uncounted());
        };
        match begun {
            Ok(running) => Ok(Counted::ByLedger(running)),
            Err(NotBegun::OutOfReach(error)) => {
                let policy = Arc::clone(&self.admitted.policy);
                let other = self.proxy.admission.without_ledger(
                    &self.request,
                    &self.labels,
                    policy,
                    error.to_string(),
                );
                match other {
                    Ok(Grant { shard: Some(run), .. }) => Box::pin(self.begin_on_shard(run)).await,
                    Ok(_) => Ok(self.begin_uncounted()),
                    Err(_) => Err(ErrorAnswer::ledger_unavailable(&error.to_string())),
                }
            }
            Err(NotBegun::Refused(error)) => Err(ErrorAnswer::ledger_unavailable(&error.to_string())),
            Err(NotBegun::Journal(error)) => Err(journal_failed(&error)),
        }
    }

    fn begin_uncounted(&self) -> Counted {
        let trace_id = trace_id(&self.head.headers).unwrap_or_default().to_owned();
        let details = self.proxy.admission.details(v1::UsageDetails { trace_id, ..Default::default() });
        Counted::Not(self.proxy.runs.begin(&self.request, &self.labels, &details).map(Box::new))
    }

    async fn begin_on_shard(&self, mut run: ShardRun) -> Result<Counted, ErrorAnswer> {
        let named = self.key.and_then(|key| {
            let name = key.in_ledger(0).parse().ok()?;
            Some(NamedRun { key: name, request_digest: self.labels.named.digest_with(self.request.digest()) })
        });
        match run.start(named).await {
            Ok(()) => Ok(Counted::ByShard(Box::new(run))),
            Err(NotStarted::Shard(why)) => Err(ErrorAnswer::ledger_unavailable(&why)),
            Err(NotStarted::Journal(error)) => Err(journal_failed(&error)),
        }
    }

    /// The operation id: gateway, reservation, and a digest of the request if it has an idempotency key. With the digest, every
    /// gateway can tell whether another request with this key has the same content.
    fn operation(&self, reservation: &Reservation) -> Result<OperationId, ErrorAnswer> {
        let content = self.key.map(|key| format!("/{}", request::hex(&key.content))).unwrap_or_default();
        let operation = format!("{}/{}{content}", self.proxy.config.name, reservation.id());
        operation.parse().map_err(|error| ErrorAnswer::invalid(&format!("operation {error}")))
    }
}

/// What counts the usage of a running request.
pub(super) enum Counted {
    /// Nothing. The plan admits requests of this route uncounted while the ledger does not answer. It has what
    /// becomes the request's row, if there is room for one.
    Not(Option<Box<OpenRun>>),
    /// Its reservation in the ledger.
    ByLedger(Box<Running>),
    /// An emergency shard.
    ByShard(Box<ShardRun>),
}

impl Counted {
    /// Books the usage. Returns the new quota lines, if the ledger has confirmed it.
    pub(super) async fn end(
        self,
        proxy: &Proxy,
        end: OperationEnd,
        details: Details,
    ) -> Option<Vec<v1::QuotaLine>> {
        match self {
            Counted::ByLedger(running) => return proxy.operations.end(running, end, details).await,
            Counted::ByShard(run) => Box::pin(proxy.reports.end_on_shard(*run, end, &details)).await,
            Counted::Not(Some(run)) => run.end(end, &details),
            Counted::Not(None) => {}
        }
        None
    }
}

/// Renews a hold until the future is dropped. Returns if the ledger refuses a renewal.
async fn keep(reservation: &mut Option<Reservation>, route: Option<&Route>) {
    let (Some(reservation), Some(route)) = (reservation, route) else { return std::future::pending().await };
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

/// The answer if the gateway stops before the request has ended.
pub(super) fn stopping() -> ErrorAnswer {
    ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "gateway_stopping", "this gateway is stopping")
        .with_retry_after(1_000)
}
