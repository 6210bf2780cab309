//! Computes how much of its limits a caller has left after a request was admitted or refused. The quota headers of the
//! response show these figures. The input is the ledger's balance of each limit.

use std::sync::Arc;

use axum::http::header::{HeaderMap, HeaderName};
use holdfast_client::admission::engine::Grant;
use holdfast_client::admission::engine::policy::{ApplicableLimit, Policy};
use holdfast_client::{Failure, Tier};
use holdfast_proto::figures::{self, room};
use holdfast_proto::ledger::answer::{Reason, Rejection};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::{self, Amounts};
use holdfast_proto::v1::{QuotaLine, Unit};

use super::{Style, headers};
use crate::unix_ms;

const UNITS_OF_BUDGETS: [(Unit, ledger::Unit); 2] =
    [(Unit::Tokens, ledger::Unit::Tokens), (Unit::Micros, ledger::Unit::Micros)];

/// How long the caller of a refused request should wait, ms. `None`: waiting does not help.
pub(crate) fn wait_ms(failure: &Failure, request: &Request, policy: Option<&Policy>) -> Option<u64> {
    compute_advice(failure, request, policy, false).wait_ms
}

/// What the caller's quota rows add to a refusal.
pub(super) struct Advice {
    /// `None`: waiting does not help.
    pub(super) wait_ms: Option<u64>,
    /// Replaces the ledger's message, if another limit is spent.
    pub(super) message: Option<String>,
    /// When the last of the spent budgets resets. `None`: none is spent, or one never resets.
    pub(super) budget_reset_at_ms: Option<u64>,
}

/// `has_rate_tokens`: rates were asked for another amount than the request's, so their rows say nothing about that.
pub(super) fn compute_advice(
    failure: &Failure,
    request: &Request,
    policy: Option<&Policy>,
    has_rate_tokens: bool,
) -> Advice {
    let rows: Vec<&QuotaLine> = policy
        .into_iter()
        .flat_map(|policy| policy.list_applicable_limits(request, &failure.facts.quota))
        .filter(|counted| !(has_rate_tokens && counted.limit.is_rate()))
        .map(|counted| counted.line)
        .collect();
    let least =
        request.minimum.iter().fold(request.amounts_asked(), |all, (unit, least)| all.with(unit, least));
    let spent = rows.iter().filter(|row| row.epoch_start_ms.is_some() && figures::is_spent(row, least));
    let resets: Option<Vec<u64>> = spent.map(|row| row.reset_at_ms).collect();
    // The caller does not see the rows of shared budgets.
    let rejection = failure.facts.rejection.as_ref();
    let own_reset = rejection
        .filter(|no| matches!(no.reason, Reason::Spent | Reason::Debt))
        .and_then(|no| no.reset_at_ms);
    let may_fit = rejection.is_some_and(|no| no.reason != Reason::NeverFits);
    Advice {
        budget_reset_at_ms: resets
            .filter(|_| may_fit)
            .and_then(|resets| resets.into_iter().chain(own_reset).max()),
        wait_ms: figures::wait_ms(failure, rows.iter().copied(), least),
        message: figures::explain_spent_limit(failure, rows.iter().copied(), least),
    }
}

/// What is left of the limits that count a request.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemainingQuota {
    /// The limits that count the request.
    pub(super) rows: Vec<QuotaRow>,
    /// The request and the plan by which these limits are found. `None` if the plan is not known.
    by: Option<Box<(Request, Arc<Policy>)>>,
    pub(super) tier: Option<Tier>,
    /// The limit that refused, and when it resets, ms. The headers of its unit are about this limit.
    refused_by: Option<(String, Option<u64>)>,
    now_ms: u64,
    /// Tokens that each completion may have, if less was granted than asked for.
    pub(super) granted: Option<u64>,
    /// Whether rates were asked for another amount than the request's tokens.
    pub(super) has_rate_tokens: bool,
    style: Style,
}

/// What is left of one limit.
#[derive(Clone, Debug)]
pub(super) struct QuotaRow {
    pub(super) quota: QuotaLine,
    /// The amount that the limit gives in `window_s`. `None`: unlimited.
    pub(super) amount: Option<u64>,
    /// The period of the limit in seconds, at least 1. `None` if it has none.
    pub(super) window_s: Option<u64>,
    /// For a bucket: its refill, and the ms that this takes.
    refill: Option<(u64, u64)>,
}

