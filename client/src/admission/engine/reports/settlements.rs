//! Keeps the settlements that callers send while the ledger is unreachable. They stay in the journal on disk until the
//! ledger has accepted or refused them.
//!
//! The gateway may never have seen such a reservation. So it stores who the caller was, and checks later that the reservation is theirs.
//! Envoy's holds end in the same way.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_ceiling::Ceiling;
use holdfast_proto::convert::shards::decode_amounts;
use holdfast_proto::ledger::ids::UserId;
use holdfast_proto::ledger::plan::OnUnavailable;
use parking_lot::Mutex;
use prost::Message;

use super::backlog::{Backlog, BacklogEntry, BacklogItem, Ceilings};
use super::{Reports, UsageReport};
use crate::admission::engine::journal::{Entry, Journal, Space};
use crate::admission::engine::policy::Policy;
use crate::usage::{Details, read_details};
use crate::{Amounts, ReservationId, TenantId, Unit, v1};

/// What a caller has asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settlement {
    pub id: ReservationId,
    /// The caller's tenant. If `is_of_platform` is set, it only selects the queue in the backlog.
    pub tenant: TenantId,
    pub user: Option<UserId>,
    /// Whether the caller may settle for all tenants.
    pub is_of_platform: bool,
    pub actual: Amounts,
    pub estimated: bool,
    pub details: Details,
    /// Set if Envoy is the caller. This report is booked instead if the id does not belong to a hold of Envoy, or no
    /// longer does.
    pub report: Option<Box<UsageReport>>,
    /// The request of the reservation, if this gateway has seen it. A report needs it if the hold has expired.
    pub original: Option<Box<UsageReport>>,
    /// Whether a shard of another gateway may count the work. It then never becomes a report, and nothing is promised.
    pub is_tentative: bool,
}

/// The value in the journal. node/FORMATS.md describes it.
#[derive(Clone, PartialEq, Message)]
struct StoredSettlement {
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
    /// An encoded `UsageReport`.
    #[prost(bytes = "vec", optional, tag = "8")]
    report: Option<Vec<u8>>,
    /// An encoded `UsageReport`.
    #[prost(bytes = "vec", optional, tag = "9")]
    original: Option<Vec<u8>>,
    #[prost(bool, tag = "10")]
    is_tentative: bool,
}

impl BacklogItem for Settlement {
    const SPACE: Space = Space::SETTLEMENTS;

    fn tenant(&self) -> &TenantId {
        &self.tenant
    }

    fn ceiling<'a>(&self, ceilings: &'a Ceilings) -> &'a Ceiling {
        if self.report.is_some() { &ceilings.reports } else { &ceilings.settlements }
    }

    fn encode(&self) -> Vec<u8> {
        let Settlement { is_of_platform, estimated, is_tentative, .. } = *self;
        let id = self.id.to_string();
        let tenant = self.tenant.to_string();
        let user = self.user.as_ref().map(ToString::to_string);
        let actual = Some(self.actual.into());
        let details = self.details.as_bytes().to_vec();
        let report = self.report.as_deref().map(UsageReport::encode);
        let original = self.original.as_deref().map(UsageReport::encode);
        StoredSettlement {
            id,
            tenant,
            user,
            is_of_platform,
            actual,
            estimated,
            details,
            report,
            original,
            is_tentative,
        }
        .encode_to_vec()
    }

    fn decode(value: &[u8]) -> Result<Settlement, String> {
        let stored = StoredSettlement::decode(value).map_err(|error| error.to_string())?;
        Ok(Settlement {
            id: stored.id.parse().map_err(|_| "its id is invalid")?,
            tenant: stored.tenant.parse().map_err(|_| "its tenant is invalid")?,
            user: stored.user.map(|user| user.parse()).transpose().map_err(|_| "its user is invalid")?,
            is_of_platform: stored.is_of_platform,
            actual: decode_amounts("actual", stored.actual.as_ref()).map_err(|error| error.to_string())?,
            estimated: stored.estimated,
            details: read_details(&stored.details).unwrap_or(Details::NONE),
            report: stored.report.as_deref().map(UsageReport::decode).transpose()?.map(Box::new),
            original: stored.original.as_deref().map(UsageReport::decode).transpose()?.map(Box::new),
            is_tentative: stored.is_tentative,
        })
    }
}

/// A reservation, and who settles it. The two flags say whether the sender may settle for all tenants, and whether it
/// is Envoy.
type SettlementKey = (ReservationId, TenantId, Option<UserId>, [bool; 2]);

impl Settlement {
    /// The end of a hold of Envoy, with the usage of this report.
    pub fn from_envoy_report(id: ReservationId, usage: UsageReport) -> Settlement {
        let request = &usage.report.request;
        let details = usage.report.details.clone();
        let tenant = request.tenant.clone();
        let user = request.user.clone();
        let mut actual = request.amounts;
        actual.set(Unit::Requests, None);
        let report = Some(Box::new(usage));
        Settlement {
            id,
            tenant,
            user,
            is_of_platform: false,
            actual,
            estimated: false,
            details,
            report,
            original: None,
            is_tentative: false,
        }
    }

