//! The history index: its answers, its limits, and failures of sled.

use std::assert_matches;
use std::path::Path;

use holdfast_node::storage::history::{
    HistoryArchive, HistoryBatch, HistoryConfig, HistoryError, HistoryId, HistoryPage, HistoryRecord,
};

fn id(nth: u64) -> [u8; 16] {
    let mut id = [0; 16];
    id[8..].copy_from_slice(&nth.to_be_bytes());
    id
}

/// The record of a reservation that ended at this revision. It belongs to one of three tenants.
fn record(revision: u64) -> HistoryRecord {
    HistoryRecord {
        id: HistoryId::Reservation(id(revision)),
        revision,
        at_ms: revision * 1_000,
        tenant: Some(format!("tenant{}", revision % 3)),
        body: vec![revision as u8; 100],
    }
}

/// The batch of one log entry with two revisions. A reservation ended at the second one.
fn batch(index: u64) -> HistoryBatch {
    let last = index * 2;
    HistoryBatch {
        since_index: index - 1,
        index,
        first_revision: last - 1,
        last_revision: last,
        clock_ms: last * 1_000,
        records: vec![record(last)],
    }
}

fn tenant(reader: &HistoryArchive, from: u64, since: u64, max: usize) -> (Vec<u64>, HistoryPage) {
    let page = reader.tenant("tenant1", from, since, max).unwrap();
    (page.records.iter().map(|record| record.revision).collect(), page)
}

#[test]
fn what_ended_is_found_by_id_and_by_tenant_and_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut running = HistoryArchive::new(dir.path(), HistoryConfig::default());
    for index in 1..=30 {
        running.add(&batch(index));
    }
    for life in 0..2 {
        let page = running.reservation(id(10)).unwrap();
        assert_eq!(page.records, [record(10)]);
        assert_eq!((page.complete_from_revision, page.indexed_revision, page.more), (1, 60, false));
        assert!(running.reservation(id(11)).unwrap().records.is_empty());

        let (revisions, page) = tenant(&running, 0, 0, 4);
        assert_eq!((revisions, page.more), (vec![4, 10, 16, 22], true));
        let (revisions, page) = tenant(&running, 23, 0, 4);
        assert_eq!((revisions, page.more), (vec![28, 34, 40, 46], true));
        let (revisions, page) = tenant(&running, 0, 41_000, 400);
        assert_eq!((revisions, page.more), (vec![46, 52, 58], false));
        assert!(running.tenant("tenant", 0, 0, 9).unwrap().records.is_empty(), "no prefix of a name");
        running.close();
        if life == 0 {
            running = HistoryArchive::new(dir.path(), HistoryConfig::default());
            // The node replays the log after a snapshot. The index adds no record twice, and sees no gap.
            for index in 21..=30 {
                running.add(&batch(index));
            }
        } else {
            assert_matches!(running.reservation(id(1)), Err(HistoryError::Unavailable(_)));
            return;
        }
    }
}

#[test]
fn a_page_never_ends_within_a_revision() {
    let dir = tempfile::tempdir().unwrap();
    let running = HistoryArchive::new(dir.path(), HistoryConfig::default());
    let event = |number: u64, revision| HistoryRecord {
        id: HistoryId::Event(number),
        tenant: Some("tenant1".into()),
        ..record(revision)
    };
    let records = vec![event(1, 1), event(2, 2), event(3, 2), event(4, 2), event(5, 3)];
    running.add(&HistoryBatch {
        index: 1,
        first_revision: 1,
        last_revision: 3,
        records,
        ..Default::default()
    });
    for (from, max, expected) in
        [(0, 1, vec![1]), (0, 3, vec![1]), (0, 4, vec![1, 2, 2, 2]), (2, 2, vec![2, 2])]
    {
        assert_eq!(tenant(&running, from, 0, max).0, expected, "from {from}, at most {max}");
    }
    running.close();
}

#[test]
fn a_page_fits_in_an_answer() {
    let dir = tempfile::tempdir().unwrap();
    let running = HistoryArchive::new(dir.path(), HistoryConfig::default());
    let large = |revision| HistoryRecord {
        tenant: Some("tenant1".into()),
        body: vec![0; 60_000],
        ..record(revision)
    };
    let records = (1..=60).map(large).collect();
    running.add(&HistoryBatch {
        index: 1,
        first_revision: 1,
        last_revision: 60,
        records,
        ..Default::default()
    });
    let (first, page) = tenant(&running, 0, 0, 1_000);
    assert_eq!((first, page.more), ((1..=52).collect(), true));
    let (rest, page) = tenant(&running, 53, 0, 1_000);
    assert_eq!((rest, page.more), ((53..=60).collect(), false));
    running.close();
}

