//! The command `Settle` ends a started reservation with its actual usage. The usage is booked on each leg, and the
//! unused part returns. Shared limits book the excess as disputed.
//!
//! A breach can freeze the tenant or user on the reservation's route.

use crate::answer::{Estimate, Refusal, State};
use crate::apply::request_checks::ONLY_FOR_GATEWAYS;
use crate::apply::{CommandOutcome, invalid};
use crate::book::{Book, BookReservation, Breach, Legs, RowKind, keep_largest_debt};
use crate::command::Settle;
use crate::dispute::Excess;
use crate::event::EventKind;
use crate::exact::Exact;
use crate::ids::{LimitId, ReservationId};
use crate::labels::{KEY, Labels, LineageId};
use crate::limits::FREEZES_PER_TENANT_MAX;
use crate::plan::{LabelSource, Level, Route};
use crate::record::{Freeze, FreezeCause, FreezeScope, Lane, Leg};
use crate::rules::{NARROW_FREEZES, STATED_MONEY, UNKNOWN_USAGE_ENDS};
use crate::unit::{Amounts, Unit};
use crate::usage::Details;

impl Book {
    pub(super) fn apply_settle(&mut self, settle: &Settle) -> Result<CommandOutcome, Refusal> {
        if settle.rate_tokens.is_some() && settle.caller.is_some() {
            return Err(invalid("rate_tokens", ONLY_FOR_GATEWAYS));
        }
        let (row_index, mut row) = self.require_reservation(settle.id)?;
        self.check_operation(&row, &settle.operation)?;
        let state = self.current_state(&row);
        let stated = actual_amounts(&row, &settle.actual, settle.estimated)?;
        let actual = if self.header.rules_version >= STATED_MONEY && !settle.estimated {
            actual_amounts(&row, &settle.actual.with_proportional_money(&row.reserved), false)?
        } else {
            stated
        };
        // The usage was unknown for so long that the ledger booked the held amounts. This late settlement corrects
        // them.
        if row.extras.as_ref().is_some_and(|extras| extras.settled_as_held) {
            return self.correct_usage(row_index, row, actual, &settle.details);
        }
        // A repeated settlement must equal the first one, which may have been booked under earlier rules.
        if let Some(ended) = &row.ended {
            let same =
                [actual, stated].contains(&ended.actual) && row.estimate().is_some() == settle.estimated;
            if same {
                return Ok(CommandOutcome::Reservation(row_index));
            }
            return Err(Refusal::Conflict { state });
        }
        if settle.estimated && state == State::UsageUnknown && self.header.rules_version < UNKNOWN_USAGE_ENDS
        {
            // Under earlier rules, an estimate does not end unknown usage.
            return Err(Refusal::WrongState { state });
        }
        let mut legs = self.touch_legs(&row)?;
        if settle.estimated {
            row.extras_mut().estimate = Some(Estimate::default());
        }
        Ok(self.book_usage(row_index, &mut row, &mut legs, actual, settle.rate_tokens, &settle.details))
    }

    /// Ends a reservation with its usage. `legs`: those that it holds, whose lineages were touched. The rate legs
    /// are removed from it.
    #[inline]
    pub(crate) fn book_usage(
        &mut self,
        row_index: u32,
        row: &mut BookReservation,
        legs: &mut Legs,
        actual: Amounts,
        rate_tokens: Option<u64>,
        details: &Details,
    ) -> CommandOutcome {
        let id = row.id;
        let rate_debt = self.end_rate_legs(row, legs, &actual, rate_tokens);
        let breach = self.find_breach(row, &actual, None);
        let held = row.budget_hold().map_or(row.reserved, |hold| row.reserved.raised_to(&hold.amounts));
        let excess = self.find_excess(row, &actual, &held);
        let mut debts = if excess == Excess::NONE {
            self.end_legs(id, legs, &actual)
        } else {
            row.extras_mut().disputed = Some(Box::new(excess));
            let debts = self.end_legs_without_excess(id, legs, &actual, &excess);
            self.book_as_disputed(row, &excess);
            debts
        };
        if let Some(debt) = rate_debt {
            keep_largest_debt(&mut debts, Unit::Tokens, debt.into());
        }
        let applied =
            self.end_reservation(row_index, row, state_after_settlement(&debts), actual, debts, details);
        if let Some(breach) = breach {
            self.freeze_after_breach(row, &breach, &actual);
        }
        applied
    }

