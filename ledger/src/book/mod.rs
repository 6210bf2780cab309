//! The book: the whole state of the ledger, and the rules by which commands change it.
//!
//! # One reservation, step by step
//!
//! A plan is published on the morning of July 1st. It has two *limits*, both in tokens:
//!
//! - `tenant-day` gives each tenant 10 000 a day. Up to 1 000 unused tokens are carried over into the next day.
//! - `user-rate` is a *bucket*: each user starts with 1 000 and gets 100 a second, but never has more than 1 000 available.
//!
//! User `ada` of tenant `acme` asks for 600 tokens. Both limits apply to her. Each limit keeps a separate balance for each
//! tenant or user that it counts. Such a balance is a *lineage*: `tenant-day tenant=acme` and `user-rate tenant=acme user=ada`.
//!
//! The amounts of a lineage are in its *accounts*. An *epoch* is the time that a total counts in: for `tenant-day` it is one
//! day. Each epoch begins with a new account. `user-rate` has one epoch that never ends. A plan that changes the rule of a
//! limit also begins a new account.
//!
//! The *reservation* holds 600 tokens on the current account of both lineages. Each of these two amounts is a *leg*. When the
//! request begins to run, the reservation is *started*; this moves no amounts. Two seconds after the reservation, the request
//! has used 450 tokens, and the reservation is *settled*: 450 tokens are spent, the other 150 come back.
//!
//! An account has a column for each thing that can happen to an amount:
//!
//! ```text
//! opening          carried over from the previous account
//! granted          given by the limit: a day's total, or a full bucket at the start
//! refilled         added by a rate
//! available        free to reserve
//! reserved         held by open reservations
//! spent            used
//! carried_forward  passed on to the next account, as its `opening`
//! forfeited        lost: not used, and not carried over
//! ```
//!
//! The *account equation* says that what came into an account (left) equals what became of it (right). It holds after every
//! command. In this example, without the columns that are 0:
//!
//! ```text
//! tenant-day tenant=acme
//!   account 0, July 1st
//!     opened               granted 10000                 = available 10000
//!     10:00:00  reserve    granted 10000                 = available  9400 + reserved 600
//!     10:00:02  settle     granted 10000                 = available  9550 + spent 450
//!     24:00:00  day ends   granted 10000                 = spent 450 + carried_forward 1000 + forfeited 8550
//!   account 1, July 2nd
//!     opened               opening 1000 + granted 10000  = available 11000
//!
//! user-rate tenant=acme user=ada
//!   account 0, without end
//!     opened               granted 1000                  = available 1000
//!     10:00:00  reserve    granted 1000                  = available  400 + reserved 600
//!     10:00:02  refill     granted 1000 + refilled 200   = available  600 + reserved 600
//!     10:00:02  settle     granted 1000 + refilled 200   = available  750 + spent 450
//! ```
//!
//! If the request had used more than 600 tokens, the difference would have been taken from `available`. What `available`
//! does not cover becomes *debt*. A lineage in debt admits nothing until the debt is repaid.
//!
//! A reservation that is still open when the day ends stays on account 0 and is settled there.
//!
//! [`crate::record::Columns`] explains every column. Comments cite the invariants of the book as C1 to C10; they are in
//! `ledger/INVARIANTS.md`, and the account equation is C1.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::adjust::AdjustmentRow;
use crate::answer::Answer;
use crate::apply::shortcuts::Shortcuts;
use crate::command::{Command, EntryHeader};
use crate::credential::CredentialRow;
use crate::dispute::Dispute;
use crate::event::{Effect, Event};
use crate::exact::Exact;
use crate::ids::{AdjustmentId, CredentialId, GatewayName, ReservationId, TenantId, TierId};
use crate::labels::{Labels, LiveValue};
use crate::limits::ID_WINDOW_MS;
use crate::member::RetiredMember;
use crate::plan::{Calendar, Wording};
use crate::query::{PublishedPlan, TenantVersion};
use crate::record::{ClosedAccount, Freeze, FreezeScope, Header, Lineage, Tombstone};
use crate::registry::{EntryKey, EntryRow};
use crate::rules::RULES_VERSION_FIRST;
use crate::shard::{Fence, GatewayRow, Shard, ShardKeyId, ShardKeyRow};
use crate::usage::LastRun;
use crate::usage::reversal::ReversedBooking;
use crate::webhook::WebhookRow;
use store::prefetch::{LineagesAhead, PREFETCH_COMMANDS};
pub(crate) use store::shared_map::SharedMap;

