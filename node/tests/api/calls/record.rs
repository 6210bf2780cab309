//! The usage record of real nodes: rows, pages, cursors, retention, copies and repairs.

use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_client::usage::{self, is};
use holdfast_client::{Amounts, CallError, Client, Request, Unit};
use holdfast_node::backup::{inspect, newest_in, restore};
use holdfast_node::storage::RealDisk;
use holdfast_node::storage::usage::DaySumFiles;
use holdfast_proto::ErrorReason;
use holdfast_proto::v1::usage_record_client::UsageRecordClient;
use holdfast_proto::v1::{self, UsageKind};

use crate::client::*;
use crate::cluster::{Cluster, apart, eventually};

const ROOMY: &str = "schema: admissionBudget.v1
routes:
  - name: chat
limits:
  all: { scope: global, unit: tokens, period: { limit: 1000000000, every: lifetime } }
  team: { scope: tenant, unit: tokens, period: { limit: 1000000000, every: lifetime } }
";

fn tokens(amount: u64) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, amount)
}

async fn connected(cluster: &Cluster) -> Client {
    publish(cluster.channel(cluster.leader().await), ROOMY).await;
    Client::builder(cluster.configs.iter().map(|config| config.client.listen.clone()))
        .connect_lazy()
        .unwrap()
        .with_deadline(crate::cluster::TIMEOUT)
}

/// Settles so many requests. `padding`: the number of random letters in the details of each.
async fn settle_many(client: &Client, count: usize, padding: usize) {
    let one = async |_| {
        let mut held = client.reserve(Request::new("acme", "chat").tokens(9)).await.unwrap();
        held.start("op").await.unwrap();
        let name = || (0..250).map(|_| char::from(rand::random_range(b'0'..=b'z'))).collect();
        let fees =
            (0..padding / 250).map(|_| v1::UsageItem { name: name(), quantity: 1, price: None }).collect();
        held.set_details(usage::details(v1::UsageDetails { fees, ..Default::default() }));
        held.settle(tokens(7)).await.unwrap();
    };
    for _ in 0..count / 50 {
        join_all((0..50).map(one)).await;
    }
}

async fn rows(client: &Client, request: v1::ListUsageRequest) -> Result<Vec<v1::UsageRow>, CallError> {
    let (mut pages, mut rows) = (client.usage_rows(request, false), Vec::new());
    while let Some(page) = pages.next().await? {
        rows.extend(page.rows);
    }
    Ok(rows)
}

fn filtered(filters: Vec<v1::UsageFilter>) -> v1::ListUsageRequest {
    let selection = Some(v1::UsageSelection { filters, ..Default::default() });
    v1::ListUsageRequest { selection, whole: true, ..Default::default() }
}

fn segments(cluster: &Cluster, node: usize) -> Vec<PathBuf> {
    let files = std::fs::read_dir(cluster.configs[node].data_dir.join("usage")).unwrap();
    let mut files: Vec<_> =
        files.map(|file| file.unwrap().path()).filter(|path| path.extension().is_some()).collect();
    files.sort();
    files
}

