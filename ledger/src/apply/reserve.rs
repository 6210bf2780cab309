//! The command `Reserve` holds a request's amounts on all limits that apply to it, or on none. `book/mod.rs` has an example.

use crate::answer::{Refusal, State};
use crate::apply::CommandOutcome;
use crate::apply::request_checks::check_gateway_options;
use crate::apply::shortcuts::Shortcuts;
use crate::book::{AdmittedTerms, Book, BookReservation, Ceiling, Granted, Path};
use crate::command::Reserve;
use crate::record::Lane;

impl Book {
    pub(super) fn apply_reserve(
        &mut self,
        reserve: &Reserve,
        shortcuts: &mut Shortcuts,
    ) -> Result<CommandOutcome, Refusal> {
        check_gateway_options(reserve)?;
        let reserve = &*reserve.with_labels_in_digest();
        let request = &reserve.request;

        // A repeat gets the answer of the first time, whatever has changed since.
        if let Some(found) = self.find_by_id_or_key(reserve) {
            return match self.find_retried_by_key(found, reserve) {
                Some(row_index) => Ok(CommandOutcome::Reservation(row_index)),
                None => self.repeat_reserve(found, reserve, reserve.by_gateway),
            };
        }

        // Check that the book can take a new reservation.
        self.check_id_is_fresh(reserve.id)?;
        self.check_ceiling(Ceiling::OpenReservations, Some(&request.tenant))?;
        self.check_ceiling(Ceiling::Reservations, Some(&request.tenant))?;

        // Find the limits that apply, admit the request on them, and store it.
        self.with_reserve_path(reserve, |book, path| {
            let admission = match path.lane {
                Lane::Enforced => book.admit(path, reserve)?,
                Lane::Shadow => book.admit_in_shadow(path, reserve)?,
            };
            let row = book.new_reservation(path, reserve, admission);
            Ok(book.store_reserved(row, shortcuts))
        })
    }

    /// Judges a request by the limits of its path. Holds its amounts if all of them have room, and else changes no balance.
    fn admit(&mut self, path: &mut Path, reserve: &Reserve) -> Result<AdmittedTerms, Refusal> {
        // Check the request against its route.
        let request = &reserve.request;
        let (route, hold_times) = self.find_route_terms(path, request)?;
        let requested = path.check_request(request, route)?;
        path.check_labels()?;
        self.check_accounts_under_old_rules(Lane::Enforced)?;
        self.check_legs(path)?;
        self.check_stated_money(path, request, reserve.options(), self.header.clock_ms)?;

        // Bring each limit's balance up to now, and judge.
        let unopened = self.touch_path(path, &requested)?;
        let rate_tokens = self.find_rate_tokens(path, request, reserve.options(), &unopened);
        let granted = match &reserve.options().worst_case {
            Some(worst_case) => self.grant_worst_case(path, worst_case, rate_tokens, request, &unopened),
            None => self.grant(path, &requested, rate_tokens, request, reserve.options(), &unopened),
        };
        let Granted { amounts, tier, budget_hold } =
            granted.inspect_err(|_| self.note_refusal(path, &request.amounts_least()))?;
        self.check_new_accounts(&unopened)?;

        // Hold. Nothing can refuse from here on.
        let legs = self.hold_path(path, &amounts, rate_tokens, budget_hold.as_ref(), unopened);
        let by_gateway = reserve.by_gateway;
        Ok(AdmittedTerms {
            requested,
            amounts,
            rate_tokens,
            budget_hold,
            tier,
            legs,
            shadow: None,
            hold_times,
            by_gateway,
        })
    }

    #[inline]
    fn store_reserved(&mut self, row: BookReservation, shortcuts: &mut Shortcuts) -> CommandOutcome {
        let outcome = shortcuts.answer_with_receipt(&row, self.header.clock_ms);
        if shortcuts.start_follows && self.current_state(&row) == State::Reserved {
            shortcuts.unstored = Some(row);
        } else {
            self.store_new_reservation(&row);
        }
        outcome
    }
}
