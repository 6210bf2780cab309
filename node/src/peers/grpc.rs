//! Calls between members over gRPC: one connection per peer and lane, and the service that answers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{Stream, StreamExt};
use holdfast_proto::v1;
use holdfast_proto::v1::raft_client::RaftClient;
use holdfast_proto::v1::raft_server::{Raft, RaftServer};
use holdfast_tls::{
    Caller, Certificates, Connector, NO_TLS, Peer as Holder, Protocol, Refused, Server, first_cause, grpc,
};
use openraft_rt::BoxStream;
use parking_lot::Mutex;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status, Streaming};

use super::member::NodeId;
use super::transport::{
    AppendRequests, AppendResponses, Lane, Peer, PeerError, Reply, SnapshotParts, Transport,
};
use crate::limits::raft::{
    CONNECT_TIMEOUT, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, PEER_MESSAGE_BYTES_MAX, STREAM_WINDOW_BYTES,
    TLS_REFUSAL_KEPT,
};

/// Reaches peers over gRPC.
#[derive(Clone, Debug, Default)]
pub struct GrpcTransport {
    /// For connections with TLS. `None`: they have none.
    certificates: Option<Certificates>,
    refusals: Arc<TlsFailures>,
}

/// The peers with which TLS fails, by their addresses: when it last did, and why. Such a peer runs, so it is not enough to say that it
/// does not answer.
#[derive(Debug, Default)]
struct TlsFailures(Mutex<BTreeMap<String, (Instant, String)>>);

impl TlsFailures {
    /// Notes the result of a call.
    fn note(&self, address: &str, failure: Option<&Status>) {
        let Some(status) = failure else { return drop(self.0.lock().remove(address)) };
        let lacks_tls =
            || first_cause(status).is_some_and(|cause| cause.contains(NO_TLS)).then(|| NO_TLS.to_owned());
        let Some(why) = Refused::within(status).map(Refused::to_string).or_else(lacks_tls) else { return };
        let sentence = format!("TLS with the node at {address} fails: {why} (docs/operate/tls.md)");
        let mut all = self.0.lock();
        all.retain(|_, (at, _)| at.elapsed() < TLS_REFUSAL_KEPT);
        let before = all.insert(address.to_owned(), (Instant::now(), sentence.clone()));
        drop(all);
        if before.is_none_or(|(_, known)| known != sentence) {
            tracing::warn!("{sentence}");
        }
    }
}

impl GrpcTransport {
    /// Connects with these certificates, or without TLS if there are none.
    pub fn new(certificates: Option<Certificates>) -> Self {
        GrpcTransport { certificates, refusals: Arc::default() }
    }

    /// One sentence for each member with which TLS has failed lately.
    pub(crate) fn refusals(&self) -> Vec<String> {
        let all = self.refusals.0.lock();
        all.values().filter(|(at, _)| at.elapsed() < TLS_REFUSAL_KEPT).map(|(_, why)| why.clone()).collect()
    }

    /// Connects when it is first used, and again after a failure.
    fn channel(&self, node: NodeId, address: &str) -> Result<Channel, String> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|error| format!("{address:?} is not a valid address: {error}"))?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(STREAM_WINDOW_BYTES)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        let certificates = self.certificates.as_ref();
        let connector = certificates.map(|own| Connector::new(own, Server::Member(node), Protocol::Http2));
        Ok(grpc::connect_lazy(&endpoint, connector.transpose().map_err(|error| error.to_string())?))
    }
}

impl Transport for GrpcTransport {
    fn peer(&self, node: NodeId, address: &str, _lane: Lane) -> Arc<dyn Peer> {
        // One channel per call of this function, so one per peer and lane.
        match self.channel(node, address) {
            Ok(channel) => Arc::new(GrpcPeer {
                client: client(channel),
                address: address.into(),
                refusals: Arc::clone(&self.refusals),
            }),
            Err(problem) => Arc::new(InvalidPeer(problem)),
        }
    }

    fn prepare(&self, address: &str) {
        holdfast_tls::names::remember(address);
    }
}

fn client(channel: Channel) -> RaftClient<Channel> {
    RaftClient::new(channel)
        .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX)
}

