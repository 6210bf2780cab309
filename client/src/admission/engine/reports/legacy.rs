//! Books usage reports in a cluster that lacks the command `Report`, because its rules version is below 10. The gateway
//! imitates that command with other commands. After the upgrade, this module recognises the reports that were booked in
//! this way.
//!
//! The gateway reserves the smallest possible amounts and settles with the full usage. If a limit refuses this
//! reservation, the gateway closes the id, so that nobody can reserve under it. It then [charges](Charges) each limit
//! with an adjustment in the background. Finally it closes two derived ids, the *marks*, which tell every gateway what
//! was charged under the report's id. If two gateways get the same report before the marks are closed, both charge it.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_proto::ledger::answer::Refusal;
use holdfast_proto::ledger::command::{Report, Request, Reserve, Settle, Start};
use holdfast_proto::ledger::ids::{ActorName, AdjustmentId};
use holdfast_proto::ledger::record::{Lane, LineageKey};
use holdfast_proto::ledger::{Adjust, Adjustment};
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use quick_cache::sync::Cache;
use sha2::{Digest, Sha256};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{Booking, Origin, UsageReport};
use crate::admission::engine::journal::{Entry, Journal, Space};
use crate::admission::engine::limits::{
    END_DEADLINE, ENVOY_CHARGE_DEADLINE, ENVOY_CHARGE_PAUSE, ENVOY_CHARGES_AT_ONCE, ENVOY_CHARGES_MAX,
    ENVOY_REPORT_WINDOW_MS, ENVOY_REPORTS_KNOWN_MAX, JOURNAL_FORGET_DELAY, REPLAY_TTL, REPORT_DEADLINE,
};
use crate::admission::engine::metrics::AdmissionMetrics;
use crate::admission::engine::policy::LatestPolicy;
use crate::admission::engine::tools::names::{replace_names_with_ids, truncate_hash};
use crate::{
    Amounts, CallError, Client, Command, Done, ErrorReason, Failure, FieldError, Receipt, ReservationId,
    State, Unit, Unknown, operation_of, v1,
};

/// The imitation, for all entry points.
pub(super) struct LegacyReporter {
    policy: LatestPolicy,
    envoy_charges: Charges,
    api_charges: Charges,
}

/// A report as a reservation.
struct LegacyReport<'a> {
    report: &'a Report,
    /// The request for the least amounts of the units that were used.
    least: Request,
    /// A hash of the report. Equal reports have the same hash.
    mark: u128,
}

impl LegacyReporter {
    /// `entries` are what an earlier start left in the journal. Its charges are sent under every rules version.
    pub(super) fn new(
        journal: &Arc<Journal>,
        entries: &[Entry],
        client: &Client,
        policy: LatestPolicy,
        metrics: &Arc<AdmissionMetrics>,
    ) -> LegacyReporter {
        let charges =
            |source| Charges::new(Arc::clone(journal), entries, client, Arc::clone(metrics), source);
        LegacyReporter { policy, envoy_charges: charges(Source::ENVOY), api_charges: charges(Source::API) }
    }

    /// Sends charges until `stop` is cancelled.
    pub(super) async fn run(&self, stop: &CancellationToken) {
        tokio::join!(self.envoy_charges.run(stop), self.api_charges.run(stop));
    }

    fn charges(&self, usage: &UsageReport) -> &Charges {
        if usage.origin == Origin::Envoy { &self.envoy_charges } else { &self.api_charges }
    }

    /// Whether this gateway has charged the report lately.
    pub(super) fn has_charged(&self, usage: &UsageReport) -> bool {
        let charges = self.charges(usage);
        !charges.charged_reports.is_empty() && charges.has(LegacyReport::new(&usage.report).mark)
    }

