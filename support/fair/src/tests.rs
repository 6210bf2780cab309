//! Tests of each rule of the queue, and of random calls. `client/tests/fairness.rs` measures how fair it is over long
//! stretches of traffic.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

fn turn(tenant: &str, weight: u32, priority: u32, cost: u64) -> Turn {
    Turn { tenant: TenantId::new(tenant).unwrap(), weight, priority, cost }
}

/// Starts the next request and ends it at once, with a cost.
fn run_next(queue: &mut FairQueue, cost: u64) -> Ticket {
    let ticket = queue.start_next().unwrap();
    assert!(queue.finish(ticket, cost));
    ticket
}

#[test]
fn slots_and_room_are_bounded() {
    let mut queue = FairQueue::new(2, 4);
    let first = queue.arrive(turn("a", 1, 0, 1)).unwrap();
    let second = queue.arrive(turn("b", 1, 0, 1)).unwrap();
    let third = queue.arrive(turn("c", 1, 0, 1)).unwrap();
    assert_eq!(
        (queue.start_next(), queue.start_next(), queue.start_next()),
        (Some(first), Some(second), None)
    );
    assert!(queue.is_running(first) && !queue.is_running(third));
    for tenant in ["d", "e", "f"] {
        queue.arrive(turn(tenant, 1, 0, 1)).unwrap();
    }
    assert_eq!(queue.arrive(turn("g", 1, 0, 1)), Err(QueueFull));
    assert!(queue.finish(first, 1) && !queue.finish(first, 1) && !queue.finish(third, 1));
    assert_eq!(queue.start_next(), Some(third));
    queue.arrive(turn("g", 1, 0, 1)).unwrap();
}

#[test]
fn who_floods_the_queue_leaves_room_for_others() {
    let mut queue = FairQueue::new(1, 64);
    for (tenant, most) in [("a", 32), ("b", 16)] {
        let taken = (0..).take_while(|_| queue.arrive(turn(tenant, 1, 0, 1)).is_ok()).count();
        assert_eq!(taken, most, "{tenant}");
    }
    queue.arrive(turn("c", 1, 0, 1)).unwrap();
}

#[test]
fn weight_counts_for_tenants_that_come_once_too() {
    // One tenant has three times the weight of 30 others, which have one request each.
    let mut queue = FairQueue::new(1, 1_000);
    let heavy: BTreeSet<Ticket> = (0..30).map(|_| queue.arrive(turn("heavy", 3, 0, 6)).unwrap()).collect();
    for light in 0..30 {
        queue.arrive(turn(&format!("light-{light}"), 1, 0, 6)).unwrap();
    }
    let of_heavy: Vec<bool> = (0..34).map(|_| heavy.contains(&run_next(&mut queue, 6))).collect();
    assert_eq!(
        of_heavy,
        [&[true; 3][..], &[false; 30], &[true]].concat(),
        "three, then each of the others once"
    );
}

#[test]
fn time_away_gives_no_credit() {
    let mut queue = FairQueue::new(1, 1_000);
    queue.arrive(turn("late", 1, 0, 1)).unwrap();
    for _ in 0..400 {
        queue.arrive(turn("busy", 1, 0, 1)).unwrap();
    }
    for _ in 0..200 {
        run_next(&mut queue, 1);
    }
    let late: BTreeSet<Ticket> = (0..100).map(|_| queue.arrive(turn("late", 1, 0, 1)).unwrap()).collect();
    let of_late = (0..100).filter(|_| late.contains(&run_next(&mut queue, 1))).count();
    assert!((49..=51).contains(&of_late), "{of_late} of 100");
}

