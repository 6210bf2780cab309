//! Stores statements, in the order in which they were made. If there is no room for a statement of each user, those of
//! one tenant's users are merged into a *sum*. Agent runs, API keys and other values of labels count as users here.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use crate::book::accounts::names::LineageNames;
use crate::book::store::index_hash::hash_names;
use crate::book::store::shared_map::SharedMap;
use crate::event::Statement;
use crate::exact::Exact;
use crate::ids::TenantId;
use crate::labels::{LineageId, is_label};
use crate::plan::Level;

/// The generation (version of the configuration) that marks a statement as a sum. No real account has this value.
pub(crate) const SUM_GENERATION: u64 = 0;

#[derive(Debug, Default)]
pub(crate) struct Statements {
    /// The statements by a running number. Snapshots keep only their order, and not the numbers.
    rows: SharedMap<u64, Arc<Statement>>,
    next: u64,
    /// An index by tenant: (hash of the tenant, number of the statement).
    tenants: BTreeSet<(u64, u64)>,
    /// Numbers of single users' statements.
    users: VecDeque<u64>,
    /// (hash of lineage and epoch, number) of the sums.
    sums: BTreeSet<(u64, u64)>,
}

fn hash_tenant(tenant: Option<&TenantId>) -> u64 {
    hash_names(&[tenant.map(TenantId::as_str)])
}

/// The key of the sum that a user's statement is merged into: the statement's own key without user and labels.
fn key_of_sum(statement: &Statement) -> LineageId {
    let key = statement.lineage.as_ref();
    LineageId { user: None, dimensions: key.dimensions.filter(|name| !is_label(name)), ..key.clone() }
}

fn hash_sum(statement: &Statement) -> u64 {
    LineageNames::from(&key_of_sum(statement)).hash() ^ statement.epoch_start_ms.unwrap_or(0)
}

impl Statements {
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// How many statements of single users there are.
    pub(crate) fn count_user_statements(&self) -> usize {
        self.users.len()
    }

    /// All statements, oldest first.
    pub(crate) fn rows(&self) -> &SharedMap<u64, Arc<Statement>> {
        &self.rows
    }

    pub(crate) fn oldest(&self) -> Option<&Arc<Statement>> {
        self.rows.first().map(|(_, statement)| statement)
    }

    /// The statements of a tenant. Those of other tenants with the same hash are included, so the caller must filter.
    pub(crate) fn list_for_tenant(&self, tenant: Option<&TenantId>) -> impl Iterator<Item = &Arc<Statement>> {
        let hash = hash_tenant(tenant);
        let numbers = self.tenants.range((hash, 0)..=(hash, u64::MAX));
        numbers.filter_map(|(_, number)| self.rows.get(number))
    }

    /// Adds a statement as the newest.
    pub(crate) fn push(&mut self, statement: Arc<Statement>) {
        let number = self.next;
        self.next.increase(1);
        self.tenants.insert((hash_tenant(statement.lineage.tenant.as_ref()), number));
        if statement.lineage.level() == Level::User {
            self.users.push_back(number);
        } else if statement.generation == SUM_GENERATION {
            self.sums.insert((hash_sum(&statement), number));
        }
        self.rows.insert(number, statement);
    }

    pub(crate) fn pop_oldest(&mut self) -> Option<Arc<Statement>> {
        let number = *self.rows.first()?.0;
        self.remove(number)
    }

    /// Takes out the oldest statement of a single user.
    pub(crate) fn pop_oldest_user_statement(&mut self) -> Option<Arc<Statement>> {
        let number = *self.users.front()?;
        self.remove(number)
    }

    fn remove(&mut self, number: u64) -> Option<Arc<Statement>> {
        let statement = self.rows.remove(&number)?;
        self.tenants.remove(&(hash_tenant(statement.lineage.tenant.as_ref()), number));
        if self.users.front() == Some(&number) {
            self.users.pop_front();
        }
        if statement.generation == SUM_GENERATION {
            self.sums.remove(&(hash_sum(&statement), number));
        }
        Some(statement)
    }

    /// The sum that a user's statement belongs to, for writing.
    pub(crate) fn find_sum_mut(&mut self, statement: &Statement) -> Option<&mut Arc<Statement>> {
        let key = key_of_sum(statement);
        let hash = hash_sum(statement);
        let is_matching_sum = |number: &u64| {
            let candidate = self.rows.get(number);
            candidate.is_some_and(|sum| {
                *sum.lineage == key
                    && sum.epoch_start_ms == statement.epoch_start_ms
                    && sum.unit == statement.unit
            })
        };
        let mut numbers = self.sums.range((hash, 0)..=(hash, u64::MAX)).map(|(_, number)| *number);
        let number = numbers.find(is_matching_sum)?;
        self.rows.get_mut(&number)
    }
}

/// A new sum with only this statement of a user.
pub(crate) fn start_sum(statement: &Statement, at_ms: u64) -> Statement {
    let lineage = Arc::new(key_of_sum(statement));
    Statement { lineage, generation: SUM_GENERATION, at_ms, ..statement.clone() }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::book::tests::crowd::Crowd;
    use crate::limits::{STATEMENTS_KEPT_MAX, STATEMENTS_KEPT_MS};

    /// A period ends for more users than the book has room for. The tenants keep their statements and get the sum of those users.
    #[test]
    fn tenants_keep_their_statements_however_many_users_there_are() {
        let too_many = 1_000;
        let mut crowd = Crowd::under(crate::rules::PACED_ENTRIES, STATEMENTS_KEPT_MAX as u64 + too_many);
        crowd.now_ms += 2 * 3_600_000;
        crowd.settle_down();
        assert_eq!((crowd.book.counts().lineages, crowd.book.statements_from_ms()), (0, 0));
        assert_eq!(crowd.book.statements.count_user_statements(), STATEMENTS_KEPT_MAX);
        let (mut of_tenants, mut in_sums) = (0, 0);
        for tenant in 0..10 {
            let found = crowd.book.statements(&format!("t{tenant}").parse().unwrap(), None, 0);
            let found: Vec<_> =
                found.iter().map(|of| (of.lineage.limit.as_str(), of.generation, of.used)).collect();
            let [("tenant-tokens", 1, of_tenant), ("user-tokens", SUM_GENERATION, sum)] = found[..] else {
                panic!("{found:?}")
            };
            of_tenants += of_tenant;
            in_sums += sum;
        }
        assert_eq!(of_tenants, 40 * (STATEMENTS_KEPT_MAX as u64 + too_many));
        assert_eq!(in_sums, 40 * too_many);
        crowd.check();
        crowd.restart();
        assert_eq!(crowd.book.statements.count_user_statements(), STATEMENTS_KEPT_MAX);
        crowd.now_ms += STATEMENTS_KEPT_MS;
        crowd.settle_down();
        assert_eq!(crowd.book.statements.len(), 0);
        assert!(crowd.book.statements_from_ms() > 0);
    }
}
