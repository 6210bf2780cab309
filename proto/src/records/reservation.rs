//! Converts reservations to and from their messages in a snapshot: open ones, and ended ones that are still stored.
//!
//! A leg names its account by the lineage and the account's number. The numbers in `put` are the field numbers of
//! `StoredReservation`.

use std::sync::Arc;

use holdfast_ledger::Amounts;
use holdfast_ledger::record::{Leg, ReservationEnd, ReservationRow};
use holdfast_ledger::usage::Named;
use prost::encoding::{message, uint32};

use crate::convert::commands::decode_other_names;
use crate::convert::labels::put_labels;
use crate::convert::receipt::decode_subject;
use crate::field::optional_name;
use crate::field_writer::FieldWriter;
use crate::raw_fields::put_number;
use crate::table::{Encode, convert};
use crate::v1;
use crate::words::Word;

convert! {
    ReservationRow <=> StoredReservation {
        id, request_digest, labels, generation, tier, state, reserved, reserved_at_ms, reserved_revision,
        expires_at_ms, grace_ms, operation, started_at_ms, unknown_at_ms, shadow, ended as end, extras;
        encode {
            slot: 0,
            tenant: subject.tenant.to_wire(),
            user: subject.user.to_wire(),
            route: subject.route.to_wire(),
            model: named.model().map(str::to_owned),
            region: named.region().map(str::to_owned),
            upstream: named.upstream().map(str::to_owned),
            other_names: named.other_names().map(str::to_owned).collect(),
            legs: legs.iter().copied().map(Into::into).collect(),
            rate_lineages: rate_lineages.to_vec(),
        }
        decode {
            subject: Arc::new(decode_subject(tenant, user, route)?),
            named: Named::new(
                optional_name("model", model.as_deref())?.as_ref(),
                optional_name("region", region.as_deref())?.as_ref(),
            )
            .at_upstream(optional_name("upstream", upstream.as_deref())?.as_ref())
            .with_other_names(&decode_other_names("other_names", other_names)?),
            legs: legs.iter().copied().map(Into::into).collect(),
            rate_lineages: rate_lineages.as_slice().into(),
        }
    }
    ReservationEnd <=> StoredEnd { at_ms, revision, forget_at_ms, actual, debt }
}

/// Writes the same bytes as `StoredReservation`, without its allocations. Nearly all rows of a busy book are
/// reservations. With the generated code, a reservation with its settlement takes 4 % more CPU time in
/// `holdfast bench --dev --mix started --seconds 40`.
pub(super) fn put(out: &mut Vec<u8>, index: u32, row: &ReservationRow) {
    put_number(out, 1, index.into());
    out.put_bytes(2, &row.id.0.to_be_bytes());
    out.put_bytes(3, &row.request_digest);
    out.put_bytes(4, row.subject.tenant.as_str().as_bytes());
    if let Some(user) = &row.subject.user {
        out.put_bytes(5, user.as_str().as_bytes());
    }
    out.put_bytes(6, row.subject.route.as_str().as_bytes());
    put_number(out, 7, row.generation);
    put_number(out, 8, row.tier.number() as u64);
    put_number(out, 9, row.state.number() as u64);
    put_if_not_empty(out, 10, &row.reserved);
    for leg in row.legs.iter() {
        out.put_message(11, |out| put_leg(out, leg));
    }
    put_number(out, 12, row.reserved_at_ms);
    put_number(out, 13, row.reserved_revision);
    put_number(out, 14, row.expires_at_ms);
    put_number(out, 15, row.grace_ms);
    if let Some(operation) = &row.operation {
        out.put_bytes(16, operation.as_str().as_bytes());
    }
    put_number(out, 17, row.started_at_ms);
    put_number(out, 18, row.unknown_at_ms);
    if let Some(end) = &row.ended {
        out.put_message(19, |out| put_end(out, end));
    }
    if let Some(extras) = row.extras.as_deref() {
        message::encode(20, &v1::ReceiptExtras::from(extras), out);
    }
    if let Some(shadow) = row.shadow.as_deref() {
        message::encode(30, &v1::ShadowDecision::from(shadow), out);
    }
    put_labels(out, 31, &row.labels);
    for (field, name) in [(32, row.named.model()), (33, row.named.region()), (34, row.named.upstream())] {
        if let Some(name) = name {
            out.put_bytes(field, name.as_bytes());
        }
    }
    for name in row.named.other_names() {
        out.put_bytes(35, name.as_bytes());
    }
    uint32::encode_packed(36, &row.rate_lineages, out);
}

fn put_leg(out: &mut Vec<u8>, leg: &Leg) {
    put_number(out, 1, leg.lineage.into());
    put_number(out, 2, leg.account.into());
    put_number(out, 3, leg.amount);
}

fn put_end(out: &mut Vec<u8>, end: &ReservationEnd) {
    put_number(out, 1, end.at_ms);
    put_number(out, 2, end.revision);
    put_number(out, 3, end.forget_at_ms);
    put_if_not_empty(out, 4, &end.actual);
    put_if_not_empty(out, 5, &end.debt);
}

fn put_if_not_empty(out: &mut Vec<u8>, field: u32, amounts: &Amounts) {
    if !amounts.is_empty() {
        out.put_amounts(field, amounts);
    }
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
