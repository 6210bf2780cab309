//! A YAML document as a tree, with the place of each value in the text.

use std::ops::Range;

use saphyr_parser::{Event, Marker, Parser, Span};

/// A value of the document, with its place in the text.
pub struct Node {
    /// Its place. A mapping without braces ends with its last value.
    pub at: Range<usize>,
    /// The text of a scalar; empty for others.
    pub text: String,
    /// The keys and values of a mapping.
    pub entries: Vec<(Node, Node)>,
    /// The values of a list.
    pub items: Vec<Node>,
}

impl Node {
    /// A key of a mapping, with its value.
    pub fn entry(&self, key: &str) -> Option<&(Node, Node)> {
        self.entries.iter().find(|(name, _)| name.text == key)
    }

    /// The line on which it begins, from 1.
    pub fn line(&self, document: &str) -> usize {
        document[..self.at.start].matches('\n').count() + 1
    }
}

enum Item {
    Node(Node),
    /// The end of the collection that was begun last; `None`: it has no brackets, so its last value ends it.
    End(Option<usize>),
}

/// Parses a document. It must be a valid plan, so its depth is bounded. Returns `None` if the layout is not supported.
pub fn read(document: &str) -> Option<Node> {
    let lines: Vec<usize> =
        std::iter::once(0).chain(document.match_indices('\n').map(|(at, _)| at + 1)).collect();
    let place = |marker: Marker| {
        let start = lines.get(marker.line().saturating_sub(1)).copied().unwrap_or(document.len());
        let column = document[start..].char_indices().nth(marker.col());
        column.map_or(document.len(), |(at, _)| start + at)
    };
    let events: Vec<(Event<'_>, Span)> = Parser::new_from_str(document).collect::<Result<_, _>>().ok()?;
    let is_value = |event: &Event<'_>| {
        !matches!(event, Event::Nothing | Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd)
    };
    let mut events = events.into_iter().filter(|(event, _)| is_value(event));
    match read_item(&mut events, &place)? {
        Item::Node(root) => Some(root),
        Item::End(_) => None,
    }
}

fn read_item<'a>(
    events: &mut dyn Iterator<Item = (Event<'a>, Span)>,
    place: &dyn Fn(Marker) -> usize,
) -> Option<Item> {
    let (event, span) = events.next()?;
    let start = place(span.start);
    let (mut text, mut entries, mut items) = (String::new(), Vec::new(), Vec::new());
    let end = match event {
        Event::Scalar(scalar, ..) => {
            text = scalar.into_owned();
            place(span.end)
        }
        Event::MappingStart(..) => loop {
            let key = match read_item(events, place)? {
                Item::Node(key) => key,
                Item::End(Some(end)) => break end,
                Item::End(None) => {
                    break entries.last().map_or(start, |(_, value): &(Node, Node)| value.at.end);
                }
            };
            let Item::Node(value) = read_item(events, place)? else { return None };
            entries.push((key, value));
        },
        Event::SequenceStart(..) => loop {
            match read_item(events, place)? {
                Item::Node(item) => items.push(item),
                Item::End(end) => break end.unwrap_or(start),
            }
        },
        Event::MappingEnd | Event::SequenceEnd => {
            return Some(Item::End((!span.is_empty()).then_some(start + 1)));
        }
        _ => return None,
    };
    Some(Item::Node(Node { at: start..end, text, entries, items }))
}
