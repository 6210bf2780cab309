//! The members of a world: their books, and the entries that are proposed and committed.
//!
//! The leader puts the bounds of days into entries, for daily budgets.
//!
//! Raft itself is not simulated, only its possible results. Entries are committed in one order. A change of leader keeps the
//! first entries that were under way and loses the others. Members apply entries late. A leader that was cut off still acts as
//! leader for a while.

use holdfast_ledger::answer::Answer;
use holdfast_ledger::command::{EntryHeader, EpochBounds};
use holdfast_ledger::event::Effect;
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::{Book, Command, ReservationId};

use super::reversals::BookingRows;
use crate::facts::DAY_MS;
use crate::found::{Found, Kind};
use crate::subject::Named;
use crate::tally::Tally;

/// An entry brings new epoch bounds if the known ones end sooner than this, ms.
const BOUNDS_AHEAD_MS: u64 = 2 * DAY_MS;

/// The attempt of an actor that waits for the answer to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    pub actor: usize,
    pub serial: u32,
}

/// A command that a leader accepted, with the attempt that waits for it.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub command: Command,
    pub origin: Option<Origin>,
}

/// An entry of the log.
#[derive(Clone, Debug)]
pub struct Entry {
    header: EntryHeader,
    commands: Vec<Command>,
    /// The member that accepted the commands and answers them.
    member: usize,
    origins: Vec<Option<Origin>>,
}

/// A committed entry, with the result of the first member that applied it.
struct CommittedEntry {
    entry: Entry,
    /// That member's digest after the entry, and its answers.
    first: Option<(u128, Vec<Answer>)>,
    revision_before: u64,
}

/// One member.
pub struct Member {
    pub book: Book,
    /// The number of applied entries.
    applied: usize,
    /// The member's clock minus the world's clock, ms.
    pub offset_ms: i64,
    /// Whether the member acts as leader.
    pub leads: bool,
    /// Whether the member is cut off from the other members.
    pub cut: bool,
    pub queue: Vec<Proposal>,
    uncommitted: Vec<Entry>,
}

/// All members and the committed entries.
pub struct Cluster {
    pub members: Vec<Member>,
    /// The member that can commit entries, if there is one.
    pub leader: Option<usize>,
    term: u64,
    log: Vec<CommittedEntry>,
    pub tally: Tally,
    /// What archived accounts had spent, by unit, as the first member reported it.
    pub archived_spent: [u128; 4],
    /// The rows of bookings, as the first member wrote them.
    pub rows: BookingRows,
    pub found: Vec<Found>,
}

/// An answer that a member has to send.
pub struct Owed {
    pub origin: Origin,
    pub answer: Answer,
    pub revision: u64,
}

impl Member {
    fn new() -> Self {
        Member {
            book: Book::new(),
            applied: 0,
            offset_ms: 0,
            leads: false,
            cut: false,
            queue: Vec::new(),
            uncommitted: Vec::new(),
        }
    }

    /// The member's clock.
    pub fn clock_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_add_signed(self.offset_ms)
    }

    /// Whether this member has a reserve with this id that is not committed yet.
    pub fn has_under_way(&self, id: ReservationId) -> bool {
        let is_this_reserve =
            |command: &Command| matches!(command, Command::Reserve(reserve) if reserve.id == id);
        self.queue.iter().any(|proposal| is_this_reserve(&proposal.command))
            || self.uncommitted.iter().any(|entry| entry.commands.iter().any(is_this_reserve))
    }

    /// Whether the member has no queued commands and no uncommitted entries.
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.uncommitted.is_empty()
    }
}

impl Cluster {
    /// Makes members with empty books. The first one leads.
    pub fn new(members: usize, tally: Tally) -> Self {
        let mut members: Vec<_> = (0..members).map(|_| Member::new()).collect();
        members[0].leads = true;
        Cluster {
            members,
            leader: Some(0),
            term: 1,
            log: Vec::new(),
            tally,
            archived_spent: [0; 4],
            rows: BookingRows::default(),
            found: Vec::new(),
        }
    }

