//! The emergency shards of this gateway. While the ledger answers, the gateway requests and returns shards. While the
//! ledger does not answer, the gateway admits requests from them.
//!
//! The decisions are made in `core`, without I/O: [`Wallet`] admits requests, [`Keeper`] decides what to request.

mod claims;
mod clock;
mod close;
mod confirmed;
mod given_up;
mod journal;
mod keep;
mod overrun;
mod recovery;
mod refused_close;
mod run;
mod share;
mod slots;
mod sources;
#[cfg(test)]
mod tests;
mod yielding;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{RouteName, ShardId, UserId};
use holdfast_proto::ledger::plan::{Emergency, OnUnavailable};
use holdfast_proto::ledger::shard::ShardSubject;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use self::clock::Clock;
use self::close::ClosedShard;
use self::confirmed::ConfirmedCloses;
use self::given_up::GivenUpShards;
pub use self::journal::ShardJournal;
pub use self::run::{ShardRun, ShardStartError};
use self::slots::Slots;
pub use self::slots::SlotsInUse;
use self::sources::ShardSources;
use crate::admission::engine::journal::Entry;
use crate::admission::engine::limits::{SHARD_NOTICES_MAX, SHARD_ROUTES_MAX};
use crate::admission::engine::link::ledger_breaker::LedgerBreaker;
use crate::admission::engine::metrics::AdmissionMetrics;
use crate::admission::engine::policy::{LatestPolicy, Policy};
use crate::admission::engine::settings::AdmissionSettings;
use crate::core::keeper::{Keeper, ShardCaps, ShardPlan};
use crate::core::wallet::{RunRequest, ShardFigures, ShardState, Wallet};
use crate::{Amounts, Client, Unit, v1};

/// The shards of one gateway.
pub struct Shards {
    client: Client,
    name: String,
    /// The routes that this gateway's configuration names.
    routes: BTreeSet<RouteName>,
    /// The time between two rounds, ms.
    round_ms: u64,
    policy: LatestPolicy,
    breaker: Arc<LedgerBreaker>,
    metrics: Arc<AdmissionMetrics>,
    journal: ShardJournal,
    clock: Clock,
    /// Notified if shards must be closed before the next round.
    must_yield: Notify,
    state: Mutex<ShardsState>,
}

/// The state of the shards.
struct ShardsState {
    /// `None` until this process is registered.
    wallet: Option<Wallet>,
    keeper: Keeper,
    slots: Slots,
    sources: ShardSources,
    /// Further routes, which requests of Envoy or of the JSON API name.
    named_routes: BTreeSet<RouteName>,
    /// The routes that `named_routes` had when it was last full.
    earlier_routes: BTreeSet<RouteName>,
    /// The newest certificates of the shards that are not closed.
    certificates: BTreeMap<ShardId, v1::ShardCertificate>,
    /// Shards to close when they have no open runs.
    closing: BTreeSet<ShardId>,
    /// Closed shards that the ledger has not confirmed yet.
    unconfirmed: BTreeMap<ShardId, ClosedShard>,
    confirmed: ConfirmedCloses,
    given_up: GivenUpShards,
    /// The subjects whose refusal is in the log. Emptied when the ledger answers again.
    refused_subjects: BTreeSet<ShardSubject>,
}

impl Shards {
    /// `entries` are what an earlier start left in the journal. Its shards are closed and never used.
    pub fn new(
        settings: &AdmissionSettings,
        client: &Client,
        policy: LatestPolicy,
        breaker: Arc<LedgerBreaker>,
        metrics: Arc<AdmissionMetrics>,
        journal: ShardJournal,
        entries: &[Entry],
    ) -> Arc<Shards> {
        let unconfirmed = recovery::recover_closed_shards(entries);
        if !unconfirmed.is_empty() {
            tracing::info!(
                shards = unconfirmed.len(),
                "the gateway closes the emergency shards of its earlier start when the ledger answers"
            );
        }
        Arc::new(Shards {
            client: client.with_deadline(breaker.deadline).with_fast_failure(),
            name: settings.name.clone(),
            routes: settings.shard_routes.clone(),
            round_ms: settings.shard_round_ms,
            policy,
            breaker,
            metrics,
            journal,
            clock: Clock::new(),
            must_yield: Notify::new(),
            state: Mutex::new(ShardsState {
                wallet: None,
                keeper: Keeper::new(settings.shards_max),
                slots: Slots::default(),
                sources: ShardSources::default(),
                named_routes: BTreeSet::new(),
                earlier_routes: BTreeSet::new(),
                certificates: BTreeMap::new(),
                closing: BTreeSet::new(),
                unconfirmed,
                confirmed: ConfirmedCloses::recover(entries),
                given_up: GivenUpShards::default(),
                refused_subjects: BTreeSet::new(),
            }),
        })
    }

    /// Counts a request that the ledger admitted, to find the busiest subjects.
    pub fn record_admission(&self, request: &Request, policy: &Policy) {
        if find_emergency_settings(request, policy).is_some() {
            let named = policy.name_shard_subject(request);
            let route = &named.subject.route;
            let now_ms = self.clock.now_ms();
            let mut state = self.lock_state();
            if !self.routes.contains(route) {
                state.note_route(route);
            }
            if !state.keeper.has_route(route) {
                state.keeper.add_routes(make_shard_plan([route], policy));
            }
            state.keeper.count_request(&named, &request.amounts_asked(), &request.minimum, now_ms);
        }
    }

