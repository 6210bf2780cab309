//! Chooses the acts of admins and the faults.

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::plan::{pick_allowed_names, pick_model_limit};
use super::{Sources, pick};
use crate::case::acts::{Act, Fault, Frozen, PlanEdit, Trigger};
use crate::case::features::Feature;
use crate::case::names::{Model, TENANTS};
use crate::case::setup::{Limit, LimitKind, Scope, Setup};
use crate::case::{Scheduled, WAVES};

pub fn make_acts(sources: &Sources<'_>, setup: &Setup) -> Vec<Scheduled<Act>> {
    let mut acts = Vec::new();
    add_freezes(sources, &mut acts);
    add_balance_changes(sources, setup, &mut acts);
    add_setup_changes(sources, setup, &mut acts);
    acts.sort_by_key(|act| (act.wave, act.trigger));
    acts
}

/// Chooses a wave from `first_wave` on, and an event that this case can have.
fn schedule<T>(sources: &Sources<'_>, random: &mut ChaCha8Rng, first_wave: usize, what: T) -> Scheduled<T> {
    let wave = random.random_range(first_wave..WAVES);
    let mut trigger = pick(random, &[Trigger::WaveBegins, Trigger::AttemptRuns, Trigger::SomebodyIsRefused]);
    if random.random_bool(0.6) && sources.has(Feature::Waiting) {
        trigger = Trigger::SomebodyWaits;
    }
    Scheduled { wave, trigger, what }
}

/// A new price comes between two calls with one idempotency key, if the case has such calls.
fn schedule_price(sources: &Sources<'_>, random: &mut ChaCha8Rng, edit: PlanEdit) -> Scheduled<Act> {
    let mut act = schedule(sources, random, 0, Act::Publish(edit));
    if sources.has(Feature::IdempotencyKeys) {
        act.trigger = Trigger::RepeatIsDue;
    }
    act
}

fn add_freezes(sources: &Sources<'_>, acts: &mut Vec<Scheduled<Act>>) {
    for feature in [Feature::Freezes, Feature::ModelFreezes] {
        let Some(mut random) = sources.open(feature) else { continue };
        let frozen = if feature == Feature::Freezes {
            let caller = sources.pick_caller(&mut random);
            Frozen {
                tenant: caller.tenant,
                user: random.random_bool(0.7).then_some(caller.user),
                model: None,
            }
        } else {
            Frozen { tenant: TENANTS[0].to_owned(), user: None, model: Some(sources.pick_name(&mut random)) }
        };
        let freeze = schedule(sources, &mut random, 0, Act::Freeze(frozen.clone()));
        if freeze.wave + 1 < WAVES && random.random_bool(0.5) {
            acts.push(schedule(sources, &mut random, freeze.wave + 1, Act::Unfreeze(frozen)));
        }
        acts.push(freeze);
    }
    if let Some(mut random) = sources.open(Feature::Removals) {
        let caller = sources.pick_caller(&mut random);
        let remove_key = Act::RemoveKey(caller.key);
        let choices = [
            remove_key.clone(),
            remove_key,
            Act::FreezePerson(caller.user.clone()),
            Act::RemovePerson(caller.user),
        ];
        let act = pick(&mut random, &choices);
        acts.push(schedule(sources, &mut random, 1, act));
    }
}

fn add_balance_changes(sources: &Sources<'_>, setup: &Setup, acts: &mut Vec<Scheduled<Act>>) {
    let is_changeable = |limit: &&Limit| limit.kind == LimitKind::Budget && limit.scope != Scope::Model;
    let budgets: Vec<&Limit> = setup.limits.iter().filter(is_changeable).collect();
    if let Some(mut random) = sources.open(Feature::Amounts) {
        let caller = sources.pick_caller(&mut random);
        let limit = pick(&mut random, &budgets).clone();
        let amount = limit.amount * pick(&mut random, &[1, 2, 6]) / 4;
        let act = if random.random_bool(0.5) {
            Act::SetAmount { limit, caller, amount }
        } else {
            Act::Boost { limit, caller, amount }
        };
        acts.push(schedule(sources, &mut random, 0, act));
    }
    if let Some(mut random) = sources.open(Feature::Refunds) {
        acts.push(schedule(sources, &mut random, 1, Act::Refund));
    }
}

fn add_setup_changes(sources: &Sources<'_>, setup: &Setup, acts: &mut Vec<Scheduled<Act>>) {
    if let Some(mut random) = sources.open(Feature::PriceChanges) {
        let model = pick(&mut random, &[Model::Large, Model::Large, Model::Medium]);
        let percent = pick(&mut random, &[50, 130, 200]);
        let edit = PlanEdit::SetPrice(model, setup.prices[&model].scale(percent));
        acts.push(schedule_price(sources, &mut random, edit));
    }
    for item in 0..2 {
        let Some(mut random) = sources.open_for(Feature::NewPrices, item) else { continue };
        let model = pick(&mut random, &[Model::Large, Model::Large, Model::Medium, Model::Small]);
        // A date at the plain entry's price stays the same model in reports.
        let (spelling, percent) = pick(&mut random, &[(1, 60), (1, 60), (1, 100), (2, 120), (2, 120)]);
        let price = setup.prices[&model].scale(percent);
        let edit = PlanEdit::AddPrice(model.spellings()[spelling].to_owned(), price);
        acts.push(schedule_price(sources, &mut random, edit));
    }
    if let Some(mut random) = sources.open(Feature::NewAliases) {
        acts.push(schedule(sources, &mut random, 0, Act::AddAlias));
    }
    if let Some(mut random) = sources.open(Feature::PlanChanges) {
        let limit = pick_model_limit(sources, &mut random, "added");
        acts.push(schedule(sources, &mut random, 0, Act::Publish(PlanEdit::AddLimit(limit))));
        let key = sources.pick_caller(&mut random).key;
        let names = pick_allowed_names(sources, &mut random);
        acts.push(schedule(sources, &mut random, 1, Act::Publish(PlanEdit::Allow { key, names })));
    }
    if let Some(mut random) = sources.open_for_some(Feature::DryRun, 0, 0.7) {
        acts.push(schedule(sources, &mut random, 1, Act::Publish(PlanEdit::EndDryRun)));
    }
    if let Some(mut random) = sources.open(Feature::Reloads)
        && setup.upstreams.len() > 1
    {
        let name = pick(&mut random, &["one", "one", "two"]).to_owned();
        acts.push(schedule(sources, &mut random, 1, Act::RemoveUpstream(name)));
    }
}

/// The first wave has no fault, so that the gateways know their keys and have shards.
pub fn make_faults(sources: &Sources<'_>) -> Vec<Scheduled<Fault>> {
    let mut faults: Vec<Scheduled<Fault>> = Vec::new();
    for feature in [Feature::KilledLeader, Feature::CutOff, Feature::Outage, Feature::KilledGateway] {
        let Some(mut random) = sources.open(feature) else { continue };
        let gateway = random.random_range(0..2);
        let for_ms = random.random_range(1_000..2_200);
        let fault = match feature {
            Feature::CutOff => Fault::CutOff { gateway, for_ms },
            Feature::Outage => Fault::Outage { for_ms },
            Feature::KilledLeader => Fault::KillLeader,
            _ => Fault::KillGateway { gateway },
        };
        let mut scheduled = schedule(sources, &mut random, 1, fault);
        let is_free = |wave: &usize| faults.iter().all(|fault| fault.wave != *wave);
        let Some(wave) = std::iter::once(scheduled.wave).chain(1..WAVES).find(is_free) else { continue };
        scheduled.wave = wave;
        faults.push(scheduled);
    }
    faults
}
