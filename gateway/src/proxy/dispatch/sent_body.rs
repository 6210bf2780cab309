//! Fits the body, the prices and the hold of a round to the model that is sent. A degraded or shortened body, or another model of an
//! alias, can use far less than was admitted.

use std::sync::Arc;

use holdfast_client::admission::engine::Execution;
use holdfast_client::{Amounts, Unit};
use holdfast_proto::ledger::plan::Price;

use super::round::Round;
use crate::proxy::admit::RoutedRequest;
use crate::proxy::admit::worst_case::LargestSize;
use crate::proxy::request::prices::Prices;
use crate::proxy::usage::trail::Mark;
use crate::upstream::candidates::Candidate;

pub(super) fn fit_to_candidate(routed: &RoutedRequest, round: &mut Round, candidate: &Candidate) {
    take_prices(routed, round, candidate);
    fit_completion(routed, round, candidate);
    if round.may_use_less_than_held {
        round.tally.below_hold =
            round.tally.find_below_hold(&round.parsed, round.tally.price.as_deref(), &round.tally.prices);
    }
}

/// Takes the models that this candidate has for the request, with their prices.
fn take_prices(routed: &RoutedRequest, round: &mut Round, candidate: &Candidate) {
    round.tally.prices.upstreams = vec![candidate.upstream.config.name.clone()];
    // A batch has the models of its lines.
    if round.group.name.is_none() {
        return;
    }
    let Some(before) = round.parsed.model.as_ref() else { return };
    let model = candidate.model();
    if model != before.as_str() {
        round.tally.price = routed.incoming.policy.price(model).or(round.tally.price.take());
        round.parsed.model = model.parse().ok();
        round.tally.model.clone_from(&round.parsed.model);
    }
    round.tally.prices.others = list_further_prices(routed, candidate);
    // Without a price for each further model, the bill could not tell that the request lists some.
    round.tally.prices.is_final = round.tally.prices.others.len() == routed.models.further.len()
        && routed.incoming.policy.resolve(model).is_final;
}

/// Gives the body the maximum that this candidate accepts, and the attempt the estimate of that body.
fn fit_completion(routed: &RoutedRequest, round: &mut Round, candidate: &Candidate) {
    let form = round.parsed.form;
    if form.bound_fields().is_empty() {
        return;
    }
    round.body.is_for_substitute = routed.is_substitute(candidate);
    let mut completion = round.completion;
    if let Some(bound) = round.body.fit_bound(form, routed.find_output_max(candidate)) {
        completion = completion.min(bound.saturating_mul(round.parsed.estimate.choices));
        round.may_use_less_than_held = true;
        round.tally.trail.mark(Mark::Shortened);
    } else if !round.is_shortened {
        round.tally.trail.unmark(Mark::Shortened);
    }
    round.parsed.estimate.completion = completion;
    round.tally.estimate.completion = completion;
}

fn list_further_prices(routed: &RoutedRequest, candidate: &Candidate) -> Vec<(String, Arc<Price>)> {
    let policy = &routed.incoming.policy;
    let further = routed.models.further.iter().map(|name| candidate.upstream.config.model_for(name));
    further.filter_map(|model| Some((model.to_owned(), policy.price(model)?))).collect()
}

/// Lowers the hold to the most that the changed body may use, at `first` or at a later candidate of the round. Otherwise
/// the request would pay for the original body if this gateway is lost. `largest_size` is set if budgets hold the body's worst case.
pub(super) async fn lower_hold_to_body(
    routed: &RoutedRequest,
    round: &mut Round,
    execution: &mut Execution,
    first: &Candidate,
    largest_size: Option<LargestSize>,
) {
    let policy = &routed.incoming.policy;
    let find_prices = |candidate: &Candidate| {
        let price = policy.price(candidate.model()).or_else(|| round.tally.price.clone());
        let upstreams = vec![candidate.upstream.config.name.clone()];
        let prices = Prices {
            others: list_further_prices(routed, candidate),
            upstreams,
            ..round.tally.prices.clone()
        };
        (price, prices)
    };
    let below_hold_at = |candidate: &Candidate| {
        let (price, prices) = find_prices(candidate);
        round.tally.find_below_hold(&round.parsed, price.as_deref(), &prices)
    };
    let mut most = below_hold_at(first);
    for candidate in routed.candidates.in_group(&round.group) {
        most = raise_to(most, below_hold_at(candidate));
    }

    // The changed body may still be of unknown size.
    let mut on_budgets = Amounts::NONE;
    if let Some(size) = largest_size {
        on_budgets = most;
        for candidate in routed.candidates.in_group(&round.group).chain([first]) {
            let (price, prices) = find_prices(candidate);
            let worst_case =
                size.to_worst_case(&round.parsed, price.as_deref(), &prices, round.parsed.added_maximum);
            on_budgets = on_budgets.raised_to(&worst_case.uncapped);
        }
    }
    if let Some((rate_hold, tokens)) = round.rate_hold.as_mut().zip(most.get(Unit::Tokens)) {
        rate_hold.lower_to(tokens);
    }
    if !most.is_empty() {
        // If this fails, only a crash makes the request pay more.
        execution.lower_hold(&routed.services().admission, most, on_budgets).await;
    }
}

/// The larger amounts. An absent unit stands for the whole hold.
fn raise_to(mut amounts: Amounts, other: Amounts) -> Amounts {
    let before = amounts;
    for (unit, amount) in before.iter() {
        amounts.set(unit, other.get(unit).map(|other| other.max(amount)));
    }
    amounts
}
