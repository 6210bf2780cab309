//! Plants errors in stored histories, to show that each checker can fail. TESTING.md says how to store them again.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use super::evidence::Evidence;
use super::{CHECKERS, judge};
use crate::case::acts::{Act, Fault, Frozen, PlanEdit, Trigger};
use crate::case::names::{FRESH, Model};
use crate::case::requests::{Behaviour, Entry, Repeat, Request};
use crate::case::setup::{Counts, Limit, LimitKind, OutputWeight, Scope, TOTAL, Unit};
use crate::history::{
    Attempt, Balance, Call, DoneAct, DoneFault, ErrorReply, Event, Explained, History, Reply, Row, Subject,
};
use crate::known::is_known;

/// A copy of a history, and the call at which to plant. A plant returns `None` if the call does not suit it.
struct Site {
    history: History,
    call: usize,
}

type Plant = fn(&mut Site) -> Option<()>;

/// More than the plain tokens of all answers in a stored history.
const PLANTED_BURST: u64 = 20_000;

const PLANTS: &[(&str, Plant)] = &[
    ("answer_billed/wrong_bill", |site| site.answer_row().map(|row| row.tokens -= 1)),
    ("answer_billed/wrong_bill", |site| site.answer_row().map(|row| row.micros += 1)),
    ("answer_billed/wrong_bill", |site| {
        site.answer_row().cloned().map(|row| site.history.rest.rows.push(row))
    }),
    // The answer names a date with its own price, and has paid the plain one.
    ("answer_billed/wrong_bill", |site| site.add_dated_price()),
    // The answer has paid the date's price, although the plain entry is final.
    ("answer_billed/wrong_bill", |site| {
        let setup = &mut site.history.case.setup;
        let paid = setup.prices[&Model::Large];
        setup.spelling_prices.insert(Model::Large.dated_name().to_owned(), paid);
        setup.prices.insert(Model::Large, paid.scale(200));
        setup.final_model = Some(Model::Large);
        Some(())
    }),
    ("answer_billed/wrong_header", |site| match site.reply() {
        Reply::Answer(answer) => answer.micros.as_mut().map(|micros| *micros += 1),
        _ => None,
    }),
    ("leaver_billed/wrong_bill", |site| {
        site.answer_row()?.tokens -= 1;
        *site.reply() = Reply::HungUp;
        for upstream in &mut site.history.case.setup.upstreams {
            upstream.finishes_abandoned_streams = None;
        }
        Some(())
    }),
    ("failure_free/charged", |site| site.error().map(drop).and(site.row().map(|row| row.tokens += 1))),
    ("estimate_bounded/free", |site| site.estimate_row().map(|row| row.tokens = 0)),
    ("estimate_bounded/too_much", |site| site.estimate_row().map(|row| row.tokens += 2_000)),
    ("estimate_bounded/too_much", |site| site.kill_after_shortening()),
    ("fair_stream/too_much", |site| {
        site.estimate_row()?.tokens += 2_000;
        site.request_mut().max_tokens = Some(128_000);
        site.request_mut().streams = true;
        site.history.case.setup.has_expected_cost = true;
        Some(())
    }),
    ("program_billed/wrong_bill", |site| match site.reply() {
        Reply::Settled(settlement) if settlement.micros.is_some() => site.row().map(|row| row.tokens += 1),
        _ => None,
    }),
    ("program_billed/refused", |site| match site.reply() {
        Reply::Settled(settlement) => std::mem::take(&mut settlement.is_acknowledged).then_some(()),
        _ => None,
    }),
    ("row_owner/other_caller", |site| site.answer_row().map(|row| row.key = "another".to_owned())),
    ("row_owner/no_request", |site| site.answer_row().map(|row| row.labels.clear())),
    ("budget_sum/differs", |site| {
        site.history.rest.balances.get_mut(site.call).map(|balance| balance.used += 1)
    }),
    ("budget_sum/differs", |site| site.add_unused_budget_on_alias()),
    ("attempt_list/shared_reservation", |site| {
        let trace_id = site.history.calls[site.call].trace_id.clone();
        let later = site.history.attempts.iter_mut().filter(|attempt| attempt.trace_id == trace_id).nth(1)?;
        Model::find(&later.model)?.dated_name().clone_into(&mut later.model);
        Some(())
    }),
    ("attempt_list/payer_passed_on", |site| {
        site.estimate_row().map(|row| row.marks = "passed_on".to_owned())
    }),
    ("attempt_list/differs", |site| {
        site.row()?.attempts.first_mut().map(|attempt| attempt.upstream = "four".to_owned())
    }),
    ("attempt_list/payer_passed_on", |site| site.answer_row().map(|row| row.marks = "passed_on".to_owned())),
    ("stop_holds/frozen_caller", |site| site.freeze_first(None)),
    ("stop_holds/frozen_model", |site| site.freeze_first(Some(Model::Small.name()))),
    ("stop_holds/frozen_model", |site| {
        site.act_first(Act::AddAlias)?;
        site.freeze_first(Some(FRESH))
    }),
    ("stop_holds/removed_key", |site| {
        let key = site.request().caller.key.clone();
        site.act_first(Act::RemoveKey(key))
    }),
    // The person's name is unfrozen only after the call.
    ("stop_holds/stopped_person", |site| {
        let caller = site.request().caller.clone();
        site.act_first(Act::Unfreeze(Frozen {
            tenant: caller.tenant,
            user: Some(caller.user.clone()),
            model: None,
        }))?;
        site.history.acts[0].began_ms = 600_000;
        site.act_first(Act::RemovePerson(caller.user))
    }),
    ("stop_holds/after_waiting", |site| {
        site.add_line()?;
        site.attempt()?.arrived_ms += 60_000;
        let key = site.request().caller.key.clone();
        site.act_first(Act::RemoveKey(key))?;
        site.history.acts[0].known_ms = Some(site.history.calls[site.call].sent_ms);
        Some(())
    }),
    ("model_choice/no_candidate", |site| site.attempt().map(|attempt| attempt.model = "gpt-6".to_owned())),
    ("model_choice/not_allowed", |site| {
        let key = site.request().caller.key.clone();
        site.history.case.setup.allowed.insert(key, Vec::new());
        Some(())
    }),
    ("sent_request/secret", |site| site.attempt().map(|attempt| attempt.has_callers_secret = true)),
    ("sent_request/above_callers_maximum", |site| site.attempt().map(|attempt| attempt.max_tokens = None)),
    ("sent_request/above_route_maximum", |site| {
        site.history.case.setup.routes.large_tokens_max = Some(30);
        Some(())
    }),
    ("sent_request/above_models_maximum", |site| site.state_output_max(|sent| sent - 1)),
    ("one_run/ran_twice", |site| {
        site.error().filter(|error| error.status == 409)?;
        let trace_id = site.history.calls[site.call].trace_id.clone();
        let attempts = &mut site.history.attempts;
        attempts.push(Attempt {
            id: attempts.len(),
            trace_id,
            behaviour: Behaviour::Answer,
            ..attempts[0].clone()
        });
        Some(())
    }),
    ("one_run/blocked", |site| site.block_retry()),
    ("one_run/conflict", |site| site.error().map(|error| error.code = "idempotency_key_reused".to_owned())),
    ("budget_kept/exceeded", |site| site.add_limit(LimitKind::Budget, Unit::Tokens, 100)),
    ("budget_kept/exceeded", |site| {
        site.add_limit(LimitKind::Budget, Unit::Tokens, 100)?;
        site.name_last_limit(FRESH)?;
        site.act_first(Act::AddAlias)
    }),
    // Requests without a maximum may exceed it by one of them, and not by all.
    ("budget_kept/exceeded", |site| {
        site.history.case.setup.limits.retain(|limit| limit.kind != LimitKind::Budget);
        site.history.case.requests.iter_mut().for_each(|request| request.max_tokens = None);
        site.add_limit(LimitKind::Budget, Unit::Tokens, 100)
    }),
    // A date with its own price stays under the quota of its plain name.
    ("capacity_kept/quota", |site| {
        site.add_limit(LimitKind::Cap, Unit::Slots, 1)?;
        site.name_last_limit(Model::Large.name())?;
        site.history.case.setup.limits.last_mut()?.upstream = Some("one".to_owned());
        for attempt in site.history.attempts.iter_mut().filter(|attempt| attempt.is_of(Model::Large)) {
            Model::Large.dated_name().clone_into(&mut attempt.model);
        }
        site.add_dated_price()
    }),
    ("capacity_kept/cap", |site| site.add_limit(LimitKind::Cap, Unit::Slots, 1)),
    ("capacity_kept/rate", |site| site.add_limit(LimitKind::Rate { per_second: 1 }, Unit::Requests, 1)),
    // The answers fit into the rate only if their weight is forgotten.
    ("capacity_kept/rate", |site| {
        site.add_token_rate(Counts { cached: 1, output: OutputWeight::Factor(200) })
    }),
    // An answer has used far more than it held, and later requests have not waited for that debt.
    ("capacity_kept/rate", |site| {
        site.attempt()?.usage.completion = 2 * PLANTED_BURST;
        site.add_token_rate(Counts::default())
    }),
    // The quota has counted the real answers, and not their maximum.
    ("capacity_kept/quota", |site| {
        for attempt in &mut site.history.attempts {
            attempt.max_tokens = Some(PLANTED_BURST / 4);
        }
        site.add_token_rate(Counts { cached: 1, output: OutputWeight::MaxTokens })?;
        site.history.case.setup.limits.last_mut().map(|limit| limit.upstream = Some("one".to_owned()))
    }),
    // Only the worst case of this request would have filled the rate.
    ("true_refusal/had_room", |site| {
        site.add_token_rate(Counts::default())?;
        site.request_mut().max_tokens = Some(2 * PLANTED_BURST);
        site.refuse(429, "rate_limit_exceeded", Some("planted"))
    }),
    ("true_refusal/never_fits", |site| {
        site.add_token_rate(Counts::default())?;
        site.refuse(429, "rate_limit_exceeded", Some("planted"))?;
        site.error().map(|error| error.reason = Some("never fits".to_owned()))
    }),
    // A full rate has shortened an answer.
    ("true_refusal/shortened", |site| {
        site.add_token_rate(Counts { cached: 1, output: OutputWeight::Factor(1_000) })?;
        site.history.case.setup.routes.min_tokens = 1;
        site.attempt().map(|attempt| attempt.max_tokens = Some(1))
    }),
    ("true_refusal/had_room", |site| site.refuse(429, "insufficient_quota", Some(TOTAL))),
    ("true_refusal/other_limit", |site| site.refuse(429, "insufficient_quota", Some("unknown"))),
    ("true_refusal/quota_had_room", |site| site.refuse(503, "upstream_busy", None)),
    ("true_refusal/shortened", |site| site.attempt().map(|attempt| attempt.max_tokens = Some(1))),
    ("true_refusal/unmarked", |site| {
        site.attempt()?.max_tokens = Some(20);
        site.request_mut().model = FRESH.to_owned();
        site.state_output_max(|sent| sent)
    }),
    ("idle_limit/refused", |site| {
        site.add_idle_rate()?;
        site.refuse(429, "rate_limit_exceeded", Some("planted"))
    }),
    ("idle_limit/waited", |site| {
        site.add_idle_rate()?;
        site.answer_row().map(|row| row.waited_ms = 1)
    }),
    ("true_denial/ambiguous_model", |site| site.refuse(400, "ambiguous_model", None)),
    ("true_denial/no_outage", |site| site.refuse(503, "limiter_unavailable", None)),
    ("true_denial/invalid_api_key", |site| site.refuse(401, "invalid_api_key", None)),
    ("true_denial/model_not_allowed", |site| site.refuse(403, "model_not_allowed", None)),
    ("true_denial/model_not_found", |site| site.refuse(404, "model_not_found", None)),
    ("true_denial/frozen", |site| {
        site.refuse(429, "rate_limit_exceeded", None)?;
        site.error().map(|error| error.reason = Some("frozen".to_owned()))
    }),
    ("failover/untried", |site| site.refuse(502, "upstream_failed", None)),
    ("failover/needless_fallback", |site| {
        let requested = site.request().model.clone();
        let fallback = site.history.case.setup.list_fallbacks(&requested).first()?.clone();
        site.attempt().map(|attempt| attempt.model = fallback)
    }),
    ("fair_wait/refused_early", |site| {
        site.add_line()?;
        site.refuse(429, "rate_limit_exceeded", Some("planted"))?;
        site.error().map(|error| error.reason = Some("held".to_owned()))
    }),
    ("fair_wait/overtaken", |site| {
        site.add_line()?;
        site.attempt().map(|attempt| attempt.arrived_ms += 60_000)
    }),
    ("fair_wait/uncounted", |site| {
        site.add_line()?;
        site.answer_row()?.waited_ms = 1;
        site.row().map(|row| row.kind = "open_run".to_owned())
    }),
    ("fair_wait/too_long", |site| {
        site.add_line()?;
        site.attempt().map(|attempt| attempt.arrived_ms += 90_000)
    }),
    ("fair_wait/needless", |site| {
        site.add_line()?;
        site.answer_row().map(|row| row.waited_ms = 1)
    }),
    ("fair_wait/wait_without_line", |site| site.answer_row().map(|row| row.waited_ms = 1)),
    ("fair_wait/wait_overstated", |site| {
        site.add_line()?;
        site.answer_row().map(|row| row.waited_ms = 60_000)
    }),
    ("fair_wait/wait_understated", |site| {
        site.add_line()?;
        site.attempt().map(|attempt| attempt.arrived_ms += 60_000)
    }),
    ("fair_wait/held_before_start", |site| {
        site.add_line()?;
        site.answer_row()?.reserved_ms = Some(0);
        site.row().map(|row| row.started_ms = Some(60_000))
    }),
    ("fair_wait/held_between_attempts", |site| {
        site.add_line()?;
        site.answer_row()?.reserved_ms = Some(0);
        site.row()?.ended_ms = Some(120_000);
        let answer = site.attempt()?.clone();
        site.attempt()?.behaviour = Behaviour::Fail(500);
        let attempts = &mut site.history.attempts;
        attempts.push(Attempt { id: attempts.len(), arrived_ms: 90_000, ended_ms: Some(90_000), ..answer });
        Some(())
    }),
    ("explain_agrees/served", |site| site.refuse_in_explanation()),
    // The request has waited, but `explain` has named no limit with a line.
    ("explain_agrees/served", |site| {
        site.answer_row()?.waited_ms = 1;
        site.refuse_in_explanation()
    }),
    ("explain_agrees/insufficient_quota", |site| site.refuse(429, "insufficient_quota", Some(TOTAL))),
    ("reply_form/undocumented", |site| site.refuse(500, "internal", None)),
    ("reply_form/charged_and_retried", |site| site.error().map(|error| error.should_retry = None)),
    ("reply_form/hasty_retry", |site| {
        site.refuse(503, "upstream_busy", None)?;
        site.error().map(|error| error.retry_after_ms = Some(200))
    }),
    ("reply_form/hasty_retry", |site| {
        site.refuse(429, "rate_limit_exceeded", None)?;
        site.error()?.message = "other requests wait for the limit and come first".to_owned();
        site.error().map(|error| error.retry_after_ms = Some(200))
    }),
    ("reply_form/waits_for_spent_budget", |site| {
        site.refuse(429, "insufficient_quota", None)?;
        site.error().map(|error| error.message = "wait until they end".to_owned())
    }),
    ("reply_form/false_answer", |site| site.attempt().map(|attempt| attempt.behaviour = Behaviour::Cut)),
    ("reply_form/silent_cut", |site| {
        *site.reply() = Reply::BrokeOff { attempt: None, has_error_event: false };
        Some(())
    }),
    ("true_alert/missing", |site| site.history.rest.events.drain(..).next().map(drop)),
    ("true_alert/not_reached", |site| {
        let subject = site.history.rest.balances.get(site.call)?.subject.clone();
        site.history.rest.events.push(Event { kind: "CROSSED".to_owned(), subject, percent: Some(80) });
        Some(())
    }),
    ("at_rest/held", |site| site.history.rest.balances.first_mut().map(|balance| balance.held = 1)),
    ("at_rest/stale_gateway", |site| site.history.acts.first_mut().map(|done| done.known_ms = None)),
];

