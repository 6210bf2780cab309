//! `GET /api/usage/report` and `GET /api/admin/usage/report`: sums of the usage record, as JSON or CSV.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_client::usage::{is, line_sum, lines_csv};
use holdfast_client::v1;
use holdfast_proto::json::Instant;
use holdfast_proto::usage::{Coverage, SumLine};
use schemars::JsonSchema;
use serde::Serialize;

use super::{Format, Reader, Table, coverage_header};
use crate::answer::ErrorAnswer;

/// The maximum number of values that a report can keep apart from the rest.
const LARGEST_MAX: usize = 100;

#[derive(Serialize, JsonSchema)]
pub(in crate::api) struct UsageSums {
    by: Vec<String>,
    from: Option<Instant>,
    until: Option<Instant>,
    zone: String,
    /// Set if the time range begins before the record does
    record_began_at: Option<Instant>,
    coverage: Option<Coverage>,
    lines: Vec<SumLine>,
    /// What adjustments have booked on each limit. Absent if there are none
    #[serde(skip_serializing_if = "Vec::is_empty")]
    adjustments: Vec<SumLine>,
}

pub(in crate::api) async fn report(reader: Reader) -> Result<Table<UsageSums>, ErrorAnswer> {
    reader.sums(&["by", "format"], None).await
}

impl Reader {
    /// Adds up the chosen rows. `own` lists the route's query parameters, besides those that choose rows. With `most`,
    /// only that many values of the first column that is not a time get their own rows: see [`sum_largest`].
    pub(in crate::api) async fn sums(
        &self,
        own: &[&str],
        most: Option<usize>,
    ) -> Result<Table<UsageSums>, ErrorAnswer> {
        let (parameters, selection) = self.choose(own)?;
        let format = parameters.word("format", &["json", "csv"])?;
        let is_csv = format.map_or(self.accepted == Format::Csv, |word| word == "csv");
        if most.is_some_and(|most| is_csv || !(1..=LARGEST_MAX).contains(&most)) {
            return Err(format!("most must be from 1 to {LARGEST_MAX}, and is only for JSON").into());
        }
        let time = |ms: u64| (ms > 0).then_some(Instant(ms));
        let from = time(selection.from_ms);
        let until = time(selection.until_ms);
        let by =
            parameters.get("by").into_iter().flat_map(|by| by.split(',')).filter(|name| !name.is_empty());
        let request = v1::UsageReportRequest {
            selection: Some(selection),
            by: by.map(str::to_owned).collect(),
            zone: parameters.get("zone").unwrap_or("UTC").to_owned(),
            ..Default::default()
        };
        let _permit = self.permit()?;
        let column = request.by.iter().position(|by| !holdfast_proto::usage::is_period(by));
        let (report, rest_row_count) = match most.zip(column) {
            Some((most, column)) => sum_largest(self, &request, column, most).await?,
            None => (self.add_up(request.clone()).await?, 0),
        };
        if is_csv {
            let policy = self.api.admission.policy();
            let unit_name = policy.as_ref().and_then(|policy| policy.plan().wording.unit_name.as_deref());
            return Ok(Table::Csv(
                lines_csv(&request.by, &report.lines, unit_name),
                coverage_header(report.coverage.as_ref()),
            ));
        }
        let mut lines: Vec<_> = report.lines.iter().map(|row| SumLine::of(&request.by, row)).collect();
        for row in lines.iter_mut().rev().take(rest_row_count) {
            row.rest = true;
        }
        let record_began_at = time(report.began_at_ms);
        let coverage = report.coverage.as_ref().map(Coverage::from);
        let of_limit = |row| SumLine::of(&["limit".to_owned()], row);
        let adjustments = report.adjustments.iter().map(of_limit).collect();
        let v1::UsageReportRequest { by, zone, .. } = request;
        Ok(Table::Json(UsageSums { by, from, until, zone, record_began_at, coverage, lines, adjustments }))
    }

    async fn add_up(&self, request: v1::UsageReportRequest) -> Result<v1::UsageReport, ErrorAnswer> {
        self.client.usage_report(request, |_, _| ()).await.map_err(self.of_error)
    }
}

/// Makes a report in which only the `most` largest values of one column have their own rows. The last rows sum up all
/// other values together. Returns the report and the number of these last rows.
///
/// The node adds up the other values, so that it never makes a row for each tenant and day.
async fn sum_largest(
    reader: &Reader,
    request: &v1::UsageReportRequest,
    column: usize,
    most: usize,
) -> Result<(v1::UsageReport, usize), ErrorAnswer> {
    let by = &request.by[column];
    let totals = reader.add_up(v1::UsageReportRequest { by: vec![by.clone()], ..request.clone() }).await?;
    // Values are ranked by money, then by tokens, requests and refusals.
    let mut sizes = BTreeMap::<&str, [i128; 4]>::new();
    for row in &totals.lines {
        let size = sizes.entry(row.values.first().map_or("", String::as_str)).or_default();
        for (size, sum) in size.iter_mut().zip(["micros", "tokens", "requests", "refused"]) {
            *size = size.saturating_add(line_sum(row, sum));
        }
    }
    if sizes.len() <= most {
        return Ok((reader.add_up(request.clone()).await?, 0));
    }
    let mut sizes: Vec<_> = sizes.into_iter().collect();
    sizes.sort_by_key(|(_, size)| Reverse(*size));

    // Ask for two reports: one for the largest values, and one for all others without this column.
    let filter_by_largest = |test: v1::usage_filter::Test| {
        let mut part = request.clone();
        let filter = is(by, sizes.iter().take(most).map(|(value, _)| *value));
        part.selection.get_or_insert_default().filters.push(v1::UsageFilter { test: test.into(), ..filter });
        part
    };
    let mut report = reader.add_up(filter_by_largest(v1::usage_filter::Test::Is)).await?;
    let mut others = filter_by_largest(v1::usage_filter::Test::IsNot);
    others.by.remove(column);
    let mut rest = reader.add_up(others).await?.lines;
    // Give these rows an empty value in the column, so that all rows have the same columns.
    for row in &mut rest {
        row.values.insert(column.min(row.values.len()), String::new());
    }
    let count = rest.len();
    report.lines.append(&mut rest);
    report.adjustments = totals.adjustments.clone();
    Ok((report, count))
}
