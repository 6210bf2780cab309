//! Stores the numbers of answered and refused requests that gateways report, as sums for each hour. It also remembers
//! the last report of each gateway, so that a repeated report does not count twice.
//!
//! An hour has a bounded number of rows. A *detailed* row names a tenant and a model or limit. Without room for it, the
//! counts go to a row for the whole tenant, or for all tenants.

use std::collections::BTreeMap;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use crate::book::Book;
use crate::book::store::bytes::RowBytes;
use crate::exact::Exact;
use crate::ids::{GatewayName, LimitId, ModelName, TenantId};
use crate::limits::{TRAFFIC_DETAILED_ROWS_MAX, TRAFFIC_KEPT_MS, TRAFFIC_REPORTERS_MAX, TRAFFIC_ROWS_MAX};
use crate::traffic::{
    AnsweredKey, AnsweredSums, RefusedKey, ReportTraffic, TRAFFIC_HOUR_MS, TrafficHour, TrafficReporter,
};

/// All traffic that is kept. A snapshot shares it, and the next report copies only its own hour.
#[derive(Clone, Debug, Default)]
pub(crate) struct Traffic {
    /// By start, ms.
    pub(crate) hours: BTreeMap<u64, Arc<TrafficHour>>,
    /// Gateways whose last report belongs to an hour that is kept.
    pub(crate) reporters: Arc<BTreeMap<GatewayName, TrafficReporter>>,
}

impl Traffic {
    /// The number of records in a snapshot.
    pub(crate) fn count_records(&self) -> usize {
        self.hours.len().plus(self.reporters.len())
    }

    /// Its part of the digest.
    pub(crate) fn hash(&self) -> u128 {
        let hours = self.hours.values().map(|hour| hour.hash());
        hours.chain(self.reporters.values().map(TrafficReporter::hash)).fold(0, u128::wrapping_add)
    }
}

impl Book {
    /// The hours of traffic that are kept, oldest first.
    pub fn traffic(&self) -> impl Iterator<Item = &Arc<TrafficHour>> {
        self.traffic.hours.values()
    }

    /// The number of a gateway's last report.
    pub fn last_report_number(&self, gateway: &GatewayName) -> Option<u64> {
        self.traffic.reporters.get(gateway).map(|last| last.sequence)
    }

    /// Stores the last report of a gateway. If there are too many gateways, the one that was silent longest is forgotten: only a
    /// late repeat of its last report would count twice.
    pub(crate) fn put_reporter(&mut self, row: TrafficReporter) {
        let reporters = Arc::make_mut(&mut self.traffic.reporters);
        let replaced = if reporters.contains_key(&row.gateway) || reporters.len() < TRAFFIC_REPORTERS_MAX {
            Some(row.gateway.clone())
        } else {
            reporters.values().min_by_key(|known| known.at_ms).map(|known| known.gateway.clone())
        };
        if let Some(replaced) = replaced.and_then(|replaced| reporters.remove(&replaced)) {
            self.small_sum = self.small_sum.wrapping_sub(replaced.hash());
        }
        self.small_sum = self.small_sum.wrapping_add(row.hash());
        reporters.insert(row.gateway.clone(), row);
    }

    /// Adds the counts of a report to the running hour.
    pub(crate) fn add_traffic(&mut self, report: &ReportTraffic) {
        let start_ms = (self.header.clock_ms / TRAFFIC_HOUR_MS).times(TRAFFIC_HOUR_MS);
        // A tenant's share as if all rows were taken. `add_to_row` decides whether it applies.
        let share = self.tenant_share(TRAFFIC_DETAILED_ROWS_MAX, TRAFFIC_DETAILED_ROWS_MAX);
        let new_hour = || Arc::new(TrafficHour { start_ms, ..TrafficHour::default() });
        let hour = Arc::make_mut(self.traffic.hours.entry(start_ms).or_insert_with(new_hour));
        let mut hash_sum = self.small_sum;
        let mut bytes = RowBytes::default();

        // Answered requests, by tenant and model. `None` in a key makes a less detailed row, for counts whose own row has no room.
        for (AnsweredKey { tenant, model }, more) in &report.answered {
            let key = |tenant: &Option<TenantId>, model: &Option<ModelName>| AnsweredKey {
                tenant: tenant.clone(),
                model: model.clone(),
            };
            let keys = [key(tenant, model), key(tenant, &None), key(&None, &None)];
            let hash =
                |key: &AnsweredKey, sums: &AnsweredSums| hash_answered(start_ms, key, sums, &mut bytes);
            let hash_change = add_to_row(
                &mut hour.answered,
                keys,
                share,
                |key| &key.tenant,
                |counts| counts.plus(more),
                hash,
            );
            hash_sum = hash_sum.wrapping_add(hash_change);
        }

        // Refused requests, in the same way, by tenant, limit and reason.
        for (RefusedKey { tenant, limit, reason }, more) in &report.refused {
            let key = |tenant: &Option<TenantId>, limit: &Option<LimitId>| RefusedKey {
                tenant: tenant.clone(),
                limit: limit.clone(),
                reason: *reason,
            };
            let keys = [key(tenant, limit), key(tenant, &None), key(&None, &None)];
            let hash = |key: &RefusedKey, requests: &u64| hash_refused(start_ms, key, *requests, &mut bytes);
            let hash_change = add_to_row(
                &mut hour.refused,
                keys,
                share,
                |key| &key.tenant,
                |counts| counts.saturating_add(*more),
                hash,
            );
            hash_sum = hash_sum.wrapping_add(hash_change);
        }
        self.small_sum = hash_sum;
    }

