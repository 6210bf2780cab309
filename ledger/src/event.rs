//! *Events* are the ledger's numbered notifications, for example that a budget has reached a threshold or that a plan
//! was published. *Effects* are what the ledger hands to its node for the history index: ended reservations, events,
//! and the final figures of accounts.

use std::sync::Arc;

use crate::adjust::AdjustmentReceipt;
use crate::answer::{Receipt, Tier};
use crate::dispute::DisputeEvent;
use crate::ids::{
    ActorName, AdjustmentId, CredentialId, GatewayName, LimitId, ReservationId, RouteName, TenantId, UserId,
};
use crate::labels::{AmountVersion, Labels, LineageId};
use crate::plan::Level;
use crate::record::{Columns, FreezeScope, Lane};
use crate::shard::{RunTwice, ShardEvent, ShardKeyId};
use crate::unit::Unit;

/// An event with its position in the order of all events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Its number: 1 for the first event, without gaps.
    pub sequence: u64,
    /// Book time, ms.
    pub at_ms: u64,
    /// The revision of the command it belongs to; for timer work, of the last command before it.
    pub revision: u64,
    /// What happened.
    pub kind: EventKind,
}

/// The `percent` of the [`EventKind::Crossed`] which tells that a lineage will run out. No threshold is 0.
pub const FORECAST: u8 = 0;

/// The `percent` of the [`EventKind::Crossed`] which tells that a nearly full budget refuses requests. No threshold is above 100.
pub const REFUSING: u8 = 101;

/// The usage of a lineage at the time of a threshold event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The lineage's unit.
    pub unit: Unit,
    /// The plan's currency, if the unit is money.
    pub currency: Option<String>,
    /// What the event counts as used. For tokens and money, holds are part of it only in [`REFUSING`], or before
    /// [`crate::rules::SPENT_ALERTS`].
    pub used: u64,
    /// What the lineage may use in its epoch.
    pub allowed: u64,
    /// End of the epoch, ms; `None`: it has none.
    pub epoch_end_ms: Option<u64>,
    /// The [forecast](crate::plan::runs_out_ms), ms.
    pub runs_out_ms: Option<u64>,
}

/// An act on the cluster itself, which changes nothing else in the book: a backup, a change of the members, and the like.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Act {
    /// The kind of its event, in capitals, such as `MEMBER_REMOVED`. It is text, so that a further kind needs no rules version.
    pub kind: String,
    /// Who did it.
    pub actor: ActorName,
    /// What was done, for people.
    pub what: String,
}

