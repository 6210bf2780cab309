//! The `Quotas` service: used and remaining quota, statements and events. Long lists are read from the book in several
//! looks.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use holdfast_ledger::ids::{LimitId, ReservationId, TenantId, UserId};
use holdfast_ledger::query::QuerySubject;
use holdfast_ledger::record::Lane;
use holdfast_proto::convert::labels::decode_labels;
use holdfast_proto::figures::compare_lines;
use holdfast_proto::limits::MESSAGE_BYTES_MAX;
use holdfast_proto::{Failure, FieldError, v1};
use prost::Message;
use tonic::{Request, Response, Status};

use super::cursors::StatementCursor;
use super::events::watch_events;
use super::record::statements::Statements;
use crate::api::{Context, deadline, fields};
use crate::limits::{
    PAGE_BYTES_MAX, QUOTA_ACCOUNTS_MAX, QUOTA_ACCOUNTS_PER_LOOK, QUOTA_FREEZES_MAX, QUOTA_LOOK_BYTES_MAX,
};

/// Most bytes of an answer with quotas, without its field `next`. The quotas from the first read of the book always fit,
/// also together with the freezes.
const QUOTAS_BYTES_MAX: usize = MESSAGE_BYTES_MAX - 256;
const _: () = assert!(QUOTA_LOOK_BYTES_MAX < QUOTAS_BYTES_MAX / 2);

pub(crate) struct QuotasService {
    pub(crate) cx: Arc<Context>,
}

#[tonic::async_trait]
impl v1::quotas_server::Quotas for QuotasService {
    async fn get_quota(
        &self,
        request: Request<v1::GetQuotaRequest>,
    ) -> Result<Response<v1::GetQuotaResponse>, Status> {
        self.cx.answer(self.read_quota(request).await)
    }

    async fn list_statements(
        &self,
        request: Request<v1::ListStatementsRequest>,
    ) -> Result<Response<v1::ListStatementsResponse>, Status> {
        self.cx.answer(
            self.read_statements(
                request.map(|list| v1::ListStatementsPageRequest { list: Some(list), ..Default::default() }),
            )
            .await,
        )
    }

    async fn list_statements_page(
        &self,
        request: Request<v1::ListStatementsPageRequest>,
    ) -> Result<Response<v1::ListStatementsResponse>, Status> {
        let request = request
            .map(|wire| v1::ListStatementsPageRequest { page: Some(wire.page.unwrap_or_default()), ..wire });
        self.cx.answer(self.read_statements(request).await)
    }

    async fn watch_events(
        &self,
        request: Request<v1::WatchEventsRequest>,
    ) -> Result<Response<BoxStream<'static, Result<v1::WatchEventsResponse, Status>>>, Status> {
        self.cx.answer(self.follow_events(&request))
    }
}

