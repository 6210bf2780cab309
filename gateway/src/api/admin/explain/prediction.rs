//! Predicts what this gateway would do with a request. On a route that it forwards, the request is treated as by the proxy. On
//! other routes it is treated as by the JSON API and Envoy's service, whose callers run the request themselves.

use std::sync::Arc;

use axum::http::StatusCode;
use holdfast_client::admission::engine::policy::{NamedRequest, Policy};
use holdfast_client::{ErrorReason, Failure, SentLabels, Unit, v1};
use holdfast_proto::figures::add_cost;
use holdfast_proto::json::explained_refusal;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::ModelName;

use crate::answer::{ErrorAnswer, check_model, format_for_message};
use crate::api::admin::call::Call;
use crate::api::admin::problem::Problem;
use crate::config::PathRule;
use crate::forecast::{
    QuotaTarget, Reserver, TokenForecast, describe_other_decision, forecast_first_turn, predict_rate_tokens,
};
use crate::llm::{DEFAULT_API, vertex};
use crate::upstream::candidates::{Candidate, Candidates, Group};
use crate::upstream::{RequestKind, RequestedModels, UpstreamAffinity, keep_allowed};

/// A request that is not made.
pub(in crate::api::admin) struct Trial<'a> {
    pub(in crate::api::admin) call: &'a Call,
    pub(in crate::api::admin) policy: &'a Policy,
    pub(in crate::api::admin) labels: SentLabels,
    /// How many of the request's tokens are input.
    pub(in crate::api::admin) prompt_tokens: u64,
    /// Whether lines and the quotas of providers count.
    pub(in crate::api::admin) asks_lines: bool,
}

pub(in crate::api::admin) struct Prediction {
    /// What the ledger would decide.
    pub(in crate::api::admin) answer: v1::ExplainResponse,
    /// Set if the gateway would refuse the model, and not ask the ledger.
    pub(super) model_refusal: Option<Failure>,
    /// A limit counts money, and the model has no price.
    pub(super) is_unpriced: bool,
    /// The request as the ledger got it, if its rates were asked for the likely amount.
    pub(super) likely_request: Option<NamedRequest>,
}

/// What the proxy does with a model on a route.
pub(super) enum Forwarding {
    /// It has no path for the route, or no upstream supports the API of such a path.
    NoRoute,
    NoUpstream,
    Refused(ErrorAnswer),
    /// In the order of the configuration.
    Candidates(Vec<Candidate>, PathRule),
}

