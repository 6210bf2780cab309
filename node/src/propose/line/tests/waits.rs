//! Who gets a place, whose it is, and when it ends.

use std::assert_matches;

use holdfast_ledger::answer::Reason;
use holdfast_proto::Failure;

use super::*;
use crate::limits::line::REBUILD_MS;

/// Requests for other models pass this line.
const SLOT_OF_BIG: &str =
    "slot: { scope: global, match: { model: big }, unit: slots, concurrency: { limit: 1 }, wait_max: 10m }";

fn caller_of_big(tenant: &'static str) -> Caller {
    Caller { model: Some("big"), ..caller(tenant, 50, 60_000) }
}

#[test]
fn nobody_jumps_a_line_and_one_call_admits_one_reserve() {
    let mut leader = Leader::new(RATE);
    let mut first = caller("acme", 400, 5_000);
    assert!(leader.admits(&mut caller("acme", 1_000, 0)) && !leader.admits(&mut first));
    leader.now_ms += 300;
    let Answer::Refused(Refusal::InLine(line)) = leader.ask(&mut caller("acme", 1, 0)) else { panic!() };
    assert!(line.is_behind_others && line.waiting.is_none());
    leader.now_ms += 100;
    assert!(!leader.admits(&mut Caller { tenant: "thief", ..first }));
    let twice = [leader.command(&first), leader.command(&first)];
    assert_eq!(
        twice.map(|command| leader.lines.refuse(&leader.book, &command, leader.now_ms).is_none()),
        [true, false]
    );
}

#[test]
fn what_waiting_cannot_help_is_refused_at_once() {
    let budget = "budget: { scope: tenant, match: { tenant: poor }, unit: tokens, period: { limit: 0, every: lifetime }, wait_max: 1m }";
    let plain =
        "plain: { scope: tenant, match: { tenant: plain }, unit: requests, bucket: { amount: 1, per: 1s } }";
    let mut leader = Leader::new(&format!("{RATE}, {budget}, {plain}"));
    assert!(leader.admits(&mut caller("plain", 1_000, 0)));
    for (mut caller, reason) in [
        (caller("acme", 1_001, 9_000), Reason::NeverFits),
        (caller("poor", 1, 9_000), Reason::NeverFits),
        (caller("plain", 1, 9_000), Reason::Held),
    ] {
        assert_matches!(leader.ask(&mut caller), Answer::Refused(Refusal::Rejected(no)) if no.reason == reason);
    }
}

#[test]
fn a_wait_keeps_its_age_at_a_new_leader_and_a_tenant_has_its_share_of_places() {
    let mut leader =
        Leader::new("slots: { scope: global, unit: slots, concurrency: { limit: 1 }, wait_max: 5s }");
    let mut old = caller("acme", 1, 60_000);
    assert!(leader.admits(&mut old) && !leader.admits(&mut old));
    leader.hand_over();
    leader.now_ms += 4_000;
    assert_eq!(waiting(&leader.ask(&mut old)).unwrap().left_ms, 1_000);
    leader.now_ms += 1_000;
    assert_eq!(waiting(&leader.ask(&mut old)), None);

    let flood = |user: u64| Caller { user: Some(user.to_string().leak()), ..caller("flood", 1, 5_000) };
    let places =
        (0..PLACES_MAX).take_while(|user| waiting(&leader.ask(&mut flood(*user))).is_some()).count() as u64;
    assert_eq!(places, PLACES_MAX / 2 + 1, "shares bind when more than half is taken");
    assert!(waiting(&leader.ask(&mut old)).is_some());
}

#[test]
fn a_full_limit_without_wait_max_refuses_a_first_ask_at_once_and_a_waiter_at_its_turn() {
    let plain = "plain: { scope: tenant, match: { tenant: acme }, unit: tokens, bucket: { amount: 1, per: 1m, burst: 100 } }";
    let mut leader = Leader::new(&format!("{SLOT_OF_BIG}, {plain}"));
    let running = expect_id(leader.ask(&mut caller_of_big("other")));
    let mut waiter = caller_of_big("acme");
    assert!(waiting(&leader.ask(&mut waiter)).is_some());
    leader.spend(caller("acme", 100, 0));

    assert!(is_final_refusal(&leader.ask(&mut caller_of_big("acme"))));
    assert!(waiting(&leader.ask(&mut waiter)).is_some());

    leader.release(running);
    let Answer::Refused(Refusal::Rejected(rejection)) = leader.ask(&mut waiter) else { panic!() };
    assert_eq!(rejection.limit.to_string(), "plain");
    assert!(leader.admits(&mut caller_of_big("other")), "the slot is no longer set aside");
}

#[test]
fn a_freeze_and_a_spent_budget_refuse_a_waiter_before_its_turn() {
    let budget = "budget: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime } }";
    for stop in [Leader::freeze, Leader::spend] {
        let mut leader = Leader::new(&format!("{SLOT_OF_BIG}, {budget}"));
        assert!(leader.admits(&mut caller_of_big("other")));
        let mut waiter = caller_of_big("acme");
        assert!(waiting(&leader.ask(&mut waiter)).is_some());

        stop(&mut leader, caller("acme", 100, 0));
        assert!(is_final_refusal(&leader.ask(&mut waiter)));
        assert_eq!(leader.count_places("slot"), 0);
    }
}

