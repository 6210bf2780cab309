//! Writes and reads a row of the usage record as nodes store it. This is a protobuf `UsageRow` without its
//! number, and with `legs` and `receipt` as its last fields. A node's `FieldWriter` sorts its fields into columns.
//!
//! `REFUND_EFFECTS`, `SPENT_ALERTS` and `LOST_MARKS` are rules versions: a row's format changes only with that version, so that nodes
//! of different releases store the same bytes.
//!
//! In this file, a *booking* is only a row without the receipt of a reservation: for example an adjustment, a run or a
//! confirmation.
//!
//! Every member writes every row, so this is done without the generated structs. Equal rows have equal bytes.

use std::sync::Arc;

use holdfast_ledger::answer::Tier;
use holdfast_ledger::answer::{Receipt, State};
use holdfast_ledger::event::EventKind;
use holdfast_ledger::event::{Event, Statement};
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::record::{Columns, Lane};
use holdfast_ledger::rules::{LOST_MARKS, REFUND_EFFECTS, SPENT_ALERTS, TIERS_IN_ROWS};
use holdfast_ledger::usage::reversal::Reverse;
use holdfast_ledger::usage::{Booking, BookingKind, Content, Row, RowLeg, Who};
use holdfast_ledger::{Amounts, Book, Unit};
use prost::Message;

use super::cost_of;
use super::fields::{DETAILS_NESTING, field};
use super::runs::name_reason;
use crate::convert::events::encode_event;
use crate::convert::labels::put_labels;
use crate::fast::{Detail, put_receipt};
use crate::field::{FieldError, required};
use crate::field_writer::{FieldWriter, Nesting};
use crate::raw_fields::{Fields, put_number};
use crate::records::account::{named_columns, named_columns_mut};
use crate::v1::{self, UsageKind};
use crate::words::{Word, word};

/// What the rows of one entry have in common.
#[derive(Clone, Copy, Debug)]
pub struct RowContext<'a> {
    /// The id of the cluster's record.
    pub record: u64,
    /// The book's time, ms.
    pub at_ms: u64,
    /// The currency of the active plan.
    pub currency: Option<&'a str>,
    /// The legs of all rows.
    pub legs: &'a [RowLeg],
}

#[inline]
fn put_text(out: &mut impl FieldWriter, field: u32, text: Option<&str>) {
    if let Some(text) = text {
        out.put_bytes(field, text.as_bytes());
    }
}

#[inline]
fn put_amounts_if_any(out: &mut impl FieldWriter, field: u32, amounts: &Amounts) {
    if !amounts.is_empty() {
        out.put_amounts(field, amounts);
    }
}

/// Appends a row in the format of `rules_version`. `reversal` is the row's refund command, from `Rows::reversal`.
pub fn put_row(
    out: &mut impl FieldWriter,
    row: &Row,
    reversal: Option<&Reverse>,
    rules_version: u32,
    context: &RowContext<'_>,
) {
    let Row { number: _, revision, content, change, legs, details } = row;
    out.put_fixed64(field::RECORD, context.record);
    put_number(out, field::AT_MS, context.at_ms);
    put_number(out, field::REVISION, *revision);
    put_number(out, field::REVERSAL, (reversal.is_some() && rules_version >= REFUND_EFFECTS).into());
    match content {
        Content::Beginning { generation } => {
            put_number(out, field::KIND, UsageKind::Beginning as u64);
            put_number(out, field::GENERATION, *generation);
        }
        Content::Ended(receipt) => put_ending(out, receipt, context),
        Content::Booking(booking) => put_booking(out, booking, reversal, context),
        Content::Event(event) => put_event(out, event, rules_version),
        Content::Statement(statement) => put_statement(out, statement),
    }
    let cost = uncounted_cost(row).filter(|cost| *cost > 0);
    put_amounts_if_any(
        out,
        field::USED,
        &cost.map_or(change.used, |cost| change.used.with(Unit::Micros, cost)),
    );
    put_amounts_if_any(out, field::RETURNED, &change.returned);
    if !details.is_empty() {
        out.put_encoded(field::DETAILS, details.as_bytes(), DETAILS_NESTING);
    } else if rules_version >= LOST_MARKS && is_settled_as_held(content) {
        let lost = v1::UsageDetails { marks: vec!["lost".to_owned()], ..Default::default() };
        out.put_generated(field::DETAILS, &lost, DETAILS_NESTING);
    }
    for leg in &context.legs[legs.clone()] {
        out.put_message(field::LEGS, |out| put_leg(out, leg));
    }
    if let Content::Ended(receipt) = content {
        out.put_message(field::RECEIPT, |out| put_receipt(out, receipt, Detail::Whole));
    }
}

