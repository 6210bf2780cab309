//! Everything the book stores, as plain rows: what a snapshot is made of. The `u32` in a `Record` is its row index.
//!
//! The order in a snapshot is: one header, then plans, tenants, labels of tenants, amounts, calendars, values,
//! lineages, closed accounts, reservations, tombstones, freezes, disputes, shadow counts, adjustments, webhooks,
//! credentials, gateways, shard keys, shards, hours of traffic, traffic reporters, last runs, removed members,
//! statements, events. Within a kind, records are ordered by row index, generation, time, name, disk or sequence.

use std::fmt;
use std::sync::Arc;

use crate::adjust::{AdjustmentRow, Operated};
use crate::answer::{Extras, State, Tier};
use crate::command::Request;
use crate::credential::CredentialRow;
use crate::dispute::Dispute;
use crate::event::{Event, Statement};
use crate::labels::{AmountVersion, Labels, LineageId, LiveValue, TenantLabels};
use crate::usage::reversal::ReversedBooking;
use crate::usage::{LastRun, Named};

use crate::ids::{
    ActorName, LimitId, ModelName, OperationId, Quoted, RegionName, ReservationId, RouteName, TenantId,
    UserId,
};
use crate::member::RetiredMember;
use crate::plan::{Calendar, Ladder, Level, Limit, Rule};
use crate::query::{PublishedPlan, TenantVersion};
use crate::registry::EntryRow;
use crate::shadow::{ShadowCounts, ShadowDecision};
use crate::shard::{GatewayRow, Shard, ShardKeyRow};
use crate::traffic::{TrafficHour, TrafficReporter};
use crate::unit::{Amounts, Unit};
use crate::webhook::WebhookRow;

/// One stored row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// Values that exist once per book. Always the first record.
    Header(Header),
    /// A plan that was published.
    Plan(PublishedPlan),
    /// A tenant's record, one per generation that set it.
    Tenant(TenantVersion),
    /// The labels that commands have set for a tenant.
    TenantLabels(TenantLabels),
    /// An amount for one subject, one per generation that set it.
    Amount(AmountVersion),
    /// A value of a label that is in use.
    Value(u32, LiveValue),
    /// The known bounds of a calendar.
    Calendar(CalendarRow),
    /// A lineage with its current account.
    Lineage(u32, Box<Lineage>),
    /// A closed account that reservations still refer to.
    ClosedAccount(u32, Box<ClosedAccount>),
    /// A reservation, open or remembered.
    Reservation(u32, ReservationRow),
    /// An id that was released before its reserve arrived.
    Tombstone(u32, Tombstone),
    /// A freeze.
    Freeze(Freeze),
    /// Disputed usage that waits for an operator.
    Dispute(Dispute),
    /// Counts of what the shadow lane of a route decided.
    Shadow(ShadowCounts),
    /// An adjustment that is remembered.
    Adjustment(AdjustmentRow),
    /// A tenant's webhook.
    Webhook(WebhookRow),
    /// A credential.
    Credential(CredentialRow),
    /// A gateway that may have shards.
    Gateway(GatewayRow),
    /// A key that shards are signed with.
    ShardKey(ShardKeyRow),
    /// An emergency shard, open or remembered.
    Shard(u32, Box<Shard>),
    /// What gateways have counted in an hour.
    TrafficHour(Arc<TrafficHour>),
    /// The last traffic report of a gateway.
    TrafficReporter(TrafficReporter),
    /// The last reported request that a gateway process has served without the ledger.
    LastRun(LastRun),
    /// A booking that was taken back, whole or in part.
    ReversedBooking(ReversedBooking),
    /// A row of the registry.
    Entry(Box<EntryRow>),
    /// A member that was removed.
    RetiredMember(RetiredMember),
    /// The statement of an archived account.
    Statement(Arc<Statement>),
    /// An event that is still kept.
    Event(Arc<Event>),
}

