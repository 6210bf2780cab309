//! Decides how much of a request its lineages grant. `judge.rs` has the rules for one amount on one lineage.

use crate::answer::{Refusal, Tier};
use crate::book::{Book, LineageRequest, NewLineages, Path, amounts_at_full_rate, cut_rate_tokens, judge};
use crate::capacity::{BudgetHold, ReserveOptions, WorstCase};
use crate::command::Request;
use crate::record::Lineage;
use crate::unit::Amounts;

/// What the limits give a request.
pub(crate) struct Granted {
    pub(crate) amounts: Amounts,
    pub(crate) tier: Tier,
    /// `None`: budgets hold `amounts` too.
    pub(crate) budget_hold: Option<BudgetHold>,
}

impl Book {
    /// What the path's rates hold, if they have an amount of their own.
    #[inline]
    pub(crate) fn find_rate_tokens(
        &self,
        path: &Path,
        request: &Request,
        options: &ReserveOptions,
        unopened: &NewLineages,
    ) -> Option<u64> {
        let rates = self.list_lineages(path, unopened).filter(|(leg, _)| leg.is_rate);
        cut_rate_tokens(request, options, rates.map(|(_, lineage)| lineage))
    }

    /// The path's lineages with the amount that is requested of each.
    pub(crate) fn list_lineage_requests<'a>(
        &'a self,
        path: &'a Path,
        amounts: &'a Amounts,
        rate_tokens: Option<u64>,
        unopened: &'a NewLineages,
    ) -> impl Iterator<Item = LineageRequest<'a>> + Clone {
        self.list_lineages(path, unopened).map(move |(leg, lineage)| LineageRequest {
            lineage,
            amount: leg.select_amount(amounts, rate_tokens),
            minimum: None,
            held_before: leg
                .row_index()
                .map_or(0, |row_index| self.held_on_earlier_accounts(row_index, lineage)),
        })
    }

    /// The amounts that are granted, and their tier. If there is a minimum, a limit refuses only if it cannot give that.
    pub(crate) fn grant(
        &self,
        path: &Path,
        requested: &Amounts,
        rate_tokens: Option<u64>,
        request: &Request,
        options: &ReserveOptions,
        unopened: &NewLineages,
    ) -> Result<Granted, Refusal> {
        if request.minimum.is_empty() {
            let tier = self.judge_path(path, requested, rate_tokens, unopened)?;
            return Ok(Granted { amounts: *requested, tier, budget_hold: None });
        }
        // A rate that holds `rate_tokens` holds the same whatever is granted, so it never reduces the grant.
        let reducing = self
            .list_lineages(path, unopened)
            .filter(|(leg, _)| !leg.is_rate || rate_tokens.is_none())
            .map(|(_, lineage)| lineage);
        let judge_grant = |granted: Amounts| {
            let requests = self.list_lineage_requests(path, &granted, rate_tokens, unopened);
            let with_minimum =
                requests.map(|one| LineageRequest { minimum: request.minimum.get(one.lineage.unit), ..one });
            Ok(Granted {
                amounts: granted,
                tier: self.judge_requests(path, with_minimum)?,
                budget_hold: None,
            })
        };
        // With this option, a momentary shortage of a rate limit does not reduce the grant.
        if options.full_rate {
            return judge_grant(amounts_at_full_rate(request, reducing));
        }
        self.judge_path(path, &request.amounts_least(), rate_tokens, unopened)?;
        let granted = most_that_fits(requested, &request.minimum, reducing);
        judge_grant(granted)
    }

    /// As [`Book::grant`], for a request of unknown size.
    pub(crate) fn grant_worst_case(
        &self,
        path: &Path,
        worst_case: &WorstCase,
        rate_tokens: Option<u64>,
        request: &Request,
        unopened: &NewLineages,
    ) -> Result<Granted, Refusal> {
        let (route, _) = self.find_route_terms(path, request)?;
        let requested = request.amounts_asked();
        let balances = self.list_lineage_requests(path, &requested, rate_tokens, unopened);
        let is_rate_leg =
            self.list_lineages(path, unopened).map(|(leg, _)| leg.is_rate && rate_tokens.is_some());
        let balances = balances.zip(is_rate_leg);
        let without_rates =
            balances.clone().filter(|(_, is_rate_leg)| !is_rate_leg).map(|(balance, _)| balance);
        let terms = self.compute_budget_terms(request, worst_case, route, without_rates);

        // A worst case is rare, so the tier follows the estimate.
        let least = request.amounts_least();
        let requests = balances.map(|(balance, is_rate_leg)| LineageRequest {
            amount: if is_rate_leg { balance.amount } else { terms.amount_to_fit(&balance) },
            minimum: least.get(balance.lineage.unit),
            ..balance
        });
        let tier = self.judge_requests(path, requests)?;
        Ok(Granted { amounts: terms.granted, tier, budget_hold: terms.to_hold() })
    }

    pub(crate) fn judge_path(
        &self,
        path: &Path,
        amounts: &Amounts,
        rate_tokens: Option<u64>,
        unopened: &NewLineages,
    ) -> Result<Tier, Refusal> {
        self.judge_requests(path, self.list_lineage_requests(path, amounts, rate_tokens, unopened))
    }

    fn judge_requests<'a>(
        &self,
        path: &Path,
        requests: impl Iterator<Item = LineageRequest<'a>> + Clone,
    ) -> Result<Tier, Refusal> {
        judge(requests, self.find_freeze_for_path(path), self.header.clock_ms, &self.header, &self.calendars)
    }
}

/// For each unit with a minimum, the smallest amount available on any of the lineages, up to the requested amount. The caller
/// has checked that the minimum fits.
fn most_that_fits<'a>(
    requested: &Amounts,
    minimum: &Amounts,
    lineages: impl Iterator<Item = &'a Lineage>,
) -> Amounts {
    let mut granted = *requested;
    for lineage in lineages.filter(|lineage| minimum.get(lineage.unit).is_some()) {
        let fitting = granted.get(lineage.unit).map(|wanted| lineage.clamp_to_available(wanted));
        granted.set(lineage.unit, fitting);
    }
    granted
}
