//! The results of queries: plans, quotas, statements, counts, audits.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::adjust::Boost;
use crate::answer::{Receipt, Tier};
use crate::exact::Exact;
use crate::ids::{ActorName, LimitId, ModelName, RegionName, RouteName, TenantId, UserId};
use crate::labels::{Labels, LineageId};
use crate::plan::{Level, Plan, TenantRecord};
use crate::record::{Columns, Lane};
use crate::unit::Unit;

/// A plan as it was published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedPlan {
    /// The generation that it opened.
    pub generation: u64,
    /// The document, word for word.
    pub document: Arc<str>,
    /// The parsed document.
    pub plan: Arc<Plan>,
    /// Book time of its publishing, ms.
    pub published_at_ms: u64,
    /// Who published it.
    pub actor: ActorName,
    /// What it rolled back; `None`: an ordinary publish.
    pub roll_back: Option<RolledBack>,
}

/// What an operator can do to one balance. See [`crate::Book::preview_change`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BalanceChange {
    /// Set its amount.
    Amount(crate::plan::Override),
    /// Book an adjustment.
    Adjustment(crate::adjust::Adjustment),
}

/// What a publish rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RolledBack {
    /// The generation of the plan whose content it published again.
    pub restored: u64,
    /// The first generation that was rolled back. The last one is the one before the roll-back's own generation.
    pub first: u64,
}

/// What is still open of the generations that one roll-back ended. They admit nothing any more; reservations that they admitted
/// continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drain {
    /// The generation that the roll-back opened.
    pub generation: u64,
    /// What it rolled back.
    pub rolled_back: RolledBack,
    /// Book time of the roll-back, ms.
    pub at_ms: u64,
    /// Who rolled back.
    pub actor: ActorName,
    /// Open reservations of these generations that have not started.
    pub reserved: u64,
    /// Those that have started.
    pub started: u64,
    /// Those whose usage is unknown.
    pub usage_unknown: u64,
    /// What they hold, per unit, in the order of [`Unit::ALL`]. An amount that is held on several limits counts once.
    pub held: [u128; 4],
    /// Unpaid debt that began with settlements of these generations' reservations, by limit.
    pub debts: BTreeMap<LimitId, DrainDebt>,
}

/// Open debt of one limit from generations that were rolled back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DrainDebt {
    /// How many of the limit's lineages are in debt.
    pub lineages: u64,
    /// What they owe together, in the limit's unit.
    pub debt: u128,
}

impl Drain {
    /// Whether nothing is open any more: no reservation and no debt.
    pub fn is_done(&self) -> bool {
        self.reserved.plus(self.started).plus(self.usage_unknown) == 0 && self.debts.is_empty()
    }
}

/// A tenant's record as a command set it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantVersion {
    /// The tenant.
    pub tenant: TenantId,
    /// The generation that this opened.
    pub generation: u64,
    /// The whole record; `None`: it was removed.
    pub record: Option<Arc<TenantRecord>>,
    /// Book time, ms.
    pub set_at_ms: u64,
    /// Who set it.
    pub actor: ActorName,
}

/// One lineage's quota at an instant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaLine {
    /// The limit.
    pub limit: LimitId,
    /// Its level.
    pub level: Level,
    /// Its unit.
    pub unit: Unit,
    /// The user, on the user level.
    pub user: Option<UserId>,
    /// The plan's route, if the limit is keyed by it.
    pub route: Option<RouteName>,
    /// The model, if the limit is keyed by it.
    pub model: Option<ModelName>,
    /// The region, if the limit is keyed by it.
    pub region: Option<RegionName>,
    /// The labels that the limit is keyed by.
    pub labels: Labels,
    /// The lane. Suspension, freeze and tier have no effect in the shadow lane.
    pub lane: Lane,
    /// What was spent in this epoch, minus corrections; 0 for concurrency. For a bucket: what is missing from a full burst and
    /// not held.
    pub used: u64,
    /// Held by open reservations of this epoch.
    pub held: u64,
    /// What open emergency shards hold; 0 for a bucket, where this counts as used.
    pub in_shards: u64,
    /// Disputed usage of all epochs that waits for an operator. It is not part of `used`.
    pub disputed: u64,
    /// The total of the epoch (with what was carried in), the burst, or the cap; `None`: unlimited.
    pub limit_amount: Option<u64>,
    /// Available now; `None`: unlimited.
    pub remaining: Option<u64>,
    /// The lasting credits within `remaining`. If the limit is unlimited, those that wait.
    pub lasting: u64,
    /// The ratio of the ladder, parts per million, rounded down; over 1 000 000 when over the limit; 0 if unlimited.
    pub ratio_ppm: u64,
    /// The tier at this ratio; NORMAL without a ladder.
    pub tier: Tier,
    /// The lineage's debt.
    pub debt: u64,
    /// Whether that debt suspends admissions.
    pub suspended: bool,
    /// Whether the subject is frozen on any route.
    pub frozen: bool,
    /// Whether the tenant is closed.
    pub closed: bool,
    /// Whether freezes cover all of its requests.
    pub stopped: bool,
    /// Whether a nearly full budget has refused a request, and has got no more since.
    pub refusing: bool,
    /// The amount of the plan or the override, if boosts, adjustments or a carried amount make `limit_amount` differ from it.
    pub amount: Option<u64>,
    /// When the epoch ends, or the bucket is full again, ms; `None`: never, or nothing to reset.
    pub reset_at_ms: Option<u64>,
    /// The generation in which the effective rule last changed.
    pub generation: u64,
    /// Start of the accounting epoch, ms; `None` = `continuous`.
    pub epoch_start_ms: Option<u64>,
    /// The boosts that run. They are part of `limit_amount`.
    pub boosts: Vec<Boost>,
}