/// Values that exist once per book.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// Log index of the last entry applied.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// Commands applied so far.
    pub revision: u64,
    /// Book time, ms.
    pub clock_ms: u64,
    /// The book refuses unknown ids from before this instant, ms. Never decreases.
    pub id_floor_ms: u64,
    /// The active generation; 0: nothing was ever published.
    pub generation: u64,
    /// The active rules version.
    pub rules_version: u32,
    /// The sequence of the last event.
    pub event_sequence: u64,
    /// Statements are complete for accounting epochs that began at this instant or later, ms. 0: for all.
    pub statements_from_ms: u64,
    /// The number of the last row of the usage record.
    pub last_row: u64,
    /// Book time of this cluster's first row, ms; 0: there is none yet.
    pub record_began_ms: u64,
    /// The last generation from before rules version 12, once that version is active.
    pub earlier_generations: u64,
    /// The same for [`crate::rules::SPENT_ALERTS`].
    pub unarming_generations: u64,
    /// The same for rules version 16, before which a lowered bucket forgot what it lacked.
    pub refilling_generations: u64,
    /// How many of the latest generations are *quiet*: they only change an amount of a child key, and have no event.
    pub quiet_generations: u64,
    /// The digest of the book that the snapshot holds.
    pub digest: u128,
    /// How many records follow the header.
    pub records: u64,
}

/// The known bounds of a calendar: epoch i is `[bounds_ms[i], bounds_ms[i+1])`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CalendarRow {
    /// The calendar.
    pub calendar: Arc<Calendar>,
    /// Strictly increasing.
    pub bounds_ms: Vec<u64>,
}

/// The lane of a lineage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Its decisions take effect.
    #[default]
    Enforced,
    /// Its decisions are only recorded.
    Shadow,
}

/// A limit and the values of its scope, without labels. [`LineageId`] has these too.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LineageKey {
    /// The limit.
    pub limit: LimitId,
    /// The tenant, on the tenant and user levels.
    pub tenant: Option<TenantId>,
    /// The user, on the user level.
    pub user: Option<UserId>,
    /// The plan's route, if the limit is keyed by it.
    pub route: Option<RouteName>,
    /// The model, if the limit is keyed by it.
    pub model: Option<ModelName>,
    /// The region, if the limit is keyed by it.
    pub region: Option<RegionName>,
    /// The lane.
    pub lane: Lane,
}

impl LineageKey {
    /// The lineage of a limit that counts a request. `route` is the plan's route for the request.
    pub fn of(limit: &Limit, request: &Request, route: &RouteName, lane: Lane) -> LineageKey {
        let scope = limit.scope;
        LineageKey {
            limit: limit.id.clone(),
            tenant: (scope.level >= Level::Tenant).then(|| request.tenant.clone()),
            user: request.user.clone().filter(|_| scope.level == Level::User),
            route: scope.route.then(|| route.clone()),
            model: request.model.clone().filter(|_| scope.model),
            region: request.region.clone().filter(|_| scope.region),
            lane,
        }
    }

    /// The level that the key's values give.
    pub fn level(&self) -> Level {
        match (&self.tenant, &self.user) {
            (_, Some(_)) => Level::User,
            (Some(_), None) => Level::Tenant,
            (None, None) => Level::Global,
        }
    }
}

impl fmt::Display for LineageKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.limit)?;
        let parts = [
            ("tenant", self.tenant.as_ref().map(TenantId::as_str)),
            ("user", self.user.as_ref().map(UserId::as_str)),
            ("route", self.route.as_ref().map(RouteName::as_str)),
            ("model", self.model.as_ref().map(ModelName::as_str)),
            ("region", self.region.as_ref().map(RegionName::as_str)),
        ];
        for (name, value) in parts {
            if let Some(value) = value {
                write!(f, " {name}={}", Quoted(value))?;
            }
        }
        match self.lane {
            Lane::Enforced => Ok(()),
            Lane::Shadow => f.write_str(" lane=shadow"),
        }
    }
}

/// What kind of limit a lineage belongs to, in the order in which refusals are reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LimitKind {
    /// A token bucket.
    Bucket,
    /// A cap on what is held at the same time.
    Concurrency,
    /// A total per period.
    Total,
}

/// The counters of an account. The *account equation* says that what came in (`opening` to `overdraft_issued`) equals
/// what became of it (`available` to `overdraft_repaid`). *Minted* amounts were added to the account, and *retired*
/// ones have left it. The counters have 128 bits, because amounts of 64 bits are summed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Columns {
    /// What it opened with: carried in from its predecessor or the epoch before.
    pub opening: u128,
    /// Minted by a bucket's rate.
    pub refilled: u128,
    /// Minted by a grant: an epoch's total, a bucket's first fill, an operator's grant, or usage under an unlimited rule.
    pub granted: u128,
    /// Minted when usage is corrected downward.
    pub corrected: u128,
    /// Minted from a closed shard's unused amounts.
    pub shards_back: u128,
    /// Minted from what a closed account of the same epoch gave back.
    pub moved_in: u128,
    /// Minted by a changed rule.
    pub rule_raise: u128,
    /// Minted to forgive debt at the end of an epoch.
    pub forgiven: u128,
    /// Debt made here.
    pub overdraft_issued: u128,
    /// Free to reserve.
    pub available: u128,
    /// Held by open reservations.
    pub reserved: u128,
    /// Used by settled reservations.
    pub spent: u128,
    /// Retired to emergency shards.
    pub to_shards: u128,
    /// Retired to a later account of the lineage.
    pub carried_forward: u128,
    /// Retired for good.
    pub forfeited: u128,
    /// Debt repaid here.
    pub overdraft_repaid: u128,
    /// The excess of breaches on a shared limit. It stands on both sides of the equation, and is no usage.
    pub disputed: u128,
    /// The part of `disputed` that operators have confirmed. It is in `spent` too.
    pub confirmed: u128,
    /// The part of `disputed` that operators have voided or corrections have taken back.
    pub voided: u128,
}

