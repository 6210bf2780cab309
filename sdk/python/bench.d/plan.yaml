# The plan of bench.py.
schema: admissionBudget.v1
labels:
  run: { from: caller }
routes:
  - name: bench
    match: { route: "*" }
limits:
  tokens:
    scope: tenant
    unit: tokens
    period: { limit: 1_000_000_000_000_000, every: lifetime }
    ladder: none
  spent: # only the scene `refused` names a user
    scope: user
    unit: requests
    period: { limit: 1, every: lifetime }
    ladder: none
