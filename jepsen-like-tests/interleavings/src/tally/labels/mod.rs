//! Predicts the labels that a request has, and what commands set beside the plan: departments, and amounts for one subject.

mod cases;
mod values;

use std::cmp::Reverse;

use holdfast_ledger::answer::{Answer, Refusal};
use holdfast_ledger::command::Request;
use holdfast_ledger::labels::{SentLabels, SetAmount, SetTenantLabels};
use holdfast_ledger::plan::{self, LabelSource, Level};
use holdfast_ledger::shard::ShardSubject;

pub use cases::LabelCases;
pub(super) use values::{Value, ValuesVerdict, find_too_many_refusal};

use super::news::EventContent;
use super::{Tally, refusal};
use crate::facts::{ANCHOR, Every, Limit, Override, Rule};
use crate::found::Kind;
use crate::labelled::TIERS;
use crate::plans::TENANTS;
use crate::subject::{Dimension, Named, Subject};

/// An amount that a command has set.
#[derive(Clone, Debug)]
pub(super) struct Amount {
    limit: &'static str,
    subject: Subject,
    amount: Override,
}

/// A sort key that is greater for a more specific subject: (number of values, number of labels, has a user, has a
/// tenant).
fn narrowness(subject: &Subject) -> (usize, usize, bool, bool) {
    let has = |dimension| subject.get(dimension).is_some();
    (subject.dimensions().count(), subject.each_label().count(), has(Dimension::User), has(Dimension::Tenant))
}

impl Tally {
    /// The subject of the request whose command is being judged. `None`: it is invalid in both lanes.
    pub(super) fn subject_of(&self, request: &Request) -> Option<Subject> {
        let subject = self.subject_with(request, &self.sent)?;
        // Worlds send at most one other name.
        match request.other_names.iter().next() {
            Some(name) => subject.with_text(Dimension::OtherName, name.as_str()),
            None => Some(subject),
        }
    }

    /// The subject of a request that is sent with these labels.
    pub(super) fn subject_with(&self, request: &Request, sent: &SentLabels) -> Option<Subject> {
        let mut subject = Subject::of_request(request)?;
        let company = &self.plan.as_ref()?.company;
        let find_label = |source, name: &str| {
            let label = Dimension::of_label(name).filter(|label| label.source() == Some(source))?;
            (label == Dimension::Key || company.label(label).is_some()).then_some(label)
        };
        for (name, value) in sent.named.iter() {
            subject = subject.with_text(find_label(LabelSource::Caller, name)?, value)?;
        }
        for (name, value) in sent.of_credential.iter() {
            if let Some(label) = find_label(LabelSource::Credential, name) {
                subject = subject.with_text(label, value)?;
            }
        }
        Some(self.add_department_and_tier(subject))
    }

    /// A shard has only the labels of its tenant.
    pub(super) fn subject_of_shard(&self, shard: &ShardSubject) -> Option<Subject> {
        Subject::of_shard(shard).map(|subject| self.add_department_and_tier(subject))
    }

    /// Adds the department and the tier that the subject's tenant has now.
    pub(super) fn add_department_and_tier(&self, subject: Subject) -> Subject {
        if !self.family.has_labels {
            return subject;
        }
        let Some(tenant) = subject.index(Dimension::Tenant) else { return subject };
        let tier = TIERS[usize::from(self.is_gold(tenant))];
        subject.with(Dimension::Department, self.department_of(tenant)).with(Dimension::Tier, Some(tier))
    }

