//! `GET /api/usage/report`: sums of the usage record, as JSON or CSV.

use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::header::{CONTENT_TYPE, HeaderMap};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use holdfast_client::usage::{line_json, lines_csv};
use holdfast_client::v1;
use holdfast_proto::json::instant;
use serde_json::{Value, json};

use super::selection::{Parameters, of_record};
use super::{Format, accepted};
use crate::answer::ErrorAnswer;
use crate::api::{JsonApi, csv};
use crate::identity::Caller;

/// Adds up the rows that the caller may read.
pub(in crate::api) async fn report(
    State(api): State<Arc<JsonApi>>,
    query: Result<Query<Vec<(String, String)>>, QueryRejection>,
    Extension(caller): Extension<Arc<Caller>>,
    headers: HeaderMap,
) -> Result<Response, ErrorAnswer> {
    let Query(query) = query.map_err(|error| ErrorAnswer::invalid(&error.body_text()))?;
    let asked = Parameters::new(query, &["by", "format"])
        .and_then(|parameters| request(&parameters, parameters.selection(&caller)?));
    let (asked, format) = asked.map_err(|problem| ErrorAnswer::invalid(&problem))?;
    let _permit = api.record_reads.take(caller.tenant(), 1).map_err(ErrorAnswer::gateway_busy)?;
    let report = api.client.usage_report(asked.clone(), |_, _| ()).await.map_err(of_record)?;
    if format.unwrap_or_else(|| accepted(&headers)) == Format::Csv {
        return Ok(([(CONTENT_TYPE, csv::CONTENT_TYPE)], lines_csv(&asked.by, &report.lines)).into_response());
    }
    Ok(Json(document(&asked, &report)).into_response())
}

pub(in crate::api) fn document(asked: &v1::UsageReportRequest, report: &v1::UsageReport) -> Value {
    let (chosen, time) =
        (asked.selection.clone().unwrap_or_default(), |ms: u64| (ms > 0).then(|| instant(ms)));
    let lines: Vec<Value> = report.lines.iter().map(|line| line_json(&asked.by, line)).collect();
    let mut document = json!({
        "by": asked.by,
        "from": time(chosen.from_ms),
        "until": time(chosen.until_ms),
        "zone": asked.zone,
        "record_began_at": time(report.began_at_ms),
        "lines": lines,
    });
    if !report.adjustments.is_empty() {
        document["adjustments"] =
            report.adjustments.iter().map(|line| line_json(&["limit".to_owned()], line)).collect();
    }
    document
}

pub(in crate::api) fn request(
    parameters: &Parameters,
    selection: v1::UsageSelection,
) -> Result<(v1::UsageReportRequest, Option<Format>), String> {
    let by = parameters.get("by").into_iter().flat_map(|by| by.split(',')).filter(|name| !name.is_empty());
    let asked = v1::UsageReportRequest {
        selection: Some(selection),
        by: by.map(str::to_owned).collect(),
        zone: parameters.get("zone").unwrap_or("UTC").to_owned(),
        stale: false,
    };
    let format = parameters.word("format", &["json", "csv"])?;
    Ok((asked, format.map(|word| if word == "csv" { Format::Csv } else { Format::Json })))
}
