//! The only call of the service: reserves in the ledger, and settles in the background.
//!
//! Envoy allows a request after an error, unless its `failure_mode_deny` is set. So the gateway refuses a request that nobody can
//! decide in time, unless the plan admits such requests (`on_unavailable`). The refusal says that no limit caused it.

use std::sync::Arc;

use holdfast_ceiling::{Ceiling, Full, Permit};
use holdfast_client::admission::parts::log_throttle::LogThrottle;
use holdfast_client::admission::parts::operation_id;
use holdfast_client::admission::parts::policy::Policy;
use holdfast_client::admission::parts::shards::{NotStarted, ShardRun};
use holdfast_client::admission::parts::{AtOnce, Grant, Refusal};
use holdfast_client::core::OperationEnd;
use holdfast_client::usage::Details;
use holdfast_client::{ErrorReason, Failure, Reservation, v1};
use holdfast_proto::ledger::command;
use holdfast_proto::ledger::plan::OnUnavailable;
use holdfast_proto::ledger::record::Lane;
use holdfast_tls::Caller;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Response, Status};
use tracing::Instrument;

use super::EnvoyState;
use super::access;
use super::answer::{admitted, invalid, refused, unavailable, undecided, without_numbers};
use super::api::service::ratelimit::v3::rate_limit_response::Code;
use super::api::service::ratelimit::v3::rate_limit_service_server::RateLimitService;
use super::api::service::ratelimit::v3::{RateLimitRequest, RateLimitResponse};
use super::deadline::answer_timeout;
use super::descriptors::{DescribedRequest, Invalid, Questions};
use super::hold::{self, Hold};
use super::reports;
use crate::answer::{ErrorAnswer, check_model};
use crate::limits::ENVOY_BOOKING_MAX;
use crate::metrics::{Outcome, Reason};
use crate::trace_id::trace_id;

const BOOKED_LATER: &str = "usage that Envoy reported will be booked later";

/// Envoy's rate limit service.
pub(super) struct Decisions {
    state: Arc<EnvoyState>,
    /// Permits for admitted requests. A request holds its permit until it is settled.
    booking: Ceiling,
    questions: Questions,
    log_throttle: LogThrottle,
}

/// Why no limit has decided about a request.
pub(super) enum Undecided {
    /// The request names nobody or is invalid.
    Invalid(Invalid),
    /// The ledger does not answer in time, or this gateway has a fault.
    Unavailable(String),
}

impl Decisions {
    pub(super) fn new(state: Arc<EnvoyState>) -> Self {
        let booking = state.metrics.admission.ceilings.add("envoy_bookings", ENVOY_BOOKING_MAX as u64);
        Decisions { state, booking, questions: Questions::new(), log_throttle: LogThrottle::default() }
    }

    async fn decide(
        &self,
        request: &RateLimitRequest,
        trace_id: String,
        until: Instant,
    ) -> Result<RateLimitResponse, Undecided> {
        let (region, policy) = (self.state.region.clone(), self.state.admission.policy());
        let plan = policy.as_ref().map(|policy| policy.plan());
        let mut asked =
            DescribedRequest::read(&self.state.config.envoy, plan, region, &self.questions, request)
                .map_err(Undecided::Invalid)?;
        asked.request.user = self.state.config.access.spelling().optional(asked.request.user);
        asked.details = self.state.admission.details(v1::UsageDetails { trace_id, ..Default::default() });
        let checked = policy.as_ref().map(|policy| check_model(policy, &mut asked.request, &asked.labels));
        // What was used is booked, also with a model that is not allowed.
        if let Some(Err(problem)) = checked.filter(|_| !asked.has_run()) {
            return Ok(undecided(asked.shown.len(), &problem));
        }
        let permit = self.booking.take(Some(&asked.request.tenant), 1);
        if asked.has_run() && asked.reported.is_empty() {
            let answer = without_numbers(Code::Ok, asked.shown.len());
            if let Some(Hold::Of(id)) = asked.hold {
                hold::settle(&self.state, id, asked, permit.ok()).await;
            }
            return Ok(answer);
        }
        let permit = match permit {
            Ok(permit) => permit,
            Err(full) => {
                if !asked.reported.is_empty() {
                    reports::book_later(&self.state, &asked, self.state.outage.lasts().is_some()).await;
                }
                return self.at_ceiling(&asked, full);
            }
        };
        if !asked.reported.is_empty() {
            return self.report(asked, until, permit).await;
        }
        // The request may have labels, which were not read then.
        let policy = policy.ok_or_else(|| Undecided::Unavailable("the plan was not read yet".to_owned()))?;
        let _slots = self.state.shards.running(&asked.request, &policy);
        if self.state.outage.lasts().is_some() {
            return self.without_ledger(&asked, until, permit).await;
        }
        let decided = self.ask(&mut asked, until).await;
        match decided.inspect_err(|no| self.state.admission.count_refusal(no, &asked.request, &asked.labels))
        {
            Ok(admission) => {
                let mut answer = admitted(&asked, &admission);
                if asked.hold.is_some()
                    && let Some(reservation) = admission.reservation
                {
                    answer.dynamic_metadata =
                        Some(hold::start(&self.state, reservation, until, permit).await.metadata());
                    return Ok(answer);
                }
                self.state.traffic.counted(&asked.request, asked.used);
                if let Some(reservation) = admission.reservation {
                    self.book(reservation, &asked, permit)?;
                } else if let Some(at_once) = admission.at_once {
                    let (AtOnce { answer, operation }, used, details) = (*at_once, asked.used, asked.details);
                    self.state.tasks.spawn(async move {
                        operation.book(answer.state, used, details).await;
                        drop(permit);
                    });
                }
                Ok(answer)
            }
            Err(Refusal::Limit(failure)) => Ok(refused(&asked, failure, self.state.admission.policy())),
            Err(Refusal::Invalid(failure)) => match Invalid::of_ledger(&failure) {
                Some(wrong) => Err(Undecided::Invalid(wrong)),
                None => self.without_decision(&asked, failure.to_string()),
            },
            Err(Refusal::Unavailable(why)) => {
                self.state.outage.suspect();
                match self.state.outage.lasts() {
                    Some(_) if Instant::now() < until => self.without_ledger(&asked, until, permit).await,
                    _ => self.without_decision(&asked, why),
                }
            }
            Err(Refusal::Busy(failure)) if failure.is_over_share() => self.past_share(&asked, &failure),
            Err(Refusal::Busy(failure)) => self.without_decision(&asked, failure.to_string()),
            Err(Refusal::Full(full)) => self.at_ceiling(&asked, full),
            Err(Refusal::KeyConflict) => {
                let why = "the ledger reported a key conflict for a request without a key";
                self.without_decision(&asked, why.to_owned())
            }
        }
    }