#[test]
fn old_records_go_by_age_and_by_size() {
    let by_age = HistoryConfig { retention_ms: 20_000, ..HistoryConfig::default() };
    let by_size = HistoryConfig { bytes_max: 3_000, ..HistoryConfig::default() };
    for config in [by_age, by_size] {
        let dir = tempfile::tempdir().unwrap();
        let running = HistoryArchive::new(dir.path(), config.clone());
        for index in 1..=100 {
            running.add(&batch(index));
        }
        let complete = running.reservation(id(1)).unwrap().complete_from_revision;
        assert!(complete > 150, "{complete}");
        for revision in (2..=200).step_by(2) {
            let found = !running.reservation(id(revision)).unwrap().records.is_empty();
            assert_eq!(found, revision >= complete, "{revision}, complete from {complete}");
        }
        let (revisions, _) = tenant(&running, 0, 0, 1_000);
        assert!(revisions.iter().all(|revision| *revision >= complete));
        running.close();
        // The stored sums are correct, so the index opens again and is not dropped.
        let running = HistoryArchive::new(dir.path(), config);
        assert_eq!(running.reservation(id(200)).unwrap().records.len(), 1);
        running.close();
    }
}

/// Fills an index and closes it.
fn filled(dir: &Path) {
    let running = HistoryArchive::new(dir, HistoryConfig::default());
    for index in 1..=200 {
        running.add(&batch(index));
    }
    running.close();
}

/// Starts with an index that must be dropped, and checks that it begins anew.
fn assert_rebuilt(dir: &Path, context: &str) {
    assert_rebuilt_with(dir, HistoryConfig::default(), context);
}

fn assert_rebuilt_with(dir: &Path, config: HistoryConfig, context: &str) {
    let running = HistoryArchive::new(dir, config);
    running.add(&batch(211));
    assert_eq!(running.dropped(), 1, "{context}");
    assert_eq!(running.reservation(id(10)).unwrap().records, [], "{context}");
    let page = running.reservation(id(422)).unwrap();
    assert_eq!((page.records, page.complete_from_revision), (vec![record(422)], 421), "{context}");
    running.close();
}

#[test]
fn an_index_is_complete_only_after_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let running = HistoryArchive::new(dir.path(), HistoryConfig::default());
    // Entries without effects between two batches are no gap.
    for (batch, complete_from) in
        [(batch(1), 1), (batch(3), 5), (HistoryBatch { since_index: 3, ..batch(5) }, 5)]
    {
        running.add(&batch);
        assert_eq!(running.reservation(id(2)).unwrap().complete_from_revision, complete_from);
    }
    assert!(running.remove() && !running.exists());
}

#[test]
fn an_index_without_a_record_is_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let running = HistoryArchive::new(dir.path(), HistoryConfig::default());
        running.reservation(id(1)).unwrap();
        running.close();
        assert_eq!(running.dropped(), 0);
    }
}

#[test]
fn an_index_of_another_disk_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path());
    let config = HistoryConfig { disk_id: [7; 16], ..HistoryConfig::default() };
    assert_rebuilt_with(dir.path(), config, "another disk");
}

#[test]
fn markers_of_an_abort_drop_the_index() {
    for marker in ["opening", "suspect"] {
        let dir = tempfile::tempdir().unwrap();
        filled(dir.path());
        assert!(!dir.path().join(marker).exists(), "a clean life leaves none");
        std::fs::write(dir.path().join(marker), "left").unwrap();
        assert_rebuilt(dir.path(), marker);
        assert!(!dir.path().join(marker).exists());
    }
}

#[test]
fn damaged_files_drop_the_index_or_are_noticed_and_never_end_the_process() {
    let template = tempfile::tempdir().unwrap();
    filled(template.path());
    let source = template.path().join("db").join("db");
    let bytes = std::fs::read(&source).unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    let mut dropped = 0;
    for nth in 0..24 {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("db")).unwrap();
        for name in ["conf", "db"] {
            std::fs::copy(template.path().join("db").join(name), dir.path().join("db").join(name)).unwrap();
        }
        let mut changed = bytes.clone();
        let at = used * nth / 24;
        match nth % 3 {
            0 => changed[at] ^= 0x10,
            1 => changed[at..(at + 4_096).min(used)].fill(0),
            _ => changed.truncate(at),
        }
        std::fs::write(dir.path().join("db").join("db"), changed).unwrap();
        let running = HistoryArchive::new(dir.path(), HistoryConfig::default());
        running.add(&batch(201));
        let page = running.reservation(id(402)).unwrap();
        assert_eq!(page.records, [record(402)]);
        for revision in page.complete_from_revision..=page.indexed_revision {
            if revision % 2 == 0 {
                let found = running.reservation(id(revision)).unwrap();
                assert_eq!(found.records, [record(revision)], "change {nth}: said to be complete");
            }
        }
        dropped += running.dropped();
        running.close();
    }
    assert!(dropped > 0, "no damage was ever noticed");
}

#[test]
fn other_files_damaged_drop_it_too() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path());
    std::fs::write(dir.path().join("db").join("conf"), b"nothing that sled would write here").unwrap();
    assert_rebuilt(dir.path(), "conf");
}
