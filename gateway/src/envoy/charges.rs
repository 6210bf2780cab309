//! Charges usage that was reported and for which the ledger did not reserve: a limit has refused, or the ledger did not answer.
//!
//! The ledger remembers each adjustment for some time, and makes an event of it. So reports are added up by limit and subject, and
//! a round makes one adjustment of each sum. Each limit is charged by itself: if one cannot be charged, the others still are.
//!
//! The journal keeps each charge until the ledger confirms it. A charge never changes after it was sent. So it can be sent
//! again safely: the ledger books the same adjustment only once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::join_all;
use holdfast_client::{CallError, Client, ErrorReason, v1};
use holdfast_proto::ledger::ids::{ActorName, AdjustmentId};
use holdfast_proto::ledger::record::LineageKey;
use holdfast_proto::ledger::{Adjust, Adjustment};
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use quick_cache::sync::Cache;
use sha2::{Digest, Sha256};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::half;
use crate::journal::{Entry, Journal, Space};
use crate::limits::{
    END_DEADLINE, ENVOY_CHARGE_DEADLINE, ENVOY_CHARGE_PAUSE, ENVOY_CHARGES_AT_ONCE, ENVOY_CHARGES_MAX,
    ENVOY_REPORT_WINDOW_MS, ENVOY_REPORTS_KNOWN_MAX, JOURNAL_FORGET_PATIENCE, REPLAY_TTL,
};
use crate::metrics::Metrics;

/// Who reports usage to the gateway. Each source has its own charges.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source {
    /// Where the journal has its charges.
    space: Space,
    /// The actor and the reason of its adjustments.
    actor: &'static str,
    reason: &'static str,
}

impl Source {
    pub(crate) const ENVOY: Source = Source {
        space: Space::ENVOY_CHARGES,
        actor: "envoy",
        reason: "usage that Envoy reported after the answer",
    };

    /// The JSON API.
    pub(crate) const API: Source = Source {
        space: Space::API_CHARGES,
        actor: "usage-report",
        reason: "usage that was reported after the fact",
    };
}

/// The charges of one source.
pub(crate) struct Charges {
    source: Source,
    client: Client,
    journal: Arc<Journal>,
    metrics: Arc<Metrics>,
    book: Mutex<OpenCharges>,
    added: Notify,
    /// Charged reports, and when they came.
    known: Cache<u128, Instant>,
}

struct OpenCharges {
    /// Charges that were not sent yet. Further reports are added to them.
    open: BTreeMap<Arc<LineageKey>, Charge>,
    /// Charges that an earlier start has left.
    left: Vec<Charge>,
    last_number: u64,
}

/// Usage of a limit by one subject.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Charge {
    /// The key in the journal. An older charge has a smaller number.
    number: u64,
    lineage: Arc<LineageKey>,
    amount: u64,
    /// A hash of the reports in it.
    reports: u128,
    /// The adjustment id that the charge was sent with. `None` if the ledger certainly has not booked the charge.
    id: Option<AdjustmentId>,
    /// Whether the journal has this amount, or gets it soon.
    is_kept: bool,
}

impl Charges {
    /// `entries` are what an earlier start left in the journal.
    pub(crate) fn new(
        journal: Arc<Journal>,
        entries: &[Entry],
        client: &Client,
        metrics: Arc<Metrics>,
        source: Source,
    ) -> Arc<Self> {
        let (mut left, mut last_number) = (Vec::new(), 0_u64);
        for entry in entries.iter().filter(|entry| entry.space == source.space) {
            // Entries that cannot be read stay in the journal, since a newer gateway may be able to read them.
            if let Ok(number) = entry.key.as_slice().try_into() {
                last_number = last_number.max(u64::from_be_bytes(number));
            }
            match Charge::read(entry) {
                Ok(charge) => left.push(charge),
                Err(why) => tracing::error!(why, "reported usage cannot be read from the journal"),
            }
        }
        Arc::new(Charges {
            source,
            client: client.with_deadline(ENVOY_CHARGE_DEADLINE),
            journal,
            metrics,
            book: Mutex::new(OpenCharges { open: BTreeMap::new(), left, last_number }),
            added: Notify::new(),
            known: Cache::new(ENVOY_REPORTS_KNOWN_MAX),
        })
    }

    /// Whether a report was charged before.
    pub(crate) fn has(&self, report: u128) -> bool {
        self.known.get(&report).is_some_and(|at| at.elapsed() < REPLAY_TTL)
    }

