//! Matches: which requests a route or a limit applies to.

use std::borrow::Cow;

use super::other_names::OtherNames;
use crate::command::Request;
use crate::ids::RouteName;

/// Which requests a route or a limit applies to. An absent part matches everything.
///
/// A pattern is a name, or a prefix followed by `*`, which matches any suffix. `\*` and `\\` stand for a `*` and a `\` of the
/// name itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Match {
    /// Patterns on the request's route name.
    pub route: Vec<String>,
    /// Patterns on the request's model. A request without a model matches only an absent part.
    pub model: Vec<String>,
    /// Patterns on the request's region.
    pub region: Vec<String>,
}

impl Match {
    /// Whether a request matches: every part that is present has a pattern that fits. Any name of the model may fit.
    pub fn matches(&self, request: &Request) -> bool {
        part_matches(&self.route, Some(request.route.as_str()))
            && self.takes_any_name(request.model.as_ref().map(|name| name.as_str()), &request.other_names)
            && part_matches(&self.region, request.region.as_ref().map(|name| name.as_str()))
    }

    /// Whether a request for this model can match.
    pub fn takes_model(&self, model: &str) -> bool {
        part_matches(&self.model, Some(model))
    }

    /// Whether a request can match whose model has this counted name and these other names.
    pub fn takes_any_name(&self, model: Option<&str>, other_names: &OtherNames) -> bool {
        part_matches(&self.model, model) || other_names.iter().any(|name| self.takes_model(name.as_str()))
    }
}

impl Match {
    /// Requests that name this route.
    pub(super) fn from_route(name: &RouteName) -> Match {
        Match { route: vec![pattern_of(name.as_str()).into_owned()], ..Match::default() }
    }

    /// False if no request fits both, by its route and its region. A model may fit them by different names.
    pub(crate) fn may_overlap(&self, other: &Match) -> bool {
        parts_overlap(&self.route, &other.route) && parts_overlap(&self.region, &other.region)
    }

    /// True only if every request that fits `other` fits this match too.
    pub(crate) fn contains(&self, other: &Match) -> bool {
        [(&self.route, &other.route), (&self.model, &other.model), (&self.region, &other.region)]
            .into_iter()
            .all(|(wide, narrow)| part_contains(wide, narrow))
    }

    /// Whether some request with this route can match.
    pub(super) fn takes_route(&self, route: &str) -> bool {
        part_matches(&self.route, Some(route))
    }
}

/// Whether one part of a match takes a name. An empty part takes everything.
pub fn part_matches(patterns: &[String], value: Option<&str>) -> bool {
    match value {
        _ if patterns.is_empty() => true,
        Some(value) => patterns.iter().any(|pattern| pattern_matches(pattern, value)),
        None => false,
    }
}

/// Whether every name that fits `narrow` fits `wide` too.
pub fn part_contains(wide: &[String], narrow: &[String]) -> bool {
    let is_contained = |pattern: &String| wide.iter().any(|wide| pattern_contains(wide, pattern));
    wide.is_empty() || (!narrow.is_empty() && narrow.iter().all(is_contained))
}

/// False if no name fits both parts.
pub fn parts_overlap(one: &[String], other: &[String]) -> bool {
    let overlap = |a: &str, b: &str| pattern_contains(a, b) || pattern_contains(b, a);
    one.is_empty() || other.is_empty() || one.iter().any(|a| other.iter().any(|b| overlap(a, b)))
}

/// Whether every name that fits `narrow` fits `wide` too.
fn pattern_contains(wide: &str, narrow: &str) -> bool {
    wide == narrow || wide.strip_suffix('*').is_some_and(|stem| is_pattern(wide) && narrow.starts_with(stem))
}

/// The pattern that fits only this name.
pub fn pattern_of(name: &str) -> Cow<'_, str> {
    if name.contains(['*', '\\']) {
        Cow::Owned(name.replace('\\', "\\\\").replace('*', "\\*"))
    } else {
        Cow::Borrowed(name)
    }
}

/// Whether a pattern fits.
pub fn pattern_matches(pattern: &str, value: &str) -> bool {
    let mut rest = value;
    let mut characters = pattern.chars();
    while let Some(next) = characters.next() {
        let wanted = match next {
            // An unescaped `*` occurs only at the end of a pattern.
            '*' => return true,
            '\\' => characters.next().unwrap_or(next),
            _ => next,
        };
        match rest.strip_prefix(wanted) {
            Some(after) => rest = after,
            None => return false,
        }
    }
    rest.is_empty()
}

/// Whether a pattern ends in a wildcard. `\*` is a `*` of the name itself.
pub fn is_pattern(key: &str) -> bool {
    key.strip_suffix('*')
        .is_some_and(|stem| stem.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_is_a_wildcard_unless_it_is_escaped() {
        for (pattern, value, fits) in [
            ("chat.*", "chat.generate", true),
            ("chat.*", "chat", false),
            ("*", "/api/v1/items", true),
            ("/api/*", "/api/v1/items", true),
            ("@cf/*", "@cf/meta/llama-3.1-8b-instruct", true),
            ("large", "larger", false),
            ("larger", "large", false),
            (r"all\*", "all*", true),
            (r"all\*", "all of it", false),
            (r"all\\*", r"all\x", true),
            (r"all\\*", "all*", false),
            (r"é\**", "é*x", true),
        ] {
            assert_eq!(pattern_matches(pattern, value), fits, "{pattern} {value}");
        }
    }

    #[test]
    fn the_pattern_of_a_name_fits_only_that_name() {
        for name in ["chat", "all*", r"a\b", r"a\*", r"\", "*"] {
            let pattern = pattern_of(name);
            assert!(pattern_matches(&pattern, name), "{name}");
            assert!(!pattern_matches(&pattern, &format!("{name}x")), "{name}");
        }
    }
}
