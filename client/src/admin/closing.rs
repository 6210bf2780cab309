//! Closes a tenant in one act, and opens it again. Each step can be repeated, so repeating an act completes it.

use holdfast_proto::ledger::command::{Freeze, RemoveCredential, Unfreeze};
use holdfast_proto::ledger::ids::{ActorName, CredentialId, RouteName, TenantId};
use holdfast_proto::ledger::plan::Plan;
use holdfast_proto::ledger::record::FreezeScope;
use holdfast_proto::{FieldError, v1};

use crate::client::Client;
use crate::error::CallError;

/// Begins the reason of each freeze that a close makes.
const CLOSED: &str = "closed: ";

impl Client {
    /// Freezes a tenant on every route, and removes its keys. Its record and its usage stay. Returns whether a freeze is new,
    /// and the ids of the keys.
    pub async fn close_tenant(
        &self,
        plan: &Plan,
        tenant: &TenantId,
        actor: &ActorName,
        reason: &str,
    ) -> Result<(bool, Vec<String>), CallError> {
        let mut has_frozen = false;
        for route in &plan.routes {
            let scope = FreezeScope::of_route(tenant.clone(), None, route.name.clone());
            has_frozen |= self
                .freeze(&Freeze { scope, actor: actor.clone(), reason: format!("{CLOSED}{reason}") })
                .await?
                .changed;
        }
        let mut removed = Vec::new();
        for key in self.list_keys_of(tenant, None).await? {
            let id =
                key.id.parse::<CredentialId>().map_err(|error| FieldError::new("id", error.to_string()))?;
            // The tenant is frozen, so the amounts can go first. A repeated act would not find those of a removed key.
            self.remove_key_amounts(plan, tenant.as_str(), &id, actor).await?;
            self.remove_credential(&RemoveCredential { id, actor: actor.clone() }).await?;
            removed.push(key.id);
        }
        Ok((has_frozen, removed))
    }

    /// Lifts the freezes that a close has made. Returns whether there were any, and how many other freezes the tenant has.
    pub async fn reopen_tenant(
        &self,
        tenant: &TenantId,
        actor: &ActorName,
        reason: &str,
    ) -> Result<(bool, usize), CallError> {
        // One page has all freezes of a tenant.
        let request = v1::SearchFreezesRequest { tenant: Some(tenant.to_string()), ..Default::default() };
        let freezes = self.search_freezes(request).await?.freezes;
        let (of_close, others): (Vec<_>, Vec<_>) = freezes.into_iter().partition(is_of_close);
        let mut is_changed = false;
        for scope in of_close.into_iter().filter_map(|freeze| freeze.scope) {
            let route = scope
                .route
                .parse::<RouteName>()
                .map_err(|error| FieldError::new("route", error.to_string()))?;
            let scope = FreezeScope::of_route(tenant.clone(), None, route);
            let unfreeze = Unfreeze { scope, actor: actor.clone(), reason: reason.to_owned() };
            is_changed |= self.unfreeze(&unfreeze).await?.changed;
        }
        Ok((is_changed, others.len()))
    }

    /// All keys of a tenant, or of one of its users.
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
            keys.extend(page.credentials);
            if page.next.is_empty() {
                return Ok(keys);
            }
            request.page = self.make_page_request(&page.next);
        }
    }
}

fn is_of_close(freeze: &v1::FreezeInForce) -> bool {
    let is_whole_tenant = |scope: &v1::FreezeScope| {
        *scope
            == v1::FreezeScope {
                tenant: scope.tenant.clone(),
                route: scope.route.clone(),
                ..Default::default()
            }
    };
    freeze.reason.starts_with(CLOSED) && freeze.scope.as_ref().is_some_and(is_whole_tenant)
}
