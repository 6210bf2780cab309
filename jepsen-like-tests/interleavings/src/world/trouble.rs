//! The first phase of a world, in which faults happen. Each step is drawn from those that are possible. To add a fault,
//! extend [`Mishap`] and `FaultSettings`.

use super::World;
use super::reconciling::written_down;
use crate::facts::DAY_MS;

/// The longest step of time that counts as waiting, ms. Longer jumps reach the ends of budget periods and distant
/// timers. No message is delivered and no leader acts during such a jump.
const PAUSE_MS_MAX: u64 = 65_000;

/// The faults, and the unusual actions of clients and operators.
#[derive(Clone, Copy)]
enum Mishap {
    Compare,
    Rush,
    Late,
    Operate,
    Reverse,
    HeldUp,
    Correct,
    Leader,
    Cut,
    Clock,
    Restore,
    GatewayDies,
}

impl World<'_> {
    /// Does one step. Most are ordinary steps, some are new requests, passing time, faults or cheats.
    pub fn step(&mut self) {
        self.report.counts.steps += 1;
        let routines = self.routines();
        // Each kind of step has a weight, which is 0 if it is not possible now. One random number below their sum
        // selects the step.
        let routine_weight: u32 = routines.iter().map(|(_, weight)| weight).sum();
        let arrives = 4 * u32::from(self.requests_left > 0);
        let time = if routine_weight > 0 { 1 } else { 4 };
        let mishaps = 1;
        let cheats = u32::from(self.cheats_left > 0);
        let floods = u32::from(self.floods_left > 0);
        let verdicts = u32::from(self.needs_verdict());
        let labellings = u32::from(self.labellings_left > 0);
        let waves = 2 * u32::from(self.waves_left > 0 && self.requests_left == 0 && routine_weight == 0);
        let others = routine_weight + arrives + time + mishaps + cheats + floods + verdicts;

        let mut drawn = self.choices.below(others + labellings + waves);
        if drawn >= others {
            return if drawn < others + labellings { self.label() } else { self.next_wave() };
        }
        for (routine, weight) in routines {
            if drawn < weight {
                return self.go_on(routine);
            }
            drawn -= weight;
        }
        if drawn < arrives {
            self.arrive();
        } else if drawn < arrives + time {
            self.pass_time_and_record_jump();
        } else if drawn < arrives + time + mishaps {
            self.cause_mishap();
        } else if drawn < arrives + time + mishaps + cheats {
            self.cheat();
        } else if drawn < arrives + time + mishaps + cheats + floods {
            self.flood();
        } else {
            self.give_verdict();
        }
    }

    fn pass_time_and_record_jump(&mut self) {
        let before_ms = self.now_ms;
        self.pass_time();
        if self.now_ms - before_ms > PAUSE_MS_MAX {
            self.standstills_ms.push((before_ms, self.now_ms));
        }
    }

    fn cause_mishap(&mut self) {
        let several = self.cluster.members.len() > 1;
        let fault_settings = &self.fault_settings;
        let possible = [
            (Mishap::Compare, true),
            (Mishap::Rush, self.rushes_left > 0),
            (Mishap::Late, self.late_left > 0 && !self.sent.is_empty()),
            (Mishap::Operate, fault_settings.publishes && self.operator_left > 0),
            (Mishap::Reverse, self.reversals_left > 0 && self.cluster.tally.settled_ids().next().is_some()),
            (Mishap::HeldUp, !self.messages.is_empty()),
            (Mishap::Correct, self.cluster.tally.estimated().next().is_some()),
            (Mishap::Leader, fault_settings.leaders && several),
            (Mishap::Cut, fault_settings.cuts),
            (Mishap::Clock, fault_settings.clocks),
            (Mishap::Restore, fault_settings.restores),
            (Mishap::GatewayDies, fault_settings.deaths),
        ];
        let possible = || possible.iter().filter(|(_, possible)| *possible).map(|(mishap, _)| *mishap);
        let which = self.choices.index(possible().count());
        match possible().nth(which).unwrap_or(Mishap::Compare) {
            Mishap::Compare => self.compare(),
            Mishap::Rush => self.rush(),
            Mishap::Late => self.repeat_late(),
            Mishap::Operate => self.operate(),
            Mishap::Reverse => {
                self.reversals_left -= 1;
                self.reverse(None);
            }
            Mishap::HeldUp => self.hold_up(),
            Mishap::Correct => self.correct(),
            Mishap::Leader => self.change_leader(),
            Mishap::Cut => self.cut_or_reconnect(),
            Mishap::Clock => self.step_clock(),
            Mishap::Restore => self.restore(),
            Mishap::GatewayDies => self.lose_gateway(),
        }
    }

    fn pass_time(&mut self) {
        let ms = match self.choices.below(60) {
            0..36 => return self.pass_to_next(),
            36..52 => u64::from(self.choices.below(60)) + 1,
            52..55 => 1_000,
            55 | 56 => 3_000,
            57 => 9_000,
            58 => 31_000,
            _ if self.choices.chance(50) => PAUSE_MS_MAX,
            _ => DAY_MS,
        };
        self.now_ms += ms;
        self.tick();
    }

    fn change_leader(&mut self) {
        let to = self.choices.index(self.cluster.members.len());
        if Some(to) == self.cluster.leader || self.cluster.members[to].cut {
            return;
        }
        let kept = self.choices.index(self.cluster.under_way() + 1);
        let old = self.cluster.leader;
        self.report.counts.leaders += 1;
        self.log_step(|| format!("member {to} leads instead of {old:?}, {kept} entries under way survive"));
        let unanswered = self.cluster.change_leader(to, kept);
        self.tell_fate(old.unwrap_or(to), unanswered);
    }

    /// Cuts a member off from the others, or a gateway from a member. If it was cut off before, connects it again.
    fn cut_or_reconnect(&mut self) {
        let member = self.choices.index(self.cluster.members.len());
        self.report.counts.cuts += 1;
        if self.choices.chance(50) && self.cluster.members.len() > 2 {
            if self.cluster.members[member].cut {
                return self.reconnect(member);
            }
            // At most one member at a time, so that a quorum is left.
            if self.cluster.members.iter().all(|member| !member.cut) {
                self.cluster.members[member].cut = true;
                self.log_step(|| format!("member {member} is cut off"));
            }
            return;
        }
        let gateway = self.choices.index(self.routes.len());
        let cut = !self.cut[gateway][member];
        self.cut[gateway][member] = cut;
        self.log_step(|| {
            format!("gateway {gateway} {} member {member}", if cut { "loses" } else { "finds" })
        });
    }

    /// Connects a member to the others again.
    pub fn reconnect(&mut self, member: usize) {
        self.log_step(|| format!("member {member} is back"));
        let unanswered = self.cluster.reconnect(member);
        self.tell_fate(member, unanswered);
    }

    fn step_clock(&mut self) {
        let member = self.choices.index(self.cluster.members.len());
        let offset_ms = i64::from(self.choices.below(801)) - 400;
        self.report.counts.clock_steps += 1;
        self.log_step(|| format!("the clock of member {member} is off by {offset_ms} ms"));
        self.cluster.members[member].offset_ms = offset_ms;
    }

    fn restore(&mut self) {
        let member = self.choices.index(self.cluster.members.len());
        self.report.counts.restores += 1;
        if self.choices.chance(25) {
            let from = self.choices.index(self.cluster.members.len());
            if from != member && !self.cluster.members[from].cut && !self.cluster.members[member].leads {
                self.log_step(|| format!("member {member} is sent the snapshot of member {from}"));
                self.cluster.install(from, member);
            }
            return;
        }
        self.log_step(|| format!("member {member} starts again from its snapshot"));
        self.cluster.restore(member);
    }

    /// Kills a gateway. Another one takes its place, often with its journal.
    fn lose_gateway(&mut self) {
        let gateway = self.choices.index(self.routes.len());
        self.report.counts.gateways_lost += 1;
        let has_journal = self.choices.chance(60);
        self.log_step(|| format!("gateway {gateway} dies, its journal stays: {has_journal}"));
        let mut journal_records = Vec::new();
        for actor in self.actors.iter_mut().filter(|actor| actor.gateway == gateway && actor.is_alive()) {
            if has_journal {
                journal_records.extend(written_down(actor));
            }
            actor.die();
        }
        for (id, ended) in journal_records {
            self.reconcile(gateway, id, ended);
        }
        self.turns[gateway].start_again();
        self.stop_processes(gateway);
    }

    /// Compares the balances, if a member has applied everything that was answered.
    pub fn compare(&mut self) {
        if let Some(member) = self.cluster.foremost() {
            self.cluster.tally.compare_quotas(&self.cluster.members[member].book);
        }
    }
}
