//! The log of a node or a gateway, on standard error.

mod access;
mod backlog;
mod json;
mod priorities;
mod shown;
mod throttle;
mod traces;

use std::sync::OnceLock;

use holdfast_config::{Configuration, Layer, LogFormat, Table, env_name};
use holdfast_gateway::GatewayConfig;
use serde_json::{Map, Value};
use tracing::Metadata;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

use self::backlog::Backlog;
use self::priorities::PriorityFormat;
pub use self::priorities::write_error;
use self::throttle::{Throttle, with_quiet_raft};
use self::traces::Export;
use crate::failure::{Failure, Outcome};

/// The format of this process's log, as soon as it is known.
static FORMAT: OnceLock<LogFormat> = OnceLock::new();

/// Changes what a running process logs.
#[derive(Clone)]
pub struct LogLevel {
    handle: reload::Handle<EnvFilter, Registry>,
    /// Directives that do not depend on `log_level`.
    fixed: String,
}

impl LogLevel {
    /// Activates another filter.
    ///
    /// # Errors
    /// What is wrong with it. The old one stays.
    pub fn set(&self, filter: &str) -> Result<(), String> {
        self.handle
            .reload(parse(filter, &self.fixed)?)
            .map_err(|error| format!("cannot change the log level: {error}"))
    }
}

/// Sends the spans and the log lines that still wait when it is dropped.
pub struct FlushGuard {
    export: Option<Export>,
    backlog: Option<Backlog>,
}

impl Drop for FlushGuard {
    fn drop(&mut self) {
        // The end of the export may log.
        drop(self.export.take());
        if let Some(backlog) = &self.backlog {
            backlog.finish();
        }
    }
}

/// The targets of the spans of a gateway's requests.
const SPANS: [&str; 2] =
    [holdfast_gateway::spans::TARGET, holdfast_client::admission::engine::tools::spans::TARGET];

fn is_request_span(span: &Metadata<'_>) -> bool {
    SPANS.contains(&span.target())
}

fn parse(filter: &str, fixed: &str) -> Result<EnvFilter, String> {
    let filter = if filter.trim().is_empty() { "error" } else { filter };
    EnvFilter::try_new(with_quiet_raft(&with_admission(filter)) + fixed)
        .map_err(|e| format!("log_level: {filter:?} is not a filter: {e}"))
}

/// The code that admits a gateway's requests is in the client crate, so it logs under another target. This repeats each
/// directive for the whole of `holdfast_gateway` with that target.
fn with_admission(filter: &str) -> String {
    let mut extended = filter.to_owned();
    for directive in filter.split(',').map(str::trim) {
        if let Some(level) = directive.strip_prefix("holdfast_gateway")
            && !level.starts_with("::")
        {
            extended += &format!(",holdfast_client::admission::engine{level}");
        }
    }
    extended
}

/// Writes log lines that match `filter` to standard error, but not the same ones again and again. With a `gateway`, starts its
/// access log and the export of its traces, if they are wanted.
pub fn log_to_stderr(
    filter: &str,
    format: LogFormat,
    gateway: Option<&GatewayConfig>,
) -> Outcome<(LogLevel, FlushGuard)> {
    let access = gateway.filter(|gateway| gateway.access_log).map(|_| access::AccessLog);
    let (export, export_error) = match gateway.map(|gateway| Export::from_environment(&gateway.name)) {
        Some(Err(why)) => (None, Some(why)),
        export => (export.and_then(Result::ok).flatten(), None),
    };
    // Request spans are on only if the access log or the trace export needs them, whatever the log level is.
    let spans = if access.is_some() || export.is_some() { "info" } else { "off" };
    let mut fixed: String = SPANS.map(|target| format!(",{target}={spans}")).concat();
    // The library for cloud credentials logs addresses that give access to them.
    fixed.push_str(",reqsign=off");
    fixed.extend(access.as_ref().map(|_| format!(",{}=info", access::TARGET)));
    let (level, handle) = reload::Layer::new(parse(filter, &fixed).map_err(Failure::failed)?);
    let backlog = access.as_ref().map(|_| Backlog::start()).transpose();
    let backlog = backlog.map_err(|e| Failure::failed(format!("cannot log: {e}")))?;
    let writer = backlog.clone().map_or_else(|| BoxMakeWriter::new(std::io::stderr), BoxMakeWriter::new);
    let lines = fmt::layer().with_writer(writer).with_ansi(false);
    let subscriber = tracing_subscriber::registry().with(level).with(Throttle::default());
    let subscriber = subscriber.with(access).with(export.as_ref().map(Export::layer));
    let started = match format {
        LogFormat::Text => {
            subscriber.with(lines.fmt_fields(shown::Text).map_event_format(PriorityFormat)).try_init()
        }
        LogFormat::Json => subscriber
            .with(lines.fmt_fields(json::Lines).event_format(PriorityFormat(json::Lines)))
            .try_init(),
    };
    started.map_err(|e| Failure::failed(format!("cannot log: {e}")))?;
    FORMAT.get_or_init(|| format);
    if format == LogFormat::Json {
        std::panic::set_hook(Box::new(|panic| {
            write_last_line(&panic.to_string(), Map::new());
            std::process::abort();
        }));
    }
    if let Some(export) = &export {
        export.announce();
    }
    export_error.inspect(|why| tracing::warn!("the gateway exports no traces: {why}"));
    Ok((LogLevel { handle, fixed }, FlushGuard { export, backlog }))
}

/// Notes the format that a configuration asks for. So its other mistakes are reported in this format too.
pub fn note_format<C: Configuration>(file: &str, flags: &[Layer]) {
    const KEY: &str = "log_format";
    let from_flag = flags.iter().rfind(|flag| flag.key == KEY).map(|flag| flag.text.clone());
    let from_file =
        || Some(file.trim_start_matches('\u{feff}').parse::<Table>().ok()?.get(KEY)?.as_str()?.to_owned());
    let format_name = from_flag.or_else(|| std::env::var(env_name::<C>(KEY)).ok()).or_else(from_file);
    FORMAT.get_or_init(|| {
        if format_name.as_deref() == Some("json") { LogFormat::Json } else { LogFormat::Text }
    });
}

/// For a command that reads a node's configuration and writes no log: `log_format` does not apply to its errors.
pub fn keep_text() {
    FORMAT.get_or_init(|| LogFormat::Text);
}

/// Whether this process writes a log in JSON.
pub fn is_json() -> bool {
    FORMAT.get() == Some(&LogFormat::Json)
}

/// Writes why the process ends as a line of a log in JSON, whatever the log level is.
pub fn write_last_line(message: &str, mut fields: Map<String, Value>) {
    fields.insert("message".into(), message.into());
    write_error(&json::line("ERROR", "holdfast", fields).to_string());
}

/// Writes a warning, also before the log has started.
pub fn write_warning(message: &str) {
    let line = if FORMAT.get() == Some(&LogFormat::Json) {
        json::line("WARN", "holdfast", Map::from_iter([("message".to_owned(), message.into())])).to_string()
    } else {
        format!("warning: {message}")
    };
    priorities::write_directly(tracing::Level::WARN, &line);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_for_the_gateway_applies_to_its_admission() {
        for (filter, added) in [
            ("info", ""),
            ("info,holdfast_gateway::proxy=debug", ""),
            ("info, holdfast_gateway=debug", ",holdfast_client::admission::engine=debug"),
            ("holdfast_gateway", ",holdfast_client::admission::engine"),
        ] {
            assert_eq!(with_admission(filter), format!("{filter}{added}"));
        }
    }
}
