//! Faults of a machine's disk.

use std::io;
use std::time::Duration;

use holdfast_node::storage::Disk;
use holdfast_node::testing::SimDisk;
use holdfast_node::testing::sim_disk::Loss;
use openraft_rt::AsyncRuntime;

use super::Sim;
use super::world::World;

/// How long a node may take to notice a failed write.
const NOTICED_WITHIN: Duration = Duration::from_secs(1);

/// How long a node may take to write a snapshot and to purge the log behind it.
const PURGED_WITHIN: Duration = Duration::from_secs(2);

/// How long a node may take to end after a failed write.
const ENDS_WITHIN: Duration = Duration::from_millis(100);

/// Bytes of the log's last frame after a clean stop. No later frame shows that it was durable, so its damage looks like a torn
/// write.
const LAST_FRAME_BYTES: u64 = 40;

impl World {
    /// A node with a bad disk may end, but must say that the disk is the reason.
    pub(super) fn note_end(&self, node: u64, why: &str) {
        let has_bad_disk = self.with_host(node, |host| {
            host.has_ended = host.has_bad_disk;
            host.has_bad_disk
        });
        if has_bad_disk != Some(true) {
            self.mishap(format!("node {node} failed: {why}"));
        } else if !["disk", "simulated", "is damaged"].iter().any(|word| why.contains(word)) {
            self.mishap(format!("node {node} has a bad disk, and ended for another reason: {why}"));
        }
    }

    /// Allows a node to end by itself, because its disk has a fault. Ends with [`World::restart_if_ended`].
    pub fn expect_end(&self, node: u64) {
        self.with_host(node, |host| host.has_bad_disk = true);
    }

    /// Whether a node has ended by itself because of its disk.
    pub fn has_ended(&self, node: u64) -> bool {
        self.with_host(node, |host| host.has_ended) == Some(true)
    }

    /// Repairs the disk. If the node had ended, starts it again. The machine had power all the time.
    pub async fn restart_if_ended(&self, node: u64) {
        self.disk(node).mend();
        // A node that has met the fault may still be about to end.
        Sim::sleep(ENDS_WITHIN).await;
        if self.has_ended(node) {
            let taken = self.cluster().take_node(node);
            self.cluster().network().unplug(node);
            if let Some((machine, handle)) = taken {
                machine.run(async move { handle.abandon().await }).await;
            }
        }
        self.with_host(node, |host| (host.has_bad_disk, host.has_ended) = (false, false));
        self.ensure_up(node).await;
    }
}

/// Leaves only `room` bytes free. The node ends when the disk is full, and starts again when there is room.
pub(super) async fn fill(world: &World, node: u64, room: u64, lasts: Duration) {
    world.expect_end(node);
    let disk = world.disk(node);
    disk.set_capacity(Some(disk.used() + room));
    world.wait_until(lasts, || world.has_ended(node)).await;
    world.restart_if_ended(node).await;
}

/// Fails the `nth` disk operation that changes data, or the next sync if `nth` is `None`. The node ends and starts
/// again.
pub(super) async fn fail_a_write(world: &World, node: u64, nth: Option<u64>) {
    world.expect_end(node);
    match nth {
        Some(nth) => world.disk(node).fail_nth(nth, io::ErrorKind::Other),
        None => world.disk(node).fail_next_sync(),
    }
    world.wait_until(NOTICED_WITHIN, || world.has_ended(node)).await;
    world.restart_if_ended(node).await;
}

/// Takes a follower down for the time `down`. When it returns, the leader's next disk read goes wrong, usually while it
/// reads what the follower has missed. The leader may end, and is then started again.
///
/// With `in_snapshot`, the leader first purges its log, so that the follower needs a snapshot. With `is_changed`, the
/// read returns a changed bit instead of an error.
pub(super) async fn fail_a_read(
    world: &World,
    follower: u64,
    down: Duration,
    in_snapshot: bool,
    is_changed: bool,
) {
    let Some((leader, follower)) = world.leader_and_another(follower) else { return };
    let follower_applied = world.applied_index(follower);
    world.crash(follower, Loss::All).await;
    Sim::sleep(down).await;
    if in_snapshot && let Some((_, handle)) = world.handle(leader) {
        handle.begin_snapshot().await;
        world.wait_until(PURGED_WITHIN, || handle.status().purged_index > follower_applied).await;
    }
    world.expect_end(leader);
    if is_changed {
        world.disk(leader).change_next_read();
    } else {
        world.disk(leader).fail_next_read();
    }
    world.ensure_up(follower).await;
    world.wait_until(NOTICED_WITHIN, || world.has_ended(leader)).await;
    world.restart_if_ended(leader).await;
}

/// Changes a bit of a stopped node. The node must refuse to start. Then restores the file.
pub(super) async fn flip_a_bit(world: &World, node: u64, in_snapshot: bool, at: u64) {
    world.stop(node).await;
    let disk = world.disk(node);
    if let Some((path, byte)) = choose(&disk, in_snapshot, at) {
        let flip = || disk.flip_bit(&path, byte, (at % 8) as u8);
        flip();
        match world.boot(node).await {
            Err(error) if error.to_string().contains("Nothing was changed") => {}
            Err(error) => world.mishap(format!(
                "node {node} does not say that {path} is damaged at byte {byte}, but: {error}"
            )),
            Ok(()) => {
                world.mishap(format!("node {node} started, although {path} is damaged at byte {byte}"));
                world.stop(node).await;
            }
        }
        flip();
    }
    world.ensure_up(node).await;
}

/// Chooses a byte of the newest snapshot or of the log by the random number `at`. Returns the file and the offset.
fn choose(disk: &SimDisk, in_snapshot: bool, at: u64) -> Option<(String, u64)> {
    let files = |dir: &str| {
        let names = disk.list(dir).unwrap_or_default();
        names.into_iter().map(|name| format!("{dir}/{name}")).collect::<Vec<_>>()
    };
    let newest = files("snapshots").into_iter().rfind(|path| path.ends_with(".snap"));
    let (paths, spared) = match newest.filter(|_| in_snapshot) {
        Some(newest) => (vec![newest], 0),
        None => (files("log"), LAST_FRAME_BYTES),
    };
    let size = |path: &String| disk.contents(path).map_or(0, |bytes| bytes.len() as u64);
    let total = paths.iter().map(size).sum::<u64>().saturating_sub(spared);
    let mut byte = at.checked_rem(total)?;
    for path in paths {
        let size = size(&path);
        if byte < size {
            return Some((path, byte));
        }
        byte -= size;
    }
    None
}
