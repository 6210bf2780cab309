//! Warns about limits in a plan that count less than their author expects, or nothing, because of their labels.

use holdfast_proto::ledger::ids::TenantId;
use holdfast_proto::ledger::plan::{
    Label, LabelSource, Limit, Period, PlanError, Rule, TenantRecord, part_contains, part_matches,
    pattern_matches,
};

use super::requests::Example;
use super::{Review, format_first_names, line};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

impl Review {
    /// What is wrong between a limit and the labels of its scope.
    pub(super) fn check_scope_labels(&self, limit: &Limit) -> Vec<PlanError> {
        let declared = limit.labels.iter().filter_map(|name| self.plan.labels.get_key_value(name));
        let problems = declared.flat_map(|(name, label)| {
            [
                check_endless_values(limit, name, label),
                check_early_expiry(limit, name, label),
                self.check_optional_label(limit, name),
            ]
        });
        problems.flatten().map(|problem| self.make_limit_error(limit, &[], problem)).collect()
    }

    /// Patterns on tiers and labels that fit nothing in the plan's lists.
    pub(super) fn check_unmatched_patterns(&self, limit: &Limit) -> Vec<PlanError> {
        let tiers: Vec<&str> = self.plan.tiers.keys().map(|tier| tier.as_str()).collect();
        // For each part of the match: its key path, its patterns, the names that the plan has, and what to call them.
        let mut parts = vec![(vec!["match", "tier"], &limit.audience.tier, tiers, "tier of the plan")];
        for (name, patterns) in &limit.audience.labels {
            if let Some(label) = self.plan.labels.get(name).filter(|label| !label.values.is_empty()) {
                let values = label.values.iter().map(String::as_str).collect();
                parts.push((vec!["match", "labels", name], patterns, values, "value of the label"));
            }
        }
        let mut warnings = Vec::new();
        for (keys, patterns, known, what) in parts {
            let matches_nothing =
                |pattern: &&String| !known.iter().any(|name| pattern_matches(pattern, name));
            for pattern in patterns.iter().filter(matches_nothing) {
                let known = if known.is_empty() { "none".to_owned() } else { format_first_names(&known) };
                let problem = format!("{pattern:?} never matches: it fits no {what}, which has {known}");
                warnings.push(self.make_limit_error(limit, &keys, problem));
            }
        }
        warnings
    }

    /// Tenants of the plan without a label that is required, or that a limit of groups needs.
    pub(super) fn check_missing_tenant_label(&self, name: &str, label: &Label) -> Option<PlanError> {
        let plan = &self.plan;
        if label.source != LabelSource::Tenant {
            return None;
        }
        let missed_limit = |tenant: &TenantId, record: &TenantRecord| {
            let tier = plan.tier_of(Some(record)).map(|tier| tier.as_str());
            plan.limits.iter().find(|limit| {
                relies_on(limit, name)
                    && part_matches(&limit.audience.tenant, Some(tenant.as_str()))
                    && part_matches(&limit.audience.tier, tier)
            })
        };
        let has_label =
            |tenant| plan.tenant_labels.get(tenant).is_some_and(|labels| labels.get(name).is_some());
        let unlabelled_tenants: Vec<_> = (plan.tenants.iter())
            .filter(|(tenant, record)| {
                !has_label(*tenant) && (label.required || missed_limit(tenant, record).is_some())
            })
            .collect();

        // The warning is about the first such tenant, and only names the others.
        let (first, record) = *unlabelled_tenants.first()?;
        let effect = match missed_limit(first, record) {
            Some(limit) if !label.required => format!("{} does not count its requests", limit.id),
            _ => "its requests are refused".to_owned(),
        };
        let others: Vec<&str> = unlabelled_tenants[1..].iter().map(|(tenant, _)| tenant.as_str()).collect();
        let others = if others.is_empty() {
            String::new()
        } else {
            format!(". The label is also missing for {}", format_first_names(&others))
        };
        Some(PlanError {
            line: line(&self.root, &["tenants", first.as_str()]),
            path: format!("tenants.{first}"),
            problem: format!(
                "has no label {name}, so {effect}. Add it under `labels`, unless `holdfast tenant label` has set it{others}"
            ),
        })
    }

