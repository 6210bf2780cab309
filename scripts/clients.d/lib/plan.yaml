# The plan for the tests of SDKs: two tenants have low limits, all others have plenty.
schema: admissionBudget.v1
routes:
  - name: all
    match: { route: "*" }
limits:
  total:
    scope: tenant
    unit: tokens
    period: { limit: 1_000_000_000, every: lifetime }
  rate:
    scope: tenant
    unit: requests
    bucket: { amount: unlimited, per: 5s }
  at-once:
    scope: tenant
    unit: slots
    concurrency: unlimited
tenants:
  hurried:
    limits: { rate: 1 }
  hurried-azure:
    limits: { rate: 1 }
  narrow:
    limits: { at-once: 1 }
