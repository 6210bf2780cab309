//! Decides what budgets hold for a request of unknown size, so that it cannot overspend them.
//!
//! The true worst case is often larger than a whole budget, and almost never happens. So there is a compromise:
//!
//! - A request holds its worst case, but at most half of any budget's *unspent* amount: what is available or held. The other half
//!   stays for other requests.
//! - It may run unchanged if, on each budget, it is alone or all holds stay within that half. Otherwise it gets a maximum, and holds that.
//! - A prompt cannot be cut. If the longest prompt costs more than a budget has available, the request runs unchanged and holds half of
//!   that. It waits only while another request on that budget may exceed its hold. So small requests cannot keep it waiting for ever.
//!
//! So on each budget, at most one running request can use more than it holds.

use crate::book::reservations::judge::max_single_amount;
use crate::book::{Book, LineageRequest, amounts_at_full_rate};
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

    fn available(&self) -> u64 {
        saturate(self.lineage.current.columns.available.min(self.unspent()))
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
    /// The worst case of the prompt, if the request must wait until that fits.
    awaited_prompt: Option<Amounts>,
}

impl Book {
    /// `balances`: those of the request's path, without its rate legs.
    pub(crate) fn compute_budget_terms<'a>(
        &self,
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

        // A shortened request gets a maximum anyway. But if only money is short, a cheaper model may write all its tokens.
        let asked = request.amounts_asked();
        let keeps_tokens =
            !route.degrade.heavy.models.is_empty() && granted.get(Unit::Tokens) == asked.get(Unit::Tokens);
        let bound = |case: Amounts| {
            let mut most = if granted == asked { case } else { worst_case.prompt };
            if keeps_tokens {
                most.set(Unit::Tokens, case.get(Unit::Tokens));
            }
            granted.raised_to(&most.capped_at(&route.reservation_max))
        };
        let prompt = bound(worst_case.prompt);
        let capped = bound(worst_case.capped);
        let uncapped = bound(worst_case.uncapped);

        // The hold of the unchanged request. The smallest budget of each unit decides.
        let mut amounts = Amounts::NONE;
        for (unit, estimate) in granted.iter() {
            let of_unit = budgets.clone().filter(|budget| budget.lineage.unit == unit);
            let Some(unspent) = of_unit.clone().map(|budget| saturate(budget.unspent())).min() else {
                continue;
            };
            let available = of_unit.map(|budget| budget.available()).fold(unspent, u64::min);
            let amount = match prompt.get(unit).zip(uncapped.get(unit)) {
                Some((prompt, most)) if prompt <= available || prompt == estimate => {
                    most.min(unspent / 2).max(prompt)
                }
                _ => estimate.max(available / 2),
            };
            amounts.set(unit, Some(amount));
        }
        let covers = |amounts: Amounts, case: &Amounts| amounts.raised_to(case) == amounts;

        if !covers(amounts, &prompt) {
            let must_wait = budgets.clone().any(|budget| {
                let wanted = prompt.get(budget.lineage.unit).unwrap_or(0).min(saturate(budget.unspent()));
                wanted > budget.available() && self.has_hold_that_may_be_exceeded(budget.lineage)
            });
            let hold = BudgetHold { amounts, needs_maximum: false, may_be_exceeded: true };
            return BudgetTerms { granted, hold, awaited_prompt: must_wait.then_some(prompt) };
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
        let is_short = !covers(amounts, &uncapped);
        let hold = BudgetHold {
            amounts,
            needs_maximum: is_short && is_crowded,
            may_be_exceeded: is_short && !is_crowded,
        };
        BudgetTerms { granted, hold, awaited_prompt: None }
    }

    fn has_hold_that_may_be_exceeded(&self, budget: &Lineage) -> bool {
        let row_index = self.derived.find_lineage(&self.lineages, budget.key.as_ref().into());
        row_index.is_some_and(|row_index| self.derived.sums.may_be_exceeded(row_index))
    }
}

impl BudgetTerms {
    /// What must be available on a balance that is no rate leg. `None`: the request does not name its unit.
    pub(crate) fn amount_to_fit(&self, balance: &LineageRequest<'_>) -> Option<u64> {
        let unit = balance.lineage.unit;
        if !balance.is_finite_budget() {
            return self.granted.get(unit);
        }
        let awaited = self.awaited_prompt.and_then(|prompt| prompt.get(unit)).unwrap_or(0);
        Some(self.hold.amounts.get(unit)?.max(awaited.min(saturate(balance.unspent()))))
    }

    /// `None` if the request runs like one of known size.
    pub(crate) fn to_hold(&self) -> Option<BudgetHold> {
        let is_larger = self.hold.amounts.capped_at(&self.granted) != self.hold.amounts;
        (is_larger || self.hold.needs_maximum || self.hold.may_be_exceeded).then_some(self.hold)
    }
}
