//! The plan of test runs.

/// Parameters that differ between runs.
#[derive(Clone, Copy, Debug)]
pub struct PlanShape {
    /// How long a reservation is held before it is started, ms.
    pub hold_ttl_ms: u64,
    /// How long an operation may run without a settlement, ms.
    pub usage_deadline_ms: u64,
    /// Most open reservations of a tenant. Clients compete for these slots.
    pub slots_per_tenant: u64,
}

/// Names that the checkers need.
pub mod limit_names {
    /// A tenant's lifetime limit on tokens. It applies to every reservation.
    pub const TENANT_TOKENS: &str = "tenant-tokens";
}

/// The names of the tenants. The first is the hot one.
pub fn tenant_names(count: u32) -> Vec<String> {
    (0..count).map(|at| if at == 0 { "hot".to_owned() } else { format!("spread-{at}") }).collect()
}

/// The route of every request.
pub(crate) const ROUTE: &str = "chat.generate";

/// Most tokens of a reservation.
pub(super) const TOKENS_MAX: u64 = 10_000;

/// Slots of a request for several slots, which accepts a single one.
pub(super) const SLOTS_WANTED: u64 = 3;

/// The plan document. The token limits are so large that only slots cause refusals. So the sums of tokens follow from the answers.
pub fn document(shape: PlanShape) -> String {
    let PlanShape { hold_ttl_ms, usage_deadline_ms, slots_per_tenant } = shape;
    format!(
        "schema: admissionBudget.v1
routes:
  - name: {ROUTE}
    reservation_max: {{ tokens: {TOKENS_MAX} }}
    hold_ttl: {hold_ttl_ms}ms
    usage_deadline: {usage_deadline_ms}ms
limits:
  global-tokens:
    scope: global
    unit: tokens
    period: {{ limit: 1_000_000_000_000_000, every: lifetime }}
  {tokens}:
    scope: tenant
    unit: tokens
    period: {{ limit: 1_000_000_000_000, every: lifetime }}
  tenant-slots:
    scope: tenant
    unit: slots
    concurrency: {{ limit: {slots_per_tenant} }}
  user-requests:
    scope: tenant+user
    unit: requests
    bucket: {{ amount: 100_000, per: 1s }}
",
        tokens = limit_names::TENANT_TOKENS,
    )
}
