//! The JSON document for a receipt: the state of a reservation, with its held and settled amounts.

use holdfast_ledger::ids::ReservationId;

use super::words::{epoch, reason, undecided};
use super::{Bare, Instant, Labels, LaneName, LevelName, StateName, TierName, UnitAmounts, UnitName};
use crate::v1::shadow_decision::Decision;
use crate::{documents, v1};

/// The name of the schema of receipts.
pub const RECEIPT_SCHEMA: &str = "limitReservation.v1";

documents! {
    /// The receipt of a reservation
    pub struct Receipt::of(revision: u64, receipt: &v1::Receipt)
        let extras = receipt.extras.clone().unwrap_or_default();
    {
        #[schemars(extend("enum" = [RECEIPT_SCHEMA]))]
        schema: &'static str = RECEIPT_SCHEMA,
        id: String = receipt.id.clone(),
        state: StateName = StateName(receipt.state),
        /// The ledger's revision of this answer
        revision: u64 = revision,
        tenant: String = receipt.tenant.clone(),
        user: Option<String> = receipt.user.clone(),
        route: String = receipt.route.clone(),
        /// The labels of the caller, its credential and its tenant. Absent if there are none
        labels?: Labels = Labels::of(&receipt.labels),
        tier: TierName = TierName(receipt.tier),
        operation: Option<String> = receipt.operation.clone(),
        request_digest: String = hex::encode(&receipt.request_digest),
        /// What is or was held
        reserved: UnitAmounts = UnitAmounts::of(receipt.reserved.as_ref()),
        /// What it was settled with
        actual: Option<UnitAmounts> = receipt.actual.as_ref().map(|actual| UnitAmounts::of(Some(actual))),
        /// What the limits owed right after the settlement
        debt: UnitAmounts = UnitAmounts::of(receipt.debt.as_ref()),
        /// What was asked for, of units of which less was granted
        asked: UnitAmounts = UnitAmounts::of(extras.asked.as_ref()),
        /// The part of a breach that shared limits have not booked, by their level
        disputed: Option<Disputed> =
            (extras.disputed_global.is_some() || extras.disputed_tenant.is_some()).then(|| Disputed::of(&extras)),
        idempotency_key: Option<String> = extras.idempotency_key,
        estimated: bool = extras.estimated,
        resolved_by: Option<String> = extras.resolved_by,
        correction: Option<Corrected> = extras.correction.as_ref().map(Corrected::of),
        /// A gateway runs or has measured the request itself. A caller can only read the reservation
        by_gateway: bool = extras.by_gateway,
        /// It is a report of usage, which held nothing
        reported: bool = extras.reported,
        /// Its usage is unknown, and its slots have returned
        slots_returned: bool = extras.slots_returned,
        /// Its usage stayed unknown, so the ledger settled it with what it held. A settlement corrects that once
        settled_as_held: bool = extras.settled_as_held,
        lane: LaneName = LaneName(receipt.shadow.is_some()),
        /// What the shadow lane has decided
        shadow: Option<ShadowDecision> = receipt.shadow.as_ref().and_then(|lane| lane.decision.as_ref()).map(ShadowDecision::of),
        /// The limits that count it
        legs: Vec<Leg> = receipt.legs.iter().map(Leg::of).collect(),
        generation: u64 = receipt.generation,
        reserved_at_ms: u64 = receipt.reserved_at_ms,
        reserved_revision: u64 = receipt.reserved_revision,
        /// When the hold ends, or when the usage of the operation is due
        expires_at_ms: u64 = receipt.expires_at_ms,
        started_at_ms: Option<u64> = receipt.started_at_ms,
        ended_at_ms: Option<u64> = receipt.ended_at_ms,
        ended_revision: Option<u64> = receipt.ended_revision,
    }

    /// An id that was released before anything was reserved under it
    pub struct Tombstone::of(revision: u64, id: ReservationId) {
        #[schemars(extend("enum" = [RECEIPT_SCHEMA]))]
        schema: &'static str = RECEIPT_SCHEMA,
        id: String = id.to_string(),
        state: StateName = StateName(v1::ReservationState::Released.into()),
        revision: u64 = revision,
        /// Nothing was reserved under this id, and nothing can be any more
        tombstone: bool = true,
    }

    pub struct Disputed::of(extras: &v1::ReceiptExtras) {
        global: UnitAmounts = UnitAmounts::of(extras.disputed_global.as_ref()),
        tenant: UnitAmounts = UnitAmounts::of(extras.disputed_tenant.as_ref()),
    }

    pub struct Corrected::of(correction: &v1::Correction) {
        at_ms: u64 = correction.at_ms,
        revision: u64 = correction.revision,
        actual: UnitAmounts = UnitAmounts::of(correction.actual.as_ref()),
        debt: UnitAmounts = UnitAmounts::of(correction.debt.as_ref()),
    }

    pub struct Leg::of(leg: &v1::Leg) {
        limit: String = leg.limit.clone(),
        level: LevelName = LevelName(leg.level),
        unit: UnitName = UnitName(leg.unit),
        amount: u64 = leg.amount,
        generation: u64 = leg.generation,
        epoch: String = epoch(leg.epoch_start_ms),
        reset_at: Option<Instant> = leg.epoch_end_ms.map(Instant),
    }

    pub struct ShadowDecision::of(decision: &Decision)
        let (word, tier, rejection, why) = match decision {
            Decision::Admitted(tier) => ("admitted", Some(TierName(*tier)), None, None),
            Decision::Rejected(rejection) => ("rejected", None, Some(ShadowRejection::of(rejection)), None),
            Decision::Undecided(why) => ("undecided", None, None, Some(undecided(*why))),
        };
    {
        ..rejection: Option<ShadowRejection> = rejection,
        decision: &'static str = word,
        tier?: Option<TierName> = tier,
        why?: Option<String> = why,
    }

    pub struct ShadowRejection::of(rejection: &v1::Rejection) {
        reason: String = reason(rejection.reason),
        limit: String = rejection.limit.clone(),
        level: LevelName = LevelName(rejection.level),
        unit: UnitName = UnitName(rejection.unit),
        retry_after_ms: Option<Bare> = rejection.retry_after_ms.map(Bare),
    }
}
