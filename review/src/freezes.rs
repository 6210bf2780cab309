//! Finds the freezes that a new plan ends. A freeze may name one route of the plan, and perhaps a label. It no longer stops
//! requests that go to another route or into a dry run, or that lose the label.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::v1;
use holdfast_proto::convert::labels::subject_flags;
use holdfast_proto::json::words::argument;
use holdfast_proto::ledger::ids::RouteName;
use holdfast_proto::ledger::plan::{Match, Plan, Rollout, pattern_of};

use super::requests::{EXAMPLES_MAX, Example, examples};

/// False: the freezes need not be read.
pub(super) fn may_end_freezes(before: &Plan, after: &Plan) -> bool {
    let old = before.routes.iter().map(|route| (&route.name, &route.matches, route.rollout));
    let new = after.routes.iter().map(|route| (&route.name, &route.matches, route.rollout));
    !old.eq(new) || before.labels != after.labels
}

/// A warning for each freeze that stops some requests under `before`, and no longer under `after`.
pub(super) fn describe_ended_freezes(
    freezes: &[v1::FreezeInForce],
    before: &Plan,
    after: &Plan,
) -> Vec<String> {
    let frozen: BTreeSet<(&str, String)> = freezes
        .iter()
        .filter_map(|freeze| freeze.scope.as_ref())
        .filter(|scope| scope.kind() == v1::FreezeKind::Unspecified)
        .map(|scope| (scope.route.as_str(), write_flags(scope)))
        .collect();
    // Thousands of freezes may differ only in the tenant or the user.
    let mut known_routes = BTreeMap::new();
    let mut warnings = describe_new_dry_runs(freezes, before, after);
    for freeze in freezes {
        let Some(scope) = freeze.scope.as_ref().filter(|scope| has_route(before, &scope.route)) else {
            continue;
        };
        let flags = write_flags(scope);
        let new_routes = known_routes
            .entry((&scope.route, &scope.model, &scope.region))
            .or_insert_with(|| find_new_routes(scope, before, after));
        let commands: Vec<String> = new_routes
            .iter()
            .filter(|route| {
                [route, RouteName::ALL].iter().all(|route| !frozen.contains(&(*route, flags.clone())))
            })
            .map(|route| format!("`holdfast route freeze {}{flags} --reason moved`", argument(route)))
            .collect();
        let lost_label = scope.labels.iter().find(|label| {
            before.source_of(&label.name).is_some_and(|source| after.source_of(&label.name) != Some(source))
        });
        let reason = if let Some(label) = lost_label {
            format!("the label {} is removed, or has another source", label.name)
        } else if !commands.is_empty() {
            format!(
                "requests move to another route. When the plan is active, stop them with {}",
                commands.join(" and ")
            )
        } else if new_routes.is_empty() && !has_route(after, &scope.route) {
            "the route is removed, and the freeze applies to no other route".to_owned()
        } else {
            continue;
        };
        warnings.push(format!(
            "lets requests avoid the freeze of{flags} on the route {:?}: {reason}",
            scope.route
        ));
    }
    warnings
}

/// A warning for each route on which a dry run begins, if a freeze covers it.
fn describe_new_dry_runs(freezes: &[v1::FreezeInForce], before: &Plan, after: &Plan) -> Vec<String> {
    let list_dry_runs = |plan: &Plan| -> BTreeSet<String> {
        let routes = plan.routes.iter().filter(|route| route.rollout != Rollout::Enforce);
        routes.map(|route| route.name.to_string()).collect()
    };
    let describe = |route: &String| {
        let mut scopes = freezes.iter().filter_map(|freeze| freeze.scope.as_ref());
        let flags = write_flags(scopes.find(|scope| scope.route == *route || scope.route == RouteName::ALL)?);
        Some(format!(
            "lets requests avoid all freezes and closes on the route {route:?}, such as that of{flags}: a dry run refuses nothing"
        ))
    };
    list_dry_runs(after).difference(&list_dry_runs(before)).filter_map(describe).collect()
}

fn has_route(plan: &Plan, name: &str) -> bool {
    name == RouteName::ALL || plan.routes.iter().any(|route| route.name.as_str() == name)
}

fn find_route<'a>(plan: &'a Plan, example: &Example) -> Option<&'a str> {
    plan.routes.iter().find(|route| example.fits(&route.matches)).map(|route| route.name.as_str())
}

