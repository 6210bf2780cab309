//! The loader of every configuration file: `holdfast serve` and `holdfast gateway` both use it.
//!
//! A value comes from, in this order: a flag, an environment variable, the file, the default. The loader reports every
//! problem at once, each with its key and its source, and repairs nothing.
//!
//! The keys, their defaults and their checks are in `node/src/config/` and `gateway/src/config/`. A struct with keys
//! becomes loadable by [`Configuration`].

mod document;
mod env;
mod fit;
mod problem;
mod text;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use holdfast_secrets::{Suspects, cut_secrets, is_key};
pub use problem::{ConfigProblem, Findings, Source};
pub use text::{decode, from_bytes, lookalike};
pub use toml::{Table, Value};

/// The key `log_format` of nodes and gateways.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Lines for people.
    #[default]
    Text,
    /// One JSON object on each line.
    Json,
}

/// A struct whose fields are the keys of a configuration file.
///
/// Values are strings, integers, booleans, tables and lists. Every key has a default.
pub trait Configuration: Default + Serialize + DeserializeOwned {
    /// The prefix of its environment variables, for example `HOLDFAST_`.
    const ENV_PREFIX: &'static str;

    /// The keys that a release had and that are gone, each with what the operator should know or do. They are accepted with a
    /// warning, so that an upgrade does not stop at an old file. A key in a list has no index: `upstreams.weight`.
    const REMOVED_KEYS: &'static [(&'static str, &'static str)] = &[];

    /// The defaults, but with at least one complete element in every list, and with a value for every key that is absent by
    /// default. A table that takes any key has the key `*`. The loader takes the types of all values from it.
    fn sample() -> Self;

    /// The keys and values of the configuration. A crate with a large struct overrides this method and the next one with the same
    /// bodies. So Serde's large generated code is compiled only in that crate, and not in every crate that loads the
    /// configuration.
    fn to_table(&self) -> Table {
        to_table(self)
    }

    /// The configuration with the keys and values of a table.
    ///
    /// # Errors
    /// Serde's reason to refuse a value.
    fn from_value(table: Value) -> Result<Self, String> {
        from_value(table)
    }

    /// Reports every value that is wrong.
    fn check(&self, findings: &mut Findings);

    /// What a valid configuration does, one line each. `--check` shows it.
    fn summary(&self) -> Vec<String> {
        Vec::new()
    }

    /// Notes for the operator about a valid configuration.
    fn notes(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A value that overrides the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layer {
    /// Its name in messages, for example `HOLDFAST_NODE_ID` or `--set`.
    pub source: String,
    /// The key, for example `raft.heartbeat_ms`.
    pub key: String,
    /// Its value as text: strings as they are, everything else as TOML. A list of strings may also be `a,b`.
    pub text: String,
}

/// Reads a configuration: `file` (the text of a TOML document, may be empty) over the defaults, `env` over the file,
/// `flags` over everything, in their order. `env` may hold variables of other programs.
///
/// # Errors
/// Every problem at once: those of the file in the order of its lines, then the others.
pub fn load<C: Configuration>(
    file: &str,
    env: impl IntoIterator<Item = (String, String)>,
    flags: impl IntoIterator<Item = Layer>,
) -> Result<C, Vec<ConfigProblem>> {
    load_over(&C::default(), file, env, flags, |_| {})
}

/// As [`load`], with other defaults. `warn` gets each removed key that is set.
///
/// # Errors
/// Those of [`load`].
pub fn load_over<C: Configuration>(
    defaults: &C,
    file: &str,
    env: impl IntoIterator<Item = (String, String)>,
    flags: impl IntoIterator<Item = Layer>,
    mut warn: impl FnMut(ConfigProblem),
) -> Result<C, Vec<ConfigProblem>> {
    let (from_env, unknown) = env::read_layers(C::ENV_PREFIX, &keys::<C>(), C::REMOVED_KEYS, env);
    let accepts = |whole| C::from_value(whole).map(drop);
    let mut reading = fit::ConfigReader::new(C::sample().to_table(), C::REMOVED_KEYS, &accepts);
    let whole_file = reading.file(file);
    reading.findings.add(unknown);
    for layer in from_env.into_iter().chain(flags) {
        reading.layer(&layer);
    }
    let fit::ConfigReader { set, mut findings, warnings, .. } = reading;
    for warning in warnings {
        warn(warning);
    }
    // Without the whole file, keys that could not be read would be checked with their defaults.
    if whole_file {
        let mut whole = defaults.to_table();
        overlay(&mut whole, set);
        match C::from_value(Value::Table(whole)) {
            Err(error) => findings.say("the configuration", error),
            Ok(config) => {
                config.check(&mut findings);
                if findings.is_empty() {
                    return Ok(config);
                }
            }
        }
    }
    Err(findings.into_problems())
}

/// All problems of a configuration that was not loaded. Empty if there are none.
pub fn validate<C: Configuration>(config: &C) -> Vec<ConfigProblem> {
    let mut findings = Findings::default();
    config.check(&mut findings);
    findings.into_problems()
}

/// Every key with its value, sorted by key. Lists are one value.
pub fn values<C: Configuration>(config: &C) -> Vec<(String, Value)> {
    let mut rows = Vec::new();
    flatten("", config.to_table(), &mut rows);
    rows.sort_by(|a, b| a.0.cmp(&b.0));
    rows
}

/// Every key that can be set, sorted. Leaves out the keys of tables that accept any key.
pub fn keys<C: Configuration>() -> Vec<String> {
    values(&C::sample()).into_iter().map(|(key, _)| key).filter(|key| !key.ends_with(fit::ANY)).collect()
}

/// The environment variable of a key: `raft.heartbeat_ms` of a node is `HOLDFAST_RAFT_HEARTBEAT_MS`.
pub fn env_name<C: Configuration>(key: &str) -> String {
    env::make_variable_name(C::ENV_PREFIX, key)
}

/// See [`Configuration::to_table`].
pub fn to_table(config: &impl Serialize) -> Table {
    // Structs of strings, integers, booleans and lists always become a table.
    Table::try_from(config).unwrap_or_default()
}

/// See [`Configuration::from_value`].
///
/// # Errors
/// Serde's reason to refuse a value.
pub fn from_value<C: DeserializeOwned>(table: Value) -> Result<C, String> {
    table.try_into().map_err(|error| error.message().to_owned())
}

fn flatten(prefix: &str, table: Table, rows: &mut Vec<(String, Value)>) {
    for (name, value) in table {
        let key = format!("{prefix}{name}");
        match value {
            Value::Table(inner) => flatten(&format!("{key}."), inner, rows),
            _ => rows.push((key, value)),
        }
    }
}

fn overlay(under: &mut Table, over: Table) {
    for (name, value) in over {
        match (under.get_mut(&name), value) {
            (Some(Value::Table(under)), Value::Table(over)) => overlay(under, over),
            (_, value) => {
                under.insert(name, value);
            }
        }
    }
}
