//! What a follower allows a tunnel. `jepsen-like-tests/tests/processes/lasting.rs` sends calls through tunnels.

use holdfast_client::{Client, ErrorReason, v1};
use holdfast_proto::ledger::command::RemoveCredential;
use holdfast_proto::ledger::credential::Holder;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use crate::access::{ADMIN, closed, set, tenant, with};
use crate::client::failure;
use crate::cluster::{Cluster, eventually};

/// A closed cluster with the credentials `gateway` and `acme`.
struct Scene {
    cluster: Cluster,
    admin: Client,
    leader_id: u64,
    follower: usize,
}

impl Scene {
    async fn start() -> Scene {
        let cluster = Cluster::found(3, closed);
        let admin = with(&cluster, ADMIN).await;
        for credential in [set("gateway", Holder::Gateway), set("acme", tenant("acme"))] {
            eventually("the cluster has a leader", async || admin.set_credential(&credential).await.ok())
                .await;
        }
        let leader = async || Some(admin.members().await.ok()?.leader?.node_id).filter(|id| *id != 0);
        let leader_id = eventually("the leader is known", leader).await;
        Scene { cluster, admin, leader_id, follower: leader_id as usize % 3 }
    }

    fn connect(&self) -> Channel {
        self.cluster.channel(self.follower)
    }
}

/// The caller's end of a tunnel, which closes when it is dropped.
#[derive(Debug)]
struct Tunnel {
    _requests: mpsc::Sender<v1::TunnelRequest>,
    responses: Streaming<v1::TunnelResponse>,
}

async fn open(channel: Channel, key: &str, node_id: u64) -> Result<Tunnel, Status> {
    let (sender, receiver) = mpsc::channel(1);
    sender.send(v1::TunnelRequest { node_id, ..Default::default() }).await.unwrap();
    let mut request = Request::new(ReceiverStream::new(receiver));
    request.metadata_mut().insert("authorization", format!("Bearer hf_{key}_secret").parse().unwrap());
    let responses = v1::tunnel_client::TunnelClient::new(channel).open(request).await?.into_inner();
    Ok(Tunnel { _requests: sender, responses })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tunnel_needs_a_role_and_ends_with_its_credential() {
    let scene = Scene::start().await;
    let opening = async || open(scene.connect(), "gateway", scene.leader_id).await.ok();
    let mut tunnel = eventually("the follower knows the credential", opening).await;

    let reason = |refused: Status| failure(&refused).reason;
    assert_eq!(
        reason(open(scene.connect(), "acme", scene.leader_id).await.unwrap_err()),
        ErrorReason::Denied
    );

    let remove = RemoveCredential { id: "gateway".parse().unwrap(), actor: "somebody".parse().unwrap() };
    scene.admin.remove_credential(&remove).await.unwrap();
    let end = loop {
        match tunnel.responses.message().await {
            Ok(Some(_)) => {}
            Ok(None) => panic!("the tunnel has ended without a reason"),
            Err(status) => break status,
        }
    };
    assert_eq!(reason(end), ErrorReason::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_refuses_tunnels_beyond_its_limit_until_one_ends() {
    let scene = Scene::start().await;
    let channels = [scene.connect(), scene.connect(), scene.connect(), scene.connect()];
    let mut tunnels = Vec::new();
    for channel in channels.iter().cycle().take(256) {
        let opening = async || open(channel.clone(), "gateway", scene.leader_id).await.ok();
        tunnels.push(eventually("a tunnel opens", opening).await);
    }
    let refused = failure(&open(scene.connect(), "gateway", scene.leader_id).await.unwrap_err());
    assert_eq!((refused.reason, refused.message.as_str()), (ErrorReason::Overloaded, "tunnels is full"));

    tunnels.pop();
    let opening = async || open(scene.connect(), "gateway", scene.leader_id).await.ok();
    eventually("the place is free again", opening).await;
}