pub(crate) mod accounts;
mod alerts;
mod check;
mod credentials;
mod events;
mod expiry;
mod labels;
mod members;
mod neighbours;
mod plans;
mod query;
mod registry;
mod reservations;
mod shards;
mod snapshot;
mod store;
mod traffic;
mod usage;
mod webhooks;

#[cfg(test)]
mod tests;

pub use accounts::statements::StatementDraft;
pub use labels::SetByCommands;
pub use query::top::Top;
pub use snapshot::BookSnapshot;

pub(crate) use accounts::touch::keep_largest_debt;
pub(crate) use accounts::withheld::Withheld;
pub(crate) use neighbours::{Breach, Ceiling, RowKind};
pub(crate) use plans::calendars::MissingEpochBounds;
pub(crate) use plans::generations::has_matching_scope;
pub(crate) use plans::versions::Version;
pub(crate) use reservations::grant::Granted;
pub(crate) use reservations::judge::{LineageRequest, amounts_at_full_rate, compute_tier, judge};
pub(crate) use reservations::legs::NewLineages;
pub(crate) use reservations::new_row::{AdmittedTerms, HoldTimes};
pub(crate) use reservations::paths::{Path, PathLeg};
pub(crate) use reservations::rates::cut_rate_tokens;
pub(crate) use reservations::row::{BookReservation, Legs, can_share};
pub(crate) use reservations::shadow::CountChange;
pub(crate) use store::bytes::RowBytes;
pub(crate) use store::derived::IdRow;
pub(crate) use store::hashing::{hash_freeze, hash_plan, hash_tenant};
pub(crate) use usage::amount;

/// Lineages are large rows, and a command writes several. So a write after a snapshot copies only its own row.
pub(crate) const LINEAGES_PER_LEAF: usize = 1;

pub(crate) type Lineages = store::table::Table<Lineage, LINEAGES_PER_LEAF>;

/// Freezes by scope and label.
pub(crate) type Freezes = SharedMap<(FreezeScope, Labels), Freeze>;

