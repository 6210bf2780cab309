//! The quiet tenant, whose errors and latency show whether the hostile tenant harms others. It sends one request at a
//! time, alternately through the gateways and over gRPC.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use holdfast_client::{Amounts, CallError, Client, Request, Unit};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::judge::Observations;
use super::stage::{CHAT_ROUTE, QUIET, Stage};
use super::{Latencies, http};
use crate::cut_off::gateway::PLAIN;
use crate::summary::Percentiles;
use crate::torment::run::RunError;

/// The pause after each request.
const PAUSE: Duration = Duration::from_millis(50);

/// Its users take turns. A user's first request needs a new account.
const USERS: u64 = 1_000;

/// Rounds before the measurement, in which connections open and gateways learn the key.
const WARM_UP_ROUNDS: u64 = 4;

/// The running tenant.
pub(super) struct QuietTenant {
    orders: Arc<Orders>,
    rounds: watch::Receiver<u64>,
    task: JoinHandle<Measurements>,
}

#[derive(Default)]
struct Orders {
    is_hostile_active: AtomicBool,
    is_over: AtomicBool,
}

#[derive(Default)]
struct Measurements {
    errors: Vec<String>,
    /// Index 0 has the rounds without the hostile tenant, and index 1 those with it. Each round has the time of its
    /// chat and the time of its gRPC calls, µs.
    times_us: [Vec<[u64; 2]>; 2],
}

impl QuietTenant {
    pub(super) async fn start(stage: &Stage) -> Result<QuietTenant, RunError> {
        let orders = Arc::<Orders>::default();
        let (done, mut rounds) = watch::channel(0);
        let gateways = stage.gateways.iter().map(|gateway| gateway.address.clone()).collect();
        let chat = http::request("POST", http::CHATS, &stage.quiet_key, PLAIN);
        let task =
            tokio::spawn(ask(stage.client(&stage.quiet_key)?, gateways, chat, Arc::clone(&orders), done));
        drop(rounds.wait_for(|rounds| *rounds >= WARM_UP_ROUNDS).await);
        Ok(QuietTenant { orders, rounds, task })
    }

    /// Says which figures the following requests count for.
    pub(super) fn measure(&self, is_hostile_active: bool) {
        self.orders.is_hostile_active.store(is_hostile_active, Ordering::Relaxed);
    }

    /// Waits until the tenant has used each gateway and gRPC once more. So a flood lasts until the neighbour has felt it.
    pub(super) async fn wait_until_served(&self) {
        let mut rounds = self.rounds.clone();
        // One round for each of the two gateways, plus the current round, which began too early to count.
        let wanted = *rounds.borrow() + 3;
        drop(rounds.wait_for(|rounds| *rounds >= wanted).await);
    }

    /// Stops the tenant. Returns its latency without the hostile one, and with it.
    pub(super) async fn finish(self, observations: &mut Observations) -> [Latencies; 2] {
        self.orders.is_over.store(true, Ordering::Relaxed);
        let failed = |error| Measurements {
            errors: vec![format!("its task has failed: {error}")],
            ..Measurements::default()
        };
        let Measurements { errors, times_us } = self.task.await.unwrap_or_else(failed);
        observations.quiet_errors = errors;
        times_us.map(|times| {
            let percentiles_of = |kind: usize| Percentiles::of(times.iter().map(|both| both[kind]).collect());
            Latencies { calls: times.len() as u64, chat_us: percentiles_of(0), grpc_us: percentiles_of(1) }
        })
    }
}

async fn ask(
    client: Client,
    gateways: Vec<String>,
    chat: String,
    orders: Arc<Orders>,
    done: watch::Sender<u64>,
) -> Measurements {
    let mut measured = Measurements::default();
    for (round, gateway) in (1..).zip(gateways.iter().cycle()) {
        if orders.is_over.load(Ordering::Relaxed) {
            break;
        }
        let is_hostile_active = orders.is_hostile_active.load(Ordering::Relaxed);

        // Times a chat through a gateway.
        let began = Instant::now();
        let answer = http::call(gateway, &chat).await;
        let chat_us = began.elapsed().as_micros() as u64;
        if answer.status() != 200 {
            measured.errors.push(format!(
                "a chat: {} {:?}",
                answer.status(),
                answer.0.lines().last().unwrap_or_default()
            ));
        }
        tokio::time::sleep(PAUSE).await;

        // Times a reserve and a settle over gRPC.
        let began = Instant::now();
        measured
            .errors
            .extend(reserve_and_settle(&client, round).await.err().map(|error| format!("gRPC: {error}")));

        // A round is not counted if the hostile tenant became active or idle during it.
        if round > WARM_UP_ROUNDS && is_hostile_active == orders.is_hostile_active.load(Ordering::Relaxed) {
            measured.times_us[usize::from(is_hostile_active)]
                .push([chat_us, began.elapsed().as_micros() as u64]);
        }
        done.send_replace(round);
        tokio::time::sleep(PAUSE).await;
    }
    client.close().await;
    measured
}

async fn reserve_and_settle(client: &Client, round: u64) -> Result<(), CallError> {
    let request = Request::new(QUIET, CHAT_ROUTE).user(format!("user-{}", round % USERS)).tokens(10);
    let mut reservation = client.reserve(request).await?;
    reservation.start("own").await?;
    reservation.settle(Amounts::NONE.with(Unit::Tokens, 7)).await.map(drop)
}
