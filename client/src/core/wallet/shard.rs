//! The state of one emergency shard in a gateway: its balances, its runs, and how much each user has taken of it.

use std::collections::BTreeMap;

use holdfast_proto::ledger::ids::UserId;
use holdfast_proto::ledger::{Amounts, OtherNames, Unit};

use super::run::{NamedRun, OpenRun, RunEnd, RunRefusal, RunState, used_amounts};
use super::{Columns, ShardEnd, Terms, WalletRefusal};
use crate::limits::{RUNS_NAMED_MAX, SHARD_EARLY_MS, SHARD_HOLD_MS};

/// A shortened request holds one such part beyond its minimum, so that several can run at once.
const PARTS_PER_SHARD: u64 = 10;

#[derive(Clone, Debug)]
pub(super) struct Shard {
    pub(super) terms: Terms,
    /// The other names of its subject's model. Its certificate does not have them.
    pub(super) other_names: OtherNames,
    /// From this time on, nothing is admitted.
    pub(super) ends_at_ms: u64,
    /// When the shard was closed, ms, and its final usage.
    pub(super) closed: Option<(u64, ShardEnd)>,
    /// Amounts by unit.
    pub(super) columns: [Columns; 4],
    /// How many runs were admitted.
    pub(super) runs: u64,
    open: BTreeMap<u64, OpenRun>,
    ended: BTreeMap<u64, RunEnd>,
    /// What each user holds, has used or has lost, by unit.
    users: BTreeMap<UserId, [u128; 4]>,
    /// By unit: capacity that is blocked for usage which the ledger learns from a separate report. It still counts as
    /// available, but admits nothing.
    aside: [u128; 4],
    /// The started runs that have an idempotency key. The ledger gets them when the shard is closed.
    named: Vec<NamedRun>,
}

impl Shard {
    pub(super) fn new(terms: Terms, other_names: OtherNames, asked_at_ms: u64) -> Self {
        let mut shard = Shard {
            terms: Terms { allocated: Amounts::NONE, ..terms.clone() },
            other_names,
            ends_at_ms: 0,
            closed: None,
            columns: [Columns::default(); 4],
            runs: 0,
            open: BTreeMap::new(),
            ended: BTreeMap::new(),
            users: BTreeMap::new(),
            aside: [0; 4],
            named: Vec::new(),
        };
        shard.adopt(terms, asked_at_ms);
        shard
    }

    /// Takes over newer terms. They must allocate at least as much as the present ones.
    pub(super) fn adopt(&mut self, terms: Terms, asked_at_ms: u64) {
        for (unit, amount) in terms.allocated.iter() {
            let before = self.terms.allocated.get(unit).unwrap_or(0);
            self.columns[unit as usize].allocate((amount - before).into());
        }
        self.ends_at_ms = asked_at_ms.saturating_add(terms.lives_ms).saturating_sub(SHARD_EARLY_MS);
        self.terms = terms;
    }

    fn is_over(&self, now_ms: u64) -> bool {
        now_ms >= self.ends_at_ms
    }

    /// What a request holds if it accepts a `minimum`: that minimum and a part of the shard. This part does not depend on what is
    /// left, as long as it fits. So an agent's maximum stays the same from turn to turn, and its prompt stays cached.
    pub(super) fn shorten(&self, user: Option<&UserId>, mut amounts: Amounts, minimum: &Amounts) -> Amounts {
        for (unit, least) in minimum.iter() {
            let Some(wanted) = amounts.get(unit) else { continue };
            let index = unit as usize;
            let mut left = self.columns[index].available.saturating_sub(self.aside[index]);
            if let Some((user, most)) = user.zip(self.terms.per_user_max.get(unit)) {
                let had = self.users.get(user).map_or(0, |had| had[index]);
                left = left.min(u128::from(most).saturating_sub(had));
            }
            let usual = least.saturating_add(self.terms.allocated.get(unit).unwrap_or(0) / PARTS_PER_SHARD);
            let fitting = usual.min(u64::try_from(left).unwrap_or(u64::MAX)).max(least);
            amounts.set(unit, Some(fitting.min(wanted)));
        }
        amounts
    }

