//! Compares what a later start reports about shards with what the wallet would have reported.
#![allow(clippy::unwrap_used)]

use std::assert_matches;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::ShardId;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::sync::watch;

use super::close::ClosedShard;
use super::{ShardJournal, ShardRun, ShardStartError, Shards, recovery};
use crate::admission::engine::journal::{Entry, Journal, Space};
use crate::admission::engine::limits::SHARD_ROUTES_MAX;
use crate::admission::engine::link::ledger_breaker::LedgerBreaker;
use crate::admission::engine::metrics::AdmissionMetrics;
use crate::admission::engine::reports::Reports;
use crate::admission::engine::reports::runs::Runs;
use crate::admission::engine::settings::AdmissionSettings;
use crate::core::OperationEnd;
use crate::core::wallet::{Fence, NamedRun, Run, ShardEnd, ShardSubject, Terms, Wallet};
use crate::usage::Details;
use crate::{Amounts, Client, Tier, Unit, v1};

const FENCE: Fence = Fence { term: 1, index: 2, position: 3 };

/// The shards of a gateway that cannot reach a ledger, and its journal.
fn start(dir: &Path) -> (Arc<Shards>, Arc<Journal>, Vec<Entry>) {
    let (journal, left) = Journal::open(dir, None).unwrap();
    let journal = Arc::new(journal);
    let mut settings = AdmissionSettings::new("gateway".to_owned(), dir.to_owned());
    settings.breaker.deadline_ms = 100;
    let client = Client::builder(["127.0.0.1:1"]).connect_lazy().unwrap();
    let metrics = Arc::new(AdmissionMetrics::default());
    let breaker = LedgerBreaker::new(&settings.breaker, Arc::clone(&metrics));
    let policy = watch::channel(None).1;
    let runs = Runs::new("a", &journal, &left, &client, policy.clone(), breaker.clone(), metrics.clone());
    let reports = Reports::new(&journal, &left, &client, policy.clone(), breaker.clone(), metrics.clone());
    let records = ShardJournal::new(Arc::clone(&journal), runs, reports);
    (Shards::new(&settings, &client, policy, breaker, metrics, records, &left), journal, left)
}

fn subject(shard: u128) -> ShardSubject {
    let tenant = format!("t{shard}").parse().unwrap();
    ShardSubject { tenant, route: "chat".parse().unwrap(), model: None, region: None }
}

async fn issue(shards: &Shards, id: ShardId) {
    let certificate = v1::ShardCertificate { fence: Some(FENCE.into()), ..Default::default() };
    shards.journal.write_certificate(id, "secret", &certificate).await.unwrap();
    let terms = Terms {
        id,
        subject: subject(id.0),
        allocated: Amounts::NONE.with(Unit::Requests, 5).with(Unit::Tokens, 200).with(Unit::Slots, 5),
        tier: Tier::Normal,
        boot_epoch: 1,
        fence: FENCE,
        lives_ms: 300_000,
        per_user_max: Amounts::NONE,
    };
    shards.with_wallet(|wallet, now_ms| wallet.take(terms, &Default::default(), now_ms)).unwrap().unwrap();
}

fn shard_run(shards: &Arc<Shards>, run: Run, amounts: Amounts) -> ShardRun {
    let subject = subject(run.id.shard.0);
    let (tenant, route, minimum) = (subject.tenant.clone(), subject.route.clone(), Amounts::NONE);
    let request = Request {
        tenant,
        user: None,
        route,
        model: None,
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts,
        minimum,
        hold_ttl_ms: None,
    };
    ShardRun::new(Arc::clone(shards), run, request, subject)
}

/// Admits a request and brings it to a random state. Returns it if it is still running.
async fn run(shards: &Arc<Shards>, id: ShardId, random: &mut ChaCha8Rng) -> Option<ShardRun> {
    let held = Amounts::NONE.with(Unit::Requests, 1).with(Unit::Tokens, random.random_range(1..60));
    let held = held.with(Unit::Slots, 1);
    let admitted = shards.with_wallet(|wallet, now_ms| wallet.admit(&subject(id.0), None, held, now_ms));
    let mut run = shard_run(shards, admitted.unwrap().ok()?, held);
    let how = random.random_range(0..6);
    if how == 0 {
        return None;
    }
    let key = format!("key-{}", random.random_range(0..9)).parse().unwrap();
    run.start(random.random::<bool>().then_some(NamedRun { key, request_digest: [7; 32] })).await.unwrap();
    let tokens = Amounts::NONE.with(Unit::Tokens, random.random_range(0..80));
    match how {
        1 => return Some(run),
        2 => run.end(OperationEnd::unused(), &Details::NONE),
        3 => run.end(OperationEnd::guessed(Amounts::NONE), &Details::NONE),
        _ => run.end(OperationEnd::used(tokens), &Details::NONE),
    }
    None
}

/// The units that were used, without slots, which always come back.
fn used(amounts: Amounts) -> Vec<(Unit, u64)> {
    amounts.iter().filter(|(unit, amount)| *amount > 0 && *unit != Unit::Slots).collect()
}

