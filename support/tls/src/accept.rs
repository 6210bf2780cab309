//! The server side of TLS: accepts new connections on a port and performs their handshakes.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::Stream;
use rustls::ServerConfig;
use rustls::server::NoServerSessionStorage;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::certificates::{Certificates, TlsError};
use crate::connection::Connection;
use crate::crypto::provider;
use crate::error::reword_error;
use crate::limits::{ACCEPT_PAUSE, HANDSHAKE_TIMEOUT};
use crate::settings::Mode;
use crate::verify::{CallerVerifier, Callers, OwnCertificate};

/// The protocol that connections speak behind TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2, for gRPC.
    Http2,
}

impl Protocol {
    /// Its name in the handshake.
    pub(crate) fn name(self) -> Vec<u8> {
        match self {
            Protocol::Http1 => b"http/1.1".to_vec(),
            Protocol::Http2 => b"h2".to_vec(),
        }
    }
}

/// Finishes the handshakes of the connections of one port. Clones share everything.
#[derive(Clone)]
pub struct Acceptor {
    /// `None`: the port has no TLS.
    tls: Option<Tls>,
}

#[derive(Clone)]
struct Tls {
    acceptor: TlsAcceptor,
    certificates: Certificates,
}

/// The first byte of a TLS connection.
const HANDSHAKE_RECORD: u8 = 0x16;

/// The first bytes that an HTTP/2 client sends.
const HTTP2_PREFACE: &[u8] = b"PRI";

/// What callers without TLS are told. Libraries show this text.
pub const NO_TLS: &str = "this port needs TLS";

impl Acceptor {
    /// For a port without TLS.
    pub fn plain() -> Self {
        Acceptor { tls: None }
    }

    /// For a port with these certificates, or without TLS if there are none.
    ///
    /// # Errors
    /// The cryptography cannot be used.
    pub fn new(
        certificates: Option<&Certificates>,
        callers: Callers,
        protocol: Protocol,
    ) -> Result<Self, TlsError> {
        let Some(certificates) = certificates else { return Ok(Acceptor::plain()) };
        let wrong = |error| TlsError::new(&certificates.settings().cert, error);
        let provider = provider();
        let algorithms = provider.signature_verification_algorithms;
        let builder = ServerConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().map_err(wrong)?;
        let verifies_clients = certificates.current().callers.is_some();
        let builder = if verifies_clients {
            let certificates = certificates.clone();
            builder.with_client_cert_verifier(Arc::new(CallerVerifier { certificates, callers, algorithms }))
        } else {
            builder.with_no_client_auth()
        };
        let mut config = builder.with_cert_resolver(Arc::new(OwnCertificate(certificates.clone())));
        config.alpn_protocols = vec![protocol.name()];
        if verifies_clients {
            // A resumed session would not check the caller's certificate again.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        let acceptor = TlsAcceptor::from(Arc::new(config));
        Ok(Acceptor { tls: Some(Tls { acceptor, certificates: certificates.clone() }) })
    }

    /// Finishes the handshake of a new connection. Takes [`HANDSHAKE_TIMEOUT`] at most. Without TLS, returns at once.
    ///
    /// # Errors
    /// The caller was refused, or has hung up.
    pub async fn accept(&self, stream: TcpStream, address: SocketAddr) -> io::Result<Connection> {
        let Some(tls) = &self.tls else { return Ok(Connection::plain(stream, address)) };
        let accepted = match timeout(HANDSHAKE_TIMEOUT, tls.accept(stream, address)).await {
            Ok(accepted) => accepted,
            Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "its handshake took too long")),
        };
        if let Err(error) = &accepted {
            tls.certificates.count_refused();
            match error.kind() {
                // Load balancers and port scanners connect and hang up.
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                    tracing::debug!(caller = %address, "a connection ended during its handshake: {error}");
                }
                _ => tracing::warn!(caller = %address, "refused a connection: {error}"),
            }
        }
        accepted
    }
}

impl Tls {
    async fn accept(&self, mut stream: TcpStream, address: SocketAddr) -> io::Result<Connection> {
        let mut first_bytes = [0; HTTP2_PREFACE.len()];
        let length = stream.peek(&mut first_bytes).await?;
        match first_bytes[..length].first() {
            None => return Err(io::ErrorKind::UnexpectedEof.into()),
            Some(&HANDSHAKE_RECORD) => {}
            Some(_) if self.certificates.mode() == Mode::Optional => {
                return Ok(Connection::plain(stream, address));
            }
            Some(_) => {
                refuse(&mut stream, &first_bytes[..length]).await;
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, "it has no TLS"));
            }
        }
        let stream = self.acceptor.accept(stream).await.map_err(reword_error)?;
        Connection::tls(stream, address, &self.certificates)
    }
}

