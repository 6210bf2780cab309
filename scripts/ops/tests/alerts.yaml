# Which alerts fire, and that none does while all is well. scripts/check.d/alerts runs it. The first test has every metric that a rule reads.
rule_files: [../alerts.yaml]
evaluation_interval: 1m
tests:
  # All is well, also while the leader changes, a member and a gateway restart, and a wrong configuration is corrected.
  - interval: 15s
    input_series:
      - { series: 'holdfast_is_leader{job="holdfast", instance="a"}', values: "1x100 0x200" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="b"}', values: "0x100 1x200" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="a"}', values: "1x100 _x4 1x200" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="b"}', values: "1x300" }
      - { series: 'holdfast_applied_index{job="holdfast", instance="a"}', values: "0+1000x300" }
      - { series: 'holdfast_applied_index{job="holdfast", instance="b"}', values: "0+1000x300" }
      - { series: 'holdfast_clock_off_seconds{job="holdfast", instance="a"}', values: "0.01x300" }
      - { series: 'holdfast_disk_free_bytes{job="holdfast", instance="a"}', values: "50000000000-1000x300" }
      - { series: 'holdfast_disk_hangs{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_disk_low{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_usage_bytes{job="holdfast", instance="a"}', values: "100x300" }
      - { series: 'holdfast_usage_bytes_max{job="holdfast", instance="a"}', values: "1000x300" }
      - { series: 'holdfast_usage_span_seconds{job="holdfast", instance="a"}', values: "4320000x300" }
      - { series: 'holdfast_usage_retention_seconds{job="holdfast", instance="a"}', values: "34560000x300" }
      - { series: 'holdfast_usage_removed_early_total{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_usage_rows_missing{job="holdfast", instance="a"}', values: "900-1x300" }
      - { series: 'holdfast_usage_rows_copied_total{job="holdfast", instance="a"}', values: "0+1x300" }
      - { series: 'holdfast_certificate_expires_seconds{job="holdfast", instance="a"}', values: "7000000-15x300" }
      - { series: 'holdfast_revocation_list_outdated{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_commands_total{job="holdfast", instance="a", command="reserve", outcome="done"}', values: "0+1500x300" }
      - { series: 'holdfast_rejections_total{job="holdfast", instance="a", level="user", unit="requests", reason="spent"}', values: "0+15x300" }
      - { series: 'holdfast_usage_unknown_age_seconds{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_disputes{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_gateway_ledger_unavailable_total{job="holdfast-gateway", instance="g"}', values: "3x300" }
      - { series: 'holdfast_ceiling_used{job="holdfast", instance="a", ceiling="tenant_calls"}', values: "79x300" }
      - { series: 'holdfast_ceiling_max{job="holdfast", instance="a", ceiling="tenant_calls"}', values: "100x300" }
      - { series: 'holdfast_ceiling_refusals_total{job="holdfast", instance="a", ceiling="tenant_calls"}', values: "3x300" }
      - { series: 'holdfast_gateway_ceiling_used{job="holdfast-gateway", instance="g", ceiling="body_bytes"}', values: "79x300" }
      - { series: 'holdfast_gateway_ceiling_max{job="holdfast-gateway", instance="g", ceiling="body_bytes"}', values: "100x300" }
      - { series: 'holdfast_gateway_ceiling_refusals_total{job="holdfast-gateway", instance="g", ceiling="body_bytes"}', values: "3x300" }
      - { series: 'holdfast_gateway_ceiling_used{job="holdfast-gateway", instance="g", ceiling="traffic_rows"}', values: "100x300" }
      - { series: 'holdfast_gateway_ceiling_max{job="holdfast-gateway", instance="g", ceiling="traffic_rows"}', values: "100x300" }
      - { series: 'holdfast_gateway_ceiling_refusals_total{job="holdfast-gateway", instance="g", ceiling="traffic_rows"}', values: "0+5x300" }
      - { series: 'up{job="holdfast", instance="a"}', values: "1x100 0x3 1x200" }
      - { series: 'up{job="holdfast", instance="b"}', values: "1x300" }
      - { series: 'up{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'up{job="holdfast-gateway", instance="g2"}', values: "1x100 0x8 1x200" }
      - { series: 'holdfast_gateway_running{job="holdfast-gateway", instance="g"}', values: "3x300" }
      - { series: 'holdfast_voters{job="holdfast", instance="b"}', values: "2x300" }
      - { series: 'holdfast_learners{job="holdfast", instance="b"}', values: "0x300" }
      - { series: 'holdfast_raft_lacks_entries{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_raft_copied_disks{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_digest_mismatches_total{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_clocks_unconfirmed_seconds{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_clock_faults_total{job="holdfast", instance="a"}', values: "0x300" }
      # A failover with two elections, which both members see. Then one of them restarts.
      - { series: 'holdfast_unplanned_elections_total{job="holdfast", instance="a"}', values: "5x90 7x9 _x4 0x200" }
      - { series: 'holdfast_unplanned_elections_total{job="holdfast", instance="b"}', values: "5x90 7x210" }
      - { series: 'holdfast_leader_changes_total{job="holdfast", instance="b"}', values: "6x90 8x210" }
      - { series: 'holdfast_rejections_total{job="holdfast", instance="a", level="global", unit="tokens", reason="frozen"}', values: "0+1x300" }
      - { series: 'holdfast_rejections_total{job="holdfast", instance="a", level="global", unit="tokens", reason="never fits"}', values: "0+1x300" }
      # An upstream fails for a moment.
      - { series: 'holdfast_gateway_upstream_failing{job="holdfast-gateway", instance="g", upstream="u"}', values: "0x100 1x2 0x197" }
      # A provider's quota is full, and the next upstream serves all requests but one burst.
      - { series: 'holdfast_rejections_total{job="holdfast", instance="b", level="upstream", unit="tokens", reason="spent"}', values: "0+9000x300" }
      - { series: 'holdfast_commands_total{job="holdfast", instance="b", command="reserve", outcome="refused"}', values: "0+9000x300" }
      - { series: 'holdfast_quota_admissions_total{job="holdfast", instance="c", level="upstream"}', values: "0+50x300" }
      - { series: 'holdfast_commands_total{job="holdfast", instance="c", command="reserve", outcome="done"}', values: "0+100x300" }
      - { series: 'holdfast_gateway_requests_total{job="holdfast-gateway", instance="g", outcome="upstream_busy"}', values: "0x100 9x200" }
      - { series: 'holdfast_lineages_in_debt{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_frozen{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_webhook_wait_seconds{job="holdfast", instance="a"}', values: "5x300" }
      - { series: 'holdfast_backup_interval_seconds{job="holdfast", instance="a"}', values: "600x300" }
      - { series: 'holdfast_backup_last_success_timestamp_seconds{job="holdfast", instance="a"}', values: "0x8 120+15x292" }
      - { series: 'holdfast_backup_failures_total{job="holdfast", instance="a"}', values: "2x300" }
      - { series: 'holdfast_backup_interval_seconds{job="holdfast", instance="b"}', values: "0x300" }
      - { series: 'holdfast_backup_last_success_timestamp_seconds{job="holdfast", instance="b"}', values: "0x300" }
      - { series: 'holdfast_config_last_reload_successful{job="holdfast", instance="a"}', values: "1x100 0x8 1x200" }
      - { series: 'holdfast_rules_version{job="holdfast", instance="a"}', values: "16x100 17x200" }
      - { series: 'holdfast_rules_version_supported{job="holdfast", instance="a"}', values: "17x300" }
      - { series: 'holdfast_failures_total{job="holdfast", instance="a", reason="OVERLOADED"}', values: "4x300" }
      - { series: 'holdfast_failures_total{job="holdfast", instance="a", reason="NOT_LEADER"}', values: "0+1x300" }
      - { series: 'holdfast_log_sync_seconds_bucket{job="holdfast", instance="a", le="0.01"}', values: "0+20x300" }
      - { series: 'holdfast_log_sync_seconds_bucket{job="holdfast", instance="a", le="1"}', values: "0+20x300" }
      - { series: 'holdfast_log_sync_seconds_bucket{job="holdfast", instance="a", le="+Inf"}', values: "0+20x300" }
      - { series: 'holdfast_gateway_config_last_reload_successful{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'holdfast_gateway_certificate_expires_seconds{job="holdfast-gateway", instance="g"}', values: "7000000-15x300" }
      - { series: 'holdfast_gateway_reports_lost_total{job="holdfast-gateway", instance="g"}', values: "2x300" }
      - { series: 'holdfast_gateway_uncounted_total{job="holdfast-gateway", instance="g"}', values: "2x300" }
      - { series: 'holdfast_gateway_money_unstated_total{job="holdfast-gateway", instance="g"}', values: "2x300" }
      - { series: 'holdfast_gateway_unknown_age_seconds{job="holdfast-gateway", instance="g"}', values: "30x100 1200+15x6 0x194" }
      - { series: 'holdfast_gateway_clock_ahead_seconds{job="holdfast-gateway", instance="g"}', values: "-0.2x300" }
      - { series: 'holdfast_gateway_revocation_list_outdated{job="holdfast-gateway", instance="g"}', values: "0x300" }
      - { series: 'holdfast_gateway_shards_fenced{job="holdfast-gateway", instance="g"}', values: "0x300" }
      - { series: 'holdfast_gateway_plan_unreadable{job="holdfast-gateway", instance="g"}', values: "0x300" }
      # The first token takes a moment. The metadata server repeats it until two minutes before its end, and fails once.
      - series: 'holdfast_gateway_identity_expiry_timestamp_seconds{job="holdfast-gateway", instance="g", upstream="u"}'
        values: "0 3600x230 7200x70"
      - series: 'holdfast_gateway_identity_renewal_failures_total{job="holdfast-gateway", instance="g", upstream="u"}'
        values: "0x200 1x100"
    promql_expr_test:
      - { eval_time: 70m, expr: 'last_over_time(ALERTS{alertstate="firing"}[70m])', exp_samples: [] }

  # No member leads, and one is gone.
  - interval: 1m
    input_series:
      - { series: 'up{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="a"}', values: "1x20 0x280" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="a"}', values: "1x20 0x280" }
      - { series: 'holdfast_voters{job="holdfast", instance="a"}', values: "2x300" }
      - { series: 'holdfast_learners{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="b"}', values: "1x20 stale" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="b"}', values: "0x20 stale" }
      - { series: 'holdfast_voters{job="holdfast", instance="b"}', values: "2x20 stale" }
      - { series: 'holdfast_learners{job="holdfast", instance="b"}', values: "0x20 stale" }
    promql_expr_test:
      - eval_time: 40m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastMemberGone"}', value: 1 }
          - { labels: '{alertname="HoldfastNoQuorum"}', value: 1 }
      - eval_time: 90m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastMemberGone"}', value: 1 }
          - { labels: '{alertname="HoldfastNoQuorum"}', value: 1 }

  # All nodes are down for 100 minutes.
  - interval: 1m
    input_series:
      - { series: 'up{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'up{job="holdfast", instance="a"}', values: "1x10 0x99 1x100" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="a"}', values: "1x10 stale _x99 1x100" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="a"}', values: "1x10 stale _x99 1x100" }
    promql_expr_test:
      - eval_time: 13m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastAllNodesDown"}', value: 1 }
      - eval_time: 100m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastAllNodesDown"}', value: 1 }
      - eval_time: 115m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []

  # All nodes of one cluster leave service discovery, and another cluster is well.
  - interval: 1m
    input_series:
      - { series: 'up{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'up{job="eu-holdfast", instance="x"}', values: "1x10 stale" }
      - { series: 'holdfast_has_leader{job="eu-holdfast", instance="x"}', values: "1x10 stale" }
      - { series: 'holdfast_is_leader{job="eu-holdfast", instance="x"}', values: "1x10 stale" }
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 13m
        expr: count by (alertname) (ALERTS{alertstate="firing", job="eu-holdfast"})
        exp_samples:
          - { labels: '{alertname="HoldfastAllNodesDown"}', value: 1 }
      - eval_time: 90m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastAllNodesDown"}', value: 1 }

  # Prometheus has never seen a node or a gateway.
  - interval: 1m
    input_series: []
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastAllNodesDown"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewaysMissing"}', value: 1 }

  # A member stays dead, and its target is gone. A node that waits to join hides nothing. After 90 minutes the member is removed,
  # which only the leader knows yet.
  - interval: 1m
    input_series:
      - { series: 'up{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_voters{job="holdfast", instance="a"}', values: "3x90 2x60" }
      - { series: 'holdfast_learners{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="b"}', values: "1x300" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="b"}', values: "0x300" }
      - { series: 'holdfast_voters{job="holdfast", instance="b"}', values: "3x300" }
      - { series: 'holdfast_learners{job="holdfast", instance="b"}', values: "0x300" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="c"}', values: "1x10 stale" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="c"}', values: "0x10 stale" }
      - { series: 'holdfast_voters{job="holdfast", instance="c"}', values: "3x10 stale" }
      - { series: 'holdfast_learners{job="holdfast", instance="c"}', values: "0x10 stale" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="d"}', values: "0x300" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="d"}', values: "0x300" }
      - { series: 'holdfast_voters{job="holdfast", instance="d"}', values: "0x300" }
      - { series: 'holdfast_learners{job="holdfast", instance="d"}', values: "0x300" }
    promql_expr_test:
      - eval_time: 14m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname="HoldfastMemberGone"})
        exp_samples: []
      - eval_time: 17m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname="HoldfastMemberGone"})
        exp_samples:
          - { labels: '{alertname="HoldfastMemberGone"}', value: 1 }
      - eval_time: 85m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname="HoldfastMemberGone"})
        exp_samples:
          - { labels: '{alertname="HoldfastMemberGone"}', value: 1 }
      - eval_time: 93m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname="HoldfastMemberGone"})
        exp_samples: []

  # A removed member whose target is still there.
  - interval: 1m
    input_series:
      - { series: 'up{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_voters{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_learners{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'up{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'up{job="holdfast", instance="b"}', values: "0x300" }
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []

  # A dead member among nodes of an earlier release.
  - interval: 1m
    input_series:
      - { series: 'up{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'up{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'up{job="holdfast", instance="b"}', values: "1x10 0x290" }
    promql_expr_test:
      - eval_time: 90m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastMemberGone"}', value: 1 }

  # A gateway stays dead, until it is retired after 90 minutes. Then the other one dies, and at last leaves service discovery.
  - interval: 1m
    input_series:
      - { series: 'holdfast_has_leader{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'up{job="holdfast-gateway", instance="g"}', values: "1x100 0x14 stale" }
      - { series: 'up{job="holdfast-gateway", instance="g2"}', values: "1x10 0x79 stale" }
    promql_expr_test:
      - eval_time: 85m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastGatewayDown"}', value: 1 }
      - eval_time: 93m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 110m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastAllGatewaysDown"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayDown"}', value: 1 }
      - eval_time: 125m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastGatewaysMissing"}', value: 1 }

  # The last node is upgraded after 2 h, and the upgrade is finished after 28 h. The other clusters have nothing to finish:
  # one has a node of 0.9.0, and one has had no command.
  - interval: 4m
    input_series:
      - { series: 'holdfast_rules_version{job="holdfast", instance="a"}', values: "16x420 17x30" }
      - { series: 'holdfast_rules_version{job="holdfast", instance="b"}', values: "16x420 17x30" }
      - { series: 'holdfast_rules_version_supported{job="holdfast", instance="a"}', values: "17x450" }
      - { series: 'holdfast_rules_version_supported{job="holdfast", instance="b"}', values: "16x30 17x420" }
      - { series: 'holdfast_rules_version{job="mixed-holdfast", instance="c"}', values: "16x450" }
      - { series: 'holdfast_rules_version{job="mixed-holdfast", instance="d"}', values: "16x450" }
      - { series: 'holdfast_rules_version_supported{job="mixed-holdfast", instance="c"}', values: "17x450" }
      - { series: 'holdfast_rules_version{job="new-holdfast", instance="e"}', values: "0x450" }
      - { series: 'holdfast_rules_version_supported{job="new-holdfast", instance="e"}', values: "17x450" }
    promql_expr_test:
      - eval_time: 25h
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname="HoldfastUpgradeUnfinished"})
        exp_samples: []
      - eval_time: 27h
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname="HoldfastUpgradeUnfinished"})
        exp_samples:
          - { labels: '{alertname="HoldfastUpgradeUnfinished"}', value: 1 }
      - eval_time: 29h
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname="HoldfastUpgradeUnfinished"})
        exp_samples: []

  # There never was a backup.
  - interval: 1m
    input_series:
      - { series: 'holdfast_backup_interval_seconds{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_backup_last_success_timestamp_seconds{job="holdfast", instance="a"}', values: "0x300" }
    promql_expr_test:
      - eval_time: 50m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Backup.*"})
        exp_samples: []
      - eval_time: 70m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Backup.*"})
        exp_samples:
          - { labels: '{alertname="HoldfastNoBackup"}', value: 1 }

  # Backups by hand are enough, for a day. The last one is 24 h old when the test begins.
  - interval: 1m
    input_series:
      - { series: 'holdfast_backup_interval_seconds{job="holdfast", instance="a"}', values: "0x300" }
      - { series: 'holdfast_backup_last_success_timestamp_seconds{job="holdfast", instance="a"}', values: "-86400x300" }
    promql_expr_test:
      - eval_time: 90m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Backup.*"})
        exp_samples: []
      - eval_time: 125m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Backup.*"})
        exp_samples:
          - { labels: '{alertname="HoldfastNoBackup"}', value: 1 }

  # A schedule that never gives a backup.
  - interval: 1m
    input_series:
      - { series: 'holdfast_backup_interval_seconds{job="holdfast", instance="a"}', values: "3600x300" }
      - { series: 'holdfast_backup_last_success_timestamp_seconds{job="holdfast", instance="a"}', values: "0x300" }
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Backup.*"})
        exp_samples:
          - { labels: '{alertname="HoldfastBackupTooOld"}', value: 1 }

  # Backups fail from the second one on, and work again after 50 minutes.
  - interval: 1m
    input_series:
      - { series: 'holdfast_backup_interval_seconds{job="holdfast", instance="a"}', values: "600x120" }
      - { series: 'holdfast_backup_last_success_timestamp_seconds{job="holdfast", instance="a"}', values: "1x50 3000+60x70" }
      - { series: 'holdfast_backup_failures_total{job="holdfast", instance="a"}', values: "0x10 1+1x39 40x70" }
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Backup.*"})
        exp_samples: []
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Backup.*"})
        exp_samples:
          - { labels: '{alertname="HoldfastBackupsFail"}', value: 1 }
      - eval_time: 49m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Backup.*"})
        exp_samples:
          - { labels: '{alertname="HoldfastBackupTooOld"}', value: 1 }
          - { labels: '{alertname="HoldfastBackupsFail"}', value: 1 }
      - eval_time: 115m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Backup.*"})
        exp_samples: []

  # One of two upstreams fails at two gateways, which gives one alert. It ends when both have had an answer.
  - interval: 1m
    input_series:
      - { series: 'holdfast_gateway_upstream_failing{job="holdfast-gateway", instance="g", upstream="down"}', values: "0x9 1x9 0x20" }
      - { series: 'holdfast_gateway_upstream_failing{job="holdfast-gateway", instance="h", upstream="down"}', values: "0x9 1x19 0x10" }
      - { series: 'holdfast_gateway_upstream_failing{job="holdfast-gateway", instance="g", upstream="spare"}', values: "0x40" }
    promql_expr_test:
      - eval_time: 14m
        expr: count by (alertname) (ALERTS{alertname="HoldfastUpstreamDown", alertstate="firing"})
        exp_samples: []
      - eval_time: 16m
        expr: count by (alertname) (ALERTS{alertname="HoldfastUpstreamDown", alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastUpstreamDown"}', value: 1 }
      - eval_time: 25m
        expr: count by (alertname) (ALERTS{alertname="HoldfastUpstreamDown", alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastUpstreamDown"}', value: 1 }
      - eval_time: 31m
        expr: count by (alertname) (ALERTS{alertname="HoldfastUpstreamDown", alertstate="firing"})
        exp_samples: []

  # Renewals of credentials for 15 minutes and for an hour fail from half their life on. The second recovers after 70 minutes.
  # A credential for a day has time left, and one upstream never gets any.
  - interval: 1m
    input_series:
      - series: 'holdfast_gateway_identity_expiry_timestamp_seconds{job="holdfast-gateway", instance="g", upstream="short"}'
        values: "900x14 0x65"
      - series: 'holdfast_gateway_identity_renewal_failures_total{job="holdfast-gateway", instance="g", upstream="short"}'
        values: "0x7 6+1x72"
      - series: 'holdfast_gateway_identity_expiry_timestamp_seconds{job="holdfast-gateway", instance="g", upstream="hour"}'
        values: "3600x59 0x9 7800x10"
      - series: 'holdfast_gateway_identity_renewal_failures_total{job="holdfast-gateway", instance="g", upstream="hour"}'
        values: "0x29 6+1x39 45x10"
      - series: 'holdfast_gateway_identity_expiry_timestamp_seconds{job="holdfast-gateway", instance="g", upstream="day"}'
        values: "86400x80"
      - series: 'holdfast_gateway_identity_renewal_failures_total{job="holdfast-gateway", instance="g", upstream="day"}'
        values: "0+1x80"
      - series: 'holdfast_gateway_identity_expiry_timestamp_seconds{job="holdfast-gateway", instance="g", upstream="never"}'
        values: "0x80"
      - series: 'holdfast_gateway_identity_renewal_failures_total{job="holdfast-gateway", instance="g", upstream="never"}'
        values: "0x80"
    promql_expr_test:
      - eval_time: 12m
        expr: count by (upstream) (ALERTS{alertname="HoldfastGatewayCredential", alertstate="firing"})
        exp_samples:
          - { labels: '{upstream="short"}', value: 1 }
          - { labels: '{upstream="never"}', value: 1 }
      - eval_time: 35m
        expr: count by (upstream) (ALERTS{alertname="HoldfastGatewayCredential", alertstate="firing"})
        exp_samples:
          - { labels: '{upstream="short"}', value: 1 }
          - { labels: '{upstream="hour"}', value: 1 }
          - { labels: '{upstream="never"}', value: 1 }
      - eval_time: 61m
        expr: count by (alertname) (ALERTS{alertname="HoldfastGatewayCredential", alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastGatewayCredential"}', value: 3 }
      - eval_time: 70m
        expr: count by (upstream) (ALERTS{alertname="HoldfastGatewayCredential", alertstate="firing"})
        exp_samples:
          - { labels: '{upstream="short"}', value: 1 }
          - { labels: '{upstream="never"}', value: 1 }

  # The usage record has room for 25 more days. No alert if it has 33, if the retention ends first, if it is half a day old, or empty.
  - interval: 1m
    input_series:
      - { series: 'holdfast_usage_bytes{job="holdfast", instance="soon"}', values: "800x70" }
      - { series: 'holdfast_usage_bytes_max{job="holdfast", instance="soon"}', values: "1000x70" }
      - { series: 'holdfast_usage_span_seconds{job="holdfast", instance="soon"}', values: "8640000x70" }
      - { series: 'holdfast_usage_retention_seconds{job="holdfast", instance="soon"}', values: "34560000x70" }
      - { series: 'holdfast_usage_bytes{job="holdfast", instance="later"}', values: "750x70" }
      - { series: 'holdfast_usage_bytes_max{job="holdfast", instance="later"}', values: "1000x70" }
      - { series: 'holdfast_usage_span_seconds{job="holdfast", instance="later"}', values: "8640000x70" }
      - { series: 'holdfast_usage_retention_seconds{job="holdfast", instance="later"}', values: "34560000x70" }
      - { series: 'holdfast_usage_bytes{job="holdfast", instance="fits"}', values: "950x70" }
      - { series: 'holdfast_usage_bytes_max{job="holdfast", instance="fits"}', values: "1000x70" }
      - { series: 'holdfast_usage_span_seconds{job="holdfast", instance="fits"}', values: "33696000x70" }
      - { series: 'holdfast_usage_retention_seconds{job="holdfast", instance="fits"}', values: "34560000x70" }
      - { series: 'holdfast_usage_bytes{job="holdfast", instance="young"}', values: "500x70" }
      - { series: 'holdfast_usage_bytes_max{job="holdfast", instance="young"}', values: "1000x70" }
      - { series: 'holdfast_usage_span_seconds{job="holdfast", instance="young"}', values: "43200x70" }
      - { series: 'holdfast_usage_retention_seconds{job="holdfast", instance="young"}', values: "34560000x70" }
      - { series: 'holdfast_usage_bytes{job="holdfast", instance="empty"}', values: "0x70" }
      - { series: 'holdfast_usage_bytes_max{job="holdfast", instance="empty"}', values: "1000x70" }
      - { series: 'holdfast_usage_span_seconds{job="holdfast", instance="empty"}', values: "0x70" }
      - { series: 'holdfast_usage_retention_seconds{job="holdfast", instance="empty"}', values: "34560000x70" }
    promql_expr_test:
      - eval_time: 65m
        expr: count by (alertname) (ALERTS{alertname="HoldfastUsageRecordFillsUp", alertstate="firing", instance="soon"})
        exp_samples:
          - { labels: '{alertname="HoldfastUsageRecordFillsUp"}', value: 1 }
      - eval_time: 65m
        expr: ALERTS{alertname="HoldfastUsageRecordFillsUp", instance!="soon"}
        exp_samples: []

  # Everything else.
  - interval: 15s
    input_series:
      - { series: 'holdfast_is_leader{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_is_leader{job="holdfast", instance="b"}', values: "0x300" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="b"}', values: "0x300" }
      - { series: 'holdfast_applied_index{job="holdfast", instance="a"}', values: "0+1000x300" }
      - { series: 'holdfast_applied_index{job="holdfast", instance="b"}', values: "0+900x300" }
      - { series: 'holdfast_raft_lacks_entries{job="holdfast", instance="b"}', values: "1x300" }
      - { series: 'holdfast_raft_copied_disks{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_digest_mismatches_total{job="holdfast", instance="a"}', values: "0x230 1x70" }
      - { series: 'holdfast_clock_off_seconds{job="holdfast", instance="b"}', values: "-0.3x300" }
      - { series: 'holdfast_clock_faults_total{job="holdfast", instance="b"}', values: "0+1x300" }
      - { series: 'holdfast_unplanned_elections_total{job="holdfast", instance="b"}', values: "_x261 3x40" }
      - { series: 'holdfast_leader_changes_total{job="holdfast", instance="b"}', values: "1x260 4x40" }
      - { series: 'holdfast_disk_hangs{job="holdfast", instance="b"}', values: "1x300" }
      - { series: 'holdfast_disk_low{job="holdfast", instance="b"}', values: "1x300" }
      - { series: 'holdfast_usage_removed_early_total{job="holdfast", instance="b"}', values: "0+1x300" }
      - { series: 'holdfast_usage_rows_missing{job="holdfast", instance="b"}', values: "900x300" }
      - { series: 'holdfast_usage_rows_copied_total{job="holdfast", instance="b"}', values: "0x300" }
      - { series: 'holdfast_disk_free_bytes{job="holdfast", instance="b"}', values: "5000000000-15000000x300" }
      - { series: 'holdfast_log_sync_seconds_bucket{job="holdfast", instance="b", le="0.1"}', values: "0+10x300" }
      - { series: 'holdfast_log_sync_seconds_bucket{job="holdfast", instance="b", le="1"}', values: "0+20x300" }
      - { series: 'holdfast_log_sync_seconds_bucket{job="holdfast", instance="b", le="+Inf"}', values: "0+20x300" }
      - { series: 'holdfast_failures_total{job="holdfast", instance="a", reason="OVERLOADED"}', values: "0+5x300" }
      - { series: 'holdfast_certificate_expires_seconds{job="holdfast", instance="a"}', values: "1000000-15x300" }
      - { series: 'holdfast_gateway_certificate_expires_seconds{job="holdfast-gateway", instance="g"}', values: "1000000-15x300" }
      - { series: 'holdfast_gateway_revocation_list_outdated{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'holdfast_usage_unknown_age_seconds{job="holdfast", instance="a"}', values: "0+15x300" }
      - { series: 'holdfast_lineages_in_debt{job="holdfast", instance="a"}', values: "2x300" }
      - { series: 'holdfast_frozen{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_disputes{job="holdfast", instance="a"}', values: "1x300" }
      - { series: 'holdfast_commands_total{job="holdfast", instance="a", command="reserve", outcome="refused"}', values: "0+100x300" }
      - { series: 'holdfast_rejections_total{job="holdfast", instance="a", level="global", unit="tokens", reason="spent"}', values: "0+50x300" }
      # A provider's full quota does not hide the true refusals, and neither do its admissions.
      - { series: 'holdfast_quota_admissions_total{job="holdfast", instance="b", level="upstream"}', values: "0+9000x300" }
      - { series: 'holdfast_commands_total{job="holdfast", instance="b", command="reserve", outcome="done"}', values: "0+9000x300" }
      - { series: 'holdfast_rejections_total{job="holdfast", instance="b", level="upstream", unit="tokens", reason="spent"}', values: "0+9000x300" }
      - { series: 'holdfast_commands_total{job="holdfast", instance="b", command="reserve", outcome="refused"}', values: "0+9000x300" }
      - { series: 'holdfast_gateway_requests_total{job="holdfast-gateway", instance="g", outcome="upstream_busy"}', values: "0+1x300" }
      - { series: 'holdfast_ceiling_used{job="holdfast", instance="a", ceiling="tenant_calls"}', values: "80x300" }
      - { series: 'holdfast_ceiling_max{job="holdfast", instance="a", ceiling="tenant_calls"}', values: "100x300" }
      - { series: 'holdfast_ceiling_refusals_total{job="holdfast", instance="a", ceiling="tenant_calls"}', values: "0+5x300" }
      - { series: 'holdfast_gateway_ceiling_used{job="holdfast-gateway", instance="g", ceiling="body_bytes"}', values: "80x300" }
      - { series: 'holdfast_gateway_ceiling_max{job="holdfast-gateway", instance="g", ceiling="body_bytes"}', values: "100x300" }
      - { series: 'holdfast_gateway_ceiling_refusals_total{job="holdfast-gateway", instance="g", ceiling="body_bytes"}', values: "0+5x300" }
      - { series: 'holdfast_webhook_wait_seconds{job="holdfast", instance="a"}', values: "0+15x300" }
      - { series: 'holdfast_gateway_ledger_unavailable_total{job="holdfast-gateway", instance="g"}', values: "0+3x300" }
      - { series: 'holdfast_gateway_uncounted_total{job="holdfast-gateway", instance="g"}', values: "0+3x300" }
      - { series: 'holdfast_gateway_money_unstated_total{job="holdfast-gateway", instance="g"}', values: "0+3x300" }
      - { series: 'holdfast_gateway_unknown_age_seconds{job="holdfast-gateway", instance="g"}', values: "0+15x300" }
      - { series: 'holdfast_gateway_shards_fenced{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'holdfast_gateway_plan_unreadable{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'holdfast_gateway_clock_ahead_seconds{job="holdfast-gateway", instance="g"}', values: "-2x300" }
      - { series: 'holdfast_gateway_running{job="holdfast-gateway", instance="g"}', values: "3x300" }
      - { series: 'holdfast_gateway_reports_lost_total{job="holdfast-gateway", instance="g"}', values: "0x230 1x70" }
      - { series: 'holdfast_gateway_config_last_reload_successful{job="holdfast-gateway", instance="g"}', values: "0x300" }
      - { series: 'holdfast_config_last_reload_successful{job="holdfast", instance="a"}', values: "0x300" }
    promql_expr_test:
      - eval_time: 70m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastCeiling"}', value: 1 }
          - { labels: '{alertname="HoldfastCeilingRefuses"}', value: 1 }
          - { labels: '{alertname="HoldfastCertificateEnds"}', value: 2 }
          - { labels: '{alertname="HoldfastClock"}', value: 1 }
          - { labels: '{alertname="HoldfastClockStopsCommands"}', value: 1 }
          - { labels: '{alertname="HoldfastCopiedDisk"}', value: 1 }
          - { labels: '{alertname="HoldfastDebt"}', value: 1 }
          - { labels: '{alertname="HoldfastDisputed"}', value: 1 }
          - { labels: '{alertname="HoldfastDiskFillsUp"}', value: 1 }
          - { labels: '{alertname="HoldfastDiskHangs"}', value: 1 }
          - { labels: '{alertname="HoldfastDiskLow"}', value: 1 }
          - { labels: '{alertname="HoldfastFrequentElections"}', value: 1 }
          - { labels: '{alertname="HoldfastFrozen"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayCeiling"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayCeilingRefuses"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayClock"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayMoneyUnstated"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayReportsLost"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewaySameName"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayTooOld"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayUncounted"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayUnsettled"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayWithoutLedger"}', value: 1 }
          - { labels: '{alertname="HoldfastGlobalLimit"}', value: 1 }
          - { labels: '{alertname="HoldfastLedgersDiffer"}', value: 1 }
          - { labels: '{alertname="HoldfastMemberBehind"}', value: 1 }
          - { labels: '{alertname="HoldfastMemberCutOff"}', value: 1 }
          - { labels: '{alertname="HoldfastOldDisk"}', value: 1 }
          - { labels: '{alertname="HoldfastOverloaded"}', value: 1 }
          - { labels: '{alertname="HoldfastRejections"}', value: 1 }
          - { labels: '{alertname="HoldfastReloadFailed"}', value: 2 }
          - { labels: '{alertname="HoldfastRevocationList"}', value: 1 }
          - { labels: '{alertname="HoldfastSlowDisk"}', value: 1 }
          - { labels: '{alertname="HoldfastUpstreamsBusy"}', value: 1 }
          - { labels: '{alertname="HoldfastUsageRecordFull"}', value: 1 }
          - { labels: '{alertname="HoldfastUsageRowsMissing"}', value: 1 }
          - { labels: '{alertname="HoldfastUsageUnknown"}', value: 1 }
          - { labels: '{alertname="HoldfastWebhooksLate"}', value: 1 }