/// Appends a row that the book has just made, with the tier of its tenant.
pub fn put_row_of_book(out: &mut impl FieldWriter, row: &Row, book: &Book, context: &RowContext<'_>) {
    let tenant = match &row.content {
        _ if book.rules_version() < TIERS_IN_ROWS => None,
        Content::Ended(receipt) => Some(&receipt.hold.subject.tenant),
        Content::Booking(booking) => booking.who.tenant.as_ref(),
        Content::Beginning { .. } | Content::Event(_) | Content::Statement(_) => None,
    };
    put_text(out, field::TIER, tenant.and_then(|tenant| book.plan_tier_of(tenant)).map(|tier| tier.as_str()));
    put_row(out, row, book.rows().reversal(row), book.rules_version(), context);
}

/// Whether the ledger itself has settled a reservation, because nobody reported its end.
fn is_settled_as_held(content: &Content) -> bool {
    let Content::Ended(receipt) = content else { return false };
    receipt.extras.as_deref().is_some_and(|extras| extras.settled_as_held) && receipt.correction().is_none()
}

fn put_event(out: &mut impl FieldWriter, event: &Event, rules_version: u32) {
    let kind = &event.kind;
    let mut event = history_event(event);
    // Before `SPENT_ALERTS`, the text must also name the degraded tier, as it does on nodes of earlier
    // releases.
    if rules_version < SPENT_ALERTS
        && let EventKind::Crossed { tier: tier @ (Tier::DegradedLight | Tier::DegradedHeavy), .. } = kind
    {
        event.text = event.text.replacen(" used", &format!(" used: {} begins", tier.as_str()), 1);
    }
    put_number(out, field::KIND, UsageKind::Event as u64);
    for (field, name) in [(field::TENANT, &event.tenant), (field::USER, &event.user)] {
        put_text(out, field, Some(name.as_str()).filter(|name| !name.is_empty()));
    }
    out.put_generated(field::EVENT, &event, Nesting::FLAT);
}

/// The cost of a request for which no limit counts money, if a gateway has priced it by the plan.
fn uncounted_cost(Row { content, change, details, .. }: &Row) -> Option<u64> {
    let may_be_uncounted = match content {
        Content::Ended(receipt) => {
            let has_reserved_money = receipt.reserved.get(Unit::Micros).is_some();
            !has_reserved_money && receipt.correction().is_none()
        }
        // Among bookings, only a run is a request that has run.
        Content::Booking(booking) => matches!(booking.kind, BookingKind::Run { .. }),
        Content::Beginning { .. } | Content::Event(_) | Content::Statement(_) => false,
    };
    let has_counted_money = change.used.get(Unit::Micros).is_some();
    if !may_be_uncounted || has_counted_money {
        return None;
    }
    // A `price_generation` of 0 means that no plan has priced the request.
    let priced_details = v1::UsageDetails::of(details).filter(|details| details.price_generation > 0)?;
    cost_of(&priced_details)
}

fn receipt_kind(receipt: &Receipt) -> UsageKind {
    match (receipt.state, receipt.extras.as_deref()) {
        (State::Released, _) => UsageKind::Release,
        (State::Expired, _) => UsageKind::Expiry,
        _ if receipt.correction().is_some() => UsageKind::Correction,
        (_, Some(extras)) if extras.reported => UsageKind::Report,
        (_, Some(extras)) if extras.resolved_by.is_some() => UsageKind::Resolution,
        (_, Some(extras)) if extras.estimate.is_some() => UsageKind::Estimate,
        _ => UsageKind::Settlement,
    }
}

