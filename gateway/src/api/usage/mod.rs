//! `GET /api/usage`: who uses most, what each model costs, and who was refused by what. For operators. Below it are the
//! [rows](mod@rows) of the usage record and their [sums](mod@report).

mod reader;
mod report;
mod rows;
pub(super) mod selection;
mod subjects;
mod traffic;

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::http::header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderName};
use axum::response::{IntoResponse, Response};
use holdfast_client::{CallError, ErrorReason, v1};
use holdfast_proto::json::value;
use holdfast_proto::ledger::ids::{LimitId, TenantId};
use holdfast_proto::ledger::plan::Level;
use holdfast_proto::usage::Coverage;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(super) use self::reader::Reader;
pub(super) use self::report::{UsageSums, report};
pub(super) use self::rows::{UsageRows, rows};
use super::JsonApi;
use super::csv;
use crate::answer::ErrorAnswer;
use crate::limits::{USAGE_HOURS_MAX, USAGE_LINES_MAX};

/// The default of `hours`.
pub(super) const HOURS: u64 = 24;

/// The query parameters.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Options {
    #[serde(default)]
    by: Grouping,
    /// Tenants and users: their usage of this limit. By default, of the plan's main total.
    limit: Option<String>,
    /// Only this tenant.
    tenant: Option<String>,
    /// For models and refusals: the number of hours to count, including the current hour.
    hours: Option<u64>,
    /// The maximum number of rows.
    most: Option<u32>,
    /// By default as the header `Accept` says.
    format: Option<Format>,
}

/// What the rows are about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Grouping {
    /// The tenants that have used most of a limit.
    #[default]
    Tenants,
    /// The same for users.
    Users,
    /// The limits of the global level.
    Global,
    /// Answered requests, by model.
    Models,
    /// Refused requests, by tenant, limit and reason.
    Refusals,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Format {
    Json,
    Csv,
}

#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum Usage {
    Subjects(subjects::SubjectUsage),
    Global(subjects::GlobalUsage),
    Models(traffic::ModelUsage),
    Refusals(traffic::Refusals),
}

