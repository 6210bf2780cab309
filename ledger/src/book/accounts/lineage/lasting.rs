//! Lasting credits: capacity of a budget that never expires. Usage takes the allowance first, and then the credits.
//!
//! Reserving and settling know nothing of credits, since the balance has them in `available`. How much of the usage they have paid
//! follows from the epoch's *phases*. A phase ends whenever the allowance or the credits change, and keeps its allowance and its
//! usage. So a later allowance neither returns nor takes credits. A refund lowers the usage of its own phase, and the credits
//! are then what they would have been without that usage. With sums alone, a refunded job in one minute of a large allowance
//! would return the credits that other jobs have used.

use crate::book::accounts::lineage::LineageOutput;
use crate::book::accounts::lineage::credit::Source;
use crate::book::store::bytes::RowBytes;
use crate::exact::Exact;
use crate::limits::PHASES_MAX;
use crate::record::{Credits, LimitKind, Lineage, Phase};

/// Stands for the time of a booking that is unknown, or of a hold. These belong to the last phase.
pub(crate) const LATEST_MS: u64 = u64::MAX;

/// What has paid for the usage of some phases.
#[derive(Clone, Copy, Debug, Default)]
struct Paid {
    allowance: u128,
    credits: u128,
}

impl Paid {
    fn from_phases(phases: &[Phase]) -> Paid {
        phases.iter().fold(Paid::default(), Paid::with)
    }

    fn with(self, phase: &Phase) -> Paid {
        let covered = phase.used.min(phase.allowance.saturating_sub(self.allowance));
        Paid {
            allowance: self.allowance.plus(covered),
            credits: self.credits.plus(phase.used).minus(covered),
        }
    }

    fn total(self) -> u128 {
        self.allowance.plus(self.credits)
    }
}

/// Lowers the usage of the phase in which it was booked. If that has too little, the later phases follow, since they may have
/// repaid its debt. Then the earlier ones follow.
fn lower_usage(phases: &mut [Phase], booked_at_ms: u64, mut amount: u128) {
    let (earlier, later) =
        phases.split_at_mut(phases.partition_point(|phase| phase.until_ms <= booked_at_ms));
    for phase in later.iter_mut().chain(earlier.iter_mut().rev()) {
        let part = amount.min(phase.used);
        phase.used.decrease(part);
        amount.decrease(part);
    }
}

impl Credits {
    fn add_phase(&mut self, phase: Phase) {
        match self.phases.last_mut() {
            _ if phase.used == 0 => {}
            Some(last) if last.allowance == phase.allowance => {
                *last = Phase { used: last.used.plus(phase.used), ..phase };
            }
            _ => self.phases.push(phase),
        }
        if self.phases.len() > PHASES_MAX {
            let paid = Paid::from_phases(&self.phases[..2]);
            self.phases.remove(0);
            self.phases[0] = Phase { allowance: paid.allowance, used: paid.total(), ..self.phases[0] };
        }
    }

    pub(crate) fn write(&self, out: &mut RowBytes) {
        let Credits { amount, phases, held_before, previous, previous_start_ms, previous_taken } = self;
        out.put_wide([*amount, *held_before, *previous_taken]);
        out.put_words([phases.len() as u64, previous.len() as u64, *previous_start_ms]);
        for Phase { until_ms, allowance, used } in phases.iter().chain(previous) {
            out.put_u64(*until_ms);
            out.put_wide([*allowance, *used]);
        }
    }
}

impl Lineage {
    /// The credits, unless they wait while the limit is of another kind.
    #[inline]
    fn active_credits(&self) -> Option<&Credits> {
        self.credits.as_deref().filter(|_| self.kind == LimitKind::Total)
    }

    /// The credits of the running epoch, used or not.
    pub(crate) fn credits_amount(&self) -> u128 {
        self.active_credits().map_or(0, |credits| credits.amount)
    }

    /// What the running epoch gives in all. An allowance that was lowered still counts as far as it was used.
    #[inline]
    pub(super) fn add_credits(&self, allowance: i128) -> i128 {
        let Some(credits) = self.active_credits() else { return allowance };
        allowance.max(Paid::from_phases(&credits.phases).allowance as i128).plus(credits.amount as i128)
    }

    /// The settled usage of the running epoch that is no debt, and the earlier debt that it has repaid. 0 without credits.
    pub(crate) fn paid_usage(&self) -> u128 {
        let paid = |credits: &Credits| self.settled_usage(credits.held_before).minus(self.epoch_debt());
        self.active_credits().and_then(|credits| u128::try_from(paid(credits)).ok()).unwrap_or(0)
    }

    /// The running phase, if the whole epoch has this usage.
    fn running_phase(&self, credits: &Credits, usage: u128, until_ms: u64) -> Phase {
        let paid = Paid::from_phases(&credits.phases);
        let used = usage.minus(paid.total());
        // Credits wait while the limit is unlimited or withdrawn.
        let plain_allowance = self.plain_allowance();
        let unused = plain_allowance.map_or(0, |_| credits.amount.minus(paid.credits));
        let needed = if used > unused { paid.allowance.plus(used).minus(unused) } else { 0 };
        Phase { until_ms, allowance: plain_allowance.unwrap_or(0).max(needed), used }
    }

