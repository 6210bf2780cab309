//! The command `SetTenant` sets or removes a tenant's record. This begins the next generation, unless the record equals
//! the active one.

use std::sync::Arc;

use crate::answer::{Answer, Refusal};
use crate::apply::invalid;
use crate::apply::request_checks::no_plan_refusal;
use crate::book::{Book, hash_tenant};
use crate::command::SetTenant;
use crate::event::EventKind;
use crate::ids::TenantId;
use crate::limits::TENANTS_MAX;
use crate::plan::{Plan, TenantRecord};
use crate::query::TenantVersion;

impl Book {
    pub(super) fn apply_set_tenant(&mut self, set: &SetTenant) -> Result<Answer, Refusal> {
        let generation = self.header.generation;
        let plan = self.plan().ok_or_else(no_plan_refusal)?;
        let active_record = self.tenant(&set.tenant).and_then(|version| version.record.as_ref());
        // A record without an anchor keeps the tenant's, so that no other change moves the billing day.
        let mut record = set.record.clone();
        if let Some(record) = record.as_mut().filter(|record| record.anchor.is_none())
            && let Some(before) = plan.plan.record_for(&set.tenant, active_record.map(Arc::as_ref))
            && before.anchor.is_some()
        {
            Arc::make_mut(record).anchor = before.anchor;
        }
        if active_record == record.as_ref() {
            return Ok(Answer::Published { generation, changed: false });
        }

        self.check_generation(set.expected_generation)?;
        self.check_old_versions()?;
        if let Some(record) = &set.record {
            check_record(record, &plan.plan)?;
        }
        self.check_room_for_tenant(&set.tenant)?;

        let generation = self.begin_next_generation();
        let version = TenantVersion {
            tenant: set.tenant.clone(),
            generation,
            record,
            set_at_ms: self.header.clock_ms,
            actor: set.actor.clone(),
        };
        self.small_sum = self.small_sum.wrapping_add(hash_tenant(&version));
        self.generations.tenants.push(version);
        // If a limit selects tenants by tier, the new record can change which limits apply. The cached paths are
        // then out of date.
        if self.has_limit_for_tiers() {
            self.derived.paths.invalidate();
        }
        let tenant = set.tenant.clone();
        let actor = set.actor.clone();
        self.push_event(EventKind::TenantSet { generation, tenant, actor });

        self.trim_generations();
        Ok(Answer::Published { generation, changed: true })
    }

    /// Refuses the first record of a tenant if too many tenants have records.
    fn check_room_for_tenant(&self, tenant: &TenantId) -> Result<(), Refusal> {
        let has_history = self.generations.tenants.rows.contains_key(tenant);
        if !has_history && self.generations.tenants.rows.len() >= TENANTS_MAX {
            return Err(Refusal::Overloaded { ceiling: "tenant_records" });
        }
        Ok(())
    }

    /// Whether a limit of the active plan selects tenants by their tier.
    fn has_limit_for_tiers(&self) -> bool {
        self.plan().is_some_and(|published| {
            published.plan.limits.iter().any(|limit| !limit.audience.tier.is_empty())
        })
    }
}

/// Checks that the active plan has what a record names, and that a record may change it.
fn check_record(record: &TenantRecord, plan: &Plan) -> Result<(), Refusal> {
    let problems = plan.check_record(record);
    if problems.is_empty() {
        return Ok(());
    }
    let text: Vec<_> =
        problems.iter().map(|problem| format!("{} {}", problem.path, problem.problem)).collect();
    Err(invalid("record", text.join("; ")))
}