/// One row of the book: a lineage under one generation in one accounting epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// Its number within the lineage, from 0.
    pub number: u32,
    /// The generation in which the lineage's effective rule last changed.
    pub generation: u64,
    /// Start of the accounting epoch, ms; `None` = `continuous`.
    pub epoch_start_ms: Option<u64>,
    /// The columns.
    pub columns: Columns,
    /// Number of legs on it, of reservations, shards and disputes that are open or remembered.
    pub legs: u32,
    /// The part of `to_shards` that belongs to shards that the book has forgotten.
    pub shards_past: u128,
}

/// A lineage with its current account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lineage {
    /// Its identity.
    pub key: Arc<LineageId>,
    /// Its unit.
    pub unit: Unit,
    /// Its kind. An unlimited rule does not change it.
    pub kind: LimitKind,
    /// The effective rule that its current account is under; `None`: the limit was withdrawn.
    pub rule: Option<Rule>,
    /// The ladder of its limit.
    pub ladder: Option<Ladder>,
    /// The largest debt that its limit allows; `None`: the route's maximum applies.
    pub overdraft_max: Option<u64>,
    /// The last generation whose changes of its rule were applied.
    pub seen_generation: u64,
    /// Book time up to which it has been replayed, ms.
    pub replayed_ms: u64,
    /// The accrued fraction of the next unit, in parts of the rule's `per_ms`.
    pub refill_remainder: u64,
    /// Number of the running epoch's first account.
    pub epoch_first: u32,
    /// End of the running accounting epoch, ms; `None`: there is none.
    pub epoch_end_ms: Option<u64>,
    /// The current account, open unless the limit was withdrawn.
    pub current: Account,
    /// Overdraft issued minus repaid, over all accounts that it ever had.
    pub debt: u128,
    /// The earliest generation that admitted a part of the debt; 0: there is no debt.
    pub debt_generation: u64,
    /// What was carried into the running epoch.
    pub carried_in: u128,
    /// Debt of earlier epochs that was repaid in the running one.
    pub earlier_repaid: u128,
    /// The running epoch's usage (spent + reserved + to shards − corrected) on its earlier accounts. Negative only if more was
    /// corrected than was used.
    pub past_used: i128,
    /// The running epoch's overdraft issued minus repaid on its earlier accounts.
    pub past_debt: i128,
    /// The alerts that were sent in the running epoch, also for thresholds of an earlier plan. Bit p: the threshold of
    /// p percent. Bit 0: the forecast. Bit 101: the alert that the lineage refuses requests.
    pub crossed: u128,
    /// When it first refused a request while holds made it nearly full, ms; 0: not since it last had room.
    pub held_full_since_ms: u64,
    /// Overdraft issued minus repaid on archived accounts of all epochs.
    pub archived_debt: i128,
    /// Usage of the running epoch on archived accounts. Negative if one of them holds the correction of another's usage.
    pub archived_used: i128,
    /// Number of legs on all its accounts, of reservations, shards and disputes that are open or remembered.
    pub legs: u32,
    /// When it may be dropped if nothing touches it before, ms; `None`: not while it has legs.
    pub drop_at_ms: Option<u64>,
    /// Operators' grants and boosts on top of the rule; `None`: there are none.
    pub operated: Option<Box<Operated>>,
    /// What open shards of gateways hold of the running epoch.
    pub in_shards: u128,
    /// Set if it is a bucket that was lowered while it lacked more than it can show now.
    pub shortfall: Option<Box<Shortfall>>,
    /// `None`: it has no lasting credits, and none can return.
    pub credits: Option<Box<Credits>>,
}

