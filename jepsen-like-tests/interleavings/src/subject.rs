//! The test harness's own type for a subject: the tenant, user, route, model and labels that a request, a balance, a
//! freeze or a shard is for. Only this file reads the ledger's types for them.
//!
//! Worlds use only the few names in `Dimension::values`, so a conversion returns `None` for any other name.

use std::fmt;

use holdfast_ledger::command::Request;
use holdfast_ledger::labels::{Labels, LineageId, SentLabels};
use holdfast_ledger::plan::{LabelSource, Level};
use holdfast_ledger::query::QuotaLine;
use holdfast_ledger::record::{FreezeScope, Lane, LineageKey};
use holdfast_ledger::shard::ShardSubject;
use holdfast_ledger::{Amounts, Unit};

use crate::labelled::TIERS;
use crate::plans::{MODELS, ROUTES, TENANTS, USERS, named};

/// `text!(user)` borrows an `Option` of any of the ledger's name types, such as `UserId`, as an `Option<&str>`.
macro_rules! text {
    ($name:expr) => {
        $name.as_ref().map(|name| name.as_str())
    };
}

/// Something in which requests differ, and by which a limit can be keyed. The labels come last, in the order of their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dimension {
    /// The tenant.
    Tenant,
    /// The user of a tenant.
    User,
    /// The route.
    Route,
    /// The model.
    Model,
    /// Another name of the model. Limits and freezes only match it.
    OtherName,
    /// The tenant's tier. Limits only match it.
    Tier,
    /// A label from the caller: the cost centre.
    Centre,
    /// A label from the tenant.
    Department,
    /// The name of the credential.
    Key,
    /// A label from the credential.
    Project,
    /// A label from the caller.
    Run,
}

impl Dimension {
    /// Its word in plans.
    pub fn as_str(self) -> &'static str {
        match self {
            Dimension::Tenant => "tenant",
            Dimension::User => "user",
            Dimension::Route => "route",
            Dimension::Model => "model",
            Dimension::OtherName => "other_name",
            Dimension::Tier => "tier",
            Dimension::Centre => "centre",
            Dimension::Department => "department",
            Dimension::Key => "key",
            Dimension::Project => "project",
            Dimension::Run => "run",
        }
    }

    /// The values that worlds use.
    pub fn values(self) -> &'static [&'static str] {
        match self {
            Dimension::Tenant => &TENANTS,
            Dimension::User => &USERS,
            Dimension::Route => &ROUTES,
            Dimension::Model | Dimension::OtherName => &MODELS,
            Dimension::Tier => &TIERS,
            Dimension::Centre => &["cc-1", "cc-2"],
            Dimension::Department => &["engineering", "sales"],
            Dimension::Key => &["k1", "k2"],
            Dimension::Project => &["atlas", "borg"],
            Dimension::Run => &["r1", "r2", "r1b"],
        }
    }

    /// Where the value of a label comes from. `None` if the dimension is not a label.
    pub fn source(self) -> Option<LabelSource> {
        match self {
            Dimension::Department => Some(LabelSource::Tenant),
            Dimension::Key | Dimension::Project => Some(LabelSource::Credential),
            Dimension::Centre | Dimension::Run => Some(LabelSource::Caller),
            _ => None,
        }
    }

    /// The label with this name.
    pub fn of_label(name: &str) -> Option<Dimension> {
        let labels =
            [Dimension::Centre, Dimension::Department, Dimension::Key, Dimension::Project, Dimension::Run];
        labels.into_iter().find(|label| label.as_str() == name)
    }

    /// Whether it is a label whose distinct values the ledger counts, and can forget when they are idle.
    pub fn has_values(self) -> bool {
        matches!(self, Dimension::Centre | Dimension::Project | Dimension::Run)
    }

    /// Whether the requests without a value share a lineage. Otherwise a limit that is keyed by it does not apply to them.
    fn counts_absent(self) -> bool {
        self == Dimension::Model
    }
}

/// The level (global, tenant or user) of a balance that is keyed by these dimensions. Labels do not change the level.
pub fn level_of(dimensions: impl Iterator<Item = Dimension>) -> Level {
    let level = |dimension| match dimension {
        Dimension::Tenant => Level::Tenant,
        Dimension::User => Level::User,
        _ => Level::Global,
    };
    dimensions.map(level).max().unwrap_or(Level::Global)
}

