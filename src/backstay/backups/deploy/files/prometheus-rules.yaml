# Alerting rules for the metrics of `backstay run` (docs/reference/metrics.md). Load this file with `rule_files`.
# The rules fire on the problems that `backstay status` reports, but not on its informational notes. Only BackstayTimerDead,
# BackstaySilent and BackstayHostSilent monitor the metrics pipeline itself.
# If a host stops reporting, its last values are used for seven more days, so that the outage still triggers alerts.
# After you decommission a cluster, silence its alerts for those seven days.
# `backstay silence` defers availability alerts. These rules refer to ALERTS so that an alert that was already firing keeps firing.
# The `config` label distinguishes clusters with the same name. If your targets have a `cluster` label, set `honor_labels: true`.
groups:
  - name: backstay
    rules:
      # A silence that is dated in the future is ignored, because a wrong clock could otherwise extend it beyond 24 hours.
      - record: backstay:silenced
        expr: >-
          max by (cluster, config) (
            last_over_time(backstay_silence_end_timestamp_seconds[25h]) > time()
            and topk by (cluster, config) (1, last_over_time(backstay_silence_set_timestamp_seconds[25h]) <= time() + 300))
      # `attempt-failed` and `trouble-open` only summarise their cause, which has a series of its own.
      - record: backstay:silenced_trouble
        expr: >-
          max by (cluster, config, copy, code) (
            backstay_trouble{code=~"attempt-failed|trouble-open|checks-unfinished|cluster-unavailable|deadline-exceeded|endpoint-unreachable|etcd-crashes|etcd-unstable|host-silent|member-lags|member-unreachable|no-etcd-found|no-healthy-endpoint|no-leader|run-killed|stream-broken"}
            or backstay_trouble{code=~"archive-behind|archive-failing|archive-stopped|snapshot-stale"}
            and on (cluster, config) backstay_etcd_trouble{code=~"member-unreachable|no-leader"})
          and on (cluster, config) backstay:silenced
      - alert: BackstayRPOBreached
        expr: time() - max by (cluster, config) (last_over_time(backstay_last_success_timestamp_seconds[7d])) > on (cluster, config) max by (cluster, config) (last_over_time(backstay_promised_rpo_seconds[7d]))
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: RPO exceeded, no successful backup for {{ $value | humanizeDuration }}"
          description: "The latest backup in every repository is older than the RPO. Run `backstay status --cluster '{{ $labels.cluster }}'` to find the cause."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstayrpobreached
      - alert: BackstayNotRunning
        expr: time() - max by (cluster, config) (last_over_time(backstay_next_run_timestamp_seconds[7d])) > 300 and on (cluster, config) (time() - max by (cluster, config) (last_over_time(backstay_last_success_timestamp_seconds[7d])) > on (cluster, config) max by (cluster, config) (last_over_time(backstay_promised_rpo_seconds[7d])))
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: RPO exceeded and the scheduled backup is more than 5 minutes overdue"
          description: "The backup timer, host or pod may be down. Run `backstay run --once --cluster '{{ $labels.cluster }}'` on the backup host."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstaynotrunning
      - alert: BackstayTimerDead
        expr: >-
          (time() - max by (cluster, config, role) (last_over_time(backstay_report_deadline_timestamp_seconds[7d])) > 600)
          unless on (cluster, config, role) (
            last_over_time(backstay_report_deadline_timestamp_seconds[7d]) and on (cluster, config) backstay:silenced
            unless on (cluster, config, role) ALERTS{alertname="BackstayTimerDead", alertstate="firing"})
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: the scheduled backstay {{ $labels.role }} run is more than 10 minutes overdue"
          description: "The timer, CronJob or service has stopped, or a run is stuck. Check with `systemctl list-timers 'backstay*'` or `kubectl get cronjobs -A`."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstaytimerdead
      - alert: BackstayNothingSaved
        expr: max by (cluster, config) (last_over_time(backstay_promised_rpo_seconds[7d])) unless on (cluster, config) last_over_time(backstay_last_success_timestamp_seconds[7d])
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: no successful backup has been recorded"
          description: "backstay has been reporting metrics for this cluster for at least 30 minutes, but no backup has succeeded. Run `backstay run --now --cluster '{{ $labels.cluster }}'` to see the error."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstaynothingsaved
      - alert: BackstayTrouble
        expr: >-
          (max by (cluster, config, copy, code) (backstay_trouble) > 0)
          unless on (cluster, config, copy, code) (
            backstay:silenced_trouble
            unless on (cluster, config, copy, code) ALERTS{alertname="BackstayTrouble", alertstate="firing"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: backups{{ with $labels.copy }} in repository {{ . }}{{ end }} have been unhealthy for 15 minutes (reason: {{ $labels.code }})"
          description: "Run `backstay status --cluster '{{ $labels.cluster }}'` for details and the recommended action."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstaytrouble
      - alert: BackstayEtcdTrouble
        expr: >-
          (max by (cluster, config, code) (backstay_etcd_trouble) > 0)
          unless on (cluster, config, code) (
            backstay_etcd_trouble{code=~"checks-unfinished|cluster-unavailable|deadline-exceeded|endpoint-unreachable|etcd-crashes|etcd-unstable|host-silent|member-lags|member-unreachable|no-etcd-found|no-healthy-endpoint|no-leader|run-killed|stream-broken"} and on (cluster, config) backstay:silenced
            unless on (cluster, config, code) ALERTS{alertname="BackstayEtcdTrouble", alertstate="firing"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: etcd health check reported {{ $labels.code }}"
          description: "Run `backstay status --cluster '{{ $labels.cluster }}'` for details and the recommended action."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstayetcdtrouble
      - alert: BackstaySilent
        expr: >-
          absent(backstay_last_run_timestamp_seconds)
          unless on () (
            count(backstay:silenced) >= count(count by (cluster, config) (last_over_time(backstay_last_run_timestamp_seconds[7d])))
            unless on () ALERTS{alertname="BackstaySilent", alertstate="firing"})
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "No backstay metrics have been received from any cluster for 15 minutes"
          description: "Either no backup agent is running, or its metrics are not being collected. Check `metrics_dir` and `push_to` in backstay.toml."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstaysilent
      - alert: BackstayHostSilent
        expr: >-
          (max by (cluster, config, role) (last_over_time(backstay_last_run_timestamp_seconds[7d])) unless on (cluster, config, role) backstay_last_run_timestamp_seconds)
          unless on (cluster, config, role) (
            last_over_time(backstay_last_run_timestamp_seconds[7d]) and on (cluster, config) backstay:silenced
            unless on (cluster, config, role) ALERTS{alertname="BackstayHostSilent", alertstate="firing"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: no metrics have been received from the backstay {{ $labels.role }} for 15 minutes"
          description: "The host, its metrics exporter or its timer may be down."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstayhostsilent
      - alert: BackstayClusterUnreadable
        expr: >-
          (backstay_source_up == 0 and on (cluster, config) backstay_trouble{code="attempt-failed"})
          unless on (cluster, config) (
            backstay:silenced
            unless on (cluster, config) ALERTS{alertname="BackstayClusterUnreadable", alertstate="firing"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: backstay has been unable to read from etcd for 5 minutes"
          description: "backstay retries automatically. Run `backstay doctor` on a control-plane node to diagnose the cause."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstayclusterunreadable
      - alert: BackstayCopyDown
        expr: >-
          (backstay_copy_up == 0 and on (cluster, config, copy) backstay_trouble{code="attempt-failed"})
          unless on (cluster, config, copy) (
            backstay_copy_up and on (cluster, config) backstay_source_up == 0 and on (cluster, config) backstay:silenced
            unless on (cluster, config, copy) ALERTS{alertname="BackstayCopyDown", alertstate="firing"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: backups to repository {{ $labels.copy }} have been failing for 15 minutes"
          description: "Backups to any other repositories continue. Run `backstay run --now --cluster '{{ $labels.cluster }}'` to see the error."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstaycopydown
      - alert: BackstayTooFewCopies
        expr: max by (cluster, config) (backstay_trouble{code="copies-missing"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: backup redundancy has been degraded for 1 hour because fewer than two repositories are up to date"
          description: "Run `backstay status --cluster '{{ $labels.cluster }}'` to see which repositories are out of date."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstaytoofewcopies
      - alert: BackstayVerificationOld
        expr: max by (cluster, config, copy) (backstay_trouble{code="verification-old"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: no backup in repository {{ $labels.copy }} has been verified in the last 30 days"
          description: "Run `backstay verify REPO --all --identity FILE`, then check the log of `backstay run` to find out why scheduled verification has stopped."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstayverificationold
      - alert: BackstayNotMaintained
        expr: max by (cluster, config) (backstay_trouble{code=~"drill-overdue|deletion-overdue"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: repository maintenance (restore tests, pruning) is several days overdue"
          description: "Repository maintenance is not running. Run `backstay run --once --identity FILE` on the maintenance host."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstaynotmaintained
      - alert: BackstayRTOBreached
        expr: max by (cluster, config) (backstay_trouble{code="rto-breached"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: the last restore test took longer than the RTO"
          description: "Run `backstay status --cluster '{{ $labels.cluster }}'` to compare the measured restore time with the RTO."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstayrtobreached
      - alert: BackstayPointsDisputed
        expr: max by (cluster, config, copy) (backstay_trouble{code="points-disputed"})
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: backups in repository {{ $labels.copy }} were marked for deletion in violation of the retention policy"
          description: "The backups have not been deleted. Run `backstay list REPO --expired` to see which host marked them, and `backstay retention undelete` to keep them."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstaypointsdisputed
      - alert: BackstayPointsVanished
        expr: max by (cluster, config, copy) (backstay_trouble{code="points-vanished"})
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: more than 20% of the backups in repository {{ $labels.copy }} have disappeared since the previous run"
          description: "Scheduled retention never deletes more than 20% of the backups at once. Investigate with `backstay check REPO` and `backstay list REPO --expired`."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstaypointsvanished
      - alert: BackstayArchiveBehind
        expr: >-
          (max by (cluster, config, copy) (backstay_trouble{code=~"archive-behind|archive-failing"}))
          unless on (cluster, config, copy) (
            backstay:silenced_trouble{code=~"archive-behind|archive-failing"}
            unless on (cluster, config, copy) ALERTS{alertname="BackstayArchiveBehind", alertstate="firing"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: continuous archiving to repository {{ $labels.copy }} has been failing or lagging for 10 minutes"
          description: "Recent etcd changes have not reached the repository; they exist only on the archiving host or were not captured. Check the log of the archiving service for the cause."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstayarchivebehind
      - alert: BackstayArchiveHole
        expr: max by (cluster, config, copy) (backstay_trouble{code="archive-gap"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: the change archive in repository {{ $labels.copy }} has a gap"
          description: "Point-in-time recovery is not possible within the gap, which extends to the next backup. Run `backstay list REPO --archive` to see the affected time range."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstayarchivehole
      - alert: BackstayArchiveWaiting
        expr: backstay_archive_waiting_bytes > 1073741824 and on (cluster, config, copy) backstay_trouble{code=~"archive-behind|archive-failing"}
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: the archive upload backlog for repository {{ $labels.copy }} exceeds 1 GiB"
          description: "The entire backlog is discarded when it reaches 2 GiB. Find out why uploads to the storage are failing."
          runbook_url: https://docs.example/backstay/guide/runbooks/#backstayarchivewaiting
