//! The ordinary steps of a world, such as delivering a message or committing an entry. Also its last phase: all faults
//! end, and then every request must end too.
//!
//! To *give a receipt* means to settle an abandoned reservation with its real usage.

use std::collections::BTreeSet;

use holdfast_client::core::{End, Reconciled, Stage};
use holdfast_ledger::answer::State;
use holdfast_ledger::command::{Command, Settle};
use holdfast_ledger::{Amounts, ReservationId, Unit};

use super::World;
use super::actors::{Actor, Driver};
use super::cluster::Proposal;
use crate::found::Kind;
use crate::plans::named;
use crate::run::USAGE_UNKNOWN_P99_MS_MAX;

/// Most steps until a world without faults must have ended.
const CONVERGE_STEPS_MAX: u32 = 20_000;

/// The largest difference between a leader's clock and the world's clock, with a safety margin, ms.
const CLOCKS_APART_MS: u64 = 1_000;

/// The time from the healing until receipts are given, ms, if the plan's routes should settle unknown usage. It is
/// longer than usage may stay unknown, so that a receipt cannot hide a route that fails to settle.
const RECEIPTS_AFTER_MS: u64 = USAGE_UNKNOWN_P99_MS_MAX * 3 / 2;

/// The kinds of ordinary steps.
#[derive(Clone, Copy)]
pub enum Routine {
    Deliver,
    Apply,
    Commit,
    Propose,
    Wake,
    Act,
    Shards,
}