    /// Asks the ledger. If the active rules version does not support a name in the request yet, asks again with ids.
    async fn ask(&self, asked: &mut DescribedRequest, until: Instant) -> Result<Grant, Refusal> {
        loop {
            match self.ask_once(asked, until).await {
                Err(Refusal::Invalid(failure))
                    if failure.reason == ErrorReason::Unsupported && asked.use_ids() => {}
                decided => return decided,
            }
        }
    }

    async fn ask_once(&self, asked: &DescribedRequest, until: Instant) -> Result<Grant, Refusal> {
        let left = until.saturating_duration_since(Instant::now());
        let is_booked_now = !asked.is_question() && asked.hold.is_none();
        match is_booked_now && self.state.admission.expects_to_admit(&asked.request, &asked.labels) {
            true => self.state.admission.ask_at_once(&asked.request, &asked.labels, left).await,
            false => self.state.admission.ask(&asked.request, &asked.labels, None, left).await,
        }
    }

    /// Decides while the ledger is out of reach, as the plan says: by an emergency shard, for example.
    async fn without_ledger(
        &self,
        asked: &DescribedRequest,
        until: Instant,
        permit: Permit,
    ) -> Result<RateLimitResponse, Undecided> {
        let why = self.state.outage.why().to_owned();
        let Some(policy) = self.state.admission.policy() else { return Err(Undecided::Unavailable(why)) };
        let mut admission =
            match self.state.admission.without_ledger(&asked.request, &asked.labels, policy, why) {
                Ok(admission) => admission,
                Err(Refusal::Unavailable(why)) => return self.without_decision(asked, why),
                Err(Refusal::Invalid(failure)) => return Err(wrong_label(failure)),
                Err(_) => {
                    return self
                        .without_decision(asked, "the request was refused without the ledger".to_owned());
                }
            };
        let mut answer = admitted(asked, &admission);
        let booked = asked.hold.filter(|_| admission.shard.is_some()).map(|_| Hold::on_shard(asked.used));
        answer.dynamic_metadata = booked.map(Hold::metadata);
        // A request with 0 hits uses nothing. Dropping its run returns the amounts to the shard.
        match admission.shard.take() {
            Some(run) if !asked.is_question() => {
                self.spend(run, asked, until, permit).await?;
                self.state.traffic.counted(&asked.request, asked.used);
            }
            Some(_) => {}
            None => self.note_open(asked),
        }
        Ok(answer)
    }

    /// Keeps the row of a request that has passed uncounted. A report gets its row when it is booked, and an estimate gets none.
    fn note_open(&self, asked: &DescribedRequest) {
        if !asked.is_question() && asked.reported.is_empty() && asked.hold.is_none() {
            self.state.traffic.counted(&asked.request, asked.used);
            self.state.runs.passed(&asked.request, &asked.labels, asked.used, &asked.details);
        }
    }

