# Prometheus alerts for a Chronos cluster. Each description names a command that shows details or fixes the problem.
#
# A critical alert means that work has stopped or soon will. A warning needs attention within a day. Adjust the
# durations and thresholds to your own requirements. docs/reference/metrics.md lists all metrics.
# An alert about a queue, a task or a schedule has the label queue, and alertmanager.yml routes it to its team.
#
# Only the leader reports the state of the cluster, and Prometheus scrapes the nodes at different times. After a
# failover, an evaluation can therefore find that state on no node. keep_firing_for prevents the alerts from resolving
# and firing again. It needs Prometheus 2.42; for an earlier release, delete those lines.

groups:
  - name: chronos
    rules:
      # A cluster that is entirely down has no series of its own. It is known from the label app="chronos" of its
      # targets (see scrape.yml), or from the series that it had during the last day. If you retire a cluster, silence
      # this alert for a day.
      - alert: ChronosNoLeader
        expr: >-
          (group by (job) (up{app="chronos"} or last_over_time(chronos_node_leader[1d]))
            unless on (job) chronos_node_leader == 1)
          or (absent_over_time(chronos_node_leader[1d]) unless on () up{app="chronos"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.job }} has no leader, so no jobs start"
          description: >-
            Run "chronos status" on any node to see which nodes are down or have a stalled disk. A quorum (more than
            half of the voters) must be running and able to write.

      # These four name a component that responds, but makes no progress. The node has already waited, so they fire at
      # once, before the alerts about their consequences. Each node reports its own disk, even without a leader.
      - alert: ChronosCommitsStalled
        expr: max by (job) (chronos_alarm{name="commit_stalled"}) == 1
        keep_firing_for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.job }} cannot write its log, so no jobs start or finish"
          description: >-
            "chronos status" names the nodes that owe a write. Check their disks, and the network between them.

      - alert: ChronosDiskStalled
        expr: chronos_alarm{name="disk_stalled"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs, or is far slower than those of the other nodes"
          description: >-
            Check the storage of that host. "chronos status" shows whether the other nodes have taken over its work.

      - alert: ChronosReplicationStalled
        expr: max by (job, node) (chronos_member_alarm{name="replication_stalled"}) == 1
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} responds to the leader, but stores no log entries"
          description: >-
            Check its disk, and whether large packets reach it. "chronos status --verbose" shows how far it is behind.

      - alert: ChronosWorkerStalled
        expr: max by (job, worker) (chronos_worker_alarm{name="worker_stalled"}) == 1
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "Worker {{ $labels.worker }} sends heartbeats, but its assignments or reports do not arrive"
          description: >-
            Check whether large packets pass between its host and the nodes. "chronos worker list" shows its state.

      # These two follow the verdict of "chronos check", so they cover every problem that it reports. The later rules name
      # single objects. The first term finds the problems that belong to a queue.
      # The reason of a schedule changes during one incident, so these two rules combine the reasons into one cause.
      - alert: ChronosHealthCritical
        expr: >-
          max by (job, cause, queue) (chronos_queue_health_causes{severity="critical"}) > 0
          or on (job, cause) (
            max by (job, cause) (chronos_health_causes{severity="critical",cause!~"schedule_.*"}) > 0
            or label_replace(sum by (job) (
              max by (job, cause) (chronos_health_causes{severity="critical",cause=~"schedule_.*"})
            ) > 0, "cause", "schedule", "", "")
          )
        for: 2m
        keep_firing_for: 30s
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ if $labels.queue }}Queue {{ $labels.queue }}{{ else }}Cluster {{ $labels.job }}{{ end }} has
            {{ $value }} critical problem(s) of the kind {{ $labels.cause }}
          description: >-
            "chronos check" lists them, as does the overview of the dashboard.

      - alert: ChronosHealthWarning
        expr: >-
          max by (job, cause, queue) (chronos_queue_health_causes{severity="warning"}) > 0
          or on (job, cause) (
            max by (job, cause) (chronos_health_causes{severity="warning",cause!~"schedule_.*"}) > 0
            or label_replace(sum by (job) (
              max by (job, cause) (chronos_health_causes{severity="warning",cause=~"schedule_.*"})
            ) > 0, "cause", "schedule", "", "")
          )
        for: 15m
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if $labels.queue }}Queue {{ $labels.queue }}{{ else }}Cluster {{ $labels.job }}{{ end }} has
            {{ $value }} warning(s) of the kind {{ $labels.cause }}
          description: >-
            "chronos check" lists them, as does the overview of the dashboard.

      - alert: ChronosNodeDown
        expr: max by (job) (chronos_nodes{state="down"}) > 0
        for: 5m
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The leader cannot reach {{ $value }} node(s)"
          description: >-
            "chronos status" lists them. Restart them, or replace one that is permanently lost with
            "chronos cluster join-token --replace ID".

      # The join adds the label queue, for routing.
      - alert: ChronosScheduleBroken
        expr: >-
          (max by (job, schedule) (chronos_schedule_broken_since_timestamp_seconds) > 0)
            * on (job, schedule) group_left (queue) topk by (job, schedule) (1, chronos_schedules_info)
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "Schedule {{ $labels.schedule }} has been failing since {{ $value | humanizeTimestamp }}"
          description: >-
            "chronos schedule history {{ $labels.schedule }}" lists its runs, and "chronos job logs ID" shows the
            output of one.

      # Applies only to schedules with deadlines: start_within, finish_within, longer_than.
      - alert: ChronosScheduleLate
        expr: >-
          (max by (job, schedule) (chronos_schedule_late) == 1)
            * on (job, schedule) group_left (queue) topk by (job, schedule) (1, chronos_schedules_info)
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "A run of {{ $labels.schedule }} has missed a deadline or is running too long"
          description: >-
            "chronos why {{ $labels.schedule }}" explains its state, and "chronos job logs -f ID" follows its output.

      # This is the alert for a schedule's team. ChronosTicksNotRun counts the ticks of the whole cluster.
      - alert: ChronosScheduleMissed
        expr: max by (job, queue, schedule) (chronos_schedule_missed_ticks) > 0
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "Schedule {{ $labels.schedule }} has missed {{ $value }} tick(s) since its last success"
          description: >-
            "chronos schedule missed {{ $labels.schedule }}" lists them, and prints the command that runs them.

      - alert: ChronosSchedulesOmitted
        expr: max by (job) (chronos_schedules_omitted) > 0
        for: 1h
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} schedule(s) have no last-success metric"
          description: >-
            Raise limits.metric_schedules on every node. "chronos status" shows the number of schedules.

      # Ticks skipped because of a pause, the overlap policy or a dependency are intentional, so they do not count.
      # After an outage, the first sample already includes the missed ticks, and increase() does not see them. The
      # first term therefore takes the whole counter of a node that has just started, and the second compares with
      # the last sample before a gap.
      - alert: ChronosTicksNotRun
        expr: >-
          sum by (job, reason) (
            (chronos_ticks_total{outcome="skipped",reason=~"missed|window|cap"}
              and on (job, instance) time() - process_start_time_seconds < 900)
            or (chronos_ticks_total{outcome="skipped",reason=~"missed|window|cap"}
              - last_over_time(chronos_ticks_total{outcome="skipped"}[1d] offset 15m) > 0)
            or increase(chronos_ticks_total{outcome="skipped",reason=~"missed|window|cap"}[15m])
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "About {{ $value | humanize }} schedule runs were skipped: {{ $labels.reason }}"
          description: >-
            "chronos check" lists the schedules. "chronos schedule missed NAME" lists the ticks of one, and prints the
            command that runs them.

      - alert: ChronosTaskFailing
        expr: max by (job, queue, task) (chronos_task_failing_since_timestamp_seconds) > 0
        for: 1m
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The jobs of task {{ $labels.task }} in queue {{ $labels.queue }} are failing"
          description: >-
            "chronos job list --state failed --group-by error --queue {{ $labels.queue }} --task {{ $labels.task }}"
            shows the errors.

      - alert: ChronosQueueFailing
        expr: max by (job, queue) (chronos_queue_failing_since_timestamp_seconds) > 0
        for: 1m
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The commands, containers or HTTP requests of queue {{ $labels.queue }} are failing"
          description: >-
            "chronos job list --state failed --group-by error --queue {{ $labels.queue }}" shows the errors, and
            "chronos job list --waiting retrying --group-by error --queue {{ $labels.queue }}" those of retrying jobs.

      # The node has waited for a minute already. A new leader waits again, which keep_firing_for covers.
      - alert: ChronosQueueNoWorker
        expr: max by (job, queue) (chronos_queue_health_causes{cause="no_worker"}) > 0
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Jobs in queue {{ $labels.queue }} are waiting, and no connected worker can run them"
          description: >-
            Start a matching worker. "chronos queue get {{ $labels.queue }}" shows the workers of each task.

      - alert: ChronosQueueStalled
        expr: max by (job, queue) (chronos_queue_stalled_since_timestamp_seconds) > 0
        for: 1m
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The backlog of queue {{ $labels.queue }} has not drained since {{ $value | humanizeTimestamp }}"
          description: >-
            "chronos queue get {{ $labels.queue }}" shows its workers, limits and tasks.

      - alert: ChronosQueueWaits
        expr: >-
          time() - max by (job, queue) (chronos_queue_oldest_pending_timestamp_seconds) > 900
          unless on (job, queue) chronos_queue_paused
        for: 5m
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "A job in queue {{ $labels.queue }} has been waiting for {{ $value | humanizeDuration }}"
          description: >-
            "chronos job list --state pending --queue {{ $labels.queue }}" lists the waiting jobs, and "chronos why ID"
            explains why one has not started.

      - alert: ChronosQueuePaused
        expr: max by (job, queue, task) (chronos_queue_paused or chronos_task_paused) == 1
        for: 1h
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if $labels.task }}Task {{ $labels.task }} in queue{{ else }}Queue{{ end }} {{ $labels.queue }} has been
            paused for an hour
          description: >-
            "chronos queue get {{ $labels.queue }}" shows the reason and the end of the pause.

      - alert: ChronosWorkerAway
        expr: sum by (job, state) (chronos_workers{state=~"unreachable|held_off"}) > 0
        for: 5m
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} worker(s) in state {{ $labels.state }} get no new jobs and may still hold some"
          description: >-
            "chronos status" shows the cause. If a host is permanently lost, run "chronos worker declare-lost WORKER".

      - alert: ChronosDiskLow
        expr: chronos_alarm{name="disk_full"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full; new jobs may be rejected"
          description: >-
            Free space on the file system of its data directory, but do not delete anything inside that directory.
            "chronos status" shows the free space.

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

      # The first term repeats the alarm no_worker for each affected queue.
      - alert: ChronosAlarm
        expr: >-
          max without (cause, severity) (chronos_queue_health_causes{cause="no_worker"})
            * on (job, instance) group_left (name) (chronos_alarm{name="no_worker"} == 1)
          or on (job, instance, name)
            chronos_alarm{name!~"commit_stalled|disk_full|disk_stalled|diverged|diverged_no_majority|state_repaired"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has raised the alarm {{ $labels.name }}"
          description: >-
            "chronos status" shows the details, and docs/operations/monitoring.md gives the remedy for each alarm.

      - alert: ChronosOutputNotForwarded
        expr: >-
          min_over_time(chronos_unforwarded_attempts{state="waiting"}[10m]) > 100
          or delta(chronos_unforwarded_attempts{state="lost"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Job output is not reaching the log system ({{ $labels.state }})"
          description: >-
            "chronos status" names the worker. Check the log collector and the free disk space of its host.

      - alert: ChronosCommitsSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, le) (rate(chronos_raft_commit_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile of commit latency is {{ $value | humanizeDuration }}"
          description: >-
            A disk or the network is slow. Compare chronos_wal_sync_duration_seconds between the nodes, and the MATCH
            column in "chronos status --verbose".

      - alert: ChronosDiskSlow
        expr: chronos_disk_write_seconds >= 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} needs {{ $value | humanizeDuration }} for a sync"
          description: >-
            Check whether its storage is throttled or shared. "chronos status --verbose" shows how far it is behind.

      - alert: ChronosPaused
        expr: max by (job, what) (chronos_paused) == 1
        for: 1h
        keep_firing_for: 30s
        labels: {severity: warning}
        annotations:
          summary: "A cluster-wide pause ({{ $labels.what }}) has lasted for an hour"
          description: >-
            "chronos status" shows the reason. End the pause with "chronos cluster resume" or "chronos schedule resume
            --all".

      - alert: ChronosCertificateEnds
        expr: chronos_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.name }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: >-
            Replace the tls.cert file and send SIGHUP to the node. Certificates from the built-in CA are renewed
            automatically a month before they expire; check the node's log for the reason why that failed.
