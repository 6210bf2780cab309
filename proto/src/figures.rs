//! Calculations that the command line and gateways share, such as how long a refused caller should wait, and which
//! limit to show as a tenant's main one. Most of them read the rows of a quota.

use holdfast_ledger::answer::Reason;
use holdfast_ledger::command::Request;
use holdfast_ledger::plan::{
    Level, Limit, Metered, Override, Period, Plan, Price, Rule, TenantRecord, TokenClasses, runs_out_ms,
};
use holdfast_ledger::unit::{Amounts, Unit};

use crate::failure::describe_spent_limit;
use crate::words::Word;
use crate::{Failure, v1};

/// The longest wait after a refusal because other requests hold the amounts.
const HELD_WAIT_MS_MAX: u64 = 5_000;

/// How long a refused caller should wait, ms. `None`: waiting does not help. `rows` are those that count the request.
///
/// The ledger's wait assumes that nothing comes back. But most of what running requests hold does come back, so a refusal because of
/// holds gets a short wait, unless another limit has no room even then.
pub fn wait_ms<'a>(
    failure: &Failure,
    mut rows: impl Iterator<Item = &'a v1::QuotaLine>,
    requested: Amounts,
) -> Option<u64> {
    let refused_by_holds =
        failure.facts.rejection.as_ref().filter(|rejection| rejection.reason == Reason::Held);
    let waits_only_for_holds = refused_by_holds.is_some_and(|rejection| {
        !rows.any(|row| row.limit_id != rejection.limit.as_str() && is_spent(row, requested))
    });
    if waits_only_for_holds {
        return Some(failure.facts.retry_after_ms.unwrap_or(u64::MAX).min(HELD_WAIT_MS_MAX));
    }
    failure.facts.retry_after_ms
}

/// Whether an enforced limit would refuse the request even if everything that is held or lent to gateways came back.
pub fn is_spent(row: &v1::QuotaLine, requested: Amounts) -> bool {
    let needed = Unit::of_number(row.unit).and_then(|unit| requested.get(unit)).unwrap_or(1);
    let at_best = row.remaining.map(|left| left.saturating_add(row.held).saturating_add(row.in_shards));
    !row.shadow && at_best.is_some_and(|at_best| at_best < needed)
}

/// Why the requests that a balance counts are refused. A rate or slots that are full do not count, since they recover soon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blockage {
    /// The tenant is closed.
    Closed,
    /// Freezes cover all of the requests.
    Frozen,
    /// The balance is in debt.
    Debt,
    /// Nothing is left of a budget, or too little for the requests that come.
    Spent,
    /// Running requests or emergency shards hold the rest of a budget.
    Held,
}

impl Blockage {
    /// `None`: the balance admits requests.
    pub fn find(row: &v1::QuotaLine) -> Option<Blockage> {
        if row.shadow {
            return None;
        }
        if row.stopped {
            return Some(if row.closed { Blockage::Closed } else { Blockage::Frozen });
        }
        if row.suspended {
            return Some(Blockage::Debt);
        }
        let is_full_budget = row.epoch_start_ms.is_some() && (row.refusing || row.remaining == Some(0));
        let is_held = !row.refusing && (row.held > 0 || row.in_shards > 0);
        is_full_budget.then_some(if is_held { Blockage::Held } else { Blockage::Spent })
    }

    /// Its word in documents and tables.
    pub fn as_str(self) -> &'static str {
        match self {
            Blockage::Closed => "closed",
            Blockage::Frozen => "frozen",
            Blockage::Debt => "debt",
            Blockage::Spent => "spent",
            Blockage::Held => "held",
        }
    }
}

/// A better message for a refusal, if another limit is spent and stays in the way for longer. The ledger names only the
/// first limit that refuses. `rows` are those that count the request.
pub fn explain_spent_limit<'a>(
    failure: &Failure,
    rows: impl Iterator<Item = &'a v1::QuotaLine>,
    requested: Amounts,
) -> Option<String> {
    let rejection = failure.facts.rejection.as_ref()?;
    let (own_rows, other_rows): (Vec<&v1::QuotaLine>, Vec<&v1::QuotaLine>) =
        rows.partition(|row| row.limit_id == rejection.limit.as_str());
    let reset_or_never = |reset_at_ms: Option<u64>| reset_at_ms.unwrap_or(u64::MAX);
    let spent_rows = other_rows.into_iter().filter(|row| is_spent(row, requested));
    let spent = spent_rows.max_by_key(|row| reset_or_never(row.reset_at_ms))?;
    let own_reset_at_ms = own_rows.first().and_then(|row| row.reset_at_ms).or(rejection.reset_at_ms);
    let lasts_longer = match rejection.reason {
        Reason::Held => true,
        Reason::Spent | Reason::Debt => reset_or_never(spent.reset_at_ms) > reset_or_never(own_reset_at_ms),
        Reason::Frozen | Reason::NeverFits => false,
    };
    if !lasts_longer {
        return None;
    }
    describe_spent_limit(spent, rejection).map(|message| failure.reword(message))
}

