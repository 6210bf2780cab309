//! A second implementation of the wallet's rules: it keeps only the runs, and adds them up for every question.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

const UNITS: [Unit; 3] = [Unit::Requests, Unit::Tokens, Unit::Slots];

struct ModelRun {
    id: RunId,
    user: Option<UserId>,
    held: Amounts,
    held_at_ms: u64,
    state: RunState,
    /// The amounts it was settled with.
    used: Amounts,
    estimated: bool,
}

struct ModelShard {
    terms: Terms,
    asked_at_ms: u64,
    closed_at_ms: Option<u64>,
}

#[derive(Default)]
struct Model {
    /// In the order in which the wallet took them.
    shards: Vec<ModelShard>,
    runs: Vec<ModelRun>,
    ids: u128,
    now_ms: u64,
}

impl Model {
    /// The sum of a unit that the runs have taken and not given back.
    fn taken(&self, shard: ShardId, unit: Unit, of: impl Fn(&ModelRun) -> bool) -> u128 {
        let taken = |run: &ModelRun| match run.state {
            RunState::Released => 0,
            RunState::Settled if unit == Unit::Slots => 0,
            RunState::Settled => run.used.get(unit).unwrap_or(0),
            RunState::Held | RunState::Started | RunState::Lost => run.held.get(unit).unwrap_or(0),
        };
        self.runs
            .iter()
            .filter(|run| run.id.shard == shard && of(run))
            .map(|run| u128::from(taken(run)))
            .sum()
    }

    fn columns(&self, shard: &ModelShard, unit: Unit) -> Columns {
        let taken = |states: &[RunState]| self.taken(shard.terms.id, unit, |run| states.contains(&run.state));
        let allocated = u128::from(shard.terms.allocated.get(unit).unwrap_or(0));
        let (reserved, spent) = (taken(&[RunState::Held, RunState::Started]), taken(&[RunState::Settled]));
        let retired = taken(&[RunState::Lost]);
        let all = reserved + spent + retired;
        let (over, available) = (all.saturating_sub(allocated), allocated.saturating_sub(all));
        Columns { allocated, over, available, reserved, spent, retired }
    }

    fn is_expired(&self, shard: &ModelShard) -> bool {
        self.now_ms + SHARD_EARLY_MS >= shard.asked_at_ms + shard.terms.lives_ms
    }

    /// Why a shard refuses a request, in the order of [`WalletRefusal`].
    fn refusal(&self, shard: &ModelShard, user: Option<&UserId>, amounts: &Amounts) -> Option<WalletRefusal> {
        let columns = |unit| self.columns(shard, unit);
        let lacks = |unit: &Unit| columns(*unit).available < amounts.get(*unit).unwrap_or(0).into();
        let used_up =
            UNITS.into_iter().find(|unit| columns(*unit).over > 0).or(UNITS.into_iter().find(lacks));
        let past_max = |unit: &Unit| {
            let had = self.taken(shard.terms.id, *unit, |run| run.user.as_ref() == user);
            let most = shard.terms.per_user_max.get(*unit).map(u128::from);
            user.is_some()
                && most.is_some_and(|most| had + u128::from(amounts.get(*unit).unwrap_or(0)) > most)
        };
        match (self.is_expired(shard), used_up, UNITS.into_iter().find(past_max)) {
            (true, ..) => Some(WalletRefusal::Expired),
            (_, Some(unit), _) => Some(WalletRefusal::UsedUp(unit)),
            (.., Some(unit)) => Some(WalletRefusal::UserMax(unit)),
            _ => None,
        }
    }

    fn admit(
        &self,
        subject: &ShardSubject,
        user: Option<&UserId>,
        amounts: &Amounts,
    ) -> Result<RunId, WalletRefusal> {
        let shards = self
            .shards
            .iter()
            .filter(|shard| shard.closed_at_ms.is_none() && shard.terms.subject == *subject)
            .rev();
        let mut refusals = vec![WalletRefusal::NoShard];
        for shard in shards {
            let Some(refusal) = self.refusal(shard, user, amounts) else {
                let before = self.runs.iter().filter(|run| run.id.shard == shard.terms.id).count();
                return Ok(RunId { shard: shard.terms.id, number: before as u64 + 1 });
            };
            refusals.push(refusal);
        }
        Err(refusals.into_iter().max().unwrap())
    }
}

