# The short times let the ledger forget as fast as it learns before the warm-up ends.
schema: admissionBudget.v1
id_window: 5m
events_kept: 5m
routes:
  - name: chat.generate
    correction_window: 5m
    # A killed gateway can leave a started reservation that its journal lacks.
    usage_deadline: 3m
    settle_unknown_after: 1m
    on_unavailable: shard
    emergency:
      per_gateway_max: { requests: 5_000, tokens: 10_000_000 }
      total_max: { requests: 50_000, tokens: 100_000_000 }
      ttl: 2m
  - name: render
limits:
  tokens:
    scope: tenant
    unit: tokens
    period: { limit: 1_000_000_000_000, every: lifetime }
  # Each user gets a balance, which the ledger must forget again.
  user-requests:
    scope: user
    unit: requests
    bucket: { amount: 100, per: 1s }
  nothing:
    scope: tenant
    unit: requests
    match: { tenant: refusal }
    period: { limit: 0, every: lifetime }
  tenant-line:
    scope: tenant
    unit: requests
    match: { tenant: tenant-line }
    bucket: { amount: 1, per: 1s }
    wait_max: 30s
  provider-line:
    scope: global
    unit: requests
    match: { upstream: mock, model: small }
    bucket: { amount: 1, per: 1s }
    wait_max: 30s