/// Corrects the message and the wait of a refusal by its quota rows. All of these rows must count the request.
pub fn correct_advice(failure: &mut Failure, requested: Amounts) {
    if let Some(message) = explain_spent_limit(failure, failure.facts.quota.iter(), requested) {
        failure.message = message;
    }
    failure.facts.retry_after_ms = wait_ms(failure, failure.facts.quota.iter(), requested);
}

/// What the quota rows of one subject are sorted by.
pub fn line_order(row: &v1::QuotaLine) -> (&str, [Option<&str>; 3]) {
    (&row.limit_id, [row.route.as_deref(), row.model.as_deref(), row.region.as_deref()])
}

/// Compares quota rows by [`line_order`], then by their labels.
pub fn compare_lines(one: &v1::QuotaLine, other: &v1::QuotaLine) -> std::cmp::Ordering {
    (line_order(one), &one.labels).cmp(&(line_order(other), &other.labels))
}

/// The unit of a main limit: its total of tokens, else of money, else of requests.
pub const MAIN_UNITS: [Unit; 3] = [Unit::Tokens, Unit::Micros, Unit::Requests];

/// Chooses the total to show as the main one of a level. In this order, it prefers: a total that is not restricted to
/// some models, regions, tenants or labels; one that is not unlimited for everybody; the earlier unit in `MAIN_UNITS`;
/// the higher `rank`.
pub fn main_limit(plan: &Plan, level: Level) -> Option<&Limit> {
    let best_total = |unit: Unit, only_general: bool, only_limited: bool| {
        let totals = plan.limits.iter().filter(|limit| {
            limit.unit == unit
                && limit.scope.level == level
                && limit.labels.is_empty()
                && limit.shape.calendar().is_some()
                && (!only_general || is_general(limit))
                && (!only_limited || is_limited(plan, limit))
        });
        totals.max_by_key(|limit| rank(limit))
    };
    let find =
        |(general, limited)| MAIN_UNITS.into_iter().find_map(|unit| best_total(unit, general, limited));
    // Each pair is `(only_general, only_limited)`, from the strictest search to the widest.
    [(true, true), (true, false), (false, true), (false, false)].into_iter().find_map(find)
}

/// Whether a limit applies to all models, regions, tenants and labels. It may still be restricted to some routes.
fn is_general(limit: &Limit) -> bool {
    limit.matches.model.is_empty() && limit.matches.region.is_empty() && limit.audience == Default::default()
}

/// Whether a total has an amount for anybody.
fn is_limited<'a>(plan: &'a Plan, limit: &Limit) -> bool {
    let overrides_in = |record: &'a TenantRecord| record.users.values().chain([&record.overrides]);
    let tenant_overrides = plan.tenants.values().flat_map(overrides_in);
    let mut overrides = plan.tiers.values().chain(tenant_overrides).chain([&plan.default_user]);
    !matches!(limit.rule, Rule::Unlimited { .. })
        || overrides.any(|amounts| matches!(amounts.get(&limit.id), Some(Override::Amount { .. })))
}

/// A sort key for totals. It prefers one that is not split by route, model or region, then one that matches all routes,
/// then the longer period. A total that never resets counts as the shortest.
fn rank(limit: &Limit) -> (bool, bool, u64) {
    const DAY_S: u64 = 86_400;
    let is_unsplit = !(limit.scope.route || limit.scope.model || limit.scope.region);
    let length_s = limit.shape.calendar().map_or(0, |calendar| match calendar.period {
        Period::Seconds(seconds) => u64::from(seconds),
        Period::Hour => 3_600,
        Period::Day => DAY_S,
        Period::Week(_) => 7 * DAY_S,
        Period::Month(_) | Period::Anchored { months: 1, .. } => 30 * DAY_S,
        Period::Year(_) | Period::Anchored { .. } => 365 * DAY_S,
        Period::Days(days) => u64::from(days) * DAY_S,
        Period::Lifetime => 0,
    });
    (is_unsplit, limit.matches.route.iter().all(|pattern| pattern == "*"), length_s)
}

