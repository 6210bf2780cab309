//! The real book, behind the calls of the search.
//!
//! Log indexes and revisions depend on the order of all commands, which would keep equivalent states apart. So calls and replies
//! name a fence by its rank among the fences of its shard, and a boot epoch by the number of its process.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_ledger::answer::{Answer, Refusal};
use holdfast_ledger::command::{EntryHeader, PublishPlan};
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::ids::{GatewayName, ShardId};
use holdfast_ledger::plan::Plan;
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::shard::{
    CloseShard, Fence, IssueShard, RegisterGateway, SetShardKey, Shard, ShardCloser, ShardHolder, ShardKeyId,
    ShardState, ShardSubject,
};
use holdfast_ledger::{Amounts, Book, Command, Unit};

use super::machine::Machine;
use super::{Bound, Safeguard};
use crate::exhaustive::canonical;
use crate::exhaustive::script::BEGIN_MS;
use crate::plans::{TENANT_IDS, named};

/// One step of time. It is shorter than a hold's life, so a request can be held across the expiry of its shard.
pub(super) const TICK_MS: u64 = 20_000;

const KEY: ShardKeyId = ShardKeyId(*b"search-1");

/// One start of a gateway. The first has the number 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Process {
    pub(super) gateway: u8,
    pub(super) number: u8,
}

/// A shard: the process that has asked for it, and its number among the shards of that gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct ShardName {
    pub(super) holder: Process,
    pub(super) number: u8,
}

/// What the ledger has granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Certificate {
    pub(super) tokens: u8,
    /// The rank of its fence, from 1.
    pub(super) fence: u8,
    pub(super) lives_ms: u32,
}

/// The usage of a shard, in tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Report {
    pub(super) spent: u8,
    pub(super) unknown: u8,
    /// The rank of the journal's fence, if a later process has made the report. 0: the journal has no certificate.
    pub(super) journal_fence: Option<u8>,
}

/// An entry of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Call {
    /// `before` is the number of the process that the sender has found registered.
    Register {
        process: Process,
        before: u8,
    },
    Ask {
        shard: ShardName,
        tokens: u8,
    },
    Close {
        shard: ShardName,
        report: Report,
    },
    OperatorClose {
        shard: ShardName,
        report: Report,
    },
    Tick,
    /// The first entry of a new leader.
    NewTerm,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Reply {
    Done,
    Granted(Certificate),
    NoShard,
    Refused,
}

/// The book, and the real values behind the ranks and numbers.
pub(super) struct Ledger {
    book: Book,
    history: History,
    without: Option<Safeguard>,
    /// What the budget has left for new requests and shards, in tokens. Negative: it is in debt.
    pub(super) available: i64,
}

#[derive(Clone, Default)]
struct History {
    term: u64,
    boot_epochs: BTreeMap<Process, u64>,
    fences: BTreeMap<ShardName, Vec<Fence>>,
    has_granted_to_older_process: bool,
}

impl Ledger {
    /// A ledger with the plan, in which the first process of each gateway is registered.
    pub(super) fn new(bound: Bound, without: Option<Safeguard>) -> Ledger {
        let history = History { term: 1, ..History::default() };
        let mut ledger = Ledger { book: Book::new(), history, without, available: 0 };
        ledger.apply_command(Command::PublishPlan(make_plan(bound.budget)), BEGIN_MS);
        let key = SetShardKey { id: KEY, public: Some([1; 32]), actor: named("operator") };
        ledger.apply_command(Command::SetShardKey(key), BEGIN_MS);
        for gateway in 0..2 {
            ledger.apply_call(Call::Register { process: Process { gateway, number: 0 }, before: 0 });
        }
        ledger
    }

    /// The number of the latest process of a gateway that was ever registered.
    pub(super) fn find_newest_process(&self, gateway: u8) -> u8 {
        let processes = self.history.boot_epochs.keys().filter(|process| process.gateway == gateway);
        processes.map(|process| process.number).max().unwrap_or(0)
    }

    pub(super) fn has_granted_to_older_process(&self) -> bool {
        self.history.has_granted_to_older_process
    }

