//! One reservation that the gateway has admitted on an emergency shard. The reservation is started, renewed, settled
//! and released by the ledger's rules, as far as a shard allows.

use axum::Json;
use axum::http::HeaderValue;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::admission::engine::reports::{Origin, Reports, Unheld};
use holdfast_client::admission::engine::shards::{ShardRun, ShardStartError};
use holdfast_client::core::OperationEnd;
use holdfast_client::core::wallet::{NamedRun, RunRefusal, used_amounts};
use holdfast_client::limits::SHARD_HOLD_MS;
use holdfast_client::usage::Details;
use holdfast_client::{
    Amounts, CallError, ErrorReason, Failure, FieldError, Labels, ReservationId, State, Tier, v1,
};
use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::ledger::answer::Refusal;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{IdempotencyKey, OperationId, ShardId};
use holdfast_proto::ledger::plan::{Route, Wording};
use holdfast_proto::ledger::record::Subject;
use holdfast_proto::words::Word;

use super::ReserveRequest;
use crate::api::reservations::receipt::{Answered, OfShard};
use crate::limits::REPLAY_TTL;

/// A reservation that an emergency shard has admitted.
pub(crate) struct ShardReservation {
    id: ReservationId,
    request: Request,
    /// The labels in its receipt.
    counted: Labels,
    key: Option<IdempotencyKey>,
    subject: Subject,
    shard: ShardId,
    tier: Tier,
    wording: Wording,
    /// How long the operation may run before it is renewed or settled, ms.
    usage_ms: u64,
    /// The longest time that the operation may run, ms. With this bound, the shard is closed before the ledger stops waiting for
    /// it.
    usage_ms_max: u64,
    /// The part of the shard that the reservation holds. `None` after the reservation has ended.
    run: Option<ShardRun>,
    state: State,
    /// The number of state changes. Callers get it instead of the ledger's revision, to see which answer is newer.
    changes: u64,
    operation: Option<OperationId>,
    actual: Option<Amounts>,
    estimated: bool,
    reserved_at_ms: u64,
    started_at_ms: Option<u64>,
    ended_at_ms: Option<u64>,
    expires_at_ms: u64,
    /// Whether the current state was reported to the ledger.
    is_told: bool,
    /// Whether the ledger has the reservation.
    has_moved: bool,
}

impl ShardReservation {
    pub(super) fn new(
        reserve: &ReserveRequest,
        run: ShardRun,
        policy: &Policy,
        route: &Route,
        now_ms: u64,
    ) -> ShardReservation {
        let ReserveRequest { id, request, key, .. } = reserve;
        let hold_ms = request.hold_ttl_ms.unwrap_or(route.hold_ttl_ms).min(SHARD_HOLD_MS);
        let tenant = request.tenant.clone();
        let user = request.user.clone();
        ShardReservation {
            id: *id,
            request: request.clone(),
            wording: policy.plan().wording.clone(),
            counted: policy.plan().accept_labels(&request.labels).unwrap_or_default(),
            key: key.clone(),
            subject: Subject { tenant, user, route: route.name.clone() },
            shard: run.shard(),
            tier: run.tier(),
            usage_ms: route.usage_deadline_ms,
            usage_ms_max: route.usage_deadline_ms_max,
            run: Some(run),
            state: State::Reserved,
            changes: 1,
            operation: None,
            actual: None,
            estimated: false,
            reserved_at_ms: now_ms,
            started_at_ms: None,
            ended_at_ms: None,
            expires_at_ms: now_ms.saturating_add(hold_ms),
            is_told: false,
            has_moved: false,
        }
    }

    pub(crate) fn id(&self) -> ReservationId {
        self.id
    }

    pub(crate) fn request(&self) -> &Request {
        &self.request
    }

    pub(crate) fn subject(&self) -> &Subject {
        &self.subject
    }

    pub(super) fn digest(&self) -> [u8; 32] {
        self.request.digest_with_labels()
    }

    pub(super) fn state(&self) -> State {
        self.state
    }

    pub(super) fn operation(&self) -> Option<&OperationId> {
        self.operation.as_ref()
    }

    pub(super) fn expires_at_ms(&self) -> u64 {
        self.expires_at_ms
    }