    /// Forgets hours that were kept long enough, and the gateways that have not reported since.
    pub(crate) fn forget_traffic(&mut self, now_ms: u64) {
        while self.oldest_traffic_due_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            let Some((start_ms, hour)) = self.traffic.hours.pop_first() else { return };
            let mut sum = self.small_sum.wrapping_sub(hour.hash());
            Arc::make_mut(&mut self.traffic.reporters).retain(|_, row| {
                let stays = row.at_ms >= start_ms.saturating_add(TRAFFIC_HOUR_MS);
                if !stays {
                    sum = sum.wrapping_sub(row.hash());
                }
                stays
            });
            self.small_sum = sum;
        }
    }

    /// When the retention of the oldest hour ends, ms.
    pub(crate) fn oldest_traffic_due_ms(&self) -> Option<u64> {
        self.traffic.hours.keys().next().map(|start_ms| start_ms.saturating_add(TRAFFIC_KEPT_MS))
    }
}

/// Adds to a row of an hour and returns the change of the digest. `keys`: the row itself, the one of its whole tenant, and the
/// one of all tenants. Uses the first key whose row exists or has room. There is always room for the last key. `share`: the most rows of one
/// tenant, once half of the detailed rows are taken.
fn add_to_row<K: Ord, V: Copy + Default>(
    rows: &mut BTreeMap<K, V>,
    [detailed_key, tenant_key, global_key]: [K; 3],
    share: Option<usize>,
    tenant_of: fn(&K) -> &Option<TenantId>,
    plus: impl FnOnce(V) -> V,
    mut hash: impl FnMut(&K, &V) -> u128,
) -> u128 {
    let fits = |key: &K, most: usize| rows.len() < most || rows.contains_key(key);
    // The row for the whole tenant is the first of the tenant's rows.
    let tenant_rows =
        || rows.range(&tenant_key..).take_while(|(key, _)| tenant_of(key) == tenant_of(&detailed_key));
    let is_share_used_up = || {
        share.is_some_and(|share| {
            rows.len() > TRAFFIC_DETAILED_ROWS_MAX / 2 && tenant_rows().nth(share.minus(1)).is_some()
        })
    };
    let key = if rows.contains_key(&detailed_key)
        || (rows.len() < TRAFFIC_DETAILED_ROWS_MAX && !is_share_used_up())
    {
        detailed_key
    } else if fits(&tenant_key, TRAFFIC_ROWS_MAX) {
        tenant_key
    } else {
        global_key
    };
    let before = rows.get(&key).copied();
    let after = plus(before.unwrap_or_default());
    let change = hash(&key, &after).wrapping_sub(before.map_or(0, |before| hash(&key, &before)));
    rows.insert(key, after);
    change
}

impl TrafficHour {
    /// Its part of the digest: the sum over its rows.
    pub(crate) fn hash(&self) -> u128 {
        let mut sum = 0_u128;
        let mut bytes = RowBytes::default();
        for (key, sums) in &self.answered {
            sum = sum.wrapping_add(hash_answered(self.start_ms, key, sums, &mut bytes));
        }
        for (key, requests) in &self.refused {
            sum = sum.wrapping_add(hash_refused(self.start_ms, key, *requests, &mut bytes));
        }
        sum
    }
}

fn hash_answered(start_ms: u64, key: &AnsweredKey, sums: &AnsweredSums, out: &mut RowBytes) -> u128 {
    let AnsweredKey { tenant, model } = key;
    let AnsweredSums { requests, tokens, output_tokens, micros } = sums;
    out.clear();
    out.put_u8(50);
    out.put_u64(start_ms);
    out.put_optional_text(tenant.as_ref().map(TenantId::as_str));
    out.put_optional_text(model.as_ref().map(ModelName::as_str));
    out.put_words([*requests, *tokens, *output_tokens, *micros]);
    xxh3_128(out.as_slice())
}

