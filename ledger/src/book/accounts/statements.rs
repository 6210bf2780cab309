//! Keeps and queries statements. A lineage can have several accounts in one epoch, and a query adds them up.
//!
//! When a closed account is archived, its statement becomes a row of the usage record; under earlier rules versions the
//! book keeps it for a limited time. A query also adds the closed accounts that are not archived yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use crate::book::Book;
use crate::book::accounts::lineage::{LineageOutput, write_columns, write_key};
use crate::book::accounts::statement_rows::{SUM_GENERATION, start_sum};
use crate::book::store::bytes::RowBytes;
use crate::event::Statement;
use crate::exact::Exact;
use crate::ids::{LimitId, TenantId, UserId};
use crate::labels::LineageId;
use crate::limits::{
    CLOSED_LOOKED_AT_MAX, STATEMENTS_KEPT_MAX, STATEMENTS_KEPT_MS, STATEMENTS_OF_ALL_KEPT_MAX,
};
use crate::query::{EpochStatement, QuerySubject};
use crate::record::{Account, Columns, Lane, Lineage};
use crate::rules::BOUNDED_WORK;
use crate::unit::{Unit, saturate};

/// Statements by lineage and start of the epoch.
type EpochStatements = BTreeMap<(Arc<LineageId>, u64), EpochStatement>;

/// The statements of a subject while they are collected.
#[derive(Debug)]
pub struct StatementDraft<'a> {
    subject: QuerySubject<'a>,
    now_ms: u64,
    /// The statements that are not sums over users.
    statements: EpochStatements,
    /// Sums over users.
    sums: EpochStatements,
    /// The lineages whose closed accounts are in `statements`.
    keys: BTreeSet<Arc<LineageId>>,
}

impl StatementDraft<'_> {
    /// Adds the statement of an archived account, if it is one of the subject.
    pub fn add(&mut self, statement: &Statement) {
        let Statement { lineage, unit, generation, epoch_start_ms, columns, .. } = statement;
        let QuerySubject { tenant, user, labels } = self.subject;
        let matches_user = lineage.user.is_none() || lineage.user.as_ref() == user;
        if lineage.tenant.as_ref() == tenant
            && matches_user
            && lineage.dimensions.contains(labels)
            && lineage.lane == Lane::Enforced
        {
            let target = if *generation == SUM_GENERATION { &mut self.sums } else { &mut self.statements };
            add_account_columns(target, lineage, *unit, *epoch_start_ms, *generation, columns);
        }
    }

    /// Drops the last statements, so that at most `most` remain.
    pub fn truncate(&mut self, most: usize) {
        while self.statements.len() > most {
            self.statements.pop_last();
        }
    }
}

impl Book {
    pub(crate) fn keep_statement(&mut self, statement: Arc<Statement>) {
        // Queries never ask for accounts without epochs or in the shadow lane. So these must not displace statements of the
        // enforced lane.
        if statement.epoch_start_ms.is_none() || statement.lineage.lane == Lane::Shadow {
            return;
        }
        self.push_statement(statement);
        let is_bounded = self.header.rules_version >= BOUNDED_WORK;
        if is_bounded && self.statements.count_user_statements() > STATEMENTS_KEPT_MAX {
            self.merge_oldest_user_statement();
        }
        let most = if is_bounded { STATEMENTS_OF_ALL_KEPT_MAX } else { STATEMENTS_KEPT_MAX };
        if self.statements.len() > most {
            self.forget_oldest_statement();
        }
    }

    fn push_statement(&mut self, statement: Arc<Statement>) {
        self.small_sum = self.small_sum.wrapping_add(hash_statement(&statement));
        self.statements.push(statement);
    }

    /// Adds the oldest statement of a single user to the sum of its tenant's users.
    fn merge_oldest_user_statement(&mut self) {
        let Some(statement) = self.statements.pop_oldest_user_statement() else { return };
        self.small_sum = self.small_sum.wrapping_sub(hash_statement(&statement));
        match self.statements.find_sum_mut(&statement) {
            Some(sum) => {
                let before = hash_statement(sum);
                Arc::make_mut(sum).columns.add(&statement.columns);
                self.small_sum = self.small_sum.wrapping_sub(before).wrapping_add(hash_statement(sum));
            }
            None => self.push_statement(Arc::new(start_sum(&statement, self.header.clock_ms))),
        }
    }

    fn forget_oldest_statement(&mut self) {
        if let Some(oldest) = self.statements.pop_oldest() {
            self.small_sum = self.small_sum.wrapping_sub(hash_statement(&oldest));
            // An epoch may have several accounts, each archived after the epoch began.
            let from_ms = &mut self.header.statements_from_ms;
            *from_ms = (*from_ms).max(oldest.at_ms.saturating_add(1));
        }
    }

