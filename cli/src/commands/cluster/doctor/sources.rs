//! Fetches metrics and other pages from the HTTP ports of members and gateways.
//!
//! A gateway is *named* if the user gave its URL. It is *known* if a cluster member reports that the gateway follows
//! its events.

use std::fmt;

use futures_util::future::join_all;
use holdfast_proto::json::is_loopback;
use holdfast_proto::v1;
use holdfast_tls::{Certificates, Connector, Protocol, Server};
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::AUTHORIZATION;
use hyper::{Request, StatusCode, Uri};

use super::page::Page;
use crate::failure::Outcome;
use crate::http::Connection;
use crate::roll_call::{MemberReply, RollCall};
use crate::settings::{Settings, Token};
use crate::show::one_line;

/// The largest page of metrics. That of a gateway has some hundred lines for each model.
const PAGE_BYTES_MAX: usize = 64 << 20;

/// The metric with a gateway's name and version.
pub const GATEWAY_BUILD: &str = "holdfast_gateway_build_info";

/// An HTTP port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Url {
    has_tls: bool,
    /// `HOST:PORT`.
    address: String,
}

impl Url {
    /// Reads `http://HOST[:PORT]` or `https://HOST[:PORT]`.
    pub fn parse(text: &str) -> Result<Url, String> {
        let read = |uri: Uri| {
            let has_tls = match uri.scheme_str()? {
                "https" => true,
                "http" => false,
                _ => return None,
            };
            let authority = uri.authority()?.as_str();
            let host = uri.host().filter(|host| !host.is_empty())?;
            let port = match authority.strip_prefix(host)? {
                "" if has_tls => 443,
                "" => 80,
                _ => uri.port_u16()?,
            };
            (uri.path() == "/" && uri.query().is_none())
                .then(|| Url { has_tls, address: format!("{host}:{port}") })
        };
        let url = text.trim().parse().ok().and_then(read);
        url.ok_or_else(|| {
            "must be http://HOST:PORT or https://HOST:PORT, without a user or a path".to_owned()
        })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.has_tls { "https" } else { "http" }, self.address)
    }
}

/// A member or a gateway, with its metrics.
pub struct Source {
    /// Such as `node 2` or `gateway gw-1`.
    pub who: String,
    pub read: Result<Scrape, ScrapeError>,
}

/// What an HTTP port has answered.
pub struct Scrape {
    pub page: Page,
    /// Why it does not serve all routes, according to `/readyz`.
    pub unready: Option<String>,
    /// Whether it has answered on a loopback address.
    pub is_local: bool,
}

/// Why there are no metrics, and what to do.
pub struct ScrapeError {
    pub why: String,
    pub advice: String,
}

impl ScrapeError {
    fn new(why: impl Into<String>, advice: impl Into<String>) -> ScrapeError {
        ScrapeError { why: why.into(), advice: advice.into() }
    }
}

impl Source {
    /// Its metrics, if they could be read.
    pub fn page(&self) -> Option<&Page> {
        self.read.as_ref().ok().map(|read| &read.page)
    }

    /// The name that a gateway gives itself. One of an earlier release gives none.
    pub fn name(&self) -> Option<&str> {
        self.page()?.label(GATEWAY_BUILD, "name")
    }
}

/// Reads HTTP ports with the caller's certificates and credential.
pub struct Reader<'a> {
    settings: &'a Settings,
    certificates: Option<Certificates>,
}

