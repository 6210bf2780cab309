//! Tests that a hostile tenant cannot harm the quiet one. It uses real nodes and gateways that require credentials.
//!
//! A run is divided into *turns*. In a *round*, the hostile tenant tries each of its acts once. A flood has *met its
//! share* when it has reached the part of the resource that one tenant may use.
//!
//! The hostile tenant has nothing but its own key. It is active in every second turn, and the quiet one all the time.

mod cheats;
mod entry_points;
mod floods;
mod http;
mod judge;
mod quiet;
mod stage;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use holdfast_client::{Client, ReservationId};
use serde::Serialize;

use super::nemesis::TIMEOUT;
use super::run::RunError;
use crate::summary::{Percentiles, Verdict};
use judge::{Act, Observations};
use quiet::QuietTenant;
use stage::Stage;

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Pairs of turns: one without the hostile tenant, then one with it.
    pub turns: u32,
    /// The least length of a turn. The first with the hostile tenant goes on until each of its floods has met its share.
    pub turn: Duration,
    /// Directory for the data and logs of nodes and gateways.
    pub directory: PathBuf,
    /// Gets a line about each turn.
    pub on_progress: fn(&str),
}

/// The result of a run.
#[derive(Clone, Debug, Serialize)]
pub struct Outcome {
    /// The verdict.
    pub verdict: Verdict,
    /// The quiet tenant's latency while the hostile one rests.
    pub alone: Latencies,
    /// The same while it is active.
    pub beside_hostile: Latencies,
    /// What the hostile tenant did, and how often it got as far as the product lets it.
    pub acts: BTreeMap<&'static str, u64>,
    /// The findings as text.
    pub findings: Vec<String>,
}

/// The quiet tenant's latency.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Latencies {
    /// The number of measured calls of each kind.
    pub calls: u64,
    /// A chat through a gateway, on a new connection.
    pub chat_us: Percentiles,
    /// Reserve, start and settle over gRPC.
    pub grpc_us: Percentiles,
}

/// The hostile tenant. Its acts are in `cheats.rs`, `floods.rs` and `entry_points.rs`.
struct HostileTenant<'a> {
    stage: &'a Stage,
    quiet: &'a QuietTenant,
    client: Client,
    /// The results of its acts, which are judged at the end of the run.
    observations: Observations,
    /// The number of names that it has made up.
    names: u64,
}

/// Executes a run. All processes have ended when it returns.
pub async fn run(options: &Options) -> Result<Outcome, RunError> {
    let mut stage = Stage::start(&options.directory).await?;
    let quiet = QuietTenant::start(&stage).await?;
    let client = stage.client(&stage.hostile_key)?;
    let mut hostile = HostileTenant {
        stage: &stage,
        quiet: &quiet,
        client,
        observations: Observations::default(),
        names: 0,
    };
    for turn in 1..=options.turns {
        // The quiet tenant runs alone.
        quiet.measure(false);
        tokio::time::sleep(options.turn).await;
        quiet.wait_until_served().await;

        // The hostile tenant runs beside it.
        quiet.measure(true);
        let began = Instant::now();
        let mut rounds = 0;
        let must_extend_turn = |observations: &Observations| {
            turn == 1 && observations.incomplete_acts().next().is_some() && began.elapsed() < 3 * TIMEOUT
        };
        while rounds == 0 || began.elapsed() < options.turn || must_extend_turn(&hostile.observations) {
            // Past the length of the turn, only what has not met its share yet is tried again.
            hostile.round(rounds > 0 && began.elapsed() >= options.turn).await;
            rounds += 1;
        }
        let seconds = began.elapsed().as_secs_f64();
        (options.on_progress)(&format!(
            "turn {turn}: {rounds} rounds of the hostile tenant in {seconds:.1} s"
        ));
    }

    // Stop everything, and judge the observations.
    let HostileTenant { client, mut observations, .. } = hostile;
    client.close().await;
    let [alone, beside_hostile] = quiet.finish(&mut observations).await;
    let evidence = stage.finish(&mut observations).await;
    let findings = judge::judge(&observations, &evidence);
    Ok(Outcome {
        verdict: Verdict::of(&findings),
        alone,
        beside_hostile,
        acts: Act::ALL.iter().map(|act| (act.word(), observations.completed_count(*act))).collect(),
        findings: findings.iter().map(|finding| format!("{}: {}", finding.check, finding.detail)).collect(),
    })
}

impl HostileTenant<'_> {
    async fn round(&mut self, only_incomplete: bool) {
        for act in Act::ALL.iter().copied() {
            if only_incomplete && self.observations.completed_count(act) > 0 {
                continue;
            }
            let is_completed = match act {
                Act::TakeOver => self.take_over().await,
                Act::AbsurdAmounts => self.report_absurd_amounts().await,
                Act::RepeatedReports => self.repeat_reports().await,
                Act::Uploads => self.leave_uploads().await,
                Act::GatewayConnections => self.keep_gateway_connections().await,
                Act::NodeConnections => self.keep_node_connections().await,
                Act::WaitingForLedger => self.wait_for_ledger().await,
                Act::WaitingForUpstream => self.wait_for_upstream().await,
                Act::OpenReservations => self.hold_reservations().await,
                Act::Events => self.make_events().await,
                Act::Models | Act::Users => self.open_accounts(act).await,
                Act::Estimates => self.leave_estimates().await,
                Act::Tombstones | Act::Remembered => self.fill_the_book(act).await,
            };
            if is_completed {
                self.observations.count_completed(act);
                self.quiet.wait_until_served().await;
            }
        }
        // A round in which everything is refused at once must not become a busy loop.
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    fn new_id(&self) -> ReservationId {
        new_id(&self.client)
    }
}

fn new_id(client: &Client) -> ReservationId {
    ReservationId::from_parts(client.ledger_ms(), rand::random())
}