/// The wallet and the model, which get the same calls.
struct Pair {
    wallet: Wallet,
    model: Model,
}

impl Pair {
    /// Takes the terms of a new shard, or newer terms of a known one.
    fn take(&mut self, random: &mut ChaCha8Rng, fence: u64) {
        let at = random.random_range(0..6);
        if at >= self.model.shards.len() {
            self.model.ids += 1;
            let terms = terms(self.model.ids, 0, Amounts::NONE);
            let subject = subject(["acme", "beta"][random.random_range(0..2)]);
            self.model.shards.push(ModelShard {
                terms: Terms { subject, ..terms },
                asked_at_ms: 0,
                closed_at_ms: None,
            });
        }
        let at = at.min(self.model.shards.len() - 1);
        let shard = &mut self.model.shards[at];
        let mut terms = shard.terms.clone();
        for unit in UNITS {
            terms
                .allocated
                .set(unit, Some(terms.allocated.get(unit).unwrap_or(0) + random.random_range(0..30)));
        }
        terms.per_user_max =
            if random.random() { Amounts::NONE } else { Amounts::NONE.with(Unit::Tokens, 20) };
        terms.lives_ms = random.random_range(1_000..120_000);
        terms.fence.index = fence;
        let asked_at_ms = self.model.now_ms - random.random_range(0..=self.model.now_ms.min(3_000));
        let answer = self.wallet.take(terms.clone(), &Default::default(), asked_at_ms);
        if shard.closed_at_ms.is_some() {
            return assert_eq!(answer, Err(TermsRefusal::Closed));
        }
        assert_eq!(answer, Ok(()));
        (shard.terms, shard.asked_at_ms) = (terms, asked_at_ms);
    }

    fn admit(&mut self, random: &mut ChaCha8Rng) {
        let subject = subject(["acme", "beta", "nobody"][random.random_range(0..3)]);
        let user: Option<UserId> = ["", "ada", "bob"][random.random_range(0..3)].parse().ok();
        let held = amounts(random.random_range(0..3), random.random_range(0..12), random.random_range(0..2));
        let expected = self.model.admit(&subject, user.as_ref(), &held);
        let admitted = self.wallet.admit(&subject, user.as_ref(), held, self.model.now_ms);
        assert_eq!(admitted.map(|run| run.id), expected);
        if let Ok(id) = expected {
            let (held_at_ms, state, used) = (self.model.now_ms, RunState::Held, Amounts::NONE);
            self.model.runs.push(ModelRun { id, user, held, held_at_ms, state, used, estimated: false });
        }
    }

    /// Makes any call about any run, in whatever state it is.
    fn change(&mut self, random: &mut ChaCha8Rng) {
        if self.model.runs.is_empty() {
            return;
        }
        let (now_ms, at) = (self.model.now_ms, random.random_range(0..self.model.runs.len()));
        let shard = self.model.shards.iter().find(|shard| shard.terms.id == self.model.runs[at].id.shard);
        let is_expired = self.model.is_expired(shard.unwrap());
        let run = &mut self.model.runs[at];
        let wrong = Err(RunRefusal::WrongState(run.state));
        let (answer, expected) = match random.random_range(0..5) {
            0..2 => {
                let is_late = is_expired || now_ms >= run.held_at_ms + SHARD_HOLD_MS;
                let expected = match run.state {
                    RunState::Released => wrong,
                    RunState::Held if is_late => Err(RunRefusal::Expired),
                    _ => Ok(()),
                };
                if run.state == RunState::Held && !is_late {
                    run.state = RunState::Started;
                }
                (self.wallet.start(run.id, None, now_ms), expected)
            }
            2 => {
                let used = amounts(random.random_range(0..3), random.random_range(0..20), 0);
                let estimated = random.random();
                let expected = match run.state {
                    RunState::Started => Ok(()),
                    RunState::Settled if (run.used, run.estimated) == (used, estimated) => Ok(()),
                    RunState::Settled => Err(RunRefusal::Conflict),
                    _ => wrong,
                };
                if run.state == RunState::Started {
                    (run.state, run.used, run.estimated) = (RunState::Settled, used, estimated);
                }
                (
                    self.wallet.settle(run.id, &used, estimated).map(|booked| assert_eq!(booked, used)),
                    expected,
                )
            }
            3 => {
                let may = matches!(run.state, RunState::Held | RunState::Released);
                if may {
                    run.state = RunState::Released;
                }
                (self.wallet.release(run.id), if may { Ok(()) } else { wrong })
            }
            _ => {
                let may = matches!(run.state, RunState::Started | RunState::Lost);
                if may {
                    run.state = RunState::Lost;
                }
                (self.wallet.lose(run.id), if may { Ok(()) } else { wrong })
            }
        };
        assert_eq!(answer, expected);
    }

