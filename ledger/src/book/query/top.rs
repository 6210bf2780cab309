//! Finds the subjects, such as tenants or users, that have used the most of one limit. The search runs in parts, so
//! that it does not delay commands in a large ledger.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::book::{Book, has_matching_scope};
use crate::exact::Exact;
use crate::ids::{LimitId, TenantId};
use crate::labels::{Labels, LineageId};
use crate::query::QuotaLine;
use crate::record::Lane;

/// The largest usage first, then by name.
type Rank = (Reverse<u128>, Arc<LineageId>);

/// What [`Book::add_to_top`] has found so far.
#[derive(Clone, Debug)]
pub struct Top {
    limit: LimitId,
    /// `None`: all tenants.
    tenant: Option<TenantId>,
    /// Only subjects with these labels.
    labels: Labels,
    /// The instant of the quotas, ms.
    pub at_ms: u64,
    quotas_max: usize,
    quotas: BTreeMap<Rank, QuotaLine>,
    /// The earliest end of any epoch that was counted, ms.
    epoch_end_ms: Option<u64>,
    /// The number of subjects that have used or hold something.
    pub subjects: u64,
    /// What all of them have used.
    pub used: u128,
    /// What all of them hold.
    pub held: u128,
}

impl Top {
    /// Looks for the `quotas_max` subjects of a limit with the most used and held in the epoch that runs at max(book
    /// time, `at_ms`). `tenant`: only subjects of this tenant.
    pub fn new(limit: LimitId, tenant: Option<TenantId>, quotas_max: usize, at_ms: u64) -> Top {
        let quotas = BTreeMap::new();
        Top {
            limit,
            tenant,
            labels: Labels::NONE,
            at_ms,
            quotas_max,
            quotas,
            epoch_end_ms: None,
            subjects: 0,
            used: 0,
            held: 0,
        }
    }

    /// Looks only for subjects with these labels.
    #[must_use]
    pub fn with_labels(self, labels: Labels) -> Top {
        Top { labels, ..self }
    }

    /// The subjects with their tenants, the largest usage first.
    pub fn lines(&self) -> impl Iterator<Item = (Option<&TenantId>, &QuotaLine)> {
        self.quotas.iter().map(|((_, key), quota)| (key.tenant.as_ref(), quota))
    }

    fn is_wanted(&self, key: &LineageId) -> bool {
        key.lane == Lane::Enforced
            && key.limit == self.limit
            && (self.tenant.is_none() || key.tenant == self.tenant)
            && key.dimensions.contains(&self.labels)
    }
}

