//! A gateway's place at the quotas of its next attempts.

use std::assert_matches;

use super::*;
use crate::limits::line::LAPSE_MS;
use crate::metrics::{Kind, Metrics, Sample};

impl Leader {
    pub(super) fn fill(&mut self, upstream: &'static str) {
        expect_id(self.attempt(&caller("filler", 1_000, 0), upstream));
    }

    pub(super) fn waits_at(&mut self, caller: &mut Caller, upstream: &'static str) -> bool {
        let line = expect_line(self.ask_for(caller, upstream));
        line.is_by_quota && line.waiting.is_some()
    }

    fn finds_busy(&mut self, caller: &mut Caller, upstream: &'static str) -> bool {
        let line = expect_line(self.ask_for(caller, upstream));
        line.is_by_quota && line.waiting.is_none()
    }
}

#[test]
fn a_request_that_waits_for_a_quota_never_reaches_the_book() {
    let mut leader = Leader::new(QUOTAS);
    leader.fill("east");
    let revision = leader.book.revision();
    let mut waiter = caller("acme", 500, 60_000);
    for _ in 0..5 {
        assert!(leader.waits_at(&mut waiter, "east"));
        leader.now_ms += 100;
    }
    assert_eq!(leader.book.revision(), revision);
    expect_id(leader.ask_for(&mut waiter, "east"));
    expect_id(leader.attempt(&waiter, "east"));
    assert!(leader.lines.places.lock().is_empty());
}

#[test]
fn an_amount_stays_set_aside_until_the_attempt_names_the_place() {
    for upstream in ["east", "plain"] {
        let mut leader = Leader::new(QUOTAS);
        let mut admitted = caller("acme", 600, 60_000);
        expect_id(leader.ask_for(&mut admitted, upstream));

        let without_place = caller("acme", 600, 0);
        let of_other_tenant = Caller { tenant: "other", ..admitted };
        for late in [without_place, of_other_tenant] {
            assert!(expect_line(leader.attempt(&late, upstream)).is_behind_others, "{upstream}");
        }
        expect_id(leader.attempt(&caller("other", 300, 0), upstream));
        expect_id(leader.attempt(&admitted, upstream));
        expect_id(leader.attempt(&caller("other", 100, 0), upstream));
        assert!(leader.lines.places.lock().is_empty());
    }
}

#[test]
fn an_amount_returns_if_no_attempt_follows() {
    for upstream in ["east", "plain"] {
        let mut leader = Leader::new(QUOTAS);
        expect_id(leader.ask_for(&mut caller("acme", 600, 60_000), upstream));
        let other = caller("other", 600, 0);
        leader.now_ms += LAPSE_MS - 1;
        assert!(expect_line(leader.attempt(&other, upstream)).is_behind_others, "{upstream}");
        leader.now_ms += 1;
        expect_id(leader.attempt(&other, upstream));
    }
}

#[test]
fn an_admitted_place_leaves_its_other_lines_without_charge() {
    let mut leader = Leader::new(QUOTAS);
    leader.fill("east");
    leader.fill("west");
    // One turn of acme costs less than that of the other tenant, and two cost more.
    let mut first = caller("acme", 600, 60_000);
    let mut second = caller("acme", 600, 60_000);
    let mut other = caller("other", 1_000, 60_000);
    assert!(leader.waits_at(&mut first, "east"));
    for waiter in [&mut first, &mut second, &mut other] {
        assert!(leader.waits_at(waiter, "west"));
    }

    // This ask makes the west call the first place.
    leader.now_ms += 1_000;
    assert!(leader.waits_at(&mut other, "west"));
    expect_id(leader.ask_for(&mut first, "east"));
    assert_eq!(leader.count_places("west"), 2);
    assert!(leader.waits_at(&mut other, "west"));
    expect_id(leader.ask_for(&mut second, "west"));
}

#[test]
fn each_position_lapses_by_itself() {
    let mut leader = Leader::new(&QUOTAS.replace("per: 1s", "per: 10s"));
    leader.fill("east");
    leader.fill("west");
    let mut waiter = caller("acme", 1_000, 60_000);
    assert!(leader.waits_at(&mut waiter, "east") && leader.waits_at(&mut waiter, "west"));
    for places_at_west in [1, 0] {
        leader.now_ms += LAPSE_MS;
        assert!(leader.waits_at(&mut waiter, "east"));
        assert_eq!(leader.count_places("west"), places_at_west);
    }
    let small = caller("acme", 1, 0);
    expect_id(leader.attempt(&small, "west"));
    assert!(expect_line(leader.attempt(&small, "east")).is_behind_others);
}

