//! Checks how the ledger protects callers and tenants (*neighbours*) from each other. A caller cannot change a
//! reservation that a gateway runs. Reports are booked once, implausible usage is disputed, and each tenant gets only a
//! share of the ledger's memory.

mod breaches;
mod ceilings;
mod disputes;
mod reports;
mod reversals;

use holdfast_ledger::answer::{Answer, Reason, Refusal};
use holdfast_ledger::command::{Command, Request, Reserve, Sender};
use holdfast_ledger::record::Lane;
use holdfast_ledger::{Book, ReservationId};

pub(super) use ceilings::Ceiling;
pub(super) use disputes::Dispute;

use super::refusals::Decision;
use super::{Tally, refusal};
use crate::found::{Found, Kind};
use crate::plans::TENANTS;
use crate::subject::{Dimension, Subject};

/// How often the ledger has applied each of these rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Protections {
    /// Commands of callers on what a gateway runs.
    pub meddled: u64,
    /// Reports that were booked.
    pub reports: u64,
    /// Reports that came again, under their id or their key.
    pub reports_repeated: u64,
    /// Bookings past a maximum of the plan.
    pub breaches: u64,
    /// Freezes that operators lifted.
    pub unfrozen: u64,
    /// Bookings with an excess on a shared limit.
    pub disputed: u64,
    /// Disputes that operators confirmed.
    pub confirmed: u64,
    /// Disputes that operators voided.
    pub voided: u64,
    /// Reversals that were booked.
    pub reversals: u64,
    /// Reversals that came again.
    pub reversals_repeated: u64,
    /// Reversals that voided a dispute.
    pub reversed_in_dispute: u64,
    /// Reversals of more than was left.
    pub reversed_too_much: u64,
    /// Commands that were refused at a ceiling, or at their tenant's share of it.
    pub at_ceiling: u64,
    /// Reservations with unknown usage whose slots returned.
    pub slots_returned: u64,
    /// Reservations with unknown usage that were settled as held.
    pub settled_as_held: u64,
}

impl Protections {
    /// Adds the counts of another world.
    pub fn add(&mut self, other: &Protections) {
        self.meddled += other.meddled;
        self.reports += other.reports;
        self.reports_repeated += other.reports_repeated;
        self.breaches += other.breaches;
        self.unfrozen += other.unfrozen;
        self.disputed += other.disputed;
        self.confirmed += other.confirmed;
        self.voided += other.voided;
        self.reversals += other.reversals;
        self.reversals_repeated += other.reversals_repeated;
        self.reversed_in_dispute += other.reversed_in_dispute;
        self.reversed_too_much += other.reversed_too_much;
        self.at_ceiling += other.at_ceiling;
        self.slots_returned += other.slots_returned;
        self.settled_as_held += other.settled_as_held;
    }
}

impl Tally {
    /// Checks a command that has a sender.
    pub(super) fn on_sent(&mut self, by: &Sender, command: &Command, answer: &Answer, revision: u64) {
        let is_gateways = |id: &ReservationId| self.find_remembered(*id).is_some() && self.is_gateways(*id);
        match (by, command, command.reservation().filter(is_gateways)) {
            (Sender::Gateway, Command::Reserve(reserve), _) => {
                self.on_reserve(reserve, true, answer, revision)
            }
            (Sender::Gateway, Command::Report(report), _) => self.on_report(report, true, answer, revision),
            (Sender::Caller(_), _, Some(id)) => {
                self.protections.meddled += 1;
                if refusal(answer) != Some(&Refusal::RunByGateway) {
                    self.report_violation(Kind::CallerChanged, || {
                        format!("a gateway runs {id}, but a caller's {command:?} gets {answer:?}")
                    });
                }
            }
            (Sender::Caller(tenant), Command::Release(release), None) => {
                let tenant = TENANTS.iter().position(|name| *name == tenant.as_str());
                self.on_release(release, tenant, answer, revision);
            }
            _ => self.observe(command, answer, revision),
        }
    }

    /// Whether a gateway has made a reservation for a request that it runs itself.
    pub fn is_gateways(&self, id: ReservationId) -> bool {
        self.life(id).is_some_and(|life| life.by_gateway)
    }

    /// The reservations that gateways have made and that can still change.
    pub fn run_by_gateways(&self) -> impl Iterator<Item = (ReservationId, usize)> {
        self.known.iter().filter_map(|(id, known)| {
            let life = known.life.as_ref().filter(|life| life.by_gateway)?;
            (life.state.is_open() || life.estimate == super::Estimate::Open).then_some((*id, life.tenant()?))
        })
    }

    /// Checks that a breach or a dispute of one subject does not make the ledger refuse its neighbours. `book` must be
    /// at the tally's revision. The check uses previews, because a simulation ends at its first violation, before a
    /// neighbour could send a real request.
    pub fn ask_for_neighbours(&mut self, book: &Book) -> Option<Found> {
        std::mem::take(&mut self.past_bounds).into_iter().find_map(|culprit| {
            // A neighbour differs from the culprit in one value.
            [Dimension::Tenant, Dimension::User, Dimension::Model, Dimension::Key].into_iter().find_map(
                |dimension| {
                    let values = dimension.values();
                    let other = values[(culprit.index(dimension)? + 1) % values.len()];
                    let neighbour = culprit.clone().with(dimension, Some(other));
                    let wrong_refusal = self.find_wrong_refusal(book, &neighbour)?;
                    let detail = format!(
                        "{neighbour:?} is refused since {culprit:?} went past its bounds: {wrong_refusal}"
                    );
                    Some(Found::new(Kind::Neighbour, detail))
                },
            )
        })
    }

    /// Previews the smallest request of a subject. Returns the ledger's refusal as text if the tally sees no reason for
    /// it.
    fn find_wrong_refusal(&self, book: &Book, subject: &Subject) -> Option<String> {
        let request = Request { labels: subject.sent_labels(), ..subject.request()? };
        let subject = &self.subject_with(&request, &request.labels)?;
        // No world uses this id.
        let id = ReservationId::from_parts(self.clock_ms, 0);
        let request_digest = request.digest();
        let reserve = Reserve::new(id, request_digest, request);
        let rejection = book.preview(&reserve, self.clock_ms)?.rejection()?.clone();
        let is_named = |(index, _): &(_, Reason)| self.lineages.at(*index).limit == rejection.limit.as_str();
        let has_reason = match self.decide(&reserve, subject, Lane::Enforced, reserve.request.amounts_asked())
        {
            Decision::Frozen => true,
            Decision::Refused(refusals) => {
                rejection.reason != Reason::Frozen && refusals.iter().any(is_named)
            }
            Decision::Admitted(..) | Decision::Undecided => false,
        };
        (!has_reason).then(|| format!("{rejection:?}"))
    }
}
