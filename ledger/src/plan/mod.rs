//! The plan: the published set of routes, limits, tiers and tenants (`admissionBudget.v1`).
//!
//! [`Plan::parse`] reads a YAML document into a [`Plan`], or returns all its problems at once, each with its line.

use std::collections::BTreeMap;

use crate::ids::{TenantId, TierId};
use crate::labels::Labels;
use crate::rules::Needs;

mod alerts;
mod bill;
mod calendar;
mod ceilings;
mod diff;
mod effective;
mod error;
mod gateway;
mod label;
mod limit;
mod matching;
mod model_list;
mod other_names;
mod parse;
mod price;
mod rollout;
mod route;
mod tenant;
mod token_weights;
mod utc_time;
mod wording;

pub(crate) use alerts::should_alert_on_forecast;
pub use alerts::{Notify, is_too_early_to_forecast, runs_out_ms};
pub use bill::{Bill, BillItem, Metered, TOKEN_PARTS, UPSTREAM};
pub use calendar::{Calendar, Period};
pub use ceilings::Ceilings;
pub use diff::Change;
pub(crate) use effective::Origin;
pub use error::PlanError;
pub use gateway::{Degrade, OnUnavailable, Rewrite};
pub use label::{Audience, LABELS_HEADER, Label, LabelSource};
pub use limit::{Ladder, Level, Limit, Rule, Scope, Shape, Target};
pub use matching::{
    Match, is_pattern, part_contains, part_matches, parts_overlap, pattern_matches, pattern_of,
};
pub use model_list::ModelList;
pub use other_names::{OtherNames, OtherNamesError};
pub use parse::{PLAN_SCHEMA, RECORD_SCHEMA, did_you_mean};
pub use price::{CLASSES, Conditions, Price, PriceBook, Rate, TOKENS_PER_PRICE, TokenClasses, UnknownPrice};
pub use rollout::{Rollout, RolloutBy};
pub use route::{Emergency, Route};
pub use tenant::{Override, Overrides, TenantRecord};
pub use token_weights::TokenWeights;
pub(crate) use utc_time::AnchoredDates;
pub use utc_time::UtcTime;
pub use wording::Wording;

/// A whole plan. Publishing a plan that equals the active one changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// ISO 4217 code of the currency that `micros` are millionths of; `None` if no limit counts money.
    pub currency: Option<String>,
    /// The words for messages.
    pub wording: Wording,
    /// What models cost; `None`: no price book.
    pub prices: Option<PriceBook>,
    /// The models that callers may use, by the name of the list.
    pub allowed_models: BTreeMap<String, ModelList>,
    /// The first route that matches a request admits it.
    pub routes: Vec<Route>,
    /// The labels that it declares, by name.
    pub labels: BTreeMap<String, Label>,
    /// Whether it declares a label, or a limit uses the built-in one.
    pub has_labels: bool,
    /// The labels of the tenants that it lists. A record that a command sets does not replace them.
    pub tenant_labels: BTreeMap<TenantId, Labels>,
    /// Sorted by id.
    pub limits: Vec<Limit>,
    /// Rules that replace a limit's default for the tenants of the tier.
    pub tiers: BTreeMap<TierId, Overrides>,
    /// Weights of tiers in the gateways' scheduler; a tier that is not here has weight 1.
    pub weights: BTreeMap<TierId, u32>,
    /// The tier of tenants without a record; `None`: the limits' own rules apply.
    pub default_tier: Option<TierId>,
    /// Tenants that the plan itself lists. A record that a command sets replaces the tenant's whole record here.
    pub tenants: BTreeMap<TenantId, TenantRecord>,
    /// Rules of users without an override, per user-level limit.
    pub default_user: Overrides,
    /// The maximum age of a reservation id that the book does not know, ms.
    pub id_window_ms: u64,
    /// How long EXPIRING lasts, ms.
    pub expiring_grace_ms: u64,
    /// How long the book keeps an event, ms.
    pub events_kept_ms: u64,
    /// How long the book keeps the statement of an ended epoch, ms.
    pub statements_kept_ms: u64,
    /// How large the book may get.
    pub ceilings: Ceilings,
    /// The newest feature that the document uses, with the rules version that it needs.
    pub needs: Needs,
}
