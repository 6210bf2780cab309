//! Runs a script on four sides: the book, a twin that is snapshotted and restored, a follower that builds no answers, and the
//! model.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use holdfast_ledger::command::{Command, EntryHeader, EpochBounds};
use holdfast_ledger::event::EventKind;
use holdfast_ledger::plan::Calendar;
use holdfast_ledger::record::Lane;
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::shadow::{ShadowDecision, Undecided};
use holdfast_ledger::{Answer, Book, QuotaLine, Refusal, ReservationId};

use crate::compare::{
    compare_answer, compare_drains, compare_freezes, compare_quotas, compare_shadow, compare_statements,
    sketch_of,
};
use crate::epochs::{BEGIN_MS, bounds_until};
use crate::naive::Model;
use crate::reverse::recorded::Bookings;
use crate::script::{Act, Script, Step};
use crate::subject::Key;
use crate::traffic::compare_traffic;
use crate::usage_record::UsageRecord;

/// A difference between book and model.
#[derive(Clone, Debug)]
pub struct Difference {
    /// The step after which it was found.
    pub step: usize,
    pub text: String,
}

/// The result of a run without a difference.
pub struct Outcome {
    pub model: Model,
    pub book: Book,
    /// The book's answers, step by step, without steps that gave no command.
    pub answers: Vec<Answer>,
}

/// Changes an answer of the book, to test that the comparison notices it.
pub type Tamper = fn(step: usize, answer: &mut Answer);

/// Runs a whole script. A panic of the book is a difference too.
pub fn run(script: &Script, tamper: Option<Tamper>) -> Result<Outcome, Difference> {
    run_without(script, tamper, &BTreeSet::new())
}

/// Like `run`, with ticks in place of all commands on the reservations in `left_out`.
pub fn run_without(
    script: &Script,
    tamper: Option<Tamper>,
    left_out: &BTreeSet<ReservationId>,
) -> Result<Outcome, Difference> {
    let mut at = 0;
    let ran = catch_unwind(AssertUnwindSafe(|| {
        let mut run = Run::new(script, tamper);
        run.left_out = left_out.clone();
        let mut from = 0;
        while from < script.steps.len() {
            at = from;
            let mut to = from + 1;
            while script.steps.get(to).is_some_and(|step| step.joins) {
                to += 1;
            }
            run.entry(&script.steps[from..to], from)?;
            from = to;
        }
        run.model.check_windows().map_err(|text| Difference { step: at, text })?;
        run.model.check_undos().map_err(|text| Difference { step: at, text })?;
        Ok(Outcome { model: run.model, book: run.book, answers: run.answers })
    }));
    ran.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Err(Difference { step: at, text: format!("panic: {}", text.unwrap_or_default()) })
    })
}

struct Run<'s> {
    script: &'s Script,
    tamper: Option<Tamper>,
    left_out: BTreeSet<ReservationId>,
    book: Book,
    twin: Book,
    follower: Book,
    /// Shows the displaced values within an entry. Such a snapshot spoils the digest, so no other book can do that.
    observer: Book,
    model: Model,
    answers: Vec<Answer>,
    record: UsageRecord,
    bookings: Bookings,
    index: u64,
    stamp_ms: u64,
}

impl<'s> Run<'s> {
    fn new(script: &'s Script, tamper: Option<Tamper>) -> Self {
        let (book, twin, follower) = (Book::new(), Book::new(), Book::new());
        let (model, answers) = (Model::default(), Vec::new());
        let (left_out, index, stamp_ms) = (BTreeSet::new(), 0, BEGIN_MS);
        Run {
            script,
            tamper,
            left_out,
            book,
            twin,
            follower,
            observer: Book::new(),
            model,
            answers,
            record: UsageRecord::default(),
            bookings: Bookings::default(),
            index,
            stamp_ms,
        }
    }

