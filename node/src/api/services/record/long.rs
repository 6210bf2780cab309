//! Runs the two long reads of the usage record: a report of sums, and a check of the rows against the book.
//! Both may read the whole record. So they work in steps, send their progress to the caller, and let other readers run
//! in between.

use std::sync::Arc;
use std::time::Instant;

use holdfast_ledger::ids::TenantId;
use holdfast_proto::usage::{SUMS, Sums};
use holdfast_proto::{Failure, FieldError, v1};
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::Answers;
use super::reading::{ReadFailure, Selection};
use super::turns::{end_when_unread, share_owner};
use crate::api::{Context, failures};
use crate::limits::{PAGE_BYTES_MAX, USAGE_LINES_MAX, USAGE_PAGE_TIME};
use crate::usage::{Grouping, Lines, Reader, Verifier};

/// Work that is done in steps.
trait Work: Send + 'static {
    type Message: Send + 'static;

    /// Returns false after the last step.
    fn step(&mut self, reader: &mut Reader<'_>) -> Result<bool, ReadFailure>;
    fn progress(&self) -> Self::Message;
    /// The last messages.
    fn finish(self, cx: &Context, reader: &mut Reader<'_>) -> Result<Vec<Self::Message>, ReadFailure>;
}

/// Begins work and does it in turns, until it is done or the caller has gone.
fn run<W: Work>(
    cx: &Arc<Context>,
    tenant: Option<TenantId>,
    begin: impl FnOnce(&Context, &mut Reader<'_>) -> Result<W, ReadFailure> + Send + 'static,
) -> Result<Answers<W::Message>, Failure> {
    let permit = cx.shares.usage_reports.take(Some(&share_owner(tenant.as_ref())), 1)?;
    let cx = Arc::clone(cx);
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let working = async {
            let mut work = cx.read_record(tenant.as_ref(), begin).await?;
            let mut has_more = true;
            while has_more && !sender.is_closed() {
                if *cx.stop.borrow() {
                    return Err(failures::shutting_down());
                }
                // A caller that does not read needs no progress.
                let _ = sender.try_send(Ok(work.progress()));
                let turn = move |_: &Context, reader: &mut Reader<'_>| {
                    let has_more = work_one_turn(&mut work, reader)?;
                    Ok((work, has_more))
                };
                (work, has_more) = cx.read_record(tenant.as_ref(), turn).await?;
            }
            if has_more {
                // The caller has gone.
                Ok(Vec::new())
            } else {
                cx.read_record(tenant.as_ref(), |cx, reader| work.finish(cx, reader)).await
            }
        };

        let final_messages: Vec<_> = match working.await {
            Ok(messages) => messages.into_iter().map(Ok).collect(),
            Err(failure) => vec![Err(failure.to_status())],
        };
        for message in final_messages {
            let _ = sender.send(message).await;
        }
        drop(permit);
    });
    Ok(end_when_unread(ReceiverStream::new(receiver)))
}

/// Takes steps for about `USAGE_PAGE_TIME`. Returns whether work is left.
fn work_one_turn(work: &mut impl Work, reader: &mut Reader<'_>) -> Result<bool, ReadFailure> {
    let began = Instant::now();
    loop {
        let has_more = work.step(reader)?;
        if !has_more || began.elapsed() >= USAGE_PAGE_TIME {
            return Ok(has_more);
        }
    }
}

struct Report {
    sums: Lines,
    /// The fields that are the same in all messages of the report.
    head: v1::UsageReport,
}

