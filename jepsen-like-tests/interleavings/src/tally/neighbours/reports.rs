//! Predicts the answers to reports, which book usage without a reservation. Each report is booked once and in full,
//! like the settlement of a reservation that held nothing.

use holdfast_ledger::answer::{Answer, Refusal, State};
use holdfast_ledger::command::Report;
use holdfast_ledger::record::Lane;
use holdfast_ledger::{Amounts, ReservationId, Unit};

use super::Ceiling;
use crate::found::Kind;
use crate::subject::{Dimension, Subject};
use crate::tally::admissions::has_no_accounts;
use crate::tally::labels::{ValuesVerdict, find_too_many_refusal};
use crate::tally::{TalliedReservation, Tally, receipt, refusal};

impl Tally {
    pub(in crate::tally) fn on_report(
        &mut self,
        report: &Report,
        by_gateway: bool,
        answer: &Answer,
        revision: u64,
    ) {
        let id = report.id;
        let request = &report.request;
        if let Some(existing_id) = self.find_known(id, &request.tenant, report.key.as_ref()) {
            return self.judge_repeated_report(report, existing_id, answer);
        }

        // The report is new. Check the reasons to refuse it: its id, the ceiling on rows, and its labels.
        let (Some(subject), Some(facts)) = (Subject::of_request(request), self.plan.clone()) else { return };
        if let Some(expected) = self.refusal_of_id(id) {
            if refusal(answer) != Some(&expected) {
                // The ledger may have booked and forgotten a report that is too old.
                self.report_unexpected(Kind::DoubleSettle, "report", id, answer, &format!("{expected:?}"));
            }
            return;
        }
        if self.judge_ceilings(&[Ceiling::Remembered], id, subject.index(Dimension::Tenant), answer) {
            return;
        }
        let Some(route) = facts.route_of(&subject) else { return };
        let is_enforced = route.rollout.enforces(&subject);
        let Some(subject) =
            self.subject_of(request).filter(|subject| !is_enforced || self.is_complete(subject))
        else {
            self.count_bad_labels(request);
            return self.expect_invalid_change(report, answer);
        };
        let lane = if is_enforced { Lane::Enforced } else { Lane::Shadow };
        let (held, used) = compute_held_and_used(&request.amounts);

        // If the tenant has too many values of a label, the enforced lane refuses the report. The shadow lane (a dry
        // run) accepts it without legs.
        let too_many_values = find_too_many_refusal(refusal(answer));
        let mut on_legs = held;
        if let Some(refusal) = too_many_values
            && is_enforced
        {
            return self
                .judge_values(&self.find_lineages(&subject, lane, &held), ValuesVerdict::Refused(refusal));
        }
        if receipt(answer).is_some_and(has_no_accounts) && !is_enforced {
            self.judge_values(&self.find_lineages(&subject, lane, &held), ValuesVerdict::TooManyInShadow);
            on_legs = Amounts::NONE;
        }

        // Book it as a started reservation that is settled at once.
        let life = TalliedReservation {
            key: report.key.clone(),
            legs: self.hold(&subject, lane, &on_legs),
            state: State::Started,
            operation: Some(id.to_string()),
            by_gateway,
            ..TalliedReservation::new(&subject, lane, facts, report.digest(), held, revision)
        };
        self.admit(id, life);
        self.protections.reports += 1;
        self.settle_known(id, used, false, answer, revision);
    }

    /// Checks the answer for a known id or key: the first receipt, or a conflict.
    fn judge_repeated_report(&mut self, report: &Report, existing_id: ReservationId, answer: &Answer) {
        self.protections.reports_repeated += 1;
        let is_correct = match self.life(existing_id) {
            None => refusal(answer) == Some(&Refusal::WrongState { state: State::Released }),
            Some(life) if life.digest == report.digest() && life.sent.named == self.sent.named => {
                receipt(answer).is_some_and(|receipt| {
                    (receipt.id, receipt.ended_revision) == (existing_id, life.ended_revision)
                })
            }
            Some(_) => matches!(refusal(answer), Some(Refusal::Conflict { .. })),
        };
        if !is_correct {
            self.report_unexpected(
                Kind::DoubleSettle,
                "report",
                report.id,
                answer,
                &format!("a repeat of {existing_id}"),
            );
        }
    }
}

/// A report holds 0 of each unit that it uses. By default it counts as one request.
fn compute_held_and_used(reported: &Amounts) -> (Amounts, Amounts) {
    let mut held = Amounts::NONE;
    let mut used = Amounts::NONE;
    for (unit, default) in [(Unit::Requests, 1), (Unit::Tokens, 0), (Unit::Micros, 0)] {
        let amount = Some(reported.get(unit).unwrap_or(default)).filter(|amount| *amount > 0);
        used.set(unit, amount);
        held.set(unit, amount.map(|_| 0));
    }
    (held, used)
}
