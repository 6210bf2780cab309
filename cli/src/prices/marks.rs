//! Says which prices of a plan come from a list. A comment on the first line of a price is its *mark*:
//!
//! - `# imported` with a digest of the price. After any edit of the price, the digest is wrong, so the price is the operator's own.
//! - `# own price`.
//!
//! A key of the plan would not do: a person who edits a price would have to remember to remove it.

use std::collections::BTreeMap;

use holdfast_ledger::credential::SecretHash;
use holdfast_yaml::{Entry, Limits, Node, read_strict};
use jiff::civil::Date;

const IMPORTED: &str = " # imported ";
const OWN: &str = " # own price";

/// A comment line that begins so says when the plan has got prices from a list. Its date follows [`READ_ON`].
const SOURCE: &str = "# From the price list";
const READ_ON: &str = ", read on ";

/// Hexadecimal digits of a digest.
const DIGITS: usize = 6;

/// Whose a price is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Imported,
    Own,
}

/// The origin of each price that has a mark, by its key.
pub fn read_marks(document: &str) -> BTreeMap<String, Origin> {
    let Ok(root) = read_strict(document, Limits::NONE) else { return BTreeMap::new() };
    let lines = Vec::from_iter(document.lines());
    let read = |entry: &Entry| {
        let line = lines.get(entry.line - 1)?;
        let origin =
            if line.contains(&write_mark(entry, Origin::Imported)) { Origin::Imported } else { Origin::Own };
        (line.contains(IMPORTED) || line.contains(OWN)).then(|| (entry.key.clone(), origin))
    };
    list_prices(&root).iter().filter_map(read).collect()
}

/// The document with exactly these marks. Other comments stay.
pub fn write_marks(document: &str, marks: &BTreeMap<String, Origin>) -> String {
    let Ok(root) = read_strict(document, Limits::NONE) else { return document.to_owned() };
    let mut by_line: BTreeMap<usize, String> = BTreeMap::new();
    for entry in list_prices(&root) {
        by_line
            .entry(entry.line)
            .or_default()
            .extend(marks.get(&entry.key).map(|origin| write_mark(entry, *origin)));
    }
    let mut marked = String::new();
    for (line, number) in document.split_inclusive('\n').zip(1..) {
        match by_line.get(&number) {
            Some(marks) => {
                let text = line.trim_end_matches(['\r', '\n']);
                marked.extend([&remove_marks(text), marks, &line[text.len()..]]);
            }
            None => marked.push_str(line),
        }
    }
    marked
}

fn find_source(document: &str) -> Option<&str> {
    document.lines().map(str::trim).find(|line| line.starts_with(SOURCE) && line.contains(READ_ON))
}

/// When the plan has last got prices from a list.
pub fn read_import_date(document: &str) -> Option<Date> {
    find_source(document)?.split_once(READ_ON)?.1.trim_suffix('.').parse().ok()
}

/// The document, which says that it has got prices from a list today.
pub fn write_import_date(document: &str) -> String {
    let line = format!("{SOURCE} of the last import{READ_ON}{}.", jiff::Timestamp::now().strftime("%F"));
    if let Some(before) = find_source(document) {
        return document.replacen(before, &line, 1);
    }
    let newline = if document.contains("\r\n") { "\r\n" } else { "\n" };
    let end = if document.ends_with('\n') { "" } else { newline };
    format!("{document}{end}{line}{newline}")
}

fn remove_marks(line: &str) -> String {
    let mut parts = line.split(IMPORTED);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_at_checked(DIGITS).filter(|(digest, _)| hex::decode(digest).is_ok()) {
            Some((_, rest)) => text.push_str(rest),
            None => text.extend([IMPORTED, part]),
        }
    }
    // A person may have written a reason behind this mark.
    text.trim_suffix(OWN).to_owned()
}

fn list_prices(root: &Node) -> &[Entry] {
    root.entry("prices")
        .and_then(|prices| prices.node.entry("models"))
        .map_or(&[], |models| models.node.entries())
}

fn write_mark(entry: &Entry, origin: Origin) -> String {
    match origin {
        Origin::Imported => {
            format!("{IMPORTED}{}", &hex::encode(SecretHash::of(&flatten(entry)).0)[..DIGITS])
        }
        Origin::Own => OWN.to_owned(),
    }
}

/// The content of an entry, whatever its layout.
fn flatten(entry: &Entry) -> String {
    let inner = String::from_iter(entry.node.entries().iter().map(flatten));
    format!("{}({}{inner})", entry.key, entry.node.scalar().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_survives_a_new_layout_but_not_a_new_price() {
        let plan = "prices:\r\n  models:\r\n    a: { input: 1 USD } # ours?\r\n    b:\r\n      input: 2 USD\r\n    c: { input: 3 USD }";
        let marks = BTreeMap::from([("a".to_owned(), Origin::Imported), ("b".to_owned(), Origin::Own)]);
        let marked = write_marks(plan, &marks);
        assert_eq!(read_marks(&marked), marks);
        assert_eq!(write_marks(&marked, &marks), marked);
        assert_eq!(write_marks(&marked, &BTreeMap::new()), plan);
        assert_eq!(read_marks(&marked.replace("{ input: 1 USD }", "{input: \"1 USD\"}")), marks);
        assert_eq!(read_marks(&marked.replace("1 USD", "0.90 USD"))["a"], Origin::Own);
    }

    #[test]
    fn the_first_plan_marks_its_listed_prices() {
        let marks = read_marks(include_str!("../../plans/up.yaml"));
        assert!(marks.len() > 200 && marks.values().all(|origin| *origin == Origin::Imported), "{marks:?}");
    }
}
