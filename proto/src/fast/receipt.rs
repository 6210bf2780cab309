//! Writes and reads the receipt in an answer on the `FastLedger` stream. To save bytes, an answer may have only the
//! fields that the client cannot know yet. The client applies these `Changes` to its earlier receipt.
//!
//! The numbers in this file are the field numbers of the protobuf messages `Receipt` and `Leg`.

use std::sync::Arc;

use holdfast_ledger::Amounts;
use holdfast_ledger::answer::{Extras, Hold, LegReceipt, Receipt, State, Tier};
use holdfast_ledger::ids::OperationId;
use holdfast_ledger::record::Subject;

use super::answer::{Detail, FastDone};
use crate::convert::labels::{decode_labels, put_labels};
use crate::convert::receipt::optional_extras;
use crate::convert::shadow::shadow_or_none;
use crate::field::{FieldError, InField, decode_fixed_bytes};
use crate::field_writer::{FieldWriter, Nesting};
use crate::raw_fields::{Fields, MalformedMessage, Value, decode, put_number, read_amounts, read_name};
use crate::v1;
use crate::words::{Word, word};

/// The part of a receipt that may change after the admission, and what every caller of a reserve needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// See [`Receipt::state`].
    pub state: State,
    /// See [`Receipt::tier`]. Never changes.
    pub tier: Tier,
    /// See [`Receipt::reserved`]. It falls if the hold is lowered.
    pub reserved: Amounts,
    /// See [`Receipt::expires_at_ms`].
    pub expires_at_ms: u64,
    /// See [`Receipt::operation`]. Also `None` if the command has named it.
    pub operation: Option<OperationId>,
    /// See [`Receipt::started_at_ms`].
    pub started_at_ms: Option<u64>,
    /// See [`Receipt::actual`].
    pub actual: Option<Amounts>,
    /// See [`Receipt::ended_at_ms`].
    pub ended_at_ms: Option<u64>,
    /// See [`Receipt::ended_revision`].
    pub ended_revision: Option<u64>,
    /// See [`Receipt::debt`].
    pub debt: Amounts,
    /// See [`Receipt::extras`].
    pub extras: Option<Arc<Extras>>,
}

impl Changes {
    /// Brings an earlier receipt of the reservation up to date. `sent_operation`: the operation in the command.
    pub fn apply(self, receipt: &mut Receipt, sent_operation: Option<OperationId>) {
        let Changes {
            state,
            tier: _,
            reserved,
            expires_at_ms,
            operation,
            started_at_ms,
            actual,
            ended_at_ms,
            ended_revision,
            debt,
            extras,
        } = self;
        receipt.state = state;
        let lowered = receipt.reserved.capped_at(&reserved);
        if lowered != receipt.reserved {
            let before = std::mem::replace(&mut receipt.reserved, lowered);
            // A leg on a rate may hold more than the reserved `tokens`. It keeps that amount until they are lowered.
            let legs = Arc::make_mut(&mut receipt.hold).legs.iter_mut();
            for leg in legs.filter(|leg| lowered.get(leg.unit) != before.get(leg.unit)) {
                leg.amount = leg.amount.min(lowered.get(leg.unit).unwrap_or(leg.amount));
            }
        }
        if let Some(before) = receipt.extras.as_ref().and_then(|extras| extras.budget_hold) {
            let after =
                extras.as_ref().and_then(|extras| extras.budget_hold).map_or(lowered, |hold| hold.amounts);
            for leg in &mut Arc::make_mut(&mut receipt.hold).legs {
                leg.amount = before.find_amount_on(leg).and(after.get(leg.unit)).unwrap_or(leg.amount);
            }
        }
        receipt.expires_at_ms = expires_at_ms;
        receipt.operation = operation.or(sent_operation);
        receipt.started_at_ms = started_at_ms;
        receipt.actual = actual;
        receipt.ended_at_ms = ended_at_ms;
        receipt.ended_revision = ended_revision;
        receipt.debt = debt;
        receipt.extras = extras;
    }
}

/// The messages in `ReceiptExtras` that many receipts have: `asked` and `budget_hold`.
const EXTRAS_NESTING: Nesting = Nesting(&[(1, Nesting::AMOUNTS), (12, Nesting(&[(1, Nesting::AMOUNTS)]))]);

