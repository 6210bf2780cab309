//! Lists the rows of the usage record, as one page or as a stream of pages. A cursor names the row after which a page
//! begins.

use std::sync::Arc;
use std::time::Instant;

use futures_util::stream::{Stream, unfold};
use holdfast_proto::usage::{FieldSet, read_row};
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use tonic::Status;

use super::reading::{ReadFailure, Selection};
use super::turns::share_owner;
use crate::api::{Context, failures};
use crate::limits::{PAGE_BYTES_MAX, USAGE_FOLLOW_POLL, USAGE_PAGE_ROWS_MAX, USAGE_PAGE_TIME};
use crate::storage::usage::Numbers;
use crate::usage::{Reader, RowsError, Scan};

/// A checked request for rows, without its cursor.
pub(super) struct RowQuery {
    selection: Selection,
    newest_first: bool,
    rows_max: usize,
    /// Only rows with a lower number are listed.
    end: u64,
    /// Whether rows are decoded with all their parts, such as the receipt.
    whole: bool,
    /// Whether the caller accepts an answer from a member that is behind the leader.
    stale: bool,
}

impl RowQuery {
    pub(super) fn new(cx: &Context, wire: &v1::ListUsageRequest) -> Result<RowQuery, Failure> {
        let v1::ListUsageRequest { selection, after: _, newest_first, rows_max, until_number, whole, stale } =
            wire;
        Ok(RowQuery {
            selection: Selection::new(cx, selection.as_ref())?,
            newest_first: *newest_first,
            rows_max: Some(*rows_max as usize)
                .filter(|most| (1..USAGE_PAGE_ROWS_MAX).contains(most))
                .unwrap_or(USAGE_PAGE_ROWS_MAX),
            end: if *until_number == 0 { u64::MAX } else { until_number.saturating_add(1) },
            whole: *whole,
            stale: *stale,
        })
    }

    pub(super) async fn read_page(
        self: Arc<Self>,
        cx: &Arc<Context>,
        after: Option<v1::UsageCursor>,
    ) -> Result<v1::UsagePage, Failure> {
        let tenant = self.selection.tenant.clone();
        cx.read_record(tenant.as_ref(), move |cx, reader| self.read(cx, reader, after)).await
    }

