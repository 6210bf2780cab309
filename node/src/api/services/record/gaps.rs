//! Lets an admin accept that rows of the usage record are lost. Reads fail at a gap until it is accepted. All accepted
//! gaps are stored in one entry of the registry.

use holdfast_ledger::event::Act;
use holdfast_ledger::registry::{EntryKey, EntryValue, WriteEntry, WriteId};
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use prost::Message;
use tonic::Request;

use crate::api::services::registry::WRITE_MS;
use crate::api::{Context, deadline};
use crate::storage::usage::{Numbers, without};

const EVENT: &str = "GAPS_ACCEPTED";

/// Leaves room in the event's text for the number of lost rows.
const REASON_BYTES_MAX: usize = 512;

fn key() -> EntryKey {
    EntryKey { space: "record".into(), tenant: None, name: "gaps".into() }
}

fn numbers(gap: &v1::RowRange) -> Numbers {
    gap.first..gap.last.saturating_add(1)
}

impl Context {
    /// The accepted gaps, and the version of their entry.
    pub(super) fn accepted_gaps(&self) -> (Vec<Numbers>, Option<u64>) {
        let Some(entry) = self.replica().read(|book| book.entry(&key(), 0)) else {
            return (Vec::new(), None);
        };
        let stored = v1::AcceptedGaps::decode(&*entry.value.bytes).unwrap_or_default();
        (stored.gaps.iter().map(numbers).collect(), Some(entry.version))
    }

    /// How many rows this member lacks outside of accepted gaps.
    pub(crate) fn rows_missing(&self) -> u64 {
        let record = self.node.record();
        let (accepted, _) = self.accepted_gaps();
        let missing =
            record.missing(record.kept()).into_iter().flat_map(|gap| without(gap, accepted.iter().cloned()));
        missing.map(|gap| gap.end - gap.start).sum()
    }

    pub(super) async fn accept_gaps(
        &self,
        request: Request<v1::AcceptGapsRequest>,
    ) -> Result<v1::AcceptedGaps, Failure> {
        let at = deadline::for_call(request.metadata(), self.bounds.deadline)?;
        let v1::AcceptGapsRequest { gaps, reason } = request.into_inner();
        check_reason(&reason)?;
        self.wait_for_read_point(false, at).await?;

        // Only rows that the leader lacks can be accepted as lost.
        let kept = self.node.record().kept();
        let (accepted, entry_version) = self.accepted_gaps();
        let missing = self.node.record().missing(kept.clone());
        if gaps.iter().any(|gap| !without(numbers(gap), missing.iter().cloned()).is_empty()) {
            return Err(Failure::new(
                ErrorReason::Conflict,
                "not all of these rows are missing at the leader; look for the gaps again",
            ));
        }

        // Subtracting twice from `kept` gives the union of the old and the new gaps. This joins adjacent gaps, and
        // drops those whose rows are no longer kept.
        let merged =
            without(kept.clone(), without(kept, accepted.into_iter().chain(gaps.iter().map(numbers))));
        let rows: u64 = merged.iter().map(|gap| gap.end - gap.start).sum();
        let stored = v1::AcceptedGaps {
            gaps: merged.iter().map(|gap| v1::RowRange { first: gap.start, last: gap.end - 1 }).collect(),
        };

        // Store the gaps, unless their entry has changed since it was read.
        let what = format!("reports go on without {rows} rows of the usage record: {reason}");
        let write = WriteEntry {
            key: key(),
            expected: entry_version,
            value: Some(EntryValue { bytes: stored.encode_to_vec().into(), ends_at_ms: None }),
            write: WriteId { id: rand::random(), deadline_ms: self.now_ms() + WRITE_MS },
            by_operator: true,
            event: self.actor(None).map(|actor| Act { kind: EVENT.to_owned(), actor, what: what.clone() }),
        };
        if self.write_entry(write, at).await?.version.is_none() {
            return Err(Failure::new(
                ErrorReason::Conflict,
                "somebody else has just accepted gaps; try again",
            ));
        }
        self.log_act(EVENT, None, &what);
        Ok(stored)
    }
}

fn check_reason(reason: &str) -> Result<(), Failure> {
    if reason.trim().is_empty() || reason.len() > REASON_BYTES_MAX || reason.contains(char::is_control) {
        return Err(
            FieldError::new("reason", format!("must be one line of 1 to {REASON_BYTES_MAX} bytes")).into()
        );
    }
    Ok(())
}