#[test]
fn the_longest_wait_max_of_the_limits_that_have_stopped_a_place_counts() {
    for (own_s, slot_s) in [(10, 2), (2, 10)] {
        let mut leader = Leader::new(&format!(
            "own: {{ scope: tenant, unit: tokens, bucket: {{ amount: 100, per: 1s }}, wait_max: {own_s}s }}, \
             slot: {{ scope: global, unit: slots, concurrency: {{ limit: 1 }}, wait_max: {slot_s}s }}"
        ));
        assert!(leader.admits(&mut caller("acme", 100, 0)));
        let mut waiter = caller("acme", 100, 60_000);
        assert_eq!(waiting(&leader.ask(&mut waiter)).unwrap().left_ms, own_s * 1_000);

        // From now on, only the slot stops it.
        for left_s in (1..10).rev() {
            leader.now_ms += 1_000;
            assert_eq!(waiting(&leader.ask(&mut waiter)).unwrap().left_ms, left_s * 1_000);
        }
        leader.now_ms += 1_000;
        assert!(is_final_refusal(&leader.ask(&mut waiter)));
    }
}

#[test]
fn only_a_gateways_place_survives_a_changed_request_and_no_place_serves_another_user() {
    for (kind, tokens, user, is_admitted) in [
        (ReserveKind::OfGateway, 2, "ann", true),
        (ReserveKind::OfGateway, 1, "bob", false),
        (ReserveKind::OfProgram, 1, "ann", true),
        (ReserveKind::OfProgram, 2, "ann", false),
    ] {
        let mut leader = Leader::new(SLOT);
        let running = expect_id(leader.ask(&mut caller("other", 1, 0)));
        let mut waiter = Caller { kind, user: Some("ann"), ..caller("acme", 1, 60_000) };
        assert!(waiting(&leader.ask(&mut waiter)).is_some());
        leader.release(running);
        assert_eq!(
            leader.admits(&mut Caller { tokens, user: Some(user), ..waiter }),
            is_admitted,
            "{tokens} {user}"
        );
    }
}

#[test]
fn a_known_idempotency_key_does_not_end_the_place() {
    for kind in [ReserveKind::OfProgram, ReserveKind::OfGateway] {
        let mut leader = Leader::new(SLOT);
        let mut first = Caller { kind, ..caller("acme", 1, 60_000) };
        let running = expect_id(leader.ask(&mut Caller { key: Some("used"), ..first }));
        let mut second = caller("other", 1, 60_000);
        assert!(!leader.admits(&mut first) && !leader.admits(&mut second));

        assert_eq!(expect_id(leader.ask(&mut Caller { key: Some("used"), ..first })), running);
        assert_eq!(leader.count_places("slot"), 2);
        leader.release(running);
        assert!(!leader.admits(&mut second));
        assert!(leader.admits(&mut Caller { key: Some("unused"), ..first }));
    }
}

#[test]
fn a_new_leader_keeps_the_order_of_one_users_places() {
    let mut leader = Leader::new(SLOT);
    let running = expect_id(leader.ask(&mut caller("other", 1, 0)));
    let mut waiters = [Caller { user: Some("ann"), ..caller("acme", 1, 60_000) }; 12];
    for waiter in &mut waiters {
        leader.now_ms += 1;
        assert!(!leader.admits(waiter));
    }

    // The slot is free when the new leader begins, and the youngest always asks first.
    leader.release(running);
    leader.hand_over();
    leader.now_ms += 100;
    for waiter in waiters.iter_mut().rev() {
        assert!(!leader.admits(waiter));
    }
    leader.now_ms += REBUILD_MS;
    let mut left = &mut waiters[..];
    while let Some((oldest, younger)) = left.split_first_mut() {
        for waiter in younger.iter_mut().rev() {
            assert!(!leader.admits(waiter));
        }
        let id = expect_id(leader.ask(oldest));
        leader.release(id);
        left = younger;
    }
}

#[test]
fn while_a_new_leader_rebuilds_a_line_others_get_only_what_no_waiter_needs() {
    let mut leader = Leader::new(RATE);
    expect_id(leader.ask(&mut caller("other", 1_000, 0)));
    let mut waiter = caller("acme", 600, 60_000);
    assert!(!leader.admits(&mut waiter));

    leader.hand_over();
    leader.now_ms += 1_000;
    assert!(!leader.admits(&mut waiter));
    assert!(!leader.admits(&mut caller("other", 401, 0)));
    assert!(!leader.admits(&mut caller("acme", 1, 0)), "it would overtake its user's waiter");
    assert!(leader.admits(&mut caller("other", 400, 0)));
    leader.now_ms += REBUILD_MS;
    assert!(leader.admits(&mut waiter));
}

