//! Simulated gateways. A request asks for several upstreams with one place in line, and then reserves its attempt with that
//! place. Some requests leave without telling the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_client::core::Waiter;
use holdfast_ledger::ReservationId;
use holdfast_ledger::capacity::Wait;
use holdfast_proto::Failure;
use openraft_rt::AsyncRuntime;
use rand::RngExt;
use rand::seq::SliceRandom;

use super::{WAIT_MAX_MS, WaitingClient};
use crate::evidence::Waits;
use crate::history::{Call, GatewayStep, Outcome, Words};
use crate::sim::Sim;
use crate::workload::{ROUTE, tenant_names};

/// One for each tenant. Together they want about twice what the upstreams give.
pub(in crate::sim) const GATEWAYS: u32 = 4;

const UPSTREAMS: [&str; 3] = ["alpha", "beta", "gamma"];

/// Most tokens of a request, and the burst of the quotas of tokens.
const TOKENS_MAX: u64 = 100;

/// How often a request waits again after its attempt was refused.
const FURTHER_WAITS_MAX: u32 = 3;

/// The pause before a request asks again for a quota that has refused it for good.
const FULL_QUOTA_PAUSE_MS: u64 = 1_000;

/// The plan with the quotas of the upstreams. `document` must end with its limits.
pub(in crate::sim) fn add_quotas(document: &str) -> String {
    format!(
        "{document}  alpha-slots:
    scope: global
    match: {{ upstream: alpha }}
    unit: slots
    concurrency: {{ limit: 1 }}
    wait_max: {WAIT_MAX_MS}ms
  alpha-tokens:
    scope: global
    match: {{ upstream: alpha }}
    unit: tokens
    bucket: {{ amount: 200, per: 1s, burst: {TOKENS_MAX} }}
    wait_max: {WAIT_MAX_MS}ms
  beta-tokens:
    scope: global
    match: {{ upstream: beta }}
    unit: tokens
    bucket: {{ amount: {TOKENS_MAX}, per: 1s }}
    wait_max: {WAIT_MAX_MS}ms
  gamma-requests:
    scope: global
    match: {{ upstream: gamma }}
    unit: requests
    bucket: {{ amount: 1, per: 2s }}
"
    )
}

/// What lasts from one wait of a request to the next.
struct GatewayRequest {
    tokens: u64,
    upstreams: Vec<&'static str>,
    waiter: Waiter,
    /// See [`WaitingClient::describe_wait`].
    began_ms: Option<u64>,
    /// The upstreams whose quotas have told it to wait.
    waited_at: BTreeSet<&'static str>,
}

/// One upstream during one wait.
struct Candidate {
    upstream: &'static str,
    /// 0 until an ask is stopped, so that each candidate is asked once before any is asked again.
    due_ms: u64,
    /// Whether its quota has refused the last ask for good.
    is_busy: bool,
}

/// A tenant's reservation, and the reserve of the attempt that it has named.
struct Admission {
    id: ReservationId,
    attempt: Call,
}

pub(in crate::sim) struct SimGateway {
    caller: WaitingClient,
    waits: Waits,
}

impl SimGateway {
    pub(in crate::sim) fn new(caller: WaitingClient) -> SimGateway {
        SimGateway { caller, waits: Waits::default() }
    }

    pub(in crate::sim) async fn run(mut self, is_over: impl Fn() -> bool) -> Waits {
        while !is_over() {
            self.serve_request().await;
            Sim::sleep(Duration::from_millis(self.caller.rng.random_range(10..200))).await;
        }
        self.waits
    }

    /// Tries the largest attempt at each upstream, without waiting. Returns the upstreams at which a line refuses it.
    pub(in crate::sim) async fn list_blocked_upstreams(mut self) -> Vec<String> {
        let mut blocked = Vec::new();
        for upstream in UPSTREAMS {
            let Some(attempt) = self.make_ask(upstream, TOKENS_MAX).to_next_attempt() else { continue };
            if let Some(id) = self.reserve_attempt(attempt, None).await {
                self.release(id).await;
            } else if self.caller.client.refusal.as_ref().is_some_and(Failure::is_behind_line) {
                blocked.push(upstream.to_owned());
            }
        }
        blocked
    }

    async fn serve_request(&mut self) {
        let mut request = self.draw_request();
        for _ in 0..=FURTHER_WAITS_MAX {
            let Some(Admission { id, attempt }) = self.admit(&mut request).await else { return };
            // Sometimes leave the amounts of the attempt set aside.
            if self.caller.rng.random_ratio(1, 40) {
                return self.release(id).await;
            }
            if let Some(attempt_id) = self.reserve_attempt(attempt, request.waiter.place()).await {
                self.waits.at_quotas.admitted += u64::from(!request.waited_at.is_empty());
                self.waits.at_quotas.admitted_from_several_lines += u64::from(request.waited_at.len() > 1);
                return self.execute([id, attempt_id], request.tokens).await;
            }
            self.release(id).await;
        }
    }

