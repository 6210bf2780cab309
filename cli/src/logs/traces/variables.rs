//! Reads the `OTEL_*` environment variables, which configure the export of traces. The OpenTelemetry library itself
//! reads those for headers, compression and the resource.
//!
//! As OpenTelemetry's specification asks, a wrong value causes a warning and counts as not set. Only a value with which
//! no span could reach the intended collector is an error. No message shows a value, since an endpoint may have a secret.

use std::path::PathBuf;
use std::time::Duration;

use hyper::Uri;

/// Stands for a timeout without a limit: 49 days, in ms.
const NO_LIMIT_MS: u64 = u32::MAX as u64;

/// The most spans in the queue, whose memory is taken at the start.
const SPANS_MAX: u64 = 1_000_000;

/// The values of `OTEL_TRACES_EXPORTER` that the specification has or had.
const EXPORTERS: [&str; 7] = ["otlp", "none", "console", "logging", "zipkin", "jaeger", "otlp/stdout"];

const SAMPLERS: [&str; 6] = [
    "always_on",
    "always_off",
    "traceidratio",
    "parentbased_always_on",
    "parentbased_always_off",
    "parentbased_traceidratio",
];

/// The export that the variables ask for.
#[derive(Debug, PartialEq)]
pub(super) struct ExportSettings {
    pub(super) endpoint: Uri,
    /// The share of the requests that is exported, from 0 to 1.
    pub(super) share: f64,
    /// Whether a caller's flag in `traceparent` decides in place of the share.
    pub(super) follows_parent: bool,
    pub(super) timeout: Duration,
    /// A file with the authorities of the collector's certificate.
    pub(super) authorities: Option<PathBuf>,
    pub(super) queue_max: usize,
    pub(super) batch_max: usize,
    /// The longest time between two exports.
    pub(super) delay: Duration,
    pub(super) service: Option<String>,
    /// A sentence for each variable that is ignored.
    pub(super) warnings: Vec<String>,
}

/// The environment, and the warnings about what was read from it.
struct Variables<F> {
    lookup: F,
    warnings: Vec<String>,
}

