//! Makes a case from a seed. Each feature draws from its own random source, so turning one off leaves the others as they were.

mod acts;
mod agents;
mod config;
mod defaults;
mod plan;
mod requests;

use std::collections::BTreeSet;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::Case;
use super::features::{Feature, make_source};
use super::names::{Caller, FAST, FRESH, Model, SMART};
use super::setup::Setup;

impl Case {
    pub fn generate(seed: u64, features: BTreeSet<Feature>) -> Case {
        let sources = Sources { seed, features: &features };
        let mut setup = Setup {
            has_likely_amounts: true,
            has_expected_cost: true,
            has_unit_name: sources.has(Feature::UnitName),
            ..Setup::default()
        };
        config::add_config(&sources, &mut setup);
        plan::add_plan(&sources, &mut setup);
        if sources.has(Feature::Defaults) {
            defaults::use_defaults(&sources, &mut setup);
        }
        let requests = requests::make_requests(&sources);
        if sources.has(Feature::Agents) {
            agents::scale_limits(&mut setup, &requests);
        }
        let acts = acts::make_acts(&sources, &setup);
        let faults = acts::make_faults(&sources);
        Case { seed, features, setup, requests, acts, faults }
    }
}

/// The random sources of one case.
struct Sources<'a> {
    seed: u64,
    features: &'a BTreeSet<Feature>,
}

impl Sources<'_> {
    fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// `None` if the feature is off.
    fn open(&self, feature: Feature) -> Option<ChaCha8Rng> {
        self.open_for(feature, usize::MAX)
    }

    /// The source of a feature for one item, such as a request.
    fn open_for(&self, feature: Feature, item: usize) -> Option<ChaCha8Rng> {
        self.has(feature).then(|| make_source(self.seed, &feature.to_string(), item))
    }

    /// The same for only a share of the items.
    fn open_for_some(&self, feature: Feature, item: usize, share: f64) -> Option<ChaCha8Rng> {
        let mut random = self.open_for(feature, item)?;
        random.random_bool(share).then_some(random)
    }

    /// The caller of an act. A job has the most requests under way, so the act meets more of them.
    fn pick_caller(&self, random: &mut ChaCha8Rng) -> Caller {
        let caller = pick(random, &Caller::list());
        if random.random_bool(0.6) && self.has(Feature::Job) { Caller::job() } else { caller }
    }

    /// A name of a model, as an operator writes it in a limit, a quota or a freeze.
    fn pick_name(&self, random: &mut ChaCha8Rng) -> String {
        let model = pick(random, &[Model::Large, Model::Large, Model::Large, Model::Medium, Model::Small]);
        let prefers_alias = random.random_bool(0.5);
        let prefers_new_alias = random.random_bool(0.15);
        let spelling = pick(random, &[0, 0, 0, 0, 1, 2]);
        let name = match find_alias(model) {
            Some(SMART) if prefers_new_alias && self.has(Feature::NewAliases) => FRESH,
            Some(alias) if prefers_alias && self.has(Feature::Aliases) => alias,
            _ if self.has(Feature::Spellings) => model.spellings()[spelling],
            _ => model.name(),
        };
        name.to_owned()
    }
}

fn find_alias(model: Model) -> Option<&'static str> {
    match model {
        Model::Large => Some(SMART),
        Model::Medium => Some(FAST),
        Model::Small => None,
    }
}

fn pick<T: Clone>(random: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())].clone()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_feature_that_is_turned_off_leaves_the_choices_of_the_others() {
        let all = [Feature::TokenBudgets, Feature::Rates, Feature::Streams, Feature::ProviderErrors];
        let with = Case::generate(7, all.into());
        let without = Case::generate(7, [Feature::Rates, Feature::ProviderErrors].into());
        assert!(with.setup.limits.len() > without.setup.limits.len());
        assert!(without.setup.limits.iter().all(|limit| with.setup.limits.contains(limit)));
        let mut requests = with.requests.clone();
        assert!(requests.iter().any(|request| request.streams));
        for request in &mut requests {
            request.streams = false;
        }
        assert_eq!(json!(requests), json!(without.requests));
    }
}
