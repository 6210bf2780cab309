//! Gateways in front of the cluster, with callers that also ask for streams, and the check of what they admitted.
//!
//! There are two tenants. The *stream* tenant meets the provider's faults. The *scarce* tenant has a small limit, which
//! must never be exceeded.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use holdfast_client::{CallError, Client};
use holdfast_stand_in::StandIn;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::options::TIMEOUT_SECONDS;
use crate::cut_off::CutOffError;
use crate::cut_off::gateway::{self, GatewayProcess, PLAIN, Settings};
use crate::network::{Network, Party};
use crate::workload::processes::{
    GATEWAY_LIMIT, PER_GATEWAY_MAX, SCARCE_LIMIT, SCARCE_TENANT, STREAM_TENANT,
};

/// The gateways' names.
const NAMES: [&str; 2] = ["a", "b"];

/// The first gateway's number on the network. Nodes have lower ones.
const PARTIES_FROM: Party = 1_000;

/// Callers at each gateway, for each tenant.
const CALLERS: usize = 2;

/// Pause between two requests of a caller.
const PAUSE: Duration = Duration::from_millis(100);

/// Longest time for a request. Longer than the gateway's own deadlines.
const REQUEST_MAX: Duration = Duration::from_secs(20);

/// Short deadlines, so that outages of the ledger and the provider are noticed within a period of faults.
const DEADLINES: &str = "first_byte_ms = 2000\npause_ms = 1000\n[ledger]\ndeadline_ms = 3000\nbreaker_failures = 1\n\
    [[paths]]\npath = \"/v1/chat/completions\"\nroute = \"gateways\"\nform = \"chat\"\n";

/// A stream.
const STREAM: &str =
    r#"{"model":"large","max_tokens":5,"stream":true,"messages":[{"role":"user","content":"Hello"}]}"#;

/// A stream that the provider ends in the middle.
const CUT: &str = r#"{"model":"large","max_tokens":5,"stream":true,"metadata":{"stand_in_cut_after":"2"},
    "messages":[{"role":"user","content":"Hello"}]}"#;

/// A stream that stalls.
const STALLED: &str = r#"{"model":"large","max_tokens":5,"stream":true,"metadata":{"stand_in_stall_after":"2"},
    "messages":[{"role":"user","content":"Hello"}]}"#;

/// Requests of one tenant.
#[derive(Debug, Default)]
struct Tally {
    sent: AtomicU64,
    admitted: AtomicU64,
    from_shards: AtomicU64,
}

impl Tally {
    fn counts(&self) -> GatewayCounts {
        GatewayCounts {
            asked: self.sent.load(Ordering::Relaxed),
            admitted: self.admitted.load(Ordering::Relaxed),
            from_shards: self.from_shards.load(Ordering::Relaxed),
        }
    }
}

#[derive(Debug, Default)]
struct CallerState {
    /// The gateways' addresses, which change with each start.
    addresses: Mutex<Vec<String>>,
    stream: Tally,
    scarce: Tally,
    is_provider_bad: AtomicBool,
    is_over: AtomicBool,
}

impl CallerState {
    fn address(&self, at: usize) -> String {
        self.addresses.lock()[at].clone()
    }

    fn tally(&self, tenant: &str) -> &Tally {
        if tenant == SCARCE_TENANT { &self.scarce } else { &self.stream }
    }
}

/// What the gateways did, for the report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct GatewayCounts {
    /// Requests of callers.
    pub asked: u64,
    /// Requests that were admitted.
    pub admitted: u64,
    /// Requests that were admitted from emergency shards.
    pub from_shards: u64,
}

/// The gateways of a run.
pub(super) struct Gateways {
    program: PathBuf,
    directory: PathBuf,
    network: Network,
    upstream: String,
    gateway_processes: Vec<Option<GatewayProcess>>,
    callers: Vec<JoinHandle<()>>,
    shared: Arc<CallerState>,
    kills: u64,
}

impl Gateways {
    /// Starts the provider, the gateways and their callers. `endpoints` are addresses behind the network.
    pub(super) async fn start(
        program: &Path,
        directory: &Path,
        network: &Network,
        endpoints: &[String],
    ) -> Result<Gateways, CutOffError> {
        let stand_in = StandIn::bind("127.0.0.1:0").await?;
        let upstream = stand_in.address().to_string();
        tokio::spawn(stand_in.run(std::future::pending()));
        let shared =
            CallerState { addresses: Mutex::new(vec![String::new(); NAMES.len()]), ..CallerState::default() };
        let mut gateways = Gateways {
            program: program.to_owned(),
            directory: directory.to_owned(),
            network: network.clone(),
            upstream,
            gateway_processes: NAMES.iter().map(|_| None).collect(),
            callers: Vec::new(),
            shared: Arc::new(shared),
            kills: 0,
        };
        for at in 0..NAMES.len() {
            gateways.open(at, endpoints).await?;
        }
        for gateway_process in gateways.gateway_processes.iter().flatten() {
            gateway_process.wait_until_ready().await?;
        }
        gateways.spawn_callers();
        Ok(gateways)
    }

