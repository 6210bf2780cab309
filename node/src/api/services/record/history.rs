//! The `History` service: ended reservations, events and statements. They come from the usage record, and those of the time before
//! it from this node's history index.

use std::sync::Arc;

use holdfast_ledger::ids::{ReservationId, TenantId};
use holdfast_ledger::limits::ID_AHEAD_MS;
use holdfast_proto::usage::{FieldSet, Selector, is, read_row};
use holdfast_proto::v1::history_entry::What;
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use prost::Message;
use tonic::{Request, Response, Status};

use super::reading::ReadFailure;
use crate::api::{Context, fields};
use crate::history;
use crate::storage::history::{HistoryArchive, HistoryError};
use crate::storage::limits::{HISTORY_PAGE_BYTES_MAX, HISTORY_PAGE_RECORDS_MAX};
use crate::usage::{Reader, Scan};

pub(crate) struct HistoryService {
    pub(crate) cx: Arc<Context>,
}

#[tonic::async_trait]
impl v1::history_server::History for HistoryService {
    async fn read(
        &self,
        request: Request<v1::ReadHistoryRequest>,
    ) -> Result<Response<v1::ReadHistoryResponse>, Status> {
        let answer = async {
            let query = Query::new(request.into_inner())?;
            self.cx.read_record(None, move |cx, reader| query.answer(cx, reader)).await
        };
        self.cx.answer(answer.await)
    }
}

enum Subject {
    Reservation(ReservationId),
    Tenant(TenantId),
}

struct Query {
    subject: Subject,
    from_revision: u64,
    since_ms: u64,
    entries_max: usize,
}

impl Query {
    fn new(
        v1::ReadHistoryRequest { of, from_revision, since_ms, entries_max }: v1::ReadHistoryRequest,
    ) -> Result<Query, Failure> {
        let entries_max = Some(entries_max as usize)
            .filter(|most| *most > 0)
            .unwrap_or(usize::MAX)
            .min(HISTORY_PAGE_RECORDS_MAX);
        match of.ok_or_else(|| FieldError::new("of", "must name a reservation or a tenant"))? {
            v1::read_history_request::Of::Reservation(id) => {
                let id: ReservationId = fields::parse_name("reservation", &id)?;
                let since_ms = id.time_ms().saturating_sub(ID_AHEAD_MS);
                Ok(Query {
                    subject: Subject::Reservation(id),
                    from_revision: 0,
                    since_ms,
                    entries_max: usize::MAX,
                })
            }
            v1::read_history_request::Of::Tenant(tenant) => Ok(Query {
                subject: Subject::Tenant(fields::parse_name("tenant", &tenant)?),
                from_revision,
                since_ms,
                entries_max,
            }),
        }
    }

    fn answer(&self, cx: &Context, reader: &mut Reader<'_>) -> Result<v1::ReadHistoryResponse, ReadFailure> {
        let indexed_revision = cx.replica().revision();
        let first = (!reader.kept.is_empty()).then(|| reader.first_from(0)).transpose()?.flatten();
        // The first revision that the record has completely. If old rows were removed, the revision of the first kept
        // row may be incomplete.
        let record_from = first
            .as_ref()
            .map_or(indexed_revision + 1, |first| first.revision + u64::from(first.number > 1))
            .max(1);
        // Earlier revisions come from the index, but only while the record still has its first row. Otherwise there
        // would be a hole between the two.
        let mut answer = match cx
            .history
            .as_ref()
            .filter(|index| index.exists() && self.from_revision < record_from && reader.kept.start == 1)
        {
            Some(index) => self.answer_from_index(cx, index)?,
            None => v1::ReadHistoryResponse { node_id: cx.node_id, ..Default::default() },
        };
        answer.more &= answer.entries.last().is_some_and(|entry| entry.revision < record_from);
        answer.entries.retain(|entry| entry.revision < record_from);
        for complete in [&mut answer.complete_from_revision, &mut answer.statements_from_revision] {
            *complete = if *complete == 0 { record_from } else { record_from.min(*complete) };
        }
        if !answer.more {
            self.add_rows(reader, &mut answer)?;
        }
        Ok(v1::ReadHistoryResponse { indexed_revision, ..answer })
    }

    /// Adds entries from the usage record until the page is full. The next page begins with the next revision, so an
    /// incomplete last revision is removed, unless it is the only one on the page.
    fn add_rows(
        &self,
        reader: &mut Reader<'_>,
        answer: &mut v1::ReadHistoryResponse,
    ) -> Result<(), ReadFailure> {
        let selector = Selector::new(&[match &self.subject {
            Subject::Reservation(id) => is("id", [id.to_string()]),
            Subject::Tenant(tenant) => is("tenant", [tenant.as_str()]),
        }])?;
        let start = reader.search(|row| row.revision >= self.from_revision && row.at_ms >= self.since_ms)?;
        let mut scan = Scan::of(start..reader.kept.end, &selector);
        let mut bytes = answer.encoded_len();
        let mut take = |number: u64, stored: &[u8]| {
            let v1::UsageRow { revision, at_ms, receipt, event, statement, .. } =
                read_row(stored, number, true)?;
            let what = receipt.map(What::Ended).or(event.map(What::Event)).or(statement.map(What::Statement));
            let entry = v1::HistoryEntry { revision, at_ms, what };
            if entry.what.is_none() {
                return Ok(true);
            }
            bytes += entry.encoded_len();
            let earlier_entries =
                answer.entries.iter().rposition(|entry| entry.revision < revision).map_or(0, |last| last + 1);
            let is_full = answer.entries.len() >= self.entries_max && earlier_entries > 0;
            answer.more = is_full || bytes > HISTORY_PAGE_BYTES_MAX;
            if !answer.more {
                answer.entries.push(entry);
            } else if earlier_entries > 0 {
                answer.entries.truncate(earlier_entries);
            }
            Ok(!answer.more)
        };
        while reader.step(&mut scan, FieldSet::ALL, &mut take)? {}
        Ok(())
    }

    fn answer_from_index(
        &self,
        cx: &Context,
        index: &HistoryArchive,
    ) -> Result<v1::ReadHistoryResponse, Failure> {
        let failed = |error: HistoryError| unavailable(&error.to_string());
        let page = match &self.subject {
            Subject::Reservation(id) => index.reservation(id.0.to_be_bytes()),
            Subject::Tenant(tenant) => {
                index.tenant(tenant.as_str(), self.from_revision, self.since_ms, self.entries_max)
            }
        };
        let page = page.map_err(failed)?;
        Ok(v1::ReadHistoryResponse {
            node_id: cx.node_id,
            complete_from_revision: page.complete_from_revision,
            statements_from_revision: page.statements_from_revision,
            indexed_revision: page.indexed_revision,
            entries: page.records.iter().map(history::entry).collect::<Result<_, _>>().map_err(failed)?,
            more: page.more,
        })
    }
}

/// This member's index cannot answer now. Another member's may.
fn unavailable(why: &str) -> Failure {
    Failure::new(ErrorReason::Unsupported, why)
}