    /// Whether any shard has something left to admit requests with.
    pub fn can_admit(&self) -> bool {
        let has_capacity = |shard: ShardFigures<'_>| {
            // What running requests hold may come back, and slots always do.
            let is_left = |(unit, _): (Unit, u64)| {
                let columns = shard.columns[unit as usize];
                unit == Unit::Slots || columns.over == 0 && columns.available + columns.reserved > 0
            };
            shard.state == ShardState::Usable && shard.terms.allocated.iter().all(is_left)
        };
        self.with_wallet(|wallet, now_ms| wallet.shards(now_ms).any(has_capacity)).unwrap_or(false)
    }

    /// Admits a request from a shard while the ledger does not answer. With `may_shorten`, the run may hold less than the request
    /// asks for, down to its minimum.
    ///
    /// # Errors
    /// Says why the request was not admitted.
    pub fn admit(
        self: &Arc<Self>,
        request: &Request,
        policy: &Policy,
        may_shorten: bool,
    ) -> Result<ShardRun, String> {
        let named = policy.name_shard_subject(request);
        let now_ms = self.clock.now_ms();
        let mut state = self.lock_state();
        let ShardsState { wallet, keeper, sources, .. } = &mut *state;
        let wallet = wallet.as_mut().ok_or("this gateway has no emergency shards yet")?;
        let run_request = RunRequest {
            subject: &named.subject,
            other_names: &named.other_names,
            user: request.user.as_ref(),
            amounts: request.amounts_asked(),
            minimum: if may_shorten { request.minimum } else { Amounts::NONE },
        };
        match wallet.admit_request(run_request, now_ms, |id| !sources.is_outdated(id, policy)) {
            Ok((run, held)) => {
                keeper.used(&named.subject, run.id.shard);
                keeper.count_request(&named, &request.amounts_asked(), &request.minimum, now_ms);
                drop(state);
                self.metrics.shard_admissions.inc();
                let mut request = request.clone();
                request.amounts = request.amounts.capped_at(&held);
                Ok(ShardRun::new(Arc::clone(self), run, request, named.subject))
            }
            Err(refusal) => {
                let subjects = &mut state.refused_subjects;
                let is_news = subjects.len() < SHARD_NOTICES_MAX && subjects.insert(named.subject.clone());
                drop(state);
                if is_news {
                    tracing::warn!(
                        tenant = named.subject.tenant.as_str(),
                        route = named.subject.route.as_str(),
                        model = named.subject.model.as_ref().map(|name| name.as_str()),
                        why = %refusal,
                        "requests are refused: the ledger does not answer, and no emergency shard has room for them"
                    );
                }
                self.metrics.shard_refusals.inc();
                Err(refusal.to_string())
            }
        }
    }

    /// Reduces what the shards of a subject may still admit by `used`. This is for usage that reaches the ledger in a
    /// separate report, and not with the close of a shard.
    pub fn set_aside(&self, subject: &ShardSubject, user: Option<&UserId>, used: &Amounts) {
        let ShardsState { wallet, keeper, .. } = &mut *self.lock_state();
        for id in wallet.iter_mut().flat_map(|wallet| wallet.set_aside(subject, user, used)) {
            keeper.used(subject, id);
        }
    }

    fn with_wallet<T>(&self, change: impl FnOnce(&mut Wallet, u64) -> T) -> Option<T> {
        let now_ms = self.clock.now_ms();
        self.lock_state().wallet.as_mut().map(|wallet| change(wallet, now_ms))
    }

    fn lock_state(&self) -> MutexGuard<'_, ShardsState> {
        self.state.lock()
    }
}

/// What the plan says about the shards of these routes.
fn make_shard_plan<'a>(named: impl IntoIterator<Item = &'a RouteName>, policy: &Policy) -> ShardPlan {
    let mut routes = BTreeMap::new();
    for route in named {
        // If the plan chooses the route by model or region, any match stands for all.
        if let Some(emergency) = policy.emergency_of_route(route) {
            let caps = ShardCaps { ttl_ms: emergency.ttl_ms, per_gateway_max: emergency.per_gateway_max };
            routes.insert(route.clone(), caps);
        }
    }
    let (by_model, by_region) = policy.shard_dimensions();
    ShardPlan { routes, by_model, by_region }
}

impl ShardsState {
    /// Records a route that a request names explicitly. Busy routes stay known, even if callers invent many other routes.
    fn note_route(&mut self, route: &RouteName) {
        if self.named_routes.contains(route) {
            return;
        }
        if self.named_routes.len() >= SHARD_ROUTES_MAX {
            self.earlier_routes = std::mem::take(&mut self.named_routes);
        }
        self.named_routes.insert(route.clone());
    }

    /// The routes that requests have named by themselves lately.
    fn routes(&self) -> impl Iterator<Item = &RouteName> {
        self.named_routes.iter().chain(&self.earlier_routes)
    }
}

/// What the plan says about the shards of a request's route. `None` if the request may not use a shard.
pub(crate) fn find_emergency_settings<'a>(request: &Request, policy: &'a Policy) -> Option<&'a Emergency> {
    let route = policy.route_for(request)?;
    if route.on_unavailable != OnUnavailable::Shard {
        return None;
    }
    route.emergency.as_ref()
}