/// A warning if a plain grant has given a budget less than its amount.
pub fn warn_of_grant(adjustment: &v1::Adjustment) -> Option<&'static str> {
    let v1::adjustment_kind::Kind::Grant(amount) =
        adjustment.request.as_ref()?.what.as_ref()?.kind.as_ref()?
    else {
        return None;
    };
    let (before, after) =
        adjustment.before.zip(adjustment.after).filter(|_| adjustment.epoch_start_ms.is_some())?;
    let repaid = before.debt.saturating_sub(after.debt);
    let expected = before.remaining?.saturating_add(amount.saturating_sub(repaid));
    (after.remaining? < expected).then_some(
        "the grant has added less than its amount to what remains, because more was used or held than the limit gives",
    )
}

/// What a bucket lacks to be full. `None` for other limits. It is not always usage: a raised bucket also has to refill.
pub fn refilling(row: &v1::QuotaLine) -> Option<u64> {
    let is_bucket = row.epoch_start_ms.is_none() && row.limit.is_some() && row.unit() != v1::Unit::Slots;
    is_bucket.then_some(row.used)
}

/// How much of a limit is left: the share in ten-thousandths, then the amount.
pub fn room(row: &v1::QuotaLine) -> (u128, u64) {
    let remaining = row.remaining.unwrap_or(0);
    let limit = row.limit.unwrap_or(0).max(1);
    (u128::from(remaining) * 10_000 / u128::from(limit), remaining)
}

/// The main limit of a tenant: its total of tokens, else of money, else of requests. If there are several, the fullest
/// one.
pub fn main_line<'a>(rows: impl Iterator<Item = &'a v1::QuotaLine> + Clone) -> Option<&'a v1::QuotaLine> {
    let is_total = |row: &&v1::QuotaLine| {
        row.level() == v1::Level::Tenant && row.epoch_start_ms.is_some() && row.limit.is_some()
    };
    MAIN_UNITS.into_iter().find_map(|unit| {
        let of_unit = |row: &&v1::QuotaLine| row.unit == unit.number();
        rows.clone().filter(is_total).filter(of_unit).max_by_key(|row| row.ratio_ppm)
    })
}

/// When a total is used up if its usage goes on as in the epoch so far. `None`: it lasts until its reset, it has no reset or no
/// amount, or it is too early to tell.
pub fn used_up_at_ms(row: &v1::QuotaLine, now_ms: u64) -> Option<u64> {
    let start_ms = row.epoch_start_ms?;
    let reset_ms = row.reset_at_ms?;
    let remaining = row.remaining?;
    if remaining == 0 {
        return (now_ms < reset_ms).then_some(now_ms);
    }
    runs_out_ms(row.used.saturating_add(row.held), remaining, start_ms..reset_ms, now_ms)
}

/// Adds the cost of a request's tokens. `prompt` of them are input, the others output. False: the request names money itself, or
/// there is no price.
pub fn add_cost(request: &mut Request, price: Option<&Price>, prompt: u64) -> bool {
    add_cost_at(request, price, prompt, &[])
}

/// As [`add_cost`], if only these upstreams may answer.
pub fn add_cost_at(request: &mut Request, price: Option<&Price>, prompt: u64, upstreams: &[String]) -> bool {
    if request.amounts.get(Unit::Micros).is_some() {
        return false;
    }
    let (Some(tokens), Some(price)) = (request.amounts.get(Unit::Tokens), price) else { return false };
    let cost = |tokens: u64| {
        let input = prompt.min(tokens);
        let tokens = TokenClasses { input, output: tokens - input, ..TokenClasses::default() };
        price.bill_at_dearest(upstreams, &Metered::of(tokens)).cost()
    };
    request.amounts.set(Unit::Micros, Some(cost(tokens)));
    if request.minimum.get(Unit::Micros).is_none() {
        request.minimum.set(Unit::Micros, request.minimum.get(Unit::Tokens).map(cost));
    }
    true
}

