//! Converts between the ledger's types and protobuf: a receipt, its legs, and the rejection of a request by a limit.

use std::sync::Arc;

use holdfast_ledger::answer::{Correction, Estimate, Extras, Hold, LegReceipt, Receipt, Rejection};
use holdfast_ledger::capacity::BudgetHold;
use holdfast_ledger::dispute::Excess;
use holdfast_ledger::ids::LimitId;
use holdfast_ledger::record::Subject;

use crate::convert::amounts::none_if_empty;
use crate::convert::labels::decode_labels;
use crate::convert::traffic::decode_rows;
use crate::field::{FieldError, InField, name};
use crate::table::{Decode, Encode, convert};
use crate::v1;

convert! {
    // An empty `actual` means settled without usage; an absent one means not settled.
    Receipt <=> Receipt {
        id, state, request_digest, generation, tier, reserved, reserved_at_ms, reserved_revision,
        expires_at_ms, operation, started_at_ms, actual, ended_at_ms, ended_revision, debt, shadow,
        extras;
        encode {
            tenant: hold.subject.tenant.to_wire(),
            user: hold.subject.user.to_wire(),
            route: hold.subject.route.to_wire(),
            legs: hold.legs.iter().map(Into::into).collect(),
            labels: hold.labels.to_wire(),
        }
        decode {
            hold: {
                let subject = decode_subject(tenant, user, route)?;
                let legs = decode_rows("legs", legs, |leg| leg.try_into())?;
                Arc::new(Hold::new(subject, legs.into()).with_labels(decode_labels("labels", labels)?))
            },
        }
    }
    Extras <=> ReceiptExtras {
        asked, key as idempotency_key, resolved_by, by_gateway, reported, slots_returned, settled_as_held, budget_hold;
        encode {
            estimated: estimate.is_some(),
            correction: estimate.and_then(|estimate| estimate.correction).to_wire(),
            disputed_global: disputed.as_ref().and_then(|excess| none_if_empty(excess.global)),
            disputed_tenant: disputed.as_ref().and_then(|excess| none_if_empty(excess.tenant)),
        }
        decode {
            disputed: Some(Excess {
                global: Decode::from_wire("disputed_global", disputed_global)?,
                tenant: Decode::from_wire("disputed_tenant", disputed_tenant)?,
            })
            .filter(|excess| *excess != Excess::NONE)
            .map(Box::new),
            estimate: decode_estimate(*estimated, correction)?,
        }
    }
    BudgetHold <=> BudgetHold { amounts, needs_maximum, may_be_exceeded }
    Correction <=> Correction { at_ms, revision, actual, debt }
    LegReceipt <=> Leg { limit, level, unit, amount, generation, epoch_start_ms, epoch_end_ms }
    Rejection <=> Rejection {
        generation, limit by decode_rejecting_limit, level, unit, reason, reset_at_ms, retry_after_ms, may_degrade,
    }
}

/// The subject of a receipt or of a stored reservation.
pub(crate) fn decode_subject(
    tenant: &str,
    user: &Option<String>,
    route: &str,
) -> Result<Subject, FieldError> {
    Ok(Subject {
        tenant: name("tenant", tenant)?,
        user: Decode::from_wire("user", user)?,
        route: name("route", route)?,
    })
}

/// The limit in a rejection, which names the route if no limit refuses.
pub(crate) fn decode_rejecting_limit(field: &str, text: &str) -> Result<LimitId, FieldError> {
    LimitId::of_rejection(text).map_err(|error| FieldError::new(field, error.to_string()))
}

/// The extras of a receipt or of a stored reservation.
pub(crate) fn optional_extras(wire: Option<&v1::ReceiptExtras>) -> Result<Option<Arc<Extras>>, FieldError> {
    wire.map(|wire| Extras::try_from(wire).map(Arc::new)).transpose().in_field("extras")
}

fn decode_estimate(
    estimated: bool,
    correction: &Option<v1::Correction>,
) -> Result<Option<Estimate>, FieldError> {
    match (correction, estimated) {
        (Some(_), false) => Err(FieldError::new("correction", "is of a settlement that was not estimated")),
        (None, false) => Ok(None),
        (_, true) => Ok(Some(Estimate { correction: Decode::from_wire("correction", correction)? })),
    }
}

impl From<Correction> for v1::Correction {
    fn from(correction: Correction) -> Self {
        Self::from(&correction)
    }
}