async fn clean(client: &Client) {
    eventually("every node has the whole record", async || {
        client.verify_usage(|_, _, _| {}).await.ok().filter(|verified| verified.is_clean())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_estimate_and_its_correction_are_two_rows_with_one_id() {
    let cluster = Cluster::found(1, |_| {});
    let client = connected(&cluster).await;
    let mut held =
        client.reserve(Request::new("acme", "chat").user("ada").model("large").tokens(90)).await.unwrap();
    held.start("op").await.unwrap();
    held.settle_estimated(Amounts::NONE).await.unwrap();
    let said =
        v1::UsageDetails { provider_id: "req_1".into(), model: "large-2".into(), ..Default::default() };
    held.set_details(usage::details(said.clone()));
    for _ in 0..2 {
        held.correct(tokens(60)).await.unwrap();
    }
    let found = rows(&client, filtered(vec![is("id", [held.id().to_string()])])).await.unwrap();
    let [estimate, correction] = &found[..] else { panic!("{found:#?}") };
    assert_eq!((estimate.kind(), &*estimate.user, &*estimate.model), (UsageKind::Estimate, "ada", "large"));
    assert_eq!((correction.kind(), correction.details.clone()), (UsageKind::Correction, Some(said)));
    assert_eq!((correction.returned.clone(), correction.legs[1].balance), (Some(tokens_of(30)), 60));

    let by = vec!["tenant".into(), "model".into()];
    let report =
        client.usage_report(v1::UsageReportRequest { by, ..Default::default() }, |_, _| {}).await.unwrap();
    let [line] = &report.lines[..] else { panic!("{report:#?}") };
    assert_eq!(
        (line.values.join(" "), &*line.sums["tokens"], &*line.sums["requests"]),
        ("acme large".into(), "60", "1")
    );

    // A tenant sees neither events nor the balance of a shared limit.
    for (tenant, user, count) in
        [("acme", None, 2), ("acme", Some("ada"), 2), ("acme", Some("bob"), 0), ("other", None, 0)]
    {
        let selection = v1::UsageSelection {
            as_tenant: Some(tenant.into()),
            as_user: user.map(Into::into),
            ..Default::default()
        };
        let seen = rows(&client, v1::ListUsageRequest { selection: Some(selection), ..filtered(Vec::new()) })
            .await
            .unwrap();
        assert!(seen.len() == count && seen.iter().all(|row| row.legs.len() == 1), "{seen:#?}");
    }
    let mut wrong = settle(&held.id().to_string(), "op", 1);
    wrong.details = Some(v1::UsageDetails { model: "a\nb".into(), ..Default::default() });
    assert_invalid(Ledger::new(cluster.channel(0)).settle(wrong).await, "details.model");
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_and_streams_give_each_row_once_and_refuse_a_foreign_cursor() {
    let (mut cluster, other) = (Cluster::found(1, |_| {}), Cluster::found(1, |_| {}));
    let (client, stranger) = (connected(&cluster).await, connected(&other).await);
    settle_many(&client, 100, 0).await;
    let all = rows(&client, v1::ListUsageRequest { rows_max: 7, ..Default::default() }).await.unwrap();
    assert!(all.iter().map(|row| row.number).eq(1..=102));
    let back = rows(&client, v1::ListUsageRequest { rows_max: 9, newest_first: true, ..Default::default() })
        .await
        .unwrap();
    assert!(back.iter().rev().eq(&all));

    // The rows were in no segment yet, so they come from the log again.
    cluster.stop(0);
    cluster.start(0);
    cluster.leader().await;
    let after = Some(v1::UsageCursor { record: all[0].record, number: 100 });
    let list = v1::ListUsageRequest { after, ..Default::default() };
    let watch = v1::WatchUsageRequest { list: Some(list.clone()), follow: true };
    let mut stream = UsageRecordClient::new(cluster.channel(0)).watch(watch).await.unwrap().into_inner();
    assert_eq!(stream.message().await.unwrap().unwrap().rows, all[100..]);
    settle_many(&client, 50, 0).await;
    assert_eq!(stream.message().await.unwrap().unwrap().rows[0].number, 103);
    assert_eq!(stranger.usage_page(list).await.unwrap_err().reason(), Some(ErrorReason::Conflict));
    let after = Some(v1::UsageCursor { record: all[0].record, number: 9_999 });
    let beyond = client.usage_page(v1::ListUsageRequest { after, ..Default::default() }).await.unwrap_err();
    assert!(beyond.to_string().contains("is at row 9999, but the last row is"), "{beyond}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_copies_what_a_snapshot_skipped_and_what_is_damaged() {
    let mut cluster = Cluster::found(3, |config| {
        (config.snapshot.commands, config.snapshot.entries_kept) = (1_000, 0);
        config.snapshot.log_bytes_max = config.snapshot.log_bytes;
    });
    let client = connected(&cluster).await;
    let behind = (cluster.leader().await + 1) % 3;
    cluster.stop(behind);
    settle_many(&client, 800, 0).await;
    cluster.start(behind);
    clean(&client).await;
    let (address, before) =
        (cluster.configs[behind].client.listen.clone(), rows(&client, filtered(Vec::new())).await.unwrap());

    // The reader begins at the leader, which finds the damage. So it goes to another member.
    let file = segments(&cluster, cluster.leader().await).remove(0);
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[100] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    assert_eq!(rows(&client, filtered(Vec::new())).await.unwrap(), before);
    clean(&client).await;

    for file in &segments(&cluster, behind) {
        std::fs::remove_file(file).unwrap();
    }
    clean(&client).await;
    assert_eq!(rows(&client.at(&address).with_stale_reads(), filtered(Vec::new())).await.unwrap(), before);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn rows_in_a_shared_backup_directory_age_out_unless_a_backup_needs_them() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::found(2, |config| {
        (config.usage.bytes_max, config.backup.dir) = (1 << 20, folder.path().to_owned());
        (config.backup.every_ms, config.backup.keep) = (1_000, 1);
    });
    let (client, kept) = (connected(&cluster).await, folder.path().join("kept.backup"));
    let whole = |file: &PathBuf| inspect(file).ok().filter(|found| found.usage_gaps.is_empty())?.usage_rows;
    let rows = eventually("a backup is put aside", async || {
        std::fs::copy(newest_in(folder.path()).ok().filter(|(file, _)| *file != kept)?.0, &kept)
            .ok()
            .and_then(|_| whole(&kept))
    })
    .await;
    settle_many(&client, 1_200, 1_750).await;
    let named = |part: &str| {
        let all = folder.path().read_dir().unwrap().map(|entry| entry.unwrap().path());
        Vec::from_iter(all.filter(|path| path.to_str().unwrap().contains(part)))
    };
    eventually("all scheduled backups begin later", async || {
        named("Z.backup").iter().all(|file| whole(file).is_some_and(|new| new.start > rows.end)).then_some(())
    })
    .await;
    assert_eq!(whole(&kept), Some(rows.clone()));
    std::fs::remove_file(kept).unwrap();
    let first = format!("-{:012}.rows", rows.end - 1);
    eventually("its rows are removed", async || named(&first).is_empty().then_some(())).await;
}

/// The tokens in a report of all time, if it has used daily sums.
async fn tokens_with_daily_sums(client: &Client) -> Option<String> {
    let selection = Some(v1::UsageSelection { from_ms: 1, ..Default::default() });
    let request = v1::UsageReportRequest { selection, by: vec!["tenant".into()], ..Default::default() };
    let report = client.usage_report(request, |_, _| {}).await.ok()?;
    report.describe_daily_sums()?;
    Some(report.lines.first()?.sums["tokens"].clone())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn daily_sums_reach_a_member_that_was_away_and_both_kinds_of_backup() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::found(3, |config| {
        (config.snapshot.commands, config.snapshot.entries_kept) = (1_000, 0);
        config.snapshot.log_bytes_max = config.snapshot.log_bytes;
        (config.usage.bytes_max, config.backup.dir) = (1 << 20, folder.path().join("scheduled"));
        config.backup.every_ms = 1_000;
    });
    let client = connected(&cluster).await;
    let behind = (cluster.leader().await + 1) % 3;
    cluster.stop(behind);
    settle_many(&client, 1_200, 1_750).await;
    let has_all = async |client: Client| {
        let is_whole = async || tokens_with_daily_sums(&client).await.filter(|tokens| tokens == "8400");
        eventually("the report has all tokens", is_whole).await;
    };
    for (_, config) in cluster.configs.iter().enumerate().filter(|(node, _)| *node != behind) {
        has_all(client.at(&config.client.listen).with_stale_reads()).await;
    }
    cluster.start(behind);
    has_all(client.at(&cluster.configs[behind].client.listen).with_stale_reads()).await;

    let saved = folder.path().join("saved.backup");
    let mut backup =
        client.at(&cluster.configs[(behind + 1) % 3].client.listen).backup_with_usage().await.unwrap();
    let mut bytes = Vec::new();
    while let Some(more) = backup.next().await.unwrap() {
        bytes.extend_from_slice(&more);
    }
    std::fs::write(&saved, bytes).unwrap();
    let scheduled = eventually("a scheduled backup lacks the first rows", async || {
        let (file, _) = newest_in(&folder.path().join("scheduled")).ok()?;
        inspect(&file).ok()?.usage_rows.filter(|rows| rows.start > 1).map(|_| file)
    })
    .await;
    cluster.stop_all(&[0, 1, 2]);
    for (name, file) in [("from-saved", saved), ("from-scheduled", scheduled)] {
        let config = super::backup::restored(folder.path(), name);
        let first_row = apart(|| restore(&file, &config)).unwrap().usage_rows.unwrap().start;
        let sums = DaySumFiles::open(Arc::new(RealDisk::new(&config.data_dir).unwrap())).unwrap();
        assert!(first_row > 1 && sums.missing(1..first_row).is_empty(), "{name}: {:?}", sums.list());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn rows_that_are_gone_or_lost_are_an_error_and_no_shorter_answer() {
    let cluster = Cluster::found(1, |config| config.usage.bytes_max = 1 << 20);
    let (client, began_ms) = (connected(&cluster).await, 1);
    settle_many(&client, 1_200, 1_750).await;
    // Daily sums lack the route.
    let report = async |selection| {
        let request = v1::UsageReportRequest { selection, by: vec!["route".into()], ..Default::default() };
        client.usage_report(request, |_, _| {}).await
    };
    // The node writes and removes segments in the background. The answers count only if it has removed none while they were read.
    let (status, errors, all, kept) = eventually("the oldest rows are removed", async || {
        let status = client.record_status().await.ok();
        let status = status.filter(|status| status.first_kept > 1 && status.bytes <= 1 << 20)?;
        let after = Some(v1::UsageCursor { record: status.record, number: 1 });
        // A range with only an end.
        let until = Some(v1::UsageSelection { until_ms: status.first_at_ms, ..Default::default() });
        let errors = [
            rows(&client, v1::ListUsageRequest { after, ..Default::default() }).await.err(),
            report(Some(v1::UsageSelection { from_ms: began_ms, ..Default::default() })).await.err(),
            report(until.clone()).await.err(),
            rows(&client, v1::ListUsageRequest { selection: until, ..Default::default() }).await.err(),
        ];
        let (all, kept) = (report(None).await, rows(&client, filtered(Vec::new())).await);
        let is_stable = client.record_status().await.ok()?.first_kept == status.first_kept;
        is_stable.then_some((status, errors, all, kept))
    })
    .await;
    let all = all.unwrap().coverage.unwrap();
    assert_eq!((all.from_ms, all.cause.as_str()), (status.first_at_ms + 1, "retention"));
    for error in errors.map(Option::unwrap) {
        let failure = error.failure().unwrap();
        assert_eq!(failure.facts.metadata["cause"], "retention");
        assert_eq!(
            (failure.reason, &failure.facts.metadata["first_kept"]),
            (ErrorReason::EventsGone, &status.first_kept.to_string())
        );
    }
    assert_eq!(kept.unwrap()[0].number, status.first_kept);
    clean(&client).await;

    // Not the second segment, which becomes the oldest if the node removes one more.
    std::fs::remove_file(&segments(&cluster, 0)[2]).unwrap();
    let error = rows(&client, filtered(Vec::new())).await.unwrap_err();
    assert!(error.failure().unwrap().facts.metadata.contains_key("lacks_from"), "{error}");
    let time = |name: &str| error.failure().unwrap().facts.metadata[name].parse::<u64>().unwrap();
    let after = Some(v1::UsageCursor { record: status.record, number: time("lacks_until") });
    assert_eq!(
        rows(&client, v1::ListUsageRequest { after, ..Default::default() }).await.unwrap()[0].number,
        time("lacks_until") + 1
    );
    let selection = Some(v1::UsageSelection { from_ms: time("gap_until_ms"), ..Default::default() });
    assert!(
        !rows(&client, v1::ListUsageRequest { selection, ..Default::default() }).await.unwrap().is_empty()
    );
    assert!(!client.verify_usage(|_, _, _| {}).await.unwrap().is_clean());
}
