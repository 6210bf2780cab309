//! The secret that signs the ids of stored objects. It is in the ledger's registry, so all gateways agree on it, and it outlives a
//! provider's key, a gateway and a restore. The first gateway makes it.

use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::admission::engine::{Admission, Refusal};
use holdfast_client::{TenantId, v1};
use parking_lot::Mutex;

use crate::limits::IDS_SECRET_RETRY;
use crate::registry::{self, Registry};

pub(super) type Secret = [u8; 32];

/// A gateway's copy of the secret.
#[derive(Default)]
pub(crate) struct SharedSecret {
    /// With this file, a gateway that starts during an outage of the ledger still knows all ids.
    file: PathBuf,
    known: Mutex<Option<Secret>>,
}

impl SharedSecret {
    pub(crate) fn open(data_dir: &Path) -> SharedSecret {
        let file = data_dir.join("ids.secret");
        let known = std::fs::read(&file).ok().and_then(|bytes| Secret::try_from(bytes).ok());
        SharedSecret { file, known: Mutex::new(known) }
    }

    /// `None` under earlier rules, and until the gateway has reached the ledger once.
    pub(super) fn get(&self) -> Option<Secret> {
        *self.known.lock()
    }

    /// Reads the secret from the ledger as soon as that is possible, and keeps it in the file.
    pub(crate) async fn share(self: Arc<Self>, admission: Arc<Admission>) {
        let has_it =
            |policy: &Option<Arc<Policy>>| policy.as_ref().is_some_and(|policy| policy.has_ids_secret());
        if admission.watch_policy().wait_for(has_it).await.is_err() {
            return;
        }
        let secret = loop {
            if let Some(registry) = Registry::for_own_tasks(&admission)
                && let Ok(Some(secret)) = self.load(&registry).await
            {
                break secret;
            }
            tokio::time::sleep(IDS_SECRET_RETRY).await;
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || self.save(&secret)).await {
            tracing::warn!(%error, "cannot keep the secret for ids in data_dir, so stored ids fail after a start without the ledger");
        }
    }

    /// For a request that comes before [`SharedSecret::share`] has ended. It may have an id of a gateway that was quicker.
    pub(crate) async fn load_if_missing(&self, admission: &Admission, tenant: &TenantId) {
        if self.get().is_none()
            && admission.wait_for_policy().await.is_some_and(|policy| policy.has_ids_secret())
            && let Ok(Some(registry)) = Registry::for_tenant(admission, tenant)
        {
            // After an error, the request goes on: most have no id, and their admission decides about an outage.
            drop(self.load(&registry).await);
        }
    }

    /// Takes the ledger's secret. If it has none, gives it the known one or a new one.
    async fn load(&self, registry: &Registry) -> Result<Option<Secret>, Refusal> {
        let key = registry::key("gateway_secrets", None, "ids".to_owned());
        let read = |entry: v1::RegistryEntry| Secret::try_from(&entry.value?.bytes[..]).ok();
        let secret = match registry.get(&key).await? {
            Some(entry) => read(entry),
            None => {
                let own = self.get().unwrap_or_else(rand::random);
                let value = v1::EntryValue { bytes: own.to_vec().into(), ends_at_ms: None };
                match registry.swap(&key, None, Some(value)).await? {
                    Ok(()) => Some(own),
                    Err(of_another_gateway) => of_another_gateway.and_then(read),
                }
            }
        };
        if secret.is_some() {
            *self.known.lock() = secret;
        }
        Ok(secret)
    }

    /// A crash can leave an empty file, which counts as none.
    fn save(&self, secret: &Secret) -> io::Result<()> {
        if std::fs::read(&self.file).is_ok_and(|saved| saved == secret) {
            return Ok(());
        }
        let mut file =
            std::fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&self.file)?;
        file.write_all(secret)?;
        file.sync_all()
    }
}
