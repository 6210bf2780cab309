//! Emergency shards. The processes of gateways ask for them, use them and give them back with the client crate's own wallet.
//! Operators close lost ones. A process may be killed with or without its journal, and another process may take its name while it
//! runs.
//!
//! The *wallet* has the shards of one process, and a *run* is a request that uses a shard. A *boot epoch* identifies
//! one registration of a gateway's name.

use std::collections::BTreeMap;

use holdfast_client::core::Verdict;
use holdfast_client::core::wallet::{NamedRun, RunId, ShardEnd, Terms, Wallet};
use holdfast_ledger::answer::Answer;
use holdfast_ledger::command::Request;
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::ids::{GatewayName, ShardId, UserId};
use holdfast_ledger::shard::{
    CloseShard, IssueShard, RegisterGateway, SetShardKey, Shard, ShardCloser, ShardHolder, ShardKeyId,
    ShardRun, ShardSubject,
};
use holdfast_ledger::traffic::{AnsweredKey, AnsweredSums, ReportTraffic};
use holdfast_ledger::{Amounts, Command, Unit};
use holdfast_proto::ErrorReason;

use super::World;
use super::actors::{Driver, LedgerCall};
use super::prices::with_cost;
use super::program::CALL_MS;
use super::requests::KEYS;
use crate::found::Kind;
use crate::plans::{Family, ROUTES, TENANT_IDS, USER_IDS, named};
use crate::priced::MICROS_PER_TOKEN;

/// Most steps with shards in the part with faults.
const STEPS: u32 = 60;

/// Most processes of gateways, those that were stopped included.
const PROCESSES_MAX: usize = 8;

/// The key that signs shards. These tests check no signatures.
const KEY: ShardKeyId = ShardKeyId(*b"worlds-1");

/// The emergency shards of a world.
pub struct Emergencies {
    pub steps_left: u32,
    processes: Vec<Process>,
    /// The real usage of each shard by requests that were started.
    truths: BTreeMap<ShardId, Amounts>,
    /// The number of shards that were requested. It makes their ids unique.
    requested_count: u32,
}

/// One process of a gateway.
struct Process {
    gateway: usize,
    boot: SecretHash,
    /// The latest boot epoch that the process knows.
    known_boot_epoch: u64,
    /// The shards of the process. `None` if it is not registered.
    wallet: Option<Wallet>,
    /// The shards that the process asked for and has not closed, whether the ledger answered or not.
    requested_shards: BTreeMap<ShardId, (ShardSubject, Amounts)>,
    runs: Vec<(RunId, Amounts)>,
    /// Reports about closed shards that the ledger has not confirmed.
    unconfirmed_closes: Vec<CloseShard>,
    /// The index of the actor that makes the current call, and the call's start time, ms. A process makes one call at a
    /// time.
    call: Option<(usize, u64)>,
    is_gone: bool,
}

impl Process {
    /// `number` is the index of the process among all of them. No two processes share it, so no two have the same boot secret.
    fn new(gateway: usize, number: usize) -> Self {
        Process {
            gateway,
            boot: SecretHash::of(&format!("process {number}")),
            known_boot_epoch: 0,
            wallet: None,
            requested_shards: BTreeMap::new(),
            runs: Vec::new(),
            unconfirmed_closes: Vec::new(),
            call: None,
            is_gone: false,
        }
    }

    fn has_to_wind_up(&self) -> bool {
        let has_something =
            !(self.runs.is_empty() && self.requested_shards.is_empty() && self.unconfirmed_closes.is_empty());
        !self.is_gone && self.call.is_none() && has_something
    }

    fn holder(&self) -> ShardHolder {
        ShardHolder::Gateway { name: name_of(self.gateway), boot: self.boot }
    }
}

impl Emergencies {
    pub fn new(family: &Family, gateways: usize) -> Self {
        let (steps_left, gateways) = if family.gives_shards { (STEPS, gateways) } else { (0, 0) };
        Emergencies {
            steps_left,
            processes: (0..gateways).map(|gateway| Process::new(gateway, gateway)).collect(),
            truths: BTreeMap::new(),
            requested_count: 0,
        }
    }

    /// Whether a gateway can do something about its shards. After all faults have ended, it only gives shards back.
    pub fn have_work(&self, healed: bool) -> bool {
        if healed { self.processes.iter().any(Process::has_to_wind_up) } else { self.steps_left > 0 }
    }

    /// Whether a running process may still use a shard.
    fn is_in_use(&self, id: ShardId) -> bool {
        self.processes.iter().any(|process| !process.is_gone && process.requested_shards.contains_key(&id))
    }
}

