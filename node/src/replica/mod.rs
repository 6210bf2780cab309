//! This node's copy of the book. Committed log entries are applied to it here. Their effects are passed on to other
//! parts of the node.
//!
//! One task applies entries, in log order. Queries read between entries. Apply takes the write lock
//! once per entry (about 1 µs a command), so that a reader waits for one entry at most. Plans are parsed before the lock is taken.

mod earlier_release;
mod plan_cache;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use holdfast_ledger::plan::Wording;
use holdfast_ledger::plan::{Plan, PlanError};
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::{Answer, Book, BookSnapshot, Command, Effect, EntryHeader};
use holdfast_proto::log::{EntryError, decode_entry_with};
use parking_lot::{Mutex, RwLock};

use self::plan_cache::PlanCache;
use crate::limits::raft::{DIGEST_INTERVAL, DIGESTS_KEPT};
use crate::storage::applied_log::AppliedRecord;
use crate::usage::UsageRecord;

/// Applied commands of one log entry with their answers: all commands of the entry, or those of one proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedCommands {
    /// Log index of the entry.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// The book's revision after the first command. Each further command adds one.
    pub first_revision: u64,
    /// The book's clock after the entry, ms.
    pub clock_ms: u64,
    /// One answer for each command, in order.
    pub answers: Vec<Answer>,
}

/// The book's digest at one log index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryDigest {
    /// Log index of the last entry that the digest covers.
    pub index: u64,
    /// The book's revision after that entry.
    pub revision: u64,
    /// The active rules version after that entry: it decides how the digest is computed.
    pub rules_version: u32,
    /// The digest.
    pub digest: u128,
}

/// Access to a replica's book for code that cannot hold the replica itself.
#[derive(Clone)]
pub struct BookView(Arc<RwLock<Book>>);

impl BookView {
    /// As [`Replica::begin_snapshot`].
    pub fn freeze(&self) -> BookSnapshot {
        self.0.write().snapshot()
    }

    /// As [`Replica::read`].
    pub fn read<T>(&self, look: impl FnOnce(&Book) -> T) -> T {
        look(&self.0.read())
    }
}

/// Takes the book's effects, in order. The apply task calls it, so a method that waits delays every command.
pub trait EffectSink: Send + Sync + 'static {
    /// Called once, before all other methods, with the book that the effects come from.
    fn attached(&self, _book: BookView) {}
    /// Takes the effects of the entry at `index`. Also called for entries without effects.
    fn entry_applied(&self, index: u64, effects: Vec<Effect>);
    /// Whether the book makes effects for the reservations that end.
    fn wants_endings(&self) -> bool {
        true
    }
    /// A snapshot taken at `index` replaced the book. The effects of the entries up to `index` will not come.
    fn restored(&self, index: u64);
    /// Whether the sink reads [`AppliedRecord::digest`]. If not, the replica saves the work and passes 0.
    fn wants_digests(&self) -> bool {
        true
    }
    /// Called for every applied entry, before anybody can see its answers or the new book. So a sink that stores
    /// these records has every entry that a caller knows of. Replayed entries come again.
    fn recorded(&self, _record: &AppliedRecord<'_>) {}
}

/// Drops every effect: for tests and for nodes without a history index.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoEffects;

impl EffectSink for NoEffects {
    fn wants_endings(&self) -> bool {
        false
    }
    fn wants_digests(&self) -> bool {
        false
    }
    fn entry_applied(&self, _index: u64, _effects: Vec<Effect>) {}
    fn restored(&self, _index: u64) {}
}

/// The book, and the values of it that can be read without its lock.
pub struct Replica {
    book: Arc<RwLock<Book>>,
    plans: PlanCache,
    digests: Mutex<VecDeque<EntryDigest>>,
    effects: Box<dyn EffectSink>,
    record: Option<Arc<UsageRecord>>,
    revision: AtomicU64,
    generation: AtomicU64,
    clock_ms: AtomicU64,
    term: AtomicU64,
    rules_version: AtomicU32,
    entry_cost_max: AtomicUsize,
    has_own_wording: AtomicBool,
    /// The newest rules version that this member supports.
    rules_supported: u32,
}

