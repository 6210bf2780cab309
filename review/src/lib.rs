//! Finds mistakes in a plan that the parser accepts, such as a route that no request can reach.
//!
//! In the checks, `at` is the index of a route in the plan, and `keys` is the path to the YAML entry that a message
//! points to.
//!
//! `Plan::parse` also reads stored logs and snapshots, so it can never become stricter. These checks run only where a document
//! enters. [`edit`] changes a document for forms and commands.

mod amounts;
mod budgets;
pub mod edit;
pub mod effects;
mod freezes;
pub mod gains;
mod key_file;
mod labels;
mod model_edits;
mod money;
mod orphans;
mod price_conditions;
mod price_edits;
mod replacement;
mod requests;
mod shards;
mod shared;
mod tenants;
pub mod twins;
mod undoing;
mod upstreams;

use std::collections::BTreeMap;

use holdfast_proto::ledger::Unit;
use holdfast_proto::ledger::plan::{Limit, Match, Plan, PlanError, part_matches, pattern_matches};
use holdfast_yaml::{Limits, Node, read_strict};

pub use budgets::{about_new_key, above_a_wider_budget};
pub use key_file::{KEY_FILE_BYTES_MAX, KeyFile, KeyRow};
pub use orphans::describe_orphans;
pub use replacement::ReplacementWarnings;
use requests::Example;
pub use tenants::{if_there, unknown_tenant};

/// Most names that one warning lists.
const NAMED_MAX: usize = 5;

/// All problems of a plan document, including unknown time zones and routes that can never admit a request.
pub fn problems(document: &str) -> Vec<PlanError> {
    let parsed = Plan::parse_with_zones(document, &|zone| jiff::tz::TimeZone::get(zone).is_ok());
    match parsed {
        Ok(_) => Review::of(document).map(|review| review.problems()).unwrap_or_default(),
        Err(problems) => with_lookalikes(document, problems),
    }
}

/// Searches the lines with problems for lookalike characters, such as a non-breaking space. Adds these characters to the
/// problems.
pub fn with_lookalikes(document: &str, problems: Vec<PlanError>) -> Vec<PlanError> {
    let lines: Vec<&str> = document.lines().collect();
    let mut found = BTreeMap::new();
    for problem in &problems {
        // The parser reports wrong syntax where it gives up, which may be many lines later.
        let first = if problem.path == "document" { 1 } else { problem.line.max(1) };
        let read_code = |line: usize| {
            let text = lines.get(line - 1).copied().unwrap_or_default();
            if text.trim_start_matches(' ').starts_with('#') {
                ""
            } else {
                text.split(" #").next().unwrap_or_default()
            }
        };
        let mut nearest_first = (first..=problem.line).rev();
        let lookalike =
            nearest_first.find_map(|line| Some((line, holdfast_config::lookalike(read_code(line))?)));
        let has_colon = problem.path == "document" && has_second_colon(read_code(problem.line.max(1)));
        let colon = has_colon.then(|| (problem.line, "has a text with a colon; put it in quotes".to_owned()));
        for (line, why) in lookalike.into_iter().chain(colon) {
            found.insert(line, PlanError { line, path: "document".to_owned(), problem: why });
        }
    }
    let mut all: Vec<PlanError> = found.into_values().chain(problems).collect();
    all.sort_by_key(|problem| problem.line);
    all
}

/// Whether a line such as `key: some text` has a colon in its text, where YAML sees another key.
fn has_second_colon(line: &str) -> bool {
    let value = line.split_once(": ").map_or("", |(_, value)| value.trim());
    !line.contains(['{', '['])
        && !value.starts_with(['"', '\''])
        && (value.contains(": ") || value.ends_with(':'))
}

/// Whether a plan limits something else than models: it names its own unit, and has no prices.
pub fn is_for_ordinary_api(plan: &Plan) -> bool {
    plan.wording.unit_name.is_some() && plan.prices.is_none()
}

/// What some warnings must know about the gateways.
#[derive(Debug)]
pub struct GatewayFacts {
    /// The routes that they give to requests.
    pub routes: Vec<&'static str>,
    /// The options that a condition of a price can name.
    pub price_options: &'static [&'static str],
    /// The digest of their estimator.
    pub estimator_digest: String,
    /// Whether they serve a route that requires this estimator.
    pub satisfies_estimator: fn(&str) -> bool,
    /// The most tokens that a request books on a rate, if its route has no `execution_max`.
    pub used_tokens_max: u64,
}

