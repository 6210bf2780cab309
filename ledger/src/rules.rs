//! Rules versions. The active version decides what a book does with a command. A *need* is a feature together with the
//! version that it requires.
//!
//! All members apply the same log and must get the same book. A member of an earlier release does not know later features. So
//! every new feature belongs to a rules version: a kind of command, a key of the plan, a change of what a command does. Until
//! that version is active, the leader refuses commands that need it, and `apply` works as before. An operator raises the
//! version once all members support it.
//!
//! A released version never changes. Later features belong to the next version. Each constant below is one feature.

use std::borrow::Cow;
use std::fmt;

use crate::adjust::Adjustment;
use crate::capacity::ReserveOptions;
use crate::command::{Command, Request};
use crate::credential::Holder;
use crate::ids::{ModelName, RegionName, RouteName, TenantId, UserId, is_id};
use crate::labels::Labels;
use crate::plan::{OtherNames, TenantRecord};
use crate::record::{FreezeKind, FreezeScope, LineageKey};
use crate::shard::ShardSubject;
use crate::webhook::Webhook;

/// The version of an empty book.
pub const RULES_VERSION_FIRST: u32 = 1;

/// The newest version that this ledger knows.
pub const RULES_VERSION_MAX: u32 = 17;

/// The rules of the previous release. A book replays every older version, but a leader raises it to this one before its first
/// command. So no other code needs to know what was before.
pub const RULES_FLOOR: u32 = 16;

// The gates. Each is named after the feature that it guards, and several may have one number.

/// The version that brought the plan key `statements_kept`.
pub(crate) const STATEMENTS_KEPT: u32 = 2;

/// The version that brought emergency shards.
pub(crate) const EMERGENCY_SHARDS: u32 = 3;

/// The version since which names of tenants, users, routes, models and regions are text.
pub(crate) const TEXT_NAMES: u32 = 4;

/// The version that brought traffic reports.
pub(crate) const TRAFFIC_REPORTS: u32 = 5;

/// The version that brought the later plan keys of prices.
pub(crate) const PRICE_CLASSES: u32 = 5;

/// The version since which members can be removed and replaced.
pub(crate) const MEMBER_CHANGES: u32 = 6;

/// The version since which the shadow lane's refusals are counted by tenant.
pub(crate) const SHADOW_BY_TENANT: u32 = 6;

/// The version that brought credentials of gateways, observers and admins.
pub const ACCESS_ROLES: u32 = 6;

/// The version since which the work of an entry does not grow with the ledger.
pub(crate) const BOUNDED_WORK: u32 = 6;

/// The version since which the timer work of an entry takes a few milliseconds at most.
pub(crate) const SHORT_ENTRIES: u32 = 7;

/// The version since which an entry does half of that timer work.
pub(crate) const SHORTER_ENTRIES: u32 = 8;

/// The version since which the timer work at the beginning of an entry counts toward the work for the entry's new rows.
pub(crate) const PACED_ENTRIES: u32 = 9;

/// The version that brought the registry.
pub const REGISTRY: u32 = 12;

/// The version since which thresholds of tokens and money count what is spent, a larger allowance arms them again, and a budget that
/// refuses requests has an event.
pub const SPENT_ALERTS: u32 = 13;

/// The version since which an expired shard returns its slots after twice the usage deadline.
pub(crate) const SHARD_SLOTS: u32 = 14;

/// The version that brought events about outages of upstreams, and webhooks in plain text.
pub(crate) const UPSTREAM_ALERTS: u32 = 14;

/// The version since which a limit, a route or a freeze matches the `other_names` of a model too.
pub(crate) const MODEL_NAMES: u32 = 15;

/// The version from which a row of `settle_unknown_after` has the mark `lost`.
pub const LOST_MARKS: u32 = 15;

/// The version from which a gateway can close its shard after the shard was lost.
pub(crate) const LATE_SHARD_CLOSES: u32 = 15;

