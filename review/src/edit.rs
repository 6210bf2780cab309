//! Changes one part of the text of a plan. Comments and layout stay as they are.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use holdfast_proto::ledger::ids::is_id;
use holdfast_yaml::{Entry, Limits, Mark, Node, Span, Value, read_strict};

/// Sets entries of the mapping at `path`, and makes the mapping if it is missing. Each value is one line of YAML. Returns `None` if
/// the layout of the document is not supported.
pub fn with_entries(document: &str, path: &[&str], values: &BTreeMap<String, String>) -> Option<String> {
    let root = read_strict(document, Limits::NONE).ok()?;
    let mut parent = &root;
    let mut mapping = &root;
    let mut missing = path;
    // Follow `path` as far as the document has it.
    while let [key, rest @ ..] = missing
        && let Some(inner) = mapping.entry(key).filter(|entry| matches!(entry.node.value, Value::Map(_)))
    {
        parent = mapping;
        mapping = &inner.node;
        missing = rest;
    }
    // Wrap the values in one inline mapping for each key that is missing.
    let nested = missing.iter().rev().fold(values.clone(), |inner, key| {
        BTreeMap::from([((*key).to_owned(), format!("{{ {} }}", lines(inner.iter()).join(", ")))])
    });
    let newline = if document.contains("\r\n") { "\r\n" } else { "\n" };
    let offsets = Offsets::new(document);
    let mut edits = Vec::new();
    for entry in mapping.entries() {
        if let Some(value) = nested.get(&entry.key) {
            replace_value(&offsets, entry, value, newline, &mut edits)?;
        }
    }
    let new = lines(nested.iter().filter(|(key, _)| mapping.entry(key).is_none()));
    if !new.is_empty() {
        edits.push(insertion(&offsets, parent, mapping, &new, newline)?);
    }
    let edited = apply(document, edits)?;
    let after = read_strict(&edited, Limits::NONE).ok()?;
    // Accept the new text only if it has the entries, and nothing else has changed.
    let edited_mapping = path.iter().try_fold(&after, |node, key| Some(&node.entry(key)?.node))?;
    let is_set = values.keys().all(|key| edited_mapping.entry(key).is_some());
    (is_set && is_same_beside(&root, &after, &path[..path.len() - missing.len()], &nested)).then_some(edited)
}

/// Removes entries of the mapping at `path`, which must keep at least one. Returns `None` if the layout of the document is not
/// supported.
pub fn without_entries(document: &str, path: &[&str], keys: &BTreeSet<String>) -> Option<String> {
    let root = read_strict(document, Limits::NONE).ok()?;
    let mapping = path.iter().try_fold(&root, |node, key| Some(&node.entry(key)?.node))?;
    let entries = mapping.entries();
    let offsets = Offsets::new(document);
    let last_kept = entries.iter().rposition(|entry| !keys.contains(&entry.key))?;
    let range_to_remove = |at: usize| {
        let start = offsets.offset_at(entries[at].span.start);
        let end = offsets.offset_at(entries[at].node.span.end);
        if !offsets.is_in_braces(mapping) {
            let line_start = document[..start].rfind('\n').map_or(0, |at| at + 1);
            return line_start..document[end..].find('\n').map_or(document.len(), |at| end + at + 1);
        }
        // Each entry takes one comma with it.
        if at < last_kept {
            start..offsets.offset_at(entries[at + 1].span.start)
        } else {
            offsets.offset_at(entries[at - 1].node.span.end)..end
        }
    };
    let removed = (0..entries.len()).filter(|at| keys.contains(&entries[*at].key));
    let edited = apply(document, removed.map(|at| (range_to_remove(at), String::new())).collect())?;
    let after = read_strict(&edited, Limits::NONE).ok()?;
    let changed = keys.iter().map(|key| (key.clone(), String::new())).collect();
    is_same_beside(&root, &after, path, &changed).then_some(edited)
}

/// A name or a pattern, in quotes if YAML needs them.
pub fn write_word(text: &str) -> String {
    let is_plain = is_id(text) && text != "null" && !text.ends_with(':');
    if is_plain { text.to_owned() } else { serde_json::Value::from(text).to_string() }
}

/// A value such as `2.50 USD` or `80%`, in quotes if YAML needs them.
pub fn write_value(text: &str) -> String {
    let is_plain = text.starts_with(|first: char| first.is_ascii_digit())
        && !text.ends_with(' ')
        && text.chars().all(|one| one.is_ascii_alphanumeric() || " ._%".contains(one));
    if is_plain { text.to_owned() } else { write_word(text) }
}

fn lines<'a>(entries: impl Iterator<Item = (&'a String, &'a String)>) -> Vec<String> {
    entries.map(|(key, value)| format!("{}: {value}", write_word(key))).collect()
}

