# For `promtool test rules`: each alert is silent in a healthy state, and fires in the broken one.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: a member that is cut off is down, and the others are not
    interval: 1m
    input_series:
      - {series: 'rejoin_peer_up{job="rejoin",instance="n1",peer="n2"}', values: 1x30}
      - {series: 'rejoin_peer_up{job="rejoin",instance="n2",peer="n1"}', values: 1x30}
      - {series: 'rejoin_peer_up{job="rejoin",instance="n1",peer="n3"}', values: 1 0x30}
      - {series: 'rejoin_peer_up{job="rejoin",instance="n2",peer="n3"}', values: 1 0x30}
      - {series: 'rejoin_peer_up{job="rejoin",instance="n3",peer="n1"}', values: 1 0x30}
      - {series: 'rejoin_peer_up{job="rejoin",instance="n3",peer="n2"}', values: 1 0x30}
    promql_expr_test:
      - expr: &firing count by (alertname, peer) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="RejoinMemberDown",peer="n3"}', value: 1}
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="RejoinMemberDown",peer="n3"}', value: 1}
          - {labels: '{alertname="RejoinLinkDown",peer="n1"}', value: 1}
          - {labels: '{alertname="RejoinLinkDown",peer="n2"}', value: 1}

  - name: a short start is no alert, a long one is
    interval: 1m
    input_series:
      - {series: 'rejoin_serving{job="rejoin",instance="n1"}', values: 0x3 1x5 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="RejoinNodeNotReady"}', value: 1}

  - name: one node is not scraped, then none
    interval: 1m
    input_series:
      - {series: 'up{job="rejoin",instance="n1"}', values: 0x30}
      - {series: 'up{job="rejoin",instance="n2"}', values: 1x9 0x20}
      - {series: 'up{job="other",instance="x"}', values: 0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="RejoinNodeNotScraped"}', value: 1}
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="RejoinNodeNotScraped"}', value: 1}
          - {labels: '{alertname="RejoinClusterNotScraped"}', value: 1}

  - name: two restarts are an upgrade, three are a loop
    interval: 1m
    input_series:
      - {series: 'rejoin_uptime_seconds{job="rejoin",instance="n1"}', values: 900 5 65 5 65 5 65}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="RejoinNodeRestarting"}', value: 1}

  - name: refused requests are no failures
    interval: 1m
    input_series:
      - {series: 'rejoin_request_duration_seconds_count{job="rejoin",instance="n1",outcome="ok"}', values: 0+600x30}
      - {series: 'rejoin_request_duration_seconds_count{job="rejoin",instance="n1",outcome="refused"}', values: 0+600x30}
      - {series: 'rejoin_request_duration_seconds_count{job="rejoin",instance="n1",outcome="unavailable"}', values: 0x10 300+300x19}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="RejoinRequestsFailing"}', value: 1}

  - name: requests and syncs become slow
    interval: 1m
    input_series:
      - {series: 'rejoin_request_duration_seconds_bucket{job="rejoin",instance="n1",le="0.5"}', values: 0+100x10 1000x20}
      - {series: 'rejoin_request_duration_seconds_bucket{job="rejoin",instance="n1",le="2.5"}', values: 0+100x31}
      - {series: 'rejoin_request_duration_seconds_bucket{job="rejoin",instance="n1",le="+Inf"}', values: 0+100x31}
      - {series: 'rejoin_storage_sync_duration_seconds_bucket{job="rejoin",instance="n1",le="0.1"}', values: 0+100x10 1000x20}
      - {series: 'rejoin_storage_sync_duration_seconds_bucket{job="rejoin",instance="n1",le="1"}', values: 0+100x31}
      - {series: 'rejoin_storage_sync_duration_seconds_bucket{job="rejoin",instance="n1",le="+Inf"}', values: 0+100x31}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="RejoinRequestsSlow"}', value: 1}
          - {labels: '{alertname="RejoinDiskSlow"}', value: 1}

  - name: a breaker that closes for moments, and an incident
    interval: 1m
    input_series:
      - {series: 'rejoin_guest_breaker_open{job="rejoin",instance="n1",bucket="carts"}', values: 0x4 1 0 1 0 1 0 1 0 1}
      - {series: 'rejoin_resolver_incidents{job="rejoin",instance="n1"}', values: 0x9 1x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples: []
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="RejoinPluginFailing"}', value: 1}
          - {labels: '{alertname="RejoinResolverIncident"}', value: 1}

  - name: a disk fills
    interval: 1m
    input_series:
      - {series: 'rejoin_disk_free_bytes{job="rejoin",instance="n1"}', values: 11x9 9x20}
      - {series: 'rejoin_disk_size_bytes{job="rejoin",instance="n1"}', values: 100x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="RejoinDiskFilling"}', value: 1}

  - name: each kind of damage counts
    interval: 1m
    input_series:
      - {series: 'rejoin_checksum_errors_total{job="rejoin",instance="n1"}', values: 0x9 1x20}
      - {series: 'rejoin_storage_corrupt_items_total{job="rejoin",instance="n1"}', values: 0x30}
      - {series: 'rejoin_amnesia_detected_total{job="rejoin",instance="n1"}', values: 0x30}
      - {series: 'rejoin_checksum_errors_total{job="rejoin",instance="n2"}', values: 0x30}
      - {series: 'rejoin_storage_corrupt_items_total{job="rejoin",instance="n2"}', values: 0x9 1x20}
      - {series: 'rejoin_amnesia_detected_total{job="rejoin",instance="n2"}', values: 0x30}
      - {series: 'rejoin_checksum_errors_total{job="rejoin",instance="n3"}', values: 0x30}
      - {series: 'rejoin_storage_corrupt_items_total{job="rejoin",instance="n3"}', values: 0x30}
      - {series: 'rejoin_amnesia_detected_total{job="rejoin",instance="n3"}', values: 0x9 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="RejoinDiskDamaged"}', value: 3}

  - name: hints are dropped and transfers fail
    interval: 1m
    input_series:
      - {series: 'rejoin_hints_dropped_total{job="rejoin",instance="n1"}', values: 7x9 8+1x20}
      - {series: 'rejoin_transfers_failing{job="rejoin",instance="n1"}', values: 2x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="RejoinHintsDropped"}', value: 1}
          - {labels: '{alertname="RejoinTransfersFailing"}', value: 1}

  - name: one zone falls behind, as two nodes see it
    interval: 1m
    input_series:
      - {series: 'rejoin_zone_lag_seconds{job="rejoin",instance="n1",zone="b"}', values: 0+60x20}
      - {series: 'rejoin_zone_lag_seconds{job="rejoin",instance="n2",zone="b"}', values: 0+60x20}
      - {series: 'rejoin_zone_lag_seconds{job="rejoin",instance="n1",zone="c"}', values: 2x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RejoinZoneBehind"}', value: 1}

  - name: partitions are lost and the policy holds back, as two nodes see it
    interval: 1m
    input_series:
      - {series: 'rejoin_partitions_lost{job="rejoin",instance="n1"}', values: 0x9 4x20}
      - {series: 'rejoin_partitions_lost{job="rejoin",instance="n2"}', values: 0x9 4x20}
      - {series: 'rejoin_policy_holds{job="rejoin",instance="n1"}', values: 0x9 1x20}
      - {series: 'rejoin_policy_holds{job="rejoin",instance="n2"}', values: 0x9 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="RejoinPartitionsLost"}', value: 1}
          - {labels: '{alertname="RejoinPolicyHeld"}', value: 1}

  - name: one node is slow for a moment, and the reads of another keep failing
    interval: 1m
    input_series:
      - {series: 'rejoin_ailments{job="rejoin",instance="n1",ailment="slow_syncs"}', values: 0x6 1x2 0x20}
      - {series: 'rejoin_ailments{job="rejoin",instance="n2",ailment="failing_reads"}', values: 0x9 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="RejoinNodeSick"}', value: 1}

  - name: one refill stalls, one fetches keys, one finishes empty partitions, and one is done
    interval: 1m
    input_series:
      - {series: 'rejoin_partitions_refilling{job="rejoin",instance="n1"}', values: 8x40}
      - {series: 'rejoin_keys_refilled_total{job="rejoin",instance="n1"}', values: 0+10x9 90x30}
      - {series: 'rejoin_partitions_refilling{job="rejoin",instance="n2"}', values: 8x40}
      - {series: 'rejoin_keys_refilled_total{job="rejoin",instance="n2"}', values: 0+10x40}
      - {series: 'rejoin_partitions_refilling{job="rejoin",instance="n3"}', values: 60-1x40}
      - {series: 'rejoin_keys_refilled_total{job="rejoin",instance="n3"}', values: 0x40}
      - {series: 'rejoin_partitions_refilling{job="rejoin",instance="n4"}', values: 0x40}
      - {series: 'rejoin_keys_refilled_total{job="rejoin",instance="n4"}', values: 90x40}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples: []
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="RejoinRefillStalled"}', value: 1}

  - name: one kind of name passes 80 % of its lifetime limit
    interval: 1m
    input_series:
      - {series: 'rejoin_remembered{job="rejoin",instance="n1",kind="node_names"}', values: 32000x9 32001x20}
      - {series: 'rejoin_remembered_limit{job="rejoin",instance="n1",kind="node_names"}', values: 40000x30}
      - {series: 'rejoin_remembered{job="rejoin",instance="n1",kind="bucket_names"}', values: 10x30}
      - {series: 'rejoin_remembered_limit{job="rejoin",instance="n1",kind="bucket_names"}', values: 40000x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="RejoinLifetimeLimitNear"}', value: 1}

  - name: a certificate has two weeks left after ten minutes
    interval: 1m
    input_series:
      - {series: 'rejoin_certificate_expiry_timestamp_seconds{job="rejoin",instance="n1",certificate="peer_ca"}', values: 1210200x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="RejoinCertificateExpiring"}', value: 1}

  - name: the access file and the audit log break
    interval: 1m
    input_series:
      - {series: 'rejoin_access_file_broken{job="rejoin",instance="n1"}', values: 0x9 1x20}
      - {series: 'rejoin_audit_failures_total{job="rejoin",instance="n1"}', values: 0x9 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="RejoinAccessFileBroken"}', value: 1}
          - {labels: '{alertname="RejoinAuditLogFailing"}', value: 1}

  - name: backlogs grow old
    interval: 1m
    input_series:
      - {series: 'rejoin_hint_backlog_age_seconds{job="rejoin",instance="n1"}', values: 0+60x70}
      - {series: 'rejoin_copy_age_seconds{job="rejoin",instance="n1"}', values: 82800+60x70}
      - {series: 'rejoin_clearing_age_seconds{job="rejoin",instance="n1"}', values: 1+60x70}
      - {series: 'rejoin_records_cleared_total{job="rejoin",instance="n1"}', values: 5+0x70}
      - {series: 'rejoin_clearing_age_seconds{job="rejoin",instance="n2"}', values: 1+60x70}
      - {series: 'rejoin_records_cleared_total{job="rejoin",instance="n2"}', values: 5+100x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 55m
        exp_samples: []
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="RejoinHintsBehind"}', value: 1}
          - {labels: '{alertname="RejoinClearingStalled"}', value: 1}
          - {labels: '{alertname="RejoinCopySlow"}', value: 1}

  - name: dead keys outlast the merge log
    interval: 1m
    input_series:
      - {series: 'rejoin_oldest_dead_key_age_seconds{job="rejoin",instance="n1"}', values: 90000+60x130}
    promql_expr_test:
      - expr: *firing
        eval_time: 115m
        exp_samples: []
      - expr: *firing
        eval_time: 125m
        exp_samples:
          - {labels: '{alertname="RejoinRemovalBehind"}', value: 1}