#[test]
fn a_later_candidate_that_is_frozen_or_spent_does_not_end_the_place() {
    let budget = "small: { scope: tenant, match: { model: small }, unit: tokens, period: { limit: 1000, every: lifetime } }";
    for stop in [Leader::freeze, Leader::spend] {
        let mut leader = Leader::new(&format!("{QUOTAS}, {budget}"));
        stop(&mut leader, Caller { model: Some("small"), ..caller("acme", 1_000, 0) });
        leader.fill("east");
        let mut first = Caller { model: Some("big"), ..caller("acme", 500, 60_000) };
        let mut second = caller("other", 500, 60_000);
        assert!(leader.waits_at(&mut first, "east") && leader.waits_at(&mut second, "east"));

        assert!(is_final_refusal(&leader.ask_for(&mut Caller { model: Some("small"), ..first }, "west")));
        assert_eq!(leader.count_places("east"), 2);
        leader.now_ms += 500;
        assert!(leader.waits_at(&mut second, "east"));
        expect_id(leader.ask_for(&mut first, "east"));
    }
}

#[test]
fn a_full_quota_without_wait_max_refuses_a_first_ask_at_once_and_a_waiter_at_its_turn() {
    let mut leader = Leader::new(&format!("{QUOTAS}, {SLOT}"));
    let running = expect_id(leader.ask(&mut caller("other", 1, 0)));
    let mut waiter = caller("acme", 100, 60_000);
    assert!(waiting(&leader.ask_for(&mut waiter, "plain")).is_some());
    leader.fill("plain");

    assert!(leader.finds_busy(&mut caller("acme", 100, 60_000), "plain"));
    let line = expect_line(leader.ask_for(&mut waiter, "plain"));
    assert!(line.waiting.is_some() && !line.is_by_quota);

    leader.release(running);
    assert!(leader.finds_busy(&mut waiter, "plain"));
}

#[test]
fn a_waiter_keeps_its_place_while_it_tries_a_quota_without_wait_max() {
    let mut leader = Leader::new(QUOTAS);
    leader.fill("east");
    leader.fill("plain");
    let mut waiter = caller("acme", 100, 60_000);
    assert!(leader.waits_at(&mut waiter, "east") && leader.finds_busy(&mut waiter, "plain"));
    assert_eq!(leader.count_places("east"), 1);
    assert_eq!(leader.count_places("plain"), 0);

    leader.now_ms += 100;
    expect_id(leader.ask_for(&mut waiter, "plain"));
    expect_id(leader.attempt(&waiter, "plain"));
    assert!(leader.lines.places.lock().is_empty());
}

#[test]
fn an_amount_returns_at_once_if_the_request_starts_or_ends_without_its_attempt() {
    let start = |id| Command::Start(Start::new(id, "op".parse().unwrap()));
    let release = |id| Command::Release(Release::new(id));
    for go_on in [start, release] {
        let mut leader = Leader::new(QUOTAS);
        let id = expect_id(leader.ask_for(&mut caller("acme", 600, 60_000), "east"));
        leader.apply(&go_on(id));
        assert!(leader.lines.places.lock().is_empty());
        expect_id(leader.attempt(&caller("other", 1_000, 0), "east"));
    }
}

fn with_team_slot() -> Leader {
    Leader::new(&format!(
        "{QUOTAS}, team: {{ scope: tenant, unit: slots, concurrency: {{ limit: 1 }}, wait_max: 10m }}"
    ))
}

#[test]
fn a_request_that_waits_for_a_quota_leaves_its_teams_slot_to_a_colleague() {
    let mut leader = with_team_slot();
    let running = expect_id(leader.ask(&mut caller("acme", 1, 0)));
    leader.fill("east");
    let mut job = caller("acme", 1_000, 60_000);
    assert!(!expect_line(leader.ask_for(&mut job, "east")).is_by_quota);
    leader.release(running);
    assert!(leader.waits_at(&mut job, "east"));

    let of_colleague = expect_id(leader.ask(&mut caller("acme", 1, 0)));
    assert!(leader.waits_at(&mut job, "east"));
    leader.release(of_colleague);
    leader.now_ms += 1_000;
    expect_id(leader.ask_for(&mut job, "east"));
}

