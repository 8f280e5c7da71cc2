# Each alert of examples/prometheus/alerts.yml once where it must be raised, and once where it must not,
# though something like it happens. tests/lint/check_alerts.py runs this with "promtool test rules".
# "1x20" is a value that stays for 20 further steps, "_" a missing one, "0+5x9" a growing one.

rule_files:
  - ../../examples/prometheus/alerts.yml

evaluation_interval: 1m

tests:
  - name: nothing to be told of
    interval: 1m
    input_series:
      # A log collector restarts, and a worker lost output long ago.
      - {series: 'chronos_unforwarded_attempts{job="c", instance="a", state="waiting"}', values: '0x50 500x3 0x65'}
      - {series: 'chronos_unforwarded_attempts{job="c", instance="a", state="lost"}', values: '2x120'}
      - {series: 'chronos_schedules_omitted{job="c", instance="a"}', values: '0x120'}
      # Leadership moves after an hour.
      - {series: 'chronos_node_leader{job="c", instance="a"}', values: '1x59 0x60'}
      - {series: 'chronos_node_leader{job="c", instance="b"}', values: '0x59 1x60'}
      # A node is started again.
      - {series: 'chronos_nodes{job="c", instance="a", state="up"}', values: '3x120'}
      - {series: 'chronos_nodes{job="c", instance="a", state="down"}', values: '0x50 1x3 0x65'}
      # A schedule was broken before, others are paused or still busy, some ticks were missed long ago.
      - {series: 'chronos_schedule_broken_since_timestamp_seconds{job="c", schedule="x"}', values: '60x9 _x110'}
      - {series: 'chronos_schedule_late{job="c", schedule="x"}', values: '1x30 _x90'}
      - {series: 'chronos_ticks_total{job="c", outcome="skipped", reason="missed"}', values: '7x120'}
      - {series: 'chronos_ticks_total{job="c", outcome="skipped", reason="paused"}', values: '0+1x120'}
      - {series: 'chronos_ticks_total{job="c", outcome="skipped", reason="overlap"}', values: '0+1x120'}
      # The oldest job has always waited for ten minutes.
      - {series: 'chronos_queue_oldest_pending_timestamp_seconds{job="c", queue="q"}', values: '-600+60x120'}
      # A queue with an old job, and a task, are paused for 50 minutes.
      - {series: 'chronos_queue_oldest_pending_timestamp_seconds{job="c", queue="p"}', values: '1x50 stale'}
      - {series: 'chronos_queue_paused{job="c", queue="p"}', values: '1x50 stale'}
      - {series: 'chronos_task_paused{job="c", queue="q", task="t"}', values: '1x50 stale'}
      - {series: 'chronos_workers{job="c", state="unreachable"}', values: '0x50 2x3 0x65'}
      - {series: 'chronos_workers{job="c", state="lost"}', values: '4x120'}
      # The only worker restarts, and a node is down for ten minutes.
      - {series: 'chronos_health_causes{job="c", cause="no_live_worker", severity="critical"}', values: '_x52 1 1 stale'}
      - {series: 'chronos_health_causes{job="c", cause="dead", severity="warning"}', values: '_x44 1x10 stale'}
      - {series: 'chronos_alarm{job="c", instance="a", name="disk_full"}', values: '0x120'}
      - {series: 'chronos_alarm{job="c", instance="a", name="clock_suspect"}', values: '0x45 1x8 0x65'}
      - {series: 'chronos_alarm{job="c", instance="a", name="diverged"}', values: '0x120'}
      # A disk is slow for five minutes, and a node is down, which is not a stall.
      - {series: 'chronos_disk_write_seconds{job="c", instance="a"}', values: '0.002x48 1x4 0.002x66'}
      - {series: 'chronos_alarm{job="c", instance="a", name="disk_stalled"}', values: '0x120'}
      - {series: 'chronos_alarm{job="c", instance="a", name="commit_stalled"}', values: '0x120'}
      - {series: 'chronos_member_alarm{job="c", node="3", name="dead"}', values: '_x44 1x10 stale'}
      - {series: 'chronos_worker_alarm{job="c", worker="w", name="worker_lost"}', values: '1x120'}
      - {series: 'chronos_state_repair_timestamp_seconds{job="c", instance="a"}', values: '0x120'}
      - {series: 'chronos_raft_commit_duration_seconds_bucket{job="c", le="0.01"}', values: '0+100x120'}
      - {series: 'chronos_raft_commit_duration_seconds_bucket{job="c", le="5"}', values: '0+100x120'}
      - {series: 'chronos_raft_commit_duration_seconds_bucket{job="c", le="+Inf"}', values: '0+100x120'}
      - {series: 'chronos_paused{job="c", what="work"}', values: '0x5 1x48 0x65'}
      # A month from now, by the clock of this test, which begins in 1970.
      - {series: 'chronos_certificate_expiry_timestamp_seconds{job="c", name="node"}', values: '2592000x120'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 53m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 60m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 120m, exp_samples: []}

  - name: the leader dies and nobody takes over
    interval: 1m
    input_series:
      - {series: 'chronos_node_leader{job="c", instance="a"}', values: '1x20 stale'}
      - {series: 'chronos_node_leader{job="c", instance="b"}', values: '0x60'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 23m
        exp_samples:
          - {labels: 'ALERTS{alertname="ChronosNoLeader", alertstate="firing", job="c", severity="critical"}', value: 1}

  - name: stalls are named at once, and only once
    interval: 1m
    input_series:
      - {series: 'chronos_node_leader{job="c", instance="a"}', values: '1x30'}
      - {series: 'chronos_alarm{job="c", instance="a", name="commit_stalled"}', values: '0 1x30'}
      - {series: 'chronos_alarm{job="c", instance="b", name="disk_stalled"}', values: '0 1x30'}
      - {series: 'chronos_member_alarm{job="c", instance="a", node="2", name="disk_stalled"}', values: '_ 1x30'}
      - {series: 'chronos_member_alarm{job="c", instance="a", node="3", name="replication_stalled"}', values: '_ 1x30'}
      - {series: 'chronos_worker_alarm{job="c", instance="a", worker="w", name="worker_stalled"}', values: '_ 1x30'}
      - {series: 'chronos_disk_write_seconds{job="c", instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname, instance, node, worker, severity) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ChronosCommitsStalled", severity="critical"}', value: 1}
          - {labels: '{alertname="ChronosDiskStalled", instance="b", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosReplicationStalled", node="3", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosWorkerStalled", worker="w", severity="warning"}', value: 1}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", alertname!~".*Stalled"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronosDiskSlow", instance="a"}', value: 1}

  - name: the host of a crontab is lost while HTTP jobs fail, and the leader changes
    interval: 1m
    input_series:
      - {series: 'chronos_node_leader{job="c", instance="a"}', values: '1x9 0x20'}
      - {series: 'chronos_node_leader{job="c", instance="b"}', values: '0x9 1x20'}
      - series: 'chronos_health_causes{job="c", instance="a", cause="queue_failing", severity="warning"}'
        values: '1x9 stale'
      - series: 'chronos_health_causes{job="c", instance="b", cause="queue_failing", severity="warning"}'
        values: '_x10 1x20'
      - series: 'chronos_health_causes{job="c", instance="b", cause="schedule_not_reported", severity="critical"}'
        values: '_x13 4x17'
      - {series: 'chronos_queue_failing_since_timestamp_seconds{job="c", queue="hooks"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname, cause, queue) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="ChronosHealthCritical", cause="schedule"}', value: 1}
          - {labels: '{alertname="ChronosHealthWarning", cause="queue_failing"}', value: 1}
          - {labels: '{alertname="ChronosQueueFailing", queue="hooks"}', value: 1}

  # At minute 71, the old leader has been scraped since the failover, and the new leader has not.
  - name: one evaluation misses the series of the leader, and the problems end later
    interval: 1m
    input_series:
      - {series: 'chronos_node_leader{job="c"}', values: '1x90'}
      - series: 'chronos_health_causes{job="c", cause="no_live_worker", severity="critical"}'
        values: &gap '1x70 stale 1x8 stale'
      - {series: 'chronos_health_causes{job="c", cause="dead", severity="warning"}', values: *gap}
      - {series: 'chronos_nodes{job="c", state="down"}', values: *gap}
      - {series: 'chronos_schedule_broken_since_timestamp_seconds{job="c", schedule="x"}', values: *gap}
      - {series: 'chronos_schedule_late{job="c", schedule="x"}', values: *gap}
      - {series: 'chronos_schedules_info{job="c", schedule="x", queue="q"}', values: *gap}
      - {series: 'chronos_schedule_missed_ticks{job="c", schedule="x"}', values: *gap}
      - {series: 'chronos_schedules_omitted{job="c"}', values: *gap}
      - {series: 'chronos_task_failing_since_timestamp_seconds{job="c", queue="q", task="t"}', values: *gap}
      - {series: 'chronos_queue_failing_since_timestamp_seconds{job="c", queue="q"}', values: *gap}
      - {series: 'chronos_queue_stalled_since_timestamp_seconds{job="c", queue="q"}', values: *gap}
      - {series: 'chronos_queue_oldest_pending_timestamp_seconds{job="c", queue="q"}', values: *gap}
      - {series: 'chronos_queue_paused{job="c", queue="p"}', values: *gap}
      - {series: 'chronos_workers{job="c", state="unreachable"}', values: *gap}
      - {series: 'chronos_paused{job="c", what="work"}', values: *gap}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 70m, exp_samples: [{labels: '{}', value: 14}]}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 71m, exp_samples: [{labels: '{}', value: 14}]}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 72m, exp_samples: [{labels: '{}', value: 14}]}
      - {expr: 'ALERTS', eval_time: 82m, exp_samples: []}

  - name: no node answers at all
    interval: 1m
    input_series: []
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="ChronosNoLeader", alertstate="firing", severity="critical"}', value: 1}

  - name: clusters are entirely down next to a healthy one
    interval: 1m
    input_series:
      - {series: 'chronos_node_leader{job="healthy", instance="a"}', values: '1x60'}
      - {series: 'up{job="healthy", instance="a", app="chronos"}', values: '1x60'}
      - {series: 'up{job="healthy", instance="b", app="chronos"}', values: '0x60'}
      - {series: 'chronos_node_leader{job="unlabelled", instance="c"}', values: '1x10 stale'}
      - {series: 'up{job="never-seen", instance="d", app="chronos"}', values: '0x60'}
      - {series: 'up{job="another-service", instance="e"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="ChronosNoLeader", job="unlabelled"}', value: 1}
          - {labels: '{alertname="ChronosNoLeader", job="never-seen"}', value: 1}

  - name: ticks are missed during an outage of 25 minutes
    interval: 1m
    input_series:
      # The node restarts, and its counter reaches the same value as before.
      - {series: 'chronos_ticks_total{job="restarted", outcome="skipped", reason="missed"}', values: '24x30 stale _x24 24x40'}
      - {series: 'process_start_time_seconds{job="restarted"}', values: '-9000x30 stale _x24 3350x40'}
      # The node was suspended or cut off, and keeps running.
      - {series: 'chronos_ticks_total{job="suspended", outcome="skipped", reason="window"}', values: '3x30 stale _x24 27x40'}
      - {series: 'process_start_time_seconds{job="suspended"}', values: '-9000x30 stale _x24 -9000x40'}
      # Only the scrapes were interrupted.
      - {series: 'chronos_ticks_total{job="unscraped", outcome="skipped", reason="missed"}', values: '3x30 stale _x24 3x40'}
      - {series: 'process_start_time_seconds{job="unscraped"}', values: '-9000x30 stale _x24 -9000x40'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ChronosTicksNotRun"})
        eval_time: 58m
        exp_samples: [{labels: '{job="restarted"}', value: 1}, {labels: '{job="suspended"}', value: 1}]
      - {expr: 'ALERTS{alertname="ChronosTicksNotRun"}', eval_time: 75m, exp_samples: []}

  - name: the reason of a schedule changes during an incident, and a queue stays paused
    interval: 1m
    input_series:
      - {series: 'chronos_health_causes{job="c", cause="schedule_unreachable", severity="critical"}', values: '1 1 1 stale'}
      - {series: 'chronos_health_causes{job="c", cause="schedule_waiting", severity="critical"}', values: '_ _ 1x5'}
      - {series: 'chronos_queue_paused{job="c", queue="p"}', values: '1x70'}
    promql_expr_test:
      - expr: sum by (cause) (ALERTS{alertname="ChronosHealthCritical", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{cause="schedule"}', value: 1}]
    alert_rule_test:
      - eval_time: 65m
        alertname: ChronosQueuePaused
        exp_alerts:
          - exp_labels: {job: c, queue: p, severity: warning}
            exp_annotations:
              summary: Queue p has been paused for an hour
              description: '"chronos queue get p" shows the reason and the end of the pause.'

  # check_alerts.py passes the alerts of the next two cases to Alertmanager's routes.
  - name: every problem of a team
    interval: 1m
    input_series:
      - {series: 'chronos_node_leader{job="c", instance="a"}', values: &always '1x70'}
      - {series: 'chronos_alarm{job="c", instance="a", name="no_worker"}', values: *always}
      - {series: 'chronos_health_causes{job="c", instance="a", cause="schedule_failed", severity="critical"}', values: *always}
      - series: 'chronos_queue_health_causes{job="c", instance="a", queue="billing", cause="schedule", severity="critical"}'
        values: *always
      - {series: 'chronos_health_causes{job="c", instance="a", cause="schedule_missed", severity="warning"}', values: *always}
      - series: 'chronos_queue_health_causes{job="c", instance="a", queue="billing", cause="schedule", severity="warning"}'
        values: *always
      - {series: 'chronos_health_causes{job="c", instance="a", cause="no_worker", severity="warning"}', values: *always}
      - series: 'chronos_queue_health_causes{job="c", instance="a", queue="mail", cause="no_worker", severity="warning"}'
        values: *always
      - {series: 'chronos_health_causes{job="c", instance="a", cause="queue_stalled", severity="warning"}', values: *always}
      - series: 'chronos_queue_health_causes{job="c", instance="a", queue="mail", cause="queue_stalled", severity="warning"}'
        values: *always
      - {series: 'chronos_health_causes{job="c", instance="a", cause="task_failing", severity="warning"}', values: *always}
      - series: 'chronos_queue_health_causes{job="c", instance="a", queue="billing.eu", cause="task_failing", severity="warning"}'
        values: *always
      - {series: 'chronos_health_causes{job="c", instance="a", cause="queue_failing", severity="warning"}', values: *always}
      - series: 'chronos_queue_health_causes{job="c", instance="a", queue="hooks", cause="queue_failing", severity="warning"}'
        values: *always
      - series: 'chronos_queue_health_causes{job="c", instance="a", queue="hooks", cause="schedule", severity="critical"}'
        values: *always
      - {series: 'chronos_schedules_info{job="c", schedule="s", queue="billing"}', values: *always}
      - {series: 'chronos_schedule_broken_since_timestamp_seconds{job="c", schedule="s"}', values: *always}
      - {series: 'chronos_schedule_late{job="c", schedule="s"}', values: *always}
      - {series: 'chronos_schedule_missed_ticks{job="c", schedule="s", queue="billing"}', values: *always}
      - {series: 'chronos_task_failing_since_timestamp_seconds{job="c", queue="billing.eu", task="t"}', values: *always}
      - {series: 'chronos_queue_failing_since_timestamp_seconds{job="c", queue="hooks"}', values: *always}
      - {series: 'chronos_queue_stalled_since_timestamp_seconds{job="c", queue="mail"}', values: *always}
      - {series: 'chronos_queue_oldest_pending_timestamp_seconds{job="c", queue="mail"}', values: *always}
      - {series: 'chronos_queue_paused{job="c", queue="hooks"}', values: *always}
    promql_expr_test:
      - expr: count by (alertname, queue, severity) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="ChronosHealthCritical", queue="billing", severity="critical"}', value: 1}
          - {labels: '{alertname="ChronosHealthCritical", queue="hooks", severity="critical"}', value: 1}
          - {labels: '{alertname="ChronosHealthWarning", queue="billing", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosHealthWarning", queue="billing.eu", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosHealthWarning", queue="hooks", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosHealthWarning", queue="mail", severity="warning"}', value: 2}
          - {labels: '{alertname="ChronosScheduleBroken", queue="billing", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosScheduleLate", queue="billing", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosScheduleMissed", queue="billing", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosTaskFailing", queue="billing.eu", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosQueueFailing", queue="hooks", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosQueuePaused", queue="hooks", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosQueueStalled", queue="mail", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosQueueWaits", queue="mail", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosQueueNoWorker", queue="mail", severity="warning"}', value: 1}
          - {labels: '{alertname="ChronosAlarm", queue="mail", severity="warning"}', value: 1}

  - name: problems of the platform, while a team's schedule fails
    interval: 1m
    input_series:
      - {series: 'chronos_node_leader{job="c", instance="a"}', values: *always}
      - {series: 'chronos_alarm{job="c", instance="a", name="scrub"}', values: *always}
      - {series: 'chronos_health_causes{job="c", cause="no_live_worker", severity="critical"}', values: *always}
      - {series: 'chronos_health_causes{job="c", cause="schedule_failed", severity="critical"}', values: *always}
      - {series: 'chronos_queue_health_causes{job="c", queue="mail", cause="schedule", severity="critical"}', values: *always}
    promql_expr_test:
      - expr: count by (alertname, queue, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronosHealthCritical", severity="critical"}', value: 1}
          - {labels: '{alertname="ChronosHealthCritical", queue="mail", severity="critical"}', value: 1}
          - {labels: '{alertname="ChronosAlarm", severity="warning"}', value: 1}

  - name: a new leader needs a minute to find a queue without a worker again
    interval: 1m
    input_series:
      - {series: 'chronos_queue_health_causes{job="c", queue="mail", cause="no_worker"}', values: '1 1 stale _ 1 stale'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ChronosQueueNoWorker", alertstate="firing"})', eval_time: 0m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="ChronosQueueNoWorker", alertstate="firing"})', eval_time: 3m, exp_samples: [{value: 1}]}
      - {expr: 'ALERTS{alertname="ChronosQueueNoWorker"}', eval_time: 8m, exp_samples: []}

  - name: a bad day
    interval: 1m
    input_series:
      - {series: 'chronos_unforwarded_attempts{job="c", instance="a", state="waiting"}', values: '0x90 500x30'}
      - {series: 'chronos_unforwarded_attempts{job="c", instance="a", state="lost"}', values: '0x20 2x100'}
      - {series: 'chronos_node_leader{job="c", instance="a"}', values: '1x120'}
      - {series: 'chronos_nodes{job="c", instance="a", state="down"}', values: '0x50 1x70'}
      # Known to two leaders, one after the other: one alert.
      - {series: 'chronos_schedule_broken_since_timestamp_seconds{job="c", instance="a", schedule="x"}', values: '60x120'}
      - {series: 'chronos_schedule_broken_since_timestamp_seconds{job="c", instance="b", schedule="x"}', values: '60x120'}
      - {series: 'chronos_schedules_info{job="c", instance="a", schedule="x", queue="billing"}', values: '1x120'}
      - {series: 'chronos_schedules_info{job="c", instance="b", schedule="x", queue="billing"}', values: '1x120'}
      - {series: 'chronos_schedules_omitted{job="c", instance="a"}', values: '16x120'}
      - {series: 'chronos_schedule_missed_ticks{job="c", instance="a", schedule="x", queue="billing"}', values: '2x120'}
      - {series: 'chronos_schedules_info{job="c", instance="a", schedule="y", queue="billing"}', values: '1x120'}
      - {series: 'chronos_schedule_late{job="c", instance="a", schedule="y"}', values: '_x100 1x20'}
      - {series: 'chronos_ticks_total{job="c", outcome="skipped", reason="missed"}', values: '0x110 4x10'}
      - {series: 'chronos_queue_oldest_pending_timestamp_seconds{job="c", queue="q"}', values: '3000x120'}
      - {series: 'chronos_queue_stalled_since_timestamp_seconds{job="c", queue="q"}', values: '3000x120'}
      - {series: 'chronos_task_failing_since_timestamp_seconds{job="c", instance="a", queue="q", task="t"}', values: '60x120'}
      - {series: 'chronos_task_failing_since_timestamp_seconds{job="c", instance="b", queue="q", task="t"}', values: '60x120'}
      - {series: 'chronos_workers{job="c", state="unreachable"}', values: '0x60 1x60'}
      - {series: 'chronos_alarm{job="c", instance="a", name="disk_full"}', values: '0x60 1x60'}
      - {series: 'chronos_alarm{job="c", instance="a", name="backup_overdue"}', values: '0x60 1x60'}
      - {series: 'chronos_alarm{job="c", instance="a", name="diverged"}', values: '0x60 1x60'}
      - {series: 'chronos_alarm{job="c", instance="b", name="diverged_no_majority"}', values: '0x60 1x30 0x30'}
      - {series: 'chronos_state_repair_timestamp_seconds{job="c", instance="a"}', values: '0x60 3600x60'}
      - {series: 'chronos_raft_commit_duration_seconds_bucket{job="c", le="0.01"}', values: '0+90x120'}
      - {series: 'chronos_raft_commit_duration_seconds_bucket{job="c", le="5"}', values: '0+100x120'}
      - {series: 'chronos_raft_commit_duration_seconds_bucket{job="c", le="+Inf"}', values: '0+100x120'}
      - {series: 'chronos_paused{job="c", what="work"}', values: '1x120'}
      - {series: 'chronos_task_paused{job="c", queue="q", task="t"}', values: '1x120'}
      - {series: 'chronos_certificate_expiry_timestamp_seconds{job="c", name="node"}', values: '600000x120'}
    promql_expr_test:
      - expr: count(ALERTS{alertname="ChronosStateDiverged", alertstate="firing", severity="critical"})
        eval_time: 62m
        exp_samples: [{labels: '{}', value: 2}]
      - expr: sum by (state) (ALERTS{alertname="ChronosOutputNotForwarded", alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{state="lost"}', value: 1}]
      - expr: sum by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 120m
        exp_samples:
          - {labels: '{alertname="ChronosNodeDown"}', value: 1}
          - {labels: '{alertname="ChronosScheduleBroken"}', value: 1}
          - {labels: '{alertname="ChronosScheduleLate"}', value: 1}
          - {labels: '{alertname="ChronosScheduleMissed"}', value: 1}
          - {labels: '{alertname="ChronosSchedulesOmitted"}', value: 1}
          - {labels: '{alertname="ChronosTicksNotRun"}', value: 1}
          - {labels: '{alertname="ChronosTaskFailing"}', value: 1}
          - {labels: '{alertname="ChronosQueueStalled"}', value: 1}
          - {labels: '{alertname="ChronosQueueWaits"}', value: 1}
          - {labels: '{alertname="ChronosQueuePaused"}', value: 1}
          - {labels: '{alertname="ChronosWorkerAway"}', value: 1}
          - {labels: '{alertname="ChronosDiskLow"}', value: 1}
          - {labels: '{alertname="ChronosStateDiverged"}', value: 1}
          - {labels: '{alertname="ChronosStateRepaired"}', value: 1}
          - {labels: '{alertname="ChronosAlarm"}', value: 1}
          - {labels: '{alertname="ChronosOutputNotForwarded"}', value: 1}
          - {labels: '{alertname="ChronosCommitsSlow"}', value: 1}
          - {labels: '{alertname="ChronosPaused"}', value: 1}
          - {labels: '{alertname="ChronosCertificateEnds"}', value: 1}
    alert_rule_test:
      - eval_time: 120m
        alertname: ChronosScheduleBroken
        exp_alerts:
          - exp_labels: {job: c, schedule: x, queue: billing, severity: warning}
            exp_annotations:
              summary: Schedule x has been failing since 1970-01-01 00:01:00 +0000 UTC
              description: >-
                "chronos schedule history x" lists its runs, and "chronos job logs ID" shows the output of one.
