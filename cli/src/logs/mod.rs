//! The log of a node or a gateway, on standard error.

mod json;
mod throttle;

use std::sync::OnceLock;

use holdfast_config::{Configuration, Layer, LogFormat, Table, env_name};
use serde_json::{Map, Value};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

use self::throttle::{Quiet, with_quiet_raft};
use crate::failure::{Failure, Outcome};

/// The format of this process's log, as soon as it is known.
static FORMAT: OnceLock<LogFormat> = OnceLock::new();

/// Changes what a running process logs.
#[derive(Clone)]
pub struct LogLevel(reload::Handle<EnvFilter, Registry>);

impl LogLevel {
    /// Activates another filter.
    ///
    /// # Errors
    /// What is wrong with it. The old one stays.
    pub fn set(&self, filter: &str) -> Result<(), String> {
        self.0.reload(parse(filter)?).map_err(|error| format!("cannot change the log level: {error}"))
    }
}

fn parse(filter: &str) -> Result<EnvFilter, String> {
    EnvFilter::try_new(with_quiet_raft(&with_admission(filter)))
        .map_err(|e| format!("log_level: {filter:?} is not a filter: {e}"))
}

/// The gateway's admission is in the client crate. A filter that names the gateway applies to it too.
fn with_admission(filter: &str) -> String {
    let moved = filter.split(',').filter_map(|directive| {
        let rest = directive.trim().strip_prefix("holdfast_gateway")?;
        let rest = rest.strip_prefix("::admission").or(Some(rest).filter(|rest| !rest.starts_with("::")))?;
        Some(format!(",holdfast_client::admission::parts{}", rest.replace("::reach", "::ledger_breaker")))
    });
    moved.fold(filter.to_owned(), |all, one| all + &one)
}

/// Writes log lines that match `filter` to standard error, but not the same ones again and again.
pub fn log_to_stderr(filter: &str, format: LogFormat) -> Outcome<LogLevel> {
    let (level, handle) = reload::Layer::new(parse(filter).map_err(Failure::failed)?);
    let lines = fmt::layer().with_writer(std::io::stderr).with_ansi(false);
    let subscriber = tracing_subscriber::registry().with(level).with(Quiet::default());
    let started = match format {
        LogFormat::Text => subscriber.with(lines).try_init(),
        LogFormat::Json => {
            subscriber.with(lines.fmt_fields(json::Lines).event_format(json::Lines)).try_init()
        }
    };
    started.map_err(|e| Failure::failed(format!("cannot log: {e}")))?;
    FORMAT.get_or_init(|| format);
    if format == LogFormat::Json {
        std::panic::set_hook(Box::new(|panic| {
            last_line(&panic.to_string(), Map::new());
            std::process::abort();
        }));
    }
    Ok(LogLevel(handle))
}

/// Notes the format that a configuration asks for. So its other mistakes are reported in this format too.
pub fn note_format<C: Configuration>(file: &str, flags: &[Layer]) {
    const KEY: &str = "log_format";
    let of_flag = flags.iter().rfind(|flag| flag.key == KEY).map(|flag| flag.text.clone());
    let of_file =
        || Some(file.trim_start_matches('\u{feff}').parse::<Table>().ok()?.get(KEY)?.as_str()?.to_owned());
    let asked = of_flag.or_else(|| std::env::var(env_name::<C>(KEY)).ok()).or_else(of_file);
    FORMAT.get_or_init(|| if asked.as_deref() == Some("json") { LogFormat::Json } else { LogFormat::Text });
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
pub fn last_line(message: &str, mut fields: Map<String, Value>) {
    fields.insert("message".into(), message.into());
    eprintln!("{}", json::line("ERROR", "holdfast", fields));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_for_the_gateway_applies_to_its_admission() {
        for (filter, added) in [
            ("info", ""),
            ("info,holdfast_gateway::proxy=debug", ""),
            ("info, holdfast_gateway=debug", ",holdfast_client::admission::parts=debug"),
            ("holdfast_gateway", ",holdfast_client::admission::parts"),
            ("holdfast_gateway::admission::shards=off", ",holdfast_client::admission::parts::shards=off"),
        ] {
            assert_eq!(with_admission(filter), format!("{filter}{added}"));
        }
    }
}
