//! The disk for tests with real processes: it loses, refuses and fails as ordered.

use std::io::ErrorKind;
use std::sync::Arc;

use holdfast_node::storage::{Disk, RealDisk};
use holdfast_node::testing::faulty_disk::TestDisk;

#[test]
fn writes_reach_the_disk_when_they_are_synced_and_not_before() {
    let dir = tempfile::tempdir().unwrap();
    let (data, orders) = (dir.path().join("data"), dir.path().join("orders"));
    let disk = TestDisk::new(Arc::new(RealDisk::new(&data).unwrap()), orders.clone());
    let on_disk = || std::fs::read(data.join("f")).unwrap();
    let file = disk.create("f").unwrap();
    file.write_at(0, b"one").unwrap();
    assert_eq!(on_disk(), b"one");

    std::fs::write(&orders, "lose").unwrap();
    file.write_at(3, b"two").unwrap();
    file.write_at(8, b"three").unwrap();
    file.write_at(4, b"WO").unwrap();
    assert_eq!((on_disk(), file.size().unwrap()), (b"one".to_vec(), 13));
    let mut buffer = [9; 16];
    assert_eq!(file.read_at(1, &mut buffer).unwrap(), 12);
    assert_eq!(&buffer[..12], b"netWO\0\0three");
    assert_eq!(file.read_at(20, &mut buffer).unwrap(), 0);
    file.sync().unwrap();
    assert_eq!(on_disk(), b"onetWO\0\0three");

    file.write_at(0, b"lost").unwrap();
    drop(file);
    assert_eq!(on_disk(), b"onetWO\0\0three");
}

#[test]
fn a_full_and_a_broken_disk_refuse_writes_until_the_order_is_withdrawn() {
    let dir = tempfile::tempdir().unwrap();
    let orders = dir.path().join("orders");
    let disk = TestDisk::new(Arc::new(RealDisk::new(dir.path().join("data")).unwrap()), orders.clone());
    let file = disk.create("f").unwrap();
    for (word, kind) in [("full\n", ErrorKind::StorageFull), ("fail", ErrorKind::Other)] {
        std::fs::write(&orders, word).unwrap();
        assert_eq!(file.write_at(0, b"x").unwrap_err().kind(), kind);
        assert_eq!(file.sync().unwrap_err().kind(), kind);
        assert_eq!(disk.create("g").err().map(|error| error.kind()), Some(kind));
    }
    std::fs::remove_file(&orders).unwrap();
    file.write_at(0, b"x").unwrap();
    file.sync().unwrap();
}
