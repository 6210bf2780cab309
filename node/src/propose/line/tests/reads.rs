//! What `explain` and the list of rates read of the lines.

use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

const TENANTS: [&str; 3] = ["acme", "gold", "prod"];

impl Leader {
    fn would_stop(&mut self, caller: &Caller) -> bool {
        let command = self.command(caller);
        let Command::Reserve(reserve) = &command else { unreachable!() };
        let demand = self.book.demand(&command, self.now_ms).unwrap();
        let balance = &demand.balances[0];
        balance.is_short || self.lines.would_hold_back(&reserve.request, &demand, balance, self.now_ms)
    }
}

fn choose_caller(dice: &mut ChaCha8Rng, left_ms: u64) -> Caller {
    let tokens = *[1, 20, 300, 900].choose(dice).unwrap();
    Caller {
        user: ["ada", "eve"].choose(dice).copied(),
        ..caller(TENANTS.choose(dice).unwrap(), tokens, left_ms)
    }
}

#[test]
fn a_line_predicts_what_it_does_with_a_new_request() {
    let mut dice = ChaCha8Rng::seed_from_u64(1);
    let mut leader = Leader::new(RATE);
    let mut waiters = Vec::from_iter((0..5).map(|_| choose_caller(&mut dice, 600_000)));
    let mut passed_a_line = 0;
    let mut stopped = 0;
    for _ in 0..2_000 {
        leader.now_ms += dice.random_range(0..100);
        let waiter = &mut waiters[dice.random_range(0..5)];
        if leader.admits(waiter) {
            *waiter = choose_caller(&mut dice, 600_000);
        }
        let mut newcomer = choose_caller(&mut dice, 0);
        let would_stop = leader.would_stop(&newcomer);
        assert_eq!(leader.admits(&mut newcomer), !would_stop);
        passed_a_line += u32::from(!would_stop && leader.count_places("rate") > 0);
        stopped += u32::from(would_stop);
    }
    assert!(passed_a_line > 100 && stopped > 100, "{passed_a_line}, {stopped}");
}

#[test]
fn predictions_change_no_answer_to_a_waiting_request() {
    let serve = |predictions: u32| {
        let mut leader = Leader::new(RATE);
        let mut waiters = TENANTS.map(|tenant| caller(tenant, 400, 600_000));
        let mut answers = Vec::new();
        for turn in 0..600 {
            leader.now_ms += 50;
            let answer = leader.ask(&mut waiters[turn % 3]);
            answers.push(waiting(&answer).map(|waiting| waiting.pause_ms));
            for _ in 0..predictions {
                leader.would_stop(&caller("other", 1, 0));
            }
        }
        answers
    };
    assert_eq!(serve(20), serve(0));
}

#[test]
fn only_a_long_list_of_waiting_requests_is_used_again() {
    let mut leader = Leader::new(SLOT);
    let mut add_and_count = |requests: u64, pause_ms: u64| {
        leader.now_ms += pause_ms;
        for _ in 0..requests {
            leader.ask(&mut caller("acme", 1, 600_000));
        }
        leader.lines.list_waiting(leader.now_ms).values().flatten().count()
    };
    assert_eq!([add_and_count(2, 0), add_and_count(1, 0)], [1, 2]);
    assert_eq!([add_and_count(318, 0), add_and_count(1, 9), add_and_count(0, 1)], [320, 320, 321]);
}

#[test]
fn a_request_at_a_quota_is_listed_at_its_own_rate_while_that_is_full() {
    let own = "own: { scope: tenant+user, unit: tokens, bucket: { amount: 600, per: 1m }, wait_max: 10m }";
    let mut leader = Leader::new(&format!("{QUOTAS}, {own}"));
    leader.fill("east");
    let mut waiters = ["ada", "eve"].map(|user| Caller { user: Some(user), ..caller("acme", 500, 60_000) });
    let mut list = |leader: &mut Leader| {
        assert!(waiters.iter_mut().all(|waiter| leader.waits_at(waiter, "east")));
        let list = leader.lines.list_waiting(leader.now_ms);
        let requests = list.values().flatten();
        Vec::from_iter(requests.map(|one| format!("{} {}", one.balance.limit, one.user.as_ref().unwrap())))
    };
    assert_eq!(list(&mut leader), ["east ada", "east eve"]);
    leader.spend(Caller { user: Some("eve"), ..caller("acme", 600, 0) });
    assert_eq!(list(&mut leader), ["east ada", "own eve"]);
}
