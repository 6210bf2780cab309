//! Handles the objects that providers store for tenants: batches, files and responses. The gateway lets each tenant
//! access only its own objects, and charges for work that goes on after its request has ended.

pub(super) mod background;
pub(super) mod batches;
pub(super) mod call;
pub(super) mod containers;
pub(super) mod ids;
pub(super) mod sizes;

use std::sync::Arc;

use holdfast_ceiling::Ceilings;

use self::background::Background;
use self::batches::Lists;
use self::ids::{SharedSecret, StoredIds};
use super::services::Services;

/// What the gateway knows of stored objects, and of work that still runs at a provider.
pub(crate) struct Store {
    pub(super) services: Arc<Services>,
    /// Identifies the tenant that created each object.
    pub(super) ids: StoredIds,
    pub(super) background: Arc<Background>,
    pub(super) lists: Arc<Lists>,
}

impl Store {
    pub(super) fn new(services: &Arc<Services>, ceilings: &Ceilings) -> Store {
        let secret = Arc::new(SharedSecret::open(&services.config.data_dir));
        Store::assemble(services, Arc::new(Background::new(ceilings)), Arc::default(), secret)
    }

    /// The store after a reload. It follows the same work.
    pub(super) fn with_services(&self, services: &Arc<Services>) -> Store {
        Store::assemble(
            services,
            Arc::clone(&self.background),
            Arc::clone(&self.lists),
            Arc::clone(&self.ids.secret),
        )
    }

    fn assemble(
        services: &Arc<Services>,
        background: Arc<Background>,
        lists: Arc<Lists>,
        secret: Arc<SharedSecret>,
    ) -> Store {
        let ids =
            StoredIds::new(services.upstreams.signers.clone(), secret).with_shared_files(&services.config);
        Store { services: Arc::clone(services), ids, background, lists }
    }

    /// Gets the secret that signs ids from the ledger.
    pub(crate) fn share_ids_secret(&self) -> impl Future<Output = ()> + use<> {
        Arc::clone(&self.ids.secret).share(Arc::clone(&self.services.admission))
    }

    /// Stops following background responses. They stay in the journal.
    pub(crate) async fn stop_polling(&self) {
        self.background.stop().await;
    }
}
