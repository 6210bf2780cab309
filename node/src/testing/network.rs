//! A simulated network between the nodes of one process, for the simulator and for tests.
//!
//! A node's *life* is a number that grows each time the node is plugged in. Calls and streams remember the lives of
//! both ends, and fail if either node has restarted meanwhile.
//!
//! The [`Links`] decide about every message. A message lost on a stream breaks the stream, like a broken connection. A
//! lost call gets no answer until its deadline. A node that was unplugged can neither call nor answer, even if its tasks
//! still run.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Poll, ready};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use holdfast_proto::v1;
use openraft_rt::{AsyncRuntime, BoxStream, Instant};
use parking_lot::Mutex;
use prost::Message;

use super::machine::Hosted;
use crate::failpoints::host::Host;
use crate::peers::transport::{
    AppendRequests, AppendResponses, Lane, Peer, PeerError, Reply, SnapshotParts, Transport,
};
use crate::raft::types::NodeId;

/// What happens to one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// It is lost.
    Lost,
    /// It arrives after this long.
    After(Duration),
    /// It arrives twice. Only for calls: a stream delivers each message once.
    Twice(Duration, Duration),
}

/// Decides what happens to every message.
pub trait Links: Send + Sync + 'static {
    /// Decides about a message from one node to another.
    fn deliver(&self, from: NodeId, to: NodeId, lane: Lane) -> Delivery;

    /// The time that each message travels, in addition to its [`Delivery`]. The messages of a stream travel at the same time, whereas
    /// they are delivered one after the other.
    fn latency(&self, _from: NodeId, _to: NodeId) -> Duration {
        Duration::ZERO
    }

    /// Whether a link carries a stream's message of this size. Otherwise the stream hangs, like a connection that sends a lost packet
    /// again and again.
    fn carries(&self, _from: NodeId, _to: NodeId, _bytes: usize) -> bool {
        true
    }
}

/// Links that deliver everything at once.
#[derive(Clone, Copy, Debug, Default)]
pub struct PerfectLinks;

impl Links for PerfectLinks {
    fn deliver(&self, _from: NodeId, _to: NodeId, _lane: Lane) -> Delivery {
        Delivery::After(Duration::ZERO)
    }
}

#[derive(Default)]
struct Node {
    life: u64,
    up: bool,
    /// The node's machine, which answers its calls and makes its messages. The cluster owns it.
    host: Option<Weak<dyn Host>>,
    server: Option<Arc<dyn Peer>>,
}

/// A node that can answer.
struct Server {
    life: u64,
    host: Option<Arc<dyn Host>>,
    peer: Arc<dyn Peer>,
}

/// The network between the nodes of one process.
pub struct MemoryNetwork<R> {
    nodes: Arc<Mutex<BTreeMap<NodeId, Node>>>,
    links: Arc<dyn Links>,
    runtime: std::marker::PhantomData<fn() -> R>,
}

impl<R> Clone for MemoryNetwork<R> {
    fn clone(&self) -> Self {
        MemoryNetwork {
            nodes: self.nodes.clone(),
            links: self.links.clone(),
            runtime: std::marker::PhantomData,
        }
    }
}

impl<R: AsyncRuntime> MemoryNetwork<R> {
    /// A network without nodes.
    pub fn new(links: Arc<dyn Links>) -> Self {
        MemoryNetwork { nodes: Arc::default(), links, runtime: std::marker::PhantomData }
    }

    /// Connects a node that starts on the machine `host`. Returns the transport for its calls.
    pub(super) fn plug_in(&self, node: NodeId, host: &Arc<dyn Host>) -> Arc<dyn Transport> {
        let mut nodes = self.nodes.lock();
        let entry = nodes.entry(node).or_default();
        entry.life += 1;
        entry.up = true;
        entry.host = Some(Arc::downgrade(host));
        entry.server = None;
        Arc::new(NodeTransport { network: self.clone(), node, life: entry.life })
    }

    /// The transport of a connected node, for calls by tests.
    pub fn way_out_of(&self, node: NodeId) -> Option<Arc<dyn Transport>> {
        let life = self.life(node)?;
        Some(Arc::new(NodeTransport { network: self.clone(), node, life }))
    }

