//! Whom a request, a lineage or a freeze is for, in the model's own types. Only this file reads the ledger's types for them.

use std::collections::BTreeMap;
use std::fmt;

use holdfast_ledger::command::Request;
use holdfast_ledger::ids::{LimitId, TenantId};
use holdfast_ledger::labels::{Labels, LineageId};
use holdfast_ledger::plan::{Audience, Level, Limit, Match};
use holdfast_ledger::record::{FreezeScope, Lane, LineageKey};
use holdfast_ledger::{OtherNames, QuotaLine};

/// An optional name of the ledger as text.
macro_rules! text {
    ($name:expr) => {
        $name.as_ref().map(|name| name.as_str())
    };
}

/// Something in which requests differ, and by which a limit can be keyed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dimension {
    Tenant,
    User,
    Route,
    Model,
    Region,
    /// The tenant's tier. Limits only match it.
    Tier,
    Label(&'static str),
}

use Dimension::{Model, Region, Route, Tenant, Tier, User};

pub const DEPARTMENT: Dimension = Dimension::Label("department");
pub const KEY: Dimension = Dimension::Label("key");
pub const RUN: Dimension = Dimension::Label("run");

impl Dimension {
    /// A label of the scripts.
    pub fn named(name: &str) -> Dimension {
        let mut names = ["centre", "department", "key", "project", "run", "stray"].into_iter();
        Dimension::Label(names.find(|known| *known == name).unwrap())
    }

    /// Its name, if it is a label.
    pub fn label(self) -> Option<&'static str> {
        if let Dimension::Label(name) = self { Some(name) } else { None }
    }

    /// Whether the requests without a value share a lineage. Otherwise a limit that is keyed by it does not apply to them.
    fn counts_absent(self) -> bool {
        matches!(self, Model | Region)
    }
}

/// The dimensions that key a limit.
pub fn scope_of(limit: &Limit) -> Vec<Dimension> {
    let scope = &limit.scope;
    let keyed = [
        (Tenant, scope.level != Level::Global),
        (User, scope.level == Level::User),
        (Route, scope.route),
        (Model, scope.model),
        (Region, scope.region),
    ];
    let keyed = keyed.into_iter().filter(|(_, is_keyed)| *is_keyed).map(|(dimension, _)| dimension);
    keyed.chain(limit.labels.iter().map(|name| Dimension::named(name))).collect()
}

/// A value for some of the dimensions, sorted by dimension. The empty subject is everybody.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject(Vec<(Dimension, String)>);

impl Subject {
    fn of(names: [Option<&str>; 5]) -> Subject {
        let all = [Tenant, User, Route, Model, Region].into_iter().zip(names);
        Subject(all.filter_map(|(dimension, name)| Some((dimension, name?.to_owned()))).collect())
    }

    /// With the route as the request names it.
    pub fn of_request(request: &Request) -> Subject {
        let Request { tenant, user, route, model, region, .. } = request;
        Subject::of([Some(tenant.as_str()), text!(user), Some(route.as_str()), text!(model), text!(region)])
    }

    pub fn of_freeze(scope: &FreezeScope, labels: &Labels) -> Subject {
        let FreezeScope { tenant, user, route, model, region, kind: _ } = scope;
        let route = Some(route.as_str()).filter(|route| *route != "*");
        Subject::of([Some(tenant.as_str()), text!(user), route, text!(model), text!(region)])
            .with_labels(labels)
    }

    pub fn with_labels(self, labels: &Labels) -> Subject {
        labels.iter().fold(self, |subject, (name, value)| subject.with(Dimension::named(name), value))
    }

    /// Its labels, by name.
    pub fn each_label(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().filter_map(|(dimension, value)| Some((dimension.label()?, value.as_str())))
    }

    pub fn labels(&self) -> Labels {
        Labels::new(self.each_label()).unwrap()
    }

    pub fn with(self, dimension: Dimension, value: &str) -> Subject {
        let mut values: BTreeMap<_, _> = self.0.into_iter().collect();
        values.insert(dimension, value.to_owned());
        Subject(values.into_iter().collect())
    }

    /// The subject once for each name of its model. Without a model, only itself.
    pub fn under_each_name(&self, other_names: &OtherNames) -> Vec<Subject> {
        let mut subjects = vec![self.clone()];
        if self.has(Model) {
            subjects.extend(other_names.iter().map(|name| self.clone().with(Model, name.as_str())));
        }
        subjects
    }

