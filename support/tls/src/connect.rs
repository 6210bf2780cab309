//! Connections to servers with TLS.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper::Uri;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tower::Service;

use crate::accept::{NO_TLS, Protocol};
use crate::certificates::{Certificates, TlsError};
use crate::connection::Connection;
use crate::crypto::provider;
use crate::error::{is_without_tls, reword_error_for_caller};
use crate::limits::GREETING_WAIT;
use crate::names;
use crate::settings::Mode;
use crate::verify::{OwnCertificate, Server, ServerVerifier};

/// Connects with TLS. Clones share everything. gRPC channels use it as a `tower` service.
#[derive(Clone)]
pub struct Connector {
    tls: TlsConnector,
    certificates: Certificates,
}

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connector").field("certificates", &self.certificates).finish_non_exhaustive()
    }
}

impl Connector {
    /// Connects to `server` with these certificates. In [`Mode::Optional`], it also connects to servers without TLS.
    ///
    /// # Errors
    /// The cryptography cannot be used.
    pub fn new(certificates: &Certificates, server: Server, protocol: Protocol) -> Result<Self, TlsError> {
        let wrong = |error| TlsError::new(&certificates.settings().ca, error);
        let provider = provider();
        let algorithms = provider.signature_verification_algorithms;
        let builder = ClientConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().map_err(wrong)?;
        let verifier = ServerVerifier { certificates: certificates.clone(), server, algorithms };
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = builder.with_client_cert_resolver(Arc::new(OwnCertificate(certificates.clone())));
        config.alpn_protocols = vec![protocol.name()];
        // A resumed session would not check the server's certificate again.
        config.resumption = Resumption::disabled();
        Ok(Connector { tls: TlsConnector::from(Arc::new(config)), certificates: certificates.clone() })
    }

    /// Connects to a host, which is a name or an IP address.
    ///
    /// # Errors
    /// No server answers, or the server has the wrong identity.
    pub async fn connect(&self, host: &str, port: u16) -> io::Result<Connection> {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = server_name(host)?;
        let (stream, address) = open(host, port).await?;
        match self.tls.connect(name, stream).await {
            Ok(stream) => Connection::tls(stream, address, &self.certificates),
            Err(error) if self.certificates.mode() == Mode::Optional && is_without_tls(&error) => {
                let (stream, address) = open(host, port).await?;
                Ok(Connection::plain(stream, address))
            }
            Err(error) => Err(reword_error_for_caller(error)),
        }
    }

    /// Connects to the HTTP/2 server at the other end of a tunnel. This never falls back to plain text, since whoever carries the
    /// tunnel could ask for that.
    pub(crate) async fn connect_through(&self, host: &str, tunnel: DuplexStream) -> io::Result<Connection> {
        let stream = self.tls.connect(server_name(host)?, tunnel).await.map_err(reword_error_for_caller)?;
        await_greeting(Connection::from_tunnel(stream.into(), &self.certificates)?).await
    }
}

fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(host.to_owned())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, format!("{host:?} is not a host")))
}

/// In TLS 1.3 a server refuses a certificate after the caller's handshake has ended. An HTTP/2 server that accepts it sends its
/// settings at once. So a refusal is an error of connecting, and no call is lost on such a connection.
async fn await_greeting(mut connection: Connection) -> io::Result<Connection> {
    timeout(GREETING_WAIT, connection.wait_for_first_bytes()).await.unwrap_or(Ok(()))?;
    Ok(connection)
}

/// Whether the gRPC port at `address` tells callers without TLS that it needs TLS. An HTTP/2 library loses these words if they arrive
/// before its first call.
pub async fn needs_tls(address: &str) -> bool {
    let asking = async {
        let mut stream = TcpStream::connect(&*names::resolve_address(address).await?).await?;
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await?;
        let mut answer = [0; 64];
        let length = stream.read(&mut answer).await?;
        io::Result::Ok(answer[..length].ends_with(NO_TLS.as_bytes()))
    };
    matches!(timeout(GREETING_WAIT, asking).await, Ok(Ok(true)))
}

async fn open(host: &str, port: u16) -> io::Result<(TcpStream, SocketAddr)> {
    let stream = TcpStream::connect(&*names::resolve(host, port).await?).await?;
    stream.set_nodelay(true)?;
    let address = stream.peer_addr()?;
    Ok((stream, address))
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Connection>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<Connection>>> + Send>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, address: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let (Some(host), Some(port)) = (address.host(), address.port_u16()) else {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidInput,
                    format!("{address} has no host and port"),
                ));
            };
            await_greeting(connector.connect(host, port).await?).await.map(TokioIo::new)
        })
    }
}