    /// Members with committed entries that they have not applied.
    pub fn lagging(&self) -> impl Iterator<Item = usize> + '_ {
        let committed = self.log.len();
        self.members
            .iter()
            .enumerate()
            .filter(move |(_, member)| member.applied < committed && !member.cut)
            .map(|(member_index, _)| member_index)
    }

    /// Whether the leader has an entry and a quorum to commit it.
    pub fn can_commit(&self) -> bool {
        self.leader.is_some_and(|leader| {
            let leader = &self.members[leader];
            !leader.cut && !leader.uncommitted.is_empty()
        })
    }

    /// Puts up to `most` queued commands of a member into an entry.
    pub fn propose(&mut self, member_index: usize, most: usize, now_ms: u64) {
        let index = (self.log.len() + self.members[member_index].uncommitted.len() + 1) as u64;
        let member = &mut self.members[member_index];
        let count = member.queue.len().min(most.max(1));
        let (commands, origins): (Vec<_>, Vec<_>) =
            member.queue.drain(..count).map(|proposal| (proposal.command, proposal.origin)).unzip();
        let stamp_ms = member.clock_ms(now_ms);
        // Takes the bounds from the member that has applied most. A leader without the newest plan would bring no bounds, and
        // commands that need them would be refused without effect. The tally does not predict such refusals.
        let foremost = self.members.iter().max_by_key(|member| member.applied);
        let epoch_bounds = foremost.map_or_else(Vec::new, |member| bounds(&member.book, &commands, stamp_ms));
        // The first entry sets the rules version, as in every new cluster.
        let rules_version = (index == 1).then_some(RULES_VERSION_MAX);
        let header = EntryHeader { index, term: self.term, stamp_ms, epoch_bounds, rules_version };
        let member = &mut self.members[member_index];
        member.uncommitted.push(Entry { header, commands, member: member_index, origins });
    }

    /// Commits the first uncommitted entry of the leader.
    pub fn commit(&mut self) {
        let Some(leader) = self.leader else { return };
        let entry = self.members[leader].uncommitted.remove(0);
        let revision_before =
            self.log.last().map_or(0, |last| last.revision_before + last.entry.commands.len() as u64);
        self.log.push(CommittedEntry { entry, first: None, revision_before });
    }

    /// Applies the next entry on a member. Returns the answers that the member has to send.
    pub fn apply(&mut self, member_index: usize) -> Vec<Owed> {
        let member = &mut self.members[member_index];
        let committed = &mut self.log[member.applied];
        member.applied += 1;
        let entry = &committed.entry;
        let must_answer = entry.member == member_index;

        // A follower builds no answers, since nobody waits for them.
        let answers = if committed.first.is_some() && !must_answer {
            member.book.apply_entry_quietly(&entry.header, &entry.commands);
            None
        } else {
            Some(member.book.apply_entry(&entry.header, &entry.commands))
        };
        let digest = member.book.digest();
        let effects = member.book.drain_effects();

        // The tally checks the first member that applies an entry. All later members must have the same digest and
        // answers.
        let answers = match (answers, &committed.first) {
            (Some(answers), None) => {
                let stamp_ms = entry.header.stamp_ms;
                let revision_before = committed.revision_before;
                self.tally.follow(stamp_ms, revision_before, &entry.commands, &answers, &effects);
                self.found.extend(self.tally.ask_for_neighbours(&member.book));
                self.rows.take(&member.book);
                add_archived(&mut self.archived_spent, &effects);
                committed.first = Some((digest, answers.clone()));
                answers
            }
            (answers, Some((first_digest, first))) => {
                if *first_digest != digest || answers.as_ref().is_some_and(|answers| answers != first) {
                    let detail = format!(
                        "entry {}: member {member_index} has digest {digest:032x} and answers {answers:?}, the first had {first_digest:032x} and {first:?}",
                        entry.header.index
                    );
                    self.found.push(Found::new(Kind::Replicas, detail));
                }
                answers.unwrap_or_default()
            }
            (None, None) => return Vec::new(),
        };
        if !must_answer {
            return Vec::new();
        }
        address_answers(entry, answers, committed.revision_before)
    }

    /// Restarts a member from its own snapshot.
    pub fn restore(&mut self, member_index: usize) {
        let book = &mut self.members[member_index].book;
        let snapshot = book.snapshot();
        match Book::restore(snapshot.records()) {
            Ok(restored) if restored.digest() == book.digest() => self.members[member_index].book = restored,
            Ok(restored) => {
                let was = book.digest();
                let is = restored.digest();
                let detail = format!("member {member_index}: digest {was:032x} became {is:032x}");
                self.found.push(Found::new(Kind::Snapshot, detail));
            }
            Err(error) => {
                let detail = format!("member {member_index}: its snapshot is refused: {error}");
                self.found.push(Found::new(Kind::Snapshot, detail));
            }
        }
    }

    /// Installs the snapshot of a member on another member that is behind it.
    pub fn install(&mut self, from: usize, to: usize) {
        if self.members[from].applied <= self.members[to].applied {
            return;
        }
        match Book::restore(self.members[from].book.snapshot().records()) {
            Ok(book) => {
                self.members[to].book = book;
                self.members[to].applied = self.members[from].applied;
            }
            Err(error) => {
                let detail = format!("the snapshot of member {from} is refused: {error}");
                self.found.push(Found::new(Kind::Snapshot, detail));
            }
        }
    }

    /// Changes the leader. The first `kept` entries of the old leader survive. Returns the attempts whose commands may be lost,
    /// then those whose commands were never proposed.
    pub fn change_leader(&mut self, to: usize, kept: usize) -> (Vec<Origin>, Vec<Origin>) {
        self.term += 1;
        let mut lost = Vec::new();
        let mut never_proposed = Vec::new();
        let mut survivors = Vec::new();
        if let Some(old) = self.leader.take() {
            let old = &mut self.members[old];
            survivors = old.uncommitted.iter().take(kept).cloned().collect();
            if !old.cut {
                (lost, never_proposed) = step_down(old, kept);
            }
        }
        let new = &mut self.members[to];
        new.leads = true;
        new.uncommitted = survivors;
        new.queue.push(Proposal { command: Command::Tick, origin: None });
        self.leader = Some(to);
        (lost, never_proposed)
    }

    /// The number of entries that the leader has not committed yet.
    pub fn under_way(&self) -> usize {
        self.leader.map_or(0, |leader| self.members[leader].uncommitted.len())
    }

    /// Connects a member again. If it acts as leader but was replaced, it steps down. Returns the same two lists as
    /// `change_leader`.
    pub fn reconnect(&mut self, member_index: usize) -> (Vec<Origin>, Vec<Origin>) {
        let is_leader = self.leader == Some(member_index);
        let member = &mut self.members[member_index];
        member.cut = false;
        if member.leads && !is_leader { step_down(member, 0) } else { Default::default() }
    }

    /// Whether every member has applied all entries.
    pub fn is_level(&self) -> bool {
        self.members.iter().all(|member| member.applied == self.log.len())
    }

    /// A member that has applied everything that the tally knows.
    pub fn foremost(&self) -> Option<usize> {
        let tallied = self.log.iter().take_while(|committed| committed.first.is_some()).count();
        self.members.iter().position(|member| member.applied == tallied)
    }
}

