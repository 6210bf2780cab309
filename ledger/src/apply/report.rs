//! The command `Report` books usage that happened without a reservation. The usage counts on every limit that applies,
//! even if the limit has too little left.
//!
//! The book stores it as a reservation that held 0 and was settled at once. So a repeated report, its receipt and a breach work as
//! they do for a settlement.
//!
//! A report with a [late key](Report::late_key) books what its reservation has not held. It shares that reservation's fate: if the
//! settlement is an estimate, so is the report. It is booked under the reservation's [late id](Report::late_id), where a correction
//! and a refund find it. If it arrives after the whole request was refunded, it books nothing.

use std::sync::Arc;

use crate::answer::{Estimate, Refusal, Tier};
use crate::apply::correct::corrected_amounts;
use crate::apply::{CommandOutcome, invalid};
use crate::book::{AdmittedTerms, Book, BookReservation, Ceiling, HoldTimes, IdRow, Legs, Path};
use crate::command::{Report, Reserve, Sender};
use crate::ids::{OperationId, ReservationId, TenantId, UserId};
use crate::limits::ID_AHEAD_MS;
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
        let continued_id = report.key.as_ref().and_then(Report::read_late_key);
        let continued_id = continued_id.filter(|_| self.header.rules_version >= CORRECTED_RESTS);
        let continued = continued_id.and_then(|id| self.require_reservation(id).ok()).map(|(_, row)| row);
        // The book does not know a request that has run on a shard.
        let may_continue = |continued_id: &ReservationId| match &continued {
            Some(row) => is_of_subject(row, &report.request.tenant, report.request.user.as_ref()),
            None => continued_id.time_ms() <= self.header.clock_ms.saturating_add(ID_AHEAD_MS),
        };
        let late_id = continued_id.filter(may_continue).map(Report::late_id);
        let settled = continued.filter(|row| {
            late_id.is_some() && row.ended.is_some() && row.operation.is_some() && !row.is_run_by_gateway()
        });
        let is_refunded = late_id.is_some() && continued_id.is_some_and(|id| self.is_wholly_refunded(id));
        match self.find_by_id_or_key(&reserve) {
            Some(IdRow::Reservation(row_index)) if is_refunded && self.is_report_of(row_index, report) => {
                return Ok(CommandOutcome::Reservation(row_index));
            }
            Some(IdRow::Reservation(row_index)) if settled.is_some() => {
                return self.repeat_rest(row_index, report);
            }
            Some(found) => return self.repeat_reserve(found, &reserve, false),
            None => {}
        }
        let mut used = if is_refunded { Amounts::NONE } else { report.used() };
        let estimated = settled.filter(|row| row.estimate() == Some(&Estimate::default()));
        if let Some(settled) = &estimated {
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

    /// The report of what a reservation has not held, with its row index.
    pub(super) fn find_rest(&self, row: &BookReservation) -> Option<(u32, BookReservation)> {
        if self.header.rules_version < CORRECTED_RESTS || row.is_run_by_gateway() {
            return None;
        }
        let subject = &row.hold.subject;
        let found = self.require_reservation(Report::late_id(row.id)).ok();
        found.filter(|(_, rest)| {
            is_report(rest) && is_of_subject(rest, &subject.tenant, subject.user.as_ref())
        })
    }

    /// Answers a second report of what a reservation has not held. Only its usage is compared, because another gateway may
    /// know fewer of the request's names.
    fn repeat_rest(&mut self, row_index: u32, report: &Report) -> Result<CommandOutcome, Refusal> {
        let (_, row) = self.require_reservation(self.reservations.get(row_index).id)?;
        let request = &report.request;
        let has_same_usage = row.ended.as_ref().is_some_and(|ended| {
            corrected_amounts(&row, &ended.actual, &request.amounts) == Ok(ended.actual)
        });
        if has_same_usage && self.is_report_of(row_index, report) {
            Ok(CommandOutcome::Reservation(row_index))
        } else {
            Err(Refusal::Conflict { state: self.current_state(&row) })
        }
    }

    /// Whether a row is a report of the same subject.
    fn is_report_of(&self, row_index: u32, Report { request, .. }: &Report) -> bool {
        let found = self.require_reservation(self.reservations.get(row_index).id);
        found.is_ok_and(|(_, row)| {
            is_report(&row) && is_of_subject(&row, &request.tenant, request.user.as_ref())
        })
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

fn is_of_subject(row: &BookReservation, tenant: &TenantId, user: Option<&UserId>) -> bool {
    row.hold.subject.tenant == *tenant && row.hold.subject.user.as_ref() == user
}

pub(super) fn is_report(row: &BookReservation) -> bool {
    row.extras.as_ref().is_some_and(|extras| extras.reported)
}