    /// Notes that a report is charged. Returns false if it was charged before.
    pub(crate) fn begin(&self, report: u128) -> bool {
        // The same report may come twice at the same time.
        let _book = self.book();
        let is_new = !self.has(report);
        if is_new {
            self.known.insert(report, Instant::now());
        }
        is_new
    }

    /// Charges the usage of a report in one of the next rounds. Returns the part that cannot be charged, because too many limits
    /// wait.
    pub(crate) fn add(
        &self,
        report: u128,
        usage: impl Iterator<Item = (LineageKey, u64)>,
    ) -> Vec<(LineageKey, u64)> {
        let mut lost = Vec::new();
        let mut book = self.book();
        let OpenCharges { open, last_number, .. } = &mut *book;
        for (lineage, amount) in usage {
            if open.len() >= ENVOY_CHARGES_MAX && !open.contains_key(&lineage) {
                lost.push((lineage, amount));
                continue;
            }
            let charge = open.entry(Arc::new(lineage)).or_insert_with_key(|lineage| {
                *last_number += 1;
                let (number, lineage) = (*last_number, Arc::clone(lineage));
                Charge { number, lineage, amount: 0, reports: 0, id: None, is_kept: false }
            });
            charge.add(report, amount);
            // Write while the book is locked, so that the journal gets the sums in order.
            charge.is_kept = self.journal.put_soon(self.source.space, &charge.key(), charge.record(None));
        }
        drop(book);
        self.added.notify_one();
        lost
    }

    /// Writes the charges that the journal had no room for earlier. Returns whether the journal now has all charges.
    fn keep_all(&self) -> bool {
        let mut book = self.book();
        book.open.values_mut().filter(|charge| !charge.is_kept).all(|charge| {
            charge.is_kept = self.journal.put_soon(self.source.space, &charge.key(), charge.record(None));
            charge.is_kept
        })
    }

    /// Sends charges in rounds until `stop` is cancelled, then all that are left.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut waiting = Vec::new();
        loop {
            self.keep_all();
            if waiting.is_empty() {
                waiting = self.take_oldest();
            }
            let is_idle = waiting.is_empty();
            waiting = self.send(waiting).await;
            let next = async {
                match is_idle {
                    true => self.added.notified().await,
                    false => sleep(ENVOY_CHARGE_PAUSE).await,
                }
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                () = next => {}
            }
        }
        // The next start sends what the ledger has not confirmed.
        let _ = timeout(END_DEADLINE, async {
            while !self.keep_all() {
                // The journal writes within this time.
                sleep(JOURNAL_FORGET_PATIENCE).await;
            }
            if waiting.is_empty() {
                self.send_all().await;
            }
        })
        .await;
    }

    /// Sends charges until none are left, or until one is not confirmed.
    async fn send_all(&self) {
        loop {
            let oldest = self.take_oldest();
            if oldest.is_empty() || !self.send(oldest).await.is_empty() {
                return;
            }
        }
    }

    /// Takes the charges of one round, the oldest first. Nothing is added to them any more.
    fn take_oldest(&self) -> Vec<Charge> {
        let mut book = self.book();
        if !book.left.is_empty() {
            let oldest = book.left.len().min(ENVOY_CHARGES_AT_ONCE);
            return book.left.drain(..oldest).collect();
        }
        let mut numbers: Vec<u64> = book.open.values().map(|charge| charge.number).collect();
        numbers.sort_unstable();
        let newest = numbers.get(ENVOY_CHARGES_AT_ONCE - 1).copied().unwrap_or(u64::MAX);
        let mut oldest = Vec::new();
        book.open.retain(|_, charge| {
            let stays = charge.number > newest;
            if !stays {
                oldest.push(charge.clone());
            }
            stays
        });
        oldest
    }

    /// Sends charges. Returns those that have to be sent again.
    async fn send(&self, charges: Vec<Charge>) -> Vec<Charge> {
        let sent = join_all(charges.into_iter().map(|charge| self.send_one(charge))).await;
        sent.into_iter().flatten().collect()
    }

    async fn send_one(&self, mut charge: Charge) -> Option<Charge> {
        let id = charge.id.unwrap_or_else(|| charge.new_id(self.client.ledger_ms()));
        // After a crash, the next start must send exactly this. If the journal fails, the gateway stops.
        let written = self.journal.put(self.source.space, &charge.key(), charge.record(Some(id))).await;
        let (Ok(()), Ok(actor)) = (written, ActorName::new(self.source.actor)) else { return Some(charge) };
        let adjust = Adjust {
            id,
            lineage: Arc::clone(&charge.lineage),
            epoch_start_ms: None,
            what: Adjustment::Charge(charge.amount),
            actor,
            reason: self.source.reason.to_owned(),
        };
        match self.client.adjust(&adjust).await.map_err(CallError::without_access) {
            Ok(_) => {}
            Err(CallError::Unknown(_)) => {
                charge.id = Some(id);
                return Some(charge);
            }
            Err(error) if charge.can_be_repeated(&error) => {
                self.journal.put_soon(self.source.space, &charge.key(), charge.record(charge.id));
                return Some(charge);
            }
            Err(error) => {
                if self.source.space == Space::ENVOY_CHARGES {
                    self.metrics.envoy_lost.inc();
                }
                tracing::error!(
                    lineage = %charge.lineage, amount = charge.amount, %id, %error,
                    "reported usage was not charged; charge it with `holdfast adjust`, unless `holdfast events --json` \
                     has this id"
                );
            }
        }
        self.journal.forget(self.source.space, &charge.key()).await;
        None
    }

    fn book(&self) -> MutexGuard<'_, OpenCharges> {
        self.book.lock()
    }
}