/// Pairs each answer with the attempt that waits for it. Drops the answers that nobody waits for.
fn address_answers(entry: &Entry, answers: Vec<Answer>, revision_before: u64) -> Vec<Owed> {
    let revision = |at: usize| revision_before + at as u64 + 1;
    let owed = entry.origins.iter().zip(answers).enumerate();
    owed.filter_map(|(at, (origin, answer))| {
        Some(Owed { origin: (*origin)?, answer, revision: revision(at) })
    })
    .collect()
}

/// Ends a member's leadership. Entries after the first `kept` may be lost. Queued commands were never proposed.
fn step_down(member: &mut Member, kept: usize) -> (Vec<Origin>, Vec<Origin>) {
    member.leads = false;
    let entries = member.uncommitted.drain(..).skip(kept);
    let lost = entries.flat_map(|entry| entry.origins).flatten().collect();
    let never_proposed = member.queue.drain(..).filter_map(|proposal| proposal.origin).collect();
    (lost, never_proposed)
}

fn add_archived(spent: &mut [u128; 4], effects: &[Effect]) {
    for effect in effects {
        if let Effect::Statement(statement) = effect {
            let unit = crate::plans::unit_of_limit(Named::from(&*statement.lineage).limit);
            spent[unit as usize] += statement.columns.spent;
        }
    }
}

/// The bounds of days that an entry has to bring.
fn bounds(book: &Book, commands: &[Command], stamp_ms: u64) -> Vec<EpochBounds> {
    let published = commands.iter().filter_map(|command| match command {
        Command::PublishPlan(publish) => Some(publish.plan.calendars()),
        _ => None,
    });
    let mut wanted: Vec<_> = published
        .flatten()
        .filter(|calendar| calendar.period.wants_bounds())
        .map(|calendar| (calendar, None))
        .collect();
    wanted.extend(book.calendars());
    wanted
        .into_iter()
        .filter(|(_, known)| known.is_none_or(|known| known < stamp_ms + BOUNDS_AHEAD_MS))
        .map(|(calendar, known)| {
            let first = known.unwrap_or((stamp_ms / DAY_MS - 1) * DAY_MS);
            let days = (stamp_ms + 2 * BOUNDS_AHEAD_MS - first) / DAY_MS;
            EpochBounds { calendar, bounds_ms: (0..=days).map(|day| first + day * DAY_MS).collect() }
        })
        .collect()
}
