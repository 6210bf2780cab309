//! The types for disputed usage. A breach may be a caller's mistake. So limits that are shared with other tenants or
//! users count the excess only after an operator confirms it. docs/reference/ledger-rules.md has the rules.

use std::sync::Arc;

use crate::exact::Exact;
use crate::ids::{ActorName, ReservationId, RouteName, TenantId, UserId};
use crate::labels::LineageId;
use crate::plan::Level;
use crate::unit::{Amounts, Unit};

/// The part of a reservation's usage that its shared limits have booked as disputed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Excess {
    /// On each global limit of the unit.
    pub global: Amounts,
    /// On each tenant limit of the unit.
    pub tenant: Amounts,
}

impl Excess {
    /// Nothing is disputed.
    pub const NONE: Excess = Excess { global: Amounts::NONE, tenant: Amounts::NONE };

    /// What is disputed on a limit of this level and unit.
    pub fn on(&self, level: Level, unit: Unit) -> u64 {
        match level {
            Level::Global => self.global.get(unit).unwrap_or(0),
            Level::Tenant => self.tenant.get(unit).unwrap_or(0),
            Level::User => 0,
        }
    }

    /// The excess with the amount that `amount` gives for each shared level and unit.
    pub(crate) fn from_fn(amount: impl Fn(Level, Unit) -> u64) -> Excess {
        let on = |level: Level| {
            let mut amounts = Amounts::NONE;
            for unit in Unit::ALL {
                amounts.set(unit, Some(amount(level, unit)).filter(|amount| *amount > 0));
            }
            amounts
        };
        Excess { global: on(Level::Global), tenant: on(Level::Tenant) }
    }

    /// The usage that a limit of this level books as spent.
    pub(crate) fn subtract_from(&self, usage: &Amounts, level: Level) -> Amounts {
        usage
            .iter()
            .fold(Amounts::NONE, |left, (unit, used)| left.with(unit, used.minus(self.on(level, unit))))
    }
}

/// Disputed usage that waits for an operator. The book keeps it, and its accounts, until then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dispute {
    /// The reservation or report of its first booking.
    pub id: ReservationId,
    /// Who used it.
    pub tenant: TenantId,
    /// `None`: the bookings name no user, or different ones.
    pub user: Option<UserId>,
    /// The plan's route. `None`: the bookings are of different routes.
    pub route: Option<RouteName>,
    /// Book time of its first booking, ms.
    pub at_ms: u64,
    /// The number of settlements, reports and corrections that have added to it.
    pub bookings: u64,
    /// Whether it takes all further bookings of its tenant on these accounts, because the tenant has too many disputes.
    pub is_sum: bool,
    /// What is disputed, by account.
    pub legs: Vec<DisputedLeg>,
}

/// The disputed amount on one account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisputedLeg {
    /// The index of the lineage in the ledger's table.
    pub lineage: u32,
    /// Number of the account within it.
    pub account: u32,
    /// The amount.
    pub amount: u128,
}

/// A [`DisputedLeg`] with the names of its account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DisputedAmount {
    /// The limit with its scope values.
    pub lineage: Arc<LineageId>,
    /// Its unit.
    pub unit: Unit,
    /// Start of the account's epoch, ms; `None` = `continuous`.
    pub epoch_start_ms: Option<u64>,
    /// The amount.
    pub amount: u128,
}

/// See [`Command::ResolveDispute`](crate::Command::ResolveDispute).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolveDispute {
    /// The dispute.
    pub id: ReservationId,
    /// What becomes of it.
    pub verdict: Verdict,
    /// Who decided.
    pub actor: ActorName,
    /// Why.
    pub reason: String,
}

/// An operator's decision on disputed usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The usage was real: it is spent, in the epoch of its booking.
    Confirm {
        /// [`Dispute::bookings`] as the operator has seen it. So nobody confirms what was added afterwards.
        bookings: u64,
    },
    /// The usage was not real.
    Void,
}

/// Something happened to disputed usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DisputeEvent {
    /// What happened.
    pub step: DisputeStep,
    /// The dispute.
    pub id: ReservationId,
    /// As in [`Dispute`].
    pub tenant: TenantId,
    /// As in [`Dispute`].
    pub user: Option<UserId>,
    /// As in [`Dispute`].
    pub route: Option<RouteName>,
    /// For each unit, the largest disputed amount on one account.
    pub amounts: Amounts,
    /// The operator; `None`: a booking did it.
    pub actor: Option<ActorName>,
    /// The operator's reason.
    pub reason: String,
}

/// The steps of a dispute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DisputeStep {
    /// A booking has opened it.
    Opened,
    /// An operator has confirmed it.
    Confirmed,
    /// An operator has voided it, or a correction has taken back all of it.
    Voided,
}
