//! The command `CloseShard`. The gateway or an operator closes an emergency shard by reporting its usage. The ledger
//! computes the unused part and returns it to the limits.
//!
//! In this file, `said` is the reported usage: what is known to be spent, and what is unknown. `back` is the part that
//! returns to the limits, and `over` is the usage beyond the shard.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use crate::answer::{Answer, Refusal};
use crate::apply::invalid;
use crate::book::Book;
use crate::book::RowBytes;
use crate::event::EventKind;
use crate::ids::ActorName;
use crate::limits::SHARD_RUNS_MAX;
use crate::rules::{LATE_SHARD_CLOSES, UNKNOWN_SHARD_USAGE};
use crate::shard::{
    CloseShard, RunTwice, Shard, ShardCloser, ShardCorrection, ShardHolder, ShardRun, ShardState, ShardStep,
    ShardUsage,
};
use crate::unit::{Amounts, Unit};

impl Book {
    pub(super) fn apply_close_shard(&mut self, close: &CloseShard) -> Result<Answer, Refusal> {
        let row_index = self.derived.shards.find(close.id).ok_or(Refusal::NoShard)?;
        let row = self.shards.get(row_index);
        let allows_late_close = self.header.rules_version >= LATE_SHARD_CLOSES;
        check_closer(row, &close.by, allows_late_close)?;
        let mut said = check_usage(row, close)?;
        if matches!(close.by, ShardCloser::Operator { .. })
            && self.header.rules_version >= UNKNOWN_SHARD_USAGE
        {
            widen_unknown(row, &mut said);
        }
        let conflict = Refusal::ShardConflict { state: row.state };
        let (actor, reason) = match &close.by {
            ShardCloser::Gateway { .. } => (None, ""),
            ShardCloser::Operator { actor, reason } => (Some(actor), reason.as_str()),
        };
        if row.state.is_open() {
            return self.close_open_shard(row_index, close, said, actor, reason);
        }
        if row.state == ShardState::Lost && actor.is_none() && allows_late_close {
            return self.close_lost_shard(row_index, close, said);
        }
        // The shard has ended already. A repetition of the command that closed it gets the same answer.
        let Some(end) = &row.end else { return Err(conflict) };
        if end.said == said && end.actor.as_ref() == actor && row.state != ShardState::Lost {
            return Ok(self.answer_shard(row_index));
        }
        // Any other report is a correction, which only an operator may make. It must replace unknown usage with exact
        // figures. A repeated correction gets the same answer.
        let Some(actor) = actor else { return Err(conflict) };
        match &end.correction {
            Some(known) if known.spent == close.spent && close.unknown.is_empty() => {
                Ok(self.answer_shard(row_index))
            }
            None if !end.said.unknown.is_empty() && close.unknown.is_empty() => {
                self.correct_shard(row_index, &close.spent, actor, reason)
            }
            _ => Err(conflict),
        }
    }

    fn answer_shard(&self, row_index: u32) -> Answer {
        Answer::Shard(Arc::new(self.shards.get(row_index).clone()))
    }

    fn close_open_shard(
        &mut self,
        row_index: u32,
        close: &CloseShard,
        said: ShardUsage,
        actor: Option<&ActorName>,
        reason: &str,
    ) -> Result<Answer, Refusal> {
        self.touch_shard(row_index)?;
        let row = self.shards.get(row_index);
        let (back, over) = compute_unused_and_overrun(row, &said);
        // `true`: the shard was open until now.
        self.end_shard_legs(row_index, &back, &over, true);
        self.end_shard(row_index, ShardState::Closed, said, back, actor.cloned());
        self.push_run_twice_events(row_index, &close.runs);
        if actor.is_some() || !said.spent.is_empty() || !said.unknown.is_empty() {
            self.push_shard_event(row_index, ShardStep::Closed, &said, actor, reason);
        }
        Ok(self.answer_shard(row_index))
    }