/// A value for some of the dimensions, sorted by dimension. The empty subject is everybody.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject(Vec<(Dimension, &'static str)>);

impl Subject {
    /// The subject of every lineage that a limit with this scope can have.
    pub fn all_of(scope: &[Dimension]) -> Vec<Subject> {
        scope.iter().fold(vec![Subject::default()], |wider, dimension| {
            let values = dimension.values().iter().copied().map(Some);
            let values = values.chain(dimension.counts_absent().then_some(None));
            let narrower =
                |subject: Subject| values.clone().map(move |value| subject.clone().with(*dimension, value));
            wider.into_iter().flat_map(narrower).collect()
        })
    }

    /// Sets or removes a value.
    #[must_use]
    pub fn with(mut self, dimension: Dimension, value: Option<&'static str>) -> Subject {
        self.0.retain(|(known, _)| *known != dimension);
        self.0.extend(value.map(|value| (dimension, value)));
        self.0.sort_unstable();
        self
    }

    /// Sets a value. `None`: worlds do not have it.
    pub fn with_text(self, dimension: Dimension, text: &str) -> Option<Subject> {
        let value = dimension.values().iter().find(|value| **value == text)?;
        Some(self.with(dimension, Some(value)))
    }

    /// Sets labels. `None`: worlds do not have one of them.
    pub fn with_labels(self, labels: &Labels) -> Option<Subject> {
        labels
            .iter()
            .try_fold(self, |subject, (name, value)| subject.with_text(Dimension::of_label(name)?, value))
    }

    /// Its labels, by name.
    pub fn each_label(&self) -> impl Iterator<Item = (Dimension, &'static str)> {
        self.0.iter().copied().filter(|(dimension, _)| dimension.source().is_some())
    }

    /// Its labels in the ledger's type.
    pub fn labels(&self) -> Labels {
        let labels = Labels::new(self.each_label().map(|(label, value)| (label.as_str(), value)));
        labels.unwrap_or_else(|error| panic!("a label of the harness is invalid: {error}"))
    }

    /// The labels that a request of this subject is sent with.
    pub fn sent_labels(&self) -> SentLabels {
        let from = |source| self.only(|dimension| dimension.source() == Some(source)).labels();
        SentLabels { named: from(LabelSource::Caller), of_credential: from(LabelSource::Credential) }
    }

    /// Keeps the values of some dimensions.
    #[must_use]
    pub fn only(&self, keeps: impl Fn(Dimension) -> bool) -> Subject {
        Subject(self.0.iter().copied().filter(|(dimension, _)| keeps(*dimension)).collect())
    }

    /// The subject under the other name of its model. `None`: it has no model, or the model has no other name.
    pub fn under_other_name(&self) -> Option<Subject> {
        let other_name = self.get(Dimension::Model).and(self.get(Dimension::OtherName))?;
        Some(self.clone().with(Dimension::Model, Some(other_name)))
    }

