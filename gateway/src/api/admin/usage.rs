//! The usage record: rows, sums, one request and exports. And the events.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::IntoResponse;
use futures_util::{StreamExt, stream};
use holdfast_ceiling::Permit;
use holdfast_client::usage::export::{Focus, Layout};
use holdfast_client::usage::{RequestRows, is, line_sum, lines_csv};
use holdfast_client::{CallError, ErrorReason, ReservationId, v1};
use holdfast_proto::json::Event;

use super::call::{Call, NO_CURSOR, ok, page};
use super::problem::{Answer, Problem};
use crate::answer::ErrorAnswer;
use crate::api::csv;
use crate::api::usage::selection::{Parameters, of_record};
use crate::api::usage::{Format, accepted, report, rows};

/// Most values that a report can keep apart from the rest.
const LARGEST_MAX: usize = 100;

/// Most rows of one request that are read.
const REQUEST_ROWS_MAX: u32 = 100;

fn of_read(error: CallError) -> Problem {
    match error.reason() {
        Some(ErrorReason::Unauthenticated | ErrorReason::Denied) => error.into(),
        _ => of_record(error).into(),
    }
}

fn permit(call: &Call) -> Result<Permit, ErrorAnswer> {
    call.api.record_reads.take(call.visitor.share().as_ref(), 1).map_err(ErrorAnswer::gateway_busy)
}

pub(super) async fn list(call: &Call) -> Answer {
    let parameters = Parameters::new(call.query.clone(), &["order", "most", "after", "legs", "search"])?;
    let mut selection = parameters.chosen()?;
    selection
        .filters
        .extend(parameters.get("search").map(str::trim).filter(|text| !text.is_empty()).map(with_id));
    let (request, _permit) = (rows::request(&parameters, selection)?, permit(call)?);
    ok(rows::page(&call.client, request).await.map_err(of_read)?)
}

/// The form of an id tells its column.
fn with_id(text: &str) -> v1::UsageFilter {
    match text.parse::<ReservationId>() {
        Ok(id) => is("id", [id.to_string()]),
        Err(_) if text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            is("trace_id", [text])
        }
        Err(_) => is("provider_id", [text]),
    }
}

pub(super) async fn request(call: &Call) -> Answer<RequestRows> {
    let (id, _permit) = (call.named::<ReservationId>("id")?, permit(call)?);
    let selection = v1::UsageSelection { filters: vec![is("id", [id.to_string()])], ..Default::default() };
    let request = v1::ListUsageRequest {
        selection: Some(selection),
        rows_max: REQUEST_ROWS_MAX,
        whole: true,
        ..Default::default()
    };
    let (mut pages, mut rows) = (call.client.usage_rows(request, false), Vec::new());
    while rows.len() < REQUEST_ROWS_MAX as usize
        && let Some(page) = pages.next().await.map_err(of_read)?
    {
        rows.extend(page.rows);
    }
    match rows.is_empty() {
        true => Err(Problem::not_found(
            "you can see no request with this id; a request gets its row when it ends",
        )),
        false => Ok(RequestRows::of(&rows)),
    }
}

pub(super) async fn sum(call: &Call) -> Answer {
    let parameters = Parameters::new(call.query.clone(), &["by", "format", "most"])?;
    let (asked, format) = report::request(&parameters, parameters.chosen()?)?;
    let (is_csv, most) =
        (format.unwrap_or_else(|| accepted(&call.headers)) == Format::Csv, call.parsed::<usize>("most")?);
    if most.is_some_and(|most| is_csv || !(1..=LARGEST_MAX).contains(&most)) {
        return Err(format!("most must be from 1 to {LARGEST_MAX}, and is only for JSON").into());
    }
    let _permit = permit(call)?;
    let (report, rest) =
        match most.zip(asked.by.iter().position(|by| !matches!(by.as_str(), "hour" | "day" | "month"))) {
            Some((most, column)) => largest(call, &asked, column, most).await?,
            None => (add_up(call, asked.clone()).await?, 0),
        };
    if is_csv {
        return Ok(([(CONTENT_TYPE, csv::CONTENT_TYPE)], lines_csv(&asked.by, &report.lines)).into_response());
    }
    let mut document = report::document(&asked, &report);
    for line in document["lines"].as_array_mut().into_iter().flatten().rev().take(rest) {
        line["rest"] = true.into();
    }
    ok(document)
}