    /// Ends each leg with the usage that its owner does not dispute. Returns the largest remaining debt of each unit.
    fn end_legs_without_excess(
        &mut self,
        id: ReservationId,
        legs: &[Leg],
        actual: &Amounts,
        excess: &Excess,
    ) -> Amounts {
        let mut debts = Amounts::NONE;
        for leg in legs {
            let undisputed = excess.subtract_from(actual, self.leg_owner(leg));
            for (unit, debt) in self.end_legs(id, std::slice::from_ref(leg), &undisputed).iter() {
                keep_largest_debt(&mut debts, unit, debt.into());
            }
        }
        debts
    }

    /// The terms of the route that a reservation was admitted under.
    pub(crate) fn find_admitted_route(&self, row: &BookReservation) -> Option<&Route> {
        self.generations.plan_at(row.generation)?.route(&row.hold.subject.route)
    }

    /// What a breach freezes, and its level: the scope of the narrowest lineage, on the reservation's route. If the reservation is
    /// held on global limits only, the level is global and nothing is frozen.
    fn scope_to_freeze(&self, row: &BookReservation, breach: &Breach) -> (FreezeScope, Labels, Level) {
        let subject = &row.hold.subject;
        // A booking in the shadow lane never causes a freeze.
        let legs = row.each_leg().filter(|_| row.lane() == Lane::Enforced && breach.freezes);
        let keys = legs.map(|leg| &self.lineages.get(leg.lineage).key);
        // The narrowest lineage is chosen by, in this order: the level of its owner; whether it has a label to freeze;
        // how many of route, model and region it names; the smallest limit id.
        let narrowest = keys.max_by_key(|key| {
            let label = self.label_to_freeze(row, key);
            (
                key.owner(),
                !label.is_empty(),
                key.dimensions.iter().count().minus(key.each_label().count()),
                std::cmp::Reverse(&key.limit),
            )
        });
        let mut frozen = narrowest.map_or(Level::Global, |key| key.owner());
        let whole_tenant = FreezeScope::of_route(subject.tenant.clone(), None, subject.route.clone());
        if frozen > Level::Global && self.header.rules_version >= NARROW_FREEZES {
            // If the tenant has too many freezes, the whole tenant is frozen on this route.
            if self.derived.shares.row_count(Some(&subject.tenant), RowKind::Freeze) >= FREEZES_PER_TENANT_MAX
            {
                return (whole_tenant, Labels::NONE, Level::Tenant);
            }
            if subject.user.is_some() {
                // A user's breach must not stop the other users, also if no limit counts users.
                frozen = Level::User;
            }
        }
        let scope = FreezeScope {
            user: subject.user.clone().filter(|_| frozen == Level::User),
            model: narrowest.and_then(|key| key.model()),
            region: narrowest.and_then(|key| key.region()),
            ..whole_tenant
        };
        let label = narrowest.map_or(Labels::NONE, |key| self.label_to_freeze(row, key));
        let frozen = if label.is_empty() { frozen } else { Level::User };
        (scope, label, frozen)
    }

    /// The label that narrows a tenant's freeze, for example to one API key. Only a label of the credential is used: a
    /// caller could avoid a freeze on its own label by sending another value. A user's freeze has no label, so it
    /// covers all keys.
    fn label_to_freeze(&self, row: &BookReservation, key: &LineageId) -> Labels {
        if row.hold.subject.user.is_some() {
            return Labels::NONE;
        }
        let Some(published) = self.plan() else { return Labels::NONE };
        let proven = key
            .each_label()
            .filter(|(name, _)| published.plan.source_of(name) == Some(LabelSource::Credential));
        Labels::from_sorted(proven.min_by_key(|(name, _)| *name != KEY))
    }