    fn spawn_callers(&mut self) {
        for at in 0..NAMES.len() {
            for tenant in [STREAM_TENANT, SCARCE_TENANT] {
                for caller in 0..CALLERS {
                    let shared = Arc::clone(&self.shared);
                    self.callers.push(tokio::spawn(call(shared, at, tenant, caller)));
                }
            }
        }
    }

    async fn open(&mut self, at: usize, endpoints: &[String]) -> Result<(), CutOffError> {
        // The links must know the process before it connects.
        let on_spawn = |process| self.network.set_process(party(at), process);
        let settings = Settings {
            name: NAMES[at],
            endpoints,
            upstream: &self.upstream,
            more: DEADLINES,
            key: None,
            on_spawn: &on_spawn,
        };
        let gateway_process = GatewayProcess::start(&self.program, &self.directory, settings).await?;
        self.shared.addresses.lock()[at].clone_from(&gateway_process.address);
        self.gateway_processes[at] = Some(gateway_process);
        Ok(())
    }

    /// The number of gateways.
    pub(super) fn count(&self) -> usize {
        self.gateway_processes.len()
    }

    /// Cuts a gateway off from these nodes, or restores its links.
    pub(super) fn cut_off(&self, at: usize, nodes: &[u64], is_cut: bool) {
        for node in nodes {
            for (from, to) in [(party(at), *node), (*node, party(at))] {
                if is_cut { self.network.cut(from, to) } else { self.network.restore(from, to) }
            }
        }
    }

    /// Kills a gateway.
    pub(super) fn kill(&mut self, at: usize) {
        self.kills += 1;
        self.gateway_processes[at] = None;
    }

    /// Kills a gateway in the middle of a stream, and removes its journal.
    pub(super) async fn lose_journal(&mut self, at: usize) -> Result<(), CutOffError> {
        self.shared.stream.sent.fetch_add(1, Ordering::Relaxed);
        // Under other faults, the stream may be refused or late.
        let _stream = tokio::time::timeout(
            REQUEST_MAX,
            gateway::begin(&self.shared.address(at), STREAM_TENANT, STALLED),
        )
        .await;
        self.kill(at);
        Ok(gateway::remove_data(&self.directory, NAMES[at])?)
    }

    /// Starts a gateway again that was killed. It finds its journal, unless that was lost.
    pub(super) async fn restart(&mut self, at: usize, endpoints: &[String]) -> Result<(), CutOffError> {
        self.open(at, endpoints).await
    }

    /// While `is_bad` is set, the stream tenant's callers tell the mock provider to stall or cut their streams.
    pub(super) fn spoil_provider(&self, is_bad: bool) {
        self.shared.is_provider_bad.store(is_bad, Ordering::Relaxed);
    }

    /// What the gateways did so far.
    pub(super) fn counts(&self) -> GatewayCounts {
        let stream = self.shared.stream.counts();
        let scarce = self.shared.scarce.counts();
        GatewayCounts {
            asked: stream.asked + scarce.asked,
            admitted: stream.admitted + scarce.admitted,
            from_shards: stream.from_shards + scarce.from_shards,
        }
    }

    /// Stops the callers and the gateways, and compares what they admitted with the ledger. Returns what is wrong.
    pub(super) async fn finish(mut self, ledger: &Client) -> Vec<String> {
        self.spoil_provider(false);
        self.shared.is_over.store(true, Ordering::Relaxed);
        for caller in self.callers.drain(..) {
            // A caller that panicked shows in the numbers.
            drop(caller.await);
        }
        let timeout = Duration::from_secs(TIMEOUT_SECONDS);
        let mut problems = Vec::new();
        for gateway_process in self.gateway_processes.drain(..).flatten() {
            if let Err(error) = gateway_process.stop(timeout).await {
                problems.push(error.to_string());
            }
        }
        problems.extend(NAMES.iter().flat_map(|name| gateway::panics(&self.directory, name)));
        for tenant in [STREAM_TENANT, SCARCE_TENANT] {
            match read_booked_requests(ledger, tenant, timeout).await {
                Ok(booked) => problems.extend(self.compare(tenant, booked)),
                Err(problem) => problems.push(problem),
            }
        }
        wait_for_operations(ledger, timeout).await;
        problems
    }

