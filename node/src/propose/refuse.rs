//! Lets the leader refuse a `Reserve` command without a log entry, if its book would refuse the command anyway. So a
//! flood of refused requests does not grow the log, and does not slow down admissible requests.
//!
//! A *scope* here is everybody, one tenant or one user.
//!
//! This module never admits a request. It refuses one only if all of these hold:
//!
//! - It is the caller's first attempt. A later attempt may overtake an earlier one. Only a [line](super::line) refuses those too.
//! - No proposal with the same id is under way on this node.
//! - The book contains everything that was acknowledged before the call. For that the caller of [`Refuser::refuse`]
//!   waits for a quorum round, which all waiting readers share.
//!
//! This check costs about as much as applying the command. So it covers only scopes whose requests were refused
//! recently. The first refusal of a scope goes through the log, and marks the scope.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hashbrown::HashMap;
use holdfast_ledger::answer::Refusal;
use holdfast_ledger::command::{Request, Reserve};
use holdfast_ledger::ids::UpstreamName;
use holdfast_ledger::plan::Level;
use holdfast_ledger::{Answer, Book, Command, ReservationId};
use parking_lot::Mutex;

use super::line::Lines;
use crate::limits::raft::{REFUSING_SCOPES_MAX, RELENT_AFTER};

/// A refusal without a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The reason.
    pub refusal: Refusal,
    /// The book's revision at the decision.
    pub revision: u64,
    /// The time that the decision is for, ms.
    pub at_ms: u64,
}

/// The recent refusals and the reserves under way on one node.
#[derive(Default)]
pub(crate) struct Refuser {
    pub(crate) lines: Lines,
    /// Ids of proposed reserves without an answer, with the number of proposals of each.
    under_way: Mutex<HashMap<ReservationId, u32>>,
    /// Hashes of scopes that refused a request recently, each with the number of admissible requests until it is
    /// removed.
    scopes: Mutex<HashMap<u64, u8>>,
    /// Number of scopes. If it is 0, no command needs a check.
    refusing: AtomicUsize,
}

/// Marks the reserves of one proposal as under way until it is dropped.
pub(crate) struct ReservesUnderWay {
    refuser: Arc<Refuser>,
    ids: Vec<ReservationId>,
}

impl Refuser {
    /// Marks the reserves among `commands` as under way.
    pub(super) fn begin(self: &Arc<Self>, commands: &[Command]) -> ReservesUnderWay {
        let ids: Vec<_> = commands.iter().filter_map(|command| Some(as_reserve(command)?.id)).collect();
        if !ids.is_empty() {
            let mut under_way = self.under_way.lock();
            for id in &ids {
                *under_way.entry(*id).or_default() += 1;
            }
        }
        ReservesUnderWay { refuser: Arc::clone(self), ids }
    }

    /// Marks the scopes whose requests the book refused.
    pub(crate) fn note_refusals(&self, commands: &[Command], answers: &[Answer]) {
        for (command, answer) in commands.iter().zip(answers) {
            if let (Some(reserve), Answer::Refused(refusal)) = (as_reserve(command), answer) {
                self.mark_scope(Subject::new(command, reserve), refusal);
            }
        }
    }

    fn mark_scope(&self, subject: Subject<'_>, refusal: &Refusal) {
        let Some(level) = level_to_mark(refusal) else { return };
        let mut scopes = self.scopes.lock();
        if scopes.len() >= REFUSING_SCOPES_MAX {
            // The next refusal of a scope adds it again.
            scopes.clear();
        }
        scopes.insert(hash_scope(level, subject), RELENT_AFTER);
        self.refusing.store(scopes.len(), Ordering::Release);
    }

