//! Labels in the model: those that a request has, the departments of tenants, and amounts for one subject.

mod values;

use std::cmp::Reverse;
use std::sync::Arc;

use holdfast_ledger::command::Request;
use holdfast_ledger::ids::{LimitId, TenantId};
use holdfast_ledger::labels::{SetAmount, SetTenantLabels};
use holdfast_ledger::plan::{LabelSource, Level, Limit, Override, Plan, Route, TenantRecord};

pub use values::Value;

use crate::decide::lane_of;
use crate::naive::Model;
use crate::rows::Era;
use crate::subject::{DEPARTMENT, Dimension, KEY, Key, Subject, scope_of};
use crate::verdict::Verdict;

/// Who says a label under a plan.
pub fn source_of(plan: &Plan, label: Dimension) -> Option<LabelSource> {
    let declared = plan.labels.get(label.label()?).map(|label| label.source);
    if label == KEY { Some(LabelSource::Credential) } else { declared }
}

/// Whether the lists of a plan have the values of a subject's labels.
fn allows(plan: &Plan, subject: &Subject) -> bool {
    subject.each_label().all(|(name, value)| {
        plan.labels.get(name).is_none_or(|label| label.values.is_empty() || label.values.contains(value))
    })
}

impl Era {
    /// The record of a tenant: that of a command, else that of the plan.
    pub fn record_of(&self, subject: &Subject) -> Option<&TenantRecord> {
        let tenant: TenantId = subject.get(Dimension::Tenant)?.parse().unwrap();
        self.records.get(&tenant).map(Arc::as_ref).or(self.plan.tenants.get(&tenant))
    }

    /// The amounts that are for a lineage, the narrowest first. Among equally narrow subjects, a region counts before a model, a model
    /// before a route, and labels count in the order of their names.
    pub fn amounts_for(&self, key: &Key) -> Vec<(&Subject, Override)> {
        let own =
            self.amounts.iter().filter(|((limit, of), _)| *limit == key.limit && of.covers(&key.subject));
        let mut own: Vec<_> = own.map(|((_, subject), amount)| (subject, *amount)).collect();
        let built_in = [Dimension::Route, Dimension::Model, Dimension::Region];
        own.sort_by_key(|&(of, _)| {
            (Reverse(of.narrowness()), built_in.map(|dimension| of.has(dimension)), of)
        });
        own
    }

    /// The subject for which the tenant's record has an amount of a lineage's limit.
    pub fn recorded_for(&self, key: &Key) -> Option<Subject> {
        let record = self.record_of(&key.subject)?;
        let of_user = key.subject.get(Dimension::User).and_then(|user| record.users.get(user));
        let has_user = of_user.is_some_and(|own| own.contains_key(&key.limit));
        let subject = key.subject.only(|of| of == Dimension::Tenant || (has_user && of == Dimension::User));
        (has_user || record.overrides.contains_key(&key.limit)).then_some(subject)
    }

    /// The narrowest amount for a lineage, unless a record is narrower.
    pub fn amount_of(&self, key: &Key) -> Option<Override> {
        let (subject, amount) = *self.amounts_for(key).first()?;
        self.recorded_for(key).is_none_or(|of| subject.narrowness() >= of.narrowness()).then_some(amount)
    }
}

impl Model {
    /// Adds the tier and the department that the subject's tenant has now.
    pub fn with_tenant_labels(&self, mut subject: Subject) -> Subject {
        let (Some(era), Some(tenant)) = (self.eras.last(), subject.get(Dimension::Tenant)) else {
            return subject;
        };
        let tenant: TenantId = tenant.parse().unwrap();
        let named = era.record_of(&subject).and_then(|record| record.tier.as_ref());
        if let Some(tier) = named.or(era.plan.default_tier.as_ref()) {
            subject = subject.with(Dimension::Tier, tier.as_str());
        }
        let planned = era.plan.tenant_labels.get(&tenant).and_then(|labels| labels.get("department"));
        match self.departments.get(&tenant).map(String::as_str).or(planned) {
            Some(department) => subject.with(DEPARTMENT, department),
            None => subject,
        }
    }

    /// The subject that a `match` sees of the request that is being decided.
    pub fn requested_subject(&self, plan: &Plan, request: &Request) -> Subject {
        let of_credential = Subject::default().with_labels(&self.sent.of_credential);
        let counts = of_credential.only(|label| source_of(plan, label) == Some(LabelSource::Credential));
        self.with_tenant_labels(
            Subject::of_request(request).with_labels(&self.sent.named).with_labels(&counts.labels()),
        )
    }

