//! Handles `ShouldRateLimit`, the only call of Envoy's rate limit service. The call either asks to admit a request, or
//! reports the usage of a request that has run.
//!
//! Envoy allows a request after an error, unless its `failure_mode_deny` is set. So the gateway refuses a request that nobody can
//! decide in time, unless the plan admits such requests (`on_unavailable`). The refusal says that no limit caused it.

use std::sync::Arc;

use holdfast_ceiling::{Ceiling, Full, Permit};
use holdfast_client::admission::engine::link::outage::{Outage, OutageCause};
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::admission::engine::reports::traffic::OutageResult;
use holdfast_client::admission::engine::tools::log_throttle::LogThrottle;
use holdfast_client::admission::engine::tools::misplaced_keys::redact_request_model;
use holdfast_client::admission::engine::{AdmitOptions, Refusal};
use holdfast_client::v1;
use holdfast_tls::Caller;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};
use tracing::Instrument;

use super::EnvoyState;
use super::access::{self, Access};
use super::answer::{
    build_admission, build_refusal, invalid, refuse_without_limit, unavailable, without_numbers,
};
use super::api::service::ratelimit::v3::rate_limit_response::Code;
use super::api::service::ratelimit::v3::rate_limit_service_server::RateLimitService;
use super::api::service::ratelimit::v3::{RateLimitRequest, RateLimitResponse};
use super::deadline::answer_timeout;
use super::descriptors::{DescribedRequest, InvalidRequest, Questions};
use super::hold::{self, HoldMarker};
use super::unchecked::UncheckedUsage;
use super::{booking, reports};
use crate::answer::{ErrorAnswer, check_model, refuse_key_as_model};
use crate::identity::count_unchecked;
use crate::limits::ENVOY_BOOKING_MAX;
use crate::metrics::{Outcome, Reason};
use crate::trace_id::trace_id;

const UNCHECKED: &str = "the ledger did not answer, so the credential could not be checked";
const BOOKED_LATER: &str = "usage that Envoy reported will be booked later";

/// Envoy's rate limit service.
pub(super) struct EnvoyService {
    state: Arc<EnvoyState>,
    /// Permits for admitted requests. A request holds its permit until it is settled.
    booking: Ceiling,
    questions: Questions,
    /// Kept apart, so that a caller without a credential cannot change how the calls of others are read.
    unchecked_questions: Questions,
    unchecked_usage: Arc<UncheckedUsage>,
    log_throttle: LogThrottle,
}

/// Why no limit has decided about a request.
pub(super) enum DecisionError {
    /// The request names nobody or is invalid.
    Invalid(InvalidRequest),
    /// The ledger does not answer in time, or this gateway has a fault.
    Unavailable(Outage),
}

impl EnvoyService {
    pub(super) fn new(state: Arc<EnvoyState>, closed: CancellationToken) -> Self {
        let booking = state.metrics.admission.ceilings.add("envoy_bookings", ENVOY_BOOKING_MAX as u64);
        EnvoyService {
            unchecked_usage: UncheckedUsage::new(Arc::clone(&state), closed),
            state,
            booking,
            questions: Questions::new(),
            unchecked_questions: Questions::new(),
            log_throttle: LogThrottle::default(),
        }
    }

    /// Reads a call. If its request has run, the result is ready to be booked.
    fn describe(
        &self,
        request: &RateLimitRequest,
        metadata: &MetadataMap,
        policy: Option<&Policy>,
        questions: &Questions,
    ) -> Result<DescribedRequest, InvalidRequest> {
        let EnvoyState { config, region, admission, .. } = &*self.state;
        let plan = policy.map(Policy::plan);
        let mut described = DescribedRequest::read(&config.envoy, plan, region.clone(), questions, request)?;
        described.request.user = config.access.spelling().optional(described.request.user.take());
        let trace_id = trace_id(metadata.as_ref()).unwrap_or_default().to_owned();
        described.details = admission.make_details(v1::UsageDetails { trace_id, ..Default::default() });
        if described.has_run() {
            redact_request_model(&mut described.request);
            if let Some(policy) = policy {
                // What was used is booked, also with a model that is not allowed.
                let _ = check_model(policy, &mut described.request);
            }
        }
        Ok(described)
    }

