//! Predicts what would become of a request, and reserves nothing. `holdfast explain`, the admin API and so the console all get
//! their answer here.
//!
//! A question does not say which API the caller uses, and the plan alone does not say which upstream has a model. So each
//! possible way of the request is tried. If their outcomes differ, those count whose upstreams have lately answered the model, and
//! of them the worst.

mod fallbacks;
mod forwarded;
mod planned;
mod spent;

use std::collections::BTreeSet;

use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::usage::is;
use holdfast_client::{CallError, Client, Failure, Key, v1};
use holdfast_proto::json::explained_refusal;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::v1::explain_response::Decision;

pub use self::forwarded::Site;

/// How long an answer shows that an upstream has a model.
const ANSWERS_COUNT_MS: u64 = 24 * 3_600_000;

/// A request that is not made.
pub struct Trial<'a> {
    /// Asks the ledger.
    pub client: &'a Client,
    /// The active plan.
    pub policy: &'a Policy,
    /// What is known of the upstreams.
    pub knowledge: Knowledge<'a>,
    /// How many of the request's tokens are input.
    pub prompt_tokens: u64,
    /// If not, lines and the quotas of providers do not count, and only the first way is tried.
    pub is_thorough: bool,
}

/// What is known of the upstreams.
pub enum Knowledge<'a> {
    /// The upstreams of a running gateway.
    Gateway(Site<'a>),
    /// Only what the plan's quotas say, or that only `upstream` has the model.
    Plan {
        /// The only upstream that has the model.
        upstream: Option<&'a str>,
    },
}

/// What would become of a request.
pub struct Prediction {
    /// The ledger's answer.
    pub answer: v1::ExplainResponse,
    /// The request as the ledger got it.
    pub request: Request,
    /// A limit counts money, and the model has no price.
    pub is_unpriced: bool,
    /// Why a real request may get another decision.
    pub warnings: Vec<String>,
    /// Set if a gateway would refuse the model, and not ask the ledger.
    model_refusal: Option<Failure>,
    /// Set if the rates were asked for the likely amount, and not for the plain tokens.
    rate_tokens: Option<u64>,
}

/// From the best to the worst.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Admitted,
    Stopped,
    Refused,
}

impl Prediction {
    fn new(answer: v1::ExplainResponse, request: Request) -> Prediction {
        Prediction {
            answer,
            request,
            is_unpriced: false,
            warnings: Vec::new(),
            model_refusal: None,
            rate_tokens: None,
        }
    }

    fn outcome(&self) -> Outcome {
        match &self.answer.stop {
            _ if self.is_unpriced => Outcome::Refused,
            Some(stop) if stop.wait_max_ms > 0 => Outcome::Stopped,
            _ if find_refusal(&self.answer).is_some() => Outcome::Refused,
            Some(_) => Outcome::Stopped,
            None => Outcome::Admitted,
        }
    }

    /// Continues "the request would".
    fn describe(&self) -> String {
        let refusal = self.model_refusal.clone().or_else(|| find_refusal(&self.answer));
        match (&self.answer.stop, refusal) {
            (Some(stop), _) if stop.wait_max_ms > 0 && self.model_refusal.is_none() => {
                format!("wait for {}", stop.limit)
            }
            (_, Some(refusal)) => format!("be refused: {}", refusal.message),
            _ if self.is_unpriced => "be refused: the model has no price".to_owned(),
            _ => "be admitted".to_owned(),
        }
    }
}

