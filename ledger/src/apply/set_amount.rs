//! The command `SetAmount` sets or removes an override. This begins the next generation, unless the amount is set
//! already.
//!
//! The subject of an override names a limit and some of the values that the limit is keyed by.

use std::sync::Arc;

use crate::answer::{Answer, Refusal};
use crate::apply::invalid;
use crate::apply::request_checks::no_plan_refusal;
use crate::book::{Book, Version};
use crate::event::EventKind;
use crate::exact::Exact;
use crate::labels::{AmountVersion, KEY, LineageId, MODEL, REGION, ROUTE, SetAmount};
use crate::limits::AMOUNTS_MAX;
use crate::plan::{Level, Limit, Override, Plan};
use crate::record::Lane;

impl Book {
    pub(super) fn apply_set_amount(&mut self, set: &SetAmount) -> Result<Answer, Refusal> {
        self.check_amount(set)?;
        let changed = self.set_amount(set);
        Ok(Answer::Published { generation: self.header.generation, changed })
    }

    /// An amount can always be removed, also if the plan no longer has its limit.
    pub(super) fn check_amount(&self, set: &SetAmount) -> Result<(), Refusal> {
        let plan = &self.plan().ok_or_else(no_plan_refusal)?.plan;
        if let Some(amount) = set.amount {
            check_subject(plan, &set.subject, amount)?;
            self.check_key_label(set.subject.tenant.as_ref(), &set.subject.dimensions)?;
            let rows = &self.generations.amounts.versions.rows;
            if rows.len() >= AMOUNTS_MAX && !rows.contains_key(&set.subject) {
                return Err(Refusal::Overloaded { ceiling: "amounts" });
            }
        }
        self.check_old_versions()
    }

    /// Sets an amount that was checked. False: it is set already.
    pub(super) fn set_amount(&mut self, set: &SetAmount) -> bool {
        if self.has_amount(set) {
            return false;
        }
        self.begin_next_generation();
        let version = self.push_amount(set);
        self.push_event(EventKind::AmountSet(Box::new(version)));
        true
    }

    /// As [`Book::set_amount`], for a child key: in a quiet generation, and without an event.
    pub(super) fn set_amount_quietly(&mut self, set: &SetAmount) {
        if !self.has_amount(set) {
            self.header.generation.increase(1);
            self.header.quiet_generations.increase(1);
            self.push_amount(set);
        }
    }

    fn has_amount(&self, set: &SetAmount) -> bool {
        self.generations.amounts.versions.active_version(&set.subject).and_then(|version| version.amount)
            == set.amount
    }

    /// Stores an amount in the generation that has just begun.
    fn push_amount(&mut self, set: &SetAmount) -> AmountVersion {
        let active_override = self.generations.amounts.versions.active_version(&set.subject);
        let version = AmountVersion {
            subject: Arc::clone(active_override.map_or(&set.subject, |version| &version.subject)),
            generation: self.header.generation,
            amount: set.amount,
            set_at_ms: self.header.clock_ms,
            actor: set.actor.clone(),
        };
        self.small_sum = self.small_sum.wrapping_add(version.hash());
        self.generations.amounts.push(version.clone());
        version
    }
}

/// Checks that the limit can have the amount, and is keyed by every value of the subject.
fn check_subject(plan: &Plan, subject: &LineageId, amount: Override) -> Result<(), Refusal> {
    let limit = plan.limit(&subject.limit);
    let limit = limit.ok_or_else(|| invalid("limit", plan.no_limit(&subject.limit)))?;
    limit.check_amount(amount).map_err(|problem| invalid("amount", problem))?;
    if let Some(problem) = find_scope_problem(limit, subject) {
        return Err(invalid(
            "subject",
            format!("limit {} is keyed by {}: {problem}", limit.id, limit.scope_text()),
        ));
    }
    if let Some(route) = subject.route().filter(|route| plan.route(route).is_none()) {
        return Err(invalid("route", format!("the active plan has no route {route:?}")));
    }
    let check_value =
        |(name, value)| plan.labels.get(name).map_or(Ok(()), |label| label.check_value(name, value));
    subject
        .each_label()
        .filter(|(name, _)| *name != KEY)
        .try_for_each(check_value)
        .map_err(|problem| invalid("labels", problem))
}

/// Returns advice for the operator if the subject does not fit the limit's scope.
fn find_scope_problem(limit: &Limit, subject: &LineageId) -> Option<String> {
    // A part of the subject that the limit is not keyed by.
    let extra_name = match subject.dimensions.iter().find(|(name, _)| !limit.is_keyed_by(name)) {
        _ if subject.owner() > limit.scope.level => Some(subject.owner().as_str()),
        Some((ROUTE, _)) => Some("route"),
        Some((MODEL, _)) => Some("model"),
        Some((REGION, _)) => Some("region"),
        found => found.map(|(name, _)| name),
    };
    let is_below_tenant =
        subject.user.is_some() || (subject.has_labels() && limit.scope.level > Level::Global);
    let has_scope = limit.scope.level > Level::Global || limit.has_dimensions();
    match extra_name {
        Some(name) => Some(format!("leave out the {name}")),
        None if subject.lane != Lane::Enforced => Some("an amount is for both lanes".to_owned()),
        None if is_below_tenant && subject.tenant.is_none() => Some("name the tenant too".to_owned()),
        // The first part of `narrowness` is the number of values that the subject names.
        None if has_scope && subject.narrowness().0 == 0 => {
            Some("name a subject; the amount for all stands in the plan".to_owned())
        }
        None => None,
    }
}