    /// Its subject in lineages and freezes. They have the plan's route, while a `match` has the request's.
    pub fn subject_of(&self, plan: &Plan, route: &Route, request: &Request) -> Subject {
        self.requested_subject(plan, request).with(Dimension::Route, route.name.as_str())
    }

    /// The limits that apply to it, by id, each with the lineage that counts it.
    pub fn lineages_of<'a>(&self, plan: &'a Plan, route: &Route, request: &Request) -> Vec<(&'a Limit, Key)> {
        let (requested, subject) =
            (self.requested_subject(plan, request), self.subject_of(plan, route, request));
        let under_each_name = requested.under_each_name(&self.other_names);
        let fits = |limit: &Limit| under_each_name.iter().any(|named| named.fits(&limit.matches));
        let limits =
            plan.limits.iter().filter(|limit| fits(limit) && requested.is_in(&limit.audience, |_| true));
        limits.filter_map(|limit| Some((limit, Key::of(limit, &subject, lane_of(route, request))?))).collect()
    }

    /// Whether its labels make it invalid. The shadow lane only asks that the caller names labels of its own.
    pub fn has_bad_labels(&mut self, plan: &Plan, request: &Request, in_shadow: bool) -> bool {
        let sources: Vec<_> =
            self.sent.named.iter().map(|(name, _)| source_of(plan, Dimension::named(name))).collect();
        let requested = self.requested_subject(plan, request);
        let is_missing =
            plan.labels.iter().any(|(name, label)| label.required && !requested.has(Dimension::named(name)));
        let cases = [
            ("labels: undeclared", sources.contains(&None)),
            ("labels: wrong source", sources.iter().flatten().any(|source| *source != LabelSource::Caller)),
            ("labels: missing", is_missing && !in_shadow),
            ("labels: outside the list", !allows(plan, &requested) && !in_shadow),
        ];
        self.meet(cases);
        cases.iter().any(|(_, is_bad)| *is_bad)
    }

    pub fn set_tenant_labels(&mut self, set: &SetTenantLabels) -> Verdict {
        let Some(plan) = self.plan().cloned() else { return Verdict::Invalid };
        if set
            .set
            .iter()
            .any(|(name, _)| source_of(&plan, Dimension::named(name)) != Some(LabelSource::Tenant))
        {
            return Verdict::Invalid;
        }
        let before = self.departments.clone();
        if set.unset.iter().any(|name| name == "department") {
            self.departments.remove(&set.tenant);
        }
        self.departments
            .extend(set.set.get("department").map(|value| (set.tenant.clone(), value.to_owned())));
        if before == self.departments {
            return Verdict::Published { generation: self.generation(), changed: false };
        }
        self.go_on_with(plan)
    }

    pub fn set_amount(&mut self, set: &SetAmount) -> Verdict {
        let Some(era) = self.eras.last() else { return Verdict::Invalid };
        let Key { limit, subject, .. } = Key::from(&*set.subject);
        if set.amount.is_some() && !may_have_amount(&era.plan, &limit, &subject) {
            self.seen.insert("amount: invalid");
            return Verdict::Invalid;
        }
        let (mut amounts, key) = (era.amounts.clone(), (limit, subject));
        let before = match set.amount {
            Some(amount) => amounts.insert(key, amount),
            None => amounts.remove(&key),
        };
        if before == set.amount {
            return Verdict::Published { generation: self.generation(), changed: false };
        }
        let verdict = self.go_on_with(Arc::clone(&era.plan));
        self.eras.last_mut().unwrap().amounts = amounts;
        self.meet([("amount: removed", set.amount.is_none())]);
        verdict
    }

    /// Opens the next era with the same plan and records.
    fn go_on_with(&mut self, plan: Arc<Plan>) -> Verdict {
        let records = self.eras.last().map(|era| era.records.clone()).unwrap_or_default();
        self.open_era(plan, records, None)
    }
}

/// Whether a subject has some values of a limit's scope and no others. What is below a tenant needs the tenant.
fn may_have_amount(plan: &Plan, limit: &LimitId, subject: &Subject) -> bool {
    let Some(limit) = plan.limit(limit) else { return false };
    let scope = scope_of(limit);
    let is_below = subject.has(Dimension::User) || subject.each_label().next().is_some();
    subject.only(|dimension| scope.contains(&dimension)) == *subject
        && (*subject != Subject::default() || scope.is_empty())
        && (!is_below || limit.scope.level == Level::Global || subject.has(Dimension::Tenant))
        && allows(plan, subject)
}
