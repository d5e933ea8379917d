# Prometheus alert rules for nestjs-interlock. Add this file to `rule_files`, and adjust the thresholds.
#
# `job` is Prometheus's own label, and tells applications apart. Metrics in seconds have the suffix `_seconds` if they
# arrive through OTLP. `or … unless … offset` covers an event before a process was first scraped.
#
# Each `runbook_url` is relative to the package's folder. Put the address of your copy of its docs in front.
groups:
  - name: nestjs-interlock
    rules:
      - alert: LockServerDown
        expr: min by (job, interlock_name, interlock_node) (interlock_node_up) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The lock server {{ $labels.interlock_node }} is down for at least one instance.'
          runbook_url: 'docs/operations/troubleshooting.md#lockserverdown'

      - alert: LocksUnavailable
        expr: >-
          sum by (job, interlock_name, interlock_pattern)
          (rate(interlock_acquisitions_total{interlock_outcome=~"denied|unknown"}[5m])) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Requests for {{ $labels.interlock_pattern }} fail, because the lock server refuses them or does not respond.'
          runbook_url: 'docs/operations/troubleshooting.md#locksunavailable'

      - alert: LockLost
        expr: >-
          sum by (job, interlock_name, interlock_pattern) (
            increase(interlock_losses_total{interlock_reason!="shutdown"}[5m]) > 0
            or interlock_losses_total{interlock_reason!="shutdown"} > 0 unless interlock_losses_total offset 5m
          )
        labels:
          severity: critical
        annotations:
          summary: 'A holder lost {{ $labels.interlock_pattern }}, so two may have overlapped. Its log names the key.'
          runbook_url: 'docs/operations/troubleshooting.md#locklost'

      # The gauge is 0 unless a lock is stuck. To exempt a pattern, add a matcher such as interlock_pattern!="export:<id>".
      - alert: LockStuck
        expr: >-
          max by (job, interlock_name, interlock_pattern)
          ({__name__=~"interlock_contended_hold_age(_seconds)?"}) > 60
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Callers of {{ $labels.interlock_pattern }} are blocked by a holder that has exceeded its atMost, or two minutes without one. The console and the log name it.'
          runbook_url: 'docs/operations/troubleshooting.md#lockstuck'

      - alert: LockContention
        expr: sum by (job, interlock_name, interlock_pattern) (interlock_waiting) > 100
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Over 100 callers wait for {{ $labels.interlock_pattern }}.'
          runbook_url: 'docs/operations/troubleshooting.md#lockcontention'

      - alert: EventLoopBlocked
        expr: sum by (job, instance) (increase(interlock_renewals_late_total[10m])) > 1
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} renews its locks late, and may lose them.'
          runbook_url: 'docs/operations/troubleshooting.md#eventloopblocked'

      - alert: NoLeader
        expr: max by (job, interlock_name, interlock_group) (interlock_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'No instance leads the group {{ $labels.interlock_group }}.'
          runbook_url: 'docs/operations/troubleshooting.md#noleader'

      - alert: JobFailed
        expr: >-
          sum by (job, interlock_name, interlock_job) (
            increase(interlock_job_failures_total{interlock_outcome=~"failed|died"}[15m]) > 0
            or interlock_job_failures_total{interlock_outcome=~"failed|died"} > 0
            unless interlock_job_failures_total offset 15m
          )
        labels:
          severity: warning
        annotations:
          summary: 'A run of {{ $labels.interlock_job }} failed or crashed in its last attempt.'
          runbook_url: 'docs/operations/troubleshooting.md#jobfailed'

      - alert: JobSkipped
        expr: >-
          sum by (job, interlock_name, interlock_job) (
            increase(interlock_job_failures_total{interlock_outcome="skipped"}[15m]) > 0
            or interlock_job_failures_total{interlock_outcome="skipped"} > 0
            unless interlock_job_failures_total offset 15m
          )
        labels:
          severity: warning
        annotations:
          summary: 'Runs of {{ $labels.interlock_job }} were skipped or held up. The log gives the reason.'
          runbook_url: 'docs/operations/troubleshooting.md#jobskipped'

      - alert: JobOverdue
        expr: >-
          sum by (job, interlock_name, interlock_job, interlock_outcome) (
            increase(interlock_job_failures_total{interlock_outcome=~"missed|timed-out"}[15m]) > 0
            or interlock_job_failures_total{interlock_outcome=~"missed|timed-out"} > 0
            unless interlock_job_failures_total offset 15m
          )
        labels:
          severity: warning
        annotations:
          summary: 'A run of {{ $labels.interlock_job }} {{ if eq $labels.interlock_outcome "missed" }}did not start when it was due{{ else }}has outlasted its atMost{{ end }}.'
          runbook_url: 'docs/operations/troubleshooting.md#joboverdue'

      - alert: DeadLetters
        expr: max by (job, interlock_name, interlock_queue) (interlock_queue_depth{interlock_state="dead"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'The queue {{ $labels.interlock_queue }} has dead letters. Retry or delete them.'
          runbook_url: 'docs/operations/troubleshooting.md#deadletters'

      - alert: QueueBacklog
        expr: >-
          max by (job, interlock_name, interlock_queue)
          ({__name__=~"interlock_queue_oldest_age(_seconds)?"}) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The oldest message of {{ $labels.interlock_queue }} has waited for over five minutes.'
          runbook_url: 'docs/operations/troubleshooting.md#queuebacklog'
