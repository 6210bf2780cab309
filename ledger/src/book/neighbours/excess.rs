//! Checks usage that is larger than its reservation, before it is booked. It finds a breach, and the excess that shared
//! limits book as disputed. So one wrong number cannot use up a limit for everybody.
//!
//! A limit is *shared* if it is wider than the booking's subject: a global one, a group's, or a tenant's if the
//! request names a user. Labels do not narrow this: the account of a project or a run is its tenant's.

use crate::answer::LegReceipt;
use crate::book::{Book, BookReservation};
use crate::dispute::Excess;
use crate::exact::Exact;
use crate::plan::OtherNames;
use crate::plan::{Level, Route};
use crate::record::{FreezeScope, Lane, Leg, Lineage};
use crate::rules::{DISPUTES, NARROW_FREEZES};
use crate::unit::{Amounts, Unit, saturate};

/// Usage past a maximum of the plan.
pub(crate) struct Breach {
    pub(crate) unit: Unit,
    /// The leg whose maximum debt is passed. `None`: the execution hard cap is passed.
    pub(crate) leg: Option<Leg>,
    /// False if others have probably made the debt.
    pub(crate) freezes: bool,
}

/// How much more a lineage can book until its debt is over `debt_max`. `None`: it never has debt.
fn room_until_debt_max(lineage: &Lineage, debt_max: u128) -> Option<u128> {
    (!lineage.is_unlimited())
        .then(|| lineage.current.columns.available.plus(debt_max).saturating_sub(lineage.debt))
}

/// As [`room_until_debt_max`], for the maximum debt of the plan. `None` also if the plan has no maximum.
fn room_until_breach(lineage: &Lineage, route: &Route) -> Option<u128> {
    room_until_debt_max(lineage, lineage.overdraft_max.or(route.debt_max.get(lineage.unit))?.into())
}

/// What a limit gives in an epoch or in the time of its rate.
fn amount_per_period(lineage: &Lineage) -> Option<u128> {
    lineage.bucket().map(|bucket| bucket.amount.into()).or(lineage.limit())
}

impl Book {
    /// The route whose maximums apply to a booking. They guard against callers, so none applies to an operator's report.
    #[inline]
    fn find_route_for_maximums(&self, row: &BookReservation) -> Option<&Route> {
        let is_operators =
            row.extras.as_ref().is_some_and(|extras| extras.reported && extras.resolved_by.is_some());
        if is_operators || row.hold.named.upstream().is_some() {
            return None;
        }
        self.find_admitted_route(row)
    }

    /// The breach that booking `actual` would be. The lineages must be touched. `before`: the usage that a correction replaces.
    pub(crate) fn find_breach(
        &self,
        row: &BookReservation,
        actual: &Amounts,
        before: Option<&Amounts>,
    ) -> Option<Breach> {
        let route = self.find_route_for_maximums(row)?;
        let grew = |unit: Unit, amount: u64| {
            before.is_none_or(|before| before.get(unit).is_none_or(|before| amount > before))
        };
        let over_cap = actual.iter().find(|(unit, amount)| {
            grew(*unit, *amount) && route.execution_max.get(*unit).is_some_and(|cap| *amount > cap)
        });
        if let Some((unit, _)) = over_cap {
            return Some(Breach { unit, leg: None, freezes: true });
        }
        let breaches = row.each_leg_but_rates().filter_map(|(leg, of)| {
            let booked = before.map_or(Some(leg.amount), |before| before.get(of.unit)).unwrap_or(0);
            let over = actual.get(of.unit)?.checked_sub(booked).filter(|over| *over > 0)?;
            let lineage = self.lineages.get(leg.lineage);
            // An overrun of at most the booked amount causes no freeze on a global limit that is in debt already.
            // Otherwise one tenant could fill the debt of that limit, and the next small overrun would freeze another
            // tenant.
            let is_innocent = self.header.rules_version >= NARROW_FREEZES
                && of.level == Level::Global
                && lineage.debt > 0
                && over <= booked;
            let breach = Breach { unit: of.unit, leg: Some(leg), freezes: !is_innocent };
            (u128::from(over) > room_until_breach(lineage, route)?).then_some(breach)
        });
        // Prefers a breach that freezes.
        breaches.min_by_key(|breach| !breach.freezes)
    }