    /// Lets `server` answer the calls to the node.
    pub fn serve(&self, node: NodeId, server: Arc<dyn Peer>) {
        let mut nodes = self.nodes.lock();
        nodes.entry(node).or_default().server = Some(server);
    }

    /// Disconnects the node: it sends and answers nothing more.
    pub fn unplug(&self, node: NodeId) {
        unplug(&self.nodes, node);
    }

    /// A function that disconnects the node. It does not keep the network alive.
    pub(super) fn make_unplug_function(&self, node: NodeId) -> impl Fn() + Send + Sync + use<R> {
        let nodes = Arc::downgrade(&self.nodes);
        move || {
            if let Some(nodes) = nodes.upgrade() {
                unplug(&nodes, node);
            }
        }
    }

    fn life(&self, node: NodeId) -> Option<u64> {
        let nodes = self.nodes.lock();
        nodes.get(&node).filter(|n| n.up).map(|n| n.life)
    }

    fn host(&self, node: NodeId) -> Option<Arc<dyn Host>> {
        let nodes = self.nodes.lock();
        nodes.get(&node)?.host.as_ref()?.upgrade()
    }

    fn server(&self, node: NodeId) -> Option<Server> {
        let nodes = self.nodes.lock();
        let node = nodes.get(&node).filter(|n| n.up)?;
        let host = node.host.as_ref().and_then(Weak::upgrade);
        Some(Server { life: node.life, host, peer: node.server.clone()? })
    }
}

fn unplug(nodes: &Mutex<BTreeMap<NodeId, Node>>, node: NodeId) {
    let mut nodes = nodes.lock();
    let entry = nodes.entry(node).or_default();
    entry.up = false;
    entry.server = None;
}

/// A node's peer address in this network.
pub fn address_of(node: NodeId) -> String {
    format!("peer-{node}:1")
}

