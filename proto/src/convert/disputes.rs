//! Conversions of disputed usage between the wire, the log, snapshots and the ledger.

use holdfast_ledger::answer::Answer;
use holdfast_ledger::dispute::{
    Dispute, DisputeEvent, DisputeStep, DisputedAmount, DisputedLeg, ResolveDispute, Verdict,
};

use crate::convert::answers::answer_to_failure;
use crate::convert::events::format_amounts;
use crate::convert::operators::decode_operator_reason;
use crate::failure::Failure;
use crate::table::{Encode, convert, encode, field_types};
use crate::v1;

convert! {
    ResolveDispute <=> ResolveDisputeRequest {
        id, verdict as confirm_bookings, actor, reason by decode_operator_reason,
    }
    ResolveDispute <=> LogResolveDispute { id, verdict as confirm_bookings, actor, reason }
    Dispute <=> StoredDispute { id, tenant, user, route, at_ms, bookings, is_sum, legs }
    DisputedLeg <=> StoredDisputedLeg { lineage, account, amount }
    DisputeEvent <=> EventDispute { step, id, tenant, user, route, amounts, actor, reason }
}

encode! {
    Dispute => Dispute {
        id, tenant, user, route, at_ms, bookings;
        ledger_only { is_sum, legs }
        encode { amounts: Vec::new() }
    }
    DisputedAmount => DisputedAmount { lineage as subject, unit, epoch_start_ms, amount }
}

field_types! {
    Verdict as Option<u64>:
        |it| match *it {
            Verdict::Confirm { bookings } => Some(bookings),
            Verdict::Void => None,
        },
        |_, wire| Ok(wire.map_or(Verdict::Void, |bookings| Verdict::Confirm { bookings }));
}

/// A dispute for operators, with what it has on each limit.
pub fn encode_dispute(dispute: &Dispute, amounts: &[DisputedAmount]) -> v1::Dispute {
    v1::Dispute { amounts: amounts.iter().map(Into::into).collect(), ..dispute.into() }
}

/// The answer to an operator's decision.
pub fn encode_resolved(answer: &Answer, revision: u64) -> Result<v1::ResolveDisputeResponse, Failure> {
    match answer {
        Answer::DisputeResolved => Ok(v1::ResolveDisputeResponse { revision }),
        _ => Err(answer_to_failure(answer, revision)),
    }
}

/// The event for streams and webhooks, without its number, revision and time.
pub(crate) fn describe_dispute_event(event: &DisputeEvent) -> v1::Event {
    let DisputeEvent { step, id, tenant, user, route, amounts, actor, reason } = event;
    let (kind, outcome_text) = match step {
        DisputeStep::Opened => {
            ("DISPUTED", "are disputed on shared limits until an operator confirms or voids them")
        }
        DisputeStep::Confirmed => ("DISPUTE_CONFIRMED", "are confirmed as used"),
        DisputeStep::Voided if actor.is_none() => ("DISPUTE_VOIDED", "are voided by a correction"),
        DisputeStep::Voided => ("DISPUTE_VOIDED", "are voided"),
    };
    let actor_text = actor.as_ref().map(|actor| format!(", by {actor}: {reason}")).unwrap_or_default();
    v1::Event {
        kind: kind.into(),
        tenant: Some(tenant.to_string()),
        user: user.to_wire(),
        route: route.to_wire(),
        reservation: Some(id.to_string()),
        disputed: amounts.to_wire(),
        actor: actor.to_wire(),
        reason: actor.as_ref().map(|_| reason.clone()),
        text: format!("{} of {id} {outcome_text}{actor_text}", format_amounts(amounts)),
        ..Default::default()
    }
}
