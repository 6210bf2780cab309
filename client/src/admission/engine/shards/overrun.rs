//! Reports what a request on a shard has used beyond its hold: its *overrun*.
//!
//! The overrun is not booked on the shard, because the ledger charges a shard's usage to global and tenant limits
//! without knowing who caused it. A report names its subject, so an absurd amount does not exhaust a shared limit. Its key
//! comes from the request's id, so that a refund of the request finds it.

use holdfast_ceiling::Full;
use holdfast_proto::ledger::command::Report;

use super::ShardRun;
use crate::admission::engine::reports::details::strip_tokens_and_prices;
use crate::admission::engine::reports::{Origin, Reports, Unheld, UsageReport};
use crate::core::OperationEnd;
use crate::usage::Details;
use crate::{Amounts, Unit};

impl ShardRun {
    /// Reports the overrun later, together with the units that were not held. Returns the rest, with which the run must end.
    ///
    /// # Errors
    /// Too many reports wait. Nothing was changed.
    pub async fn split_overrun(
        &self,
        reports: &Reports,
        end: OperationEnd,
        unheld: Option<Unheld>,
        origin: Origin,
        details: &Details,
    ) -> Result<OperationEnd, Full> {
        let (within, over) = split_at_hold(&self.request().amounts_asked(), end);
        if let Some(report) = self.new_overrun_report(reports, over, unheld, origin, details) {
            // The overrun must be on disk before the run ends, since after a crash the run counts only with its held amounts.
            reports.enqueue_durably(report).await?;
        }
        if let Some(over) = over {
            self.set_aside(&over);
        }
        Ok(within)
    }

    /// Ends a request whose usage this gateway has measured.
    pub(crate) async fn end_with_overrun(self, reports: &Reports, end: OperationEnd, details: &Details) {
        let origin = Origin::MeasuredOverrun;
        let (within, over) = split_at_hold(&self.request().amounts_asked(), end);
        if let Err(full) = self.split_overrun(reports, end, None, origin, details).await
            && let Some(report) = self.new_overrun_report(reports, over, None, origin, details)
        {
            reports.note_lost_report(&report, &full.to_string());
            self.set_aside(&report.report.request.amounts);
        }
        self.end(within, details);
    }

    /// The run's own row in the usage record has the tokens and prices of the whole request, unless they go with `unheld`.
    fn new_overrun_report(
        &self,
        reports: &Reports,
        over: Option<Amounts>,
        unheld: Option<Unheld>,
        origin: Origin,
        details: &Details,
    ) -> Option<UsageReport> {
        let parts = over.into_iter().chain(unheld.as_ref().map(|unheld| unheld.used));
        let request = self.request().clone().with_amounts(parts.reduce(|sum, part| sum.joined(&part))?);
        let details = unheld
            .map(|unheld| unheld.details)
            .filter(|details| !details.is_empty())
            .unwrap_or_else(|| strip_tokens_and_prices(details));
        Some(reports.new_report(request, Report::late_key(self.row_id), origin, details))
    }
}

/// The part of an end that is within what is held, and the amounts beyond that, if there are any.
fn split_at_hold(held: &Amounts, mut end: OperationEnd) -> (OperationEnd, Option<Amounts>) {
    // Without this, a report counts one request.
    let nothing = Amounts::NONE.with(Unit::Requests, 0);
    let mut over = nothing;
    for (unit, held) in held.iter().filter(|(unit, _)| *unit != Unit::Slots) {
        if let Some(used) = end.actual.get(unit).filter(|used| *used > held) {
            end.actual = end.actual.with(unit, held);
            over = over.with(unit, used - held);
        }
    }
    (end, (over != nothing).then_some(over))
}
