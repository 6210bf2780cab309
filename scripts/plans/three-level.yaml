# Three levels (global, tenant, user), each with a rate and a total.
# docs/reference/plan.md explains every key. Check your changes with `holdfast plan check FILE`.
schema: admissionBudget.v1
currency: CNY

# Routes decide how requests are admitted. A request belongs to the first route that matches it.
routes:
  - name: chat.generate # matches requests of this name, unless `match` says otherwise
    reservation_max: { tokens: 200_000, micros: 50 CNY } # a larger request is invalid
    hold_ttl: 60s # a reservation that is not started by then returns its units
    usage_deadline: 15m # a started one without a settlement by then has unknown usage and stays held
    usage_deadline_max: 26h # limit for jobs that renew their deadline
    settle_unknown_after: 5m # unknown usage is then booked as held; a late settlement corrects it
    debt_max: { tokens: 1_000_000, micros: 100 CNY } # more debt freezes the subject on this route
    execution_max: { tokens: 1_000_000, micros: 100 CNY } # a single execution over this freezes it too
    priority: 10
    degrade:
      heavy: # from 95 % of a total on: cheaper and shorter answers, so that the rest lasts longer
        model: { large: small }
        max_tokens: 512
        without: [reasoning_effort]

  - name: embeddings
    match: { route: [embeddings, "embeddings.*"] }
    settle_unknown_after: 5m
    reservation_max: { tokens: 2_000_000, micros: 50 CNY }
    debt_max: { tokens: 1_000_000, micros: 100 CNY }
    execution_max: { tokens: 2_500_000, micros: 100 CNY }

  - name: other
    match: { route: "*" }
    settle_unknown_after: 5m
    # Every route needs these maxima. Without them, one user's wrong number can use up the limits that others share.
    debt_max: { tokens: 1_000_000, micros: 100 CNY }
    execution_max: { tokens: 1_000_000, micros: 100 CNY }

# Prices of a million tokens, for limits that count money.
prices:
  models:
    large: { input: 14 CNY, output: 56 CNY, cached: 1.40 CNY }
    small: { input: 1 CNY, output: 4 CNY }
    embedding: { input: 0.50 CNY, output: 0 }
  unknown: { input: 14 CNY, output: 56 CNY } # any other model: the highest price

# Limits: the unit, the scope and the amount of each.
limits:
  # For the whole platform.
  global-qps:
    scope: global
    unit: requests
    bucket: { amount: 500, per: 1s, burst: 500 }
  global-tokens-month:
    scope: global
    unit: tokens
    period: { limit: 500_000_000, every: month, zone: Asia/Shanghai }

  # For each tenant. The tenant's tier or record may override the amounts.
  tenant-qps:
    scope: tenant
    unit: requests
    bucket: { amount: 10, per: 1s }
  tenant-tokens-month:
    scope: tenant
    unit: tokens
    period: { limit: 5_000_000, every: month, zone: Asia/Shanghai }
    ladder: { alert: 80%, degrade: 95% } # these are the defaults
  tenant-money-month:
    scope: tenant
    unit: micros # millionths of the currency
    period: { limit: unlimited, every: month, zone: Asia/Shanghai }

  # For each user of a tenant.
  user-qps:
    scope: tenant+user
    unit: requests
    bucket: { amount: 5, per: 1s }
  user-requests-day:
    scope: tenant+user
    unit: requests
    period: { limit: 200, every: day, zone: Asia/Shanghai }

# A tier overrides limits for its tenants, and sets their weight when requests queue for an upstream.
tiers:
  standard:
    weight: 5
    limits:
      tenant-qps: 50
      tenant-tokens-month: 50_000_000
  trial:
    weight: 1
    limits:
      tenant-qps: 10
      tenant-tokens-month: 5_000_000

# Records of tenants. `holdfast tenant set` changes a record without publishing the plan.
tenants:
  acme:
    tier: standard
    limits:
      tenant-money-month: 4000 CNY
  beta:
    tier: trial
  demo:
    tier: trial

# For tenants without a record.
defaults:
  tier: trial
