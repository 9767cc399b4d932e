# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: short failures, retries and a group that catches up fire nothing
    interval: 1m
    input_series:
      - series: up{job="tidemark", instance="a"}
        values: 1x5 0 1x30
      - series: tidemark_dnodes{job="tidemark", instance="a", state="offline"}
        values: 0x5 1 0x30
      - series: tidemark_mnode_leader{job="tidemark", instance="a"}
        values: 1x5 0 1x30
      - series: tidemark_ready{job="tidemark", instance="a"}
        values: 1x5 0 1x30
      - series: tidemark_disk_stalled_seconds{job="tidemark", instance="a"}
        values: 0x5 8 0x30
      - series: tidemark_peer_broken_links{job="tidemark", instance="a"}
        values: 0x5 1 0x30
      - series: tidemark_clock_offset_seconds{job="tidemark", instance="a"}
        values: 0x5 90 0x30
      - series: tidemark_expiry_paused{job="tidemark", instance="a"}
        values: 0x5 1 0x30
      - series: tidemark_replica_mismatches_total{job="tidemark", instance="a"}
        values: 0x30
      - series: tidemark_damaged_replicas{job="tidemark", instance="a"}
        values: 0x30
      - series: tidemark_tier_failed_requests_total{job="tidemark", instance="a"}
        values: 0x10 3x20
      - series: tidemark_tier_lost_files{job="tidemark", instance="a"}
        values: 0x30
      - series: tidemark_tier_remote_files{job="tidemark", instance="a"}
        values: 9x30
      - series: tidemark_tier_configured{job="tidemark", instance="a"}
        values: 1x30
      - series: tidemark_replication_lag_versions{job="tidemark", instance="a", vgroup="2"}
        values: 50x30
      - series: tidemark_certificate_expiry_timestamp_seconds{job="tidemark", instance="a", path="cert.pem"}
        values: 2678400x30
      - series: tidemark_reload_failed{job="tidemark", instance="a"}
        values: 0x5 1 0x30
      - series: tidemark_auth_failures_total{job="tidemark", instance="a"}
        values: 0+5x30
      - series: tidemark_http_refused_connections_total{job="tidemark", instance="a"}
        values: 3x30
      - series: tidemark_vgroups{job="tidemark", instance="a", state="offline"}
        values: 0x30
      - series: tidemark_wal_fsync_failures_total{job="tidemark", instance="a"}
        values: 0x30
      - series: tidemark_wal_fsync_duration_seconds_bucket{job="tidemark", instance="a", le="0.5"}
        values: 0+99x30
      - series: tidemark_wal_fsync_duration_seconds_bucket{job="tidemark", instance="a", le="2.5"}
        values: 0+100x30
      - series: tidemark_wal_fsync_duration_seconds_bucket{job="tidemark", instance="a", le="+Inf"}
        values: 0+100x30
      - series: tidemark_disk_available_bytes{job="tidemark", instance="a"}
        values: 50x5 10 50x30
      - series: tidemark_disk_size_bytes{job="tidemark", instance="a"}
        values: 100x30
      - series: tidemark_flush_failures_total{job="tidemark", instance="a"}
        values: 0x30
      - series: tidemark_compaction_failures_total{job="tidemark", instance="a"}
        values: 0x30
      - series: tidemark_subscribe_skipped_versions_total{job="tidemark", instance="a"}
        values: 0x30
      - series: tidemark_consumer_lag_versions{job="tidemark", instance="a", topic="t", group="g", vgroup="2"}
        values: 50000-1000x30
      - series: tidemark_consumer_lag_versions{job="tidemark", instance="a", topic="t", group="g", vgroup="3"}
        values: 0x30
      - series: tidemark_consumer_lag_versions{job="tidemark", instance="a", topic="t", group="idle", vgroup="2"}
        values: 50000+1000x30
      - series: tidemark_consumer_oldest_seconds{job="tidemark", instance="a", topic="t", group="idle", vgroup="2"}
        values: 0x30
      # One reader is seconds behind in a database that keeps an hour. Another has two days left.
      - series: tidemark_unread_period_seconds{job="tidemark", instance="a", database="hour"}
        values: 3600x30
      - series: tidemark_unread_expiry_seconds{job="tidemark", instance="a", database="hour", kind="group", name="g", topic="t"}
        values: 3595x30
      - series: tidemark_unread_period_seconds{job="tidemark", instance="a", database="week"}
        values: 604800x30
      - series: tidemark_unread_expiry_seconds{job="tidemark", instance="a", database="week", kind="group", name="away", topic="w"}
        values: 172800-60x30
      - series: tidemark_integration_state{job="tidemark", instance="a", type="HTTP", state="failed"}
        values: 0x30
      - series: tidemark_integration_messages_total{job="tidemark", instance="a", integration="hook", outcome="tmp_failed"}
        values: 0+9x30
      - series: tidemark_integration_messages_total{job="tidemark", instance="a", integration="hook", outcome="timeout"}
        values: 0x30
      - series: tidemark_integration_oldest_seconds{job="tidemark", instance="a", integration="hook", vgroup="2"}
        values: 20x30
      - series: tidemark_queue_stuck{job="tidemark", instance="a", queue="Main"}
        values: 0x30
      - series: tidemark_stream_errors_total{job="tidemark", instance="a"}
        values: 0x15 1x15
      - series: tidemark_mnodes{job="tidemark", instance="a"}
        values: 1x30
      - series: tidemark_mnode_leader{job="tidemark", instance="b"}
        values: 0x30
      - series: up{job="other", instance="c"}
        values: 0x30
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[30m])
        eval_time: 30m
        exp_samples: []

  # The store is unavailable for three hours. Node a probes it. Node b has only files that wait to move, and each of its
  # attempts hangs for a minute. Node c is restarted after an hour. Node d fails for two minutes.
  - name: an outage of the cold store fires for as long as it lasts
    interval: 1m
    input_series:
      - series: tidemark_tier_failed_requests_total{job="tidemark", instance="a"}
        values: 0+2x180 360x20
      - series: tidemark_tier_failed_requests_total{job="tidemark", instance="b"}
        values: >-
          0 1 2 3 4 5 5 6 7 7 8x2 9x2 10x2 11x2 12x2 13x2 14x2 15x2 16x2 17x2 18x2 19x2 20x2 21x2 22x2 23x2 24x2 25x2
          26x2 27x2 28x2 29x2 30x2 31x2 32x2 33x2 34x2 35x2 36x2 37x2 38x2 39x2 40x2 41x2 42x2 43x2 44x2 45x2 46x2 47x2
          48x2 49x2 50x2 51x2 52x2 53x2 54x2 55x2 56x2 57x2 58x2 59x2 60x2 61x2 62x2 63x2 64x22
      - series: tidemark_tier_failed_requests_total{job="tidemark", instance="c"}
        values: 0+2x60 0 0 1+2x117 235x20
      - series: tidemark_tier_failed_requests_total{job="tidemark", instance="d"}
        values: 0 2 4x198
    promql_expr_test:
      - expr: sum by (instance) (count_over_time(ALERTS{alertname="TidemarkColdStoreFailing", alertstate="firing"}[9990s]))
        eval_time: 180m
        exp_samples:
          - { labels: '{instance="a"}', value: 167 }
          - { labels: '{instance="b"}', value: 167 }
          - { labels: '{instance="c"}', value: 167 }
      - expr: ALERTS
        eval_time: 186m
        exp_samples: []

  - name: a sweep may wait for hours, but not for longer
    interval: 1m
    input_series:
      - series: tidemark_tier_sweep_stopped{job="tidemark", instance="a"}
        values: 1x400
      - series: tidemark_tier_sweep_stopped{job="tidemark", instance="b"}
        values: 1x300 0 1x98
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertname="TidemarkSweepStopped", alertstate="firing"})
        eval_time: 400m
        exp_samples:
          - { labels: '{alertname="TidemarkSweepStopped", instance="a"}', value: 1 }

  - name: each failure fires its alert
    interval: 1m
    input_series:
      - series: up{job="tidemark", instance="a"}
        values: 0x30
      - series: tidemark_dnodes{job="tidemark", instance="a", state="offline"}
        values: 1x30
      - series: tidemark_dnodes{job="tidemark", instance="a", state="online"}
        values: 1x30
      - series: tidemark_mnodes{job="tidemark", instance="a"}
        values: 2x30
      - series: tidemark_mnode_leader{job="tidemark", instance="a"}
        values: 0x30
      - series: tidemark_ready{job="tidemark", instance="a"}
        values: 0x30
      - series: tidemark_disk_stalled_seconds{job="tidemark", instance="a"}
        values: 5+60x30
      - series: tidemark_peer_broken_links{job="tidemark", instance="a"}
        values: 1x30
      - series: tidemark_clock_offset_seconds{job="tidemark", instance="a"}
        values: -3600x30
      - series: tidemark_expiry_paused{job="tidemark", instance="a"}
        values: 1x30
      - series: tidemark_replica_mismatches_total{job="tidemark", instance="a"}
        values: 0x24 1x5
      - series: tidemark_damaged_replicas{job="tidemark", instance="a"}
        values: 0x24 1x5
      - series: tidemark_tier_failed_requests_total{job="tidemark", instance="a"}
        values: 0+2x30
      - series: tidemark_tier_lost_files{job="tidemark", instance="a"}
        values: 0x24 1x5
      - series: tidemark_replication_lag_versions{job="tidemark", instance="a", vgroup="2"}
        values: 20000x30
      - series: tidemark_certificate_expiry_timestamp_seconds{job="tidemark", instance="a", path="cert.pem"}
        values: 2505600x30
      - series: tidemark_reload_failed{job="tidemark", instance="a"}
        values: 1x30
      - series: tidemark_auth_failures_total{job="tidemark", instance="a"}
        values: 0+120x30
      - series: tidemark_http_refused_connections_total{job="tidemark", instance="a"}
        values: 0x24 1x5
      - series: tidemark_vgroups{job="tidemark", instance="a", state="offline"}
        values: 1x30
      - series: tidemark_wal_fsync_failures_total{job="tidemark", instance="a"}
        values: 0x24 1x5
      - series: tidemark_wal_fsync_duration_seconds_bucket{job="tidemark", instance="a", le="0.5"}
        values: 0+50x30
      - series: tidemark_wal_fsync_duration_seconds_bucket{job="tidemark", instance="a", le="2.5"}
        values: 0+100x30
      - series: tidemark_wal_fsync_duration_seconds_bucket{job="tidemark", instance="a", le="+Inf"}
        values: 0+100x30
      - series: tidemark_disk_available_bytes{job="tidemark", instance="a"}
        values: 10x30
      - series: tidemark_disk_size_bytes{job="tidemark", instance="a"}
        values: 100x30
      - series: tidemark_flush_failures_total{job="tidemark", instance="a"}
        values: 0x24 1x5
      - series: tidemark_compaction_failures_total{job="tidemark", instance="a"}
        values: 0x24 1x5
      - series: tidemark_subscribe_skipped_versions_total{job="tidemark", instance="a"}
        values: 0x24 9x5
      - series: tidemark_consumer_lag_versions{job="tidemark", instance="a", topic="t", group="g", vgroup="2"}
        values: 6000x30
      - series: tidemark_consumer_lag_versions{job="tidemark", instance="a", topic="t", group="g", vgroup="3"}
        values: 6000x30
      - series: tidemark_consumer_oldest_seconds{job="tidemark", instance="a", topic="t", group="g", vgroup="2"}
        values: 0x30
      - series: tidemark_consumer_oldest_seconds{job="tidemark", instance="a", topic="t", group="g", vgroup="3"}
        values: 60+60x30
      - series: tidemark_unread_period_seconds{job="tidemark", instance="a", database="hour"}
        values: 3600x30
      - series: tidemark_unread_expiry_seconds{job="tidemark", instance="a", database="hour", kind="stream", name="s"}
        values: 3000-60x30
      - series: tidemark_unread_period_seconds{job="tidemark", instance="a", database="week"}
        values: 604800x30
      - series: tidemark_unread_expiry_seconds{job="tidemark", instance="a", database="week", kind="group", name="away", topic="w"}
        values: 87000-60x30
      - series: tidemark_unread_expiry_seconds{job="tidemark", instance="a", database="forever", kind="group", name="away", topic="f"}
        values: 87000-60x30
      - series: tidemark_integration_state{job="tidemark", instance="a", type="HTTP", state="failed"}
        values: 1x30
      - series: tidemark_integration_messages_total{job="tidemark", instance="a", integration="hook", outcome="timeout"}
        values: 0x24 1x5
      - series: tidemark_integration_oldest_seconds{job="tidemark", instance="a", integration="hook", vgroup="2"}
        values: 1000+60x30
      - series: tidemark_queue_stuck{job="tidemark", instance="a", queue="Main"}
        values: 1x30
      - series: tidemark_stream_errors_total{job="tidemark", instance="a"}
        values: 0+12x30
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="TidemarkDown"}', value: 1 }
          - { labels: '{alertname="TidemarkDnodeOffline"}', value: 1 }
          - { labels: '{alertname="TidemarkNoMnodeLeader"}', value: 1 }
          - { labels: '{alertname="TidemarkTooFewMnodes"}', value: 1 }
          - { labels: '{alertname="TidemarkNotReady"}', value: 1 }
          - { labels: '{alertname="TidemarkDiskStalled"}', value: 1 }
          - { labels: '{alertname="TidemarkLinkBroken"}', value: 1 }
          - { labels: '{alertname="TidemarkClockOff"}', value: 1 }
          - { labels: '{alertname="TidemarkExpiryPaused"}', value: 1 }
          - { labels: '{alertname="TidemarkReplicasDiffer"}', value: 1 }
          - { labels: '{alertname="TidemarkDamagedData"}', value: 1 }
          - { labels: '{alertname="TidemarkColdStoreFailing"}', value: 1 }
          - { labels: '{alertname="TidemarkColdDataUnreadable"}', value: 1 }
          - { labels: '{alertname="TidemarkReplicaBehind"}', value: 1 }
          - { labels: '{alertname="TidemarkCertificateExpiring"}', value: 1 }
          - { labels: '{alertname="TidemarkReloadFailed"}', value: 1 }
          - { labels: '{alertname="TidemarkLoginFailures"}', value: 1 }
          - { labels: '{alertname="TidemarkConnectionsRefused"}', value: 1 }
          - { labels: '{alertname="TidemarkVgroupOffline"}', value: 1 }
          - { labels: '{alertname="TidemarkWalFsyncFailed"}', value: 1 }
          - { labels: '{alertname="TidemarkWalFsyncSlow"}', value: 1 }
          - { labels: '{alertname="TidemarkDiskFilling"}', value: 1 }
          - { labels: '{alertname="TidemarkFlushFailed"}', value: 1 }
          - { labels: '{alertname="TidemarkCompactionFailed"}', value: 1 }
          - { labels: '{alertname="TidemarkUnreadDataLost"}', value: 1 }
          - { labels: '{alertname="TidemarkUnreadDataExpiring"}', value: 3 }
          - { labels: '{alertname="TidemarkConsumerGroupBehind"}', value: 1 }
          - { labels: '{alertname="TidemarkIntegrationFailed"}', value: 1 }
          - { labels: '{alertname="TidemarkIntegrationDeadLetters"}', value: 1 }
          - { labels: '{alertname="TidemarkIntegrationBacklogOld"}', value: 1 }
          - { labels: '{alertname="TidemarkQueueStuck"}', value: 1 }
          - { labels: '{alertname="TidemarkStreamFailing"}', value: 1 }
    alert_rule_test:
      - alertname: TidemarkConsumerGroupBehind
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: tidemark, topic: t, group: g, severity: warning }
            exp_annotations:
              summary: Group g is behind on topic t and is not catching up.
              description: See SHOW CONSUMERS. Start more consumers, or drop the group if it is no longer used.
              runbook: docs/runbook.md#tidemarkconsumergroupbehind