/// Whose quotas or statements a query asks for.
#[derive(Clone, Copy, Debug)]
pub struct QuerySubject<'a> {
    /// `None`: the global level and the groups.
    pub tenant: Option<&'a TenantId>,
    /// Adds the limits of the user.
    pub user: Option<&'a UserId>,
    /// With a tenant: adds the limits that are keyed by these labels. Without: selects groups.
    pub labels: &'a Labels,
}

impl<'a> QuerySubject<'a> {
    /// A subject without labels.
    pub fn new(tenant: Option<&'a TenantId>, user: Option<&'a UserId>) -> Self {
        QuerySubject { tenant, user, labels: Labels::none() }
    }
}

/// A reservation with unknown usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownUsage {
    /// Since when, ms.
    pub since_ms: u64,
    /// Its receipt.
    pub receipt: Receipt,
}

/// What a subject used of a limit in an accounting epoch that has ended, over all its generations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EpochStatement {
    /// The limit with its scope values.
    pub lineage: Arc<LineageId>,
    /// Its unit.
    pub unit: Unit,
    /// Start of the accounting epoch, ms.
    pub epoch_start_ms: u64,
    /// The last generation with an account in this epoch. 0: this is a sum over the users whose own statements did not fit in the
    /// book.
    pub generation: u64,
    /// What was spent or given to shards, minus corrections and what shards gave back.
    pub used: u64,
    /// Held by reservations that were made in the epoch and are still open. What they use will be added to `used`.
    pub held: u64,
    /// The sum of each column over the epoch's accounts that were used.
    pub columns: Columns,
}

/// How many rows of each kind the book holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Held, not started. EXPIRING ones count until their units come back.
    pub reserved: u64,
    /// Started.
    pub started: u64,
    /// With unknown usage.
    pub usage_unknown: u64,
    /// Ended and still remembered.
    pub remembered: u64,
    /// Ids that were released before their reserve arrived, still remembered.
    pub tombstones: u64,
    /// Accounts, open and closed.
    pub accounts: u64,
    /// Lineages.
    pub lineages: u64,
    /// Lineages in debt.
    pub indebted: u64,
    /// Freezes in force.
    pub frozen: u64,
    /// Disputes that wait for an operator.
    pub disputes: u64,
    /// When the oldest reservation in USAGE_UNKNOWN entered that state, ms; `None`: there is none.
    pub oldest_unknown_ms: Option<u64>,
}

/// How much of a ceiling of the book is used. docs/reference/limits.md explains each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CeilingUse {
    /// Its name.
    pub name: &'static str,
    /// What the book has.
    pub used: u64,
    /// The most that it takes.
    pub max: u64,
}

/// The result of a full audit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditReport {
    /// Whether there is no violation.
    pub ok: bool,
    /// The revision at which it was made.
    pub revision: u64,
    /// The book's digest there, recomputed from all rows.
    pub digest: u128,
    /// Accounts, open and closed.
    pub accounts: u64,
    /// Open reservations.
    pub open_reservations: u64,
    /// The sum of each column over all accounts, by unit, in the order of [`Unit::ALL`].
    pub sums: [Columns; 4],
    /// The first violations, at most [`crate::limits::VIOLATIONS_SHOWN_MAX`].
    pub violations: Vec<Violation>,
}

/// A broken rule of the account equation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Which rule.
    pub rule: ViolatedRule,
    /// The account, reservation or row it was found on.
    pub place: String,
    /// The columns and figures that disagree.
    pub detail: String,
}

/// The rules that can be violated. `ledger/INVARIANTS.md` explains them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ViolatedRule {
    /// The equation.
    C1,
    /// A column was negative or wrapped.
    C2,
    /// A column shrank that may only grow.
    C3,
    /// `reserved` is not the sum of the open legs.
    C4,
    /// `to_shards` is not the sum of the shards' amounts.
    C5,
    /// A lineage's `in_shards` is not the sum of what its open shards hold.
    C10,
    /// A lineage in debt has something available.
    C6,
    /// The available amount does not follow from rule and usage.
    C7,
    /// A bucket holds more than its burst.
    C8,
    /// A successor's opening is not what its predecessor carried forward.
    C9,
    /// The open part of `disputed` is not the sum of the disputes' amounts.
    C13,
    /// A derived index or sum disagrees with the rows.
    Index,
    /// The incremental digest disagrees with the rows.
    Digest,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {}: {}", self.rule, self.place, self.detail)
    }
}