    async fn decide(
        &self,
        request: &RateLimitRequest,
        metadata: &MetadataMap,
        until: Instant,
    ) -> Result<RateLimitResponse, DecisionError> {
        let policy = self.state.admission.policy();
        let mut described = self
            .describe(request, metadata, policy.as_deref(), &self.questions)
            .map_err(DecisionError::Invalid)?;
        if !described.has_run()
            && let Err(error) = check_new_request(policy.as_deref(), &mut described)
        {
            return Ok(refuse_without_limit(described.shown.len(), &error));
        }

        // Ask for a permit to book. A full ceiling is handled further down.
        let permit = self.booking.take(Some(&described.request.tenant), 1);
        // This is the last call of a hold. It is never refused.
        if described.has_run() && described.reported.is_empty() {
            let answer = without_numbers(Code::Ok, described.shown.len());
            if let Some(HoldMarker::InLedger(id)) = described.hold {
                hold::settle(&self.state, id, described, permit.ok()).await;
            }
            return Ok(answer);
        }

        let permit = match permit {
            Ok(permit) => permit,
            Err(full) => {
                if !described.reported.is_empty() {
                    reports::book_later(&self.state, &described, self.state.outage.is_active()).await;
                }
                return self.answer_at_ceiling(&described, until, full);
            }
        };
        if !described.reported.is_empty() {
            return self.report(described, until, permit).await;
        }

        // Without a plan, the request's labels could not be read above, so the request cannot be decided.
        let policy = policy.ok_or_else(|| DecisionError::Unavailable(OutageCause::NoPlan.into()))?;
        let _slots = self.state.shards.count_slots(&described.request, &policy);
        match self.state.admission.admit(&described.request, self.options(&described, until)).await {
            Ok(grant) => booking::accept(&self.state, grant, &described, until, permit).await,
            Err(refusal) => self.answer_refusal(&described, refusal),
        }
    }

    fn options(&self, described: &DescribedRequest, until: Instant) -> AdmitOptions<'_> {
        AdmitOptions {
            deadline: Some(until.saturating_duration_since(Instant::now())),
            may_start: !described.is_question() && described.hold.is_none(),
            detector: Some(&self.state.outage),
            ..AdmitOptions::default()
        }
    }

    /// The answer if too many requests of Envoy are being booked.
    fn answer_at_ceiling(
        &self,
        described: &DescribedRequest,
        until: Instant,
        full: Full,
    ) -> Result<RateLimitResponse, DecisionError> {
        let options = self.options(described, until);
        match self.state.admission.admit_at_ceiling(&described.request, options, full) {
            Ok(grant) => {
                booking::note_uncounted(&self.state, described);
                Ok(build_admission(described, &grant))
            }
            Err(refusal) => self.answer_refusal(described, refusal),
        }
    }

    fn answer_refusal(
        &self,
        described: &DescribedRequest,
        refusal: Refusal,
    ) -> Result<RateLimitResponse, DecisionError> {
        match refusal {
            Refusal::Limit(failure) => Ok(build_refusal(described, failure, self.state.admission.policy())),
            Refusal::Invalid(failure) => Err(InvalidRequest::from_ledger_failure(&failure)
                .map_or_else(|| DecisionError::Unavailable((&failure).into()), DecisionError::Invalid)),
            // A tenant over its share gets a refusal, never an error. After an error, Envoy might let the tenant's
            // flood pass.
            Refusal::Busy(failure) if failure.is_over_share() && !self.state.outage.is_active() => {
                Ok(refuse_without_limit(described.shown.len(), &ErrorAnswer::limiter_busy(&failure)))
            }
            Refusal::Busy(failure) => Err(DecisionError::Unavailable((&failure).into())),
            Refusal::Unavailable(outage) => Err(DecisionError::Unavailable(outage)),
            Refusal::Repeated(repetition) => {
                Ok(refuse_without_limit(described.shown.len(), &repetition.into()))
            }
        }
    }

    /// Books usage that was reported after the answer. Envoy ignores the answer to a report. If the number belongs to a request
    /// that has not run yet, the answer still limits it.
    async fn report(
        &self,
        described: DescribedRequest,
        until: Instant,
        permit: Permit,
    ) -> Result<RateLimitResponse, DecisionError> {
        let passes_in_outage = self.state.admission.passes_in_outage(&described.request);
        let descriptors = described.shown.len();
        let state = Arc::clone(&self.state);
        // The calls of one tenant must not fill the connection to the ledger.
        let turn = self.state.admission.breaker().enter(Some(&described.request.tenant));
        let decided = self.state.tasks.spawn(async move {
            let is_cut_off = state.outage.is_active();
            let decided = if turn.is_ok() && !is_cut_off {
                reports::book(&state, &described).await
            } else {
                reports::book_later(&state, &described, is_cut_off).await;
                Err(DecisionError::Unavailable(Outage::other(BOOKED_LATER)))
            };
            drop((turn, permit));
            decided
        });
        match timeout_at(until, decided).await.ok().and_then(Result::ok) {
            Some(Ok(code)) => Ok(without_numbers(code, descriptors)),
            Some(Err(DecisionError::Invalid(wrong))) => Err(DecisionError::Invalid(wrong)),
            _ if passes_in_outage => Ok(without_numbers(Code::Ok, descriptors)),
            Some(Err(why)) => Err(why),
            None => Err(DecisionError::Unavailable(Outage::other(BOOKED_LATER))),
        }
    }

    /// The answer to an invalid request. It is refused unless the configuration lets it through.
    fn answer_invalid(&self, request: &RateLimitRequest, wrong: &InvalidRequest) -> RateLimitResponse {
        let reason = wrong.reason;
        let detail = wrong.detail.as_str();
        self.state.metrics.envoy_invalid.get_or_create(&Reason { reason }).inc();
        let is_allowed = self.state.config.envoy.allow_invalid;
        if let Some(requests) = self.log_throttle.note_problem(reason) {
            let done = if is_allowed { "let through UNCOUNTED" } else { "refused" };
            tracing::warn!(requests, reason, detail, "invalid requests of Envoy were {done}");
        }
        if is_allowed {
            without_numbers(Code::Ok, request.descriptors.len())
        } else {
            invalid(request.descriptors.len(), detail)
        }
    }

    /// The answer to a call whose credential could not be checked. Anybody may have sent it, so it books nothing yet and uses no shard.
    fn answer_unchecked(
        &self,
        request: &RateLimitRequest,
        metadata: &MetadataMap,
        error: &ErrorAnswer,
    ) -> Result<RateLimitResponse, Status> {
        let admission = &self.state.admission;
        match self.describe(request, metadata, admission.policy().as_deref(), &self.unchecked_questions) {
            Ok(described) if described.has_run() => {
                self.unchecked_usage.book_after_check(described, metadata.clone());
                Err(Status::unavailable(UNCHECKED))
            }
            Ok(described) if admission.passes_in_outage(&described.request) => {
                if error.outage.is_some() {
                    admission.count_unchecked(OutageResult::Uncounted);
                }
                Err(Status::unavailable(UNCHECKED))
            }
            _ => {
                count_unchecked(admission, error);
                self.answer_unavailable(request, Outage::other(UNCHECKED))
            }
        }
    }

    /// The answer to a request that nobody could decide about. It is refused unless the configuration wants an error.
    fn answer_unavailable(
        &self,
        request: &RateLimitRequest,
        outage: Outage,
    ) -> Result<RateLimitResponse, Status> {
        let is_error = self.state.config.envoy.error_if_unavailable;
        if let Some(requests) = self.log_throttle.note_problem("unavailable") {
            let done = if is_error {
                "got an error, so Envoy lets them through uncounted unless its `failure_mode_deny` is true"
            } else {
                "were refused"
            };
            tracing::warn!(requests, why = outage.why, "requests of Envoy without a decision in time {done}");
        }
        if is_error {
            Err(Status::unavailable(outage.why))
        } else {
            Ok(unavailable(request.descriptors.len(), &outage))
        }
    }
}

