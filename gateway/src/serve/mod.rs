//! Starts, runs and stops a gateway.
//!
//! The *reconciler* settles the requests that remain in the journal.
//!
//! Order of the start: ports, journal, client, policy and reconciler, then the ports begin to serve.
//!
//! Order of the stop: the gateway says that it is not ready, and then the ports accept nothing new. Running requests
//! get a bounded time, then their streams are cut and settled. What the ledger has not confirmed by then stays in the
//! journal, as do background responses that still run. The last traffic report goes to the ledger.

mod control;
mod error;
mod first_journal;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use holdfast_ceiling::{Ceilings, Seats};
use holdfast_client::admission::engine::{Accounting, Admission, AdmissionSettings};
use holdfast_client::admission::{NoReceipts, OperationReceipts};
use holdfast_client::{Client, ClientBuilder};
use holdfast_config::Configuration;
use holdfast_oidc::Verifier;
use holdfast_proto::upgrades::GatewayPort;
use holdfast_tls::{Acceptor, Callers, Protocol, report_permissions};
use hyper_util::server::graceful::GracefulShutdown;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::api::{self, JsonApi};
use crate::config::{ConfigProblem, GatewayConfig};
use crate::envoy::{self, EnvoyState};
use crate::http::{Listener, Paths};
use crate::identity::{Credentials, OwnCertificates};
use crate::limits::END_DEADLINE;
use crate::metrics::{Build, Metrics};
use crate::proxy::{self, CurrentProxy, Proxy, Services};
use crate::upstream::{OutageReporter, Upstreams, report_unmatched_quotas};

pub use control::{Readiness, Reloader};
pub use error::{JournalError, ServeError};

/// A gateway with bound ports. It serves after a call of [`Gateway::run`].
pub struct Gateway {
    config: GatewayConfig,
    listener: TcpListener,
    /// The port for Envoy, if it is configured.
    envoy: Option<TcpListener>,
    receipts: Arc<dyn OperationReceipts>,
    ready: Box<dyn FnOnce() + Send>,
    reloads: Box<dyn FnOnce(Reloader) + Send>,
    /// Cancelled when the gateway will stop soon.
    leaving: CancellationToken,
}

impl Gateway {
    /// Checks the configuration and binds the ports.
    ///
    /// # Errors
    /// If the configuration is wrong, or a port cannot be bound.
    pub async fn bind(config: GatewayConfig) -> Result<Gateway, ServeError> {
        let problems = config.validate();
        if !problems.is_empty() {
            return Err(ServeError::Config(problems));
        }
        let listener = listen(&config.listen).await?;
        let envoy = match config.envoy_listen.as_str() {
            "" => None,
            address => Some(listen(address).await?),
        };
        Ok(Gateway {
            config,
            listener,
            envoy,
            receipts: Arc::new(NoReceipts),
            ready: Box::new(|| ()),
            reloads: Box::new(drop),
            leaving: CancellationToken::new(),
        })
    }

    /// The address of the HTTP port.
    ///
    /// # Errors
    /// If the operating system does not report the address.
    pub fn address(&self) -> std::io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// The address of the port for Envoy, if there is one.
    pub fn envoy_address(&self) -> Option<SocketAddr> {
        self.envoy.as_ref().and_then(|listener| listener.local_addr().ok())
    }

    /// Sets a source of receipts, which tell what an operation used if the gateway does not know it.
    #[must_use]
    pub fn with_receipts(mut self, receipts: Arc<dyn OperationReceipts>) -> Self {
        self.receipts = receipts;
        self
    }

    /// Sets what to call when the gateway has read its journal and begins to serve.
    #[must_use]
    pub fn when_ready(mut self, ready: impl FnOnce() + Send + 'static) -> Self {
        self.ready = Box::new(ready);
        self
    }

    /// Sets who gets the gateway's [`Reloader`] when it begins to serve.
    #[must_use]
    pub fn with_reloads(mut self, reloads: impl FnOnce(Reloader) + Send + 'static) -> Self {
        self.reloads = Box::new(reloads);
        self
    }

    /// A handle to announce the stop before it begins.
    pub fn readiness(&self) -> Readiness {
        Readiness(self.leaving.clone())
    }

