//! Members that alone have rows of the usage record.

use std::sync::Arc;

use holdfast_node::storage::RealDisk;
use holdfast_node::storage::usage::{Appender, Block, SegmentBounds, Segments};

use super::*;

/// A member whose first rows are in no log any more, and a node that cannot finish their copy.
fn old_and_new() -> (Member, Member) {
    let (old, new) = (Member::start(1, SNAPSHOTS), Member::start(2, "storage = { hang_ms = 600000 }\n"));
    old.book(40);
    crate::common::node::until_purged(&old.folder.path().join("data"));
    new.order_disk("hang usage");
    (old, new)
}

#[test]
fn a_removal_waits_until_another_member_has_all_rows() {
    let (old, new) = old_and_new();
    let run = |words: &[&str]| {
        let mut command = program();
        command.args(["--endpoints", new.node.address(), "--deadline", "30s"]).args(words);
        Node::spawn(command)
    };
    old.succeeds(&["member", "add", "2", "--peer", &new.peer, "--no-wait"]);
    let mut adding = run(&["member", "add", "2", "--peer", &new.peer]);
    adding.logs("rows of the usage record");
    doctor_finds(&old.node, "warning", "rows of the usage record");
    let mut removing = run(&["member", "remove", "1"]);
    removing.logs("--lose-rows");
    assert_eq!(old.succeeds(&["member", "list"])["members"].as_array().unwrap().len(), 2);
    new.order_disk("");
    assert_eq!((adding.ended().code, removing.ended().code), (0, 0));
    new.succeeds(&["usage", "verify"]);
}

#[test]
fn rows_are_lost_only_on_demand_and_doctor_says_so() {
    let (old, new) = old_and_new();
    let mut replace = vec!["member", "replace", "1", "--with", "2", "--peer", &new.peer, "--no-wait"];
    old.succeeds(&replace);
    until("the new node votes", || old.succeeds(&replace)["voter"] == true);
    assert_eq!(old.succeeds(&replace)["done"], false);
    replace[7] = "--lose-rows";
    assert_eq!(new.succeeds(&replace)["done"], true);
    doctor_finds(&new.node, "problem", "rows of the usage record");
}

#[test]
fn a_lower_maximum_frees_a_full_disk_at_the_start() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    site.start(&["--bootstrap"]).stop();
    let open = || Arc::new(Segments::open(Arc::new(RealDisk::new(&site.data).unwrap())).unwrap());
    let mut appender = Appender::new(open(), SegmentBounds { bytes: 1, age_ms: u64::MAX });
    for number in 1..100 {
        let mut block = Block::at(number);
        block.push_message(number, |out| out.extend((0..4_000).flat_map(|_| rand::random::<[u8; 8]>())));
        appender.append(&block).unwrap();
    }
    let (full, lower, before) =
        ("--set=storage.free_bytes_min=1125899906842624", "--set=usage.bytes_max=1048576", open().bytes());
    site.refused(&[full]);
    site.refused(&[full, lower, "--set=cluster_id=another"]);
    assert!(open().bytes() == before && before > 3_000_000);
    site.refused(&[full, lower]);
    assert!((1_000_000..=1_048_576).contains(&open().bytes()), "{}", open().bytes());
}