    /// Forgets statements that have been kept for as long as the plan says.
    pub(crate) fn forget_statements(&mut self, now_ms: u64) {
        for _ in 0..self.timer_work_limits().plain_rows {
            if self.oldest_statement_due_ms().is_none_or(|due_ms| due_ms > now_ms) {
                return;
            }
            self.forget_oldest_statement();
        }
    }

    /// When the oldest statement has been kept for as long as the plan says, ms.
    pub(crate) fn oldest_statement_due_ms(&self) -> Option<u64> {
        let kept_ms = self.plan().map_or(STATEMENTS_KEPT_MS, |plan| plan.plan.statements_kept_ms);
        self.statements.oldest().map(|oldest| oldest.at_ms.saturating_add(kept_ms))
    }

    /// [`Book::statements`] is complete for epochs that began at this instant or later, ms. 0: nothing was ever forgotten.
    /// Statements of single users may be in a sum.
    pub fn statements_from_ms(&self) -> u64 {
        self.header.statements_from_ms
    }

    /// Ended accounting epochs of the tenant-level limits of a tenant, and of the user-level ones of a user, at max(book time,
    /// `at_ms`), by limit and start. Withdrawn limits are included. A user-level statement without a user is a sum over the users
    /// whose own statements did not fit in the book. The statements in the usage record are not included.
    pub fn statements(&self, tenant: &TenantId, user: Option<&UserId>, at_ms: u64) -> Vec<EpochStatement> {
        self.statements_of(QuerySubject::new(Some(tenant), user), at_ms)
    }

    /// As [`Book::statements`], for any subject. If the subject has labels, only limits that are keyed by them are
    /// listed. If it has none, a tenant's limit that is keyed by labels shows only archived accounts. A lifetime epoch
    /// of a label value, such as one agent run, ends when that value is dropped.
    pub fn statements_of(&self, subject: QuerySubject<'_>, at_ms: u64) -> Vec<EpochStatement> {
        self.finish_statements(self.draft_statements(subject, at_ms))
    }

