//! Predicts what this gateway would do with a request. On a route that it forwards, the request is treated as by the proxy. On
//! other routes it is treated as by the JSON API and Envoy's service, whose callers run the request themselves.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::http::StatusCode;
use holdfast_client::admission::engine::Admission;
use holdfast_client::{CallError, ErrorReason, Failure, Unit, v1};
use holdfast_proto::figures::add_cost_at;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::ModelName;

use super::spent::SpentMoney;
use super::{Prediction, Trial, find_refusal};
use crate::answer::{ErrorAnswer, check_model, format_for_message};
use crate::config::{GatewayConfig, PathRule};
use crate::forecast::{QuotaTarget, TokenForecast, forecast_first_turn, predict_rate_tokens};
use crate::llm::{DEFAULT_API, vertex};
use crate::upstream::candidates::{Candidate, Candidates, Group};
use crate::upstream::{RequestKind, RequestedModels, Upstream, UpstreamAffinity, Upstreams, keep_allowed};

/// What a gateway knows beyond the plan.
pub struct Site<'a> {
    pub(crate) config: &'a GatewayConfig,
    pub(crate) upstreams: Arc<Upstreams>,
    pub(crate) admission: &'a Admission,
}

impl Site<'_> {
    /// A forwarded request has the gateway's region by default.
    pub(super) fn add_region(&self, request: &Request) -> Request {
        let region = request.region.clone().or_else(|| self.config.region_name());
        Request { region, ..request.clone() }
    }

    /// A route may have paths of several APIs.
    pub(super) fn list_paths(&self, request: &Request) -> impl Iterator<Item = PathRule> {
        let rules = self.config.forwarded().into_iter();
        rules.filter(|rule| rule.is_for_models() && rule.route == request.route.as_str())
    }
}

/// The upstreams to which one path sends a model, and what would become of the request there.
struct Way {
    path: String,
    upstreams: Vec<String>,
    prediction: Prediction,
}

/// What the proxy does with a model on a path.
pub(super) enum Forwarding {
    /// No upstream supports the API of the path.
    NoApi,
    NoUpstream,
    Refused(ErrorAnswer),
    /// In the order of the configuration.
    Candidates(Vec<Candidate>),
}

