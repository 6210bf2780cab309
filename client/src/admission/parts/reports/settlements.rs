//! Callers' settlements that came while the ledger was away. The journal has them until the ledger has decided.
//!
//! The gateway may never have seen such a reservation. So it stores who the caller was, and checks later that the reservation is theirs.
//! Envoy's holds end in the same way.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_ceiling::Ceiling;
use holdfast_proto::convert::events::amounts_in_words;
use holdfast_proto::convert::shards::decode_amounts;
use holdfast_proto::ledger::command::{Settle, Start};
use holdfast_proto::ledger::ids::{OperationId, UserId};
use parking_lot::Mutex;
use prost::Message;

use super::backlog::{Backlog, Ceilings, Kept, Waiting};
use super::{Reports, Usage};
use crate::admission::parts::journal::{Entry, Journal, Space};
use crate::usage::{Details, read_details};
use crate::{
    Amounts, CallError, Command, Decided, Done, ErrorReason, ReservationId, State, TenantId, Unit, v1,
};

/// What a caller has asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settlement {
    pub id: ReservationId,
    /// The caller's tenant. For a caller of the platform, only a name for its turns.
    pub tenant: TenantId,
    pub user: Option<UserId>,
    /// Whether the caller may settle for all tenants.
    pub is_of_platform: bool,
    pub actual: Amounts,
    pub estimated: bool,
    pub details: Details,
    /// Set if Envoy is the caller. It is booked if the id is not that of a hold of Envoy, or not any more.
    pub report: Option<Box<Usage>>,
}

/// The value in the journal. node/FORMATS.md describes it.
#[derive(Clone, PartialEq, Message)]
struct Stored {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, tag = "2")]
    tenant: String,
    #[prost(string, optional, tag = "3")]
    user: Option<String>,
    #[prost(bool, tag = "4")]
    is_of_platform: bool,
    #[prost(message, optional, tag = "5")]
    actual: Option<v1::Amounts>,
    #[prost(bool, tag = "6")]
    estimated: bool,
    /// A `UsageDetails`.
    #[prost(bytes = "vec", tag = "7")]
    details: Vec<u8>,
    /// As in the space of reports.
    #[prost(bytes = "vec", optional, tag = "8")]
    report: Option<Vec<u8>>,
}

impl Waiting for Settlement {
    const SPACE: Space = Space::SETTLEMENTS;

    fn tenant(&self) -> &TenantId {
        &self.tenant
    }

    fn ceiling<'a>(&self, ceilings: &'a Ceilings) -> &'a Ceiling {
        if self.report.is_some() { &ceilings.reports } else { &ceilings.settlements }
    }

    fn encode(&self) -> Vec<u8> {
        let Settlement { is_of_platform, estimated, .. } = *self;
        let (id, tenant, user) =
            (self.id.to_string(), self.tenant.to_string(), self.user.as_ref().map(ToString::to_string));
        let (actual, details) = (Some(self.actual.into()), self.details.as_bytes().to_vec());
        let report = self.report.as_deref().map(Usage::encode);
        Stored { id, tenant, user, is_of_platform, actual, estimated, details, report }.encode_to_vec()
    }

    fn decode(value: &[u8]) -> Result<Settlement, String> {
        let stored = Stored::decode(value).map_err(|error| error.to_string())?;
        Ok(Settlement {
            id: stored.id.parse().map_err(|_| "its id is invalid")?,
            tenant: stored.tenant.parse().map_err(|_| "its tenant is invalid")?,
            user: stored.user.map(|user| user.parse()).transpose().map_err(|_| "its user is invalid")?,
            is_of_platform: stored.is_of_platform,
            actual: decode_amounts("actual", stored.actual.as_ref()).map_err(|error| error.to_string())?,
            estimated: stored.estimated,
            details: read_details(&stored.details).unwrap_or(Details::NONE),
            report: stored.report.as_deref().map(Usage::decode).transpose()?.map(Box::new),
        })
    }
}

/// A reservation, and who settles it.
type Key = (ReservationId, TenantId, Option<UserId>, [bool; 2]);