fn node_at(address: &str) -> NodeId {
    let digits = address.strip_prefix("peer-").and_then(|rest| rest.strip_suffix(":1"));
    digits.and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

struct NodeTransport<R> {
    network: MemoryNetwork<R>,
    node: NodeId,
    life: u64,
}

impl<R: AsyncRuntime> Transport for NodeTransport<R> {
    fn peer(&self, node: NodeId, address: &str, lane: Lane) -> Arc<dyn Peer> {
        // An address from [`address_of`] selects the target node, because a copy of a node may answer at another address.
        let to = match node_at(address) {
            0 => node,
            at => at,
        };
        Arc::new(SimulatedLink { network: self.network.clone(), from: self.node, life: self.life, to, lane })
    }
}

/// The link from one life of a node to another node.
struct SimulatedLink<R> {
    network: MemoryNetwork<R>,
    from: NodeId,
    life: u64,
    to: NodeId,
    lane: Lane,
}

impl<R> Clone for SimulatedLink<R> {
    fn clone(&self) -> Self {
        let SimulatedLink { network, from, life, to, lane } = self;
        SimulatedLink { network: network.clone(), from: *from, life: *life, to: *to, lane: *lane }
    }
}

fn unreachable_error(what: &str) -> PeerError {
    PeerError::Unreachable(what.into())
}

impl<R: AsyncRuntime> SimulatedLink<R> {
    fn is_alive(&self) -> bool {
        self.network.life(self.from) == Some(self.life)
    }

    fn request_delivery(&self) -> Delivery {
        self.network.links.deliver(self.from, self.to, self.lane)
    }

    fn response_delivery(&self) -> Delivery {
        self.network.links.deliver(self.to, self.from, self.lane)
    }

    /// The latency of requests if `to_peer` is true, otherwise of responses.
    fn latency(&self, to_peer: bool) -> Duration {
        let links = &self.network.links;
        if to_peer { links.latency(self.from, self.to) } else { links.latency(self.to, self.from) }
    }

    fn server(&self) -> Result<Server, PeerError> {
        if !self.is_alive() {
            return Err(unreachable_error("the caller is down"));
        }
        self.network.server(self.to).ok_or_else(|| unreachable_error("the node is down"))
    }

    /// One call. The handler runs in its own task, so it goes on after the caller has given up.
    fn call<T: Send + 'static>(
        &self,
        within: Duration,
        handle: impl Fn(&dyn Peer) -> Reply<T> + Send + Sync + 'static,
    ) -> Reply<T> {
        let link = self.clone();
        let handle = Arc::new(handle);
        let run_handler = move |Server { host, peer, .. }: Server| {
            let handle = handle.clone();
            Hosted::new(host, async move { handle(peer.as_ref()).await })
        };
        let latency = self.latency(true);
        let has_latency = !(latency + self.latency(false)).is_zero();
        let reply: Reply<T> = Box::pin(async move {
            let began = R::Instant::now();
            let time_out = |link: SimulatedLink<R>| async move {
                drop(link);
                R::sleep_until(began + within).await;
                Err(PeerError::TimedOut(within))
            };

            // Deliver the request. The answer to a duplicate is discarded.
            let delay = match link.request_delivery() {
                Delivery::Lost => return time_out(link).await,
                Delivery::After(delay) => delay,
                Delivery::Twice(delay, duplicate_delay) => {
                    if let Ok(server) = link.server() {
                        let repeated = run_handler(server);
                        drop(R::spawn(async move {
                            R::sleep(latency + duplicate_delay).await;
                            drop(repeated.await);
                        }));
                    }
                    delay
                }
            };
            R::sleep(latency + delay).await;

            // Let the server handle it.
            let server = link.server()?;
            let life = server.life;
            let handled = R::spawn(run_handler(server));
            let Ok(Ok(answer)) = R::timeout_at(began + within, handled).await else {
                return time_out(link).await;
            };

            // Deliver the response. It is lost if either side has stopped or restarted meanwhile.
            match link.response_delivery() {
                Delivery::Lost => return time_out(link).await,
                Delivery::After(delay) | Delivery::Twice(delay, _) => {
                    R::sleep(link.latency(false) + delay).await
                }
            }
            if !link.is_alive() || link.network.life(link.to) != Some(life) {
                return time_out(link).await;
            }
            answer
        });
        if !has_latency {
            return reply;
        }
        // The caller gives up at its deadline, even if a message is still on its way.
        Box::pin(async move {
            match R::timeout(within, R::spawn(reply)).await {
                Ok(Ok(answer)) => answer,
                _ => Err(PeerError::TimedOut(within)),
            }
        })
    }

    /// Wraps a stream so that it runs on the caller's machine, whichever task polls it.
    fn run_on_caller<T: Send + 'static>(&self, items: BoxStream<'static, T>) -> BoxStream<'static, T> {
        Hosted::new(self.network.host(self.from), items).boxed()
    }

    /// Lets a stream to the peer hang at the first message that is too large for the link.
    fn hang_at_large<T: Send + 'static>(
        &self,
        items: BoxStream<'static, T>,
        bytes_of: fn(&T) -> usize,
    ) -> BoxStream<'static, T> {
        let link = self.clone();
        let pass = move |item: T| {
            let is_carried = link.network.links.carries(link.from, link.to, bytes_of(&item));
            async move { if is_carried { item } else { std::future::pending().await } }
        };
        items.then(pass).boxed()
    }

    /// Delays each message of a stream by the link's latency, and takes further messages meanwhile.
    fn add_latency<T: Send + 'static>(
        &self,
        items: BoxStream<'static, T>,
        to_peer: bool,
    ) -> BoxStream<'static, T> {
        let link = self.clone();
        let mut items = items.fuse();
        let mut in_flight: VecDeque<(Pin<Box<R::Sleep>>, T)> = VecDeque::new();
        let delayed = stream::poll_fn(move |context| {
            while let Poll::Ready(Some(item)) = items.poll_next_unpin(context) {
                let latency = link.latency(to_peer);
                if latency.is_zero() && in_flight.is_empty() {
                    return Poll::Ready(Some(item));
                }
                in_flight.push_back((Box::pin(R::sleep_until(R::Instant::now() + latency)), item));
            }
            let Some((arrival, _)) = in_flight.front_mut() else {
                return if items.is_done() { Poll::Ready(None) } else { Poll::Pending };
            };
            ready!(arrival.as_mut().poll(context));
            Poll::Ready(in_flight.pop_front().map(|(_, item)| item))
        });
        delayed.boxed()
    }

    /// Delivers a stream's messages in order: requests if `to_peer` is true, otherwise responses. `life` is the peer's
    /// life when the stream was opened. Ends at the first lost message and sets `broken`.
    fn carry<T: Send + 'static>(
        &self,
        items: BoxStream<'static, T>,
        to_peer: bool,
        life: u64,
        broken: Arc<AtomicBool>,
    ) -> BoxStream<'static, T> {
        let items = self.add_latency(items, to_peer);
        let carried = stream::unfold((self.clone(), items), move |(link, mut items)| {
            let broken = broken.clone();
            async move {
                let item = items.next().await?;
                let delivery = if to_peer { link.request_delivery() } else { link.response_delivery() };
                let alive = link.is_alive() && link.network.life(link.to) == Some(life);
                match delivery {
                    Delivery::After(delay) | Delivery::Twice(delay, _)
                        if alive && !broken.load(Ordering::Relaxed) =>
                    {
                        R::sleep(delay).await;
                        Some((item, (link, items)))
                    }
                    _ => {
                        broken.store(true, Ordering::Relaxed);
                        None
                    }
                }
            }
        });
        carried.boxed()
    }
}