    /// Whether the current state must be reported to the ledger. An open reservation with an idempotency key stays on its shard.
    /// The ledger compares the keys when the shard is closed, and reports a request that ran twice.
    pub(super) fn needs_report(&self) -> bool {
        let stays_on_shard = self.key.is_some() && self.run.is_some();
        !(self.is_told || self.has_moved || stays_on_shard)
    }

    /// Records that the current state was reported to the ledger.
    pub(super) fn mark_reported(&mut self) {
        self.is_told = true;
    }

    pub(super) fn has_moved(&self) -> bool {
        self.has_moved
    }

    /// Whether this gateway can forget the reservation, because no caller will ask for it here any more.
    pub(super) fn is_over(&self, now_ms: u64) -> bool {
        let is_old = |at_ms: u64| u128::from(now_ms.saturating_sub(at_ms)) >= REPLAY_TTL.as_millis();
        self.has_moved || self.is_told && self.ended_at_ms.is_some_and(is_old)
    }

    /// Ends the reservation if its time is over.
    pub(super) fn expire(&mut self, now_ms: u64) {
        if self.run.is_some() && now_ms >= self.expires_at_ms {
            let is_held = self.state == State::Reserved;
            self.end(if is_held { State::Expired } else { State::UsageUnknown }, now_ms);
        }
    }

    /// Starts the reservation for an operation, which may run for `lasts_ms`; by default the route decides. Repeating
    /// the call with the same operation changes nothing.
    pub(crate) async fn start(
        &mut self,
        operation: &OperationId,
        lasts_ms: Option<u64>,
        now_ms: u64,
    ) -> Result<(), CallError> {
        let state = self.state;
        if let Some(bound) = &self.operation {
            return if bound == operation {
                Ok(())
            } else {
                Err(convert_refusal(Refusal::Conflict { state }))
            };
        }
        let named = self.key.clone().map(|key| NamedRun { key, request_digest: self.digest() });
        let Some(run) = &mut self.run else { return Err(convert_refusal(Refusal::WrongState { state })) };
        match run.start(named).await {
            Ok(()) => {
                let lasts_ms = lasts_ms.unwrap_or(self.usage_ms).min(self.usage_ms_max).max(1);
                self.state = State::Started;
                self.operation = Some(operation.clone());
                self.started_at_ms = Some(now_ms);
                self.expires_at_ms = now_ms.saturating_add(lasts_ms);
                self.changes += 1;
                Ok(())
            }
            Err(ShardStartError::Shard(_)) => {
                self.end(State::Expired, now_ms);
                Err(convert_refusal(Refusal::WrongState { state: State::Expired }))
            }
            Err(ShardStartError::Journal(error)) => {
                Err(CallError::Unavailable(Failure::new(ErrorReason::ShuttingDown, error.to_string())))
            }
        }
    }

    /// Ends the reservation with what was used.
    /// Do not cancel it: a repetition would report the overrun again.
    pub(crate) async fn settle(
        &mut self,
        reports: &Reports,
        mut reported: Amounts,
        estimated: bool,
        mut details: Details,
        now_ms: u64,
    ) -> Result<(), CallError> {
        let state = self.state;
        let unheld = Unheld::split_off(&self.request.amounts_asked(), &mut reported, &mut details);
        let used = used_amounts(&self.request.amounts_asked(), &reported, estimated)
            .map_err(|refusal| convert_run_refusal(refusal, &self.wording))?;
        if state == State::Settled {
            let is_same = self.actual == Some(used) && self.estimated == estimated;
            return if is_same { Ok(()) } else { Err(convert_refusal(Refusal::Conflict { state })) };
        }
        let (Some(run), State::Started) = (&self.run, state) else {
            return Err(convert_refusal(Refusal::WrongState { state }));
        };
        // Usage beyond the reserved amounts (the *overrun*) goes to the ledger as a separate report.
        let within = run
            .split_overrun(
                reports,
                OperationEnd { actual: reported, estimated },
                unheld,
                Origin::CallerOverrun,
                &details,
            )
            .await;
        let within = within.map_err(|full| CallError::Unavailable(full.into()))?;
        if let Some(run) = self.run.take() {
            run.end(within, &details);
        }
        self.actual = Some(used);
        self.estimated = estimated;
        self.end(State::Settled, now_ms);
        Ok(())
    }