/// The share of a tenant that has one request at a time, beside a tenant of equal weight that always has more waiting.
fn one_at_a_time(priority: u32, estimate: u64, actual: u64) -> u64 {
    let mut queue = FairQueue::new(1, 1_000);
    let mut single = queue.arrive(turn("single", 1, priority, estimate)).unwrap();
    let (mut of_single, mut of_other) = (0, 0);
    while of_single + of_other < 10_000 {
        while queue.arrive(turn("other", 1, 0, 10)).is_ok() {}
        let ticket = queue.start_next().unwrap();
        if ticket == single {
            queue.finish(ticket, actual);
            of_single += actual;
            single = queue.arrive(turn("single", 1, priority, estimate)).unwrap();
        } else {
            queue.finish(ticket, 10);
            of_other += 10;
        }
    }
    of_single
}

#[test]
fn neither_priority_nor_a_wrong_estimate_gives_a_larger_share() {
    for (priority, estimate, actual) in
        [(0, 10, 10), (u32::MAX, 10, 10), (0, 1, 10), (0, 1, 500), (9, 10, 30)]
    {
        let of_single = one_at_a_time(priority, estimate, actual);
        assert!(of_single <= 5_000 + 2 * actual, "{of_single} of 10000 at {priority}, {estimate}, {actual}");
        assert!(of_single >= 4_000, "{of_single} of 10000 at {priority}, {estimate}, {actual}");
    }
}

#[test]
fn what_was_charged_too_much_comes_back_but_not_for_time_away() {
    let mut queue = FairQueue::new(3, 1_000);
    let misjudged = queue.arrive(turn("a", 1, 0, 1_000)).unwrap();
    assert_eq!(queue.start_next(), Some(misjudged));
    let (a, b) = (turn("a", 1, 0, 10), turn("b", 1, 0, 10));
    for _ in 0..100 {
        queue.arrive(a.clone()).unwrap();
        queue.arrive(b.clone()).unwrap();
    }
    assert!(queue.finish(misjudged, 10));
    let began = queue.tenants[&b.tenant].charged;
    assert_eq!(queue.tenants[&a.tenant].charged, began, "it waits since b does");
    let ticket = queue.start_next().unwrap();
    assert_eq!(queue.tenants[&a.tenant].charged, began + compute_share(10, 1));
    assert!(queue.finish(ticket, 4));
    assert_eq!(queue.tenants[&a.tenant].charged, began + compute_share(4, 1));
}

#[test]
fn higher_priority_goes_first_and_the_oldest_request_is_not_forgotten() {
    let mut queue = FairQueue::new(1, 1_000);
    let low: Vec<Ticket> = (0..3).map(|_| queue.arrive(turn("a", 1, 0, 1)).unwrap()).collect();
    let high: Vec<Ticket> = (0..30).map(|_| queue.arrive(turn("a", 1, 5, 1)).unwrap()).collect();
    let order: Vec<Ticket> = (0..33).map(|_| run_next(&mut queue, 1)).collect();
    let position = |ticket: &Ticket| order.iter().position(|other| other == ticket).unwrap();
    assert_eq!(low.iter().map(position).collect::<Vec<_>>(), [7, 15, 23]);
    assert!(high.iter().map(position).is_sorted());
}

#[test]
fn priority_comes_first_between_tenants_too() {
    let mut queue = FairQueue::new(1, 1_000);
    let low = queue.arrive(turn("a", 1, 0, 10)).unwrap();
    let high = queue.arrive(turn("b", 1, 1, 10)).unwrap();
    assert_eq!([run_next(&mut queue, 10), run_next(&mut queue, 10)], [high, low]);
}

/// Checks the bound of client/FAIRNESS.md with a steady supply of new tenants, each with the best weight and priority.
#[test]
fn nobody_starves_behind_ever_new_tenants() {
    const ROOM: usize = 16;
    for (weight, cost) in [(1, 1), (10, 1), (1, 3), (10, 3)] {
        let mut queue = FairQueue::new(1, ROOM);
        let patient = queue.arrive(turn("patient", 1, 0, cost)).unwrap();
        let ratio = cost * u64::from(weight);
        let most = u64::from(2 * PRIORITY_LEAD_MAX + 5) * ROOM as u64 * ratio;
        let (mut others, mut came) = (0, 0);
        loop {
            while queue.arrive(turn(&format!("new-{came}"), weight, u32::MAX, 1)).is_ok() {
                came += 1;
            }
            if run_next(&mut queue, 1) == patient {
                break;
            }
            others += 1;
            assert!(others <= most, "{others} others went first, at weight {weight} and cost {cost}");
        }
        assert!(queue.tenants() <= ROOM * (PRIORITY_LEAD_MAX as usize + 2), "{} tenants", queue.tenants());
    }
}

