//! A document as a tree in which every value knows its line.

use std::fmt;
use std::sync::Arc;

/// A place in a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct At {
    /// The file, as messages name it.
    pub file: Arc<str>,
    /// The line, from 1.
    pub line: usize,
}

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

/// A value. A value inside a mapping has the line number of its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Its place.
    pub at: At,
    /// Its content.
    pub value: Value,
}

/// The content of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A single value.
    Scalar {
        /// As it is written. Numbers keep all their digits.
        text: String,
        /// Whether the value was quoted. A quoted value is not a number.
        is_quoted: bool,
    },
    /// A list.
    List(Vec<Node>),
    /// A mapping. Each key is there once.
    Map(Vec<(String, Node)>),
}

/// How LiteLLM's files refer to an environment variable.
const ENVIRONMENT: &str = "os.environ/";

impl Node {
    /// Whether there is no value.
    pub fn is_null(&self) -> bool {
        let nothing = ["", "~", "null", "Null", "NULL", "None"];
        matches!(&self.value, Value::Scalar { text, is_quoted: false } if nothing.contains(&text.as_str()))
    }

    /// The text of a single value; `None`: it is a list, a mapping or nothing.
    pub fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar { text, .. } if !self.is_null() => Some(text),
            _ => None,
        }
    }

    /// Whether the value is in an environment variable.
    pub fn is_from_environment(&self) -> bool {
        self.text().is_some_and(|text| text.starts_with(ENVIRONMENT))
    }

    /// Whether it is `true`.
    pub fn is_true(&self) -> bool {
        self.text().is_some_and(|text| ["true", "yes", "on"].contains(&text.to_lowercase().as_str()))
    }

    /// The items of a list. Empty for other values.
    pub fn items(&self) -> &[Node] {
        match &self.value {
            Value::List(items) => items,
            _ => &[],
        }
    }

    /// The keys and values of a mapping. Empty for other values.
    pub fn fields(&self) -> &[(String, Node)] {
        match &self.value {
            Value::Map(fields) => fields,
            _ => &[],
        }
    }

    /// The value of a key, if there is one.
    pub fn get(&self, key: &str) -> Option<&Node> {
        self.fields()
            .iter()
            .find(|(name, _)| name == key)
            .map(|(_, node)| node)
            .filter(|node| !node.is_null())
    }

    /// The text of a key's value.
    pub fn word(&self, key: &str) -> Option<&str> {
        self.get(key)?.text()
    }

    /// The number of values in this node and its depth. Both include the node itself.
    pub fn extent(&self) -> (usize, usize) {
        let inner: Vec<(usize, usize)> = match &self.value {
            Value::Scalar { .. } => Vec::new(),
            Value::List(items) => items.iter().map(Node::extent).collect(),
            Value::Map(fields) => fields.iter().map(|(_, node)| node.extent()).collect(),
        };
        let add = |(size, depth): (usize, usize), one: (usize, usize)| (size + one.0, depth.max(one.1 + 1));
        inner.into_iter().fold((1, 1), add)
    }
}