    /// Books a report without the command.
    pub(super) async fn imitate(&self, client: &Client, usage: &UsageReport) -> Result<Booking, CallError> {
        let booked = self.reserve_or_charge(client, usage).await;
        let mut with_ids = usage.clone();
        // Before rules version 4, the ledger takes only ids as names. Envoy cannot be told so.
        if super::is_unsupported(&booked)
            && usage.origin == Origin::Envoy
            && replace_names_with_ids(&mut with_ids.report.request)
        {
            return self.reserve_or_charge(client, &with_ids).await;
        }
        booked
    }

    async fn reserve_or_charge(&self, client: &Client, usage: &UsageReport) -> Result<Booking, CallError> {
        let report = LegacyReport::new(&usage.report);
        let mut is_new = false;
        if !self.has_charged(usage) {
            // An open reservation with the same key is enough, since the gateway that made it will settle it.
            match report.reserve_and_settle(client, |earlier| earlier.state.is_open()).await {
                // Go on with charges if a limit refuses, or if the id was released. The client itself releases an id if
                // a limit refuses it after an attempt without an answer.
                Err(CallError::Rejected(failure))
                    if failure.reason == ErrorReason::WrongState || failure.facts.rejection.is_some() => {}
                booked => return booked,
            }
            if !report.close(client).await? {
                // Another gateway got the same report, and has reserved.
                return report.settle(client).await;
            }
            is_new = !report.was_charged(client).await? && self.charge(usage, report.mark).await?;
        }
        // From here on, a repetition charges nothing. So after a crash, the next start must find the charges.
        self.charges(usage).journal.flush().await.map_err(unknown_outcome_error)?;
        let client = client.with_deadline(END_DEADLINE);
        let [content_mark, id_mark] = report.marks();
        client.release(content_mark).await.map_err(unknown_outcome_error)?;
        Ok(Booking::Charged {
            revision: client.release(id_mark).await.map_err(unknown_outcome_error)?.revision,
            is_new,
        })
    }

    /// Charges each limit that counts the request. Returns false if this gateway has done that before.
    async fn charge(&self, usage: &UsageReport, mark: u128) -> Result<bool, CallError> {
        let request = &usage.named_request();
        let used = usage.report.used();
        let charges = self.charges(usage);
        let mut latest = self.policy.clone();
        let _ = timeout(REPORT_DEADLINE, latest.wait_for(Option::is_some)).await.map(drop);
        let policy = latest.borrow().clone();
        let not_read = || Failure::new(ErrorReason::Unreachable, "the gateway has not read the plan yet");
        let policy = policy.ok_or_else(|| CallError::Unavailable(not_read()))?;
        let no_route = || FieldError::new("route", "the active plan has no route for this request");
        let lane = policy.lane(request).ok_or_else(no_route)?;
        if charges.lock_open_charges().open.len() >= ENVOY_CHARGES_MAX {
            return Err(CallError::Unavailable(Failure::overloaded("charges")));
        }
        let is_new = charges.mark_as_charged(mark);
        // The balances of a dry run (the shadow lane) cannot be adjusted.
        if is_new && lane == Lane::Enforced {
            let lineages = policy.lineages(request).into_iter();
            charges.add(mark, lineages.filter_map(|(unit, lineage)| Some((lineage, used.get(unit)?))));
        }
        Ok(is_new)
    }

    /// Finds the reservation that booked this report before the upgrade. Call it if `Report` fails because the id or
    /// the key is in use.
    pub(super) async fn find_settled(
        &self,
        client: &Client,
        usage: &UsageReport,
    ) -> Result<Booking, CallError> {
        LegacyReport::new(&usage.report).reserve_and_settle(client, |_| false).await
    }

    /// Books the report under a derived id, unless it was charged before the upgrade. Call it if `Report` fails because
    /// the id is closed.
    pub(super) async fn find_charged(
        &self,
        client: &Client,
        usage: &UsageReport,
    ) -> Result<Booking, CallError> {
        let report = LegacyReport::new(&usage.report);
        if self.has_charged(usage) || report.was_charged(client).await? {
            let revision = client.release(usage.report.id).await?.revision;
            return Ok(Booking::Charged { revision, is_new: false });
        }
        // Every gateway derives the same id, so the ledger books it once.
        let id = report.derive_id(truncate_hash(Sha256::new().chain_update(usage.report.id.to_string())));
        let decided = client.report(&Report { id, ..usage.report.clone() }).await?;
        let revision = decided.revision;
        Ok(Booking::Charged { revision, is_new: Booking::Receipt(decided).is_new() })
    }
}

