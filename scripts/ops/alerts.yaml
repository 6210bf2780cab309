# Alerts for Prometheus. Scrape the HTTP ports of all nodes of a cluster as one job, and its gateways as another:
#
#   scrape_configs:
#     - { job_name: holdfast, static_configs: [{ targets: ["10.0.0.1:7441", "10.0.0.2:7441", "10.0.0.3:7441"] }] }
#     - { job_name: holdfast-gateway, static_configs: [{ targets: ["10.0.0.9:8080"] }] }
#
# If access is closed, Prometheus needs a key of the role observer: `holdfast key create prometheus --observer`. Save it in a file, and
# add `authorization: { credentials_file: FILE }` to the jobs; with TLS also `scheme: https` and `tls_config: { ca_file: ca.pem }`.
#
# critical: capacity is refused, or soon will be. warning: look at it today.
# docs/reference/metrics.md and docs/guides/gateway.md explain the metrics, docs/operate/runbook.md what to do.
groups:
  - name: holdfast-nodes
    rules:
      - alert: HoldfastNoQuorum
        expr: sum by (job) (holdfast_is_leader) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: no member leads, so nothing is admitted"
          description: "`holdfast status` shows which members answer. A majority of them must run and reach each other."
      - alert: HoldfastMemberGone
        expr: count by (job) (holdfast_has_leader) < count by (job) (max_over_time(holdfast_has_leader[1h]))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: only {{ $value }} members answer, fewer than in the last hour"
          description: "The cluster may not survive the loss of another one. Start the member, or replace it."
      - alert: HoldfastMemberCutOff
        expr: holdfast_has_leader == 0 and on (job) sum by (job) (holdfast_is_leader) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not reach the leader"
          description: "Its log says why. Check the network between the peer ports."
      - alert: HoldfastMemberBehind
        expr: holdfast_applied_index < on (job) group_left () max by (job) (holdfast_applied_index offset 1m)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is more than a minute behind the others"
          description: "Its disk or its network is too slow, or it is getting a snapshot."
      - alert: HoldfastOldDisk
        expr: holdfast_raft_lacks_entries == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has an older copy of its disk, and no vote until it has caught up"
          description: "See `A disk was put back to an older copy` in docs/operate/runbook.md."
      - alert: HoldfastCopiedDisk
        expr: holdfast_raft_copied_disks > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses a process that runs with a copy of a member's disk"
          description: "See `Two copies of one disk` in docs/operate/runbook.md."
      - alert: HoldfastLedgersDiffer
        expr: increase(holdfast_digest_mismatches_total[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: the ledger of a member differs from that of the others"
          description: "The member has stopped itself. Keep its data directory for a report, and replace the member."
      - alert: HoldfastClock
        expr: abs(holdfast_clock_off_seconds) > 0.25 or holdfast_clocks_unconfirmed_seconds > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the clock is {{ $value | humanizeDuration }} off"
          description: "At 0.5 s (raft.clock_bound_ms), the member cannot lead. Check its time service."
      - alert: HoldfastClockStopsCommands
        expr: increase(holdfast_clock_faults_total[5m]) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} accepts no commands because of its clock"
          description: "See `Wrong clock` in docs/operate/runbook.md."
      - alert: HoldfastUsageRecordFull
        expr: increase(holdfast_usage_removed_early_total[1d]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} removes rows of the usage record before their time"
          description: "Raise `usage.bytes_max`, or export the rows (docs/concepts/usage-record.md)."
      - alert: HoldfastUsageRowsMissing
        expr: holdfast_usage_rows_missing > 0 unless increase(holdfast_usage_rows_copied_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} lacks {{ $value }} rows of the usage record, and no member gives them"
          description: "Start the members that are down, then run `holdfast usage verify`."
      - alert: HoldfastDiskLow
        expr: holdfast_disk_low == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} soon stops, because its disk is nearly full"
          description: "See `Full disk` in docs/operate/runbook.md."
      - alert: HoldfastDiskFillsUp
        expr: predict_linear(holdfast_disk_free_bytes[6h], 24 * 3600) < 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the disk is full within a day, if it goes on like this"
          description: "See `Full disk` in docs/operate/runbook.md."
      - alert: HoldfastSlowDisk
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(holdfast_log_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: 1 of 100 syncs of the log takes {{ $value | humanizeDuration }}"
          description: "Every answer waits for the disks of a majority. Use local SSDs, and no other load on them."
      - alert: HoldfastOverloaded
        expr: sum by (job) (rate(holdfast_failures_total{reason="OVERLOADED"}[5m])) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} refuses {{ $value | humanize }} commands a second, because too many wait"
          description: "Compare holdfast_queue_depth and holdfast_commit_seconds: is the leader's disk or processor the limit?"
      - alert: HoldfastCeiling
        expr: holdfast_ceiling_used / holdfast_ceiling_max >= 0.8
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.ceiling }} is {{ $value | humanizePercentage }} full"
          description: "When it is full, all tenants are refused. docs/reference/limits.md says who can fill it."
      - alert: HoldfastCeilingRefuses
        expr: rate(holdfast_ceiling_refusals_total[2m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing because of {{ $labels.ceiling }}"
          description: "It is full, or a tenant has its share of it (docs/reference/limits.md)."
      - alert: HoldfastCertificateEnds
        expr: holdfast_certificate_expires_seconds < 14 * 24 * 3600 or holdfast_gateway_certificate_expires_seconds < 14 * 24 * 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: its certificate ({{ $labels.certificate }}) ends in {{ $value | humanizeDuration }}"
          description: "`holdfast cert` renews it. Copy the new file over the old one: no restart is needed."
      - alert: HoldfastRevocationList
        expr: holdfast_revocation_list_outdated > 0 or holdfast_gateway_revocation_list_outdated > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use its list of revoked certificates, or the list has ended"
          description: "Certificates that were revoked lately may still have access there. Copy the authority's ca.crl again."

  - name: holdfast-ledger
    rules:
      - alert: HoldfastUsageUnknown
        expr: max by (job) (holdfast_usage_unknown_age_seconds) > 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: usage is unknown for {{ $value | humanizeDuration }}, and its capacity stays held"
          description: "`holdfast unknown list` shows the reservations, and `holdfast unknown resolve` ends them."
      - alert: HoldfastDebt
        expr: max by (job) (holdfast_lineages_in_debt) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} balances are in debt for an hour, and their subjects are suspended"
          description: "`holdfast events` shows whose. The next period or an adjustment repays it."
      - alert: HoldfastFrozen
        expr: max by (job) (holdfast_frozen) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} routes of tenants or users are frozen until somebody lifts it"
          description: "`holdfast events` shows why. `holdfast route unfreeze` lifts a freeze."
      - alert: HoldfastDisputed
        expr: max by (job) (holdfast_disputes) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} disputes wait for a decision, and shared limits do not count their usage"
          description: "`holdfast disputed list` shows them. `holdfast disputed confirm` and `holdfast disputed void` end them."
      - alert: HoldfastRejections
        expr: |
          sum by (job) (rate(holdfast_rejections_total[10m]))
            / sum by (job) (rate(holdfast_commands_total{command="reserve"}[10m])) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} refuses {{ $value | humanizePercentage }} of all requests by their limits"
          description: "`holdfast top refusals` shows who is refused, by what, and why."
      - alert: HoldfastGlobalLimit
        expr: sum by (job, unit, reason) (rate(holdfast_rejections_total{level="global"}[5m])) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: a limit for everybody refuses requests ({{ $labels.unit }}, {{ $labels.reason }})"
          description: "All tenants are affected. `holdfast quota --global` shows these limits."
      - alert: HoldfastWebhooksLate
        expr: max by (job) (holdfast_webhook_wait_seconds) > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: an event waits for its webhook for {{ $value | humanizeDuration }}"
          description: "The receiver does not answer, or refuses. The leader's log says which."

  - name: holdfast-gateways
    rules:
      - alert: HoldfastGatewayWithoutLedger
        expr: rate(holdfast_gateway_ledger_unavailable_total[2m]) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} gets no answers from the ledger"
          description: "What it does with requests meanwhile is the plan's on_unavailable."
      - alert: HoldfastGatewayUncounted
        expr: increase(holdfast_gateway_uncounted_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} let {{ $value | humanize }} requests through uncounted"
          description: "Their route is `open` in the plan, and the ledger did not answer."
      - alert: HoldfastGatewayUnsettled
        expr: holdfast_gateway_unknown_age_seconds > 900
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: an operation has ended for {{ $value | humanizeDuration }}, and the ledger does not know"
          description: "If it lasts longer than the route's usage_deadline, the usage becomes unknown."
      # The ceilings of caches and of traffic reports refuse no request.
      - alert: HoldfastGatewayCeiling
        expr: holdfast_gateway_ceiling_used{ceiling!~"replay_.*|traffic_.*"} / holdfast_gateway_ceiling_max >= 0.8
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.ceiling }} is {{ $value | humanizePercentage }} full"
          description: "When it is full, all tenants wait or are refused. docs/reference/limits.md says who can fill it."
      - alert: HoldfastGatewayCeilingRefuses
        expr: rate(holdfast_gateway_ceiling_refusals_total{ceiling!~"replay_.*|traffic_.*"}[2m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing because of {{ $labels.ceiling }}"
          description: "It is full, or a tenant has its share of it (docs/reference/limits.md)."
      - alert: HoldfastGatewaySameName
        expr: holdfast_gateway_shards_fenced == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: another gateway has the same name"
          description: "Give each gateway its own `name`."
      - alert: HoldfastGatewayTooOld
        expr: holdfast_gateway_plan_unreadable == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot read the plan in force, and follows an older one"
          description: "Start it with the program that the nodes have."
      - alert: HoldfastGatewayClock
        expr: abs(holdfast_gateway_clock_ahead_seconds) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the clock differs from the ledger's by {{ $value | humanizeDuration }}"
          description: "Check the time service of the gateway's machine."