    fn expire(&mut self) {
        let Model { shards, runs, now_ms, .. } = &mut self.model;
        let due =
            |run: &&mut ModelRun| run.state == RunState::Held && *now_ms >= run.held_at_ms + SHARD_HOLD_MS;
        let due = runs.iter_mut().filter(due).map(|run| run.state = RunState::Released).count();
        assert_eq!(self.wallet.expire(*now_ms), due);
        shards.retain(|shard| shard.closed_at_ms.is_none_or(|at_ms| *now_ms < at_ms + shard.terms.lives_ms));
        runs.retain(|run| shards.iter().any(|shard| shard.terms.id == run.id.shard));
    }

    fn close(&mut self, random: &mut ChaCha8Rng) {
        if self.model.shards.is_empty() {
            return;
        }
        let at = random.random_range(0..self.model.shards.len());
        let shard = &mut self.model.shards[at];
        let id = shard.terms.id;
        shard.closed_at_ms.get_or_insert(self.model.now_ms);
        for run in self.model.runs.iter_mut().filter(|run| run.id.shard == id) {
            run.state = match run.state {
                RunState::Held => RunState::Released,
                RunState::Started => RunState::Lost,
                state => state,
            };
        }
        let end = self.wallet.close(id, self.model.now_ms).unwrap();
        for unit in UNITS {
            let columns = self.model.columns(&self.model.shards[at], unit);
            let unknown = if unit == Unit::Slots { 0 } else { columns.retired };
            let told = [end.spent, end.unknown].map(|amounts| u128::from(amounts.get(unit).unwrap()));
            assert_eq!(told, [columns.spent, unknown], "{unit}");
        }
    }

    fn compare(&self) {
        assert_eq!(self.wallet.check(), None);
        for figures in self.wallet.shards(self.model.now_ms) {
            let shard = self.model.shards.iter().find(|shard| shard.terms.id == figures.terms.id).unwrap();
            for unit in UNITS {
                assert_eq!(figures.columns[unit as usize], self.model.columns(shard, unit), "{unit}");
            }
            let of = |state| {
                self.model
                    .runs
                    .iter()
                    .filter(|run| run.id.shard == shard.terms.id && run.state == state)
                    .count()
            };
            assert_eq!((figures.held, figures.running), (of(RunState::Held), of(RunState::Started)));
        }
    }
}

#[test]
fn the_wallet_does_what_the_model_does() {
    for seed in 0..50 {
        println!("seed {seed}");
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut pair = Pair { wallet: Wallet::new(BOOT), model: Model::default() };
        for step in 0..500 {
            pair.model.now_ms += random.random_range(0..1_500);
            match random.random_range(0..100) {
                0..8 => pair.take(random, step + 1),
                8..50 => pair.admit(random),
                50..94 => pair.change(random),
                94..98 => pair.expire(),
                _ => pair.close(random),
            }
            pair.compare();
        }
    }
}