    /// Keeps the values of some dimensions.
    pub fn only(&self, keeps: impl Fn(Dimension) -> bool) -> Subject {
        Subject(self.0.iter().filter(|(dimension, _)| keeps(*dimension)).cloned().collect())
    }

    pub fn get(&self, dimension: Dimension) -> Option<&str> {
        self.0.iter().find(|(known, _)| *known == dimension).map(|(_, value)| value.as_str())
    }

    pub fn has(&self, dimension: Dimension) -> bool {
        self.get(dimension).is_some()
    }

    /// More values, then more labels, then a user, then a tenant.
    pub fn narrowness(&self) -> (usize, usize, bool, bool) {
        (self.0.len(), self.each_label().count(), self.has(User), self.has(Tenant))
    }

    /// Its position in the order of refusals: global, group, tenant, user, then other labels by name. The first part is
    /// the level that answers name.
    pub fn breadth(&self) -> (Level, Option<&'static str>) {
        let label = self.each_label().next().map(|(name, _)| name);
        (if label.is_some() && self.has(Tenant) { Level::User } else { self.level() }, label)
    }

    /// The level of its owner. Labels do not change it.
    pub fn level(&self) -> Level {
        match (self.has(Tenant), self.has(User)) {
            (false, _) => Level::Global,
            (true, false) => Level::Tenant,
            (true, true) => Level::User,
        }
    }

    /// Whether `other` has all of its values.
    pub fn covers(&self, other: &Subject) -> bool {
        self.0.iter().all(|value| other.0.contains(value))
    }

    /// Whether it has the values that a limit's scope needs, and no others.
    pub fn suits(&self, limit: &Limit) -> bool {
        let scope = scope_of(limit);
        scope.iter().all(|dimension| self.has(*dimension) || dimension.counts_absent())
            && self.0.iter().all(|(dimension, _)| scope.contains(dimension))
    }

    /// Whether it has a fitting value for each part of a `match`.
    pub fn fits(&self, matches: &Match) -> bool {
        let parts = [(Route, &matches.route), (Model, &matches.model), (Region, &matches.region)];
        parts.iter().all(|(dimension, patterns)| self.has_one_of(*dimension, patterns))
    }

    /// The same for the tenants, tiers and labels of a `match`, as far as they count.
    pub fn is_in(&self, audience: &Audience, counts: impl Fn(Dimension) -> bool) -> bool {
        let labels = audience.labels.iter().map(|(name, patterns)| (Dimension::named(name), patterns));
        let mut parts = labels.chain([(Tenant, &audience.tenant), (Tier, &audience.tier)]);
        parts.all(|(dimension, patterns)| !counts(dimension) || self.has_one_of(dimension, patterns))
    }

    /// No patterns fit everything. The patterns of scripts have no escapes.
    fn has_one_of(&self, dimension: Dimension, patterns: &[String]) -> bool {
        let Some(value) = self.get(dimension) else { return patterns.is_empty() };
        patterns.is_empty()
            || patterns.iter().any(|pattern| match pattern.strip_suffix('*') {
                Some(prefix) => value.starts_with(prefix),
                None => value == pattern,
            })
    }
}

/// The identity of a lineage.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub limit: LimitId,
    pub lane: Lane,
    pub subject: Subject,
}

impl Key {
    /// The lineage of a limit that counts a subject. `None`: the subject lacks a value that the limit needs.
    pub fn of(limit: &Limit, subject: &Subject, lane: Lane) -> Option<Key> {
        let scope = scope_of(limit);
        let subject = subject.only(|dimension| scope.contains(&dimension));
        subject.suits(limit).then(|| Key { limit: limit.id.clone(), lane, subject })
    }

    /// The lineage of one of the quotas of a tenant; `None`: in the global ones.
    pub fn of_quota(tenant: Option<&TenantId>, quota: &QuotaLine) -> Key {
        let QuotaLine { limit, user, route, model, region, labels, lane, .. } = quota;
        let subject = Subject::of([text!(tenant), text!(user), text!(route), text!(model), text!(region)]);
        Key { limit: limit.clone(), lane: *lane, subject: subject.with_labels(labels) }
    }

    pub fn level(&self) -> Level {
        self.subject.level()
    }
}

impl From<&LineageId> for Key {
    fn from(id: &LineageId) -> Key {
        let LineageKey { limit, tenant, user, route, model, region, lane } = id.key();
        let subject = Subject::of([text!(tenant), text!(user), text!(route), text!(model), text!(region)]);
        Key { limit, lane, subject: subject.with_labels(&id.labels()) }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {:?} ({:?})", self.limit, self.subject.0, self.lane)
    }
}