fn hash_refused(start_ms: u64, key: &RefusedKey, requests: u64, out: &mut RowBytes) -> u128 {
    let RefusedKey { tenant, limit, reason } = key;
    out.clear();
    out.put_u8(51);
    out.put_u64(start_ms);
    out.put_optional_text(tenant.as_ref().map(TenantId::as_str));
    out.put_optional_text(limit.as_ref().map(LimitId::as_str));
    out.put_text(reason.as_str());
    out.put_u64(requests);
    xxh3_128(out.as_slice())
}

impl TrafficReporter {
    pub(crate) fn hash(&self) -> u128 {
        let TrafficReporter { gateway, sequence, at_ms } = self;
        let mut out = RowBytes::default();
        out.put_u8(52);
        out.put_text(gateway.as_str());
        out.put_words([*sequence, *at_ms]);
        xxh3_128(out.as_slice())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::answer::{Answer, Reason, Refusal};
    use crate::command::{Command, EntryHeader};
    use crate::rules::{TEXT_NAMES, TRAFFIC_REPORTS};

    const HOUR_MS: u64 = TRAFFIC_HOUR_MS;
    const NOW_MS: u64 = 500_000 * HOUR_MS + 7;

    fn entry(book: &mut Book, stamp_ms: u64, command: Command) -> Answer {
        let index = book.applied().0 + 1;
        let rules_version = (index == 1).then_some(TRAFFIC_REPORTS);
        let header = EntryHeader { index, term: 1, stamp_ms, epoch_bounds: Vec::new(), rules_version };
        book.apply_entry(&header, &[command]).remove(0)
    }

    /// Reports requests with 10 tokens each, and one refused request of each tenant.
    fn report(gateway: &str, sequence: u64, rows: &[(&str, &str, u64)]) -> Command {
        let answered = |(tenant, model, requests): &(&str, &str, u64)| {
            let key =
                AnsweredKey { tenant: Some(tenant.parse().unwrap()), model: Some(model.parse().unwrap()) };
            let sums = AnsweredSums { requests: *requests, tokens: 10 * requests, ..AnsweredSums::default() };
            (key, sums)
        };
        let refused = |(tenant, ..): &(&str, &str, u64)| {
            let (tenant, limit) = (Some(tenant.parse().unwrap()), Some("rate".parse().unwrap()));
            (RefusedKey { tenant, limit, reason: Reason::Spent }, 1)
        };
        Command::ReportTraffic(ReportTraffic {
            gateway: gateway.parse().unwrap(),
            sequence,
            answered: rows.iter().map(answered).collect(),
            refused: rows.iter().map(refused).collect(),
            named: Vec::new(),
        })
    }

    /// The answered requests of an hour by tenant and model, where `*` stands for all others.
    fn answered(book: &Book, hour: usize) -> Vec<String> {
        let row = |(key, sums): (&AnsweredKey, &AnsweredSums)| {
            let tenant = key.tenant.as_ref().map_or("*", TenantId::as_str);
            let model = key.model.as_ref().map_or("*", ModelName::as_str);
            assert_eq!(sums.tokens, 10 * sums.requests);
            format!("{tenant} {model} {}", sums.requests)
        };
        book.traffic().nth(hour).unwrap().answered.iter().map(row).collect()
    }

    /// Checks the digest against the rows, and that a restored book has the same one.
    fn check(book: &mut Book) {
        let report = book.audit();
        assert!(report.ok, "{:?}", report.violations);
        let restored = Book::restore(book.snapshot().records()).unwrap();
        assert_eq!(restored.digest(), book.digest());
        assert!(restored.traffic().eq(book.traffic()));
        assert_eq!(restored.traffic.reporters, book.traffic.reporters);
    }

    #[test]
    fn reports_of_all_gateways_are_added_and_a_repeated_one_changes_nothing() {
        let mut book = Book::new();
        assert_eq!(entry(&mut book, NOW_MS, report("g1", 5, &[("a", "m", 2)])), Answer::TrafficReported);
        entry(&mut book, NOW_MS, report("g2", 1, &[("a", "m", 3), ("b", "m", 1)]));
        let before = book.traffic().cloned().collect::<Vec<_>>();
        for sequence in [5, 4] {
            let again = report("g1", sequence, &[("a", "m", 9)]);
            assert_eq!(entry(&mut book, NOW_MS + HOUR_MS, again), Answer::TrafficReported);
        }
        assert!(book.traffic().eq(&before));
        assert_eq!(answered(&book, 0), ["a m 5", "b m 1"]);
        assert_eq!(before[0].refused.values().copied().collect::<Vec<_>>(), [2, 1]);
        check(&mut book);
    }

    #[test]
    fn sums_saturate() {
        let mut book = Book::new();
        for sequence in [1, 2] {
            let Command::ReportTraffic(mut most) = report("g", sequence, &[("a", "m", 1)]) else { panic!() };
            most.answered[0].1.micros = u64::MAX;
            most.refused[0].1 = u64::MAX;
            entry(&mut book, NOW_MS, Command::ReportTraffic(most));
        }
        let hour = book.traffic().next().unwrap();
        assert_eq!(hour.answered.values().next().unwrap().micros, u64::MAX);
        assert_eq!(hour.refused.values().next(), Some(&u64::MAX));
        check(&mut book);
    }

    #[test]
    fn what_finds_no_room_is_added_to_wider_rows() {
        let mut book = Book::new();
        let names: Vec<String> = (0..TRAFFIC_ROWS_MAX + 100).map(|number| format!("t{number:04}")).collect();
        for (sequence, names) in (1..).zip(names.chunks(700)) {
            let rows: Vec<_> = names.iter().map(|name| (name.as_str(), "m", 1)).collect();
            entry(&mut book, NOW_MS, report("g", sequence, &rows));
        }
        // A tenant with a row of its own, one with a row for all its models, and one without.
        let rows = [("t0000", "m", 1), ("t1999", "m", 1), ("t2099", "m", 1), ("t0000", "m2", 1)];
        entry(&mut book, NOW_MS, report("g", 9, &rows));
        let found = answered(&book, 0);
        assert_eq!(found.len(), TRAFFIC_ROWS_MAX + 1);
        assert_eq!(found[..3], ["* * 102", "t0000 m 2", "t0001 m 1"]);
        assert_eq!(found[TRAFFIC_DETAILED_ROWS_MAX..][..2], ["t1499 m 1", "t1500 * 1"]);
        assert_eq!(found[TRAFFIC_ROWS_MAX], "t1999 * 2");
        let refused = &book.traffic().next().unwrap().refused;
        assert_eq!((refused.len(), refused.values().next()), (TRAFFIC_ROWS_MAX + 1, Some(&101)));
        check(&mut book);
    }

    #[test]
    fn hours_end_and_are_forgotten_by_the_time_alone() {
        let mut book = Book::new();
        entry(&mut book, NOW_MS, report("g1", 1, &[("a", "m", 1)]));
        entry(&mut book, NOW_MS + HOUR_MS, report("g2", 1, &[("a", "m", 2)]));
        assert_eq!([answered(&book, 0), answered(&book, 1)], [["a m 1"], ["a m 2"]]);
        let due_ms = NOW_MS - 7 + TRAFFIC_KEPT_MS;
        assert_eq!(book.next_timer_ms(), Some(due_ms));
        entry(&mut book, due_ms - 1, Command::Tick);
        assert_eq!(book.traffic().count(), 2);
        entry(&mut book, due_ms, Command::Tick);
        assert_eq!((book.traffic().count(), book.traffic.reporters.len()), (1, 1));
        check(&mut book);
        entry(&mut book, due_ms + HOUR_MS, Command::Tick);
        assert_eq!((book.traffic().count(), book.traffic.reporters.len()), (0, 0));
        assert_eq!((book.small_sum, book.next_timer_ms()), (0, None));
    }

    #[test]
    fn the_gateway_that_was_silent_longest_is_forgotten_first() {
        let mut book = Book::new();
        for number in 0..=TRAFFIC_REPORTERS_MAX {
            entry(&mut book, NOW_MS + number as u64, report(&format!("g{number}"), 1, &[("a", "m", 1)]));
        }
        assert_eq!(book.traffic.reporters.len(), TRAFFIC_REPORTERS_MAX);
        let last_report_of = |name: &str| book.last_report_number(&name.parse().unwrap());
        assert_eq!((last_report_of("g0"), last_report_of("g1")), (None, Some(1)));
        check(&mut book);
    }

    #[test]
    fn earlier_rules_refuse_a_report() {
        let mut book = Book::new();
        let epoch_bounds = Vec::new();
        let rules_version = Some(TEXT_NAMES);
        let header = EntryHeader { index: 1, term: 1, stamp_ms: NOW_MS, epoch_bounds, rules_version };
        let answers = book.apply_entry(&header, &[report("g", 1, &[("_a", "m", 1)])]);
        let [Answer::Refused(Refusal::NeedsRules { need, in_force })] = answers.as_slice() else {
            panic!("{answers:?}")
        };
        assert_eq!((need.rules_version, *in_force), (TRAFFIC_REPORTS, TEXT_NAMES));
        assert_eq!((book.traffic().count(), book.small_sum), (0, 0));
    }
}
