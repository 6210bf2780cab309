//! Counts requests, errors and refusals by minute or hour, and adds up their times. The node keeps nothing between two
//! calls: the caller adds up the pages, so a refresh reads only the new rows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use holdfast_proto::usage::{FieldSet, OUTCOME_FIELDS, detail, field, read_row};
use holdfast_proto::v1::UsageKind;
use holdfast_proto::{Failure, v1};

use super::reading::Selection;
use crate::api::Context;
use crate::limits::{USAGE_PAGE_ROWS_MAX, USAGE_PAGE_TIME};
use crate::storage::usage::Block;
use crate::usage::{RowsError, Scan};

const MINUTE_MS: u64 = 60_000;

/// The fields in which most rows of a block are equal, so that they are decoded once.
const COMMON_FIELDS: FieldSet = OUTCOME_FIELDS
    .and(FieldSet::of(&[field::SHADOW, field::MODEL]))
    .and(FieldSet::of_details(&[detail::MODEL]));
/// The numbers that are read for each row.
const OWN_FIELDS: [u32; 4] = [field::AT_MS, field::STARTED_AT_MS, field::ENDED_AT_MS, field::REFUSED];

/// By their start in ms, and their model.
type Intervals = BTreeMap<(u64, String), v1::ActivityInterval>;

pub(super) async fn read_page(
    cx: &Arc<Context>,
    wire: &v1::ActivityRequest,
) -> Result<v1::ActivityPage, Failure> {
    let Selection { from_ms, until_ms, selector, tenant } = Selection::new(cx, wire.selection.as_ref())?;
    let v1::ActivityRequest { hourly, by_model, after, .. } = *wire;
    let interval_ms = if hourly { 60 * MINUTE_MS } else { MINUTE_MS };
    cx.read_record(tenant.as_ref(), move |cx, reader| {
        let numbers = reader.kept_between(from_ms, until_ms)?;
        let start = after.saturating_add(1).clamp(numbers.start, numbers.end);
        let mut scan = Scan::of(start..numbers.end, &selector);
        let mut intervals = Intervals::new();
        let began = Instant::now();
        // A page has at least one block, however slow the node is.
        while !scan.numbers.is_empty() {
            if let Some(block) = reader.next_block(&mut scan)? {
                add_block(&mut intervals, &block, &mut scan, interval_ms, by_model)?;
            }
            if intervals.len() >= USAGE_PAGE_ROWS_MAX || began.elapsed() >= USAGE_PAGE_TIME {
                break;
            }
        }

        let named = intervals.into_iter().map(|((start_ms, model), sums)| v1::ActivityInterval {
            start_ms,
            model,
            ..sums
        });
        Ok(v1::ActivityPage {
            at_ms: cx.now_ms(),
            intervals: named.collect(),
            // A member that is behind must not move the cursor back, or its caller would count rows twice.
            last: after.max(scan.numbers.start - 1),
            rows_left: scan.numbers.end - scan.numbers.start,
            first_at_ms: reader.first_from(0)?.map_or(0, |row| row.at_ms),
        })
    })
    .await
}

/// Adds the rows that a scan selects in a block, until the page is full.
fn add_block(
    intervals: &mut Intervals,
    block: &Block,
    scan: &mut Scan,
    interval_ms: u64,
    by_model: bool,
) -> Result<(), RowsError> {
    let numbers = scan.select_rows(block)?;
    let [common, own] = block.views([COMMON_FIELDS, FieldSet::of(&OWN_FIELDS)])?;
    let groups = common.group(&numbers);
    let mut bytes = Vec::new();
    let decode = |first: u64| read_row(common.encode_row(first, &mut bytes), first, true);
    let mut rows: Vec<v1::UsageRow> = groups.firsts.into_iter().map(decode).collect::<Result<_, _>>()?;
    for (number, group) in numbers.into_iter().zip(groups.of_rows) {
        let row = &mut rows[group as usize];
        [row.at_ms, row.started_at_ms, row.ended_at_ms, row.refused] =
            OWN_FIELDS.map(|field| own.value(number, field));
        let start_ms = row.at_ms - row.at_ms % interval_ms;
        let make_key = |model: &str| (start_ms, if by_model { model.to_owned() } else { String::new() });
        if row.is_request() || is_refusal(row) || is_other_failure(row) {
            count_row(intervals.entry(make_key(find_model(row))).or_default(), row);
        }
        if row.is_request() {
            add_times(intervals.entry(make_key(find_first_model(row))).or_default(), row);
        }
        if intervals.len() >= USAGE_PAGE_ROWS_MAX {
            scan.advance_past(number..number + 1);
            return Ok(());
        }
    }
    scan.advance_past(block.numbers());
    Ok(())
}

