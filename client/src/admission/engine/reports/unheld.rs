//! Books what a caller has used of units that its reservation has not held. The ledger refuses them in a settlement, so they
//! follow it as a report. The key of that report comes from the reservation's id, so all gateways together book it once.

use holdfast_ceiling::Full;
use holdfast_proto::ledger::ids::IdempotencyKey;

use super::settling::{Progress, late_key};
use super::{LostUsage, Origin, Reports, UsageReport};
use crate::admission::engine::policy::NamedRequest;
use crate::core::wallet::take_unheld;
use crate::usage::Details;
use crate::{Amounts, Receipt, ReservationId, SentLabels, Unit};

/// The part of a stated usage that needs a report.
pub struct Unheld {
    used: Amounts,
    details: Details,
    key: Option<IdempotencyKey>,
}

impl Unheld {
    /// Takes these units out of a settlement. The details describe the tokens, and go with them.
    pub fn split_off(
        id: ReservationId,
        held: &Amounts,
        stated: &mut Amounts,
        details: &mut Details,
    ) -> Option<Unheld> {
        let used = take_unheld(held, stated)?;
        let has_tokens = used.get(Unit::Tokens).is_some();
        let details = if has_tokens { std::mem::replace(details, Details::NONE) } else { Details::NONE };
        Some(Unheld { used, details, key: late_key(id, "") })
    }

    /// A correction adds to the report of the settlement, so it needs a key of its own.
    #[must_use]
    pub fn of_correction(self, id: ReservationId) -> Unheld {
        Unheld { key: late_key(id, ".more"), ..self }
    }
}

impl Reports {
    /// Books it after the ledger has taken the rest. False: the caller must try both again.
    pub async fn report_unheld(
        &self,
        receipt: &Receipt,
        original: Option<&UsageReport>,
        Unheld { used, details, key }: Unheld,
    ) -> bool {
        match self.report_for_receipt(receipt, original, used, key, Origin::CallerOverrun, &details).await {
            Ok(progress) => !matches!(progress, Progress::Waiting),
            Err(error) => {
                let (id, tenant) = (Some(receipt.id.to_string()), Some(&receipt.hold.subject.tenant));
                self.note_lost(LostUsage { used, id, tenant, ..LostUsage::default() }, &error.to_string());
                true
            }
        }
    }

    /// Keeps it on disk until the ledger answers.
    ///
    /// # Errors
    /// Too many reports wait. Nothing was changed.
    pub async fn enqueue_unheld(
        &self,
        request: &NamedRequest,
        labels: &SentLabels,
        Unheld { used, details, key }: Unheld,
    ) -> Result<(), Full> {
        let request = request.clone().with_amounts(used);
        self.enqueue_durably(self.new_report(request, labels.clone(), key, Origin::CallerOverrun, details))
            .await
    }
}
