//! Puts prices into the text of a plan. Everything else of the text stays as it is.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Line;
use crate::yaml::{Node, read};

/// Inserts these prices into the document, each under its key in the price book. If the document has no prices yet, `head` is
/// written before them. Returns `None` if the layout of the document is not supported. The caller checks the result, too.
pub fn merged(document: &str, lines: &BTreeMap<String, Line>, head: &str) -> Option<String> {
    let newline = if document.contains("\r\n") { "\r\n" } else { "\n" };
    let root = read(document)?;
    let Some(prices) = value_of(&root, "prices") else {
        let end = if document.ends_with('\n') { "" } else { "\n" };
        let added = format!("{end}\n{head}{}", super::block(lines.values())).replace('\n', newline);
        return (!is_in_braces(document, &root)).then(|| format!("{document}{added}"));
    };
    let models = value_of(prices, "models")?;
    let mut edits = Vec::new();
    for (key, value) in &models.entries {
        if let Some(line) = lines.get(&key.text) {
            replace_price(document, key, value, line, newline, &mut edits)?;
        }
    }
    let is_new = |key: &str| !models.entries.iter().any(|(known, _)| known.text == key);
    let new: Vec<String> =
        lines.iter().filter(|(key, _)| is_new(key)).map(|(_, line)| line.to_string()).collect();
    if !new.is_empty() {
        edits.push(insertion(document, prices, models, &new, newline)?);
    }
    apply(document, edits)
}

/// Replaces the price of a model. Comments inside the old price move above the model's line.
fn replace_price(
    document: &str,
    key: &Node,
    value: &Node,
    line: &Line,
    newline: &str,
    edits: &mut Vec<(Range<usize>, String)>,
) -> Option<()> {
    let colon = key.at.end + document.get(key.at.end..value.at.start)?.find(':')? + 1;
    let old = document.get(colon..value.at.end)?;
    let start = document[..key.at.start].rfind('\n').map_or(0, |at| at + 1);
    let indent: String = document[start..].chars().take_while(|c| *c == ' ').collect();
    // The keys and amounts of a price have no #.
    let comments = old.lines().filter_map(|line| Some(&line[line.find('#')?..]));
    let comments: String =
        comments.map(|comment| format!("{indent}{}{newline}", comment.trim_end())).collect();
    if !comments.is_empty() {
        edits.push((start..start, comments));
    }
    edits.push((colon..value.at.end, format!(" {}", line.price)));
    Some(())
}

/// The place and the text of models that the document does not have yet.
fn insertion(
    document: &str,
    prices: &Node,
    models: &Node,
    new: &[String],
    newline: &str,
) -> Option<(Range<usize>, String)> {
    if !is_in_braces(document, models) {
        let (first, last) = (models.entries.first()?, models.entries.last()?);
        let indent = column(document, first.0.at.start);
        let mut end = line_end(document, last.1.at.end);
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
    let Some((_, last)) = models.entries.last() else {
        if is_in_braces(document, prices) {
            return Some((models.at.start + 1..models.at.start + 1, format!(" {} ", new.join(", "))));
        }
        // Without braces, each model gets its own line.
        let indent = " ".repeat(column(document, prices.at.start) + 2);
        let start = document[..models.at.start].trim_end_matches(' ').len();
        return Some((
            start..models.at.end,
            new.iter().map(|line| format!("{newline}{indent}{line}")).collect(),
        ));
    };
    Some((last.at.end..last.at.end, new.iter().map(|line| format!(", {line}")).collect()))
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
    mapping.entries.iter().find(|(name, _)| name.text == key).map(|(_, value)| value)
}

fn is_in_braces(document: &str, mapping: &Node) -> bool {
    document[mapping.at.start..].starts_with('{')
}

/// The number of characters before a place in its line.
fn column(document: &str, at: usize) -> usize {
    document[..at].chars().rev().take_while(|c| *c != '\n').count()
}

/// The end of a line, without its line break.
fn line_end(document: &str, from: usize) -> usize {
    let line = document[from..].split('\n').next().unwrap_or_default();
    from + line.strip_suffix('\r').unwrap_or(line).len()
}
