//! Predicts what happens when a request has used more than it reserved. A breach can freeze the caller, and shared
//! limits may dispute a part of the usage.

use std::cmp::Reverse;

use holdfast_ledger::plan::Level;
use holdfast_ledger::record::Lane;
use holdfast_ledger::{Amounts, ReservationId, Unit};

use crate::facts::{Route, Rule};
use crate::subject::{Dimension, Subject};
use crate::tally::lineages::Lineage;
use crate::tally::news::EventContent;
use crate::tally::{Balance, Leg, TalliedReservation, Tally};

/// The consequences of usage beyond the reserved amount.
#[derive(Default)]
pub(in crate::tally) struct Overrun {
    /// Whether it passes a maximum of the plan.
    is_breach: bool,
    /// Whether the breach can freeze the subject. A small overrun on a global limit that was already in debt does not.
    is_guilty: bool,
    /// The disputed part on each leg. Empty: there is none.
    pub(in crate::tally) excess: Vec<u64>,
}

impl Balance {
    /// How much it can book until its debt is more than `debt`. `None`: it never has debt.
    fn room_until(&self, debt: u64) -> Option<i128> {
        (!self.is_unlimited()).then(|| (self.available() + i128::from(debt) - self.debt).max(0))
    }

    /// The amount of the limit for one period, or for one interval of its rate.
    fn own_amount(&self) -> Option<u64> {
        match self.boosted_rule()? {
            Rule::Bucket { amount, .. } => Some(amount),
            Rule::Period { limit, .. } | Rule::Slots { limit } => Some(limit),
            Rule::Unlimited { .. } => None,
        }
    }
}

/// Whether the ledger stores this dimension with every reservation. It knows the model only if a leg is on a lineage
/// that is keyed by it.
fn is_kept(dimension: Dimension) -> bool {
    dimension != Dimension::Model
}

impl Tally {
    /// Judges the usage `actual` of a reservation. `estimate`: the usage that it replaces; `None`: it replaces the hold.
    /// `is_from_operator`: an operator gives the usage.
    pub(in crate::tally) fn judge_overrun(
        &self,
        id: ReservationId,
        actual: &Amounts,
        estimate: Option<&Amounts>,
        is_from_operator: bool,
    ) -> Overrun {
        let mut overrun = Overrun::default();
        let Some((life, route)) = self.life(id).and_then(|life| Some((life, life.terms()?))) else {
            return overrun;
        };
        let booked = |unit| estimate.unwrap_or(&life.amounts).get(unit).unwrap_or(0);
        let used = |unit| actual.get(unit).unwrap_or(0);
        let is_new = |unit| estimate.is_none() || used(unit) > booked(unit);

        // Check the maximum of one execution.
        if route.execution_max.iter().any(|(unit, most)| is_new(unit) && used(unit) > most) {
            overrun.is_breach = true;
            overrun.is_guilty = true;
        }

        // Check the debt and the disputed part on each leg that has used more than it had.
        // With a minimum, a leg in the shadow lane may hold less than the caller was granted.
        let on_leg = |leg: &Leg| estimate.map_or(leg.amount, |_| booked(leg.unit));
        for (at, leg) in
            life.legs.iter().enumerate().filter(|(_, leg)| !leg.is_rate && used(leg.unit) > on_leg(leg))
        {
            let row = self.lineages.at(leg.lineage_index);
            let booked = on_leg(leg);
            let over = used(leg.unit) - on_leg(leg);
            if self.room_until_breach(leg, route).is_some_and(|room| i128::from(over) > room) {
                let was_in_debt = row.balance.as_ref().is_some_and(|balance| balance.debt > 0);
                overrun.is_breach = true;
                overrun.is_guilty |= !(row.level() == Level::Global && was_in_debt && over <= booked);
            }
            let is_shared = is_shared_with_others(row.level(), life, is_from_operator);
            if is_shared && life.lane == Lane::Enforced {
                let allowed = self.allowed_on(leg, life, route, booked).unwrap_or(i128::MAX);
                if let Ok(excess @ 1..) = u64::try_from(i128::from(over) - allowed) {
                    overrun.excess.resize(life.legs.len(), 0);
                    overrun.excess[at] = excess;
                }
            }
        }
        overrun
    }

    /// How much a leg's lineage can book within the plan's maximum of debt. `None`: any amount.
    fn room_until_breach(&self, leg: &Leg, route: &Route) -> Option<i128> {
        let row = self.lineages.at(leg.lineage_index);
        let limit = self.plan.as_ref()?.limit(row.limit);
        let most = limit.and_then(|limit| limit.overdraft_max).or(route.debt_max.get(leg.unit))?;
        row.balance.as_ref()?.room_until(most)
    }

