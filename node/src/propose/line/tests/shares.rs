//! How much each tenant gets of a limit for which many callers wait.

use std::collections::BTreeSet;

use holdfast_ledger::capacity::BalanceDemand;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

impl Leader {
    /// Each caller sends one request after the other for 60 s. Each request runs for 50 ms and uses `used`, whatever it
    /// holds. Returns the number of requests of each tenant.
    fn serve_and_settle(&mut self, mut callers: Vec<Caller>, used: u64) -> BTreeMap<&'static str, u64> {
        let mut due = BTreeSet::from_iter((0..callers.len()).map(|at| (self.now_ms, at, None)));
        let mut served = BTreeMap::new();
        while let Some((now_ms, at, running)) =
            due.pop_first().filter(|(now_ms, ..)| *now_ms < START_MS + 60_000)
        {
            self.now_ms = now_ms;
            if let Some(id) = running {
                self.settle(&callers[at], id, used);
                *served.entry(callers[at].tenant).or_default() += 1;
            }
            match self.ask(&mut callers[at]) {
                Answer::Reservation(receipt) => due.insert((now_ms + 50, at, Some(receipt.id))),
                refused => due.insert((now_ms + waiting(&refused).unwrap().pause_ms, at, None)),
            };
        }
        served
    }

    /// Each caller sends one request after the other for 30 s. Returns the tokens that each tenant has got after the first 5 s.
    /// `run_ms`: when a request gives back what it holds.
    fn serve(&mut self, mut callers: Vec<Caller>, run_ms: Option<u64>) -> BTreeMap<&'static str, u64> {
        let mut due = BTreeSet::from_iter((0..callers.len()).map(|at| (self.now_ms, at, None)));
        let mut served = BTreeMap::new();
        while let Some((now_ms, at, running)) =
            due.pop_first().filter(|(now_ms, ..)| *now_ms < START_MS + 30_000)
        {
            self.now_ms = now_ms;
            if let Some(id) = running {
                self.apply(&Command::Release(Release::new(id)));
            }
            match self.ask(&mut callers[at]) {
                Answer::Reservation(receipt) => {
                    *served.entry(callers[at].tenant).or_default() +=
                        callers[at].tokens * u64::from(now_ms >= START_MS + 5_000);
                    due.insert((now_ms + run_ms.unwrap_or(1), at, run_ms.map(|_| receipt.id)))
                }
                refused => due.insert((now_ms + waiting(&refused).unwrap().pause_ms, at, None)),
            };
        }
        assert!(self.lines.figures(self.now_ms + 2_000).values().all(|line| line.places == 0));
        assert_eq!(self.lines.places.lock().ceiling.figure().used, 0);
        served
    }
}

#[test]
fn tenants_share_a_rate_by_weight_whatever_their_sizes_and_numbers() {
    for seed in 0..6 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let tenants = [("flood", 20..50, 20, 1), ("large", 500..900, 3, 1), ("gold", 100..400, 8, 3)]
            .map(|(name, sizes, count, weight)| (name, random.random_range(sizes), count, weight));
        let callers =
            tenants.iter().flat_map(|(name, size, count, _)| vec![caller(name, *size, 600_000); *count]);
        let served = Leader::new(RATE).serve(callers.collect(), None);
        assert!(served.values().sum::<u64>() > 23_750, "seed {seed}: {served:?}");
        for (one, size, _, weight) in tenants {
            for (other, other_size, _, other_weight) in tenants {
                // The bound of FAIRNESS.md holds for calls. An admission may follow its call after the end of the time.
                let error = (served[one] / weight).abs_diff(served[other] / other_weight);
                assert!(error <= 2 * (size / weight + other_size / other_weight), "seed {seed}: {served:?}");
            }
        }
    }
}

#[test]
fn equal_tenants_get_equal_usage_although_one_holds_next_to_nothing() {
    for seed in 0..4_u64 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let used = random.random_range(80..150);
        let workers = random.random_range(4..9);
        let hold = |tenant, held| {
            if seed.is_multiple_of(2) {
                caller(tenant, held, 600_000)
            } else {
                Caller { rate_tokens: Some(held), ..caller(tenant, 5_000, 600_000) }
            }
        };
        let callers = [vec![hold("tiny", 1); workers], vec![hold("exact", used); workers]].concat();
        let served = Leader::new(RATE).serve_and_settle(callers, used);
        let all = served["tiny"] + served["exact"];
        assert!(all * used > 50_000, "seed {seed}: {served:?}");
        assert!(served["tiny"].abs_diff(served["exact"]) <= all / 5, "seed {seed}: {served:?}");
    }
}

