# Five requests, one login and 100 tokens for each user. The buckets refill too slowly to affect the test.
schema: admissionBudget.v1
routes:
  - name: login
    match: { route: /login }
  - name: api
    match: { route: ["/api/*", "/v1/*"] }
    settle_unknown_after: 5m # books the hold of a request whose Envoy was killed
limits:
  logins:
    scope: tenant+user
    match: { route: /login }
    unit: requests
    bucket: { amount: 1, per: 24h }
  user-requests:
    scope: tenant+user
    unit: requests
    bucket: { amount: 5, per: 24h }
  tenant-requests:
    scope: tenant
    unit: requests
    bucket: { amount: 100, per: 24h }
  user-tokens:
    scope: tenant+user
    unit: tokens
    bucket: { amount: 100, per: 24h }