/// The whole state: a pure function of the commands applied so far.
#[derive(Debug)]
pub struct Book {
    pub(crate) header: Header,
    pub(crate) generations: plans::generations::Generations,
    pub(crate) calendars: plans::calendars::Calendars,
    pub(crate) lineages: Lineages,
    pub(crate) closed: store::table::Table<ClosedAccount>,
    pub(crate) reservations: reservations::Reservations,
    pub(crate) tombstones: store::table::Table<Tombstone>,
    /// The values of labels that lineages are keyed by.
    pub(crate) values: store::table::Table<LiveValue>,
    pub(crate) freezes: Freezes,
    /// Disputed usage that waits for an operator.
    pub(crate) disputes: SharedMap<ReservationId, Dispute>,
    pub(crate) shadows: Arc<reservations::shadow::Shadows>,
    /// Adjustments that are remembered.
    pub(crate) adjustments: SharedMap<AdjustmentId, AdjustmentRow>,
    /// Bookings that were taken back, whole or in part.
    pub(crate) reversals: SharedMap<ReservationId, ReversedBooking>,
    pub(crate) registry: SharedMap<EntryKey, EntryRow>,
    /// Webhooks by tenant.
    pub(crate) webhooks: SharedMap<TenantId, WebhookRow>,
    pub(crate) credentials: SharedMap<CredentialId, CredentialRow>,
    /// Gateways that may have shards.
    pub(crate) gateways: SharedMap<GatewayName, GatewayRow>,
    /// Keys that shards are signed with.
    pub(crate) shard_keys: Arc<BTreeMap<ShardKeyId, ShardKeyRow>>,
    pub(crate) shards: store::table::Table<Shard>,
    /// What gateways have counted.
    pub(crate) traffic: traffic::Traffic,
    /// By gateway and process (boot epoch): the last reported request that it served without the ledger.
    pub(crate) last_runs: SharedMap<(GatewayName, u64), LastRun>,
    /// Removed members by disk.
    pub(crate) retired: Arc<BTreeMap<u128, RetiredMember>>,
    pub(crate) events: VecDeque<Arc<Event>>,
    /// Statements of archived accounts.
    pub(crate) statements: accounts::statement_rows::Statements,
    /// The part of the digest that covers everything outside the tables: plans, tenants, amounts, calendars,
    /// freezes, disputes, shadow counts,
    /// adjustments, reversals, the registry, webhooks, credentials, gateways, shard keys, traffic, last runs, removed members, statements and events.
    pub(crate) small_sum: u128,
    /// Indexes and caches. They are not part of the digest.
    pub(crate) derived: store::derived::DerivedState,
    pub(crate) entry: store::entry::RunningEntry,
}

impl Default for Book {
    fn default() -> Self {
        Book {
            header: Header { rules_version: RULES_VERSION_FIRST, ..Header::default() },
            generations: plans::generations::Generations::default(),
            calendars: plans::calendars::Calendars::default(),
            lineages: store::table::Table::default(),
            closed: store::table::Table::default(),
            reservations: reservations::Reservations::default(),
            tombstones: store::table::Table::default(),
            values: store::table::Table::default(),
            freezes: SharedMap::default(),
            disputes: SharedMap::default(),
            shadows: Arc::default(),
            adjustments: SharedMap::default(),
            registry: SharedMap::default(),
            reversals: SharedMap::default(),
            webhooks: SharedMap::default(),
            credentials: SharedMap::default(),
            gateways: SharedMap::default(),
            shard_keys: Arc::default(),
            shards: store::table::Table::default(),
            traffic: traffic::Traffic::default(),
            last_runs: SharedMap::default(),
            retired: Arc::default(),
            events: VecDeque::new(),
            statements: accounts::statement_rows::Statements::default(),
            small_sum: 0,
            derived: store::derived::DerivedState::default(),
            entry: store::entry::RunningEntry::default(),
        }
    }
}

impl Book {
    /// An empty book.
    pub fn new() -> Self {
        Self::default()
    }

    /// Begins a log entry: advances the clock, stores new epoch bounds and does a bounded amount of due timer work.
    pub fn begin_entry(&mut self, header: &EntryHeader) {
        self.entry.position = 0;
        self.entry.rows.rows.clear();
        self.entry.rows.legs.clear();
        self.entry.rows.reversals.clear();
        self.header.index = header.index;
        self.header.term = header.term;
        self.header.clock_ms = self.header.clock_ms.max(header.stamp_ms);
        if self.header.revision == 0
            && let Some(rules_version) = header.rules_version
        {
            self.raise_rules(rules_version);
        }
        self.begin_usage_record();
        for bounds in &header.epoch_bounds {
            self.extend_calendar(bounds);
        }
        self.raise_id_floor();
        self.do_timer_work();
    }

    /// Applies one command of the entry that was begun.
    ///
    /// # Panics
    /// If the account equation fails on an account that the command touched. The book is then wrong, and its host must stop.
    pub fn apply(&mut self, command: &Command) -> Answer {
        self.apply_with_answer(command, &mut Shortcuts::default())
    }

