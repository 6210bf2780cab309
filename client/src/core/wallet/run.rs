//! The ids, states and errors of runs on an emergency shard.

use std::fmt;

use holdfast_proto::ledger::answer::Tier;
use holdfast_proto::ledger::ids::{IdempotencyKey, UserId};
use holdfast_proto::ledger::{Amounts, OtherNames, Unit};

use super::{ShardId, ShardSubject};

/// The id of a run, written as `SHARD-N`. It differs from the id of any reservation, since the ledger may still hold something
/// under the reservation's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RunId {
    /// The shard that admitted the run.
    pub shard: ShardId,
    /// The number of the run in its shard, from 1.
    pub number: u64,
}

impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.shard, self.number)
    }
}

/// What a request asks of a shard.
#[derive(Clone, Copy)]
pub(crate) struct RunRequest<'a> {
    pub(crate) subject: &'a ShardSubject,
    /// The other names of its model, which the shard must have too.
    pub(crate) other_names: &'a OtherNames,
    pub(crate) user: Option<&'a UserId>,
    pub(crate) amounts: Amounts,
    /// The least that it accepts. It needs the whole amount of a unit that is absent here.
    pub(crate) minimum: Amounts,
}

/// An admitted run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// Its id.
    pub id: RunId,
    /// Its service tier.
    pub tier: Tier,
}

/// A run with the idempotency key of its request. By this key, the ledger finds out whether the same request also ran without a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedRun {
    /// The idempotency key.
    pub key: IdempotencyKey,
    /// The digest of its canonical request.
    pub request_digest: [u8; 32],
}

/// The state of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunState {
    /// Its amounts are held.
    Held,
    /// It may be running and using them.
    Started,
    /// It ended with what it used.
    Settled,
    /// It was never started.
    Released,
    /// It was started, and nobody knows what it used.
    Lost,
}

/// Why a call about a run changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RunRefusal {
    /// The run was never admitted, or ended long ago.
    #[error("the run is not known, or ended long ago")]
    NotFound,
    /// The state of the run does not allow the call.
    #[error("this call is not allowed while the run is in state {0:?}")]
    WrongState(RunState),
    /// The run was settled with other amounts.
    #[error("the run was settled with other amounts")]
    Conflict,
    /// The settlement names a unit of which nothing was held.
    #[error("the run did not hold any {0}")]
    NotHeld(Unit),
    /// The run cannot start any more: its hold or its shard has expired.
    #[error("the hold of the run or its shard has expired")]
    Expired,
    /// The run cannot start any more: a newer process of this gateway was registered.
    #[error("a newer process of this gateway is registered")]
    Fenced,
}

/// A run that has not ended.
#[derive(Clone, Debug)]
pub(super) struct OpenRun {
    pub(super) user: Option<UserId>,
    pub(super) held: Amounts,
    pub(super) held_at_ms: u64,
    pub(super) started: bool,
}

impl OpenRun {
    pub(super) fn state(&self) -> RunState {
        if self.started { RunState::Started } else { RunState::Held }
    }
}

/// How a run ended. Remembered to answer repeated calls.
#[derive(Clone, Copy, Debug)]
pub(super) enum RunEnd {
    Settled { held: Amounts, used: Amounts, estimated: bool },
    Released,
    Lost,
}

impl RunEnd {
    pub(super) fn state(&self) -> RunState {
        match self {
            RunEnd::Settled { .. } => RunState::Settled,
            RunEnd::Released => RunState::Released,
            RunEnd::Lost => RunState::Lost,
        }
    }
}

/// Takes the tokens and the money that are not `held` out of `stated`. Returns them as the usage of a report, which counts no
/// further request. `None` if none of them was used.
pub(crate) fn take_unheld(held: &Amounts, stated: &mut Amounts) -> Option<Amounts> {
    let mut used = Amounts::NONE;
    for unit in [Unit::Tokens, Unit::Micros].into_iter().filter(|unit| held.get(*unit).is_none()) {
        used.set(unit, stated.get(unit).filter(|amount| *amount > 0));
        stated.set(unit, None);
    }
    // Without held tokens, the money cannot follow them in proportion. So the hold counts.
    if used.get(Unit::Tokens).is_some() {
        stated.set(Unit::Micros, stated.get(Unit::Micros).or(held.get(Unit::Micros)));
    }
    (!used.is_empty()).then(|| used.with(Unit::Requests, 0))
}

/// What a settlement books, by the rules of the ledger. If `stated` lacks a unit, `requests` are booked as held. Missing tokens and
/// micros are booked as 0, or as held if `estimated` is set. Slots are always 0, since they come back.
pub fn used_amounts(held: &Amounts, stated: &Amounts, estimated: bool) -> Result<Amounts, RunRefusal> {
    if let Some((unit, _)) = stated.iter().find(|(unit, amount)| *amount > 0 && held.get(*unit).is_none()) {
        return Err(RunRefusal::NotHeld(unit));
    }
    let stated = if estimated { *stated } else { stated.with_proportional_money(held) };
    let mut used = Amounts::NONE;
    for (unit, held) in held.iter() {
        let amount = match unit {
            Unit::Slots => 0,
            Unit::Requests => stated.get(unit).unwrap_or(held),
            Unit::Tokens | Unit::Micros => stated.get(unit).unwrap_or(if estimated { held } else { 0 }),
        };
        used.set(unit, Some(amount));
    }
    Ok(used)
}