impl Replica {
    /// An empty book, on a member that supports rules up to version `rules_supported`.
    pub fn new(effects: Box<dyn EffectSink>, rules_supported: u32) -> Self {
        let book = Arc::new(RwLock::new(Book::new()));
        effects.attached(BookView(Arc::clone(&book)));
        let replica = Replica {
            book,
            plans: PlanCache::default(),
            digests: Mutex::new(VecDeque::with_capacity(DIGESTS_KEPT)),
            effects,
            record: None,
            revision: AtomicU64::new(0),
            generation: AtomicU64::new(0),
            clock_ms: AtomicU64::new(0),
            term: AtomicU64::new(0),
            rules_version: AtomicU32::new(0),
            entry_cost_max: AtomicUsize::new(0),
            has_own_wording: AtomicBool::new(false),
            rules_supported,
        };
        replica.read(|book| replica.publish(book));
        replica
    }

    /// Lets the replica write its bookings to this usage record.
    #[must_use]
    pub fn with_record(self, record: Arc<UsageRecord>) -> Self {
        Replica { record: Some(record), ..self }
    }

    /// The usage record to which the replica writes its bookings.
    pub fn record(&self) -> Option<&Arc<UsageRecord>> {
        self.record.as_ref()
    }

    /// Reads the book between two entries. `look` must be short, because apply waits for it.
    pub fn read<T>(&self, look: impl FnOnce(&Book) -> T) -> T {
        look(&self.book.read())
    }

    /// The revision after the last entry that this node applied.
    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    /// The plan generation in force in this node's book.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// The clock of this node's book, ms.
    pub fn clock_ms(&self) -> u64 {
        self.clock_ms.load(Ordering::Acquire)
    }

    /// The term of the last log entry that this node applied, Raft's own entries included. So the book has all commands of earlier
    /// terms.
    pub fn term(&self) -> u64 {
        self.term.load(Ordering::Acquire)
    }

    /// Notes the term of an applied log entry or of a restored snapshot.
    pub(crate) fn set_term(&self, term: u64) {
        self.term.store(term, Ordering::Release);
    }

    /// The active rules version in this node's book.
    pub fn rules_version(&self) -> u32 {
        self.rules_version.load(Ordering::Acquire)
    }

    /// [`Book::wording`] of this node's book. For most plans, this takes no lock.
    pub(crate) fn wording(&self) -> Wording {
        if self.has_own_wording.load(Ordering::Acquire) {
            self.read(|book| book.wording().clone())
        } else {
            Wording::USUAL
        }
    }

    /// [`Book::entry_cost_max`] of this node's book.
    pub fn entry_cost_max(&self) -> usize {
        self.entry_cost_max.load(Ordering::Relaxed)
    }

    /// The latest time at which the leader should propose a tick, ms. Not updated with every entry, because the
    /// search passes over stale timers, and under load nearly all timers are stale.
    pub fn next_timer_ms(&self) -> Option<u64> {
        self.read(Book::next_timer_ms)
    }

    /// The stored digests, oldest first.
    pub fn digests(&self) -> Vec<EntryDigest> {
        self.digests.lock().iter().copied().collect()
    }

    /// Parses a plan, and remembers the result for the entry that publishes it. This may take long.
    ///
    /// # Errors
    /// The problems of the document.
    pub fn parse_plan(&self, document: &str) -> Result<Arc<Plan>, Vec<PlanError>> {
        self.plans.parse(document)
    }

    /// Applies a committed entry and returns its answers.
    ///
    /// # Errors
    /// This version cannot read the payload. The entry is not applied, and the node must stop: with any later
    /// entry its book would differ from the others'.
    pub fn apply(&self, index: u64, term: u64, payload: Bytes) -> Result<AppliedCommands, EntryError> {
        self.apply_with(index, term, payload, apply_to)
    }

