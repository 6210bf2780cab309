//! A job that is refunded must leave the lasting credits as if it had never run: none is lost, and none is gained.

use holdfast_ledger::{Adjustment, Amounts, Unit};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::drive;
use crate::epochs::BEGIN_MS;
use crate::plans::Scale;
use crate::script::{Act, Caller, Id, Marks, Script, Step};

const BUYER: Caller =
    Caller { tenant: 0, user: None, route: 0, model: None, region: None, marks: Marks::NONE };

/// The credits that the book and the model agree on after these acts, which are 400 ms apart.
fn count_credits(acts: Vec<Act>) -> i128 {
    let plan = |limit| {
        format!(
            "schema: admissionBudget.v1\nroutes: [{{ name: r0 }}]\n\
             limits: {{ month: {{ scope: tenant, unit: tokens, period: {{ limit: {limit}, every: 10s }} }} }}\n"
        )
    };
    let steps =
        acts.into_iter().map(|act| Step { after_ms: 400, joins: false, restores: false, act }).collect();
    let documents = ["10", "60", "100000", "unlimited"].map(plan).into();
    let script = Script { documents, shape: 0, scale: Scale::Small, has_rates: false, steps };
    let model = drive::run(&script, None).unwrap_or_else(|difference| panic!("{}", difference.text)).model;
    model.balance(&model.keys()[0], model.clock_ms).unused_credits
}

#[test]
fn refunded_jobs_neither_cost_nor_gain_credits() {
    let mut has_used_credits = false;
    for seed in holdfast_seeds::below(200) {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let id = |number: usize| Id { at_ms: BEGIN_MS + 400 * number as u64, number: number as u32 };
        let publish = |variant| Act::Publish { variant, expected: None, force: false };
        let adjust = |number, what| Act::Adjust {
            id: id(number),
            limit: "month",
            subject: BUYER,
            old_epoch: false,
            what,
        };
        let mut acts = vec![publish(0), adjust(1, Adjustment::GrantLasting(10_000))];
        let mut without = acts.clone();
        let mut jobs: Vec<usize> = Vec::new();
        for number in 2..60 {
            // A job of the last 10 s is of this period or the previous one.
            jobs.retain(|job| number - job < 25);
            let act = match random.random_range(0..10) {
                0..2 => publish(random.random_range(0..4)),
                2 => adjust(number, Adjustment::GrantLasting(7)),
                3..5 if !jobs.is_empty() => {
                    let job = jobs.swap_remove(random.random_range(0..jobs.len()));
                    acts.push(Act::Reverse { id: id(job), act: 0, amounts: Amounts::NONE });
                    without[job] = Act::Tick;
                    without.push(Act::Tick);
                    continue;
                }
                _ => {
                    jobs.push(number);
                    let used = Amounts::NONE.with(Unit::Tokens, random.random_range(1..40));
                    Act::Report { id: id(number), subject: BUYER, used }
                }
            };
            without.push(act.clone());
            acts.push(act);
        }
        let credits = count_credits(acts);
        assert_eq!(credits, count_credits(without), "seed {seed}");
        has_used_credits |= credits < 10_000;
    }
    assert!(has_used_credits);
}