/// The version that brought the plan keys `unit_name` and `refusal_advice`.
pub(crate) const WORDING: u32 = 15;

/// Commands have a sender, and a gateway marks the reservations that it runs itself.
pub(crate) const SENDERS: u32 = 10;

/// The command `Report`.
pub(crate) const USAGE_REPORTS: u32 = 10;

/// The usage record.
pub(crate) const USAGE_RECORD: u32 = 10;

/// Shared limits book a large overrun as disputed.
pub(crate) const DISPUTES: u32 = 10;

/// A breach freezes only its user or key, names its usage, and spares a small overrun of a global limit in debt.
pub(crate) const NARROW_FREEZES: u32 = 10;

/// A tenant gets only a share of each ceiling, and only a new account is refused for lack of accounts.
pub(crate) const TENANT_SHARES: u32 = 10;

/// An estimate or `settle_unknown_after` ends unknown usage.
pub(crate) const UNKNOWN_USAGE_ENDS: u32 = 10;

/// Every limit of a plan may apply to one request.
pub(crate) const MANY_LEGS: u32 = 10;

/// Labels of requests, keys and tenants.
pub(crate) const LABELS: u32 = 10;

/// A `match` may name tenants and tiers.
pub(crate) const AUDIENCES: u32 = 10;

/// The command `SetAmount`.
pub(crate) const SUBJECT_AMOUNTS: u32 = 10;

/// Keys have options, and there may be a million of them.
pub const KEY_OPTIONS: u32 = 10;

/// The plan key `allowed_models`.
pub(crate) const ALLOWED_MODELS: u32 = 10;

/// The plan key `min_tokens`.
pub(crate) const MIN_TOKENS: u32 = 10;

/// The keys `when`, `each` and `per_million` of a price.
pub(crate) const PRICE_QUANTITIES: u32 = 10;

/// The plan key `notify`, and amounts in the events of thresholds.
pub(crate) const ALERT_AMOUNTS: u32 = 10;

/// Events of acts on the cluster.
pub(crate) const ACT_EVENTS: u32 = 10;

/// The platform's webhook, and webhooks in Slack's form.
pub(crate) const PLATFORM_WEBHOOKS: u32 = 10;

/// Old plans are kept as long as untouched lineages depend on them.
pub(crate) const FORMATIVE_PLANS: u32 = 10;

/// The command `Reverse`.
pub(crate) const REFUNDS: u32 = 11;

/// An operator's report neither freezes nor is disputed.
pub(crate) const OPERATOR_REPORTS: u32 = 11;

/// The used part of an ended boost becomes a grant.
pub(crate) const BOOST_GRANTS: u32 = 11;

/// The plan key `input_max`.
pub(crate) const PRICE_INPUT_MAX: u32 = 11;

/// A full bucket stays full when it is raised.
pub(crate) const FULL_BUCKETS: u32 = 12;

/// A refund arms alerts again, names its tenant, is marked in its row, and waits for a dispute if it is partial.
pub const REFUND_EFFECTS: u32 = 12;

/// Nothing comes back of a shard whose usage an operator reports as unknown.
pub(crate) const UNKNOWN_SHARD_USAGE: u32 = 12;

/// `True` and `False` in a plan may have capitals.
pub(crate) const CAPITALS: u32 = 12;

/// The plan key `wait_max`.
pub(crate) const WAITING: u32 = 14;

/// Limits of upstreams, and the option `full_rate` of a reserve.
pub(crate) const PROVIDER_QUOTAS: u32 = 14;

/// The command `LowerHold`.
pub(crate) const LOWERED_HOLDS: u32 = 15;

/// The option `key_only` of a reserve.
pub(crate) const KEYED_RETRIES: u32 = 15;

/// Rates hold and book `rate_tokens`, may have `counts`, and their debt makes no event.
pub(crate) const RATE_TOKENS: u32 = 15;

/// An attempt that holds slots has a short usage deadline.
pub(crate) const ATTEMPT_DEADLINES: u32 = 15;

