//! The results of commands: the answer itself, the receipt of a reservation, and the reasons for a refusal.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::adjust::AdjustmentReceipt;
use crate::capacity::BudgetHold;
use crate::capacity::LineRefusal;
use crate::dispute::Excess;
use crate::ids::{ActorName, IdempotencyKey, LimitId, OperationId, ReservationId};
use crate::labels::{Labels, LineageId};
use crate::loss::LimitLoss;
use crate::plan::Level;
use crate::record::{Lane, Leg, Subject};
use crate::registry::Written;
use crate::rules::Need;
use crate::shadow::ShadowDecision;
use crate::shard::{GatewayRow, Shard, ShardState};
use crate::unit::{Amounts, Unit};
use crate::usage::Named;
use crate::usage::reversal::{Obstacle, Reversed};

/// The answer to one command. The book's revision after it is [`crate::Book::revision`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Reserve, start, settle, release, renew, report unknown: the reservation's receipt.
    Reservation(Arc<Receipt>),
    /// Release of an id that the book does not know: it has a tombstone now (or had one already).
    Tombstone {
        /// The id.
        id: ReservationId,
    },
    /// Publish of a plan or of a tenant record.
    Published {
        /// The active generation.
        generation: u64,
        /// False if the same content was active already.
        changed: bool,
    },
    /// A subject and route are frozen (or were already).
    Frozen {
        /// Whether it was not frozen before.
        changed: bool,
    },
    /// A freeze was lifted (or there was none).
    Unfrozen {
        /// Whether there was a freeze.
        changed: bool,
    },
    /// An adjustment was booked, now or when its id was first used.
    Adjusted(Arc<AdjustmentReceipt>),
    /// A booking was taken back, now or when the id of the reversal was first used.
    Reversed(Box<Reversed>),
    /// Disputed usage was confirmed or voided.
    DisputeResolved,
    /// A webhook was set, removed or advanced (or was so already).
    Webhook {
        /// Whether anything changed.
        changed: bool,
    },
    /// A credential was set or removed (or was so already).
    Credential {
        /// Whether anything changed.
        changed: bool,
    },
    /// A gateway process is registered (or was already).
    Gateway(GatewayRow),
    /// A shard was issued, extended, closed or corrected (or was so already).
    Shard(Arc<Shard>),
    /// A key that shards are signed with was added or removed (or was so already).
    ShardKey {
        /// Whether anything changed.
        changed: bool,
    },
    /// The counts of a gateway were added (or had been already).
    TrafficReported,
    /// An action on the cluster, such as a backup, was recorded as an event.
    ActRecorded,
    /// The answer to a command that has no other result. The change is made, or was made before.
    Done {
        /// Whether anything changed.
        changed: bool,
    },
    /// Requests that a gateway served without the ledger (*runs*) now have rows in the usage record.
    RunsAdded {
        /// How many of these runs were new.
        added: u32,
    },
    /// A member's id and disk are remembered as removed (or were already).
    MemberRetired {
        /// Whether the member was not recorded as removed before.
        changed: bool,
    },
    /// Timer work was done.
    Ticked {
        /// Reservations that expired.
        expired: u32,
        /// Reservations that became USAGE_UNKNOWN.
        unknown: u32,
        /// Ended reservations that were forgotten.
        forgotten: u32,
        /// Whether more timer work is due already.
        more: bool,
    },
    /// The active rules version.
    Rules {
        /// The version.
        rules_version: u32,
    },
    /// The command changed nothing, for this reason.
    Refused(Refusal),
    /// What a write to the registry has done.
    Written(Box<Written>),
}

/// The durable facts of a reservation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The reservation.
    pub id: ReservationId,
    /// Its state now.
    pub state: State,
    /// The subject and the accounts of the reservation. Receipts with an equal hold share this value, as most receipts of one
    /// subject do.
    pub hold: Arc<Hold>,
    /// The digest of the canonical request.
    pub request_digest: [u8; 32],
    /// The policy generation it was admitted under.
    pub generation: u64,
    /// The tier at admission.
    pub tier: Tier,
    /// What was reserved, per unit: the requested amount, or less where the request named a minimum.
    pub reserved: Amounts,
    /// Book time of admission, ms.
    pub reserved_at_ms: u64,
    /// The revision that admitted it.
    pub reserved_revision: u64,
    /// When the hold ends (RESERVED) or the usage deadline passes (STARTED), ms.
    pub expires_at_ms: u64,
    /// The operation that was bound.
    pub operation: Option<OperationId>,
    /// Book time of the start, ms.
    pub started_at_ms: Option<u64>,
    /// What it was settled with. After an estimated settlement, [`Receipt::used`] also considers the correction.
    pub actual: Option<Amounts>,
    /// Book time of its end, ms.
    pub ended_at_ms: Option<u64>,
    /// The revision that ended it.
    pub ended_revision: Option<u64>,
    /// For each unit, the largest debt among the reservation's lineages right after the settlement.
    pub debt: Amounts,
    /// Rare values; `None` for most reservations.
    pub extras: Option<Arc<Extras>>,
    /// The shadow lane's decision; `None`: the reservation is in the enforced lane. `tier`, which a gateway acts on, is NORMAL in
    /// the shadow lane.
    pub shadow: Option<Arc<ShadowDecision>>,
}

