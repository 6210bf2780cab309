//! The `routes` of a plan.

use std::collections::BTreeMap;

use super::gateway::{read_degrade, read_on_unavailable};
use super::matching::read_match;
use super::reader::{Fields, PlanNode, Problems, shorten};
use super::scalars::{read_amounts, read_duration_ms, read_integer, read_name, read_percent};
use crate::ids::RouteName;
use crate::limits::{
    CORRECTION_WINDOW_MS, CORRECTION_WINDOW_MS_MAX, DURATION_MS_MAX, HOLD_TTL_MS, HOLD_TTL_MS_MAX,
    ROUTES_PER_PLAN_MAX, SHARD_SHARE_PERCENT, SHARD_TTL_MS, USAGE_DEADLINE_MS, USAGE_DEADLINE_MS_MAX,
};
use crate::plan::route::NEVER_MS;
use crate::plan::{Emergency, Match, Rollout, RolloutBy, Route};
use crate::rules::{EMERGENCY_SHARDS, MIN_TOKENS, SETTLED_UNKNOWNS, UNKNOWN_USAGE_ENDS};
use crate::unit::{Amounts, Unit};

const KEYS: [&str; 18] = [
    "name",
    "match",
    "estimator",
    "reservation_max",
    "hold_ttl",
    "hold_ttl_max",
    "usage_deadline",
    "usage_deadline_max",
    "settle_unknown_after",
    "correction_window",
    "priority",
    "debt_max",
    "execution_max",
    "rollout",
    "degrade",
    "min_tokens",
    "on_unavailable",
    "emergency",
];

/// Reads the list of routes. The first route that matches a request admits it.
pub(super) fn read_routes(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    currency: Option<&str>,
) -> Vec<Route> {
    if !node.is_list() {
        node.complain(problems, format!("must be a list of routes, is {}", node.describe()));
        return Vec::new();
    }
    let items = node.items();
    if items.is_empty() {
        node.complain(problems, "is an empty list; without a route nothing is admitted");
    }
    if items.len() > ROUTES_PER_PLAN_MAX {
        node.complain(
            problems,
            format!("has {} routes; at most {ROUTES_PER_PLAN_MAX} are possible", items.len()),
        );
        return Vec::new();
    }

    // Each route needs its own name, and none may follow a route that matches every request.
    let mut lines_by_name = BTreeMap::new();
    let mut catch_all_line: Option<usize> = None;
    let mut routes = Vec::new();
    for item in &items {
        let Some(route) = read_route(item, problems, currency) else { continue };
        if let Some(first) = lines_by_name.insert(route.name.clone(), item.line()) {
            item.complain(
                problems,
                format!("has the name {:?} of the route on line {first}", route.name.as_str()),
            );
        }
        match catch_all_line {
            Some(line) => item
                .complain(problems, format!("is never reached: the route on line {line} takes everything")),
            None if matches_everything(&route.matches) => catch_all_line = Some(item.line()),
            None => {}
        }
        routes.push(route);
    }
    routes
}

fn matches_everything(matches: &Match) -> bool {
    let any_route = matches.route.is_empty() || matches.route.iter().any(|pattern| pattern == "*");
    any_route && matches.model.is_empty() && matches.region.is_empty()
}

