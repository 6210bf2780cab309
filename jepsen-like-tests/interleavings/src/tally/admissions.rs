//! Checks admitted reservations, both new and repeated. It predicts their amounts, their receipt, and their lane.

use holdfast_ledger::answer::{Answer, Receipt, Refusal, State, Tier};
use holdfast_ledger::command::Reserve;
use holdfast_ledger::ids::{IdempotencyKey, TenantId};
use holdfast_ledger::record::Lane;
use holdfast_ledger::shadow::{ShadowDecision, Undecided};
use holdfast_ledger::{Amounts, ReservationId};

use super::labels::ValuesVerdict;
use super::neighbours::Ceiling;
use super::refusals::{Decision, ExpectedAnswer};
use super::{KnownId, Leg, LineageIndex, TalliedReservation, Tally, receipt};
use crate::found::Kind;
use crate::subject::{Dimension, Subject};

impl Tally {
    pub(super) fn on_reserve(&mut self, reserve: &Reserve, by_gateway: bool, answer: &Answer, revision: u64) {
        let existing_id = self.find_known(reserve.id, &reserve.request.tenant, reserve.key.as_ref());
        let tenant =
            Subject::of_request(&reserve.request).and_then(|subject| subject.index(Dimension::Tenant));
        if existing_id.is_none()
            && self.judge_ceilings(&[Ceiling::Open, Ceiling::Remembered], reserve.id, tenant, answer)
        {
            return;
        }
        // A receipt with the revision of this command is a new admission.
        if let Some(receipt) = receipt(answer).filter(|receipt| receipt.reserved_revision == revision) {
            if let Some(existing_id) = existing_id {
                let id = reserve.id;
                self.report_violation(Kind::SecondReservation, || {
                    format!("{id} is admitted again at revision {revision}, after {existing_id}")
                });
            }
            return self.on_admission(reserve, by_gateway, receipt, revision);
        }
        match existing_id {
            Some(existing_id) => self.judge_repeat(reserve, by_gateway, existing_id, answer),
            None => self.judge_refusal(reserve, answer),
        }
    }

    /// The existing reservation that answers a reserve or a report: the one with its id, or else the first one with its idempotency key,
    /// while that is remembered.
    pub(super) fn find_known(
        &self,
        id: ReservationId,
        tenant: &TenantId,
        key: Option<&IdempotencyKey>,
    ) -> Option<ReservationId> {
        if self.find_remembered(id).is_some() {
            return Some(id);
        }
        self.find_by_key(tenant, key?)
    }

    /// The reservation of a tenant's idempotency key, while it is remembered.
    pub(super) fn find_by_key(&self, tenant: &TenantId, key: &IdempotencyKey) -> Option<ReservationId> {
        let with_key = |known: &KnownId| {
            let life = known.life.as_ref().filter(|_| !self.is_forgotten(known));
            life.is_some_and(|life| {
                life.key.as_ref() == Some(key) && life.subject.get(Dimension::Tenant) == Some(tenant.as_str())
            })
        };
        self.known.iter().find(|(_, known)| with_key(known)).map(|(id, _)| *id)
    }

    /// Checks the answer for a known id or key: its receipt or a conflict, whatever the current limits are.
    fn judge_repeat(
        &mut self,
        reserve: &Reserve,
        by_gateway: bool,
        existing_id: ReservationId,
        answer: &Answer,
    ) {
        let life = self.life(existing_id);
        // A gateway must not run under a reservation that a caller has made with the same key, since the caller could end it.
        let is_made_by_caller = |life: &TalliedReservation| {
            by_gateway && existing_id != reserve.id && !life.by_gateway && life.state.is_open()
        };
        let is_repeat =
            |life: &&TalliedReservation| life.digest == reserve.request_digest && !is_made_by_caller(life);
        let first_labels = life.filter(is_repeat).map(|life| &life.sent);

        // With `key_only`, every request under the key of a gateway's reservation counts as the same one.
        let is_known_by_key =
            |life: &TalliedReservation| self.options.key_only && existing_id != reserve.id && life.by_gateway;
        let has_same_content = first_labels.is_some_and(|first_labels| first_labels.named == self.sent.named);
        // `None` for a tombstone: an id that was released before it was reserved.
        let is_same_request = life.map(|life| has_same_content || is_known_by_key(life));
        let is_other_content_accepted = is_same_request == Some(true) && !has_same_content;
        let has_other_key = first_labels.is_some_and(|first_labels| {
            first_labels.of_credential.get("key") != self.sent.of_credential.get("key")
        });
        let has_other_labels = first_labels.is_some() && is_same_request == Some(false);
        // A tombstone must refuse. Otherwise the same request with the same labels from its caller gets the first
        // receipt, and any other request gets a conflict.
        let is_correct = match (answer, life) {
            (Answer::Refused(Refusal::WrongState { state: State::Released }), None) => true,
            (Answer::Refused(Refusal::Conflict { .. }), Some(_)) => is_same_request == Some(false),
            (Answer::Reservation(receipt), Some(life)) => {
                is_same_request == Some(true)
                    && receipt.id == existing_id
                    && receipt.reserved_revision == life.revision
                    && receipt.state == life.state_at(self.clock_ms)
                    && receipt.reserved == life.amounts
            }
            _ => false,
        };
        self.cases.known_by_key += u64::from(is_other_content_accepted);
        self.label_cases.other_labels += u64::from(has_other_labels);
        self.label_cases.other_key += u64::from(has_other_key && !has_other_labels);
        if !is_correct {
            let id = reserve.id;
            self.report_violation(Kind::SecondReservation, || {
                format!("{id} is a repeat of {existing_id} (same request: {is_same_request:?}), but the answer is {answer:?}")
            });
        }
    }

