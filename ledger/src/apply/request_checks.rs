//! The checks of a request that need no balance.

use crate::answer::{AMOUNT_UNITS_FIELD, Refusal};
use crate::apply::invalid;
use crate::command::{Request, Reserve};
use crate::plan::Route;
use crate::record::Lane;
use crate::unit::{Amounts, Unit};

pub(super) const ONLY_FOR_GATEWAYS: &str = "can be set only by a gateway, for a request that it runs itself";

/// Refuses `key_only`, `rate_tokens` and `worst_case` from all but a gateway. Nobody else could tell whether the receipt is for the same
/// request. A caller could pass its rates with a small number, or block shared budgets with a large one.
pub(crate) fn check_gateway_options(reserve: &Reserve) -> Result<(), Refusal> {
    let (options, by_gateway) = (reserve.options(), reserve.by_gateway);
    if options.key_only && !by_gateway {
        return Err(invalid("key_only", ONLY_FOR_GATEWAYS));
    }
    if options.rate_tokens.is_some() && !by_gateway {
        return Err(invalid("rate_tokens", ONLY_FOR_GATEWAYS));
    }
    if options.worst_case.is_some() && !by_gateway {
        return Err(invalid("worst_case", ONLY_FOR_GATEWAYS));
    }
    Ok(())
}

pub(crate) fn no_plan_refusal() -> Refusal {
    invalid("plan", "no plan is published yet")
}

pub(crate) fn no_route_refusal(request: &Request) -> Refusal {
    invalid("route", format!("no route of the active plan matches {:?}", request.route))
}

impl Route {
    /// Makes the checks of a reserve that need no book: amounts, minimum, hold TTL and `reservation_max`.
    ///
    /// # Errors
    /// The ledger would refuse the request as invalid.
    pub fn check_request(&self, request: &Request, lane: Lane) -> Result<Amounts, Refusal> {
        match lane {
            Lane::Enforced => check_request(request, self),
            Lane::Shadow => check_form(request, self),
        }
    }
}

/// Checks a request against its route. Returns the requested amounts, with defaults.
pub(crate) fn check_request(request: &Request, route: &Route) -> Result<Amounts, Refusal> {
    let amounts = check_form(request, route)?;
    match find_unit_over_reservation_max(&amounts, route) {
        Some(unit) => {
            let problem = format!("{unit} is over the largest single reservation of route {:?}", route.name);
            Err(invalid("amounts", problem))
        }
        None => Ok(amounts),
    }
}

/// The first unit of which a request asks for more than the route's `reservation_max`.
pub(crate) fn find_unit_over_reservation_max(amounts: &Amounts, route: &Route) -> Option<Unit> {
    let over =
        |(unit, amount): &(Unit, u64)| route.reservation_max.get(*unit).is_some_and(|most| *amount > most);
    amounts.iter().find(over).map(|(unit, _)| unit)
}

/// Like `check_request`, but accepts a request over the route's `reservation_max`.
pub(crate) fn check_form(request: &Request, route: &Route) -> Result<Amounts, Refusal> {
    let amounts = request.amounts_asked();
    if let Some((unit, _)) = amounts.iter().find(|(unit, amount)| *amount == 0 && *unit != Unit::Micros) {
        return Err(invalid(AMOUNT_UNITS_FIELD, format!("{unit} must be at least 1")));
    }
    check_minimum(&request.minimum, &amounts)?;
    match request.hold_ttl_ms {
        Some(0) => Err(invalid("hold_ttl_ms", "must be at least 1")),
        Some(ttl) if ttl > route.hold_ttl_ms_max => Err(invalid(
            "hold_ttl_ms",
            format!("is over the route's maximum of {} ms", route.hold_ttl_ms_max),
        )),
        _ => Ok(amounts),
    }
}

/// Checks that each minimum is of a requested unit, and not larger than the requested amount.
fn check_minimum(minimum: &Amounts, requested: &Amounts) -> Result<(), Refusal> {
    for (unit, least) in minimum.iter() {
        let problem = match requested.get(unit) {
            _ if least == 0 && unit != Unit::Micros => format!("{unit} must be at least 1"),
            None => format!("{unit} is not asked for"),
            Some(requested) if least > requested => format!("{unit} is over what is asked"),
            Some(_) => continue,
        };
        return Err(invalid("minimum", problem));
    }
    Ok(())
}