    /// Positions of the commands that the book or a line may refuse.
    pub(crate) fn find_refusal_candidates(&self, commands: &[Command]) -> Vec<usize> {
        let at_lines = self.lines.find_refusal_candidates(commands);
        if self.refusing.load(Ordering::Acquire) == 0 {
            return at_lines;
        }
        let scopes = self.scopes.lock();
        let is_suspect = |command: &Command| {
            as_reserve(command).is_some_and(|reserve| {
                reserve.attempt == 1
                    && scope_hashes(Subject::new(command, reserve)).any(|scope| scopes.contains_key(&scope))
            })
        };
        let candidates = commands
            .iter()
            .enumerate()
            .filter(|(at, command)| is_suspect(command) || at_lines.binary_search(at).is_ok());
        candidates.map(|(index, _)| index).collect()
    }

    /// The refusals by `book` of the commands at `indexes`, with their positions.
    pub(crate) fn refuse(
        &self,
        book: &Book,
        commands: &[Command],
        indexes: &[usize],
        at_ms: u64,
    ) -> Vec<(usize, Refused)> {
        let revision = book.revision();
        let mut refused = Vec::new();
        for index in indexes {
            let Some(reserve) = commands.get(*index).and_then(as_reserve) else { continue };
            // Check this before the book. In the other order, a reserve that is applied between the two checks would be missed.
            if self.under_way.lock().contains_key(&reserve.id) {
                continue;
            }

            // A line may refuse any attempt.
            let command = &commands[*index];
            if let Some(refusal) = self.lines.refuse(book, command, at_ms) {
                refused.push((*index, Refused { refusal, revision, at_ms }));
                continue;
            }

            // The book is asked only about first attempts.
            if reserve.attempt != 1 {
                continue;
            }
            let subject = Subject::new(command, reserve);
            match book.preview_command(command, at_ms) {
                // These refusals go through the log. The book may only lack the times of a budget's period, which the
                // entry can carry. And a full book must show in the log.
                Some((Refusal::Overloaded { .. } | Refusal::OverShare { .. }, _)) => {}
                // `true`: the refusal makes an event, as the first refusal by a budget does. An event needs a log
                // entry, even if another limit has marked the scope.
                Some((_, true)) => {}
                Some((refusal, false)) => {
                    self.mark_scope(subject, &refusal);
                    refused.push((*index, Refused { refusal, revision, at_ms }));
                }
                None => self.count_admissible(subject),
            }
        }
        refused
    }

    /// Counts an admissible request. After [`RELENT_AFTER`] of them a scope is removed.
    fn count_admissible(&self, subject: Subject<'_>) {
        let mut scopes = self.scopes.lock();
        for scope in scope_hashes(subject) {
            if let Some(left) = scopes.get_mut(&scope) {
                *left -= 1;
                if *left == 0 {
                    scopes.remove(&scope);
                }
            }
        }
        self.refusing.store(scopes.len(), Ordering::Release);
    }
}

impl ReservesUnderWay {
    /// Whether each of these ids is reserved only once by the proposals under way, this one included.
    pub(super) fn is_only_proposal_for(&self, ids: &[ReservationId]) -> bool {
        let under_way = self.refuser.under_way.lock();
        ids.iter().all(|id| under_way.get(id) == Some(&1))
    }
}

impl Drop for ReservesUnderWay {
    fn drop(&mut self) {
        if self.ids.is_empty() {
            return;
        }
        let mut under_way = self.refuser.under_way.lock();
        for id in &self.ids {
            if let Some(count) = under_way.get_mut(id) {
                *count -= 1;
                if *count == 0 {
                    under_way.remove(id);
                }
            }
        }
    }
}

fn as_reserve(command: &Command) -> Option<&Reserve> {
    match command {
        Command::Reserve(reserve) => Some(reserve),
        _ => None,
    }
}