impl Site {
    fn request(&self) -> &Request {
        &self.history.case.requests[self.history.calls[self.call].request]
    }

    fn request_mut(&mut self) -> &mut Request {
        &mut self.history.case.requests[self.history.calls[self.call].request]
    }

    fn reply(&mut self) -> &mut Reply {
        &mut self.history.calls[self.call].reply
    }

    fn error(&mut self) -> Option<&mut ErrorReply> {
        if let Reply::Error(error) = self.reply() { Some(error) } else { None }
    }

    fn attempt(&mut self) -> Option<&mut Attempt> {
        let trace_id = &self.history.calls[self.call].trace_id;
        self.history.attempts.iter_mut().find(|attempt| attempt.trace_id == *trace_id)
    }

    fn row(&mut self) -> Option<&mut Row> {
        let trace_id = &self.history.calls[self.call].trace_id;
        self.history.rest.rows.iter_mut().find(|row| row.trace_id == *trace_id)
    }

    fn answer_row(&mut self) -> Option<&mut Row> {
        self.row().filter(|row| row.kind == "settlement" && row.has_usage())
    }

    fn estimate_row(&mut self) -> Option<&mut Row> {
        self.row().filter(|row| row.kind == "estimate")
    }

    /// Turns an answer into an error.
    fn refuse(&mut self, status: u16, code: &str, limit: Option<&str>) -> Option<()> {
        self.answer_row()?;
        let limit = limit.map(str::to_owned);
        *self.reply() =
            Reply::Error(ErrorReply { status, code: code.to_owned(), limit, ..ErrorReply::default() });
        Some(())
    }

