//! Puts prices into the text of a plan. Everything else of the text stays as it is.

use std::collections::BTreeMap;
use std::ops::Range;

use holdfast_yaml::{Entry, Limits, Mark, Node, Span, read_strict};

use super::Line;

/// Inserts these prices into a valid plan, each under its key in the price book. If the document has no prices yet, `head` is
/// written before them. Returns `None` if the layout of the document is not supported. The caller checks the result, too.
pub fn merged(document: &str, lines: &BTreeMap<String, Line>, head: &str) -> Option<String> {
    let newline = if document.contains("\r\n") { "\r\n" } else { "\n" };
    let root = read_strict(document, Limits::NONE).ok()?;
    let offsets = Offsets::of(document);
    let Some(prices) = value_of(&root, "prices") else {
        let end = if document.ends_with('\n') { "" } else { "\n" };
        let added = format!("{end}\n{head}{}", super::block(lines.values())).replace('\n', newline);
        return (!offsets.is_in_braces(&root)).then(|| format!("{document}{added}"));
    };
    let models = value_of(prices, "models")?;
    let mut edits = Vec::new();
    for entry in models.entries() {
        if let Some(line) = lines.get(&entry.key) {
            replace_price(&offsets, entry, line, newline, &mut edits)?;
        }
    }
    let is_new = |key: &str| models.entry(key).is_none();
    let new: Vec<String> =
        lines.iter().filter(|(key, _)| is_new(key)).map(|(_, line)| line.to_string()).collect();
    if !new.is_empty() {
        edits.push(insertion(&offsets, prices, models, &new, newline)?);
    }
    apply(document, edits)
}

/// Replaces the price of a model. Comments inside the old price move above the model's line.
fn replace_price(
    offsets: &Offsets<'_>,
    entry: &Entry,
    line: &Line,
    newline: &str,
    edits: &mut Vec<(Range<usize>, String)>,
) -> Option<()> {
    let (document, key, value) =
        (offsets.document, offsets.range(entry.span), offsets.range(entry.node.span));
    let colon = key.end + document.get(key.end..value.start)?.find(':')? + 1;
    let old = document.get(colon..value.end)?;
    let start = document[..key.start].rfind('\n').map_or(0, |at| at + 1);
    let indent: String = document[start..].chars().take_while(|c| *c == ' ').collect();
    // The keys and amounts of a price have no #.
    let comments = old.lines().filter_map(|line| Some(&line[line.find('#')?..]));
    let comments: String =
        comments.map(|comment| format!("{indent}{}{newline}", comment.trim_end())).collect();
    if !comments.is_empty() {
        edits.push((start..start, comments));
    }
    edits.push((colon..value.end, format!(" {}", line.price)));
    Some(())
}

/// The place and the text of models that the document does not have yet.
fn insertion(
    offsets: &Offsets<'_>,
    prices: &Node,
    models: &Node,
    new: &[String],
    newline: &str,
) -> Option<(Range<usize>, String)> {
    let document = offsets.document;
    if !offsets.is_in_braces(models) {
        let (first, last) = (models.entries().first()?, models.entries().last()?);
        let indent = first.span.start.column;
        let mut end = line_end(document, offsets.at(last.node.span.end));
        // Comments with the same indentation belong to the models.
        while let Some(next) =
            document.get(end..).and_then(|rest| rest.trim_start_matches('\r').strip_prefix('\n'))
        {
            let comment = next.trim_start_matches(' ');
            if !comment.starts_with('#') || next.len() - comment.len() < indent {
                break;
            }
            end = line_end(document, document.len() - next.len());
        }
        let text = new.iter().map(|line| format!("{newline}{}{line}", " ".repeat(indent))).collect();
        return Some((end..end, text));
    }
    let Some(last) = models.entries().last() else {
        let braces = offsets.range(models.span);
        if offsets.is_in_braces(prices) {
            return Some((braces.start + 1..braces.start + 1, format!(" {} ", new.join(", "))));
        }
        // Without braces, each model gets its own line.
        let indent = " ".repeat(prices.span.start.column + 2);
        let start = document[..braces.start].trim_end_matches(' ').len();
        return Some((
            start..braces.end,
            new.iter().map(|line| format!("{newline}{indent}{line}")).collect(),
        ));
    };
    let end = offsets.at(last.node.span.end);
    Some((end..end, new.iter().map(|line| format!(", {line}")).collect()))
}

/// Applies the edits. Returns `None` if two edits overlap.
fn apply(document: &str, mut edits: Vec<(Range<usize>, String)>) -> Option<String> {
    edits.sort_by_key(|(at, _)| (at.start, at.end));
    let (mut text, mut done) = (String::new(), 0);
    for (at, new) in edits {
        text.push_str(document.get(done..at.start)?);
        text.push_str(&new);
        done = at.end;
    }
    text.push_str(document.get(done..)?);
    Some(text)
}

fn value_of<'a>(mapping: &'a Node, key: &str) -> Option<&'a Node> {
    mapping.entry(key).map(|entry| &entry.node)
}

/// Finds the places of a tree in its text, in bytes.
struct Offsets<'a> {
    document: &'a str,
    line_starts: Vec<usize>,
}

impl<'a> Offsets<'a> {
    fn of(document: &'a str) -> Self {
        let later = document.match_indices('\n').map(|(at, _)| at + 1);
        Offsets { document, line_starts: std::iter::once(0).chain(later).collect() }
    }

    fn at(&self, mark: Mark) -> usize {
        let end = self.document.len();
        let start = self.line_starts.get(mark.line.saturating_sub(1)).copied().unwrap_or(end);
        self.document[start..].char_indices().nth(mark.column).map_or(end, |(at, _)| start + at)
    }

    fn range(&self, span: Span) -> Range<usize> {
        self.at(span.start)..self.at(span.end)
    }

    fn is_in_braces(&self, mapping: &Node) -> bool {
        self.document[self.at(mapping.span.start)..].starts_with('{')
    }
}

/// The end of a line, without its line break.
fn line_end(document: &str, from: usize) -> usize {
    let line = document[from..].split('\n').next().unwrap_or_default();
    from + line.strip_suffix('\r').unwrap_or(line).len()
}
