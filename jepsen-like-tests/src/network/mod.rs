//! A network between real processes that tests can cut, delay and reset. It is made of TCP proxies on loopback, so it needs no
//! special rights.
//!
//! Each process listens behind a [`Link`] and tells others the address of the link. A link finds out which process has made a
//! connection ([`can_tell_processes_apart`]), so that a test can cut one direction between two of them.

mod link;
mod owner;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

pub use link::Link;
pub use owner::can_tell_processes_apart;

/// A process on the network: a node's id, or another number.
pub type Party = u64;

/// Everybody whose process was not named with [`Network::set_process`].
pub const OUTSIDE: Party = 0;

/// The largest packet on a path with a wrong MTU.
pub(crate) const PACKET_BYTES_MAX: usize = 1_400;

/// How long data is under way between two named processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weather {
    /// The shortest time, ms.
    pub delay_ms: u64,
    /// The most that is added to it, ms.
    pub jitter_ms: u64,
}

/// The directions of data between two processes: from the first to the second.
type Direction = (Party, Party);

#[derive(Clone, Debug, Default)]
struct Rules {
    /// Nothing passes on any link.
    is_cut: bool,
    cuts: BTreeSet<Direction>,
    /// The ways on which large packets are lost.
    narrow: BTreeSet<Direction>,
    weather: Weather,
    /// The round trips between distant parties, under both directions.
    round_trips: BTreeMap<Direction, Duration>,
    /// Each reset closes the connections that are open at that time.
    resets: u64,
}

impl Rules {
    fn lets_pass(&self, way: Direction) -> bool {
        !self.is_cut && !self.cuts.contains(&way)
    }

    fn has_room(&self, way: Direction, bytes: usize) -> bool {
        bytes <= PACKET_BYTES_MAX || !self.narrow.contains(&way)
    }

    fn round_trip(&self, way: Direction) -> Duration {
        self.round_trips.get(&way).copied().unwrap_or_default()
    }

    fn delay(&self, (from, to): Direction) -> Duration {
        let latency = self.round_trip((from, to)) / 2;
        let Weather { delay_ms, jitter_ms } = self.weather;
        if from == OUTSIDE || to == OUTSIDE || delay_ms + jitter_ms == 0 {
            return latency;
        }
        latency + Duration::from_millis(delay_ms + rand::random_range(0..=jitter_ms))
    }
}

/// The network. All clones are the same one.
#[derive(Clone, Debug, Default)]
pub struct Network(Arc<NetworkState>);

#[derive(Debug, Default)]
struct NetworkState {
    rules: watch::Sender<Rules>,
    processes: Mutex<BTreeMap<Party, u32>>,
}

impl Network {
    /// Puts a proxy in front of the address at which `party` listens.
    pub async fn link_to(&self, address: &str, party: Party) -> io::Result<Link> {
        Link::open(address.to_owned(), party, Arc::clone(&self.0)).await
    }

    /// Names the process of a party.
    pub fn set_process(&self, party: Party, process: u32) {
        self.0.processes.lock().insert(party, process);
    }

    /// Cuts all links, or restores them. Connections stay open, and data waits.
    pub fn cut_all(&self, is_cut: bool) {
        self.0.rules.send_modify(|rules| rules.is_cut = is_cut);
    }

    /// Cuts one direction between two parties. Connections stay open, and data waits.
    pub fn cut(&self, from: Party, to: Party) {
        self.0.rules.send_modify(|rules| _ = rules.cuts.insert((from, to)));
    }

    /// Loses packets over 1,400 bytes in one direction. A connection hangs at the first one, and others go on.
    pub fn lose_large_packets(&self, from: Party, to: Party) {
        self.0.rules.send_modify(|rules| _ = rules.narrow.insert((from, to)));
    }

    /// Ends a cut of this direction.
    pub fn restore(&self, from: Party, to: Party) {
        self.0.rules.send_modify(|rules| _ = rules.cuts.remove(&(from, to)));
    }

    /// Delays the data between all named processes.
    pub fn set_weather(&self, weather: Weather) {
        self.0.rules.send_modify(|rules| rules.weather = weather);
    }

