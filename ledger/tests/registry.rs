//! The registry against a plain map that forgets nothing, and its bounds.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::limits::*;
use holdfast_ledger::registry::{Entry, EntryKey, EntryValue, WriteEntry, WriteId, Written};
use holdfast_ledger::rules::REGISTRY;
use holdfast_ledger::{Answer, Book, Command, EntryHeader, Record, Refusal};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

fn apply(book: &mut Book, stamp_ms: u64, command: Command) -> Answer {
    let index = book.applied().0 + 1;
    let header =
        EntryHeader { index, term: 1, stamp_ms, epoch_bounds: Vec::new(), rules_version: Some(REGISTRY) };
    book.apply_entry(&header, &[command]).remove(0)
}

fn send(book: &mut Book, now_ms: u64, write: &WriteEntry) -> Result<Written, Refusal> {
    match apply(book, now_ms, Command::WriteEntry(Box::new(write.clone()))) {
        Answer::Written(written) => Ok(*written),
        Answer::Refused(refusal) => Err(refusal),
        other => panic!("{other:?}"),
    }
}

fn key(space: &str, tenant: &str, name: &str) -> EntryKey {
    EntryKey { space: space.into(), tenant: tenant.parse().ok(), name: name.into() }
}

fn plain(entry: Entry) -> (u64, EntryValue) {
    (entry.version, entry.value)
}

