//! The options with which the `holdfast usage` commands select rows of the usage record: conditions on columns, and a
//! range of time.

use holdfast_client::{Client, usage, v1};
use holdfast_ledger::plan::{Plan, did_you_mean};
use holdfast_proto::times::{self, Time};
use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};

use crate::failure::{Failure, Outcome};
use crate::parse;
use crate::show::name;

/// Which rows a command is about.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Rows")]
pub struct Selection {
    /// A condition on a column or a label, for example status=200, 'model!=small,large' or 'cost>=0.5'; may be repeated
    #[arg(long = "where", value_name = "COLUMN=VALUE", value_parser = filter)]
    filters: Vec<v1::UsageFilter>,
    /// Only this tenant; may be repeated
    #[arg(long)]
    tenant: Vec<String>,
    /// Only this user; may be repeated
    #[arg(long)]
    user: Vec<String>,
    /// Only the key with this name; may be repeated
    #[arg(long)]
    key: Vec<String>,
    /// Only requests that name this model; may be repeated
    #[arg(long)]
    pub model: Vec<String>,
    /// Only rows with this label, for example department=research; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse::label)]
    label: Vec<(String, String)>,
    /// Only rows that were booked in this month: 2026-11, this or last
    #[arg(long, value_parser = month, conflicts_with_all = ["from", "until", "since"])]
    month: Option<Month>,
    /// Only rows from this day or instant on, for example 2026-11-01 or 2026-11-01T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = time)]
    from: Option<Time>,
    /// Only rows before this day or instant
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<Time>,
    /// Only rows of the last DURATION, for example 2h
    #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms, conflicts_with = "from")]
    pub since: Option<u64>,
    /// The time zone of days and months, for example Europe/Berlin
    #[arg(long, default_value = "UTC", value_parser = zone)]
    pub zone: TimeZone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Month {
    /// The month that begins with this day.
    StartingOn(Date),
    /// So many months before the running one.
    MonthsAgo(i8),
}

impl Selection {
    /// The selection as the cluster takes it. "Now" is the ledger's time, since this machine's clock may be wrong.
    pub async fn read(&self, client: &Client) -> Outcome<v1::UsageSelection> {
        let is_relative = self.since.is_some() || matches!(self.month, Some(Month::MonthsAgo(_)));
        let now_ms = if is_relative { client.ask_ledger_ms().await } else { 0 };
        let (from_ms, until_ms) = self.range(now_ms).map_err(Failure::usage)?;
        let flags =
            [("tenant", &self.tenant), ("user", &self.user), ("key", &self.key), ("model", &self.model)];
        let flags = flags.into_iter().filter(|(_, values)| !values.is_empty());
        let flags = flags.map(|(column, values)| usage::is(column, values));
        let labels = self.label.iter().map(|(name, value)| usage::is(&format!("label:{name}"), [value]));
        let filters = self.filters.iter().cloned().chain(flags).chain(labels).collect();
        Ok(v1::UsageSelection { from_ms, until_ms, filters, ..Default::default() })
    }

