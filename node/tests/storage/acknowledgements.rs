//! The file with what the members have acknowledged.

use holdfast_node::storage::acknowledgements::{Acknowledged, load, save};
use holdfast_node::storage::log::{EntryKind, Log, LogConfig, LogEntry, LogPosition};
use holdfast_node::testing::sim_disk::{Loss, SimDisk, SplitMix};

fn at(term: u64, index: u64) -> LogPosition {
    LogPosition { term, leader_node: 0, index }
}

fn random(random: &mut SplitMix) -> Acknowledged {
    let members = random.below(6);
    (0..members).map(|_| (random.next_u64(), at(random.next_u64(), random.next_u64()))).collect()
}

#[test]
fn what_was_saved_is_loaded_and_anything_else_counts_as_nothing() {
    for seed in holdfast_seeds::below(200) {
        let mut seeded = SplitMix::new(seed);
        let known = random(&mut seeded);
        let disk = SimDisk::new();
        assert_eq!(load(&disk).unwrap(), Acknowledged::new());
        save(&disk, &random(&mut seeded)).unwrap();
        save(&disk, &known).unwrap();
        assert_eq!(load(&disk).unwrap(), known, "seed {seed}");

        let size = disk.contents("witness").unwrap().len() as u64;
        let damaged = disk.copy().unwrap();
        let (byte, bit) = (seeded.below(size), seeded.below(8) as u8);
        assert!(damaged.flip_bit("witness", byte, bit));
        assert_eq!(load(&damaged).unwrap(), Acknowledged::new(), "seed {seed}: bit {bit} of byte {byte}");
        assert!(disk.cut("witness", seeded.below(size)));
        assert_eq!(load(&disk).unwrap(), Acknowledged::new(), "seed {seed}: cut");
        // Such a file is replaced.
        save(&disk, &known).unwrap();
        assert_eq!(load(&disk).unwrap(), known);
    }
}

#[test]
fn a_file_of_a_newer_format_or_a_huge_one_counts_as_nothing() {
    let disk = SimDisk::new();
    save(&disk, &Acknowledged::from([(2, at(1, 5))])).unwrap();
    disk.edit("witness", |file| {
        let body = "holdfast witness 2\nmember 2 term 1 index 5\n";
        *file = format!("{body}crc32c {:08x}\n", crc32c::crc32c(body.as_bytes())).into_bytes();
        true
    });
    assert_eq!(load(&disk).unwrap(), Acknowledged::new());
    disk.edit("witness", |file| {
        file.resize(1 << 20, b'x');
        true
    });
    assert_eq!(load(&disk).unwrap(), Acknowledged::new());
}

#[test]
fn the_power_may_go_at_any_call_of_a_save() {
    let (before, after) = (Acknowledged::from([(2, at(1, 5))]), Acknowledged::from([(2, at(1, 6))]));
    let clean = SimDisk::new();
    save(&clean, &before).unwrap();
    let calls = clean.calls();
    for nth in 1..=calls {
        for loss in [Loss::All, Loss::Suffix, Loss::Random, Loss::Nothing] {
            for seed in holdfast_seeds::below(8) {
                let disk = SimDisk::new();
                save(&disk, &before).unwrap();
                disk.crash_at(nth, seed % 2 == 0);
                save(&disk, &after).unwrap_err();
                disk.reboot(loss, seed);
                let found = load(&disk).unwrap();
                assert!([&before, &after].contains(&&found), "call {nth}, {loss:?}, seed {seed}: {found:?}");
                save(&disk, &after).unwrap();
                assert_eq!(load(&disk).unwrap(), after);
            }
        }
    }
}

/// A crash between the removal of entries and the next append must not look as if the entries were never there.
#[test]
fn the_log_remembers_what_a_leader_removed() {
    let disk = SimDisk::new();
    let open = || Log::open(std::sync::Arc::new(disk.clone()), LogConfig::default()).unwrap();
    let (log, mut worker) = open();
    let entry =
        |index| LogEntry { position: at(6, index), kind: EntryKind::Blank, payload: Default::default() };
    log.append((0..10).map(entry).collect(), None).unwrap();
    log.truncate_after(Some(at(6, 4)), None).unwrap();
    worker.run_once().unwrap();
    assert_eq!(log.dropped(), None);
    disk.crash();
    drop((log, worker));
    disk.reboot(Loss::All, 1);
    let (log, _worker) = open();
    assert_eq!((log.bounds().unwrap().last, log.dropped()), (Some(at(6, 4)), Some(at(6, 9))));
}