/// A gateway names its place again after that has ended, for example when it goes on with a cheaper model.
#[test]
fn a_place_that_has_ended_under_this_leader_does_not_wait_at_an_idle_limit() {
    let mut leader = Leader::new(RATE);
    for quiet_ms in [100, 60_000] {
        let place = expect_id(leader.ask(&mut caller("acme", 1, 60_000)));
        leader.now_ms += quiet_ms;
        let wait = Some(Wait { left_ms: 60_000, place: Some(place) });
        assert!(leader.admits(&mut Caller { wait, ..caller("acme", 1, 0) }), "after {quiet_ms} ms");
    }
}

#[test]
fn a_request_that_waits_for_a_period_budget_stops_nobody() {
    let mut leader = Leader::new(
        "budget: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime }, wait_max: 1m }",
    );
    let batch = expect_id(leader.ask(&mut caller("acme", 60, 0)));
    let mut large = caller("acme", 60, 60_000);
    for left_ms in [0, 60_000] {
        assert!(waiting(&leader.ask(&mut large)).is_some());
        assert!(leader.admits(&mut caller("acme", 1, left_ms)));
    }
    assert_eq!(leader.count_places("budget"), 1);
    leader.release(batch);
    assert!(leader.admits(&mut large));
}

#[test]
fn a_waiter_that_loses_a_race_for_a_budget_stops_nobody_at_an_idle_rate() {
    let budget =
        "budget: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime }, wait_max: 1m }";
    let mut leader = Leader::new(&format!("{budget}, {RATE}"));
    let batch = expect_id(leader.ask(&mut caller("acme", 60, 0)));
    // The id of the first waiter is a little older than the leader's first line.
    let mut loser = caller("acme", 60, 60_000);
    let first = leader.command(&loser);
    leader.now_ms += 20;
    let place = waiting(&leader.apply(&first)).map(|waiting| waiting.place);
    loser.wait = Some(Wait { left_ms: 60_000, place });

    leader.release(batch);
    let second = leader.command(&loser);
    assert!(leader.lines.refuse(&leader.book, &second, leader.now_ms).is_none());
    assert!(leader.admits(&mut caller("acme", 60, 0)));
    assert_eq!(expect_line(leader.apply(&second)).refusal.rejection().unwrap().limit.as_str(), "budget");

    assert_eq!(leader.count_places("rate"), 0);
    assert!(leader.admits(&mut caller("acme", 1, 0)));
}

#[test]
fn a_caller_that_does_not_wait_is_told_when_the_line_ends() {
    // The time includes the caller's own token. It is at most `wait_max`, and at least a second.
    for (wait_max, tokens, retry_after_ms) in
        [("10m", 1_000, 5_001), ("3s", 1_000, 3_000), ("10m", 20, 1_000)]
    {
        let mut leader = Leader::new(&RATE.replace("10m", wait_max));
        assert!(leader.admits(&mut caller("acme", 1_000, 0)));
        for _ in 0..5 {
            assert!(waiting(&leader.ask(&mut caller("acme", tokens, 60_000))).is_some());
        }
        let Answer::Refused(refusal) = leader.ask(&mut caller("other", 1, 0)) else { panic!() };
        let failure = Failure::from(&refusal);
        assert!(failure.message.contains("and come first"), "{}", failure.message);
        assert_eq!(failure.facts.retry_after_ms, Some(retry_after_ms));
        assert_eq!(failure.waiting(), None);
    }
}

#[test]
fn only_a_few_requests_for_each_slot_join_the_line_unless_it_moves_fast() {
    let mut leader = Leader::new("slots: { scope: tenant, unit: slots, concurrency: 2, wait_max: 5s }");
    let mut running = Vec::from_iter((0..2).map(|_| expect_id(leader.ask(&mut caller("free", 1, 0)))));
    let join = |leader: &mut Leader, user| {
        let mut caller = Caller { user, ..caller("free", 1, 5_000) };
        waiting(&leader.ask(&mut caller)).map(|_| caller)
    };
    let mut waiters = Vec::from_iter((0..300).filter_map(|_| join(&mut leader, None)));
    assert_eq!(waiters.len(), 10);

    for waiter in &mut waiters[..9] {
        leader.now_ms += 10;
        leader.release(running.remove(0));
        running.push(expect_id(leader.ask(waiter)));
    }
    assert_eq!((0..300).filter_map(|_| join(&mut leader, None)).count(), 300);
    assert!(join(&mut leader, Some("colleague")).is_some());
}

#[test]
fn a_job_may_queue_for_the_slots_of_a_provider() {
    let mut leader = Leader::new(
        "own: { scope: global, match: { upstream: own }, unit: slots, concurrency: 1, wait_max: 5s }",
    );
    expect_id(leader.attempt(&caller("job", 1, 0), "own"));
    assert!((0..100).all(|_| waiting(&leader.ask_for(&mut caller("job", 1, 5_000), "own")).is_some()));
}
