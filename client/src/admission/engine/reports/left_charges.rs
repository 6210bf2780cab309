//! Books the charges that a gateway has left in its journal while its cluster had no command `Report`. Nothing writes new ones.
//!
//! A *charge* is the usage of one limit by one subject. It is stored as an adjustment, with its id if it may have been booked.

use std::sync::Arc;

use holdfast_proto::ledger::ids::{ActorName, AdjustmentId};
use holdfast_proto::ledger::record::LineageKey;
use holdfast_proto::ledger::{Adjust, Adjustment};
use prost::Message;
use tokio::time::sleep;

use super::Reports;
use crate::admission::engine::journal::{Entry, Space};
use crate::admission::engine::limits::REPORT_PAUSE;
use crate::{CallError, ErrorReason, v1};

/// The entries of a journal that are charges.
pub(super) fn list_left_charges(entries: &[Entry]) -> Vec<Entry> {
    entries
        .iter()
        .filter(|entry| [Space::ENVOY_CHARGES, Space::API_CHARGES].contains(&entry.space))
        .cloned()
        .collect()
}

impl Reports {
    /// May be cancelled: the journal keeps each charge until the ledger has answered.
    pub(super) async fn book_left_charges(&self) {
        for entry in &self.left_charges {
            if let Err(error) = self.book_charge(entry).await {
                self.metrics.reports_lost.inc();
                let charge = v1::AdjustRequest::decode(entry.value.as_slice()).unwrap_or_default();
                let subject = charge.subject.as_ref().and_then(|subject| LineageKey::try_from(subject).ok());
                let amount = match charge.what.and_then(|what| what.kind) {
                    Some(v1::adjustment_kind::Kind::Charge(amount)) => amount,
                    _ => 0,
                };
                tracing::error!(subject = subject.map(|subject| subject.to_string()), amount, %error, "reported usage was not charged; charge it with `holdfast adjust`");
            }
            self.journal.forget(entry.space, &entry.key).await;
        }
    }

    async fn book_charge(&self, entry: &Entry) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let stored = v1::AdjustRequest::decode(entry.value.as_slice())?;
        let lineage = Arc::new(LineageKey::try_from(stored.subject.as_ref().ok_or("it names no limit")?)?);
        let what = Adjustment::try_from(stored.what.as_ref().ok_or("it has no amount")?)?;
        let (actor, reason) = if entry.space == Space::ENVOY_CHARGES {
            ("envoy", "usage that Envoy reported after the answer")
        } else {
            ("usage-report", "usage that was reported after the fact")
        };
        let mut doubtful_id: Option<AdjustmentId> = stored.id.parse().ok();
        loop {
            // With a plan, the client also knows the ledger's time.
            if self.breaker.is_reachable() && self.policy.borrow().is_some() {
                let id = doubtful_id
                    .unwrap_or_else(|| AdjustmentId::from_parts(self.client.ledger_ms(), rand::random()));
                // After a crash, the next start must send the same id.
                let with_id = v1::AdjustRequest { id: id.to_string(), ..stored.clone() };
                self.journal.put(entry.space, &entry.key, with_id.encode_to_vec()).await?;
                let adjust = Adjust {
                    id,
                    lineage: Arc::clone(&lineage),
                    epoch_start_ms: None,
                    what,
                    actor: ActorName::new(actor)?,
                    reason: reason.to_owned(),
                    labels: Default::default(),
                };
                match self.client.adjust(&adjust).await.map_err(CallError::without_access) {
                    Ok(_) => return Ok(()),
                    Err(CallError::Unknown(_)) => doubtful_id = Some(id),
                    Err(CallError::Unavailable(_)) => {}
                    Err(error) if error.reason() == Some(ErrorReason::IdInFuture) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            sleep(REPORT_PAUSE).await;
        }
    }
}
