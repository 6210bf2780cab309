//! Builds the command for the reversal of one request. The ledger may have forgotten the request, so its booking is
//! added up from its rows in the usage record. This file also converts reversals for the log and for snapshots.
//!
//! `OpenEnds` says whether the booking is still an estimate or disputed.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::command::Report;
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::record::Lane;
use holdfast_ledger::usage::Who;
use holdfast_ledger::usage::reversal::{OpenEnds, Part, Recorded, RecordedLeg, Reverse, ReversedBooking};
use holdfast_ledger::{Amounts, Details, Receipt, ReservationId, Unit};

use super::export::amount;
use super::{BOOKINGS, decode_details, details};
use crate::convert::amounts::{amounts_or_none, none_if_empty};
use crate::convert::labels::{decode_labels, encode_labels};
use crate::convert::operators::checked_reason;
use crate::convert::traffic::{decode_optional_name, encode_optional_name};
use crate::field::{FieldError, InField, name, required};
use crate::table::{convert, nested};
use crate::v1::{self, UsageKind, UsageRow};
use crate::words::{Word, word};

/// The text of a reversal in the column `kind`.
pub const REVERSAL: &str = "reversal";

/// Whether a row is an operator's reversal. Its kind is that of a correction, so that programs of earlier releases count it.
pub fn is_reversal(row: &UsageRow) -> bool {
    // Rows from before rules version 12 lack the field.
    row.reversal || (row.kind() == UsageKind::Correction && !row.reason.is_empty())
}

/// Builds the refund command. `rows` are all rows with the booking's id, including their legs and receipts, oldest
/// first. Returns `None` if they are not the booking of a request or a shard. A refund is possible for `window_ms` after the first
/// row.
pub fn reversal_of(
    request: &v1::ReverseRequest,
    rows: &[UsageRow],
    window_ms: u64,
    open_ends: OpenEnds,
) -> Result<Option<Reverse>, FieldError> {
    let Some(BookingRows { first, bookings, reversals }) = BookingRows::sort(rows) else { return Ok(None) };
    let (details_of_part, details_of_rest) = build_reversal_details(&bookings);
    let booking = Recorded {
        details_of_part,
        details_of_rest,
        until_ms: first.at_ms.saturating_add(window_ms),
        is_reversed: !reversals.is_empty(),
        open_ends,
        ..decode_booking(&sum_booking_rows(first, &bookings)?)?
    };
    decode_request(request, booking).map(Some)
}

/// The ids of the bookings of one request: its own, and that of the usage that was booked beside its reservation.
pub fn list_booking_ids(id: ReservationId) -> [String; 2] {
    [id, Report::late_id(id)].map(|id| id.to_string())
}

/// Sorts the rows with the [ids of one request](list_booking_ids) into its bookings. They are all of one tenant.
pub fn split_bookings(id: ReservationId, rows: &[UsageRow]) -> Vec<Vec<UsageRow>> {
    let select = |id: String| Vec::from_iter(rows.iter().filter(|row| row.id == id).cloned());
    let [own, mut late] = list_booking_ids(id).map(select);
    late.retain(|row| own.first().is_none_or(|first| first.tenant == row.tenant));
    [own, late].into_iter().filter(|rows| BookingRows::sort(rows).is_some()).collect()
}

/// What a refund of all the rest of a booking would take back.
pub struct Refundable {
    /// The booking, with the cost and the legs that are left.
    pub rest: Recorded,
    /// When it was booked, ms.
    pub booked_at_ms: u64,
    /// What earlier refunds have taken back.
    pub refunded: Amounts,
}

impl Refundable {
    fn join(mut self, other: Refundable) -> Refundable {
        self.rest.cost = self.rest.cost.joined(&other.rest.cost);
        self.rest.legs.extend(other.rest.legs);
        self.rest.currency = self.rest.currency.or(other.rest.currency);
        self.refunded = self.refunded.joined(&other.refunded);
        self
    }
}