/// An answer, and the columns of its rows as CSV.
type Figures = Result<(Usage, Vec<&'static str>), ErrorAnswer>;

/// An answer in the format that the caller wants.
pub(super) enum Table<T> {
    Json(T),
    Csv(Vec<u8>, HeaderMap),
}

/// A header with the *coverage* as JSON: the part of the time range for which the usage record keeps its rows. A CSV
/// file has no room for it.
pub(super) fn coverage_header(coverage: Option<&v1::UsageCoverage>) -> HeaderMap {
    let text = coverage.and_then(|coverage| value(Coverage::from(coverage)).to_string().parse().ok());
    HeaderMap::from_iter(text.map(|text| (HeaderName::from_static("x-holdfast-coverage"), text)))
}

impl<T: Serialize> IntoResponse for Table<T> {
    fn into_response(self) -> Response {
        match self {
            Table::Json(document) => Json(document).into_response(),
            Table::Csv(text, headers) => (headers, [(CONTENT_TYPE, csv::CONTENT_TYPE)], text).into_response(),
        }
    }
}

/// The parameters that were checked.
struct UsageQuery {
    limit: Option<LimitId>,
    tenant: Option<TenantId>,
    hours: u64,
    most: u32,
}

impl Options {
    fn check(&self) -> Result<UsageQuery, ErrorAnswer> {
        self.refuse_unused_parameters()?;
        let hours = self.hours.unwrap_or(HOURS);
        let most = self.most.unwrap_or(20);
        for (name, value, at_most) in
            [("hours", hours, USAGE_HOURS_MAX), ("most", u64::from(most), USAGE_LINES_MAX)]
        {
            if value == 0 || value > at_most {
                return Err(ErrorAnswer::invalid(&format!("{name} is {value}; must be from 1 to {at_most}")));
            }
        }
        let limit = self.limit.as_ref().map(|limit| limit.parse::<LimitId>()).transpose();
        let tenant = self.tenant.as_ref().map(|tenant| tenant.parse::<TenantId>()).transpose();
        Ok(UsageQuery {
            limit: limit.map_err(|error| ErrorAnswer::invalid(&format!("limit {error}")))?,
            tenant: tenant.map_err(|error| ErrorAnswer::invalid(&format!("tenant {error}")))?,
            hours,
            most,
        })
    }

    /// Fails if a parameter is set that the chosen grouping does not use.
    fn refuse_unused_parameters(&self) -> Result<(), ErrorAnswer> {
        let is_of_subjects = matches!(self.by, Grouping::Tenants | Grouping::Users);
        let is_of_traffic = matches!(self.by, Grouping::Models | Grouping::Refusals);
        // For each parameter: its name, whether it is set although this grouping does not use it, and the groupings
        // that use it.
        let unused = [
            ("limit", self.limit.is_some() && !is_of_subjects, "tenants and users"),
            // Generated clients send the default of each parameter.
            (
                "hours",
                self.hours.is_some_and(|hours| hours != HOURS) && !is_of_traffic,
                "models and refusals",
            ),
            (
                "tenant",
                self.tenant.is_some() && self.by == Grouping::Global,
                "tenants, users, models and refusals",
            ),
        ];
        if let Some((name, _, groupings)) = unused.into_iter().find(|(_, is_unused, _)| *is_unused) {
            return Err(ErrorAnswer::invalid(&format!(
                "{name} is only for usage by {groupings}; leave it out"
            )));
        }
        Ok(())
    }
}

/// Answers with JSON or CSV.
pub(super) async fn get(
    State(api): State<Arc<JsonApi>>,
    options: Result<Query<Options>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Table<Usage>, ErrorAnswer> {
    let Query(options) = options.map_err(|error| ErrorAnswer::invalid(&error.body_text()))?;
    let query = options.check()?;
    let (usage, columns) = match options.by {
        Grouping::Tenants => subjects::top(&api, &query, Level::Tenant).await?,
        Grouping::Users => subjects::top(&api, &query, Level::User).await?,
        Grouping::Global => subjects::global(&api, &query).await?,
        Grouping::Models => traffic::models(&api, &query).await?,
        Grouping::Refusals => traffic::refusals(&api, &query).await?,
    };
    Ok(match options.format.unwrap_or_else(|| read_accepted_format(&headers)) {
        Format::Csv => Table::Csv(
            csv::table(&columns, value(usage)["lines"].as_array().map_or(&[], Vec::as_slice)).into(),
            HeaderMap::new(),
        ),
        Format::Json => Table::Json(usage),
    })
}

/// The format that the client names first.
pub(super) fn read_accepted_format(headers: &HeaderMap) -> Format {
    let accept = headers.get(ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let mut types = accept.split(',').map(|part| part.split(';').next().unwrap_or_default().trim());
    match types.find(|kind| matches!(*kind, "text/csv" | "application/json" | "*/*")) {
        Some("text/csv") => Format::Csv,
        _ => Format::Json,
    }
}

/// The answer to the operator when the ledger could not be read.
fn convert_read_error(error: CallError) -> ErrorAnswer {
    match error.reason() {
        Some(ErrorReason::NotFound) => {
            ErrorAnswer::new(StatusCode::NOT_FOUND, "not_found", error.to_string())
        }
        _ => super::quota::convert_call_error(error),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn read(query: &str) -> Result<UsageQuery, String> {
        let uri = format!("http://a/api/usage?{query}").parse().unwrap();
        let Query(options) = Query::<Options>::try_from_uri(&uri).map_err(|error| error.body_text())?;
        options.check().map_err(|error| format!("{error:?}"))
    }

    #[test]
    fn wrong_parameters_are_named() {
        let parsed = read("by=users&limit=user-day&tenant=auth0%7C5f&most=5").unwrap();
        assert_eq!((parsed.most, parsed.hours, parsed.tenant.unwrap().as_str()), (5, 24, "auth0|5f"));
        for (query, wanted) in [
            ("by=models&limit=day", "limit is only for usage by tenants"),
            ("hours=3", "hours is only for usage by models"),
            ("by=global&tenant=acme", "tenant is only for usage by tenants"),
            ("by=models&hours=49", "hours is 49; must be from 1 to 48"),
            ("most=0", "most is 0"),
            ("limit=", "limit must not be empty"),
            ("by=everybody", "everybody"),
            ("sort=up", "sort"),
        ] {
            let problem = read(query).err().unwrap();
            assert!(problem.contains(wanted), "{query}: {problem}");
        }
    }

    #[test]
    fn the_first_known_type_counts() {
        for (accept, wanted) in [
            ("text/csv", Format::Csv),
            ("text/html, text/csv;q=0.9, */*", Format::Csv),
            ("application/json, text/csv", Format::Json),
            ("*/*", Format::Json),
            ("", Format::Json),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(ACCEPT, accept.parse().unwrap());
            assert_eq!(read_accepted_format(&headers), wanted, "{accept}");
        }
    }
}