impl World<'_> {
    /// The ordinary steps that are possible now, with their weights.
    pub fn routines(&self) -> [(Routine, u32); 7] {
        let due = self.due_actors().next().is_some();
        let idle = self.actors.iter().any(is_idle);
        let queued = self.cluster.members.iter().any(|member| member.leads && !member.queue.is_empty());
        [
            (Routine::Deliver, (6 * self.messages.len() as u32).min(24)),
            (Routine::Apply, 6 * u32::from(self.cluster.lagging().next().is_some())),
            (Routine::Commit, 6 * u32::from(self.cluster.can_commit())),
            (Routine::Propose, 6 * u32::from(queued)),
            (Routine::Wake, 5 * u32::from(due)),
            (Routine::Act, 5 * u32::from(idle)),
            (Routine::Shards, 2 * u32::from(self.emergencies.have_work(self.healed))),
        ]
    }

    fn due_actors(&self) -> impl Iterator<Item = usize> + '_ {
        let now_ms = self.now_ms;
        let is_due =
            move |actor: &Actor| actor.is_alive() && actor.due_ms.is_some_and(|due_ms| due_ms <= now_ms);
        self.actors.iter().enumerate().filter(move |(_, actor)| is_due(actor)).map(|(index, _)| index)
    }

    /// Does one step of this kind.
    pub fn go_on(&mut self, routine: Routine) {
        match routine {
            Routine::Deliver => {
                let which = self.choices.index(self.messages.len());
                self.deliver(which);
            }
            Routine::Apply => {
                let which = self.choices.index(self.cluster.lagging().count());
                let Some(member) = self.cluster.lagging().nth(which) else { return };
                let owed = self.cluster.apply(member);
                self.settle_owed(member, owed);
            }
            Routine::Commit => self.cluster.commit(),
            Routine::Shards => self.look_after_shards(),
            Routine::Propose => self.propose_queued_commands(),
            Routine::Wake => {
                let which = self.choices.index(self.due_actors().count());
                let due = self.due_actors().nth(which);
                if let Some(index) = due {
                    self.wake(index);
                }
            }
            Routine::Act => {
                let which = self.choices.index(self.actors.iter().filter(|actor| is_idle(actor)).count());
                let mut indexes = (0..self.actors.len()).filter(|index| is_idle(&self.actors[*index]));
                let idle_actor = indexes.nth(which);
                if let Some(index) = idle_actor {
                    self.act(index);
                }
            }
        }
    }

    /// Lets a random member that acts as leader put up to four queued commands into an entry.
    fn propose_queued_commands(&mut self) {
        let can_propose = |member: &super::cluster::Member| member.leads && !member.queue.is_empty();
        let most = 1 + self.choices.index(4);
        let which = self.choices.index(self.cluster.members.iter().filter(|m| can_propose(m)).count());
        let members = self.cluster.members.iter().enumerate().filter(|(_, m)| can_propose(m));
        if let Some(index) = members.map(|(index, _)| index).nth(which) {
            self.cluster.propose(index, most, self.now_ms);
        }
    }

    /// Advances the time to the next timer, pause or delayed message.
    pub fn pass_to_next(&mut self) {
        let leader = self.cluster.leader.map(|leader| &self.cluster.members[leader]);
        let timer = leader.and_then(|leader| {
            let timer_ms = leader.book.next_timer_ms()?;
            Some(timer_ms.saturating_add_signed(-leader.offset_ms))
        });
        let dues = self.actors.iter().filter(|actor| actor.is_alive()).filter_map(|actor| actor.due_ms);
        let held_up = self.held_up.iter().map(|(until_ms, _)| *until_ms);
        let next_ms = dues
            .chain(timer)
            .chain(held_up)
            .chain(self.receipts_at_ms)
            .filter(|due_ms| *due_ms > self.now_ms)
            .min();
        self.now_ms = next_ms.unwrap_or(self.now_ms + 1);
        self.tick();
    }

    /// Delivers delayed messages that are due, and lets the leader apply timers that are due.
    pub fn tick(&mut self) {
        self.go_on_with_held_up();
        let Some(leader) = self.cluster.leader else { return };
        let leader = &mut self.cluster.members[leader];
        let due = leader.book.next_timer_ms().is_some_and(|due_ms| due_ms <= leader.clock_ms(self.now_ms));
        if due && leader.is_idle() {
            leader.queue.push(Proposal { command: Command::Tick, origin: None });
        }
    }

    /// Ends all faults, brings every open or unknown request to its end, and compares all accounts.
    pub fn converge(&mut self) {
        self.heal();
        let mut resolved = BTreeSet::new();
        for _ in 0..CONVERGE_STEPS_MAX {
            self.report.counts.steps += 1;
            if self.has_violation() {
                return;
            }
            let routines = self.routines();
            let total = routines.iter().map(|(_, weight)| weight).sum();
            if total > 0 {
                let mut drawn = self.choices.below(total);
                for (routine, weight) in routines {
                    if drawn < weight {
                        self.go_on(routine);
                        break;
                    }
                    drawn -= weight;
                }
            } else if self.resolve(&mut resolved) {
                return self.judge_end();
            }
        }
        let open: Vec<_> = self.cluster.tally.open().map(|(id, state, _)| (id, state)).collect();
        let alive: Vec<_> = self
            .actors
            .iter()
            .filter(|actor| actor.is_alive())
            .map(|actor| actor.life().map(|life| life.stage().clone()))
            .collect();
        self.report_violation(Kind::UnknownStays, format!("still open: {open:?}, still running: {alive:?}"));
    }

    fn heal(&mut self) {
        self.healed = true;
        self.receipts_at_ms = Some(self.now_ms + if self.trusts_routes { RECEIPTS_AFTER_MS } else { 0 });
        self.log_step(|| "everything heals".to_owned());
        for member in 0..self.cluster.members.len() {
            if self.cluster.members[member].cut {
                self.reconnect(member);
            }
            self.cluster.members[member].offset_ms = 0;
        }
        for row in &mut self.cut {
            row.fill(false);
        }
        self.messages.extend(self.held_up.drain(..).map(|(_, message)| message));
    }

    /// Call this if no ordinary step is possible. Operators end reservations that neither an actor nor their route ends. If there are
    /// none, time passes. Returns true if the world has ended.
    fn resolve(&mut self, resolved: &mut BTreeSet<ReservationId>) -> bool {
        let unowned: Vec<_> = self
            .cluster
            .tally
            .open()
            .filter(|(id, state, _)| {
                matches!(state, State::Started | State::UsageUnknown)
                    && !self.actors.iter().any(|actor| actor.is_alive() && actor.reservation() == Some(*id))
            })
            .map(|(id, _, operation)| (id, operation.map(str::to_owned)))
            .collect();
        for (id, operation) in unowned {
            self.judge_unowned(id);
            let is_due = self.receipts_at_ms.is_some_and(|at_ms| at_ms <= self.now_ms);
            let (Some(operation), true) = (operation, is_due && resolved.insert(id)) else { continue };
            let tokens = self.truths.iter().find(|truth| truth.id == id).map_or(0, |truth| truth.tokens);
            let actual = match tokens {
                0 => Amounts::NONE,
                tokens => Amounts::NONE.with(Unit::Tokens, tokens),
            };
            let actual = self.with_cost(id, actual);
            self.report.counts.receipts += 1;
            let settle = Settle::new(id, named(&operation), actual);
            self.call(0, holdfast_client::Command::Settle(settle), 0);
            return false;
        }
        let has_ended = self.cluster.tally.open().next().is_none()
            && self.cluster.tally.open_shards().next().is_none()
            && !self.actors.iter().any(Actor::is_alive)
            && self.cluster.is_level();
        if !has_ended {
            self.pass_to_next();
        }
        has_ended
    }

    fn judge_end(&mut self) {
        self.compare();
        for member in 0..self.cluster.members.len() {
            let audit = self.cluster.members[member].book.audit();
            let spent = self.cluster.archived_spent;
            self.cluster.tally.compare_sums(&audit, &spent);
        }
        for member in 0..self.cluster.members.len() {
            self.report.counts.commands =
                self.report.counts.commands.max(self.cluster.members[member].book.revision());
        }
        for index in 0..self.actors.len() {
            self.judge_conclusion(index);
        }
        self.judge_shards();
    }

    /// Checks that the conclusion of a request matches the book, unless another caller used the same id.
    fn judge_conclusion(&mut self, index: usize) {
        self.judge_proxied(index);
        let actor = &self.actors[index];

        // A restarted gateway that ends a request from its journal must not conclude too early that it is over.
        if let (Driver::Reconciling(reconciling), Some(over_ms)) = (&actor.driver, actor.over_ms) {
            let id = reconciling.id;
            let ended_ms = self.cluster.tally.ended_at_ms(id);
            let held_later = ended_ms.is_some_and(|ended_ms| ended_ms > over_ms + CLOCKS_APART_MS);
            if reconciling.end == Some(Reconciled::Over) && held_later {
                self.report_violation(
                    Kind::Told,
                    format!("{id}: its gateway took it for ended at {over_ms} ms"),
                );
            }
            return;
        }

        // An ordinary request: its end must fit the state of its reservation.
        let (Some(life), Some(id)) = (actor.life(), actor.reservation()) else { return };
        let (Stage::Over(end), Some(over_ms)) = (life.stage(), actor.over_ms) else { return };
        let tally = &self.cluster.tally;
        let state = tally.state(id);
        let settled = matches!(state, Some(State::Settled | State::SettledWithDebt));
        let held_later = tally.ended_at_ms(id).is_some_and(|ended_ms| ended_ms > over_ms + CLOCKS_APART_MS);
        let is_consistent = match end {
            // The caller's id or key found what a gateway runs. It is not for the caller to end.
            _ if tally.is_gateways(id) && self.shared.contains(&id) => true,
            // Another caller used the id. The released reservation must not stay held until it expires.
            End::Released if self.shared.contains(&id) => !(state == Some(State::Expired) && held_later),
            _ if self.shared.contains(&id) => true,
            End::Unavailable(_) | End::Invalid(_) => state.is_none(),
            // After this conclusion nothing may be held, now or later.
            End::Refused(_) | End::Released => !settled && !held_later,
            // The route ended the reservation while the gateway had no answer.
            End::NotStarted(_) | End::EndRefused(_) if tally.stands_as_held(id) => true,
            End::NotStarted(_) => !settled,
            End::Settled | End::Unknown | End::Forgotten => settled,
            End::EndRefused(_) => false,
        };
        if !is_consistent {
            let detail = format!("{id}: its gateway concluded {end:?}, the book has {state:?}");
            self.report_violation(Kind::Told, detail);
        }
    }
}

/// Whether the actor waits for its program.
fn is_idle(actor: &Actor) -> bool {
    actor.waits_for_program() && matches!(actor.driver, Driver::Life(_) | Driver::Proxied(_))
}