/// The sum over the [bookings of one request](split_bookings). `None` if it has none.
pub fn sum_refundable(bookings: &[Vec<UsageRow>]) -> Result<Option<Refundable>, FieldError> {
    let each: Vec<_> = bookings.iter().map(|rows| find_refundable(rows)).collect::<Result<_, _>>()?;
    Ok(each.into_iter().flatten().reduce(Refundable::join))
}

/// `rows` and `None` are as for [`reversal_of`].
pub fn find_refundable(rows: &[UsageRow]) -> Result<Option<Refundable>, FieldError> {
    let Some(BookingRows { first, bookings, reversals }) = BookingRows::sort(rows) else { return Ok(None) };
    let mut rest = decode_booking(&sum_booking_rows(first, &bookings)?)?;
    let mut refunded = Amounts::NONE;
    for reversal in &reversals {
        for (unit, amount) in amounts_or_none(reversal.returned.as_ref())?.iter() {
            refunded.set(unit, Some(refunded.get(unit).unwrap_or(0).saturating_add(amount)));
            rest.cost.set(
                unit,
                rest.cost.get(unit).map(|cost| cost.saturating_sub(amount)).filter(|left| *left > 0),
            );
        }
    }
    if !reversals.is_empty() {
        for leg in &mut rest.legs {
            leg.amount = leg.amount.min(rest.cost.get(leg.unit).unwrap_or(0));
        }
        rest.legs.retain(|leg| leg.amount > 0);
    }
    Ok(Some(Refundable { rest, booked_at_ms: first.at_ms, refunded }))
}

/// The rows that book the usage of one request.
struct BookingRows<'a> {
    first: &'a UsageRow,
    /// All but the reversals, with the first row.
    bookings: Vec<&'a UsageRow>,
    reversals: Vec<&'a UsageRow>,
}

impl<'a> BookingRows<'a> {
    fn sort(rows: &'a [UsageRow]) -> Option<Self> {
        let is_request_usage =
            |row: &&UsageRow| BOOKINGS.contains(&row.kind()) && row.kind() != UsageKind::Adjustment;
        // If the oldest row is a correction or a confirmation, retention has removed the original booking.
        let is_original =
            |row: &&UsageRow| !matches!(row.kind(), UsageKind::Correction | UsageKind::Confirmation);
        let first = rows.iter().find(is_request_usage).filter(is_original)?;
        // The ledger has not checked the id of a request that a gateway served during an outage. So another tenant's rows
        // may have the same id.
        let own_rows = rows.iter().filter(is_request_usage).filter(|row| row.tenant == first.tenant);
        let (reversals, bookings) = own_rows.partition(|row| is_reversal(row));
        Some(BookingRows { first, bookings, reversals })
    }
}

/// The first row, with the amounts and the legs of all rows.
fn sum_booking_rows(first: &UsageRow, rows: &[&UsageRow]) -> Result<v1::LogBooking, FieldError> {
    let receipt = rows.iter().rev().find_map(|row| row.receipt.clone()).map(Receipt::try_from).transpose()?;
    let receipt_usage = receipt.and_then(|receipt| receipt.used()).unwrap_or_default();
    let usage = |unit| receipt_usage.get(unit).unwrap_or(u64::MAX);
    let clamp = |sum: i128, most: u64| sum.clamp(0, most.into()) as u64;

    // One confirmation may cover the disputed usage of several bookings.
    let is_confirmed = rows.iter().any(|row| row.kind() == UsageKind::Confirmation);
    let mut cost = Amounts::NONE;
    for unit in Unit::ALL {
        let sum: i128 =
            rows.iter().map(|row| amount(row, v1::Unit::try_from(unit.number()).unwrap_or_default())).sum();
        let most = if is_confirmed { usage(unit) } else { u64::MAX };
        cost.set(unit, Some(clamp(sum, most)).filter(|sum| *sum > 0));
    }
    // No limit gets back more than the request has used. The sum of its legs is more if a correction was withheld, or after such a
    // confirmation. The legs of a shard include its requests that have rows of their own.
    let is_shard = first.kind() == UsageKind::Shard;
    let cap_leg = |unit, sum| clamp(sum, if is_shard { cost.get(unit).unwrap_or(0) } else { usage(unit) });
    let legs = merge_legs(rows, cap_leg)?;

    let UsageRow {
        id,
        tenant,
        user,
        labels,
        route,
        model,
        region,
        currency,
        shadow,
        generation,
        ended_at_ms,
        ..
    } = first.clone();
    let used = none_if_empty(cost);
    Ok(v1::LogBooking {
        id,
        tenant,
        user,
        labels,
        route,
        model,
        region,
        currency,
        shadow,
        generation,
        ended_at_ms,
        used,
        legs,
    })
}

