//! HTTP and HTTPS towards other servers: a client for the webhooks of nodes, a pool for each upstream of a gateway, and the text of
//! their errors.

mod driven;
mod pool;

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Uri;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::time::timeout;
use tower::Service;

pub use pool::{Pool, PooledBody, SendError};

/// A client for `http://` and `https://` addresses. Clones share its connections.
pub type HttpsClient = Client<Connector, Full<Bytes>>;

/// Connects to servers within a time limit.
#[derive(Clone, Debug)]
pub struct Connector {
    https: HttpsConnector<HttpConnector>,
    /// How long the look-up of the name, the connection and the TLS handshake may take together.
    limit: Duration,
}

impl Connector {
    fn new(connect: Duration) -> Connector {
        let mut http = HttpConnector::new();
        http.enforce_http(false);
        http.set_nodelay(true);
        // Divided among the addresses of a name, so that one that does not answer leaves time for the next.
        http.set_connect_timeout(Some(connect));
        let https = HttpsConnectorBuilder::new()
            .with_webpki_roots()
            .https_or_http()
            .enable_http1()
            .wrap_connector(http);
        Connector { https, limit: connect }
    }
}

impl Service<Uri> for Connector {
    type Response = <HttpsConnector<HttpConnector> as Service<Uri>>::Response;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.https.poll_ready(context)
    }

    fn call(&mut self, address: Uri) -> Self::Future {
        let (connecting, limit) = (self.https.call(address), self.limit);
        Box::pin(async move {
            match timeout(limit, connecting).await {
                Ok(connected) => connected,
                Err(_) => Err(format!("no connection within {} ms", limit.as_millis()).into()),
            }
        })
    }
}

/// Makes a client that speaks HTTP/1.1 and follows no redirects. Certificates are checked against Mozilla's roots, which are
/// built in. A connection may take `connect` at most, with its TLS handshake.
pub fn client(connect: Duration) -> HttpsClient {
    Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(Connector::new(connect))
}

/// An error with its causes. The first text alone, such as "client error (Connect)", says too little.
pub fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(&format!(": {cause}"));
        source = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use std::fmt;

    use super::*;

    #[derive(Debug)]
    struct Failed(Option<Box<Failed>>);

    impl fmt::Display for Failed {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(if self.0.is_some() { "no connection" } else { "refused" })
        }
    }

    impl Error for Failed {
        fn source(&self) -> Option<&(dyn Error + 'static)> {
            self.0.as_deref().map(|cause| cause as _)
        }
    }

    #[test]
    fn an_error_is_told_with_its_causes() {
        assert_eq!(with_causes(&Failed(Some(Box::new(Failed(None))))), "no connection: refused");
        assert_eq!(with_causes(&Failed(None)), "refused");
    }
}
