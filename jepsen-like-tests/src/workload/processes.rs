//! The plan for real processes. Beside the limits of all runs it has epochs that end all the time, small budgets, and a
//! route for gateways with emergency shards.

use holdfast_porcupine::{BUDGET_LIMIT, BUDGET_ROUTE, BUDGET_TOKENS};

use super::plan::{PlanShape, ROUTE, TOKENS_MAX, limit_names};

/// The route of gateways. Its times are short, so that a short run sees the end of what a gateway has lost with its journal.
pub const GATEWAY_ROUTE: &str = "gateways";

/// The limit on the requests of a gateway's tenant.
pub const GATEWAY_LIMIT: &str = "gateway-requests";

/// Most requests that a gateway has in emergency shards.
pub const PER_GATEWAY_MAX: u64 = 10;

/// The tenant whose callers ask gateways for streams.
pub const STREAM_TENANT: &str = "stream";

/// The tenant whose requests soon reach their limit.
pub const SCARCE_TENANT: &str = "scarce";

/// The most requests of this tenant in a run.
pub const SCARCE_LIMIT: u64 = 300;

/// The plan document. Apart from the small budgets, the limits on tokens are so large that they refuse nothing.
pub fn document_for_processes(shape: PlanShape) -> String {
    let PlanShape { hold_ttl_ms, usage_deadline_ms, slots_per_tenant } = shape;
    let total = 2 * PER_GATEWAY_MAX;
    format!(
        "schema: admissionBudget.v1
routes:
  - name: {ROUTE}
    reservation_max: {{ tokens: {TOKENS_MAX} }}
    hold_ttl: {hold_ttl_ms}ms
    usage_deadline: {usage_deadline_ms}ms
  - name: {BUDGET_ROUTE}
    hold_ttl: {hold_ttl_ms}ms
    usage_deadline: {usage_deadline_ms}ms
  - name: {GATEWAY_ROUTE}
    usage_deadline: 5s
    usage_deadline_max: 15s
    settle_unknown_after: 5s
    on_unavailable: shard
    emergency: {{ per_gateway_max: {{ requests: {PER_GATEWAY_MAX} }}, total_max: {{ requests: {total} }}, ttl: 20s }}
limits:
  global-tokens:
    scope: global
    unit: tokens
    match: {{ route: {ROUTE} }}
    period: {{ limit: 1_000_000_000_000_000, every: lifetime }}
  {tokens}:
    scope: tenant
    unit: tokens
    match: {{ route: {ROUTE} }}
    period: {{ limit: 1_000_000_000_000, every: lifetime }}
  tenant-tokens-epoch:
    scope: tenant
    unit: tokens
    match: {{ route: {ROUTE} }}
    period: {{ limit: 1_000_000_000_000, every: 15s }}
  tenant-slots:
    scope: tenant
    unit: slots
    match: {{ route: {ROUTE} }}
    concurrency: {{ limit: {slots_per_tenant} }}
  user-requests:
    scope: tenant+user
    unit: requests
    match: {{ route: {ROUTE} }}
    bucket: {{ amount: 100_000, per: 1s }}
  {BUDGET_LIMIT}:
    scope: tenant
    unit: tokens
    match: {{ route: {BUDGET_ROUTE} }}
    period: {{ limit: {BUDGET_TOKENS}, every: lifetime }}
    ladder: none
  {GATEWAY_LIMIT}:
    scope: tenant
    unit: requests
    match: {{ route: {GATEWAY_ROUTE} }}
    period: {{ limit: 1_000_000_000, every: lifetime }}
tenants:
  {SCARCE_TENANT}:
    limits: {{ {GATEWAY_LIMIT}: {SCARCE_LIMIT} }}
",
        tokens = limit_names::TENANT_TOKENS,
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_ledger::Plan;

    use super::*;

    #[test]
    fn the_plan_is_valid() {
        let shape = PlanShape { hold_ttl_ms: 3_600_000, usage_deadline_ms: 3_600_000, slots_per_tenant: 8 };
        Plan::parse(&document_for_processes(shape)).unwrap();
    }
}
