//! Opens connections: directly or through a proxy, with or without TLS.

use std::error::Error;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::Uri;
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use rustls::{ClientConfig, RootCertStore};
use tokio::time::{Instant, timeout};
use tower::Service;

use crate::proxy::{Proxy, is_https};
use crate::stream::{Stream, tcp_stream};
use crate::trust::{Trust, make_config};
use crate::with_causes;

/// After so long without a packet, the system probes the connection, and again at this interval. Firewalls forget silent
/// connections, and a model may think for minutes.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Probes without an answer after which a connection counts as broken.
const KEEP_ALIVE_PROBES: u32 = 4;

/// How much longer than the connection's round trips to wait for a TCP reset. Such a reset shows that the server has
/// not read a request.
const RESET_DELAY: Duration = Duration::from_millis(200);

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

/// Connects to servers within a time limit.
#[derive(Clone, Debug)]
pub struct Connector {
    tcp: HttpConnector,
    trust: Arc<Trust>,
    /// Made for the first connection with TLS.
    tls: Arc<OnceLock<Result<Arc<ClientConfig>, rustls::Error>>>,
    /// How long the look-up of the name, the connection, the proxy and the TLS handshake may take together.
    limit: Duration,
    pub(crate) uses_proxy: bool,
    pub(crate) reset_delay: Duration,
}

impl Connector {
    pub(crate) fn new(limit: Duration, trust: Trust) -> Connector {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(KEEP_ALIVE));
        tcp.set_keepalive_interval(Some(KEEP_ALIVE));
        tcp.set_keepalive_retries(Some(KEEP_ALIVE_PROBES));
        // Divided among the addresses of a name, so that one that does not answer leaves time for the next.
        tcp.set_connect_timeout(Some(limit));
        Connector {
            tcp,
            trust: Arc::new(trust),
            tls: Arc::default(),
            limit,
            uses_proxy: true,
            reset_delay: RESET_DELAY,
        }
    }

    /// Tries twice, since one machine behind an address may fail while the others work.
    pub(crate) async fn connect(self, server: Uri) -> Result<Stream, Failure> {
        let proxy = if self.uses_proxy { Proxy::of(&server)? } else { None };
        let tls = if is_https(&server) || proxy.as_ref().is_some_and(|proxy| is_https(proxy.uri())) {
            self.tls.get_or_init(|| self.trust.config()).clone()?
        } else {
            make_config(RootCertStore::empty())?
        };
        let open_with_retry = async {
            match self.open(&server, proxy.as_ref(), &tls).await {
                Err(_) => self.open(&server, proxy.as_ref(), &tls).await,
                opened => opened,
            }
        };
        let timeout_error = |_| Err(format!("no connection within {} ms", self.limit.as_millis()).into());
        timeout(self.limit, open_with_retry).await.unwrap_or_else(timeout_error).map_err(|error| match &proxy
        {
            Some(proxy) => format!("through the proxy {proxy}: {}", with_causes(&*error)).into(),
            None => error,
        })
    }

    async fn open(
        &self,
        server: &Uri,
        proxy: Option<&Proxy>,
        tls: &Arc<ClientConfig>,
    ) -> Result<Stream, Failure> {
        let began = Instant::now();
        let mut first_hop = HttpsConnector::from((self.tcp.clone(), Arc::clone(tls)));
        let io = match proxy {
            Some(proxy) if is_https(server) => {
                let mut tunnel = Tunnel::new(proxy.uri().clone(), first_hop);
                if let Some(value) = proxy.authorization() {
                    tunnel = tunnel.with_auth(value.clone());
                }
                HttpsConnector::from((tunnel, Arc::clone(tls))).call(server.clone()).await?
            }
            _ => MaybeHttpsStream::Http(first_hop.call(proxy.map_or(server, Proxy::uri).clone()).await?),
        };
        holdfast_open_files::check(tcp_stream(&io))?;
        // The time to connect is an upper estimate of a round trip. It is capped, because a lost packet can add
        // seconds.
        let round_trips = began.elapsed().min(Duration::from_secs(1));
        // The second argument says that a proxy reads and forwards the requests, instead of making a tunnel.
        Ok(Stream::new(io, proxy.is_some() && !is_https(server), round_trips + self.reset_delay))
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = Failure;
    type Future = Pin<Box<dyn Future<Output = Result<Stream, Failure>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        Box::pin(self.clone().connect(server))
    }
}
