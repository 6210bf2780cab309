//! Reads the top-level keys of a plan's YAML document, and calls the readers of its sections.

use std::collections::{BTreeMap, BTreeSet};

use super::labels::{DeclaredLabels, read_labels, read_tenant_labels};
use super::limits::read_limits;
use super::model_lists::read_model_lists;
use super::prices::read_prices;
use super::reader::{Fields, PlanNode, Problems, shorten};
use super::records::{Declarations, read_overrides, read_record};
use super::routes::read_routes;
use super::scalars::{note_currency, read_duration_ms, read_integer, read_name, read_percent};
use super::wording::read_wording;
use super::{PLAN_SCHEMA, ZoneData};
use crate::ids::{TenantId, TierId};
use crate::labels::{KEY, Labels};
use crate::limits::{
    CEILING_MIN, DURATION_MS_MAX, EVENTS_KEPT_MS, EVENTS_KEPT_MS_MIN, EXPIRING_GRACE_MS,
    EXPIRING_GRACE_MS_MAX, ID_WINDOW_MS, ID_WINDOW_MS_MAX, ID_WINDOW_MS_MIN, STATEMENTS_KEPT_MS,
    STATEMENTS_KEPT_MS_MIN, TIERS_PER_PLAN_MAX, WEIGHT_MAX,
};
use crate::plan::{Ceilings, Limit, Overrides, Plan, TenantRecord};
use crate::rules::{ALLOWED_MODELS, LABELS, STATEMENTS_KEPT, TENANT_SHARES};

const KEYS: [&str; 17] = [
    "schema",
    "currency",
    "unit_name",
    "refusal_advice",
    "prices",
    "allowed_models",
    "id_window",
    "expiring_grace",
    "events_kept",
    "statements_kept",
    "ceilings",
    "routes",
    "labels",
    "limits",
    "tiers",
    "tenants",
    "defaults",
];

/// Reads a plan. The caller may use the result only if there are no problems.
pub(super) fn read_plan(root: &PlanNode<'_>, problems: &mut Problems, zones: &ZoneData<'_>) -> Plan {
    let fields = root.fields(problems, &KEYS);
    read_schema(&fields, problems, PLAN_SCHEMA, true);
    let currency = fields.get("currency").and_then(|node| read_currency(node, problems));
    let currency_text = currency.as_deref();
    let wording = read_wording(&fields, problems);
    problems.wording = wording.clone();

    // Labels, limits and the names of tiers are read early, because later sections refer to them.
    let labels = fields
        .get_since(problems, "labels", LABELS)
        .map(|node| read_labels(node, problems))
        .unwrap_or_default();
    let declared_limits = match fields.require(problems, "limits") {
        Some(node) => read_limits(node, problems, currency_text, zones, &labels),
        None => BTreeMap::new(),
    };
    let routes = match fields.require(problems, "routes") {
        Some(node) => read_routes(node, problems, currency_text),
        None => Vec::new(),
    };
    let tier_names = declared_tiers(&fields);
    let declarations = Declarations { currency: currency_text, limits: &declared_limits, tiers: tier_names };

    let prices = fields.get("prices").and_then(|node| read_prices(node, problems, currency_text));
    let allowed_models = fields
        .get_since(problems, "allowed_models", ALLOWED_MODELS)
        .map(|node| read_model_lists(node, problems, &labels, &declarations))
        .unwrap_or_default();
    let (tiers, weights) = read_tiers(&fields, problems, &declarations);
    let (default_tier, default_user) = read_defaults(&fields, problems, &declarations);
    let Tenants { records: tenants, labels: tenant_labels } =
        read_tenants(&fields, problems, &labels, &declarations);

    // Single settings, each with a default.
    let id_window_ms = fields
        .get("id_window")
        .and_then(|node| read_duration_ms(node, problems, ID_WINDOW_MS_MIN, ID_WINDOW_MS_MAX))
        .unwrap_or(ID_WINDOW_MS);
    let expiring_grace_ms = fields
        .get("expiring_grace")
        .and_then(|node| read_duration_ms(node, problems, 1, EXPIRING_GRACE_MS_MAX))
        .unwrap_or(EXPIRING_GRACE_MS);
    let events_kept_ms = fields
        .get("events_kept")
        .and_then(|node| read_duration_ms(node, problems, EVENTS_KEPT_MS_MIN, DURATION_MS_MAX))
        .unwrap_or(EVENTS_KEPT_MS);
    let statements_kept_ms = fields
        .get_since(problems, "statements_kept", STATEMENTS_KEPT)
        .and_then(|node| read_duration_ms(node, problems, STATEMENTS_KEPT_MS_MIN, DURATION_MS_MAX))
        .unwrap_or(STATEMENTS_KEPT_MS);
    let ceilings = fields.get_since(problems, "ceilings", TENANT_SHARES);
    let ceilings = ceilings.map(|node| read_ceilings(node, problems)).unwrap_or_default();

    // A limit with an error is `None`, and is left out.
    let limits: Vec<Limit> = declared_limits.into_values().flatten().collect();
    let uses_key = |limit: &Limit| limit.is_keyed_by(KEY) || limit.audience.labels.contains_key(KEY);
    let has_labels = !labels.is_empty() || limits.iter().any(uses_key);
    // The currency is invalid, which is reported already. Errors about a missing currency would only mislead.
    if currency.is_none() && fields.get("currency").is_some() {
        problems.forget("but the plan has no \"currency\"");
    }
    Plan {
        currency,
        wording,
        prices,
        allowed_models,
        routes,
        labels,
        has_labels,
        tenant_labels,
        limits,
        tiers,
        weights,
        default_tier,
        tenants,
        default_user,
        id_window_ms,
        expiring_grace_ms,
        events_kept_ms,
        statements_kept_ms,
        ceilings,
        needs: std::mem::take(&mut problems.needs),
    }
}

