# The plan for the tests of clouds. It has the models under their makers' names, and refuses nobody.
schema: admissionBudget.v1
currency: USD
routes:
  - name: all
    match: { route: "*" }
prices:
  models:
    claude-sonnet-4-5: { input: 3 USD, output: 15 USD }
    claude-haiku-4-5: { input: 1 USD, output: 5 USD }
    gpt-oss-120b: { input: 0.15 USD, output: 0.60 USD }
    # The gateway does not take the ending -1:0 for a version.
    "openai.gpt-oss-120b-1:0": { input: 0.15 USD, output: 0.60 USD }
    "*": { input: 100 USD, output: 100 USD }
limits:
  money:
    scope: tenant
    unit: micros
    period: { limit: 1000 USD, every: lifetime }
