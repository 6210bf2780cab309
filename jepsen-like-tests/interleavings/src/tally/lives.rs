//! Predicts the effect of each command in each state of a reservation.

use holdfast_ledger::answer::{Answer, Receipt, Refusal, State};
use holdfast_ledger::command::{LowerHold, Release, Renew, ReportUnknown, Start};
use holdfast_ledger::{Amounts, ReservationId, Unit};

use super::neighbours::Ceiling;
use super::news::ChangeCause;
use super::{AHEAD_MS, CORRECTION_MS, Estimate, KnownId, TalliedReservation, Tally, receipt, refusal};
use crate::facts::Route;
use crate::found::Kind;

impl TalliedReservation {
    /// The settings of the reservation's route, from the plan under which it was admitted.
    pub(super) fn terms(&self) -> Option<&Route> {
        self.facts.route_of(&self.subject)
    }

    /// The state at a time.
    pub(super) fn state_at(&self, at_ms: u64) -> State {
        match self.state {
            State::Reserved if at_ms >= self.expires_at_ms + self.facts.grace_ms => State::Expired,
            State::Reserved if at_ms >= self.expires_at_ms => State::Expiring,
            State::Started if at_ms >= self.expires_at_ms => State::UsageUnknown,
            state => state,
        }
    }
}

impl Tally {
    /// Expires reservations at the start of an entry.
    pub(super) fn expire(&mut self) {
        let clock_ms = self.clock_ms;
        let due_change = |known: &KnownId| {
            let life = known.life.as_ref()?;
            let state = life.state_at(clock_ms);
            (state != life.state && state != State::Expiring).then_some((life.expires_at_ms, state))
        };
        let mut due: Vec<_> = self
            .known
            .iter()
            .filter_map(|(id, known)| due_change(known).map(|(at, state)| (at, *id, state)))
            .collect();
        due.sort_unstable();
        for (_, id, state) in due {
            match state {
                State::UsageUnknown => self.make_unknown(id),
                _ => {
                    self.end(id, State::Expired, Amounts::NONE, &[], 0);
                    self.predict_events(ChangeCause::Booked);
                }
            }
        }
    }

    pub(super) fn set_state(&mut self, id: ReservationId, state: State) {
        if let Some(life) = self.life_mut(id) {
            life.state = state;
        }
    }

    pub(super) fn life(&self, id: ReservationId) -> Option<&TalliedReservation> {
        self.known.get(&id)?.life.as_ref()
    }

    pub(super) fn life_mut(&mut self, id: ReservationId) -> Option<&mut TalliedReservation> {
        self.known.get_mut(&id)?.life.as_mut()
    }

    /// Ends a reservation and its holds, with `actual` as usage. `excess`: the disputed part on each leg. True: debt remains.
    pub(super) fn end(
        &mut self,
        id: ReservationId,
        state: State,
        actual: Amounts,
        excess: &[u64],
        revision: u64,
    ) -> bool {
        let clock_ms = self.clock_ms;
        let forget_at_ms = self.forget_at_ms(id.time_ms());
        // An estimated settlement is remembered longer so that it can be corrected, unless the ceiling for estimates is
        // reached.
        let is_kept_for_correction = self.life(id).is_some_and(|life| {
            life.estimate == Estimate::Open && self.refusal_at(Ceiling::Estimates, life.tenant()).is_none()
        });
        let Some(known) = self.known.get_mut(&id) else { return false };
        known.ended_at_ms = Some(clock_ms);
        known.forget_at_ms =
            Some(forget_at_ms.max(if is_kept_for_correction { clock_ms + CORRECTION_MS } else { 0 }));
        let Some(life) = known.life.as_mut() else { return false };
        life.state = state;
        life.actual = actual;
        life.ended_revision = Some(revision);

        // Replace each remaining hold by its undisputed usage. Slots are never spent.
        let mut in_debt = false;
        for (at, leg) in life.legs.iter_mut().enumerate().filter(|(_, leg)| !leg.has_returned) {
            leg.unbooked = excess.get(at).copied().unwrap_or(0);
            let used = actual.get(leg.unit).unwrap_or(0);
            leg.spent = match leg.unit {
                Unit::Slots => 0,
                _ if leg.is_rate => self.options.rate_tokens.unwrap_or(used.min(leg.amount)),
                _ => used - leg.unbooked,
            };
            if let Some(balance) = self.lineages.balance(leg.lineage_index) {
                balance.end(leg.stretch, leg.amount, leg.spent);
                in_debt |= balance.debt > 0;
            }
        }

        let subject = life.subject.clone();
        let lane = life.lane;
        self.use_values(&subject, lane);
        in_debt
    }