/// Values that few reservations have. They are a separate type, so that other reservations need no memory for them. Shared by a
/// reservation and its receipts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extras {
    /// The requested amounts of the units that were granted only in part.
    pub asked: Amounts,
    /// The idempotency key it was made with.
    pub key: Option<IdempotencyKey>,
    /// Its estimated settlement; `None`: its settlement was exact, or it has none.
    pub estimate: Option<Estimate>,
    /// The operator who stated the usage, in a report or in place of unknown usage; `None`: the executor reported it.
    pub resolved_by: Option<ActorName>,
    /// A gateway runs the request, or has measured its usage. Callers cannot change such a reservation.
    pub by_gateway: bool,
    /// It is a [report](crate::command::Report): it held nothing.
    pub reported: bool,
    /// Its usage was unknown for so long that its slots have returned.
    pub slots_returned: bool,
    /// Its usage was unknown for so long that it was settled as held. The executor's settlement counts as the correction.
    pub settled_as_held: bool,
    /// What shared limits have booked as disputed and not as spent; `None`: nothing, or an operator has confirmed it.
    pub disputed: Option<Box<Excess>>,
    /// What its budgets hold in place of the reserved amounts. It ends with the reservation, or when the usage becomes unknown.
    pub budget_hold: Option<BudgetHold>,
}

/// An estimated settlement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Estimate {
    /// Its correction; `None`: there was none yet.
    pub correction: Option<Correction>,
}

/// The correction of an estimated settlement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Correction {
    /// Book time, ms.
    pub at_ms: u64,
    /// The revision that booked the correction.
    pub revision: u64,
    /// What the operation really used.
    pub actual: Amounts,
    /// For each unit, the largest debt among the reservation's lineages right after the correction.
    pub debt: Amounts,
}

impl Receipt {
    /// The correction of its estimated settlement, if there was one.
    pub fn correction(&self) -> Option<&Correction> {
        self.extras.as_ref()?.estimate.as_ref()?.correction.as_ref()
    }

    /// The known usage: the corrected amounts if there is a correction, otherwise the settled amounts.
    pub fn used(&self) -> Option<Amounts> {
        self.correction().map(|correction| correction.actual).or(self.actual)
    }

    /// The lane in which the reservation was admitted. It settles in the same lane.
    pub fn lane(&self) -> Lane {
        if self.shadow.is_some() { Lane::Shadow } else { Lane::Enforced }
    }
}

/// The part of a receipt that says where its amounts are held. Only the amounts can change, if the hold is lowered.
#[derive(Clone, Debug)]
pub struct Hold {
    /// Who and what it is for.
    pub subject: Arc<Subject>,
    /// The labels that it was admitted with, those of its credential and its tenant included.
    pub labels: Labels,
    /// The model and the region that its request names, for the usage record.
    pub(crate) named: Named,
    /// The amounts, by account.
    pub legs: Box<[LegReceipt]>,
    /// The same amounts as `legs`, but with the indexes of the accounts in the book's tables; empty outside of a book.
    /// The field is here so that a reservation and its receipts share one `Arc`.
    pub(crate) indexed_legs: SmallVec<Leg, 8>,
    /// The row indexes of the lineages that hold the reserve's `rate_tokens`; empty outside of a book.
    pub(crate) rate_lineages: Box<[u32]>,
}

impl Hold {
    /// The hold of a receipt outside of a book.
    pub fn new(subject: Subject, legs: Box<[LegReceipt]>) -> Hold {
        Hold {
            subject: Arc::new(subject),
            labels: Labels::NONE,
            named: Named::default(),
            legs,
            indexed_legs: SmallVec::new(),
            rate_lineages: Box::default(),
        }
    }

