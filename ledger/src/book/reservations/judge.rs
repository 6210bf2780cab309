//! Decides whether a request fits all its lineages. If it fits, the result is its quota tier. If not, the result names
//! one limit, and says how long to wait. Nothing is changed here.

use crate::answer::{Reason, Refusal, Rejection, Tier};
use crate::book::accounts::lineage::LineageOutput;
use crate::book::accounts::lineage::roll::compute_idle_carry_over;
use crate::book::plans::calendars::Calendars;
use crate::command::Request;
use crate::exact::Exact;
use crate::ids::LimitId;
use crate::limits::{BOOSTS_PER_LINEAGE_MAX, LIMITS_PER_PLAN_MAX, SLOT_RETRY_MS};
use crate::plan::{Ladder, Level, Rule};
use crate::record::{Freeze, FreezeCause, Header, LimitKind, Lineage};
use crate::rules::{BOOST_GRANTS, DEGRADED_REFUSALS, LONG_WAITS, SPENT_TIERS};
use crate::unit::{Amounts, Unit};

/// What a request needs of one lineage.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LineageRequest<'a> {
    /// The lineage, replayed to now.
    pub(crate) lineage: &'a Lineage,
    /// The amount; `None`: the request does not name the unit, so only the lineage's debt matters.
    pub(crate) amount: Option<u64>,
    /// The least that the request accepts, if `amount` may be more than that.
    pub(crate) minimum: Option<u64>,
    /// What open reservations of the running epoch hold on the lineage's earlier accounts.
    pub(crate) held_before: u128,
}

impl<'a> LineageRequest<'a> {
    pub(crate) fn new(lineage: &'a Lineage, amount: Option<u64>, held_before: u128) -> Self {
        LineageRequest { lineage, amount, minimum: None, held_before }
    }
}

/// The refusal of one limit.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LimitRefusal {
    reason: Reason,
    reset_at_ms: Option<u64>,
    retry_at_ms: Option<u64>,
}

/// Order of reporting: the reason's class, then the kind of limit, then the breadth of the scope, then the id.
type Rank<'a> = (u8, LimitKind, (u8, &'a str), &'a LimitId);

/// The tier of an admission, or the rejection to report. The named limit is the first in the prescribed order; the wait is the
/// longest over all limits that refuse, because a shorter one would be too early.
pub(crate) fn judge<'a>(
    requests: impl Iterator<Item = LineageRequest<'a>> + Clone,
    freeze: Option<&Freeze>,
    now_ms: u64,
    header: &Header,
    calendars: &Calendars,
) -> Result<Tier, Refusal> {
    let generation = header.generation;
    if let Some(freeze) = freeze {
        return Err(Refusal::Rejected(build_freeze_rejection(freeze, generation, requests)));
    }
    let mut tier = Tier::Normal;
    let mut first: Option<(Rank<'a>, LimitRefusal, &'a Lineage)> = None;
    // The latest retry time of all refusing limits. It becomes `None` if any of them has no retry time.
    let mut retry_at_ms = Some(0);
    let mut may_degrade = header.rules_version >= DEGRADED_REFUSALS;
    for request in requests.clone() {
        match judge_one(&request, now_ms, calendars) {
            Ok(()) if request.amount.is_none() => {}
            Ok(()) => tier = tier.max(compute_tier(&request, header.rules_version)),
            Err(refusal) => {
                let lineage = request.lineage;
                retry_at_ms = retry_at_ms.zip(refusal.retry_at_ms).map(|(a, b): (u64, u64)| a.max(b));
                may_degrade &= refusal.reason == Reason::Spent && is_money_with_ladder(lineage);
                let rank = (
                    reason_rank(refusal.reason),
                    lineage.kind,
                    lineage.key.refusal_order(),
                    &lineage.key.limit,
                );
                if first.as_ref().is_none_or(|(known, ..)| rank < *known) {
                    first = Some((rank, refusal, lineage));
                }
            }
        }
    }
    let Some((_, refusal, lineage)) = first else { return Ok(tier) };
    if requests.clone().any(|request| gives_less_later(request.lineage)) {
        let may_refuse_later = requests.filter(|request| {
            header.rules_version < LONG_WAITS
                || (request.amount.is_some() && gives_less_later(request.lineage))
        });
        retry_at_ms =
            retry_at_ms.and_then(|at_ms| find_time_when_all_fit(may_refuse_later, at_ms, calendars));
    }
    let rejection = Rejection {
        generation,
        limit: lineage.key.limit.clone(),
        level: lineage.key.level(),
        unit: lineage.unit,
        reason: refusal.reason,
        reset_at_ms: refusal.reset_at_ms,
        retry_after_ms: retry_at_ms.map(|at| at.saturating_sub(now_ms)),
        may_degrade,
    };
    Err(build_refusal(lineage, rejection))
}

