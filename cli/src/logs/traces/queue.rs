//! Counts the trace spans that are dropped on the way to the collector. The queue of the OpenTelemetry library is
//! bounded, but does not report what it drops. So `BoundedProcessor` applies the same bound in front of that queue, and
//! `CountingExporter` sees which spans the collector accepts.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use holdfast_config::{Suspects, cut_secrets};
use holdfast_gateway::spans::DROPPED;
use opentelemetry::Value;
use opentelemetry::trace::{SpanContext, SpanId};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Span, SpanData, SpanExporter, SpanProcessor,
};

use super::variables::ExportSettings;
use super::{NO_PARENT, SPAN_ID};

/// These fields only carry the ids and flags of a span and its parent.
const CONTEXT_FIELDS: [&str; 4] = ["trace_id", "holdfast.parent_id", "holdfast.parent_sampled", SPAN_ID];

/// Removes the placeholder parent from the first span of a new trace. Gives the span of a call to a provider the id
/// that was sent to the provider in `traceparent`.
fn correct_ids(span: &mut SpanData) {
    if span.parent_span_id == NO_PARENT && !span.parent_span_is_remote {
        span.parent_span_id = SpanId::INVALID;
    }
    let field = span.attributes.iter().find(|field| field.key.as_str() == SPAN_ID);
    if let Some(id) = field.and_then(|field| SpanId::from_hex(&field.value.as_str()).ok()) {
        let old = &span.span_context;
        span.span_context =
            SpanContext::new(old.trace_id(), id, old.trace_flags(), false, old.trace_state().clone());
    }
}

fn hide_secrets(span: &mut SpanData) {
    if let Cow::Owned(name) = cut_secrets(&span.name, Suspects::Keys) {
        span.name = name.into();
    }
    for field in &mut span.attributes {
        if let Value::String(text) = &field.value
            && let Cow::Owned(text) = cut_secrets(text.as_str(), Suspects::Keys)
        {
            field.value = text.into();
        }
    }
}

/// A queue for `wanted.queue_max` spans.
pub(super) fn new_bounded(
    exporter: opentelemetry_otlp::SpanExporter,
    wanted: &ExportSettings,
) -> impl SpanProcessor + use<> {
    let most = wanted.queue_max;
    let waiting = Arc::new(AtomicUsize::new(0));
    let counting_exporter =
        CountingExporter { exporter, waiting: Arc::clone(&waiting), is_failing: AtomicBool::new(false) };
    let queue = BatchSpanProcessor::new(
        counting_exporter,
        BatchConfigBuilder::default()
            .with_max_queue_size(most)
            .with_max_export_batch_size(wanted.batch_max)
            .with_scheduled_delay(wanted.delay)
            .build(),
    );
    BoundedProcessor { queue, waiting, most }
}

#[derive(Debug)]
struct BoundedProcessor {
    queue: BatchSpanProcessor,
    waiting: Arc<AtomicUsize>,
    most: usize,
}

impl SpanProcessor for BoundedProcessor {
    fn on_start(&self, _: &mut Span, _: &opentelemetry::Context) {}

    fn on_end(&self, mut span: SpanData) {
        if self.waiting.try_update(Relaxed, Relaxed, |now| (now < self.most).then_some(now + 1)).is_err() {
            DROPPED.inc();
            return;
        }
        // A field may be recorded again, as after a fallback, and its last value counts. After reversing and a stable
        // sort, that value comes first, so `dedup_by` keeps it.
        span.attributes.reverse();
        span.attributes.sort_by(|one, other| one.key.cmp(&other.key));
        span.attributes.dedup_by(|one, other| one.key == other.key);
        correct_ids(&mut span);
        span.attributes.retain(|field| !CONTEXT_FIELDS.contains(&field.key.as_str()));
        hide_secrets(&mut span);
        self.queue.on_end(span);
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.queue.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.queue.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.queue.set_resource(resource);
    }
}

#[derive(Debug)]
struct CountingExporter {
    exporter: opentelemetry_otlp::SpanExporter,
    waiting: Arc<AtomicUsize>,
    is_failing: AtomicBool,
}

impl SpanExporter for CountingExporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        self.waiting.fetch_sub(spans, Relaxed);
        let exported = self.exporter.export(batch).await;
        DROPPED.inc_by(if exported.is_ok() { 0 } else { spans as u64 });
        match (&exported, self.is_failing.swap(exported.is_err(), Relaxed)) {
            (Err(OTelSdkError::InternalFailure(why)), false) => tracing::warn!(
                why,
                "the collector takes no spans, so they are dropped; check OTEL_EXPORTER_OTLP_ENDPOINT (OTLP over HTTP, \
                 usually port 4318) and OTEL_EXPORTER_OTLP_HEADERS"
            ),
            (Ok(()), true) => tracing::info!("the collector takes spans again"),
            _ => {}
        }
        exported
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}