    fn refuse_in_explanation(&mut self) -> Option<()> {
        let refuses = Explained {
            admits_smaller: false,
            admits_larger: false,
            names_fallback: false,
            names_wait: false,
        };
        self.history.calls[self.call].explained.as_mut().map(|explained| *explained = refuses)
    }

    /// Lets a call fail at no cost. Its retry in the same millisecond finds the key in use.
    fn block_retry(&mut self) -> Option<()> {
        self.request().repeats.is_empty().then_some(())?;
        self.refuse(502, "upstream_failed", None)?;
        self.attempt()?.behaviour = Behaviour::Fail(500);
        self.request_mut().repeats = vec![Repeat { gateway: 0, pause_ms: Some(0) }];
        let failed = self.history.calls[self.call].clone();
        let reply =
            Reply::Error(ErrorReply { status: 409, code: "in_progress".to_owned(), ..ErrorReply::default() });
        self.history.calls.push(Call {
            trace_id: "retry".to_owned(),
            sent_ms: failed.ended_ms,
            reply,
            ..failed
        });
        Some(())
    }

    fn freeze_first(&mut self, model: Option<&str>) -> Option<()> {
        let tenant = self.request().caller.tenant.clone();
        self.act_first(Act::Freeze(Frozen { tenant, user: None, model: model.map(str::to_owned) }))
    }

