//! Replay: a new ledger applies the committed order, and must give the same answers at the same revisions as the clients got.
//! This finds acknowledged commands that were lost, applied twice or applied differently, answers before the commit, and reads of
//! another revision.
//!
//! A line exists only on the leader, so a replay cannot predict its answers. It checks that they name a limit of the request.

use std::collections::{BTreeMap, HashMap};

use holdfast_ledger::answer::Answer;
use holdfast_ledger::command::Command;
use holdfast_ledger::{Book, ReservationId};
use holdfast_proto::Failure;

use super::quota_refusals;
use super::unknown_ends::UnknownTimes;
use super::{Finding, Findings};
use crate::applied::{AppliedEntry, CommittedOrder, NodeApplied};
use crate::convert::build_sent_command;
use crate::history::{Answered, Call, Operation, Outcome, ReceiptFacts, RefusalFacts};

/// The committed order after replay.
pub struct Replayed {
    commands: Vec<Command>,
    /// For each reservation id, the revisions of its commands.
    by_id: HashMap<String, Vec<u64>>,
    book: Book,
    /// For how long usage was unknown.
    pub unknown: UnknownTimes,
}

impl Replayed {
    /// The revision of the call's command, if it is in the order.
    pub fn revision_of(&self, operation: &Operation) -> Option<u64> {
        let revisions = self.by_id.get(&operation.id)?;
        revisions
            .iter()
            .copied()
            .find(|revision| operation.call.asks_for(&operation.id, &self.commands[*revision as usize - 1]))
    }

    /// The reservation's state at the end; `None` if it does not exist or is no longer stored.
    pub fn final_state(&self, id: &str) -> Option<&'static str> {
        let id: ReservationId = id.parse().ok()?;
        Some(self.book.reservation(id, self.book.clock_ms())?.state.as_str())
    }

    /// The ledger's state at the end.
    pub fn book(&self) -> &Book {
        &self.book
    }
}

/// Replays the nodes' entries and compares the answers. `None` if there are no entries or some are missing.
pub fn check(operations: &[Operation], nodes: &[NodeApplied]) -> (Option<Replayed>, Vec<Finding>) {
    let mut findings = Findings::new("replay");
    let order = CommittedOrder::merge(nodes);
    let by_revision = group_by_revision(operations);
    let mut replay = Replay {
        replayed: Replayed {
            commands: Vec::new(),
            by_id: HashMap::new(),
            book: Book::new(),
            unknown: UnknownTimes::default(),
        },
        by_revision,
        findings: &mut findings,
    };
    for entry in order.entries() {
        if entry.revision_before != replay.replayed.book.revision() {
            let have = replay.replayed.book.revision();
            findings.inconclusive(format!(
                "the applied logs have no entries between the revisions {have} and {}",
                entry.revision_before
            ));
            return (None, findings.finish());
        }
        replay.apply_entry(entry);
    }
    replay.report_lost_calls();
    let replayed = replay.replayed;
    for violation in replayed.book.audit().violations {
        findings.violation(format!("the replayed ledger: {violation:?}"));
    }
    (Some(replayed), findings.finish())
}

fn group_by_revision(operations: &[Operation]) -> BTreeMap<u64, Vec<&Operation>> {
    let mut by_revision: BTreeMap<u64, Vec<&Operation>> = BTreeMap::new();
    for operation in operations {
        if let Some(revision) = operation.revision {
            by_revision.entry(revision).or_default().push(operation);
        }
    }
    by_revision
}

struct Replay<'a> {
    replayed: Replayed,
    by_revision: BTreeMap<u64, Vec<&'a Operation>>,
    findings: &'a mut Findings,
}

