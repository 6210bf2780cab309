//! Loads the rows of the next commands into the processor's cache before the commands run.
//!
//! A command follows a chain of pointers, for example index, reservation, hold, lineage. In a large book it would wait for memory at
//! each step. Here each loop makes one step for many commands, so the processor waits for all of them at once. Lineages are large, so
//! they are loaded while the commands before them run. Nothing is changed, and no result depends on it.
//!
//! Without prefetching, a reservation with its settlement takes 14 % more CPU time in
//! `holdfast bench --dev --mix started`.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::answer::Hold;
use crate::book::accounts::names::LineageNames;
use crate::book::reservations::packed::Packed;
use crate::book::reservations::paths::{Path, PathLeg, hash_request};
use crate::book::{Book, Lineages};
use crate::cache::{prefetch, prefetch_shared};
use crate::command::{Command, Request};
use crate::exact::Exact;
use crate::labels::Labels;
use crate::limits::SMALL_BOOK_LINEAGES_MAX;
use crate::plan::{Level, Limit};
use crate::record::Lane;

/// Commands whose rows are looked up together.
pub(crate) const PREFETCH_COMMANDS: usize = 32;

/// With fewer commands, the look-ups cost more than they save.
const PREFETCH_COMMANDS_MIN: usize = 4;

/// Lineages are loaded this many commands before their own. That is longer than a load from memory takes.
const COMMANDS_AHEAD: usize = 2;

/// The results of one step.
type PerCommand<T> = SmallVec<T, PREFETCH_COMMANDS>;

/// The lineages that the next commands will probably use.
#[derive(Debug, Default)]
pub(crate) struct LineagesAhead {
    /// The index of a command among the next ones, and the row index of a lineage. Ordered by command.
    row_indexes: SmallVec<(u8, u32), { 8 * PREFETCH_COMMANDS }>,
    loaded: usize,
    /// Like `row_indexes`, for the lineages whose keys are needed too, because they go into the usage record.
    keys: SmallVec<(u8, u32), { 8 * PREFETCH_COMMANDS }>,
    keys_loaded: usize,
}

impl LineagesAhead {
    /// Call it before the command at this index runs.
    #[inline]
    pub(crate) fn load(&mut self, lineages: &Lineages, command_index: usize) {
        while let Some((needed_by, row_index)) = self.row_indexes.get(self.loaded)
            && usize::from(*needed_by) <= command_index.plus(COMMANDS_AHEAD)
        {
            lineages.prefetch(*row_index);
            self.loaded.increase(1);
        }
        // A key is found through its lineage, so it is loaded one command later.
        while let Some((needed_by, row_index)) = self.keys.get(self.keys_loaded)
            && usize::from(*needed_by) < command_index.plus(COMMANDS_AHEAD)
        {
            if let Some(row) = lineages.find(*row_index) {
                prefetch_shared(&row.key);
            }
            self.keys_loaded.increase(1);
        }
    }
}

/// The next group of row indexes to prefetch. `left` has the row indexes that are still to process. A group begins
/// whenever their number is a multiple of the group size; otherwise the result is `None`.
pub(crate) fn next_group(left: &[u32]) -> Option<&[u32]> {
    left.len().is_multiple_of(PREFETCH_COMMANDS).then(|| &left[..left.len().min(PREFETCH_COMMANDS)])
}

