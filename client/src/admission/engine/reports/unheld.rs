//! Books what a caller has used of units that its reservation has not held. The ledger refuses them in a settlement, so they
//! follow it as a report. The key of that report comes from the reservation's id, so all gateways together book it once.

use super::settling::{Progress, has_usage};
use super::{LostUsage, Origin, Reports, UsageReport};
use crate::core::wallet::take_unheld;
use crate::usage::Details;
use crate::{Amounts, CallError, ErrorReason, Receipt, Unit};

/// The part of a stated usage that needs a report.
pub struct Unheld {
    pub(crate) used: Amounts,
    pub(crate) details: Details,
}

impl Unheld {
    /// Takes these units out of a settlement. The details describe the tokens, and go with them.
    pub fn split_off(held: &Amounts, stated: &mut Amounts, details: &mut Details) -> Option<Unheld> {
        let used = take_unheld(held, stated)?;
        let has_tokens = used.get(Unit::Tokens).is_some();
        let details = if has_tokens { std::mem::replace(details, Details::NONE) } else { Details::NONE };
        Some(Unheld { used, details })
    }

    /// An empty report, if a correction says that such a unit was not used. The estimate's report may still wait in a journal.
    /// The empty one takes its key, so that the estimate is not booked after the correction.
    pub fn for_unused(corrected: &Receipt, stated: &Amounts) -> Option<Unheld> {
        let is_unused = |unit| stated.get(unit) == Some(0) && corrected.reserved.get(unit).is_none();
        let is_estimate = corrected.extras.as_ref().is_some_and(|extras| extras.estimate.is_some());
        (is_estimate && [Unit::Tokens, Unit::Micros].into_iter().any(is_unused))
            .then(|| Unheld { used: Amounts::NONE.with(Unit::Requests, 0), details: Details::NONE })
    }
}

impl Reports {
    /// Books it after the ledger has taken the rest. False: the caller must try both again.
    ///
    /// # Errors
    /// CONFLICT: other amounts are booked for this reservation.
    pub async fn report_unheld(
        &self,
        receipt: &Receipt,
        original: Option<&UsageReport>,
        Unheld { used, details }: Unheld,
    ) -> Result<bool, CallError> {
        match self.report_for_receipt(receipt, original, used, Origin::CallerOverrun, &details).await {
            Ok(progress) => Ok(!matches!(progress, Progress::Waiting)),
            // The ledger had the estimate's report already, and has corrected it.
            Err(_) if !has_usage(&used) => Ok(true),
            Err(error) if error.reason() == Some(ErrorReason::Conflict) => Err(error),
            Err(error) => {
                let (id, tenant) = (Some(receipt.id.to_string()), Some(&receipt.hold.subject.tenant));
                self.note_lost(LostUsage { used, id, tenant, ..LostUsage::default() }, &error.to_string());
                Ok(true)
            }
        }
    }
}
