//! Hashes the rows that are not in a table, for the digest: plans, tenants, calendars, freezes and the header.
//!
//! The first byte of each hash input marks the kind of row. Other constant bytes mark a variant or an optional part.

use xxhash_rust::xxh3::xxh3_128;

use crate::book::accounts::lineage::write_calendar;
use crate::book::store::bytes::RowBytes;
use crate::ids::{ModelName, RegionName, UserId};
use crate::labels::Labels;
use crate::plan::{Calendar, Override, Overrides};
use crate::query::{PublishedPlan, RolledBack, TenantVersion};
use crate::record::{Freeze, FreezeCause, FreezeKind, FreezeScope, Header};

pub(crate) fn hash_plan(plan: &PublishedPlan) -> u128 {
    let mut out = RowBytes::default();
    out.put_u8(6);
    out.put_u64(plan.generation);
    out.put_u64(plan.published_at_ms);
    out.put_text(plan.actor.as_str());
    out.put_text(&plan.document);
    if let Some(RolledBack { restored, first }) = plan.roll_back {
        out.put_u64(restored);
        out.put_u64(first);
    }
    xxh3_128(out.as_slice())
}

pub(crate) fn hash_tenant(version: &TenantVersion) -> u128 {
    let mut out = RowBytes::default();
    out.put_u8(7);
    out.put_text(version.tenant.as_str());
    out.put_u64(version.generation);
    out.put_u64(version.set_at_ms);
    out.put_text(version.actor.as_str());
    out.put_u8(u8::from(version.record.is_some()));
    if let Some(record) = &version.record {
        out.put_optional_text(record.tier.as_ref().map(|tier| tier.as_str()));
        write_overrides(&record.overrides, &mut out);
        out.put_u32(record.users.len() as u32);
        for (user, overrides) in &record.users {
            out.put_text(user.as_str());
            write_overrides(overrides, &mut out);
        }
        if let Some(anchor) = record.anchor {
            out.put_u64(anchor.unix_ms());
        }
    }
    xxh3_128(out.as_slice())
}

fn write_overrides(overrides: &Overrides, out: &mut RowBytes) {
    out.put_u32(overrides.len() as u32);
    for (limit, found) in overrides {
        out.put_text(limit.as_str());
        write_override(found, out);
    }
}

pub(crate) fn write_override(found: &Override, out: &mut RowBytes) {
    match found {
        Override::Unlimited => out.put_u8(0),
        Override::Amount { amount, burst } => {
            out.put_u8(1);
            out.put_u64(*amount);
            out.put_option(*burst);
        }
    }
}

pub(crate) fn hash_calendar(calendar: &Calendar, bounds_ms: &[u64]) -> u128 {
    let mut out = RowBytes::default();
    out.put_u8(8);
    write_calendar(calendar, &mut out);
    out.put_u32(bounds_ms.len() as u32);
    for bound in bounds_ms {
        out.put_u64(*bound);
    }
    xxh3_128(out.as_slice())
}

pub(crate) fn hash_freeze(freeze: &Freeze) -> u128 {
    let mut out = RowBytes::default();
    out.put_u8(9);
    write_scope(&freeze.scope, &freeze.labels, &mut out);
    out.put_u64(freeze.at_ms);
    match &freeze.cause {
        FreezeCause::Breach { reservation, limit, level, unit, used } => {
            out.put_u8(1);
            out.put_text(limit.as_str());
            out.put_u8(*level as u8);
            out.put_u8(*unit as u8);
            out.put_u128(reservation.0);
            if *used > 0 {
                out.put_u64(*used);
            }
        }
        FreezeCause::Operator { actor, reason } => {
            out.put_u8(2);
            out.put_text(actor.as_str());
            out.put_text(reason);
        }
    }
    xxh3_128(out.as_slice())
}

pub(crate) fn write_scope(scope: &FreezeScope, labels: &Labels, out: &mut RowBytes) {
    let FreezeScope { tenant, user, route, model, region, kind } = scope;
    out.put_text(tenant.as_str());
    out.put_optional_text(user.as_ref().map(UserId::as_str));
    out.put_text(route.as_str());
    out.put_optional_text(model.as_ref().map(ModelName::as_str));
    out.put_optional_text(region.as_ref().map(RegionName::as_str));
    write_labels(labels, out);
    if *kind != FreezeKind::Ordinary {
        out.put_u8(*kind as u8);
    }
}

/// Writes nothing without labels, so that such a row has the same hash as under earlier rules versions.
#[inline]
pub(crate) fn write_labels(labels: &Labels, out: &mut RowBytes) {
    if !labels.is_empty() {
        out.put_u8(70);
        out.put_text(labels.as_text());
    }
}

/// The hash of the header. The log position is left out: two members may be at different entries without commands and still
/// hold the same book. `statements_from_ms` is left out too: it follows from the statements that were forgotten, and members of
/// an earlier release do not have it.
pub(crate) fn hash_header(header: &Header) -> u128 {
    let mut out = RowBytes::default();
    out.put_u8(10);
    out.put_u64(header.revision);
    out.put_u64(header.clock_ms);
    out.put_u64(header.id_floor_ms);
    out.put_u64(header.generation);
    out.put_u32(header.rules_version);
    out.put_u64(header.event_sequence);
    // The following fields are written only if set. So a book without them has the same hash as under earlier rules
    // versions.
    if header.last_row > 0 {
        out.put_words([header.last_row, header.record_began_ms]);
    }
    if header.earlier_generations > 0 {
        out.put_u64(header.earlier_generations);
    }
    if header.unarming_generations > 0 {
        out.put_u8(13);
        out.put_u64(header.unarming_generations);
    }
    if header.refilling_generations > 0 {
        out.put_u8(16);
        out.put_u64(header.refilling_generations);
    }
    if header.quiet_generations > 0 {
        out.put_u8(17);
        out.put_u64(header.quiet_generations);
    }
    xxh3_128(out.as_slice())
}