impl Charge {
    fn add(&mut self, report: u128, amount: u64) {
        self.amount = self.amount.saturating_add(amount);
        let reports = Sha256::new().chain_update(self.reports.to_be_bytes());
        self.reports = half(reports.chain_update(report.to_be_bytes()));
    }

    /// An id for the next attempt. If another gateway gets the same single report at about the same time, it makes the same id, and
    /// the ledger books the report once.
    fn new_id(&self, ledger_ms: u64) -> AdjustmentId {
        let window_ms = ledger_ms / ENVOY_REPORT_WINDOW_MS * ENVOY_REPORT_WINDOW_MS;
        let hash = Sha256::new().chain_update(self.reports.to_be_bytes());
        AdjustmentId::from_parts(window_ms, half(hash.chain_update(self.lineage.to_string())))
    }

    /// Whether the ledger has not booked this attempt, and may book the next one.
    fn can_be_repeated(&self, error: &CallError) -> bool {
        match error {
            CallError::Unavailable(_) => true,
            // This machine's clock is wrong. The client learns the ledger's time soon, and a new id then uses that time.
            CallError::Rejected(failure) => {
                failure.reason == ErrorReason::IdInFuture
                    || failure.reason == ErrorReason::IdTooOld && self.id.is_none()
            }
            CallError::Invalid(_) | CallError::Unknown(_) => false,
        }
    }

    fn key(&self) -> [u8; 8] {
        self.number.to_be_bytes()
    }

    /// The value in the journal: the adjustment, without actor and reason, and without an id if it was certainly not booked.
    fn record(&self, id: Option<AdjustmentId>) -> Vec<u8> {
        let request = v1::AdjustRequest {
            id: id.map(|id| id.to_string()).unwrap_or_default(),
            subject: Some((&*self.lineage).into()),
            what: Some(Adjustment::Charge(self.amount).into()),
            ..Default::default()
        };
        request.encode_to_vec()
    }

