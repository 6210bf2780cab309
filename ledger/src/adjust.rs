//! The types for adjustments and boosts, by which an operator changes the capacity or the usage of one lineage by hand.
//! `apply/adjust.rs` applies them.

use std::sync::Arc;

use crate::answer::Refusal;
use crate::apply::invalid;
use crate::ids::{ActorName, AdjustmentId};
use crate::labels::{Labels, LineageId};
use crate::plan::Limit;
use crate::record::LineageKey;
use crate::unit::Unit;

/// See [`crate::Command::Adjust`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Adjust {
    /// The id that the operator chose. A repeated adjustment with the same id and content is booked only once.
    pub id: AdjustmentId,
    /// The balance to change: the limit, and the names that select the subject. Balances of a dry run (the shadow lane)
    /// cannot be adjusted.
    pub lineage: Arc<LineageKey>,
    /// The labels that select the subject too.
    pub labels: Labels,
    /// Start of the accounting epoch to book in, ms; `None`: the running one.
    pub epoch_start_ms: Option<u64>,
    /// What to book.
    pub what: Adjustment,
    /// Who asked for it.
    pub actor: ActorName,
    /// Why.
    pub reason: String,
}

impl Adjust {
    /// Whether this is an earlier adjustment again. With an idempotency key, who asks and why may differ.
    pub(crate) fn repeats(&self, earlier: &Adjust) -> bool {
        let Adjust { id, lineage, labels, epoch_start_ms, what, actor, reason } = self;
        (id, lineage, labels, epoch_start_ms, what)
            == (&earlier.id, &earlier.lineage, &earlier.labels, &earlier.epoch_start_ms, &earlier.what)
            && (id.is_from_key() || (actor, reason) == (&earlier.actor, &earlier.reason))
    }
}

/// What an adjustment books. Capacity can be raised (grant) or lowered (take), usage can be raised (charge) or lowered
/// (correct).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Adjustment {
    /// More capacity in the running epoch: repays debt, then fills `available`.
    Grant(u64),
    /// Lowers the capacity of the running epoch. The available part of the amount is forfeited. Never makes debt.
    Take(u64),
    /// More lasting credits: repays debt, then fills `available`. They never expire.
    GrantLasting(u64),
    /// Removes unused lasting credits, up to this amount. Never makes debt.
    TakeLasting(u64),
    /// More usage, as if it had been settled: taken from `available`, and the rest becomes debt.
    Charge(u64),
    /// Less usage than was booked in the running epoch: repays debt, then fills `available`.
    Correct(u64),
    /// Sets the usage of the running epoch to this amount, by a charge or a correction.
    SetUsed(u64),
    /// Raises the limit until an instant: a total in every epoch, a cap at once, a bucket in rate and burst.
    Boost {
        /// How much more.
        amount: u64,
        /// Book time at which it ends, ms.
        until_ms: u64,
    },
    /// Ends a boost at once.
    EndBoost {
        /// The adjustment that began it.
        boost: AdjustmentId,
    },
}

impl Adjustment {
    /// The same grant or take of lasting credits. `None` for other adjustments.
    pub fn to_lasting(self) -> Option<Adjustment> {
        match self {
            Adjustment::Grant(amount) => Some(Adjustment::GrantLasting(amount)),
            Adjustment::Take(amount) => Some(Adjustment::TakeLasting(amount)),
            _ => None,
        }
    }

    pub(crate) fn is_lasting(self) -> bool {
        matches!(self, Adjustment::GrantLasting(_) | Adjustment::TakeLasting(_))
    }

    pub(crate) fn changes_usage(self) -> bool {
        matches!(self, Adjustment::Charge(_) | Adjustment::Correct(_) | Adjustment::SetUsed(_))
    }

    /// Refuses lasting credits on a limit that does not accept them.
    pub(crate) fn check_limit(self, limit: &Limit) -> Result<(), Refusal> {
        if self.is_lasting() && !limit.takes_credits() {
            return Err(invalid(
                "lasting",
                format!("needs a period limit with the scope tenant, and {} is none", limit.id),
            ));
        }
        Ok(())
    }
}

/// The durable answer to an adjustment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdjustmentReceipt {
    /// What was requested.
    pub command: Adjust,
    /// The limit's unit.
    pub unit: Unit,
    /// Book time, ms.
    pub at_ms: u64,
    /// The revision that booked it.
    pub revision: u64,
    /// The generation of the account it was booked on.
    pub generation: u64,
    /// Start of that account's epoch, ms; `None` = `continuous`.
    pub epoch_start_ms: Option<u64>,
    /// The lineage's figures before the adjustment.
    pub before: Standing,
    /// The lineage's figures after the adjustment.
    pub after: Standing,
}

impl AdjustmentReceipt {
    /// The lineage that was adjusted.
    pub fn lineage(&self) -> LineageId {
        LineageId::new(&self.command.lineage, &self.command.labels)
    }
}

/// A lineage's figures in the running epoch; those over 64 bits saturate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// As [`crate::QuotaLine::used`].
    pub used: u64,
    /// As [`crate::QuotaLine::held`].
    pub held: u64,
    /// As [`crate::QuotaLine::limit_amount`].
    pub limit_amount: Option<u64>,
    /// As [`crate::QuotaLine::remaining`].
    pub remaining: Option<u64>,
    /// The lineage's debt.
    pub debt: u64,
    /// As [`crate::QuotaLine::lasting`].
    pub lasting: u64,
}

/// A stored adjustment, by which the ledger recognizes a repeated command. It is kept until the ledger would refuse its
/// id as too old.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdjustmentRow {
    /// Its receipt.
    pub receipt: Arc<AdjustmentReceipt>,
    /// When it may be forgotten, ms.
    pub forget_at_ms: u64,
}

/// Operators' grants and boosts on top of a lineage's rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Operated {
    /// What was granted minus what was taken in the running epoch. Always 0 for a bucket: a grant only fills it.
    pub net: i128,
    /// The boosts that run, in the order in which they were booked.
    pub boosts: Vec<Boost>,
}

/// A boost that runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boost {
    /// The adjustment that began it.
    pub id: AdjustmentId,
    /// How much more the limit gives.
    pub amount: u64,
    /// Book time at which it ends, ms.
    pub until_ms: u64,
}