    pub(super) fn department_of(&self, tenant: usize) -> Option<&'static str> {
        self.departments[tenant].or(self.plan.as_ref()?.company.departments[tenant])
    }

    /// Whether the tenant has the tier `gold`. A record that a command has set replaces the plan's record, and such
    /// records have no tier in these tests.
    fn is_gold(&self, tenant: usize) -> bool {
        self.records[tenant].is_none() && self.plan.as_ref().is_some_and(|plan| plan.company.is_gold[tenant])
    }

    /// Whether a request has all required labels, and only values that the plan allows.
    pub(super) fn is_complete(&self, request: &Subject) -> bool {
        let Some(company) = self.plan.as_ref().map(|plan| &plan.company) else { return true };
        company.labels.iter().all(|label| {
            request.get(label.name).map_or(!label.required, |value| company.allows(label.name, value))
        })
    }

    /// The amounts that commands have set for a lineage.
    pub(super) fn amounts_for(&self, limit: &str, subject: &Subject) -> impl Iterator<Item = &Amount> {
        self.amounts.iter().filter(move |set| set.limit == limit && set.subject.covers(subject))
    }

    /// The rule of a lineage. `None`: the plan does not have its limit.
    pub(super) fn rule_of(&self, limit: &str, subject: &Subject) -> Option<Rule> {
        let plan = self.plan.as_ref()?;
        let tenant = subject.index(Dimension::Tenant);
        let override_in = |record: &[(&str, Override)]| {
            record.iter().find(|(id, _)| *id == limit).map(|(_, amount)| *amount)
        };
        let record_override = tenant.and_then(|tenant| override_in(self.records[tenant].as_ref()?));
        let tier_override =
            tenant.filter(|tenant| self.is_gold(*tenant)).and_then(|_| override_in(&plan.company.gold));
        // Among equally narrow subjects, a model counts before a route, and labels count in the order of their names.
        let narrowest = self.amounts_for(limit, subject).max_by_key(|set| {
            (narrowness(&set.subject), set.subject.get(Dimension::Route).is_none(), Reverse(&set.subject))
        });
        // A record is as narrow as its tenant.
        let beats_record = |set: &&Amount| {
            narrowness(&set.subject) >= narrowness(&subject.only(|of| of == Dimension::Tenant))
        };
        let set =
            narrowest.filter(|set| record_override.is_none() || beats_record(set)).map(|set| set.amount);
        // The precedence is: the command's amount, the tenant's record, the tenant's tier, and the limit's own rule.
        let mut rule = plan.limit(limit)?.rule_with(set.or(record_override).or(tier_override));
        if let Rule::Period { every: Every::Month(offset_ms), .. }
        | Rule::Unlimited { every: Some(Every::Month(offset_ms)) } = &mut rule
            && let Some((_, Override::Amount(anchor_ms, _))) =
                self.records[tenant?].iter().flatten().find(|(id, _)| *id == ANCHOR)
        {
            *offset_ms = *anchor_ms;
        }
        Some(rule)
    }

    pub(super) fn on_set_amount(&mut self, set: &SetAmount, answer: &Answer) {
        let Named { limit, subject, .. } = Named::from(&*set.subject);
        let limit = self.family.limits.iter().find(|known| known.id == limit);
        let (Some(limit), Some(subject)) = (limit, subject) else { return };
        let amount = set.amount.map(|amount| match amount {
            plan::Override::Unlimited => Override::Unlimited,
            plan::Override::Amount { amount, burst } => Override::Amount(amount, burst),
        });
        if amount.is_some() && !self.may_have_amount(limit, &subject) {
            self.label_cases.amount_invalid += 1;
            return self.expect_invalid_change(set, answer);
        }
        let has_same_target = |known: &Amount| known.limit == limit.id && known.subject == subject;
        let changed =
            self.amounts.iter().find(|known| has_same_target(known)).map(|known| known.amount) != amount;
        self.expect_change(set, changed, answer);
        if changed {
            self.amounts.retain(|known| !has_same_target(known));
            self.label_cases.amount_removed += u64::from(amount.is_none());
            self.amounts.extend(amount.map(|amount| Amount { limit: limit.id, subject, amount }));
            self.expect_event(EventContent::AmountSet(self.generation));
            self.apply_rules();
        }
    }

    /// Whether an override for this subject is valid. The subject may have only dimensions of the limit's scope, and
    /// only allowed label values. It may be empty only if the scope is. A subject within a tenant must name the tenant.
    fn may_have_amount(&self, limit: &Limit, subject: &Subject) -> bool {
        let Some(plan) = self.plan.as_ref().filter(|plan| plan.limit(limit.id).is_some()) else {
            return false;
        };
        let is_below_tenant = limit.level() > Level::Global
            && (subject.level() == Level::User || subject.each_label().next().is_some());
        subject.dimensions().all(|dimension| limit.scope.contains(&dimension))
            && (subject.dimensions().next().is_some() || limit.scope.is_empty())
            && (!is_below_tenant || subject.get(Dimension::Tenant).is_some())
            && subject.each_label().all(|(name, value)| plan.company.allows(name, value))
    }

    pub(super) fn on_set_tenant_labels(&mut self, set: &SetTenantLabels, answer: &Answer) {
        let Some(tenant) = TENANTS.iter().position(|name| *name == set.tenant.as_str()) else { return };
        let new_labels = Subject::default().with_labels(&set.set);
        let Some(new_labels) =
            new_labels.filter(|new_labels| new_labels.dimensions().all(|name| name == Dimension::Department))
        else {
            return self.expect_invalid_change(set, answer);
        };
        let kept = self.departments[tenant].filter(|_| !set.unset.iter().any(|name| name == "department"));
        let before = self.department_of(tenant);
        let department = new_labels.get(Dimension::Department).or(kept);
        let changed = department != std::mem::replace(&mut self.departments[tenant], department);
        self.expect_change(set, changed, answer);
        if changed {
            self.expect_event(EventContent::DepartmentSet(self.generation, self.department_of(tenant)));
            self.label_cases.moved_by_command += u64::from(self.count_move(tenant, before));
        }
    }

    /// A change opens the next generation.
    fn expect_change(&mut self, command: &impl std::fmt::Debug, changed: bool, answer: &Answer) {
        self.generation += u64::from(changed);
        let expected = Answer::Published { generation: self.generation, changed };
        if *answer != expected {
            self.report_violation(Kind::Lifecycle, || {
                format!("{command:?}: {answer:?}, expected {expected:?}")
            });
        }
    }

    pub(super) fn expect_invalid_change(&mut self, command: &impl std::fmt::Debug, answer: &Answer) {
        if !matches!(refusal(answer), Some(Refusal::Invalid { .. })) {
            self.report_violation(Kind::Lifecycle, || {
                format!("{command:?}: {answer:?}, expected a refusal as invalid")
            });
        }
    }

    /// The limits and subjects of the amounts that commands have set.
    pub fn amounts(&self) -> impl Iterator<Item = (&'static str, &Subject)> {
        self.amounts.iter().map(|set| (set.limit, &set.subject))
    }
}
