//! The situations that a long run must reach. Without them, a checker could pass only because it had nothing to judge.

use crate::case::acts::{Act, Fault, Frozen, PlanEdit, Trigger};
use crate::case::names::{FRESH, Model, is_alias};
use crate::case::requests::{Behaviour, Entry};
use crate::case::setup::{Limit, LimitKind, OutputWeight, Unit};
use crate::history::{Attempt, DoneAct, Reply};
use crate::oracle::evidence::Evidence;
use crate::oracle::trace::Trace;

type CallTest = fn(&Evidence<'_>, &Trace<'_>) -> bool;
type RunTest = fn(&Evidence<'_>) -> bool;

const OF_CALLS: &[(&str, CallTest)] = &[
    ("a chat is answered", |_, trace| is_answered(trace, Entry::Chat)),
    ("a message is answered", |_, trace| is_answered(trace, Entry::Messages)),
    ("a response is answered", |_, trace| is_answered(trace, Entry::Responses)),
    ("a background response is booked", |_, trace| is_answered(trace, Entry::Background)),
    ("a program settles over HTTP", |_, trace| is_answered(trace, Entry::HttpApi)),
    ("a program settles on a Limiter", |_, trace| is_answered(trace, Entry::Limiter)),
    (
        "a program releases its hold",
        |_, trace| matches!(trace.call.reply, Reply::Settled(end) if end.tokens == 0),
    ),
    ("a stream is answered", |_, trace| trace.request.streams && trace.find_delivered().is_some()),
    ("a stream breaks off", |_, trace| matches!(trace.call.reply, Reply::BrokeOff { .. })),
    ("an answer has no usage", |_, trace| {
        has_behaviour(trace, Behaviour::OmitUsage) && trace.has_row("estimate")
    }),
    ("an answer exceeds its hold", |evidence, trace| {
        trace.sum_bill(Unit::Tokens) > evidence.bound_hold(trace, Unit::Tokens) as i64
    }),
    ("a linked prompt is answered", |_, trace| {
        trace.request.linked_tokens > 0 && trace.find_delivered().is_some()
    }),
    ("a crowded budget adds a maximum", |evidence, trace| {
        let usual = evidence.first_setup().completion_tokens();
        trace.request.max_tokens.is_none()
            && trace.attempts.iter().any(|attempt| attempt.max_tokens > Some(usual))
    }),
    ("a provider rejects an added maximum", |_, trace| !trace.repeats_without_maximum.is_empty()),
    ("a request waits for a budget of the first plan", |evidence, trace| {
        evidence.first_setup().is_first_plan && has_waited(evidence, trace)
    }),
    ("an alias is answered", |_, trace| is_alias(&trace.request.model) && trace.find_delivered().is_some()),
    ("a cloud's spelling is answered", |_, trace| {
        let is_spelled = Model::ALL.iter().any(|model| model.spellings()[2] == trace.request.model);
        is_spelled && trace.find_delivered().is_some()
    }),
    ("a caller leaves a running attempt", |_, trace| {
        trace.call.reply == Reply::HungUp && !trace.attempts.is_empty()
    }),
    ("a caller leaves a whole answer unread", |evidence, trace| {
        trace.find_abandoned(evidence.first_setup()).is_some()
    }),
    ("a caller leaves a line", |evidence, trace| {
        trace.call.reply == Reply::HungUp && trace.attempts.is_empty() && evidence.may_wait(trace)
    }),
    ("a budget refuses", |evidence, trace| is_refused_by(evidence, trace, |kind| kind == LimitKind::Budget)),
    ("a rate refuses", |evidence, trace| {
        is_refused_by(evidence, trace, |kind| matches!(kind, LimitKind::Rate { .. }))
    }),
    ("a rate with counts refuses", |evidence, trace| {
        let id = trace.error().and_then(|error| error.limit.as_ref());
        evidence.first_setup().limits.iter().any(|limit| Some(&limit.id) == id && limit.counts.is_some())
    }),
    ("a rate leaves out cached tokens", |evidence, trace| {
        is_weighed_by(evidence, trace, |limit, answer| {
            limit.upstream.is_none() && skips_cache(limit) && answer.usage.cached > 0
        })
    }),
    ("a quota leaves out cached tokens", |evidence, trace| {
        is_weighed_by(evidence, trace, |limit, answer| {
            limit.upstream.is_some() && skips_cache(limit) && answer.usage.cached > 0
        })
    }),
    ("a conversation is held as cached", |evidence, trace| {
        trace.request.has_earlier_answer && is_weighed_by(evidence, trace, |limit, _| skips_cache(limit))
    }),
    ("a maximum counts as output", |evidence, trace| {
        is_weighed_by(evidence, trace, |limit, answer| {
            answer.max_tokens.is_some()
                && limit.counts.is_some_and(|counts| counts.output == OutputWeight::MaxTokens)
        })
    }),
    ("a maximum above a rate's burst is answered", |evidence, trace| {
        is_weighed_by(evidence, trace, |limit, answer| {
            limit.upstream.is_none() && answer.max_tokens > Some(limit.amount)
        })
    }),
    ("an answer exceeds its likely amount", |evidence, trace| {
        is_weighed_by(evidence, trace, |limit, answer| {
            evidence.measure_charge(limit, trace, answer).settled > evidence.bound_weighed_hold(limit, trace)
        })
    }),
    ("an agent runs under an idle rate or quota", |evidence, trace| {
        evidence.is_without_faults()
            && evidence.list_limits(trace).iter().any(|limit| evidence.is_idle(limit, trace))
    }),
    ("an agent's stream is lost", |_, trace| {
        trace.request.streams && trace.request.max_tokens > Some(100_000) && trace.has_row("estimate")
    }),
    ("a cap refuses", |evidence, trace| is_refused_by(evidence, trace, |kind| kind == LimitKind::Cap)),
    ("a quota refuses", |_, trace| trace.has_code("upstream_busy")),
    ("a route refuses", |_, trace| trace.has_code("invalid_request")),
    ("a freeze refuses", |_, trace| trace.is_frozen()),
    ("a person is frozen", |_, trace| trace.has_code("person_frozen")),
    ("a removed key is refused", |_, trace| trace.has_code("invalid_api_key")),
    ("a model is not allowed", |_, trace| trace.has_code("model_not_allowed")),
    ("a request waits and runs", has_waited),
    ("a program waits and runs", |evidence, trace| {
        trace.request.entry.is_program() && has_waited(evidence, trace)
    }),
    ("a request is degraded", |_, trace| trace.has_mark("degraded")),
    ("a request is shortened", |_, trace| trace.has_mark("shortened")),
    ("a request runs in a dry run", |_, trace| trace.rows.iter().any(|row| row.lane == "shadow")),
    ("another upstream answers", |_, trace| {
        trace.find_delivered().is_some_and(|answer| answer.upstream != trace.attempts[0].upstream)
    }),
    ("an upstream is asked again", |_, trace| {
        trace
            .attempts
            .windows(2)
            .any(|two| (&two[0].upstream, &two[0].model) == (&two[1].upstream, &two[1].model))
    }),
    ("a fallback answers", |_, trace| trace.has_mark("fallback") && trace.find_delivered().is_some()),
    ("a fallback answers after an attempt that may have run", |_, trace| {
        trace.has_mark("fallback") && trace.find_delivered().is_some() && trace.attempts[0].may_have_run()
    }),
    ("a failover changes the spelling", |_, trace| {
        let is_respelled = |two: &[&Attempt]| {
            two[0].model != two[1].model && Model::find(&two[0].model) == Model::find(&two[1].model)
        };
        trace.attempts.windows(2).any(is_respelled) && trace.count_reservations() > 1
    }),
    ("a limit counts under another name", |evidence, trace| {
        is_limited_by_other_name(evidence, trace, |limit| limit.upstream.is_none())
    }),
    ("a quota counts under another name", |evidence, trace| {
        is_limited_by_other_name(evidence, trace, |limit| limit.upstream.is_some())
    }),
    ("a program is counted under another name", |evidence, trace| {
        trace.request.entry.is_program() && is_limited_by_other_name(evidence, trace, |_| true)
    }),
    ("a freeze refuses under another name", |evidence, trace| {
        let has_other_name = |done: &DoneAct| {
            matches!(&done.act, Act::Freeze(Frozen { model: Some(name), .. })
                if *name != trace.request.model && evidence.may_name(trace, name))
        };
        trace.is_frozen() && evidence.history.acts.iter().any(has_other_name)
    }),
    ("a new limit counts a model", |evidence, trace| {
        trace.find_delivered().is_some_and(|answer| {
            list_known_acts(evidence, trace).any(|act| {
                matches!(act, Act::Publish(PlanEdit::AddLimit(limit)) if evidence.is_meant_for(limit, trace, answer))
            })
        })
    }),
    ("a spelling is answered at its new price", |evidence, trace| {
        trace.find_delivered().is_some_and(|answer| {
            list_known_acts(evidence, trace)
                .any(|act| matches!(act, Act::Publish(PlanEdit::AddPrice(name, _)) if *name == answer.model))
        })
    }),
    ("a new alias is answered", |_, trace| trace.request.model == FRESH && trace.find_delivered().is_some()),
    ("a new alias brings a limit", |evidence, trace| {
        is_limited_by_other_name(evidence, trace, |limit| limit.model.as_deref() == Some(FRESH))
    }),
    ("a repeat meets a new price", |evidence, trace| {
        let calls = evidence.list_calls_of(trace.call.request);
        evidence.history.acts.iter().any(|done| {
            matches!(done.act, Act::Publish(PlanEdit::SetPrice(..) | PlanEdit::AddPrice(..)))
                && done.known_by_ms() < trace.call.sent_ms
                && calls.iter().any(|first| first.call.sent_ms < done.began_ms && !first.attempts.is_empty())
        })
    }),
    ("an answer pays the price of its date", |evidence, trace| {
        let setup = evidence.first_setup();
        let pays_date =
            |answer: &Attempt| setup.find_answer_price(&answer.model) != setup.find_price(&answer.model);
        !trace.request.entry.is_program() && trace.find_delivered().is_some_and(pays_date)
    }),
    ("an answer pays a final price", |evidence, trace| {
        let final_name = evidence.first_setup().final_model.map(Model::name);
        let is_final = |answer: &Attempt| final_name == Some(answer.model.as_str());
        !trace.request.entry.is_program() && trace.find_delivered().is_some_and(is_final)
    }),
    ("a maximum is lowered to the model's", |evidence, trace| {
        trace.find_delivered().is_some_and(|answer| {
            answer.max_tokens < trace.request.max_tokens
                && answer.max_tokens == evidence.first_setup().find_stated_max(&answer.model)
        })
    }),
    ("a provider rejects a maximum", |evidence, trace| {
        trace.attempts.iter().any(|attempt| {
            attempt.is_rejected()
                && evidence.first_setup().exceeds_output_max(&attempt.model, attempt.max_tokens)
        })
    }),
    ("a failure is free", |_, trace| {
        !trace.attempts.is_empty() && trace.error().is_some() && trace.sum_bill(Unit::Tokens) == 0
    }),
    ("a timeout is charged", |_, trace| {
        trace.has_code("upstream_timeout") && trace.sum_bill(Unit::Tokens) > 0
    }),
    (
        "an answer is replayed",
        |_, trace| matches!(&trace.call.reply, Reply::Answer(answer) if answer.is_replay),
    ),
    ("a key is in use", |_, trace| trace.has_code("in_progress")),
    ("a key works after a free failure", |evidence, trace| {
        let calls = evidence.list_calls_of(trace.call.request);
        trace.find_delivered().is_some() && calls.iter().filter(|call| !call.attempts.is_empty()).count() > 1
    }),
    ("a request runs on a shard", |_, trace| trace.has_row("shard_run")),
    ("a request passes an open route", |_, trace| trace.has_row("open_run")),
    ("an outage refuses", |_, trace| trace.has_code("limiter_unavailable")),
    ("a program settles during a fault", |_, trace| {
        trace.is_disturbed && matches!(trace.call.reply, Reply::Settled(_))
    }),
    ("a killed gateway's hold is booked", |_, trace| {
        trace.call.reply == Reply::Lost && trace.sum_bill(Unit::Tokens) > 0
    }),
    ("explain refuses", |_, trace| trace.call.explained.is_some_and(|explained| !explained.admits_smaller)),
];

const OF_RUNS: &[(&str, RunTest)] = &[
    ("a budget alerts", |evidence| evidence.history.rest.events.iter().any(|event| event.kind == "CROSSED")),
    ("a request is refunded", |evidence| evidence.history.rest.rows.iter().any(|row| row.kind == "reversal")),
    ("an amount is set", |evidence| has_act(evidence, |done| matches!(done.act, Act::SetAmount { .. }))),
    ("a budget is boosted", |evidence| has_act(evidence, |done| matches!(done.act, Act::Boost { .. }))),
    ("a freeze is lifted", |evidence| has_act(evidence, |done| matches!(done.act, Act::Unfreeze(_)))),
    ("the gateways reload", |evidence| has_act(evidence, |done| matches!(done.act, Act::RemoveUpstream(_)))),
    ("an act comes while an attempt runs", |evidence| {
        has_act(evidence, |done| done.trigger == Some(Trigger::AttemptRuns))
    }),
    ("an act comes while somebody waits", |evidence| {
        has_act(evidence, |done| done.trigger == Some(Trigger::SomebodyWaits))
    }),
    ("an act comes before a repeat", |evidence| {
        has_act(evidence, |done| done.trigger == Some(Trigger::RepeatIsDue))
    }),
    ("a gateway is cut off", |evidence| has_fault(evidence, |fault| matches!(fault, Fault::CutOff { .. }))),
    ("all nodes are down", |evidence| has_fault(evidence, |fault| matches!(fault, Fault::Outage { .. }))),
    ("the leader is killed", |evidence| has_fault(evidence, |fault| fault == Fault::KillLeader)),
    ("a fault comes while somebody waits", |evidence| {
        evidence.history.faults.iter().any(|done| done.trigger == Trigger::SomebodyWaits)
    }),
];

pub fn list_all() -> impl Iterator<Item = &'static str> {
    OF_CALLS.iter().map(|(name, _)| *name).chain(OF_RUNS.iter().map(|(name, _)| *name))
}

