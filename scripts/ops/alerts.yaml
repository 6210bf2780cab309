# Alerts for Prometheus. docs/operate/alerts.md says how to scrape a cluster, and what to do about each alert.
#
# - The nodes of a cluster are one job, whose name ends in `holdfast`. Its gateways are another, whose name ends in `holdfast-gateway`.
# - Put the number of your gateways into HoldfastGatewaysMissing.
# - Each runbook_url begins with `docs/`. Replace that by the address of your copy of the manual.
#
# critical: capacity is refused, or soon will be. warning: look at it today.
groups:
  - name: holdfast-nodes
    rules:
      # The targets are down; or they have left service discovery within a day; or Prometheus has no node at all.
      - alert: HoldfastAllNodesDown
        expr: |
          (
            group by (job) (up{job=~".*holdfast"} or last_over_time(holdfast_has_leader[1d]))
              unless group by (job) (holdfast_has_leader)
          )
            or (absent(holdfast_has_leader{job="holdfast"}) unless on () (holdfast_has_leader or up{job=~".*holdfast"}))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: no node answers Prometheus"
          description: "If `holdfast status` gets no answer either, nothing is admitted: start the nodes. Otherwise mend the scraping."
          runbook_url: docs/operate/alerts.md#holdfastallnodesdown
      - alert: HoldfastNoQuorum
        expr: sum by (job) (holdfast_is_leader) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: no node leads, so nothing is admitted"
          description: "`holdfast status` shows which nodes answer. A majority of them must run and reach each other."
          runbook_url: docs/operate/alerts.md#holdfastnoquorum
      # One failover can take two elections. The hand-overs of a rolling restart are not counted.
      - alert: HoldfastFrequentElections
        # The counter appears with its first election, which `increase` would miss.
        expr: |
          max by (job) (
            (holdfast_unplanned_elections_total unless holdfast_unplanned_elections_total offset 10m)
              and holdfast_leader_changes_total offset 10m
            or increase(holdfast_unplanned_elections_total[10m])
          ) >= 3
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }}: {{ $value | printf "%.0f" }} unplanned elections in 10 minutes'
          description: "Requests wait during each one. `holdfast doctor` and the log lines with `leads in term` give the causes."
          runbook_url: docs/operate/alerts.md#holdfastfrequentelections
      # The members that the leader knows, or else any node, minus those that answer. A node that waits to join has no voters, and
      # does not count. Nodes of earlier releases do not tell the members, so their targets count.
      - alert: HoldfastMemberGone
        expr: |
          (
            max by (job) (holdfast_voters + holdfast_learners and holdfast_is_leader == 1)
              or max by (job) (holdfast_voters + holdfast_learners)
              or count by (job) (up)
          ) - count by (job) (holdfast_has_leader unless holdfast_voters == 0) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} of the nodes do not answer"
          description: "The cluster may not survive the loss of another one. Start the node, or replace it."
          runbook_url: docs/operate/alerts.md#holdfastmembergone
      - alert: HoldfastMemberCutOff
        expr: holdfast_has_leader == 0 and on (job) sum by (job) (holdfast_is_leader) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not reach the leader"
          description: "Its log says why. Check the network between the peer ports."
          runbook_url: docs/operate/alerts.md#holdfastmembercutoff
      - alert: HoldfastMemberBehind
        expr: holdfast_applied_index < on (job) group_left () max by (job) (holdfast_applied_index offset 1m)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is more than a minute behind the others"
          description: "Its disk or its network is too slow, or it is getting a snapshot."
          runbook_url: docs/operate/alerts.md#holdfastmemberbehind
      - alert: HoldfastOldDisk
        expr: holdfast_raft_lacks_entries == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has an older copy of its disk, and no vote until it has caught up"
          description: "See `A disk was put back to an older copy` in docs/operate/runbook.md."
          runbook_url: docs/operate/alerts.md#holdfastolddisk
      - alert: HoldfastCopiedDisk
        expr: holdfast_raft_copied_disks > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses a process that runs with a copy of a node's disk"
          description: "See `Two copies of one disk` in docs/operate/runbook.md."
          runbook_url: docs/operate/alerts.md#holdfastcopieddisk
      - alert: HoldfastLedgersDiffer
        expr: increase(holdfast_digest_mismatches_total[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: the ledger of a node differs from that of the others"
          description: "The node has stopped itself. Keep its data directory for a report, and replace the node."
          runbook_url: docs/operate/alerts.md#holdfastledgersdiffer
      - alert: HoldfastClock
        expr: abs(holdfast_clock_off_seconds) > 0.25 or holdfast_clocks_unconfirmed_seconds > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the clock is {{ $value | humanizeDuration }} off"
          description: "At 0.5 s (raft.clock_bound_ms), the node cannot lead. Check its time service."
          runbook_url: docs/operate/alerts.md#holdfastclock
      - alert: HoldfastClockStopsCommands
        expr: increase(holdfast_clock_faults_total[5m]) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} accepts no commands because of its clock"
          description: "See `Wrong clock` in docs/operate/runbook.md."
          runbook_url: docs/operate/alerts.md#holdfastclockstopscommands
      # Both times assume the average rate so far. Rows of less than a day say too little about it.
      - alert: HoldfastUsageRecordFillsUp
        expr: |
          (holdfast_usage_bytes_max / holdfast_usage_bytes - 1) * holdfast_usage_span_seconds < 28 * 86400
          and holdfast_usage_bytes_max / holdfast_usage_bytes * holdfast_usage_span_seconds < holdfast_usage_retention_seconds
          and holdfast_usage_span_seconds >= 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has room for less than four more weeks of usage rows"
          description: "It will then remove rows before their time. Enlarge the disk, or raise `usage.bytes_max` if you have set it."
          runbook_url: docs/operate/alerts.md#holdfastusagerecordfillsup
      - alert: HoldfastUsageRecordFull
        expr: increase(holdfast_usage_removed_early_total[1d]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} removes rows of the usage record before their time"
          description: "Enlarge the disk, raise `usage.bytes_max` if you have set it, or export the rows (docs/reference/usage-record.md)."
          runbook_url: docs/operate/alerts.md#holdfastusagerecordfull
      - alert: HoldfastUsageRowsMissing
        expr: holdfast_usage_rows_missing > 0 unless increase(holdfast_usage_rows_copied_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} lacks {{ $value }} rows of the usage record, and no node gives them"
          description: "Start the nodes that are down, then run `holdfast usage verify`."
          runbook_url: docs/operate/alerts.md#holdfastusagerowsmissing
      - alert: HoldfastDiskHangs
        expr: holdfast_disk_hangs == 1
        labels: { severity: critical }
        annotations:
          summary: "An operation on the disk of {{ $labels.instance }} does not return"
          description: "The node's `/readyz` names the file. Repair the disk, or replace the node."
          runbook_url: docs/operate/alerts.md#holdfastdiskhangs
      - alert: HoldfastDiskLow
        expr: holdfast_disk_low == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} soon stops, because its disk is nearly full"
          description: "See `Full disk` in docs/operate/runbook.md."
          runbook_url: docs/operate/alerts.md#holdfastdisklow
      - alert: HoldfastDiskFillsUp
        expr: predict_linear(holdfast_disk_free_bytes[6h], 24 * 3600) < 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the disk is full within a day, if it goes on like this"
          description: "See `Full disk` in docs/operate/runbook.md."
          runbook_url: docs/operate/alerts.md#holdfastdiskfillsup
      - alert: HoldfastNoBackup
        expr: |
          max by (job) (holdfast_backup_interval_seconds) == 0
            unless on (job) time() - (holdfast_backup_last_success_timestamp_seconds != 0) <= 25 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: no node has a schedule for backups, or a backup of the last day"
          description: "Set `backup.dir` on the nodes."
          runbook_url: docs/operate/alerts.md#holdfastnobackup
      - alert: HoldfastBackupTooOld
        expr: |
          holdfast_backup_interval_seconds > 0
            unless time() - (holdfast_backup_last_success_timestamp_seconds != 0) <= 2 * holdfast_backup_interval_seconds + 600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} should write a backup every {{ $value | humanizeDuration }}, and has no recent one"
          description: "Its log says why."
          runbook_url: docs/operate/alerts.md#holdfastbackuptooold
      - alert: HoldfastBackupsFail
        expr: increase(holdfast_backup_failures_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} could not write a backup"
          description: "Its log says why. Check the room in `backup.dir`, and who may write there."
          runbook_url: docs/operate/alerts.md#holdfastbackupsfail
      - alert: HoldfastReloadFailed
        expr: holdfast_config_last_reload_successful == 0 or holdfast_gateway_config_last_reload_successful == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has refused its new configuration, and runs with the old one"
          description: "It would not start with this file. Its log says what is wrong."
          runbook_url: docs/operate/alerts.md#holdfastreloadfailed
      # A cluster without a first command has version 0. A node of 0.9.0 does not tell what it supports.
      - alert: HoldfastUpgradeUnfinished
        expr: |
          min by (job) (holdfast_rules_version_supported) > (max by (job) (holdfast_rules_version) > 0)
            unless on (job) (holdfast_rules_version unless holdfast_rules_version_supported)
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: all nodes have supported rules version {{ $value }} for a day, but it is not active"
          description: "Upgrade the gateways. Run `holdfast upgrade finish` when you no longer need to go back."
          runbook_url: docs/operate/alerts.md#holdfastupgradeunfinished
      - alert: HoldfastSlowDisk
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(holdfast_log_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: 1 of 100 syncs of the log takes {{ $value | humanizeDuration }}"
          description: "Every answer waits for the disks of a majority. Use local SSDs, and no other load on them."
          runbook_url: docs/operate/alerts.md#holdfastslowdisk
      - alert: HoldfastOverloaded
        expr: sum by (job) (rate(holdfast_failures_total{reason="OVERLOADED"}[5m])) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} refuses {{ $value | humanize }} commands a second, because too many wait"
          description: "Compare holdfast_queue_depth and holdfast_commit_seconds: is the leader's disk or processor the limit?"
          runbook_url: docs/operate/alerts.md#holdfastoverloaded
      - alert: HoldfastCeiling
        expr: holdfast_ceiling_used / holdfast_ceiling_max >= 0.8
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.ceiling }} is {{ $value | humanizePercentage }} full"
          description: "When it is full, all tenants are refused. docs/reference/limits.md says who can fill it."
          runbook_url: docs/operate/alerts.md#holdfastceiling
      - alert: HoldfastCeilingRefuses
        expr: rate(holdfast_ceiling_refusals_total[2m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing because of {{ $labels.ceiling }}"
          description: "It is full, or a tenant has its share of it (docs/reference/limits.md)."
          runbook_url: docs/operate/alerts.md#holdfastceilingrefuses
      - alert: HoldfastCertificateEnds
        expr: holdfast_certificate_expires_seconds < 14 * 24 * 3600 or holdfast_gateway_certificate_expires_seconds < 14 * 24 * 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: its certificate ({{ $labels.certificate }}) ends in {{ $value | humanizeDuration }}"
          description: "Renew it (docs/operate/tls.md#renew-them). Copy the new file over the old one: no restart is needed."
          runbook_url: docs/operate/alerts.md#holdfastcertificateends
      - alert: HoldfastRevocationList
        expr: holdfast_revocation_list_outdated > 0 or holdfast_gateway_revocation_list_outdated > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use its list of revoked certificates, or the list has ended"
          description: "Certificates that were revoked lately may still have access there. Copy the authority's ca.crl again."
          runbook_url: docs/operate/alerts.md#holdfastrevocationlist

  - name: holdfast-ledger
    rules:
      - alert: HoldfastUsageUnknown
        expr: max by (job) (holdfast_usage_unknown_age_seconds) > 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: usage is unknown for {{ $value | humanizeDuration }}, and its capacity stays held"
          description: "`holdfast unknown list` shows the reservations, and `holdfast unknown resolve ID --as-held --reason TEXT` ends one."
          runbook_url: docs/operate/alerts.md#holdfastusageunknown
      - alert: HoldfastDebt
        expr: max by (job) (holdfast_lineages_in_debt) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} balances are in debt for an hour, and their subjects are suspended"
          description: "`holdfast events` shows whose. The next period or an adjustment repays it."
          runbook_url: docs/operate/alerts.md#holdfastdebt
      - alert: HoldfastFrozen
        expr: max by (job) (holdfast_frozen) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} routes of tenants or users are frozen until somebody lifts it"
          description: "`holdfast events` shows why. `holdfast route unfreeze ROUTE --tenant TENANT --reason TEXT` lifts a freeze."
          runbook_url: docs/operate/alerts.md#holdfastfrozen
      - alert: HoldfastDisputed
        expr: max by (job) (holdfast_disputes) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} disputes wait for a decision, and shared limits do not count their usage"
          description: "`holdfast disputed list` shows them. `holdfast disputed confirm ID --reason TEXT` or `holdfast disputed void ID --reason TEXT` ends one."
          runbook_url: docs/operate/alerts.md#holdfastdisputed
      # A reserve on a provider's quota is no request of its own, so it counts on neither side.
      - alert: HoldfastRejections
        expr: |
          sum by (job) (rate(holdfast_rejections_total{level!="upstream"}[10m]))
            / sum by (job) (rate(holdfast_commands_total{command="reserve"}[10m])
              or -rate(holdfast_rejections_total{level="upstream"}[10m])
              or -rate(holdfast_quota_admissions_total[10m])) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} refuses {{ $value | humanizePercentage }} of all requests by their limits"
          description: "`holdfast top refusals` shows who is refused, by what, and why."
          runbook_url: docs/operate/alerts.md#holdfastrejections
      # A freeze, or a request that is larger than the whole limit, affects only its own caller.
      - alert: HoldfastGlobalLimit
        expr: sum by (job, unit, reason) (rate(holdfast_rejections_total{level="global", reason!~"frozen|never fits"}[5m])) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: a limit for everybody refuses requests ({{ $labels.unit }}, {{ $labels.reason }})"
          description: "All tenants are affected. `holdfast quota --global` shows these limits."
          runbook_url: docs/operate/alerts.md#holdfastgloballimit
      - alert: HoldfastWebhooksLate
        expr: max by (job) (holdfast_webhook_wait_seconds) > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: an event waits for its webhook for {{ $value | humanizeDuration }}"
          description: "The receiver does not answer, or refuses. The leader's log says which."
          runbook_url: docs/operate/alerts.md#holdfastwebhookslate

  - name: holdfast-gateways
    rules:
      - alert: HoldfastGatewayDown
        expr: up{job=~".*holdfast-gateway"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          description: "Start the gateway with its journal. If you have retired it, remove it from the targets."
          runbook_url: docs/operate/alerts.md#holdfastgatewaydown
      - alert: HoldfastAllGatewaysDown
        expr: max by (job) (up{job=~".*holdfast-gateway"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: no gateway answers Prometheus"
          description: "If callers get no answer either, start the gateways. Otherwise mend the scraping."
          runbook_url: docs/operate/alerts.md#holdfastallgatewaysdown
      # For gateways that leave service discovery when they die. The 1 at the end is the least number of gateways that you run.
      - alert: HoldfastGatewaysMissing
        expr: (count(up{job=~".*holdfast-gateway"} or holdfast_gateway_running) or vector(0)) < 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus knows only {{ $value }} gateways"
          description: "Start the missing ones. If you have retired them, lower the number in this rule."
          runbook_url: docs/operate/alerts.md#holdfastgatewaysmissing
      - alert: HoldfastGatewayReportsLost
        expr: increase(holdfast_gateway_reports_lost_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has lost reports of usage, so no limit counts that usage"
          description: "Its log has the amounts. `holdfast report TENANT --route ROUTE --amount tokens=AMOUNT` books them."
          runbook_url: docs/operate/alerts.md#holdfastgatewayreportslost
      - alert: HoldfastGatewayWithoutLedger
        expr: rate(holdfast_gateway_ledger_unavailable_total[2m]) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} gets no answers from the ledger, or has no access to it"
          description: "What it does with requests meanwhile is the plan's on_unavailable."
          runbook_url: docs/operate/alerts.md#holdfastgatewaywithoutledger
      - alert: HoldfastUpstreamDown
        expr: sum by (job, upstream) (holdfast_gateway_upstream_failing) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: the upstream {{ $labels.upstream }} fails at {{ $value }} of the gateways"
          description: "`holdfast doctor` names the gateways, and their logs have the cause."
          runbook_url: docs/operate/alerts.md#holdfastupstreamdown
      # `for` is longer than the range, so that one burst does not fire.
      - alert: HoldfastUpstreamsBusy
        expr: sum by (job) (rate(holdfast_gateway_requests_total{outcome="upstream_busy"}[4m])) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: callers get upstream_busy, because no upstream of their model has room"
          description: "`holdfast top rates` shows the quotas of providers, and who uses them."
          runbook_url: docs/operate/alerts.md#holdfastupstreamsbusy
      - alert: HoldfastGatewayUncounted
        expr: increase(holdfast_gateway_uncounted_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} let {{ $value | humanize }} requests through uncounted"
          description: "Their route is `open` in the plan, and the ledger was busy or did not answer."
          runbook_url: docs/operate/alerts.md#holdfastgatewayuncounted
      - alert: HoldfastGatewayMoneyUnstated
        expr: increase(holdfast_gateway_money_unstated_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} gets tokens without money, so a limit on money does not count that usage"
          description: "Its log names the limit and a tenant. The caller must state `micros` when it reserves or reports."
          runbook_url: docs/operate/alerts.md#holdfastgatewaymoneyunstated
      # The age counts from the operation's start. Without `for`, one failed settlement of a long stream would fire.
      - alert: HoldfastGatewayUnsettled
        expr: holdfast_gateway_unknown_age_seconds > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: an operation began {{ $value | humanizeDuration }} ago, and the ledger does not know that it has ended"
          description: "If it lasts longer than the route's usage_deadline, the usage becomes unknown."
          runbook_url: docs/operate/alerts.md#holdfastgatewayunsettled
      # The ceilings of caches and of traffic reports refuse no request.
      - alert: HoldfastGatewayCeiling
        expr: holdfast_gateway_ceiling_used{ceiling!~"replay_.*|traffic_.*"} / holdfast_gateway_ceiling_max >= 0.8
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.ceiling }} is {{ $value | humanizePercentage }} full"
          description: "When it is full, all tenants wait or are refused. docs/reference/limits.md says who can fill it."
          runbook_url: docs/operate/alerts.md#holdfastgatewayceiling
      - alert: HoldfastGatewayCeilingRefuses
        expr: rate(holdfast_gateway_ceiling_refusals_total{ceiling!~"replay_.*|traffic_.*"}[2m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing because of {{ $labels.ceiling }}"
          description: "It is full, or a tenant has its share of it (docs/reference/limits.md)."
          runbook_url: docs/operate/alerts.md#holdfastgatewayceilingrefuses
      - alert: HoldfastGatewaySameName
        expr: holdfast_gateway_shards_fenced == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: another gateway has the same name"
          description: "Give each gateway its own `name`."
          runbook_url: docs/operate/alerts.md#holdfastgatewaysamename
      - alert: HoldfastGatewayTooOld
        expr: holdfast_gateway_plan_unreadable == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot read the active plan, and follows an older one"
          description: "Start it with the program that the nodes have."
          runbook_url: docs/operate/alerts.md#holdfastgatewaytooold
      - alert: HoldfastGatewayClock
        expr: abs(holdfast_gateway_clock_ahead_seconds) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the clock differs from the ledger's by {{ $value | humanizeDuration }}"
          description: "Check the time service of the gateway's machine."
          runbook_url: docs/operate/alerts.md#holdfastgatewayclock
      # A near end alone is normal: metadata servers repeat a token until its last minutes. `for` is longer than the range, so that one
      # failure does not fire.
      - alert: HoldfastGatewayCredential
        expr: |
          holdfast_gateway_identity_expiry_timestamp_seconds == 0
            or (holdfast_gateway_identity_expiry_timestamp_seconds - time() < 1800
              and increase(holdfast_gateway_identity_renewal_failures_total[3m]) > 0)
        for: 4m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} gets no new credential for the upstream {{ $labels.upstream }}"
          description: "It has none, or one that ends within 30 minutes. Its log says why renewals fail."
          runbook_url: docs/operate/alerts.md#holdfastgatewaycredential