fn put_ending(out: &mut impl FieldWriter, receipt: &Receipt, context: &RowContext<'_>) {
    let subject = &receipt.hold.subject;
    let named = receipt.hold.named();
    put_number(out, field::KIND, receipt_kind(receipt) as u64);
    put_text(out, field::TENANT, Some(subject.tenant.as_str()));
    put_text(out, field::USER, subject.user.as_ref().map(|user| user.as_str()));
    put_labels(out, field::LABELS, &receipt.hold.labels);
    put_text(out, field::ROUTE, Some(subject.route.as_str()));
    put_text(out, field::MODEL, named.model());
    put_text(out, field::REGION, named.region());
    put_text(out, field::CURRENCY, context.currency);
    put_number(out, field::SHADOW, receipt.shadow.is_some().into());
    put_number(out, field::GENERATION, receipt.generation);
    out.put_id(field::ID, receipt.id);
    put_number(out, field::STARTED_AT_MS, receipt.started_at_ms.unwrap_or(0));
    put_number(out, field::ENDED_AT_MS, receipt.ended_at_ms.unwrap_or(0));
    let Some(extras) = receipt.extras.as_deref() else { return };
    put_text(out, field::ACTOR, extras.resolved_by.as_ref().map(|actor| actor.as_str()));
    if let Some(excess) = extras.disputed.as_deref() {
        let mut largest = Amounts::NONE;
        for unit in Unit::ALL {
            largest.set(unit, excess.global.get(unit).max(excess.tenant.get(unit)));
        }
        put_amounts_if_any(out, field::DISPUTED, &largest);
    }
}

fn put_booking(
    out: &mut impl FieldWriter,
    booking: &Booking,
    reversal: Option<&Reverse>,
    context: &RowContext<'_>,
) {
    let Booking { kind, id, who: Who { tenant, user, labels, route, model, region }, gateway, generation } =
        booking;
    let mut currency = context.currency;

    // Write the fields that only this kind of booking has, and choose the kind of the row.
    let kind = match kind {
        BookingKind::Confirmation(actor) => {
            put_text(out, field::ACTOR, Some(actor.as_str()));
            // A refund arrives as a confirmation with a `reversal`, and is stored as a correction.
            if let Some(Reverse { reason, booking: refunded, .. }) = reversal {
                put_text(out, field::REASON, Some(reason));
                put_number(out, field::SHADOW, (refunded.lane == Lane::Shadow).into());
                put_number(out, field::ENDED_AT_MS, refunded.ended_at_ms);
                currency = refunded.currency.as_deref();
                UsageKind::Correction
            } else {
                UsageKind::Confirmation
            }
        }
        BookingKind::Adjustment(actor, limit) => {
            put_text(out, field::ACTOR, Some(actor.as_str()));
            put_text(out, field::LIMIT, Some(limit.as_str()));
            UsageKind::Adjustment
        }
        BookingKind::Run { shard, started_at_ms, ended_at_ms } => {
            put_number(out, field::STARTED_AT_MS, *started_at_ms);
            put_number(out, field::ENDED_AT_MS, *ended_at_ms);
            if let Some(shard) = shard {
                out.put_bytes(field::SHARD, &shard.text());
            }
            if shard.is_some() { UsageKind::ShardRun } else { UsageKind::OpenRun }
        }
        BookingKind::Shard => {
            if let Some(id) = id {
                out.put_bytes(field::SHARD, &id.text());
            }
            UsageKind::Shard
        }
        BookingKind::Refusals { limit, reason, requests } => {
            put_text(out, field::LIMIT, limit.as_ref().map(|limit| limit.as_str()));
            put_text(out, field::REASON, Some(name_reason(limit.as_ref(), *reason)));
            put_number(out, field::REFUSED, *requests);
            UsageKind::Refusals
        }
    };

    // Write the fields that all bookings have.
    put_number(out, field::KIND, kind as u64);
    put_text(out, field::TENANT, tenant.as_ref().map(|name| name.as_str()));
    put_text(out, field::USER, user.as_ref().map(|name| name.as_str()));
    put_labels(out, field::LABELS, labels);
    put_text(out, field::ROUTE, route.as_ref().map(|name| name.as_str()));
    put_text(out, field::MODEL, model.as_ref().map(|name| name.as_str()));
    put_text(out, field::REGION, region.as_ref().map(|name| name.as_str()));
    put_text(out, field::CURRENCY, currency);
    put_text(out, field::GATEWAY, gateway.as_ref().map(|name| name.as_str()));
    put_number(out, field::GENERATION, *generation);
    if let Some(id) = id {
        out.put_id(field::ID, *id);
    }
}

