//! Makes the status of each descriptor in a response to Envoy. A status can show only one limit and its remaining
//! amount, so this file chooses the limit that fits each descriptor best.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::admission::engine::policy::ApplicableLimit;
use holdfast_client::{Amounts, Labels};
use holdfast_proto::figures::room;
use holdfast_proto::ledger;
use holdfast_proto::ledger::answer::Rejection;
use holdfast_proto::ledger::plan::{Level, Limit, Period, Shape};

use super::api::service::ratelimit::v3::rate_limit_response::rate_limit::Unit;
use super::api::service::ratelimit::v3::rate_limit_response::{Code, DescriptorStatus, RateLimit};

/// What a descriptor is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DescriptorSubject {
    /// The narrowest level that it names.
    pub(super) level: Level,
    /// The unit that it counts.
    pub(super) unit: ledger::Unit,
    /// Its entries that are labels.
    pub(super) labels: Labels,
}

/// A refusal by a limit.
#[derive(Clone, Copy)]
pub(super) struct LimitRefusal<'a> {
    pub(super) rejection: &'a Rejection,
    /// `None` if the gateway's plan lacks it.
    pub(super) limit: Option<&'a Limit>,
    /// What the request has asked for.
    pub(super) requested: Amounts,
}

impl DescriptorSubject {
    /// A sort key that is smaller the better this descriptor fits a limit. In order of importance, the best descriptor
    /// has the most labels of the limit, is not wider than the limit's level, counts the same unit, has the fewest
    /// other labels, and has the widest level. The levels from wide to narrow are global, tenant and user.
    fn distance(&self, level: Level, unit: ledger::Unit, limit: Option<&Limit>) -> impl Ord + use<> {
        let uses = |name: &str| {
            limit.is_some_and(|limit| {
                limit.labels.iter().any(|label| label == name) || limit.audience.labels.contains_key(name)
            })
        };
        let shared_labels = self.labels.iter().filter(|(name, _)| uses(name)).count();
        (
            Reverse(shared_labels),
            self.level < level,
            self.unit != unit,
            self.labels.iter().count() - shared_labels,
            self.level,
            self.unit,
        )
    }
}

/// Returns one status for each descriptor.
///
/// Each limit is reported by the descriptors that have its labels, its level and its unit. If there are none, the next narrower
/// level reports it. So with `[tenant]` and `[tenant, user]`, each reports its own limits, and a single `[tenant, user]` reports
/// both. If a descriptor has several limits, its status shows the one that refused, else the one with the least left. A refusal by
/// a limit of a unit that no descriptor counts is reported by the descriptors of its level.
pub(super) fn statuses(
    shown: &[DescriptorSubject],
    counted: &[ApplicableLimit<'_>],
    refused: Option<LimitRefusal<'_>>,
    now_ms: u64,
) -> Vec<DescriptorStatus> {
    // Many descriptors show the same, so each status is made once.
    let distinct_subjects: BTreeSet<&DescriptorSubject> = shown.iter().collect();
    let nearest =
        |level, unit, limit| distinct_subjects.iter().map(|kind| kind.distance(level, unit, limit)).min();

    // For the refusal and for each limit, find the distance to the descriptor that fits it best.
    let refusing = refused.map(|LimitRefusal { rejection, limit, .. }| {
        let level = limit.map_or(rejection.level, |limit| limit.scope.level);
        (rejection, level, limit, nearest(level, rejection.unit, limit))
    });
    let best_distances: Vec<_> = counted
        .iter()
        .map(|ApplicableLimit { limit, .. }| nearest(limit.scope.level, limit.unit, Some(limit)))
        .collect();

    // The ledger names only the widest limit that refuses. Descriptors with labels are not wider or narrower than each
    // other, so each limit with labels is also shown as refusing if it has less left than the request needs.
    let refuses_too = |ApplicableLimit { limit, line }: &&ApplicableLimit<'_>| {
        let requested = refused.and_then(|refused| refused.requested.get(limit.unit));
        let has_labels = !limit.labels.is_empty() || !limit.audience.labels.is_empty();
        has_labels && line.remaining.zip(requested).is_some_and(|(left, requested)| left < requested)
    };

    let status = |subject: &DescriptorSubject| {
        // The descriptors that fit the refusing limit best show the refusal.
        if let Some((refusal, level, limit, nearest)) = &refusing
            && *nearest == Some(subject.distance(*level, refusal.unit, *limit))
        {
            let refusing_limit = counted.iter().find(|counted| counted.limit.id == refusal.limit);
            let reset_at_ms =
                refusal.reset_at_ms.or(refusing_limit.and_then(|counted| counted.line.reset_at_ms));
            return make_status(Code::OverLimit, refusing_limit, 0, reset_at_ms, now_ms);
        }

        // Any other descriptor shows the tightest of the limits that it fits best.
        let assigned_limits =
            counted.iter().zip(&best_distances).filter(|(ApplicableLimit { limit, line }, nearest)| {
                limit.unit == subject.unit
                    && line.limit.is_some()
                    && **nearest == Some(subject.distance(limit.scope.level, limit.unit, Some(limit)))
            });
        let assigned_limits = assigned_limits.map(|(counted, _)| counted);
        let (code, tightest) = match assigned_limits.clone().find(refuses_too) {
            Some(over) => (Code::OverLimit, Some(over)),
            None => (Code::Ok, assigned_limits.min_by_key(|counted| room(counted.line))),
        };
        make_status(code, tightest, u32::MAX, tightest.and_then(|counted| counted.line.reset_at_ms), now_ms)
    };

    let statuses: BTreeMap<_, _> =
        distinct_subjects.iter().map(|subject| (*subject, status(subject))).collect();
    shown.iter().map(|subject| statuses[subject].clone()).collect()
}