impl Book {
    /// Continues the search at the row index `from`, for `most` steps of work. Each row index costs one step. A
    /// matching lineage costs one more for each change of the configuration that it has not applied yet. Returns the
    /// row index to continue from; `None`: all rows are done.
    ///
    /// Entries may be applied between two parts. If they end an epoch that was counted, the search begins again.
    pub fn add_to_top(&self, top: &mut Top, from: u32, most: u32) -> Option<u32> {
        let limit = self.plan()?.plan.limit(&top.limit)?;
        let now_ms = top.at_ms.max(self.clock_ms());
        if top.epoch_end_ms.is_some_and(|end_ms| end_ms <= now_ms) {
            *top = Top::new(top.limit.clone(), top.tenant.clone(), top.quotas_max, now_ms)
                .with_labels(top.labels.clone());
            return Some(0);
        }

        let mut work = 0;
        for row_index in from..self.lineages.index_end() {
            if work >= most {
                return Some(row_index);
            }
            work.increase(1);
            let Some(row) = self.lineages.find(row_index) else { continue };
            if !top.is_wanted(&row.key) || !has_matching_scope(limit, &row.key) {
                continue;
            }
            work.increase(self.generations.count_after(&row.key, row.seen_generation) as u32);
            // A lineage is left out if the dates of its epoch are not known yet.
            let Ok((lineage, held_before)) = self.project_row(row_index, now_ms) else { continue };
            let (used, held, _) = lineage.used_held_and_limit(held_before);
            if used == 0 && held == 0 {
                continue;
            }

            // Every subject counts in the totals.
            top.epoch_end_ms = top.epoch_end_ms.into_iter().chain(lineage.epoch_end_ms).min();
            top.subjects.increase(1);
            top.used = top.used.saturating_add(used);
            top.held = top.held.saturating_add(held);

            // Only the `quotas_max` largest subjects keep a quota. The largest has the lowest rank.
            let rank = (Reverse(used.saturating_add(held)), Arc::clone(&lineage.key));
            let is_full = top.quotas.len() >= top.quotas_max;
            if is_full && top.quotas.last_key_value().is_none_or(|(last, _)| rank > *last) {
                continue;
            }
            top.quotas.insert(rank, self.build_quota(&lineage, held_before, now_ms));
            if is_full {
                top.quotas.pop_last();
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::command::{Command, EntryHeader, PublishPlan, Request, Reserve};
    use crate::ids::ReservationId;
    use crate::plan::Plan;
    use crate::unit::{Amounts, Unit};

    const PLAN: &str = "
schema: admissionBudget.v1
routes:
  - name: chat
limits:
  all: { scope: global, unit: tokens, period: { limit: 1000, every: 1h } }
  of-model: { scope: tenant+model, unit: tokens, period: { limit: 1000, every: 1h } }
  of-user: { scope: tenant+user, unit: tokens, period: { limit: 1000, every: 1h } }
";

    const NOW_MS: u64 = 1_800_000_000_000;

    fn reserve(number: u128, tenant: &str, user: &str, model: &str, tokens: u64) -> Command {
        reserve_at(NOW_MS, number, tenant, user, model, tokens)
    }

    fn reserve_at(at_ms: u64, number: u128, tenant: &str, user: &str, model: &str, tokens: u64) -> Command {
        let request = Request {
            tenant: tenant.parse().unwrap(),
            user: Some(user.parse().unwrap()),
            route: "chat".parse().unwrap(),
            model: Some(model.parse().unwrap()),
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts: Amounts::NONE.with(Unit::Tokens, tokens),
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        };
        let (id, request_digest) = (ReservationId::from_parts(at_ms, number), request.digest());
        Command::Reserve(Reserve::new(id, request_digest, request))
    }

    fn publish(document: &str) -> Command {
        Command::PublishPlan(PublishPlan {
            expected_generation: None,
            force: false,
            document: document.into(),
            plan: Arc::new(Plan::parse(document).unwrap()),
            actor: "test".parse().unwrap(),
        })
    }

    fn entry(book: &mut Book, stamp_ms: u64, commands: &[Command]) {
        let (index, epoch_bounds) = (book.applied().0 + 1, Vec::new());
        let header = EntryHeader { index, term: 1, stamp_ms, epoch_bounds, rules_version: None };
        book.apply_entry(&header, commands);
    }

    fn book() -> Book {
        let commands = [
            publish(PLAN),
            reserve(1, "a", "u1", "m1", 10),
            reserve(2, "a", "u2", "m2", 30),
            reserve(3, "b", "u1", "m1", 30),
            reserve(4, "b", "u3", "m1", 5),
        ];
        let mut book = Book::new();
        entry(&mut book, NOW_MS, &commands);
        book
    }

    /// The first two subjects, each with what it uses, and the number and sum of all. Reads one row at a time.
    fn top(limit: &str, tenant: Option<&str>, at_ms: u64) -> (Vec<String>, u64, u128) {
        let tenant = tenant.map(|tenant| tenant.parse().unwrap());
        let mut top = Top::new(limit.parse().unwrap(), tenant, 2, at_ms);
        let (book, mut from) = (book(), Some(0));
        while let Some(row_index) = from {
            from = book.add_to_top(&mut top, row_index, 1);
        }
        let describe = |(tenant, quota): (Option<&TenantId>, &QuotaLine)| {
            let user = quota.user.as_ref().map(ToString::to_string);
            let model = quota.model.as_ref().map(ToString::to_string);
            let names = [tenant.map(ToString::to_string), user, model].into_iter().flatten();
            format!("{} {}", names.collect::<Vec<_>>().join("/"), quota.used + quota.held)
        };
        (top.lines().map(describe).collect(), top.subjects, top.used + top.held)
    }

    fn texts<const N: usize>(texts: [&str; N]) -> Vec<String> {
        texts.map(str::to_owned).to_vec()
    }

    #[test]
    fn the_largest_usage_comes_first_and_equal_ones_by_name() {
        assert_eq!(top("of-user", None, NOW_MS), (texts(["a/u2 30", "b/u1 30"]), 4, 75));
        assert_eq!(top("of-user", Some("b"), NOW_MS), (texts(["b/u1 30", "b/u3 5"]), 2, 35));
        assert_eq!(top("of-model", None, NOW_MS), (texts(["b/m1 35", "a/m2 30"]), 3, 75));
        assert_eq!(top("all", None, NOW_MS), (texts([" 75"]), 1, 75));
        assert_eq!(top("no-such-limit", None, NOW_MS), (Vec::new(), 0, 0));
    }

    #[test]
    fn an_epoch_that_is_over_does_not_count() {
        assert_eq!(top("of-user", None, NOW_MS + 3_600_000), (Vec::new(), 0, 0));
    }

    #[test]
    fn the_search_begins_again_if_an_epoch_ends_meanwhile() {
        let mut book = book();
        let mut top = Top::new("of-user".parse().unwrap(), None, 2, NOW_MS);
        let mut from = book.add_to_top(&mut top, 0, 100);
        assert_eq!((from.is_some(), top.subjects), (true, 4));
        let next_ms = NOW_MS + 3_600_000;
        entry(&mut book, next_ms, &[reserve_at(next_ms, 5, "c", "u9", "m1", 7)]);
        while let Some(row_index) = from {
            from = book.add_to_top(&mut top, row_index, 100);
        }
        let quotas: Vec<_> =
            top.lines().map(|(tenant, quota)| (tenant.unwrap().as_str(), quota.held)).collect();
        assert_eq!((quotas, top.subjects, top.held, top.at_ms), (vec![("c", 7)], 1, 7, next_ms));
    }

    #[test]
    fn subjects_that_have_to_catch_up_with_later_plans_make_a_part_shorter() {
        let mut book = book();
        let part = |book: &Book| {
            let mut top = Top::new("of-user".parse().unwrap(), None, 2, NOW_MS);
            book.add_to_top(&mut top, 0, 4).unwrap()
        };
        assert_eq!(part(&book), 4);
        let later = ["1d", "2d"].map(|kept| publish(&format!("{PLAN}events_kept: {kept}\n")));
        entry(&mut book, NOW_MS, &later);
        assert!(part(&book) < 4);
    }
}
