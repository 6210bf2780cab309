//! Disks that fail, hang, are full, lose data, are damaged, put back or lost.
//!
//! Each function here returns a text for the report that names the affected nodes. `Nemesis::kill` also starts the
//! nodes again.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;

use crate::torment::cluster::{ClusterError, io_error};
use crate::torment::nemesis::{Nemesis, TIMEOUT, name};
use crate::torment::run::RunError;

/// How long a node may take to notice its disk. Then it is killed.
const NOTICE: Duration = Duration::from_secs(5);

/// How long the others go on before a stopped node finds its data changed. The product promises to notice older data only if the
/// others know what the node had acknowledged, which a heartbeat tells them.
const KNOWN_TO_OTHERS: Duration = Duration::from_secs(2);

impl Nemesis<'_> {
    /// All nodes lose power. For the moment before, what they write stays unsynced in their memory.
    pub(in crate::torment) async fn cut_power(&mut self) -> Result<String, RunError> {
        let nodes = self.cluster.ids();
        for node in &nodes {
            self.cluster.order_disk(*node, Some("lose"))?;
        }
        self.wait(0.2..1.0).await;
        for node in &nodes {
            self.cluster.kill(*node)?;
            self.cluster.order_disk(*node, None)?;
        }
        self.kill(nodes).await
    }

    /// The disk refuses writes until the node has ended. Then there is room again, or another disk with the same data.
    pub(in crate::torment) async fn disturb_disk(&mut self, order: &str) -> Result<String, RunError> {
        let node = self.leader_or_any().await?;
        self.cluster.order_disk(node, Some(order))?;
        self.cluster.wait_for_end(node, NOTICE).await?;
        self.cluster.kill(node)?;
        self.cluster.order_disk(node, None)?;
        self.kill(vec![node]).await
    }

    /// The disk of a node hangs for longer than `storage.hang_ms`. Another node must lead and acknowledge writes before it works again.
    pub(in crate::torment) async fn hang_disk(&mut self) -> Result<String, RunError> {
        let node = self.leader_or_any().await?;
        self.cluster.order_disk(node, Some("hang"))?;
        self.wait(6.0..9.0).await;
        // The others are a quorum only if they reach each other.
        self.network.mend();
        let began = Instant::now();
        while self.cluster.wait_for_leader(self.client, TIMEOUT).await? == node {
            if began.elapsed() > TIMEOUT {
                return Err(ClusterError::TooLong("a leader with a working disk", TIMEOUT).into());
            }
            self.wait(0.1..0.2).await;
        }
        self.wait_for_write("a write while one disk hangs").await?;
        self.cluster.order_disk(node, None)?;
        Ok(name(&[node]))
    }

    /// A node finds a file of its data damaged. It may refuse to start, and then gets its undamaged data back.
    pub(in crate::torment) async fn damage_file(&mut self) -> Result<String, RunError> {
        let node = self.follower().await?;
        let data = self.cluster.setups[&node].data();
        let spare = data.with_extension("spare");
        self.cluster.stop(node, TIMEOUT).await?;
        copy(&data, &spare).map_err(io_error(spare.display().to_string()))?;
        tokio::time::sleep(KNOWN_TO_OTHERS).await;
        let what = damage(&data, &mut self.rng).map_err(io_error(data.display().to_string()))?;
        self.cluster.start(node)?;
        if !self.cluster.wait_until_up(node, self.client, TIMEOUT).await? {
            put_back(&spare, &data).map_err(io_error(data.display().to_string()))?;
            self.cluster.start(node)?;
        }
        self.cluster.wait_until_caught_up(node, self.client, TIMEOUT).await?;
        remove(&spare).map_err(io_error(spare.display().to_string()))?;
        Ok(format!("{}: {what}", name(&[node])))
    }

    /// A node's data is copied, and later put back.
    pub(in crate::torment) async fn put_back_old_copy(&mut self) -> Result<String, RunError> {
        let node = self.follower().await?;
        let data = self.cluster.setups[&node].data();
        let spare = data.with_extension("spare");
        self.cluster.stop(node, TIMEOUT).await?;
        copy(&data, &spare).map_err(io_error(spare.display().to_string()))?;
        self.cluster.start(node)?;
        self.cluster.wait_until_caught_up(node, self.client, TIMEOUT).await?;
        self.wait(1.0..8.0).await;
        self.cluster.stop(node, TIMEOUT).await?;
        tokio::time::sleep(KNOWN_TO_OTHERS).await;
        put_back(&spare, &data).map_err(io_error(data.display().to_string()))?;
        self.cluster.start(node)?;
        self.cluster.wait_until_caught_up(node, self.client, TIMEOUT).await?;
        Ok(name(&[node]))
    }

    /// A follower is lost with its disk, and a new node replaces it.
    pub(in crate::torment) async fn lose_disk(&mut self) -> Result<String, RunError> {
        let lost = self.follower().await?;
        let data = self.cluster.setups[&lost].data();
        self.cluster.kill(lost)?;
        remove(&data).map_err(io_error(data.display().to_string()))?;
        let new = self.cluster.replace(lost, TIMEOUT).await?;
        self.cluster.wait_until_caught_up(new, self.client, TIMEOUT).await?;
        Ok(format!("node {lost}, replaced by node {new}"))
    }
}

/// Copies a directory.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// Replaces `data` by `spare`.
fn put_back(spare: &Path, data: &Path) -> io::Result<()> {
    remove(data)?;
    fs::rename(spare, data)
}

fn remove(directory: &Path) -> io::Result<()> {
    if directory.exists() { fs::remove_dir_all(directory) } else { Ok(()) }
}

/// Flips a bit of a file of the log, a snapshot or the usage record, or cuts off its end. Returns what it did.
fn damage(data: &Path, rng: &mut ChaCha8Rng) -> io::Result<String> {
    let mut files: Vec<PathBuf> = Vec::new();
    for folder in ["log", "snapshots", "usage"] {
        for entry in fs::read_dir(data.join(folder)).into_iter().flatten().flatten() {
            files.push(entry.path());
        }
    }
    files.sort_unstable();
    let Some(path) = files.choose(rng) else { return Ok("no file to damage".to_owned()) };
    let mut bytes = fs::read(path)?;
    let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    if bytes.is_empty() {
        return Ok(format!("{file} is empty"));
    }
    let at = rng.random_range(0..bytes.len());
    let what = if rng.random_bool(0.5) {
        bytes[at] ^= 1 << rng.random_range(0..8);
        format!("a bit of {file} was flipped")
    } else {
        bytes.truncate(at);
        format!("{file} was cut off")
    };
    fs::write(path, bytes)?;
    Ok(what)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use holdfast_interleavings::seed;

    #[test]
    fn damage_changes_one_file_and_the_copy_is_put_back() {
        let directory = tempfile::tempdir().unwrap();
        let (data, spare) = (directory.path().join("data"), directory.path().join("spare"));
        fs::create_dir_all(data.join("log")).unwrap();
        let segment = data.join("log").join("1.seg");
        fs::write(&segment, [7u8; 100]).unwrap();
        copy(&data, &spare).unwrap();
        let mut rng = seed::stream(1, "damage", 0);
        damage(&data, &mut rng).unwrap();
        assert_ne!(fs::read(&segment).unwrap(), [7u8; 100]);
        put_back(&spare, &data).unwrap();
        assert_eq!(fs::read(&segment).unwrap(), [7u8; 100]);
        assert!(!spare.exists());
    }
}