    /// The credits that settled usage of the running epoch has taken.
    pub(crate) fn used_credits(&self) -> u128 {
        let Some(credits) = self.active_credits() else { return 0 };
        let running = self.running_phase(credits, self.paid_usage(), LATEST_MS);
        Paid::from_phases(&credits.phases).with(&running).credits
    }

    /// The credits that are left, including those that are held or wait.
    pub(crate) fn unused_credits(&self) -> u128 {
        self.credits.as_ref().map_or(0, |credits| credits.amount.minus(self.used_credits()))
    }

    /// The credits within `available`.
    pub(crate) fn available_credits(&self) -> u128 {
        self.active_credits().map_or(0, |_| self.unused_credits().min(self.current.columns.available))
    }

    /// The credits that a balance shows: those that are available, or else those that wait.
    pub(crate) fn shown_credits(&self) -> u128 {
        if self.is_unlimited() { self.unused_credits() } else { self.available_credits() }
    }

    fn end_phase_with(&mut self, usage: u128, at_ms: u64) {
        let phase = self.active_credits().map(|credits| self.running_phase(credits, usage, at_ms));
        if let Some((credits, phase)) = self.credits.as_mut().zip(phase) {
            credits.add_phase(phase);
        }
    }

    /// Call it before the allowance or the credits change.
    pub(crate) fn end_phase(&mut self, at_ms: u64) {
        self.end_phase_with(self.paid_usage(), at_ms);
    }

    /// Call it before an epoch ends. Open holds keep the credits that they need, and the rest passes to the next epoch.
    pub(crate) fn end_epoch_of_credits(&mut self, at_ms: u64) {
        if self.active_credits().is_none() {
            return;
        }
        self.end_phase_with(u128::try_from(self.used().minus(self.epoch_debt())).unwrap_or(0), at_ms);
        let previous_start_ms = self.current.epoch_start_ms.unwrap_or(0);
        self.credits = self.credits.take().and_then(|credits| {
            let used = Paid::from_phases(&credits.phases).credits;
            let amount = credits.amount.minus(used);
            let previous = if used > 0 { credits.phases } else { Vec::new() };
            let next = Credits { amount, previous, previous_start_ms, ..Credits::default() };
            (amount > 0 || used > 0).then(|| Box::new(next))
        });
    }

    /// Adds credits, which repay debt first. `held_before`: what open reservations hold on earlier accounts of the epoch.
    pub(crate) fn grant_credits(
        &mut self,
        amount: u128,
        held_before: u128,
        now_ms: u64,
        sink: &mut LineageOutput,
    ) {
        self.credits.get_or_insert_with(|| Box::new(Credits { held_before, ..Credits::default() }));
        self.end_phase(now_ms);
        self.add_to_credits(amount, sink);
    }

    fn add_to_credits(&mut self, amount: u128, sink: &mut LineageOutput) {
        if let Some(credits) = &mut self.credits {
            credits.amount.increase(amount);
        }
        if self.kind == LimitKind::Total {
            // The first credits also lift an allowance that was below 0.
            self.credit(amount.max(self.room()), Source::Grant, sink);
        }
    }

    /// Removes unused credits, as many as there are. Holds of the previous epoch may still return some, so the rest applies to them.
    pub(crate) fn take_credits(&mut self, amount: u128) {
        let taken = amount.min(self.unused_credits());
        if let Some(credits) = &mut self.credits {
            credits.amount.decrease(taken);
            let may_return = Paid::from_phases(&credits.previous).credits;
            credits.previous_taken = credits.previous_taken.plus(amount).minus(taken).min(may_return);
        }
        self.forfeit_surplus();
    }

    /// Call it after usage of the running epoch was taken back, with the earlier result of [`Lineage::paid_usage`].
    pub(crate) fn return_credits(&mut self, paid_before: u128, booked_at_ms: u64) {
        let returned = paid_before.saturating_sub(self.paid_usage());
        let Some(credits) = self.credits.as_mut().filter(|_| returned > 0) else { return };
        let used = paid_before.minus(Paid::from_phases(&credits.phases).total());
        credits.phases.push(Phase { until_ms: LATEST_MS, allowance: 0, used });
        lower_usage(&mut credits.phases, booked_at_ms, returned);
        credits.phases.pop();
        self.forfeit_surplus();
    }

    /// Returns the credits that the previous epoch has not needed after all. Older epochs return nothing. The lineage has no debt.
    pub(crate) fn return_earlier_credits(
        &mut self,
        epoch_start_ms: Option<u64>,
        booked_at_ms: u64,
        amount: u128,
        sink: &mut LineageOutput,
    ) {
        let credits =
            self.credits.as_mut().filter(|credits| epoch_start_ms == Some(credits.previous_start_ms));
        let Some(Credits { previous, previous_taken, .. }) = credits.map(Box::as_mut) else { return };
        let used_before = Paid::from_phases(previous).credits;
        lower_usage(previous, booked_at_ms, amount);
        let unused = used_before.minus(Paid::from_phases(previous).credits);
        let returned = unused.saturating_sub(*previous_taken);
        previous_taken.decrease(unused.minus(returned));
        if returned > 0 {
            self.add_to_credits(returned, sink);
        }
    }
}