/// The error if a step fails after an earlier step has had an effect. The caller must not assume that nothing was
/// booked.
fn unknown_outcome_error(error: impl ToString) -> CallError {
    CallError::Unknown(Box::new(Unknown { command: None, attempts: 1, why: error.to_string() }))
}

fn conflict_error() -> CallError {
    CallError::Rejected(Failure::from(&Refusal::Conflict { state: State::Settled }))
}

impl LegacyReport<'_> {
    fn new(report: &Report) -> LegacyReport<'_> {
        let used = report.request.amounts;
        // The ledger reserves a request and a slot in any case.
        let counted = used.iter().filter(|(unit, amount)| *amount > 0 && *unit != Unit::Slots);
        let amounts = counted.fold(Amounts::NONE, |least, (unit, _)| least.with(unit, 1));
        let least = Request { amounts, ..report.request.clone() };
        let mut hash = match &report.key {
            Some(key) => Sha256::new().chain_update(key.as_str()),
            None => Sha256::new().chain_update(report.id.0.to_be_bytes()),
        };
        hash.update(least.digest());
        for unit in Unit::ALL {
            // The ledger counts one request if the amount of requests is not given.
            hash.update(used.get(unit).unwrap_or(u64::from(unit == Unit::Requests)).to_be_bytes());
        }
        LegacyReport { report, least, mark: truncate_hash(hash) }
    }

    /// The two ids that are closed after a report was charged. The first is derived from its content, and means
    /// "exactly this report". The second is derived from its id, and means "some report with this id". Nothing is ever
    /// reserved under them.
    fn marks(&self) -> [ReservationId; 2] {
        [self.mark, truncate_hash(Sha256::new().chain_update(self.report.id.0.to_be_bytes()))]
            .map(|mark| self.derive_id(mark))
    }

    fn derive_id(&self, hash: u128) -> ReservationId {
        ReservationId::from_parts(self.report.id.time_ms(), hash)
    }

    /// If the key belongs to an earlier reservation, the report counts as booked if that reservation has exactly this
    /// usage, or if `accept_earlier` returns true for it. Otherwise it is a conflict.
    async fn reserve_and_settle(
        &self,
        client: &Client,
        accept_earlier: fn(&Receipt) -> bool,
    ) -> Result<Booking, CallError> {
        let id = self.report.id;
        let request = self.least.clone();
        let key = self.report.key.clone();
        let reserve = Reserve { id, attempt: 0, request, request_digest: [0; 32], key };
        let decided = client.reserve_by_id(reserve, Some(&operation_of(id)?)).await?;
        let earlier = match &decided.done {
            Done::Receipt(receipt) if receipt.id != id => receipt,
            _ => return self.settle(client).await,
        };
        let is_exact = earlier.extras.as_ref().is_none_or(|extras| extras.estimate.is_none());
        let has =
            |(unit, amount): (Unit, u64)| earlier.actual.and_then(|actual| actual.get(unit)) == Some(amount);
        if (is_exact && self.report.used().iter().all(has)) || accept_earlier(earlier) {
            Ok(Booking::Receipt(decided))
        } else {
            Err(conflict_error())
        }
    }

    async fn settle(&self, client: &Client) -> Result<Booking, CallError> {
        let id = self.report.id;
        let actual = self.report.request.amounts;
        let settle = Command::Settle(Settle { id, operation: operation_of(id)?, actual, estimated: false });
        match client.submit(settle).await.map_err(CallError::without_access) {
            Err(error @ CallError::Unavailable(_)) => Err(unknown_outcome_error(error)),
            settled => settled.map(Booking::Receipt),
        }
    }

    /// Closes the id, so that nobody can reserve under it. Returns false if it has a reservation that was started.
    async fn close(&self, client: &Client) -> Result<bool, CallError> {
        match client.release(self.report.id).await {
            Err(CallError::Rejected(failure)) if failure.reason == ErrorReason::WrongState => {
                Ok(failure.facts.state == Some(State::Expired))
            }
            released => released.map(|_| true),
        }
    }

    /// Whether this report was charged before, perhaps by another gateway.
    ///
    /// # Errors
    /// CONFLICT if another report was charged under its id.
    async fn was_charged(&self, client: &Client) -> Result<bool, CallError> {
        let [same, any] = self.marks();
        let (is_same, is_any) = tokio::try_join!(is_closed(client, same), is_closed(client, any))?;
        // Another gateway may have closed both marks between the two answers.
        let is_same = is_same || (is_any && is_closed(client, same).await?);
        if is_any && !is_same { Err(conflict_error()) } else { Ok(is_same) }
    }
}

