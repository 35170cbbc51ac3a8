# Prometheus alerting rules; monitoring.md describes the setup. An alert's label `id` is the id of a warning of
# `ebla status`, and runbook.md#warnings says what to do about it. A warning may disappear for a few seconds during
# a master failover.
groups:
  - name: ebla
    rules:
      - alert: EblaMasterDown
        expr: up{job="ebla-master"} == 0 or max by (id) (ebla_status_warnings_count{id="master-unreachable"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "A master is down. If a second one fails, no tablet can get a new leader."}
      - alert: EblaTwoMasters
        expr: max by (id) (ebla_status_warnings_count{id="two-masters"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The cluster has two masters and needs both: add a third."}
      - alert: EblaMastersLostMajority
        # With service discovery, a master that is gone has no `up` of 0: its series ends. So the size of the group is
        # also taken from the last day. Silence the alert for a day after you have removed half of the masters or more.
        expr: >-
          sum(up{job="ebla-master"}) <= count(up{job="ebla-master"}) / 2
          or sum(up{job="ebla-master"}) <= max_over_time(count(up{job="ebla-master"})[1d:5m]) / 2
          or sum(absent(up{job="ebla-master"}))
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The masters have lost their quorum: rows are served, but failover and table changes are blocked."}
      - alert: EblaServerDown
        expr: up{job="ebla-server"} == 0 or max by (id) (ebla_status_warnings_count{id="server-down"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "A tablet server is down. Its copies are replaced after --replace-after (10 minutes)."}
      - alert: EblaTabletsWithoutLeader
        expr: max(ebla_master_elections) > 0 or max by (id) (ebla_status_warnings_count{id="tablets-not-serving"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Tablets have had no leader for a minute: their rows cannot be read or written."}
      - alert: EblaCopiesMissing
        expr: sum(ebla_tablet_copies_missing_count) > 0 or max by (id) (ebla_status_warnings_count{id="copies-missing"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "Tablets are missing a copy, and the cluster has not replaced it."}
      - alert: EblaCopiesMisplaced
        expr: max by (id) (ebla_status_warnings_count{id="copies-misplaced"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "Tablets have two copies in one zone or on one host, and the cluster has not moved them."}
      - alert: EblaWrongCopy
        expr: increase(ebla_scrub_wrong_copies_total[1d]) > 0 or (ebla_scrub_wrong_copies_total unless ebla_scrub_wrong_copies_total offset 1d) > 0
        labels: {severity: warning}
        annotations: {summary: "A copy had wrong rows and is being replaced: check its server's disk and memory."}
      - alert: EblaCopiesDoubtful
        expr: max by (id) (ebla_status_warnings_count{id="copies-doubtful"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Copies differ or are unreadable, and an operator must decide: see `ebla tablet verify`."}
      - alert: EblaFilesDamaged
        expr: max by (id) (ebla_status_warnings_count{id="files-damaged"}) > 0
        labels: {severity: warning}
        annotations: {summary: "A tablet server has damaged data files: check its disk."}
      - alert: EblaDiskHangs
        expr: max by (id) (ebla_status_warnings_count{id="disk-hangs"}) > 0
        for: 30s
        labels: {severity: warning}
        annotations: {summary: "A tablet server's disk is not responding: check `dmesg` on that machine."}
      - alert: EblaDiskSlow
        expr: max by (id) (ebla_status_warnings_count{id="disk-slow"}) > 0
        labels: {severity: warning}
        annotations: {summary: "A tablet server's disk is ten times slower than the others, so its leaders have moved to other servers."}
      - alert: EblaServerStalls
        expr: max by (id) (ebla_status_warnings_count{id="server-stalls"}) > 0
        labels: {severity: warning}
        annotations: {summary: "A tablet server stalls, so its leaders have moved: check its CPU limit and swap."}
      - alert: EblaNetworkSlow
        expr: max by (id) (ebla_status_warnings_count{id="network-slow"}) > 0
        labels: {severity: warning}
        annotations: {summary: "A tablet server's network is much slower than others of its zone, so its leaders have moved."}
      - alert: EblaDiskFilling
        expr: ebla_disk_free_bytes < 0.15 * ebla_disk_size_bytes
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A tablet server has less than 15 % of its disk free."}
      - alert: EblaDiskAlmostFull
        expr: ebla_disk_free_bytes < clamp_max(ebla_disk_size_bytes / 7, 1073741824) or max by (id) (ebla_status_warnings_count{id="disk-full"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "A tablet server's disk is almost full: it accepts no new copies, and will soon refuse writes with DISK_FULL."}
      - alert: EblaWritesLost
        expr: increase(ebla_lost_writes_total[1h]) > 0 or (ebla_lost_writes_total unless ebla_lost_writes_total offset 1h) > 0 or max by (id) (ebla_status_warnings_count{id="writes-lost"}) > 0 unless max by (id) (ebla_status_warnings_count{id="writes-lost"} offset 1d) > 0
        labels: {severity: warning}
        annotations: {summary: "A failover dropped writes: see `ebla lost list`."}
      - alert: EblaCopyDiverged
        expr: increase(ebla_replica_diverged_total[1h]) > 0 or (ebla_replica_diverged_total unless ebla_replica_diverged_total offset 1h) > 0 or max by (id) (ebla_status_warnings_count{id="copies-diverged"}) > 0
        labels: {severity: warning}
        annotations: {summary: "A copy has diverged from its leader: see `ebla status`."}
      - alert: EblaWritesNotFolded
        expr: max by (id) (ebla_status_warnings_count{id="writes-not-folded"}) > 0
        labels: {severity: warning}
        annotations: {summary: "A copy of a crdt table has been partitioned from its leader for ten minutes."}
      - alert: EblaWritesSlow
        expr: ebla_kv_write_seconds{quantile="0.99"} > 0.5
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The p99 write latency is above 500 ms: check the disk."}
      - alert: EblaCompactionBehind
        expr: avg_over_time(ebla_store_backpressure_ratio[5m]) > 0.5
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "Compaction is behind, and writes are slowed below 32 MiB/s: use a faster disk, or add servers."}
      - alert: EblaCertificateEnds
        expr: ebla_tls_certificate_end_seconds > 0 and ebla_tls_certificate_end_seconds - time() < 14 * 24 * 3600 or max by (id) (ebla_status_warnings_count{id="certificate-ends"}) > 0
        labels: {severity: warning}
        annotations: {summary: "A certificate expires within two weeks: renew it with `ebla cert node`."}
      - alert: EblaAuditIncomplete
        expr: increase(ebla_audit_lost_lines_total[1h]) > 0 or (ebla_audit_lost_lines_total unless ebla_audit_lost_lines_total offset 1h) > 0
        labels: {severity: warning}
        annotations: {summary: "A server dropped audit log lines: check its disk."}
      - alert: EblaMemoryTableFull
        expr: rate(ebla_memory_refused_writes_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "An in-memory table is full: raise --max-memory, or turn on eviction."}
      - alert: EblaMetadataOld
        expr: max by (id) (ebla_status_warnings_count{id="old-metadata"}) > 0
        labels: {severity: critical}
        annotations: {summary: "The masters are running on stale metadata, and refuse a tablet server that holds rows."}
      - alert: EblaOtherCluster
        expr: max by (id) (ebla_status_warnings_count{id="other-cluster"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "A tablet server belongs to another cluster: its --masters flag is wrong, or the masters formed a new cluster."}
      - alert: EblaNoServers
        expr: max by (id) (ebla_status_warnings_count{id="no-servers"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "No tablet server has registered with the masters."}
      - alert: EblaServerSilent
        expr: max by (id) (sum_over_time(ebla_status_warnings_count{id="server-silent"}[15m])) > 3
        labels: {severity: warning}
        annotations: {summary: "A tablet server missed heartbeats several times in 15 minutes: check its disk and network."}
      - alert: EblaServerUnused
        expr: max by (id) (max_over_time(ebla_status_warnings_count{id="server-down-empty"}[5m])) > 0
        for: 1d
        labels: {severity: info}
        annotations: {summary: "A tablet server without copies has been down for a day: start or forget it."}
      - alert: EblaServerStopsLong
        expr: max by (id) (ebla_status_warnings_count{id="server-stopping"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A tablet server has been shutting down for ten minutes."}
      - alert: EblaLeadersDegraded
        expr: max by (id) (ebla_status_warnings_count{id="leaders-degraded"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Tablets failed over with too few copies: acknowledged writes may be lost."}
      - alert: EblaConstraintsUnchecked
        expr: max by (id) (ebla_status_warnings_count{id="constraints-unchecked"}) > 0
        labels: {severity: critical}
        annotations: {summary: "The constraints of a table may not hold, and some writes may be refused: run REINDEX."}
      - alert: EblaCopiesLeftOut
        expr: max by (id) (ebla_status_warnings_count{id="copies-left-out"}) > 0 unless max by (id) (ebla_status_warnings_count{id="copies-left-out"} offset 1d) > 0
        labels: {severity: info}
        annotations: {summary: "An operator recovered tablets without their missing copies. This alert clears after a day."}
      - alert: EblaWritesAwaited
        expr: max by (id) (ebla_status_warnings_count{id="writes-awaited"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "An offline server may have writes that no other copy has: start it."}
      - alert: EblaClockWrong
        expr: max by (id) (ebla_status_warnings_count{id="clock-wrong"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A machine's clock is wrong: synchronise it with NTP."}
      - alert: EblaTimestampsAhead
        expr: max by (id) (ebla_status_warnings_count{id="timestamps-ahead"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "A tablet server issues timestamps from the future, and backups fail."}
      - alert: EblaPlainConnections
        expr: max by (id) (max_over_time(ebla_status_warnings_count{id="plain-connections"}[5m])) > 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "Some servers accept plaintext connections, and others refuse them."}
      - alert: EblaTokensNotAsked
        expr: max by (id) (max_over_time(ebla_status_warnings_count{id="tokens-not-asked"}[5m])) > 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "Some servers require access tokens, and others do not."}
      - alert: EblaWildcardAddress
        expr: max by (id) (max_over_time(ebla_status_warnings_count{id="wildcard-address"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A process advertises an address that other machines cannot reach."}
      - alert: EblaMasterKeyMissing
        expr: max by (id) (ebla_status_warnings_count{id="master-key-missing"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "A tablet server cannot read encrypted tables."}
      - alert: EblaMasterKeyAtRisk
        expr: max by (id) (ebla_status_warnings_count{id="master-key-at-risk"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A tablet server would be unable to read encrypted tables after a restart: fix its master keys first."}
      - alert: EblaUpgradeUnderWay
        expr: max by (id) (max_over_time(ebla_status_warnings_count{id="upgrade-under-way"}[5m])) > 0
        for: 1d
        labels: {severity: info}
        annotations: {summary: "Some servers have been running an older release for a day: finish the upgrade, or roll it back."}
      - alert: EblaUpgradeNotFinalized
        expr: max by (id) (max_over_time(ebla_status_warnings_count{id="upgrade-not-finalized"}[5m])) > 0
        for: 7d
        labels: {severity: info}
        annotations: {summary: "All servers have been running the new release for a week: run `ebla upgrade finalize`."}
      - alert: EblaBalancerPaused
        expr: max by (id) (max_over_time(ebla_status_warnings_count{id="balancer-paused"}[5m])) > 0
        for: 4h
        labels: {severity: info}
        annotations: {summary: "The balancer has been paused for four hours: resume it with `ebla balancer resume`."}
      - alert: EblaBackupsFail
        expr: max by (id) (ebla_status_warnings_count{id="backups-fail"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Scheduled backups are failing."}
      - alert: EblaBackupTableMissing
        expr: max by (id) (ebla_status_warnings_count{id="backup-table-missing"}) > 0
        for: 1h
        labels: {severity: info}
        annotations: {summary: "A backup schedule names a table that was dropped or renamed."}
      - alert: EblaDrillFailed
        expr: max by (id) (ebla_status_warnings_count{id="drill-failed"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "A drill could not prove a restore: see `ebla status`."}
      - alert: EblaDrillOverdue
        expr: max by (id) (ebla_status_warnings_count{id="drill-overdue"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Scheduled drills have proven no restore for two intervals."}
      - alert: EblaBackupLags
        expr: max by (id) (ebla_status_warnings_count{id="backup-lags"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "The continuous backup is more than a minute behind: see `ebla standby status`."}
      - alert: EblaStandbyLags
        expr: max by (id) (ebla_status_warnings_count{id="standby-lags"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "The standby is more than a minute behind, or lacks a table: see `ebla standby status`."}
      - alert: EblaTimelineForked
        expr: max by (id) (ebla_status_warnings_count{id="timeline-forked"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "A standby was promoted, and its former source still takes writes."}
      - alert: EblaTabletsLost
        expr: max by (id) (ebla_status_warnings_count{id="tablets-lost"}) > 0
        labels: {severity: critical}
        annotations: {summary: "Tablets have lost every copy of their data."}
      - alert: EblaTransactionInDoubt
        expr: ebla_transaction_oldest_prepare_seconds >= 60
        labels: {severity: critical}
        annotations: {summary: "Rows have been waiting for the decision of a transaction for a minute: see `ebla transaction list`."}
      - alert: EblaFeedBehind
        expr: max by (table_id) (ebla_feed_lag_seconds) > 60
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "A feed is more than a minute behind its table: see `ebla feed list`."}
      - alert: EblaWorkerDown
        expr: up{job="ebla-worker"} == 0 or absent(up{job="ebla-worker"}) and on () count(last_over_time(up{job="ebla-worker"}[1d]))
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "A worker is down. Without any worker, SQL, search and feeds stop."}