/// Whether two trees differ only in the entries `changed` of the mapping at `path`.
fn is_same_beside(one: &Node, other: &Node, path: &[&str], changed: &BTreeMap<String, String>) -> bool {
    let is_kept = |entry: &&Entry| !path.is_empty() || !changed.contains_key(&entry.key);
    let [before, after] = [one, other].map(|node| node.entries().iter().filter(is_kept).collect::<Vec<_>>());
    let is_same = |one: &Node, other: &Node| is_same_beside(one, other, &[], &BTreeMap::new());
    (one.scalar(), one.items().len(), before.len()) == (other.scalar(), other.items().len(), after.len())
        && one.items().iter().zip(other.items()).all(|(one, other)| is_same(one, other))
        && before.iter().zip(after).all(|(one, other)| match path {
            _ if one.key != other.key => false,
            [key, rest @ ..] if *key == one.key => is_same_beside(&one.node, &other.node, rest, changed),
            _ => is_same(&one.node, &other.node),
        })
}

/// Replaces the value of an entry. Comments inside the old value move above the entry's line.
fn replace_value(
    offsets: &Offsets<'_>,
    entry: &Entry,
    new: &str,
    newline: &str,
    edits: &mut Vec<(Range<usize>, String)>,
) -> Option<()> {
    let document = offsets.document;
    let key = offsets.range(entry.span);
    let value = offsets.range(entry.node.span);
    let colon = key.end + document.get(key.end..value.start)?.find(':')? + 1;
    let old = document.get(colon..value.end)?;
    let start = document[..key.start].rfind('\n').map_or(0, |at| at + 1);
    let indent: String = document[start..].chars().take_while(|c| *c == ' ').collect();
    let comments = old.lines().filter_map(|line| Some(&line[line.find('#')?..]));
    let comments: String =
        comments.map(|comment| format!("{indent}{}{newline}", comment.trim_end())).collect();
    if !comments.is_empty() {
        edits.push((start..start, comments));
    }
    edits.push((colon..value.end, format!(" {new}")));
    Some(())
}

/// The position and the text of entries that the mapping does not have yet.
fn insertion(
    offsets: &Offsets<'_>,
    parent: &Node,
    mapping: &Node,
    new: &[String],
    newline: &str,
) -> Option<(Range<usize>, String)> {
    let document = offsets.document;
    if !offsets.is_in_braces(mapping) {
        let first = mapping.entries().first()?;
        let last = mapping.entries().last()?;
        let indent = first.span.start.column;
        let last_line_end = line_end(document, offsets.offset_at(last.node.span.end));
        let end = skip_comments(document, last_line_end, indent);
        let text = new.iter().map(|line| format!("{newline}{}{line}", " ".repeat(indent))).collect();
        return Some((end..end, text));
    }

    // The mapping is in braces, and may be empty.
    let Some(last) = mapping.entries().last() else {
        let braces = offsets.range(mapping.span);
        if offsets.is_in_braces(parent) {
            return Some((braces.start + 1..braces.start + 1, format!(" {} ", new.join(", "))));
        }
        // Without braces, each entry gets its own line.
        let indent = " ".repeat(parent.span.start.column + 2);
        let start = document[..braces.start].trim_end_matches(' ').len();
        return Some((
            start..braces.end,
            new.iter().map(|line| format!("{newline}{indent}{line}")).collect(),
        ));
    };
    let end = offsets.offset_at(last.node.span.end);
    Some((end..end, new.iter().map(|line| format!(", {line}")).collect()))
}

/// Moves `end`, the end of a line, past the following comments that are indented by at least `indent`. They belong to the mapping.
fn skip_comments(document: &str, mut end: usize, indent: usize) -> usize {
    while let Some(next) =
        document.get(end..).and_then(|rest| rest.trim_start_matches('\r').strip_prefix('\n'))
    {
        let comment = next.trim_start_matches(' ');
        if !comment.starts_with('#') || next.len() - comment.len() < indent {
            break;
        }
        end = line_end(document, document.len() - next.len());
    }
    end
}

/// Applies the edits. Returns `None` if two edits overlap.
fn apply(document: &str, mut edits: Vec<(Range<usize>, String)>) -> Option<String> {
    edits.sort_by_key(|(at, _)| (at.start, at.end));
    let mut text = String::new();
    let mut done = 0;
    for (at, new) in edits {
        text.push_str(document.get(done..at.start)?);
        text.push_str(&new);
        done = at.end;
    }
    text.push_str(document.get(done..)?);
    Some(text)
}

/// Finds the positions of a tree in its text, in bytes.
struct Offsets<'a> {
    document: &'a str,
    line_starts: Vec<usize>,
}

impl<'a> Offsets<'a> {
    fn new(document: &'a str) -> Self {
        let later = document.match_indices('\n').map(|(at, _)| at + 1);
        Offsets { document, line_starts: std::iter::once(0).chain(later).collect() }
    }

    fn offset_at(&self, mark: Mark) -> usize {
        let end = self.document.len();
        let start = self.line_starts.get(mark.line.saturating_sub(1)).copied().unwrap_or(end);
        self.document[start..].char_indices().nth(mark.column).map_or(end, |(at, _)| start + at)
    }

    fn range(&self, span: Span) -> Range<usize> {
        self.offset_at(span.start)..self.offset_at(span.end)
    }

    fn is_in_braces(&self, mapping: &Node) -> bool {
        self.document[self.offset_at(mapping.span.start)..].starts_with('{')
    }
}

/// The end of a line, without its line break.
fn line_end(document: &str, from: usize) -> usize {
    let line = document[from..].split('\n').next().unwrap_or_default();
    from + line.trim_suffix('\r').len()
}
