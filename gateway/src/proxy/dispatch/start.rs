//! Starts an admitted request: makes its body, waits for a slot at an upstream, and starts its reservation.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use holdfast_client::admission::engine::journal::JournalError;
use holdfast_client::admission::engine::policy::{NamedRequest, Policy};
use holdfast_client::admission::engine::shards::SlotsInUse;
use holdfast_client::admission::engine::{Backing, Execution, Grant, KeyClaim, StartError};
use holdfast_client::core::OperationEnd;
use holdfast_client::{CallError, Turn};
use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::ledger::plan::{OnUnavailable, Price, Route};
use holdfast_proto::ledger::record::Lane;

use super::Dispatch;
use super::permit::{AttemptNeeds, AttemptPermit};
use crate::answer::{ErrorAnswer, RemainingQuota, Style};
use crate::limits::RENEW_PAUSE_MIN;
use crate::proxy::admit::likely::TokenHold;
use crate::proxy::admit::quota::QuotaRequest;
use crate::proxy::admit::reserve::{AdmittedRequest, GroupRequest};
use crate::proxy::receive::parse::IncomingRequest;
use crate::proxy::relay::outgoing::UpstreamBody;
use crate::proxy::relay::reply::{ReplyContext, ResponseSender};
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::services::Services;
use crate::proxy::stored::call::StoredCall;
use crate::proxy::usage::tally::UsageTally;
use crate::proxy::usage::trail::Mark;
use crate::trace_id::trace_id;
use crate::upstream::candidates::Group;
use crate::upstream::no_slot_error;

/// The request under one started reservation.
pub(super) struct Round {
    pub(super) group: Group,
    /// What the schedulers of the upstreams need.
    pub(super) turn: Turn,
    pub(super) quota: Option<Box<QuotaRequest>>,
    /// Set if its rates hold an amount of their own.
    pub(super) rate_hold: Option<Box<TokenHold>>,
    /// The estimated tokens of the completions, before an attempt lowers them for its model.
    pub(super) completion: u64,
    /// Whether all attempts have a lower maximum than the caller has asked for.
    pub(super) is_shortened: bool,
    pub(super) parsed: ParsedRequest,
    pub(super) body: UpstreamBody,
    pub(super) may_run_twice: bool,
    pub(super) tally: UsageTally,
    pub(super) reply: ReplyContext,
    pub(super) stored: Option<Box<StoredCall>>,
    pub(super) key_claim: KeyClaim,
    /// What it costs if it ends now.
    pub(super) ending: OperationEnd,
    /// The label of its last error in metrics.
    pub(super) error: Option<Cow<'static, str>>,
    /// The attempt that pays if the round gets no answer.
    pub(super) unanswered: Option<Box<UnansweredAttempt>>,
    /// Whether the body has changed since its admission, or the hold covers several models.
    pub(super) may_use_less_than_held: bool,
    _slots: Option<SlotsInUse>,
}

/// An attempt without an answer, on which its upstream may still work.
pub(super) struct UnansweredAttempt {
    pub(super) upstream: String,
    pub(super) model: Option<ModelName>,
    pub(super) price: Option<Arc<Price>>,
    pub(super) ending: OperationEnd,
}

/// The body for the upstreams of one reservation.
struct FinalBody {
    body: UpstreamBody,
    may_run_twice: bool,
    /// The tokens that the completion was shortened to.
    granted: Option<u64>,
    is_degraded: bool,
    quota: Option<Box<QuotaRequest>>,
}

impl Dispatch {
    /// Returns the started round, and the permit for its first attempt. `None` if the request cannot run under this hold,
    /// which has then ended.
    pub(super) async fn start(
        &mut self,
        mut hold: Box<AdmittedRequest>,
        caller: &mut ResponseSender,
    ) -> Option<(Box<Round>, Execution, AttemptPermit)> {
        let policy = Arc::clone(&hold.grant.policy);
        let request = &hold.own.request;
        let slots = self.services.shards.count_slots(request, &policy);
        // `None` if a newer plan has the route and this gateway does not know that plan yet.
        let route = policy.route_for(request);
        let mut remaining_quota = RemainingQuota::from_grant(&hold.grant, request)
            .in_style(Style::Api(hold.own.parsed.form.spec().api));
        let turn = Turn {
            tenant: request.tenant.clone(),
            weight: policy.weight(&request.tenant),
            priority: route.map_or(0, |route| route.priority),
            cost: hold.own.parsed.estimate.total().max(1),
        };

        // Make the body and wait for a slot. If that fails, cancel the hold.
        let Some((body, permit)) = self.prepare(&mut hold, route, &turn, caller).await else {
            drop(hold.free);
            Box::pin(hold.grant.cancel()).await;
            return None;
        };
        let FinalBody { body, may_run_twice, granted, is_degraded, quota } = body;
        let GroupRequest { group, request, parsed, price, mut stored, is_lowered, .. } = hold.own;

        if let Some(stored) = &mut stored {
            let is_closed = route.is_none_or(|route| route.on_unavailable == OnUnavailable::Closed);
            // A closed route admits nothing without the ledger, unless its limits only run as a dry run (the shadow
            // lane).
            stored.needs_ledger |= is_closed && policy.lane(&request) != Some(Lane::Shadow);
        }

        // Start the reservation.
        let held = hold.grant.reserved().unwrap_or(request.amounts);
        let begun = begin(&self.services, &self.routed.incoming, &request, hold.grant).await;
        let (mut execution, key_claim) = begun.map_err(|refusal| self.skip_refused(&group, refusal)).ok()?;

        // Open the tally of the usage, and mark how the round differs from what the caller has asked for.
        let mut tally = self.open_tally(&request, &parsed, price, &policy);
        tally.held = held;
        tally.batch = stored.as_deref().and_then(StoredCall::batch_hold);
        if group.fallback().is_some() {
            tally.trail.mark(Mark::Fallback);
        }
        if is_degraded || permit.candidate.cheaper.is_some() {
            tally.trail.mark(Mark::Degraded);
        }
        if let Some(tokens) = granted {
            remaining_quota.set_granted(tokens);
        }
        let is_shortened = granted.is_some() || is_lowered;
        if is_shortened {
            tally.trail.mark(Mark::Shortened);
        }

        let mut reply = ReplyContext::new(
            remaining_quota,
            &execution,
            self.routed.incoming.key,
            self.routed.incoming.ids.clone(),
        );
        reply.fallback = group.fallback().and_then(|name| name.parse().ok());
        let has_changed = granted.is_some() || is_degraded;
        let may_use_less_than_held = has_changed || !parsed.other_models.is_empty();
        let mut round = Box::new(Round {
            group,
            turn,
            quota,
            rate_hold: hold.rate_hold,
            completion: parsed.estimate.completion,
            is_shortened,
            parsed,
            body,
            may_run_twice,
            tally,
            reply,
            stored,
            key_claim,
            ending: OperationEnd::unused(),
            error: None,
            unanswered: None,
            may_use_less_than_held,
            _slots: slots,
        });
        if has_changed {
            Box::pin(self.lower_hold_to_body(&mut round, &mut execution, &permit.candidate)).await;
        }
        Some((round, execution, permit))
    }

