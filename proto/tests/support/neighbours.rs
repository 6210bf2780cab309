//! Random values of senders, reports and disputed usage.

use holdfast_ledger::command::{Report, Request, Sender};
use holdfast_ledger::dispute::{
    Dispute, DisputeEvent, DisputeStep, DisputedLeg, Excess, ResolveDispute, Verdict,
};
use holdfast_ledger::event::{Act, EventKind};
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::record::{Lane, LineageKey};
use holdfast_ledger::registry::{EntryKey, EntryRow, EntryValue, WriteEntry, WriteId};
use holdfast_ledger::usage::Who;
use holdfast_ledger::usage::reversal::{OpenEnds, Part, Recorded, RecordedLeg, Reverse, ReversedBooking};
use holdfast_ledger::{AdjustmentId, Amounts, Command, Details, Unit};
use holdfast_proto::usage::details;
use holdfast_proto::v1;
use rand::RngExt;

use super::Random;

impl Random {
    pub fn sender(&mut self) -> Sender {
        self.maybe(Random::name).map_or(Sender::Gateway, Sender::Caller)
    }

    fn report(&mut self) -> Command {
        let mut amounts = self.amounts();
        amounts.set(Unit::Slots, None);
        let request = Request { amounts, minimum: Amounts::NONE, hold_ttl_ms: None, ..self.request() };
        Command::Report(Box::new(Report { key: self.maybe(Random::name), ..Report::new(self.id(), request) }))
    }

    fn act(&mut self) -> Box<Act> {
        Box::new(Act { kind: self.text(), actor: self.name(), what: self.text() })
    }

    pub fn entry_row(&mut self) -> EntryRow {
        let write = |it: &mut Random| WriteId { id: it.wide(), deadline_ms: it.number() };
        EntryRow {
            key: EntryKey {
                space: self.text().into(),
                tenant: self.maybe(Random::name),
                name: self.text().into(),
            },
            version: self.number(),
            value: self.maybe(|it| EntryValue {
                bytes: it.text().as_bytes().into(),
                ends_at_ms: it.maybe(Random::number),
            }),
            last: write(self),
            creations: Vec::from_iter(self.maybe(write)),
        }
    }

    pub fn neighbours_command(&mut self) -> Command {
        match self.0.random_range(0..8) {
            7 => {
                let EntryRow { key, value, last: write, .. } = self.entry_row();
                let (expected, event) = (self.maybe(Random::number), self.maybe(|it| *it.act()));
                Command::WriteEntry(Box::new(WriteEntry {
                    key,
                    expected,
                    value,
                    write,
                    by_operator: self.flip(),
                    event,
                }))
            }
            5 => self.report().sent_by(Some(&Sender::Operator(self.name()))),
            6 => Command::Reverse(Box::new(self.reverse())),
            0 => self.report().sent_by(self.maybe(Random::sender).as_ref()),
            1 => self.batched().sent_by(Some(&self.sender())),
            2 => self.labels_command(),
            3 => Command::RecordAct(self.act()),
            _ => Command::ResolveDispute(ResolveDispute {
                id: self.id(),
                verdict: self
                    .maybe(Random::number)
                    .map_or(Verdict::Void, |bookings| Verdict::Confirm { bookings }),
                actor: self.name(),
                reason: format!("because {}", self.text()),
            }),
        }
    }

    fn reverse(&mut self) -> Reverse {
        let lane = self.one_of(&[Lane::Enforced, Lane::Shadow]);
        let (tenant, user) = (self.maybe(Random::name), self.maybe(Random::name));
        let (route, model, region) =
            (self.maybe(Random::name), self.maybe(Random::name), self.maybe(Random::name));
        let leg = |random: &mut Random| {
            let (limit, tenant) = (random.name(), Some(random.name()));
            let key = LineageKey { limit, tenant, user: None, route: None, model: None, region: None, lane };
            let lineage = LineageId::new(&key, &random.labels()).into();
            RecordedLeg {
                lineage,
                unit: random.unit(),
                epoch_start_ms: random.number(),
                amount: random.number(),
            }
        };
        let booking = Recorded {
            id: self.id(),
            who: Who { tenant, user, labels: self.labels(), route, model, region },
            lane,
            currency: self.flip().then(|| "USD".to_owned()),
            generation: self.number(),
            ended_at_ms: self.number(),
            cost: self.amounts(),
            legs: self.list(3, leg),
            details_of_part: Details::NONE,
            details_of_rest: details(v1::UsageDetails { status: 200, ..Default::default() }),
            until_ms: self.number(),
            is_reversed: self.flip(),
            open_ends: OpenEnds { is_estimate: self.flip(), is_disputed: self.flip() },
        };
        let (id, reason) = (AdjustmentId(self.id().0), format!("because {}", self.text()));
        Reverse { id, amounts: self.amounts(), actor: self.name(), reason, booking }
    }

    pub fn reversed_booking(&mut self) -> ReversedBooking {
        let part = |random: &mut Random| {
            let [asked, returned, left] = [(); 3].map(|()| random.amounts());
            Part { id: AdjustmentId(random.id().0), asked, returned, left }
        };
        ReversedBooking { id: self.id(), until_ms: self.number(), parts: self.list(3, part) }
    }

    /// Never empty.
    pub fn excess(&mut self) -> Excess {
        Excess { global: self.amounts().with(self.unit(), 1), tenant: self.amounts() }
    }

    pub fn dispute(&mut self) -> Dispute {
        Dispute {
            id: self.id(),
            tenant: self.name(),
            user: self.maybe(Random::name),
            route: self.maybe(Random::name),
            at_ms: self.number(),
            bookings: self.number(),
            is_sum: self.flip(),
            legs: self.list(3, |random| DisputedLeg {
                lineage: random.0.random(),
                account: random.0.random(),
                amount: random.wide(),
            }),
        }
    }

    /// An event of rules version 10 or later.
    pub fn neighbours_event(&mut self) -> EventKind {
        if self.flip() {
            return self.labels_event();
        }
        if self.flip() {
            return EventKind::Acted(self.act());
        }
        let Dispute { id, tenant, user, route, .. } = self.dispute();
        let step = self.one_of(&[DisputeStep::Opened, DisputeStep::Confirmed, DisputeStep::Voided]);
        let (amounts, actor, reason) = (self.amounts(), self.maybe(Random::name), self.text());
        EventKind::Dispute(Box::new(DisputeEvent { step, id, tenant, user, route, amounts, actor, reason }))
    }
}
