# Budgets for a company: company > department > team > person > key, with caps for expensive models and for one agent run.
# A request is admitted on all limits that apply to it, or on none.
# docs/reference/plan.md explains every key. Check your changes with `holdfast plan check FILE`.
schema: admissionBudget.v1
currency: USD

# A team is a tenant, and a person is a user of it. Labels add the other levels. The label `key` is built in.
labels:
  department:
    from: tenant # see `tenants` below; a caller cannot choose it
    required: true # so that no team spends outside the budget of a department
    values: [engineering, research, sales]
  run:
    from: caller # this guards against an agent in a loop, not against a caller that lies
    # Claude Code, Codex and opencode send one of these by themselves.
    header: [x-run-id, x-claude-code-session-id, session-id, x-parent-session-id, x-session-id]
    idle: 7d # a run that is unused for this long ends; after that, its name has a new budget
    values_max: 10_000 # runs of one team that have not ended

routes:
  - name: all
    match: { route: "*" }
    settle_unknown_after: 5m # what a lost gateway has left open is then booked as held
    min_tokens: 1024 # near the end of a budget, a request gets a shorter response instead of a refusal
    reservation_max: { micros: 50 USD } # a larger request is invalid
    # Without these two, one person's wrong number can use up the limits that others share.
    execution_max: { micros: 100 USD }
    debt_max: { micros: 100 USD }

# Prices of a million tokens. These are examples: `holdfast prices import LIST --into FILE` puts in the current ones.
prices:
  models:
    large: { input: 5 USD, output: 25 USD, cached: 0.50 USD } # these three are the models of `holdfast stand-in`
    small: { input: 1 USD, output: 5 USD, cached: 0.10 USD }
    embedding: { input: 0.10 USD, output: 0 }
    "claude-opus-*": { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD }
    "claude-sonnet-*": { input: 3 USD, output: 15 USD, cached: 0.30 USD, cache_write: 3.75 USD, cache_write_hour: 6 USD }
    "claude-haiku-*": { input: 1 USD, output: 5 USD, cached: 0.10 USD, cache_write: 1.25 USD, cache_write_hour: 2 USD }
  unknown: refuse # a new model cannot be used until it has a price

# Each department, team, person, key and run has its own balance, with the amount that stands here. To give one of them another:
#   holdfast limit set department-month "20000 USD" --label department=engineering
#   holdfast limit set person-month "900 USD" --tenant web --user ada
# The unit `micros` is money. A running request holds the price of its longest response. With `wait_max`, other requests wait for that
# hold to return.
limits:
  company-month:
    scope: global
    unit: micros
    period: { limit: 30000 USD, every: month }
    wait_max: 30s

  department-month:
    scope: department # all teams of a department share it
    unit: micros
    period: { limit: 12000 USD, every: month }
    wait_max: 30s

  team-month:
    scope: tenant
    unit: micros
    period: { limit: 3000 USD, every: month }
    wait_max: 30s

  person-month: # for keys that belong to a person: `holdfast key create ada-laptop --tenant web --user ada`
    scope: tenant+user
    unit: micros
    period: { limit: 500 USD, every: month }
    wait_max: 30s

  key-month: # `holdfast key create … --budget key-month="1000 USD"` gives a new key another amount
    scope: tenant+key
    unit: micros
    period: { limit: 200 USD, every: month }
    wait_max: 30s

  expensive-models-month: # a part of the department's budget; research has no such cap
    scope: department
    unit: micros
    match:
      model: [large, "claude-opus-*"]
      labels: { department: [engineering, sales] }
    period: { limit: 4000 USD, every: month }
    wait_max: 30s

  # One run of an agent, with all its sub-agents. A refusal names the command that lets the run go on.
  run-cap:
    scope: tenant+run
    unit: micros
    period: { limit: 20 USD, every: lifetime }
    wait_max: 30s
    ladder: none # no alert for each run at 80 %

# The teams. `holdfast tenant label TEAM department=NAME` adds or moves one without publishing the plan.
tenants:
  platform:
    labels: { department: engineering }
    limits: { team-month: 6000 USD }
  web:
    labels: { department: engineering }
  mobile:
    labels: { department: engineering }
  agents:
    labels: { department: research }
    limits: { team-month: 8000 USD, person-month: 2000 USD, key-month: 1000 USD }
  evals:
    labels: { department: research }
  accounts:
    labels: { department: sales }
  marketing:
    labels: { department: sales }
