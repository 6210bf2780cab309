//! The identity of a lineage without its own copy of the names: for searches.

use crate::book::store::index_hash::hash_names;
use crate::ids::{LimitId, ModelName, RegionName, RouteName, TenantId, UserId};
use crate::record::{Lane, LineageKey};

/// The names in a [`LineageKey`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct LineageNames<'a> {
    pub(crate) limit: &'a LimitId,
    pub(crate) tenant: Option<&'a TenantId>,
    pub(crate) user: Option<&'a UserId>,
    pub(crate) route: Option<&'a RouteName>,
    pub(crate) model: Option<&'a ModelName>,
    pub(crate) region: Option<&'a RegionName>,
    pub(crate) lane: Lane,
}

impl<'a> From<&'a LineageKey> for LineageNames<'a> {
    fn from(key: &'a LineageKey) -> Self {
        LineageNames {
            limit: &key.limit,
            tenant: key.tenant.as_ref(),
            user: key.user.as_ref(),
            route: key.route.as_ref(),
            model: key.model.as_ref(),
            region: key.region.as_ref(),
            lane: key.lane,
        }
    }
}

impl LineageNames<'_> {
    /// The hash is the same for both lanes.
    pub(crate) fn hash(&self) -> u64 {
        hash_names(&[
            Some(self.limit.as_str()),
            self.tenant.map(TenantId::as_str),
            self.user.map(UserId::as_str),
            self.route.map(RouteName::as_str),
            self.model.map(ModelName::as_str),
            self.region.map(RegionName::as_str),
        ])
    }

    pub(crate) fn is(&self, key: &LineageKey) -> bool {
        let LineageKey { limit, tenant, user, route, model, region, lane } = key;
        self.lane == *lane
            && self.user == user.as_ref()
            && self.tenant == tenant.as_ref()
            && self.limit == limit
            && self.route == route.as_ref()
            && self.model == model.as_ref()
            && self.region == region.as_ref()
    }

    pub(crate) fn to_key(self) -> LineageKey {
        LineageKey {
            limit: self.limit.clone(),
            tenant: self.tenant.cloned(),
            user: self.user.cloned(),
            route: self.route.cloned(),
            model: self.model.cloned(),
            region: self.region.cloned(),
            lane: self.lane,
        }
    }
}