/// The service for a peer port.
pub fn service(peer: Arc<dyn Peer>) -> RaftServer<Service> {
    RaftServer::new(Service { peer })
        .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX)
}

fn to_status(error: PeerError) -> Status {
    let code = match &error {
        PeerError::WrongIdentity(_) => Code::FailedPrecondition,
        PeerError::Malformed(_) => Code::InvalidArgument,
        PeerError::TimedOut(_) => Code::DeadlineExceeded,
        PeerError::Unreachable(_) | PeerError::Stopped(_) => Code::Unavailable,
    };
    Status::new(code, error.to_string())
}

fn to_error(status: Status) -> PeerError {
    let message = status.message().to_owned();
    match status.code() {
        Code::FailedPrecondition => PeerError::WrongIdentity(message),
        Code::InvalidArgument => PeerError::Malformed(message),
        code => {
            let cause = first_cause(&status).filter(|cause| !message.ends_with(cause));
            let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
            PeerError::Unreachable(format!("{code:?}: {message}{cause}"))
        }
    }
}

#[derive(Clone)]
struct GrpcPeer {
    client: RaftClient<Channel>,
    address: Arc<str>,
    refusals: Arc<TlsFailures>,
}

impl GrpcPeer {
    fn call<T, F>(&self, within: Duration, call: impl FnOnce(RaftClient<Channel>) -> F) -> Reply<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<Response<T>, Status>> + Send + 'static,
    {
        let calling = call(self.client.clone());
        let address = Arc::clone(&self.address);
        let refusals = Arc::clone(&self.refusals);
        Box::pin(async move {
            match tokio::time::timeout(within, calling).await {
                Ok(answer) => {
                    refusals.note(&address, answer.as_ref().err());
                    answer.map(Response::into_inner).map_err(to_error)
                }
                Err(_) => Err(PeerError::TimedOut(within)),
            }
        })
    }
}

impl Peer for GrpcPeer {
    fn heartbeat(&self, request: v1::HeartbeatRequest, within: Duration) -> Reply<v1::HeartbeatResponse> {
        self.call(within, |mut client| async move { client.heartbeat(request).await })
    }

    fn stream_append(&self, requests: AppendRequests) -> Reply<AppendResponses> {
        let mut client = self.client.clone();
        Box::pin(async move {
            let answers = client.stream_append(SendStream(requests)).await.map_err(to_error)?.into_inner();
            Ok(answers.map(|answer| answer.map_err(to_error)).boxed())
        })
    }

    fn vote(&self, request: v1::VoteRequest, is_pre_vote: bool, within: Duration) -> Reply<v1::VoteResponse> {
        self.call(within, move |mut client| async move {
            if is_pre_vote { client.pre_vote(request).await } else { client.vote(request).await }
        })
    }

    fn transfer_leadership(
        &self,
        request: v1::TransferLeadershipRequest,
        within: Duration,
    ) -> Reply<v1::TransferLeadershipResponse> {
        self.call(within, |mut client| async move { client.transfer_leadership(request).await })
    }

    fn copy_rows(&self, request: v1::CopyRowsRequest, within: Duration) -> Reply<v1::CopyRowsResponse> {
        self.call(within, |mut client| async move { client.copy_rows(request).await })
    }

    fn install_snapshot(&self, parts: SnapshotParts) -> Reply<v1::InstallSnapshotResponse> {
        let mut client = self.client.clone();
        Box::pin(async move {
            // An error while reading the file ends the stream early, and the receiver sees that the file is too short.
            let (failed_tx, failed) = tokio::sync::oneshot::channel();
            let mut failed_tx = Some(failed_tx);
            let readable_parts = parts.scan((), move |(), part| {
                let part = part.map_err(|error| failed_tx.take().map(|tx| tx.send(error))).ok();
                std::future::ready(part)
            });
            let answer = client.install_snapshot(SendStream(readable_parts.boxed())).await;
            match answer {
                Ok(answer) => Ok(answer.into_inner()),
                Err(status) => Err(failed.await.unwrap_or_else(|_| to_error(status))),
            }
        })
    }

    fn identify(&self, request: v1::IdentifyRequest, within: Duration) -> Reply<v1::IdentifyResponse> {
        self.call(within, |mut client| async move { client.identify(request).await })
    }
}