/// A budget without a ladder is a hard stop.
fn is_money_with_ladder(lineage: &Lineage) -> bool {
    lineage.kind == LimitKind::Total && lineage.unit == Unit::Micros && lineage.ladder.is_some()
}

pub(crate) fn build_refusal(lineage: &Lineage, rejection: Rejection) -> Refusal {
    if lineage.key.has_labels() {
        Refusal::RejectedFor { rejection, lineage: std::sync::Arc::clone(&lineage.key) }
    } else {
        Refusal::Rejected(rejection)
    }
}

/// Whether an amount that fits now may no longer fit later, even if nothing happens. A boost may end, or the running epoch may
/// have been given more than later ones will be, by an operator or under an earlier rule.
fn gives_less_later(lineage: &Lineage) -> bool {
    let later = match lineage.rule {
        Some(Rule::Period { carry_over, .. }) if lineage.epoch_end_ms.is_some() => {
            lineage.limit().map(|limit| limit.plus(u128::from(carry_over)))
        }
        _ => None,
    };
    later.is_some_and(|most| lineage.current.columns.available.minus(lineage.available_credits()) > most)
        || lineage.next_boost_end_ms().is_some()
}

/// The first instant from `at_ms` on at which all requests fit. Before `at_ms` some limit refuses. A limit that fits
/// now may refuse by then, which makes the wait longer or endless. `None`: never, or past the known epoch bounds.
fn find_time_when_all_fit<'a>(
    requests: impl Iterator<Item = LineageRequest<'a>> + Clone,
    mut at_ms: u64,
    calendars: &Calendars,
) -> Option<u64> {
    // Each further round begins after the end of another boost.
    for _ in 0..=LIMITS_PER_PLAN_MAX * BOOSTS_PER_LINEAGE_MAX {
        let mut later_ms = at_ms;
        // Concurrency caps are skipped: their wait is only a fixed guess.
        for request in requests.clone().filter(|request| request.lineage.kind != LimitKind::Concurrency) {
            let lineage = &project_idle_lineage(request.lineage, at_ms, calendars)?;
            if let Err(refusal) = judge_one(&LineageRequest { lineage, ..request }, at_ms, calendars) {
                later_ms = later_ms.max(refusal.retry_at_ms?);
            }
        }
        if later_ms == at_ms {
            return Some(at_ms);
        }
        at_ms = later_ms;
    }
    None
}

/// The rejection by a freeze. After a breach it names the limit that was breached. An operator's freeze names the
/// narrowest limit whose unit is requested. Limits of other units do not count, because they are judged only if the
/// book has their lineage, and that must not change the answer. If there is no limit, the rejection names the route.
fn build_freeze_rejection<'a>(
    freeze: &Freeze,
    generation: u64,
    requests: impl Iterator<Item = LineageRequest<'a>>,
) -> Rejection {
    let (limit, level, unit) = match &freeze.cause {
        FreezeCause::Breach { limit, level, unit, .. } => (limit.clone(), *level, *unit),
        FreezeCause::Operator { .. } => {
            let with_amount = requests.filter(|request| request.amount.is_some());
            let keys = with_amount.map(|request| (&request.lineage.key, request.lineage.unit));
            match keys.min_by_key(|&(key, _)| (std::cmp::Reverse(key.level()), &key.limit)) {
                Some((key, unit)) => (key.limit.clone(), key.level(), unit),
                None => (LimitId::from(&freeze.scope.route), Level::Tenant, Unit::Requests),
            }
        }
    };
    let reset_at_ms = None;
    let retry_after_ms = None;
    Rejection {
        generation,
        limit,
        level,
        unit,
        reason: Reason::Frozen,
        reset_at_ms,
        retry_after_ms,
        may_degrade: false,
    }
}

