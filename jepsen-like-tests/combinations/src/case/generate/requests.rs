//! Chooses the requests, and what the providers do with them.

use rand::RngExt;

use super::agents::{AGENTS_PER_WAVE, turn_into_agent};
use super::defaults::SIZE_FACTOR;
use super::{Sources, find_alias, pick};
use crate::case::WAVES;
use crate::case::features::{Feature, make_source};
use crate::case::names::{Caller, FRESH, Model, is_alias};
use crate::case::requests::{Behaviour, Entry, HangUp, Repeat, Request, Usage};

const REQUESTS_PER_WAVE: usize = 12;
const PROBES: usize = 6;
/// The smallest maximum that all APIs accept. No route shortens it further.
const PROBE_TOKENS: u64 = 16;
/// The behaviours that are chosen for each request.
const ATTEMPTS: usize = 4;

pub fn make_requests(sources: &Sources<'_>) -> Vec<Request> {
    let mut requests = Vec::new();
    let per_wave = if sources.has(Feature::Agents) { AGENTS_PER_WAVE } else { REQUESTS_PER_WAVE };
    for number in 0..WAVES * per_wave + PROBES {
        let mut request = make_chat(sources.seed, number);
        choose_name(sources, number, &mut request);
        if number < WAVES * per_wave {
            request.wave = Some(number / per_wave);
            vary(sources, number, &mut request);
            if sources.has(Feature::Agents) && !request.entry.is_program() {
                turn_into_agent(sources, number, &mut request);
            }
        } else {
            request.max_tokens = Some(PROBE_TOKENS);
            request.delay_ms = 0;
        }
        requests.push(request);
    }
    requests
}

fn make_chat(seed: u64, number: usize) -> Request {
    let mut random = make_source(seed, "chat", number);
    let prompt = random.random_range(10..60);
    let cached = if random.random_bool(0.3) { prompt / 2 } else { 0 };
    Request {
        wave: None,
        after_ms: random.random_range(0..500),
        gateway: random.random_range(0..2),
        caller: pick(&mut random, &Caller::list()),
        entry: Entry::Chat,
        model: pick(&mut random, &[Model::Large, Model::Large, Model::Large, Model::Medium, Model::Small])
            .name()
            .into(),
        max_tokens: Some(random.random_range(32..160)),
        streams: false,
        has_earlier_answer: false,
        linked_tokens: 0,
        usage: Usage { prompt, cached, completion: random.random_range(16..70) },
        delay_ms: random.random_range(20..300),
        behaviours: Vec::new(),
        large_model_failure: None,
        hang_up: None,
        repeats: Vec::new(),
    }
}

fn choose_name(sources: &Sources<'_>, number: usize, request: &mut Request) {
    let Some(model) = Model::find(&request.model) else { return };
    if let Some(mut random) = sources.open_for_some(Feature::Spellings, number, 0.3) {
        request.model = pick(&mut random, &model.spellings()[1..]).to_owned();
    }
    if sources.open_for_some(Feature::Aliases, number, 0.4).is_some() {
        request.model = find_alias(model).unwrap_or(model.name()).to_owned();
    }
    let is_late = number >= REQUESTS_PER_WAVE;
    if model == Model::Large && is_late && sources.open_for_some(Feature::NewAliases, number, 0.2).is_some() {
        FRESH.clone_into(&mut request.model);
    }
}