    fn entry(&mut self, steps: &[Step], first: usize) -> Result<(), Difference> {
        self.stamp_ms = self.stamp_ms.saturating_add_signed(steps[0].after_ms);
        self.index += 1;
        let plan = self.model.plan().cloned();
        let about = |command: &Command| match command {
            Command::ResolveDispute(resolve) => Some(resolve.id),
            Command::Reverse(reverse) => Some(reverse.booking.id),
            other => other.reservation(),
        };
        let wanted = |command: Command| match about(&command) {
            Some(id) if self.left_out.contains(&id) => Command::Tick,
            _ => self.with_booking(command),
        };
        let command = |step: &Step| self.script.command(&step.act, plan.as_deref()).map(wanted);
        let commands: Vec<Option<Command>> = steps.iter().map(command).collect();
        let header = EntryHeader {
            index: self.index,
            term: 1,
            stamp_ms: self.stamp_ms,
            epoch_bounds: self.bounds(commands.iter().flatten()),
            rules_version: (self.index == 1).then_some(RULES_VERSION_MAX),
        };
        let difference = |at: usize, text: String| Difference { step: first + at, text };
        // A preview does not have the epoch bounds or the rules version that come with the entry.
        let is_plain = header.epoch_bounds.is_empty() && header.rules_version.is_none();
        let preview = if is_plain { self.preview(commands[0].as_ref()) } else { None };
        self.book.begin_entry(&header);
        self.twin.begin_entry(&header);
        self.observer.begin_entry(&header);
        self.model.begin_entry(self.stamp_ms);
        for (at, command) in commands.iter().enumerate() {
            let Some(command) = command else { continue };
            let mut answer = self.book.apply(command);
            if self.twin.apply(command) != answer {
                return Err(difference(at, format!("a restored book answers otherwise than {answer:#?}")));
            }
            if let (0, Some(previewed)) = (at, &preview) {
                check_preview(previewed.as_ref().map(|(refusal, _)| refusal), &answer)
                    .map_err(|text| difference(at, text))?;
                // A threshold that is told first arms the event, which a preview does not know.
                let own = self.book.events_from(0).filter(|event| event.revision == self.book.revision());
                let mut told = own.filter_map(|event| match event.kind {
                    EventKind::Crossed { percent, .. } => Some(percent),
                    _ => None,
                });
                if told.next() == Some(holdfast_ledger::event::REFUSING)
                    && !matches!(previewed, Some((_, true)))
                {
                    return Err(difference(
                        at,
                        "a leader would have kept this refusal and its event out of the log".to_owned(),
                    ));
                }
            }
            if let Some(tamper) = self.tamper {
                tamper(first + at, &mut answer);
            }
            self.model.book_is_full = is_full(&answer);
            let verdict = self.model.apply(command);
            compare_answer(&answer, &verdict, &self.model).map_err(|text| difference(at, text))?;
            self.observer.apply(command);
            if self.model.values.len() > 1 {
                let displaced = list_displaced_values(&mut self.observer);
                self.model.follow_displaced_values(&displaced).map_err(|text| difference(at, text))?;
            }
            self.answers.push(answer);
            if self.book.revision() != self.model.revision {
                return Err(difference(
                    at,
                    format!("revision {} after {}", self.book.revision(), self.model.revision),
                ));
            }
        }
        self.book.end_entry();
        self.twin.end_entry();
        self.observer.end_entry();
        self.observer.drain_effects();
        let commands: Vec<Command> = commands.into_iter().flatten().collect();
        self.follower.apply_entry_quietly(&header, &commands);
        let effects = self.book.drain_effects();
        if self.follower.drain_effects() != effects {
            return Err(difference(0, "a book that builds no answers has other effects".to_owned()));
        }
        if self.follower.rows() != self.book.rows() || self.twin.rows() != self.book.rows() {
            return Err(difference(0, "a follower or a restored book has other rows".to_owned()));
        }
        self.record.take(&mut self.book).map_err(|text| difference(0, text))?;
        self.bookings.take(&self.book);
        if steps.iter().any(|step| step.restores) {
            self.restore().map_err(|text| difference(0, text))?;
        }
        self.check(steps).map_err(|text| difference(steps.len() - 1, text))
    }

    /// Gives a reversal its booking, as it is before the entry. So the commands before it in the entry overtake it.
    fn with_booking(&self, command: Command) -> Command {
        let Command::Reverse(mut reverse) = command else { return command };
        let Some(booking) = self.bookings.read(&self.book, reverse.booking.id, 200_000) else {
            return Command::Tick;
        };
        reverse.booking = booking;
        Command::Reverse(reverse)
    }

    /// The preview of a reserve, if it must agree with the answer: that is, if no timer is due before the entry.
    fn preview(&self, command: Option<&Command>) -> Option<Option<(Refusal, bool)>> {
        let command = command?;
        let Command::Reserve(reserve) = command else { return None };
        let due = self.book.next_timer_ms().is_some_and(|due| due <= self.stamp_ms);
        let known = self.book.reservation(reserve.id, self.stamp_ms).is_some();
        (!due && !known).then(|| self.book.preview_command(command, self.stamp_ms))
    }

