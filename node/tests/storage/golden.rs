//! Golden bytes of stored files. Every later version must read them. If a test fails here, the stored format has changed:
//! raise the format's version, and keep reading the old one. node/FORMATS.md describes these bytes.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_node::backup::{Contents, encode_head, inspect};
use holdfast_node::storage::log::{EntryKind, Log, LogConfig, LogEntry, LogPosition, LogVote};
use holdfast_node::storage::snapshot::{SnapshotMeta, SnapshotStore};
use holdfast_node::storage::{Disk, DiskId, Identity, acknowledgements};
use holdfast_node::testing::SimDisk;
use holdfast_proto::v1;

/// The bytes of a listing with hexadecimal digits. Ignores whitespace and `#` comments.
fn listing(text: &str) -> Vec<u8> {
    let digits: String = text
        .lines()
        .map(|line| line.split('#').next().unwrap_or(""))
        .flat_map(str::chars)
        .filter(|c| !c.is_whitespace())
        .collect();
    hex::decode(digits).unwrap()
}

fn assert_golden(found: &[u8], expected: &str) {
    let expected = listing(expected);
    assert_eq!(hex::encode(found), hex::encode(&expected));
}

fn position(term: u64, index: u64) -> LogPosition {
    LogPosition { term, leader_node: 2, index }
}

fn entry(kind: EntryKind, term: u64, index: u64, payload: &'static [u8]) -> LogEntry {
    LogEntry { position: position(term, index), kind, payload: Bytes::from_static(payload) }
}

const FIRST_SEGMENT: &str = include_str!("../golden/log-1.hex");
const SECOND_SEGMENT: &str = include_str!("../golden/log-2.hex");
const SNAPSHOT: &str = include_str!("../golden/snapshot.hex");
const IDENTITY: &str = include_str!("../golden/identity.txt");
const WITNESS: &str = include_str!("../golden/witness.txt");
const BACKUP: &str = include_str!("../golden/backup.hex");

fn log_config() -> LogConfig {
    LogConfig { group: 7, segment_bytes: 500, ..LogConfig::default() }
}

/// Writes a log with every kind of record and two segments, and closes it.
fn write_log(disk: &SimDisk) {
    let (log, mut worker) = Log::open(Arc::new(disk.clone()), log_config()).unwrap();
    log.save_vote(LogVote { term: 3, node: 2, committed: true }, None).unwrap();
    log.append(
        vec![
            entry(EntryKind::Membership, 3, 0, b"members"),
            entry(EntryKind::Blank, 3, 1, b""),
            entry(EntryKind::Normal, 3, 2, b"commands"),
        ],
        None,
    )
    .unwrap();
    worker.run_once().unwrap();
    log.truncate_after(Some(position(3, 1)), None).unwrap();
    log.append(vec![entry(EntryKind::Normal, 4, 2, b"other")], None).unwrap();
    log.save_committed(Some(position(3, 1))).unwrap();
    log.purge(position(3, 0), None).unwrap();
    worker.run_once().unwrap();
    log.append(vec![entry(EntryKind::Normal, 4, 3, b"next")], None).unwrap();
    log.close();
    worker.close().unwrap();
}

#[test]
fn log_segments() {
    let disk = SimDisk::new();
    write_log(&disk);
    assert_golden(&disk.contents("log/00000000000000000001.seg").unwrap(), FIRST_SEGMENT);
    assert_golden(&disk.contents("log/00000000000000000002.seg").unwrap(), SECOND_SEGMENT);
    assert_eq!(disk.contents("log.created").unwrap(), b"holdfast log 1\n");
}

#[test]
fn log_segments_are_read() {
    let disk = SimDisk::new();
    disk.create_dir("log").unwrap();
    for (name, text) in
        [("00000000000000000001.seg", FIRST_SEGMENT), ("00000000000000000002.seg", SECOND_SEGMENT)]
    {
        disk.create(&format!("log/{name}")).unwrap().write_at(0, &listing(text)).unwrap();
    }
    let (log, _worker) = Log::open(Arc::new(disk), log_config()).unwrap();
    assert_eq!(log.vote().unwrap(), Some(LogVote { term: 3, node: 2, committed: true }));
    assert_eq!(log.committed().unwrap(), Some(position(3, 1)));
    assert_eq!(log.bounds().unwrap().purged, Some(position(3, 0)));
    let expected = [
        entry(EntryKind::Blank, 3, 1, b""),
        entry(EntryKind::Normal, 4, 2, b"other"),
        entry(EntryKind::Normal, 4, 3, b"next"),
    ];
    assert_eq!(log.read(0..9).unwrap(), expected);
}