/// Whether a subject has every value that a filter has, whatever its limit is.
pub fn has_all(subject: &v1::LimitSubject, filter: &v1::LimitSubject) -> bool {
    let v1::LimitSubject { limit: _, tenant, user, route, model, region, labels } = filter;
    let names = [
        (tenant, &subject.tenant),
        (user, &subject.user),
        (route, &subject.route),
        (model, &subject.model),
        (region, &subject.region),
    ];
    names.into_iter().all(|(wanted, actual)| wanted.is_none() || wanted == actual)
        && labels.iter().all(|label| subject.labels.contains(label))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn main(limits: &[(&str, &str, &str, &str)], more: &str) -> Option<String> {
        let mut text =
            "schema: admissionBudget.v1\ncurrency: EUR\nroutes:\n  - name: chat\nlimits:\n".to_owned();
        for (id, scope, unit, amount) in limits {
            text += &format!("  {id}: {{ scope: {scope}, unit: {unit}, {amount} }}\n");
        }
        let plan = Plan::parse(&(text + more)).unwrap();
        main_limit(&plan, Level::Tenant).map(|limit| limit.id.to_string())
    }

    #[test]
    fn tokens_go_before_money_and_money_before_requests() {
        let (month, day) = ("period: { limit: 5, every: month }", "period: { limit: 5, every: day }");
        let unlimited = "period: { limit: unlimited, every: month }";
        let requests = ("requests", "tenant", "requests", month);
        let money = ("money", "tenant", "micros", unlimited);
        let tokens = ("tokens", "tenant", "tokens", day);
        let is = |limits: &[_], more: &str, wanted: &str| assert_eq!(main(limits, more).unwrap(), wanted);
        is(&[requests, money, tokens], "", "tokens");
        is(&[requests, money], "", "requests");
        is(&[requests, money], "tenants: { acme: { limits: { money: 150 EUR } } }\n", "money");
        is(&[money], "", "money");
        is(&[tokens, ("tokens-month", "tenant", "tokens", month)], "", "tokens-month");
        is(&[tokens, ("by-model", "tenant+model", "tokens", month)], "", "tokens");
        is(&[tokens, ("life", "tenant", "tokens", "period: { limit: 5, every: lifetime }")], "", "tokens");
        let others =
            [("qps", "tenant", "requests", "bucket: { amount: 5 }"), ("all", "global", "tokens", month)];
        assert_eq!(main(&others, ""), None);
    }

    #[test]
    fn a_total_without_a_match_goes_first() {
        let all = ("all", "tenant", "micros", "period: { limit: 5, every: day }");
        for (unit, part) in [
            ("micros", "model: opus"),
            ("tokens", "model: opus"),
            ("micros", "tenant: acme"),
            ("micros", "route: chat"),
        ] {
            let amount = format!("match: {{ {part} }}, period: {{ limit: 5, every: month }}");
            let some = ("some", "tenant", unit, amount.as_str());
            assert_eq!(main(&[all, some], "").as_deref(), Some("all"), "{unit} {part}");
            assert_eq!(main(&[some], "").as_deref(), Some("some"), "{unit} {part}");
        }
    }

    #[test]
    fn the_longest_period_is_the_main_one_however_it_is_written() {
        for (short, long) in [("1d", "month"), ("7d", "month"), ("hour", "36h"), ("month", "90d")] {
            let every = |every: &str| format!("period: {{ limit: 5, every: {every} }}");
            let (short, long) = (every(short), every(long));
            let limits =
                [("a", "tenant", "tokens", long.as_str()), ("b", "tenant", "tokens", short.as_str())];
            assert_eq!(main(&limits, "").as_deref(), Some("a"), "{long} {short}");
        }
    }

    #[test]
    fn amounts_for_users_count_as_amounts() {
        let main_of_users = |more: &str| {
            let plan = "schema: admissionBudget.v1\nroutes:\n  - name: chat\nlimits:\n  \
                        tokens: { scope: user, unit: tokens, period: { limit: unlimited, every: day } }\n  \
                        requests: { scope: user, unit: requests, period: { limit: 5, every: day } }\n";
            let plan = Plan::parse(&format!("{plan}{more}")).unwrap();
            main_limit(&plan, Level::User).unwrap().id.to_string()
        };
        assert_eq!(main_of_users(""), "requests");
        assert_eq!(main_of_users("defaults: { user: { limits: { tokens: 9 } } }\n"), "tokens");
        let of_ada = "tenants: { acme: { users: { ada: { limits: { tokens: 9 } } } } }\n";
        assert_eq!(main_of_users(of_ada), "tokens");
    }

    #[test]
    fn a_total_is_used_up_at_the_rate_of_its_epoch() {
        let row = v1::QuotaLine {
            used: 30,
            held: 10,
            remaining: Some(60),
            epoch_start_ms: Some(1_000),
            reset_at_ms: Some(11_001),
            ..Default::default()
        };
        assert_eq!(used_up_at_ms(&row, 5_000), Some(11_000));
        assert_eq!(used_up_at_ms(&v1::QuotaLine { remaining: Some(0), ..row.clone() }, 5_000), Some(5_000));
        assert_eq!(used_up_at_ms(&row, 1_999), None);
        for lasts in [
            v1::QuotaLine { reset_at_ms: Some(11_000), ..row.clone() },
            v1::QuotaLine { remaining: Some(u64::MAX), ..row.clone() },
            v1::QuotaLine { epoch_start_ms: None, ..row.clone() },
            v1::QuotaLine { reset_at_ms: None, ..row.clone() },
            v1::QuotaLine { remaining: None, ..row.clone() },
            v1::QuotaLine { used: 0, held: 0, ..row.clone() },
        ] {
            assert_eq!(used_up_at_ms(&lasts, 5_000), None);
        }
    }
}
