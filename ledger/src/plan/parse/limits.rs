//! The `limits` of a plan.

use std::collections::BTreeMap;

use super::ZoneData;
use super::capacity::{check_upstream_limit, read_counts, read_wait_max_ms};
use super::labels::DeclaredLabels;
use super::matching::read_limit_match;
use super::reader::{Fields, PlanNode, Problems, shorten};
use super::rules::read_rule;
use super::scalars::{read_amount, read_percent, read_word};
use super::wording::read_unit;
use crate::ids::LimitId;
use crate::labels::KEY;
use crate::limits::{LIMITS_PER_PLAN_MAX, NOTIFY_THRESHOLDS_MAX};
use crate::plan::{LabelSource, Ladder, Level, Limit, Notify, Period, Scope, Shape};
use crate::rules::{ALERT_AMOUNTS, LABELS, Need};
use crate::unit::Unit;

const KEYS: [&str; 10] = [
    "unit",
    "scope",
    "match",
    "bucket",
    "period",
    "concurrency",
    "ladder",
    "overdraft_max",
    "wait_max",
    "counts",
];

/// Reads the mapping of limits. `None`: the limit is declared but has an error, which is reported there.
pub(super) fn read_limits(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    currency: Option<&str>,
    zones: &ZoneData<'_>,
    declared: &DeclaredLabels,
) -> BTreeMap<LimitId, Option<Limit>> {
    let mut limits = BTreeMap::new();
    let entries = node.entries(problems, "a mapping from limit ids to limits");
    if entries.len() > LIMITS_PER_PLAN_MAX {
        let count = entries.len();
        node.complain(problems, format!("has {count} limits; at most {LIMITS_PER_PLAN_MAX} are possible"));
        return limits;
    }
    for (entry, node) in entries {
        match entry.key.parse::<LimitId>() {
            Ok(id) => {
                let limit = read_limit(&node, problems, id.clone(), currency, zones, declared);
                limits.insert(id, limit);
            }
            Err(error) => problems.add(entry.line, node.path, format!("is not a valid limit id: it {error}")),
        }
    }
    limits
}

fn read_limit(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    id: LimitId,
    currency: Option<&str>,
    zones: &ZoneData<'_>,
    declared: &DeclaredLabels,
) -> Option<Limit> {
    let fields = node.fields(problems, &KEYS);
    let unit = fields.require(problems, "unit").and_then(|node| read_unit(node, problems));
    let scope = fields.require(problems, "scope").and_then(|node| read_scope(node, problems, declared));
    let (matches, audience, target) =
        fields.get("match").map(|node| read_limit_match(node, problems, declared)).unwrap_or_default();
    if unit == Some(Unit::Micros) && currency.is_none() {
        node.complain(problems, "counts money (micros), but the plan has no \"currency\"");
    }
    let rule = read_rule(&fields, problems, unit, currency, zones);
    let shape = rule.as_ref().map(|(shape, _)| shape);
    let stated_wait_max_ms = read_wait_max_ms(&fields, problems);
    let counts = read_counts(&fields, problems, &target, unit, shape);
    let ladder = read_ladder(&fields, problems, shape);
    let overdraft_max = match (fields.get("overdraft_max"), unit) {
        (Some(node), Some(unit)) => Some(read_amount(node, problems, unit, currency)?),
        _ => None,
    };
    let (shape, rule) = rule?;
    let (scope, labels) = scope?;
    let limit = Limit {
        id,
        unit: unit?,
        scope,
        target,
        matches,
        labels,
        audience,
        shape,
        rule,
        ladder,
        overdraft_max,
        stated_wait_max_ms,
        counts,
    };
    if limit.is_anchored() && scope.level == Level::Global {
        node.complain(problems, "has starts_on: anchor, which needs a scope with tenant");
    }
    if limit.is_upstream_limit() {
        check_upstream_limit(&fields, problems, &limit);
    }
    Some(limit)
}