impl<R: AsyncRuntime> Peer for SimulatedLink<R> {
    fn heartbeat(&self, request: v1::HeartbeatRequest, within: Duration) -> Reply<v1::HeartbeatResponse> {
        self.call(within, move |peer| peer.heartbeat(request.clone(), within))
    }

    fn stream_append(&self, requests: AppendRequests) -> Reply<AppendResponses> {
        let link = self.clone();
        Box::pin(async move {
            let Server { life, host, peer } = link.server()?;
            let broken = Arc::new(AtomicBool::new(false));
            let requests = link.hang_at_large(link.run_on_caller(requests), Message::encoded_len);
            let requests = link.carry(requests, true, life, broken.clone());
            let opening = Hosted::new(host.clone(), async move { peer.stream_append(requests).await });
            let responses = Hosted::new(host, opening.await?).boxed();
            let responses = link.carry(responses, false, life, broken.clone());
            // A broken connection ends with an error.
            let end = stream::once(async move { broken.load(Ordering::Relaxed) });
            let end = end.filter_map(|broken| async move {
                broken.then(|| Err(unreachable_error("the connection broke")))
            });
            Ok(responses.chain(end).boxed())
        })
    }

    fn vote(&self, request: v1::VoteRequest, pre: bool, within: Duration) -> Reply<v1::VoteResponse> {
        self.call(within, move |peer| peer.vote(request.clone(), pre, within))
    }

    fn transfer_leadership(
        &self,
        request: v1::TransferLeadershipRequest,
        within: Duration,
    ) -> Reply<v1::TransferLeadershipResponse> {
        self.call(within, move |peer| peer.transfer_leadership(request.clone(), within))
    }

    fn copy_rows(&self, request: v1::CopyRowsRequest, within: Duration) -> Reply<v1::CopyRowsResponse> {
        self.call(within, move |peer| peer.copy_rows(request.clone(), within))
    }

    fn install_snapshot(&self, parts: SnapshotParts) -> Reply<v1::InstallSnapshotResponse> {
        let link = self.clone();
        Box::pin(async move {
            let Server { life, host, peer } = link.server()?;
            let broken = Arc::new(AtomicBool::new(false));
            let parts = link.hang_at_large(link.run_on_caller(parts), |part| {
                part.as_ref().map_or(0, Message::encoded_len)
            });
            let parts = link.carry(parts, true, life, broken.clone());
            let end = {
                let broken = broken.clone();
                stream::once(async move { broken.load(Ordering::Relaxed) }).filter_map(|broken| async move {
                    broken.then(|| Err(unreachable_error("the connection broke")))
                })
            };
            let parts = parts.chain(end).boxed();
            let answer = Hosted::new(host, async move { peer.install_snapshot(parts).await }).await;
            let alive = link.is_alive() && link.network.life(link.to) == Some(life);
            match link.response_delivery() {
                Delivery::After(delay) | Delivery::Twice(delay, _) if alive => {
                    R::sleep(link.latency(false) + delay).await
                }
                _ => return Err(unreachable_error("the connection broke")),
            }
            answer
        })
    }

    fn identify(&self, request: v1::IdentifyRequest, within: Duration) -> Reply<v1::IdentifyResponse> {
        self.call(within, move |peer| peer.identify(request.clone(), within))
    }
}
