//! The types for emergency shards. The book takes a shard's capacity from the limits before a gateway may spend it.

use std::fmt;

use smallvec::SmallVec;

use crate::answer::Tier;
use crate::credential::SecretHash;
use crate::exact::Exact;
use crate::ids::{
    ActorName, GatewayName, IdempotencyKey, ModelName, RegionName, ReservationId, RouteName, ShardId,
    TenantId,
};
use crate::plan::OtherNames;
use crate::record::Leg;
use crate::unit::Amounts;

/// The position of a command in the log. A later command always has a greater one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fence {
    /// The Raft term of its entry.
    pub term: u64,
    /// The log index of its entry.
    pub index: u64,
    /// Its position in the entry, from 0.
    pub position: u32,
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.term, self.index, self.position)
    }
}

/// A registered gateway. Only its latest process may have shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewayRow {
    /// The gateway's name.
    pub name: GatewayName,
    /// The hash of the secret that the gateway's latest process generated.
    pub boot: SecretHash,
    /// The boot epoch of that process: the revision of its registration. A later process has a greater boot epoch.
    pub boot_epoch: u64,
    /// The log position of the registration.
    pub fence: Fence,
    /// Book time of the registration, ms.
    pub registered_at_ms: u64,
    /// When it may be forgotten, ms. A gateway that still runs then registers again.
    pub forget_at_ms: u64,
}

/// What a shard is for. Requests with the same subject touch the same global and tenant limits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardSubject {
    /// Who pays.
    pub tenant: TenantId,
    /// The route as requests name it.
    pub route: RouteName,
    /// The model, if the plan distinguishes models.
    pub model: Option<ModelName>,
    /// The region, if the plan distinguishes regions.
    pub region: Option<RegionName>,
}

/// Who spends a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardHolder {
    /// One process of a gateway. The plan bounds its shards, and unused amounts come back.
    Gateway {
        /// The gateway.
        name: GatewayName,
        /// The hash of the secret that the process generated.
        boot: SecretHash,
    },
    /// An older limiter with a fixed budget during a roll-out. It gives nothing back, except slots.
    Limiter {
        /// The limiter's name.
        name: GatewayName,
        /// The operator who gave the budget.
        actor: ActorName,
    },
}

impl ShardHolder {
    /// The name of the gateway or limiter.
    pub fn name(&self) -> &GatewayName {
        match self {
            ShardHolder::Gateway { name, .. } | ShardHolder::Limiter { name, .. } => name,
        }
    }

    /// Whether unused amounts come back to the limits. True for gateways, false for a limiter.
    pub(crate) fn returns_unused(&self) -> bool {
        matches!(self, ShardHolder::Gateway { .. })
    }
}

/// The number of a key that shards are signed with.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardKeyId(pub [u8; 8]);

impl fmt::Display for ShardKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for ShardKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A public key for signatures of shards. The book keeps a ring of them; a signature by any key in the ring is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardKeyRow {
    /// Its number.
    pub id: ShardKeyId,
    /// The Ed25519 public key.
    pub public: [u8; 32],
    /// Book time at which it was added, ms.
    pub added_at_ms: u64,
    /// Who added it.
    pub actor: ActorName,
}

/// The state of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ShardState {
    /// It may be spent.
    Issued,
    /// It may not be spent any more, and its holder has not reported its usage.
    Expired,
    /// Its holder or an operator reported its usage.
    Closed,
    /// Nobody reported its usage in time: all of it counts as used.
    Lost,
    /// An operator corrected the unknown usage.
    Corrected,
}

impl ShardState {
    /// The word used on the wire and in output.
    pub fn as_str(self) -> &'static str {
        match self {
            ShardState::Issued => "ISSUED",
            ShardState::Expired => "EXPIRED",
            ShardState::Closed => "CLOSED",
            ShardState::Lost => "LOST",
            ShardState::Corrected => "CORRECTED",
        }
    }

    /// Whether its usage has not been reported yet.
    pub fn is_open(self) -> bool {
        matches!(self, ShardState::Issued | ShardState::Expired)
    }
}