    /// The answer if a ceiling of this gateway has refused. In an outage, the plan decides.
    fn at_ceiling(&self, asked: &DescribedRequest, full: Full) -> Result<RateLimitResponse, Undecided> {
        match full.is_share && self.state.outage.lasts().is_none() {
            true => self.past_share(asked, &full.into()),
            false => self.without_decision(asked, full.to_string()),
        }
    }

    /// Refuses a tenant that has its share, also on an `open` route. Otherwise its own flood would make its requests free. The
    /// shadow lane refuses nobody.
    fn past_share(
        &self,
        asked: &DescribedRequest,
        failure: &Failure,
    ) -> Result<RateLimitResponse, Undecided> {
        match self.state.admission.policy().and_then(|policy| policy.lane(&asked.request)) {
            Some(Lane::Shadow) => self.without_decision(asked, failure.to_string()),
            _ => Ok(undecided(asked.shown.len(), &ErrorAnswer::limiter_busy(failure))),
        }
    }

    /// Follows the plan for a request that the ledger has not decided about in time. Uses no shard, since the ledger may still answer
    /// other requests.
    fn without_decision(
        &self,
        asked: &DescribedRequest,
        why: String,
    ) -> Result<RateLimitResponse, Undecided> {
        let policy = self.state.admission.policy().filter(|policy| passes(policy, &asked.request));
        let Some(policy) = policy else { return Err(Undecided::Unavailable(why)) };
        let answer = match policy.lane(&asked.request) {
            Some(Lane::Shadow) => without_numbers(Code::Ok, asked.shown.len()),
            _ => {
                match self.state.admission.without_ledger(&asked.request, &asked.labels, policy, why.clone())
                {
                    Ok(admission) => admitted(asked, &admission),
                    Err(Refusal::Invalid(failure)) => return Err(wrong_label(failure)),
                    Err(_) => return Err(Undecided::Unavailable(why)),
                }
            }
        };
        self.note_open(asked);
        Ok(answer)
    }

    /// Settles the reservation in the background. Envoy does not wait for it. A question is released.
    fn book(
        &self,
        mut reservation: Reservation,
        asked: &DescribedRequest,
        permit: Permit,
    ) -> Result<(), Undecided> {
        let (used, details) = ((!asked.is_question()).then_some(asked.used), asked.details.clone());
        // On an error, dropping the reservation releases it.
        let operation = operation_id(&self.state.config.name, reservation.id())
            .map_err(|error| Undecided::Unavailable(format!("the operation id {error}")))?;
        let operations = Arc::clone(&self.state.operations);
        self.state.tasks.spawn(async move {
            match used {
                Some(used) => operations.book(reservation, operation, used, details).await,
                // If this fails, dropping the reservation releases it later.
                None => {
                    let _ = reservation.release().await;
                }
            }
            drop(permit);
        });
        Ok(())
    }

    /// Books an admission on its emergency shard. Returns when the journal has it. If the disk takes longer than Envoy waits, the
    /// request is refused, and the shard gets everything back.
    async fn spend(
        &self,
        mut run: ShardRun,
        asked: &DescribedRequest,
        until: Instant,
        permit: Permit,
    ) -> Result<(), Undecided> {
        let (used, details) = (asked.used, asked.details.clone());
        let (tell, mut started) = oneshot::channel();
        self.state.tasks.spawn(async move {
            match run.start(None).await {
                Ok(()) => match tell.send(Ok(())) {
                    Ok(()) => run.end(OperationEnd::used(used), &details),
                    Err(_) => run.end(OperationEnd::unused(), &Details::NONE),
                },
                Err(why) => drop(tell.send(Err(why))),
            }
            drop(permit);
        });
        let started = match timeout_at(until, &mut started).await {
            Ok(started) => started.ok(),
            Err(_) => {
                // From here on the task knows that nobody waits, unless it has answered just now.
                started.close();
                started.try_recv().ok()
            }
        };
        let why = match started {
            Some(Ok(())) => return Ok(()),
            Some(Err(NotStarted::Shard(why))) => why,
            Some(Err(NotStarted::Journal(error))) => error.to_string(),
            None => {
                "the disk of the journal is slower than Envoy waits; raise `envoy.deadline_ms`".to_owned()
            }
        };
        Err(Undecided::Unavailable(why))
    }