impl Replay<'_> {
    fn apply_entry(&mut self, entry: &AppliedEntry) {
        self.replayed.book.begin_entry(&entry.header);
        // First the answers to this entry's commands. All others read the state between entries.
        for command in &entry.commands {
            let answer = self.replayed.book.apply(command);
            let revision = self.replayed.book.revision();
            if let Some(id) = command.reservation() {
                self.replayed.by_id.entry(id.to_string()).or_default().push(revision);
            }
            self.replayed.commands.push(command.clone());
            let Some(answers) = self.by_revision.get_mut(&revision) else { continue };
            let sent_this_command = |operation: &&Operation| operation.call.asks_for(&operation.id, command);
            let (logged, others): (Vec<_>, Vec<_>) = answers.drain(..).partition(sent_this_command);
            *answers = others;
            for operation in logged {
                self.compare(operation, &answer);
            }
        }
        self.replayed.book.end_entry();
        self.replayed.unknown.observe(&self.replayed.book);
        let digest = self.replayed.book.digest();
        if digest != entry.digest {
            self.findings.violation(format!(
                "revision {}: the nodes' digest is {:032x}, replay gives {digest:032x}",
                entry.revision_after(),
                entry.digest
            ));
        }
        let revisions = entry.revision_before + 1..=entry.revision_after();
        for revision in revisions {
            for operation in self.by_revision.remove(&revision).unwrap_or_default() {
                self.check_between_entries(operation, revision == entry.revision_after());
            }
        }
    }

    fn compare(&mut self, operation: &Operation, answer: &Answer) {
        let mut expected = Answered::of(answer);
        // A line replaces the book's time to wait by its own.
        if let (Some(Answered::Refused(expected)), Some(Answered::Refused(refused))) =
            (&mut expected, &operation.answered)
            && expected != refused
        {
            if refused.next_attempt {
                // The line may name a quota instead. It has read a later state, so only the limit can be checked.
                if self.has_line(expected)
                    && quota_refusals::find_attempt(&self.replayed.book, &operation.call, refused).is_some()
                {
                    *expected = refused.clone();
                }
            } else if self.has_line(refused) {
                expected.retry_after_ms = refused.retry_after_ms;
            }
        }
        let fits = match operation.outcome {
            Outcome::Ok => !matches!(expected, Some(Answered::Refused(_))),
            Outcome::Rejected => matches!(expected, Some(Answered::Refused(_))),
            // The call has no answer to compare.
            Outcome::Unavailable | Outcome::Unknown => return,
        };
        if !fits || (operation.answered.is_some() && operation.answered != expected) {
            self.findings.violation(format!(
                "{}: answered {:?}, replay gives {expected:?}",
                operation.describe(),
                operation.answered
            ));
        }
    }

    fn has_line(&self, refused: &RefusalFacts) -> bool {
        let limit = refused.limit.as_ref().and_then(|limit| limit.parse().ok());
        self.replayed
            .book
            .plan()
            .zip(limit)
            .is_some_and(|(active, limit)| active.plan.wait_max_ms(&limit).is_some())
    }

    /// Checks an answer whose revision belongs to another command: a read, or a refusal from applied state. `at_end`: the revision
    /// is the last one of its entry, which is the only one that a read can see.
    fn check_between_entries(&mut self, operation: &Operation, at_end: bool) {
        if operation.outcome == Outcome::Unknown {
            return;
        }
        match (&operation.call, operation.outcome) {
            (Call::Get, _) if at_end => self.compare_read(operation),
            (Call::Get, _) => {
                self.findings.violation(format!("{}: read inside an entry", operation.describe()))
            }
            (_, Outcome::Ok) => self.findings.violation(format!(
                "{}: acknowledged, but another command has its revision",
                operation.describe()
            )),
            (_, Outcome::Rejected) => self.compare_unlogged(operation, at_end),
            _ => {}
        }
    }

    /// Checks a refusal that the leader made without a log entry. It must equal the book's preview at the same time.
    fn compare_unlogged(&mut self, operation: &Operation, at_end: bool) {
        // A history without typed answers cannot be compared.
        let Some(Answered::Refused(refused)) = &operation.answered else { return };
        let Some(at_ms) = refused.unlogged_at_ms else {
            let problem = "refused by the log, but another command has its revision";
            return self.findings.violation(format!("{}: {problem}", operation.describe()));
        };
        let command = build_sent_command(&operation.id, &operation.call, 1, None).ok().flatten();
        let book = &self.replayed.book;
        let expected = match (&command, at_end) {
            (Some(command), true) => {
                let refusal = book.preview_command(command, at_ms);
                refusal.map(|(refusal, _)| Failure::from(&refusal).unlogged_at(at_ms))
            }
            _ => None,
        };
        let expected = expected.as_ref().map(RefusalFacts::from);
        // Only a quota or a limit with `wait_max` may refuse what the book would admit, or name another time.
        let is_by_line = || {
            if quota_refusals::is_by_quota(book, refused) {
                // A quota may come before another full limit, but not before any other refusal.
                return at_end
                    && expected.as_ref().is_none_or(|expected| expected.limit.is_some())
                    && quota_refusals::is_justified(book, operation, refused, at_ms);
            }
            at_end
                && self.has_line(refused)
                && match &expected {
                    None => refused.line,
                    Some(expected) => {
                        RefusalFacts { retry_after_ms: refused.retry_after_ms, ..expected.clone() }
                            == *refused
                    }
                }
        };
        if expected.as_ref() != Some(refused) && !is_by_line() {
            self.findings.violation(format!(
                "{}: refused from applied state with {refused:?}, replay gives {expected:?}",
                operation.describe()
            ));
        }
    }

    fn compare_read(&mut self, operation: &Operation) {
        let Ok(id) = operation.id.parse::<ReservationId>() else { return };
        let book = &self.replayed.book;
        let expected = book.reservation(id, book.clock_ms()).map(|receipt| ReceiptFacts::of(&receipt));
        let same = match (&operation.answered, &expected) {
            (Some(Answered::Receipt(read)), Some(expected)) => same_but_for_time(read, expected),
            (Some(Answered::Absent | Answered::Refused(_)) | None, None) => true,
            (Some(Answered::Tombstone), None) => true,
            _ => false,
        };
        if !same {
            self.findings.violation(format!(
                "{}: read {:?}, replay gives {expected:?}",
                operation.describe(),
                operation.answered
            ));
        }
    }

    /// Reports acknowledged calls after the end of the order.
    fn report_lost_calls(&mut self) {
        let last = self.replayed.book.revision();
        for (revision, operations) in std::mem::take(&mut self.by_revision) {
            for operation in operations {
                if revision > last && matches!(operation.outcome, Outcome::Ok) {
                    self.findings.violation(format!(
                        "{}: acknowledged, but the order ends at revision {last}",
                        operation.describe()
                    ));
                }
            }
        }
    }
}