    fn apply_with_answer(&mut self, command: &Command, shortcuts: &mut Shortcuts) -> Answer {
        self.header.revision.increase(1);
        let applied = self.apply_command(command, shortcuts);
        let answer = self.build_answer(applied);
        self.finish_command();
        answer
    }

    fn finish_command(&mut self) {
        self.entry.position.increase(1);
        self.finish_touched();
    }

    /// Ends the entry: does more timer work if that is behind, and hashes the rows that the entry touched.
    pub fn end_entry(&mut self) {
        self.do_extra_timer_work();
        self.derived.templates.clear();
        let bytes = &mut self.entry.bytes;
        self.lineages.hash_dirty(bytes);
        self.closed.hash_dirty(bytes);
        self.tombstones.hash_dirty(bytes);
        self.shards.hash_dirty(bytes);
        self.values.hash_dirty(bytes);
        self.reservations.merge_layers();
    }

    /// Begins an entry, applies its commands and ends it.
    pub fn apply_entry(&mut self, header: &EntryHeader, commands: &[Command]) -> Vec<Answer> {
        self.begin_entry(header);
        let mut answers = Vec::with_capacity(commands.len());
        self.each_command(commands, Shortcuts::default(), |book, command, shortcuts| {
            answers.push(book.apply_with_answer(command, shortcuts));
        });
        self.end_entry();
        answers
    }

    /// Like [`Book::apply_entry`], for followers, where nobody reads the answers. It skips receipts that only an answer would
    /// carry.
    pub fn apply_entry_quietly(&mut self, header: &EntryHeader, commands: &[Command]) {
        self.begin_entry(header);
        let shortcuts = Shortcuts { is_quiet: true, ..Shortcuts::default() };
        self.each_command(commands, shortcuts, |book, command, shortcuts| {
            book.header.revision.increase(1);
            book.apply_command(command, shortcuts);
            book.finish_command();
        });
        self.end_entry();
    }

    /// Calls `apply` with each command. Looks at the next commands before, to save work.
    fn each_command(
        &mut self,
        commands: &[Command],
        mut shortcuts: Shortcuts,
        mut apply: impl FnMut(&mut Book, &Command, &mut Shortcuts),
    ) {
        let mut ahead = LineagesAhead::default();
        for (at, command) in commands.iter().enumerate() {
            if at % PREFETCH_COMMANDS == 0 {
                self.prefetch(&commands[at..commands.len().min(at.plus(PREFETCH_COMMANDS))], &mut ahead);
            }
            ahead.load(&self.lineages, at % PREFETCH_COMMANDS);
            shortcuts.start_follows = matches!(
                (command, commands.get(at.plus(1))),
                (Command::Reserve(reserve), Some(Command::Start(start))) if start.id == reserve.id && start.caller.is_none()
            );
            apply(self, command, &mut shortcuts);
        }
    }

    /// Commands applied so far.
    pub fn revision(&self) -> u64 {
        self.header.revision
    }

    /// Book time, ms since the Unix epoch.
    pub fn clock_ms(&self) -> u64 {
        self.header.clock_ms
    }

    /// The digest of all rows. Call it between entries. In a busy book it takes up to a millisecond.
    pub fn digest(&self) -> u128 {
        let sums = [self.lineages.sum(), self.closed.sum(), self.reservations.sum(), self.tombstones.sum()];
        sums.into_iter()
            .chain([self.shards.sum(), self.values.sum()])
            .fold(self.small_sum.wrapping_add(store::hashing::hash_header(&self.header)), u128::wrapping_add)
    }

    /// The log position of the running command.
    pub(crate) fn fence(&self) -> Fence {
        Fence { term: self.header.term, index: self.header.index, position: self.entry.position }
    }

    /// Log index and term of the last entry.
    pub fn applied(&self) -> (u64, u64) {
        (self.header.index, self.header.term)
    }

