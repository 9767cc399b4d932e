# Alert rules for Tidemark. Scrape every node, with one job for each cluster and a job name that starts with "tidemark".
# docs/monitoring.md describes the metrics. Adjust the thresholds for lag and age to your load and WAL retention.
groups:
  - name: tidemark-nodes
    rules:
      - alert: TidemarkDown
        expr: up{job=~"tidemark.*"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}.
          description: Check that the server runs and that the scrape's credentials are valid.
          runbook: docs/runbook.md#tidemarkdown

      - alert: TidemarkDnodeOffline
        expr: max by (job) (tidemark_dnodes{state="offline"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Nodes that are offline: {{ $value }}."
          description: SHOW DNODES names them. Another failure may stop the cluster.
          runbook: docs/runbook.md#tidemarkdnodeoffline

      - alert: TidemarkNotReady
        expr: tidemark_ready == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} runs, but cannot serve requests."
          description: GET /ready on that node gives the reason.
          runbook: docs/runbook.md#tidemarknotready

      - alert: TidemarkDiskStalled
        expr: tidemark_disk_stalled_seconds > 30
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} does not answer.
          description: Check the device and the kernel's log. Other replicas take over, and the node recovers when the disk answers.
          runbook: docs/runbook.md#tidemarkdiskstalled

      - alert: TidemarkLinkBroken
        expr: tidemark_peer_broken_links > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reaches a node only through another one."
          description: SHOW DNODES on that node names both. Check the network between them.
          runbook: docs/runbook.md#tidemarklinkbroken

      - alert: TidemarkClockOff
        expr: abs(tidemark_clock_offset_seconds) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The clock of {{ $labels.instance }} is far from those of other nodes.
          description: See SHOW CLOCKS, and correct the wrong clock.
          runbook: docs/runbook.md#tidemarkclockoff

      - alert: TidemarkExpiryPaused
        expr: tidemark_expiry_paused > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} doubts its clock and deletes nothing by age."
          description: See SHOW CLOCKS. If the time is right, run CONFIRM CLOCK. Otherwise correct it before the grace period ends.
          runbook: docs/runbook.md#tidemarkexpirypaused

      - alert: TidemarkNoMnodeLeader
        expr: max by (job) (tidemark_mnode_leader) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No scraped node leads the mnode.
          description: Consumers and schema changes wait. Start a majority of the nodes in SHOW MNODES.
          runbook: docs/runbook.md#tidemarknomnodeleader

      # A cluster of one node does not fire.
      - alert: TidemarkTooFewMnodes
        expr: max by (job) (tidemark_mnodes) < 3 and max by (job) (sum by (job, instance) (tidemark_dnodes)) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The cluster has {{ $value }} of 3 mnodes."
          description: The loss of one stops consumers and schema changes. Have three nodes online.
          runbook: docs/runbook.md#tidemarktoofewmnodes

      # For the whole job, so that the restart of a node does not begin the week again.
      - alert: TidemarkUpgradeNotFinalized
        expr: max by (job) (tidemark_cluster_level) < max by (job) (tidemark_cluster_level_supported)
        for: 7d
        labels: { severity: warning }
        annotations:
          summary: An upgrade began a week ago, and the cluster still has level {{ $value }}.
          description: SHOW DNODES has each node's release. Upgrade the rest and run FINALIZE UPGRADE, or go back.
          runbook: docs/runbook.md#tidemarkupgradenotfinalized

      - alert: TidemarkReplicaBehind
        expr: tidemark_replication_lag_versions > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The replica of vgroup {{ $labels.vgroup }} on {{ $labels.instance }} is behind.
          description: See SHOW VNODES, and check that node's disk and network.
          runbook: docs/runbook.md#tidemarkreplicabehind

      - alert: TidemarkCertificateExpiring
        expr: tidemark_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: A certificate in {{ $labels.path }} on {{ $labels.instance }} has expired or expires within 30 days.
          description: Renew it, and send the server SIGHUP. See docs/security.md.
          runbook: docs/runbook.md#tidemarkcertificateexpiring

      - alert: TidemarkReloadFailed
        expr: tidemark_reload_failed > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} could not reload its certificates and secrets, and uses the old ones."
          description: The server's log names the file. Correct it and send SIGHUP, because a restart would fail.
          runbook: docs/runbook.md#tidemarkreloadfailed

      - alert: TidemarkLoginFailures
        expr: rate(tidemark_auth_failures_total[5m]) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than one login a second fails on {{ $labels.instance }}.
          description: The server's log has the users and addresses.
          runbook: docs/runbook.md#tidemarkloginfailures

      - alert: TidemarkConnectionsRefused
        expr: increase(tidemark_http_refused_connections_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses HTTP connections."
          description: Find the client that leaks connections, or raise http_connections_max.
          runbook: docs/runbook.md#tidemarkconnectionsrefused

  - name: tidemark-storage
    rules:
      - alert: TidemarkVgroupOffline
        expr: tidemark_vgroups{state="offline"} > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Vgroups that are offline on {{ $labels.instance }}: {{ $value }}."
          description: SHOW VGROUPS gives the reason. See docs/recovery.md.
          runbook: docs/runbook.md#tidemarkvgroupoffline

      - alert: TidemarkDamagedData
        expr: tidemark_damaged_replicas > 0 or increase(tidemark_scrub_failures_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has damaged or unreadable files."
          description: The console, SHOW VNODES or SHOW SCRUBS names the file. Check the disk. See docs/monitoring.md.
          runbook: docs/runbook.md#tidemarkdamageddata

      # During an outage, a node repeats a request at least every two minutes, plus the time that it takes to fail.
      - alert: TidemarkColdStoreFailing
        expr: increase(tidemark_tier_failed_requests_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Requests of {{ $labels.instance }} to the cold store keep failing.
          description: Queries of old rows fail, and no file leaves the disk. SHOW TIERING has the error.
          runbook: docs/runbook.md#tidemarkcoldstorefailing

      - alert: TidemarkColdDataUnreadable
        expr: tidemark_tier_lost_files > 0 or (tidemark_tier_remote_files > 0 and tidemark_tier_configured == 0)
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has remote files that it cannot read."
          description: Objects are lost, or the node has no [tiering]. See SHOW TIERING.
          runbook: docs/runbook.md#tidemarkcolddataunreadable

      - alert: TidemarkSweepStopped
        expr: tidemark_tier_sweep_stopped == 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has completed no sweep of the cold store for six hours."
          description: Unused objects are not deleted. SHOW TIERING has the reason.
          runbook: docs/runbook.md#tidemarksweepstopped

      - alert: TidemarkReplicasDiffer
        expr: increase(tidemark_replica_mismatches_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: CHECK DATABASE on {{ $labels.instance }} found replicas with different rows.
          description: The server's log names the vgroup and the dnode. See docs/monitoring.md.
          runbook: docs/runbook.md#tidemarkreplicasdiffer

      - alert: TidemarkWalFsyncFailed
        expr: increase(tidemark_wal_fsync_failures_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: A WAL fsync failed on {{ $labels.instance }}.
          description: A failed fsync makes the vgroup read-only. Check the disk and SHOW VGROUPS.
          runbook: docs/runbook.md#tidemarkwalfsyncfailed

      - alert: TidemarkWalFsyncSlow
        expr: histogram_quantile(0.9, rate(tidemark_wal_fsync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A tenth of the WAL fsyncs on {{ $labels.instance }} take more than 0.5 s.
          description: The disk is overloaded or failing.
          runbook: docs/runbook.md#tidemarkwalfsyncslow

      - alert: TidemarkDiskFilling
        expr: tidemark_disk_available_bytes / tidemark_disk_size_bytes < 0.15
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Only {{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is available.
          description: Writes fail on a full disk. Add space, drop data, or lower KEEP or WAL_RETENTION_PERIOD.
          runbook: docs/runbook.md#tidemarkdiskfilling

      - alert: TidemarkFlushFailed
        expr: increase(tidemark_flush_failures_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: A flush failed on {{ $labels.instance }}.
          description: Writes stop when the memtables are full. Check the free disk space and the server's log.
          runbook: docs/runbook.md#tidemarkflushfailed

      - alert: TidemarkCompactionFailed
        expr: increase(tidemark_compaction_failures_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: A compaction failed on {{ $labels.instance }}.
          description: Check the free disk space and the server's log.
          runbook: docs/runbook.md#tidemarkcompactionfailed

  - name: tidemark-delivery
    rules:
      - alert: TidemarkUnreadDataLost
        expr: increase(tidemark_subscribe_skipped_versions_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: A consumer on {{ $labels.instance }} skipped records that had left the WAL.
          description: SHOW SUBSCRIPTIONS has the group, with a nonzero skipped. Raise WAL_UNREAD_PERIOD.
          runbook: docs/runbook.md#tidemarkunreaddatalost

      # A day ahead, or after half of a period below two days, so that a reader that keeps up never fires it.
      # A database that keeps messages forever has no period, but the size limits still apply.
      - alert: TidemarkUnreadDataExpiring
        expr: >-
          min by (job, database, kind, name, topic) (tidemark_unread_expiry_seconds) < 86400
          unless
          min by (job, database, kind, name, topic) (tidemark_unread_expiry_seconds)
          >= on (job, database) group_left ()
          max by (job, database) (tidemark_unread_period_seconds) / 2
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.name }} loses unread records in {{ $value | humanizeDuration }}.
          description: Let it read again, or raise the limit that applies to database {{ $labels.database }} (WAL_UNREAD_PERIOD, WAL_RETENTION_SIZE, wal_unread_bytes or the disk).
          runbook: docs/runbook.md#tidemarkunreaddataexpiring

      # A group that is catching up, or whose topic has no unread message, does not fire.
      # Each node reports only the vgroups that it leads.
      - alert: TidemarkConsumerGroupBehind
        expr: >-
          sum by (job, topic, group) (tidemark_consumer_lag_versions) > 10000
          unless sum by (job, topic, group) (tidemark_consumer_lag_versions)
          < sum by (job, topic, group) (tidemark_consumer_lag_versions offset 10m)
          unless max by (job, topic, group) (tidemark_consumer_oldest_seconds) == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Group {{ $labels.group }} is behind on topic {{ $labels.topic }} and is not catching up.
          description: See SHOW CONSUMERS. Start more consumers, or drop the group if it is no longer used.
          runbook: docs/runbook.md#tidemarkconsumergroupbehind

      - alert: TidemarkIntegrationFailed
        expr: sum by (job, type) (tidemark_integration_state{state="failed"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Failed integrations of type {{ $labels.type }}: {{ $value }}."
          description: SHOW INTEGRATIONS names them and gives the error.
          runbook: docs/runbook.md#tidemarkintegrationfailed

      - alert: TidemarkIntegrationDeadLetters
        expr: >-
          sum by (job, integration)
          (increase(tidemark_integration_messages_total{outcome=~"failed|timeout"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: Integration {{ $labels.integration }} gave up on messages.
          description: Its dead letters have the errors. RETRY DEAD LETTERS sends them again.
          runbook: docs/runbook.md#tidemarkintegrationdeadletters

      - alert: TidemarkIntegrationBacklogOld
        expr: max by (job, integration) (tidemark_integration_oldest_seconds) > 1800
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Integration {{ $labels.integration }} has unsent records older than 30 minutes.
          description: SHOW INTEGRATIONS gives the reason, and when they expire.
          runbook: docs/runbook.md#tidemarkintegrationbacklogold

      - alert: TidemarkQueueStuck
        expr: sum by (job, queue) (tidemark_queue_stuck) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A message blocks a partition of queue {{ $labels.queue }}.
          description: SHOW QUEUES gives the error. Correct the rule chain or skip the message.
          runbook: docs/runbook.md#tidemarkqueuestuck

      - alert: TidemarkStreamFailing
        expr: increase(tidemark_stream_errors_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A stream keeps failing on {{ $labels.instance }}.
          description: SHOW STREAMS names it and gives the error.
          runbook: docs/runbook.md#tidemarkstreamfailing