/// Compares a read with the expected receipt. A read uses the node's clock, which may be ahead of the ledger's, so a hold or a
/// usage deadline may already have ended in it.
fn same_but_for_time(read: &ReceiptFacts, expected: &ReceiptFacts) -> bool {
    let ran_out = matches!(
        (expected.state.as_str(), read.state.as_str()),
        ("RESERVED", "EXPIRING" | "EXPIRED") | ("EXPIRING", "EXPIRED") | ("STARTED", "USAGE_UNKNOWN")
    );
    if ran_out { read.same_admission(expected) } else { read == expected }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::convert::command_of;
    use crate::fixture::{self, Story};

    fn details(story: &Story) -> Vec<String> {
        check(&story.operations, &story.applied()).1.into_iter().map(|finding| finding.detail).collect()
    }

    #[test]
    fn answers_that_the_book_gives_pass() {
        assert_eq!(details(&Story::with_one_reservation()), Vec::<String>::new());
    }

    #[test]
    fn a_command_with_its_sender_is_the_command_of_its_call() {
        let mut story = Story::with_one_reservation();
        for command in story.entries.iter_mut().skip(1).flat_map(|entry| &mut entry.commands) {
            let by = holdfast_ledger::command::Sender::Caller("acme".parse().unwrap());
            *command = command.clone().sent_by(Some(&by));
        }
        assert_eq!(details(&story), Vec::<String>::new());
    }

    #[test]
    fn an_acknowledged_command_that_was_lost_is_found() {
        let mut story = Story::with_one_reservation();
        story.entries.pop();
        assert!(details(&story)[0].contains("the order ends at"));
    }

    #[test]
    fn an_acknowledged_command_that_another_replaced_is_found() {
        let mut story = Story::with_one_reservation();
        story.entries.pop();
        story.append(vec![Command::Tick]);
        assert!(details(&story)[0].contains("another command has its revision"));
    }

    #[test]
    fn an_answer_that_differs_in_one_fact_is_found() {
        let mut story = Story::with_one_reservation();
        let last = story.operations.last_mut().unwrap();
        fixture::receipt_mut(last).expires_at_ms += 1;
        assert!(details(&story)[0].contains("replay gives"));
    }

    #[test]
    fn a_success_that_should_have_been_a_refusal_is_found() {
        let mut story = Story::with_one_reservation();
        let last = story.operations.last_mut().unwrap();
        (last.outcome, last.answered) = (Outcome::Rejected, None);
        assert!(details(&story)[0].contains("replay gives"));
    }

    #[test]
    fn a_read_of_another_moment_is_found() {
        let mut story = Story::with_one_reservation();
        story.read_as_it_is();
        assert_eq!(details(&story), Vec::<String>::new());
        let reserved = story.operations[1].answered.clone();
        story.operations.last_mut().unwrap().answered = reserved;
        assert_eq!(details(&story).len(), 1);
    }

    #[test]
    fn a_book_that_went_another_way_is_found() {
        let mut story = Story::with_one_reservation();
        story.entries[1].digest ^= 1;
        assert!(details(&story)[0].contains("digest"));
    }

    #[test]
    fn a_gap_is_not_a_pass() {
        let mut story = Story::with_one_reservation();
        story.entries.remove(1);
        let (replayed, findings) = check(&story.operations, &story.applied());
        assert!(replayed.is_none());
        assert_eq!(findings[0].severity, crate::check::Severity::Inconclusive);
    }

    /// A reserve over the plan's limit, refused after the last entry.
    fn refused_from_applied_state(story: &mut Story) {
        let mut operation = story.operations[1].clone();
        let Call::Reserve { amounts, .. } = &mut operation.call else { panic!() };
        amounts.insert("tokens".to_owned(), u64::MAX);
        operation.id = fixture::id(99).to_string();
        operation.outcome = Outcome::Rejected;
        operation.revision = Some(story.book().revision());
        let command = command_of(&operation.id, &operation.call, 1).unwrap();
        let Some(holdfast_client::Command::Reserve(reserve)) = command else { panic!() };
        let at_ms = story.book().clock_ms() + 5;
        let refusal = story.book().preview(&reserve, at_ms).unwrap();
        let failure = Failure::from(&refusal).unlogged_at(at_ms);
        operation.answered = Some(Answered::Refused(RefusalFacts::from(&failure)));
        story.operations.push(operation);
    }

    #[test]
    fn a_refusal_from_applied_state_is_what_the_book_says_there() {
        let mut story = Story::with_one_reservation();
        refused_from_applied_state(&mut story);
        assert_eq!(details(&story), Vec::<String>::new());
        let last = story.operations.last_mut().unwrap();
        let Some(Answered::Refused(refused)) = &mut last.answered else { panic!() };
        refused.reason = "REJECTED_DEBT".to_owned();
        assert!(details(&story)[0].contains("replay gives"));
    }

    #[test]
    fn a_refusal_of_what_the_book_admits_is_found() {
        let mut story = Story::with_one_reservation();
        refused_from_applied_state(&mut story);
        let last = story.operations.last_mut().unwrap();
        let Call::Reserve { amounts, .. } = &mut last.call else { panic!() };
        amounts.insert("tokens".to_owned(), 1);
        assert!(details(&story)[0].contains("replay gives None"));
    }

    #[test]
    fn a_refusal_that_names_no_instant_has_to_stand_in_the_log() {
        let mut story = Story::with_one_reservation();
        refused_from_applied_state(&mut story);
        let last = story.operations.last_mut().unwrap();
        let Some(Answered::Refused(refused)) = &mut last.answered else { panic!() };
        refused.unlogged_at_ms = None;
        assert!(details(&story)[0].contains("refused by the log"));
    }
}
