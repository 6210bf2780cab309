//! The load that `holdfast bench` puts directly on a cluster. Each simulated caller repeats its round of commands. An
//! optional storm adds callers whose requests are always refused.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_client::{Amounts, CallError, Client, Command, ReservationId, State, Unit};
use holdfast_ledger::command::{Release, Request, Reserve, Settle, Start};
use holdfast_ledger::ids::{OperationId, RouteName, TenantId, UserId};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::pace::Pace;
use super::tally::Tally;
use crate::failure::{Failure, Outcome};
use crate::show::wall_clock_ms;
use crate::task::task;

/// Tokens that each round reserves.
pub const HELD: u64 = 10;
/// Tokens that each round reports as used.
pub const ACTUAL: u64 = 7;
/// Pause after an error, so that callers do not spin if errors come at once.
pub const ERROR_PAUSE: Duration = Duration::from_millis(2);

/// The commands of one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Mix {
    /// Reserve, start, settle
    Pairs,
    /// The same as pairs
    ReserveStartSettle,
    /// Reserve, release
    ReserveRelease,
    /// The same as pairs, all on one account
    Hot,
    /// Reserve and start in one step, settle
    Started,
    /// Reserve only, to fill the ledger with open reservations
    Reserve,
}

impl Mix {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Mix::Pairs => "pairs",
            Mix::ReserveStartSettle => "reserve-start-settle",
            Mix::ReserveRelease => "reserve-release",
            Mix::Hot => "hot",
            Mix::Started => "started",
            Mix::Reserve => "reserve",
        }
    }
}

/// A load to put on a cluster.
#[derive(Clone, Debug)]
pub struct Load {
    /// The commands of one round.
    pub mix: Mix,
    /// Tenants, one account each.
    pub tenants: Arc<[TenantId]>,
    /// The user of the requests, the same name in each tenant.
    pub user: Option<UserId>,
    /// The route of the requests.
    pub route: RouteName,
    /// Number of callers.
    pub callers: u32,
    /// Rounds a second of all callers together. `None`: as many as possible.
    pub rate: Option<u32>,
    /// Number of additional callers whose requests are always refused, since they ask for too much.
    pub storm: u32,
    /// The tenant of the storm's requests. No other caller uses it.
    pub storm_tenant: TenantId,
    /// Only operations that begin after this time are counted.
    pub count_from: Instant,
    /// No operation begins after this time. An operation that ends later counts for latency and errors, but not for the rates.
    pub until: Instant,
}

impl Load {
    /// Whether an operation that began at `begun` is counted.
    pub fn counts(&self, begun: Instant) -> bool {
        begun >= self.count_from && begun <= self.until
    }

    /// Whether an operation that ends now counts for the rates.
    pub fn is_in_time(&self) -> bool {
        Instant::now() <= self.until
    }

    /// One of the tenants.
    pub fn any_tenant(&self) -> &TenantId {
        &self.tenants[rand::random_range(0..self.tenants.len())]
    }
}

/// Runs the load over the clients until its time is up and sums up the counts.
pub async fn run(load: &Load, clients: &[Client]) -> Outcome<Tally> {
    // The callers of one client share a tally: a histogram for each of thousands of callers would need too much memory.
    let tallies: Vec<Arc<Mutex<Tally>>> = clients.iter().map(|_| Arc::default()).collect();
    let load = Arc::new(load.clone());
    let clients = Vec::from_iter(clients.iter().cloned().map(Arc::new));
    let mut callers = JoinSet::new();
    for number in 0..load.callers as usize {
        let client_index = number % clients.len();
        let caller = Caller {
            load: Arc::clone(&load),
            client: clients[client_index].clone(),
            tally: Arc::clone(&tallies[client_index]),
            operation: operation(number)?,
        };
        callers.spawn(task(caller.drive()));
    }
    let refusals: Arc<Mutex<Tally>> = Arc::default();
    for number in 0..load.storm as usize {
        let caller = Caller {
            load: Arc::clone(&load),
            client: clients[number % clients.len()].clone(),
            tally: Arc::clone(&refusals),
            operation: operation(number)?,
        };
        callers.spawn(task(caller.run_storm()));
    }
    while let Some(ended) = callers.join_next().await {
        ended.map_err(|e| Failure::failed(format!("a caller stopped: {e}")))?;
    }
    let mut total = Tally { refused: refusals.lock().refused, ..Tally::default() };
    total.errors.clone_from(&refusals.lock().errors);
    for tally in &tallies {
        total.merge(&tally.lock());
    }
    Ok(total)
}

fn operation(number: usize) -> Outcome<OperationId> {
    format!("bench-{number}").parse().map_err(|e| Failure::failed(format!("operation name: {e}")))
}