/// Whether shards hold more than twice their share of what is left of a limit. `available` is the rest, outside of shards.
pub fn is_over_shared(in_shards: u128, available: u128, share_percent: u8) -> bool {
    in_shards.times(100) > u128::from(share_percent).times(2).times(available.plus(in_shards))
}

/// A shard as the book stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// Its id.
    pub id: ShardId,
    /// Who spends it.
    pub holder: ShardHolder,
    /// What it is for.
    pub subject: ShardSubject,
    /// The plan's route that its requests take.
    pub route: RouteName,
    /// Its state.
    pub state: ShardState,
    /// The total amounts that the shard took from the limits.
    pub amounts: Amounts,
    /// The usage of the runs that were added to the usage record while the shard was open. The shard's own row leaves
    /// it out, so that it does not count twice.
    pub in_runs: Amounts,
    /// The accounts that it was taken from.
    pub legs: SmallVec<Leg, 8>,
    /// The plan's generation when it was last issued or extended.
    pub generation: u64,
    /// The start of the latest accounting epoch that it was taken from, ms; 0: `continuous`.
    pub epoch_start_ms: u64,
    /// The tier of its requests.
    pub tier: Tier,
    /// The boot epoch of the process that holds the shard; 0: a limiter holds it.
    pub boot_epoch: u64,
    /// The log position of that process's registration.
    pub registration: Fence,
    /// The log position of the command that last issued or extended it.
    pub fence: Fence,
    /// Book time of that command, ms.
    pub issued_at_ms: u64,
    /// When the shard expires and may no longer be spent, ms.
    pub expires_at_ms: u64,
    /// When the whole shard counts as used if nobody has reported its usage, ms.
    pub lost_at_ms: u64,
    /// The key that it is signed with; `None`: a limiter holds it, whose shards are not signed.
    pub key: Option<ShardKeyId>,
    /// How it ended.
    pub end: Option<Box<ShardEnd>>,
    /// When its slots return.
    pub slot_return: SlotReturn,
    /// The other names of the subject's model. Only a command with the same list extends the shard.
    pub other_names: OtherNames,
}

/// When the slots of a shard return to their limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SlotReturn {
    /// When the shard ends.
    AtEnd,
    /// At this time, ms, if nobody has closed the shard.
    At(u64),
    /// They have returned before the shard's end.
    Done,
}

impl SlotReturn {
    /// When its timer is due, ms. `None`: it has no timer.
    pub fn due_ms(self) -> Option<u64> {
        match self {
            SlotReturn::At(due_ms) => Some(due_ms),
            SlotReturn::AtEnd | SlotReturn::Done => None,
        }
    }
}

/// How a shard ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardEnd {
    /// Book time, ms.
    pub at_ms: u64,
    /// The revision that ended it; for timer work, of the last command before it.
    pub revision: u64,
    /// When it may be forgotten, ms.
    pub forget_at_ms: u64,
    /// The reported usage.
    pub said: ShardUsage,
    /// The operator who reported it; `None`: its holder or nobody did.
    pub actor: Option<ActorName>,
    /// What came back to the limits it was taken from.
    pub back: Amounts,
    /// An operator's later correction of the unknown part.
    pub correction: Option<ShardCorrection>,
}

/// The usage of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardUsage {
    /// What was used.
    pub spent: Amounts,
    /// Amounts whose usage is unknown. They count as used.
    pub unknown: Amounts,
    /// A digest of the runs that were reported with it.
    pub runs_digest: u128,
}

/// An operator's correction of a shard's unknown usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardCorrection {
    /// Book time, ms.
    pub at_ms: u64,
    /// What was really used, in all.
    pub spent: Amounts,
    /// The amounts that the correction returned to the limits.
    pub back: Amounts,
    /// The operator who made the correction.
    pub actor: ActorName,
}