#[test]
fn one_settlement_corrects_a_share_by_at_most_a_minutes_refill() {
    let mut leader = Leader::new(RATE);
    assert!(leader.admits(&mut caller("other", 1_000, 0)));
    let command = leader.command(&caller("other", 1_000, 600_000));
    let balance = leader.book.demand(&command, START_MS).unwrap().balances.remove(0);
    let turn = |tenant: &str| holdfast_fair::Turn {
        tenant: tenant.parse().unwrap(),
        weight: 1,
        priority: 0,
        cost: 1_000,
    };

    let mut line = balance::BalanceLine::new(START_MS);
    let wrong = line.join(turn("wrong"), None, 0).unwrap();
    for id in 1..=200 {
        line.join(turn("other"), None, id).unwrap();
    }
    assert!(!line.advance(wrong, &balance, START_MS));
    line.correct_share(&turn("wrong").tenant, 1, 2_000_000_000);
    let mut is_called_with = |available| {
        line.advance(wrong, &BalanceDemand { available, ..balance.clone() }, START_MS);
        line.is_called(wrong)
    };
    assert!(!is_called_with(60_000) && is_called_with(61_000));
}

#[test]
fn a_line_sets_aside_what_the_rate_would_hold() {
    let mut leader = Leader::new(RATE);
    for (rate_tokens, cost) in [(0, 1), (300, 300), (9_000, 1_000)] {
        let command =
            leader.command(&Caller { rate_tokens: Some(rate_tokens), ..caller("acme", 5_000, 9_000) });
        assert_eq!(leader.book.demand(&command, START_MS).unwrap().balances[0].cost, cost);
    }
}

#[test]
fn a_tenant_at_its_own_limit_keeps_nothing_idle_in_a_wider_line() {
    let own = "own: { scope: tenant, match: { tenant: small }, unit: tokens, bucket: { amount: 200, per: 1s }, wait_max: 10m }";
    let callers = [[caller("small", 50, 600_000); 10], [caller("other", 50, 600_000); 10]].concat();
    let served = Leader::new(&format!("{RATE}, {own}")).serve(callers, None);
    assert!(served["small"].abs_diff(5_000) <= 250 && served["other"].abs_diff(20_000) <= 500, "{served:?}");
}

#[test]
fn slots_do_not_lie_idle_between_attempts() {
    let mut leader =
        Leader::new("slots: { scope: global, unit: slots, concurrency: { limit: 8 }, wait_max: 10m }");
    let served = leader.serve(vec![caller("acme", 1, 600_000); 100], Some(200));
    assert!(served["acme"] >= 920, "{served:?} of 1000");
}

#[test]
fn a_backlog_is_refused_at_once_only_if_the_line_is_known_to_be_too_slow() {
    // Each estimate is half a second of refill, but comes back after 100 ms. `serve` fails at a refusal.
    assert!(Leader::new(RATE).serve(vec![caller("job", 500, 3_000); 16], Some(100))["job"] > 100_000);

    let mut leader = Leader::new(RATE);
    let mut steady = [caller("other", 100, 60_000); 20];
    for _ in 0..30 {
        for caller in &mut steady {
            drop(leader.ask(caller));
        }
        leader.now_ms += 100;
    }
    // 4 000 are held, and 2 s refill 2 000.
    let places =
        (0..100).filter(|_| waiting(&leader.ask(&mut caller("job", 1_000, 2_000))).is_some()).count();
    assert!((5..=6).contains(&places), "{places}");
}

#[test]
fn a_tenant_that_lets_its_calls_lapse_gets_no_more_turns_than_others() {
    let mut leader =
        Leader::new("slots: { scope: global, unit: slots, concurrency: { limit: 1 }, wait_max: 10m }");
    let mut honest = [caller("acme", 1, 600_000); 3];
    let mut served = 0;
    let mut running = None;
    for _ in 0..300 {
        for caller in &mut honest {
            if let Answer::Reservation(receipt) = leader.ask(caller) {
                served += 1;
                running = Some(receipt.id);
            }
        }
        // Its attempts never reach the book.
        let command = leader.command(&caller("gold", 1, 600_000));
        leader.lines.refuse(&leader.book, &command, leader.now_ms);
        leader.now_ms += 100;
        if let Some(id) = running.take() {
            leader.apply(&Command::Release(Release::new(id)));
        }
    }
    assert!(served >= 8, "{served}");
}