    /// Why the shard refuses a request, if it does.
    pub(super) fn find_refusal(
        &self,
        user: Option<&UserId>,
        amounts: &Amounts,
        now_ms: u64,
    ) -> Option<WalletRefusal> {
        if self.is_over(now_ms) {
            return Some(WalletRefusal::Expired);
        }
        let is_short = |unit: Unit, amount: u64| {
            u128::from(amount) + self.aside[unit as usize] > self.columns[unit as usize].available
        };
        // If any unit is overdrawn, refuse even a request that does not need that unit.
        let overdrawn =
            Unit::ALL.into_iter().find(|unit| self.columns[*unit as usize].over > 0 || is_short(*unit, 0));
        let lacking = || {
            let lacks = |(unit, amount): &(Unit, u64)| is_short(*unit, *amount);
            amounts.iter().find(lacks).map(|(unit, _)| unit)
        };
        if let Some(unit) = overdrawn.or_else(lacking) {
            return Some(WalletRefusal::UsedUp(unit));
        }
        let had = self.users.get(user?).copied().unwrap_or_default();
        let too_much = |(unit, amount): &(Unit, u64)| {
            let most = self.terms.per_user_max.get(*unit);
            most.is_some_and(|most| had[*unit as usize] + u128::from(*amount) > most.into())
        };
        amounts.iter().find(too_much).map(|(unit, _)| WalletRefusal::UserMax(unit))
    }

    /// See [`Wallet::set_aside`](super::Wallet::set_aside).
    pub(super) fn set_aside(&mut self, user: Option<&UserId>, used: &Amounts) {
        for (unit, amount) in used.iter().filter(|(unit, amount)| *amount > 0 && *unit != Unit::Slots) {
            let mut amount = u128::from(amount);
            if let Some((user, most)) = user.zip(self.terms.per_user_max.get(unit)) {
                let had = &mut self.users.entry(user.clone()).or_default()[unit as usize];
                let left = u128::from(most).saturating_sub(*had);
                *had += amount;
                // Block only up to the user's maximum, so that one user cannot use up the shard for the others.
                amount = amount.min(left);
            }
            if self.terms.allocated.get(unit).is_some() {
                self.aside[unit as usize] += amount;
            }
        }
    }

    /// Holds the amounts of a request that [`Shard::find_refusal`] lets through. Returns the number of the run.
    pub(super) fn hold(&mut self, user: Option<&UserId>, amounts: Amounts, now_ms: u64) -> u64 {
        for (unit, amount) in amounts.iter() {
            self.columns[unit as usize].hold(amount.into());
        }
        if let Some(user) = user {
            let had = self.users.entry(user.clone()).or_default();
            for (unit, amount) in amounts.iter() {
                had[unit as usize] += u128::from(amount);
            }
        }
        self.runs += 1;
        let run = OpenRun { user: user.cloned(), held: amounts, held_at_ms: now_ms, started: false };
        self.open.insert(self.runs, run);
        self.runs
    }

    pub(super) fn start(
        &mut self,
        number: u64,
        named: Option<NamedRun>,
        now_ms: u64,
        fenced: bool,
    ) -> Result<(), RunRefusal> {
        match self.state(number)? {
            RunState::Held => {}
            state @ RunState::Released => return Err(RunRefusal::WrongState(state)),
            RunState::Started | RunState::Settled | RunState::Lost => return Ok(()),
        }
        let is_over = self.is_over(now_ms);
        let Some(run) = self.open.get_mut(&number) else { return Err(RunRefusal::NotFound) };
        if fenced {
            return Err(RunRefusal::Fenced);
        }
        if is_over || now_ms >= run.held_at_ms.saturating_add(SHARD_HOLD_MS) {
            return Err(RunRefusal::Expired);
        }
        run.started = true;
        if self.named.len() < RUNS_NAMED_MAX {
            self.named.extend(named);
        }
        Ok(())
    }

    /// Returns what is booked as used.
    pub(super) fn settle(
        &mut self,
        number: u64,
        said: &Amounts,
        estimated: bool,
    ) -> Result<Amounts, RunRefusal> {
        if let Some(RunEnd::Settled { held, used, estimated: was_estimated }) = self.ended.get(&number) {
            let same = used_amounts(held, said, estimated)? == *used && estimated == *was_estimated;
            return if same { Ok(*used) } else { Err(RunRefusal::Conflict) };
        }
        let held = match self.state(number)? {
            RunState::Started => self.open[&number].held,
            state => return Err(RunRefusal::WrongState(state)),
        };
        let used = used_amounts(&held, said, estimated)?;
        self.end(number, RunEnd::Settled { held, used, estimated });
        Ok(used)
    }