#[test]
fn tenants_that_owe_much_are_remembered_up_to_a_limit() {
    let mut queue = FairQueue::new(2, 16);
    let endless = queue.arrive(turn("endless", 1, 0, 1)).unwrap();
    assert_eq!(queue.start_next(), Some(endless));
    for tenant in 0..2 * TENANTS_AHEAD_MAX {
        queue.arrive(turn(&format!("t{tenant}"), 1, 0, 1)).unwrap();
        run_next(&mut queue, 1_000_000);
    }
    assert_eq!(queue.tenants(), TENANTS_AHEAD_MAX + 1);
    queue.finish(endless, 1);
    assert_eq!(queue.tenants(), 0);
}

#[test]
fn whatever_is_asked_of_it_nothing_is_lost_or_left_over() {
    for seed in 0..200 {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let (slots, room) = (random.random_range(1..6), random.random_range(1..40));
        let mut queue = FairQueue::new(slots, room);
        let (mut waiting, mut running) = (Vec::new(), Vec::new());
        for step in 0..2_000 {
            let context = format!("seed {seed}, step {step}");
            let cost = if random.random_ratio(1, 50) { u64::MAX } else { random.random_range(0..100) };
            match random.random_range(0..10) {
                0..5 => {
                    let tenant = format!("t{}", random.random_range(0..12));
                    let priority = if random.random() { 0 } else { random.random() };
                    match queue.arrive(turn(&tenant, random.random_range(0..20_000), priority, cost)) {
                        Ok(ticket) => waiting.push(ticket),
                        Err(QueueFull) => {
                            assert!(2 * waiting.len() >= room, "{context}: refused with room for all")
                        }
                    }
                }
                5..8 if !running.is_empty() => {
                    let ticket = running.swap_remove(random.random_range(0..running.len()));
                    assert!(queue.finish(ticket, cost), "{context}");
                }
                8 if !waiting.is_empty() => {
                    let ticket = waiting.swap_remove(random.random_range(0..waiting.len()));
                    assert!(queue.cancel(ticket) && !queue.cancel(ticket), "{context}");
                }
                9 if !running.is_empty() => {
                    let ticket = running.swap_remove(random.random_range(0..running.len()));
                    assert!(queue.cancel(ticket) && !queue.finish(ticket, 1), "{context}");
                }
                _ => {}
            }
            while let Some(ticket) = queue.start_next() {
                let at = waiting.iter().position(|other| *other == ticket);
                waiting.swap_remove(at.unwrap_or_else(|| panic!("{context}: {ticket:?} did not wait")));
                running.push(ticket);
            }
            assert_eq!((queue.waiting(), queue.running()), (waiting.len(), running.len()), "{context}");
            assert!(
                running.len() == slots || waiting.is_empty(),
                "{context}: a slot is free and somebody waits"
            );
            assert!(waiting.len() <= room, "{context}");
        }
        for ticket in waiting.into_iter().chain(running) {
            assert!(queue.cancel(ticket), "seed {seed}");
        }
        assert_eq!(queue.tenants(), 0, "seed {seed}: tenants that are gone leave nothing");
    }
}