async fn add_up(call: &Call, asked: v1::UsageReportRequest) -> Result<v1::UsageReport, Problem> {
    call.client.usage_report(asked, |_, _| ()).await.map_err(of_read)
}

/// A report with only the `most` largest values of one of its columns, and after their lines those of all other values together.
/// Also returns how many lines these are. The member adds up the rest, so that no line for each tenant and day is ever made.
async fn largest(
    call: &Call,
    asked: &v1::UsageReportRequest,
    column: usize,
    most: usize,
) -> Result<(v1::UsageReport, usize), Problem> {
    let by = &asked.by[column];
    let totals = add_up(call, v1::UsageReportRequest { by: vec![by.clone()], ..asked.clone() }).await?;
    let mut sizes = BTreeMap::<&str, [i128; 4]>::new();
    for line in &totals.lines {
        let size = sizes.entry(line.values.first().map_or("", String::as_str)).or_default();
        for (size, sum) in size.iter_mut().zip(["micros", "tokens", "requests", "refused"]) {
            *size = size.saturating_add(line_sum(line, sum));
        }
    }
    if sizes.len() <= most {
        return Ok((add_up(call, asked.clone()).await?, 0));
    }
    let mut sizes: Vec<_> = sizes.into_iter().collect();
    sizes.sort_by_key(|(_, size)| Reverse(*size));
    let only = |test: v1::usage_filter::Test| {
        let (mut part, filter) = (asked.clone(), is(by, sizes.iter().take(most).map(|(value, _)| *value)));
        part.selection.get_or_insert_default().filters.push(v1::UsageFilter { test: test.into(), ..filter });
        part
    };
    let mut report = add_up(call, only(v1::usage_filter::Test::Is)).await?;
    let mut others = only(v1::usage_filter::Test::IsNot);
    others.by.remove(column);
    let mut rest = add_up(call, others).await?.lines;
    rest.iter_mut().for_each(|line| line.values.insert(column.min(line.values.len()), String::new()));
    let count = rest.len();
    report.lines.append(&mut rest);
    report.adjustments = totals.adjustments.clone();
    Ok((report, count))
}

pub(super) async fn export(call: &Call) -> Answer {
    let parameters = Parameters::new(call.query.clone(), &["format"])?;
    let (mut layout, content_type, file) = match parameters.word("format", &["csv", "jsonl", "focus"])? {
        Some("jsonl") => (Layout::JsonLines, "application/x-ndjson", "usage.jsonl"),
        Some("focus") => {
            (Layout::Focus(Focus::new("Holdfast", parameters.zone()?)), csv::CONTENT_TYPE, "usage-focus.csv")
        }
        _ => (Layout::Csv, csv::CONTENT_TYPE, "usage.csv"),
    };
    let request = v1::ListUsageRequest { selection: Some(parameters.chosen()?), ..Default::default() };
    let (mut pages, permit) = (call.client.usage_rows(request, false), permit(call)?);
    // The first page is read before the answer begins, so that a refusal has its status.
    let first = pages.next().await.map_err(of_read)?;
    let later = stream::try_unfold((pages, permit), async |(mut pages, permit)| {
        Ok::<_, CallError>(pages.next().await?.map(|page| (page, (pages, permit))))
    });
    let mut bytes = Vec::new();
    layout.header(&mut bytes);
    // A later error breaks the transfer, so that nobody takes a part for the whole.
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
    Ok((headers, Body::from_stream(chunks)).into_response())
}

page!(Events { events: Event });

/// The ledger keeps a bounded number of events and gives the oldest first, so this reads up to the page's end.
pub(super) async fn events(call: &Call) -> Answer<Events> {
    let v1::Page { after, entries_max } = call.page()?;
    let before: u64 = if after.is_empty() { u64::MAX } else { after.parse().map_err(|_| NO_CURSOR)? };
    let (mut events, mut newest, mut has_more) =
        (call.client.events(0, false, call.get("tenant")), VecDeque::new(), false);
    while events.position() < before
        && let Some(some) = events.next().await?
    {
        newest.extend(some.into_iter().filter(|event| event.sequence < before));
        let surplus = newest.len().saturating_sub(entries_max as usize);
        has_more |= surplus > 0;
        newest.drain(..surplus);
    }
    let next = newest.front().filter(|_| has_more).map(|oldest| oldest.sequence.to_string());
    Ok(Events::of(newest.iter().rev().map(Event::of), &next.unwrap_or_default()))
}
