//! The command `Report` books usage that happened without a reservation. The usage counts on every limit that applies,
//! even if the limit has too little left.
//!
//! The book stores it as a reservation that held 0 and was settled at once. So a repeated report, its receipt and a breach work as
//! they do for a settlement.

use std::sync::Arc;

use crate::answer::{Refusal, Tier};
use crate::apply::context::CommandContext;
use crate::apply::{CommandOutcome, invalid};
use crate::book::{Admission, Book, Ceiling, HoldTimes, Legs, Path};
use crate::command::{Report, Reserve, Sender};
use crate::ids::OperationId;
use crate::record::Lane;
use crate::rules::OPERATOR_REPORTS;
use crate::shadow::{ShadowDecision, Undecided};
use crate::unit::Amounts;

impl Book {
    pub(super) fn apply_report(
        &mut self,
        report: &Report,
        context: &CommandContext<'_>,
    ) -> Result<CommandOutcome, Refusal> {
        let id = report.id;
        let request = report.request.clone();
        let key = report.key.clone();
        let reserve = Reserve {
            id,
            attempt: 1,
            request,
            request_digest: context.labels.named.digest_with(report.digest()),
            key,
        };
        if let Some(found) = self.find_by_id_or_key(&reserve) {
            return self.repeat_reserve(found, &reserve, false);
        }
        self.check_id_is_fresh(id)?;
        self.check_ceiling(Ceiling::Reservations, Some(&report.request.tenant))?;
        if !context.is_by_gateway() {
            // No rate limit bounds a caller's reports, and each can make events.
            self.check_events(&report.request.tenant)?;
        }
        let operation = id.to_string().parse().map_err(|error| invalid("id", format!("{error}")))?;
        self.with_path(&report.request, &context.options.other_names, context.labels, |book, path| {
            book.report_on_path(path, &reserve, report.used(), operation, context)
        })
    }

    fn report_on_path(
        &mut self,
        path: &mut Path,
        reserve: &Reserve,
        used: Amounts,
        operation: OperationId,
        context: &CommandContext<'_>,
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
        let admission = Admission {
            requested: amounts,
            amounts,
            rate_tokens: None,
            budget_hold: None,
            tier: Tier::Normal,
            legs: legs.clone(),
            shadow,
            hold_times: HoldTimes::default(),
            by_gateway: context.is_by_gateway(),
        };
        let mut row = self.new_reservation(path, reserve, admission);
        row.extras_mut().reported = true;
        if self.header.rules_version >= OPERATOR_REPORTS
            && let Some(Sender::Operator(actor)) = context.sender
        {
            row.extras_mut().resolved_by = Some(actor.clone());
        }
        row.operation = Some(operation);
        row.started_at_ms = self.header.clock_ms;
        let row_index = self.store_new_reservation(&row);
        Ok(self.book_usage(row_index, &mut row, &mut legs, used, None, context.details))
    }
}
