//! Matches the different names of one model, for `holdfast usage compare`. An API calls it
//! `claude-sonnet-4-5-20250929`, a caller `claude-sonnet-4-5`, and a console `Claude Sonnet 4.5`.
//!
//! All these names have the same *family*, `claude sonnet 4 5`: the words in lower case, with the numbers last and
//! without the date.

use std::collections::{BTreeMap, BTreeSet};

/// The model in a line item of OpenAI, such as `gpt-5, input`, `batch | gpt-5, output` or `gpt-image-1 text, input`.
pub(super) fn model_of_item(line_item: &str) -> &str {
    let name =
        line_item.split(',').next().and_then(|name| name.rsplit('|').next()).unwrap_or_default().trim();
    let kinds = [" text", " image", " audio"];
    kinds.iter().find_map(|kind| name.strip_suffix(kind)).unwrap_or(name).trim_matches('-')
}

/// The family of a name, and whether the name has a date.
fn split(name: &str) -> (String, bool) {
    let name = name.to_lowercase();
    let mut words: Vec<&str> = name.split([' ', '\u{a0}', '-', '.', '@']).collect();
    let is_number = |word: &str| word.bytes().all(|byte| byte.is_ascii_digit());
    let is_year =
        |word: &str, digits: usize| word.len() == digits && word.starts_with("20") && is_number(word);
    let (left_out, is_dated) = match words[..] {
        [_, .., date] if is_year(date, 8) => (1, true),
        [_, .., year, month, day] if is_year(year, 4) && is_number(month) && is_number(day) => (3, true),
        [_, .., "latest"] => (1, false),
        _ => (0, false),
    };
    words.truncate(words.len() - left_out);
    // Anthropic has the version both before and after the name, and calls version 4 also 4.0.
    words.sort_by_key(|word| is_number(word));
    words.pop_if(|word| *word == "0");
    (words.join(" "), is_dated)
}

/// What all names of a model have in common.
pub fn family(name: &str) -> String {
    split(name).0
}

/// Maps each model name to the name of its row in the comparison. `stated` are the provider's names, and `recorded`
/// those in Holdfast's usage record. A family shares one row, unless all its names have dates: then each has its own.
pub fn row_names<'a>(
    stated: &BTreeSet<&'a str>,
    recorded: impl Iterator<Item = &'a str>,
) -> BTreeMap<&'a str, &'a str> {
    let mut families: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for name in stated.iter().copied().chain(recorded) {
        families.entry(family(name)).or_default().insert(name);
    }
    let mut rows = BTreeMap::new();
    for names in families.values() {
        let dated_count = names.iter().filter(|name| split(name).1).count();
        // With several dates, only a name without a date can stand for the family. Among the candidates, prefer a
        // provider's name, then one with a date.
        let candidates = names.iter().filter(|name| dated_count < 2 || !split(name).1);
        let shared = candidates.max_by_key(|name| (stated.contains(*name), split(name).1));
        rows.extend(names.iter().map(|name| (*name, *shared.unwrap_or(name))));
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_share_a_row_only_if_a_name_leaves_the_version_open() {
        let (may, august) = ("gpt-4o-2024-05-13", "gpt-4o-2024-08-06");
        for (recorded, wanted) in
            [(august, [may, august]), ("gpt-4o", ["gpt-4o"; 2]), ("gpt-4o-mini", [may, august])]
        {
            let rows = row_names(&[may, august].into(), [recorded].into_iter());
            assert_eq!([rows[may], rows[august]], wanted);
        }
        assert_eq!(family("Claude Opus 4"), family("claude-opus-4-0"));
        assert_ne!(family("Claude Opus 4"), family("claude-opus-4-1@20250805"));
    }
}