    fn on_admission(&mut self, reserve: &Reserve, by_gateway: bool, receipt: &Receipt, revision: u64) {
        let id = reserve.id;
        let (lane, held) = self.judge_decision_to_admit(reserve, receipt);
        let (Some(subject), Some(facts)) = (self.subject_of(&reserve.request), self.plan.clone()) else {
            return;
        };
        let legs = self.hold(&subject, lane, &held);
        self.judge_legs(receipt, &subject, &legs);
        self.count_labelled_admission(&subject, &legs);
        self.count_admission(&subject, &legs);
        let terms = facts.route_of(&subject);
        let ttl_ms = reserve.request.hold_ttl_ms.or(terms.map(|terms| terms.hold_ttl_ms)).unwrap_or(0);
        let life = TalliedReservation {
            key: reserve.key.clone(),
            legs,
            expires_at_ms: self.clock_ms + ttl_ms,
            by_gateway,
            ..TalliedReservation::new(
                &subject,
                lane,
                facts,
                reserve.request_digest,
                receipt.reserved,
                revision,
            )
        };
        self.admit(id, life);
    }

    /// Compares an admission with the expected answer. Returns the lane and the amounts that the model must hold.
    fn judge_decision_to_admit(&mut self, reserve: &Reserve, receipt: &Receipt) -> (Lane, Amounts) {
        let id = reserve.id;
        let mut held = receipt.reserved;
        let mut lane = receipt.lane();
        match self.expect(reserve) {
            ExpectedAnswer::Decided(expected, _) if expected != lane => {
                self.report_violation(Kind::OverIssue, || {
                    format!("{id} is admitted in the wrong lane: {receipt:?}")
                });
            }
            ExpectedAnswer::Decided(Lane::Shadow, Decision::Admitted(..)) if has_no_accounts(receipt) => {
                held = Amounts::NONE;
                self.judge_values(&self.find_lineages_for(reserve, lane), ValuesVerdict::TooManyInShadow);
                self.count_shadow(
                    reserve.request.route.as_str(),
                    &ShadowDecision::Undecided(Undecided::AccountsMax),
                );
            }
            ExpectedAnswer::Decided(Lane::Shadow, decision) => {
                held = match &decision {
                    Decision::Admitted(_, granted) => *granted,
                    _ => Amounts::NONE,
                };
                self.judge_shadow(reserve, receipt, &decision);
            }
            ExpectedAnswer::Decided(Lane::Enforced, decision) => {
                self.judge_admission(reserve, receipt, decision)
            }
            ExpectedAnswer::TooOld => {
                self.report_violation(Kind::SecondReservation, || {
                    format!("{id} is admitted although it is too old")
                });
            }
            ExpectedAnswer::InFuture | ExpectedAnswer::Invalid => {
                self.report_violation(Kind::Lifecycle, || {
                    format!("{id} is admitted, but the request is invalid")
                });
                lane = Lane::Enforced;
            }
        }
        (lane, held)
    }

    pub(super) fn admit(&mut self, id: ReservationId, life: TalliedReservation) {
        let tenant = life.tenant();
        let life = TalliedReservation { sent: self.sent.clone(), ..life };
        self.use_values(&life.subject, life.lane);
        self.known.insert(id, KnownId { life: Some(life), tenant, ended_at_ms: None, forget_at_ms: None });
    }