impl<'a> Reader<'a> {
    pub fn new(settings: &'a Settings) -> Outcome<Reader<'a>> {
        Ok(Reader { settings, certificates: settings.certificates()? })
    }

    /// One source for each member.
    pub async fn read_nodes(&self, call: &RollCall) -> Vec<Source> {
        join_all(call.members.iter().map(|reply| self.read_node(reply))).await
    }

    async fn read_node(&self, reply: &MemberReply) -> Source {
        let url = Url {
            has_tls: self.certificates.is_some() && self.settings.own_gateway.is_none(),
            address: reply.member.http_address.clone(),
        };
        let read = match reply.answer {
            Ok(_) => self.read(&url, Server::Node, true).await,
            Err(_) => Err(ScrapeError::new("It gives no status.", "See the check `quorum`.")),
        };
        Source { who: format!("node {}", reply.member.id), read }
    }

    /// One source for each gateway that the caller has named, and for each further one that follows a member.
    pub async fn read_gateways(&self, named: &[Url], known: &[v1::GatewayRules]) -> Vec<Source> {
        let mut named: Vec<&Url> = named.iter().collect();
        named.sort();
        named.dedup();
        let mut sources = join_all(named.into_iter().map(|url| self.read_named_gateway(url))).await;
        // A gateway of an earlier release tells the members no URL, and its metrics have no name. So the two lists can
        // be matched only by count: skip the known gateways without a URL if at least as many nameless gateways were
        // read.
        let nameless =
            sources.iter().filter(|source| source.page().is_some() && source.name().is_none()).count();
        let is_named =
            |gateway: &v1::GatewayRules| sources.iter().any(|named| named.name() == Some(&gateway.name));
        let mut others: Vec<_> =
            known.iter().filter(|gateway| gateway.connected && !is_named(gateway)).collect();
        if others.iter().filter(|gateway| gateway.url.is_empty()).count() <= nameless {
            others.retain(|gateway| !gateway.url.is_empty());
        }
        sources.extend(join_all(others.into_iter().map(|gateway| self.read_known_gateway(gateway))).await);
        sources
    }

    async fn read_named_gateway(&self, url: &Url) -> Source {
        let source = Source { who: String::new(), read: self.read(url, Server::Gateway, true).await };
        let who = source
            .name()
            .map_or_else(|| format!("gateway at {url}"), |name| format!("gateway {}", one_line(name)));
        Source { who, ..source }
    }

    async fn read_known_gateway(&self, gateway: &v1::GatewayRules) -> Source {
        const NAME_IT: &str = "Name it with `--gateway URL`.";
        let v1::GatewayRules { name, address, .. } = gateway;
        let who = if name.is_empty() { format!("gateway at {address}") } else { format!("gateway {name}") };
        let Ok(url) = Url::parse(&gateway.url) else {
            let why = "Its port is not known. It uses a tunnel, it is a program with a `Limiter`, or it or the node that it follows runs an earlier release.";
            return Source { who, read: Err(ScrapeError::new(why, NAME_IT)) };
        };
        // Any caller that may follow events can pretend to be a gateway. So the credential is sent only to a gateway
        // that proves its identity with a certificate.
        let read = match self.read(&url, Server::Gateway, url.has_tls).await {
            Ok(read) if read.page.label(GATEWAY_BUILD, "name") != Some(name) => {
                Err(ScrapeError::new(format!("Another gateway answers at {url}."), NAME_IT))
            }
            read => read,
        };
        Source { who, read }
    }

    /// Gets a path from each named and each known gateway. Returns each URL with its page, or with the reason why there is none.
    /// As for metrics, a known gateway gets the credential only if it has TLS.
    pub async fn ask_gateways(
        &self,
        named: &[Url],
        known: &[v1::GatewayRules],
        path: &str,
    ) -> Vec<(Url, Result<String, String>)> {
        let connected = known.iter().filter(|gateway| gateway.connected);
        let mut urls: Vec<Url> = connected.filter_map(|gateway| Url::parse(&gateway.url).ok()).collect();
        urls.extend_from_slice(named);
        urls.sort();
        urls.dedup();
        let pages =
            join_all(urls.iter().map(|url| self.ask_gateway(url, path, url.has_tls || named.contains(url))))
                .await;
        urls.into_iter().zip(pages).collect()
    }

    async fn ask_gateway(&self, url: &Url, path: &str, is_trusted: bool) -> Result<String, String> {
        let tls = match (&self.certificates, url.has_tls) {
            (_, false) => None,
            (Some(certificates), true) => Some(
                Connector::new(certificates, Server::Gateway, Protocol::Http1)
                    .map_err(|error| error.to_string())?,
            ),
            (None, true) => return Err("it has TLS, so pass its CA with --cacert FILE".to_owned()),
        };
        let secret = if is_trusted { Token::secret(self.settings.token.as_ref()) } else { None };
        let mut connection = Connection::new(&url.address, tls);
        let response = tokio::time::timeout(self.settings.deadline, get(&mut connection, path, secret)).await;
        match response.map_err(|_| "no answer within --deadline".to_owned())?? {
            (StatusCode::OK, page) => Ok(page),
            (StatusCode::UNAUTHORIZED, _) if !is_trusted => {
                Err("it has no TLS, so it gets your credential only if you name it".to_owned())
            }
            (StatusCode::UNAUTHORIZED, _) => Err("it needs a key in HOLDFAST_TOKEN".to_owned()),
            (status, _) => Err(format!("it answers {status}")),
        }
    }

    /// `is_trusted`: whether the port gets the caller's credential.
    async fn read(&self, url: &Url, server: Server, is_trusted: bool) -> Result<Scrape, ScrapeError> {
        // The advice for a failed request, and a metric that shows that the right kind of server has answered.
        let (unreachable_advice, expected_metric) = match server {
            Server::Gateway => (
                "Start it if it is down. If it has another address, name that with `--gateway URL`.",
                "holdfast_gateway_running",
            ),
            Server::Node | Server::Member(_) => (
                "Run this command on a machine that reaches its HTTP port (`http.advertise`).",
                "holdfast_has_leader",
            ),
        };
        let failed = |why: String| ScrapeError::new(format!("{url}: {why}."), unreachable_advice);
        let tls = match (&self.certificates, url.has_tls) {
            (_, false) => None,
            (Some(certificates), true) => Some(
                Connector::new(certificates, server, Protocol::Http1)
                    .map_err(|error| failed(error.to_string()))?,
            ),
            (None, true) => {
                return Err(ScrapeError::new(format!("{url} has TLS."), "Pass its CA with --cacert FILE."));
            }
        };

        // Fetch both pages within one deadline.
        let secret = if is_trusted { Token::secret(self.settings.token.as_ref()) } else { None };
        let mut connection = Connection::new(&url.address, tls);
        let responses = async {
            let metrics = get(&mut connection, "/metrics", secret).await?;
            Ok((metrics, get(&mut connection, "/readyz", None).await?))
        };
        let responses = tokio::time::timeout(self.settings.deadline, responses).await;
        let ((status, text), (readyz_status, readyz_body)) =
            responses.unwrap_or_else(|_| Err("no answer within --deadline".to_owned())).map_err(failed)?;

        if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            let advice = if is_trusted {
                "Set HOLDFAST_TOKEN to a key with the role observer or a higher one.".to_owned()
            } else {
                format!(
                    "It has no TLS, so your credential was not sent. If the address is right, add `--gateway {url}`."
                )
            };
            return Err(ScrapeError::new(format!("{url}/metrics needs a credential ({status})."), advice));
        }
        let page = Page::read(&text);
        if page.value(expected_metric).is_none() {
            return Err(failed(format!("/metrics answers {status}, without {expected_metric}")));
        }
        // A gateway without the ledger is still ready if a route can do without it.
        let trouble =
            readyz_body.lines().find(|line| !readyz_status.is_success() || line.contains("only open routes"));
        let unready = trouble.map(one_line);
        Ok(Scrape { page, unready, is_local: is_loopback(&url.address) })
    }
}

async fn get(
    connection: &mut Connection,
    path: &str,
    secret: Option<&str>,
) -> Result<(StatusCode, String), String> {
    let mut request = Request::get(path);
    if let Some(secret) = secret {
        request = request.header(AUTHORIZATION, format!("Bearer {secret}"));
    }
    let request = request.body(Full::default()).map_err(|error| error.to_string())?;
    let (head, body) = connection.send(request).await.map_err(|error| error.to_string())?.into_parts();
    let body = Limited::new(body, PAGE_BYTES_MAX).collect().await.map_err(|error| error.to_string())?;
    Ok((head.status, String::from_utf8_lossy(&body.to_bytes()).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_a_scheme_and_a_host_and_nothing_else() {
        let read = |text| Url::parse(text).ok().map(|url| url.to_string());
        assert_eq!(read("https://gw.internal/").as_deref(), Some("https://gw.internal:443"));
        assert_eq!(read(" http://[::1]:8080").as_deref(), Some("http://[::1]:8080"));
        for wrong in [
            "",
            "gw:8080",
            "ftp://gw",
            "http://gw:70000",
            "http://kim:secret@gw",
            "http://gw/v1",
            "http://:80",
        ] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
