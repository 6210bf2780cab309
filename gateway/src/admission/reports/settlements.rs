//! Callers' settlements that came while the ledger was away. The journal has them until the ledger has decided.
//!
//! The gateway may never have seen such a reservation. So it stores who the caller was, and checks later that the reservation is theirs.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_ceiling::Ceiling;
use holdfast_client::usage::{Details, read_details};
use holdfast_client::{Amounts, CallError, Decided, Done, ErrorReason, ReservationId, State, TenantId, v1};
use holdfast_proto::convert::shards::decode_amounts;
use holdfast_proto::ledger::ids::UserId;
use parking_lot::Mutex;
use prost::Message;

use super::Reports;
use super::backlog::{Backlog, Kept, Waiting};
use crate::admission::journal::{Entry, Journal, Space};

/// What a caller has asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Settlement {
    pub(crate) id: ReservationId,
    /// The caller's tenant. For a caller of the platform, only a name for its turns.
    pub(crate) tenant: TenantId,
    pub(crate) user: Option<UserId>,
    /// Whether the caller may settle for all tenants.
    pub(crate) is_of_platform: bool,
    pub(crate) actual: Amounts,
    pub(crate) estimated: bool,
    pub(crate) details: Details,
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
}

impl Waiting for Settlement {
    const SPACE: Space = Space::SETTLEMENTS;

    fn tenant(&self) -> &TenantId {
        &self.tenant
    }

    fn encode(&self) -> Vec<u8> {
        let Settlement { is_of_platform, estimated, .. } = *self;
        let (id, tenant, user) =
            (self.id.to_string(), self.tenant.to_string(), self.user.as_ref().map(ToString::to_string));
        let (actual, details) = (Some(self.actual.into()), self.details.as_bytes().to_vec());
        Stored { id, tenant, user, is_of_platform, actual, estimated, details }.encode_to_vec()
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
        })
    }
}

/// A reservation, and who settles it.
type Key = (ReservationId, TenantId, Option<UserId>, bool);

impl Settlement {
    fn key(&self) -> Key {
        (self.id, self.tenant.clone(), self.user.clone(), self.is_of_platform)
    }
}

/// All settlements that wait.
pub(super) struct Settlements {
    backlog: Backlog<Settlement>,
    /// The usage in each of them, and whether it is an estimate.
    known: Mutex<HashMap<Key, (Amounts, bool)>>,
}

impl Settlements {
    pub(super) fn new(journal: &Arc<Journal>, entries: &[Entry], ceiling: Ceiling) -> Settlements {
        let stored = entries.iter().filter(|entry| entry.space == Settlement::SPACE);
        let stored = stored.filter_map(|entry| Settlement::decode(&entry.value).ok());
        let known = Mutex::new(stored.map(|one| (one.key(), (one.actual, one.estimated))).collect());
        Settlements { backlog: Backlog::new(Arc::clone(journal), entries, ceiling), known }
    }
}

impl Reports {
    /// Keeps a settlement until the ledger answers. Returns true when it is on the disk. False: too many wait, or the caller has
    /// sent other usage before.
    pub(crate) async fn settle_later(&self, settlement: Settlement) -> bool {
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
        let (Settlement { id, tenant, actual, .. }, backlog) = (&kept.usage, &self.settlements.backlog);
        if let Err(error) = self.settle(&kept.usage).await.map_err(CallError::without_access) {
            // Another gateway may have admitted it on a shard, and not told the ledger yet.
            let window_ms = self.policy.borrow().as_ref().map_or(0, |policy| policy.plan().id_window_ms);
            let is_early = self.client.ledger_ms().abs_diff(id.time_ms()) < window_ms
                && error.failure().is_some_and(|no| {
                    no.reason == ErrorReason::NotFound || no.facts.state == Some(State::Reserved)
                });
            if is_early || matches!(error, CallError::Unavailable(_) | CallError::Unknown(_)) {
                backlog.put_back(kept);
                return false;
            }
            if let Some(settlements) = self.log_throttle.due("settlement") {
                let (tenant, used) = (tenant.as_str(), format!("{actual:?}"));
                tracing::warn!(settlements, %id, tenant, used, %error, "the ledger refuses a settlement that has waited for it");
            }
        }
        self.settlements.known.lock().remove(&kept.usage.key());
        backlog.forget(kept).await;
        true
    }

    async fn settle(&self, settlement: &Settlement) -> Result<(), CallError> {
        let Settlement { id, tenant, user, is_of_platform, actual, estimated, details } = settlement;
        let client = if *is_of_platform { self.client.clone() } else { self.client.for_caller(tenant) };
        let Done::Receipt(receipt) = client.get(*id).await?.done else { return Ok(()) };
        let subject = &receipt.hold.subject;
        let is_own =
            *is_of_platform || *tenant == subject.tenant && (user.is_none() || *user == subject.user);
        if is_own
            && let Decided { done: Done::Receipt(ended), revision, .. } =
                client.with_details(details.clone()).settle_by_id(*id, *actual, *estimated).await?
            && let Some(used) = ended.actual.filter(|_| ended.ended_revision == Some(revision))
        {
            self.traffic.used(&subject.tenant, None, used);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_client::Unit;

    use super::*;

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
        };
        let golden = b"\x0a\x1a00000000000000000000000001\x12\x01t\x1a\x01u\x20\x01\x2a\x06\x0a\x04\x08\x02\x10\x07\x30\x01\x3a\x03\x0a\x01m";
        assert_eq!(settlement.encode(), golden);
        assert_eq!(Settlement::decode(golden), Ok(settlement));
    }
}
