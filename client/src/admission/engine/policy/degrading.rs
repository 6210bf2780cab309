//! Finds how to make a request cheaper when its budget is nearly used up, by the plan's `degrade` setting: another
//! model, fewer tokens, or removed fields. The result is for a program that runs the request itself, outside of
//! Holdfast's gateway.

use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::ledger::plan::Rewrite;

use super::Policy;
use crate::{Degrade, Tier};

/// Fields, each with those that providers refuse without it.
const DEPENDENTS: [(&str, &[&str]); 3] = [
    ("tools", &["tool_choice", "parallel_tool_calls"]),
    ("functions", &["function_call"]),
    ("logprobs", &["top_logprobs"]),
];

/// The fields that providers refuse without this one.
pub fn list_dependent_fields(field: &str) -> &'static [&'static str] {
    DEPENDENTS.iter().find(|(needed, _)| *needed == field).map_or(&[], |(_, others)| others)
}

impl Policy {
    /// What the route of a request changes in a tier.
    pub fn find_rewrite(&self, request: &Request, tier: Tier) -> Option<&Rewrite> {
        self.route_for(request)?.degrade.at(tier)
    }

    /// The model that a rule gives for any name of these providers' models.
    pub fn find_cheaper_model<'a, 'b>(
        &self,
        rewrite: &'a Rewrite,
        mut models: impl Iterator<Item = &'b str>,
    ) -> Option<&'a ModelName> {
        models
            .find_map(|model| self.look_up(model).names.iter().find_map(|name| rewrite.model(name.as_str())))
    }

    /// `requested`: the model as the caller has named it. `tier`: how full the budget is. The cheaper model is left out if
    /// the caller may not use it.
    pub fn degrade(&self, request: &Request, requested: Option<&ModelName>, tier: Tier) -> Degrade {
        let Some(rewrite) = self.find_rewrite(request, tier) else {
            return Degrade::default();
        };
        let provider_models =
            requested.into_iter().flat_map(|requested| self.models_behind(requested.as_str()));
        let cheaper = self.find_cheaper_model(rewrite, provider_models).map(ModelName::as_str);
        let allowed = self.allowed_models(request);
        let is_allowed = |name: &&str| {
            self.models_behind(name).iter().all(|model| allowed.find_refusing_list(name, model).is_none())
        };
        let fields = rewrite.without.iter().flat_map(|field| {
            std::iter::once(field.as_str()).chain(list_dependent_fields(field).iter().copied())
        });
        Degrade {
            model: cheaper.filter(is_allowed).map(str::to_owned),
            max_tokens: rewrite.max_tokens,
            without: fields.map(str::to_owned).collect(),
        }
    }
}
