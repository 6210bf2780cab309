//! The real wallet, behind the acts of the search.

use holdfast_client::core::wallet::{RunId, ShardFigures, Terms, Wallet};
use holdfast_ledger::Amounts;
use holdfast_ledger::answer::Tier;
use holdfast_ledger::shard::Fence;
use xxhash_rust::xxh3::xxh3_128;

use super::ledger::{Certificate, Report, ShardName, TICK_MS, count_tokens, make_subject, to_amounts};
use super::machine::Machine;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Act {
    Take {
        shard: ShardName,
        certificate: Certificate,
        asked_at_tick: u8,
    },
    /// Holds one token for a request.
    Admit {
        tick: u8,
    },
    /// Starts a run, or else releases it.
    Start {
        run: RunId,
        tick: u8,
    },
    Settle {
        run: RunId,
        used: u8,
    },
    Close {
        shard: ShardName,
    },
    /// Tries how many more requests the wallet would start. Changes nothing.
    CountStarts {
        tick: u8,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Done,
    Refused,
    Admitted(RunId),
    Closed(Report),
    Starts(u8),
}

impl Machine for Wallet {
    type Input = Act;
    type Output = Effect;

    fn step(&mut self, act: Act) -> (Wallet, Effect) {
        let mut wallet = self.clone();
        let effect = match act {
            Act::Take { shard, certificate, asked_at_tick } => to_effect(
                wallet
                    .take(make_terms(shard, certificate), &Default::default(), to_ms(asked_at_tick))
                    .is_ok(),
            ),
            Act::Admit { tick } => admit(&mut wallet, tick).map_or(Effect::Refused, Effect::Admitted),
            Act::Start { run, tick } => to_effect(start(&mut wallet, run, tick)),
            Act::Settle { run, used } => to_effect(wallet.settle(run, &to_amounts(used), false).is_ok()),
            // The time says only how long the wallet remembers the shard.
            Act::Close { shard } => {
                Effect::Closed(wallet.close(shard.id(), 0).map_or_else(Report::default, |end| Report {
                    spent: count_tokens(&end.spent),
                    unknown: count_tokens(&end.unknown),
                    journal_fence: None,
                }))
            }
            Act::CountStarts { tick } => Effect::Starts(count_starts(self.clone(), tick)),
        };
        (wallet, effect)
    }

    fn identify(&mut self) -> u128 {
        xxh3_128(format!("{self:?}").as_bytes())
    }
}

fn make_terms(shard: ShardName, certificate: Certificate) -> Terms {
    Terms {
        id: shard.id(),
        subject: make_subject(),
        allocated: to_amounts(certificate.tokens),
        tier: Tier::Normal,
        boot_epoch: shard.holder.number.into(),
        fence: Fence { index: certificate.fence.into(), ..Fence::default() },
        lives_ms: certificate.lives_ms.into(),
        per_user_max: Amounts::NONE,
    }
}

fn admit(wallet: &mut Wallet, tick: u8) -> Option<RunId> {
    wallet.admit(&make_subject(), None, to_amounts(1), to_ms(tick)).ok().map(|run| run.id)
}

fn start(wallet: &mut Wallet, run: RunId, tick: u8) -> bool {
    let has_started = wallet.start(run, None, to_ms(tick)).is_ok();
    if !has_started {
        let _ = wallet.release(run);
    }
    has_started
}

/// Admits all that fits, and starts every run that is held.
fn count_starts(mut wallet: Wallet, tick: u8) -> u8 {
    while admit(&mut wallet, tick).is_some() {}
    let list_runs = |shard: ShardFigures<'_>| {
        let id = shard.terms.id;
        (1..=shard.admitted).map(move |number| RunId { shard: id, number })
    };
    let runs: Vec<RunId> = wallet.shards(to_ms(tick)).flat_map(list_runs).collect();
    let running_before = count_running(&wallet);
    for run in runs {
        start(&mut wallet, run, tick);
    }
    (count_running(&wallet) - running_before) as u8
}

fn count_running(wallet: &Wallet) -> usize {
    wallet.shards(0).map(|shard| shard.running).sum()
}

fn to_effect(is_done: bool) -> Effect {
    if is_done { Effect::Done } else { Effect::Refused }
}

fn to_ms(tick: u8) -> u64 {
    u64::from(tick) * TICK_MS
}