    /// Warns if a caller can leave the label out, and then has no limit on this unit at all.
    fn check_optional_label(&self, limit: &Limit, name: &str) -> Option<String> {
        if !self.is_callers_choice(name) || !relies_on(limit, name) || !self.has_an_amount(limit) {
            return None;
        }
        let applies_without_label = |other: &&Limit| {
            other.unit == limit.unit
                && !other.is_upstream_limit()
                && !other
                    .labels
                    .iter()
                    .chain(other.audience.labels.keys())
                    .any(|name| self.is_callers_choice(name))
                && has_audience_of(other, limit)
                && self.has_an_amount(other)
        };
        let others: Vec<&Limit> = self.plan.limits.iter().filter(applies_without_label).collect();
        let is_unlimited = |example: Example| !others.iter().any(|other| example.fits(&other.matches));
        let has_unlimited_request =
            (0..self.plan.routes.len()).any(|at| self.requests_of(at, Some(limit), &[]).any(is_unlimited));
        let unit = limit.unit;
        has_unlimited_request.then(|| {
            format!(
                "does not count a request without the label {name}, and no other limit on {unit} does. Give the label \
                 `required: true`, or add a tenant limit on {unit}"
            )
        })
    }

    /// Whether a caller may leave the label out.
    fn is_callers_choice(&self, name: &str) -> bool {
        self.plan.labels.get(name).is_some_and(|label| label.source == LabelSource::Caller && !label.required)
    }
}

/// Whether the match of `wider` takes all tenants, tiers and labels that the match of `limit` takes.
pub(super) fn has_audience_of(wider: &Limit, limit: &Limit) -> bool {
    let wider = &wider.audience;
    let own = &limit.audience;
    part_contains(&wider.tenant, &own.tenant)
        && part_contains(&wider.tier, &own.tier)
        && wider
            .labels
            .iter()
            .all(|(name, wider)| own.labels.get(name).is_some_and(|own| part_contains(wider, own)))
}

/// Whether the limit is keyed by the label. With the label in its match, it is meant only for requests that have it.
fn relies_on(limit: &Limit, name: &str) -> bool {
    limit.labels.iter().any(|own| own == name) && !limit.audience.labels.contains_key(name)
}

/// Warns if callers can send ever new values of a label, and a lifetime limit never forgets them.
fn check_endless_values(limit: &Limit, name: &str, label: &Label) -> Option<String> {
    let is_for_life = limit.shape.calendar().is_some_and(|calendar| calendar.period == Period::Lifetime);
    let takes_any_value = label.source == LabelSource::Caller && label.values.is_empty();
    (is_for_life && takes_any_value && label.idle_ms.is_none()).then(|| {
        format!(
            "keeps an account for each value of {name} for ever: after {} values, a tenant's new ones are refused. Give the \
             label `idle`",
            label.values_max
        )
    })
}

/// Warns if an idle value of a label is forgotten before the limit would reset. A caller could then pause to get the
/// whole amount again.
fn check_early_expiry(limit: &Limit, name: &str, label: &Label) -> Option<String> {
    let renewed_ms = match (&limit.rule, limit.shape.calendar()) {
        (_, Some(calendar)) => shortest_ms(calendar.period)?,
        (Rule::Bucket { amount, per_ms, burst }, _) => per_ms.saturating_mul(*burst).checked_div(*amount)?,
        _ => return None,
    };
    (label.idle_ms? < renewed_ms).then(|| {
        format!(
            "takes longer to reset than the `idle` of {name}: a value that pauses ends, and then has its whole amount again. \
             Make `idle` longer"
        )
    })
}

/// The shortest possible length of a period, ignoring changes of the clocks. `None` if it has no end.
pub(super) fn shortest_ms(period: Period) -> Option<u64> {
    Some(match period {
        Period::Seconds(seconds) => u64::from(seconds) * 1_000,
        Period::Hour => HOUR_MS,
        Period::Day => DAY_MS,
        Period::Week(_) => 7 * DAY_MS,
        Period::Month(_) | Period::Anchored { months: 1, .. } => 28 * DAY_MS,
        Period::Year(_) | Period::Anchored { .. } => 365 * DAY_MS,
        Period::Days(days) => u64::from(days) * DAY_MS,
        Period::Lifetime => return None,
    })
}