/// What has happened to a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialChange {
    /// It is new.
    Created,
    /// It has a new secret.
    Rotated,
    /// It was set again with the same secret, and with another holder, description, option or expiry.
    Edited,
    /// The command `SetKeyExpiry` has changed it.
    Expiry,
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A lineage crossed a threshold of its ladder; once per lineage, epoch and threshold, unless an operator arms it again.
    Crossed {
        /// The lineage.
        lineage: Arc<LineageId>,
        /// Start of its accounting epoch, ms; `None` = `continuous`.
        epoch_start_ms: Option<u64>,
        /// The threshold, percent; or [`FORECAST`], or [`REFUSING`].
        percent: u8,
        /// The tier that begins there; [`Tier::Normal`]: none does.
        tier: Tier,
        /// The amounts; `None` before rules version 10.
        progress: Option<Box<Progress>>,
    },
    /// A lineage went into debt: its subjects are suspended until it is repaid.
    Indebted {
        /// The lineage.
        lineage: Arc<LineageId>,
        /// The reservation whose settlement made the debt; `None`: an operator's charge did.
        reservation: Option<ReservationId>,
    },
    /// A lineage's debt was repaid in full.
    Repaid {
        /// The lineage.
        lineage: Arc<LineageId>,
    },
    /// A lineage's debt ended with its accounting epoch (`carry_debt: false`).
    Forgiven {
        /// The lineage.
        lineage: Arc<LineageId>,
        /// The amount.
        amount: u128,
    },
    /// A boost ended at its time. If an operator ends one, the event is [`EventKind::Adjusted`].
    BoostEnded {
        /// The lineage.
        lineage: Arc<LineageId>,
        /// The adjustment that had begun it.
        boost: AdjustmentId,
    },
    /// A settlement went past the maximum debt or the execution hard cap. It was booked in full.
    Breached {
        /// The reservation.
        reservation: ReservationId,
        /// The scope of the freeze, if there is one: the reservation's narrowest scope, on its route.
        scope: FreezeScope,
        /// The label of the freeze, if it has one.
        labels: Labels,
        /// Its lane. In the shadow lane nothing is ever frozen.
        lane: Lane,
        /// The unit.
        unit: Unit,
        /// The limit whose maximum debt was passed; `None`: the execution hard cap was passed.
        limit: Option<LimitId>,
        /// The level that was frozen; `Global`: nothing was frozen, because a breach never freezes the global level.
        frozen: Level,
    },
    /// Usage was disputed, confirmed or voided.
    Dispute(Box<DisputeEvent>),
    /// An operator lifted a freeze.
    Unfrozen {
        /// The scope of the freeze.
        scope: FreezeScope,
        /// The label of the freeze, if it has one.
        labels: Labels,
        /// Who did it.
        actor: ActorName,
        /// Why.
        reason: String,
    },
    /// An operator said what an operation with unknown usage used.
    UnknownResolved {
        /// The reservation, which this ended.
        reservation: ReservationId,
        /// Its tenant.
        tenant: TenantId,
        /// Its user.
        user: Option<UserId>,
        /// The plan's route.
        route: RouteName,
        /// Who did it.
        actor: ActorName,
        /// The reason that the operator gave.
        reason: String,
    },
    /// An operator froze a route for a subject.
    Frozen {
        /// The scope of the freeze.
        scope: FreezeScope,
        /// The label of the freeze, if it has one.
        labels: Labels,
        /// Who did it.
        actor: ActorName,
        /// Why.
        reason: String,
    },
    /// An operator's adjustment was booked, or a boost begun or ended.
    Adjusted(Arc<AdjustmentReceipt>),
    /// A plan with a change was published.
    PlanPublished {
        /// The new generation.
        generation: u64,
        /// Whether the publish was forced and destroyed what was held on limits or owed to them.
        forced: bool,
        /// Who did it.
        actor: ActorName,
    },
    /// A plan was rolled back. This event follows the one of the publish.
    RolledBack {
        /// The new generation.
        generation: u64,
        /// The generation whose plan is active again.
        restored: u64,
        /// The first of the generations that were rolled back, up to the one before `generation`.
        first: u64,
        /// Who did it.
        actor: ActorName,
    },
    /// A webhook was set, changed or removed. The event has neither address nor key.
    WebhookSet {
        /// The tenant, or [`TenantId::platform`].
        tenant: TenantId,
        /// Whether it was removed.
        removed: bool,
        /// Who did it.
        actor: ActorName,
    },
    /// A credential was set, changed or removed. The event has nothing of its secret.
    CredentialSet {
        /// The credential's name.
        id: CredentialId,
        /// The tenant that owns the credential; `None` for an operator's credential.
        tenant: Option<TenantId>,
        /// Whether it was removed.
        removed: bool,
        /// What was set. `None`: it was removed, or the event is older than rules version 17.
        change: Option<CredentialChange>,
        /// With a `change`: when the credential expires from now on, ms.
        expires_at_ms: Option<u64>,
        /// Who did it.
        actor: ActorName,
    },
    /// An operator raised the rules version.
    RulesRaised {
        /// The active version from then on.
        rules_version: u32,
        /// Who did it.
        actor: ActorName,
    },
    /// Somebody acted on the cluster itself.
    Acted(Box<Act>),
    /// A gateway process was registered. Earlier processes of this gateway get no more shards.
    GatewayRegistered {
        /// The gateway.
        name: GatewayName,
        /// The boot epoch of the process.
        boot_epoch: u64,
    },
    /// Something happened to an emergency shard.
    Shard(Box<ShardEvent>),
    /// A request with an idempotency key ran on a shard and was admitted by the ledger too.
    ShardRunTwice(Box<RunTwice>),
    /// A key that shards are signed with was added or removed.
    ShardKeySet {
        /// Its number.
        id: ShardKeyId,
        /// Whether it was removed.
        removed: bool,
        /// Who did it.
        actor: ActorName,
    },
    /// An amount for one subject was set or removed.
    AmountSet(Box<AmountVersion>),
    /// Labels of a tenant were set or removed.
    TenantLabelsSet {
        /// The new generation.
        generation: u64,
        /// The tenant.
        tenant: TenantId,
        /// All its labels from then on.
        labels: Labels,
        /// Who did it.
        actor: ActorName,
    },
    /// A tenant's record was set or removed, and that changed something.
    TenantSet {
        /// The new generation.
        generation: u64,
        /// The tenant.
        tenant: TenantId,
        /// Who did it.
        actor: ActorName,
    },
}