impl Settlement {
    /// The end of a hold of Envoy, with the usage of this report.
    pub fn of_envoy(id: ReservationId, usage: Usage) -> Settlement {
        let (request, details) = (&usage.report.request, usage.details.clone());
        let (tenant, user, mut actual) = (request.tenant.clone(), request.user.clone(), request.amounts);
        actual.set(Unit::Requests, None);
        let report = Some(Box::new(usage));
        Settlement { id, tenant, user, is_of_platform: false, actual, estimated: false, details, report }
    }

    fn key(&self) -> Key {
        (self.id, self.tenant.clone(), self.user.clone(), [self.is_of_platform, self.report.is_some()])
    }
}

/// The operation of all holds of Envoy. Its port may be open to everybody, so it settles no other operation.
fn of_envoy() -> Option<OperationId> {
    "envoy/hold".parse().ok()
}

/// All settlements that wait.
pub(super) struct Settlements {
    backlog: Backlog<Settlement>,
    /// The usage in each of them, and whether it is an estimate.
    known: Mutex<HashMap<Key, (Amounts, bool)>>,
}

impl Settlements {
    pub(super) fn new(journal: &Arc<Journal>, entries: &[Entry], ceilings: Ceilings) -> Settlements {
        let stored = entries.iter().filter(|entry| entry.space == Settlement::SPACE);
        let stored = stored.filter_map(|entry| Settlement::decode(&entry.value).ok());
        let known = Mutex::new(stored.map(|one| (one.key(), (one.actual, one.estimated))).collect());
        Settlements { backlog: Backlog::new(Arc::clone(journal), entries, ceilings), known }
    }
}

impl Reports {
    /// Keeps a settlement until the ledger answers. Returns true when it is on the disk. False: too many wait, or the caller has
    /// sent other usage before.
    pub async fn settle_later(&self, settlement: Settlement) -> bool {
        let Settlements { backlog, known } = &self.settlements;
        let (key, usage) = (settlement.key(), (settlement.actual, settlement.estimated));
        let earlier = known.lock().get(&key).copied();
        if earlier.is_none() {
            // Two repetitions at the same moment are both kept, and the ledger books the first.
            let Ok(kept) = backlog.keep(settlement).await else { return false };
            known.lock().insert(key, usage);
            backlog.wait(kept);
        }
        earlier.is_none_or(|earlier| earlier == usage) && self.journal.flush().await.is_ok()
    }

    /// Sends some settlements of each tenant whose turn it is. Returns whether one has ended.
    pub(super) async fn settle_some(&self) -> bool {
        let due = self.settlements.backlog.take_turns();
        join_all(due.into_iter().map(|kept| self.settle_again(kept))).await.contains(&true)
    }

    async fn settle_again(&self, kept: Kept<Settlement>) -> bool {
        if !self.try_to_settle(&kept.usage).await {
            self.settlements.backlog.put_back(kept);
            return false;
        }
        self.settlements.known.lock().remove(&kept.usage.key());
        self.settlements.backlog.forget(kept).await;
        true
    }

    /// Starts a reservation as a hold of Envoy.
    pub async fn start_hold(&self, id: ReservationId) {
        let Some(operation) = of_envoy() else { return };
        if let Err(error) = self.client.submit_brief(Command::Start(Start { id, operation })).await
            && let Some(holds) = self.log_throttle.due("start")
        {
            tracing::warn!(holds, %id, %error, "a hold of Envoy may not have started, and may expire while its request runs");
        }
    }

    /// Settles a hold of Envoy. It waits in the journal if it is not due yet, or if the ledger does not take it now.
    pub async fn settle_hold(&self, settlement: Settlement, is_due: bool) {
        let has_ended = is_due && self.try_to_settle(&settlement).await;
        if !has_ended
            && !self.settle_later(settlement.clone()).await
            && let Some(usage) = &settlement.report
        {
            self.note_lost(usage, "too many settlements wait, so the estimate stays held");
        }
    }