/// `otherwise` is the remaining amount if no limit is shown.
fn make_status(
    code: Code,
    counted: Option<&ApplicableLimit<'_>>,
    otherwise: u32,
    reset_at_ms: Option<u64>,
    now_ms: u64,
) -> DescriptorStatus {
    let current_limit = |ApplicableLimit { limit, line }: &ApplicableLimit<'_>| RateLimit {
        requests_per_unit: clamp_to_u32(line.limit.unwrap_or(u64::MAX)),
        unit: unit(&limit.shape).into(),
        name: limit.id.to_string(),
    };
    DescriptorStatus {
        code: code.into(),
        current_limit: counted.map(current_limit),
        limit_remaining: counted
            .map_or(otherwise, |counted| clamp_to_u32(counted.line.remaining.unwrap_or(u64::MAX))),
        duration_until_reset: reset_at_ms.map(|at_ms| duration(at_ms.saturating_sub(now_ms))),
    }
}

/// The protocol has 32 bits. Larger amounts are more than any request asks for.
fn clamp_to_u32(amount: u64) -> u32 {
    u32::try_from(amount).unwrap_or(u32::MAX)
}

fn duration(ms: u64) -> prost_types::Duration {
    let nanos = (ms % 1_000) as i32 * 1_000_000;
    prost_types::Duration { seconds: i64::try_from(ms / 1_000).unwrap_or(i64::MAX), nanos }
}

