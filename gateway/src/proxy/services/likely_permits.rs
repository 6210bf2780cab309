//! Lets only a few requests of a user or a tenant hold their likely amount at a time. That amount may be far too low, and the
//! error shows only at the settlement. Without this bound, a job with long answers would flood the provider before then.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{LimitId, TenantId, UserId};
use parking_lot::Mutex;

use crate::limits::{LIKELY_GROWTH_TOKENS_PER_MINUTE, LIKELY_PER_TENANT_MAX, LIKELY_PER_USER_MAX};

/// The permits that are in use at this gateway.
#[derive(Default)]
pub(crate) struct LikelyPermits {
    /// A tenant without permits has no entry, so the running requests bound the memory.
    by_tenant: Mutex<HashMap<TenantId, TenantPermits>>,
}

#[derive(Default)]
struct TenantPermits {
    /// The user of each permit.
    users: Vec<Option<UserId>>,
    /// From the ledger's last admission of this tenant.
    overrides: Vec<RateOverride>,
}

/// A rate whose size in the ledger is not the one in the plan.
pub(crate) struct RateOverride {
    pub(crate) limit: LimitId,
    /// Set if the rate is one user's.
    pub(crate) user: Option<UserId>,
    pub(crate) tokens_per_minute: u64,
}

/// The right of one request to hold its likely amount on rates and quotas. It returns when it is dropped.
pub(crate) struct LikelyPermit {
    permits: Arc<LikelyPermits>,
    tenant: TenantId,
    user: Option<UserId>,
}

impl LikelyPermits {
    /// A request without a user counts only for its tenant. `find_tokens_per_minute` gives the size of the request's limits, or 0 if
    /// that size allows no further permits. It is called only if the usual permits are taken.
    pub(crate) fn try_take(
        self: &Arc<Self>,
        request: &Request,
        find_tokens_per_minute: impl FnOnce(&[RateOverride]) -> u64,
    ) -> Option<LikelyPermit> {
        let Request { tenant, user, .. } = request;
        let mut by_tenant = self.by_tenant.lock();
        let TenantPermits { users, overrides } = by_tenant.entry(tenant.clone()).or_default();
        let of_user = users.iter().filter(|other| other.is_some() && *other == user).count();
        let has_room = |tokens_per_minute: u64| {
            let scale = |most: u64| most.saturating_mul(tokens_per_minute) / LIKELY_GROWTH_TOKENS_PER_MINUTE;
            (users.len() as u64) < scale(LIKELY_PER_TENANT_MAX)
                && (of_user as u64) < scale(LIKELY_PER_USER_MAX)
        };
        if !has_room(LIKELY_GROWTH_TOKENS_PER_MINUTE) && !has_room(find_tokens_per_minute(overrides)) {
            return None;
        }
        users.push(user.clone());
        Some(LikelyPermit { permits: Arc::clone(self), tenant: tenant.clone(), user: user.clone() })
    }

    pub(crate) fn note_overrides(&self, tenant: &TenantId, overrides: Vec<RateOverride>) {
        if let Some(permits) = self.by_tenant.lock().get_mut(tenant) {
            permits.overrides = overrides;
        }
    }
}

impl Drop for LikelyPermit {
    fn drop(&mut self) {
        let mut by_tenant = self.permits.by_tenant.lock();
        let Some(TenantPermits { users, .. }) = by_tenant.get_mut(&self.tenant) else { return };
        if let Some(at) = users.iter().position(|user| *user == self.user) {
            users.swap_remove(at);
        }
        if users.is_empty() {
            by_tenant.remove(&self.tenant);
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
            Vec::from_iter(std::iter::from_fn(|| permits.try_take(&request, |_| 0)))
        };
        let of_ada = take_all("acme", Some("ada"));
        let without_user = take_all("acme", None);
        assert_eq!([of_ada.len(), without_user.len()], [16, 16]);
        assert_eq!([take_all("acme", Some("bo")).len(), take_all("beta", Some("ada")).len()], [0, 16]);
        drop(of_ada);
        assert_eq!(take_all("acme", Some("bo")).len(), 16);
        drop(without_user);
        assert!(permits.by_tenant.lock().is_empty());
    }
}