fn reason_rank(reason: Reason) -> u8 {
    match reason {
        Reason::Frozen => 0,
        Reason::NeverFits => 1,
        Reason::Debt => 2,
        Reason::Held | Reason::Spent => 3,
    }
}

fn judge_one(request: &LineageRequest<'_>, now_ms: u64, calendars: &Calendars) -> Result<(), LimitRefusal> {
    let (reason, (reset_at_ms, retry_at_ms)) = match find_refusal_reason(request) {
        None => return Ok(()),
        Some(Reason::NeverFits) => (Reason::NeverFits, (None, None)),
        Some(reason) => (
            reason,
            compute_reset_and_retry(request.lineage, request.amount.unwrap_or(0).into(), now_ms, calendars),
        ),
    };
    Err(LimitRefusal { reason, reset_at_ms, retry_at_ms })
}

/// Why a lineage refuses its part of a request. `None`: it fits.
#[inline]
pub(crate) fn find_refusal_reason(request: &LineageRequest<'_>) -> Option<Reason> {
    let lineage = request.lineage;
    let amount = u128::from(request.amount.unwrap_or(0));
    let available = lineage.current.columns.available;
    if lineage.is_unlimited() || (lineage.debt == 0 && amount <= available) {
        return None;
    }
    let held = lineage.current.columns.reserved.plus(request.held_before).plus(lineage.in_open_shards());
    Some(if amount > available && amount > max_single_amount(lineage) {
        Reason::NeverFits
    } else if lineage.debt > 0 {
        Reason::Debt
    } else if amount <= available.plus(held) {
        Reason::Held
    } else {
        Reason::Spent
    })
}

/// What a request must get if it refuses to be shortened by a rate: see [`crate::capacity::ReserveOptions::full_rate`].
pub(crate) fn amounts_at_full_rate<'a>(
    request: &Request,
    lineages: impl Iterator<Item = &'a Lineage>,
) -> Amounts {
    let mut amounts = request.amounts_asked();
    for lineage in lineages.filter(|lineage| !lineage.is_unlimited()) {
        let Some((wanted, least)) = amounts.get(lineage.unit).zip(request.minimum.get(lineage.unit)) else {
            continue;
        };
        // A budget reduces the amount to what it has now. Other limits reduce it only to what they can ever give.
        let most = match lineage.kind {
            LimitKind::Total => lineage.clamp_to_available(wanted),
            _ => u64::try_from(max_single_amount(lineage)).unwrap_or(u64::MAX),
        };
        amounts.set(lineage.unit, Some(wanted.min(most).max(least)));
    }
    amounts
}

/// The most that a limit can ever give at once.
pub(crate) fn max_single_amount(lineage: &Lineage) -> u128 {
    if let Some(bucket) = lineage.bucket() {
        return u128::from(bucket.burst);
    }
    let Some(limit) = lineage.limit() else { return u128::MAX };
    let carry_over = match lineage.rule {
        Some(Rule::Period { carry_over, .. }) => u128::from(carry_over),
        _ => 0,
    };
    // Operators' grants count while their epoch runs.
    limit.plus(carry_over).plus(lineage.available_credits()).max(lineage.allowance().unwrap_or(0))
}

