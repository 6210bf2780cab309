//! A cache that makes it fast to create many lineages in one log entry.
//!
//! A new lineage replays all kept plans and all kept records of its tenant. The result depends on the subject's name
//! only if one of these documents mentions it. So the replay runs once, and its result is a template for all subjects
//! that the documents treat alike.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::book::Book;
use crate::book::plans::calendars::MissingEpochBounds;
use crate::book::plans::generations::Generations;
use crate::book::reservations::sums::hash_key_shape;
use crate::exact::Exact;
use crate::ids::{LimitId, TenantId};
use crate::labels::LineageId;
use crate::plan::TenantRecord;
use crate::record::Lineage;
use crate::unit::Unit;

/// Up to this number of plans and records, a replay is faster than finding and copying a template.
const REPLAYS_FEW: usize = 2;

/// Lineages that the running entry has opened, as templates for others.
#[derive(Debug, Default)]
pub(crate) struct LineageTemplates {
    /// The generation and the rules version that the templates are valid for. The time is the same for a whole entry.
    valid_for: (u64, u32),
    by_key: BTreeMap<TemplateKey, LineageTemplate>,
}

/// What the lineages that share a template have in common.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TemplateKey {
    /// `None` for all tenants without any record, so that they share a template.
    tenant: Option<TenantId>,
    limit: LimitId,
    /// The kinds of names that the lineage's key has: see [`hash_key_shape`].
    shape: u64,
}

#[derive(Debug)]
struct LineageTemplate {
    /// `None` until the first lineage that can use this template is opened.
    lineage: Option<Box<Lineage>>,
    /// Whether a record of the tenant has terms for single users.
    names_users: bool,
}

impl LineageTemplates {
    /// Call it at the end of each entry.
    pub(crate) fn clear(&mut self) {
        self.by_key.clear();
    }
}

impl Generations {
    /// All kept records of a tenant: those that commands have set, and those in plans.
    fn list_tenant_records<'a>(&'a self, tenant: &'a TenantId) -> impl Iterator<Item = &'a TenantRecord> {
        let set = self.tenant_versions(Some(tenant)).iter().filter_map(|version| version.record.as_deref());
        set.chain(self.plans.iter().filter_map(|plan| plan.published.plan.tenants.get(tenant)))
    }
}

impl Book {
    /// As [`Book::open_lineage`] at the book's time, within an entry.
    pub(crate) fn open_from_template(
        &mut self,
        key: &Arc<LineageId>,
        unit: Unit,
    ) -> Result<Option<Lineage>, MissingEpochBounds> {
        let now_ms = self.header.clock_ms;
        let Some(cached) = self.find_template(key) else { return self.open_lineage(key, unit, now_ms) };
        if let Some(template) = cached {
            let opened = Some(Lineage { key: Arc::clone(key), unit, ..Lineage::clone(template) });
            // This check does a further replay. Unit tests count the replays, so they skip it.
            debug_assert!(
                cfg!(test) || self.open_lineage(key, unit, now_ms).is_ok_and(|replayed| replayed == opened)
            );
            return Ok(opened);
        }
        let opened = self.open_lineage(key, unit, now_ms)?;
        if let Some(cached) = self.find_template(key) {
            *cached = opened.clone().map(Box::new);
        }
        Ok(opened)
    }

    /// Where the template for a lineage is stored. `None`: the lineage does its own replay.
    fn find_template(&mut self, key: &LineageId) -> Option<&mut Option<Box<Lineage>>> {
        let Book { header, generations, derived, .. } = self;
        let record_count = generations.tenant_versions(key.tenant.as_ref()).len();
        if generations.plans.len().plus(record_count) <= REPLAYS_FEW
            || !generations.amounts.find_for_lineage(key).is_empty()
        {
            return None;
        }
        let templates = &mut derived.templates;
        let active_versions = (header.generation, header.rules_version);
        if std::mem::replace(&mut templates.valid_for, active_versions) != active_versions {
            templates.clear();
        }
        let tenant = key
            .tenant
            .as_ref()
            .filter(|tenant| record_count > 0 || generations.list_tenant_records(tenant).next().is_some());
        let records = || tenant.into_iter().flat_map(|tenant| generations.list_tenant_records(tenant));
        let new = || LineageTemplate {
            lineage: None,
            names_users: records().any(|record| !record.users.is_empty()),
        };
        let template_key =
            TemplateKey { tenant: tenant.cloned(), limit: key.limit.clone(), shape: hash_key_shape(key) };
        let template = templates.by_key.entry(template_key).or_insert_with(new);
        // A user who is named in a record of the tenant cannot use the shared template.
        let has_own_terms = template.names_users
            && key.user.as_ref().is_some_and(|user| records().any(|record| record.users.contains_key(user)));
        (!has_own_terms).then_some(&mut template.lineage)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::book::store::counted::take_counts;
    use crate::book::tests::crowd::{Crowd, plan_with, record_with};
    use crate::command::Command;
    use crate::plan::Override;

    /// A book with 21 plans and 20 records of tenant 1. Tenant 2 had a record with terms for user 12.
    fn after_changes() -> Crowd {
        let mut crowd = Crowd::new(1);
        let mut of_user = record_with(2, 700);
        let Command::SetTenant(set) = &mut of_user else { unreachable!() };
        let own = [("user-tokens".parse().unwrap(), Override::Amount { amount: 5, burst: None })];
        Arc::make_mut(set.record.as_mut().unwrap()).users.insert("u12".parse().unwrap(), own.into());
        crowd.done(&[of_user, record_with(2, 700)]);
        for change in 0..20 {
            crowd.now_ms += 1_000;
            crowd.done(&[plan_with(2_000 + change), record_with(1, 3_000 + change)]);
        }
        crowd
    }

    fn reserves(crowd: &mut Crowd, users: u64) -> Vec<Command> {
        (1..users).map(|user| crowd.request(user, 1).1).collect()
    }

    #[test]
    fn more_new_users_in_an_entry_need_no_more_replays() {
        let [few, many] = [30, 300].map(|users| {
            let mut crowd = after_changes();
            let commands = reserves(&mut crowd, users);
            take_counts();
            crowd.done(&commands);
            take_counts()["generation"]
        });
        assert_eq!(few, many);
    }

    #[test]
    fn a_copy_of_a_template_is_what_a_replay_gives() {
        let mut together = after_changes();
        let mut alone = after_changes();
        let mut commands = reserves(&mut together, 90);
        commands.insert(30, plan_with(9_000));
        commands.insert(60, record_with(3, 800));
        together.done(&commands);
        for command in commands.chunks(1) {
            alone.done(command);
        }
        assert!(together.book.lineages.iter().eq(alone.book.lineages.iter()));
    }
}