fn is_refusal(row: &v1::UsageRow) -> bool {
    row.kind() == UsageKind::Refusals && !row.shadow
}

fn is_other_failure(row: &v1::UsageRow) -> bool {
    row.has_mark("passed_on") && row.has_error_status() && row.kind() != UsageKind::Correction
}

/// An estimate without any outcome may have been booked long after the request has ended.
fn has_uncertain_end(row: &v1::UsageRow) -> bool {
    let has_outcome =
        row.details.as_ref().is_some_and(|details| details.status > 0) || row.has_mark("caller_left");
    row.kind() == UsageKind::Estimate && !has_outcome
}

fn find_model(row: &v1::UsageRow) -> &str {
    row.details.as_ref().filter(|_| row.model.is_empty()).map_or(&row.model, |details| &details.model)
}

/// A request's times belong to the model that it has tried first. Otherwise a slow model would make its fallback look slow.
fn find_first_model(row: &v1::UsageRow) -> &str {
    let first = row.details.as_ref().and_then(|details| details.attempts.first());
    first.filter(|_| row.has_mark("fallback")).map_or(find_model(row), |attempt| &attempt.model)
}

fn count_row(interval: &mut v1::ActivityInterval, row: &v1::UsageRow) {
    if is_refusal(row) {
        interval.refusals = interval.refusals.saturating_add(row.refused);
        return;
    }
    if is_other_failure(row) {
        interval.other_failures += 1;
        return;
    }
    interval.requests += 1;
    interval.errors += u64::from(row.is_failed_request());
}

fn add_times(interval: &mut v1::ActivityInterval, row: &v1::UsageRow) {
    if row.waited_ms() > 0 {
        add_duration(interval.waited.get_or_insert_default(), row.waited_ms());
    }
    // A batch runs for hours, and would hide the times of all other requests.
    if let Some(duration_ms) = row.ran_ms().filter(|_| !has_uncertain_end(row) && !row.has_mark("batch")) {
        add_duration(interval.ran.get_or_insert_default(), duration_ms);
    }
}

fn add_duration(durations: &mut v1::Durations, duration_ms: u64) {
    durations.count += 1;
    durations.sum_ms = durations.sum_ms.saturating_add(duration_ms);
    durations.longest_ms = durations.longest_ms.max(duration_ms);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_requests_and_batches_have_no_duration() {
        let mut interval = v1::ActivityInterval::default();
        for (kind, ended_at_ms) in
            [(UsageKind::Settlement, 8), (UsageKind::Estimate, 7_200_000), (UsageKind::Resolution, 9_000)]
        {
            add_times(
                &mut interval,
                &v1::UsageRow {
                    kind: kind.into(),
                    details: Some(Default::default()),
                    started_at_ms: 1,
                    ended_at_ms,
                    ..Default::default()
                },
            );
        }
        let mut batch = v1::UsageRow { started_at_ms: 1, ended_at_ms: 9_000, ..Default::default() };
        batch.details.get_or_insert_default().marks.push("batch".to_owned());
        add_times(&mut interval, &batch);
        assert_eq!(interval.ran, Some(v1::Durations { count: 1, sum_ms: 7, longest_ms: 7 }));
    }
}