/// The key `output_max` of a price.
pub(crate) const PRICE_OUTPUT_MAX: u32 = 15;

/// The key `final` of a price.
pub(crate) const FINAL_PRICES: u32 = 15;

/// The tier of a budget counts what its alerts count, and the least that the request needs.
pub(crate) const SPENT_TIERS: u32 = 16;

/// At `values_max`, a new value of a caller's label with `idle` displaces the one that has been idle longest.
pub(crate) const DISPLACED_VALUES: u32 = 16;

/// Traffic reports count the requests that a full ceiling has refused.
pub(crate) const CEILING_REFUSALS: u32 = 16;

/// A row of the usage record has its tenant's tier.
pub const TIERS_IN_ROWS: u32 = 16;

/// The command `SetKeyExpiry`, and the event that announces the expiry of a key.
pub(crate) const KEY_EXPIRIES: u32 = 16;

/// A lowered bucket remembers what it lacked.
pub(crate) const SHORTFALLS: u32 = 16;

/// An adjustment may have the id of an idempotency key.
pub(crate) const ADJUSTMENT_KEYS: u32 = 16;

/// A correction, or the late report of a shard, does not take the usage of a budget below 0.
pub(crate) const WITHHELD_RETURNS: u32 = 16;

/// The wait of a refusal needs the later epochs of only those limits that may give less by then.
pub(crate) const LONG_WAITS: u32 = 16;

/// The option `worst_case` of a reserve, and `on_budgets` of a lowered hold.
pub const BUDGET_HOLDS: u32 = 17;

/// The option `needs_money` of a reserve. A settlement without money books the held money in proportion to its tokens.
pub const STATED_MONEY: u32 = 17;

/// A route without `settle_unknown_after` settles unknown usage too, unless the key is `never`.
pub const SETTLED_UNKNOWNS: u32 = 17;

/// Gateways sign the ids of stored objects with a secret from the registry.
pub const IDS_SECRET: u32 = 17;

/// The key `only` of the price for unknown models.
pub const MAKERS_GUESSES: u32 = 17;

/// The key `from` of a price.
pub const DATED_PRICES: u32 = 17;

/// A `wait_max` of 0.
pub(crate) const ZERO_WAITS: u32 = 17;

/// A leg that gets usage back says what was withheld.
pub(crate) const WITHHELD_IN_ROWS: u32 = 17;

/// The report of what a reservation has not held is corrected with that reservation, and gets its late id.
pub(crate) const CORRECTED_RESTS: u32 = 17;

/// A freeze may be for all routes, and has a kind.
pub(crate) const FREEZE_KINDS: u32 = 17;

/// The removal of a key lifts its freezes.
pub(crate) const ENDING_KEY_FREEZES: u32 = 17;

/// The event of a credential says what has changed.
pub(crate) const CREDENTIAL_CHANGES: u32 = 17;

/// Periods may follow a tenant's anchor.
pub const ANCHORS: u32 = 17;

/// Adjustments of lasting credits.
pub const LASTING_CREDITS: u32 = 17;

/// A rejection says whether the request may go on if it is made cheaper.
pub(crate) const DEGRADED_REFUSALS: u32 = 17;

/// The option `makes_keys` of a key, and the command `SetChildKey`.
pub const CHILD_KEYS: u32 = 17;

/// Nodes store new rows of the usage record in columns.
pub const ROWS_IN_COLUMNS: u32 = 17;

/// What every use of the usage record needs.
pub static RECORD_NEED: Need = Need { rules_version: USAGE_RECORD, what: Cow::Borrowed("the usage record") };

pub(crate) static LABELS_NEED: Need = Need { rules_version: LABELS, what: Cow::Borrowed("a label") };

/// The need of a feature that `rules_version` brought. `what`: its name in messages.
pub(crate) fn needs_version(rules_version: u32, what: &'static str) -> Option<Need> {
    Some(Need { rules_version, what: Cow::Borrowed(what) })
}

