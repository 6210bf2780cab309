//! Warns if a route of a plan has a maximum that is so small that almost no request fits it, or if a number
//! seems to lack its unit.

use holdfast_proto::ledger::plan::{Limit, PlanError};
use holdfast_proto::ledger::unit::Unit;

use super::Review;

/// A shorter hold may end before its caller has the receipt.
const HOLD_TTL_MS_LEAST: u64 = 100;

/// Less money than this, in millionths, is probably a number without its currency: it is under a hundredth.
const MICROS_LEAST: u64 = 10_000;

/// A chat with one empty message is estimated at more tokens than this.
const TOKENS_LEAST: u64 = 4;

impl Review {
    pub(super) fn check_small_maxima(&self, route_index: usize) -> Vec<PlanError> {
        let mut warnings = Vec::new();
        self.warn_of_tiny_amounts(route_index, &mut warnings);
        self.warn_of_low_execution_max(route_index, &mut warnings);
        self.warn_of_short_hold(route_index, &mut warnings);
        warnings
    }

    /// `per: 60` is rarely meant as 60 ms. Whole seconds, such as 60000, are.
    pub(super) fn check_bare_interval(&self, limit: &Limit) -> Option<PlanError> {
        let keys = ["limits", limit.id.as_str(), "bucket", "per"];
        let node = keys.iter().try_fold(&self.root, |node, key| Some(&node.entry(key)?.node))?;
        let number: u64 = node.scalar()?.replace('_', "").parse().ok()?;
        let problem = format!(
            "is {number} ms, because a duration without a unit is in milliseconds; write {number}s or {number}ms"
        );
        (!number.is_multiple_of(1_000)).then(|| self.make_limit_error(limit, &keys[2..], problem))
    }

    fn warn_of_tiny_amounts(&self, route_index: usize, warnings: &mut Vec<PlanError>) {
        let route = &self.plan.routes[route_index];
        // For each maximum: its key path in the route, its amounts, and what happens to a larger request.
        let mut maxima = vec![
            (vec!["reservation_max"], &route.reservation_max, "every larger request is invalid"),
            (vec!["execution_max"], &route.execution_max, "every larger request freezes its subject"),
        ];
        if let Some(emergency) = &route.emergency {
            let effect = "no larger request fits into a shard";
            maxima.push((vec!["emergency", "per_gateway_max"], &emergency.per_gateway_max, effect));
            maxima.push((vec!["emergency", "total_max"], &emergency.total_max, effect));
            maxima.push((vec!["emergency", "per_user_max"], &emergency.per_user_max, effect));
        }
        for (keys, amounts, effect) in maxima {
            if let Some(most) = amounts.get(Unit::Tokens).filter(|most| *most < TOKENS_LEAST) {
                warnings.push(self.make_route_error(
                    route_index,
                    &keys,
                    format!("allows only {most} tokens: {effect}"),
                ));
            }
            if let Some(most) = amounts.get(Unit::Micros).filter(|most| *most < MICROS_LEAST) {
                let currency = self.plan.currency.as_deref().unwrap_or("of the currency");
                let problem = format!(
                    "allows only 0.{most:06} {currency}: {effect}. Money without a currency is in millionths"
                );
                warnings.push(self.make_route_error(route_index, &keys, problem));
            }
        }
    }

    fn warn_of_low_execution_max(&self, route_index: usize, warnings: &mut Vec<PlanError>) {
        let route = &self.plan.routes[route_index];
        for (unit, cap) in route.execution_max.iter() {
            if let Some(most) = route.reservation_max.get(unit).filter(|most| *most > cap) {
                let problem = format!(
                    "is {cap} {unit}, less than reservation_max with {most}: a request that uses what it has reserved can freeze \
                     its subject"
                );
                warnings.push(self.make_route_error(route_index, &["execution_max"], problem));
            }
        }
    }

    fn warn_of_short_hold(&self, route_index: usize, warnings: &mut Vec<PlanError>) {
        let route = &self.plan.routes[route_index];
        if route.hold_ttl_ms < HOLD_TTL_MS_LEAST {
            let problem = format!(
                "is only {} ms: a reservation can expire before it is started. A duration without a unit is in milliseconds",
                route.hold_ttl_ms
            );
            let key = if route.hold_ttl_ms_max == route.hold_ttl_ms { "hold_ttl_max" } else { "hold_ttl" };
            warnings.push(self.make_route_error(route_index, &[key], problem));
        }
    }
}