    fn read(entry: &Entry) -> Result<Charge, String> {
        let number = entry.key.as_slice().try_into().map_err(|_| "its key is not a number".to_owned())?;
        let request = v1::AdjustRequest::decode(entry.value.as_slice()).map_err(|error| error.to_string())?;
        let subject = request.subject.ok_or("it names no limit")?;
        let lineage = LineageKey::try_from(&subject).map_err(|error| error.to_string())?;
        let Some(v1::adjustment_kind::Kind::Charge(amount)) = request.what.and_then(|what| what.kind) else {
            return Err("it is not a charge".to_owned());
        };
        let id = match request.id.as_str() {
            "" => None,
            id => Some(id.parse::<AdjustmentId>().map_err(|error| format!("its id {error}"))?),
        };
        let number = u64::from_be_bytes(number);
        Ok(Charge { number, lineage: Arc::new(lineage), amount, reports: rand::random(), id, is_kept: true })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::path::Path;
    use std::time::Duration;

    use holdfast_proto::ledger::record::Lane;

    use super::*;
    use crate::limits::JOURNAL_QUEUE_MAX;

    /// The charges of a gateway that cannot reach a ledger.
    fn start(dir: &Path) -> (Arc<Charges>, Arc<Journal>) {
        let (journal, left) = Journal::open(dir).unwrap();
        let journal = Arc::new(journal);
        let client = Client::builder(["127.0.0.1:1"]).connect_lazy().unwrap();
        (Charges::new(Arc::clone(&journal), &left, &client, Arc::new(Metrics::new()), Source::ENVOY), journal)
    }

    fn lineage(limit: &str) -> LineageKey {
        LineageKey {
            limit: limit.parse().unwrap(),
            tenant: Some("acme".parse().unwrap()),
            user: Some("auth0|5f7c".parse().unwrap()),
            route: None,
            model: None,
            region: None,
            lane: Lane::Enforced,
        }
    }

    fn amounts(charges: &[Charge]) -> Vec<(&str, u64)> {
        charges.iter().map(|charge| (charge.lineage.limit.as_str(), charge.amount)).collect()
    }

    #[tokio::test]
    async fn reports_are_added_up_and_survive_a_crash() {
        let dir = tempfile::tempdir().unwrap();
        let (charges, journal) = start(dir.path());
        assert!(charges.begin(1) && !charges.begin(1) && charges.has(1) && !charges.has(2));
        let usage = |amount: u64| ["a", "b"].into_iter().map(move |limit| (lineage(limit), amount));
        assert_eq!(charges.add(1, usage(5)), []);
        assert_eq!(charges.add(2, usage(7)), []);
        journal.close().await;

        let (charges, journal) = start(dir.path());
        charges.add(3, usage(1));
        let left = charges.take_oldest();
        assert_eq!(amounts(&left), [("a", 12), ("b", 12)]);
        assert_eq!(left[0].id, None);
        let next = charges.take_oldest();
        assert_eq!(amounts(&next), [("a", 1), ("b", 1)]);
        assert_eq!(next.iter().map(|charge| charge.number).collect::<Vec<_>>(), [3, 4]);
        assert_eq!(charges.take_oldest(), []);
        journal.close().await;
    }

    /// More than the journal can take at once.
    #[tokio::test]
    async fn a_flood_of_charges_survives_a_crash() {
        let dir = tempfile::tempdir().unwrap();
        let (charges, journal) = start(dir.path());
        let most = 5 * JOURNAL_QUEUE_MAX;
        assert_eq!(charges.add(1, (0..most).map(|limit| (lineage(&format!("limit-{limit}")), 1))), []);
        while !charges.keep_all() {
            sleep(Duration::from_millis(1)).await;
        }
        journal.close().await;
        let (charges, journal) = start(dir.path());
        assert_eq!(charges.book().left.len(), most);
        journal.close().await;
    }

    #[tokio::test]
    async fn a_round_takes_the_oldest_charges() {
        let dir = tempfile::tempdir().unwrap();
        let (charges, journal) = start(dir.path());
        let limits = (0..2 * ENVOY_CHARGES_AT_ONCE).rev();
        charges.add(1, limits.map(|limit| (lineage(&format!("limit-{limit:02}")), 1)));
        let numbers = |charges: Vec<Charge>| charges.iter().map(|charge| charge.number).max();
        assert_eq!(numbers(charges.take_oldest()), Some(ENVOY_CHARGES_AT_ONCE as u64));
        assert_eq!(numbers(charges.take_oldest()), Some(2 * ENVOY_CHARGES_AT_ONCE as u64));
        journal.close().await;
    }

    #[test]
    fn the_same_report_has_the_same_id_at_every_gateway() {
        let charge = |number: u64, reports: &[u128]| {
            let (lineage, id) = (Arc::new(lineage("a")), None);
            let mut charge = Charge { number, lineage, amount: 0, reports: 0, id, is_kept: true };
            reports.iter().for_each(|report| charge.add(*report, 5));
            charge
        };
        let id = charge(1, &[7]).new_id(10_001);
        assert_eq!((id, id.time_ms()), (charge(2, &[7]).new_id(14_999), 10_000));
        assert_ne!(id, charge(1, &[8]).new_id(10_001));
        assert_ne!(id, charge(1, &[7, 7]).new_id(10_001));
        assert_ne!(id, charge(1, &[7]).new_id(15_000));
    }

    #[test]
    fn stored_bytes_do_not_change_by_accident() {
        let lineage = Arc::new(LineageKey { user: None, ..lineage("a") });
        let charge = Charge { number: 258, lineage, amount: 7, reports: 0, id: None, is_kept: true };
        let wanted = [0x12, 9, 0x0A, 1, b'a', 0x12, 4, b'a', b'c', b'm', b'e', 0x22, 2, 0x18, 7];
        assert_eq!(charge.record(None), wanted);
        assert_eq!(charge.key(), [0, 0, 0, 0, 0, 0, 1, 2]);
        let id = charge.new_id(10_000);
        let entry =
            Entry { space: Space::ENVOY_CHARGES, key: charge.key().to_vec(), value: charge.record(Some(id)) };
        let read = Charge::read(&entry).unwrap();
        assert_eq!(read, Charge { id: Some(id), reports: read.reports, ..charge });
    }
}
