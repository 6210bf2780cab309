//! The rows of the model's lists.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_ledger::answer::State;
use holdfast_ledger::command::Request;
use holdfast_ledger::ids::{IdempotencyKey, LimitId, TenantId};
use holdfast_ledger::plan::{Override, Plan, Route, TenantRecord};
use holdfast_ledger::record::Lane;
use holdfast_ledger::{OtherNames, ReservationId, SentLabels, Unit};

use crate::lineage::Fact;
use crate::subject::{Key, Subject};
use crate::verdict::{Sketch, Verdict};

/// A reservation, open or remembered.
#[derive(Clone, Debug)]
pub struct Reservation {
    pub id: ReservationId,
    /// Without its labels.
    pub digest: [u8; 32],
    pub sent: SentLabels,
    pub other_names: OtherNames,
    pub lane: Lane,
    pub key: Option<IdempotencyKey>,
    pub request: Request,
    /// With the plan's route.
    pub subject: Subject,
    pub route: Route,
    pub grace_ms: u64,
    pub legs: Vec<(Key, u64)>,
    /// The lineages that hold `rate_tokens`.
    pub rates: Vec<Key>,
    pub by_gateway: bool,
    /// Has the stored state. `state_at` computes the state at an instant.
    pub receipt: Sketch,
    pub forget_at_ms: Option<u64>,
    /// When its usage became unknown, if that was before its deadline.
    pub unknown_at_ms: Option<u64>,
    pub slots_returned: bool,
    pub settled_as_held: bool,
}

impl Reservation {
    /// The legs that still hold their amounts.
    pub fn held_legs<'a>(&'a self, units: &'a BTreeMap<Key, Unit>) -> impl Iterator<Item = &'a (Key, u64)> {
        self.legs.iter().filter(|(key, _)| {
            self.receipt.ended_at_ms.is_none() && !(self.slots_returned && units[key] == Unit::Slots)
        })
    }

    pub fn state_at(&self, now: u64) -> State {
        let expiry = self.receipt.expires_at_ms;
        match self.receipt.state {
            State::Reserved if now >= expiry + self.grace_ms => State::Expired,
            State::Reserved if now >= expiry => State::Expiring,
            State::Started if now >= expiry => State::UsageUnknown,
            state => state,
        }
    }

    pub fn sketch(&self, now: u64) -> Verdict {
        let mut receipt = self.receipt.clone();
        receipt.state = self.state_at(now);
        // A report of nothing has no usage on its receipt.
        receipt.actual.take_if(|actual| actual.is_empty());
        Verdict::Receipt(Box::new(receipt))
    }
}

/// Something that may change balances.
#[derive(Clone, Debug)]
pub enum Happening {
    /// An era begins. With its index in the list.
    Era(usize),
    /// Something happened to a lineage.
    Leg(Key, Fact),
    /// A value of a lineage has ended, so nothing that happened to the lineage counts any more.
    Ended(Key),
}

/// The plan, records and amounts in force from one publish to the next.
#[derive(Clone, Debug)]
pub struct Era {
    pub generation: u64,
    pub plan: Arc<Plan>,
    pub records: BTreeMap<TenantId, Arc<TenantRecord>>,
    pub amounts: BTreeMap<(LimitId, Subject), Override>,
    /// The restored generation and the first one that was rolled back, if a roll-back began the era.
    pub rolled_back: Option<(u64, u64)>,
}