    /// Serves until `shutdown` completes, then finishes running requests and stops.
    ///
    /// # Errors
    /// The gateway could not start, or its journal has failed.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<(), ServeError> {
        let stop = CancellationToken::new();
        let mut running = self.run_boxed(stop.clone());
        tokio::select! {
            ended = &mut running => return ended,
            () = shutdown => stop.cancel(),
        }
        running.await
    }

    /// Not generic, so that the gateway is compiled with this crate and not with its callers.
    fn run_boxed(self, shutdown: CancellationToken) -> BoxFuture<'static, Result<(), ServeError>> {
        self.run_until(shutdown).boxed()
    }

    async fn run_until(self, shutdown: CancellationToken) -> Result<(), ServeError> {
        let Gateway { config, listener, envoy, receipts, ready, reloads, leaving } = self;
        let config = Arc::new(config);
        let config_error = |problem| ServeError::Config(vec![problem]);

        // Open the client of the ledger, the upstreams, the metrics and the journal.
        let (client, certificates) = connect(&config, &listener).map_err(config_error)?;
        let upstreams = watch::Sender::new(Arc::new(Upstreams::open(&config).map_err(config_error)?));
        let metrics = Arc::new(Metrics::new(Ceilings::new(config.requests.tenant_share_percent)));
        set_build_info(&config, &metrics);
        let settings = AdmissionSettings { receipts, ..config.admission() };
        let accounting = Accounting::open(
            &settings,
            client,
            Arc::clone(&metrics.admission),
            Some(first_journal::TAKE_OVER),
        )
        .map_err(ServeError::from_journal_error)?;
        let Accounting { client, breaker, journal, tasks, .. } = &accounting;

        // Prepare to identify callers.
        config.client_secret().map_err(config_error)?;
        let token_verifier = Verifier::open_with(&config.oidc, config.access.spelling(), &config.data_dir)
            .map_err(config_error)?;
        let credentials =
            Credentials::new(client, Arc::clone(breaker), config.dev_identity, certificates.cluster());
        let credentials = Arc::new(credentials.with_people(token_verifier.clone(), config.access.spelling()));

        // Build the JSON API, the tasks that watch the upstreams, and the proxy.
        let admission = Arc::new(Admission::new(&accounting, Arc::clone(breaker)));
        let api = Arc::new(JsonApi::new(
            config.clone(),
            &accounting,
            metrics.clone(),
            admission.clone(),
            credentials.clone(),
            (certificates.clone(), upstreams.subscribe()),
            leaving.clone(),
        ));
        let quotas =
            report_unmatched_quotas(admission.watch_policy(), upstreams.subscribe(), metrics.clone());
        accounting.spawn_until_stop(quotas.boxed());
        let outages = OutageReporter {
            gateway: config.name.clone(),
            admission: Arc::clone(&admission),
            upstreams: upstreams.subscribe(),
        };
        accounting.spawn_until_stop(outages.run().boxed());
        let services = Services::new(
            config.clone(),
            &accounting,
            metrics.clone(),
            admission,
            credentials.clone(),
            Arc::clone(&upstreams.borrow()),
        );
        let proxy = Arc::new(Proxy::new(services, &accounting.metrics.ceilings));
        report_permissions(&config.data_dir);

        // Prepare TLS for both ports.
        let acceptor = |protocol| {
            let acceptor = Acceptor::new(certificates.callers.as_ref(), Callers::Everybody, protocol);
            acceptor.map_err(|error| config_error(ConfigProblem::new("tls", error.to_string())))
        };
        let http = acceptor(Protocol::Http1)?;
        let grpc = acceptor(Protocol::Http2)?;

        // Start the background tasks.
        let model_settings = watch::Sender::new(Arc::clone(proxy.services.model_settings()));
        // Resume batches and background responses before the reconciler starts, which would settle them as estimates.
        proxy::resume(&proxy.store);
        accounting.spawn_until_stop(proxy.store.share_ids_secret().boxed());
        accounting.start(model_settings.subscribe(), credentials.clone());
        if let Some(token_verifier) = token_verifier {
            accounting.spawn_until_stop(token_verifier.follow_keys().map(drop).boxed());
        }
        accounting.spawn(api::hand_over(Arc::clone(&api), accounting.stop.clone()).boxed());
        let current_proxy = CurrentProxy::new(Arc::clone(&proxy));
        accounting.spawn_until_stop(current_proxy.clone().follow_keys().map(drop).boxed());
        accounting.spawn_until_stop(proxy::adopt(current_proxy.store_source()).map(drop).boxed());
        accounting.spawn_until_stop(proxy::complete_lists(current_proxy.store_source()).map(drop).boxed());

        // Announce that the gateway is ready.
        report_start(&config, &metrics, &listener, certificates.callers.is_some());
        reloads(Reloader {
            proxy: current_proxy.clone(),
            runtime: tokio::runtime::Handle::current(),
            model_settings,
            upstreams,
            metrics: Arc::clone(&metrics),
        });
        ready();

        // Serve until the shutdown, or until the journal fails.
        let closed = CancellationToken::new();
        if let Some(listener) = envoy {
            let envoy_state =
                Arc::new(EnvoyState::new(config.clone(), &accounting, metrics.clone(), credentials.clone()));
            tasks.spawn(envoy::serve(envoy_state, listener, grpc, leaving.clone(), closed.clone()).boxed());
        }
        let shutdown = async {
            shutdown.cancelled().await;
            leaving.cancel();
            closed.cancel();
        };
        let settings = config.requests.clone();
        let seats =
            Seats::new(metrics.admission.ceilings.add("connections", settings.connections_max.into()))
                .with_grace(crate::limits::SEAT_GRACE);
        let recent_errors = Arc::clone(&api.recent_errors);
        let paths = Arc::new(Paths::new(&config, credentials, current_proxy, api));
        let port = Listener {
            settings,
            seats,
            acceptor: http,
            tls_mode: config.tls.mode,
            paths,
            recent_errors,
            leaving: leaving.clone(),
        };
        let journal_error = tokio::select! {
            connections = port.serve(listener, shutdown) => {
                drain(&config, tasks, &proxy, connections).await;
                None
            }
            error = journal.wait_for_failure() => Some(error),
        };

        // Stop.
        closed.cancel();
        proxy.store.stop_polling().await;
        accounting.close().await;
        journal_error.map_or(Ok(()), |error| Err(ServeError::from_journal_error(error)))
    }
}