fn read_route(node: &PlanNode<'_>, problems: &mut Problems, currency: Option<&str>) -> Option<Route> {
    let fields = node.fields(problems, &KEYS);
    let name = fields
        .require(problems, "name")
        .and_then(|node| read_name::<RouteName>(node, problems, "the route's name"));
    let matches = fields.get("match").map(|node| read_match(node, problems));
    let estimator_digest = fields.get("estimator").and_then(|node| read_digest(node, problems));

    // `least` is the smallest amount that the key allows.
    let mut amounts = |key, least| match fields.get(key) {
        Some(node) => read_amounts(node, problems, least, currency),
        None => Amounts::NONE,
    };
    let reservation_max = amounts("reservation_max", 1);
    let debt_max = amounts("debt_max", 0);
    let execution_max = amounts("execution_max", 1);

    // The times in a reservation's life.
    let (hold_ttl_ms, hold_ttl_ms_max) = read_duration_and_max(
        &fields,
        problems,
        ("hold_ttl", "hold_ttl_max"),
        (HOLD_TTL_MS, HOLD_TTL_MS_MAX),
    );
    let (usage_deadline_ms, usage_deadline_ms_max) = read_duration_and_max(
        &fields,
        problems,
        ("usage_deadline", "usage_deadline_max"),
        (USAGE_DEADLINE_MS, USAGE_DEADLINE_MS_MAX),
    );
    let correction_window_ms = fields
        .get("correction_window")
        .and_then(|node| read_duration_ms(node, problems, 1, CORRECTION_WINDOW_MS_MAX))
        .unwrap_or(CORRECTION_WINDOW_MS);
    let settle_unknown_after_ms =
        fields.get_since(problems, "settle_unknown_after", UNKNOWN_USAGE_ENDS).and_then(|node| {
            if node.is_word("never") {
                return fields
                    .get_since(problems, "settle_unknown_after", SETTLED_UNKNOWNS)
                    .map(|_| NEVER_MS);
            }
            read_duration_ms(node, problems, 1, DURATION_MS_MAX)
        });

    // How requests are admitted, also when a budget is low or the ledger is unavailable.
    let priority =
        fields.get("priority").and_then(|node| read_integer(node, problems, 0, u64::from(u32::MAX)));
    let rollout = fields.get("rollout").and_then(|node| read_rollout(node, problems)).unwrap_or_default();
    let degrade = fields.get("degrade").map(|node| read_degrade(node, problems)).unwrap_or_default();
    let min_tokens = fields
        .get_since(problems, "min_tokens", MIN_TOKENS)
        .and_then(|node| read_integer(node, problems, 0, u64::from(u32::MAX)));
    let on_unavailable =
        fields.get("on_unavailable").and_then(|node| read_on_unavailable(node, problems)).unwrap_or_default();
    let emergency = fields.get("emergency").and_then(|node| read_emergency(node, problems, currency));

    // A bad name ends the reading only here, so that the problems of the other keys are reported too.
    let name = name?;
    problems.note_name("route", name.as_str());
    let matches = matches.unwrap_or_else(|| Match::from_route(&name));
    Some(Route {
        name,
        matches,
        estimator_digest,
        reservation_max,
        hold_ttl_ms,
        hold_ttl_ms_max,
        usage_deadline_ms,
        usage_deadline_ms_max,
        settle_unknown_after_ms,
        correction_window_ms,
        priority: priority.and_then(|priority| u32::try_from(priority).ok()).unwrap_or(0),
        debt_max,
        execution_max,
        rollout,
        degrade,
        min_tokens,
        on_unavailable,
        emergency,
    })
}

/// Reads a duration and the longest one that a caller may ask for, which must not be shorter.
fn read_duration_and_max(
    fields: &Fields<'_>,
    problems: &mut Problems,
    (key, key_max): (&str, &str),
    (default, default_max): (u64, u64),
) -> (u64, u64) {
    // Outer `None`: the key is absent. Inner `None`: its value is invalid. If only one key is given, the default of the
    // other is adjusted so that the two fit together.
    let given = fields.get(key).map(|node| read_duration_ms(node, problems, 1, DURATION_MS_MAX));
    let given_max = fields.get(key_max).map(|node| read_duration_ms(node, problems, 1, DURATION_MS_MAX));
    let longest = match given_max {
        Some(longest) => longest,
        None => Some(default_max.max(given.flatten().unwrap_or(default))),
    };
    let usual = given.unwrap_or_else(|| Some(default.min(longest.unwrap_or(default))));
    if let (Some(usual), Some(longest), Some(node)) = (usual, longest, fields.get(key_max))
        && usual > longest
    {
        node.complain(problems, format!("is {longest} ms, less than {key:?} with {usual} ms"));
    }
    (usual.unwrap_or(default), longest.unwrap_or(default_max))
}

