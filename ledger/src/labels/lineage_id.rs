//! The key of a lineage. It has the limit's id and the values that select the balance: tenant, user, route, model,
//! region and labels. Route, model, region and labels together are its *dimensions*.

use std::cmp::Ordering;
use std::fmt;

use crate::exact::Exact;
use crate::ids::{LimitId, ModelName, Quoted, RegionName, RouteName, TenantId, UserId};
use crate::labels::Labels;
use crate::plan::Level;
use crate::record::{Lane, LineageKey};

/// Route, model and region stand in one list with the labels, under names that no label can have and that sort before them.
pub(crate) const ROUTE: &str = "\u{1}";
pub(crate) const MODEL: &str = "\u{2}";
pub(crate) const REGION: &str = "\u{3}";

/// Whether a name in such a list is that of a label.
#[inline]
pub(crate) fn is_label(name: &str) -> bool {
    name > REGION
}

/// One list of route, model, region and labels.
pub(crate) fn join_dimensions(
    route: Option<&RouteName>,
    model: Option<&ModelName>,
    region: Option<&RegionName>,
    labels: &Labels,
) -> Labels {
    if route.is_none() && model.is_none() && region.is_none() {
        return labels.clone();
    }
    let built_in = [
        route.map(|route| (ROUTE, route.as_str())),
        model.map(|model| (MODEL, model.as_str())),
        region.map(|region| (REGION, region.as_str())),
    ];
    Labels::from_sorted(built_in.into_iter().flatten().chain(labels.iter()))
}

/// How narrow a subject is: the number of its values, the number of its labels, and whether it has a user and a tenant.
pub(crate) type Narrowness = (usize, usize, bool, bool);

/// A limit with the values of its scope: a [`LineageKey`] and labels. With only some of the values, it is the subject of an
/// [amount](crate::labels::SetAmount).
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct LineageId {
    /// The limit.
    pub limit: LimitId,
    /// The tenant; `None` for global limits and those of groups.
    pub tenant: Option<TenantId>,
    /// The user.
    pub user: Option<UserId>,
    /// Route, model, region and labels, as far as the limit is keyed by them.
    pub(crate) dimensions: Labels,
    /// The lane.
    pub lane: Lane,
}

impl LineageId {
    /// A key with the values of labels.
    pub fn new(key: &LineageKey, labels: &Labels) -> LineageId {
        let LineageKey { limit, tenant, user, route, model, region, lane } = key;
        let dimensions = join_dimensions(route.as_ref(), model.as_ref(), region.as_ref(), labels);
        LineageId {
            limit: limit.clone(),
            tenant: tenant.clone(),
            user: user.clone(),
            dimensions,
            lane: *lane,
        }
    }

    /// All but the labels.
    pub fn key(&self) -> LineageKey {
        LineageKey {
            limit: self.limit.clone(),
            tenant: self.tenant.clone(),
            user: self.user.clone(),
            route: self.route(),
            model: self.model(),
            region: self.region(),
            lane: self.lane,
        }
    }

    /// The labels.
    pub fn labels(&self) -> Labels {
        self.dimensions.filter(is_label)
    }

    /// The labels, without a copy.
    #[inline]
    pub fn each_label(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        self.dimensions.iter().filter(|(name, _)| is_label(name))
    }

    /// Whether it has a label.
    #[inline]
    pub fn has_labels(&self) -> bool {
        self.each_label().next().is_some()
    }

    /// The plan's route, the model and the region, without a copy.
    pub fn built_in(&self) -> [Option<&str>; 3] {
        [ROUTE, MODEL, REGION].map(|name| self.dimensions.get(name))
    }

    /// The plan's route.
    pub fn route(&self) -> Option<RouteName> {
        self.dimensions.get(ROUTE)?.parse().ok()
    }

    /// The model.
    pub fn model(&self) -> Option<ModelName> {
        self.dimensions.get(MODEL)?.parse().ok()
    }

    /// The region.
    pub fn region(&self) -> Option<RegionName> {
        self.dimensions.get(REGION)?.parse().ok()
    }

    /// The level that is shown to callers. A group counts as global. A tenant's balance with labels, such as one for an
    /// API key, counts as the user level.
    pub fn level(&self) -> Level {
        match self.owner() {
            Level::Tenant if self.has_labels() => Level::User,
            level => level,
        }
    }

    /// Whose account it is, whatever its labels are. This decides who shares it.
    #[inline]
    pub fn owner(&self) -> Level {
        match (&self.tenant, &self.user) {
            (_, Some(_)) => Level::User,
            (Some(_), None) => Level::Tenant,
            (None, None) => Level::Global,
        }
    }

    /// The sort key that decides which of several refusing limits is reported: global, group, tenant, user, then other
    /// labels by name.
    pub(crate) fn refusal_order(&self) -> (u8, &str) {
        match (self.owner(), self.each_label().next()) {
            (Level::Global, None) => (0, ""),
            (Level::Global, Some(_)) => (1, ""),
            (Level::Tenant, None) => (2, ""),
            (Level::User, None) => (3, ""),
            (_, Some((name, _))) => (4, name),
        }
    }

    pub(crate) fn narrowness(&self) -> Narrowness {
        let user = self.user.is_some();
        let tenant = self.tenant.is_some();
        let values = self.dimensions.iter().count().plus(user.into()).plus(tenant.into());
        (values, self.each_label().count(), user, tenant)
    }
}

/// The order of [`LineageKey`], with the labels before the lane. Clients join pages of statements by it.
impl Ord for LineageId {
    fn cmp(&self, other: &LineageId) -> Ordering {
        // A fast path. Route, model and region come first in the text, and their names are not letters.
        let has_only_labels = |id: &LineageId| {
            id.dimensions.as_text().bytes().next().is_none_or(|first| first.is_ascii_alphabetic())
        };
        (&self.limit, &self.tenant, &self.user)
            .cmp(&(&other.limit, &other.tenant, &other.user))
            .then_with(|| {
                if has_only_labels(self) && has_only_labels(other) {
                    Ordering::Equal
                } else {
                    self.built_in().cmp(&other.built_in())
                }
            })
            .then_with(|| (&self.dimensions, self.lane).cmp(&(&other.dimensions, other.lane)))
    }
}

impl PartialOrd for LineageId {
    fn partial_cmp(&self, other: &LineageId) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl From<LineageKey> for LineageId {
    fn from(key: LineageKey) -> Self {
        LineageId::new(&key, &Labels::NONE)
    }
}

impl fmt::Display for LineageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        LineageKey { lane: Lane::Enforced, ..self.key() }.fmt(f)?;
        self.each_label().try_for_each(|(name, value)| write!(f, " {name}={}", Quoted(value)))?;
        if self.lane == Lane::Shadow { f.write_str(" lane=shadow") } else { Ok(()) }
    }
}

/// Without labels, as its [`LineageKey`].
impl fmt::Debug for LineageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.key().fmt(f)?;
        if self.has_labels() { write!(f, " with {:?}", self.labels()) } else { Ok(()) }
    }
}
