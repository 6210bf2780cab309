//! Lets only a few requests of a user or a tenant hold their likely amount at a time. That amount may be far too low, and the
//! error shows only at the settlement. Without this bound, a job with long answers would flood the provider before then.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{TenantId, UserId};
use parking_lot::Mutex;

use crate::limits::{LIKELY_PER_TENANT_MAX, LIKELY_PER_USER_MAX};

/// The permits that are in use at this gateway.
#[derive(Default)]
pub(crate) struct LikelyPermits {
    /// The user of each permit. A tenant without permits has no entry, so the running requests bound the memory.
    users_by_tenant: Mutex<HashMap<TenantId, Vec<Option<UserId>>>>,
}

/// The right of one request to hold its likely amount on rates and quotas. It returns when it is dropped.
pub(crate) struct LikelyPermit {
    permits: Arc<LikelyPermits>,
    tenant: TenantId,
    user: Option<UserId>,
}

impl LikelyPermits {
    /// A request without a user counts only for its tenant.
    pub(crate) fn try_take(self: &Arc<Self>, request: &Request) -> Option<LikelyPermit> {
        let Request { tenant, user, .. } = request;
        let mut users_by_tenant = self.users_by_tenant.lock();
        let users = users_by_tenant.entry(tenant.clone()).or_default();
        let of_user = users.iter().filter(|other| other.is_some() && *other == user).count();
        if users.len() >= LIKELY_PER_TENANT_MAX || of_user >= LIKELY_PER_USER_MAX {
            return None;
        }
        users.push(user.clone());
        Some(LikelyPermit { permits: Arc::clone(self), tenant: tenant.clone(), user: user.clone() })
    }
}

impl Drop for LikelyPermit {
    fn drop(&mut self) {
        let mut users_by_tenant = self.permits.users_by_tenant.lock();
        let Some(users) = users_by_tenant.get_mut(&self.tenant) else { return };
        if let Some(at) = users.iter().position(|user| *user == self.user) {
            users.swap_remove(at);
        }
        if users.is_empty() {
            users_by_tenant.remove(&self.tenant);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_proto::ledger::Amounts;

    use super::*;

    #[test]
    fn users_and_tenants_get_a_few_permits_and_leave_no_entry() {
        let permits = Arc::new(LikelyPermits::default());
        let take_all = |tenant: &str, user: Option<&str>| {
            let request = Request {
                tenant: tenant.parse().unwrap(),
                user: user.map(|user| user.parse().unwrap()),
                route: "chat".parse().unwrap(),
                model: None,
                region: None,
                amounts: Amounts::NONE,
                minimum: Amounts::NONE,
                hold_ttl_ms: None,
            };
            Vec::from_iter(std::iter::from_fn(|| permits.try_take(&request)))
        };
        let of_ada = take_all("acme", Some("ada"));
        let without_user = take_all("acme", None);
        assert_eq!([of_ada.len(), without_user.len()], [8, 24]);
        assert_eq!([take_all("acme", Some("bo")).len(), take_all("beta", Some("ada")).len()], [0, 8]);
        drop(of_ada);
        assert_eq!(take_all("acme", Some("bo")).len(), 8);
        drop(without_user);
        assert!(permits.users_by_tenant.lock().is_empty());
    }
}