/// Whether a mark is closed. Checks this with a start command, which has no effect because nothing is reserved under a mark.
async fn is_closed(client: &Client, mark: ReservationId) -> Result<bool, CallError> {
    let start = Command::Start(Start { id: mark, operation: operation_of(mark)? });
    match client.submit(start).await.map_err(CallError::without_access) {
        Err(CallError::Rejected(failure)) => Ok(failure.reason == ErrorReason::WrongState),
        started => started.map(|_| false),
    }
}

/// Who reports usage to the gateway. Each source has its own charges.
#[derive(Clone, Copy, Debug)]
struct Source {
    /// Where the journal has its charges.
    space: Space,
    /// The actor and the reason of its adjustments.
    actor: &'static str,
    reason: &'static str,
}

impl Source {
    const ENVOY: Source = Source {
        space: Space::ENVOY_CHARGES,
        actor: "envoy",
        reason: "usage that Envoy reported after the answer",
    };

    /// The JSON API.
    const API: Source = Source {
        space: Space::API_CHARGES,
        actor: "usage-report",
        reason: "usage that was reported after the fact",
    };
}

/// The charges of one source.
///
/// The ledger remembers each adjustment for some time, and makes an event of it. So reports are added up by limit and subject, and
/// a round makes one adjustment of each sum. The journal keeps each charge until the ledger confirms it. A charge never changes
/// after it was sent, so it can be sent again safely.
struct Charges {
    source: Source,
    client: Client,
    journal: Arc<Journal>,
    metrics: Arc<AdmissionMetrics>,
    charges: Mutex<OpenCharges>,
    added: Notify,
    /// Charged reports, and when they came.
    charged_reports: Cache<u128, Instant>,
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
    fn new(
        journal: Arc<Journal>,
        entries: &[Entry],
        client: &Client,
        metrics: Arc<AdmissionMetrics>,
        source: Source,
    ) -> Self {
        let mut left = Vec::new();
        let mut last_number = 0_u64;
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
        Charges {
            source,
            client: client.with_deadline(ENVOY_CHARGE_DEADLINE),
            journal,
            metrics,
            charges: Mutex::new(OpenCharges { open: BTreeMap::new(), left, last_number }),
            added: Notify::new(),
            charged_reports: Cache::new(ENVOY_REPORTS_KNOWN_MAX),
        }
    }

    /// Whether a report was charged before.
    fn has(&self, report: u128) -> bool {
        self.charged_reports.get(&report).is_some_and(|at| at.elapsed() < REPLAY_TTL)
    }

    /// Notes that a report is charged. Returns false if it was charged before.
    fn mark_as_charged(&self, report: u128) -> bool {
        // The same report may come twice at the same time.
        let _book = self.lock_open_charges();
        let is_new = !self.has(report);
        if is_new {
            self.charged_reports.insert(report, Instant::now());
        }
        is_new
    }