/// Writes the fields of a `Receipt`.
pub(crate) fn put_receipt(out: &mut impl FieldWriter, receipt: &Receipt, detail: Detail) {
    // Every field is named, so that the compiler reports a new one.
    let Receipt {
        id,
        state,
        hold,
        request_digest,
        generation,
        tier,
        reserved,
        reserved_at_ms,
        reserved_revision,
        expires_at_ms,
        operation,
        started_at_ms,
        actual,
        ended_at_ms,
        ended_revision,
        debt,
        shadow,
        extras,
    } = receipt;

    // The numbers are the field numbers of `v1::Receipt`. Fields under `is_whole` are left out if only changes are sent.
    let is_whole = detail == Detail::Whole;
    if is_whole {
        out.put_id(1, *id);
    }
    put_number(out, 2, state.number() as u64);
    if is_whole {
        let Subject { tenant, user, route } = hold.subject.as_ref();
        out.put_bytes(3, tenant.as_str().as_bytes());
        if let Some(user) = user {
            out.put_bytes(4, user.as_str().as_bytes());
        }
        out.put_bytes(5, route.as_str().as_bytes());
        out.put_bytes(6, request_digest);
        put_number(out, 7, *generation);
    }
    put_number(out, 8, tier.number() as u64);
    if !reserved.is_empty() {
        out.put_amounts(9, reserved);
    }
    if is_whole {
        for leg in hold.legs.iter() {
            out.put_message(10, |out| put_leg(out, leg));
        }
        put_number(out, 11, *reserved_at_ms);
        put_number(out, 12, *reserved_revision);
    }
    put_number(out, 13, *expires_at_ms);
    if detail != Detail::Unnamed
        && let Some(operation) = operation
    {
        out.put_text_with_id(14, operation.as_str().as_bytes(), *id);
    }
    if let Some(started_at_ms) = started_at_ms {
        out.put_varint(15, *started_at_ms);
    }
    // Write `actual` even if it is empty: empty means "settled without usage", and absent means "not settled".
    if let Some(actual) = actual {
        out.put_amounts(16, actual);
    }
    if let Some(ended_at_ms) = ended_at_ms {
        out.put_varint(17, *ended_at_ms);
    }
    if let Some(ended_revision) = ended_revision {
        out.put_varint(18, *ended_revision);
    }
    if !debt.is_empty() {
        out.put_amounts(19, debt);
    }
    if let Some(extras) = extras {
        out.put_generated(20, &v1::ReceiptExtras::from(&**extras), EXTRAS_NESTING);
    }
    if is_whole && let Some(shadow) = shadow {
        out.put_generated(30, &v1::ShadowDecision::from(&**shadow), Nesting::FLAT);
    }
    if is_whole {
        put_labels(out, 31, &hold.labels);
    }
}

fn put_leg(out: &mut impl FieldWriter, leg: &LegReceipt) {
    let LegReceipt { limit, level, unit, amount, generation, epoch_start_ms, epoch_end_ms } = leg;
    out.put_bytes(1, limit.as_str().as_bytes());
    put_number(out, 2, level.number() as u64);
    put_number(out, 3, unit.number() as u64);
    put_number(out, 4, *amount);
    put_number(out, 5, *generation);
    if let Some(epoch_start_ms) = epoch_start_ms {
        out.put_varint(6, *epoch_start_ms);
    }
    if let Some(epoch_end_ms) = epoch_end_ms {
        out.put_varint(7, *epoch_end_ms);
    }
}

/// The encoded fields that only a whole receipt has.
#[derive(Default)]
struct WholeReceiptFields<'a> {
    id: &'a [u8],
    tenant: &'a [u8],
    user: Option<&'a [u8]>,
    route: &'a [u8],
    request_digest: &'a [u8],
    generation: u64,
    legs: Vec<LegReceipt>,
    reserved_at_ms: u64,
    reserved_revision: u64,
    shadow: Option<v1::ShadowDecision>,
    labels: Vec<v1::Label>,
}

