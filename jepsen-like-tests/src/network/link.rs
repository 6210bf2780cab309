//! A TCP proxy in front of one process.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::owner::owner_of;
use super::{Direction, NetworkState, OUTSIDE, Party, Rules};

/// Most packets on their way in one direction of a connection. At a round trip of 250 ms, this allows 8,000 a second.
const IN_FLIGHT_MAX: usize = 1_000;

/// The data of one read. Empty data ends its direction.
struct Packet {
    arrival: Instant,
    bytes: Vec<u8>,
}

/// Accepts connections and passes the data on, as the network allows. Accepts none after it was dropped.
#[derive(Debug)]
pub struct Link {
    address: String,
    accepting: JoinHandle<()>,
}

impl Link {
    pub(super) async fn open(target: String, to: Party, shared: Arc<NetworkState>) -> io::Result<Link> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let accepting = tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(connect(near, target.clone(), to, Arc::clone(&shared)));
            }
        });
        Ok(Link { address, accepting })
    }

    /// The address to connect to.
    pub fn address(&self) -> &str {
        &self.address
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn connect(near: TcpStream, target: String, to: Party, shared: Arc<NetworkState>) {
    let from = {
        let processes = shared.processes.lock();
        owner_of(&near, &processes).unwrap_or(OUTSIDE)
    };
    let rules = shared.rules.subscribe();
    tokio::select! {
        () = pass_both_ways(near, target, (from, to), rules.clone()) => {}
        () = wait_for_reset(rules) => {}
    }
}

async fn wait_for_reset(mut rules: watch::Receiver<Rules>) {
    let resets = rules.borrow().resets;
    drop(rules.wait_for(|rules| rules.resets != resets).await);
}

async fn pass_both_ways(
    near: TcpStream,
    target: String,
    (from, to): Direction,
    mut rules: watch::Receiver<Rules>,
) {
    if !wait_until_open(&mut rules, (from, to)).await {
        return;
    }
    // TCP's handshake takes a round trip.
    let handshake = rules.borrow().round_trip((from, to));
    if !handshake.is_zero() {
        tokio::time::sleep(handshake).await;
    }
    let Ok(far) = TcpStream::connect(target).await else { return };
    // Raft's messages are small. They must not wait for each other.
    if near.set_nodelay(true).and_then(|()| far.set_nodelay(true)).is_err() {
        return;
    }
    let (near_read, near_write) = near.into_split();
    let (far_read, far_write) = far.into_split();
    tokio::join!(
        pass_on(near_read, far_write, (from, to), rules.clone()),
        pass_on(far_read, near_write, (to, from), rules)
    );
}

/// Waits until data may pass. False: the network is gone.
async fn wait_until_open(rules: &mut watch::Receiver<Rules>, way: Direction) -> bool {
    rules.wait_for(|rules| rules.lets_pass(way)).await.is_ok()
}

/// Goes on reading while earlier data is on its way, so that a delay does not limit the throughput.
async fn pass_on(from: OwnedReadHalf, to: OwnedWriteHalf, way: Direction, rules: watch::Receiver<Rules>) {
    let (sender, receiver) = mpsc::channel(IN_FLIGHT_MAX);
    tokio::join!(read_packets(from, sender, way, rules.clone()), deliver_packets(receiver, to, way, rules));
}

async fn read_packets(
    mut from: OwnedReadHalf,
    packets: mpsc::Sender<Packet>,
    way: Direction,
    rules: watch::Receiver<Rules>,
) {
    let mut buffer = vec![0; 65_536];
    loop {
        let read = tokio::select! {
            read = from.read(&mut buffer) => read,
            () = packets.closed() => return,
        };
        let Ok(count) = read else { return };
        let arrival = Instant::now() + rules.borrow().delay(way);
        let packet = Packet { arrival, bytes: buffer[..count].to_vec() };
        if packets.send(packet).await.is_err() || count == 0 {
            return;
        }
    }
}

async fn deliver_packets(
    mut packets: mpsc::Receiver<Packet>,
    mut to: OwnedWriteHalf,
    way: Direction,
    mut rules: watch::Receiver<Rules>,
) {
    while let Some(Packet { arrival, bytes }) = packets.recv().await {
        // A timer would round up to the next millisecond.
        if arrival > Instant::now() {
            tokio::time::sleep_until(arrival).await;
        }
        let passes =
            rules.wait_for(|rules| rules.lets_pass(way) && rules.has_room(way, bytes.len())).await.is_ok();
        if !passes || bytes.is_empty() || to.write_all(&bytes).await.is_err() {
            return;
        }
    }
}