    /// All pages from a cursor on.
    pub(super) fn stream_pages(
        mut self,
        cx: &Arc<Context>,
        after: Option<v1::UsageCursor>,
        follow: bool,
    ) -> Result<impl Stream<Item = Result<v1::UsagePage, Status>> + Send + 'static, Failure> {
        if follow && self.newest_first {
            return Err(FieldError::new("follow", "cannot be set together with newest_first").into());
        }
        if !follow {
            // The stream ends with the row that is the last one now.
            self.end = self.end.min(cx.node.record().completeness().0 + 1);
        }
        let permit = cx.shares.usage_streams.take(Some(&share_owner(self.selection.tenant.as_ref())), 1)?;
        let shared = Arc::new((Arc::new(self), Arc::clone(cx), permit));
        // The stream's state is the cursor, and whether it has reached the last row. `None` ends the stream.
        Ok(unfold(Some((after, false)), move |next| {
            let shared = Arc::clone(&shared);
            async move {
                let (query, cx, _permit) = &*shared;
                let (after, mut is_at_end) = next?;
                let mut cut_off = std::pin::pin!(cx.wait_until_cut_off());
                loop {
                    // Pauses before it looks for new rows. The stream fails if this member no longer gets log entries.
                    if is_at_end
                        && let Ok(failure) = tokio::time::timeout(USAGE_FOLLOW_POLL, &mut cut_off).await
                    {
                        return Some((Err(failure.to_status()), None));
                    }
                    let is_stopping = *cx.stop.borrow();
                    let page = if is_stopping {
                        Err(failures::shutting_down())
                    } else {
                        Arc::clone(query).read_page(cx, after).await
                    };
                    match page {
                        // The cursor has not moved, so there is no new row yet.
                        Ok(page) if follow && page.next == after => is_at_end = true,
                        Ok(page) => {
                            let next = (follow || page.more).then_some((page.next, !page.more));
                            return Some((Ok(page), next));
                        }
                        Err(failure) => return Some((Err(failure.to_status()), None)),
                    }
                }
            }
        }))
    }

    fn read(
        &self,
        cx: &Context,
        reader: &mut Reader<'_>,
        after: Option<v1::UsageCursor>,
    ) -> Result<v1::UsagePage, ReadFailure> {
        let Selection { from_ms, until_ms, selector, .. } = &self.selection;
        if let Some(after) = &after {
            check_cursor(cx, reader, after)?;
        }
        let last = reader.kept.end - 1;
        self.check_cursor_within(after, last)?;

        // When the list continues after a cursor, it is no error that earlier rows of the time range were removed.
        let continues = after.is_some() && !self.newest_first;
        let mut numbers = if continues {
            reader.kept_between(*from_ms, *until_ms)?
        } else {
            reader.between(*from_ms, *until_ms)?
        };
        let after_ms = match after {
            Some(after) if continues => reader.row(after.number).map_or(0, |row| row.at_ms),
            _ => 0,
        };
        let coverage = reader.coverage(after_ms.max(*from_ms), *until_ms, cx.now_ms())?;

        // Narrow the range to the rows that follow the cursor.
        match after {
            Some(after) if self.newest_first => numbers.end = numbers.end.min(after.number),
            // If rows right after the cursor were removed, the scan must fail there and not skip them.
            Some(after) if numbers.start == reader.kept.start => {
                numbers.start = after.number.saturating_add(1)
            }
            Some(after) => numbers.start = numbers.start.max(after.number.saturating_add(1)),
            None => {}
        }
        numbers.end = numbers.end.min(self.end);
        let coverage =
            Some(v1::UsageCoverage { rows_in_gaps: reader.count_in_accepted_gaps(&numbers), ..coverage });

        let mut scan = Scan::of(numbers.clone(), selector).with_order(self.newest_first);
        let rows = self.scan_page(reader, &mut scan, &numbers)?;

        // The next cursor names the last scanned row, even if the selection has left that row out.
        let last_scanned =
            if self.newest_first { scan.numbers.end } else { scan.numbers.start.saturating_sub(1) };
        let next = (scan.numbers != numbers).then(|| v1::UsageCursor {
            record: reader.row(last_scanned).map_or(0, |row| row.record),
            number: last_scanned,
        });
        Ok(v1::UsagePage { rows, next: next.or(after), more: !scan.numbers.is_empty(), last, coverage })
    }

    /// Advances `scan` until the page is full, its time is over, or no row is left. `numbers` is the range of `scan` at the start.
    fn scan_page(
        &self,
        reader: &mut Reader<'_>,
        scan: &mut Scan,
        numbers: &Numbers,
    ) -> Result<Vec<v1::UsageRow>, ReadFailure> {
        let tenant = &self.selection.tenant;
        let fields = if self.whole { FieldSet::ALL } else { FieldSet::BRIEF };
        let mut rows = Vec::new();
        let mut bytes = 0;
        let began = Instant::now();
        let mut take = |number: u64, stored: &[u8]| {
            let mut row = read_row(stored, number, self.whole)?;
            // A leg is the part of a booking on one limit. A tenant gets no legs of shared limits, because their
            // balances reveal what other tenants use.
            row.legs.retain(|leg| {
                tenant.is_none() || leg.subject.as_ref().is_some_and(|subject| subject.tenant.is_some())
            });
            bytes += stored.len();
            rows.push(row);
            Ok(rows.len() < self.rows_max && bytes < PAGE_BYTES_MAX)
        };
        loop {
            match reader.step(scan, fields, &mut take) {
                Ok(true) if began.elapsed() < USAGE_PAGE_TIME => {}
                // Returns the rows before the error. The error comes again with the next page, which another member may
                // be able to answer.
                Err(_) if scan.numbers != *numbers => break,
                ended => break ended.map(drop)?,
            }
        }
        Ok(rows)
    }

    /// A cursor beyond the row `last` is valid only in a stale read, or with the newest row first. Otherwise the caller
    /// would miss all rows up to its number.
    fn check_cursor_within(&self, after: Option<v1::UsageCursor>, last: u64) -> Result<(), Failure> {
        if let Some(after) = after.filter(|after| after.number > last && !self.stale && !self.newest_first) {
            let problem = format!(
                "is at row {}, but the last row is {last}; use a cursor as it was given",
                after.number
            );
            return Err(FieldError::new("after", problem).into());
        }
        Ok(())
    }
}

/// Refuses the cursor of another cluster. That may be the lost cluster whose backup this one began with.
fn check_cursor(cx: &Context, reader: &mut Reader<'_>, cursor: &v1::UsageCursor) -> Result<(), ReadFailure> {
    // The cursor's own row may be in a gap. Then a row next to the gap shows whether the cursor belongs to this record.
    let is_in_own_gap = |reader: &mut Reader<'_>| match reader.row(cursor.number) {
        Err(RowsError::Lacks(gap)) => [gap.end, gap.start - 1]
            .into_iter()
            .any(|beside| reader.row(beside).is_ok_and(|row| row.record == cursor.record)),
        _ => false,
    };
    if cursor.record == 0 || is_in_own_gap(reader) {
        return Ok(());
    }
    let local_record = match cursor.number {
        number if reader.kept.contains(&number) => Some(reader.row(number)?.record),
        number => reader.first_from(number)?.map(|row| row.record),
    };
    match local_record.unwrap_or_else(|| cx.record_id()) {
        local_record if local_record == cursor.record => Ok(()),
        local_record => Err(ReadFailure::Other(Failure::new(
            ErrorReason::Conflict,
            format!(
                "the cursor is at row {} of the usage record {:016x}, but this cluster has the record {local_record:016x} there. It is another \
                 cluster, or was restored from a backup. Ask the right cluster, or begin again without a cursor",
                cursor.number, cursor.record
            ),
        ))),
    }
}
