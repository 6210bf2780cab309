//! Reads the record of a tenant from YAML. The overrides of tiers and of users are read here too.

use std::collections::{BTreeMap, BTreeSet};

use super::RECORD_SCHEMA;
use super::document::read_schema;
use super::reader::{Fields, PlanNode, Problems};
use super::scalars::{Quantity, read_name, read_quantity};
use crate::ids::{LimitId, TierId};
use crate::plan::{Level, Limit, Override, Overrides, Plan, PlanError, Shape, TenantRecord};
use crate::rules::ANCHORS;

/// What a document may refer to: the plan's currency, limits and tiers.
pub(super) struct Declarations<'p> {
    pub currency: Option<&'p str>,
    /// `None`: the limit is declared but has an error, which is reported there.
    pub limits: &'p BTreeMap<LimitId, Option<Limit>>,
    pub tiers: BTreeSet<String>,
}

/// [`Declarations`] for a record that is read under a finished plan.
pub(super) struct PlanDeclarations<'p> {
    plan: &'p Plan,
    limits: BTreeMap<LimitId, Option<Limit>>,
}

impl<'p> Declarations<'p> {
    pub fn of_plan(plan: &'p Plan) -> PlanDeclarations<'p> {
        PlanDeclarations {
            plan,
            limits: plan.limits.iter().map(|limit| (limit.id.clone(), Some(limit.clone()))).collect(),
        }
    }

    pub fn check_tier(&self, node: &PlanNode<'_>, problems: &mut Problems, tier: &TierId) {
        if !self.tiers.contains(tier.as_str()) {
            let hint = problems.hint(tier.as_str(), self.tiers.iter().map(String::as_str));
            node.complain(problems, format!("is {:?}, which is not a tier of the plan{hint}", tier.as_str()));
        }
    }
}

impl PlanDeclarations<'_> {
    fn to_declarations(&self) -> Declarations<'_> {
        let tiers = self.plan.tiers.keys().map(|tier| tier.as_str().to_owned()).collect();
        Declarations { currency: self.plan.currency.as_deref(), limits: &self.limits, tiers }
    }
}

/// Reads a record that is a whole document.
pub(super) fn read_record_document(
    fields: &Fields<'_>,
    problems: &mut Problems,
    plan: &PlanDeclarations<'_>,
) -> TenantRecord {
    read_schema(fields, problems, RECORD_SCHEMA, false);
    read_record(fields, problems, &plan.to_declarations())
}

/// Reads the tier, the anchor, the limits and the users of a record.
pub(super) fn read_record(
    fields: &Fields<'_>,
    problems: &mut Problems,
    known: &Declarations<'_>,
) -> TenantRecord {
    let mut record = TenantRecord::default();
    if let Some(node) = fields.get("tier")
        && let Some(tier) = read_name::<TierId>(node, problems, "a tier of the plan")
    {
        known.check_tier(node, problems, &tier);
        record.tier = Some(tier);
    }
    if let Some(node) = fields.get_since(problems, "anchor", ANCHORS)
        && let Some((text, _)) = node.scalar(problems, "a time in UTC, such as 2027-01-31T09:30:00Z")
    {
        record.anchor = text.parse().map_err(|problem: &str| node.complain(problems, problem)).ok();
    }
    if let Some(node) = fields.get("limits") {
        record.overrides = read_overrides(node, problems, known, false);
    }
    if let Some(node) = fields.get("users") {
        for (entry, node) in node.entries(problems, "a mapping from users to their limits") {
            let inner = node.fields(problems, &["limits"]);
            let overrides = inner.get("limits").map(|node| read_overrides(node, problems, known, true));
            match entry.key.parse() {
                Ok(user) => {
                    problems.note_name("user", &entry.key);
                    record.users.insert(user, overrides.unwrap_or_default());
                }
                Err(error) => {
                    problems.add(entry.line, node.path, format!("is not a valid user id: it {error}"))
                }
            }
        }
    }
    record
}