    /// The part of the usage beyond `booked` that shared limits dispute. The lineages must be touched.
    #[inline]
    pub(crate) fn find_excess(&self, row: &BookReservation, actual: &Amounts, booked: &Amounts) -> Excess {
        let is_over = actual.iter().any(|(unit, used)| used > booked.get(unit).unwrap_or(0));
        // The shadow lane refuses nobody, so nobody needs protection there.
        if is_over && self.header.rules_version >= DISPUTES && row.lane() == Lane::Enforced {
            self.excess_of_overrun(row, actual, booked)
        } else {
            Excess::NONE
        }
    }

    /// For each shared level and unit, the excess is the overrun minus the smallest *room*: the overrun that is still
    /// plausible. Each limit's maximum debt gives a room, and so does the route's `execution_max`. A frozen subject has
    /// no room. Without any such bound, nothing is disputed.
    fn excess_of_overrun(&self, row: &BookReservation, actual: &Amounts, booked: &Amounts) -> Excess {
        let Some(route) = self.find_route_for_maximums(row) else { return Excess::NONE };
        let is_frozen = self.is_subject_frozen(row);
        // What a gateway has measured or an operator has stated is real, so its own tenant pays for it.
        let is_real =
            row.is_run_by_gateway() || row.extras.as_ref().is_some_and(|extras| extras.resolved_by.is_some());
        let is_tenant_shared = row.hold.subject.user.is_some() && !is_real;
        Excess::from_fn(|level, unit| {
            let used = actual.get(unit).unwrap_or(0);
            let booked = booked.get(unit).unwrap_or(0);
            let legs = || row.each_leg_but_rates().filter(move |(_, of)| of.unit == unit);
            let is_shared = level == Level::Global || is_tenant_shared;
            if used <= booked || !is_shared || !legs().any(|(leg, _)| self.leg_owner(&leg) == level) {
                return 0;
            }
            let execution_max = route.execution_max.get(unit);
            let debt_max = route.debt_max.get(unit);
            let room_of = |(leg, _): (Leg, &LegReceipt)| {
                let lineage = self.lineages.get(leg.lineage);
                // If the route has no `debt_max`, a narrower limit's amount for one period serves as its maximum debt.
                let by_amount = amount_per_period(lineage)
                    .filter(|_| debt_max.is_none() && lineage.key.owner() > level)
                    .and_then(|amount| match execution_max {
                        None => room_until_debt_max(lineage, amount),
                        // The cap bounds one booking. This bounds many that are just under it.
                        Some(_) => (lineage.debt > amount).then_some(0),
                    });
                by_amount.into_iter().chain(room_until_breach(lineage, route)).min()
            };
            let rooms = legs().filter_map(room_of).map(saturate);
            let rooms = rooms
                .chain(execution_max.map(|cap| cap.saturating_sub(booked)))
                .chain(is_frozen.then_some(0));
            rooms.min().map_or(0, |room| used.minus(booked).saturating_sub(room))
        })
    }

    /// Whether a freeze covers the request of a reservation. The book knows its model and region if a limit is keyed by them.
    fn is_subject_frozen(&self, row: &BookReservation) -> bool {
        if self.freezes.is_empty() {
            return false;
        }
        let keys = || row.each_leg().map(|leg| &self.lineages.get(leg.lineage).key);
        let subject = &row.hold.subject;
        let request = FreezeScope {
            model: keys().find_map(|key| key.model()),
            region: keys().find_map(|key| key.region()),
            ..FreezeScope::of_route(subject.tenant.clone(), subject.user.clone(), subject.route.clone())
        };
        // The names were a valid list when they were stored.
        let other_names = OtherNames::new(row.hold.named.other_names()).unwrap_or_default();
        self.find_widest_freeze(&request, &other_names, &row.hold.labels).is_some()
    }
}
