//! Checks that lowering a limit and undoing that leaves nobody more than the same requests would have left without it.

use std::ops::RangeInclusive;

use holdfast_ledger::plan::Rule;
use holdfast_ledger::{Adjustment, Amounts, Unit};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::epochs::BEGIN_MS;
use crate::lineage::{Balance, Fact};
use crate::naive::Model;
use crate::plans::Scale;
use crate::script::{Act, Caller, Id, Marks, Script, Step};

fn is_at_most(lower: &Rule, higher: &Rule) -> bool {
    match (lower, higher) {
        (
            Rule::Bucket { amount, per_ms, burst },
            Rule::Bucket { amount: more, per_ms: per, burst: larger },
        ) => {
            burst <= larger
                && u128::from(*amount) * u128::from(*per) <= u128::from(*more) * u128::from(*per_ms)
        }
        (Rule::Period { limit, calendar, carry_over, carry_debt }, Rule::Period { limit: more, .. }) => {
            let raised = Rule::Period {
                limit: *more,
                calendar: calendar.clone(),
                carry_over: *carry_over,
                carry_debt: *carry_debt,
            };
            limit <= more && raised == *higher
        }
        (Rule::Concurrency { limit }, Rule::Concurrency { limit: more }) => limit <= more,
        _ => false,
    }
}

fn is_bucket_of_nothing(balance: &Balance) -> bool {
    matches!(balance.rule, Some(Rule::Bucket { .. })) && balance.gives == 0
}

/// What a budget has used of a boost stays a gift when the boost ends. Under a lower limit, more of the same usage falls on the boost.
fn count_ended_boosts(facts: &[(u64, Fact)], window: &RangeInclusive<u64>) -> i128 {
    let mut sum = 0;
    for (_, fact) in facts {
        if let Fact::Boost(id, amount, until) = fact {
            let early = facts.iter().find(|(_, fact)| matches!(fact, Fact::EndBoost(ended) if ended == id));
            if window.contains(early.map_or(until, |(when, _)| when)) {
                sum += i128::from(*amount);
            }
        }
    }
    sum
}

/// What comes back from an ended epoch only repays debt, and a budget that was lowered may still have some. This is what has come
/// back after the fact number `first`, from before `epoch_start`.
fn count_late_returns(facts: &[(u64, Fact)], first: usize, epoch_start: u64) -> i128 {
    let find_old_hold = |id| {
        facts.iter().find_map(|(when, fact)| match fact {
            Fact::Hold(held, amount) if held == id && *when < epoch_start => Some(*amount),
            _ => None,
        })
    };
    let returned = facts[first..].iter().filter_map(|(_, fact)| match fact {
        Fact::End(id, used, _) => find_old_hold(id)?.checked_sub(*used),
        Fact::Lower(id, freed) => find_old_hold(id).and(Some(*freed)),
        Fact::Correct(id, said, used, _) => find_old_hold(id).and(said.checked_sub(*used)),
        Fact::Reverse(epoch, amount, _) if *epoch < epoch_start => Some(*amount),
        _ => None,
    });
    returned.map(i128::from).sum()
}

/// Compares one lineage at each undo with a history that lacks the lowering. Returns whether it has an undo.
fn check_lineage(facts: &[(u64, Fact)]) -> Result<bool, String> {
    let mut has_undo = false;
    for (first, (_, fact)) in facts.iter().enumerate() {
        let Fact::Rule(Some(rule), _) = fact else { continue };
        let mut without = facts[..=first].to_vec();
        for (last, (when, fact)) in facts.iter().enumerate().skip(first + 1) {
            match fact {
                Fact::Rule(Some(again), _) if again == rule => {
                    let [has, would_have] =
                        [&facts[..=last], &without].map(|facts| Balance::of(facts, *when));
                    let window = facts[first].0..=*when;
                    let credited = has.epoch.map_or(0, |(start, _)| {
                        count_ended_boosts(facts, &window) + count_late_returns(&facts[..last], first, start)
                    });
                    let [has, would_have] = [has, would_have].map(|balance| balance.available - balance.debt);
                    if has > would_have + credited {
                        return Err(format!(
                            "{has} after the undo at {when}, but {would_have} without the lowering: {:?}",
                            &facts[..=last]
                        ));
                    }
                    has_undo = true;
                    break;
                }
                Fact::Rule(Some(lower), _) if is_at_most(lower, rule) => {}
                Fact::Rule(..) => break,
                // An operator can take only what a bucket has. So nothing was taken, and nothing is undone.
                Fact::Capacity(..0) if is_bucket_of_nothing(&Balance::of(&facts[..last], *when)) => {}
                _ => without.push((*when, fact.clone())),
            }
        }
    }
    Ok(has_undo)
}

