//! Reservations: open ones, and ended ones that are still stored.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::Amounts;
use holdfast_ledger::record::{Leg, ReservationEnd, ReservationRow, Subject};
use holdfast_ledger::usage::Named;
use prost::encoding::message;

use super::text;
use crate::convert::amounts::{amounts_or_none, none_if_empty};
use crate::convert::labels::{decode_labels, encode_labels, put_labels};
use crate::convert::receipt::optional_extras;
use crate::convert::shadow::shadow_or_none;
use crate::field::{FieldError, InField, fixed, name, optional_name};
use crate::log::{decode_id, encode_id};
use crate::raw_fields::{put_amounts, put_bytes, put_message, put_number};
use crate::v1;
use crate::words::{Word, word};

pub(super) fn encode(slot: u32, row: &ReservationRow) -> v1::StoredReservation {
    let ReservationRow {
        id,
        request_digest,
        subject,
        labels,
        named,
        generation,
        tier,
        state,
        reserved,
        legs,
        reserved_at_ms,
        reserved_revision,
        expires_at_ms,
        grace_ms,
        operation,
        started_at_ms,
        unknown_at_ms,
        shadow,
        ended,
        extras,
    } = row;
    let Subject { tenant, user, route } = subject.as_ref();
    v1::StoredReservation {
        slot,
        id: encode_id(*id),
        request_digest: Bytes::copy_from_slice(request_digest),
        tenant: text(tenant.as_str()),
        user: user.as_ref().map(|user| text(user.as_str())),
        route: text(route.as_str()),
        generation: *generation,
        tier: tier.number(),
        state: state.number(),
        reserved: none_if_empty(*reserved),
        legs: legs.iter().copied().map(v1::StoredLeg::from).collect(),
        reserved_at_ms: *reserved_at_ms,
        reserved_revision: *reserved_revision,
        expires_at_ms: *expires_at_ms,
        grace_ms: *grace_ms,
        operation: operation.as_ref().map(|operation| text(operation.as_str())),
        started_at_ms: *started_at_ms,
        unknown_at_ms: *unknown_at_ms,
        end: ended.as_deref().map(v1::StoredEnd::from),
        extras: extras.as_deref().map(v1::ReceiptExtras::from),
        labels: encode_labels(labels),
        model: named.model().map(text),
        region: named.region().map(text),
        shadow: shadow.as_deref().map(v1::ShadowDecision::from),
    }
}

/// Writes the same bytes as the message of [`encode`], without its allocations. Nearly all rows of a busy book are reservations.
/// With the generated code, a pair of `holdfast bench --dev --mix started --seconds 40` takes 4 % more CPU time.
pub(super) fn put(out: &mut Vec<u8>, slot: u32, row: &ReservationRow) {
    let put_any = |out: &mut Vec<u8>, field, amounts: &Amounts| {
        if !amounts.is_empty() {
            put_amounts(out, field, amounts);
        }
    };
    put_number(out, 1, slot.into());
    put_bytes(out, 2, &row.id.0.to_be_bytes());
    put_bytes(out, 3, &row.request_digest);
    put_bytes(out, 4, row.subject.tenant.as_str().as_bytes());
    if let Some(user) = &row.subject.user {
        put_bytes(out, 5, user.as_str().as_bytes());
    }
    put_bytes(out, 6, row.subject.route.as_str().as_bytes());
    put_number(out, 7, row.generation);
    put_number(out, 8, row.tier.number() as u64);
    put_number(out, 9, row.state.number() as u64);
    put_any(out, 10, &row.reserved);
    for leg in row.legs.iter() {
        put_message(out, 11, |out| {
            put_number(out, 1, leg.lineage.into());
            put_number(out, 2, leg.account.into());
            put_number(out, 3, leg.amount);
        });
    }
    put_number(out, 12, row.reserved_at_ms);
    put_number(out, 13, row.reserved_revision);
    put_number(out, 14, row.expires_at_ms);
    put_number(out, 15, row.grace_ms);
    if let Some(operation) = &row.operation {
        put_bytes(out, 16, operation.as_str().as_bytes());
    }
    put_number(out, 17, row.started_at_ms);
    put_number(out, 18, row.unknown_at_ms);
    if let Some(end) = &row.ended {
        put_message(out, 19, |out| {
            put_number(out, 1, end.at_ms);
            put_number(out, 2, end.revision);
            put_number(out, 3, end.forget_at_ms);
            put_any(out, 4, &end.actual);
            put_any(out, 5, &end.debt);
        });
    }
    if let Some(extras) = row.extras.as_deref() {
        message::encode(20, &v1::ReceiptExtras::from(extras), out);
    }
    if let Some(shadow) = row.shadow.as_deref() {
        message::encode(30, &v1::ShadowDecision::from(shadow), out);
    }
    put_labels(out, 31, &row.labels);
    for (field, name) in [(32, row.named.model()), (33, row.named.region())] {
        name.iter().for_each(|name| put_bytes(out, field, name.as_bytes()));
    }
}