    /// Lets an act be known before the first request.
    fn act_first(&mut self, act: Act) -> Option<()> {
        self.history
            .acts
            .insert(0, DoneAct { act, trigger: None, began_ms: 0, acknowledged_ms: 0, known_ms: Some(0) });
        Some(())
    }

    /// Adds a limit that the run did not have.
    fn add_limit(&mut self, kind: LimitKind, unit: Unit, amount: u64) -> Option<()> {
        let id = "planted".to_owned();
        let limit = Limit {
            id,
            scope: Scope::Global,
            unit,
            kind,
            amount,
            model: None,
            upstream: None,
            wait_max_ms: None,
            counts: None,
            is_hard_stop: false,
        };
        self.history.case.setup.limits.push(limit);
        Some(())
    }

    /// Adds a rate of tokens that hardly refills.
    fn add_token_rate(&mut self, counts: Counts) -> Option<()> {
        self.add_limit(LimitKind::Rate { per_second: 1 }, Unit::Tokens, PLANTED_BURST)?;
        self.history.case.setup.has_likely_amounts = true;
        self.history.case.setup.limits.last_mut().map(|limit| limit.counts = Some(counts))
    }

    /// Adds a huge rate to a run in which nothing has failed, and whose requests were all forwarded.
    fn add_idle_rate(&mut self) -> Option<()> {
        self.add_limit(LimitKind::Rate { per_second: 1_000_000 }, Unit::Tokens, 60_000_000)?;
        let history = &mut self.history;
        history.case.setup.has_likely_amounts = true;
        history.faults.clear();
        history.attempts.iter_mut().for_each(|attempt| attempt.behaviour = Behaviour::Answer);
        history.case.requests.iter_mut().for_each(|request| request.entry = Entry::Chat);
        history.calls.iter().all(|call| call.reply != Reply::HungUp).then_some(())
    }

