//! Remembers adjustments by id, so that a repeated one is booked only once. An adjustment can be forgotten once the id
//! floor has passed its id. One with an idempotency key is forgotten after a week.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use crate::adjust::{Adjust, Adjustment, AdjustmentReceipt, AdjustmentRow, Standing};
use crate::book::Book;
use crate::book::accounts::lineage::write_key;
use crate::book::store::bytes::RowBytes;
use crate::exact::Exact;
use crate::limits::{ADJUSTMENT_KEYS_KEPT_MS, ADJUSTMENT_KEYS_MAX, ADJUSTMENTS_KEPT_MAX};

impl Book {
    /// The name, the use and the maximum of the ceiling for adjustments with or without an idempotency key.
    pub(crate) fn describe_adjustment_ceiling(&self, has_key: bool) -> (&'static str, usize, usize) {
        let with_key = self.derived.adjustment_key_count;
        if has_key {
            ("adjustment_keys", with_key, ADJUSTMENT_KEYS_MAX)
        } else {
            ("adjustments", self.adjustments.len().minus(with_key), ADJUSTMENTS_KEPT_MAX)
        }
    }

    pub(crate) fn remember_adjustment(&mut self, receipt: Arc<AdjustmentReceipt>) {
        let id = receipt.command.id;
        let forget_at_ms = if id.is_from_key() {
            self.header.clock_ms.saturating_add(ADJUSTMENT_KEYS_KEPT_MS)
        } else {
            self.forget_at_ms(id.time_ms())
        };
        self.insert_adjustment(AdjustmentRow { receipt, forget_at_ms });
    }

    /// Inserts a row. Returns false if there was already one with this id.
    pub(crate) fn insert_adjustment(&mut self, row: AdjustmentRow) -> bool {
        let id = row.receipt.command.id;
        self.small_sum = self.small_sum.wrapping_add(hash_adjustment(&row));
        self.derived.adjustments_due.insert((row.forget_at_ms, id));
        self.derived.adjustment_key_count.increase(id.is_from_key().into());
        self.adjustments.insert(id, row).is_none()
    }

    /// Forgets adjustments that are due. Keeps an adjustment longer if its id is not below the id floor yet, because the id would
    /// count as new.
    pub(crate) fn forget_adjustments(&mut self, now_ms: u64) {
        for _ in 0..self.timer_work_limits().plain_rows {
            let due = self.derived.adjustments_due.first().copied();
            let Some((at_ms, id)) = due.filter(|(at_ms, _)| *at_ms <= now_ms) else { return };
            self.derived.adjustments_due.remove(&(at_ms, id));
            let Some(row) = self.adjustments.remove(&id) else { continue };
            self.small_sum = self.small_sum.wrapping_sub(hash_adjustment(&row));
            if id.is_from_key() {
                self.derived.adjustment_key_count.decrease(1);
            } else if id.time_ms() >= self.header.id_floor_ms {
                let forget_at_ms = self.postponed_forget_time_ms(id.time_ms());
                self.insert_adjustment(AdjustmentRow { forget_at_ms, ..row });
            }
        }
    }
}

pub(crate) fn hash_adjustment(row: &AdjustmentRow) -> u128 {
    let mut out = RowBytes::default();
    // The constant byte marks the kind of row, so that rows of different kinds have different hashes.
    out.put_u8(11);
    out.put_u64(row.forget_at_ms);
    write_receipt(&row.receipt, &mut out);
    xxh3_128(out.as_slice())
}

pub(crate) fn write_receipt(receipt: &AdjustmentReceipt, out: &mut RowBytes) {
    let AdjustmentReceipt { command, unit, at_ms, revision, generation, epoch_start_ms, before, after } =
        receipt;
    let Adjust { id, lineage: _, epoch_start_ms: requested_epoch_start_ms, what, actor, reason, .. } =
        command;
    out.put_u128(id.0);
    write_key(&receipt.lineage(), out);
    out.put_option(*requested_epoch_start_ms);
    write_adjustment(what, out);
    out.put_text(actor.as_str());
    out.put_text(reason);
    out.put_u8(*unit as u8);
    out.put_u64(*at_ms);
    out.put_u64(*revision);
    out.put_u64(*generation);
    out.put_option(*epoch_start_ms);
    write_standing(before, out);
    write_standing(after, out);
}

fn write_adjustment(what: &Adjustment, out: &mut RowBytes) {
    let (tag, amount) = match *what {
        Adjustment::Grant(amount) => (1, amount),
        Adjustment::Take(amount) => (2, amount),
        Adjustment::Charge(amount) => (3, amount),
        Adjustment::Correct(amount) => (4, amount),
        Adjustment::SetUsed(amount) => (5, amount),
        Adjustment::Boost { amount, .. } => (6, amount),
        Adjustment::EndBoost { .. } => (7, 0),
        Adjustment::GrantLasting(amount) => (8, amount),
        Adjustment::TakeLasting(amount) => (9, amount),
    };
    out.put_u8(tag);
    out.put_u64(amount);
    match *what {
        Adjustment::Boost { until_ms, .. } => out.put_u64(until_ms),
        Adjustment::EndBoost { boost } => out.put_u128(boost.0),
        _ => {}
    }
}

fn write_standing(standing: &Standing, out: &mut RowBytes) {
    let Standing { used, held, limit_amount, remaining, debt, lasting } = standing;
    out.put_u64(*used);
    out.put_u64(*held);
    out.put_option(*limit_amount);
    out.put_option(*remaining);
    out.put_u64(*debt);
    // Nothing is written for 0, so that such a receipt has the same hash as under earlier rules versions.
    if *lasting > 0 {
        out.put_u8(17);
        out.put_u64(*lasting);
    }
}