    /// Books the report of a gateway whose shard has counted as fully used. Afterwards it is a closed shard like any other.
    fn close_lost_shard(
        &mut self,
        row_index: u32,
        close: &CloseShard,
        said: ShardUsage,
    ) -> Result<Answer, Refusal> {
        self.touch_shard(row_index)?;
        let row = self.shards.get(row_index);
        let kept_until_ms = row.end.as_ref().map_or(0, |end| end.forget_at_ms);
        let (back, over) = compute_unused_and_overrun(row, &said);
        // The slots returned when the shard was lost.
        let mut back_now = back;
        back_now.set(Unit::Slots, None);
        // `false`: the shard had ended before.
        self.end_shard_legs(row_index, &back_now, &over, false);
        self.end_shard(row_index, ShardState::Closed, said, back, None);
        // The report may come from a copy of the journal. The gateway with the original needs this row to book the rest.
        self.change_shard(row_index, |row| {
            if let Some(end) = row.end.as_mut() {
                end.forget_at_ms = end.forget_at_ms.max(kept_until_ms);
            }
        });
        self.push_run_twice_events(row_index, &close.runs);
        self.push_shard_event(row_index, ShardStep::Corrected, &said, None, "");
        Ok(self.answer_shard(row_index))
    }

    /// Replaces the unknown usage of a closed shard by an operator's figure: once, and never with less than the known usage.
    fn correct_shard(
        &mut self,
        row_index: u32,
        spent: &Amounts,
        actor: &ActorName,
        reason: &str,
    ) -> Result<Answer, Refusal> {
        self.touch_shard(row_index)?;
        let row = self.shards.get(row_index);
        let Some(end) = &row.end else { return Err(Refusal::ShardConflict { state: row.state }) };
        let mut back = Amounts::NONE;
        let mut over = Amounts::NONE;
        // The usage of units that the operator does not name stays unknown.
        let mut still = end.said.unknown;
        for (unit, spent) in spent.iter() {
            let known = end.said.spent.get(unit).unwrap_or(0);
            let Some(more) = spent.checked_sub(known) else {
                let problem = format!("must be at least {known} {unit}, which are known to be used");
                return Err(invalid("spent", problem));
            };
            // The unknown amount has counted as used. If the additional usage is smaller, the difference returns. If it
            // is larger, the difference is charged.
            let unknown = end.said.unknown.get(unit).unwrap_or(0);
            back.set(unit, unknown.checked_sub(more).filter(|back| *back > 0));
            over.set(unit, more.checked_sub(unknown).filter(|over| *over > 0));
            still.set(unit, None);
        }
        // `false`: the shard had ended before.
        self.end_shard_legs(row_index, &back, &over, false);
        let at_ms = self.header.clock_ms;
        let correction = ShardCorrection { at_ms, spent: *spent, back, actor: actor.clone() };
        self.change_shard(row_index, |row| {
            row.state = ShardState::Corrected;
            if let Some(end) = row.end.as_mut() {
                end.correction = Some(correction);
            }
        });
        let told = ShardUsage { spent: *spent, unknown: still, runs_digest: 0 };
        self.push_shard_event(row_index, ShardStep::Corrected, &told, Some(actor), reason);
        Ok(self.answer_shard(row_index))
    }

    fn push_shard_event(
        &mut self,
        row_index: u32,
        step: ShardStep,
        usage: &ShardUsage,
        actor: Option<&ActorName>,
        reason: &str,
    ) {
        let mut event = self.shards.get(row_index).to_event(step, usage);
        event.actor = actor.cloned();
        event.reason = reason.to_owned();
        self.push_event(EventKind::Shard(Box::new(event)));
    }

    /// Writes an event for each request that ran on the shard and that the ledger admitted too.
    fn push_run_twice_events(&mut self, row_index: u32, runs: &[ShardRun]) {
        for run in runs {
            let row = self.shards.get(row_index);
            let Some(reserved) = self.find_key(&row.subject.tenant, &run.key) else { continue };
            let twice = RunTwice {
                shard: row.id,
                gateway: row.holder.name().clone(),
                tenant: row.subject.tenant.clone(),
                key: run.key.clone(),
                reservation: self.reservations.id(reserved),
            };
            self.push_event(EventKind::ShardRunTwice(Box::new(twice)));
        }
    }
}

