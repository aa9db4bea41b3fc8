# Alerts on the metrics of `backstay run` (docs/reference/metrics.md). Load it with `rule_files`.
# They fire on the troubles that `backstay status` shows, never on its notes. Only BackstayTimerDead and the two rules about
# silence watch the metrics themselves.
# A series that ends, because its host is gone, counts for seven more days as it last was: silence is an alarm.
# A cluster that is given up needs a silence for these days.
# `backstay silence` defers the alerts about unavailability. Their reference to ALERTS keeps an alert firing that began before it.
# The label `config` tells clusters of the same name apart. If your targets have a label `cluster`, set `honor_labels: true`.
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
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: more would be lost now than was promised"
          description: "No copy has a recent backup. `backstay status --cluster '{{ $labels.cluster }}'` says why."
      - alert: BackstayNotRunning
        expr: time() - max by (cluster, config) (last_over_time(backstay_next_run_timestamp_seconds[7d])) > 300 and on (cluster, config) (time() - max by (cluster, config) (last_over_time(backstay_last_success_timestamp_seconds[7d])) > on (cluster, config) max by (cluster, config) (last_over_time(backstay_promised_rpo_seconds[7d])))
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: a backup is overdue and no run has started"
          description: "The timer, its host or its pod is gone. Start `backstay run --once --cluster '{{ $labels.cluster }}'` there."
      - alert: BackstayTimerDead
        expr: >-
          (time() - max by (cluster, config, role) (last_over_time(backstay_report_deadline_timestamp_seconds[7d])) > 600)
          unless on (cluster, config, role) (
            last_over_time(backstay_report_deadline_timestamp_seconds[7d]) and on (cluster, config) backstay:silenced
            unless on (cluster, config, role) ALERTS{alertname="BackstayTimerDead", alertstate="firing"})
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: the next run of the {{ $labels.role }} is more than 10 minutes overdue"
          description: "Its timer, CronJob or service has stopped, or a run hangs. Check it with `systemctl list-timers 'backstay*'` or `kubectl get cronjobs -A`."
      - alert: BackstayNothingSaved
        expr: max by (cluster, config) (last_over_time(backstay_promised_rpo_seconds[7d])) unless on (cluster, config) last_over_time(backstay_last_success_timestamp_seconds[7d])
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: nothing was ever saved"
      - alert: BackstayTrouble
        expr: >-
          (max by (cluster, config, copy, code) (backstay_trouble) > 0)
          unless on (cluster, config, copy, code) (
            backstay:silenced_trouble
            unless on (cluster, config, copy, code) ALERTS{alertname="BackstayTrouble", alertstate="firing"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: a promise does not hold: {{ $labels.code }} {{ $labels.copy }}"
          description: "`backstay status --cluster '{{ $labels.cluster }}'` has the details and the next step."
      - alert: BackstayEtcdTrouble
        expr: >-
          (max by (cluster, config, code) (backstay_etcd_trouble) > 0)
          unless on (cluster, config, code) (
            backstay_etcd_trouble{code=~"checks-unfinished|cluster-unavailable|deadline-exceeded|endpoint-unreachable|etcd-crashes|etcd-unstable|host-silent|member-lags|member-unreachable|no-etcd-found|no-healthy-endpoint|no-leader|run-killed|stream-broken"} and on (cluster, config) backstay:silenced
            unless on (cluster, config, code) ALERTS{alertname="BackstayEtcdTrouble", alertstate="firing"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: etcd needs attention: {{ $labels.code }}"
          description: "`backstay status --cluster '{{ $labels.cluster }}'` has the details and the next step."
      - alert: BackstaySilent
        expr: >-
          absent(backstay_last_run_timestamp_seconds)
          unless on () (
            count(backstay:silenced) >= count(count by (cluster, config) (last_over_time(backstay_last_run_timestamp_seconds[7d])))
            unless on () ALERTS{alertname="BackstaySilent", alertstate="firing"})
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "no cluster says anything of its backups"
          description: "No agent runs, or nobody collects what it writes: see `metrics_dir` and `push_to` in backstay.toml."
      - alert: BackstayHostSilent
        expr: >-
          (max by (cluster, config, role) (last_over_time(backstay_last_run_timestamp_seconds[7d])) unless on (cluster, config, role) backstay_last_run_timestamp_seconds)
          unless on (cluster, config, role) (
            last_over_time(backstay_last_run_timestamp_seconds[7d]) and on (cluster, config) backstay:silenced
            unless on (cluster, config, role) ALERTS{alertname="BackstayHostSilent", alertstate="firing"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: the {{ $labels.role }} says nothing any more"
          description: "Its host, its exporter or its timer is gone."
      - alert: BackstayClusterUnreadable
        expr: >-
          (backstay_source_up == 0 and on (cluster, config) backstay_trouble{code="attempt-failed"})
          unless on (cluster, config) (
            backstay:silenced
            unless on (cluster, config) ALERTS{alertname="BackstayClusterUnreadable", alertstate="firing"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: the cluster could not be read"
          description: "Runs try again by themselves. `backstay doctor` on a control plane names the cause."
      - alert: BackstayCopyDown
        expr: >-
          (backstay_copy_up == 0 and on (cluster, config, copy) backstay_trouble{code="attempt-failed"})
          unless on (cluster, config, copy) (
            backstay_copy_up and on (cluster, config) backstay_source_up == 0 and on (cluster, config) backstay:silenced
            unless on (cluster, config, copy) ALERTS{alertname="BackstayCopyDown", alertstate="firing"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: the copy {{ $labels.copy }} accepts no backups"
          description: "The others go on. `backstay run --now --cluster '{{ $labels.cluster }}'` names the error."
      - alert: BackstayTooFewCopies
        expr: max by (cluster, config) (backstay_trouble{code="copies-missing"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: fewer than two repositories are up to date"
          description: "`backstay status --cluster '{{ $labels.cluster }}'` names what is missing."
      - alert: BackstayVerificationOld
        expr: max by (cluster, config, copy) (backstay_trouble{code="verification-old"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: no backup of {{ $labels.copy }} was verified for 30 days"
      - alert: BackstayNotMaintained
        expr: max by (cluster, config) (backstay_trouble{code=~"drill-overdue|deletion-overdue"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: no host has made drills or deleted expired backups for days"
          description: "Nothing is rebuilt, merged or swept. Start `backstay run --once` with an identity."
      - alert: BackstayRTOBreached
        expr: max by (cluster, config) (backstay_trouble{code="rto-breached"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: the last proven restore took longer than was promised"
      - alert: BackstayPointsDisputed
        expr: max by (cluster, config, copy) (backstay_trouble{code="points-disputed"})
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: somebody has marked backups of {{ $labels.copy }} that the tier keeps"
          description: "They still exist. `backstay list REPO` names the host that did it, `backstay retention undelete` brings them back."
      - alert: BackstayPointsVanished
        expr: max by (cluster, config, copy) (backstay_trouble{code="points-vanished"})
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: many backups of {{ $labels.copy }} have disappeared"
          description: "Retention deletes at most a fifth at a time. Run `backstay check REPO` and `backstay list REPO --expired`."
      - alert: BackstayArchiveBehind
        expr: >-
          (max by (cluster, config, copy) (backstay_trouble{code=~"archive-behind|archive-failing"}))
          unless on (cluster, config, copy) (
            backstay:silenced_trouble{code=~"archive-behind|archive-failing"}
            unless on (cluster, config, copy) ALERTS{alertname="BackstayArchiveBehind", alertstate="firing"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: the archive in {{ $labels.copy }} has stored nothing for minutes"
          description: "The newest moments are only on the host of the archive, or lost. Its process names the problem."
      - alert: BackstayArchiveHole
        expr: max by (cluster, config, copy) (backstay_trouble{code="archive-gap"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: the archive in {{ $labels.copy }} has a hole"
          description: "`backstay list REPO --archive` shows its ends. The archive goes on from the next backup."
      - alert: BackstayArchiveWaiting
        expr: backstay_archive_waiting_bytes > 1073741824 and on (cluster, config, copy) backstay_trouble{code=~"archive-behind|archive-failing"}
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.config }} ({{ . }}){{ end }}: more than 1 GiB of the archive cannot be sent to {{ $labels.copy }}"
          description: "At 2 GiB all of it is dropped. Find out why the storage takes nothing."
