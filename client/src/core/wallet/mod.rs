//! The wallet keeps the balances of a gateway's emergency shards. While the ledger is unreachable, the wallet decides
//! which requests fit into a shard.
//!
//! Of two `Terms` of a shard, the newer ones have the larger `fence`.
//!
//! Amounts follow the rules of the ledger. A request is held in full or not at all, unless it has a minimum. What was not used comes back, and what was
//! used beyond the hold is taken from what is left. Every call may be repeated: while the run is remembered, it gives the same
//! answer and books nothing twice.
//!
//! The caller passes in all times, from one clock that never goes back. ARCHITECTURE.md says what emergency shards assume
//! about this clock.

mod columns;
mod figures;
mod run;
mod shard;
mod terms;
#[cfg(test)]
pub(super) mod tests;

use std::collections::{BTreeMap, VecDeque};

use holdfast_proto::ledger::ids::UserId;
use holdfast_proto::ledger::{Amounts, OtherNames, Unit};

pub use self::columns::Columns;
pub use self::figures::{ShardEnd, ShardFigures, ShardState, Violation};
pub(crate) use self::run::RunRequest;
pub(crate) use self::run::take_unheld;
pub use self::run::{NamedRun, Run, RunId, RunRefusal, RunState, used_amounts};
use self::shard::Shard;
pub(crate) use self::terms::NamedSubject;
pub use self::terms::{Fence, ShardId, ShardSubject, Terms};
use crate::limits::{RUNS_ENDED_MAX, SHARD_HOLD_MS};

/// The shards of one process of a gateway.
#[derive(Clone, Debug)]
pub struct Wallet {
    boot_epoch: u64,
    /// Whether a newer process of this gateway is registered, so that this one may admit nothing more.
    fenced: bool,
    shards: BTreeMap<ShardId, Shard>,
    /// Open shards by subject, the latest first. Earlier ones are about to be closed.
    by_subject: BTreeMap<ShardSubject, Vec<ShardId>>,
    /// When runs were admitted, oldest first. Most of them have started or ended since.
    holds: VecDeque<(u64, RunId)>,
    /// Ended runs that are remembered, oldest first.
    ended: VecDeque<RunId>,
}

/// Why a request was not admitted. If several shards refuse, the last reason in this order is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum WalletRefusal {
    /// A newer process of this gateway was registered.
    #[error("a newer process of this gateway is registered")]
    Fenced,
    /// The subject has no shard.
    #[error("the subject has no emergency shard")]
    NoShard,
    /// The subject's shard has expired.
    #[error("the emergency shard has expired")]
    Expired,
    /// The shard has less of a unit left than the request needs, or more of the unit was used than the shard had.
    #[error("the emergency shard has too few {0} left")]
    UsedUp(Unit),
    /// The user would get more of the shard than one user may have.
    #[error("the user has used its share of the emergency shard's {0}")]
    UserMax(Unit),
}

/// Why the wallet refused the terms of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TermsRefusal {
    /// A newer process of this gateway was registered.
    #[error("a newer process of this gateway is registered")]
    Fenced,
    /// The shard was issued to another process of this gateway.
    #[error("the shard was issued to another process of this gateway")]
    OtherBoot,
    /// The wallet has closed the shard.
    #[error("the shard is closed")]
    Closed,
    /// The terms name another subject, or allocate less than earlier ones.
    #[error("the terms contradict earlier ones of the same shard")]
    Contradiction,
}

impl Wallet {
    /// Makes the wallet of the process that was registered with this boot epoch.
    pub fn new(boot_epoch: u64) -> Self {
        Wallet {
            boot_epoch,
            fenced: false,
            shards: BTreeMap::new(),
            by_subject: BTreeMap::new(),
            holds: VecDeque::new(),
            ended: VecDeque::new(),
        }
    }

    /// The boot epoch that new terms must have.
    #[cfg(feature = "admission")]
    pub(crate) fn boot_epoch(&self) -> u64 {
        self.boot_epoch
    }

    /// Called when this process has registered again. Its earlier shards stay, so that their usage is reported.
    #[cfg(feature = "admission")]
    pub(crate) fn set_boot_epoch(&mut self, boot_epoch: u64) {
        self.boot_epoch = boot_epoch;
    }