/// Refuses a request that has not run yet, if it may not use its model.
fn check_new_request(policy: Option<&Policy>, described: &mut DescribedRequest) -> Result<(), ErrorAnswer> {
    if let Some(model) = &described.request.model {
        refuse_key_as_model(model.as_str())?;
    }
    policy.map_or(Ok(()), |policy| check_model(policy, &mut described.request))
}

/// The path of Envoy's calls.
const PATH: &str = "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit";

#[tonic::async_trait]
impl RateLimitService for EnvoyService {
    async fn should_rate_limit(
        &self,
        request: Request<RateLimitRequest>,
    ) -> Result<Response<RateLimitResponse>, Status> {
        let until = Instant::now() + answer_timeout(self.state.config.envoy.deadline_ms, request.metadata());
        let peer = request.extensions().get::<Caller>().and_then(|caller| caller.peer.as_ref());
        let count = |outcome| self.state.metrics.decisions.get_or_create(&Outcome { outcome }).inc();
        match access::check(&self.state, request.metadata(), peer, until).await {
            Ok(Access::Granted) => {}
            Ok(Access::Unchecked(error)) => {
                count("unavailable");
                return self
                    .answer_unchecked(request.get_ref(), request.metadata(), &error)
                    .map(Response::new);
            }
            Err(refused) => {
                count("denied");
                return Err(refused);
            }
        }
        let metadata = request.metadata();
        let span = crate::spans::request("POST", PATH, metadata.as_ref());
        let request = request.get_ref();
        let (outcome, answer) = match self.decide(request, metadata, until).instrument(span.clone()).await {
            Ok(answer) if answer.overall_code() == Code::Ok => ("ok", Ok(answer)),
            Ok(answer) => ("over_limit", Ok(answer)),
            Err(DecisionError::Invalid(wrong)) => ("invalid", Ok(self.answer_invalid(request, &wrong))),
            Err(DecisionError::Unavailable(outage)) => {
                ("unavailable", self.answer_unavailable(request, outage))
            }
        };
        span.in_scope(|| crate::spans::note_outcome(outcome));
        count(outcome);
        answer.map(Response::new)
    }
}
