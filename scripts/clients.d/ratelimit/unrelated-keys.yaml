# A plan for Envoy's descriptors with unrelated keys, each with its own limit. docs/guides/envoy.md has the actions that make them.
# The descriptors name no tenant, so the gateway needs `envoy.default_tenant`.
schema: admissionBudget.v1

# Each label has the name of a descriptor's key. Without `idle`, a value would keep its place for ever.
labels:
  remote_address: { from: caller, idle: 1h, values_max: 100_000 }
  path: { from: caller, idle: 1h }
  client: { from: caller, idle: 1h }
  header_match: { from: caller }

routes:
  - name: http

limits:
  address:
    scope: tenant+remote_address
    unit: requests
    bucket: { amount: 100, per: 60s }
  logins: # for descriptors with `header_match = login`, by address
    scope: tenant+remote_address
    unit: requests
    match: { labels: { header_match: login } }
    bucket: { amount: 5, per: 60s }
  path:
    scope: tenant+path
    unit: requests
    bucket: { amount: 1000, per: 60s }
  client:
    scope: tenant+client
    unit: requests
    bucket: { amount: 20, per: 60s }
