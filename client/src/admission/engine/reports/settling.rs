//! Sends a settlement that has waited in the journal to the ledger. If its reservation can no longer be settled, for
//! example because it has expired, the usage is booked as a report. If that is impossible too, the usage is counted as
//! lost.
//!
//! Only the settlement of a hold that the gateway made for Envoy has the field `report` set.

use holdfast_proto::ledger::command::{Report, Settle, Start};
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::ledger::plan::OnUnavailable;

use super::from_receipt::rebuild_request;
use super::{JournalOutcome, LostUsage, Origin, Reports, Settlement, Unheld, UsageReport, is_transient};
use crate::core::OperationEnd;
use crate::core::wallet::{take_unheld, used_amounts};
use crate::usage::Details;
use crate::{
    Amounts, CallError, Command, Done, ErrorReason, FieldError, Receipt, ReservationId, State, Unit,
};

/// The operation id of all holds of Envoy. The port for Envoy may be open to everybody, so it may settle only
/// reservations with this operation id.
pub(crate) fn envoy_operation() -> Option<OperationId> {
    "envoy/hold".parse().ok()
}

/// How an attempt has ended, if the ledger has refused nothing.
pub(super) enum Progress {
    Finished,
    /// The reservation has yet to start or to expire, or the ledger does not take the report now.
    Waiting,
    /// The reservation is not the sender's.
    Foreign,
}

impl Reports {
    /// Starts a reservation as a hold of Envoy.
    pub async fn start_hold(&self, id: ReservationId) {
        let Some(operation) = envoy_operation() else { return };
        if let Err(error) = self.client.submit_brief(Command::Start(Start::new(id, operation))).await
            && let Some(holds) = self.log_throttle.note_problem("start")
        {
            tracing::warn!(holds, %id, %error, "a hold of Envoy may not have started, and may expire while its request runs");
        }
    }

    /// Settles a hold of Envoy. It waits in the journal if it is not due yet, or if the ledger does not take it now.
    pub async fn settle_hold(&self, settlement: Settlement, is_due: bool) {
        let has_ended = is_due && self.try_to_settle(&settlement).await;
        if !has_ended
            && self.settle_later(settlement.clone()).await == JournalOutcome::Refused
            && let Some(usage) = &settlement.report
        {
            self.note_lost_report(usage, "too many settlements wait, so the estimate stays held");
        }
    }

    /// Reports the usage of this gateway's own reservation, which has ended before its start arrived. False: try again.
    pub(crate) async fn report_unstarted(
        &self,
        id: ReservationId,
        end: OperationEnd,
        details: &Details,
    ) -> bool {
        let reporting = async {
            let Done::Receipt(receipt) = self.client.get(id).await?.done else {
                return Err(FieldError::new("id", "was closed without a reservation").into());
            };
            self.report_late(&receipt, None, end, Origin::MeasuredOverrun, details).await
        };
        match reporting.await.map_err(CallError::without_access) {
            Ok(Progress::Waiting) | Err(CallError::Unavailable(_) | CallError::Unknown(_)) => return false,
            Ok(_) => {}
            Err(error) => {
                let lost = LostUsage { used: end.actual, id: Some(id.to_string()), ..LostUsage::default() };
                self.note_lost(lost, &error.to_string());
            }
        }
        true
    }

    /// Returns false if a later attempt may succeed.
    pub(super) async fn try_to_settle(&self, settlement: &Settlement) -> bool {
        let Settlement { id, actual, report, .. } = settlement;
        let error = match self.settle(settlement).await.map_err(CallError::without_access) {
            Ok(Progress::Finished) => return true,
            Ok(Progress::Waiting) | Err(CallError::Unavailable(_) | CallError::Unknown(_)) => return false,
            Ok(Progress::Foreign) => None,
            Err(error) if error.reason() == Some(ErrorReason::NotFound) && report.is_some() => None,
            // Another gateway may have admitted it on a shard, and not told the ledger yet.
            Err(error) if error.reason() == Some(ErrorReason::NotFound) && self.is_in_window(*id) => {
                return false;
            }
            Err(error) => Some(error),
        };
        // Without an error, the sender has no such reservation. Envoy's usage is then booked as a report, and a
        // caller's settlement is dropped.
        match (error, report) {
            (Some(error), _) => self.give_up(settlement, &error),
            (None, Some(usage)) if has_usage(actual) => self.book_later((**usage).clone()).await,
            (None, _) => {}
        }
        true
    }

    /// Whether the time in an id is recent enough for the ledger to accept the id.
    fn is_in_window(&self, id: ReservationId) -> bool {
        let window_ms = self.policy.borrow().as_ref().map_or(0, |policy| policy.plan().id_window_ms);
        self.client.ledger_ms().abs_diff(id.time_ms()) < window_ms
    }

    fn give_up(&self, settlement: &Settlement, error: &CallError) {
        let Settlement { id, tenant, actual, report, original, .. } = settlement;
        // After a conflict, another settlement has booked the work. After a denial, a gateway books it.
        let is_booked = matches!(error.reason(), Some(ErrorReason::Conflict | ErrorReason::Denied));
        if is_booked || settlement.is_tentative {
            if let Some(settlements) = self.log_throttle.note_problem("settlement") {
                tracing::warn!(settlements, %id, tenant = tenant.as_str(), %error, "the ledger refuses a settlement that came late");
            }
        } else if let Some(usage) = report {
            self.note_lost_report(usage, &error.to_string());
        } else {
            let lost = LostUsage {
                used: *actual,
                id: Some(id.to_string()),
                tenant: Some(tenant),
                request: original.as_ref().map(|original| &original.report.request),
            };
            self.note_lost(lost, &error.to_string());
        }
    }