    /// Makes the body and gets the first slot. The hold is renewed meanwhile.
    async fn prepare(
        &mut self,
        hold: &mut AdmittedRequest,
        route: Option<&Route>,
        turn: &Turn,
        caller: &mut ResponseSender,
    ) -> Option<(FinalBody, AttemptPermit)> {
        let body =
            self.make_body(hold, route).map_err(|error| self.skip_refused(&hold.own.group, error)).ok()?;
        let group = &hold.own.group;
        let needs = AttemptNeeds {
            group,
            turn,
            quota: body.quota.as_deref(),
            may_reserve_again: true,
            has_started: false,
        };
        tokio::select! {
            biased;
            permit = self.acquire(needs, hold.free.take(), caller) => return Some((body, permit?)),
            () = keep_renewing(&mut hold.grant.backing, route) => {}
        }
        self.routed.candidates.skip(group);
        self.error.add_busy(
            self.routed.candidates.is_primary(group),
            no_slot_error("the hold ended before its turn came"),
        );
        None
    }

    fn make_body(
        &mut self,
        hold: &mut AdmittedRequest,
        route: Option<&Route>,
    ) -> Result<FinalBody, ErrorAnswer> {
        let granted = hold.shorten_to_grant()?;
        let is_degraded = self.routed.degrade(hold, route)?;
        if is_degraded {
            hold.own.is_lowered |= self.routed.lower_to_output_max(&hold.own.group, &mut hold.own.parsed);
        }
        if granted.is_some() || is_degraded {
            hold.own.parsed.estimate_changed_body();
        }
        let may_run_twice = hold.own.parsed.may_run_twice(&self.routed.incoming.head.method);
        Ok(FinalBody {
            // A request that runs without the ledger is not counted.
            quota: hold.grant.backing.id().and_then(|_| {
                QuotaRequest::new(&self.services, &hold.grant.policy, &hold.own.request, &hold.own.parsed)
            }),
            body: UpstreamBody::take(&mut hold.own.parsed)?,
            may_run_twice,
            granted,
            is_degraded,
        })
    }

    fn open_tally(
        &self,
        request: &NamedRequest,
        parsed: &ParsedRequest,
        price: Option<Arc<Price>>,
        policy: &Policy,
    ) -> UsageTally {
        let incoming = &self.routed.incoming;
        let price_of_model = || policy.price(parsed.model.as_ref().map_or("", |model| model.as_str()));
        let mut tally = UsageTally::new(request.tenant.clone(), parsed, price, price_of_model);
        tally.trail.trace_id = trace_id(&incoming.head.headers).unwrap_or_default().to_owned();
        tally.trail.price_generation = policy.generation();

        if request.model != incoming.request.model {
            tally.trail.asked_model = incoming.model().to_owned();
        }
        tally.report = parsed
            .is_background
            .then(|| self.services.reports.encode_hold_report(request, incoming.labels.clone()));
        tally
    }
}

/// Starts the admitted request in the ledger, or on the emergency shard that has admitted it.
async fn begin(
    services: &Services,
    incoming: &IncomingRequest,
    request: &NamedRequest,
    grant: Grant,
) -> Result<(Execution, KeyClaim), ErrorAnswer> {
    let trace_id = trace_id(&incoming.head.headers).unwrap_or_default();
    services.admission.begin(grant, request, &incoming.labels, trace_id).await.map_err(|why| match why {
        StartError::Refused(refusal) => {
            ErrorAnswer::from_refusal(refusal, request, services.admission.policy())
        }
        StartError::Name(error) => ErrorAnswer::invalid(&format!("operation {error}")),
        StartError::Journal(error) => journal_failed(&error),
    })
}

/// Renews a hold until the future is dropped. Returns if the ledger refuses a renewal.
async fn keep_renewing(backing: &mut Backing, route: Option<&Route>) {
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