    /// The value of a dimension.
    pub fn get(&self, dimension: Dimension) -> Option<&'static str> {
        self.0.iter().find(|(known, _)| *known == dimension).map(|(_, value)| *value)
    }

    /// The index of a value in [`Dimension::values`].
    pub fn index(&self, dimension: Dimension) -> Option<usize> {
        let value = self.get(dimension)?;
        dimension.values().iter().position(|known| *known == value)
    }

    /// The dimensions that have a value.
    pub fn dimensions(&self) -> impl Iterator<Item = Dimension> {
        self.0.iter().map(|(dimension, _)| *dimension)
    }

    /// The level of its owner.
    pub fn level(&self) -> Level {
        level_of(self.dimensions())
    }

    /// The level as the ledger's answers give it. A tenant's subject with a label has the user level there.
    pub fn named_level(&self) -> Level {
        if self.level() == Level::Tenant && self.each_label().next().is_some() {
            Level::User
        } else {
            self.level()
        }
    }

    /// Its position in the order of refusals: global, group, tenant, user, then other labels by name.
    pub fn breadth(&self) -> (Level, Option<Dimension>) {
        (self.named_level(), self.each_label().next().map(|(label, _)| label))
    }

    /// Whether `other` has all of its values.
    pub fn covers(&self, other: &Subject) -> bool {
        self.0.iter().all(|value| other.0.contains(value))
    }

    /// `names` are the tenant, user, route, model and region. Returns `None` if there is a region, or a name that
    /// worlds do not use.
    fn from_names(names: [Option<&str>; 5]) -> Option<Subject> {
        let [names @ .., None] = names else { return None };
        let dimensions = [Dimension::Tenant, Dimension::User, Dimension::Route, Dimension::Model];
        let known = dimensions.into_iter().zip(names).filter_map(|(dimension, name)| {
            let name = name?;
            Some(dimension.values().iter().find(|value| **value == name).map(|value| (dimension, *value)))
        });
        known.collect::<Option<_>>().map(Subject)
    }

    /// The subject of a request.
    pub fn of_request(request: &Request) -> Option<Subject> {
        let Request { tenant, user, route, model, region, .. } = request;
        Subject::from_names([
            Some(tenant.as_str()),
            text!(user),
            Some(route.as_str()),
            text!(model),
            text!(region),
        ])
    }

    /// The subject of a freeze.
    pub fn of_freeze(scope: &FreezeScope, labels: &Labels) -> Option<Subject> {
        let FreezeScope { tenant, user, route, model, region, .. } = scope;
        Subject::from_names([
            Some(tenant.as_str()),
            text!(user),
            Some(route.as_str()),
            text!(model),
            text!(region),
        ])?
        .with_labels(labels)
    }

    /// The subject of a shard.
    pub fn of_shard(subject: &ShardSubject) -> Option<Subject> {
        let ShardSubject { tenant, route, model, region } = subject;
        Subject::from_names([Some(tenant.as_str()), None, Some(route.as_str()), text!(model), text!(region)])
    }

    /// The smallest request of a subject with a tenant and a route.
    pub fn request(&self) -> Option<Request> {
        let FreezeScope { tenant, user, route, model, region, .. } = self.freeze_scope()?;
        let amounts = Amounts::NONE.with(Unit::Tokens, 1);
        let minimum = Amounts::NONE;
        Some(Request {
            tenant,
            user,
            route,
            model,
            region,
            other_names: Default::default(),
            labels: Default::default(),
            amounts,
            minimum,
            hold_ttl_ms: None,
        })
    }

    /// The freeze of a subject with a tenant and a route.
    pub fn freeze_scope(&self) -> Option<FreezeScope> {
        Some(FreezeScope {
            kind: Default::default(),
            tenant: named(self.get(Dimension::Tenant)?),
            user: self.get(Dimension::User).map(named),
            route: named(self.get(Dimension::Route)?),
            model: self.get(Dimension::Model).map(named),
            region: None,
        })
    }

    /// The ledger's name for the subject's enforced lineage of a limit, for adjustments.
    pub fn lineage_key(&self, limit: &str) -> LineageKey {
        LineageKey {
            limit: named(limit),
            tenant: self.get(Dimension::Tenant).map(named),
            user: self.get(Dimension::User).map(named),
            route: self.get(Dimension::Route).map(named),
            model: self.get(Dimension::Model).map(named),
            region: None,
            lane: Lane::Enforced,
        }
    }
}

impl fmt::Debug for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.0.iter().map(|(dimension, value)| (dimension.as_str(), value))).finish()
    }
}

/// A lineage that the ledger names.
#[derive(Debug)]
pub struct Named<'a> {
    /// Its limit.
    pub limit: &'a str,
    /// Its lane.
    pub lane: Lane,
    /// Its subject; `None`: worlds have no such subject.
    pub subject: Option<Subject>,
}

impl<'a> From<&'a LineageId> for Named<'a> {
    fn from(id: &'a LineageId) -> Self {
        let LineageId { limit, tenant, user, lane, .. } = id;
        let [route, model, region] = id.built_in();
        Named {
            limit: limit.as_str(),
            lane: *lane,
            subject: Subject::from_names([text!(tenant), text!(user), route, model, region])
                .and_then(|subject| subject.with_labels(&id.labels())),
        }
    }
}

impl<'a> Named<'a> {
    /// The lineage of a row in the quotas of a tenant; `None`: in the global ones.
    pub fn of_quota(tenant: Option<&str>, quota: &'a QuotaLine) -> Self {
        let QuotaLine { limit, user, route, model, region, labels, lane, .. } = quota;
        let subject = Subject::from_names([tenant, text!(user), text!(route), text!(model), text!(region)]);
        let subject = subject.and_then(|subject| subject.with_labels(labels));
        Named { limit: limit.as_str(), lane: *lane, subject }
    }
}
