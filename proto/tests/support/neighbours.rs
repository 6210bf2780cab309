//! Random values of senders, reports and disputed usage.

use holdfast_ledger::command::{Report, Request, Sender};
use holdfast_ledger::dispute::{
    Dispute, DisputeEvent, DisputeStep, DisputedLeg, Excess, ResolveDispute, Verdict,
};
use holdfast_ledger::event::{Act, EventKind, SubjectAct};
use holdfast_ledger::{Amounts, Command, Unit};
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
        Command::Report(Box::new(Report { id: self.id(), request, key: self.maybe(Random::name) }))
    }

    fn act(&mut self) -> Box<Act> {
        Box::new(Act { kind: self.text(), actor: self.name(), what: self.text() })
    }

    pub fn neighbours_command(&mut self) -> Command {
        match self.0.random_range(0..5) {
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
        if self.flip() {
            return EventKind::SubjectActed(Box::new(SubjectAct {
                act: *self.act(),
                reason: self.text(),
                tenant: self.flip().then_some(tenant),
                user,
                labels: self.labels(),
                reservation: self.flip().then_some(id),
                amounts: self.amounts(),
            }));
        }
        let step = self.one_of(&[DisputeStep::Opened, DisputeStep::Confirmed, DisputeStep::Voided]);
        let (amounts, actor, reason) = (self.amounts(), self.maybe(Random::name), self.text());
        EventKind::Dispute(Box::new(DisputeEvent { step, id, tenant, user, route, amounts, actor, reason }))
    }
}
