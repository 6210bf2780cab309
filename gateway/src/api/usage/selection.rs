//! The parameters that choose rows of the usage record, and who may read which rows.

use axum::http::StatusCode;
use holdfast_client::usage::{COLUMNS, is, parse_filter};
use holdfast_client::{CallError, ErrorReason, v1};
use holdfast_proto::json::instant;
use holdfast_proto::times;
use jiff::tz::TimeZone;
use serde_json::{Map, Value};

use super::convert_read_error;
use crate::answer::{ErrorAnswer, format_for_message};
use crate::identity::{Caller, Kinship};

/// The parameters of the time range.
const RANGE: [&str; 4] = ["from", "until", "month", "zone"];

/// The query of an address. Only `where` and the names of columns may come several times.
pub(in crate::api) struct Parameters(Vec<(String, String)>);

impl Parameters {
    /// `own`: the parameters of the route, besides those that choose rows.
    pub(in crate::api) fn new(query: Vec<(String, String)>, own: &[&str]) -> Result<Parameters, String> {
        for (at, (name, _)) in query.iter().enumerate() {
            if RANGE.contains(&name.as_str()) || own.contains(&name.as_str()) {
                if query[..at].iter().any(|(earlier, _)| earlier == name) {
                    return Err(format!("the parameter {name} comes twice"));
                }
            } else if name != "where" && !COLUMNS.iter().any(|column| column.name == name) {
                let name = format_for_message(name);
                let known = [own, &RANGE].concat().join(", ");
                return Err(format!(
                    "{name:?} is an unknown parameter; use {known}, the name of a column, or for a label where=NAME=VALUE"
                ));
            }
        }
        Ok(Parameters(query))
    }

    pub(in crate::api) fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    /// The value of a parameter that takes one of these words.
    pub(in crate::api) fn word(&self, name: &str, words: &[&str]) -> Result<Option<&str>, String> {
        match self.get(name) {
            Some(word) if !words.contains(&word) => {
                Err(format!("{name} is {:?}; must be {}", format_for_message(word), words.join(" or ")))
            }
            word => Ok(word),
        }
    }

    fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(parameter, _)| parameter == name).map(|(_, value)| value.as_str())
    }

    /// The rows that the parameters choose, as far as the caller may read them. For calls with the gateway's credential.
    pub(super) fn selection(&self, caller: &Caller) -> Result<v1::UsageSelection, String> {
        let (as_tenant, as_user) = match caller {
            Caller::Tenant { tenant, user, .. } => {
                (Some(tenant.to_string()), user.as_ref().map(ToString::to_string))
            }
            Caller::Operator(_) | Caller::Gateway(_) | Caller::Observer(_) => (None, None),
        };
        let mut selection = self.to_unrestricted_selection()?;
        if let Caller::Tenant { kinship: Kinship::Child(id), labels, .. } = caller {
            let own = labels.iter().filter(|(_, value)| *value == id.as_str());
            selection.filters.extend(own.map(|(label, value)| is(&format!("label:{label}"), [value])));
        }
        Ok(v1::UsageSelection { as_tenant, as_user, ..selection })
    }

    /// The rows that the parameters choose.
    pub(in crate::api) fn to_unrestricted_selection(&self) -> Result<v1::UsageSelection, String> {
        let (from_ms, until_ms) = self.range()?;
        let filter = |text| {
            parse_filter(text)
                .map_err(|error| format!("where={}: {}", format_for_message(text), error.problem))
        };
        let mut filters = self.all("where").map(filter).collect::<Result<Vec<_>, _>>()?;
        for column in COLUMNS.iter().filter(|column| self.get(column.name).is_some()) {
            filters.push(is(column.name, self.all(column.name)));
        }
        Ok(v1::UsageSelection { from_ms, until_ms, filters, as_tenant: None, as_user: None })
    }

    pub(in crate::api) fn zone(&self) -> Result<TimeZone, String> {
        let zone = self.get("zone").unwrap_or("UTC");
        TimeZone::get(zone).map_err(|_| {
            format!("zone is {:?}; must be a time zone such as Europe/Berlin", format_for_message(zone))
        })
    }

    /// The start and the end of the time range, in Unix ms. 0 means that there is no bound on that side.
    fn range(&self) -> Result<(u64, u64), String> {
        let zone = self.zone()?;
        let from = self.read("from", times::time)?;
        let until = self.read("until", times::time)?;
        match self.read("month", times::month)? {
            Some(_) if from.or(until).is_some() => {
                Err("month does not go with from and until; leave one out".to_owned())
            }
            Some(first) => times::range_of_month(first, &zone),
            None => times::range(from, until, &zone),
        }
    }

    /// The error of `parse` says what was expected.
    fn read<T>(&self, name: &str, parse: fn(&str) -> Result<T, &'static str>) -> Result<Option<T>, String> {
        let read = |text| {
            parse(text)
                .map_err(|expected| format!("{name} is {:?}; must be {expected}", format_for_message(text)))
        };
        self.get(name).map(read).transpose()
    }
}

