//! Report unknown: the gateway no longer knows what happened to the operation. STARTED → USAGE_UNKNOWN.

use crate::answer::{Refusal, State};
use crate::apply::CommandOutcome;
use crate::book::Book;
use crate::command::ReportUnknown;

impl Book {
    pub(super) fn apply_report_unknown(&mut self, report: &ReportUnknown) -> Result<CommandOutcome, Refusal> {
        let (row_index, row) = self.require_reservation(report.id)?;
        self.check_operation(&row, &report.operation)?;
        match self.current_state(&row) {
            State::Started => self.make_unknown(row_index, row)?,
            State::UsageUnknown => self.make_unknown_if_overdue(row_index, row)?,
            state => return Err(Refusal::WrongState { state }),
        }
        Ok(CommandOutcome::Reservation(row_index))
    }
}