    /// The first step of [`Book::statements_of`]. Add the statements in the rows up to [`Book::last_row`] to it, and then call
    /// [`Book::finish_statements`]. Entries may be applied meanwhile.
    pub fn draft_statements<'a>(&self, subject: QuerySubject<'a>, at_ms: u64) -> StatementDraft<'a> {
        let now_ms = at_ms.max(self.header.clock_ms);
        let statements = BTreeMap::new();
        let sums = BTreeMap::new();
        let mut draft =
            StatementDraft { subject, now_ms, statements, sums, keys: self.keys_of_subject(subject) };
        for statement in self.statements.list_for_tenant(subject.tenant) {
            draft.add(statement);
        }
        draft.keys.extend(draft.statements.keys().map(|(key, _)| Arc::clone(key)));
        for key in &draft.keys {
            self.collect_closed_accounts(key, now_ms, &mut draft.statements);
        }
        draft
    }

    /// The last step of [`Book::statements_of`].
    pub fn finish_statements(&self, draft: StatementDraft<'_>) -> Vec<EpochStatement> {
        let StatementDraft { now_ms, mut statements, mut sums, keys, .. } = draft;
        // The caller may have added statements of further lineages. Their closed accounts are still missing.
        let all_keys: BTreeSet<_> = statements.keys().map(|(key, _)| Arc::clone(key)).collect();
        for key in all_keys.difference(&keys) {
            self.collect_closed_accounts(key, now_ms, &mut statements);
        }
        self.drop_running_epochs(&mut statements, now_ms);
        sums.retain(|(key, start_ms), _| !self.is_epoch_running(&key.limit, *start_ms, now_ms));
        let mut statements: Vec<EpochStatement> =
            statements.into_values().chain(sums.into_values()).collect();
        statements.sort_by(|a, b| (&a.lineage, a.epoch_start_ms).cmp(&(&b.lineage, b.epoch_start_ms)));
        statements
    }

    /// Whether the epoch of a limit that began at `start_ms` is not over.
    fn is_epoch_running(&self, limit: &LimitId, start_ms: u64, now_ms: u64) -> bool {
        let limit = self.plan().and_then(|published| published.plan.limit(limit));
        let calendar = limit.and_then(|limit| limit.shape.calendar());
        let running = calendar.and_then(|calendar| self.calendars.epoch_at(calendar, now_ms).ok());
        running.is_some_and(|(running_ms, _)| running_ms == start_ms)
    }

    /// The keys of all lineages of a subject. Some of the keys may have no stored lineage.
    fn keys_of_subject(
        &self,
        QuerySubject { tenant, user, labels }: QuerySubject<'_>,
    ) -> BTreeSet<Arc<LineageId>> {
        let limits: BTreeSet<&LimitId> =
            self.derived.sums.limits().map(|(_, known)| &known.like.limit).collect();
        let mut keys = BTreeSet::new();
        for (limit, user) in limits.iter().flat_map(|limit| [(limit, None), (limit, user)]) {
            let base = LineageId {
                limit: LimitId::clone(limit),
                tenant: tenant.cloned(),
                user: user.cloned(),
                dimensions: labels.clone(),
                lane: Lane::Enforced,
            };
            let split = self.derived.split_lineages(&self.lineages, &base, 0).map(|(_, key)| key);
            keys.extend(split.filter(|key| key.lane == Lane::Enforced).cloned());
            keys.insert(Arc::new(base));
        }
        keys
    }

    /// Adds the closed accounts of a lineage that are not archived, and those that close on the way to now.
    fn collect_closed_accounts(&self, key: &Arc<LineageId>, now_ms: u64, statements: &mut EpochStatements) {
        let Some(row_index) = self.derived.find_lineage(&self.lineages, key.as_ref().into()) else { return };
        let row = self.lineages.get(row_index);
        let mut add_account = |account: &Account| {
            let Account { generation, epoch_start_ms, columns, .. } = account;
            if columns.is_active() {
                add_account_columns(statements, key, row.unit, *epoch_start_ms, *generation, columns);
            }
        };
        let closed = self.derived.closed_indexes(row_index, 0).rev().take(CLOSED_LOOKED_AT_MAX as usize);
        for closed_index in closed {
            add_account(&self.closed.get(closed_index).account);
        }

        // A query must not change the book, so a copy is advanced to now.
        let mut replayed = row.clone();
        let mut sink = LineageOutput::default();
        // If epoch bounds are missing, the answer has only what is known.
        let _ = replayed.replay(
            now_ms,
            self.held_on_earlier_accounts(row_index, row),
            &self.header,
            &self.generations,
            &self.calendars,
            &mut sink,
        );
        for (account, _) in &sink.closed {
            add_account(account);
        }
        if has_epoch_ended(&replayed, now_ms) {
            add_account(&replayed.current);
        }

        // The accounts that the replay has archived.
        for statement in &sink.statements {
            add_account_columns(
                statements,
                key,
                row.unit,
                statement.epoch_start_ms,
                statement.generation,
                &statement.columns,
            );
        }
    }

    /// Removes what belongs to an epoch that still runs.
    fn drop_running_epochs(&self, statements: &mut EpochStatements, now_ms: u64) {
        let lineages: BTreeMap<_, _> =
            statements.iter().map(|((key, _), statement)| (Arc::clone(key), statement.unit)).collect();
        for (key, unit) in lineages {
            if key.has_labels()
                && self.derived.find_lineage(&self.lineages, key.as_ref().into()).is_none()
                && statements.contains_key(&(Arc::clone(&key), 0))
            {
                // A lifetime epoch (its start is 0) whose label value was dropped has ended, so its statement stays.
                continue;
            }
            if let Ok(Some((lineage, _))) = self.project(&key, unit, now_ms)
                && let Some(start_ms) = lineage.current.epoch_start_ms
                && !has_epoch_ended(&lineage, now_ms)
            {
                statements.remove(&(key, start_ms));
            }
        }
    }
}

/// Whether the current account's epoch has ended. This happens if the limit was withdrawn: then no other epoch follows.
fn has_epoch_ended(lineage: &Lineage, now_ms: u64) -> bool {
    lineage.epoch_end_ms.is_some_and(|end| end <= now_ms)
}

fn add_account_columns(
    statements: &mut EpochStatements,
    key: &Arc<LineageId>,
    unit: Unit,
    epoch_start_ms: Option<u64>,
    generation: u64,
    columns: &Columns,
) {
    let Some(epoch_start_ms) = epoch_start_ms else { return };
    let statement = statements.entry((Arc::clone(key), epoch_start_ms)).or_insert_with(|| EpochStatement {
        lineage: Arc::clone(key),
        unit,
        epoch_start_ms,
        generation,
        used: 0,
        held: 0,
        columns: Columns::default(),
    });
    statement.generation = statement.generation.max(generation);
    statement.columns.add(columns);
    let settled = statement.columns.used().minus(statement.columns.reserved as i128);
    statement.used = saturate(u128::try_from(settled).unwrap_or(0));
    statement.held = saturate(statement.columns.reserved);
}

pub(crate) fn hash_statement(statement: &Statement) -> u128 {
    let Statement { lineage, unit, generation, epoch_start_ms, columns, at_ms } = statement;
    let mut out = RowBytes::default();
    out.put_u8(12);
    write_key(lineage, &mut out);
    out.put_u8(*unit as u8);
    out.put_u64(*generation);
    out.put_option(*epoch_start_ms);
    write_columns(columns, &mut out);
    out.put_u64(*at_ms);
    xxh3_128(out.as_slice())
}