impl World<'_> {
    /// Stores the signing key, so that shards can be issued from the start.
    pub fn add_shard_key(&mut self) {
        let public = Some([1; 32]);
        let actor = named("operator");
        self.propose_own(Command::SetShardKey(SetShardKey { id: KEY, public, actor }));
        self.cluster.propose(0, 1, self.now_ms);
        self.cluster.commit();
        self.cluster.apply(0);
    }

    /// Lets a process do something about its shards.
    pub fn look_after_shards(&mut self) {
        let healed = self.healed;
        let can_act = |process: &Process| if healed { process.has_to_wind_up() } else { !process.is_gone };
        self.emergencies.steps_left = self.emergencies.steps_left.saturating_sub(1);
        let which = self.choices.index(self.emergencies.processes.iter().filter(|one| can_act(one)).count());
        let found = self.emergencies.processes.iter().enumerate().filter(|(_, one)| can_act(one)).nth(which);
        let Some((which, _)) = found else { return };
        if healed {
            return self.wind_up(which);
        }
        let is_calling = self.emergencies.processes[which].call.is_some();
        match self.choices.below(48) {
            0..20 if !is_calling => self.call_about_shards(which),
            0..35 => self.run_offline(which),
            35..42 => self.end_offline(which),
            42 => self.restart_process(which),
            43 => self.start_twin(which),
            44 => self.report_traffic(which),
            _ => self.resolve_shard(),
        }
    }

    /// Reports the requests on shards as traffic of the gateway. A second report within a second counts as a repeated one.
    fn report_traffic(&mut self, which: usize) {
        let tenant = Some(TENANT_IDS[0].clone());
        let sums = AnsweredSums { requests: self.report.counts.offline, ..AnsweredSums::default() };
        let report = ReportTraffic {
            gateway: name_of(self.emergencies.processes[which].gateway),
            sequence: self.now_ms / 1_000,
            answered: vec![(AnsweredKey { tenant, model: None }, sums)],
            refused: Vec::new(),
            named: Vec::new(),
        };
        self.propose_own(Command::ReportTraffic(report));
    }

    /// Does the next step of giving all shards back: first ends the runs, then closes the shards, then reports them.
    fn wind_up(&mut self, which: usize) {
        let process = &self.emergencies.processes[which];
        if !process.runs.is_empty() {
            return self.end_offline(which);
        }
        match process.requested_shards.first_key_value() {
            Some((id, _)) => {
                let id = *id;
                self.close_own(which, id);
            }
            None => self.report_shard_end(which),
        }
    }

    /// Starts the next call about shards that the process needs.
    fn call_about_shards(&mut self, which: usize) {
        let process = &self.emergencies.processes[which];
        if !process.unconfirmed_closes.is_empty() {
            return self.report_shard_end(which);
        }
        if process.wallet.is_none() {
            let name = name_of(process.gateway);
            let boot = process.boot;
            let before = process.known_boot_epoch;
            return self.call_shards(which, Command::RegisterGateway(RegisterGateway { name, boot, before }));
        }
        let known: Vec<_> = process.requested_shards.keys().copied().collect();
        if !known.is_empty() && self.choices.chance(60) {
            let id = known[self.choices.index(known.len())];
            if self.choices.chance(40) {
                return self.close_own(which, id);
            }
            return self.ask_shard(which, id);
        }
        self.emergencies.requested_count += 1;
        let id = ShardId::from_parts(self.now_ms, u128::from(self.emergencies.requested_count));
        let subject = self.draw_shard_subject();
        self.emergencies.processes[which].requested_shards.insert(id, (subject, Amounts::NONE));
        self.ask_shard(which, id);
    }

    fn draw_shard_subject(&mut self) -> ShardSubject {
        let tenant = TENANT_IDS[usize::from(self.choices.chance(25))].clone();
        let route = named(ROUTES[usize::from(self.choices.chance(15))]);
        ShardSubject { tenant, route, model: self.draw_model().map(named), region: None }
    }

    /// Asks for a new shard, or for a longer life or more capacity of an existing one.
    fn ask_shard(&mut self, which: usize, id: ShardId) {
        let tokens = [300, 100, 500, 900][self.choices.index(4)];
        let requests = [4, 1, 8][self.choices.index(3)];
        let slots = 1 + u64::from(self.choices.below(2));
        let process = &mut self.emergencies.processes[which];
        let Some((subject, amounts)) = process.requested_shards.get_mut(&id) else { return };
        let money = self.family.has_prices.then_some((Unit::Micros, tokens * MICROS_PER_TOKEN));
        let requested = [(Unit::Tokens, tokens), (Unit::Requests, requests), (Unit::Slots, slots)];
        for (unit, amount) in requested.into_iter().chain(money) {
            amounts.set(unit, Some(amounts.get(unit).unwrap_or(0).max(amount)));
        }
        let subject = subject.clone();
        let amounts = *amounts;
        let holder = process.holder();
        let minimum = if self.choices.chance(20) {
            Amounts::NONE.with(Unit::Tokens, amounts.get(Unit::Tokens).unwrap_or(0))
        } else {
            Amounts::NONE
        };
        let issue = IssueShard {
            id,
            holder,
            subject,
            other_names: Default::default(),
            amounts,
            minimum,
            ttl_ms: None,
            key: Some(KEY),
        };
        self.call_shards(which, Command::IssueShard(Box::new(issue)));
    }

    /// Stops the use of a shard, and queues the report for the ledger.
    fn close_own(&mut self, which: usize, id: ShardId) {
        let now_ms = self.now_ms;
        let process = &mut self.emergencies.processes[which];
        process.requested_shards.remove(&id);
        process.runs.retain(|(run, _)| run.shard != id);
        let end = process.wallet.as_mut().and_then(|wallet| wallet.close(id, now_ms));
        // The ledger may have issued a shard although the answer was lost. The process gives back all of it.
        let end = end.unwrap_or(ShardEnd { spent: Amounts::NONE, unknown: Amounts::NONE, named: Vec::new() });
        let by = ShardCloser::Gateway { boot: process.boot, journal: None };
        process.unconfirmed_closes.push(close_with(id, by, end));
    }

    fn report_shard_end(&mut self, which: usize) {
        if let Some(close) = self.emergencies.processes[which].unconfirmed_closes.first().cloned() {
            self.call_shards(which, Command::CloseShard(Box::new(close)));
        }
    }

    fn call_shards(&mut self, which: usize, command: Command) {
        let now_ms = self.now_ms;
        let mut call = LedgerCall::new(command, now_ms + CALL_MS[1]);
        let due = call.resume(now_ms);
        let gateway = self.emergencies.processes[which].gateway;
        self.emergencies.processes[which].call = Some((self.actors.len(), now_ms));
        self.enter(gateway, Driver::Shard(Box::new(call)), due);
    }

    /// Takes the result of a call about shards.
    pub fn on_shard_call(&mut self, actor_index: usize) {
        let Driver::Shard(call) = &self.actors[actor_index].driver else { return };
        let made_this_call =
            |process: &&mut Process| process.call.is_some_and(|(actor, _)| actor == actor_index);
        let Some(process) = self.emergencies.processes.iter_mut().find(made_this_call) else { return };
        let Some((_, asked_at_ms)) = process.call.take() else { return };
        match (&call.command, &call.verdict, &call.answer) {
            (_, Some(Verdict::Done), Some(Answer::Gateway(row))) => {
                process.wallet = Some(Wallet::new(row.boot_epoch));
            }
            (Command::IssueShard(_), Some(Verdict::Done), Some(Answer::Shard(row))) => {
                self.report.counts.shards += 1;
                let taken = process
                    .wallet
                    .as_mut()
                    .map(|wallet| wallet.take(terms(row), &Default::default(), asked_at_ms));
                if let Some(Err(refusal)) = taken {
                    let detail = format!("the wallet does not take {row:?}: {refusal}");
                    self.report_violation(Kind::Lifecycle, detail);
                }
            }
            (Command::CloseShard(close), Some(Verdict::Done | Verdict::Rejected(_)), _) => {
                process.unconfirmed_closes.retain(|known| *known != **close);
            }
            (command, Some(Verdict::Rejected(failure)), _)
                if failure.reason == ErrorReason::WrongIdentity =>
            {
                // Another process has the gateway's name. A registration is repeated with that process's boot epoch.
                // After any other command, the wallet is fenced.
                let current_epoch =
                    failure.facts.metadata.get("boot_epoch").and_then(|epoch| epoch.parse().ok());
                match (command, &mut process.wallet) {
                    (Command::RegisterGateway(_), _) => process.known_boot_epoch = current_epoch.unwrap_or(0),
                    (_, Some(wallet)) => wallet.fence(),
                    (_, None) => {}
                }
            }
            _ => {}
        }
    }

    /// Runs a new request while the ledger does not answer.
    fn run_offline(&mut self, which: usize) {
        let requested: Vec<_> = self.emergencies.processes[which].requested_shards.values().collect();
        let subject = if requested.is_empty() || self.choices.chance(15) {
            self.draw_shard_subject()
        } else {
            requested[self.choices.index(requested.len())].0.clone()
        };
        let user = [Some(&USER_IDS[0]), Some(&USER_IDS[1]), None][self.choices.index(3)];
        let tokens = [100, 50, 250, 1][self.choices.index(4)];
        let mut amounts = Amounts::NONE.with(Unit::Tokens, tokens);
        amounts.set(Unit::Micros, self.draw_price(&amounts));
        self.run_on_shard(which, &subject, user, amounts);
    }

    /// Runs a request on a shard, if its gateway has one, because the ledger did not answer.
    pub fn run_without_ledger(&mut self, gateway: usize, request: &Request) {
        let runs = |process: &Process| process.gateway == gateway && !process.is_gone;
        let Some(which) = self.emergencies.processes.iter().position(runs) else { return };
        let Request { tenant, user, route, model, amounts, .. } = request;
        let subject =
            ShardSubject { tenant: tenant.clone(), route: route.clone(), model: model.clone(), region: None };
        self.run_on_shard(which, &subject, user.as_ref(), *amounts);
    }

    fn run_on_shard(
        &mut self,
        which: usize,
        subject: &ShardSubject,
        user: Option<&UserId>,
        amounts: Amounts,
    ) {
        let amounts = amounts.with(Unit::Requests, 1).with(Unit::Slots, 1);
        let tokens = amounts.get(Unit::Tokens).unwrap_or(0);
        let key = self.choices.chance(20).then(|| named(KEYS[self.choices.index(KEYS.len())]));
        let is_started = !self.choices.chance(10);
        let now_ms = self.now_ms;
        let process = &mut self.emergencies.processes[which];
        let Some(wallet) = &mut process.wallet else { return };
        let Ok(run) = wallet.admit(subject, user, amounts, now_ms) else { return };
        let named = key.map(|key| NamedRun { key, request_digest: [7; 32] });
        if !is_started || wallet.start(run.id, named, now_ms).is_err() {
            // The request never ran, so nothing was used.
            let _ = wallet.release(run.id);
            return;
        }
        process.runs.push((run.id, amounts));
        let gateway = process.gateway;
        let shard = run.id.shard;
        let truth = self.emergencies.truths.entry(shard).or_insert(Amounts::NONE);
        change(truth, &amounts, |truth, more| truth + more);
        self.report.counts.offline += 1;
        self.log_step(|| format!("gateway {gateway} runs {} with {tokens} tokens", run.id));
        if !self.cluster.tally.may_be_spent(shard) {
            self.report_violation(Kind::DoubleShardUse, format!("{} ran when the shard was over", run.id));
        }
    }

    fn end_offline(&mut self, which: usize) {
        let runs = self.emergencies.processes[which].runs.len();
        if runs == 0 {
            return;
        }
        let at = self.choices.index(runs);
        let (run, held) = self.emergencies.processes[which].runs.swap_remove(at);
        // 0 to 5 use at most the held tokens, and 6 uses more. 7 and 8 settle with an estimate. 9 loses the request.
        let drawn = self.choices.below(10);
        let tokens = held.get(Unit::Tokens).unwrap_or(0);
        let actual = match drawn {
            0..6 => Amounts::NONE.with(Unit::Tokens, tokens * u64::from(6 - drawn) / 6),
            6 => Amounts::NONE.with(Unit::Tokens, tokens + 40),
            _ => Amounts::NONE,
        };
        let actual = if actual.is_empty() { actual } else { with_cost(|unit| held.get(unit), actual) };
        let Some(wallet) = &mut self.emergencies.processes[which].wallet else { return };
        if drawn == 9 {
            // The request may have used all that it held.
            let _ = wallet.lose(run);
            return;
        }
        let Ok(booked) = wallet.settle(run, &actual, drawn >= 7) else { return };
        self.log_step(|| format!("{run} has used {booked:?}"));
        if let Some(truth) = self.emergencies.truths.get_mut(&run.shard) {
            change(truth, &held, |truth, less| truth.saturating_sub(less));
            change(truth, &booked, |truth, more| truth + more);
        }
    }

    /// Kills a process and starts another one, often with the same journal.
    fn restart_process(&mut self, which: usize) {
        if self.emergencies.processes.len() >= PROCESSES_MAX {
            return;
        }
        let now_ms = self.now_ms;
        let has_journal = self.choices.chance(60);
        let number = self.emergencies.processes.len();
        let process = &mut self.emergencies.processes[which];
        let mut next = Process::new(process.gateway, number);
        if has_journal {
            next.unconfirmed_closes.append(&mut process.unconfirmed_closes);
            for id in process.requested_shards.keys() {
                let Some(wallet) = &mut process.wallet else { break };
                let known = wallet.shards(now_ms).find(|shard| shard.terms.id == *id);
                let Some(fence) = known.map(|shard| shard.terms.fence) else { continue };
                let by = ShardCloser::Gateway { boot: process.boot, journal: Some(fence) };
                next.unconfirmed_closes.extend(wallet.close(*id, now_ms).map(|end| close_with(*id, by, end)));
            }
        }
        let gateway = process.gateway;
        self.log_step(|| {
            format!("a process of gateway {gateway} is killed, its journal stays: {has_journal}")
        });
        self.stop_process(which);
        self.emergencies.processes.push(next);
    }

    /// Starts a second process with the same name. The first one continues.
    fn start_twin(&mut self, which: usize) {
        if self.emergencies.processes.len() < PROCESSES_MAX {
            let gateway = self.emergencies.processes[which].gateway;
            let number = self.emergencies.processes.len();
            self.log_step(|| format!("another process calls itself gateway {gateway}"));
            self.emergencies.processes.push(Process::new(gateway, number));
        }
    }

    fn stop_process(&mut self, which: usize) {
        let process = &mut self.emergencies.processes[which];
        process.is_gone = true;
        if let Some((actor, _)) = process.call.take() {
            self.actors[actor].die();
        }
    }

    /// Kills every process of a gateway and deletes its journal. Starts a new one.
    pub fn stop_processes(&mut self, gateway: usize) {
        for which in 0..self.emergencies.processes.len() {
            if self.emergencies.processes[which].gateway == gateway {
                self.stop_process(which);
            }
        }
        if self.family.gives_shards {
            let number = self.emergencies.processes.len();
            self.emergencies.processes.push(Process::new(gateway, number));
        }
    }

    /// An operator closes a shard, or enters the usage of a lost one.
    fn resolve_shard(&mut self) {
        let actor = named("operator");
        let reason = "for a test".to_owned();
        let by = ShardCloser::Operator { actor, reason };
        let emergencies = &self.emergencies;
        let unknown = self.cluster.tally.unknown_shards().find(|(id, _)| !emergencies.is_in_use(*id));
        if let Some((id, amounts)) = unknown {
            let truth = emergencies.truths.get(&id).copied().unwrap_or(Amounts::NONE);
            let mut spent = Amounts::NONE;
            for (unit, _) in amounts.iter().filter(|(unit, _)| *unit != Unit::Slots) {
                spent.set(unit, Some(truth.get(unit).unwrap_or(0)));
            }
            let close = CloseShard { id, by, spent, unknown: Amounts::NONE, runs: Vec::new() };
            return self.propose_own(Command::CloseShard(Box::new(close)));
        }
        let open = self.cluster.tally.open_shards().next();
        if let Some((id, unknown)) = open
            && self.choices.chance(50)
        {
            let close = CloseShard { id, by, spent: Amounts::NONE, unknown, runs: Vec::new() };
            self.propose_own(Command::CloseShard(Box::new(close)));
        }
    }

    /// Checks that used capacity of shards was not returned to the limits.
    pub fn judge_shards(&mut self) {
        let tally = &self.cluster.tally;
        let truths = self.emergencies.truths.iter();
        let twice: Vec<_> = truths.filter(|(id, truth)| tally.is_used_twice(**id, truth)).collect();
        let found =
            twice.first().map(|(id, truth)| format!("{truth:?} of shard {id} were used, less was kept"));
        if let Some(detail) = found {
            self.report_violation(Kind::DoubleShardUse, detail);
        }
    }
}

fn name_of(gateway: usize) -> GatewayName {
    named(&format!("gateway-{gateway}"))
}

fn terms(row: &Shard) -> Terms {
    Terms {
        id: row.id,
        subject: row.subject.clone(),
        allocated: row.amounts,
        tier: row.tier,
        boot_epoch: row.boot_epoch,
        fence: row.fence,
        lives_ms: row.expires_at_ms - row.issued_at_ms,
        per_user_max: Amounts::NONE,
    }
}

fn close_with(id: ShardId, by: ShardCloser, end: ShardEnd) -> CloseShard {
    let run = |run: NamedRun| ShardRun { key: run.key, request_digest: run.request_digest };
    let runs = end.named.into_iter().map(run).collect();
    CloseShard { id, by, spent: end.spent, unknown: end.unknown, runs }
}

fn change(amounts: &mut Amounts, by: &Amounts, change: impl Fn(u64, u64) -> u64) {
    for (unit, amount) in by.iter() {
        amounts.set(unit, Some(change(amounts.get(unit).unwrap_or(0), amount)));
    }
}
