//! Books an operator's adjustment on the current account of a lineage.
//!
//! An adjustment of capacity changes the allowance, with the columns `granted` and `forfeited`. An adjustment of usage
//! changes the columns `spent` and `corrected`. Both keep the invariants C1 and C7.

use crate::adjust::{Adjustment, Boost, Standing};
use crate::answer::Refusal;
use crate::apply::invalid;
use crate::book::accounts::lineage::LineageOutput;
use crate::book::accounts::lineage::credit::Source;
use crate::book::accounts::lineage::lasting::LATEST_MS;
use crate::exact::Exact;
use crate::ids::AdjustmentId;
use crate::limits::{BOOST_MS_MAX, BOOSTS_PER_LINEAGE_MAX};
use crate::record::{Header, LimitKind, Lineage};
use crate::rules::SPENT_ALERTS;
use crate::unit::{Unit, saturate};

impl Lineage {
    /// Books an adjustment on a lineage that was brought to now. `held_before` is what open reservations hold on earlier
    /// accounts of the epoch. After a refusal the caller must discard the lineage, which may be half changed.
    pub(crate) fn adjust(
        &mut self,
        id: AdjustmentId,
        what: &Adjustment,
        held_before: u128,
        header: &Header,
        sink: &mut LineageOutput,
    ) -> Result<(), Refusal> {
        self.check_adjustment(what)?;
        let gave = self.comparable_allowance();
        let used = self.used();
        if !what.changes_usage() {
            self.end_phase(header.clock_ms);
        }
        match *what {
            Adjustment::GrantLasting(amount) => {
                self.grant_credits(amount.into(), held_before, header.clock_ms, sink)
            }
            Adjustment::TakeLasting(amount) => self.take_credits(amount.into()),
            Adjustment::Grant(amount) => self.grant_more(u128::from(amount), sink),
            Adjustment::Take(amount) => self.lower_allowance(u128::from(amount))?,
            Adjustment::Charge(amount) => self.charge(u128::from(amount), sink),
            Adjustment::Correct(amount) => self.correct(u128::from(amount), held_before, sink)?,
            Adjustment::SetUsed(used) => {
                let more = i128::from(used).minus(self.settled_usage(held_before));
                if more >= 0 {
                    self.charge(more.unsigned_abs(), sink);
                } else {
                    self.correct(more.unsigned_abs(), held_before, sink)?;
                }
            }
            Adjustment::Boost { amount, until_ms } => {
                self.begin_boost(Boost { id, amount, until_ms }, header.clock_ms, sink)?;
            }
            Adjustment::EndBoost { boost } => self.end_boost(boost, header.rules_version)?,
        }
        // Each alert is sent once in an epoch. A larger allowance allows alerts
        // again, and lower usage allows only the alert about refusals again.
        if header.rules_version >= SPENT_ALERTS {
            if self.comparable_allowance() > gave {
                self.rearm_alerts(held_before, header.rules_version);
            } else if self.used() < used {
                self.rearm_refusal_alert();
            }
        }
        Ok(())
    }

    /// What the running epoch used, without what is held or in open shards. A correction may subtract at most this.
    pub(crate) fn settled_usage(&self, held_before: u128) -> i128 {
        self.used().minus(self.held().plus(held_before).plus(self.in_open_shards()) as i128)
    }

    /// The figures that a receipt shows.
    pub(crate) fn to_standing(&self, held_before: u128) -> Standing {
        let (used, held, limit_amount) = self.used_held_and_limit(held_before);
        Standing {
            used: saturate(used),
            held: saturate(held),
            limit_amount: limit_amount.map(saturate),
            remaining: limit_amount.map(|_| saturate(self.current.columns.available)),
            debt: saturate(self.debt),
            lasting: saturate(self.shown_credits()),
        }
    }