pub(super) fn read_schema(fields: &Fields<'_>, problems: &mut Problems, wanted: &str, required: bool) {
    let found = if required { fields.require(problems, "schema") } else { fields.get("schema") };
    if let Some(node) = found
        && let Some((text, _)) = node.scalar(problems, wanted)
        && text != wanted
    {
        node.complain(problems, format!("must be {wanted}, is {:?}", shorten(text)));
    }
}

/// A plan can only lower a ceiling: the defaults are the sizes that the book's tables are made for.
fn read_ceilings(node: &PlanNode<'_>, problems: &mut Problems) -> Ceilings {
    let fields = node.fields(problems, &["tenant_share", "open_reservations", "reservations", "accounts"]);
    let usual = Ceilings::default();
    let share = fields.get("tenant_share").and_then(|node| read_percent(node, problems, 1));
    let mut lowered = |key: &str, most: usize| {
        let given =
            fields.get(key).and_then(|node| read_integer(node, problems, CEILING_MIN as u64, most as u64));
        given.map_or(most, |given| given as usize)
    };
    Ceilings {
        tenant_share_percent: share.unwrap_or(usual.tenant_share_percent),
        open_reservations: lowered("open_reservations", usual.open_reservations),
        reservations: lowered("reservations", usual.reservations),
        accounts: lowered("accounts", usual.accounts),
    }
}

fn read_currency(node: &PlanNode<'_>, problems: &mut Problems) -> Option<String> {
    let (text, _) = node.scalar(problems, "a currency code such as CNY")?;
    if text.len() == 3 && text.bytes().all(|byte| byte.is_ascii_alphabetic()) {
        note_currency(problems, text);
        return Some(text.to_ascii_uppercase());
    }
    node.complain(problems, format!("is {:?}; a currency is three letters such as CNY", shorten(text)));
    None
}