    /// Takes the terms of a new shard, or newer terms of a known shard: a later end and larger amounts. Older terms change
    /// nothing.
    ///
    /// `asked_at_ms` is when the gateway sent the call that returned the terms. The ledger issued the shard later than that, so
    /// the shard expires here before it expires there. `other_names` are those of its model in that call.
    pub fn take(
        &mut self,
        terms: Terms,
        other_names: &OtherNames,
        asked_at_ms: u64,
    ) -> Result<(), TermsRefusal> {
        if self.fenced {
            return Err(TermsRefusal::Fenced);
        }
        if terms.boot_epoch != self.boot_epoch {
            return Err(TermsRefusal::OtherBoot);
        }
        let id = terms.id;
        let Some(shard) = self.shards.get_mut(&id) else {
            self.by_subject.entry(terms.subject.clone()).or_default().insert(0, id);
            self.shards.insert(id, Shard::new(terms, other_names.clone(), asked_at_ms));
            return Ok(());
        };
        if shard.closed.is_some() {
            return Err(TermsRefusal::Closed);
        }
        if terms.fence <= shard.terms.fence {
            return Ok(());
        }
        let shrinks = |(unit, before): (Unit, u64)| terms.allocated.get(unit).is_none_or(|now| now < before);
        if terms.subject != shard.terms.subject || shard.terms.allocated.iter().any(shrinks) {
            return Err(TermsRefusal::Contradiction);
        }
        shard.adopt(terms, asked_at_ms);
        self.assert_balanced(id);
        Ok(())
    }

    /// Holds the amounts of a request on one shard, or holds nothing. `amounts` are what a reservation would hold, including
    /// the defaults of `requests` and `slots`. The maximum per user does not apply to a request without a user.
    pub fn admit(
        &mut self,
        subject: &ShardSubject,
        user: Option<&UserId>,
        amounts: Amounts,
        now_ms: u64,
    ) -> Result<Run, WalletRefusal> {
        let request =
            RunRequest { subject, other_names: OtherNames::none(), user, amounts, minimum: Amounts::NONE };
        self.admit_request(request, now_ms, |_| true).map(|(run, _)| run)
    }

    /// As [`Wallet::admit`]. Also returns what the run holds.
    pub(crate) fn admit_request(
        &mut self,
        request: RunRequest<'_>,
        now_ms: u64,
        may_use: impl Fn(ShardId) -> bool,
    ) -> Result<(Run, Amounts), WalletRefusal> {
        let RunRequest { subject, other_names, user, amounts, minimum } = request;
        if self.fenced {
            return Err(WalletRefusal::Fenced);
        }
        let mut refusal = WalletRefusal::NoShard;
        for id in self.by_subject.get(subject).into_iter().flatten() {
            let Some(shard) = self.shards.get_mut(id) else { continue };
            if shard.other_names != *other_names || !may_use(*id) {
                continue;
            }
            let held = shard.shorten(user, amounts, &minimum);
            if let Some(why) = shard.find_refusal(user, &held, now_ms) {
                refusal = refusal.max(why);
                continue;
            }
            let run = RunId { shard: *id, number: shard.hold(user, held, now_ms) };
            let tier = shard.terms.tier;
            self.holds.push_back((now_ms, run));
            self.assert_balanced(run.shard);
            return Ok((Run { id: run, tier }, held));
        }
        Err(refusal)
    }

    /// Reduces what each shard of a subject may still admit by `used`. This is for usage that the ledger learns from a
    /// separate report: the shards do not book it, and return that capacity when they are closed. Returns the ids of
    /// the shards.
    pub fn set_aside(
        &mut self,
        subject: &ShardSubject,
        user: Option<&UserId>,
        used: &Amounts,
    ) -> Vec<ShardId> {
        let ids: Vec<ShardId> = self.by_subject.get(subject).into_iter().flatten().copied().collect();
        for id in &ids {
            if let Some(shard) = self.shards.get_mut(id) {
                shard.set_aside(user, used);
            }
        }
        ids
    }

    /// Starts a run. Call this before the work begins. Refused if its hold or its shard has expired; release the run then. A
    /// run that was started before stays as it is, even if it has ended.
    pub fn start(&mut self, run: RunId, named: Option<NamedRun>, now_ms: u64) -> Result<(), RunRefusal> {
        let fenced = self.fenced;
        self.change(run, |shard| shard.start(run.number, named, now_ms, fenced))
    }

    /// Ends a started run with what it used, and returns what was booked. If `actual` lacks a unit: `requests` are booked as
    /// held, and other units as 0, or as held if `estimated` is set. Estimates count as spent.
    pub fn settle(&mut self, run: RunId, actual: &Amounts, estimated: bool) -> Result<Amounts, RunRefusal> {
        self.change(run, |shard| shard.settle(run.number, actual, estimated))
    }

    /// Ends a run that was not started.
    pub fn release(&mut self, run: RunId) -> Result<(), RunRefusal> {
        self.change(run, |shard| shard.release(run.number))
    }

