//! Conversions of disputed usage between the wire, the log, snapshots and the ledger.

use holdfast_ledger::answer::Answer;
use holdfast_ledger::dispute::{
    Dispute, DisputeEvent, DisputeStep, DisputedAmount, DisputedLeg, ResolveDispute, Verdict,
};

use crate::convert::amounts::{amounts_or_none, none_if_empty};
use crate::convert::answers::refusal;
use crate::convert::events::told;
use crate::convert::operators::checked_reason;
use crate::failure::Failure;
use crate::field::{FieldError, InField, name, optional_name};
use crate::log::{decode_id, encode_id};
use crate::records::{number, wide};
use crate::v1;
use crate::words::{Word, word};

fn text(name: Option<&impl ToString>) -> Option<String> {
    name.map(ToString::to_string)
}

/// A dispute for operators, with what it has on each limit.
pub fn encode_dispute(dispute: &Dispute, amounts: &[DisputedAmount]) -> v1::Dispute {
    let Dispute { id, tenant, user, route, at_ms, bookings, is_sum: _, legs: _ } = dispute;
    let amount =
        |DisputedAmount { lineage, unit, epoch_start_ms, amount }: &DisputedAmount| v1::DisputedAmount {
            subject: Some(lineage.as_ref().into()),
            unit: unit.number(),
            epoch_start_ms: *epoch_start_ms,
            amount: amount.to_string(),
        };
    v1::Dispute {
        id: id.to_string(),
        tenant: tenant.to_string(),
        user: text(user.as_ref()),
        route: text(route.as_ref()),
        at_ms: *at_ms,
        bookings: *bookings,
        amounts: amounts.iter().map(amount).collect(),
    }
}

/// The answer to an operator's decision.
pub fn encode_resolved(answer: &Answer, revision: u64) -> Result<v1::ResolveDisputeResponse, Failure> {
    match answer {
        Answer::DisputeResolved => Ok(v1::ResolveDisputeResponse { revision }),
        _ => Err(refusal(answer, revision)),
    }
}

fn encode_verdict(verdict: Verdict) -> Option<u64> {
    match verdict {
        Verdict::Confirm { bookings } => Some(bookings),
        Verdict::Void => None,
    }
}

fn decode_verdict(confirm_bookings: Option<u64>) -> Verdict {
    confirm_bookings.map_or(Verdict::Void, |bookings| Verdict::Confirm { bookings })
}

impl From<&ResolveDispute> for v1::ResolveDisputeRequest {
    fn from(ResolveDispute { id, verdict, actor, reason }: &ResolveDispute) -> Self {
        let (id, confirm_bookings) = (id.to_string(), encode_verdict(*verdict));
        v1::ResolveDisputeRequest { id, confirm_bookings, actor: actor.to_string(), reason: reason.clone() }
    }
}

impl TryFrom<&v1::ResolveDisputeRequest> for ResolveDispute {
    type Error = FieldError;

    fn try_from(wire: &v1::ResolveDisputeRequest) -> Result<Self, FieldError> {
        Ok(ResolveDispute {
            id: name("id", &wire.id)?,
            verdict: decode_verdict(wire.confirm_bookings),
            actor: name("actor", &wire.actor)?,
            reason: checked_reason(&wire.reason)?,
        })
    }
}

impl From<&ResolveDispute> for v1::LogResolveDispute {
    fn from(ResolveDispute { id, verdict, actor, reason }: &ResolveDispute) -> Self {
        let (id, confirm_bookings) = (encode_id(*id), encode_verdict(*verdict));
        v1::LogResolveDispute { id, confirm_bookings, actor: actor.to_string(), reason: reason.clone() }
    }
}

impl TryFrom<&v1::LogResolveDispute> for ResolveDispute {
    type Error = FieldError;

    fn try_from(wire: &v1::LogResolveDispute) -> Result<Self, FieldError> {
        Ok(ResolveDispute {
            id: decode_id("id", &wire.id)?,
            verdict: decode_verdict(wire.confirm_bookings),
            actor: name("actor", &wire.actor)?,
            reason: wire.reason.clone(),
        })
    }
}

