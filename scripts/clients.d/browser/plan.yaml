# The plan for the tests of the console. An answer of 40 000 tokens costs 1 USD, so a person's budget is enough for two.
schema: admissionBudget.v1
currency: USD
labels:
  department: { from: tenant }
  run: { from: caller, header: [x-run-id], idle: 7d }
routes:
  - name: all
    match: { route: "*" }
prices:
  models:
    large: { input: 5 USD, output: 25 USD }
    small: { input: 1 USD, output: 5 USD }
  unknown: { input: 5 USD, output: 25 USD }
limits:
  department-month:
    scope: department
    unit: micros
    period: { limit: 900 USD, every: month }
  team-month:
    scope: tenant
    unit: micros
    period: { limit: 100 USD, every: month }
  person-month:
    scope: tenant+user
    unit: micros
    period: { limit: 2.50 USD, every: month }
  run-cap:
    scope: tenant+run
    unit: micros
    period: { limit: 20 USD, every: lifetime }
tenants:
  web: { labels: { department: engineering } }
  accounts: { labels: { department: sales } }
