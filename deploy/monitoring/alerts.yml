# Alert rules for the target in prometheus.yml.
groups:
  - name: borealis
    rules:
      - alert: BorealisTargetDown
        expr: up{job="borealis"} == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "The API process at {{ $labels.instance }} cannot be scraped."}
      - alert: BorealisHostDown
        expr: borealis_host_up == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.daemon_host }} or its API process does not answer."}
      - alert: BorealisHostUnreachable
        expr: agent_host_reachable == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.daemon_host }} cannot reach {{ $labels.host }}."}
      - alert: BorealisDaemonDown
        expr: borealis_daemon_up == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.daemon }} on {{ $labels.daemon_host }} does not answer."}
      - alert: BorealisNoWriter
        expr: >-
          max by (job, cluster) (borealis_daemon_up{daemon="proxy"})
          unless on (job, cluster) (instance_available == 1 and on (job, cluster, daemon) volume_quorum)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.cluster }} has no available writer."}
      - alert: BorealisQuorumLost
        expr: volume_quorum == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.cluster }} has lost its {{ $labels.kind }} quorum."}
      - alert: BorealisServerDown
        expr: instance_available == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "The database server of {{ $labels.daemon }} in {{ $labels.cluster }} is not running."}
      - alert: BorealisReadLeaseLost
        expr: instance_read_lease_held == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The writer of {{ $labels.cluster }} has no read lease, and its statements wait."}
      - alert: BorealisReaderStale
        expr: instance_reader_hears_writer == 0 or instance_reader_lag_seconds > 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.daemon }} in {{ $labels.cluster }} returns stale data."}
      - alert: BorealisCommitsSlow
        expr: histogram_quantile(0.99, rate(volume_commit_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The p99 commit latency of {{ $labels.cluster }} exceeds 100 ms."}
      - alert: BorealisTransactionIdsOld
        expr: rds_maximum_used_transaction_ids > 1e9
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.cluster }} is approaching transaction ID wraparound."}
      - alert: BorealisSegmentDamaged
        expr: storage_segments{state=~"stranded|damaged"} > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.daemon }} has a segment that is corrupt or far behind."}
      - alert: BorealisJournalStopped
        expr: storage_journal_stopped == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.daemon }} accepts no more WAL."}
      - alert: BorealisDiskNearlyFull
        expr: storage_disk_free_bytes / storage_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The disk of {{ $labels.daemon }} is more than 90% full."}
      - alert: BorealisDaemonFailing
        expr: agent_daemon_failing == 1 or agent_daemon_unresponsive == 1
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.name }} crashes repeatedly, or is frozen or hung."}
      - alert: BorealisDaemonKilled
        expr: increase(agent_failures_detected_total[1h]) > 0
        labels: {severity: warning}
        annotations: {summary: "A frozen or hung daemon on {{ $labels.daemon_host }} was killed."}
      - alert: BorealisBackupBehind
        expr: backup_age_seconds > 120 or backup_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The latest commits of {{ $labels.cluster }} cannot be restored."}
      - alert: BorealisBackupBacklog
        expr: backup_lag_bytes / backup_backlog_limit_bytes > 0.5
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The backup of {{ $labels.cluster }} will soon have a gap."}
      - alert: BorealisBackupDamaged
        expr: backup_damaged_objects > 0 or backup_gaps > 0
        labels: {severity: critical}
        annotations: {summary: "The backup of {{ $labels.cluster }} has a gap or has lost objects."}
      - alert: BorealisRestoreFailing
        expr: rate(storage_fetches_failed_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.daemon }} cannot fetch the data of a restored cluster."}
      - alert: BorealisMasterKeyFailing
        expr: agent_master_key_failing == 1
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.daemon_host }} cannot use the master key of {{ $labels.cluster }}."}
      - alert: BorealisRegionBehind
        expr: instance_global_lag_seconds > 5
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The region {{ $labels.region }} of {{ $labels.cluster }} is more than 5 s behind."}
      - alert: BorealisRegionUnreachable
        expr: instance_global_unreachable_regions > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "A region of the global database of {{ $labels.cluster }} does not answer."}
      - alert: BorealisRpoExceeded
        expr: instance_global_rpo_exceeded == 1
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "The commits of {{ $labels.cluster }} wait, because no secondary region is within the RPO."}
