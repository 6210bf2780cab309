//! Lets only a few requests of a user or a tenant hold their likely amount at a time. That amount may be far too low, and the
//! error shows only at the settlement. Without this bound, a job with long answers would flood the provider before then.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{LimitId, TenantId, UserId};
use parking_lot::Mutex;

use crate::forecast::Conversation;
use crate::limits::{
    LIKELY_GROWTH_TOKENS_PER_MINUTE, LIKELY_PER_TENANT_MAX, LIKELY_PER_USER_MAX,
    LONG_CONVERSATIONS_PER_USER_MIN,
};

/// The permits that are in use at this gateway.
#[derive(Default)]
pub(crate) struct LikelyPermits {
    /// A tenant without permits has no entry, so the running requests bound the memory.
    by_tenant: Mutex<HashMap<TenantId, TenantPermits>>,
}

#[derive(Default)]
struct TenantPermits {
    /// One for each permit.
    holders: Vec<Holder>,
    /// From the ledger's last admission of this tenant.
    overrides: Vec<RateOverride>,
}

/// A user's long conversations are counted apart, so that an agent's small requests take no permit from them.
#[derive(Clone, PartialEq, Eq)]
struct Holder {
    user: Option<UserId>,
    has_long_conversation: bool,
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
    holder: Holder,
}

/// The most permits of a tenant, and of one of its users, under a limit of this size.
fn count_permits(conversation: Conversation, tokens_per_minute: u64) -> (u64, u64) {
    let scale = |most: u64| most.saturating_mul(tokens_per_minute) / LIKELY_GROWTH_TOKENS_PER_MINUTE;
    let of_tenant = scale(LIKELY_PER_TENANT_MAX).max(LIKELY_PER_TENANT_MAX);
    match conversation {
        // A job without earlier answers has no cache, and its likely amount can be far too low.
        Conversation::New => (LIKELY_PER_TENANT_MAX, LIKELY_PER_USER_MAX),
        // Many people may chat at once, but one user with many short conversations is a job.
        Conversation::Short => (of_tenant, LIKELY_PER_USER_MAX),
        Conversation::Long => (of_tenant, scale(LIKELY_PER_USER_MAX).max(LONG_CONVERSATIONS_PER_USER_MIN)),
    }
}

impl LikelyPermits {
    /// A request without a user counts only for its tenant. `find_tokens_per_minute` gives the size of the request's limits. It is
    /// called only if the permits of the smallest limit are taken.
    pub(crate) fn try_take(
        self: &Arc<Self>,
        request: &Request,
        conversation: Conversation,
        find_tokens_per_minute: impl FnOnce(&[RateOverride]) -> u64,
    ) -> Option<LikelyPermit> {
        let Request { tenant, user, .. } = request;
        let holder = Holder { user: user.clone(), has_long_conversation: conversation == Conversation::Long };
        let mut by_tenant = self.by_tenant.lock();
        let TenantPermits { holders, overrides } = by_tenant.entry(tenant.clone()).or_default();
        let of_user = holders.iter().filter(|other| other.user.is_some() && **other == holder).count();
        let has_room = |tokens_per_minute: u64| {
            let (tenant_max, user_max) = count_permits(conversation, tokens_per_minute);
            (holders.len() as u64) < tenant_max && (of_user as u64) < user_max
        };
        if !has_room(0) && !has_room(find_tokens_per_minute(overrides)) {
            return None;
        }
        holders.push(holder.clone());
        Some(LikelyPermit { permits: Arc::clone(self), tenant: tenant.clone(), holder })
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
        let Some(TenantPermits { holders, .. }) = by_tenant.get_mut(&self.tenant) else { return };
        if let Some(at) = holders.iter().position(|holder| *holder == self.holder) {
            holders.swap_remove(at);
        }
        if holders.is_empty() {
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
                other_names: Default::default(),
                labels: Default::default(),
                amounts: Amounts::NONE,
                minimum: Amounts::NONE,
                hold_ttl_ms: None,
            };
            Vec::from_iter(std::iter::from_fn(|| permits.try_take(&request, Conversation::New, |_| 0)))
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