    /// Returns false if a later attempt may succeed.
    async fn try_to_settle(&self, settlement: &Settlement) -> bool {
        let Settlement { id, tenant, actual, report, .. } = settlement;
        match self.settle(settlement).await.map_err(CallError::without_access) {
            Ok(Tried::Settled) => return true,
            Ok(Tried::Early) => return false,
            Ok(Tried::NotTheirs) => {}
            Err(CallError::Unavailable(_) | CallError::Unknown(_)) => return false,
            Err(error) if error.reason() == Some(ErrorReason::NotFound) && report.is_some() => {}
            Err(error) => {
                // Another gateway may have admitted it on a shard, and not told the ledger yet.
                let window_ms = self.policy.borrow().as_ref().map_or(0, |policy| policy.plan().id_window_ms);
                let is_early = self.client.ledger_ms().abs_diff(id.time_ms()) < window_ms
                    && error.failure().is_some_and(|no| {
                        no.reason == ErrorReason::NotFound || no.facts.state == Some(State::Reserved)
                    });
                if !is_early && let Some(settlements) = self.log_throttle.due("settlement") {
                    let (tenant, used) = (tenant.as_str(), amounts_in_words(actual, None));
                    tracing::warn!(settlements, %id, tenant, used, %error, "the ledger refuses a settlement that came late");
                }
                return !is_early;
            }
        }
        if let Some(usage) = report.as_deref().filter(|_| actual.iter().any(|(_, used)| used > 0)) {
            self.book_later(usage.clone()).await;
        }
        true
    }

    async fn settle(&self, settlement: &Settlement) -> Result<Tried, CallError> {
        let Settlement { id, tenant, user, is_of_platform, estimated, details, report, .. } = settlement;
        let is_of_caller = !is_of_platform && report.is_none();
        let client = if is_of_caller { self.client.for_caller(tenant) } else { self.client.clone() };
        let Done::Receipt(receipt) = client.get(*id).await?.done else { return Ok(Tried::NotTheirs) };
        let (subject, mut actual) = (&receipt.hold.subject, settlement.actual);
        let is_own =
            *is_of_platform || *tenant == subject.tenant && (user.is_none() || *user == subject.user);
        match report {
            _ if !is_own => return Ok(Tried::NotTheirs),
            Some(_) if receipt.state == State::Reserved => return Ok(Tried::Early),
            Some(_) if receipt.operation != of_envoy() => return Ok(Tried::NotTheirs),
            // What Envoy does not report counts as it was held.
            Some(_) => {
                for unit in [Unit::Tokens, Unit::Micros] {
                    actual.set(unit, actual.get(unit).or(receipt.reserved.get(unit)));
                }
            }
            None => {}
        }
        let client = client.with_details(details.clone());
        let settled = match receipt.operation.clone() {
            Some(operation) => {
                client
                    .submit(Command::Settle(Settle { id: *id, operation, actual, estimated: *estimated }))
                    .await?
            }
            None => client.settle_by_id(*id, actual, *estimated).await?,
        };
        if let Decided { done: Done::Receipt(ended), revision, .. } = settled
            && let Some(used) = ended.actual.filter(|_| ended.ended_revision == Some(revision))
        {
            let model = report.as_ref().and_then(|usage| usage.report.request.model.as_ref());
            self.traffic.used(&subject.tenant, model, used);
        }
        Ok(Tried::Settled)
    }
}

/// How an attempt to settle has ended, if the ledger has refused nothing.
enum Tried {
    Settled,
    /// The start of the reservation is still on its way.
    Early,
    NotTheirs,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::Unit;

    #[test]
    fn stored_bytes_do_not_change_by_accident() {
        let settlement = Settlement {
            id: ReservationId(1),
            tenant: "t".parse().unwrap(),
            user: "u".parse().ok(),
            is_of_platform: true,
            actual: Amounts::NONE.with(Unit::Tokens, 7),
            estimated: true,
            details: read_details(b"\x0a\x01m").unwrap(),
            report: None,
        };
        let golden = b"\x0a\x1a00000000000000000000000001\x12\x01t\x1a\x01u\x20\x01\x2a\x06\x0a\x04\x08\x02\x10\x07\x30\x01\x3a\x03\x0a\x01m";
        assert_eq!(settlement.encode(), golden);
        assert_eq!(Settlement::decode(golden), Ok(settlement));
    }
}