impl QuotaRow {
    fn new(
        ApplicableLimit { limit, line: row }: ApplicableLimit<'_>,
        policy: &Policy,
        request: &Request,
    ) -> QuotaRow {
        let bucket = row.limit.and_then(|burst| Some((policy.rate(limit, request, burst)?, burst)));
        let (amount, window_s) = match bucket {
            Some(((amount, per_ms), burst)) => {
                let (amount, window_s) = rate_of(amount, per_ms, burst);
                (Some(amount), Some(window_s))
            }
            None => {
                let period = row.epoch_start_ms.zip(row.reset_at_ms);
                let window_s = period.map(|(start, end)| end.saturating_sub(start).div_ceil(1_000).max(1));
                (row.limit, window_s)
            }
        };
        QuotaRow { quota: row.clone(), amount, window_s, refill: bucket.map(|(refill, _)| refill) }
    }
}

/// The rate of a bucket, as an amount per whole number of seconds. If the burst refills in whole seconds, returns the burst and
/// that time. So clients learn both the rate and how much they may use at once.
fn rate_of(amount: u64, per_ms: u64, burst: u64) -> (u64, u64) {
    // The burst refills in `burst * per_ms / (amount * 1000)` seconds.
    let saturate = |number: u128| u64::try_from(number).unwrap_or(u64::MAX);
    let burst_times_period = u128::from(burst) * u128::from(per_ms);
    let amount_times_1000 = u128::from(amount) * 1_000;
    if burst_times_period > 0 && burst_times_period.checked_rem(amount_times_1000) == Some(0) {
        return (burst, saturate(burst_times_period / amount_times_1000));
    }
    let window_s = per_ms.div_ceil(1_000).max(1);
    let accrued = amount_times_1000.saturating_mul(u128::from(window_s)) / u128::from(per_ms.max(1));
    (saturate(accrued), window_s)
}

impl RemainingQuota {
    /// The remaining quotas after an admission. `rows` are rows of the tenant and the user.
    pub(crate) fn from_admission(
        rows: &[QuotaLine],
        tier: Tier,
        request: &Request,
        policy: &Arc<Policy>,
    ) -> Self {
        let by = Some(Box::new((request.clone(), Arc::clone(policy))));
        let mut quotas =
            RemainingQuota { tier: Some(tier), by, now_ms: unix_ms(), ..RemainingQuota::default() };
        quotas.update_rows(rows);
        quotas
    }

    /// The remaining quotas after a refusal.
    pub(crate) fn from_refusal(
        rows: &[QuotaLine],
        rejection: Option<&Rejection>,
        request: &Request,
        policy: Option<Arc<Policy>>,
    ) -> Self {
        let refused_by = rejection.map(|no| (no.limit.to_string(), no.reset_at_ms));
        let by = policy.map(|policy| Box::new((request.clone(), policy)));
        let mut quotas = RemainingQuota { refused_by, by, now_ms: unix_ms(), ..RemainingQuota::default() };
        quotas.update_rows(rows);
        quotas
    }

    /// Notes the maximum that the gateway has given each completion.
    pub(crate) fn set_granted(&mut self, completion_tokens: Option<u64>) {
        self.granted = completion_tokens;
    }

    /// Writes the only header that needs no answer of the ledger.
    pub(crate) fn write_granted(&self, headers: &mut HeaderMap) {
        if let Some(granted) = self.granted {
            headers.insert(const { HeaderName::from_static("x-quota-granted-tokens") }, granted.into());
        }
    }

    /// Replaces the quota rows with newer ones, if there are any.
    pub(crate) fn update_rows(&mut self, rows: &[QuotaLine]) {
        if let (false, Some(by)) = (rows.is_empty(), &self.by) {
            let (request, policy) = &**by;
            self.rows.clear();
            self.rows.reserve_exact(rows.len().min(8));
            self.rows.extend(
                policy
                    .list_applicable_limits(request, rows)
                    .map(|counted| QuotaRow::new(counted, policy, request)),
            );
        }
    }