/// Reads amounts by limit id. `of_user`: only limits of the user level are allowed.
pub(super) fn read_overrides(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    known: &Declarations<'_>,
    of_user: bool,
) -> Overrides {
    let mut overrides = Overrides::new();
    for (entry, node) in node.entries(problems, "a mapping from limits to amounts") {
        let Some((id, declared)) = known.limits.get_key_value(entry.key.as_str()) else {
            let hint = problems.hint(&entry.key, known.limits.keys().map(LimitId::as_str));
            problems.add(entry.line, node.path, format!("is not a limit of the plan{hint}"));
            continue;
        };
        let Some(limit) = declared else { continue };
        if let Err(problem) = check_level(limit, of_user) {
            problems.add(entry.line, node.path, problem);
            continue;
        }
        if let Some(found) = read_override(&node, problems, limit, known.currency) {
            match check_override(limit, found) {
                Ok(()) => {
                    overrides.insert(id.clone(), found);
                }
                Err(problem) => node.complain(problems, problem),
            }
        }
    }
    overrides
}

/// Reads an amount, `unlimited`, or a mapping of `amount` and `burst`.
fn read_override(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    limit: &Limit,
    currency: Option<&str>,
) -> Option<Override> {
    let (amount, burst) = if node.is_map() {
        let fields = node.fields(problems, &["amount", "burst"]);
        let amount =
            fields.require(problems, "amount").and_then(|p| read_quantity(p, problems, limit.unit, currency));
        let burst = match fields.get("burst") {
            Some(node) => Some(super::scalars::read_amount(node, problems, limit.unit, currency)?),
            None => None,
        };
        (amount?, burst)
    } else {
        (read_quantity(node, problems, limit.unit, currency)?, None)
    };
    match amount {
        Quantity::Amount(amount) => Some(Override::Amount { amount, burst }),
        Quantity::Unlimited if burst.is_some() => {
            node.complain(problems, "is unlimited and has a burst; leave out the burst");
            None
        }
        Quantity::Unlimited => Some(Override::Unlimited),
    }
}

fn check_level(limit: &Limit, of_user: bool) -> Result<(), String> {
    match limit.scope.level {
        Level::Global if !limit.labels.is_empty() => {
            Err("is a limit of groups; `holdfast limit set` gives one group another amount".to_owned())
        }
        Level::Global => Err("is a limit of the global level, which has one amount for all".to_owned()),
        Level::Tenant if of_user => {
            Err("is a limit of the tenant level; users have limits of the user level".to_owned())
        }
        Level::Tenant | Level::User => Ok(()),
    }
}

pub(super) fn check_override(limit: &Limit, found: Override) -> Result<(), String> {
    match (found, &limit.shape) {
        (Override::Unlimited, _) => Ok(()),
        (Override::Amount { burst: Some(_), .. }, Shape::Period { .. } | Shape::Concurrency) => {
            Err("has a burst; only buckets have one".to_owned())
        }
        (Override::Amount { amount, burst }, shape) => super::rules::check_rule_amounts(shape, amount, burst),
    }
}

/// See [`Plan::check_record`].
pub(super) fn check_record(plan: &Plan, record: &TenantRecord) -> Vec<PlanError> {
    let mut problems = Problems::default();
    if let Some(tier) = &record.tier
        && !plan.tiers.contains_key(tier)
    {
        problems.add(0, "tier", format!("is {:?}, which is not a tier of the plan", tier.as_str()));
    }
    check_overrides(plan, &record.overrides, false, "limits", &mut problems);
    for (user, overrides) in &record.users {
        check_overrides(plan, overrides, true, &format!("users.{user}.limits"), &mut problems);
    }
    problems.into_errors()
}

fn check_overrides(plan: &Plan, overrides: &Overrides, of_user: bool, path: &str, problems: &mut Problems) {
    for (id, found) in overrides {
        let checked = match plan.limit(id) {
            None => Err("is not a limit of the plan".to_owned()),
            Some(limit) => check_level(limit, of_user).and_then(|()| check_override(limit, *found)),
        };
        if let Err(problem) = checked {
            problems.add(0, format!("{path}.{id}"), problem);
        }
    }
}
