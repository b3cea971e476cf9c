# Alert rules for Prometheus. A `job` is one cluster. `critical`: clients are affected or data is at risk; `warning`: look at it today.
groups:
  - name: rejoin-members
    rules:
      # By the view of most others: a node that is cut off reports everybody else as down.
      - alert: RejoinMemberDown
        expr: avg by (job, peer) (rejoin_peer_up) < 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The member {{ $labels.peer }} is down"
          description: "Other nodes keep its writes as hints. Start it, or replace it with `rejoin cluster replace`."
      - alert: RejoinLinkDown
        expr: rejoin_peer_up == 0 unless on (job, peer) avg by (job, peer) (rejoin_peer_up) < 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not reach {{ $labels.peer }}, but others do"
          description: "Check the network between the two, and their logs for refused certificates."
      - alert: RejoinNodeNotReady
        expr: rejoin_serving == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "Its /readyz says why."
      - alert: RejoinNodeNotScraped
        expr: up{job=~"rejoin.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus gets no metrics from {{ $labels.instance }}"
          description: "The node is down, or the token or certificate of the scrape is wrong."
      - alert: RejoinClusterNotScraped
        expr: max by (job) (up{job=~"rejoin.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus gets no metrics from any node of {{ $labels.job }}"
          description: "The whole cluster may be down. No other alert can fire for it."
      - alert: RejoinNodeRestarting
        expr: resets(rejoin_uptime_seconds[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 30 minutes"
          description: "The last line that each process logged says why it ended."
      - alert: RejoinNodeSick
        expr: rejoin_ailments > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is up, but cannot do all of its work: {{ $labels.ailment }}"
          description: "`rejoin cluster status` says what waits for it, and what to do."
      - alert: RejoinPolicyHeld
        expr: max by (job) (rejoin_policy_holds) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The membership policy of {{ $labels.job }} is waiting for an operator"
          description: "It is holding back a replacement or an admission; `rejoin cluster members` says why."
      - alert: RejoinLifetimeLimitNear
        expr: max by (job, kind) (rejoin_remembered / rejoin_remembered_limit) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has used {{ $value | humanizePercentage }} of its lifetime limit for {{ $labels.kind }}"
          description: "A cluster never forgets these. Reuse names, or move to a new cluster."

  - name: rejoin-requests
    rules:
      - alert: RejoinRequestsFailing
        expr: >-
          sum by (job) (rate(rejoin_request_duration_seconds_count{outcome!~"ok|refused"}[5m]))
          / sum by (job) (rate(rejoin_request_duration_seconds_count[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail"
          description: "The label `outcome` says whether nodes are missing, overloaded or too slow."
      - alert: RejoinRequestsSlow
        expr: histogram_quantile(0.99, sum by (job, le) (rate(rejoin_request_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One in a hundred requests to {{ $labels.job }} takes more than a second"
          description: "The slow-request log names the buckets. Compare the times of syncs, replies and plugins."
      - alert: RejoinResolverIncident
        expr: max by (job) (rejoin_resolver_incidents) > 0
        labels: {severity: warning}
        annotations:
          summary: "A resolver in {{ $labels.job }} has broken a law, or is quarantined"
          description: "See `rejoin bucket list`."
      - alert: RejoinPluginFailing
        expr: max by (job, bucket) (max_over_time(rejoin_guest_breaker_open[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A plugin of the bucket {{ $labels.bucket }} keeps failing"
          description: "See `rejoin plugin stats` and `rejoin plugin logs`."

  - name: rejoin-data
    rules:
      - alert: RejoinDiskFilling
        expr: rejoin_disk_free_bytes / rejoin_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left"
          description: "Below 5 % the node stores no more values. Add space or nodes."
      - alert: RejoinDiskSlow
        expr: histogram_quantile(0.99, rate(rejoin_storage_sync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs of {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          description: "Every durable write waits for a sync."
      - alert: RejoinDiskDamaged
        expr: >-
          increase(rejoin_checksum_errors_total[1h]) + increase(rejoin_storage_corrupt_items_total[1h])
          + increase(rejoin_amnesia_detected_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has damaged or lost records"
          description: "Run `rejoin cluster scrub --now` on it, and replace the disk if more is found."
      - alert: RejoinHintsDropped
        expr: increase(rejoin_hints_dropped_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no room for more hints"
          description: "A member has been down for too long. Start it or replace it."
      - alert: RejoinHintsBehind
        expr: rejoin_hint_backlog_age_seconds > 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has kept hints for {{ $value | humanizeDuration }}"
          description: "Their node is down, full or too slow. See `rejoin cluster hints`."
      - alert: RejoinClearingStalled
        expr: rejoin_clearing_age_seconds > 0 and increase(rejoin_records_cleared_total[5m]) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot drop the records of a removed bucket"
          description: "Deleting needs 0.5 % of the disk to be free."
      - alert: RejoinCopySlow
        expr: max by (job) (rejoin_copy_age_seconds) > 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "A move or a refill has been running for {{ $value | humanizeDuration }}"
          description: "No tombstone is removed during a move. `rejoin cluster status` shows the remaining time."
      - alert: RejoinRemovalBehind
        # Merge logs keep their keys for a day by default, and restored tombstones are old from the start.
        expr: rejoin_oldest_dead_key_age_seconds > 26 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} still stores keys that died {{ $value | humanizeDuration }} ago"
          description: "Removal needs every member to stay up for `tombstone_horizon`. See `rejoin cluster members`."
      - alert: RejoinZoneBehind
        expr: max by (job, zone) (rejoin_zone_lag_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The zone {{ $labels.zone }} is {{ $value | humanizeDuration }} behind"
          description: "Local reads there may be stale. Check its nodes and the network to it; see `rejoin top`."
      - alert: RejoinTransfersFailing
        expr: rejoin_transfers_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot transfer {{ $value }} partitions"
          description: "A change of the members waits for them; see `rejoin cluster members`."
      - alert: RejoinPartitionsLost
        expr: max by (job) (rejoin_partitions_lost) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no whole copy"
          description: "`rejoin cluster accept-loss` lists the buckets. Restore a backup; only `--force` gives up the missing keys."
      # A large partition shows progress only in keys, and an empty one only in partitions.
      - alert: RejoinRefillStalled
        expr: >-
          rejoin_partitions_refilling > 0
          unless delta(rejoin_partitions_refilling[5m]) < 0
          unless increase(rejoin_keys_refilled_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The refill of {{ $labels.instance }} has stalled with {{ $value }} partitions left"
          description: "It needs a reachable member with a whole copy of each; see `rejoin cluster members`."

  - name: rejoin-security
    rules:
      - alert: RejoinCertificateExpiring
        expr: rejoin_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "`tls.{{ $labels.certificate }}` of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Replace the file; the node reloads it."
      - alert: RejoinAccessFileBroken
        expr: rejoin_access_file_broken > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has rejected its access file"
          description: "The callers before the change are still in force, and the node would not start again. Run `rejoin token check`."
      - alert: RejoinAuditLogFailing
        expr: increase(rejoin_audit_failures_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log"
          description: "It refuses administrative requests meanwhile."
