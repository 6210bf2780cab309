//! Makes example requests for the checks of a plan. Routes and limits select requests by patterns, which match
//! endlessly many names. A few examples represent all these requests, so a check needs to try only the examples.
//!
//! A pattern is a name or a prefix. So two patterns either have no name in common, or one covers the other. The example of a
//! prefix is the prefix and a character that no name has: only patterns that cover the whole prefix fit it.

use std::collections::BTreeSet;

use holdfast_proto::ledger::plan::{Match, part_matches};

/// Most examples for one question. Only a plan with hundreds of patterns in several parts has more.
pub const EXAMPLES_MAX: usize = 1 << 16;

/// Stands for the rest of any name.
const ANY: char = '\u{1}';

/// The names of a request.
pub struct Example {
    route: String,
    /// `None`: the request names no model. Only a match without models fits it.
    pub model: Option<String>,
    region: Option<String>,
}

impl Example {
    /// Whether the match takes this request, and so all that it stands for.
    pub fn fits(&self, matches: &Match) -> bool {
        part_matches(&matches.route, Some(&self.route))
            && part_matches(&matches.model, self.model.as_deref())
            && part_matches(&matches.region, self.region.as_deref())
    }
}

/// Examples of the requests that all of `within` match. They include one for each narrower pattern of `apart`.
pub fn examples(within: &[&Match], apart: &[&Match]) -> impl Iterator<Item = Example> + use<> {
    let names = |part: fn(&Match) -> &[String], widest: Option<String>| -> Vec<Option<String>> {
        let patterns = within.iter().chain(apart).flat_map(|matches| part(matches));
        let names: BTreeSet<_> = patterns.map(|pattern| Some(name_of(pattern))).chain([widest]).collect();
        let fits =
            |name: &Option<String>| within.iter().all(|matches| part_matches(part(matches), name.as_deref()));
        names.into_iter().filter(fits).collect()
    };
    let routes = names(|matches| &matches.route, Some(ANY.to_string()));
    let models = names(|matches| &matches.model, None);
    let regions = names(|matches| &matches.region, None);
    // Every combination of a route, a model and a region.
    (0..routes.len() * models.len() * regions.len()).map(move |at| Example {
        route: routes[at % routes.len()].clone().unwrap_or_default(),
        model: models[at / routes.len() % models.len()].clone(),
        region: regions[at / routes.len() / models.len()].clone(),
    })
}

/// The example of a pattern.
pub fn name_of(pattern: &str) -> String {
    let mut name = String::new();
    let mut characters = pattern.chars();
    while let Some(next) = characters.next() {
        name.push(match next {
            '*' => ANY,
            '\\' => characters.next().unwrap_or(next),
            _ => next,
        });
    }
    name
}

/// The prefix that an example stands for. `None`: it is one name.
pub fn prefix_of(name: &str) -> Option<&str> {
    name.strip_suffix(ANY)
}
