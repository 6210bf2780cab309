//! Tests with damaged files.

use std::fs;
use std::path::Path;

use super::{aside, entries, forget, log, put};
use crate::admission::engine::journal::entries::Entries;
use crate::admission::engine::journal::store::Store;

fn open(dir: &Path) -> Entries {
    Store::open(dir, None).unwrap().entries().clone()
}

/// Writes twice. Returns the length of the file and its entries after the first write, then the whole file and its entries.
fn write_twice(dir: &Path) -> ((usize, Entries), (Vec<u8>, Entries)) {
    let mut store = Store::open(dir, None).unwrap();
    for change in [put("a", "1"), put("b", "2")] {
        store.add(change);
    }
    store.write().unwrap();
    let first = (fs::read(log(dir)).unwrap().len(), store.entries().clone());
    for change in [put("a", "3"), forget("b"), put("c", "4")] {
        store.add(change);
    }
    store.write().unwrap();
    (first, (fs::read(log(dir)).unwrap(), store.entries().clone()))
}

#[test]
fn a_last_write_that_was_torn_anywhere_takes_nothing_else_with_it() {
    let dir = tempfile::tempdir().unwrap();
    let ((length, before), (file, after)) = write_twice(dir.path());
    assert_eq!(open(dir.path()), after);
    for cut in length..file.len() {
        let (zeros_before, zeros_behind) = (vec![0; cut - length], vec![0; file.len() - cut]);
        let torn = [
            file[..cut].to_vec(),
            // The file has its new length, but only the front or the back of the write has reached the device.
            [&file[..cut], &zeros_behind].concat(),
            [&file[..length], &zeros_before, &file[cut..]].concat(),
        ];
        for (nth, torn) in torn.iter().enumerate() {
            fs::write(log(dir.path()), torn).unwrap();
            let wanted = if *torn == file { &after } else { &before };
            assert_eq!(open(dir.path()), *wanted, "cut at {cut}, case {nth}");
            // Opening it again gives the same.
            assert_eq!(open(dir.path()), *wanted, "cut at {cut}, case {nth}, again");
        }
    }
    assert!(aside(dir.path()).is_empty());
}

#[test]
fn a_flipped_bit_is_told_of_wherever_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let (_, (file, all)) = write_twice(dir.path());
    // Opened and closed without a failure: the log ends with an empty frame.
    Store::open(dir.path(), None).unwrap().write().unwrap();
    let ended = fs::read(log(dir.path())).unwrap();
    let empty_frame = 12;
    for at in 0..ended.len() {
        let mut flipped = ended.clone();
        flipped[at] ^= 1 << (at % 8);
        fs::write(log(dir.path()), &flipped).unwrap();
        let found = open(dir.path());
        if at < ended.len() - empty_frame {
            assert_eq!(found, Entries::default(), "byte {at}");
            let aside = aside(dir.path());
            assert_eq!(aside.len(), 1, "byte {at}");
            assert_eq!(fs::read(&aside[0]).unwrap(), flipped, "byte {at}");
            fs::remove_file(&aside[0]).unwrap();
        } else {
            assert_eq!(found, all, "byte {at}: only the last, empty frame is broken");
        }
    }
    // A log is renamed only after its header was synced, so a shorter file is damaged.
    for cut in [0, 10, 19] {
        fs::write(log(dir.path()), &file[..cut]).unwrap();
        assert_eq!((open(dir.path()), aside(dir.path()).len()), (Entries::default(), 1), "{cut}");
        fs::remove_file(&aside(dir.path())[0]).unwrap();
    }
}

#[test]
fn a_newer_format_is_refused_by_name_and_left_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let (_, (mut file, _)) = write_twice(dir.path());
    file[4] = 3;
    let checksum = crc32c::crc32c(&file[..16]).to_le_bytes();
    file[16..20].copy_from_slice(&checksum);
    fs::write(log(dir.path()), &file).unwrap();
    let refused = Store::open(dir.path(), None).err().unwrap().to_string();
    assert!(refused.contains("has the format 3"), "{refused}");
    assert_eq!(fs::read(log(dir.path())).unwrap(), file);
}

#[test]
fn what_is_forgotten_gives_its_room_back() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = Store::open(dir.path(), None).unwrap();
    store.add(put("stays", "1"));
    let (value, mut longest) = (vec![7; 100_000], 0);
    for nth in 0..100 {
        for key in 0..5 {
            store.add(put(&format!("{nth}-{key}"), value.clone()));
        }
        store.write().unwrap();
        for key in 0..5 {
            store.add(forget(&format!("{nth}-{key}")));
        }
        store.compact_if_needed().unwrap();
        longest = longest.max(fs::metadata(log(dir.path())).unwrap().len());
    }
    store.write().unwrap();
    drop(store);
    // 50 million bytes were written.
    assert!((15 << 20..17 << 20).contains(&longest), "{longest}");
    assert_eq!(open(dir.path()), entries([put("stays", "1")]));
}
