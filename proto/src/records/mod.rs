//! Encodes and decodes the rows of a snapshot.
//!
//! A snapshot is a copy of the ledger's state, with one `Record` for each row of its tables. The stored field `slot` is
//! a row's index in its table.

pub(crate) mod account;
mod event;
mod lineage;
mod reservation;
mod rule;
mod wide;

pub(crate) use account::named_columns;
pub(crate) use wide::{decode_u128, encode_u128};

use std::sync::Arc;

use holdfast_ledger::labels::LiveValue;
use holdfast_ledger::plan::Plan;
use holdfast_ledger::query::{PublishedPlan, RolledBack, TenantVersion};
use holdfast_ledger::record::{CalendarRow, Freeze, FreezeCause, Header, Record, Tombstone};
use holdfast_ledger::usage::LastRun;
use prost::Message;

use crate::convert::labels::{decode_labels, encode_labels};
use crate::convert::operators::{decode_scope, decode_scope_labels, encode_scope};
use crate::field::{FieldError, name, optional_name, required};
use crate::field_writer::FieldWriter;
use crate::log::{EntryError, unreadable_plan};
use crate::table::{Decode, Encode, convert, nested, variants};
use crate::v1;
use crate::v1::snapshot_record::Record as Wire;
use crate::words::{Word, word};

/// Appends the bytes of a row to a buffer, without a frame.
pub fn encode_record(record: &Record, buffer: &mut Vec<u8>) {
    match record {
        // Reservations are the most frequent rows, so they have a faster encoder. 7 is their field number in
        // `SnapshotRecord`.
        Record::Reservation(index, row) => buffer.put_message(7, |out| reservation::put(out, *index, row)),
        _ => v1::SnapshotRecord::from(record).encode_raw(buffer),
    }
}

/// Decodes a row.
pub fn decode_record(bytes: &[u8]) -> Result<Record, EntryError> {
    Ok(v1::SnapshotRecord::decode(bytes)?.try_into()?)
}

impl From<&Record> for v1::SnapshotRecord {
    fn from(record: &Record) -> Self {
        v1::SnapshotRecord { record: Some(encode_variant(record)) }
    }
}

impl TryFrom<v1::SnapshotRecord> for Record {
    type Error = FieldError;

    fn try_from(wire: v1::SnapshotRecord) -> Result<Self, FieldError> {
        decode_variant(&required("record", wire.record)?)
    }
}

variants! {
    Record <=> Wire
    wrapped {
        Header "header", Plan "plan", Tenant "tenant", TenantLabels "tenant_labels", Amount "amount",
        Calendar "calendar", Freeze "freeze", Dispute "dispute", Shadow "shadow", Adjustment "adjustment",
        ReversedBooking "reversed_booking", Entry "entry",
        Webhook "webhook", Credential "credential", Gateway "gateway", ShardKey "shard_key",
        TrafficHour "traffic_hour", LastRun "last_run", TrafficReporter "traffic_reporter",
        RetiredMember "retired_member", Statement "statement", Event "event",
    }
    // The rows with an index. Their conversions leave it at 0.
    encode {
        Record::Value(index, row) => Wire::Value(v1::StoredValue { slot: *index, ..row.into() }),
        Record::Lineage(index, row) => Wire::Lineage(v1::StoredLineage { slot: *index, ..row.to_wire() }),
        Record::ClosedAccount(index, row) => {
            Wire::ClosedAccount(v1::StoredClosedAccount { slot: *index, ..row.to_wire() })
        }
        Record::Reservation(index, row) => {
            Wire::Reservation(v1::StoredReservation { slot: *index, ..row.into() })
        }
        Record::Tombstone(index, row) => Wire::Tombstone(v1::StoredTombstone { slot: *index, ..row.into() }),
        Record::Shard(index, row) => Wire::Shard(v1::StoredShard { slot: *index, ..row.to_wire() }),
    }
    decode {
        Wire::Value(wire) => Record::Value(wire.slot, Decode::from_wire("value", wire)?),
        Wire::Lineage(wire) => Record::Lineage(wire.slot, Decode::from_wire("lineage", wire)?),
        Wire::ClosedAccount(wire) => {
            Record::ClosedAccount(wire.slot, Decode::from_wire("closed_account", wire)?)
        }
        Wire::Reservation(wire) => Record::Reservation(wire.slot, Decode::from_wire("reservation", wire)?),
        Wire::Tombstone(wire) => Record::Tombstone(wire.slot, Decode::from_wire("tombstone", wire)?),
        Wire::Shard(wire) => Record::Shard(wire.slot, Decode::from_wire("shard", wire)?),
    }
}

