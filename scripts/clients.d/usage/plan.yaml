# The plan for the tests of exports. It refuses nobody, and disputes no amount.
schema: admissionBudget.v1
currency: USD
labels:
  cost-centre: { from: caller, header: x-cost-centre }
routes:
  - name: all
    match: { route: "*" }
prices:
  models:
    large: { input: 5 USD, output: 25 USD, cached: 0.50 USD }
    small: { input: 1 USD, output: 5 USD, cached: 0.10 USD }
    "local/*": { input: 1 USD, output: 5 USD }
limits:
  money:
    scope: tenant
    unit: micros
    period: { limit: unlimited, every: lifetime }
