//! The problems of a configuration, with their locations.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// One problem of a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigProblem {
    /// The key, for example `raft.heartbeat_ms` or `members[2].peer`. `the file`, if no key can be named.
    pub key: String,
    /// The source of the value. `None` if the configuration was not loaded, or if `key` contains the source.
    pub source: Option<Source>,
    /// What is wrong, and what to write instead.
    pub problem: String,
}

/// The source of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// The value was not set.
    Default,
    /// This line of the file, from 1.
    Line(usize),
    /// An environment variable or a flag.
    Layer(String),
}

impl ConfigProblem {
    /// A problem of a configuration that was not loaded.
    pub fn new(key: impl Into<String>, problem: impl Into<String>) -> Self {
        ConfigProblem { key: key.into(), source: None, problem: problem.into() }
    }
}

impl fmt::Display for ConfigProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.source {
            None => write!(f, "{}: {}", self.key, self.problem),
            Some(source) => write!(f, "{} ({source}): {}", self.key, self.problem),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Default => f.write_str("default"),
            Source::Line(line) => write!(f, "line {line}"),
            Source::Layer(name) => f.write_str(name),
        }
    }
}

/// The problems found so far. [`Configuration::check`](crate::Configuration::check) reports to it.
#[derive(Debug, Default)]
pub struct Findings {
    problems: Vec<ConfigProblem>,
    /// Keys with an unusable value. The configuration has another value in its place, which must not be checked.
    unusable: BTreeSet<String>,
    /// The source of each key. `None` if the configuration was not loaded.
    sources: Option<BTreeMap<String, Source>>,
}

impl Findings {
    pub(crate) fn with_source_tracking() -> Self {
        Findings { sources: Some(BTreeMap::new()), ..Findings::default() }
    }

    /// Reports a problem with the value of a key, unless the loader has already reported the key.
    pub fn say(&mut self, key: &str, problem: impl Into<String>) {
        if self.is_usable(key) {
            let source = self.source(key);
            self.problems.push(ConfigProblem { key: key.into(), source, problem: problem.into() });
        }
    }

    /// Whether the value of a key can be compared with other keys. False if an unusable value was set.
    pub fn is_usable(&self, key: &str) -> bool {
        !self.unusable.iter().any(|unusable| is_within(key, unusable))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.problems.is_empty()
    }

    pub(crate) fn add(&mut self, problems: impl IntoIterator<Item = ConfigProblem>) {
        self.problems.extend(problems);
    }

    /// Reports a key whose value cannot be used.
    pub(crate) fn report_unusable(&mut self, key: &str, problem: impl Into<String>) {
        self.say(key, problem);
        self.unusable.insert(key.to_owned());
    }

    /// Records where a key was set.
    pub(crate) fn record_source(&mut self, key: &str, source: Source) {
        self.sources.get_or_insert_default().insert(key.to_owned(), source);
    }

    /// Forgets a key and the keys in it, because they are set again.
    pub(crate) fn forget(&mut self, key: &str) {
        self.unusable.retain(|unusable| !is_within(unusable, key));
        self.sources.get_or_insert_default().retain(|set, _| !is_within(set, key));
    }

    pub(crate) fn into_problems(mut self) -> Vec<ConfigProblem> {
        self.problems.sort_by_key(|problem| match problem.source {
            Some(Source::Line(line)) => line,
            _ => usize::MAX,
        });
        self.problems
    }

    /// The source of a key, or of the list that contains it.
    fn source(&self, key: &str) -> Option<Source> {
        let sources = self.sources.as_ref()?;
        let mut outer = Some(key);
        while let Some(key) = outer {
            if let Some(source) = sources.get(key) {
                return Some(source.clone());
            }
            outer = key.rfind(['.', '[']).map(|end| &key[..end]);
        }
        Some(Source::Default)
    }
}

fn is_within(key: &str, outer: &str) -> bool {
    key.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}
