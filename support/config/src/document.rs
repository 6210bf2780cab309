//! A TOML document: its lines, and the mistakes in it.
//!
//! The parser continues after a mistake, so that a value without quotes hides no other problem. A few mistakes are not limited to
//! one line, for example a list that is not closed. The text after such a mistake is not checked.

use std::collections::BTreeMap;
use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue, Error};

use crate::text::lookalike;
use crate::{ConfigProblem, Source};

/// Most characters of a line that a message shows.
const SHOWN_CHARS_MAX: usize = 60;

pub(crate) struct Document<'a> {
    text: &'a str,
    /// The start of each line.
    lines: Vec<usize>,
    /// The name of the environment variable or the flag, if the document is not the file.
    layer: Option<&'a str>,
    /// Entries that cannot be read, by the position of their keys.
    unreadable: BTreeMap<usize, EntryProblem>,
    /// The end of the part that can be checked. `None`: the whole document.
    end: Option<usize>,
}

/// Why an entry cannot be read.
pub(crate) enum EntryProblem {
    /// The value is this word, but has no quotes.
    Bare(String),
    /// Any other reason.
    Other(String),
}

impl<'a> Document<'a> {
    /// Reads the file. Also returns the problems that belong to no key.
    pub fn file(text: &'a str) -> (Document<'a>, DeTable<'a>, Vec<ConfigProblem>) {
        let (table, mut errors) = DeTable::parse_recoverable(text);
        let mut document = Document::new(text, None);
        errors.sort_by_key(|error| error.span().map(|span| span.start));
        let problems = document.assign_errors(&errors, &list_entries(table.get_ref()));
        (document, table.into_inner(), problems)
    }

    /// Reads the value of one key, which an environment variable or a flag sets.
    pub fn of_layer(text: &'a str, layer: &'a str) -> Option<(Document<'a>, DeTable<'a>)> {
        Some((Document::new(text, Some(layer)), DeTable::parse(text).ok()?.into_inner()))
    }

    fn new(text: &'a str, layer: Option<&'a str>) -> Self {
        let lines = std::iter::once(0).chain(text.match_indices('\n').map(|(at, _)| at + 1)).collect();
        Document { text, lines, layer, unreadable: BTreeMap::new(), end: None }
    }

    /// The source of the key that begins at `at`.
    pub fn source(&self, at: usize) -> Source {
        match self.layer {
            Some(layer) => Source::Layer(layer.to_owned()),
            None => Source::Line(self.line_number(at)),
        }
    }

    /// Why the entry whose key begins at `at` cannot be read.
    pub fn unreadable(&self, at: usize) -> Option<&EntryProblem> {
        self.unreadable.get(&at)
    }

    /// Whether the whole document can be checked.
    pub fn is_whole(&self) -> bool {
        self.end.is_none()
    }

    /// Whether the part up to `at` can be checked.
    pub fn reaches(&self, at: usize) -> bool {
        self.end.is_none_or(|end| at < end)
    }

    /// The number of a line, from 1.
    fn line_number(&self, at: usize) -> usize {
        self.lines.partition_point(|start| *start <= at)
    }

    /// Finds the entry that each mistake belongs to. Returns the mistakes that belong to none.
    fn assign_errors(&mut self, errors: &[Error], entries: &[Entry]) -> Vec<ConfigProblem> {
        let mut problems = Vec::new();
        let mut last_line = 0;
        for error in errors {
            let span = error.span().unwrap_or_default();
            let line = self.line_number(span.start);
            // The first mistake in a line usually causes the others.
            if line == last_line {
                continue;
            }
            last_line = line;

            let problem_in_line = |key: &str, problem| ConfigProblem {
                key: key.to_owned(),
                source: Some(Source::Line(line)),
                problem,
            };
            if error.message().starts_with("duplicate key") {
                problems.push(problem_in_line(&self.text[span], "is set twice; keep one".into()));
                continue;
            }

            let contains_error = |entry: &&Entry| {
                (entry.key..=entry.value.end).contains(&span.start) && self.line_number(entry.key) == line
            };
            if let Some(entry) = entries.iter().find(contains_error) {
                let unreadable = self.explain(entry, &span, error);
                self.unreadable.insert(entry.key, unreadable);
            } else {
                // The mistake is outside every entry, so the readable part of the file ends here.
                let text = self.line_text(line);
                let why = lookalike(strip_comment(text))
                    .unwrap_or_else(|| format!("is not TOML: {}", error.message()));
                let shown: String = text.chars().take(SHOWN_CHARS_MAX).collect();
                problems.push(problem_in_line("the file", format!("{shown:?} {why}")));
                self.end = Some(span.start);
                break;
            }
        }
        problems
    }

    fn explain(&self, entry: &Entry, at: &Range<usize>, error: &Error) -> EntryProblem {
        if let Some(why) = lookalike(strip_comment(self.line_text(self.line_number(entry.key)))) {
            return EntryProblem::Other(why);
        }
        let value = self.text[entry.value.clone()].trim_ascii();
        if value.is_empty() {
            EntryProblem::Other("has no value".into())
        } else if at.start < entry.value.start || value.starts_with(['"', '\'', '[', '{']) {
            EntryProblem::Other(format!("cannot be read: {}", error.message()))
        } else {
            EntryProblem::Bare(value.to_owned())
        }
    }

    fn line_text(&self, line: usize) -> &'a str {
        self.text.lines().nth(line - 1).unwrap_or_default().trim_ascii()
    }
}

/// A line without its comment.
fn strip_comment(line: &str) -> &str {
    line.split('#').next().unwrap_or_default()
}

/// A key whose value is not a table.
struct Entry {
    /// The position of the key.
    key: usize,
    value: Range<usize>,
}

fn list_entries(table: &DeTable<'_>) -> Vec<Entry> {
    let mut entries = Vec::new();
    collect(table, &mut entries);
    entries
}

fn collect(table: &DeTable<'_>, entries: &mut Vec<Entry>) {
    for (name, value) in table {
        match value.get_ref() {
            DeValue::Table(inner) => collect(inner, entries),
            DeValue::Array(list) if list.iter().any(|item| item.get_ref().is_table()) => {
                for table in list.iter().filter_map(|item| item.get_ref().as_table()) {
                    collect(table, entries);
                }
            }
            _ => entries.push(Entry { key: Spanned::span(name).start, value: value.span() }),
        }
    }
}
