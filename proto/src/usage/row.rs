//! Writes and reads a row of the usage record as nodes store it on disk. This is a protobuf `UsageRow` without its
//! number, and with `legs` and `receipt` as its last fields.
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
use prost::encoding::{fixed64, message};

use super::cost_of;
use super::runs::name_reason;
use crate::convert::events::encode_event;
use crate::convert::labels::put_labels;
use crate::fast::{Detail, put_receipt};
use crate::field::{FieldError, required};
use crate::raw_fields::{Fields, put_amounts, put_bytes, put_message, put_number, put_optional_number};
use crate::records::account::{named_columns, named_columns_mut};
use crate::v1::{self, UsageKind};
use crate::words::{Word, word};

/// The numbers of the fields of a `UsageRow`.
pub(super) mod field {
    pub const KIND: u32 = 1;
    pub const TENANT: u32 = 2;
    pub const USER: u32 = 3;
    pub const LABELS: u32 = 4;
    pub const ROUTE: u32 = 5;
    pub const MODEL: u32 = 6;
    pub const REGION: u32 = 7;
    pub const CURRENCY: u32 = 8;
    pub const SHADOW: u32 = 9;
    pub const USED: u32 = 10;
    pub const RETURNED: u32 = 11;
    pub const DETAILS: u32 = 12;
    pub const LEGS: u32 = 13;
    pub const RECEIPT: u32 = 14;
    pub const AT_MS: u32 = 15;
    pub const RECORD: u32 = 17;
    pub const REVISION: u32 = 18;
    pub const ID: u32 = 19;
    pub const STARTED_AT_MS: u32 = 20;
    pub const ENDED_AT_MS: u32 = 21;
    pub const GENERATION: u32 = 22;
    pub const GATEWAY: u32 = 23;
    pub const SHARD: u32 = 24;
    pub const ACTOR: u32 = 25;
    pub const LIMIT: u32 = 26;
    pub const REASON: u32 = 27;
    pub const REFUSED: u32 = 28;
    pub const DISPUTED: u32 = 29;
    pub const EVENT: u32 = 30;
    pub const STATEMENT: u32 = 31;
    pub const REVERSAL: u32 = 32;
    pub const TIER: u32 = 33;
}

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
fn put_text(out: &mut Vec<u8>, field: u32, text: Option<&str>) {
    if let Some(text) = text {
        put_bytes(out, field, text.as_bytes());
    }
}

#[inline]
fn put_amounts_if_any(out: &mut Vec<u8>, field: u32, amounts: &Amounts) {
    if !amounts.is_empty() {
        put_amounts(out, field, amounts);
    }
}

/// Appends a row in the format of `rules_version`. `reversal` is the row's refund command, from `Rows::reversal`.
pub fn put_row(
    out: &mut Vec<u8>,
    row: &Row,
    reversal: Option<&Reverse>,
    rules_version: u32,
    context: &RowContext<'_>,
) {
    let Row { number: _, revision, content, change, legs, details } = row;
    fixed64::encode(field::RECORD, &context.record, out);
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
        put_bytes(out, field::DETAILS, details.as_bytes());
    } else if rules_version >= LOST_MARKS && is_settled_as_held(content) {
        let lost = v1::UsageDetails { marks: vec!["lost".to_owned()], ..Default::default() };
        message::encode(field::DETAILS, &lost, out);
    }
    for leg in &context.legs[legs.clone()] {
        put_message(out, field::LEGS, |out| put_leg(out, leg));
    }
    if let Content::Ended(receipt) = content {
        put_message(out, field::RECEIPT, |out| put_receipt(out, receipt, Detail::Whole));
    }
}

/// Appends the tier of the row's tenant. Call it before [`put_row`], with the book that has just made the row.
pub fn put_tier(out: &mut Vec<u8>, row: &Row, book: &Book) {
    let tenant = match &row.content {
        _ if book.rules_version() < TIERS_IN_ROWS => None,
        Content::Ended(receipt) => Some(&receipt.hold.subject.tenant),
        Content::Booking(booking) => booking.who.tenant.as_ref(),
        Content::Beginning { .. } | Content::Event(_) | Content::Statement(_) => None,
    };
    put_text(out, field::TIER, tenant.and_then(|tenant| book.plan_tier_of(tenant)).map(|tier| tier.as_str()));
}

