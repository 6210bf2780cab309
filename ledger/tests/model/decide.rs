//! Decisions of the naive model: the legs of a request, whether a limit refuses, and the tier.

use holdfast_ledger::answer::{Reason, Tier};
use holdfast_ledger::command::Request;
use holdfast_ledger::plan::{Limit, Plan, Rollout, RolloutBy, Route, Rule};
use holdfast_ledger::record::Lane;
use holdfast_ledger::{Amounts, OtherNames, Unit};

use crate::lineage::Balance;
use crate::subject::Subject;

/// The first route of the plan that fits a request.
pub fn route_of<'a>(plan: &'a Plan, request: &Request, other_names: &OtherNames) -> Option<&'a Route> {
    let subjects = Subject::of_request(request).under_each_name(other_names);
    plan.routes.iter().find(|route| subjects.iter().any(|subject| subject.fits(&route.matches)))
}

/// The lane of a request. Its subject is hashed, and the range of the hash is divided into 100 equal parts.
pub fn lane_of(route: &Route, request: &Request) -> Lane {
    let (percent, with_user) = match route.rollout {
        Rollout::Shadow => return Lane::Shadow,
        Rollout::Enforce => return Lane::Enforced,
        Rollout::Percent { percent, by } => (percent, by == RolloutBy::User),
    };
    let mut parts = vec!["holdfast.rollout.v1", route.name.as_str(), request.tenant.as_str()];
    parts.extend(request.user.as_ref().filter(|_| with_user).map(|user| user.as_str()));
    let hash = u128::from(xxhash_rust::xxh3::xxh3_64(parts.join("\0").as_bytes()));
    // The first hash outside the share.
    let end = (u128::from(percent) << 64).div_ceil(100);
    if hash < end { Lane::Enforced } else { Lane::Shadow }
}

/// The usage per reserved unit. If it was not reported: as held for requests, 0 for other units. Always 0 for slots.
pub fn actual_of(reserved: Amounts, said: Amounts) -> Amounts {
    let mut actual = Amounts::NONE;
    for (unit, held) in reserved.iter() {
        let used = match unit {
            Unit::Slots => 0,
            Unit::Requests => said.get(unit).unwrap_or(held),
            Unit::Tokens | Unit::Micros => said.get(unit).unwrap_or(0),
        };
        actual.set(unit, Some(used));
    }
    actual
}

/// The order of reporting: frozen, never fits, debt, then the kinds.
pub fn reason_rank(reason: Reason) -> u8 {
    match reason {
        Reason::Frozen => 0,
        Reason::NeverFits => 1,
        Reason::Debt => 2,
        Reason::Held | Reason::Spent => 3,
    }
}

/// Whether a limit refuses an amount, and why.
pub fn hit(balance: &Balance, amount: u64) -> Option<Reason> {
    let requested = i128::from(amount);
    if matches!(balance.rule.as_ref()?, Rule::Unlimited { .. }) {
        return None;
    }
    let most_ever = balance.most_ever;
    if balance.debt == 0 && requested <= balance.available {
        None
    } else if requested > most_ever.max(balance.available) {
        Some(Reason::NeverFits)
    } else if balance.debt > 0 {
        Some(Reason::Debt)
    } else if balance.available + balance.held >= requested {
        Some(Reason::Held)
    } else {
        Some(Reason::Spent)
    }
}

/// The tier by a limit's ladder. The balance holds the request, which needs at least `least`.
pub fn tier_of(limit: &Limit, balance: &Balance, least: u64) -> Tier {
    let (Some(ladder), false) = (limit.ladder, matches!(balance.rule, Some(Rule::Unlimited { .. }))) else {
        return Tier::Normal;
    };
    let is_budget = balance.epoch.is_some() && matches!(limit.unit, Unit::Tokens | Unit::Micros);
    let held = if is_budget { least.into() } else { balance.held };
    let share = 100 * (held + balance.spent + balance.earlier_repaid);
    // A limit that gives nothing counts as used up.
    let reaches = |percent: u8| balance.gives <= 0 || share >= i128::from(percent) * balance.gives;
    if reaches(ladder.degrade_percent) {
        Tier::DegradedHeavy
    } else if reaches(ladder.alert_percent) {
        Tier::DegradedLight
    } else {
        Tier::Normal
    }
}
