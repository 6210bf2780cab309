//! Rebuilds a request from its receipt. A gateway needs this to report the usage of a request that it has not seen
//! itself.

use std::str::FromStr;

use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::{LabelSource, pattern_matches};

use crate::admission::engine::policy::Policy;
use crate::{Amounts, FieldError, Receipt};

/// Builds a request that matches the same route of the plan as the original request did.
///
/// A receipt has only the name of that route, and neither model nor region. So the route's patterns serve as names: a pattern matches
/// its own text. Of several patterns, those win whose limits are closest to the receipt's.
pub(super) fn rebuild_request(receipt: &Receipt, policy: &Policy) -> Result<Request, FieldError> {
    let subject = &receipt.hold.subject;
    let plan = policy.plan();
    let sent_labels = receipt.hold.labels.filter(|name| plan.source_of(name) != Some(LabelSource::Tenant));
    let mut base_request = Request {
        tenant: subject.tenant.clone(),
        user: subject.user.clone(),
        route: subject.route.clone(),
        model: None,
        other_names: Default::default(),
        region: None,
        labels: plan.sort_labels(&sent_labels),
        amounts: receipt.reserved,
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    };
    let Some(route) = plan.route(&subject.route) else { return Ok(base_request) };
    let patterns = &route.matches;
    if !patterns.route.iter().any(|pattern| pattern_matches(pattern, subject.route.as_str())) {
        base_request.route = list_names(&patterns.route).flatten().next().unwrap_or(base_request.route);
    }

    // Make one candidate for each combination of a model and a region of the route.
    let pairs = list_names(&patterns.model)
        .flat_map(|model| list_names(&patterns.region).map(move |region| (model.clone(), region)));
    let candidates = pairs.map(|(model, region)| Request { model, region, ..base_request.clone() });
    // Count the limits that apply to only one of the candidate and the original.
    let count_differences = |request: &Request| {
        let is_held = |id| receipt.hold.legs.iter().any(|leg| &leg.limit == id);
        plan.limits.iter().filter(|limit| limit.applies_to(request) != is_held(&limit.id)).count()
    };
    let on_route =
        candidates.filter(|request| plan.route_for(request).is_some_and(|taken| taken.name == route.name));
    on_route
        .min_by_key(count_differences)
        .ok_or_else(|| FieldError::new("route", "cannot be reached with the names in the receipt"))
}

/// No name, and then each pattern as a name.
fn list_names<T: FromStr>(patterns: &[String]) -> impl Iterator<Item = Option<T>> {
    std::iter::once(None).chain(patterns.iter().map(|pattern| pattern.parse().ok()))
}
