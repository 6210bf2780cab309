//! What [rates](crate::plan::Limit::is_rate) hold and book if a gateway sends `rate_tokens`. A budget must hold the worst
//! case, but a rate that did so would refuse requests while it is nearly idle. So a rate holds what is likely, and its
//! debt covers the error.
//!
//! A *rate leg* is a leg that holds this number. The reservation remembers which legs these are, because a later plan
//! may change the limit.

use crate::answer::{Hold, LegReceipt};
use crate::book::reservations::judge::max_single_amount;
use crate::book::{Book, BookReservation, Legs};
use crate::capacity::ReserveOptions;
use crate::command::Request;
use crate::record::{Leg, Lineage};
use crate::unit::{Amounts, Unit, saturate};

/// What each of a request's `rates` holds. `None`: the request has no rate legs.
#[inline]
pub(crate) fn cut_rate_tokens<'a>(
    request: &Request,
    options: &ReserveOptions,
    rates: impl Iterator<Item = &'a Lineage>,
) -> Option<u64> {
    let wanted = options.rate_tokens?;
    request.amounts.get(Unit::Tokens)?;
    let burst_min = rates.map(max_single_amount).min()?;
    // An amount of 0 would pass a rate of 0, which must admit nothing.
    Some(wanted.min(saturate(burst_min)).max(1))
}

/// What a rate leg books. `reported`: the settlement's `rate_tokens`. Without them, it books no more than it has `held`,
/// because the rate may count far fewer tokens than the bill does.
pub(crate) fn compute_rate_usage(held: u64, actual: &Amounts, reported: Option<u64>) -> u64 {
    reported.unwrap_or_else(|| actual.get(Unit::Tokens).unwrap_or(0).min(held))
}

impl Hold {
    #[inline]
    pub(crate) fn is_rate_leg(&self, leg: &Leg) -> bool {
        !self.rate_lineages.is_empty() && self.rate_lineages.contains(&leg.lineage)
    }

    pub(crate) fn remove_rate_legs(&self, legs: &mut Legs) {
        if !self.rate_lineages.is_empty() {
            legs.retain(|leg| !self.is_rate_leg(leg));
        }
    }
}

impl BookReservation {
    /// The legs that book the usage of the bill, each with its entry in the hold. Only they can be breached or disputed.
    #[inline]
    pub(crate) fn each_leg_but_rates(&self) -> impl Iterator<Item = (Leg, &LegReceipt)> {
        self.each_leg().zip(&self.hold.legs).filter(|(leg, _)| !self.hold.is_rate_leg(leg))
    }
}

impl Book {
    /// Ends the rate legs among `legs`, whose lineages were touched, and removes them from the list. Returns the largest
    /// remaining debt.
    #[inline]
    pub(crate) fn end_rate_legs(
        &mut self,
        row: &BookReservation,
        legs: &mut Legs,
        actual: &Amounts,
        reported: Option<u64>,
    ) -> Option<u64> {
        if row.hold.rate_lineages.is_empty() {
            return None;
        }
        let rate_legs: Legs = legs.iter().filter(|leg| row.hold.is_rate_leg(leg)).copied().collect();
        row.hold.remove_rate_legs(legs);
        let used = Amounts::NONE.with(Unit::Tokens, compute_rate_usage(row.rate_tokens, actual, reported));
        self.end_legs(row.id, &rate_legs, &used).get(Unit::Tokens)
    }
}