impl Trial<'_> {
    pub(super) async fn predict_at_gateway(
        &self,
        site: &Site<'_>,
        request: Request,
    ) -> Result<Prediction, CallError> {
        let Some(model) = request.model.clone() else { return self.predict_unforwarded(request).await };
        let forwarded = site.add_region(&request);
        let mut ways: Vec<Way> = Vec::new();
        let mut first_refusal: Option<ErrorAnswer> = None;
        let mut lacks_upstream = false;
        for rule in site.list_paths(&forwarded) {
            match self.find_on_path(site, &forwarded, 0, &model, &rule) {
                Forwarding::NoApi => {}
                Forwarding::NoUpstream => lacks_upstream = true,
                Forwarding::Refused(error) => first_refusal = first_refusal.or(Some(error)),
                Forwarding::Candidates(candidates) => {
                    let upstreams =
                        Vec::from_iter(candidates.iter().map(|one| one.upstream.config.name.clone()));
                    let is_new = ways.iter().all(|way| self.is_thorough && way.upstreams != upstreams);
                    if is_new
                        && let Some(prediction) =
                            self.predict_forwarded(site, &forwarded, candidates, &rule).await?
                    {
                        ways.push(Way { path: rule.path, upstreams, prediction });
                    }
                }
            }
        }
        if let Some(chosen) = self.choose_way(ways).await {
            return Ok(chosen);
        }
        if let Some(error) = first_refusal {
            let prediction = self.predict_unforwarded(forwarded).await?;
            return Ok(Prediction { model_refusal: Some(convert_refusal(&error)), ..prediction });
        }
        let mut prediction = self.predict_unforwarded(request).await?;
        if lacks_upstream {
            prediction.model_refusal = Some(describe_missing_model(model.as_str(), &prediction));
        }
        Ok(prediction)
    }

    /// The prediction of the worst way that is in use. It warns of such a way with a better outcome.
    async fn choose_way(&self, mut ways: Vec<Way>) -> Option<Prediction> {
        ways.sort_by_key(|way| Reverse(way.prediction.outcome()));
        if ways.first()?.prediction.outcome() != ways.last()?.prediction.outcome() {
            let answering = self.find_answering_upstreams(&ways.last()?.prediction.request).await;
            let is_in_use = |way: &Way| way.upstreams.iter().any(|name| answering.contains(name));
            if ways.iter().any(is_in_use) {
                ways.retain(is_in_use);
            }
        }
        let mut ways = ways.into_iter();
        let Way { path, prediction: mut worst, .. } = ways.next()?;
        if let Some(other) = ways.find(|way| way.prediction.outcome() != worst.outcome()) {
            worst.warnings.push(format!(
                "this decision is for requests to {path}. One to {} has other upstreams, and would {}",
                other.path,
                other.prediction.describe()
            ));
        }
        Some(worst)
    }

    /// `rank` is that of a [`Group`].
    pub(super) fn find_on_path(
        &self,
        site: &Site<'_>,
        request: &Request,
        rank: usize,
        name: &ModelName,
        rule: &PathRule,
    ) -> Forwarding {
        let group = Group::new(rank, Some(name.clone()));
        let name = name.as_str();
        let upstreams = &site.upstreams;
        let api = rule.api().unwrap_or(DEFAULT_API);
        let affinity = UpstreamAffinity { fits_hosted: vertex::serves(&rule.path), ..Default::default() };
        let Ok(mut serving) = upstreams.for_model(api, name, affinity) else {
            let is_forwarded = upstreams.list_supporting(api, affinity).next().is_some();
            return if is_forwarded { Forwarding::NoUpstream } else { Forwarding::NoApi };
        };
        let allowed = self.policy.allowed_models(request);
        let models = RequestedModels { policy: self.policy, request, name, further: &[] };
        match keep_allowed(&allowed, &mut serving, std::iter::once(name))
            .and_then(|()| models.name_each(serving))
        {
            Ok(named) => {
                let candidates = named
                    .into_iter()
                    .map(|(upstream, names)| Candidate::new(upstream, group.with_ledger_names(names)));
                Forwarding::Candidates(candidates.collect())
            }
            Err(error) => Forwarding::Refused(error),
        }
    }

    /// Asks for one group of candidates after the other, as long as the proxy would go on after a refusal. `None` if there is none.
    async fn predict_forwarded(
        &self,
        site: &Site<'_>,
        request: &Request,
        candidates: Vec<Candidate>,
        rule: &PathRule,
    ) -> Result<Option<Prediction>, CallError> {
        let mut candidates = order_candidates(candidates, request, rule);
        while let Some(group) = candidates.choose_next().map(|next| next.group.clone()) {
            let mut prediction = self.predict_group(site, request, &candidates, &group, rule).await?;
            if let Some(degraded) =
                self.predict_degraded(site, &prediction, &mut candidates, &group, rule).await?
            {
                prediction = degraded;
            }
            let Prediction { answer, is_unpriced, .. } = &prediction;
            let is_unpriced = *is_unpriced;
            let refusal = find_refusal(answer);
            let is_frozen =
                refusal.as_ref().is_some_and(|refusal| refusal.reason == ErrorReason::RejectedFrozen);
            let is_refused = is_unpriced || is_frozen || (refusal.is_some() && answer.stop.is_none());
            if is_refused {
                candidates.skip_refused(&group, is_frozen && !is_unpriced);
            }
            if !is_refused || candidates.is_empty() {
                return Ok(Some(prediction));
            }
        }
        Ok(None)
    }

    /// Asks for one reservation.
    async fn predict_group(
        &self,
        site: &Site<'_>,
        request: &Request,
        candidates: &Candidates,
        group: &Group,
        rule: &PathRule,
    ) -> Result<Prediction, CallError> {
        // Embeddings and media have no completion that may be shorter than its maximum.
        let usual_completion =
            (!rule.form.bound_fields().is_empty()).then_some(site.config.requests.completion_tokens);
        // One reservation covers the most expensive model of its group.
        let price = candidates
            .in_group(group)
            .map(|candidate| self.policy.resolve(candidate.model()))
            .max_by_key(|resolved| (resolved.price.is_none(), resolved.price_sum()))
            .and_then(|resolved| resolved.price.clone());

        let mut named = group.ledger_names.clone().give_to(request.clone());
        let forecast = forecast_first_turn(&named, self.prompt_tokens, usual_completion);
        let lines = self.list_attempts(site, &named, candidates, forecast);
        let counts_money = self.policy.counts_money(&named);
        if counts_money {
            let upstreams =
                candidates.in_group(group).map(|candidate| candidate.upstream.config.name.clone());
            add_cost_at(&mut named, price.as_deref(), self.prompt_tokens, &Vec::from_iter(upstreams));
        }
        let is_unpriced = counts_money && price.is_none();
        let rate_tokens = predict_rate_tokens(self.policy, &named, self.prompt_tokens, usual_completion);
        let answer = self.ask_ledger(&named, rate_tokens, Some(lines)).await?;
        Ok(Prediction { is_unpriced, rate_tokens, ..Prediction::new(answer, named) })
    }

    /// Asks for the second reservation that follows if only spent money has refused the first. `None`: none follows.
    async fn predict_degraded(
        &self,
        site: &Site<'_>,
        first: &Prediction,
        candidates: &mut Candidates,
        group: &Group,
        rule: &PathRule,
    ) -> Result<Option<Prediction>, CallError> {
        let Some(spent) = SpentMoney::find(self, first).filter(|_| rule.runs_anywhere()) else {
            return Ok(None);
        };
        let models = candidates.in_group(group).map(Candidate::model);
        let mut cheaper = self.policy.find_cheaper_model(spent.rewrite, models);
        let upstreams = cheaper
            .map_or_else(Vec::new, |name| self.list_upstreams_of_cheaper(site, &first.request, name, rule));
        if upstreams.is_empty() {
            cheaper = None;
        } else {
            candidates.replace(group, upstreams, cheaper);
        }
        if cheaper.is_none() && !spent.is_shorter {
            return Ok(None);
        }
        let second = self.predict_group(site, &spent.request, candidates, group, rule).await?;
        Ok(Some(spent.describe(second, cheaper)))
    }

    fn list_upstreams_of_cheaper(
        &self,
        site: &Site<'_>,
        request: &Request,
        name: &ModelName,
        rule: &PathRule,
    ) -> Vec<Arc<Upstream>> {
        let Forwarding::Candidates(candidates) = self.find_on_path(site, request, 0, name, rule) else {
            return Vec::new();
        };
        let is_usable = |candidate: &Candidate| {
            self.policy.price(candidate.model()).is_some()
                && !site.admission.is_model_frozen(request, candidate.model())
        };
        candidates.into_iter().filter(is_usable).map(|candidate| candidate.upstream).collect()
    }

    fn list_attempts(
        &self,
        site: &Site<'_>,
        request: &Request,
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
        v1::ExplainLines { attempts, is_complete: site.config.fallbacks.is_empty() }
    }

    async fn predict_unforwarded(&self, mut request: Request) -> Result<Prediction, CallError> {
        // Both checks need the caller's name of the model, which `complete_request` may replace.
        let checked = check_model(self.policy, &mut request.clone());
        let lacks_price = request.model.as_ref().is_some_and(|requested| {
            let (_name, resolved) = self.policy.resolve_for_hold(requested.as_str());
            resolved.price.is_none()
        });
        self.policy.complete_request(&mut request, self.prompt_tokens, None);
        let is_unpriced = lacks_price && self.policy.counts_money(&request);
        let model_refusal = checked.err().as_ref().map(convert_refusal);
        let answer = self.ask_ledger(&request, None, Some(v1::ExplainLines::default())).await?;
        Ok(Prediction { model_refusal, is_unpriced, ..Prediction::new(answer, request) })
    }
}

pub(super) fn order_candidates(candidates: Vec<Candidate>, request: &Request, rule: &PathRule) -> Candidates {
    let kind =
        RequestKind { tenant: request.tenant.clone(), path: rule.path.as_str().into(), runs_model: true };
    // A request of unknown size does not count as small.
    let tokens = request.amounts.get(Unit::Tokens).filter(|tokens| *tokens > 0).unwrap_or(u64::MAX);
    Candidates::for_prediction(candidates, kind, tokens)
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
    let message = format!(
        "this gateway does not forward the request, since none of its upstreams has the model {:?} on this route. If your own program \
         or gateway calls the provider, and only reserves here, the request would {}",
        format_for_message(model),
        unforwarded.describe()
    );
    Failure::new(ErrorReason::NotFound, message)
}
