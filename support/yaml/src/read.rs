//! Builds the tree from the parser's events. It stops at the first problem, and checks the limits as it goes.
//!
//! There are two modes: `read_strict` refuses anchors and aliases, and `read_merged` expands them. A *collection* is a list or
//! a mapping.

use std::collections::BTreeMap;
use std::sync::Arc;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle};

use crate::error::{Error, Problem};
use crate::merge::{Duplicate, merge_entries};
use crate::tree::{At, Entry, Mark, Node, Span, Value};

/// How large a tree may become.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The deepest nesting of lists and mappings.
    pub depth: usize,
    /// The maximum number of keys and values.
    pub values: usize,
}

impl Limits {
    /// For a document that has been read within limits before.
    pub const NONE: Limits = Limits { depth: usize::MAX, values: usize::MAX };
}

/// Reads the single document of a text. Anchors, aliases and tags are refused, so that the work grows only with the length of the
/// text. A mapping keeps all its entries, also those with equal keys.
///
/// # Errors
/// The first problem of the text.
pub fn read_strict(text: &str, limits: Limits) -> Result<Node, Error> {
    Reader::new(Mode::Strict, "".into(), limits).read(text)
}

/// Reads the single document of a file as most programs do: with anchors, aliases and merge keys, and the last of two equal keys
/// counts. Tags are ignored. A value in a mapping has the line of its key.
///
/// The copies that anchors and aliases make count as values. A collection counts twice, at its start and at its end.
///
/// # Errors
/// The first problem of the text.
pub fn read_merged(text: &str, file: &Arc<str>, limits: Limits) -> Result<(Node, Vec<Duplicate>), Error> {
    let mut reader = Reader::new(Mode::Merged, Arc::clone(file), limits);
    Ok((reader.read(text)?, reader.duplicates))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Refuses anchors, aliases and tags, and keeps entries with equal keys.
    Strict,
    /// Expands aliases and merge keys (`<<`), ignores tags, and keeps the last of two equal keys.
    Merged,
}

/// The parser's number for "no anchor".
const NO_ANCHOR: usize = 0;

/// A list or mapping that is being read.
struct Frame {
    node: Node,
    anchor: usize,
    /// The key whose value comes next.
    key: Option<(String, Span)>,
}

struct Reader {
    mode: Mode,
    file: Arc<str>,
    limits: Limits,
    values: usize,
    frames: Vec<Frame>,
    root: Option<Node>,
    anchors: BTreeMap<usize, Node>,
    duplicates: Vec<Duplicate>,
}

impl Reader {
    fn new(mode: Mode, file: Arc<str>, limits: Limits) -> Reader {
        let (frames, anchors, duplicates) = Default::default();
        Reader { mode, file, limits, values: 0, frames, root: None, anchors, duplicates }
    }

    fn read(&mut self, text: &str) -> Result<Node, Error> {
        let mark = |marker: Marker| Mark { line: marker.line().max(1), column: marker.col() };
        for event in Parser::new_from_str(text) {
            let (event, written) = event
                .map_err(|error| Problem::Syntax(error.info().to_owned()).at_line(error.marker().line()))?;
            let span = Span { start: mark(written.start), end: mark(written.end) };
            let line = span.start.line;
            if self.mode == Mode::Strict {
                refuse_references(&event).map_err(|problem| problem.at_line(line))?;
            }
            match event {
                Event::StreamEnd => break,
                Event::DocumentStart(_) if self.root.is_some() => {
                    return Err(Problem::SecondDocument.at_line(line));
                }
                Event::Nothing | Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd => {}
                Event::Alias(anchor) => self.expand_alias(anchor, line)?,
                Event::Scalar(text, style, anchor, _) => {
                    let value =
                        Value::Scalar { text: text.into_owned(), is_quoted: style != ScalarStyle::Plain };
                    self.add(self.node(span, value), anchor, line)?;
                }
                Event::SequenceStart(anchor, _) => self.open(span, Value::List(Vec::new()), anchor)?,
                Event::MappingStart(anchor, _) => self.open(span, Value::Map(Vec::new()), anchor)?,
                Event::SequenceEnd | Event::MappingEnd => {
                    // The event covers the closing `]` or `}`. A collection that ends by indentation has none, so its event is empty.
                    let has_bracket = !written.is_empty();
                    self.close(span.start, has_bracket)?;
                }
            }
        }
        self.root.take().ok_or(Problem::Empty.at_line(1))
    }

    fn node(&self, span: Span, value: Value) -> Node {
        Node { at: At { file: Arc::clone(&self.file), line: span.start.line }, span, value }
    }

