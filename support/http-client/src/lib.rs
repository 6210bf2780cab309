//! HTTP and HTTPS towards other servers: a client for the webhooks of nodes, a pool for each upstream of a gateway, and the text of
//! their errors.

mod connector;
mod driven;
mod pieces;
mod pool;
mod proxy;
mod stream;
mod trust;

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Uri;
use hyper::header::{HeaderMap, PROXY_AUTHORIZATION};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};

pub use connector::Connector;
pub use pieces::Pieces;
pub use pool::{Pool, PooledBody, SendError};
pub use proxy::Proxy;
pub use stream::Stream;
pub use trust::Trust;

/// A client for `http://` and `https://` addresses. Clones share its connections.
pub type HttpsClient = Client<Connector, Full<Bytes>>;

/// Makes a client that speaks HTTP/1.1 and follows no redirects. It uses the [`Proxy`] of the environment and the default
/// [`Trust`]. A connection may take `connect` at most, with its TLS handshake.
pub fn client(connect: Duration) -> HttpsClient {
    let connector = Connector::new(connect, Trust::default());
    Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(connector)
}

/// Adds the credentials that a proxy needs to read in a request for this server. Those for a tunnel are sent when it is opened.
pub fn authorize(server: &Uri, headers: &mut HeaderMap) {
    if let (false, Ok(Some(proxy))) = (proxy::is_https(server), Proxy::of(server)) {
        headers.extend(proxy.authorization().map(|value| (PROXY_AUTHORIZATION, value.clone())));
    }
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