    fn draw_request(&mut self) -> GatewayRequest {
        let now_ms = self.caller.now_ms();
        let rng = &mut self.caller.rng;
        let mut upstreams = UPSTREAMS.to_vec();
        upstreams.shuffle(rng);
        upstreams.truncate(if rng.random_bool(0.5) { 2 } else { 3 });
        GatewayRequest {
            tokens: rng.random_range(TOKENS_MAX / 2..=TOKENS_MAX),
            upstreams,
            waiter: Waiter::until(now_ms + rng.random_range(1..3 * WAIT_MAX_MS)),
            began_ms: None,
            waited_at: BTreeSet::new(),
        }
    }

    /// Sends one ask at a time, and repeats each after its own pause. `None`: the request is refused, or has left.
    async fn admit(&mut self, request: &mut GatewayRequest) -> Option<Admission> {
        let to_candidate = |upstream| Candidate { upstream, due_ms: 0, is_busy: false };
        let mut candidates = Vec::from_iter(request.upstreams.iter().copied().map(to_candidate));
        while !candidates.iter().all(|candidate| candidate.is_busy) {
            let candidate = candidates.iter_mut().min_by_key(|candidate| candidate.due_ms)?;
            Sim::sleep(Duration::from_millis(candidate.due_ms.saturating_sub(self.caller.now_ms()))).await;
            let ask = self.make_ask(candidate.upstream, request.tokens);
            let id = self.caller.make_id();
            self.caller.client.wait = request.waiter.ask(self.caller.now_ms());
            let outcome = self.caller.call(id, ask.clone()).await;
            if outcome == Outcome::Ok {
                request.waiter.keep_place(id);
                return Some(Admission { id, attempt: ask.to_next_attempt()? });
            }
            if outcome == Outcome::Unknown {
                self.release(id).await;
            }
            let pause_ms = if outcome == Outcome::Rejected {
                self.follow_refusal(id, request, candidate)?
            } else {
                request.waiter.on_outage(self.caller.now_ms())?
            };
            // Sometimes leave the lines without telling the cluster.
            if self.caller.rng.random_ratio(1, 100) {
                return None;
            }
            Sim::sleep(Duration::from_millis(pause_ms)).await;
        }
        None
    }

    /// Notes the refusal of the ask `id`. Returns the pause before any further ask. `None`: the request is refused.
    fn follow_refusal(
        &mut self,
        id: ReservationId,
        request: &mut GatewayRequest,
        candidate: &mut Candidate,
    ) -> Option<u64> {
        let failure = self.caller.client.refusal.take()?;
        let now_ms = self.caller.now_ms();
        self.waits.answers.extend(self.caller.describe_wait(id, &failure, &mut request.began_ms));
        let pause_ms = request.waiter.on_refusal(&failure, now_ms);
        if !failure.is_by_quota() && (pause_ms.is_none() || candidate.due_ms == 0) {
            // The tenant's limits are the same for all candidates.
            return pause_ms;
        }
        if failure.is_by_quota() && pause_ms.is_some() {
            request.waited_at.insert(candidate.upstream);
        }
        candidate.is_busy = pause_ms.is_none();
        candidate.due_ms = now_ms + pause_ms.unwrap_or(FULL_QUOTA_PAUSE_MS);
        Some(0)
    }

    /// Returns the id if the attempt is admitted. An attempt names its place, but never waits.
    async fn reserve_attempt(
        &mut self,
        attempt: Call,
        place: Option<ReservationId>,
    ) -> Option<ReservationId> {
        let id = self.caller.make_id();
        self.caller.client.wait = place.is_some().then_some(Wait { left_ms: 0, place });
        match self.caller.call(id, attempt).await {
            Outcome::Ok => return Some(id),
            Outcome::Rejected => self.waits.at_quotas.attempts_refused += 1,
            Outcome::Unknown => self.release(id).await,
            Outcome::Unavailable => {}
        }
        None
    }

    /// Starts the reservations, and settles them after some work. One whose hold has ended is released.
    async fn execute(&mut self, ids: [ReservationId; 2], tokens: u64) {
        let mut started = Vec::new();
        for id in ids {
            let start = Call::Start { operation: format!("op-{id}") };
            if self.caller.call_until_answered(id, start).await == Outcome::Ok {
                started.push(id);
            } else {
                self.release(id).await;
            }
        }
        Sim::sleep(Duration::from_millis(self.caller.rng.random_range(100..500))).await;
        let used = self.caller.rng.random_range(tokens / 2..=tokens);
        for id in started {
            let actual = [("tokens".to_owned(), used)].into();
            let settle = Call::Settle { operation: format!("op-{id}"), actual, estimated: false };
            self.caller.call_until_answered(id, settle).await;
        }
    }

    async fn release(&mut self, id: ReservationId) {
        self.caller.call_until_answered(id, Call::Release).await;
    }

    fn make_ask(&self, upstream: &str, tokens: u64) -> Call {
        Call::Reserve {
            tenant: tenant_names(GATEWAYS).remove((self.caller.number % GATEWAYS) as usize),
            user: Some(format!("waiter-{}", self.caller.number)),
            route: ROUTE.to_owned(),
            amounts: [("tokens".to_owned(), tokens)].into(),
            minimum: Words::new(),
            key: None,
            gateway: Some(GatewayStep::Ask { upstream: upstream.to_owned(), tokens }),
        }
    }
}