    fn compare(&self, tenant: &str, booked: u64) -> Option<String> {
        let GatewayCounts { asked, admitted, .. } = self.shared.tally(tenant).counts();
        // A killed gateway may lose all its shards and the requests that its callers have open.
        let per_kill = PER_GATEWAY_MAX + 2 * CALLERS as u64;
        judge(tenant, asked, admitted, booked, self.kills * per_kill)
    }
}

/// Compares the callers' answers with the requests that the ledger has booked. A gateway that was killed may have lost at most
/// `lost_max` requests, which then count as used.
fn judge(tenant: &str, asked: u64, admitted: u64, booked: u64, lost_max: u64) -> Option<String> {
    if tenant == SCARCE_TENANT && admitted > SCARCE_LIMIT {
        return Some(format!(
            "{admitted} requests of {tenant} were admitted, but its limit is {SCARCE_LIMIT}"
        ));
    }
    let fits = (admitted..=asked + lost_max).contains(&booked);
    (!fits).then(|| {
        format!(
            "the ledger booked {booked} requests of {tenant}; {asked} were sent and {admitted} admitted, and gateways \
             that were killed explain at most {lost_max} more"
        )
    })
}

fn party(at: usize) -> Party {
    PARTIES_FROM + at as Party
}

/// Gives the ledger the time to end what no gateway will settle. The checker `unknown_ends` finds what is left.
async fn wait_for_operations(ledger: &Client, timeout: Duration) {
    let began = Instant::now();
    for tenant in [STREAM_TENANT, SCARCE_TENANT] {
        while began.elapsed() < timeout && !matches!(is_any_started(ledger, tenant).await, Ok(false)) {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
}

async fn is_any_started(ledger: &Client, tenant: &str) -> Result<bool, CallError> {
    let mut after = String::new();
    loop {
        let page = ledger.open_reservations_page(Some(tenant), &after).await?;
        let is_found = page.receipts.iter().any(|receipt| receipt.operation.is_some());
        if is_found || page.next.is_empty() {
            return Ok(is_found);
        }
        after = page.next;
    }
}

/// The requests that a tenant has used or that are still held, when nothing is in shards any more.
async fn read_booked_requests(ledger: &Client, tenant: &str, timeout: Duration) -> Result<u64, String> {
    let began = Instant::now();
    loop {
        let problem = match ledger.quota(tenant, None).await {
            Ok(quota) => match quota.lines.iter().find(|balance| balance.limit_id == GATEWAY_LIMIT) {
                Some(balance) if balance.in_shards == 0 => return Ok(balance.used + balance.held),
                Some(balance) => {
                    format!("{} requests of {tenant} are still in emergency shards", balance.in_shards)
                }
                None => format!("{tenant} has no limit {GATEWAY_LIMIT}"),
            },
            Err(error) => format!("the quota of {tenant} cannot be read: {error}"),
        };
        if began.elapsed() > timeout {
            return Err(problem);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Sends requests to one gateway until the run is over.
async fn call(shared: Arc<CallerState>, at: usize, tenant: &'static str, caller: usize) {
    let tally = shared.tally(tenant);
    for round in caller.. {
        if shared.is_over.load(Ordering::Relaxed) {
            return;
        }
        let is_bad = tenant == STREAM_TENANT && shared.is_provider_bad.load(Ordering::Relaxed);
        let body = match (is_bad, round % 2) {
            (true, 0) => CUT,
            (true, _) => STALLED,
            (false, 0) => PLAIN,
            (false, _) => STREAM,
        };
        tally.sent.fetch_add(1, Ordering::Relaxed);
        let address = shared.address(at);
        if let Ok(Ok(answer)) = tokio::time::timeout(REQUEST_MAX, gateway::ask(&address, tenant, body)).await
            && answer.status == 200
        {
            tally.admitted.fetch_add(1, Ordering::Relaxed);
            tally.from_shards.fetch_add(u64::from(answer.from_shard), Ordering::Relaxed);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_admitted_twice_lost_or_over_the_limit_is_found() {
        assert_eq!(judge(STREAM_TENANT, 100, 90, 95, 0), None);
        assert_eq!(judge(STREAM_TENANT, 100, 90, 105, 10), None);
        assert!(judge(STREAM_TENANT, 100, 90, 89, 10).is_some_and(|text| text.contains("booked 89")));
        assert!(judge(STREAM_TENANT, 100, 90, 111, 10).is_some());
        let all = SCARCE_LIMIT;
        assert_eq!(judge(SCARCE_TENANT, all * 2, all, all, 0), None);
        assert!(judge(SCARCE_TENANT, all * 2, all + 1, all + 1, 0).is_some());
    }
}