    fn name_last_limit(&mut self, name: &str) -> Option<()> {
        self.history.case.setup.limits.last_mut().map(|limit| limit.model = Some(name.to_owned()))
    }

    /// Adds a budget on an alias of the large model, whose balance has counted nothing.
    fn add_unused_budget_on_alias(&mut self) -> Option<()> {
        self.add_limit(LimitKind::Budget, Unit::Tokens, 1_000_000)?;
        self.name_last_limit(FRESH)?;
        let subject =
            Subject { limit: "planted".to_owned(), tenant: None, user: None, key: None, model: None };
        self.history.rest.balances.push(Balance { subject, used: 0, disputed: 0, held: 0 });
        self.act_first(Act::AddAlias)
    }

    fn add_dated_price(&mut self) -> Option<()> {
        let price = self.history.case.setup.prices[&Model::Large].scale(60);
        self.act_first(Act::Publish(PlanEdit::AddPrice(Model::Large.dated_name().to_owned(), price)))
    }

    /// Lets the plan state an `output_max` for the model of the call's last attempt. `choose` gets that attempt's maximum.
    fn state_output_max(&mut self, choose: fn(u64) -> u64) -> Option<()> {
        let trace_id = &self.history.calls[self.call].trace_id;
        let last = self.history.attempts.iter().rfind(|attempt| attempt.trace_id == *trace_id)?;
        let setup = &mut self.history.case.setup;
        setup.output_max.insert(Model::find(&last.model)?, choose(last.max_tokens?));
        setup.states_output_max = true;
        Some(())
    }