    /// The model and the region that its request names. Only the book knows them, since rules version 10.
    pub fn named(&self) -> &Named {
        &self.named
    }

    /// The same hold with labels.
    #[must_use]
    pub fn with_labels(self, labels: Labels) -> Hold {
        Hold { labels, ..self }
    }
}

/// Compares what receipts show; the private fields do not count.
impl PartialEq for Hold {
    fn eq(&self, other: &Hold) -> bool {
        self.subject == other.subject && self.labels == other.labels && self.legs == other.legs
    }
}

impl Eq for Hold {}

/// One leg of a receipt: the amount on one account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LegReceipt {
    /// The limit.
    pub limit: LimitId,
    /// Its level.
    pub level: Level,
    /// Its unit.
    pub unit: Unit,
    /// The amount held at admission. On a rate, it can differ from the reserved `tokens`.
    pub amount: u64,
    /// The account's generation.
    pub generation: u64,
    /// Start of the account's accounting epoch, ms; `None` = `continuous`.
    pub epoch_start_ms: Option<u64>,
    /// End of the epoch, when the limit resets, ms; `None`: the epoch has no end.
    pub epoch_end_ms: Option<u64>,
}

/// States of a reservation in the book.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    /// Held, not started.
    Reserved,
    /// Bound to an operation that runs.
    Started,
    /// The hold TTL has passed; the units come back after a grace period.
    Expiring,
    /// Ended by the hold TTL.
    Expired,
    /// Ended by release, or a tombstone.
    Released,
    /// Nobody knows what the operation used; its units stay held.
    UsageUnknown,
    /// Ended with its actual amounts.
    Settled,
    /// Settled, with a lineage in debt afterwards.
    SettledWithDebt,
}

impl State {
    /// The word used on the wire and in output.
    pub fn as_str(self) -> &'static str {
        match self {
            State::Reserved => "RESERVED",
            State::Started => "STARTED",
            State::Expiring => "EXPIRING",
            State::Expired => "EXPIRED",
            State::Released => "RELEASED",
            State::UsageUnknown => "USAGE_UNKNOWN",
            State::Settled => "SETTLED",
            State::SettledWithDebt => "SETTLED_WITH_DEBT",
        }
    }

    /// Whether its legs are still held.
    pub fn is_open(self) -> bool {
        matches!(self, State::Reserved | State::Started | State::Expiring | State::UsageUnknown)
    }
}

/// How full the limits of a request are, measured by their thresholds. The limit in the highest tier decides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Tier {
    /// Below the alert threshold.
    #[default]
    Normal,
    /// From the alert threshold on.
    DegradedLight,
    /// From the degrade threshold on.
    DegradedHeavy,
}

impl Tier {
    /// The word used on the wire and in output.
    pub fn as_str(self) -> &'static str {
        match self {
            Tier::Normal => "NORMAL",
            Tier::DegradedLight => "DEGRADED_LIGHT",
            Tier::DegradedHeavy => "DEGRADED_HEAVY",
        }
    }
}

/// The field of an invalid reserve whose labels have wrong names. Unlike a wrong value, only a program can cause that.
pub const LABEL_NAMES_FIELD: &str = "labels.names";

/// The field of a reserve that names a unit with the amount 0.
pub const AMOUNT_UNITS_FIELD: &str = "amounts.units";

