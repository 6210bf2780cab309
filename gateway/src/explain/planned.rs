//! Predicts from the plan alone, which has no aliases, and names upstreams only in its quotas. The limits of the request are asked
//! as by a program that reserves by itself, and the quotas as by a gateway with the default settings.

use std::collections::BTreeSet;

use holdfast_client::{CallError, ErrorReason, Failure, v1};
use holdfast_proto::figures::add_cost_at;
use holdfast_proto::ledger::OtherNames;
use holdfast_proto::ledger::command::Request;

use super::spent::SpentMoney;
use super::{Prediction, Trial, find_refusal};
use crate::answer::format_for_message;
use crate::config::Requests;
use crate::forecast::{QuotaTarget, forecast_first_turn, predict_rate_tokens};

impl Trial<'_> {
    pub(super) async fn predict_from_plan(
        &self,
        mut request: Request,
        upstream: Option<&str>,
    ) -> Result<Prediction, CallError> {
        let model_refusal = self.check_allowed_models(&request);
        self.policy.complete_request(&mut request, self.prompt_tokens, upstream);
        let attempts = self.list_planned_attempts(&request, upstream);
        let ask = async |attempts: Vec<v1::UpstreamAttempt>| {
            let lines = v1::ExplainLines { attempts, is_complete: upstream.is_some() };
            let answer = self.ask_ledger(&request, None, Some(lines)).await;
            answer.map(|answer| Prediction::new(answer, request.clone()))
        };
        let answering = if upstream.is_none() && !attempts.is_empty() {
            self.find_answering_upstreams(&request).await
        } else {
            BTreeSet::new()
        };
        let in_use = Vec::from_iter(
            attempts
                .iter()
                .filter(|attempt| upstream.is_some() || answering.contains(&attempt.upstream))
                .cloned(),
        );
        let untried = if in_use.is_empty() { &attempts[..] } else { &[] };
        let mut prediction = ask(in_use).await?;
        for attempt in untried {
            let alone = ask(vec![attempt.clone()]).await?;
            if alone.outcome() > prediction.outcome() {
                prediction = note_untried_stop(prediction, alone, &attempt.upstream, &answering);
                break;
            }
        }
        if let Some(upstream) = upstream.filter(|_| attempts.is_empty()) {
            prediction.warnings.push(format!(
                "the plan has no quota for this model at the upstream {}; check its name",
                format_for_message(upstream)
            ));
        }
        if let Some(second) = self.predict_degraded_from_plan(&prediction, upstream).await? {
            prediction = second;
        }
        Ok(Prediction { model_refusal, ..prediction })
    }

    /// Asks for the second reservation that follows if only spent money has refused the first. `None`: none follows.
    async fn predict_degraded_from_plan(
        &self,
        first: &Prediction,
        upstream: Option<&str>,
    ) -> Result<Option<Prediction>, CallError> {
        let Some((spent, asked)) = SpentMoney::find(self, first).zip(first.request.model.as_ref()) else {
            return Ok(None);
        };
        let mut cheaper = self.policy.find_cheaper_model(spent.rewrite, std::iter::once(asked.as_str()));
        if let Some(name) = cheaper {
            let mut direct = Request {
                model: Some(name.clone()),
                other_names: OtherNames::default(),
                ..spent.request.clone()
            };
            let is_allowed = self.check_allowed_models(&direct).is_none();
            let has_cost = self.policy.complete_request(&mut direct, self.prompt_tokens, None);
            let refusal = find_refusal(&self.ask_ledger(&direct, None, None).await?);
            let is_frozen = refusal.is_some_and(|refusal| refusal.reason == ErrorReason::RejectedFrozen);
            cheaper = (is_allowed && has_cost && !is_frozen).then_some(name);
        }
        if cheaper.is_none() && !spent.is_shorter {
            return Ok(None);
        }
        let mut request = spent.request.clone();
        let price = self.policy.price(cheaper.unwrap_or(asked).as_str());
        add_cost_at(
            &mut request,
            price.as_deref(),
            self.prompt_tokens,
            &Vec::from_iter(upstream.map(str::to_owned)),
        );
        let answer = self.ask_ledger(&request, None, Some(v1::ExplainLines::default())).await?;
        Ok(Some(spent.describe(Prediction::new(answer, request), cheaper)))
    }

    /// The attempts at `upstream`, or else at each upstream that a quota of the model names.
    fn list_planned_attempts(&self, request: &Request, upstream: Option<&str>) -> Vec<v1::UpstreamAttempt> {
        let Some(model) = &request.model else { return Vec::new() };
        let planned =
            self.policy.plan().limits.iter().flat_map(|limit| limit.upstreams()).map(String::as_str);
        let upstreams: BTreeSet<&str> = upstream.map_or_else(|| planned.collect(), |named| [named].into());
        let forecast =
            forecast_first_turn(request, self.prompt_tokens, Some(Requests::default().completion_tokens));
        upstreams
            .into_iter()
            .map(|upstream| QuotaTarget { upstream, model: model.as_str() })
            .filter(|target| !target.list_limits(self.policy).is_empty())
            .filter_map(|target| target.predict_attempt(self.policy, request, forecast))
            .collect()
    }

    pub(super) fn predict_default_rate_tokens(&self, request: &Request) -> Option<u64> {
        predict_rate_tokens(
            self.policy,
            request,
            self.prompt_tokens,
            Some(Requests::default().completion_tokens),
        )
    }

    /// The refusal of a model that a list of the plan lacks. A gateway also accepts an alias of a listed model, so the message says that.
    fn check_allowed_models(&self, request: &Request) -> Option<Failure> {
        let model = request.model.as_ref()?.as_str();
        let allowed = self.policy.allowed_models(request);
        let (list_name, list) = allowed.find_refusing_list(model, model)?;
        let (exception, models) = if list.models.is_empty() {
            ("", "no model".to_owned())
        } else {
            (", unless it is an alias of an allowed model", list.models.join(", "))
        };
        let message = format!(
            "the model {model:?} is not allowed for this caller{exception}: the list {list_name} of the plan's allowed_models has {models}"
        );
        Some(Failure::new(ErrorReason::Denied, message))
    }
}

/// An upstream that has not answered the model would stop the request. It may be new, or lack the model. So that stop is the
/// decision only if no other upstream has answered.
fn note_untried_stop(
    elsewhere: Prediction,
    stopped: Prediction,
    upstream: &str,
    answering: &BTreeSet<String>,
) -> Prediction {
    let (mut shown, warning) = match answering.first() {
        None => {
            let warning = format!(
                "no upstream has answered this model in the last 24 hours. This decision holds only if {upstream} has it. If not, \
                 name the upstream that has"
            );
            (stopped, warning)
        }
        Some(other) => {
            let warning = format!(
                "this decision is for the upstream {other}, which has answered this model in the last 24 hours. At {upstream}, the \
                 request would {}",
                stopped.describe()
            );
            (elsewhere, warning)
        }
    };
    shown.warnings.push(warning);
    shown
}