    async fn settle(&self, settlement: &Settlement) -> Result<Progress, CallError> {
        let Settlement { id, tenant, user, is_of_platform, estimated, details, report, .. } = settlement;
        let is_tenant_caller = !is_of_platform && report.is_none();
        let client = if is_tenant_caller { self.client.for_caller(tenant) } else { self.client.clone() };
        let Done::Receipt(receipt) = client.get(*id).await?.done else { return Ok(Progress::Foreign) };
        let subject = &receipt.hold.subject;
        let may_settle =
            *is_of_platform || *tenant == subject.tenant && (user.is_none() || *user == subject.user);
        // A receipt without an operation belongs to a reservation that has not started.
        let operation = match &receipt.operation {
            _ if !may_settle => return Ok(Progress::Foreign),
            None if receipt.state.is_open() => return Ok(Progress::Waiting),
            _ if report.is_some() && receipt.operation != envoy_operation() => return Ok(Progress::Foreign),
            None => return self.report_settlement(settlement, &receipt).await,
            Some(operation) => operation.clone(),
        };
        let mut actual = settlement.actual;
        if report.is_some() {
            // What Envoy does not report counts as it was held.
            for unit in [Unit::Tokens, Unit::Micros] {
                actual.set(unit, actual.get(unit).or(receipt.reserved.get(unit)));
            }
        }
        let mut details = details.clone();
        let unheld = Unheld::split_off(&receipt.reserved, &mut actual, &mut details);
        let settle =
            Command::Settle(Settle { estimated: *estimated, details, ..Settle::new(*id, operation, actual) });
        client.submit(settle).await?;
        let original = settlement.original.as_deref().or(report.as_deref());
        // After a conflict, the usage of an earlier settlement or of a correction counts.
        if let Some(unheld) = unheld
            && matches!(self.report_unheld(&receipt, original, unheld).await, Ok(false))
        {
            return Ok(Progress::Waiting);
        }
        Ok(Progress::Finished)
    }

    /// Reports a caller's usage, whose reservation has expired or was released.
    async fn report_settlement(
        &self,
        settlement: &Settlement,
        receipt: &Receipt,
    ) -> Result<Progress, CallError> {
        let Settlement { actual, estimated, original, details, .. } = settlement;
        let Some(policy) = self.policy.borrow().clone() else { return Ok(Progress::Waiting) };
        let route = policy.plan().route(&receipt.hold.subject.route);
        // A gateway also releases an id whose work its shard has counted.
        let is_on_shard = receipt.state == State::Released
            && route.is_some_and(|route| route.on_unavailable == OnUnavailable::Shard);
        if is_on_shard || settlement.is_tentative {
            return Ok(Progress::Finished);
        }
        let end = OperationEnd { actual: *actual, estimated: *estimated };
        self.report_late(receipt, original.as_deref(), end, Origin::CallerOverrun, details).await
    }

    /// Reports the usage of a reservation that has ended without a settlement. All gateways derive the same idempotency
    /// key, so it is booked once.
    async fn report_late(
        &self,
        receipt: &Receipt,
        original: Option<&UsageReport>,
        mut end: OperationEnd,
        origin: Origin,
        details: &Details,
    ) -> Result<Progress, CallError> {
        let unheld = take_unheld(&receipt.reserved, &mut end.actual).unwrap_or(Amounts::NONE);
        let used = used_amounts(&receipt.reserved, &end.actual, end.estimated);
        let mut amounts = used.map_err(|refusal| FieldError::new("used", refusal.to_string()))?;
        amounts.set(Unit::Slots, None);
        for (unit, used) in unheld.iter().filter(|(_, used)| *used > 0) {
            amounts.set(unit, Some(used));
        }
        if !has_usage(&amounts) {
            return Ok(Progress::Finished);
        }
        match self.report_for_receipt(receipt, original, amounts, origin, details).await {
            Err(error) if error.reason() == Some(ErrorReason::Conflict) => Ok(Progress::Finished),
            progress => progress,
        }
    }

    /// Books `amounts` on the limits of a reservation's request, with its late key.
    pub(super) async fn report_for_receipt(
        &self,
        receipt: &Receipt,
        original: Option<&UsageReport>,
        amounts: Amounts,
        origin: Origin,
        details: &Details,
    ) -> Result<Progress, CallError> {
        let Some(policy) = self.policy.borrow().clone() else { return Ok(Progress::Waiting) };
        let request = match original {
            Some(original) => original.report.request.clone(),
            None => rebuild_request(receipt, &policy)?,
        };
        let key = Report::late_key(receipt.id);
        let mut usage = self.new_report(request.with_amounts(amounts), key, origin, details.clone());
        self.drop_outdated_labels(&mut usage);
        match self.send(&usage.sender(&self.client), &usage).await {
            Err(error) if is_transient(&error) => Ok(Progress::Waiting),
            booked => booked.map(|_| Progress::Finished),
        }
    }
}

pub(super) fn has_usage(amounts: &Amounts) -> bool {
    amounts.iter().any(|(_, amount)| amount > 0)
}