    /// The smallest remaining amounts of tokens and money over all limits that hold the request's estimate. Empty if `refused_by` is
    /// not one of the caller's limits.
    pub(crate) fn remaining(&self, refused_by: &str) -> Amounts {
        let mut remaining = Amounts::NONE;
        if self.rows.iter().any(|row| row.quota.limit_id == refused_by) {
            for (unit, ledger_unit) in UNITS_OF_BUDGETS {
                let of_unit =
                    self.rows.iter().filter(|row| row.quota.unit() == unit && self.holds_estimate(row));
                remaining.set(ledger_unit, of_unit.filter_map(|row| row.quota.remaining).min());
            }
        }
        remaining
    }

    fn holds_estimate(&self, row: &QuotaRow) -> bool {
        let Some((request, policy)) = self.by.as_deref() else { return true };
        !self.has_rate_tokens || policy.rates_for(request).all(|rate| rate.id.as_str() != row.quota.limit_id)
    }

    /// The limit that the headers of a unit describe: the limit that refused, or else the limit closest to being used up.
    pub(super) fn find_tightest(&self, unit: Unit) -> Option<&QuotaLine> {
        let quotas = || self.rows.iter().map(|row| &row.quota);
        let of_unit = || quotas().filter(|row| row.unit() == unit && row.limit.is_some());
        let refusing =
            of_unit().find(|row| self.refused_by.as_ref().is_some_and(|(limit, _)| *limit == row.limit_id));
        refusing.or_else(|| of_unit().min_by_key(|row| room(row)))
    }

    pub(super) fn reset_s(&self, row: &QuotaLine) -> u64 {
        (self.reset_at_ms(row) - self.now_ms).div_ceil(1_000)
    }

    /// As [`RemainingQuota::reset_s`]. But an empty bucket has room for a next unit long before it is full.
    pub(super) fn compute_seconds_until_more(&self, row: &QuotaRow) -> u64 {
        let QuotaLine { limit_id, limit, remaining, .. } = &row.quota;
        let has_refused = self.refused_by.as_ref().is_some_and(|(limit, _)| limit == limit_id);
        let (Some((amount, per_ms)), Some(burst), Some(0), false) =
            (row.refill, limit, remaining, has_refused)
        else {
            return self.reset_s(&row.quota);
        };
        let rest_ms = burst.saturating_sub(1).saturating_mul(per_ms) / amount.max(1);
        (self.reset_at_ms(&row.quota) - self.now_ms).saturating_sub(rest_ms).div_ceil(1_000).max(1)
    }

    /// When a limit resets: now, if it does not reset by time.
    pub(super) fn reset_at_ms(&self, row: &QuotaLine) -> u64 {
        let refused = self.refused_by.as_ref().filter(|(limit, _)| *limit == row.limit_id);
        let reset_at_ms = refused.and_then(|(_, reset_at_ms)| *reset_at_ms).or(row.reset_at_ms);
        reset_at_ms.unwrap_or(0).max(self.now_ms)
    }
}

impl RemainingQuota {
    /// What is left of the caller's quotas after the admission.
    pub(crate) fn from_grant(grant: &Grant, request: &Request) -> RemainingQuota {
        let mut quota = RemainingQuota::from_admission(grant.quota(), grant.tier(), request, &grant.policy);
        if let Some((hold, reserved)) = grant.budget_hold().zip(grant.reserved()) {
            quota.return_worst_case(hold.amounts, reserved);
        }
        quota
    }

    pub(crate) fn set_tier(&mut self, tier: Tier) {
        self.tier = Some(tier);
    }