    fn range(&self, now_ms: u64) -> Result<(u64, u64), String> {
        let since = self.since.map(|ms| Time::Instant(now_ms.saturating_sub(ms)));
        let Some(month) = self.month else {
            return times::range(self.from.or(since), self.until, &self.zone);
        };
        times::range_of_month(first_day(month, now_ms, &self.zone).map_err(times::out_of_range)?, &self.zone)
    }
}

fn first_day(month: Month, now_ms: u64, zone: &TimeZone) -> Result<Date, jiff::Error> {
    match month {
        Month::StartingOn(day) => Ok(day),
        Month::MonthsAgo(months) => {
            let now = Timestamp::from_millisecond(now_ms.try_into().unwrap_or(i64::MAX))?;
            zone.to_datetime(now).date().first_of_month().checked_sub(months.months())
        }
    }
}

/// A warning for each name in the conditions and in `by` that is probably misspelt. It is no error: rows may have the labels of
/// earlier plans. Who may not read the plan gets no warning.
pub async fn list_name_warnings(
    client: &Client,
    selection: &v1::UsageSelection,
    by: &[String],
) -> Vec<String> {
    let columns = || usage::COLUMNS.iter().map(|column| column.name);
    let by = by.iter().filter(|name| !usage::is_period(name));
    let mut labels: Vec<&str> = (selection.filters.iter().map(|filter| &filter.column).chain(by))
        .filter(|name| !matches!(usage::Field::named("column", name), Ok(usage::Field::Column(_))))
        .map(|name| name.trim_prefix("label:"))
        .filter(|name| *name != holdfast_ledger::labels::KEY)
        .collect();
    labels.sort_unstable();
    labels.dedup();
    if labels.is_empty() {
        return Vec::new();
    }
    let Some(plan) = client.plan(None).await.ok().and_then(|plan| Plan::parse(&plan.document).ok()) else {
        return Vec::new();
    };
    let warning = |label: &str| {
        let hint = did_you_mean(
            label,
            plan.labels.keys().map(String::as_str).chain(columns().map(|name| name as &str)),
        );
        format!("{} is neither a column nor a label of the active plan{hint}", name(label))
    };
    labels.into_iter().filter(|label| !plan.labels.contains_key(*label)).map(warning).collect()
}

fn filter(text: &str) -> Result<v1::UsageFilter, String> {
    usage::parse_filter(text).map_err(|error| error.to_string())
}

fn month(text: &str) -> Result<Month, String> {
    match text {
        "this" => Ok(Month::MonthsAgo(0)),
        "last" => Ok(Month::MonthsAgo(1)),
        _ => times::month(text)
            .map(Month::StartingOn)
            .map_err(|expected| format!("{text:?} is not {expected}, this or last")),
    }
}

fn time(text: &str) -> Result<Time, String> {
    times::time(text).map_err(|expected| format!("{text:?} is not {expected}"))
}

fn zone(text: &str) -> Result<TimeZone, String> {
    let zone = TimeZone::get(text).ok().filter(|zone| zone.iana_name().is_some());
    zone.ok_or_else(|| format!("{text:?} is not a time zone such as UTC or Europe/Berlin"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use clap::Parser;

    use super::*;
    use crate::show::instant;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        selection: Selection,
    }

    /// The range of these options, half an hour after New Year in Berlin.
    fn range(options: &str) -> Result<String, String> {
        let line = CommandLine::try_parse_from(["usage"].into_iter().chain(options.split(' ')));
        let now_ms = parse::instant_ms("2026-12-31T23:30:00Z").unwrap();
        let range = line.map_err(|error| error.to_string())?.selection.range(now_ms);
        let (from, until) = range?;
        Ok(format!("{} {}", instant(from), if until == 0 { "-".into() } else { instant(until) }))
    }

    #[test]
    fn days_and_months_are_those_of_the_zone() {
        for (options, wanted) in [
            ("--month 2026-11", "2026-11-01T00:00:00Z 2026-12-01T00:00:00Z"),
            ("--month last", "2026-11-01T00:00:00Z 2026-12-01T00:00:00Z"),
            ("--month last --zone Europe/Berlin", "2026-11-30T23:00:00Z 2026-12-31T23:00:00Z"),
            ("--month this --zone Europe/Berlin", "2026-12-31T23:00:00Z 2027-01-31T23:00:00Z"),
            ("--month 2026-10 --zone Europe/Berlin", "2026-09-30T22:00:00Z 2026-10-31T23:00:00Z"),
            (
                "--from 2026-11-02 --until 2026-11-02T12:00:00Z --zone Asia/Tokyo",
                "2026-11-01T15:00:00Z 2026-11-02T12:00:00Z",
            ),
            ("--since 90m", "2026-12-31T22:00:00Z -"),
        ] {
            assert_eq!(range(options).as_deref(), Ok(wanted), "{options}");
        }
    }

    #[test]
    fn a_wrong_time_is_refused() {
        for (options, part) in [
            ("--month 2026-13", "not a month"),
            ("--month 2026-11-05", "not a month"),
            ("--month 9999-12", "out of range"),
            // To the cluster, an end at 0 is no end.
            ("--month 1969-12", "is empty"),
            ("--until 1970-01-01", "is empty"),
            ("--from 2026-11-02 --until 2026-11-02", "is empty"),
            ("--from 2026-11-02T12:00:00", "not a day"),
            ("--month last --since 2h", "cannot be used with"),
            ("--zone Mars/Olympus", "not a time zone"),
        ] {
            let problem = range(options).unwrap_err();
            assert!(problem.contains(part), "{options}: {problem}");
        }
    }
}