    /// The bounds that a leader would add, for the calendars in force and for those of plans in the entry.
    fn bounds<'c>(&self, commands: impl Iterator<Item = &'c Command>) -> Vec<EpochBounds> {
        let now = self.stamp_ms.max(self.book.clock_ms());
        let wants = |known: &Option<u64>| known.is_none_or(|until| until < now + 300_000);
        let mut bounds: Vec<_> = self
            .book
            .calendars()
            .filter(|(_, known)| wants(known))
            .map(|(calendar, known)| bounds_until(&calendar, known, now))
            .collect();
        for command in commands {
            let plan = match command {
                Command::PublishPlan(publish) => Some(&publish.plan),
                // A leader sends these bounds in its next entry, but the quotas are compared before that.
                Command::RollBack(back) => {
                    self.model.eras.iter().find(|era| era.generation == back.to).map(|era| &era.plan)
                }
                _ => None,
            };
            if let Some(plan) = plan {
                let calendars = plan.calendars();
                let wanted =
                    calendars.iter().filter(|calendar: &&Arc<Calendar>| calendar.period.wants_bounds());
                bounds.extend(wanted.map(|calendar| bounds_until(calendar, None, now)));
            }
        }
        bounds
    }

    /// Replaces the twin by one restored from its snapshot.
    fn restore(&mut self) -> Result<(), String> {
        let snapshot = self.twin.snapshot();
        let restored = Book::restore(snapshot.records()).map_err(|error| format!("restore: {error}"))?;
        if restored.digest() != self.twin.digest() {
            return Err("a restored book has another digest".to_owned());
        }
        self.twin = restored;
        Ok(())
    }

    /// Compares everything after an entry.
    fn check(&mut self, steps: &[Step]) -> Result<(), String> {
        if self.follower.digest() != self.book.digest() {
            return Err("a book that builds no answers has another digest".to_owned());
        }
        if self.book.digest() != self.twin.digest() {
            return Err("book and restored twin have different digests".to_owned());
        }
        let report = self.book.audit();
        if !report.ok || report.digest != self.book.digest() {
            let violations: Vec<_> = report.violations.iter().map(ToString::to_string).collect();
            return Err(format!("audit: {violations:#?}"));
        }
        if self.book.clock_ms() != self.model.clock_ms || self.book.generation() != self.model.generation() {
            return Err(format!(
                "the book's clock is {}, the model's {}",
                self.book.clock_ms(),
                self.model.clock_ms
            ));
        }
        self.model.check_equation()?;
        compare_shadow(&self.book, &self.model)?;
        compare_traffic(&self.record, &self.model)?;
        let now = self.book.clock_ms();
        for at_ms in [now, now + 9_000] {
            compare_drains(&self.book, &self.model, at_ms)?;
        }
        compare_freezes(&self.book, &self.model)?;
        for at_ms in [now, now + 4_321, now + 150_000] {
            compare_quotas(&self.book, &self.model, at_ms)?;
        }
        for at_ms in [now, now + 150_000] {
            compare_statements(&self.book, &self.record, &mut self.model, at_ms)?;
        }
        for step in steps {
            if let Act::Reserve { id, .. }
            | Act::Start { id, .. }
            | Act::Settle { id, .. }
            | Act::Correct { id, .. }
            | Act::Lower { id, .. }
            | Act::Resolve { id, .. }
            | Act::Report { id, .. }
            | Act::Release { id } = step.act
            {
                for at_ms in [now, now + 9_000] {
                    self.compare_reservation(id.ulid(), at_ms)?;
                }
            }
        }
        Ok(())
    }

    fn compare_reservation(&self, id: ReservationId, at_ms: u64) -> Result<(), String> {
        let found = self.book.reservation(id, at_ms).map(|receipt| sketch_of(&receipt));
        let wanted = self.model.reservation(id, at_ms);
        match (&found, &wanted) {
            (Some(found), Some(wanted)) if found.state == wanted.state && found.legs == wanted.legs => Ok(()),
            (None, None) => Ok(()),
            _ => Err(format!("at {at_ms} the book has {id} as {found:#?}\nand the model as {wanted:#?}")),
        }
    }
}

fn list_displaced_values(book: &mut Book) -> Vec<holdfast_ledger::labels::LiveValue> {
    let snapshot = book.snapshot();
    let displaced = snapshot.records().filter_map(|record| match record {
        holdfast_ledger::record::Record::Value(_, value) if value.used_ms == 0 => Some(value),
        _ => None,
    });
    displaced.collect()
}

