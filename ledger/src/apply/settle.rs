//! Settle: end a started reservation with its actual amounts.

use std::sync::Arc;

use crate::answer::{Estimate, LegReceipt, Refusal, State};
use crate::apply::{Applied, invalid};
use crate::book::{Book, BookReservation};
use crate::command::Settle;
use crate::event::EventKind;
use crate::ids::LimitId;
use crate::plan::{Level, Route};
use crate::record::{Freeze, FreezeCause, FreezeScope, Lane, Leg};
use crate::unit::{Amounts, Unit};

/// A breach: the unit, and the leg whose maximum debt was passed. `None`: the execution hard cap was passed.
struct Breach {
    unit: Unit,
    leg: Option<Leg>,
}

impl Book {
    pub(super) fn apply_settle(&mut self, settle: &Settle) -> Result<Applied, Refusal> {
        let (slot, mut row) = self.known(settle.id)?;
        self.check_operation(&row, &settle.operation)?;
        let state = self.state(&row);
        let actual = actual_amounts(&row, &settle.actual, settle.estimated)?;
        if let Some(ended) = &row.ended {
            let same = ended.actual == actual && row.estimate().is_some() == settle.estimated;
            return match same {
                true => Ok(Applied::Reservation(slot)),
                false => Err(Refusal::Conflict { state }),
            };
        }
        if settle.estimated && state == State::UsageUnknown {
            // Unknown usage is settled by the operation's receipt only, not by an estimate.
            return Err(Refusal::WrongState { state });
        }
        let legs = self.touch_legs(&row)?;
        let debts = self.end_legs(settle.id, &legs, &actual);
        if settle.estimated {
            row.extras_mut().estimate = Some(Estimate::default());
        }
        let applied = self.end(slot, &mut row, settled_with(&debts), actual, debts);
        self.freeze_at_breach(&row, &actual, None);
        Ok(applied)
    }

    /// Freezes the subject if the usage or the debt is over a maximum. `before` is the usage that a correction replaces. It is
    /// `None` for a settlement.
    pub(super) fn freeze_at_breach(
        &mut self,
        row: &BookReservation,
        actual: &Amounts,
        before: Option<&Amounts>,
    ) {
        if let Some(breach) = self.find_breach(row, actual, before) {
            self.freeze(row, &breach);
        }
    }

    /// The terms of the route that a reservation was admitted under.
    pub(crate) fn route_of(&self, row: &BookReservation) -> Option<&Route> {
        self.generations.plan_at(row.generation)?.route(&row.hold.subject.route)
    }

    /// Whether a settlement went past the execution hard cap or the maximum debt of one of its lineages.
    fn find_breach(
        &self,
        row: &BookReservation,
        actual: &Amounts,
        before: Option<&Amounts>,
    ) -> Option<Breach> {
        let route = self.route_of(row)?;
        let grew = |unit: Unit, amount: u64| {
            before.is_none_or(|before| before.get(unit).is_none_or(|before| amount > before))
        };
        let over_cap = actual.iter().find(|(unit, amount)| {
            grew(*unit, *amount) && route.execution_max.get(*unit).is_some_and(|cap| *amount > cap)
        });
        if let Some((unit, _)) = over_cap {
            return Some(Breach { unit, leg: None });
        }
        row.each_leg().zip(&row.hold.legs).find_map(|(leg, &LegReceipt { unit, .. })| {
            let booked = before.map_or(Some(leg.amount), |before| before.get(unit)).unwrap_or(0);
            actual.get(unit).filter(|actual| *actual > booked)?;
            let lineage = self.lineages.get(leg.lineage);
            let debt_max = lineage.overdraft_max.or(route.debt_max.get(unit))?;
            (lineage.debt > u128::from(debt_max)).then_some(Breach { unit, leg: Some(leg) })
        })
    }