pub(crate) fn need_of_rate_tokens() -> Option<Need> {
    needs_version(RATE_TOKENS, "a command with `rate_tokens`")
}

pub(crate) fn need_of_shards() -> Option<Need> {
    needs_version(EMERGENCY_SHARDS, "an emergency shard")
}

pub(crate) fn need_of_freeze(kind: FreezeKind) -> Option<Need> {
    match kind {
        FreezeKind::Ordinary => None,
        FreezeKind::Close => needs_version(FREEZE_KINDS, "the close of a tenant"),
        FreezeKind::Person => needs_version(FREEZE_KINDS, "the freeze of a person"),
    }
}

pub(crate) fn need_of_record(record: Option<&TenantRecord>) -> Option<Need> {
    record?.anchor.and(needs_version(ANCHORS, "the anchor of a tenant"))
}

pub(crate) fn need_of_adjustment(what: Adjustment) -> Option<Need> {
    needs_version(LASTING_CREDITS, "an adjustment of lasting credits").filter(|_| what.is_lasting())
}

pub(crate) fn need_of_holder(holder: &Holder) -> Option<Need> {
    match holder {
        Holder::Tenant { .. } | Holder::Operator => None,
        Holder::Gateway | Holder::Observer | Holder::Admin => {
            needs_version(ACCESS_ROLES, "the credential of a gateway, an observer or an admin")
        }
    }
}

pub(crate) fn need_of_webhook(owner: &TenantId, webhook: Option<&Webhook>) -> Option<Need> {
    match webhook {
        Some(webhook) if webhook.url.has_text_mark() => {
            needs_version(UPSTREAM_ALERTS, "a webhook in plain text")
        }
        _ if owner.is_platform() => needs_version(PLATFORM_WEBHOOKS, "the webhook of the platform"),
        Some(webhook) if webhook.url.is_marked() => {
            needs_version(PLATFORM_WEBHOOKS, "a webhook in Slack's form")
        }
        _ => None,
    }
}

/// The newest of these parts of a command that the active version lacks.
fn need_of_additions(
    labels: &Labels,
    other_names: &OtherNames,
    options: &ReserveOptions,
    active_version: u32,
) -> Option<Need> {
    let of_labels = (!labels.is_empty()).then(|| LABELS_NEED.clone());
    let needs = [of_labels, other_names.need(), options.need()].into_iter().flatten();
    needs.filter(|need| need.rules_version > active_version).max_by_key(|need| need.rules_version)
}

/// A feature, with the rules version that it needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Need {
    /// The version that brought it.
    pub rules_version: u32,
    /// Its name in messages.
    pub what: Cow<'static, str>,
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} needs rules version {}", self.what, self.rules_version)
    }
}

/// The newest feature that a document uses; `None`: only features of the first version. All values of this type compare as equal.
/// So plans with the same meaning are equal, however they are written.
#[derive(Clone, Debug, Default)]
pub struct Needs(pub Option<Need>);

impl PartialEq for Needs {
    fn eq(&self, _: &Needs) -> bool {
        true
    }
}

impl Eq for Needs {}

impl Needs {
    /// Adds a feature that the document uses.
    pub(crate) fn add(&mut self, need: Need) {
        if self.0.as_ref().is_none_or(|known| known.rules_version < need.rules_version) {
            self.0 = Some(need);
        }
    }
}

impl Need {
    /// The version requirement of a name or pattern that members of earlier releases cannot read. `what`: the kind of name.
    pub(crate) fn from_name(what: &str, name: &str) -> Need {
        Need { rules_version: TEXT_NAMES, what: format!("the {what} {name:?}").into() }
    }
}

