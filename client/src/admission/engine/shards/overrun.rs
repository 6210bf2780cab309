//! Reports what a request on a shard has used beyond its hold: its *overrun*.
//!
//! The overrun is not booked on the shard, because the ledger charges a shard's usage to global and tenant limits
//! without knowing who caused it. A report names its subject, so an absurd amount does not exhaust a shared limit.

use holdfast_ceiling::Full;

use super::ShardRun;
use crate::admission::engine::reports::details::strip_tokens_and_prices;
use crate::admission::engine::reports::{Origin, Reports, UsageReport};
use crate::core::OperationEnd;
use crate::usage::Details;
use crate::{Amounts, Unit};

impl ShardRun {
    /// Reports the overrun later. Returns the rest, with which the run must end.
    ///
    /// # Errors
    /// Too many reports wait. Nothing was changed.
    pub async fn split_overrun(
        &self,
        reports: &Reports,
        end: OperationEnd,
        origin: Origin,
        details: &Details,
    ) -> Result<OperationEnd, Full> {
        let (within, over) = split_at_hold(&self.request().amounts_asked(), end);
        if let Some(over) = over {
            // The overrun must be on disk before the run ends, since after a crash the run counts only with its held amounts.
            reports.enqueue_durably(self.new_overrun_report(reports, over, origin, details)).await?;
            self.set_aside(&over);
        }
        Ok(within)
    }

    /// Ends a request whose usage this gateway has measured.
    pub(crate) async fn end_with_overrun(self, reports: &Reports, end: OperationEnd, details: &Details) {
        let origin = Origin::MeasuredOverrun;
        let (within, over) = split_at_hold(&self.request().amounts_asked(), end);
        if let (Err(full), Some(over)) = (self.split_overrun(reports, end, origin, details).await, over) {
            reports.note_lost_report(
                &self.new_overrun_report(reports, over, origin, details),
                &full.to_string(),
            );
            self.set_aside(&over);
        }
        self.end(within, details);
    }

    /// The details of this report have no tokens and prices. The run's own row in the usage record already has those of
    /// the whole request.
    fn new_overrun_report(
        &self,
        reports: &Reports,
        amounts: Amounts,
        origin: Origin,
        details: &Details,
    ) -> UsageReport {
        let request = self.request().clone().with_amounts(amounts);
        reports.new_report(request, None, origin, strip_tokens_and_prices(details))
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