    /// Counts only the request's estimate on its budgets. With its worst case, each stream would show half of a budget as used.
    fn return_worst_case(&mut self, on_budgets: Amounts, reserved: Amounts) {
        for (unit, ledger_unit) in UNITS_OF_BUDGETS {
            let beyond = on_budgets
                .get(ledger_unit)
                .unwrap_or(0)
                .saturating_sub(reserved.get(ledger_unit).unwrap_or(0));
            let rows = self.rows.iter_mut().map(|row| &mut row.quota);
            for row in rows.filter(|row| row.unit() == unit && row.epoch_start_ms.is_some()) {
                row.held = row.held.saturating_sub(beyond);
                row.remaining = row.remaining.map(|remaining| remaining.saturating_add(beyond));
                if let Some(limit) = row.limit.filter(|limit| *limit > 0) {
                    let beyond_ppm = u128::from(beyond) * 1_000_000 / u128::from(limit);
                    row.ratio_ppm =
                        row.ratio_ppm.saturating_sub(u64::try_from(beyond_ppm).unwrap_or(u64::MAX));
                }
            }
        }
    }

    /// Chooses the headers of the clients that read this format of errors.
    pub(crate) fn in_style(mut self, style: Style) -> Self {
        self.style = style;
        self
    }

    /// Writes all headers that have a value: `X-Quota-*`, the IETF draft's `RateLimit` and `RateLimit-Policy`, and those of
    /// the caller's API.
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        self.write_as(self.style, headers);
    }

    /// Like [`RemainingQuota::write`], for the clients of another format.
    pub(crate) fn write_as(&self, style: Style, headers: &mut HeaderMap) {
        headers::write(self, style, headers);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_proto::v1::Level;

    use super::*;
    use crate::llm::Form;

    fn row(limit: &str, level: Level, unit: Unit, used: u64, of: Option<u64>, total: bool) -> QuotaRow {
        let quota = QuotaLine {
            limit_id: limit.into(),
            level: level.into(),
            unit: unit.into(),
            used,
            limit: of,
            remaining: of.map(|of| of.saturating_sub(used)),
            ratio_ppm: of.map_or(0, |of| used * 1_000_000 / of),
            epoch_start_ms: total.then_some(1_000_000),
            reset_at_ms: total.then_some(1_060_500),
            ..QuotaLine::default()
        };
        QuotaRow { quota, amount: of, window_s: Some(if total { 61 } else { 1 }), refill: None }
    }

    fn written(remaining_quota: &RemainingQuota) -> HeaderMap {
        let mut headers = HeaderMap::new();
        remaining_quota.write(&mut headers);
        headers
    }

    #[test]
    fn each_ecosystem_finds_what_it_looks_for() {
        let remaining_quota = RemainingQuota {
            rows: vec![
                row("qps", Level::Tenant, Unit::Requests, 2, Some(10), false),
                row("month", Level::Tenant, Unit::Tokens, 96, Some(100), true),
                row("day", Level::Tenant, Unit::Tokens, 5, Some(1_000), true),
                row("free", Level::Tenant, Unit::Tokens, 5, None, true),
            ],
            tier: Some(Tier::DegradedHeavy),
            now_ms: 1_000_500,
            ..RemainingQuota::default()
        };
        let headers = written(&remaining_quota);
        let is = |name: &str, wanted: &str| assert_eq!(headers.get(name).unwrap(), wanted, "{name}");
        is("x-quota-tier", "DEGRADED_HEAVY");
        is("x-quota-used", "96");
        is("x-quota-limit", "100");
        is("x-quota-reset", "1970-01-01T00:17:40.500Z");
        is("x-ratelimit-remaining-tokens", "4");
        is("x-ratelimit-reset-tokens", "60s");
        is("x-ratelimit-limit-requests", "10");
        is(
            "ratelimit-policy",
            "\"qps\";q=10;w=1;qu=\"requests\", \"month\";q=100;w=61;qu=\"tokens\", \"day\";q=1000;w=61;qu=\"tokens\"",
        );
        is(
            "ratelimit",
            "\"qps\";r=8;t=0;a=8;w=1, \"month\";r=4;t=60;a=4;w=60, \"day\";r=995;t=60;a=995;w=60",
        );
    }

    #[test]
    fn codex_learns_of_the_fullest_budget() {
        let month = |limit, level, used| {
            let row = row(limit, level, Unit::Micros, used, Some(100), true);
            QuotaRow { window_s: Some(31 * 86_400), quota: QuotaLine { held: 50, ..row.quota }, ..row }
        };
        for (own, percent) in [(92, "92"), (3, "40"), (130, "99")] {
            let minute = row("minute", Level::Tenant, Unit::Tokens, 98, Some(100), true);
            let rows = vec![month("team", Level::Tenant, 40), month("own", Level::User, own), minute];
            let headers = written(&RemainingQuota { rows, ..RemainingQuota::default() });
            let names = ["used-percent", "window-minutes", "reset-at"];
            assert_eq!(
                names.map(|name| headers[format!("x-codex-primary-{name}")].to_str().unwrap()),
                [percent, "44640", "1061"]
            );
        }
    }

    #[test]
    fn clients_of_anthropic_find_its_headers() {
        let rows = vec![
            row("qps", Level::Tenant, Unit::Requests, 2, Some(10), false),
            row("month", Level::Tenant, Unit::Tokens, 96, Some(100), true),
        ];
        let remaining_quota = RemainingQuota { rows, now_ms: 1_000_500, ..RemainingQuota::default() };
        let headers = written(&remaining_quota.in_style(Style::Api(Form::Messages.spec().api)));
        for (name, wanted) in [
            ("anthropic-ratelimit-requests-limit", "10"),
            ("anthropic-ratelimit-requests-remaining", "8"),
            ("anthropic-ratelimit-requests-reset", "1970-01-01T00:16:41Z"),
            ("anthropic-ratelimit-tokens-limit", "100"),
            ("anthropic-ratelimit-tokens-remaining", "4"),
            ("anthropic-ratelimit-tokens-reset", "1970-01-01T00:17:41Z"),
            ("x-quota-used", "96"),
        ] {
            assert_eq!(headers.get(name).unwrap(), wanted, "{name}");
        }
        assert!(!headers.contains_key("x-ratelimit-limit-tokens"));
    }

    #[test]
    fn a_policy_describes_the_rate() {
        // Amount, period in ms, burst.
        for (bucket, wanted) in [
            ((20, 60_000, 5), (5, 15)),
            ((5, 60_000, 5), (5, 60)),
            ((20, 60_000, 100), (100, 300)),
            ((1, 100, 1), (10, 1)),
            ((1_000, 1_000, 10), (1_000, 1)),
            ((1, 1_500, 1), (1, 2)),
            ((0, 1_000, 0), (0, 1)),
            ((7, 1, 0), (7_000, 1)),
        ] {
            assert_eq!(rate_of(bucket.0, bucket.1, bucket.2), wanted, "{bucket:?}");
        }
        for number in [1, 1_000, u64::MAX] {
            for other in [1, 999, u64::MAX] {
                assert!(rate_of(number, other, number).1 > 0 && rate_of(other, number, other).1 > 0);
            }
        }
    }

    #[test]
    fn what_is_left_is_the_least_of_all_limits() {
        let rows = vec![
            row("month", Level::Tenant, Unit::Tokens, 96, Some(100), true),
            row("day", Level::User, Unit::Tokens, 5, Some(1_000), true),
            row("free", Level::Tenant, Unit::Tokens, 5, None, true),
            row("qps", Level::Tenant, Unit::Requests, 2, Some(3), false),
        ];
        let remaining_quota = RemainingQuota { rows, ..RemainingQuota::default() };
        assert_eq!(remaining_quota.remaining("day"), Amounts::NONE.with(ledger::Unit::Tokens, 4));
        assert_eq!(remaining_quota.remaining("all"), Amounts::NONE);
    }

    #[test]
    fn the_limit_that_refused_speaks() {
        let rows = [
            row("minute", Level::User, Unit::Requests, 4, Some(5), false),
            row("year", Level::User, Unit::Requests, 99_999, Some(100_000), true),
        ];
        let mut remaining_quota = RemainingQuota { rows: rows.to_vec(), ..RemainingQuota::default() };
        assert_eq!(written(&remaining_quota).get("x-ratelimit-limit-requests").unwrap(), "100000");
        remaining_quota.refused_by = Some(("minute".into(), Some(12_001)));
        let headers = written(&remaining_quota);
        assert_eq!(headers.get("x-ratelimit-limit-requests").unwrap(), "5");
        assert_eq!(headers.get("x-ratelimit-reset-requests").unwrap(), "13s");
        assert_eq!(written(&RemainingQuota::default()).len(), 0);
    }
}
