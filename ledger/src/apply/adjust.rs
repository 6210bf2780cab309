//! The command `Adjust`: an operator changes the capacity or the usage of one lineage, on its current account. The
//! ledger remembers the id of the adjustment, so a repeated command is booked only once.

use std::sync::Arc;

use crate::adjust::{Adjust, AdjustmentReceipt};
use crate::answer::{Answer, Refusal};
use crate::apply::invalid;
use crate::apply::request_checks::no_plan_refusal;
use crate::book::accounts::lineage::LineageOutput;
use crate::book::{Book, CountChange, has_matching_scope};
use crate::event::EventKind;
use crate::exact::Exact;
use crate::ids::{AdjustmentId, ReservationId};
use crate::labels::LineageId;
use crate::plan::Limit;
use crate::record::{Lane, Leg, Lineage, LineageKey};
use crate::rules::{ADJUSTMENT_KEYS, Need};
use crate::usage::{Booking, BookingKind, Change, Details, Who};

impl Book {
    pub(super) fn apply_adjust(&mut self, adjust: &Adjust) -> Result<Answer, Refusal> {
        let labels = &adjust.labels;
        if let Some(known) = self.adjustments.get(&adjust.id) {
            if adjust.repeats(&known.receipt.command) {
                return Ok(Answer::Adjusted(Arc::clone(&known.receipt)));
            }
            return Err(Refusal::AdjustmentConflict);
        }
        self.check_new_adjustment_id(adjust.id)?;
        let key = Arc::new(LineageId::new(&adjust.lineage, labels));
        adjust.what.check_limit(self.check_limit_and_scope(&key)?)?;
        let (row_index, mut lineage) = self.lineage_to_adjust(&key)?;
        self.check_epoch(adjust, &lineage)?;
        // Open reservations may still hold amounts on accounts that a change of the limit has closed.
        let held_before = row_index.map_or(0, |row_index| self.held_on_earlier_accounts(row_index, &lineage));
        let before = lineage.to_standing(held_before);
        let mut sink = LineageOutput::default();
        let debt_before = lineage.debt;
        let used_before = lineage.current.columns.used();
        lineage.adjust(adjust.id, &adjust.what, held_before, &self.header, &mut sink)?;
        lineage.note_debt(debt_before, self.header.generation);
        let receipt = Arc::new(AdjustmentReceipt {
            command: adjust.clone(),
            unit: lineage.unit,
            at_ms: self.header.clock_ms,
            revision: self.header.revision,
            generation: lineage.current.generation,
            epoch_start_ms: lineage.current.epoch_start_ms,
            before,
            after: lineage.to_standing(held_before),
        });
        self.push_event(EventKind::Adjusted(Arc::clone(&receipt)));
        if let Some(tenant) = &key.tenant {
            self.mark_values_used(tenant, labels, Lane::Enforced);
        }
        // Only a change of usage gets a booking in the usage record. A change of capacity does not.
        let charged = lineage.current.columns.used().minus(used_before);
        let row_index = self.store_adjusted_lineage(row_index, lineage, sink);
        if charged != 0 {
            self.add_adjustment_row(adjust, row_index, charged);
        }
        self.remember_adjustment(Arc::clone(&receipt));
        Ok(Answer::Adjusted(receipt))
    }

    fn check_new_adjustment_id(&self, id: AdjustmentId) -> Result<(), Refusal> {
        let in_force = self.header.rules_version;
        if !id.is_from_key() {
            self.check_id_time_is_fresh(id.time_ms(), self.header.clock_ms)?;
        } else if in_force < ADJUSTMENT_KEYS {
            let need =
                Need { rules_version: ADJUSTMENT_KEYS, what: "an idempotency key of an adjustment".into() };
            return Err(Refusal::NeedsRules { need, in_force });
        }
        let (ceiling, used, most) = self.describe_adjustment_ceiling(id.is_from_key());
        if used >= most { Err(Refusal::Overloaded { ceiling }) } else { Ok(()) }
    }