convert! {
    Header <=> StoredHeader {
        index, term, revision, clock_ms, id_floor_ms, generation, rules_version, event_sequence,
        statements_from_ms, last_row, record_began_ms, earlier_generations, unarming_generations,
        refilling_generations, quiet_generations, digest, records,
    }
    // Only the document is stored. The plan is parsed from it again.
    PublishedPlan <=> StoredPlan {
        generation, document, published_at_ms, actor;
        encode {
            restored: roll_back.map_or(0, |roll_back| roll_back.restored),
            rolled_back_first: roll_back.map_or(0, |roll_back| roll_back.first),
        }
        decode {
            plan: Arc::new(Plan::parse(document).map_err(unreadable_plan)?),
            roll_back: (*rolled_back_first != 0)
                .then_some(RolledBack { restored: *restored, first: *rolled_back_first }),
        }
    }
    TenantVersion <=> StoredTenant { tenant, generation, record, set_at_ms, actor }
    CalendarRow <=> EpochBounds { calendar, bounds_ms }
    Tombstone <=> StoredTombstone { tenant, id, at_ms, forget_at_ms; encode { slot: 0 } }
    LiveValue <=> StoredValue {
        tenant, lane as shadow, used_ms, is_of_child;
        encode { slot: 0, label: encode_labels(label).pop() }
        decode { label: decode_labels("label", &[required("label", label.clone())?])? }
    }
}

nested! {
    Freeze as StoredFreeze: |it| it.into(), |wire| wire.clone().try_into();
    LastRun as StoredLastRun: |it| it.into(), |wire| wire.clone().try_into();
}

impl From<&Freeze> for v1::StoredFreeze {
    fn from(freeze: &Freeze) -> Self {
        let Freeze { scope, labels, at_ms, cause } = freeze;
        let head = v1::StoredFreeze {
            scope: Some(encode_scope(scope, labels)),
            at_ms: *at_ms,
            ..Default::default()
        };
        match cause {
            FreezeCause::Breach { reservation, limit, level, unit, used } => v1::StoredFreeze {
                used: *used,
                limit: limit.to_wire(),
                level: level.number(),
                unit: unit.number(),
                reservation: reservation.to_wire(),
                ..head
            },
            FreezeCause::Operator { actor, reason } => {
                v1::StoredFreeze { actor: Some(actor.to_wire()), reason: reason.clone(), ..head }
            }
        }
    }
}

impl TryFrom<v1::StoredFreeze> for Freeze {
    type Error = FieldError;

    fn try_from(wire: v1::StoredFreeze) -> Result<Self, FieldError> {
        let cause = match optional_name("actor", wire.actor.as_deref())? {
            Some(actor) => FreezeCause::Operator { actor, reason: wire.reason },
            None => FreezeCause::Breach {
                reservation: Decode::from_wire("reservation", &wire.reservation)?,
                limit: name("limit", &wire.limit)?,
                level: word("level", wire.level)?,
                unit: word("unit", wire.unit)?,
                used: wire.used,
            },
        };
        Ok(Freeze {
            scope: decode_scope(&wire.scope)?,
            labels: decode_scope_labels(&wire.scope)?,
            at_ms: wire.at_ms,
            cause,
        })
    }
}