    /// The active generation; 0 before the first publish.
    pub fn generation(&self) -> u64 {
        self.header.generation
    }

    /// The active rules version.
    pub fn rules_version(&self) -> u32 {
        self.header.rules_version
    }

    /// The active plan.
    pub fn plan(&self) -> Option<&PublishedPlan> {
        self.generations.plan().map(|plan| &plan.published)
    }

    /// The active plan's words for messages.
    pub fn wording(&self) -> &Wording {
        self.plan().map_or(const { &Wording::USUAL }, |active| &active.plan.wording)
    }

    /// The tier of the active plan that a tenant is in.
    pub fn plan_tier_of(&self, tenant: &TenantId) -> Option<&TierId> {
        let plan = &self.plan()?.plan;
        plan.tier_of(
            plan.record_for(tenant, self.tenant(tenant).and_then(|version| version.record.as_deref())),
        )
    }

    /// The plan that was active at a generation, if it is still kept.
    pub fn plan_at(&self, generation: u64) -> Option<&PublishedPlan> {
        self.generations.plan_at(generation).map(|plan| &plan.published)
    }

    /// The plans that are still kept, oldest first.
    pub fn plans(&self) -> impl Iterator<Item = &PublishedPlan> {
        self.generations.plans.iter().map(|plan| &plan.published)
    }

    /// The tenant's record in force, if a command set one.
    pub fn tenant(&self, tenant: &TenantId) -> Option<&TenantVersion> {
        self.generations.tenants.active_version(tenant)
    }

    /// The last version of a tenant's record up to a generation. A removal is a version too. `None`: no version is kept.
    pub fn tenant_at(&self, tenant: &TenantId, generation: u64) -> Option<&TenantVersion> {
        self.generations.version_at(tenant, generation)
    }

    /// The active freezes, by scope.
    pub fn freezes(&self) -> impl Iterator<Item = &Freeze> {
        self.freezes.values()
    }

    /// The calendars of the active plan whose bounds the leader computes, each with the end of its known bounds, ms.
    pub fn calendars(&self) -> impl Iterator<Item = (Arc<Calendar>, Option<u64>)> {
        let calendars = self.plan().map(|plan| plan.plan.calendars()).unwrap_or_default();
        calendars.into_iter().filter(|calendar| calendar.period.wants_bounds()).map(|calendar| {
            let until_ms = self.calendars.known_until_ms(&calendar);
            (calendar, until_ms)
        })
    }

    /// Takes the effects for the history index since the last call, in a deterministic order.
    pub fn drain_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.entry.effects)
    }

    /// Runs `apply`, and makes no effects for the reservations that end meanwhile. Only the history index needs them.
    pub fn without_endings<T>(&mut self, apply: impl FnOnce(&mut Book) -> T) -> T {
        self.entry.skips_endings = true;
        let result = apply(self);
        self.entry.skips_endings = false;
        result
    }

    fn extend_calendar(&mut self, bounds: &crate::command::EpochBounds) {
        let hash = |book: &Book| {
            let known = book.calendars.rows.get(&bounds.calendar);
            known.map_or(0, |known| store::hashing::hash_calendar(&bounds.calendar, known))
        };
        let before = hash(self);
        if self.calendars.extend(bounds) {
            self.small_sum = self.small_sum.wrapping_sub(before).wrapping_add(hash(self));
            self.find_formative_plans();
        }
    }

    /// The maximum age of an id that the book does not know, ms.
    pub(crate) fn id_window_ms(&self) -> u64 {
        self.plan().map_or(ID_WINDOW_MS, |plan| plan.plan.id_window_ms)
    }

    /// Advances the id floor. It never moves back, even if the window grows.
    pub(crate) fn raise_id_floor(&mut self) {
        let floor_ms = self.header.clock_ms.saturating_sub(self.id_window_ms());
        self.header.id_floor_ms = self.header.id_floor_ms.max(floor_ms);
    }
}
