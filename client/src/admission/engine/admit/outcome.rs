//! The result of an admission: a `Grant` if the request may run, or else a `Refusal` with the reason.

use std::sync::Arc;

use holdfast_ceiling::Full;
use holdfast_proto::ledger::capacity::BudgetHold;
use holdfast_proto::v1::QuotaLine;
use tokio::time::timeout;

use super::{AnnouncedReservation, KeyClaim, OutageFallback};
use crate::admission::engine::limits::SETTLE_TIMEOUT;
use crate::admission::engine::link::ledger_breaker::CallBarrier;
use crate::admission::engine::link::outage::Outage;
use crate::admission::engine::policy::Policy;
use crate::admission::engine::shards::ShardRun;
use crate::reserve::keys::{Repetition, RequestKey};
use crate::{Amounts, CallError, Client, Decided, Done, Failure, Receipt, Reservation, ReservationId, Tier};

/// Why nothing was admitted.
#[derive(Clone, Debug)]
pub enum Refusal {
    /// A limit or a freeze has refused the request.
    Limit(Failure),
    /// Its idempotency key or its id was used before.
    Repeated(Repetition),
    /// The request is invalid, by itself or under the active plan.
    Invalid(Failure),
    /// The ledger answers, but it or this gateway has no room for the request.
    Busy(Failure),
    /// The ledger did not answer in time, or was not asked because it did not answer lately.
    Unavailable(Outage),
}

impl Refusal {
    /// For a call of `client` that the ledger has not decided.
    pub fn from_undecided_call(client: &Client, error: CallError) -> Refusal {
        match error {
            CallError::Unavailable(failure) if !error.is_outage() => Refusal::Busy(failure),
            error => Refusal::Unavailable(Outage::from_error(client, &error)),
        }
    }
}

impl From<Full> for Refusal {
    fn from(full: Full) -> Refusal {
        let failure = Failure::from(full);
        Refusal::Busy(if full.is_share { failure.with_metadata("share", "tenant") } else { failure })
    }
}

impl From<CallBarrier> for Refusal {
    fn from(why: CallBarrier) -> Refusal {
        match why {
            CallBarrier::Busy(full) => full.into(),
            CallBarrier::Unreachable(cause) => Refusal::Unavailable(cause.into()),
        }
    }
}

impl From<Repetition> for Refusal {
    fn from(repetition: Repetition) -> Refusal {
        Refusal::Repeated(repetition)
    }
}

/// An admitted request. Dropping it frees what this process holds for it.
pub struct Grant {
    pub backing: Backing,
    pub policy: Arc<Policy>,
    pub(super) key: Option<RequestKey>,
    pub(super) claim: KeyClaim,
    /// How the request may still run if the ledger is unreachable when the reservation is started.
    pub(super) without_ledger: OutageFallback,
}

/// What covers the usage of an admitted request.
pub enum Backing {
    /// A reservation that is not started.
    Reserved(Box<Reservation>),
    /// A reservation whose reserve has also asked for the start.
    AtOnce(Box<AnnouncedReservation>),
    /// A reservation that its caller ends.
    CallerOwned(Box<Decided>),
    /// A part of an emergency shard, and why the ledger has not decided.
    Shard(Box<ShardRun>, Outage),
    /// No limit counts the usage. The route has `on_unavailable: open`, or is in a dry run.
    Uncounted,
    /// A report has booked the request already.
    Booked,
}

impl Backing {
    /// The id of the reservation, if the ledger has made one.
    pub fn id(&self) -> Option<ReservationId> {
        match self {
            Backing::AtOnce(at_once) => Some(at_once.operation.id()),
            other => other.receipt().map(|receipt| receipt.id),
        }
    }

    fn receipt(&self) -> Option<&Receipt> {
        match self {
            Backing::Reserved(reservation) => Some(reservation.receipt()),
            Backing::CallerOwned(decided) => match &decided.done {
                Done::Receipt(receipt) => Some(receipt),
                Done::Tombstone(_) => None,
            },
            _ => None,
        }
    }

    pub(super) fn quota(&self) -> &[QuotaLine] {
        match self {
            Backing::Reserved(reservation) => reservation.quota(),
            Backing::AtOnce(at_once) => &at_once.answer.quota,
            Backing::CallerOwned(decided) => &decided.quota,
            Backing::Shard(..) | Backing::Uncounted | Backing::Booked => &[],
        }
    }
}

impl Grant {
    /// A request that a report has booked already.
    pub fn for_booked_request(policy: Arc<Policy>) -> Self {
        Grant {
            backing: Backing::Booked,
            policy,
            key: None,
            claim: KeyClaim::default(),
            without_ledger: OutageFallback::Never,
        }
    }

    /// Ends the hold of a request that will not run, so that its next try finds the room free. If the ledger is slow, the hold ends in
    /// the background.
    pub async fn cancel(self) {
        match self.backing {
            Backing::Reserved(mut reservation) => drop(timeout(SETTLE_TIMEOUT, reservation.release()).await),
            Backing::AtOnce(at_once) => drop(timeout(SETTLE_TIMEOUT, at_once.operation.cancel()).await),
            Backing::CallerOwned(_) | Backing::Shard(..) | Backing::Uncounted | Backing::Booked => {}
        }
    }

    /// The service tier of the admission.
    pub fn tier(&self) -> Tier {
        match &self.backing {
            Backing::AtOnce(at_once) => at_once.answer.tier,
            Backing::Shard(run, _) => run.tier(),
            other => other.receipt().map_or(Tier::Normal, |receipt| receipt.tier),
        }
    }

    /// The amounts that the ledger holds for the request.
    pub fn reserved(&self) -> Option<Amounts> {
        match &self.backing {
            Backing::AtOnce(at_once) => Some(at_once.answer.reserved),
            other => other.receipt().map(|receipt| receipt.reserved),
        }
    }

    /// What its budgets hold, if that is not what is reserved.
    pub fn budget_hold(&self) -> Option<BudgetHold> {
        match &self.backing {
            Backing::AtOnce(at_once) => at_once.answer.budget_hold,
            other => other.receipt()?.extras.as_ref()?.budget_hold,
        }
    }

    /// The amounts that the ledger or a shard holds for the request.
    pub fn granted(&self) -> Option<Amounts> {
        match &self.backing {
            Backing::Shard(run, _) => Some(run.request().amounts),
            _ => self.reserved(),
        }
    }

    /// The quota rows in the ledger's answer.
    pub fn quota(&self) -> &[QuotaLine] {
        self.backing.quota()
    }
}
