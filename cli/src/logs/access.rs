//! The access log: one line for each request of a gateway, made from its spans when the last one has ended.
//!
//! A request has a root span named `request`, and child spans such as `reserve`, `attempt` and `settle`. All its spans
//! of one name form a *stage*.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::Value as Json;
use tracing::Subscriber;
use tracing::span::{Attributes, Id, Record};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

use super::is_request_span;
use super::json::Fields;

/// The target of the lines.
pub(super) const TARGET: &str = "holdfast::access";

pub(super) struct AccessLog;

/// All spans of one name in a request.
#[derive(Default)]
struct Stage {
    /// The fields of the stage's latest span.
    fields: Fields,
    count: u64,
    took: Duration,
}

/// The stages of a request, by span name. They are stored in the root span, which is itself the stage `request`.
#[derive(Default)]
struct Stages(BTreeMap<&'static str, Stage>);

struct SpanStart(Instant);

/// Changes the stage of a span, if it is part of a request.
fn update_stage<S: Subscriber + for<'a> LookupSpan<'a>>(
    id: &Id,
    cx: &Context<'_, S>,
    edit: impl FnOnce(&mut Stage),
) {
    if let Some(span) = cx.span(id).filter(|span| is_request_span(span.metadata()))
        && let Some(request) = span.scope().last()
        && let Some(stages) = request.extensions_mut().get_mut::<Stages>()
    {
        edit(stages.0.entry(span.name()).or_default());
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for AccessLog {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, cx: Context<'_, S>) {
        let Some(span) = cx.span(id).filter(|span| is_request_span(span.metadata())) else { return };
        span.extensions_mut().insert(SpanStart(Instant::now()));
        if span.name() == "request" {
            span.extensions_mut().insert(Stages::default());
        }
        update_stage(id, &cx, |stage| {
            (stage.fields, stage.count) = (Fields::default(), stage.count + 1);
            attributes.record(&mut stage.fields);
        });
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, cx: Context<'_, S>) {
        update_stage(id, &cx, |stage| values.record(&mut stage.fields));
    }

    fn on_close(&self, id: Id, cx: Context<'_, S>) {
        let Some(span) = cx.span(&id) else { return };
        let Some(SpanStart(began)) = span.extensions_mut().remove() else { return };
        update_stage(&id, &cx, |stage| stage.took += began.elapsed());
        let stages = span.extensions_mut().remove::<Stages>();
        if let Some(stages) = stages {
            stages.write();
        }
    }
}

impl Stages {
    fn field(&self, stage: &str, name: &str) -> Option<&Json> {
        self.0.get(stage)?.fields.get(name)
    }

    fn write(&self) {
        // A text field of the root span.
        let root_field = |name| self.field("request", name).and_then(Json::as_str);
        let attempt_field = |name| self.field("attempt", name);
        // A call from Envoy has no HTTP status, and only its `reserve` span names the tenant and the user. So without a
        // status, a field that the root span lacks is taken from that span.
        let status = self.field("request", "http.response.status_code").and_then(Json::as_u64);
        let reserve_field = |name| self.field("reserve", name).filter(|_| status.is_none())?.as_str();
        let root_or_reserve = |name| root_field(name).or_else(|| reserve_field(name));
        let to_rounded_ms = |seconds: f64| (seconds * 1e4).round() / 10.0;
        let ms = |stage| self.0.get(stage).map(|stage| to_rounded_ms(stage.took.as_secs_f64()));
        tracing::info!(
            target: TARGET,
            parent: None,
            id = root_field("holdfast.request_id").or_else(|| root_or_reserve("holdfast.reservation")),
            method = root_field("http.request.method"),
            path = root_field("url.path"),
            status,
            outcome = root_field("holdfast.outcome").or(status.is_none().then_some("hung_up")),
            tenant = root_or_reserve("holdfast.tenant"),
            user = root_or_reserve("holdfast.user"),
            key = root_field("holdfast.key"),
            model = root_or_reserve("holdfast.model"),
            asked_model = root_field("holdfast.asked_model"),
            answered_model = root_field("holdfast.answered_model"),
            marks = root_field("holdfast.marks"),
            limit = root_or_reserve("holdfast.limit"),
            reservation = root_or_reserve("holdfast.reservation"),
            upstream = attempt_field("holdfast.upstream").and_then(Json::as_str),
            attempts = self.0.get("attempt").map(|stage| stage.count),
            input_tokens = attempt_field("gen_ai.usage.input_tokens").and_then(Json::as_u64),
            output_tokens = attempt_field("gen_ai.usage.output_tokens").and_then(Json::as_u64),
            cost = self.field("request", "holdfast.cost").and_then(Json::as_f64),
            currency = root_field("holdfast.currency"),
            estimated = self.field("settle", "holdfast.estimated").and_then(Json::as_bool).filter(|is_so| *is_so),
            total_ms = ms("request"),
            receive_ms = ms("receive"),
            reserve_ms = ms("reserve"),
            wait_ms = ms("wait"),
            start_ms = ms("start"),
            upstream_ms = ms("attempt"),
            first_token_ms = attempt_field("gen_ai.response.time_to_first_chunk").and_then(Json::as_f64).map(to_rounded_ms),
            settle_ms = ms("settle"),
            trace_id = root_field("trace_id"),
            "request"
        );
    }
}