#[test]
fn starting_at_once_changes_no_later_turn() {
    use rand::{RngExt, SeedableRng};
    let mut random = rand::rngs::StdRng::seed_from_u64(1);
    let (mut quick, mut plain) = (FairQueue::new(4, 50), FairQueue::new(4, 50));
    let (mut running, mut at_once) = (Vec::new(), 0);
    for _ in 0..20_000 {
        if running.is_empty() || random.random_bool(0.47) {
            let tenant = format!("t{}", random.random_range(0..5)).parse().unwrap();
            let (weight, priority) = (random.random_range(0..5), random.random_range(0..12));
            let turn = Turn { tenant, weight, priority, cost: random.random_range(0..100) };
            let arrived = plain.arrive(turn.clone());
            match quick.start_at_once(&turn) {
                Some(ticket) => {
                    assert_eq!(plain.start_next(), Some(ticket));
                    running.push(ticket);
                    at_once += 1;
                }
                None => assert_eq!(quick.arrive(turn), arrived),
            }
        } else {
            let (ticket, cost) =
                (running.swap_remove(random.random_range(0..running.len())), random.random_range(0..200));
            assert!(quick.finish(ticket, cost) && plain.finish(ticket, cost));
        }
        let next = plain.start_next();
        assert_eq!((quick.start_next(), quick.clock, &quick.ahead), (next, plain.clock, &plain.ahead));
        running.extend(next);
    }
    assert!((1_000..9_000).contains(&at_once), "{at_once}");
}

#[test]
fn a_kept_slot_is_taken_and_costs_only_if_it_is_used() {
    for is_used in [false, true] {
        let mut queue = FairQueue::new(1, 8);
        assert!(queue.keep_slot() && !queue.keep_slot());
        let [a, b] = ["a", "b"].map(|tenant| queue.arrive(turn(tenant, 1, 0, 1)).unwrap());
        assert_eq!(queue.start_next(), None);
        if is_used {
            let ticket = queue.start_in_kept(&turn("a", 1, 0, 50));
            assert!(queue.start_next().is_none() && queue.finish(ticket, 50));
        } else {
            queue.free_kept();
        }
        assert!(!queue.keep_slot(), "requests wait");
        assert_eq!([run_next(&mut queue, 1), run_next(&mut queue, 1)], if is_used { [b, a] } else { [a, b] });
    }
}

#[test]
fn the_users_of_a_tenant_take_turns() {
    let mut queue = FairQueue::new(1, 100);
    let tickets = ["job", "job", "job", "ann", "ann", "bob"]
        .map(|user| queue.arrive_as(turn("acme", 1, 0, 1), user.parse().ok()).unwrap());
    for at in [0, 3, 5, 1, 4, 2] {
        assert_eq!(queue.peek(), Some(tickets[at]));
        assert_eq!(run_next(&mut queue, 1), tickets[at]);
    }
}

#[test]
fn a_users_requests_start_by_rank_and_then_by_age() {
    let mut queue = FairQueue::new(1, 100);
    let tickets = [5, 3, 9, 3, 1, 0]
        .map(|rank| queue.arrive_ranked(turn("acme", 1, 0, 1), "ann".parse().ok(), rank).unwrap());
    queue.cancel(tickets[5]);
    for at in [4, 1, 3, 0, 2] {
        assert_eq!(queue.peek(), Some(tickets[at]));
        assert_eq!(run_next(&mut queue, 1), tickets[at]);
    }
    assert_eq!(queue.peek(), None);
}

#[test]
fn ever_lower_ranks_take_no_turn_from_another_user_or_tenant() {
    for (tenant, user) in [("acme", "ann"), ("other", "job")] {
        let mut queue = FairQueue::new(1, 1_000);
        let arrive_job = |queue: &mut FairQueue, rank| {
            queue.arrive_ranked(turn("acme", 1, 0, 1), "job".parse().ok(), rank).unwrap()
        };
        arrive_job(&mut queue, 100);
        let honest: Vec<_> = (1_000..1_030)
            .map(|rank| queue.arrive_ranked(turn(tenant, 1, 0, 1), user.parse().ok(), rank).unwrap())
            .collect();
        for (ticket, rank) in honest.into_iter().zip((0..100).rev()) {
            arrive_job(&mut queue, rank);
            let started = [run_next(&mut queue, 1), run_next(&mut queue, 1)];
            assert!(started.contains(&ticket), "{tenant} {user} {rank}");
        }
    }
}