    /// Applies a committed entry without making answers, on a follower or during replay. Returns the number of
    /// its commands.
    ///
    /// # Errors
    /// As [`Replica::apply`].
    pub fn apply_quietly(&self, index: u64, term: u64, payload: Bytes) -> Result<usize, EntryError> {
        self.apply_with(index, term, payload, |book, header, commands| {
            book.apply_entry_quietly(header, commands);
            commands.len()
        })
    }

    fn apply_with<T>(
        &self,
        index: u64,
        term: u64,
        payload: Bytes,
        apply: impl FnOnce(&mut Book, &EntryHeader, &[Command]) -> T,
    ) -> Result<T, EntryError> {
        let mut parse = |document: &str| self.parse_plan(document);
        let (header, mut commands) = decode_entry_with(payload.clone(), index, term, &mut parse)?;
        if self.rules_supported < RULES_VERSION_MAX {
            earlier_release::read_as_earlier_release(self.rules_supported, &header, &mut commands)?;
        }
        let (applied, effects) = {
            let mut book = self.book.write();
            let revision_before = book.revision();
            let applied = if self.effects.wants_endings() {
                apply(&mut book, &header, &commands)
            } else {
                book.without_endings(|book| apply(book, &header, &commands))
            };

            // Record the entry before anybody can see the new book.
            if let Some(record) = &self.record {
                record.take_rows(&book);
            }
            let digest = if self.effects.wants_digests() { book.digest() } else { 0 };
            self.effects.recorded(&AppliedRecord { index, term, revision_before, digest, payload: &payload });
            self.publish(&book);
            if index.is_multiple_of(DIGEST_INTERVAL) {
                self.keep_digest(EntryDigest {
                    index,
                    revision: book.revision(),
                    rules_version: book.rules_version(),
                    digest: book.digest(),
                });
            }
            (applied, book.drain_effects())
        };
        self.effects.entry_applied(index, effects);
        Ok(applied)
    }

    /// A frozen copy of the book between two entries. The time does not grow with the number of rows.
    pub fn begin_snapshot(&self) -> BookSnapshot {
        // Needs the write lock although no row changes: the book's tables begin to share their segments.
        self.book.write().snapshot()
    }

    /// Replaces the book with `book`, which was taken at log index `index`. Returns the replaced one: dropping it may take
    /// seconds.
    pub fn restore(&self, book: Book, index: u64) -> Book {
        let replaced = {
            let mut held = self.book.write();
            let replaced = std::mem::replace(&mut *held, book);
            if let Some(record) = &self.record {
                record.note_restore(&held);
            }
            self.publish(&held);
            replaced
        };
        self.digests.lock().clear();
        self.effects.restored(index);
        replaced
    }

    fn publish(&self, book: &Book) {
        self.revision.store(book.revision(), Ordering::Release);
        self.generation.store(book.generation(), Ordering::Release);
        self.clock_ms.store(book.clock_ms(), Ordering::Release);
        self.rules_version.store(book.rules_version(), Ordering::Release);
        self.has_own_wording.store(*book.wording() != Wording::USUAL, Ordering::Release);
        self.entry_cost_max.store(book.entry_cost_max(), Ordering::Relaxed);
    }

    fn keep_digest(&self, digest: EntryDigest) {
        let mut digests = self.digests.lock();
        if digests.len() == DIGESTS_KEPT {
            digests.pop_front();
        }
        digests.push_back(digest);
    }
}

fn apply_to(book: &mut Book, header: &EntryHeader, commands: &[Command]) -> AppliedCommands {
    let first_revision = book.revision() + 1;
    let answers = book.apply_entry(header, commands);
    AppliedCommands {
        index: header.index,
        term: header.term,
        first_revision,
        clock_ms: book.clock_ms(),
        answers,
    }
}
