//! Handles with which a program controls a running gateway: it can announce the shutdown to load balancers, and reload
//! the upstreams.

use std::sync::Arc;

use holdfast_client::admission::engine::policy::ModelSettings;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{ServeError, addresses_of};
use crate::config::GatewayConfig;
use crate::metrics::Metrics;
use crate::proxy::CurrentProxy;
use crate::upstream::Upstreams;

/// Announces that a gateway will stop soon.
#[derive(Clone, Debug)]
pub struct Readiness(pub(super) CancellationToken);

impl Readiness {
    /// From now on, `/readyz` and the health check of Envoy's port say "not ready", and each answer closes its connection. The
    /// gateway still serves all requests, so that load balancers have time to turn away.
    pub fn withdraw(&self) {
        self.0.cancel();
    }
}

/// Gives a running gateway other upstreams.
pub struct Reloader {
    pub(super) proxy: CurrentProxy,
    pub(super) model_settings: watch::Sender<Arc<ModelSettings>>,
    pub(super) upstreams: watch::Sender<Arc<Upstreams>>,
    pub(super) metrics: Arc<Metrics>,
    /// A reload may come from any thread, and starts the tasks of new identities.
    pub(super) runtime: Handle,
}

impl Reloader {
    /// Whether [`Reloader::reload`] takes this configuration key.
    pub fn takes(key: &str) -> bool {
        key == "upstreams" || key.starts_with("upstream.") || key.starts_with("fallbacks")
    }

    /// Takes `upstream`, `upstreams` and `fallbacks` of a configuration, and reads their files again. Requests under way keep what they began
    /// with. Blocks while it reads.
    ///
    /// # Errors
    /// An upstream is wrong. Nothing has changed then.
    pub fn reload(&mut self, config: &GatewayConfig) -> Result<(), ServeError> {
        let _entered = self.runtime.enter();
        let next = self.proxy.get().with_upstreams_of(config).map_err(ServeError::Config)?;
        self.model_settings.send_replace(Arc::clone(next.services.model_settings()));
        self.upstreams.send_replace(Arc::clone(&next.services.upstreams));
        self.proxy.set(next);
        self.metrics.identity_expiry.clear();
        self.metrics.identity_failures.clear();
        self.metrics.credential_refused.clear();
        self.metrics.upstream_failing.clear();
        tracing::info!(upstream = addresses_of(config), "the gateway has these upstreams now");
        Ok(())
    }

    /// Sets the metric that says whether the last reload has succeeded.
    pub fn report(&self, has_succeeded: bool) {
        self.metrics.last_reload_successful.set(has_succeeded.into());
    }
}