impl EventKind {
    /// The tenant that may read the event, if there is one.
    pub fn addressee(&self) -> Option<TenantId> {
        let of_refund = || crate::usage::refund::Refund::of(self)?.tenant;
        let of_key = || crate::credential::expiring::ExpiringKey::from_event(self)?.tenant;
        self.tenant().cloned().or_else(of_refund).or_else(of_key)
    }

    /// The tenant that this event counts toward, since each tenant may fill only a share of the kept events. See also
    /// [`EventKind::addressee`].
    pub fn tenant(&self) -> Option<&TenantId> {
        match self {
            EventKind::Crossed { lineage, .. }
            | EventKind::Indebted { lineage, .. }
            | EventKind::Repaid { lineage }
            | EventKind::BoostEnded { lineage, .. }
            | EventKind::Forgiven { lineage, .. } => lineage.tenant.as_ref(),
            EventKind::Adjusted(receipt) => receipt.command.lineage.tenant.as_ref(),
            EventKind::Breached { scope, .. }
            | EventKind::Unfrozen { scope, .. }
            | EventKind::Frozen { scope, .. } => Some(&scope.tenant),
            EventKind::UnknownResolved { tenant, .. }
            | EventKind::TenantLabelsSet { tenant, .. }
            | EventKind::TenantSet { tenant, .. } => Some(tenant),
            EventKind::WebhookSet { tenant, .. } => Some(tenant).filter(|tenant| !tenant.is_platform()),
            EventKind::AmountSet(version) => version.subject.tenant.as_ref(),
            EventKind::CredentialSet { tenant, .. } => tenant.as_ref(),
            EventKind::Dispute(event) => Some(&event.tenant),
            EventKind::Shard(event) => Some(&event.tenant),
            EventKind::ShardRunTwice(twice) => Some(&twice.tenant),
            EventKind::GatewayRegistered { .. }
            | EventKind::ShardKeySet { .. }
            | EventKind::PlanPublished { .. }
            | EventKind::RolledBack { .. }
            | EventKind::Acted(_)
            | EventKind::RulesRaised { .. } => None,
        }
    }
}

/// A record for the node's history index. Drained after each entry; never part of the book.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A reservation ended, or its estimated settlement was corrected.
    Ended(Arc<Receipt>),
    /// An event.
    Event(Arc<Event>),
    /// An account that had been used was archived.
    Statement(Arc<Statement>),
}

/// What remains of an archived account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    /// The lineage.
    pub lineage: Arc<LineageId>,
    /// The lineage's unit.
    pub unit: Unit,
    /// The account's generation.
    pub generation: u64,
    /// Start of its accounting epoch, ms; `None` = `continuous`.
    pub epoch_start_ms: Option<u64>,
    /// Its final columns.
    pub columns: Columns,
    /// Book time at which it was archived, ms.
    pub at_ms: u64,
}