    /// Lets a killed gateway charge the whole hold for a request that it had shortened.
    fn kill_after_shortening(&mut self) -> Option<()> {
        self.estimate_row()?;
        self.attempt()?.max_tokens = Some(1);
        *self.reply() = Reply::Lost;
        let call = &self.history.calls[self.call];
        self.history.faults.push(DoneFault {
            fault: Fault::KillGateway { gateway: call.gateway },
            trigger: Trigger::AttemptRuns,
            began_ms: call.ended_ms,
            recovered_ms: call.ended_ms,
        });
        Some(())
    }

    fn add_line(&mut self) -> Option<()> {
        self.add_limit(LimitKind::Cap, Unit::Slots, 100)?;
        self.history.case.setup.limits.last_mut().map(|limit| limit.wait_max_ms = Some(60_000))
    }
}

fn load_histories() -> Vec<History> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/histories");
    let paths: BTreeSet<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.iter().map(|path| crate::load_history(path).unwrap()).collect()
}

fn list_signatures(history: &History) -> BTreeSet<String> {
    judge(&Evidence::new(history)).violations.into_iter().map(|violation| violation.signature).collect()
}

#[test]
#[ignore = "slow"]
fn each_planted_error_is_reported_and_the_stored_histories_are_not() {
    let histories = load_histories();
    for history in &histories {
        let signatures = list_signatures(history);
        assert!(
            signatures.iter().all(|signature| is_known(signature)),
            "seed {}: {signatures:?}",
            history.case.seed
        );
    }
    let mut missed = Vec::new();
    for (signature, plant) in PLANTS {
        assert!(!is_known(signature), "{signature} would be reported without the plant");
        let mut sites = histories
            .iter()
            .flat_map(|history| (0..history.calls.len()).map(|call| Site { history: history.clone(), call }));
        if !sites
            .any(|mut site| plant(&mut site).is_some() && list_signatures(&site.history).contains(*signature))
        {
            missed.push(signature);
        }
    }
    assert!(missed.is_empty(), "{missed:?}");
}

#[test]
fn cached_tokens_exceed_a_rate_only_if_it_counts_them() {
    for (cached, is_reported) in [(0, false), (1, true)] {
        let mut site = Site { history: load_histories().swap_remove(0), call: 0 };
        for attempt in &mut site.history.attempts {
            attempt.usage.prompt += PLANTED_BURST;
            attempt.usage.cached += PLANTED_BURST;
        }
        site.add_token_rate(Counts { cached, ..Counts::default() }).unwrap();
        assert_eq!(list_signatures(&site.history).contains("capacity_kept/rate"), is_reported);
    }
}

#[test]
fn each_checker_has_a_planted_error_and_a_row_in_the_manual() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../TESTING.md")).unwrap();
    for (checker, _) in CHECKERS {
        assert!(
            PLANTS.iter().any(|(signature, _)| signature.starts_with(&format!("{checker}/"))),
            "{checker}"
        );
        assert!(page.contains(&format!("\n| `{checker}` |")), "{checker}");
    }
}