/// The lasting credits of a budget.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Credits {
    /// The credits of the running epoch, including those that it has used.
    pub amount: u128,
    /// The phases of the running epoch that have ended, oldest first.
    pub phases: Vec<Phase>,
    /// What open reservations hold on the earlier accounts of the running epoch.
    pub held_before: u128,
    /// The phases of the previous epoch, if it has used credits. What was held at its end counts as used.
    pub previous: Vec<Phase>,
    /// The start of that epoch, ms.
    pub previous_start_ms: u64,
    /// How many of the credits that it has used or held were taken afterwards. So many do not return.
    pub previous_taken: u128,
}

/// A part of an epoch in which the allowance was the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Phase {
    /// Its end, ms.
    pub until_ms: u64,
    /// The allowance. It is higher if usage was paid for that neither the allowance nor the credits covered.
    pub allowance: u128,
    /// The usage that was paid for in this phase.
    pub used: u128,
}

/// What a bucket lacked beyond its lowered burst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shortfall {
    /// The amount at the last change of the rule.
    pub amount: u64,
    /// How long the earlier rate would take to refill that amount, ms.
    pub refill_ms: u64,
    /// How long the bucket has been full since that change, ms. Less than `refill_ms`.
    pub full_ms: u64,
}

/// A closed account that reservations still refer to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedAccount {
    /// Row index of its lineage.
    pub lineage: u32,
    /// The account.
    pub account: Account,
    /// End of its accounting epoch, ms; `None`: it has none.
    pub epoch_end_ms: Option<u64>,
}

/// A reservation's amount on one account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leg {
    /// Row index of the lineage.
    pub lineage: u32,
    /// Number of the account within it.
    pub account: u32,
    /// The amount.
    pub amount: u64,
}

/// Who and what a reservation is for. Shared by the reservations of one admission path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subject {
    /// Who pays.
    pub tenant: TenantId,
    /// The user within the tenant.
    pub user: Option<UserId>,
    /// The plan's route that admitted it.
    pub route: RouteName,
}

/// A reservation, open or remembered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReservationRow {
    /// Its id.
    pub id: ReservationId,
    /// The digest of the canonical request.
    pub request_digest: [u8; 32],
    /// Who and what it is for.
    pub subject: Arc<Subject>,
    /// The labels that it was admitted with.
    pub labels: Labels,
    /// The model and the region that its request names.
    pub named: Named,
    /// The generation it was admitted under.
    pub generation: u64,
    /// The tier at admission.
    pub tier: Tier,
    /// Its stored state; never EXPIRING, which follows from the time.
    pub state: State,
    /// What was reserved.
    pub reserved: Amounts,
    /// The accounts that hold it.
    pub legs: Arc<[Leg]>,
    /// The row indexes of the lineages that hold the reserve's `rate_tokens`.
    pub rate_lineages: Box<[u32]>,
    /// Book time of admission, ms.
    pub reserved_at_ms: u64,
    /// The revision that admitted it.
    pub reserved_revision: u64,
    /// End of the hold or usage deadline, ms.
    pub expires_at_ms: u64,
    /// How long it stays EXPIRING, ms.
    pub grace_ms: u64,
    /// The operation that was bound.
    pub operation: Option<OperationId>,
    /// Book time of the start, ms; 0: not started.
    pub started_at_ms: u64,
    /// When the usage became unknown, ms; 0 if the usage is not unknown.
    pub unknown_at_ms: u64,
    /// The shadow lane's decision; `None`: the reservation is in the enforced lane.
    pub shadow: Option<Arc<ShadowDecision>>,
    /// Its end.
    pub ended: Option<Box<ReservationEnd>>,
    /// Rare values; `None` for most reservations.
    pub extras: Option<Arc<Extras>>,
}

/// How a reservation ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReservationEnd {
    /// Book time, ms.
    pub at_ms: u64,
    /// The revision that ended it; for timer work, of the last command before it.
    pub revision: u64,
    /// When it may be forgotten, ms.
    pub forget_at_ms: u64,
    /// What it used; nothing unless it was settled.
    pub actual: Amounts,
    /// Debt that remained, per unit.
    pub debt: Amounts,
}

/// An id that was released before its reserve arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tombstone {
    /// The id.
    pub id: ReservationId,
    /// The tenant of the caller that released it, for the tenant's share; `None`: not known.
    pub tenant: Option<TenantId>,
    /// Book time of the release, ms.
    pub at_ms: u64,
    /// When it may be forgotten, ms.
    pub forget_at_ms: u64,
}

