//! Typed access to a document's nodes. It collects all problems instead of stopping at the first.

use std::collections::BTreeMap;

use holdfast_yaml::{Entry, Limits, Node, Value};

use super::suggest::did_you_mean;
use crate::ids::is_id;
use crate::limits::{PLAN_BYTES_MAX, PLAN_DEPTH_MAX, PLAN_ERRORS_MAX, PLAN_HINTS_MAX, PLAN_NODES_MAX};
use crate::plan::PlanError;
use crate::rules::{Need, Needs};

/// Reads the single document of a text. Its size, depth and number of nodes are bounded. It stops at the first error.
pub(super) fn read_tree(text: &str) -> Result<Node, PlanError> {
    let refusal = |line, problem| PlanError { line, path: "document".to_owned(), problem };
    if text.len() > PLAN_BYTES_MAX {
        return Err(refusal(
            1,
            format!("is {} bytes long; at most {PLAN_BYTES_MAX} are allowed", text.len()),
        ));
    }
    holdfast_yaml::read_strict(text, Limits { depth: PLAN_DEPTH_MAX, values: PLAN_NODES_MAX })
        .map_err(|error| refusal(error.line, error.problem.to_string()))
}

/// The problems found so far, and the newest feature that the document uses.
#[derive(Default)]
pub(super) struct Problems {
    errors: Vec<PlanError>,
    pub needs: Needs,
    /// The plan's names of units, which the document and the problems use.
    pub wording: crate::plan::Wording,
}

impl Problems {
    pub fn add(&mut self, line: usize, path: impl Into<String>, problem: impl Into<String>) {
        if self.errors.len() <= PLAN_ERRORS_MAX {
            self.errors.push(PlanError { line, path: path.into(), problem: problem.into() });
        }
    }

    /// Removes the problems whose text has this ending. They are only consequences of another problem.
    pub fn forget(&mut self, ending: &str) {
        self.errors.retain(|error| !error.problem.ends_with(ending));
    }

    /// Records that the document needs a later rules version if this name does not have the syntax of an id. Earlier
    /// releases cannot read such names. `what`: the kind of name, for the message.
    pub fn note_name(&mut self, what: &str, name: &str) {
        if !is_id(name) {
            self.needs.add(Need::from_name(what, name));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.errors.is_empty()
    }

    /// `; did you mean "x"?`, or nothing after [`PLAN_HINTS_MAX`] problems.
    pub fn hint<'a>(&self, word: &str, known: impl IntoIterator<Item = &'a str>) -> String {
        if self.errors.len() < PLAN_HINTS_MAX { did_you_mean(word, known) } else { String::new() }
    }

    /// The problems in the order of their lines. If there are more than [`PLAN_ERRORS_MAX`], the last one says so.
    pub fn into_errors(mut self) -> Vec<PlanError> {
        if self.errors.len() > PLAN_ERRORS_MAX {
            self.errors.truncate(PLAN_ERRORS_MAX - 1);
            let problem = format!("has more than {PLAN_ERRORS_MAX} problems; the rest is not listed");
            let line = self.errors.iter().map(|error| error.line).max().unwrap_or(1);
            self.errors.push(PlanError { line, path: "document".to_owned(), problem });
        }
        self.errors.sort_by_key(|error| error.line);
        self.errors
    }
}

/// A node with its path in the document.
#[derive(Clone)]
pub(super) struct PlanNode<'a> {
    pub node: &'a Node,
    pub path: String,
}

impl<'a> PlanNode<'a> {
    pub fn root(node: &'a Node) -> Self {
        PlanNode { node, path: String::new() }
    }

    pub fn line(&self) -> usize {
        self.node.at.line
    }

    fn is_empty(&self) -> bool {
        matches!(self.node.unquoted(), Some("" | "~" | "null"))
    }

