# `promtool test rules` reads this: which alerts of scripts/ops fire, and that none does while all is well.
rule_files: [../../ops/alerts.yaml]
evaluation_interval: 1m
tests:
  # All is well, also while the leader changes and a member restarts.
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
      - { series: 'holdfast_disk_low{job="holdfast", instance="a"}', values: "0x300" }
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
    promql_expr_test:
      - { eval_time: 30m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - { eval_time: 70m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }

  # No member leads, and one is gone.
  - interval: 15s
    input_series:
      - { series: 'holdfast_is_leader{job="holdfast", instance="a"}', values: "1x100 0x100" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="a"}', values: "1x100 0x100" }
      - { series: 'holdfast_has_leader{job="holdfast", instance="b"}', values: "1x100" }
    promql_expr_test:
      - eval_time: 40m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastMemberGone"}', value: 1 }
          - { labels: '{alertname="HoldfastNoQuorum"}', value: 1 }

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
      - { series: 'holdfast_ceiling_used{job="holdfast", instance="a", ceiling="tenant_calls"}', values: "80x300" }
      - { series: 'holdfast_ceiling_max{job="holdfast", instance="a", ceiling="tenant_calls"}', values: "100x300" }
      - { series: 'holdfast_ceiling_refusals_total{job="holdfast", instance="a", ceiling="tenant_calls"}', values: "0+5x300" }
      - { series: 'holdfast_gateway_ceiling_used{job="holdfast-gateway", instance="g", ceiling="body_bytes"}', values: "80x300" }
      - { series: 'holdfast_gateway_ceiling_max{job="holdfast-gateway", instance="g", ceiling="body_bytes"}', values: "100x300" }
      - { series: 'holdfast_gateway_ceiling_refusals_total{job="holdfast-gateway", instance="g", ceiling="body_bytes"}', values: "0+5x300" }
      - { series: 'holdfast_webhook_wait_seconds{job="holdfast", instance="a"}', values: "0+15x300" }
      - { series: 'holdfast_gateway_ledger_unavailable_total{job="holdfast-gateway", instance="g"}', values: "0+3x300" }
      - { series: 'holdfast_gateway_uncounted_total{job="holdfast-gateway", instance="g"}', values: "0+3x300" }
      - { series: 'holdfast_gateway_unknown_age_seconds{job="holdfast-gateway", instance="g"}', values: "0+15x300" }
      - { series: 'holdfast_gateway_shards_fenced{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'holdfast_gateway_plan_unreadable{job="holdfast-gateway", instance="g"}', values: "1x300" }
      - { series: 'holdfast_gateway_clock_ahead_seconds{job="holdfast-gateway", instance="g"}', values: "-2x300" }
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
          - { labels: '{alertname="HoldfastDiskLow"}', value: 1 }
          - { labels: '{alertname="HoldfastFrozen"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayCeiling"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayCeilingRefuses"}', value: 1 }
          - { labels: '{alertname="HoldfastGatewayClock"}', value: 1 }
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
          - { labels: '{alertname="HoldfastRevocationList"}', value: 1 }
          - { labels: '{alertname="HoldfastSlowDisk"}', value: 1 }
          - { labels: '{alertname="HoldfastUsageRecordFull"}', value: 1 }
          - { labels: '{alertname="HoldfastUsageRowsMissing"}', value: 1 }
          - { labels: '{alertname="HoldfastUsageUnknown"}', value: 1 }
          - { labels: '{alertname="HoldfastWebhooksLate"}', value: 1 }