    /// Whether the ledger still waits for the usage of a shard.
    pub(super) fn awaits_report(&self, shard: ShardName) -> bool {
        self.book.shard(shard.id()).is_some_and(|row| row.state.is_open() || row.state == ShardState::Lost)
    }

    /// The rank of a shard's fence, unless the shard was issued or renewed after that tick.
    pub(super) fn find_fence_until(&self, shard: ShardName, tick: u8) -> Option<u8> {
        let row = self.book.shard(shard.id()).filter(|row| row.issued_at_ms <= to_ledger_ms(tick))?;
        Some(self.rank_fence(shard, row.fence))
    }

    fn rank_fence(&self, shard: ShardName, fence: Fence) -> u8 {
        let fences = self.history.fences.get(&shard).into_iter().flatten();
        1 + fences.filter(|earlier| **earlier < fence).count() as u8
    }

    fn apply_call(&mut self, call: Call) -> Reply {
        if call == Call::NewTerm && self.without != Some(Safeguard::TermInFence) {
            self.history.term += 1;
        }
        let stamp_ms = self.book.clock_ms() + if call == Call::Tick { TICK_MS } else { 0 };
        match (call, self.apply_command(self.make_command(call), stamp_ms)) {
            (Call::Register { process, .. }, Some(Answer::Gateway(row))) => {
                self.history.boot_epochs.insert(process, row.boot_epoch);
                Reply::Done
            }
            (Call::Ask { shard, .. }, Some(Answer::Shard(row))) => {
                Reply::Granted(self.note_grant(shard, &row))
            }
            (_, Some(Answer::Refused(Refusal::NoShard))) => Reply::NoShard,
            (_, Some(Answer::Refused(_)) | None) => Reply::Refused,
            (_, Some(_)) => Reply::Done,
        }
    }

    fn note_grant(&mut self, shard: ShardName, row: &Shard) -> Certificate {
        self.history.fences.entry(shard).or_default().push(row.fence);
        let Process { gateway, number } = shard.holder;
        self.history.has_granted_to_older_process |= number < self.find_newest_process(gateway);
        Certificate {
            tokens: count_tokens(&row.amounts),
            fence: self.rank_fence(shard, row.fence),
            lives_ms: (row.expires_at_ms - row.issued_at_ms) as u32,
        }
    }

    fn apply_command(&mut self, command: Command, stamp_ms: u64) -> Option<Answer> {
        let index = self.book.applied().0 + 1;
        let term = self.history.term;
        let rules_version = (index == 1).then_some(RULES_VERSION_MAX);
        let header = EntryHeader { index, term, stamp_ms, epoch_bounds: Vec::new(), rules_version };
        let answer = self.book.apply_entry(&header, &[command]).pop();
        self.book.drain_effects();
        let lines = self.book.quota(&TENANT_IDS[0], None, stamp_ms);
        self.available = lines.iter().map(|line| line.remaining.unwrap_or(0) as i64 - line.debt as i64).sum();
        answer
    }

    fn make_command(&self, call: Call) -> Command {
        match call {
            Call::Register { process, before } => {
                let before = self.history.boot_epochs.get(&Process { number: before, ..process });
                Command::RegisterGateway(RegisterGateway {
                    name: process.name_gateway(),
                    boot: self.hash_secret(process),
                    before: before.copied().unwrap_or(0),
                })
            }
            Call::Ask { shard, tokens } => Command::IssueShard(Box::new(IssueShard {
                id: shard.id(),
                holder: ShardHolder::Gateway {
                    name: shard.holder.name_gateway(),
                    boot: self.hash_secret(shard.holder),
                },
                subject: make_subject(),
                other_names: Default::default(),
                amounts: to_amounts(tokens),
                minimum: Amounts::NONE,
                ttl_ms: None,
                key: Some(KEY),
            })),
            Call::Close { shard, report } => {
                let journal =
                    report.journal_fence.map(|rank| self.find_fence(shard, rank).unwrap_or_default());
                make_close(
                    shard,
                    ShardCloser::Gateway { boot: self.hash_secret(shard.holder), journal },
                    report,
                )
            }
            Call::OperatorClose { shard, report } => {
                let by = ShardCloser::Operator { actor: named("operator"), reason: "no report".to_owned() };
                make_close(shard, by, report)
            }
            Call::Tick | Call::NewTerm => Command::Tick,
        }
    }

