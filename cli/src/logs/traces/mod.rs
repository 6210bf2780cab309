//! Exports the spans of a gateway's requests to an OpenTelemetry collector, as protobuf over HTTP.
//!
//! An *attempt* is the span of one call to a provider. The provider gets the trace id and the attempt's id in the
//! header `traceparent`. The OpenTelemetry library does not supply these ids in time. So this file chooses them, and
//! `queue` corrects each finished span.

mod collector;
mod queue;
mod variables;

use std::time::Duration;

use holdfast_gateway::spans::TRACEPARENT;
use opentelemetry::KeyValue;
use opentelemetry::trace::{
    SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState, TracerProvider,
};
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::EnvResourceDetector;
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider};
use tracing::Subscriber;
use tracing::span::{Attributes, Id, Record};
use tracing_opentelemetry::OpenTelemetryLayer;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{Layer, Registry};

use self::collector::Collector;
use self::variables::ExportSettings;
use super::is_request_span;
use super::json::Fields;

/// How long a gateway that stops waits for the collector to take the last spans.
const LAST_EXPORT_MAX: Duration = Duration::from_secs(2);

/// The field of an attempt with the id that [`make_traceparent`] has chosen.
const SPAN_ID: &str = "holdfast.span_id";

/// The library takes a trace id only from a valid parent. So a new trace gets this parent, which the queue removes.
const NO_PARENT: SpanId = SpanId::from_bytes([0xff; 8]);

/// A running export.
pub struct Export {
    provider: SdkTracerProvider,
    wanted: ExportSettings,
}

impl Export {
    /// `None` if the variables do not ask for an export. Needs a runtime with several threads.
    pub(super) fn from_environment(gateway: &str) -> Result<Option<Export>, String> {
        let Some(wanted) = ExportSettings::read(|name| std::env::var(name).ok())? else { return Ok(None) };
        let exporter = SpanExporter::builder()
            .with_http()
            .with_endpoint(wanted.endpoint.to_string())
            .with_timeout(wanted.timeout);
        let exporter = exporter.with_http_client(Collector::new(&wanted)?).build();
        let resource = Resource::builder_empty()
            .with_service_name("holdfast-gateway")
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .with_attribute(KeyValue::new("service.instance.id", gateway.to_owned()))
            .with_detector(Box::new(EnvResourceDetector::new()))
            .with_attributes(wanted.service.clone().map(|name| KeyValue::new("service.name", name)));
        let provider = SdkTracerProvider::builder()
            .with_resource(resource.build())
            // `SamplingLayer` has already chosen the spans to export.
            .with_sampler(Sampler::AlwaysOn)
            .with_span_processor(queue::new_bounded(exporter.map_err(|error| error.to_string())?, &wanted));
        TRACEPARENT.get_or_init(|| make_traceparent);
        Ok(Some(Export { provider: provider.build(), wanted }))
    }

    pub(super) fn announce(&self) {
        let collector = self.wanted.endpoint.host();
        let share = self.wanted.share;
        tracing::info!(collector, share, "the gateway exports traces");
        for warning in &self.wanted.warnings {
            tracing::warn!("{warning}");
        }
    }

    pub(super) fn layer<S: Subscriber + for<'a> LookupSpan<'a>>(&self) -> SamplingLayer<S> {
        let spans = tracing_opentelemetry::layer().with_tracer(self.provider.tracer("holdfast"));
        let spans = spans.with_location(false).with_threads(false).with_target(false);
        let spans = spans.with_tracked_inactivity(false).with_context_activation(false);
        SamplingLayer { spans, share: self.wanted.share, follows_parent: self.wanted.follows_parent }
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        drop(tokio::task::block_in_place(|| self.provider.shutdown_with_timeout(LAST_EXPORT_MAX)));
    }
}

/// Gives OpenTelemetry the spans of a share of the requests, and no log lines, which may quote a provider.
///
/// The choice is random. A caller controls its own sampling flag and trace id, so they do not decide. The exception is
/// a parent-based sampler, with which the operator lets the flag decide.
pub(super) struct SamplingLayer<S> {
    spans: OpenTelemetryLayer<S, SdkTracer>,
    share: f64,
    follows_parent: bool,
}

/// Marks the span of a request that is exported.
struct ExportMark(TraceId);

/// Makes the `traceparent` header for an attempt; `None` if its request is not exported. The library gives a span its
/// id only when it ends. So this chooses the id, and the queue puts it into the finished span.
fn make_traceparent(attempt: &tracing::Span) -> Option<String> {
    let trace = attempt.with_subscriber(|(id, subscriber)| {
        let request = subscriber.downcast_ref::<Registry>()?.span(id)?.parent()?;
        request.extensions().get::<ExportMark>().map(|chosen| chosen.0)
    })??;
    let id = format!("{:016x}", rand::random_range(1..=u64::MAX));
    attempt.record(SPAN_ID, &id);
    Some(format!("00-{trace}-{id}-01"))
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for SamplingLayer<S> {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, cx: Context<'_, S>) {
        let Some(span) = cx.span(id).filter(|span| is_request_span(span.metadata())) else { return };
        if span.name() == "request" {
            let parent = read_parent(attributes);
            let decision =
                if self.follows_parent { parent.as_ref().map(SpanContext::is_sampled) } else { None };
            if !decision.unwrap_or_else(|| rand::random_bool(self.share)) {
                return;
            }
            let parent = parent.unwrap_or_else(begin_trace);
            span.extensions_mut().insert(ExportMark(parent.trace_id()));
            // The span has no parent in this process, so OpenTelemetry takes the attached context.
            let _attached = opentelemetry::Context::new().with_remote_span_context(parent).attach();
            self.spans.on_new_span(attributes, id, cx.clone());
        } else if span.parent().is_some_and(|request| request.extensions().get::<ExportMark>().is_some()) {
            self.spans.on_new_span(attributes, id, cx.clone());
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, cx: Context<'_, S>) {
        self.spans.on_record(id, values, cx);
    }

    fn on_close(&self, id: Id, cx: Context<'_, S>) {
        self.spans.on_close(id, cx);
    }
}

/// The caller's span, if the request has a valid `traceparent`.
fn read_parent(request: &Attributes<'_>) -> Option<SpanContext> {
    let mut fields = Fields::default();
    request.record(&mut fields);
    let trace = TraceId::from_hex(fields.get("trace_id")?.as_str()?).ok()?;
    let span = SpanId::from_hex(fields.get("holdfast.parent_id")?.as_str()?).ok()?;
    let flags = TraceFlags::default().with_sampled(fields.get("holdfast.parent_sampled")?.as_bool()?);
    Some(SpanContext::new(trace, span, flags, true, TraceState::NONE))
}

/// The context of a new trace, which has no span yet.
fn begin_trace() -> SpanContext {
    let trace = TraceId::from(rand::random_range(1..=u128::MAX));
    SpanContext::new(trace, NO_PARENT, TraceFlags::SAMPLED, false, TraceState::NONE)
}