    /// When the ledger removes a reservation or shard that ends now, ms. Its id is too old by then.
    pub(super) fn forget_at_ms(&self, id_time_ms: u64) -> u64 {
        let window_ms = self.plan.as_ref().map_or(0, |plan| plan.id_window_ms);
        self.clock_ms.max(id_time_ms) + window_ms + AHEAD_MS
    }

    pub(super) fn is_forgotten(&self, known: &KnownId) -> bool {
        known.forget_at_ms.is_some_and(|at_ms| at_ms <= self.clock_ms)
    }

    /// The reservation or tombstone of an id, if the ledger still has it.
    pub(super) fn find_remembered(&self, id: ReservationId) -> Option<&KnownId> {
        self.known.get(&id).filter(|known| !self.is_forgotten(known))
    }

    /// Checks the answer to a command if the ledger has no reservation with the id. True: this was the case.
    pub(super) fn judge_absent(&mut self, id: ReservationId, command_name: &str, answer: &Answer) -> bool {
        let expected = match self.find_remembered(id) {
            Some(known) if known.life.is_some() => return false,
            Some(_) => Refusal::WrongState { state: State::Released },
            None => Refusal::NotFound,
        };
        if refusal(answer) != Some(&expected) {
            self.report_violation(Kind::Lifecycle, || {
                format!("{command_name} {id}: {answer:?}, expected {expected:?}")
            });
        }
        true
    }

    pub(super) fn report_unexpected(
        &mut self,
        kind: Kind,
        command_name: &str,
        id: ReservationId,
        answer: &Answer,
        expected: &str,
    ) {
        self.report_violation(kind, || format!("{command_name} {id}: expected {expected}, got {answer:?}"));
    }

    pub(super) fn on_start(&mut self, start: &Start, answer: &Answer) {
        let id = start.id;
        if self.judge_absent(id, "start", answer) {
            return;
        }
        let clock_ms = self.clock_ms;
        let Some(life) = self.life_mut(id) else { return };
        let state = life.state_at(clock_ms);
        match &life.operation {
            Some(started_operation) if started_operation == start.operation.as_str() => {
                self.expect_receipt("start", id, answer, state)
            }
            Some(_) => self.expect_conflict("start", id, answer),
            None if state == State::Reserved => {
                life.operation = Some(start.operation.as_str().to_owned());
                life.state = State::Started;
                let deadline_ms = life.terms().map_or(0, |terms| terms.usage_deadline_ms);
                life.expires_at_ms = clock_ms + deadline_ms;
                self.expect_receipt("start", id, answer, State::Started);
            }
            None => self.expect_wrong_state("start", id, answer, state),
        }
    }

    /// Checks a release. `tenant` is the index of the sender's tenant, if the sender is a caller.
    pub(super) fn on_release(
        &mut self,
        release: &Release,
        tenant: Option<usize>,
        answer: &Answer,
        revision: u64,
    ) {
        let id = release.id;
        if self.find_remembered(id).is_none_or(|known| known.life.is_none()) {
            return self.on_close(id, tenant, answer);
        }
        let Some(life) = self.life(id) else { return };
        match life.state_at(self.clock_ms) {
            State::Reserved | State::Expiring => {
                self.end(id, State::Released, Amounts::NONE, &[], revision);
                self.expect_receipt("release", id, answer, State::Released);
            }
            State::Released => self.expect_receipt("release", id, answer, State::Released),
            state => self.expect_wrong_state("release", id, answer, state),
        }
    }

    /// Checks the release of an id without a reservation: closed, never used, or no longer stored.
    fn on_close(&mut self, id: ReservationId, tenant: Option<usize>, answer: &Answer) {
        let too_old = id.time_ms() < self.floor_ms;
        let is_in_future = id.time_ms() > self.clock_ms + AHEAD_MS;
        let has_tombstone = self.find_remembered(id).is_some();
        if !has_tombstone && self.judge_ceilings(&[Ceiling::Remembered], id, tenant, answer) {
            return;
        }
        let is_correct = match answer {
            Answer::Tombstone { .. } => has_tombstone || !(too_old || is_in_future),
            Answer::Refused(Refusal::IdTooOld { .. }) => !has_tombstone && too_old,
            Answer::Refused(Refusal::IdInFuture { .. }) => !has_tombstone && is_in_future,
            _ => false,
        };
        if !is_correct {
            self.report_unexpected(
                Kind::Lifecycle,
                "release",
                id,
                answer,
                "a tombstone, if the id is neither too old nor in the future",
            );
        } else if let (Answer::Tombstone { .. }, false) = (answer, has_tombstone) {
            let forget_at_ms = Some(self.forget_at_ms(id.time_ms()));
            self.known
                .insert(id, KnownId { life: None, tenant, ended_at_ms: Some(self.clock_ms), forget_at_ms });
        }
    }

