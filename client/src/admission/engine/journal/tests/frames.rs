//! Tests of the file format: with golden bytes that the code under test did not make, and with random ones.

use std::assert_matches;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{entries, forget, put};
use crate::admission::engine::journal::Space;
use crate::admission::engine::journal::entries::{Change, Entries};
use crate::admission::engine::journal::format::{
    Contents, FRAME_HEADER_BYTES, FileId, HEADER_BYTES, ReadError, close_frame, encode_change, encode_header,
    read,
};

const ID: FileId = FileId(0x0807_0605_0403_0201);
const GOLDEN: &str = include_str!("../../../../../tests/golden/journal-2.hex");

/// The bytes of a listing: hexadecimal digits, with `#` comments ignored.
fn listing(text: &str) -> Vec<u8> {
    let digits: String = text.lines().map(|line| line.split('#').next().unwrap().trim()).collect();
    hex::decode(digits).unwrap()
}

fn append(file: &mut Vec<u8>, changes: &[Change]) {
    let mut frame = vec![0; FRAME_HEADER_BYTES];
    for change in changes {
        encode_change(&mut frame, change.space, &change.key, change.value.as_deref());
    }
    close_frame(&mut frame, ID, file.len() as u64);
    file.extend(frame);
}

#[test]
fn stored_bytes_do_not_change_by_accident() {
    let mut file = encode_header(ID).to_vec();
    let other =
        |value: Option<&str>| Change { space: Space(2), key: b"k".into(), value: value.map(Into::into) };
    append(&mut file, &[put("key", "value"), other(Some(""))]);
    append(&mut file, &[other(None), put("key", "other")]);
    append(&mut file, &[]);
    assert_eq!(file, listing(GOLDEN));
    assert_eq!(read(&file), Ok(Contents { entries: entries([put("key", "other")]), torn_bytes: 0 }));
}

/// Makes a file of random frames. Returns it with the end of each frame and the entries up to there.
fn random_file(random: &mut ChaCha8Rng) -> (Vec<u8>, Vec<(usize, Entries)>) {
    let (mut file, mut held) = (encode_header(ID).to_vec(), Entries::default());
    let mut ends = vec![(file.len(), held.clone())];
    for _ in 0..random.random_range(1..6) {
        let changes: Vec<Change> = (0..random.random_range(0..5))
            .map(|_| match (random.random_range(0..6).to_string(), random.random_range(0..3)) {
                (key, 0) => forget(&key),
                // A value that looks like a frame must not be taken for one.
                (key, 1) => put(&key, file.clone()),
                (key, _) => put(&key, vec![random.random(); random.random_range(0..50)]),
            })
            .collect();
        append(&mut file, &changes);
        for change in changes {
            held.apply(change);
        }
        ends.push((file.len(), held.clone()));
    }
    (file, ends)
}

#[test]
fn whatever_is_overwritten_is_cut_off_at_the_end_and_damage_elsewhere() {
    let (mut torn, mut damaged) = (0, 0);
    for seed in 0..3_000 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let (written, ends) = random_file(&mut random);
        let mut file = written.clone();
        let from = random.random_range(0..file.len());
        let to = random.random_range(from..=file.len().min(from + 60));
        let fill: Option<u8> = random.random_bool(0.5).then_some(0);
        file[from..to].fill_with(|| fill.unwrap_or_else(|| random.random()));

        let is_whole = |from: usize, to: usize| file[from..to] == written[from..to];
        let frames: Vec<bool> = ends.windows(2).map(|pair| is_whole(pair[0].0, pair[1].0)).collect();
        let whole = frames.iter().take_while(|is_whole| **is_whole).count();
        let found = read(&file);
        if !is_whole(0, HEADER_BYTES) || frames[whole..].contains(&true) {
            damaged += 1;
            assert_matches!(found, Err(ReadError::Damaged(_)), "seed {seed}: {found:?}");
        } else {
            let (end, entries) = ends[whole].clone();
            torn += usize::from(end < file.len());
            assert_eq!(found, Ok(Contents { entries, torn_bytes: file.len() - end }), "seed {seed}");
        }
    }
    assert!(torn > 300 && damaged > 300, "{torn} {damaged}");
}

#[test]
fn a_frame_of_anything_is_read_or_refused() {
    for seed in 0..3_000 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut frame = vec![0; FRAME_HEADER_BYTES];
        // Small numbers, so that many tags and lengths are valid.
        frame.extend((0..random.random_range(0..40)).map(|_| random.random_range(0..4_u8)));
        let mut file = encode_header(ID).to_vec();
        close_frame(&mut frame, ID, file.len() as u64);
        file.extend(frame);
        let found = read(&file);
        let is_known = matches!(found, Ok(Contents { torn_bytes: 0, .. }) | Err(ReadError::Damaged(_)));
        assert!(is_known, "seed {seed}: {found:?}");
    }
}
