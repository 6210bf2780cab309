//! Adds up answered and refused requests by hour. The sums come from the usage record. For the time before that record
//! began, they come from hourly sums in the book.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_ledger::ids::TenantId;
use holdfast_ledger::limits::{TRAFFIC_KEPT_MS, TRAFFIC_ROWS_MAX};
use holdfast_ledger::traffic::TRAFFIC_HOUR_MS;
use holdfast_proto::usage::{SUMS, Selector, Sums, is};
use holdfast_proto::{Failure, v1};
use jiff::Timestamp;

use super::reading::ReadFailure;
use crate::api::{Context, pages};
use crate::usage::{Grouping, Lines, Reader};

/// The sums of one hour.
#[derive(Default)]
struct Hour {
    /// Requests, tokens, output tokens and money, by tenant and model.
    answered: BTreeMap<[String; 2], [i128; 4]>,
    /// By tenant, limit and reason.
    refused: BTreeMap<[String; 3], [i128; 1]>,
}

/// Adds `more` to the sums with this key. If the hour has too many keys, the first two parts of a new key (the tenant,
/// and the model or limit) are cleared, so that such keys share their sums.
fn add<const K: usize, const N: usize>(
    by_key: &mut BTreeMap<[String; K], [i128; N]>,
    mut key: [String; K],
    more: [i128; N],
) {
    if by_key.len() >= TRAFFIC_ROWS_MAX && !by_key.contains_key(&key) {
        key[..2].fill(String::new());
    }
    let sums = by_key.entry(key).or_insert([0; N]);
    for (sum, more) in sums.iter_mut().zip(more) {
        *sum += more;
    }
}

impl Context {
    /// The first hours with traffic that end after `from_ms`, as many as fit in a message, the newest first.
    pub(in crate::api) async fn traffic(
        self: &Arc<Self>,
        from_ms: u64,
        tenant: Option<TenantId>,
    ) -> Result<Vec<v1::TrafficHour>, Failure> {
        self.read_record(None, move |cx, reader| {
            let from_ms = from_ms - from_ms % TRAFFIC_HOUR_MS;
            let book_hours: Vec<_> = cx
                .replica()
                .read(|book| book.traffic().filter(|hour| hour.start_ms >= from_ms).cloned().collect());
            let mut hours: BTreeMap<u64, Hour> = BTreeMap::new();
            let is_wanted_tenant = |name: &str| tenant.as_ref().is_none_or(|tenant| tenant.as_str() == name);
            let mut start = reader.search_time(from_ms)?;
            while hours.is_empty() && start < reader.kept.end {
                start = add_rows(reader, start, tenant.as_ref(), &mut hours)?;
            }
            for v1::TrafficHour { start_ms, answered, refused } in
                book_hours.iter().map(|hour| hour.as_ref().into())
            {
                for row in answered.into_iter().filter(|row| is_wanted_tenant(&row.tenant)) {
                    let sums = [row.requests, row.tokens, row.output_tokens, row.micros].map(i128::from);
                    add(&mut hours.entry(start_ms).or_default().answered, [row.tenant, row.model], sums);
                }
                for row in refused.into_iter().filter(|row| is_wanted_tenant(&row.tenant)) {
                    add(
                        &mut hours.entry(start_ms).or_default().refused,
                        [row.tenant, row.limit, row.reason],
                        [row.requests.into()],
                    );
                }
            }
            Ok(first_hours(hours))
        })
        .await
    }
}

/// Adds the rows of some whole hours, from a number on. Returns the number after them.
fn add_rows(
    reader: &mut Reader<'_>,
    start: u64,
    tenant: Option<&TenantId>,
    hours: &mut BTreeMap<u64, Hour>,
) -> Result<u64, ReadFailure> {
    let first_ms = reader.row(start)?.at_ms;
    let end = reader.kept_between(0, first_ms - first_ms % TRAFFIC_HOUR_MS + TRAFFIC_KEPT_MS)?.end;
    let selector = Selector::new(&Vec::from_iter(tenant.map(|tenant| is("tenant", [tenant.as_str()]))))?;
    let by = ["hour", "kind", "tenant", "answered_model", "model", "limit", "reason"];
    let mut report = Lines::new(start..end, selector, Grouping::new(&by, "")?);
    while report.step(reader)? {}
    add_report(report, hours);
    Ok(end)
}