#[test]
fn the_registry_is_a_map_with_versions() {
    let mut met = BTreeSet::new();
    for seed in 0..30 {
        let (mut random, mut now_ms) = (ChaCha8Rng::seed_from_u64(seed), 1_000);
        let (mut book, mut replica) = (Book::new(), Book::new());
        let mut map = BTreeMap::<EntryKey, (u64, EntryValue)>::new();
        let (mut sent, mut applied) = (Vec::<WriteEntry>::new(), Vec::<(EntryKey, u128, u64)>::new());
        for revision in 1..400 {
            now_ms += random.random_range(0..3);
            let is_live = |value: &EntryValue| value.ends_at_ms.is_none_or(|end_ms| end_ms > now_ms);
            map.retain(|_, (_, value)| is_live(value));
            let mut pick = |all: &[&'static str]| all[random.random_range(0..all.len())];
            let entry_key = key(pick(&["a", "ab"]), pick(&["", "acme", "b"]), pick(&["1", "2"]));

            for (all_tenants, tenant) in [(true, None), (false, entry_key.tenant.clone())] {
                let (mut next, mut listed) =
                    (Some(EntryKey { name: "".into(), tenant, ..entry_key.clone() }), Vec::new());
                while let Some(after) = next {
                    let page;
                    (page, next) = book.entries_after(&after, all_tenants, random.random_range(1..4), now_ms);
                    listed.extend(page.into_iter().map(|entry| (entry.key.clone(), plain(entry))));
                }
                let is_listed = |key: &EntryKey| {
                    key.space == entry_key.space && (all_tenants || key.tenant == entry_key.tenant)
                };
                assert_eq!(
                    listed,
                    Vec::from_iter(map.clone().into_iter().filter(|(key, _)| is_listed(key))),
                    "seed {seed}"
                );
            }

            let ends_at_ms = random.random_bool(0.4).then(|| now_ms + random.random_range(0..60));
            sent.push(WriteEntry {
                expected: map
                    .get(&entry_key)
                    .map(|(version, _)| *version)
                    .filter(|_| random.random_bool(0.9)),
                key: entry_key,
                value: random
                    .random_bool(0.6)
                    .then(|| EntryValue { bytes: [random.random::<u8>()].into(), ends_at_ms }),
                write: WriteId { id: revision.into(), deadline_ms: now_ms + random.random_range(0..60) },
                by_operator: false,
                event: None,
            });
            let back = if random.random_bool(0.4) { random.random_range(1..40) } else { 1 };
            let write = &sent[sent.len().saturating_sub(back)];
            let written = send(&mut book, now_ms, write).unwrap();
            let (present, last) =
                (map.get(&write.key).cloned(), applied.iter().rfind(|(key, ..)| *key == write.key));
            let fits = present.as_ref().map(|(version, _)| *version) == write.expected;
            let (case, is_right) = if write.write.deadline_ms <= now_ms {
                ("late", written == Written::Late)
            } else if let Some((.., version)) = last.filter(|(_, id, _)| *id == write.write.id) {
                ("repeat", written == Written::Done(*version))
            } else if !fits || applied.iter().any(|(_, id, _)| *id == write.write.id) {
                let is_right =
                    matches!(&written, Written::Conflict(entry) if entry.clone().map(plain) == present);
                (if fits { "absent again" } else { "conflict" }, is_right)
            } else {
                if map.remove(&write.key).is_some() || write.value.is_some() {
                    applied.push((write.key.clone(), write.write.id, revision));
                }
                map.extend(write.value.clone().map(|value| (write.key.clone(), (revision, value))));
                ("done", written == Written::Done(revision))
            };
            assert!(is_right, "seed {seed}, revision {revision}: {case}, but {written:?}");
            met.insert(case);

            assert_eq!(send(&mut replica, now_ms, write), Ok(written));
            replica = Book::restore(replica.snapshot().records()).unwrap();
            assert!(book.audit().ok && replica.digest() == book.digest(), "seed {seed}");
        }
        apply(&mut book, now_ms + 60, Command::Tick);
        assert_eq!(rows(&mut book), map.values().filter(|(_, value)| value.ends_at_ms.is_none()).count());
    }
    assert_eq!(met.len(), 5, "{met:?}");
}

fn rows(book: &mut Book) -> usize {
    book.snapshot().records().filter(|record| matches!(record, Record::Entry(_))).count()
}

#[test]
fn a_full_space_of_the_registry_refuses_only_new_entries_and_empties_bit_by_bit() {
    let value = |bytes: usize| Some(EntryValue { bytes: vec![7; bytes].into(), ends_at_ms: Some(9) });
    // Each row counts 32 KiB, so a space has room for 4 096.
    let (mut book, large) = (Book::new(), value((32 << 10) - REGISTRY_ROW_BYTES - 5));
    let new = |book: &Book, space: &str, tenant: &str| WriteEntry {
        key: key(space, tenant, &format!("{:05}", book.revision())),
        expected: None,
        value: large.clone(),
        write: WriteId { id: book.revision().into(), deadline_ms: 9 },
        by_operator: false,
        event: None,
    };
    let (share, full) =
        (Refusal::OverShare { ceiling: "registry" }, Refusal::Overloaded { ceiling: "registry" });
    for (tenant, by_operator, taken, refusal) in [
        ("acme", false, 2_049, &share),
        ("b", false, 410, &share),
        ("", false, 1_637, &full),
        ("acme", true, 256, &full),
    ] {
        for count in 0..=taken {
            let write = WriteEntry { by_operator, ..new(&book, "work", tenant) };
            assert_eq!(
                send(&mut book, 1, &write).err().as_ref(),
                (count == taken).then_some(refusal),
                "{tenant} {count}"
            );
        }
    }
    for (name, version, value) in [("00000", 1, value(REGISTRY_VALUE_BYTES_MAX)), ("00001", 2, None)] {
        let write = WriteEntry {
            key: key("work", "acme", name),
            expected: Some(version),
            value,
            ..new(&book, "", "")
        };
        assert_eq!(send(&mut book, 1, &write), Ok(Written::Done(book.revision())));
    }
    for spaces in 1..=REGISTRY_SPACES_MAX {
        let write = new(&book, &"s".repeat(spaces), "acme");
        assert_eq!(send(&mut book, 1, &write).is_ok(), spaces < REGISTRY_SPACES_MAX);
    }
    for made in 0..=REGISTRY_CREATIONS_MAX {
        let ended = Some(EntryValue { bytes: [].into(), ends_at_ms: Some(1) });
        let write = WriteEntry { key: key("s", "", "again"), value: ended, ..new(&book, "", "") };
        assert_eq!(send(&mut book, 1, &write).is_ok(), made < REGISTRY_CREATIONS_MAX);
    }
    for (name, bytes) in [(0, 1), (REGISTRY_NAME_BYTES_MAX + 1, 1), (1, REGISTRY_VALUE_BYTES_MAX + 1)] {
        let write =
            WriteEntry { key: key("s", "", &"n".repeat(name)), value: value(bytes), ..new(&book, "", "") };
        assert_matches!(send(&mut book, 1, &write), Err(Refusal::Invalid { .. }));
    }

    let before = rows(&mut book);
    assert_matches!(apply(&mut book, 9, Command::Tick), Answer::Ticked { more: true, .. });
    assert_eq!(rows(&mut book), before - REGISTRY_FORGOTTEN_PER_ENTRY);
    assert_eq!(book.entry(&key("work", "acme", "02000"), 0), None);
    while matches!(apply(&mut book, 9, Command::Tick), Answer::Ticked { more: true, .. }) {}
    assert!(rows(&mut book) == 0 && book.audit().ok);
}
