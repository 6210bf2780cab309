//! Asks the other nodes of the configuration who they are, while this node does not run.

use std::time::Duration;

use futures_util::future::join_all;
use holdfast_proto::v1;

use crate::config::{Member, NodeConfig};
use crate::peers::grpc::GrpcTransport;
use crate::peers::transport::{Lane, Transport};

/// The answers that come in time. Blocks.
pub(crate) fn identify_others<'a>(
    config: &'a NodeConfig,
    transport: &GrpcTransport,
    within: Duration,
) -> std::io::Result<Vec<(&'a Member, v1::IdentifyResponse)>> {
    let others = config.members.iter().filter(|member| member.id != config.node_id);
    let question = v1::IdentifyRequest { cluster_id: config.cluster_id.clone(), ..Default::default() };
    let ask = async |member: &'a Member| {
        let peer = transport.peer(member.id, &member.peer, Lane::Control);
        Some((member, peer.identify(question.clone(), within).await.ok()?))
    };
    let asking = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let answers = runtime.block_on(join_all(others.map(ask)));
        // The look-up of a name may still wait.
        runtime.shutdown_background();
        Ok(answers.into_iter().flatten().collect())
    };
    // The caller's thread may belong to another runtime.
    std::thread::scope(|scope| scope.spawn(asking).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