    /// Checks that the active plan has the limit, and that the limit is keyed by exactly the values that are given.
    pub(crate) fn check_limit_and_scope(&self, key: &LineageId) -> Result<&Limit, Refusal> {
        let plan = &self.generations.plan().ok_or_else(no_plan_refusal)?.published.plan;

        let limit = plan
            .limit(&key.limit)
            .ok_or_else(|| invalid("limit", format!("the active plan has no limit {}", key.limit)))?;
        if key.lane != Lane::Enforced || !has_matching_scope(limit, key) {
            let problem =
                format!("limit {} is keyed by {}: give exactly these values", limit.id, limit.scope_text());
            return Err(invalid("limit", problem));
        }
        self.check_key_label(key.tenant.as_ref(), &key.dimensions)?;
        Ok(limit)
    }

    /// A copy of the lineage as it is now, with its row index if the book has it. A copy, because a refused adjustment
    /// changes nothing.
    fn lineage_to_adjust(&mut self, key: &Arc<LineageId>) -> Result<(Option<u32>, Lineage), Refusal> {
        if let Some(row_index) = self.derived.find_lineage(&self.lineages, key.as_ref().into()) {
            self.touch(row_index)?;
            return Ok((Some(row_index), self.lineages.get(row_index).clone()));
        }
        self.check_new_account(Lane::Enforced, key.tenant.as_ref())?;
        self.check_new_values(key)?;
        let plan = &self.generations.plan().ok_or_else(no_plan_refusal)?.published.plan;
        let unit = plan.limit(&key.limit).ok_or_else(no_plan_refusal)?.unit;
        let opened = self.open_lineage(key, unit, self.header.clock_ms)?;
        let lineage = opened.ok_or_else(|| invalid("limit", "does not exist yet"))?;
        Ok((None, lineage))
    }

    /// Refuses an adjustment of any epoch but the running one. A closed epoch has its statement and does not change.
    fn check_epoch(&self, adjust: &Adjust, lineage: &Lineage) -> Result<(), Refusal> {
        let running_start_ms = lineage.current.epoch_start_ms;
        match adjust.epoch_start_ms {
            Some(meant) if Some(meant) != running_start_ms => Err(Refusal::EpochClosed { running_start_ms }),
            _ => Ok(()),
        }
    }

    fn store_adjusted_lineage(
        &mut self,
        row_index: Option<u32>,
        lineage: Lineage,
        sink: LineageOutput,
    ) -> u32 {
        let row_index = match row_index {
            Some(row_index) => {
                *self.lineages.get_mut(row_index) = lineage;
                self.index_credits(row_index);
                row_index
            }
            None => {
                let row_index = self.lineages.insert(lineage);
                self.index_lineage(row_index);
                self.count_account(row_index, CountChange::Added);
                self.note_opened(row_index);
                row_index
            }
        };
        self.entry.sink = sink;
        self.store_lineage_output(row_index);
        self.schedule_drop(row_index);
        row_index
    }

    fn add_adjustment_row(&mut self, adjust: &Adjust, row_index: u32, charged: i128) {
        let lineage = self.lineages.get(row_index);
        let key = Arc::clone(&lineage.key);
        let unit = lineage.unit;
        let account = lineage.current.number;
        // `(0, 0)`: no amounts of an emergency shard are involved.
        self.add_leg(&Leg { lineage: row_index, account, amount: 0 }, charged, (0, 0));
        let LineageKey { limit, tenant, user, route, model, region, .. } = key.key();
        let booking = Booking {
            kind: BookingKind::Adjustment(adjust.actor.clone(), limit),
            id: Some(ReservationId(adjust.id.0)),
            who: Who { tenant, user, labels: key.labels(), route, model, region },
            gateway: None,
            generation: self.header.generation,
        };
        self.add_booking(booking, Change::from_fn(|of| if of == unit { charged } else { 0 }), Details::NONE);
    }
}