fn read(amounts: &Option<v1::Amounts>) -> Vec<(Unit, u64)> {
    used(amounts.as_ref().unwrap().try_into().unwrap())
}

fn requests(ended: BTreeMap<ShardId, ClosedShard>) -> BTreeMap<ShardId, v1::CloseShardRequest> {
    ended.into_iter().map(|(id, ended)| (id, ended.request)).collect()
}

#[tokio::test]
async fn a_later_start_says_what_the_wallet_would_have_said() {
    let dir = tempfile::tempdir().unwrap();
    let (shards, journal, _) = start(dir.path());
    shards.lock_state().wallet = Some(Wallet::new(1));
    let (mut random, mut running) = (ChaCha8Rng::seed_from_u64(40), Vec::new());
    for id in (1..=20).map(ShardId) {
        issue(&shards, id).await;
        for _ in 0..random.random_range(0..8) {
            running.extend(run(&shards, id, &mut random).await);
        }
    }
    assert!(running.len() > 5, "{}", running.len());
    // Killed.
    journal.close().await;
    let close =
        |id: ShardId| (id, shards.with_wallet(|wallet, now_ms| wallet.close(id, now_ms)).unwrap().unwrap());
    let wanted: BTreeMap<ShardId, ShardEnd> = (1..=20).map(ShardId).map(close).collect();

    let (later, journal, left) = start(dir.path());
    let told = requests(recovery::recover_closed_shards(&left));
    assert_eq!(told.len(), wanted.len());
    for (id, request) in &told {
        let wanted = &wanted[id];
        assert_eq!((request.id.as_str(), request.secret.as_str()), (id.to_string().as_str(), "secret"));
        assert_eq!(request.journal, Some(FENCE.into()), "{id}");
        assert_eq!(read(&request.spent), used(wanted.spent), "{id}");
        assert_eq!(read(&request.unknown), used(wanted.unknown), "{id}");
        let keys = |run: &v1::ShardRun| run.idempotency_key.clone();
        let named = wanted.named.iter().map(|run| run.key.to_string()).collect::<Vec<_>>();
        assert_eq!(request.runs.iter().map(keys).collect::<Vec<_>>(), named, "{id}");
    }

    // This start writes its reports to the journal and is killed too. The next start reports exactly the same.
    later.write_closes().await;
    journal.close().await;
    let (later, journal, left) = start(dir.path());
    assert!(left.iter().all(|entry| entry.space == Space::SHARD_CLOSES));
    assert_eq!(requests(recovery::recover_closed_shards(&left)), told);

    // Refused.
    for id in told.keys() {
        later.journal.remove_close(*id).await;
    }
    journal.close().await;
    assert_eq!(Journal::open(dir.path(), None).unwrap().1, []);
}

#[tokio::test]
async fn nothing_is_said_of_a_shard_that_cannot_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let (shards, journal, _) = start(dir.path());
    shards.lock_state().wallet = Some(Wallet::new(1));
    for id in (1..=3).map(ShardId) {
        issue(&shards, id).await;
    }
    let key = [&2_u128.to_be_bytes()[..], &1_u64.to_be_bytes()].concat();
    journal.put(Space::SHARD_RUNS, &key, vec![255]).await.unwrap();
    journal.close().await;
    let (_, _, left) = start(dir.path());
    assert_eq!(
        recovery::recover_closed_shards(&left).into_keys().collect::<Vec<_>>(),
        [ShardId(1), ShardId(3)]
    );
}

/// Without its route, a subject would lose its shard.
#[tokio::test]
async fn a_busy_route_stays_known_in_a_flood_of_others() {
    let dir = tempfile::tempdir().unwrap();
    let (shards, _, _) = start(dir.path());
    let mut state = shards.lock_state();
    let busy = "busy".parse().unwrap();
    for at in 0..5 * SHARD_ROUTES_MAX {
        if at % 500 == 0 {
            state.note_route(&busy);
        }
        state.note_route(&format!("r{at}").parse().unwrap());
        assert!(state.routes().any(|route| *route == busy), "{at}");
    }
    assert!(state.routes().count() <= 2 * SHARD_ROUTES_MAX);
}

#[tokio::test]
async fn what_cannot_be_written_down_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let (shards, journal, _) = start(dir.path());
    shards.lock_state().wallet = Some(Wallet::new(1));
    issue(&shards, ShardId(1)).await;
    journal.close().await;
    let held = Amounts::NONE.with(Unit::Requests, 1);
    let admitted = shards.with_wallet(|wallet, now_ms| wallet.admit(&subject(1), None, held, now_ms));
    let mut run = shard_run(&shards, admitted.unwrap().unwrap(), held.with(Unit::Slots, 1));
    assert_matches!(run.start(None).await, Err(ShardStartError::Journal(_)));
    drop(run);
    let end = shards.with_wallet(|wallet, now_ms| wallet.close(ShardId(1), now_ms)).unwrap().unwrap();
    assert_eq!((used(end.spent), used(end.unknown)), (vec![], vec![]));
}
