//! Predicts changes of plans, tenants' records and freezes.

use std::sync::Arc;

use holdfast_ledger::answer::{Answer, Refusal};
use holdfast_ledger::command::{Freeze, PublishPlan, RollBack, SetTenant, Unfreeze};

use super::news::EventContent;
use super::{Facts, Tally, refusal};
use crate::facts::ANCHOR;
use crate::found::Kind;
use crate::plans::TENANTS;
use crate::subject::{Dimension, Subject};

impl Tally {
    pub(super) fn on_publish(&mut self, publish: &PublishPlan, answer: &Answer) {
        let published = self.family.plans.iter().find(|known| Arc::ptr_eq(&known.plan, &publish.plan));
        let Some(published) = published else { return };
        let before = self.generation;
        self.on_plan("publish", &published.facts, publish.expected_generation, publish.force, answer);
        if self.generation > before {
            self.expect_event(EventContent::Published(self.generation));
        }
    }

    pub(super) fn on_roll_back(&mut self, roll_back: &RollBack, answer: &Answer) {
        let target = self.plans.iter().rev().find(|(generation, _)| *generation <= roll_back.to);
        let Some((restored, facts)) = target.filter(|_| roll_back.to <= self.generation).cloned() else {
            if !matches!(refusal(answer), Some(Refusal::Invalid { .. })) {
                self.report_violation(Kind::Lifecycle, || {
                    format!("roll back to {}: {answer:?}", roll_back.to)
                });
            }
            return;
        };
        let before = self.generation;
        self.on_plan("roll back", &facts, roll_back.expected_generation, true, answer);
        if self.generation > before {
            self.expect_event(EventContent::Published(self.generation));
            self.expect_event(EventContent::RolledBack(self.generation, restored));
        }
    }

    /// Checks a publish. The plan that is already active changes nothing, whatever generation was expected.
    fn on_plan(
        &mut self,
        command_name: &str,
        facts: &Arc<Facts>,
        expected: Option<u64>,
        force: bool,
        answer: &Answer,
    ) {
        let is_active = self.plan.as_ref().is_some_and(|plan| Arc::ptr_eq(plan, facts));
        let generation = self.generation;
        let is_correct = match answer {
            Answer::Published { generation: answered, changed: false } => {
                is_active && *answered == generation
            }
            Answer::Published { generation: answered, changed: true } => {
                let is_expected_generation = expected.is_none_or(|expected| expected == generation);
                !is_active && is_expected_generation && *answered == generation + 1
            }
            Answer::Refused(Refusal::GenerationMismatch { generation: answered }) => {
                *answered == generation && expected.is_some_and(|expected| expected != generation)
            }
            Answer::Refused(Refusal::Destructive { losses }) => !force && !losses.is_empty(),
            _ => false,
        };
        if !is_correct {
            self.report_violation(Kind::Lifecycle, || {
                format!(
                    "{command_name} over generation {generation}, active already: {is_active}: {answer:?}"
                )
            });
        }
        if let Answer::Published { changed: true, .. } = answer {
            self.activate_plan(facts);
        }
    }

    /// Makes a plan the active one, under a new generation.
    fn activate_plan(&mut self, facts: &Arc<Facts>) {
        self.generation += 1;
        self.plans.push((self.generation, Arc::clone(facts)));
        let old_departments = [0, 1].map(|tenant| self.department_of(tenant));
        self.plan = Some(Arc::clone(facts));
        self.raise_floor();
        self.forget_shadows();
        self.apply_rules();
        for (tenant, old_department) in old_departments.into_iter().enumerate() {
            self.label_cases.moved_by_plan += u64::from(self.count_move(tenant, old_department));
        }
    }

    pub(super) fn on_set_tenant(&mut self, set: &SetTenant, answer: &Answer) {
        let Answer::Published { generation, changed: true } = answer else { return };
        let Some(tenant) = TENANTS.iter().position(|name| *name == set.tenant.as_str()) else { return };
        let family_record = set
            .record
            .as_ref()
            .and_then(|record| self.family.records.iter().find(|known| Arc::ptr_eq(&known.parsed, record)));
        self.generation += 1;
        self.expect_event(EventContent::TenantSet(self.generation));
        if *generation != self.generation {
            let counted = self.generation;
            self.report_violation(Kind::Lifecycle, || {
                format!("record of generation {generation}, expected {counted}")
            });
        }
        // A record without an anchor keeps the earlier one. The first one in a record counts.
        let kept = self.records[tenant].iter().flatten().find(|(id, _)| *id == ANCHOR).copied();
        self.records[tenant] =
            family_record.map(|settable| settable.record.iter().copied().chain(kept).collect());
        self.apply_rules();
    }

    /// Updates the rules of all lineages.
    pub(super) fn apply_rules(&mut self) {
        let rule_in_plan = |limit| Some(self.plan.as_ref()?.limit(limit)?.rule);
        let rules: Vec<_> = self
            .lineages
            .iter()
            .map(|(_, row)| self.rule_of(row.limit, row.subject).zip(rule_in_plan(row.limit)))
            .collect();
        for ((_, row), rules) in self.lineages.iter_mut().zip(rules) {
            row.set_rule(rules, self.clock_ms);
        }
    }

    pub(super) fn on_freeze(&mut self, freeze: &Freeze, answer: &Answer) {
        let Some(key) = Subject::of_freeze(&freeze.scope, &self.sent.named) else { return };
        let is_declared = |label| self.plan.as_ref().is_some_and(|plan| plan.company.label(label).is_some());
        let can_freeze =
            |(label, _)| label == Dimension::Key || (label != Dimension::Department && is_declared(label));
        // A freeze may have at most one label: the API key, or a declared label other than the department.
        if key.each_label().count() > 1 || !key.each_label().all(can_freeze) {
            return self.expect_invalid_change(freeze, answer);
        }
        let changed = !self.frozen.contains(&key);
        if changed {
            self.frozen.push(key.clone());
            self.expect_event(EventContent::Frozen(key));
        }
        if *answer != (Answer::Frozen { changed }) {
            self.report_violation(Kind::Lifecycle, || {
                format!("freeze: {answer:?}, expected changed {changed}")
            });
        }
    }

    pub(super) fn on_unfreeze(&mut self, unfreeze: &Unfreeze, answer: &Answer) {
        let Some(key) = Subject::of_freeze(&unfreeze.scope, &self.sent.named) else { return };
        let changed = self.frozen.contains(&key);
        self.frozen.retain(|frozen| *frozen != key);
        if changed {
            self.protections.unfrozen += 1;
            self.expect_event(EventContent::Unfrozen(key));
        }
        if *answer != (Answer::Unfrozen { changed }) {
            self.report_violation(Kind::Lifecycle, || {
                format!("unfreeze: {answer:?}, expected changed {changed}")
            });
        }
    }
}
