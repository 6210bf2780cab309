//! The part of [`super::replay`] that judges refusals by the lines of quotas. Such a line can refuse an attempt at an upstream,
//! and a reserve that names it as its next attempt.

use holdfast_ledger::Book;
use holdfast_ledger::capacity::Wait;
use holdfast_ledger::ids::LimitId;
use holdfast_ledger::plan::OtherNames;
use holdfast_proto::Failure;

use crate::convert::build_sent_command;
use crate::history::{Call, Operation, RefusalFacts};

/// Whether a refusal names a quota, or says that it does.
pub(super) fn is_by_quota(book: &Book, refused: &RefusalFacts) -> bool {
    let limit = parse_limit(refused).and_then(|id| book.plan()?.plan.limit(&id));
    refused.next_attempt || limit.is_some_and(|limit| limit.is_upstream_limit())
}

/// The attempt that a refusal is about: the call itself, or its next attempt. `None` if the refusal's limit does not count it.
pub(super) fn find_attempt(book: &Book, call: &Call, refused: &RefusalFacts) -> Option<Call> {
    let attempt = if refused.next_attempt { call.to_next_attempt()? } else { call.clone() };
    let id = parse_limit(refused)?;
    let is_counted = book
        .plan()?
        .plan
        .upstream_limits(attempt.upstream()?, None, OtherNames::none())
        .any(|limit| limit.id == id);
    is_counted.then_some(attempt)
}

/// Whether a refusal from applied state is the one that its quota gives the attempt. It must blame the line if, and only if, the
/// quota has enough. Only the time to wait is the line's own.
pub(super) fn is_justified(book: &Book, operation: &Operation, refused: &RefusalFacts, at_ms: u64) -> bool {
    compute_refusal(book, operation, refused, at_ms).as_ref() == Some(refused)
}

fn compute_refusal(
    book: &Book,
    operation: &Operation,
    refused: &RefusalFacts,
    at_ms: u64,
) -> Option<RefusalFacts> {
    let attempt = find_attempt(book, &operation.call, refused)?;
    // With a place, the demand also lists a full quota without `wait_max`.
    let wait = Wait { left_ms: 0, place: operation.id.parse().ok() };
    let command = build_sent_command(&operation.id, &attempt, 1, Some(wait)).ok()??;
    let id = parse_limit(refused)?;
    let balance =
        book.demand(&command, at_ms)?.balances.into_iter().find(|balance| balance.key.limit == id)?;
    Some(RefusalFacts {
        line: !balance.is_short,
        next_attempt: refused.next_attempt,
        retry_after_ms: refused.retry_after_ms,
        ..RefusalFacts::from(&Failure::from(&balance.refusal).unlogged_at(at_ms))
    })
}

fn parse_limit(refused: &RefusalFacts) -> Option<LimitId> {
    refused.limit.as_ref()?.parse().ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use holdfast_ledger::Plan;
    use holdfast_ledger::command::{Command, PublishPlan};

    use super::*;
    use crate::check::replay;
    use crate::fixture::{self, Story};
    use crate::history::{Answered, GatewayStep, Outcome};

    /// A story whose plan has an unused quota of the upstream `alpha`.
    fn make_story() -> Story {
        let mut story = Story::with_one_reservation();
        let quota = "  alpha-slots: { scope: global, match: { upstream: alpha }, unit: slots, concurrency: { limit: 1 }, wait_max: 1s }\n";
        let document = format!("{}{quota}", story.book().plan().unwrap().document);
        story.append(vec![Command::PublishPlan(PublishPlan {
            expected_generation: None,
            force: false,
            plan: Arc::new(Plan::parse(&document).unwrap()),
            document: document.as_str().into(),
            actor: "fixture".parse().unwrap(),
        })]);
        story
    }

    fn make_call(story: &Story, step: Option<GatewayStep>) -> Call {
        let mut call = story.operations[1].call.clone();
        let Call::Reserve { gateway, .. } = &mut call else { panic!() };
        *gateway = step;
        call
    }

    /// Whether the replay accepts that the quota of `alpha` refuses a reserve with these facts.
    fn is_accepted(step: Option<GatewayStep>, next_attempt: bool, line: bool) -> bool {
        let mut story = make_story();
        let id = fixture::id(99).to_string();
        let at_ms = story.book().clock_ms();
        let at_alpha = make_call(&story, Some(GatewayStep::Attempt { upstream: "alpha".into() }));
        let command = build_sent_command(&id, &at_alpha, 1, None).unwrap().unwrap();
        let balance = story.book().demand(&command, at_ms).unwrap().balances.remove(0);
        let failure = Failure::from(&balance.refusal).unlogged_at(at_ms);
        let operation = Operation {
            id,
            call: make_call(&story, step),
            outcome: Outcome::Rejected,
            revision: Some(story.book().revision()),
            answered: Some(Answered::Refused(RefusalFacts {
                next_attempt,
                line,
                ..RefusalFacts::from(&failure)
            })),
            ..story.operations[1].clone()
        };
        story.operations.push(operation);
        replay::check(&story.operations, &story.applied()).1.is_empty()
    }

    #[test]
    fn a_quota_refuses_only_what_it_counts_and_for_a_true_reason() {
        let ask = |upstream: &str| Some(GatewayStep::Ask { upstream: upstream.into(), tokens: 5 });
        let attempt = |upstream: &str| Some(GatewayStep::Attempt { upstream: upstream.into() });
        for (step, next_attempt, line, accepted) in [
            (ask("alpha"), true, true, true),
            (attempt("alpha"), false, true, true),
            // The quota has enough.
            (ask("alpha"), true, false, false),
            (attempt("alpha"), false, false, false),
            // The mark `next_attempt` is wrong.
            (ask("alpha"), false, true, false),
            (attempt("alpha"), true, true, false),
            // The quota does not count the request.
            (ask("beta"), true, true, false),
            (attempt("beta"), false, true, false),
            (None, true, true, false),
            (None, false, true, false),
        ] {
            assert_eq!(
                is_accepted(step.clone(), next_attempt, line),
                accepted,
                "{step:?}, {next_attempt}, {line}"
            );
        }
    }
}
