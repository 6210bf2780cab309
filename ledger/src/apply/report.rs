//! The command `Report` books usage that happened without a reservation. The usage counts on every limit that applies,
//! even if the limit has too little left.
//!
//! The book stores it as a reservation that held 0 and was settled at once. So a repeated report, its receipt and a breach work as
//! they do for a settlement.
//!
//! A report with a [late key](Report::late_key) books what its reservation has not held. It shares that reservation's fate: if the
//! settlement is an estimate, so is the report, and after the correction a second report replaces it. It is booked under
//! the reservation's [late id](Report::late_id).

use std::sync::Arc;

use crate::answer::{Estimate, Refusal, Tier};
use crate::apply::correct::corrected_amounts;
use crate::apply::{CommandOutcome, invalid};
use crate::book::{AdmittedTerms, Book, BookReservation, Ceiling, HoldTimes, IdRow, Legs, Path};
use crate::command::{Report, Reserve, Sender};
use crate::ids::OperationId;
use crate::record::Lane;
use crate::rules::{CORRECTED_RESTS, OPERATOR_REPORTS};
use crate::shadow::{ShadowDecision, Undecided};
use crate::unit::{Amounts, Unit};

impl Book {
    pub(super) fn apply_report(&mut self, report: &Report) -> Result<CommandOutcome, Refusal> {
        let id = report.id;
        let request = report.request.clone();
        let key = report.key.clone();
        let mut reserve = Reserve {
            key,
            ..Reserve::new(id, report.request.labels.named.digest_with(report.digest()), request)
        };
        let continued = self.find_continued_reservation(report);
        let late_id = continued.as_ref().map(|(_, row)| Report::late_id(row.id));
        let settled = continued
            .filter(|(_, row)| row.ended.is_some() && row.operation.is_some() && !row.is_run_by_gateway());
        match (self.find_by_id_or_key(&reserve), &settled) {
            (Some(IdRow::Reservation(row_index)), Some((_, settled))) => {
                return self.repeat_rest(row_index, settled, report);
            }
            (Some(found), _) => return self.repeat_reserve(found, &reserve, false),
            (None, Some((row_index, _))) if report.used().is_empty() => {
                return Ok(CommandOutcome::Reservation(*row_index));
            }
            (None, _) => {}
        }
        let mut used = report.used();
        let estimated = settled.filter(|(_, row)| row.estimate() == Some(&Estimate::default()));
        if let Some((_, settled)) = &estimated {
            // The correction may state a unit that the estimate lacks.
            for unit in
                [Unit::Tokens, Unit::Micros].into_iter().filter(|unit| settled.reserved.get(*unit).is_none())
            {
                used.set(unit, used.get(unit).or(Some(0)));
            }
        }
        self.check_id_is_fresh(id)?;
        self.check_ceiling(Ceiling::Reservations, Some(&report.request.tenant))?;
        if report.by != Some(Sender::Gateway) {
            // No rate limit bounds a caller's reports, and each can make events.
            self.check_events(&report.request.tenant)?;
        }
        reserve.id = late_id.filter(|id| self.find_by_id(*id).is_none()).unwrap_or(id);
        let operation = id.to_string().parse().map_err(|error| invalid("id", format!("{error}")))?;
        self.with_path(&report.request, |book, path| {
            book.report_on_path(path, &reserve, (used, estimated.is_some()), operation, report)
        })
    }

    /// The reservation whose late key a report has, with its row index.
    fn find_continued_reservation(&self, report: &Report) -> Option<(u32, BookReservation)> {
        let id = Report::read_late_key(report.key.as_ref()?)
            .filter(|_| self.header.rules_version >= CORRECTED_RESTS)?;
        self.require_reservation(id).ok().filter(|(_, row)| is_of_subject(row, report))
    }

    /// Answers a second report of what a reservation has not held. Only its usage is compared, because another gateway may
    /// know fewer of the request's names.
    fn repeat_rest(
        &mut self,
        row_index: u32,
        settled: &BookReservation,
        report: &Report,
    ) -> Result<CommandOutcome, Refusal> {
        let (_, row) = self.require_reservation(self.reservations.get(row_index).id)?;
        let conflict = Refusal::Conflict { state: self.current_state(&row) };
        let is_rest =
            row.extras.as_ref().is_some_and(|extras| extras.reported) && is_of_subject(&row, report);
        let Some(before) = row.ended.as_ref().filter(|_| is_rest).map(|ended| ended.actual) else {
            return Err(conflict);
        };
        let correction = row.estimate().and_then(|estimate| estimate.correction.as_ref());
        let before = correction.map_or(before, |correction| correction.actual);
        let Ok(actual) = corrected_amounts(&row, &before, &report.request.amounts) else {
            return Err(conflict);
        };
        let is_corrected =
            |row: &BookReservation| row.estimate().map(|estimate| estimate.correction.is_some());
        if (is_corrected(settled), is_corrected(&row)) == (Some(true), Some(false)) {
            self.correct_usage(row_index, row, actual, &report.details)
        } else if actual == before {
            Ok(CommandOutcome::Reservation(row_index))
        } else {
            Err(conflict)
        }
    }

    fn report_on_path(
        &mut self,
        path: &mut Path,
        reserve: &Reserve,
        (used, is_estimate): (Amounts, bool),
        operation: OperationId,
        report: &Report,
    ) -> Result<CommandOutcome, Refusal> {
        if path.lane == Lane::Enforced {
            path.check_labels()?;
        }
        // Holds 0 of each used unit. This links the reservation to its limits without checking what they have left.
        let amounts = used.iter().fold(Amounts::NONE, |nothing, (unit, _)| nothing.with(unit, 0));
        let unopened = self.touch_path(path, &amounts)?;
        // If there is no room for new accounts, the enforced lane refuses the report. The shadow lane accepts it, but
        // books it on no limit.
        let (mut legs, shadow) = match (self.check_new_accounts(&unopened), path.lane) {
            (Ok(()), Lane::Enforced) => (self.hold_path(path, &amounts, None, None, unopened), None),
            (Ok(()), Lane::Shadow) => (
                self.hold_path(path, &amounts, None, None, unopened),
                Some(ShadowDecision::Admitted { tier: Tier::Normal }),
            ),
            (Err(refusal), Lane::Enforced) => return Err(refusal),
            (Err(_), Lane::Shadow) => (Legs::new(), Some(ShadowDecision::Undecided(Undecided::AccountsMax))),
        };
        let shadow = shadow.map(Arc::new);
        let admission = AdmittedTerms {
            requested: amounts,
            amounts,
            rate_tokens: None,
            budget_hold: None,
            tier: Tier::Normal,
            legs: legs.clone(),
            shadow,
            hold_times: HoldTimes::default(),
            by_gateway: report.by == Some(Sender::Gateway),
        };
        let mut row = self.new_reservation(path, reserve, admission);
        row.extras_mut().reported = true;
        row.extras_mut().estimate = is_estimate.then(Estimate::default);
        if self.header.rules_version >= OPERATOR_REPORTS
            && let Some(Sender::Operator(actor)) = &report.by
        {
            row.extras_mut().resolved_by = Some(actor.clone());
        }
        row.operation = Some(operation);
        row.started_at_ms = self.header.clock_ms;
        let row_index = self.store_new_reservation(&row);
        Ok(self.book_usage(row_index, &mut row, &mut legs, used, None, &report.details))
    }
}

fn is_of_subject(row: &BookReservation, report: &Report) -> bool {
    let subject = &row.hold.subject;
    subject.tenant == report.request.tenant && subject.user == report.request.user
}