/// Reads the token and the certificates, and makes the client of the ledger. Does not ask the ledger yet.
fn connect(
    config: &GatewayConfig,
    listener: &TcpListener,
) -> Result<(Client, OwnCertificates), ConfigProblem> {
    let client = Client::builder(config.endpoints.iter().map(String::as_str));
    let client = client.gateway(&config.name, config.rules_version).clock_skew_ms(config.clock_skew_ms);
    let token = config.ledger.token().map_err(|problem| ConfigProblem::new("ledger.token_env", problem))?;
    let certificates = OwnCertificates::open(config)?;
    let client = client.gateway_port(GatewayPort {
        number: listener.local_addr().map_or(0, |at| at.port()),
        has_tls: certificates.callers.is_some(),
        is_exposed: config.is_exposed(),
    });
    let client = match &certificates.ledger {
        None => client,
        Some(certificates) => client.tls(certificates.clone()),
    };
    let client = token.into_iter().fold(client, ClientBuilder::token).connect_lazy();
    Ok((client.map_err(|error| ConfigProblem::new("endpoints", error.to_string()))?, certificates))
}

fn set_build_info(config: &GatewayConfig, metrics: &Metrics) {
    let version = env!("CARGO_PKG_VERSION");
    let build = Build { name: config.name.clone(), version, rules_supported: config.rules_version };
    metrics.build_info.get_or_create(&build).set(1);
}

/// Shows the settings in the metrics and in the log. `tls`: whether the ports have TLS.
fn report_start(config: &GatewayConfig, metrics: &Metrics, listener: &TcpListener, tls: bool) {
    metrics.access_open.set(config.is_open().into());
    metrics.lower_case_users.set(config.access.lower_case_users.into());
    log_start(config, listener, tls);
    metrics.last_reload_successful.set(1);
}

/// `tls`: whether the ports have TLS.
fn log_start(config: &GatewayConfig, listener: &TcpListener, tls: bool) {
    let listen = listener.local_addr().map_or_else(|_| config.listen.clone(), |at| at.to_string());
    let ledger = config.endpoints.join(",");
    let upstream = addresses_of(config);
    tracing::info!(%listen, ledger, upstream, tls, "the gateway is serving");
    if config.is_open() {
        tracing::warn!(
            "access is open: /metrics, /openapi.json, /usage and Envoy's port need no credential; docs/operate/access.md says how \
             to close it (access.mode)"
        );
    }
    tracing::info!(paths = config.summary().join("; "), "the gateway has these paths");
}

/// The addresses of the upstreams, for the log.
fn addresses_of(config: &GatewayConfig) -> String {
    let addresses = config.used_upstreams().into_iter().map(|(_, upstream)| upstream.address(""));
    addresses.collect::<Vec<_>>().join(",")
}

/// Waits for running requests, but only for a limited time. Open connections accept no new requests.
async fn drain(config: &GatewayConfig, tasks: &TaskTracker, proxy: &Proxy, connections: GracefulShutdown) {
    tracing::info!("the gateway is stopping and waits for running requests");
    proxy.services.draining.cancel();
    tasks.close();
    let mut over = std::pin::pin!(async { tokio::join!(connections.shutdown(), tasks.wait()) });
    if timeout(Duration::from_millis(config.requests.drain_ms), &mut over).await.is_err() {
        tracing::warn!(
            "some requests are still running after `requests.drain_ms`; the gateway cuts their streams and settles them"
        );
        proxy.services.cut_streams();
        // The journal keeps what could not be settled.
        let _ = timeout(END_DEADLINE, over).await;
    }
}

async fn listen(address: &str) -> Result<TcpListener, ServeError> {
    let refused = |error| ServeError::Listen { address: address.to_owned(), error };
    TcpListener::bind(address).await.and_then(holdfast_ports::raise_backlog).map_err(refused)
}
