# Unit tests of `docs/alerts.yml`, for `promtool test rules`.
rule_files: [../../docs/alerts.yml]
evaluation_interval: 1m
tests:
  # Only the leading master reports warnings, and the leader changes in the third minute.
  - interval: 1m
    input_series:
      - {series: 'ebla_status_warnings_count{id="server-down", instance="m1"}', values: '0 1 1 0x10'}
      - {series: 'ebla_status_warnings_count{id="server-down", instance="m2"}', values: '0 0 0 1x3 0x7'}
    alert_rule_test:
      - {eval_time: 2m, alertname: EblaServerDown, exp_alerts: []}
      - eval_time: 4m
        alertname: EblaServerDown
        exp_alerts:
          - exp_labels: {severity: warning, id: server-down}
            exp_annotations: {summary: "A tablet server is down. Its copies are replaced after --replace-after (10 minutes)."}
      - {eval_time: 9m, alertname: EblaServerDown, exp_alerts: []}
  # A warning disappears briefly during a master failover.
  - interval: 1m
    input_series:
      - {series: 'ebla_status_warnings_count{id="balancer-paused", instance="m1"}', values: '1x100 0 1x160'}
    alert_rule_test:
      - {eval_time: 239m, alertname: EblaBalancerPaused, exp_alerts: []}
      - eval_time: 241m
        alertname: EblaBalancerPaused
        exp_alerts:
          - exp_labels: {severity: info, id: balancer-paused}
            exp_annotations: {summary: "The balancer has been paused for four hours: resume it with `ebla balancer resume`."}
  # Every worker reports every feed, and a table raises one alert.
  - interval: 1m
    input_series:
      - {series: 'ebla_feed_lag_seconds{table_id="7", instance="w1"}', values: '1+60x5 1x3'}
      - {series: 'ebla_feed_lag_seconds{table_id="7", instance="w2"}', values: '1+60x5 1x3'}
      - {series: 'ebla_feed_lag_seconds{table_id="8", instance="w1"}', values: '1x9'}
    alert_rule_test:
      - {eval_time: 2m, alertname: EblaFeedBehind, exp_alerts: []}
      - eval_time: 4m
        alertname: EblaFeedBehind
        exp_alerts:
          - exp_labels: {severity: warning, table_id: "7"}
            exp_annotations: {summary: "A feed is more than a minute behind its table: see `ebla feed list`."}
      - {eval_time: 7m, alertname: EblaFeedBehind, exp_alerts: []}
  # A prepare that waits for an election raises no alert.
  - interval: 1m
    input_series:
      - {series: 'ebla_transaction_oldest_prepare_seconds{instance="s1"}', values: '0 12 72 0'}
    alert_rule_test:
      - {eval_time: 1m, alertname: EblaTransactionInDoubt, exp_alerts: []}
      - eval_time: 2m
        alertname: EblaTransactionInDoubt
        exp_alerts:
          - exp_labels: {severity: critical, instance: s1}
            exp_annotations:
              summary: "Rows have been waiting for the decision of a transaction for a minute: see `ebla transaction list`."
      - {eval_time: 3m, alertname: EblaTransactionInDoubt, exp_alerts: []}
  # A short lag raises no alert, and a fork raises one sooner.
  - interval: 1m
    input_series:
      - {series: 'ebla_status_warnings_count{id="backup-lags", instance="m1"}', values: '0 1x3 0'}
      - {series: 'ebla_status_warnings_count{id="standby-lags", instance="m1"}', values: '0 1x3 0'}
      - {series: 'ebla_status_warnings_count{id="timeline-forked", instance="m1"}', values: '0 1x3 0'}
    alert_rule_test:
      - {eval_time: 2m, alertname: EblaBackupLags, exp_alerts: []}
      - eval_time: 3m
        alertname: EblaBackupLags
        exp_alerts:
          - exp_labels: {severity: warning, id: backup-lags}
            exp_annotations: {summary: "The continuous backup is more than a minute behind: see `ebla standby status`."}
      - {eval_time: 2m, alertname: EblaStandbyLags, exp_alerts: []}
      - eval_time: 3m
        alertname: EblaStandbyLags
        exp_alerts:
          - exp_labels: {severity: warning, id: standby-lags}
            exp_annotations: {summary: "The standby is more than a minute behind, or lacks a table: see `ebla standby status`."}
      - {eval_time: 1m, alertname: EblaTimelineForked, exp_alerts: []}
      - eval_time: 2m
        alertname: EblaTimelineForked
        exp_alerts:
          - exp_labels: {severity: critical, id: timeline-forked}
            exp_annotations: {summary: "A standby was promoted, and its former source still takes writes."}
  # The series of a pod ends with it. One master returns at a new address, then two are gone, and then all.
  - interval: 1m
    input_series:
      - {series: 'up{job="ebla-master", instance="m1"}', values: '1x19 stale'}
      - {series: 'up{job="ebla-master", instance="m2"}', values: '1x14 stale'}
      - {series: 'up{job="ebla-master", instance="m3"}', values: '1x2 stale'}
      - {series: 'up{job="ebla-master", instance="m4"}', values: '_x6 1x4 stale'}
    alert_rule_test:
      - {eval_time: 5m, alertname: EblaMastersLostMajority, exp_alerts: []}
      - {eval_time: 14m, alertname: EblaMastersLostMajority, exp_alerts: []}
      - eval_time: 17m
        alertname: EblaMastersLostMajority
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "The masters have lost their quorum: rows are served, but failover and table changes are blocked."}
      - eval_time: 20m
        alertname: EblaMastersLostMajority
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "The masters have lost their quorum: rows are served, but failover and table changes are blocked."}
  # A cluster without workers raises no alert, but one whose last worker is gone does.
  - interval: 1m
    input_series:
      - {series: 'up{job="ebla-worker", instance="w1"}', values: '_x4 1x2 stale'}
    alert_rule_test:
      - {eval_time: 3m, alertname: EblaWorkerDown, exp_alerts: []}
      - eval_time: 10m
        alertname: EblaWorkerDown
        exp_alerts:
          - exp_labels: {severity: warning, job: ebla-worker}
            exp_annotations: {summary: "A worker is down. Without any worker, SQL, search and feeds stop."}