    fn count_value(&mut self, line: usize) -> Result<(), Error> {
        self.values = self.values.saturating_add(1);
        if self.values > self.limits.values {
            return Err(Problem::TooManyValues(self.limits.values).at_line(line));
        }
        Ok(())
    }

    fn open(&mut self, span: Span, empty: Value, anchor: usize) -> Result<(), Error> {
        let line = span.start.line;
        // `add` counts every value when it ends. The merged mode also counts the start of a collection, so it counts twice.
        if self.mode == Mode::Merged {
            self.count_value(line)?;
        }
        if self.frames.len() >= self.limits.depth {
            return Err(Problem::TooDeep(self.limits.depth).at_line(line));
        }
        // A key must be a scalar. The strict mode refuses a collection here, before its content can cause another error.
        // The merged mode refuses it in `add`, which also sees the collections that aliases stand for.
        let wants_key = |frame: &Frame| matches!(frame.node.value, Value::Map(_)) && frame.key.is_none();
        if self.mode == Mode::Strict && self.frames.last().is_some_and(wants_key) {
            return Err(Problem::CollectionAsKey.at_line(line));
        }
        self.frames.push(Frame { node: self.node(span, empty), anchor, key: None });
        Ok(())
    }

    fn close(&mut self, at: Mark, has_bracket: bool) -> Result<(), Error> {
        let Frame { mut node, anchor, .. } =
            self.frames.pop().ok_or(Problem::EndWithoutStart.at_line(at.line))?;
        let last = node.items().last().or(node.entries().last().map(|entry| &entry.node));
        node.span.end = if has_bracket {
            Mark { column: at.column.saturating_add(1), ..at }
        } else {
            last.map_or(node.span.start, |last| last.span.end)
        };
        if let (Mode::Merged, Value::Map(entries)) = (self.mode, &mut node.value) {
            *entries = merge_entries(std::mem::take(entries), &mut self.duplicates);
        }
        self.add(node, anchor, at.line)
    }

    /// Adds a copy of an anchor's value. That value can have aliases itself, so the copy is measured before it is made.
    fn expand_alias(&mut self, anchor: usize, line: usize) -> Result<(), Error> {
        let known = self.anchors.get(&anchor).ok_or(Problem::AliasInItsAnchor.at_line(line))?;
        let (size, depth) = known.extent();
        self.values = self.values.saturating_add(size);
        if self.values > self.limits.values || self.frames.len().saturating_add(depth) > self.limits.depth {
            return Err(Problem::AliasTooLarge.at_line(line));
        }
        self.add(known.clone(), NO_ANCHOR, line)
    }

    /// Adds a value that has ended on `line` to the collection around it.
    fn add(&mut self, mut node: Node, anchor: usize, line: usize) -> Result<(), Error> {
        self.count_value(line)?;
        if anchor != NO_ANCHOR {
            self.values = self.values.saturating_add(node.extent().0);
            self.anchors.insert(anchor, node.clone());
        }
        match self.frames.last_mut().map(|frame| (&mut frame.node.value, &mut frame.key)) {
            Some((Value::List(items), _)) => items.push(node),
            // The nodes of a mapping arrive in turns: a key, then its value. The key waits in `pending_key`.
            Some((Value::Map(entries), pending_key)) => match (pending_key.take(), &mut node.value) {
                // A key is waiting, so this node is its value.
                (Some((key, span)), _) => {
                    // The parser places an empty value at the next token.
                    if self.mode == Mode::Merged || node.unquoted() == Some("") {
                        node.at.line = span.start.line;
                    }
                    entries.push(Entry { key, line: span.start.line, span, node });
                }
                // No key is waiting, so this node is the next key.
                (None, Value::Scalar { text, .. }) => *pending_key = Some((std::mem::take(text), node.span)),
                // Only the merged mode gets here. The strict mode has refused this key in `open`.
                (None, _) => return Err(Problem::CollectionAsKey.at_line(node.at.line)),
            },
            _ => self.root = Some(node),
        }
        Ok(())
    }
}

/// Refuses anchors, aliases and tags.
fn refuse_references(event: &Event<'_>) -> Result<(), Problem> {
    match event {
        Event::Alias(_) => Err(Problem::Alias),
        Event::Scalar(_, _, anchor, tag)
        | Event::SequenceStart(anchor, tag)
        | Event::MappingStart(anchor, tag) => match (*anchor, tag) {
            (NO_ANCHOR, None) => Ok(()),
            (NO_ANCHOR, Some(_)) => Err(Problem::Tag),
            _ => Err(Problem::Anchor),
        },
        _ => Ok(()),
    }
}
