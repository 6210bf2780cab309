//! Warns if a request states tokens but no cost, although a limit on money applies to it. That limit then counts
//! nothing for the request. The request is still admitted and booked unchanged.

use super::Admission;
use crate::admission::engine::policy::{NamedRequest, Policy};
use crate::core::OperationEnd;
use crate::{Amounts, TenantId, Unit};

/// Whether there are tokens, but no money.
pub(crate) fn lacks_money(amounts: &Amounts) -> bool {
    amounts.get(Unit::Micros).is_none() && amounts.get(Unit::Tokens).is_some_and(|tokens| tokens > 0)
}

impl Admission {
    /// Checks a request that was admitted or reported.
    pub fn check_stated_money(&self, request: &NamedRequest, policy: &Policy) {
        if lacks_money(&request.amounts) {
            let problem = "requests state tokens but no `micros`, so this limit on money does not count them; state `micros`, or use \
                           `Request::estimate` in Rust";
            self.warn_of_money(&request.tenant, Some(request), policy, problem);
        }
    }

    /// Checks a settlement. `request` is `None` if another gateway has admitted it.
    pub fn check_settled_money(
        &self,
        tenant: &TenantId,
        request: Option<&NamedRequest>,
        held: &Amounts,
        end: &OperationEnd,
    ) {
        let holds_money = held.get(Unit::Micros).is_some_and(|micros| micros > 0);
        if holds_money
            && !end.estimated
            && lacks_money(&end.actual)
            && let Some(policy) = self.policy()
        {
            let problem = "settlements state tokens but no `micros`, so this limit on money books nothing; state `micros`, or use \
                           `Usage::new` in Rust";
            self.warn_of_money(tenant, request, &policy, problem);
        }
    }

    fn warn_of_money(
        &self,
        tenant: &TenantId,
        request: Option<&NamedRequest>,
        policy: &Policy,
        problem: &'static str,
    ) {
        let mut of_money = policy.plan().limits.iter().filter(|limit| limit.unit == Unit::Micros);
        let Some(limit) = of_money.find(|limit| {
            request.is_none_or(|request| {
                limit.applies_to_named(request, &request.other_names)
                    && policy.may_limit_apply(limit, request)
            })
        }) else {
            return;
        };
        self.metrics.money_unstated.inc();
        if let Some(requests) = self.money_warnings.note_problem(problem) {
            tracing::warn!(requests, limit = limit.id.as_str(), tenant = tenant.as_str(), "{problem}");
        }
    }
}