/// Merges the rows' legs into one for each limit and subject, with its net usage.
fn merge_legs(rows: &[&UsageRow], cap: impl Fn(Unit, i128) -> u64) -> Result<Vec<v1::UsageLeg>, FieldError> {
    let mut legs: Vec<v1::UsageLeg> = Vec::new();
    let all_legs = || rows.iter().flat_map(|row| &row.legs);
    for leg in all_legs() {
        let same_subject = all_legs().filter(|other| other.subject == leg.subject);
        let used = cap(
            word("unit", leg.unit)?,
            same_subject
                .map(|part| {
                    i128::from(part.used) + i128::from(part.to_shard)
                        - i128::from(part.returned)
                        - i128::from(part.from_shard)
                })
                .sum(),
        );
        if used > 0 && legs.iter().all(|merged| merged.subject != leg.subject) {
            legs.push(v1::UsageLeg { used, to_shard: 0, from_shard: 0, withheld: None, ..leg.clone() });
        }
    }
    Ok(legs)
}

/// The details for the row of a partial reversal, and for the reversal that refunds all the rest. Both have the names
/// that reports group by. Only the second also subtracts the tokens by class.
fn build_reversal_details(rows: &[&UsageRow]) -> (Details, Details) {
    let row = rows.iter().rev().find(|row| row.details.is_some());
    let v1::UsageDetails { gateway, model, upstream, status, tokens, provider_id, trace_id, .. } =
        row.and_then(|row| row.details.clone()).unwrap_or_default();
    let gateway =
        rows.iter().map(|row| &row.gateway).find(|name| !name.is_empty()).cloned().unwrap_or(gateway);
    let names =
        v1::UsageDetails { gateway, model, upstream, status, provider_id, trace_id, ..Default::default() };
    // The tokens by class of an estimate are not counted in any sum.
    let has_counted_tokens = row.is_some_and(|row| row.kind() != UsageKind::Estimate);
    let tokens = if has_counted_tokens { tokens } else { Vec::new() };
    let tokens = tokens.into_iter().map(|item| v1::UsageItem { price: None, ..item }).collect();
    (details(names.clone()), details(v1::UsageDetails { tokens, ..names }))
}

fn decode_request(wire: &v1::ReverseRequest, booking: Recorded) -> Result<Reverse, FieldError> {
    Ok(Reverse {
        id: name("id", &wire.id)?,
        amounts: amounts_or_none(wire.amounts.as_ref()).in_field("amounts")?,
        actor: name("actor", &wire.actor)?,
        reason: checked_reason(&wire.reason)?,
        booking,
    })
}