/// A valid plan with the lines of its document.
#[derive(Debug)]
pub struct Review {
    root: Node,
    plan: Plan,
}

impl Review {
    /// `None`: the document is not a valid plan.
    pub fn of(document: &str) -> Option<Review> {
        let plan = Plan::parse(document).ok()?;
        Some(Review { root: read_strict(document, Limits::NONE).ok()?, plan })
    }

    /// Routes that can never admit a request, because earlier ones take all that they match.
    pub fn problems(&self) -> Vec<PlanError> {
        let routes = &self.plan.routes;
        let check_route = |at: usize| {
            let mut earlier_routes = Vec::new();
            for example in requests::examples(&[&routes[at].matches], &[]) {
                earlier_routes.push(routes[..at].iter().position(|earlier| example.fits(&earlier.matches))?);
            }
            earlier_routes.sort_unstable();
            earlier_routes.dedup();
            let name = |earlier_index: &usize| {
                format!(
                    "{:?} on line {}",
                    routes[*earlier_index].name.as_str(),
                    self.route_line(*earlier_index, &[])
                )
            };
            let earlier_routes = earlier_routes.iter().map(name).collect::<Vec<_>>().join(" and ");
            let problem = format!(
                "is never reached: all its requests go to {earlier_routes}. The first route that matches counts, so move this one up, or \
                 remove it"
            );
            Some(self.make_route_error(at, &[], problem))
        };
        (0..routes.len()).filter_map(check_route).collect()
    }

    /// What works only for some requests, or not as its author probably thinks. In the order of the lines.
    pub fn warnings(&self, gateways: &GatewayFacts) -> Vec<PlanError> {
        let mut all_warnings = self.without_currency();
        for at in 0..self.plan.routes.len() {
            all_warnings.extend(self.check_shortened_route(at, gateways));
            all_warnings.extend(self.check_estimator(at, gateways));
            all_warnings.extend(self.check_small_maxima(at));
            all_warnings.extend(self.check_missing_prices(at));
            all_warnings.extend(self.check_emergency_shards(at));
        }
        for limit in &self.plan.limits {
            all_warnings.extend(self.check_token_weights(limit));
            all_warnings.extend(self.check_bare_interval(limit));
            if limit.is_upstream_limit() {
                all_warnings.extend(self.check_small_burst(limit));
                continue;
            }
            all_warnings.extend(self.check_unused_limit(limit));
            all_warnings.extend(self.check_batch_blocking(limit));
            all_warnings.extend(self.check_shared_limit(limit, gateways.used_tokens_max));
            all_warnings.extend(self.check_wider_budgets(limit));
            all_warnings.extend(self.check_scope_labels(limit));
            all_warnings.extend(self.check_unmatched_patterns(limit));
        }
        all_warnings.extend(
            self.plan.labels.iter().filter_map(|(name, label)| self.check_missing_tenant_label(name, label)),
        );
        all_warnings.extend(self.check_model_spellings());
        all_warnings.extend(self.check_price_conditions(gateways.price_options));
        all_warnings.sort_by_key(|warning| warning.line);
        all_warnings
    }

    /// The side effects of replacing the plan `before` by this one.
    pub fn list_edit_warnings(&self, before: &Plan) -> Vec<PlanError> {
        let mut warnings = self.list_dates_left_behind(before);
        warnings.extend(self.list_prices_that_end(before));
        warnings.extend(self.check_counted_names(before));
        warnings
    }

    /// A route for `chat` takes no request for `chat.generate`. Nobody notices that if another route takes these.
    fn check_shortened_route(&self, at: usize, gateways: &GatewayFacts) -> Option<PlanError> {
        let takes =
            |matches: &Match, name: &str| matches.route.iter().any(|pattern| pattern_matches(pattern, name));
        let [name] = self.plan.routes[at].matches.route.as_slice() else { return None };
        let whole = gateways
            .routes
            .iter()
            .find(|route| route.split_once('.').is_some_and(|(first, _)| first == name))?;
        let other = self
            .plan
            .routes
            .iter()
            .find(|route| route.matches.route.is_empty() || takes(&route.matches, whole))?;
        let problem = format!(
            "takes only requests that name the route {name:?}. A gateway's requests name {whole:?}, and go to {:?}. \
             To take them, write `match: {{ route: \"{name}.*\" }}`",
            other.name.as_str()
        );
        (!is_for_ordinary_api(&self.plan)).then(|| self.make_route_error(at, &[], problem))
    }

