//! Predicts admissions with their tier and amounts, and checks refusals.

use holdfast_ledger::answer::{Answer, Reason, Refusal, Rejection, Tier};
use holdfast_ledger::command::Reserve;
use holdfast_ledger::record::Lane;
use holdfast_ledger::{Amounts, ReservationId, Unit};

use super::labels::ValuesVerdict;
use super::news::counts_holds;
use super::{AHEAD_MS, LineageIndex, Tally};
use crate::found::Kind;
use crate::subject::Subject;

/// The expected answer to a reserve with a new id.
pub(super) enum ExpectedAnswer {
    TooOld,
    InFuture,
    Invalid,
    Decided(Lane, Decision),
}

/// The decision of a lane's limits.
pub(super) enum Decision {
    /// Admitted with this tier and these amounts.
    Admitted(Tier, Amounts),
    Frozen,
    /// Refused by these lineages.
    Refused(Vec<(LineageIndex, Reason)>),
    /// Only in the shadow lane: the request would be invalid.
    Undecided,
}

impl Tally {
    /// The lineages of a lane that apply to a request, each with the requested amount.
    pub(super) fn list_requested_amounts<'a>(
        &'a self,
        subject: &'a Subject,
        lane: Lane,
        amounts: &'a Amounts,
    ) -> impl Iterator<Item = (LineageIndex, Option<u64>)> + 'a {
        let list_units = move || {
            self.lineages.of_request(lane, subject).filter_map(move |(index, row)| {
                let limit = self.plan.as_ref()?.limit(row.limit).filter(|limit| limit.takes(subject))?;
                Some((index, limit.unit))
            })
        };
        let rate_hold = self.predict_rate_hold(list_units().map(|(index, _)| index));
        list_units().map(move |(index, unit)| {
            let amount = amounts.get(unit);
            (index, if self.takes_rate_tokens(index) { amount.and(rate_hold) } else { amount })
        })
    }

    pub(super) fn is_frozen(&self, subject: &Subject) -> bool {
        let is_covered = |subject: &Subject| self.frozen.iter().any(|frozen| frozen.covers(subject));
        is_covered(subject) || subject.under_other_name().as_ref().is_some_and(is_covered)
    }

    /// The refusal of a new id that is too old or in the future.
    pub(super) fn refusal_of_id(&self, id: ReservationId) -> Option<Refusal> {
        let floor_ms = self.floor_ms;
        let latest_ms = self.clock_ms + AHEAD_MS;
        if id.time_ms() < floor_ms {
            return Some(Refusal::IdTooOld { floor_ms });
        }
        (id.time_ms() > latest_ms).then_some(Refusal::IdInFuture { latest_ms })
    }

    pub(super) fn expect(&self, reserve: &Reserve) -> ExpectedAnswer {
        match self.refusal_of_id(reserve.id) {
            Some(Refusal::IdTooOld { .. }) => return ExpectedAnswer::TooOld,
            Some(_) => return ExpectedAnswer::InFuture,
            None => {}
        }
        let Some(subject) = self.subject_of(&reserve.request) else { return ExpectedAnswer::Invalid };
        let Some(route) = self.plan.as_ref().and_then(|plan| plan.route_of(&subject)) else {
            return ExpectedAnswer::Invalid;
        };
        let amounts = reserve.request.amounts_asked();
        let exceeds_request =
            |(unit, least): (Unit, u64)| amounts.get(unit).is_none_or(|requested| least > requested);
        if reserve.request.minimum.iter().any(exceeds_request) {
            return ExpectedAnswer::Invalid;
        }
        let tokens = amounts.get(Unit::Tokens);
        let exceeds_reservation_max =
            route.tokens_max.is_some_and(|most| tokens.is_some_and(|tokens| tokens > most));
        let lane = if route.rollout.enforces(&subject) {
            if exceeds_reservation_max || !self.is_complete(&subject) {
                return ExpectedAnswer::Invalid;
            }
            Lane::Enforced
        } else {
            if exceeds_reservation_max {
                return ExpectedAnswer::Decided(Lane::Shadow, Decision::Undecided);
            }
            Lane::Shadow
        };
        ExpectedAnswer::Decided(lane, self.decide(reserve, &subject, lane, amounts))
    }

    pub(super) fn decide(
        &self,
        reserve: &Reserve,
        subject: &Subject,
        lane: Lane,
        requested: Amounts,
    ) -> Decision {
        if self.is_frozen(subject) {
            return Decision::Frozen;
        }
        let mut refusals = Vec::new();
        let least = reserve.request.amounts_least();
        let mut granted = requested;
        for (index, amount) in self.list_requested_amounts(subject, lane, &least) {
            let Some(balance) = &self.lineages.at(index).balance else { continue };
            if let Err(reason) = balance.judge(amount) {
                refusals.push((index, reason));
            }
            // With a minimum, the grant is as much as every limit has.
            let unit = self.unit_at(index);
            if let Some(most) = granted.get(unit)
                && !balance.is_unlimited()
                && !self.takes_rate_tokens(index)
            {
                let available = u64::try_from(balance.available()).unwrap_or(u64::MAX);
                granted.set(unit, Some(most.min(available)));
            }
        }
        if !refusals.is_empty() {
            return Decision::Refused(refusals);
        }
        let tiers = self.list_requested_amounts(subject, lane, &granted).filter_map(|(index, amount)| {
            let balance = self.lineages.at(index).balance.as_ref()?;
            let unit = self.unit_at(index);
            let amount = amount?;
            // A budget of tokens or money counts no holds, and only the least that this request needs.
            let more = if counts_holds(unit) { amount.into() } else { i128::from(least.get(unit)?) };
            Some(balance.find_tier(counts_holds(unit), more))
        });
        Decision::Admitted(tiers.max().unwrap_or(Tier::Normal), granted)
    }

    /// The unit of a lineage's limit under the active plan.
    pub(super) fn unit_at(&self, index: LineageIndex) -> Unit {
        let limit = self.lineages.at(index).limit;
        self.plan.as_ref().map_or(Unit::Requests, |plan| super::lives::unit_of(plan, limit))
    }

    /// Checks the refusal of a reserve with a new id.
    pub(super) fn judge_refusal(&mut self, reserve: &Reserve, answer: &Answer) {
        let expected = self.expect(reserve);
        if let ExpectedAnswer::Invalid = expected {
            self.count_bad_labels(&reserve.request);
        }
        let is_correct = match (answer, &expected) {
            (Answer::Refused(Refusal::IdTooOld { .. }), ExpectedAnswer::TooOld)
            | (Answer::Refused(Refusal::IdInFuture { .. }), ExpectedAnswer::InFuture)
            | (Answer::Refused(Refusal::Invalid { .. }), ExpectedAnswer::Invalid) => true,
            (
                Answer::Refused(too_many @ Refusal::TooManyValues { .. }),
                ExpectedAnswer::Decided(Lane::Enforced, Decision::Admitted(..)),
            ) => {
                return self.judge_values(
                    &self.find_lineages_for(reserve, Lane::Enforced),
                    ValuesVerdict::Refused(too_many),
                );
            }
            (
                Answer::Refused(
                    full_refusal @ (Refusal::Rejected(rejection) | Refusal::RejectedFor { rejection, .. }),
                ),
                ExpectedAnswer::Decided(Lane::Enforced, decision),
            ) => match decision {
                Decision::Refused(refusals) => {
                    self.judge_rejection(reserve, rejection, refusals, Lane::Enforced);
                    self.note_refusals(reserve, refusals);
                    self.names_its_labels(full_refusal, refusals)
                }
                Decision::Frozen => {
                    self.count_frozen(&self.subject_of(&reserve.request).unwrap_or_default());
                    self.is_frozen_by(rejection)
                }
                Decision::Admitted(..) | Decision::Undecided => false,
            },
            _ => false,
        };
        if !is_correct {
            let expected = self.describe_expected_answer(expected);
            let id = reserve.id;
            self.report_violation(Kind::WrongRefusal, || format!("{id}: {answer:?}, expected {expected}"));
        }
    }

    fn describe_expected_answer(&self, expected: ExpectedAnswer) -> String {
        match expected {
            ExpectedAnswer::Decided(lane, decision) => {
                format!("in {lane:?}: {}", self.describe_decision(&decision))
            }
            ExpectedAnswer::TooOld => "too old".to_owned(),
            ExpectedAnswer::InFuture => "in the future".to_owned(),
            ExpectedAnswer::Invalid => "invalid".to_owned(),
        }
    }

    /// Notes the events that may follow from a refusal.
    fn note_refusals(&mut self, reserve: &Reserve, refusals: &[(LineageIndex, Reason)]) {
        let route =
            self.subject_of(&reserve.request).and_then(|subject| self.plan.as_ref()?.route_of(&subject));
        let patience_ms = route.map_or(0, |route| route.usage_deadline_ms);
        for (index, reason) in refusals {
            let row = self.lineages.at_mut(*index);
            if let Some(balance) = &row.balance {
                row.announced.refuse(balance, row.unit, *reason, self.clock_ms, patience_ms);
            }
        }
    }

    /// Whether the rejection is for a freeze. Such a rejection must have no time to wait.
    pub(super) fn is_frozen_by(&self, rejection: &Rejection) -> bool {
        (rejection.reason, rejection.generation, rejection.reset_at_ms, rejection.retry_after_ms)
            == (Reason::Frozen, self.generation, None, None)
    }

    pub(super) fn describe_decision(&self, decision: &Decision) -> String {
        match decision {
            Decision::Admitted(tier, granted) => {
                format!("admission at {} with {granted:?}", tier.as_str())
            }
            Decision::Frozen => "frozen".to_owned(),
            Decision::Refused(refusals) => self.describe(refusals),
            Decision::Undecided => "undecided".to_owned(),
        }
    }

    pub(super) fn describe(&self, refusals: &[(LineageIndex, Reason)]) -> String {
        let describe_one = |(index, reason): &(LineageIndex, Reason)| {
            let row = self.lineages.at(*index);
            let (available, debt) =
                row.balance.as_ref().map_or((0, 0), |balance| (balance.available(), balance.debt));
            format!("{} says {} (available {available}, debt {debt})", row.limit, reason.as_str())
        };
        refusals.iter().map(describe_one).collect::<Vec<_>>().join(", ")
    }
}