/// Register a newly started process of a gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisterGateway {
    /// The gateway.
    pub name: GatewayName,
    /// The hash of a secret that this process generated.
    pub boot: SecretHash,
    /// The latest boot epoch that the gateway knows; 0: there was none. This keeps a late message from replacing a newer process.
    pub before: u64,
}

/// Issue a shard, or extend it and fill it up. It takes the amounts from all global and tenant limits, or from none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssueShard {
    /// The shard id that the holder chose.
    pub id: ShardId,
    /// Who will spend it.
    pub holder: ShardHolder,
    /// What it is for.
    pub subject: ShardSubject,
    /// The other names of the subject's model.
    pub other_names: OtherNames,
    /// The total that it should have, including what it has already.
    pub amounts: Amounts,
    /// The smallest acceptable amounts; 1 for an absent unit.
    pub minimum: Amounts,
    /// How long a limiter's budget lasts, ms. A gateway's shard lasts as long as the plan says.
    pub ttl_ms: Option<u64>,
    /// The key that the leader signs it with.
    pub key: Option<ShardKeyId>,
}

/// End a shard and report its usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CloseShard {
    /// The shard.
    pub id: ShardId,
    /// Who reports the usage.
    pub by: ShardCloser,
    /// What was used.
    pub spent: Amounts,
    /// Amounts whose usage is unknown.
    pub unknown: Amounts,
    /// Requests with an idempotency key that ran on it.
    pub runs: Vec<ShardRun>,
}

/// Who reports the usage of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardCloser {
    /// The gateway that holds it.
    Gateway {
        /// The hash of the secret of the process that received the shard.
        boot: SecretHash,
        /// The last fence in that process's journal, if a later process closes the shard; `None`: the holder itself closes it.
        journal: Option<Fence>,
    },
    /// An operator.
    Operator {
        /// Who did it.
        actor: ActorName,
        /// The reason that the operator gave.
        reason: String,
    },
}

/// A request with an idempotency key that ran on a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardRun {
    /// The key.
    pub key: IdempotencyKey,
    /// The digest of the request.
    pub request_digest: [u8; 32],
}

/// Add a key to the ring, or remove one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetShardKey {
    /// Its number.
    pub id: ShardKeyId,
    /// The Ed25519 public key; `None` removes the key, and shards that it signed become invalid at once.
    pub public: Option<[u8; 32]>,
    /// Who did it.
    pub actor: ActorName,
}

/// What happened to a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardStep {
    /// An operator gave a limiter a budget.
    Issued,
    /// It was closed after something of it was used, or an operator closed it.
    Closed,
    /// Nobody closed it in time: all of it counts as used.
    Lost,
    /// An operator corrected the unknown usage, or the gateway closed its lost shard.
    Corrected,
}

/// An event about one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardEvent {
    /// What happened.
    pub step: ShardStep,
    /// The shard.
    pub id: ShardId,
    /// Its gateway or limiter.
    pub holder: GatewayName,
    /// Its tenant.
    pub tenant: TenantId,
    /// The plan's route.
    pub route: RouteName,
    /// What is known to be used. For a limiter: its budget.
    pub spent: Amounts,
    /// What counts as used because its usage is unknown.
    pub unknown: Amounts,
    /// The operator; `None`: no operator did it.
    pub actor: Option<ActorName>,
    /// The reason that the operator gave; empty without an operator.
    pub reason: String,
}

/// A request that ran on a shard and was admitted by the ledger too, under the same idempotency key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunTwice {
    /// The shard.
    pub shard: ShardId,
    /// The gateway that ran it there.
    pub gateway: GatewayName,
    /// The tenant.
    pub tenant: TenantId,
    /// The key.
    pub key: IdempotencyKey,
    /// The reservation in the ledger.
    pub reservation: ReservationId,
}