fn collect_present_members<const N: usize>(members: [(&str, Option<Value>); N]) -> Map<String, Value> {
    members.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

/// The answer if the record could not be read.
pub(in crate::api) fn convert_record_error(error: CallError) -> ErrorAnswer {
    let fact = |name: &str| error.failure()?.facts.metadata.get(name)?.parse::<u64>().ok();
    match error.reason() {
        Some(ErrorReason::EventsGone) => {
            let cause = error.failure().and_then(|failure| failure.facts.metadata.get("cause").cloned());
            let from_ms = fact("first_at_ms").map(|ms| ms + 1);
            let coverage = from_ms.zip(cause.clone()).map(|(from_ms, cause)| v1::UsageCoverage {
                from_ms,
                cause,
                ..Default::default()
            });
            let why = coverage.and_then(|coverage| coverage.warning());
            let why = why.as_deref().unwrap_or("some of these rows are removed");
            let members = [
                ("first_kept", fact("first_kept").map(Value::from)),
                ("covered_from", from_ms.map(|ms| instant(ms).into())),
                ("cause", cause.map(Value::from)),
            ];
            ErrorAnswer::new(
                StatusCode::GONE,
                "rows_gone",
                format!("{why}; begin without a cursor, or with a later time"),
            )
            .with_members(collect_present_members(members))
        }
        Some(ErrorReason::Conflict) => {
            let detail =
                "the cursor is of another cluster, or of rows that a restore has lost; begin without it";
            ErrorAnswer::new(StatusCode::CONFLICT, "other_record", detail)
        }
        Some(ErrorReason::Unsupported) if fact("lacks_from").is_some() => {
            let detail = "the usage record has a gap in this time range, at all nodes that answer; ask for another range, or try again later";
            let time =
                |name| (name, fact(&format!("{name}_ms")).filter(|ms| *ms > 0).map(|ms| instant(ms).into()));
            let answer = ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "rows_missing", detail);
            answer
                .with_members(collect_present_members(["gap_from", "gap_until"].map(time)))
                .with_retry_after(1_000)
        }
        // The ledger's message names members, which is not for tenants.
        Some(ErrorReason::Unsupported) => {
            let detail = "no node that answers can read these rows of the usage record";
            ErrorAnswer::new(StatusCode::NOT_IMPLEMENTED, "unsupported", detail)
        }
        _ => convert_read_error(error),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_client::Failure;
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    fn read(query: &str) -> Result<v1::UsageSelection, String> {
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        let query = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let caller = Caller::without_key("acme".parse().unwrap(), "ada".parse().ok());
        Parameters::new(query, &["most"])?.selection(&caller)
    }

    #[test]
    fn days_and_months_begin_in_their_zone() {
        let range = |query| read(query).map(|chosen| (chosen.from_ms, chosen.until_ms)).unwrap();
        // The clocks go back in this month.
        let october = range("from=2026-09-30T22:00:00Z&until=2026-10-31T23:00:00Z");
        assert_eq!(range("month=2026-10&zone=Europe/Berlin"), october);
        assert_eq!(range("from=2026-10-01&until=2026-11-01&zone=Europe/Berlin"), october);
        assert_eq!(range("from=1970-01-02"), (86_400_000, 0));
    }

    #[test]
    fn wrong_parameters_are_named() {
        for (query, wanted) in [
            ("month=2026-13", "month is"),
            ("month=2026-11&until=2026-11-05", "does not go with"),
            ("from=2026-11-01T08:00", "from is"),
            ("until=1970-01-01", "later than from"),
            ("zone=Mars", "zone is"),
            ("most=1&most=2", "comes twice"),
            ("as_tenant=beta", "unknown parameter"),
            ("where=tenant", "where=tenant"),
        ] {
            let problem = read(query).unwrap_err();
            assert!(problem.contains(wanted), "{query}: {problem}");
        }
    }

    #[test]
    fn no_query_widens_what_a_caller_reads() {
        const NAMES: [&str; 8] = ["from", "until", "month", "zone", "where", "tenant", "user", "as_user"];
        const VALUES: [&str; 8] =
            ["", "2026-11", "2026-11-01", "9999-12", "-000001-01-01", "UTC", "tenant!=acme", "é"];
        let (mut random, mut accepted) = (ChaCha8Rng::seed_from_u64(219), 0);
        for _ in 0..5_000 {
            let mut any = |parts: [&'static str; 8]| parts[random.random_range(0..parts.len())];
            let query = [(); 2].map(|()| format!("{}={}", any(NAMES), any(VALUES))).join("&");
            let Ok(chosen) = read(&query) else { continue };
            assert_eq!((chosen.as_tenant(), chosen.as_user()), ("acme", "ada"), "{query}");
            assert!(chosen.until_ms == 0 || chosen.from_ms < chosen.until_ms, "{query}");
            accepted += 1;
        }
        assert!(accepted > 100, "{accepted}");
    }

    #[test]
    fn rows_that_are_gone_are_no_shorter_answer() {
        let mut failure = Failure::new(ErrorReason::EventsGone, "gone");
        failure.facts.metadata.insert("first_kept".into(), "70".into());
        let answer = convert_record_error(CallError::Rejected(failure));
        assert_eq!(answer.status(), StatusCode::GONE);
        assert!(answer.to_headers_and_body(crate::answer::Style::Problem).1.contains(r#""first_kept":70"#));
    }
}
