//! Settings of a client.

use std::fmt;
use std::time::Duration;

use holdfast_proto::FieldError;
use holdfast_proto::ledger::rules::RULES_VERSION_MAX;
use holdfast_proto::limits::BATCH_COMMANDS_MAX;
use holdfast_proto::upgrades::GatewayPort;
use holdfast_tls::{Certificates, Connector, Protocol, Server};
use tonic::metadata::{Ascii, MetadataValue};

use crate::client::Client;
use crate::error::CallError;
use crate::limits::{ATTEMPT_TIMEOUT, CALL_DEADLINE, CONNECT_TIMEOUT, MEMBERS_INTERVAL};
use crate::transport::dial::{ConnectionSettings, InProcessMember};

/// Settings that may differ between handles of one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CallOptions {
    pub(crate) deadline: Duration,
    pub(crate) attempt_timeout: Duration,
    pub(crate) stale: bool,
    /// Most entries on a page of a list; 0: as many as the member gives.
    pub(crate) page_entries_max: u32,
    pub(crate) want_digest: bool,
    pub(crate) want_quota: bool,
    /// Whether reads and operators' calls make one attempt only.
    pub(crate) once: bool,
    /// Whether a call ends as soon as every member refuses connections.
    pub(crate) fails_fast: bool,
    /// How far this machine's clock seems to be ahead, ms. Not 0 only in tests.
    pub(crate) clock_skew_ms: i64,
}

/// Settings of a [`Client`], from [`Client::builder`].
#[derive(Clone, Debug)]
pub struct ClientBuilder {
    endpoints: Vec<String>,
    options: CallOptions,
    connect_timeout: Duration,
    tls: Option<Certificates>,
    token: Option<Secret>,
    gateway: Option<(String, u32)>,
    gateway_port: Option<GatewayPort>,
    batch_max: usize,
    members_interval: Duration,
}

/// A credential, which must not be in any log.
#[derive(Clone)]
struct Secret(String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl ClientBuilder {
    pub(crate) fn new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Self {
        ClientBuilder {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            options: CallOptions {
                deadline: CALL_DEADLINE,
                attempt_timeout: ATTEMPT_TIMEOUT,
                stale: false,
                page_entries_max: 0,
                want_digest: false,
                want_quota: false,
                once: false,
                fails_fast: false,
                clock_skew_ms: 0,
            },
            connect_timeout: CONNECT_TIMEOUT,
            tls: None,
            token: None,
            gateway: None,
            gateway_port: None,
            batch_max: BATCH_COMMANDS_MAX,
            members_interval: MEMBERS_INTERVAL,
        }
    }

    /// Sets how many commands one message of the batched stream may carry: at least 1, at most what a member accepts. For
    /// measurements.
    #[must_use]
    pub fn batch_max(mut self, batch_max: usize) -> Self {
        self.batch_max = batch_max.clamp(1, BATCH_COMMANDS_MAX);
        self
    }

    /// Sets how often the client asks who the members are. For tests.
    #[doc(hidden)]
    #[must_use]
    pub fn members_interval(mut self, members_interval: Duration) -> Self {
        self.members_interval = members_interval;
        self
    }

    /// Sets how long a call may take, retries included. See also [`Client::with_deadline`].
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.options.deadline = deadline;
        self
    }

    /// Sets how long the client waits for a member that decides nothing, before it tries the same id elsewhere. For reads and
    /// operators' calls: how long one attempt may take. A call that is never repeated, such as a publish, waits until its deadline.
    #[must_use]
    pub fn attempt_timeout(mut self, attempt_timeout: Duration) -> Self {
        self.options.attempt_timeout = attempt_timeout;
        self
    }

    /// Makes this machine's clock seem to be ahead, or behind if it is negative. For tests.
    #[doc(hidden)]
    #[must_use]
    pub fn clock_skew_ms(mut self, clock_skew_ms: i64) -> Self {
        self.options.clock_skew_ms = clock_skew_ms;
        self
    }

    /// Sets how long a member may take to accept a connection.
    #[must_use]
    pub fn connect_timeout(mut self, connect_timeout: Duration) -> Self {
        self.connect_timeout = connect_timeout;
        self
    }

    /// Connects with TLS to members whose certificates the authority in `certificates` has signed. If `certificates` includes a
    /// client certificate, the client presents it.
    #[must_use]
    pub fn tls(mut self, certificates: Certificates) -> Self {
        self.tls = Some(certificates);
        self
    }

    /// Sets the credential. The client sends it as `authorization: Bearer …` with every call.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(Secret(token.into()));
        self
    }

    /// Says that the program is a gateway with this name, which supports rules versions up to `rules_version`. Members report
    /// this in the status of an upgrade.
    #[must_use]
    pub fn gateway(mut self, name: impl Into<String>, rules_version: u32) -> Self {
        self.gateway = Some((name.into(), rules_version));
        self
    }

    /// Tells members about the HTTP port of this gateway. They pass it on to `holdfast status` and `holdfast doctor`.
    #[must_use]
    pub fn gateway_port(mut self, port: GatewayPort) -> Self {
        self.gateway_port = Some(port);
        self
    }

    /// Makes the client without waiting for a member. For programs that may start before the cluster does. Must be called
    /// inside a tokio runtime.
    ///
    /// # Errors
    /// *Invalid* if an endpoint is not `host:port`, TLS cannot be used, or the token or gateway name cannot be sent in a header.
    pub fn connect_lazy(self) -> Result<Client, CallError> {
        self.build(None)
    }

    pub(crate) fn build(
        self,
        in_process: Option<std::sync::Arc<dyn InProcessMember>>,
    ) -> Result<Client, CallError> {
        let connector = |certificates| Connector::new(certificates, Server::Node, Protocol::Http2);
        let tls = self.tls.as_ref().map(connector).transpose();
        let tls = tls.map_err(|error| FieldError::new("tls", error.to_string()))?;
        let endpoints = self.parse_endpoints(tls.is_some())?;
        let token = self.token.as_ref().map(|token| make_bearer_header(&token.0)).transpose()?;
        let (gateway, rules_version) = match &self.gateway {
            None => (None, RULES_VERSION_MAX),
            Some((name, rules_version)) => {
                let name = MetadataValue::try_from(name.as_bytes()).map_err(|_| {
                    FieldError::new("gateway", "has characters that cannot be sent in a header")
                })?;
                (Some(name), *rules_version)
            }
        };
        Ok(Client::new(
            endpoints,
            ConnectionSettings {
                timeout: self.connect_timeout,
                tls,
                token,
                gateway,
                gateway_port: self.gateway_port.and_then(|port| port.to_string().parse().ok()),
                rules_version,
                batch_max: self.batch_max,
                members_interval: self.members_interval,
                in_process,
                refusals: std::sync::Arc::default(),
                tls_refusals: Default::default(),
                tunnels: std::sync::Arc::default(),
                tunnel_refusal: std::sync::Arc::default(),
            },
            self.options,
        ))
    }

    /// The addresses of the endpoints. There must be at least one. With TLS, an endpoint may begin with `https://`.
    fn parse_endpoints(&self, has_tls: bool) -> Result<Vec<String>, FieldError> {
        let scheme = if has_tls { "https://" } else { "" };
        let endpoints = self.endpoints.iter().map(|text| text.trim_prefix(scheme)).enumerate();
        let endpoints: Vec<String> =
            endpoints.map(|(at, text)| parse_endpoint(at, text)).collect::<Result<_, FieldError>>()?;
        if endpoints.is_empty() {
            return Err(FieldError::missing("endpoints"));
        }
        Ok(endpoints)
    }

    /// Makes the client and waits until one of the endpoints has answered.
    ///
    /// # Errors
    /// As [`ClientBuilder::connect_lazy`]; *unavailable* if no endpoint answers within the deadline.
    pub async fn connect(self) -> Result<Client, CallError> {
        let client = self.connect_lazy()?;
        client.members().await?;
        Ok(client)
    }
}

