//! Reads a YAML file as LiteLLM does: with anchors, aliases and merge keys, and the last of two equal keys counts.

use std::collections::BTreeMap;
use std::sync::Arc;

use saphyr_parser::{Event, Parser, ScalarStyle};

use super::node::{At, Node, Value};
use super::notes::{Note, Notes};

/// Deepest nesting. LiteLLM's own settings need 8 levels.
const DEPTH_MAX: usize = 64;

/// The maximum number of values, those of aliases included. An alias can repeat a value that has aliases itself.
const VALUES_MAX: usize = 300_000;

/// The key that takes over the entries of another mapping.
const MERGE: &str = "<<";

/// A collection that is being read.
struct Frame {
    at: At,
    anchor: usize,
    open: Open,
}

enum Open {
    List(Vec<Node>),
    Map { entries: Vec<(String, Node)>, key: Option<(At, String)> },
}

/// Reads a file. Notes keys that are there twice.
///
/// # Errors
/// The document is not valid YAML, or is too large. The note has the line number.
pub fn read(document: &str, file: &Arc<str>, notes: &mut Notes) -> Result<Node, Note> {
    let mut frames: Vec<Frame> = Vec::new();
    let mut anchors: BTreeMap<usize, Node> = BTreeMap::new();
    let (mut root, mut values) = (None, 0_usize);
    let wrong = |line: usize, text: &str| Note {
        at: At { file: Arc::clone(file), line: line.max(1) },
        path: "document".to_owned(),
        text: text.to_owned(),
    };
    for event in Parser::new_from_str(document) {
        let (event, span) = event.map_err(|error| wrong(error.marker().line(), error.info()))?;
        let at = At { file: Arc::clone(file), line: span.start.line().max(1) };
        let (node, anchor) = match event {
            Event::StreamEnd => break,
            Event::DocumentStart(_) if root.is_some() => {
                return Err(wrong(at.line, "has a second YAML document; LiteLLM reads one"));
            }
            Event::Nothing | Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd => continue,
            Event::Alias(anchor) => {
                let known = anchors.get(&anchor);
                let known = known.ok_or_else(|| wrong(at.line, "has an alias within its own anchor"))?;
                let (size, depth) = known.extent();
                values += size;
                if values > VALUES_MAX || frames.len() + depth > DEPTH_MAX {
                    return Err(wrong(at.line, "has an alias that makes it too large"));
                }
                (Some(known.clone()), 0)
            }
            Event::Scalar(text, style, anchor, _) => {
                let is_quoted = style != ScalarStyle::Plain;
                (Some(Node { at, value: Value::Scalar { text: text.into_owned(), is_quoted } }), anchor)
            }
            Event::SequenceStart(anchor, _) => {
                frames.push(Frame { at, anchor, open: Open::List(Vec::new()) });
                (None, 0)
            }
            Event::MappingStart(anchor, _) => {
                frames.push(Frame { at, anchor, open: Open::Map { entries: Vec::new(), key: None } });
                (None, 0)
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let frame = frames.pop().ok_or_else(|| wrong(at.line, "ends what was not begun"))?;
                let value = match frame.open {
                    Open::List(items) => Value::List(items),
                    Open::Map { entries, .. } => Value::Map(once(entries, notes)),
                };
                (Some(Node { at: frame.at, value }), frame.anchor)
            }
        };
        values += 1;
        let line = span.start.line();
        if values > VALUES_MAX {
            return Err(wrong(line, &format!("has more than {VALUES_MAX} values")));
        }
        if frames.len() > DEPTH_MAX {
            return Err(wrong(line, &format!("is nested more than {DEPTH_MAX} levels deep")));
        }
        let Some(node) = node else { continue };
        if anchor != 0 {
            // The copy takes memory, too.
            values += node.extent().0;
            anchors.insert(anchor, node.clone());
        }
        match frames.last_mut() {
            None => root = Some(node),
            Some(frame) => {
                add(frame, node).map_err(|line| wrong(line, "has a list or a mapping as a key"))?
            }
        }
    }
    root.ok_or_else(|| wrong(1, "is empty"))
}

/// Adds a value to the enclosing collection. If a key is invalid, the error is its line number.
fn add(frame: &mut Frame, node: Node) -> Result<(), usize> {
    match &mut frame.open {
        Open::List(items) => items.push(node),
        Open::Map { entries, key } => match key.take() {
            Some((at, key)) => entries.push((key, Node { at, ..node })),
            None => match node.value {
                Value::Scalar { text, .. } => *key = Some((node.at, text)),
                Value::List(_) | Value::Map(_) => return Err(node.at.line),
            },
        },
    }
    Ok(())
}

/// Removes duplicate keys: the last entry wins. An entry of a merged mapping is used only if its key is otherwise absent.
fn once(entries: Vec<(String, Node)>, notes: &mut Notes) -> Vec<(String, Node)> {
    let mut places: BTreeMap<String, usize> = BTreeMap::new();
    let mut kept: Vec<(String, Node)> = Vec::with_capacity(entries.len());
    let mut merged = Vec::new();
    for (key, node) in entries {
        if key == MERGE {
            merged.push(node);
            continue;
        }
        match places.get(&key) {
            Some(place) => {
                let first = std::mem::replace(&mut kept[*place].1, node);
                let text = format!(
                    "appears twice; as in LiteLLM, the one on line {} counts",
                    kept[*place].1.at.line
                );
                notes.add(&first.at, key, text);
            }
            None => {
                places.insert(key.clone(), kept.len());
                kept.push((key, node));
            }
        }
    }
    for node in merged {
        let maps = match node.value {
            Value::List(maps) => maps,
            _ => vec![node],
        };
        for map in maps {
            let Value::Map(fields) = map.value else { continue };
            for (key, node) in fields {
                if !places.contains_key(&key) {
                    places.insert(key.clone(), kept.len());
                    kept.push((key, node));
                }
            }
        }
    }
    kept
}