    fn summary(&self) -> Summary {
        let answer = if self.is_tentative { JournalOutcome::Tentative } else { JournalOutcome::Promised };
        Summary { actual: self.actual, estimated: self.estimated, answer }
    }

    fn key(&self) -> SettlementKey {
        (self.id, self.tenant.clone(), self.user.clone(), [self.is_of_platform, self.report.is_some()])
    }
}

/// What has become of a settlement that the ledger cannot take now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JournalOutcome {
    /// It is on the disk. Its usage will be settled, reported, or counted as lost.
    Promised,
    /// It is on the disk, but its caller has to repeat it. See [`Settlement::is_tentative`].
    Tentative,
    /// Too many wait, or the caller has sent other usage before.
    Refused,
}

/// What a repetition of a settlement is compared with, and its answer.
#[derive(Clone, Copy)]
struct Summary {
    actual: Amounts,
    estimated: bool,
    answer: JournalOutcome,
}

/// All settlements that wait.
pub(super) struct Settlements {
    backlog: Backlog<Settlement>,
    /// A summary of each waiting settlement, to recognize a repetition.
    summaries: Mutex<HashMap<SettlementKey, Summary>>,
}

impl Settlements {
    pub(super) fn new(journal: &Arc<Journal>, entries: &[Entry], ceilings: Ceilings) -> Settlements {
        let stored = entries.iter().filter(|entry| entry.space == Settlement::SPACE);
        let stored = stored.filter_map(|entry| Settlement::decode(&entry.value).ok());
        let summaries = Mutex::new(stored.map(|one| (one.key(), one.summary())).collect());
        Settlements { backlog: Backlog::new(Arc::clone(journal), entries, ceilings), summaries }
    }
}

impl Reports {
    /// Keeps a settlement until the ledger answers.
    pub async fn settle_later(&self, settlement: Settlement) -> JournalOutcome {
        let Settlements { backlog, summaries } = &self.settlements;
        let key = settlement.key();
        let incoming = settlement.summary();
        let earlier = summaries.lock().get(&key).copied();
        if earlier.is_none() {
            // Two repetitions at the same moment are both kept, and the ledger books the first.
            let Ok(entry) = backlog.write_to_journal(settlement).await else {
                return JournalOutcome::Refused;
            };
            summaries.lock().insert(key, incoming);
            backlog.enqueue(entry);
        }
        let first = earlier.unwrap_or(incoming);
        let is_same = first.actual == incoming.actual && first.estimated == incoming.estimated;
        if is_same && self.journal.flush().await.is_ok() { first.answer } else { JournalOutcome::Refused }
    }

    /// Whether a shard of another gateway may have admitted an id that this gateway does not know.
    pub fn may_be_on_other_shard(&self, id: ReservationId) -> bool {
        // Only an id that was made after the ledger's last answer can belong to this outage.
        let is_of_outage =
            self.breaker.silence_ms().is_none_or(|ms| id.time_ms() + ms >= self.client.ledger_ms());
        let has_shards = |policy: &Policy| {
            policy.plan().routes.iter().any(|route| route.on_unavailable == OnUnavailable::Shard)
        };
        is_of_outage && self.policy.borrow().as_deref().is_none_or(has_shards)
    }

    /// Sends some settlements of each tenant whose turn it is. Returns whether one has ended.
    pub(super) async fn settle_some(&self) -> bool {
        let due = self.settlements.backlog.take_next_round();
        join_all(due.into_iter().map(|kept| self.settle_again(kept))).await.contains(&true)
    }

    async fn settle_again(&self, entry: BacklogEntry<Settlement>) -> bool {
        if !self.try_to_settle(&entry.usage).await {
            self.settlements.backlog.put_back(entry);
            return false;
        }
        self.settlements.summaries.lock().remove(&entry.usage.key());
        self.settlements.backlog.forget(entry).await;
        true
    }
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
            original: None,
            is_tentative: false,
        };
        let golden = b"\x0a\x1a00000000000000000000000001\x12\x01t\x1a\x01u\x20\x01\x2a\x06\x0a\x04\x08\x02\x10\x07\x30\x01\x3a\x03\x0a\x01m";
        assert_eq!(settlement.encode(), golden);
        assert_eq!(Settlement::decode(golden), Ok(settlement.clone()));

        let request = crate::Request::new("t", "r").tokens(9).check().unwrap();
        let report = holdfast_proto::ledger::command::Report::new(ReservationId(1), request);
        let origin = super::super::Origin::CallerOverrun;
        let original = UsageReport { report, origin };
        let inner = original.encode();
        let longer = [&golden[..], &[0x4a, inner.len() as u8], &inner, b"\x50\x01"].concat();
        let settlement = Settlement { original: Some(Box::new(original)), is_tentative: true, ..settlement };
        assert_eq!(settlement.encode(), longer);
        assert_eq!(Settlement::decode(&longer), Ok(settlement));
    }
}