/// Decodes a booking. The caller must fill in the details, `until_ms`, `is_reversed` and `open_ends`.
fn decode_booking(row: &v1::LogBooking) -> Result<Recorded, FieldError> {
    let lane = if row.shadow { Lane::Shadow } else { Lane::Enforced };
    let leg = |leg: &v1::UsageLeg| {
        let mut lineage = LineageId::try_from(required("subject", leg.subject.as_ref())?)?;
        lineage.lane = lane;
        let unit = word("unit", leg.unit)?;
        let epoch_start_ms = leg.epoch_start_ms;
        Ok(RecordedLeg { lineage: Arc::new(lineage), unit, epoch_start_ms, amount: leg.used })
    };
    Ok(Recorded {
        id: name("id", &row.id)?,
        who: Who {
            tenant: decode_optional_name("tenant", &row.tenant)?,
            user: decode_optional_name("user", &row.user)?,
            labels: decode_labels("labels", &row.labels)?,
            route: decode_optional_name("route", &row.route)?,
            model: decode_optional_name("model", &row.model)?,
            region: decode_optional_name("region", &row.region)?,
        },
        lane,
        currency: Some(row.currency.clone()).filter(|code| !code.is_empty()),
        generation: row.generation,
        ended_at_ms: row.ended_at_ms,
        cost: amounts_or_none(row.used.as_ref())?,
        legs: row.legs.iter().map(leg).collect::<Result<_, FieldError>>()?,
        details_of_part: Details::NONE,
        details_of_rest: Details::NONE,
        until_ms: 0,
        is_reversed: false,
        open_ends: OpenEnds::default(),
    })
}

impl From<&Reverse> for v1::LogReverse {
    fn from(Reverse { id, amounts, actor, reason, booking }: &Reverse) -> Self {
        let id = id.to_string();
        let actor = actor.to_string();
        let reason = reason.clone();
        v1::LogReverse {
            request: Some(v1::ReverseRequest {
                id,
                booking: String::new(),
                amounts: none_if_empty(*amounts),
                actor,
                reason,
            }),
            booking: Some(encode_booking(booking)),
            details_of_part: Bytes::copy_from_slice(booking.details_of_part.as_bytes()),
            details_of_rest: Bytes::copy_from_slice(booking.details_of_rest.as_bytes()),
            until_ms: booking.until_ms,
            is_reversed: booking.is_reversed,
            is_estimate: booking.open_ends.is_estimate,
            is_disputed: booking.open_ends.is_disputed,
        }
    }
}

fn encode_booking(booking: &Recorded) -> v1::LogBooking {
    let Who { tenant, user, labels, route, model, region } = &booking.who;
    let leg = |RecordedLeg { lineage, unit, epoch_start_ms, amount }: &RecordedLeg| v1::UsageLeg {
        subject: Some(lineage.as_ref().into()),
        unit: unit.number(),
        epoch_start_ms: *epoch_start_ms,
        used: *amount,
        ..Default::default()
    };
    v1::LogBooking {
        id: booking.id.to_string(),
        tenant: encode_optional_name(tenant.as_ref()),
        user: encode_optional_name(user.as_ref()),
        labels: encode_labels(labels),
        route: encode_optional_name(route.as_ref()),
        model: encode_optional_name(model.as_ref()),
        region: encode_optional_name(region.as_ref()),
        shadow: booking.lane == Lane::Shadow,
        currency: encode_optional_name(booking.currency.as_ref()),
        generation: booking.generation,
        ended_at_ms: booking.ended_at_ms,
        used: none_if_empty(booking.cost),
        legs: booking.legs.iter().map(leg).collect(),
    }
}

impl TryFrom<&v1::LogReverse> for Reverse {
    type Error = FieldError;

    fn try_from(wire: &v1::LogReverse) -> Result<Self, FieldError> {
        let booking = Recorded {
            details_of_part: decode_details(&wire.details_of_part)?,
            details_of_rest: decode_details(&wire.details_of_rest)?,
            until_ms: wire.until_ms,
            is_reversed: wire.is_reversed,
            open_ends: OpenEnds { is_estimate: wire.is_estimate, is_disputed: wire.is_disputed },
            ..decode_booking(required("booking", wire.booking.as_ref())?).in_field("booking")?
        };
        decode_request(required("request", wire.request.as_ref())?, booking)
    }
}

nested! { Reverse as LogReverse: |it| it.into(), |wire| wire.try_into(); }

convert! {
    ReversedBooking <=> StoredReversedBooking { id, until_ms, parts }
    Part <=> StoredReversal { id, asked, returned, left }
}