/// Reads a `Receipt`. Only a whole one has an id.
pub(super) fn read_receipt(bytes: &[u8]) -> Result<FastDone, FieldError> {
    let mut whole_fields = WholeReceiptFields::default();
    let mut state = 0;
    let mut tier = 0;
    let mut expires_at_ms = 0;
    let mut reserved = Amounts::NONE;
    let mut actual = None;
    let mut debt = Amounts::NONE;
    let mut started_at_ms = None;
    let mut ended_at_ms = None;
    let mut ended_revision = None;
    let mut operation = None;
    let mut extras = None;

    let mut fields = Fields(bytes);
    while let Some(field) = fields.next_field()? {
        match field {
            (1, Value::Bytes(bytes)) => whole_fields.id = bytes,
            (2, Value::Number(number)) => state = number,
            (3, Value::Bytes(bytes)) => whole_fields.tenant = bytes,
            (4, Value::Bytes(bytes)) => whole_fields.user = Some(bytes),
            (5, Value::Bytes(bytes)) => whole_fields.route = bytes,
            (6, Value::Bytes(bytes)) => whole_fields.request_digest = bytes,
            (7, Value::Number(number)) => whole_fields.generation = number,
            (8, Value::Number(number)) => tier = number,
            (9, Value::Bytes(bytes)) => reserved = read_amounts(bytes).in_field("reserved")?,
            (10, Value::Bytes(bytes)) => whole_fields.legs.push(read_leg(bytes).in_field("legs")?),
            (11, Value::Number(number)) => whole_fields.reserved_at_ms = number,
            (12, Value::Number(number)) => whole_fields.reserved_revision = number,
            (13, Value::Number(number)) => expires_at_ms = number,
            (14, Value::Bytes(bytes)) => operation = Some(read_name("operation", bytes)?),
            (15, Value::Number(number)) => started_at_ms = Some(number),
            (16, Value::Bytes(bytes)) => actual = Some(read_amounts(bytes).in_field("actual")?),
            (17, Value::Number(number)) => ended_at_ms = Some(number),
            (18, Value::Number(number)) => ended_revision = Some(number),
            (19, Value::Bytes(bytes)) => debt = read_amounts(bytes).in_field("debt")?,
            (20, Value::Bytes(bytes)) => extras = Some(decode::<v1::ReceiptExtras>(bytes)?),
            (30, Value::Bytes(bytes)) => whole_fields.shadow = Some(decode(bytes)?),
            (31, Value::Bytes(bytes)) => whole_fields.labels.push(decode(bytes)?),
            // A known field with the wrong wire type is an error. Unknown fields are skipped.
            (1..=20 | 30 | 31, _) => return Err(MalformedMessage.into()),
            _ => {}
        }
    }

    let changes = Changes {
        state: word("state", state as i32)?,
        tier: word("tier", tier as i32)?,
        reserved,
        expires_at_ms,
        operation,
        started_at_ms,
        actual,
        ended_at_ms,
        ended_revision,
        debt,
        extras: optional_extras(extras.as_ref())?,
    };
    if whole_fields.id.is_empty() {
        return Ok(FastDone::Changes(changes));
    }
    Ok(FastDone::Receipt(Box::new(whole_fields.into_receipt(changes)?)))
}

impl WholeReceiptFields<'_> {
    fn into_receipt(self, changes: Changes) -> Result<Receipt, FieldError> {
        let subject = Subject {
            tenant: read_name("tenant", self.tenant)?,
            user: self.user.map(|user| read_name("user", user)).transpose()?,
            route: read_name("route", self.route)?,
        };
        let Changes {
            state,
            tier,
            reserved,
            expires_at_ms,
            operation,
            started_at_ms,
            actual,
            ended_at_ms,
            ended_revision,
            debt,
            extras,
        } = changes;
        Ok(Receipt {
            id: read_name("id", self.id)?,
            state,
            hold: Arc::new(
                Hold::new(subject, self.legs.into()).with_labels(decode_labels("labels", &self.labels)?),
            ),
            request_digest: decode_fixed_bytes("request_digest", self.request_digest)?,
            generation: self.generation,
            tier,
            reserved,
            reserved_at_ms: self.reserved_at_ms,
            reserved_revision: self.reserved_revision,
            expires_at_ms,
            operation,
            started_at_ms,
            actual,
            ended_at_ms,
            ended_revision,
            debt,
            shadow: shadow_or_none(self.shadow.as_ref())?,
            extras,
        })
    }
}

fn read_leg(bytes: &[u8]) -> Result<LegReceipt, FieldError> {
    let mut limit: &[u8] = &[];
    let mut level: u64 = 0;
    let mut unit: u64 = 0;
    let mut amount = 0;
    let mut generation = 0;
    let mut epoch_start_ms = None;
    let mut epoch_end_ms = None;
    let mut fields = Fields(bytes);
    while let Some(field) = fields.next_field()? {
        match field {
            (1, Value::Bytes(bytes)) => limit = bytes,
            (2, Value::Number(number)) => level = number,
            (3, Value::Number(number)) => unit = number,
            (4, Value::Number(number)) => amount = number,
            (5, Value::Number(number)) => generation = number,
            (6, Value::Number(number)) => epoch_start_ms = Some(number),
            (7, Value::Number(number)) => epoch_end_ms = Some(number),
            (1..=7, _) => return Err(MalformedMessage.into()),
            _ => {}
        }
    }
    Ok(LegReceipt {
        limit: read_name("limit", limit)?,
        level: word("level", level as i32)?,
        unit: word("unit", unit as i32)?,
        amount,
        generation,
        epoch_start_ms,
        epoch_end_ms,
    })
}
