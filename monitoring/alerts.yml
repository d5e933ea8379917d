# Alert rules for nestjs-interlock, for Prometheus 2.42 or later. Add this file to `rule_files`, and adjust the thresholds.
#
# `job` is Prometheus's own label, and tells applications apart. Metrics in seconds have the suffix `_seconds` if they
# arrive through OTLP.
#
# `increase` sees only the events between two samples of its window. `or max_over_time … unless … offset` adds those
# before the first scrape of a process, and those during a gap of up to an hour. `keep_firing_for` keeps a failed scrape
# or a restart from resolving an alert and firing it again.
#
# Each `runbook_url` is relative to the package's folder. Put the address of your copy of its docs in front.
groups:
  - name: nestjs-interlock
    rules:
      - alert: LockServerDown
        expr: min by (job, interlock_name, interlock_node) (interlock_node_up) == 0
        for: 1m
        keep_firing_for: 3m
        labels:
          severity: critical
        annotations:
          summary: 'The lock server {{ $labels.interlock_node }} is down for at least one instance.'
          runbook_url: 'docs/reference/troubleshooting.md#lockserverdown'

      # An outage affects every pattern, so there is one alert for each lock service.
      # One failure satisfies the expression for 90 s, so `for` is that much longer than a minute.
      - alert: LocksUnavailable
        expr: >-
          sum by (job, interlock_name) (
            increase(interlock_acquisitions_total{interlock_outcome=~"denied|unknown"}[90s]) > 0
            or max_over_time(interlock_acquisitions_total{interlock_outcome=~"denied|unknown"}[90s]) > 0
            unless max_over_time(interlock_acquisitions_total[90s]) == last_over_time(interlock_acquisitions_total[60m] offset 90s)
          )
        for: 150s
        keep_firing_for: 3m
        labels:
          severity: critical
        annotations:
          summary: 'Lock requests of {{ $labels.job }}{{ with $labels.interlock_name }} ({{ . }}){{ end }} fail, because the lock server refuses them or does not respond.'
          runbook_url: 'docs/reference/troubleshooting.md#locksunavailable'

      - alert: LockLost
        expr: >-
          sum by (job, interlock_name, interlock_pattern) (
            increase(interlock_losses_total{interlock_reason!="shutdown"}[5m]) > 0
            or max_over_time(interlock_losses_total{interlock_reason!="shutdown"}[5m]) > 0
            unless max_over_time(interlock_losses_total[5m]) == last_over_time(interlock_losses_total[60m] offset 5m)
          )
        labels:
          severity: critical
        annotations:
          summary: 'A holder lost {{ $labels.interlock_pattern }}, so two may have overlapped. Its log names the key.'
          runbook_url: 'docs/reference/troubleshooting.md#locklost'

      # The gauge is 0 unless a lock is stuck. To exempt a pattern, add a matcher such as interlock_pattern!="export:<id>".
      - alert: LockStuck
        expr: >-
          max by (job, interlock_name, interlock_pattern)
          ({__name__=~"interlock_contended_hold_age(_seconds)?"}) > 0
        keep_firing_for: 3m
        labels:
          severity: warning
        annotations:
          summary: 'Callers of {{ $labels.interlock_pattern }} are blocked by a holder that has exceeded its atMost, or two minutes without one. The console and the log name it.'
          runbook_url: 'docs/reference/troubleshooting.md#lockstuck'

      - alert: LockContention
        expr: sum by (job, interlock_name, interlock_pattern) (interlock_waiting) > 100
        for: 5m
        keep_firing_for: 3m
        labels:
          severity: warning
        annotations:
          summary: 'Over 100 callers wait for {{ $labels.interlock_pattern }}.'
          runbook_url: 'docs/reference/troubleshooting.md#lockcontention'

      # One stall delays the renewals of all held locks, so this counts the scrapes that saw late ones.
      - alert: EventLoopBlocked
        expr: >-
          count_over_time(
            sum by (job, instance) (
              last_over_time(interlock_renewals_late_total[5m]) > 0
              unless last_over_time(interlock_renewals_late_total[5m])
              == last_over_time(interlock_renewals_late_total[60m] offset 15s)
            )[10m:15s]
          ) > 1
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} renews its locks late, and may lose them.'
          runbook_url: 'docs/reference/troubleshooting.md#eventloopblocked'

      # A leader that cannot be scraped is presumed to lead for three more minutes.
      - alert: NoLeader
        expr: >-
          max by (job, interlock_name, interlock_group) (
            interlock_leader
            or last_over_time(interlock_leader[3m]) == 1 and on (job, instance) up == 0
          ) == 0
        for: 1m
        keep_firing_for: 3m
        labels:
          severity: critical
        annotations:
          summary: 'No instance leads the group {{ $labels.interlock_group }}.'
          runbook_url: 'docs/reference/troubleshooting.md#noleader'

      - alert: JobFailed
        expr: >-
          sum by (job, interlock_name, interlock_job) (
            increase(interlock_job_failures_total{interlock_outcome=~"failed|died"}[15m]) > 0
            or max_over_time(interlock_job_failures_total{interlock_outcome=~"failed|died"}[15m]) > 0
            unless max_over_time(interlock_job_failures_total[15m]) == last_over_time(interlock_job_failures_total[60m] offset 15m)
          )
        labels:
          severity: warning
        annotations:
          summary: 'A run of {{ $labels.interlock_job }} failed or crashed in its last attempt.'
          runbook_url: 'docs/reference/troubleshooting.md#jobfailed'

      - alert: JobSkipped
        expr: >-
          sum by (job, interlock_name, interlock_job) (
            increase(interlock_job_failures_total{interlock_outcome="skipped"}[15m]) > 0
            or max_over_time(interlock_job_failures_total{interlock_outcome="skipped"}[15m]) > 0
            unless max_over_time(interlock_job_failures_total[15m]) == last_over_time(interlock_job_failures_total[60m] offset 15m)
          )
        labels:
          severity: warning
        annotations:
          summary: 'Runs of {{ $labels.interlock_job }} were skipped or held up. The log gives the reason.'
          runbook_url: 'docs/reference/troubleshooting.md#jobskipped'

      - alert: JobOverdue
        expr: >-
          sum by (job, interlock_name, interlock_job, interlock_outcome) (
            increase(interlock_job_failures_total{interlock_outcome=~"missed|timed-out"}[15m]) > 0
            or max_over_time(interlock_job_failures_total{interlock_outcome=~"missed|timed-out"}[15m]) > 0
            unless max_over_time(interlock_job_failures_total[15m]) == last_over_time(interlock_job_failures_total[60m] offset 15m)
          )
        labels:
          severity: warning
        annotations:
          summary: 'A run of {{ $labels.interlock_job }} {{ if eq $labels.interlock_outcome "missed" }}did not start when it was due{{ else }}has outlasted its atMost{{ end }}.'
          runbook_url: 'docs/reference/troubleshooting.md#joboverdue'

      - alert: DeadLetters
        expr: max by (job, interlock_name, interlock_queue) (interlock_queue_depth{interlock_state="dead"}) > 0
        for: 1m
        keep_firing_for: 3m
        labels:
          severity: warning
        annotations:
          summary: 'The queue {{ $labels.interlock_queue }} has dead letters. Retry or delete them.'
          runbook_url: 'docs/reference/troubleshooting.md#deadletters'

      # The age is 0 while every waiting message is blocked by its key. Such a backlog counts if it does not shrink, and
      # no handler has completed. A handler that pushes its successor keeps the backlog at 1.
      - alert: QueueBacklog
        expr: >-
          max by (job, interlock_name, interlock_queue)
          ({__name__=~"interlock_queue_oldest_age(_seconds)?"}) > 300
          or max by (job, interlock_name, interlock_queue)
          ({__name__=~"interlock_queue_oldest_age(_seconds)?"}) == 0
          and min by (job, interlock_name, interlock_queue)
          (min_over_time(interlock_queue_depth{interlock_state="waiting"}[5m])) > 0
          and max by (job, interlock_name, interlock_queue)
          (resets(interlock_queue_depth{interlock_state="waiting"}[5m])) == 0
          and max by (job, interlock_name, interlock_queue)
          (interlock_queue_depth{interlock_state="waiting"} offset 5m) > 0
          unless sum by (job, interlock_name, interlock_queue)
          (increase(interlock_queue_process_duration_count{interlock_outcome="completed"}[5m])
          or increase(interlock_queue_process_duration_seconds_count{interlock_outcome="completed"}[5m])) > 0
        for: 5m
        keep_firing_for: 3m
        labels:
          severity: warning
        annotations:
          summary: 'The oldest message of {{ $labels.interlock_queue }} has waited for over five minutes.'
          runbook_url: 'docs/reference/troubleshooting.md#queuebacklog'