    /// Ends a reservation that was not started.
    pub(crate) fn release(&mut self, now_ms: u64) -> Result<(), CallError> {
        match self.state {
            State::Reserved => self.end(State::Released, now_ms),
            State::Released => {}
            state => return Err(convert_refusal(Refusal::WrongState { state })),
        }
        Ok(())
    }

    /// Extends the time, as far as the shard allows: a hold ends after a minute.
    pub(crate) fn renew(&mut self, extend_ms: Option<u64>, now_ms: u64) -> Result<(), CallError> {
        let latest_expiry_ms = match self.state {
            State::Reserved => self.reserved_at_ms.saturating_add(SHARD_HOLD_MS),
            State::Started => self.started_at_ms.unwrap_or(now_ms).saturating_add(self.usage_ms_max),
            state => return Err(convert_refusal(Refusal::WrongState { state })),
        };
        if extend_ms == Some(0) {
            return Err(FieldError::new("extend_ms", "must be at least 1").into());
        }
        let until_ms = now_ms.saturating_add(extend_ms.unwrap_or(self.usage_ms)).min(latest_expiry_ms);
        self.expires_at_ms = self.expires_at_ms.max(until_ms);
        Ok(())
    }

    /// Why a settlement cannot be corrected here.
    pub(crate) fn not_correctable(&self) -> CallError {
        let message = "an emergency shard has counted this reservation, so its settlement cannot be corrected; an operator can do this \
                       with `holdfast adjust`";
        let mut failure = Failure::new(ErrorReason::WrongState, message);
        failure.facts.state = Some(self.state);
        CallError::Rejected(failure)
    }

    /// Leaves the reservation to the ledger, which holds it by now. The shard gets everything back.
    pub(super) fn leave_to_ledger(&mut self) {
        let is_started = self.state == State::Started;
        if let Some(run) = self.run.take()
            && is_started
        {
            run.end(OperationEnd::unused(), &Details::NONE);
        }
        self.has_moved = true;
    }

    /// Dropping the run gives back what was only held. If it was started, its usage counts as unknown.
    fn end(&mut self, state: State, now_ms: u64) {
        self.run = None;
        self.state = state;
        self.ended_at_ms = Some(now_ms);
        self.changes += 1;
        self.is_told = false;
    }

    /// The receipt, which names the shard.
    pub(crate) fn answer(&self) -> Response {
        let Subject { tenant, user, route } = &self.subject;
        let extras = v1::ReceiptExtras {
            idempotency_key: self.key.as_ref().map(ToString::to_string),
            estimated: self.estimated,
            ..v1::ReceiptExtras::default()
        };
        let receipt = v1::Receipt {
            id: self.id.to_string(),
            state: self.state.number(),
            tenant: tenant.to_string(),
            user: user.as_ref().map(ToString::to_string),
            route: route.to_string(),
            request_digest: Bytes::copy_from_slice(&self.digest()),
            tier: self.tier.number(),
            reserved: Some(self.request.amounts_asked().into()),
            operation: self.operation.as_ref().map(ToString::to_string),
            actual: self.actual.map(Into::into),
            reserved_at_ms: self.reserved_at_ms,
            expires_at_ms: self.expires_at_ms,
            started_at_ms: self.started_at_ms,
            ended_at_ms: self.ended_at_ms,
            extras: Some(extras),
            labels: encode_labels(&self.counted),
            ..v1::Receipt::default()
        };
        let shard = self.shard.to_string();
        let holdfast = Some(OfShard { shard: shard.clone() });
        let mut response =
            Json(Answered { holdfast, ..Answered::from_receipt(self.changes, &receipt) }).into_response();
        if let Ok(shard) = HeaderValue::try_from(shard) {
            response.headers_mut().insert("x-holdfast-shard", shard);
        }
        response
    }
}

fn convert_refusal(refusal: Refusal) -> CallError {
    CallError::Rejected(Failure::from(&refusal))
}

fn convert_run_refusal(refusal: RunRefusal, wording: &Wording) -> CallError {
    let problem = match refusal {
        RunRefusal::NotHeld(unit) => format!("{unit} was not reserved"),
        other => other.to_string(),
    };
    FieldError::new("actual", wording.rename_in(&problem)).into()
}
