//! Creates a lineage, and applies changes of its terms. If the rule changes, the current account is closed and a
//! successor opens under the new rule.
//!
//! Two invariants matter here. C7: `available` follows from the allowance, the usage and the debt. C9: an account opens
//! with what its predecessor carried forward.

use std::sync::Arc;

use crate::book::accounts::lineage::credit::Source;
use crate::book::accounts::lineage::operated::Bucket;
use crate::book::accounts::lineage::{LineageOutput, Terms};
use crate::book::plans::calendars::{Calendars, MissingEpochBounds};
use crate::exact::Exact;
use crate::labels::LineageId;
use crate::plan::{Calendar, Period, Rule};
use crate::record::{Account, Columns, Header, LimitKind, Lineage};
use crate::rules::{FULL_BUCKETS, SHORTFALLS};
use crate::unit::{Unit, saturate};

/// An instant at which a lineage may have got new terms.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) generation: u64,
    pub(crate) at_ms: u64,
    pub(crate) update: TermsUpdate,
}

/// How a generation changed the terms of a lineage.
#[derive(Clone, Debug)]
pub(crate) enum TermsUpdate {
    /// The terms are those of the generation before.
    Same,
    /// `None`: the plan does not have the limit.
    Terms(Option<Terms>),
}

impl Lineage {
    /// Opens an untouched lineage, as of the change that first gives it terms.
    pub(crate) fn open(
        key: Arc<LineageId>,
        unit: Unit,
        generation: u64,
        at_ms: u64,
        terms: Terms,
        calendars: &Calendars,
        sink: &mut LineageOutput,
    ) -> Result<Lineage, MissingEpochBounds> {
        let account = Account {
            number: 0,
            generation,
            epoch_start_ms: None,
            columns: Columns::default(),
            legs: 0,
            shards_past: 0,
        };
        let mut lineage = Lineage {
            key,
            unit,
            kind: terms.kind,
            rule: None,
            ladder: terms.ladder,
            overdraft_max: terms.overdraft_max,
            seen_generation: generation,
            replayed_ms: at_ms,
            refill_remainder: 0,
            epoch_first: 0,
            epoch_end_ms: None,
            current: account,
            debt: 0,
            debt_generation: 0,
            carried_in: 0,
            earlier_repaid: 0,
            past_used: 0,
            past_debt: 0,
            crossed: 0,
            held_full_since_ms: 0,
            archived_debt: 0,
            archived_used: 0,
            legs: 0,
            drop_at_ms: None,
            operated: None,
            shortfall: None,
            in_shards: 0,
            credits: None,
        };
        lineage.start(terms.rule, at_ms, calendars, sink)?;
        Ok(lineage)
    }

    /// Starts the first epoch under a rule on the account that has just been opened.
    fn start(
        &mut self,
        rule: Rule,
        at_ms: u64,
        calendars: &Calendars,
        sink: &mut LineageOutput,
    ) -> Result<(), MissingEpochBounds> {
        let (start_ms, end_ms) = match rule.calendar() {
            Some(calendar) => {
                let from_ms = calendars.first_known_ms(calendar, at_ms)?;
                let (start, end) = calendars.epoch_at(calendar, from_ms)?;
                (Some(start), end)
            }
            None => (None, None),
        };
        self.rule = Some(rule);
        self.refill_remainder = 0;
        self.begin_epoch(0, 0, start_ms, end_ms);
        self.grant(sink);
        Ok(())
    }

    /// Credits a fresh account with what its rule grants.
    fn grant(&mut self, sink: &mut LineageOutput) {
        let amount = match self.rule {
            // An unlimited rule repays all debt and keeps nothing available.
            Some(Rule::Unlimited { .. }) => self.debt,
            _ => match self.bucket() {
                Some(bucket) => u128::from(bucket.burst),
                None => self.limit().unwrap_or(0).plus(self.credits_amount()),
            },
        };
        self.credit(amount, Source::Grant, sink);
    }

