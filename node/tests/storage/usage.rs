//! Segments of the usage record: whatever happens to their files, a row is read as it was written or is known to be missing.

use std::sync::Arc;

use holdfast_ledger::ReservationId;
use holdfast_node::storage::usage::{Appender, Block, DaySums, Numbers, SegmentBounds, Segments};
use holdfast_node::storage::{Disk, RealDisk};
use holdfast_proto::field_writer::FieldWriter;
use holdfast_proto::usage::FieldSet;

const BOUNDS: SegmentBounds = SegmentBounds { bytes: 150, age_ms: u64::MAX };
const ALL: Numbers = 1..61;

fn block(numbers: Numbers) -> Block {
    let mut block = Block::at(numbers.start);
    for number in numbers {
        block.push_message(number, |out| out.extend_from_slice(format!("row {number}").as_bytes()));
    }
    block
}

/// Six blocks of ten rows. The last segment is open.
fn written() -> (tempfile::TempDir, Arc<dyn Disk>) {
    let dir = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(dir.path()).unwrap());
    let mut appender = Appender::new(open(&disk), BOUNDS);
    for first in ALL.step_by(10) {
        assert!(appender.append(&block(first..first + 10)).unwrap());
    }
    (dir, disk)
}

fn open(disk: &Arc<dyn Disk>) -> Arc<Segments> {
    Arc::new(Segments::open(disk.clone()).unwrap())
}

/// Reads every row. Returns those that are missing.
fn unreadable(segments: &Segments) -> Vec<u64> {
    let is_missing = |number: &u64| {
        let Some(block) = segments.read(*number).unwrap() else { return true };
        assert_eq!(block.read_rows(FieldSet::ALL).unwrap().get(*number), format!("row {number}").as_bytes());
        false
    };
    let missing: Vec<u64> = (segments.first_kept()..ALL.end).filter(is_missing).collect();
    assert!(segments.missing(ALL).into_iter().flatten().eq(missing.iter().copied()));
    missing
}

#[test]
fn a_damaged_byte_costs_one_block_and_a_copy_repairs_it() {
    for file in 0..3 {
        for offset in (0..170).step_by(7) {
            let (_dir, disk) = written();
            let file = disk.open(&format!("usage/{}", disk.list("usage").unwrap()[file])).unwrap();
            let mut byte = [0];
            assert_eq!(file.read_at(offset, &mut byte).unwrap(), 1);
            file.write_at(offset, &[!byte[0]]).unwrap();
            let segments = open(&disk);
            assert_eq!(unreadable(&segments).len(), 10, "at {offset}");
            // The other member has other blocks.
            let mut copier = Appender::new(segments.clone(), BOUNDS);
            for numbers in [1..25, 25..61] {
                _ = copier.append(&block(numbers)).unwrap();
            }
            assert_eq!((unreadable(&segments), unreadable(&open(&disk))), (vec![], vec![]));
        }
    }
}

#[test]
fn a_torn_tail_and_a_lost_file_are_missing_rows() {
    let (_dir, disk) = written();
    let names = disk.list("usage").unwrap();
    assert_eq!(
        names[1..],
        ["00000000000000000021-00000000000000000040.2.rows", "00000000000000000041.3.open"]
    );
    let last = disk.open(&format!("usage/{}", names[2])).unwrap();
    last.truncate(last.size().unwrap() - 1).unwrap();
    let segments = open(&disk);
    disk.remove(&format!("usage/{}", names[1])).unwrap();
    assert!(unreadable(&segments).into_iter().eq((21..41).chain(51..61)));
    assert_eq!(open(&disk).missing(ALL), [21..41, 51..61]);
}

#[test]
fn removed_rows_are_not_missing_and_do_not_come_back() {
    let (_dir, disk) = written();
    let segments = open(&disk);
    for _ in 0..2 {
        segments.remove_before(segments.oldest().unwrap().end).unwrap();
    }
    let segments = open(&disk);
    assert_eq!(
        (segments.first_kept(), unreadable(&segments), disk.list("usage").unwrap().len()),
        (41, vec![], 2)
    );
    assert!(!Appender::new(segments, BOUNDS).append(&block(ALL)).unwrap());
}

#[test]
fn the_head_of_a_block_stays() {
    let stored = block(5..7).encode().unwrap();
    assert_eq!(stored[..28], *b"HFU\x01\x05\0\0\0\0\0\0\0\x06\0\0\0\0\0\0\0\x02\0\0\0\x12\0\0\0");
    assert_eq!(zstd::bulk::decompress(&stored[40..], 100).unwrap(), b"\x05\0\0\0row 5\x05\0\0\0row 6");
}

/// Has each form of a column, two shapes, and each kind of base.
fn put_sample_row(out: &mut impl FieldWriter, number: u64) {
    let tenant = format!("tenant-{}", number % 3);
    let id = ReservationId::from_parts(1_000 * number, u128::from(number * number) << 60);
    out.put_fixed64(17, 9);
    out.put_varint(15, 1_000 * number + number % 2);
    out.put_bytes(2, tenant.as_bytes());
    if number != 8 {
        out.put_message(14, |out| {
            out.put_bytes(3, tenant.as_bytes());
            out.put_text_with_id(14, format!("gateway/{id}").as_bytes(), id);
        });
    }
}

#[test]
fn a_stored_block_of_columns_stays_readable() {
    let stored = concat!(
        "4846550205000000000000000c000000000000000800000008060000e1000000dbdd18523a5cc277433d28b52ffd2043",
        "a5010032040c12c01bc6ffa877d7aa2a2e6589903429654a01aaeb6ab3260440d1fc0fd28d3692ce7a09721856a84cbc",
        "5c5555a9eb05000404080909000d0d088927e7070100020002000200272708010101000001020301020308080074656e",
        "616e742d3274656e616e742d3074656e616e742d31050507000000000e0e070102000108676174657761792f1c1c07ff",
        "ffffffffffffffff01ffffffffffffffffff01010100000100010a0a07010101000001000001462128b52ffd2046c500",
        "0078078090018090010800b08080b0007003100020c923c302",
    );
    let block = Block::decode(hex::decode(stored).unwrap().into()).unwrap();
    let part = Block::decode(block.part(7..10).unwrap().encode().unwrap()).unwrap();
    for (block, numbers) in [(block, 5..13), (part, 7..10)] {
        assert_eq!(block.numbers(), numbers);
        let mut rows = block.read_rows(FieldSet::ALL).unwrap();
        for number in numbers {
            let mut expected = Vec::new();
            put_sample_row(&mut expected, number);
            assert_eq!(rows.get(number), expected);
        }
    }
}

#[test]
fn the_head_of_daily_sums_stays() {
    let sums = DaySums::encode(&(1..3), (4, 5), b"sums").unwrap();
    let numbers = [1_u64, 3, 4, 5].map(u64::to_le_bytes).concat();
    assert_eq!(sums.stored[..40], [&b"HFS\x01"[..], &numbers, &[4, 0, 0, 0]].concat());
    assert_eq!(zstd::bulk::decompress(&sums.stored[52..], 100).unwrap(), b"sums");
}
