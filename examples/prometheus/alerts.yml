# What to be told of a Chronos cluster. Each alert names the command that says more or helps.
#
# Critical: work stands still, or will soon. Warning: somebody should look today. Times and limits are
# a start: change them to what you promise. docs/reference/metrics.md has the table of all series.

groups:
  - name: chronos
    rules:
      - alert: ChronosNoLeader
        expr: max by (job) (chronos_node_leader) < 1 or absent(chronos_node_leader)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No node leads the cluster {{ $labels.job }}, so nothing starts
          description: >-
            "chronos cluster status" on any node says which nodes are missing; more than half of them must run.

      - alert: ChronosNodeDown
        expr: max by (job) (chronos_nodes{state="down"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} node(s) of the cluster do not answer the leader"
          description: >-
            "chronos cluster status" names them. Start them again, or put others in their place with
            "chronos cluster replace".

      - alert: ChronosScheduleBroken
        expr: max by (job, schedule) (chronos_schedule_broken_since_timestamp_seconds) > 0
        labels: {severity: warning}
        annotations:
          summary: "The schedule {{ $labels.schedule }} fails since {{ $value | humanizeTimestamp }}"
          description: >-
            "chronos schedule history {{ $labels.schedule }}" lists its runs, "chronos job logs ID" shows what one
            has printed.

      # Only of schedules that say when their runs should begin and end: start_within, finish_within, longer_than.
      - alert: ChronosScheduleLate
        expr: max by (job, schedule) (chronos_schedule_late) == 1
        labels: {severity: warning}
        annotations:
          summary: "A run of {{ $labels.schedule }} has not begun or ended in time, or takes too long"
          description: >-
            "chronos why {{ $labels.schedule }}" says what it waits for; "chronos job logs -f ID" shows what it does.

      # Ticks that were not run because of a pause, an open run or their own rules are as somebody wanted it.
      - alert: ChronosTicksNotRun
        expr: >-
          sum by (job, reason) (increase(chronos_ticks_total{outcome="skipped",reason=~"missed|window|cap"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "About {{ $value | humanize }} runs of schedules were left out: {{ $labels.reason }}"
          description: >-
            "chronos schedule missed" names the schedules; "chronos schedule backfill" runs what they left out.

      - alert: ChronosQueueWaits
        expr: time() - max by (job, queue) (chronos_queue_oldest_pending_timestamp_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A job in the queue {{ $labels.queue }} waits for {{ $value | humanizeDuration }}"
          description: >-
            "chronos job list --state pending" names it, "chronos why ID" says what it waits for: workers, a limit,
            a pause.

      - alert: ChronosWorkerAway
        expr: sum by (job, state) (chronos_workers{state=~"unreachable|held_off"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} worker(s) {{ $labels.state }}: jobs may be left there, and no new ones go there"
          description: >-
            "chronos cluster status" says why. When a host will not come back: "chronos worker declare-lost WORKER".

      - alert: ChronosDiskLow
        expr: chronos_alarm{name="disk_full"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full; new jobs are refused soon"
          description: >-
            Make room on the file system of its data directory, but delete nothing in there. "chronos cluster status"
            says how much is free.

      - alert: ChronosStateDiverged
        expr: chronos_alarm{name=~"diverged|diverged_no_majority"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The state of {{ $labels.instance }} differs from that of other nodes ({{ $labels.name }})"
          description: >-
            A node with the alarm "diverged" repairs itself. If the alarm is "diverged_no_majority", follow the
            procedure in "No state has a majority" in docs/operations/troubleshooting.md.

      # A repair often finishes between two scrapes, so ChronosStateDiverged alone would miss it.
      - alert: ChronosStateRepaired
        expr: time() - (chronos_state_repair_timestamp_seconds > 0) < 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The state of {{ $labels.instance }} diverged and was repaired"
          description: >-
            Clients of this node may have received wrong responses. Keep the file diverged.backup from its data
            directory and report the incident; see "A node has diverged" in docs/operations/troubleshooting.md.

      - alert: ChronosAlarm
        expr: chronos_alarm{name!~"disk_full|diverged|diverged_no_majority|state_repaired"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} raises the alarm {{ $labels.name }}"
          description: >-
            "chronos cluster status" has its words; docs/operations/monitoring.md says what to do about each.

      - alert: ChronosCommitsSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, le) (rate(chronos_raft_commit_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One change in a hundred takes longer than {{ $value | humanizeDuration }}"
          description: >-
            A disk or the network is slow: compare chronos_wal_sync_duration_seconds of the nodes, and MATCH in
            "chronos cluster status".

      - alert: ChronosPaused
        expr: max by (job, what) (chronos_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "All {{ $labels.what }} of the cluster are paused for an hour"
          description: >-
            "chronos cluster status" says why; "chronos cluster resume" and "chronos schedule resume --all" end it.

      - alert: ChronosCertificateEnds
        expr: chronos_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The certificate ({{ $labels.name }}) of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: >-
            Replace the file that tls.cert names and send the node SIGHUP. Certificates that the cluster makes by
            itself are renewed a month before: see the node's log.