/// When the limit resets, and the first instant at which the amount fits if nothing else happens.
fn compute_reset_and_retry(
    lineage: &Lineage,
    amount: u128,
    now_ms: u64,
    calendars: &Calendars,
) -> (Option<u64>, Option<u64>) {
    match &lineage.rule {
        Some(Rule::Bucket { .. }) => {
            let at = find_refill_time(lineage, amount, now_ms);
            (at, at)
        }
        Some(Rule::Period { .. }) => {
            (lineage.epoch_end_ms, find_time_when_total_fits(lineage, amount, calendars))
        }
        Some(Rule::Concurrency { .. }) => (None, Some(now_ms.saturating_add(SLOT_RETRY_MS))),
        Some(Rule::Unlimited { .. }) | None => (None, None),
    }
}

/// When a bucket, replayed to now, will have repaid its debt and hold an amount. `None`: never.
pub(crate) fn find_refill_time(lineage: &Lineage, wanted: u128, now_ms: u64) -> Option<u64> {
    let bucket = lineage.bucket().filter(|bucket| wanted <= u128::from(bucket.burst))?;
    let missing = lineage.debt.plus(wanted).saturating_sub(lineage.current.columns.available);
    if missing == 0 {
        return Some(now_ms);
    }
    // Counts in fractions: one unit is `per_ms` parts, and the bucket gains `amount` parts each ms.
    let parts = missing.checked_mul(u128::from(bucket.per_ms));
    let parts = parts.map(|parts| parts.saturating_sub(u128::from(lineage.refill_remainder)));
    let wait_ms = parts.filter(|_| bucket.amount > 0).map(|parts| parts.div_ceil(bucket.amount.into()));
    let at_ms = wait_ms.and_then(|wait_ms| now_ms.checked_add(u64::try_from(wait_ms).ok()?));
    // If a boost ends earlier, the bucket fills more slowly from then on and may hold less.
    let ended = lineage.next_boost_end_ms().filter(|end_ms| at_ms.is_none_or(|at_ms| *end_ms <= at_ms));
    match ended {
        None => at_ms,
        Some(end_ms) => {
            find_refill_time(&project_idle_lineage(lineage, end_ms, &Calendars::default())?, wanted, end_ms)
        }
    }
}

/// Projects a lineage to `at_ms`, assuming that no command changes it before then. `None`: past the known epoch bounds.
fn project_idle_lineage(lineage: &Lineage, at_ms: u64, calendars: &Calendars) -> Option<Lineage> {
    let mut passed = lineage.clone();
    // What is available after a boost depends on the rules version only if there are credits, and these came later.
    passed.advance(at_ms, BOOST_GRANTS, calendars, &mut LineageOutput::default()).ok()?;
    Some(passed)
}

/// When an idle period limit will have an amount available: at the end of the epoch before the one that can give it. `None`:
/// never, or past the known epoch bounds.
fn find_time_when_total_fits(lineage: &Lineage, amount: u128, calendars: &Calendars) -> Option<u64> {
    let Some(Rule::Period { calendar, carry_over, carry_debt, .. }) = &lineage.rule else { return None };
    let limit = lineage.limit()?;
    let carry_over = u128::from(*carry_over);
    let end_ms = lineage.epoch_end_ms?;
    let debt = if *carry_debt { lineage.debt } else { 0 };
    // Each epoch has the lasting credits besides its allowance.
    let lasting = lineage.available_credits();
    let available = lineage.current.columns.available.minus(lasting);
    let rolls =
        count_rolls_until_available(debt, available, limit, carry_over, amount.saturating_sub(lasting));
    let at_ms = rolls.and_then(|rolls| calendars.later_end_ms(calendar, end_ms, rolls.minus(1)));
    let Some(boost_end_ms) = lineage.next_boost_end_ms().filter(|end| at_ms.is_none_or(|at| *end <= at))
    else {
        return at_ms;
    };
    // After the end of a boost, epochs give less.
    let later = project_idle_lineage(lineage, boost_end_ms, calendars)?;
    if later.debt == 0 && amount <= later.current.columns.available {
        return Some(boost_end_ms);
    }
    find_time_when_total_fits(&later, amount, calendars)
}