    /// Books usage that was reported after the answer. Envoy ignores the answer to a report. If the number belongs to a request
    /// that has not run yet, the answer still limits it.
    async fn report(
        &self,
        asked: DescribedRequest,
        until: Instant,
        permit: Permit,
    ) -> Result<RateLimitResponse, Undecided> {
        let policy = self.state.admission.policy();
        let passes = policy.is_some_and(|policy| passes(&policy, &asked.request));
        let descriptors = asked.shown.len();
        let state = Arc::clone(&self.state);
        // The calls of one tenant must not fill the connection to the ledger.
        let turn = self.state.admission.breaker().enter(Some(&asked.request.tenant));
        let decided = self.state.tasks.spawn(async move {
            let is_cut_off = state.outage.lasts().is_some();
            let decided = match turn.is_ok() && !is_cut_off {
                true => reports::book(&state, &asked).await,
                false => {
                    reports::book_later(&state, &asked, is_cut_off).await;
                    Err(Undecided::Unavailable(BOOKED_LATER.to_owned()))
                }
            };
            drop((turn, permit));
            decided
        });
        match timeout_at(until, decided).await.ok().and_then(Result::ok) {
            Some(Ok(code)) => Ok(without_numbers(code, descriptors)),
            Some(Err(Undecided::Invalid(wrong))) => Err(Undecided::Invalid(wrong)),
            _ if passes => Ok(without_numbers(Code::Ok, descriptors)),
            Some(Err(why)) => Err(why),
            None => Err(Undecided::Unavailable(BOOKED_LATER.to_owned())),
        }
    }

    /// The answer to an invalid request. It is refused unless the configuration lets it through.
    fn answer_invalid(&self, request: &RateLimitRequest, wrong: &Invalid) -> RateLimitResponse {
        let (reason, detail) = (wrong.reason, wrong.detail.as_str());
        self.state.metrics.envoy_invalid.get_or_create(&Reason { reason }).inc();
        let is_allowed = self.state.config.envoy.allow_invalid;
        if let Some(requests) = self.log_throttle.due(reason) {
            let done = if is_allowed { "let through UNCOUNTED" } else { "refused" };
            tracing::warn!(requests, reason, detail, "invalid requests of Envoy were {done}");
        }
        if is_allowed {
            without_numbers(Code::Ok, request.descriptors.len())
        } else {
            invalid(request.descriptors.len(), detail)
        }
    }

    /// The answer to a request that nobody could decide about. It is refused unless the configuration wants an error.
    fn answer_unavailable(
        &self,
        request: &RateLimitRequest,
        why: String,
    ) -> Result<RateLimitResponse, Status> {
        let is_error = self.state.config.envoy.error_if_unavailable;
        if let Some(requests) = self.log_throttle.due("unavailable") {
            let done = match is_error {
                true => {
                    "got an error, so Envoy lets them through uncounted unless its `failure_mode_deny` is true"
                }
                false => "were refused",
            };
            tracing::warn!(requests, why, "requests of Envoy without a decision in time {done}");
        }
        if is_error {
            Err(Status::unavailable(why))
        } else {
            Ok(unavailable(request.descriptors.len(), &why))
        }
    }
}

/// Without the ledger, only its labels can make a request invalid.
fn wrong_label(failure: Failure) -> Undecided {
    Undecided::Invalid(Invalid::new("wrong_label", failure.message))
}

/// Whether a request is allowed without a decision. It is allowed if the plan says so for its route, or if it is in the shadow
/// lane.
fn passes(policy: &Policy, request: &command::Request) -> bool {
    let is_open = policy.route_for(request).is_some_and(|route| route.on_unavailable == OnUnavailable::Open);
    is_open || policy.lane(request) == Some(Lane::Shadow)
}

/// The path of Envoy's calls.
const PATH: &str = "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit";

#[tonic::async_trait]
impl RateLimitService for Decisions {
    async fn should_rate_limit(
        &self,
        request: Request<RateLimitRequest>,
    ) -> Result<Response<RateLimitResponse>, Status> {
        let until = Instant::now() + answer_timeout(self.state.config.envoy.deadline_ms, request.metadata());
        let peer = request.extensions().get::<Caller>().and_then(|caller| caller.peer.as_ref());
        if let Err(refused) = access::check(&self.state, request.metadata(), peer).await {
            self.state.metrics.decisions.get_or_create(&Outcome { outcome: "denied" }).inc();
            return Err(refused);
        }
        let trace_id = trace_id(request.metadata().as_ref()).unwrap_or_default().to_owned();
        let span = crate::spans::request("POST", PATH, request.metadata().as_ref());
        let request = request.get_ref();
        let (outcome, answer) = match self.decide(request, trace_id, until).instrument(span.clone()).await {
            Ok(answer) if answer.overall_code() == Code::Ok => ("ok", Ok(answer)),
            Ok(answer) => ("over_limit", Ok(answer)),
            Err(Undecided::Invalid(wrong)) => ("invalid", Ok(self.answer_invalid(request, &wrong))),
            Err(Undecided::Unavailable(why)) => ("unavailable", self.answer_unavailable(request, why)),
        };
        span.in_scope(|| crate::spans::note_outcome(outcome));
        self.state.metrics.decisions.get_or_create(&Outcome { outcome }).inc();
        answer.map(Response::new)
    }
}
