//! One connection, with or without TLS.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;
use tonic::transport::server::Connected;

use crate::certificate::read_holder;
use crate::certificates::Certificates;
use crate::error::reword_error;
use crate::names;
use crate::peer::Peer;

/// A connection whose handshake is over. It ends if the certificate of the other end is revoked: then no byte is read or written any
/// more.
#[derive(Debug)]
pub struct Connection {
    io: Io,
    peer: Option<Peer>,
    address: SocketAddr,
}

#[derive(Debug)]
enum Io {
    Plain(TcpStream),
    Tls(Box<TlsConnection<TcpStream>>),
    Tunnelled(Box<TlsConnection<DuplexStream>>),
}

#[derive(Debug)]
struct TlsConnection<S> {
    stream: TlsStream<S>,
    certificates: Certificates,
    /// The version of the revocation list by which the other end was last checked.
    checked: u64,
    is_revoked: bool,
}

impl<S> TlsConnection<S> {
    /// Also returns the holder of the other end's certificate.
    fn new(stream: TlsStream<S>, certificates: &Certificates) -> io::Result<(Box<Self>, Option<Peer>)> {
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let peer = certificate.map_or(Ok(None), read_holder).map_err(io::Error::other)?;
        // The revocation list may have changed since the handshake. So the first read or write checks it, whatever its version
        // is.
        let secured =
            TlsConnection { stream, certificates: certificates.clone(), checked: 0, is_revoked: false };
        Ok((Box::new(secured), peer))
    }

    /// Fails if the certificate of the other end is revoked.
    fn check(&mut self) -> io::Result<()> {
        let revocations = self.certificates.revocations();
        let version = revocations.version();
        if version != self.checked {
            let chain = self.stream.get_ref().1.peer_certificates().unwrap_or_default();
            self.is_revoked = chain.iter().any(|certificate| revocations.has(certificate));
            self.checked = version;
        }
        if self.is_revoked {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "the certificate is revoked"));
        }
        Ok(())
    }
}

/// Who is at the other end. Every gRPC request on a [`Connection`] has it in its extensions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The holder of the caller's certificate. `None` without a certificate.
    pub peer: Option<Peer>,
    /// The address.
    pub address: SocketAddr,
}

impl Connection {
    /// Connects without TLS.
    ///
    /// # Errors
    /// Nobody answers.
    pub async fn without_tls(address: &str) -> io::Result<Self> {
        let stream = TcpStream::connect(&*names::resolve_address(address).await?).await?;
        stream.set_nodelay(true)?;
        let address = stream.peer_addr()?;
        Ok(Connection::plain(stream, address))
    }

    pub(crate) fn plain(stream: TcpStream, address: SocketAddr) -> Self {
        Connection { io: Io::Plain(stream), peer: None, address }
    }

    pub(crate) fn tls(
        stream: impl Into<TlsStream<TcpStream>>,
        address: SocketAddr,
        certificates: &Certificates,
    ) -> io::Result<Self> {
        let (secured, peer) = TlsConnection::new(stream.into(), certificates)?;
        Ok(Connection { io: Io::Tls(secured), peer, address })
    }

    /// A connection inside a tunnel. It has no address.
    pub(crate) fn from_tunnel(
        stream: TlsStream<DuplexStream>,
        certificates: &Certificates,
    ) -> io::Result<Self> {
        let (secured, peer) = TlsConnection::new(stream, certificates)?;
        Ok(Connection { io: Io::Tunnelled(secured), peer, address: SocketAddr::from(([0, 0, 0, 0], 0)) })
    }

    /// Fails if the certificate of the other end is revoked.
    fn check(&mut self) -> io::Result<()> {
        let (was_revoked, checked) = match &mut self.io {
            Io::Plain(_) => return Ok(()),
            Io::Tls(secured) => (secured.is_revoked, secured.check()),
            Io::Tunnelled(secured) => (secured.is_revoked, secured.check()),
        };
        if checked.is_err() && !was_revoked {
            let holder = self.peer.as_ref().map(Peer::to_string);
            tracing::warn!(address = %self.address, holder, "ended a connection: the certificate of the other end is revoked");
        }
        checked
    }

    /// Waits until the other end of a connection with TLS has sent something, and leaves it unread.
    pub(crate) async fn wait_for_first_bytes(&mut self) -> io::Result<()> {
        match &mut self.io {
            Io::Plain(_) => Ok(()),
            Io::Tls(secured) => secured.stream.fill_buf().await.map(drop).map_err(reword_error),
            Io::Tunnelled(secured) => secured.stream.fill_buf().await.map(drop).map_err(reword_error),
        }
    }

    /// The holder of the other end's certificate. `None` without a certificate.
    pub fn peer(&self) -> Option<&Peer> {
        self.peer.as_ref()
    }

    /// The address of the other end.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The socket of a connection without TLS.
    pub fn as_plain(&self) -> Option<&TcpStream> {
        match &self.io {
            Io::Plain(stream) => Some(stream),
            Io::Tls(_) | Io::Tunnelled(_) => None,
        }
    }
}

impl Connected for Connection {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        Caller { peer: self.peer.clone(), address: self.address }
    }
}

/// Calls a method of the stream, whichever it is.
macro_rules! io {
    ($self:ident.$method:ident($($argument:expr),*)) => {
        match &mut $self.get_mut().io {
            Io::Plain(stream) => Pin::new(stream).$method($($argument),*),
            Io::Tls(secured) => Pin::new(&mut secured.stream).$method($($argument),*),
            Io::Tunnelled(secured) => Pin::new(&mut secured.stream).$method($($argument),*),
        }
    };
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check()?;
        io!(self.poll_read(cx, buf)).map_err(reword_error)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.check()?;
        io!(self.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        io!(self.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.io {
            Io::Plain(stream) => stream.is_write_vectored(),
            Io::Tls(secured) => secured.stream.is_write_vectored(),
            Io::Tunnelled(secured) => secured.stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        io!(self.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        io!(self.poll_shutdown(cx))
    }
}