/// Why a command changed no balance. The book checks the reasons in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The command is invalid, always or under the active plan.
    Invalid {
        /// The field that is wrong.
        field: &'static str,
        /// What is wrong with it.
        problem: String,
    },
    /// The same id with other content.
    Conflict {
        /// The state of the reservation that has the id.
        state: State,
    },
    /// The reservation's state does not allow the command.
    WrongState {
        /// The state.
        state: State,
    },
    /// No such reservation (never made, or ended and forgotten).
    NotFound,
    /// A caller wants to change a reservation that a gateway runs itself.
    RunByGateway,
    /// No disputed usage with this id waits for an operator.
    NoDispute,
    /// The dispute has another number of bookings than the operator has seen.
    DisputeGrew {
        /// The number that it has.
        bookings: u64,
    },
    /// The id is unknown, and its timestamp is before the *id floor*: the oldest time that a new id may have.
    IdTooOld {
        /// The floor, ms.
        floor_ms: u64,
    },
    /// The id is unknown, and its timestamp is too far ahead of the book's clock.
    IdInFuture {
        /// The latest time allowed, ms.
        latest_ms: u64,
    },
    /// The active generation is not the one that the caller expected.
    GenerationMismatch {
        /// The active generation.
        generation: u64,
    },
    /// The plan would destroy holds or debts of limits. The publish was not forced, or the change cannot be forced.
    Destructive {
        /// The losses, by limit id.
        losses: Vec<LimitLoss>,
    },
    /// The same adjustment id with other content.
    AdjustmentConflict,
    /// The rules of reversals do not allow it.
    Reversal(Obstacle),
    /// The command names an accounting epoch that is not running. A closed epoch is final.
    EpochClosed {
        /// Start of the running epoch, ms; `None` = `continuous`.
        running_start_ms: Option<u64>,
    },
    /// The command needs a later rules version than the active one.
    NeedsRules {
        /// The feature, and the version that it needs.
        need: Need,
        /// The active version.
        in_force: u32,
    },
    /// The gateway is not registered, or its registration was forgotten: it has to register first.
    NotRegistered,
    /// A newer process of the gateway is registered, so this process gets no more shards.
    Fenced {
        /// The boot epoch of the newer process.
        boot_epoch: u64,
    },
    /// The shard belongs to another gateway, or to another process of this gateway.
    ForeignShard,
    /// No such shard: it was never issued, or it ended and was forgotten.
    NoShard,
    /// The shard id was used with other content, or the shard's state does not allow the command.
    ShardConflict {
        /// The shard's state.
        state: ShardState,
    },
    /// A configured ceiling of the book is reached; nothing is evicted for it.
    Overloaded {
        /// The ceiling's name in docs/reference/limits.md.
        ceiling: &'static str,
    },
    /// More than half of a ceiling is used, and the tenant has its share of it.
    OverShare {
        /// The ceiling's name in docs/reference/limits.md.
        ceiling: &'static str,
    },
    /// The request has a new value of a label, and its tenant has as many as the plan allows.
    TooManyValues {
        /// The name of the label.
        label: String,
        /// Its `values_max`.
        most: usize,
    },
    /// A limit refused.
    Rejected(Rejection),
    /// A limit that is keyed by labels refused.
    RejectedFor {
        /// The refusal.
        rejection: Rejection,
        /// The balance that refused.
        lineage: Arc<LineageId>,
    },
    /// The request has to wait for a limit, or has waited in vain.
    InLine(Box<LineRefusal>),
}

impl Refusal {
    /// The refusal by a limit, if it is one.
    pub fn rejection(&self) -> Option<&Rejection> {
        match self {
            Refusal::Rejected(rejection) | Refusal::RejectedFor { rejection, .. } => Some(rejection),
            Refusal::InLine(line) => line.refusal.rejection(),
            _ => None,
        }
    }
}

/// A refusal by a limit. Carries no amounts, so it can never show another tenant's numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The policy generation that decided.
    pub generation: u64,
    /// The limit that was hit.
    pub limit: LimitId,
    /// Its level.
    pub level: Level,
    /// Its unit.
    pub unit: Unit,
    /// Why.
    pub reason: Reason,
    /// When the limit resets, ms; `None` for buckets that never refill, for concurrency, and for the reasons frozen and never
    /// fits.
    pub reset_at_ms: Option<u64>,
    /// How long to wait, never too short, ms; `None` if waiting does not help or the time is unknown.
    pub retry_after_ms: Option<u64>,
    /// Whether all limits that refuse are spent budgets of money with a ladder. The request may then go on if it is made cheaper.
    pub may_degrade: bool,
}

/// Why a limit refused, in the order of reporting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reason {
    /// The subject and route are frozen until an operator lifts it.
    Frozen,
    /// The request is larger than the limit can ever give.
    NeverFits,
    /// The lineage is in debt.
    Debt,
    /// Open reservations fill the limit; some will come back.
    Held,
    /// The limit is spent.
    Spent,
}

impl Reason {
    /// All reasons, in the order of reporting.
    pub const ALL: [Reason; 5] =
        [Reason::Frozen, Reason::NeverFits, Reason::Debt, Reason::Held, Reason::Spent];

    /// The word used on the wire and in output.
    pub fn as_str(self) -> &'static str {
        match self {
            Reason::Frozen => "frozen",
            Reason::NeverFits => "never fits",
            Reason::Debt => "debt",
            Reason::Held => "held",
            Reason::Spent => "spent",
        }
    }
}