/// The period of a limit, as the protocol names it.
fn unit(shape: &Shape) -> Unit {
    let seconds = match shape {
        Shape::Concurrency => return Unit::Unknown,
        Shape::Bucket { per_ms } if per_ms % 1_000 != 0 => return Unit::Unknown,
        Shape::Bucket { per_ms } => per_ms / 1_000,
        Shape::Period { calendar, .. } => match calendar.period {
            Period::Seconds(seconds) => seconds.into(),
            Period::Days(days) => u64::from(days) * 86_400,
            Period::Hour => return Unit::Hour,
            Period::Day => return Unit::Day,
            Period::Week(_) => return Unit::Week,
            Period::Month(_) | Period::Anchored { months: 1, .. } => return Unit::Month,
            Period::Year(_) | Period::Anchored { .. } => return Unit::Year,
            Period::Lifetime => return Unit::Unknown,
        },
    };
    match seconds {
        1 => Unit::Second,
        60 => Unit::Minute,
        3_600 => Unit::Hour,
        86_400 => Unit::Day,
        604_800 => Unit::Week,
        _ => Unit::Unknown,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_proto::ledger::answer::Reason;
    use holdfast_proto::ledger::plan::Plan;
    use holdfast_proto::v1::QuotaLine;

    use super::*;

    const PLAN: &str = "
schema: admissionBudget.v1
routes: [{ name: http }]
limits:
  everybody: { scope: global, unit: requests, bucket: { amount: 100 } }
  month: { scope: tenant, unit: requests, period: { limit: 30_000_000_000, every: month } }
  minute: { scope: tenant, unit: requests, bucket: { amount: 10, per: 60s } }
  second: { scope: user, unit: requests, bucket: { amount: 5 } }
  tokens: { scope: user, unit: tokens, period: { limit: 10, every: 30d } }
";

    /// Quota rows: limit id, limit and what is left.
    fn lines(left: &[(&str, u64, u64)]) -> Vec<QuotaLine> {
        let line = |(id, limit, remaining): &(&str, u64, u64)| QuotaLine {
            limit_id: (*id).into(),
            limit: Some(*limit),
            remaining: Some(*remaining),
            reset_at_ms: Some(61_500),
            ..QuotaLine::default()
        };
        left.iter().map(line).collect()
    }

    fn counted<'a>(plan: &'a Plan, lines: &'a [QuotaLine]) -> Vec<ApplicableLimit<'a>> {
        let of = |line: &'a QuotaLine| plan.limit(&line.limit_id.parse().unwrap()).unwrap();
        lines.iter().map(|line| ApplicableLimit { limit: of(line), line }).collect()
    }

    /// Descriptors that count requests.
    fn of_requests(levels: &[Level]) -> Vec<DescriptorSubject> {
        levels.iter().map(|level| shown(*level, ledger::Unit::Requests)).collect()
    }

    fn shown(level: Level, unit: ledger::Unit) -> DescriptorSubject {
        DescriptorSubject { level, unit, labels: Labels::NONE }
    }

    fn rejection(limit: &str, level: Level) -> Rejection {
        Rejection {
            generation: 1,
            limit: limit.parse().unwrap(),
            level,
            unit: ledger::Unit::Requests,
            reason: Reason::Spent,
            reset_at_ms: Some(4_000),
            retry_after_ms: Some(3_000),
            may_degrade: false,
        }
    }

    /// Code, limit and remaining amount of each status.
    fn names(statuses: &[DescriptorStatus]) -> Vec<(Code, &str, u32)> {
        let mut named = Vec::new();
        for status in statuses {
            let limit = status.current_limit.as_ref().map_or("", |limit| &limit.name);
            named.push((status.code(), limit, status.limit_remaining));
        }
        named
    }

    #[test]
    fn each_descriptor_tells_of_the_limits_that_it_names() {
        let plan = Plan::parse(PLAN).unwrap();
        let lines = lines(&[
            ("month", 30_000_000_000, 29_000_000_000),
            ("minute", 10, 1),
            ("second", 5, 4),
            ("tokens", 10, 0),
        ]);
        let counted = counted(&plan, &lines);
        let told = |levels: &[Level]| statuses(&of_requests(levels), &counted, None, 1_000);
        let both = told(&[Level::User, Level::Tenant]);
        assert_eq!(names(&both), [(Code::Ok, "second", 4), (Code::Ok, "minute", 1)]);
        assert_eq!(
            both[0].duration_until_reset,
            Some(prost_types::Duration { seconds: 60, nanos: 500_000_000 })
        );
        assert_eq!(
            names(&told(&[Level::User])),
            [(Code::Ok, "minute", 1)],
            "a single descriptor reports all limits"
        );
        let tokens = [shown(Level::User, ledger::Unit::Requests), shown(Level::User, ledger::Unit::Tokens)];
        let by_unit = statuses(&tokens, &counted, None, 1_000);
        assert_eq!(names(&by_unit), [(Code::Ok, "minute", 1), (Code::Ok, "tokens", 0)]);
        let with_route = told(&[Level::Global, Level::User]);
        assert_eq!(names(&with_route), [(Code::Ok, "", u32::MAX), (Code::Ok, "minute", 1)]);
    }

    #[test]
    fn who_speaks_for_the_limit_that_refused_is_over_it() {
        let plan = Plan::parse(PLAN).unwrap();
        let lines = lines(&[("minute", 10, 2), ("second", 5, 0)]);
        let counted = counted(&plan, &lines);
        let told = |levels: &[Level], limit: &str, level| {
            let refused =
                LimitRefusal { rejection: &rejection(limit, level), limit: None, requested: Amounts::NONE };
            statuses(&of_requests(levels), &counted, Some(refused), 1_000)
        };
        let both = [Level::Tenant, Level::User];
        let by_user = told(&both, "second", Level::User);
        assert_eq!(names(&by_user), [(Code::Ok, "minute", 2), (Code::OverLimit, "second", 0)]);
        assert_eq!(by_user[1].duration_until_reset, Some(prost_types::Duration { seconds: 3, nanos: 0 }));
        assert_eq!(names(&told(&both, "minute", Level::Tenant))[0], (Code::OverLimit, "minute", 2));
        // A tenant may not see the figures of a global limit.
        assert_eq!(names(&told(&both, "everybody", Level::Global))[0], (Code::OverLimit, "", 0));
        assert_eq!(names(&told(&[Level::User], "minute", Level::Tenant)), [(Code::OverLimit, "minute", 2)]);
    }

    #[test]
    fn amounts_saturate_and_units_are_the_protocols() {
        let plan = Plan::parse(PLAN).unwrap();
        let lines = lines(&[("month", 30_000_000_000, 25_000_000_000)]);
        let told = statuses(&of_requests(&[Level::Tenant]), &counted(&plan, &lines), None, 0);
        let limit = told[0].current_limit.as_ref().unwrap();
        assert_eq!((limit.requests_per_unit, told[0].limit_remaining), (u32::MAX, u32::MAX));
        let unit_of = |id: &str| unit(&plan.limit(&id.parse().unwrap()).unwrap().shape);
        let units = ["second", "minute", "month", "tokens"].map(unit_of);
        assert_eq!(units, [Unit::Second, Unit::Minute, Unit::Month, Unit::Unknown]);
    }
}
