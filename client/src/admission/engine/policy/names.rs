//! All names of a model. A limit, quota, route, freeze or `degrade` rule holds for the model if it has any of them.
//!
//! The list depends only on the prices and the aliases, so no new limit or route takes a name away. A request
//! carries it to the ledger, beside its counted name.

use holdfast_proto::ledger::OtherNames;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::ledger::limits::OTHER_NAMES_BYTES_MAX;
use holdfast_proto::ledger::plan::{Match, PriceBook};

use super::prices::list_entries;
use super::{ModelSettings, Policy, ResolvedModel};
use crate::core::wallet::NamedSubject;

/// The names that a reservation has for its models.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModelNames {
    pub counted: Option<ModelName>,
    pub others: OtherNames,
}

impl ModelNames {
    /// Replaces the model of a request.
    pub fn give_to(self, request: Request) -> Request {
        Request { model: self.counted, other_names: self.others, ..request }
    }
}

/// The names of a provider's model: its own, its listed name, and the price entries that are forms of it. Each is followed by its
/// aliases.
pub(super) fn list_names(
    book: Option<&PriceBook>,
    settings: &ModelSettings,
    model: &str,
    resolved: &ResolvedModel,
) -> Vec<ModelName> {
    let entries = book.map(|book| list_entries(book, model)).unwrap_or_default();
    let mut names: Vec<ModelName> = Vec::new();
    for spelling in std::iter::once(model).chain(resolved.listed.as_deref()).chain(entries) {
        for name in std::iter::once(spelling).chain(settings.aliases_of(spelling)) {
            if let Ok(name) = name.parse()
                && !names.contains(&name)
            {
                names.push(name);
            }
        }
    }
    names
}

impl Policy {
    /// The names of these providers' models, without the counted one.
    pub fn list_other_names(&self, counted: &str, models: &[&str]) -> OtherNames {
        let mut names: Vec<ModelName> = Vec::new();
        for model in models {
            names.extend(self.look_up(model).names.iter().filter(|name| name.as_str() != counted).cloned());
        }
        OtherNames::new(names.iter().map(ModelName::as_str)).unwrap_or_else(|_| self.shorten_list(names))
    }

    /// Adds the other names to a request that is counted under the model that it has.
    pub fn add_other_names(&self, request: &mut Request) {
        if let Some(counted) = &request.model {
            let counted = counted.as_str();
            request.other_names = self.list_other_names(counted, &self.models_behind(counted));
        }
    }

    /// Cuts a list that is too long for the ledger. Names that the plan uses stay first.
    fn shorten_list(&self, mut names: Vec<ModelName>) -> OtherNames {
        let is_used = |name: &ModelName| {
            let limits = self.plan.limits.iter().map(|limit| &limit.matches);
            let mut matches = limits.chain(self.plan.routes.iter().map(|route| &route.matches));
            matches.any(|matches| !matches.model.is_empty() && matches.takes_model(name.as_str()))
        };
        names.sort_by_cached_key(|name| (!is_used(name), name.clone()));
        names.dedup();
        let mut bytes = 0;
        let fitting = names.iter().map(ModelName::as_str).take_while(|name| {
            bytes += name.len() + 1;
            bytes <= OTHER_NAMES_BYTES_MAX
        });
        OtherNames::new(fitting).unwrap_or_default()
    }

