//! Backups with and without the usage record: what the rows and the cursors of a lost cluster mean in the restored one.

use std::path::{Path, PathBuf};

use holdfast_client::{Amounts, CallError, ErrorReason, Request, Unit, v1};
use tempfile::TempDir;

use crate::common::node::{Node, Site, eventually};
use crate::common::{Answer, program};
use crate::operate::backup::NodeFile;

pub(super) const PLAN: &str = "schema: admissionBudget.v1
routes: [{ name: chat }]
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: lifetime } }
";

/// A cluster that is lost, and what is left of it.
struct Lost {
    folder: TempDir,
    backup: PathBuf,
    /// Its rows at the backup.
    rows: Vec<v1::UsageRow>,
    /// A cursor that it gave after the backup.
    late: v1::UsageCursor,
}

impl Lost {
    /// The backup's rows are from before and after a restart.
    fn with_backup(flags: &[&str]) -> Lost {
        let folder = tempfile::tempdir().unwrap();
        let (site, backup) = (Site::new(folder.path(), ""), folder.path().join("ledger.backup"));
        let node = site.start(&["--bootstrap"]);
        node.publish(folder.path(), PLAN);
        for _ in 0..3 {
            settle(&node);
        }
        node.stop();
        let node = site.start(&[]);
        for _ in 0..2 {
            settle(&node);
        }
        let saved = node.ask(&[&["snapshot", "save", backup.to_str().unwrap()], flags].concat()).document();
        let rows = rows_at(&node, &saved);
        assert_eq!(rows.iter().filter(|row| row.kind() == v1::UsageKind::Settlement).count(), 5);
        let count = flags.is_empty().then_some(rows.len() as u64);
        assert_eq!(saved["usage_rows"].as_u64(), count, "{saved}");
        assert_eq!(saved["bytes"], backup.metadata().unwrap().len(), "{saved}");
        assert_eq!(snapshot(&["status"], &backup).document()["usage_last_row"].as_u64(), count);
        settle(&node);
        let late = page(&node, None).unwrap().next.unwrap();
        node.kill();
        Lost { folder, backup, rows, late }
    }

    fn restore(&self, node_file: &NodeFile) -> Answer {
        snapshot(&["restore", "--config", node_file.config.to_str().unwrap()], &self.backup)
    }

    /// The first node of the new cluster, after a settlement.
    fn restored(&self, node_file: &NodeFile) -> Node {
        self.restore(node_file).document();
        let node = serve(node_file, &[]);
        settle(&node);
        node
    }
}

pub(super) fn snapshot(words: &[&str], file: &Path) -> Answer {
    Answer::of(program().args(["--json", "snapshot"]).args(words).arg(file).output().unwrap())
}

pub(super) fn serve(node_file: &NodeFile, more: &[&str]) -> Node {
    let mut command = program();
    command.args(["serve", "--stop-with-stdin", "--config"]).arg(&node_file.config).args(more);
    Node::start(command)
}

/// A restored cluster admits new ids only after some seconds.
pub(super) fn settle(node: &Node) {
    eventually("a request is settled", || {
        let settled = node.with_client(async |client| {
            let mut reservation = client.reserve(Request::new("acme", "chat").tokens(9)).await?;
            reservation.start("op").await?;
            reservation.settle(Amounts::NONE.with(Unit::Tokens, 7)).await.map(drop)
        });
        settled.map_err(|error: CallError| error.to_string())
    });
}

pub(super) fn page(node: &Node, after: Option<v1::UsageCursor>) -> Result<v1::UsagePage, CallError> {
    let request = v1::ListUsageRequest { after, whole: true, ..Default::default() };
    node.with_client(async |client| client.usage_page(request).await)
}

/// The rows at the time of a backup. Its own event follows them, and so may that of a node's new address.
fn rows_at(node: &Node, saved: &serde_json::Value) -> Vec<v1::UsageRow> {
    let revision = saved["revision"].as_u64().unwrap();
    eventually("a row follows the backup", || {
        let rows = page(node, None).unwrap().rows;
        let (within, after): (Vec<_>, Vec<_>) = rows.into_iter().partition(|row| row.revision <= revision);
        if after.is_empty() { Err(format!("{within:?}")) } else { Ok(within) }
    })
}

fn assert_is_clean(node: &Node, members: usize) {
    eventually("the record is clean", || {
        let verified = node.with_client(async |client| client.verify_usage(|_, _, _| {}).await);
        let is_clean = verified.as_ref().is_ok_and(|it| it.is_clean() && it.members.len() == members);
        if is_clean { Ok(()) } else { Err(format!("{verified:?}")) }
    });
}

#[test]
#[ignore = "slow"]
fn the_rows_of_a_backup_keep_their_id_and_new_ones_get_another() {
    let lost = Lost::with_backup(&[]);
    let node_files = [1, 2].map(|id| NodeFile::new(lost.folder.path(), id));
    let node = lost.restored(&node_files[0]);
    let rows = page(&node, None).unwrap().rows;
    let (old, new) = rows.split_at(lost.rows.len());
    assert_eq!(old, lost.rows);
    assert!(rows.iter().map(|row| row.number).eq(1..=rows.len() as u64));
    assert!(new.iter().all(|row| row.record == new[0].record && row.record != old[0].record), "{new:?}");
    assert_eq!(
        (new[0].kind(), new[new.len() - 1].kind()),
        (v1::UsageKind::Beginning, v1::UsageKind::Settlement)
    );

    for passed in [2, old.len()] {
        let cursor = v1::UsageCursor { record: old[0].record, number: passed as u64 };
        assert_eq!(page(&node, Some(cursor)).unwrap().rows, rows[passed..]);
    }
    for cursor in [lost.late, v1::UsageCursor { number: 1_000, ..lost.late }] {
        assert_eq!(page(&node, Some(cursor)).unwrap_err().reason(), Some(ErrorReason::Conflict));
    }

    let _joined = serve(&node_files[1], &["--join"]);
    node.ask(&["member", "add", "2", "--peer", &node_files[1].peer]).document();
    assert_is_clean(&node, 2);
}