impl Client {
    /// Returns a handle whose reads and operators' calls have this credential instead of the client's own. For programs that call on
    /// behalf of others. Commands on reservations share the client's stream, so they keep the client's credential.
    ///
    /// # Errors
    /// *Invalid* if the credential cannot be sent in a header.
    pub fn with_token(&self, token: &str) -> Result<Client, CallError> {
        let mut client = self.clone();
        client.token = Some(make_bearer_header(token)?);
        Ok(client)
    }

    /// As [`Client::with_token`], but the handle has no rights beyond those of `token`: members check its calls even if their
    /// access is open, and commands on reservations are *invalid*.
    ///
    /// # Errors
    /// *Invalid* if the credential cannot be sent in a header.
    pub fn on_behalf(&self, token: &str) -> Result<Client, CallError> {
        let mut client = self.with_token(token)?;
        client.is_strict = true;
        Ok(client)
    }
}

/// The value of `authorization` for a credential.
fn make_bearer_header(token: &str) -> Result<MetadataValue<Ascii>, FieldError> {
    // As bytes, because a header that is made from a string must be ASCII.
    let value = MetadataValue::try_from(format!("Bearer {token}").as_bytes());
    let mut value =
        value.map_err(|_| FieldError::new("token", "has characters that cannot be sent in a header"))?;
    value.set_sensitive(true);
    Ok(value)
}

/// `host:port`, with or without `http://` in front.
fn parse_endpoint(at: usize, text: &str) -> Result<String, FieldError> {
    let field = || format!("endpoints[{at}]");
    let bare = text.trim_prefix("http://").trim_end_matches('/');
    if bare.contains("://") {
        return Err(FieldError::new(field(), format!("is {text:?}; write host:port or http://host:port")));
    }
    match bare.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(bare.to_owned()),
        _ => Err(FieldError::new(field(), format!("is {text:?}; write host:port"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_not_shown() {
        let builder = Client::builder(["127.0.0.1:1"]).token("hf_k_1");
        assert!(!format!("{builder:?}").contains("hf_k_1"), "{builder:?}");
    }

    #[tokio::test]
    async fn a_credential_and_a_name_may_have_any_text_that_a_header_can_carry() {
        let connect =
            |text: &str| Client::builder(["127.0.0.1:1"]).token(text).gateway(text, 1).connect_lazy();
        assert!(connect("z\u{fc}rich").is_ok());
        assert!(connect("two\nlines").is_err());
    }

    #[test]
    fn endpoints_are_addresses() {
        assert_eq!(parse_endpoint(0, "http://127.0.0.1:7001/"), Ok("127.0.0.1:7001".to_owned()));
        assert_eq!(parse_endpoint(0, "[::1]:7001"), Ok("[::1]:7001".to_owned()));
        for bad in ["", "host", ":7001", "host:port", "https://host:1", "host:70000"] {
            assert!(parse_endpoint(3, bad).is_err_and(|error| error.field == "endpoints[3]"), "{bad}");
        }
    }
}