    /// Freezes the scope of the narrowest lineage, on the reservation's route. If the reservation is held on global limits
    /// only, nothing is frozen and the event says so.
    fn freeze(&mut self, row: &BookReservation, breach: &Breach) {
        let (id, subject) = (row.id, Arc::clone(&row.hold.subject));
        let lane = row.lane();
        // A booking in the shadow lane never causes a freeze.
        let legs = row.legs();
        let narrowest = legs.iter().filter(|_| lane == Lane::Enforced).max_by_key(|leg| {
            let key = &self.lineages.get(leg.lineage).key;
            // Among equally narrow lineages, the smallest limit id wins.
            (key.level(), key.narrowings(), std::cmp::Reverse(&key.limit))
        });
        let narrowest = narrowest.map(|leg| Arc::clone(&self.lineages.get(leg.lineage).key));
        let frozen = narrowest.as_ref().map_or(Level::Global, |key| key.level());
        let scope = FreezeScope {
            tenant: subject.tenant.clone(),
            user: subject.user.clone().filter(|_| frozen == Level::User),
            route: subject.route.clone(),
            model: narrowest.as_ref().and_then(|key| key.model.clone()),
            region: narrowest.as_ref().and_then(|key| key.region.clone()),
        };
        let named = breach.leg.or_else(|| self.narrowest_leg(row, breach.unit));
        if let Some(named) = named.filter(|_| frozen > Level::Global) {
            let freeze = Freeze {
                scope: scope.clone(),
                at_ms: self.header.clock_ms,
                cause: FreezeCause::Breach {
                    reservation: id,
                    limit: self.limit_of(&named),
                    level: self.level_of(&named),
                    unit: breach.unit,
                },
            };
            self.insert_freeze(freeze);
        }
        self.push_event(EventKind::Breached {
            reservation: id,
            scope,
            lane,
            unit: breach.unit,
            limit: breach.leg.map(|leg| self.limit_of(&leg)),
            frozen,
        });
    }

    /// The leg to name when a freeze rejects a request. This is the narrowest leg of the unit, or else the narrowest of all legs.
    /// Among equally narrow legs, the smallest limit id wins.
    fn narrowest_leg(&self, row: &BookReservation, unit: Unit) -> Option<Leg> {
        let of_unit = |leg: &&Leg| self.lineages.get(leg.lineage).unit == unit;
        let narrow = |legs: &mut dyn Iterator<Item = &Leg>| {
            legs.min_by_key(|leg| (std::cmp::Reverse(self.level_of(leg)), self.limit_of(leg))).copied()
        };
        let legs = row.legs();
        narrow(&mut legs.iter().filter(of_unit)).or_else(|| narrow(&mut legs.iter()))
    }

    fn level_of(&self, leg: &Leg) -> Level {
        self.lineages.get(leg.lineage).key.level()
    }

    fn limit_of(&self, leg: &Leg) -> LimitId {
        self.lineages.get(leg.lineage).key.limit.clone()
    }
}

/// The state after a settlement or a correction that left these debts.
pub(super) fn settled_with(debts: &Amounts) -> State {
    if debts.is_empty() { State::Settled } else { State::SettledWithDebt }
}

/// The usage that a settlement books, per unit that was reserved. A unit that is not reported counts as follows: `requests` as
/// held, others as 0, or as held if the settlement is an estimate. Slots are always 0.
pub(super) fn actual_amounts(
    row: &BookReservation,
    said: &Amounts,
    estimated: bool,
) -> Result<Amounts, Refusal> {
    check_reserved(row, said)?;
    let mut actual = Amounts::NONE;
    for (unit, held) in row.reserved.iter() {
        let amount = match unit {
            Unit::Slots => 0,
            Unit::Requests => said.get(unit).unwrap_or(held),
            Unit::Tokens | Unit::Micros => said.get(unit).unwrap_or(if estimated { held } else { 0 }),
        };
        actual.set(unit, Some(amount));
    }
    Ok(actual)
}

/// Refuses usage of a unit that was not reserved.
pub(super) fn check_reserved(row: &BookReservation, said: &Amounts) -> Result<(), Refusal> {
    match said.iter().find(|(unit, amount)| *amount > 0 && row.reserved.get(*unit).is_none()) {
        Some((unit, _)) => Err(invalid("actual", format!("{unit} was not reserved"))),
        None => Ok(()),
    }
}
