# Prometheus alerting rules for Drover. See docs/operations/monitoring.md.
#
# The rules expect a `cluster` label on every target, a job name that contains "drover", and a scrape interval of at
# most 1m. A `critical` alert means that requests fail or data is at risk; a `warning` can wait for working hours.
groups:
  - name: drover-cluster
    rules:
      # The second part covers a node that service discovery has dropped, or that only its peers cannot reach.
      - alert: DroverNodeDown
        expr: |
          up{job=~".*drover.*"} == 0
          or (
            max by (cluster) (drover_members{state="failed"}) > 0
            unless on (cluster) up{job=~".*drover.*"} == 0
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A node of {{ $labels.cluster }} is down.
          description: >-
            {{ if $labels.instance }}Prometheus cannot scrape {{ $labels.instance }}.
            {{- else }}Gossip reports a failed node.{{ end }}
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-node-is-down

      # A node in a crash loop is never down for long enough to raise the alert above. Clock adjustments move the start
      # time back and forth, so each step back cancels a step forward.
      - alert: DroverNodeRestarting
        expr: |
          changes(process_start_time_seconds{job=~".*drover.*"}[30m])
            - 2 * resets(process_start_time_seconds{job=~".*drover.*"}[30m]) > 3
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.cluster }} keeps restarting.
          description: It has restarted {{ $value }} times in 30 minutes.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-node-keeps-restarting

      - alert: DroverNodeNotReady
        expr: drover_ready == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.cluster }} is not ready.
          description: The node runs, but fails /readyz. Run `drover ready` on it.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-node-is-not-ready

      # Every node reports the conditions of all members, so this also fires for a node that cannot be scraped.
      - alert: DroverNodeUnhealthy
        expr: max by (cluster, node, cause, type) (drover_member_unhealthy) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node }} of {{ $labels.cluster }} is unhealthy.
          description: >-
            The cause is {{ $labels.cause }}{{ if $labels.type }}, for type {{ $labels.type }}{{ end }}.
            Run `drover cluster members` for details.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-node-is-unhealthy

      # A step that all nodes make is adopted after 5 minutes, and does not fire this.
      - alert: DroverClockSkewed
        expr: drover_clock_skew_seconds != 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The clock of node {{ $labels.instance }} of {{ $labels.cluster }} is wrong.
          description: It differs from the cluster's time by over a minute. Check the time synchronization.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-clock-is-wrong

      # Any node can vouch for the leader, so a failed scrape of the leader alone does not fire this. Older releases
      # have only drover_leader, and a node that is down counts as 0.
      - alert: DroverNoLeader
        expr: max by (cluster) (drover_has_leader or drover_leader or up{job=~".*drover.*"} * 0) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Cluster {{ $labels.cluster }} has no leader.
          description: No node that Prometheus can scrape hears from a leader. Without one, all shards are suspended.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#quorum-is-lost

      - alert: DroverTypeWithoutHost
        expr: |
          max by (cluster, type) (drover_type_hosts) == 0
          unless on (cluster, type) drover_type_removed == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: No node of {{ $labels.cluster }} hosts type {{ $labels.type }}.
          description: All requests for the type fail.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-type-has-no-host

      # Each node reports the waiting shards of the whole cluster; only the leader reports unallocated ones. A name
      # that was put with a rule that no worker matches has a warning of its own.
      - alert: DroverShardsWithoutOwner
        expr: |
          max by (cluster, type) (drover_shards_waiting) > 0
          or max by (cluster, type) (
            drover_shards_unallocated - ignoring (cause) drover_worker_unmatched_shards{cause="edit"}
            or drover_shards_unallocated
          ) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Shards of {{ $labels.type }} in {{ $labels.cluster }} have no owner.
          description: '{{ $value }} shards do not run, and requests to them fail.'
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-shard-has-no-owner

      - alert: DroverRuleViolated
        expr: max by (cluster, type) (drover_rule_violations) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Replicas of {{ $labels.type }} in {{ $labels.cluster }} are on forbidden nodes.
          description: >-
            {{ $value }} owners and standbys are on nodes that do not match the type's rule require.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-rule-is-violated

  - name: drover-storage
    rules:
      - alert: DroverBackupFailing
        expr: |
          max by (cluster) (drover_backup_failing) == 1
          or
          max by (cluster) (drover_backup_warning) == 1
          or
          time() - max by (cluster) (drover_backup_success_timestamp_seconds)
            > 2 * max by (cluster) (drover_backup_interval_seconds) + 60
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The scheduled backups of {{ $labels.cluster }} are failing, overdue or need attention.
          description: "`drover cluster backups` shows the last success, the last error and any warnings."
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-scheduled-backup-fails

      - alert: DroverWritesBlocked
        expr: sum by (cluster, type) (drover_shards_blocked) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Shards of {{ $labels.type }} in {{ $labels.cluster }} reject writes.
          description: >-
            {{ $value }} shards have fewer in-sync replicas than min_replicas.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#writes-are-blocked

      # In a rolling restart some replica is always missing, so the wait starts again whenever a node has restarted
      # once. A node that restarts in a loop does not hold the alert back.
      - alert: DroverShardsUnderReplicated
        expr: |
          sum by (cluster, type) (drover_shards_under_replicated) > 0
          unless on (cluster) resets(process_cpu_seconds_total{job=~".*drover.*"}[5m]) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Shards of {{ $labels.type }} in {{ $labels.cluster }} are under-replicated.
          description: >-
            {{ $value }} shards have fewer in-sync replicas than configured. Stop no other node.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#shards-are-under-replicated

      # Only the leader has the gauges of workers. last_over_time covers the time until the next leader is scraped.
      - alert: DroverWorkersUnhealthy
        expr: max by (cluster, type) (last_over_time(drover_workers_unhealthy[2m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Workers of {{ $labels.type }} in {{ $labels.cluster }} are unhealthy.
          description: '{{ $value }} workers get no shards while a healthy one can take them.'
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#workers-are-unhealthy

      - alert: DroverShardsNotServed
        expr: max by (cluster, type) (last_over_time(drover_worker_unserved_shards[2m])) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Shards of {{ $labels.type }} in {{ $labels.cluster }} are down.
          description: >-
            Nobody serves {{ $value }} shards, because their workers do not finish starting or stopping them.
            The dashboard and `drover cluster plan` name them.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-shard-is-not-served

      - alert: DroverWorkersLost
        expr: sum by (cluster, type) (increase(drover_worker_expiries_total[30m])) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Workers of {{ $labels.type }} in {{ $labels.cluster }} have died within the last 30 minutes.
          description: >-
            They stopped renewing their leases without leaving. `drover cluster events --once` names them.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-worker-has-died

      - alert: DroverShardQuarantined
        expr: max by (cluster, type) (last_over_time(drover_worker_quarantined_shards[2m])) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Shards of {{ $labels.type }} in {{ $labels.cluster }} kill their workers.
          description: >-
            {{ $value }} shards are in quarantine, because each worker that runs them dies.
            `drover cluster events --once` names them.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-shard-kills-its-workers

      - alert: DroverNameWithoutWorker
        expr: max by (cluster, type) (sum without (cause) (last_over_time(drover_worker_unmatched_shards[2m]))) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: No worker may run some names of {{ $labels.type }} in {{ $labels.cluster }}.
          description: >-
            The rule require of {{ $value }} names matches no available worker.
            Run `drover shard list {{ $labels.type }} --state waiting`.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#no-worker-may-run-a-name

      - alert: DroverPreparationStuck
        expr: max by (cluster, type) (last_over_time(drover_worker_stuck_preparations[2m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Workers of {{ $labels.type }} in {{ $labels.cluster }} cannot prepare shards.
          description: >-
            The preparation of {{ $value }} shards fails, or takes longer than worker.prepare_timeout.
            `drover cluster events --once` names them.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-preparation-is-stuck

      # One crash leaves the window before the wait ends.
      - alert: DroverWorkersFailing
        expr: |
          sum by (cluster, type) (increase(drover_worker_expiries_total[5m])) > 0
          or sum by (cluster, type) (increase(drover_worker_failed_shards_total[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Workers or shards of {{ $labels.type }} in {{ $labels.cluster }} keep failing.
          description: Leases keep expiring, or shards keep failing on their workers.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#workers-keep-failing

      - alert: DroverSinglePointOfFailure
        expr: |
          min by (cluster, type) (drover_single_points_of_failure) > 0
          unless on (cluster) resets(process_cpu_seconds_total{job=~".*drover.*"}[5m]) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The loss of one node or zone would stop writes in {{ $labels.cluster }}.
          description: >-
            {{ $value }} nodes or zones are essential to {{ or $labels.type "the quorum" }}.
            drover cluster members names them.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#one-failure-would-stop-writes

      - alert: DroverStorageFaulty
        expr: |
          drover_store_faulty == 1
          or label_replace(drover_disk_faulty == 1, "store", "raft", "", "")
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.cluster }} cannot write to its storage.
          description: >-
            Writes to the {{ $labels.store }} store fail. A disk is full or failing, or the database is unreachable.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-node-cannot-write

      - alert: DroverStoreStalled
        expr: rate(drover_store_stalled_seconds_total[5m]) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The store of node {{ $labels.instance }} of {{ $labels.cluster }} cannot keep up with its writes.
          description: Writes wait for flushes or compactions for {{ $value | humanizePercentage }} of the time.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#writes-stall

      # A replica may be rebuilt between two scrapes, so the counter is checked too. The last part covers a counter
      # that was above 0 at its first scrape.
      - alert: DroverStateCorrupt
        expr: |
          drover_replicas_corrupt > 0
          or drover_stores_corrupt > 0
          or increase(drover_corruptions_total[1h]) > 0
          or (drover_corruptions_total > 0 unless last_over_time(drover_corruptions_total[1h] offset 1h))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.cluster }} has found corrupt state.
          description: >-
            A replica is corrupt or was within the last hour, or a corrupt store was moved aside. Check the disk.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#entity-state-is-corrupt

      - alert: DroverStoreDiverged
        expr: drover_stores_diverged > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.cluster }} has writes that the cluster has lost.
          description: >-
            Voters came back with old disks. The node has set its store aside for a salvage.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-store-has-diverged

  - name: drover-workload
    rules:
      # Errors that entities return are left out: most are refusals by the application.
      - alert: DroverRequestsFailing
        expr: |
          sum by (cluster, type) (rate(drover_request_seconds_count{outcome=~"unavailable|unknown"}[3m]))
            / sum by (cluster, type) (rate(drover_request_seconds_count[3m])) > 0.05
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Requests for {{ $labels.type }} in {{ $labels.cluster }} are failing.
          description: >-
            {{ $value | humanizePercentage }} of the asks are unavailable or get no reply.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#requests-fail

      # Messages also expire during a fault, which has an alert of its own, so they count only while others succeed.
      - alert: DroverOverloaded
        expr: |
          sum by (cluster, type) (rate(drover_overload_refused_total{reason!="expired"}[3m])) > 1
          or
          (
            sum by (cluster, type) (rate(drover_overload_refused_total[3m])) > 1
            and
            sum by (cluster, type) (rate(drover_request_seconds_count{outcome="ok"}[3m])) > 0
          )
          or
          max by (cluster, type) (
            rate(drover_mailbox_wait_seconds_sum[3m]) / rate(drover_mailbox_wait_seconds_count[3m]) > 5
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Type {{ $labels.type }} in {{ $labels.cluster }} is overloaded.
          description: Its messages are refused, expire, or wait for over 5 seconds. Run `drover cluster top`.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-type-is-overloaded

      - alert: DroverFeedBehind
        expr: max by (cluster, type, feed) (drover_feed_lag_seconds) > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Feed {{ $labels.feed }} of {{ $labels.type }} in {{ $labels.cluster }} is behind.
          description: Its receiver lacks changes. Run `drover feed status {{ $labels.type }}`.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-feed-is-behind

      - alert: DroverIndexBlocked
        expr: sum by (cluster, type, index) (drover_index_blocked_shards) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Index {{ $labels.index }} of {{ $labels.type }} in {{ $labels.cluster }} cannot finish.
          description: Its queries fail. Run `drover index status {{ $labels.type }}`.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#an-index-cannot-finish

      - alert: DroverWorkStuck
        expr: sum by (cluster, type) (drover_stuck_work) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Sends, alarms or effects of {{ $labels.type }} in {{ $labels.cluster }} are stuck.
          description: >-
            {{ $value }} items are parked after repeated failures. Run `drover entity stuck`.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-send-alarm-or-effect-is-stuck

      # The first scrape of a node may already show refusals, which increase() does not see.
      - alert: DroverSendsRefused
        expr: |
          sum by (cluster, type) (
            increase(drover_sends_refused_total[1h]) > 0
            or (drover_sends_refused_total > 0 unless last_over_time(drover_sends_refused_total[1h] offset 1h))
          )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Sends from {{ $labels.type }} in {{ $labels.cluster }} were refused within the last hour.
          description: They have no `then`, so their senders do not know. Run `drover cluster dead-letters`.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#sends-are-refused

      - alert: DroverServiceFailing
        expr: |
          min by (cluster, type) (drover_service_up) == 0
          or
          sum by (cluster, type) (rate(drover_service_turns_total{outcome="failed"}[3m]))
            / sum by (cluster, type) (rate(drover_service_turns_total[3m])) > 0.05
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The service of {{ $labels.type }} in {{ $labels.cluster }} is failing.
          description: >-
            {{ if eq $value 0.0 }}At least one node cannot call it.
            {{- else }}{{ $value | humanizePercentage }} of its turns fail.{{ end }}
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-service-fails

      - alert: DroverStatesUnreadable
        expr: max by (cluster, type) (drover_service_unreadable_states) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Some states of {{ $labels.type }} in {{ $labels.cluster }} are newer than its code.
          description: The code cannot read {{ $value }} of them, so their entities are unavailable.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#states-are-unreadable

      # Only the leader calls strategies, so the sums span a change of leader.
      - alert: DroverStrategyFailing
        expr: |
          sum by (cluster, type) (rate(drover_strategy_failures_total[5m]))
            / sum by (cluster, type) (rate(drover_strategy_calls_total[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The strategy of {{ $labels.type }} in {{ $labels.cluster }} is failing.
          description: >-
            {{ $value | humanizePercentage }} of its calls return no decision, so shards are not rebalanced.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-strategy-fails

      - alert: DroverStrategyFinding
        expr: max by (cluster, type, finding) (drover_strategy_finding) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The strategy of {{ $labels.type }} in {{ $labels.cluster }} has the finding {{ $labels.finding }}.
          description: >-
            It keeps moving shards, leaves some without an owner, fails, or is near a limit. `drover strategy list`
            has the details.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-strategy-has-a-finding

      # This counter first appears with the value 1, which increase() does not see.
      - alert: DroverStrategyReverted
        expr: |
          sum by (cluster) (
            increase(drover_coordinator_events_total{kind="strategy_reverted"}[1h]) > 0
            or (
              drover_coordinator_events_total{kind="strategy_reverted"} > 0
              unless last_over_time(drover_coordinator_events_total{kind="strategy_reverted"}[10m] offset 1h)
            )
          )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Cluster {{ $labels.cluster }} has reverted a strategy.
          description: >-
            A strategy failed or did harm within the last hour. `drover strategy list` names the type and the cause.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-strategy-was-reverted

  - name: drover-credentials
    rules:
      # Less than 30 days and less than a quarter of the lifetime are left. A certificate that is renewed at two
      # thirds of its lifetime never gets here, however short that is.
      - alert: DroverCertificateExpiring
        expr: |
          (drover_certificate_expiry_timestamp_seconds - time() < 30 * 86400)
            < (drover_certificate_expiry_timestamp_seconds - drover_certificate_start_timestamp_seconds) / 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The {{ $labels.certificate }} certificate of {{ $labels.instance }} in {{ $labels.cluster }} expires soon.
          description: >-
            {{ if gt $value 0.0 }}It expires in {{ $value | humanizeDuration }}.{{ else }}It has expired.{{ end }}
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-certificate-expires

      # Less than 3 days and less than a tenth of the lifetime are left.
      - alert: DroverCertificateExpiring
        expr: |
          (drover_certificate_expiry_timestamp_seconds - time() < 3 * 86400)
            < (drover_certificate_expiry_timestamp_seconds - drover_certificate_start_timestamp_seconds) / 10
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            The {{ $labels.certificate }} certificate of {{ $labels.instance }} in {{ $labels.cluster }} is about to
            expire.
          description: >-
            {{ if gt $value 0.0 }}It expires in {{ $value | humanizeDuration }}.{{ else }}It has expired.{{ end }}
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-certificate-expires

      - alert: DroverLoadReportFailing
        expr: |
          drover_load_report_failing == 1 unless drover_worker_shards
          or max by (cluster, type) (
            last_over_time(drover_load_report_failing[2m]) and last_over_time(drover_worker_shards[2m])
          ) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The load of {{ $labels.type }} in {{ $labels.cluster }} cannot be measured.
          description: >-
            The type's strategy lacks metrics. Run {{ if $labels.instance }}`drover ready` on node
            {{ $labels.instance }}{{ else }}`drover cluster workers --problems`{{ end }}.
          runbook_url: https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-load-report-fails

      - alert: DroverReloadFailing
        expr: drover_reload_failing == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.cluster }} cannot reload {{ $labels.name }}.
          description: The node still uses the previous contents, and would not start with the present ones.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#a-file-cannot-be-reloaded

      - alert: DroverAuditRecordsDropped
        expr: increase(drover_audit_records_dropped_total[15m]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.cluster }} has dropped audit records.
          description: Its audit file or log cannot be written, or it has denied a flood of requests.
          runbook_url: >-
            https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#audit-records-are-dropped