    /// Charges the usage of a report in one of the next rounds.
    fn add(&self, report: u128, usage: impl Iterator<Item = (LineageKey, u64)>) {
        let mut charges = self.lock_open_charges();
        let OpenCharges { open, last_number, .. } = &mut *charges;
        for (lineage, amount) in usage {
            let charge = open.entry(Arc::new(lineage)).or_insert_with_key(|lineage| {
                *last_number += 1;
                let number = *last_number;
                let lineage = Arc::clone(lineage);
                Charge { number, lineage, amount: 0, reports: 0, id: None, is_kept: false }
            });
            charge.add(report, amount);
            // Write while the charges are locked, so that the journal gets the sums in order.
            charge.is_kept = self.journal.put_soon(self.source.space, &charge.key(), charge.encode(None));
        }
        drop(charges);
        self.added.notify_one();
    }

    /// Writes the charges that the journal had no room for earlier. Returns whether the journal now has all charges.
    fn write_missing_to_journal(&self) -> bool {
        let mut charges = self.lock_open_charges();
        charges.open.values_mut().filter(|charge| !charge.is_kept).all(|charge| {
            charge.is_kept = self.journal.put_soon(self.source.space, &charge.key(), charge.encode(None));
            charge.is_kept
        })
    }

    /// Sends charges in rounds until `stop` is cancelled, then all that are left.
    async fn run(&self, stop: &CancellationToken) {
        let mut waiting = Vec::new();
        loop {
            self.write_missing_to_journal();
            if waiting.is_empty() {
                waiting = self.take_oldest();
            }
            let is_idle = waiting.is_empty();
            waiting = self.send(waiting).await;
            let next = async {
                if is_idle {
                    self.added.notified().await;
                } else {
                    sleep(ENVOY_CHARGE_PAUSE).await;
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
            while !self.write_missing_to_journal() {
                // The journal writes within this time.
                sleep(JOURNAL_FORGET_DELAY).await;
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
        let mut charges = self.lock_open_charges();
        if !charges.left.is_empty() {
            let oldest = charges.left.len().min(ENVOY_CHARGES_AT_ONCE);
            return charges.left.drain(..oldest).collect();
        }
        let mut numbers: Vec<u64> = charges.open.values().map(|charge| charge.number).collect();
        numbers.sort_unstable();
        let newest = numbers.get(ENVOY_CHARGES_AT_ONCE - 1).copied().unwrap_or(u64::MAX);
        let mut oldest = Vec::new();
        charges.open.retain(|_, charge| {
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
        let written = self.journal.put(self.source.space, &charge.key(), charge.encode(Some(id))).await;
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
                self.journal.put_soon(self.source.space, &charge.key(), charge.encode(charge.id));
                return Some(charge);
            }
            Err(error) => {
                self.metrics.reports_lost.inc();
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

    fn lock_open_charges(&self) -> MutexGuard<'_, OpenCharges> {
        self.charges.lock()
    }
}

impl Charge {
    fn add(&mut self, report: u128, amount: u64) {
        self.amount = self.amount.saturating_add(amount);
        let reports = Sha256::new().chain_update(self.reports.to_be_bytes());
        self.reports = truncate_hash(reports.chain_update(report.to_be_bytes()));
    }

    /// An id for the next attempt. If another gateway gets the same single report at about the same time, it makes the same id, and
    /// the ledger books the report once.
    fn new_id(&self, ledger_ms: u64) -> AdjustmentId {
        let window_ms = ledger_ms / ENVOY_REPORT_WINDOW_MS * ENVOY_REPORT_WINDOW_MS;
        let hash = Sha256::new().chain_update(self.reports.to_be_bytes());
        AdjustmentId::from_parts(window_ms, truncate_hash(hash.chain_update(self.lineage.to_string())))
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
    fn encode(&self, id: Option<AdjustmentId>) -> Vec<u8> {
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
#[path = "legacy_tests.rs"]
mod tests;
