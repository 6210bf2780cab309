//! Counts requests, errors and refusals by minute or hour, and adds up their times. The node keeps nothing between two
//! calls: the caller adds up the pages, so a refresh reads only the new rows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use holdfast_proto::usage::read_row;
use holdfast_proto::v1::UsageKind;
use holdfast_proto::{Failure, v1};

use super::reading::Selection;
use crate::api::Context;
use crate::limits::{USAGE_PAGE_ROWS_MAX, USAGE_PAGE_TIME};
use crate::usage::{Needle, Scan};

const MINUTE_MS: u64 = 60_000;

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
        let mut scan = Scan::of(start..numbers.end, Needle::of(&selector));
        let mut intervals: BTreeMap<(u64, String), v1::ActivityInterval> = BTreeMap::new();
        let mut visit = |number, bytes: &[u8]| {
            let row = read_row(bytes, number, false)?;
            if (row.is_request() || is_refusal(&row) || is_other_failure(&row)) && selector.admits(&row) {
                let start_ms = row.at_ms - row.at_ms % interval_ms;
                let make_key =
                    |model: &str| (start_ms, if by_model { model.to_owned() } else { String::new() });
                count_row(intervals.entry(make_key(find_model(&row))).or_default(), &row);
                if row.is_request() {
                    add_times(intervals.entry(make_key(find_first_model(&row))).or_default(), &row);
                }
            }
            Ok(intervals.len() < USAGE_PAGE_ROWS_MAX)
        };
        let began = Instant::now();
        while reader.step(&mut scan, &mut visit)? && began.elapsed() < USAGE_PAGE_TIME {}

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
