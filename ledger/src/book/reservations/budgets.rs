//! Decides what budgets hold for a request of unknown size, so that it cannot overspend them.
//!
//! The true worst case is often larger than a whole budget, and almost never happens. So there is a compromise:
//!
//! - A request holds its worst case, but at most half of any budget's *unspent* amount: what is available or held. The other half
//!   stays for other requests.
//! - It may run unchanged if, on each budget, it is alone or all holds stay within that half. Otherwise it gets a maximum, and holds that.
//! - A prompt cannot be cut. If the longest prompt costs more than a budget has unspent, the request runs only alone on that budget.
//!
//! So on each budget, at most one running request can use more than it holds.

use crate::book::reservations::judge::max_single_amount;
use crate::book::{LineageRequest, amounts_at_full_rate};
use crate::capacity::{BudgetHold, WorstCase};
use crate::command::Request;
use crate::exact::Exact;
use crate::plan::Route;
use crate::record::Lineage;
use crate::unit::{Amounts, Unit, saturate};

impl Lineage {
    /// Whether a [`BudgetHold`] applies to it: it has periods, and counts tokens or money.
    pub(crate) fn is_budget(&self) -> bool {
        self.current.epoch_start_ms.is_some() && matches!(self.unit, Unit::Tokens | Unit::Micros)
    }
}

impl LineageRequest<'_> {
    /// What open reservations hold. Emergency shards do not count, because they return their amounts only after a refusal.
    pub(crate) fn held(&self) -> u128 {
        self.lineage.current.columns.reserved.plus(self.held_before)
    }

    /// What is available if all open reservations use nothing.
    pub(crate) fn unspent(&self) -> u128 {
        self.lineage.current.columns.available.plus(self.held()).min(max_single_amount(self.lineage))
    }

    fn is_finite_budget(&self) -> bool {
        self.lineage.is_budget() && !self.lineage.is_unlimited()
    }
}

/// What a request of unknown size gets, if its limits have that much available.
pub(crate) struct BudgetTerms {
    /// What is reserved: the estimate, or less if a limit can never give that.
    pub(crate) granted: Amounts,
    hold: BudgetHold,
    /// The worst case of the prompt.
    prompt: Amounts,
}

impl BudgetTerms {
    /// `balances`: those of the request's path, without its rate legs.
    pub(crate) fn new<'a>(
        request: &Request,
        worst_case: &WorstCase,
        route: &Route,
        balances: impl Iterator<Item = LineageRequest<'a>> + Clone,
    ) -> BudgetTerms {
        let budgets = balances.clone().filter(LineageRequest::is_finite_budget);
        let others = balances.filter(|balance| !balance.is_finite_budget());

        // Only what is spent shortens a request. For what others hold, it waits.
        let mut granted = amounts_at_full_rate(request, others.map(|balance| balance.lineage));
        for budget in budgets.clone() {
            let unit = budget.lineage.unit;
            if let Some((wanted, least)) = granted.get(unit).zip(request.minimum.get(unit)) {
                granted.set(unit, Some(wanted.min(saturate(budget.unspent())).max(least)));
            }
        }

        // A shortened request gets a maximum anyway.
        let is_shortened = granted != request.amounts_asked();
        let bound = |case: Amounts| {
            let case = if is_shortened { worst_case.prompt } else { case };
            granted.raised_to(&case.capped_at(&route.reservation_max))
        };
        let prompt = bound(worst_case.prompt);
        let capped = bound(worst_case.capped);
        let uncapped = bound(worst_case.uncapped);

        // The hold of the unchanged request. The smallest budget of each unit decides.
        let mut amounts = Amounts::NONE;
        for (unit, estimate) in granted.iter() {
            let of_unit = budgets.clone().filter(|budget| budget.lineage.unit == unit);
            let Some(unspent) = of_unit.map(|budget| saturate(budget.unspent())).min() else { continue };
            let least = prompt.get(unit).filter(|prompt| *prompt <= unspent).unwrap_or(estimate);
            amounts.set(unit, uncapped.get(unit).map(|most| most.min(unspent / 2).max(least)));
        }

        // After a burst has ended, the first of its waiters is alone. It leaves room for the others, if a maximum makes any.
        let leaves_room = worst_case.has_waited && amounts.capped_at(&capped) != amounts;
        let is_crowded = leaves_room
            || budgets.clone().any(|budget| {
                let own = amounts.get(budget.lineage.unit).unwrap_or(0);
                own > 0 && budget.held() > 0 && budget.held().plus(own.into()) > budget.unspent() / 2
            });
        if is_crowded {
            amounts = amounts.capped_at(&capped);
        }
        let needs_maximum = is_crowded && amounts.raised_to(&uncapped) != amounts;
        BudgetTerms { granted, hold: BudgetHold { amounts, needs_maximum }, prompt }
    }

    /// What must be available on a balance that is no rate leg. `None`: the request does not name its unit.
    pub(crate) fn amount_to_fit(&self, balance: &LineageRequest<'_>) -> Option<u64> {
        let unit = balance.lineage.unit;
        if !balance.is_finite_budget() {
            return self.granted.get(unit);
        }
        // All that is unspent is available only if nobody else holds anything.
        let unspent = saturate(balance.unspent());
        let must_be_alone = self.prompt.get(unit)? > unspent;
        self.hold.amounts.get(unit).map(|held| if must_be_alone { held.max(unspent) } else { held })
    }

    /// `None` if the request runs like one of known size.
    pub(crate) fn to_hold(&self) -> Option<BudgetHold> {
        let is_larger = self.hold.amounts.capped_at(&self.granted) != self.hold.amounts;
        (is_larger || self.hold.needs_maximum).then_some(self.hold)
    }
}