struct Caller {
    load: Arc<Load>,
    client: Arc<Client>,
    tally: Arc<Mutex<Tally>>,
    operation: OperationId,
}

impl Caller {
    async fn drive(self) {
        let mut pace = Pace::new(&self.load);
        while let Some(begun) = pace.next_round().await {
            if self.run_round(begun).await.is_err() {
                tokio::time::sleep(ERROR_PAUSE).await;
            }
        }
    }

    /// Sends requests that are always refused, each as soon as the last is answered.
    async fn run_storm(self) {
        while Instant::now() < self.load.until {
            let begun = Instant::now();
            let reserve = self.reserve(new_id(), self.load.storm_tenant.clone(), u64::MAX);
            let answer = self.client.submit_brief(reserve).await;
            let refused = matches!(answer, Err(CallError::Rejected(_)));
            if self.load.counts(begun) {
                let mut tally = self.tally.lock();
                match &answer {
                    Err(CallError::Rejected(_)) if self.load.is_in_time() => tally.refused += 1,
                    Err(CallError::Rejected(_)) => {}
                    Err(error) => tally.count_error(classify_error(error)),
                    Ok(_) => tally.count_error("admitted"),
                }
            }
            if !refused {
                tokio::time::sleep(ERROR_PAUSE).await;
            }
        }
    }

    /// Reserves, and then releases, settles or leaves the reservation open, as the mix says. Stops at the first error,
    /// which is already counted.
    async fn run_round(&self, begun: Instant) -> Result<(), ()> {
        let mut last_call_end = begun;
        let tenant = self.load.any_tenant().clone();
        let actual = Amounts::NONE.with(Unit::Tokens, ACTUAL);
        let client = &self.client;
        let operation = || self.operation.clone();
        let id = new_id();
        let state = if self.load.mix == Mix::Started {
            self.count(
                client
                    .reserve_started_brief(Reserve::new(id, [0; 32], self.request(tenant, HELD)), operation())
                    .await,
                &mut last_call_end,
            )?
            .state
        } else {
            self.count(client.submit_brief(self.reserve(id, tenant, HELD)).await, &mut last_call_end)?.state
        };
        if self.load.mix == Mix::ReserveRelease {
            self.count(client.submit_brief(Command::Release(Release::new(id))).await, &mut last_call_end)?;
        } else if self.load.mix != Mix::Reserve {
            if state != State::Started {
                let start = Start::new(id, operation());
                self.count(client.submit_brief(Command::Start(start)).await, &mut last_call_end)?;
            }
            let settle = Settle::new(id, operation(), actual);
            let answer = client.submit_brief(Command::Settle(settle)).await;
            if matches!(answer, Err(CallError::Unknown(_))) {
                self.tally.lock().settled_unknown += 1;
            }
            self.count(answer, &mut last_call_end)?;
        }
        let mut tally = self.tally.lock();
        tally.settled += u64::from(!matches!(self.load.mix, Mix::Reserve | Mix::ReserveRelease));
        tally.rounds += u64::from(self.load.counts(begun) && last_call_end <= self.load.until);
        Ok(())
    }

    fn request(&self, tenant: TenantId, tokens: u64) -> Request {
        Request {
            tenant,
            user: self.load.user.clone(),
            route: self.load.route.clone(),
            model: None,
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts: Amounts::NONE.with(Unit::Tokens, tokens),
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        }
    }

    fn reserve(&self, id: ReservationId, tenant: TenantId, tokens: u64) -> Command {
        // The client sets the attempt, and the member that receives the call sets the digest.
        let request = self.request(tenant, tokens);
        Command::Reserve(Reserve::new(id, [0; 32], request))
    }

    /// Counts a call that began `at` and has just ended. Sets `at` to its end, which is the beginning of the next call.
    fn count<T>(&self, answer: Result<T, CallError>, at: &mut Instant) -> Result<T, ()> {
        let begun = std::mem::replace(at, Instant::now());
        if self.load.counts(begun) {
            let mut tally = self.tally.lock();
            tally.record_latency(*at - begun);
            match &answer {
                Ok(_) => tally.operations += u64::from(*at <= self.load.until),
                Err(error) => tally.count_error(classify_error(error)),
            }
        }
        answer.map_err(drop)
    }
}

fn new_id() -> ReservationId {
    ReservationId::from_parts(wall_clock_ms(), rand::random())
}

/// The name under which an error is counted.
fn classify_error(error: &CallError) -> &'static str {
    match error {
        CallError::Unknown(_) => "unknown",
        other => other.reason().map_or("unknown", |reason| reason.as_str()),
    }
}