#[test]
fn a_teams_limit_keeps_room_for_a_request_that_has_lost_a_turn_to_it() {
    let mut leader = with_team_slot();
    leader.fill("east");
    let mut job = caller("acme", 1_000, 60_000);
    assert!(leader.waits_at(&mut job, "east"));
    let of_colleague = expect_id(leader.ask(&mut caller("acme", 1, 0)));
    leader.now_ms += 1_000;
    assert!(!expect_line(leader.ask_for(&mut job, "east")).is_by_quota);

    leader.fill("east");
    leader.release(of_colleague);
    assert!(leader.waits_at(&mut job, "east"));
    assert!(!leader.admits(&mut caller("acme", 1, 0)));
    leader.now_ms += 1_000;
    expect_id(leader.ask_for(&mut job, "east"));
}

#[test]
fn a_teams_limit_keeps_room_briefly_and_longer_after_each_lost_turn() {
    let mut leader = Leader::new(
        "east: { scope: global, match: { upstream: east }, unit: slots, concurrency: { limit: 1 }, wait_max: 10m }, \
         team: { scope: tenant, unit: slots, concurrency: { limit: 1 }, wait_max: 6s }",
    );
    let mut at_quota = expect_id(leader.attempt(&caller("other", 1, 0), "east"));
    let mut job = caller("acme", 1, 600_000);
    assert!(leader.waits_at(&mut job, "east"));
    for wanted_ms in [1_000, 2_000, 3_000, 3_000] {
        let of_colleague = expect_id(leader.ask(&mut caller("acme", 1, 0)));
        leader.release(at_quota);
        assert!(!expect_line(leader.ask_for(&mut job, "east")).is_by_quota);
        at_quota = expect_id(leader.attempt(&caller("other", 1, 0), "east"));
        leader.release(of_colleague);

        let began_ms = leader.now_ms;
        while leader.waits_at(&mut job, "east") && leader.count_places("team") > 0 {
            leader.now_ms += 500;
        }
        assert_eq!(leader.now_ms - began_ms, wanted_ms);
    }
}

#[test]
fn metrics_count_a_full_quota_apart_from_global_limits_and_leave_out_waiters() {
    let mut leader = Leader::new(&format!("{QUOTAS}, {RATE}"));
    leader.fill("east");
    leader.fill("plain");
    let list_counted_levels = |leader: &mut Leader, kind: ReserveKind, left_ms: u64| {
        let metrics = Metrics::new();
        let mut asking = Caller { kind, ..caller("acme", 100, left_ms) };
        let command = leader.command(&asking);
        let answer = leader.ask(&mut asking);
        assert_matches!(answer, Answer::Refused(_));
        metrics.count_answer(Kind::of(&command), &answer);
        let page = metrics.encode(Sample::default());
        let mut levels = vec!["global", "upstream"];
        levels.retain(|level| page.contains(&format!("holdfast_rejections_total{{level=\"{level}\"")));
        levels
    };
    assert_eq!(list_counted_levels(&mut leader, ReserveKind::OfAttempt("plain"), 0), ["upstream"]);
    assert_eq!(list_counted_levels(&mut leader, ReserveKind::BeforeAttempt("plain"), 60_000), ["upstream"]);
    assert!(list_counted_levels(&mut leader, ReserveKind::BeforeAttempt("east"), 60_000).is_empty());

    let mut leader = Leader::new(&format!("{QUOTAS}, {RATE}"));
    leader.spend(caller("other", 1_000, 0));
    assert_eq!(list_counted_levels(&mut leader, ReserveKind::BeforeAttempt("west"), 0), ["global"]);
}

#[test]
fn metrics_count_the_admission_of_an_attempt_apart() {
    for (kind, is_apart) in
        [(ReserveKind::BeforeAttempt("plain"), false), (ReserveKind::OfAttempt("plain"), true)]
    {
        let mut leader = Leader::new(&format!("{QUOTAS}, {RATE}"));
        let mut asking = Caller { kind, ..caller("acme", 100, 0) };
        let metrics = Metrics::new();
        metrics.count_answer(Kind::of(&leader.command(&asking)), &leader.ask(&mut asking));
        assert_eq!(metrics.encode(Sample::default()).contains("holdfast_quota_admissions_total{"), is_apart);
    }
}
