//! Shows what a change would make of a balance. It runs the code of the real command on a copy of the lineage.

use std::sync::Arc;

use crate::answer::Refusal;
use crate::apply::invalid;
use crate::book::Book;
use crate::book::accounts::lineage::change::{Change, TermsUpdate};
use crate::book::accounts::lineage::{LineageOutput, Terms};
use crate::exact::Exact;
use crate::ids::AdjustmentId;
use crate::labels::LineageId;
use crate::query::{BalanceChange, QuotaLine};

impl Book {
    /// A subject's quota at max(book time, `at_ms`), as it would be after a change. Changes nothing.
    ///
    /// # Errors
    /// The subject is not one balance of the active plan, or the book would refuse the change.
    pub fn preview_change(
        &self,
        subject: LineageId,
        change: Option<BalanceChange>,
        at_ms: u64,
    ) -> Result<QuotaLine, Refusal> {
        let now_ms = at_ms.max(self.header.clock_ms);
        let limit = self.check_limit_and_scope(&subject)?;
        let subject = Arc::new(subject);
        let missing = || invalid("limit", "does not exist yet");
        let (mut lineage, mut held_before) =
            self.project(&subject, limit.unit, now_ms)?.ok_or_else(missing)?;
        let mut sink = LineageOutput::default();
        match change {
            None => {}
            Some(BalanceChange::Adjustment(what)) => {
                what.check_limit(limit)?;
                lineage.adjust(AdjustmentId(0), &what, held_before, &self.header, &mut sink)?;
            }
            Some(BalanceChange::Amount(amount)) => {
                limit.check_amount(amount).map_err(|problem| invalid("amount", problem))?;
                let terms =
                    self.generations.terms_at(&subject, self.header.generation).ok_or_else(missing)?;
                let record = self.plan().zip(subject.tenant.as_ref()).and_then(|(active, tenant)| {
                    let set = self.generations.record_at(tenant, self.header.generation);
                    active.plan.record_for(tenant, set.map(Arc::as_ref))
                });
                let rule = limit.with_override(amount).for_tenant(record);
                let update = TermsUpdate::Terms(Some(Terms { rule, ..terms }));
                let change = Change { generation: self.header.generation.plus(1), at_ms: now_ms, update };
                lineage.apply_change(&change, &self.header, &self.calendars, &mut sink)?;
                held_before.increase(sink.held_in_running_epoch(&lineage));
                lineage.rearm_refusal_alert();
            }
        }
        Ok(self.build_quota(&lineage, held_before, now_ms))
    }
}