    fn judge_admission(&mut self, reserve: &Reserve, receipt: &Receipt, decision: Decision) {
        let id = reserve.id;
        match decision {
            Decision::Admitted(tier, granted) if tier == receipt.tier && granted == receipt.reserved => {}
            Decision::Admitted(tier, granted) => self.report_violation(Kind::WrongRefusal, || {
                let actual_tier = receipt.tier.as_str();
                let expected_tier = tier.as_str();
                format!(
                    "{id} is admitted at {actual_tier} with {:?}, not at {expected_tier} with {granted:?}",
                    receipt.reserved
                )
            }),
            Decision::Refused(refusals) => {
                let in_debt =
                    refusals.iter().any(|(_, reason)| *reason == holdfast_ledger::answer::Reason::Debt);
                let kind = if in_debt { Kind::ForgottenDebt } else { Kind::OverIssue };
                let refusals = self.describe(&refusals);
                self.report_violation(kind, || format!("{id} is admitted, although {refusals}"));
            }
            Decision::Frozen | Decision::Undecided => {
                self.report_violation(Kind::OverIssue, || {
                    format!("{id} is admitted, although the subject is frozen")
                });
            }
        }
    }

    /// Checks an admission in the shadow lane, which grants all requested amounts and only records its decision.
    fn judge_shadow(&mut self, reserve: &Reserve, receipt: &Receipt, decision: &Decision) {
        let requested = reserve.request.amounts_asked();
        let is_fully_granted = receipt.tier == Tier::Normal && receipt.reserved == requested;
        let is_decision_correct = match (receipt.shadow.as_deref(), decision) {
            (Some(ShadowDecision::Admitted { tier }), Decision::Admitted(expected, _)) => tier == expected,
            (Some(ShadowDecision::Undecided(Undecided::ReservationMax)), Decision::Undecided) => true,
            (Some(ShadowDecision::Rejected(rejection)), Decision::Frozen) => self.is_frozen_by(rejection),
            (Some(ShadowDecision::Rejected(rejection)), Decision::Refused(refusals)) => {
                self.judge_rejection(reserve, rejection, refusals, Lane::Shadow);
                true
            }
            _ => false,
        };
        if !is_fully_granted || !is_decision_correct {
            let id = reserve.id;
            let expected = self.describe_decision(decision);
            self.report_violation(Kind::WrongRefusal, || {
                format!("{id} in shadow: {receipt:?}, expected {expected}")
            });
        }
        if let Some(decision) = &receipt.shadow {
            self.count_shadow(reserve.request.route.as_str(), decision);
        }
    }

    /// The lineages on which a reserve would hold something.
    pub(super) fn find_lineages_for(&self, reserve: &Reserve, lane: Lane) -> Vec<LineageIndex> {
        let subject = self.subject_of(&reserve.request).unwrap_or_default();
        self.find_lineages(&subject, lane, &reserve.request.amounts_asked())
    }

    pub(super) fn find_lineages(
        &self,
        subject: &Subject,
        lane: Lane,
        amounts: &Amounts,
    ) -> Vec<LineageIndex> {
        self.list_requested_amounts(subject, lane, amounts)
            .filter_map(|(index, amount)| amount.map(|_| index))
            .collect()
    }

    pub(super) fn hold(&mut self, subject: &Subject, lane: Lane, amounts: &Amounts) -> Vec<Leg> {
        let indexes = self.find_lineages(subject, lane, amounts);
        self.judge_values(&indexes, ValuesVerdict::Accepted);
        let mut legs = Vec::with_capacity(indexes.len());
        let rate_hold = self.predict_rate_hold(indexes.iter().copied());
        for index in indexes {
            self.begin_values(index);
            let unit = self.unit_at(index);
            let is_rate = self.takes_rate_tokens(index);
            let amount = if is_rate { rate_hold } else { amounts.get(unit) }.unwrap_or(0);
            let Some(balance) = self.lineages.balance(index) else { continue };
            legs.push(Leg { is_rate, ..Leg::new(index, unit, amount, balance.stretch()) });
            balance.hold(amount);
        }
        legs
    }

    /// Checks that the receipt names the request's labels, and exactly the lineages that hold the amounts.
    fn judge_legs(&mut self, receipt: &Receipt, subject: &Subject, legs: &[Leg]) {
        if receipt.hold.labels != subject.labels() {
            self.report_violation(Kind::Lifecycle, || {
                format!("{receipt:?} must have the labels of {subject:?}")
            });
        }
        let mut in_receipt: Vec<_> =
            receipt.hold.legs.iter().map(|leg| (leg.limit.as_str(), leg.amount)).collect();
        let mut held: Vec<_> =
            legs.iter().map(|leg| (self.lineages.at(leg.lineage_index).limit, leg.amount)).collect();
        in_receipt.sort_unstable();
        held.sort_unstable();
        if in_receipt != held {
            let id = receipt.id;
            self.report_violation(Kind::OverIssue, || {
                format!("the receipt of {id} lists the holds {in_receipt:?}; expected {held:?}")
            });
        }
    }
}

/// Whether the shadow lane has booked nothing, since the tenant has too many values of a label.
pub(super) fn has_no_accounts(receipt: &Receipt) -> bool {
    receipt.shadow.as_deref() == Some(&ShadowDecision::Undecided(Undecided::AccountsMax))
}
