//! Usage of units that a request has not held. The ledger refuses it in a settlement, so it is booked as a report.

use std::time::Duration;

use holdfast_proto::ledger::command::{Report, Request};
use holdfast_proto::ledger::ids::IdempotencyKey;

use super::UsageToBook;
use crate::core::wallet::take_unheld;
use crate::{Amounts, CallError, Client, ReservationId, Unit, v1};

/// How often a report is sent while the ledger does not decide it, and the pause in between.
const TRIES: u32 = 100;
const PAUSE: Duration = Duration::from_secs(2);

pub(crate) struct UnheldUsage {
    /// It counts no further request.
    pub(crate) used: Amounts,
    /// They go with the tokens.
    pub(crate) details: v1::UsageDetails,
}

impl UnheldUsage {
    /// Takes these units out of `usage`. `None` if none of them was used.
    pub(crate) fn split_off(usage: &mut UsageToBook, held: &Amounts) -> Option<UnheldUsage> {
        let used = take_unheld(held, &mut usage.end.actual)?;
        let has_tokens = used.get(Unit::Tokens).is_some();
        let details = if has_tokens { std::mem::take(&mut usage.details) } else { Default::default() };
        Some(UnheldUsage { used, details })
    }

    /// Books it without a journal.
    pub(super) async fn report(self, client: Client, request: Request, key: Option<IdempotencyKey>) {
        let id = ReservationId::from_parts(client.ledger_ms(), rand::random());
        let request = Request { amounts: self.used, minimum: Amounts::NONE, hold_ttl_ms: None, ..request };
        let report = Report { key, details: crate::usage::details(self.details), ..Report::new(id, request) };
        for tries_left in (0..TRIES).rev() {
            match client.report(&report).await {
                Ok(_) => return,
                Err(CallError::Unavailable(_) | CallError::Unknown(_)) if tries_left > 0 => {
                    tokio::time::sleep(PAUSE).await
                }
                Err(error) => return tracing::error!(%id, %error, "usage without a hold was not booked"),
            }
        }
    }
}
