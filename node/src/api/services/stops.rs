//! Adds to an explanation the quotas of providers, and the line or quota at which the request would stop. It asks the book
//! for the same demand as the lines do, but takes no place.

use std::sync::Arc;

use holdfast_ledger::answer::Refusal;
use holdfast_ledger::capacity::{BalanceDemand, Demand, LineRefusal, ReserveOptions, UpstreamAttempt};
use holdfast_ledger::command::{Request, Reserve};
use holdfast_ledger::labels::Explanation;
use holdfast_ledger::record::Lane;
use holdfast_ledger::{Book, Command, ReservationId};
use holdfast_proto::convert::commands::decode_attempt;
use holdfast_proto::{FieldError, v1};

use crate::api::access::Permissions;
use crate::limits::line::ATTEMPTS_EXPLAINED_MAX;
use crate::propose::line::{Lines, WaitingList};

/// A request that is explained, and the lines that it would meet.
pub(super) struct StopSearch<'a> {
    pub(super) request: &'a Request,
    pub(super) options: ReserveOptions,
    pub(super) question: &'a v1::ExplainLines,
    pub(super) lines: &'a Lines,
    pub(super) waiting: Arc<WaitingList>,
    pub(super) now_ms: u64,
}

impl StopSearch<'_> {
    pub(super) fn complete(
        &self,
        explanation: &mut Explanation,
        permissions: Permissions<'_>,
        book: &Book,
    ) -> Result<Option<v1::ExplainedStop>, FieldError> {
        if self.question.attempts.len() > ATTEMPTS_EXPLAINED_MAX {
            return Err(FieldError::new(
                "lines.attempts",
                format!("has more than {ATTEMPTS_EXPLAINED_MAX} entries"),
            ));
        }
        let mut at_quotas = Vec::new();
        let mut knows_all_quotas = self.request.model.is_some();
        for attempt in &self.question.attempts {
            let demand = self.find_demand(book, Some(decode_attempt(attempt)?));
            let demand = demand.map(|mut demand| {
                demand.balances.retain(|balance| balance.is_quota);
                demand
            });
            let quotas = demand.as_ref().map_or(&[][..], |demand| &demand.balances);
            knows_all_quotas &= !quotas.is_empty();
            for quota in quotas {
                self.add_quota(explanation, book, quota);
            }
            let stopping = demand.and_then(|demand| self.find_stopping(&demand));
            at_quotas.push(stopping.map(|quota| (quota, Some(attempt.upstream.clone()))));
        }
        if let Some(published) = book.plan().filter(|_| knows_all_quotas) {
            for (limit, why) in &mut explanation.skipped {
                if published.plan.limit(limit).is_some_and(|limit| limit.is_upstream_limit()) {
                    "it is the quota of another upstream or model".clone_into(why);
                }
            }
        }
        // One upstream with room is enough. Otherwise the request waits if any quota lets it.
        let at_quotas: Vec<_> = at_quotas.into_iter().collect::<Option<_>>().unwrap_or_default();
        let at_quota = at_quotas.into_iter().min_by_key(|(quota, _)| quota.wait_max_ms == 0);
        let own_demand = self.find_demand(book, None);
        let at_own_limit =
            own_demand.and_then(|demand| self.find_stopping(&demand)).map(|balance| (balance, None));
        let Some((balance, upstream)) = at_own_limit.or(at_quota) else { return Ok(None) };

        let is_certain = upstream.is_none() || self.question.is_complete;
        if is_certain && explanation.lane == Lane::Enforced {
            let refusal = explanation.decision.clone().err().unwrap_or_else(|| balance.refusal.clone());
            explanation.decision = Err(self.add_line(refusal, &balance));
        }
        let waiting = self.waiting.get(&balance.key).into_iter().flatten();
        let visible = waiting.filter(|other| permissions.sees(&other.tenant, other.user.as_ref()));
        let waits_ms = Vec::from_iter(visible.map(|other| self.now_ms.saturating_sub(other.since_ms)));
        Ok(Some(v1::ExplainedStop {
            limit: balance.key.limit.to_string(),
            upstream,
            wait_max_ms: balance.wait_max_ms,
            waiting: waits_ms.len() as u64,
            longest_wait_ms: waits_ms.into_iter().max().unwrap_or(0),
        }))
    }

    /// `None` if the book refuses the request, and waiting cannot change that.
    fn find_demand(&self, book: &Book, next_attempt: Option<Box<UpstreamAttempt>>) -> Option<Demand> {
        let id = ReservationId::from_parts(self.now_ms.max(book.clock_ms()), 0);
        let command = Command::Reserve(Reserve {
            options: Some(Arc::new(ReserveOptions { next_attempt, ..self.options.clone() })),
            by_gateway: true,
            ..Reserve::new(id, self.request.digest(), self.request.clone())
        });
        book.demand(&command, self.now_ms)
    }

    fn has_line(&self, balance: &BalanceDemand) -> bool {
        balance.keeps_order && self.waiting.contains_key(&balance.key)
    }

    fn find_stopping(&self, demand: &Demand) -> Option<BalanceDemand> {
        let stops = |balance: &&BalanceDemand| {
            balance.is_short
                || (self.has_line(balance)
                    && self.lines.would_hold_back(self.request, demand, balance, self.now_ms))
        };
        demand.balances.iter().find(stops).cloned()
    }

    /// The refusal as the line at this balance would give it.
    fn add_line(&self, refusal: Refusal, balance: &BalanceDemand) -> Refusal {
        if !self.has_line(balance) || refusal.rejection().is_none_or(|no| no.limit != balance.key.limit) {
            return refusal;
        }
        Refusal::InLine(Box::new(LineRefusal {
            refusal,
            is_behind_others: !balance.is_short,
            has_line: true,
            is_by_quota: false,
            turn_in_ms: None,
            waiting: None,
        }))
    }

    fn add_quota(&self, explanation: &mut Explanation, book: &Book, quota: &BalanceDemand) {
        explanation.skipped.retain(|(limit, _)| *limit != quota.key.limit);
        if explanation.limits.iter().all(|limit| limit.lineage != *quota.key) {
            // The widest limits come first.
            explanation
                .limits
                .splice(..0, book.explain_balance(&quota.key, Some(quota.cost.max(1)), self.now_ms));
        }
    }
}
