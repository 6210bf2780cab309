//! The command `ResolveUnknown`. The amounts of a reservation with unknown usage stay held. With this command, an
//! operator states the usage and ends the reservation.

use crate::answer::{Refusal, State};
use crate::apply::settle::actual_amounts;
use crate::apply::{CommandOutcome, invalid};
use crate::book::{Book, BookReservation};
use crate::command::ResolveUnknown;
use crate::event::EventKind;
use crate::unit::{Amounts, Unit};
use crate::usage::Details;

impl Book {
    pub(super) fn apply_resolve_unknown(
        &mut self,
        resolve: &ResolveUnknown,
    ) -> Result<CommandOutcome, Refusal> {
        let (row_index, mut row) = self.require_reservation(resolve.id)?;
        let state = self.current_state(&row);
        if row.operation.is_none() {
            return Err(Refusal::WrongState { state });
        }
        check_all_units_named(&row, &resolve.actual)?;
        let actual = actual_amounts(&row, &resolve.actual, false)?;
        if let Some(ended) = &row.ended {
            // The executor may have settled the reservation first. Equal usage is then not a conflict.
            if ended.actual == actual {
                return Ok(CommandOutcome::Reservation(row_index));
            }
            return Err(Refusal::Conflict { state });
        }
        if state != State::UsageUnknown {
            return Err(Refusal::WrongState { state });
        }
        let event = EventKind::UnknownResolved {
            reservation: row.id,
            tenant: row.hold.subject.tenant.clone(),
            user: row.hold.subject.user.clone(),
            route: row.hold.subject.route.clone(),
            actor: resolve.actor.clone(),
            reason: resolve.reason.clone(),
        };
        let mut legs = self.touch_legs(&row)?;
        self.push_event(event);
        row.extras_mut().resolved_by = Some(resolve.actor.clone());
        Ok(self.book_usage(row_index, &mut row, &mut legs, actual, None, &Details::NONE))
    }
}

/// Checks that an operator names every unit that was held, if need be with 0: a missing unit does not mean unused.
fn check_all_units_named(row: &BookReservation, reported: &Amounts) -> Result<(), Refusal> {
    let held = row.reserved.iter().map(|(unit, _)| unit);
    let mut silent =
        held.filter(|unit| reported.get(*unit).is_none() && !matches!(unit, Unit::Requests | Unit::Slots));
    match silent.next() {
        Some(unit) => Err(invalid(
            "actual",
            format!("{unit} was held, but its usage is missing: give 0 if none was used"),
        )),
        None => Ok(()),
    }
}