/// The names of all tiers, valid or not, so that an error in a tier is not reported again for each of its tenants.
fn declared_tiers(fields: &Fields<'_>) -> BTreeSet<String> {
    let ignored = &mut Problems::default();
    let entries = fields.get("tiers").map(|node| node.entries(ignored, "")).unwrap_or_default();
    entries.into_iter().map(|(entry, _)| entry.key.clone()).collect()
}

fn read_tiers(
    fields: &Fields<'_>,
    problems: &mut Problems,
    declarations: &Declarations<'_>,
) -> (BTreeMap<TierId, Overrides>, BTreeMap<TierId, u32>) {
    let mut tiers = BTreeMap::new();
    let mut weights = BTreeMap::new();
    let Some(node) = fields.get("tiers") else { return (tiers, weights) };
    for (entry, node) in node.entries(problems, "a mapping from tiers to their limits") {
        let inner = node.fields(problems, &["limits", "weight"]);
        // `false`: a tier may override limits of tenants too, and not only those of users.
        let overrides = inner.get("limits").map(|node| read_overrides(node, problems, declarations, false));
        let weight = inner.get("weight").and_then(|node| read_integer(node, problems, 1, WEIGHT_MAX.into()));
        match entry.key.parse::<TierId>() {
            Ok(tier) => {
                if let Some(weight) = weight.and_then(|weight| u32::try_from(weight).ok()) {
                    weights.insert(tier.clone(), weight);
                }
                tiers.insert(tier, overrides.unwrap_or_default());
            }
            Err(error) => problems.add(entry.line, node.path, format!("is not a valid tier id: it {error}")),
        }
    }
    if tiers.len() > TIERS_PER_PLAN_MAX {
        node.complain(
            problems,
            format!("has {} tiers; at most {TIERS_PER_PLAN_MAX} are possible", tiers.len()),
        );
    }
    (tiers, weights)
}

/// The content of the key `tenants`.
#[derive(Default)]
struct Tenants {
    records: BTreeMap<TenantId, TenantRecord>,
    /// Only for the tenants that have labels.
    labels: BTreeMap<TenantId, Labels>,
}

fn read_tenants(
    fields: &Fields<'_>,
    problems: &mut Problems,
    declared_labels: &DeclaredLabels,
    declarations: &Declarations<'_>,
) -> Tenants {
    let mut tenants = Tenants::default();
    let Some(node) = fields.get("tenants") else { return tenants };
    for (entry, node) in node.entries(problems, "a mapping from tenants to their records") {
        match entry.key.parse::<TenantId>() {
            Ok(tenant) => {
                problems.note_name("tenant", &entry.key);
                let inner = node.fields(problems, &["tier", "anchor", "limits", "users", "labels"]);
                let labels = inner
                    .get_since(problems, "labels", LABELS)
                    .map(|node| read_tenant_labels(node, problems, declared_labels));
                if let Some(labels) = labels.filter(|labels| !labels.is_empty()) {
                    tenants.labels.insert(tenant.clone(), labels);
                }
                tenants.records.insert(tenant, read_record(&inner, problems, declarations));
            }
            Err(error) => {
                problems.add(entry.line, node.path, format!("is not a valid tenant id: it {error}"))
            }
        }
    }
    tenants
}

/// The defaults for tenants and users.
fn read_defaults(
    fields: &Fields<'_>,
    problems: &mut Problems,
    declarations: &Declarations<'_>,
) -> (Option<TierId>, Overrides) {
    let Some(node) = fields.get("defaults") else { return (None, Overrides::new()) };
    let inner = node.fields(problems, &["tier", "user"]);
    let tier = inner.get("tier").and_then(|node| {
        let tier = read_name::<TierId>(node, problems, "a tier of this plan")?;
        declarations.check_tier(node, problems, &tier);
        Some(tier)
    });
    let user = inner.get("user").map(|node| {
        let inner = node.fields(problems, &["limits"]);
        inner.get("limits").map(|node| read_overrides(node, problems, declarations, true)).unwrap_or_default()
    });
    (tier, user.unwrap_or_default())
}