    /// The most that a shared limit books beyond `booked` without a dispute, or `None` if there is no bound.
    ///
    /// It is 0 for a frozen subject. Otherwise it is the smallest of three bounds: `execution_max`, the maximum debt of
    /// each leg, and the amounts of narrower limits. The last one applies only if the route has no `debt_max`.
    fn allowed_on(
        &self,
        shared: &Leg,
        life: &TalliedReservation,
        route: &Route,
        booked: u64,
    ) -> Option<i128> {
        let is_on_leg =
            |of| life.legs.iter().any(|leg| self.lineages.at(leg.lineage_index).scope.contains(&of));
        if self.is_frozen(&life.subject.only(|dimension| is_kept(dimension) || is_on_leg(dimension))) {
            return Some(0);
        }
        let execution_max = route.execution_max.get(shared.unit);
        let debt_max = route.debt_max.get(shared.unit);
        let legs = || life.legs.iter().filter(|leg| !leg.is_rate && leg.unit == shared.unit);
        let by_execution = execution_max.map(|most| i128::from(most.saturating_sub(booked)));
        let by_debt = legs().filter_map(|leg| self.room_until_breach(leg, route));
        let level = self.lineages.at(shared.lineage_index).level();
        let narrower =
            legs().map(|leg| self.lineages.at(leg.lineage_index)).filter(|row| row.level() > level);
        let by_own_amount = narrower.filter(|_| debt_max.is_none()).filter_map(|row| {
            let balance = row.balance.as_ref()?;
            let limit_amount = balance.own_amount()?;
            match execution_max {
                // One booking within `execution_max` is believed. The next one is not, if it finds so much debt.
                Some(_) => (balance.debt > i128::from(limit_amount)).then_some(0),
                None => balance.room_until(limit_amount),
            }
        });
        by_debt.chain(by_own_amount).chain(by_execution).min()
    }

    /// The narrowest lineage of a reservation, with the label that narrows its freeze. `None`: all its lineages are shared by tenants.
    ///
    /// Only a label of the credential narrows a freeze, since a caller could go on with another value of its own. A user is frozen
    /// with all keys.
    fn narrowest(&self, life: &TalliedReservation) -> Option<(&Lineage, Option<Dimension>)> {
        let rows = life.legs.iter().map(|leg| self.lineages.at(leg.lineage_index));
        let within_tenant = rows.filter(|row| row.level() > Level::Global).map(|row| {
            let label = [Dimension::Key, Dimension::Project]
                .into_iter()
                .find(|dimension| row.scope.contains(dimension));
            (row, label.filter(|_| life.subject.level() < Level::User))
        });
        within_tenant.max_by_key(|(row, label)| {
            let values = row.subject.dimensions().filter(|dimension| dimension.source().is_none()).count();
            (row.level(), label.is_some(), values, Reverse(row.limit))
        })
    }

    /// The request's tenant, user and route, and the model and the label of its narrowest lineage.
    fn subject_to_freeze(&self, life: &TalliedReservation) -> Option<Subject> {
        let (row, label) = self.narrowest(life)?;
        Some(life.subject.only(|dimension| match dimension {
            Dimension::Tenant | Dimension::User | Dimension::Route => true,
            Dimension::Model => row.scope.contains(&dimension),
            _ => Some(dimension) == label,
        }))
    }

    /// Opens the dispute of a booking, and freezes its subject after a breach. Nobody is frozen in the shadow lane, or if only
    /// global limits apply.
    pub(in crate::tally) fn follow_overrun(&mut self, id: ReservationId, overrun: &Overrun) {
        self.dispute(id, &overrun.excess);
        let Some(life) = self.life(id) else { return };
        let subject = life.subject.clone();
        let is_enforced = life.lane == Lane::Enforced;
        let frozen = if overrun.is_guilty && is_enforced { self.subject_to_freeze(life) } else { None };
        let is_narrowest_a_run =
            self.narrowest(life).is_some_and(|(row, _)| row.scope.contains(&Dimension::Run));
        let is_group_leg =
            |leg: &Leg| self.lineages.at(leg.lineage_index).scope.contains(&Dimension::Department);
        let is_on_group =
            life.legs.iter().zip(&overrun.excess).any(|(leg, excess)| is_group_leg(leg) && *excess > 0);
        let mut by_leg = life.legs.iter().zip(&overrun.excess);
        self.cases.money_disputed +=
            u64::from(by_leg.any(|(leg, excess)| leg.unit == Unit::Micros && *excess > 0));
        self.label_cases.group_disputed += u64::from(is_on_group);
        if is_enforced && (overrun.is_breach || !overrun.excess.is_empty()) {
            self.past_bounds.push(subject);
        }
        if let Some(frozen) = frozen.filter(|frozen| !self.frozen.contains(frozen)) {
            self.cases.model_breached += u64::from(frozen.get(Dimension::Model).is_some());
            self.label_cases.label_breached += frozen.each_label().count() as u64;
            self.label_cases.run_breached += u64::from(is_narrowest_a_run);
            self.frozen.push(frozen);
        }
        if overrun.is_breach {
            self.protections.breaches += 1;
            self.expect_event(EventContent::Breached(id));
        }
    }
}

/// Whether a limit of this level protects other callers from the overrun of this reservation, and so may dispute it.
fn is_shared_with_others(level: Level, life: &TalliedReservation, is_from_operator: bool) -> bool {
    match level {
        Level::Global => true,
        // What a gateway has measured or an operator has stated is real, so its own tenant pays for it.
        Level::Tenant => life.subject.level() == Level::User && !life.by_gateway && !is_from_operator,
        Level::User => false,
    }
}