    pub(super) fn on_renew(&mut self, renew: &Renew, answer: &Answer) {
        let id = renew.id;
        if self.judge_absent(id, "renew", answer) {
            return;
        }
        let clock_ms = self.clock_ms;
        let Some(life) = self.life_mut(id) else { return };
        match life.state_at(clock_ms) {
            state @ (State::Reserved | State::Started) => {
                life.expires_at_ms = life.expires_at_ms.max(clock_ms + renew.extend_ms);
                let until_ms = life.expires_at_ms;
                self.expect_receipt("renew", id, answer, state);
                if receipt(answer).is_some_and(|receipt| receipt.expires_at_ms != until_ms) {
                    self.report_unexpected(Kind::Lifecycle, "renew", id, answer, "a later end");
                }
            }
            state => self.expect_wrong_state("renew", id, answer, state),
        }
    }

    pub(super) fn on_lower_hold(&mut self, lower: &LowerHold, answer: &Answer) {
        let id = lower.id;
        if self.judge_absent(id, "lower", answer) {
            return;
        }
        let Some(life) = self.known.get_mut(&id).and_then(|known| known.life.as_mut()) else { return };
        let state = life.state_at(self.clock_ms);
        if life.operation.as_deref().is_some_and(|bound| bound != lower.operation.as_str()) {
            return self.expect_conflict("lower", id, answer);
        }
        if state != State::Started {
            return self.expect_wrong_state("lower", id, answer, state);
        }
        for (unit, most) in lower.amounts.iter() {
            if life.amounts.get(unit) <= Some(most) {
                continue;
            }
            life.amounts.set(unit, Some(most));
            for leg in life.legs.iter_mut().filter(|leg| leg.unit == unit && leg.amount > most) {
                if let Some(balance) = self.lineages.balance(leg.lineage_index) {
                    balance.end(leg.stretch, leg.amount - most, 0);
                }
                leg.amount = most;
            }
        }
        self.expect_receipt("lower", id, answer, State::Started);
    }

    pub(super) fn on_report_unknown(&mut self, report: &ReportUnknown, answer: &Answer) {
        let id = report.id;
        if self.judge_absent(id, "report unknown", answer) {
            return;
        }
        let Some(life) = self.life(id) else { return };
        let state = life.state_at(self.clock_ms);
        match &life.operation {
            Some(started_operation) if started_operation != report.operation.as_str() => {
                self.expect_conflict("report unknown", id, answer);
            }
            Some(_) if matches!(state, State::Started | State::UsageUnknown) => {
                self.make_unknown(id);
                self.expect_receipt("report unknown", id, answer, State::UsageUnknown);
            }
            _ => self.expect_wrong_state("report unknown", id, answer, state),
        }
    }

    pub(super) fn expect_receipt(
        &mut self,
        command_name: &str,
        id: ReservationId,
        answer: &Answer,
        state: State,
    ) {
        let fits = |receipt: &Receipt| {
            self.life(id).is_some_and(|life| {
                receipt.id == id
                    && receipt.state == state
                    && receipt.reserved_revision == life.revision
                    && (receipt.request_digest == life.digest) == life.sent.named.is_empty()
                    && receipt.reserved == life.amounts
                    && receipt.operation.as_ref().map(|bound| bound.as_str()) == life.operation.as_deref()
            })
        };
        if !receipt(answer).is_some_and(fits) {
            let expected = format!("a receipt in {}", state.as_str());
            self.report_unexpected(Kind::Lifecycle, command_name, id, answer, &expected);
        }
    }

    pub(super) fn expect_conflict(&mut self, command_name: &str, id: ReservationId, answer: &Answer) {
        if !matches!(refusal(answer), Some(Refusal::Conflict { .. })) {
            self.report_unexpected(Kind::Lifecycle, command_name, id, answer, "a conflict");
        }
    }

    pub(super) fn expect_wrong_state(
        &mut self,
        command_name: &str,
        id: ReservationId,
        answer: &Answer,
        state: State,
    ) {
        if refusal(answer) != Some(&Refusal::WrongState { state }) {
            let expected = format!("wrong state {}", state.as_str());
            self.report_unexpected(Kind::Lifecycle, command_name, id, answer, &expected);
        }
    }
}

/// The unit of a limit in a plan.
pub(super) fn unit_of(facts: &crate::facts::Plan, limit: &str) -> Unit {
    facts.limit(limit).map_or(Unit::Requests, |known| known.unit)
}