pub(super) fn decode(wire: v1::StoredReservation) -> Result<ReservationRow, FieldError> {
    Ok(ReservationRow {
        id: decode_id("id", &wire.id)?,
        request_digest: fixed("request_digest", &wire.request_digest)?,
        subject: Arc::new(Subject {
            tenant: name("tenant", &wire.tenant)?,
            user: optional_name("user", wire.user.as_deref())?,
            route: name("route", &wire.route)?,
        }),
        labels: decode_labels("labels", &wire.labels)?,
        named: Named::new(
            optional_name("model", wire.model.as_deref())?.as_ref(),
            optional_name("region", wire.region.as_deref())?.as_ref(),
        ),
        generation: wire.generation,
        tier: word("tier", wire.tier)?,
        state: word("state", wire.state)?,
        reserved: amounts_or_none(wire.reserved.as_ref()).in_field("reserved")?,
        legs: wire.legs.into_iter().map(Leg::from).collect(),
        reserved_at_ms: wire.reserved_at_ms,
        reserved_revision: wire.reserved_revision,
        expires_at_ms: wire.expires_at_ms,
        grace_ms: wire.grace_ms,
        operation: optional_name("operation", wire.operation.as_deref())?,
        started_at_ms: wire.started_at_ms,
        unknown_at_ms: wire.unknown_at_ms,
        shadow: shadow_or_none(wire.shadow.as_ref())?,
        ended: wire.end.map(|end| ReservationEnd::try_from(end).map(Box::new)).transpose().in_field("end")?,
        extras: optional_extras(wire.extras.as_ref())?,
    })
}

impl From<Leg> for v1::StoredLeg {
    fn from(Leg { lineage, account, amount }: Leg) -> Self {
        v1::StoredLeg { lineage, account, amount }
    }
}

impl From<v1::StoredLeg> for Leg {
    fn from(v1::StoredLeg { lineage, account, amount }: v1::StoredLeg) -> Self {
        Leg { lineage, account, amount }
    }
}

impl From<&ReservationEnd> for v1::StoredEnd {
    fn from(ReservationEnd { at_ms, revision, forget_at_ms, actual, debt }: &ReservationEnd) -> Self {
        v1::StoredEnd {
            at_ms: *at_ms,
            revision: *revision,
            forget_at_ms: *forget_at_ms,
            actual: none_if_empty(*actual),
            debt: none_if_empty(*debt),
        }
    }
}

impl TryFrom<v1::StoredEnd> for ReservationEnd {
    type Error = FieldError;

    fn try_from(wire: v1::StoredEnd) -> Result<Self, FieldError> {
        Ok(ReservationEnd {
            at_ms: wire.at_ms,
            revision: wire.revision,
            forget_at_ms: wire.forget_at_ms,
            actual: amounts_or_none(wire.actual.as_ref()).in_field("actual")?,
            debt: amounts_or_none(wire.debt.as_ref()).in_field("debt")?,
        })
    }
}