impl Model {
    pub fn check_undos(&mut self) -> Result<(), String> {
        for key in self.keys() {
            // Under a lower limit, usage takes lasting credits, and an undo does not return them. `refunds.rs` checks these.
            if self.facts(&key).iter().any(|(_, fact)| matches!(fact, Fact::Lasting(_))) {
                continue;
            }
            let has_undo = check_lineage(&self.facts(&key)).map_err(|text| format!("{key}: {text}"))?;
            self.meet([("lowering undone", has_undo)]);
        }
        Ok(())
    }
}

impl Script {
    /// One tenant spends while its limits fall and rise.
    pub fn with_undos(seed: u64) -> Script {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut documents = Vec::new();
        let mut sizes = [random.random_range(20..200), random.random_range(20..200), 300];
        for _ in 0..4 {
            let [amount, burst, total] = sizes;
            documents.push(format!(
                "schema: admissionBudget.v1\nroutes: [{{ name: r0 }}]\nlimits:\n  \
                 rate: {{ scope: tenant, unit: tokens, bucket: {{ amount: {amount}, per: 20s, burst: {burst} }} }}\n  \
                 total: {{ scope: user, unit: tokens, period: {{ limit: {total}, every: 1m, carry_over: 50 }} }}\n"
            ));
            sizes = sizes.map(|size: u64| random.random_range(1..=size));
        }
        let step = |after_ms, act| Step { after_ms, joins: false, restores: after_ms % 7 == 1, act };
        let publish = |variant| Act::Publish { variant, expected: None, force: true };
        let mut steps = vec![step(0, publish(0))];
        let mut now_ms = BEGIN_MS;
        let mut started = Vec::new();
        for number in 0..60 {
            let after_ms: i64 =
                [0, 0, random.random_range(0..500), random.random_range(0..9_000)][random.random_range(0..4)];
            now_ms += after_ms.unsigned_abs();
            let id = Id { at_ms: now_ms, number };
            let user = Some(random.random_range(0..2));
            let subject =
                Caller { tenant: 0, user, route: 0, model: None, region: None, marks: Marks::default() };
            let amount = random.random_range(1..50);
            let tokens = Amounts::NONE.with(Unit::Tokens, amount);
            match random.random_range(0..10) {
                0..3 => steps.push(step(after_ms, publish(random.random_range(0..4)))),
                3..6 => {
                    let reserve = Act::Reserve {
                        id,
                        subject,
                        amounts: tokens,
                        minimum: Amounts::NONE,
                        key: None,
                        ttl_ms: None,
                    };
                    steps.extend([step(after_ms, reserve), step(0, Act::Start { id, operation: 0 })]);
                    started.push(id);
                }
                6..9 if !started.is_empty() => {
                    let id = started.swap_remove(random.random_range(0..started.len()));
                    steps.push(step(
                        after_ms,
                        Act::Settle { id, operation: 0, actual: tokens, estimated: false },
                    ));
                }
                _ => {
                    let boost =
                        Adjustment::Boost { amount, until_ms: now_ms + random.random_range(1..20_000) };
                    let what = if random.random_bool(0.5) { boost } else { Adjustment::Grant(amount) };
                    let (limit, user) =
                        if random.random_bool(0.5) { ("rate", None) } else { ("total", user) };
                    let subject = Caller { user, ..subject };
                    steps.push(step(after_ms, Act::Adjust { id, limit, subject, old_epoch: false, what }));
                }
            }
        }
        Script { documents, shape: 0, scale: Scale::Small, has_rates: false, steps }
    }
}
