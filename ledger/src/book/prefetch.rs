//! Reads the rows of the next commands ahead, so that they are in the processor's cache when the commands run.
//!
//! A command follows a chain of pointers, for example index, reservation, hold, lineage. In a large book it waits for memory at each
//! step. Here each loop makes one step for many commands, and the processor waits for all of them at once. Nothing is changed, and no
//! result depends on it.

use std::hint::black_box;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::answer::Hold;
use crate::book::Book;
use crate::book::names::LineageNames;
use crate::book::paths::{Path, PathLeg, hash_request};
use crate::command::{Command, Request, Reserve};
use crate::plan::{Level, Limit};
use crate::record::{Lane, Subject};

/// Commands whose rows are read together. The rows must fit into the processor's L2 cache: a few KiB per command.
pub(crate) const PREFETCH_COMMANDS: usize = 32;

/// The results of one step.
type PerCommand<T> = SmallVec<[T; PREFETCH_COMMANDS]>;

impl Book {
    pub(crate) fn prefetch(&self, commands: &[Command]) {
        if commands.len() < 4 {
            return;
        }
        let (mut reserves, mut starts, mut ends) =
            (PerCommand::<(&Reserve, u64)>::new(), PerCommand::new(), PerCommand::new());
        for command in commands {
            match command {
                Command::Reserve(reserve) => reserves.push((reserve, hash_request(&reserve.request))),
                Command::Start(start)
                    if reserves.last().is_some_and(|(reserve, _)| reserve.id == start.id) => {}
                Command::Start(start) => starts.push(start.id),
                Command::Settle(settle) => ends.push(settle.id),
                Command::Release(release) => ends.push(release.id),
                _ => {}
            }
        }
        let paths: PerCommand<&Path> =
            reserves.iter().filter_map(|(_, hash)| self.derived.paths.guess(*hash)).collect();
        if paths.len() < reserves.len() {
            reserves.retain(|(_, hash)| self.derived.paths.guess(*hash).is_none());
            self.prefetch_without_paths(&reserves);
        }
        let [started, ended] = [&starts, &ends].map(|ids| -> PerCommand<&Hold> {
            let slots: PerCommand<u32> = ids.iter().filter_map(|id| self.derived.guess_slot(*id)).collect();
            slots.iter().filter_map(|slot| self.reservations.prefetch(*slot)).collect()
        });
        let mut holds: PerCommand<&Hold> = paths.iter().filter_map(|path| path.last.as_deref()).collect();
        holds.extend(started.iter().chain(&ended).copied());
        prefetch_holds(&holds);
        for path in &paths {
            path.legs.iter().filter_map(PathLeg::slot).for_each(|slot| self.prefetch_lineage(slot));
        }
        for hold in &ended {
            hold.places.iter().for_each(|leg| self.prefetch_lineage(leg.lineage));
        }
    }

    /// For reserves whose paths are not in the cache: the paths that they replace, and the lineages of their tenants and users.
    fn prefetch_without_paths(&self, reserves: &[(&Reserve, u64)]) {
        let Some(published) = self.plan() else { return };
        let replaced: PerCommand<&Path> =
            reserves.iter().filter_map(|(_, hash)| self.derived.paths.next_to_go(*hash)).collect();
        let holds: PerCommand<_> = replaced.iter().map(|path| (&path.subject, path.last.as_ref())).collect();
        for (subject, hold) in holds {
            black_box((Arc::strong_count(subject), hold.map(Arc::strong_count)));
        }
        // The name of a lineage by route depends on the plan's routes, so these are left out.
        let limits = published
            .plan
            .limits
            .iter()
            .filter(|limit| limit.scope.level > Level::Global && !limit.scope.route);
        for limit in limits {
            let requests = reserves
                .iter()
                .map(|(reserve, _)| &reserve.request)
                .filter(|request| limit.applies_to(request));
            let hashes: PerCommand<u64> = requests.map(|request| names_of(limit, request).hash()).collect();
            let slots: PerCommand<u32> =
                hashes.iter().filter_map(|hash| self.derived.guess_lineage(*hash)).collect();
            let keys: PerCommand<_> =
                slots.iter().filter_map(|slot| Some(&*self.lineages.find(*slot)?.key)).collect();
            for (slot, key) in slots.iter().zip(keys) {
                black_box((key.limit.as_str().len(), key.user.is_some(), key.lane));
                self.prefetch_lineage(*slot);
            }
        }
    }

    /// Reads fields from all over the row, which takes about ten cache lines.
    #[inline]
    fn prefetch_lineage(&self, slot: u32) {
        let Some(row) = self.lineages.find(slot) else { return };
        let columns = &row.current.columns;
        let amounts = columns.opening ^ columns.shards_back ^ columns.overdraft_issued ^ columns.to_shards;
        let times = row.replayed_ms ^ row.current.generation ^ u64::from(row.epoch_end_ms.is_some());
        black_box((amounts ^ row.debt ^ row.crossed) as u64 ^ times ^ u64::from(row.rule.is_some()));
    }
}

fn names_of<'a>(limit: &'a Limit, request: &'a Request) -> LineageNames<'a> {
    LineageNames {
        limit: &limit.id,
        tenant: Some(&request.tenant),
        user: request.user.as_ref().filter(|_| limit.scope.level == Level::User),
        route: None,
        model: request.model.as_ref().filter(|_| limit.scope.model),
        region: request.region.as_ref().filter(|_| limit.scope.region),
        lane: Lane::Enforced,
    }
}

fn prefetch_holds(holds: &[&Hold]) {
    for hold in holds {
        black_box((hold.places.first().copied(), hold.legs.first().map(|leg| leg.unit)));
    }
    for hold in holds {
        let Subject { tenant, user, route: _ } = hold.subject.as_ref();
        black_box((tenant.as_str().bytes().next(), user.as_ref().map(|user| user.as_str().bytes().next())));
    }
}