impl Trial<'_> {
    /// A request meets the check of its key first, then that of its model, and then the ledger. An earlier refusal replaces a
    /// later one.
    ///
    /// # Errors
    /// The ledger does not answer, or the caller may not see the subject.
    pub async fn explain(&self, request: Request, key: Option<&Key>) -> Result<Prediction, CallError> {
        let mut prediction = self.predict(request.clone()).await?;
        let answer = &mut prediction.answer;
        let ledger_decision = answer.decision.clone();
        if let Some(refusal) = prediction.model_refusal.take() {
            answer.decision = Some(Decision::Refused(refusal.into()));
            // A dry run does not let such a model pass.
            answer.shadow = false;
        }
        if let Some(key) = key {
            key.correct_explanation(answer);
        }
        let person_warning = answer.person_warning.take_if(|_| key.is_none());
        if answer.decision == ledger_decision {
            if let Knowledge::Gateway(site) = &self.knowledge {
                prediction.warnings.extend(self.check_fallbacks(site, &request));
            }
            let warning = self.check_other_reserver(&prediction).await?;
            prediction.warnings.extend(warning);
        } else {
            answer.stop = None;
            prediction.warnings.clear();
        }
        prediction.warnings.splice(..0, person_warning);
        Ok(prediction)
    }

    /// `request` has the model that the caller would send. The ledger is asked also if the model is refused: it checks that the
    /// caller may see this subject, and lists the limits.
    pub(crate) async fn predict(&self, request: Request) -> Result<Prediction, CallError> {
        match &self.knowledge {
            Knowledge::Gateway(site) => self.predict_at_gateway(site, request).await,
            Knowledge::Plan { upstream } => self.predict_from_plan(request, *upstream).await,
        }
    }

    /// On rates, a gateway holds the likely amount of a request, and a program that reserves by itself its plain tokens. Warns
    /// if the one that the prediction is not about would get another decision.
    async fn check_other_reserver(&self, shown: &Prediction) -> Result<Option<String>, CallError> {
        let Prediction { answer, request, .. } = shown;
        let (rate_tokens, opening) = match (&self.knowledge, shown.rate_tokens) {
            (Knowledge::Gateway(_), Some(_)) => {
                (None, "a request that the gateway forwards. A program that reserves by itself")
            }
            (Knowledge::Gateway(_), None) => return Ok(None),
            (Knowledge::Plan { .. }, _) => (
                self.predict_default_rate_tokens(request),
                "a program that reserves by itself. Through Holdfast's gateway with its default settings, the request",
            ),
        };
        // Rates do not matter in a dry run, and only `shown` has asked the lines and the quotas.
        if answer.shadow || answer.stop.is_some() || rate_tokens == shown.rate_tokens {
            return Ok(None);
        }
        let other = Prediction::new(self.ask_ledger(request, rate_tokens, None).await?, request.clone());
        let find_cause = |answer: &v1::ExplainResponse| {
            let refusal = explained_refusal(answer)?;
            Some((refusal.reason, refusal.facts.rejection.as_ref().map(|rejected| rejected.limit.clone())))
        };
        if find_cause(&other.answer) == find_cause(answer) {
            return Ok(None);
        }
        // The ledger cuts a likely amount to the smallest burst, so only its answer tells what is held.
        let is_rate = |line: &v1::QuotaLine| {
            self.policy.rates_for(request).any(|rate| rate.id.as_str() == line.limit_id)
        };
        let rate = other.answer.limits.iter().find(|limit| limit.quota.as_ref().is_some_and(is_rate));
        let held = rate
            .and_then(|rate| rate.asked)
            .map_or_else(|| "another number of".to_owned(), |held| held.to_string());
        Ok(Some(format!(
            "this decision is for {opening} would hold {held} tokens on the rates, and would {}",
            other.describe()
        )))
    }

    /// The upstreams that have lately answered the model of a request. Empty if the caller sees no such row of the usage record.
    async fn find_answering_upstreams(&self, request: &Request) -> BTreeSet<String> {
        let filters = vec![is("model", request.model.as_ref().map(ModelName::as_str)), is("status", ["200"])];
        let from_ms = self.client.ask_ledger_ms().await.saturating_sub(ANSWERS_COUNT_MS);
        let selection = Some(v1::UsageSelection { from_ms, filters, ..Default::default() });
        let question =
            v1::UsageReportRequest { selection, by: vec!["upstream".to_owned()], ..Default::default() };
        let lines = self.client.usage_report(question, |_, _| {}).await.map(|report| report.lines);
        lines.into_iter().flatten().flat_map(|line| line.values).filter(|name| !name.is_empty()).collect()
    }

    async fn ask_ledger(
        &self,
        request: &Request,
        rate_tokens: Option<u64>,
        lines: Option<v1::ExplainLines>,
    ) -> Result<v1::ExplainResponse, CallError> {
        let lines = lines.filter(|_| self.is_thorough);
        self.client.explain_with(&request.clone().into(), lines, rate_tokens).await
    }
}

/// `None`: the request would pass. A dry run (the shadow lane) refuses nothing.
pub(crate) fn find_refusal(answer: &v1::ExplainResponse) -> Option<Failure> {
    if answer.shadow {
        return None;
    }
    explained_refusal(answer)
}