    /// The subject of the emergency shard for a request. It has only the other names that add a route or a limit, so
    /// that all other spellings of a model share one shard. Freezes need no name here: the gateway checks them itself.
    pub(crate) fn name_shard_subject(&self, request: &Request) -> NamedSubject {
        let subject = self.shard_subject(request);
        let Some(counted) = &subject.model else { return subject.into() };
        let adds_match = |name: &&str| {
            let limits = self.plan.limits.iter();
            let limits = limits.filter(|limit| self.is_source_of_shards(limit) && !limit.is_upstream_limit());
            let routes = self.plan.routes.iter().map(|route| &route.matches);
            let needs_name =
                |matches: &Match| matches.takes_model(name) && !matches.takes_model(counted.as_str());
            routes.chain(limits.map(|limit| &limit.matches)).any(needs_name)
        };
        let names = request.other_names.iter().map(ModelName::as_str).filter(adds_match);
        let other_names = OtherNames::new(names).unwrap_or_default();
        NamedSubject { subject, other_names }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use holdfast_proto::ledger::plan::Plan;

    use super::*;

    const PLAN: &str = "
schema: admissionBudget.v1
currency: USD
routes: [{ name: all }]
prices:
  models:
    claude-sonnet-4-6: { input: 3, output: 15 }
    us.anthropic.claude-sonnet-4-6: { input: 4, output: 16 }
    llama3: { input: 0, output: 0 }
    claude-opus-4: { input: 15, output: 75 }
    claude-opus-4-0: { input: 15, output: 75 }
limits:
  by-alias: { scope: tenant, unit: slots, concurrency: 9, match: { model: [writer] } }
  by-entry: { scope: tenant, unit: slots, concurrency: 9, match: { model: [claude-sonnet-4-6] } }
  other: { scope: tenant, unit: slots, concurrency: 9, match: { model: [other] } }
";
    const BEDROCK: &str = "us.anthropic.claude-sonnet-4-6";

    fn policy(aliases: &[(&str, &str)]) -> Arc<Policy> {
        let mut settings = ModelSettings::default();
        for (alias, model) in aliases {
            settings.add_alias(alias, model, vec![(*model).to_owned()]);
        }
        Arc::new(Policy::for_plan(
            Arc::new(Plan::parse(PLAN).unwrap()),
            holdfast_proto::ledger::rules::RULES_FLOOR,
        ))
        .with_model_settings(&Arc::new(settings))
    }

    fn request(model: &str) -> Request {
        let stated = crate::Request::new("acme", "chat").model(model);
        stated.check().unwrap()
    }

    fn texts(names: &OtherNames) -> Vec<&str> {
        names.iter().map(ModelName::as_str).collect()
    }

    #[test]
    fn a_model_has_the_entries_of_its_forms_and_all_their_aliases() {
        let policy = policy(&[("writer", "claude-sonnet-4-6"), ("in-us", BEDROCK)]);
        for (model, wanted) in [
            (BEDROCK, &["claude-sonnet-4-6", "in-us", "writer"][..]),
            ("claude-sonnet-4-6", &["writer"]),
            ("vendor/claude-sonnet-4-6:fast", &["claude-sonnet-4-6", "writer"]),
            ("claude-sonnet-4-7", &[]),
            ("claude-opus-4-0", &["claude-opus-4"]),
            ("claude-opus-4-20250514", &["claude-opus-4", "claude-opus-4-0"]),
            // A free model has the same spellings as any other.
            ("vendor/llama3", &["llama3"]),
            ("llama3:latest", &["llama3"]),
            ("llama3:70b", &[]),
        ] {
            assert_eq!(texts(&policy.list_other_names(model, &[model])), wanted, "{model}");
        }
    }

    #[test]
    fn two_names_of_one_model_are_not_ambiguous() {
        let aliases = [("writer", "claude-sonnet-4-6")];
        let policy = policy(&aliases);
        let mut after = request("writer");
        policy.rename_model(&mut after).unwrap();
        let limits: Vec<&str> = policy.limits_for(&after).map(|limit| limit.id.as_str()).collect();
        assert_eq!(limits, ["by-alias", "by-entry"]);
    }

    #[test]
    fn further_models_add_no_names_and_escape_no_limit() {
        let policy = policy(&[("writer", "claude-sonnet-4-6"), ("quick", "small")]);
        let name = |own: &str, further: &str| policy.name_models(&request(own), &[own], &[further]);
        assert_eq!(texts(&name("claude-sonnet-4-6", "small").unwrap().others), ["writer"]);
        assert!(name("claude-sonnet-4-6", "other").is_err());
        assert!(name("small", "claude-sonnet-4-6").is_err(), "only one of its two names would count");
    }

    #[test]
    fn a_list_that_is_too_long_keeps_the_names_of_the_plan() {
        let many: Vec<String> = (0..500).map(|number| format!("alias-number-{number}")).collect();
        let aliases: Vec<_> =
            many.iter().map(String::as_str).chain(["writer"]).map(|alias| (alias, "m")).collect();
        let names = policy(&aliases).list_other_names("m", &["m"]);
        assert!(texts(&names).contains(&"writer") && texts(&names).len() > 200);
    }

    #[test]
    fn spellings_share_a_shard_unless_a_name_adds_a_limit() {
        let subject_of = |aliases: &[(&str, &str)], model: &str| {
            let policy = policy(aliases);
            let mut request = request(model);
            policy.rename_model(&mut request).unwrap();
            policy.name_shard_subject(&request)
        };
        assert_eq!(subject_of(&[], "vendor/claude-sonnet-4-6"), subject_of(&[], "claude-sonnet-4-6"));
        let with_alias = subject_of(&[("writer", "claude-sonnet-4-6")], "claude-sonnet-4-6");
        assert_eq!(texts(&with_alias.other_names), ["writer"]);
    }
}
