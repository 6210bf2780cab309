//! Whom a request, a lineage or a freeze is for, in the model's own types. Only this file reads the ledger's types for them.

use std::collections::BTreeMap;
use std::fmt;

use holdfast_ledger::QuotaLine;
use holdfast_ledger::command::Request;
use holdfast_ledger::ids::{LimitId, TenantId};
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::plan::{Level, Limit, Match};
use holdfast_ledger::record::{FreezeScope, Lane, LineageKey};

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
}

use Dimension::{Model, Region, Route, Tenant, User};

impl Dimension {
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
    keyed.into_iter().filter(|(_, is_keyed)| *is_keyed).map(|(dimension, _)| dimension).collect()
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

    pub fn of_freeze(scope: &FreezeScope) -> Subject {
        let FreezeScope { tenant, user, route, model, region } = scope;
        Subject::of([Some(tenant.as_str()), text!(user), Some(route.as_str()), text!(model), text!(region)])
    }

    pub fn with(self, dimension: Dimension, value: &str) -> Subject {
        let mut values: BTreeMap<_, _> = self.0.into_iter().collect();
        values.insert(dimension, value.to_owned());
        Subject(values.into_iter().collect())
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

    /// The number of values.
    pub fn narrowness(&self) -> usize {
        self.0.len()
    }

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

    /// Whether it has a fitting value for each part of a `match`. The patterns of scripts have no escapes.
    pub fn fits(&self, matches: &Match) -> bool {
        let parts = [(Route, &matches.route), (Model, &matches.model), (Region, &matches.region)];
        parts.iter().filter(|(_, patterns)| !patterns.is_empty()).all(|(dimension, patterns)| {
            let Some(value) = self.get(*dimension) else { return false };
            patterns.iter().any(|pattern| match pattern.strip_suffix('*') {
                Some(prefix) => value.starts_with(prefix),
                None => value == pattern,
            })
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

    /// The lineage of a line in the quotas of a tenant; `None`: in the global ones.
    pub fn of_line(tenant: Option<&TenantId>, line: &QuotaLine) -> Key {
        let QuotaLine { limit, user, route, model, region, lane, .. } = line;
        let subject = Subject::of([text!(tenant), text!(user), text!(route), text!(model), text!(region)]);
        Key { limit: limit.clone(), lane: *lane, subject }
    }

    pub fn level(&self) -> Level {
        self.subject.level()
    }
}

impl From<&LineageId> for Key {
    fn from(id: &LineageId) -> Key {
        Key::from(&id.key())
    }
}

impl From<&LineageKey> for Key {
    fn from(key: &LineageKey) -> Key {
        let LineageKey { limit, tenant, user, route, model, region, lane } = key;
        let subject = Subject::of([text!(tenant), text!(user), text!(route), text!(model), text!(region)]);
        Key { limit: limit.clone(), lane: *lane, subject }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {:?} ({:?})", self.limit, self.subject.0, self.lane)
    }
}