    /// Closes the account under the old rule and opens its successor under the new one, if the rule changed.
    pub(crate) fn apply_change(
        &mut self,
        change: &Change,
        header: &Header,
        calendars: &Calendars,
        sink: &mut LineageOutput,
    ) -> Result<(), MissingEpochBounds> {
        let TermsUpdate::Terms(terms) = &change.update else { return Ok(()) };
        let terms = terms.as_ref();
        self.ladder = terms.and_then(|terms| terms.ladder);
        self.overdraft_max = terms.and_then(|terms| terms.overdraft_max);
        let rule = terms.map(|terms| &terms.rule);
        if rule == self.rule.as_ref() {
            return Ok(());
        }
        self.end_phase(change.at_ms);
        let shortfall = self.take_shortfall();
        // The limit is withdrawn, and all that was available is forfeited.
        let Some(terms) = terms else {
            self.carry_or_forfeit_available(0);
            self.rule = None;
            self.refill_remainder = 0;
            return Ok(());
        };
        let runs_on = self.kind == terms.kind && self.keeps_epoch_under(&terms.rule, change.at_ms);
        if !runs_on {
            self.end_epoch_of_credits(change.at_ms);
        }
        self.kind = terms.kind;
        // If the epoch continues, its usage still counts under the new rule. Otherwise a new epoch begins, and nothing
        // is carried over.
        if runs_on {
            // A change is replayed under the rules version that was active when it was made.
            let keeps_full =
                header.rules_version >= FULL_BUCKETS && change.generation > header.earlier_generations;
            let keeps_shortfall =
                header.rules_version >= SHORTFALLS && change.generation > header.refilling_generations;
            let rule_before = self.rule.clone();
            let missing_before = self.count_missing();
            self.open_successor_account(terms.rule.clone(), change, keeps_full, shortfall.amount, sink);
            let calendar_before = rule_before.as_ref().and_then(Rule::calendar).map(Arc::as_ref);
            if let Some(calendar) =
                terms.rule.calendar().filter(|after| moves_running_end(calendar_before, after))
            {
                self.epoch_end_ms =
                    calendars.end_after(calendar, calendars.first_known_ms(calendar, change.at_ms)?)?;
            }
            // A boost may end soon, so its rate does not count.
            if keeps_shortfall && let Some(Rule::Bucket { amount, per_ms, burst }) = rule_before {
                self.carry_shortfall(shortfall, missing_before, Bucket { amount, per_ms, burst });
            }
            return Ok(());
        }
        self.carry_or_forfeit_available(0);
        self.close_current(change.at_ms, sink);
        self.current.generation = change.generation;
        self.start(terms.rule.clone(), change.at_ms, calendars, sink)
    }

    /// Whether the running epoch goes on under another rule of the same kind.
    fn keeps_epoch_under(&self, rule: &Rule, at_ms: u64) -> bool {
        match (self.kind, self.epoch_end_ms) {
            // A withdrawn bucket that comes back is full, like the bucket of a new subject.
            (LimitKind::Bucket, _) => self.rule.is_some(),
            (_, Some(end_ms)) => at_ms < end_ms,
            // A lifetime has no end to wait for, so another period begins at once.
            (_, None) => rule.calendar().is_none_or(|calendar| calendar.period == Period::Lifetime),
        }
    }

    /// Opens the successor account within the same epoch. It opens with what was available, as far as the new rule allows (C9);
    /// then it is credited what C7 still lacks. With `keeps_full`, a full bucket opens full, less its `shortfall`.
    fn open_successor_account(
        &mut self,
        rule: Rule,
        change: &Change,
        keeps_full: bool,
        shortfall: u64,
        sink: &mut LineageOutput,
    ) {
        let was_unlimited = self.is_unlimited();
        let before = self.bucket();
        let was_full =
            before.is_some_and(|bucket| self.current.columns.available >= u128::from(bucket.burst));
        self.rule = Some(rule);
        // The most that may be available under the new rule.
        let takes = match self.bucket() {
            Some(bucket) => u128::from(bucket.burst),
            None => self.expected_available().unwrap_or(0),
        };
        let carried = self.current.columns.available.min(takes);
        self.carry_or_forfeit_available(carried);
        self.close_current(change.at_ms, sink);
        self.current.generation = change.generation;
        self.current.columns.opening = carried;
        self.current.columns.available = carried;
        self.refill_remainder = match (before, self.bucket()) {
            // Keeps the accrued fraction of the next unit. Otherwise frequent changes would delay that unit again and again.
            (Some(before), Some(now)) if carried < takes => {
                rescale(self.refill_remainder, before.per_ms, now.per_ms)
            }
            _ => 0,
        };
        match self.rule {
            // A bucket is filled if it was full (with `keeps_full`) or unlimited. Otherwise it has only the carried
            // amount.
            Some(Rule::Bucket { .. }) if keeps_full && was_full => {
                self.credit(takes.minus(carried).saturating_sub(shortfall.into()), Source::Grant, sink)
            }
            Some(Rule::Bucket { .. }) if !was_unlimited => {}
            Some(Rule::Bucket { .. }) | Some(Rule::Unlimited { .. }) => self.grant(sink),
            _ => self.credit(takes.minus(carried), Source::RuleRaise, sink),
        }
    }
}

/// Converts a fraction from parts of `of` to parts of `to`, rounded down.
fn rescale(parts: u64, of: u64, to: u64) -> u64 {
    saturate(u128::from(parts).times(u128::from(to)).divided_by(u128::from(of.max(1))))
}

/// Whether a new calendar moves the end of the running epoch. Otherwise it begins only at that end.
pub(crate) fn moves_running_end(before: Option<&Calendar>, after: &Calendar) -> bool {
    let was_anchored = before.is_some_and(|before| before.period.is_anchored());
    after.period.is_anchored() || (was_anchored && after.period != Period::Lifetime)
}