/// The first row that a command reads.
#[derive(Clone, Copy)]
enum FirstRow<'a> {
    Path(&'a Path),
    ToStart(&'a Packed),
    ToEnd(&'a Packed),
}

impl<'a> FirstRow<'a> {
    fn hold(self) -> Option<&'a Arc<Hold>> {
        match self {
            FirstRow::Path(path) => path.last.as_ref(),
            FirstRow::ToStart(row) | FirstRow::ToEnd(row) => Some(row.hold()),
        }
    }
}

impl Book {
    /// Loads the small rows of at most [`PREFETCH_COMMANDS`] commands, and lists their lineages in `ahead`.
    pub(crate) fn prefetch(&self, commands: &[Command], ahead: &mut LineagesAhead) {
        ahead.row_indexes.clear();
        ahead.keys.clear();
        ahead.loaded = 0;
        ahead.keys_loaded = 0;
        if commands.len() < PREFETCH_COMMANDS_MIN {
            return;
        }
        let firsts = self.prefetch_first_rows(commands);
        for hold in firsts.iter().filter_map(|(_, first)| first.hold()) {
            prefetch_shared(hold);
        }
        for &(command_index, first) in &firsts {
            if let Some(hold) = first.hold() {
                prefetch(hold.subject.as_ref());
                prefetch(&*hold.legs);
            }
            match first {
                FirstRow::Path(path) => {
                    for row_index in path.legs.iter().filter_map(PathLeg::row_index) {
                        ahead.row_indexes.push((command_index, row_index));
                    }
                }
                FirstRow::ToEnd(row) => {
                    for leg in &row.hold().indexed_legs {
                        ahead.row_indexes.push((command_index, leg.lineage));
                    }
                }
                FirstRow::ToStart(_) => {}
            }
        }
        if self.lineages.len() > SMALL_BOOK_LINEAGES_MAX {
            self.prefetch_for_large_book(commands, &firsts, ahead);
        }
    }

    /// Loads what a small book has in the processor's cache anyway: the shares of tenants, and the keys of lineages.
    /// Without this, a reservation with its settlement takes the ledger 5 % more CPU time if there are 100 000 tenants.
    fn prefetch_for_large_book(
        &self,
        commands: &[Command],
        firsts: &[(u8, FirstRow<'_>)],
        ahead: &mut LineagesAhead,
    ) {
        for command in commands {
            if let Command::Reserve(reserve) = command {
                self.derived.shares.prefetch(&reserve.request.tenant);
            }
        }
        for (command_index, first) in firsts {
            if let FirstRow::ToEnd(row) = first {
                self.derived.shares.prefetch(&row.hold().subject.tenant);
                ahead.keys.extend(row.hold().indexed_legs.iter().map(|leg| (*command_index, leg.lineage)));
            }
        }
    }

    /// Loads reservations whose timers are due, and their lineages.
    pub(crate) fn prefetch_reservations(&self, row_indexes: &[u32]) {
        let rows: PerCommand<&Packed> =
            row_indexes.iter().filter_map(|row_index| self.reservations.prefetch(*row_index)).collect();
        for row in &rows {
            prefetch_shared(row.hold());
        }
        for hold in rows.iter().map(|row| row.hold()) {
            prefetch_shared(&hold.subject);
            prefetch(&*hold.legs);
            for leg in &hold.indexed_legs {
                self.lineages.prefetch(leg.lineage);
            }
        }
    }

    /// Loads lineages with their keys.
    pub(crate) fn prefetch_lineages(&self, row_indexes: &[u32]) {
        for row_index in row_indexes {
            self.lineages.prefetch(*row_index);
        }
        for row in row_indexes.iter().filter_map(|row_index| self.lineages.find(*row_index)) {
            prefetch_shared(&row.key);
        }
    }

    /// Loads the path or the reservation of each command. Returns them with the indexes of their commands.
    fn prefetch_first_rows(&self, commands: &[Command]) -> PerCommand<(u8, FirstRow<'_>)> {
        let paths = &self.derived.paths;

        // First pass: hashes each reserve, and begins to load its entry in the cache of paths.
        let mut hashes = [0; PREFETCH_COMMANDS];
        for (hash, command) in hashes.iter_mut().zip(commands) {
            if let Command::Reserve(reserve) = command {
                *hash = hash_request(&reserve.request);
                paths.prefetch(*hash);
            }
        }

        // Second pass: begins to load the paths and reservations themselves.
        let mut first_rows = PerCommand::new();
        let mut without_path = PerCommand::new();
        let mut last_reserved_id = None;
        let prefetch_row = |id| self.reservations.prefetch(self.derived.guess_row_index(id)?);
        for ((command_index, command), hash) in (0..).zip(commands).zip(hashes) {
            let first = match command {
                Command::Reserve(reserve) => {
                    last_reserved_id = Some(reserve.id);
                    let path = paths.guess(hash).inspect(|path| prefetch(*path));
                    if path.is_none() {
                        without_path.push((&reserve.request, hash));
                    }
                    path.map(FirstRow::Path)
                }
                // A start that follows its own reserve has no stored row to load yet.
                Command::Start(start) if last_reserved_id != Some(start.id) => {
                    prefetch_row(start.id).map(FirstRow::ToStart)
                }
                Command::Settle(settle) => prefetch_row(settle.id).map(FirstRow::ToEnd),
                Command::Release(release) => prefetch_row(release.id).map(FirstRow::ToEnd),
                _ => None,
            };
            if let Some(first) = first {
                first_rows.push((command_index, first));
            }
        }
        if !without_path.is_empty() {
            self.prefetch_without_paths(&without_path);
        }
        first_rows
    }

    /// For requests whose paths are not in the cache: the paths that they replace, and the lineages of their tenants and users.
    fn prefetch_without_paths(&self, requests: &[(&Request, u64)]) {
        let Some(published) = self.plan() else { return };
        let replaced: PerCommand<&Path> =
            requests.iter().filter_map(|(_, hash)| self.derived.paths.guess_next_evicted(*hash)).collect();
        for path in &replaced {
            prefetch(*path);
        }
        // Only limits that are keyed by tenant and user alone: the keys of other lineages are not known without the
        // path.
        let has_simple_key = |limit: &&Limit| limit.scope.level > Level::Global && !limit.has_dimensions();
        let mut row_indexes = SmallVec::<u32, { 4 * PREFETCH_COMMANDS }>::new();
        for limit in published.plan.limits.iter().filter(has_simple_key) {
            let applying = requests.iter().filter(|(request, _)| limit.applies_to(request));
            let hashes: PerCommand<u64> =
                applying.map(|(request, _)| lineage_names(limit, request).hash()).collect();
            row_indexes.extend(hashes.iter().filter_map(|hash| self.derived.guess_lineage(*hash)));
        }
        for path in replaced {
            prefetch_shared(&path.subject);
            if let Some(hold) = &path.last {
                prefetch_shared(hold);
            }
        }
        self.prefetch_lineages(&row_indexes);
    }
}

fn lineage_names<'a>(limit: &'a Limit, request: &'a Request) -> LineageNames<'a> {
    LineageNames {
        limit: &limit.id,
        tenant: Some(&request.tenant),
        user: request.user.as_ref().filter(|_| limit.scope.level == Level::User),
        dimensions: Labels::none(),
        keyed_as: None,
        lane: Lane::Enforced,
    }
}
