//! Chooses the upstreams, aliases, fallbacks and timeouts.

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt;

use super::{Sources, find_alias, pick};
use crate::case::features::Feature;
use crate::case::names::{FAST, Model, SMART};
use crate::case::setup::{Setup, Upstream};

/// A timeout that no healthy run reaches, even on a busy machine.
const PATIENT_MS: u64 = 30_000;

pub fn add_config(sources: &Sources<'_>, setup: &mut Setup) {
    let has_outages = sources.has(Feature::CutOff) || sources.has(Feature::Outage);
    setup.ledger_deadline_ms = if has_outages { 600 } else { PATIENT_MS };
    setup.first_byte_ms = if sources.has(Feature::LostAnswers) { 1_200 } else { PATIENT_MS };

    setup.upstreams.push(make_upstream("one", Model::ALL.into()));
    if let Some(mut random) = sources.open(Feature::Upstreams) {
        for name in &["two", "three"][..random.random_range(1..=2)] {
            let missing = pick(&mut random, &[None, None, Some(Model::Large), Some(Model::Small)]);
            let models = Model::ALL.into_iter().filter(|model| Some(*model) != missing).collect();
            setup.upstreams.push(make_upstream(name, models));
        }
    }

    for (index, upstream) in setup.upstreams.iter_mut().enumerate() {
        if let Some(mut random) = sources.open_for(Feature::Weights, index) {
            upstream.weight = random.random_range(1..=3);
        }
        if let Some(mut random) = sources.open_for(Feature::Aliases, index) {
            let aliases =
                upstream.models.iter().filter_map(|model| Some((find_alias(*model)?.to_owned(), *model)));
            upstream.aliases = aliases.collect();
            if index > 0 && upstream.models.contains(&Model::Small) && random.random_bool(0.4) {
                upstream.aliases.insert(SMART.to_owned(), Model::Small);
            }
        }
        if let Some(mut random) = sources.open_for(Feature::SpelledAliases, index)
            && index > 0
        {
            upstream.alias_spelling = random.random_range(1..=2);
        }
        upstream.retries = sources.open_for_some(Feature::Retries, index, 0.6).is_some();
        if let Some(mut random) = sources.open_for_some(Feature::HangUps, index, 0.3)
            && !sources.has(Feature::Defaults)
        {
            upstream.finishes_abandoned_streams = Some(random.random_bool(0.3));
        }
    }

    if let Some(mut random) = sources.open(Feature::Fallbacks) {
        let medium = if random.random_bool(0.5) && sources.has(Feature::Aliases) {
            FAST
        } else {
            Model::Medium.name()
        };
        let chain = [medium.to_owned(), Model::Small.name().to_owned()];
        setup.fallbacks.insert(Model::Large.name().to_owned(), chain[..random.random_range(1..=2)].to_vec());
        // A fallback may also cost more than the model that was asked for.
        setup.fallbacks.insert(Model::Medium.name().to_owned(), vec![Model::Large.name().to_owned()]);
        if sources.has(Feature::Aliases) {
            setup.fallbacks.insert(SMART.to_owned(), vec![medium.to_owned()]);
        }
    }
}

fn make_upstream(name: &str, models: BTreeSet<Model>) -> Upstream {
    Upstream {
        name: name.to_owned(),
        models,
        aliases: BTreeMap::new(),
        alias_spelling: 0,
        weight: 0,
        retries: false,
        finishes_abandoned_streams: None,
    }
}
