//! Searches all balances with a filter, and lists freezes beginning at a given tenant. The search runs in parts, so
//! that it does not delay commands in a large ledger.

use crate::book::{Book, has_matching_scope};
use crate::exact::Exact;
use crate::ids::{RouteName, TenantId};
use crate::labels::{Labels, LineageId};
use crate::query::QuotaLine;
use crate::record::{Freeze, FreezeScope, Lane, Subject};

impl Book {
    /// Returns the balances that `is_wanted` accepts, at max(book time, `at_ms`). Balances of dry runs (the shadow
    /// lane) are left out.
    ///
    /// The search begins at the row index `from`, and stops after `most` steps of work. Each row index costs one step.
    /// A wanted balance costs one more for each change of the configuration that it has not applied yet. The second
    /// result is the row index to continue from; `None`: all rows are done.
    pub fn find_balances(
        &self,
        (from, most): (u32, u32),
        at_ms: u64,
        mut is_wanted: impl FnMut(&LineageId) -> bool,
    ) -> (Vec<(&LineageId, QuotaLine)>, Option<u32>) {
        let now_ms = at_ms.max(self.clock_ms());
        let mut found = Vec::new();
        let mut work = 0;
        let plan = self.plan().map(|published| &published.plan);
        let is_in_plan = |key: &LineageId| {
            plan.and_then(|plan| plan.limit(&key.limit)).is_some_and(|limit| has_matching_scope(limit, key))
        };
        for row_index in from..self.lineages.index_end() {
            if work >= most {
                return (found, Some(row_index));
            }
            work.increase(1);
            let Some(row) = self.lineages.find(row_index) else { continue };
            if row.key.lane != Lane::Enforced || !is_wanted(&row.key) || !is_in_plan(&row.key) {
                continue;
            }
            work.increase(self.generations.count_after(&row.key, row.seen_generation) as u32);
            // A balance is left out if the dates of its period are not known yet.
            if let Ok((lineage, held_before)) = self.project_row(row_index, now_ms) {
                found.push((&*row.key, self.build_quota(&lineage, held_before, now_ms)));
            }
        }
        (found, None)
    }

    /// Passes each balance that an open reservation holds on to `visit`. Reads `most` rows from the index `from` on, and
    /// returns the index to continue from.
    pub fn visit_holds(
        &self,
        from: u32,
        most: u32,
        mut visit: impl FnMut(&LineageId, &Subject),
    ) -> Option<u32> {
        let table_end = self.reservations.index_end();
        let end = from.saturating_add(most).min(table_end);
        for row in (from..end).filter_map(|row_index| self.reservations.find_open(row_index)) {
            for lineage in row.hold.indexed_legs.iter().filter_map(|leg| self.lineages.find(leg.lineage)) {
                visit(&lineage.key, &row.hold.subject);
            }
        }
        (end < table_end).then_some(end)
    }

    /// The freezes of a tenant and of all later ones, by scope.
    pub fn freezes_from(&self, tenant: &TenantId) -> impl Iterator<Item = &Freeze> {
        let first = FreezeScope::of_route(tenant.clone(), None, RouteName::lower_bound());
        self.freezes.iter_from((first, Labels::NONE)).map(|(_, freeze)| freeze)
    }
}