    /// The kind of value, for messages of the form "must be …, is …".
    pub fn describe(&self) -> &'static str {
        match &self.node.value {
            Value::Scalar { .. } if self.is_empty() => "empty",
            Value::Scalar { .. } => "a single value",
            Value::List(_) => "a list",
            Value::Map(_) => "a mapping",
        }
    }

    /// The path for a message. The root is called `document`.
    pub fn name(&self) -> &str {
        if self.path.is_empty() { "document" } else { &self.path }
    }

    pub fn complain(&self, problems: &mut Problems, problem: impl Into<String>) {
        problems.add(self.line(), self.name(), problem);
    }

    fn child(&self, key: &str, node: &'a Node) -> PlanNode<'a> {
        let path = if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) };
        PlanNode { node, path }
    }

    /// A scalar's text and whether it is quoted; a problem for anything else.
    pub fn scalar(&self, problems: &mut Problems, wanted: &str) -> Option<(&'a str, bool)> {
        match &self.node.value {
            Value::Scalar { text, is_quoted } if !self.is_empty() => Some((text, *is_quoted)),
            _ => {
                self.complain(problems, format!("must be {wanted}, is {}", self.describe()));
                None
            }
        }
    }

    /// A list's items; a single value counts as a list of one.
    pub fn items(&self) -> Vec<PlanNode<'a>> {
        match &self.node.value {
            Value::List(items) => {
                let with_path = |(at, node)| PlanNode { node, path: format!("{}[{at}]", self.path) };
                items.iter().enumerate().map(with_path).collect()
            }
            Value::Scalar { .. } | Value::Map(_) => vec![self.clone()],
        }
    }

    pub fn is_word(&self, word: &str) -> bool {
        self.node.scalar() == Some(word)
    }

    pub fn is_list(&self) -> bool {
        matches!(self.node.value, Value::List(_))
    }

    pub fn is_map(&self) -> bool {
        matches!(self.node.value, Value::Map(_))
    }

    /// A mapping with free keys. Each key may appear once.
    pub fn entries(&self, problems: &mut Problems, wanted: &str) -> Vec<(&'a Entry, PlanNode<'a>)> {
        let Value::Map(entries) = &self.node.value else {
            self.complain(problems, format!("must be {wanted}, is {}", self.describe()));
            return Vec::new();
        };
        let mut first_lines = BTreeMap::new();
        let mut kept = Vec::new();
        for entry in entries {
            let value_node = self.child(&shorten(&entry.key), &entry.node);
            if let Some(first) = first_lines.get(entry.key.as_str()) {
                problems.add(entry.line, value_node.path, format!("appears twice; first on line {first}"));
            } else {
                first_lines.insert(entry.key.as_str(), entry.line);
                kept.push((entry, value_node));
            }
        }
        kept
    }

    /// A mapping with keys that the format defines.
    pub fn fields(&self, problems: &mut Problems, known_keys: &[&'static str]) -> Fields<'a> {
        let mut by_key = BTreeMap::new();
        for (entry, value_node) in self.entries(problems, "a mapping") {
            match known_keys.iter().find(|key| **key == entry.key) {
                Some(key) => {
                    by_key.insert(*key, value_node);
                }
                None => {
                    let hint = problems.hint(&entry.key, known_keys.iter().copied());
                    let hint = if hint.is_empty() {
                        format!("; known keys are {}", known_keys.join(", "))
                    } else {
                        hint
                    };
                    problems.add(entry.line, value_node.path, format!("is not a known key here{hint}"));
                }
            }
        }
        Fields { whole: self.clone(), by_key }
    }
}

/// Shortens a text for a message, so that it fits into a line.
pub(super) fn shorten(text: &str) -> String {
    const CHARS_MAX: usize = 60;
    if text.chars().count() <= CHARS_MAX {
        return text.to_owned();
    }
    text.chars().take(CHARS_MAX).chain(['…']).collect()
}

/// The fields that a mapping has.
pub(super) struct Fields<'a> {
    pub whole: PlanNode<'a>,
    by_key: BTreeMap<&'static str, PlanNode<'a>>,
}

impl<'a> Fields<'a> {
    pub fn get(&self, key: &str) -> Option<&PlanNode<'a>> {
        self.by_key.get(key)
    }

    /// A field that exists since a rules version. A document with this field needs that version.
    pub fn get_since(&self, problems: &mut Problems, key: &str, rules_version: u32) -> Option<&PlanNode<'a>> {
        let value_node = self.by_key.get(key)?;
        problems.needs.add(Need { rules_version, what: format!("the plan key {}", value_node.path).into() });
        Some(value_node)
    }

    /// The field. If it is missing, this is a problem of the mapping.
    pub fn require(&self, problems: &mut Problems, key: &str) -> Option<&PlanNode<'a>> {
        let value_node = self.by_key.get(key);
        if value_node.is_none() && self.whole.is_map() {
            self.whole.complain(problems, format!("{key:?} is missing"));
        }
        value_node
    }
}