impl From<&Dispute> for v1::StoredDispute {
    fn from(Dispute { id, tenant, user, route, at_ms, bookings, is_sum, legs }: &Dispute) -> Self {
        let leg = |&DisputedLeg { lineage, account, amount }: &DisputedLeg| v1::StoredDisputedLeg {
            lineage,
            account,
            amount: wide(amount),
        };
        v1::StoredDispute {
            id: encode_id(*id),
            tenant: tenant.to_string(),
            user: text(user.as_ref()),
            route: text(route.as_ref()),
            at_ms: *at_ms,
            bookings: *bookings,
            is_sum: *is_sum,
            legs: legs.iter().map(leg).collect(),
        }
    }
}

impl TryFrom<v1::StoredDispute> for Dispute {
    type Error = FieldError;

    fn try_from(wire: v1::StoredDispute) -> Result<Self, FieldError> {
        let leg = |v1::StoredDisputedLeg { lineage, account, amount }| DisputedLeg {
            lineage,
            account,
            amount: number(amount),
        };
        Ok(Dispute {
            id: decode_id("id", &wire.id)?,
            tenant: name("tenant", &wire.tenant)?,
            user: optional_name("user", wire.user.as_deref())?,
            route: optional_name("route", wire.route.as_deref())?,
            at_ms: wire.at_ms,
            bookings: wire.bookings,
            is_sum: wire.is_sum,
            legs: wire.legs.into_iter().map(leg).collect(),
        })
    }
}

impl From<&DisputeEvent> for v1::EventDispute {
    fn from(DisputeEvent { step, id, tenant, user, route, amounts, actor, reason }: &DisputeEvent) -> Self {
        v1::EventDispute {
            step: step.number(),
            id: encode_id(*id),
            tenant: tenant.to_string(),
            user: text(user.as_ref()),
            route: text(route.as_ref()),
            amounts: none_if_empty(*amounts),
            actor: text(actor.as_ref()),
            reason: reason.clone(),
        }
    }
}

impl TryFrom<v1::EventDispute> for DisputeEvent {
    type Error = FieldError;

    fn try_from(wire: v1::EventDispute) -> Result<Self, FieldError> {
        Ok(DisputeEvent {
            step: word("step", wire.step)?,
            id: decode_id("id", &wire.id)?,
            tenant: name("tenant", &wire.tenant)?,
            user: optional_name("user", wire.user.as_deref())?,
            route: optional_name("route", wire.route.as_deref())?,
            amounts: amounts_or_none(wire.amounts.as_ref()).in_field("amounts")?,
            actor: optional_name("actor", wire.actor.as_deref())?,
            reason: wire.reason,
        })
    }
}

/// The event for streams and webhooks, without its number, revision and time.
pub(crate) fn described(event: &DisputeEvent) -> v1::Event {
    let DisputeEvent { step, id, tenant, user, route, amounts, actor, reason } = event;
    let (kind, what) = match step {
        DisputeStep::Opened => {
            ("DISPUTED", "are disputed on shared limits until an operator confirms or voids them")
        }
        DisputeStep::Confirmed => ("DISPUTE_CONFIRMED", "are confirmed as used"),
        DisputeStep::Voided if actor.is_none() => ("DISPUTE_VOIDED", "are voided by a correction"),
        DisputeStep::Voided => ("DISPUTE_VOIDED", "are voided"),
    };
    let by = actor.as_ref().map(|actor| format!(", by {actor}: {reason}")).unwrap_or_default();
    v1::Event {
        kind: kind.into(),
        tenant: Some(tenant.to_string()),
        user: text(user.as_ref()),
        route: text(route.as_ref()),
        reservation: Some(id.to_string()),
        disputed: none_if_empty(*amounts),
        actor: text(actor.as_ref()),
        reason: actor.as_ref().map(|_| reason.clone()),
        text: format!("{} of {id} {what}{by}", told(amounts)),
        ..Default::default()
    }
}
