//! The shorter forms of a model's name. `us.anthropic.claude-haiku-4-5-20251001-v1:0` has the form `claude-haiku-4-5`, among others.

use holdfast_proto::ledger::plan::pattern_matches;

/// The ways in which providers write a date, the longest first. `C` is a year with four digits, and `Y` one with two. `N` is the
/// number of a snapshot, such as Google's `001`.
const DATE_SHAPES: [&str; 8] = ["C-M-D", "CMD", "M-C", "YMD", "M-D", "MD", "YM", "N"];

/// Only the last prefixes of a name begin a form. This bounds the work for a name that a caller has invented.
const PREFIXES_MAX: usize = 8;

/// A name, and what remains of it without prefixes and endings. Each form reaches from one of `starts` to one of `ends`.
#[derive(Debug)]
pub struct NameForms {
    lower_case: String,
    starts: Vec<usize>,
    ends: Vec<usize>,
}

impl NameForms {
    /// A name with unusual characters has no shorter form, since a server may read `cheap:x,dear` as a list of models.
    pub fn new(name: &str) -> NameForms {
        let lower_case = name.to_ascii_lowercase();
        let is_usual = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-:@/".contains(&byte));
        if !is_usual {
            return NameForms { lower_case, starts: vec![0], ends: vec![name.len()] };
        }
        NameForms { starts: find_starts(&lower_case), ends: find_ends(&lower_case), lower_case }
    }

    /// Whether one of the forms is this name. Case is ignored, and `4.5` equals `4-5`.
    pub fn contains(&self, name: &str) -> bool {
        let is_at = |start: &usize| {
            let end = start + name.len();
            self.ends.contains(&end)
                && is_same_name(&self.lower_case.as_bytes()[*start..end], name.as_bytes())
        };
        !name.is_empty() && self.starts.iter().any(is_at)
    }

    /// Whether a pattern that ends in `*` fits one of the forms. Case is ignored.
    pub fn fits(&self, pattern: &str) -> bool {
        let pattern = pattern.to_ascii_lowercase();
        self.starts.iter().any(|start| pattern_matches(&pattern, &self.lower_case[*start..]))
    }
}

/// Compares two names of equal length. Ignores case, and treats `.`, `-` and `@` as equal before a digit.
fn is_same_name(one: &[u8], other: &[u8]) -> bool {
    let is_separator = |byte: u8| b".-@".contains(&byte);
    one.iter().zip(other).enumerate().all(|(at, (left, right))| {
        let is_before_number = || one.get(at + 1).is_some_and(u8::is_ascii_digit);
        left.eq_ignore_ascii_case(right)
            || (is_separator(*left) && is_separator(*right) && is_before_number())
    })
}

/// The beginning of the name, and the offsets after prefixes such as `openai/` and `us.anthropic.`.
fn find_starts(name: &str) -> Vec<usize> {
    let mut after_prefixes: Vec<usize> = name.match_indices('/').map(|(at, _)| at + 1).collect();
    let mut start = after_prefixes.last().copied().unwrap_or(0);
    while let Some((vendor, rest)) = name[start..].split_once('.')
        && rest.starts_with(|first: char| first.is_ascii_alphabetic())
    {
        start += vendor.len() + 1;
        after_prefixes.push(start);
    }
    // Text with `:` or `@` is not a prefix: in `dear@preset/cheap`, the model is `dear`. The exceptions are Bedrock's
    // ARNs and Cloudflare's leading `@cf/`.
    let is_prefix = |end: &usize| name.starts_with("arn:") || !name[1..*end].contains([':', '@']);
    let last = after_prefixes.into_iter().filter(is_prefix).rev().take(PREFIXES_MAX);
    std::iter::once(0).chain(last).collect()
}

/// The end of the name, and the offsets before its endings.
fn find_ends(name: &str) -> Vec<usize> {
    let strip_ending = |end: &usize| {
        let (form, removed) = name.split_at(*end);
        let shorter = strip_date(form)
            .or_else(|| form.strip_suffix("-latest"))
            .or_else(|| strip_version(form, removed))
            .or_else(|| strip_variant(form));
        shorter.map(str::len).filter(|length| *length > 0)
    };
    std::iter::successors(Some(name.len()), strip_ending).collect()
}

/// A name without the date at its end. `None` if it has no date.
pub fn strip_date(name: &str) -> Option<&str> {
    let strip = |shape: &str| shape.chars().rev().try_fold(name, strip_date_part)?.strip_suffix(['-', '@']);
    DATE_SHAPES.into_iter().find_map(strip).filter(|plain| !plain.is_empty())
}

/// Removes one part of a date from the end of a text. `part` is a character of [`DATE_SHAPES`].
fn strip_date_part(text: &str, part: char) -> Option<&str> {
    let (digits, range) = match part {
        'C' => (4, 2000..=2099),
        'Y' => (2, 23..=39),
        'M' => (2, 1..=12),
        'D' => (2, 1..=31),
        'N' => (3, 1..=9),
        separator => return text.strip_suffix(separator),
    };
    let (before, number) = text.split_at_checked(text.len().checked_sub(digits)?)?;
    let is_number = number.bytes().all(|byte| byte.is_ascii_digit());
    (is_number && range.contains(&number.parse::<u32>().ok()?)).then_some(before)
}

/// Removes `-v1`. A later version is another model, such as `deepseek-v3`, except in Bedrock's `-v2:0`.
fn strip_version<'a>(form: &'a str, removed: &str) -> Option<&'a str> {
    let (before, version) = form.rsplit_once("-v")?;
    let is_of_bedrock =
        version.len() == 1 && version.as_bytes()[0].is_ascii_digit() && removed.starts_with(":0");
    (version == "1" || is_of_bedrock).then_some(before)
}

/// Removes a variant such as `:nitro` or `@default`. A size such as Ollama's `:70b` names another model, so it stays.
fn strip_variant(form: &str) -> Option<&str> {
    let (before, variant) = form.rsplit_once([':', '@'])?;
    (!variant.contains('/') && !variant.split(['-', '_']).any(is_size)).then_some(before)
}

/// Whether a word counts parameters: `70b`, `0.5b`, `270m`, `8x7b` or `e4b`.
fn is_size(word: &str) -> bool {
    let number = word.strip_suffix(['b', 'm', 't']).unwrap_or_default().trim_start_matches('e');
    number.starts_with(|first: char| first.is_ascii_digit())
        && number.bytes().all(|byte| byte.is_ascii_digit() || b".x".contains(&byte))
}
