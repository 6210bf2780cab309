schema: admissionBudget.v1
routes:
  - name: all
    match: { route: "*" }
    min_tokens: 0 # a request that does not fit is refused, not shortened
    degrade: { heavy: { model: { large: small } } }
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: lifetime }, wait_max: 0 } # nor does it wait
  requests: { scope: tenant, unit: requests, period: { limit: 1_000, every: lifetime } }
  person: { scope: tenant+user, unit: requests, period: { limit: 5, every: lifetime }, ladder: none }