    fn find_fence(&self, shard: ShardName, rank: u8) -> Option<Fence> {
        let mut fences = self.history.fences.get(&shard)?.iter().copied();
        fences.find(|fence| self.rank_fence(shard, *fence) == rank)
    }

    fn hash_secret(&self, process: Process) -> SecretHash {
        // The book gives a new boot epoch only for a new secret.
        let number = if self.without == Some(Safeguard::BootEpoch) { 0 } else { process.number };
        SecretHash::of(&format!("{} {number}", process.gateway))
    }
}

impl Machine for Ledger {
    type Input = Call;
    type Output = Reply;

    fn step(&mut self, call: Call) -> (Ledger, Reply) {
        let book = Book::restore(self.book.snapshot().records())
            .unwrap_or_else(|error| panic!("the snapshot cannot be restored: {error}"));
        let mut next = Ledger { book, history: self.history.clone(), ..*self };
        let reply = next.apply_call(call);
        (next, reply)
    }

    fn identify(&mut self) -> u128 {
        let History { term, boot_epochs, fences, has_granted_to_older_process } = &self.history;
        let grants: Vec<(&ShardName, usize)> = fences.iter().map(|(shard, all)| (shard, all.len())).collect();
        let history = format!("{term} {:?} {grants:?} {has_granted_to_older_process}", boot_epochs.keys());
        canonical::hash_with(&mut self.book, history)
    }
}

impl Process {
    pub(super) fn name_gateway(self) -> GatewayName {
        named(["A", "B"][usize::from(self.gateway)])
    }
}

impl ShardName {
    pub(super) fn id(self) -> ShardId {
        ShardId::from_parts(BEGIN_MS, u128::from(self.holder.gateway) << 8 | u128::from(self.number))
    }
}

impl std::fmt::Display for ShardName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "shard {}{}", self.holder.name_gateway(), self.number + 1)
    }
}

/// A shard lives for two ticks, and is lost one tick later.
fn make_plan(budget: u8) -> PublishPlan {
    let document = format!(
        "schema: admissionBudget.v1
routes:
  - name: chat
    usage_deadline: 20s
    usage_deadline_max: 20s
    on_unavailable: shard
    emergency: {{ per_gateway_max: {{ tokens: 9 }}, total_max: {{ tokens: 9 }}, ttl: 40s, share: 100% }}
limits:
  budget: {{ scope: tenant, unit: tokens, period: {{ limit: {budget}, every: lifetime }} }}
"
    );
    let plan = Plan::parse(&document).unwrap_or_else(|errors| panic!("the plan is invalid: {errors:?}"));
    PublishPlan {
        expected_generation: None,
        document: document.into(),
        plan: Arc::new(plan),
        actor: named("operator"),
        force: true,
    }
}

fn make_close(shard: ShardName, by: ShardCloser, report: Report) -> Command {
    let spent = to_amounts(report.spent);
    let unknown = if report.unknown == 0 { Amounts::NONE } else { to_amounts(report.unknown) };
    Command::CloseShard(Box::new(CloseShard { id: shard.id(), by, spent, unknown, runs: Vec::new() }))
}

fn to_ledger_ms(tick: u8) -> u64 {
    BEGIN_MS + u64::from(tick) * TICK_MS
}

pub(super) fn make_subject() -> ShardSubject {
    ShardSubject { tenant: TENANT_IDS[0].clone(), route: named("chat"), model: None, region: None }
}

pub(super) fn to_amounts(tokens: u8) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, tokens.into())
}

pub(super) fn count_tokens(amounts: &Amounts) -> u8 {
    amounts.get(Unit::Tokens).unwrap_or(0) as u8
}