fn vary(sources: &Sources<'_>, number: usize, request: &mut Request) {
    let applies = |feature: Feature, share: f64| sources.open_for_some(feature, number, share).is_some();
    for (feature, share, entry) in [
        (Feature::Messages, 0.3, Entry::Messages),
        (Feature::Responses, 0.25, Entry::Responses),
        (Feature::Background, 0.08, Entry::Background),
        (Feature::HttpApi, 0.12, Entry::HttpApi),
        (Feature::Limiter, 0.12, Entry::Limiter),
    ] {
        if applies(feature, share) {
            request.entry = entry;
        }
    }
    if sources.open_for_some(Feature::Job, number / REQUESTS_PER_WAVE, 0.7).is_some()
        && !number.is_multiple_of(4)
    {
        request.caller = Caller::job();
        request.after_ms += request.after_ms / 2;
    }
    // Slower requests make lines that last, and an order that the oracle can tell.
    if sources.has(Feature::Waiting) {
        request.delay_ms += 200;
        request.after_ms *= 2;
    }
    if applies(Feature::CachedPrompts, 0.4) {
        request.usage.prompt *= 3;
        request.usage.cached = request.usage.prompt * 97 / 100;
    }
    if request.entry.is_program() {
        // A program calls its provider itself, so it has no aliases. Some programs find nothing to do, and release their hold.
        if is_alias(&request.model) {
            request.model = make_chat(sources.seed, number).model;
        }
        if applies(Feature::ProviderErrors, 0.2) {
            request.behaviours.push(Behaviour::Fail(503));
        }
        return;
    }

    request.streams = request.entry != Entry::Background && applies(Feature::Streams, 0.5);
    request.has_earlier_answer = applies(Feature::EarlierAnswers, 0.5);
    if applies(Feature::LargeMaximum, 0.15) {
        request.max_tokens = Some(1_500);
    }
    // Anthropic's API needs a maximum.
    let has_defaults = sources.has(Feature::Defaults);
    if request.entry != Entry::Messages
        && let Some(mut random) =
            sources.open_for_some(Feature::NoMaximum, number, if has_defaults { 0.7 } else { 0.3 })
    {
        request.max_tokens = None;
        request.usage.completion *= if has_defaults { pick(&mut random, &[1, 100, 700]) } else { 3 };
    }
    if let Some(mut random) = sources.open_for_some(Feature::LinkedPrompts, number, 0.3) {
        if request.entry != Entry::Background {
            request.entry = Entry::Responses;
        }
        request.linked_tokens = random.random_range(100..400) * if has_defaults { SIZE_FACTOR } else { 1 };
        request.usage.prompt += request.linked_tokens;
    }
    request.behaviours =
        (0..ATTEMPTS).map(|attempt| pick_behaviour(sources, number, attempt, request)).collect();
    if let Some(mut random) = sources.open_for_some(Feature::ModelDown, number / REQUESTS_PER_WAVE, 0.5) {
        request.large_model_failure = Some(Behaviour::Fail(pick(&mut random, &[503, 504, 504])));
    }
    if let Some(mut random) = sources.open_for_some(Feature::HangUps, number, 0.15) {
        let after_ms = HangUp::AfterMs(random.random_range(1..300));
        request.hang_up =
            Some(if request.streams && random.random_bool(0.6) { HangUp::InAnswer } else { after_ms });
    }
    if let Some(mut random) = sources.open_for_some(Feature::IdempotencyKeys, number, 0.25) {
        for _ in 0..random.random_range(1..=2) {
            let pause_ms = pick(&mut random, &[None, Some(0), Some(300), Some(300)]);
            request.repeats.push(Repeat { gateway: random.random_range(0..2), pause_ms });
        }
    }
}

fn pick_behaviour(sources: &Sources<'_>, number: usize, attempt: usize, request: &Request) -> Behaviour {
    let item = number * ATTEMPTS + attempt;
    if let Some(mut random) = sources.open_for_some(Feature::ProviderErrors, item, 0.3) {
        return Behaviour::Fail(pick(&mut random, &[429, 500, 500, 503, 529, 401, 400]));
    }
    // The mock provider starts a background response even if its first answer is cut.
    if request.entry == Entry::Background {
        return Behaviour::Answer;
    }
    if let Some(mut random) = sources.open_for_some(Feature::LostAnswers, item, 0.25) {
        let late = if request.streams { Behaviour::BreakOff } else { Behaviour::Disconnect };
        let timeout = Behaviour::Fail(504);
        return pick(
            &mut random,
            &[Behaviour::Hang, Behaviour::Disconnect, timeout, timeout, Behaviour::Cut, late],
        );
    }
    if sources.open_for_some(Feature::MissingUsage, item, 0.15).is_some() {
        return Behaviour::OmitUsage;
    }
    Behaviour::Answer
}
