# The first plan of `holdfast up --plan api`. Each customer is a tenant. docs/reference/plan.md explains every key.
schema: admissionBudget.v1
unit_name: credits
refusal_advice: upgrade your plan # add a link to your prices

routes:
  - name: all
    match: { route: "*" }
    usage_deadline: 1m # the SDKs and a Limiter renew it while a request runs
    settle_unknown_after: 1m # what a crashed service has left open is then booked as held

# These amounts are those of the tier free.
limits:
  month: { scope: tenant, unit: credits, period: { limit: 1_000, every: month, starts_on: anchor } }
  rate: { scope: tenant, unit: requests, bucket: { amount: 60, per: 1m } }
  # A slot is freed just after the response, so a customer's next request may have to wait for it.
  parallel: { scope: tenant, unit: slots, concurrency: 2, wait_max: 5s }

# To upgrade a customer, with a month from the 15th: holdfast tenant set acme --tier pro --anchor 2027-01-15
tiers:
  free: {}
  pro: { limits: { month: 100_000, rate: 600, parallel: 20 } }

defaults: { tier: free }