/// Whether the book has found too many values of a label, in either lane.
fn is_full(answer: &Answer) -> bool {
    match answer {
        Answer::Reservation(receipt) => {
            receipt.shadow.as_deref() == Some(&ShadowDecision::Undecided(Undecided::AccountsMax))
        }
        other => matches!(other, Answer::Refused(Refusal::TooManyValues { .. })),
    }
}

/// Checks that the shadow lane does not influence the enforced one: without it, the script gives the same answers, quotas and
/// events. Returns how many reservations the shadow lane had.
pub fn shadow_leaves_no_trace(script: &Script) -> Result<usize, Difference> {
    leaves_no_trace(script, Lane::Shadow)
}

/// Like `shadow_leaves_no_trace`, for any lane. The enforced lane does leave a trace.
pub fn leaves_no_trace(script: &Script, lane: Lane) -> Result<usize, Difference> {
    // Keys are removed, because a key belongs to the first reservation made with it, in either lane.
    let script = &without_keys(script);
    let Outcome { answers: whole, book: with, .. } = run(script, None)?;
    let in_lane = |answer: &Answer| match answer {
        Answer::Reservation(receipt) => (receipt.lane() == lane).then_some(receipt.id),
        _ => None,
    };
    let left_out: BTreeSet<ReservationId> = whole.iter().filter_map(in_lane).collect();
    let Outcome { answers: alone, book: without, .. } = run_without(script, None, &left_out)?;
    for (step, (whole, alone)) in whole.iter().zip(&alone).enumerate() {
        if whole != alone && !matches!(alone, Answer::Ticked { .. }) {
            let text = format!("with the lane: {whole:#?}\nand without: {alone:#?}");
            return Err(Difference { step, text });
        }
    }
    let last = |text: String| Difference { step: script.steps.len() - 1, text };
    let (quotas, quotas_alone) = (enforced_quotas(&with), enforced_quotas(&without));
    if quotas != quotas_alone {
        return Err(last(format!("with the lane: {quotas:#?}\nand without: {quotas_alone:#?}")));
    }
    let (told, told_alone) = (enforced_events(&with, &left_out), enforced_events(&without, &left_out));
    if told != told_alone {
        return Err(last(format!("with the lane: {told:#?}\nand without: {told_alone:#?}")));
    }
    Ok(left_out.len())
}

fn without_keys(script: &Script) -> Script {
    let mut script = script.clone();
    for step in &mut script.steps {
        if let Act::Reserve { key, .. } = &mut step.act {
            *key = None;
        }
    }
    script
}

fn enforced_quotas(book: &Book) -> Vec<QuotaLine> {
    let at_ms = book.clock_ms() + 4_321;
    let mut quotas = book.quota_global(Lane::Enforced, at_ms);
    for tenant in ["t0", "t1"].map(|tenant| tenant.parse().unwrap()) {
        for user in [None, Some("u0"), Some("u1")] {
            let user = user.map(|user| user.parse().unwrap());
            quotas.extend(book.quota(&tenant, user.as_ref(), at_ms));
        }
    }
    quotas
}

/// The events of the enforced lane with their times. Without their numbers, which count the events of both lanes.
fn enforced_events(book: &Book, left_out: &BTreeSet<ReservationId>) -> Vec<(u64, u64, EventKind)> {
    let is_enforced = |kind: &EventKind| match kind {
        EventKind::Crossed { lineage, .. }
        | EventKind::Indebted { lineage, .. }
        | EventKind::Repaid { lineage }
        | EventKind::BoostEnded { lineage, .. }
        | EventKind::Forgiven { lineage, .. } => Key::from(&**lineage).lane == Lane::Enforced,
        EventKind::Breached { lane, .. } => *lane == Lane::Enforced,
        EventKind::UnknownResolved { reservation, .. } => !left_out.contains(reservation),
        EventKind::Acted(act) => !left_out.iter().any(|id| act.what.contains(&id.to_string())),
        _ => true,
    };
    let enforced = book.events_from(0).filter(|event| is_enforced(&event.kind));
    enforced.map(|event| (event.at_ms, event.revision, event.kind.clone())).collect()
}

fn check_preview(previewed: Option<&Refusal>, answer: &Answer) -> Result<(), String> {
    let refused = match answer {
        // A preview looks at no ceiling.
        Answer::Refused(Refusal::TooManyValues { .. }) => None,
        Answer::Refused(refusal) => Some(refusal),
        _ => None,
    };
    if previewed == refused {
        return Ok(());
    }
    Err(format!("the preview says {previewed:#?}\nand the entry {answer:#?}"))
}
