//! Closes a tenant, and opens it again. Each step can be repeated, so repeating an act completes it.

use holdfast_proto::ledger::command::{Freeze, RemoveCredential, Unfreeze};
use holdfast_proto::ledger::ids::{ActorName, CredentialId, TenantId};
use holdfast_proto::ledger::plan::Plan;
use holdfast_proto::ledger::record::FreezeScope;
use holdfast_proto::{FieldError, v1};

use crate::client::Client;
use crate::error::CallError;

/// The step of [`Client::close_tenant`] that has failed.
#[derive(Debug)]
pub enum CloseError {
    /// The close itself.
    Close(CallError),
    /// The tenant is closed, but may still have keys.
    Keys(CallError),
}

impl Client {
    /// Closes a tenant, and removes its keys. Its record and its usage stay. Returns whether it was open, and the ids of the keys.
    pub async fn close_tenant(
        &self,
        plan: &Plan,
        tenant: &TenantId,
        actor: &ActorName,
        reason: &str,
    ) -> Result<(bool, Vec<String>), CloseError> {
        let scope = FreezeScope::of_close(tenant.clone());
        let close =
            Freeze { scope, actor: actor.clone(), reason: reason.to_owned(), labels: Default::default() };
        let was_open = self.freeze(&close).await.map_err(CloseError::Close)?.changed;
        Ok((was_open, self.remove_keys_of(plan, tenant, actor).await.map_err(CloseError::Keys)?))
    }

    async fn remove_keys_of(
        &self,
        plan: &Plan,
        tenant: &TenantId,
        actor: &ActorName,
    ) -> Result<Vec<String>, CallError> {
        let mut removed = Vec::new();
        for key in self.list_keys_of(tenant, None).await? {
            let id =
                key.id.parse::<CredentialId>().map_err(|error| FieldError::new("id", error.to_string()))?;
            // The tenant is closed, so the amounts can go first. A repeated act would not find those of a removed key.
            self.remove_key_amounts(plan, tenant.as_str(), &id, actor).await?;
            self.remove_credential(&RemoveCredential { id, actor: actor.clone() }).await?;
            removed.push(key.id);
        }
        Ok(removed)
    }

    /// Ends the close of a tenant. Returns whether it was closed, and how many freezes it still has.
    pub async fn reopen_tenant(
        &self,
        tenant: &TenantId,
        actor: &ActorName,
        reason: &str,
    ) -> Result<(bool, usize), CallError> {
        let scope = FreezeScope::of_close(tenant.clone());
        let reopening =
            Unfreeze { scope, actor: actor.clone(), reason: reason.to_owned(), labels: Default::default() };
        let was_closed = self.unfreeze(&reopening).await?.changed;
        Ok((was_closed, self.list_freezes(Some(tenant.as_str())).await?.len()))
    }

    /// The close of a tenant. `None`: it is open.
    pub async fn find_close(&self, tenant: &str) -> Result<Option<v1::FreezeInForce>, CallError> {
        Ok(self.list_closes(Some(tenant)).await?.pop())
    }

    /// The closes of all tenants, or of one.
    pub async fn list_closes(&self, tenant: Option<&str>) -> Result<Vec<v1::FreezeInForce>, CallError> {
        let mut freezes = self.list_freezes(tenant).await?;
        freezes.retain(|freeze| {
            freeze.scope.as_ref().is_some_and(|scope| scope.kind() == v1::FreezeKind::Close)
        });
        Ok(freezes)
    }

    /// All keys of a tenant, or of one of its users, without child keys.
    pub async fn list_keys_of(
        &self,
        tenant: &TenantId,
        user: Option<String>,
    ) -> Result<Vec<v1::CredentialEntry>, CallError> {
        let mut request =
            v1::SearchKeysRequest { tenant: Some(tenant.to_string()), user, ..Default::default() };
        let mut keys = Vec::new();
        loop {
            let page = self.search_keys(request.clone()).await?;
            // Children end with their parent.
            keys.extend(page.credentials.into_iter().filter(|key| key.parent.is_none()));
            if page.next.is_empty() {
                return Ok(keys);
            }
            request.page = self.make_page_request(&page.next);
        }
    }
}