impl<F: Fn(&str) -> Option<String>> Variables<F> {
    fn text(&self, name: &str) -> Option<String> {
        (self.lookup)(name).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    /// The value, if `parse` accepts it in lower case. `expected` says what it accepts.
    fn parse<T>(&mut self, name: &str, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
        let value = parse(&self.text(name)?.to_lowercase());
        if value.is_none() {
            self.warnings.push(format!("the gateway ignores {name}, which must be {expected}"));
        }
        value
    }

    fn choice(&mut self, name: &str, choices: &[&'static str]) -> Option<&'static str> {
        self.parse(name, &choices.join(" or "), |text| choices.iter().copied().find(|choice| *choice == text))
    }

    fn milliseconds(&mut self, name: &str) -> Option<u64> {
        self.parse(name, "a whole number of milliseconds", |text| text.parse::<u64>().ok())
            .map(|ms| ms.min(NO_LIMIT_MS))
    }

    fn spans(&mut self, name: &str) -> Option<usize> {
        let parse = |text: &str| text.parse::<u64>().ok().filter(|spans| (1..=SPANS_MAX).contains(spans));
        self.parse(name, &format!("a whole number from 1 to {SPANS_MAX}"), parse).map(|spans| spans as usize)
    }

    /// The share of requests that a sampler exports.
    fn share(&mut self, sampler: &str) -> f64 {
        let parse = |text: &str| text.parse::<f64>().ok().filter(|share| (0.0..=1.0).contains(share));
        match sampler.trim_start_matches("parentbased_") {
            "always_off" => 0.0,
            "traceidratio" => self
                .parse("OTEL_TRACES_SAMPLER_ARG", "a number from 0 to 1, such as 0.25", parse)
                .unwrap_or(1.0),
            _ => 1.0,
        }
    }
}

/// The two variables of an exporter's setting. The one for traces comes before the one for all signals.
fn list_names(end: &str) -> [String; 2] {
    [format!("OTEL_EXPORTER_OTLP_TRACES_{end}"), format!("OTEL_EXPORTER_OTLP_{end}")]
}

/// Whether a list of exporters has OTLP. `None` if it has no known one.
fn has_otlp(list: &str) -> Option<bool> {
    let known: Vec<&str> = list.split(',').map(str::trim).filter(|one| EXPORTERS.contains(one)).collect();
    (!known.is_empty()).then(|| known.contains(&"otlp"))
}

impl ExportSettings {
    /// `None` if the variables ask for no export.
    pub(super) fn read(lookup: impl Fn(&str) -> Option<String>) -> Result<Option<ExportSettings>, String> {
        let mut variables = Variables { lookup, warnings: Vec::new() };
        let endpoint =
            list_names("ENDPOINT").into_iter().find_map(|name| variables.text(&name).map(|url| (name, url)));
        let is_wanted =
            variables.parse("OTEL_TRACES_EXPORTER", "otlp or none", has_otlp).unwrap_or(endpoint.is_some());
        if !is_wanted || variables.choice("OTEL_SDK_DISABLED", &["true", "false"]) == Some("true") {
            return Ok(None);
        }

        // A collector's port for JSON also takes protobuf, but its port for gRPC does not.
        for name in list_names("PROTOCOL") {
            if variables.text(&name).is_some_and(|protocol| protocol.eq_ignore_ascii_case("grpc")) {
                return Err(format!("set {name} to http/protobuf, since the gateway supports nothing else"));
            }
            if variables.choice(&name, &["http/protobuf"]).is_some() {
                break;
            }
        }
        // Read only for the warning. The library ignores the same values.
        _ = list_names("COMPRESSION").iter().find_map(|name| variables.choice(name, &["gzip", "none"]));

        // The variable for traces has the whole URL. The one for all signals has only its base.
        let (endpoint_variable, mut endpoint) =
            endpoint.unwrap_or_else(|| (String::new(), "http://localhost:4318".to_owned()));
        if !endpoint_variable.contains("TRACES") {
            endpoint = format!("{}/v1/traces", endpoint.trim_end_matches('/'));
        }
        let endpoint = endpoint.parse().ok().filter(is_plain_url).ok_or_else(|| {
            format!("{endpoint_variable} must be a URL such as http://collector:4318, without a user or a password")
        })?;
        let sampler = variables.choice("OTEL_TRACES_SAMPLER", &SAMPLERS).unwrap_or("always_on");
        let timeout_ms =
            list_names("TIMEOUT").iter().find_map(|name| variables.milliseconds(name)).unwrap_or(10_000);
        // Without any delay, the library's thread would never rest.
        let delay_ms = variables.milliseconds("OTEL_BSP_SCHEDULE_DELAY").unwrap_or(5_000).max(1);
        let authorities =
            list_names("CERTIFICATE").iter().find_map(|name| variables.text(name)).map(PathBuf::from);
        Ok(Some(ExportSettings {
            endpoint,
            share: variables.share(sampler),
            follows_parent: sampler.starts_with("parentbased_"),
            timeout: Duration::from_millis(if timeout_ms == 0 { NO_LIMIT_MS } else { timeout_ms }),
            authorities,
            queue_max: variables.spans("OTEL_BSP_MAX_QUEUE_SIZE").unwrap_or(8_192),
            batch_max: variables.spans("OTEL_BSP_MAX_EXPORT_BATCH_SIZE").unwrap_or(512),
            delay: Duration::from_millis(delay_ms),
            service: variables.text("OTEL_SERVICE_NAME"),
            warnings: variables.warnings,
        }))
    }
}

fn is_plain_url(url: &Uri) -> bool {
    matches!(url.scheme_str(), Some("http" | "https"))
        && url.authority().is_some_and(|server| !server.as_str().contains('@'))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn read(variables: &str) -> Result<Option<ExportSettings>, String> {
        let variables = variables.replace("OTLP_", "EXPORTER_OTLP_");
        ExportSettings::read(|name| {
            let start = format!("{}=", name.strip_prefix("OTEL_")?);
            variables.split(';').find_map(|one| one.strip_prefix(&start)).map(str::to_owned)
        })
    }

    #[test]
    fn the_variables_mean_what_they_mean_elsewhere() {
        for (variables, endpoint, share) in [
            ("OTLP_ENDPOINT=http://c:4318", "http://c:4318/v1/traces", 1.0),
            ("OTLP_ENDPOINT= https://c/otlp/\r;OTLP_TRACES_ENDPOINT=", "https://c/otlp/v1/traces", 1.0),
            ("OTLP_ENDPOINT=http://a;OTLP_TRACES_ENDPOINT=http://b/in", "http://b/in", 1.0),
            (
                "TRACES_EXPORTER=console, OTLP;TRACES_SAMPLER=always_off",
                "http://localhost:4318/v1/traces",
                0.0,
            ),
            (
                "OTLP_ENDPOINT=http://c;TRACES_SAMPLER=parentbased_traceidratio;TRACES_SAMPLER_ARG=0.25",
                "http://c/v1/traces",
                0.25,
            ),
            (
                "OTLP_ENDPOINT=http://c;OTLP_PROTOCOL=grpc;OTLP_TRACES_PROTOCOL=http/protobuf",
                "http://c/v1/traces",
                1.0,
            ),
        ] {
            let wanted = read(variables).unwrap().unwrap();
            assert_eq!(
                (wanted.endpoint.to_string().as_str(), wanted.share),
                (endpoint, share),
                "{variables}"
            );
        }
        for off in [
            "",
            "SERVICE_NAME=a",
            "OTLP_ENDPOINT=http://c;SDK_DISABLED=True",
            "OTLP_ENDPOINT=c;TRACES_EXPORTER=none",
        ] {
            assert_eq!(read(off), Ok(None), "{off}");
        }
    }

    #[test]
    fn a_wrong_variable_is_named_without_its_value() {
        for (wrong, name) in [
            ("OTLP_TRACES_ENDPOINT=secret:4318", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"),
            ("OTLP_TRACES_ENDPOINT=https://me:secret@c", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"),
            ("OTLP_PROTOCOL=grpc", "OTEL_EXPORTER_OTLP_PROTOCOL"),
        ] {
            let why = read(&format!("OTLP_ENDPOINT=http://c;{wrong}")).unwrap_err();
            assert!(why.contains(name) && !why.contains("secret"), "{why}");
        }
    }

    #[test]
    fn other_wrong_values_cause_a_warning_and_count_as_not_set() {
        let usual = read("OTLP_ENDPOINT=http://c").unwrap().unwrap();
        for wrong in [
            "TRACES_SAMPLER=xray",
            "TRACES_SAMPLER=parentbased_jaeger_remote",
            "TRACES_SAMPLER_ARG=NaN;TRACES_SAMPLER=traceidratio",
            "TRACES_EXPORTER=secret",
            "SDK_DISABLED=1",
            "OTLP_PROTOCOL=http/json",
            "OTLP_COMPRESSION=zstd",
            "OTLP_TIMEOUT=10s",
            "OTLP_TRACES_TIMEOUT=-1",
            "BSP_MAX_QUEUE_SIZE=0",
            "BSP_MAX_EXPORT_BATCH_SIZE=0",
            "BSP_SCHEDULE_DELAY=soon",
        ] {
            let mut settings = read(&format!("OTLP_ENDPOINT=http://c;{wrong}")).unwrap().unwrap();
            let said = std::mem::take(&mut settings.warnings).concat();
            assert!(said.contains(wrong.split('=').next().unwrap()) && !said.contains("secret"), "{said}");
            assert_eq!(settings, usual, "{wrong}");
        }
    }

    #[test]
    fn a_timeout_of_zero_is_no_limit() {
        let settings = read("OTLP_ENDPOINT=http://c;OTLP_TIMEOUT=0").unwrap().unwrap();
        assert_eq!((settings.timeout, settings.warnings.len()), (Duration::from_millis(NO_LIMIT_MS), 0));
    }
}