/// The level of the scope to mark after a refusal. `None` if no scope is to blame.
fn level_to_mark(refusal: &Refusal) -> Option<Level> {
    match refusal {
        Refusal::Rejected(rejection) => Some(rejection.level),
        // A group's limit marks only this tenant, so that the requests of other groups need no check.
        Refusal::RejectedFor { rejection, .. } => Some(rejection.level.max(Level::Tenant)),
        // The whole book is full, and only log entries make room.
        Refusal::Overloaded { .. } | Refusal::OverShare { .. } | Refusal::TooManyValues { .. } => None,
        // A program that sends one wrong request sends more: its clock is off, it reuses ids, or its route is not in
        // the plan. All users of a tenant probably use the same program.
        _ => Some(Level::Tenant),
    }
}

/// The parts of a reserve that determine its scopes. Each upstream has its own scopes, because a full upstream says
/// nothing about other reserves.
#[derive(Clone, Copy)]
struct Subject<'a> {
    request: &'a Request,
    upstream: Option<&'a UpstreamName>,
}

impl<'a> Subject<'a> {
    fn new(command: &'a Command, reserve: &'a Reserve) -> Self {
        Subject { request: &reserve.request, upstream: command.options().upstream.as_ref() }
    }
}

fn scope_hashes(subject: Subject<'_>) -> impl Iterator<Item = u64> + '_ {
    [Level::Global, Level::Tenant, Level::User].into_iter().map(move |level| hash_scope(level, subject))
}

/// The hash of the scope that a refusal at this level is about. If two scopes have the same hash, some checks find
/// nothing.
fn hash_scope(level: Level, Subject { request, upstream }: Subject<'_>) -> u64 {
    let mut hash = DefaultHasher::new();
    (level as u8, upstream).hash(&mut hash);
    if level >= Level::Tenant {
        request.tenant.hash(&mut hash);
    }
    if level == Level::User {
        request.user.hash(&mut hash);
    }
    hash.finish()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use holdfast_ledger::answer::{Reason, Rejection, State};
    use holdfast_ledger::command::{EntryHeader, PublishPlan};
    use holdfast_ledger::{Amounts, Plan, Unit};

    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;
    const PLAN: &str = "schema: admissionBudget.v1\nroutes:\n  - name: chat\nlimits:\n  t:\n    scope: tenant\n    unit: tokens\n    period: { limit: 10, every: 1h }\n";

    fn reserve(number: u128, tenant: &str, tokens: u64, attempt: u32) -> Command {
        let request = Request {
            tenant: tenant.parse().unwrap(),
            user: Some("u".parse().unwrap()),
            route: "chat".parse().unwrap(),
            model: None,
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts: Amounts::NONE.with(Unit::Tokens, tokens),
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        };
        let request_digest = request.digest();
        let id = ReservationId::from_parts(NOW_MS, number);
        Command::Reserve(Reserve { attempt, ..Reserve::new(id, request_digest, request) })
    }

    fn book() -> Book {
        let mut book = Book::new();
        let plan = Arc::new(Plan::parse(PLAN).unwrap());
        let actor = "ops".parse().unwrap();
        let publish =
            PublishPlan { expected_generation: None, force: false, document: PLAN.into(), plan, actor };
        let header = EntryHeader {
            index: 1,
            term: 1,
            stamp_ms: NOW_MS,
            epoch_bounds: Vec::new(),
            rules_version: None,
        };
        book.apply_entry(&header, &[Command::PublishPlan(publish)]);
        book
    }

    fn rejected(level: Level) -> Answer {
        Answer::Refused(Refusal::Rejected(Rejection {
            generation: 1,
            limit: "t".parse().unwrap(),
            level,
            unit: Unit::Tokens,
            reason: Reason::Spent,
            reset_at_ms: None,
            retry_after_ms: None,
            may_degrade: false,
        }))
    }

    #[test]
    fn nothing_is_looked_at_before_something_was_refused() {
        let refuser = Refuser::default();
        assert_eq!(refuser.find_refusal_candidates(&[reserve(1, "acme", 11, 1)]), Vec::<usize>::new());
        refuser.note_refusals(&[reserve(1, "acme", 11, 1)], &[rejected(Level::Tenant)]);
        let commands = [
            reserve(2, "acme", 1, 1),
            reserve(3, "other", 1, 1),
            Command::Tick,
            reserve(4, "acme", 1, 2),
            reserve(5, "acme", 1, 1),
        ];
        assert_eq!(
            refuser.find_refusal_candidates(&commands),
            [0, 4],
            "not other tenants, and not later attempts"
        );
    }

    #[test]
    fn only_what_the_book_refuses_is_refused_and_a_scope_that_admits_is_let_go() {
        let (refuser, book) = (Refuser::default(), book());
        refuser.note_refusals(&[reserve(1, "acme", 11, 1)], &[rejected(Level::Tenant)]);
        let commands = [reserve(2, "acme", 11, 1), reserve(3, "acme", 10, 1)];
        let refused = refuser.refuse(&book, &commands, &[0, 1], NOW_MS);
        assert_eq!(refused.len(), 1);
        assert_eq!((refused[0].0, refused[0].1.revision, refused[0].1.at_ms), (0, 1, NOW_MS));
        for _ in 1..RELENT_AFTER {
            assert_eq!(refuser.find_refusal_candidates(&commands).len(), 2);
            assert_eq!(refuser.refuse(&book, &commands, &[1], NOW_MS), []);
        }
        assert_eq!(refuser.find_refusal_candidates(&commands), Vec::<usize>::new());
    }

    #[test]
    fn who_gets_one_request_wrong_is_looked_at_and_who_meets_a_full_book_is_not() {
        let wrong = [
            Refusal::Invalid { field: "route", problem: String::new() },
            Refusal::Conflict { state: State::Settled },
            Refusal::WrongState { state: State::Released },
            Refusal::IdTooOld { floor_ms: 1 },
            Refusal::IdInFuture { latest_ms: 1 },
        ];
        for refusal in wrong {
            let refuser = Refuser::default();
            refuser.note_refusals(&[reserve(1, "acme", 1, 1)], &[Answer::Refused(refusal.clone())]);
            let commands = [reserve(2, "other", 1, 1), reserve(3, "acme", 1, 1)];
            assert_eq!(refuser.find_refusal_candidates(&commands), [1], "{refusal:?}");
        }
        let refuser = Refuser::default();
        let full = Refusal::Overloaded { ceiling: "open_reservations" };
        refuser.note_refusals(&[reserve(1, "acme", 1, 1)], &[Answer::Refused(full)]);
        assert_eq!(refuser.find_refusal_candidates(&[reserve(2, "acme", 1, 1)]), Vec::<usize>::new());
    }

    #[test]
    fn what_is_under_way_is_not_refused() {
        let (refuser, book) = (Arc::new(Refuser::default()), book());
        let commands = [reserve(2, "acme", 11, 1)];
        let (first, second) = (refuser.begin(&commands), refuser.begin(&commands));
        assert_eq!(refuser.refuse(&book, &commands, &[0], NOW_MS), []);
        let ids = [ReservationId::from_parts(NOW_MS, 2)];
        assert!(!first.is_only_proposal_for(&ids) && !second.is_only_proposal_for(&ids));
        drop(first);
        assert!(second.is_only_proposal_for(&ids));
        assert_eq!(refuser.refuse(&book, &commands, &[0], NOW_MS), [], "it was proposed twice");
        drop(second);
        assert_eq!(refuser.refuse(&book, &commands, &[0], NOW_MS).len(), 1);
        assert!(refuser.under_way.lock().is_empty());
    }

    #[test]
    fn memory_is_bounded() {
        let refuser = Refuser::default();
        for number in 0..=REFUSING_SCOPES_MAX {
            let command = reserve(1, &format!("t{number}"), 11, 1);
            refuser.note_refusals(&[command], &[rejected(Level::Tenant)]);
        }
        assert_eq!(refuser.refusing.load(Ordering::Acquire), 1);
    }
}
