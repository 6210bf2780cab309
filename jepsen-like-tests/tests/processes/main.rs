//! Tests with real processes: short runs of `torment` and `cut_off`, and shutdown by SIGTERM.

#[cfg(target_os = "linux")]
mod lasting;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use holdfast_client::{Amounts, CallError, Client, Request, Unit};
use jepsen_like_tests::cut_off;
use jepsen_like_tests::summary::Verdict;
use jepsen_like_tests::torment::{Cluster, FaultKind, Options, holdfast_binary, hostile, run};
use jepsen_like_tests::workload::{PlanShape, document};

/// How long the tests wait for a condition. Long, since the machine may be busy.
const TIMEOUT: Duration = Duration::from_mins(1);

/// The faults that every machine allows, in short periods.
#[test]
#[ignore = "slow"]
fn a_cluster_of_processes_keeps_its_word_under_faults() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let faults = vec![
        FaultKind::KillLeader,
        FaultKind::KillAll,
        FaultKind::Pause,
        FaultKind::LeaderAlone,
        FaultKind::SlowNetwork,
        FaultKind::Resets,
        FaultKind::PowerCut,
        FaultKind::KillGateway,
        FaultKind::LostJournal,
        FaultKind::BadUpstream,
    ];
    // No minimal rate, since the machine may be busy.
    let options = Options {
        seed: 1,
        seconds: 35,
        period_seconds: 4,
        faults,
        nodes: 3,
        clients: 8,
        directory: directory.path().to_path_buf(),
        rate_min: 1,
        beside: None,
        on_progress: |line| println!("{line}"),
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime");
    let run = runtime.block_on(run(&options)).expect("a run");
    assert_eq!(run.summary.verdict, Verdict::Pass, "{:#?}", run.summary.findings);
    assert!(run.summary.faults.len() >= 3, "{:?}", run.summary.faults);
    assert!(run.porcupine.as_ref().is_some_and(|judged| judged.refused > 0), "{:?}", run.porcupine);
    assert!(run.gateways.admitted > 0, "{:?}", run.gateways);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn gateways_that_are_cut_off_spend_their_shards_and_the_book_is_exact_afterwards() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let options = cut_off::Options { seconds: 12, directory: directory.path().to_path_buf() };
    let outcome = cut_off::run(&options).await.expect("a run");
    assert!(outcome.findings.is_empty(), "{outcome:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_hostile_tenant_pays_for_its_chats_and_a_quiet_one_beside_it_gets_no_error() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let options = hostile::Options {
        turns: 1,
        turn: Duration::from_secs(1),
        directory: directory.path().to_path_buf(),
        on_progress: |line| println!("{line}"),
    };
    let outcome = hostile::run(&options).await.expect("a run");
    assert_eq!(outcome.verdict, Verdict::Pass, "{outcome:#?}");
    assert!(outcome.alone.calls > 0 && outcome.beside_hostile.calls > 0, "{outcome:#?}");
}

/// Reserves, starts and settles until `stop` is set. Returns the errors of its calls.
async fn caller(client: Client, number: u64, stop: Arc<AtomicBool>, done: Arc<AtomicU64>) -> Vec<CallError> {
    let mut errors = Vec::new();
    for round in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let life = async {
            let request = Request::new(format!("spread-{number}"), "chat.generate").tokens(10);
            let mut reservation = client.reserve(request).await?;
            reservation.start(format!("op-{number}-{round}")).await?;
            reservation.settle(Amounts::NONE.with(Unit::Tokens, 7)).await.map(drop)
        };
        match life.await {
            Ok(()) => _ = done.fetch_add(1, Ordering::Relaxed),
            Err(error) => errors.push(error),
        }
    }
    errors
}

async fn until_more(done: &AtomicU64, more: u64) {
    let (from, began) = (done.load(Ordering::Relaxed), Instant::now());
    while done.load(Ordering::Relaxed) < from + more {
        assert!(began.elapsed() < TIMEOUT, "callers get nowhere");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Stops the leader with SIGTERM under load, three times. It hands over leadership and exits with 0, and no call fails.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_asked_to_stop_hands_over_and_no_caller_sees_an_error() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = holdfast_binary().expect("the program");
    let mut cluster = Cluster::lay_out(program, directory.path(), 3).expect("a layout");
    for node in cluster.ids() {
        cluster.start(node).expect("a process");
    }
    let client = Client::builder(cluster.endpoints()).deadline(TIMEOUT).connect_lazy().expect("a client");
    cluster.wait_for_leader(&client, TIMEOUT).await.expect("a leader");
    let shape = PlanShape { hold_ttl_ms: 3_600_000, usage_deadline_ms: 3_600_000, slots_per_tenant: 100 };
    let began = Instant::now();
    while let Err(error) = client.publish_plan(&document(shape), None, false, "test").await {
        assert!(began.elapsed() < TIMEOUT, "the plan is refused: {error}");
    }
    let (stop, done) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let callers: Vec<_> = (1..=8)
        .map(|number| tokio::spawn(caller(client.clone(), number, stop.clone(), done.clone())))
        .collect();

    for _ in 0..3 {
        until_more(&done, 50).await;
        let leader = cluster.wait_for_leader(&client, TIMEOUT).await.expect("a leader");
        let status = cluster.stop(leader, TIMEOUT).await.expect("it ends");
        let said = std::fs::read_to_string(cluster.log_path(leader)).expect("its log");
        assert!(status.success(), "node {leader} ended with {status}:\n{said}");
        assert!(
            said.contains("handing leadership over"),
            "node {leader} did not hand over leadership:\n{said}"
        );
        assert!(
            !said.contains("was not taken in time"),
            "no member took over leadership from node {leader}:\n{said}"
        );
        // The other two continue, and the node restarts.
        until_more(&done, 50).await;
        cluster.start(leader).expect("a process");
        let began = Instant::now();
        while client.at(cluster.endpoint(leader)).members().await.is_err() {
            assert!(began.elapsed() < TIMEOUT, "node {leader} does not restart");
        }
    }
    stop.store(true, Ordering::Relaxed);
    let mut errors = Vec::new();
    for caller in callers {
        errors.extend(caller.await.expect("a caller"));
    }
    assert!(errors.is_empty(), "{} calls failed, the first: {}", errors.len(), errors[0]);
    for node in cluster.ids() {
        let audit = client.at(cluster.endpoint(node)).with_stale_reads().audit().await.expect("an audit");
        assert!(audit.ok, "node {node}: {:?}", audit.violations);
    }
    client.close().await;
}
