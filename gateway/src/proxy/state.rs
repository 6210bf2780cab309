//! The shared state of the proxy, which forwards requests to providers. A reload of the configuration replaces this
//! state for new and waiting requests. Running requests keep the old state.

use std::sync::Arc;

use holdfast_ceiling::Ceilings;
use parking_lot::RwLock;

use super::services::Services;
use super::stored::Store;
use crate::config::{ConfigProblem, GatewayConfig};
use crate::limits::KEY_FILE_ROUND;

/// The proxy that new requests get.
#[derive(Clone)]
pub(crate) struct CurrentProxy(Arc<RwLock<Arc<Proxy>>>);

impl CurrentProxy {
    pub(crate) fn new(proxy: Arc<Proxy>) -> Self {
        CurrentProxy(Arc::new(RwLock::new(proxy)))
    }

    pub(crate) fn get(&self) -> Arc<Proxy> {
        Arc::clone(&self.0.read())
    }

    /// A function that returns the store of the current proxy, for tasks that outlive a reload.
    pub(crate) fn store_source(&self) -> impl Fn() -> Arc<Store> + use<> {
        let current = self.clone();
        move || Arc::clone(&current.get().store)
    }

    /// Follows the files with the API keys of its upstreams, until the future is dropped.
    pub(crate) async fn follow_keys(self) {
        loop {
            tokio::time::sleep(KEY_FILE_ROUND).await;
            let upstreams = Arc::clone(&self.get().services.upstreams);
            drop(tokio::task::spawn_blocking(move || upstreams.follow_keys()).await);
        }
    }

    pub(crate) fn set(&self, proxy: Proxy) {
        *self.0.write() = Arc::new(proxy);
    }
}

/// The state of the proxy. A reload makes a copy with other upstreams, which shares everything else. A request keeps the one that it
/// was admitted with.
pub(crate) struct Proxy {
    pub(crate) services: Arc<Services>,
    pub(crate) store: Arc<Store>,
}

impl Proxy {
    pub(crate) fn new(services: Services, ceilings: &Ceilings) -> Proxy {
        let services = Arc::new(services);
        Proxy { store: Arc::new(Store::new(&services, ceilings)), services }
    }

    /// A copy with the upstreams of another configuration.
    pub(crate) fn with_upstreams_of(&self, other: &GatewayConfig) -> Result<Proxy, Vec<ConfigProblem>> {
        let services = Arc::new(self.services.with_upstreams_of(other)?);
        Ok(Proxy { store: Arc::new(self.store.with_services(&services)), services })
    }
}