#[test]
fn ever_lower_ranks_do_not_starve_a_lower_priority() {
    let mut queue = FairQueue::new(1, 1_000);
    queue.arrive_ranked(turn("acme", 1, 1, 1), "job".parse().ok(), 100).unwrap();
    let low = queue.arrive_as(turn("acme", 1, 0, 1), "ann".parse().ok()).unwrap();
    let mut started = (0..2 * limits::PRIORITY_LEAD_MAX).map(|_| {
        queue.arrive_ranked(turn("acme", 1, 1, 1), "job".parse().ok(), 0).unwrap();
        run_next(&mut queue, 1)
    });
    assert!(started.any(|ticket| ticket == low));
}

#[test]
fn a_low_priority_keeps_its_turns_and_uses_them_by_rank() {
    let mut queue = FairQueue::new(1, 1_000);
    let low =
        [9, 8].map(|rank| queue.arrive_ranked(turn("acme", 1, 0, 1), "ann".parse().ok(), rank).unwrap());
    for _ in 0..30 {
        queue.arrive_ranked(turn("acme", 1, 1, 1), "job".parse().ok(), 0).unwrap();
    }
    for ticket in [low[1], low[0]] {
        let started: Vec<_> = (0..limits::PRIORITY_LEAD_MAX).map(|_| run_next(&mut queue, 1)).collect();
        assert_eq!(started.last(), Some(&ticket));
    }
}

#[test]
fn a_late_correction_counts_also_for_a_tenant_that_does_not_wait() {
    let mut queue = FairQueue::new(1, 1_000);
    for _ in 0..100 {
        queue.arrive(turn("busy", 1, 0, 10)).unwrap();
    }
    for _ in 0..10 {
        run_next(&mut queue, 10);
    }
    for (tenant, difference, overtaken) in [("owes", 50, 6), ("overpaid", -50, 1)] {
        let turn = turn(tenant, 1, 0, 10);
        queue.correct_charge(&turn.tenant, 1, difference);
        let ticket = queue.arrive(turn).unwrap();
        assert_eq!((0..).take_while(|_| run_next(&mut queue, 10) != ticket).count(), overtaken, "{tenant}");
    }
}

/// Checks the bound of client/FAIRNESS.md for wrong estimates that are corrected after their request has left the queue.
#[test]
fn late_corrections_keep_real_usage_within_the_bound() {
    const COST_MAX: u64 = 100;
    const RUNNING_MAX: usize = 4;
    for seed in 0..20 {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        // The estimates of one tenant are far too small, and those of another too large.
        let turns = [("tiny", 1), ("middle", COST_MAX / 2), ("huge", COST_MAX)]
            .map(|(tenant, estimate)| turn(tenant, random.random_range(1..4), 0, estimate));
        let mut queue = FairQueue::new(1, 1_000);
        let mut waiting = BTreeMap::new();
        for at in [0, 0, 1, 1, 2, 2] {
            waiting.insert(queue.arrive(turns[at].clone()).unwrap(), at);
        }
        let mut running = Vec::new();
        let mut used = [0; 3];
        for _ in 0..5_000 {
            let ticket = queue.start_next().unwrap();
            let at = waiting.remove(&ticket).unwrap();
            waiting.insert(queue.arrive(turns[at].clone()).unwrap(), at);
            assert!(queue.finish(ticket, turns[at].cost));
            let actual = random.random_range(1..=COST_MAX);
            used[at] += actual;
            running.push((at, actual));
            if running.len() == RUNNING_MAX {
                let (at, actual) = running.swap_remove(random.random_range(0..RUNNING_MAX));
                let Turn { tenant, weight, cost, .. } = &turns[at];
                queue.correct_charge(tenant, *weight, i128::from(actual) - i128::from(*cost));
            }
        }
        let shares = [0, 1, 2].map(|at| used[at] / u64::from(turns[at].weight));
        let error = shares.iter().max().unwrap() - shares.iter().min().unwrap();
        assert!(error <= (2 + 6 * RUNNING_MAX as u64) * COST_MAX, "seed {seed}: {shares:?}");
    }
}