pub fn list_reached(evidence: &Evidence<'_>) -> Vec<&'static str> {
    let by_calls =
        OF_CALLS.iter().filter(|(_, test)| evidence.traces.iter().any(|trace| test(evidence, trace)));
    let by_run = OF_RUNS.iter().filter(|(_, test)| test(evidence));
    by_calls.map(|(name, _)| *name).chain(by_run.map(|(name, _)| *name)).collect()
}

fn is_answered(trace: &Trace<'_>, entry: Entry) -> bool {
    trace.request.entry == entry && trace.find_delivered().is_some()
}

fn has_behaviour(trace: &Trace<'_>, behaviour: Behaviour) -> bool {
    trace.attempts.iter().any(|attempt| attempt.behaviour == behaviour)
}

fn has_waited(evidence: &Evidence<'_>, trace: &Trace<'_>) -> bool {
    *evidence.find_turn(trace).start() > trace.call.sent_ms
}

fn is_refused_by(evidence: &Evidence<'_>, trace: &Trace<'_>, is_kind: fn(LimitKind) -> bool) -> bool {
    let id = trace.error().and_then(|error| error.limit.as_ref());
    evidence.timeline.last_setup().limits.iter().any(|limit| Some(&limit.id) == id && is_kind(limit.kind))
}

/// Whether a rate or a quota has weighed the call's answer, and the two pass the test.
fn is_weighed_by(
    evidence: &Evidence<'_>,
    trace: &Trace<'_>,
    test: impl Fn(&Limit, &Attempt) -> bool,
) -> bool {
    let Some(answer) = trace.find_delivered() else { return false };
    evidence.list_limits(trace).into_iter().any(|limit| {
        evidence.is_surely_weighed(limit, trace)
            && evidence.is_meant_for(limit, trace, answer)
            && evidence.find_exemption(limit, trace, answer).is_none()
            && test(limit, answer)
    })
}

fn skips_cache(limit: &Limit) -> bool {
    limit.counts.is_some_and(|counts| counts.cached == 0)
}

/// Whether one of the chosen limits has to count the call's answer, by a name that the caller has not sent.
fn is_limited_by_other_name(
    evidence: &Evidence<'_>,
    trace: &Trace<'_>,
    is_chosen: fn(&Limit) -> bool,
) -> bool {
    let Some(answer) = trace.find_delivered() else { return false };
    evidence.list_limits(trace).into_iter().any(|limit| {
        is_chosen(limit)
            && limit.model.as_ref().is_some_and(|name| *name != trace.request.model)
            && evidence.is_meant_for(limit, trace, answer)
            && evidence.find_exemption(limit, trace, answer).is_none()
    })
}

/// The acts that all gateways knew when the call was sent.
fn list_known_acts<'a>(evidence: &Evidence<'a>, trace: &Trace<'_>) -> impl Iterator<Item = &'a Act> {
    let sent_ms = trace.call.sent_ms;
    evidence.history.acts.iter().filter(move |done| done.known_by_ms() < sent_ms).map(|done| &done.act)
}

fn has_act(evidence: &Evidence<'_>, test: fn(&DoneAct) -> bool) -> bool {
    evidence.history.acts.iter().any(test)
}

fn has_fault(evidence: &Evidence<'_>, test: fn(Fault) -> bool) -> bool {
    evidence.history.faults.iter().any(|done| test(done.fault))
}
