//! A restarted gateway ends the operations in its journal. As in the real gateway, the client crate's `Reconcile` decides each
//! step.

use holdfast_client::Command;
use holdfast_client::core::{CommandCall, Next, OperationEnd, Reconcile, ReconcileStep, Reconciled, Stage};
use holdfast_ledger::{Amounts, ReservationId, Unit};
use holdfast_proto::convert::answers::Decided;

use super::actors::{Actor, Driver, NextAction, reservation_of};
use super::program::{CALL_MS, operation_of};
use super::{ActualUsage, World};
use crate::found::Kind;

/// The pause between two attempts, ms.
const PAUSE_MS: u64 = 1_000;

/// An operation from the journal.
pub struct Reconciling {
    pub id: ReservationId,
    reconcile: Reconcile,
    pub call: Option<CommandCall>,
    /// The real usage of the operation, if the gateway can look it up.
    receipt: Option<Amounts>,
    pub end: Option<Reconciled>,
}

impl Reconciling {
    pub fn resume(&mut self, now_ms: u64) -> NextAction {
        match self.call.as_mut().map(|call| call.resume(now_ms)) {
            Some(next) => self.follow(next, now_ms),
            None => {
                let step = self.reconcile.begin();
                self.go_on(step, now_ms)
            }
        }
    }

    pub fn follow(&mut self, next: Next, now_ms: u64) -> NextAction {
        match next {
            Next::Send => NextAction::Send,
            Next::Pause { ms } => NextAction::Pause(ms),
            Next::End(answer) => self.on_answer(*answer, now_ms),
        }
    }

    fn on_answer(&mut self, answer: Result<Decided, holdfast_client::CallError>, now_ms: u64) -> NextAction {
        self.call = None;
        let step = self.reconcile.on_answer(answer);
        self.go_on(step, now_ms)
    }

    fn go_on(&mut self, mut step: ReconcileStep, now_ms: u64) -> NextAction {
        loop {
            step = match step {
                ReconcileStep::AskReceipt => self.reconcile.on_receipt(self.receipt),
                ReconcileStep::Write(_) => self.reconcile.written(),
                ReconcileStep::Submit(command) => {
                    let mut call = CommandCall::new(*command, now_ms + CALL_MS[1], 0);
                    let next = call.resume(now_ms);
                    self.call = Some(call);
                    return self.follow(next, now_ms);
                }
                ReconcileStep::End(Reconciled::Later) => return NextAction::Pause(PAUSE_MS),
                ReconcileStep::End(end) => {
                    self.end = Some(end);
                    return NextAction::Over;
                }
            }
        }
    }
}

/// The journal record of a request. `None` before it is started.
pub fn written_down(actor: &Actor) -> Option<(ReservationId, Option<OperationEnd>)> {
    if !actor.is_alive() {
        return None;
    }
    if let Driver::Proxied(proxied) = &actor.driver {
        return proxied.journal();
    }
    let life = actor.life()?;
    let ended = match (life.stage(), life.outgoing().as_deref()) {
        (Stage::Ending, Some(Command::Settle(settle))) => {
            Some(OperationEnd { actual: settle.actual, estimated: settle.estimated })
        }
        (Stage::Starting | Stage::Running | Stage::Ending, _) => None,
        _ => return None,
    };
    Some((reservation_of(life), ended))
}

impl World<'_> {
    /// Checks a started reservation that no actor will end. No gateway may have removed it from its journal.
    pub fn judge_unowned(&mut self, id: ReservationId) {
        let has_removed = |actor: &Actor| matches!(&actor.driver, Driver::Reconciling(of) if of.id == id && of.end == Some(Reconciled::Over));
        if !self.shared.contains(&id) && self.actors.iter().any(has_removed) {
            self.report_violation(
                Kind::Told,
                format!("{id} is started, but its gateway concluded that it has ended"),
            );
        }
    }

    /// Starts to end an operation of the gateway's previous process.
    pub fn reconcile(&mut self, gateway: usize, id: ReservationId, ended: Option<OperationEnd>) {
        self.report.counts.reconciled += 1;
        let held = self.cluster.tally.held(id, Unit::Tokens).unwrap_or(0);
        if !self.truths.iter().any(|truth| truth.id == id) {
            let tokens = if held == 0 { 0 } else { self.draw_usage(held) };
            self.truths.push(ActualUsage { id, tokens });
        }
        let has_receipt = self.choices.chance(50);
        let truth = if has_receipt { self.truths.iter().find(|truth| truth.id == id) } else { None };
        let receipt = truth.map(|truth| match held {
            0 => Amounts::NONE,
            _ => Amounts::NONE.with(Unit::Tokens, truth.tokens),
        });
        let receipt = receipt.map(|used| self.with_cost(id, used));
        let reconcile = Reconcile::new(id, operation_of(id), ended, has_receipt);
        let mut reconciling = Reconciling { id, reconcile, call: None, receipt, end: None };
        let next_action = reconciling.resume(self.now_ms);
        self.enter(gateway, Driver::Reconciling(Box::new(reconciling)), next_action);
    }
}
