//! A borrowed form of `LineageId`. With it, a lineage can be looked up without copying the names of the limit, the
//! tenant and the user.

use crate::book::store::index_hash::{hash_more, hash_names};
use crate::ids::{LimitId, TenantId, UserId};
use crate::labels::{Labels, LineageId};
use crate::plan::Limit;
use crate::record::Lane;

/// The names in a [`LineageId`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct LineageNames<'a> {
    pub(crate) limit: &'a LimitId,
    pub(crate) tenant: Option<&'a TenantId>,
    pub(crate) user: Option<&'a UserId>,
    pub(crate) dimensions: &'a Labels,
    /// Only the dimensions that this limit is keyed by count. `None`: all count.
    pub(crate) keyed_as: Option<&'a Limit>,
    pub(crate) lane: Lane,
}

impl<'a> From<&'a LineageId> for LineageNames<'a> {
    fn from(key: &'a LineageId) -> Self {
        let LineageId { limit, tenant, user, dimensions, lane } = key;
        LineageNames {
            limit,
            tenant: tenant.as_ref(),
            user: user.as_ref(),
            dimensions,
            keyed_as: None,
            lane: *lane,
        }
    }
}

impl LineageNames<'_> {
    fn is_keyed_by(&self, name: &str) -> bool {
        self.keyed_as.is_none_or(|limit| limit.is_keyed_by(name))
    }

    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.dimensions.iter().filter(|(name, _)| self.is_keyed_by(name))
    }

    /// The hash is the same for both lanes.
    pub(crate) fn hash(&self) -> u64 {
        let owner =
            [Some(self.limit.as_str()), self.tenant.map(TenantId::as_str), self.user.map(UserId::as_str)];
        self.pairs().fold(hash_names(&owner), |hash, (_, value)| hash_more(hash, value))
    }

    pub(crate) fn matches(&self, key: &LineageId) -> bool {
        let LineageId { limit, tenant, user, dimensions, lane } = key;
        self.lane == *lane
            && self.user == user.as_ref()
            && self.tenant == tenant.as_ref()
            && self.limit == limit
            && self.pairs().eq(dimensions.iter())
    }

    pub(crate) fn to_key(self) -> LineageId {
        LineageId {
            limit: self.limit.clone(),
            tenant: self.tenant.cloned(),
            user: self.user.cloned(),
            dimensions: self.dimensions.filter(|name| self.is_keyed_by(name)),
            lane: self.lane,
        }
    }
}