    /// Freezes the subject of a breach, and writes its event. `actual`: the whole usage of the booking.
    pub(super) fn freeze_after_breach(&mut self, row: &BookReservation, breach: &Breach, actual: &Amounts) {
        let id = row.id;
        let lane = row.lane();
        let (scope, labels, frozen) = self.scope_to_freeze(row, breach);
        let used =
            if self.header.rules_version < NARROW_FREEZES { 0 } else { actual.get(breach.unit).unwrap_or(0) };
        let named = breach.leg.or_else(|| self.narrowest_leg(row, breach.unit));
        if frozen > Level::Global
            && let Some(named) = named
        {
            let freeze = Freeze {
                scope: scope.clone(),
                labels: labels.clone(),
                at_ms: self.header.clock_ms,
                cause: FreezeCause::Breach {
                    reservation: id,
                    limit: self.leg_limit(&named),
                    level: self.leg_level(&named),
                    unit: breach.unit,
                    used,
                },
            };
            self.insert_freeze(freeze);
        }
        self.push_event(EventKind::Breached {
            reservation: id,
            scope,
            labels,
            lane,
            unit: breach.unit,
            limit: breach.leg.map(|leg| self.leg_limit(&leg)),
            frozen,
        });
    }

    /// The leg to name when a freeze rejects a request. This is the narrowest leg of the unit, or else the narrowest of all legs.
    /// Among equally narrow legs, the smallest limit id wins.
    fn narrowest_leg(&self, row: &BookReservation, unit: Unit) -> Option<Leg> {
        let of_unit = |leg: &&Leg| self.lineages.get(leg.lineage).unit == unit;
        let narrow = |legs: &mut dyn Iterator<Item = &Leg>| {
            legs.min_by_key(|leg| (std::cmp::Reverse(self.leg_level(leg)), self.leg_limit(leg))).copied()
        };
        let legs = row.legs();
        narrow(&mut legs.iter().filter(of_unit)).or_else(|| narrow(&mut legs.iter()))
    }

    /// Whose account a leg is on.
    pub(crate) fn leg_owner(&self, leg: &Leg) -> Level {
        self.lineages.get(leg.lineage).key.owner()
    }

    fn leg_level(&self, leg: &Leg) -> Level {
        self.lineages.get(leg.lineage).key.level()
    }

    fn leg_limit(&self, leg: &Leg) -> LimitId {
        self.lineages.get(leg.lineage).key.limit.clone()
    }
}

/// The state after a settlement or a correction that left these debts.
pub(super) fn state_after_settlement(debts: &Amounts) -> State {
    if debts.is_empty() { State::Settled } else { State::SettledWithDebt }
}

/// The usage that a settlement books, per unit that was reserved. A unit that is not reported counts as follows: `requests` as
/// held, others as 0, or as held if the settlement is an estimate. Slots are always 0.
pub(super) fn actual_amounts(
    row: &BookReservation,
    reported: &Amounts,
    estimated: bool,
) -> Result<Amounts, Refusal> {
    check_reserved(row, reported)?;
    let mut actual = Amounts::NONE;
    for (unit, held) in row.reserved.iter() {
        let amount = match unit {
            Unit::Slots => 0,
            Unit::Requests => reported.get(unit).unwrap_or(held),
            Unit::Tokens | Unit::Micros => reported.get(unit).unwrap_or(if estimated { held } else { 0 }),
        };
        actual.set(unit, Some(amount));
    }
    Ok(actual)
}

/// Refuses usage of a unit that was not reserved.
pub(super) fn check_reserved(row: &BookReservation, reported: &Amounts) -> Result<(), Refusal> {
    match reported.iter().find(|(unit, amount)| *amount > 0 && row.reserved.get(*unit).is_none()) {
        Some((unit, _)) => Err(invalid("actual", format!("{unit} was not reserved"))),
        None => Ok(()),
    }
}