/// Adapts a boxed stream to tonic's bounds.
struct SendStream<T>(BoxStream<'static, T>);

impl<T> Stream for SendStream<T> {
    type Item = T;

    fn poll_next(
        mut self: std::pin::Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<T>> {
        self.0.as_mut().poll_next(cx)
    }
}

/// A peer whose address is invalid: every call fails.
struct InvalidPeer(String);

impl InvalidPeer {
    fn refuse<T: Send + 'static>(&self) -> Reply<T> {
        Box::pin(std::future::ready(Err(PeerError::Unreachable(self.0.clone()))))
    }
}

impl Peer for InvalidPeer {
    fn heartbeat(&self, _: v1::HeartbeatRequest, _: Duration) -> Reply<v1::HeartbeatResponse> {
        self.refuse()
    }
    fn stream_append(&self, _: AppendRequests) -> Reply<AppendResponses> {
        self.refuse()
    }
    fn vote(&self, _: v1::VoteRequest, _: bool, _: Duration) -> Reply<v1::VoteResponse> {
        self.refuse()
    }
    fn transfer_leadership(
        &self,
        _: v1::TransferLeadershipRequest,
        _: Duration,
    ) -> Reply<v1::TransferLeadershipResponse> {
        self.refuse()
    }
    fn copy_rows(&self, _: v1::CopyRowsRequest, _: Duration) -> Reply<v1::CopyRowsResponse> {
        self.refuse()
    }
    fn install_snapshot(&self, _: SnapshotParts) -> Reply<v1::InstallSnapshotResponse> {
        self.refuse()
    }
    fn identify(&self, _: v1::IdentifyRequest, _: Duration) -> Reply<v1::IdentifyResponse> {
        self.refuse()
    }
}

/// Answers peers.
pub struct Service {
    peer: Arc<dyn Peer>,
}

/// The number of the node that the caller's certificate names. `None` without TLS.
fn sender<T>(request: &Request<T>) -> Option<NodeId> {
    request.extensions().get::<Caller>()?.peer.as_ref().and_then(Holder::node_number)
}

/// Checks that a message is from the node that the certificate names. Without TLS there is nothing to compare.
fn check_sender(sender: Option<NodeId>, from: Option<&v1::Identity>) -> Result<(), PeerError> {
    match (sender, from) {
        (Some(sender), Some(from)) if from.node_id != sender => {
            let from = from.node_id;
            let why = format!(
                "the message says that it is from node {from}, but the certificate names node {sender}"
            );
            tracing::warn!("refused a call of another node: {why}");
            Err(PeerError::WrongIdentity(why))
        }
        _ => Ok(()),
    }
}

/// The sender in the head of a message.
fn envelope_sender(envelope: &Option<v1::Envelope>) -> Option<&v1::Identity> {
    envelope.as_ref()?.from.as_ref()
}

/// Handlers need no deadline: the caller drops the call when it stops waiting.
const CALLER_DECIDES: Duration = Duration::MAX;

#[tonic::async_trait]
impl Raft for Service {
    async fn stream_append(
        &self,
        request: Request<Streaming<v1::AppendEntriesRequest>>,
    ) -> Result<Response<BoxStream<'static, Result<v1::AppendEntriesResponse, Status>>>, Status> {
        let sender = sender(&request);
        // A broken connection or a foreign message ends the requests. Raft answers those that it already has.
        let requests = request.into_inner().scan((), move |(), item| {
            let item = item.ok().filter(|item| check_sender(sender, envelope_sender(&item.envelope)).is_ok());
            std::future::ready(item)
        });
        let peer = self.peer.clone();
        // The handler waits for the first request. The response headers must be sent before that.
        let answers = futures_util::stream::once(async move { peer.stream_append(requests.boxed()).await });
        let answers = answers.flat_map(|opened| match opened {
            Ok(answers) => answers,
            Err(error) => futures_util::stream::iter([Err(error)]).boxed(),
        });
        Ok(Response::new(answers.map(|answer| answer.map_err(to_status)).boxed()))
    }

    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        let envelope = request.get_ref().append.as_ref().and_then(|append| envelope_sender(&append.envelope));
        check_sender(sender(&request), envelope).map_err(to_status)?;
        self.peer.heartbeat(request.into_inner(), CALLER_DECIDES).await.map(Response::new).map_err(to_status)
    }

    async fn vote(&self, request: Request<v1::VoteRequest>) -> Result<Response<v1::VoteResponse>, Status> {
        check_sender(sender(&request), envelope_sender(&request.get_ref().envelope)).map_err(to_status)?;
        self.peer
            .vote(request.into_inner(), false, CALLER_DECIDES)
            .await
            .map(Response::new)
            .map_err(to_status)
    }

    async fn pre_vote(
        &self,
        request: Request<v1::VoteRequest>,
    ) -> Result<Response<v1::VoteResponse>, Status> {
        check_sender(sender(&request), envelope_sender(&request.get_ref().envelope)).map_err(to_status)?;
        self.peer.vote(request.into_inner(), true, CALLER_DECIDES).await.map(Response::new).map_err(to_status)
    }

    async fn transfer_leadership(
        &self,
        request: Request<v1::TransferLeadershipRequest>,
    ) -> Result<Response<v1::TransferLeadershipResponse>, Status> {
        check_sender(sender(&request), envelope_sender(&request.get_ref().envelope)).map_err(to_status)?;
        let answer = self.peer.transfer_leadership(request.into_inner(), CALLER_DECIDES).await;
        answer.map(Response::new).map_err(to_status)
    }

    async fn copy_rows(
        &self,
        request: Request<v1::CopyRowsRequest>,
    ) -> Result<Response<v1::CopyRowsResponse>, Status> {
        check_sender(sender(&request), envelope_sender(&request.get_ref().envelope)).map_err(to_status)?;
        self.peer.copy_rows(request.into_inner(), CALLER_DECIDES).await.map(Response::new).map_err(to_status)
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<v1::InstallSnapshotRequest>>,
    ) -> Result<Response<v1::InstallSnapshotResponse>, Status> {
        let sender = sender(&request);
        let parts = request.into_inner().map(move |part| -> Result<_, PeerError> {
            let part = part.map_err(to_error)?;
            if let Some(v1::install_snapshot_request::Part::Head(head)) = &part.part {
                check_sender(sender, envelope_sender(&head.envelope))?;
            }
            Ok(part)
        });
        let parts = parts.boxed();
        self.peer.install_snapshot(parts).await.map(Response::new).map_err(to_status)
    }

    async fn identify(
        &self,
        request: Request<v1::IdentifyRequest>,
    ) -> Result<Response<v1::IdentifyResponse>, Status> {
        check_sender(sender(&request), request.get_ref().from.as_ref()).map_err(to_status)?;
        self.peer.identify(request.into_inner(), CALLER_DECIDES).await.map(Response::new).map_err(to_status)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("http2 error")]
    struct Broken(#[source] std::io::Error);

    #[test]
    fn the_log_says_why_a_member_cannot_be_reached() {
        let broken = Broken(std::io::Error::other("received fatal alert: CertificateExpired"));
        let PeerError::Unreachable(why) = to_error(Status::from_error(Box::new(broken))) else {
            panic!("another kind of error")
        };
        assert!(why.contains("CertificateExpired"), "{why}");
    }

    #[test]
    fn a_message_is_from_the_node_that_the_certificate_names() {
        let from = |node_id| {
            Some(v1::Envelope {
                from: Some(v1::Identity { node_id, ..v1::Identity::default() }),
                ..v1::Envelope::default()
            })
        };
        assert_eq!(check_sender(Some(2), super::envelope_sender(&from(2))), Ok(()));
        assert_matches!(
            check_sender(Some(2), super::envelope_sender(&from(3))),
            Err(PeerError::WrongIdentity(_))
        );
        // Without TLS there is no certificate. A message without a sender is refused later.
        assert_eq!(check_sender(None, super::envelope_sender(&from(3))), Ok(()));
        assert_eq!(check_sender(Some(2), None), Ok(()));

        let mut request = Request::new(());
        assert_eq!(sender(&request), None);
        let peer = Some(Holder::node("test", 2));
        request.extensions_mut().insert(Caller { peer, address: ([127, 0, 0, 1], 1).into() });
        assert_eq!(sender(&request), Some(2));
    }
}