fn meta() -> SnapshotMeta {
    SnapshotMeta {
        group: 7,
        last: Some(position(4, 3)),
        revision: 258,
        membership: Bytes::from_static(b"members"),
    }
}

#[test]
fn snapshot() {
    let disk = SimDisk::new();
    let store = SnapshotStore::open(Arc::new(disk.clone())).unwrap();
    store.write(meta(), [Bytes::from_static(b"one"), Bytes::new(), Bytes::from_static(b"three")]).unwrap();
    let name = "snapshots/00000000000000000004-00000000000000000004.snap";
    assert_golden(&disk.contents(name).unwrap(), SNAPSHOT);

    let disk = SimDisk::new();
    disk.create_dir("snapshots").unwrap();
    disk.create(name).unwrap().write_at(0, &listing(SNAPSHOT)).unwrap();
    let reader = SnapshotStore::open(Arc::new(disk)).unwrap().newest().unwrap().unwrap();
    assert_eq!(reader.meta(), &meta());
    let records: Vec<Bytes> = reader.map(Result::unwrap).collect();
    assert_eq!(records, [&b"one"[..], b"", b"three"]);
}

#[test]
fn identity() {
    let identity = Identity {
        cluster_id: "prod".into(),
        node_id: 258,
        disk_id: DiskId(u128::from_be_bytes(*b"0123456789abcdef")),
    };
    let disk = SimDisk::new();
    identity.create(&disk).unwrap();
    assert_eq!(String::from_utf8(disk.contents("identity").unwrap()).unwrap(), IDENTITY);

    let disk = SimDisk::new();
    disk.create("identity").unwrap().write_at(0, IDENTITY.as_bytes()).unwrap();
    assert_eq!(Identity::load(&disk).unwrap(), Some(identity));
}

#[test]
fn witness() {
    let at = |term, index| LogPosition { term, leader_node: 0, index };
    let known = acknowledgements::Acknowledged::from([(1, at(7, 150)), (258, at(6, 99))]);
    let disk = SimDisk::new();
    acknowledgements::save(&disk, &known).unwrap();
    assert_eq!(String::from_utf8(disk.contents("witness").unwrap()).unwrap(), WITNESS);

    let disk = SimDisk::new();
    disk.create("witness").unwrap().write_at(0, WITNESS.as_bytes()).unwrap();
    assert_eq!(acknowledgements::load(&disk).unwrap(), known);
}

#[test]
fn backup() {
    let member = v1::BackupMember {
        id: 1,
        client_address: "a:7401".into(),
        peer_address: "a:7421".into(),
        voter: true,
    };
    let head = v1::BackupHead {
        cluster_id: "prod".into(),
        taken_at_ms: 1_800_000_000_500,
        program: "0.1.0".into(),
        members: vec![member],
        ..Default::default()
    };
    let golden = listing(BACKUP);
    let written = encode_head(&head);
    assert_eq!(hex::encode(&written), hex::encode(&golden[..written.len()]));

    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("ledger.backup");
    std::fs::write(&path, &golden).unwrap();
    let expected = Contents {
        head,
        bytes: golden.len() as u64,
        revision: 258,
        index: 3,
        term: 4,
        book_ms: 1_800_000_000_000,
        rules_version: 5,
        generation: 2,
        digest: 0x9d5f_0209_5513_0951_db3a_efa9_d5f2_c374,
        tenants: 0,
        reservations: 0,
        reservations_open: 0,
        shards: 0,
        shards_open: 0,
        usage_rows: None,
        usage_gaps: Vec::new(),
    };
    assert_eq!(inspect(&path).unwrap(), expected);
}
