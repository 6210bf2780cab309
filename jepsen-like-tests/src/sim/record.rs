//! The usage record of simulated nodes: damage to its segments, and what each node has in the end.
//!
//! A node copies missing rows from other nodes.

use std::time::Duration;

use holdfast_node::storage::Disk;
use holdfast_node::usage::{Reader, RowsError, Scan, Verifier};
use holdfast_proto::usage::{FieldSet, read_row};

use super::faults::Damage;
use super::liveness::CATCHES_UP_WITHIN;
use super::world::World;
use crate::record::{NodeRecord, RowFacts};

/// How long a node may take to write its rows for a snapshot.
const WRITTEN_WITHIN: Duration = Duration::from_secs(1);

impl World {
    /// The last row of a running node, if it can read all rows up to it. The node notices damage by this.
    fn last_row_if_complete(&self, node: u64) -> Option<u64> {
        let (_, handle) = self.handle(node)?;
        let record = handle.record();
        let mut next = 1;
        let kept = record.kept();
        if !record.missing(kept.clone()).is_empty() {
            return None;
        }
        while next < kept.end {
            next = record.block(next.max(kept.start)).ok()??.numbers().end;
        }
        Some(kept.end - 1)
    }

    /// Waits until another node has the rows of this one. False: none has. No cluster can keep rows of which all copies are lost.
    pub(super) async fn others_have_rows_of(&self, node: u64) -> bool {
        let last = self.handle(node).map_or(0, |(_, handle)| handle.record().kept().end - 1);
        let has_them = |other: u64| other != node && self.last_row_if_complete(other) >= Some(last);
        self.wait_until(CATCHES_UP_WITHIN, || self.nodes().into_iter().any(has_them)).await
    }

    /// The records of all running nodes, after they have had the time to copy what they lack.
    pub async fn records(&self) -> Vec<NodeRecord> {
        let is_whole = |node: u64| self.handle(node).is_none() || self.last_row_if_complete(node).is_some();
        // The checker names what is still missing then.
        self.wait_until(CATCHES_UP_WITHIN, || self.nodes().into_iter().all(is_whole)).await;
        self.nodes().into_iter().filter_map(|node| self.record(node)).collect()
    }

    fn record(&self, node: u64) -> Option<NodeRecord> {
        let (_, handle) = self.handle(node)?;
        let book = handle.replica().begin_snapshot();
        let mut record = NodeRecord { node, last: book.header().last_row, ..NodeRecord::default() };
        let mut reader = Reader::new(handle.record(), None);
        let read = || -> Result<Vec<String>, RowsError> {
            let mut verifier = Verifier::new(book, 1, 0..0);
            while verifier.step(&mut reader)? {}
            let mut scan = Scan::of_all(1..record.last + 1);
            while !scan.numbers.is_empty() {
                let step = reader.step(&mut scan, FieldSet::ALL, |number, bytes| {
                    record.rows.push(RowFacts::of(read_row(bytes, number, true)?));
                    Ok(true)
                });
                match step {
                    Err(RowsError::Lacks(_) | RowsError::Gone(_)) => scan.numbers.start += 1,
                    step => drop(step?),
                }
            }
            Ok(verifier.finish().0.problems)
        };
        record.problems = read().unwrap_or_else(|error| vec![error.to_string()]);
        Some(record)
    }
}

/// Damages a segment of a node, if another node has its rows. The node must go on, and copy what it has lost. The
/// random number `at` selects the segment, the byte and the bit.
pub(super) async fn damage(world: &World, node: u64, damage: Damage, is_stopped: bool, at: u64) {
    let Some((_, handle)) = world.handle(node) else { return };
    // Take a snapshot first. The rows are then in a segment, and the node cannot rebuild them from its log.
    let bytes = handle.record().bytes();
    handle.begin_snapshot().await;
    world.wait_until(WRITTEN_WITHIN, || handle.record().bytes() > bytes).await;
    drop(handle);
    if !world.others_have_rows_of(node).await {
        return;
    }
    if is_stopped {
        world.stop(node).await;
    }
    let disk = world.disk(node);
    let names = disk.list("usage").unwrap_or_default();
    if let Some(name) = at.checked_rem(names.len() as u64).map(|index| &names[index as usize]) {
        let path = format!("usage/{name}");
        let size = disk.contents(&path).map_or(0, |bytes| bytes.len() as u64);
        let byte = (at >> 16).checked_rem(size).unwrap_or(0);
        let is_done = match damage {
            Damage::FlippedBit => disk.flip_bit(&path, byte, (at >> 8) as u8) || size == 0,
            Damage::Cut => disk.cut(&path, byte),
            Damage::Deleted => disk.remove(&path).and_then(|()| disk.sync_dir("usage")).is_ok(),
        };
        if !is_done {
            world.mishap(format!("the simulation could not damage {path} of node {node}"));
        }
    }
    world.ensure_up(node).await;
}