/// The number of idle rolls until `amount` is available, at least 1; `None`: it never will be.
fn count_rolls_until_available(
    debt: u128,
    available: u128,
    limit: u128,
    carry_over: u128,
    amount: u128,
) -> Option<u128> {
    if limit == 0 {
        let carried = available.min(carry_over);
        return (debt == 0 && carried >= amount).then_some(1);
    }
    // In epoch `cleared` the last debt is repaid, and the next one has its whole grant.
    let cleared = debt.div_ceil(limit);
    if cleared > 0 && cleared.times(limit).minus(debt) >= amount {
        return Some(cleared);
    }
    let first = cleared.plus(1);
    let carried = compute_idle_carry_over(debt, available, limit, carry_over, first);
    // Each further idle epoch carries one more `limit` over, up to `carry_over`.
    let short = amount.saturating_sub(limit.plus(carried));
    (amount <= limit.plus(carry_over)).then(|| first.plus(short.div_ceil(limit)))
}

/// How full a lineage is after using `extra` more, as (used, allowed). `None`: the limit is unlimited, removed from the
/// plan, or 0. What gateways hold in open emergency shards does not count as used.
pub(crate) fn ratio(lineage: &Lineage, extra: u64) -> Option<(u128, u128)> {
    let extra = u128::from(extra);
    let fraction = match lineage.bucket() {
        Some(bucket) => {
            let burst = u128::from(bucket.burst);
            (burst.saturating_sub(lineage.current.columns.available).plus(lineage.debt).plus(extra), burst)
        }
        None => {
            let used = lineage.used().minus(lineage.in_open_shards() as i128);
            let used = u128::try_from(used).unwrap_or(0);
            (used.plus(extra).plus(lineage.earlier_repaid), lineage.allowance()?)
        }
    };
    (fraction.1 > 0).then_some(fraction)
}

/// Whether a ratio has reached a threshold.
#[inline]
pub(crate) fn reaches(percent: u8, (used, allowance): (u128, u128)) -> bool {
    // The usual case is fast: products of 64-bit numbers fit into 128 bits, so they need no overflow check.
    match (u64::try_from(used), u64::try_from(allowance)) {
        (Ok(used), Ok(allowance)) => {
            u128::from(used) * 100 >= u128::from(allowance).times(u128::from(percent))
        }
        _ => used.times(100) >= allowance.times(u128::from(percent)),
    }
}

/// The tier that a ladder gives for a ratio.
pub(crate) fn tier_for_ratio(ladder: &Ladder, ratio: (u128, u128)) -> Tier {
    // A plan's ladder never degrades before it alerts.
    if !reaches(ladder.alert_percent, ratio) {
        Tier::Normal
    } else if reaches(ladder.degrade_percent, ratio) {
        Tier::DegradedHeavy
    } else {
        Tier::DegradedLight
    }
}

/// The tier of a lineage with a request, or without one if that has no amount.
///
/// A hold of tokens or money is a worst case, and most of it soon returns. So it would degrade requests although little is spent.
pub(crate) fn compute_tier(request: &LineageRequest<'_>, rules_version: u32) -> Tier {
    let LineageRequest { lineage, amount, minimum, held_before } = *request;
    if rules_version < SPENT_TIERS || !lineage.alerts_ignore_holds(rules_version) {
        return tier_after_using(lineage, amount.unwrap_or(0));
    }
    let least = u128::from(minimum.or(amount).unwrap_or(0));
    let spent = lineage.alert_ratio(held_before, rules_version);
    choose_tier(lineage, spent.map(|(spent, allowance)| (spent.plus(least), allowance)))
}

/// The tier of a lineage if all that is held, and `extra` more, counts as used.
pub(crate) fn tier_after_using(lineage: &Lineage, extra: u64) -> Tier {
    choose_tier(lineage, ratio(lineage, extra))
}

fn choose_tier(lineage: &Lineage, ratio: Option<(u128, u128)>) -> Tier {
    match (&lineage.ladder, ratio) {
        (Some(ladder), Some(ratio)) => tier_for_ratio(ladder, ratio),
        // A limit that gives nothing counts as used up.
        (Some(_), None) if lineage.allowance() == Some(0) => Tier::DegradedHeavy,
        _ => Tier::Normal,
    }
}