/// Checks who may close a shard: the gateway process that holds it, a later process with the holder's whole journal, or an
/// operator. An operator cannot stop the gateway from spending, so operators have to wait until the shard has expired.
fn check_closer(row: &Shard, by: &ShardCloser, allows_late_close: bool) -> Result<(), Refusal> {
    let ShardCloser::Gateway { boot, journal } = by else {
        let may_be_spent = row.holder.returns_unused() && row.state == ShardState::Issued;
        if may_be_spent {
            return Err(invalid(
                "id",
                "names a shard that its gateway may still spend: wait until the shard has expired",
            ));
        }
        return Ok(());
    };
    match &row.holder {
        ShardHolder::Gateway { boot: holder, .. } if holder == boot => {}
        _ => return Err(Refusal::ForeignShard),
    }
    match journal {
        // The shard comes from a backup, and the old cluster extended it afterwards.
        Some(fence) if allows_late_close && row.state != ShardState::Issued && *fence > row.fence => Ok(()),
        // A copy of the journal that was made before the last extension does not know all runs.
        Some(fence) if *fence != row.fence => Err(Refusal::ShardConflict { state: row.state }),
        _ => Ok(()),
    }
}

/// Checks the reported usage, which may name only the shard's own units. Slots are held and never used up; a limiter's budget is
/// used as a whole.
fn check_usage(row: &Shard, close: &CloseShard) -> Result<ShardUsage, Refusal> {
    for (field, amounts) in [("spent", &close.spent), ("unknown", &close.unknown)] {
        let foreign = amounts.iter().find(|(unit, amount)| *amount > 0 && row.amounts.get(*unit).is_none());
        if let Some((unit, _)) = foreign {
            return Err(invalid(field, format!("the shard has no {unit}")));
        }
    }
    if close.runs.len() > SHARD_RUNS_MAX {
        return Err(invalid(
            "runs",
            format!("are {}; at most {SHARD_RUNS_MAX} can be named", close.runs.len()),
        ));
    }
    let used = |amounts: &Amounts| {
        let mut used = Amounts::NONE;
        for (unit, amount) in amounts.iter().filter(|(unit, amount)| *amount > 0 && *unit != Unit::Slots) {
            used.set(unit, Some(amount));
        }
        used
    };
    if !row.holder.returns_unused() {
        return Ok(ShardUsage { spent: used(&row.amounts), ..ShardUsage::default() });
    }
    Ok(ShardUsage {
        spent: used(&close.spent),
        unknown: used(&close.unknown),
        runs_digest: hash_runs(&close.runs),
    })
}

/// If any usage is unknown, makes all of the shard unknown that is not known to be spent. An operator's amounts can be out of date:
/// the gateway may have extended the shard after the operator read them.
fn widen_unknown(row: &Shard, said: &mut ShardUsage) {
    if said.unknown.is_empty() {
        return;
    }
    let (rest, _) = compute_unused_and_overrun(row, said);
    for (unit, rest) in rest.iter().filter(|(unit, _)| *unit != Unit::Slots) {
        said.unknown.set(unit, Some(said.unknown.get(unit).unwrap_or(0).saturating_add(rest)));
    }
}

/// What comes back of each unit, and what was used beyond what the shard had.
fn compute_unused_and_overrun(row: &Shard, said: &ShardUsage) -> (Amounts, Amounts) {
    let mut back = Amounts::NONE;
    let mut over = Amounts::NONE;
    for (unit, allocated) in row.amounts.iter() {
        let unknown = said.unknown.get(unit).unwrap_or(0);
        let used = said.spent.get(unit).unwrap_or(0).saturating_add(unknown);
        back.set(unit, allocated.checked_sub(used).filter(|back| *back > 0));
        over.set(unit, used.checked_sub(allocated).filter(|over| *over > 0));
    }
    (back, over)
}

fn hash_runs(runs: &[ShardRun]) -> u128 {
    if runs.is_empty() {
        return 0;
    }
    let mut out = RowBytes::default();
    for ShardRun { key, request_digest } in runs {
        out.put_text(key.as_str());
        out.put_raw(request_digest);
    }
    xxh3_128(out.as_slice())
}