impl Trial<'_> {
    /// `request` has the model that the caller would send. The ledger is asked also if the model is refused: it checks that the
    /// visitor may see this subject, and lists the limits.
    pub(in crate::api::admin) async fn predict(&self, request: Request) -> Result<Prediction, Problem> {
        let Some(model) = request.model.clone() else { return self.predict_unforwarded(request).await };
        let forwarded = self.add_region(&request);
        match self.find_candidates(&forwarded, &model) {
            Forwarding::NoRoute => self.predict_unforwarded(request).await,
            Forwarding::NoUpstream => {
                let prediction = self.predict_unforwarded(request).await?;
                let refusal = describe_missing_model(model.as_str(), &prediction);
                Ok(Prediction { model_refusal: Some(refusal), ..prediction })
            }
            Forwarding::Refused(error) => {
                let prediction = self.predict_unforwarded(forwarded).await?;
                Ok(Prediction { model_refusal: Some(convert_refusal(&error)), ..prediction })
            }
            Forwarding::Candidates(candidates, rule) => {
                self.predict_forwarded(forwarded, candidates, &rule).await
            }
        }
    }

    /// A forwarded request has the gateway's region by default.
    pub(super) fn add_region(&self, request: &Request) -> Request {
        let region = request.region.clone().or_else(|| self.call.api.config.region_name());
        Request { region, ..request.clone() }
    }

    /// A route may have paths of several APIs. The first path on which the caller can use the model counts.
    fn find_candidates(&self, request: &Request, name: &ModelName) -> Forwarding {
        let mut failure = Forwarding::NoRoute;
        for rule in self.list_paths(request) {
            match self.find_on_path(request, 0, name, &rule) {
                found @ Forwarding::Candidates(..) => return found,
                Forwarding::NoRoute => {}
                _ if matches!(failure, Forwarding::Refused(_)) => {}
                other => failure = other,
            }
        }
        failure
    }

    pub(super) fn list_paths(&self, request: &Request) -> impl Iterator<Item = PathRule> {
        let rules = self.call.api.config.forwarded().into_iter();
        rules.filter(|rule| rule.is_for_models() && rule.route == request.route.as_str())
    }

    /// `rank` is that of a [`Group`].
    pub(super) fn find_on_path(
        &self,
        request: &Request,
        rank: usize,
        name: &ModelName,
        rule: &PathRule,
    ) -> Forwarding {
        let group = Group::new(rank, Some(name.clone()));
        let name = name.as_str();
        let upstreams = Arc::clone(&self.call.api.upstreams.borrow());
        let api = rule.api().unwrap_or(DEFAULT_API);
        let affinity = UpstreamAffinity { fits_hosted: vertex::serves(&rule.path), ..Default::default() };
        let Ok(mut serving) = upstreams.for_model(api, name, affinity) else {
            let is_forwarded = upstreams.list_supporting(api, affinity).next().is_some();
            return if is_forwarded { Forwarding::NoUpstream } else { Forwarding::NoRoute };
        };
        let allowed = self.policy.allowed_models(request, &self.labels);
        let models = RequestedModels { policy: self.policy, request, name, further: &[] };
        match keep_allowed(&allowed, &mut serving, std::iter::once(name))
            .and_then(|()| models.name_each(serving))
        {
            Ok(named) => {
                let candidates = named
                    .into_iter()
                    .map(|(upstream, names)| Candidate::new(upstream, group.with_ledger_names(names)));
                Forwarding::Candidates(candidates.collect(), rule.clone())
            }
            Err(error) => Forwarding::Refused(error),
        }
    }

    /// Asks for one group of candidates after the other, as long as the proxy would go on after a refusal.
    async fn predict_forwarded(
        &self,
        request: Request,
        candidates: Vec<Candidate>,
        rule: &PathRule,
    ) -> Result<Prediction, Problem> {
        let mut candidates = order_candidates(candidates, &request, rule);
        // Embeddings and media have no completion that may be shorter than its maximum.
        let usual_completion =
            (!rule.form.bound_fields().is_empty()).then_some(self.call.api.config.requests.completion_tokens);
        while let Some(group) = candidates.choose_next().map(|next| next.group.clone()) {
            // One reservation covers the most expensive model of its group.
            let price = candidates
                .in_group(&group)
                .map(|candidate| self.policy.resolve(candidate.model()))
                .max_by_key(|resolved| (resolved.price.is_none(), resolved.price_sum()))
                .and_then(|resolved| resolved.price.clone());

            let mut named = NamedRequest::new(request.clone(), group.ledger_names.clone());
            let forecast = forecast_first_turn(&named, self.prompt_tokens, usual_completion);
            let lines = self.asks_lines.then(|| self.list_attempts(&named, &candidates, forecast));
            let counts_money = self.policy.counts_money(&named);
            if counts_money {
                add_cost(&mut named, price.as_deref(), self.prompt_tokens);
            }
            let is_unpriced = counts_money && price.is_none();
            let rate_tokens = predict_rate_tokens(self.policy, &named, self.prompt_tokens, usual_completion);
            let answer = self.ask_ledger(named.clone(), rate_tokens, lines).await?;
            let refusal = find_refusal(&answer);
            let is_frozen =
                refusal.as_ref().is_some_and(|refusal| refusal.reason == ErrorReason::RejectedFrozen);
            let is_refused = is_unpriced || is_frozen || (refusal.is_some() && answer.stop.is_none());
            if is_refused {
                candidates.skip_refused(&group, is_frozen && !is_unpriced);
            }
            if !is_refused || candidates.is_empty() {
                let likely_request = rate_tokens.and(Some(named));
                return Ok(Prediction { answer, model_refusal: None, is_unpriced, likely_request });
            }
        }
        Err(ErrorAnswer::failed().into())
    }

    fn list_attempts(
        &self,
        request: &NamedRequest,
        candidates: &Candidates,
        forecast: Option<TokenForecast>,
    ) -> v1::ExplainLines {
        let attempts = candidates.iter().map(|candidate| {
            let upstream = &candidate.upstream;
            let target = QuotaTarget { upstream: &upstream.config.name, model: candidate.model() };
            target
                .predict_attempt(self.policy, request, forecast)
                .filter(|_| !upstream.has_key_of(&request.tenant))
        });
        // No quota stops a tenant that has its own key at one of the providers.
        let attempts = attempts.collect::<Option<_>>().unwrap_or_default();
        v1::ExplainLines { attempts, is_complete: self.call.api.config.fallbacks.is_empty() }
    }

    async fn predict_unforwarded(&self, request: Request) -> Result<Prediction, Problem> {
        let mut request = NamedRequest::from(request);
        // Both checks need the caller's name of the model, which `complete_request` may replace.
        let checked = check_model(self.policy, &mut request.clone(), &self.labels);
        let lacks_price = request.model.as_ref().is_some_and(|requested| {
            let (_name, resolved) = self.policy.resolve_for_hold(requested.as_str());
            resolved.price.is_none()
        });
        self.policy.complete_request(&mut request, self.prompt_tokens);
        let is_unpriced = lacks_price && self.policy.counts_money(&request);
        let model_refusal = checked.err().as_ref().map(convert_refusal);
        let answer = self.ask_ledger(request, None, self.asks_lines.then(v1::ExplainLines::default)).await?;
        Ok(Prediction { answer, model_refusal, is_unpriced, likely_request: None })
    }

    /// A warning if a program, which holds plain tokens on rates, would get another decision than `forwarded`.
    pub(super) async fn check_program(
        &self,
        request: &NamedRequest,
        forwarded: &v1::ExplainResponse,
    ) -> Result<Option<String>, Problem> {
        let plain = self.ask_ledger(request.clone(), None, None).await?;
        Ok(describe_other_decision(self.policy, request, forwarded, Reserver::Program, &plain))
    }

    async fn ask_ledger(
        &self,
        request: NamedRequest,
        rate_tokens: Option<u64>,
        lines: Option<v1::ExplainLines>,
    ) -> Result<v1::ExplainResponse, Problem> {
        let client = self.call.client.with_labels(self.labels.clone()).with_other_names(&request.other_names);
        Ok(client.with_rate_tokens(rate_tokens).explain_with(&request.plain.into(), lines).await?)
    }
}