/// The generated code would write the columns in the order of a hash map.
fn put_statement(out: &mut impl FieldWriter, statement: &Statement) {
    let Statement { lineage, unit, generation, epoch_start_ms, columns, at_ms: _ } = statement;
    let shadow = u64::from(lineage.lane == Lane::Shadow);
    put_number(out, field::KIND, UsageKind::Statement as u64);
    put_text(out, field::TENANT, lineage.tenant.as_ref().map(|name| name.as_str()));
    put_text(out, field::USER, lineage.user.as_ref().map(|name| name.as_str()));
    put_text(out, field::LIMIT, Some(lineage.limit.as_str()));
    put_number(out, field::SHADOW, shadow);
    out.put_message(field::STATEMENT, |out| {
        out.put_message(1, |out| put_subject(out, lineage));
        put_number(out, 2, shadow);
        put_number(out, 3, unit.number() as u64);
        put_number(out, 4, *generation);
        if let Some(start_ms) = epoch_start_ms {
            out.put_varint(5, *start_ms);
        }
        for (name, sum) in named_columns(columns).into_iter().filter(|(_, sum)| *sum != 0) {
            out.put_message(6, |out| {
                out.put_bytes(1, name.as_bytes());
                out.put_bytes(2, sum.to_string().as_bytes());
            });
        }
    });
}

/// The fields of a `LimitSubject`.
fn put_subject(out: &mut impl FieldWriter, lineage: &LineageId) {
    out.put_bytes(1, lineage.limit.as_str().as_bytes());
    put_text(out, 2, lineage.tenant.as_ref().map(|name| name.as_str()));
    put_text(out, 3, lineage.user.as_ref().map(|name| name.as_str()));
    // Fields 4 to 6: route, model and region.
    for (field, name) in (4..).zip(lineage.built_in()) {
        put_text(out, field, name);
    }
    for (name, value) in lineage.each_label() {
        out.put_message(7, |out| {
            out.put_bytes(1, name.as_bytes());
            out.put_bytes(2, value.as_bytes());
        });
    }
}

fn put_leg(out: &mut impl FieldWriter, leg: &RowLeg) {
    let RowLeg { lineage, unit, epoch_start_ms, generation, change, balance, to_shard, from_shard, withheld } =
        leg;
    out.put_message(1, |out| put_subject(out, lineage));
    put_number(out, 2, unit.number() as u64);
    put_number(out, 3, *epoch_start_ms);
    put_number(out, 4, *generation);
    // Field 5 is `used`, and field 6 is `returned`. The amount is taken modulo 2^64, as the balance is.
    put_number(out, if *change < 0 { 6 } else { 5 }, change.unsigned_abs() as u64);
    put_number(out, 7, *balance);
    put_number(out, 8, *to_shard);
    put_number(out, 9, *from_shard);
    if let Some(withheld) = withheld {
        out.put_varint(10, *withheld);
    }
}

/// An event as the record and the `History` service have it.
pub fn history_event(event: &Event) -> v1::HistoryEvent {
    let v1::Event { sequence, kind, tenant, user, limit, text, labels, .. } = encode_event(event);
    let [tenant, user, limit] = [tenant, user, limit].map(Option::unwrap_or_default);
    v1::HistoryEvent { sequence, kind, tenant, user, limit, text, labels }
}

/// Reads a stored row. Without `whole`, its legs and its receipt are left out.
pub fn read_row(bytes: &[u8], number: u64, whole: bool) -> Result<v1::UsageRow, FieldError> {
    let mut fields = Fields(bytes);
    let mut end = if whole { bytes.len() } else { 0 };
    // The legs and the receipt come last, so find the offset at which they begin.
    while !whole
        && fields.next_field()?.is_some_and(|(number, _)| !matches!(number, field::LEGS | field::RECEIPT))
    {
        end = bytes.len() - fields.0.len();
    }
    let mut row = v1::UsageRow::decode(&bytes[..end])
        .map_err(|error| FieldError::new("row", format!("cannot be read: {error}")))?;
    row.number = number;
    Ok(row)
}

/// The statement in a row that was written at `at_ms`.
pub fn read_statement(wire: &v1::HistoryStatement, at_ms: u64) -> Result<Statement, FieldError> {
    let mut lineage = LineageId::try_from(required("subject", wire.subject.as_ref())?)?;
    lineage.lane = if wire.shadow { Lane::Shadow } else { Lane::Enforced };
    let mut columns = Columns::default();
    for (name, sum) in named_columns_mut(&mut columns) {
        let text = wire.columns.get(name).map_or("0", String::as_str);
        *sum = text.parse().map_err(|_| FieldError::new(name, "is not a number"))?;
    }
    let generation = wire.generation;
    let epoch_start_ms = wire.epoch_start_ms;
    Ok(Statement {
        lineage: Arc::new(lineage),
        unit: word("unit", wire.unit)?,
        generation,
        epoch_start_ms,
        columns,
        at_ms,
    })
}
