//! Adding, removing and moving members through their ports.

use holdfast_node::config::NodeConfig;
use holdfast_node::serve::{Ports, Running, StartMode};
use holdfast_ports::HeldPort;
use holdfast_proto::v1::members_client::MembersClient;
use holdfast_proto::{ErrorReason, v1};
use tonic::{Response, Status};

use crate::client::{PLAN, assert_invalid, failure, publish};
use crate::cluster::{Cluster, apart, config, eventually};

/// Starts a node that waits to be added. Returns it with its peer address.
fn join(config: &NodeConfig) -> (Running, String) {
    let ports = Ports::bind(config).unwrap();
    let peer = ports.addresses().peer.clone();
    (apart(|| Running::start(config, ports, StartMode::Join).unwrap()), peer)
}

fn add(id: u64, peer_address: &str) -> v1::AddMemberRequest {
    v1::AddMemberRequest { id, peer_address: peer_address.into(), learner: false }
}

/// Asserts that a change was refused for a reason, with this text.
fn assert_refused(answer: Result<Response<v1::MemberChange>, Status>, reason: ErrorReason, text: &str) {
    let refused = failure(&answer.expect_err(text));
    assert_eq!(refused.reason, reason, "{refused}");
    assert!(refused.message.contains(text), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_wish_is_refused_and_changes_nothing() {
    let cluster = Cluster::found(1, |_| {});
    let channel = cluster.channel(cluster.leader().await);
    publish(channel.clone(), PLAN).await;
    let mut members = MembersClient::new(channel);
    let own = cluster.configs[0].peer.listen.clone();
    let folder = tempfile::tempdir().unwrap();
    let mut elsewhere = config(4, folder.path());
    elsewhere.cluster_id = "elsewhere".into();
    let (stranger, strange) = join(&elsewhere);

    assert_invalid(members.add(add(0, &own)).await, "id");
    for address in ["", "nowhere", "127.0.0.1:0", "0.0.0.0:7421"] {
        assert_invalid(members.add(add(4, address)).await, "peer_address");
    }
    let silent = HeldPort::refusing().unwrap();
    let nobody = silent.address();
    assert_invalid(members.add(add(4, &nobody)).await, "peer_address");
    let replace = v1::ReplaceMemberRequest { id: 1, new_id: 1, peer_address: own.clone() };
    assert_invalid(members.replace(replace).await, "new_id");

    let wrong = ErrorReason::WrongIdentity;
    assert_refused(members.add(add(4, &own)).await, wrong, "node 1 of cluster \"test\"");
    assert_refused(members.add(add(4, &strange)).await, wrong, "belongs to another cluster");
    assert_refused(members.add(add(1, &strange)).await, wrong, "node 1 is in the cluster already");
    let replace = v1::ReplaceMemberRequest { id: 9, new_id: 4, peer_address: strange };
    assert_refused(members.replace(replace).await, ErrorReason::NotFound, "no node 9");
    let promote = v1::PromoteMemberRequest { id: 9 };
    assert_refused(members.promote(promote).await, ErrorReason::NotFound, "no node 9");
    let remove = |id| v1::RemoveMemberRequest { id, ..Default::default() };
    assert_refused(members.remove(remove(9)).await, ErrorReason::NotFound, "no node 9");
    let last = members.remove(remove(1)).await;
    assert_refused(last, ErrorReason::WrongState, "the only node that votes");

    let again = members.add(add(1, &own)).await.unwrap().into_inner();
    assert!(!again.changed && again.done && again.member.unwrap().voter);
    let list = members.list(v1::ListMembersRequest {}).await.unwrap().into_inner();
    assert_eq!(list.members.len(), 1);
    apart(|| stranger.stop().unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_can_move_to_a_new_address() {
    let mut cluster = Cluster::found(3, |_| {});
    publish(cluster.channel(cluster.leader().await), PLAN).await;
    // The leader is one of them.
    for i in 0..3 {
        cluster.stop(i);
        let config = &mut cluster.configs[i];
        let held = [(); 3].map(|()| HeldPort::any().unwrap());
        for (port, held) in [&mut config.client, &mut config.peer, &mut config.http].into_iter().zip(&held) {
            port.listen = held.address();
        }
        let config = config.clone();
        cluster.start(i);
        let other = cluster.channel((i + 1) % 3);
        eventually("the other nodes know the new address", async || {
            let list =
                MembersClient::new(other.clone()).list(v1::ListMembersRequest {}).await.ok()?.into_inner();
            let moved = list.members.into_iter().find(|member| member.id == i as u64 + 1)?;
            let at = [moved.client_address, moved.peer_address, moved.http_address];
            (at == [&config.client, &config.peer, &config.http].map(|port| port.listen.clone())).then_some(())
        })
        .await;
        let leader = cluster.leader().await;
        publish(cluster.channel(leader), &format!("{PLAN}\n# moved {i}\n")).await;
    }
    // The addresses are in the log, not only in the members' memory.
    cluster.stop_all(&[0, 1, 2]);
    for i in 0..3 {
        cluster.start(i);
    }
    cluster.leader().await;
}
