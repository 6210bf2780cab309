//! A document as a tree.

use std::fmt;
use std::sync::Arc;

/// The position that a message names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct At {
    /// The file, as messages name it. Empty from [`read_strict`](crate::read_strict).
    pub file: Arc<str>,
    /// The line, from 1.
    pub line: usize,
}

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

/// A position in the text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The line, from 1.
    pub line: usize,
    /// The number of characters before it in its line.
    pub column: usize,
}

/// Where a key or value is written, for those who edit the text. A collection without brackets ends with its last value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    /// Its first character.
    pub start: Mark,
    /// The position after its last character.
    pub end: Mark,
}

/// A value with its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Where a problem with it is reported.
    pub at: At,
    /// Where it is written.
    pub span: Span,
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
        /// Whether it is written in quotes or as a block, so that it is text.
        is_quoted: bool,
    },
    /// A list.
    List(Vec<Node>),
    /// A mapping, in the document's order.
    Map(Vec<Entry>),
}

/// A key of a mapping, with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The line of the key.
    pub line: usize,
    /// Where the key is written.
    pub span: Span,
    /// The value.
    pub node: Node,
}

impl Entry {
    /// An entry that was not read from YAML. Its span is empty.
    pub fn new(key: String, node: Node) -> Entry {
        Entry { key, line: node.at.line, span: Span::default(), node }
    }
}

impl Node {
    /// A value that was not read from YAML. Its span is empty.
    pub fn new(at: At, value: Value) -> Node {
        Node { at, span: Span::default(), value }
    }

    /// The text of a single value.
    pub fn scalar(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar { text, .. } => Some(text),
            Value::List(_) | Value::Map(_) => None,
        }
    }

    /// The text of a single value without quotes, which may stand for a number or for nothing.
    pub fn unquoted(&self) -> Option<&str> {
        if matches!(self.value, Value::Scalar { is_quoted: false, .. }) { self.scalar() } else { None }
    }

    /// The items of a list. Empty for other values.
    pub fn items(&self) -> &[Node] {
        match &self.value {
            Value::List(items) => items,
            Value::Scalar { .. } | Value::Map(_) => &[],
        }
    }

    /// The entries of a mapping. Empty for other values.
    pub fn entries(&self) -> &[Entry] {
        match &self.value {
            Value::Map(entries) => entries,
            Value::Scalar { .. } | Value::List(_) => &[],
        }
    }

    /// The first entry with this key.
    pub fn entry(&self, key: &str) -> Option<&Entry> {
        self.entries().iter().find(|entry| entry.key == key)
    }

    /// The number of values in this node and its depth. Both include the node itself.
    pub(crate) fn extent(&self) -> (usize, usize) {
        let inner = self.items().iter().chain(self.entries().iter().map(|entry| &entry.node));
        inner.map(Node::extent).fold((1, 1), |(size, depth), one| {
            (size.saturating_add(one.0), depth.max(one.1.saturating_add(1)))
        })
    }
}
