//! The second reservation, which a forwarded request gets if only spent money has refused its first.

use holdfast_client::{Tier, Unit, v1};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{LimitId, ModelName};
use holdfast_proto::ledger::plan::Rewrite;
use holdfast_proto::v1::explain_response::Decision;

use super::{Prediction, Trial, find_refusal};

/// A refusal that the route's heavy tier may overcome.
pub(super) struct SpentMoney<'a> {
    limit: LimitId,
    pub(super) rewrite: &'a Rewrite,
    /// With the tokens that the rule leaves, and without a cost.
    pub(super) request: Request,
    /// Whether the rule lowers the tokens.
    pub(super) is_shorter: bool,
}

impl<'a> SpentMoney<'a> {
    pub(super) fn find(trial: &Trial<'a>, first: &Prediction) -> Option<SpentMoney<'a>> {
        let rejection =
            find_refusal(&first.answer)?.facts.rejection.filter(|rejection| rejection.may_degrade)?;
        let rewrite = trial.policy.find_rewrite(&first.request, Tier::DegradedHeavy)?;
        let tokens = first.request.amounts.get(Unit::Tokens)?;
        let most =
            rewrite.max_tokens.map_or(tokens, |most| tokens.min(trial.prompt_tokens.saturating_add(most)));
        let mut request = first.request.clone();
        request.amounts.set(Unit::Tokens, Some(most));
        request.amounts.set(Unit::Micros, None);
        request.minimum = request.minimum.capped_at(&request.amounts);
        request.minimum.set(Unit::Micros, None);
        Some(SpentMoney { limit: rejection.limit, rewrite, request, is_shorter: most < tokens })
    }

    /// Makes the answer to the second reservation the prediction for the whole request.
    pub(super) fn describe(&self, mut second: Prediction, cheaper: Option<&ModelName>) -> Prediction {
        if let Some(Decision::Admitted(tier)) = &mut second.answer.decision {
            *tier = v1::Tier::DegradedHeavy.into();
        }
        let change =
            cheaper.map_or_else(|| "a shorter answer".to_owned(), |name| format!("the model {name}"));
        second.warnings.push(format!(
            "too little of {} is left, so this decision is for a forwarded request with {change}. A program that reserves by itself \
             would be refused",
            self.limit
        ));
        second
    }
}