/// `global`, `tenant`, `tenant+user` or a label from the tenant, each with any of `+route`, `+model`, `+region` and further labels;
/// `user` is short for `tenant+user`. Returns the labels sorted.
fn read_scope(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    declared: &DeclaredLabels,
) -> Option<(Scope, Vec<String>)> {
    let wanted = if declared.is_empty() {
        "global, tenant or tenant+user, with any of +route, +model, +region"
    } else {
        "global, tenant, tenant+user or a label from the tenant, with any of +route, +model, +region and +LABEL"
    };
    let (text, _) = node.scalar(problems, wanted)?;
    let mut scope = Scope::default();
    let mut labels = Vec::new();
    let mut earlier_words = Vec::new();
    for (position, word) in text.split('+').map(str::trim).enumerate() {
        // The position of a word matters: the level comes first. No word may appear twice.
        let is_valid = match (position, word) {
            (0, "global") => true,
            (0, "tenant") => {
                scope.level = Level::Tenant;
                true
            }
            (0, "user") => {
                scope.level = Level::User;
                true
            }
            (1, "user") if scope.level == Level::Tenant => {
                scope.level = Level::User;
                true
            }
            (1.., "route") => set_once(&mut scope.route),
            (1.., "model") => set_once(&mut scope.model),
            (1.., "region") => set_once(&mut scope.region),
            _ if (word == KEY || declared.contains_key(word)) && !earlier_words.contains(&word) => {
                labels.push(word.to_owned());
                true
            }
            _ => false,
        };
        if !is_valid {
            let words = ["global", "tenant", "user", "route", "model", "region", KEY];
            let hint = problems.hint(word, words.into_iter().chain(declared.keys().map(String::as_str)));
            let hint = if earlier_words.contains(&word) { "; it appears twice".to_owned() } else { hint };
            node.complain(problems, format!("must be {wanted}, is {:?}{hint}", shorten(text)));
            return None;
        }
        earlier_words.push(word);
    }
    labels.sort();
    check_scope_labels(node, problems, declared, scope.level, &labels);
    Some((scope, labels))
}

/// Checks that each label fits the level of the scope, and records the rules version that labels need.
fn check_scope_labels(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    declared: &DeclaredLabels,
    level: Level,
    labels: &[String],
) {
    for name in labels {
        problems
            .needs
            .add(Need { rules_version: LABELS, what: format!("the label {name} in {}", node.path).into() });
        let is_tenant_label = declared.get(name).is_some_and(|label| label.source == LabelSource::Tenant);
        match (level, is_tenant_label) {
            (Level::Global, false) => {
                let problem =
                    format!("has the label {name}, which stands only below a tenant; write tenant+{name}");
                node.complain(problems, problem);
            }
            (Level::Tenant | Level::User, true) => {
                let problem = format!(
                    "has the label {name}, which is the same for a whole tenant; write {name} alone for a limit of each group"
                );
                node.complain(problems, problem);
            }
            _ => {}
        }
    }
}

/// Sets the flag. Returns false if it was set already.
fn set_once(flag: &mut bool) -> bool {
    !std::mem::replace(flag, true)
}

/// `none`, or `{alert: 80%, degrade: 95%, notify: [50%, forecast]}`. Period limits have a ladder by default.
fn read_ladder(fields: &Fields<'_>, problems: &mut Problems, shape: Option<&Shape>) -> Option<Ladder> {
    let Some(node) = fields.get("ladder") else {
        return matches!(shape, Some(Shape::Period { .. })).then(Ladder::default);
    };
    if !node.is_map() {
        read_word(node, problems, &["none"]);
        return None;
    }
    if let Some(Shape::Bucket { .. }) = shape {
        node.complain(problems, "does not apply to a bucket, which has no total");
    }
    let inner = node.fields(problems, &["alert", "degrade", "notify"]);
    let notify = inner.get_since(problems, "notify", ALERT_AMOUNTS);
    let notify = notify.and_then(|node| read_notify(node, problems, shape)).unwrap_or_default();
    let mut percent =
        |key, default| inner.get(key).map_or(Some(default), |node| read_percent(node, problems, 1));
    let usual = Ladder::default();
    let alert = percent("alert", usual.alert_percent);
    let degrade = percent("degrade", usual.degrade_percent);
    let alert_percent = alert?;
    let degrade_percent = degrade?;
    if alert_percent > degrade_percent {
        node.complain(problems, format!("has alert {alert_percent}% above degrade {degrade_percent}%"));
    }
    Some(Ladder { alert_percent, degrade_percent, notify })
}

/// A list of percentages and the word `forecast`.
fn read_notify(node: &PlanNode<'_>, problems: &mut Problems, shape: Option<&Shape>) -> Option<Notify> {
    const WANTED: &str = "a percentage such as 50%, or forecast";
    let ends = |shape: &Shape| shape.calendar().is_some_and(|calendar| calendar.period != Period::Lifetime);
    let mut percents = Vec::new();
    let mut forecast = false;
    for item in node.items() {
        match item.scalar(problems, WANTED) {
            Some(("forecast", _)) if shape.is_none_or(ends) => forecast = true,
            Some(("forecast", _)) => item.complain(problems, "is forecast, which needs a period that ends"),
            Some((text, _)) if text.starts_with(|first: char| first.is_ascii_digit()) => {
                percents.extend(read_percent(&item, problems, 1));
            }
            Some((text, _)) => item.complain(problems, format!("must be {WANTED}, is {:?}", shorten(text))),
            None => {}
        }
    }
    let notify = Notify::new(percents, forecast);
    if notify.is_none() {
        node.complain(
            problems,
            format!("has too many thresholds; at most {NOTIFY_THRESHOLDS_MAX} are possible"),
        );
    }
    notify
}
