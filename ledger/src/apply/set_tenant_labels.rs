//! Set or remove labels of a tenant: this opens the next generation, unless nothing changes. No balance changes: what the tenant has
//! spent or holds in a group stays there.

use crate::answer::{Answer, Refusal};
use crate::apply::invalid;
use crate::apply::request_checks::no_plan_refusal;
use crate::book::Book;
use crate::event::EventKind;
use crate::labels::{Labels, SetTenantLabels, TenantLabels};
use crate::limits::TENANTS_MAX;
use crate::plan::LabelSource;

impl Book {
    pub(super) fn apply_set_tenant_labels(&mut self, command: &SetTenantLabels) -> Result<Answer, Refusal> {
        let SetTenantLabels { tenant, set, unset, actor } = command;
        let plan = &self.plan().ok_or_else(no_plan_refusal)?.plan;
        plan.check_labels(set, LabelSource::Tenant).map_err(|problem| invalid("labels", problem))?;
        let before = self.tenant_labels(tenant).map_or(Labels::NONE, |row| row.labels.clone());
        let kept = before.filter(|name| !unset.iter().any(|gone| gone == name));
        if kept.joined(set) == before {
            return Ok(Answer::Published { generation: self.header.generation, changed: false });
        }
        // Drops the labels that the active plan no longer declares for tenants. So a row never has more labels than a
        // plan.
        let labels = kept.filter(|name| plan.source_of(name) == Some(LabelSource::Tenant)).joined(set);
        let rows = &mut self.generations.tenant_labels;
        if before.is_empty() && rows.len() >= TENANTS_MAX {
            return Err(Refusal::Overloaded { ceiling: "tenant_labels" });
        }
        self.small_sum = self.small_sum.wrapping_sub(rows.remove(tenant).map_or(0, |row| row.hash()));
        let row = TenantLabels {
            tenant: tenant.clone(),
            labels,
            set_at_ms: self.header.clock_ms,
            actor: actor.clone(),
        };
        if !row.labels.is_empty() {
            self.small_sum = self.small_sum.wrapping_add(row.hash());
            rows.insert(tenant.clone(), row);
        }
        self.derived.paths.invalidate();
        let generation = self.begin_next_generation();
        let labels = self.labels_of(tenant);
        self.push_event(EventKind::TenantLabelsSet {
            generation,
            tenant: tenant.clone(),
            labels,
            actor: actor.clone(),
        });
        Ok(Answer::Published { generation, changed: true })
    }
}
