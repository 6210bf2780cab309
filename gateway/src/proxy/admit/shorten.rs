//! Handles a request that may need more tokens or money than its caller has left. If the request accepts a shorter
//! answer, the gateway lowers its token limit to the granted amount. Otherwise the refusal says how large the request
//! is, and how much is left.

use axum::http::request::Parts;
use holdfast_client::admission::engine::Refusal;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::{Amounts, Unit};
use holdfast_proto::ledger::answer::{Reason, Rejection};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::Limit;
use holdfast_proto::money::short_decimal;

use super::rates::RateAmount;
use super::reserve::{AdmittedRequest, GroupRequest};
use crate::answer::{Agent, ErrorAnswer};
use crate::limits::AGENT_TOKENS_MIN;
use crate::llm::{LinkedPrompt, bound_completion};
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::services::Services;

/// Whether the provider accepts a limit on the completion at this path. A compaction and a decision have none.
pub(super) fn takes_bound(path: &str) -> bool {
    !["/responses/compact", "/decisions"].iter().any(|ending| path.ends_with(ending))
}

/// Sets the shortest completion that a request accepts. The first that says one decides: its header, its route, its path, or the
/// default for agents.
pub(super) fn set_min_completion(
    parsed: &mut ParsedRequest,
    head: &Parts,
    path_min_tokens: u64,
    policy: &Policy,
    request: &Request,
) {
    let of_route = policy.route_for(request).and_then(|route| route.min_tokens);
    let of_path = Some(path_min_tokens).filter(|least| *least > 0);
    let least = of_route.or(of_path).or_else(|| Agent::from_headers(&head.headers).map(|_| AGENT_TOKENS_MIN));
    parsed.take_at_least(least.unwrap_or(0));
    if !takes_bound(head.uri.path()) {
        parsed.least = None;
    }
}

impl AdmittedRequest {
    /// What the ledger has granted, if that is less than the request has asked for.
    pub(super) fn find_lowered_grant(&self) -> Option<Amounts> {
        let asked = self.own.request.amounts;
        self.grant.granted().filter(|granted| asked.capped_at(granted) != asked)
    }

    /// If fewer tokens were granted than the request asks for, shortens the completion to them, and returns them.
    pub(crate) fn shorten_to_grant(&mut self) -> Result<Option<u64>, ErrorAnswer> {
        let granted = self.find_lowered_grant();
        let GroupRequest { parsed, price, .. } = &mut self.own;
        let most = granted.and_then(|granted| parsed.granted_completion_tokens(granted, price.as_deref()));
        let Some((most, body)) = most.zip(parsed.body.as_mut()) else { return Ok(None) };
        bound_completion(parsed.form, body, most)?;
        Ok(Some(most))
    }
}

/// The answer to a refused admission. If a smaller request could be admitted, it says how large this one is.
pub(super) fn explain_refusal(
    services: &Services,
    refusal: Refusal,
    group_request: &GroupRequest,
    rate_amount: Option<RateAmount>,
) -> ErrorAnswer {
    let GroupRequest { request, parsed, price, .. } = group_request;
    let price = price.as_deref();
    let policy = services.admission.policy();
    let Refusal::Limit(failure) = refusal else {
        let exceeded_max = policy
            .as_ref()
            .and_then(|policy| Some(policy.route_for(request)?.reservation_max))
            .filter(|most| {
                matches!(refusal, Refusal::Invalid(_)) && request.amounts.capped_at(most) != request.amounts
            });
        let error = ErrorAnswer::from_refusal(refusal, request, policy);
        return match exceeded_max {
            Some(most) => error.with_help(&parsed.size_help(most, price)),
            None => error,
        };
    };
    let help_of_rate = match (&failure.facts.rejection, &policy, rate_amount) {
        (Some(rejection), Some(policy), Some(amount)) => rate_help(rejection, policy, amount),
        _ => None,
    };
    let refusing_limit = failure.facts.rejection.as_ref().and_then(|no| policy.as_ref()?.limit(&no.limit));
    let is_by_budget = refusing_limit.is_some_and(Limit::is_budget);
    let mut error = ErrorAnswer::from_limit_refusal(failure, request, policy.clone(), rate_amount.is_some());
    if let Some(help) = help_of_rate {
        return error.with_help(&help);
    }
    if group_request.worst_case.is_some() && error.refusal_reason() == Some(Reason::Held) && is_by_budget {
        return error.with_help(&worst_case_help(parsed));
    }
    let Some(remaining) = error.remaining() else { return error };
    let of_money = policy.filter(|_| error.unit() == Some(Unit::Micros));
    if let Some(help) = of_money.and_then(|policy| money_help(request, remaining, &policy)) {
        error = error.with_help(&help);
        if let Some(advice) = parsed.prices.advise_on_guess(parsed.model.as_ref(), price) {
            error = error.with_help(&format!("the price of this model is a guess, so {advice}"));
        }
    }
    error.with_help(&parsed.size_help(remaining, price))
}

/// Why a request of unknown size needs more of a budget than it will probably use, as text for the caller.
fn worst_case_help(parsed: &ParsedRequest) -> String {
    match (&parsed.linked, parsed.form.bound_fields().last()) {
        (LinkedPrompt::Nothing | LinkedPrompt::Tokens(_), Some(field)) if !parsed.is_bounded => {
            format!("the request names no {field}, so it needs room for a long answer; send {field} with the length that you need")
        }
        (LinkedPrompt::Tokens(tokens), _) => {
            format!("the request needs room for the {tokens} tokens of the stored answer that it continues")
        }
        _ => "the request links to a document or a conversation, so it needs room for the model's longest prompt; with the content in \
              the request, it needs less"
            .to_owned(),
    }
}

/// What a rate was asked for, as text for the caller. `None` if no rate has refused. A lower maximum would rarely change that amount.
fn rate_help(rejection: &Rejection, policy: &Policy, amount: RateAmount) -> Option<String> {
    if !policy.limit(&rejection.limit)?.is_rate() {
        return None;
    }
    let tokens = amount.tokens;
    Some(match rejection.reason {
        Reason::Frozen => return None,
        // The ledger cuts the amount to the burst, so the burst is 0.
        Reason::NeverFits => "this rate is 0, so no request fits it".to_owned(),
        _ if amount.is_raised => format!(
            "the request counts with its whole estimate of {tokens} tokens, since many requests of its user or tenant are running"
        ),
        _ => format!("the request is likely to need {tokens} tokens of this rate"),
    })
}

/// What a refused request may cost and what is left, as text for the caller. `None` if the plan has no currency.
fn money_help(request: &Request, remaining: Amounts, policy: &Policy) -> Option<String> {
    let currency = policy.plan().currency.as_deref()?;
    let most = short_decimal(request.amounts.get(Unit::Micros)?);
    let mut help = format!("the request may cost {most} {currency}");
    if let Some(least) = request.minimum.get(Unit::Micros).filter(|least| short_decimal(*least) != most) {
        help.push_str(&format!(", or {} {currency} with its shortest answer", short_decimal(least)));
    }
    if let Some(left) = remaining.get(Unit::Micros) {
        help.push_str(&format!(", and {} {currency} are left", short_decimal(left)));
    }
    Some(help)
}

#[cfg(test)]
mod tests {
    #[test]
    fn money_is_shown_exactly() {
        assert_eq!(
            [0, 10, 2_620_000, 1_500_000].map(super::short_decimal),
            ["0.00", "0.00001", "2.62", "1.50"]
        );
    }
}