    fn check_estimator(&self, at: usize, gateways: &GatewayFacts) -> Option<PlanError> {
        let wanted = self.plan.routes[at].estimator_digest.as_ref()?;
        let own = &gateways.estimator_digest;
        let problem =
            format!("gateways of this release have {own}, so they refuse every request of the route");
        (!(gateways.satisfies_estimator)(wanted)).then(|| self.make_route_error(at, &["estimator"], problem))
    }

    fn check_unused_limit(&self, limit: &Limit) -> Option<PlanError> {
        let is_used = (0..self.plan.routes.len()).any(|at| self.applies_on(at, limit));
        let problem = "never applies: no route takes a request that it matches".to_owned();
        (!is_used).then(|| self.make_limit_error(limit, &[], problem))
    }

    fn check_batch_blocking(&self, limit: &Limit) -> Option<PlanError> {
        if is_for_ordinary_api(&self.plan) {
            return None;
        }
        let counts = |route| {
            let fits = |matches: &Match| part_matches(&matches.route, Some(route));
            fits(&limit.matches) && self.plan.routes.iter().any(|route| fits(&route.matches))
        };
        let problem = "counts batches together with chats. A batch keeps its slot for hours, so batches can block all chats. Give this \
                       limit a `match` whose routes leave out batch.run";
        (limit.unit == Unit::Slots && counts("batch.run") && counts("chat.generate"))
            .then(|| self.make_limit_error(limit, &[], problem.to_owned()))
    }

    fn applies_on(&self, at: usize, limit: &Limit) -> bool {
        self.requests_of(at, Some(limit), &[]).next().is_some()
    }

    /// Examples of the requests that a route admits and that `limit` applies to. Each narrower pattern in `apart` gets
    /// its own example: see [`requests::examples`].
    fn requests_of(
        &self,
        at: usize,
        limit: Option<&Limit>,
        apart: &[&Match],
    ) -> impl Iterator<Item = Example> {
        let routes = &self.plan.routes;
        let within: Vec<&Match> =
            [&routes[at].matches].into_iter().chain(limit.map(|limit| &limit.matches)).collect();
        let counts_requests = limit.is_none_or(|limit| !limit.is_upstream_limit());
        requests::examples(&within, apart).take(requests::EXAMPLES_MAX).filter(move |example| {
            counts_requests && !routes[..at].iter().any(|earlier| example.fits(&earlier.matches))
        })
    }

    fn make_route_error(&self, at: usize, keys: &[&str], problem: String) -> PlanError {
        let path = keys.iter().fold(format!("routes[{at}]"), |path, key| format!("{path}.{key}"));
        PlanError { line: self.route_line(at, keys), path, problem }
    }

    fn make_limit_error(&self, limit: &Limit, keys: &[&str], problem: String) -> PlanError {
        let keys = [&["limits", limit.id.as_str()], keys].concat();
        PlanError { line: line(&self.root, &keys), path: keys.join("."), problem }
    }

    fn route_line(&self, at: usize, keys: &[&str]) -> usize {
        let route = self.root.entry("routes").and_then(|routes| routes.node.items().get(at));
        route.map_or(1, |route| line(route, keys))
    }
}

fn format_count(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// The first names in quotes, and how many more there are.
fn format_first_names(names: &[&str]) -> String {
    let more = (names.len() > NAMED_MAX).then(|| format!("and {} more", names.len() - NAMED_MAX));
    names.iter().take(NAMED_MAX).map(|name| format!("{name:?}")).chain(more).collect::<Vec<_>>().join(", ")
}

/// The line of the last of the keys that the document has.
fn line(mut node: &Node, keys: &[&str]) -> usize {
    let mut line = node.at.line;
    for key in keys {
        let Some(entry) = node.entry(key) else { break };
        line = entry.line;
        node = &entry.node;
    }
    line
}
