//! The handler of the admin API that counts requests by minute or hour.

use holdfast_client::v1;
use holdfast_proto::documents;
use holdfast_proto::json::Instant;

use super::{convert_read_error, reader};
use crate::api::admin::call::Call;
use crate::api::admin::problem::Answer;

documents! {
    pub(in crate::api::admin) struct Activity::of(page: &v1::ActivityPage) {
        at: Instant = Instant(page.at_ms),
        /// The time of the first row that the record keeps
        first_at: Option<Instant> = (page.first_at_ms > 0).then_some(Instant(page.first_at_ms)),
        /// The number of the last row that was read. Send it as `after`
        last: u64 = page.last,
        /// How many later rows the record has already
        rows_left: u64 = page.rows_left,
        /// Oldest first, without the empty ones. The same interval may come again in a later answer
        intervals: Vec<ActivityInterval> = page.intervals.iter().map(ActivityInterval::of).collect(),
    }

    /// The requests that have ended in an interval
    pub(in crate::api::admin) struct ActivityInterval::of(interval: &v1::ActivityInterval) {
        start: Instant = Instant(interval.start_ms),
        model?: String = interval.model.clone(),
        /// With the errors, and without the refusals. A request that went on to a fallback counts once
        requests: u64 = interval.requests,
        /// Those with a status from 400 on, with a broken stream, or whose end nobody has seen
        errors: u64 = interval.errors,
        refusals: u64 = interval.refusals,
        /// Failed attempts of requests that count with another model, or in `refusals`
        other_failures: u64 = interval.other_failures,
        /// Of the requests that have waited
        waited: Durations = Durations::of(interval.waited.unwrap_or_default()),
        /// Of the requests whose start and end are known
        ran: Durations = Durations::of(interval.ran.unwrap_or_default()),
    }

    pub(in crate::api::admin) struct Durations::of(durations: v1::Durations) {
        count: u64 = durations.count,
        sum_ms: u64 = durations.sum_ms,
        longest_ms: u64 = durations.longest_ms,
    }
}

pub(in crate::api::admin) async fn get(call: &Call) -> Answer<Activity> {
    let (parameters, selection) = reader(call).choose(&["interval", "by", "after"])?;
    let request = v1::ActivityRequest {
        selection: Some(selection),
        hourly: parameters.word("interval", &["minute", "hour"])? == Some("hour"),
        by_model: parameters.word("by", &["model"])?.is_some(),
        after: call.parse_parameter("after")?.unwrap_or(0),
        stale: false,
    };
    let _permit = reader(call).permit()?;
    Ok(Activity::of(&call.client.usage_activity(&request).await.map_err(convert_read_error)?))
}