    pub(super) fn release(&mut self, number: u64) -> Result<(), RunRefusal> {
        match self.state(number)? {
            RunState::Held => self.end(number, RunEnd::Released),
            RunState::Released => {}
            state => return Err(RunRefusal::WrongState(state)),
        }
        Ok(())
    }

    pub(super) fn end_as_lost(&mut self, number: u64) -> Result<(), RunRefusal> {
        match self.state(number)? {
            RunState::Started => self.end(number, RunEnd::Lost),
            RunState::Lost => {}
            state => return Err(RunRefusal::WrongState(state)),
        }
        Ok(())
    }

    /// Closes the shard and ends its open runs: those that were not started as released, all others as lost. Returns the
    /// numbers of these runs.
    pub(super) fn close(&mut self, now_ms: u64) -> Vec<u64> {
        let open: Vec<(u64, bool)> = self.open.iter().map(|(number, run)| (*number, run.started)).collect();
        for (number, started) in &open {
            self.end(*number, if *started { RunEnd::Lost } else { RunEnd::Released });
        }
        let mut spent = Amounts::NONE;
        let mut unknown = Amounts::NONE;
        for unit in Unit::ALL {
            let columns = &self.columns[unit as usize];
            if self.terms.allocated.get(unit).is_none() && columns.over == 0 {
                continue;
            }
            // Slots always come back in full.
            let lost = if unit == Unit::Slots { 0 } else { columns.retired };
            spent.set(unit, Some(u64::try_from(columns.spent).unwrap_or(u64::MAX)));
            unknown.set(unit, Some(u64::try_from(lost).unwrap_or(u64::MAX)));
        }
        let named = std::mem::take(&mut self.named);
        self.closed = Some((now_ms, ShardEnd { spent, unknown, named }));
        open.into_iter().map(|(number, _)| number).collect()
    }

    /// Ends an open run and books what it used.
    fn end(&mut self, number: u64, end: RunEnd) {
        let Some(run) = self.open.remove(&number) else { return };
        let mut had = run.user.as_ref().and_then(|user| self.users.get_mut(user));
        for (unit, held) in run.held.iter() {
            let columns = &mut self.columns[unit as usize];
            let kept = match &end {
                RunEnd::Lost => held,
                RunEnd::Released => 0,
                RunEnd::Settled { used, .. } => used.get(unit).unwrap_or(0),
            };
            match &end {
                RunEnd::Lost => columns.retire(held.into()),
                _ => columns.spend(held.into(), kept.into()),
            }
            if let Some(had) = &mut had {
                had[unit as usize] = had[unit as usize] - u128::from(held) + u128::from(kept);
            }
        }
        if let (Some(user), Some([0, 0, 0, 0])) = (&run.user, had) {
            self.users.remove(user);
        }
        self.ended.insert(number, end);
    }

    pub(super) fn is_open(&self, number: u64) -> bool {
        self.open.contains_key(&number)
    }

    /// Forgets how a run ended.
    pub(super) fn forget(&mut self, number: u64) {
        self.ended.remove(&number);
    }

    /// How many runs have not started, and how many are running.
    pub(super) fn open_runs(&self) -> (usize, usize) {
        let running = self.open.values().filter(|run| run.started).count();
        (self.open.len() - running, running)
    }

    /// The first unit whose amounts are inconsistent, and the problem.
    pub(super) fn find_problem(&self) -> Option<(Unit, &'static str)> {
        Unit::ALL.into_iter().find_map(|unit| {
            let held = self.open.values().map(|run| u128::from(run.held.get(unit).unwrap_or(0))).sum();
            self.columns[unit as usize].find_problem(held).map(|problem| (unit, problem))
        })
    }

    fn state(&self, number: u64) -> Result<RunState, RunRefusal> {
        let open = self.open.get(&number).map(OpenRun::state);
        open.or_else(|| self.ended.get(&number).map(RunEnd::state)).ok_or(RunRefusal::NotFound)
    }
}
