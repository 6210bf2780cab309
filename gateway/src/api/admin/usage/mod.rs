//! Handlers of the admin API that read the usage record. They return rows, sums, the rows of one request, or an export.
//! One further handler lists the ledger's events.

pub(super) mod activity;
pub(super) mod refund;

use std::collections::VecDeque;
use std::sync::Arc;

use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use holdfast_client::usage::export::{Focus, Layout};
use holdfast_client::usage::is;
use holdfast_client::{CallError, ErrorReason, ReservationId, v1};
use holdfast_proto::json::Event;
use holdfast_proto::usage::RequestRows;
use holdfast_proto::usage::list_booking_ids;

use super::call::{Call, NO_CURSOR, page};
use super::problem::{Answer, Problem};
use super::reply::Reply;
use crate::answer::ErrorAnswer;
use crate::api::csv;
use crate::api::description::{Entry, schema_of};
use crate::api::usage::selection::convert_record_error;
use crate::api::usage::{Reader, Table, UsageRows, UsageSums, coverage_header, read_accepted_format};

/// Most rows of one request that are read.
const REQUEST_ROWS_MAX: u32 = 100;

fn convert_read_error(error: CallError) -> ErrorAnswer {
    match error.reason() {
        Some(ErrorReason::Unauthenticated | ErrorReason::Denied) => Problem::from(error).into(),
        _ => convert_record_error(error),
    }
}

/// Reads with the caller's credential.
pub(super) fn reader(call: &Call) -> Reader {
    Reader {
        api: Arc::clone(&call.api),
        client: call.client.clone(),
        caller: None,
        share: call.visitor.share(),
        query: call.query.clone(),
        accepted: read_accepted_format(&call.headers),
        of_error: convert_read_error,
    }
}

pub(super) async fn list(call: &Call) -> Answer<UsageRows> {
    Ok(reader(call).rows(&["order", "most", "after", "legs", "search"]).await?)
}

pub(super) async fn request(call: &Call) -> Answer<RequestRows> {
    let id = call.parse_path_name::<ReservationId>("id")?;
    Ok(RequestRows::of(&read_request_rows(call, id).await?))
}

/// The whole rows of a request, oldest first. There is at least one.
async fn read_request_rows(call: &Call, id: ReservationId) -> Answer<Vec<v1::UsageRow>> {
    let _permit = reader(call).permit()?;
    let selection =
        v1::UsageSelection { filters: vec![is("id", list_booking_ids(id))], ..Default::default() };
    let request = v1::ListUsageRequest {
        selection: Some(selection),
        rows_max: REQUEST_ROWS_MAX,
        whole: true,
        ..Default::default()
    };
    let mut pages = call.client.usage_rows(request, false);
    let mut rows = Vec::new();
    let mut coverage_warning = None;
    while rows.len() < REQUEST_ROWS_MAX as usize
        && let Some(page) = pages.next().await.map_err(convert_read_error)?
    {
        rows.extend(page.rows);
        coverage_warning = coverage_warning.or(page
            .coverage
            .filter(|coverage| id.time_ms() < coverage.from_ms)
            .and_then(|coverage| coverage.warning()));
    }
    if rows.is_empty() {
        Err(Problem::not_found(format!(
            "you can see no request with this id; {}",
            coverage_warning.as_deref().unwrap_or(
                "a request gets its row when it ends, and /api/admin/errors/ID finds a refused one"
            )
        )))
    } else {
        Ok(rows)
    }
}

pub(super) async fn sum(call: &Call) -> Answer<Table<UsageSums>> {
    Ok(reader(call).sums(&["by", "format", "most"], call.parse_parameter("most")?).await?)
}

/// An export.
pub(super) struct File(Response);

impl Reply for File {
    fn describe(entry: &mut Entry<'_>) {
        entry.answer("200", "Done", "text/csv", schema_of::<String>);
        entry.answer("200", "Done", "application/x-ndjson", schema_of::<serde_json::Value>);
    }

    fn respond(self) -> Response {
        self.0
    }
}

pub(super) async fn export(call: &Call) -> Answer<File> {
    let (parameters, selection) = reader(call).choose(&["format"])?;
    let (mut layout, content_type, file) = match parameters.word("format", &["csv", "jsonl", "focus"])? {
        Some("jsonl") => (Layout::JsonLines, "application/x-ndjson", "usage.jsonl"),
        Some("focus") => {
            (Layout::Focus(Focus::new("Holdfast", parameters.zone()?)), csv::CONTENT_TYPE, "usage-focus.csv")
        }
        _ => (Layout::Csv, csv::CONTENT_TYPE, "usage.csv"),
    };
    let request = v1::ListUsageRequest { selection: Some(selection), ..Default::default() };
    let mut pages = call.client.usage_rows(request, false);
    let permit = reader(call).permit_of(&call.api.record_exports)?;
    // The first page is read before the answer begins, so that a refusal has its status.
    let first = pages.next().await.map_err(convert_read_error)?;
    let coverage = coverage_header(first.as_ref().and_then(|page| page.coverage.as_ref()));
    let later = stream::try_unfold((pages, permit), async |(mut pages, permit)| {
        Ok::<_, CallError>(pages.next().await?.map(|page| (page, (pages, permit))))
    });
    let mut bytes = Vec::new();
    layout.header(&mut bytes);
    // A later error aborts the transfer, so that a partial file does not look complete.
    let chunks = stream::iter([Ok(first.unwrap_or_default())]).chain(later).map(move |page| {
        for row in &page?.rows {
            layout.add(&mut bytes, row);
        }
        Ok::<_, CallError>(std::mem::take(&mut bytes))
    });
    let headers = [
        (CONTENT_TYPE, content_type.to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename=\"{file}\"")),
    ];
    Ok(File((coverage, headers, Body::from_stream(chunks)).into_response()))
}

page!(Events { events: Event });

/// Lists events, newest first. The ledger sends only oldest first, so this reads from the start up to the cursor and
/// keeps the last ones. The ledger stores a bounded number of events, which bounds the work.
pub(super) async fn events(call: &Call) -> Answer<Events> {
    let v1::Page { after, entries_max } = call.page()?;
    let before: u64 = if after.is_empty() { u64::MAX } else { after.parse().map_err(|_| NO_CURSOR)? };
    let mut events = call.client.events(0, false, call.get("tenant"));
    let mut newest = VecDeque::new();
    let mut has_more = false;
    while events.position() < before
        && let Some(batch) = events.next().await?
    {
        newest.extend(batch.into_iter().filter(|event| event.sequence < before));
        let surplus = newest.len().saturating_sub(entries_max as usize);
        has_more |= surplus > 0;
        newest.drain(..surplus);
    }
    let next = newest.front().filter(|_| has_more).map(|oldest| oldest.sequence.to_string());
    Ok(Events::of(newest.iter().rev().map(Event::of), &next.unwrap_or_default()))
}
