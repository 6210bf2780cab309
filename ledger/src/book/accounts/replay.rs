//! Replays all that has happened to a lineage since its last touch, in time order: ends of epochs, refills and changes
//! of the terms. So the result depends only on the ledger's history, and not on how often the lineage was touched.

use std::sync::Arc;

use crate::book::Book;
use crate::book::accounts::lineage::change::TermsUpdate;
use crate::book::accounts::lineage::{LineageOutput, Terms};
use crate::book::plans::calendars::{Calendars, MissingEpochBounds};
use crate::book::plans::generations::Generations;
use crate::exact::Exact;
use crate::labels::LineageId;
use crate::plan::Rule;
use crate::record::{Header, Lineage};
use crate::rules::{BOUNDED_WORK, SPENT_ALERTS};
use crate::unit::Unit;

impl Lineage {
    /// Whether a touch would change anything.
    pub(crate) fn is_behind(&self, now_ms: u64, generation: u64) -> bool {
        self.seen_generation != generation
            || self.epoch_end_ms.is_some_and(|end| end <= now_ms && self.rule.is_some())
            || (self.replayed_ms < now_ms && matches!(self.rule, Some(Rule::Bucket { .. })))
            || self.next_boost_end_ms().is_some_and(|end| end <= now_ms)
    }

    /// Advances the lineage to now. After an error it is only partly advanced: replay a copy if that matters.
    /// `held_before`: what open reservations hold on earlier accounts of its epoch.
    pub(crate) fn replay(
        &mut self,
        now_ms: u64,
        held_before: u128,
        header @ &Header { generation, rules_version, .. }: &Header,
        generations: &Generations,
        calendars: &Calendars,
        sink: &mut LineageOutput,
    ) -> Result<(), MissingEpochBounds> {
        if self.seen_generation != generation {
            let key = Arc::clone(&self.key);
            // No reservation ends during a replay, but a change moves holds to an earlier account.
            let first_account_of_epoch = self.epoch_first;
            let held = self.held().plus(held_before);
            generations.each_change(&key, self.seen_generation, |change| {
                self.advance(change.at_ms, rules_version, calendars, sink)?;
                let allowance_before = self.comparable_allowance();
                self.apply_change(change, header, calendars, sink)?;
                // A larger allowance allows alerts to be sent again. This applies only to changes that were made under
                // `SPENT_ALERTS` or later, which are those after `unarming_generations`.
                if rules_version >= SPENT_ALERTS
                    && change.generation > header.unarming_generations
                    && self.comparable_allowance() > allowance_before
                {
                    self.rearm_alerts(
                        if self.epoch_first == first_account_of_epoch { held.minus(self.held()) } else { 0 },
                        rules_version,
                    );
                }
                debug_assert!(self.has_terms(generations.terms_at(&key, change.generation).as_ref()));
                Ok(())
            })?;
            self.seen_generation = generation;
        }
        self.advance(now_ms, rules_version, calendars, sink)
    }

    /// Whether the lineage is under these terms.
    fn has_terms(&self, terms: Option<&Terms>) -> bool {
        self.rule.as_ref() == terms.map(|terms| &terms.rule)
            && self.ladder == terms.and_then(|terms| terms.ladder)
            && self.overdraft_max == terms.and_then(|terms| terms.overdraft_max)
    }

    /// Whether replaying to now cannot fail: nothing but a bucket's refill is due.
    pub(crate) fn needs_only_refill(&self, now_ms: u64, generation: u64) -> bool {
        self.seen_generation == generation && self.epoch_end_ms.is_none_or(|end| end > now_ms)
    }
}

impl Book {
    /// A new lineage, as if it had been there, untouched, since its limit came into force. `None`: no plan that is kept has the
    /// limit.
    ///
    /// An old plan may be kept for an open reservation, while plans after it are dropped. The known epochs of its calendar may then
    /// end before the next plan begins. Since rules version 6, the lineage begins with that next plan. Earlier versions fail.
    pub(crate) fn open_lineage(
        &self,
        key: &Arc<LineageId>,
        unit: Unit,
        now_ms: u64,
    ) -> Result<Option<Lineage>, MissingEpochBounds> {
        let Book { header, generations, calendars, .. } = self;
        let may_begin_later = header.rules_version >= BOUNDED_WORK;
        let mut sink = LineageOutput::default();
        // The state while all changes are replayed. `Ok(None)`: the limit does not exist yet. `Ok(Some)`: the lineage
        // is open. `Err`: the dates of an epoch were missing, so the next change tries to open the lineage again.
        let mut opened: Result<Option<Lineage>, MissingEpochBounds> = Ok(None);
        generations.each_change(key, 0, |change| {
            // An open lineage applies the change.
            if let Ok(Some(lineage)) = &mut opened {
                let advanced = lineage.advance(change.at_ms, header.rules_version, calendars, &mut sink);
                let changed =
                    advanced.and_then(|()| lineage.apply_change(change, header, calendars, &mut sink));
                if changed.is_ok() {
                    debug_assert!(lineage.has_terms(generations.terms_at(key, change.generation).as_ref()));
                }
                if changed.is_ok() || !may_begin_later {
                    return changed;
                }
                opened = Err(MissingEpochBounds);
            }

            // No lineage is open. This change opens one if the limit exists after it.
            let terms = match &change.update {
                TermsUpdate::Terms(terms) => terms.clone(),
                TermsUpdate::Same if opened.is_err() => generations.terms_at(key, change.generation),
                // The limit still does not exist.
                TermsUpdate::Same => None,
            };
            let Some(terms) = terms else {
                opened = Ok(None);
                return Ok(());
            };
            let key = Arc::clone(key);
            let generation = change.generation;
            let at_ms = change.at_ms;
            match Lineage::open(key, unit, generation, at_ms, terms, calendars, &mut sink) {
                Err(missing_bounds) if !may_begin_later => return Err(missing_bounds),
                result => opened = result.map(Some),
            }
            Ok(())
        })?;

        // Replays the time since the last change.
        let Some(mut lineage) = opened? else { return Ok(None) };
        lineage.seen_generation = header.generation;
        lineage.advance(now_ms, header.rules_version, calendars, &mut sink)?;
        Ok(Some(lineage))
    }
}