/// The requests that a freeze applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FreezeScope {
    /// The tenant.
    pub tenant: TenantId,
    /// The user; `None`: the whole tenant.
    pub user: Option<UserId>,
    /// The plan's route, or [`RouteName::all`], which includes the routes of later plans.
    pub route: RouteName,
    /// The model; `None`: whatever the model.
    pub model: Option<ModelName>,
    /// The region; `None`: wherever it is served.
    pub region: Option<RegionName>,
    /// The act that sets and lifts the freeze.
    pub kind: FreezeKind,
}

/// Freezes of different kinds are independent. So each lasts until its own act is undone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum FreezeKind {
    /// An operator, a lead or a breach has frozen these requests.
    #[default]
    Ordinary,
    /// The tenant is closed. The scope is the whole tenant, on all routes.
    Close,
    /// A person is frozen or removed. The scope is that user name, on all routes.
    Person,
}

impl FreezeScope {
    /// The whole of a route for a tenant or one of its users.
    pub fn of_route(tenant: TenantId, user: Option<UserId>, route: RouteName) -> FreezeScope {
        FreezeScope { tenant, user, route, model: None, region: None, kind: FreezeKind::Ordinary }
    }

    /// The close of a tenant.
    pub fn of_close(tenant: TenantId) -> FreezeScope {
        FreezeScope { kind: FreezeKind::Close, ..FreezeScope::of_route(tenant, None, RouteName::all()) }
    }

    /// The name of a frozen or removed person in one tenant.
    pub fn of_person(tenant: TenantId, user: UserId) -> FreezeScope {
        FreezeScope {
            kind: FreezeKind::Person,
            ..FreezeScope::of_route(tenant, Some(user), RouteName::all())
        }
    }

    /// The only route that is frozen. `None`: all are.
    pub fn only_route(&self) -> Option<&RouteName> {
        Some(&self.route).filter(|route| route.as_str() != RouteName::ALL)
    }
}

impl fmt::Display for FreezeScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FreezeScope { tenant, user, route, model, region, kind } = self;
        write!(f, "{}", Quoted(tenant.as_str()))?;
        if let Some(user) = user {
            write!(f, " {}", Quoted(user.as_str()))?;
        }
        write!(f, " on {}", Quoted(route.as_str()))?;
        if let Some(model) = model {
            write!(f, " model={}", Quoted(model.as_str()))?;
        }
        if let Some(region) = region {
            write!(f, " region={}", Quoted(region.as_str()))?;
        }
        f.write_str(match kind {
            FreezeKind::Ordinary => "",
            FreezeKind::Close => " (close)",
            FreezeKind::Person => " (person)",
        })
    }
}

/// A freeze: nothing is admitted for its scope until an operator lifts it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Freeze {
    /// The scope of the freeze.
    pub scope: FreezeScope,
    /// Only requests with this label are frozen. There is at most one.
    pub labels: Labels,
    /// Book time, ms.
    pub at_ms: u64,
    /// Who or what did it.
    pub cause: FreezeCause,
}

/// Who or what froze a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FreezeCause {
    /// A settlement went past a maximum.
    Breach {
        /// The reservation that was settled.
        reservation: ReservationId,
        /// The limit that a rejection names.
        limit: LimitId,
        /// Its level.
        level: Level,
        /// The unit that was breached.
        unit: Unit,
        /// The whole usage of the booking in this unit. 0: the freeze is older than rules version 10.
        used: u64,
    },
    /// An operator.
    Operator {
        /// Who.
        actor: ActorName,
        /// Why.
        reason: String,
    },
}

/// Why a book cannot be restored from the records.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The first record is not a header, or a second one follows.
    #[error("the snapshot must have exactly one header, as its first record")]
    Header,
    /// Fewer or more records than the header says.
    #[error("the snapshot has {found} records, but its header says {announced}")]
    Records {
        /// The number that the header states.
        announced: u64,
        /// The number found in the snapshot.
        found: u64,
    },
    /// Two rows at one row index, under one id or with one name.
    #[error("the snapshot has {0} twice")]
    Duplicate(String),
    /// A row refers to one that is not there.
    #[error("{0} refers to a missing row")]
    Dangling(String),
    /// The rows' digest is not the header's.
    #[error("the digest of the snapshot's rows is {found:032x}, but its header says {announced:032x}")]
    Digest {
        /// The digest that the header states.
        announced: u128,
        /// The digest computed from the rows.
        found: u128,
    },
    /// The snapshot has a rules version that this ledger does not support.
    #[error("the snapshot needs rules version {0}, which this release does not know: upgrade this node")]
    RulesVersion(u32),
}