#[test]
#[ignore = "slow"]
fn without_them_the_earlier_rows_are_gone() {
    let lost = Lost::with_backup(&["--without-usage"]);
    assert!(std::fs::read(&lost.backup).unwrap().starts_with(b"HBAK\x01\x00"));
    let node_file = NodeFile::new(lost.folder.path(), 1);
    let node = lost.restored(&node_file);
    let (gone, first) =
        (page(&node, Some(v1::UsageCursor::default())).unwrap_err(), lost.rows.len() as u64 + 1);
    assert_eq!(gone.reason(), Some(ErrorReason::EventsGone));
    assert_eq!(gone.failure().unwrap().facts.metadata["first_kept"], first.to_string());
    assert_eq!(page(&node, None).unwrap().rows[0].number, first);
    assert_eq!(page(&node, Some(lost.late)).unwrap_err().reason(), Some(ErrorReason::Conflict));
    assert_is_clean(&node, 1);

    // Every answer names the true cause.
    let old = &lost.rows.iter().find(|row| row.kind() == v1::UsageKind::Settlement).unwrap().id;
    for (words, succeeds) in [
        (&["report", "--by", "month"][..], true),
        (&["list"], true),
        (&["export"], true),
        (&["report", "--since", "1h"], false),
        (&["list", old], false),
        (&["reverse", old, "--reason", "wrong"], false),
    ] {
        let answer = node.ask(&[&["usage"], words].concat());
        let said = answer.stdout + &answer.stderr;
        assert!(
            said.contains("restored from a backup without") && !said.contains("etention"),
            "{words:?}: {said}"
        );
        assert_eq!(
            (answer.code == 0, said.contains(r#""cause":"restore""#)),
            (succeeds, succeeds),
            "{words:?}: {said}"
        );
    }

    // A backup of this cluster has the rows that it has.
    let again = lost.folder.path().join("again.backup");
    let saved = node.ask(&["snapshot", "save", "--with-usage", again.to_str().unwrap()]).document();
    assert_eq!(saved["usage_rows"], rows_at(&node, &saved).len(), "{saved}");

    let second = NodeFile::new(lost.folder.path(), 2);
    let joined = serve(&second, &["--join"]);
    node.ask(&["member", "add", "2", "--peer", &second.peer]).document();
    let copied = joined.with_client(async |client| {
        client.at(joined.address()).with_stale_reads().usage_page(Default::default()).await
    });
    assert_eq!(copied.unwrap().coverage.unwrap().cause, "restore");
}

#[test]
#[ignore = "slow"]
fn a_damaged_file_is_refused_and_changes_nothing() {
    let lost = Lost::with_backup(&[]);
    let (node_file, whole) = (NodeFile::new(lost.folder.path(), 1), std::fs::read(&lost.backup).unwrap());
    let last_block = whole.windows(4).rposition(|bytes| bytes == b"HFU\x02").unwrap();
    let mut flipped = whole.clone();
    *flipped.last_mut().unwrap() ^= 1;
    for (bytes, why) in [
        (&flipped[..], "is not intact"),
        (&whole[..whole.len() - 1], "is not intact"),
        (&whole[..last_block], "the file ends before row"),
        (&[&whole[..], &whole[last_block..]].concat(), "bytes follow its last row"),
    ] {
        std::fs::write(&lost.backup, bytes).unwrap();
        for refused in [snapshot(&["status"], &lost.backup), lost.restore(&node_file)] {
            assert!(refused.code == 1 && refused.stderr.contains(why), "{why}: {}", refused.stderr);
        }
        assert!(!lost.folder.path().join("node-1").exists());
    }
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 1 << (at % 8);
        for bytes in [&flipped[..], &whole[..at]] {
            std::fs::write(&lost.backup, bytes).unwrap();
            assert!(holdfast_node::backup::verify(&lost.backup).is_err(), "at byte {at}");
        }
    }
}

#[test]
fn a_member_that_lacks_rows_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let (site, backup) = (Site::new(folder.path(), ""), folder.path().join("first.backup"));
    let node = site.start(&["--bootstrap"]);
    node.publish(folder.path(), PLAN);
    settle(&node);
    node.ask(&["snapshot", "save", "--with-usage", backup.to_str().unwrap()]).document();
    node.kill();
    // The log of a restored node cannot make the earlier rows again.
    let node_file = NodeFile::new(folder.path(), 1);
    snapshot(&["restore", "--config", node_file.config.to_str().unwrap()], &backup).document();
    std::fs::remove_dir_all(folder.path().join("node-1/usage")).unwrap();
    let node = serve(&node_file, &[]);
    let second = folder.path().join("second.backup");
    let saved = node.ask(&["snapshot", "save", "--with-usage", second.to_str().unwrap()]).document();
    assert!(saved["warnings"].to_string().contains("lacks rows 1 to"), "{saved}");
    eventually("status shows the gap", || {
        let said = node.ask(&["status"]).stdout;
        if said.contains("rows of the usage record are missing") { Ok(()) } else { Err(said) }
    });
}
