//! Backups: every member gives one, every damage is found, and a wrong restore changes nothing.

use std::assert_matches;
use std::path::Path;

use holdfast_client::Client;
use holdfast_node::backup::{BackupError, inspect, restore, verify};
use holdfast_node::config::NodeConfig;
use holdfast_proto::v1;

use crate::client::*;
use crate::cluster::{Cluster, apart, config};

/// Takes a backup from one node.
async fn save(cluster: &Cluster, node: usize) -> (Vec<u8>, v1::BackupProgress) {
    let address = cluster.configs[node].client.listen.as_str();
    let client = Client::connect([address]).await.unwrap();
    let mut backup = client.at(address).backup().await.unwrap();
    let mut bytes = Vec::new();
    while let Some(more) = backup.next().await.unwrap() {
        bytes.extend_from_slice(&more);
    }
    let progress = *backup.progress();
    client.close().await;
    (bytes, progress)
}

/// Writes a file and returns the error of both checks.
fn refused(path: &Path, bytes: &[u8]) -> String {
    std::fs::write(path, bytes).unwrap();
    let verified = verify(path).unwrap_err().to_string();
    let inspected = inspect(path).unwrap_err().to_string();
    assert_eq!(verified, inspected);
    inspected
}

#[tokio::test(flavor = "multi_thread")]
async fn any_member_gives_a_backup_and_every_flipped_bit_is_found() {
    let cluster = Cluster::found(3, |_| {});
    let leader = cluster.leader().await;
    publish(cluster.channel(leader), PLAN).await;
    let mut ledger = Ledger::new(cluster.channel(leader));
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("ledger.backup");
    let mut whole = Vec::new();
    for node in 0..3 {
        let reserved = ledger.reserve(reserve(&id(), "acme", 10)).await.unwrap().into_inner();
        let (bytes, progress) = save(&cluster, node).await;
        assert!(progress.revision >= reserved.revision, "node {node}: {progress:?}");
        std::fs::write(&path, &bytes).unwrap();
        verify(&path).unwrap();
        let contents = inspect(&path).unwrap();
        assert_eq!((contents.revision, contents.bytes), (progress.revision, bytes.len() as u64));
        assert_eq!(contents.reservations_open, node as u64 + 1);
        assert_eq!((contents.tenants, contents.head.cluster_id.as_str()), (1, "test"));
        assert!(contents.head.members.len() == 3 && contents.head.members.iter().all(|member| member.voter));
        whole = bytes;
    }
    // Its heartbeats would take more CPU time than the rest of this test.
    drop((ledger, cluster));

    for at in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[at] ^= 1 << (at % 8);
        refused(&path, &damaged);
    }
    for size in (0..whole.len()).step_by(7) {
        refused(&path, &whole[..size]);
    }
    assert!(refused(&path, &[&whole[..], b"x"].concat()).contains("more bytes after the end"));
    assert!(refused(&path, b"schema: admissionBudget.v1").contains("is not a backup"));
    let snapshot = whole.windows(4).position(|window| window == b"HSNP").unwrap();
    assert!(refused(&path, &whole[snapshot..]).contains("a node's own snapshot"));
    let mut newer = whole.clone();
    newer[4] = 3;
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&newer[..12]), &newer[16..snapshot]);
    newer[12..16].copy_from_slice(&checksum.to_le_bytes());
    assert!(refused(&path, &newer).contains("backup format version 3; this program knows up to version 2"));
}

/// A configuration with these ports, which nobody binds here.
pub(super) fn restored(folder: &Path, name: &str) -> NodeConfig {
    let mut config = config(1, &folder.join(name));
    config.cluster_id = "later".into();
    for (port, at) in [(&mut config.client, 1), (&mut config.peer, 2), (&mut config.http, 3)] {
        port.listen = format!("127.0.0.1:{at}");
    }
    config
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_is_refused_changes_nothing() {
    let cluster = Cluster::found(1, |_| {});
    publish(cluster.channel(cluster.leader().await), PLAN).await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("ledger.backup");
    let (whole, _) = save(&cluster, 0).await;
    std::fs::write(&path, &whole).unwrap();
    let refuse = |config: &NodeConfig, word: &str| {
        let existed = config.data_dir.exists();
        let said = apart(|| restore(&path, config)).unwrap_err().to_string();
        assert!(said.contains(word), "{word:?} is missing: {said}");
        assert_eq!(config.data_dir.exists(), existed, "{said}");
    };
    let good = restored(folder.path(), "new");
    refuse(&NodeConfig { cluster_id: "test".into(), ..good.clone() }, "give a new cluster_id");
    let mut free = good.clone();
    free.peer.listen = "127.0.0.1:0".into();
    refuse(&free, "give a fixed port");
    // The node of this directory runs.
    let running = cluster.configs[0].data_dir.clone();
    refuse(&NodeConfig { data_dir: running, ..good.clone() }, "the data of node 1 of cluster \"test\"");
    refuse(&NodeConfig { data_dir: folder.path().into(), ..good.clone() }, "ledger.backup");
    std::fs::write(&path, &whole[..whole.len() - 1]).unwrap();
    refuse(&good, "is damaged");

    std::fs::write(&path, &whole).unwrap();
    let contents = apart(|| restore(&path, &good)).unwrap();
    assert_eq!(contents, inspect(&path).unwrap());
    refuse(&good, "the data of node 1 of cluster \"later\"");
    assert_matches!(restore(&folder.path().join("none"), &good), Err(BackupError::Io(_)));
}
