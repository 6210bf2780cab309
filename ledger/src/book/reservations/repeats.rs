//! Finds out whether a reserve or a report repeats an earlier one, by its id or by its idempotency key.

use std::borrow::Cow;

use crate::answer::{Refusal, State};
use crate::apply::CommandOutcome;
use crate::book::{Book, IdRow};
use crate::command::Reserve;

impl Reserve {
    /// The labels that the caller names are part of the request's digest. So the same id with other labels is a conflict.
    #[inline]
    pub(crate) fn with_labels_in_digest(&self) -> Cow<'_, Reserve> {
        let labels = &self.request.labels.named;
        if labels.is_empty() {
            return Cow::Borrowed(self);
        }
        Cow::Owned(Reserve { request_digest: labels.digest_with(self.request_digest), ..self.clone() })
    }
}

impl Book {
    /// The row with a reserve's id, else the one with its idempotency key.
    pub(crate) fn find_by_id_or_key(&self, reserve: &Reserve) -> Option<IdRow> {
        self.find_by_id(reserve.id).or_else(|| {
            let row_index = self.find_key(&reserve.request.tenant, reserve.key.as_ref()?)?;
            Some(IdRow::Reservation(row_index))
        })
    }

    /// The row index of `found`, if the option `key_only` makes its receipt the answer. A report was never run, so it is
    /// no earlier attempt of a request.
    pub(crate) fn find_retried_by_key(&self, found: IdRow, reserve: &Reserve) -> Option<u32> {
        let IdRow::Reservation(row_index) = found else { return None };
        if !reserve.options().key_only {
            return None;
        }
        let row = self.reservations.get(row_index);
        let is_report = row.extras.as_ref().is_some_and(|extras| extras.reported);
        (row.id != reserve.id && row.is_run_by_gateway() && !is_report).then_some(row_index)
    }

    /// Answers a known id or key: the same request gets the same receipt, whatever else has changed.
    pub(crate) fn repeat_reserve(
        &self,
        found: IdRow,
        reserve: &Reserve,
        by_gateway: bool,
    ) -> Result<CommandOutcome, Refusal> {
        match found {
            IdRow::Tombstone(_) => Err(Refusal::WrongState { state: State::Released }),
            IdRow::Reservation(row_index) => {
                let row = self.reservations.get(row_index);
                // A caller can make a reservation with the key that its gateway will use. The gateway must not run under it.
                let is_callers =
                    by_gateway && row.id != reserve.id && row.ended.is_none() && !row.is_run_by_gateway();
                if row.request_digest == reserve.request_digest && !is_callers {
                    Ok(CommandOutcome::Reservation(row_index))
                } else {
                    Err(Refusal::Conflict { state: self.current_state(&row) })
                }
            }
        }
    }
}