    fn check_adjustment(&self, what: &Adjustment) -> Result<(), Refusal> {
        let (field, amount) = match *what {
            Adjustment::Grant(amount) | Adjustment::GrantLasting(amount) => ("grant", amount),
            Adjustment::Take(amount) | Adjustment::TakeLasting(amount) => ("take", amount),
            Adjustment::Charge(amount) => ("charge", amount),
            Adjustment::Correct(amount) => ("correct", amount),
            Adjustment::Boost { amount, .. } => ("boost", amount),
            // These two need no positive amount. The 1 lets them pass the check below.
            Adjustment::SetUsed(_) => ("set_used", 1),
            Adjustment::EndBoost { .. } => ("end_boost", 1),
        };
        if amount == 0 {
            return Err(invalid(field, "must be at least 1"));
        }
        let of_usage = what.changes_usage();
        if of_usage && self.unit == Unit::Slots {
            return Err(invalid(field, "slots are held and never used up"));
        }
        // The book drops a bucket's usage once the bucket is full again, so there is no total to correct.
        let of_total = matches!(what, Adjustment::Correct(_) | Adjustment::SetUsed(_));
        if of_total && self.kind == LimitKind::Bucket {
            return Err(invalid(field, "a bucket has no total usage: use charge or grant"));
        }
        if !of_usage && !what.is_lasting() && field != "end_boost" && self.is_unlimited() {
            return Err(invalid(field, "the limit is unlimited for this subject"));
        }
        Ok(())
    }

    /// Raises the allowance and credits the amount: debt first, then what fits.
    fn grant_more(&mut self, amount: u128, sink: &mut LineageOutput) {
        if self.bucket().is_none() {
            self.update_grants_and_boosts(|operated| operated.net.increase(amount as i128));
        }
        self.credit(amount, Source::Grant, sink);
    }

    /// Lowers the allowance by the whole amount and forfeits what is available beyond it.
    fn lower_allowance(&mut self, amount: u128) -> Result<(), Refusal> {
        // A bucket has no allowance. It only loses what is available now.
        let Some(allowance) = self.plain_allowance() else {
            let columns = &mut self.current.columns;
            let taken = amount.min(columns.available);
            columns.available.decrease(taken);
            columns.forfeited.increase(taken);
            return Ok(());
        };
        if amount > allowance {
            return Err(invalid(
                "take",
                format!("is more than the limit gives in this period, which is {allowance} {}", self.unit),
            ));
        }
        self.update_grants_and_boosts(|operated| operated.net.decrease(amount as i128));
        self.forfeit_surplus();
        Ok(())
    }

    /// Lowers the usage and credits the difference.
    fn correct(&mut self, amount: u128, held_before: u128, sink: &mut LineageOutput) -> Result<(), Refusal> {
        let used = u128::try_from(self.settled_usage(held_before)).unwrap_or(0);
        if amount > used {
            return Err(invalid(
                "correct",
                format!("is more than what was used in this period, which is {used} {}", self.unit),
            ));
        }
        self.refund(amount, LATEST_MS, sink);
        Ok(())
    }

    fn begin_boost(&mut self, boost: Boost, now_ms: u64, sink: &mut LineageOutput) -> Result<(), Refusal> {
        if boost.until_ms <= now_ms {
            return Err(invalid("boost.until_ms", "must be later than book time".to_owned()));
        }
        if boost.until_ms.minus(now_ms) > BOOST_MS_MAX {
            return Err(invalid("boost.until_ms", format!("is more than {BOOST_MS_MAX} ms ahead")));
        }
        if self.operated.as_ref().is_some_and(|known| known.boosts.len() >= BOOSTS_PER_LINEAGE_MAX) {
            return Err(Refusal::Overloaded { ceiling: "boosts" });
        }
        self.update_grants_and_boosts(|operated| operated.boosts.push(boost));
        if self.bucket().is_none() {
            self.credit(u128::from(boost.amount), Source::Grant, sink);
        }
        Ok(())
    }

    fn end_boost(&mut self, boost: AdjustmentId, rules_version: u32) -> Result<(), Refusal> {
        let runs = |known: &Boost| known.id == boost;
        if !self.operated.as_ref().is_some_and(|operated| operated.boosts.iter().any(runs)) {
            return Err(invalid("end_boost", "no boost with this id is active on this limit and subject"));
        }
        self.remove_boosts(rules_version, |lineage| {
            lineage.update_grants_and_boosts(|operated| operated.boosts.retain(|known| !runs(known)));
        });
        Ok(())
    }
}