/// The other routes of `after` that take requests which the freeze has stopped.
fn find_new_routes<'a>(scope: &v1::FreezeScope, before: &Plan, after: &'a Plan) -> BTreeSet<&'a str> {
    let only = |name: &Option<String>| Vec::from_iter(name.iter().map(|name| pattern_of(name).into_owned()));
    let frozen = Match { route: Vec::new(), model: only(&scope.model), region: only(&scope.region) };
    let route = before.routes.iter().filter(|route| route.name.as_str() == scope.route);
    let within: Vec<&Match> = route.map(|route| &route.matches).chain([&frozen]).collect();
    let apart: Vec<&Match> = before.routes.iter().chain(&after.routes).map(|route| &route.matches).collect();
    examples(&within, &apart)
        .take(EXAMPLES_MAX)
        .filter(|example| find_route(before, example) == Some(scope.route.as_str()))
        .filter_map(|example| find_route(after, &example))
        .filter(|name| *name != scope.route.as_str())
        .collect()
}

/// The flags of `route freeze` for this scope, each after a space.
fn write_flags(scope: &v1::FreezeScope) -> String {
    let v1::FreezeScope { tenant, user, model, region, labels, .. } = scope.clone();
    subject_flags(&v1::LimitSubject {
        tenant: Some(tenant),
        user,
        model,
        region,
        labels,
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const ALL: &str = "{ name: all, match: { route: '*' } }";
    const BIG: &str = "{ name: big, match: { route: '*', model: large } }";

    fn plan(routes: &str, more: &str) -> Plan {
        Plan::parse(&format!("schema: admissionBudget.v1\nroutes: [{routes}]\nlimits: {{}}\n{more}")).unwrap()
    }

    fn freeze(route: &str, model: Option<&str>) -> v1::FreezeInForce {
        let scope = v1::FreezeScope {
            tenant: "acme".into(),
            route: route.into(),
            model: model.map(Into::into),
            ..Default::default()
        };
        v1::FreezeInForce { scope: Some(scope), ..Default::default() }
    }

    #[test]
    fn a_freeze_ends_only_if_its_requests_reach_a_route_without_it() {
        let split = format!("{BIG}, {ALL}");
        for (freezes, routes, expected) in [
            (vec![freeze("all", None)], split.as_str(), Some("route freeze big --tenant acme --reason")),
            (vec![freeze("all", Some("large"))], split.as_str(), Some("big --tenant acme --model large")),
            (vec![freeze("all", Some("small"))], split.as_str(), None),
            (vec![freeze("all", None), freeze("big", None)], split.as_str(), None),
            (vec![freeze("all", None)], "{ name: any, match: { route: '*' } }", Some("route freeze any")),
            (vec![freeze("all", Some("small"))], BIG, Some("the route is removed")),
            (vec![freeze("gone", None)], BIG, None),
        ] {
            let warnings = describe_ended_freezes(&freezes, &plan(ALL, ""), &plan(routes, ""));
            assert_eq!(warnings.len(), usize::from(expected.is_some()), "{routes}: {warnings:?}");
            assert!(expected.is_none_or(|words| warnings[0].contains(words)), "{warnings:?}");
        }
    }

    #[test]
    fn a_freeze_ends_where_a_dry_run_begins() {
        let (enforced, dry) =
            (plan(ALL, ""), plan("{ name: all, match: { route: '*' }, rollout: shadow }", ""));
        assert!(may_end_freezes(&enforced, &dry));
        for (route, before, count) in
            [("*", &enforced, 1), ("all", &enforced, 1), ("gone", &enforced, 0), ("*", &dry, 0)]
        {
            let warnings =
                describe_ended_freezes(&[freeze(route, None), freeze(route, Some("large"))], before, &dry);
            assert_eq!(warnings.len(), count, "{route}: {warnings:?}");
        }
    }

    #[test]
    fn a_freeze_ends_with_its_label() {
        let mut labelled = freeze("all", None);
        labelled.scope.as_mut().unwrap().labels =
            vec![v1::Label { name: "job".into(), value: "night".into() }];
        let before = plan(ALL, "labels: { job: { from: credential } }\n");
        let after = plan(ALL, "");
        assert!(may_end_freezes(&before, &after));
        let warnings = describe_ended_freezes(&[labelled], &before, &after);
        assert!(warnings[0].contains("the label job is removed"), "{warnings:?}");
    }
}
