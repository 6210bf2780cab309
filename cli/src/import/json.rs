//! Reads a response of LiteLLM's API that was saved as JSON. Numbers keep all their digits.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_yaml::{At, Entry, Node, Value};
use serde_json::value::RawValue;

/// Deepest nesting that is read. What LiteLLM says about budgets needs 6 levels.
const DEPTH_MAX: usize = 32;

/// Parses a file. Returns `None` if the file is not JSON or is nested too deeply.
pub fn read(document: &str, file: &Arc<str>) -> Option<Node> {
    let root: &RawValue = serde_json::from_str(document).ok()?;
    let line_breaks: Vec<usize> = document.match_indices('\n').map(|(at, _)| at).collect();
    // The text of each value is a slice of the document, so its place gives its line.
    let locate = |text: &str| {
        let offset = document.substr_range(text).map_or(0, |range| range.start);
        At { file: Arc::clone(file), line: line_breaks.partition_point(|at| *at < offset) + 1 }
    };
    parse_node(root, &locate, DEPTH_MAX)
}

fn parse_node(raw: &RawValue, locate: &dyn Fn(&str) -> At, depth: usize) -> Option<Node> {
    let text = raw.get();
    let value = match text.as_bytes().first()? {
        b'{' | b'[' if depth == 0 => return None,
        b'{' => {
            let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
            let fields = fields
                .into_iter()
                .map(|(key, raw)| Some(Entry::new(key, parse_node(raw, locate, depth - 1)?)));
            Value::Map(fields.collect::<Option<_>>()?)
        }
        b'[' => {
            let items: Vec<&RawValue> = serde_json::from_str(text).ok()?;
            Value::List(
                items.into_iter().map(|raw| parse_node(raw, locate, depth - 1)).collect::<Option<_>>()?,
            )
        }
        b'"' => Value::Scalar { text: serde_json::from_str(text).ok()?, is_quoted: true },
        _ => Value::Scalar { text: text.to_owned(), is_quoted: false },
    };
    Some(Node::new(locate(text), value))
}