    /// Adds a round trip between each of `parties` and each of `others`.
    pub fn set_round_trip(&self, parties: &[Party], others: &[Party], round_trip: Duration) {
        self.0.rules.send_modify(|rules| {
            for party in parties {
                for other in others.iter().filter(|other| *other != party) {
                    rules.round_trips.insert((*party, *other), round_trip);
                    rules.round_trips.insert((*other, *party), round_trip);
                }
            }
        });
    }

    /// Closes all connections. New ones are possible.
    pub fn reset(&self) {
        self.0.rules.send_modify(|rules| rules.resets += 1);
    }

    /// Ends all cuts and delays.
    pub fn mend(&self) {
        self.0.rules.send_modify(|rules| *rules = Rules { resets: rules.resets, ..Rules::default() });
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// The party that listens in the tests.
    const SERVER: Party = 2;

    /// A server that sends back what it gets, behind a link.
    async fn echo(network: &Network) -> Link {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (mut read, mut write) = stream.into_split();
                tokio::spawn(async move { tokio::io::copy(&mut read, &mut write).await });
            }
        });
        network.link_to(&address, SERVER).await.unwrap()
    }

    async fn send_and_read(stream: &mut TcpStream) -> io::Result<[u8; 4]> {
        stream.write_all(b"ping").await?;
        let mut answer = [0; 4];
        stream.read_exact(&mut answer).await?;
        Ok(answer)
    }

    #[tokio::test]
    async fn data_waits_while_the_network_is_cut_and_a_reset_closes_connections() {
        let network = Network::default();
        let link = echo(&network).await;
        let mut stream = TcpStream::connect(link.address()).await.unwrap();
        assert_eq!(send_and_read(&mut stream).await.unwrap(), *b"ping");

        network.cut_all(true);
        stream.write_all(b"late").await.unwrap();
        let mut answer = [0; 4];
        let soon = Duration::from_millis(50);
        assert!(tokio::time::timeout(soon, stream.read_exact(&mut answer)).await.is_err());
        network.cut_all(false);
        stream.read_exact(&mut answer).await.unwrap();
        assert_eq!(answer, *b"late");

        network.reset();
        assert!(send_and_read(&mut stream).await.is_err());
        let mut again = TcpStream::connect(link.address()).await.unwrap();
        assert_eq!(send_and_read(&mut again).await.unwrap(), *b"ping");
    }

    #[tokio::test]
    async fn a_round_trip_delays_data_in_order_and_does_not_limit_the_throughput() {
        let round_trip = Duration::from_millis(400);
        let network = Network::default();
        let link = echo(&network).await;
        let mut stream = TcpStream::connect(link.address()).await.unwrap();
        send_and_read(&mut stream).await.unwrap();
        network.set_round_trip(&[OUTSIDE], &[SERVER], round_trip);
        // The link needs at least 128 reads for this. One after the other, their delays would add up to 64 round trips.
        let sent: Vec<u8> = (0..128).flat_map(|number| vec![number; 65_536]).collect();
        let mut received = vec![0; sent.len()];
        let (mut read, mut write) = stream.split();
        let began = std::time::Instant::now();
        tokio::try_join!(write.write_all(&sent), read.read_exact(&mut received)).unwrap();
        let elapsed = began.elapsed();
        assert!((round_trip..32 * round_trip).contains(&elapsed), "{elapsed:?}");
        assert!(received == sent);
    }

    #[tokio::test]
    async fn one_direction_between_two_processes_is_cut() {
        if !can_tell_processes_apart() {
            return;
        }
        let network = Network::default();
        network.set_process(1, std::process::id());
        let link = echo(&network).await;
        let mut stream = TcpStream::connect(link.address()).await.unwrap();
        assert_eq!(send_and_read(&mut stream).await.unwrap(), *b"ping");
        for (from, to) in [(1, SERVER), (SERVER, 1)] {
            network.cut(from, to);
            let soon = Duration::from_millis(50);
            let answer = tokio::time::timeout(soon, send_and_read(&mut stream)).await;
            assert!(answer.is_err(), "{from} to {to}: {answer:?}");
            network.mend();
            let mut late = [0; 4];
            stream.read_exact(&mut late).await.unwrap();
        }
        network.cut(OUTSIDE, SERVER);
        network.cut(3, SERVER);
        assert_eq!(send_and_read(&mut stream).await.unwrap(), *b"ping");
    }
}