/// The version requirement of the first name that does not have the syntax of an id.
fn need_of_names(
    tenant: Option<&TenantId>,
    user: Option<&UserId>,
    route: Option<&RouteName>,
    model: Option<&ModelName>,
    region: Option<&RegionName>,
) -> Option<Need> {
    let names = [
        ("tenant", tenant.map(TenantId::as_str)),
        ("user", user.map(UserId::as_str)),
        ("route", route.map(RouteName::as_str)),
        ("model", model.map(ModelName::as_str)),
        ("region", region.map(RegionName::as_str)),
    ];
    let mut present = names.into_iter().filter_map(|(what, name)| Some((what, name?)));
    present.find(|(_, name)| !is_id(name)).map(|(what, name)| Need::from_name(what, name))
}

fn need_of_scope(scope: &FreezeScope) -> Option<Need> {
    let FreezeScope { tenant, user, route, model, region, kind: _ } = scope;
    need_of_names(Some(tenant), user.as_ref(), Some(route), model.as_ref(), region.as_ref())
}

impl Request {
    /// The feature for which the request needs a later version than the first.
    fn need(&self) -> Option<Need> {
        let Request { tenant, user, route, model, region, .. } = self;
        need_of_names(Some(tenant), user.as_ref(), Some(route), model.as_ref(), region.as_ref())
    }

    /// As [`Command::need_beyond`], for the reserve of this request.
    pub(crate) fn need_beyond(&self, options: &ReserveOptions, active_version: u32) -> Option<Need> {
        let of_names = if active_version < TEXT_NAMES { self.need() } else { None };
        of_names.or_else(|| need_of_additions(&self.labels.named, &self.other_names, options, active_version))
    }
}

impl Command {
    /// The first name in the command that needs [`TEXT_NAMES`]. A plan knows its own needs.
    fn need_for_names(&self) -> Option<Need> {
        match self {
            Command::Reserve(reserve) => reserve.request.need(),
            Command::SetTenant(set) => {
                let users = set.record.iter().flat_map(|record| record.users.keys());
                need_of_names(Some(&set.tenant), None, None, None, None)
                    .or_else(|| users.map(Some).find_map(|user| need_of_names(None, user, None, None, None)))
            }
            Command::Freeze(freeze) => need_of_scope(&freeze.scope),
            Command::Unfreeze(unfreeze) => need_of_scope(&unfreeze.scope),
            Command::Adjust(adjust) => {
                let LineageKey { limit: _, tenant, user, route, model, region, lane: _ } = &*adjust.lineage;
                let tenant = tenant.as_ref();
                let user = user.as_ref();
                let route = route.as_ref();
                need_of_names(tenant, user, route, model.as_ref(), region.as_ref())
            }
            Command::SetWebhook(set) if set.tenant.is_platform() => None,
            Command::SetWebhook(set) => need_of_names(Some(&set.tenant), None, None, None, None),
            Command::AdvanceWebhook(advance) => need_of_names(Some(&advance.tenant), None, None, None, None),
            Command::SetCredential(set) => match &set.credential.holder {
                Holder::Tenant { tenant, user } => {
                    need_of_names(Some(tenant), user.as_ref(), None, None, None)
                }
                Holder::Operator | Holder::Gateway | Holder::Observer | Holder::Admin => None,
            },
            Command::IssueShard(issue) => {
                let ShardSubject { tenant, route, model, region } = &issue.subject;
                need_of_names(Some(tenant), None, Some(route), model.as_ref(), region.as_ref())
            }
            // Other commands have no such names, or need a later version than any name does.
            _ => None,
        }
    }

    /// The feature for which the command needs a later version than the active one; `None`: it needs none. This runs for every
    /// command, so it looks at names only if they can matter.
    pub fn need_beyond(&self, active_version: u32) -> Option<Need> {
        if active_version >= RULES_VERSION_MAX {
            return None;
        }
        let of_names = if active_version < TEXT_NAMES { self.need_for_names() } else { None };
        of_names
            .or_else(|| need_of_additions(self.labels(), self.other_names(), self.options(), active_version))
            .or_else(|| self.need_for_kind().filter(|need| need.rules_version > active_version))
    }
}
