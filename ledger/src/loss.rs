//! Describes the held amounts and debts that would be lost if a new plan removed or changed a limit. The ledger refuses
//! to publish such a plan, unless the operator forces it and the change can be forced.

use std::fmt;

use crate::ids::LimitId;
use crate::unit::Unit;

/// What a publish would destroy of one limit: holds and debts that no limit would count any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitLoss {
    /// The limit.
    pub limit: LimitId,
    /// The unit of the limit before the publish.
    pub unit: Unit,
    /// The change that would destroy it.
    pub change: LossyChange,
    /// The number of open reservations that hold something on it.
    pub reservations: u64,
    /// How much they hold there, in `unit`.
    pub held: u128,
    /// Debt that would be lost, in `unit`.
    pub debt: u128,
    /// Lasting credits that nobody could use any more, in `unit`. If many tenants have some, this is only a part.
    pub credits: u128,
}

/// A change of a limit that loses its balances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LossyChange {
    /// The plan no longer has the limit.
    Removed,
    /// The limit gets another scope, so its balances would start again.
    Rescoped,
    /// The limit changes between bucket, total and cap, so its balances would start again.
    KindChanged,
    /// The limit gets another unit. This is never allowed: a limit with another unit needs a new id.
    UnitChanged {
        /// The new unit.
        to: Unit,
    },
    /// The limit's `micros` get another currency. This is never allowed, like a change of unit.
    CurrencyChanged,
}

impl LossyChange {
    /// Whether a forced publish may make this change.
    pub fn is_forceable(self) -> bool {
        match self {
            LossyChange::Removed | LossyChange::Rescoped | LossyChange::KindChanged => true,
            LossyChange::UnitChanged { .. } | LossyChange::CurrencyChanged => false,
        }
    }
}

impl fmt::Display for LossyChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LossyChange::Removed => f.write_str("would be removed"),
            LossyChange::Rescoped => f.write_str("would have another scope"),
            LossyChange::KindChanged => f.write_str("would change between bucket, period and concurrency"),
            LossyChange::UnitChanged { to } => write!(f, "would count {to}, which needs a new limit id"),
            LossyChange::CurrencyChanged => {
                f.write_str("would count another currency, which needs a new limit id")
            }
        }
    }
}

impl fmt::Display for LimitLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LimitLoss { limit: _, unit, change, reservations, held, debt, credits } = self;
        let holders = if *reservations == 1 { "reservation holds" } else { "reservations hold" };
        write!(f, "{change}: {reservations} open {holders} {held} {unit} on it")?;
        if *debt > 0 {
            write!(f, ", and its debt is {debt}")?;
        }
        if *credits > 0 {
            write!(f, ", and tenants have lasting credits of at least {credits} there")
        } else {
            Ok(())
        }
    }
}