/// Tells a caller without TLS why the connection ends. Errors do not matter: the connection ends anyway.
async fn refuse(stream: &mut TcpStream, first_bytes: &[u8]) {
    // If the socket were closed with unread bytes, the caller would see a reset instead of the answer.
    let _ = stream.try_read(&mut [0; 4_096]);
    let answer = if HTTP2_PREFACE.starts_with(first_bytes) {
        http2_refusal()
    } else {
        let length = NO_TLS.len() + 1;
        let head = "HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: text/plain";
        format!("{head}\r\ncontent-length: {length}\r\n\r\n{NO_TLS}\n").into_bytes()
    };
    let _ = stream.write_all(&answer).await;
    let _ = stream.shutdown().await;
}

/// Empty settings, then GOAWAY with INADEQUATE_SECURITY (RFC 9113, 6.8 and 7).
fn http2_refusal() -> Vec<u8> {
    // A frame's header has its length (3 bytes), its type (4 is SETTINGS, 7 is GOAWAY), flags, and a stream id (4
    // bytes).
    let mut frames = vec![0, 0, 0, 4, 0, 0, 0, 0, 0];
    frames.extend([0, 0, 8 + NO_TLS.len() as u8, 7, 0, 0, 0, 0, 0]);
    // The body of GOAWAY: the last stream id, the error code, and a text.
    frames.extend([0, 0, 0, 0, 0, 0, 0, 0xc]);
    frames.extend(NO_TLS.as_bytes());
    frames
}

/// The connections of a port whose handshakes are over.
///
/// Many handshakes run at the same time, so that slow callers do not delay others. Their number is limited: past it, the oldest one
/// ends. So callers who connect and stay silent cannot keep others out.
pub struct Incoming {
    listener: TcpListener,
    acceptor: Acceptor,
    handshakes_max: usize,
    running: JoinSet<io::Result<Connection>>,
    /// The running handshakes, the oldest first. Some may have ended.
    begun: VecDeque<AbortHandle>,
}

impl Incoming {
    /// The connections to `listener`. At most `handshakes_max` handshakes run at the same time.
    pub fn new(listener: TcpListener, acceptor: Acceptor, handshakes_max: usize) -> Self {
        Incoming { listener, acceptor, handshakes_max, running: JoinSet::new(), begun: VecDeque::new() }
    }

    /// The next connection. Can be cancelled without losing one.
    pub async fn next(&mut self) -> Connection {
        loop {
            tokio::select! {
                accepted = self.listener.accept() => match accepted {
                    Ok((stream, _)) if holdfast_open_files::check(&stream).is_err() => {
                        // File descriptors are running out, so this connection is dropped. Also end the oldest
                        // handshake, so that silent callers cannot keep all descriptors.
                        self.end_oldest(1);
                    }
                    Ok((stream, address)) => {
                        // Sends small messages at once. If the socket is already closed, reading fails later.
                        let _ = stream.set_nodelay(true);
                        if self.acceptor.tls.is_none() {
                            return Connection::plain(stream, address);
                        }
                        self.begin(stream, address);
                    }
                    Err(error) => {
                        tracing::warn!("a connection could not be accepted; check the limit on open files: {error}");
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(ended) = self.running.join_next() => {
                    // Errors are refused callers and handshakes that were ended.
                    if let Ok(Ok(connection)) = ended {
                        return connection;
                    }
                }
            }
        }
    }

    /// Ends the oldest handshake if at least `most` are running.
    fn end_oldest(&mut self, most: usize) {
        if self.begun.len() >= most {
            self.begun.retain(|handshake| !handshake.is_finished());
        }
        if self.begun.len() >= most
            && let Some(oldest) = self.begun.pop_front()
        {
            oldest.abort();
        }
    }

    fn begin(&mut self, stream: TcpStream, address: SocketAddr) {
        self.end_oldest(self.handshakes_max);
        let acceptor = self.acceptor.clone();
        let handshake = self.running.spawn(async move { acceptor.accept(stream, address).await });
        self.begun.push_back(handshake);
    }

    /// The same as a stream, for gRPC servers. Never ends.
    pub fn into_stream(self) -> impl Stream<Item = io::Result<Connection>> {
        futures_util::stream::unfold(self, |mut incoming| async move {
            let connection = incoming.next().await;
            Some((Ok(connection), incoming))
        })
    }
}