pub(super) fn report(
    cx: &Arc<Context>,
    wire: &v1::UsageReportRequest,
) -> Result<Answers<v1::UsageReport>, Failure> {
    let Selection { from_ms, until_ms, selector, tenant } = Selection::new(cx, wire.selection.as_ref())?;
    let grouping = Grouping::new(&wire.by, &wire.zone)?;
    let only_latest_period = wire.only_latest_period;
    run(cx, tenant, move |cx, reader| {
        let (mut sums, mut coverage) =
            Lines::between(reader, (from_ms, until_ms), cx.now_ms(), selector, grouping)?;
        coverage.cluster_began_ms = cx.replica().read(|book| book.record_began_ms());
        let began_at_ms = if coverage.cause.is_empty() { 0 } else { coverage.from_ms };
        let rows = sums.rows_left();
        let last = sums.last_row();
        let coverage = Some(coverage);
        if only_latest_period {
            sums.keep_only_latest_period();
        }
        Ok(Report { sums, head: v1::UsageReport { rows, last, began_at_ms, coverage, ..Default::default() } })
    })
}

impl Work for Report {
    type Message = v1::UsageReport;

    fn step(&mut self, reader: &mut Reader<'_>) -> Result<bool, ReadFailure> {
        let goes_on = self.sums.step(reader)?;
        if self.sums.count() > USAGE_LINES_MAX {
            let problem = format!(
                "gives more than {USAGE_LINES_MAX} lines; name fewer columns, or ask for a shorter time"
            );
            return Err(FieldError::new("by", problem).into());
        }
        Ok(goes_on)
    }

    fn progress(&self) -> v1::UsageReport {
        v1::UsageReport { rows_done: self.head.rows - self.sums.rows_left(), ..self.head.clone() }
    }

    fn finish(self, _: &Context, _: &mut Reader<'_>) -> Result<Vec<v1::UsageReport>, ReadFailure> {
        let empty = self.progress();
        let mut messages = Vec::new();
        let mut bytes = 0;
        let mut message = empty.clone();
        let adjustments = self.sums.adjustments().into_iter().map(encode_report_row).collect();
        for report_row in self.sums.finish().into_iter().map(encode_report_row) {
            if bytes > PAGE_BYTES_MAX {
                messages.push(std::mem::replace(&mut message, empty.clone()));
                bytes = 0;
            }
            bytes += report_row.encoded_len();
            message.lines.push(report_row);
        }
        messages.push(v1::UsageReport { done: true, adjustments, ..message });
        Ok(messages)
    }
}

fn encode_report_row((values, currency, sums): (Vec<String>, String, Sums)) -> v1::UsageLine {
    let sums = SUMS
        .iter()
        .zip(sums)
        .filter(|(_, sum)| *sum != 0)
        .map(|(name, sum)| ((*name).to_owned(), sum.to_string()));
    v1::UsageLine { values, currency, sums: sums.collect() }
}

pub(super) fn verify(
    cx: &Arc<Context>,
    wire: &v1::VerifyUsageRequest,
) -> Result<Answers<v1::UsageCheck>, Failure> {
    let v1::RowRange { first, last } = wire.compared.unwrap_or_default();
    run(cx, None, move |cx, reader| {
        Ok(Verifier::new(cx.replica().begin_snapshot(), reader.kept.start, first..last.saturating_add(1)))
    })
}

impl Work for Verifier {
    type Message = v1::UsageCheck;

    fn step(&mut self, reader: &mut Reader<'_>) -> Result<bool, ReadFailure> {
        // The check must also notice the gaps that an admin has accepted, because its sums begin again after each gap.
        reader.accepted.clear();
        Ok(Verifier::step(self, reader)?)
    }

    fn progress(&self) -> v1::UsageCheck {
        Verifier::progress(self)
    }

    fn finish(self, cx: &Context, reader: &mut Reader<'_>) -> Result<Vec<v1::UsageCheck>, ReadFailure> {
        let (check, skipped) = Verifier::finish(self);
        let mut status = cx.record_status(reader)?;
        // Reports the rows that the check has skipped. Some may have arrived from another member since, but they were
        // not checked.
        status.missing = skipped
            .iter()
            .map(|numbers| v1::RowRange { first: numbers.start, last: numbers.end - 1 })
            .collect();
        Ok(vec![v1::UsageCheck { status: Some(status), ..check }])
    }
}