pub(super) fn order_candidates(candidates: Vec<Candidate>, request: &Request, rule: &PathRule) -> Candidates {
    let kind =
        RequestKind { tenant: request.tenant.clone(), path: rule.path.as_str().into(), runs_model: true };
    // A request of unknown size does not count as small.
    let tokens = request.amounts.get(Unit::Tokens).filter(|tokens| *tokens > 0).unwrap_or(u64::MAX);
    Candidates::for_prediction(candidates, kind, tokens)
}

/// `None`: the request would pass. A dry run (the shadow lane) refuses nothing.
pub(in crate::api::admin) fn find_refusal(answer: &v1::ExplainResponse) -> Option<Failure> {
    if answer.shadow {
        return None;
    }
    explained_refusal(answer)
}

fn convert_refusal(error: &ErrorAnswer) -> Failure {
    let is_denied = error.status() == StatusCode::FORBIDDEN;
    Failure::new(
        if is_denied { ErrorReason::Denied } else { ErrorReason::Invalid },
        error.detail().to_owned(),
    )
}

/// The same route may also be used by programs that call providers themselves. `unforwarded` is what they would get.
fn describe_missing_model(model: &str, unforwarded: &Prediction) -> Failure {
    let refusal = unforwarded.model_refusal.clone().or_else(|| find_refusal(&unforwarded.answer));
    let outcome =
        refusal.map_or_else(|| "admitted".to_owned(), |refusal| format!("refused: {}", refusal.message));
    let message = format!(
        "this gateway does not forward the request, since none of its upstreams has the model {:?} on this route. If your own program \
         or gateway calls the provider, and only reserves here, the request would be {outcome}",
        format_for_message(model)
    );
    Failure::new(ErrorReason::NotFound, message)
}