/// Adds each row of the report to the refused or the answered requests of its hour. Its values are the columns that
/// `add_rows` groups by.
fn add_report(report: Lines, hours: &mut BTreeMap<u64, Hour>) {
    for (values, _, sums) in report.finish() {
        let Ok([hour, kind, tenant, answered_model, requested_model, limit, reason]) =
            <[String; 7]>::try_from(values)
        else {
            continue;
        };
        let start_ms = hour.parse::<Timestamp>().map_or(0, |start| start.as_millisecond() as u64);
        match kind.as_str() {
            "refusals" => {
                let names_model = reason == holdfast_proto::usage::NO_PRICE && !requested_model.is_empty();
                let reason = if names_model { format!("{reason} for {requested_model}") } else { reason };
                let refused = &mut hours.entry(start_ms).or_default().refused;
                add(refused, [tenant, limit, reason], [sum(&sums, &["refused"])]);
            }
            _ => {
                let output = sum(&sums, &["output_tokens", "reasoning_tokens", "audio_output_tokens"]);
                let more =
                    [sum(&sums, &["requests"]), sum(&sums, &["tokens"]), output, sum(&sums, &["micros"])];
                let model = if answered_model.is_empty() { requested_model } else { answered_model };
                add(&mut hours.entry(start_ms).or_default().answered, [tenant, model], more);
            }
        }
    }
}

fn sum(sums: &Sums, names: &[&str]) -> i128 {
    SUMS.iter().zip(sums).filter(|(name, _)| names.contains(name)).map(|(_, sum)| sum).sum()
}

/// The oldest hours that fit in a message, the newest first. A sum that corrections have made negative becomes 0.
fn first_hours(hours: BTreeMap<u64, Hour>) -> Vec<v1::TrafficHour> {
    let clamp_to_u64 = |sum: i128| u64::try_from(sum.max(0)).unwrap_or(u64::MAX);
    let answered = |([tenant, model], sums): ([String; 2], [i128; 4])| {
        let [requests, tokens, output_tokens, micros] = sums.map(clamp_to_u64);
        v1::AnsweredTraffic { tenant, model, requests, tokens, output_tokens, micros }
    };
    let refused = |([tenant, limit, reason], [requests]): ([String; 3], [i128; 1])| v1::RefusedTraffic {
        tenant,
        limit,
        reason,
        requests: clamp_to_u64(requests),
    };
    let encode = |(start_ms, hour): (u64, Hour)| v1::TrafficHour {
        start_ms,
        answered: hour.answered.into_iter().map(answered).collect(),
        refused: hour.refused.into_iter().map(refused).collect(),
    };
    let (mut encoded, _) =
        pages::take_first_entries(hours.into_iter().map(encode), usize::MAX, pages::ENTRIES_BYTES_MAX);
    encoded.reverse();
    encoded
}

#[cfg(test)]
mod tests {
    use holdfast_proto::limits::MESSAGE_BYTES_MAX;
    use prost::Message;

    use super::*;

    #[test]
    fn an_answer_has_as_many_hours_as_fit_beginning_with_the_oldest() {
        let hour = |start_ms: u64| {
            let mut hour = Hour::default();
            for at in 0..3 * TRAFFIC_ROWS_MAX {
                add(&mut hour.answered, [format!("{at:0256}"), String::new()], [1, 0, 0, 0]);
            }
            (start_ms, hour)
        };
        let hours = first_hours((0..10).map(hour).collect());
        assert_eq!(hours.iter().map(|hour| hour.start_ms).collect::<Vec<_>>(), [6, 5, 4, 3, 2, 1, 0]);
        assert_eq!(
            hours[0].answered.iter().map(|row| row.requests).sum::<u64>(),
            3 * TRAFFIC_ROWS_MAX as u64
        );
        assert!(
            v1::ListTrafficResponse { revision: u64::MAX, at_ms: u64::MAX, hours }.encoded_len()
                <= MESSAGE_BYTES_MAX
        );
    }
}