/// Whether the ledger itself has settled a reservation, because nobody reported its end.
fn is_settled_as_held(content: &Content) -> bool {
    let Content::Ended(receipt) = content else { return false };
    receipt.extras.as_deref().is_some_and(|extras| extras.settled_as_held) && receipt.correction().is_none()
}

fn put_event(out: &mut Vec<u8>, event: &Event, rules_version: u32) {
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
    message::encode(field::EVENT, &event, out);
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

fn put_ending(out: &mut Vec<u8>, receipt: &Receipt, context: &RowContext<'_>) {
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
    put_bytes(out, field::ID, &receipt.id.text());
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

fn put_booking(out: &mut Vec<u8>, booking: &Booking, reversal: Option<&Reverse>, context: &RowContext<'_>) {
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
                put_bytes(out, field::SHARD, &shard.text());
            }
            if shard.is_some() { UsageKind::ShardRun } else { UsageKind::OpenRun }
        }
        BookingKind::Shard => {
            if let Some(id) = id {
                put_bytes(out, field::SHARD, &id.text());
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
        put_bytes(out, field::ID, &id.text());
    }
}

/// The generated code would write the columns in the order of a hash map.
fn put_statement(out: &mut Vec<u8>, statement: &Statement) {
    let Statement { lineage, unit, generation, epoch_start_ms, columns, at_ms: _ } = statement;
    let shadow = u64::from(lineage.lane == Lane::Shadow);
    put_number(out, field::KIND, UsageKind::Statement as u64);
    put_text(out, field::TENANT, lineage.tenant.as_ref().map(|name| name.as_str()));
    put_text(out, field::USER, lineage.user.as_ref().map(|name| name.as_str()));
    put_text(out, field::LIMIT, Some(lineage.limit.as_str()));
    put_number(out, field::SHADOW, shadow);
    put_message(out, field::STATEMENT, |out| {
        put_message(out, 1, |out| put_subject(out, lineage));
        put_number(out, 2, shadow);
        put_number(out, 3, unit.number() as u64);
        put_number(out, 4, *generation);
        if let Some(start_ms) = epoch_start_ms {
            put_optional_number(out, 5, *start_ms);
        }
        for (name, sum) in named_columns(columns).into_iter().filter(|(_, sum)| *sum != 0) {
            put_message(out, 6, |out| {
                put_bytes(out, 1, name.as_bytes());
                put_bytes(out, 2, sum.to_string().as_bytes());
            });
        }
    });
}

/// The fields of a `LimitSubject`.
fn put_subject(out: &mut Vec<u8>, lineage: &LineageId) {
    put_bytes(out, 1, lineage.limit.as_str().as_bytes());
    put_text(out, 2, lineage.tenant.as_ref().map(|name| name.as_str()));
    put_text(out, 3, lineage.user.as_ref().map(|name| name.as_str()));
    // Fields 4 to 6: route, model and region.
    for (field, name) in (4..).zip(lineage.built_in()) {
        put_text(out, field, name);
    }
    for (name, value) in lineage.each_label() {
        put_message(out, 7, |out| {
            put_bytes(out, 1, name.as_bytes());
            put_bytes(out, 2, value.as_bytes());
        });
    }
}

fn put_leg(out: &mut Vec<u8>, leg: &RowLeg) {
    let RowLeg { lineage, unit, epoch_start_ms, generation, change, balance, to_shard, from_shard, withheld } =
        leg;
    put_message(out, 1, |out| put_subject(out, lineage));
    put_number(out, 2, unit.number() as u64);
    put_number(out, 3, *epoch_start_ms);
    put_number(out, 4, *generation);
    // Field 5 is `used`, and field 6 is `returned`. The amount is taken modulo 2^64, as the balance is.
    put_number(out, if *change < 0 { 6 } else { 5 }, change.unsigned_abs() as u64);
    put_number(out, 7, *balance);
    put_number(out, 8, *to_shard);
    put_number(out, 9, *from_shard);
    if let Some(withheld) = withheld {
        prost::encoding::uint64::encode(10, withheld, out);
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
