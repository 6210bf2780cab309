//! The terms on which the ledger has granted an emergency shard: whose requests may use it, how large it is, and how
//! long it lives.

use holdfast_proto::ledger::answer::Tier;
use holdfast_proto::ledger::command::Request;
pub use holdfast_proto::ledger::ids::ShardId;
pub use holdfast_proto::ledger::shard::{Fence, ShardSubject};
use holdfast_proto::ledger::{Amounts, OtherNames};

/// The subject of a shard, with the other names of its model. Requests share a shard only if both are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NamedSubject {
    pub(crate) subject: ShardSubject,
    pub(crate) other_names: OtherNames,
}

impl NamedSubject {
    /// A request of this subject, without amounts.
    pub(crate) fn to_request(&self) -> Request {
        Request { other_names: self.other_names.clone(), ..self.subject.request(Amounts::NONE) }
    }
}

impl From<ShardSubject> for NamedSubject {
    fn from(subject: ShardSubject) -> NamedSubject {
        NamedSubject { subject, other_names: OtherNames::NONE }
    }
}

/// The terms of a shard, from its latest certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Terms {
    /// The shard.
    pub id: ShardId,
    /// The subject whose requests may use the shard.
    pub subject: ShardSubject,
    /// The total allocation of the shard since it was issued. A run cannot hold a unit that is absent here. So this has every
    /// requested unit, including units that no limit counts.
    pub allocated: Amounts,
    /// The service tier of the requests that it admits.
    pub tier: Tier,
    /// The boot epoch of the process that it was issued to.
    pub boot_epoch: u64,
    /// If a shard has two certificates, the one with the larger fence is valid.
    pub fence: Fence,
    /// Time from issue to expiry, ms. A duration, since the gateway's clock may differ from the book's clock.
    pub lives_ms: u64,
    /// The most that one user may take of the shard, per unit. A unit that is absent has no maximum.
    pub per_user_max: Amounts,
}
