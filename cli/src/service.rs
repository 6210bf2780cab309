//! Shared code of `serve` and `gateway`: loads the configuration and starts the log.

use std::ffi::OsString;
use std::io::Read;
use std::path::Path;

use holdfast_config::{ConfigProblem, Configuration, Layer, LogFormat, Source};
use holdfast_gateway::GatewayConfig;
use serde_json::json;

use crate::failure::{Failure, Kind, Outcome};
use crate::logs::{FlushGuard, LogLevel};
use crate::settings::Settings;

/// Longest configuration file, bytes. Without a limit, a device such as `/dev/zero` would be read forever.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// What a program of the profile `dev` says about itself. The profile `simulate` has debug assertions too, but aborts at a panic.
pub const UNOPTIMISED: Option<&str> = if cfg!(all(debug_assertions, panic = "unwind")) {
    Some(
        "this build is not optimised and is many times slower; for real use or measurements, build with --release",
    )
} else {
    None
};

/// Starts the log of a server. The export of a gateway's traces lasts until the `FlushGuard` is dropped.
pub fn start_log(
    filter: &str,
    format: LogFormat,
    gateway: Option<&GatewayConfig>,
) -> Outcome<(LogLevel, FlushGuard)> {
    let started = crate::logs::log_to_stderr(filter, format, gateway)?;
    if let Some(notice) = UNOPTIMISED {
        tracing::warn!("{notice}");
    }
    Ok(started)
}

/// Reads `--set KEY=VALUE`.
pub fn layer(text: &str) -> Result<Layer, String> {
    let (key, value) = text.split_once('=').ok_or_else(|| format!("{text:?} is not KEY=VALUE"))?;
    Ok(Layer { source: "--set".into(), key: key.trim().into(), text: value.into() })
}

/// Loads a configuration. The environment overrides `file`, and `flags` override both. With `check_only`, prints the result of
/// `--check` and returns `None`.
pub fn load_config<C: Configuration>(
    settings: &Settings,
    file: Option<&Path>,
    flags: Vec<Layer>,
    check_only: bool,
) -> Outcome<Option<C>> {
    load_config_with(settings, file, flags, check_only, |_| None, |_, _| {})
}

/// As `load_config`. `find_problem` makes a further check of a valid configuration. `more` adds fields to the JSON of `--check`.
pub fn load_config_with<C: Configuration>(
    settings: &Settings,
    file: Option<&Path>,
    flags: Vec<Layer>,
    check_only: bool,
    find_problem: impl FnOnce(&C) -> Option<ConfigProblem>,
    more: fn(&C, &mut serde_json::Value),
) -> Outcome<Option<C>> {
    let name = name_of(file);
    let text = file.map_or_else(|| Ok(String::new()), read)?;
    if !check_only {
        crate::logs::note_format::<C>(&text, &flags);
    }
    let loaded = load(&C::default(), &text, flags).and_then(|config| match find_problem(&config) {
        Some(problem) => Err(vec![problem]),
        None => Ok(config),
    });
    let problems = loaded.as_ref().err().map_or(&[][..], Vec::as_slice);
    if check_only && (settings.output.is_json() || problems.is_empty()) {
        let shown: Vec<_> = problems.iter().map(document).collect();
        let mut answer = json!({"ok": problems.is_empty(), "problems": shown});
        let summary = loaded.as_ref().map(C::summary).unwrap_or_default();
        let notes = loaded.as_ref().map(C::notes).unwrap_or_default();
        for (key, said) in [("summary", &summary), ("notes", &notes)] {
            if !said.is_empty() {
                answer[key] = json!(said);
            }
        }
        if let Ok(config) = &loaded {
            more(config, &mut answer);
        }
        let summary = summary.iter().map(|line| format!("  {line}\n"));
        let lines: String = summary.chain(notes.iter().map(|note| format!("note: {note}\n"))).collect();
        let named = if file.is_some() { format!("{name}: ") } else { String::new() };
        settings.output.show(&answer, || format!("{named}this configuration is fine\n{lines}"))?;
    }
    // Problems found by `--check` do not get the exit code of a failed start.
    let kind = if check_only { Kind::Failed } else { Kind::Configuration };
    let config = loaded.map_err(|problems| make_config_failure(kind, &name, &problems))?;
    Ok((!check_only).then_some(config))
}

/// Loads the configuration of a running program again.
pub fn reload_config<C: Configuration>(file: Option<&Path>, flags: Vec<Layer>) -> Outcome<C> {
    let name = name_of(file);
    // A pipe, or a file that somebody is just writing, would set all keys back to their defaults.
    if file.is_some_and(|file| file.metadata().is_ok_and(|found| !found.is_file() || found.len() == 0)) {
        return Err(Failure::usage(format!("{name} is empty, or is not a regular file")));
    }
    load_config_with_defaults(&C::default(), file, flags)
}

/// Loads a configuration whose defaults this program has chosen.
pub fn load_config_with_defaults<C: Configuration>(
    defaults: &C,
    file: Option<&Path>,
    flags: Vec<Layer>,
) -> Outcome<C> {
    let text = file.map_or_else(|| Ok(String::new()), read)?;
    load(defaults, &text, flags)
        .map_err(|problems| make_config_failure(Kind::Configuration, &name_of(file), &problems))
}

/// Checks a configuration that this program has changed after it was loaded.
pub fn validate_config<C: Configuration>(config: C) -> Outcome<C> {
    let problems = holdfast_config::validate(&config);
    if problems.is_empty() {
        Ok(config)
    } else {
        Err(make_config_failure(Kind::Configuration, &name_of(None), &problems))
    }
}

fn name_of(file: Option<&Path>) -> String {
    file.map_or_else(|| "the configuration".to_owned(), |path| path.display().to_string())
}

fn load<C: Configuration>(defaults: &C, text: &str, flags: Vec<Layer>) -> Result<C, Vec<ConfigProblem>> {
    let text_of =
        |name: OsString, value: OsString| Some((name.into_string().ok()?, value.into_string().ok()?));
    let env = std::env::vars_os().filter_map(|(name, value)| text_of(name, value));
    holdfast_config::load_over(defaults, text, env, flags, |warning| {
        crate::logs::write_warning(&warning.to_string())
    })
}

fn read(path: &Path) -> Outcome<String> {
    let cannot = |why: &dyn std::fmt::Display| {
        Failure::usage(format!("cannot read the configuration {}: {why}", path.display()))
    };
    let file = std::fs::File::open(path).map_err(|e| cannot(&e))?;
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|e| cannot(&e))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(cannot(&format!("it is longer than {FILE_BYTES_MAX} bytes")));
    }
    holdfast_config::from_bytes(bytes).map_err(|e| cannot(&e))
}

fn document(problem: &ConfigProblem) -> serde_json::Value {
    let mut document = json!({"key": problem.key, "problem": problem.problem});
    match &problem.source {
        None => {}
        Some(Source::Default) => document["source"] = "default".into(),
        Some(Source::Line(line)) => {
            document["source"] = "file".into();
            document["line"] = (*line).into();
        }
        Some(Source::Layer(name)) => document["source"] = name.as_str().into(),
    }
    document
}

fn make_config_failure(kind: Kind, name: &str, problems: &[ConfigProblem]) -> Failure {
    let count =
        if problems.len() == 1 { "1 problem".to_owned() } else { format!("{} problems", problems.len()) };
    let lines: Vec<String> = problems.iter().map(|problem| format!("\n  {problem}")).collect();
    Failure::new(kind, format!("{name} has {count}:{}", lines.concat()))
}