impl QuotasService {
    async fn read_statements(
        &self,
        request: Request<v1::ListStatementsPageRequest>,
    ) -> Result<v1::ListStatementsResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::ListStatementsPageRequest { list, page, labels, global } = request.into_inner();
        let wire = list.unwrap_or_default();
        let labels = decode_labels("labels", &labels)?;
        let (tenant, user) =
            parse_subject(global, &wire.tenant, self.cx.access.spelling.text(wire.user).as_deref())?.unzip();
        let user = user.flatten();
        let labels =
            self.cx.labels_to_read(tenant.as_ref().map(|tenant| (tenant, user.as_ref())), &labels)?;
        let limit: Option<LimitId> = fields::parse_optional_name("limit", wire.limit.as_deref())?;
        let after = StatementCursor::from_page(page.as_ref(), tenant.as_ref())?;
        self.cx.wait_for_read_point(wire.stale, at).await?;
        let is_wanted = move |cursor: StatementCursor| {
            limit.as_ref().is_none_or(|limit| cursor.lineage.limit == *limit)
                && wire.epoch_start_ms.is_none_or(|start_ms| cursor.epoch_start_ms == start_ms)
                && after.as_ref().is_none_or(|after| cursor > *after)
        };
        let Statements { revision, complete_from_ms, found } =
            self.cx.statements((tenant, user, labels), is_wanted).await?;
        let statements = found.iter().map(v1::EpochStatement::from);
        let (statements, next) = self.cx.fill_page(page.as_ref(), statements, StatementCursor::encode)?;
        Ok(v1::ListStatementsResponse { revision, statements, complete_from_ms, next })
    }

    fn follow_events(
        &self,
        request: &Request<v1::WatchEventsRequest>,
    ) -> Result<BoxStream<'static, Result<v1::WatchEventsResponse, Status>>, Failure> {
        Ok(watch_events(&self.cx, request)?.boxed())
    }

    async fn read_quota(
        &self,
        request: Request<v1::GetQuotaRequest>,
    ) -> Result<v1::GetQuotaResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let wire = request.into_inner();
        let subject =
            parse_subject(wire.global, &wire.tenant, self.cx.access.spelling.text(wire.user).as_deref())?;
        let labels = decode_labels("labels", &wire.labels)?;
        let labels = self
            .cx
            .labels_to_read(subject.as_ref().map(|(tenant, user)| (tenant, user.as_ref())), &labels)?;
        let lane = if wire.shadow { Lane::Shadow } else { Lane::Enforced };
        let from = parse_page_start(wire.page.as_ref())?;
        let reservation = wire.reservation.as_deref().map(str::parse::<ReservationId>).transpose();
        let reservation = reservation.map_err(|error| FieldError::new("reservation", error.to_string()))?;
        let (tenant, user) =
            subject.as_ref().map_or((None, None), |(tenant, user)| (Some(tenant), user.as_ref()));
        let query = QuerySubject { tenant, user, labels: &labels };

        // Read the freezes and the first part of the quotas, under one lock.
        self.cx.wait_for_read_point(wire.stale, at).await?;
        let now_ms = self.cx.now_ms();
        let (mut accounts_left, bytes_max) = match &wire.page {
            Some(page) => (self.cx.entries_max(page.entries_max), PAGE_BYTES_MAX),
            // Programs of 0.2.0 know no pages, so they get all quotas whenever these fit in a message.
            None => (QUOTA_ACCOUNTS_MAX, QUOTAS_BYTES_MAX),
        };
        let mut part_size = accounts_left.min(QUOTA_ACCOUNTS_PER_LOOK);
        let (mut answer, (mut quotas, mut next)) = self.cx.read_with_permissions(|permissions, book| {
            // Another subject's reservation is treated like an unknown one, so that the answer tells nothing about it.
            let receipt = reservation.and_then(|id| book.reservation(id, now_ms)).filter(|receipt| {
                let subject = &receipt.hold.subject;
                lane == Lane::Enforced && Some(&subject.tenant) == tenant && subject.user.as_ref() == user
            });
            let part = match receipt {
                Some(receipt) => (book.quota_of_hold(&receipt.hold, now_ms), None),
                // The reservation is unknown: a part of size 0, and no next page.
                None if reservation.is_some() => (book.quota_part_of(query, lane, now_ms, None, 0).0, None),
                None => book.quota_part_of(query, lane, now_ms, from.as_ref(), part_size),
            };
            let freezes = tenant.into_iter().flat_map(|tenant| book.freezes_of(tenant, user));
            let freezes = freezes
                .filter(|freeze| permissions.sees_freeze(&freeze.scope.tenant, &freeze.labels, &labels));
            let answer = v1::GetQuotaResponse {
                revision: book.revision(),
                at_ms: now_ms.max(book.clock_ms()),
                generation: book.generation(),
                plan_tier: tenant.and_then(|tenant| book.plan_tier_of(tenant)).map(ToString::to_string),
                freezes: freezes
                    .take(QUOTA_FREEZES_MAX)
                    .map(|freeze| (&book.show_freeze(freeze)).into())
                    .collect(),
                ..Default::default()
            };
            (answer, part)
        });

        // Add one part after the other, until the page is full or no part is left.
        let wording = self.cx.replica().wording();
        let mut bytes = answer.encoded_len();
        // Where the latest part began. `None` during the first part.
        let mut part_start = None;
        loop {
            let quotas_before = answer.lines.len();
            answer.lines.extend(quotas.iter().map(v1::QuotaLine::from));
            answer.lines[quotas_before..].iter_mut().for_each(|line| line.apply_wording(&wording));
            bytes += count_encoded_bytes(&answer.lines[quotas_before..]);
            // The latest part does not fit into the message, so the next page begins with it.
            if part_start.is_some() && bytes > QUOTAS_BYTES_MAX {
                answer.lines.truncate(quotas_before);
                next = part_start;
                break;
            }
            accounts_left -= part_size;
            part_size = accounts_left.min(QUOTA_ACCOUNTS_PER_LOOK);
            let page_has_room = part_size > 0 && bytes < bytes_max;
            if !page_has_room {
                break;
            }
            let Some(from) = &next else { break };
            part_start = Some(from.clone());
            // Entries are applied meanwhile, and other calls get the thread.
            tokio::task::yield_now().await;
            (quotas, next) =
                self.cx.replica().read(|book| book.quota_part_of(query, lane, now_ms, Some(from), part_size));
        }

        answer.lines.sort_by(compare_lines);
        answer.next = next.map(|(limit, index)| format!("{index}.{limit}")).unwrap_or_default();
        Ok(answer)
    }
}

/// The bytes that these quotas add to a message.
fn count_encoded_bytes(quotas: &[v1::QuotaLine]) -> usize {
    let lengths = quotas.iter().map(|quota| quota.encoded_len());
    // In protobuf, each quota takes one byte for its tag, then its length and its content.
    lengths.map(|length| 1 + prost::length_delimiter_len(length) + length).sum()
}

/// Where a page of quotas begins. `None`: at the start.
fn parse_page_start(page: Option<&v1::Page>) -> Result<Option<(LimitId, u32)>, FieldError> {
    let Some(after) = page.map(|page| page.after.as_str()).filter(|after| !after.is_empty()) else {
        return Ok(None);
    };
    let start = after.split_once('.').and_then(|(index, limit)| limit.parse().ok().zip(index.parse().ok()));
    start.map(Some).ok_or_else(|| FieldError::new("page.after", "must be `next` of the page before"))
}

/// The tenant and the user whose limits are asked for. `None`: the global ones.
fn parse_subject(
    global: bool,
    tenant: &str,
    user: Option<&str>,
) -> Result<Option<(TenantId, Option<UserId>)>, FieldError> {
    if !global {
        return Ok(Some((fields::parse_name("tenant", tenant)?, fields::parse_optional_name("user", user)?)));
    }
    for (field, name) in [("tenant", tenant), ("user", user.unwrap_or_default())] {
        if !name.is_empty() {
            return Err(FieldError::new(field, "must be empty, since the global limits are asked for"));
        }
    }
    Ok(None)
}