    /// Ends a started run whose usage nobody knows. What it held is never given out again, and neither is its slot: it may
    /// still be running.
    pub fn lose(&mut self, run: RunId) -> Result<(), RunRefusal> {
        self.change(run, |shard| shard.end_as_lost(run.number))
    }

    /// Releases holds that were not started in time, and returns how many. Forgets shards that were closed so long ago that no
    /// answer about them can be under way. Call this every few seconds.
    pub fn expire(&mut self, now_ms: u64) -> usize {
        let mut released = 0;
        while let Some((held_at_ms, run)) = self.holds.front().copied()
            && held_at_ms.saturating_add(SHARD_HOLD_MS) <= now_ms
        {
            self.holds.pop_front();
            let is_open = self.shards.get(&run.shard).is_some_and(|shard| shard.is_open(run.number));
            released += usize::from(is_open && self.release(run).is_ok());
        }
        self.shards.retain(|_, shard| {
            let until_ms = shard.closed.as_ref().map(|(at_ms, _)| at_ms.saturating_add(shard.terms.lives_ms));
            until_ms.is_none_or(|until_ms| now_ms < until_ms)
        });
        released
    }

    /// Called when a newer process of this gateway is registered. From then on nothing is admitted, started or taken. Started
    /// runs can end, and shards can be closed.
    pub fn fence(&mut self) {
        self.fenced = true;
    }

    /// Closes a shard and returns what to report to the ledger. Runs that have not ended count as lost. `None` if the shard is
    /// not known, or was closed long ago.
    pub fn close(&mut self, id: ShardId, now_ms: u64) -> Option<ShardEnd> {
        let shard = self.shards.get_mut(&id)?;
        if shard.closed.is_none() {
            let ended = shard.close(now_ms);
            if let Some(ids) = self.by_subject.get_mut(&shard.terms.subject) {
                ids.retain(|other| *other != id);
                if ids.is_empty() {
                    self.by_subject.remove(&shard.terms.subject);
                }
            }
            for number in ended {
                self.remember(RunId { shard: id, number });
            }
            self.assert_balanced(id);
        }
        self.shards.get(&id)?.closed.as_ref().map(|(_, end)| end.clone())
    }

    /// The figures of all known shards.
    pub fn shards(&self, now_ms: u64) -> impl Iterator<Item = ShardFigures<'_>> {
        self.shards.values().map(move |shard| {
            let state = match &shard.closed {
                Some(_) => ShardState::Closed,
                None if self.fenced || now_ms >= shard.ends_at_ms => ShardState::Spent,
                None => ShardState::Usable,
            };
            let (held, running) = shard.open_runs();
            let terms = &shard.terms;
            let columns = &shard.columns;
            let admitted = shard.runs;
            ShardFigures { terms, state, columns, admitted, held, running }
        })
    }

    /// The other names of a shard's model.
    #[cfg(feature = "admission")]
    pub(crate) fn other_names(&self, id: ShardId) -> &OtherNames {
        self.shards.get(&id).map_or(OtherNames::none(), |shard| &shard.other_names)
    }

    /// Checks all shards, and returns the first one whose amounts are inconsistent.
    pub fn check(&self) -> Option<Violation> {
        self.shards.keys().find_map(|id| self.check_shard(*id))
    }

    fn check_shard(&self, id: ShardId) -> Option<Violation> {
        let (unit, problem) = self.shards.get(&id)?.find_problem()?;
        Some(Violation { shard: id, unit, problem })
    }

    fn assert_balanced(&self, id: ShardId) {
        debug_assert_eq!(self.check_shard(id), None);
    }

    /// Changes a run. If the change ends the run, remembers the run as ended.
    fn change<T>(
        &mut self,
        run: RunId,
        change: impl FnOnce(&mut Shard) -> Result<T, RunRefusal>,
    ) -> Result<T, RunRefusal> {
        let shard = self.shards.get_mut(&run.shard).ok_or(RunRefusal::NotFound)?;
        let was_open = shard.is_open(run.number);
        let done = change(shard);
        if was_open && !shard.is_open(run.number) {
            self.remember(run);
        }
        self.assert_balanced(run.shard);
        done
    }

    /// Remembers an ended run. If there are too many, forgets the oldest one.
    fn remember(&mut self, run: RunId) {
        self.ended.push_back(run);
        if self.ended.len() > RUNS_ENDED_MAX
            && let Some(oldest) = self.ended.pop_front()
            && let Some(shard) = self.shards.get_mut(&oldest.shard)
        {
            shard.forget(oldest.number);
        }
    }
}