fn read_digest(node: &PlanNode<'_>, problems: &mut Problems) -> Option<String> {
    let (text, _) = node.scalar(problems, "a digest, sha256: and 64 hexadecimal digits")?;
    let hex = text.strip_prefix("sha256:").unwrap_or("");
    if hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte)) {
        return Some(text.to_owned());
    }
    let shown = shorten(text);
    node.complain(
        problems,
        format!("is {shown:?}; a digest is sha256: and 64 hexadecimal digits in lower case"),
    );
    None
}

fn read_rollout(node: &PlanNode<'_>, problems: &mut Problems) -> Option<Rollout> {
    if node.is_map() {
        let fields = node.fields(problems, &["percent", "by"]);
        let percent = fields.require(problems, "percent").and_then(|node| read_percent(node, problems, 0));
        let by = match fields.get("by") {
            Some(node) => read_rollout_by(node, problems),
            None => Some(RolloutBy::default()),
        };
        return Some(Rollout::Percent { percent: percent?, by: by? });
    }
    let wanted = "enforce, shadow or a percentage such as 5%";
    match node.scalar(problems, wanted)? {
        ("enforce", _) => Some(Rollout::Enforce),
        ("shadow", _) => Some(Rollout::Shadow),
        (text, false) if text.ends_with('%') => {
            let by = RolloutBy::default();
            read_percent(node, problems, 0).map(|percent| Rollout::Percent { percent, by })
        }
        (text, _) => {
            let hint = problems.hint(text, ["enforce", "shadow"]);
            node.complain(problems, format!("must be {wanted}, is {:?}{hint}", shorten(text)));
            None
        }
    }
}

fn read_rollout_by(node: &PlanNode<'_>, problems: &mut Problems) -> Option<RolloutBy> {
    match node.scalar(problems, "tenant or user")? {
        ("tenant", _) => Some(RolloutBy::Tenant),
        ("user", _) => Some(RolloutBy::User),
        (text, _) => {
            let hint = problems.hint(text, ["tenant", "user"]);
            node.complain(problems, format!("must be tenant or user, is {:?}{hint}", shorten(text)));
            None
        }
    }
}

fn read_emergency(node: &PlanNode<'_>, problems: &mut Problems, currency: Option<&str>) -> Option<Emergency> {
    let fields = node.fields(problems, &["per_gateway_max", "total_max", "per_user_max", "ttl", "share"]);
    let mut amounts =
        |key| fields.require(problems, key).map(|node| read_amounts(node, problems, 1, currency));
    let per_gateway_max = amounts("per_gateway_max");
    let total_max = amounts("total_max");
    let per_user_max = fields.get("per_user_max").map(|node| read_amounts(node, problems, 1, currency));
    let ttl_ms = match fields.get("ttl") {
        Some(node) => read_duration_ms(node, problems, 1_000, DURATION_MS_MAX)?,
        None => SHARD_TTL_MS,
    };
    let share_percent = match fields.get_since(problems, "share", EMERGENCY_SHARDS) {
        Some(node) => read_percent(node, problems, 1)?,
        None => SHARD_SHARE_PERCENT,
    };
    let per_gateway_max = per_gateway_max?;
    let total_max = total_max?;
    for unit in Unit::ALL {
        match (per_gateway_max.get(unit), total_max.get(unit)) {
            (Some(each), Some(total)) if each > total => {
                node.complain(
                    problems,
                    format!("gives one gateway {each} {unit}, more than all together ({total})"),
                );
            }
            (Some(_), None) => {
                node.complain(problems, format!("bounds {unit} in per_gateway_max but not in total_max"))
            }
            _ => {}
        }
    }
    let per_user_max = per_user_max.unwrap_or_default();
    Some(Emergency { per_gateway_max, total_max, per_user_max, ttl_ms, share_percent })
}
